//! Clusters that use the feed of the system group from five machines on, in simulated time. Each machine has two disks.
//! Unless a test says otherwise, only the first three machines have a weight, so no other one gets a voter.

mod addresses;
mod broken_link;
mod recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use onggi_storage_engine::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::Level;
use onggi_types::layout::Tolerance;
use tokio::time::{Instant, sleep, timeout};

use super::{CLUSTER, FIRST, KEY, WAIT_MAX};
use crate::client::placement::Placement;
use crate::cluster::{Cluster, ClusterNetwork, ClusterOptions, MembershipOptions};
use crate::hosts::ThisHost;
use crate::id::{GroupId, NodeId, TokenId};
use crate::membership::Announcement;
use crate::metadata::account;
use crate::metadata::command::Change;
use crate::metadata::membership::{NewNode, NodeAddresses, NodeState, NodeUpdate};
use crate::metadata::outcome::Outcome;
use crate::metadata::secret_box::SecretBox;
use crate::metadata::system_change::SystemChange;
use crate::peer::authority::Authority;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{AddressBook, Method};
use crate::raft::{Group, RaftOptions};
use crate::simulation::clock::SimulatedClock;
use crate::testing::{create_user, initialize, new_node, simulate, until, user_names};

const VOTER_MACHINES: u64 = 3;
const FEED_MACHINES_MIN: u64 = 5;

fn disks_of(machine: u64) -> [NodeId; 2] {
    [NodeId(2 * machine - 1), NodeId(2 * machine)]
}

fn machine_of(disk: NodeId) -> u64 {
    disk.0.div_ceil(2)
}

struct Machines {
    network: Network,
    clock: Arc<SimulatedClock>,
    hosts: BTreeMap<u64, ThisHost>,
    disks: BTreeMap<NodeId, (SimulatedDisk, MemoryDatabase)>,
    running: BTreeMap<NodeId, Cluster>,
    /// The address books with which disks start. The network ignores the books of all other disks.
    books: BTreeMap<NodeId, AddressBook>,
    /// What disks announce when they start. The other disks announce nothing.
    announcements: BTreeMap<NodeId, Announcement>,
    options: ClusterOptions,
    users: usize,
}

impl Machines {
    async fn start(count: u64) -> Self {
        Self::start_with(count, ClusterOptions::default()).await
    }

    async fn start_with(count: u64, options: ClusterOptions) -> Self {
        let delay = Duration::from_millis(1);
        let raft = RaftOptions {
            log_entries_kept: 4,
            purge_entries_min: 8,
            purge_interval: Duration::from_secs(1),
            ..RaftOptions::default()
        };
        let mut machines = Self {
            network: Network::new(NetworkOptions { delay: delay..=delay, ..NetworkOptions::default() }),
            clock: Arc::new(SimulatedClock::new(Instant::now())),
            hosts: BTreeMap::new(),
            disks: BTreeMap::new(),
            running: BTreeMap::new(),
            books: BTreeMap::new(),
            announcements: BTreeMap::new(),
            options: ClusterOptions {
                groups: 1,
                tolerance: Tolerance::One,
                feed_hosts_min: FEED_MACHINES_MIN as usize,
                mirror_after: Duration::from_secs(60 * 60),
                raft,
                ..options
            },
            users: 0,
        };
        machines.run(&[FIRST]).await;
        initialize(machines.on(FIRST)).await;
        let authority = Authority::create(CLUSTER, 1_790_000_000_000).unwrap().seal(&SecretBox::new(&KEY.0)).unwrap();
        machines.on(FIRST).membership().unwrap().bootstrap(new_node(FIRST), &authority).await.unwrap();
        machines.commit(SystemChange::AdmitDisk { beside: FIRST, node: new_node(NodeId(2)) }).await;
        machines.run(&[NodeId(2)]).await;
        for machine in 2..=VOTER_MACHINES {
            machines.add(machine).await;
        }
        machines.wait_for_voters(3).await;
        for machine in VOTER_MACHINES + 1..=count {
            machines.add(machine).await;
        }
        machines
    }

    fn on(&self, disk: NodeId) -> &Cluster {
        &self.running[&disk]
    }

    fn any(&self) -> &Cluster {
        self.running.values().next().unwrap()
    }

