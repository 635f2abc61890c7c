//! The in-memory queue between `apply` and the sweep. It holds blobs that have lost their last reference, or will never
//! get one, and schedules when each is checked. It is not durable: `apply` also notes each blob in the store, from
//! where the queue is filled again after a restart or an overflow.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::id::BlobId;

/// Maximum length. Each entry has 56 bytes, so this is at most 28 MiB.
const QUEUE_MAX: usize = 512 * 1024;

/// The delay before a freed blob is first checked for readers. A request that read the record just before the delete
/// has pinned the blob by then. A later request is refused before it has sent anything, and reads the record again.
pub(super) const FIRST_CHECK_DELAY: Duration = Duration::from_millis(250);

/// The time between two checks of a blob that had to be kept.
const RECHECK_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freed {
    pub blob: BlobId,
    pub since: Instant,
    /// The blob's upload was aborted, so only this node knows that it is garbage.
    pub is_abandoned: bool,
}

/// The queue of blobs to free. Cheap to clone. An entry that is replayed queues its blobs again, which is harmless:
/// blob IDs are never reused, and freeing a blob twice has no further effect.
#[derive(Clone)]
pub struct FreedQueue {
    clock: Arc<dyn Clock>,
    grace: Duration,
    lists: Arc<Mutex<Lists>>,
}

/// The queued blobs. Both lists are ordered by the time of the next check.
struct Lists {
    new: VecDeque<(Instant, Freed)>,
    requeued: VecDeque<(Instant, Freed)>,
    /// The store may have notes that are not in the lists.
    is_incomplete: bool,
}

impl FreedQueue {
    pub fn new(clock: Arc<dyn Clock>, grace: Duration) -> Self {
        let lists = Lists { new: VecDeque::new(), requeued: VecDeque::new(), is_incomplete: true };
        Self { clock, grace, lists: Arc::new(Mutex::new(lists)) }
    }

    /// Queues blobs that have lost their last reference.
    pub fn send(&self, blobs: Vec<BlobId>) {
        if !blobs.is_empty() {
            self.add(blobs, false);
        }
    }

    /// Queues a blob whose writer gave up before it was complete, so that nothing can refer to it.
    pub fn abandon(&self, blob: BlobId) {
        self.add(vec![blob], true);
    }

    fn add(&self, blobs: Vec<BlobId>, is_abandoned: bool) {
        let mut lists = self.lists.lock();
        let since = self.clock.now();
        let free_slots = QUEUE_MAX.saturating_sub(lists.new.len() + lists.requeued.len());
        lists.is_incomplete |= blobs.len() > free_slots;
        let at = since + FIRST_CHECK_DELAY.min(self.grace);
        lists.new.extend(blobs.into_iter().take(free_slots).map(|blob| (at, Freed { blob, since, is_abandoned })));
    }

    /// Removes and returns up to `limit` blobs whose check is due.
    pub fn take_due(&self, limit: usize) -> Vec<Freed> {
        let now = self.clock.now();
        let lists = &mut *self.lists.lock();
        let mut due = Vec::new();
        for list in [&mut lists.new, &mut lists.requeued] {
            let ready = list.iter().take(limit - due.len()).take_while(|(at, _)| *at <= now).count();
            due.extend(list.drain(..ready).map(|(_, freed)| freed));
        }
        due
    }

    /// Puts back blobs that were taken and cannot be freed yet.
    pub fn requeue(&self, kept: Vec<Freed>) {
        let at = self.clock.now() + RECHECK_DELAY.min(self.grace);
        self.lists.lock().requeued.extend(kept.into_iter().map(|freed| (at, freed)));
    }

    /// Returns whether the notes in the store must be read from their beginning, and resets that flag.
    pub fn take_incomplete(&self) -> bool {
        std::mem::take(&mut self.lists.lock().is_incomplete)
    }

    /// Returns whether a blob waits for its first check.
    pub fn has_new(&self) -> bool {
        !self.lists.lock().new.is_empty()
    }

    pub fn is_half_empty(&self) -> bool {
        self.len() < QUEUE_MAX / 2
    }

    pub fn len(&self) -> usize {
        let lists = self.lists.lock();
        lists.new.len() + lists.requeued.len()
    }
}
