//! Takes each machine of a mirror away in turn, under load (docs/internals/two-machines.md).
//!
//! With a tiebreaker, reads and writes must continue. Without one, neither machine may serve alone until the operator
//! lets the survivor take over, and the takeover may lose nothing. After each return, the mirror must become complete.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::client::Client;
use super::domains::Domain;
use super::failing_disks::{WAIT_MAX, all_nodes_report, until};
use super::faults::inject_faults;
use super::invariants::limits;
use super::lasting_objects::{LastingObjects, RECODED_BYTES, SIZES};
use super::outages::{AT_REST_AFTER, Run, any_cluster, bring_back, drain, hosts, remove, take_away};
use super::topologies::{Mirror, Topology, TopologyChange};
use super::world::World;
use super::{Scenario, node};
use crate::client::Route;
use crate::id::NodeId;
use crate::metadata::membership::{self, NodeState};
use crate::peer::{FenceState, HostFence};
use crate::placement::{MirrorSafety, Safety};
use crate::recovery::{self, DiskReport, FenceInputs, FenceStep, Survival};

const FENCE_INTERVAL: Duration = Duration::from_secs(1);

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
    if let Some((TopologyChange::Drain, _)) = topology.change {
        drain_third_machine(&mut run).await;
    }
    until_complete(world, mirror).await;
    run.objects.store(&first, &SIZES).await;

    let mut machines: Vec<Vec<NodeId>> = hosts(world).into_values().collect();
    let first_lost = world.random_in(0..machines.len() as u64) as usize;
    machines.rotate_left(first_lost);
    for lost in &machines {
        take_away(world, lost);
        match mirror {
            Mirror::WithTiebreaker => {
                run.check_service_without(lost).await;
                // The next loss relies on the status, which must have noticed this one.
                sleep(AT_REST_AFTER).await;
                bring_back(world, lost);
            }
            Mirror::WithoutTiebreaker => {
                check_nothing_is_served(world).await;
                take_over(world, scenario, lost).await;
                // Only the fence keeps the machines apart. Clients use the lost machine too, if it was only cut off.
                bring_back(world, lost);
                run.check_service_without(lost).await;
                lift_fence(world, lost).await;
            }
        }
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

/// Stores objects in the layout for three machines, and then drains and removes the last machine.
async fn drain_third_machine(run: &mut Run<'_>) {
    let world = run.world;
    let layout = run.topology.layout;
    let is_ready = |safety: Safety| safety.hosts_may_fail > 0 && safety.layout.to_string() == layout;
    until(world, &format!("the cluster stores {layout}"), || all_nodes_report(world, is_ready)).await;
    run.objects.store(&any_cluster(world).await, &SIZES).await;
    let (_, leaving) = hosts(world).pop_last().expect("has hosts");
    drain(world, &leaving).await;
    remove(world, &leaving).await;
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
            && safety.layout.to_string() == topology.final_layout()
    };
    let promise = format!("{} survive {:?}", topology.final_layout(), topology.survives);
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

/// Restarts the other machine, and lets it fence the lost one and take over, as `onggi recover survivor` does.
async fn take_over(world: &World, scenario: Scenario, lost: &[NodeId]) {
    let survivors = survivors(world, lost);
    world.note(|| format!("{survivors:?} take over"));
    world.set_taken_over(true);
    for &survivor in &survivors {
        world.keep_down(survivor, Crash::Kill);
    }

    let mut engines = Vec::new();
    let mut reports = Vec::new();
    for &survivor in &survivors {
        let environment = world.nodes()[&survivor].environment();
        let database = world.nodes()[&survivor].database.clone();
        let engine = node::open_engine(scenario, environment, database).await.expect("opens");
        let report = DiskReport::read(&engine, survivor).await.expect("reads");
        // Each simulated disk is formatted with a cluster id of its own.
        reports.push(DiskReport { cluster: String::new(), ..report });
        engines.push((survivor, engine));
    }
    let fenced: BTreeSet<u64> = lost.iter().map(|disk| disk.0).collect();
    let state = fence_of(world, &survivors).state();
    let survival = Survival::new(&reports, &fenced, &state).expect("a machine of a complete mirror can continue");
    save_fence(world, &survivors, &survival.raise_fence(&state, world.random_in(0..u64::MAX)));
    for (survivor, engine) in engines {
        survival.apply(survivor, &engine).await.expect("takes over");
        engine.close().await.expect("closes");
        // The next process gets its own copy of the disk.
        world.end(survivor, Crash::Kill);
    }

    survivors.iter().for_each(|survivor| world.let_start(*survivor));
    let are_up = || survivors.iter().all(|survivor| world.nodes()[survivor].up().is_some());
    until(world, "the survivors are up", are_up).await;
}

/// Lets both machines exchange their fences, until the survivor has lifted its own.
async fn lift_fence(world: &World, lost: &[NodeId]) {
    let survivors = survivors(world, lost);
    let end = world.elapsed() + WAIT_MAX;
    while let Some(fence) = fence_of(world, &survivors).state().own {
        assert!(world.elapsed() < end, "not lifted within {WAIT_MAX:?}: {fence:?}");
        follow_fence(world, &survivors).await;
        follow_fence(world, lost).await;
        sleep(FENCE_INTERVAL).await;
    }
    world.note(|| format!("{survivors:?} have lifted their fence"));
}

/// Takes the next step for the fence of the machine with these disks, as the job of a real server does.
async fn follow_fence(world: &World, disks: &[NodeId]) {
    let fence = fence_of(world, disks);
    let others = fence.exchange(&world.network().peers(disks[0])).await;
    let state = fence.state();
    let mut inputs = FenceInputs { others, ..FenceInputs::default() };
    for (disk, up) in world.up().into_iter().filter(|(disk, up)| disks.contains(disk) && !up.cluster.has_late_groups())
    {
        if state.own.as_ref().is_some_and(|own| recovery::follows_takeover(own, &up.cluster.status().groups)) {
            inputs.following.insert(disk);
        }
        let placement = up.cluster.placement();
        let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        inputs.members = Some(members.map(|record| (record.node, record.host)).collect());
    }
    match recovery::next_fence_step(&state, &inputs) {
        FenceStep::Nothing => {}
        FenceStep::Acknowledge(next) | FenceStep::Advance(next) | FenceStep::Lift(next) => {
            save_fence(world, disks, &next)
        }
        FenceStep::TwoHistories => {
            panic!("only one machine has continued, but {disks:?} find two histories: {inputs:?}")
        }
    }
}

fn fence_of(world: &World, disks: &[NodeId]) -> HostFence {
    world.nodes()[&disks[0]].fence.clone()
}

fn save_fence(world: &World, disks: &[NodeId], state: &FenceState) {
    for disk in disks {
        world.nodes()[disk].fence.adopt(state.clone());
    }
}

fn survivors(world: &World, lost: &[NodeId]) -> Vec<NodeId> {
    world.known().into_iter().filter(|disk| !lost.contains(disk)).collect()
}
