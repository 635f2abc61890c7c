//! States for each command which range of a bucket decides it, and refuses the command in any other range.
//! Invariant: every command that opens a bucket passes `check`, so no range changes a name that it does not hold.

use crate::apply::{Decision, Draft};
use crate::bucket::BucketRecord;
use crate::bucket_range::recovery::Stage;
use crate::bucket_range::{RangeHomeRecord, query};
use crate::error::Result;
use crate::id::BucketId;
use crate::key::{BucketSpace, OwnerSpace};
use crate::object::command::NewContent;
use crate::outcome::Refusal;
use crate::owner_change::OwnerChange;
use crate::replication::{RefillOutbox, ReplicaContent};

/// The range that decides a command. Any other range refuses it with `OtherRange`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'c> {
    /// The range that holds the name.
    Name { bucket: BucketId, name: &'c str },
    /// The range that holds both names.
    Rename { bucket: BucketId, source: &'c str, target: &'c str },
    /// Each item of the command has a name, and a result of its own.
    Items { bucket: BucketId },
    /// The home. The proposer then copies the settings to the other ranges.
    Settings { bucket: BucketId },
    /// The range that the command is sent to, or no bucket of objects at all.
    Addressee,
}

impl Scope<'_> {
    pub fn bucket(self) -> Option<BucketId> {
        match self {
            Self::Name { bucket, .. }
            | Self::Rename { bucket, .. }
            | Self::Items { bucket }
            | Self::Settings { bucket } => Some(bucket),
            Self::Addressee => None,
        }
    }
}

