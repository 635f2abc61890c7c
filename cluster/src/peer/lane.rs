//! Lane: makes calls to one peer over one connection, which is opened when needed and kept open. It queues the calls,
//! connects with a backoff, and reads the answers. `mesh` chooses the lane for a call, and `health` keeps what is known
//! about the peer.
//!
//! Invariant: calls are sent in the order in which they were made. If a connection breaks, calls that were not sent are
//! sent on the next one, and no call is ever sent twice.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_tasks::jobs::supervise_finite;
use onggi_tasks::spawn;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, ErrorKind, Result};
use crate::peer::dial::{DialFault, Dialed, DialedReader, DialedWriter};
use crate::peer::frame::{FRAME_BYTES_MAX, Frame, Outgoing, Queued};
use crate::peer::health::{PeerError, PeerHealth};
use crate::peer::limits::{BYTES_QUEUED_MAX, CALLS_IN_FLIGHT_MAX, CALLS_QUEUED_MAX, LogThrottle, PeerLimits};
use crate::peer::{Class, Method, Payload};

const QUEUE_UNIT_BYTES: usize = 1024;

/// Opens the connections of a lane.
pub trait Connect: Send + Sync + 'static {
    fn connect(&self) -> BoxFuture<'_, Result<Dialed>>;
}

/// A handle to a lane. The lane's task ends when this is dropped.
pub struct Lane {
    queue: mpsc::Sender<QueuedCall>,
    shared: Arc<Shared>,
    capacity: Arc<Semaphore>,
}

struct Shared {
    pending: Arc<PendingCalls>,
    /// Set after a failed attempt to connect: until when calls are refused, and why.
    refusal: Mutex<Option<(Instant, Arc<str>)>>,
    /// Notified when the connection should be given up.
    disconnect: Notify,
    last_received_at: Mutex<Instant>,
    health: Arc<PeerHealth>,
    class: Class,
}

/// A call in progress.
pub struct LaneCall {
    waiting: PendingCall,
    shared: Arc<Shared>,
}

struct QueuedCall {
    call: u64,
    frame: Outgoing,
    pending: Arc<PendingCalls>,
    _permit: OwnedSemaphorePermit,
}

impl Queued for QueuedCall {
    fn to_write(self) -> Option<Outgoing> {
        self.pending.begin_sending(self.call).then_some(self.frame)
    }
}

impl Lane {
    pub fn open(connect: impl Connect, class: Class, health: Arc<PeerHealth>, limits: PeerLimits) -> Self {
        let (queue, calls) = mpsc::channel(CALLS_QUEUED_MAX);
        let pending = Arc::default();
        let refusal = Mutex::new(None);
        let disconnect = Notify::new();
        let last_received_at = Mutex::new(Instant::now());
        let shared = Arc::new(Shared { pending, refusal, disconnect, last_received_at, health, class });
        let backoff = limits.backoff_min;
        let task = LaneTask { connect, calls, shared: shared.clone(), limits, backoff, log: LogThrottle::default() };
        spawn(task.run_supervised());
        Self { queue, shared, capacity: Arc::new(Semaphore::new(BYTES_QUEUED_MAX / QUEUE_UNIT_BYTES)) }
    }

    /// Starts a call. It is in the queue when this returns.
    pub fn call(&self, method: Method, payload: Payload) -> Result<LaneCall> {
        self.shared.check_refusal()?;
        let bytes = super::payload_bytes(&payload);
        let overloaded = || Error::new(ErrorKind::Overloaded, "the queue of the connection is full");
        let units = u32::try_from(bytes.div_ceil(QUEUE_UNIT_BYTES)).unwrap_or(u32::MAX);
        let permit = self.capacity.clone().try_acquire_many_owned(units).map_err(|_| overloaded())?;
        let waiting = self.shared.pending.add(bytes).ok_or_else(overloaded)?;
        let frame = Outgoing::request(waiting.call, method, payload);
        if frame.is_too_large() {
            return Err(Error::new(
                ErrorKind::Internal,
                format!("a call has {bytes} bytes instead of at most {FRAME_BYTES_MAX}"),
            ));
        }
        let queued = QueuedCall { call: waiting.call, frame, pending: self.shared.pending.clone(), _permit: permit };
        self.queue.try_send(queued).map_err(|_| overloaded())?;
        Ok(LaneCall { waiting, shared: self.shared.clone() })
    }

