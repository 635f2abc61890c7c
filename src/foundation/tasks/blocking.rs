//! Blocking work: runs calls that wait for a disk, or for another node, off the async threads. Tests use the functions
//! of `simulation`, which have the same names.

use std::panic::resume_unwind;

use tokio::runtime::Handle;
use tokio::task::{self, JoinHandle};

use super::task::{AsyncWork, Output, Work};

pub(super) fn spawn_blocking(work: Work) -> JoinHandle<Output> {
    task::spawn_blocking(work)
}

pub(super) fn spawn_waiting(work: Work) -> JoinHandle<Output> {
    task::spawn_blocking(work)
}

pub(super) fn wait_for(runtime: &Handle, future: AsyncWork) -> Option<Output> {
    // Spawn the future as a task, so that it is dropped at shutdown. If this thread polled it, its timers would panic
    // at shutdown.
    match runtime.block_on(runtime.spawn(future)) {
        Ok(output) => Some(output),
        Err(error) => error.try_into_panic().ok().map(|panic| resume_unwind(panic)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use crate::wait_for;

    #[test]
    fn work_that_waits_for_a_timer_ends_quietly_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
        let handle = runtime.handle().clone();
        let (begin, begun) = channel();
        let (end, error) = channel();
        runtime.spawn_blocking(move || {
            let waited = wait_for(&handle, async move {
                begin.send(()).unwrap();
                tokio::time::sleep(Duration::from_secs(3600)).await;
            });
            end.send(waited).unwrap();
        });
        begun.recv().unwrap();
        drop(runtime);
        assert_eq!(error.recv(), Ok(None));
    }
}
