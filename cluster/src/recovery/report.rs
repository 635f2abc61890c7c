//! The state of the cluster's groups on one disk. The report is written to a file, and copied to where the plan is
//! made.

use std::collections::{BTreeMap, BTreeSet};

use onggi_storage_engine::StorageEngine;
use onggi_types::format::{Level, Record};
use serde::{Deserialize, Serialize};

use crate::blocking;
use crate::client::placement::Placement;
use crate::error::Result;
use crate::id::{GroupId, NodeId};
use crate::metadata::key::SystemSpace;
use crate::metadata::membership::LevelsRecord;
use crate::metadata::volume::VolumeRecord;
use crate::raft::{LogPosition, StoredReplica};
use crate::store_view::StoreView;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// The cluster ID, as 32 hex digits.
    pub cluster: String,
    pub node: u64,
    pub replicas: Vec<ReplicaReport>,
    /// All groups according to this disk's copy of the system group, which may be out of date.
    pub placed: Vec<PlacedGroup>,
    /// All volumes according to the same copy. Reports of earlier releases have none.
    #[serde(default)]
    pub volumes: Vec<PlacedVolume>,
    /// The cluster's format level according to the same copy. It is 0 in reports of earlier releases.
    #[serde(default)]
    pub level: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub group: u32,
    /// The voters of the group: one set, or two sets during a membership change (joint consensus). There is none if
    /// the replica has no entry yet.
    pub voters: Vec<BTreeSet<u64>>,
    pub term: u64,
    pub end: LogPosition,
    /// The replica has lost entries that it had confirmed, and has not caught up.
    #[serde(default)]
    pub is_behind: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedGroup {
    pub group: u32,
    pub voters: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacedVolume {
    pub volume: u32,
    /// The disk of each copy or shard. A disk may have two shards.
    pub holders: Vec<u64>,
    /// 0 if every holder has a full copy.
    pub data_shards: u16,
}

impl DiskReport {
    /// Reads the disk of `node`, which must be stopped. Changes nothing.
    pub async fn read(engine: &StorageEngine, node: NodeId) -> Result<Self> {
        let placement = read_placement(engine).await?;
        let placed = placement.as_ref().map(placed_groups).unwrap_or_default();
        let volumes = placement.as_ref().map(placed_volumes).unwrap_or_default();
        let mut groups: BTreeSet<u32> = engine.log_store().groups().into_iter().collect();
        // A group that was created by a split has a state before it has a log.
        groups.extend(placement.iter().flat_map(|placement| placement.known_groups()).map(|group| group.0));
        let mut replicas = Vec::new();
        for group in groups {
            if let Some(replica) = StoredReplica::read(engine, GroupId(group)).await? {
                replicas.push(ReplicaReport::from_replica(&replica, replica.is_behind_promise(engine)?));
            } else if placement.as_ref().is_some_and(|placement| votes_in_child(placement, GroupId(group), node))
                && let Some(replica) = StoredReplica::awaited(engine, GroupId(group))?
            {
                // A disk that has received the divided parent as a snapshot is a voter of the new group without a state.
                replicas.push(ReplicaReport::from_replica(&replica, false));
            }
        }
        let placed = placed.into_iter().map(|(group, voters)| PlacedGroup { group, voters }).collect();
        let cluster = hex::encode(engine.disk().identity().cluster);
        Ok(Self { cluster, node: node.0, replicas, placed, volumes, level: recorded_level(engine).await?.0 })
    }

    pub(super) fn replica(&self, group: u32) -> Option<&ReplicaReport> {
        self.replicas.iter().find(|replica| replica.group == group)
    }
}

impl ReplicaReport {
    fn from_replica(replica: &StoredReplica, is_behind: bool) -> Self {
        let numbers = |voters: &BTreeSet<NodeId>| voters.iter().map(|node| node.0).collect();
        Self {
            group: replica.group.0,
            voters: replica.voters.iter().map(numbers).collect(),
            term: replica.term,
            end: replica.end,
            is_behind,
        }
    }
}

/// Returns the cluster's format level in this disk's copy of the system group, without the entries that only its log has.
pub(super) async fn recorded_level(engine: &StorageEngine) -> Result<Level> {
    let levels = engine.metadata_store().get(&SystemSpace.levels()).await?;
    Ok(levels.map(|bytes| LevelsRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default().cluster)
}

async fn read_placement(engine: &StorageEngine) -> Result<Option<Placement>> {
    let view = StoreView::new(engine.metadata_store().snapshot());
    blocking::run("read where the groups are", move || Placement::read(&view)).await
}

fn votes_in_child(placement: &Placement, group: GroupId, node: NodeId) -> bool {
    let record = placement.groups.get(&group);
    placement.splits.contains_key(&group) && record.is_some_and(|record| record.voters.contains(&node))
}

fn placed_groups(placement: &Placement) -> BTreeMap<u32, BTreeSet<u64>> {
    let groups = placement.groups.iter();
    groups.map(|(group, record)| (group.0, record.voters.iter().map(|node| node.0).collect())).collect()
}

fn placed_volumes(placement: &Placement) -> Vec<PlacedVolume> {
    let placed = |record: &VolumeRecord| PlacedVolume {
        volume: record.volume.0,
        holders: record.holders.iter().map(|node| node.0).collect(),
        data_shards: record.data_shards,
    };
    placement.volumes.values().map(placed).collect()
}