    pub fn load(&self) -> usize {
        self.shared.pending.load()
    }

    /// Allows a new attempt to connect, because the peer was heard elsewhere.
    pub fn forget_refusal(&self) {
        *self.shared.refusal.lock() = None;
    }

    /// Closes the connection, if there is one, because nothing comes from the other side. Calls that were sent on it
    /// fail.
    pub fn drop_connection(&self) {
        self.shared.disconnect.notify_waiters();
    }
}

impl LaneCall {
    pub async fn answer(self, limit: Duration) -> Result<Bytes> {
        let answer = self.waiting.answer(limit).await;
        let unanswered = answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutcomeUnknown);
        // Nothing was received while this call waited, so the connection is dead, and others should not wait for it.
        if unanswered && self.shared.silence() >= limit {
            self.shared.disconnect.notify_waiters();
        }
        answer
    }
}

impl Shared {
    fn check_refusal(&self) -> Result<()> {
        let refusal = self.refusal.lock();
        match &*refusal {
            Some((until, reason)) if Instant::now() < *until => Err(Error::new(ErrorKind::Unavailable, &**reason)),
            _ => Ok(()),
        }
    }

    fn record_received(&self) {
        *self.last_received_at.lock() = Instant::now();
        self.health.record_received();
    }

    fn silence(&self) -> Duration {
        self.last_received_at.lock().elapsed()
    }

    fn refuse_until(&self, until: Instant, reason: &str) {
        *self.refusal.lock() = Some((until, reason.into()));
    }
}

struct LaneTask<C> {
    connect: C,
    calls: mpsc::Receiver<QueuedCall>,
    shared: Arc<Shared>,
    limits: PeerLimits,
    backoff: Duration,
    log: LogThrottle,
}

impl<C: Connect> LaneTask<C> {
    /// Runs until the lane is dropped. After a panic, the calls that were sent time out, and the next call connects again.
    async fn run_supervised(self) {
        let task = tokio::sync::Mutex::new(self);
        supervise_finite("peer lane", &CancellationToken::new(), || async { task.lock().await.run().await }).await;
    }

    async fn run(&mut self) {
        while let Some(first) = self.calls.recv().await {
            match self.connect.connect().await {
                Ok(dialed) => {
                    self.backoff = self.limits.backoff_min;
                    self.shared.record_received();
                    let reason = self.serve(dialed, first).await;
                    self.shared.pending.connection_broke(&reason);
                }
                Err(error) => self.refuse_all(first, &error),
            }
        }
    }

    /// Serves the connection until it ends. Returns the reason.
    async fn serve(&mut self, dialed: Dialed, first: QueuedCall) -> String {
        let Dialed { mut reader, mut writer, hello: _ } = dialed;
        let shared = self.shared.clone();
        let disconnected = shared.disconnect.notified();
        let ended = tokio::select! {
            biased;
            ended = write_calls(&mut writer, first, &mut self.calls, &shared, self.limits.idle_timeout) => ended,
            ended = read_answers(&mut reader, &shared) => ended,
            () = disconnected => return "nothing came from the other side".to_owned(),
        };
        match ended {
            Ok(()) => {
                // This is only a courtesy, because the other side notices the end of the connection in any case.
                let _ = writer.close().await;
                "the connection was closed".to_owned()
            }
            Err(error) => format!("the connection broke: {error}"),
        }
    }

