//! What the status says about undelivered events. A machine reports the queues of the groups that its disks lead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::notification::Backlog;
use onggi_formats::text::counted;

use crate::disks::local_node::LocalNode;

const STUCK_AFTER: Duration = Duration::from_secs(15 * 60);
/// How long a dropped event keeps its alarm firing.
const DROPPED_FOR: Duration = Duration::from_secs(60 * 60);
/// Events fill a disk once the space that is left for objects is less than this multiple of their size.
const SPACE_FACTOR: u64 = 10;
/// Events that take less space are not the reason why a disk is full.
const BYTES_MIN: u64 = 1 << 20;

#[derive(Default)]
pub struct EventStatus {
    /// For each target that refuses events, their number and the reason.
    refused: BTreeMap<String, (u64, String)>,
    pub is_stuck: bool,
    pub has_dropped: bool,
    pub fills_disk: bool,
}

impl EventStatus {
    pub fn from_nodes(nodes: &[Arc<LocalNode>]) -> Self {
        let mut status = Self::default();
        for node in nodes {
            let available_bytes = node.cluster.engine().disk().health().status().available_bytes;
            status.add_disk(node.notification_sender.backlogs(), available_bytes);
        }
        status
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.refused.iter().map(|(target, (waiting, problem))| {
            format!(
                "{} for the notification target {target}: {problem}",
                counted(waiting, "event waits", "events wait")
            )
        })
    }

    fn add_disk(&mut self, backlogs: BTreeMap<String, Backlog>, available_bytes: u64) {
        let bytes: u64 = backlogs.values().map(|backlog| backlog.bytes).sum();
        self.fills_disk |= bytes >= BYTES_MIN && bytes * SPACE_FACTOR > available_bytes;
        for (target, backlog) in backlogs {
            self.is_stuck |= backlog.stuck_since.is_some_and(|time| time.elapsed() >= STUCK_AFTER);
            self.has_dropped |= backlog.dropped_at.is_some_and(|time| time.elapsed() < DROPPED_FOR);
            if !backlog.problem.is_empty() {
                self.refused.entry(target).or_insert((0, backlog.problem)).0 += backlog.waiting;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn alarms_follow_the_time_and_the_sum_of_all_queues() {
        let now = Some(Instant::now());
        let backlog = Backlog { bytes: 3 << 20, stuck_since: now, dropped_at: now, ..Backlog::default() };
        let alarms = |available_bytes: u64| {
            let mut status = EventStatus::default();
            status.add_disk(["a", "b"].map(|name| (name.to_owned(), backlog.clone())).into(), available_bytes);
            (status.is_stuck, status.has_dropped, status.fills_disk)
        };
        assert_eq!(alarms(60 << 20), (false, true, false));
        advance(DROPPED_FOR).await;
        assert_eq!(alarms(59 << 20), (true, false, true));
    }
}
