//! Keeps volumes off SSDs that have hard disks beside them, so that their space is left for groups.
//! Invariants: SSDs count for the erasure code and the capacity like any disk; a volume leaves one only for a place that
//! is as safe; hard disks take volumes from SSDs up to half of their size, and give them some only beyond three quarters,
//! so no volume goes back and forth.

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
}
