//! Records and limits of comments on files, and who may change which (docs/internals/file-tree.md). `apply::member`
//! decides who is a member, and the comment service finds mentions in a text.
//! Cost: posting reads the keys of the author's other comments on the file, `PER_AUTHOR_MAX` at most.
//! Invariant: only `store` and `remove` write comments, so tokens, counts and bytes equal a full scan. So do the
//! mentions, except those that were notified before format level 4.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{EntryId, UserId};
use crate::key::{TreeKey, TreeSpace};
use crate::outcome::{Outcome, Refusal};
use crate::tree::MemberRole;
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::At;
use crate::tree::query::SharedFolder;
use crate::tree::query::list::{page, tree_key};
use crate::view::{KeyRange, MetadataView, first_keys, record};

pub(crate) const PER_FILE_MAX: u64 = 1_000;
/// The most comments that one author may write on one file, so that nobody alone can use up the file's limit.
pub(crate) const PER_AUTHOR_MAX: usize = 250;
/// The most MiB of comments that one author can store in one tree. Comments do not count against the owner's quota.
pub(crate) const AUTHOR_MEBIBYTES_MAX: u64 = 16;
/// The bytes that a comment counts in addition to its text.
const OVERHEAD_BYTES: u64 = 256;
/// The most people whom one comment notifies, over all its edits.
pub const MENTIONS_MAX: usize = 20;
/// The format level from which a user's mentions can be listed.
const MENTIONS_LEVEL: Level = Level(4);

#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("comment record")]
pub struct CommentRecord {
    /// The comment's number, which counts from 1 within the file and is never reused.
    pub number: u64,
    pub author: UserId,
    /// Identifies the request that posted it.
    pub token: [u8; 16],
    pub created_ms: u64,
    pub edited_ms: Option<u64>,
    pub text: String,
    /// The users who were notified that the comment mentions them.
    pub notified: Vec<UserId>,
}

impl CommentRecord {
    pub(crate) fn counted_bytes(&self) -> u64 {
        OVERHEAD_BYTES + self.text.len() as u64
    }
}

/// The comment that a request has posted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("comment token record")]
pub struct CommentTokenRecord {
    pub number: u64,
}

/// The number of comments on one file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("comment count record")]
pub struct CommentCountRecord {
    pub count: u64,
    pub last_number: u64,
}

/// The counted bytes of one author's comments, in the whole tree and its trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("comment bytes record")]
pub struct CommentBytesRecord {
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum CommentChange {
    /// Changes nothing if the author has a comment with this token on the file.
    #[tag(1)]
    PostComment { token: [u8; 16], text: String },
    #[tag(2)]
    EditComment { number: u64, text: String },
    #[tag(3)]
    DeleteComment { number: u64 },
    #[tag(4)]
    NoteNotified { number: u64, users: Vec<UserId> },
}

// ---- queries ----

/// Returns the comments of a file with numbers above `after`, oldest first.
pub fn comments(
    view: &dyn MetadataView,
    space: TreeSpace,
    file: EntryId,
    after: u64,
    limit: usize,
) -> Result<Vec<CommentRecord>> {
    let range = space.comments_of(file).after(space.comment(file, after));
    Ok(page::<CommentRecord>(view, &range, limit)?.into_iter().map(|(_, comment)| comment).collect())
}

pub fn comment(view: &dyn MetadataView, space: TreeSpace, file: EntryId, number: u64) -> Result<Option<CommentRecord>> {
    record(view, &space.comment(file, number))
}

/// Returns the number of comments for those of the files that have any. It skips from one file with comments to the
/// next, so files without comments cost next to nothing.
pub fn counts(view: &dyn MetadataView, space: TreeSpace, files: &BTreeSet<EntryId>) -> Result<BTreeMap<EntryId, u64>> {
    let mut counts = BTreeMap::new();
    let mut next = files.first();
    while let Some(from) = next {
        let range = KeyRange { from: space.comment_count(*from), to: space.comment_count(EntryId(u64::MAX)) };
        let row = page::<CommentCountRecord>(view, &range, 1)?.pop();
        let Some((TreeKey::CommentCount(file), CommentCountRecord { count, .. })) = row else { break };
        if count > 0 && files.contains(&file) {
            counts.insert(file, count);
        }
        next = files.range(EntryId(file.0 + 1)..).next();
    }
    Ok(counts)
}

/// A comment that has notified a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mention {
    /// When the comment was posted.
    pub time_ms: u64,
    pub file: EntryId,
    pub number: u64,
}

