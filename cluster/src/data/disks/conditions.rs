//! Tracks which replicas of each node work, as of the last seconds (docs/internals/safety.md). It learns that from
//! `gossip`, and before format level 4 by polling other nodes (`DISK_CONDITION`). With the same call it notifies them if
//! they missed a write, and it tracks whether this node may have missed one.
//! `volume_sync` fetches what was missed, and `placement::safety` derives what follows for the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::disk::{Health, WritePurpose};
use onggi_storage_engine::metadata_store::MetadataStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::data::group_state::GroupStates;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{ErrorKind, Result};
use crate::gossip::Gossip;
use crate::id::{GroupId, NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

const INTERVAL: Duration = Duration::from_secs(1);
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// The database takes small bodies until they have 1/N of the store's space. The limit exists because they never move to
/// a disk that is added. Records do not count, because a body in a volume needs them too, and is slower to write.
const DATABASE_SPACE_DIVISOR: u64 = 8;
/// Fewer inline bytes than this never count as large, because they are mostly logs.
const DATABASE_BYTES_MIN: u64 = 32 << 20;

/// The state of a node's disk, as the node reports it. A node of an earlier release cannot report it, and gets the
/// default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("condition of a disk")]
pub struct Condition {
    pub has_failed: bool,
    /// The disk has everything that was acknowledged in its volumes.
    pub is_complete: bool,
    pub damaged_volumes: Vec<VolumeId>,
    pub failed_groups: Vec<GroupId>,
    /// The device of the data directory. With `None`, the directory counts as a separate disk.
    pub device: Option<Device>,
    /// The small bodies in the database have reached their share of the disk, so further ones should go to volumes.
    pub has_large_database: bool,
}

/// The device and file system of a data directory. The numbers are comparable only within a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Device {
    /// Identifies the disk. Directories on one disk fail together.
    pub disk: u64,
    /// Identifies the file system. Directories on one file system share their free space.
    pub file_system: u64,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for the condition of a disk")]
struct DiskConditionRequest {
    /// The caller has acknowledged a body that the called node lacks.
    has_missed: bool,
}

/// The conditions of all disks, as this node knows them. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Conditions {
    parts: Arc<ConditionsParts>,
    state: Arc<Mutex<State>>,
}

pub struct ConditionsParts {
    pub node: NodeId,
    pub device: Option<Device>,
    pub health: Arc<Health>,
    pub chunks: ChunkStore,
    pub metadata: MetadataStore,
    pub repairs: RepairQueue,
    pub states: Arc<dyn GroupStates>,
    pub peers: Peers,
    pub replicas: ReplicaMapWatch,
    pub gossip: Gossip,
}

#[derive(Default)]
struct State {
    /// The answers to polls.
    others: BTreeMap<NodeId, Condition>,
    /// The nodes that have not been notified yet that they missed a write, and how many writes they missed.
    pending_notifications: BTreeMap<NodeId, u64>,
    /// When each node last answered a notification.
    notified_at: BTreeMap<NodeId, Instant>,
    /// How often this node learned that it may have missed a write.
    possible_misses: u64,
    /// The value of `Conditions::missed_write_count` at the start of the last comparison that left nothing missing.
    misses_at_last_comparison: Option<u64>,
    has_large_database: bool,
}

impl Conditions {
    pub fn new(parts: ConditionsParts) -> Self {
        Self { parts: Arc::new(parts), state: Arc::default() }
    }

    /// Returns the condition of a node, or `None` if it is down or has not answered since it came up.
    pub fn get(&self, node: NodeId) -> Option<Condition> {
        if node == self.parts.node {
            return Some(self.local_condition());
        }
        if !self.parts.peers.is_up(node) {
            return None;
        }
        self.last_reported(node)
    }

    /// A node counts as complete only if it has said so after it was told of every write that it missed.
    fn last_reported(&self, node: NodeId) -> Option<Condition> {
        let reported = self.parts.gossip.condition(node);
        let state = self.state.lock();
        let (known, is_informed) = match reported {
            Some(reported) => {
                let is_informed =
                    state.notified_at.get(&node).is_none_or(|notified_at| reported.made_at > *notified_at);
                (reported.condition, is_informed)
            }
            None => (state.others.get(&node)?.clone(), true),
        };
        let is_complete = known.is_complete && is_informed && !state.pending_notifications.contains_key(&node);
        Some(Condition { is_complete, ..known })
    }

    /// Returns whether another node reports its replica of `group` as failed, or `None` if it does not answer.
    pub(crate) fn has_failed_group(&self, node: NodeId, group: GroupId) -> Option<bool> {
        let is_up = self.parts.peers.is_up(node);
        let has_failed = self.last_reported(node)?.failed_groups.contains(&group);
        is_up.then_some(has_failed)
    }

    pub fn device(&self) -> Option<Device> {
        self.parts.device
    }

    pub(crate) fn has_large_database(&self, node: NodeId) -> bool {
        if node == self.parts.node {
            self.state.lock().has_large_database
        } else {
            self.last_reported(node).is_some_and(|other| other.has_large_database)
        }
    }

