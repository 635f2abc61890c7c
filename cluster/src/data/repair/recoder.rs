//! Computes this node's shards for volumes that change their erasure code (docs/internals/safety.md). `placement`
//! decides which volumes are recoded, and when they switch.
//!
//! Invariant: a node reports a volume as finished only after it has synced its shard of everything that any old replica
//! listed after the seal, except blobs that no record can refer to and nobody reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use onggi_storage_engine::chunk_store::ChunkStore;
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::data::blob_changes::StoredChunk;
use crate::data::erasure;
use crate::data::garbage::references::BlobReferences;
use crate::data::read::readers::Readers;
use crate::data::read::replica_reads::ReplicaReads;
use crate::data::repair::volume_lists::{ListedBlob, Listing, VolumeLists};
use crate::data::repair::{FETCHES_MAX, Repairer};
use crate::data::replica_map::{ReplicaMapWatch, ReplicaSet};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::metadata::volume::recoding::NextCode;

const TICK: Duration = Duration::from_millis(500);
/// Recoding does not wait for a rebuild that has fetched nothing for this long.
const REBUILD_STALL: Duration = Duration::from_secs(10);
/// The pause after a round that failed doubles up to this, because each round lists the volumes on every old replica.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10 * 60);

/// A callback that records that this node has its new shards of a volume, for the target of the given step.
pub type FinishRecoding = Arc<dyn Fn(VolumeId, u64) -> BoxFuture<'static, Result<()>> + Send + Sync>;

#[derive(Clone)]
pub struct Recoder {
    pub node: NodeId,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub lists: VolumeLists,
    pub references: BlobReferences,
    pub readers: Readers,
    pub reads: ReplicaReads,
    pub repairer: Repairer,
}

/// This node's part in the recoding of a volume.
struct Job {
    old: Arc<ReplicaSet>,
    next: NextCode,
    /// The indexes of this node's shards in the new code. The only disk of a host in a mirror has two.
    positions: Vec<u16>,
}

type Jobs = BTreeMap<VolumeId, Job>;

/// The chunks of a blob for which this node has no new shard yet, with the size of an old copy or shard of each.
struct Missing {
    volume: VolumeId,
    blob: BlobId,
    /// The index of the shard in the new code.
    position: u16,
    is_open: bool,
    chunks: Vec<StoredChunk>,
}

impl Job {
    fn for_node(old: &Arc<ReplicaSet>, node: NodeId) -> Option<Self> {
        let next = old.recoding.next.as_ref().filter(|next| !next.finished.contains(&node))?;
        let own = (0..next.width()).zip(&next.target).filter(|(_, other)| **other == node);
        let positions: Vec<u16> = own.map(|(position, _)| position).collect();
        (!positions.is_empty()).then(|| Self { old: old.clone(), next: next.clone(), positions })
    }

    fn part_of(&self, missing: &Missing) -> BlobId {
        missing.blob.shard((self.next.first_shard + missing.position) as u8)
    }

    /// Returns the size of a chunk with the padding of the old code, and that of a new shard.
    fn sizes(&self, old_part_bytes: u32) -> (u32, u32) {
        let padded = old_part_bytes * u32::from(self.old.data_shards.max(1));
        (padded, erasure::shard_bytes(padded, self.next.data_shards as u8))
    }
}

impl Recoder {
    /// Runs until `stop`.
    pub async fn run(self, finish: FinishRecoding, stop: CancellationToken) {
        let mut pause = TICK;
        let mut last_failed = Vec::new();
        while stop.run_until_cancelled(tokio::time::sleep(TICK)).await.is_some() {
            let jobs = self.jobs();
            if jobs.is_empty() {
                continue;
            }
            let failed = self.round(&jobs, &stop).await;
            for (volume, job) in jobs.iter().filter(|(volume, _)| !failed.contains(volume)) {
                if let Some(Err(error)) = stop.run_until_cancelled(finish(*volume, job.next.target_step)).await {
                    tracing::debug!(volume = volume.0, %error, "cannot report the recoding of a volume yet");
                }
            }
            pause = if failed.iter().eq(&last_failed) && !last_failed.is_empty() {
                RETRY_PAUSE_MAX.min(2 * pause)
            } else {
                TICK
            };
            last_failed = failed.into_iter().collect();
            stop.run_until_cancelled(self.wait_for_other_jobs(&jobs, &last_failed, pause)).await;
        }
    }

