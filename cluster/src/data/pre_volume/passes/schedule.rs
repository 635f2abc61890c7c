//! Decides which group's records are read next, and keeps the results. The caller supplies the time.
//!
//! Invariant: each group has at most one pass at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::data::pre_volume::backfills::GroupFill;
use crate::id::GroupId;
use crate::metadata::field::{Field, Record};

/// Time from a failed pass to the next attempt.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Time between two passes while a backfill of the group is awaited.
const BACKFILL_PAUSE: Duration = Duration::from_secs(1);

/// Progress of a replica that gets the bytes of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("back-fill progress")]
pub struct BackfillProgress {
    /// Everything that is referenced in the records up to the wanted entry is here.
    pub complete: bool,
    /// What is missing according to the running pass, or the last one.
    pub blobs_left: u64,
    pub bytes_left: u64,
}

/// Missing data that a pass found, and that is not fetched yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingTotals {
    pub blobs: u64,
    pub bytes: u64,
}

pub enum PassEnd {
    /// The walk found nothing missing.
    Clean,
    /// The walk found something missing, and all of it was fetched. Only another walk can show whether that was
    /// everything.
    Repaired,
    /// The missing blobs were referenced a moment ago, so they were left alone, and the result is not conclusive.
    TooEarly,
    Failed,
}

/// The schedule of repair passes. Cheap to clone.
#[derive(Clone)]
pub struct PassSchedule {
    inner: Arc<ScheduleState>,
}

struct ScheduleState {
    groups: Mutex<BTreeMap<GroupId, Entry>>,
    wake: Notify,
}

#[derive(Default)]
struct Entry {
    is_running: bool,
    /// When the next pass is due; `None` means immediately. If this is set to `None` during a pass, another one follows
    /// it.
    due: Option<Instant>,
    /// The log entry that an awaited backfill must include, if there is one.
    backfill_index: Option<u64>,
    /// The last entry that was known to be applied: now (`applied`), and when the running pass began
    /// (`running_applied`).
    applied: u64,
    running_applied: u64,
    clean_through: Option<u64>,
    missing: MissingTotals,
    /// Size of all blobs that the last complete walk found in the records.
    referenced_bytes: Option<u64>,
}

impl PassSchedule {
    pub fn new() -> Self {
        Self { inner: Arc::new(ScheduleState { groups: Mutex::default(), wake: Notify::new() }) }
    }

    /// Requests a pass of the group as soon as possible.
    pub fn request(&self, group: GroupId) {
        self.inner.groups.lock().entry(group).or_default().due = None;
        self.inner.wake.notify_one();
    }

    /// Requests a walk that begins after the entry `wanted`, and returns what is known about the progress. `applied` is
    /// the last entry that is applied here, and the walk does not begin before it has reached `wanted`. Repeated calls
    /// have no further effect.
    pub fn backfill(&self, group: GroupId, applied: u64, wanted: u64) -> BackfillProgress {
        let mut groups = self.inner.groups.lock();
        let entry = groups.entry(group).or_default();
        let complete = entry.clean_through.is_some_and(|through| through >= wanted);
        if !complete && applied >= wanted {
            let is_new = entry.backfill_index != Some(wanted);
            (entry.backfill_index, entry.applied) = (Some(wanted), applied.max(entry.applied));
            if is_new {
                entry.due = None;
                self.inner.wake.notify_one();
            }
        }
        let MissingTotals { blobs, bytes } = entry.missing;
        BackfillProgress { complete, blobs_left: blobs, bytes_left: bytes }
    }

