//! Rewind restores a folder to its state at a given time, in steps, for as long as one request may take
//! (docs/files/sharing.md). This module runs the loop over the steps, and the cluster's `apply` performs each step.
//!
//! Invariant: a rewind may stop after any step. Continuing it and starting it again lead to the same result.

use std::time::Duration;

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::{Outcome, Refusal, RewindCounts, Rewound};
use onggi_cluster::metadata::tree::command::{At, Brake, Rewind, RewindCursor, TreeChange};
use onggi_cluster::metadata::tree::query::Preview;
use onggi_cluster::metadata::tree::{self, DeviceDeletes};
use tokio::time::Instant;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::error::{Error, Result};

/// The number of entries that one step examines, which takes some tens of milliseconds.
const STEP_ENTRIES: u32 = 200;

/// The most passes over the folder. An entry that was moved aside to make room gets its place in the next pass. A third
/// pass has never been needed.
const PASSES_MAX: u32 = 4;

/// How long one call works before it returns a position from which to continue.
const CALL_TIME: Duration = Duration::from_secs(20);

/// Where a rewind continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RewindPosition {
    /// Number of completed passes.
    pub passes: u32,
    /// Whether the current pass has changed something.
    pub has_changed: bool,
    pub cursor: Option<RewindCursor>,
    /// For a preview: entries that will have left the folders that are removed. For a rewind: entries that the current
    /// pass leaves where they are, because their paths would exceed a limit.
    pub leaving: u64,
}

impl RewindPosition {
    /// Returns the counts that `step` adds, and the position from which the rewind continues.
    fn advance(self, step: Rewound, too_long_paths: u64) -> RewindProgress {
        // Entries that are lost permanently are only counted once.
        let mut counts = if self.passes == 0 { step.counts } else { RewindCounts { lost: 0, ..step.counts } };
        let has_changed = self.has_changed || counts.changes() > 0;
        let leaving = self.leaving.saturating_add(too_long_paths);
        let passes = self.passes.saturating_add(1);
        let next = match step.next {
            Some(cursor) => Some(Self { has_changed, cursor: Some(cursor), leaving, ..self }),
            None if has_changed && passes < PASSES_MAX => Some(Self { passes, ..Self::default() }),
            None => {
                // Only the last pass knows which entries stay. The number is capped, because it has passed through the
                // client's cursor.
                counts.lost += leaving.min(u64::from(u32::MAX));
                None
            }
        };
        RewindProgress { counts, next }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RewindProgress {
    /// Counts of this call.
    pub counts: RewindCounts,
    /// `None` if the rewind is complete.
    pub next: Option<RewindPosition>,
}

impl DriveService {
    /// Returns what a rewind of `folder` would do.
    pub async fn preview_rewind(
        &self,
        actor: &Actor,
        folder: At,
        to_ms: u64,
        from: RewindPosition,
    ) -> Result<RewindProgress> {
        let folder = self.folder(actor, folder).await?;
        let deadline = Instant::now() + CALL_TIME;
        let mut position = from;
        let mut counts = RewindCounts::default();
        while Instant::now() < deadline {
            let rewind = Rewind { folder, to_ms, cursor: position.cursor, limit: STEP_ENTRIES };
            let step = self.read(actor, move |view, tree| tree::query::preview(view, tree, &rewind)).await?;
            let Preview { counts: mut step_counts, leaving, next } = step.map_err(Error::Refused)?;
            position.leaving = position.leaving.saturating_add(leaving);
            let left = position.leaving.min(step_counts.removed);
            step_counts.removed -= left;
            position.leaving -= left;
            counts.add(step_counts);
            position.cursor = next;
            if next.is_none() {
                return Ok(RewindProgress { counts, next: None });
            }
        }
        Ok(RewindProgress { counts, next: Some(position) })
    }

    pub async fn rewind(&self, actor: &Actor, folder: At, to_ms: u64, from: RewindPosition) -> Result<RewindProgress> {
        let folder = self.folder(actor, folder).await?;
        let deadline = Instant::now() + CALL_TIME;
        let mut position = from;
        let mut counts = RewindCounts::default();
        while Instant::now() < deadline {
            let rewind = Rewind { folder, to_ms, cursor: position.cursor, limit: STEP_ENTRIES };
            let step = match self.change(actor, TreeChange::Rewind(rewind)).await? {
                Outcome::Rewound(step) => position.advance(step, 0),
                Outcome::RewoundPartly { step, overlong: too_long_paths } => position.advance(step, too_long_paths),
                outcome => return Err(Error::unexpected(outcome)),
            };
            counts.add(step.counts);
            let Some(next) = step.next else { return Ok(RewindProgress { counts, next: None }) };
            position = next;
        }
        Ok(RewindProgress { counts, next: Some(position) })
    }

    async fn folder(&self, actor: &Actor, at: At) -> Result<EntryId> {
        let record = self.entry(actor, at).await?.record;
        record.folder().ok_or(Error::Refused(Refusal::NotAFolder))?;
        Ok(record.id)
    }
}

// Mass deletion: devices that are blocked because they deleted most of a drive, and the owner's decision about them
// (docs/files/sharing.md). The limits are defined here, and the cluster's `apply` enforces them.

/// A device is blocked if its deletions within a minute exceed both limits, not counting its largest deletion.
pub const BRAKE: Brake = Brake { entries: 1_000, percent: 50 };

/// How long the deletions of a device are not counted after the owner allowed them.
const ALLOWED_MS: u64 = 3_600_000;

/// The number of trash items per read.
const TRASH_PAGE: usize = 500;

/// Maximum duration of one call.
const UNDO_TIME: Duration = Duration::from_secs(20);

/// Number of restored entries, and whether there are more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UndoProgress {
    pub entries: u64,
    pub has_more: bool,
}

impl DriveService {
    pub async fn held_devices(&self, actor: &Actor) -> Result<Vec<DeviceDeletes>> {
        let devices = self.read(actor, |view, tree| tree::query::brake(view, tree)).await?.devices;
        Ok(devices.into_iter().filter(|device| device.held_ms.is_some()).collect())
    }

