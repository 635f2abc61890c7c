//! Tests the volumes of a mirror: how it begins, outages, failed disks, and how it ends. The model checks the invariants.

use onggi_types::layout::{Code, Tolerance};

use super::model::Cluster;
use crate::id::{HostId, NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::planner::NodeState;
use crate::placement::volumes::codes::{COPIES, Shards};
use crate::placement::volumes::{VolumeStep, steps};

const SHAPES: [[u64; 2]; 6] = [[1, 1], [1, 4], [4, 1], [2, 2], [3, 3], [6, 2]];

impl Cluster {
    /// Creates a mirror whose first host has stored objects by itself.
    fn mirrored(hosts: [u64; 2]) -> Self {
        let mut cluster = Self::settled(&hosts);
        cluster.write();
        cluster.record_mirror();
        cluster
    }

    fn record_mirror(&mut self) {
        self.machines.recorded = Some(FailureTolerance { hosts: 1, ..self.tolerance() });
        self.settle();
    }

    fn assert_mirrored(&self) {
        assert_eq!(self.tolerance().hosts, 1);
        self.assert_volumes_are_in_place();
    }

    fn drain(&mut self, host: HostId) {
        self.change(&[host], |disk| disk.node.state = NodeState::Draining);
        self.settle();
        for volume in &self.machines.volumes {
            assert!(volume.nodes().all(|node| self.host_of(node) != host), "{volume:?}");
        }
        self.change(&[host], |disk| disk.node.state = NodeState::Removed);
        self.settle();
    }

    fn host_of(&self, node: NodeId) -> HostId {
        self.machines.disks[node.0 as usize - 1].node.host
    }
}

#[test]
fn what_the_first_host_stored_can_be_read_from_either_host() {
    // The disks of the hosts, how many may fail, the code of old objects, and that of new ones.
    let rows: [([u64; 2], u16, Shards, Shards); 9] = [
        ([1, 1], 1, COPIES, COPIES),
        ([1, 4], 1, COPIES, COPIES),
        ([2, 1], 1, COPIES, COPIES),
        ([4, 1], 1, (2, 2), COPIES),
        ([8, 1], 1, (2, 2), COPIES),
        ([2, 2], 1, (2, 2), (2, 2)),
        ([6, 2], 1, (2, 2), (2, 2)),
        ([3, 3], 2, (2, 2), (2, 2)),
        ([8, 3], 2, (2, 2), (2, 2)),
    ];
    for (hosts, disks, old, new) in rows {
        let cluster = Cluster::mirrored(hosts);
        cluster.assert_mirrored();
        let found = (cluster.tolerance().disks, cluster.stored_codes(), cluster.writable_codes().pop());
        assert_eq!(found, (disks, vec![old], Some(new)), "{hosts:?}");
    }
}

#[test]
fn a_long_outage_rebuilds_nothing_and_leaves_at_most_one_volume_with_a_single_holder() {
    for hosts in SHAPES {
        let mut cluster = Cluster::mirrored(hosts);
        for host in cluster.hosts() {
            let before = cluster.machines.volumes.clone();
            cluster.lose(&[host]);
            let pairs = || before.iter().zip(&cluster.machines.volumes);
            assert!(pairs().all(|(old, new)| old.target == new.target), "{hosts:?}");
            assert!(pairs().filter(|(old, new)| old.holders != new.holders).count() <= 1, "{hosts:?}");
            cluster.bring_back(&[host]);
            cluster.assert_mirrored();
        }
    }
}

#[test]
fn a_hundred_outages_need_no_more_volumes_than_the_first_two() {
    for hosts in [[1, 1], [1, 4], [2, 2]] {
        let mut cluster = Cluster::mirrored(hosts);
        let mut counts = Vec::new();
        for host in cluster.hosts().into_iter().cycle().take(100) {
            cluster.go_away(&[host]);
            cluster.bring_back(&[host]);
            counts.push(cluster.machines.volumes.len());
        }
        assert_eq!(counts[1], counts[99], "{hosts:?}");
    }
}

#[test]
fn a_survivor_with_two_disks_keeps_two_copies_of_new_blobs() {
    let mut cluster = Cluster::mirrored([1, 4]);
    cluster.lose(&[HostId(1)]);
    assert!(cluster.machines.volumes.iter().all(|volume| volume.holders.len() > 1));
}

#[test]
fn a_full_host_is_no_reason_for_single_copies() {
    for hosts in [[1, 1], [2, 2]] {
        let mut cluster = Cluster::mirrored(hosts);
        cluster.set_free_percent(&[cluster.hosts()[1]], 0);
        cluster.settle();
        cluster.assert_mirrored();
        assert!(cluster.writable_codes().is_empty(), "{hosts:?}");
    }
}

#[test]
fn a_failed_disk_is_rebuilt_so_that_either_host_still_has_everything() {
    for hosts in [[4, 1], [2, 2], [3, 3]] {
        let mut cluster = Cluster::mirrored(hosts);
        let failed = cluster.machines.disk(1);
        failed.is_away = true;
        failed.node.up = false;
        cluster.settle();
        for volume in &cluster.machines.volumes {
            assert!(volume.nodes().all(|node| cluster.is_present(node)), "{volume:?}");
            for host in cluster.hosts() {
                let held = volume.holders.iter().filter(|node| cluster.host_of(**node) == host).count();
                assert!(held >= usize::from(volume.data_shards.max(1)), "{volume:?}");
            }
        }
    }
}

#[test]
fn a_host_is_replaced_before_or_after_its_drain_whether_it_is_alive_or_dead() {
    let orders = [([1, 1], true), ([2, 2], true), ([2, 2], false), ([6, 2], false)];
    for (hosts, joins_first) in orders {
        for is_dead in [false, true] {
            let mut cluster = Cluster::mirrored(hosts);
            let old = cluster.hosts()[1];
            if is_dead {
                cluster.lose(&[old]);
            }
            if joins_first {
                cluster.add_host(hosts[1], "");
                cluster.drain(old);
            } else {
                cluster.drain(old);
                assert_eq!(cluster.tolerance().hosts, 0);
                cluster.add_host(hosts[1], "");
                cluster.record_mirror();
            }
            cluster.assert_mirrored();
        }
    }
}

#[test]
fn the_last_disk_compares_itself_before_a_write_quorum_leaves() {
    let mut cluster = Cluster::new(&[1, 2], Tolerance::Auto, Code::Auto);
    cluster.machines.recorded = Some(FailureTolerance::from_failures(1, false));
    cluster.change(&[HostId(2)], |disk| disk.node.state = NodeState::Draining);
    let next_target = |holders: &[u64]| {
        let volume = VolumeRecord::settled(VolumeId(1), holders.iter().copied().map(NodeId).collect(), 0);
        match steps(&cluster.machines.disks, cluster.machines.goal(), &[volume]).remove(0) {
            VolumeStep::SetTarget { target, .. } => target.iter().map(|node| node.0).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(next_target(&[1, 2, 3]), [2, 3]);
    assert_eq!([next_target(&[2, 3]), next_target(&[1, 2])], [[1], [1]]);
}

#[test]
fn a_third_host_brings_the_usual_layouts_and_keeps_the_tolerance() {
    for (hosts, added, code) in [([1, 1], 1, (2, 1)), ([2, 2], 2, (4, 2)), ([3, 3], 1, (3, 2))] {
        let mut cluster = Cluster::mirrored(hosts);
        let before = cluster.tolerance();
        cluster.add_host(added, "");
        cluster.assert_safe();
        assert!(cluster.tolerance().disks >= before.disks);
        assert_eq!(cluster.stored_codes(), [code], "{hosts:?}");
    }
}

#[test]
fn three_hosts_are_drained_to_a_mirror() {
    for disks in [1, 2] {
        for is_dead in [false, true] {
            let mut cluster = Cluster::settled(&[disks; 3]);
            cluster.write();
            let third = cluster.hosts()[2];
            if is_dead {
                cluster.lose(&[third]);
            }
            cluster.drain(third);
            cluster.assert_mirrored();
            assert_eq!(cluster.stored_codes(), [(2, 2)]);
        }
    }
}

#[test]
fn a_third_host_of_weight_0_keeps_its_volumes() {
    let mut cluster = Cluster::settled(&[1; 3]);
    cluster.write();
    let before = cluster.machines.volumes.clone();
    cluster.change(&[HostId(3)], |disk| disk.node.weight = 0);
    cluster.settle();
    assert_eq!(cluster.machines.volumes, before);
}

#[test]
fn a_tiebreaker_that_has_not_reported_its_kind_changes_no_volume() {
    let mut cluster = Cluster::mirrored([1, 4]);
    let before = cluster.machines.volumes.clone();
    cluster.machines.add_host(1);
    cluster.change(&[HostId(6)], |disk| disk.node.weight = 0);
    cluster.settle();
    assert_eq!(cluster.machines.volumes, before);
}

#[test]
fn a_tiebreaker_begins_the_mirror_and_its_removal_moves_nothing() {
    for hosts in [[1, 1], [3, 3]] {
        let mut cluster = Cluster::settled(&hosts);
        cluster.machines.add_host(1);
        let tiebreaker = cluster.hosts()[2];
        cluster.change(&[tiebreaker], |disk| disk.node.role.is_metadata_only = true);
        cluster.settle();
        cluster.assert_mirrored();
        cluster.lose(&[HostId(1)]);
        cluster.bring_back(&[HostId(1)]);
        let before = cluster.machines.volumes.clone();
        cluster.drain(tiebreaker);
        assert_eq!(cluster.machines.volumes, before);
    }
}

#[test]
fn the_settings_of_the_operator_apply_where_either_host_can_read_the_code() {
    let layout = |setting, code| {
        let mut cluster = Cluster::new(&[4, 4], setting, code);
        cluster.record_mirror();
        cluster.assert_safe();
        (cluster.tolerance().disks, cluster.writable_codes().pop())
    };
    assert_eq!(layout(Tolerance::Auto, Code::Shards { data: 4, parity: 4 }), (2, Some((4, 4))));
    assert_eq!(layout(Tolerance::Auto, Code::Shards { data: 4, parity: 2 }), (2, Some((2, 2))));
    assert_eq!(layout(Tolerance::One, Code::Parity(3)), (1, Some((3, 3))));
    assert_eq!(layout(Tolerance::Three, Code::Auto), (3, Some((3, 3))));
    assert_eq!(layout(Tolerance::Auto, Code::Copies), (2, Some(COPIES)));
}
