//! Volumes are created, moved and taken, and a change from an outdated record is refused.

use onggi_types::format::Level;

use crate::id::{GroupId, HostId, NodeId, OwnerKey, TokenId, VolumeId};
use crate::membership::partition_map::PartitionMap;
use crate::membership::{self, GroupRecord, NodeState, NodeUpdate, RangeRecord};
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::new_node;
use crate::volume::tolerance::FailureTolerance;
use crate::volume::{self, Holds, ToleranceRecord};

fn nodes(numbers: &[u64]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

fn refused(refusal: Refusal) -> Outcome {
    Outcome::Refused(refusal)
}

/// Returns a system group with nodes 1 to 4.
fn cluster() -> TestGroup {
    let mut group = TestGroup::new();
    group.commit_system(SystemChange::RegisterFounder { founder: new_node(NodeId(1)) });
    for node in 2..=4 {
        let token = TokenId([node; 16]);
        group.commit_system(SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None });
        let admitted = group.commit_system(SystemChange::AdmitNode { token, node: new_node(NodeId(node.into())) });
        assert_eq!(admitted, Outcome::NodeAdmitted { node: NodeId(node.into()) });
    }
    group
}

/// Returns the placement and the target of each volume.
fn placements_and_targets(group: &TestGroup) -> Vec<(Vec<u64>, Vec<u64>)> {
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let volumes = volume::volumes(&group.records).expect("reads");
    volumes.iter().map(|volume| (numbers(&volume.holders), numbers(&volume.target))).collect()
}

fn set_target(volume: u32, target: &[u64], expected_step: u64) -> SystemChange {
    SystemChange::SetVolumeTarget { volume: VolumeId(volume), target: nodes(target), expected_step }
}

fn join_placement(volume: u32, node: u64, expected_step: u64) -> SystemChange {
    SystemChange::JoinPlacement { volume: VolumeId(volume), node: NodeId(node), expected_step }
}

#[test]
fn a_volume_moves_when_all_its_new_nodes_have_everything() {
    let mut group = cluster();
    let create = |last, holders: &[&[u64]]| SystemChange::CreateVolumes {
        last: VolumeId(last),
        data_shards: 0,
        holders: holders.iter().map(|holders| nodes(holders)).collect(),
    };
    assert_eq!(group.commit_system(create(0, &[&[1, 2], &[2, 3]])), Outcome::Done);
    assert_eq!(group.commit_system(create(0, &[&[1, 2]])), refused(Refusal::StaleVolume), "another one was first");
    assert_eq!(group.commit_system(create(2, &[&[1, 9]])), refused(Refusal::InvalidVolume), "node 9 is unknown");
    assert_eq!(group.commit_system(create(2, &[&[1, 1]])), refused(Refusal::InvalidVolume));

    assert_eq!(group.commit_system(set_target(1, &[3, 4], 1)), Outcome::Done);
    assert_eq!(group.commit_system(set_target(1, &[1, 4], 1)), refused(Refusal::StaleVolume));
    assert_eq!(
        placements_and_targets(&group)[0],
        (vec![1, 2], vec![3, 4]),
        "the old nodes stay until the new ones have the bytes"
    );
    assert_eq!(group.commit_system(join_placement(1, 1, 2)), refused(Refusal::StaleVolume), "it has one already");
    assert_eq!(group.commit_system(join_placement(1, 4, 2)), Outcome::Done);
    assert_eq!(placements_and_targets(&group)[0], (vec![1, 2, 4], vec![3, 4]));
    assert_eq!(group.commit_system(join_placement(1, 3, 3)), Outcome::Done);
    assert_eq!(placements_and_targets(&group)[0], (vec![3, 4], vec![3, 4]));

    let remove = |node| SystemChange::UpdateNode {
        node: NodeId(node),
        update: NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() },
    };
    assert_eq!(group.commit_system(remove(3)), refused(Refusal::NodeHoldsVolumes { volumes: 2 }));
    assert_eq!(group.commit_system(remove(1)), Outcome::Done, "it has none");
}

