//! Decides where the new contents of a file go, and writes them there. It implements the table of write modes in
//! docs/files/api.md. Equal contents are never a conflict.

use crate::apply::Decision;
use crate::error::Result;
use crate::object::{self, Content};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::{LocatedEntry, Route, TreeDraft, changed, unchanged};
use crate::tree::apply::save::{self, DisplacedFile};
use crate::tree::apply::trash::{free_name, root_exists};
use crate::tree::command::{AutoRename, NewFile, PutFile, WriteMode};
use crate::tree::{EntryKind, EntryName, EntryRecord, FileRecord, PlaceRecord, RevisionReason, RevisionRecord};

pub(crate) enum Target {
    /// The file already has these contents.
    Unchanged(LocatedEntry),
    Write(FileSlot),
}

#[expect(clippy::large_enum_variant, reason = "it lives for one decision")]
pub(crate) enum FileSlot {
    /// A new revision of this file.
    Existing(LocatedEntry),
    Free(Route, EntryName),
}

/// The properties of a write that decide its target.
pub(crate) struct WriteIntent<'c> {
    pub(crate) path: &'c [EntryName],
    pub(crate) mode: &'c WriteMode,
    pub(crate) rename: Option<&'c AutoRename>,
    pub(crate) bytes: u64,
    pub(crate) content_hash: Option<[u8; 32]>,
}

pub(crate) fn put_file(tree: &mut TreeDraft<'_, '_>, put: &PutFile) -> Decision<Outcome> {
    let intent = WriteIntent {
        path: &put.path,
        mode: &put.mode,
        rename: put.rename.as_ref(),
        bytes: put.content.bytes,
        content_hash: put.file.content_hash,
    };
    let slot = match find(tree, &intent)? {
        Target::Unchanged(found) => return Ok(unchanged(found)),
        Target::Write(slot) => slot,
    };
    object::references::add_first_reference(tree.bucket.draft, tree.space.0.owner, &put.content)?;
    let revision = tree.revision(&put.file, put.content.content.clone(), put.content.bytes);
    Ok(changed(tree.write_file(slot, revision)?))
}

pub(crate) fn find(tree: &mut TreeDraft<'_, '_>, intent: &WriteIntent<'_>) -> Decision<Target> {
    let Some((name, parents)) = intent.path.split_last() else {
        return Err(root_exists());
    };
    let route = tree.ensure_folders(parents)?;
    let Some(found) = tree.child(&route, name)? else {
        match intent.mode {
            WriteMode::Add | WriteMode::Overwrite => {}
            WriteMode::Update { .. } => return Err(Refusal::NoSuchEntry.into()),
            WriteMode::Replace(condition) => object::apply::check_condition(condition, None)?,
        }
        return Ok(Target::Write(FileSlot::Free(route, name.clone())));
    };

    let exists = Refusal::EntryExists { entry: found.record.id, is_folder: found.record.is_folder() };
    let refusal = match (&found.record.kind, intent.mode) {
        (EntryKind::Folder(_), WriteMode::Replace(_)) => return Err(Refusal::NotAFile.into()),
        (EntryKind::Folder(_), _) => exists,
        (EntryKind::File(file), WriteMode::Replace(condition)) => {
            object::apply::check_condition(condition, Some(&file.head.etag))?;
            return Ok(Target::Write(FileSlot::Existing(found)));
        }
        (EntryKind::File(file), _) if has_same_content(&file.head, intent) => return Ok(Target::Unchanged(found)),
        (EntryKind::File(_), WriteMode::Overwrite) => return Ok(Target::Write(FileSlot::Existing(found))),
        (EntryKind::File(file), WriteMode::Update { rev }) if file.head.rev == *rev => {
            return Ok(Target::Write(FileSlot::Existing(found)));
        }
        (EntryKind::File(file), WriteMode::Update { .. }) => Refusal::StaleRevision { head: file.head.rev },
        (EntryKind::File(_), WriteMode::Add) => exists,
    };
    let name = free_name(tree, &route, intent.rename)?.ok_or(refusal)?;
    Ok(Target::Write(FileSlot::Free(route, name)))
}

