//! Charges the queues of a connection's channels to its client. russh queues whatever a client sends within the window of
//! a channel, so that window is narrow until the client uploads and memory is plentiful.

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};

use onggi_admission::{Overload, SessionCharge, SessionMemory};
use parking_lot::Mutex;

/// The bytes that a client may send ahead on a channel. A channel holds up to two windows: the one that its session
/// works on, and the next.
pub const NARROW_WINDOW_BYTES: u32 = 256 << 10;
const WIDE_WINDOW_BYTES: u32 = 2 << 20;
/// The memory of a channel with a narrow window, with a packet or a batch of replies.
const CHANNEL_BYTES: usize = 1 << 20;
/// The most unread messages of a channel. russh queues each change of the client's window behind the requests that wait
/// there. If that queue is full, it stops sending too, and a session that waits to send never reads again. This is enough
/// for a whole wide window of read requests.
pub const QUEUED_MESSAGES_MAX: usize = 1 << 16;
/// Unread messages are charged in steps of this many. The first step is a part of `CHANNEL_BYTES`.
const STEP_MESSAGES: usize = 1024;
/// What an unread change of the window takes, with the message for the data that may follow it.
const MESSAGE_BYTES: usize = 160;

/// The queues of one connection.
#[derive(Default)]
pub struct Queues {
    /// One charge for each wide window. Every `Queue` shares them, because it may outlive the connection.
    wide_windows: Arc<Mutex<Vec<SessionCharge>>>,
    has_uploaded: bool,
}

/// The queue of one channel, which its session and its connection share.
pub struct Queue {
    /// It is negative for a moment if the session reads a message before the connection has counted it.
    unread_messages: AtomicIsize,
    /// The channel's own charge, and one for each further step. A queue never shrinks.
    charges: Mutex<Vec<SessionCharge>>,
    _wide_windows: Arc<Mutex<Vec<SessionCharge>>>,
}

impl Queues {
    pub async fn add(&self, memory: &SessionMemory) -> Result<Arc<Queue>, Overload> {
        let charge = memory.take(CHANNEL_BYTES).await?;
        Ok(Arc::new(Queue {
            unread_messages: AtomicIsize::new(0),
            charges: Mutex::new(vec![charge]),
            _wide_windows: self.wide_windows.clone(),
        }))
    }

    /// Notes a piece of data from the client. Only writes come in large pieces.
    pub fn note_data(&mut self, bytes: usize) {
        self.has_uploaded |= bytes >= 4096;
    }

    /// Returns the window of all channels, because russh has only one setting for them.
    pub fn window_bytes(&self, memory: &SessionMemory) -> u32 {
        if !self.has_uploaded {
            return NARROW_WINDOW_BYTES;
        }
        let channels = Arc::strong_count(&self.wide_windows) - 1;
        let mut charges = self.wide_windows.lock();
        while charges.len() < channels {
            let Some(charge) = memory.take_spare(2 * WIDE_WINDOW_BYTES as usize) else { return NARROW_WINDOW_BYTES };
            charges.push(charge);
        }
        WIDE_WINDOW_BYTES
    }
}

impl Queue {
    /// Counts a change of the client's window that russh has queued.
    pub async fn note_queued(&self, memory: &SessionMemory) -> Result<(), Overload> {
        let unread = usize::try_from(self.unread_messages.fetch_add(1, Ordering::Relaxed)).unwrap_or(0);
        let steps = self.charges.lock().len();
        if unread.min(QUEUED_MESSAGES_MAX) > steps * STEP_MESSAGES {
            let charge = memory.take(STEP_MESSAGES * MESSAGE_BYTES).await?;
            self.charges.lock().push(charge);
        }
        Ok(())
    }

    /// Counts a change of the client's window that the session has read.
    pub fn note_read(&self) {
        self.unread_messages.fetch_sub(1, Ordering::Relaxed);
    }
}
