//! Changes of a tree (docs/internals/file-tree.md).

use bytes::Bytes;

use crate::field::Field;
use crate::id::{EntryId, LinkId, UploadId, UserId};
use crate::object::command::{NewContent, WriteCondition};
use crate::object::{Checksum, ChecksumType, ETag, ObjectHeaders, Pairs};
use crate::tree::comments::CommentChange;
use crate::tree::dav::DavRecord;
use crate::tree::moves::MoveAcrossStep;
use crate::tree::transfer::{TransferRun, TransferStep};
use crate::tree::twins::{ComparisonRecord, OtherDriveId, SideEntry, TwinRecord, UnsettledRecord};
use crate::tree::{EntryName, LinkRecord, MemberRole, SessionKind, TreePath};
use crate::upload::{NewPart, PartReference};

#[derive(Clone, Debug, PartialEq, Field)]
pub enum TreeChange {
    #[tag(1, level = 1)]
    PutFile(PutFile),
    /// Refused if the name is taken, unless the folder may be renamed.
    #[tag(2, level = 1)]
    CreateFolder { path: TreePath, rename: Option<AutoRename> },
    #[tag(3, level = 1)]
    Move { from: At, to: TreePath, rename: Option<AutoRename> },
    /// Copies the head, or the revision `rev` of a file.
    #[tag(4, level = 1)]
    Copy { from: At, rev: Option<u64>, to: TreePath, rename: Option<AutoRename> },
    #[tag(5, level = 1)]
    Trash { at: At, expected_rev: Option<u64> },
    /// Restores an item of the trash to its former place, or to `to`.
    #[tag(6, level = 1)]
    Untrash { trashed: u64, to: Option<TreePath>, rename: Option<AutoRename> },
    /// Removes at most `limit` rows of an item of the trash for good.
    #[tag(7, level = 1)]
    Purge { trashed: u64, limit: u32 },
    /// Adds a new revision with the contents of an old one.
    #[tag(8, level = 1)]
    Restore { entry: EntryId, rev: u64 },
    #[tag(9, level = 1)]
    MarkRevision { entry: EntryId, rev: u64, keep: Option<bool>, label: Option<String> },
    /// Removes a revision for good. If it is the head, the newest of the others becomes the head; with its last
    /// revision the file is deleted.
    #[tag(10, level = 1)]
    RemoveRevision { entry: EntryId, rev: u64 },
    #[tag(11, level = 1)]
    CreateSession(CreateSession),
    #[tag(12, level = 1)]
    AppendSession(AppendSession),
    #[tag(13, level = 1)]
    FinishSession(FinishSession),
    #[tag(14, level = 1)]
    AbortSession { session: UploadId },
    /// Turns a multipart upload that came through S3 into a file.
    #[tag(15, level = 1)]
    CompleteUpload(CompleteFile),
    #[tag(16, level = 1)]
    CreateLink { link: LinkRecord },
    #[tag(17, level = 1)]
    UpdateLink { link: LinkId, update: LinkUpdate },
    #[tag(18, level = 1)]
    RemoveLink { link: LinkId },
    /// Refused if the link has expired or its downloads are used up.
    #[tag(19, level = 1)]
    CountDownload { link: LinkId },
    /// Forgets at most `limit` vacated places, oldest first, that were left before `before_ms`. Older cursors start
    /// over.
    #[tag(20, level = 1)]
    TrimFeed { before_ms: u64, limit: u32 },
    /// Moves an entry to the trash, unless this device deletes too much of the tree at once.
    #[tag(31, level = 1)]
    Delete { at: At, expected_rev: Option<u64>, brake: Brake },
    /// Lets a blocked device delete again. Until `allowed_until_ms` its deletes are not counted.
    #[tag(32, level = 1)]
    ReleaseDevice { device: String, allowed_until_ms: u64 },
    /// One step of bringing a folder back to an earlier state.
    #[tag(30, level = 1)]
    Rewind(Rewind),
    /// Begins a copy of a folder of any size, with an empty folder to which no path leads. Refused if it plainly cannot
    /// be linked at `to`.
    #[tag(33, level = 1)]
    BeginCopy { from: EntryId, to: TreePath, rename: Option<AutoRename> },
    /// Adds the next entries of the original, each folder before its contents.
    #[tag(34, level = 1)]
    FillCopy { copy: EntryId, entries: Vec<CopiedEntry> },
    /// Puts the copy into its place.
    #[tag(35, level = 1)]
    LinkCopy { copy: EntryId },
    /// Removes at most `limit` rows of a copy that was not linked.
    #[tag(36, level = 1)]
    DropCopy { copy: EntryId, limit: u32 },
    /// One step of a transfer to another owner.
    #[tag(185, level = 3)]
    Transfer { run: TransferRun, step: TransferStep },
    #[tag(37, level = 1)]
    NoteTwins(NoteTwins),
    /// The drive that synchronises this one leaves a mark. Ignored if a later mark is known.
    #[tag(39, level = 1)]
    LeaveMark { by: OtherDriveId, mark: u64 },
    /// Announces the size of a session that did not have one when it began, and reserves it against the quota.
    #[tag(38, level = 1)]
    DeclareSession { session: UploadId, bytes: u64 },
    #[tag(40, level = 1)]
    CreateUpload(CreateUpload),
    /// Gives a user access to a folder, or another role there.
    #[tag(41, level = 1)]
    SetMember { folder: EntryId, user: UserId, role: MemberRole },
    #[tag(42, level = 1)]
    RemoveMember { folder: EntryId, user: UserId },
    /// Gives a member of the root the `role`, or removes the member. If that member is a manager, it is refused unless
    /// `successor` is another one. The proposer chooses the successor, because a tree knows neither users nor teams.
    #[tag(171, level = 4 as STEP_DOWN_LEVEL)]
    StepDown { user: UserId, role: Option<MemberRole>, successor: Option<UserId> },
    #[tag(43, level = 2)]
    SetDav { entry: EntryId, next: DavRecord },
    #[tag(180, level = 3)]
    Comment { file: EntryId, change: CommentChange },
    #[tag(44, level = 3)]
    Save(SaveFile),
    /// Sets the time that a revision has on the client's disk. With `may_end_upload`, a revision that the device has
    /// just written keeps its number.
    #[tag(45, level = 3 as SET_MODIFIED_LEVEL)]
    SetModified { entry: EntryId, rev: u64, client_modified_ms: u64, may_end_upload: bool },
    /// One step of a move or copy to another tree. `id` is random, and the same for all its steps.
    #[tag(161, level = 4 as MOVE_ACROSS_LEVEL)]
    MoveAcross { id: u64, step: MoveAcrossStep },
}

