//! Deletes the objects of freed blobs from remote tiers, and scans each tier for the objects and uploads that nothing
//! needs (docs/internals/tiers.md). The queue is only in memory, because the scan finds whatever it loses.
//!
//! Invariants: only a key that the tier can have written is deleted, and only if the current state of its owner's group
//! has no reference to it, and no download, backup or copy uses it. The scan must see that twice, so far apart that a
//! commit which was under way at the first time has ended. Nothing is deleted while another cluster may use the tier.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use onggi_storage_engine::env::{Clock, Random};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::COPY_TIME_MAX;
use super::remote_blobs::{RemoteBlobs, TierStore};
use super::retry::with_retries;
use crate::data::SweepOptions;
use crate::data::garbage::references::BlobReferences;
use crate::data::read::readers::{InUse, Readers};
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::write::open_blobs::COMMIT_TIME_MAX;
use crate::error::{ErrorKind, Result};
use crate::id::{BlobId, NodeId};
use crate::metadata::tier::{TierId, TierRecord};
use crate::remote::{ListOptions, RemoteErrorKind, RemoteResult};

/// The most blobs in the queue, and the most that the scans remember. Each takes up to 60 bytes.
const BLOBS_MAX: usize = 256 * 1024;
const BATCH_BLOBS: usize = 1000;

/// The pause after a batch that has left blobs in the queue doubles up to the second value.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause after a scan that has failed.
const SCAN_RETRY_MAX: Duration = Duration::from_secs(600);

/// A new mark is left on each remote this many times in a grace period, but not more often than the second value says.
const MARKS_PER_GRACE: u32 = 12;
const MARK_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// What a scan has found in the directory of a tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierScan {
    /// The blobs that are still there, with or without a reference.
    pub blobs: u64,
    /// The orphans that were deleted, and the uploads that were aborted.
    pub deleted: u64,
    /// The orphans among `blobs` that a later scan deletes.
    pub waiting: u64,
    /// The objects that this tier has not written.
    pub strangers: u64,
}

pub(crate) struct TierSweeperParts {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub blobs: RemoteBlobs,
    pub readers: Readers,
    pub references: BlobReferences,
    pub replicas: ReplicaMapWatch,
    pub options: SweepOptions,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct TierSweeper {
    parts: Arc<TierSweeperParts>,
    started_at: Instant,
    started_ms: u64,
    queue: Arc<Mutex<VecDeque<BlobId>>>,
    queued: Arc<Notify>,
    /// The orphans that the last scan of each tier has left, and since when each is known as one.
    orphans: Arc<Mutex<BTreeMap<TierId, BTreeMap<BlobId, Instant>>>>,
}

impl TierSweeper {
    pub(in crate::data) fn new(parts: TierSweeperParts) -> Self {
        Self {
            started_at: parts.clock.now(),
            started_ms: parts.clock.unix_ms(),
            parts: Arc::new(parts),
            queue: Arc::default(),
            queued: Arc::default(),
            orphans: Arc::default(),
        }
    }

    /// Queues remote blobs that no commit will ever refer to.
    pub(in crate::data) fn delete_later(&self, blobs: Vec<BlobId>) {
        if !blobs.is_empty() {
            let mut queue = self.queue.lock();
            let free_slots = BLOBS_MAX.saturating_sub(queue.len());
            queue.extend(blobs.into_iter().take(free_slots));
            self.queued.notify_one();
        }
    }

    pub(in crate::data) async fn run(self, stop: CancellationToken) {
        futures::join!(
            stop.run_until_cancelled(self.delete_queued()),
            stop.run_until_cancelled(self.scan_regularly()),
            stop.run_until_cancelled(self.mark_regularly()),
        );
    }

    fn mark_interval(&self) -> Duration {
        MARK_INTERVAL_MIN.max(self.parts.options.grace / MARKS_PER_GRACE)
    }

    async fn mark_regularly(&self) {
        loop {
            sleep(self.mark_interval()).await;
            let tiers = self.parts.blobs.known_tiers();
            if tiers.tiers.is_empty() || !self.parts.blobs.context().is_scanner() {
                continue;
            }
            let remote_tiers = tiers.tiers.iter().filter(|tier| tier.remote().is_some());
            let renewals: Vec<_> = remote_tiers.map(|tier| self.renew_mark(tier)).collect();
            join_all(renewals).await;
        }
    }

