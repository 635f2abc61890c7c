//! Looks at the tiers regularly, and keeps the figures for metrics and alarms.
//!
//! Invariant: only the leader of the system group reports what concerns the whole cluster. Every disk reports the damage
//! that it has found and the deletes that it has queued. So the figures of several disks can be added up.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{LIST_WAIT, TierStatus, Tiers};
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::TierId;

const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The state of one tier, as one disk reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierGauges {
    pub class: StorageClass,
    pub objects: u64,
    pub object_bytes: u64,
    pub stored_bytes: u64,
    /// Whether the remote has failed the last two looks.
    pub is_unreachable: bool,
    pub needs_claim: bool,
    pub moves_waiting: u64,
    /// For how long versions have waited while the tier has neither gained nor lost anything.
    pub stalled_seconds: u64,
    pub damaged_blobs: u64,
    pub deletes_waiting: u64,
    pub deletes_refused: u64,
}

/// What the leader has seen of a tier.
struct Seen {
    status: TierStatus,
    was_reachable: bool,
    unchanged_since: Instant,
}

impl Seen {
    fn after(previous: Option<&Self>, status: TierStatus, now: Instant) -> Self {
        let contents = |status: &TierStatus| (status.objects, status.blobs, status.bytes);
        let is_waiting = |status: &TierStatus| status.waiting.is_some_and(|waiting| waiting > 0);
        let unchanged_since = match previous {
            Some(seen)
                if is_waiting(&seen.status) && is_waiting(&status) && contents(&seen.status) == contents(&status) =>
            {
                seen.unchanged_since
            }
            _ => now,
        };
        Self { was_reachable: previous.is_none_or(|seen| seen.status.is_reachable), status, unchanged_since }
    }
}

impl Tiers {
    /// Returns the figures of the last look. It never waits.
    pub fn gauges(&self) -> Vec<TierGauges> {
        self.gauges.lock().clone()
    }

    /// Runs until it is dropped.
    pub fn watch(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut seen = BTreeMap::new();
            loop {
                sleep(INTERVAL_MAX.min(self.data.tier_sweeper().mark_interval())).await;
                self.look(&mut seen).await;
            }
        })
    }

    async fn look(&self, seen: &mut BTreeMap<TierId, Seen>) {
        let tiers = self.data.tiers();
        let is_leader = self.metadata.leads_system() && !tiers.tiers.is_empty();
        let statuses = if is_leader { self.measure(&tiers, LIST_WAIT).await } else { Vec::new() };
        let damaged = self.data.remote_blobs().damaged_counts().await;
        let now = Instant::now();
        let previous = std::mem::take(seen);
        for status in statuses {
            let id = status.tier.id;
            seen.insert(id, Seen::after(previous.get(&id), status, now));
        }
        let mut gauges = Vec::new();
        for tier in &tiers.tiers {
            let seen = seen.get(&tier.id);
            let status = seen.map(|seen| &seen.status);
            let backlog = self.data.tier_sweeper().backlog(tier.id);
            let has_failed_twice = seen.is_some_and(|seen| !seen.was_reachable && !seen.status.is_reachable);
            gauges.push(TierGauges {
                class: tier.class,
                objects: status.and_then(|status| status.objects).unwrap_or(0),
                object_bytes: status.and_then(|status| status.object_bytes).unwrap_or(0),
                stored_bytes: status.and_then(|status| status.bytes).unwrap_or(0),
                is_unreachable: has_failed_twice && tier.remote().is_some(),
                needs_claim: status.is_some_and(|status| status.needs_claim),
                moves_waiting: status.and_then(|status| status.waiting).unwrap_or(0),
                stalled_seconds: seen.map_or(0, |seen| (now - seen.unchanged_since).as_secs()),
                damaged_blobs: damaged.get(&tier.id).copied().unwrap_or(0),
                deletes_waiting: backlog.waiting,
                deletes_refused: backlog.refused,
            });
        }
        *self.gauges.lock() = gauges;
    }
}
