//! Records of a tree: its entries, their revisions, its feed, its trash, its upload sessions and share links
//! (docs/internals/file-tree.md).

pub(crate) mod apply;
pub mod command;
pub mod comments;
pub mod dav;
pub mod helper_files;
pub mod moves;
pub mod query;
pub mod shares_folder;
pub mod transfer;
pub mod twins;

use bytes::Bytes;

use crate::field::{Field, Record};
use crate::id::{EntryId, LinkId, UploadId, UserId};
use crate::object::{Checksum, Content, ETag, ObjectHeaders, Pairs};
use crate::tree::command::AutoRename;
use crate::tree::moves::OutgoingMove;
use crate::tree::transfer::{Departure, TransferRun};

#[derive(Clone, Debug, PartialEq, Record)]
#[record("tree record")]
pub struct TreeRecord {
    pub created_ms: u64,
    /// The last entry number given out.
    pub last_entry: u64,
    /// The seq of the last change, at which a new cursor begins.
    pub seq: u64,
    /// Rows of the feed up to this seq may have been deleted, so an older cursor has to start over.
    pub feed_floor: u64,
    /// Bytes that open sessions and uploads announced and have not sent yet, and that copies in progress have not
    /// copied yet.
    pub reserved_bytes: u64,
    pub trash: Totals,
    #[since(level = 3)]
    pub departure: Option<Departure>,
    #[since(level = 4)]
    pub moves: Vec<OutgoingMove>,
}

/// Totals of the contents of a folder, or of the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct Totals {
    pub files: u64,
    pub folders: u64,
    /// Bytes of the head revisions.
    pub bytes: u64,
    /// All revisions but the heads.
    pub revisions: u64,
    pub revision_bytes: u64,
}

/// How far the feed was searched for vacated places to forget. The rows of entries stay, and are not read again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Record)]
#[record("feed trim record")]
pub struct FeedTrimRecord {
    /// No row up to this seq is about a vacated place.
    pub seq: u64,
    /// The stamps up to this seq have been deleted.
    #[since(level = 4)]
    pub stamp_floor: u64,
}

/// The length of a path, with a slash before each name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct PathSize {
    pub names: u64,
    pub bytes: u64,
}

/// A cached upper bound of the paths in a folder, so that a move need not read them. A folder may lack this record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("path bound record")]
pub struct PathBoundRecord {
    /// No path below the folder is longer. The bound is not lowered when entries leave.
    pub below: PathSize,
    /// Set while the folder is measured: `below` holds only for the entries before this name, which has the slash of a
    /// folder.
    pub unmeasured_from: Option<String>,
}

/// A name as it was given (NFC), and folded. Names with equal folded forms are the same. The proposer folds them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct EntryName {
    pub name: String,
    pub key: String,
}

/// The names below the root, from the top down; empty for the root.
pub type TreePath = Vec<EntryName>;

/// An entry without its name, which is in its key.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("entry record")]
pub struct EntryRecord {
    pub id: EntryId,
    pub created_ms: u64,
    /// The seq of the entry's own last change. Entries below a folder that was moved, copied or restored as a whole
    /// keep an older seq.
    pub changed_seq: u64,
    pub kind: EntryKind,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every entry is a file")]
pub enum EntryKind {
    #[tag(1)]
    Folder(FolderRecord),
    #[tag(2)]
    File(FileRecord),
}

#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct FolderRecord {
    /// The greatest seq of a change of the folder or below it.
    pub subtree_seq: u64,
    /// Whether the folder's last change brought its contents along, because it was moved, copied or restored.
    pub arrived_whole: bool,
    pub totals: Totals,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct FileRecord {
    pub head: RevisionRecord,
    /// The number of revisions besides the head.
    pub revisions: u64,
    pub revision_bytes: u64,
}

/// One state of a file's contents.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("revision record")]
pub struct RevisionRecord {
    /// The seq of the commit that made it.
    pub rev: u64,
    pub bytes: u64,
    pub content: Content,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    /// SHA-256 of the SHA-256s of its 4 MiB blocks (Dropbox's `content_hash`). Unknown for parts that came through S3.
    pub content_hash: Option<[u8; 32]>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub modified_ms: u64,
    /// The time of the file on the client's own disk, as the client reports it.
    pub client_modified_ms: Option<u64>,
    pub author: Author,
    pub origin: RevisionOrigin,
    /// Whether the revision is exempt from the thinning of old revisions.
    pub keep: bool,
    pub label: String,
}

/// The user who made a change, and the device.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Author {
    pub user: UserId,
    /// The name that the device gives itself, such as "web" or "laptop"; empty if it gives none.
    pub device: String,
}

/// Where and why a revision was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RevisionOrigin {
    #[tag(of = reason)]
    ThisTree { reason: RevisionReason },
    /// The revision has come along with its file's history. `entry` and `rev` are those that it had in the tree where
    /// it was made, so that its WebDAV ETag stays the same.
    #[tag(4, level = 4 as OTHER_TREE_LEVEL)]
    OtherTree { reason: RevisionReason, entry: EntryId, rev: u64 },
}

