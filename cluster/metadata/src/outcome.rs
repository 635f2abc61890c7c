//! Outcome: the result of a command, as `apply` decided it and the proposer receives it.

use bytes::Bytes;
use onggi_types::error::Result;

use crate::bucket_range::RangeMove;
use crate::field::{Field, Record};
use crate::id::{BucketId, EntryId, GroupId, NodeId, RequestId, UploadId, UserId, VersionId};
use crate::object::{Checksum, ETag};
use crate::tree::EntryRecord;
use crate::tree::command::RewindCursor;

pub use crate::refusal::Refusal;

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[expect(clippy::large_enum_variant, reason = "it lives for one answer")]
#[record("outcome")]
pub enum Outcome {
    #[tag(0)]
    Done,
    #[tag(1)]
    UserCreated { user: UserId },
    #[tag(2)]
    BucketReserved { reservation: RequestId },
    #[tag(3)]
    BucketCreated { bucket: BucketId },
    /// The result of PutObject, CopyObject, RenameObject and CompleteUpload.
    #[tag(4)]
    ObjectWritten(ObjectWritten),
    /// One result for each delete, in order. If there are fewer, the command was full, and the rest must be sent again.
    #[tag(5)]
    ObjectsDeleted(Vec<Result<ObjectDeleted, Refusal>>),
    #[tag(6)]
    TagsSet { version: VersionId, is_null: bool },
    #[tag(7)]
    UploadCreated { upload: UploadId },
    #[tag(8)]
    Refused(Refusal),
    #[tag(9)]
    NodeAdmitted { node: NodeId },
    #[tag(10)]
    SplitBegun { child: GroupId },
    /// The result of most changes of a tree.
    #[tag(11)]
    EntryChanged(EntryChanged),
    /// The result of one step of a purge.
    #[tag(12)]
    Purged { more: bool },
    #[tag(13)]
    SessionAppended { received: u64 },
    /// The result of every change of a comment.
    #[tag(180)]
    Commented { number: u64 },
    /// `copy` is the folder that will be the copy.
    #[tag(16)]
    CopyBegun { copy: EntryId },
    /// Nothing was moved to the trash, and further deletions from the device are blocked.
    #[tag(15)]
    DeviceHeld,
    /// The result of one step of a rewind.
    #[tag(14)]
    Rewound(Rewound),
    /// Like `Rewound`, but `overlong` entries were not moved because their paths would exceed a limit. A later pass may
    /// move them.
    #[tag(42)]
    RewoundPartly { step: Rewound, overlong: u64 },
    /// `sign_ins` is the generation that new sign-ins get. Sign-ins of other generations are revoked.
    #[tag(20)]
    PasswordSet { sign_ins: u64 },
    /// A token was presented that had already been replaced or used, so the grant was deleted.
    #[tag(21)]
    GrantReused,
    /// The second factor was wrong. This is not a refusal, because a wrong code is counted, which is a write.
    #[tag(160)]
    WrongFactor,
    /// The version exists here, or was permanently deleted here.
    #[tag(30)]
    ReplicaStands,
    /// The version is missing here, and its bytes are needed.
    #[tag(31)]
    ReplicaWanted,
    /// The result of one step of adding versions to the outbox.
    #[tag(32)]
    Refilled { more: bool },
    /// Some rows of a dropped bucket were deleted. `next` is where to continue, or `None` if no rows are left.
    #[tag(40)]
    BucketCleared { next: Option<Bytes> },
    /// The user is as in its home region, or was changed here since. `keys_taken` are access keys that belong to other
    /// users here.
    #[tag(33)]
    UserMirrored { keys_taken: Vec<String> },
    /// The command did only a part of its work, and must be sent again (`Change::may_be_unfinished`).
    #[tag(41)]
    Unfinished,
    /// One result for each version, in order. If there are fewer, the command was full, and the rest must be sent again.
    #[tag(50)]
    VersionsImported(Vec<Result<(), Refusal>>),
    #[tag(60)]
    MoveBegun(RangeMove),
    /// The result of one step of a move between key ranges.
    #[tag(61)]
    MoveStepped { more: bool },
    /// The receiver has applied all messages up to this number.
    #[tag(62)]
    Delivered { through: u64 },
    /// `was_restored`: the version has its copy already, and only the expiry has changed.
    #[tag(130)]
    RestoreAccepted { was_restored: bool },
}

/// An entry after it was changed.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct EntryChanged {
    /// Path from the root, with a slash before each name. For an entry that was moved to the trash, its former path.
    pub path: String,
    pub entry: EntryRecord,
    /// The entry was already like this, so nothing was changed.
    pub unchanged: bool,
    /// Number (`seq`) of the entry's trash item, if it was moved to the trash.
    pub trashed: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Rewound {
    pub counts: RewindCounts,
    /// `None` if the rewind is complete.
    pub next: Option<RewindCursor>,
}

/// Numbers of entries that a rewind changed, or would change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct RewindCounts {
    /// Entries that were restored from the trash, including what is below them.
    pub restored: u64,
    /// Entries that were moved back to their former place. A folder counts as one.
    pub moved: u64,
    /// Entries that were moved to the trash, including what is below them.
    pub removed: u64,
    /// Files whose former contents were restored.
    pub reset: u64,
    /// Entries that existed but cannot be restored, because they, their contents or their folder were permanently
    /// deleted.
    pub lost: u64,
}

impl RewindCounts {
    pub fn add(&mut self, more: Self) {
        self.restored += more.restored;
        self.moved += more.moved;
        self.removed += more.removed;
        self.reset += more.reset;
        self.lost += more.lost;
    }

    pub fn changes(&self) -> u64 {
        self.restored + self.moved + self.removed + self.reset
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ObjectWritten {
    pub version: VersionId,
    /// This flag and `versioned` determine the version ID on the wire: none if the bucket never had versioning, `null`
    /// while it is suspended, else `version`.
    pub is_null: bool,
    pub versioned: bool,
    pub etag: ETag,
    pub modified_ms: u64,
    pub checksum: Option<Checksum>,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ObjectDeleted {
    /// The version that was deleted, or the delete marker that was created. `None` if there was nothing, or if the
    /// bucket has no versioning.
    pub version: Option<VersionId>,
    pub is_null: bool,
    /// Whether a delete marker was created, or the deleted version was one.
    pub delete_marker: bool,
}
