//! Counters of the data path, for metrics and for operators.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Statistics of replication since the start of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationStatus {
    /// Replicas that were left out of a write because they were down, slow, full or failed. Repair completes them.
    pub dropped_replicas: u64,
    /// Chunks that other nodes stored here.
    pub received_chunks: u64,
    pub received_bytes: u64,
    /// Bodies that other nodes are writing to this one.
    pub receiving_blobs: u64,
    /// Reads that another node answered.
    pub remote_reads: u64,
    /// Reads for which the copy of this node was damaged or missing, and another one was intact.
    pub bad_local_reads: u64,
    pub repair: RepairStatus,
}

/// Statistics of repair since the start of this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Blobs and chunks that wait for a check or are being repaired.
    pub queued: u64,
    pub repaired_chunks: u64,
    pub repaired_bytes: u64,
    /// Average over the last seconds.
    pub repaired_bytes_per_second: u64,
    /// Attempts that found no intact copy on any node. An operator has to look at them.
    pub unrepairable: u64,
    /// Repairs that were given up after many attempts, until the next pass over the records.
    pub given_up: u64,
    /// Passes that compared all records of a group with the chunks here.
    pub passes: u64,
    /// Missing data that the last passes found, and that has not been fetched yet.
    pub blobs_left: u64,
    pub bytes_left: u64,
}

pub struct Counters {
    dropped_replicas: AtomicU64,
    received_chunks: AtomicU64,
    received_bytes: AtomicU64,
    remote_reads: AtomicU64,
    bad_local_reads: AtomicU64,
    repaired_chunks: AtomicU64,
    repaired_bytes: AtomicU64,
    unrepairable: AtomicU64,
    given_up: AtomicU64,
    repair_rate: RateMeter,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            dropped_replicas: AtomicU64::default(),
            received_chunks: AtomicU64::default(),
            received_bytes: AtomicU64::default(),
            remote_reads: AtomicU64::default(),
            bad_local_reads: AtomicU64::default(),
            repaired_chunks: AtomicU64::default(),
            repaired_bytes: AtomicU64::default(),
            unrepairable: AtomicU64::default(),
            given_up: AtomicU64::default(),
            repair_rate: RateMeter::new(Instant::now()),
        }
    }
}

impl Counters {
    pub fn count_dropped_replica(&self) {
        self.dropped_replicas.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_received_chunk(&self, bytes: u64) {
        self.received_chunks.fetch_add(1, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn count_remote_read(&self) {
        self.remote_reads.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_bad_local_read(&self) {
        self.bad_local_reads.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_repaired(&self, chunks: u64, bytes: u64) {
        self.repaired_chunks.fetch_add(chunks, Ordering::Relaxed);
        self.repaired_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.repair_rate.add(bytes, Instant::now());
    }

    pub fn repaired_bytes_per_second(&self) -> u64 {
        self.repair_rate.per_second(Instant::now())
    }

    pub fn count_unrepairable(&self) {
        self.unrepairable.fetch_add(1, Ordering::Relaxed);
    }

    pub fn count_abandoned_repair(&self) {
        self.given_up.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the counted values. Fields that are not counters are 0, for the caller to fill in.
    pub fn status(&self) -> ReplicationStatus {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ReplicationStatus {
            dropped_replicas: get(&self.dropped_replicas),
            received_chunks: get(&self.received_chunks),
            received_bytes: get(&self.received_bytes),
            receiving_blobs: 0,
            remote_reads: get(&self.remote_reads),
            bad_local_reads: get(&self.bad_local_reads),
            repair: RepairStatus {
                repaired_chunks: get(&self.repaired_chunks),
                repaired_bytes: get(&self.repaired_bytes),
                repaired_bytes_per_second: self.repaired_bytes_per_second(),
                unrepairable: get(&self.unrepairable),
                given_up: get(&self.given_up),
                ..RepairStatus::default()
            },
        }
    }
}

// Measures the average rate per second over a short sliding window. The caller supplies the time.

/// Long enough for a steady value when chunks arrive only now and then.
const WINDOW_SECONDS: usize = 10;

pub struct RateMeter {
    started: Instant,
    seconds: Mutex<[Second; WINDOW_SECONDS]>,
}

#[derive(Clone, Copy, Default)]
struct Second {
    number: u64,
    count: u64,
}

impl RateMeter {
    pub fn new(now: Instant) -> Self {
        Self { started: now, seconds: Mutex::default() }
    }

    pub fn add(&self, count: u64, now: Instant) {
        let number = self.number(now);
        let mut seconds = self.seconds.lock();
        let second = &mut seconds[number as usize % WINDOW_SECONDS];
        if second.number != number {
            *second = Second { number, count: 0 };
        }
        second.count += count;
    }

    pub fn per_second(&self, now: Instant) -> u64 {
        let number = self.number(now);
        let seconds = self.seconds.lock();
        let recent = seconds.iter().filter(|second| second.number + WINDOW_SECONDS as u64 > number);
        let elapsed = now.duration_since(self.started).max(Duration::from_secs(1)).as_secs();
        recent.map(|second| second.count).sum::<u64>() / elapsed.min(WINDOW_SECONDS as u64)
    }

    /// Returns the number of the second that contains `now`. It starts at 1, because 0 marks an unused slot.
    fn number(&self, now: Instant) -> u64 {
        now.duration_since(self.started).as_secs() + 1
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::data::counters::RateMeter;

    #[test]
    fn old_samples_do_not_count_in_the_rate() {
        let start = Instant::now();
        let meter = RateMeter::new(start);
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(meter.per_second(at(0)), 0);
        for second in 0..20 {
            meter.add(100, at(second));
        }
        assert_eq!(meter.per_second(at(19)), 100);
        assert_eq!(meter.per_second(at(24)), 50);
        assert_eq!(meter.per_second(at(40)), 0);
    }
}
