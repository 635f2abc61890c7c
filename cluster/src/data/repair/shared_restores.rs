//! Shared restores: disks of one process that restore shards of the same volume read the `k` other shards once. They
//! take turns for each chunk. The first computes the shards of all, and offers each to the inbox of its disk, which stores
//! it like a shard that it had fetched. `volume_sync` still decides for each disk what it lacks and when it joins.
//!
//! Invariant: this only saves reads. A disk skips a chunk only if its own index has it as durable, and no wait for another
//! disk is longer than `WAIT_MAX`. An inbox waits for nothing but its own disk and rate limit.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::data::repair::{FETCHES_MAX, Repairer};
use crate::data::replica_map::Member;
use crate::error::Result;
use crate::id::{BlobId, ChunkId};
use crate::peer::Handlers;

/// The longest wait for a turn, and for another disk to store a shard.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The most shards that wait in one inbox. A disk waits for its offers, so it has few at a time.
const OFFERS_MAX: usize = 16 * FETCHES_MAX;

/// What a disk shares with the other disks of its process.
#[derive(Default)]
pub(super) struct ShardInbox {
    /// Absent or closed unless `run_shard_inbox` runs.
    offers: Mutex<Option<mpsc::Sender<Offer>>>,
    /// The last offer that took longer than `WAIT_MAX`. The disk gets no others until this token is cancelled.
    late_offer: Mutex<Option<CancellationToken>>,
    /// The chunks that are being restored, each with a token that is cancelled when the turn ends.
    turns: Mutex<BTreeMap<ChunkId, CancellationToken>>,
}

struct Offer {
    chunk: ChunkId,
    payload: Bytes,
    /// Dropped when the shard is durable or was refused.
    done: DropGuard,
}

/// The right to restore the shards of one chunk, until it is dropped.
struct Turn<'a> {
    inbox: &'a ShardInbox,
    chunk: ChunkId,
}

/// A shard that a disk of this process restores.
struct Restorer {
    shard: BlobId,
    inbox: Arc<ShardInbox>,
}

impl ShardInbox {
    fn accepts_offers(&self) -> bool {
        let is_open = self.offers.lock().as_ref().is_some_and(|offers| !offers.is_closed());
        is_open && self.late_offer.lock().as_ref().is_none_or(CancellationToken::is_cancelled)
    }

    /// Returns when the disk has stored or refused the shard, or after `WAIT_MAX`.
    async fn offer(&self, chunk: ChunkId, payload: Bytes) {
        let done = CancellationToken::new();
        let offer = Offer { chunk, payload, done: done.clone().drop_guard() };
        let is_sent = self.offers.lock().as_ref().is_some_and(|offers| offers.try_send(offer).is_ok());
        if is_sent && timeout(WAIT_MAX, done.cancelled()).await.is_err() {
            *self.late_offer.lock() = Some(done);
        }
    }

    async fn take_turn(&self, chunk: ChunkId) -> Turn<'_> {
        loop {
            let ended = match self.turns.lock().entry(chunk) {
                Entry::Occupied(turn) => turn.get().clone(),
                Entry::Vacant(free) => {
                    free.insert(CancellationToken::new());
                    return Turn { inbox: self, chunk };
                }
            };
            ended.cancelled().await;
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let ended = self.inbox.turns.lock().remove(&self.chunk);
        if let Some(ended) = ended {
            ended.cancel();
        }
    }
}

impl Repairer {
    /// Lets the other disks of this process find the inbox.
    pub fn share_shard_inbox(&self, handlers: Handlers) -> Handlers {
        // `Shared` lends its values, and a restore keeps the inbox for longer.
        handlers.with_shared(Arc::new(self.inbox.clone()))
    }

    /// Stores the shards that other disks offer, until `stop`. Shards in progress are finished first.
    pub async fn run_shard_inbox(self, stop: CancellationToken) {
        let (sender, mut receiver) = mpsc::channel(OFFERS_MAX);
        *self.inbox.offers.lock() = Some(sender);
        let offers = stream::poll_fn(move |context| receiver.poll_recv(context)).take_until(stop.cancelled_owned());
        offers.for_each_concurrent(FETCHES_MAX, move |offer| self.clone().process_offer(offer)).await;
    }

