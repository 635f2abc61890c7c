//! Watches whether the names of a key range ascend. They do if most of its new objects lie above the name that was its last
//! one before.
//! Cost: each observation reads one object, the last row of each table that is stored by name, and the tombstones after it.
//! If the names ascend, most new objects are also read once.

use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Result;
use crate::metadata::bucket_range::{Edge, NameRange, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::{KeyRange, MetadataView};

/// There is a new verdict on whether the names ascend when the range has grown by 1/N. The counters only show new objects
/// minus deleted ones. If a range gains 100 objects in each of ten folders and loses 900, the last folder alone seems to
/// explain its growth. Over a large step, deletes rarely cancel so much.
const STEP_DIVISOR: u64 = 4;
const STEP_OBJECTS_MIN: u64 = 16;

/// What the leader has observed of the two ends of a range.
#[derive(Clone, Debug, Default)]
pub(super) struct Growth {
    latest: Observation,
    at_last_verdict: Observation,
    /// Whether the range has grown by a step since it was first observed.
    has_verdict: bool,
    is_ascending: bool,
    /// Whether the range has no object at its lower boundary. An automatic split leaves one there, and if the names ascend,
    /// that one expires first.
    is_expiring: bool,
    /// The number of observations that found more objects than the one before.
    additions: u64,
    /// The number of observations that found a higher last name, and the time of the latest.
    advances: u64,
    advanced_at: Option<Instant>,
    /// When an observation last found that a cut would give the new range the objects to come.
    cuttable_at: Option<Instant>,
}

#[derive(Clone, Debug, Default)]
struct Observation {
    /// This may be the name of an upload or a delete marker, because a cut would take such a name too.
    last_name: Option<String>,
    objects: u64,
}

impl Growth {
    /// Returns whether observing a range with so many objects could tell anything new. The first range of a bucket is never
    /// observed, because the rules for ascending names compare a range with the previous one.
    pub(super) fn needs_observation(&self, names: &NameRange, objects: u64, is_busy: bool) -> bool {
        !names.from.is_empty()
            && objects != self.latest.objects
            && (is_busy || self.is_ascending || self.has_grown_by_a_step(objects))
    }

    pub(super) fn observe(
        &mut self,
        view: &dyn MetadataView,
        range: BucketSpace,
        names: &NameRange,
        objects: u64,
        now: Instant,
    ) -> Result<()> {
        let last_name = query::names_at_edge(view, range, names, Edge::Upper, 1)?.0.pop();
        let has_advanced = self.latest.last_name.is_some() && last_name > self.latest.last_name;
        if has_advanced {
            self.advances += 1;
            self.advanced_at = Some(now);
        }
        if self.latest.last_name.is_some() && objects > self.latest.objects {
            self.additions += 1;
        }
        self.latest = Observation { last_name, objects };
        self.is_expiring = view.get(&range.object(&names.from))?.is_none();
        let was_ascending = self.is_ascending;
        if self.has_grown_by_a_step(objects) {
            self.is_ascending = self.has_grown_at_end(view, range, names)?;
            self.has_verdict = self.at_last_verdict.last_name.is_some();
            self.at_last_verdict = self.latest.clone();
        }
        // If the range was not known to ascend, its last observation may be old. The last name may then have advanced long
        // ago, to a folder that stays above all new objects.
        let is_advancing = has_advanced && was_ascending && self.is_ascending && self.advances_regularly();
        // A range whose objects expire may stay as small as it is, and a cut would use up a group for nothing.
        if is_advancing && !self.is_expiring {
            self.cuttable_at = Some(now);
        }
        Ok(())
    }

    /// Returns whether the observation of this check has found that the range can be cut at its end.
    pub(super) fn is_cuttable(&self, now: Instant) -> bool {
        self.cuttable_at == Some(now)
    }

    /// Returns whether the last name has advanced in this check and in most earlier ones, and no verdict speaks against a cut.
    pub(super) fn may_become_cuttable(&self, now: Instant) -> bool {
        let is_advancing = self.advanced_at == Some(now) && self.advances > 1 && self.advances_regularly();
        is_advancing && (self.is_ascending || !self.has_verdict) && !self.is_expiring
    }

    /// Returns whether the range is the end of a log that was appended to within `time`.
    pub(super) fn is_end_of_log(&self, time: Duration, now: Instant) -> bool {
        let is_recent = self.advanced_at.is_some_and(|advanced_at| now.duration_since(advanced_at) < time);
        // The log may be only a small folder at the end of the range, so it must also have explained the range's growth. If old
        // objects expire, there is no growth to explain.
        is_recent && self.advances_regularly() && (self.is_ascending || self.is_expiring)
    }

    /// Random names raise the last name too, but rarely.
    fn advances_regularly(&self) -> bool {
        2 * self.advances > self.additions
    }

    fn has_grown_by_a_step(&self, objects: u64) -> bool {
        let earlier = self.at_last_verdict.objects;
        objects >= earlier + (earlier / STEP_DIVISOR).max(STEP_OBJECTS_MIN)
    }

    /// Returns whether three quarters of the growth since the last verdict lie above the last name of that time.
    fn has_grown_at_end(&self, view: &dyn MetadataView, range: BucketSpace, names: &NameRange) -> Result<bool> {
        let earlier = &self.at_last_verdict;
        let Some(end) = earlier.last_name.as_ref().and_then(|name| names.split_at(name).1) else { return Ok(false) };
        has_more_rows_than(view, &range.objects_in(&end), (self.latest.objects - earlier.objects) / 4 * 3)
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
    use onggi_types::id::mix64;
    use tokio::time::Instant;

    use super::Growth;
    use crate::id::{BucketId, UploadId, UserId};
    use crate::metadata::bucket_range::NameRange;
    use crate::metadata::key::BucketSpace;
    use crate::metadata::view::MemoryView;

    fn range() -> BucketSpace {
        BucketSpace::for_user(UserId::ROOT, BucketId(1))
    }

    /// Observes a range after its first 1,000 objects, and again after `added` more.
    fn has_ascended(mut view: MemoryView, added: u64, name: fn(u64) -> String) -> bool {
        let mut growth = Growth::default();
        for objects in [1_000, 1_000 + added] {
            (0..objects).for_each(|number| view.put(range().object(&name(number)), Bytes::new()));
            growth.observe(&view, range(), &NameRange::ALL, objects, Instant::now()).unwrap();
        }
        growth.is_ascending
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