    async fn commit(&self, change: SystemChange) {
        let outcome = self.any().metadata().commit(Change::System(change)).await.unwrap();
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    async fn add(&mut self, machine: u64) {
        self.add_with_weight(machine, if machine <= VOTER_MACHINES { 100 } else { 0 }).await;
    }

    async fn add_with_weight(&mut self, machine: u64, weight: u32) {
        let [first, second] = disks_of(machine);
        let describe = |disk| NewNode { weight, ..new_node(disk) };
        let token = TokenId([machine as u8; 16]);
        self.commit(SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None }).await;
        self.commit(SystemChange::AdmitNode { token, node: describe(first) }).await;
        self.commit(SystemChange::AdmitDisk { beside: first, node: describe(second) }).await;
        self.run(&[first, second]).await;
    }

    /// Starts the disks at the same time, because each may wait for the others.
    async fn run(&mut self, disks: &[NodeId]) {
        for disk in disks {
            self.hosts.entry(machine_of(*disk)).or_default();
            let new_disk = || (SimulatedDisk::new(1 << 40, Fuse::never()), MemoryDatabase::default());
            self.disks.entry(*disk).or_insert_with(new_disk);
        }
        let starts = join_all(disks.iter().map(|disk| self.start_disk(*disk)));
        let started = timeout(WAIT_MAX, starts).await.expect("the disks start");
        self.running.extend(disks.iter().copied().zip(started));
    }

    async fn open_engine(&self, node: NodeId) -> StorageEngine {
        let (fs, database) = self.disks[&node].clone();
        let environment = Environment { clock: self.clock.clone(), random: Arc::new(SystemRandom), fs: Arc::new(fs) };
        let mut engine = EngineOptions::new(PathBuf::from("/drive"));
        engine.chunk_store.lanes = 1;
        engine.chunk_store.preallocation_bytes = 64 << 10;
        StorageEngine::open_simulated(engine, environment, database).await.unwrap()
    }

    async fn start_disk(&self, node: NodeId) -> Cluster {
        let engine = self.open_engine(node).await;
        let host = self.hosts[&machine_of(node)].clone();
        let network = self.network.clone();
        let network = ClusterNetwork {
            peers: network.peers_in_process(node, disks_of(machine_of(node)).to_vec(), host.liveness().clone()),
            addresses: self.books.get(&node).cloned().unwrap_or_else(|| AddressBook::new(BTreeMap::new())),
            serve: Box::new(move |handlers| {
                network.serve(node, handlers);
                Ok(())
            }),
        };
        let announcement = self.announcements.get(&node).cloned();
        let membership =
            MembershipOptions { cluster: CLUSTER, master_key: KEY.into(), founder: node == FIRST, announcement };
        let options = ClusterOptions { node, host, ..self.options.clone() };
        Cluster::start_member(options, engine, network, membership).await.unwrap()
    }

    async fn kill(&mut self, disk: NodeId) {
        self.network.stop(disk);
        let (fs, database) = &self.disks[&disk];
        let fs = fs.after_crash(Crash::Kill, &mut rand::random, Fuse::never());
        let database = database.after_crash(Crash::Kill, &mut rand::random);
        self.disks.insert(disk, (fs, database));
        self.running.remove(&disk).unwrap().stop().await;
    }

    async fn kill_machine(&mut self, machine: u64) {
        for disk in disks_of(machine) {
            self.kill(disk).await;
        }
        self.hosts.remove(&machine);
    }

    fn leaders(&self) -> Vec<NodeId> {
        self.running.keys().copied().filter(|disk| self.own_replica(*disk).is_leader()).collect()
    }

    fn own_replica(&self, disk: NodeId) -> &Group {
        self.on(disk).groups().system()
    }

    /// Returns the holder of a machine, and its other disk.
    fn holder_and_other(&self, machine: u64) -> (NodeId, NodeId) {
        let [first, second] = disks_of(machine);
        if self.on(first).system_replica().node() == first { (first, second) } else { (second, first) }
    }

    async fn wait_for_voters(&self, machines: usize) {
        until(&format!("the voters are on {machines} machines"), async || {
            let placement = self.on(FIRST).placement();
            let hosts: BTreeSet<u64> = placement.voters(GroupId::SYSTEM).iter().copied().map(machine_of).collect();
            hosts.len() == machines && !placement.has_moves()
        })
        .await;
    }