    /// Returns the next group of `groups` that is due. Call `finish_pass` after its pass. `groups` must be sorted, and the
    /// state of all other groups is removed.
    pub fn take(&self, groups: &[GroupId], now: Instant) -> Option<GroupId> {
        let mut entries = self.inner.groups.lock();
        entries.retain(|group, entry| entry.is_running || groups.binary_search(group).is_ok());
        let is_due = |entry: &Entry| !entry.is_running && entry.due.is_none_or(|due| due <= now);
        // Groups whose backfill is awaited come first.
        let is_eligible = |group: &GroupId, only_backfills: bool, entries: &BTreeMap<GroupId, Entry>| {
            entries
                .get(group)
                .map_or(!only_backfills, |entry| is_due(entry) && (!only_backfills || entry.backfill_index.is_some()))
        };
        let backfilling = groups.iter().find(|group| is_eligible(group, true, &entries));
        let group = *backfilling.or_else(|| groups.iter().find(|group| is_eligible(group, false, &entries)))?;
        let entry = entries.entry(group).or_default();
        (entry.is_running, entry.running_applied, entry.due) = (true, entry.applied, Some(now));
        Some(group)
    }

    /// Marks all passes as not running, so that groups whose pass panicked can be taken again. No pass may be running.
    pub fn release_all(&self) {
        for entry in self.inner.groups.lock().values_mut() {
            entry.is_running = false;
        }
    }

    pub fn set_missing(&self, group: GroupId, missing: MissingTotals) {
        if let Some(entry) = self.inner.groups.lock().get_mut(&group) {
            entry.missing = missing;
        }
    }

    /// Records the result of a walk over all records of the group.
    pub fn record_walk(&self, group: GroupId, referenced_bytes: u64) {
        if let Some(entry) = self.inner.groups.lock().get_mut(&group) {
            entry.referenced_bytes = Some(referenced_bytes);
        }
    }

    /// Returns the state of each group whose records were read completely.
    pub fn fills(&self) -> Vec<GroupFill> {
        let fill = |(group, entry): (&GroupId, &Entry)| {
            Some(GroupFill {
                group: *group,
                referenced_bytes: entry.referenced_bytes?,
                missing_bytes: entry.missing.bytes,
            })
        };
        self.inner.groups.lock().iter().filter_map(fill).collect()
    }

    pub fn record_fetched(&self, group: GroupId, bytes: u64) {
        if let Some(entry) = self.inner.groups.lock().get_mut(&group) {
            entry.missing.blobs = entry.missing.blobs.saturating_sub(1);
            entry.missing.bytes = entry.missing.bytes.saturating_sub(bytes);
        }
    }

    pub fn finish_pass(&self, group: GroupId, end: &PassEnd, now: Instant, interval: Duration) {
        let mut groups = self.inner.groups.lock();
        let Some(entry) = groups.get_mut(&group) else { return };
        entry.is_running = false;
        if matches!(end, PassEnd::Clean) {
            entry.clean_through = Some(entry.running_applied);
            if entry.backfill_index.is_some_and(|wanted| wanted <= entry.running_applied) {
                entry.backfill_index = None;
            }
        }
        let pause = match (end, entry.backfill_index) {
            // A walk lists only a limited number of missing blobs.
            (PassEnd::Repaired, _) => Duration::ZERO,
            (PassEnd::Clean | PassEnd::TooEarly | PassEnd::Failed, Some(_)) => BACKFILL_PAUSE,
            (PassEnd::Failed, None) => RETRY_PAUSE,
            (PassEnd::Clean | PassEnd::TooEarly, None) => interval,
        };
        entry.due = entry.due.map(|_| now + pause);
        self.inner.wake.notify_one();
    }

    /// Returns everything that is known to be missing, in all groups together.
    pub fn missing_totals(&self) -> MissingTotals {
        self.inner.groups.lock().values().fold(MissingTotals::default(), |sum, entry| MissingTotals {
            blobs: sum.blobs + entry.missing.blobs,
            bytes: sum.bytes + entry.missing.bytes,
        })
    }

    /// Waits until a group may be due.
    pub async fn changed(&self) {
        self.inner.wake.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];

