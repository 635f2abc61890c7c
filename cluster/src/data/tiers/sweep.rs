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
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::COPY_TIME_MAX;
use super::delay::{Delay, Listed};
use super::remote_blobs::{RemoteBlobs, TierStore};
use super::retry::with_retries;
use crate::data::SweepOptions;
use crate::data::garbage::references::{BlobReferences, ReferenceLookup};
use crate::data::read::readers::{InUse, Readers};
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::write::open_blobs::COMMIT_TIME_MAX;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId};
use crate::metadata::tier::marks::{DiskFingerprint, TierMarksRecord};
use crate::metadata::tier::{TierId, TierRecord};
use crate::remote::{ListOptions, RemoteErrorKind, RemoteResult};
#[cfg(test)]
use crate::simulation::planted::Fault;

/// The most blobs in the queue, and the most that the scans remember. Each takes up to 60 bytes.
const BLOBS_MAX: usize = if cfg!(test) { 3 * BATCH_BLOBS } else { 256 * 1024 };
/// The blobs that are looked up together, and the most that a page of a listing has.
const BATCH_BLOBS: usize = 1000;

/// The pause after a batch that has left blobs in the queue doubles up to the second value.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause after a scan that has failed.
const SCAN_RETRY_MAX: Duration = Duration::from_secs(600);

/// A new mark is left on each remote this many times in a grace period, but not more often than the second value says.
const MARKS_PER_GRACE: u32 = 12;
const MARK_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// How a remote tier is protected from copies of the cluster. The default relies on the marks alone.
#[derive(Clone, Debug, Default)]
pub struct TierOptions {
    /// How long a blob from before the start of this process stays on its remote without a reference.
    pub delete_delay: Duration,
    pub fingerprint: Option<DiskFingerprint>,
}

/// The deletes of a tier that this node knows to be outstanding.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub waiting: u64,
    /// Those among `waiting` that the remote has refused.
    pub refused: u64,
}

/// The state of a scan between its pages.
struct Scanning {
    store: TierStore,
    may_delete: bool,
    delay: Delay,
    /// The orphans that the last scan has left, and those that this one leaves.
    known: BTreeMap<BlobId, Instant>,
    waiting: BTreeMap<BlobId, Instant>,
    found: TierScan,
    /// The error of a group whose blobs were skipped.
    failure: Option<Error>,
}

/// What a scan has found in the directory of a tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierScan {
    /// The blobs that are still there, with or without a reference.
    pub blobs: u64,
    /// The orphans that were deleted, and the uploads that were aborted.
    pub deleted: u64,
    /// The orphans among `blobs` that a later scan deletes.
    pub waiting: u64,
    /// The orphans among `blobs` that wait for the delay after a start.
    pub delayed: u64,
    /// The orphans among `blobs` that the remote has refused to delete.
    pub refused: u64,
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
    pub tier_options: TierOptions,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct TierSweeper {
    parts: Arc<TierSweeperParts>,
    started_at: Instant,
    /// The latest that the time of the start can be.
    started_ms: u64,
    queue: Arc<Mutex<VecDeque<BlobId>>>,
    queued: Arc<Notify>,
    /// How many blobs of each tier were taken from the queue, and are being deleted.
    batch: Arc<Mutex<BTreeMap<TierId, usize>>>,
    last_scans: Arc<Mutex<BTreeMap<TierId, TierScan>>>,
    /// The orphans that the last scan of each tier has left, and since when each is known as one.
    orphans: Arc<Mutex<BTreeMap<TierId, BTreeMap<BlobId, Instant>>>>,
}

impl TierSweeper {
    pub(in crate::data) fn new(parts: TierSweeperParts) -> Self {
        Self {
            started_at: parts.clock.now(),
            started_ms: parts.blobs.context().latest_ms(),
            parts: Arc::new(parts),
            queue: Arc::default(),
            queued: Arc::default(),
            batch: Arc::default(),
            last_scans: Arc::default(),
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
            stop.run_until_cancelled(self.report_fingerprint()),
        );
    }

