//! The checks that admitted a request, kept so that they can be repeated before the request changes anything. A slow
//! request, such as a large upload, may outlast its credential.
//!
//! Every `Principal` carries a `CredentialCheck`, and `MetadataAccess::commit` takes one. The checks therefore follow
//! the principal into any task.
//!
//! Invariant: no such commit is proposed on the basis of a check that is older than `FRESH_FOR`.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::error::Result;

/// How long a passed check stays valid. A node also caches credentials for half a second, so a revocation takes effect
/// within a second. The removal of a user relies on that (`REVOCATION_TIME`).
const FRESH_FOR: Duration = Duration::from_millis(500);

/// What must still be true when a change is committed: that the credential is valid, and that the policies and roles
/// which allowed the change still allow it.
///
/// A clone has the checks that were added so far, and shares the times at which they last passed. Never cache a value
/// with checks, because they belong to one request.
#[derive(Clone)]
pub struct CredentialCheck {
    checks: Vec<Arc<Check>>,
}

struct Check {
    passed_at: Mutex<Instant>,
    run: Box<dyn Fn() -> BoxFuture<'static, Result<()>> + Send + Sync>,
}

impl CredentialCheck {
    /// Returns a check that always passes. It is for work that no credential authorizes, such as a job, the startup or
    /// an anonymous request, and for a principal that is used only to read.
    pub const fn none() -> Self {
        Self { checks: Vec::new() }
    }

    /// Adds a check that has just passed.
    pub(crate) fn recheck_before_commit<F>(&mut self, check: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.recheck_before_commit_since(Instant::now(), check);
    }

    /// Like `recheck_before_commit`, for a check that passed on data that was current at `since`.
    pub(crate) fn recheck_before_commit_since<F>(
        &mut self,
        since: Instant,
        check: impl Fn() -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let run = Box::new(move || check().boxed());
        self.checks.push(Arc::new(Check { passed_at: Mutex::new(since), run }));
    }

    /// Repeats each check that last passed at least `FRESH_FOR` ago, in the order in which they were added.
    pub(crate) async fn repeat_if_stale(&self) -> Result<()> {
        for check in &self.checks {
            let passed_at = *check.passed_at.lock();
            if passed_at.elapsed() >= FRESH_FOR {
                let begun_at = Instant::now();
                (check.run)().await?;
                *check.passed_at.lock() = begun_at;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for CredentialCheck {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("CredentialCheck").field("checks", &self.checks.len()).finish()
    }
}

#[cfg(test)]
mod tests;
