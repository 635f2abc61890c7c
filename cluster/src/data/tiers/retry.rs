//! Decides whether a call to the remote of a tier is repeated, and waits before the next attempt.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::remote::{RemoteError, RemoteErrorKind, RemoteResult};

const ATTEMPTS_MAX: u32 = 6;
/// A remote that accepts no connection is probably down, and a client should hear that soon.
const UNREACHABLE_ATTEMPTS_MAX: u32 = 2;
/// The pause doubles with each failure.
const FIRST_PAUSE: Duration = Duration::from_millis(40);

/// The failures of one call.
pub(super) struct Retry {
    failures: u32,
    /// No attempt begins later.
    deadline: Option<Instant>,
}

impl Retry {
    pub fn new() -> Self {
        Self { failures: 0, deadline: None }
    }

    pub fn within(time: Duration) -> Self {
        Self { failures: 0, deadline: Some(Instant::now() + time) }
    }

    /// Returns the error if it is final, and otherwise waits until the next attempt is due.
    pub async fn wait_after(&mut self, error: RemoteError) -> RemoteResult<()> {
        let attempts_max = match error.kind {
            RemoteErrorKind::Unavailable | RemoteErrorKind::Throttled => ATTEMPTS_MAX,
            RemoteErrorKind::Unreachable => UNREACHABLE_ATTEMPTS_MAX,
            _ => 1,
        };
        self.failures += 1;
        if self.failures >= attempts_max || self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(error);
        }
        sleep(FIRST_PAUSE * 2_u32.pow(self.failures - 1)).await;
        Ok(())
    }
}

/// Makes a call that may be repeated.
pub(super) async fn with_retries<T, F: Future<Output = RemoteResult<T>>>(call: impl Fn() -> F) -> RemoteResult<T> {
    let mut retry = Retry::new();
    loop {
        let error = match call().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        retry.wait_after(error).await?;
    }
}
