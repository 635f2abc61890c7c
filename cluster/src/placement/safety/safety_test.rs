//! Tests that fault tolerance is computed from the working replicas, and capacity from the disks that have free space.

use super::failures::tolerated_failures;
use super::*;
use crate::client::disk_roles::{DiskRole, Tier};
use crate::data::Device;
use crate::id::{GroupId, VolumeId};
use crate::metadata::membership::GroupRecord;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::volume::tolerance::FailureTolerance;

const OPTIONS: SafetyOptions =
    SafetyOptions { code: Code::Auto, tolerance: Tolerance::Auto, repair_bytes_per_second: 10 };

/// Returns four disks. The first two are on one host, and the others on hosts of their own.
fn placement(volumes: &[&[u64]], voters: &[u64]) -> Placement {
    let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect::<Vec<_>>();
    let mut placement = Placement::single_node(PartitionMap::even(1), NodeId(1));
    placement.groups = [(GroupId(1), GroupRecord::settled(GroupId(1), nodes(voters)))].into_iter().collect();
    for (number, holders) in (1..).zip(volumes) {
        let volume = VolumeId(number);
        let holders = nodes(holders);
        placement.volumes.insert(volume, VolumeRecord::settled(volume, holders, 0));
    }
    for node in 1..=4 {
        let record =
            NodeRecord { host: HostId(if node < 3 { 1 } else { node }), ..crate::testing::node_record(NodeId(node)) };
        placement.nodes.insert(NodeId(node), record);
    }
    placement
}

fn space(free_bytes: u64, used_bytes: u64, (replicas, bytes): (u64, u64)) -> Option<DiskSpace> {
    Some(DiskSpace {
        free_bytes,
        used_bytes,
        total_bytes: 1000,
        takes_objects: true,
        incoming: Incoming { replicas, bytes },
    })
}

fn complete_if(is_up: bool) -> Option<Condition> {
    is_up.then(|| Condition { is_complete: true, ..Condition::default() })
}

fn safety(volumes: &[&[u64]], voters: &[u64], down: &[u64]) -> Safety {
    Safety::compute(
        &placement(volumes, voters),
        OPTIONS,
        |node| complete_if(!down.contains(&node.0)),
        |_| space(10, 0, (0, 0)),
    )
}

#[test]
fn a_majority_of_the_voters_needs_fast_disks_on_as_many_hosts() {
    let missing = |fast: &[u64]| {
        let mut placement = placement(&[], &[1, 3, 4]);
        let role = DiskRole { tier: Tier::Fast, is_metadata_only: false };
        placement.roles = fast.iter().map(|node| (NodeId(*node), role)).collect();
        Safety::compute(&placement, OPTIONS, |_| complete_if(true), |_| None).fast_disks_missing
    };
    assert_eq!([missing(&[]), missing(&[1]), missing(&[1, 2]), missing(&[1, 3])], [0, 1, 1, 0]);
}

#[test]
fn the_weakest_volume_or_group_decides() {
    let may_fail = |safety: Safety| (safety.disks_may_fail, safety.hosts_may_fail, safety.volumes_unavailable);
    assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4], &[1, 4]], &[1, 3, 4], &[])), (1, 1, 0));
    assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1, 3, 4], &[])), (1, 0, 0), "every write needs host 3");
    assert_eq!(may_fail(safety(&[&[1, 3, 4]], &[1, 3], &[])), (0, 0, 0), "a voter on another host cannot take over");
    assert_eq!(may_fail(safety(&[&[1, 3, 4]], &[1, 2, 3, 4], &[])), (1, 0, 0), "four voters need three");
    assert_eq!(may_fail(safety(&[&[1, 2], &[3, 4]], &[1, 3, 4], &[])), (1, 0, 0), "disks of one host");
    assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1], &[])), (0, 0, 0), "the names have one copy");
    assert_eq!(may_fail(safety(&[&[1, 2]], &[1, 2], &[])), (1, 0, 0), "two disks of one host");
    assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1, 3, 4], &[4])), (0, 0, 0), "one has failed");
    assert_eq!(may_fail(safety(&[&[1], &[4]], &[1, 2, 3], &[4])), (0, 0, 1));
}

