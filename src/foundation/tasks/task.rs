//! Tasks: spawns futures and blocking work, with the work and its result boxed. Tokio compiles about 10 kB of code for
//! each type of task, which for our hundreds of closures took a third of the build time. Boxed, they are all one type.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

#[cfg(not(any(test, feature = "simulation")))]
use super::blocking as threads;
#[cfg(any(test, feature = "simulation"))]
use super::simulation as threads;

pub(super) type Output = Box<dyn Any + Send>;
pub(super) type Work = Box<dyn FnOnce() -> Output + Send>;
pub(super) type AsyncWork = Pin<Box<dyn Future<Output = Output> + Send>>;

/// Like tokio's `JoinHandle`: dropping it does not stop the work.
pub struct Task<T> {
    handle: JoinHandle<Output>,
    output: PhantomData<fn() -> T>,
}

impl<T> Task<T> {
    fn new(handle: JoinHandle<Output>) -> Self {
        Self { handle, output: PhantomData }
    }

    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match Pin::new(&mut self.handle).poll(context) {
            Poll::Ready(Ok(output)) => Poll::Ready(Ok(unboxed(output))),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }
}

/// Like `tokio::spawn`.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Task<T> {
    Task::new(spawn_boxed(boxed_future(future)))
}

/// Runs work that waits for a disk on a thread for blocking work.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    Task::new(threads::spawn_blocking(Box::new(move || Box::new(work()))))
}

/// Like `spawn_blocking`, for work that also waits for async code, with `wait_for`.
pub fn spawn_waiting<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    Task::new(threads::spawn_waiting(Box::new(move || Box::new(work()))))
}

/// Waits for a future, in work that `spawn_waiting` runs. Returns `None` if the runtime shuts down first.
pub fn wait_for<T: Send + 'static>(runtime: &Handle, future: impl Future<Output = T> + Send + 'static) -> Option<T> {
    threads::wait_for(runtime, boxed_future(future)).map(unboxed)
}

#[inline(never)]
fn spawn_boxed(work: AsyncWork) -> JoinHandle<Output> {
    tokio::spawn(work)
}

fn boxed_future<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> AsyncWork {
    // Boxed first: an async block would hold the future twice, as its argument and while it waits for it.
    let future = Box::pin(future);
    Box::pin(async move { Box::new(future.await) as Output })
}

fn unboxed<T: 'static>(output: Output) -> T {
    match output.downcast() {
        Ok(output) => *output,
        Err(_) => unreachable!("a task returns the type that it was spawned with"),
    }
}