    async fn wait_for_learners(&self, count: usize) {
        let has_count = |disk: &NodeId| {
            let system = self.own_replica(*disk);
            system.is_leader() && system.members_are_settled() && system.learners().len() == count
        };
        until(&format!("the leader has {count} learners"), async || self.running.keys().any(has_count)).await;
    }

    /// Waits until the leader has no learner, and each machine has had the time to notice that.
    async fn wait_for_feed(&self) {
        self.wait_for_learners(0).await;
        sleep(Duration::from_secs(15)).await;
        self.wait_for_learners(0).await;
    }

    /// Checks that every disk reads a change at once, and then learns of a change of the placement.
    async fn check_all_follow(&mut self) {
        self.users += 1;
        let name = format!("user{}", self.users);
        create_user(self.running.values().next_back().unwrap(), &name).await;
        for (disk, cluster) in &self.running {
            assert!(user_names(cluster).await.contains(&name), "{disk:?}");
        }
        let update = NodeUpdate { release: Some(format!("0.1.{}", self.users)), ..NodeUpdate::default() };
        self.commit(SystemChange::UpdateNode { node: FIRST, update: update.clone() }).await;
        let knows = |cluster: &Cluster| Some(&cluster.placement().nodes[&FIRST].release) == update.release.as_ref();
        until("all disks have the placement", async || self.running.values().all(knows)).await;
    }

    /// Makes all replicas purge the entries that they have now.
    async fn purge_logs(&mut self) {
        let end = self.any().system_replica().status().last_log_index;
        for _ in 0..16 {
            self.check_all_follow().await;
        }
        for cluster in self.running.values() {
            cluster.engine().metadata_store().flush().await.unwrap();
        }
        let has_purged = |cluster: &Cluster| cluster.system_replica().status().purged_index > end;
        until("the logs are purged", async || self.running.values().all(has_purged)).await;
    }

    /// Returns the calls between machines so far, by caller and called disk.
    fn calls(&self, method: Method) -> BTreeMap<(NodeId, NodeId), u64> {
        let calls = self.network.calls().into_iter().filter(|((_, _, number), _)| *number == method.0);
        calls.map(|((from, to, _), (count, _))| ((from, to), count)).collect()
    }

    /// Returns the disk from which a machine fetches its entries.
    async fn feeder_of(&self, machine: u64) -> NodeId {
        let before = self.calls(Method::SYSTEM_FEED);
        sleep(Duration::from_secs(3)).await;
        let mut calls = self.calls(Method::SYSTEM_FEED);
        calls.retain(|pair, count| machine_of(pair.0) == machine && before.get(pair) != Some(&*count));
        assert_eq!(calls.len(), 1, "{calls:?}");
        calls.into_keys().next().unwrap().1
    }
}

#[test]
fn a_disk_without_a_replica_reads_that_of_its_machine_and_shares_its_placement() {
    simulate(1, async || {
        let mut machines = Machines::start(6).await;
        machines.wait_for_feed().await;
        let (holder, other) = machines.holder_and_other(6);
        let sent_to_machine = |machines: &Machines| {
            let calls = [Method::RAFT_APPEND, Method::RAFT_HEARTBEAT].map(|method| machines.calls(method));
            calls.iter().flatten().filter(|(pair, _)| machine_of(pair.1) == 6).map(|(_, count)| count).sum::<u64>()
        };
        let sent = sent_to_machine(&machines);
        let remote_views = |machines: &Machines| {
            machines
                .calls(Method::VIEW_OPEN)
                .iter()
                .filter(|(pair, _)| machine_of(pair.0) == 6)
                .map(|(_, count)| count)
                .sum::<u64>()
        };
        let views = remote_views(&machines);
        machines.check_all_follow().await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(sent_to_machine(&machines), sent, "the leader sends nothing to this machine");
        assert_eq!(remote_views(&machines), views, "no read has left the machine");
        assert_eq!(machines.own_replica(other).applied_index(), None);
        assert!(Arc::ptr_eq(&machines.on(holder).placement(), &machines.on(other).placement()));
        let cluster = machines.on(other);
        let users = cluster.metadata().read_own_copy(|view| account::query::users(view)).await.unwrap();
        assert!(users.iter().any(|user| user.name == "user1"));
        assert_eq!(cluster.status().level, Level::NEWEST);
        assert!(cluster.reaches_majority() && cluster.groups_without_quorum().is_empty());
    });
}

