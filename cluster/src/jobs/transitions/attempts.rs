//! Remembers which versions are being moved, and when a move that has failed may be tried again.
//!
//! Invariant: a version that cannot be read pauses only itself. A tier that is down or full pauses only the moves between
//! the same two classes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Result;
use crate::id::VersionId;
use crate::jobs::transitions::mover::Task;
use crate::metadata::key::BucketSpace;
use crate::metadata::transition::MoveRecord;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
/// The longest pause of all moves between two classes.
const ROUTE_PAUSE_MAX: Duration = Duration::from_secs(15);
/// The longest pause of one version. It is longer than that of its route, so that other versions are tried in between.
const VERSION_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest pause of a version whose bytes are missing or damaged.
const DAMAGED_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The most pauses of versions that are remembered.
const PAUSED_MAX: usize = 10_000;

type Version = (BucketSpace, VersionId);

#[derive(Clone, Copy)]
struct Pause {
    length: Duration,
    until: Instant,
}

impl Pause {
    /// Returns the pause after a failure. Failures during a pause belong to attempts from before it, and do not count.
    fn after(previous: Option<Self>, length_max: Duration, now: Instant) -> Self {
        let length = match previous {
            Some(previous) if now < previous.until => return previous,
            Some(previous) => (previous.length * 2).min(length_max),
            None => PAUSE_FIRST,
        };
        Self { length, until: now + length }
    }
}

#[derive(Default)]
pub(super) struct Attempts {
    running: BTreeSet<Version>,
    versions: BTreeMap<Version, Pause>,
    routes: BTreeMap<MoveRecord, Pause>,
}

impl Attempts {
    pub(super) fn may_begin(&self, task: &Task, now: Instant) -> bool {
        let version = (task.space, task.row.version);
        let mut pauses = self.versions.get(&version).into_iter().chain(self.routes.get(&task.row.route));
        !self.running.contains(&version) && pauses.all(|pause| pause.until <= now)
    }

    /// Notes that the task runs, unless it may not begin.
    pub(super) fn begin(&mut self, task: &Task, now: Instant) -> bool {
        self.may_begin(task, now) && self.running.insert((task.space, task.row.version))
    }

    pub(super) fn end(&mut self, task: &Task, result: Result<()>, now: Instant) {
        let version = (task.space, task.row.version);
        let route = task.row.route;
        self.running.remove(&version);
        let previous = self.versions.remove(&version);
        let Err(error) = result else {
            self.routes.remove(&route);
            return;
        };
        let is_damaged = error.kind().is_loss();
        let is_known = if is_damaged { previous.is_some() } else { self.routes.contains_key(&route) };
        if !is_known {
            tracing::warn!(
                %error,
                bucket = task.space.bucket.0,
                version = %task.row.version,
                class = %route.target,
                "could not move the bytes of a version to its storage class; it is tried again"
            );
        }
        if !is_damaged {
            self.routes.insert(route, Pause::after(self.routes.get(&route).copied(), ROUTE_PAUSE_MAX, now));
        }
        if self.versions.len() == PAUSED_MAX {
            self.versions.pop_first();
        }
        let length_max = if is_damaged { DAMAGED_PAUSE_MAX } else { VERSION_PAUSE_MAX };
        self.versions.insert(version, Pause::after(previous, length_max, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Error, ErrorKind};
    use crate::id::{BucketId, OwnerKey};
    use crate::metadata::storage_class::StorageClass;
    use crate::metadata::transition::query::{Lane, QueueRow};

    fn task(number: u64, target: StorageClass) -> Task {
        let route = MoveRecord { class: target, target };
        let row = QueueRow { due: 1, key: String::new(), version: VersionId::new(number, 0), route };
        Task { space: BucketSpace::new(OwnerKey(1), BucketId(1)), lane: Lane::Moves, row }
    }

    #[test]
    fn a_failure_pauses_only_what_it_concerns() {
        let tasks =
            [task(1, StorageClass::GLACIER), task(2, StorageClass::GLACIER), task(3, StorageClass::STANDARD_IA)];
        let now = Instant::now();
        for (kind, expected) in
            [(ErrorKind::Corrupt, [false, true, true]), (ErrorKind::Unavailable, [false, false, true])]
        {
            let mut attempts = Attempts::default();
            assert!(attempts.begin(&tasks[0], now) && !attempts.begin(&tasks[0], now));
            attempts.end(&tasks[0], Err(Error::new(kind, "planted")), now);
            assert_eq!(tasks.each_ref().map(|task| attempts.may_begin(task, now)), expected);
            assert!(tasks.iter().all(|task| attempts.may_begin(task, now + PAUSE_FIRST)));
        }
    }
}
