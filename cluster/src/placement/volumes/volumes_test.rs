//! Tests the volume planner: machines gain disks, disks fail and return, and each plan is carried out.

use std::collections::{BTreeMap, BTreeSet};

mod balancing;
mod clusters;
mod kinds;
mod mirrors;
mod model;
mod recoding;
mod tiers;

use onggi_types::layout::Code;

use super::{DiskView, VolumeGoal, VolumeStep, balance, home_host, steps, takes_new_blobs, volumes_to_measure};
use crate::client::placement::Placement;
use crate::data::DiskSpace;
use crate::id::{HostId, NodeId, VolumeId};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{self, HOSTS_MIN, NodeRecord};
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::metadata::volume::{LEVEL_3_PARITY_SHARDS_MAX, VolumeRecord, domains_needed, newcomers};
use crate::placement::planner::{NodeState, NodeView, member_hosts};

struct Machines {
    disks: Vec<DiskView>,
    volumes: Vec<VolumeRecord>,
    code: Code,
    failures: usize,
    /// The tolerance of format level 4. Without it, the layouts are those of level 3.
    recorded: Option<FailureTolerance>,
}

impl Machines {
    /// Creates one host for each item of `hosts`, which gives its number of disks.
    fn new(hosts: &[u64]) -> Self {
        let mut machines =
            Self { disks: Vec::new(), volumes: Vec::new(), code: Code::Auto, failures: 1, recorded: None };
        hosts.iter().for_each(|disks| machines.add_host(*disks));
        machines
    }

    fn add_host(&mut self, disks: u64) {
        let host = self.disks.len() as u64 + 1;
        (0..disks).for_each(|_| self.add_disk(host));
    }

    fn add_disk(&mut self, host: u64) {
        let node = NodeId(self.disks.len() as u64 + 1);
        let host = HostId(host);
        let zone = String::new();
        let state = NodeState::Active;
        let space = Some(DiskSpace {
            free_bytes: 100,
            used_bytes: 0,
            total_bytes: 100,
            takes_objects: true,
            incoming: Default::default(),
        });
        self.disks.push(DiskView {
            node: NodeView {
                node,
                host,
                zone,
                weight: 100,
                state,
                up: true,
                role: Default::default(),
                lacks_space: false,
            },
            is_away: false,
            space,
        });
    }

    fn disk(&mut self, node: u64) -> &mut DiskView {
        &mut self.disks[node as usize - 1]
    }

    /// Carries out a plan, and checks that there is nothing left to do. Returns how many replicas and shards were
    /// placed.
    fn settle(&mut self) -> usize {
        // Volumes with copies and with shards are created one after the other.
        let given = self.carry_out() + self.carry_out();
        assert_eq!(self.carry_out(), 0, "a plan that was carried out changes nothing");
        given
    }

    fn goal(&self) -> VolumeGoal {
        let nodes: Vec<NodeView> = self.disks.iter().map(|disk| disk.node.clone()).collect();
        let held = self.volumes.iter().map(|volume| volume.target.as_slice());
        let of_level_3 = FailureTolerance::from_failures(self.failures as u16, member_hosts(&nodes) >= HOSTS_MIN);
        // At level 4, the groups leave a drained host without waiting for the volumes.
        let may_be_home = |view: &&NodeView| self.recorded.is_none() || view.state == NodeState::Active;
        let homes: Vec<NodeView> = nodes.iter().filter(may_be_home).cloned().collect();
        VolumeGoal {
            home: home_host(&homes, held).unwrap_or(HostId(1)),
            code: self.code,
            tolerance: self.recorded.unwrap_or(of_level_3),
            has_domain_layouts: self.recorded.is_some(),
        }
    }

    fn placement(&self) -> Placement {
        let mut placement = Placement::single_node(PartitionMap::even(1), NodeId(1));
        placement.nodes = self.disks.iter().map(|disk| (disk.node.node, record_of(&disk.node))).collect();
        placement.volumes = self.volumes.iter().map(|volume| (volume.volume, volume.clone())).collect();
        let metadata_disks = self.disks.iter().filter(|disk| disk.node.role.is_metadata_only);
        placement.roles = metadata_disks.map(|disk| (disk.node.node, disk.node.role)).collect();
        placement.failures_to_tolerate = self.failures;
        placement.domain_tolerance = self.recorded;
        placement
    }