    pub fn backlog(&self, tier: TierId) -> Backlog {
        let queued = self.queue.lock().iter().filter(|blob| TierId::from_remote_blob(**blob) == Some(tier)).count();
        let in_batch = self.batch.lock().get(&tier).copied().unwrap_or(0);
        // The last scan of any other node may be very old.
        let is_scanner = self.parts.blobs.context().is_scanner();
        let scan = if is_scanner { self.last_scans.lock().get(&tier).copied() } else { None };
        let TierScan { waiting, delayed, refused, .. } = scan.unwrap_or_default();
        Backlog { waiting: (queued + in_batch) as u64 + waiting + delayed + refused, refused }
    }

    /// Keeps the fingerprint of this disk in the records of the remote tiers, while it is a voter of the system group.
    async fn report_fingerprint(&self) {
        let Some(fingerprint) = &self.parts.tier_options.fingerprint else { return };
        let mut changes = self.parts.replicas.clone();
        loop {
            changes.mark_unchanged();
            let mut pause = self.mark_interval();
            if let Some(node) = self.parts.blobs.context().system_voter() {
                let tiers = self.parts.blobs.known_tiers();
                for tier in &tiers.tiers {
                    if tier.remote().is_some() && self.parts.blobs.note_disk(tier, node, fingerprint).await.is_err() {
                        pause = RETRY_PAUSE_MIN;
                    }
                }
            }
            if matches!(timeout(pause, changes.changed()).await, Ok(Err(_))) {
                sleep(pause).await;
            }
        }
    }

