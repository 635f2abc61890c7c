//! The counters of every bucket match its records, and the total of a user in a group matches the counters.

use crate::metadata::bucket;
use crate::metadata::object::query::ListObjects;
use crate::metadata::object::{self, VersionKind};
use crate::metadata::spread;
use crate::simulation::world::World;

pub fn check(world: &World) {
    for owner in world.owners() {
        for (id, up) in world.up() {
            let group = up.cluster.placement().map.group_of(owner.owner);
            let Some(group) = up.cluster.groups().find(group) else { continue };
            let view = group.local_view().expect("all is well");
            let list = ListObjects { limit: usize::MAX, ..ListObjects::default() };
            let page = object::query::list_objects(&view, owner.owner, owner.bucket, &list).expect("lists");
            let bytes = page.objects.iter().map(|(_, version)| match &version.kind {
                VersionKind::Object(object) => object.bytes,
                VersionKind::DeleteMarker => 0,
            });
            let bytes: u64 = bytes.sum();
            let counters = bucket::query::counters(&view, owner.owner, owner.bucket).expect("reads");
            assert_eq!(counters.objects, page.objects.len() as u64, "node {}, {owner:?}", id.0);
            assert_eq!(counters.versions, page.objects.len() as u64, "node {}, {owner:?}", id.0);
            assert_eq!(counters.delete_markers, 0, "node {}, {owner:?}", id.0);
            // Unfinished uploads have parts, too.
            assert!(counters.bytes >= bytes, "node {}, {owner:?}: {counters:?}", id.0);
            assert!(counters.uploads > 0 || counters.bytes == bytes, "node {}, {owner:?}: {counters:?}", id.0);

            let user_key = owner.bucket.user_key(owner.owner);
            let parts = up.cluster.placement().map.parts(spread::window(user_key));
            let part = parts.into_iter().find(|part| part.contains(owner.owner)).expect("has a group");
            let in_group = world.owners().into_iter().filter(|other| part.contains(other.owner));
            let counted =
                in_group.map(|other| bucket::query::counters(&view, other.owner, other.bucket).expect("reads"));
            let total = bucket::quota::bytes_in(&view, user_key, part).expect("reads");
            assert_eq!(total, counted.map(|counters| counters.bytes).sum::<u64>(), "node {}, {owner:?}", id.0);
        }
    }
}
