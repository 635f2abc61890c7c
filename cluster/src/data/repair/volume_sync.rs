//! Compares this node with the other holders of its volumes, and fetches what it lacks: to join a placement, after a
//! start, and regularly. It decides when this node is complete. `volume_lists` provides the lists, `repair` fetches
//! each chunk, and `placement` decides who should hold a volume.
//!
//! Invariant: a node asks to join only after it has the lists of so many holders that every acknowledged blob was on
//! one of them, and after it has fetched everything on these lists that is referenced or may become so. A list leaves
//! out only the ranges whose digests show that this node lacks nothing of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};
use futures::{StreamExt, stream};
use onggi_storage_engine::chunk_store::ChunkStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::StoredChunk;
use crate::data::disks::conditions::Conditions;
use crate::data::disks::free_space::DiskSpaces;
use crate::data::garbage::references::BlobReferences;
use crate::data::repair::volume_lists::{ListedBlob, Listing, VolumeLists};
use crate::data::repair::{FETCHES_MAX, Repairer};
use crate::data::replica_map::{ReplicaMap, ReplicaMapWatch, ReplicaSet};
use crate::data::write::open_blobs::COMMIT_TIME_MAX;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::peer::Peers;

/// Interval for checking whether this node is joining a placement.
const TICK: Duration = Duration::from_secs(1);
/// Pause after a comparison that could not be completed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The most blobs that are remembered as not fetchable. Only uploads that were in progress when a disk failed leave
/// such blobs.
const UNFETCHABLE_MAX: usize = 4096;

#[derive(Clone)]
pub struct VolumeSync {
    parts: Arc<VolumeSyncParts>,
    /// Since when each unreferenced blob could not be fetched.
    unfetchable: Arc<Mutex<BTreeMap<BlobId, Instant>>>,
}

pub struct VolumeSyncParts {
    pub node: NodeId,
    pub peers: Peers,
    pub chunks: ChunkStore,
    pub replicas: ReplicaMapWatch,
    pub repairer: Repairer,
    pub references: BlobReferences,
    pub lists: VolumeLists,
    pub conditions: Conditions,
    pub spaces: DiskSpaces,
    /// Time between two comparisons.
    pub interval: Duration,
    pub join_placement: JoinPlacement,
}

/// A callback that records that this node has everything in a volume, unless the volume has changed since.
pub type JoinPlacement = Arc<dyn Fn(VolumeId, Arc<ReplicaSet>) -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// The result of a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ComparisonResult {
    /// Nothing is missing here.
    Complete,
    /// Nothing was found missing, but too many of the other replicas are down to be sure.
    Inconclusive,
    /// Something could not be fetched or asked.
    Failed,
}

impl VolumeSync {
    pub fn new(parts: VolumeSyncParts) -> Self {
        Self { parts: Arc::new(parts), unfetchable: Arc::default() }
    }

    /// Runs until `stop`. The first comparison begins at once, and so does one whenever this node may have missed a write.
    pub async fn run(self, stop: CancellationToken) {
        join(self.watch_for_missed_writes(&stop), self.compare_when_due(stop.clone())).await;
    }

    /// Notes when this node may lack writes that nobody will report. It runs beside the comparisons, because one of them
    /// can take hours, and the status must not count this node as complete meanwhile.
    async fn watch_for_missed_writes(&self, stop: &CancellationToken) {
        let VolumeSyncParts { node, conditions, replicas, .. } = &*self.parts;
        let mut unreachable_before = BTreeSet::new();
        let mut map_before = replicas.borrow().clone();
        while !stop.is_cancelled() {
            // A node that was down could not report who missed its last writes, and writes under a lower tolerance or
            // with other zones waited for fewer replicas.
            let unreachable_now = self.unreachable_holders();
            let map_now = replicas.borrow().clone();
            if unreachable_before.difference(&unreachable_now).next().is_some()
                || has_write_quorum_risen(&map_before, &map_now, *node)
            {
                conditions.note_missed_write(*node);
            }
            unreachable_before = unreachable_now;
            map_before = map_now;
            stop.run_until_cancelled(tokio::time::sleep(TICK)).await;
        }
    }

