//! Sends the state of a group to a follower that lacks purged log entries. This module orders the steps, limits their
//! time, and repeats a step whose answer was lost. `snapshot_file` and `snapshot_stream` produce the bytes.
//!
//! Invariant: nothing is written to this disk, so that a full disk can give its groups away.
//!
//! The steps are: ask whether the follower would accept a snapshot, read the state to learn its size, offer it until it
//! is accepted, read it again and send it, and end the transfer, which the follower answers once it has installed the
//! snapshot. While the follower is down, openraft tries again five times a second, but the first step fails and nothing
//! is read.
//!
//! A large state is streamed: it is offered with an estimate of its size, read only once, and sent as tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use onggi_tasks::spawn_blocking;
use onggi_types::format::Record;
use openraft::errors::{StreamingError, Unreachable};
use openraft::raft::SnapshotResponse;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind};
use crate::id::GroupId;
use crate::peer::{Method, Payload};
use crate::raft::format::VoteRecord;
use crate::raft::message::{SnapshotBegin, SnapshotBegun, SnapshotBlock, SnapshotEnd};
use crate::raft::network::{PeerGroup, decode, rpc_error};
use crate::raft::options::{TypeConfig, Vote};
use crate::raft::snapshot::{GroupState, SnapshotData};
use crate::raft::snapshot_file::{SnapshotEncoder, end_block};
use crate::raft::snapshot_stream::{SliceEncoder, SnapshotStream};

/// Time limits of a step: for one call, and for all calls together.
#[derive(Clone, Copy)]
struct Limits {
    call: Duration,
    total: Duration,
}

/// The limits for sending a block, which the follower only writes to files.
const BLOCK: Limits = Limits { call: Duration::from_secs(10), total: Duration::from_secs(30) };

/// The limits for ending a transfer, at which the follower verifies the whole file and writes it to its store. Release
/// 0.2.0 refuses a second call.
const END: Limits = Limits { call: Duration::from_secs(10 * 60), total: Duration::from_secs(24 * 60 * 60) };

/// For how long, and how often, a call is retried if the follower is busy with other transfers, or briefly away.
/// Otherwise the state would have to be read from its beginning again.
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Shortest pause after the state was read in vain, for example because the follower has no space for it.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(30);

type SendError = StreamingError<TypeConfig>;

type Result<T> = std::result::Result<T, SendError>;

/// The snapshots that this node sends or has sent, which decide how much of a log is kept (`log`).
#[derive(Default)]
pub struct SentSnapshots {
    /// The number of key-value pairs in each group's largest snapshot. Each transfer holds a clone of the `Arc`.
    pairs: Mutex<BTreeMap<GroupId, Arc<AtomicU64>>>,
}

impl SentSnapshots {
    pub fn is_sending(&self, group: GroupId) -> bool {
        self.pairs.lock().get(&group).is_some_and(|pairs| Arc::strong_count(pairs) > 1)
    }

    pub fn pairs(&self, group: GroupId) -> u64 {
        self.pairs.lock().get(&group).map_or(0, |pairs| pairs.load(Ordering::Relaxed))
    }

    /// Registers a transfer, which lasts until the result is dropped.
    fn begin(&self, group: GroupId) -> Arc<AtomicU64> {
        self.pairs.lock().entry(group).or_default().clone()
    }
}

pub async fn send(target: &PeerGroup, vote: Vote, snapshot: SnapshotData) -> Result<SnapshotResponse<TypeConfig>> {
    let SnapshotData::State(state) = snapshot else {
        return Err(unreachable(&Error::new(ErrorKind::Internal, "send snapshot: it has no state")));
    };
    // Asked before waiting for a permit, so that groups with a reachable follower do not wait for others.
    begin(target, Method::RAFT_SNAPSHOT_BEGIN, vote, 0).await?;
    let pairs = target.network.sent.begin(target.group);
    // The semaphore is never closed.
    let permit = target.network.snapshot_permits.acquire().await;
    target.network.snapshots_sent.fetch_add(1, Ordering::Relaxed);
    let started_at = Instant::now();
    let offered = measure_and_offer(target, vote, state.clone(), &pairs).await;
    let (transfer, stream) = match offered {
        Ok(offered) => offered,
        Err(error) => {
            drop((permit, state, pairs));
            sleep(READ_AGAIN_AFTER.max(started_at.elapsed())).await;
            return Err(error);
        }
    };
    let mut blocks = BlockSender { target, transfer, sent_bytes: 0 };
    match stream {
        Some(stream) => blocks.send_stream(stream, &pairs).await?,
        None => drop(blocks.send_rows(new_encoder(state.clone()).await?, &pairs).await?),
    }
    drop(state);
    drop(permit);
    let end = SnapshotEnd { group: target.group, transfer };
    let answer = call(target, Method::RAFT_SNAPSHOT_END, vec![end.to_bytes()], END).await?;
    tracing::info!(group = target.group.0, peer = target.peer.0, bytes = blocks.sent_bytes, "sent a snapshot");
    let VoteRecord(vote) = decode(&answer)?;
    Ok(SnapshotResponse::new(vote))
}

