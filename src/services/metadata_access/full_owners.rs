//! Notes whose quota has refused a write on this node, so that a job can tell the managers of a full space
//! (docs/internals/mail.md).
//!
//! Invariant: noting never waits, and at most `OWNERS_MAX` owners are kept. An owner who is left out is noted at their
//! next refusal.

use std::collections::BTreeSet;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::outcome::Refusal;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::Error;

const OWNERS_MAX: usize = 1_000;

#[derive(Default)]
pub(crate) struct FullOwners {
    owners: Mutex<BTreeSet<UserId>>,
    noted: Notify,
}

impl FullOwners {
    /// Converts the refusal of a write to an error, and notes the owner if the quota is the reason.
    pub fn note_refusal(&self, owner: UserId, refusal: Refusal) -> Error {
        if refusal == Refusal::QuotaExceeded {
            let mut owners = self.owners.lock();
            if owners.len() < OWNERS_MAX {
                owners.insert(owner);
            }
            self.noted.notify_one();
        }
        Error::Refused(refusal)
    }

    /// Waits for a refusal, and returns the owners who were noted since the last call.
    pub async fn take(&self) -> BTreeSet<UserId> {
        self.noted.notified().await;
        std::mem::take(&mut *self.owners.lock())
    }
}
