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
//! A large state is streamed: it is offered with an estimate of its size, read only once, and sent as tables. It is
//! measured only for a follower that has lacked space.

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
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind};
use crate::peer::{Method, Payload};
use crate::raft::format::VoteRecord;
use crate::raft::message::{SnapshotBegin, SnapshotBegun, SnapshotBlock, SnapshotEnd};
use crate::raft::network::{PeerGroup, rpc_error};
use crate::raft::options::{TypeConfig, Vote};
use crate::raft::snapshot::{GroupState, SnapshotData};
use crate::raft::snapshot_file::{SnapshotEncoder, end_block};
use crate::raft::snapshot_history::StreamSize;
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

/// Why an attempt has failed.
enum Failure {
    /// This node cannot read the state.
    Read(Error),
    /// The follower has not accepted the offer.
    Offer(Error),
    /// A block or the end has failed.
    Transfer(Error),
}

type Result<T, E = Failure> = std::result::Result<T, E>;

pub async fn send(
    target: &PeerGroup,
    vote: Vote,
    snapshot: SnapshotData,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let SnapshotData::State(state) = snapshot else {
        return Err(Unreachable::from_string("send snapshot: it has no state").into());
    };
    // Asked before waiting for a permit, so that groups with a reachable follower do not wait for others.
    begin(target, Method::RAFT_SNAPSHOT_BEGIN, vote, 0).await.map_err(|error| rpc_error(&error))?;
    let sent = &target.network.sent;
    let pairs = sent.begin(target.group);
    // The semaphore is never closed.
    let permit = target.network.snapshot_permits.acquire().await;
    target.network.snapshots_sent.fetch_add(1, Ordering::Relaxed);
    let started_at = Instant::now();
    let transferred = offer_and_transfer(target, vote, state, &pairs).await;
    drop(permit);
    let installed = match transferred {
        Ok((transfer, bytes)) => end(target, transfer, bytes).await,
        Err(failure) => Err(failure),
    };
    let error = match installed {
        Ok(vote) => {
            sent.record_install(target.group, target.peer);
            return Ok(SnapshotResponse::new(vote));
        }
        Err(Failure::Read(error)) => {
            tracing::warn!(group = target.group.0, %error, "could not read a snapshot for a member that needs it");
            error
        }
        Err(Failure::Offer(error)) => {
            if error.kind() == ErrorKind::Full {
                warn_of_lacking_space(target, &error);
            }
            error
        }
        Err(Failure::Transfer(error)) => match error.kind() {
            ErrorKind::Full => {
                warn_of_lacking_space(target, &error);
                sent.record_overflow(target.group, target.peer);
                error
            }
            ErrorKind::Corrupt => error,
            // The follower has restarted or was cut off, so the next attempt may well succeed.
            _ => return Err(rpc_error(&error).into()),
        },
    };
    drop(pairs);
    sleep(READ_AGAIN_AFTER.max(started_at.elapsed())).await;
    // This is used for failures of this node too. openraft then tries again, and does not stop the leader.
    Err(Unreachable::new(&error).into())
}

fn warn_of_lacking_space(target: &PeerGroup, error: &Error) {
    tracing::warn!(
        group = target.group.0,
        peer = target.peer.0,
        %error,
        "a disk has too little space for its replica of a group: free space on it, or drain it"
    );
}

/// Sends all bytes of the state. Returns the number of the transfer, and its size.
async fn offer_and_transfer(
    target: &PeerGroup,
    vote: Vote,
    state: Arc<GroupState>,
    pairs: &AtomicU64,
) -> Result<(u64, u64)> {
    let stream = plan_stream(&state).await?;
    let sent = &target.network.sent;
    let (method, offered_bytes) = match &stream {
        None => (Method::RAFT_SNAPSHOT_BEGIN, BlockSender::counting().send_state(&state, None, pairs).await?),
        Some(stream) => {
            let bytes = match sent.stream_size(target.group, target.peer) {
                StreamSize::Estimate => stream.stored_bytes,
                StreamSize::Measured(bytes) => bytes,
                StreamSize::ToBeMeasured => {
                    let bytes = BlockSender::counting().send_state(&state, plan_stream(&state).await?, pairs).await?;
                    sent.record_measurement(target.group, target.peer, bytes);
                    bytes
                }
            };
            (Method::RAFT_SNAPSHOT_STREAM, bytes)
        }
    };
    let transfer = offer(target, method, vote, offered_bytes).await?;
    let blocks = BlockSender { receiver: Some((target, transfer)), sent_bytes: 0 };
    Ok((transfer, blocks.send_state(&state, stream, pairs).await?))
}

/// Offers a snapshot until it is accepted or the time is up, and returns the number of its transfer.
async fn offer(target: &PeerGroup, method: Method, vote: Vote, bytes: u64) -> Result<u64> {
    let deadline = Instant::now() + RETRY_TIME_MAX;
    loop {
        let answer = begin(target, method, vote, bytes).await;
        // Recorded at once, because the move may be called off before the time is up.
        if answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::Full) {
            target.network.sent.record_refused_offer(target.group, target.peer);
        }
        match answer {
            Ok(transfer) => return Ok(transfer),
            Err(error) if Instant::now() >= deadline => return Err(Failure::Offer(error)),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Offers a snapshot once, and returns the number of the transfer. If `file_bytes` is 0, only asks whether a snapshot
/// would be accepted.
async fn begin(target: &PeerGroup, method: Method, vote: Vote, file_bytes: u64) -> Result<u64, Error> {
    let begin = SnapshotBegin { group: target.group, vote, file_bytes };
    let answer = target.network.peers.call(target.peer, method, vec![begin.to_bytes()], BLOCK.call).await?;
    Ok(SnapshotBegun::from_bytes(&answer)?.0)
}

/// Waits until the follower has installed the snapshot, and returns its vote.
async fn end(target: &PeerGroup, transfer: u64, bytes: u64) -> Result<Vote> {
    let end = SnapshotEnd { group: target.group, transfer };
    let answer = call(target, Method::RAFT_SNAPSHOT_END, vec![end.to_bytes()], END).await?;
    tracing::info!(group = target.group.0, peer = target.peer.0, bytes, "sent a snapshot");
    Ok(VoteRecord::from_bytes(&answer).map_err(|error| Failure::Transfer(error.into()))?.0)
}

struct BlockSender<'a> {
    /// The follower, with the number of its transfer. Without one, the bytes are only counted.
    receiver: Option<(&'a PeerGroup, u64)>,
    sent_bytes: u64,
}

impl BlockSender<'_> {
    fn counting() -> Self {
        Self { receiver: None, sent_bytes: 0 }
    }

    /// Sends the state as a stream if there is one, and otherwise as rows. Returns the number of bytes.
    async fn send_state(
        mut self,
        state: &Arc<GroupState>,
        stream: Option<SnapshotStream>,
        pairs: &AtomicU64,
    ) -> Result<u64> {
        if let Some(stream) = stream {
            self.send_stream(stream, pairs).await?;
        } else {
            let state = state.clone();
            self.send_rows(read(move || SnapshotEncoder::new(state)).await?, pairs).await?;
        }
        Ok(self.sent_bytes)
    }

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
        let offset = self.sent_bytes;
        self.sent_bytes += piece.len() as u64;
        let Some((target, transfer)) = self.receiver else { return Ok(()) };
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
            _ => return answer.map_err(Failure::Transfer),
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn plan_stream(state: &Arc<GroupState>) -> Result<Option<SnapshotStream>> {
    let state = state.clone();
    read(move || SnapshotStream::plan(&state)).await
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
        result.map_err(Failure::Read)
    }
}
