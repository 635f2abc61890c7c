//! Changes decided by the group of an owner.

use onggi_types::format::Level;

use crate::account::{GrantRecord, RenewGrant, TouchGrant};
use crate::acl::Acl;
use crate::backup::RestoreOwner;
use crate::bucket::{BucketSetting, ClearBucket, InitialSettings};
use crate::bucket_range::RangeChange;
use crate::command::effects::Effects;
use crate::field::Field;
use crate::id::{BucketId, EntryId, GrantId, UploadId, UserId, VersionId};
use crate::lifecycle::{ExpireVersions, SetLifecycle};
use crate::named_key::SealedKey;
use crate::notification::{EventKind, QueueEvent, SetNotifications, SettleEvents};
use crate::object::alias::VersionAlias;
use crate::object::command::{CopyObject, DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::object::external::{ImportedVersion, SettleBody};
use crate::object::import::Origin;
use crate::object::lock::{ObjectLock, Retention};
use crate::object::{ChecksumAlgorithm, ChecksumType, Content, ObjectHeaders, Pairs, VersionOptions};
use crate::region::MirrorBucket;
use crate::replication::marks::MarkChange;
use crate::replication::mirror::SettleMirror;
use crate::replication::{DestinationId, PutReplica, RefillOutbox, SetReplicaTags, SetReplication, SettleOutbox};
use crate::source::{AdoptVersion, ForgetVersion};
use crate::storage_class::StorageClass;
use crate::transition::{MoveStep, RestoreObject};
use crate::tree::command::{PathOrigin, TreeChange};
use crate::tree::{Author, FirstShare};
use crate::upload::{CompleteUpload, NewPart};

/// Changes decided by the group of the owner. A command that has gained fields has several tags, of which the encoder
/// chooses the oldest that can express the value (docs/internals/data-layout.md).
#[derive(Clone, Debug, PartialEq, Field, Effects)]
pub enum OwnerChange {
    /// Idempotent: succeeds if the owner already has a bucket of this name, so that an interrupted creation can
    /// continue.
    #[tag(1, level = 1, omits(spread, object_lock, settings))]
    #[tag(40, level = 1, omits(spread, object_lock = true, settings))]
    #[tag(120, level = 3, unwraps(spread), omits(settings))]
    #[tag(215, level = 4, unwraps(settings))]
    #[effects(regions = Local, quota = Free)]
    CreateBucket {
        /// The id that the system group has assigned, if the bucket has an owner key of its own.
        spread: Option<BucketId>,
        name: String,
        location: String,
        /// Enables Object Lock, and therefore versioning.
        object_lock: bool,
        settings: Option<Box<InitialSettings>>,
    },
    /// Deletes the usage history and the counters under a key that has no bucket.
    #[tag(121, level = 3)]
    #[effects(regions = Local, quota = Free)]
    ForgetUsage,
    #[tag(2, level = 1)]
    #[effects(regions = Local, quota = Free)]
    DeleteBucket { bucket: BucketId },
    #[tag(of = setting)]
    #[effects(regions = Sent, quota = Free)]
    SetBucketSetting { bucket: BucketId, setting: BucketSetting },
    /// Adds or replaces the tags in `set`, and deletes those whose names are in `remove`. Other tags stay.
    #[tag(81, level = 2)]
    #[effects(regions = Sent, quota = Free)]
    ChangeBucketTags { bucket: BucketId, set: Pairs, remove: Vec<String> },

    #[tag(6, level = 1, omits(options, event))]
    #[tag(46, level = 1, omits(options))]
    #[tag(83, level = 2 as VERSION_OPTIONS_LEVEL)]
    #[effects(regions = Sent, quota = Checked)]
    PutObject {
        options: VersionOptions,
        /// The event that is sent, which names the operation that the client used.
        event: EventKind,
        put: PutObject,
    },
    #[tag(7, level = 1, omits(options))]
    #[tag(84, level = 2)]
    #[effects(regions = Sent, quota = Checked)]
    CopyObject { options: VersionOptions, copy: CopyObject },
    /// Replaces the ACL of a version. With `None`, the version belongs to the owner of the bucket and is private.
    #[tag(85, level = 2)]
    #[effects(regions = Local, quota = Free)]
    SetObjectAcl { bucket: BucketId, key: String, version: VersionId, acl: Option<Acl> },
    /// Imports a delete marker from another store. Imported objects have their origin in their options instead.
    #[tag(93, level = 2)]
    #[effects(regions = Sent, quota = Free)]
    ImportMarker { bucket: BucketId, key: String, origin: Origin },
    /// Imports versions whose bodies may stay outside the store. Each version is decided separately.
    #[tag(236, level = 4 as EXTERNAL_BODIES_LEVEL)]
    #[effects(regions = Sent, quota = Exempt)]
    ImportVersions { bucket: BucketId, versions: Vec<ImportedVersion> },
    #[tag(237, level = 4)]
    #[effects(regions = Sent, quota = Free)]
    SettleBody(SettleBody),
    #[tag(122, level = 4 as SOURCES_LEVEL)]
    #[effects(regions = Sent, quota = Exempt)]
    AdoptVersion(AdoptVersion),
    #[tag(123, level = 4)]
    #[effects(regions = Sent, quota = Free)]
    ForgetVersion(ForgetVersion),
    /// Deletes one batch of the marks of a source that has ended, from the key `from` on.
    #[tag(124, level = 4)]
    #[effects(regions = Local, quota = Free)]
    ClearSourceMarks { bucket: BucketId, from: String },
    /// Renames an object. With versioning, the source stays as an older version. It counts against the quota, but no
    /// byte is stored again.
    #[tag(8, level = 1, omits(token))]
    #[tag(80, level = 2 as RENAME_TOKEN_LEVEL, unwraps(token))]
    #[effects(regions = Sent, quota = Exempt)]
    RenameObject {
        /// With a token, the rename is made once: a repeated request gets the first answer, and is refused if its
        /// parameters differ.
        token: Option<String>,
        bucket: BucketId,
        source: String,
        target: String,
        source_condition: WriteCondition,
        target_condition: WriteCondition,
        random: u64,
    },
    #[tag(9, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    DeleteObjects {
        bucket: BucketId,
        deletes: Vec<DeleteObject>,
        /// Also delete versions that are retained in the mode `Governance`.
        bypass_governance: bool,
    },
    #[tag(10, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    SetObjectTags { bucket: BucketId, key: String, version: VersionSelector, tags: Pairs },
    /// Sets the retention of a version, or removes it with `None`. Refused if that would weaken a retention in force,
    /// unless it can be bypassed and `bypass_governance` is set.
    #[tag(42, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SetRetention {
        bucket: BucketId,
        key: String,
        version: VersionId,
        retention: Option<Retention>,
        bypass_governance: bool,
    },
    #[tag(43, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SetLegalHold { bucket: BucketId, key: String, version: VersionId, is_on: bool },

    #[tag(11, level = 1, omits(options, is_encrypted, initiator))]
    #[tag(82, level = 2 as UPLOAD_INITIATOR_LEVEL, omits(options, is_encrypted), unwraps(initiator))]
    #[tag(86, level = 2)]
    #[effects(regions = Local, quota = Free)]
    CreateUpload {
        /// The options of the version that the upload becomes.
        options: VersionOptions,
        /// Whether the parts are encrypted under the cluster's key.
        is_encrypted: bool,
        /// The user who begins the upload, unless that is the bucket's owner. This user may list its parts and abort it.
        initiator: Option<UserId>,
        bucket: BucketId,
        upload: UploadId,
        key: String,
        headers: ObjectHeaders,
        tags: Pairs,
        checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
        lock: ObjectLock,
    },
    #[tag(12, level = 1, omits(sealed_key))]
    #[tag(92, level = 2, unwraps(sealed_key))]
    #[effects(regions = Local, quota = Checked)]
    PutPart {
        /// The sealed key of the upload, if it has one.
        sealed_key: Option<SealedKey>,
        bucket: BucketId,
        key: String,
        upload: UploadId,
        part: NewPart,
        quota_bytes: Option<u64>,
    },
    #[tag(13, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    CompleteUpload(CompleteUpload),
    #[tag(14, level = 1)]
    #[effects(regions = Local, quota = Free)]
    AbortUpload { bucket: BucketId, key: String, upload: UploadId },

    /// Creates the bucket of the owner's drive. Idempotent, like `CreateBucket`.
    #[tag(15, level = 1)]
    #[effects(regions = Local, quota = Free)]
    CreateTree { name: String },
    #[tag(of = origin)]
    #[effects(regions = Sent, quota = Checked)]
    Tree { origin: PathOrigin, bucket: BucketId, author: Author, quota_bytes: Option<u64>, change: TreeChange },
    /// Notes that the owner of these records may have access to a folder of the user `by`, so that the folder can be
    /// found. Repeating it renews the time of the note.
    #[tag(61, level = 1, omits(first))]
    #[tag(196, level = 4 as FIRST_SHARE_LEVEL, unwraps(first))]
    #[effects(regions = Local, quota = Free)]
    NoteShared { by: UserId, folder: EntryId, first: Option<FirstShare> },
    /// Removes the note, unless it was renewed since `noted_ms`.
    #[tag(62, level = 1)]
    #[effects(regions = Local, quota = Free)]
    ForgetShared { by: UserId, folder: EntryId, noted_ms: u64 },

    /// Creates a grant, and also deletes expired grants.
    #[tag(20, level = 1)]
    #[effects(regions = Local, quota = Free)]
    CreateGrant { grant: GrantRecord },
    #[tag(21, level = 1)]
    #[effects(regions = Local, quota = Free)]
    RenewGrant(RenewGrant),
    #[tag(22, level = 1)]
    #[effects(regions = Local, quota = Free)]
    TouchGrant(TouchGrant),
    #[tag(23, level = 1)]
    #[effects(regions = Local, quota = Free)]
    RevokeGrant { grant: GrantId },

    #[tag(30, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SetReplication(SetReplication),
    #[tag(31, level = 1)]
    #[effects(regions = Received, quota = Checked)]
    PutReplica(PutReplica),
    /// Like `PutReplica`. If the version exists and still has the content `lost`, it gets the new bytes instead.
    #[tag(134, level = 4 as REPAIR_LEVEL)]
    #[effects(regions = Received, quota = Checked)]
    RepairReplica { lost: Content, put: PutReplica },
    #[tag(34, level = 1)]
    #[effects(regions = Received, quota = Free)]
    SetReplicaTags(SetReplicaTags),
    /// Gives a replica the alias that it has in its source.
    #[tag(147, level = 3)]
    #[effects(regions = Received, quota = Free)]
    SetReplicaAlias { bucket: BucketId, key: String, version: VersionId, alias: VersionAlias },
    #[tag(32, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SettleOutbox(SettleOutbox),
    #[tag(106, level = 4)]
    #[effects(regions = Local, quota = Free)]
    SettleMirror(SettleMirror),
    /// Queues an object for a mirror again, because another key may have overwritten its copy at the remote. `foreign` is
    /// the version of that other key. The mirror may replace a copy with this version's stamp, even if the stamp is newer.
    #[tag(107, level = 4)]
    #[effects(regions = Local, quota = Free)]
    RequeueMirrorKey { bucket: BucketId, destination: DestinationId, key: String, foreign: Option<VersionId> },
    #[tag(33, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    RefillOutbox { bucket: BucketId, refill: RefillOutbox },
    #[tag(190, level = 4 as MARKS_LEVEL)]
    #[effects(regions = Local, quota = Free)]
    ChangeMarks { bucket: BucketId, change: MarkChange },
    #[tag(35, level = 1, omits(policy_level))]
    #[tag(214, level = 4 as MIRRORED_POLICY_LEVEL)]
    #[effects(regions = Received, quota = Free)]
    MirrorBucket {
        mirror: MirrorBucket,
        /// The lowest format level that can express the bucket's policy.
        policy_level: Level,
    },

    #[tag(37, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    SetLifecycle(SetLifecycle),
    #[tag(38, level = 1)]
    #[effects(regions = Sent, quota = Free)]
    ExpireVersions(ExpireVersions),

    #[tag(130, level = 4)]
    #[effects(regions = Local, quota = Free)]
    RestoreObject(RestoreObject),
    /// Gives a replica the storage class that its source or the replication rule names.
    #[tag(131, level = 4)]
    #[effects(regions = Received, quota = Free)]
    SetReplicaClass { bucket: BucketId, key: String, version: VersionId, class: StorageClass },
    #[tag(132, level = 4 as MOVE_VERSIONS_LEVEL)]
    #[effects(regions = Local, quota = Free)]
    MoveVersions { bucket: BucketId, step: MoveStep },

    #[tag(44, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SetNotifications(SetNotifications),
    #[tag(45, level = 1)]
    #[effects(regions = Local, quota = Free)]
    SettleEvents(SettleEvents),
    #[tag(191, level = 4)]
    #[effects(regions = Local, quota = Free)]
    QueueEvent(QueueEvent),

    /// Deletes the bucket with its contents, unless something is locked. Its rows are deleted later (`ClearBucket`).
    #[tag(70, level = 2 as DROP_BUCKET_LEVEL)]
    #[effects(regions = Local, quota = Free)]
    DropBucket { bucket: BucketId },
    #[tag(71, level = 2)]
    #[effects(regions = Local, quota = Free)]
    ClearBucket(ClearBucket),
    #[tag(94, level = 2)]
    #[effects(regions = Sent, quota = Exempt)]
    Restore(RestoreOwner),

    #[tag(250, level = 4 as KEY_RANGES_LEVEL)]
    #[effects(regions = Sent, quota = Exempt)]
    ChangeRange(RangeChange),
}

impl OwnerChange {
    /// Returns the creation of a bucket without Object Lock, under its user's own key.
    pub fn create_bucket(name: String, location: String) -> Self {
        Self::CreateBucket { spread: None, name, location, object_lock: false, settings: None }
    }

    /// Returns an ordinary PUT of a version without options.
    pub fn put_object(put: PutObject) -> Self {
        Self::PutObject { options: VersionOptions::default(), event: EventKind::Put, put }
    }

    /// Returns a copy to a version without options.
    pub fn copy_object(copy: CopyObject) -> Self {
        Self::CopyObject { options: VersionOptions::default(), copy }
    }
}
