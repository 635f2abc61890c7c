//! Tests how volumes move to emptier disks.

use super::*;

#[test]
fn a_disk_that_is_added_takes_its_share_of_what_is_stored() {
    for part in [1, 1000] {
        let mut machines = Machines { code: Code::Copies, ..Machines::new(&[4]) };
        machines.settle();
        let size = |number| (10_000_000 + 20_000 * number) / part;
        let mut bytes = Bytes::new(&machines, size, vec![1_000_000_000; 4]);
        assert_eq!(bytes.balance(&mut machines), 0, "all are equally full: {:?}", bytes.fills(&machines));

        machines.add_disk(1);
        bytes.usable_bytes.push(2_000_000_000);
        machines.settle();
        assert_eq!(bytes.fills(&machines)[4], 0);
        let moves = bytes.balance(&mut machines);
        assert!((20..=60).contains(&moves), "{moves}");
        bytes.assert_equal(&machines);
        assert_eq!((machines.spread(), machines.settle()), ((1, 2), 0), "and the planner leaves it so");
    }
}

#[test]
fn a_difference_that_is_trivial_for_the_disks_moves_nothing() {
    for (usable_bytes, is_moved) in [(16_000_000_000, false), (1_000_000_000, true)] {
        let mut machines = Machines { code: Code::Copies, ..Machines::new(&[4]) };
        machines.settle();
        let is_large = |number: u64| machines.volumes[number as usize - 1].holders.contains(&NodeId(1));
        let size = |number| if is_large(number) { 1_500_000 } else { 1_000_000 };
        let bytes = Bytes::new(&machines, size, vec![usable_bytes; 4]);
        assert_eq!(bytes.balance(&mut machines) > 0, is_moved, "{usable_bytes}");
    }
}

#[test]
fn added_disks_take_from_a_small_store_although_their_new_volumes_have_data() {
    let mut machines = Machines { code: Code::Copies, ..Machines::new(&[4]) };
    machines.settle();
    let old = machines.volumes.len() as u64;
    (0..4).for_each(|_| machines.add_disk(1));
    machines.settle();
    let size = |number| if number <= old { 9_000_000 } else { 90_000 };
    let bytes = Bytes::new(&machines, size, vec![1_000_000_000_000; 8]);
    bytes.balance(&mut machines);
    let stored = bytes.stored(&machines);
    assert!(stored.iter().min().unwrap() * 3 >= stored.iter().max().unwrap() * 2, "{stored:?}");
}

#[test]
fn a_machine_that_is_added_takes_its_share_of_what_is_stored() {
    let mut machines = Machines::new(&[1, 1, 1]);
    machines.settle();
    let mut bytes = Bytes::new(&machines, |_| 10_000_000, vec![1_000_000_000; 3]);
    assert_eq!(bytes.balance(&mut machines), 0);
    machines.add_host(1);
    bytes.usable_bytes.push(1_000_000_000);
    machines.settle();
    assert!(bytes.balance(&mut machines) > 0);
    bytes.assert_equal(&machines);
    assert_eq!((machines.spread(), machines.settle()), ((3, 3), 0));
}

#[test]
fn volumes_that_move_to_emptier_disks_stay_on_as_many_hosts() {
    let mut machines = Machines::new(&[2, 2, 2, 1, 1, 1]);
    machines.settle();
    let mut bytes = Bytes::new(&machines, |_| 5_000_000, vec![1_000_000_000; 9]);
    bytes.usable_bytes[0] = 600_000_000;
    assert!(bytes.balance(&mut machines) > 0);
    for volume in &machines.volumes {
        let hosts = volume.holders.iter().map(|node| machines.disks[node.0 as usize - 1].node.host);
        assert_eq!(hosts.collect::<std::collections::BTreeSet<_>>().len(), volume.holders.len(), "{volume:?}");
    }
    assert_eq!(machines.settle(), 0);
}

