//! Takes whole machines, whole zones, or disks of different machines from a cluster of `topologies`: during recoding,
//! under load, for good, and at rest.
//!
//! This checks that the cluster reaches the code and the tolerance that are promised for it, and that objects of every
//! size are read and written during each loss that the status allows.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::client::Client;
use super::domains::Domain;
use super::failing_disks::{WAIT_MAX, all_nodes_report, any_up, set_state, until};
use super::faults::inject_faults;
use super::invariants::limits;
use super::lasting_objects::{LastingObjects, RECODED_BYTES, SIZES};
use super::topologies::{Topology, TopologyChange};
use super::world::{Position, World};
use super::{LOSS_NOTICED_WITHIN, Scenario};
use crate::cluster::Cluster;
use crate::id::{HostId, NodeId};
use crate::metadata::membership::{NodeRecord, NodeState};
use crate::placement::Safety;

/// After a change of the cluster, its volumes begin to be recoded within this time, if at all.
const RECODING_BEGINS_WITHIN: Duration = Duration::from_secs(20);
/// After this time, the last requests of clients that were told to stop have ended.
pub const AT_REST_AFTER: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How disks are taken away for a while.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Crash(Crash),
    /// The disks reach each other, but no other disk.
    Partition,
    /// The disks keep their memory, and neither send nor answer anything. To all others, a paused process looks like this.
    Silence,
}

pub struct Run<'a> {
    pub world: &'a World,
    pub topology: Topology,
    pub client: Client,
    pub objects: LastingObjects,
}

/// Runs all losses. `stop` ends the other clients, before the last loss.
pub async fn survive(world: &World, scenario: Scenario, topology: Topology, client: Client, stop: &CancellationToken) {
    world.note(|| format!("{topology:?}"));
    let is_ready = |safety: Safety| {
        safety.hosts_may_fail > 0 && safety.volumes_moving == 0 && safety.layout.to_string() == topology.layout
    };
    until(world, &format!("the cluster stores {}", topology.layout), || all_nodes_report(world, is_ready)).await;
    let first = any_cluster(world).await;
    let mut objects = LastingObjects::create(&first).await;
    objects.store(&first, &SIZES).await;
    objects.store(&first, &[RECODED_BYTES; 2]).await;
    let mut run = Run { world, topology, client, objects };

    if let Some((change, _)) = topology.change {
        run.lose_host_during(change).await;
        run.until_as_promised().await;
    }
    for domain in run.domains() {
        run.lose_for_a_while(domain, domain.tolerated(topology.survives)).await;
    }
    run.lose_for_good(run.any_domain()).await;

    inject_faults(world.clone(), scenario.allowed, scenario.fault_time).await;
    world.heal().await;
    stop.cancel();
    sleep(AT_REST_AFTER).await;
    let domain = run.any_domain();
    run.lose_for_a_while(domain, domain.tolerated(topology.survives)).await;
    run.until_as_promised().await;
    run.objects.check(&any_cluster(world).await).await;
    assert!(run.objects.has_compressed_object(), "no compressed object has gone through the losses");
}

