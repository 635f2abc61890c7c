//! Reads a range of a blob as a stream of verified pieces.
//! Owns: the size of the pieces, and the memory for reading ahead that all readers of the node share.
//! Does not own: which replica the bytes come from, and their verification (`replica_reads`).

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::data::code;
use crate::data::replica_reads::ReplicaReads;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId, NodeId};
use crate::metadata::object::Content;

pub type ContentStream = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>;

/// Size of a large piece, which needs few switches between threads per byte. Needs a permit.
const PIECE_BYTES: u64 = 1024 * 1024;

/// Size of a small piece: half a block of an extent, in memory of its own. Needs no permit. A checksum covers 64 KiB,
/// so each block is read twice.
const SMALL_PIECE_BYTES: u64 = 32 * 1024;

/// Large pieces in memory for all readers together: 32 MiB. A reader without a permit continues with small pieces, so a
/// thousand slow readers hold this and two small pieces each.
const LARGE_PIECES_MAX: usize = 32;

/// Permits that are left to readers which have no piece ahead yet.
const LARGE_PIECES_RESERVED: usize = 8;

/// The kernel does not read ahead of direct reads, and a disk needs several at once to reach its speed.
const PIECES_AHEAD_MIN: usize = 3;

/// The permits for large pieces. Cheap to clone.
#[derive(Clone)]
pub struct ReadBudget(Arc<Semaphore>);

impl ReadBudget {
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(LARGE_PIECES_MAX)))
    }

    fn try_large_piece(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }

    /// Returns permits for pieces that a reader can do without.
    fn try_more_pieces(&self, pieces: usize) -> Option<OwnedSemaphorePermit> {
        let is_spare = self.0.available_permits() >= pieces + LARGE_PIECES_RESERVED;
        is_spare.then(|| self.0.clone().try_acquire_many_owned(pieces as u32).ok()).flatten()
    }
}