    fn carry_out(&mut self) -> usize {
        let mut given = 0;
        for step in steps(&self.disks, self.goal(), &self.volumes) {
            match step {
                VolumeStep::Create { data_shards, holders: created } => {
                    for holders in created {
                        let volume = VolumeId(self.volumes.len() as u32 + 1);
                        given += holders.len();
                        self.volumes.push(VolumeRecord::settled(volume, holders, data_shards));
                    }
                }
                VolumeStep::SetTarget { volume, target, expected_step } => {
                    let record = &mut self.volumes[volume.0 as usize - 1];
                    assert_eq!(record.step, expected_step);
                    given += newcomers(&record.holders, &target, record.data_shards > 0).count();
                    *record = VolumeRecord { holders: target.clone(), target, step: record.step + 1, ..record.clone() };
                }
            }
        }
        given
    }

    fn replicated_volumes(&self) -> impl Iterator<Item = &VolumeRecord> {
        self.volumes.iter().filter(|volume| volume.data_shards == 0)
    }

    /// Returns the number of volumes for each number of data shards.
    fn shards(&self) -> BTreeMap<u16, usize> {
        let mut shards = BTreeMap::new();
        self.volumes.iter().for_each(|volume| *shards.entry(volume.data_shards).or_default() += 1);
        shards
    }

    /// Returns, for each erasure-coded volume, its number of shards on each host in descending order. Checks that a
    /// disk has two shards only if its host has no other disk.
    fn shards_per_host(&self) -> Vec<Vec<usize>> {
        let of_volume = |volume: &VolumeRecord| {
            let mut hosts: BTreeMap<HostId, Vec<NodeId>> = BTreeMap::new();
            for node in &volume.holders {
                hosts.entry(self.disks[node.0 as usize - 1].node.host).or_default().push(*node);
            }
            for (host, nodes) in &hosts {
                let disks =
                    self.disks.iter().filter(|disk| disk.node.host == *host && disk.node.takes_replicas()).count();
                let distinct = nodes.iter().collect::<BTreeSet<_>>().len();
                assert!(distinct >= nodes.len().min(disks), "{volume:?}");
            }
            let mut crowds: Vec<usize> = hosts.into_values().map(|nodes| nodes.len()).collect();
            crowds.sort_unstable_by(|one, other| other.cmp(one));
            crowds
        };
        self.volumes.iter().filter(|volume| volume.data_shards > 0).map(of_volume).collect()
    }

    /// Returns the number of copies on each disk.
    fn counts(&self) -> Vec<usize> {
        let mut counts: BTreeMap<NodeId, usize> = self.disks.iter().map(|disk| (disk.node.node, 0)).collect();
        for node in self.replicated_volumes().flat_map(|volume| &volume.holders) {
            *counts.get_mut(node).expect("is known") += 1;
        }
        counts.into_values().collect()
    }

    /// Returns the minimum number of hosts, and of disks, over which a volume is spread.
    fn spread(&self) -> (usize, usize) {
        let hosts_of = |volume: &VolumeRecord| {
            let hosts = volume.holders.iter().map(|node| self.disks[node.0 as usize - 1].node.host);
            hosts.collect::<std::collections::BTreeSet<_>>().len()
        };
        let hosts = self.replicated_volumes().map(hosts_of).min().unwrap_or(0);
        (hosts, self.replicated_volumes().map(|volume| volume.holders.len()).min().unwrap_or(0))
    }
}

#[test]
fn one_machine_grows_from_one_disk_to_four() {
    let mut machines = Machines::new(&[1]);
    machines.settle();
    assert_eq!((machines.volumes.len(), machines.counts(), machines.spread()), (32, vec![32], (1, 1)));
    machines.add_disk(1);
    assert_eq!(machines.settle(), 32, "everything gets a second copy");
    assert_eq!((machines.counts(), machines.spread()), (vec![32, 32], (1, 2)));
    machines.add_disk(1);
    machines.add_disk(1);
    machines.settle();
    assert_eq!(
        (machines.shards(), machines.counts(), machines.spread()),
        ([(0, 64), (2, 43)].into(), vec![32; 4], (1, 2))
    );
}

#[test]
fn the_first_volumes_do_not_wait_for_one_of_three_hosts() {
    let mut machines = Machines::new(&[1, 1, 1]);
    machines.disk(2).is_away = true;
    machines.disk(3).is_away = true;
    assert_eq!(machines.settle(), 0, "one copy is too few");
    machines.disk(2).is_away = false;
    machines.settle();
    assert_eq!(machines.spread(), (2, 2));
    machines.disk(3).is_away = false;
    machines.settle();
    assert_eq!(machines.spread(), (3, 3));
}