    async fn compare_when_due(&self, stop: CancellationToken) {
        let VolumeSyncParts { conditions, interval, .. } = &*self.parts;
        let mut due = Instant::now();
        let mut missed_writes = 0;
        while !stop.is_cancelled() {
            if conditions.missed_write_count() != missed_writes {
                due = due.min(Instant::now() + TICK);
            }
            let is_due = Instant::now() >= due;
            missed_writes = conditions.missed_write_count();
            let volumes = self.volumes(is_due);
            let mut result = ComparisonResult::Complete;
            if !volumes.is_empty() {
                stop.run_until_cancelled(self.count_missing(&volumes)).await;
                result = self.round(volumes, &stop).await;
                if is_due {
                    due = Instant::now() + if result == ComparisonResult::Failed { RETRY_PAUSE } else { *interval };
                } else if result == ComparisonResult::Failed {
                    stop.run_until_cancelled(tokio::time::sleep(RETRY_PAUSE)).await;
                }
            }
            if is_due && result == ComparisonResult::Complete {
                conditions.note_compared(missed_writes);
                self.unfetchable.lock().clear();
            }
            stop.run_until_cancelled(tokio::time::sleep(TICK)).await;
        }
    }

    #[cfg(test)]
    pub async fn compare_all_volumes(&self) {
        self.round(self.volumes(true), &CancellationToken::new()).await;
    }

    /// Returns the nodes that cannot be reached and share a volume with this one.
    fn unreachable_holders(&self) -> BTreeSet<NodeId> {
        let map = self.parts.replicas.borrow();
        let shared = map.volumes_on(self.parts.node).filter(|(_, set)| set.contains(self.parts.node));
        let others = shared.flat_map(|(_, set)| set.holders.iter().copied());
        others.filter(|node| *node != self.parts.node && !self.parts.peers.is_up(*node)).collect()
    }

    /// Returns the volumes that this node is joining, or with `all`, every volume that it shares with other nodes.
    fn volumes(&self, all: bool) -> BTreeMap<VolumeId, Arc<ReplicaSet>> {
        let map = self.parts.replicas.borrow();
        let node = self.parts.node;
        let wanted = |set: &ReplicaSet| {
            if all {
                set.contains(node) && !set.is_sole_member(node)
            } else {
                set.newcomers().any(|newcomer| newcomer.node == node)
            }
        };
        map.volumes_on(node).filter(|(_, set)| wanted(set)).map(|(volume, set)| (volume, set.clone())).collect()
    }

    /// Counts what this node lacks in the volumes that it is joining, so that the status can say what is left.
    async fn count_missing(&self, volumes: &BTreeMap<VolumeId, Arc<ReplicaSet>>) {
        let VolumeSyncParts { node, peers, spaces, .. } = &*self.parts;
        let mut sources: BTreeMap<NodeId, Vec<VolumeId>> = BTreeMap::new();
        for (volume, set) in volumes {
            let is_new = set.newcomers().any(|newcomer| newcomer.node == *node) && !spaces.has_counted(*volume);
            let source = set.holders.iter().find(|holder| is_new && *holder != node && peers.is_up(**holder));
            source.inspect(|source| sources.entry(**source).or_default().push(*volume));
        }
        for (source, shared) in sources {
            match self.count_with(source, &shared).await {
                Ok(bytes) => spaces.set_missing_bytes(bytes),
                Err(error) => tracing::debug!(source = source.0, %error, "cannot count the blobs of volumes yet"),
            }
        }
    }