#[test]
fn a_disk_with_two_shards_counts_for_both() {
    let node = |node: &u64| NodeId(*node);
    let may_fail = |holders: &[u64], needed| {
        let holders: Vec<NodeId> = holders.iter().map(node).collect();
        let host_of = |node: &NodeId| node.0 / 10;
        (tolerated_failures(&holders, needed, |node| *node), tolerated_failures(&holders, needed, host_of))
    };
    assert_eq!(may_fail(&[10, 20, 30, 40, 50, 60, 70], 5), (2, 2));
    assert_eq!(may_fail(&[10, 10, 20, 20, 30, 30, 40], 5), (1, 1));
    assert_eq!(may_fail(&[10, 11, 20, 21, 30, 31, 40], 5), (2, 1), "two disks of each host");
    assert_eq!(may_fail(&[10, 10, 20, 20, 30], 5), (0, 0), "two are lost");
}

/// Returns machines with these numbers of disks and these zones, whose disks are numbered from 1, and one group.
fn machines(machines: &[(u64, &str)], tolerance: [u16; 3], voters: &[u64]) -> Placement {
    let mut placement = placement(&[], voters);
    placement.nodes.clear();
    for (host, (disks, zone)) in (1..).map(HostId).zip(machines) {
        for _ in 0..*disks {
            let node = NodeId(placement.nodes.len() as u64 + 1);
            let record = NodeRecord { host, zone: (*zone).to_owned(), ..crate::testing::node_record(node) };
            placement.nodes.insert(node, record);
        }
    }
    let [disks, hosts, zones] = tolerance;
    let tolerance = FailureTolerance { disks, hosts, zones };
    placement.failures_to_tolerate = tolerance.failures().into();
    placement.domain_tolerance = Some(tolerance);
    placement
}

fn add_volume(placement: &mut Placement, data_shards: u16, holders: &[u64]) {
    let volume = VolumeId(placement.volumes.len() as u32 + 1);
    let holders = holders.iter().copied().map(NodeId).collect();
    placement.volumes.insert(volume, VolumeRecord::settled(volume, holders, data_shards));
}

/// Computes the safety of disks with 6 GB of free space each.
fn without(placement: &Placement, down: &[u64]) -> Safety {
    let condition = |node: NodeId| complete_if(!down.contains(&node.0));
    Safety::compute(placement, OPTIONS, condition, |_| space(6_000_000_000, 0, (0, 0)))
}

fn figures(safety: Safety) -> [u64; 3] {
    [safety.disks_may_fail, safety.hosts_may_fail, safety.zones_may_fail]
}

/// Compares sizes that the planner may have rounded.
#[track_caller]
fn assert_gigabytes(bytes: u64, gigabytes: u64) {
    assert!(bytes.abs_diff(gigabytes * 1_000_000_000) < 10_000_000, "{bytes} is not {gigabytes} GB");
}

/// Returns three machines with two disks each, with 4+2 shards and three copies.
fn three_machines(zones: [&str; 3], tolerance: [u16; 3]) -> Placement {
    let mut placement = machines(&zones.map(|zone| (2, zone)), tolerance, &[1, 2, 3, 4, 5]);
    add_volume(&mut placement, 0, &[1, 3, 5]);
    add_volume(&mut placement, 4, &[1, 2, 3, 4, 5, 6]);
    placement
}

#[test]
fn disks_hosts_and_zones_each_have_their_figure() {
    let placement = three_machines(["a", "b", "c"], [2, 1, 1]);
    assert_eq!(figures(without(&placement, &[])), [2, 1, 1]);
    assert_eq!(figures(without(&placement, &[6])), [1, 0, 0]);
    assert_eq!(figures(without(&placement, &[5, 6])), [0, 0, 0]);
    assert_eq!(figures(without(&three_machines(["a", "a", "c"], [2, 1, 0]), &[])), [2, 1, 0]);
    assert_eq!(figures(without(&three_machines(["", "", ""], [2, 1, 0]), &[])), [2, 1, 0]);
}

#[test]
fn a_loss_that_writes_do_not_wait_for_is_not_promised() {
    // Any two of five machines leave 4 shards of 4+4, but a write that waits for six may leave out two others.
    let hosts_may_fail = |hosts: u16| {
        let mut placement = machines(&[(2, ""); 5], [2, hosts, 0], &[1, 3, 5, 7, 9]);
        add_volume(&mut placement, 0, &[1, 3, 5, 7, 9]);
        add_volume(&mut placement, 4, &[1, 2, 3, 4, 5, 6, 7, 9]);
        without(&placement, &[]).hosts_may_fail
    };
    assert_eq!([hosts_may_fail(1), hosts_may_fail(2)], [1, 2]);
}

