//! Tracks since when each copy or shard of a volume has been absent from this node, as far as this node knows. It keeps
//! only recent changes beside the replica map, because nearly all shards of a large cluster were never here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::data::replica_map::{Member, ReplicaMap};
use crate::id::{NodeId, VolumeId};

/// Cheap to clone; all clones share their state.
#[derive(Clone)]
pub(super) struct DepartedVolumes {
    node: NodeId,
    clock: Arc<dyn Clock>,
    grace: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    map: Option<Arc<ReplicaMap>>,
    /// When the volumes up to each number were first seen. What they did not have here has been absent since then.
    known_since: BTreeMap<VolumeId, Instant>,
    /// The copies and shards that became absent later, until they are long gone.
    absent_since: BTreeMap<(VolumeId, Option<u8>), Instant>,
}

impl DepartedVolumes {
    pub fn new(node: NodeId, clock: Arc<dyn Clock>, grace: Duration) -> Self {
        Self { node, clock, grace, state: Arc::default() }
    }

    /// Returns the volumes with a copy or shard that has left since the last call, or is new and not here.
    pub fn update(&self, map: &Arc<ReplicaMap>) -> BTreeSet<VolumeId> {
        let now = self.clock.now();
        let mut state = self.state.lock();
        state.absent_since.retain(|_, since| now.saturating_duration_since(*since) < self.grace);
        let before = state.map.replace(map.clone());
        let last_known = state.known_since.keys().next_back().copied();
        let mut departed = BTreeSet::new();
        for volume in map.changed_volumes(before.as_deref()) {
            if Some(volume) > last_known {
                if !self.absent_parts(map, volume).is_empty() {
                    departed.insert(volume);
                }
                continue;
            }
            let absent_before = before.as_ref().map(|before| self.absent_parts(before, volume)).unwrap_or_default();
            for shard in self.absent_parts(map, volume).into_iter().filter(|shard| !absent_before.contains(shard)) {
                state.absent_since.insert((volume, shard), now);
                departed.insert(volume);
            }
        }
        if let Some(last) = map.last_volume().filter(|last| Some(*last) > last_known) {
            state.known_since.insert(last, now);
        }
        departed
    }

    /// Returns whether a shard, or with `None` the copy, has been absent from this node for a grace period.
    pub fn is_long_gone(&self, volume: VolumeId, shard: Option<u8>) -> bool {
        let state = self.state.lock();
        let known_since = || state.known_since.range(volume..).next().map(|(_, since)| since);
        let since = state.absent_since.get(&(volume, shard)).or_else(known_since);
        since.is_some_and(|since| self.clock.now().saturating_duration_since(*since) >= self.grace)
            && state.map.as_ref().is_some_and(|map| self.absent_parts(map, volume).contains(&shard))
    }

    fn absent_parts(&self, map: &ReplicaMap, volume: VolumeId) -> Vec<Option<u8>> {
        let Ok(set) = map.set_for_volume(volume) else { return Vec::new() };
        let local: Vec<Member> = set.all_members().filter(|member| member.node == self.node).collect();
        set.all_shard_numbers().filter(|shard| local.iter().all(|member| member.shard != *shard)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::testing::set_clock::SetClock;
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::volume::VolumeRecord;

    const GRACE: Duration = Duration::from_secs(10);

    /// Returns a map in which each volume has one copy, on these nodes.
    fn map_with(holders: &[u64]) -> Arc<ReplicaMap> {
        let record = |(number, node): (u32, &u64)| VolumeRecord::settled(VolumeId(number), vec![NodeId(*node)], 0);
        let records: Vec<VolumeRecord> = (1..).zip(holders).map(record).collect();
        Arc::new(ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_volumes(&records))
    }

    #[test]
    fn the_grace_period_begins_when_a_volume_leaves_or_is_first_seen() {
        let clock = SetClock::new();
        let departed = DepartedVolumes::new(NodeId(1), clock.clone(), GRACE);
        let long_gone = || [1, 2, 3, 4].map(|volume| departed.is_long_gone(VolumeId(volume), None));
        let update = |holders: &[u64]| Vec::from_iter(departed.update(&map_with(holders)));
        assert_eq!(update(&[1, 2]), [VolumeId(2)]);
        assert_eq!(long_gone(), [false; 4]);
        clock.advance(GRACE);
        assert_eq!(long_gone(), [false, true, false, false]);
        assert!(update(&[1, 3]).is_empty(), "a move between other disks changes nothing");
        assert_eq!(update(&[2, 3, 2]), [VolumeId(1), VolumeId(3)]);
        assert_eq!(long_gone(), [false, true, false, false]);
        clock.advance(GRACE);
        assert!(update(&[2, 1, 2]).is_empty());
        assert_eq!(long_gone(), [true, false, true, false]);
        assert_eq!(update(&[2, 3, 2]), [VolumeId(2)]);
        assert_eq!(long_gone(), [true, false, true, false], "the second volume has left again");
        assert!(!departed.is_long_gone(VolumeId(1), Some(0)), "the map knows no such shard");
    }
}
