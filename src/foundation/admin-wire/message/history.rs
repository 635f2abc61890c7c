//! Messages about the history of the whole cluster: its traffic and its stored bytes.

use onggi_observability::traffic::Interval;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The requests of clients in the last day, on all machines. Requests for the admin API, health checks, metrics and the
/// web page's own files are left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TotalTraffic {
    /// The current time of the responding machine.
    pub now_ms: u64,
    /// The length of each interval.
    pub interval_ms: u64,
    /// The machines whose requests are counted.
    pub hosts: Vec<CountingHost>,
    /// The intervals that had requests, oldest first.
    pub intervals: Vec<Interval>,
}

/// A machine whose requests are counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CountingHost {
    /// The ID of the machine.
    pub host: u64,
    /// When the machine last started. Its earlier requests are missing. The value is null if the machine does not
    /// answer, or if its release does not count requests.
    #[schema(required)]
    pub since_ms: Option<u64>,
}

/// The history of the bytes that all users store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TotalUsage {
    /// The beginning of the first day (UTC).
    pub first_day_ms: u64,
    /// The stored bytes at the end of each day, oldest first. The last value is the current value.
    pub bytes: Vec<u64>,
}
