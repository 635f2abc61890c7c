//! A ledger counts how much of one resource each party holds, and queues the parties that wait for it
//! (docs/internals/admission.md).
//! Invariant: no more than the capacity is ever held, and a party that holds something leaves a part free for others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use onggi_metadata::id::UserId;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// A party holds at most this many times what it leaves free. Alone, that is seven eighths of the capacity.
const RATIO_MAX: u64 = 7;
/// A party with more requests or connections than this counts as heavy: it takes turns on the processor, and its
/// stalled requests may be ended for anybody.
pub const LIGHT_MAX: u64 = 8;

/// Who a request is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The sender is not known yet. Only the capacity limits these requests.
    Unknown,
    /// A client that sends a body before it has authenticated.
    Unauthenticated(IpAddr),
    User(UserId),
    /// Everybody who uses the share links or public buckets of this user. They are one party, so that many visitors
    /// together cannot starve other users.
    Visitors(UserId),
    /// Work that no request waits for, such as indexing.
    Background,
}

#[derive(Debug)]
pub struct Ledger {
    capacity: u64,
    ratio: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    used: u64,
    /// Contains only known parties that hold something. They are few, so comparing is cheaper than hashing.
    held: BTreeMap<Party, u64>,
    /// The waiters, in the order of arrival. Each is a request in progress, which bounds their number.
    waiters: Vec<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    party: Party,
    amount: u64,
    granted: oneshot::Sender<Charge>,
}

/// An amount that a party holds. It is returned to the ledger when the charge is dropped.
#[derive(Debug)]
#[must_use]
pub struct Charge {
    ledger: Arc<Ledger>,
    party: Party,
    amount: u64,
}

impl Ledger {
    /// Creates a ledger. One party alone leaves space for a charge of `largest`, if the capacity is twice that or more.
    pub fn new(capacity: u64, largest: u64) -> Arc<Self> {
        let ratio = (capacity / largest).saturating_sub(1).clamp(1, RATIO_MAX);
        Arc::new(Self { capacity, ratio, state: Mutex::default() })
    }

    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    pub fn used(&self) -> u64 {
        self.state.lock().used
    }

    pub fn waiting(&self) -> usize {
        self.state.lock().waiters.len()
    }

    pub fn held_by(&self, party: Party) -> u64 {
        self.state.lock().held_by(party)
    }

    /// Returns whether another party holds so much that it would have to yield to `party`.
    pub fn is_outweighed(&self, party: Party, amount: u64) -> bool {
        let state = self.state.lock();
        state.held.keys().any(|holder| state.must_yield(*holder, party, amount))
    }

    /// Returns the heaviest of the holders that must yield to `party`. Among equal ones it returns the one with the
    /// earliest time.
    pub fn heaviest_of(
        &self,
        holders: impl Iterator<Item = (Party, Instant)>,
        party: Party,
        amount: u64,
    ) -> Option<Party> {
        let state = self.state.lock();
        let heavier = holders.filter(|(holder, _)| state.must_yield(*holder, party, amount));
        heavier.max_by_key(|(holder, since)| (state.held_by(*holder), Reverse(*since))).map(|(holder, _)| holder)
    }

    /// Moves the party's waiters behind all others. Otherwise they could get what is reclaimed from it.
    pub fn send_to_back(&self, party: Party) {
        self.state.lock().waiters.sort_by_key(|waiter| waiter.party == party);
    }

    /// Serves the waiters that can be served now. Call it when a wait was given up, because heavier parties may have
    /// waited behind it.
    pub fn serve(self: &Arc<Self>) {
        self.change(|_| {});
    }

    /// Takes one unit without waiting.
    pub fn take_one(self: &Arc<Self>, party: Party) -> Option<Charge> {
        let mut state = self.state.lock();
        if !self.allows(&state, party, 1) {
            return None;
        }
        state.add(party, 1);
        Some(Charge { ledger: self.clone(), party, amount: 1 })
    }

    /// Takes an amount that the party can do without. It is granted only while half of the capacity stays free, and one
    /// party alone gets half of the rest.
    pub fn take_spare(self: &Arc<Self>, party: Party, amount: u64) -> Option<Charge> {
        let mut state = self.state.lock();
        if state.used + state.held_by(party) + amount > self.capacity / 2 {
            return None;
        }
        state.add(party, amount);
        Some(Charge { ledger: self.clone(), party, amount })
    }

