//! Chooses the size of a move's parcels from how long the last ones took. Large parcels spread the cost of their two
//! commits over more names, but requests wait for a parcel that has their name, or that their group is applying.

use std::time::Duration;

use crate::metadata::bucket_range::ParcelLimit;

const BYTES_MIN: u32 = 192 << 10;
const BYTES_MAX: u32 = 2 << 20;

/// The next parcel is twice as large after one that was this quick, and half as large after one that was this slow. The
/// times are more than a factor of two apart, so that the size settles. The longest request takes several times as long as a
/// parcel, and should stay below half a second.
const QUICK: Duration = Duration::from_millis(40);
const SLOW: Duration = Duration::from_millis(100);

pub(super) struct Pace {
    bytes: u32,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self { bytes: ParcelLimit::FIRST.bytes }
    }

    pub(super) fn limit(&self) -> ParcelLimit {
        ParcelLimit::with_bytes(self.bytes)
    }

    /// Records how long it took to deliver one parcel and to pack the next.
    pub(super) fn record(&mut self, elapsed: Duration) {
        if elapsed < QUICK {
            self.bytes = (self.bytes * 2).min(BYTES_MAX);
        } else if elapsed > SLOW {
            self.bytes = (self.bytes / 2).max(BYTES_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{BYTES_MAX, BYTES_MIN, Pace};

    /// Returns the sizes of the tenth and eleventh parcel, if each takes the time of its commits and that of its bytes.
    fn settled(pace: &mut Pace, commits_ms: u64, ms_per_mib: u64) -> [u32; 2] {
        let mut step = || {
            pace.record(Duration::from_millis(commits_ms + ((u64::from(pace.bytes) * ms_per_mib) >> 20)));
            pace.bytes
        };
        (0..9).for_each(|_| _ = step());
        [step(), step()]
    }

    #[test]
    fn parcels_grow_on_fast_disks_shrink_on_slow_ones_and_settle() {
        let mut pace = Pace::new();
        assert_eq!(settled(&mut pace, 2, 10), [BYTES_MAX; 2]);
        assert_eq!(settled(&mut pace, 20, 100), [512 << 10; 2]);
        assert_eq!(settled(&mut pace, 300, 400), [BYTES_MIN; 2]);
        assert_eq!(settled(&mut pace, 10, 50), [768 << 10; 2]);
    }
}
