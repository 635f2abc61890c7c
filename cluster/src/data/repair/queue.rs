//! The queue of repairs that this replica should make. It is bounded, has one entry for each blob or chunk, and backs
//! off after each failed attempt. It is not durable: the pass over the records finds again what is dropped, or lost at
//! a restart.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::data::blob_changes::BlobLayout;
use crate::id::{BlobId, ChunkId};

/// Maximum number of jobs, with about 100 bytes each.
const JOBS_MAX: usize = 256 * 1024;
/// Time from the log entry that references a blob to the check whether all of it is here. Slow replicas get this long
/// to receive it from the writer.
const REFERENCED_DELAY: Duration = Duration::from_secs(2);
/// If a blob is still unchecked this long after `REFERENCED_DELAY`, it no longer counts as just referenced.
const REFERENCED_AGE_MAX: Duration = Duration::from_secs(5);
/// Pause after the first failed attempt. It doubles with each further one.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// After this many attempts, a blob is left to the next pass over the records.
const ATTEMPTS_MAX: u32 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// All chunks of a blob should be here.
    Blob(BlobLayout),
    /// The copy here is damaged, or a reader did not find it.
    Chunk(ChunkId),
}

/// A repair that was taken from the queue. Return it with `done` or `requeue`.
#[derive(Debug)]
pub struct Job {
    pub repair: Repair,
    attempts: u32,
}

/// The queue of repairs. Cheap to clone.
#[derive(Clone)]
pub struct RepairQueue {
    clock: Arc<dyn Clock>,
    jobs: Arc<Mutex<Jobs>>,
    added: Arc<Notify>,
}

#[derive(Default)]
struct Jobs {
    due: BTreeMap<(Instant, u64), Job>,
    /// Everything in `due`, and all jobs that were taken and not returned, with the time until which a blob counts as
    /// just referenced.
    known: HashMap<(BlobId, Option<u32>), Instant>,
    /// The jobs whose blob had no reference at the last attempt. Most of these blobs were deleted.
    unreferenced: HashSet<(BlobId, Option<u32>)>,
    /// The number of jobs that were given up or did not fit, although their blob may have a reference.
    dropped: u64,
    last_sequence: u64,
    has_overflowed: bool,
}

impl Repair {
    pub fn blob(&self) -> BlobId {
        match self {
            Self::Blob(layout) => layout.blob,
            Self::Chunk(chunk) => chunk.blob(),
        }
    }

    fn key(&self) -> (BlobId, Option<u32>) {
        match self {
            Self::Blob(layout) => (layout.blob, None),
            Self::Chunk(chunk) => (chunk.blob(), Some(chunk.number())),
        }
    }
}

impl RepairQueue {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, jobs: Arc::default(), added: Arc::default() }
    }

    /// Adds blobs that a log entry has just referenced. Entries that are replayed add theirs again, which costs a
    /// check.
    pub fn add_referenced(&self, blobs: impl IntoIterator<Item = BlobLayout>) {
        let at = self.clock.now() + REFERENCED_DELAY;
        let mut jobs = self.jobs.lock();
        for layout in blobs {
            jobs.add(at, at + REFERENCED_AGE_MAX, Job { repair: Repair::Blob(layout), attempts: 0 });
        }
        self.added.notify_one();
    }

    #[cfg(test)]
    pub fn add_missing(&self, layout: BlobLayout) {
        let now = self.clock.now();
        self.jobs.lock().add(now, now, Job { repair: Repair::Blob(layout), attempts: 0 });
    }

    pub fn add_damaged(&self, chunk: ChunkId) {
        let now = self.clock.now();
        self.jobs.lock().add(now, now, Job { repair: Repair::Chunk(chunk), attempts: 0 });
        self.added.notify_one();
    }

    /// Waits until the queue is not empty, whether a job is due or not.
    pub async fn wait_until_not_empty(&self) {
        while self.jobs.lock().due.is_empty() {
            self.added.notified().await;
        }
    }

    /// Returns whether one of these blobs is still to be fetched, and may have a reference.
    pub fn awaits_blob(&self, is_wanted: impl Fn(&BlobId) -> bool) -> bool {
        let jobs = self.jobs.lock();
        jobs.known
            .keys()
            .any(|key @ (blob, chunk)| chunk.is_none() && !jobs.unreferenced.contains(key) && is_wanted(blob))
    }

    pub fn take_due(&self, limit: usize) -> Vec<Job> {
        let now = self.clock.now();
        let mut jobs = self.jobs.lock();
        let mut taken = Vec::new();
        while taken.len() < limit
            && let Some(first) = jobs.due.first_entry()
            && first.key().0 <= now
        {
            taken.push(first.remove());
        }
        taken
    }

    /// Drops the jobs that were taken and not returned, because their worker has panicked. The next pass finds them again.
    pub fn drop_taken(&self) {
        let jobs = &mut *self.jobs.lock();
        let taken = jobs.known.len() - jobs.due.len();
        if taken == 0 {
            return;
        }
        let waiting: HashSet<_> = jobs.due.values().map(|job| job.repair.key()).collect();
        jobs.known.retain(|key, _| waiting.contains(key));
        jobs.unreferenced.retain(|key| waiting.contains(key));
        jobs.dropped += taken as u64;
        jobs.has_overflowed = true;
    }

    pub fn done(&self, job: &Job) {
        self.jobs.lock().forget(job);
    }

    /// Queues the job again after a backoff. Returns `false` if it has used up its attempts.
    pub fn requeue(&self, job: Job) -> bool {
        self.retry(job, false)
    }

    /// Like `requeue`, for a blob that nothing refers to. Its commit may still be in flight.
    pub fn requeue_unreferenced(&self, job: Job) {
        self.retry(job, true);
    }

    fn retry(&self, mut job: Job, is_unreferenced: bool) -> bool {
        let mut jobs = self.jobs.lock();
        jobs.forget(&job);
        if job.attempts >= ATTEMPTS_MAX {
            jobs.dropped += u64::from(!is_unreferenced);
            return false;
        }
        let key = job.repair.key();
        let pause = (RETRY_PAUSE * 2u32.saturating_pow(job.attempts)).min(RETRY_PAUSE_MAX);
        job.attempts += 1;
        let now = self.clock.now();
        jobs.add(now + pause, now, job);
        if is_unreferenced && jobs.known.contains_key(&key) {
            jobs.unreferenced.insert(key);
        }
        true
    }

    /// Returns whether any job is for a blob that a record refers to, or may refer to.
    pub fn has_needed_jobs(&self) -> bool {
        let jobs = self.jobs.lock();
        jobs.known.len() > jobs.unreferenced.len()
    }

    /// Returns how many jobs for possibly referenced blobs were dropped since the start.
    pub fn dropped(&self) -> u64 {
        self.jobs.lock().dropped
    }

    /// Returns the number of jobs that wait or are in progress.
    pub fn len(&self) -> usize {
        self.jobs.lock().known.len()
    }

    /// Returns whether the blob was referenced a moment ago and waits for its first check. Its writer may still be
    /// sending it.
    pub fn has_just_referenced(&self, blob: BlobId) -> bool {
        let now = self.clock.now();
        self.jobs.lock().known.get(&(blob, None)).is_some_and(|new_until| now < *new_until)
    }

    /// Returns whether a job did not fit since the last call. Then only a pass over the records can find it.
    pub fn take_overflow(&self) -> bool {
        std::mem::take(&mut self.jobs.lock().has_overflowed)
    }
}

