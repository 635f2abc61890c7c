//! In the end, no disk, machine or zone has more shards, copies or voters of a placement than the tolerance allows.

use crate::client::placement::Placement;
use crate::id::{GroupId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::simulation::domains::Domain;

/// Returns a description of a volume that one data machine of a mirror cannot read alone, or that is on a metadata disk.
pub fn unmirrored(placement: &Placement, is_metadata_disk: impl Fn(NodeId) -> bool) -> Option<String> {
    let volume = placement.volumes.values().find(|volume| {
        Domain::Host.left_after_loss(1, &volume.holders, placement) < usize::from(volume.data_shards).max(1)
            || volume.holders.iter().copied().any(&is_metadata_disk)
    })?;
    Some(format!("a volume is not mirrored: {volume:?}"))
}

/// Returns a description of a volume or group that is beyond the limits of `tolerance`, or `None` if all are within them.
pub fn exceeded(placement: &Placement, tolerance: FailureTolerance) -> Option<String> {
    let is_safe = |holders: &[NodeId], needed: usize| {
        let has_one_on_each_disk = Domain::Disk.left_after_loss(1, holders, placement) + 1 == holders.len();
        let survives =
            |domain: Domain| domain.left_after_loss(domain.tolerated(tolerance), holders, placement) >= needed;
        has_one_on_each_disk && Domain::ALL.into_iter().all(survives)
    };
    for volume in placement.volumes.values() {
        if !is_safe(&volume.holders, usize::from(volume.data_shards).max(1)) {
            return Some(format!("a volume is beyond the limits: {volume:?}"));
        }
    }
    let voters = 2 * usize::from(placement.tolerance().disks) + 1;
    for group in placement.groups.values() {
        let has_all_voters = group.group == GroupId::SYSTEM || group.voters.len() == voters;
        if !has_all_voters || !is_safe(&group.voters, majority(group.voters.len())) {
            return Some(format!("a group is beyond the limits, or does not have {voters} voters: {group:?}"));
        }
    }
    None
}
