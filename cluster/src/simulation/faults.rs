//! Injects faults, which are drawn from the seed. A fault often begins before the previous one is over. Crashes, restarts
//! and cuts hit whole processes.
//!
//! The conditions that must hold despite the faults are in `invariants`.

use std::time::Duration;

use futures::future::join_all;
use onggi_storage_engine::env::simulated_disk::Crash;

use super::node::{CLOCK_WRONG_MAX_MS, RESERVE, SYNC_TIME, Up};
use super::world::{QUICK, World};
use crate::cluster::Cluster;
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::bucket_range;
use crate::metadata::command::Change;
use crate::metadata::membership::{HOSTS_MIN, NodeState, NodeUpdate};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::volume::{domains_needed, hosts_needed};

/// Maximum number of members at a time.
const NODES_MAX: usize = 7;
/// The maximum number of attempts to remove a node. There is one attempt per second.
const REMOVALS_MAX: u32 = 15;
/// A shrinking cluster must reach its minimum size within this time.
const SHRUNK_WITHIN: Duration = Duration::from_secs(400);

/// The kinds of faults and changes that may occur in a simulation.
#[derive(Clone, Copy, Debug)]
pub struct AllowedFaults {
    pub crashes: bool,
    pub network: bool,
    pub clocks: bool,
    pub members: bool,
    pub groups: bool,
    pub disks: bool,
    /// Splits and merges of key ranges. They go on for the whole run (`key_ranges`).
    pub ranges: bool,
}

impl AllowedFaults {
    pub const ALL: Self =
        Self { crashes: true, network: true, clocks: true, members: true, groups: true, disks: true, ranges: true };
    pub const NOTHING: Self = Self {
        crashes: false,
        network: false,
        clocks: false,
        members: false,
        groups: false,
        disks: false,
        ranges: false,
    };
}

/// Causes faults for `time`.
pub async fn inject_faults(world: World, allowed: AllowedFaults, time: Duration) {
    let end = world.elapsed() + time;
    let has_shared_processes = world.scenario().machines.is_some();
    if has_shared_processes && allowed.crashes && allowed.network {
        inject_faults_of_machines(&world).await;
    }
    while world.elapsed() < end {
        pause(&world, 100..1500).await;
        match world.random_in(0..26) {
            0..3 if allowed.crashes => crash(&world, any(&world)),
            3 if allowed.crashes => crash_all(&world),
            4 if allowed.crashes => restart(&world),
            5 if allowed.crashes => slow_disk(&world),
            6 if allowed.crashes => flush(&world),
            7..9 if allowed.network => isolate(&world),
            9..11 if allowed.network => cut_one_way(&world),
            11 if allowed.network => partition_network(&world),
            12 if allowed.network => bad_network(&world),
            13 | 14 if allowed.clocks => {
                let node = any(&world);
                let wrong = world.random_in(0..2 * CLOCK_WRONG_MAX_MS as u64);
                let wrong_by_ms = wrong as i64 - CLOCK_WRONG_MAX_MS;
                world.note(|| format!("the clock of node {} is wrong by {wrong_by_ms} ms", node.0));
                if let Some(node) = world.nodes().get(&node) {
                    node.clock.jump(wrong_by_ms);
                }
            }
            15 if allowed.members => join(&world),
            16 if allowed.members => drain(&world),
            17 if allowed.members => change_weight(&world),
            18 | 25 if allowed.members => leave(&world),
            19 if allowed.members => move_to_zone(&world),
            15..18 if allowed.crashes && has_shared_processes => fail_disk(&world, any(&world)),
            20..22 if allowed.groups => split_group(&world),
            22 if allowed.disks => fill_disk(&world),
            23 | 24 if allowed.network => isolate_leader(&world),
            _ => {}
        }
    }
}

/// Causes each fault that only whole machines have, because a short run would not draw them all.
async fn inject_faults_of_machines(world: &World) {
    // Each disk of one machine fails in turn, so that one of them is the disk with the system group.
    for disk in world.scenario().process_of(any(world)) {
        fail_disk(world, disk);
        pause(world, 2000..4000).await;
    }
    crash(world, any(world));
    pause(world, 1000..2000).await;
    isolate(world);
    pause(world, 1000..2000).await;
    crash_all(world);
}

fn any(world: &World) -> NodeId {
    let nodes = world.known();
    nodes[world.random_in(0..nodes.len() as u64) as usize]
}

fn pause(world: &World, ms: std::ops::Range<u64>) -> impl Future<Output = ()> + use<> {
    tokio::time::sleep(Duration::from_millis(world.random_in(ms)))
}

