//! Takes each machine of a mirror away in turn, under load (docs/internals/two-machines.md).
//!
//! With a tiebreaker, reads and writes must continue. Without one, neither machine may serve alone until the operator
//! lets the survivor take over, and the takeover may lose nothing. After each return, the mirror must become complete.

use std::collections::BTreeSet;

use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::client::Client;
use super::domains::Domain;
use super::failing_disks::{all_nodes_report, until};
use super::faults::inject_faults;
use super::invariants::limits;
use super::lasting_objects::{LastingObjects, RECODED_BYTES, SIZES};
use super::outages::{AT_REST_AFTER, Run, any_cluster, bring_back, hosts, take_away};
use super::topologies::{Mirror, Topology};
use super::world::World;
use super::{Scenario, node};
use crate::client::Route;
use crate::id::NodeId;
use crate::metadata::membership;
use crate::placement::{MirrorSafety, Safety};
use crate::recovery::{self, DiskReport};

/// Runs all losses. `stop` ends the other clients.
pub async fn survive(
    world: &World,
    scenario: Scenario,
    topology: Topology,
    mirror: Mirror,
    client: Client,
    stop: &CancellationToken,
) {
    world.note(|| format!("{topology:?}"));
    // These objects are written while the data is still on the first machine.
    let first = world.wait_until_up(NodeId::FOUNDER).await;
    let mut objects = LastingObjects::create(&first).await;
    objects.store(&first, &SIZES).await;
    objects.store(&first, &[RECODED_BYTES; 2]).await;
    let mut run = Run { world, topology, client, objects };
    until_complete(world, mirror).await;
    run.objects.store(&first, &SIZES).await;

    let mut machines: Vec<Vec<NodeId>> = hosts(world).into_values().collect();
    let first_lost = world.random_in(0..machines.len() as u64) as usize;
    machines.rotate_left(first_lost);
    for lost in &machines {
        take_away(world, lost);
        if mirror == Mirror::WithoutTiebreaker {
            check_nothing_is_served(world).await;
            take_over(world, scenario, lost).await;
        }
        run.check_service_without(lost).await;
        if mirror == Mirror::WithoutTiebreaker {
            until_fence_may_open(world, lost).await;
        }
        bring_back(world, lost);
        until_complete(world, mirror).await;
        world.set_taken_over(false);
    }
    if topology.machines[0] > 1 {
        run.lose_for_a_while(Domain::Disk, 1).await;
    }

    inject_faults(world.clone(), scenario.allowed, scenario.fault_time).await;
    world.heal().await;
    stop.cancel();
    sleep(AT_REST_AFTER).await;
    until_complete(world, mirror).await;
    until_as_promised(world, topology).await;
    run.objects.check(&any_cluster(world).await).await;
    assert!(run.objects.has_compressed_object(), "no compressed object has gone through the losses");
}

async fn until_complete(world: &World, mirror: Mirror) {
    let complete = MirrorSafety { has_tiebreaker: mirror == Mirror::WithTiebreaker, is_complete: true };
    let is_complete = |safety: Safety| {
        // With a tiebreaker, a machine may fail only if writes would continue.
        safety.mirror == Some(complete) && safety.hosts_may_fail == u64::from(complete.has_tiebreaker)
    };
    let is_reported = || world.up().len() == world.known().len() && all_nodes_report(world, is_complete);
    until(world, "the mirror is complete", is_reported).await;
}

async fn until_as_promised(world: &World, topology: Topology) {
    let is_as_promised = |safety: Safety| {
        Domain::ALL.into_iter().all(|domain| domain.may_fail(&safety) >= domain.tolerated(topology.survives))
            && safety.volumes_moving == 0
            && safety.layout.to_string() == topology.layout
    };
    let promise = format!("{} survive {:?}", topology.layout, topology.survives);
    until(world, &promise, || all_nodes_report(world, is_as_promised)).await;
    let placement = any_cluster(world).await.placement();
    assert_eq!(limits::unmirrored(&placement, |node| topology.is_tiebreaker(node)), None);
}

/// Checks that no disk answers a read, on either side of the outage.
async fn check_nothing_is_served(world: &World) {
    sleep(AT_REST_AFTER).await;
    let up = world.up();
    let reads = up.iter().map(|(node, up)| async move {
        let read = up.cluster.metadata().read(Route::System, membership::query::levels).await;
        assert!(read.is_err(), "node {} serves a read without the other machine", node.0);
    });
    futures::future::join_all(reads).await;
}

/// Restarts the other machine, and gives each group to its best replica there, as `onggi recover survivor` does. Cuts in
/// the network stand for the fence. The lost machine runs behind it, and clients keep using it if it was only cut off.
async fn take_over(world: &World, scenario: Scenario, lost: &[NodeId]) {
    let survivors = survivors(world, lost);
    world.note(|| format!("{survivors:?} take over"));
    world.set_taken_over(true);
    for &survivor in &survivors {
        world.keep_down(survivor, Crash::Kill);
    }
    world.network().heal_all();
    for &survivor in &survivors {
        world.network().isolate(survivor, lost.iter().copied());
    }

    let mut engines = Vec::new();
    let mut reports = Vec::new();
    for &survivor in &survivors {
        let environment = world.nodes()[&survivor].environment();
        let database = world.nodes()[&survivor].database.clone();
        let engine = node::open_engine(scenario, environment, database).await.expect("opens");
        reports.push(DiskReport::read(&engine, survivor).await.expect("reads"));
        engines.push((survivor, engine));
    }
    let lost_numbers: BTreeSet<u64> = lost.iter().map(|disk| disk.0).collect();
    let plan = recovery::plan_without_loss(&reports, &lost_numbers).expect("every voter is reported or lost");
    let groups = reports.iter().map(|report| report.placed.len()).max();
    assert_eq!(Some(plan.takeovers.len()), groups, "not every group can be taken over: {reports:#?}");
    for (survivor, engine) in engines {
        recovery::apply(&plan, survivor, &engine).await.expect("takes over");
        engine.close().await.expect("closes");
        // The next process gets its own copy of the disk.
        world.end(survivor, Crash::Kill);
    }

    world.known().into_iter().for_each(|disk| world.let_start(disk));
    let are_up = || survivors.iter().all(|survivor| world.nodes()[survivor].up().is_some());
    until(world, "the survivors are up", are_up).await;
}

/// Waits until no replica of the survivor counts a lost disk as a voter.
async fn until_fence_may_open(world: &World, lost: &[NodeId]) {
    let may_open = || {
        let has_late_groups = world.up().iter().any(|(node, up)| !lost.contains(node) && up.cluster.has_late_groups());
        let counts_lost_voter = world
            .groups()
            .iter()
            .any(|(node, _, status)| !lost.contains(node) && status.voters.iter().any(|voter| lost.contains(voter)));
        !has_late_groups && !counts_lost_voter
    };
    until(world, "the survivors have forgotten the lost voters", may_open).await;
}

fn survivors(world: &World, lost: &[NodeId]) -> Vec<NodeId> {
    world.known().into_iter().filter(|disk| !lost.contains(disk)).collect()
}