#[test]
fn a_node_takes_a_second_shard_where_there_are_few_nodes() {
    let mut group = cluster();
    let create = |data_shards, holders: &[u64]| SystemChange::CreateVolumes {
        last: VolumeId(0),
        data_shards,
        holders: vec![nodes(holders)],
    };
    assert_eq!(group.commit_system(create(2, &[1, 2, 3, 1])), refused(Refusal::InvalidVolume), "there is node 4");
    assert_eq!(group.commit_system(create(2, &[1, 2, 3, 4])), Outcome::Done);
    let drain = |node| SystemChange::UpdateNode {
        node: NodeId(node),
        update: NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() },
    };
    assert_eq!(group.commit_system(drain(4)), Outcome::Done);
    assert_eq!(group.commit_system(drain(3)), Outcome::Done, "four shards are safe on two nodes");
    assert_eq!(group.commit_system(drain(2)), refused(Refusal::TooFewNodes { needed: 2 }));

    assert_eq!(group.commit_system(set_target(1, &[1, 2, 1, 1], 1)), refused(Refusal::InvalidVolume), "too many");
    assert_eq!(group.commit_system(set_target(1, &[1, 2, 1], 1)), refused(Refusal::InvalidVolume), "too few");
    assert_eq!(group.commit_system(set_target(1, &[1, 2, 2, 1], 1)), Outcome::Done);
    assert_eq!(
        placements_and_targets(&group)[0],
        (vec![1, 2, 3, 4], vec![1, 2, 2, 1]),
        "nothing moves before the bytes"
    );
    assert_eq!(group.commit_system(join_placement(1, 1, 2)), Outcome::Done);
    assert_eq!(placements_and_targets(&group)[0], (vec![1, 2, 3, 1], vec![1, 2, 2, 1]));
    assert_eq!(group.commit_system(join_placement(1, 1, 3)), refused(Refusal::StaleVolume), "it has both");
    assert_eq!(group.commit_system(join_placement(1, 2, 3)), Outcome::Done);
    assert_eq!(placements_and_targets(&group)[0], (vec![1, 2, 2, 1], vec![1, 2, 2, 1]));

    let missing = |down: &[u64]| {
        let nodes = membership::query::nodes(&group.records).expect("reads");
        let volumes = volume::volumes(&group.records).expect("reads");
        volume::domains_missing(&nodes, &volumes, |node| !down.contains(&node.0))
    };
    assert_eq!((missing(&[]), missing(&[3, 4]), missing(&[2]), missing(&[1, 2])), (0, 0, 1, 2));
}

#[test]
fn no_node_takes_a_second_shard_where_only_one_may_be_lost() {
    let mut group = cluster();
    let create = |holders: &[u64]| SystemChange::CreateVolumes {
        last: VolumeId(0),
        data_shards: 2,
        holders: vec![nodes(holders)],
    };
    assert_eq!(group.commit_system(create(&[1, 2])), refused(Refusal::InvalidVolume), "there is no parity");
    assert_eq!(group.commit_system(create(&[1, 2, 3])), Outcome::Done);
    assert_eq!(group.commit_system(set_target(1, &[1, 2, 1], 1)), refused(Refusal::InvalidVolume));
    assert_eq!(group.commit_system(set_target(1, &[1, 2, 4], 1)), Outcome::Done);
}

#[test]
fn old_bytes_become_volumes_where_they_are_and_only_once() {
    let mut group = cluster();
    group.commit_system(SystemChange::SetPartitionMap { map: PartitionMap::even(2) });
    let record = GroupRecord::settled(GroupId(2), nodes(&[1, 2, 3]));
    group.commit_system(SystemChange::SetGroup { record, expected_step: 0 });
    let owners = |first| RangeRecord { first: OwnerKey(first), last: OwnerKey(u64::MAX) };
    let detach = |first, parts| SystemChange::DetachBytes { group: GroupId(2), owners: owners(first), parts };
    assert_eq!(group.commit_system(detach(7, 2)), refused(Refusal::StaleVolume), "the group has another range");
    assert_eq!(group.commit_system(detach(1 << 63, 2)), Outcome::Done);
    assert_eq!(group.commit_system(detach(1 << 63, 2)), refused(Refusal::StaleVolume));
    let all = volume::volumes(&group.records).expect("reads");
    let parts: Vec<Holds> = all.iter().map(|volume| volume.holds).collect();
    let part = |part| Holds::Old { owners: owners(1 << 63), part, parts: 2 };
    assert_eq!((parts, &all[0].holders), (vec![part(0), part(1)], &nodes(&[1, 2, 3])));
}

