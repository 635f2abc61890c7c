//! Lifecycle job: checks the buckets that have lifecycle rules, and proposes to delete what has expired. This module
//! schedules and paces the steps, and counts the deleted items. `lifecycle` decides what has expired, and `apply`
//! deletes it. The job also begins the transitions that are due, whose bytes the job `transitions` then moves.
//!
//! Invariant: while no bucket is marked, the job waits for a change of the system group and costs nothing.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::client::ranges::reconciliation::reconciling_error;
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey, UserId};
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::query as ranges;
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::lifecycle::{self, ExpireVersions, LifecycleMarkRecord, LifecycleRecord};
use crate::metadata::object::query::ListVersions;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::transition::MoveStep;
use crate::metadata::upload::UploadRecord;
use crate::metadata::upload::query::ListUploads;
use crate::metadata::view::MetadataView;

/// Minimum time between two checks while the system group keeps changing.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest time between two checks while there are marks, because this node may lead more groups, or something may have
/// to be tried again.
const INTERVAL: Duration = Duration::from_secs(60);
/// Number of versions or uploads in one step, and the pause after it. Together they allow at most 100,000 per second.
const PAGE: usize = 1_000;
const PAGE_PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of versions in one command, during which requests of the same group wait for some milliseconds.
const EXPIRED_AT_ONCE: usize = 250;

/// The job that applies lifecycle rules. Clones are cheap, and share the state between the task and the readers of its
/// status.
#[derive(Clone)]
pub(crate) struct LifecycleJob {
    client: MetadataClient,
    counts: Arc<Counts>,
}

/// Numbers of items that lifecycle rules deleted on the proposal of this node, since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LifecycleStatus {
    /// Includes objects that were hidden by a delete marker, and delete markers.
    pub expired_versions: u64,
    pub aborted_uploads: u64,
}

#[derive(Default)]
struct Counts {
    expired_versions: AtomicU64,
    aborted_uploads: AtomicU64,
}

/// Identifies a bucket, or one key range of a divided bucket. Its number alone is unique only within its user.
type Bucket = (UserId, BucketId);

/// The mark of the rules, and the epoch of the last move that has brought names to the range. If either changes, the
/// range is checked again.
type Mark = (LifecycleMarkRecord, u64);

/// State of the marked buckets.
#[derive(Default)]
struct Marked {
    buckets: HashMap<Bucket, Mark>,
    /// For each bucket, the mark of the rules and the day for which it was last completed. The day is a range, because
    /// the time can also go back.
    done: HashMap<Bucket, (Mark, Range<u64>)>,
}

impl LifecycleJob {
    pub(crate) fn new(client: MetadataClient) -> Self {
        Self { client, counts: Arc::default() }
    }

    pub(crate) fn status(&self) -> LifecycleStatus {
        LifecycleStatus {
            expired_versions: self.counts.expired_versions.load(Ordering::Relaxed),
            aborted_uploads: self.counts.aborted_uploads.load(Ordering::Relaxed),
        }
    }

