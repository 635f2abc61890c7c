//! Compares the records of each group with the chunks on this replica, and fetches the missing ones. A pass runs
//! regularly, after a snapshot, after a start, and for the backfill of a new replica. `repair` fetches each chunk, and
//! the repair queue handles blobs that were referenced a moment ago.
//!
//! Invariant: a backfill is complete only when a walk over one state, which began after the wanted entry, found nothing
//! missing.

mod schedule;
mod walk;

#[cfg(test)]
mod passes_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_tasks::spawn_blocking;
use schedule::{MissingTotals, PassEnd};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::BlobLayout;
use crate::data::group_state::GroupStates;
use crate::data::pre_volume::backfills::GroupFill;
use crate::data::repair::{FETCHES_MAX, RepairQueue, Repairer};
use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId};

pub use schedule::{BackfillProgress, PassSchedule};

pub use walk::Walk;

/// The most groups that are processed at once.
const PASSES_MAX: usize = 2;
/// The most missing blobs that one walk remembers, with about 60 bytes each. The next walk finds the rest.
const MISSING_MAX: usize = 64 * 1024;
/// Pause between two pages of a walk, so that it takes only part of one core.
const PAGE_PAUSE: Duration = Duration::from_millis(5);
/// Interval for checking whether the map of replicas has changed.
const TICK: Duration = Duration::from_secs(1);

/// Runs the repair passes over the records of groups. Cheap to clone.
#[derive(Clone)]
pub struct Passes {
    parts: Arc<PassesParts>,
    completed_passes: Arc<AtomicU64>,
}

pub struct PassesParts {
    pub node: NodeId,
    pub chunks: ChunkStore,
    pub states: Arc<dyn GroupStates>,
    pub replicas: ReplicaMapWatch,
    pub repairer: Repairer,
    pub repairs: RepairQueue,
    pub schedule: PassSchedule,
    /// Time between two passes of a group.
    pub interval: Duration,
}

/// Result of a walk: all incomplete blobs are counted, and some of them are listed.
#[derive(Default)]
struct Missing {
    listed: BTreeMap<BlobId, BlobLayout>,
    totals: MissingTotals,
    /// Size of all blobs that were compared. A blob counts once for each reference.
    referenced_bytes: u64,
    /// A blob that was referenced a moment ago is incomplete. Its writer may still be sending it.
    has_writes_in_flight: bool,
}

impl Passes {
    pub fn new(parts: PassesParts) -> Self {
        Self { parts: Arc::new(parts), completed_passes: Arc::default() }
    }

    /// Runs until `stop`. A group that is new on this node gets its first pass immediately.
    pub async fn run(self, stop: CancellationToken) {
        self.parts.schedule.release_all();
        let workers = (0..PASSES_MAX).map(|_| self.clone().work(stop.clone()));
        futures::future::join_all(workers).await;
    }

    pub fn backfill(&self, group: GroupId, applied: u64, wanted: u64) -> BackfillProgress {
        if self.parts.replicas.borrow().is_in_volumes(group) {
            return BackfillProgress { complete: true, blobs_left: 0, bytes_left: 0 };
        }
        self.parts.schedule.backfill(group, applied, wanted)
    }

    /// Returns how much of each group is here.
    pub fn fills(&self) -> Vec<GroupFill> {
        self.parts.schedule.fills()
    }

    /// Returns the number of passes that read all records of a group, and the blobs and bytes that they left missing.
    pub fn status(&self) -> (u64, u64, u64) {
        let left = self.parts.schedule.missing_totals();
        (self.completed_passes.load(Ordering::Relaxed), left.blobs, left.bytes)
    }

