//! Clusters of many whole machines, whose disks share a process (docs/internals/testing.md).
//!
//! This checks that the calls of an idle machine do not grow with the cluster, that a lost machine is noticed and
//! repaired, and that the promises of the other scenarios hold in such a cluster. Nothing here is done for each call, and
//! the waits examine the cluster only a few times in a simulated second.

mod machine_loss;
mod progress;
mod settled_disks;
mod settled_records;
mod traffic;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use self::progress::{Progress, processor_time};
use self::traffic::Traffic;
use super::faults::AllowedFaults;
use super::world::World;
use super::{FAULT_TIME, Scenario, node_logs, number, run};
use crate::cluster::Cluster;
use crate::id::{GroupId, NodeId};
use crate::testing::own_process::in_own_process;
use crate::testing::simulate_in_this_process;

/// This seed has no accident, no spread buckets and no wrong clocks.
const SEED: u64 = 1;
/// With fewer machines, a cluster does not tolerate the loss of two.
const MACHINES_MIN: u64 = 6;
/// Leaders are handed over every five seconds, until each group has the planned one.
const LEADERS_STAY_FOR: Duration = Duration::from_secs(6);

#[derive(Clone, Copy)]
pub struct Machines {
    /// Disks are numbered from 1, machine by machine.
    pub disks_each: u64,
    /// Whether background work runs as often as on a server. Otherwise it runs every few seconds.
    pub has_default_intervals: bool,
}

#[test]
fn an_idle_machine_makes_no_more_calls_in_a_larger_cluster_and_its_loss_is_repaired() {
    in_own_process(|| {
        let window = Duration::from_secs(10);
        let small = simulate_in_this_process(SEED, async || {
            let world = idle_cluster(10, 2, 10).await;
            let calls = observe(&world, window).await.calls_per_machine_and_second();
            stop(&world).await;
            calls
        });
        simulate_in_this_process(SEED, async || {
            let world = idle_cluster(24, 2, 24).await;
            let large = observe(&world, window).await.calls_per_machine_and_second();
            assert!(small > 0.0 && large <= 2.0 * small, "{large} calls among 24 machines, and {small} among ten");
            let loss = machine_loss::lose_a_machine(&world).await;
            machine_loss::check_repair(&world, loss).await;
            stop(&world).await;
        });
    });
}

#[test]
fn whole_machines_keep_the_promises_under_random_faults() {
    in_own_process(|| {
        let scenario = Scenario {
            machines: Some(Machines { disks_each: 2, has_default_intervals: false }),
            // The disks of each process are fixed, so no disk joins or leaves.
            allowed: AllowedFaults { members: false, ..AllowedFaults::ALL },
            fault_time: FAULT_TIME,
            ..idle_scenario(12, 2, 3)
        };
        let ending = run(number("ONGGI_TEST_SEED").unwrap_or(SEED), scenario);
        assert!(ending.operations > 100, "{}", ending.operations);
    });
}

#[test]
#[ignore = "a measurement"]
fn work_of_an_idle_machine() {
    let machines = number("ONGGI_TEST_MACHINES").unwrap_or(10);
    let disks_each = number("ONGGI_TEST_DISKS").unwrap_or(12);
    let groups = u32::try_from(number("ONGGI_TEST_GROUPS").unwrap_or(10 * machines)).expect("a number of groups");
    let window = Duration::from_secs(number("ONGGI_TEST_SECONDS").unwrap_or(20));
    assert!(machines >= MACHINES_MIN && disks_each > 0, "this needs {MACHINES_MIN} machines, each with a disk");
    simulate_in_this_process(SEED, async || {
        let _journal = node_logs::begin();
        let world = idle_cluster(machines, disks_each, groups).await;
        observe(&world, window).await;
        let loss = machine_loss::lose_a_machine(&world).await;
        let placement = any_disk(&world).placement();
        if placement.volumes.values().any(|volume| volume.holders.len() as u64 >= machines) {
            println!("The erasure code needs every machine, so the full tolerance cannot return without a new one.");
        } else {
            machine_loss::check_repair(&world, loss).await;
        }
        stop(&world).await;
    });
}

fn idle_scenario(machines: u64, disks_each: u64, groups: u32) -> Scenario {
    Scenario {
        nodes: machines * disks_each,
        groups,
        machines: Some(Machines { disks_each, has_default_intervals: true }),
        allowed: AllowedFaults::NOTHING,
        fault_time: Duration::ZERO,
        ..Scenario::from_seed(SEED)
    }
}

