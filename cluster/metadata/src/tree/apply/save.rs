//! Detects a safe save, in which a program replaces a file by way of temporary and backup names, so that the file keeps
//! its entry (docs/internals/file-tree.md). It decides which moves, copies and uploads continue an earlier file. The
//! names are in `helper_files`.
//! Cost: a save reads up to `LINKS_MAX` links, because links have no index by entry.
//! Invariant: a save loses no contents, and moves no link or member from one entry to another.

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::error::Result;
use crate::id::EntryId;
use crate::object;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::copy::copy_revision;
use crate::tree::apply::draft::{LocatedEntry, Route, TreeDraft, changed};
use crate::tree::apply::leftovers::delete_permanently;
use crate::tree::apply::trash::root_exists;
use crate::tree::command::{At, SaveFile, WriteMode};
use crate::tree::helper_files::{has_other_extension, is_backup_of, is_draft_of, is_helper, is_random, is_temporary};
use crate::tree::{Author, EntryName, PlaceRecord, RevisionRecord, TrashRecord, comments, dav, query};

/// The longest time for which a save leaves the file's name vacant.
const VACANT_MS_MAX: u64 = 5 * 60_000;
/// The greatest age of a temporary file.
pub(super) const DRAFT_MS_MAX: u64 = 60 * 60_000;
/// The most revisions of a temporary file. Some clients upload a file several times while a program writes it.
const DRAFT_REVISIONS_MAX: usize = 16;
const LINKS_MAX: usize = 1_000;

/// Where a file is that has just left its name.
pub(crate) enum DisplacedFile {
    Trashed(TrashRecord),
    /// The file was renamed to a backup name.
    Renamed(LocatedEntry),
}

pub(crate) fn save(tree: &mut TreeDraft<'_, '_>, save: &SaveFile) -> Decision<Outcome> {
    let from = tree.find(&At::Entry(save.from))?;
    let head = head_of(&from)?;
    if save.rev.is_some_and(|rev| rev != head.rev) {
        return Err(Refusal::StaleRevision { head: head.rev }.into());
    }
    let (name, parents) = save.to.split_last().ok_or_else(root_exists)?;
    let route = tree.ensure_folders(parents)?;
    let saved = match tree.child(&route, name)? {
        None => save_to_vacated_name(tree, &from, &route, name, save.is_move)?,
        Some(file) => save_over_file(tree, &from, file, save)?,
    };
    Ok(changed(saved.ok_or(Refusal::PreconditionFailed)?))
}

fn save_over_file(
    tree: &mut TreeDraft<'_, '_>,
    from: &LocatedEntry,
    file: LocatedEntry,
    save: &SaveFile,
) -> Decision<Option<LocatedEntry>> {
    let head = head_of(&file)?;
    match &save.mode {
        WriteMode::Add => return Err(Refusal::EntryExists { entry: file.record.id, is_folder: false }.into()),
        WriteMode::Update { rev } if *rev != head.rev => return Err(Refusal::StaleRevision { head: head.rev }.into()),
        WriteMode::Replace(condition) => object::apply::check_condition(condition, Some(&head.etag))?,
        WriteMode::Update { .. } | WriteMode::Overwrite => {}
    }
    if from.record.id == file.record.id {
        return Err(Refusal::IntoItself.into());
    }
    let has_draft_name = is_named_as_draft(from, &file.name);
    // Unless `from` has a temporary name, replacing its own backup or a younger file is a plain rename.
    let may_be_draft = if has_draft_name {
        !is_temporary(&file.name.name)
    } else {
        from.record.id > file.record.id && !is_backup_of(&file.name.name, &from.name.name)
    };
    if save.is_move && !(may_be_draft && is_fresh_draft(tree, from, has_draft_name)?) {
        return Ok(None);
    }
    take_contents(tree, from, file, save.is_move).map(Some)
}

