//! Attachments are the records, keyed by entry id, that move with a folder when it is transferred. A further kind needs
//! a variant, a table in `attachments`, and an arm in each function here. Purging an entry must delete its attachments,
//! because that is how a failed transfer is undone.

use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{EntryId, UserId};
use crate::key::{TreeKey, TreeSpace};
use crate::tree::MemberRecord;
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::TreeChange;
use crate::tree::comments::{self, CommentRecord};
use crate::tree::dav::{DavProperty, DavRecord};
use crate::tree::query::list::tree_key;
use crate::view::{Cursor, KeyRange, MetadataView};

#[derive(Clone, Debug, PartialEq, Field)]
pub enum Attachment {
    #[tag(1)]
    Member { user: UserId, member: MemberRecord },
    #[tag(2)]
    Properties(Vec<DavProperty>),
    #[tag(3)]
    Comment(CommentRecord),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AttachmentPage {
    pub attachments: Vec<(EntryId, Attachment)>,
    /// The key at which the next page begins.
    pub next: Option<Vec<u8>>,
}

/// Returns a page of the attachments of the whole tree. The first page begins at the empty key.
pub fn attachments(view: &dyn MetadataView, space: TreeSpace, from: &[u8], limit: usize) -> Result<AttachmentPage> {
    let first = EntryId::NONE;
    let last = EntryId(u64::MAX);
    // In the order of their keys.
    let tables = [
        KeyRange { from: space.members_of(first).from, to: space.members_of(last).to },
        KeyRange { from: space.dav(first), to: space.dav(last) },
        KeyRange { from: space.comments_of(first).from, to: space.comments_of(last).to },
    ];
    let mut page = AttachmentPage::default();
    for table in tables {
        let mut cursor = Cursor::new(view, table.starting_at(from.to_vec()));
        while let Some((key, value)) = cursor.peek()? {
            if page.attachments.len() == limit {
                page.next = Some(key.to_vec());
                return Ok(page);
            }
            page.attachments.extend(parse_row(tree_key(key)?, value)?);
            cursor.advance();
        }
    }
    Ok(page)
}

fn parse_row(key: TreeKey, value: &[u8]) -> Result<Option<(EntryId, Attachment)>> {
    Ok(match key {
        TreeKey::Member { folder, user } => {
            Some((folder, Attachment::Member { user, member: MemberRecord::from_bytes(value)? }))
        }
        TreeKey::Dav(entry) => Some((entry, Attachment::Properties(DavRecord::from_bytes(value)?.properties))),
        TreeKey::Comment { file, .. } => Some((file, Attachment::Comment(CommentRecord::from_bytes(value)?))),
        _ => None,
    })
}

/// Stores an attachment in the target's tree. Repeating it must change nothing.
pub(crate) fn attach(tree: &mut TreeDraft<'_, '_>, entry: EntryId, attachment: &Attachment) -> Result<()> {
    match attachment {
        Attachment::Member { user, member } => tree.bucket.draft.put(tree.space.member(entry, *user), member),
        Attachment::Properties(properties) => {
            let record = DavRecord { step: 1, properties: properties.clone(), locks: Vec::new() };
            tree.bucket.draft.put(tree.space.dav(entry), &record);
        }
        Attachment::Comment(comment) => comments::store(tree, entry, comment)?,
    }
    Ok(())
}

/// Returns the entry whose attachments a change writes, so that a seal can refuse the change.
pub(crate) fn written_by(change: &TreeChange) -> Option<EntryId> {
    match change {
        TreeChange::SetMember { folder, .. } | TreeChange::RemoveMember { folder, .. } => Some(*folder),
        TreeChange::SetDav { entry, .. } | TreeChange::Comment { file: entry, .. } => Some(*entry),
        _ => None,
    }
}