    async fn count_with(&self, source: NodeId, volumes: &[VolumeId]) -> Result<BTreeMap<VolumeId, u64>> {
        let mut bytes: BTreeMap<VolumeId, u64> = volumes.iter().map(|volume| (*volume, 0)).collect();
        let mut after = None;
        loop {
            let list = self.parts.lists.page(source, Listing::Current, volumes, after).await?;
            let map = self.parts.replicas.borrow().clone();
            for (blob, _, chunks) in self.missing(&map, list.blobs).await? {
                if let Some(sum) = map.volume_of(blob).and_then(|volume| bytes.get_mut(&volume)) {
                    *sum += bytes_of(&chunks);
                }
            }
            after = list.next;
            if after.is_none() {
                return Ok(bytes);
            }
        }
    }

    /// Compares these volumes with all holders that are up.
    async fn round(&self, volumes: BTreeMap<VolumeId, Arc<ReplicaSet>>, stop: &CancellationToken) -> ComparisonResult {
        let mut sources: BTreeMap<NodeId, Vec<VolumeId>> = BTreeMap::new();
        for (volume, set) in &volumes {
            for holder in set.holders.iter().filter(|holder| **holder != self.parts.node) {
                sources.entry(*holder).or_default().push(*volume);
            }
        }
        // A node with two shards is listed twice, and its list counts for both.
        let mut seen: BTreeMap<VolumeId, usize> = BTreeMap::new();
        let mut is_complete: bool = true;
        for (source, shared) in sources {
            if !self.parts.peers.is_up(source) {
                continue;
            }
            match self.compare_with(source, &shared, stop).await {
                Ok(failed) => {
                    is_complete &= failed.is_empty();
                    let complete = shared.into_iter().filter(|volume| !failed.contains(volume));
                    complete.for_each(|volume| *seen.entry(volume).or_default() += 1);
                }
                Err(error) => {
                    tracing::debug!(source = source.0, %error, "cannot compare volumes with another disk yet");
                    is_complete = false;
                }
            }
            if stop.is_cancelled() {
                return ComparisonResult::Failed;
            }
        }
        let mut has_seen_enough = true;
        for (volume, set) in volumes {
            let node = self.parts.node;
            let seen = seen.get(&volume).copied().unwrap_or(0);
            let own_lists = set.holders.iter().filter(|holder| **holder == node).count();
            has_seen_enough &= own_lists == 0 || seen + own_lists >= lists_needed(&set);
            if set.newcomers().any(|newcomer| newcomer.node == node)
                && (seen >= lists_needed(&set) || self.has_listed_survivors(&set, seen))
                && let Err(error) = (self.parts.join_placement)(volume, set).await
            {
                tracing::debug!(volume = volume.0, %error, "cannot join the placement of a volume yet");
                is_complete = false;
            }
        }
        match (is_complete, has_seen_enough) {
            (true, true) => ComparisonResult::Complete,
            (true, false) => ComparisonResult::Inconclusive,
            (false, _) => ComparisonResult::Failed,
        }
    }

    /// Returns whether the `seen` lists cover all replicas that are up, and no more are down than the cluster
    /// tolerates. Every acknowledged write waited for one of these replicas, so the last of three copies can be copied
    /// again.
    fn has_listed_survivors(&self, set: &ReplicaSet, seen: usize) -> bool {
        let VolumeSyncParts { node, peers, replicas, .. } = &*self.parts;
        let up = set.holders.iter().filter(|holder| *holder != node && peers.is_up(**holder)).count();
        seen >= up && seen + replicas.borrow().preferred_write_quorum(set) > set.holders.len()
    }

    /// Fetches what `source` has in these volumes and this node lacks. Returns the volumes that are still incomplete.
    async fn compare_with(
        &self,
        source: NodeId,
        volumes: &[VolumeId],
        stop: &CancellationToken,
    ) -> Result<BTreeSet<VolumeId>> {
        let stopping = || Error::new(ErrorKind::Unavailable, "this disk is stopping");
        let differences = stop.run_until_cancelled(self.parts.lists.differences(source, volumes)).await;
        let selection = differences.ok_or_else(stopping)??;
        let mut failed = BTreeSet::new();
        if selection.is_empty() {
            return Ok(failed);
        }
        let mut after = None;
        loop {
            let list = self.parts.lists.page_of_ranges(source, &selection, after).await?;
            failed.extend(self.fetch_missing(list.blobs, stop).await?);
            match list.next {
                _ if stop.is_cancelled() => return Err(stopping()),
                Some(next) => after = Some(next),
                None => return Ok(failed),
            }
        }
    }

