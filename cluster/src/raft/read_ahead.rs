//! Limits the bytes of the entries that openraft reads ahead of `apply`. openraft has no such limit, so the groups of a
//! machine that catches up could fill its memory. Beyond the limit of a group or of its disk, openraft gets entries without
//! their commands, and the state machine reads those again when it applies them. Only a few groups of a disk do so at once.
//!
//! Invariant: only `apply` gets such entries, because openraft calls `entries_stream` for nothing else.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::raft::format::command_of;
use crate::raft::options::{EncodedCommand, Entry, Payload};

/// Once this many bytes of a group's commands wait for `apply`, further commands are left in the log.
pub const READ_AHEAD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The same limit for all groups of a disk together.
pub const DISK_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A group may hold this many bytes even if the disk has reached its limit.
const OWN_BYTES: usize = 64 * 1024;
/// The most groups of a disk that hold entries which they have read again.
const REREADS_MAX: usize = 4;

/// What the groups of a disk share.
pub struct ReadAheadBudget {
    bytes: AtomicUsize,
    rereads: Arc<Semaphore>,
}

impl Default for ReadAheadBudget {
    fn default() -> Self {
        Self { bytes: AtomicUsize::new(0), rereads: Arc::new(Semaphore::new(REREADS_MAX)) }
    }
}

pub struct ReadAhead {
    state: Mutex<Waiting>,
    budget: Arc<ReadAheadBudget>,
}

/// Entries that were read again, and wait for `apply`.
#[derive(Default)]
pub struct Reread {
    pub entries: VecDeque<Entry>,
    pub permit: Option<OwnedSemaphorePermit>,
}

impl Reread {
    /// Returns whether a permit is held although no entry is left.
    pub fn is_used_up(&self) -> bool {
        self.permit.is_some() && self.entries.is_empty()
    }
}

#[derive(Default)]
struct Waiting {
    /// The last index and the bytes of each step that has kept its commands, in the order of the log.
    steps: VecDeque<(u64, usize)>,
    bytes: usize,
}

impl ReadAhead {
    pub fn new(budget: Arc<ReadAheadBudget>) -> Self {
        Self { state: Mutex::default(), budget }
    }

    /// Counts the entries of one read, or removes their commands if too many bytes wait.
    pub fn admit(&self, step: &mut [Entry]) {
        let Some(last) = step.last().map(|entry| entry.log_id.index) else { return };
        let mut waiting = self.state.lock();
        let bytes: usize = step.iter().map(|entry| command_of(entry).len()).sum();
        let disk_has_room = self.budget.bytes.load(Ordering::Relaxed) < DISK_BYTES_MAX;
        if waiting.bytes + bytes <= OWN_BYTES || (waiting.bytes < READ_AHEAD_BYTES_MAX && disk_has_room) {
            self.budget.bytes.fetch_add(bytes, Ordering::Relaxed);
            waiting.steps.push_back((last, bytes));
            waiting.bytes += bytes;
            return;
        }
        for entry in step {
            if let Payload::Normal(command) = &mut entry.payload {
                *command = EncodedCommand(Bytes::new());
            }
        }
    }

    pub fn record_applied(&self, index: u64) {
        let mut waiting = self.state.lock();
        while let Some((_, bytes)) = waiting.steps.pop_front_if(|(last, _)| *last <= index) {
            waiting.bytes -= bytes;
            self.budget.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// Waits until the group may read entries again.
    pub async fn acquire_permit(&self) -> Option<OwnedSemaphorePermit> {
        self.budget.rereads.clone().acquire_owned().await.ok()
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.record_applied(u64::MAX);
    }
}

/// Returns whether `admit` has removed the entry's command. No encoded command is empty.
pub fn lacks_command(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Normal(command) if command.0.is_empty())
}