impl Run<'_> {
    /// Returns the kinds of domains that the cluster can lose. Disks are left out if each is a machine.
    fn domains(&self) -> Vec<Domain> {
        let has_several_disks = self.topology.machines.iter().any(|disks| *disks > 1);
        let is_tested = |domain: &Domain| {
            domain.tolerated(self.topology.survives) > 0 && (*domain != Domain::Disk || has_several_disks)
        };
        Domain::ALL.into_iter().filter(is_tested).collect()
    }

    fn any_domain(&self) -> Domain {
        let domains = self.domains();
        domains[self.world.random_in(0..domains.len() as u64) as usize]
    }

    /// Changes the cluster, and loses a machine as soon as volumes are being recoded.
    async fn lose_host_during(&mut self, change: TopologyChange) {
        let world = self.world;
        world.note(|| format!("the cluster changes: {change:?}"));
        let mut leaving = Vec::new();
        match change {
            TopologyChange::Join => {
                add_disk_at(world, Position::NewHost { zone: self.topology.zone(self.topology.machines.len()) }).await;
            }
            TopologyChange::Drain => {
                leaving = hosts(world).pop_last().expect("has hosts").1;
                drain(world, &leaving).await;
            }
            TopologyChange::Upgrade => self.upgrade().await,
        }
        let is_recoding = recoding_begins(world).await;
        assert!(is_recoding || change != TopologyChange::Drain, "no volume is recoded for the machines that are left");
        self.lose_for_a_while(Domain::Host, 1).await;
        remove(world, &leaving).await;
    }

    /// Restarts one machine after the other, which gives it the newest release.
    async fn upgrade(&mut self) {
        let world = self.world;
        for disks in hosts(world).into_values() {
            self.until_may_fail(Domain::Host, 1).await;
            world.note(|| format!("{disks:?} are upgraded"));
            join_all(disks.iter().map(|disk| world.stop(*disk))).await;
            self.objects.check(&any_cluster(world).await).await;
            disks.iter().for_each(|disk| world.start(*disk));
        }
    }

    pub async fn lose_for_a_while(&mut self, domain: Domain, count: u64) {
        let world = self.world;
        self.until_may_fail(domain, count).await;
        let lost: Vec<NodeId> = choose(world, domain, count).iter().map(|disk| disk.node).collect();
        world.note(|| format!("{count} of {domain:?} are away"));
        take_away(world, &lost);
        self.check_service_without(&lost).await;
        bring_back(world, &lost);
    }

    /// Loses as many domains as the cluster must survive, and replaces them as the manual says.
    async fn lose_for_good(&mut self, domain: Domain) {
        let world = self.world;
        let count = domain.tolerated(self.topology.survives);
        self.until_may_fail(domain, count).await;
        let records = choose(world, domain, count);
        let lost: Vec<NodeId> = records.iter().map(|disk| disk.node).collect();
        lost.iter().for_each(|disk| world.kill_disk(*disk));
        self.check_service_without(&lost).await;

        let mut successors: BTreeMap<HostId, NodeId> = BTreeMap::new();
        for disk in records {
            let position = match successors.get(&disk.host) {
                Some(first) => Position::Beside(*first),
                None if domain == Domain::Disk => Position::Beside(disk.node),
                None => Position::NewHost { zone: disk.zone },
            };
            successors.insert(disk.host, add_disk_at(world, position).await);
        }
        drain(world, &lost).await;
        remove(world, &lost).await;
    }

    pub async fn check_service_without(&mut self, lost: &[NodeId]) {
        let mut survivors = self.world.up();
        survivors.retain(|(node, _)| !lost.contains(node));
        let (_, survivor) = survivors.swap_remove(self.world.random_in(0..survivors.len() as u64) as usize);
        self.client.read_all(&survivor, LOSS_NOTICED_WITHIN).await;
        self.client.write_for_all(&survivor, LOSS_NOTICED_WITHIN).await;
        self.objects.store(&survivor.cluster, &SIZES).await;
        self.objects.check(&survivor.cluster).await;
    }

    async fn until_may_fail(&self, domain: Domain, count: u64) {
        let world = self.world;
        let is_allowed = || {
            world.up().len() == world.known().len()
                && all_nodes_report(world, |safety| domain.may_fail(&safety) >= count)
        };
        until(world, &format!("{count} of {domain:?} may fail"), is_allowed).await;
    }

    /// Waits until the status shows the promised code and tolerance, and every placement is within the limits.
    async fn until_as_promised(&self) {
        let world = self.world;
        let survives = self.topology.survives;
        let layout = self.topology.final_layout();
        let is_as_promised = |safety: Safety| {
            Domain::ALL.into_iter().all(|domain| domain.may_fail(&safety) >= domain.tolerated(survives))
                && safety.volumes_moving == 0
                && safety.layout.to_string() == layout
        };
        until(world, &format!("{layout} survive {survives:?}"), || all_nodes_report(world, is_as_promised)).await;
        let end = world.elapsed() + WAIT_MAX;
        loop {
            let placement = any_cluster(world).await.placement();
            let Some(problem) = limits::exceeded(&placement, survives) else { return };
            assert!(world.elapsed() < end, "not within {WAIT_MAX:?}: {problem}");
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Takes disks away in one of the ways of `Outage`.
pub fn take_away(world: &World, lost: &[NodeId]) {
    let outage = match world.random_in(0..4) {
        0 => Outage::Partition,
        1 => Outage::Silence,
        _ => Outage::Crash(Crash::ALL[world.random_in(0..Crash::ALL.len() as u64) as usize]),
    };
    world.note(|| format!("{outage:?} of {lost:?}"));
    for &disk in lost {
        let others = world.known().into_iter().filter(|other| *other != disk);
        match outage {
            Outage::Crash(crash) => world.keep_down(disk, crash),
            Outage::Partition => world.network().isolate(disk, others.filter(|other| !lost.contains(other))),
            Outage::Silence => world.network().isolate(disk, others),
        }
    }
}

pub fn bring_back(world: &World, lost: &[NodeId]) {
    world.note(|| format!("{lost:?} are back"));
    world.network().heal_all();
    lost.iter().for_each(|disk| world.let_start(*disk));
}

pub async fn any_cluster(world: &World) -> Cluster {
    world.wait_until_up(any_up(world)).await
}

/// Returns the records of the disks that have not been removed.
fn members(world: &World) -> Vec<NodeRecord> {
    let placement = world.up()[0].1.cluster.placement();
    world.known().iter().filter_map(|node| placement.nodes.get(node)).cloned().collect()
}

pub fn hosts(world: &World) -> BTreeMap<HostId, Vec<NodeId>> {
    let mut hosts: BTreeMap<HostId, Vec<NodeId>> = BTreeMap::new();
    for disk in members(world) {
        hosts.entry(disk.host).or_default().push(disk.node);
    }
    hosts
}

/// Returns the disks of `count` random domains. Single disks are taken from different machines.
fn choose(world: &World, domain: Domain, count: u64) -> Vec<NodeRecord> {
    let mut candidates = members(world);
    let mut chosen = Vec::new();
    for _ in 0..count {
        let picked = candidates[world.random_in(0..candidates.len() as u64) as usize].clone();
        chosen.extend(candidates.extract_if(.., |disk| domain.name(disk) == domain.name(&picked)));
        candidates.retain(|disk| disk.host != picked.host);
    }
    chosen
}

/// Returns whether a volume is being recoded within `RECODING_BEGINS_WITHIN`.
async fn recoding_begins(world: &World) -> bool {
    let end = world.elapsed() + RECODING_BEGINS_WITHIN;
    while world.elapsed() < end {
        let placement = any_cluster(world).await.placement();
        if placement.volumes.values().any(|volume| !volume.recoders().is_empty()) {
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

async fn add_disk_at(world: &World, position: Position) -> NodeId {
    let node = world.next_number();
    world.note(|| format!("node {} joins the cluster: {position:?}", node.0));
    world.admit_until_known(&any_cluster(world).await, node, &position).await;
    world.start(node);
    node
}

pub async fn drain(world: &World, disks: &[NodeId]) {
    let end = world.elapsed() + WAIT_MAX;
    for disk in disks {
        set_state(world, *disk, NodeState::Draining, end).await;
    }
}

pub async fn remove(world: &World, disks: &[NodeId]) {
    let end = world.elapsed() + WAIT_MAX;
    for disk in disks {
        set_state(world, *disk, NodeState::Removed, end).await;
        world.decommission(*disk);
    }
}
