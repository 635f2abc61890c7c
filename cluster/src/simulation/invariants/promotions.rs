//! A node gets a vote in a group only after it has the group's bytes, at least those that were referenced well before
//! the group was sent to it. (It may still lack some that were referenced later, which arrive within seconds.)

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::referenced_bytes::referenced_in;
use crate::cluster::replica_map;
use crate::data::BlobLayout;
use crate::id::{BlobId, GroupId, NodeId};
use crate::raft::GroupStatus;
use crate::simulation::node::Up;
use crate::simulation::world::World;

/// A blob that has been referenced for this long is certainly included in the check whether a learner has all bytes.
const WELL_BEFORE: Duration = Duration::from_secs(2);

type Blobs = BTreeMap<BlobId, BlobLayout>;

#[derive(Default)]
pub struct Promotions {
    groups: BTreeMap<GroupId, Seen>,
}

#[derive(Default)]
struct Seen {
    voters: BTreeSet<NodeId>,
    /// The blobs that each new node of the group must have.
    newcomers: BTreeMap<NodeId, Blobs>,
    /// The blobs that were referenced at each check of the last seconds.
    referenced: Vec<(Instant, Blobs)>,
}

impl Promotions {
    /// Checks the groups as their leaders see them.
    pub async fn check(&mut self, world: &World) {
        for (id, up) in world.up() {
            for status in up.cluster.status().groups {
                if status.leader == Some(id) && status.group != GroupId::SYSTEM {
                    self.check_group(world, &up, &status).await;
                }
            }
        }
    }

    async fn check_group(&mut self, world: &World, leader: &Up, status: &GroupStatus) {
        let state = self.groups.entry(status.group).or_default();
        let Some(mut referenced) = referenced_in(leader, status.group) else { return };
        // The leader may be the last node to learn that the bytes are in volumes, so ask all nodes.
        for (_, up) in world.up() {
            if referenced.is_empty() {
                break;
            }
            let map = replica_map(&up.cluster.placement());
            referenced.retain(|blob, _| map.volume_of(*blob).is_none());
        }
        // The bytes of a borrowed blob stay with the group of the key in its id.
        referenced.retain(|blob, _| leader.cluster.placement().group_of(blob.owner()) == status.group);
        let now = Instant::now();
        let well_before =
            state.referenced.iter().rev().find(|(at, _)| now - *at >= WELL_BEFORE).map(|(_, referenced)| referenced);
        let target = leader.cluster.placement().groups.get(&status.group).map(|record| record.target.clone());
        let target = target.unwrap_or_default();
        for newcomer in target.iter().filter(|node| !status.voters.contains(node)) {
            state.newcomers.entry(*newcomer).or_insert_with(|| well_before.cloned().unwrap_or_default());
        }
        for voter in status.voters.iter().filter(|voter| !state.voters.contains(voter)) {
            let must_have = state.newcomers.remove(voter).unwrap_or_default();
            let Some(up) = world.nodes().get(voter).and_then(|node| node.up().cloned()) else { continue };
            for layout in must_have.values().filter(|layout| referenced.contains_key(&layout.blob)) {
                let stored = up.cluster.engine().chunk_store().chunks_of(vec![layout.blob]).await.expect("looks");
                let missing = layout.missing(&stored[0]);
                let group = status.group.0;
                assert!(missing.is_empty(), "node {} has a vote in group {group}, but not {layout:?}", voter.0);
            }
        }
        state.voters = status.voters.iter().copied().collect();
        state.newcomers.retain(|node, _| target.contains(node));
        state.referenced.push((now, referenced));
        let fresh = state.referenced.iter().position(|(at, _)| now - *at < 2 * WELL_BEFORE).unwrap_or_default();
        state.referenced.drain(..fresh);
    }
}
