//! Slots: the child processes that a machine runs at once, for thumbnails and for text together.
//! Invariant: slots are given in the order of asking, and indexing neither holds nor waits for all of several.

use std::num::NonZeroUsize;
use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// What a process is charged from the buffers, with its input. Few take more, and none more than its limit.
const CHARGED_BYTES_MAX: u64 = 128 << 20;

/// One for all disks of a process. Cheap to clone.
#[derive(Clone)]
pub struct Slots {
    pub(super) count: NonZeroUsize,
    /// The memory of one process and its input.
    pub(super) job_bytes: u64,
    free: Arc<Semaphore>,
    for_indexing: Arc<Semaphore>,
}

/// Free again when it is dropped.
pub(super) struct Slot<'a> {
    _free: Option<SemaphorePermit<'a>>,
    _for_indexing: Option<SemaphorePermit<'a>>,
}

impl Slots {
    pub fn new(count: NonZeroUsize, job_bytes: u64) -> Self {
        let for_indexing = Arc::new(Semaphore::new((count.get() - 1).max(1)));
        Self { count, job_bytes, free: Arc::new(Semaphore::new(count.get())), for_indexing }
    }

    /// Returns what one process takes from the buffers.
    pub(super) fn charged_bytes(&self) -> u64 {
        self.job_bytes.min(CHARGED_BYTES_MAX)
    }

    pub(super) async fn for_request(&self) -> Slot<'_> {
        Slot { _free: self.free.acquire().await.ok(), _for_indexing: None }
    }

    pub(super) async fn for_indexing(&self) -> Slot<'_> {
        let for_indexing = self.for_indexing.acquire().await.ok();
        Slot { _free: self.free.acquire().await.ok(), _for_indexing: for_indexing }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn indexing_shares_the_slots_and_leaves_one_to_requests() {
        let slots = Slots::new(NonZeroUsize::new(2).unwrap(), 0);
        let indexing = slots.for_indexing().now_or_never().unwrap();
        assert!(slots.for_indexing().now_or_never().is_none());
        let _request = slots.for_request().now_or_never().unwrap();
        assert!(slots.for_request().now_or_never().is_none());
        drop(indexing);
        assert!(slots.for_request().now_or_never().is_some());
    }
}