/// Moves or copies a file's contents into the file that is at `to`, or has just left it. Refused with
/// `PreconditionFailed` if this is not a save (docs/internals/file-tree.md).
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SaveFile {
    pub from: EntryId,
    /// Refused if `from` has another head.
    pub rev: Option<u64>,
    pub to: TreePath,
    pub mode: WriteMode,
    pub is_move: bool,
}

/// Results of comparing this drive with the same one in another region (docs/internals/regions.md).
/// The twin of an entry is the same entry in the other drive.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct NoteTwins {
    pub other: OtherDriveId,
    /// The last step that the proposer knows. Refused if there has been another step since.
    pub step: u64,
    /// The positions up to which the feeds here and there were read; `None`: unchanged.
    pub reached: Option<(u64, u64)>,
    /// The last mark that was left in the other drive. Everything noted here happened after it.
    pub mark: u64,
    /// Whether one side was restored from a backup, and not everything was compared since. `None` leaves it unchanged.
    pub is_set_back: Option<bool>,
    /// The twins to store, by the entry in this drive. `None` means that the entry has no twin.
    pub twins: Vec<(EntryId, Option<TwinRecord>)>,
    /// The comparisons to store, by folder. `None` means that all its contents were compared.
    pub comparisons: Vec<(SideEntry, Option<ComparisonRecord>)>,
    /// The unsettled entries to store. `None` means that nothing is left to do for the entry.
    pub unsettled: Vec<(SideEntry, Option<UnsettledRecord>)>,
}

/// Where the paths of a change begin. Its tags are among those of `OwnerChange`.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum PathOrigin {
    #[tag(16, level = 1)]
    Root,
    #[tag(36, level = 1)]
    Below(Below),
    /// Paths begin at a shared folder of which the author is a member. Changes outside it, and those that the member's
    /// role does not allow, are refused.
    #[tag(60, level = 1, omits(team))]
    #[tag(150, level = 3, unwraps(team))]
    Shared {
        /// The team whose role applies instead of the author's own. The proposer has checked that the author is in it.
        team: Option<UserId>,
        folder: EntryId,
    },
}

/// The entry at which the paths of a change begin, and the state for which the change was planned.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Below {
    /// Paths begin here, wherever the entry is by now. The empty path is the entry itself, which may be a file.
    pub folder: EntryId,
    /// Refused if this entry itself has changed since.
    pub seen: Option<SeenEntry>,
    /// A revision that is kept as a file of its own in the folder, in the same step as the change.
    pub kept: Option<KeptRevision>,
}

/// An entry as the planner saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct SeenEntry {
    pub entry: EntryId,
    /// The seq of its own last change.
    pub changed_seq: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct KeptRevision {
    pub entry: EntryId,
    pub rev: u64,
    pub rename: AutoRename,
}

/// An entry below a folder that is copied, in the state that the copy shows.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct CopiedEntry {
    /// The number of folders around it, not counting the one that is copied.
    pub depth: u32,
    pub name: EntryName,
    pub original: EntryId,
    /// The head revision of a file, or `None` for a folder.
    pub rev: Option<u64>,
}

