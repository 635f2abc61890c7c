//! Returns freed memory to the operating system, which the allocator would otherwise keep
//! (docs/internals/admission.md). Returned pages cost a page fault at their next use, so a busy process does this
//! rarely.

use std::time::Duration;

use onggi_admission::memory::MemoryPlan;
use onggi_storage_engine::env::{allocator, release_buffers};
use onggi_tasks::jobs::Jobs;
use onggi_tasks::spawn_blocking;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The process counts as idle if it uses less processor time than this between two checks. Work for other machines
/// counts, too.
const IDLE_PROCESSOR_TIME: Duration = Duration::from_millis(100);
/// Memory is released once the process has been idle for this long, and not more often.
const IDLE_AFTER: Duration = Duration::from_secs(3);
/// The longest time between two releases.
const RELEASE_INTERVAL: Duration = Duration::from_secs(60);
/// Smaller changes of the resident memory are not worth a release.
const CHANGE_BYTES_MIN: u64 = 8 << 20;

/// The allocator's thresholds if memory is scarce. Chunks of 4 MiB stay below the mmap threshold, so their memory is
/// reused.
const MMAP_THRESHOLD_BYTES: i32 = 5 << 20;
const TRIM_THRESHOLD_BYTES: i32 = 8 << 20;

pub fn spawn_job(jobs: &Jobs, plan: &MemoryPlan) {
    if plan.is_scarce() {
        allocator::set_thresholds(MMAP_THRESHOLD_BYTES, TRIM_THRESHOLD_BYTES);
    }
    jobs.spawn_resumable("memory release", plan.limit_bytes, run);
}

async fn run(limit_bytes: u64) {
    let mut schedule = Schedule::new(limit_bytes, Instant::now());
    loop {
        let used = processor_time();
        sleep(POLL_INTERVAL).await;
        let is_idle = processor_time().saturating_sub(used) < IDLE_PROCESSOR_TIME;
        let before = anonymous_bytes();
        let Some(release) = schedule.due_release(Instant::now(), before, is_idle) else { continue };
        let released = spawn_blocking(move || {
            if release == Release::HeapAndBuffers {
                release_buffers();
            }
            allocator::trim();
        });
        if released.await.is_ok() {
            schedule.released(Instant::now(), before, anonymous_bytes());
        }
    }
}

/// Returns the resident memory that no file backs, or 0 without `/proc`. Reading it waits for no disk.
fn anonymous_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: Vec<u64> = text.split_whitespace().map_while(|number| number.parse().ok()).collect();
    let [_size, resident, file_backed, ..] = pages[..] else { return 0 };
    resident.saturating_sub(file_backed) * rustix::param::page_size() as u64
}

/// Returns the processor time that all threads have used, in user and in system mode.
fn processor_time() -> Duration {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field is the program's name in parentheses, which may have spaces. Fields 14 and 15 are the times.
    let after_name = text.rsplit(')').next().unwrap_or_default();
    let times = after_name.split_whitespace().skip(11).take(2);
    let ticks: u64 = times.filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second().max(1))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    Heap,
    HeapAndBuffers,
}

struct Schedule {
    limit_bytes: u64,
    released_at: Instant,
    /// The resident memory after the last release.
    kept_bytes: u64,
    busy_at: Instant,
    /// Whether memory may have been freed since the last release. The resident size does not show that.
    may_have_freed: bool,
}

impl Schedule {
    fn new(limit_bytes: u64, now: Instant) -> Self {
        Self { limit_bytes, released_at: now, kept_bytes: 0, busy_at: now, may_have_freed: false }
    }

    fn due_release(&mut self, now: Instant, resident_bytes: u64, is_idle: bool) -> Option<Release> {
        if !is_idle {
            self.busy_at = now;
            self.may_have_freed = true;
        }
        let has_grown = resident_bytes >= self.kept_bytes + CHANGE_BYTES_MIN;
        let is_overdue = now - self.released_at >= RELEASE_INTERVAL;
        if now - self.busy_at.max(self.released_at) >= IDLE_AFTER {
            return (self.may_have_freed || has_grown || is_overdue).then_some(Release::HeapAndBuffers);
        }
        let is_near_limit = resident_bytes >= self.limit_bytes / 4 * 3;
        (is_overdue || (is_near_limit && has_grown)).then_some(Release::Heap)
    }

    fn released(&mut self, now: Instant, before_bytes: u64, after_bytes: u64) {
        self.released_at = now;
        // Background work that has just freed much memory is probably not finished.
        self.may_have_freed = now - self.busy_at < IDLE_AFTER || before_bytes >= after_bytes + CHANGE_BYTES_MIN;
        self.kept_bytes = after_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the memory releases of a node with a limit of 512 MiB, given its size in MiB at each second. 100 MiB of
    /// that are in use.
    fn releases(seconds: impl Iterator<Item = (u64, bool)>) -> Vec<(u64, Release)> {
        let start = Instant::now();
        let mut schedule = Schedule::new(512 << 20, start);
        let mut releases = Vec::new();
        for (second, (mib, is_idle)) in (1..).zip(seconds) {
            let now = start + Duration::from_secs(second);
            if let Some(release) = schedule.due_release(now, mib << 20, is_idle) {
                schedule.released(now, mib << 20, 100 << 20);
                releases.push((second, release));
            }
        }
        releases
    }

    #[test]
    fn a_busy_node_releases_memory_once_a_minute_or_near_its_limit() {
        let steady = std::iter::repeat_n((300, false), 130);
        assert_eq!(releases(steady), [(60, Release::Heap), (120, Release::Heap)]);
        assert_eq!(releases([300, 380, 400, 300].into_iter().map(|mib| (mib, false))), [(3, Release::Heap)]);
    }

    #[test]
    fn an_idle_node_releases_memory_until_no_more_is_freed() {
        let burst = [(300, false), (300, true), (300, true), (300, true)];
        let seconds = burst.into_iter().chain(std::iter::repeat_n((100, true), 30));
        assert_eq!(releases(seconds), [(4, Release::HeapAndBuffers), (7, Release::HeapAndBuffers)]);
    }

    #[test]
    fn the_memory_and_the_processor_time_of_the_process_are_read() {
        assert!(anonymous_bytes() > 0);
        let begun = Instant::now();
        while processor_time().is_zero() {
            assert!(begun.elapsed() < Duration::from_secs(120));
        }
    }
}
