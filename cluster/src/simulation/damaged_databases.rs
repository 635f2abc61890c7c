//! Replaces the database of one node after another with an empty one, while other faults occur
//! (docs/internals/damage.md).
//!
//! This checks that a node which has lost its logs and votes breaks none of its Raft promises, so that clients notice
//! nothing.

use std::time::Duration;

use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;

use super::failing_disks::{until, until_any_may_fail};
use super::world::World;
use crate::id::NodeId;
use crate::peer::Handlers;
use crate::recovery::lost_logs;

/// The node ID under which the other nodes are queried on behalf of the stopped node, which has no network.
const PROBE_NODE: NodeId = NodeId(1000);
const REPLACEMENTS: usize = 3;
const ATTEMPTS_MAX: usize = 100;

pub async fn during(world: &World, other_faults: impl Future<Output = ()>) {
    until_any_may_fail(world).await;
    world.network().serve(PROBE_NODE, Handlers::default());
    let replacements = async {
        let mut replaced = 0;
        for _ in 0..ATTEMPTS_MAX {
            sleep(Duration::from_millis(world.random_in(200..2000))).await;
            // Like a real process, the simulation stops a node only if the others can probably do without it.
            until(world, "all nodes are up", || world.up().len() == world.known().len()).await;
            let node = NodeId(world.random_in(1..world.known().len() as u64 + 1));
            replaced += usize::from(replace(world, node).await);
            if replaced == REPLACEMENTS {
                return;
            }
        }
        panic!("only {replaced} databases could be replaced");
    };
    futures::join!(replacements, other_faults);
}

/// Replaces the database of `node`. Returns `false` if the node keeps its old database, because another node does not
/// answer or is behind.
async fn replace(world: &World, node: NodeId) -> bool {
    let others: Vec<NodeId> = world.known().into_iter().filter(|other| *other != node).collect();
    world.keep_down(node, Crash::Kill);
    let lost = lost_logs(&world.network().peers(PROBE_NODE), node, &others).await;
    world.note(|| format!("the database of node {} is replaced: {:?}", node.0, lost.as_ref().map(Vec::len)));
    if let Ok(lost) = &lost {
        world.nodes().get_mut(&node).expect("is known").replace_database(lost);
    }
    world.let_start(node);
    lost.is_ok()
}