#[test]
fn zones_that_cannot_be_lost_have_a_reason() {
    let obstacle = |zones, aim| zone_obstacle(&three_machines(zones, [2, 1, aim]));
    assert_eq!([obstacle(["", "", ""], 0), obstacle(["a", "a", "a"], 0), obstacle(["a", "b", "c"], 1)], [None; 3]);
    assert_eq!(obstacle(["a", "b", "a"], 0), Some(ZoneObstacle::TwoZones));
    assert_eq!(obstacle(["a", "", "c"], 0), Some(ZoneObstacle::HostWithoutZone(HostId(2))));
    let mut uneven = machines(&[(1, "a"), (1, "a"), (1, "b"), (1, "c"), (1, "c")], [1, 1, 0], &[1, 3, 4]);
    assert_eq!(zone_obstacle(&uneven), Some(ZoneObstacle::SmallZone(HostId(3))));
    uneven.domain_tolerance = None;
    assert_eq!(zone_obstacle(&uneven), Some(ZoneObstacle::FormatLevel));
}

#[test]
fn the_layout_is_that_of_the_volume_that_a_writer_would_choose() {
    let mut placement = three_machines(["", "", ""], [2, 1, 0]);
    add_volume(&mut placement, 2, &[1, 2, 3, 4]);
    let layout = |code, down: &[u64], full: &[u64]| {
        let condition = |node: NodeId| complete_if(!down.contains(&node.0));
        let space = |node: NodeId| {
            space(9, 0, (0, 0)).map(|space| DiskSpace { takes_objects: !full.contains(&node.0), ..space })
        };
        Safety::compute(&placement, SafetyOptions { code, ..OPTIONS }, condition, space).layout.to_string()
    };
    assert_eq!(layout(Code::Auto, &[], &[]), "4+2 shards");
    assert_eq!(layout(Code::Auto, &[1], &[]), "4+1 shards", "five shards are enough for a write");
    assert_eq!(layout(Code::Auto, &[5, 6], &[]), "2+2 shards");
    assert_eq!(layout(Code::Auto, &[], &[5, 6]), "2+2 shards");
    assert_eq!(layout(Code::Auto, &[], &[1, 2, 3, 4, 5, 6]), "4+2 shards");
    assert_eq!(layout(Code::Copies, &[], &[]), "3 copies");
}

#[test]
fn capacity_is_counted_in_the_code_of_large_bodies() {
    let placement = three_machines(["", "", ""], [2, 1, 0]);
    assert_gigabytes(without(&placement, &[]).available_bytes, 24);
    let copies = SafetyOptions { code: Code::Copies, ..OPTIONS };
    let safety = Safety::compute(&placement, copies, |_| complete_if(true), |_| space(6_000_000_000, 0, (0, 0)));
    assert_gigabytes(safety.available_bytes, 12);
}

#[test]
fn a_host_that_is_larger_than_the_others_cannot_be_filled() {
    let placement = machines(&[(2, ""), (12, ""), (2, "")], [2, 1, 0], &[1, 2, 3, 4, 15]);
    let safety = without(&placement, &[]);
    assert!(safety.unusable_bytes >= 47_000_000_000, "{safety:?}");
    assert_eq!(safety.oversized_host, Some(HostId(2)));
    assert_eq!(without(&placement, &[1]).oversized_host, None, "the size of a disk is unknown");
    assert_eq!(without(&three_machines(["", "", ""], [2, 1, 0]), &[]).oversized_host, None);
}

#[test]
fn a_detected_ssd_without_volumes_counts_as_capacity_and_one_with_volumes_costs_no_space() {
    let with = |is_metadata_only: bool, volumes: &[&[u64]]| {
        let mut placement = machines(&[(3, "")], [1, 0, 0], &[1, 2, 3]);
        volumes.iter().for_each(|holders| add_volume(&mut placement, 0, holders));
        placement.roles = [(NodeId(2), DiskRole { tier: Tier::Fast, is_metadata_only })].into_iter().collect();
        let gigabytes = (without(&placement, &[]).available_bytes + 10_000_000) / 1_000_000_000;
        (gigabytes, crate::placement::replica_map(&placement).metadata_disks().to_vec())
    };
    assert_eq!([with(false, &[&[1, 3]]), with(true, &[&[1, 3]])], [(9, vec![NodeId(2)]), (6, vec![NodeId(2)])]);
    assert_eq!(with(false, &[&[1, 3], &[2, 3]]), (9, vec![]));
}

