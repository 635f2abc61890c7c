//! The newest report of each machine, and from which report each disk is known. A disk in a current report is up, which
//! the table tells `Liveness`. `rounds` decides when a disk is down.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::data::DiskSpace;
use crate::gossip::ReportedCondition;
use crate::gossip::message::{MachineReport, Relayed, Summary, age_ms};
use crate::id::NodeId;
use crate::peer::Liveness;

/// An older report does not count. A report ages by up to half a second for each machine that passes it on.
pub const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

pub struct Table {
    liveness: Liveness,
    /// The reports by their source, which is their first disk. No disk is in two of them.
    reports: BTreeMap<NodeId, StoredReport>,
    disks: BTreeMap<NodeId, KnownDisk>,
    /// The disks that have dropped out of the reports since the last `take_missing`.
    missing: Vec<NodeId>,
    restarts: u64,
}

struct StoredReport {
    report: MachineReport,
    digest: [u8; 8],
    /// The report was made at this time or later.
    made_at: Instant,
    /// One of its disks has failed to answer since.
    is_doubted: bool,
}

struct KnownDisk {
    space: DiskSpace,
    incarnation: u64,
    /// The source of the report that has the disk, or `None` if it is in no current report.
    source: Option<NodeId>,
}

impl Table {
    pub fn new(liveness: Liveness) -> Self {
        Self { liveness, reports: BTreeMap::new(), disks: BTreeMap::new(), missing: Vec::new(), restarts: 0 }
    }

    /// Returns how often a disk was reported by another process than before.
    pub fn restarts(&self) -> u64 {
        self.restarts
    }

    pub fn clear(&mut self) {
        *self = Self { restarts: self.restarts, ..Self::new(self.liveness.clone()) };
    }

    pub fn space(&self, node: NodeId) -> Option<DiskSpace> {
        self.disks.get(&node).map(|disk| disk.space)
    }

    pub fn condition(&self, node: NodeId, now: Instant) -> Option<ReportedCondition> {
        let stored = self.report_with(node).filter(|stored| !stored.has_expired(now))?;
        Some(ReportedCondition { condition: stored.report.disk(node)?.condition.clone(), made_at: stored.made_at })
    }

    pub fn is_reported(&self, node: NodeId) -> bool {
        self.source_of(node).is_some()
    }

    pub fn source_of(&self, node: NodeId) -> Option<NodeId> {
        self.disks.get(&node)?.source
    }

    pub fn is_reported_since(&self, node: NodeId, time: Instant) -> bool {
        self.report_with(node).is_some_and(|stored| stored.made_at >= time)
    }

    /// Stores a report, unless one of its disks is known from a newer one.
    pub fn store(&mut self, report: MachineReport, made_at: Instant) {
        let Some(source) = report.source() else { return };
        let mut replaced: Vec<NodeId> = report.disks.iter().filter_map(|disk| self.source_of(disk.node)).collect();
        replaced.push(source);
        replaced.dedup();
        if replaced.iter().filter_map(|other| self.reports.get(other)).any(|stored| stored.made_at > made_at) {
            return;
        }
        for other in replaced {
            let Some(stored) = self.reports.remove(&other) else { continue };
            let dropped = stored.report.disks.iter().filter(|disk| report.disk(disk.node).is_none());
            dropped.for_each(|disk| self.note_missing(disk.node, other));
        }
        for disk in &report.disks {
            let known = KnownDisk { space: disk.space, incarnation: report.incarnation, source: Some(source) };
            let before = self.disks.insert(disk.node, known);
            self.restarts += u64::from(before.is_some_and(|before| before.incarnation != report.incarnation));
            self.liveness.set_running_incarnation(disk.node, Some(report.incarnation));
            self.liveness.mark_up(disk.node);
        }
        self.reports.insert(source, StoredReport { digest: report.digest(), report, made_at, is_doubted: false });
    }

    /// Stores what another machine has passed on, in answer to a call that was sent at `asked_at`.
    pub fn store_relayed(&mut self, relayed: Relayed, asked_at: Instant) {
        let Summary { source, digest, age_ms } = relayed.summary;
        let age = Duration::from_millis(age_ms);
        let Some(made_at) = asked_at.checked_sub(age) else { return };
        if age >= REPORT_AGE_MAX {
            return;
        }
        match (self.reports.get_mut(&source), relayed.report) {
            (Some(stored), _) if stored.digest == digest && !stored.is_doubted => {
                stored.made_at = stored.made_at.max(made_at);
            }
            (_, Some(report)) => self.store(report, made_at),
            (_, None) => {}
        }
    }

    /// Disregards the report of a disk that did not answer. The other disks in that report still count.
    pub fn disregard(&mut self, node: NodeId) {
        let Some(source) = self.source_of(node) else { return };
        self.reports.entry(source).and_modify(|stored| stored.is_doubted = true);
        self.note_missing(node, source);
    }

    pub fn remove_expired(&mut self, now: Instant) {
        let expired: Vec<_> = self.reports.extract_if(.., |_, stored| stored.has_expired(now)).collect();
        for (source, stored) in expired {
            stored.report.disks.iter().for_each(|disk| self.note_missing(disk.node, source));
        }
    }

    /// Returns the disks that have dropped out of the reports since the last call, and have not returned.
    pub fn take_missing(&mut self) -> Vec<NodeId> {
        let mut missing = std::mem::take(&mut self.missing);
        missing.retain(|node| !self.is_reported(*node));
        missing
    }

    pub fn summaries(&self, now: Instant) -> Vec<Summary> {
        let trusted = self.reports.iter().filter(|(_, stored)| !stored.is_doubted);
        trusted.map(|(source, stored)| stored.summary(*source, now)).collect()
    }

    /// Returns the reports that a machine with the summaries `known` lacks, or has in an older state.
    pub fn newer_than(&self, known: &[Summary], now: Instant) -> Vec<Relayed> {
        let relay = |(source, stored): (&NodeId, &StoredReport)| {
            let summary = stored.summary(*source, now);
            let theirs = known.binary_search_by_key(source, |known| known.source).ok().map(|index| known[index]);
            if stored.has_expired(now) || theirs.is_some_and(|theirs| theirs.age_ms <= summary.age_ms) {
                return None;
            }
            let has_changed = theirs.is_none_or(|theirs| theirs.digest != summary.digest);
            Some(Relayed { summary, report: has_changed.then(|| stored.report.clone()) })
        };
        self.reports.iter().filter_map(relay).collect()
    }

    fn report_with(&self, node: NodeId) -> Option<&StoredReport> {
        self.reports.get(&self.source_of(node)?)
    }

    /// Notes that the report of `source` no longer vouches for a disk.
    fn note_missing(&mut self, node: NodeId, source: NodeId) {
        if let Some(disk) = self.disks.get_mut(&node)
            && disk.source == Some(source)
        {
            disk.source = None;
            self.liveness.set_running_incarnation(node, None);
            self.missing.push(node);
        }
    }
}

impl StoredReport {
    fn has_expired(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.made_at) >= REPORT_AGE_MAX
    }

    fn summary(&self, source: NodeId, now: Instant) -> Summary {
        Summary { source, digest: self.digest, age_ms: age_ms(self.made_at, now) }
    }
}
