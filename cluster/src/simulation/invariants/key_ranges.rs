//! In the end, no work between key ranges is left. The ranges of a bucket hold each name exactly once and as its map
//! says, have the settings of their home, and have rows only for their own names.

use std::collections::BTreeMap;

use onggi_types::format::Record;

use super::stored_records::StoredRecords;
use crate::metadata::bucket::{self, BucketRecord};
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::{NameRange, query};
use crate::metadata::key::{BucketKey, BucketSpace, Key, OwnerTableKey};
use crate::simulation::world::World;

/// Returns a description of work that is left, or `None` if there is none.
pub fn unsettled(world: &World) -> Option<String> {
    let Some(stored) = StoredRecords::read(world) else { return Some("a group cannot be read".to_owned()) };
    if let Some(moving) = stored.maps.iter().find(|(_, _, map)| !map.moves.is_empty()) {
        return Some(format!("a move is not finished: {moving:?}"));
    }
    for (key, value) in stored.parsed() {
        match key {
            Key::Owner(_, OwnerTableKey::Message { .. })
            | Key::Bucket(_, BucketKey::NameLock { .. } | BucketKey::NameIndex { .. }) => {
                return Some(format!("{key:?} is left"));
            }
            Key::Bucket(_, BucketKey::Bucket) => {
                let record = BucketRecord::from_bytes(value).expect("decodes");
                let Some(range) = &record.range else { continue };
                let has_unshared_settings = record.is_home() && range.confirmed_version < range.shared.version;
                if range.moving.is_some() || has_unshared_settings {
                    return Some(format!("a range has work left: {record:?}"));
                }
            }
            _ => {}
        }
    }
    None
}

pub fn check(stored: &StoredRecords) {
    let mut mapped: BTreeMap<BucketSpace, NameRange> = BTreeMap::new();
    for (user, _, map) in &stored.maps {
        let names: Vec<NameRange> = (0..map.ranges.len()).map(|position| map.names(position)).collect();
        assert!(NameRange::cover_all(&names), "the map does not cover all names: {map:?}");
        mapped.extend(map.ranges.iter().map(|range| BucketSpace::for_user(*user, range.id)).zip(names));
    }
    for range in mapped.keys() {
        assert!(bucket_record(stored, *range).is_some(), "{range:?} is in a map, but does not exist");
    }
    for (key, value) in stored.parsed() {
        match key {
            Key::Bucket(space, BucketKey::Bucket) => {
                check_range(stored, space, &BucketRecord::from_bytes(value).expect("decodes"), mapped.get(&space));
            }
            Key::Bucket(
                space,
                BucketKey::Object { key } | BucketKey::Version { key, .. } | BucketKey::Upload { key, .. },
            ) => {
                assert!(bucket_record(stored, space).is_some(), "{space:?} has ended, but has a row of {key}");
                let names = mapped.get(&space);
                assert!(names.is_none_or(|names| names.contains(&key)), "{space:?} holds {names:?}, but has {key}");
            }
            Key::Owner(from, OwnerTableKey::Link(to)) => {
                let link = LinkRecord::from_bytes(value).expect("decodes");
                let received = query::link(&stored.view, to, from).expect("reads").received;
                assert_eq!((link.acknowledged, received), (link.sent, link.sent), "messages from {from:?} to {to:?}");
            }
            _ => {}
        }
    }
}

fn check_range(stored: &StoredRecords, space: BucketSpace, record: &BucketRecord, mapped: Option<&NameRange>) {
    let Some(range) = &record.range else {
        assert_eq!(mapped, None, "{record:?} is in a map, but is no range");
        return;
    };
    assert!(mapped.is_some(), "no map has {record:?}");
    assert_eq!(range.names.as_ref(), mapped, "the map has other names for {record:?}");
    assert_eq!(range.locked_names, 0, "no name is locked in {record:?}");
    let home = bucket_record(stored, space.sibling(range.home)).expect("the home exists");
    assert_eq!(Some(&range.shared), home.range.as_ref().map(|home| &home.shared), "{record:?}");
    let with_settings_of_home = BucketRecord { id: record.id, range: record.range.clone(), ..home };
    assert_eq!(*record, with_settings_of_home, "a range has other settings than its home");
}

fn bucket_record(stored: &StoredRecords, space: BucketSpace) -> Option<BucketRecord> {
    bucket::query::bucket_by_id(&stored.view, space.owner, space.bucket).expect("reads")
}