    pub fn mark_interval(&self) -> Duration {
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

    fn delay(&self, tier: &TierRecord, marks: &TierMarksRecord) -> Delay {
        let length = self.parts.tier_options.delete_delay;
        let latest_ms = self.parts.blobs.context().latest_ms();
        let is_claimed = (self.started_ms..=latest_ms).contains(&marks.claimed_ms);
        let is_young = self.parts.clock.now().saturating_duration_since(self.started_at) < length;
        let applies = tier.created_ms < self.started_ms && is_young && !is_claimed;
        Delay {
            created_before_ms: if applies { self.started_ms } else { 0 },
            length_ms: length.as_millis() as u64,
            earliest_ms: self.parts.clock.unix_ms(),
            latest_ms,
        }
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
            self.batch.lock().clear();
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
        *self.batch.lock() = batch.iter().map(|(tier, blobs)| (*tier, blobs.len())).collect();
        batch
    }

    /// Deletes freed blobs, and returns those that have to stay in the queue. It leaves delayed ones to the scan.
    async fn delete_freed(&self, tier: TierId, blobs: &[BlobId]) -> Result<Vec<BlobId>> {
        let tier = self.parts.blobs.tier(tier).await?;
        if self.awaits_marks(&tier) {
            return Ok(blobs.to_vec());
        }
        let marks = self.parts.blobs.check_sole_user(&tier).await?;
        let delay = self.delay(&tier, &marks);
        let due: Vec<BlobId> = blobs.iter().copied().filter(|blob| !delay.applies_to(*blob)).collect();
        let store = self.parts.blobs.connect(&tier).await?;
        // A recovery without a majority may have undone a delete.
        let lookup = self.look_up(due).await;
        let unreferenced = Vec::from_iter(lookup.unreferenced);
        let in_use = self.in_use(&unreferenced).await;
        let (mut kept, unused): (Vec<BlobId>, Vec<BlobId>) =
            unreferenced.into_iter().partition(|blob| is_used(&in_use, blob));
        delete_blobs(&store, &unused).await?;
        kept.extend(lookup.unknown);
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
                match self.scan_available_groups(tier).await {
                    Ok((scan, _)) if scan.waiting > 0 => pause = pause.min(grace),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(class = %tier.class, %error, "cannot scan a remote tier; trying again later");
                        pause = pause.min(SCAN_RETRY_MAX);
                    }
                }
            }
        }
    }

    /// Lists the directory of a remote tier, and deletes its orphans. If a group does not answer, the scan skips its
    /// blobs, and fails only at the end.
    pub async fn scan(&self, tier: &TierRecord) -> Result<TierScan> {
        let (found, failure) = self.scan_available_groups(tier).await?;
        failure.map_or(Ok(found), Err)
    }

    /// Like `scan`, but returns the error of a skipped group beside the result, so that the listing is not repeated early.
    async fn scan_available_groups(&self, tier: &TierRecord) -> Result<(TierScan, Option<Error>)> {
        let may_delete = !self.awaits_marks(tier);
        let marks = self.parts.blobs.check_sole_user(tier).await?;
        let store = self.parts.blobs.connect(tier).await?;
        let mut options = ListOptions { prefix: store.directory.clone(), ..ListOptions::default() };
        let known = self.orphans.lock().get(&tier.id).cloned().unwrap_or_default();
        let delay = self.delay(tier, &marks);
        let mut scanning = Scanning {
            store,
            may_delete,
            delay,
            known,
            waiting: BTreeMap::new(),
            found: TierScan::default(),
            failure: None,
        };
        let mut listed = BTreeMap::new();
        loop {
            let page = with_retries(|| scanning.store.store.list(&options)).await?;
            for object in &page.objects {
                if !scanning.store.add_listed(&object.key, &mut listed) {
                    scanning.found.strangers += 1;
                }
            }
            options.token = page.next;
            // The notes of the last blob may be on the next page.
            let unfinished = if options.token.is_some() { listed.pop_last() } else { None };
            let finished = std::mem::replace(&mut listed, BTreeMap::from_iter(unfinished));
            self.scan_page(&mut scanning, &finished).await?;
            if may_delete && scanning.found.refused == 0 && scanning.waiting.len() + BATCH_BLOBS >= BLOBS_MAX {
                self.delete_waiting(tier, &mut scanning).await?;
            }
            if options.token.is_none() {
                break;
            }
        }
        let Scanning { store, waiting, mut found, failure, .. } = scanning;
        self.orphans.lock().insert(tier.id, waiting);
        if may_delete {
            found.deleted += self.abort_uploads(&store).await?;
        }
        if found.deleted > 0 {
            tracing::info!(class = %tier.class, orphans = found.deleted, "deleted orphans from a remote tier");
        }
        if let Some(error) = &failure {
            tracing::warn!(class = %tier.class, %error, "the scan of a remote tier has skipped the blobs of a group");
        }
        self.last_scans.lock().insert(tier.id, found);
        Ok((found, failure))
    }

    async fn scan_page(&self, scanning: &mut Scanning, listed: &BTreeMap<BlobId, Listed>) -> Result<()> {
        let Scanning { store, may_delete, delay, known, waiting, found, failure } = scanning;
        let present: Vec<BlobId> = listed.iter().filter(|(_, entry)| entry.is_present).map(|(blob, _)| *blob).collect();
        found.blobs += present.len() as u64;
        let settle_time = self.settle_time();
        let asked_at = self.parts.clock.now();
        let lookup = self.look_up(present).await;
        let (orphans, later_failure) = self.find_orphans(lookup.unreferenced.iter().copied().collect()).await;
        *failure = failure.take().or(lookup.failure).or(later_failure);
        let found_at = self.parts.clock.now();

        let mut due = Vec::new();
        let mut without_note = Vec::new();
        for blob in orphans {
            let notes = listed.get(&blob).map(|entry| entry.notes.as_slice()).unwrap_or_default();
            if delay.applies_to(blob) && !delay.has_passed(notes) {
                found.delayed += 1;
                if !delay.has_begun(notes) {
                    without_note.push(blob);
                }
            } else if *may_delete && known.get(&blob).is_some_and(|since| *since + settle_time <= asked_at) {
                due.push(blob);
            } else {
                found.waiting += 1;
                if waiting.len() < BLOBS_MAX {
                    waiting.insert(blob, known.get(&blob).copied().unwrap_or(found_at));
                }
            }
        }
        if !*may_delete {
            return Ok(());
        }
        let deleted = delete_blobs(store, &due).await?;
        found.blobs -= deleted;
        found.deleted += deleted;
        if deleted < due.len() as u64 {
            found.refused += due.len() as u64 - deleted;
            let again = due.iter().filter_map(|blob| Some((*blob, *known.get(blob)?)));
            waiting.extend(again.take(BLOBS_MAX.saturating_sub(waiting.len())));
        }

        // The note of a referenced blob is from a copy of this cluster.
        let mut still_noted = &lookup.unreferenced | &lookup.unknown;
        for blob in &due {
            still_noted.remove(blob);
        }
        let mut outdated = Vec::new();
        for (blob, entry) in listed {
            if !still_noted.contains(blob) {
                outdated.extend(entry.notes.iter().map(|noted_ms| store.note_key(*blob, *noted_ms)));
            }
        }
        store.delete_all(&outdated).await?;
        Ok(store.put_notes(&without_note, self.parts.blobs.context().latest_ms()).await?)
    }

    /// Returns the time between the two checks of an orphan.
    fn settle_time(&self) -> Duration {
        self.parts.options.grace.min(COMMIT_TIME_MAX)
    }

    /// Checks the orphans that this scan remembers a second time, and deletes them. After the deletion of a large bucket,
    /// there are far more orphans than it can remember for the next scan.
    async fn delete_waiting(&self, tier: &TierRecord, scanning: &mut Scanning) -> Result<()> {
        let Scanning { store, waiting, found, failure, .. } = scanning;
        sleep(self.settle_time()).await;
        let candidates: Vec<BlobId> = std::mem::take(waiting).into_keys().collect();
        for batch in candidates.chunks(BATCH_BLOBS) {
            // A copy of this cluster may have started since the scan began, and its new blobs look like orphans.
            self.parts.blobs.check_sole_user(tier).await?;
            let (orphans, later_failure) = self.find_orphans(batch.to_vec()).await;
            *failure = failure.take().or(later_failure);
            let deleted = delete_blobs(store, &orphans).await?;
            found.waiting -= batch.len() as u64;
            found.blobs -= deleted;
            found.deleted += deleted;
            found.refused += orphans.len() as u64 - deleted;
        }
        Ok(())
    }

    /// Returns those of the blobs that still have no reference, and that nothing uses, with the error of a group that did
    /// not answer.
    async fn find_orphans(&self, unreferenced: Vec<BlobId>) -> (Vec<BlobId>, Option<Error>) {
        // A copy is pinned until it is committed, so the pins are checked before the references that decide. A download
        // may begin until the last reference is gone, so they are also checked afterwards.
        let abandoned = self.abandoned(unreferenced).await;
        let lookup = self.look_up(abandoned).await;
        (self.abandoned(Vec::from_iter(lookup.unreferenced)).await, lookup.failure)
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

    async fn look_up(&self, blobs: Vec<BlobId>) -> ReferenceLookup {
        #[cfg(test)]
        if Fault::IgnoresReferences.is_planted() {
            return ReferenceLookup { unreferenced: BTreeSet::from_iter(blobs), ..ReferenceLookup::default() };
        }
        self.parts.references.look_up(blobs).await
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
    #[cfg(test)]
    if Fault::NeverDeletes.is_planted() {
        return Ok(0);
    }
    let keys: Vec<String> = blobs.iter().map(|blob| tier.key(*blob)).collect();
    tier.delete_all(&keys).await
}