    /// Takes `amount`, and returns `None` if the wait exceeds the given time. An amount counts as half of the capacity
    /// at most, so that it can be granted.
    pub async fn take(self: &Arc<Self>, party: Party, amount: u64, wait_max: Duration) -> Option<Charge> {
        let (granted, charge) = oneshot::channel();
        let amount = amount.min(self.capacity / 2);
        self.change(|state| state.waiters.push(Waiter { party, amount, granted }));
        let charge = timeout(wait_max, charge).await.ok().and_then(Result::ok);
        if charge.is_none() {
            self.serve();
        }
        charge
    }

    fn allows(&self, state: &State, party: Party, amount: u64) -> bool {
        let Some(free) = self.capacity.checked_sub(state.used + amount) else { return false };
        let held = state.held_by(party);
        held == 0 || held + amount <= self.ratio.saturating_mul(free)
    }

    /// Changes the state, and serves the waiters that it then allows.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut served = Vec::new();
        let mut state = self.state.lock();
        change(&mut state);
        if state.waiters.is_empty() {
            return;
        }
        state.waiters.retain(|waiter| !waiter.granted.is_closed());
        while let Some(at) = self.next_waiter(&state) {
            let waiter = state.waiters.remove(at);
            state.add(waiter.party, waiter.amount);
            served.push(waiter);
        }
        // The charge of a waiter that has just left is dropped here, which takes the lock.
        drop(state);
        for Waiter { party, amount, granted } in served {
            let _ = granted.send(Charge { ledger: self.clone(), party, amount });
        }
    }

    /// Returns the position of the next waiter to serve. Only the lightest of the waiting parties is served. Otherwise
    /// the small requests of a heavy party could keep its large one out for ever.
    fn next_waiter(&self, state: &State) -> Option<usize> {
        let least = state.waiters.iter().map(|waiter| state.held_by(waiter.party)).min()?;
        let is_next =
            |waiter: &Waiter| state.held_by(waiter.party) == least && self.allows(state, waiter.party, waiter.amount);
        state.waiters.iter().position(is_next)
    }
}

impl State {
    fn held_by(&self, party: Party) -> u64 {
        self.held.get(&party).copied().unwrap_or(0)
    }

    /// Returns whether `holder` must yield to `party`, which wants `amount`. A party that holds something wins only if
    /// it stays the lighter one, so that two parties do not take turns in ending each other's requests. An unknown
    /// sender may be the heaviest party, so nothing is taken for it from the only holder, or from a light one with less
    /// than the average.
    fn must_yield(&self, holder: Party, party: Party, amount: u64) -> bool {
        let holder_amount = self.held_by(holder);
        let parties = self.held.len() as u64;
        match self.held_by(party) {
            _ if holder_amount == 0 => false,
            _ if party == Party::Unknown => {
                parties > 1 && (holder_amount > LIGHT_MAX || holder_amount >= self.used / parties)
            }
            0 => true,
            held => holder_amount > held + amount,
        }
    }

    fn add(&mut self, party: Party, amount: u64) {
        self.used += amount;
        if party != Party::Unknown && amount > 0 {
            *self.held.entry(party).or_default() += amount;
        }
    }

    fn remove(&mut self, party: Party, amount: u64) {
        self.used -= amount;
        if party == Party::Unknown {
            return;
        }
        match self.held.get_mut(&party) {
            Some(held) if *held > amount => *held -= amount,
            _ => {
                self.held.remove(&party);
            }
        }
    }
}

impl Charge {
    pub fn party(&self) -> Party {
        self.party
    }

    pub fn amount(&self) -> u64 {
        self.amount
    }

    pub fn is_in(&self, ledger: &Arc<Ledger>) -> bool {
        Arc::ptr_eq(&self.ledger, ledger)
    }