    /// Returns this node's incomplete parts of the listed blobs, each with whether the blob is open, and the missing
    /// chunks.
    async fn missing(
        &self,
        map: &ReplicaMap,
        listed: Vec<ListedBlob>,
    ) -> Result<Vec<(BlobId, bool, Vec<StoredChunk>)>> {
        // The other node has other shards, with chunks of the same sizes. If it has two, it lists each blob twice.
        let mut wanted: BTreeMap<BlobId, (bool, BTreeSet<StoredChunk>)> = BTreeMap::new();
        for ListedBlob { blob, chunks, is_open } in listed {
            let set = map.set_for_blob(blob)?;
            // Parts of an earlier or a later code have other sizes.
            for part in set
                .parts_on(self.parts.node, blob)
                .filter(|part| set.is_current_code(blob) && set.is_current_code(*part))
            {
                let (is_any_open, part_chunks) = wanted.entry(part).or_default();
                *is_any_open |= is_open;
                part_chunks.extend(&chunks);
            }
        }
        let stored = self.parts.chunks.chunks_of(wanted.keys().copied().collect()).await?;
        let mut missing = Vec::new();
        for ((blob, (is_open, chunks)), stored) in wanted.into_iter().zip(stored) {
            let is_missing = |chunk: &StoredChunk| stored.binary_search(chunk).is_err();
            let chunks: Vec<StoredChunk> = chunks.into_iter().filter(is_missing).collect();
            if !chunks.is_empty() {
                missing.push((blob, is_open, chunks));
            }
        }
        Ok(missing)
    }

    async fn fetch_missing(&self, listed: Vec<ListedBlob>, stop: &CancellationToken) -> Result<Vec<VolumeId>> {
        let map = self.parts.replicas.borrow().clone();
        let mut missing = self.missing(&map, listed).await?;
        // An unreferenced blob would be fetched again after each sweep, until every holder has been swept.
        let closed = missing.iter().filter(|(_, is_open, _)| !is_open).map(|(blob, ..)| *blob);
        let unreferenced = self.parts.references.known_unreferenced(closed.collect()).await;
        missing.retain(|(blob, ..)| !unreferenced.contains(blob));
        let fetch = async |(blob, _, chunks): (BlobId, bool, Vec<StoredChunk>)| {
            if stop.is_cancelled() {
                return Some((blob, ErrorKind::Unavailable));
            }
            match self.parts.repairer.fetch_chunks(blob, &chunks).await {
                Ok(()) => None,
                Err(error) => {
                    tracing::debug!(?blob, %error, "cannot fetch a blob of a volume yet");
                    Some((blob, error.kind()))
                }
            }
        };
        let fetched: Vec<_> = stream::iter(missing).map(fetch).buffer_unordered(FETCHES_MAX).collect().await;
        let mut failed: Vec<(BlobId, ErrorKind)> = fetched.into_iter().flatten().collect();
        let unreferenced =
            self.parts.references.known_unreferenced(failed.iter().map(|(blob, _)| *blob).collect()).await;
        failed.retain(|(blob, kind)| !unreferenced.contains(blob) || !self.is_aborted_upload(*blob, *kind));
        Ok(failed.into_iter().filter_map(|(blob, _)| map.volume_of(blob)).collect())
    }

