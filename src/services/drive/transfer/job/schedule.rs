//! Decides when each transfer is attempted.
//!
//! Invariant: a transfer that keeps failing has no slot during its pauses, because its drives may be unavailable for good.
//! It keeps its source drive, because a tree has only one departing folder.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use onggi_cluster::id::UserId;
use tokio::time::Instant;

/// The most transfers that copy concurrently.
const SLOTS: usize = 4;

/// A transfer keeps its slot through this many failures, about a minute. A copy that waits long for a slot is dropped as
/// idle, and begins again.
const FAILURES_WITH_SLOT_MAX: u32 = 10;

/// Each failure makes the pause between attempts longer by this step.
const PAUSE_STEP: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A transfer that has not ended.
#[derive(Clone, Copy)]
pub struct Wanted {
    pub id: u64,
    pub from: UserId,
    pub is_copying: bool,
}

#[derive(Default)]
pub struct Schedule {
    transfers: HashMap<u64, Scheduled>,
}

struct Scheduled {
    from: UserId,
    failures: u32,
    /// When the transfer was first seen, or when its pause ends. `None` while an attempt runs.
    due_at: Option<Instant>,
}

impl Scheduled {
    fn is_running(&self) -> bool {
        self.due_at.is_none()
    }

    fn has_begun(&self) -> bool {
        self.is_running() || self.failures > 0
    }

    fn has_slot(&self) -> bool {
        self.is_running() || (1..=FAILURES_WITH_SLOT_MAX).contains(&self.failures)
    }
}

impl Schedule {
    /// Returns the ids of the transfers to attempt now, each with the number of its failures so far. The transfer that has
    /// waited longest gets a free slot.
    pub fn start_due(&mut self, mut wanted: Vec<Wanted>, now: Instant) -> Vec<(u64, u32)> {
        let ids: HashSet<u64> = wanted.iter().map(|transfer| transfer.id).collect();
        self.transfers.retain(|id, scheduled| scheduled.is_running() || ids.contains(id));
        for Wanted { id, from, .. } in wanted.iter().copied() {
            self.transfers.entry(id).or_insert(Scheduled { from, failures: 0, due_at: Some(now) });
        }
        wanted.sort_by_key(|transfer| self.transfers[&transfer.id].due_at);
        let mut due = Vec::new();
        for transfer in wanted {
            if self.may_start(transfer, now)
                && let Some(scheduled) = self.transfers.get_mut(&transfer.id)
            {
                scheduled.due_at = None;
                due.push((transfer.id, scheduled.failures));
            }
        }
        due
    }

    /// Unless the transfer has ended, its attempt has failed.
    pub fn record_result(&mut self, id: u64, has_ended: bool, now: Instant) {
        if has_ended {
            self.transfers.remove(&id);
        } else if let Some(scheduled) = self.transfers.get_mut(&id) {
            scheduled.failures += 1;
            scheduled.due_at = Some(now + PAUSE_MAX.min(PAUSE_STEP * scheduled.failures));
        }
    }

    fn may_start(&self, transfer: Wanted, now: Instant) -> bool {
        let scheduled = &self.transfers[&transfer.id];
        if scheduled.due_at.is_none_or(|due_at| now < due_at) {
            return false;
        }
        // A transfer that is past its copying may have sealed its source, so it never waits for another.
        if !transfer.is_copying || scheduled.has_slot() {
            return true;
        }
        let all = || self.transfers.values();
        all().filter(|other| other.has_slot()).count() < SLOTS
            && (scheduled.has_begun() || !all().any(|other| other.has_begun() && other.from == transfer.from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copying(id: u64, from: u64) -> Wanted {
        Wanted { id, from: UserId(from), is_copying: true }
    }

    #[test]
    fn transfers_that_keep_failing_leave_their_slots_to_others() {
        let mut now = Instant::now();
        let mut schedule = Schedule::default();
        let wanted: Vec<Wanted> = (1..=5).map(|id| copying(id, id)).collect();
        assert_eq!(schedule.start_due(wanted.clone(), now), [(1, 0), (2, 0), (3, 0), (4, 0)]);
        assert_eq!(schedule.start_due(wanted.clone(), now), []);
        for failures in 1..=FAILURES_WITH_SLOT_MAX + 1 {
            for id in 1..=4 {
                schedule.record_result(id, false, now);
            }
            let last = if failures <= FAILURES_WITH_SLOT_MAX { (4, failures) } else { (5, 0) };
            now += PAUSE_MAX;
            let mut due = schedule.start_due(wanted.clone(), now);
            due.sort_unstable();
            assert_eq!(due, [(1, failures), (2, failures), (3, failures), last]);
        }
    }

    #[test]
    fn a_drive_gives_one_folder_at_a_time_unless_another_may_be_sealed() {
        let now = Instant::now();
        let mut schedule = Schedule::default();
        let sealed = Wanted { is_copying: false, ..copying(3, 7) };
        assert_eq!(schedule.start_due(vec![copying(1, 7), copying(2, 7), sealed], now), [(1, 0), (3, 0)]);
        schedule.record_result(3, true, now);
        schedule.record_result(1, false, now);
        assert_eq!(schedule.start_due(vec![copying(1, 7), copying(2, 7)], now), []);
        assert_eq!(schedule.start_due(vec![copying(2, 7)], now), [(2, 0)]);
    }
}
