//! Lists: the contents of a folder, the revisions of a file, the trash, sessions, links. Each page is one scan.
//! Cost: `session_parts`, `members` and `all_members` are linear in what they return.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{EntryId, LinkId, UploadId, UserId};
use crate::key::{self, BucketKey, Key, TreeKey, TreeSpace};
use crate::tree::{
    BrakeRecord, EntryName, EntryRecord, LinkRecord, MemberRecord, PlaceRecord, RevisionRecord, SessionPartRecord,
    SessionRecord, TrashRecord,
};
use crate::view::{Cursor, KeyRange, MetadataView, record};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct FolderPage {
    /// The entries, ordered by name in the byte order of S3 keys.
    pub entries: Vec<(String, EntryRecord)>,
    /// Where to continue; `None`: this page is the last.
    pub next: Option<String>,
}

/// Returns a page of a folder's entries. `after` is a value of `FolderPage::next`.
pub fn list_folder(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    after: Option<&str>,
    limit: usize,
) -> Result<FolderPage> {
    let mut range = space.entries_of(folder);
    if let Some(after) = after {
        range = range.starting_at([&space.entry(folder, after, false)[..], &[0]].concat());
    }
    let mut rows = page::<EntryRecord>(view, &range, limit.saturating_add(1))?;
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    let mut entries = Vec::with_capacity(rows.len());
    let mut last = None;
    for (key, record) in rows {
        let name = name_in_key(key)?;
        last = Some(name.clone());
        entries.push((name.trim_end_matches('/').to_owned(), record));
    }
    Ok(FolderPage { entries, next: if has_more { last } else { None } })
}

/// Returns the name in an entry's key, with the slash of a folder.
fn name_in_key(key: TreeKey) -> Result<String> {
    match key {
        TreeKey::Entry { name, .. } => Ok(name),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among entries: {other:?}"))),
    }
}

/// Returns the entry at a cursor over a folder, and its name with the slash of a folder.
pub(crate) fn entry_at(cursor: &mut Cursor<'_>) -> Result<Option<(String, EntryRecord)>> {
    match cursor.peek()? {
        Some((key, value)) => Ok(Some((name_in_key(tree_key(key)?)?, EntryRecord::from_bytes(value)?))),
        None => Ok(None),
    }
}

