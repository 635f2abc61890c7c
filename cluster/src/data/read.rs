//! Reads a range of a blob as a stream of verified pieces. This module chooses the size of the pieces, and budgets the
//! read-ahead memory that all readers of the node share. `replica_reads` chooses the replica and verifies the bytes.

pub(crate) mod hedging;
pub(crate) mod readers;
pub(crate) mod replica_reads;
mod runs;
pub(crate) mod shards;

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, TryFutureExt};
use onggi_storage_engine::env::BUFFER_BYTES;
use onggi_tasks::spawn;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use crate::data::read::replica_reads::{ReplicaReads, RowSources};
use crate::data::read::runs::PrefetchRuns;
use crate::data::replica_map::ReplicaSet;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId};
use crate::metadata::object::Content;

pub type ContentStream = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>;

pub(super) type PieceStream = BoxStream<'static, Result<Piece>>;

/// Size of a large piece, which needs few switches between threads per byte. Needs a permit.
const PIECE_BYTES: u32 = 1024 * 1024;

/// A shard up to this size is one piece, such as a third of a chunk of 4 MiB. A second piece would need a whole buffer.
const PIECE_BYTES_MAX: u32 = BUFFER_BYTES as u32 - (64 << 10);

/// Size of a small piece: half a block of an extent, copied into its own memory. It needs no permit. A checksum covers
/// 64 KiB, so each block is read twice.
const SMALL_PIECE_BYTES: u32 = 32 * 1024;

/// The most large pieces in memory for all readers together: up to 44 MiB. A reader without a permit continues with
/// small pieces, so a thousand slow readers hold this and two small pieces each.
const LARGE_PIECES_MAX: usize = 32;

/// Permits that are reserved for readers which have no piece read ahead yet.
const LARGE_PIECES_RESERVED: usize = 8;

/// The longest wait for the permits of a chunk that lacks a data shard. Without them, all other shards are read once
/// more for each missing one.
const ROW_WAIT_MAX: Duration = Duration::from_millis(250);

/// After such a wait has timed out, no reader waits for this long, because slow clients hold the permits.
const ROW_WAIT_PAUSE: Duration = Duration::from_secs(5);

/// The least read-ahead, in pieces. The kernel does not read ahead of direct reads, and a disk needs several at once to
/// reach its speed.
const PIECES_AHEAD_MIN: usize = 3;

/// The most prefetched runs on hard disks for all readers together: 512 MiB of page caches, which the kernel can take
/// back.
const RUNS_MAX: usize = 64;

/// The permits for large pieces and for runs. Cheap to clone.
#[derive(Clone)]
pub struct ReadBudget {
    pieces: Arc<Semaphore>,
    runs: Arc<Semaphore>,
    /// When a wait for pieces last timed out.
    timed_out_at: Arc<Mutex<Option<Instant>>>,
}

impl ReadBudget {
    pub fn new() -> Self {
        Self {
            pieces: Arc::new(Semaphore::new(LARGE_PIECES_MAX)),
            runs: Arc::new(Semaphore::new(RUNS_MAX)),
            timed_out_at: Arc::default(),
        }
    }

    fn try_pieces(&self, pieces: usize) -> Option<OwnedSemaphorePermit> {
        self.pieces.clone().try_acquire_many_owned(pieces as u32).ok()
    }

    /// Like `try_pieces`, but waits briefly for its turn if other readers are likely to return their permits.
    async fn wait_for_pieces(&self, pieces: usize) -> Option<OwnedSemaphorePermit> {
        let permits = self.try_pieces(pieces);
        let is_paused = self.timed_out_at.lock().is_some_and(|at| at.elapsed() < ROW_WAIT_PAUSE);
        if permits.is_some() || is_paused || pieces > LARGE_PIECES_MAX {
            return permits;
        }
        let waited = timeout(ROW_WAIT_MAX, self.pieces.clone().acquire_many_owned(pieces as u32)).await;
        if waited.is_err() {
            *self.timed_out_at.lock() = Some(Instant::now());
        }
        waited.ok()?.ok()
    }

    /// Returns permits for optional read-ahead, unless that would use the reserved ones.
    pub(super) fn try_more_pieces(&self, pieces: usize) -> Option<OwnedSemaphorePermit> {
        self.has_spare_pieces(pieces).then(|| self.try_pieces(pieces)).flatten()
    }

