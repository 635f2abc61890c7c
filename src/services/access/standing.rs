//! Repeats the checks that admitted a slow request before the request changes anything. Each API registers its own
//! checks; this module decides when they run again.
//!
//! Invariant: no change to a user's records is proposed on the basis of a check that is older than `FRESH_FOR`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use onggi_admission::ticket;
use onggi_observability::access;
use parking_lot::Mutex;
use tokio::task_local;

use crate::error::Result;

/// How long a passed check stays valid. A node also caches credentials for half a second, so a revocation takes effect
/// within a second.
const FRESH_FOR: Duration = Duration::from_millis(500);

type CheckFn = Arc<dyn Fn() -> BoxFuture<'static, Result<()>> + Send + Sync>;

task_local! {
    /// The checks of the current request, each with the time at which it last passed.
    static CHECKS: Arc<Mutex<Vec<(Instant, CheckFn)>>>;
}

/// Runs a request in a new scope, with no checks registered yet.
pub fn scope_request<F: Future>(request: F) -> impl Future<Output = F::Output> {
    CHECKS.scope(Arc::default(), request)
}

/// Wraps a part of the request that runs in its own task, or while the response is sent, so that it keeps the request's
/// checks, access log notes and admission ticket.
pub fn in_request_scope<F: Future>(part: F) -> impl Future<Output = F::Output> {
    CHECKS.scope(
        CHECKS.try_with(Arc::clone).unwrap_or_default(),
        access::with_current_note(ticket::with_current_ticket(part)),
    )
}

/// Registers a check that the request has just passed, to be repeated before a commit.
pub fn recheck_before_commit<F>(check: impl Fn() -> F + Send + Sync + 'static)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    recheck_before_commit_since(Instant::now(), check);
}

/// Like `recheck_before_commit`, for a check that passed on data that was current at `since`.
pub fn recheck_before_commit_since<F>(since: Instant, check: impl Fn() -> F + Send + Sync + 'static)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let _ = CHECKS.try_with(|checks| checks.lock().push((since, Arc::new(move || check().boxed()))));
}

/// Repeats each registered check that last passed at least `FRESH_FOR` ago.
pub(crate) async fn repeat_stale_checks() -> Result<()> {
    let Ok(checks) = CHECKS.try_with(Arc::clone) else { return Ok(()) };
    let count = checks.lock().len();
    for at in 0..count {
        let (passed, check) = checks.lock()[at].clone();
        if passed.elapsed() >= FRESH_FOR {
            let now = Instant::now();
            // The check runs in its own scope, so that any check that it registers again is dropped.
            scope_request(check()).await?;
            checks.lock()[at].0 = now;
        }
    }
    Ok(())
}