    #[test]
    fn each_group_has_its_turn_and_then_the_interval() {
        let schedule = PassSchedule::new();
        let start = Instant::now();
        assert_eq!(schedule.take(&GROUPS, start), Some(GroupId(1)));
        assert_eq!(schedule.take(&GROUPS, start), Some(GroupId(2)));
        assert_eq!(schedule.take(&GROUPS, start), None, "both are under way");
        schedule.finish_pass(GroupId(1), &PassEnd::Clean, start, HOUR);
        schedule.finish_pass(GroupId(2), &PassEnd::Failed, start, HOUR);
        assert_eq!(schedule.take(&GROUPS, start), None);
        assert_eq!(schedule.take(&GROUPS, start + RETRY_PAUSE), Some(GroupId(2)), "failed");
        assert_eq!(schedule.take(&GROUPS, start + HOUR), Some(GroupId(1)));
        schedule.finish_pass(GroupId(1), &PassEnd::Clean, start, HOUR);
        schedule.request(GroupId(1));
        assert_eq!(schedule.take(&GROUPS, start), Some(GroupId(1)), "asked for");
        assert_eq!(schedule.take(&[], start), None);
    }

    #[test]
    fn a_pass_that_found_something_is_followed_by_another_though_nobody_waits() {
        let schedule = PassSchedule::new();
        let start = Instant::now();
        let group = GroupId(1);
        for _ in 0..3 {
            assert_eq!(schedule.take(&[group], start), Some(group));
            schedule.finish_pass(group, &PassEnd::Repaired, start, HOUR);
        }
        assert_eq!(schedule.take(&[group], start), Some(group));
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert_eq!(schedule.take(&[group], start + HOUR / 2), None, "nothing is missing");
    }

    #[test]
    fn a_pass_that_is_asked_for_during_another_one_follows_it() {
        let schedule = PassSchedule::new();
        let start = Instant::now();
        let group = GroupId(1);
        assert_eq!(schedule.take(&[group], start), Some(group));
        schedule.request(group);
        assert_eq!(schedule.take(&[group], start), None, "one at a time");
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert_eq!(schedule.take(&[group], start), Some(group), "the first pass read the earlier records");
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert_eq!(schedule.take(&[group], start), None);
    }

    #[test]
    fn a_backfill_is_complete_when_a_walk_after_the_wanted_entry_finds_nothing() {
        let schedule = PassSchedule::new();
        let start = Instant::now();
        let group = GroupId(1);
        assert_eq!(schedule.take(&[group], start), Some(group));
        assert!(!schedule.backfill(group, 5, 10).complete, "the log has not arrived");
        assert!(!schedule.backfill(group, 12, 10).complete);
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert!(!schedule.backfill(group, 12, 10).complete, "that walk began before");
        assert_eq!(schedule.take(&[group], start + BACKFILL_PAUSE), Some(group));
        schedule.set_missing(group, MissingTotals { blobs: 2, bytes: 30 });
        schedule.record_fetched(group, 10);
        let missing = BackfillProgress { complete: false, blobs_left: 1, bytes_left: 20 };
        assert_eq!(schedule.backfill(group, 15, 10), missing);
        schedule.finish_pass(group, &PassEnd::TooEarly, start, HOUR);
        assert!(!schedule.backfill(group, 15, 10).complete, "what was just referenced is not known to be here");
        assert_eq!(schedule.take(&[group], start), None, "a moment later");
        assert_eq!(schedule.take(&[group], start + BACKFILL_PAUSE), Some(group));
        schedule.finish_pass(group, &PassEnd::Repaired, start, HOUR);
        assert_eq!(schedule.take(&[group], start), Some(group), "at once");
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert!(schedule.backfill(group, 15, 10).complete);
        assert!(schedule.backfill(group, 99, 12).complete, "behind entry 15 even");
        assert!(!schedule.backfill(group, 99, 16).complete, "it left the group and came back");
    }

    #[test]
    fn a_group_that_is_gone_is_forgotten() {
        let schedule = PassSchedule::new();
        let start = Instant::now();
        let group = GroupId(1);
        schedule.backfill(group, 10, 10);
        assert_eq!(schedule.take(&[group], start), Some(group));
        schedule.finish_pass(group, &PassEnd::Clean, start, HOUR);
        assert!(schedule.backfill(group, 10, 10).complete);
        assert_eq!(schedule.take(&[], start), None);
        assert!(!schedule.backfill(group, 10, 10).complete);
    }
}