#[test]
fn a_volume_switches_its_code_when_all_new_shards_are_finished_and_uses_no_number_twice() {
    let mut group = cluster();
    group.level = Level(3);
    let volume = VolumeId(1);
    group.commit_system(SystemChange::CreateVolumes {
        last: VolumeId(0),
        data_shards: 2,
        holders: vec![nodes(&[1, 2, 3])],
    });
    let record = |group: &TestGroup| volume::volume(&group.records, volume).expect("reads").expect("is there");
    let mut commit =
        |change: &dyn Fn(u64) -> SystemChange| (group.commit_system(change(record(&group).step)), record(&group));
    let begin = |data_shards| {
        move |expected_step| SystemChange::BeginRecoding { volume, data_shards, parity_shards: 2, expected_step }
    };
    let aim = |target: [u64; 4]| {
        move |expected_step| SystemChange::SetRecodingTarget { volume, target: nodes(&target), expected_step }
    };
    let finish = |node, target_step| move |_| SystemChange::FinishRecoding { volume, node: NodeId(node), target_step };
    let switch = |expected_step| SystemChange::SwitchCode { volume, expected_step };

    let (_, closed) = commit(&begin(2));
    assert!(!closed.is_open() && closed.is_settled() && closed.recoding.is_some_and(|recoding| !recoding.is_sealed));
    assert_eq!(commit(&aim([1, 2, 3, 3])).0, refused(Refusal::InvalidVolume));
    assert!(commit(&aim([1, 2, 3, 4])).1.nodes().any(|node| node == NodeId(4)), "it cannot be removed now");
    [1, 2, 3].into_iter().for_each(|node| assert_eq!(commit(&finish(node, 2)).0, Outcome::Done));
    assert_eq!(commit(&switch).0, refused(Refusal::InvalidVolume));

    let (_, swapped) = commit(&aim([1, 2, 4, 3]));
    assert_eq!(swapped.next_code().map(|next| next.finished.clone()), Some(nodes(&[1, 2])), "node 3 has another shard");
    assert_eq!(commit(&finish(4, 2)).0, refused(Refusal::StaleVolume), "it worked on its earlier shard");
    [3, 4].into_iter().for_each(|node| assert_eq!(commit(&finish(node, 6)).0, Outcome::Done));
    let (_, switched) = commit(&switch);
    assert!(switched.is_settled() && !switched.is_open() && switched.holders == nodes(&[1, 2, 4, 3]));
    assert_eq!(switched.recoding.map(|recoding| (recoding.first_shard, recoding.padded_for)), Some((3, vec![2])));

    assert_eq!(commit(&begin(52)).0, refused(Refusal::InvalidVolume), "seven of 60 numbers are used");
    let old = Holds::Old { owners: RangeRecord { first: OwnerKey(0), last: OwnerKey(1) }, part: 0, parts: 1 };
    let old = volume::VolumeRecord { holds: old, ..commit(&begin(52)).1 };
    assert_eq!([8, 9].map(|width| old.first_unused_shard(width)), [Some(7), None], "old blobs have 15 numbers");
    assert_eq!(commit(&begin(2)).1.next_code().map(|next| next.first_shard), Some(7));
    assert_eq!(commit(&begin(2)).1.next_code().map(|next| next.first_shard), Some(11), "also by one that was given up");
}

/// Returns a system group at this level with four hosts. Host N has the nodes N and N + 4.
fn cluster_with_two_disks_each(level: u8) -> TestGroup {
    let mut group = cluster();
    group.level = Level(level);
    for host in 1..=4 {
        let node = NodeId(host + 4);
        let admitted = group.commit_system(SystemChange::AdmitDisk { beside: NodeId(host), node: new_node(node) });
        assert_eq!(admitted, Outcome::NodeAdmitted { node });
    }
    group
}

