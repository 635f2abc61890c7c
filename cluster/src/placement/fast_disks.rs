//! Finds the SSDs that are reserved for groups, because their host also has hard disks (docs/internals/volumes.md). The
//! code is pure.
//!
//! Invariants: such an SSD lowers neither the failures to tolerate nor the erasure code, and only a lone one raises the
//! former. A volume leaves it only for a place that is as safe. Hard disks take volumes from it until they are half
//! full, and give it some only beyond three quarters, so no volume moves back and forth.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::disk_roles::Tier;
use crate::id::{HostId, NodeId};
use crate::placement::planner::{NodeState, NodeView};

/// Returns the SSDs that get volumes only as a last resort. A host with more SSDs than other disks has none, because the
/// few others would take part in every write.
pub(super) fn reserved_ssds(nodes: &[NodeView]) -> BTreeSet<NodeId> {
    let mut hosts: BTreeMap<HostId, (Vec<NodeId>, usize)> = BTreeMap::new();
    let active = nodes.iter().filter(|node| node.state == NodeState::Active && node.weight > 0);
    for node in active.filter(|node| !node.role.is_metadata_only) {
        let (fast, others) = hosts.entry(node.host).or_default();
        match node.role.tier {
            Tier::Usual => *others += 1,
            Tier::Fast | Tier::Full => fast.push(node.node),
        }
    }
    hosts.into_values().filter(|(fast, others)| fast.len() <= *others).flat_map(|(fast, _)| fast).collect()
}