/// Calls `undo` after a random time, to end a fault.
fn for_a_while(world: &World, ms: std::ops::Range<u64>, undo: impl FnOnce(&World) + Send + 'static) {
    let over = pause(world, ms);
    let world = world.clone();
    tokio::spawn(async move {
        over.await;
        undo(&world);
    });
}

/// Returns the disks of the process that has `node`, and all other disks.
fn process_and_others(world: &World, node: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
    let disks = world.scenario().process_of(node);
    let others = world.known().into_iter().filter(|other| !disks.contains(other)).collect();
    (disks, others)
}

fn any_crash(world: &World) -> Crash {
    Crash::ALL[world.random_in(0..Crash::ALL.len() as u64) as usize]
}

fn crash(world: &World, node: NodeId) {
    let crash = any_crash(world);
    let disks = world.scenario().process_of(node);
    for disk in &disks {
        world.note(|| format!("node {} crashes: {crash:?}", disk.0));
        world.end(*disk, crash);
    }
    for_a_while(world, 10..4000, move |world| disks.into_iter().for_each(|disk| world.start(disk)));
}

fn crash_all(world: &World) {
    for node in world.known() {
        if world.scenario().process_of(node)[0] == node {
            crash(world, node);
        }
    }
}

/// Takes one disk from a process that goes on. The process marks it failed, and opens it again later.
fn fail_disk(world: &World, node: NodeId) {
    world.note(|| format!("the disk of node {} fails", node.0));
    world.end(node, any_crash(world));
    if let Some(disk) = world.nodes().get(&node) {
        disk.host.note_failed(node);
    }
    for_a_while(world, 500..4000, move |world| world.start(node));
}

fn restart(world: &World) {
    let node = any(world);
    let world = world.clone();
    world.note(|| format!("node {} is restarted", node.0));
    tokio::spawn(async move {
        let disks = world.scenario().process_of(node);
        join_all(disks.iter().map(|disk| world.stop(*disk))).await;
        disks.into_iter().for_each(|disk| world.start(disk));
    });
}

fn slow_disk(world: &World) {
    let node = any(world);
    let time = Duration::from_millis(world.random_in(20..800));
    let set = move |world: &World, time| {
        if let Some(node) = world.nodes().get(&node) {
            node.database.set_sync_time(time);
        }
    };
    world.note(|| format!("a sync of node {} takes {time:?}", node.0));
    set(world, time);
    for_a_while(world, 500..4000, move |world| set(world, SYNC_TIME));
}

/// Flushes the database of a random node, as RocksDB may do at any time.
fn flush(world: &World) {
    let node = any(world);
    let Some(up) = world.nodes().get(&node).and_then(|node| node.up().cloned()) else { return };
    world.note(|| format!("node {} flushes", node.0));
    tokio::spawn(async move { up.cluster.engine().metadata_store().flush().await });
}

fn isolate(world: &World) {
    let node = any(world);
    world.note(|| format!("node {} is cut off", node.0));
    cut_off(world, node);
    for_a_while(world, 200..5000, |world| world.network().heal_all());
}

/// Cuts both directions between the process that has `node` and all others.
pub fn cut_off(world: &World, node: NodeId) {
    let (disks, others) = process_and_others(world, node);
    disks.into_iter().for_each(|disk| world.network().isolate(disk, others.iter().copied()));
}

fn cut_one_way(world: &World) {
    let node = any(world);
    let (disks, others) = process_and_others(world, node);
    let can_receive = world.random_in(0..2) == 0;
    world.note(|| format!("node {} {}", node.0, if can_receive { "cannot send" } else { "cannot receive" }));
    for disk in disks {
        for &other in &others {
            let (from, to) = if can_receive { (disk, other) } else { (other, disk) };
            world.network().cut(from, to);
        }
    }
    for_a_while(world, 200..5000, |world| world.network().heal_all());
}

fn partition_network(world: &World) {
    let sides = world.random_in(0..u64::MAX);
    let is_on_side_a = |node: &NodeId| sides.rotate_right(world.scenario().process_of(*node)[0].0 as u32) & 1 == 0;
    let (side_a, side_b): (Vec<NodeId>, Vec<NodeId>) = world.known().into_iter().partition(is_on_side_a);
    world.note(|| format!("{side_a:?} and {side_b:?} are separated"));
    side_a.iter().for_each(|node| world.network().isolate(*node, side_b.iter().copied()));
    for_a_while(world, 200..5000, |world| world.network().heal_all());
}