    async fn process_offer(self, offer: Offer) {
        let Offer { chunk, payload, done } = offer;
        if let Err(error) = self.store_offered(chunk, payload).await {
            tracing::debug!(?chunk, %error, "cannot store a shard that another disk has restored");
        }
        drop(done);
    }

    async fn store_offered(&self, chunk: ChunkId, payload: Bytes) -> Result<()> {
        let bytes = payload.len() as u64;
        if !self.parts.fetcher.is_placed_locally(chunk.blob())? || self.has_durable(chunk, bytes).await? {
            return Ok(());
        }
        self.parts.fetcher.rate.throttle(bytes).await;
        self.store_fetched(chunk, payload).await
    }

    /// Makes a chunk of a shard durable on this disk. If that takes a restore, the other disks get their shards too.
    pub(super) async fn fetch_shard(&self, chunk: ChunkId, bytes: u32) -> Result<()> {
        let restorers = self.restorers(chunk.blob())?;
        // All disks list the restorers in the same order, so they take their turns at the same inbox.
        let whole = chunk.blob().whole().chunk(chunk.number());
        let _turn = match restorers.first() {
            Some(first) => timeout(WAIT_MAX, first.inbox.take_turn(whole)).await.ok(),
            None => None,
        };
        if self.has_durable(chunk, bytes.into()).await? {
            return Ok(());
        }
        let mut siblings = Vec::new();
        let mut inboxes = Vec::new();
        for restorer in &restorers {
            if restorer.shard != chunk.blob() && restorer.inbox.accepts_offers() {
                siblings.push(restorer.shard);
                inboxes.push(&restorer.inbox);
            }
        }
        let (payload, sibling_payloads) = self.parts.fetcher.shard(chunk, Some(bytes), &siblings).await?;
        let mut offers = Vec::new();
        for ((sibling, inbox), payload) in siblings.into_iter().zip(inboxes).zip(sibling_payloads) {
            offers.push(inbox.offer(sibling.chunk(chunk.number()), payload));
        }
        // The turn lasts until the shards are durable, so that the next disk finds its shard.
        join(self.store_fetched(chunk, payload), join_all(offers)).await.0
    }

    async fn has_durable(&self, chunk: ChunkId, bytes: u64) -> Result<bool> {
        Ok(self.parts.chunks.durable_bytes(chunk).await?.map(u64::from) == Some(bytes))
    }

    /// Returns the shards of a blob that the disks of this process restore together, including `shard` of this disk.
    /// Returns none if this disk works alone.
    fn restorers(&self, shard: BlobId) -> Result<Vec<Restorer>> {
        let node = self.parts.fetcher.node;
        let peers = &self.parts.peers;
        let set = self.parts.fetcher.replicas.borrow().set_for_blob(shard)?;
        // Newcomers lack the same chunks, and so do holders that were down together. A holder beside a newcomer has
        // its shards.
        let mut members: Vec<Member> = set.members().collect();
        let newcomers = members.split_off(set.holders.len());
        if newcomers.iter().any(|member| member.node == node && member.part_of(shard) == shard) {
            members = newcomers;
        }
        let restorer = |member: Member| {
            let part = member.part_of(shard);
            let holder = *set.holders.get(usize::from(set.shard_position(part)?))?;
            let is_copied = holder != member.node && peers.is_up(holder);
            let inbox = peers.shared_by(member.node)?.get::<Arc<ShardInbox>>()?.clone();
            let takes_part = !is_copied && !peers.is_slow(member.node) && inbox.accepts_offers();
            takes_part.then_some(Restorer { shard: part, inbox })
        };
        let restorers: Vec<Restorer> = members.into_iter().filter_map(restorer).collect();
        let is_shared = restorers.len() > 1 && restorers.iter().any(|restorer| restorer.shard == shard);
        Ok(if is_shared { restorers } else { Vec::new() })
    }
}

#[cfg(test)]
mod shared_restores_test;
