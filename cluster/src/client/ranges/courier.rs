//! Delivers the messages from one owner key to another. Any node may do that at any time, also several at once.
//! It also repairs the links and locks whose messages a recovery without a majority has lost.
//!
//! Invariant: a receiver gets the kept messages that it has lost before any later one, whose number would hide the loss.

use bytes::Bytes;
use tokio::time::Instant;

use crate::client::ranges::shared_runs::SharedRuns;
use crate::client::ranges::unexpected;
use crate::client::{MetadataClient, Route, unsent_command};
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::{RangeChange, query};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;

/// Whether a request or a move waits for a delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interest {
    Awaited,
    /// The receiver refuses the forwarded writes. A proposer that still waits for one forwards it again.
    Abandoned,
}

/// Encoded messages, of which the first has the number `first`.
struct Delivery {
    from: OwnerKey,
    to: OwnerKey,
    first: u64,
    messages: Vec<Bytes>,
    interest: Interest,
    /// The time for attempts counts from the read, because links are deleted when no delivery can be left.
    read_at: Instant,
}

/// The requests of a node that wait for a delivery, by the keys of its sender and its receiver.
pub(crate) type SharedDeliveries = SharedRuns<(OwnerKey, OwnerKey), ()>;

impl MetadataClient {
    /// Like `deliver_messages`, but in one delivery with the other requests of this node. Each would otherwise write the
    /// messages of all the others to the receiver's log.
    pub(super) async fn share_delivery(&self, from: OwnerKey, to: OwnerKey) -> Result<()> {
        let mut turn = self.inner.deliveries.wait_for_turn((from, to)).await;
        turn.share(Box::pin(self.deliver_messages(from, to))).await
    }

    /// Delivers and acknowledges all messages that were waiting at the call.
    pub async fn deliver_messages(&self, from: OwnerKey, to: OwnerKey) -> Result<()> {
        self.deliver_and_acknowledge(from, to, Interest::Awaited).await
    }

    pub(crate) async fn deliver_and_acknowledge(&self, from: OwnerKey, to: OwnerKey, interest: Interest) -> Result<()> {
        while let Some(through) = self.deliver_unacknowledged(from, to, interest).await? {
            if self.commit_range(from, RangeChange::Acknowledge { to, through }).await? == Outcome::Done {
                break;
            }
        }
        Ok(())
    }

    /// Delivers all messages that were waiting at the call, and leaves the last acknowledgement to the caller. Returns the
    /// number to acknowledge, or `None` if no message waits any more.
    pub(super) async fn deliver_unacknowledged(
        &self,
        from: OwnerKey,
        to: OwnerKey,
        interest: Interest,
    ) -> Result<Option<u64>> {
        let mut last = None;
        loop {
            let read_at = Instant::now();
            let (link, messages) =
                self.read(Route::Owner(from), move |view| query::waiting_messages(view, from, to)).await?;
            let last = *last.get_or_insert(link.sent);
            if link.acknowledged >= last {
                return Ok(None);
            }
            if messages.is_empty() {
                return Err(Error::new(ErrorKind::Corrupt, "a message between two key ranges is missing"));
            }
            self.deliver_lost(from, to, link).await?;
            let delivery = Delivery { from, to, first: link.acknowledged + 1, messages, interest, read_at };
            let Some(through) = self.commit_delivery(delivery).await? else { continue };
            if through >= last {
                return Ok(Some(through));
            }
            self.commit_range(from, RangeChange::Acknowledge { to, through }).await?;
        }
    }

    /// Returns the last number that the receiver has seen, or `None` if the delivery was retried for too long. Repeating
    /// it is harmless.
    async fn commit_delivery(&self, delivery: Delivery) -> Result<Option<u64>> {
        let Delivery { from, to, first, messages, interest, read_at } = delivery;
        let deliver = RangeChange::Deliver { from, first, messages, are_abandoned: interest == Interest::Abandoned };
        let command = unsent_command(None, Change::Owner { owner: to, change: OwnerChange::ChangeRange(deliver) });
        match Box::pin(self.commit_until_finished(command, Some(read_at))).await?.0 {
            Outcome::Delivered { through } => Ok(Some(through)),
            Outcome::Refused(Refusal::RequestTooOld) => Ok(None),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn last_received(&self, from: OwnerKey, to: OwnerKey) -> Result<u64> {
        Ok(self.read(Route::Owner(to), move |view| query::link(view, to, from)).await?.received)
    }

    /// Delivers the kept messages again that a recovery of the receiver has discarded. `link` is the sender's.
    pub(super) async fn deliver_lost(&self, from: OwnerKey, to: OwnerKey, link: LinkRecord) -> Result<()> {
        let Some(last) = link.kept_numbers().map(|numbers| *numbers.end()) else { return Ok(()) };
        while let received = self.last_received(from, to).await?
            && received < last
        {
            let read_at = Instant::now();
            let read = move |view: &dyn MetadataView| query::first_message_of_move(view, from, to, received + 1..=last);
            let Some((first, message)) = self.read(Route::Owner(from), read).await? else { break };
            let messages = vec![message];
            self.commit_delivery(Delivery { from, to, first, messages, interest: Interest::Awaited, read_at }).await?;
        }
        Ok(())
    }

    /// Deletes the kept messages that the receiver has seen. Fails unless all replicas of its group are up to date.
    pub(crate) async fn delete_kept(&self, from: OwnerKey, to: OwnerKey) -> Result<()> {
        let link = self.read(Route::Owner(from), move |view| query::link(view, from, to)).await?;
        let through = self.last_received(from, to).await?;
        // The receiver may have lost them all. The job would then write an entry every second until they are delivered.
        if link.kept_numbers().is_none_or(|numbers| through < *numbers.start()) {
            return Ok(());
        }
        self.inner.reader.await_replicas(to).await?;
        self.delete_kept_through(from, to, through).await
    }

    pub(crate) async fn delete_kept_through(&self, from: OwnerKey, to: OwnerKey, through: u64) -> Result<()> {
        loop {
            match self.commit_range(from, RangeChange::DeleteKept { to, through }).await? {
                Outcome::Purged { .. } => {}
                Outcome::Done => return Ok(()),
                other => return Err(unexpected(&other)),
            }
        }
    }

    /// Makes the sender continue after the last number that the receiver has seen, which would skip lower ones.
    pub(super) async fn skip_lost_numbers(&self, from: OwnerKey, to: OwnerKey) -> Result<()> {
        let through = self.last_received(from, to).await?;
        let sent = self.read(Route::Owner(from), move |view| query::link(view, from, to)).await?.sent;
        if through <= sent {
            return Ok(());
        }
        match self.commit_range(from, RangeChange::Acknowledge { to, through }).await? {
            Outcome::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Ends the rename that locks the first locked name of a range.
    pub(crate) async fn finish_first_rename(&self, range: BucketSpace) -> Result<()> {
        let owner = range.owner;
        let read = move |view: &dyn MetadataView| Ok((query::first_lock(view, range)?, query::links(view, owner)?));
        let (lock, links) = self.read(Route::Owner(owner), read).await?;
        let Some((key, forward)) = lock else { return Ok(()) };
        // The write was queued with the lock, and its result is queued with its decision. So the lock outlasts these
        // deliveries only if one of the two was lost.
        for (peer, _) in links {
            self.deliver_and_acknowledge(owner, peer, Interest::Abandoned).await?;
            self.deliver_and_acknowledge(peer, owner, Interest::Abandoned).await?;
        }
        self.commit_range(owner, RangeChange::ReleaseLock { bucket: range.bucket, key, forward }).await.map(drop)
    }
}
