//! Conditions that must always hold (`watch`), or some time after the last fault (`converge`).

mod counters;
pub mod durable_bytes;
mod failures;
mod key_ranges;
pub mod limits;
mod promotions;
mod referenced_bytes;
mod references;
mod replicas;
mod states;
mod stored_records;
mod survivable;
mod tiered_bytes;
mod zones;

use std::time::Duration;

use self::promotions::Promotions;
use self::replicas::Replicas;
use self::stored_records::StoredRecords;
use self::survivable::Survivable;
use super::world::World;

/// Interval for checking the nodes while there are faults.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Every `WALK_EVERY` checks, all references to blobs are read, and every `COMPARE_EVERY` checks, the states of all
/// replicas are compared. Both read all records.
const WALK_EVERY: u32 = 5;
const COMPARE_EVERY: u32 = 40;
/// Every `EXAMINE_EVERY` checks, the status is compared with what the disks have.
const EXAMINE_EVERY: u32 = 20;
/// The cluster must converge within this time after the last fault. It allows for elections, snapshots, and back-fills
/// of every group in turn.
const CONVERGED_WITHIN: Duration = Duration::from_secs(240);

/// Checks the invariants periodically until the future is dropped.
pub async fn watch(world: World) {
    let mut replicas = Replicas::default();
    let mut promotions = Promotions::default();
    let mut survivable = Survivable::default();
    for round in 0..=u32::MAX {
        tokio::time::sleep(POLL_INTERVAL).await;
        let groups = world.groups();
        failures::check(&groups);
        replicas.check(&groups, &world);
        if round.is_multiple_of(WALK_EVERY) {
            promotions.check(&world).await;
        }
        if round.is_multiple_of(EXAMINE_EVERY) {
            survivable.check(&world).await;
        }
        if round.is_multiple_of(COMPARE_EVERY) {
            states::check_equal_at_equal_index(&world);
        }
    }
}

/// Waits until every group is on its target nodes, its replicas agree and have all bytes, no work between key ranges is
/// left, and nothing else is stored.
pub async fn converge(world: &World) {
    let end = world.elapsed() + CONVERGED_WITHIN;
    loop {
        world.decommission_removed();
        let unsettled = replicas::unsettled(world).or_else(|| states::unequal(world));
        let unsettled = unsettled.or_else(|| states::outdated_placement(world));
        let unsettled = unsettled.or_else(|| key_ranges::unsettled(world));
        let problem = match unsettled.or_else(|| tiered_bytes::unsettled(world)) {
            Some(problem) => Some(problem),
            None => referenced_bytes::unsettled(world).await,
        };
        let Some(problem) = problem else { break };
        assert!(world.elapsed() < end, "not within {CONVERGED_WITHIN:?}: {problem}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let volumes = world.up().first().map_or(0, |(_, up)| up.cluster.placement().volumes.len());
    world.note(|| format!("converged with {volumes} volumes"));
    states::check_equal_at_equal_index(world);
    let stored = StoredRecords::read(world).expect("all is well");
    key_ranges::check(&stored);
    references::check(&stored);
    counters::check(world, &stored);
    zones::check(world);
}
