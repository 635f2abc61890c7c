//! What a node knows about the undelivered events of a target, for the status, the alarms and the metrics.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::metadata::notification::EventCounts;

/// The sum of one target's queues, in the groups that a node leads.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    pub waiting: u64,
    /// An estimate of the size of the waiting events, from the page that was read last.
    pub bytes: u64,
    pub dropped: u64,
    /// Why events wait. Empty if the target accepts all of them.
    pub problem: String,
    /// Since when the node has seen a problem without interruption.
    pub stuck_since: Option<Instant>,
    /// When the node has last seen `dropped` grow.
    pub dropped_at: Option<Instant>,
}

impl Backlog {
    pub(super) fn add(&mut self, queue: &EventCounts, event_bytes: u64) {
        self.waiting += queue.waiting;
        self.bytes += queue.waiting * event_bytes;
        self.dropped += queue.dropped;
        if self.problem.is_empty() && queue.waiting > 0 {
            self.problem.clone_from(&queue.problem);
        }
    }
}

/// Replaces the `known` backlogs with those that were just `found`, and notes the times of the changes.
pub(super) fn update(known: &mut BTreeMap<String, Backlog>, mut found: BTreeMap<String, Backlog>) {
    let now = Instant::now();
    for (target, backlog) in &mut found {
        let before = known.get(target);
        if !backlog.problem.is_empty() {
            backlog.stuck_since = before.and_then(|before| before.stuck_since).or(Some(now));
        }
        if let Some(before) = before {
            backlog.dropped_at = if backlog.dropped > before.dropped { Some(now) } else { before.dropped_at };
        }
    }
    *known = found;
}
