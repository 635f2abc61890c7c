//! Jobs: the supervised background work of the server (docs/internals/jobs.md). This module restarts failed jobs, stops
//! jobs in order, and records the failures in this process. `onggi-node` shows the failures as an alarm and a metric.

use std::any::Any;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// The pause before the first restart. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// After a run of this length, the backoff begins at its minimum again.
const HEALTHY_RUN: Duration = Duration::from_secs(5 * 60);

const UNEXPECTED_END: &str = "it ended unexpectedly";

/// The failures of every job that this process has started. They outlive a disk that is opened again.
static FAILURES: Mutex<BTreeMap<&'static str, Failures>> = Mutex::new(BTreeMap::new());

type BoxFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Jobs that stop together. Dropping the value aborts them.
#[derive(Default)]
pub struct Jobs {
    stop: CancellationToken,
    running: Mutex<Vec<Running>>,
    is_detached: bool,
    vital_failure: Arc<VitalFailure>,
}

struct Running {
    task: JoinHandle<()>,
    is_detached: bool,
}

#[derive(Default)]
struct VitalFailure {
    message: OnceLock<String>,
    has_happened: CancellationToken,
}

/// When a job may return.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpectedEnd {
    AtStop,
    WhenDone,
}

/// The failures of all jobs with one name.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    pub count: u64,
    pub last_at: Option<Instant>,
}

impl Jobs {
    /// Returns a set of jobs that keep running when the value is dropped, for an owner whose clients may outlive it.
    pub fn detached() -> Self {
        Self { is_detached: true, ..Self::default() }
    }

    /// Starts a job that runs until its token is cancelled. If it panics or returns earlier, it is started again with a
    /// new clone of `state`. It must then release whatever its last run had claimed in shared state.
    pub fn spawn<S, F>(&self, name: &'static str, state: S, run: impl Fn(S, CancellationToken) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = self.stop.clone();
        self.spawn_restarted(name, ExpectedEnd::AtStop, Box::new(move || Box::pin(run(state.clone(), stop.clone()))));
    }

    /// Like `spawn`, for a job that is safe to interrupt at any point, as a crash would. Its future is simply dropped
    /// at the stop.
    pub fn spawn_resumable<S, F>(&self, name: &'static str, state: S, run: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, state, move |state, stop| {
            let work = Box::pin(run(state));
            async move {
                stop.run_until_cancelled(work).await;
            }
        });
    }

    /// Like `spawn`, for a job that may return when it has nothing left to do.
    pub fn spawn_finite<S, F>(
        &self,
        name: &'static str,
        state: S,
        run: impl Fn(S, CancellationToken) -> F + Send + 'static,
    ) where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = self.stop.clone();
        self.spawn_restarted(name, ExpectedEnd::WhenDone, Box::new(move || Box::pin(run(state.clone(), stop.clone()))));
    }

    /// Starts a job that cannot be started twice, such as a listener that owns its socket. If it panics or returns before
    /// its token is cancelled, `vital_failure` returns. The owner must wait for that, and end the process.
    pub fn spawn_vital<F>(&self, name: &'static str, run: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let work = Box::pin(run(self.stop.clone()));
        self.push(Box::pin(run_vital(name, work, self.stop.clone(), self.vital_failure.clone())));
    }

    /// Waits until a vital job has failed, and returns a message that describes the failure.
    pub async fn vital_failure(&self) -> String {
        self.vital_failure.has_happened.cancelled().await;
        self.vital_failure.message.get().cloned().unwrap_or_default()
    }

    /// Returns the token that stops these jobs.
    pub fn stop_token(&self) -> &CancellationToken {
        &self.stop
    }

    /// Cancels the token, and waits for the jobs in the reverse order of their start. A second call does nothing.
    pub async fn stop(&self) {
        self.stop.cancel();
        let running = std::mem::take(&mut *self.running.lock());
        for mut job in running.into_iter().rev() {
            if let Err(error) = (&mut job.task).await {
                tracing::error!(%error, "a background job did not stop cleanly");
            }
        }
    }

    fn spawn_restarted(
        &self,
        name: &'static str,
        end: ExpectedEnd,
        mut start: Box<dyn FnMut() -> BoxFuture<'static> + Send>,
    ) {
        let stop = self.stop.clone();
        self.push(Box::pin(async move { run_restarted(name, end, &stop, &mut *start).await }));
    }

    fn push(&self, job: BoxFuture<'static>) {
        self.running.lock().push(Running { task: tokio::spawn(job), is_detached: self.is_detached });
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.is_detached {
            self.task.abort();
        }
    }
}