/// Isolates a leader, so that another node is elected while the old leader still believes that it leads.
fn isolate_leader(world: &World) {
    let leaders: Vec<NodeId> = world.up().into_iter().filter(|(id, up)| leads(*id, up)).map(|(id, _)| id).collect();
    if leaders.is_empty() {
        return;
    }
    let leader = leaders[world.random_in(0..leaders.len() as u64) as usize];
    world.note(|| format!("node {}, a leader, is cut off", leader.0));
    cut_off(world, leader);
    for_a_while(world, 2000..8000, |world| world.network().heal_all());
}

fn leads(id: NodeId, up: &Up) -> bool {
    up.cluster.status().groups.iter().any(|status| status.leader == Some(id) && status.group != GroupId::SYSTEM)
}

fn fill_disk(world: &World) {
    let node = any(world);
    // Leave enough space for deletes, for votes only, or for nothing.
    let free_bytes = [RESERVE.store_bytes, RESERVE.change_bytes, 0][world.random_in(0..3) as usize].saturating_sub(1);
    let leave_space = move |world: &World, free_bytes| {
        if let Some(node) = world.nodes().get(&node) {
            node.leave_space(free_bytes);
        }
    };
    world.note(|| format!("the disk of node {} has {free_bytes} bytes left", node.0));
    leave_space(world, Some(free_bytes));
    for_a_while(world, 1000..6000, move |world| leave_space(world, None));
}

fn bad_network(world: &World) {
    let lost = world.random_in(0..300) as u32;
    let doubled = world.random_in(0..200) as u32;
    let slowest = Duration::from_millis(world.random_in(10..400));
    world.note(|| format!("{lost} ‰ of messages are lost, {doubled} ‰ doubled, all late by up to {slowest:?}"));
    world.network().set_lost_per_mille(lost);
    world.network().set_doubled_per_mille(doubled);
    world.network().set_delay(*QUICK.start()..=slowest);
    for_a_while(world, 500..4000, |world| {
        world.network().set_lost_per_mille(0);
        world.network().set_doubled_per_mille(0);
        world.network().set_delay(QUICK);
    });
}

// ---- members ----

/// Runs `work` in the background through a random node that is up. A failure is not retried.
fn through_any<F: Future<Output = ()> + Send + 'static>(world: &World, work: impl FnOnce(World, Cluster) -> F) {
    if let Some(up) = world.any_node() {
        tokio::spawn(work(world.clone(), up.cluster));
    }
}

fn join(world: &World) {
    let next = world.next_number();
    if world.known().len() >= NODES_MAX {
        return;
    }
    world.note(|| format!("node {} joins the cluster", next.0));
    through_any(world, move |world, cluster| async move {
        if world.admit(&cluster, next).await {
            world.start(next);
        }
    });
}

/// Sets a random node to draining or, in one of three cases, to active.
fn drain(world: &World) {
    let node = any(world);
    let state = if world.random_in(0..3) == 0 { NodeState::Active } else { NodeState::Draining };
    world.note(|| format!("node {} becomes {state:?}", node.0));
    through_any(world, move |world, cluster| async move {
        if state == NodeState::Active || world.reserve_drain(&cluster, node) {
            world.update(&cluster, node, NodeUpdate { state: Some(state), ..NodeUpdate::default() }).await;
        }
    });
}