#[test]
fn another_disk_takes_over_from_a_dead_holder_and_shows_no_old_state_meanwhile() {
    simulate(2, async || {
        let mut machines = Machines::start(5).await;
        machines.wait_for_feed().await;
        machines.purge_logs().await;
        let (holder, other) = machines.holder_and_other(5);
        let count_users = async |cluster: &Cluster| {
            cluster.metadata().read_own_copy(|view| account::query::users(view)).await.map(|users| users.len())
        };
        let users = count_users(machines.on(other)).await.unwrap();
        machines.kill(holder).await;
        until("the other disk is up to date", async || {
            // The read fails only during the install of the snapshot.
            assert!(count_users(machines.on(other)).await.ok().is_none_or(|count| count == users));
            machines.own_replica(other).is_up_to_date()
        })
        .await;
        machines.check_all_follow().await;
        machines.wait_for_feed().await;

        machines.run(&[holder]).await;
        machines.check_all_follow().await;
        assert_eq!(machines.holder_and_other(5), (other, holder), "the role does not move back");
    });
}

#[test]
fn a_disk_that_is_drained_gives_up_the_role_of_holder() {
    simulate(3, async || {
        let mut machines = Machines::start(5).await;
        machines.wait_for_feed().await;
        let (holder, other) = machines.holder_and_other(5);
        let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
        machines.commit(SystemChange::UpdateNode { node: holder, update }).await;
        until("the other disk is the holder", async || machines.holder_and_other(5) == (other, holder)).await;
        machines.check_all_follow().await;
    });
}

#[test]
fn the_whole_cluster_starts_again_even_without_the_holder_of_a_machine() {
    simulate(4, async || {
        let mut machines = Machines::start(6).await;
        machines.wait_for_feed().await;
        machines.purge_logs().await;
        let (lost, _) = machines.holder_and_other(5);
        let disks: Vec<NodeId> = machines.running.keys().copied().filter(|disk| *disk != lost).collect();
        for machine in 1..=6 {
            machines.kill_machine(machine).await;
        }
        machines.run(&disks).await;
        machines.check_all_follow().await;
        machines.wait_for_feed().await;
    });
}

#[test]
fn the_feed_begins_and_ends_with_the_number_of_machines_even_for_one_that_was_away() {
    simulate(5, async || {
        let mut machines = Machines::start(FEED_MACHINES_MIN - 1).await;
        let small = machines.running.len() - 3;
        machines.wait_for_learners(small).await;
        machines.check_all_follow().await;
        machines.kill_machine(4).await;
        machines.add(5).await;
        machines.wait_for_feed().await;
        machines.run(&disks_of(4)).await;
        machines.wait_for_feed().await;
        machines.purge_logs().await;
        let (holder, other) = machines.holder_and_other(4);
        assert!(machines.own_replica(other).applied_index() < machines.own_replica(holder).applied_index());
        let stored = Placement::read(&machines.own_replica(other).local_view().unwrap()).unwrap().unwrap();
        assert!(stored.nodes.contains_key(&disks_of(5)[0]), "its next start knows that this state may be old");

        let host = machines.any().placement().nodes[&disks_of(5)[0]].host;
        machines.kill_machine(5).await;
        let update = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
        machines.commit(SystemChange::UpdateHost { host, update }).await;
        machines.check_all_follow().await;
        machines.wait_for_learners(small).await;
        let reads_own = |disk: &NodeId| !machines.own_replica(*disk).uses_feed();
        until("every disk reads its own replica", async || machines.running.keys().all(reads_own)).await;
        machines.check_all_follow().await;
    });
}

#[test]
fn a_cluster_below_format_level_4_keeps_all_learners() {
    simulate(6, async || {
        let options = ClusterOptions { newest_level: Level(3), ..ClusterOptions::default() };
        let mut machines = Machines::start_with(FEED_MACHINES_MIN, options).await;
        machines.check_all_follow().await;
        sleep(Duration::from_secs(10)).await;
        machines.wait_for_learners(machines.running.len() - 3).await;
        assert!(machines.running.keys().all(|disk| !machines.own_replica(*disk).uses_feed()));
    });
}