    async fn work(self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            if !self.run_next_pass(&stop).await {
                let wait = tokio::time::timeout(TICK, self.parts.schedule.changed());
                let _changed_or_not = stop.run_until_cancelled(wait).await;
            }
        }
    }

    /// Runs a pass for the next group that is due. Returns `false` if none is.
    pub(crate) async fn run_next_pass(&self, stop: &CancellationToken) -> bool {
        let parts = &self.parts;
        let groups = self.shared_groups();
        if parts.repairs.take_overflow() {
            groups.iter().for_each(|group| parts.schedule.request(*group));
        }
        let Some(group) = parts.schedule.take(&groups, Instant::now()) else { return false };
        let end = match self.pass(group, stop).await {
            Ok(end) => {
                self.completed_passes.fetch_add(1, Ordering::Relaxed);
                end
            }
            // This is temporary: a snapshot replaces the records, the group is moving, or this node is stopping.
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                tracing::debug!(group = group.0, %error, "cannot compare the records with the chunks yet");
                PassEnd::Failed
            }
            Err(error) => {
                tracing::warn!(group = group.0, %error, "cannot compare the records with the chunks");
                PassEnd::Failed
            }
        };
        parts.schedule.finish_pass(group, &end, Instant::now(), parts.interval);
        true
    }

    /// Returns the local groups that store blobs outside volumes and have replicas on other nodes. If only this node
    /// has a group, nothing can be fetched.
    fn shared_groups(&self) -> Vec<GroupId> {
        let map = self.parts.replicas.borrow();
        let is_shared = |group: &GroupId| {
            let is_sole_replica = map.set_for_group(*group).is_ok_and(|set| set.is_sole_member(self.parts.node));
            !is_sole_replica && !map.is_in_volumes(*group)
        };
        map.groups_on(self.parts.node).into_iter().filter(is_shared).collect()
    }

    async fn pass(&self, group: GroupId, stop: &CancellationToken) -> Result<PassEnd> {
        let missing = self.walk(group, stop).await?;
        if missing.totals.blobs == 0 {
            // A replica that is catching up gets all references at once, and has none of the blobs yet.
            return Ok(if missing.has_writes_in_flight { PassEnd::TooEarly } else { PassEnd::Clean });
        }
        tracing::info!(group = group.0, left = ?missing.totals, "chunks are missing on this replica, fetching them");
        let failed = AtomicBool::new(false);
        stream::iter(missing.listed.into_values())
            .for_each_concurrent(FETCHES_MAX, async |layout| {
                if stop.is_cancelled() {
                    return failed.store(true, Ordering::Relaxed);
                }
                match self.parts.repairer.repair_blob(&layout, stop).await {
                    Ok(bytes) => self.parts.schedule.record_fetched(group, bytes),
                    Err(error) => {
                        tracing::debug!(?layout, %error, "cannot fetch a blob yet");
                        failed.store(true, Ordering::Relaxed);
                    }
                }
            })
            .await;
        Ok(if failed.into_inner() { PassEnd::Failed } else { PassEnd::Repaired })
    }

    async fn walk(&self, group: GroupId, stop: &CancellationToken) -> Result<Missing> {
        let parts = &self.parts;
        let owners = parts.replicas.borrow().owners_of(group);
        if owners.is_empty() {
            // It is not known which blobs the group references, so it must not be reported as complete.
            return Err(Error::new(ErrorKind::Unavailable, format!("group {} is not in this disk's map yet", group.0)));
        }
        let mut walk = Walk::new(parts.states.local(group)?, &owners);
        let mut missing = Missing::default();
        loop {
            let task = spawn_blocking(move || {
                let page = walk.next_page();
                (walk, page)
            });
            let (walked, page) = task.await.map_err(|panic| Error::caused_by(ErrorKind::Internal, "walk", panic))?;
            walk = walked;
            let Some(referenced) = page? else {
                parts.schedule.record_walk(group, missing.referenced_bytes);
                return Ok(missing);
            };
            self.compare(referenced, &mut missing).await?;
            parts.schedule.set_missing(group, missing.totals);
            if stop.run_until_cancelled(tokio::time::sleep(PAGE_PAUSE)).await.is_none() {
                return Err(Error::new(ErrorKind::Unavailable, "this disk is stopping"));
            }
        }
    }

    async fn compare(&self, mut referenced: Vec<BlobLayout>, missing: &mut Missing) -> Result<()> {
        {
            let map = self.parts.replicas.borrow();
            referenced.retain(|layout| map.volume_of(layout.blob).is_none());
        }
        let blobs = referenced.iter().map(|layout| layout.blob).collect();
        missing.referenced_bytes += referenced.iter().map(|layout| layout.bytes).sum::<u64>();
        let stored = self.parts.chunks.chunks_of(blobs).await?;
        for (layout, stored) in referenced.into_iter().zip(stored) {
            let missing_chunks = layout.missing(&stored);
            if missing_chunks.is_empty() {
                continue;
            }
            if self.parts.repairs.has_just_referenced(layout.blob) {
                missing.has_writes_in_flight = true;
                continue;
            }
            if missing.listed.len() < MISSING_MAX && missing.listed.insert(layout.blob, layout).is_some() {
                // A blob with several references is counted once.
                continue;
            }
            missing.totals.blobs += 1;
            missing.totals.bytes +=
                missing_chunks.into_iter().map(|number| u64::from(layout.bytes_of_chunk(number))).sum::<u64>();
        }
        Ok(())
    }
}