impl OwnerChange {
    pub fn scope(&self) -> Scope<'_> {
        match self {
            Self::PutObject { put, .. } => Scope::Name { bucket: put.bucket, name: &put.key },
            // A source that has moved is refused with `CopySourceGone`.
            Self::CopyObject { copy, .. } => Scope::Name { bucket: copy.bucket, name: &copy.key },
            Self::CompleteUpload(complete) => Scope::Name { bucket: complete.bucket, name: &complete.key },
            Self::AdoptVersion(adopt) => Scope::Name { bucket: adopt.bucket, name: &adopt.version.key },
            Self::ForgetVersion(forget) => Scope::Name { bucket: forget.bucket, name: &forget.key },
            Self::PutReplica(put) | Self::RepairReplica { put, .. } => {
                Scope::Name { bucket: put.bucket, name: &put.replica.key }
            }
            Self::SetReplicaTags(set) => Scope::Name { bucket: set.bucket, name: &set.key },
            Self::RestoreObject(restore) => Scope::Name { bucket: restore.bucket, name: &restore.key },
            Self::SetObjectAcl { bucket, key, .. }
            | Self::SetReplicaClass { bucket, key, .. }
            | Self::RequeueMirrorKey { bucket, key, .. }
            | Self::ImportMarker { bucket, key, .. }
            | Self::SetObjectTags { bucket, key, .. }
            | Self::SetRetention { bucket, key, .. }
            | Self::SetLegalHold { bucket, key, .. }
            | Self::CreateUpload { bucket, key, .. }
            | Self::PutPart { bucket, key, .. }
            | Self::AbortUpload { bucket, key, .. }
            | Self::SetReplicaAlias { bucket, key, .. } => Scope::Name { bucket: *bucket, name: key },
            Self::RenameObject { bucket, source, target, .. } => Scope::Rename { bucket: *bucket, source, target },
            Self::DeleteObjects { bucket, .. } | Self::ImportVersions { bucket, .. } => {
                Scope::Items { bucket: *bucket }
            }
            Self::SetBucketSetting { bucket, .. }
            | Self::ChangeBucketTags { bucket, .. }
            | Self::RefillOutbox { bucket, refill: RefillOutbox::Begin { .. } } => Scope::Settings { bucket: *bucket },
            Self::SetReplication(set) => Scope::Settings { bucket: set.bucket },
            Self::SetLifecycle(set) => Scope::Settings { bucket: set.bucket },
            Self::SetNotifications(set) => Scope::Settings { bucket: set.bucket },
            Self::MirrorBucket { mirror, .. } => Scope::Settings { bucket: mirror.bucket },
            // These work on rows that were found in the range, and do nothing about rows that have left it since.
            Self::SettleBody(_)
            | Self::ClearSourceMarks { .. }
            | Self::SettleOutbox(_)
            | Self::SettleMirror(_)
            | Self::RefillOutbox { refill: RefillOutbox::Step { .. } | RefillOutbox::Replay { .. }, .. }
            | Self::ExpireVersions(_)
            | Self::MoveVersions { .. }
            | Self::SettleEvents(_)
            | Self::ClearBucket(_) => Scope::Addressee,
            Self::CreateBucket { .. }
            | Self::ForgetUsage
            | Self::QueueEvent(_)
            | Self::DeleteBucket { .. }
            | Self::DropBucket { .. }
            | Self::ChangeMarks { .. }
            | Self::CreateTree { .. }
            | Self::Tree { .. }
            | Self::NoteShared { .. }
            | Self::ForgetShared { .. }
            | Self::CreateGrant { .. }
            | Self::RenewGrant(_)
            | Self::TouchGrant(_)
            | Self::RevokeGrant { .. }
            | Self::Restore(_)
            | Self::ChangeRange(_) => Scope::Addressee,
        }
    }

    /// Addresses the command to another range of its bucket. It does nothing in the scope `Addressee`.
    pub fn readdress(&mut self, range: BucketId) {
        let bucket = match self {
            Self::PutObject { put, .. } => &mut put.bucket,
            Self::CopyObject { copy, .. } => &mut copy.bucket,
            Self::CompleteUpload(complete) => &mut complete.bucket,
            Self::AdoptVersion(adopt) => &mut adopt.bucket,
            Self::ForgetVersion(forget) => &mut forget.bucket,
            Self::PutReplica(put) | Self::RepairReplica { put, .. } => &mut put.bucket,
            Self::SetReplicaTags(set) => &mut set.bucket,
            Self::SetReplication(set) => &mut set.bucket,
            Self::SetLifecycle(set) => &mut set.bucket,
            Self::SetNotifications(set) => &mut set.bucket,
            Self::MirrorBucket { mirror, .. } => &mut mirror.bucket,
            Self::RestoreObject(restore) => &mut restore.bucket,
            Self::SetObjectAcl { bucket, .. }
            | Self::SetReplicaClass { bucket, .. }
            | Self::RequeueMirrorKey { bucket, .. }
            | Self::ImportMarker { bucket, .. }
            | Self::SetObjectTags { bucket, .. }
            | Self::SetRetention { bucket, .. }
            | Self::SetLegalHold { bucket, .. }
            | Self::CreateUpload { bucket, .. }
            | Self::PutPart { bucket, .. }
            | Self::AbortUpload { bucket, .. }
            | Self::SetReplicaAlias { bucket, .. }
            | Self::RenameObject { bucket, .. }
            | Self::DeleteObjects { bucket, .. }
            | Self::ImportVersions { bucket, .. }
            | Self::SetBucketSetting { bucket, .. }
            | Self::ChangeBucketTags { bucket, .. }
            | Self::RefillOutbox { bucket, refill: RefillOutbox::Begin { .. } } => bucket,
            _ => return,
        };
        *bucket = range;
    }

    /// Returns the new bytes that the command stores under a name.
    pub fn new_content_mut(&mut self) -> Option<&mut NewContent> {
        match self {
            Self::PutObject { put, .. } => Some(&mut put.content),
            Self::PutPart { part, .. } => Some(&mut part.content),
            Self::PutReplica(put) | Self::RepairReplica { put, .. } => match &mut put.content {
                ReplicaContent::New(content) | ReplicaContent::Sealed { content, .. } => Some(content),
                ReplicaContent::None | ReplicaContent::SameAs { .. } | ReplicaContent::Upload { .. } => None,
            },
            _ => None,
        }
    }
}

/// Refuses the draft's command unless the range with this record decides it.
pub(crate) fn check(draft: &Draft<'_>, space: BucketSpace, record: &BucketRecord) -> Decision<()> {
    let Some(range) = &record.range else { return Ok(()) };
    let holds = |name| query::holds(draft.view(), space.owner, record, name);
    let decides = match draft.scope {
        Scope::Addressee => true,
        // Another range may hold the same names.
        _ if draft.recovery.stage == Stage::Bounds => false,
        Scope::Name { name, .. } => holds(name)?,
        Scope::Rename { source, target, .. } => holds(source)? && holds(target)?,
        Scope::Settings { .. } => range.home == space.bucket && !range.shared.is_closed,
        Scope::Items { .. } => true,
    };
    if decides { Ok(()) } else { Err(Refusal::OtherRange { home: range.home }.into()) }
}

/// Returns the refusal for a bucket without a record, which may be a range that has ended.
pub(crate) fn missing_bucket(draft: &Draft<'_>, space: BucketSpace) -> Result<Refusal> {
    if draft.scope == Scope::Addressee || !space.bucket.is_spread() {
        return Ok(Refusal::NoSuchBucket);
    }
    let ended: Option<RangeHomeRecord> = draft.get(&OwnerSpace(space.owner).range_home())?;
    Ok(ended.map_or(Refusal::NoSuchBucket, |ended| Refusal::OtherRange { home: ended.home }))
}
