//! Tracks which blobs are being read through this node, so that the sweep can free all others at once after a delete.
//! Downloads hold pins, backups hold leases, and other nodes ask for both with `BLOB_READERS`. The sweep decides what
//! follows from a node that does not answer.
//!
//! Invariants: a blob is reported from before its first byte is read until the stream is dropped. Once a deleted blob
//! was reported as unread, no download of it begins here.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, join_all, ready};
use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::data::ContentStream;
use crate::error::{ErrorKind, Result};
use crate::id::{BlobId, NodeId, OwnerKey};
use crate::metadata::field::{Field, Record};
use crate::metadata::spread;
use crate::peer::{Caller, Handler, Method, Payload, Peers};

const CALL_LIMIT: Duration = Duration::from_secs(5);

/// A backup counts as running for this long after its last request for an owner.
const BACKUP_LEASE: Duration = Duration::from_secs(60);

/// The allowance for clock skew. A blob's id has the time of the node that received it, whose clock may be ahead.
const CLOCK_SKEW_MS: u64 = 10_000;

/// How long new downloads of a released blob are refused. The disks have freed it by then, so later readers find it
/// gone by themselves.
const RELEASED_FOR: Duration = Duration::from_secs(10);
/// The most released blobs that are remembered. Each takes about 100 bytes.
const RELEASED_MAX: usize = 64 * 1024;

/// The downloads and backups of this node. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Readers(Arc<State>);

struct State {
    node: NodeId,
    clock: Arc<dyn Clock>,
    peers: Peers,
    pins: Mutex<Pins>,
    backups: Mutex<BTreeMap<OwnerKey, Lease>>,
}

#[derive(Default)]
struct Pins {
    counts: HashMap<BlobId, usize>,
    /// Deleted blobs that were reported as unread, and when.
    released: HashMap<BlobId, Instant>,
    oldest_first: VecDeque<BlobId>,
}

impl Pins {
    fn is_released(&self, blob: &BlobId, now: Instant) -> bool {
        self.released.get(blob).is_some_and(|since| now < *since + RELEASED_FOR)
    }

    fn release(&mut self, blob: BlobId, now: Instant) {
        while let Some(oldest) = self.oldest_first.front().copied()
            && (self.released.len() >= RELEASED_MAX || !self.is_released(&oldest, now))
        {
            self.oldest_first.pop_front();
            self.released.remove(&oldest);
        }
        if self.released.insert(blob, now).is_none() {
            self.oldest_first.push_back(blob);
        }
    }
}

#[derive(Clone, Copy)]
struct Lease {
    until: Instant,
    /// The backup read the owner's records at this time, and needs no later blob.
    state_ms: u64,
}

/// Keeps blobs from being freed while it exists, even if their objects are deleted.
pub struct ReadPin {
    readers: Readers,
    blobs: Vec<BlobId>,
    is_late: bool,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for readers of blobs")]
struct BlobReadersRequest {
    blobs: Vec<BlobId>,
    /// The blobs are deleted, and will never be referenced again.
    are_deleted: bool,
}

#[derive(Debug, Default, PartialEq, Field, Record)]
#[record("blobs with readers")]
struct BlobReadersResponse {
    read: Vec<BlobId>,
    backed_up: Vec<BlobId>,
}

/// The combined answers of all nodes about which blobs are in use.
#[derive(Debug, Default)]
pub struct InUse {
    pub read: BTreeSet<BlobId>,
    /// Blobs that a running backup may still copy.
    pub backed_up: BTreeSet<BlobId>,
    /// Nodes that are down, or gave no answer.
    pub unresponsive: BTreeSet<NodeId>,
    /// A node runs a release that does not track its readers.
    pub has_old_node: bool,
}

impl Readers {
    pub fn new(node: NodeId, clock: Arc<dyn Clock>, peers: Peers) -> Self {
        Self(Arc::new(State { node, clock, peers, pins: Mutex::default(), backups: Mutex::default() }))
    }

    pub fn pin(&self, blobs: Vec<BlobId>) -> ReadPin {
        // Small objects have no chunks, and need not take the lock that all readers share.
        if blobs.is_empty() {
            return ReadPin { readers: self.clone(), blobs, is_late: false };
        }
        let now = self.0.clock.now();
        let mut pins = self.0.pins.lock();
        blobs.iter().for_each(|blob| *pins.counts.entry(*blob).or_default() += 1);
        let is_late = blobs.iter().any(|blob| pins.is_released(blob, now));
        ReadPin { readers: self.clone(), blobs, is_late }
    }

    /// Starts a lease for a backup that now reads the records of this owner and of its user's other keys, and will copy
    /// the blobs that they refer to.
    pub fn start_backup_lease(&self, owner: OwnerKey) {
        let now = self.0.clock.now();
        let mut backups = self.0.backups.lock();
        backups.retain(|_, lease| now < lease.until);
        backups.insert(owner, Lease { until: now + BACKUP_LEASE, state_ms: self.0.clock.unix_ms() });
    }