    fn refuse_all(&mut self, first: QueuedCall, error: &Error) {
        let reason = error.to_string();
        if self.shared.class == Class::Control {
            let is_already_running = DialFault::find(error) == Some(DialFault::AlreadyRunning);
            self.shared.health.mark_down(PeerError { reason: reason.clone(), is_already_running });
        }
        self.log.log(|skipped| tracing::warn!(%error, skipped, "a disk cannot be reached"));
        let jitter = rand::random_range(0.0..0.5);
        self.shared.refuse_until(Instant::now() + self.backoff.mul_f64(1.0 + jitter), &reason);
        self.backoff = (self.backoff * 2).min(self.limits.backoff_max);
        let mut next = Some(first);
        while let Some(queued) = next {
            self.shared.pending.refuse(queued.call, &reason);
            next = self.calls.try_recv().ok();
        }
    }
}

/// Writes queued calls to the connection. Returns without an error if there was nothing to send for `idle`, or the lane
/// was dropped.
async fn write_calls(
    writer: &mut DialedWriter,
    first: QueuedCall,
    calls: &mut mpsc::Receiver<QueuedCall>,
    shared: &Shared,
    idle: Duration,
) -> std::io::Result<()> {
    let mut next = first;
    loop {
        writer.drain(next, calls).await?;
        next = loop {
            match tokio::time::timeout(idle, calls.recv()).await {
                Ok(Some(call)) => break call,
                Ok(None) => return Ok(()),
                Err(_) if shared.pending.is_empty() => return Ok(()),
                Err(_) => {}
            }
        };
    }
}

async fn read_answers(reader: &mut DialedReader, shared: &Shared) -> std::io::Result<()> {
    loop {
        let frame = reader.next(FRAME_BYTES_MAX).await?;
        shared.record_received();
        match frame {
            Some(Frame::Response { call, payload }) => shared.pending.answer(call, Ok(payload)),
            Some(Frame::Failure { call: 0, text, .. }) => return Err(std::io::Error::other(text)),
            Some(Frame::Failure { call, kind, text }) => shared.pending.answer(call, Err(Error::new(kind, text))),
            Some(Frame::Goodbye) | None => return Err(std::io::ErrorKind::ConnectionAborted.into()),
            Some(Frame::Hello(_) | Frame::Request { .. }) => {
                return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "unexpected frame"));
            }
        }
    }
}

// The calls of one lane, from when they are made until they are answered. It tracks which calls were sent, and so may
// have been executed even without an answer, and which were not. A call whose caller is gone leaves nothing behind.

#[derive(Default)]
pub struct PendingCalls {
    calls: Mutex<HashMap<u64, Call>>,
    last_call: AtomicU64,
    /// The load of the lane: the bytes of all unanswered calls, plus a fixed amount for each.
    load: AtomicUsize,
}

struct Call {
    answer: oneshot::Sender<Result<Bytes>>,
    is_sent: bool,
}

/// The load of a small call, for comparing connections.
const CALL_LOAD: usize = 1024;