    /// Waits for `limit`, or until there is a job that has not just failed in the same form.
    async fn wait_for_other_jobs(&self, jobs: &Jobs, failed: &[VolumeId], limit: Duration) {
        let has_failed = |(volume, job): (&VolumeId, &Job)| {
            let is_same =
                |old: &Job| old.next.target_step == job.next.target_step && old.old.holders == job.old.holders;
            failed.contains(volume) && jobs.get(volume).is_some_and(is_same)
        };
        let other_job = async {
            while !failed.is_empty() && self.jobs().iter().all(has_failed) {
                tokio::time::sleep(TICK).await;
            }
        };
        let _found_or_not = tokio::time::timeout(limit, other_job).await;
    }

    /// Returns the jobs that can be done now.
    fn jobs(&self) -> Jobs {
        if self.is_rebuilding() {
            return Jobs::new();
        }
        let map = self.replicas.borrow().clone();
        let is_up = |node: &NodeId| *node == self.node || self.lists.peers.is_up(*node);
        let jobs = map.volumes_on(self.node).filter_map(|(volume, set)| Some((volume, Job::for_node(set, self.node)?)));
        jobs.filter(|(_, job)| job.old.holders.iter().all(is_up)).collect()
    }

    /// Returns whether this node is rebuilding a volume and making progress. Such a rebuild gets the whole repair rate.
    fn is_rebuilding(&self) -> bool {
        self.repairer.has_fetched_within(REBUILD_STALL)
            && self
                .replicas
                .borrow()
                .volumes_on(self.node)
                .any(|(_, set)| set.newcomers().any(|newcomer| newcomer.node == self.node))
    }

    /// Runs all jobs once, and returns the volumes that are not finished.
    async fn round(&self, jobs: &Jobs, stop: &CancellationToken) -> BTreeSet<VolumeId> {
        let mut sources: BTreeMap<NodeId, Vec<VolumeId>> = BTreeMap::new();
        for (volume, job) in jobs {
            job.old.holders.iter().for_each(|node| sources.entry(*node).or_default().push(*volume));
        }
        let mut failed = BTreeSet::new();
        for (source, volumes) in sources {
            match self.recode_listed(source, &volumes, jobs, stop).await {
                Ok(incomplete) => failed.extend(incomplete),
                Err(error) => {
                    tracing::debug!(source = source.0, %error, "cannot recode volumes yet");
                    failed.extend(volumes);
                }
            }
        }
        failed
    }

    async fn recode_listed(
        &self,
        source: NodeId,
        volumes: &[VolumeId],
        jobs: &Jobs,
        stop: &CancellationToken,
    ) -> Result<BTreeSet<VolumeId>> {
        let mut failed = BTreeSet::new();
        let mut after = None;
        loop {
            self.check_may_continue(stop)?;
            let list = self.lists.page(source, Listing::Sealed, volumes, after).await?;
            let missing = self.missing(list.blobs, jobs).await?;
            let recode = async |missing: Missing| {
                let recoded = self.recode(&missing, &jobs[&missing.volume], stop).await;
                recoded.err().map(|error| (missing, error))
            };
            let errors: Vec<_> = stream::iter(missing).map(recode).buffer_unordered(FETCHES_MAX).collect().await;
            let errors: Vec<(Missing, Error)> = errors.into_iter().flatten().collect();
            // An aborted upload may have left too few shards.
            let is_final = |error: &Error| error.kind().is_loss();
            let unreadable = errors.iter().filter(|(_, error)| is_final(error)).map(|(missing, _)| missing.blob);
            let unreferenced = self.references.known_unreferenced(unreadable.collect()).await;
            for (Missing { volume, blob, .. }, error) in errors {
                if !unreferenced.contains(&blob) {
                    tracing::debug!(?blob, %error, "cannot recode a blob yet");
                    failed.insert(volume);
                }
            }
            after = list.next;
            if after.is_none() {
                return Ok(failed);
            }
        }
    }