    pub fn renew_backup_lease(&self, owner: OwnerKey) {
        let now = self.0.clock.now();
        let mut is_renewed = false;
        for (_, lease) in self.0.backups.lock().range_mut(covering(owner)).filter(|(_, lease)| now < lease.until) {
            (lease.until, is_renewed) = (now + BACKUP_LEASE, true);
        }
        // There may be no lease here, because a load balancer may have sent the backup's earlier requests to another
        // node.
        if !is_renewed {
            self.start_backup_lease(spread::user_key_at(owner).unwrap_or(owner));
        }
    }

    /// Asks this node and `nodes` which of the blobs are in use. `blobs` are whole blobs, not shards.
    pub async fn in_use(&self, nodes: &[NodeId], blobs: &[BlobId]) -> InUse {
        self.ask(nodes, BlobReadersRequest { blobs: blobs.to_vec(), are_deleted: false }).await
    }

    /// Like `in_use`, for blobs that are about to be freed. A node that is not reading such a blob refuses new
    /// downloads of it.
    pub async fn release(&self, nodes: &[NodeId], deleted: Vec<BlobId>) -> InUse {
        self.ask(nodes, BlobReadersRequest { blobs: deleted, are_deleted: true }).await
    }

    async fn ask(&self, nodes: &[NodeId], query: BlobReadersRequest) -> InUse {
        let State { node: local_node, peers, .. } = &*self.0;
        let request = query.to_bytes();
        let ask = async |node: NodeId| -> Result<Option<BlobReadersResponse>> {
            if !peers.is_up(node) {
                return Ok(None);
            }
            let answer = peers.call(node, Method::BLOB_READERS, vec![request.clone()], CALL_LIMIT).await?;
            Ok(Some(BlobReadersResponse::from_bytes(&answer)?))
        };
        let others: Vec<NodeId> = nodes.iter().copied().filter(|node| node != local_node).collect();
        let answers = join_all(others.iter().map(|node| ask(*node))).await;
        let mut all = InUse::default();
        for (node, answer) in others.into_iter().zip(answers).chain([(*local_node, Ok(Some(self.local_usage(&query))))])
        {
            match answer {
                Ok(Some(BlobReadersResponse { read, backed_up })) => {
                    all.read.extend(read);
                    all.backed_up.extend(backed_up);
                }
                Err(error) if error.kind() == ErrorKind::NotFound => all.has_old_node = true,
                Ok(None) | Err(_) => drop(all.unresponsive.insert(node)),
            }
        }
        all
    }

    fn local_usage(&self, BlobReadersRequest { blobs, are_deleted }: &BlobReadersRequest) -> BlobReadersResponse {
        let now = self.0.clock.now();
        let mut pins = self.0.pins.lock();
        let backups = self.0.backups.lock();
        let is_backed_up = |blob: &BlobId| {
            let mut leases = backups.range(covering(blob.owner())).map(|(_, lease)| lease);
            leases.any(|lease| now < lease.until && blob.created_ms() <= lease.state_ms + CLOCK_SKEW_MS)
        };
        let (read, unread): (Vec<BlobId>, Vec<BlobId>) = blobs.iter().partition(|blob| pins.counts.contains_key(blob));
        if *are_deleted {
            unread.into_iter().filter(|blob| !is_backed_up(blob)).for_each(|blob| pins.release(blob, now));
        }
        BlobReadersResponse { read, backed_up: blobs.iter().copied().filter(is_backed_up).collect() }
    }

    pub fn handler(&self) -> impl Handler {
        let readers = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer =
                BlobReadersRequest::from_bytes(&request).map(|query| vec![readers.local_usage(&query).to_bytes()]);
            Box::pin(ready(answer.map_err(Into::into)))
        }
    }
}

/// Returns the range of keys whose leases cover `owner`. The key of its user is among them.
fn covering(owner: OwnerKey) -> RangeInclusive<OwnerKey> {
    OwnerKey(owner.0.saturating_sub(spread::KEYS_MAX))..=owner
}

impl ReadPin {
    /// Returns whether one of the blobs may be freed at any moment, because the pin came too late.
    pub fn is_late(&self) -> bool {
        self.is_late
    }

    /// Attaches the pin to a stream, so that it lasts until the stream is dropped.
    pub fn attach_to(self, stream: ContentStream) -> ContentStream {
        if self.blobs.is_empty() {
            return stream;
        }
        Box::pin(stream.inspect(move |_| {
            let _pin = &self;
        }))
    }
}

impl Drop for ReadPin {
    fn drop(&mut self) {
        if self.blobs.is_empty() {
            return;
        }
        let pinned = &mut self.readers.0.pins.lock().counts;
        for blob in &self.blobs {
            match pinned.get_mut(blob) {
                Some(pins @ 2..) => *pins -= 1,
                _ => drop(pinned.remove(blob)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        assert_eq!(
            BlobReadersRequest { blobs: vec![blob], are_deleted: true }.to_bytes(),
            [&[1, 1], &blob.as_bytes()[..], &[1]].concat()
        );
        let answer = BlobReadersResponse { read: Vec::new(), backed_up: vec![blob] };
        assert_eq!(answer.to_bytes(), [&[1, 0, 1], &blob.as_bytes()[..]].concat());
    }
}
