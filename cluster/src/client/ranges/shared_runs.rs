//! Lets the requests of a node share a piece of work that would be the same for all of them, such as reading all ranges.
//!
//! Invariant: a request takes only the result of a run that began after it arrived. So it waits for at most two runs,
//! unless the request that makes a run is cancelled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use crate::error::{Error, Result};

/// Has a queue for each key for which a request waits. One request of a queue makes a run at a time.
pub(crate) struct SharedRuns<K, T>(Mutex<BTreeMap<K, Arc<Queue<T>>>>);

/// The number and the result of the last run that has ended.
type LastRun<T> = Option<(u64, std::result::Result<T, Arc<Error>>)>;

struct Queue<T> {
    runs_begun: AtomicU64,
    last: Arc<tokio::sync::Mutex<LastRun<T>>>,
}

/// The first place in a queue. The next request gets it when this is dropped.
pub(super) struct Turn<T> {
    queue: Arc<Queue<T>>,
    runs_begun_at_arrival: u64,
    last: OwnedMutexGuard<LastRun<T>>,
}

impl<K, T> Default for SharedRuns<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, T> SharedRuns<K, T> {
    pub(super) async fn wait_for_turn(&self, key: K) -> Turn<T> {
        let queue = self.queue_of(key);
        let runs_begun_at_arrival = queue.runs_begun.load(Ordering::SeqCst);
        let last = queue.last.clone().lock_owned().await;
        Turn { queue, runs_begun_at_arrival, last }
    }

    fn queue_of(&self, key: K) -> Arc<Queue<T>> {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let new_queue = || Arc::new(Queue { runs_begun: AtomicU64::new(0), last: Arc::default() });
        queues.entry(key).or_insert_with(new_queue).clone()
    }
}

impl<T: Clone> Turn<T> {
    /// Returns the result of a run that began after this request arrived, also if it has failed. If there is none, it
    /// awaits `run`.
    pub(super) async fn share(&mut self, run: impl Future<Output = Result<T>>) -> Result<T> {
        let result = match &*self.last {
            Some((number, result)) if *number > self.runs_begun_at_arrival => result.clone(),
            _ => {
                let number = self.queue.runs_begun.fetch_add(1, Ordering::SeqCst) + 1;
                let result = run.await.map_err(Arc::new);
                *self.last = Some((number, result.clone()));
                result
            }
        };
        result.map_err(|error| Error::from_source(error.kind(), error))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;
    use std::time::Duration;

    use futures::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::SharedRuns;
    use crate::error::{Error, ErrorKind};

    const RUN_TIME: Duration = Duration::from_millis(10);

    #[tokio::test(start_paused = true)]
    async fn the_requests_that_arrive_during_a_run_share_the_next_one_of_their_key() {
        let runs = SharedRuns::default();
        let begun = Cell::new(0);
        let run = async || {
            let number = begun.get() + 1;
            begun.set(number);
            sleep(RUN_TIME).await;
            Ok(number)
        };
        let request = async |key: char| runs.wait_for_turn(key).await.share(run()).await.unwrap();
        assert_eq!(join_all(['a', 'a', 'b', 'a'].map(request)).await, [1, 3, 2, 3]);
        assert_eq!(request('a').await, 4);
        assert_eq!(runs.0.lock().len(), 1, "the queue of b is not kept");
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_shared_so_that_nobody_waits_for_a_third_run() {
        let runs = SharedRuns::<(), ()>::default();
        let begun = Cell::new(0);
        let run = async || {
            begun.set(begun.get() + 1);
            sleep(RUN_TIME).await;
            Err(Error::new(ErrorKind::Full, "run"))
        };
        let request = async |()| runs.wait_for_turn(()).await.share(run()).await.unwrap_err().kind();
        assert_eq!(join_all([(); 5].map(request)).await, [ErrorKind::Full; 5]);
        assert_eq!(begun.get(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_request_makes_the_run_of_one_that_is_cancelled() {
        let runs = SharedRuns::default();
        let cancelled = timeout(RUN_TIME, async { runs.wait_for_turn(()).await.share(pending()).await });
        let next = async { runs.wait_for_turn(()).await.share(async { Ok(7) }).await };
        let (cancelled, next) = tokio::join!(biased; cancelled, next);
        assert!(cancelled.is_err());
        assert_eq!(next.unwrap(), 7);
    }
}
