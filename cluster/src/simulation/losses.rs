//! Kills as many nodes at once as the status allows, at any moment of writes, repairs, growth and recoding.
//!
//! This checks that whenever the status says that N nodes may fail, any N nodes can be lost.

use std::time::Duration;

use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;

use super::client::Client;
use super::failing_disks::{add_disk, all_nodes_report, any_up, replace, until};
use super::world::World;
use super::{LOSS_NOTICED_WITHIN, Scenario};
use crate::placement::Safety;

const MEMBERS: usize = 6;
const ROUNDS: usize = 3;

/// Lets the cluster grow to six nodes, and then loses some of them again and again while clients work. The last ones never
/// return, and are replaced.
pub async fn grow_and_lose(world: &World, scenario: Scenario, mut client: Client) {
    grow(world).await;
    let may_fail = |safety: Safety| if scenario.is_one_host { safety.disks_may_fail } else { safety.hosts_may_fail };
    for round in 0..ROUNDS {
        // The first loss may come while old data is still being converted to the higher redundancy.
        let wanted = if round == 0 { world.random_in(1..3) } else { 2 };
        if round > 0 && world.random_in(0..2) == 0 {
            miss_writes(world).await;
        }
        let is_allowed =
            || world.up().len() == world.known().len() && all_nodes_report(world, |safety| may_fail(safety) >= wanted);
        until(world, &format!("{wanted} may fail"), is_allowed).await;
        let mut dead = Vec::new();
        for _ in 0..wanted {
            let node = any_up(world);
            world.kill_disk(node);
            dead.push(node);
        }
        let (_, survivor) = world.up().swap_remove(0);
        client.read_all(&survivor, LOSS_NOTICED_WITHIN).await;
        client.write_for_all(&survivor, LOSS_NOTICED_WITHIN).await;
        for node in dead {
            if round + 1 == ROUNDS { replace(world, node).await } else { world.revive_disk(node) }
        }
    }
    // The admission of a replacement may have failed, and an operator would try again.
    grow(world).await;
    until(world, "two may fail in the end", || all_nodes_report(world, |safety| may_fail(safety) == 2)).await;
}

async fn grow(world: &World) {
    while world.known().len() < MEMBERS {
        // Wait so that the cluster stores some data at each size, in the layout of that size.
        sleep(Duration::from_millis(world.random_in(2000..7000))).await;
        add_disk(world).await;
        world.start_members();
    }
}

/// Kills or isolates a node for a moment, so that afterwards it is up but has missed some writes.
async fn miss_writes(world: &World) {
    let node = any_up(world);
    world.note(|| format!("node {} misses writes", node.0));
    match world.random_in(0..2) {
        0 => world.end(node, Crash::Kill),
        _ => world.network().isolate(node, world.known().into_iter().filter(|other| *other != node)),
    }
    sleep(Duration::from_millis(world.random_in(500..4000))).await;
    world.network().heal_all();
    world.start(node);
}
