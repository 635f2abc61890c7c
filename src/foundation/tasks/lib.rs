//! Starts concurrent work. `spawn` and `spawn_blocking` start a task that ends with its request, and `jobs` supervises
//! work that outlives a request (docs/internals/jobs.md). In tests, `simulation` keeps all of it on one thread.

mod blocking;
pub mod jobs;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod task;

pub use task::{Task, spawn, spawn_blocking, spawn_waiting, wait_for};
