//! Messages about all machines: their status, alarms and recent requests.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::message::Status;
use onggi_observability::recent::Finished;

/// A problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Alarm {
    /// The alarm's name, as in the alert rules for Prometheus.
    pub name: String,
    pub severity: Severity,
    /// An explanation for people.
    pub text: String,
}

/// `page` is urgent enough to wake an operator, and `ticket` can wait until the morning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Urgent: an operator should be paged.
    Page,
    /// Not urgent: it can wait until the morning.
    Ticket,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hosts {
    pub hosts: Vec<Host>,
}

/// One machine of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Host {
    /// The ID of the machine.
    pub host: u64,
    /// The IDs of the machine's disks.
    pub nodes: Vec<u64>,
    /// The address of the machine's web port.
    pub web_address: String,
    /// The machine's status. It is null if the machine does not answer, or if its release does not support this query.
    #[schema(required)]
    pub status: Option<Status>,
    pub alarms: Vec<Alarm>,
}

/// Requests that have finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Requests {
    /// The requests, oldest first.
    pub requests: Vec<Finished>,
    /// The value to pass as `after` in the next call of a live trace.
    pub next: String,
    /// The number of requests that a live trace missed because its buffer was full.
    pub missed: u64,
}
