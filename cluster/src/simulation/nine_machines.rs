//! Nine machines, the smallest cluster that allows it, split two groups at the same time.
//!
//! This checks that both splits finish, and that the clients then read what they wrote before.

use std::time::Duration;

use futures::future::join_all;
use onggi_models::checker;
use onggi_types::format::Level;

use super::client::{Client, Records};
use super::faults::AllowedFaults;
use super::world::World;
use super::{CLIENTS, Scenario, failing_disks, invariants, run_scenario};
use crate::id::NodeId;
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::testing::simulate;

const SEED: u64 = 5;

#[test]
fn two_groups_are_split_at_the_same_time() {
    simulate(SEED, async || {
        let scenario = Scenario {
            nodes: 9,
            groups: 3,
            is_one_host: false,
            // With spread buckets, no node begins with an earlier release.
            has_spread_buckets: true,
            allowed: AllowedFaults::NOTHING,
            fault_time: Duration::from_secs(3),
            ..Scenario::from_seed(SEED)
        };
        let world = World::bootstrap(SEED, scenario).await;
        let records = Records::new();
        run_scenario(SEED, scenario, &world, &records).await;

        let cluster = world.wait_until_up(NodeId::FOUNDER).await;
        let metadata = cluster.metadata();
        assert!(metadata.has_reached_level(Level(4)).await);
        let map = cluster.placement().map.clone();
        // These owners are the middle ones of two groups. Both commands name the same map, so the second would also be
        // refused if the first split had finished.
        let owners = world.owners();
        let begins = [owners[1].owner, owners[4].owner].map(|boundary| {
            let begin = SystemChange::BeginSplit { parent: map.group_of(boundary), boundary, epoch: map.epoch() };
            metadata.commit(Change::System(begin))
        });
        for outcome in join_all(begins).await {
            assert!(matches!(outcome, Ok(Outcome::SplitBegun { .. })), "{outcome:?}");
        }
        let have_finished = || cluster.placement().map.partitions().len() == map.partitions().len() + 2;
        failing_disks::until(&world, "both splits have finished", have_finished).await;
        invariants::converge(&world).await;

        for (_, up) in world.up() {
            Client::new(SEED, CLIENTS, world.clone(), records.clone()).read_all(&up, Duration::ZERO).await;
        }
        if let Err(violation) = checker::check(&records.history()) {
            panic!("{violation}");
        }
        for (_, up) in world.up() {
            up.cluster.stop().await;
        }
    });
}
