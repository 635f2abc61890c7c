//! Objects of every size that nobody overwrites. Clients replace their objects within seconds, so only these are sure to
//! go through every move, rebuild and recoding of a run. Every third one can be compressed.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio::time::{Instant, sleep};

use super::node::{CHUNK_BYTES, INLINE_BYTES_MAX};
use super::world::root_change;
use super::{LOSS_NOTICED_WITHIN, bodies};
use crate::cluster::Cluster;
use crate::error::{ErrorKind, Result};
use crate::id::{BucketId, UserId};
use crate::metadata::object::Content;
use crate::metadata::object::command::PutObject;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::testing::put_object;

/// Sizes of objects: inline, replicated, erasure coded in one chunk, and in three.
pub const SIZES: [u32; 4] = [INLINE_BYTES_MAX, 500, 9_001, 2 * CHUNK_BYTES + 500];
/// A replicated volume with an object of this size is worth recoding.
pub const RECODED_BYTES: u32 = 9 * CHUNK_BYTES;
const RETRY_AFTER: Duration = Duration::from_millis(500);

pub struct LastingObjects {
    bucket: BucketId,
    stored: Vec<(Bytes, Content)>,
    /// Each attempt has its own key, because an attempt that failed may still be committed.
    attempts: u64,
}

impl LastingObjects {
    pub async fn create(cluster: &Cluster) -> Self {
        let created = cluster.metadata().create_bucket(UserId::ROOT, "lasting".to_owned(), String::new()).await;
        let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
        Self { bucket, stored: Vec::new(), attempts: 0 }
    }

    /// Stores an object of each size. Panics if that does not succeed within `LOSS_NOTICED_WITHIN`.
    pub async fn store(&mut self, cluster: &Cluster, sizes: &[u32]) {
        let end = Instant::now() + LOSS_NOTICED_WITHIN;
        for &bytes in sizes {
            loop {
                let outcome = self.put(cluster, bytes).await;
                if matches!(outcome, Ok(Outcome::ObjectWritten(_))) {
                    break;
                }
                assert!(Instant::now() < end, "an object of {bytes} bytes cannot be written: {outcome:?}");
                sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn put(&mut self, cluster: &Cluster, bytes: u32) -> Result<Outcome> {
        self.attempts += 1;
        let make_body = if self.stored.len().is_multiple_of(3) { bodies::compressible } else { bodies::incompressible };
        let body = Bytes::from(make_body(self.attempts, bytes as usize));
        let mut writer = cluster.data().blob_writer(UserId::ROOT.owner_key(), false);
        writer.push(body.clone()).await?;
        let content = writer.finish().await?;
        let put = PutObject { content: content.clone(), ..put_object(self.bucket, &self.attempts.to_string()) };
        let outcome = cluster.metadata().commit(root_change(OwnerChange::put_object(put))).await?;
        if matches!(outcome, Outcome::ObjectWritten(_)) {
            self.stored.push((body, content.content));
        }
        Ok(outcome)
    }

    /// Reads every object, and a range of each compressed one, which needs its index. Panics if one of them cannot be
    /// read within `LOSS_NOTICED_WITHIN`.
    pub async fn check(&self, cluster: &Cluster) {
        for (number, (body, content)) in self.stored.iter().enumerate() {
            self.check_range(cluster, number, 0..body.len()).await;
            if is_compressed(content) {
                self.check_range(cluster, number, body.len() / 2..body.len() - 1).await;
            }
        }
    }

    async fn check_range(&self, cluster: &Cluster, number: usize, range: Range<usize>) {
        let (body, content) = &self.stored[number];
        let end = Instant::now() + LOSS_NOTICED_WITHIN;
        let bytes = body.len() as u64;
        let pieces = loop {
            let read: Result<Vec<Bytes>> =
                cluster.data().read(content, bytes, range.start as u64..range.end as u64).try_collect().await;
            let error = match read {
                Ok(pieces) => break pieces,
                Err(error) => error,
            };
            assert_ne!(error.kind(), ErrorKind::Corrupt, "{error}");
            assert!(Instant::now() < end, "object {number} of {bytes} bytes cannot be read: {error}");
            sleep(RETRY_AFTER).await;
        };
        assert!(pieces.concat() == body[range.clone()], "object {number} has other bytes in {range:?}");
    }

    pub fn has_compressed_object(&self) -> bool {
        self.stored.iter().any(|(_, content)| is_compressed(content))
    }
}

fn is_compressed(content: &Content) -> bool {
    matches!(content, Content::Blob { compression: Some(_), .. })
}
