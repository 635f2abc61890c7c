//! Limits for connections between nodes, in time and number.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

#[derive(Clone, Debug)]
pub struct PeerLimits {
    /// The timeout for a TCP connection. It is short, so that a node is found soon after its network is back.
    pub connect_timeout: Duration,
    /// Time from the first byte of a connection to the hello of the other side.
    pub handshake_timeout: Duration,
    /// A connection without calls is closed after this time.
    pub idle_timeout: Duration,
    /// Maximum time for writing a frame, and for receiving the rest of a frame that has begun. The largest frame needs
    /// at least 0.5 MiB/s.
    pub stall_timeout: Duration,
    /// Pause between attempts to reach a node. It doubles from the minimum to the maximum, and up to half of it is
    /// added at random.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// A node that is waited for, and was silent for this long, is pinged.
    pub ping_interval: Duration,
    /// A node that has not answered for this long counts as down. This is the time of four pings.
    pub down_after: Duration,
    /// Interval for measuring the round trip, even while other calls are made.
    pub measure_interval: Duration,
    /// Maximum time for which a stopping node finishes its requests, so that their callers get answers.
    pub drain_timeout: Duration,
    /// Like `REQUEST_BYTES_MAX`, for a connection for large payloads. A larger request is processed alone.
    pub bulk_bytes_max: usize,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(5 * 60),
            stall_timeout: Duration::from_secs(30),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(2),
            ping_interval: Duration::from_millis(250),
            down_after: Duration::from_secs(1),
            measure_interval: Duration::from_secs(5),
            drain_timeout: Duration::from_secs(1),
            bulk_bytes_max: REQUEST_BYTES_MAX,
        }
    }
}

/// The most calls and bytes that may wait for one connection. Any more are refused as `Overloaded`.
pub const CALLS_QUEUED_MAX: usize = 1024;

pub const BYTES_QUEUED_MAX: usize = 32 * 1024 * 1024;

/// The most unanswered calls on one connection. Any more are refused as `Overloaded`.
pub const CALLS_IN_FLIGHT_MAX: usize = 4096;

/// Connections to one peer for large payloads: enough to use several cores for encryption.
pub const BULK_CONNECTIONS: usize = 4;

/// The most requests of one connection that a node processes at once. It reads no more of them meanwhile. Only few bulk
/// requests are allowed, so that their answers, up to a chunk each, fit into memory.
pub const CONTROL_REQUESTS_MAX: usize = 1024;

pub const BULK_REQUESTS_MAX: usize = 16;

/// Total size of the requests of one connection that a node processes at once. It is above the largest frame.
pub const REQUEST_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A node accepts `CONNECTIONS_MIN` connections in total, or `CONNECTIONS_PER_NODE` for each member if that is more.
pub const CONNECTIONS_MIN: usize = 64;

/// One more than a node may keep, so that its dead connections never keep a new one out.
pub const CONNECTIONS_PER_NODE: usize = CONNECTIONS_OF_ONE_NODE_MAX + 1;

/// The most connections from one node. This is twice its lanes, to allow for connections that the node has dropped
/// without this side noticing.
pub const CONNECTIONS_OF_ONE_NODE_MAX: usize = 12;

/// The most connections whose callers are not authenticated yet.
pub const HANDSHAKES_MAX: usize = 64;

// Throttles a log message to once a minute, for messages that anyone can cause at any rate.

const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct LogThrottle {
    last: Mutex<ThrottleState>,
}

#[derive(Default)]
struct ThrottleState {
    logged: Option<Instant>,
    skipped: u64,
}

impl LogThrottle {
    /// Calls `log` if it is time, with the number of messages that were skipped since the last one.
    pub fn log(&self, log: impl FnOnce(u64)) {
        let mut last = self.last.lock();
        if last.logged.is_some_and(|logged| logged.elapsed() < INTERVAL) {
            last.skipped += 1;
            return;
        }
        last.logged = Some(Instant::now());
        log(std::mem::take(&mut last.skipped));
    }
}