fn create_first(data_shards: u16, holders: &[u64]) -> SystemChange {
    SystemChange::CreateVolumes { last: VolumeId(0), data_shards, holders: vec![nodes(holders)] }
}

fn drain_host(host: u64) -> SystemChange {
    let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
    SystemChange::UpdateHost { host: HostId::from_first_node(NodeId(host)), update }
}

#[test]
fn more_than_two_parity_shards_need_level_4() {
    for (level, outcome) in [(3, refused(Refusal::InvalidVolume)), (4, Outcome::Done)] {
        let mut group = cluster_with_two_disks_each(level);
        assert_eq!(group.commit_system(create_first(2, &[1, 2, 3, 4, 5, 6, 7])), refused(Refusal::InvalidVolume));
        assert_eq!(group.commit_system(create_first(2, &[1, 2, 3, 4, 5, 6])), outcome);

        let mut group = cluster_with_two_disks_each(level);
        assert_eq!(group.commit_system(create_first(0, &[1, 2, 3])), Outcome::Done);
        let begin = |parity_shards| SystemChange::BeginRecoding {
            volume: VolumeId(1),
            data_shards: 2,
            parity_shards,
            expected_step: 1,
        };
        assert_eq!(group.commit_system(begin(5)), refused(Refusal::InvalidVolume));
        assert_eq!(group.commit_system(begin(3)), outcome);
    }
}

#[test]
fn level_4_refuses_more_than_twelve_data_shards() {
    for (level, outcome) in [(3, Outcome::Done), (4, refused(Refusal::InvalidVolume))] {
        let mut group = cluster_with_two_disks_each(level);
        for node in (9..=14).map(NodeId) {
            let admitted = group.commit_system(SystemChange::AdmitDisk { beside: NodeId(1), node: new_node(node) });
            assert_eq!(admitted, Outcome::NodeAdmitted { node });
        }
        let all: Vec<u64> = (1..=14).collect();
        assert_eq!(group.commit_system(create_first(12, &all)), Outcome::Done);
        let create = SystemChange::CreateVolumes { last: VolumeId(1), data_shards: 13, holders: vec![nodes(&all)] };
        assert_eq!(group.commit_system(create), outcome);
        let begin =
            SystemChange::BeginRecoding { volume: VolumeId(1), data_shards: 13, parity_shards: 2, expected_step: 1 };
        assert_eq!(group.commit_system(begin), outcome);
    }
}

#[test]
fn a_second_shard_of_a_code_with_one_parity_shard_needs_level_4() {
    for (level, outcome) in [(3, refused(Refusal::InvalidVolume)), (4, Outcome::Done)] {
        let mut group = cluster_with_two_disks_each(level);
        assert_eq!(group.commit_system(create_first(3, &[1, 2, 3, 4])), Outcome::Done);
        assert_eq!(group.commit_system(set_target(1, &[1, 2, 1, 1], 1)), refused(Refusal::InvalidVolume));
        assert_eq!(group.commit_system(set_target(1, &[1, 2, 3, 1], 1)), outcome);
    }
}

#[test]
fn from_level_4_on_a_host_may_leave_if_the_volumes_can_be_recoded() {
    let with_wide_volume = |level| {
        let mut group = cluster_with_two_disks_each(level);
        assert_eq!(group.commit_system(create_first(6, &[1, 2, 3, 4, 5, 6, 7, 8])), Outcome::Done);
        group
    };
    assert_eq!(with_wide_volume(3).commit_system(drain_host(4)), refused(Refusal::TooFewNodes { needed: 4 }));

    let mut group = with_wide_volume(4);
    assert_eq!(group.commit_system(drain_host(4)), Outcome::Done);
    assert_eq!(group.commit_system(drain_host(3)), refused(Refusal::TooFewNodes { needed: 3 }));
    let missing = |down: &[u64]| {
        let nodes = membership::query::nodes(&group.records).expect("reads");
        let volumes = volume::volumes(&group.records).expect("reads");
        volume::domains_missing(&nodes, &volumes, |node| !down.contains(&node.0))
    };
    assert_eq!([missing(&[]), missing(&[4, 8]), missing(&[3, 7])], [0, 0, 1]);

    let mut group = with_wide_volume(4);
    for expected_step in 1..=3 {
        let use_up_numbers =
            SystemChange::BeginRecoding { volume: VolumeId(1), data_shards: 12, parity_shards: 4, expected_step };
        assert_eq!(group.commit_system(use_up_numbers), Outcome::Done);
    }
    assert_eq!(group.commit_system(drain_host(4)), refused(Refusal::TooFewNodes { needed: 4 }));
}

