//! Simulation: whole clusters on one thread, driven by a seed. Groups, metadata, placement, mover and data path are the
//! real code. Network, disks, databases and time are in memory. Clients use all nodes while faults are injected; then
//! all faults are repaired. The same seed gives the same run.
//!
//! A failed run prints its seed and the events before the failure. `ONGGI_TEST_SEED` repeats it, `ONGGI_TEST_SEEDS`
//! sets the number of runs (`make simulate`). docs/internals/testing.md lists what is checked.

mod bodies;
mod client;
pub(crate) mod clock;
mod damaged_databases;
mod domains;
mod failing_disks;
mod faults;
mod full_disks;
mod idle;
mod invariants;
mod key_ranges;
mod lasting_objects;
mod losses;
mod mirrors;
mod nine_machines;
mod node;
mod node_logs;
mod outages;
pub(crate) mod planted;
mod scale;
mod seeded_random;
mod tiers;
mod topologies;
mod world;
mod wrong_clocks;

use std::collections::BTreeSet;
use std::num::NonZero;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, available_parallelism};
use std::time::Duration;

use futures::future::OptionFuture;
use onggi_models::checker;
use onggi_storage_engine::env::simulated_disk::Crash;
use onggi_types::layout::Code;
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use self::client::{Client, Records};
use self::failing_disks::DiskFaults;
use self::faults::{AllowedFaults, inject_faults, shrink};
use self::node::Up;
use self::scale::Machines;
use self::tiers::TieredVersions;
use self::topologies::{TOPOLOGIES, Topology};
use self::world::World;
use self::wrong_clocks::LockedVersions;
use crate::id::NodeId;
use crate::peer::memory::Calls;
use crate::testing::own_process::{self, in_own_process};
use crate::testing::{self, simulate_in_this_process};

/// The seeds of `make test`, besides one for each of the first topologies. The first 24 have every plain cluster twice,
/// and the later ones add accidents and disk faults that those lack. `make soak` runs all seeds up to its limit.
const FIRST_SEEDS: RangeInclusive<u64> = 1..=24;
const FURTHER_SEEDS: [u64; 7] = [30, 31, 34, 45, 50, 59, 94];
/// From this seed on, every fourth seed runs the next topology. Otherwise it would repeat the three nodes of the seed
/// before it.
const FIRST_TOPOLOGY_SEED: u64 = 101;
const TOPOLOGY_EVERY: u64 = 4;
/// The seeds of the first three mirrors among the topologies, which `make test` runs too.
const MIRROR_SEEDS: [u64; 3] = [157, 161, 165];
const CLIENTS: u32 = 4;
const FAULT_TIME: Duration = Duration::from_secs(25);
/// These seeds inject faults for a shorter time than the others, so that more scenarios fit into a run.
const BRIEF_SEEDS: RangeInclusive<u64> = 41..=200;
const BRIEF_FAULT_TIME: Duration = Duration::from_secs(8);
/// After a node is lost, everything must be readable again within this time.
const LOSS_NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// Number of events before a failure that are printed.
const EVENTS_SHOWN: usize = 150;
const SEED_OF_ONE_RUN: &str = "ONGGI_SIMULATION_SEED";

/// Result of a run. Two results are equal only if everything happened in the same way.
#[derive(Debug, PartialEq, Eq)]
struct Ending {
    calls: Calls,
    operations: usize,
    events: Vec<String>,
}

