//! Admission control shares the request slots, connections, memory and processor of a host fairly between the senders
//! of requests (docs/internals/admission.md). Requests that wait for a change (long polling) have separate limits.
//! Invariant: a request is either being processed or waiting for a change, and counts towards that limit only.

mod ledger;
pub mod memory;
pub mod proxies;
mod rates;
mod sessions;
mod stalls;
pub mod ticket;
mod turns;

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use onggi_config::gateway::GatewayConfig;
use onggi_metadata::id::UserId;
use onggi_metadata::rate_limit::RateLimitRecord;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;

use crate::ledger::{Charge, Ledger, Party};
use crate::memory::MemoryPlan;
use crate::rates::Rates;
use crate::stalls::Stalls;
use crate::ticket::Ticket;
use crate::turns::Turns;

pub use sessions::{SessionCharge, SessionMemory};
pub use stalls::SEARCH_INTERVAL;
pub use ticket::{Arrival, RequestSlot};

/// The usual maximum of one request: three chunks of 4 MiB, their parity, and what waits for its hash.
const REQUEST_BUFFER_BYTES: u64 = 24 << 20;

/// The least capacity of the ledger of connections, which leaves one party 280 connections. If the process has too few
/// descriptors for the usual 256 of one client, further connections wait to be accepted, which is better than 503.
const CONNECTIONS_SHARED_MIN: usize = 320;

/// Why a request is refused. Nothing was done, and the client should retry after a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Overload {
    #[error("too many of your requests are in progress on this machine: send fewer at once")]
    Slots,
    #[error("you have too many connections to this machine: close some of them")]
    Connections,
    #[error("the machine has no memory for more of your requests: send fewer at once")]
    Memory,
    #[error("the limit on requests or bytes per second is reached: slow down")]
    Rate,
}

/// The resources that all listeners of the process share.
pub struct Shares {
    /// The ledger of open requests, from their head to the end of their response.
    open: Arc<Ledger>,
    /// The ledger of buffer memory, in bytes.
    buffers: Arc<Ledger>,
    /// The ledger of the memory that sessions hold between their requests, in bytes.
    sessions: Arc<Ledger>,
    rates: Rates,
    turns: Turns,
    stalls: Stalls,
    is_memory_scarce: bool,
    /// The number of refusals for each reason, in the order of `Overload`.
    refused: [AtomicU64; 4],
}

