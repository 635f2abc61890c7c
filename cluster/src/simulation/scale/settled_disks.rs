//! Creates the disks of a settled cluster. Each replica begins like one that a split has created: it has a state and its
//! members, but no log and no leader.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::Instant;

use super::progress::Progress;
use super::settled_records::SystemRecords;
use crate::cluster::ClusterOptions;
use crate::id::{GroupId, NodeId};
use crate::metadata::key::GroupSpace;
use crate::raft::encode_first_position;
use crate::simulation::node::{Node, open_engine};
use crate::simulation::world::World;

/// Adds all disks to the world, without starting them.
pub async fn write(world: &World, started_at: Instant, system: &SystemRecords) {
    let scenario = *world.scenario();
    let mut progress = Progress::begin(world, "the writing of the disks");
    let placement = system.placement();
    let first_disks: BTreeSet<NodeId> = placement.nodes.keys().map(|id| scenario.process_of(*id)[0]).collect();
    let uses_feed = first_disks.len() >= ClusterOptions::default().feed_hosts_min;
    let mut replicas: BTreeMap<NodeId, Vec<(GroupId, Bytes)>> = BTreeMap::new();
    for record in placement.groups.values() {
        let mut members: BTreeSet<NodeId> = record.voters.iter().copied().collect();
        if record.group == GroupId::SYSTEM && !uses_feed {
            members.extend(placement.nodes.keys());
        }
        let position = encode_first_position(&record.voters, &members);
        if record.group == GroupId::SYSTEM {
            members.extend(&first_disks);
        }
        for member in members {
            replicas.entry(member).or_default().push((record.group, position.clone()));
        }
    }
    for id in placement.nodes.keys().copied() {
        let beside = world.nodes().get(&scenario.process_of(id)[0]).map(|first| first.new_beside(started_at));
        let node = beside.unwrap_or_else(|| Node::new(started_at));
        let engine = open_engine(scenario, node.environment(), node.database.clone()).await.expect("opens");
        let store = engine.metadata_store();
        let mut batch = store.batch();
        for (group, position) in replicas.remove(&id).unwrap_or_default() {
            batch.put(&GroupSpace(group).applied(), &position);
            if group == GroupId::SYSTEM {
                system.view.iter().for_each(|(key, value)| batch.put(key, value));
            }
        }
        store.apply(batch).expect("writes");
        store.flush().await.expect("flushes");
        engine.close().await.expect("closes");
        world.nodes().insert(id, node);
        // The first process gets its own copy of the disk, like every later one.
        world.end(id, Crash::Kill);
        progress.report(|| format!("{} of {} disks", id.0, scenario.nodes));
    }
}