/// Like `Jobs::spawn`, but runs in the caller's task. Use it for the separate loops of one job, so that each fails and
/// restarts independently.
pub async fn supervise<'a, F>(name: &'static str, stop: &CancellationToken, mut start: impl FnMut() -> F + Send + 'a)
where
    F: Future<Output = ()> + Send + 'a,
{
    run_restarted(name, ExpectedEnd::AtStop, stop, &mut || -> BoxFuture<'a> { Box::pin(start()) }).await;
}

/// Like `Jobs::spawn_finite`, but in the caller's task.
pub async fn supervise_finite<'a, F>(
    name: &'static str,
    stop: &CancellationToken,
    mut start: impl FnMut() -> F + Send + 'a,
) where
    F: Future<Output = ()> + Send + 'a,
{
    run_restarted(name, ExpectedEnd::WhenDone, stop, &mut || -> BoxFuture<'a> { Box::pin(start()) }).await;
}

/// Wraps a task that a job starts and restarts itself. A panic in the task is counted as a failure of the job, and then
/// resumed.
pub async fn count_panic<T>(name: &'static str, task: impl Future<Output = T>) -> T {
    let mut task = Box::pin(task);
    let result = poll_fn(|context| catch_poll(|| task.as_mut().poll(context))).await;
    result.unwrap_or_else(|panic| {
        record_failure(name, &describe_panic(&*panic));
        resume_unwind(panic)
    })
}

/// Logs and counts a failure. Work that has its own way to recover or to stop the node calls this itself.
pub fn record_failure(name: &'static str, reason: &str) {
    tracing::error!(job = name, why = reason, "a background job failed");
    let mut all = FAILURES.lock();
    let failures = all.entry(name).or_default();
    failures.count += 1;
    failures.last_at = Some(Instant::now());
}

/// Registers the job with zero failures, because Prometheus sees no increase in the first sample of a counter.
pub fn register(name: &'static str) {
    FAILURES.lock().entry(name).or_default();
}

/// Returns the failures of every job that this process has started.
pub fn failures() -> BTreeMap<&'static str, Failures> {
    FAILURES.lock().clone()
}

/// Describes the payload of a panic, as a reason for `record_failure`.
pub fn describe_panic(panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
    format!("it panicked: {}", message.unwrap_or("no message"))
}

async fn run_restarted<'a>(
    name: &'static str,
    end: ExpectedEnd,
    stop: &CancellationToken,
    start: &mut (dyn FnMut() -> BoxFuture<'a> + Send + '_),
) {
    register(name);
    let mut backoff = BACKOFF_MIN;
    loop {
        let started_at = Instant::now();
        // `start` is called inside the future, so that its own panic is caught, too.
        let work = Box::pin(async { start().await });
        let Err(reason) = run_once(work, end, stop).await else { return };
        record_failure(name, &reason);
        if started_at.elapsed() >= HEALTHY_RUN {
            backoff = BACKOFF_MIN;
        }
        if stop.run_until_cancelled(sleep(backoff)).await.is_none() {
            return;
        }
        tracing::info!(job = name, "a background job is started again");
        backoff = BACKOFF_MAX.min(2 * backoff);
    }
}

async fn run_vital(name: &'static str, work: BoxFuture<'static>, stop: CancellationToken, failure: Arc<VitalFailure>) {
    register(name);
    if let Err(reason) = run_once(work, ExpectedEnd::AtStop, &stop).await {
        record_failure(name, &reason);
        failure.message.get_or_init(|| format!("the job \"{name}\" failed and cannot be started again: {reason}"));
        failure.has_happened.cancel();
    }
}

/// Runs a job once. Returns an error with the reason if it panics or ends too early.
async fn run_once(mut work: BoxFuture<'_>, end: ExpectedEnd, stop: &CancellationToken) -> Result<(), String> {
    let result = poll_fn(|context| catch_poll(|| work.as_mut().poll(context))).await;
    result.map_err(|panic| describe_panic(&*panic))?;
    if end == ExpectedEnd::AtStop && !stop.is_cancelled() {
        return Err(UNEXPECTED_END.to_owned());
    }
    Ok(())
}

fn catch_poll<T>(poll: impl FnOnce() -> Poll<T>) -> Poll<std::thread::Result<T>> {
    match catch_unwind(AssertUnwindSafe(poll)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    }
}

#[cfg(test)]
mod jobs_test;
