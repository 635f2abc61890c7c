//! The brake on mass deletion: a device that deletes most of a tree is blocked until the owner decides
//! (docs/files/sharing.md). This module decides which deletes count, and how many are too many.
//! Invariant: at most `DEVICES_MAX` devices are remembered. A new device evicts the one that deleted longest ago, and a
//! blocked device only if all are blocked.

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::apply::leftovers::trash_or_delete;
use crate::tree::apply::trash::deletable;
use crate::tree::command::{At, Brake};
use crate::tree::{DeviceDeletes, query};

const DEVICES_MAX: usize = 16;
/// Deletes within this time are counted together.
const WINDOW_MS: u64 = 60_000;

pub(crate) fn delete(
    tree: &mut TreeDraft<'_, '_>,
    at: &At,
    expected_rev: Option<u64>,
    brake: Brake,
) -> Decision<Outcome> {
    let found = deletable(tree, at, expected_rev)?;
    let mut deletes = current_window(tree)?;
    if deletes.held_ms.is_some() {
        return Err(Refusal::DeviceHeld.into());
    }
    let time_ms = tree.time_ms();
    if deletes.allowed_until_ms > time_ms {
        return trash_or_delete(tree, found);
    }
    deletes.count(query::entry_count(&found.record));
    if deletes.exceeds(brake) {
        deletes.held_ms = Some(time_ms);
        remember(tree, deletes)?;
        return Ok(Outcome::DeviceHeld);
    }
    remember(tree, deletes)?;
    trash_or_delete(tree, found)
}

/// Refuses a device that is blocked, and counts nothing.
pub(super) fn check_not_held(tree: &TreeDraft<'_, '_>) -> Decision<()> {
    if current_window(tree)?.held_ms.is_some() { Err(Refusal::DeviceHeld.into()) } else { Ok(()) }
}

pub(crate) fn release(tree: &mut TreeDraft<'_, '_>, device: &str, allowed_until_ms: u64) -> Decision<Outcome> {
    let mut brake = query::brake(tree.bucket.draft.view(), tree.space)?;
    let known = brake.devices.iter_mut().find(|known| known.device == device).ok_or(Refusal::NoSuchDevice)?;
    *known = DeviceDeletes { allowed_until_ms, ..new_window(tree, device)? };
    tree.bucket.draft.put(tree.space.brake(), &brake);
    Ok(Outcome::Done)
}

/// Returns the deletes of the author's device in its current window, or an empty count if a new window begins.
fn current_window(tree: &TreeDraft<'_, '_>) -> Result<DeviceDeletes> {
    let fresh_window = new_window(tree, &tree.author.device)?;
    let known = query::brake(tree.bucket.draft.view(), tree.space)?.devices;
    let known = known.into_iter().find(|known| known.device == tree.author.device);
    Ok(match known {
        Some(known) if known.held_ms.is_some() || tree.bucket.draft.earliest_ms < known.since_ms + WINDOW_MS => known,
        Some(known) => DeviceDeletes { allowed_until_ms: known.allowed_until_ms, ..fresh_window },
        None => fresh_window,
    })
}

fn new_window(tree: &TreeDraft<'_, '_>, device: &str) -> Result<DeviceDeletes> {
    let root = query::find(tree.bucket.draft.view(), tree.space, &At::Entry(EntryId::ROOT))?;
    let totals = root.and_then(|root| root.record.folder().map(|folder| folder.totals)).unwrap_or_default();
    Ok(DeviceDeletes {
        device: device.to_owned(),
        since_ms: tree.bucket.draft.earliest_ms,
        since_seq: tree.record.seq,
        deletes: 0,
        entries: 0,
        largest: 0,
        of_entries: totals.files + totals.folders,
        held_ms: None,
        allowed_until_ms: 0,
    })
}

fn remember(tree: &mut TreeDraft<'_, '_>, deletes: DeviceDeletes) -> Result<()> {
    let mut brake = query::brake(tree.bucket.draft.view(), tree.space)?;
    brake.devices.retain(|known| known.device != deletes.device);
    if brake.devices.len() >= DEVICES_MAX {
        let oldest = brake.devices.iter().position(|known| known.held_ms.is_none()).unwrap_or(0);
        brake.devices.remove(oldest);
    }
    brake.devices.push(deletes);
    tree.bucket.draft.put(tree.space.brake(), &brake);
    Ok(())
}

impl DeviceDeletes {
    fn count(&mut self, entries: u64) {
        self.deletes += 1;
        self.entries += entries;
        self.largest = self.largest.max(entries);
    }

    /// Returns whether the deletes exceed the brake's limits. The largest delete does not count, because a person may
    /// have deleted one folder on purpose, and it is one item of the trash.
    fn exceeds(&self, brake: Brake) -> bool {
        let counted = self.entries - self.largest;
        counted > brake.entries && counted.saturating_mul(100) > self.of_entries.saturating_mul(brake.percent)
    }
}
