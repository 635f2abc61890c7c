//! Tests that volumes avoid fast disks, unless that would reduce fault tolerance.

use onggi_types::layout::Tolerance;
use proptest::prelude::*;

use super::*;
use crate::client::disk_roles::{DiskRole, Tier};
use crate::metadata::system_change::SystemChange;
use crate::placement::volumes::{Sizes, begin_recodings};

const SSD: DiskRole = DiskRole { tier: Tier::Fast, is_metadata_only: false };
const METADATA: DiskRole = DiskRole { tier: Tier::Fast, is_metadata_only: true };

impl Machines {
    fn with_role(mut self, nodes: &[u64], role: DiskRole) -> Self {
        nodes.iter().for_each(|node| self.disk(*node).node.role = role);
        self
    }

    fn volumes_on(&self, node: u64) -> usize {
        self.volumes.iter().filter(|volume| volume.holders.contains(&NodeId(node))).count()
    }

    fn sizes_of(&self, bytes: u64) -> BTreeMap<VolumeId, u64> {
        self.volumes.iter().map(|volume| (volume.volume, bytes)).collect()
    }

    /// Carries out steps and moves until none is left. Each volume has the size `bytes`, and each disk has 1,000 bytes.
    fn converge(&mut self, bytes: u64) {
        for _ in 0..1000 {
            let nodes: Vec<NodeView> = self.disks.iter().map(|disk| disk.node.clone()).collect();
            self.failures = crate::placement::tolerance::tolerated_failures_after(
                Tolerance::Auto,
                self.failures,
                self.code,
                &nodes,
                HostId(1),
            );
            if self.carry_out() > 0 {
                continue;
            }
            for node in 1..=self.disks.len() as u64 {
                let used_bytes = bytes * self.volumes_on(node) as u64;
                let space = self.disk(node).space.as_mut().unwrap();
                (space.used_bytes, space.free_bytes, space.total_bytes) = (used_bytes, 1000 - used_bytes, 1000);
            }
            let moves = balance(&self.disks, self.goal(), &self.volumes, &self.sizes_of(bytes));
            if moves.is_empty() {
                return;
            }
            for step in moves {
                let VolumeStep::SetTarget { volume, target, .. } = step else { panic!("{step:?}") };
                let record = &mut self.volumes[volume.0 as usize - 1];
                (record.holders, record.target) = (target.clone(), target);
            }
        }
        panic!("planning does not end: {:?}", self.disks);
    }

    /// Returns how many failure domains may fail: hosts if there are at least three, and otherwise disks. Groups
    /// survive at most `failures`.
    fn may_fail(&self) -> usize {
        let by_host = self.disks.iter().map(|disk| disk.node.host).collect::<BTreeSet<_>>().len() >= 3;
        let domain = |node: &NodeId| if by_host { self.disks[node.0 as usize - 1].node.host.0 } else { node.0 };
        let spare = |volume: &VolumeRecord| {
            let domains: BTreeSet<u64> = volume.holders.iter().map(domain).collect();
            assert_eq!(domains.len(), volume.holders.len(), "{volume:?}");
            domains.len() - usize::from(volume.data_shards.max(1))
        };
        self.volumes.iter().map(spare).min().unwrap().min(self.failures)
    }
}

#[test]
fn two_metadata_disks_beside_four_hard_disks_get_no_volumes() {
    let mut machines = Machines::new(&[6]).with_role(&[5, 6], METADATA);
    machines.converge(1);
    assert_eq!((machines.volumes_on(5), machines.volumes_on(6), machines.may_fail()), (0, 0, 1));
}

#[test]
fn two_ssds_change_nothing_for_the_volumes_of_four_hard_disks() {
    let mut grown = Machines::new(&[4]);
    grown.converge(1);
    (0..2).for_each(|_| grown.add_disk(1));
    for machines in [grown, Machines::new(&[6])] {
        let mut machines = machines.with_role(&[5, 6], SSD);
        machines.converge(1);
        assert_eq!((machines.volumes_on(5), machines.volumes_on(6), machines.may_fail()), (0, 0, 1));
        assert_eq!(machines.shards().into_keys().collect::<Vec<u16>>(), [0, 2]);
    }
}

