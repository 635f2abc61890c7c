//! Collects the records of all groups in one view, for the invariants that span several groups.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_storage_engine::rocks;

use crate::id::{BlobId, BucketId, GroupId, UserId};
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::query;
use crate::metadata::key::{self, Key, OwnerSpace};
use crate::metadata::view::{MemoryView, MetadataView};
use crate::simulation::node::Up;
use crate::simulation::world::World;

pub struct StoredRecords {
    /// The records of all owners.
    pub view: MemoryView,
    pub inline_payloads: BTreeSet<BlobId>,
    /// The maps of the divided buckets, each with its user and its home.
    pub maps: Vec<(UserId, BucketId, RangeMapRecord)>,
}

impl StoredRecords {
    /// Reads one replica of each group. Returns `None` if a group cannot be read at the moment.
    pub fn read(world: &World) -> Option<Self> {
        let nodes = world.up();
        let (_, first) = nodes.first()?;
        let placement = first.cluster.placement();
        let maps = query::maps(&first.cluster.system_replica().local_view().ok()?).expect("reads");
        let mut stored = Self { view: MemoryView::default(), inline_payloads: BTreeSet::new(), maps };
        for group in placement.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
            let (_, up) = nodes.iter().find(|(node, _)| placement.voters(group).contains(node))?;
            for (key, value) in records_of(up, group)?.iter() {
                stored.view.put(key.to_vec(), value.clone());
            }
            let snapshot = up.cluster.engine().metadata_store().snapshot();
            for range in placement.keys_of(group).state_keys(&snapshot).expect("reads").payloads {
                let range = rocks::KeyRange::new(range.from, range.to);
                let mut scan = snapshot.scan_inline(&range);
                while let Some((blob, _)) = scan.next_entry().expect("scans") {
                    stored.inline_payloads.insert(BlobId::from_bytes(blob.try_into().expect("is the id of a blob")));
                }
            }
        }
        Some(stored)
    }

    pub fn parsed(&self) -> impl Iterator<Item = (Key, &Bytes)> {
        self.view.iter().map(|(stored, value)| (key::parse(stored).expect("parses"), value))
    }
}

/// Returns the records of the owners in this node's replica of a group. Returns `None` if they cannot be read at the
/// moment, or do not match the map.
pub fn records_of(up: &Up, group: GroupId) -> Option<MemoryView> {
    let view = up.cluster.groups().find(group)?.local_view().ok()?;
    let placement = up.cluster.placement();
    let mut records = MemoryView::default();
    for (first, last) in placement.map.ranges_of(group) {
        let mut copy = |key: &[u8], value: &[u8]| {
            records.put(key.to_vec(), Bytes::copy_from_slice(value));
            ControlFlow::Continue(())
        };
        view.scan(OwnerSpace::owners_between(first, last).bounds(), &mut copy).ok()?;
    }
    Some(records)
}
