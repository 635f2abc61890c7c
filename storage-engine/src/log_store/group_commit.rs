//! Group commit: how long the log writer of a hard disk waits for more entries before it syncs. Pure.
//!
//! Most clients send their next change right after an answer. If the next sync began at once, they would just miss it, and
//! each change would wait for two. So the writer expects as many new entries as the last sync has released. One client
//! alone never waits, because its entry is all that is expected.

use std::time::Duration;

/// A round waits at most 1/N of the time of the last sync, which is all that a wrong guess costs.
const WINDOW_DIVISOR: u32 = 4;
const WINDOW_MAX: Duration = Duration::from_millis(4);

/// The state of group commit. Its numbers count entries since startup, over all groups.
#[derive(Default)]
pub(super) struct GroupCommit {
    synced: u64,
    /// Entries that the writer has taken from the queue.
    dequeued: u64,
    expected: u64,
    window: Duration,
}

impl GroupCommit {
    pub fn record_dequeued(&mut self, entries: usize) {
        self.dequeued += entries as u64;
    }

    /// Records a completed sync. Must be called before the round's callers get their answers. `appended` includes the
    /// entries in the queue.
    pub fn record_sync(&mut self, appended: u64, elapsed: Duration) {
        self.expected = appended + (self.dequeued - self.synced);
        self.synced = self.dequeued;
        self.window = (elapsed / WINDOW_DIVISOR).min(WINDOW_MAX);
    }

    /// Returns how long the current round may wait in total, or `None` if it should begin.
    pub fn window(&self) -> Option<Duration> {
        (self.synced < self.dequeued && self.dequeued < self.expected).then_some(self.window)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::GroupCommit;

    #[test]
    fn a_round_waits_for_those_that_the_last_sync_released() {
        let ms = Duration::from_millis;
        let window_after = |commit: &mut GroupCommit, entries| {
            commit.record_dequeued(entries);
            commit.window()
        };
        let mut commit = GroupCommit::default();
        assert_eq!(window_after(&mut commit, 1), None);
        commit.record_sync(1, ms(8));
        assert_eq!(window_after(&mut commit, 1), None, "one client");
        // Five more entries arrive during this sync.
        commit.record_sync(7, ms(8));
        assert_eq!([5, 1].map(|entries| window_after(&mut commit, entries)), [Some(ms(2)), None]);
        commit.record_sync(8, ms(900));
        assert_eq!(commit.window(), None, "a round without entries");
        assert_eq!([1, 4, 1].map(|entries| window_after(&mut commit, entries)), [Some(ms(4)), Some(ms(4)), None]);
    }
}