#[test]
fn where_two_may_fail_ssds_get_shards_only_if_there_are_fewer_than_four_hard_disks() {
    for (disks, has_shards) in [(6, false), (4, true)] {
        let mut machines = Machines { failures: 2, ..Machines::new(&[disks]) }.with_role(&[disks - 1, disks], SSD);
        machines.settle();
        assert_eq!((machines.volumes_on(disks) > 0, machines.may_fail()), (has_shards, 2));
        assert_eq!(machines.shards().into_keys().collect::<Vec<u16>>(), [0, 2]);
    }
}

#[test]
fn volumes_leave_an_ssd_and_return_only_when_the_hard_disks_fill_up() {
    let mut machines = Machines::new(&[3]);
    machines.converge(1);
    let mut machines = machines.with_role(&[3], SSD);
    machines.converge(1);
    assert_eq!((machines.volumes_on(1), machines.volumes_on(3)), (48, 0));
    machines.converge(14);
    assert_eq!(machines.volumes_on(3), 0, "two thirds are used");
    machines.converge(18);
    assert!(machines.volumes_on(3) > 0);
}

#[test]
fn an_ssd_replaces_a_lost_hard_disk_if_nothing_else_can() {
    let mut machines = Machines::new(&[3]).with_role(&[3], SSD);
    machines.converge(1);
    machines.disk(2).node.up = false;
    machines.converge(1);
    assert_eq!((machines.volumes_on(2), machines.may_fail()), (0, 1));
}

/// Sets up six disks with 3+2 shards, and then gives two of them this role. Returns the disks and the recodings that
/// begin.
fn six_of_which_two_become(role: DiskRole) -> (Machines, Vec<SystemChange>) {
    let mut machines = Machines::new(&[6]);
    machines.converge(1);
    let mut machines = machines.with_role(&[5, 6], role);
    machines.converge(1);
    assert_eq!(machines.may_fail(), 2);
    let all = machines.sizes_of(1);
    let large = BTreeMap::new();
    let sizes = Sizes { all: &all, large: &large };
    let begun = begin_recodings(&machines.disks, machines.goal(), &machines.volumes, &sizes);
    (machines, begun)
}

#[test]
fn detected_ssds_change_the_code_of_neither_stored_nor_new_bodies() {
    let (machines, begun) = six_of_which_two_become(SSD);
    assert!(begun.is_empty(), "{begun:?}");
    assert_eq!(machines.shards().into_keys().collect::<Vec<u16>>(), [0, 3]);
}

#[test]
fn shards_that_need_a_metadata_disk_stay_there_until_they_have_a_narrower_code() {
    let (_, begun) = six_of_which_two_become(METADATA);
    let is_narrower =
        |change: &SystemChange| matches!(change, SystemChange::BeginRecoding { data_shards: 2, parity_shards: 2, .. });
    assert!(!begun.is_empty() && begun.iter().all(is_narrower), "{begun:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// Disks get their kinds while the store is running, or have them from the start.
    #[test]
    fn kinds_never_make_volumes_less_safe_and_planning_ends(
        hosts in prop_oneof![proptest::collection::vec(1..9u64, 1), proptest::collection::vec(1..3u64, 3..7)],
        kinds in proptest::collection::vec(0..4usize, 12),
    ) {
        let mut running = Machines::new(&hosts);
        let mut fresh = Machines::new(&hosts);
        running.converge(1);
        let without = running.may_fail();
        for (node, kind) in (1..=running.disks.len() as u64).zip(kinds) {
            // The first directory of a host is never a metadata disk.
            let is_first = running.disk(node).node.host.0 == node;
            let role = [DiskRole::default(), DiskRole::default(), SSD, if is_first { SSD } else { METADATA }][kind];
            running.disk(node).node.role = role;
            fresh.disk(node).node.role = DiskRole { is_metadata_only: false, ..role };
        }
        // A new store on one host is as safe as its hard disks alone, unless they are the minority.
        let ssds = fresh.disks.iter().filter(|disk| disk.node.role == SSD).count();
        let has_few_hard_disks = hosts.len() == 1 && (ssds..6).contains(&(fresh.disks.len() - ssds));
        let of_fresh = if has_few_hard_disks { without.min(1) } else { without };
        for (machines, least) in [(&mut running, without), (&mut fresh, of_fresh)] {
            machines.converge(1);
            prop_assert!(machines.may_fail() >= least);
        }
    }
}
