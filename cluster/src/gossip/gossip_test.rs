//! Tests gossip between machines of two disks on the simulated network, in simulated time.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::table::REPORT_AGE_MAX;
use super::*;
use crate::client::placement::{Placement, PlacementPublisher};
use crate::data::Incoming;
use crate::id::HostId;
use crate::metadata::membership::NodeRecord;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{Handlers, Method};
use crate::testing::{node_record, simulate};

/// Long enough for a report to reach all machines, and for the last report of a lost machine to expire.
const NOTICED: Duration = REPORT_AGE_MAX.saturating_add(Duration::from_secs(2));

struct Machines {
    network: Network,
    placement: PlacementView,
    each: Vec<Machine>,
}

struct Machine {
    gossip: Gossip,
    disks: Vec<Arc<LocalDisk>>,
    free_bytes: Arc<AtomicU64>,
    jobs: Vec<JoinHandle<()>>,
}

fn disks_of(machine: usize) -> [NodeId; 2] {
    [1, 2].map(|disk| NodeId(2 * machine as u64 + disk))
}

impl Machines {
    async fn start(count: usize) -> Self {
        let delay = Duration::from_millis(1)..=Duration::from_millis(5);
        let network = Network::new(NetworkOptions { delay, ..NetworkOptions::default() });
        let mut placement = Placement::unknown();
        for machine in 0..count {
            for node in disks_of(machine) {
                placement.nodes.insert(node, NodeRecord { host: HostId(machine as u64), ..node_record(node) });
            }
        }
        let mut machines = Self { network, placement: PlacementPublisher::new(placement).1, each: Vec::new() };
        machines.each = (0..count).map(|machine| machines.open(machine)).collect();
        sleep(NOTICED).await;
        machines
    }

    fn open(&self, machine: usize) -> Machine {
        let gossip = Gossip::default();
        let free_bytes = Arc::new(AtomicU64::new(100));
        let level = FormatLevel::default();
        level.observe(GOSSIP_LEVEL).expect("is supported");
        let mut disks = Vec::new();
        let mut jobs = Vec::new();
        for node in disks_of(machine) {
            let free_bytes = free_bytes.clone();
            let state = Box::new(move || (space(free_bytes.load(Ordering::Relaxed)), Condition::default()));
            let peers = self.network.peers(node);
            let disk = Arc::new(LocalDisk { node, peers, placement: self.placement.clone(), state });
            gossip.join(&disk);
            self.network.serve(node, Handlers::new().with(Method::GOSSIP, gossip.handler()));
            disks.push(disk);
            jobs.push(tokio::spawn(gossip.clone().run(level.clone())));
        }
        Machine { gossip, disks, free_bytes, jobs }
    }

    fn kill(&mut self, machine: usize) {
        disks_of(machine).into_iter().for_each(|node| self.network.stop(node));
        self.each[machine].jobs.drain(..).for_each(|job| job.abort());
    }

    fn running(&self) -> impl Iterator<Item = &Machine> {
        self.each.iter().filter(|machine| !machine.jobs.is_empty())
    }

    fn down_according_to(&self, machine: &Machine) -> Vec<NodeId> {
        (0..self.each.len()).flat_map(disks_of).filter(|node| machine.gossip.liveness().is_down(*node)).collect()
    }

    fn assert_down_for_all(&self, expected: &[NodeId]) {
        for machine in self.running() {
            assert_eq!(self.down_according_to(machine), expected, "for disk {}", machine.disks[0].node.0);
        }
    }

    async fn calls_per_machine_in_ten_seconds(&self) -> u64 {
        let calls = || self.network.calls().values().map(|traffic| traffic.0).sum::<u64>();
        let before = calls();
        sleep(Duration::from_secs(10)).await;
        (calls() - before) / self.each.len() as u64
    }
}

fn space(free_bytes: u64) -> DiskSpace {
    DiskSpace { free_bytes, used_bytes: 0, total_bytes: 100, takes_objects: true, incoming: Incoming::default() }
}

#[test]
fn a_hundred_machines_learn_of_every_disk_with_the_calls_of_ten() {
    simulate(1, async || {
        let ten = Machines::start(10).await.calls_per_machine_in_ten_seconds().await;
        let machines = Machines::start(100).await;
        assert_eq!(machines.calls_per_machine_in_ten_seconds().await, ten);
        machines.assert_down_for_all(&[]);

        let [disk, _] = disks_of(37);
        machines.each[37].free_bytes.store(7, Ordering::Relaxed);
        let changed_at = Instant::now();
        sleep(REPORT_AGE_MAX).await;
        for machine in &machines.each {
            assert_eq!(machine.gossip.space(disk), Some(space(7)));
            assert!(machine.gossip.condition(disk).is_some_and(|reported| reported.made_at >= changed_at));
        }
    });
}