/// Tries to remove a draining node. The removal is refused until the node is empty, and also if the node has become
/// active again.
fn leave(world: &World) {
    let up = world.up();
    let Some((_, first)) = up.first() else { return };
    let placement = first.cluster.placement();
    let draining = placement.nodes.values().find(|record| record.state == NodeState::Draining);
    let Some(node) = draining.map(|record| record.node) else { return };
    world.note(|| format!("node {} is being removed", node.0));
    through_any(world, move |world, cluster| async move {
        for _ in 0..REMOVALS_MAX {
            let removed = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
            if world.update(&cluster, node, removed).await {
                return world.decommission(node);
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
}

/// Drains and removes nodes, during the faults and after them, until three machines are left or the cluster refuses to
/// let another node leave.
pub async fn shrink(world: World) {
    let mut was_refused = false;
    loop {
        assert!(world.elapsed() < SHRUNK_WITHIN, "nodes that are drained do not become empty");
        pause(&world, 500..2000).await;
        let up = world.up();
        if up.is_empty() {
            continue;
        }
        let (_, Up { cluster, .. }) = &up[world.random_in(0..up.len() as u64) as usize];
        let placement = cluster.placement();
        let in_state = |state| placement.nodes.values().filter(move |record| record.state == state);
        let draining = in_state(NodeState::Draining);
        let active = in_state(NodeState::Active).collect::<Vec<_>>();
        let mut has_work_left = false;
        for node in draining.map(|record| record.node) {
            let removed = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
            if world.update(cluster, node, removed).await {
                world.decommission(node)
            } else {
                has_work_left = true;
            }
        }
        // A node of weight 0 would keep others from leaving.
        for record in active.iter().filter(|record| record.weight == 0) {
            world.update(cluster, record.node, NodeUpdate { weight: Some(100), ..NodeUpdate::default() }).await;
            has_work_left = true;
        }
        let Some(node) = active.get(world.random_in(0..active.len().max(1) as u64) as usize).map(|record| record.node)
        else {
            continue;
        };
        let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
        let is_needed = if world.reserve_drain(cluster, node) {
            let drained = cluster.metadata().commit(Change::System(SystemChange::UpdateNode { node, update })).await;
            world.note(|| format!("node {} is given back: {drained:?}", node.0));
            matches!(drained, Ok(Outcome::Refused(Refusal::TooFewNodes { .. })))
        } else {
            active.len() == HOSTS_MIN
        };
        let is_refused = is_needed && !has_work_left;
        // Wait for a second refusal: at the first one, this node may not know all members yet.
        if std::mem::replace(&mut was_refused, is_refused) && is_refused {
            // A cluster recodes the volumes that its hosts cannot hold. The disks of one host keep their codes.
            let is_one_host = active.iter().all(|record| record.host == active[0].host);
            let volumes = placement.volumes.values();
            let for_volumes = if is_one_host { domains_needed(volumes) } else { hosts_needed(volumes) };
            assert_eq!(active.len(), for_volumes.max(3), "so many are needed, and no more");
            return;
        }
    }
}

fn move_to_zone(world: &World) {
    let node = any(world);
    let zone = ["", "east", "west", "north"][world.random_in(0..4) as usize];
    world.note(|| format!("node {} is in the zone {zone:?}", node.0));
    through_any(world, move |world, cluster| async move {
        world.update(&cluster, node, NodeUpdate { zone: Some(zone.to_owned()), ..NodeUpdate::default() }).await;
    });
}

/// Splits a group just before a random owner or key range.
fn split_group(world: &World) {
    through_any(world, move |world, cluster| async move {
        let mut keys: Vec<OwnerKey> = world.owners().iter().map(|owner| owner.owner).collect();
        let maps = cluster.metadata().read_own_copy(bucket_range::query::maps).await.unwrap_or_default();
        for (user, _, map) in maps {
            keys.extend(map.ids().into_iter().map(|range| user.key_of(range)));
        }
        let boundary = keys[world.random_in(0..keys.len() as u64) as usize];
        begin_group_split(&world, &cluster, boundary).await;
    });
}

/// Returns whether the split is known to have begun. It is refused if a group begins at `boundary` already, or if too
/// many splits are in progress.
pub async fn begin_group_split(world: &World, cluster: &Cluster, boundary: OwnerKey) -> bool {
    let map = cluster.placement().map.clone();
    let begin = SystemChange::BeginSplit { parent: map.group_of(boundary), boundary, epoch: map.epoch() };
    let Ok(begun) = cluster.metadata().commit(Change::System(begin)).await else { return false };
    world.note(|| format!("a split before {boundary:?}: {begun:?}"));
    matches!(begun, Outcome::SplitBegun { .. })
}

fn change_weight(world: &World) {
    let node = any(world);
    let weight = [0, 50, 100, 100, 300][world.random_in(0..5) as usize];
    world.note(|| format!("node {} gets weight {weight}", node.0));
    through_any(world, move |world, cluster| async move {
        world.update(&cluster, node, NodeUpdate { weight: Some(weight), ..NodeUpdate::default() }).await;
    });
}

/// Restores the weight of active nodes with weight 0 if the status reports missing failure domains. Returns whether it
/// changed a weight.
///
/// A fault may set a node's weight to 0 after `shrink` has ended, when no other node can take its shards. The status
/// then rightly asks for another node.
pub async fn refill_needed_nodes(world: &World) -> bool {
    let (_, Up { cluster, .. }) = world.up().swap_remove(0);
    let placement = cluster.placement();
    if cluster.safety().domains_missing == 0 {
        return false;
    }
    let emptied = placement.nodes.values().filter(|record| record.state == NodeState::Active && record.weight == 0);
    let mut is_changed = false;
    for record in emptied {
        let update = NodeUpdate { weight: Some(100), ..NodeUpdate::default() };
        is_changed |= world.update(&cluster, record.node, update).await;
    }
    is_changed
}
