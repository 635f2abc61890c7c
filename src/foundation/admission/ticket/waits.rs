//! How requests and background work wait for buffers, since when a request has been waiting for its client, and how
//! such a request is ended. `stalls` chooses which request to end.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::ledger::{Charge, Ledger, Party};
use crate::stalls::{self, SEARCH_INTERVAL};
use crate::ticket::{RequestSlot, Reservation, Ticket};
use crate::{Overload, Shares};

/// The longest wait for buffers. The SDKs give up after a minute.
const BUFFERS_WAIT_MAX: Duration = Duration::from_secs(50);
/// The longest wait for a body that may hold up other uploads of its party meanwhile. It is long enough for stalled
/// requests to be ended.
const BLOCKING_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a request waits before memory is reclaimed from stalled requests. Buffers often come free by themselves.
const RECLAIM_AFTER: Duration = Duration::from_secs(1);
/// How often background work asks again for buffers.
const BACKGROUND_RETRY: Duration = Duration::from_millis(250);

/// The reader of the request's body.
pub(super) enum Reader {
    Working,
    /// The reader has been waiting for the client since this time.
    Waiting(Instant, Waker),
    /// The request was ended, and its next read fails.
    Ended,
    /// A read has failed because the request was ended.
    Failed,
}

impl Ticket {
    pub(super) async fn wait_for_buffers(&self, party: Party, bytes: u64) -> Result<Charge, Overload> {
        let shares = &self.admission.shares;
        let began = Instant::now();
        let mut taking = Box::pin(shares.buffers.take(party, bytes, BUFFERS_WAIT_MAX));
        let mut pause = Duration::ZERO;
        loop {
            if let Ok(charge) = timeout(pause, &mut taking).await {
                return charge.ok_or_else(|| shares.refuse(Overload::Memory));
            }
            let waited = began.elapsed();
            if waited >= self.buffer_wait_limit(party, bytes) {
                drop(taking);
                shares.buffers.serve();
                return Err(shares.refuse(Overload::Memory));
            }
            let has_freed = waited >= RECLAIM_AFTER && shares.stalls.reclaim(&shares.buffers, party, bytes);
            pause = if has_freed { Duration::ZERO } else { SEARCH_INTERVAL };
        }
    }

    /// Returns how long the request may wait for buffers. An unread body that fills the window of its connection would
    /// stop the uploads that it waits for, if these are its party's own. So only a light party waits with such a body.
    fn buffer_wait_limit(&self, party: Party, bytes: u64) -> Duration {
        let buffers = &self.admission.shares.buffers;
        if self.arrival.may_wait || self.is_body_read.load(Ordering::Relaxed) || buffers.held_by(party) == 0 {
            BUFFERS_WAIT_MAX
        } else if buffers.is_outweighed(party, bytes) {
            BLOCKING_WAIT_MAX
        } else {
            Duration::ZERO
        }
    }

    /// Returns the party and since when the request waits for its client, if ending it would free a part of the ledger.
    pub fn awaits_client(&self, ledger: &Arc<Ledger>) -> Option<(Party, Instant)> {
        let state = self.state.lock();
        let party = state.party;
        let is_charged = state.slot.iter().chain(&state.open).any(|charge| charge.is_in(ledger));
        let reads_since = match state.reader {
            Reader::Waiting(since, _) => Some(since),
            Reader::Working => None,
            Reader::Ended | Reader::Failed => return None,
        };
        drop(state);
        let has_buffers = Arc::ptr_eq(ledger, &self.admission.shares.buffers)
            && self.buffers.try_lock().is_ok_and(|buffers| buffers.is_some());
        let has_connection = self.connection.share().party_in(ledger) == Some(party);
        if !is_charged && !has_buffers && !has_connection {
            return None;
        }
        if reads_since.is_some() && !has_connection {
            return reads_since.map(|since| (party, since));
        }
        // Only closing the connection helps, so no request on it may be transferring data, be in progress, or belong to
        // another party.
        let awaits = reads_since.is_some() || self.is_sending.load(Ordering::Relaxed);
        (awaits && self.connection_awaits_only(party)).then(|| (party, self.connection.last_transfer()))
    }

