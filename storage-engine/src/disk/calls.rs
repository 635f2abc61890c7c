//! Tracks the I/O calls that are in flight on a disk, and how long they take. From that, `health` detects a failed disk
//! and the cluster a slow one. The age of a call is counted in samples instead of measured, because time also passes
//! while the process is suspended.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A shorter call was probably answered from memory.
const ON_DISK_MIN: Duration = Duration::from_millis(2);

/// What the disk did since the last sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The number of samples for which the oldest write or sync has been pending, including this one.
    pub write_age: u32,
    pub read_age: u32,
    /// The duration of the longest write or sync that completed.
    pub longest_write: Duration,
    /// The number of calls that completed, except those that were answered from memory.
    pub completed_calls: u32,
}

#[derive(Default)]
pub(super) struct InFlightCalls(Mutex<State>);

#[derive(Default)]
struct State {
    pending: BTreeMap<u64, Call>,
    next: u64,
    since_sample: Activity,
}

struct Call {
    is_write: bool,
    intervals: u32,
    samples: u32,
}

/// A guard that counts an I/O call as in flight until it is dropped.
pub struct IoGuard<'a> {
    calls: &'a InFlightCalls,
    number: u64,
    started_at: Instant,
}

impl Drop for IoGuard<'_> {
    fn drop(&mut self) {
        let elapsed = self.started_at.elapsed();
        let mut state = self.calls.0.lock();
        if state.pending.remove(&self.number).is_some_and(|call| call.is_write) {
            state.since_sample.longest_write = state.since_sample.longest_write.max(elapsed);
        }
        state.since_sample.completed_calls =
            state.since_sample.completed_calls.saturating_add(u32::from(elapsed >= ON_DISK_MIN));
    }
}

impl InFlightCalls {
    pub fn begin(&self, is_write: bool) -> IoGuard<'_> {
        let started_at = Instant::now();
        let mut state = self.0.lock();
        let number = state.next;
        state.next += 1;
        state.pending.insert(number, Call { is_write, intervals: 0, samples: 0 });
        IoGuard { calls: self, number, started_at }
    }

    pub fn are_pending(&self) -> bool {
        !self.0.lock().pending.is_empty()
    }

    /// Ages all pending writes by one interval, and returns the age of the oldest.
    pub fn count_interval(&self) -> u32 {
        let mut oldest = 0;
        for call in self.0.lock().pending.values_mut().filter(|call| call.is_write) {
            call.intervals += 1;
            oldest = oldest.max(call.intervals);
        }
        oldest
    }

    /// Returns what `count_interval` last returned, or less if that write has ended.
    pub fn intervals_waited(&self) -> u32 {
        self.0.lock().pending.values().map(|call| call.intervals).max().unwrap_or(0)
    }

    pub fn sample(&self) -> Activity {
        let mut state = self.0.lock();
        let mut activity = std::mem::take(&mut state.since_sample);
        for call in state.pending.values_mut() {
            call.samples += 1;
            let age = if call.is_write { &mut activity.write_age } else { &mut activity.read_age };
            *age = call.samples.max(*age);
        }
        activity
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_ages_by_samples_and_a_read_never_fails_the_disk() {
        let calls = InFlightCalls::default();
        let minute = Duration::from_secs(60);
        let read = calls.begin(false);
        assert_eq!(calls.sample(), Activity { read_age: 1, ..Activity::default() });
        assert_eq!(calls.count_interval(), 0);
        let write = calls.begin(true);
        tokio::time::advance(minute).await;
        assert_eq!(calls.sample(), Activity { read_age: 2, write_age: 1, ..Activity::default() });
        assert_eq!(calls.count_interval(), 1);
        assert_eq!(calls.intervals_waited(), 1);
        drop((read, write, calls.begin(false)));
        assert_eq!(calls.sample(), Activity { longest_write: minute, completed_calls: 2, ..Activity::default() });
        assert_eq!((calls.sample(), calls.are_pending()), (Activity::default(), false));
    }
}
