//! Tests the layouts of format level 4, in which a host has several shards of a volume. The model checks the invariants.

use onggi_types::id::mix64;
use onggi_types::layout::{Code, Tolerance};

use super::Bytes;
use super::model::Cluster;
use crate::id::HostId;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::volumes::capacity;
use crate::placement::volumes::codes::{COPIES, Shards};

const EIGHT_AND_FOUR: Code = Code::Shards { data: 8, parity: 4 };

#[test]
fn each_default_code_survives_a_lost_host_and_is_restored_when_it_returns() {
    // The hosts, their code, and the code of new blobs while the first host is away.
    let rows: [(&[u64], Shards, Shards); 10] = [
        (&[1; 3], (2, 1), COPIES),
        (&[1; 4], (2, 1), (2, 1)),
        (&[1; 5], (3, 1), (3, 1)),
        (&[2; 3], (4, 2), (2, 2)),
        (&[4; 4], (6, 2), (4, 2)),
        (&[2; 5], (8, 2), (6, 2)),
        (&[2; 6], (4, 2), (3, 2)),
        (&[2; 7], (5, 2), (4, 2)),
        (&[2; 8], (6, 2), (5, 2)),
        (&[7, 7, 2], (4, 2), (2, 2)),
    ];
    for (hosts, code, meanwhile) in rows {
        let mut cluster = Cluster::settled(hosts);
        cluster.assert_safe();
        assert_eq!(cluster.writable_codes(), [COPIES, code], "{hosts:?}");
        cluster.write();

        cluster.go_away(&[HostId(1)]);
        assert_eq!(cluster.writable_codes().pop().unwrap_or(COPIES), meanwhile, "{hosts:?}");
        cluster.lose(&[HostId(1)]);
        let is_rebuilt = cluster.erasure_coded().all(|volume| volume.nodes().all(|node| cluster.is_present(node)));
        assert_eq!(is_rebuilt, hosts != [1; 3], "{hosts:?}");

        cluster.bring_back(&[HostId(1)]);
        cluster.assert_safe();
        assert_eq!(cluster.stored_codes(), [code], "an outage recodes nothing: {hosts:?}");
    }
}

#[test]
fn what_was_written_during_an_outage_gets_the_full_code() {
    let mut cluster = Cluster::settled(&[2; 4]);
    cluster.go_away(&[HostId(1)]);
    cluster.write();
    cluster.settle();
    assert_eq!(cluster.stored_codes(), [(4, 2)]);
    cluster.bring_back(&[HostId(1)]);
    assert_eq!(cluster.stored_codes(), [(6, 2)]);
    cluster.assert_safe();
}

#[test]
fn the_number_of_volumes_does_not_grow_with_the_outages() {
    let mut cluster = Cluster::settled(&[2; 3]);
    let hosts = cluster.hosts();
    let mut restart_all = || {
        for host in &hosts {
            cluster.go_away(&[*host]);
            cluster.bring_back(&[*host]);
        }
        cluster.machines.volumes.len()
    };
    let after_one_restart = restart_all();
    assert_eq!(restart_all(), after_one_restart);

    for host in hosts.iter().cycle().take(15) {
        cluster.lose(&[*host]);
        cluster.bring_back(&[*host]);
    }
    cluster.assert_safe();
    assert!(cluster.erasure_coded().count() <= 2 * 44, "each code has at most 32 + 3 × 4 volumes on a disk");
}

#[test]
fn a_rebuild_beyond_the_limits_leaves_the_reserve_for_new_data() {
    let mut cluster = Cluster::settled(&[4; 4]);
    cluster.set_free_percent(&cluster.hosts(), 20);
    cluster.lose(&[HostId(1)]);
    let mut wide = cluster.erasure_coded().filter(|volume| volume.data_shards == 6);
    assert!(wide.all(|volume| volume.nodes().filter(|node| !cluster.is_present(*node)).count() == 2));
}

#[test]
fn hosts_of_unequal_size_go_on_with_a_narrower_code_when_the_small_one_is_full() {
    let mut cluster = Cluster::settled(&[7, 7, 2]);
    cluster.write();
    let small = cluster.hosts()[2];
    cluster.set_free_percent(&[small], 0);
    cluster.settle();
    assert_eq!(cluster.writable_codes(), [COPIES, (2, 2)]);
    cluster.write();
    cluster.settle();
    cluster.assert_safe();
    assert_eq!(cluster.stored_codes(), [(2, 2), (4, 2)]);
    assert!(cluster.machines.volumes.iter().all(|volume| volume.is_open()), "no recoding has begun");

    cluster.set_free_percent(&[small], 50);
    cluster.settle();
    assert_eq!(cluster.stored_codes(), [(4, 2)]);
}