#[test]
fn all_machines_notice_a_lost_machine_and_its_return() {
    simulate(2, async || {
        let mut machines = Machines::start(30).await;
        let lost = disks_of(11);
        let killed_at = Instant::now();
        machines.kill(11);
        sleep(Duration::from_secs(2)).await;
        let is_dated_later = |reported: ReportedCondition| reported.made_at > killed_at;
        assert!(!machines.running().any(|machine| machine.gossip.condition(lost[0]).is_some_and(is_dated_later)));
        sleep(NOTICED).await;
        machines.assert_down_for_all(&lost);
        for machine in machines.running() {
            assert!(machine.gossip.condition(lost[0]).is_none());
            assert_eq!(machine.gossip.liveness().running_incarnation(lost[0]), None);
            assert_eq!(machine.gossip.space(lost[0]), Some(space(100)), "the planner still needs its size");
        }

        machines.each[11] = machines.open(11);
        sleep(NOTICED).await;
        machines.assert_down_for_all(&[]);
        let incarnation = Some(machines.each[11].gossip.liveness().incarnation());
        assert!(
            machines.running().all(|machine| machine.gossip.liveness().running_incarnation(lost[0]) == incarnation)
        );
    });
}

#[test]
fn the_failure_of_the_disk_that_gossips_takes_no_other_disk_down() {
    simulate(3, async || {
        let mut machines = Machines::start(20).await;
        let [failed, _] = disks_of(4);
        machines.network.stop(failed);
        machines.each[4].gossip.remove(failed);
        machines.each[4].jobs.remove(0).abort();
        for _ in 0..100 {
            sleep(Duration::from_millis(100)).await;
            let is_accused = |machine: &Machine| machines.down_according_to(machine).iter().any(|node| *node != failed);
            assert!(!machines.running().any(is_accused));
        }
        machines.assert_down_for_all(&[failed]);
    });
}

#[test]
fn a_disk_that_is_cut_off_does_not_mislead_the_other_disks_of_its_machine() {
    simulate(4, async || {
        let machines = Machines::start(3).await;
        machines.network.isolate(disks_of(0)[0], [disks_of(1), disks_of(2)].concat());
        sleep(NOTICED).await;
        assert_eq!(machines.down_according_to(&machines.each[0]), []);
    });
}

#[test]
fn a_neighbour_that_cannot_be_reached_is_down_whatever_others_say() {
    simulate(5, async || {
        let machines = Machines::start(12).await;
        disks_of(0).into_iter().for_each(|node| machines.network.isolate(node, disks_of(1)));
        sleep(NOTICED).await;
        assert_eq!(machines.down_according_to(&machines.each[0]), disks_of(1));
        assert_eq!(machines.down_according_to(&machines.each[5]), []);
    });
}

#[test]
fn a_machine_whose_neighbours_are_all_lost_still_hears_of_the_others() {
    simulate(6, async || {
        let mut machines = Machines::start(40).await;
        let neighbours = Neighbourhood::new(&machines.placement.current(), NodeId(1)).neighbours;
        neighbours.iter().for_each(|disks| machines.kill(disks[0].0 as usize / 2));
        sleep(NOTICED).await;
        machines.assert_down_for_all(&neighbours.concat());
    });
}

#[test]
fn a_distant_machine_that_never_starts_is_down() {
    simulate(7, async || {
        let mut machines = Machines::start(20).await;
        machines.kill(19);
        machines.kill(0);
        machines.each[0] = machines.open(0);
        assert!(Neighbourhood::new(&machines.placement.current(), NodeId(1)).is_distant(disks_of(19)[0]));
        sleep(2 * NOTICED).await;
        machines.assert_down_for_all(&disks_of(19));
    });
}

#[test]
fn a_process_that_no_longer_gossips_forgets_what_it_knew() {
    simulate(8, async || {
        let mut machines = Machines::start(3).await;
        machines.kill(1);
        sleep(NOTICED).await;
        machines.assert_down_for_all(&disks_of(1));
        machines.kill(0);
        sleep(Duration::from_millis(1)).await;
        assert!(!machines.each[0].gossip.is_running());
        assert_eq!(machines.down_according_to(&machines.each[0]), []);
    });
}

#[test]
fn a_restart_is_noticed_even_if_the_machine_was_never_down() {
    simulate(9, async || {
        let mut machines = Machines::start(20).await;
        assert_eq!(machines.each[0].gossip.restarts(), 0);
        machines.kill(19);
        machines.each[19] = machines.open(19);
        sleep(NOTICED).await;
        assert!(machines.each[..19].iter().all(|machine| machine.gossip.restarts() > 0));
    });
}

#[test]
fn a_disk_that_does_not_know_the_cluster_yet_does_not_blind_its_machine() {
    simulate(10, async || {
        let mut machines = Machines::start(3).await;
        let [node, _] = disks_of(0);
        let placement = PlacementPublisher::new(Placement::unknown()).1;
        let state = Box::new(|| (space(0), Condition::default()));
        let starting = Arc::new(LocalDisk { node, peers: machines.network.peers(node), placement, state });
        machines.each[0].gossip.join(&starting);
        machines.kill(1);
        sleep(NOTICED).await;
        machines.assert_down_for_all(&disks_of(1));
        assert!(machines.each[0].gossip.condition(disks_of(2)[0]).is_some());
    });
}