/// The limits of the brake on mass deletion. A device is blocked if its deletes within a minute exceed both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Brake {
    pub entries: u64,
    /// Percentage of all entries in the tree.
    pub percent: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Rewind {
    pub folder: EntryId,
    pub to_ms: u64,
    /// The cursor that the previous step returned; `None` for the first step.
    pub cursor: Option<RewindCursor>,
    /// Limit of rows that are checked.
    pub limit: u32,
}

/// Where a rewind continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct RewindCursor {
    pub stage: RewindStage,
    /// In the trash, items before this seq are next; in the feed, rows after it.
    pub at: u64,
    /// The stage ends at this seq. Later rows of the feed come from this stage itself, or from concurrent changes.
    pub until: u64,
}

/// The stages of a rewind, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RewindStage {
    /// Restores entries that were deleted since.
    #[tag(1)]
    Trash,
    /// Moves entries back that were moved since.
    #[tag(2)]
    Places,
    /// Removes entries that were added since.
    #[tag(3)]
    Arrivals,
    /// Restores the former contents of files.
    #[tag(4)]
    Contents,
}

/// Identifies an entry.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum At {
    #[tag(1)]
    Path(TreePath),
    #[tag(2)]
    Entry(EntryId),
}

/// Writes a small file, or one whose bytes are one blob. Missing parents are created.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct PutFile {
    pub path: TreePath,
    pub mode: WriteMode,
    pub rename: Option<AutoRename>,
    pub content: NewContent,
    pub file: NewFile,
}

/// The properties of a file besides the place of its bytes.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct NewFile {
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub content_hash: Option<[u8; 32]>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub client_modified_ms: Option<u64>,
}

/// The behaviour if the path is taken.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum WriteMode {
    #[tag(1)]
    Add,
    #[tag(2)]
    Overwrite,
    /// Only if the head is this revision.
    #[tag(3)]
    Update { rev: u64 },
    /// As in S3: always writes a new revision.
    #[tag(4)]
    Replace(WriteCondition),
}

/// How to form another name if the wanted one is taken: `stem (label n)extension`.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct AutoRename {
    pub stem: EntryName,
    /// A label such as "conflicted copy laptop 2026-11-22". Empty for numbers alone.
    pub label: EntryName,
    /// The extension with its dot. Empty if there is none.
    pub extension: EntryName,
}

impl AutoRename {
    /// Returns the name for this attempt: `stem (label)ext`, `stem (label 2)ext`, …; without a label `stem (1)ext`,
    /// `stem (2)ext`, ….
    pub fn name(&self, attempt: u32) -> EntryName {
        let inside = |label: &str| match (label, attempt) {
            ("", attempt) => attempt.to_string(),
            (label, 1) => label.to_owned(),
            (label, attempt) => format!("{label} {attempt}"),
        };
        EntryName {
            name: format!("{} ({}){}", self.stem.name, inside(&self.label.name), self.extension.name),
            key: format!("{} ({}){}", self.stem.key, inside(&self.label.key), self.extension.key),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct CreateSession {
    pub session: UploadId,
    pub kind: SessionKind,
    /// The announced size, which is reserved against the quota.
    pub bytes: Option<u64>,
    pub details: Bytes,
    pub expires_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct AppendSession {
    pub session: UploadId,
    pub offset: u64,
    /// The piece, whose number `apply` assigns. Empty content appends nothing.
    pub part: NewPart,
    /// The running hashes after this piece; in a concurrent session, those of the piece alone.
    pub state: Bytes,
    pub expires_ms: u64,
    pub close: bool,
}

/// Turns the pieces of a session into a file.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct FinishSession {
    pub session: UploadId,
    pub path: TreePath,
    pub mode: WriteMode,
    pub rename: Option<AutoRename>,
    /// The number of bytes that the hashes in `file` cover.
    pub bytes: u64,
    pub file: NewFile,
}

/// CreateMultipartUpload in a tree's bucket, for an upload whose size is known.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct CreateUpload {
    pub upload: UploadId,
    pub key: String,
    pub headers: ObjectHeaders,
    /// The announced size, which is reserved against the quota.
    pub bytes: u64,
}

/// CompleteMultipartUpload in a tree's bucket.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct CompleteFile {
    pub path: TreePath,
    /// The key of the upload.
    pub key: String,
    pub upload: UploadId,
    pub mode: WriteMode,
    pub rename: Option<AutoRename>,
    pub parts: Vec<PartReference>,
    pub checksum: Option<Checksum>,
    pub checksum_type: Option<ChecksumType>,
    pub expected_bytes: Option<u64>,
    pub client_modified_ms: Option<u64>,
}

/// `None` leaves a value as it is.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct LinkUpdate {
    pub expires_ms: Option<Option<u64>>,
    pub password: Option<Option<String>>,
    pub downloads_max: Option<Option<u64>>,
}