#[test]
fn a_disk_of_a_server_gets_its_own_record_when_it_is_new_or_has_moved() {
    simulate(7, async || {
        let options = ClusterOptions { copies_system_to_every_disk: true, ..ClusterOptions::default() };
        let mut machines = Machines::start_with(FEED_MACHINES_MIN, options).await;
        machines.purge_logs().await;
        machines.add(6).await;
        machines.wait_for_feed().await;
        let (_, other) = machines.holder_and_other(6);
        let stored = Placement::read(&machines.own_replica(other).local_view().unwrap()).unwrap().unwrap();
        assert!(stored.nodes.contains_key(&other));
        let applied = machines.own_replica(other).applied_index();
        machines.check_all_follow().await;
        assert_eq!(machines.own_replica(other).applied_index(), applied);

        let addresses =
            NodeAddresses { peer: "moved:1".to_owned(), web: "moved:2".to_owned(), s3: "moved:3".to_owned() };
        let update = NodeUpdate { addresses: Some(addresses), ..NodeUpdate::default() };
        machines.commit(SystemChange::UpdateNode { node: other, update }).await;
        until("the disk has stored its new address", async || {
            let stored = machines.own_replica(other).local_view().and_then(|view| Placement::read(&view));
            stored.ok().flatten().is_some_and(|stored| stored.nodes[&other].peer_address == "moved:1")
        })
        .await;
    });
}

#[test]
fn a_voter_that_was_removed_learns_of_it() {
    simulate(8, async || {
        let mut machines = Machines::start(FEED_MACHINES_MIN).await;
        machines.wait_for_feed().await;
        let (voter, other) = machines.holder_and_other(2);
        assert!(machines.own_replica(voter).is_voter());
        let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
        machines.commit(SystemChange::UpdateNode { node: voter, update }).await;
        let has_moved = || machines.own_replica(other).is_voter() && !machines.own_replica(voter).is_voter();
        until("the other disk has the vote", async || has_moved()).await;
        machines.check_all_follow().await;
    });
}

/// Two followers feed 16 machines, so the 17th and 18th are fed by the first of those.
#[test]
fn a_machine_whose_feeder_falls_silent_reads_every_change_and_finds_another_feeder() {
    simulate(9, async || {
        let last = VOTER_MACHINES + 18;
        let mut machines = Machines::start(last).await;
        machines.wait_for_feed().await;
        let feeder = machine_of(machines.feeder_of(last).await);
        assert_eq!(feeder, VOTER_MACHINES + 1);
        for disk in disks_of(feeder) {
            machines.network.isolate(disk, machines.running.keys().copied());
        }
        let _silent = disks_of(feeder).map(|disk| machines.running.remove(&disk));
        machines.check_all_follow().await;
        sleep(Duration::from_secs(25)).await;
        assert_eq!(machine_of(machines.feeder_of(last).await), feeder + 1);
        machines.check_all_follow().await;
    });
}

#[test]
fn a_machine_whose_feeder_follows_a_deposed_leader_finds_the_new_leader() {
    simulate(10, async || {
        let mut machines = Machines::start(VOTER_MACHINES).await;
        machines.add_with_weight(4, 100).await;
        machines.add_with_weight(5, 100).await;
        machines.add(6).await;
        machines.wait_for_voters(5).await;
        machines.wait_for_feed().await;
        let feeder = machines.feeder_of(6).await;
        let minority = [machine_of(machines.leaders()[0]), machine_of(feeder)];
        let majority: Vec<NodeId> = (1..=5).filter(|machine| !minority.contains(machine)).flat_map(disks_of).collect();
        for disk in minority.into_iter().flat_map(disks_of) {
            machines.network.isolate(disk, majority.iter().copied());
        }
        let new_leader = || machines.leaders().into_iter().find(|leader| majority.contains(leader));
        until("the majority has a leader", async || new_leader().is_some()).await;
        let leader = machines.on(new_leader().unwrap());
        // This lasts until the machine has returned to the tree.
        for round in 0..8 {
            let name = format!("user{round}");
            create_user(leader, &name).await;
            assert!(user_names(machines.on(disks_of(6)[0])).await.contains(&name));
            sleep(Duration::from_secs(2)).await;
        }
    });
}
