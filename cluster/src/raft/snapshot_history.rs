//! What a leader remembers of the snapshots that it sends: for `log`, how much of a log a follower may need, and for
//! `snapshot_send`, which followers have lacked the space for a stream. It is kept only in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::id::{GroupId, NodeId};

/// The time that a follower gets after its install, for the entries that were written during the transfer.
const CATCH_UP_TIME: Duration = Duration::from_mins(10);

/// For how long the measured size of a stream is offered. Measuring takes as much processor time as sending.
const MEASUREMENT_LIFETIME: Duration = Duration::from_hours(1);

#[derive(Default)]
pub struct SentSnapshots {
    groups: Mutex<BTreeMap<GroupId, GroupHistory>>,
}

#[derive(Default)]
struct GroupHistory {
    /// The number of key-value pairs in the largest snapshot. Each transfer holds a clone of the `Arc`.
    pairs: Arc<AtomicU64>,
    installed_at: Option<Instant>,
    /// The followers that have lacked space since their last install, with the stream's size if it was measured since.
    refusals: BTreeMap<NodeId, Option<Measurement>>,
}

#[derive(Clone, Copy)]
struct Measurement {
    bytes: u64,
    at: Instant,
}

/// The size with which a stream is offered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StreamSize {
    Estimate,
    /// The follower has lacked space, and the estimate may be far too high or too low.
    ToBeMeasured,
    Measured(u64),
}

impl SentSnapshots {
    pub fn is_sending(&self, group: GroupId) -> bool {
        self.groups.lock().get(&group).is_some_and(|history| Arc::strong_count(&history.pairs) > 1)
    }

    /// Returns whether a follower may still be fetching the entries that follow its snapshot.
    pub fn was_installed_recently(&self, group: GroupId) -> bool {
        let installed_at = self.groups.lock().get(&group).and_then(|history| history.installed_at);
        installed_at.is_some_and(|installed_at| installed_at.elapsed() < CATCH_UP_TIME)
    }

    pub fn pairs(&self, group: GroupId) -> u64 {
        self.groups.lock().get(&group).map_or(0, |history| history.pairs.load(Ordering::Relaxed))
    }

    pub fn stream_size(&self, group: GroupId, follower: NodeId) -> StreamSize {
        match self.groups.lock().get(&group).and_then(|history| history.refusals.get(&follower)) {
            None => StreamSize::Estimate,
            Some(Some(measured)) if measured.at.elapsed() < MEASUREMENT_LIFETIME => {
                StreamSize::Measured(measured.bytes)
            }
            Some(_) => StreamSize::ToBeMeasured,
        }
    }

    /// Registers a transfer, which lasts until the result is dropped.
    pub fn begin(&self, group: GroupId) -> Arc<AtomicU64> {
        self.groups.lock().entry(group).or_default().pairs.clone()
    }

    /// Records that the follower has no space for the size that was offered. A measured size stays valid.
    pub fn record_refused_offer(&self, group: GroupId, follower: NodeId) {
        self.groups.lock().entry(group).or_default().refusals.entry(follower).or_default();
    }

    /// Records that the follower has run out of space after it had accepted the offer.
    pub fn record_overflow(&self, group: GroupId, follower: NodeId) {
        self.groups.lock().entry(group).or_default().refusals.insert(follower, None);
    }

    pub fn record_measurement(&self, group: GroupId, follower: NodeId, bytes: u64) {
        let measurement = Measurement { bytes, at: Instant::now() };
        self.groups.lock().entry(group).or_default().refusals.insert(follower, Some(measurement));
    }

    pub fn record_install(&self, group: GroupId, follower: NodeId) {
        let mut groups = self.groups.lock();
        let history = groups.entry(group).or_default();
        history.installed_at = Some(Instant::now());
        history.refusals.remove(&follower);
    }
}
