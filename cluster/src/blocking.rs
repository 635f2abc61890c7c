//! Blocking work: runs code that waits for the disk or computes for a long time, outside the async threads.

use onggi_tasks::{spawn_blocking, spawn_waiting};

use crate::error::{Error, ErrorKind, Result};

/// Runs `work` on a blocking thread. If it panics, the error has the given `context`. Dropping the future does not stop
/// the work.
pub async fn run<T: Send + 'static>(
    context: &'static str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_blocking(work).await.map_err(|panic| Error::caused_by(ErrorKind::Internal, context, panic))?
}

/// Like `run`, for work on a view that may have to ask other nodes.
pub async fn run_on_view<T: Send + 'static>(
    context: &'static str,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_waiting(work).await.map_err(|panic| Error::caused_by(ErrorKind::Internal, context, panic))?
}
