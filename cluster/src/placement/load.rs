//! Determines how much a group holds, and where to split it. Blocking, and pure for one state.
//! Owns: the walk over the owners, which reads one record of each.

use std::ops::ControlFlow;

use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::{self, Counters};
use crate::metadata::field::Field;
use crate::metadata::key::OwnerSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::view::{KeyRange, MetadataView};
use crate::raft::work::{Halving, Middle};

#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct GroupLoad {
    pub owners: u64,
    pub totals: Counters,
    /// Where to divide the entries. `None`: one owner has all of them, or there are none.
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

    pub fn of(view: &dyn MetadataView, range: RangeRecord) -> Result<Self> {
        let mut load = Self::default();
        for_each_owner(view, range, |_, of_owner| {
            let Counters { objects, versions, delete_markers, uploads, bytes } = of_owner;
            load.owners += 1;
            load.totals.objects += objects;
            load.totals.versions += versions;
            load.totals.delete_markers += delete_markers;
            load.totals.uploads += uploads;
            load.totals.bytes += bytes;
        })?;
        // A second walk is made, so that not every owner has to be remembered.
        let mut halving = Halving::of(load.entries());
        for_each_owner(view, range, |owner, of_owner| halving.pass(owner, entries(&of_owner)))?;
        load.middle = halving.middle();
        Ok(load)
    }
}

fn entries(counters: &Counters) -> u64 {
    counters.versions + counters.delete_markers + counters.uploads
}

fn for_each_owner(
    view: &dyn MetadataView,
    range: RangeRecord,
    mut visit: impl FnMut(OwnerKey, Counters),
) -> Result<()> {
    let KeyRange { mut from, to } = OwnerSpace::of_range(range.first, range.last);
    loop {
        let mut next = None;
        view.scan(&from..&to, &mut |key, _| {
            next = OwnerSpace::owner_of(key);
            ControlFlow::Break(())
        })?;
        let Some(owner) = next else { return Ok(()) };
        visit(owner, bucket::query::owner_totals(view, owner)?);
        from = OwnerSpace(owner).all().to;
    }
}

#[cfg(test)]
mod tests {
    use onggi_storage_engine::format::Record;

    use super::*;
    use crate::metadata::bucket::OwnerRecord;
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
        GroupLoad::of(&view, RangeRecord { first: OwnerKey(10), last: OwnerKey(19) }).unwrap()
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
