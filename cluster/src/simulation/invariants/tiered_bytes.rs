//! After all faults have ended, the bytes of every version lie where its class says, and the remote has exactly the
//! blobs that records reference there: none is missing, and there is no orphan and no unfinished upload.

use std::collections::BTreeSet;

use super::stored_records::StoredRecords;
use crate::metadata::contents::ReferencingRecord;
use crate::metadata::object::{Content, VersionKind};
use crate::metadata::tier::TierId;
use crate::simulation::world::World;

/// Returns a description of a version that has yet to move, or of a difference between the records and the remote.
pub fn unsettled(world: &World) -> Option<String> {
    let (_, up) = world.up().into_iter().next()?;
    let data = up.cluster.data();
    let tiers = data.tiers();
    if tiers.tiers.is_empty() {
        return None;
    }
    let Some(stored) = StoredRecords::read(world) else { return Some("a group cannot be read".into()) };
    let mut referenced = BTreeSet::new();
    for (key, value) in stored.view.iter() {
        let Some(mut record) = ReferencingRecord::read(key, value).expect("decodes") else { continue };
        if let ReferencingRecord::Version(version) = &record
            && let VersionKind::Object(object) = &version.kind
            && (version.is_queued() || !data.is_in_place(&object.content, version.target_class()))
        {
            return Some(format!("a version has not reached its place: {version:?}"));
        }
        for (content, _) in record.contents() {
            if let Content::Blob { blob, .. } = *content
                && let Some(tier) = TierId::from_remote_blob(blob)
            {
                let directory = tiers.by_id(tier).and_then(|tier| tier.directory()).expect("the tier exists");
                referenced.insert(format!("{directory}{}", hex::encode(blob.as_bytes())));
            }
        }
    }
    let objects: BTreeSet<String> = world.remote().objects_without_marks().into_keys().collect();
    if let Some(missing) = referenced.difference(&objects).next() {
        return Some(format!("the remote lacks {missing}"));
    }
    if let Some(orphan) = objects.difference(&referenced).next() {
        return Some(format!("nothing references {orphan} on the remote"));
    }
    world.remote().open_uploads().first().map(|upload| format!("the remote has an upload of {}", upload.key))
}