#[derive(Clone, Copy)]
struct Scenario {
    nodes: u64,
    groups: u32,
    /// The nodes are the disks of one host.
    is_one_host: bool,
    /// The operator drains and removes nodes until the cluster refuses to let another one leave, or has three
    /// machines.
    shrinks: bool,
    /// The owners of a group are the spread buckets of one user with a quota, so that splits fall between them.
    has_spread_buckets: bool,
    disk_faults: Option<DiskFaults>,
    accident: Option<Accident>,
    /// The machines and zones of the nodes, in a run that loses whole failure domains.
    topology: Option<Topology>,
    /// Set if the disks of each machine share a process. Otherwise each disk is a process of its own.
    machines: Option<Machines>,
    code: Code,
    allowed: AllowedFaults,
    fault_time: Duration,
    planted: Option<planted::Fault>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Accident {
    /// The cluster grows to six nodes, and loses as many at once as the status allows.
    Losses,
    FullDisks,
    DamagedDatabases,
}

impl Scenario {
    fn from_seed(seed: u64) -> Self {
        let fault_time = if BRIEF_SEEDS.contains(&seed) { BRIEF_FAULT_TIME } else { FAULT_TIME };
        // Runs that shrink the cluster take six times as long as other runs, so they are rare.
        let shrinks = seed % 23 == 7;
        let nodes = if shrinks { [8, 6][(seed / 23 % 2) as usize] } else { [3, 3, 4, 6][(seed % 4) as usize] };
        let groups = 1 + (seed / 4 % 3) as u32;
        let is_one_host = seed.is_multiple_of(5);
        let allowed = AllowedFaults::ALL;
        let plain = Self {
            nodes,
            groups,
            is_one_host,
            shrinks,
            has_spread_buckets: seed % 7 >= 5,
            disk_faults: None,
            accident: None,
            topology: None,
            machines: None,
            code: Code::Auto,
            allowed,
            fault_time,
            planted: None,
        };
        if let Some(topology) = topology_of(seed) {
            return Self {
                nodes: topology.disks(),
                is_one_host: false,
                shrinks: false,
                topology: Some(topology),
                code: topology.code,
                // Other members would change what is promised.
                allowed: AllowedFaults { members: false, clocks: false, ..allowed },
                ..plain
            };
        }
        let with = |accident: Accident, allowed, sizes: [(u64, bool); 5]| {
            let (nodes, is_one_host) = sizes[(seed / 40 % 5) as usize];
            // The run with full disks measures space, which moving groups would change.
            let has_spread_buckets = plain.has_spread_buckets && accident != Accident::FullDisks;
            Self { nodes, is_one_host, has_spread_buckets, accident: Some(accident), allowed, ..plain }
        };
        let splits = AllowedFaults { groups: true, ranges: true, ..AllowedFaults::NOTHING };
        match seed % 40 {
            _ if shrinks => {}
            10 => return with(Accident::Losses, splits, [(1, true), (3, false), (4, true), (6, false), (6, true)]),
            20 => {
                return with(Accident::FullDisks, splits, [(2, true), (3, false), (4, true), (3, true), (6, true)]);
            }
            14 | 34 => {
                let allowed = AllowedFaults { members: false, disks: false, clocks: false, ..allowed };
                return with(
                    Accident::DamagedDatabases,
                    allowed,
                    [(3, false), (4, true), (4, false), (3, true), (6, false)],
                );
            }
            _ => {}
        }
        // Runs with disk faults take four times as long as other runs, so they are rare.
        if seed % 14 != 3 || shrinks {
            return plain;
        }
        let (nodes, is_one_host, code, disk_faults) = [
            (4, true, Code::Auto, DiskFaults::One),
            (6, false, Code::Auto, DiskFaults::Two),
            (3, false, Code::Auto, DiskFaults::One),
            (4, true, Code::Shards { data: 2, parity: 2 }, DiskFaults::One),
            (6, true, Code::Auto, DiskFaults::Two),
            (6, false, Code::Auto, DiskFaults::One),
            (4, true, Code::Auto, DiskFaults::Two),
        ][(seed / 14 % 7) as usize];
        // An operator who drains a disk while another one dies may lose data, and so does a second death among other faults.
        let allowed = match disk_faults {
            DiskFaults::One => AllowedFaults { members: false, ..allowed },
            DiskFaults::Two => splits,
        };
        Self { nodes, is_one_host, code, disk_faults: Some(disk_faults), allowed, fault_time: FAULT_TIME, ..plain }
    }

    /// Returns whether disks die for good, so that their data has to be rebuilt.
    fn loses_disks(&self) -> bool {
        let loses_machines = self.topology.is_some() || self.machines.is_some();
        self.disk_faults.is_some() || self.accident == Some(Accident::Losses) || loses_machines
    }