    fn has_spare_pieces(&self, pieces: usize) -> bool {
        self.pieces.available_permits() >= pieces + LARGE_PIECES_RESERVED
    }

    fn try_run(&self, disks: u32) -> Option<OwnedSemaphorePermit> {
        self.runs.clone().try_acquire_many_owned(disks).ok()
    }
}

/// Reads `range` of the stored bytes of `content`, of which there are `bytes`.
pub(super) fn read(
    replicas: &ReplicaReads,
    budget: &ReadBudget,
    content: &Content,
    bytes: u64,
    range: Range<u64>,
) -> PieceStream {
    if range.start > range.end || range.end > bytes {
        return failed(ErrorKind::Internal, format!("cannot read {range:?} of {bytes} bytes"));
    }
    match content {
        _ if range.is_empty() => Box::pin(stream::empty()),
        Content::Empty => failed(ErrorKind::Corrupt, format!("the content is empty, but should have {bytes} bytes")),
        Content::Parts { .. } => failed(ErrorKind::Internal, "read each part through the manifest".into()),
        Content::External { .. } => failed(ErrorKind::Internal, "read an external body from its source".into()),
        Content::Inline { blob, .. } => {
            let read = read_inline(replicas.clone(), *blob, bytes, range);
            Box::pin(stream::once(read.map_ok(|bytes| Piece { bytes, permit: None })))
        }
        Content::Blob { blob, .. } if *blob == blob.without_volume() => {
            failed(ErrorKind::Corrupt, format!("{blob:?} was lost or damaged in the backup that was restored"))
        }
        Content::Blob { chunk_bytes: 0, .. } => failed(ErrorKind::Corrupt, "a blob with chunks of 0 bytes".into()),
        Content::Blob { blob, chunk_bytes, .. } => {
            let set = replicas.replica_set_for(*blob);
            let chunks = whole_chunks(bytes, u64::from(*chunk_bytes), &range);
            let runs =
                set.as_ref().and_then(|set| PrefetchRuns::new(replicas, budget, set, *blob, *chunk_bytes, chunks));
            let read = BlobRead {
                replicas: replicas.clone(),
                budget: budget.clone(),
                blob: *blob,
                chunk_bytes: u64::from(*chunk_bytes),
                set,
                runs,
                bytes,
                next: range.start,
                end: range.end,
                started: VecDeque::new(),
                is_cached: false,
            };
            Box::pin(stream::unfold(read, BlobRead::next_piece))
        }
    }
}

/// Returns the chunks that lie completely in `range`.
fn whole_chunks(bytes: u64, chunk_bytes: u64, range: &Range<u64>) -> Range<u32> {
    let end = if range.end == bytes { bytes.div_ceil(chunk_bytes) } else { range.end / chunk_bytes };
    range.start.div_ceil(chunk_bytes) as u32..end as u32
}

pub(super) fn failed<T: Send + 'static>(kind: ErrorKind, context: String) -> BoxStream<'static, Result<T>> {
    Box::pin(stream::iter([Err(Error::new(kind, context))]))
}

async fn read_inline(replicas: ReplicaReads, blob: BlobId, bytes: u64, range: Range<u64>) -> Result<Bytes> {
    let payload = replicas.inline(blob).await?;
    if payload.len() as u64 != bytes {
        let context = format!("inline payload {blob:?} has {} bytes, not {bytes}", payload.len());
        return Err(Error::new(ErrorKind::Corrupt, context));
    }
    Ok(payload.slice(range.start as usize..range.end as usize))
}

struct BlobRead {
    replicas: ReplicaReads,
    budget: ReadBudget,
    blob: BlobId,
    chunk_bytes: u64,
    /// The replicas at the start. They only decide the sizes of pieces, because the volume may be recoded meanwhile.
    set: Option<Arc<ReplicaSet>>,
    /// Prefetching of runs of chunks. `Some` only on hard disks.
    runs: Option<PrefetchRuns>,
    /// Size of the whole blob.
    bytes: u64,
    next: u64,
    end: u64,
    /// The pieces before `next` that the stream has not returned yet.
    started: VecDeque<PendingPiece>,
    /// Whether the last piece that was started completed at once, from the cache.
    is_cached: bool,
}