impl PendingCalls {
    pub fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }

    /// Registers a call. Returns `None` if there are too many.
    pub fn add(self: &Arc<Self>, bytes: usize) -> Option<PendingCall> {
        let (answer, answered) = oneshot::channel();
        let call = self.last_call.fetch_add(1, Ordering::Relaxed) + 1;
        let mut calls = self.calls.lock();
        if calls.len() >= CALLS_IN_FLIGHT_MAX {
            return None;
        }
        calls.insert(call, Call { answer, is_sent: false });
        let load = CALL_LOAD + bytes;
        self.load.fetch_add(load, Ordering::Relaxed);
        Some(PendingCall { pending: self.clone(), call, answered, load })
    }

    /// Called just before the call is written. Returns `false` if nobody waits for it, so that it need not be written.
    pub fn begin_sending(&self, call: u64) -> bool {
        self.calls.lock().get_mut(&call).map(|call| call.is_sent = true).is_some()
    }

    pub fn answer(&self, call: u64, answer: Result<Bytes>) {
        let call = self.calls.lock().remove(&call);
        if let Some(call) = call {
            // The caller may be gone.
            let _ = call.answer.send(answer);
        }
    }

    pub fn refuse(&self, call: u64, reason: &str) {
        self.answer(call, Err(Error::new(ErrorKind::Unavailable, reason)));
    }

    /// Fails the calls that were sent on a broken connection, because they may have been executed. The others wait for
    /// the next connection.
    pub fn connection_broke(&self, reason: &str) {
        let sent: Vec<Call> = self.calls.lock().extract_if(|_, call| call.is_sent).map(|(_, call)| call).collect();
        for call in sent {
            let _ = call.answer.send(Err(Error::new(ErrorKind::OutcomeUnknown, reason)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.calls.lock().is_empty()
    }
}

/// A caller that waits for its answer.
pub struct PendingCall {
    pending: Arc<PendingCalls>,
    pub call: u64,
    answered: oneshot::Receiver<Result<Bytes>>,
    load: usize,
}

impl PendingCall {
    pub async fn answer(mut self, limit: Duration) -> Result<Bytes> {
        match tokio::time::timeout(limit, &mut self.answered).await {
            Ok(Ok(answer)) => answer,
            // The call was dropped with its lane.
            Ok(Err(_)) => Err(Error::new(ErrorKind::OutcomeUnknown, "the connection was given up")),
            Err(_) => Err(match self.pending.calls.lock().remove(&self.call) {
                Some(Call { is_sent: false, .. }) => Error::new(ErrorKind::Unavailable, "it could not be sent in time"),
                _ => Error::new(ErrorKind::OutcomeUnknown, format!("no answer within {limit:?}")),
            }),
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.pending.calls.lock().remove(&self.call);
        self.pending.load.fetch_sub(self.load, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;

    use crate::error::{ErrorKind, Result};
    use crate::peer::lane::{PendingCall, PendingCalls};
    use crate::peer::limits::CALLS_IN_FLIGHT_MAX;

    const LIMIT: Duration = Duration::from_secs(1);

    async fn outcome(waiting: PendingCall) -> Result<Bytes, ErrorKind> {
        waiting.answer(LIMIT).await.map_err(|error| error.kind())
    }

    #[tokio::test(start_paused = true)]
    async fn an_unsent_call_fails_as_certainly_not_applied() {
        let pending = Arc::new(PendingCalls::default());
        let unsent = pending.add(1).expect("room");
        let sent = pending.add(1).expect("room");
        let broken = pending.add(1).expect("room");
        let unsent_call = unsent.call;
        assert!(pending.begin_sending(broken.call));
        pending.connection_broke("it broke");
        assert_eq!(outcome(broken).await, Err(ErrorKind::OutcomeUnknown));
        assert!(pending.begin_sending(sent.call));
        assert_eq!(outcome(sent).await, Err(ErrorKind::OutcomeUnknown));
        assert_eq!(outcome(unsent).await, Err(ErrorKind::Unavailable));
        assert!(!pending.begin_sending(unsent_call), "it will not be sent after its caller was told so");
        assert!(pending.is_empty() && pending.load() == 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_reaches_its_caller_and_a_late_one_is_dropped() {
        let pending = Arc::new(PendingCalls::default());
        let first = pending.add(10).expect("room");
        let second = pending.add(20).expect("room");
        assert!(pending.load() > 30);
        let first_call = first.call;
        let second_call = second.call;
        pending.answer(second_call, Ok(Bytes::from_static(b"two")));
        drop(first);
        pending.answer(first_call, Ok(Bytes::from_static(b"late")));
        assert_eq!(outcome(second).await, Ok(Bytes::from_static(b"two")));
        assert!(pending.is_empty() && pending.load() == 0);
    }

    #[test]
    fn pending_calls_are_bounded() {
        let pending = Arc::new(PendingCalls::default());
        let waiting: Vec<_> = (0..CALLS_IN_FLIGHT_MAX).map(|_| pending.add(0).expect("room")).collect();
        assert!(pending.add(0).is_none());
        drop(waiting);
        assert!(pending.add(0).is_some());
    }
}