/// Returns the mentions of a user that follow `after`: newest first, and then by file and number. Their files may be in
/// the trash, or hidden from the user.
pub fn mentions(
    view: &dyn MetadataView,
    space: TreeSpace,
    user: UserId,
    after: Option<Mention>,
    limit: usize,
) -> Result<Vec<Mention>> {
    let mut range = space.mentions_of(user);
    if let Some(Mention { time_ms, file, number }) = after {
        range = range.after(space.mention(user, time_ms, file, number));
    }
    let mut mentions = Vec::new();
    for key in first_keys(view, &range, limit)? {
        if let TreeKey::Mention { time_ms, file, number, .. } = tree_key(&key)? {
            mentions.push(Mention { time_ms, file, number });
        }
    }
    Ok(mentions)
}

pub(crate) fn has_any(tree: &TreeDraft<'_, '_>, file: EntryId) -> Result<bool> {
    Ok(count_of(tree, file)?.count > 0)
}

fn count_of(tree: &TreeDraft<'_, '_>, file: EntryId) -> Result<CommentCountRecord> {
    Ok(tree.bucket.draft.get::<CommentCountRecord>(&tree.space.comment_count(file))?.unwrap_or_default())
}

fn bytes_of(tree: &TreeDraft<'_, '_>, author: UserId) -> Result<u64> {
    Ok(tree.bucket.draft.get::<CommentBytesRecord>(&tree.space.comment_bytes(author))?.unwrap_or_default().bytes)
}

// ---- changes ----

/// Checks that a member may make this change. Members of every role comment on the files that they see. Only owners and
/// managers delete the comments of others.
pub(crate) fn authorize_member(
    tree: &TreeDraft<'_, '_>,
    folder: &SharedFolder,
    file: EntryId,
    change: &CommentChange,
) -> Decision<()> {
    folder.find(tree.bucket.draft.view(), &At::Entry(file))?.ok_or(Refusal::NoSuchEntry)?;
    if let CommentChange::DeleteComment { number } = change
        && folder.member().role != MemberRole::Manager
    {
        own_comment(tree, file, *number)?;
    }
    Ok(())
}

pub(crate) fn decide(tree: &mut TreeDraft<'_, '_>, file: EntryId, change: &CommentChange) -> Decision<Outcome> {
    if tree.find(&At::Entry(file))?.record.is_folder() {
        return Err(Refusal::NotAFile.into());
    }
    let number = match change {
        CommentChange::PostComment { token, text } => post(tree, file, token, text)?,
        CommentChange::EditComment { number, text } => {
            let old = own_comment(tree, file, *number)?;
            if old.text != *text {
                check_author_bytes(tree, text.len().saturating_sub(old.text.len()) as u64)?;
                let edited = CommentRecord { text: text.clone(), edited_ms: Some(tree.time_ms()), ..old };
                store(tree, file, &edited)?;
            }
            *number
        }
        CommentChange::DeleteComment { number } => {
            let old = stored(tree, file, *number)?;
            remove(tree, file, &old)?;
            *number
        }
        CommentChange::NoteNotified { number, users } => {
            let mut noted = own_comment(tree, file, *number)?;
            for user in users {
                if noted.notified.len() < MENTIONS_MAX && !noted.notified.contains(user) {
                    noted.notified.push(*user);
                }
            }
            store(tree, file, &noted)?;
            *number
        }
    };
    Ok(Outcome::Commented { number })
}

fn post(tree: &mut TreeDraft<'_, '_>, file: EntryId, token: &[u8; 16], text: &str) -> Decision<u64> {
    let author = tree.author.user;
    if let Some(posted) = tree.bucket.draft.get::<CommentTokenRecord>(&tree.space.comment_token(file, author, token))? {
        return Ok(posted.number);
    }
    let CommentCountRecord { count, last_number } = count_of(tree, file)?;
    if count >= PER_FILE_MAX {
        return Err(Refusal::TooManyComments { max: PER_FILE_MAX }.into());
    }
    let own_comments = first_keys(tree.bucket.draft.view(), &tree.space.comment_tokens(file, author), PER_AUTHOR_MAX)?;
    if own_comments.len() >= PER_AUTHOR_MAX {
        return Err(Refusal::TooManyOwnComments { max: PER_AUTHOR_MAX as u64 }.into());
    }
    let new = CommentRecord {
        number: last_number + 1,
        author,
        token: *token,
        created_ms: tree.time_ms(),
        edited_ms: None,
        text: text.to_owned(),
        notified: Vec::new(),
    };
    check_author_bytes(tree, new.counted_bytes())?;
    store(tree, file, &new)?;
    Ok(new.number)
}