/// Moves or copies `from` to a free name, if that is the end of a save. Otherwise it changes nothing.
pub(crate) fn save_to_vacated_name(
    tree: &mut TreeDraft<'_, '_>,
    from: &LocatedEntry,
    route: &Route,
    name: &EntryName,
    is_move: bool,
) -> Decision<Option<LocatedEntry>> {
    let has_draft_name = is_named_as_draft(from, name);
    if from.record.is_folder() || !(has_draft_name || is_move && may_be_named_as_draft(&from.name.name, &name.name)) {
        return Ok(None);
    }
    let Some(displaced) = find_displaced_file(tree, route, name, true)? else { return Ok(None) };
    let id = match &displaced {
        DisplacedFile::Trashed(item) => item.entry.id,
        DisplacedFile::Renamed(file) => file.record.id,
    };
    if from.record.id == id || !has_draft_name && from.record.id < id || !is_fresh_draft(tree, from, has_draft_name)? {
        return Ok(None);
    }
    let file = restore_displaced_file(tree, displaced, route, name)?;
    take_contents(tree, from, file, is_move).map(Some)
}

/// Returns the file that the author has just moved away from a free name, in order to save it. A temporary file that
/// takes the name is a better sign of a save than an upload, so `has_draft` allows more backup names.
pub(crate) fn find_displaced_file(
    tree: &TreeDraft<'_, '_>,
    route: &Route,
    name: &EntryName,
    has_draft: bool,
) -> Result<Option<DisplacedFile>> {
    // A temporary name is used again for other files.
    if !tree.detects_saves || is_temporary(&name.name) {
        return Ok(None);
    }
    let view = tree.bucket.draft.view();
    let Some(last) = tree.last_vacated(route.folder(), &name.key)? else { return Ok(None) };
    if last.was_folder || !last.by.as_ref().is_some_and(|by| is_recent_by_author(tree, by, last.time_ms)) {
        return Ok(None);
    }
    let moves_since =
        query::former_places(view, tree.space, last.entry)?.iter().filter(|(seq, _)| *seq > last.seq).count();
    let is_backup_name = |folder: EntryId, backup: &str| {
        let has_random_part = is_random(backup, &name.name);
        let extension_differs = has_other_extension(backup, &name.name);
        let is_unusual =
            if has_draft { has_random_part || extension_differs } else { has_random_part && extension_differs };
        is_backup_of(backup, &name.name) || is_unusual && folder == route.folder()
    };
    if let Some(PlaceRecord::Trashed { seq }) = tree.bucket.draft.get(&tree.space.place(last.entry))? {
        let is_part_of_save = |item: &TrashRecord| {
            seq == last.seq
                || moves_since == 1 && item.by == tree.author && is_backup_name(item.parent, &item.name.name)
        };
        return Ok(tree
            .trash_item(seq)?
            .filter(|item| !item.purging && is_part_of_save(item))
            .map(DisplacedFile::Trashed));
    }
    let is_backup =
        |file: &LocatedEntry| is_backup_name(file.route.folder(), &file.name.name) || is_in_helper_folder(file);
    let file = query::find(view, tree.space, &At::Entry(last.entry))?;
    Ok(file.filter(|file| moves_since == 0 && is_backup(file)).map(DisplacedFile::Renamed))
}

/// Puts the file back under its name. A copy takes its backup name.
pub(crate) fn restore_displaced_file(
    tree: &mut TreeDraft<'_, '_>,
    displaced: DisplacedFile,
    route: &Route,
    name: &EntryName,
) -> Decision<LocatedEntry> {
    let record = match displaced {
        DisplacedFile::Trashed(item) => tree.leave_trash(item)?,
        DisplacedFile::Renamed(file) => {
            tree.vacate(&file)?;
            tree.detach_entry(&file)?;
            let head = head_of(&file)?;
            let client_modified_ms = Some(head.client_modified_ms.unwrap_or(head.modified_ms));
            let copy = RevisionRecord { client_modified_ms, ..copy_revision(tree, head.clone())? };
            // A refusal now would leave the program without its file.
            tree.bytes_beyond_quota += copy.bytes;
            tree.new_file(&file.route, &file.name, copy)?;
            file.record
        }
    };
    tree.attach_entry(route, name, record, None)
}

/// Returns whether an upload to the name of a deleted file may continue that file, although `find_displaced_file` did
/// not find it.
pub(crate) fn may_continue(tree: &TreeDraft<'_, '_>, item: &TrashRecord) -> Result<bool> {
    if tree.bucket.draft.level < Level(3) {
        return Ok(true);
    }
    Ok(match is_shared(tree, item.entry.id)? {
        Some(false) => !is_temporary(&item.name.name),
        Some(true) | None => is_recent_by_author(tree, &item.by, item.trashed_ms),
    })
}