/// Writes a settled cluster to the disks, starts them, and waits until every group has a leader.
pub async fn start_settled(world: &World, started_at: Instant) {
    let records = settled_records::plan(world);
    settled_disks::write(world, started_at, &records).await;
    drop(records);
    let disks = world.known();
    // The first disk of a machine has the system group. A disk that found no such disk in its process would read the
    // whole placement from another machine.
    first_disks(world).into_iter().for_each(|disk| world.start(disk));
    sleep(Duration::from_millis(100)).await;
    disks.iter().for_each(|disk| world.start(*disk));
    Progress::begin(world, "the start")
        .until(Duration::from_millis(100), || {
            let starting = world.nodes().values().filter(|node| node.up().is_none()).count();
            (starting > 0).then(|| format!("{starting} of {} disks are not up", disks.len()))
        })
        .await;
    let groups = any_disk(world).placement().groups.len();
    Progress::begin(world, "the elections")
        .until(Duration::from_millis(500), || {
            let led = leaders(world).len();
            (led < groups).then(|| format!("{led} of {groups} groups have a leader"))
        })
        .await;
}

/// Returns a cluster in which no leader changes, and whose status shows the full tolerance.
async fn idle_cluster(machines: u64, disks_each: u64, groups: u32) -> World {
    let world = World::bootstrap(SEED, idle_scenario(machines, disks_each, groups)).await;
    let cluster = any_disk(&world);
    let mut known = leaders(&world);
    let mut changed_at = Instant::now();
    Progress::begin(&world, "the wait for an idle cluster")
        .until(Duration::from_secs(1), || {
            let current = leaders(&world);
            let changed = current.iter().filter(|(group, leader)| known.get(*group) != Some(*leader)).count();
            if current != known {
                known = current;
                changed_at = Instant::now();
            }
            if changed_at.elapsed() < LEADERS_STAY_FOR {
                return Some(format!("leaders have changed lately, {changed} of them in the last second"));
            }
            lack_of_tolerance(&cluster)
        })
        .await;
    world
}

/// Counts the calls of an idle cluster for `window`, and prints them with the processor time.
async fn observe(world: &World, window: Duration) -> Traffic {
    let cluster = any_disk(world);
    let placement = cluster.placement();
    let before = traffic::Counters::read(world);
    let mut progress = Progress::begin(world, "the observation");
    let processor_before = processor_time();
    for second in 1..=window.as_secs() {
        sleep(Duration::from_secs(1)).await;
        progress.report(|| format!("{second} of {} seconds", window.as_secs()));
    }
    let processor = processor_time().zip(processor_before).map(|(after, before)| after - before);
    let traffic = Traffic::since(world, &before, window);
    let machines = first_disks(world).len();
    println!(
        "{machines} machines, {} disks, {} groups with the system group, {} volumes. For each machine and second:",
        placement.nodes.len(),
        placement.groups.len(),
        placement.volumes.len()
    );
    print!("{traffic}");
    if let Some(processor) = processor {
        println!("{:.2} ms of processor time", 1000.0 * processor.div_duration_f64(window) / machines as f64);
    }
    assert!(*cluster.placement() == *placement, "the cluster was not idle: its placement has changed");
    traffic
}

/// Returns why the cluster is not settled at its full tolerance, as this disk sees it.
fn lack_of_tolerance(cluster: &Cluster) -> Option<String> {
    let placement = cluster.placement();
    let groups = placement.groups.values().filter(|record| !record.is_settled()).count();
    let volumes = placement.volumes.values().filter(|record| !record.is_settled()).count();
    if groups + volumes > 0 {
        return Some(format!("{groups} groups and {volumes} volumes are moving"));
    }
    let safety = cluster.safety();
    let is_full =
        safety.hosts_may_fail >= safety.hosts_to_tolerate.max(1) && safety.disks_may_fail >= safety.disks_to_tolerate;
    (!is_full).then(|| format!("the status is {safety:?}"))
}

/// Returns a disk that leads each group, if there is one.
fn leaders(world: &World) -> BTreeMap<GroupId, NodeId> {
    let mut leaders = BTreeMap::new();
    for (disk, up) in world.up() {
        let led = up.cluster.groups().all().into_iter().filter(|group| group.leader_hint() == Some(disk));
        leaders.extend(led.map(|group| (group.id(), disk)));
    }
    leaders
}

/// Returns the first disk of each machine.
fn first_disks(world: &World) -> Vec<NodeId> {
    world.known().into_iter().filter(|disk| world.scenario().process_of(*disk)[0] == *disk).collect()
}

/// Returns the last disk that is up.
fn any_disk(world: &World) -> Cluster {
    world.nodes().values().rev().find_map(|node| node.up()).expect("a disk is up").cluster.clone()
}

async fn stop(world: &World) {
    join_all(world.up().iter().map(|(_, up)| up.cluster.stop())).await;
}
