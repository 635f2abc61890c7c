//! Disks that flip bits and then die, in any phase of writes, rebuilds and moves. A dead disk is replaced by a new one,
//! or comes back with the contents that it had.
//! Invariant: a disk dies only while the status says that one may, so nothing may be lost.

use std::path::Path;
use std::time::Duration;

use onggi_storage_engine::env::FileSystem as _;
use tokio::time::sleep;

use super::Scenario;
use super::node::GONE_AFTER;
use super::world::World;
use crate::id::NodeId;
use crate::metadata::membership::{NodeState, NodeUpdate};
use crate::placement::Safety;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
pub const WAIT_MAX: Duration = Duration::from_secs(240);
/// Bits are not flipped in an extent's header, because a disk with a damaged header is refused at startup.
const EXTENT_HEADER_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFaults {
    /// One disk dies, while other faults occur.
    One,
    /// A second disk dies as soon as the status allows it. With erasure coding, that is during the rebuild.
    Two,
}

/// Lets disks fail while `other_faults` runs. When this returns, every member is up, or about to be.
pub async fn during(world: &World, faults: DiskFaults, other_faults: impl Future<Output = ()>) {
    until_any_may_fail(world).await;
    let deaths = async {
        let mut dead = vec![corrupt_and_kill_disk(world).await];
        if faults == DiskFaults::Two {
            until(world, "a second disk may fail", || all_nodes_report(world, |safety| safety.disks_may_fail > 0))
                .await;
            let moving = world.up().iter().map(|(_, up)| up.cluster.safety().volumes_moving).max().unwrap_or(0);
            world.note(|| format!("{moving} volumes are moving"));
            dead.push(any_up(world));
            world.kill_disk(dead[1]);
        }
        sleep(Duration::from_millis(world.random_in(0..2 * GONE_AFTER.as_millis() as u64))).await;
        dead
    };
    let (dead, ()) = futures::join!(deaths, other_faults);
    world.start_members();
    for node in dead {
        if world.random_in(0..2) == 0 {
            world.note(|| format!("the disk of node {} is back with its old contents", node.0));
            world.revive_disk(node);
            world.wait_until_up(node).await;
        } else {
            replace(world, node).await;
        }
    }
}

/// Checks that the rebuild begins at once if the dead disk is marked failed, and otherwise only after `GONE_AFTER`.
/// `scenario` must have one host with four disks.
pub async fn check_begin_of_rebuild(scenario: Scenario, is_marked_failed: bool) {
    let world = World::bootstrap(1, scenario).await;
    sleep(GONE_AFTER).await;
    until_any_may_fail(&world).await;
    let dead = NodeId(if is_marked_failed { 4 } else { 3 });
    let died = world.elapsed();
    let is_planned_with = || {
        let placement = world.up()[0].1.cluster.placement();
        placement.volumes.values().any(|volume| volume.target.contains(&dead))
    };
    assert!(is_planned_with());
    world.kill_disk(dead);
    until(&world, "the volumes have other targets", || !is_planned_with()).await;
    let waited = world.elapsed() - died;
    assert_eq!(waited < GONE_AFTER, is_marked_failed, "{waited:?}");
    for (_, up) in world.up() {
        up.cluster.stop().await;
    }
}

pub async fn until_any_may_fail(world: &World) {
    let is_safe = |safety: Safety| safety.disks_may_fail > 0 && safety.volumes_moving == 0;
    until(world, "every disk may fail", || all_nodes_report(world, is_safe)).await;
}

async fn corrupt_and_kill_disk(world: &World) -> NodeId {
    let bad = any_up(world);
    world.set_bad_disk(bad);
    for _ in 0..world.random_in(0..40) {
        sleep(Duration::from_millis(world.random_in(0..800))).await;
        flip_a_bit(world, bad);
    }
    if world.random_in(0..3) == 0 {
        // The disk dies while volumes move to a new one.
        add_disk(world).await;
        sleep(Duration::from_millis(world.random_in(0..3000))).await;
    }
    world.kill_disk(bad);
    // After this time, writes that did not reach all holders have been completed, and the rebuild begins.
    sleep(GONE_AFTER).await;
    bad
}

