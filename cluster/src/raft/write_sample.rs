//! Samples the object names that the leader of a group writes, so that a split of a key range can halve its load.
//! `placement::ranges` turns the sampling on while a range of the group is busy.
//!
//! Invariant: while the sampling is off, a write only reads a flag.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use onggi_types::id::mix64;
use parking_lot::Mutex;

use crate::id::OwnerKey;
use crate::metadata::bucket_range::scope::Scope;
use crate::metadata::key::BucketSpace;
use crate::metadata::owner_change::OwnerChange;
use crate::raft::group::Group;

/// The most names in a sample. The median of so many is usually off by 2 % of the writes.
pub const SAMPLE_NAMES_MAX: usize = 512;

/// A number of writes, and the names of a random sample of them.
#[derive(Debug, Default)]
pub struct WriteSample {
    pub writes: u64,
    pub names: Vec<(BucketSpace, String)>,
}

#[derive(Default)]
pub struct WriteSampler {
    is_on: AtomicBool,
    writes: AtomicU64,
    names: Mutex<Vec<(BucketSpace, String)>>,
}

impl WriteSampler {
    /// Reservoir sampling: the more writes there are, the fewer of them take the lock.
    fn add(&self, range: BucketSpace, name: &str) {
        let earlier = self.writes.fetch_add(1, Ordering::Relaxed);
        let slot = (mix64(earlier) % (earlier + 1)) as usize;
        if slot >= SAMPLE_NAMES_MAX {
            return;
        }
        let sampled = (range, name.to_owned());
        let mut names = self.names.lock();
        if names.len() < SAMPLE_NAMES_MAX {
            names.push(sampled);
        } else {
            names[slot] = sampled;
        }
    }

    fn take(&self) -> WriteSample {
        let mut names = self.names.lock();
        WriteSample { writes: self.writes.swap(0, Ordering::Relaxed), names: std::mem::take(&mut *names) }
    }
}

impl Group {
    pub fn sample_write(&self, owner: OwnerKey, change: &OwnerChange) {
        if self.write_sampler.is_on.load(Ordering::Relaxed)
            && let Scope::Name { bucket, name } = change.scope()
        {
            self.write_sampler.add(BucketSpace::new(owner, bucket), name);
        }
    }

    pub fn set_write_sampling(&self, is_on: bool) {
        self.write_sampler.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Returns the sample of the writes since the last call.
    pub fn take_write_sample(&self) -> WriteSample {
        self.write_sampler.take()
    }
}

#[cfg(test)]
mod tests {
    use super::{SAMPLE_NAMES_MAX, WriteSampler};
    use crate::id::{BucketId, OwnerKey};
    use crate::metadata::key::BucketSpace;

    #[test]
    fn a_sample_is_bounded_and_covers_early_and_late_writes_alike() {
        let sampler = WriteSampler::default();
        for number in 0..100_000 {
            sampler.add(BucketSpace::new(OwnerKey(1), BucketId(1)), &format!("{number:05}"));
        }
        let sample = sampler.take();
        assert_eq!((sample.writes, sample.names.len()), (100_000, SAMPLE_NAMES_MAX));
        let early = sample.names.iter().filter(|(_, name)| name.as_str() < "50000").count();
        assert!((200..=312).contains(&early), "{early}");
        let next = sampler.take();
        assert_eq!((next.writes, next.names.len()), (0, 0));
    }
}
