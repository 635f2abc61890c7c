//! Deletes the remaining rows of dropped buckets, a limited number with each command. `bucket_steps` drops a bucket,
//! and `apply` decides which stored bytes become free.
//!
//! Invariant: a dropped bucket has a mark in the system group until all its rows are deleted, so that every leader of
//! its owner's group continues the work.

use std::time::Duration;

use bytes::Bytes;

use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, UserId};
use crate::metadata::bucket::{self, ClearBucket};
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;

/// Minimum time between two checks while the system group keeps changing.
const PAUSE: Duration = Duration::from_secs(1);
/// Time between two checks while there are marks, because another node may have stopped halfway.
const INTERVAL: Duration = Duration::from_secs(60);
/// Number of rows that one command deletes. That takes only some milliseconds, so other requests are not held up.
const ROWS: u32 = 1_000;

/// Runs the job. It can be cancelled at any point, because every step is one command.
pub(crate) async fn run(client: MetadataClient) {
    let mut marks = Vec::new();
    let mut seen_index = None;
    loop {
        tokio::select! {
            biased;
            applied = client.wait_for_system_index_after(seen_index) => {
                match client.read_for_job(Some(applied), bucket::query::dropped_buckets).await {
                    Ok(found) => (marks, seen_index) = (found, Some(applied)),
                    Err(error) => tracing::debug!(%error, "could not read which buckets were dropped"),
                }
            }
            () = tokio::time::sleep(INTERVAL), if !marks.is_empty() => {}
        }
        for (user, bucket) in &marks {
            if !client.leads(user.key_of(*bucket)) {
                continue;
            }
            if let Err(error) = client.clear_dropped(*user, *bucket).await {
                tracing::warn!(
                    %error,
                    user = user.0,
                    bucket = bucket.0,
                    "could not delete the rows of a dropped bucket; it is tried again"
                );
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl MetadataClient {
    /// Deletes the rows of a dropped bucket. Does nothing if the bucket still exists, because it is marked just before
    /// it is dropped.
    pub(crate) async fn clear_dropped(&self, user: UserId, bucket: BucketId) -> Result<()> {
        let owner = user.key_of(bucket);
        let find_bucket = move |view: &dyn MetadataView| bucket::query::bucket_by_id(view, owner, bucket);
        if self.read(Route::Owner(owner), find_bucket).await?.is_some() {
            return Ok(());
        }
        let mut from = Bytes::new();
        loop {
            let clear = OwnerChange::ClearBucket(ClearBucket { bucket, from, limit: ROWS });
            match self.commit(Change::Owner { owner, change: clear }).await? {
                Outcome::BucketCleared { next: Some(next) } => from = next,
                Outcome::BucketCleared { next: None } => break,
                outcome => return Err(Error::new(ErrorKind::Internal, format!("unexpected outcome: {outcome:?}"))),
            }
        }
        tracing::info!(user = user.0, bucket = bucket.0, "deleted all rows of a dropped bucket");
        self.commit(Change::System(SystemChange::UnmarkDropped { user, bucket })).await.map(drop)
    }
}
