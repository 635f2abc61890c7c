//! Writes and trims the change feed, whose rows tell cursors what changed.
//! Cost: trimming reads `TRIMMED_MAX` rows at most, and passes each row of an entry once.
//! Invariant: an entry has one row, for its own last change, and a vacated place has one row, the newest. From format
//! level 3 on, the row of a file is also in `file_change`.

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::outcome::Outcome;
use crate::tree::apply::draft::{LocatedEntry, TreeDraft};
use crate::tree::{
    ChangeRecord, EntryKind, EntryRecord, FeedTrimRecord, FormerPlace, StampRecord, VacatedRecord, query,
};

/// Limit of vacated places that one command forgets, and of the rows that it reads to find them.
const TRIMMED_MAX: u32 = 10_000;

/// Forgets vacated places and stamps from before a time. The rows of entries stay: each entry has only one.
pub(crate) fn trim(tree: &mut TreeDraft<'_, '_>, before_ms: u64, limit: u32) -> Decision<Outcome> {
    let limit = limit.min(TRIMMED_MAX) as usize;
    let is_incremental = tree.bucket.draft.level >= Level(3);
    let rows_max = if is_incremental { TRIMMED_MAX as usize } else { usize::MAX };
    let oldest = query::vacated_places(tree.bucket.draft.view(), tree.space, limit, rows_max)?;
    let mut more = oldest.places.len() == limit || oldest.is_truncated;
    let mut seq = oldest.read_through;
    for (parent, key, vacated) in oldest.places {
        if vacated.time_ms >= before_ms {
            (more, seq) = (false, vacated.seq - 1);
            break;
        }
        tree.bucket.draft.delete(tree.space.vacated(parent, &key));
        tree.bucket.draft.delete(tree.space.change(vacated.seq));
        tree.record.feed_floor = vacated.seq;
    }
    let mut stamp_floor =
        tree.bucket.draft.get::<FeedTrimRecord>(&tree.space.feed_trim())?.unwrap_or_default().stamp_floor;
    let stamps = query::expired_stamps(tree.bucket.draft.view(), tree.space, before_ms, limit)?;
    more |= !stamps.is_empty() && stamps.len() == limit;
    for expired in stamps {
        tree.bucket.draft.delete(tree.space.stamp(expired));
        stamp_floor = expired;
    }
    if is_incremental {
        tree.bucket.draft.put(tree.space.feed_trim(), &FeedTrimRecord { seq, stamp_floor });
    }
    tree.trim_moments(before_ms, limit)?;
    Ok(Outcome::Purged { more })
}

impl TreeDraft<'_, '_> {
    /// Stamps the seq that the command has reached.
    pub(super) fn note_stamp(&mut self) {
        let draft = &mut *self.bucket.draft;
        if draft.level >= Level(4) {
            let random_bits = u128::from_be_bytes(draft.request.0) as u64;
            let record = StampRecord { stamp: random_bits, time_ms: draft.time_ms };
            draft.put(self.space.stamp(self.record.seq), &record);
        }
    }

    fn next_seq(&mut self) -> u64 {
        self.record.seq += 1;
        self.record.seq
    }

    /// Gives the entry a new seq, and replaces its row in the feed.
    pub(crate) fn note_change(&mut self, record: &mut EntryRecord) -> Result<()> {
        self.forget_change(record)?;
        record.changed_seq = self.next_seq();
        if let EntryKind::Folder(folder) = &mut record.kind {
            folder.subtree_seq = record.changed_seq;
        }
        self.bucket.draft.put(self.space.change(record.changed_seq), &ChangeRecord::Entry(record.id));
        if self.has_file_change(record) {
            self.bucket.draft.put(self.space.file_change(record.changed_seq), &ChangeRecord::Entry(record.id));
        }
        Ok(())
    }

    fn has_file_change(&self, record: &EntryRecord) -> bool {
        self.bucket.draft.level >= Level(3) && !record.is_folder()
    }

    /// Deletes the entry's row. An entry that arrived with a folder has none; the row at its seq names another entry
    /// and stays.
    pub(crate) fn forget_change(&mut self, record: &EntryRecord) -> Result<()> {
        let key = self.space.change(record.changed_seq);
        if self.bucket.draft.get(&key)? == Some(ChangeRecord::Entry(record.id)) {
            self.bucket.draft.delete(key);
            if self.has_file_change(record) {
                self.bucket.draft.delete(self.space.file_change(record.changed_seq));
            }
        }
        Ok(())
    }

    /// Records in the feed that the entry has left its place. Returns the seq of the row.
    pub(crate) fn vacate(&mut self, found: &LocatedEntry) -> Result<u64> {
        let parent = found.route.folder();
        let folded = &found.name.key;
        let vacated_key = self.space.vacated(parent, folded);
        if let Some(before) = self.bucket.draft.get::<VacatedRecord>(&vacated_key)? {
            self.bucket.draft.delete(self.space.change(before.seq));
        }
        let seq = self.next_seq();
        let vacated = VacatedRecord {
            seq,
            time_ms: self.time_ms(),
            entry: found.record.id,
            name: found.name.name.clone(),
            was_folder: found.record.is_folder(),
            by: Some(self.author.clone()),
        };
        self.bucket.draft.put(vacated_key, &vacated);
        self.record_former_place(found.record.id, FormerPlace::Folder { parent, name: found.name.clone() }, seq)?;
        self.bucket.draft.put(self.space.change(seq), &ChangeRecord::Vacated { parent, key: folded.clone() });
        Ok(seq)
    }

    /// Returns the record of the last entry that left this place.
    pub(crate) fn last_vacated(&self, parent: EntryId, folded: &str) -> Result<Option<VacatedRecord>> {
        self.bucket.draft.get(&self.space.vacated(parent, folded))
    }
}