#[test]
fn writes_do_not_depend_on_the_largest_hosts() {
    for (hosts, setting) in [(vec![7, 7, 1, 1, 1], Tolerance::Two), (vec![9, 2, 2], Tolerance::Three)] {
        let mut cluster = Cluster::new(&hosts, setting, Code::Auto);
        cluster.settle();
        cluster.assert_safe();
    }
}

#[test]
fn one_machine_grows_to_six_disk_by_disk() {
    let mut cluster = Cluster::settled(&[4]);
    cluster.write();
    cluster.add_host(4, "");
    assert_eq!(cluster.stored_codes(), [(2, 1)]);
    // 8+2 would save too little for a recoding of 6+2.
    for (new, stored) in [((4, 2), (4, 2)), ((6, 2), (6, 2)), ((8, 2), (6, 2)), ((4, 2), (4, 2))] {
        cluster.add_host(4, "");
        cluster.assert_safe();
        assert_eq!((cluster.writable_codes().pop(), cluster.stored_codes()), (Some(new), vec![stored]));
    }
    let volumes = cluster.erasure_coded().count();
    assert!(volumes < 43 + 100, "the first machine had 43, and each later code has few: {volumes}");
}

#[test]
fn a_code_gets_all_its_volumes_once_the_disks_are_in_use() {
    let mut cluster = Cluster::settled(&[2; 4]);
    assert_eq!(cluster.erasure_coded().count(), 4);
    cluster.set_free_percent(&cluster.hosts(), 99);
    cluster.settle();
    assert_eq!(cluster.erasure_coded().count(), 32);
}

#[test]
fn hosts_leave_until_three_remain_whether_they_are_alive_or_dead() {
    for (hosts, code) in [(vec![4; 4], (4, 2)), (vec![2; 5], (4, 2)), (vec![1; 5], (2, 1))] {
        for is_dead in [false, true] {
            let mut cluster = Cluster::settled(&hosts);
            cluster.write();
            for host in cluster.hosts().split_off(3) {
                if is_dead {
                    cluster.lose(&[host]);
                }
                cluster.remove(host);
            }
            assert_eq!(cluster.stored_codes(), [code], "{hosts:?}");
        }
    }
}

#[test]
fn zones_that_are_set_afterwards_may_each_be_lost() {
    let mut cluster = Cluster::settled(&[1; 9]);
    cluster.write();
    assert_eq!(cluster.stored_codes(), [(6, 2)]);
    cluster.set_zones();
    cluster.settle();
    assert_eq!(cluster.tolerance(), FailureTolerance { disks: 2, hosts: 2, zones: 1 });
    for zone in 0..3 {
        cluster.assert_safe();
        let hosts: Vec<HostId> = cluster.hosts().into_iter().skip(zone).step_by(3).collect();
        cluster.lose(&hosts);
        assert_eq!(cluster.writable_codes(), [COPIES, (2, 2)]);
        cluster.bring_back(&hosts);
        assert_eq!(cluster.stored_codes(), [(4, 2)]);
    }
}

#[test]
fn an_upgrade_recodes_what_level_3_stored() {
    for (hosts, old, new) in [(vec![4; 4], COPIES, (6, 2)), (vec![1; 3], COPIES, (2, 1)), (vec![1; 6], (3, 2), (4, 2))]
    {
        let mut cluster = Cluster::new(&hosts, Tolerance::Auto, Code::Auto);
        cluster.machines.failures = if hosts.len() >= 6 { 2 } else { 1 };
        cluster.machines.settle();
        cluster.write();
        assert_eq!(cluster.stored_codes(), [old]);
        cluster.settle();
        cluster.assert_safe();
        assert_eq!(cluster.stored_codes(), [new]);
    }
}

#[test]
fn the_operator_gets_more_parity_where_it_fits() {
    let code = |hosts: &[u64], setting, code| {
        let mut cluster = Cluster::new(hosts, setting, code);
        cluster.settle();
        cluster.writable_codes()[1]
    };
    assert_eq!(code(&[4; 4], Tolerance::Auto, EIGHT_AND_FOUR), (8, 4));
    assert_eq!(code(&[4; 4], Tolerance::Auto, Code::Parity(4)), (12, 4));
    assert_eq!(code(&[4; 4], Tolerance::Three, Code::Auto), (8, 3));
    assert_eq!(code(&[2; 3], Tolerance::Auto, EIGHT_AND_FOUR), (4, 2));
    assert_eq!(code(&[12], Tolerance::Auto, EIGHT_AND_FOUR), (8, 4));
    assert_eq!(code(&[8], Tolerance::Three, Code::Auto), (5, 3));
    assert_eq!(code(&[8], Tolerance::Auto, Code::Auto), (5, 2));

    let mut cluster = Cluster::settled(&[4; 3]);
    cluster.write();
    cluster.machines.code = EIGHT_AND_FOUR;
    cluster.settle();
    assert_eq!(cluster.stored_codes(), [(8, 4)]);
    cluster.go_away(&[HostId(1)]);
    assert_eq!(cluster.writable_codes().pop(), Some((4, 4)));
}

