//! A queue of keys that wait for a job, with its own position and its own pauses. New rows, failed rows and checks each
//! have one, so that keys that keep failing delay no others.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Failures without a success in between, after which the lane pauses.
const FAILURES_MAX: u32 = 32;

/// A large object counts as this many failures, because each attempt may have sent its bytes.
const LARGE_FAILURE: u32 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaneKind {
    /// Reads each row once.
    New,
    /// Passes again and again over the rows that `New` has left behind.
    Failed,
    /// Passes again and again over the checks that are due.
    Checks,
}

/// A key, with the numbers of its rows or checks.
pub struct Work {
    pub key: String,
    pub numbers: Vec<u64>,
    pub is_large: bool,
}

pub struct Lane {
    pub kind: LaneKind,
    /// The last number that was read in this pass.
    pub after: Option<u64>,
    small: VecDeque<Work>,
    large: VecDeque<Work>,
    failures: u32,
    has_failed_in_pass: bool,
    pause: Duration,
    paused_until: Instant,
    next_pass_at: Instant,
}

impl Lane {
    pub fn new(kind: LaneKind) -> Self {
        Self {
            kind,
            after: None,
            small: VecDeque::new(),
            large: VecDeque::new(),
            failures: 0,
            has_failed_in_pass: false,
            pause: PAUSE_MIN,
            paused_until: Instant::now(),
            next_pass_at: Instant::now(),
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.small.iter().chain(&self.large).map(|work| work.key.as_str())
    }

    pub fn wants_page(&self, page: usize) -> bool {
        let is_due = Instant::now() >= self.paused_until.max(self.next_pass_at);
        // It reads past some pages of large objects to find small ones.
        is_due && self.small.len() < page && self.large.len() < 8 * page
    }

    /// Queues a page that ends at the number `last`, with one entry for each key.
    pub fn add_page(&mut self, page: Vec<Work>, last: Option<u64>, is_last: bool) {
        let mut positions = HashMap::new();
        let mut merged: Vec<Work> = Vec::new();
        for work in page {
            let position = *positions.entry(work.key.clone()).or_insert(merged.len());
            match merged.get_mut(position) {
                Some(known) => {
                    known.numbers.extend(work.numbers);
                    known.is_large = work.is_large;
                }
                None => merged.push(work),
            }
        }
        for work in merged {
            if work.is_large { self.large.push_back(work) } else { self.small.push_back(work) }
        }
        self.after = last.or(self.after);
        if is_last && self.kind != LaneKind::New {
            self.after = None;
            let has_failed = std::mem::take(&mut self.has_failed_in_pass);
            self.next_pass_at = Instant::now() + if has_failed { self.next_pause() } else { PAUSE_MIN };
        }
    }

    /// Removes the first key of a wanted size that is not busy.
    pub fn take(&mut self, small: bool, large: bool, is_busy: impl Fn(&str) -> bool) -> Option<Work> {
        if Instant::now() < self.paused_until {
            return None;
        }
        [(large, &mut self.large), (small, &mut self.small)].into_iter().find_map(|(is_wanted, queue)| {
            if !is_wanted {
                return None;
            }
            let position = queue.iter().position(|work| !is_busy(&work.key))?;
            queue.remove(position)
        })
    }

    pub fn record_success(&mut self) {
        self.failures = 0;
        self.pause = PAUSE_MIN;
        self.paused_until = Instant::now();
    }

    /// Jobs that fail during a pause were started before it, and do not count.
    pub fn record_failure(&mut self, is_large: bool) {
        self.has_failed_in_pass = true;
        if Instant::now() < self.paused_until {
            return;
        }
        self.failures += if is_large { LARGE_FAILURE } else { 1 };
        if self.failures >= FAILURES_MAX {
            self.failures = 0;
            self.paused_until = Instant::now() + self.next_pause();
        }
    }

    fn next_pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        pause
    }
}
