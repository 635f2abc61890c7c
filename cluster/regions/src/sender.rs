//! Sends the outboxes of all buckets and key ranges whose group this node leads. This file decides which are checked,
//! `bucket_state` to which destinations rows are sent, `rows` in which order, and `delivery` what is sent of a version.
//! `offsite` sends the rows of a destination that is a remote.
//! Invariant: if two nodes believe that they lead a group, both do the same work, and it takes effect once.
//!
//! Rows are sent from the front of an outbox. There is no cursor, so a new leader begins with the existing rows. A row
//! names a version, not a change. A row for tags carries only the tags, so it never restores a deleted version.
//!
//! A large version is an upload at the destination, in its own parts or in pieces of 16 MiB, and pieces that have
//! arrived are not sent again. Each piece is verified when it is read and when it arrives, and the MD5 of the whole is
//! taken from the source. A node there stores the bytes and proposes `PutReplica`. If the ID exists, at most its tags
//! change. The sender then leaves a mark (`marker`), deletes the rows and sets the replication status of the version.

mod backoff;
mod bucket_list;
mod bucket_state;
mod classes;
mod content;
mod delivery;
mod large_transfer;
mod marker;
pub(crate) mod offsite;
mod opaque;
mod recipient;
mod rows;
mod tasks;
mod tiers;

use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::Result;
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::data::DataClient;
use onggi_cluster::key_ring::KeyRing;
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::replication::DestinationId;
use onggi_metadata::view::MetadataView;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::link::{RegionLink, RegionPermits};
use crate::sender::backoff::Backoff;
use crate::sender::bucket_list::BucketSettings;
use crate::sender::bucket_state::{Lags, Outbox};
use crate::sender::marker::MarkQueues;
use crate::sender::offsite::RemoteStates;
use crate::sender::tasks::{SenderTask, SenderTasks};

pub(crate) use bucket_list::BucketList;
pub use bucket_state::Lag;

/// Maximum delay until a change is sent, if nothing is in its way.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval for making sure that this disk's copy of the system group is not stalled, while it shows nothing to send.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Applies until `with_write_expiry` is called.
const WRITE_EXPIRY: Duration = Duration::from_secs(30);
/// Outboxes that are checked for rows at once.
const CHECKS_AT_ONCE_MAX: usize = 64;

/// The job that sends the outboxes of replicated buckets. Cheap to clone.
#[derive(Clone)]
pub struct RegionSender {
    metadata: MetadataClient,
    data: DataClient,
    keys: KeyRing,
    link: Arc<dyn RegionLink>,
    backoff: Backoff,
    settings: BucketSettings,
    lags: Lags,
    marks: MarkQueues,
    permits: RegionPermits,
    remote_states: RemoteStates,
    tasks: SenderTasks,
    check_permits: Arc<Semaphore>,
    bucket_list: Arc<Mutex<Arc<BucketList>>>,
}

/// Identifies a bucket, or a key range, which has an outbox of its own. Bucket numbers are only unique for one user.
type Bucket = (UserId, BucketId);
/// One destination of a bucket.
type BucketDestination = (Bucket, DestinationId);

impl RegionSender {
    pub fn new(metadata: MetadataClient, data: DataClient, keys: KeyRing, link: Arc<dyn RegionLink>) -> Self {
        Self {
            metadata,
            data,
            keys,
            link,
            backoff: Backoff::default(),
            settings: BucketSettings::default(),
            lags: Lags::default(),
            marks: MarkQueues::default(),
            permits: RegionPermits::default(),
            remote_states: RemoteStates::new(WRITE_EXPIRY),
            tasks: SenderTasks::default(),
            check_permits: Arc::new(Semaphore::new(CHECKS_AT_ONCE_MAX)),
            bucket_list: Arc::default(),
        }
    }

    /// Sets how long a write to a mirror is valid, and so how long its key waits before the next one.
    pub fn with_write_expiry(self, expiry: Duration) -> Self {
        Self { remote_states: RemoteStates::new(expiry), ..self }
    }

    /// Keeps the pauses after failed calls short, for tests in which many calls fail.
    #[cfg(test)]
    pub(crate) fn with_constant_backoff(self) -> Self {
        Self { backoff: Backoff::constant(), ..self }
    }

    /// Returns what the destinations lack, summed over the key ranges of each bucket that this node is responsible for.
    pub fn lags(&self) -> Vec<Lag> {
        self.lags.all()
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut asked_at = tokio::time::Instant::now();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                _ = interval.tick() => {}
            }
            let trusts_copy = asked_at.elapsed() < IDLE_INTERVAL;
            if !trusts_copy {
                asked_at = tokio::time::Instant::now();
            }
            if self.has_nothing_to_send(trusts_copy).await {
                continue;
            }
            match self.refresh_bucket_list().await {
                Ok(bucket_list) => self.check_buckets(&bucket_list),
                Err(error) => tracing::debug!(%error, "cannot list the replicated buckets"),
            }
        }
        // Versions that were delivered but not settled are offered again. The destination then answers that it has
        // them.
        self.tasks.stop().await;
    }

    /// Checks these buckets, and stops all work for other ones, which other nodes are responsible for.
    fn check_buckets(&self, bucket_list: &BucketList) {
        let buckets = &bucket_list.ranges;
        self.lags.keep_only(buckets);
        self.backoff.keep_only(buckets);
        self.marks.keep_only(&bucket_list.homes);
        self.settings.keep_only(buckets);
        self.tasks.cancel_where(|task| !buckets.contains(&task.bucket()));
        for bucket in buckets {
            let outbox = Outbox { sender: self.clone(), bucket: *bucket };
            self.tasks.begin(SenderTask::Check(*bucket), outbox.check());
        }
    }

    /// Returns whether this node leads no replicated bucket, according to both the last list and the system group.
    async fn has_nothing_to_send(&self, trusts_copy: bool) -> bool {
        if !self.bucket_list().ranges.is_empty() {
            return false;
        }
        let metadata = self.metadata.clone();
        let read = move |view: &dyn MetadataView| BucketList::read(view, |owner| metadata.leads(owner));
        let list = if trusts_copy {
            self.metadata.read_own_copy(read).await
        } else {
            self.metadata.read_for_job(None, read).await
        };
        list.is_ok_and(|list| list.ranges.is_empty())
    }

    async fn refresh_bucket_list(&self) -> Result<Arc<BucketList>> {
        let metadata = self.metadata.clone();
        let read = move |view: &dyn MetadataView| BucketList::read(view, |owner| metadata.leads(owner));
        let bucket_list = Arc::new(self.metadata.read(Route::System, read).await?);
        *self.bucket_list.lock() = bucket_list.clone();
        Ok(bucket_list)
    }

    /// Returns the result of the last lookup.
    fn bucket_list(&self) -> Arc<BucketList> {
        self.bucket_list.lock().clone()
    }
}