    fn connection_awaits_only(&self, party: Party) -> bool {
        let requests = self.connection.share().requests();
        requests.iter().filter_map(Weak::upgrade).all(|request| {
            let state = request.state.lock();
            let is_in_progress = state.slot.is_some()
                && matches!(state.reader, Reader::Working)
                && !request.is_sending.load(Ordering::Relaxed);
            state.party == party && !is_in_progress
        })
    }

    /// Ends a request that `awaits_client`. Its charges are released at once, a moment before its memory.
    pub fn end(&self, ledger: &Arc<Ledger>) {
        let mut state = self.state.lock();
        let reader = std::mem::replace(&mut state.reader, Reader::Ended);
        (state.slot, state.open) = (None, None);
        drop(state);
        if let Ok(mut buffers) = self.buffers.try_lock() {
            *buffers = None;
        }
        match reader {
            Reader::Waiting(_, waker) if self.connection.share().party_in(ledger).is_none() => waker.wake(),
            _ => stalls::close(&*self.connection),
        }
    }
}

impl RequestSlot {
    /// Notes that the reader of the body waits for the client, or with `None` that it has got a piece. Returns `false` if
    /// the request was ended, and the read must fail.
    pub fn note_body_read_poll(&self, waiting: Option<&Waker>) -> bool {
        let mut state = self.0.state.lock();
        let reader = match (&state.reader, waiting) {
            (Reader::Ended | Reader::Failed, _) => Reader::Failed,
            (Reader::Waiting(since, _), Some(waker)) => Reader::Waiting(*since, waker.clone()),
            (Reader::Working, Some(waker)) => Reader::Waiting(Instant::now(), waker.clone()),
            (_, None) => Reader::Working,
        };
        state.reader = reader;
        !matches!(state.reader, Reader::Failed)
    }

    /// Returns whether `note_body_read_poll` has made a read fail.
    pub fn was_ended(&self) -> bool {
        matches!(self.0.state.lock().reader, Reader::Failed)
    }

    pub fn mark_body_read(&self) {
        self.0.is_body_read.store(true, Ordering::Relaxed);
    }

    /// Notes whether the response waits for its connection, and not for the store or a rate limit.
    pub fn set_sending(&self, is_sending: bool) {
        self.0.is_sending.store(is_sending, Ordering::Relaxed);
    }
}

impl Shares {
    /// Waits until background work may take `bytes` of the buffers. It does not queue, because requests would have to
    /// wait behind it. The caller must hold no other reservation.
    pub async fn reserve_in_background(&self, bytes: u64) -> Reservation {
        loop {
            if let Some(mut charge) = self.buffers.take(Party::Background, bytes, Duration::ZERO).await {
                charge.grow(bytes - charge.amount());
                return Reservation { _charge: Some(charge) };
            }
            tokio::time::sleep(BACKGROUND_RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use onggi_config::Config;
    use onggi_config::setting::ByteSize;
    use onggi_metadata::id::UserId;

    use super::*;
    use crate::memory::MemoryPlan;

    #[tokio::test(start_paused = true)]
    async fn background_work_takes_buffers_and_waits_for_them_behind_requests() {
        let mut config = Config::default();
        config.node.memory_bytes = Some(ByteSize::mib(512));
        let shares = Shares::new(&MemoryPlan::from_config(&config));
        let upload = async |user, mib: u64| {
            shares.buffers.take(Party::User(UserId(user)), mib << 20, Duration::ZERO).await.unwrap()
        };
        let held = [upload(1, 50).await, upload(2, 50).await];
        let mut reserving = Box::pin(shares.reserve_in_background(32 << 20));
        assert!(timeout(Duration::from_secs(10), &mut reserving).await.is_err());
        drop(upload(1, 1).await);
        drop(held);
        let reservation = reserving.await;
        assert_eq!(shares.in_use().buffer_bytes, 32 << 20);
        drop(reservation);
        assert_eq!(shares.in_use().buffer_bytes, 0);
    }
}
