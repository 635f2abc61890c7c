//! Access logs record the requests for a bucket. The node that answered the requests buffers the records in memory, and
//! delivers them as objects to another bucket of the same owner (docs/s3/notifications.md). The S3 API formats the
//! records.
//!
//! Invariants: no request waits for a log, and the delivery of a log is not logged. Buffered records are lost if the
//! process dies.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::bucket::{LogKeys, LogTarget};
use onggi_cluster::metadata::object::ObjectHeaders;
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use tokio_util::sync::CancellationToken;

use crate::access::credential_check::CredentialCheck;
use crate::access::principal::{Principal, account_id};
use crate::accounts::identity::IdentityService;
use crate::error::{Error, ErrorKind, Result};
use crate::fresh;
use crate::name::{BucketName, ObjectKey, ObjectTarget};
use crate::objects::content_reader::ObjectBytes;
use crate::objects::{ObjectService, PutOptions};

/// A batch of records that reaches this size is delivered early.
const OBJECT_BYTES_MAX: usize = 4 << 20;
/// The limit for all buffered records. Further records are dropped.
const BUFFERED_BYTES_MAX: usize = 32 << 20;
/// The limit for all batches whose delivery has failed, so that other buckets have space for their records.
const RETRIED_BYTES_MAX: usize = 24 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for the final delivery at shutdown, in case a group has no leader.
const LAST_DELIVERY_MAX: Duration = Duration::from_secs(5);

const TIMESTAMP_FORMAT: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]-[hour]-[minute]-[second]");
const DAY_PREFIX_FORMAT: &[BorrowedFormatItem<'_>] = format_description!("[year]/[month]/[day]");

/// The service that buffers and delivers access logs. It is cheap to clone.
#[derive(Clone)]
pub struct AccessLogService {
    identity: IdentityService,
    objects: ObjectService,
    buffer: Arc<Mutex<LogBuffer>>,
}

/// A bucket whose requests are logged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LoggedBucket {
    pub owner: UserId,
    pub name: String,
    /// Location of the bucket. Empty for the default region.
    pub location: String,
    pub target: LogTarget,
}

#[derive(Default)]
struct LogBuffer {
    /// The batches by bucket and day. The day of the requests (days since 1970) is set only if the log's keys are
    /// partitioned by it.
    batches: HashMap<(Arc<LoggedBucket>, Option<u64>), Batch>,
    bytes: usize,
    dropped: u64,
}

struct Batch {
    since: Instant,
    records: Vec<u8>,
    has_failed: bool,
}

impl LogBuffer {
    fn batch(&mut self, bucket: Arc<LoggedBucket>, day: Option<u64>) -> &mut Batch {
        let new = || Batch { since: Instant::now(), records: Vec::new(), has_failed: false };
        self.batches.entry((bucket, day)).or_insert_with(new)
    }

    fn add(&mut self, bucket: &Arc<LoggedBucket>, day: Option<u64>, record: &str) {
        if self.bytes + record.len() > BUFFERED_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.bytes += record.len();
        self.batch(bucket.clone(), day).records.extend_from_slice(record.as_bytes());
    }

    /// Puts records back, ahead of those that arrived in the meantime.
    fn requeue(&mut self, bucket: Arc<LoggedBucket>, day: Option<u64>, records: &[u8]) {
        let batch = self.batch(bucket, day);
        batch.records.splice(0..0, records.iter().copied());
        batch.has_failed = true;
        self.trim_failed_batches();
    }

    /// Drops the newest records of the largest failed batches, down to `RETRIED_BYTES_MAX`.
    fn trim_failed_batches(&mut self) {
        let mut failed: Vec<&mut Batch> = self.batches.values_mut().filter(|batch| batch.has_failed).collect();
        failed.sort_unstable_by_key(|batch| Reverse(batch.records.len()));
        let mut excess =
            failed.iter().map(|batch| batch.records.len()).sum::<usize>().saturating_sub(RETRIED_BYTES_MAX);
        for batch in failed {
            if excess == 0 {
                break;
            }
            let allowed = &batch.records[..batch.records.len().saturating_sub(excess)];
            let kept = allowed.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let dropped = batch.records.split_off(kept);
            batch.records.shrink_to_fit();
            excess = excess.saturating_sub(dropped.len());
            self.bytes -= dropped.len();
            self.dropped += dropped.into_iter().filter(|byte| *byte == b'\n').count() as u64;
        }
        self.batches.retain(|_, batch| !batch.records.is_empty());
    }
}

impl AccessLogService {
    pub(crate) fn new(identity: IdentityService, objects: ObjectService) -> Self {
        Self { identity, objects, buffer: Arc::default() }
    }

    /// Keeps a record until it is delivered. `record` ends with a line feed.
    pub fn add(&self, bucket: &Arc<LoggedBucket>, requested_ms: u64, record: &str) {
        let day = (bucket.target.keys == LogKeys::ByDayOfRequest).then_some(requested_ms / DAY_MS);
        self.buffer.lock().add(bucket, day, record);
    }

