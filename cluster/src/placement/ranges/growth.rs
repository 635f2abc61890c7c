//! Finds out whether the names of a key range ascend, by counting how many of its new objects lie above the name that was
//! its last one before.
//! Cost: the last row of each table that is stored by name, and the tombstones after it. If the names ascend, it also
//! reads most of the new objects.

use std::ops::ControlFlow;

use crate::error::Result;
use crate::metadata::bucket;
use crate::metadata::bucket_range::{Edge, NameRange, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::{KeyRange, MetadataView};

/// A range is measured again when it has grown by 1/N. With a small step, the last of many folders could pass for all of
/// the growth, because deletes cancel the new objects of the others.
const STEP_DIVISOR: u64 = 4;
const STEP_OBJECTS_MIN: u64 = 64;

/// A range at its last measurement.
#[derive(Clone, Debug)]
pub(super) struct Growth {
    /// Its names from the last one on. That may be the name of a delete marker or an upload, because a cut at the end
    /// would take such a name, and leave the new objects below it in the range.
    end: Option<NameRange>,
    objects: u64,
}

impl Growth {
    pub(super) fn measure(view: &dyn MetadataView, range: BucketSpace, names: &NameRange) -> Result<Self> {
        let objects = bucket::query::counters(view, range.owner, range.bucket)?.objects;
        let (last, _) = query::names_at_edge(view, range, names, Edge::Upper, 1)?;
        Ok(Self { end: last.first().and_then(|last| names.split_at(last).1), objects })
    }

    /// Returns whether a range that has so many objects now is to be measured again.
    pub(super) fn is_outdated(&self, objects: u64) -> bool {
        objects >= self.objects + (self.objects / STEP_DIVISOR).max(STEP_OBJECTS_MIN)
    }

    /// Returns whether the range has grown enough since this measurement, and three quarters of that at its end.
    pub(super) fn has_ascended(&self, view: &dyn MetadataView, range: BucketSpace, now: &Self) -> Result<bool> {
        match &self.end {
            Some(end) if self.is_outdated(now.objects) => {
                has_more_rows_than(view, &range.objects_in(end), (now.objects - self.objects) / 4 * 3)
            }
            _ => Ok(false),
        }
    }
}

fn has_more_rows_than(view: &dyn MetadataView, rows: &KeyRange, count: u64) -> Result<bool> {
    let mut seen = 0;
    view.scan(rows.bounds(), &mut |_, _| {
        seen += 1;
        if seen > count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(seen > count)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_types::format::Record;
    use onggi_types::id::mix64;

    use super::Growth;
    use crate::id::{BucketId, UploadId, UserId};
    use crate::metadata::bucket::Counters;
    use crate::metadata::bucket_range::NameRange;
    use crate::metadata::key::BucketSpace;
    use crate::metadata::view::MemoryView;

    fn range() -> BucketSpace {
        BucketSpace::for_user(UserId::ROOT, BucketId(1))
    }

    /// Measures a range after its first 1,000 objects, and again after `added` more.
    fn has_ascended(mut view: MemoryView, added: u64, name: fn(u64) -> String) -> bool {
        let [earlier, now] = [1_000, 1_000 + added].map(|objects| {
            (0..objects).for_each(|number| view.put(range().object(&name(number)), Bytes::new()));
            view.put(range().counters(), Counters { objects, ..Counters::default() }.to_bytes());
            Growth::measure(&view, range(), &NameRange::ALL).unwrap()
        });
        earlier.has_ascended(&view, range(), &now).unwrap()
    }

    #[test]
    fn names_do_not_ascend_below_the_name_of_an_upload() {
        let mut view = MemoryView::default();
        view.put(range().upload("tmp/abandoned", UploadId([1; 16])), Bytes::new());
        assert!(!has_ascended(view.clone(), 250, |number| format!("data/{number:06}")));
        assert!(has_ascended(view, 250, |number| format!("var/{number:06}")));
    }

    #[test]
    fn names_ascend_if_most_new_objects_are_added_at_the_end() {
        let is_ascending = |added: u64, name: fn(u64) -> String| has_ascended(MemoryView::default(), added, name);
        assert!(is_ascending(250, |number| format!("{number:06}")));
        assert!(is_ascending(250, |number| format!("{:06}-{number}", number + mix64(number) % 10)), "slightly mixed");
        assert!(!is_ascending(249, |number| format!("{number:06}")), "too few to tell");
        assert!(!is_ascending(250, |number| format!("{:016x}", mix64(number))), "random");
        assert!(!is_ascending(250, |number| format!("{}/{number:06}", number % 2)), "two folders");
        assert!(!is_ascending(250, |number| format!("{:06}", 999_999 - number)), "descending");
    }
}