fn has_same_content(head: &RevisionRecord, intent: &WriteIntent<'_>) -> bool {
    head.content_hash.is_some() && head.content_hash == intent.content_hash && head.bytes == intent.bytes
}

impl TreeDraft<'_, '_> {
    /// Returns a new revision. Its `rev` is set when it is written, to the seq of that change.
    pub(crate) fn revision(&self, file: &NewFile, content: Content, bytes: u64) -> RevisionRecord {
        RevisionRecord {
            rev: 0,
            bytes,
            content,
            etag: file.etag,
            checksum: file.checksum.clone(),
            content_hash: file.content_hash,
            headers: file.headers.clone(),
            tags: file.tags.clone(),
            modified_ms: self.time_ms(),
            client_modified_ms: file.client_modified_ms,
            author: self.author.clone(),
            origin: RevisionReason::Upload.into(),
            keep: false,
            label: String::new(),
        }
    }

    /// Writes contents that already have their reference.
    pub(crate) fn write_file(&mut self, slot: FileSlot, mut revision: RevisionRecord) -> Decision<LocatedEntry> {
        self.bucket.change.versions += 1;
        self.bucket.change.bytes += crate::bucket::draft::signed(revision.bytes);
        match slot {
            FileSlot::Existing(found) => self.write_revision(found, revision),
            FileSlot::Free(route, name) => match self.predecessor(&route, &name)? {
                Some(displaced) => {
                    let found = save::restore_displaced_file(self, displaced, &route, &name)?;
                    if self.detects_saves {
                        save::keep_private(&found, &mut revision);
                    }
                    self.write_revision(found, revision)
                }
                None => self.new_file(&route, &name, revision),
            },
        }
    }

    pub(crate) fn new_file(
        &mut self,
        route: &Route,
        name: &EntryName,
        mut revision: RevisionRecord,
    ) -> Decision<LocatedEntry> {
        revision.rev = self.record.seq + 1;
        let record = EntryRecord {
            id: self.next_entry(),
            created_ms: self.time_ms(),
            changed_seq: 0,
            kind: EntryKind::File(FileRecord { head: revision, revisions: 0, revision_bytes: 0 }),
        };
        self.bucket.change.objects += 1;
        self.attach_entry(route, name, record, None)
    }

    /// Makes the revision the head; the old head becomes an older revision.
    pub(crate) fn write_revision(
        &mut self,
        mut found: LocatedEntry,
        mut revision: RevisionRecord,
    ) -> Decision<LocatedEntry> {
        let before = found.record.totals();
        let EntryKind::File(file) = &mut found.record.kind else {
            return Err(Refusal::NotAFile.into());
        };
        revision.rev = self.record.seq + 1;
        let old = std::mem::replace(&mut file.head, revision);
        file.revisions += 1;
        file.revision_bytes += old.bytes;
        self.bucket.draft.put(self.space.revision(found.record.id, old.rev), &old);
        self.update(&mut found, before)?;
        Ok(found)
    }

    /// Returns the file that an upload to this free name continues: one that is being saved, or the last one deleted
    /// here.
    fn predecessor(&self, route: &Route, name: &EntryName) -> Result<Option<DisplacedFile>> {
        if let Some(displaced) = save::find_displaced_file(self, route, name, false)? {
            return Ok(Some(displaced));
        }
        let Some(last) = self.last_vacated(route.folder(), &name.key)? else {
            return Ok(None);
        };
        let Some(PlaceRecord::Trashed { seq }) = self.bucket.draft.get(&self.space.place(last.entry))? else {
            return Ok(None);
        };
        let Some(item) = self.trash_item(seq)? else {
            return Ok(None);
        };
        let was_deleted_here = item.parent == route.folder() && item.name.key == name.key;
        if !was_deleted_here || item.purging || item.entry.is_folder() || !save::may_continue(self, &item)? {
            return Ok(None);
        }
        Ok(Some(DisplacedFile::Trashed(item)))
    }
}