    /// Runs the job. It can be cancelled at any point, because every step is one command.
    pub(crate) async fn run(self) {
        let mut marked = Marked::default();
        let mut seen_index = None;
        loop {
            let next_day_ms = marked.done.values().map(|(_, day)| day.end.saturating_sub(self.client.now_ms())).min();
            let interval = next_day_ms.map_or(INTERVAL, Duration::from_millis).min(INTERVAL);
            tokio::select! {
                biased;
                applied = self.client.wait_for_system_index_after(seen_index) => {
                    match self.client.read_for_job(Some(applied), marked_ranges).await {
                        Ok(buckets) => (marked.buckets, seen_index) = (buckets, Some(applied)),
                        Err(error) => tracing::debug!(%error, "could not read which buckets have lifecycle rules"),
                    }
                }
                () = tokio::time::sleep(interval), if !marked.buckets.is_empty() => {}
            }
            self.process_marked_buckets(&mut marked).await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Checks the buckets and ranges whose group this node leads, once a day and after each change of their rules.
    async fn process_marked_buckets(&self, marked: &mut Marked) {
        let now_ms = self.client.now_ms();
        // Another node may leave a bucket half done, so forget those that this node does not lead.
        let is_led_locally = |bucket: &Bucket| self.client.leads(bucket.0.key_of(bucket.1));
        marked.done.retain(|bucket, (mark, day)| {
            marked.buckets.get(bucket) == Some(mark) && day.contains(&now_ms) && is_led_locally(bucket)
        });
        for (bucket, mark) in &marked.buckets {
            if marked.done.contains_key(bucket) || !is_led_locally(bucket) {
                continue;
            }
            match self.apply_rules(*bucket).await {
                Ok(day_ms) => {
                    let day_start_ms = now_ms / day_ms * day_ms;
                    marked.done.insert(*bucket, (*mark, day_start_ms..day_start_ms + day_ms));
                }
                Err(error) => {
                    tracing::warn!(
                        %error,
                        user = bucket.0.0,
                        bucket = bucket.1.0,
                        "could not apply all lifecycle rules of a bucket; it is tried again"
                    );
                }
            }
        }
    }

    /// Applies the lifecycle rules in one bucket or range. Returns the length of a day under those rules, in milliseconds.
    async fn apply_rules(&self, (user, bucket): Bucket) -> Result<u64> {
        let owner = user.key_of(bucket);
        let read = move |view: &dyn MetadataView| {
            let home = ranges::home_or_own_id(view, BucketSpace::new(owner, bucket))?;
            Ok((home, lifecycle::query::lifecycle(view, owner, bucket)?.unwrap_or_default()))
        };
        let (home, rules): (Option<BucketId>, LifecycleRecord) = self.client.read(Route::Owner(owner), read).await?;
        // A range that has ended still has a home, and no rules. The target of a split has no home before its first
        // parcel, but no mark is stored under its id.
        if home.is_none() {
            let unmark = Change::System(SystemChange::UnmarkLifecycle { user, bucket });
            return self.client.commit(unmark).await.map(|_| rules.day_ms());
        }
        let before = self.status();
        for prefix in rules.version_prefixes() {
            self.apply_to_versions(owner, bucket, prefix).await?;
        }
        for prefix in rules.upload_prefixes() {
            self.abort_uploads(owner, bucket, prefix).await?;
        }
        let after = self.status();
        if after != before {
            let expired_versions = after.expired_versions - before.expired_versions;
            let aborted_uploads = after.aborted_uploads - before.aborted_uploads;
            tracing::info!(
                user = user.0,
                bucket = bucket.0,
                expired_versions,
                aborted_uploads,
                "deleted what expired by lifecycle rules"
            );
        }
        Ok(rules.day_ms())
    }

    async fn apply_to_versions(&self, owner: OwnerKey, bucket: BucketId, prefix: String) -> Result<()> {
        let space = BucketSpace::new(owner, bucket);
        let now_ms = self.client.now_ms();
        let mut list = ListVersions { prefix, limit: PAGE, ..ListVersions::default() };
        loop {
            let step = list.clone();
            let read = move |view: &dyn MetadataView| lifecycle::query::expired_versions(view, space, &step, now_ms);
            let page = self.client.read(Route::Owner(owner), read).await?;
            let mut versions = page.oldest_first();
            while !versions.is_empty() {
                let expire =
                    ExpireVersions { bucket, versions: versions.iter().take(EXPIRED_AT_ONCE).cloned().collect() };
                let Outcome::ObjectsDeleted(deleted) = self.commit(owner, OwnerChange::ExpireVersions(expire)).await?
                else {
                    break;
                };
                // The versions of a name that has moved are refused, and are found again in their new range.
                let expired = deleted.iter().filter(|deleted| deleted.is_ok()).count();
                self.counts.expired_versions.fetch_add(expired as u64, Ordering::Relaxed);
                // A command that is full leaves the rest to the next one.
                versions.drain(..deleted.len());
            }
            for versions in page.transitions.chunks(EXPIRED_AT_ONCE) {
                let step = MoveStep::BeginTransitions { versions: versions.to_vec() };
                self.commit(owner, OwnerChange::MoveVersions { bucket, step }).await?;
            }
            if page.next.is_none() {
                return Ok(());
            }
            list.after = page.next;
            self.pause(owner).await?;
        }
    }

    async fn abort_uploads(&self, owner: OwnerKey, bucket: BucketId, prefix: String) -> Result<()> {
        let now_ms = self.client.now_ms();
        let mut list = ListUploads { prefix, limit: PAGE, ..ListUploads::default() };
        loop {
            let step = list.clone();
            let read = move |view: &dyn MetadataView| {
                let rules = lifecycle::query::lifecycle(view, owner, bucket)?.unwrap_or_default();
                let mut page = ranges::available_uploads(view, BucketSpace::new(owner, bucket), &step)?;
                page.uploads.retain(|upload| has_expired(&rules, upload, now_ms));
                Ok(page)
            };
            let page = self.client.read(Route::Owner(owner), read).await?;
            for UploadRecord { key, upload, .. } in page.uploads {
                if self.commit(owner, OwnerChange::AbortUpload { bucket, key, upload }).await? == Outcome::Done {
                    self.counts.aborted_uploads.fetch_add(1, Ordering::Relaxed);
                }
            }
            if page.next.is_none() {
                return Ok(());
            }
            list.after = page.next;
            self.pause(owner).await?;
        }
    }

    /// Waits between two steps. Fails if this node no longer leads the group, because the new leader checks the bucket
    /// from the beginning.
    async fn pause(&self, owner: OwnerKey) -> Result<()> {
        tokio::time::sleep(PAGE_PAUSE).await;
        if self.client.leads(owner) {
            Ok(())
        } else {
            Err(Error::new(ErrorKind::NotLeader, "another disk leads the group of the bucket's owner"))
        }
    }

    /// Commits a change. It does not matter if the bucket or upload was deleted in the meantime.
    async fn commit(&self, owner: OwnerKey, change: OwnerChange) -> Result<Outcome> {
        match self.client.commit(Change::Owner { owner, change }).await? {
            Outcome::Refused(refusal @ (Refusal::NoSuchBucket | Refusal::NoSuchUpload)) => {
                Ok(Outcome::Refused(refusal))
            }
            Outcome::Refused(Refusal::RangeBusy) => Err(reconciling_error()),
            Outcome::Refused(refusal) => {
                Err(Error::new(ErrorKind::Internal, format!("a change by lifecycle rules was refused: {refusal:?}")))
            }
            outcome => Ok(outcome),
        }
    }
}

/// Returns the ranges of the marked buckets. The targets of splits are among them, because a split can wait for the very
/// space that the rules would free. They have the epoch 0, so they are checked again when their split is finished.
fn marked_ranges(view: &dyn MetadataView) -> Result<HashMap<Bucket, Mark>> {
    let mut marked = HashMap::new();
    for ((user, home), mark) in lifecycle::query::lifecycle_marks(view)? {
        let map = ranges::map(view, user, home)?.unwrap_or_else(|| RangeMapRecord::whole(home));
        marked.extend(map.ids().into_iter().map(|id| ((user, id), (mark, 0))));
        marked.extend(map.ranges.into_iter().map(|range| ((user, range.id), (mark, range.epoch))));
    }
    Ok(marked)
}

/// Returns whether the upload has expired. Uploads from other regions never do here, because `bucket_steps` aborts
/// them.
fn has_expired(rules: &LifecycleRecord, upload: &UploadRecord, now_ms: u64) -> bool {
    let expiry = rules.upload_expiry(&upload.key, upload.initiated_ms);
    !upload.is_arrival() && expiry.is_some_and(|expiry| expiry.at_ms <= now_ms)
}

#[cfg(test)]
mod lifecycle_job_test;
