//! Decides the repairs that make the ranges of a bucket hold each name exactly once again. It does no I/O.
//! Invariant: no repair gives up a row. A range loses names only by moving them.

use std::collections::BTreeMap;

use crate::bucket_range::map::{MappedRange, RangeMapRecord};
use crate::bucket_range::recovery::Repair;
use crate::bucket_range::{BucketRange, Edge, Goal, NameRange, RangeMove};
use crate::id::BucketId;

/// All ranges of one bucket, read while no message waits between them.
pub struct FoundRanges {
    pub home: BucketId,
    pub ranges: BTreeMap<BucketId, BucketRange>,
    /// The epoch of the bucket's map. Its moves may still be driven.
    pub map_epoch: u64,
}

type Held<'a> = (BucketId, &'a NameRange);

impl FoundRanges {
    /// Returns the next repairs, each with its range. The ranges must be read again after them. Returns none if the
    /// ranges are in order.
    pub fn next_repairs(&self) -> Vec<(BucketId, Repair)> {
        let mut repairs = self.end_moves();
        if repairs.is_empty() {
            repairs.extend(self.remove_overlap());
        }
        if repairs.is_empty() {
            repairs.extend(self.give_names_to_home());
        }
        if repairs.is_empty() {
            repairs = self.close_gaps();
        }
        repairs
    }

    /// Returns the names that no range holds, if the next repairs give them to their neighbours. Their objects are lost.
    pub fn lost_names(&self) -> Vec<NameRange> {
        if !self.end_moves().is_empty() || self.remove_overlap().is_some() {
            return Vec::new();
        }
        let mut gaps = self.gaps();
        if !self.home_has_names() {
            gaps.truncate(1);
        }
        gaps
    }

    /// Returns the names that no range holds. The ranges must not overlap.
    fn gaps(&self) -> Vec<NameRange> {
        let held = self.held();
        let ends = [Some(String::new())].into_iter().chain(held.iter().map(|(_, names)| names.to.clone()));
        let next_starts = held.iter().map(|(_, names)| Some(names.from.clone())).chain([None]);
        let gaps = ends.zip(next_starts).filter(|(end, next_start)| end != next_start);
        gaps.filter_map(|(end, to)| Some(NameRange { from: end?, to })).collect()
    }

    /// Returns the map of ranges that need no repair.
    pub fn map(&self) -> RangeMapRecord {
        let epoch = self.next_epoch();
        let mapped = |(id, names): Held<'_>| MappedRange { from: names.from.clone(), id, epoch };
        RangeMapRecord { epoch, ranges: self.held().into_iter().map(mapped).collect(), moves: Vec::new() }
    }

    /// Returns the range that has the newest settings.
    pub fn newest_settings(&self) -> Option<(BucketId, u64)> {
        self.ranges.iter().map(|(id, range)| (*id, range.shared.version)).max_by_key(|(_, version)| *version)
    }

    fn next_epoch(&self) -> u64 {
        self.ranges.values().map(|range| range.move_epoch).fold(self.map_epoch, u64::max) + 1
    }

    /// Returns the ranges that hold names, by their first name.
    fn held(&self) -> Vec<Held<'_>> {
        let mut held: Vec<Held<'_>> =
            self.ranges.iter().filter_map(|(id, range)| Some((*id, range.names.as_ref()?))).collect();
        held.sort_by(|(_, one), (_, other)| one.from.cmp(&other.from));
        held
    }

    fn extend(&self, bucket: BucketId, names: Option<NameRange>) -> (BucketId, Repair) {
        (bucket, Repair::Extend { home: self.home, bucket, epoch: self.map_epoch + 1, names })
    }

    /// Ends the moves at their sources first, because that completes the partial names of their targets.
    fn end_moves(&self) -> Vec<(BucketId, Repair)> {
        let mut at_sources = Vec::new();
        let mut others = Vec::new();
        for (&id, range) in &self.ranges {
            if range.moving.is_some() {
                at_sources.push((id, Repair::EndMove { home: self.home, source: id, epoch: range.move_epoch }));
            } else if range.partial.is_some() || range.move_epoch <= self.map_epoch {
                others.push(self.extend(id, None));
            }
        }
        if at_sources.is_empty() { others } else { at_sources }
    }

    /// Returns a move after which the first two overlapping ranges do not overlap, and the home still has names.
    fn remove_overlap(&self) -> Option<(BucketId, Repair)> {
        let held = self.held();
        let pair = held.windows(2).find(|pair| pair[0].1.overlaps(pair[1].1))?;
        let (lower, lower_names) = pair[0];
        let (upper, upper_names) = pair[1];
        let (source, target, edge, goal) = if upper != self.home && lower_names.joined(upper_names) == *lower_names {
            (upper, lower, Edge::Lower, Goal::All)
        } else if lower_names.from < upper_names.from {
            (lower, upper, Edge::Upper, Goal::Boundary(upper_names.from.clone()))
        } else if lower != self.home {
            (lower, upper, Edge::Lower, Goal::All)
        } else {
            // Both begin at the same name, and the home ends first.
            (upper, lower, Edge::Lower, Goal::Boundary(lower_names.to.clone()?))
        };
        let range_move = RangeMove { epoch: self.next_epoch(), source, target, edge, goal };
        Some((source, Repair::Move { home: self.home, range_move }))
    }

    fn home_has_names(&self) -> bool {
        self.ranges.get(&self.home).is_none_or(|home| home.names.is_some())
    }

    /// A home that was created again takes the first gap. Without a gap, it takes the empty name, which no object has.
    fn give_names_to_home(&self) -> Option<(BucketId, Repair)> {
        if self.home_has_names() {
            return None;
        }
        let empty_name = NameRange { from: String::new(), to: Some("\0".to_owned()) };
        Some(self.extend(self.home, Some(self.gaps().into_iter().next().unwrap_or(empty_name))))
    }

    /// Gives the names that no range holds to the range before them, or else to the first one.
    fn close_gaps(&self) -> Vec<(BucketId, Repair)> {
        let held = self.held();
        let mut repairs = Vec::new();
        for (position, &(id, names)) in held.iter().enumerate() {
            let from = if position == 0 { String::new() } else { names.from.clone() };
            let wanted = NameRange { from, to: held.get(position + 1).map(|(_, next)| next.from.clone()) };
            if wanted != *names {
                repairs.push(self.extend(id, Some(wanted)));
            }
        }
        repairs
    }
}
