//! The maps of the divided buckets that this node has used. An outdated map only costs a read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use crate::client::ranges::BucketRef;
use crate::id::{BucketId, OwnerKey};
use crate::metadata::bucket_range::Edge;
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::key::BucketSpace;

/// The most ranges in all cached maps. Each takes some tens of bytes, and a kibibyte at most.
const RANGES_MAX: usize = 16 * 1024;

pub(super) struct KnownMap {
    pub(super) home: BucketSpace,
    /// The bucket's name, once a request has used it.
    name: Option<String>,
    pub(super) map: RangeMapRecord,
    /// For the target of each move, the name that was found there furthest from the edge at which the move began.
    arrived: Mutex<BTreeMap<BucketId, String>>,
}

/// The maps by the key of their home. Only buckets under a user's own key share an entry.
#[derive(Default)]
pub(crate) struct MapCache(RwLock<BTreeMap<OwnerKey, Vec<Arc<KnownMap>>>>);

impl KnownMap {
    /// Returns the ranges that may hold a name. The target of a move comes first if the move is known to have passed the
    /// name, so that the source is relieved of it.
    pub(super) fn candidates(&self, name: &str) -> impl Iterator<Item = BucketId> + use<> {
        let mut mapped = self.map.candidates(name);
        let mut candidates = [mapped.next(), mapped.next()];
        if candidates[1].is_some_and(|target| self.has_arrived(target, name)) {
            candidates.reverse();
        }
        candidates.into_iter().flatten()
    }

    /// Notes which range has answered for a name.
    pub(super) fn record_holder(&self, name: &str, range: BucketId) {
        if self.map.candidates(name).nth(1) == Some(range) && !self.has_arrived(range, name) {
            self.arrived.lock().insert(range, name.to_owned());
        }
    }

    fn has_arrived(&self, target: BucketId, name: &str) -> bool {
        let Some(range_move) = self.map.moves.iter().find(|each| each.target == target) else { return false };
        self.arrived.lock().get(&target).is_some_and(|furthest| match range_move.edge {
            Edge::Lower => name <= furthest.as_str(),
            Edge::Upper => name >= furthest.as_str(),
        })
    }

    fn is_of(&self, bucket: &BucketRef) -> bool {
        match bucket {
            BucketRef::Id(space) => *space == self.home,
            BucketRef::Name { name, .. } => self.name.as_ref() == Some(name),
        }
    }
}

impl MapCache {
    pub(super) fn find(&self, bucket: &BucketRef) -> Option<Arc<KnownMap>> {
        self.0.read().get(&bucket.owner())?.iter().find(|known| known.is_of(bucket)).cloned()
    }

    /// Stores the map that was read for a request to `bucket`.
    pub(super) fn insert(&self, home: BucketSpace, bucket: &BucketRef, map: RangeMapRecord) -> Arc<KnownMap> {
        let mut maps = self.0.write();
        if maps.values().flatten().map(|known| known.map.ranges.len()).sum::<usize>() > RANGES_MAX {
            maps.clear();
        }
        let entry = maps.entry(home.owner).or_default();
        let name = match bucket {
            BucketRef::Name { name, .. } => Some(name.clone()),
            BucketRef::Id(_) => entry.iter().find(|known| known.home == home).and_then(|known| known.name.clone()),
        };
        let same_map = entry.iter().find(|known| known.home == home && known.map == map);
        let arrived = Mutex::new(same_map.map(|known| known.arrived.lock().clone()).unwrap_or_default());
        entry.retain(|known| known.home != home && !known.is_of(bucket));
        let known = Arc::new(KnownMap { home, name, map, arrived });
        entry.push(known.clone());
        known
    }

    pub(super) fn forget(&self, bucket: &BucketRef) {
        let mut maps = self.0.write();
        let owner = bucket.owner();
        if let Some(entry) = maps.get_mut(&owner) {
            entry.retain(|known| !known.is_of(bucket));
            if entry.is_empty() {
                maps.remove(&owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MapCache;
    use crate::id::{BucketId, UserId};
    use crate::metadata::bucket_range::map::RangeMapRecord;
    use crate::metadata::bucket_range::{Edge, Goal, RangeMove};
    use crate::metadata::key::BucketSpace;

    #[test]
    fn the_target_of_a_move_is_asked_first_for_the_names_that_the_move_has_passed() {
        let home = BucketSpace::for_user(UserId::ROOT, BucketId(1));
        let source = home.bucket;
        let target = BucketId::spread(1);
        for (edge, passed, ahead) in [(Edge::Upper, "t", "c"), (Edge::Lower, "c", "t")] {
            let range_move = RangeMove { epoch: 1, source, target, edge, goal: Goal::Entries(9) };
            let map = RangeMapRecord { epoch: 1, moves: vec![range_move], ..RangeMapRecord::whole(source) };
            let cache = MapCache::default();
            let known = cache.insert(home, &home.into(), map.clone());
            assert!(known.candidates(passed).eq([source, target]));

            known.record_holder("m", target);
            known.record_holder(passed, target);
            known.record_holder(ahead, source);
            let reloaded = cache.insert(home, &home.into(), map);
            assert!(reloaded.candidates("m").eq([target, source]));
            assert!(reloaded.candidates(passed).eq([target, source]));
            assert!(reloaded.candidates(ahead).eq([source, target]));
        }
    }
}
