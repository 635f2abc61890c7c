//! The maps of the divided buckets that this node has used, each with the routes that it has learned since. An outdated
//! map only costs a read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::client::ranges::BucketRef;
use crate::client::ranges::routes::{Bounds, RangeRoute, Routes};
use crate::id::{BucketId, OwnerKey};
use crate::metadata::bucket_range::map::{MOVES_MAX, RangeMapRecord};
use crate::metadata::key::BucketSpace;

/// The most ranges in all cached maps. Each takes some tens of bytes and a name, and so do its few routes.
const RANGES_MAX: usize = 16 * 1024;
/// The most ranges that a lookup asks by their routes. It then asks those of the map.
const HOPS_MAX: usize = 4;

pub(super) struct KnownMap {
    pub(super) home: BucketSpace,
    /// The bucket's name, once a request has used it.
    name: Option<String>,
    pub(super) map: RangeMapRecord,
    routes: RwLock<Routes>,
}

/// The maps by the key of their home. Only buckets under a user's own key share an entry.
#[derive(Default)]
pub(crate) struct MapCache(RwLock<BTreeMap<OwnerKey, Vec<Arc<KnownMap>>>>);

impl KnownMap {
    /// Returns the range to ask for a name, after the ranges in `asked` have refused it. The ranges that the map names come
    /// last, so that a wrong route cannot hide them.
    pub(super) fn next_route(&self, name: &str, asked: &[BucketId]) -> Option<RangeRoute> {
        let learned = self.routes.read().find(name);
        match learned {
            Some(route) if asked.len() < HOPS_MAX && !asked.contains(&route.range) => Some(route),
            _ => self.map.candidates(name).find(|range| !asked.contains(range)).map(RangeRoute::unconfirmed),
        }
    }

    pub(super) fn learn(&self, range: BucketId, bounds: &Bounds) {
        self.routes.write().learn(range, bounds);
    }

    /// Returns whether the map has so many more routes than ranges that it has to be read again. Each move in progress adds
    /// up to two routes.
    pub(super) fn is_outgrown(&self) -> bool {
        self.routes.read().count() > 2 * (self.map.ranges.len() + MOVES_MAX)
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

    /// Stores the map that was read for a request to `bucket`. If the map is unchanged, its routes stay.
    pub(super) fn insert(&self, home: BucketSpace, bucket: &BucketRef, map: RangeMapRecord) -> Arc<KnownMap> {
        let mut maps = self.0.write();
        if maps.values().flatten().map(|known| known.map.ranges.len()).sum::<usize>() > RANGES_MAX {
            maps.clear();
        }
        let entry = maps.entry(home.owner).or_default();
        let earlier = entry.iter().find(|known| known.home == home);
        let name = match bucket {
            BucketRef::Name { name, .. } => Some(name.clone()),
            BucketRef::Id(_) => earlier.and_then(|known| known.name.clone()),
        };
        let routes = match earlier {
            Some(known) if known.map == map && known.name == name => return known.clone(),
            Some(known) if known.map == map => known.routes.read().clone(),
            _ => Routes::from(&map),
        };
        entry.retain(|known| known.home != home && !known.is_of(bucket));
        let known = Arc::new(KnownMap { home, name, map, routes: RwLock::new(routes) });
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
    use std::sync::Arc;

    use super::{KnownMap, MapCache};
    use crate::client::ranges::routes::tests::bounds;
    use crate::id::{BucketId, UserId};
    use crate::metadata::bucket_range::map::RangeMapRecord;
    use crate::metadata::bucket_range::{Edge, Goal, Heirs, RangeMove};
    use crate::metadata::key::BucketSpace;

    const SOURCE: BucketId = BucketId(1);
    const TARGET: BucketId = BucketId(2);

    /// Stores the map of a bucket during its first split.
    fn read_map(cache: &MapCache) -> Arc<KnownMap> {
        let home = BucketSpace::for_user(UserId::ROOT, SOURCE);
        let split = RangeMove { epoch: 1, source: SOURCE, target: TARGET, edge: Edge::Upper, goal: Goal::Entries(9) };
        cache.insert(
            home,
            &home.into(),
            RangeMapRecord { epoch: 1, moves: vec![split], ..RangeMapRecord::whole(SOURCE) },
        )
    }

    /// Returns the ranges that a lookup asks if all of them refuse the name.
    fn asked(known: &KnownMap, name: &str) -> Vec<BucketId> {
        let mut asked = Vec::new();
        while let Some(route) = known.next_route(name, &asked) {
            asked.push(route.range);
        }
        asked
    }

    #[test]
    fn moved_names_go_straight_to_the_target_also_after_the_same_map_is_read_again() {
        let cache = MapCache::default();
        read_map(&cache).learn(SOURCE, &bounds(1, "", Some("m"), Heirs { lower: None, upper: Some(TARGET) }));
        let known = read_map(&cache);
        assert_eq!(asked(&known, "t"), [TARGET, SOURCE]);
        assert_eq!(asked(&known, "c"), [SOURCE, TARGET]);
    }

    #[test]
    fn a_wrong_route_does_not_hide_the_ranges_of_the_map() {
        let known = read_map(&MapCache::default());
        let ended = BucketId(9);
        known.learn(ended, &bounds(1, "m", None, Heirs::default()));
        assert_eq!(asked(&known, "t"), [ended, SOURCE, TARGET]);
    }

    #[test]
    fn a_map_is_outgrown_after_many_splits() {
        let known = read_map(&MapCache::default());
        for number in 10..20 {
            assert!(!known.is_outgrown());
            known.learn(BucketId(number), &bounds(1, &number.to_string(), None, Heirs::default()));
        }
        assert!(known.is_outgrown());
    }
}