#[test]
fn the_disks_of_a_host_fill_evenly_and_no_move_crosses_a_limit() {
    let mut cluster = Cluster::settled(&[2; 3]);
    cluster.machines.add_disk(1);
    cluster.settle();
    let bytes = Bytes::new(&cluster.machines, |_| 5_000_000, vec![1_000_000_000; 7]);
    assert!(bytes.balance(&mut cluster.machines) > 0);
    let stored = bytes.stored(&cluster.machines);
    assert!(stored[6] * 5 >= stored[0].max(stored[1]) * 4, "{stored:?}");
    cluster.settle();
    cluster.assert_safe();
}

#[test]
fn a_fourth_machine_takes_three_of_four_equal_volumes_although_it_is_slightly_smaller() {
    let mut cluster = Cluster::settled(&[1; 3]);
    let old = cluster.machines.volumes.clone();
    let with_shards = old.iter().filter(|volume| volume.data_shards > 0);
    let with_data: Vec<u64> = with_shards.map(|volume| volume.volume.0.into()).take(4).collect();
    cluster.machines.add_host(1);
    cluster.settle();
    let size = |number| if with_data.contains(&number) { 15_000_000 } else { 0 };
    let bytes = Bytes::new(&cluster.machines, size, vec![1_000_000_000, 1_000_000_000, 1_000_000_000, 990_000_000]);
    assert_eq!(bytes.balance(&mut cluster.machines), 3);
    assert_eq!(bytes.stored(&cluster.machines), [45_000_000; 4]);
}

#[test]
fn the_capacity_counts_narrower_codes_and_says_what_is_left_over() {
    // Each disk has 1,200 bytes.
    let usable_and_unusable = |hosts: &[u64]| {
        let mut cluster = Cluster::settled(hosts);
        cluster.change(&cluster.hosts(), |disk| disk.space.as_mut().unwrap().free_bytes = 1200);
        let capacity = capacity(&cluster.machines.disks, cluster.machines.goal());
        (capacity.usable_bytes, capacity.unusable_bytes.values().sum::<u64>())
    };
    assert_eq!(usable_and_unusable(&[1]), (1200, 0));
    assert_eq!(usable_and_unusable(&[4]), (3200, 0));
    assert_eq!(usable_and_unusable(&[2, 2]), (1200, 2400), "the second host is idle");
    assert_eq!(usable_and_unusable(&[4; 4]), (12 * 1200, 0));
    assert_eq!(usable_and_unusable(&[7, 7, 2]), (9 * 1200, 0));
    assert_eq!(usable_and_unusable(&[7, 2, 2]), (4 * 1200, 5 * 1200));
}

#[test]
fn random_clusters_keep_the_invariants_through_random_events() {
    for seed in 1..=24 {
        eprintln!("seed {seed}");
        let mut state = mix64(seed);
        let mut below = |limit: usize| {
            state = mix64(state.wrapping_add(seed));
            (state % limit as u64) as usize
        };
        let hosts: Vec<u64> = (0..3 + below(5)).map(|_| 1 + below(3) as u64).collect();
        let setting = [Tolerance::Auto, Tolerance::Auto, Tolerance::One, Tolerance::Two, Tolerance::Three][below(5)];
        let code = [Code::Auto, Code::Auto, Code::Parity(3), Code::Shards { data: 4, parity: 2 }][below(4)];
        let mut cluster = Cluster::new(&hosts, setting, code);
        cluster.settle();
        for _ in 0..3 {
            cluster.write();
            let hosts = cluster.hosts();
            let host = hosts[below(hosts.len())];
            match below(5) {
                0 => cluster.add_host(1 + below(2) as u64, "zone-0"),
                1 => cluster.set_zones(),
                2 if hosts.len() > 3 => cluster.remove(host),
                3 if hosts.len() > 3 => {
                    cluster.go_away(&[host]);
                    cluster.remove(host);
                }
                _ => {
                    cluster.lose(&[host]);
                    cluster.bring_back(&[host]);
                }
            }
            cluster.settle();
            cluster.assert_safe();
        }
    }
}