/// Offers the snapshot, and returns the number of its transfer, with its stream if it is streamed. Otherwise it is read
/// first to measure it.
async fn measure_and_offer(
    target: &PeerGroup,
    vote: Vote,
    state: Arc<GroupState>,
    pairs: &AtomicU64,
) -> Result<(u64, Option<SnapshotStream>)> {
    let planned = state.clone();
    let stream = read(move || SnapshotStream::plan(&planned)).await?;
    let (method, file_bytes) = match &stream {
        Some(stream) => (Method::RAFT_SNAPSHOT_STREAM, stream.stored_bytes),
        None => (Method::RAFT_SNAPSHOT_BEGIN, measure(state, pairs).await?),
    };
    let end = Instant::now() + RETRY_TIME_MAX;
    loop {
        match begin(target, method, vote, file_bytes).await {
            Ok(transfer) => return Ok((transfer, stream)),
            Err(error) if Instant::now() >= end => return Err(error),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

async fn measure(state: Arc<GroupState>, pairs: &AtomicU64) -> Result<u64> {
    let (mut encoder, mut piece) = read_next(new_encoder(state).await?).await?;
    let mut file_bytes = 0;
    while let Some(bytes) = piece {
        file_bytes += bytes.len() as u64;
        pairs.fetch_max(encoder.pairs(), Ordering::Relaxed);
        (encoder, piece) = read_next(encoder).await?;
    }
    Ok(file_bytes)
}

/// Offers a snapshot, and returns the number of the transfer. If `file_bytes` is 0, only asks whether a snapshot would
/// be accepted.
async fn begin(target: &PeerGroup, method: Method, vote: Vote, file_bytes: u64) -> Result<u64> {
    let begin = SnapshotBegin { group: target.group, vote, file_bytes };
    let response = target.call(method, vec![begin.to_bytes()], BLOCK.call).await?;
    let SnapshotBegun(transfer) = decode(&response)?;
    Ok(transfer)
}

struct BlockSender<'a> {
    target: &'a PeerGroup,
    transfer: u64,
    sent_bytes: u64,
}

impl BlockSender<'_> {
    /// Sends all pieces, reading each while the one before is in flight. Returns the number of their pairs.
    async fn send_rows(&mut self, encoder: SnapshotEncoder, pairs: &AtomicU64) -> Result<u64> {
        let (mut encoder, mut piece) = read_next(encoder).await?;
        while let Some(bytes) = piece {
            pairs.fetch_max(encoder.pairs(), Ordering::Relaxed);
            let (sent, next) = futures::future::join(self.send(bytes), read_next(encoder)).await;
            sent?;
            (encoder, piece) = next?;
        }
        Ok(encoder.pairs())
    }

    /// Sends the pieces of the slices as they get ready. Each slice builds one piece ahead.
    async fn send_stream(&mut self, stream: SnapshotStream, pairs: &AtomicU64) -> Result<()> {
        let mut sent_pairs = self.send_rows(stream.head, pairs).await?;
        let build = |mut slice: SliceEncoder| {
            read(move || {
                let pairs_before = slice.pairs();
                let piece = slice.next_piece()?;
                Ok((slice.pairs() - pairs_before, piece, slice))
            })
        };
        let mut building: FuturesUnordered<_> = stream.slices.into_iter().map(build).collect();
        while let Some(built) = building.next().await {
            let (new_pairs, piece, slice) = built?;
            sent_pairs += new_pairs;
            pairs.fetch_max(sent_pairs, Ordering::Relaxed);
            if let Some(piece) = piece {
                building.push(build(slice));
                self.send(piece).await?;
            }
        }
        self.send(end_block(sent_pairs)).await
    }

    async fn send(&mut self, piece: Vec<u8>) -> Result<()> {
        let Self { target, transfer, sent_bytes: offset } = *self;
        self.sent_bytes += piece.len() as u64;
        let block = SnapshotBlock { group: target.group, transfer, offset, bytes: Bytes::from(piece) };
        call(target, Method::RAFT_SNAPSHOT_BLOCK, block.to_payload(), BLOCK).await.map(drop)
    }
}

/// Repeats a call whose answer was lost, because the transfer of a large group may well outlast a connection.
async fn call(target: &PeerGroup, method: Method, payload: Payload, limits: Limits) -> Result<Bytes> {
    let deadline = Instant::now() + limits.total;
    let mut retry_until: Option<Instant> = None;
    loop {
        let answer = target.network.peers.call(target.peer, method, payload.clone(), limits.call).await;
        let failure = answer.as_ref().err().map(Error::kind);
        let now = Instant::now();
        match failure {
            Some(ErrorKind::OutcomeUnknown) if now < deadline => retry_until = Some(now + RETRY_TIME_MAX),
            Some(ErrorKind::Unavailable) if retry_until.is_some_and(|retry_until| now < retry_until) => {}
            _ => return answer.map_err(|error| SendError::from(rpc_error(&error))),
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn new_encoder(state: Arc<GroupState>) -> Result<SnapshotEncoder> {
    read(move || SnapshotEncoder::new(state)).await
}

/// Returns the encoder with its next piece.
async fn read_next(mut encoder: SnapshotEncoder) -> Result<(SnapshotEncoder, Option<Vec<u8>>)> {
    read(move || encoder.next_piece().map(|piece| (encoder, piece))).await
}

/// Runs the work on a blocking thread. It begins at once, and not only when the future is polled.
fn read<T: Send + 'static>(
    work: impl FnOnce() -> onggi_types::error::Result<T> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    let task = spawn_blocking(work);
    async move {
        let panicked = |panic| Error::caused_by(ErrorKind::Internal, "read a snapshot", panic);
        let result = task.await.map_err(panicked).and_then(|result| Ok(result?));
        result.map_err(|error| unreadable(&error))
    }
}

fn unreadable(error: &Error) -> SendError {
    tracing::warn!(%error, "could not read a snapshot for a member that needs it");
    unreachable(error)
}

/// Returns `Unreachable`, which is used for failures of this node too. openraft then waits and tries again, instead of
/// stopping the leader because of one follower.
fn unreachable(error: &Error) -> SendError {
    Unreachable::new(error).into()
}
