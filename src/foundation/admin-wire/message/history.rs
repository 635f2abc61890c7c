//! Messages about the history of the whole cluster: its traffic and its stored bytes.

use onggi_observability::traffic::Interval;
use serde::{Deserialize, Serialize};

/// The requests of clients in the last day, on all machines. Requests for the admin API, health, metrics and the web
/// page's own files are left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalTraffic {
    pub now_ms: u64,
    pub interval_ms: u64,
    pub hosts: Vec<CountingHost>,
    /// The intervals that had requests, oldest first.
    pub intervals: Vec<Interval>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountingHost {
    pub host: u64,
    /// When the machine last started; earlier requests are missing. Null: the machine does not answer, or its release
    /// does not count requests.
    pub since_ms: Option<u64>,
}

/// The stored bytes of all users at the end of each day (UTC), oldest first. The last value is the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalUsage {
    pub first_day_ms: u64,
    pub bytes: Vec<u64>,
}
