//! Derives the role of each disk from the recorded disk kinds (docs/internals/nodes.md). The functions are pure.
//!
//! Invariant: without a metadata disk, all disks have the default role unless there are both hard disks and SSDs.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::metadata::membership::{NodeRecord, NodeState};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskRole {
    pub tier: Tier,
    /// The disk stores no volumes.
    pub is_metadata_only: bool,
}

/// How suitable a disk is for metadata. Groups and their leaders prefer disks in the order of the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    Fast,
    #[default]
    Usual,
    /// A fast disk that has filled up.
    Full,
}

/// Returns the roles that are not the default. Nodes that are down count, so that an outage changes no role.
pub fn roles(
    nodes: &BTreeMap<NodeId, NodeRecord>,
    kinds: &BTreeMap<NodeId, DiskKindRecord>,
) -> BTreeMap<NodeId, DiskRole> {
    let is_active =
        |node: NodeId| nodes.get(&node).is_some_and(|node| node.state == NodeState::Active && node.weight > 0);
    let active_disks = || kinds.values().filter(|record| is_active(record.node));
    let has_hard_disks = active_disks().any(|record| record.kind == DiskKind::Hdd);
    let role = |record: &DiskKindRecord| {
        let is_metadata_only = record.kind == DiskKind::Metadata;
        let tier = if record.free_bytes_needed.is_some() { Tier::Full } else { Tier::Fast };
        let is_faster = is_metadata_only || record.kind == DiskKind::Ssd && has_hard_disks;
        is_faster.then_some((record.node, DiskRole { tier, is_metadata_only }))
    };
    active_disks().filter_map(role).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ssd_is_fast_only_beside_a_hard_disk_and_a_metadata_disk_always() {
        use DiskKind::{Hdd, Metadata, Ssd, Unknown};
        let fast = |kinds: &[DiskKind]| -> Vec<u64> {
            let record = |(node, kind): (u64, &DiskKind)| {
                (NodeId(node), DiskKindRecord { node: NodeId(node), kind: *kind, free_bytes_needed: None })
            };
            let kinds: BTreeMap<NodeId, DiskKindRecord> = (1..).zip(kinds).map(record).collect();
            let nodes: BTreeMap<NodeId, NodeRecord> =
                kinds.keys().map(|node| (*node, crate::testing::node_record(*node))).collect();
            roles(&nodes, &kinds).into_keys().map(|node| node.0).collect()
        };
        for same in [[Hdd, Hdd], [Ssd, Ssd], [Ssd, Unknown], [Hdd, Unknown]] {
            assert!(fast(&same).is_empty(), "{same:?}");
        }
        assert_eq!(fast(&[Hdd, Ssd, Unknown, Metadata]), [2, 4]);
        assert_eq!(fast(&[Ssd, Metadata]), [2]);
    }
}