impl RevisionOrigin {
    pub fn reason(self) -> RevisionReason {
        match self {
            Self::ThisTree { reason } | Self::OtherTree { reason, .. } => reason,
        }
    }
}

impl From<RevisionReason> for RevisionOrigin {
    fn from(reason: RevisionReason) -> Self {
        Self::ThisTree { reason }
    }
}

impl RevisionRecord {
    /// Returns the entry and the number that this revision of `file` had in the tree where it was made.
    pub fn first_numbers(&self, file: EntryId) -> (EntryId, u64) {
        match self.origin {
            RevisionOrigin::ThisTree { .. } => (file, self.rev),
            RevisionOrigin::OtherTree { entry, rev, .. } => (entry, rev),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RevisionReason {
    #[tag(1)]
    Upload,
    #[tag(2)]
    Copy,
    #[tag(3)]
    Restore,
}

/// The place of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("place record")]
pub enum PlaceRecord {
    #[tag(1)]
    Live { parent: EntryId, name: EntryName },
    /// The entry itself was deleted; entries below it are `Live` under it.
    #[tag(2)]
    Trashed { seq: u64 },
}

/// A place where an entry was, and until when.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("stood record")]
pub struct FormerPlaceRecord {
    pub until_ms: u64,
    pub place: FormerPlace,
    /// Who took the entry from this place.
    #[since(level = 4)]
    pub by: Option<Author>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum FormerPlace {
    #[tag(1)]
    Folder { parent: EntryId, name: EntryName },
    /// The entry itself was in the trash.
    #[tag(2)]
    Trash,
}

/// The counters of a tree before its first change in a span of time (`MomentRecord::SPAN_MS`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("moment record")]
pub struct MomentRecord {
    pub seq: u64,
    pub last_entry: u64,
}

impl MomentRecord {
    /// The number of a span is its first millisecond divided by this.
    pub const SPAN_MS: u64 = 600_000;
}

/// Identifies the state of a tree at one seq. A tree that goes back to an earlier state gives out its seqs again, but with
/// other stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("stamp record")]
pub struct StampRecord {
    /// Random bits of the command's request id.
    pub stamp: u64,
    pub time_ms: u64,
}

/// Recent deletes of devices (docs/files/sharing.md). The device that deleted last is at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("brake record")]
pub struct BrakeRecord {
    pub devices: Vec<DeviceDeletes>,
}

/// The deletes of one device in its current one-minute window.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DeviceDeletes {
    pub device: String,
    pub since_ms: u64,
    /// The tree's seq before the first of these deletes.
    pub since_seq: u64,
    pub deletes: u64,
    /// Entries that went to the trash, with those below them.
    pub entries: u64,
    /// The number of entries in the largest of the deletes.
    pub largest: u64,
    /// The number of entries that the tree had before the first of these deletes.
    pub of_entries: u64,
    /// Since when the device's deletes are blocked. They stay blocked until the owner decides.
    pub held_ms: Option<u64>,
    /// Until when the device's deletes are not counted, because the owner allowed them.
    pub allowed_until_ms: u64,
}

/// The entry that has a folded name in a folder.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("name record")]
pub struct NameRecord {
    pub name: String,
    pub is_folder: bool,
}

/// A row of the feed.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("change record")]
pub enum ChangeRecord {
    #[tag(1)]
    Entry(EntryId),
    #[tag(2)]
    Vacated { parent: EntryId, key: String },
}

/// The last entry that left a place, by a move or into the trash.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("vacated record")]
pub struct VacatedRecord {
    pub seq: u64,
    pub time_ms: u64,
    pub entry: EntryId,
    pub name: String,
    pub was_folder: bool,
    #[since(level = 3)]
    pub by: Option<Author>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("trash record")]
pub struct TrashRecord {
    pub seq: u64,
    pub trashed_ms: u64,
    pub by: Author,
    /// The place that it was deleted from.
    pub parent: EntryId,
    pub name: EntryName,
    /// The path at that time, to show to people.
    pub path: String,
    pub entry: EntryRecord,
    /// Purging has begun: the item cannot be restored.
    pub purging: bool,
}

/// A copy of a large folder that is made in steps. No path leads to its contents.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("copy record")]
pub struct CopyRecord {
    /// The path at which the copy will be linked.
    pub to: TreePath,
    pub rename: Option<AutoRename>,
    /// The top folder of the copy, with the totals of its contents so far. It has no `place` yet.
    pub folder: EntryRecord,
    /// The folders below the top that may still get entries, each inside the one before.
    pub open: Vec<OpenFolder>,
    /// Bytes of the original that are still to be copied, which count against the quota.
    pub reserved: u64,
    /// The time of the last step.
    pub changed_ms: u64,
    /// Removal has begun: no entries can be added.
    pub purging: bool,
    /// The contents of the original, to show the progress.
    #[since(level = 3)]
    pub original: Totals,
    /// Set if the original is in another tree.
    #[since(level = 3)]
    pub arrival: Option<TransferRun>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct OpenFolder {
    pub name: EntryName,
    pub entry: EntryRecord,
}

/// An upload of one file in pieces.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("session record")]
pub struct SessionRecord {
    pub session: UploadId,
    pub kind: SessionKind,
    pub created_ms: u64,
    pub expires_ms: u64,
    /// The announced size.
    pub bytes: Option<u64>,
    /// Bytes stored so far; in a sequential session also the next offset.
    pub received: u64,
    /// Announced bytes that have not arrived yet, which count against the quota.
    pub reserved: u64,
    pub parts: u16,
    /// The session accepts no more bytes.
    pub closed: bool,
    /// Data that the service needs to finish the session: target, mode and headers.
    pub details: Bytes,
    /// Running hashes, in the service's own form.
    pub state: Bytes,
    pub finished: Option<FinishedSession>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum SessionKind {
    /// Each piece begins where the previous one ended.
    #[tag(1)]
    Sequential,
    /// Pieces in any order, each beginning at a multiple of 4 MiB.
    #[tag(2)]
    Concurrent,
}

/// A piece of a concurrent session: the digests of its blocks, in the service's own form.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("session part record")]
pub struct SessionPartRecord {
    pub state: Bytes,
}

/// The quota reserved for a multipart upload through S3 that announced its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("upload reserve record")]
pub struct UploadReserveRecord {
    pub bytes: u64,
    /// Bytes of the parts that have arrived.
    pub received: u64,
}

impl UploadReserveRecord {
    /// Returns the bytes that have not arrived yet, which count against the quota.
    pub fn reserved(self) -> u64 {
        self.bytes.saturating_sub(self.received)
    }
}

/// The result of a finished session, to answer a repeated finish.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct FinishedSession {
    pub path: String,
    pub entry: EntryRecord,
}

#[derive(Clone, PartialEq, Field, Record)]
#[record("link record")]
pub struct LinkRecord {
    pub link: LinkId,
    /// SHA-256 of the secret in the link's address.
    pub secret_hash: [u8; 32],
    pub entry: EntryId,
    pub role: LinkRole,
    pub created_ms: u64,
    pub created_by: Author,
    pub expires_ms: Option<u64>,
    /// Argon2id, PHC string.
    pub password: Option<String>,
    pub downloads_max: Option<u64>,
    pub downloads: u64,
}

impl std::fmt::Debug for LinkRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkRecord")
            .field("link", &self.link)
            .field("entry", &self.entry)
            .field("role", &self.role)
            .field("expires_ms", &self.expires_ms)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum LinkRole {
    #[tag(1)]
    View,
    #[tag(2)]
    Edit,
    /// Upload only: existing files are not shown.
    #[tag(3)]
    Drop,
}

/// A user who has access to a folder of somebody else (docs/internals/file-tree.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("member record")]
pub struct MemberRecord {
    pub role: MemberRole,
    pub since_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum MemberRole {
    #[tag(1, level = 1)]
    Viewer,
    #[tag(2, level = 1)]
    Editor,
    /// Only for the root of a team space.
    #[tag(3, level = 3)]
    Manager,
}

/// A note that lets a user find a folder that somebody else has shared. It gives no access.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("shared record")]
pub struct SharedRecord {
    pub noted_ms: u64,
    /// Set if the share has come to its owner by a transfer.
    #[since(level = 4)]
    pub first: Option<FirstShare>,
}

/// A share as its member first had it, before its folder was given away. WebDAV keeps showing it at that path.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct FirstShare {
    pub owner: UserId,
    /// The name outlasts the user, who is often deleted after giving their folders away.
    pub owner_name: String,
    pub folder: EntryId,
}

impl SharedRecord {
    /// Returns the note that replaces `existing`. It keeps the first share, unless another one is given.
    pub(crate) fn renewed(existing: Option<Self>, noted_ms: u64, first: Option<&FirstShare>) -> Self {
        Self { noted_ms, first: first.cloned().or(existing.and_then(|existing| existing.first)) }
    }
}

impl EntryRecord {
    pub fn is_folder(&self) -> bool {
        matches!(self.kind, EntryKind::Folder(_))
    }

    pub fn file(&self) -> Option<&FileRecord> {
        match &self.kind {
            EntryKind::File(file) => Some(file),
            EntryKind::Folder(_) => None,
        }
    }

    pub fn folder(&self) -> Option<&FolderRecord> {
        match &self.kind {
            EntryKind::Folder(folder) => Some(folder),
            EntryKind::File(_) => None,
        }
    }

    /// Returns the seq of the last change of the entry, or of anything below it.
    pub fn last_change(&self) -> u64 {
        self.folder().map_or(self.changed_seq, |folder| folder.subtree_seq)
    }

    /// Returns the totals of the entry and everything below it.
    pub fn totals(&self) -> Totals {
        match &self.kind {
            EntryKind::Folder(folder) => Totals { folders: folder.totals.folders + 1, ..folder.totals },
            EntryKind::File(file) => Totals {
                files: 1,
                folders: 0,
                bytes: file.head.bytes,
                revisions: file.revisions,
                revision_bytes: file.revision_bytes,
            },
        }
    }
}

#[cfg(test)]
pub(crate) mod tree_check;
#[cfg(test)]
pub(crate) mod tree_test;
