//! The client for chunks on other nodes. It sets the timeout of each call, and limits how many bytes of bodies are in
//! flight to one node. `peer` manages the connections, and the caller chooses the node.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::chunk_message as message;
use super::chunk_message::ChunkPiece;
use crate::data::blob_changes::BlobLayout;
use crate::data::replica_map::FailureDomains;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId, NodeId};
use crate::peer::{CallPath, Method, Peers};

/// The timeout of an append. A disk that takes longer for one chunk counts as failed.
const APPEND_LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a sync, which may have to wait for many others.
const SYNC_LIMIT: Duration = Duration::from_secs(20);
const READ_LIMIT: Duration = Duration::from_secs(10);
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes of all bodies together that may be in flight to one node. This limits how much memory here a node can
/// tie up when it stops reading.
const APPENDING_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The unit in which `APPENDING_BYTES_MAX` is counted.
const PERMIT_BYTES: usize = 64 * 1024;

/// Writes and reads chunks on other nodes. Cheap to clone.
#[derive(Clone)]
pub struct RemoteChunks {
    peers: Peers,
    append_permits: Arc<Mutex<BTreeMap<NodeId, Arc<Semaphore>>>>,
}

impl RemoteChunks {
    pub fn new(peers: Peers) -> Self {
        Self { peers, append_permits: Arc::default() }
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.peers.is_up(node)
    }

    pub fn is_slow(&self, node: NodeId) -> bool {
        self.peers.is_slow(node)
    }

    /// Returns whether the node is another disk of this process, and is up.
    pub fn is_in_same_process(&self, node: NodeId) -> bool {
        self.peers.call_path_to(node) == CallPath::Process && self.is_up(node)
    }

    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.peers.round_trip(node)
    }

    /// Returns nodes that are up first, and fast disks before slow ones. Among those, the host of the node `from` comes
    /// first, then its zone, and then the shortest round trip. Only a node that is called gets one, so a node without
    /// a round trip is tried first.
    pub fn by_distance(
        &self,
        domains: &FailureDomains,
        from: NodeId,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = nodes.collect();
        nodes.sort_by_cached_key(|node| {
            let round_trip = self.round_trip(*node).unwrap_or_default();
            (!self.is_up(*node), self.is_slow(*node), domains.distance(from, *node), round_trip)
        });
        nodes
    }

    /// Stores a chunk on the node, where it is durable only after `sync`. Waits while too much data is in flight to the
    /// node. `checksum` is called only if the chunk leaves this process.
    pub async fn append(
        &self,
        node: NodeId,
        chunk: ChunkId,
        checksum: impl FnOnce() -> u32,
        payload: &[Bytes],
    ) -> Result<()> {
        let bytes: usize = payload.iter().map(Bytes::len).sum();
        let permits = bytes.div_ceil(PERMIT_BYTES).min(APPENDING_BYTES_MAX / PERMIT_BYTES) as u32;
        let semaphore = self.append_permits_for(node);
        let closed = |error| Error::caused_by(ErrorKind::Internal, "append chunk", error);
        let _permit = semaphore.acquire_many(permits).await.map_err(closed)?;
        let request = message::append_request(chunk, self.checksum_for(node, checksum), payload);
        self.peers.call(node, Method::CHUNK_APPEND, request, APPEND_LIMIT).await.map(drop)
    }

    /// Makes all chunks of the blob durable on the node. Fails if one is missing there.
    pub async fn sync(&self, node: NodeId, layout: BlobLayout) -> Result<()> {
        self.peers.call(node, Method::CHUNK_SYNC, message::sync_request(&layout), SYNC_LIMIT).await.map(drop)
    }

    /// Notifies the node that it lacks part of a blob that it should have.
    pub async fn notify_missing(&self, node: NodeId, layout: BlobLayout) -> Result<()> {
        self.peers.call(node, Method::BLOB_LACKS, message::sync_request(&layout), NOTIFY_TIMEOUT).await.map(drop)
    }

    /// Tells the node that nothing refers to these blobs any more.
    pub async fn notify_freed(&self, node: NodeId, blobs: &[BlobId]) -> Result<()> {
        self.peers.call(node, Method::BLOB_FREE, message::free_request(blobs), NOTIFY_TIMEOUT).await.map(drop)
    }

    /// Reads a piece of a chunk from the node, and verifies it.
    pub async fn read(&self, node: NodeId, piece: &ChunkPiece) -> Result<Bytes> {
        let request = message::read_request(piece);
        let answer = self.peers.call_for_pieces(node, Method::CHUNK_READ, request, READ_LIMIT).await?;
        message::decode_read_answer(piece, answer, self.peers.call_path_to(node))
    }

    /// Asks a hard disk to read these chunks into its page cache. Needs format level 3.
    pub async fn prefetch(&self, node: NodeId, blob: BlobId, chunks: Range<u32>) -> Result<()> {
        let request = message::prefetch_request(blob, &chunks);
        self.peers.call(node, Method::CHUNK_PREFETCH, request, READ_LIMIT).await.map(drop)
    }

    /// Reads an inline payload from the node, and verifies it.
    pub async fn read_inline(&self, node: NodeId, blob: BlobId) -> Result<Bytes> {
        let answer = self.peers.call(node, Method::INLINE_READ, message::inline_request(blob), READ_LIMIT).await?;
        message::decode_inline_answer(blob, &answer)
    }

    fn checksum_for(&self, node: NodeId, checksum: impl FnOnce() -> u32) -> u32 {
        match self.peers.call_path_to(node) {
            CallPath::Network => checksum(),
            CallPath::Process => 0,
        }
    }

    fn append_permits_for(&self, node: NodeId) -> Arc<Semaphore> {
        let mut semaphores = self.append_permits.lock();
        let fresh = || Arc::new(Semaphore::new(APPENDING_BYTES_MAX / PERMIT_BYTES));
        semaphores.entry(node).or_insert_with(fresh).clone()
    }
}