    async fn renew_mark(&self, tier: &TierRecord) {
        if let Err(error) = self.parts.blobs.renew_mark(tier, self.parts.random.next_u64()).await {
            tracing::debug!(class = %tier.class, %error, "cannot leave a mark on a remote tier");
        }
    }

    /// Returns whether this process may be a copy of a cluster that uses the tier and has not left a mark since.
    fn awaits_marks(&self, tier: &TierRecord) -> bool {
        tier.created_ms < self.started_ms && self.parts.clock.now() < self.started_at + 2 * self.mark_interval()
    }

    async fn delete_queued(&self) {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let batch = self.take_batch();
            if batch.is_empty() {
                self.queued.notified().await;
                continue;
            }
            let mut left = Vec::new();
            for (tier, blobs) in batch {
                match self.delete_freed(tier, &blobs).await {
                    Ok(waiting) => left.extend(waiting),
                    // The tier was removed.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    Err(error) => {
                        tracing::warn!(tier = tier.0, %error, "cannot delete from a remote tier; trying again later");
                        left.extend(blobs);
                    }
                }
            }
            if left.is_empty() {
                pause = RETRY_PAUSE_MIN;
            } else {
                self.delete_later(left);
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_PAUSE_MAX).min(self.parts.options.grace).max(RETRY_PAUSE_MIN);
            }
        }
    }

    fn take_batch(&self) -> BTreeMap<TierId, Vec<BlobId>> {
        let mut queue = self.queue.lock();
        let count = queue.len().min(BATCH_BLOBS);
        let mut batch = BTreeMap::<TierId, Vec<BlobId>>::new();
        for blob in queue.drain(..count) {
            if let Some(tier) = TierId::from_remote_blob(blob) {
                batch.entry(tier).or_default().push(blob);
            }
        }
        batch
    }

    /// Deletes freed blobs, and returns those that have to wait.
    async fn delete_freed(&self, tier: TierId, blobs: &[BlobId]) -> Result<Vec<BlobId>> {
        let tier = self.parts.blobs.tier(tier).await?;
        if self.awaits_marks(&tier) {
            return Ok(blobs.to_vec());
        }
        self.parts.blobs.check_sole_user(&tier).await?;
        let store = self.parts.blobs.connect(&tier).await?;
        // A recovery without a majority may have undone a delete.
        let unreferenced = self.unreferenced(blobs.to_vec()).await?;
        let in_use = self.in_use(&unreferenced).await;
        let (kept, unused): (Vec<BlobId>, Vec<BlobId>) =
            unreferenced.into_iter().partition(|blob| is_used(&in_use, blob));
        delete_blobs(&store, &unused).await?;
        Ok(kept)
    }

    async fn scan_regularly(&self) {
        let SweepOptions { interval, grace } = self.parts.options;
        let mut pause = grace;
        loop {
            sleep(pause.max(RETRY_PAUSE_MIN)).await;
            pause = interval;
            let tiers = self.parts.blobs.known_tiers();
            if tiers.tiers.is_empty() || !self.parts.blobs.context().is_scanner() {
                continue;
            }
            for tier in tiers.tiers.iter().filter(|tier| tier.remote().is_some()) {
                match self.scan(tier).await {
                    Ok(scan) if scan.waiting > 0 => pause = pause.min(grace),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(class = %tier.class, %error, "cannot scan a remote tier; trying again later");
                        pause = pause.min(SCAN_RETRY_MAX);
                    }
                }
            }
        }
    }

    /// Lists the directory of a remote tier, and deletes its orphans.
    pub async fn scan(&self, tier: &TierRecord) -> Result<TierScan> {
        let may_delete = !self.awaits_marks(tier);
        self.parts.blobs.check_sole_user(tier).await?;
        let store = self.parts.blobs.connect(tier).await?;
        let known = self.orphans.lock().remove(&tier.id).unwrap_or_default();
        let settle_time = self.parts.options.grace.min(COMMIT_TIME_MAX);
        let mut waiting = BTreeMap::new();
        let mut scan = TierScan::default();
        let mut options = ListOptions { prefix: store.directory.clone(), ..ListOptions::default() };
        loop {
            let page = with_retries(|| store.store.list(&options)).await?;
            let blobs: Vec<BlobId> = page.objects.iter().filter_map(|object| store.blob(&object.key)).collect();
            scan.strangers += (page.objects.len() - blobs.len()) as u64;
            scan.blobs += blobs.len() as u64;

            let asked_at = self.parts.clock.now();
            let (due, early): (Vec<BlobId>, Vec<BlobId>) =
                self.find_orphans(blobs).await?.into_iter().partition(|blob| {
                    may_delete && known.get(blob).is_some_and(|since| *since + settle_time <= asked_at)
                });
            let found_at = self.parts.clock.now();
            scan.waiting += early.len() as u64;
            for blob in early.into_iter().take(BLOBS_MAX.saturating_sub(waiting.len())) {
                waiting.insert(blob, known.get(&blob).copied().unwrap_or(found_at));
            }
            let deleted = delete_blobs(&store, &due).await?;
            scan.blobs -= deleted;
            scan.deleted += deleted;

            options.token = page.next;
            if options.token.is_none() {
                break;
            }
        }
        if !waiting.is_empty() {
            self.orphans.lock().insert(tier.id, waiting);
        }
        if may_delete {
            scan.deleted += self.abort_uploads(&store).await?;
        }
        if scan.deleted > 0 {
            tracing::info!(class = %tier.class, orphans = scan.deleted, "deleted orphans from a remote tier");
        }
        Ok(scan)
    }

    /// Returns the blobs that have no reference, and that nothing uses.
    async fn find_orphans(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        // A copy is pinned until it is committed, so the pins are checked before the references that decide. A download
        // may begin until the last reference is gone, so they are also checked afterwards.
        let abandoned = self.abandoned(self.unreferenced(blobs).await?).await;
        Ok(self.abandoned(self.unreferenced(abandoned).await?).await)
    }

    /// Returns the blobs that are older than the grace period, and that no node uses. A node that does not answer may
    /// still be writing a blob that is younger than the longest copy.
    async fn abandoned(&self, mut blobs: Vec<BlobId>) -> Vec<BlobId> {
        let in_use = self.in_use(&blobs).await;
        let grace = self.parts.options.grace;
        let age_min = if in_use.unresponsive.is_empty() { grace } else { grace + 2 * COPY_TIME_MAX };
        let created_before_ms = self.parts.clock.unix_ms().saturating_sub(age_min.as_millis() as u64);
        blobs.retain(|blob| blob.created_ms() <= created_before_ms && !is_used(&in_use, blob));
        blobs
    }

    /// Aborts the multipart uploads of copies that have ended, and returns their number.
    async fn abort_uploads(&self, tier: &TierStore) -> Result<u64> {
        let uploads = match with_retries(|| tier.store.list_uploads(&tier.directory)).await {
            Err(error) if matches!(error.kind, RemoteErrorKind::Unsupported | RemoteErrorKind::Denied) => return Ok(0),
            listed => listed?,
        };
        let blobs: Vec<BlobId> = uploads.iter().filter_map(|upload| tier.blob(&upload.key)).collect();
        let abandoned = BTreeSet::from_iter(self.abandoned(blobs).await);
        let mut aborted = 0;
        for upload in &uploads {
            if tier.blob(&upload.key).is_some_and(|blob| abandoned.contains(&blob)) {
                with_retries(|| tier.store.abort_upload(&upload.key, &upload.id)).await?;
                aborted += 1;
            }
        }
        Ok(aborted)
    }

    async fn unreferenced(&self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        Ok(Vec::from_iter(self.parts.references.all_unreferenced(blobs).await?))
    }

    async fn in_use(&self, blobs: &[BlobId]) -> InUse {
        if blobs.is_empty() {
            return InUse::default();
        }
        let removed = self.parts.blobs.context().removed_nodes();
        let mut nodes: Vec<NodeId> = self.parts.replicas.borrow().nodes().to_vec();
        nodes.retain(|node| !removed.contains(node));
        self.parts.readers.in_use(&nodes, blobs).await
    }
}

fn is_used(in_use: &InUse, blob: &BlobId) -> bool {
    in_use.read.contains(blob) || in_use.backed_up.contains(blob)
}

/// Deletes the objects of these blobs, and returns how many the remote has not refused to delete.
async fn delete_blobs(tier: &TierStore, blobs: &[BlobId]) -> RemoteResult<u64> {
    let keys: Vec<String> = blobs.iter().map(|blob| tier.key(*blob)).collect();
    tier.delete_all(&keys).await
}