    /// Delivers records once they are as old as `delay` says, and the rest at shutdown. `region` is the region of buckets
    /// without a location.
    pub async fn run(self, region: String, delay: impl Fn() -> Duration, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL)).await.is_some() {
            self.deliver(&region, delay()).await;
        }
        self.deliver_all(&region).await;
    }

    /// Delivers all records, before a stop.
    pub async fn deliver_all(&self, region: &str) {
        if tokio::time::timeout(LAST_DELIVERY_MAX, self.deliver(region, Duration::ZERO)).await.is_err() {
            tracing::warn!("access logs of buckets were not delivered before the stop, and are lost");
        }
    }

    /// Delivers the records that are at least `age` old.
    pub async fn deliver(&self, region: &str, age: Duration) {
        let due: Vec<_> = {
            let mut buffer = self.buffer.lock();
            if buffer.dropped > 0 {
                tracing::warn!(records = buffer.dropped, "access logs of buckets are full: records were dropped");
                buffer.dropped = 0;
            }
            let is_due = |batch: &Batch| batch.since.elapsed() >= age || batch.records.len() >= OBJECT_BYTES_MAX;
            buffer.batches.extract_if(|_, batch| is_due(batch)).collect()
        };
        for ((bucket, day), batch) in due {
            let records = Bytes::from(batch.records);
            match self.put(&bucket, region, day, records.clone()).await {
                Err(error) if may_succeed_later(&error) => {
                    tracing::info!(bucket = bucket.name, %error, "access logs of a bucket are delivered later");
                    self.buffer.lock().requeue(bucket, day, &records);
                    continue;
                }
                Err(error) => {
                    let target = &bucket.target.bucket;
                    tracing::warn!(bucket = bucket.name, target, %error, "access logs of a bucket were dropped");
                }
                Ok(()) => {}
            }
            self.buffer.lock().bytes -= records.len();
        }
        // A failed batch also grows while it waits for its next attempt.
        self.buffer.lock().trim_failed_batches();
    }

    async fn put(&self, bucket: &LoggedBucket, region: &str, day: Option<u64>, records: Bytes) -> Result<()> {
        let owner = self.identity.user(bucket.owner).await?;
        if !owner.enabled {
            return Err(Error::Disabled);
        }
        let key = key(bucket, region, day, fresh::unix_ms(), fresh::random());
        let target = ObjectTarget { bucket: BucketName::parse(&bucket.target.bucket)?, key: ObjectKey::parse(key)? };
        let headers = ObjectHeaders { content_type: Some("text/plain".to_owned()), ..ObjectHeaders::default() };
        let options = PutOptions { headers, ..PutOptions::default() };
        let bytes = records.len() as u64;
        let body = ObjectBytes { first: records, rest: None }.into_body(bytes);
        self.objects.put(&Principal::new(owner, CredentialCheck::none()), target, options, body).await.map(drop)
    }
}

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Returns the key of a log (Amazon S3 User Guide, "Log object key format").
fn key(bucket: &LoggedBucket, default_region: &str, day: Option<u64>, now_ms: u64, unique: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(day.map_or(now_ms, |day| day * DAY_MS));
    // Writing a date of this century cannot fail.
    let second = time.format(TIMESTAMP_FORMAT).unwrap_or_default();
    let day = time.format(DAY_PREFIX_FORMAT).unwrap_or_default();
    let LogTarget { prefix, keys, .. } = &bucket.target;
    match keys {
        LogKeys::Simple => format!("{prefix}{second}-{unique:016X}"),
        LogKeys::ByDayOfRequest | LogKeys::ByDayOfDelivery => {
            let account = account_id(bucket.owner);
            let name = &bucket.name;
            let region = if bucket.location.is_empty() { default_region } else { &bucket.location };
            format!("{prefix}{account}/{region}/{name}/{day}/{second}-{unique:016X}")
        }
    }
}

fn may_succeed_later(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Overloaded | ErrorKind::Full | ErrorKind::OutcomeUnknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_whose_logs_fail_leaves_space_for_the_others() {
        let [stuck, retried, healthy] = ["stuck", "retried", "healthy"].map(|name| {
            let target = LogTarget { bucket: "logs".to_owned(), prefix: String::new(), keys: LogKeys::Simple };
            Arc::new(LoggedBucket { owner: UserId(2), name: name.to_owned(), location: String::new(), target })
        });
        let record = format!("{}\n", "r".repeat((1 << 20) - 1));
        let mut buffer = LogBuffer::default();
        for bucket in [&stuck; 31].into_iter().chain([&retried]) {
            buffer.add(bucket, None, &record);
        }
        for ((bucket, day), batch) in std::mem::take(&mut buffer.batches) {
            buffer.requeue(bucket, day, &batch.records);
        }
        assert_eq!(buffer.bytes, RETRIED_BYTES_MAX);
        buffer.add(&healthy, None, "short\n");
        buffer.trim_failed_batches();

        let bytes = [stuck, retried, healthy].map(|bucket| buffer.batches[&(bucket, None)].records.len());
        assert_eq!(bytes, [23 << 20, 1 << 20, 6]);
        assert_eq!((buffer.bytes, buffer.dropped), (bytes.iter().sum(), 8));
    }

    #[test]
    fn keys_of_logs() {
        let now_ms = 1_798_034_709_000;
        let named = |keys, day| {
            let target = LogTarget { bucket: "logs".to_owned(), prefix: "p/".to_owned(), keys };
            let name = "jars".to_owned();
            let location = String::new();
            key(&LoggedBucket { owner: UserId(2), name, location, target }, "us-east-1", day, now_ms, 0xAB)
        };
        assert_eq!(named(LogKeys::Simple, None), "p/2026-12-23-14-05-09-00000000000000AB");
        let by_delivery = "p/000000000002/us-east-1/jars/2026/12/23/2026-12-23-14-05-09-00000000000000AB";
        assert_eq!(named(LogKeys::ByDayOfDelivery, None), by_delivery);
        let by_request = "p/000000000002/us-east-1/jars/2026/12/22/2026-12-22-00-00-00-00000000000000AB";
        assert_eq!(named(LogKeys::ByDayOfRequest, Some(now_ms / DAY_MS - 1)), by_request);
    }
}
