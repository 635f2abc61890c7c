//! Slots limit the child processes that a machine runs concurrently, for thumbnails and text extraction together.
//!
//! Invariant: slots are granted in the order of the requests. If there are several slots, indexing never holds or waits
//! for all of them.

use std::num::NonZeroUsize;
use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// The most buffer memory that is reserved for a process and its input. Few processes use more, and none exceeds its
/// own limit.
const CHARGED_BYTES_MAX: u64 = 128 << 20;

/// The slots for child processes. One instance serves all disks of a server process. It is cheap to clone.
#[derive(Clone)]
pub struct Slots {
    pub(super) count: NonZeroUsize,
    /// The memory limit for one process and its input.
    pub(super) job_bytes: u64,
    free: Arc<Semaphore>,
    for_indexing: Arc<Semaphore>,
}

/// A slot, which is released when it is dropped.
pub(super) struct Slot<'a> {
    _free: Option<SemaphorePermit<'a>>,
    _for_indexing: Option<SemaphorePermit<'a>>,
}

impl Slots {
    pub fn new(count: NonZeroUsize, job_bytes: u64) -> Self {
        let for_indexing = Arc::new(Semaphore::new((count.get() - 1).max(1)));
        Self { count, job_bytes, free: Arc::new(Semaphore::new(count.get())), for_indexing }
    }

    /// Returns how much buffer memory is reserved for one process.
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
