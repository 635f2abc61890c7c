//! The memory that the sessions of SFTP hold between their requests: queues, open files and listings. It has a ledger of
//! its own, so that a session never waits for the buffers of the upload that it feeds, nor an upload for its session.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::ledger::{Charge, Party};
use crate::stalls::SEARCH_INTERVAL;
use crate::{ConnectionShare, Overload, Shares};

/// The longest wait for memory. It is long enough for stalled connections to be closed.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Charges memory to the party of one connection. It is cheap to clone.
#[derive(Clone)]
pub struct SessionMemory {
    shares: Arc<Shares>,
    party: Party,
}

/// Memory that a session holds. It is returned when the charge is dropped.
#[must_use]
pub struct SessionCharge(Charge);

impl SessionMemory {
    pub(crate) fn new(shares: Arc<Shares>, party: Party, connection: &ConnectionShare) -> Self {
        connection.0.lock().sessions = Some(shares.sessions.clone());
        Self { shares, party }
    }

    /// Takes `bytes`. While they are not free, stalled connections of heavier parties are closed.
    pub async fn take(&self, bytes: usize) -> Result<SessionCharge, Overload> {
        let Shares { sessions, stalls, .. } = &*self.shares;
        let mut taking = Box::pin(sessions.take(self.party, bytes as u64, WAIT_MAX));
        let mut pause = Duration::ZERO;
        loop {
            if let Ok(charge) = timeout(pause, &mut taking).await {
                return charge.map(SessionCharge).ok_or_else(|| self.shares.refuse(Overload::Memory));
            }
            stalls.reclaim(sessions, self.party, bytes as u64);
            // The sessions of a closed connection need a moment to end.
            pause = SEARCH_INTERVAL;
        }
    }

    /// Takes memory that only makes a session faster, if plenty is free.
    pub fn take_spare(&self, bytes: usize) -> Option<SessionCharge> {
        self.shares.sessions.take_spare(self.party, bytes as u64).map(SessionCharge)
    }
}

impl SessionCharge {
    /// Corrects the charge to what is in memory by now.
    pub fn resize(&mut self, bytes: usize) {
        match (bytes as u64).checked_sub(self.0.amount()) {
            Some(more) => self.0.grow(more),
            None => self.0.shrink_to(bytes as u64),
        }
    }
}