#[test]
fn a_rebuild_takes_as_long_as_its_busiest_disk() {
    // Disk 4 is lost. The others have 100 bytes each; disk 1 gets two more volumes, and disk 2 one.
    let mut placement = placement(&[&[1, 4], &[2, 4], &[3, 4]], &[1, 2, 3]);
    for (volume, newcomer) in placement.volumes.values_mut().zip([2, 1, 1]) {
        volume.target[1] = NodeId(newcomer);
    }
    let left = |counted: [(u64, u64); 3]| {
        let space = |node: NodeId| counted.get(node.0 as usize - 1).and_then(|counted| space(0, 100, *counted));
        let safety = Safety::compute(&placement, OPTIONS, |node| complete_if(node.0 < 4), space);
        (safety.bytes_moving, safety.seconds_left)
    };
    assert_eq!(left([(0, 0); 3]), (300, 20), "nothing is counted yet");
    assert_eq!(left([(1, 900), (1, 20), (0, 0)]), (1020, 100), "a volume is far larger than the average");
    assert_eq!(left([(2, 0), (1, 0), (0, 0)]), (0, 0));
}

/// Returns the safety of six disks on one host, with groups of five voters, three copies, and 3 + 2 shards. `change`
/// can modify the condition of each disk.
fn safety_of_six_disks(change: impl Fn(u64, &mut Condition)) -> Safety {
    let mut placement = placement(&[&[1, 2, 3], &[2, 3, 4, 5, 6]], &[1, 2, 3, 4, 5]);
    placement.volumes.get_mut(&VolumeId(2)).unwrap().data_shards = 3;
    let record = |node| (NodeId(node), NodeRecord { host: HostId(1), ..crate::testing::node_record(NodeId(node)) });
    placement.nodes = (1..=6).map(record).collect();
    placement.failures_to_tolerate = 2;
    let condition = |node: NodeId| {
        let mut condition = complete_if(true)?;
        change(node.0, &mut condition);
        Some(condition)
    };
    Safety::compute(&placement, OPTIONS, condition, |_| space(600_000_000, 0, (0, 0)))
}

#[test]
fn only_replicas_that_work_are_counted() {
    assert_eq!(safety_of_six_disks(|_, _| ()).disks_may_fail, 2);
    assert_eq!(safety_of_six_disks(|node, disk| disk.has_failed = node == 6).disks_may_fail, 1);
    assert_eq!(safety_of_six_disks(|node, disk| disk.is_complete = node != 6).disks_may_fail, 1);
    assert_eq!(
        safety_of_six_disks(|_, disk| disk.is_complete = false).disks_may_fail,
        1,
        "no reply leaves out more than one"
    );
    let damaged = |volume, from| {
        move |node, disk: &mut Condition| disk.damaged_volumes.extend((node >= from).then_some(VolumeId(volume)))
    };
    assert_eq!(
        [damaged(2, 6), damaged(2, 5), damaged(1, 4)].map(|change| safety_of_six_disks(change).disks_may_fail),
        [1, 0, 2]
    );
    assert_eq!(
        safety_of_six_disks(|node, disk| disk.failed_groups.extend((node == 1).then_some(GroupId(1)))).disks_may_fail,
        1
    );
}

#[test]
fn directories_on_one_device_fail_together_and_share_their_space() {
    let on = |device: fn(u64) -> (u64, u64)| {
        let safety = safety_of_six_disks(|node, condition| {
            let (disk, file_system) = device(node);
            condition.device = Some(Device { disk, file_system });
        });
        (safety.disks_may_fail, (safety.available_bytes + 5_000_000) / 10_000_000)
    };
    assert_eq!(on(|node| (node, node)), (2, 216));
    assert_eq!(on(|node| (node % 3, node)), (1, 216), "two partitions of each disk");
    assert_eq!(on(|_| (1, 1)), (0, 36));
}

#[test]
fn an_aim_that_the_devices_do_not_allow_is_told_from_a_failure() {
    let on_one_device = |failed: u64| {
        safety_of_six_disks(|node, condition| {
            condition.device = Some(Device { disk: 1, file_system: 1 });
            condition.has_failed = node == failed;
        })
    };
    assert_eq!([on_one_device(0).has_too_few_devices, on_one_device(6).has_too_few_devices], [true, false]);
    assert!(!safety_of_six_disks(|node, disk| disk.has_failed = node == 6).has_too_few_devices);
    let mut two_machines = machines(&[(1, ""); 2], [1, 0, 0], &[1]);
    add_volume(&mut two_machines, 0, &[1]);
    assert!(without(&two_machines, &[]).has_too_few_devices);
}

#[test]
fn a_write_that_waits_for_two_directories_of_one_device_does_not_survive_it() {
    // A write waits for four shards of 3+2, and the first two disks may be among them.
    let mut placement = machines(&[(5, "")], [1, 0, 0], &[3, 4, 5]);
    add_volume(&mut placement, 3, &[1, 2, 3, 4, 5]);
    let disks_may_fail = |first_disk: u64| {
        let condition = |node: NodeId| {
            let device = Some(Device { disk: node.0.max(first_disk), file_system: node.0 });
            Some(Condition { device, ..complete_if(true)? })
        };
        Safety::compute(&placement, OPTIONS, condition, |_| None).disks_may_fail
    };
    assert_eq!([disks_may_fail(1), disks_may_fail(2)], [1, 0]);
}

