//! One pass over a queue of events, from its start to its end. It leaves out the keys of which an event was refused.
//!
//! Invariant: a pass selects an event only if every earlier event of its key is delivered, or is in the same page.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use super::{Event, PageResult};

/// Keys are remembered by a hash with this many values, which bounds the memory of a pass. A key that shares the hash of
/// a refused key waits for the next pass, which has another hash function.
const SLOTS: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Pass {
    next_clock: u64,
    held_slots: HashSet<u32>,
    hasher: RandomState,
}

/// What a pass remembers of a page while the page is sent.
pub(super) struct Page {
    /// The clock after that of the last event.
    end: u64,
    /// The clock and the slot of each selected event, in order.
    selected: Vec<(u64, u32)>,
}

impl Pass {
    /// Returns the clock from which the next page is read.
    pub(super) fn next_clock(&self) -> u64 {
        self.next_clock
    }

    /// Returns whether the pass has left events behind.
    pub(super) fn holds_keys(&self) -> bool {
        !self.held_slots.is_empty()
    }

    /// Removes the events of held keys from a page.
    pub(super) fn select(&self, events: &mut Vec<Event>) -> Page {
        let end = events.last().map_or(self.next_clock, |event| event.clock + 1);
        events.retain(|event| !self.held_slots.contains(&self.slot(event)));
        Page { end, selected: events.iter().map(|event| (event.clock, self.slot(event))).collect() }
    }

    /// Moves behind the page, and holds the keys of its refused events. If the target is unavailable, the pass stays at
    /// the first event that was not accepted.
    pub(super) fn advance(&mut self, page: &Page, result: &PageResult) {
        let accepted: HashSet<u64> = result.clocks.iter().copied().collect();
        let mut left = page.selected.iter().filter(|(clock, _)| !accepted.contains(clock));
        if result.is_unavailable {
            self.next_clock = left.next().map_or(page.end, |(clock, _)| *clock);
        } else {
            self.held_slots.extend(left.map(|(_, slot)| *slot));
            self.next_clock = page.end;
        }
    }

    fn slot(&self, event: &Event) -> u32 {
        (self.hasher.hash_one((&event.record.bucket, &event.record.key)) % SLOTS) as u32
    }
}