    fn measure_database(&self) {
        let ConditionsParts { health, chunks, metadata, .. } = &*self.parts;
        let bytes = metadata.inline_bytes();
        let space = || metadata.database_bytes() + chunks.status().live_bytes + health.status().available_bytes;
        let is_large = bytes > DATABASE_BYTES_MIN && bytes > space() / DATABASE_SPACE_DIVISOR;
        self.state.lock().has_large_database = is_large;
    }

    /// Notes that `node` may lack a body that was acknowledged, or is about to be.
    pub(crate) fn note_missed_write(&self, node: NodeId) {
        let mut state = self.state.lock();
        if node == self.parts.node {
            state.possible_misses += 1;
        } else {
            *state.pending_notifications.entry(node).or_default() += 1;
        }
    }

    /// Returns a number that rises whenever this node may have missed a write. A process that restarts forgets the
    /// notifications that it still had to send.
    pub(crate) fn missed_write_count(&self) -> u64 {
        let ConditionsParts { repairs, chunks, gossip, .. } = &*self.parts;
        repairs.dropped() + chunks.extents_lost() + gossip.restarts() + self.state.lock().possible_misses
    }

    /// Records a comparison that left nothing missing. `missed_writes` is the value of `missed_write_count` at the
    /// start of that comparison.
    pub(crate) fn note_compared(&self, missed_writes: u64) {
        self.state.lock().misses_at_last_comparison = Some(missed_writes);
    }

    pub(crate) fn local_condition(&self) -> Condition {
        let ConditionsParts { device, health, chunks, repairs, states, replicas, .. } = &*self.parts;
        let map = replicas.borrow().clone();
        let damaged = chunks.damaged().into_iter().map(|damaged| damaged.chunk.blob());
        let damaged =
            damaged.filter(|part| map.set_for_blob(*part).is_ok_and(|set| set.serves(self.parts.node, *part)));
        let mut damaged: BTreeSet<VolumeId> = damaged.filter_map(|part| map.volume_of(part)).collect();
        let compared = self.state.lock().misses_at_last_comparison;
        // A removed extent may have had chunks of any volume.
        if chunks.extents_lost() > 0 && compared != Some(self.missed_write_count()) {
            damaged.extend(map.volumes().map(|(volume, _)| volume));
        }
        Condition {
            has_failed: health.poison().cause().is_some(),
            is_complete: !repairs.has_needed_jobs() && compared == Some(self.missed_write_count()),
            damaged_volumes: damaged.into_iter().collect(),
            failed_groups: if health.poison().damage().is_some() || health.admit(WritePurpose::Replicate).is_err() {
                map.groups().chain([GroupId::SYSTEM]).collect()
            } else {
                states.failed()
            },
            device: *device,
            has_large_database: self.has_large_database(self.parts.node),
        }
    }

    /// Calls the other nodes regularly, until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            self.measure_database();
            let polls = self
                .nodes_to_poll()
                .into_iter()
                .filter(|node| *node != self.parts.node)
                .map(|node| self.poll_node(node));
            stop.run_until_cancelled(join_all(polls)).await;
            stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
        }
    }

    /// With gossip, only the nodes that have missed a write are called, and their last answers are forgotten.
    fn nodes_to_poll(&self) -> Vec<NodeId> {
        if !self.parts.gossip.is_running() {
            return self.parts.replicas.borrow().nodes().to_vec();
        }
        let mut state = self.state.lock();
        state.others.clear();
        state.pending_notifications.keys().copied().collect()
    }

    async fn poll_node(&self, node: NodeId) {
        if !self.parts.peers.is_up(node) {
            self.state.lock().others.remove(&node);
            return;
        }
        let missed = self.state.lock().pending_notifications.get(&node).copied();
        let request = DiskConditionRequest { has_missed: missed.is_some() }.to_bytes();
        let condition = match self.parts.peers.call(node, Method::DISK_CONDITION, vec![request], CALL_LIMIT).await {
            Ok(answer) => Condition::from_bytes(&answer).ok(),
            // An earlier release does not know the call.
            Err(error) => (error.kind() == ErrorKind::NotFound).then(Condition::default),
        };
        let mut state = self.state.lock();
        let Some(condition) = condition else {
            state.others.remove(&node);
            return;
        };
        state.others.insert(node, condition);
        if missed.is_some() {
            state.notified_at.insert(node, Instant::now());
        }
        if state.pending_notifications.get(&node).copied() == missed {
            state.pending_notifications.remove(&node);
        }
    }

    pub fn handler(&self) -> impl Handler {
        let conditions = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(ready(conditions.answer(&request)))
        }
    }

    fn answer(&self, request: &Bytes) -> Result<Payload> {
        if DiskConditionRequest::from_bytes(request)?.has_missed {
            self.note_missed_write(self.parts.node);
        }
        Ok(vec![self.local_condition().to_bytes()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let condition = Condition {
            has_failed: false,
            is_complete: true,
            damaged_volumes: vec![VolumeId(7)],
            failed_groups: vec![GroupId(3)],
            device: Some(Device { disk: 8, file_system: 9 }),
            has_large_database: true,
        };
        assert_eq!(condition.to_bytes().as_ref(), [1, 0, 1, 1, 7, 1, 3, 1, 8, 9, 1]);
        assert_eq!(DiskConditionRequest { has_missed: true }.to_bytes().as_ref(), [1, 1]);
    }
}