#[test]
fn a_lost_disk_is_rebuilt_on_all_others() {
    let mut machines = Machines::new(&[6]);
    machines.settle();
    machines.disk(2).node.up = false;
    machines.settle();
    let counts = machines.counts();
    assert!(counts[1] == 0 && counts.iter().enumerate().all(|(disk, count)| disk == 1 || (36..=41).contains(count)));
    // All other disks are lost at once. There is no source to copy from, so nothing moves.
    let before = machines.volumes.clone();
    machines.disks.iter_mut().for_each(|disk| disk.node.up = false);
    assert_eq!((machines.settle(), &machines.volumes), (0, &before));
}

#[test]
fn shards_move_one_by_one_and_stay_in_order() {
    let mut machines = Machines::new(&[6]);
    machines.settle();
    assert_eq!(machines.shards(), [(0, 96), (3, 39)].into(), "five of six disks have a shard");
    let before = machines.volumes.clone();
    machines.disk(2).node.up = false;
    machines.settle();
    for (now, before) in machines.volumes.iter().zip(&before).filter(|(now, _)| now.data_shards > 0) {
        let moved = now.holders.iter().zip(&before.holders).filter(|(now, before)| now != before).count();
        assert_eq!(
            (moved, now.holders.contains(&NodeId(2))),
            (usize::from(before.holders.contains(&NodeId(2))), false)
        );
    }
    // Three disks can hold five shards, but two disks only four, so the fifth shard stays on the lost disk.
    for (lost, waiting) in [(1, 0), (3, 0), (4, 1)] {
        machines.disk(lost).node.up = false;
        machines.settle();
        for volume in machines.volumes.iter().filter(|volume| volume.data_shards == 3) {
            let on_lost = volume.holders.iter().filter(|node| !machines.disks[node.0 as usize - 1].node.up).count();
            assert_eq!(on_lost, waiting, "{volume:?}");
        }
    }
}

#[test]
fn the_operator_sets_the_code_where_there_are_enough_disks() {
    let codes = |disks, code| {
        let mut machines = Machines { code, ..Machines::new(&[disks]) };
        machines.settle();
        let codes = machines.volumes.iter().map(|volume| (volume.data_shards, volume.parity_shards()));
        codes.filter(|code| *code != (0, 0)).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>()
    };
    assert_eq!([3, 4, 5, 6].map(|disks| codes(disks, Code::Auto)), [vec![], vec![(2, 1)], vec![(2, 1)], vec![(3, 2)]]);
    assert_eq!(codes(4, Code::Shards { data: 2, parity: 2 }), [(2, 2)]);
    assert_eq!(codes(6, Code::Shards { data: 4, parity: 2 }), [(4, 2)]);
    assert_eq!(codes(12, Code::Copies), []);
    assert_eq!(codes(6, Code::Shards { data: 5, parity: 2 }), [(3, 2)], "seven shards need seven disks");
    assert_eq!(codes(12, Code::Shards { data: 8, parity: 4 }), [(8, 2)], "level 3 knows two parity shards");
    assert_eq!(codes(12, Code::Shards { data: 10, parity: 2 }), [(8, 2)], "and eight data shards");
}

#[test]
fn a_single_parity_shard_never_shares_a_disk_and_is_not_enough_for_hosts() {
    let mut machines = Machines::new(&[4]);
    machines.settle();
    assert_eq!(domains_needed(&machines.volumes), 3);
    for (lost, waiting) in [(1, 0), (2, 1)] {
        machines.disk(lost).node.up = false;
        machines.settle();
        for volume in machines.volumes.iter().filter(|volume| volume.data_shards > 0) {
            let on_lost = volume.holders.iter().filter(|node| node.0 <= lost).count();
            assert_eq!((on_lost, volume.holders.iter().collect::<BTreeSet<_>>().len()), (waiting, 3), "{volume:?}");
        }
    }
    (0..3).for_each(|_| machines.add_host(1));
    machines.settle();
    assert!(machines.shards_per_host().iter().all(|crowd| crowd == &[1, 1, 1]), "{:?}", machines.shards_per_host());
    assert_eq!(codes_of_new_blobs(&machines).into_keys().collect::<Vec<_>>(), [0], "four hosts get three copies");
}