fn flip_a_bit(world: &World, node: NodeId) {
    let Some(fs) = world.nodes().get(&node).map(|node| node.fs.clone()) else { return };
    let extents = fs.list(Path::new("/drive/extents")).expect("lists");
    let Some(extent) = extents.get(world.random_in(0..extents.len().max(1) as u64) as usize) else { return };
    // Zeros at the end are space for further chunks.
    let end = fs.content(extent).iter().rposition(|byte| *byte != 0).unwrap_or(0);
    if end > EXTENT_HEADER_BYTES {
        let offset = world.random_in(EXTENT_HEADER_BYTES as u64..end as u64);
        world.note(|| format!("a bit flips on node {} at {offset} of {}", node.0, extent.display()));
        fs.flip_bits(extent, offset, 1 << world.random_in(0..8));
    }
}

/// Adds a disk to the cluster. The disk is not started if the answer to its admission is lost.
pub async fn add_disk(world: &World) {
    let (Some((_, cluster)), new) = (world.up().pop(), world.next_number()) else { return };
    world.note(|| format!("node {} joins the cluster", new.0));
    if world.admit(&cluster.cluster, new).await {
        world.start(new);
    }
}

/// Follows the manual's procedure: adds a disk, drains the dead disk, and removes it when it is empty.
pub async fn replace(world: &World, dead: NodeId) {
    world.note(|| format!("the disk of node {} is replaced", dead.0));
    add_disk(world).await;
    let end = world.elapsed() + WAIT_MAX;
    for state in [NodeState::Draining, NodeState::Removed] {
        set_state(world, dead, state, end).await;
    }
    world.decommission(dead);
}

/// Asks for the state again and again until it is granted. Panics if that has not happened when `end` has elapsed.
pub async fn set_state(world: &World, node: NodeId, state: NodeState, end: Duration) {
    loop {
        world.start_members();
        let cluster = world.wait_until_up(any_up(world)).await;
        let has_state = cluster.placement().nodes.get(&node).is_some_and(|record| record.state == state);
        if has_state || world.update(&cluster, node, NodeUpdate { state: Some(state), ..NodeUpdate::default() }).await {
            return;
        }
        assert!(world.elapsed() < end, "node {} does not become {state:?}: {:?}", node.0, cluster.safety());
        sleep(Duration::from_secs(1)).await;
    }
}

/// Reads everything on every disk, until the flipped bits are repaired or gone with their chunks.
pub async fn check_nothing_is_damaged(world: &World) {
    let end = world.elapsed() + WAIT_MAX;
    for (id, up) in world.up() {
        let chunks = up.cluster.engine().chunk_store();
        for (blob, _) in chunks.blobs(None, usize::MAX).await.expect("looks") {
            for (number, _) in chunks.chunks_of(vec![blob]).await.expect("looks").remove(0) {
                let is_damaged =
                    |error: onggi_types::error::Error| error.kind == onggi_types::error::ErrorKind::Corrupt;
                while chunks.read_from(blob.chunk(number), 0).await.is_err_and(is_damaged) {
                    assert!(world.elapsed() < end, "chunk {number} of {blob:?} stays damaged on node {}", id.0);
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }
}

pub fn any_up(world: &World) -> NodeId {
    let up = world.up();
    up[world.random_in(0..up.len() as u64) as usize].0
}

pub fn all_nodes_report(world: &World, condition: impl Fn(Safety) -> bool) -> bool {
    world.up().iter().all(|(_, up)| condition(up.cluster.safety()))
}

pub async fn until(world: &World, description: &str, condition: impl Fn() -> bool) {
    let end = world.elapsed() + WAIT_MAX;
    let safety = || world.up().first().map(|(_, up)| up.cluster.safety());
    while !condition() {
        assert!(world.elapsed() < end, "not within {WAIT_MAX:?}: {description}: {:?}", safety());
        sleep(POLL_INTERVAL).await;
    }
}
