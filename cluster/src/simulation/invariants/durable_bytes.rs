//! When a body is acknowledged, a majority of the holders of its volume, or of its group's replicas, has stored it so
//! that it survives a loss of power.

use onggi_storage_engine::env::simulated_disk::SimulatedDisk;

use crate::id::OwnerKey;
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;
use crate::simulation::node::{DiskHealth, SHARD_BYTES_MIN, Up};
use crate::simulation::world::World;

/// Checks that enough nodes have stored a body durably. `marks` are byte sequences that occur only in this body.
/// `bytes` is its size before compression, by which the writer chooses the volume. `owner` is the key in the id of its
/// blob, wherever its record is.
///
/// Nodes that are down count too, because the bytes are on their disks, and so do disks that lose bytes. Bodies that
/// may be divided into shards are not checked here, but by `survivable`, and by reading them after all faults have
/// ended.
pub fn check(world: &World, owner: OwnerKey, bytes: usize, marks: &[&[u8]]) {
    // A small body is written as copies, and gets shards only if its volume is recoded.
    let is_small = (bytes as u64) < SHARD_BYTES_MIN;
    let may_divide = |volume: &VolumeRecord| volume.data_shards > 0 && (!is_small || volume.recoding.is_some());
    let has_shards = |up: &Up| up.cluster.placement().volumes.values().any(may_divide);
    if world.up().iter().any(|(_, up)| has_shards(up)) {
        return;
    }
    let has = |fs: &SimulatedDisk| marks.iter().all(|mark| fs.holds_durably(mark));
    let copies = world.nodes().values().filter(|node| node.health != DiskHealth::Good || has(&node.fs)).count();
    // While the members change, use the smallest number of voters or holders that any node knows.
    let voters = world.up().into_iter().filter_map(|(_, up)| {
        let placement = up.cluster.placement();
        let voters = placement.groups.get(&placement.map.group_of(owner)).map(|record| record.voters.len());
        voters.into_iter().chain(placement.volumes.values().map(|volume| volume.holders.len())).min()
    });
    let needed = voters.min().map_or(1, majority);
    assert!(copies >= needed, "acknowledged with {copies} durable copies of {needed}: {owner:?}");
}