#[test]
fn a_cluster_shrinks_to_half_its_shards_and_any_host_may_still_be_lost() {
    for (hosts, disks) in [(12, 1), (11, 1), (9, 2), (8, 1), (7, 1), (6, 3)] {
        let mut machines = Machines::new(&vec![disks; hosts]);
        machines.settle();
        let shards = usize::from(*machines.shards().keys().last().expect("has volumes")) + LEVEL_3_PARITY_SHARDS_MAX;
        let least = domains_needed(&machines.volumes);
        assert_eq!(least, shards.div_ceil(2));
        for left in (least..hosts).rev() {
            let leaves = |disk: &&mut DiskView| disk.node.host.0 == left as u64 * disks + 1;
            machines.disks.iter_mut().filter(leaves).for_each(|disk| disk.node.state = NodeState::Draining);
            machines.settle();
            for disk in machines.disks.iter_mut().filter(leaves) {
                assert!(!machines.volumes.iter().any(|volume| volume.holders.contains(&disk.node.node)), "{disk:?}");
                disk.node.state = NodeState::Removed;
            }
            machines.settle();
            for (crowd, volume) in
                machines.shards_per_host().iter().zip(machines.volumes.iter().filter(|volume| volume.data_shards > 0))
            {
                let width = volume.holders.len();
                let doubled = crowd.iter().filter(|shards| **shards == 2).count();
                assert_eq!(
                    (crowd[0] <= 2, doubled),
                    (true, width.saturating_sub(left)),
                    "{left} of {hosts}: {volume:?}"
                );
            }
            // Shards move from full disks to emptier ones, without reducing the fault tolerance of any volume.
            let usable_bytes = (0..hosts as u64 * disks).map(|disk| 1_000_000_000 * (2 + disk % 2)).collect();
            let before = machines.shards_per_host();
            Bytes::new(&machines, |_| 1_000_000, usable_bytes).balance(&mut machines);
            assert_eq!((machines.shards_per_host(), machines.settle()), (before, 0));
        }
        // New hosts take over shards from the existing hosts.
        (least..hosts).for_each(|_| machines.add_host(disks));
        machines.settle();
        assert!(
            machines.shards_per_host().iter().all(|crowd| crowd[0] == 1),
            "{hosts}: {:?}",
            machines.shards_per_host()
        );
    }
}

#[test]
fn shards_on_the_disks_of_one_host_spread_over_further_hosts() {
    let mut machines = Machines::new(&[8]);
    machines.settle();
    for (hosts, expected) in [(2, vec![7]), (3, vec![3, 2, 2]), (4, vec![2, 2, 2, 1]), (5, vec![2, 2, 1, 1, 1])] {
        machines.add_host(2);
        machines.settle();
        let crowds = machines.shards_per_host().into_iter().filter(|crowd| crowd.iter().sum::<usize>() == 7);
        assert!(crowds.into_iter().all(|crowd| crowd == expected), "{hosts} hosts: {:?}", machines.shards_per_host());
    }
}

#[test]
fn volumes_with_two_shards_on_a_host_take_no_new_blobs() {
    let mut machines = Machines::new(&[1; 8]);
    machines.settle();
    assert_eq!(codes_of_new_blobs(&machines), [(0, 86), (5, 37)].into());
    for node in [7, 8] {
        machines.disk(node).node.state = NodeState::Removed;
    }
    machines.settle();
    assert_eq!(codes_of_new_blobs(&machines), [(0, 86), (3, 39)].into(), "there are as many with fewer shards");
    machines.add_host(1);
    machines.add_host(1);
    machines.settle();
    assert_eq!(codes_of_new_blobs(&machines), [(0, 86), (3, 39), (5, 37)].into());
}

/// Returns how many volumes take new blobs, by their number of data shards.
fn codes_of_new_blobs(machines: &Machines) -> BTreeMap<u16, usize> {
    let placement = machines.placement();
    let takes = takes_new_blobs(&placement);
    let mut shards = BTreeMap::<u16, usize>::new();
    let taking = machines.volumes.iter().filter(|volume| takes(volume));
    taking.for_each(|volume| *shards.entry(volume.data_shards).or_default() += 1);
    shards
}

