//! Checks that a group which had its full number of replicas never has fewer, and that in the end every group is on its
//! target nodes.

use std::collections::BTreeMap;

use crate::id::{GroupId, NodeId};
use crate::raft::GroupStatus;
use crate::simulation::node::Up;
use crate::simulation::world::World;

#[derive(Default)]
pub struct Replicas {
    max_voters: BTreeMap<GroupId, usize>,
}

impl Replicas {
    /// Compares the voters that a leader sees with the most that were ever on record. While one set replaces another,
    /// both count for a moment. A group may give up voters beyond `World::voters_kept`.
    pub fn check(&mut self, groups: &[(NodeId, Up, GroupStatus)], world: &World) {
        for (id, up, status) in groups {
            // A group that came back to this node still has its old vote, and no members yet.
            if status.leader != Some(*id) || status.voters.is_empty() {
                continue;
            }
            let placement = up.cluster.placement();
            let on_record = placement.groups.get(&status.group).map_or(0, |record| record.voters.len());
            let max_voters = self.max_voters.entry(status.group).or_default();
            *max_voters = on_record.max(*max_voters);
            let voters = status.voters.len();
            assert!(
                voters >= world.voters_kept(*max_voters),
                "group {} has {voters} of {max_voters} replicas left",
                status.group.0
            );
        }
    }
}

/// Returns a description of something that has not converged yet, or `None` if every group is on its target nodes and
/// has a leader, or if no node is up.
pub fn unsettled(world: &World) -> Option<String> {
    let up = world.up();
    let (_, first) = up.first()?;
    let placement = first.cluster.placement();
    for (id, up) in &up {
        if *up.cluster.placement() != *placement {
            return Some(format!("node {} has another view of the cluster", id.0));
        }
    }
    for record in placement.groups.values() {
        if !record.is_settled() {
            let statuses =
                up.iter().flat_map(|(id, up)| up.cluster.status().groups.into_iter().map(move |seen| (id.0, seen)));
            let seen: Vec<String> = statuses
                .filter(|(_, status)| status.group == record.group)
                .map(|(id, status)| format!("  node {id}: {status:?}"))
                .collect();
            return Some(format!("group {} is on its way: {record:?}\n{}", record.group.0, seen.join("\n")));
        }
        let mut leader = None;
        for (id, up) in &up {
            let status = up.cluster.status().groups.into_iter().find(|status| status.group == record.group);
            let Some(status) = status else {
                if record.voters.contains(id) {
                    return Some(format!("group {} is not open on node {}", record.group.0, id.0));
                }
                continue;
            };
            if record.group != GroupId::SYSTEM && !record.voters.contains(id) {
                return Some(format!("group {} is still on node {}", record.group.0, id.0));
            }
            let voters: &[NodeId] = &status.voters;
            if voters != record.voters
                || status.leader.is_none()
                || *leader.get_or_insert(status.leader) != status.leader
            {
                return Some(format!("group {} on node {}: {status:?}", record.group.0, id.0));
            }
        }
    }
    None
}
