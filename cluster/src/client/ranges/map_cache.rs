//! The maps of the divided buckets that this node has used. An outdated map only costs a read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::client::ranges::BucketRef;
use crate::id::OwnerKey;
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::key::BucketSpace;

/// The most ranges in all cached maps. Each takes some tens of bytes, and a kibibyte at most.
const RANGES_MAX: usize = 16 * 1024;

pub(super) struct KnownMap {
    pub(super) home: BucketSpace,
    /// The bucket's name, once a request has used it.
    name: Option<String>,
    pub(super) map: RangeMapRecord,
}

/// The maps by the key of their home. Only buckets under a user's own key share an entry.
#[derive(Default)]
pub(crate) struct MapCache(RwLock<BTreeMap<OwnerKey, Vec<Arc<KnownMap>>>>);

impl KnownMap {
    fn is_of(&self, bucket: &BucketRef) -> bool {
        match bucket {
            BucketRef::Id(space) => *space == self.home,
            BucketRef::Name { name, .. } => self.name.as_ref() == Some(name),
        }
    }
}

fn owner_of(bucket: &BucketRef) -> OwnerKey {
    match bucket {
        BucketRef::Id(BucketSpace { owner, .. }) | BucketRef::Name { owner, .. } => *owner,
    }
}

impl MapCache {
    pub(super) fn find(&self, bucket: &BucketRef) -> Option<Arc<KnownMap>> {
        self.0.read().get(&owner_of(bucket))?.iter().find(|known| known.is_of(bucket)).cloned()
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
        entry.retain(|known| known.home != home && !known.is_of(bucket));
        let known = Arc::new(KnownMap { home, name, map });
        entry.push(known.clone());
        known
    }

    pub(super) fn forget(&self, bucket: &BucketRef) {
        let mut maps = self.0.write();
        let owner = owner_of(bucket);
        if let Some(entry) = maps.get_mut(&owner) {
            entry.retain(|known| !known.is_of(bucket));
            if entry.is_empty() {
                maps.remove(&owner);
            }
        }
    }
}
