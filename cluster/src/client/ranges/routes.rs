//! Which range to ask for each name of one bucket. The routes begin as a copy of the bucket's map, and follow the bounds
//! with which the ranges answer (docs/internals/key-ranges.md). A wrong route only costs a read.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::id::BucketId;
use crate::metadata::bucket_range::map::RangeMapRecord;
use crate::metadata::bucket_range::{BucketRange, Heirs, NameRange};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RangeRoute {
    pub(super) range: BucketId,
    /// The epoch of the bounds that have led here. `None` if the range has not confirmed this route.
    pub(super) epoch: Option<u64>,
}

impl RangeRoute {
    pub(super) fn unconfirmed(range: BucketId) -> Self {
        Self { range, epoch: None }
    }
}

/// What a range says about itself, if a lookup has another epoch, or asks for a name that the range does not hold.
#[derive(Clone, Debug)]
pub(super) struct Bounds {
    epoch: u64,
    names: Option<NameRange>,
    heirs: Heirs,
}

impl From<&BucketRange> for Bounds {
    fn from(range: &BucketRange) -> Self {
        Self { epoch: range.bounds_epoch, names: range.names.clone(), heirs: range.heirs }
    }
}

impl Bounds {
    /// Returns the range that has probably taken a name which lies outside these bounds.
    fn heir_of(&self, name: &str) -> Option<BucketId> {
        match &self.names {
            Some(names) if names.contains(name) => None,
            Some(names) if name < names.from.as_str() => self.heirs.lower,
            _ => self.heirs.upper,
        }
    }
}

/// Each route is stored under its first name, and ends where the next one begins.
#[derive(Clone, Debug)]
pub(super) struct Routes(BTreeMap<String, RangeRoute>);

impl From<&RangeMapRecord> for Routes {
    fn from(map: &RangeMapRecord) -> Self {
        Self(map.ranges.iter().map(|range| (range.from.clone(), RangeRoute::unconfirmed(range.id))).collect())
    }
}

impl Routes {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn find(&self, name: &str) -> Option<RangeRoute> {
        self.0.range::<str, _>((Bound::Unbounded, Bound::Included(name))).next_back().map(|(_, route)| *route)
    }

    /// Leads the names within the bounds to the range, and its former names to their heirs. Adds at most two routes.
    pub(super) fn learn(&mut self, range: BucketId, bounds: &Bounds) {
        if let Some(names) = &bounds.names {
            self.assign(names, RangeRoute { range, epoch: Some(bounds.epoch) });
        }
        for (from, route) in self.0.iter_mut().filter(|(_, route)| route.range == range) {
            if let Some(heir) = bounds.heir_of(from) {
                *route = RangeRoute::unconfirmed(heir);
            }
        }
        let mut previous = None;
        self.0.retain(|_, route| previous.replace(*route) != Some(*route));
    }

    fn assign(&mut self, names: &NameRange, route: RangeRoute) {
        if let Some(to) = &names.to
            && let Some(beyond) = self.find(to)
        {
            self.0.insert(to.clone(), beyond);
        }
        self.0.retain(|from, _| !names.contains(from));
        self.0.insert(names.from.clone(), route);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::{Bounds, RangeRoute, Routes};
    use crate::id::BucketId;
    use crate::metadata::bucket_range::map::RangeMapRecord;
    use crate::metadata::bucket_range::{Heirs, NameRange};

    const HOME: BucketId = BucketId(1);
    const LOWER: BucketId = BucketId(2);
    const UPPER: BucketId = BucketId(3);
    const BOTH_HEIRS: Heirs = Heirs { lower: Some(LOWER), upper: Some(UPPER) };

    pub fn bounds(epoch: u64, from: &str, to: Option<&str>, heirs: Heirs) -> Bounds {
        Bounds { epoch, names: Some(NameRange { from: from.to_owned(), to: to.map(str::to_owned) }), heirs }
    }

    fn whole() -> Routes {
        Routes::from(&RangeMapRecord::whole(HOME))
    }

    fn ranges<const COUNT: usize>(routes: &Routes, names: [&str; COUNT]) -> [BucketId; COUNT] {
        names.map(|name| routes.find(name).unwrap().range)
    }

    #[test]
    fn the_names_that_a_range_has_given_up_lead_to_its_heirs() {
        let mut routes = whole();
        routes.learn(HOME, &bounds(7, "g", Some("p"), BOTH_HEIRS));
        assert_eq!(ranges(&routes, ["", "f", "g", "o", "p", "z"]), [LOWER, LOWER, HOME, HOME, UPPER, UPPER]);
        assert_eq!(routes.find("g"), Some(RangeRoute { range: HOME, epoch: Some(7) }));
        assert_eq!(routes.find("p"), Some(RangeRoute::unconfirmed(UPPER)));
    }

    #[test]
    fn the_parcels_of_a_move_leave_no_trail_of_routes() {
        let mut routes = whole();
        for (epoch, edge) in (1..).zip(["x", "w", "v", "u"]) {
            routes.learn(HOME, &bounds(epoch, "", Some(edge), BOTH_HEIRS));
            assert_eq!(routes.count(), 2);
        }
        assert_eq!(ranges(&routes, ["t", "u"]), [HOME, UPPER]);
    }

    #[test]
    fn the_target_of_a_move_is_found_without_its_source() {
        let mut routes = whole();
        routes.learn(UPPER, &bounds(1, "m", None, Heirs::default()));
        assert_eq!(ranges(&routes, ["l", "m", "z"]), [HOME, UPPER, UPPER]);
    }

    #[test]
    fn the_names_of_a_merged_range_lead_to_its_heir() {
        let mut routes = whole();
        routes.learn(UPPER, &bounds(1, "m", None, Heirs::default()));
        routes.learn(UPPER, &Bounds { epoch: 2, names: None, heirs: Heirs { lower: Some(HOME), upper: Some(HOME) } });
        assert_eq!(routes.count(), 1);
        assert_eq!(ranges(&routes, ["z"]), [HOME]);
    }

    #[test]
    fn a_late_answer_is_corrected_by_the_next_one() {
        let mut routes = whole();
        let current = bounds(2, "", Some("g"), BOTH_HEIRS);
        routes.learn(HOME, &current);
        routes.learn(HOME, &bounds(1, "", Some("p"), BOTH_HEIRS));
        assert_eq!(routes.find("a"), Some(RangeRoute { range: HOME, epoch: Some(1) }));
        routes.learn(HOME, &current);
        assert_eq!(ranges(&routes, ["a", "g", "p"]), [HOME, UPPER, UPPER]);
    }
}
