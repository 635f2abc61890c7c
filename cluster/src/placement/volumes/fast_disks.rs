//! Keeps volumes off SSDs that have hard disks beside them, so that their space is left for groups.
//! Invariants: a volume leaves an SSD only for a place that is as safe; hard disks take volumes from SSDs up to half of
//! their size, and give them some only beyond three quarters, so no volume goes back and forth.

use std::collections::{BTreeMap, BTreeSet};

use super::{DiskView, Disks};
use crate::client::disk_roles::Tier;
use crate::id::{HostId, NodeId};
use crate::placement::planner::NodeState;

/// Returns the SSDs that get volumes only as a last resort. A host with more SSDs than other disks has none, because the
/// few others would take part in every write.
pub(super) fn spared(disks: &[DiskView]) -> BTreeSet<NodeId> {
    let mut hosts: BTreeMap<HostId, (Vec<NodeId>, usize)> = BTreeMap::new();
    let nodes = disks.iter().map(|disk| &disk.node);
    for node in nodes.filter(|node| node.state == NodeState::Active && node.weight > 0 && !node.role.is_metadata_only) {
        let (fast, others) = hosts.entry(node.host).or_default();
        match node.role.tier {
            Tier::Usual => *others += 1,
            Tier::Fast | Tier::Full => fast.push(node.node),
        }
    }
    hosts.into_values().filter(|(fast, others)| fast.len() <= *others).flat_map(|(fast, _)| fast).collect()
}

impl Disks<'_> {
    pub(super) fn is_spared(&self, node: NodeId) -> bool {
        self.spared.contains(&node)
    }

    /// Returns whether each of the other disks has as much free as its chunks take.
    pub(super) fn hard_disks_are_half_free(&self) -> bool {
        let mut hard = self.usable.iter().filter(|disk| !self.is_spared(disk.node.node));
        hard.all(|disk| disk.space.is_some_and(|space| space.free_bytes >= space.used_bytes))
    }
}