fn record_of(view: &NodeView) -> NodeRecord {
    NodeRecord {
        host: view.host,
        zone: view.zone.clone(),
        weight: view.weight,
        state: match view.state {
            NodeState::Removed => membership::NodeState::Removed,
            _ => membership::NodeState::Active,
        },
        ..crate::testing::node_record(view.node)
    }
}

#[test]
fn with_two_disks_the_lost_one_is_waited_for_and_new_data_has_one_copy() {
    let mut machines = Machines::new(&[2]);
    machines.settle();
    machines.disk(1).is_away = true;
    assert_eq!((machines.settle(), machines.counts()), (32, vec![32, 64]), "at once");
    machines.disk(1).node.up = false;
    assert_eq!((machines.settle(), machines.counts()), (0, vec![32, 64]));
    machines.add_disk(1);
    machines.settle();
    assert_eq!((machines.counts()[0], machines.spread()), (0, (1, 2)), "a new disk takes its place");
}

#[test]
fn one_of_two_disks_can_be_emptied_while_the_other_one_answers() {
    let mut machines = Machines::new(&[2]);
    machines.settle();
    machines.disk(1).node.state = NodeState::Draining;
    machines.disk(2).is_away = true;
    machines.settle();
    assert_eq!(machines.counts(), [32, 32]);
    machines.disk(2).is_away = false;
    machines.settle();
    assert_eq!(machines.counts(), [0, 32]);
}

#[test]
fn a_volume_with_five_copies_lets_hosts_leave() {
    let mut machines = Machines::new(&[1; 5]);
    machines.volumes.push(VolumeRecord::settled(VolumeId(1), (1..=5).map(NodeId).collect(), 0));
    machines.disk(2).node.state = NodeState::Draining;
    machines.settle();
    assert_eq!(machines.volumes[0].holders, [1, 3, 4, 5].map(NodeId));
}

#[test]
fn a_third_host_spreads_everything_over_hosts() {
    let mut machines = Machines::new(&[2, 2]);
    machines.settle();
    assert_eq!(machines.counts(), [32, 32, 0, 0], "the second host waits for the third");
    machines.add_host(2);
    machines.settle();
    assert_eq!(machines.spread(), (3, 3));
    let counts = machines.counts();
    assert!(counts.iter().all(|count| (28..=40).contains(count)), "{counts:?}");
    // A disk is lost: its copies go to the other disk of the host. Then the host is lost, and nothing moves.
    machines.disk(6).node.up = false;
    machines.settle();
    assert_eq!((machines.counts()[5], machines.spread()), (0, (3, 3)));
    machines.disk(5).node.up = false;
    assert_eq!(machines.settle(), 0);
}

#[test]
fn a_draining_disk_is_emptied_and_a_full_one_gets_nothing() {
    let mut machines = Machines::new(&[4]);
    machines.disk(4).space = Some(DiskSpace {
        free_bytes: 0,
        used_bytes: 100,
        total_bytes: 100,
        takes_objects: false,
        incoming: Default::default(),
    });
    machines.settle();
    assert_eq!(machines.counts()[3], 0);
    machines.disk(1).node.state = NodeState::Draining;
    machines.settle();
    let counts = machines.counts();
    assert_eq!((counts[0], counts[3], machines.spread()), (0, 0, (1, 2)));
}

#[test]
fn nodes_that_are_declared_lost_leave_their_placements_first() {
    let mut machines = Machines::new(&[1, 1, 1]);
    machines.settle();
    for node in [1, 2] {
        let disk = machines.disk(node);
        (disk.node.state, disk.is_away) = (NodeState::Draining, true);
    }
    machines.carry_out();
    assert_eq!(machines.counts(), [0, 0, 32], "what is left can be copied");
    machines.add_host(1);
    machines.add_host(1);
    machines.carry_out();
    assert_eq!(machines.spread(), (3, 3));
}

#[test]
fn second_copies_leave_space_for_new_data() {
    let mut machines = Machines::new(&[1]);
    machines.settle();
    machines.add_disk(1);
    machines.disk(2).space = Some(DiskSpace {
        free_bytes: 20,
        used_bytes: 80,
        total_bytes: 100,
        takes_objects: true,
        incoming: Default::default(),
    });
    machines.settle();
    assert_eq!(machines.volumes.iter().filter(|volume| volume.holders.len() > 1).count(), 0);
    machines.disk(2).space = Some(DiskSpace {
        free_bytes: 40,
        used_bytes: 60,
        total_bytes: 100,
        takes_objects: true,
        incoming: Default::default(),
    });
    machines.settle();
    assert_eq!(machines.spread(), (1, 2));
}

