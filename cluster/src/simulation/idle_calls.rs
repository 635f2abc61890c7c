//! Measures the calls that a machine of an idle cluster makes to other machines, by method. docs/internals/scale.md
//! says how to run it, and how its figures differ from those of a server.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::faults::AllowedFaults;
use super::topologies::{TOPOLOGIES, Topology};
use super::world::World;
use super::{Scenario, invariants, number};
use crate::id::NodeId;
use crate::peer::Method;
use crate::peer::memory::Calls;
use crate::testing;

const SEED: u64 = 1;
/// Disk ids and join tokens of the simulation are made from one byte of the node's number.
const DISKS_MAX: u64 = 255;
/// Lets the planner begin its moves, because a cluster without targets also counts as converged.
const WARM_UP: Duration = Duration::from_secs(60);
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Traffic {
    calls: u64,
    request_bytes: u64,
}

#[test]
#[ignore = "a measurement"]
fn calls_of_an_idle_machine() {
    let machines = number("ONGGI_TEST_MACHINES").unwrap_or(3);
    let disks_per_machine = number("ONGGI_TEST_DISKS").unwrap_or(4);
    let groups = u32::try_from(number("ONGGI_TEST_GROUPS").unwrap_or(8)).expect("a number of groups");
    let nodes = machines * disks_per_machine;
    assert!((1..=DISKS_MAX).contains(&nodes), "the simulation has 1 to {DISKS_MAX} disks, not {nodes}");
    let topology = Topology { machines: vec![disks_per_machine; machines as usize].leak(), ..TOPOLOGIES[0] };
    let scenario = Scenario {
        nodes,
        groups,
        topology: Some(topology),
        allowed: AllowedFaults::NOTHING,
        ..Scenario::from_seed(SEED)
    };
    let traffic = testing::simulate(SEED, async || {
        let world = World::bootstrap(SEED, scenario).await;
        sleep(WARM_UP).await;
        invariants::converge(&world).await;
        let before = world.network().calls();
        sleep(WINDOW).await;
        let after = world.network().calls();
        for (_, up) in world.up() {
            up.cluster.stop().await;
        }
        traffic_between_machines(&before, &after, disks_per_machine)
    });

    let rate = |count: u64| count as f64 / machines as f64 / WINDOW.as_secs_f64();
    println!("{machines} machines with {disks_per_machine} disks each, {groups} groups; for each machine and second:");
    for (method, sum) in &traffic {
        println!("{:>10.1} calls {:>10.0} bytes of requests  {method:?}", rate(sum.calls), rate(sum.request_bytes));
    }
    println!("{:>10.1} calls in all, without pings", rate(traffic.values().map(|sum| sum.calls).sum()));
}

fn traffic_between_machines(before: &Calls, after: &Calls, disks_per_machine: u64) -> BTreeMap<Method, Traffic> {
    // Disks are numbered from 1, machine by machine.
    let machine_of = |node: NodeId| (node.0 - 1) / disks_per_machine;
    let mut traffic: BTreeMap<Method, Traffic> = BTreeMap::new();
    for (&(from, to, method), &(calls, bytes)) in after {
        let (calls_before, bytes_before) = before.get(&(from, to, method)).copied().unwrap_or_default();
        if machine_of(from) != machine_of(to) && calls > calls_before {
            let sum = traffic.entry(Method(method)).or_default();
            sum.calls += calls - calls_before;
            sum.request_bytes += bytes - bytes_before;
        }
    }
    traffic
}
