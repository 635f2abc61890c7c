//! Simulation: a thread on which everything is deterministic. This module provides the seeded random numbers of that
//! thread, and keeps all work on it, in an order that follows from the seed. Simulation tests replace the operating
//! system's random numbers with these, and use tokio's paused time and the storage engine's simulated disk.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::blocking;
use super::task::{AsyncWork, Output, Work};

thread_local! {
    /// The state of the random numbers; `None` on threads that are not simulated.
    static DICE: Cell<Option<u64>> = const { Cell::new(None) };
    /// Set on a helper thread that runs in lockstep with the simulation thread. It passes futures to the simulation
    /// thread.
    static CALLER: RefCell<Option<FutureSender>> = const { RefCell::new(None) };
}

/// Runs `work` on a new thread, so that thread-local state starts afresh. The same seed gives the same random numbers.
pub fn run<T: Send>(seed: u64, work: impl FnOnce() -> T + Send) -> T {
    let simulated = move || {
        DICE.set(Some(seed));
        work()
    };
    thread::scope(|scope| scope.spawn(simulated).join()).unwrap_or_else(|panic| resume_unwind(panic))
}

pub fn is_simulated() -> bool {
    DICE.get().is_some()
}

/// Returns the next random number of this thread, or `None` if the thread is not simulated.
pub fn next_random() -> Option<u64> {
    // SplitMix64. `try_with` fails while the thread ends, when no more numbers are needed.
    let state = DICE.try_with(Cell::get).ok().flatten()?.wrapping_add(0x9e37_79b9_7f4a_7c15);
    DICE.set(Some(state));
    let mut mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Some(mixed ^ (mixed >> 31))
}

// The functions of `blocking`, which keep the work on this thread if it is simulated.

pub(super) fn spawn_blocking(work: Work) -> JoinHandle<Output> {
    if is_simulated() { tokio::spawn(async move { work() }) } else { blocking::spawn_blocking(work) }
}

pub(super) fn spawn_waiting(work: Work) -> JoinHandle<Output> {
    if is_simulated() { tokio::spawn(run_in_lockstep(work)) } else { blocking::spawn_waiting(work) }
}

pub(super) fn wait_for(runtime: &Handle, future: AsyncWork) -> Option<Output> {
    match CALLER.with_borrow(Clone::clone) {
        Some(caller) => Some(caller.wait_for(future)),
        None => blocking::wait_for(runtime, future),
    }
}

type PendingFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Why a helper thread has yielded to the simulation thread.
enum HelperYield<T> {
    /// The helper thread waits for this future, and then continues.
    Wait(PendingFuture),
    Done(thread::Result<T>),
}

/// Passes futures to the simulation's own thread.
#[derive(Clone)]
struct FutureSender(Sender<PendingFuture>);

impl FutureSender {
    fn wait_for<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        let (answer, receiver) = channel();
        let pending: PendingFuture = Box::pin(async move {
            // Fails only if the simulation has ended, when nobody waits.
            let _ = answer.send(future.await);
        });
        let sent = self.0.send(pending);
        match receiver.recv() {
            Ok(answer) if sent.is_ok() => answer,
            _ => panic!("the simulation ended"),
        }
    }
}

/// Runs blocking work that waits for async code. It cannot run on the thread that runs the async code, so it gets a
/// helper thread. The two run in lockstep: while one runs, the other waits.
async fn run_in_lockstep<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, receiver) = channel();
    let seed = next_random();
    let runtime = Handle::current();
    let thread = thread::spawn(move || {
        DICE.set(seed);
        // Without this, the thread would use real time.
        let _entered = runtime.enter();
        CALLER.set(Some(FutureSender(sender)));
        let result = catch_unwind(AssertUnwindSafe(work));
        // This closes the channel, which tells the other thread that no more futures will come.
        CALLER.set(None);
        result
    });
    let mut thread = Some(thread);
    loop {
        match next_yield(&receiver, &mut thread) {
            HelperYield::Wait(pending) => pending.await,
            HelperYield::Done(Ok(result)) => return result,
            HelperYield::Done(Err(panic)) => resume_unwind(panic),
        }
    }
}

fn next_yield<T>(
    receiver: &Receiver<PendingFuture>,
    thread: &mut Option<thread::JoinHandle<thread::Result<T>>>,
) -> HelperYield<T> {
    match (receiver.recv(), thread.take()) {
        (Ok(pending), running) => {
            *thread = running;
            HelperYield::Wait(pending)
        }
        (Err(_ended), Some(ended)) => HelperYield::Done(ended.join().unwrap_or_else(Err)),
        (Err(_ended), None) => unreachable!("it has ended once"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{spawn_blocking, spawn_waiting, wait_for};

    fn simulate<T: Send>(seed: u64, work: impl AsyncFnOnce() -> T + Send) -> T {
        run(seed, || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            runtime.expect("a runtime").block_on(work())
        })
    }

    #[test]
    fn the_same_seed_gives_the_same_random_numbers() {
        let rolls = |seed| run(seed, || [(); 4].map(|()| next_random()));
        assert_eq!(rolls(7), rolls(7));
        assert_ne!(rolls(7), rolls(8));
        assert_eq!(next_random(), None);
    }

    #[test]
    fn work_stays_on_the_thread() {
        let threads = simulate(1, async || {
            let here = thread::current().id();
            (here, spawn_blocking(|| thread::current().id()).await.expect("runs"))
        });
        assert_eq!(threads.0, threads.1);
    }

    #[test]
    fn work_that_waits_takes_turns() {
        let waited = simulate(1, async || {
            let runtime = Handle::current();
            let begun = tokio::time::Instant::now();
            let work = spawn_waiting(move || {
                assert_eq!(begun.elapsed(), Duration::ZERO, "the same time there");
                let waits = [1, 2].map(|hours| {
                    wait_for(&runtime, async move {
                        tokio::time::sleep(Duration::from_secs(hours * 3600)).await;
                        hours
                    })
                });
                waits.into_iter().flatten().sum::<u64>()
            });
            (work.await.expect("runs"), begun.elapsed())
        });
        assert_eq!(waited.0, 3);
        assert!(waited.1 >= Duration::from_secs(3 * 3600));
    }

    #[test]
    fn a_panic_in_simulated_blocking_work_reaches_the_caller() {
        let failed = simulate(1, async || spawn_waiting(|| panic!("as planned")).await.is_err());
        assert!(failed);
    }
}
