//! Limits the bytes of the entries that openraft reads ahead of `apply`. openraft has no such limit, so the groups of a
//! machine that catches up could fill its memory. Beyond the limit, openraft gets entries without their commands, and the
//! state machine reads those again when it applies them.
//!
//! Invariant: only `apply` gets such entries, because openraft calls `entries_stream` for nothing else.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::raft::format::command_of;
use crate::raft::options::{EncodedCommand, Entry, Payload};

/// Once this many bytes of a group's commands wait for `apply`, further commands are left in the log.
pub const READ_AHEAD_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Default)]
pub struct ReadAhead {
    state: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// The last index and the bytes of each step that has kept its commands, in the order of the log.
    steps: VecDeque<(u64, usize)>,
    bytes: usize,
}

impl ReadAhead {
    /// Counts the entries of one read, or removes their commands if too many bytes wait.
    pub fn admit(&self, step: &mut [Entry]) {
        let Some(last) = step.last().map(|entry| entry.log_id.index) else { return };
        let mut waiting = self.state.lock();
        if waiting.bytes < READ_AHEAD_BYTES_MAX {
            let bytes = step.iter().map(|entry| command_of(entry).len()).sum();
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
        }
    }
}

/// Returns whether `admit` has removed the entry's command. No encoded command is empty.
pub fn lacks_command(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Normal(command) if command.0.is_empty())
}
