//! Reports where entries are now, and which of them changed, for the synchronisation with another region.
//! Cost: `entry_location` is linear in the depth.

use crate::error::{Error, ErrorKind, Result};
use crate::field::Field;
use crate::id::EntryId;
use crate::key::{TreeKey, TreeSpace};
use crate::tree::command::{At, NewFile, SeenEntry};
use crate::tree::query::find::find;
use crate::tree::query::list::page;
use crate::tree::{
    ChangeRecord, EntryKind, EntryName, EntryRecord, NameRecord, PlaceRecord, TrashRecord, VacatedRecord,
};
use crate::view::{MetadataView, record};

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every entry that is asked for is live")]
pub enum EntryLocation {
    #[tag(1)]
    Live(LiveEntry),
    /// The entry itself was deleted, and can be restored.
    #[tag(2)]
    Trashed { seq: u64 },
    /// The entry is in this folder, which is in the trash or below a folder that is.
    #[tag(3)]
    Buried { parent: EntryId },
    /// The entry was permanently deleted.
    #[tag(4)]
    Gone,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct LiveEntry {
    pub entry: EntryId,
    pub parent: EntryId,
    pub name: EntryName,
    /// The seq of its own last change, not of changes below it.
    pub changed_seq: u64,
    pub item: LiveItem,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every entry is a file")]
pub enum LiveItem {
    #[tag(1)]
    Folder { subtree_seq: u64 },
    /// The newest revision.
    #[tag(2)]
    File { rev: u64, bytes: u64, file: NewFile },
}

impl LiveEntry {
    pub fn seen(&self) -> SeenEntry {
        SeenEntry { entry: self.entry, changed_seq: self.changed_seq }
    }

    pub fn is_folder(&self) -> bool {
        matches!(self.item, LiveItem::Folder { .. })
    }

    /// Returns the revision of a file's head, or 0 for a folder.
    pub fn rev(&self) -> u64 {
        match self.item {
            LiveItem::File { rev, .. } => rev,
            LiveItem::Folder { .. } => 0,
        }
    }

    /// Returns whether both are folders, or files with the same contents.
    pub fn has_same_contents(&self, other: &Self) -> bool {
        match (&self.item, &other.item) {
            (LiveItem::Folder { .. }, LiveItem::Folder { .. }) => true,
            (LiveItem::File { bytes, file, .. }, LiveItem::File { bytes: other_bytes, file: other, .. }) => {
                let is_same = if file.content_hash.is_some() && other.content_hash.is_some() {
                    file.content_hash == other.content_hash
                } else {
                    file.etag == other.etag
                };
                is_same && bytes == other_bytes
            }
            _ => false,
        }
    }
}

/// The meaning of a row of the feed.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum FeedEvent {
    #[tag(1)]
    Changed(EntryId),
    /// The last entry that left this place. The rows of earlier ones are gone.
    #[tag(2)]
    Left { entry: EntryId, parent: EntryId, key: String },
}

pub fn entry_location(view: &dyn MetadataView, space: TreeSpace, entry: EntryId) -> Result<EntryLocation> {
    if let Some(found) = find(view, space, &At::Entry(entry))? {
        return Ok(EntryLocation::Live(live(found.route.folder(), found.name, found.record)));
    }
    let seq = match record(view, &space.place(entry))? {
        Some(PlaceRecord::Trashed { seq }) => seq,
        Some(PlaceRecord::Live { parent, .. }) => return Ok(EntryLocation::Buried { parent }),
        None => return Ok(EntryLocation::Gone),
    };
    let item: Option<TrashRecord> = record(view, &space.trash(seq))?;
    Ok(if item.is_some_and(|item| !item.purging) { EntryLocation::Trashed { seq } } else { EntryLocation::Gone })
}

pub fn live(parent: EntryId, name: EntryName, record: EntryRecord) -> LiveEntry {
    let item = match record.kind {
        EntryKind::Folder(folder) => LiveItem::Folder { subtree_seq: folder.subtree_seq },
        EntryKind::File(file) => {
            let head = file.head;
            let file = NewFile {
                etag: head.etag,
                checksum: head.checksum,
                content_hash: head.content_hash,
                headers: head.headers,
                tags: head.tags,
                client_modified_ms: head.client_modified_ms,
            };
            LiveItem::File { rev: head.rev, bytes: head.bytes, file }
        }
    };
    LiveEntry { entry: record.id, parent, name, changed_seq: record.changed_seq, item }
}

/// Returns the entry that has a folded name in a folder.
pub fn occupant(view: &dyn MetadataView, space: TreeSpace, parent: EntryId, key: &str) -> Result<Option<EntryId>> {
    let Some(NameRecord { name, is_folder }) = record(view, &space.name(parent, key))? else {
        return Ok(None);
    };
    let found: Option<EntryRecord> = record(view, &space.entry(parent, &name, is_folder))?;
    Ok(found.map(|found| found.id))
}

/// Reads at most `limit` rows of the feed after `after`. Also returns the seq of the last one, if there may be more.
pub fn feed_events(
    view: &dyn MetadataView,
    space: TreeSpace,
    after: u64,
    limit: usize,
) -> Result<(Vec<FeedEvent>, Option<u64>)> {
    let range = space.changes().starting_at(space.change(after.saturating_add(1)));
    let rows = page::<ChangeRecord>(view, &range, limit)?;
    let mut events = Vec::new();
    let mut last = None;
    let is_truncated = rows.len() == limit;
    for (key, row) in rows {
        let TreeKey::Change { seq } = key else {
            return Err(Error::new(ErrorKind::Corrupt, format!("unexpected key in the feed: {key:?}")));
        };
        last = is_truncated.then_some(seq);
        events.extend(match row {
            ChangeRecord::Entry(entry) => Some(FeedEvent::Changed(entry)),
            ChangeRecord::Vacated { parent, key } => {
                let vacated: Option<VacatedRecord> = record(view, &space.vacated(parent, &key))?;
                vacated.map(|vacated| FeedEvent::Left { entry: vacated.entry, parent, key })
            }
        });
    }
    Ok((events, last))
}
