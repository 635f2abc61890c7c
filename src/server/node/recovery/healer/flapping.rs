//! Limits how often a disk is brought back, because its data is rebuilt each time. This module does no I/O.
//!
//! Invariants: every count expires, and every pause ends. A disk that the store needs is never kept out.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The number of events within `WINDOW` that counts as too many.
pub const EVENTS_MAX: usize = 3;
const WINDOW: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a disk that hangs too often stays out of use after it answers again.
const QUARANTINE: Duration = Duration::from_secs(60 * 60);

/// The times of the last `EVENTS_MAX` events, oldest first.
#[derive(Default)]
pub struct RecentEvents(VecDeque<Instant>);

impl RecentEvents {
    pub fn note(&mut self, now: Instant) {
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }

    pub fn are_too_many(&self, now: Instant) -> bool {
        self.0.len() == EVENTS_MAX && self.0.front().is_some_and(|oldest| now.duration_since(*oldest) < WINDOW)
    }
}

/// The hangs of one disk. A hang counts only if all other disks worked throughout: a stall of the machine says nothing
/// about the disk.
#[derive(Default)]
pub struct Hangs {
    counted: RecentEvents,
    /// Whether the store has needed the disk at some time during the present hang.
    was_needed: bool,
    /// When the disk answered again after the present hang.
    answered_at: Option<Instant>,
}

impl Hangs {
    /// Records whether the store needs the disk now. It must be called regularly from the start of a hang until the
    /// disk returns.
    pub fn observe(&mut self, is_needed: bool) {
        self.was_needed |= is_needed;
    }

    /// Returns whether a disk that answers again may be reopened now. If so, the present hang ends.
    pub fn try_return(&mut self, now: Instant) -> bool {
        let answered_at = *self.answered_at.get_or_insert(now);
        if !self.was_needed {
            if self.counted.are_too_many(now) && now < answered_at + QUARANTINE {
                return false;
            }
            self.counted.note(now);
        }
        self.was_needed = false;
        self.answered_at = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hang(hangs: &mut Hangs, is_needed: bool, now: Instant) -> bool {
        hangs.observe(is_needed);
        hangs.observe(false);
        hangs.try_return(now)
    }

    #[test]
    fn stalls_of_the_machine_and_rare_hangs_keep_no_disk_out() {
        let mut hangs = Hangs::default();
        let now = Instant::now();
        assert!((0..100).all(|_| hang(&mut hangs, true, now)));
        assert!((0..100).all(|night| hang(&mut hangs, false, now + WINDOW * night)));
    }

    #[test]
    fn a_disk_that_hangs_often_stays_out_for_a_while_unless_it_is_needed() {
        let mut hangs = Hangs::default();
        let now = Instant::now();
        assert_eq!([(); 4].map(|()| hang(&mut hangs, false, now)), [true, true, true, false]);
        assert!(!hangs.try_return(now + QUARANTINE / 2));
        assert!(hangs.try_return(now + QUARANTINE));

        assert!(!hang(&mut hangs, false, now + QUARANTINE));
        hangs.observe(true);
        assert!(hangs.try_return(now + QUARANTINE));
    }

    #[test]
    fn a_count_expires() {
        let mut events = RecentEvents::default();
        let now = Instant::now();
        (0..EVENTS_MAX).for_each(|_| events.note(now));
        assert!(events.are_too_many(now + WINDOW / 2) && !events.are_too_many(now + WINDOW));
    }
}
