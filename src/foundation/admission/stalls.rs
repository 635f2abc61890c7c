//! Reclaims what heavy parties hold for stalled clients (docs/internals/admission.md). It decides when a client counts
//! as stalled, and which request or connection ends.
//! Invariant: nothing is searched before a ledger runs short, so requests pay nothing for this.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Connection;
use crate::ledger::{Ledger, Party};
use crate::ticket::Ticket;

/// The time without progress after which a client counts as stalled. It is longer than TCP needs to repeat a lost
/// packet a few times.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// How long the result of a search is reused, because a search visits every connection.
pub const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Stalls {
    /// The connections that have had a party, including some that are closed.
    connections: Mutex<Vec<Weak<dyn Connection>>>,
    /// The result of the last search for each ledger, by the ledger's address.
    last_searches: Mutex<BTreeMap<usize, Found>>,
}

#[derive(Default)]
struct Found {
    searched_at: Option<Instant>,
    /// The stalled holders of each party. The last one in each list has waited longest.
    by_party: BTreeMap<Party, Vec<(Instant, Holder)>>,
}

enum Holder {
    Request(Weak<Ticket>),
    /// A connection between two requests.
    Idle(Weak<dyn Connection>),
}

impl Stalls {
    pub fn watch(&self, connection: &Arc<dyn Connection>) {
        let mut connections = self.connections.lock();
        if connections.len() == connections.capacity() {
            connections.retain(|connection| connection.strong_count() > 0);
            let open = connections.len();
            connections.reserve(open);
        }
        connections.push(Arc::downgrade(connection));
    }

    /// Ends one stalled holder of the ledger, so that `party` may get `amount`. Returns `false` if no heavier party has
    /// any. The caller must hold no lock of a ticket or connection.
    pub fn reclaim(&self, ledger: &Arc<Ledger>, party: Party, amount: u64) -> bool {
        let now = Instant::now();
        let mut all = self.last_searches.lock();
        let found = all.entry(Arc::as_ptr(ledger).addr()).or_default();
        if found.searched_at.is_none_or(|at| now.duration_since(at) >= SEARCH_INTERVAL) {
            *found = Found { searched_at: Some(now), by_party: self.search(ledger, now) };
        }
        loop {
            let longest = found.by_party.iter().filter_map(|(party, stalled)| Some((*party, stalled.last()?.0)));
            let Some(heaviest) = ledger.heaviest_of(longest, party, amount) else { return false };
            let Some((_, holder)) = found.by_party.get_mut(&heaviest).and_then(Vec::pop) else { return false };
            if holder.stall(ledger, now).is_some_and(|(party, _)| party == heaviest) {
                ledger.send_to_back(heaviest);
                holder.end(ledger);
                return true;
            }
        }
    }

    fn search(&self, ledger: &Arc<Ledger>, now: Instant) -> BTreeMap<Party, Vec<(Instant, Holder)>> {
        let connections: Vec<_> = self.connections.lock().iter().filter_map(Weak::upgrade).collect();
        let mut by_party = BTreeMap::<Party, Vec<(Instant, Holder)>>::new();
        for connection in connections {
            let requests = connection.share().requests().into_iter().map(Holder::Request);
            for holder in requests.chain([Holder::Idle(Arc::downgrade(&connection))]) {
                if let Some((party, since)) = holder.stall(ledger, now) {
                    by_party.entry(party).or_default().push((since, holder));
                }
            }
        }
        for stalled in by_party.values_mut() {
            stalled.sort_by_key(|(since, _)| Reverse(*since));
        }
        by_party
    }
}

impl Holder {
    /// Returns the holder's party and since when it has waited, if it holds a part of the ledger and its client is
    /// stalled.
    fn stall(&self, ledger: &Arc<Ledger>, now: Instant) -> Option<(Party, Instant)> {
        let (party, since) = match self {
            Self::Request(ticket) => ticket.upgrade()?.awaits_client(ledger)?,
            Self::Idle(connection) => {
                let connection = connection.upgrade().filter(|connection| !connection.has_requests())?;
                (connection.share().party_in(ledger)?, connection.last_transfer())
            }
        };
        (now.duration_since(since) >= STALLED_AFTER).then_some((party, since))
    }

    fn end(&self, ledger: &Arc<Ledger>) {
        match self {
            Self::Request(ticket) => {
                if let Some(ticket) = ticket.upgrade() {
                    ticket.end(ledger);
                }
            }
            Self::Idle(connection) => {
                if let Some(connection) = connection.upgrade() {
                    close(&*connection);
                }
            }
        }
    }
}

/// Closes a connection. Its charge is released at once, a moment before its socket.
pub(super) fn close(connection: &dyn Connection) {
    connection.share().release();
    connection.close();
}
