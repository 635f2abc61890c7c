//! Loses a machine of an idle cluster for good. The machine has a replica of the group with the objects' records and
//! inline bodies, a copy of one object, and a shard of another.
//!
//! This checks that all other machines notice the loss, and that the repair restores the tolerance and the bytes.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_storage_engine::env::simulated_disk::Crash;

use super::progress::Progress;
use super::{any_disk, first_disks, lack_of_tolerance};
use crate::id::{NodeId, UserId};
use crate::metadata::volume::VolumeRecord;
use crate::simulation::faults::cut_off;
use crate::simulation::lasting_objects::{LastingObjects, SIZES};
use crate::simulation::world::World;

/// Each round stores an object of each size. Three of a hundred machines get a copy in a round.
const ROUNDS_MAX: usize = 1000;
/// The precision of the times at which the loss is noticed.
const NOTICE_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct Loss {
    disks: Vec<NodeId>,
    /// The simulated time of the loss.
    lost_at: Duration,
    objects: LastingObjects,
    /// The disks that have the other copies of one object of the lost machine.
    other_copies: Vec<NodeId>,
}

/// Stores objects, loses a machine, and waits until all others have noticed it.
pub async fn lose_a_machine(world: &World) -> Loss {
    let placement = any_disk(world).placement();
    let disks = world.scenario().process_of(placement.voters(placement.group_of(UserId::ROOT.owner_key()))[0]);
    let (objects, replicated) = store_objects_on(world, &disks).await;
    let other_copies = replicated.holders.into_iter().filter(|holder| !disks.contains(holder)).collect();

    // A machine without power refuses no call, as a stopped disk of the simulation does. It is just silent.
    let lost_at = world.elapsed();
    cut_off(world, disks[0]);
    let others = first_disks(world).into_iter().filter(|first| *first != disks[0]);
    let hosts: Vec<_> = others.map(|first| world.nodes()[&first].host.clone()).collect();
    let mut first_after = None;
    let all_after = Progress::begin(world, "the notice of the loss")
        .until(NOTICE_POLL_INTERVAL, || {
            let aware = hosts.iter().filter(|host| disks.iter().all(|disk| host.liveness().is_down(*disk))).count();
            if aware > 0 && first_after.is_none() {
                first_after = Some(world.elapsed() - lost_at);
            }
            (aware < hosts.len()).then(|| format!("{aware} of {} machines know of it", hosts.len()))
        })
        .await;
    let first_after = first_after.expect("there are other machines");
    assert!(!first_after.is_zero(), "the machine counted as down before it was lost");
    println!(
        "The first machine counts the lost disks as down after {first_after:.1?}, and all do after {all_after:.1?}."
    );
    kill_machine(world, disks[0]);
    Loss { disks, lost_at, objects, other_copies }
}

/// Waits until the lost machine is replaced everywhere, and reads the objects before and after further losses.
pub async fn check_repair(world: &World, loss: Loss) {
    let Loss { disks, lost_at, objects, other_copies } = loss;
    let survivor = any_disk(world);
    let is_lost = |node: NodeId| disks.contains(&node);
    Progress::begin(world, "the repair")
        .until(Duration::from_secs(1), || {
            let placement = survivor.placement();
            let groups = placement.groups.values().filter(|record| record.nodes().into_iter().any(is_lost)).count();
            let volumes = placement.volumes.values().filter(|record| record.nodes().any(is_lost)).count();
            if groups + volumes > 0 {
                return Some(format!("{groups} groups and {volumes} volumes still have the lost machine"));
            }
            lack_of_tolerance(&survivor)
        })
        .await;
    println!("The full tolerance is back {:.0?} after the loss.", world.elapsed() - lost_at);
    let progress = Progress::begin(world, "the reading of the objects");
    objects.check(&survivor).await;

    // From here on, one object has only the copy that the repair has made.
    assert!(other_copies.len() as u64 <= survivor.safety().hosts_may_fail, "{other_copies:?} may not all be lost");
    for disk in other_copies {
        kill_machine(world, disk);
        objects.check(&any_disk(world)).await;
        progress.print(&format!("all were read without the machine of disk {} too", disk.0));
    }
}

/// Stores objects of every size through one machine after the other, until `disks` have a copy and a shard. Returns them
/// with the volume of such a copy.
async fn store_objects_on(world: &World, disks: &[NodeId]) -> (LastingObjects, VolumeRecord) {
    let mut progress = Progress::begin(world, "the writing of the objects");
    let mut objects = LastingObjects::create(&any_disk(world)).await;
    for (round, writer) in first_disks(world).into_iter().cycle().take(ROUNDS_MAX).enumerate() {
        objects.store(&world.wait_until_up(writer).await, &SIZES).await;
        let volumes = volumes_with_blobs(world, disks).await;
        if volumes.iter().any(|volume| volume.data_shards > 0)
            && let Some(replicated) = volumes.into_iter().find(|volume| volume.data_shards == 0)
        {
            progress.print(&format!("{} objects are stored", (round + 1) * SIZES.len()));
            return (objects, replicated);
        }
        progress.report(|| format!("{round} rounds"));
    }
    panic!("{disks:?} have not got a copy and a shard in {ROUNDS_MAX} rounds");
}

async fn volumes_with_blobs(world: &World, disks: &[NodeId]) -> Vec<VolumeRecord> {
    let mut volumes = BTreeSet::new();
    for disk in disks {
        let cluster = world.wait_until_up(*disk).await;
        let blobs = cluster.engine().chunk_store().blobs(None, usize::MAX).await.expect("lists");
        volumes.extend(blobs.iter().filter_map(|(blob, _)| blob.volume()));
    }
    let placement = any_disk(world).placement();
    volumes.iter().filter_map(|volume| placement.volumes.get(volume).cloned()).collect()
}

fn kill_machine(world: &World, node: NodeId) {
    world.scenario().process_of(node).into_iter().for_each(|disk| world.keep_down(disk, Crash::LoseAll));
}
