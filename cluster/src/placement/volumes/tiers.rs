//! Decides which volumes the local tiers need, and whether the cluster can give a tier its disks and its code
//! (docs/internals/tiers.md). The code is pure. Once they exist, these volumes are repaired and moved like all others.
//!
//! Invariant: a volume of a tier is created only where it survives every tolerated loss. The kind of its disks gives way
//! to safety: a holder goes to another kind if there is no other place within the limits.

use super::codes::{COPIES, Shards, code_of};
use super::domains::{Disks, count_by_node, has_space};
use super::{DiskView, VolumeGoal, home_host};
use crate::client::disk_roles::Tier;
use crate::client::placement::Placement;
use crate::id::{NodeId, VolumeId};
use crate::metadata::membership::NodeState;
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::tier::{TierChange, TierDisks, TierLocation, TiersRecord};
use crate::metadata::volume::VolumeRecord;
use crate::placement::planner::NodeView;

/// The number of volumes of each code of a tier on each of its disks. The ordinary volumes spread a rebuild further.
const VOLUMES_PER_DISK: usize = 8;

/// Returns whether a disk is of this kind. Only beside hard disks does an SSD count as one.
fn is_of_kind(disk: &DiskView, kind: TierDisks) -> bool {
    match kind {
        TierDisks::Any => true,
        TierDisks::Ssd => disk.node.role.tier != Tier::Usual,
        TierDisks::Hdd => disk.node.role.tier == Tier::Usual,
    }
}

/// Returns the next volumes to create for a tier. Each command names the last existing volume, so there is only one.
pub fn new_tier_volumes(
    disks: &[DiskView],
    goal: VolumeGoal,
    volumes: &[VolumeRecord],
    tiers: &TiersRecord,
) -> Option<TierChange> {
    let last = volumes.last().map_or(VolumeId(0), |last| last.volume);
    for tier in tiers.tiers.iter().filter(|tier| !tier.is_draining()) {
        let TierLocation::Local { disks: kind, data_shards, parity_shards } = tier.location else { continue };
        let mut present =
            Disks::new(disks, goal, volumes, |disk| !disk.is_away && has_space(disk) && is_of_kind(disk, kind));
        for code @ (data_shards, _) in [(data_shards, usize::from(parity_shards)), COPIES] {
            let is_open = |volume: &&VolumeRecord| volume.open_for_tier() == Some(tier.id) && code_of(volume) == code;
            present.volume_counts = count_by_node(volumes.iter().filter(is_open));
            let wanted = (VOLUMES_PER_DISK * present.usable.len()).div_ceil(present.width(code));
            let missing = wanted.saturating_sub(volumes.iter().filter(is_open).count());
            let place = |number: u32| {
                let holders = present.safe_placement(VolumeId(number), code)?;
                present.count(&holders);
                Some(holders)
            };
            let holders: Option<Vec<Vec<NodeId>>> = (last.0 + 1..).take(missing).map(place).collect();
            if let Some(holders) = holders.filter(|holders| !holders.is_empty()) {
                return Some(TierChange::CreateTierVolumes { tier: tier.id, last, data_shards, holders });
            }
        }
    }
    None
}

/// Returns the data and parity shards for a tier on these disks, which are 0 for copies: the code that was asked for,
/// or else the cheapest one. Returns the reason if the tier would survive less than the cluster should.
pub fn tier_code(placement: &Placement, kind: TierDisks, asked: Option<(u16, u16)>) -> Result<(u16, u16), String> {
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let nodes: Vec<NodeView> = members.map(|record| NodeView::in_placement(placement, record, true)).collect();
    let home = home_host(&nodes, placement.groups.values().map(|record| record.target.as_slice()));
    let (Some(home), Some(tolerance)) = (home, placement.domain_tolerance) else {
        return Err("the cluster has not recorded how many failures it tolerates yet; try again".to_owned());
    };
    let goal = VolumeGoal { home, code: crate::Code::Auto, tolerance, has_domain_layouts: true };
    let disks: Vec<DiskView> = nodes.into_iter().map(|node| DiskView { node, is_away: false, space: None }).collect();
    let is_ssd =
        |disk: &DiskView| placement.disk_kinds.get(&disk.node.node).is_some_and(|record| record.kind == DiskKind::Ssd);
    let all = Disks::new(&disks, goal, &[], |_| true);
    if kind != TierDisks::Any && all.usable.iter().all(|disk| is_ssd(disk)) {
        return Err("all disks for objects are SSDs, so there is no kind to choose".to_owned());
    }
    Disks::new(&disks, goal, &[], |disk| is_of_kind(disk, kind)).tier_code(kind, asked)
}

impl Disks<'_> {
    fn tier_code(&self, kind: TierDisks, asked: Option<(u16, u16)>) -> Result<(u16, u16), String> {
        let is_possible = |code: Shards| self.safe_placement(VolumeId(1), code).is_some();
        let refusal = |layout: String| {
            let disks = match kind {
                TierDisks::Any => "disks",
                TierDisks::Ssd => "SSDs",
                TierDisks::Hdd => "hard disks",
            };
            let tolerance = self.goal.tolerance;
            format!(
                "{layout} on the cluster's {disks} (it has {}) would not survive the losses that the cluster tolerates \
                 (disks: {}, machines: {}, zones: {})",
                self.usable.len(),
                tolerance.disks,
                tolerance.hosts,
                tolerance.zones
            )
        };
        if !is_possible(COPIES) {
            return Err(refusal("copies".to_owned()));
        }
        match asked {
            Some((data, parity)) if is_possible((data, parity.into())) => Ok((data, parity)),
            Some((data, parity)) => Err(refusal(format!("the code {data}+{parity}"))),
            None => {
                let cheapest = self.least_parity_code(&self.usable).filter(|code| is_possible(*code));
                Ok(cheapest.map_or((0, 0), |(data, parity)| (data, parity as u16)))
            }
        }
    }

    /// Returns a placement on the usable disks that survives every tolerated loss.
    fn safe_placement(&self, volume: VolumeId, code @ (data_shards, _): Shards) -> Option<Vec<NodeId>> {
        let record = VolumeRecord::settled(volume, self.place(volume, code), data_shards);
        (record.holders.len() == self.width(code) && self.meets_tolerance(&record)).then_some(record.holders)
    }

    /// Returns the kind of disks that a volume belongs on.
    pub(super) fn kind_of(&self, volume: VolumeId) -> TierDisks {
        self.tier_disks.get(&volume).copied().unwrap_or_default()
    }

    pub(super) fn is_of_kind(&self, node: NodeId, kind: TierDisks) -> bool {
        kind == TierDisks::Any || self.known.get(&node).is_some_and(|disk| is_of_kind(disk, kind))
    }
}