/// The state of `Shares`, for metrics.
pub struct SharesInUse {
    pub buffer_bytes: u64,
    pub buffer_bytes_max: u64,
    /// Requests that wait for buffers.
    pub waiting: usize,
    /// The number of refusals for each reason.
    pub refused: [(&'static str, u64); 4],
}

impl Shares {
    pub fn new(memory: &MemoryPlan) -> Arc<Self> {
        Arc::new(Self {
            open: Ledger::new(memory.open_requests, 1),
            buffers: Ledger::new(memory.buffer_bytes, REQUEST_BUFFER_BYTES),
            sessions: Ledger::new(memory.session_bytes, 1),
            rates: Rates::default(),
            turns: Turns::new(),
            stalls: Stalls::default(),
            is_memory_scarce: memory.is_scarce(),
            refused: Default::default(),
        })
    }

    /// Replaces all rate limits.
    pub fn set_rate_limits(&self, limits: Vec<RateLimitRecord>) {
        self.rates.set(limits);
    }

    pub fn in_use(&self) -> SharesInUse {
        let reasons = [
            ("slots", Overload::Slots),
            ("connections", Overload::Connections),
            ("memory", Overload::Memory),
            ("rate", Overload::Rate),
        ];
        SharesInUse {
            buffer_bytes: self.buffers.used(),
            buffer_bytes_max: self.buffers.capacity(),
            waiting: self.buffers.waiting(),
            refused: reasons.map(|(name, overload)| (name, self.refused[overload as usize].load(Ordering::Relaxed))),
        }
    }

    fn refuse(&self, overload: Overload) -> Overload {
        self.refused[overload as usize].fetch_add(1, Ordering::Relaxed);
        overload
    }

    /// Takes one unit for a new request, and reclaims it from a stalled request if necessary.
    fn take_one(&self, ledger: &Arc<Ledger>) -> Option<Charge> {
        loop {
            let charge = ledger.take_one(Party::Unknown);
            if charge.is_some() || !self.stalls.reclaim(ledger, Party::Unknown, 1) {
                return charge;
            }
        }
    }
}

/// The limits of one listener.
pub struct Admission {
    shares: Arc<Shares>,
    slots: Arc<Ledger>,
    connections: Arc<Ledger>,
    waiting: Arc<Waiting>,
}

impl Admission {
    /// Creates the limits of a listener. `connections` is how many it accepts, which may be fewer than the
    /// configuration says.
    pub fn new(config: &GatewayConfig, connections: NonZeroUsize, shares: Arc<Shares>) -> Arc<Self> {
        // If the listener has fewer connections than the operator has set, requests that wait may use only half of
        // them.
        let half = connections.div_ceil(NonZeroUsize::MIN.saturating_add(1));
        let slots_max =
            if connections < config.connections_max { config.waiting_max.min(half) } else { config.waiting_max };
        let connections = connections.get().max(CONNECTIONS_SHARED_MIN).min(config.connections_max.get());
        let waiting = Waiting { slots_max, slots_per_user_max: config.waiting_per_user_max, taken: Mutex::default() };
        Arc::new(Self {
            shares,
            slots: Ledger::new(config.requests_max.get() as u64, 1),
            connections: Ledger::new(connections as u64, 1),
            waiting: Arc::new(waiting),
        })
    }

    pub fn is_memory_scarce(&self) -> bool {
        self.shares.is_memory_scarce
    }

    /// Admits a new request. Returns `None` if no slot or memory is left for anybody, and the caller then responds with
    /// status 503.
    pub fn admit(self: &Arc<Self>, connection: Arc<dyn Connection>, arrival: Arrival) -> Option<RequestSlot> {
        RequestSlot::new(self, connection, arrival)
    }

    /// Closes an idle or stalled connection of the heaviest party, if there is one. Call it while the listener is full.
    pub fn reclaim_connection(&self) {
        self.shares.stalls.reclaim(&self.connections, Party::Unknown, 1);
    }
}

/// The connection of a request. It is not closed as stalled while the request waits.
pub trait Connection: Send + Sync {
    fn wait_begins(&self);
    fn wait_ends(&self);
    /// Restarts the time after which the connection counts as stalled.
    fn note_work(&self);
    fn share(&self) -> &ConnectionShare;
    fn has_requests(&self) -> bool;
    /// When the last byte of a request or response passed.
    fn last_transfer(&self) -> Instant;
    /// Closes the connection at once, with all its requests.
    fn close(&self);
}

/// Charges a connection to the party of its last request, because a proxy uses one for many.
#[derive(Debug, Default)]
pub struct ConnectionShare(Mutex<Share>);

#[derive(Debug, Default)]
struct Share {
    charge: Option<Charge>,
    /// The ledger of sessions, if the connection has any. Closing the connection frees their memory.
    sessions: Option<Arc<Ledger>>,
    /// The connection's requests that have a party, including some that have ended.
    requests: Vec<Weak<Ticket>>,
}

impl ConnectionShare {
    /// Returns whether the connection is charged to a party. It is not if no sender is known, or if the last one had
    /// too many connections.
    pub fn is_held(&self) -> bool {
        self.0.lock().charge.is_some()
    }

    /// Charges the connection to the party of a request, and lets `Stalls` find both.
    fn join(&self, ticket: &Arc<Ticket>, party: Party) -> bool {
        let admission = &ticket.admission;
        let mut share = self.0.lock();
        if share.requests.is_empty() {
            admission.shares.stalls.watch(&ticket.connection);
        }
        share.requests.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(ticket));
        share.requests.push(Arc::downgrade(ticket));
        if share.charge.as_ref().is_none_or(|charge| charge.party() != party) {
            // Release the old charge first, because it may hold the last free unit.
            share.charge = None;
            share.charge = admission.connections.take_one(party);
        }
        share.charge.is_some()
    }

    fn requests(&self) -> Vec<Weak<Ticket>> {
        self.0.lock().requests.clone()
    }

    /// Returns the connection's party, if closing the connection would free a part of this ledger.
    fn party_in(&self, ledger: &Arc<Ledger>) -> Option<Party> {
        let share = self.0.lock();
        let has_sessions = share.sessions.as_ref().is_some_and(|sessions| Arc::ptr_eq(sessions, ledger));
        share.charge.as_ref().filter(|charge| has_sessions || charge.is_in(ledger)).map(Charge::party)
    }

    fn release(&self) {
        self.0.lock().charge = None;
    }
}

// Requests that wait for a change. Those over a limit are refused instead of queued.

struct Waiting {
    slots_max: NonZeroUsize,
    slots_per_user_max: NonZeroUsize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    slots: usize,
    /// Contains only users with waiting requests.
    by_user: HashMap<UserId, usize>,
}

/// Held while a request waits.
#[must_use]
pub struct WaitingSlot {
    user: UserId,
    waiting: Arc<Waiting>,
    connection: Arc<dyn Connection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WaitLimitExceeded {
    #[error("too many requests are waiting for changes on this machine: try again later")]
    Total,
    #[error("you already have {0} requests waiting for changes on this machine: end one of them first")]
    PerUser(NonZeroUsize),
}

impl Waiting {
    fn enter(
        self: &Arc<Self>,
        user: UserId,
        connection: Arc<dyn Connection>,
    ) -> Result<WaitingSlot, WaitLimitExceeded> {
        let mut taken = self.taken.lock();
        if taken.slots >= self.slots_max.get() {
            return Err(WaitLimitExceeded::Total);
        }
        let user_slots = taken.by_user.get(&user).copied().unwrap_or(0);
        if user_slots >= self.slots_per_user_max.get() {
            return Err(WaitLimitExceeded::PerUser(self.slots_per_user_max));
        }
        taken.slots += 1;
        taken.by_user.insert(user, user_slots + 1);
        connection.wait_begins();
        Ok(WaitingSlot { user, waiting: self.clone(), connection })
    }
}

impl Drop for WaitingSlot {
    fn drop(&mut self) {
        self.connection.wait_ends();
        let mut taken = self.waiting.taken.lock();
        taken.slots -= 1;
        match taken.by_user.get_mut(&self.user) {
            Some(slots @ 2..) => *slots -= 1,
            _ => drop(taken.by_user.remove(&self.user)),
        }
    }
}

#[cfg(test)]
mod admission_test;