    /// Adds another charge of the same party and ledger.
    pub fn join(&mut self, mut other: Charge) {
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Returns what is above `amount` to the ledger.
    pub fn shrink_to(&mut self, amount: u64) {
        let party = self.party;
        let returned = self.amount.saturating_sub(amount);
        self.amount -= returned;
        self.ledger.change(|state| state.remove(party, returned));
    }

    /// Moves the charge to another party. Returns `false`, and changes nothing, if that party already has its full
    /// share.
    pub fn move_to(&mut self, party: Party) -> bool {
        let mut state = self.ledger.state.lock();
        state.remove(self.party, self.amount);
        let is_allowed = self.ledger.allows(&state, party, self.amount);
        if is_allowed {
            self.party = party;
        }
        state.add(self.party, self.amount);
        is_allowed
    }

    /// Adds an amount that is in use already and so cannot be refused. The last sixteenth of the capacity is left to
    /// others.
    pub fn grow(&mut self, amount: u64) {
        let capacity = self.ledger.capacity;
        let mut state = self.ledger.state.lock();
        let added = amount.min((capacity - state.used).saturating_sub(capacity / 16));
        state.add(self.party, added);
        self.amount += added;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.ledger.change(|state| state.remove(self.party, self.amount));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    const ANA: Party = Party::User(UserId(2));
    const BOB: Party = Party::User(UserId(3));
    const EVE: Party = Party::User(UserId(4));
    const LONG: Duration = Duration::from_secs(50);

    fn take_all(ledger: &Arc<Ledger>, party: Party) -> Vec<Charge> {
        std::iter::from_fn(|| ledger.take_one(party)).collect()
    }

    #[test]
    fn one_party_gets_nearly_all_and_leaves_some_to_the_next() {
        let ledger = Ledger::new(1024, 1);
        let charges = [ANA, BOB, EVE].map(|party| take_all(&ledger, party));
        assert_eq!(charges.each_ref().map(Vec::len), [896, 112, 14]);
        assert_eq!(take_all(&ledger, Party::Unknown).len(), 2);
        drop(charges);
        assert_eq!((ledger.used(), ledger.state.lock().held.len()), (0, 0));
    }

    #[test]
    fn a_tiny_ledger_serves_somebody() {
        assert_eq!([1, 2, 4].map(|capacity| take_all(&Ledger::new(capacity, 1), ANA).len()), [1, 1, 3]);
    }

    #[test]
    fn busy_parties_end_up_with_equal_shares() {
        let ledger = Ledger::new(1500, 1);
        let mut of_ana = take_all(&ledger, ANA);
        let mut of_bob = Vec::new();
        for _ in 0..1500 {
            of_ana.truncate(of_ana.len() - 1);
            of_ana.extend(take_all(&ledger, ANA));
            of_bob.extend(take_all(&ledger, BOB));
        }
        assert_eq!((of_ana.len(), of_bob.len()), (700, 700));
    }

    #[test]
    fn a_charge_does_not_move_to_a_party_that_has_its_share() {
        let ledger = Ledger::new(8, 1);
        let _of_ana = take_all(&ledger, ANA);
        let mut last = ledger.take_one(Party::Unknown).unwrap();
        assert!(!last.move_to(ANA));
        assert_eq!((last.party(), ledger.held_by(ANA)), (Party::Unknown, 7));
        assert!(last.move_to(BOB));
        assert_eq!((ledger.used(), ledger.held_by(BOB)), (8, 1));
    }

    #[test]
    fn a_growing_charge_blocks_its_own_party_and_no_other() {
        let ledger = Ledger::new(320, 1);
        let mut charge = ledger.take_one(ANA).unwrap();
        charge.grow(1000);
        assert_eq!(ledger.used(), 300);
        assert!(ledger.take_one(ANA).is_none() && ledger.take_one(BOB).is_some());
        drop(charge);
        assert_eq!(ledger.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_lightest_party_is_served_first() {
        let ledger = Ledger::new(100, 10);
        let first = ledger.take(ANA, 30, LONG).await;
        let _second = ledger.take(ANA, 30, LONG).await;
        let _other = ledger.take(EVE, 20, LONG).await.unwrap();
        let mut of_ana = pin!(ledger.take(ANA, 30, LONG));
        let mut of_bob = pin!(ledger.take(BOB, 30, LONG));
        assert!(poll!(&mut of_ana).is_pending() && poll!(&mut of_bob).is_pending());
        assert!(ledger.take(ANA, 1, Duration::ZERO).await.is_none(), "it fits, but would delay the lighter party");
        drop(first);
        let of_bob = of_bob.await.unwrap();
        assert!(poll!(&mut of_ana).is_pending());
        drop(of_bob);
        assert!(of_ana.await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_and_leaves_nothing_behind() {
        let ledger = Ledger::new(100, 50);
        let too_large = ledger.take(ANA, 1000, LONG).await.unwrap();
        assert!(ledger.take(ANA, 1, LONG).await.is_none());
        assert_eq!((ledger.used(), ledger.waiting()), (50, 0));
        let mut abandoned = Box::pin(ledger.take(ANA, 10, LONG));
        assert!(poll!(&mut abandoned).is_pending());
        drop(too_large);
        assert_eq!(ledger.used(), 10);
        drop(abandoned);
        assert_eq!((ledger.used(), ledger.waiting()), (0, 0));
    }
}