    /// Returns the disks of the process that has `node`, in ascending order.
    fn process_of(&self, node: NodeId) -> Vec<NodeId> {
        let disks = self.machines.map_or(1, |machines| machines.disks_each);
        let first = node.0 - (node.0 - 1) % disks;
        (first..first + disks).map(NodeId).collect()
    }
}

fn topology_of(seed: u64) -> Option<Topology> {
    let distance = seed.checked_sub(FIRST_TOPOLOGY_SEED)?;
    let topology = TOPOLOGIES[(distance / TOPOLOGY_EVERY) as usize % TOPOLOGIES.len()];
    distance.is_multiple_of(TOPOLOGY_EVERY).then_some(topology)
}

fn run(seed: u64, scenario: Scenario) -> Ending {
    // The world is kept outside the simulation so that its events can be printed if the run fails.
    let world: Arc<Mutex<Option<World>>> = Arc::default();
    let ending = catch_unwind(AssertUnwindSafe(|| {
        simulate_in_this_process(seed, async || simulate(seed, scenario, &world).await)
    }));
    ending.unwrap_or_else(|panic| {
        let events = world.lock().as_ref().map(World::events).unwrap_or_default();
        let shown = events.len().saturating_sub(EVENTS_SHOWN);
        println!("{}", events[shown..].join("\n"));
        resume_unwind(panic)
    })
}

async fn simulate(seed: u64, scenario: Scenario, shown: &Mutex<Option<World>>) -> Ending {
    let _journal = node_logs::begin();
    planted::plant(scenario.planted);
    let world = World::bootstrap(seed, scenario).await;
    *shown.lock() = Some(world.clone());
    let records = Records::new();
    let scenario_run = run_scenario(seed, scenario, &world, &records);
    tokio::select! {
        biased;
        () = invariants::watch(world.clone()) => {}
        () = scenario_run => {}
    }
    let history = records.history();
    if let Err(violation) = checker::check(&history) {
        panic!("{violation}");
    }
    records.check_pages(&history);
    let ending =
        Ending { calls: world.network().calls(), operations: history.operations.len(), events: world.events() };
    for (_, up) in world.up() {
        up.cluster.stop().await;
    }
    ending
}

/// Injects faults, repairs them, and waits until the cluster has converged.
async fn run_scenario(seed: u64, scenario: Scenario, world: &World, records: &Arc<Records>) {
    let client = |number| Client::new(seed, number, world.clone(), records.clone());
    let stop = CancellationToken::new();
    // A disk that flips bits may lose its last known time, which the other disks of a real host would have.
    let has_wrong_clocks = scenario.allowed.clocks && scenario.disk_faults.is_none() && seed % 3 == 2;
    let mut locked = if has_wrong_clocks { Some(LockedVersions::prepare(world).await) } else { None };
    let tiered = if tiers::has_tier(seed, scenario) { Some(TieredVersions::prepare(world).await) } else { None };
    let tiered = tiered.map(|tiered| tokio::spawn(tiered.run(stop.clone())));
    let mut clients: Vec<_> = (0..CLIENTS).map(|number| tokio::spawn(client(number).run(stop.clone()))).collect();
    if scenario.allowed.ranges {
        clients.push(tokio::spawn(client(CLIENTS + 2).rename_and_copy(stop.clone())));
        clients.push(tokio::spawn(key_ranges::split_and_merge(world.clone(), stop.clone())));
    }
    if scenario.shrinks {
        // Wait for three voters first. Before that, a single host would be allowed to remove all its disks but one.
        let has_three = |up: &Up| up.cluster.placement().groups.values().all(|group| group.target.len() >= 3);
        failing_disks::until(world, "groups have three voters", || world.up().iter().all(|(_, up)| has_three(up)))
            .await;
    }
    let shrinking = scenario.shrinks.then(|| tokio::spawn(shrink(world.clone())));
    let inject = async {
        if let Some(topology) = scenario.topology {
            let client = client(CLIENTS + 1);
            return match topology.mirror {
                Some(mirror) => mirrors::survive(world, scenario, topology, mirror, client, &stop).await,
                None => outages::survive(world, scenario, topology, client, &stop).await,
            };
        }
        let faults = inject_faults(world.clone(), scenario.allowed, scenario.fault_time);
        match scenario.accident {
            Some(Accident::Losses) => {
                futures::join!(losses::grow_and_lose(world, scenario, client(CLIENTS + 1)), faults);
                return;
            }
            Some(Accident::FullDisks) => {
                futures::join!(full_disks::fill_and_delete(world), faults);
            }
            Some(Accident::DamagedDatabases) => damaged_databases::during(world, faults).await,
            None => tokio::select! {
                biased;
                () = faults => {}
                Some(()) = OptionFuture::from(locked.as_mut().map(|locked| locked.run(scenario))) => {}
            },
        }
        world.heal().await;
    };
    match scenario.disk_faults {
        Some(faults) => failing_disks::during(world, faults, inject).await,
        None => inject.await,
    }
    if let Some(shrinking) = shrinking {
        resume_if_panicked(shrinking.await);
    }
    stop.cancel();
    for client in clients {
        resume_if_panicked(client.await);
    }
    let tiered = OptionFuture::from(tiered).await;
    let tiered = tiered.map(|ended| ended.unwrap_or_else(|error| resume_unwind(error.into_panic())));
    invariants::converge(world).await;
    if let Some(locked) = locked {
        locked.check().await;
    }
    for (_, up) in world.up() {
        client(CLIENTS).read_all(&up, Duration::ZERO).await;
        client(CLIENTS).read_divided_buckets(&up).await;
    }
    if let Some(tiered) = tiered {
        tiered.check().await;
        let (_, up) = world.up().swap_remove(0);
        client(CLIENTS).read_all(&up, Duration::ZERO).await;
    }
    if scenario.disk_faults.is_some() {
        failing_disks::check_nothing_is_damaged(world).await;
    }
    if scenario.shrinks {
        if faults::refill_needed_nodes(world).await {
            invariants::converge(world).await;
        }
        for (id, up) in world.up() {
            let safety = up.cluster.safety();
            assert!(safety.disks_may_fail > 0 && safety.domains_missing == 0, "node {}: {safety:?}", id.0);
        }
        for lost in world.known() {
            world.end(lost, Crash::Kill);
            let (_, other) = world.up().swap_remove(0);
            client(CLIENTS).read_all(&other, LOSS_NOTICED_WITHIN).await;
            world.start(lost);
            world.wait_until_up(lost).await;
        }
    }
}

/// Resumes the panic of a task, so that a failed check in the task fails the simulation.
fn resume_if_panicked(result: std::result::Result<(), JoinError>) {
    match result {
        Err(result) if result.is_panic() => resume_unwind(result.into_panic()),
        _ => {}
    }
}

/// Returns the result of a run in a process of its own.
fn run_in_subprocess(seed: u64) -> String {
    let stdout = own_process::run_test("simulation::one_run", SEED_OF_ONE_RUN, &seed.to_string());
    let stdout = stdout.unwrap_or_else(|output| panic!("{output}\nfailed with ONGGI_TEST_SEED={seed}"));
    stdout.lines().find(|line| line.starts_with("Ending")).expect("an ending").to_owned()
}

/// The entry point of the subprocess that `run_in_subprocess` starts. It does nothing in an ordinary test run.
#[test]
fn one_run() {
    if let Some(seed) = number(SEED_OF_ONE_RUN) {
        println!("\n{:?}", run(seed, Scenario::from_seed(seed)));
    }
}

#[test]
fn the_same_seed_ends_in_the_same_way() {
    for seed in [1, 2, 3] {
        let ends = [(); 2].map(|()| run_in_subprocess(seed));
        assert_eq!(ends[0], ends[1], "seed {seed}");
    }
}

#[test]
fn the_seeds_of_mirrors_run_mirrors() {
    for seed in MIRROR_SEEDS {
        assert!(topology_of(seed).is_some_and(|topology| topology.mirror.is_some()), "seed {seed}");
    }
}

#[test]
fn without_trouble_everything_is_answered() {
    in_own_process(|| {
        let ending = run(
            1,
            Scenario {
                nodes: 3,
                groups: 2,
                allowed: AllowedFaults::NOTHING,
                fault_time: FAULT_TIME,
                ..Scenario::from_seed(1)
            },
        );
        assert!(ending.operations > 100, "{}", ending.operations);
        assert!(!ending.events.iter().any(|event| event.contains("Unknown")), "{:#?}", ending.events);
    });
}

#[test]
fn a_disk_that_is_marked_failed_is_rebuilt_at_once_and_a_silent_one_later() {
    for is_marked_failed in [true, false] {
        testing::simulate(3, async || {
            failing_disks::check_begin_of_rebuild(Scenario::from_seed(3), is_marked_failed).await
        });
    }
}

#[test]
fn whatever_happens_nothing_acknowledged_is_lost_and_all_is_well_in_the_end() {
    let chosen = (number("ONGGI_TEST_SEED"), number("ONGGI_TEST_SEEDS"));
    let seeds: Vec<u64> = match chosen {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => (1..=count).collect(),
        (None, None) => {
            // The long runs come first, so that no processor waits for one of them in the end.
            let of_topologies = (0..topologies::IN_SHORT_RUN).map(|index| FIRST_TOPOLOGY_SEED + index * TOPOLOGY_EVERY);
            of_topologies.chain(MIRROR_SEEDS).chain(FURTHER_SEEDS).chain(FIRST_SEEDS).collect()
        }
    };
    let next = AtomicUsize::new(0);
    let missed = Mutex::new(BTreeSet::from_iter(key_ranges::MILESTONES.into_iter().chain(tiers::MILESTONES)));
    let processors = available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let ending = run_in_subprocess(*seed);
                    missed.lock().retain(|milestone| !ending.contains(*milestone));
                }
            });
        }
    });
    let missed = missed.into_inner();
    assert!(chosen != (None, None) || missed.is_empty(), "none of the default seeds has these events: {missed:?}");
    println!("{} seeds passed", seeds.len());
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}