#[test]
fn directories_of_one_file_system_share_what_is_stored_unless_it_is_nearly_full() {
    for (usable_bytes, is_shared) in [(100_000_000_000, true), (1_500_000_000, true), (700_000_000, false)] {
        let mut machines = Machines::new(&[2]);
        machines.settle();
        let size = |_| 10_000_000;
        let mut bytes = Bytes { is_one_file_system: true, ..Bytes::new(&machines, size, vec![usable_bytes; 2]) };
        machines.add_disk(1);
        bytes.usable_bytes.push(usable_bytes);
        machines.settle();
        assert_eq!(bytes.balance(&mut machines) > 0, is_shared, "{usable_bytes}");
        assert_eq!(bytes.stored(&machines)[2] > 180_000_000, is_shared);
    }
}

#[test]
fn only_whole_volumes_move_to_emptier_disks_that_are_there() {
    let mut machines = Machines::new(&[3]);
    machines.settle();
    let mut bytes = Bytes::new(&machines, |_| 10_000_000, vec![1_000_000_000; 3]);
    machines.add_disk(1);
    bytes.usable_bytes.push(1_000_000_000);
    machines.settle();
    let steps = bytes.steps(&machines);
    let [VolumeStep::SetTarget { target, volume, .. }, _, ..] = &steps[..] else { panic!("{steps:?}") };
    assert!(target.contains(&NodeId(4)));

    // While the volume moves, its disks take part in no other move.
    let moving = machines.volumes[volume.0 as usize - 1].clone();
    machines.volumes[volume.0 as usize - 1].target = target.clone();
    assert_eq!(bytes.steps(&machines), []);
    machines.volumes[volume.0 as usize - 1] = moving;

    machines.disk(4).is_away = true;
    assert_eq!(bytes.steps(&machines), []);
    machines.disk(4).is_away = false;
    machines.disk(1).is_away = true;
    let steps = bytes.steps(&machines);
    let [.., VolumeStep::SetTarget { volume, .. }] = &steps[..] else { panic!("{steps:?}") };
    assert!(
        !machines.volumes[volume.0 as usize - 1].holders.contains(&NodeId(1)),
        "it would have one copy less to read"
    );
}

#[test]
fn a_volume_that_is_lost_during_its_move_does_not_hold_up_the_others() {
    let mut machines = Machines { code: Code::Copies, ..Machines::new(&[4]) };
    machines.settle();
    let mut bytes = Bytes::new(&machines, |_| 10_000_000, vec![1_000_000_000; 7]);
    for _ in 0..3 {
        machines.add_disk(1);
    }
    for lost in [5, 6] {
        machines.disk(lost).node.up = false;
        machines.disk(lost).is_away = true;
    }
    let lost = &mut machines.volumes[0];
    lost.holders = [5, 6].map(NodeId).to_vec();
    lost.target = [6, 7].map(NodeId).to_vec();
    bytes.sizes.remove(&lost.volume);
    assert_eq!(volumes_to_measure(&machines.disks, &machines.volumes), machines.volumes[1..]);

    let steps = bytes.steps(&machines);
    let [VolumeStep::SetTarget { target, .. }, ..] = &steps[..] else { panic!("{steps:?}") };
    assert!(target.contains(&NodeId(7)));
}

#[test]
fn a_move_that_waits_for_two_of_three_copies_does_not_hold_up_the_others() {
    let mut machines = Machines { code: Code::Copies, ..Machines::new(&[1; 4]) };
    machines.settle();
    let bytes = Bytes::new(&machines, |_| 10_000_000, vec![1_000_000_000; 7]);
    for _ in 0..3 {
        machines.add_host(1);
    }
    machines.volumes[0].holders = [1, 5, 6].map(NodeId).to_vec();
    machines.volumes[0].target = [1, 2, 7].map(NodeId).to_vec();
    for (lost, is_balanced) in [(5, false), (6, true)] {
        machines.disk(lost).node.up = false;
        machines.disk(lost).is_away = true;
        let steps = bytes.steps(&machines);
        let fills_new_disk = steps
            .iter()
            .any(|step| matches!(step, VolumeStep::SetTarget { target, .. } if target.contains(&NodeId(7))));
        assert_eq!(fills_new_disk, is_balanced, "{steps:?}");
    }
}
