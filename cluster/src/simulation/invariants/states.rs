//! Replicas that have applied the same entry have the same records, and each node holds the placement of its records.

use std::collections::BTreeMap;

use crate::client::placement::Placement;
use crate::id::GroupId;
use crate::metadata::view::{KeyRange, MetadataView};
use crate::raft::GroupKeys;
use crate::simulation::world::World;
use crate::store_view::StoreView;

/// Returns the applied position and a checksum of all records, by group, for all replicas that are up.
fn states(world: &World) -> BTreeMap<GroupId, Vec<(u64, Vec<u8>, u32)>> {
    let mut states: BTreeMap<GroupId, Vec<(u64, Vec<u8>, u32)>> = BTreeMap::new();
    for (id, up) in world.up() {
        let placement = up.cluster.placement();
        for group in up.cluster.groups().all() {
            // A group that is installing a snapshot has no view.
            if group.local_view().is_err() {
                continue;
            }
            // In a large cluster, only one disk of each machine keeps the system group up to date.
            if group.id() == GroupId::SYSTEM && up.cluster.system_replica().node() != id {
                continue;
            }
            let snapshot = up.cluster.engine().metadata_store().snapshot();
            let keys = match group.id() {
                GroupId::SYSTEM => GroupKeys::system(),
                owners => placement.keys_of(owners),
            };
            let ranges = keys.state_keys(&snapshot).expect("reads").records;
            let view = StoreView::new(snapshot);
            let applied = view.get(&keys.applied()).expect("reads");
            let Some(applied) = applied else { continue };
            states.entry(group.id()).or_default().push((id.0, applied.to_vec(), checksum(&view, &ranges)));
        }
    }
    states
}

fn checksum(view: &StoreView, ranges: &[KeyRange]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for range in ranges {
        view.scan(range.bounds(), &mut |key, value| {
            hasher.update(key);
            hasher.update(value);
            std::ops::ControlFlow::Continue(())
        })
        .expect("scans");
    }
    hasher.finalize()
}

pub fn check_equal_at_equal_index(world: &World) {
    for (group, states) in states(world) {
        let mut known: BTreeMap<Vec<u8>, (u64, u32)> = BTreeMap::new();
        for (node, applied, checksum) in states {
            let (other, expected) = *known.entry(applied).or_insert((node, checksum));
            assert_eq!(checksum, expected, "nodes {other} and {node} have other records of group {}", group.0);
        }
    }
}

/// Returns a group whose replicas have not applied the same entries.
pub fn unequal(world: &World) -> Option<String> {
    let unequal = |states: &[(u64, Vec<u8>, u32)]| states.windows(2).any(|pair| pair[0].1 != pair[1].1);
    let (group, _) = states(world).into_iter().find(|(_, states)| unequal(states))?;
    Some(format!("the replicas of group {} have not applied the same", group.0))
}

/// Returns a node whose placement is not what a full read of its records gives.
pub fn outdated_placement(world: &World) -> Option<String> {
    for (id, up) in world.up() {
        let Ok(view) = up.cluster.system_replica().local_view() else { continue };
        if Placement::read(&view).expect("reads").is_some_and(|stored| stored != *up.cluster.placement()) {
            return Some(format!("node {} holds another placement than its records have", id.0));
        }
    }
    None
}
