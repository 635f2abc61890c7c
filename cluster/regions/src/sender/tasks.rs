//! Tracks the sender's tasks, which run concurrently, but never two for the same thing.
//! Invariant: however a task ends, the same one can start again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use onggi_metadata::tier::TierId;
use onggi_tasks::jobs::count_panic;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::sender::{Bucket, BucketDestination};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SenderTask {
    /// Find out what the destinations of the bucket lack.
    Check(Bucket),
    /// Send the rows of one destination, oldest first.
    Rows(BucketDestination),
    /// Compare the marks of one destination.
    Marks(BucketDestination),
    /// Send the rows of a mirror on a remote, or clean up after its rule.
    Offsite(BucketDestination),
    /// Send a large version, identified by the clock of its row.
    Large(BucketDestination, u64),
    /// Wait until a tier answers again.
    Tier(Bucket, TierId),
}

/// The set of running tasks. Cheap to clone.
#[derive(Clone, Default)]
pub struct SenderTasks {
    running: Arc<Mutex<BTreeMap<SenderTask, CancellationToken>>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// Removes the task from the list when dropped, even after a panic.
struct TaskGuard {
    tasks: SenderTasks,
    task: SenderTask,
}

impl SenderTask {
    pub fn bucket(&self) -> Bucket {
        match *self {
            Self::Check(bucket)
            | Self::Tier(bucket, _)
            | Self::Rows((bucket, _))
            | Self::Marks((bucket, _))
            | Self::Offsite((bucket, _))
            | Self::Large((bucket, _), _) => bucket,
        }
    }
}

impl SenderTasks {
    /// Starts a task. Returns `false` if it is already running.
    pub fn begin(&self, task: SenderTask, steps: impl Future<Output = ()> + Send + 'static) -> bool {
        let stop = self.stop.child_token();
        let is_new = self.with(|running| {
            let Entry::Vacant(entry) = running.entry(task) else { return false };
            entry.insert(stop.clone());
            true
        });
        if is_new {
            let guard = TaskGuard { tasks: self.clone(), task };
            self.tasks.spawn(async move {
                let _end = guard;
                stop.run_until_cancelled(count_panic("region sender", steps)).await;
            });
        }
        is_new
    }

    /// Returns the number of large versions for this destination that are in progress or waiting.
    pub fn large_count(&self, destination_key: BucketDestination) -> usize {
        self.with(|running| {
            running.range(SenderTask::Large(destination_key, 0)..=SenderTask::Large(destination_key, u64::MAX)).count()
        })
    }

    /// Returns the tiers that are down, as far as the versions of this bucket have shown.
    pub fn awaited_tiers(&self, bucket: Bucket) -> Vec<TierId> {
        let all = SenderTask::Tier(bucket, TierId(0))..=SenderTask::Tier(bucket, TierId(u32::MAX));
        let tier_of = |task: &SenderTask| if let SenderTask::Tier(_, tier) = task { Some(*tier) } else { None };
        self.with(|running| running.range(all).filter_map(|(task, _)| tier_of(task)).collect())
    }

    /// Cancels the tasks that match the predicate, at whatever point they are.
    pub fn cancel_where(&self, should_cancel: impl Fn(&SenderTask) -> bool) {
        self.with(|running| running.iter().filter(|(task, _)| should_cancel(task)).for_each(|(_, stop)| stop.cancel()));
    }

    /// Stops all tasks permanently.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn with<T>(&self, change: impl FnOnce(&mut BTreeMap<SenderTask, CancellationToken>) -> T) -> T {
        change(&mut self.running.lock())
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.tasks.with(|running| running.remove(&self.task));
    }
}

// Runs calls concurrently, until a result shows that further ones are useless.

/// Runs a limited number of calls at a time. Once a result tells the run to stop, no other call starts. Calls in
/// progress are completed, because their data would have to be sent again. The results are in any order.
pub async fn run_concurrently<T>(
    calls: Vec<BoxFuture<'_, T>>,
    concurrency: usize,
    should_stop: fn(&T) -> bool,
) -> Vec<T> {
    let mut waiting = calls.into_iter();
    let mut running = FuturesUnordered::new();
    let mut results = Vec::new();
    running.extend(waiting.by_ref().take(concurrency));
    let mut has_ended = false;
    while let Some(result) = running.next().await {
        has_ended |= should_stop(&result);
        if !has_ended {
            running.extend(waiting.next());
        }
        results.push(result);
    }
    results
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;

    use crate::sender::tasks::{SenderTask, SenderTasks, run_concurrently};
    use onggi_metadata::id::{BucketId, UserId};
    use onggi_metadata::replication::DestinationId;

    async fn wait_for(tasks: &SenderTasks, count: usize) {
        while tasks.with(|running| running.len()) != count {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_task_runs_once_at_a_time_and_can_run_again_after_it_ends() {
        let tasks = SenderTasks::default();
        let bucket = (UserId(1), BucketId(1));
        let here = (bucket, DestinationId(1));
        let there = (bucket, DestinationId(2));
        assert!(tasks.begin(SenderTask::Large(here, 7), pending()));
        assert!(!tasks.begin(SenderTask::Large(here, 7), pending()));
        assert!(
            tasks.begin(SenderTask::Large(here, 8), pending()) && tasks.begin(SenderTask::Large(there, 7), pending())
        );
        assert_eq!((tasks.large_count(here), tasks.large_count(there)), (2, 1));
        tasks.cancel_where(|task| matches!(task, SenderTask::Large(place, _) if *place == here));
        wait_for(&tasks, 1).await;
        assert!(
            tasks.begin(SenderTask::Check(bucket), async { panic!("as a test") })
                && tasks.begin(SenderTask::Rows(here), ready(()))
        );
        wait_for(&tasks, 1).await;
        tasks.stop().await;
        wait_for(&tasks, 0).await;
    }

    #[tokio::test]
    async fn a_stop_lets_running_tasks_end_and_starts_no_others() {
        let call = |number: usize| {
            let steps = async move {
                for _ in 0..number {
                    tokio::task::yield_now().await;
                }
                number
            };
            steps.boxed()
        };
        let results = run_concurrently((1..100).map(call).collect(), 3, |number| *number == 2).await;
        assert_eq!(results, [1, 2, 3, 4]);
    }
}