    fn check_may_continue(&self, stop: &CancellationToken) -> Result<()> {
        if stop.is_cancelled() || self.is_rebuilding() {
            Err(Error::new(ErrorKind::Unavailable, "this disk is stopping, or rebuilds another disk"))
        } else {
            Ok(())
        }
    }

    async fn missing(&self, listed: Vec<ListedBlob>, jobs: &Jobs) -> Result<Vec<Missing>> {
        let map = self.replicas.borrow().clone();
        let mut missing: Vec<Missing> = Vec::new();
        for ListedBlob { blob, chunks, is_open } in listed {
            let Some(volume) = map.volume_of(blob) else { continue };
            let Some(job) = jobs.get(&volume).filter(|job| job.old.is_current_code(blob)) else { continue };
            for position in job.positions.iter().copied() {
                missing.push(Missing { volume, blob: blob.whole(), position, is_open, chunks: chunks.clone() });
            }
        }
        let parts = missing.iter().map(|missing| jobs[&missing.volume].part_of(missing)).collect();
        let stored = self.chunks.chunks_of(parts).await?;
        for (Missing { volume, chunks, .. }, stored) in missing.iter_mut().zip(stored) {
            chunks.retain(|(number, bytes)| stored.binary_search(&(*number, jobs[volume].sizes(*bytes).1)).is_err());
        }
        missing.retain(|missing| !missing.chunks.is_empty());
        let closed = missing.iter().filter(|missing| !missing.is_open).map(|missing| missing.blob);
        let mut unreferenced = self.references.known_unreferenced(closed.collect()).await;
        if !unreferenced.is_empty() {
            // Keep blobs that are being read, because a download of a deleted object continues with the new shards.
            let used = self.readers.in_use(map.nodes(), &Vec::from_iter(unreferenced.iter().copied())).await;
            unreferenced.retain(|blob| !used.read.contains(blob) && !used.backed_up.contains(blob));
        }
        missing.retain(|missing| !unreferenced.contains(&missing.blob));
        Ok(missing)
    }

    async fn recode(&self, missing: &Missing, job: &Job, stop: &CancellationToken) -> Result<()> {
        for (number, old_part_bytes) in missing.chunks.iter().copied() {
            self.check_may_continue(stop)?;
            let (padded, shard_bytes) = job.sizes(old_part_bytes);
            // A data shard is a range of the chunk, and parity needs all of it.
            let start = u32::from(missing.position) * shard_bytes;
            let is_data = missing.position < job.next.data_shards;
            let range = if is_data { start.min(padded)..padded.min(start + shard_bytes) } else { 0..padded };
            let chunk = missing.blob.chunk(number);
            let wanted_bytes = range.len();
            let read = if range.is_empty() {
                Bytes::new()
            } else {
                self.reads.chunk_in(job.old.clone(), chunk, old_part_bytes, range).await?
            };
            if read.len() != wanted_bytes {
                return Err(Error::new(ErrorKind::Corrupt, format!("{chunk:?} is shorter than it was listed")));
            }
            let mut shard = if is_data {
                let padding = vec![0; shard_bytes as usize - read.len()];
                vec![read, padding.into()]
            } else {
                let data = job.next.data_shards as u8;
                let position = usize::from(missing.position);
                // A parity shard does not depend on those after it.
                let parity = position - usize::from(data) + 1;
                let encode = move || Ok(erasure::encode(&[read], data, parity).swap_remove(position));
                blocking::run("compute a parity shard", encode).await?
            };
            shard.retain(|piece| !piece.is_empty());
            self.repairer.store_computed(job.part_of(missing).chunk(number), shard).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod recoder_test;