    /// Returns whether an unreferenced blob that cannot be fetched was never acknowledged. Otherwise the remains of an upload
    /// that failed with a disk would hold up the rebuild for a grace period.
    fn is_aborted_upload(&self, blob: BlobId, failure: ErrorKind) -> bool {
        if failure.is_loss() {
            return true;
        }
        // A node that is down may have the rest, and the commit may still be in flight.
        let mut unfetchable = self.unfetchable.lock();
        let may_remember = unfetchable.len() < UNFETCHABLE_MAX || unfetchable.contains_key(&blob);
        may_remember && unfetchable.entry(blob).or_insert_with(Instant::now).elapsed() >= COMMIT_TIME_MAX
    }
}

/// Returns whether the tolerance or the zones have changed so that writes to a volume of `node` wait for more holders than
/// before.
fn has_write_quorum_risen(before: &ReplicaMap, now: &ReplicaMap, node: NodeId) -> bool {
    let waits_for_more = |set: &ReplicaSet| now.preferred_write_quorum(set) > before.preferred_write_quorum(set);
    before.domains() != now.domains() && now.volumes_on(node).any(|(_, set)| set.contains(node) && waits_for_more(set))
}

fn bytes_of(chunks: &[StoredChunk]) -> u64 {
    chunks.iter().map(|(_, bytes)| u64::from(*bytes)).sum()
}

/// Returns how many holders must be listed to see every blob that was acknowledged.
fn lists_needed(set: &ReplicaSet) -> usize {
    set.holders.len() + 1 - set.write_quorum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replica_map::FailureDomains;
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::volume::VolumeRecord;
    use crate::metadata::volume::tolerance::FailureTolerance;

    #[test]
    fn a_disk_compares_again_only_if_a_new_tolerance_makes_its_writes_wait_for_more() {
        let volume = VolumeRecord::settled(VolumeId(1), (1..=6).map(NodeId).collect(), 4);
        let map = |disks, zones| {
            let domains = FailureDomains::uniform(FailureTolerance { disks, hosts: 1, zones }, 1, &[""; 7]);
            ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_failure_domains(domains).with_volumes([&volume])
        };
        let has_risen =
            |before: ReplicaMap, now: ReplicaMap, node: u64| has_write_quorum_risen(&before, &now, NodeId(node));
        assert!(has_risen(map(1, 0), map(2, 0), 1) && has_risen(map(1, 0), map(1, 1), 1));
        assert!(!has_risen(map(2, 0), map(1, 0), 1) && !has_risen(map(2, 0), map(2, 1), 1));
        assert!(!has_risen(map(1, 0), map(2, 0), 7), "it holds nothing");
    }

    #[test]
    fn a_disk_compares_again_if_new_zones_make_its_writes_wait_for_more() {
        let volume = VolumeRecord::settled(VolumeId(1), (1..=3).map(NodeId).collect(), 0);
        let map = |zones: [&str; 3]| {
            let domains = FailureDomains::uniform(FailureTolerance { disks: 1, hosts: 1, zones: 1 }, 1, &zones);
            ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_failure_domains(domains).with_volumes([&volume])
        };
        let apart = map(["a", "b", "c"]);
        assert!(has_write_quorum_risen(&apart, &map(["a", "a", "c"]), NodeId(3)));
        assert!(!has_write_quorum_risen(&apart, &map(["a", "d", "c"]), NodeId(3)));
    }

    #[test]
    fn an_acknowledged_blob_is_on_one_of_the_lists() {
        let set = |holders: u64, data_shards| {
            let holders: Vec<NodeId> = (1..=holders).map(NodeId).collect();
            ReplicaSet::from(&VolumeRecord::settled(VolumeId(1), holders, data_shards))
        };
        assert_eq!([1, 2, 3, 4].map(|holders| lists_needed(&set(holders, 0))), [1, 1, 2, 2]);
        assert_eq!([4, 7].map(|holders| lists_needed(&set(holders, holders as u16 - 2))), [2, 2]);
        assert_eq!([lists_needed(&set(3, 2)), lists_needed(&set(16, 12))], [1, 4]);
    }
}
