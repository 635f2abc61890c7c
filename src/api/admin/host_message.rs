//! Messages that machines exchange with each other, so that one machine can answer or act for all of them.

use onggi_observability::recent::{Finished, LivePage};
use onggi_observability::traffic::LastDay;
use onggi_services::buckets::live_events::{EventPage, Watch};
use serde::{Deserialize, Serialize};

use crate::message::Status;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HostQuestion {
    Status,
    /// Asks for events. The list has the position of the watch on each host that has answered before.
    Events(Box<Watch>, Vec<(u64, u64)>),
    Notable,
    /// Asks for live requests. The list has each host with the `next` of its previous answer.
    Live(Vec<(u64, u64)>),
    Traffic,
    /// Asks the machine to forget the bucket settings that it has cached.
    ClearSettingsCache,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum HostAnswer {
    Status(Box<Status>),
    Events(EventPage),
    Notable(Vec<Finished>),
    Live(LivePage),
    Traffic(LastDay),
    SettingsCacheCleared,
}

pub struct HostReport {
    pub host: u64,
    pub nodes: Vec<u64>,
    pub web_address: String,
    pub is_up: bool,
    pub answer: Option<HostAnswer>,
}
