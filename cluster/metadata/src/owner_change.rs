//! Changes decided by the group of an owner.

use onggi_types::format::Level;

use crate::account::{GrantRecord, RenewGrant, TouchGrant};
use crate::acl::Acl;
use crate::backup::RestoreOwner;
use crate::bucket::{BucketSetting, ClearBucket};
use crate::command::effects::Effects;
use crate::field::Field;
use crate::id::{BucketId, EntryId, GrantId, UploadId, UserId, VersionId};
use crate::lifecycle::{ExpireVersions, SetLifecycle};
use crate::named_key::SealedKey;
use crate::notification::{EventKind, SetNotifications, SettleEvents};
use crate::object::alias::VersionAlias;
use crate::object::command::{CopyObject, DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::object::import::Origin;
use crate::object::lock::{ObjectLock, Retention};
use crate::object::{ChecksumAlgorithm, ChecksumType, ObjectHeaders, Pairs, VersionOptions};
use crate::region::MirrorBucket;
use crate::replication::marks::MarkChange;
use crate::replication::{PutReplica, RefillOutbox, SetReplicaTags, SetReplication, SettleOutbox};
use crate::tree::Author;
use crate::tree::command::{Below, TreeChange};
use crate::upload::{CompleteUpload, NewPart};

/// Changes decided by the group of the owner.
#[derive(Clone, Debug, PartialEq, Field, Effects)]
pub enum OwnerChange {
    /// Idempotent: succeeds if the owner already has a bucket of this name, so that an interrupted creation can
    /// continue.
    #[tag(1)]
    #[effects(regions = Local, quota = Free)]
    CreateBucket { name: String, location: String },
    /// Like `CreateBucket`, but with Object Lock, and therefore with versioning.
    #[tag(40)]
    #[effects(regions = Local, quota = Free)]
    CreateLockedBucket { name: String, location: String },
    /// Like `CreateBucket` or `CreateLockedBucket`, under the key that the system group has assigned to `bucket`. Needs
    /// format level 3.
    #[tag(120)]
    #[effects(regions = Local, quota = Free)]
    CreateSpreadBucket { bucket: BucketId, name: String, location: String, object_lock: bool },
    /// Needs format level 3. Deletes the usage history and the counters under a key that has no bucket.
    #[tag(121)]
    #[effects(regions = Local, quota = Free)]
    ForgetUsage,
    #[tag(2)]
    #[effects(regions = Local, quota = Free)]
    DeleteBucket { bucket: BucketId },
    #[tag(of = setting)]
    #[effects(regions = Sent, quota = Free)]
    SetBucketSetting { bucket: BucketId, setting: BucketSetting },
    /// Adds or replaces the tags in `set`, and deletes those whose names are in `remove`. Other tags stay.
    #[tag(81)]
    #[effects(regions = Sent, quota = Free)]
    ChangeBucketTags { bucket: BucketId, set: Pairs, remove: Vec<String> },

    #[tag(6)]
    #[effects(regions = Sent, quota = Checked)]
    PutObject(PutObject),
    #[tag(7)]
    #[effects(regions = Sent, quota = Checked)]
    CopyObject(CopyObject),
    /// Like `PutObject` and `PutObjectAs`, but the version has options.
    #[tag(83)]
    #[effects(regions = Sent, quota = Checked)]
    PutObjectWith { options: VersionOptions, event: EventKind, put: PutObject },
    #[tag(84)]
    #[effects(regions = Sent, quota = Checked)]
    CopyObjectWith { options: VersionOptions, copy: CopyObject },
    /// Replaces the ACL of a version. With `None`, the version belongs to the owner of the bucket and is private.
    #[tag(85)]
    #[effects(regions = Local, quota = Free)]
    SetObjectAcl { bucket: BucketId, key: String, version: VersionId, acl: Option<Acl> },
    /// Imports a delete marker from another store. Imported objects have their origin in their options instead.
    #[tag(93)]
    #[effects(regions = Sent, quota = Free)]
    ImportMarker { bucket: BucketId, key: String, origin: Origin },
    /// With versioning, the source stays as an older version. It counts against the quota, but no byte is stored again.
    #[tag(8)]
    #[effects(regions = Sent, quota = Exempt)]
    RenameObject {
        bucket: BucketId,
        source: String,
        target: String,
        source_condition: WriteCondition,
        target_condition: WriteCondition,
        random: u64,
    },
    /// Like `RenameObject`, but once for each token: a repeated request gets the first answer, and is refused if its
    /// parameters differ.
    #[tag(80)]
    #[effects(regions = Sent, quota = Exempt)]
    RenameObjectOnce {
        token: String,
        bucket: BucketId,
        source: String,
        target: String,
        source_condition: WriteCondition,
        target_condition: WriteCondition,
        random: u64,
    },
    #[tag(9)]
    #[effects(regions = Sent, quota = Free)]
    DeleteObjects {
        bucket: BucketId,
        deletes: Vec<DeleteObject>,
        /// Also delete versions that are retained in the mode `Governance`.
        bypass_governance: bool,
    },
    #[tag(10)]
    #[effects(regions = Sent, quota = Free)]
    SetObjectTags { bucket: BucketId, key: String, version: VersionSelector, tags: Pairs },
    /// Sets the retention of a version, or removes it with `None`. Refused if that would weaken a retention in force,
    /// unless it can be bypassed and `bypass_governance` is set.
    #[tag(42)]
    #[effects(regions = Local, quota = Free)]
    SetRetention {
        bucket: BucketId,
        key: String,
        version: VersionId,
        retention: Option<Retention>,
        bypass_governance: bool,
    },
    #[tag(43)]
    #[effects(regions = Local, quota = Free)]
    SetLegalHold { bucket: BucketId, key: String, version: VersionId, is_on: bool },

    #[tag(11)]
    #[effects(regions = Local, quota = Free)]
    CreateUpload {
        bucket: BucketId,
        upload: UploadId,
        key: String,
        headers: ObjectHeaders,
        tags: Pairs,
        checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
        lock: ObjectLock,
    },
    /// Like `CreateUpload`, by a user other than the bucket's owner. This user may list the upload's parts and abort
    /// it.
    #[tag(82)]
    #[effects(regions = Local, quota = Free)]
    CreateUploadBy {
        initiator: UserId,
        bucket: BucketId,
        upload: UploadId,
        key: String,
        headers: ObjectHeaders,
        tags: Pairs,
        checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
        lock: ObjectLock,
    },
    /// Like `CreateUpload` and `CreateUploadBy`. The options are those of the version that the upload becomes.
    #[tag(86)]
    #[effects(regions = Local, quota = Free)]
    CreateUploadWith {
        options: VersionOptions,
        is_encrypted: bool,
        initiator: Option<UserId>,
        bucket: BucketId,
        upload: UploadId,
        key: String,
        headers: ObjectHeaders,
        tags: Pairs,
        checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
        lock: ObjectLock,
    },
    #[tag(12)]
    #[effects(regions = Local, quota = Checked)]
    PutPart { bucket: BucketId, key: String, upload: UploadId, part: NewPart, quota_bytes: Option<u64> },
    /// Like `PutPart`, for an upload that has this sealed key.
    #[tag(92)]
    #[effects(regions = Local, quota = Checked)]
    PutSealedPart {
        sealed_key: SealedKey,
        bucket: BucketId,
        key: String,
        upload: UploadId,
        part: NewPart,
        quota_bytes: Option<u64>,
    },
    #[tag(13)]
    #[effects(regions = Sent, quota = Free)]
    CompleteUpload(CompleteUpload),
    #[tag(14)]
    #[effects(regions = Local, quota = Free)]
    AbortUpload { bucket: BucketId, key: String, upload: UploadId },

    /// Creates the bucket of the owner's drive. Idempotent, like `CreateBucket`.
    #[tag(15)]
    #[effects(regions = Local, quota = Free)]
    CreateTree { name: String },
    #[tag(16)]
    #[effects(regions = Sent, quota = Checked)]
    Tree { bucket: BucketId, author: Author, quota_bytes: Option<u64>, change: TreeChange },
    /// Like `Tree`, but paths begin at an entry other than the root.
    #[tag(36)]
    #[effects(regions = Sent, quota = Checked)]
    TreeBelow { below: Below, bucket: BucketId, author: Author, quota_bytes: Option<u64>, change: TreeChange },
    /// Like `Tree`, by a member of the shared `folder`, who is the author. Paths begin at this folder, and changes that
    /// the member's role does not allow are refused.
    #[tag(60)]
    #[effects(regions = Sent, quota = Checked)]
    TreeShared { folder: EntryId, bucket: BucketId, author: Author, quota_bytes: Option<u64>, change: TreeChange },
    /// Needs format level 3. Like `TreeShared`, with the role of `team`. The proposer has checked that the author is in it.
    #[tag(150)]
    #[effects(regions = Sent, quota = Checked)]
    TreeThroughTeam {
        team: UserId,
        folder: EntryId,
        bucket: BucketId,
        author: Author,
        quota_bytes: Option<u64>,
        change: TreeChange,
    },
    /// Notes that the owner of these records may have access to a folder of the user `by`, so that the folder can be
    /// found. Repeating it renews the time of the note.
    #[tag(61)]
    #[effects(regions = Local, quota = Free)]
    NoteShared { by: UserId, folder: EntryId },
    /// Removes the note, unless it was renewed since `noted_ms`.
    #[tag(62)]
    #[effects(regions = Local, quota = Free)]
    ForgetShared { by: UserId, folder: EntryId, noted_ms: u64 },

    /// Creates a grant, and also deletes expired grants.
    #[tag(20)]
    #[effects(regions = Local, quota = Free)]
    CreateGrant { grant: GrantRecord },
    #[tag(21)]
    #[effects(regions = Local, quota = Free)]
    RenewGrant(RenewGrant),
    #[tag(22)]
    #[effects(regions = Local, quota = Free)]
    TouchGrant(TouchGrant),
    #[tag(23)]
    #[effects(regions = Local, quota = Free)]
    RevokeGrant { grant: GrantId },

    #[tag(30)]
    #[effects(regions = Local, quota = Free)]
    SetReplication(SetReplication),
    #[tag(31)]
    #[effects(regions = Received, quota = Checked)]
    PutReplica(PutReplica),
    #[tag(34)]
    #[effects(regions = Received, quota = Free)]
    SetReplicaTags(SetReplicaTags),
    /// Gives a replica the alias that it has in its source. Needs format level 3.
    #[tag(147)]
    #[effects(regions = Received, quota = Free)]
    SetReplicaAlias { bucket: BucketId, key: String, version: VersionId, alias: VersionAlias },
    #[tag(32)]
    #[effects(regions = Local, quota = Free)]
    SettleOutbox(SettleOutbox),
    #[tag(33)]
    #[effects(regions = Sent, quota = Free)]
    RefillOutbox { bucket: BucketId, refill: RefillOutbox },
    /// Needs format level 4.
    #[tag(190)]
    #[effects(regions = Local, quota = Free)]
    ChangeMarks { bucket: BucketId, change: MarkChange },
    #[tag(35)]
    #[effects(regions = Received, quota = Free)]
    MirrorBucket(MirrorBucket),
    /// From level 4 on. Like `MirrorBucket`, for a policy that needs a newer level than the first.
    #[tag(214)]
    #[effects(regions = Received, quota = Free)]
    MirrorBucketAtLevel { mirror: MirrorBucket, policy_level: Level },

    #[tag(37)]
    #[effects(regions = Sent, quota = Free)]
    SetLifecycle(SetLifecycle),
    #[tag(38)]
    #[effects(regions = Sent, quota = Free)]
    ExpireVersions(ExpireVersions),

    #[tag(44)]
    #[effects(regions = Local, quota = Free)]
    SetNotifications(SetNotifications),
    #[tag(45)]
    #[effects(regions = Local, quota = Free)]
    SettleEvents(SettleEvents),
    /// Like `PutObject`, but sends a different event, because the client used another operation.
    #[tag(46)]
    #[effects(regions = Sent, quota = Checked)]
    PutObjectAs { event: EventKind, put: PutObject },

    /// Deletes the bucket with its contents, unless something is locked. Its rows are deleted later (`ClearBucket`).
    #[tag(70)]
    #[effects(regions = Local, quota = Free)]
    DropBucket { bucket: BucketId },
    #[tag(71)]
    #[effects(regions = Local, quota = Free)]
    ClearBucket(ClearBucket),
    #[tag(94)]
    #[effects(regions = Sent, quota = Exempt)]
    Restore(RestoreOwner),
}

impl OwnerChange {
    /// Returns `PutSealedPart` for an upload with a sealed key, and `PutPart` for others.
    pub fn put_part(
        sealed_key: Option<SealedKey>,
        bucket: BucketId,
        key: String,
        upload: UploadId,
        part: NewPart,
        quota_bytes: Option<u64>,
    ) -> Self {
        match sealed_key {
            Some(sealed_key) => Self::PutSealedPart { sealed_key, bucket, key, upload, part, quota_bytes },
            None => Self::PutPart { bucket, key, upload, part, quota_bytes },
        }
    }
}
