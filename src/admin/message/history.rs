//! Messages about the past of the whole cluster: its traffic and its stored bytes.

use onggi_base::observability::traffic::Interval;
use serde::{Deserialize, Serialize};

/// Requests of clients in the last day, on all machines. Those for the admin API, health, metrics and the web page's
/// own files are left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalTraffic {
    pub now_ms: u64,
    pub interval_ms: u64,
    pub hosts: Vec<CountingHost>,
    /// Those with requests, oldest first.
    pub intervals: Vec<Interval>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountingHost {
    pub host: u64,
    /// Its last start; earlier requests are missing. Null: it does not answer, or its release does not count.
    pub since_ms: Option<u64>,
}

/// Stored bytes of all users at the end of each day (UTC), oldest first. The last ones are those of now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TotalUsage {
    pub first_day_ms: u64,
    pub bytes: Vec<u64>,
}