/// Returns two machines with `disks` disks each and one group. A tiebreaker has the disk after theirs.
fn mirror(disks: u64, has_tiebreaker: bool, voters: &[u64], volumes: &[(u16, &[u64])]) -> Placement {
    let hosts = [(disks, ""), (disks, ""), (has_tiebreaker.into(), "")];
    let mut placement = machines(&hosts, [if disks > 2 { 2 } else { 1 }, 1, 0], voters);
    if has_tiebreaker {
        placement.roles.insert(NodeId(2 * disks + 1), DiskRole { tier: Tier::Fast, is_metadata_only: true });
    }
    volumes.iter().for_each(|(data_shards, holders)| add_volume(&mut placement, *data_shards, holders));
    placement
}

fn is_complete(safety: Safety) -> bool {
    safety.mirror.expect("is a mirror").is_complete
}

#[test]
fn a_mirror_without_a_tiebreaker_aims_only_for_what_its_voters_survive() {
    for (placement, disks) in [
        (mirror(1, false, &[1, 2], &[(0, &[1, 2])]), 0),
        (mirror(2, false, &[1, 2, 3, 4], &[(0, &[1, 2, 3]), (2, &[1, 2, 3, 4])]), 1),
        (mirror(3, false, &[1, 2, 3, 4, 5, 6], &[(0, &[1, 4, 5]), (2, &[1, 2, 4, 5])]), 2),
    ] {
        let safety = without(&placement, &[]);
        assert_eq!(figures(safety), [disks, 0, 0]);
        assert_eq!(
            [safety.disks_to_tolerate, safety.failures_to_tolerate, safety.hosts_to_tolerate],
            [disks, disks, 0]
        );
        assert_eq!(safety.mirror, Some(MirrorSafety { has_tiebreaker: false, is_complete: true }));
        assert!(!safety.has_idle_host && !safety.has_too_few_devices);
    }
}

#[test]
fn with_a_tiebreaker_a_machine_may_fail_even_if_each_has_one_disk() {
    let placement = mirror(1, true, &[1, 2, 3], &[(0, &[1, 2])]);
    let safety = without(&placement, &[]);
    assert_eq!((figures(safety), safety.hosts_to_tolerate, safety.fast_disks_missing), ([1, 1, 0], 1, 0));
    assert_eq!(safety.mirror, Some(MirrorSafety { has_tiebreaker: true, is_complete: true }));
    for down in 1..=3 {
        let safety = without(&placement, &[down]);
        assert_eq!((safety.hosts_may_fail, is_complete(safety)), (0, false));
    }
}

#[test]
fn a_mirror_is_incomplete_while_either_machine_may_lack_a_write() {
    let with = |voters: &[u64], volume: (u16, &[u64]), down: &[u64]| {
        is_complete(without(&mirror(2, false, voters, &[volume]), down))
    };
    assert!(with(&[2, 3], (0, &[2, 3]), &[1]));
    assert!(!with(&[1, 2], (0, &[2, 3]), &[]), "the group is on one machine");
    assert!(!with(&[1, 2, 3], (0, &[2, 3]), &[]), "one machine has a majority");
    assert!(!with(&[1, 2, 3, 4], (0, &[2, 3]), &[1]), "only the lost disk may have had the last entries");
    assert!(!with(&[2, 3], (0, &[1, 2]), &[]), "the volume is on one machine");
    assert!(!with(&[2, 3], (2, &[1, 2, 3]), &[]), "one shard is too few");

    let placement = mirror(2, false, &[1, 2, 3, 4], &[(0, &[1, 2, 3])]);
    let outdated = |node: NodeId| Some(Condition { is_complete: node.0 != 3, ..Condition::default() });
    assert!(!is_complete(Safety::compute(&placement, OPTIONS, outdated, |_| None)));
}

#[test]
fn a_mirror_with_two_copies_is_incomplete_while_one_of_them_is_outdated() {
    let placement = mirror(1, true, &[1, 2, 3], &[(0, &[1, 2])]);
    let outdated = |node: NodeId| Some(Condition { is_complete: node.0 != 2, ..Condition::default() });
    let safety = Safety::compute(&placement, OPTIONS, outdated, |_| None);
    assert_eq!((safety.hosts_may_fail, is_complete(safety)), (0, false));
}
