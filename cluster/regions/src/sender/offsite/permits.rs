//! Limits the jobs of all key ranges on this node that send to one remote.
//! Invariant: a range has at most one job that waits for a permit, so the ranges take turns, and few jobs are in memory.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The access of one range to permits that it shares with the others.
pub struct Permits {
    shared: Arc<Semaphore>,
    /// A job has a clone while it waits.
    waiting: Arc<()>,
}

impl Permits {
    pub fn new(shared: Arc<Semaphore>) -> Self {
        Self { shared, waiting: Arc::default() }
    }

    /// Returns whether a job of this range waits. The range must not start another one then.
    pub fn has_waiting_job(&self) -> bool {
        Arc::strong_count(&self.waiting) > 1
    }

    /// Takes a free permit at once. If there is none, the future waits for one.
    pub fn reserve(&self) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
        let shared = self.shared.clone();
        let free = shared.clone().try_acquire_owned().map_err(|_| self.waiting.clone());
        async move {
            match free {
                Ok(permit) => Some(permit),
                Err(_waiting) => shared.acquire_owned().await.ok(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_freed_permit_goes_to_the_range_that_has_waited_longest() {
        let shared = Arc::new(Semaphore::new(1));
        let busy = Permits::new(shared.clone());
        let other = Permits::new(shared);
        let permit = busy.reserve().now_or_never().unwrap();
        assert!(!busy.has_waiting_job());

        let mut of_other = other.reserve().boxed();
        assert!(other.has_waiting_job());
        assert!((&mut of_other).now_or_never().is_none());
        assert!(other.has_waiting_job());
        drop(permit);
        let mut of_busy = busy.reserve().boxed();
        assert!((&mut of_busy).now_or_never().is_none());
        let permit = (&mut of_other).now_or_never().unwrap();
        assert!(permit.is_some() && !other.has_waiting_job());

        drop(of_busy);
        assert!(!busy.has_waiting_job(), "a cancelled job no longer waits");
    }
}
