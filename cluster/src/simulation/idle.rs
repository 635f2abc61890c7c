//! Clients use a host with two hard disks and an SSD, and then stop sending requests.
//!
//! This checks that writes and syncs on the hard disks cease soon afterwards, until a shutdown saves the clock's
//! checkpoint.

use std::collections::BTreeSet;
use std::mem::take;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::client::Records;
use super::faults::AllowedFaults;
use super::world::World;
use super::{Scenario, run_scenario};
use crate::id::NodeId;
use crate::testing::simulate;

const SEED: u64 = 5;
/// With two groups, `node::open` gives these nodes hard disks.
const HARD_DISKS: [NodeId; 2] = [NodeId(1), NodeId(3)];
/// The length of one observation period. It is longer than the ten-minute intervals of the clock, the janitor and the
/// tree job. Sweep and repair run every few seconds.
const QUIET: Duration = Duration::from_secs(11 * 60);
/// The number of observation periods. The cleanup after the last request may take all but one of them.
const PERIODS_MAX: usize = 4;

#[test]
fn idle_hard_disks_are_left_alone_until_a_stop_saves_the_time() {
    simulate(SEED, async || {
        let scenario = Scenario {
            nodes: 3,
            groups: 2,
            is_one_host: true,
            allowed: AllowedFaults::NOTHING,
            fault_time: Duration::from_secs(3),
            ..Scenario::from_seed(SEED)
        };
        let world = World::bootstrap(SEED, scenario).await;
        run_scenario(SEED, scenario, &world, &Records::new()).await;
        wait_until_quiet(&world).await;

        let checkpoint = || world.nodes()[&HARD_DISKS[0]].fs.content(Path::new("/drive/clock"));
        let before = checkpoint();
        for (_, up) in world.up() {
            up.cluster.stop().await;
        }
        assert_ne!(checkpoint(), before, "the stop has not saved the time");
    });
}

async fn wait_until_quiet(world: &World) {
    let steps: Arc<Mutex<BTreeSet<(NodeId, &'static str)>>> = Arc::default();
    for id in HARD_DISKS {
        let nodes = world.nodes();
        for listener in [&nodes[&id].fs.listener, &nodes[&id].database.listener] {
            let steps = steps.clone();
            listener.set_callback(move |step| {
                steps.lock().insert((id, step));
            });
        }
    }
    for period in 1..=PERIODS_MAX {
        sleep(QUIET).await;
        let seen = take(&mut *steps.lock());
        if seen.is_empty() {
            assert!(period > 1, "not even the cleanup was noticed");
            return;
        }
        assert!(period < PERIODS_MAX, "idle disks are still written to: {seen:?}");
    }
}
