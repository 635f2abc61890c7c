//! What WebDAV clients store besides files: properties of entries, and locks. The WebDAV API interprets them, and
//! writes a record only if it has not changed since it was read.
//! Cost: a page of `entries_with` reads up to `ROWS_MAX` records, if few are wanted.

use crate::apply::Decision;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::EntryId;
use crate::key::{TreeKey, TreeSpace};
use crate::limits::DAV_PROPERTIES_BYTES;
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::At;
use crate::tree::query::list::tree_key;
use crate::view::{Cursor, KeyRange, MetadataView, record};

/// Records that `entries_with` reads for one page.
const ROWS_MAX: usize = 5_000;

/// The WebDAV properties of an entry. The record is deleted when its entry is purged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("WebDAV record")]
pub struct DavRecord {
    /// Rises with each change.
    pub step: u64,
    pub properties: Vec<DavProperty>,
    /// The locks of the whole tree, stored in the record of its root. They belong to paths, not to entries.
    pub locks: Vec<DavLock>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DavProperty {
    pub namespace: String,
    pub name: String,
    /// XML that needs no declarations from outside.
    pub content: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DavLock {
    pub token: [u8; 16],
    pub path: String,
    /// Whether the lock includes everything below the path.
    pub is_deep: bool,
    pub is_shared: bool,
    /// XML, like the content of a property.
    pub owner: String,
    pub expires_ms: u64,
}

pub fn dav(view: &dyn MetadataView, tree: TreeSpace, entry: EntryId) -> Result<DavRecord> {
    Ok(record(view, &tree.dav(entry))?.unwrap_or_default())
}

/// Returns the entries from `from` on whose record is wanted, and where to continue. The entries may be in the trash.
pub fn entries_with(
    view: &dyn MetadataView,
    tree: TreeSpace,
    from: EntryId,
    limit: usize,
    is_wanted: impl Fn(&DavRecord) -> bool,
) -> Result<(Vec<EntryId>, Option<EntryId>)> {
    let range = KeyRange { from: tree.dav(from), to: tree.dav(EntryId(u64::MAX)) };
    let mut entries = Vec::new();
    let mut rows = 0;
    let mut cursor = Cursor::new(view, range);
    while let Some((key, value)) = cursor.peek()? {
        if let TreeKey::Dav(entry) = tree_key(key)? {
            if entries.len() == limit || rows == ROWS_MAX {
                return Ok((entries, Some(entry)));
            }
            entries.extend(is_wanted(&DavRecord::from_bytes(value)?).then_some(entry));
        }
        rows += 1;
        cursor.advance();
    }
    Ok((entries, None))
}

/// Replaces an entry's WebDAV record. Refused unless the `step` of `next` is one more than the stored one.
pub(crate) fn set(tree: &mut TreeDraft<'_, '_>, entry: EntryId, next: &DavRecord) -> Decision<Outcome> {
    tree.find(&At::Entry(entry))?;
    let stored = dav(tree.bucket.draft.view(), tree.space, entry)?;
    if next.step != stored.step + 1 {
        return Err(Refusal::PreconditionFailed.into());
    }
    tree.bucket.draft.put(tree.space.dav(entry), next);
    Ok(Outcome::Done)
}

/// Adds the properties of a temporary file to those of the file that it was saved as, unless they do not fit.
pub(crate) fn carry_over(tree: &mut TreeDraft<'_, '_>, from: EntryId, to: EntryId) -> Result<()> {
    let view = tree.bucket.draft.view();
    let added = dav(view, tree.space, from)?.properties;
    let mut record = dav(view, tree.space, to)?;
    if added.is_empty() {
        return Ok(());
    }
    record.properties.retain(|old| added.iter().all(|new| (&new.namespace, &new.name) != (&old.namespace, &old.name)));
    record.properties.extend(added);
    let bytes = record
        .properties
        .iter()
        .map(|property| property.namespace.len() + property.name.len() + property.content.len());
    if bytes.sum::<usize>() <= DAV_PROPERTIES_BYTES {
        record.step += 1;
        tree.bucket.draft.put(tree.space.dav(to), &record);
    }
    Ok(())
}

pub(crate) fn forget(tree: &mut TreeDraft<'_, '_>, entry: EntryId) -> Result<()> {
    tree.bucket.draft.delete_if_present(tree.space.dav(entry))
}
