//! Messages about all machines: their status, alarms and recent requests.

use serde::{Deserialize, Serialize};

use crate::message::Status;
use onggi_observability::recent::Finished;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// The alarm's name, as in the alert rules for Prometheus.
    pub name: String,
    pub severity: Severity,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Urgent: an operator should be paged.
    Page,
    /// Not urgent: it can wait until the morning.
    Ticket,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hosts {
    pub hosts: Vec<Host>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub host: u64,
    pub nodes: Vec<u64>,
    pub web_address: String,
    /// The machine's status. Null: the machine does not answer, or its release does not support this query.
    pub status: Option<Status>,
    pub alarms: Vec<Alarm>,
}

/// Finished requests, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    pub requests: Vec<Finished>,
    /// The value to pass as `after` in the next call of a live trace.
    pub next: String,
    /// The number of requests that a live trace missed because they did not fit.
    pub missed: u64,
}
