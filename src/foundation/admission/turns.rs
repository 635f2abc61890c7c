//! Shares the processor fairly between parties. The scheduler is fair to tasks, so a party with a thousand requests
//! would get a thousand times the time of a party with one. While others are active, a busy party therefore starts only
//! a few requests, or pieces of bodies, in each round of the scheduler. The rest wait here and not in the scheduler's
//! queue. With time to spare, a round takes microseconds.
//! Invariant: a turn is held for one round only, and never while a request waits for anything else.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::ledger::Party;

/// How long a party counts as active after a request.
const ACTIVE_FOR: Duration = Duration::from_secs(5);
/// Parties are hashed to this many queues. Two busy parties seldom share one.
const QUEUES: usize = 64;
const TURNS_PER_CORE: usize = 2;

pub(super) struct Turns {
    /// The party of the last request, and when it last followed a request of another party.
    last: Mutex<(Party, Option<Instant>)>,
    /// The last result of `is_contended`.
    was_contended: AtomicBool,
    queues: [Semaphore; QUEUES],
    hasher: RandomState,
}

impl Turns {
    pub fn new() -> Self {
        let turns = TURNS_PER_CORE * std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let queues = std::array::from_fn(|_| Semaphore::new(turns));
        let last = Mutex::new((Party::Unknown, None));
        let was_contended = AtomicBool::new(false);
        Self { last, was_contended, queues, hasher: RandomState::new() }
    }

    /// Returns the last result of `is_contended`. It takes no lock, so that the bodies of a party that is alone pay
    /// nothing.
    pub fn was_contended(&self) -> bool {
        self.was_contended.load(Ordering::Relaxed)
    }

    /// Notes a request or a piece of its body, and returns whether another party is active.
    pub fn is_contended(&self, party: Party) -> bool {
        let mut last = self.last.lock();
        if last.0 != party {
            *last = (party, (last.0 != Party::Unknown).then(Instant::now));
        } else {
            // Forget the time of the last change, so that a party that is alone reads no clock.
            last.1.take_if(|changed| changed.elapsed() >= ACTIVE_FOR);
        }
        let is_contended = last.1.is_some();
        if is_contended != self.was_contended() {
            self.was_contended.store(is_contended, Ordering::Relaxed);
        }
        is_contended
    }

    /// Waits for a turn. It returns after the party's earlier requests, and after the tasks that are ready now.
    pub async fn take(&self, party: Party) {
        let _turn = self.queues[self.hasher.hash_one(party) as usize % QUEUES].acquire().await;
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;

    use onggi_metadata::id::UserId;

    use super::*;

    const ANA: Party = Party::User(UserId(2));
    const BOB: Party = Party::User(UserId(3));

    #[tokio::test(start_paused = true)]
    async fn a_party_that_is_alone_takes_no_turns() {
        let turns = Turns::new();
        assert_eq!([ANA, ANA, BOB, ANA, ANA].map(|party| turns.is_contended(party)), [false, false, true, true, true]);
        tokio::time::advance(ACTIVE_FOR).await;
        assert!(turns.was_contended());
        assert!(!turns.is_contended(ANA) && !turns.was_contended());
    }

    #[tokio::test]
    async fn a_later_request_overtakes_the_backlog_of_a_busy_party() {
        const CROWD: usize = 10_000;
        let turns = Arc::new(Turns::new());
        let started = Arc::new(AtomicUsize::new(0));
        let request = |_| {
            let turns = turns.clone();
            let started = started.clone();
            tokio::spawn(async move {
                turns.take(ANA).await;
                started.fetch_add(1, Ordering::Relaxed);
            })
        };
        let crowd: Vec<_> = (0..CROWD).map(request).collect();
        let seen = started.clone();
        assert!(tokio::spawn(async move { seen.load(Ordering::Relaxed) }).await.unwrap() < CROWD / 10);
        futures::future::join_all(crowd).await;
        assert_eq!(started.load(Ordering::Relaxed), CROWD);
    }
}