/// The sizes of the volumes, for simulating moves until the disks are equally full.
struct Bytes {
    sizes: BTreeMap<VolumeId, u64>,
    /// The bytes of each disk that volumes can use.
    usable_bytes: Vec<u64>,
    /// Whether the disks are directories of one file system.
    is_one_file_system: bool,
}

impl Bytes {
    fn new(machines: &Machines, size: impl Fn(u64) -> u64, usable_bytes: Vec<u64>) -> Self {
        let sizes = machines.volumes.iter().map(|volume| (volume.volume, size(volume.volume.0.into()))).collect();
        Self { sizes, usable_bytes, is_one_file_system: false }
    }

    /// Carries out all moves, and returns how many there were.
    fn balance(&self, machines: &mut Machines) -> usize {
        let mut moves = 0;
        for _ in 0..1000 {
            let steps = self.steps(machines);
            if steps.is_empty() {
                return moves;
            }
            let mut pairs = std::collections::BTreeSet::new();
            moves += steps.len();
            for step in steps {
                let VolumeStep::SetTarget { volume, target, expected_step } = step else { panic!("{step:?}") };
                let record = &mut machines.volumes[volume.0 as usize - 1];
                assert_eq!(record.step, expected_step);
                let moved = target.iter().zip(&record.holders).filter(|(now, before)| now != before);
                let moved: Vec<_> = moved.map(|(now, before)| (*now, *before)).collect();
                assert_eq!(moved.len(), 1, "all others keep their shards");
                pairs.extend(moved);
                assert!(pairs.len() <= machines.disks.len() / 2, "a disk gives to one other at a time");
                *record = VolumeRecord { holders: target.clone(), target, step: record.step + 1, ..record.clone() };
            }
        }
        panic!("the moves do not end");
    }

    fn steps(&self, machines: &Machines) -> Vec<VolumeStep> {
        let mut disks = machines.disks.clone();
        let stored = self.stored(machines);
        let all: u64 = stored.iter().sum();
        for ((disk, usable_bytes), stored) in disks.iter_mut().zip(&self.usable_bytes).zip(stored) {
            // Chunks that have not been freed yet still use disk space, which must not affect the plan.
            let used_bytes = if self.is_one_file_system { stored } else { stored.midpoint(*usable_bytes) };
            let free_bytes = usable_bytes.saturating_sub(if self.is_one_file_system { all } else { used_bytes });
            let total_bytes = 2 * usable_bytes;
            disk.space = Some(DiskSpace {
                free_bytes,
                used_bytes,
                total_bytes,
                takes_objects: free_bytes > 0,
                incoming: Default::default(),
            });
        }
        balance(&disks, machines.goal(), &machines.volumes, &self.sizes)
    }

    /// Returns the bytes that the volumes store on each disk.
    fn stored(&self, machines: &Machines) -> Vec<u64> {
        let stored = |disk: &DiskView| {
            let here = machines.volumes.iter().filter(|volume| volume.holders.contains(&disk.node.node));
            here.map(|volume| self.sizes.get(&volume.volume).copied().unwrap_or(0)).sum()
        };
        machines.disks.iter().map(stored).collect()
    }

    /// Returns how full each disk is, in thousandths.
    fn fills(&self, machines: &Machines) -> Vec<u64> {
        self.stored(machines).iter().zip(&self.usable_bytes).map(|(stored, usable)| stored * 1000 / usable).collect()
    }

    fn assert_equal(&self, machines: &Machines) {
        let fills = self.fills(machines);
        let least = fills.iter().min().unwrap();
        let most = fills.iter().max().unwrap();
        assert!((most - least) * 10 <= *most, "{fills:?}");
    }
}

#[test]
fn everything_moves_to_the_other_host_if_the_groups_do() {
    let groups: [&[NodeId]; 3] = [&[NodeId(1)], &[NodeId(3)], &[NodeId(3)]];
    let machines = Machines::new(&[2, 2]);
    let nodes: Vec<NodeView> = machines.disks.iter().map(|disk| disk.node.clone()).collect();
    assert_eq!(home_host(&nodes, groups.into_iter()), Some(HostId(3)));
    assert_eq!(home_host(&nodes, std::iter::empty()), None);
}