fn is_recent_by_author(tree: &TreeDraft<'_, '_>, by: &Author, time_ms: u64) -> bool {
    *by == tree.author && tree.time_ms().saturating_sub(time_ms) <= VACANT_MS_MAX
}

fn is_named_as_draft(from: &LocatedEntry, name: &EntryName) -> bool {
    is_draft_of(&from.name.name, &name.name) || is_in_helper_folder(from)
}

/// Returns whether a name that no known program uses may be temporary. It excludes real renames, such as `log` to
/// `log.1` or `log~`.
fn may_be_named_as_draft(name: &str, file: &str) -> bool {
    (is_random(name, file) || has_other_extension(name, file)) && !file.starts_with(name) && !is_backup_of(file, name)
}

fn is_in_helper_folder(file: &LocatedEntry) -> bool {
    file.route.folders().iter().any(|folder| is_helper(&folder.name))
}

/// Returns whether the author has just written the file, and deleting its entry would lose nothing.
fn is_fresh_draft(tree: &TreeDraft<'_, '_>, file: &LocatedEntry, is_named_as_draft: bool) -> Result<bool> {
    let Some(record) = file.record.file() else { return Ok(false) };
    Ok(record.head.author.user == tree.author.user
        && tree.time_ms().saturating_sub(file.record.created_ms) <= DRAFT_MS_MAX
        && record.revisions <= DRAFT_REVISIONS_MAX as u64
        && (is_named_as_draft || record.revision_bytes == 0)
        && is_shared(tree, file.record.id)? != Some(true))
}

/// Returns whether the entry has members, comments or links, or `None` if the tree has too many links to check.
fn is_shared(tree: &TreeDraft<'_, '_>, entry: EntryId) -> Result<Option<bool>> {
    let view = tree.bucket.draft.view();
    if !query::members(view, tree.space, entry)?.is_empty() || comments::has_any(tree, entry)? {
        return Ok(Some(true));
    }
    let links = query::links(view, tree.space, None, LINKS_MAX)?;
    let has_link = links.iter().any(|link| link.entry == entry);
    Ok((has_link || links.len() < LINKS_MAX).then_some(has_link))
}

/// Writes the contents of `from` as a revision of `file`. A move brings its earlier revisions along, except the empty
/// ones with which Windows and macOS begin a file.
fn take_contents(
    tree: &mut TreeDraft<'_, '_>,
    from: &LocatedEntry,
    mut file: LocatedEntry,
    is_move: bool,
) -> Decision<LocatedEntry> {
    let mut revisions = vec![head_of(from)?.clone()];
    if is_move {
        let view = tree.bucket.draft.view();
        let earlier = query::revisions(view, tree.space, from.record.id, None, DRAFT_REVISIONS_MAX)?;
        revisions.extend(earlier.into_iter().filter(|revision| revision.bytes > 0));
    }
    let media_type = head_of(&file)?.headers.content_type.clone();
    for revision in revisions.into_iter().rev() {
        let mut next = copy_revision(tree, revision.clone())?;
        if is_move {
            next = RevisionRecord { modified_ms: next.modified_ms, ..revision };
            // The media type of a temporary file was guessed from its name.
            next.headers.content_type.clone_from(&media_type);
        }
        keep_private(&file, &mut next);
        file = tree.write_revision(file, next)?;
    }
    if is_move {
        dav::carry_over(tree, from.record.id, file.record.id)?;
        delete_permanently(tree, from.clone())?;
    }
    Ok(file)
}

/// Carries the `private` flag over to the next revision, because a program that knows nothing of permissions must not
/// make a private file readable for all. A client that knows permissions sends `private` or `executable` itself.
pub(crate) fn keep_private(file: &LocatedEntry, next: &mut RevisionRecord) {
    let Some(file) = file.record.file() else { return };
    let pairs = &mut next.headers.user_metadata;
    if !pairs.iter().any(|(name, _)| name == "private" || name == "executable") {
        pairs.extend(file.head.headers.user_metadata.iter().filter(|(name, _)| name == "private").cloned());
    }
}

fn head_of(file: &LocatedEntry) -> Decision<&RevisionRecord> {
    Ok(&file.record.file().ok_or(Refusal::NotAFile)?.head)
}
