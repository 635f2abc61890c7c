//! Keeps the table `move_queue` in step with the versions.
//! Cost: a version of the class `STANDARD` that was never moved reads and writes nothing here.
//! Invariant: a version has exactly one row while it has a ticket or a restored copy, and none otherwise.

use onggi_types::format::Level;

use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::key::BucketSpace;
use crate::lifecycle::{LifecycleRecord, VersionPosition};
use crate::object::{Content, VersionKind, VersionRecord, references};
use crate::storage_class::StorageClass;
use crate::transition::{MoveRecord, Tiering, TieringGoal};
use crate::view::KeyRange;

/// The `due` of a restore. Rows sort by `due`, so a restore never waits behind other moves.
pub(super) const DUE_RESTORE: u64 = 0;
/// The `due` of every other move. Greater values are the times at which restored copies expire.
pub(super) const DUE_MOVE: u64 = 1;

/// Returns the first part of the version's key in the queue, or `None` if it has no row.
pub(crate) fn due(record: &VersionRecord) -> Option<u64> {
    match (record.goal(), record.is_queued()) {
        (TieringGoal::Restoring { .. } | TieringGoal::RestoringForGood, true) => Some(DUE_RESTORE),
        (_, true) => Some(DUE_MOVE),
        (TieringGoal::Restored { expires_ms }, false) => Some(expires_ms.max(DUE_MOVE + 1)),
        (_, false) => None,
    }
}

/// Returns the rows of the versions that have a ticket.
pub(crate) fn waiting_rows(space: BucketSpace) -> KeyRange {
    KeyRange { from: space.moves_due_at(DUE_RESTORE).from, to: space.moves_due_at(DUE_MOVE).to }
}

/// Returns whether the version has bytes that can be moved now. Inline payloads stay with their records.
fn has_blobs(record: &VersionRecord) -> bool {
    let VersionKind::Object(object) = &record.kind else { return false };
    matches!(object.content, Content::Blob { .. } | Content::Parts { .. })
}

impl BucketDraft<'_, '_> {
    /// Changes the tiering of a version, and its row. The caller stores the record.
    pub(super) fn update_tiering(&mut self, key: &str, record: &mut VersionRecord, change: impl FnOnce(&mut Tiering)) {
        self.delete_queue_row(key, record);
        let mut tiering = record.tiering.take().unwrap_or_default();
        change(&mut tiering);
        record.tiering = (*tiering != Tiering::default()).then_some(tiering);
        if let Some(due) = due(record) {
            let row = MoveRecord { class: record.options.storage_class, target: record.target_class() };
            self.draft.put(self.space.queued_move(due, key, record.version), &row);
        }
    }

    /// Queues a version with a new ticket. The caller stores the record.
    pub(super) fn queue_move(&mut self, key: &str, record: &mut VersionRecord, goal: TieringGoal) {
        let ticket = Some(self.draft.next_clock());
        self.update_tiering(key, record, |tiering| {
            tiering.ticket = ticket;
            tiering.goal = goal;
        });
    }

    /// Returns the tiering of the version that the command writes, and references its archived content. Call it before
    /// the name's old version is released, which may be the source.
    pub(crate) fn new_tiering(&mut self) -> Result<Option<Box<Tiering>>> {
        let Some(archived) = self.draft.shared_tiering.archived.take() else { return Ok(None) };
        references::add_reference(self.draft, self.space.owner, &archived)?;
        Ok(Some(Box::new(Tiering { archived: Some(archived), ..Tiering::default() })))
    }

    /// Queues a version if its bytes may not lie where they belong, because it is new in this key range, has got other
    /// bytes, or the tiers have changed. Returns whether it did. The caller stores the record.
    pub(crate) fn queue_if_tiered(&mut self, key: &str, record: &mut VersionRecord) -> bool {
        let is_tiered = record.may_be_tiered() || self.draft.shared_tiering.may_be_tiered;
        let is_needed = (is_tiered && has_blobs(record)) || due(record).is_some();
        if !is_needed || self.draft.level < Level(4) {
            return false;
        }
        let goal = record.goal();
        self.queue_move(key, record, goal);
        true
    }

    /// Begins the transition of a version that has just got this position, if a rule asks for that at once. The caller
    /// stores the record.
    pub(crate) fn transition_at_once(
        &mut self,
        key: &str,
        record: &mut VersionRecord,
        position: VersionPosition,
    ) -> Result<()> {
        if !self.record.has_immediate_transitions {
            return Ok(());
        }
        let rules: LifecycleRecord = self.draft.get(&self.space.lifecycle())?.unwrap_or_default();
        if let Some(class) = rules.due_class(key, record, position, self.draft.earliest_ms) {
            self.queue_move(key, record, TieringGoal::Transition { class });
        }
        Ok(())
    }

    /// Deletes the row of a version that is removed, and releases its archived content.
    pub(crate) fn forget_tiering(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        self.delete_queue_row(key, record);
        match (record.archived(), &record.kind) {
            (Some(archived), VersionKind::Object(object)) => {
                references::release(self.draft, self.space.owner, archived, object.bytes)
            }
            _ => Ok(()),
        }
    }

    /// Returns the class of a replica until its sender names another one.
    pub(crate) fn class_of_new_replica(&self, kind: &VersionKind) -> StorageClass {
        match kind {
            VersionKind::Object(_) => self.record.default_class,
            VersionKind::DeleteMarker => StorageClass::Standard,
        }
    }

    pub(crate) fn delete_queue_row(&mut self, key: &str, record: &VersionRecord) {
        if let Some(due) = due(record) {
            self.draft.delete(self.space.queued_move(due, key, record.version));
        }
    }
}
