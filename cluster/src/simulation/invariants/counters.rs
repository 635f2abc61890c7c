//! The counters of every bucket and key range match its records, and the total of a user in a group matches the
//! counters.

use super::stored_records::StoredRecords;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::query::ListObjects;
use crate::metadata::object::{self, VersionKind};
use crate::metadata::upload::query::ListUploads;
use crate::metadata::view::MetadataView;
use crate::metadata::{bucket, spread, upload};
use crate::simulation::world::World;

pub fn check(world: &World, stored: &StoredRecords) {
    let mut ranges: Vec<BucketSpace> = world.owners().into_iter().map(|owner| owner.home()).collect();
    for (user, home, map) in &stored.maps {
        ranges.extend(map.ids().into_iter().filter(|id| id != home).map(|id| BucketSpace::for_user(*user, id)));
    }
    let view = &stored.view;
    let counters = |range: &BucketSpace| bucket::query::counters(view, range.owner, range.bucket).expect("reads");
    let (_, up) = world.up().swap_remove(0);
    let placement = up.cluster.placement();
    for range in &ranges {
        assert_eq!(counters(range), count(view, *range), "{range:?}");

        let user_key = range.bucket.user_key(range.owner);
        let parts = placement.map.parts(spread::window(user_key));
        let part = parts.into_iter().find(|part| part.contains(range.owner)).expect("has a group");
        let in_group = ranges.iter().filter(|other| part.contains(other.owner));
        let total = bucket::quota::bytes_in(view, user_key, part).expect("reads");
        assert_eq!(total, in_group.map(|other| counters(other).bytes).sum::<u64>(), "{range:?}");
    }
}

/// Counts the records of a range in a bucket without versioning.
fn count(view: &dyn MetadataView, range: BucketSpace) -> bucket::Counters {
    let BucketSpace { owner, bucket: id } = range;
    let list = ListObjects { limit: usize::MAX, ..ListObjects::default() };
    let objects = object::query::list_objects(view, owner, id, &list).expect("lists").objects;
    let list = ListUploads { limit: usize::MAX, ..ListUploads::default() };
    let uploads = upload::query::list_uploads(view, owner, id, &list).expect("lists").uploads;
    let object_bytes = objects.iter().map(|(_, version)| match &version.kind {
        VersionKind::Object(object) => object.bytes,
        VersionKind::DeleteMarker => 0,
    });
    let parts =
        uploads.iter().flat_map(|record| upload::query::parts(view, owner, id, record.upload, 0, 1).expect("reads"));
    bucket::Counters {
        objects: objects.len() as u64,
        versions: objects.len() as u64,
        delete_markers: 0,
        uploads: uploads.len() as u64,
        bytes: object_bytes.chain(parts.map(|part| part.bytes)).sum(),
    }
}