#[test]
fn hosts_may_leave_until_a_mirror_is_left_and_then_one_of_the_two() {
    let mut group = cluster_with_two_disks_each(4);
    assert_eq!(group.commit_system(create_first(2, &[1, 2, 5, 6])), Outcome::Done);
    let tolerance = FailureTolerance { disks: 1, hosts: 1, zones: 0 };
    assert_eq!(group.commit_system(SystemChange::SetDomainTolerance { tolerance }), Outcome::Done);
    assert_eq!([4, 3].map(|host| group.commit_system(drain_host(host))), [Outcome::Done, Outcome::Done]);
    assert_eq!(group.commit_system(drain_host(2)), refused(Refusal::TooFewNodes { needed: 2 }), "four are members");
    for host in [4, 3].map(HostId) {
        let update = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
        assert_eq!(group.commit_system(SystemChange::UpdateHost { host, update }), Outcome::Done);
    }
    assert_eq!(group.commit_system(drain_host(2)), Outcome::Done);
}

#[test]
fn from_level_4_on_a_disk_may_get_two_new_shards_and_must_finish_both() {
    let recode = |target: &[u64], expected_step| SystemChange::SetRecodingTarget {
        volume: VolumeId(1),
        target: nodes(target),
        expected_step,
    };
    let begun = |level| {
        let mut group = cluster_with_two_disks_each(level);
        assert_eq!(group.commit_system(create_first(2, &[1, 2, 3])), Outcome::Done);
        let begin =
            SystemChange::BeginRecoding { volume: VolumeId(1), data_shards: 2, parity_shards: 2, expected_step: 1 };
        assert_eq!(group.commit_system(begin), Outcome::Done);
        group
    };
    assert_eq!(begun(3).commit_system(recode(&[1, 2, 5, 2], 2)), refused(Refusal::InvalidVolume));

    let mut group = begun(4);
    assert_eq!(group.commit_system(recode(&[1, 2, 5, 6], 2)), Outcome::Done);
    for node in [1, 2].map(NodeId) {
        let finish = SystemChange::FinishRecoding { volume: VolumeId(1), node, target_step: 2 };
        assert_eq!(group.commit_system(finish), Outcome::Done);
    }
    assert_eq!(group.commit_system(recode(&[1, 2, 5, 2], 5)), Outcome::Done);
    let volumes = volume::volumes(&group.records).expect("reads");
    assert_eq!(volumes[0].next_code().expect("is being recoded").finished, [NodeId(1)]);
}

#[test]
fn the_tolerance_for_each_kind_of_domain_is_recorded_if_it_is_possible() {
    let mut group = cluster_with_two_disks_each(4);
    let set =
        |disks, hosts, zones| SystemChange::SetDomainTolerance { tolerance: FailureTolerance { disks, hosts, zones } };
    for invalid in [set(0, 0, 0), set(4, 1, 0), set(1, 2, 0), set(2, 0, 1), set(2, 2, 2)] {
        assert_eq!(group.commit_system(invalid), refused(Refusal::InvalidVolume));
    }
    assert_eq!(group.commit_system(set(2, 1, 1)), Outcome::Done);
    let by_domain = Some(FailureTolerance { disks: 2, hosts: 1, zones: 1 });
    assert_eq!(volume::recorded_tolerance(&group.records).expect("reads"), ToleranceRecord { failures: 1, by_domain });
}
