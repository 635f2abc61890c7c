//! Queue: passes changes to the writer, which is a thread. Tests use `simulated_queue`, where it may also be a task.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use onggi_tasks::jobs;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{Context, Error, ErrorKind, Result};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::log_store::Shared;
use crate::log_store::writer::Writer;

const WRITER_JOB: &str = "log writer";

/// The channel to the writer thread. Each request holds permits that bound its size (`LogStore::reserve_capacity`).
pub(super) struct Queue {
    sender: Sender<Message>,
    /// The receiving end. The writer owns it, and keeps it locked until it has collected a round.
    requests: Weak<Mutex<Receiver<Message>>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    shared: Arc<Shared>,
}

impl Queue {
    /// Starts the writer thread. It ends on a stop message, or when the queue is dropped.
    pub fn start(writer: Writer) -> Result<Self> {
        let (sender, requests) = channel();
        let queue = Arc::new(Mutex::new(requests));
        let shared = writer.shared.clone();
        let requests = Arc::downgrade(&queue);
        let thread = thread::Builder::new().name("log-writer".into()).spawn(move || run_writer(writer, &queue));
        Ok(Self { sender, requests, writer: Mutex::new(Some(thread.context("start log writer")?)), shared })
    }

    /// Fails all pending changes on behalf of the writer, which is blocked on a hung disk.
    pub fn fail_all(&self, error: &Error) {
        let waiting = std::mem::take(&mut *self.shared.waiting.lock());
        waiting.iter().for_each(|completion| completion.complete(Err(error.clone())));
        let Some(requests) = self.requests.upgrade() else { return };
        // If the lock is held, the writer is running again, and fails the queued requests itself.
        let Some(requests) = requests.try_lock() else { return };
        for message in requests.try_iter() {
            if let Message::Request(request) = message {
                request.completion.complete(Err(error.clone()));
            }
        }
    }

    pub fn send(&self, message: Message) -> Result<()> {
        self.sender.send(message).map_err(|_| writer_stopped())
    }

    /// Waits until the writer has written what is queued and has ended. A second call does nothing.
    pub async fn stop(&self) -> Result<()> {
        // A failed send means that the writer has stopped already.
        let _ = self.send(Message::Stop);
        let Some(thread) = self.writer.lock().take() else { return Ok(()) };
        let ended = async {
            match spawn_blocking(move || thread.join()).await {
                Ok(Ok(())) => Ok(()),
                _ => Err(writer_panicked()),
            }
        };
        self.shared.poison.unless_it_hangs(ended).await
    }
}

/// Runs the writer, and poisons the disk if it panics. The writer cannot be restarted, because the logs in memory are
/// ahead of those on the disk.
fn run_writer(writer: Writer, queue: &Mutex<Receiver<Message>>) {
    jobs::register(WRITER_JOB);
    let poison = writer.shared.poison.clone();
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| writer.run(queue))) {
        jobs::record_failure(WRITER_JOB, &jobs::describe_panic(&*panic));
        poison.set(writer_panicked());
    }
}

/// Waits for the writer, which holds the database, so that the files of a store can be opened again even if it was
/// dropped without being closed. A process that exits while the writer runs would also destroy global state that
/// RocksDB still uses.
impl Drop for Queue {
    fn drop(&mut self) {
        let _ = self.send(Message::Stop);
        // If the writer holds the last reference to the store, this runs on the writer's own thread.
        if let Some(thread) = self.writer.get_mut().take()
            && !self.shared.poison.is_hung()
            && thread.thread().id() != thread::current().id()
        {
            let _ = thread.join();
        }
    }
}

// Completion: reports the result of a change to its caller exactly once, even if the writer stops first.

type Done = Box<dyn FnOnce(Result<()>) + Send>;

#[derive(Clone)]
pub(crate) struct Completion {
    done: Arc<Mutex<OnDrop>>,
}

struct OnDrop(Option<Done>);

impl Completion {
    pub fn new(done: impl FnOnce(Result<()>) + Send + 'static) -> Self {
        Self { done: Arc::new(Mutex::new(OnDrop(Some(Box::new(done))))) }
    }

    pub fn weak(&self) -> WeakCompletion {
        WeakCompletion(Arc::downgrade(&self.done))
    }

    pub fn ignored() -> Self {
        Self { done: Arc::new(Mutex::new(OnDrop(None))) }
    }

    pub fn complete(&self, result: Result<()>) {
        let done = self.done.lock().0.take();
        if let Some(done) = done {
            done(result);
        }
    }
}

/// A weak reference to a completion. It does not keep the completion alive, so dropping that still reports a stopped
/// writer.
pub(crate) struct WeakCompletion(Weak<Mutex<OnDrop>>);

impl WeakCompletion {
    pub fn complete(&self, result: Result<()>) {
        if let Some(done) = self.0.upgrade() {
            Completion { done }.complete(result);
        }
    }
}

impl Drop for OnDrop {
    fn drop(&mut self) {
        if let Some(done) = self.0.take() {
            done(Err(writer_stopped()));
        }
    }
}

// Requests that callers put into the queue of the writer.

pub(crate) enum Message {
    Request(Request),
    Stop,
}

pub(crate) struct Request {
    pub group: u32,
    /// Ascends within a group. It shows which entries of the tail are in the database.
    pub sequence: u64,
    pub change: Option<Change>,
    pub completion: Completion,
    /// The request's share of the queue capacity, released when the request is done.
    pub _permit: OwnedSemaphorePermit,
}

pub(crate) enum Change {
    Append(Vec<(u64, Bytes)>),
    Vote(Bytes),
    Committed(Bytes),
    /// Deletes these entries from the end of the log.
    Truncate(Range<u64>),
    /// Deletes these entries from the start of the log. `marker` identifies the last of them.
    Purge {
        entries: Range<u64>,
        marker: Bytes,
    },
    /// Deletes these entries, and all other state of the group except the vote.
    Forget {
        entries: Range<u64>,
        promised: Option<Bytes>,
    },
}

impl Change {
    pub fn needs_sync(&self) -> bool {
        match self {
            Self::Append(_) | Self::Vote(_) | Self::Truncate(_) | Self::Forget { .. } => true,
            // Older values of these are safe: entries are only applied or purged again.
            Self::Committed(_) | Self::Purge { .. } => false,
        }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(entries) => entries.iter().map(|(_, entry)| entry.len()).sum(),
            Self::Vote(value) | Self::Committed(value) | Self::Purge { marker: value, .. } => value.len(),
            Self::Truncate(_) | Self::Forget { .. } => 0,
        }
    }
}

pub(crate) fn writer_stopped() -> Error {
    Error::new(ErrorKind::Internal, "log writer has stopped")
}

pub(crate) fn writer_panicked() -> Error {
    Error::new(ErrorKind::Internal, "log writer panicked")
}