pub(super) fn read(
    replicas: &ReplicaReads,
    budget: &ReadBudget,
    content: &Content,
    bytes: u64,
    range: Range<u64>,
) -> ContentStream {
    if range.start > range.end || range.end > bytes {
        return failed(ErrorKind::Internal, format!("cannot read {range:?} of {bytes} bytes"));
    }
    match content {
        _ if range.is_empty() => Box::pin(stream::empty()),
        Content::Empty => failed(ErrorKind::Corrupt, format!("the content is empty, but should have {bytes} bytes")),
        Content::Parts { .. } => failed(ErrorKind::Internal, "read each part through the manifest".into()),
        Content::Inline { blob } => Box::pin(stream::once(read_inline(replicas.clone(), *blob, bytes, range))),
        Content::Blob { blob, .. } if *blob == blob.lasting() => {
            failed(ErrorKind::Corrupt, format!("{blob:?} was lost or damaged in the backup that was restored"))
        }
        Content::Blob { chunk_bytes: 0, .. } => failed(ErrorKind::Corrupt, "a blob with chunks of 0 bytes".into()),
        Content::Blob { blob, chunk_bytes } => {
            let read = BlobRead {
                replicas: replicas.clone(),
                budget: budget.clone(),
                blob: *blob,
                chunk_bytes: u64::from(*chunk_bytes),
                data_shards: replicas.data_shards(*blob),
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

pub(super) fn failed(kind: ErrorKind, context: String) -> ContentStream {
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
    data_shards: u8,
    /// Size of the whole blob.
    bytes: u64,
    next: u64,
    end: u64,
    /// The pieces before `next` that the stream has not returned yet.
    started: VecDeque<Piece>,
    /// The last of them was there at once.
    is_cached: bool,
}

struct Piece {
    bytes: u64,
    read: oneshot::Receiver<Result<Bytes>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl BlobRead {
    async fn next_piece(mut self) -> Option<(Result<Bytes>, Self)> {
        // Cached pieces never wait, so other tasks would get no turn.
        tokio::task::coop::consume_budget().await;
        while self.next < self.end && self.started.len() <= self.pieces_ahead() && self.start_next() {}
        let result = self.started.pop_front()?.finish().await;
        if result.is_err() {
            // The stream ends after an error.
            self.next = self.end;
            self.started.clear();
        }
        Some((result, self))
    }

    /// At least one for each data shard, so that all their disks work at the same time. Cached pieces are read when they are needed,
    /// and so are still in the processor's cache when they are sent.
    fn pieces_ahead(&self) -> usize {
        if self.is_cached { 0 } else { usize::from(self.data_shards).max(PIECES_AHEAD_MIN) }
    }

    /// Returns `false` if there is no memory to read further ahead.
    fn start_next(&mut self) -> bool {
        if self.start_rows() {
            self.is_cached = false;
            return true;
        }
        let permit = match self.started.len() {
            0 | 1 => self.budget.try_large_piece(),
            _ => self.budget.try_more_pieces(1),
        };
        let starts = permit.is_some() || self.started.is_empty();
        if starts {
            self.start_piece(permit);
        }
        starts
    }

    /// Returns the chunk that `next` is in, and its size.
    fn next_chunk(&self) -> (ChunkId, u32) {
        let number = self.next / self.chunk_bytes;
        // The chunk number fits, because a blob with more than u32::MAX chunks cannot be written (`BlobWriter`).
        (self.blob.chunk(number as u32), self.chunk_bytes.min(self.bytes - number * self.chunk_bytes) as u32)
    }

    fn start_piece(&mut self, permit: Option<OwnedSemaphorePermit>) {
        let ((chunk, whole), offset) = (self.next_chunk(), self.next % self.chunk_bytes);
        let piece_bytes = if permit.is_some() { PIECE_BYTES } else { SMALL_PIECE_BYTES };
        // Pieces end at multiples of their size in a shard, so that only the first one may begin inside a block, and none
        // is joined from two shards.
        let shard_bytes = u64::from(code::shard_bytes(whole, self.data_shards));
        let in_shard = offset % shard_bytes;
        let to_boundary = (piece_bytes - in_shard % piece_bytes).min(shard_bytes - in_shard);
        let bytes = to_boundary.min(u64::from(whole) - offset).min(self.end - self.next);
        self.next += bytes;
        let range = offset as u32..(offset + bytes) as u32;
        let (replicas, (sender, read)) = (self.replicas.clone(), oneshot::channel());
        let mut reading = Box::pin(async move { sender.send(replicas.chunk(chunk, whole, range).await) });
        self.is_cached = reading.as_mut().now_or_never().is_some();
        if !self.is_cached {
            tokio::spawn(reading);
        }
        self.started.push_back(Piece { bytes, read, permit });
    }

    /// Starts a whole chunk that lacks a data shard. A *row*, the same range of each shard, is then read once, and not
    /// again to restore that shard. Returns `false` if the next piece is to be read by itself.
    fn start_rows(&mut self) -> bool {
        let (chunk, whole) = self.next_chunk();
        let is_whole = self.next.is_multiple_of(self.chunk_bytes) && self.end - self.next >= u64::from(whole);
        if self.data_shards == 1 || !is_whole || !self.replicas.lacks_data_shard(self.blob) {
            return false;
        }
        let shard_bytes = code::shard_bytes(whole, self.data_shards);
        let starts = (0..shard_bytes).step_by(PIECE_BYTES as usize);
        let Some(mut permits) = self.budget.try_more_pieces(starts.len() * usize::from(self.data_shards)) else {
            return false;
        };
        let mut pieces = Vec::new();
        for start in starts {
            let range = start..shard_bytes.min(start + PIECE_BYTES as u32);
            let mut senders = Vec::new();
            for offset in (0..u32::from(self.data_shards)).map(|shard| shard * shard_bytes + start) {
                // The last shards end with zeros.
                let bytes = (range.end - start).min(whole.saturating_sub(offset));
                let (sender, read) = oneshot::channel();
                senders.push((sender, bytes as usize));
                pieces.push((offset, Piece { bytes: bytes.into(), read, permit: permits.split(1) }));
            }
            let replicas = self.replicas.clone();
            tokio::spawn(async move { hand_out(replicas.row(chunk, range).await, senders) });
        }
        pieces.sort_by_key(|(offset, _)| *offset);
        self.started.extend(pieces.into_iter().map(|(_, piece)| piece).filter(|piece| piece.bytes > 0));
        self.next += u64::from(whole);
        true
    }
}

/// Sends each piece its bytes of a row. The first one gets an error, which ends the stream before the others.
fn hand_out(row: Result<Vec<Bytes>>, mut pieces: Vec<(oneshot::Sender<Result<Bytes>>, usize)>) {
    // A piece is gone if its stream was dropped.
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

impl Piece {
    async fn finish(self) -> Result<Bytes> {
        let bytes = self.read.await.map_err(|panic| Error::caused_by(ErrorKind::Internal, "read chunk", panic))??;
        if bytes.len() as u64 != self.bytes {
            let context = format!("read chunk: received {} bytes instead of {}", bytes.len(), self.bytes);
            return Err(Error::new(ErrorKind::Corrupt, context));
        }
        match self.permit {
            Some(permit) => Ok(Bytes::from_owner(LargePiece { bytes, _permit: permit })),
            // The bytes are copied, because a slice would keep the whole block in memory.
            None => Ok(Bytes::copy_from_slice(&bytes)),
        }
    }
}

/// Bytes that return their permit when they are dropped. A consumer may still hold a piece when it asks for the next
/// one, like a connection whose client has not read it yet.
struct LargePiece {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for LargePiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

// Asks one source after the other until one returns the data, and asks the next one early if the previous one is slow.
// Does not own: which sources there are, and their order.

/// A request to one source, which starts when it is polled.
pub struct Attempt<T> {
    pub node: NodeId,
    pub work: BoxFuture<'static, Result<T>>,
}

/// A source that failed, and the reason.
pub struct Fault {
    pub node: NodeId,
    pub error: Error,
}

/// Returns the first result, its source, and the sources that had failed by then; or all failures. If no source has
/// answered for `patience`, `may_hurry` decides whether the next one is asked in parallel to the slow ones. After a
/// refusal it is called again after the same time.
pub async fn first_good<T>(
    attempts: Vec<Attempt<T>>,
    patience: Duration,
    mut may_hurry: impl FnMut() -> bool,
) -> std::result::Result<(T, NodeId, Vec<Fault>), Vec<Fault>> {
    let mut waiting = attempts.into_iter();
    let mut asked = FuturesUnordered::new();
    let mut faults = Vec::new();
    let ask = |attempt: Attempt<T>| async move { (attempt.node, attempt.work.await) };
    loop {
        if asked.is_empty() {
            match waiting.next() {
                Some(attempt) => asked.push(ask(attempt)),
                None => return Err(faults),
            }
        }
        let answered = match waiting.len() {
            0 => asked.next().await,
            _ => match tokio::time::timeout(patience, asked.next()).await {
                Ok(answered) => answered,
                Err(_slow) => {
                    if may_hurry() {
                        asked.extend(waiting.next().map(ask));
                    }
                    continue;
                }
            },
        };
        match answered {
            Some((node, Ok(found))) => return Ok((found, node, faults)),
            Some((node, Err(error))) => {
                faults.push(Fault { node, error });
                asked.extend(waiting.next().map(ask));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use crate::data::reader::{Attempt, first_good};
    use crate::error::{Error, ErrorKind, Result};
    use crate::id::NodeId;

    const PATIENCE: Duration = Duration::from_millis(50);

    /// Sources are given as node, time until the answer in ms, and whether they have the data.
    async fn ask(sources: &[(u64, u64, bool)], may_hurry: impl FnMut() -> bool) -> (u64, Result<u64, Vec<u64>>) {
        let attempts = sources.iter().copied().map(|(node, ms, good)| Attempt {
            node: NodeId(node),
            work: Box::pin(async move {
                sleep(Duration::from_millis(ms)).await;
                if good { Ok(node) } else { Err(Error::new(ErrorKind::NotFound, "gone")) }
            }),
        });
        let start = Instant::now();
        let found = first_good(attempts.collect(), PATIENCE, may_hurry).await;
        let found = match found {
            Ok((found, node, _)) => {
                assert_eq!(found, node.0);
                Ok(found)
            }
            Err(faults) => Err(faults.into_iter().map(|fault| fault.node.0).collect()),
        };
        (start.elapsed().as_millis() as u64, found)
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_is_asked_when_one_fails_or_is_slow() {
        assert_eq!(ask(&[(1, 10, true), (2, 10, true)], || true).await, (10, Ok(1)));
        assert_eq!(ask(&[(1, 10, false), (2, 10, true)], || true).await, (20, Ok(2)));
        assert_eq!(ask(&[(1, 500, true), (2, 10, true)], || true).await, (60, Ok(2)));
        assert_eq!(ask(&[(1, 70, true), (2, 40, true)], || true).await, (70, Ok(1)), "the first is not given up");
        assert_eq!(ask(&[(1, 500, true), (2, 500, true), (3, 10, true)], || true).await, (110, Ok(3)));
        assert_eq!(ask(&[(1, 510, true), (2, 10, true)], || false).await, (510, Ok(1)), "no hedge");
    }

    #[tokio::test(start_paused = true)]
    async fn leave_to_hurry_is_asked_for_when_it_is_needed_and_again_if_refused() {
        let unasked = || -> bool { panic!("nobody is slow, or there is nobody else") };
        assert_eq!(ask(&[(1, 40, false), (2, 40, true), (3, 10, true)], unasked).await, (80, Ok(2)));
        assert_eq!(ask(&[(1, 500, true)], unasked).await, (500, Ok(1)));
        let mut refusals = 2;
        let at_last = || {
            refusals -= 1;
            refusals < 0
        };
        assert_eq!(ask(&[(1, 500, true), (2, 10, true)], at_last).await, (160, Ok(2)));
    }

    #[tokio::test(start_paused = true)]
    async fn all_are_asked_before_it_is_given_up() {
        let (time, found) = ask(&[(1, 10, false), (2, 200, false), (3, 10, false)], || true).await;
        assert_eq!((time, found), (210, Err(vec![1, 3, 2])));
        assert_eq!(ask(&[], || true).await, (0, Err(vec![])));
    }
}