    /// Releases the device. Its deletions are not counted for an hour.
    pub async fn allow_deletes(&self, actor: &Actor, device: String) -> Result<()> {
        self.held_device(actor, &device).await?;
        self.release_device(actor, device, self.metadata.latest_time().unix_ms + ALLOWED_MS).await
    }

    /// Restores what the device deleted since the start of the minute in which it was blocked, and then releases the
    /// device.
    pub async fn undo_deletes(&self, actor: &Actor, device: String) -> Result<UndoProgress> {
        let since_seq = self.held_device(actor, &device).await?.since_seq;
        let deadline = Instant::now() + UNDO_TIME;
        let mut entries = 0;
        let mut before = None;
        // Newest first, so that a folder is restored before the entries that were deleted from it earlier.
        loop {
            let items = self.trash(actor, before, TRASH_PAGE).await?;
            before = items.last().map(|last| last.seq);
            let is_last = before.is_none_or(|before| before <= since_seq);
            for item in items.into_iter().filter(|item| item.seq > since_seq && item.by.device == device) {
                if Instant::now() >= deadline {
                    return Ok(UndoProgress { entries, has_more: true });
                }
                let totals = item.entry.totals();
                match self.restore_item(actor, &item, None).await {
                    Ok(_) => entries += totals.files + totals.folders,
                    // It was restored or purged in the meantime, or its folder is gone, so it stays in the trash.
                    Err(Error::Refused(Refusal::NoSuchTrashItem | Refusal::ParentGone)) => {}
                    Err(error) => return Err(error),
                }
            }
            if is_last {
                self.release_device(actor, device, 0).await?;
                return Ok(UndoProgress { entries, has_more: false });
            }
        }
    }

    async fn held_device(&self, actor: &Actor, device: &str) -> Result<DeviceDeletes> {
        let held = self.held_devices(actor).await?;
        held.into_iter().find(|held| held.device == device).ok_or(Error::Refused(Refusal::NoSuchDevice))
    }

    async fn release_device(&self, actor: &Actor, device: String, allowed_until_ms: u64) -> Result<()> {
        self.change(actor, TreeChange::ReleaseDevice { device, allowed_until_ms }).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overlong_path_is_lost_only_if_the_last_pass_leaves_it() {
        let pass = |moved| Rewound { counts: RewindCounts { moved, lost: 5, ..RewindCounts::default() }, next: None };
        let first = RewindPosition::default().advance(pass(1), 2);
        assert_eq!(first.counts.lost, 5);
        let last = first.next.unwrap().advance(pass(0), 1);
        assert_eq!((last.counts.lost, last.next), (1, None));
    }
}
