//! Determines how much a group holds, and where to split it, by reading one record of each owner. The code blocks, and
//! its result depends only on the state that it reads.

use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::{Counters, OwnerRecord};
use crate::metadata::field::Field;
use crate::metadata::key::OwnerSpace;
use crate::metadata::spread;
use crate::metadata::view::{MetadataView, record};
use crate::raft::work::{Middle, SplitPointFinder};

#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct GroupLoad {
    /// The number of users who have any of the group's keys.
    pub owners: u64,
    pub totals: Counters,
    /// Where to split the entries in half. `None` if one owner has all of them, or there are none.
    pub middle: Option<Middle>,
}

impl GroupLoad {
    /// Returns the number of records that a snapshot, a move or a listing has to read: object versions, delete markers
    /// and uploads.
    pub fn entries(&self) -> u64 {
        entries(&self.totals)
    }

    /// Returns the number of entries in the smaller half.
    pub fn smaller_half(&self) -> u64 {
        self.middle.map_or(0, |middle| middle.smaller_half(self.entries()))
    }

    /// `keys` are the owner keys of the group that have records, in order.
    pub fn measure(view: &dyn MetadataView, keys: &[OwnerKey]) -> Result<Self> {
        let mut load = Self::default();
        let mut entries_by_key = Vec::new();
        let mut last_user = None;
        for &owner in keys {
            let found: Option<OwnerRecord> = record(view, &OwnerSpace(owner).owner())?;
            // The remains of a deleted spread bucket do not identify its user.
            let user =
                found.as_ref().map(|found| found.user_key(owner)).or(spread::is_user_key(owner).then_some(owner));
            if user.is_some() && user != last_user {
                (load.owners, last_user) = (load.owners + 1, user);
            }
            let totals = found.unwrap_or_default().totals;
            let Counters { objects, versions, delete_markers, uploads, bytes } = totals;
            load.totals.objects += objects;
            load.totals.versions += versions;
            load.totals.delete_markers += delete_markers;
            load.totals.uploads += uploads;
            load.totals.bytes += bytes;
            entries_by_key.push((owner, entries(&totals)));
        }
        let mut finder = SplitPointFinder::new(load.entries());
        entries_by_key.into_iter().for_each(|(owner, entries)| finder.add_owner(owner, entries));
        load.middle = finder.middle();
        Ok(load)
    }
}

pub(super) fn entries(counters: &Counters) -> u64 {
    counters.versions + counters.delete_markers + counters.uploads
}

#[cfg(test)]
mod tests {
    use onggi_types::format::Record;

    use super::*;
    use crate::metadata::membership::RangeRecord;
    use crate::metadata::view::MemoryView;

    fn load(versions: &[u64]) -> GroupLoad {
        let mut view = MemoryView::default();
        for (owner, versions) in (10..).zip(versions) {
            let totals =
                Counters { objects: *versions, versions: *versions, bytes: 2 * versions, ..Counters::default() };
            let record = OwnerRecord { last_bucket: 1, totals, changed_day: None };
            view.put(OwnerSpace(OwnerKey(owner)).owner(), record.to_bytes());
            view.put(OwnerSpace(OwnerKey(owner)).bucket_name("b"), bytes::Bytes::new());
        }
        let keys = spread::keys_in(&view, RangeRecord { first: OwnerKey(10), last: OwnerKey(19) }).unwrap();
        GroupLoad::measure(&view, &keys).unwrap()
    }

    #[test]
    fn the_middle_halves_best_between_two_owners() {
        for (versions, expected) in [
            (&[5, 5][..], Some((11, 5))),
            (&[1, 1, 1, 9], Some((13, 3))),
            (&[9, 1, 1, 1], Some((11, 9))),
            (&[0, 3, 0, 3], Some((12, 3))),
            (&[7], None),
            (&[0, 7, 0], None),
            (&[0, 0], None),
            (&[], None),
        ] {
            let load = load(versions);
            let middle = load.middle.map(|middle| (middle.boundary.0, middle.below));
            assert_eq!(middle, expected, "{versions:?}");
            let all: u64 = versions.iter().sum();
            assert_eq!((load.owners, load.entries(), load.totals.bytes), (versions.len() as u64, all, 2 * all));
        }
        assert_eq!(load(&[9, 1, 1, 1]).smaller_half(), 3);
        assert_eq!(load(&[0, 7]).smaller_half(), 0);
    }
}
