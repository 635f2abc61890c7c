//! The bodies of requests and responses: their length, their pace, and when they count as stalled.
//! Invariant: the last piece of a body is passed on only after its source has ended without an error.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use onggi_cluster::remote::{RemoteError, RemoteErrorKind, RemoteResult, RemoteStream};
use onggi_outbound::root_cause;
use onggi_outbound::throttle::Throttles;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::CountMachines;

/// The largest piece that is handed to the connection. Progress shows only when the connection takes another piece.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// The longest wait for a piece from the caller, or for its turn under the limit on bandwidth.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(10 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The limit of one remote in one direction.
pub struct Bandwidth {
    pub remote: String,
    pub bytes_per_second: Option<u64>,
    pub throttles: Throttles,
    pub count_machines: CountMachines,
}

impl Bandwidth {
    /// Returns the part of the limit that this machine may use.
    pub fn share(&self) -> Option<u64> {
        self.bytes_per_second.map(|limit| limit / (self.count_machines)().max(1) as u64)
    }

    pub fn pace(&self, pieces: RemoteStream) -> RemoteStream {
        match self.share() {
            Some(share) => Box::pin(self.throttles.with_limit(&self.remote, Some(share)).pace(pieces, |_| ())),
            None => pieces,
        }
    }
}

/// The time at which a request counts as stalled. Clones share it.
#[derive(Clone)]
pub struct Progress {
    deadline: Arc<Mutex<Instant>>,
    stall: Duration,
}

impl Progress {
    pub fn new(stall: Duration) -> Self {
        Self { deadline: Arc::new(Mutex::new(Instant::now() + stall)), stall }
    }

    /// Moves the deadline whenever the connection asks for a piece, and splits large pieces.
    pub fn follow(&self, pieces: RemoteStream) -> RemoteStream {
        let mut pieces = pieces.map_ok(|piece| stream::iter(split(piece).map(Ok::<_, RemoteError>))).try_flatten();
        let progress = self.clone();
        Box::pin(stream::poll_fn(move |context| {
            let next = pieces.poll_next_unpin(context);
            let wait = if next.is_ready() { progress.stall } else { SOURCE_WAIT_MAX };
            *progress.deadline.lock() = Instant::now() + wait;
            next
        }))
    }

    /// Returns `None` if the deadline passes first.
    pub async fn wait_for<T>(&self, mut response: impl Future<Output = T> + Unpin) -> Option<T> {
        loop {
            if let Ok(response) = timeout(CHECK_INTERVAL, &mut response).await {
                return Some(response);
            }
            if *self.deadline.lock() <= Instant::now() {
                return None;
            }
        }
    }
}

fn split(piece: Bytes) -> impl Iterator<Item = Bytes> {
    let starts = (0..piece.len()).step_by(PIECE_BYTES_MAX);
    starts.map(move |start| piece.slice(start..piece.len().min(start + PIECE_BYTES_MAX)))
}

/// Returns the pieces of a response, which fail if none arrives for the time `stall`.
pub fn receive(body: Incoming, endpoint: &str, stall: Duration) -> RemoteStream {
    let next = move |(mut body, endpoint): (Incoming, String)| async move {
        let cause = match timeout(stall, body.frame()).await {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(frame))) => return Ok(Some((frame.into_data().unwrap_or_default(), (body, endpoint)))),
            Ok(Some(Err(error))) => root_cause(&error),
            Err(_) => format!("nothing arrived for {} s", stall.as_secs()),
        };
        Err(RemoteError::new(RemoteErrorKind::Unavailable, format!("the response of {endpoint} broke off: {cause}")))
    };
    Box::pin(stream::try_unfold((body, endpoint.to_owned()), next))
}

/// Passes on exactly `bytes`, or fails with `kind` before the last of them.
pub fn exact(pieces: RemoteStream, bytes: u64, kind: RemoteErrorKind) -> RemoteStream {
    let wrong_length = move || RemoteError::new(kind, format!("the body does not have its declared {bytes} bytes"));
    let next = move |state: Option<(RemoteStream, u64)>| async move {
        let Some((mut pieces, left)) = state else { return RemoteResult::Ok(None) };
        let Some(piece) = next_bytes(&mut pieces).await? else {
            return if left == 0 { Ok(None) } else { Err(wrong_length()) };
        };
        match left.checked_sub(piece.len() as u64).ok_or_else(wrong_length)? {
            0 if next_bytes(&mut pieces).await?.is_some() => Err(wrong_length()),
            0 => Ok(Some((piece, None))),
            left => Ok(Some((piece, Some((pieces, left))))),
        }
    };
    Box::pin(stream::try_unfold(Some((pieces, bytes)), next))
}

/// Returns the next piece that is not empty.
async fn next_bytes(pieces: &mut RemoteStream) -> RemoteResult<Option<Bytes>> {
    loop {
        match pieces.try_next().await? {
            Some(piece) if piece.is_empty() => {}
            piece => return Ok(piece),
        }
    }
}
