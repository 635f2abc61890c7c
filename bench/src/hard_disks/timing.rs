//! The arithmetic of a model disk, which serves one request at a time.
//! Owns: what counts as a seek or a flush, and how long a request takes. It reads no clock.

use std::time::Duration;

/// Average seek plus half a turn of the platter. A flush takes as long.
const SEEK: Duration = Duration::from_millis(8);
const BYTES_PER_SECOND: u64 = 180_000_000;
/// The head lets a gap of up to this size pass by, which is faster than a seek.
const GAP_BYTES_MAX: u64 = 512 << 10;
/// The kernel may take so long to hand over a request that was waiting. After a longer pause, the disk was idle.
const HAND_OVER_MAX: Duration = Duration::from_millis(1);
/// Later requests make up for answers that were late by up to this time. Otherwise every slow copy and every late end
/// of a sleep would slow the disk down.
const LATENESS_MAX: Duration = SEEK;
/// Sleeps cannot be much shorter, so shorter times are carried over to the next request.
const SLEEP_MIN: Duration = Duration::from_micros(500);

#[derive(Clone, Copy, Debug)]
pub enum Access {
    Read { offset: u64, bytes: u64 },
    Write { offset: u64, bytes: u64 },
    Flush,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub seeks: u64,
    pub flushes: u64,
}

#[derive(Default)]
pub struct HardDisk {
    pub counts: Counts,
    /// The offset behind the last transfer.
    head: u64,
    has_unflushed_writes: bool,
    busy_until: Duration,
}

impl HardDisk {
    /// Counts a request that arrives at `now`, `pause` after the last answer. Returns how long after `now` to answer it.
    pub fn serve(&mut self, access: Access, pause: Duration, now: Duration) -> Duration {
        let time = self.service_time(access);
        // Short pauses must not add up to a free seek.
        let idle = if pause > HAND_OVER_MAX { pause } else { pause.saturating_sub(time) };
        self.busy_until = (self.busy_until + idle).max(now.saturating_sub(LATENESS_MAX)) + time;
        Some(self.busy_until.saturating_sub(now)).filter(|sleep| *sleep >= SLEEP_MIN).unwrap_or_default()
    }

    fn service_time(&mut self, access: Access) -> Duration {
        match access {
            Access::Read { offset, bytes } => self.transfer(offset, bytes),
            Access::Write { offset, bytes } => {
                self.has_unflushed_writes = true;
                self.transfer(offset, bytes)
            }
            Access::Flush if self.has_unflushed_writes => {
                self.has_unflushed_writes = false;
                self.counts.flushes += 1;
                SEEK
            }
            Access::Flush => Duration::ZERO,
        }
    }

    fn transfer(&mut self, offset: u64, bytes: u64) -> Duration {
        let gap = offset.checked_sub(self.head).filter(|gap| *gap <= GAP_BYTES_MAX);
        self.head = offset + bytes;
        self.counts.seeks += u64::from(gap.is_none());
        gap.map_or(SEEK, passing_time) + passing_time(bytes)
    }
}

fn passing_time(bytes: u64) -> Duration {
    Duration::from_nanos(bytes * 1_000_000_000 / BYTES_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Access, Counts, GAP_BYTES_MAX, HardDisk};

    /// The number of bytes that pass the head in 1 ms.
    const BYTES: u64 = 180_000;

    fn read(offset: u64) -> Access {
        Access::Read { offset, bytes: BYTES }
    }

    #[test]
    fn only_a_short_forward_gap_costs_no_seek() {
        let head = 10 * BYTES;
        for (offset, microseconds, seeks) in [
            (head, 1000, 0),
            (head + 2 * BYTES, 3000, 0),
            (head + GAP_BYTES_MAX, 3912, 0),
            (head + GAP_BYTES_MAX + 1, 9000, 1),
            (head - 1, 9000, 1),
        ] {
            let mut disk = HardDisk { head, ..HardDisk::default() };
            let time = disk.service_time(read(offset));
            assert_eq!((time.as_micros(), disk.counts.seeks, disk.head), (microseconds, seeks, offset + BYTES));
        }
    }

    #[test]
    fn a_flush_costs_only_after_a_write_and_leaves_the_head() {
        let mut disk = HardDisk::default();
        let write = Access::Write { offset: BYTES, bytes: BYTES };
        let accesses = [read(0), Access::Flush, write, read(2 * BYTES), Access::Flush, Access::Flush, read(3 * BYTES)];
        assert_eq!(accesses.map(|access| disk.service_time(access).as_millis()), [1, 0, 1, 1, 8, 0, 1]);
        assert_eq!(disk.counts, Counts { seeks: 0, flushes: 1 });
    }

    /// Takes and returns microseconds.
    fn serve(disk: &mut HardDisk, access: Access, pause: u64, now: u64) -> u128 {
        disk.serve(access, Duration::from_micros(pause), Duration::from_micros(now)).as_micros()
    }

    #[test]
    fn a_late_sleep_is_made_up_for_but_idle_time_is_not() {
        let mut disk = HardDisk::default();
        let requests = [(0, 0, 0), (1, 100, 1200), (2, 48_000, 50_000)];
        assert_eq!(requests.map(|(at, pause, now)| serve(&mut disk, read(at * BYTES), pause, now)), [1000, 800, 1000]);
    }

    #[test]
    fn a_slow_copy_is_made_up_for_by_at_most_one_seek() {
        let mut disk = HardDisk::default();
        assert_eq!([0, 4000, 200_000].map(|now| serve(&mut disk, read(0), 0, now)), [1000, 6000, 1000]);
    }

    #[test]
    fn short_pauses_do_not_shorten_a_later_seek() {
        let mut disk = HardDisk::default();
        let bytes = BYTES / 10;
        for at in 0..20 {
            assert_eq!(serve(&mut disk, Access::Read { offset: at * bytes, bytes }, 900, 900 * (at + 1)), 0);
        }
        assert_eq!(serve(&mut disk, read(0), 0, 18_000), 9000);
    }

    #[test]
    fn short_times_add_up_to_a_sleep() {
        let mut disk = HardDisk::default();
        let bytes = BYTES / 5;
        let sleeps = [0, 1, 2].map(|at| serve(&mut disk, Access::Read { offset: at * bytes, bytes }, 0, 0));
        assert_eq!(sleeps, [0, 0, 600]);
    }
}
