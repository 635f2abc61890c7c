//! Handles the requests of other nodes to store, sync and read chunks on this node, and limits how many run at once.
//! The writer on the other node decides why a chunk is sent here, and `peer` who may call.
//!
//! Invariant: an append is acknowledged only after its bytes were verified, and a sync only if every chunk of the blob
//! is durable here.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::ChunkStore;
use onggi_storage_engine::metadata_store::MetadataStore;
use tokio::sync::Semaphore;

use crate::data::chunk_message as message;
use crate::data::counters::Counters;
use crate::data::repair::RepairQueue;
use crate::data::replica_map::ReplicaMapWatch;
use crate::data::write::open_blobs::ReceivedBlobs;
use crate::data::write::write_rates::DiskWriteRates;
use crate::error::{Error, ErrorKind, Result};
use crate::peer::{CallPath, Caller, Handler, Handlers, InPieces, Method, Payload, concatenate, payload_bytes};

/// The most concurrent appends. Each holds its chunk in memory, so further ones are refused rather than queued. The
/// limits of the senders (`remote_chunks`) keep a few nodes far below this.
const APPENDS_MAX: usize = 256;
/// The most concurrent reads. Further ones wait, and hold no memory.
const READS_MAX: usize = 64;

/// The handlers for chunk requests. Cheap to clone.
#[derive(Clone)]
pub struct Inbound {
    inner: Arc<InboundParts>,
}

struct InboundParts {
    chunks: ChunkStore,
    metadata: MetadataStore,
    received: ReceivedBlobs,
    repairs: RepairQueue,
    write_rates: DiskWriteRates,
    replicas: ReplicaMapWatch,
    counters: Arc<Counters>,
    append_permits: Semaphore,
    read_permits: Semaphore,
}

impl Inbound {
    pub fn new(
        chunks: ChunkStore,
        metadata: MetadataStore,
        received: ReceivedBlobs,
        repairs: RepairQueue,
        write_rates: DiskWriteRates,
        replicas: ReplicaMapWatch,
        counters: Arc<Counters>,
    ) -> Self {
        let append_permits = Semaphore::new(APPENDS_MAX);
        let read_permits = Semaphore::new(READS_MAX);
        let parts = InboundParts {
            chunks,
            metadata,
            received,
            repairs,
            write_rates,
            replicas,
            counters,
            append_permits,
            read_permits,
        };
        Self { inner: Arc::new(parts) }
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        handlers
            .with(
                Method::CHUNK_APPEND,
                self.serve_in_pieces(|inner, path, request| Box::pin(inner.append(path, request))),
            )
            .with(Method::DISK_INTAKE, self.inner.write_rates.handler())
            .with(Method::CHUNK_SYNC, self.serve(|inner, request| Box::pin(inner.sync(request))))
            .with(Method::CHUNK_READ, self.serve_in_pieces(|inner, path, request| Box::pin(inner.read(path, request))))
            .with(Method::CHUNK_PREFETCH, self.serve(|inner, request| Box::pin(inner.prefetch(request))))
            .with(Method::INLINE_READ, self.serve(|inner, request| Box::pin(inner.read_inline(request))))
            .with(Method::BLOB_LACKS, self.serve(|inner, request| Box::pin(inner.handle_missing_notice(request))))
            .with(Method::BLOB_FREE, self.serve(|inner, request| Box::pin(inner.free(request))))
    }

    fn serve_in_pieces(
        &self,
        work: fn(Arc<InboundParts>, CallPath, Payload) -> BoxFuture<'static, Result<Payload>>,
    ) -> impl Handler {
        let inner = self.inner.clone();
        InPieces(move |path: CallPath, request: Payload| work(inner.clone(), path, request))
    }

    fn serve(&self, work: fn(Arc<InboundParts>, Bytes) -> BoxFuture<'static, Result<Payload>>) -> impl Handler {
        let inner = self.inner.clone();
        move |_from: Caller, request: Bytes| work(inner.clone(), request)
    }
}

impl InboundParts {
    /// Stores a chunk. This is idempotent: a chunk that is here with its full length is not written again.
    async fn append(self: Arc<Self>, path: CallPath, request: Payload) -> Result<Payload> {
        let Ok(_permit) = self.append_permits.try_acquire() else {
            return Err(Error::new(ErrorKind::Overloaded, "too many chunks are being received"));
        };
        let (chunk, payload) = message::decode_append_request(request, path)?;
        self.received.touch(chunk.blob())?;
        let bytes = payload_bytes(&payload);
        if self.received.has(chunk) || self.is_durable(chunk, bytes).await? {
            return Ok(Vec::new());
        }
        let appended = self.chunks.append(chunk, payload).await?;
        self.received.appended(appended);
        self.write_rates.note_received(bytes);
        // Restart the grace period again, because the disk may have been slow.
        self.received.touch(chunk.blob())?;
        self.counters.count_received_chunk(bytes as u64);
        Ok(Vec::new())
    }