fn check_author_bytes(tree: &TreeDraft<'_, '_>, more_bytes: u64) -> Decision<()> {
    if more_bytes > 0 && bytes_of(tree, tree.author.user)? + more_bytes > (AUTHOR_MEBIBYTES_MAX << 20) {
        return Err(Refusal::CommentsTooLarge { mebibytes: AUTHOR_MEBIBYTES_MAX }.into());
    }
    Ok(())
}

fn stored(tree: &TreeDraft<'_, '_>, file: EntryId, number: u64) -> Decision<CommentRecord> {
    Ok(comment(tree.bucket.draft.view(), tree.space, file, number)?.ok_or(Refusal::NoSuchComment)?)
}

/// Returns a comment. Refused unless the command's author wrote it.
fn own_comment(tree: &TreeDraft<'_, '_>, file: EntryId, number: u64) -> Decision<CommentRecord> {
    let found = stored(tree, file, number)?;
    if found.author != tree.author.user {
        return Err(Refusal::NotYourComment.into());
    }
    Ok(found)
}

/// Writes a comment as it is, in place of the one with its number. It checks no limit and no right.
pub(crate) fn store(tree: &mut TreeDraft<'_, '_>, file: EntryId, new: &CommentRecord) -> Result<()> {
    let space = tree.space;
    let number = new.number;
    if let Some(old) = comment(tree.bucket.draft.view(), space, file, number)? {
        remove(tree, file, &old)?;
    }
    let before = count_of(tree, file)?;
    let bytes = bytes_of(tree, new.author)? + new.counted_bytes();
    let count = CommentCountRecord { count: before.count + 1, last_number: before.last_number.max(number) };
    let draft = &mut *tree.bucket.draft;
    draft.put(space.comment(file, number), new);
    draft.put(space.comment_token(file, new.author, &new.token), &CommentTokenRecord { number });
    draft.put(space.comment_count(file), &count);
    draft.put(space.comment_bytes(new.author), &CommentBytesRecord { bytes });
    if draft.level >= MENTIONS_LEVEL {
        for user in &new.notified {
            draft.put_mark(space.mention(*user, new.created_ms, file, number));
        }
    }
    Ok(())
}

fn remove(tree: &mut TreeDraft<'_, '_>, file: EntryId, old: &CommentRecord) -> Result<()> {
    let before = count_of(tree, file)?;
    let bytes = bytes_of(tree, old.author)?.saturating_sub(old.counted_bytes());
    let space = tree.space;
    let draft = &mut *tree.bucket.draft;
    draft.delete(space.comment(file, old.number));
    draft.delete(space.comment_token(file, old.author, &old.token));
    for user in &old.notified {
        draft.delete_if_present(space.mention(*user, old.created_ms, file, old.number))?;
    }
    draft.put(space.comment_count(file), &CommentCountRecord { count: before.count.saturating_sub(1), ..before });
    match bytes {
        0 => draft.delete(space.comment_bytes(old.author)),
        _ => draft.put(space.comment_bytes(old.author), &CommentBytesRecord { bytes }),
    }
    Ok(())
}

/// Removes comments of a file that is deleted permanently. Each uses up one of `rows_left`. Returns true if no comment
/// is left.
pub(crate) fn forget_some(tree: &mut TreeDraft<'_, '_>, file: EntryId, rows_left: &mut usize) -> Result<bool> {
    let key = tree.space.comment_count(file);
    if !tree.bucket.draft.exists(&key)? {
        return Ok(true);
    }
    let oldest = comments(tree.bucket.draft.view(), tree.space, file, 0, *rows_left)?;
    *rows_left -= oldest.len();
    for old in &oldest {
        remove(tree, file, old)?;
    }
    let is_done = !has_any(tree, file)?;
    if is_done {
        tree.bucket.draft.delete(key);
    }
    Ok(is_done)
}

/// Removes all comments of a file, which are `PER_FILE_MAX` at most.
pub(crate) fn forget(tree: &mut TreeDraft<'_, '_>, file: EntryId) -> Result<()> {
    let mut rows_left = usize::MAX;
    forget_some(tree, file, &mut rows_left).map(drop)
}