/// Returns the entries of a folder from the key `from` on, with their names, as given and folded.
pub(crate) fn named_children(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(EntryName, EntryRecord)>> {
    let rows = page::<EntryRecord>(view, &space.entries_of(folder).starting_at(from.to_vec()), limit)?;
    let mut children = Vec::with_capacity(rows.len());
    for (_, entry) in rows {
        match record(view, &space.place(entry.id))? {
            Some(PlaceRecord::Live { name, .. }) => children.push((name, entry)),
            _ => return Err(Error::new(ErrorKind::Corrupt, format!("entry {} has no place", entry.id.0))),
        }
    }
    Ok(children)
}

/// Returns a file's revisions except the head, newest first. With `before_rev`, it returns only those before it.
pub fn revisions(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: EntryId,
    before_rev: Option<u64>,
    limit: usize,
) -> Result<Vec<RevisionRecord>> {
    let mut range = space.revisions_of(entry);
    if let Some(before_rev) = before_rev {
        range = range.starting_at(space.revision(entry, before_rev.saturating_sub(1)));
        if before_rev == 0 {
            return Ok(Vec::new());
        }
    }
    Ok(page(view, &range, limit)?.into_iter().map(|(_, revision)| revision).collect())
}

/// Returns the revisions of all files except their heads, by file and then newest first, starting after `after`.
pub fn all_revisions(
    view: &dyn MetadataView,
    space: TreeSpace,
    after: Option<(EntryId, u64)>,
    limit: usize,
) -> Result<Vec<(EntryId, RevisionRecord)>> {
    let mut range = space.revisions();
    if let Some((entry, rev)) = after {
        range = range.starting_at([&space.revision(entry, rev)[..], &[0]].concat());
    }
    let rows = page::<RevisionRecord>(view, &range, limit)?;
    let with_entry = |(key, revision)| match key {
        TreeKey::Revision { entry, .. } => Ok((entry, revision)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among revisions: {other:?}"))),
    };
    rows.into_iter().map(with_entry).collect()
}

/// Returns the revision `rev` of `entry`, whether it is the head or an older one.
pub fn revision(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: &EntryRecord,
    rev: u64,
) -> Result<Option<RevisionRecord>> {
    match entry.file() {
        Some(file) if file.head.rev == rev => Ok(Some(file.head.clone())),
        Some(_) => record(view, &space.revision(entry.id, rev)),
        None => Ok(None),
    }
}

/// Returns items of the trash, newest first. With `before_seq`, it returns only those deleted before it.
pub fn trash(
    view: &dyn MetadataView,
    space: TreeSpace,
    before_seq: Option<u64>,
    limit: usize,
) -> Result<Vec<TrashRecord>> {
    let mut range = space.trashed();
    match before_seq {
        Some(0) => return Ok(Vec::new()),
        Some(before_seq) => range = range.starting_at(space.trash(before_seq - 1)),
        None => {}
    }
    Ok(page(view, &range, limit)?.into_iter().map(|(_, item)| item).collect())
}

pub fn trash_item(view: &dyn MetadataView, space: TreeSpace, seq: u64) -> Result<Option<TrashRecord>> {
    record(view, &space.trash(seq))
}

/// Returns the recent deletes of each device.
pub fn brake(view: &dyn MetadataView, space: TreeSpace) -> Result<BrakeRecord> {
    Ok(record(view, &space.brake())?.unwrap_or_default())
}

pub fn session(view: &dyn MetadataView, space: TreeSpace, session: UploadId) -> Result<Option<SessionRecord>> {
    record(view, &space.session(session))
}

/// Returns upload sessions, oldest first, starting after `after`.
pub fn sessions(
    view: &dyn MetadataView,
    space: TreeSpace,
    after: Option<UploadId>,
    limit: usize,
) -> Result<Vec<SessionRecord>> {
    let mut range = space.sessions();
    if let Some(after) = after {
        range = range.starting_at([&space.session(after)[..], &[0]].concat());
    }
    Ok(page(view, &range, limit)?.into_iter().map(|(_, session)| session).collect())
}

/// Returns the digests of the pieces of a concurrent session, by part number.
pub fn session_parts(
    view: &dyn MetadataView,
    space: TreeSpace,
    session: UploadId,
) -> Result<Vec<(u16, SessionPartRecord)>> {
    let rows = page::<SessionPartRecord>(view, &space.session_parts(session), usize::MAX)?;
    let numbered = |(key, record)| match key {
        TreeKey::SessionPart { part, .. } => Ok((part, record)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among parts of sessions: {other:?}"))),
    };
    rows.into_iter().map(numbered).collect()
}

pub(crate) fn session_part_keys(view: &dyn MetadataView, space: TreeSpace, session: UploadId) -> Result<Vec<Vec<u8>>> {
    let mut keys = Vec::new();
    view.scan(space.session_parts(session).bounds(), &mut |key, _| {
        keys.push(key.to_vec());
        ControlFlow::Continue(())
    })?;
    Ok(keys)
}

pub fn link(view: &dyn MetadataView, space: TreeSpace, link: LinkId) -> Result<Option<LinkRecord>> {
    record(view, &space.link(link))
}

/// Returns share links in the order of their ids, starting after `after`.
pub fn links(
    view: &dyn MetadataView,
    space: TreeSpace,
    after: Option<LinkId>,
    limit: usize,
) -> Result<Vec<LinkRecord>> {
    let mut range = space.links();
    if let Some(after) = after {
        range = range.starting_at([&space.link(after)[..], &[0]].concat());
    }
    Ok(page(view, &range, limit)?.into_iter().map(|(_, link)| link).collect())
}

/// Returns the membership of a user in a folder of this tree.
pub fn member(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    user: UserId,
) -> Result<Option<MemberRecord>> {
    record(view, &space.member(folder, user))
}

/// Returns the members of a folder, in the order of their numbers.
pub fn members(view: &dyn MetadataView, space: TreeSpace, folder: EntryId) -> Result<Vec<(UserId, MemberRecord)>> {
    let rows = page::<MemberRecord>(view, &space.members_of(folder), usize::MAX)?;
    let with_user = |(key, member)| match key {
        TreeKey::Member { user, .. } => Ok((user, member)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among members: {other:?}"))),
    };
    rows.into_iter().map(with_user).collect()
}

/// Returns the members of all folders and files of the tree, each with the entry.
pub fn all_members(view: &dyn MetadataView, space: TreeSpace) -> Result<Vec<(EntryId, UserId)>> {
    let range = KeyRange { from: space.members_of(EntryId(0)).from, to: space.members_of(EntryId(u64::MAX)).to };
    let pair = |(key, _)| match key {
        TreeKey::Member { folder, user } => Ok((folder, user)),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among members: {other:?}"))),
    };
    page::<MemberRecord>(view, &range, usize::MAX)?.into_iter().map(pair).collect()
}

/// Returns the first `limit` records of `range`, with their keys.
pub(crate) fn page<R: Record>(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<(TreeKey, R)>> {
    let mut rows: Vec<(Vec<u8>, onggi_types::error::Result<R>)> = Vec::new();
    if limit == 0 {
        return Ok(Vec::new());
    }
    view.scan(range.bounds(), &mut |key, value| {
        rows.push((key.to_vec(), R::from_bytes(value)));
        if rows.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    rows.into_iter().map(|(key, record)| Ok((tree_key(&key)?, record?))).collect()
}

pub(crate) fn tree_key(key: &[u8]) -> Result<TreeKey> {
    match key::parse(key)? {
        Key::Bucket(_, BucketKey::Tree(key)) => Ok(key),
        other => Err(key::out_of_place(&other)),
    }
}