    /// Returns whether the chunk was written before a restart of this node, or synced early.
    async fn is_durable(&self, chunk: crate::id::ChunkId, bytes: usize) -> Result<bool> {
        if chunk.number() == 0 || !self.received.unsynced(chunk.blob()).is_empty() {
            // This is the usual case and needs no index lookup: the chunks of a blob arrive in order, and each one
            // once.
            return Ok(false);
        }
        let stored = self.chunks.chunks_of(vec![chunk.blob()]).await?;
        Ok(stored.iter().flatten().any(|stored| *stored == (chunk.number(), bytes as u32)))
    }

    async fn sync(self: Arc<Self>, request: Bytes) -> Result<Payload> {
        let layout = message::decode_sync_request(&request)?;
        self.received.touch(layout.blob)?;
        self.chunks.sync(&self.received.unsynced(layout.blob)).await?;
        // The index knows which chunks from before a restart are durable.
        let stored = if layout.chunks() == 1 {
            // The entry that the sync has just written is found in memory, whereas a scan needs another thread.
            Vec::from_iter(self.chunks.durable_bytes(layout.blob.chunk(0)).await?.map(|bytes| (0, bytes)))
        } else {
            self.chunks.chunks_of(vec![layout.blob]).await?.pop().unwrap_or_default()
        };
        let missing = layout.missing(&stored).len();
        if missing > 0 {
            let context = format!("{missing} of {} chunks of {:?} are not on this disk", layout.chunks(), layout.blob);
            return Err(Error::new(ErrorKind::NotFound, context));
        }
        self.received.close(layout.blob);
        // Checked after the sync, so that a list from after the seal has every blob that was confirmed.
        if let Ok(set) = self.replicas.borrow().set_for_blob(layout.blob) {
            set.check_unsealed()?;
        }
        Ok(Vec::new())
    }

    /// Queues a repair after the writer of a blob has reported that this node did not get all of it.
    async fn handle_missing_notice(self: Arc<Self>, request: Bytes) -> Result<Payload> {
        self.repairs.add_referenced([message::decode_sync_request(&request)?]);
        Ok(Vec::new())
    }

    /// Frees blobs. The request comes from a replica of the owners' group when nothing references or reads them, or
    /// from their writer when it abandoned them. That is final, because the IDs of blobs are not reused.
    async fn free(self: Arc<Self>, request: Bytes) -> Result<Payload> {
        let blobs = message::decode_free_request(&request)?;
        blobs.iter().for_each(|blob| self.received.close(*blob));
        self.chunks.free_all(blobs).await?;
        Ok(Vec::new())
    }

    async fn read(self: Arc<Self>, path: CallPath, request: Payload) -> Result<Payload> {
        let piece = message::decode_read_request(&concatenate(request))?;
        let _permit = self.read_permits.acquire().await.map_err(closed)?;
        let bytes = match piece.end {
            Some(end) => self.chunks.read(piece.chunk, piece.start..end).await?,
            None => self.chunks.read_from(piece.chunk, piece.start).await?,
        };
        Ok(message::read_answer(&piece, bytes, path))
    }

    async fn prefetch(self: Arc<Self>, request: Bytes) -> Result<Payload> {
        let (blob, chunks) = message::decode_prefetch_request(&request)?;
        self.chunks.prefetch(blob, chunks).await;
        Ok(Vec::new())
    }

    async fn read_inline(self: Arc<Self>, request: Bytes) -> Result<Payload> {
        let blob = message::decode_inline_request(&request)?;
        let _permit = self.read_permits.acquire().await.map_err(closed)?;
        let not_found = || Error::new(ErrorKind::NotFound, format!("inline payload {blob:?} is not on this disk"));
        let payload = self.metadata.inline_payload(blob).await?.ok_or_else(not_found)?;
        Ok(message::inline_answer(blob, payload))
    }
}

fn closed(error: tokio::sync::AcquireError) -> Error {
    Error::caused_by(ErrorKind::Internal, "cannot serve a chunk", error)
}