struct PendingPiece {
    bytes: u64,
    read: oneshot::Receiver<Result<Bytes>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl BlobRead {
    async fn next_piece(mut self) -> Option<(Result<Piece>, Self)> {
        // Yield now and then: cached pieces never wait, so other tasks would starve.
        tokio::task::coop::consume_budget().await;
        while self.next < self.end && self.started.len() <= self.pieces_ahead() {
            let chunk = (self.next / self.chunk_bytes) as u32;
            let may_wait = self.started.is_empty();
            let is_due = match &mut self.runs {
                Some(runs) => runs.advance_to(chunk, may_wait).await,
                None => true,
            };
            if !is_due || !self.start_next().await {
                break;
            }
        }
        let result = self.started.pop_front()?.finish().await;
        if result.is_err() {
            // The stream ends after an error.
            self.next = self.end;
            self.started.clear();
        }
        Some((result, self))
    }

    /// Returns how many pieces to read ahead: at least one for each data shard, so that all their disks work at the
    /// same time. Cached pieces are read only when they are needed, and so are still in the processor's cache when they
    /// are sent.
    fn pieces_ahead(&self) -> usize {
        if self.is_cached { 0 } else { usize::from(self.data_shards()).max(PIECES_AHEAD_MIN) }
    }

    fn data_shards(&self) -> u8 {
        self.set.as_ref().map_or(0, |set| set.data_shards)
    }

    /// Starts the next read. Returns `false` if there is no memory to read further ahead.
    async fn start_next(&mut self) -> bool {
        if let Some(sources) = self.row_sources() {
            let has_started = self.start_rows(&sources).await;
            // Single pieces of this chunk would read its shards twice, which is better only than reading nothing.
            if has_started || !self.started.is_empty() {
                return has_started;
            }
        }
        let permit = match self.started.len() {
            0 | 1 => self.budget.try_pieces(1),
            _ => self.budget.try_more_pieces(1),
        };
        let can_start = permit.is_some() || self.started.is_empty();
        if can_start {
            self.start_piece(permit);
        }
        can_start
    }

    /// Returns the chunk that `next` is in, and its size.
    fn next_chunk(&self) -> (ChunkId, u32) {
        let number = self.next / self.chunk_bytes;
        // The chunk number fits, because a blob with more than u32::MAX chunks cannot be written (`BlobWriter`).
        (self.blob.chunk(number as u32), self.chunk_bytes.min(self.bytes - number * self.chunk_bytes) as u32)
    }

    fn start_piece(&mut self, permit: Option<OwnedSemaphorePermit>) {
        let (chunk, chunk_size) = self.next_chunk();
        let offset = self.next % self.chunk_bytes;
        let shard_bytes = self.set.as_ref().map_or(chunk_size, |set| set.part_bytes(chunk_size));
        let piece_bytes = if permit.is_some() { large_piece_bytes(shard_bytes) } else { SMALL_PIECE_BYTES };
        // Pieces end at multiples of their size in a shard, so that only the first one may begin inside a block, and none
        // is joined from two shards.
        let in_shard = offset as u32 % shard_bytes;
        let to_boundary = u64::from((piece_bytes - in_shard % piece_bytes).min(shard_bytes - in_shard));
        let bytes = to_boundary.min(u64::from(chunk_size) - offset).min(self.end - self.next);
        self.next += bytes;
        let range = offset as u32..(offset + bytes) as u32;
        let replicas = self.replicas.clone();
        let (sender, read) = oneshot::channel();
        self.is_cached =
            poll_or_spawn(async move { drop(sender.send(replicas.chunk(chunk, chunk_size, range).await)) });
        self.started.push_back(PendingPiece { bytes, read, permit });
    }

    /// Returns where to read if a whole chunk comes next, and parity may take the place of a data shard. A *row*, the same
    /// range of each shard, is then read once, and not again to restore that shard.
    fn row_sources(&self) -> Option<RowSources> {
        let (chunk, chunk_size) = self.next_chunk();
        let is_whole = self.next.is_multiple_of(self.chunk_bytes) && self.end - self.next >= chunk_size.into();
        (self.data_shards() > 1 && is_whole).then(|| self.replicas.row_sources(chunk)).flatten()
    }

    /// Starts reading the next chunk by rows. Returns `false` if there is no memory for them.
    async fn start_rows(&mut self, sources: &RowSources) -> bool {
        let (chunk, chunk_size) = self.next_chunk();
        let shard_bytes = sources.set.part_bytes(chunk_size);
        let data_shards = sources.set.data_shards;
        let piece_bytes = large_piece_bytes(shard_bytes);
        let starts = (0..shard_bytes).step_by(piece_bytes as usize);
        let needed = starts.len() * usize::from(data_shards);
        let permits = if !sources.lacks_data || !self.started.is_empty() {
            self.budget.try_more_pieces(needed)
        } else if sources.is_degraded {
            self.budget.wait_for_pieces(needed).await
        } else {
            self.budget.try_pieces(needed)
        };
        let Some(mut permits) = permits else { return false };
        let mut pieces = Vec::new();
        for start in starts {
            let range = start..shard_bytes.min(start + piece_bytes);
            let mut senders = Vec::new();
            for offset in (0..u32::from(data_shards)).map(|shard| shard * shard_bytes + start) {
                // The last shards end with zeros.
                let bytes = (range.end - start).min(chunk_size.saturating_sub(offset));
                let (sender, read) = oneshot::channel();
                senders.push((sender, bytes as usize));
                pieces.push((offset, PendingPiece { bytes: bytes.into(), read, permit: permits.split(1) }));
            }
            let replicas = self.replicas.clone();
            let sources = sources.clone();
            self.is_cached =
                poll_or_spawn(async move { distribute_row(replicas.row(sources, chunk, range).await, senders) });
        }
        pieces.sort_by_key(|(offset, _)| *offset);
        self.started.extend(pieces.into_iter().map(|(_, piece)| piece).filter(|piece| piece.bytes > 0));
        self.next += u64::from(chunk_size);
        true
    }
}

fn large_piece_bytes(shard_bytes: u32) -> u32 {
    if shard_bytes <= PIECE_BYTES_MAX { shard_bytes } else { PIECE_BYTES }
}

/// Polls a read once, and returns whether it completed. If not, it continues in a spawned task.
fn poll_or_spawn(read: impl Future<Output = ()> + Send + 'static) -> bool {
    let mut read = Box::pin(read);
    let is_done = read.as_mut().now_or_never().is_some();
    if !is_done {
        spawn(read);
    }
    is_done
}

/// Sends each piece its bytes of a row. An error is sent only to the first piece, where it ends the stream.
fn distribute_row(row: Result<Vec<Bytes>>, mut pieces: Vec<(oneshot::Sender<Result<Bytes>>, usize)>) {
    // Sending fails if the stream was dropped.
    match row {
        Ok(shards) => {
            for ((piece, bytes), mut shard) in pieces.into_iter().zip(shards) {
                shard.truncate(bytes);
                let _ = piece.send(Ok(shard));
            }
        }
        Err(error) => drop(pieces.swap_remove(0).0.send(Err(error))),
    }
}

impl PendingPiece {
    async fn finish(self) -> Result<Piece> {
        let bytes = self.read.await.map_err(|panic| Error::caused_by(ErrorKind::Internal, "read chunk", panic))??;
        if bytes.len() as u64 != self.bytes {
            let context = format!("read chunk: received {} bytes instead of {}", bytes.len(), self.bytes);
            return Err(Error::new(ErrorKind::Corrupt, context));
        }
        // A small piece is copied, because a slice would keep the whole block in memory.
        let bytes = if self.permit.is_some() { bytes } else { Bytes::copy_from_slice(&bytes) };
        Ok(Piece { bytes, permit: self.permit })
    }
}

/// Verified bytes, and the permit for their memory if they need one.
pub(super) struct Piece {
    pub bytes: Bytes,
    pub permit: Option<OwnedSemaphorePermit>,
}

impl Piece {
    /// Returns bytes that keep the permit until they are dropped. A consumer may still hold a piece when it asks for the
    /// next one, like a connection whose client has not read it yet.
    pub fn into_bytes(self) -> Bytes {
        if self.permit.is_some() { Bytes::from_owner(self) } else { self.bytes }
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