impl Jobs {
    fn forget(&mut self, job: &Job) {
        self.known.remove(&job.repair.key());
        self.unreferenced.remove(&job.repair.key());
    }

    fn add(&mut self, at: Instant, new_until: Instant, job: Job) {
        if self.known.len() >= JOBS_MAX {
            (self.has_overflowed, self.dropped) = (true, self.dropped + 1);
        } else if let Entry::Vacant(entry) = self.known.entry(job.repair.key()) {
            entry.insert(new_until);
            self.last_sequence += 1;
            self.due.insert((at, self.last_sequence), job);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::data::testing::set_clock::SetClock;
    use crate::id::OwnerKey;

    fn layout(number: u64) -> BlobLayout {
        BlobLayout { blob: BlobId::new(OwnerKey(1), 1, number), bytes: 1, chunk_bytes: 1 }
    }

    #[test]
    fn a_referenced_blob_is_looked_at_once_and_after_a_while() {
        let clock = SetClock::new();
        let queue = RepairQueue::new(clock.clone());
        queue.add_referenced([layout(1), layout(2), layout(1)]);
        queue.add_damaged(layout(1).blob.chunk(0));
        assert_eq!(queue.len(), 3);
        assert!(queue.has_just_referenced(layout(1).blob) && !queue.has_just_referenced(layout(3).blob));
        let taken = queue.take_due(10);
        assert_eq!(taken.iter().map(|job| job.repair).collect::<Vec<_>>(), [Repair::Chunk(layout(1).blob.chunk(0))]);
        clock.advance(Duration::from_secs(2));
        let referenced = queue.take_due(10);
        assert_eq!(
            referenced.iter().map(|job| job.repair.blob()).collect::<Vec<_>>(),
            [layout(1).blob, layout(2).blob]
        );
        queue.add_missing(layout(1));
        assert_eq!(queue.take_due(10).len(), 0, "under way");
        assert!(queue.has_just_referenced(layout(2).blob));
        clock.advance(Duration::from_secs(5));
        assert!(!queue.has_just_referenced(layout(2).blob), "long ago");
        queue.done(&referenced[0]);
        queue.add_missing(layout(1));
        assert_eq!(queue.take_due(10).len(), 1, "once more");
    }

    #[test]
    fn whoever_waits_for_an_empty_queue_is_woken_by_the_first_job() {
        let queue = RepairQueue::new(SetClock::new());
        let add: [&dyn Fn(); 2] =
            [&|| queue.add_referenced([layout(1)]), &|| queue.add_damaged(layout(2).blob.chunk(0))];
        for add in add {
            let mut filled = std::pin::pin!(queue.wait_until_not_empty());
            assert!(filled.as_mut().now_or_never().is_none(), "nothing is there");
            add();
            assert!(filled.now_or_never().is_some());
            assert!(queue.wait_until_not_empty().now_or_never().is_some(), "it waits for its time");
            queue.jobs.lock().due.clear();
        }
    }

    #[test]
    fn failed_tries_come_less_and_less_often_and_end() {
        let clock = SetClock::new();
        let queue = RepairQueue::new(clock.clone());
        queue.add_missing(layout(1));
        let mut pauses = Vec::new();
        loop {
            let before = clock.elapsed();
            let job = loop {
                match queue.take_due(1).pop() {
                    Some(job) => break job,
                    None => clock.advance(Duration::from_millis(500)),
                };
            };
            pauses.push((clock.elapsed() - before).as_millis() / 500);
            if !queue.requeue(job) {
                break;
            }
        }
        assert_eq!(pauses, [0, 2, 4, 8, 16, 32, 64, 120, 120, 120, 120, 120, 120]);
        assert_eq!(queue.len(), 0);
    }
}
