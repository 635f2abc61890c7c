//! Records of buckets, and the totals of their owner. Each bucket setting has its record, its command and its decision
//! in this file.

pub(crate) mod apply;
pub(crate) mod draft;
pub mod exclusions;
pub(crate) mod lock_check;
pub(crate) mod name;
pub mod query;
pub mod quota;
pub(crate) mod removal;
pub mod wildcard;

use bytes::Bytes;
use onggi_types::format::Level;

use crate::acl::Acl;
use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::exclusions::VersioningExclusions;
use crate::bucket_range::BucketRange;
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey, RequestId, UserId};
use crate::notification::{self, NotificationRecord};
use crate::object::Pairs;
use crate::object::lock::{BucketLock, DefaultRetention};
use crate::object::opaque::ETagMode;
use crate::outcome::{Outcome, Refusal};
use crate::source::{self, BucketSource, SetSource};
use crate::storage_class::StorageClass;

// ---- one owner's records ----

#[derive(Clone, Debug, Default, PartialEq, Record)]
#[record("owner record")]
pub struct OwnerRecord {
    /// The last bucket number that was assigned.
    pub last_bucket: u64,
    pub totals: Counters,
    /// The last day on which the counters changed (`usage`).
    #[since(level = 2)]
    pub changed_day: Option<u64>,
}

impl OwnerRecord {
    /// Returns the key of the user to whom this record under `owner` belongs.
    pub fn user_key(&self, owner: OwnerKey) -> OwnerKey {
        BucketId(self.last_bucket).user_key(owner)
    }
}

#[derive(Clone, Debug, PartialEq, Record)]
#[record("bucket record", version = 3)]
pub struct BucketRecord {
    pub id: BucketId,
    pub name: String,
    pub created_ms: u64,
    /// LocationConstraint as the client sent it. Empty for the default region.
    pub location: String,
    pub versioning: Versioning,
    pub tags: Pairs,
    /// The CORS configuration as canonical XML, already validated. Empty if there is none.
    pub cors: Bytes,
    /// Set if versions can be locked. Versioning is then always enabled.
    pub object_lock: Option<BucketLock>,
    /// Whether there is a `LifecycleRecord`. Reads and writes of objects only look it up if there is.
    pub has_lifecycle: bool,
    /// Whether there is a `NotificationRecord`. Changes of objects only look it up if there is.
    pub has_notifications: bool,
    #[since(level = 2)]
    pub encryption: BucketEncryption,
    /// Limit for `Counters::bytes`, in addition to the quota of the owner.
    #[since(level = 2)]
    pub quota_bytes: Option<u64>,
    /// Where requests for the bucket are recorded.
    #[since(level = 2)]
    pub log_target: Option<LogTarget>,
    /// The website configuration as canonical XML, already validated. Empty if there is none.
    #[since(level = 2)]
    pub website: Bytes,
    /// The keys that get no versions although versioning is enabled. Empty if the bucket has Object Lock.
    #[since(level = 4)]
    pub exclusions: VersioningExclusions,
    /// Whether the notification rules have MinIO's meaning (`notification::minio`).
    #[since(level = 4)]
    pub has_minio_notifications: bool,
    /// The ETags of new objects. `None` leaves the choice to the machine that receives them.
    #[since(level = 4)]
    pub etag_mode: Option<ETagMode>,
    /// Set if the bucket is or was divided into key ranges. The record is then that of one range, and `id` is the
    /// range's id.
    #[since(level = 4)]
    pub range: Option<Box<BucketRange>>,
    /// The storage class of new objects whose request names none.
    #[since(level = 4)]
    pub default_class: StorageClass,
    /// Whether a lifecycle rule can move a version as soon as it is written. Writes only look up the rules if so.
    #[since(level = 4)]
    pub has_immediate_transitions: bool,
    /// Whether a replication rule names or has named a remote. Changes of objects then read the rules, even without
    /// versioning.
    #[since(level = 4)]
    pub has_mirror: bool,
    /// The remote whose objects count as the bucket's own.
    #[since(level = 4)]
    pub source: Option<BucketSource>,
    /// Whether a source was ever set. Setting it again after its end would bring back deleted objects.
    #[since(level = 4)]
    pub has_had_source: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct BucketEncryption {
    pub default_key: DefaultKey,
    /// S3's `BucketKeyEnabled`, which is only reported back to clients. Every named key already saves the calls that a
    /// bucket key saves.
    pub has_bucket_key: bool,
    /// Whether new objects with a customer-provided key (SSE-C) are refused.
    pub blocks_customer_keys: bool,
}

/// The key of new objects whose request names none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub enum DefaultKey {
    #[default]
    #[tag(0)]
    None,
    #[tag(1)]
    Cluster,
    /// The id of a named key as the client wrote it (`named_key::name_from_key_id`).
    #[tag(2)]
    Named(String),
}

impl BucketEncryption {
    /// Returns the name of the default key, if it is a named one.
    pub fn named_key(&self) -> Option<&str> {
        match &self.default_key {
            DefaultKey::Named(id) => Some(crate::named_key::name_from_key_id(id)),
            DefaultKey::None | DefaultKey::Cluster => None,
        }
    }
}

/// A place for access logs: a bucket of the same owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Field)]
pub struct LogTarget {
    pub bucket: String,
    pub prefix: String,
    pub keys: LogKeys,
}

/// The part of the keys of access logs that follows the prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Field)]
pub enum LogKeys {
    /// The time of delivery.
    #[tag(0)]
    Simple,
    /// Folders for account, region, bucket and day of the requests.
    #[tag(1)]
    ByDayOfRequest,
    /// Folders for account, region, bucket and day of delivery.
    #[tag(2)]
    ByDayOfDelivery,
}

impl BucketRecord {
    /// Returns a bucket in the default region, without any setting.
    pub fn new(id: BucketId, name: String, created_ms: u64) -> Self {
        Self {
            id,
            name,
            created_ms,
            location: String::new(),
            versioning: Versioning::Never,
            tags: Pairs::new(),
            cors: Bytes::new(),
            object_lock: None,
            has_lifecycle: false,
            has_notifications: false,
            encryption: BucketEncryption::default(),
            quota_bytes: None,
            log_target: None,
            website: Bytes::new(),
            exclusions: VersioningExclusions::default(),
            has_minio_notifications: false,
            etag_mode: None,
            range: None,
            default_class: StorageClass::Standard,
            has_immediate_transitions: false,
            has_mirror: false,
            source: None,
            has_had_source: false,
        }
    }

    /// Returns the id that identifies the bucket, whichever of its ranges this record is from.
    pub fn home_id(&self) -> BucketId {
        self.range.as_ref().map_or(self.id, |range| range.home)
    }

    /// Returns whether this is the record of a bucket or of its home, and not that of a further range.
    pub fn is_home(&self) -> bool {
        self.home_id() == self.id
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Versioning {
    #[tag(0)]
    Never,
    #[tag(1)]
    Enabled,
    #[tag(2)]
    Suspended,
    /// The bucket is a tree: keys are paths, and versions are revisions of files (docs/internals/file-tree.md). This
    /// never changes.
    #[tag(3)]
    Revisions,
}

/// Access to the bucket that the owner gives others (docs/s3/access-control.md).
#[derive(Clone, Debug, Default, PartialEq, Eq, Record)]
#[record("bucket policy record", version = 2)]
pub struct BucketPolicyRecord {
    /// The policy as the owner wrote it, already validated. Empty if there is none.
    pub document: String,
    pub public_access_block: Option<PublicAccessBlock>,
    pub ownership: Ownership,
    /// `None`: the bucket is private.
    #[since(level = 2)]
    pub acl: Option<Acl>,
    /// The format level at which the policy was set. Wildcards in an Allow stand for the actions of that time, so that
    /// a new release does not give restricted callers new rights.
    #[since(level = 2, absent = Level::FIRST)]
    pub policy_level: Level,
}

/// Says who owns the objects that others write, and whether access control lists have an effect. Level 1 has a bool in
/// its place, so the last two variants need level 2.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum Ownership {
    /// The owner of the bucket did not choose. Works like `BucketOwnerPreferred`.
    #[default]
    #[tag(0, level = 1)]
    Unset,
    /// The owner of the bucket owns all objects, and lists have no effect.
    #[tag(1, level = 1)]
    BucketOwnerEnforced,
    /// The writer of an object owns it, unless the request gives it to the owner of the bucket.
    #[tag(2, level = 2)]
    BucketOwnerPreferred,
    /// The writer of an object owns it.
    #[tag(3, level = 2)]
    ObjectWriter,
}

/// Restrictions of public policies and public access control lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct PublicAccessBlock {
    /// Requests with a public ACL are rejected.
    pub block_public_acls: bool,
    /// Public grants in ACLs have no effect.
    pub ignore_public_acls: bool,
    /// Public policies are rejected.
    pub block_public_policy: bool,
    /// A public policy does not give access to anybody.
    pub restrict_public_buckets: bool,
}

// ---- the settings that one command changes ----

/// A new value for a setting of a bucket. Only services check the texts.
///
/// Its numbers are among those of `OwnerChange`, because each setting was a command of its own in release 0.1.0. A new
/// setting gets a new number, and the format level of the next release (docs/internals/data-layout.md).
#[derive(Clone, Debug, PartialEq, Field)]
pub enum BucketSetting {
    /// Versioning can be suspended, but not turned off again. It removes the exclusions.
    #[tag(3, level = 1)]
    Versioning(Versioning),
    /// An empty list removes all tags.
    #[tag(4, level = 1)]
    Tags(Pairs),
    /// Canonical XML. If empty, the configuration is removed.
    #[tag(5, level = 1)]
    Cors(Bytes),
    /// An empty document removes the policy.
    #[tag(17, level = 1)]
    Policy(String),
    /// `None` removes the settings.
    #[tag(18, level = 1)]
    PublicAccessBlock(Option<PublicAccessBlock>),
    #[tag(19, level = 1)]
    OwnershipControls(Ownership),
    /// `None` makes the bucket private.
    #[tag(87, level = 2)]
    Acl(Option<Acl>),
    /// The default for new versions. Also enables Object Lock, which cannot be disabled again.
    #[tag(41, level = 1)]
    ObjectLock(Option<DefaultRetention>),
    /// The default encryption, which applies to new objects.
    #[tag(88, level = 2)]
    Encryption(BucketEncryption),
    /// The quota in bytes. `None` removes it.
    #[tag(89, level = 2)]
    Quota(Option<u64>),
    /// `None` ends the access logs.
    #[tag(90, level = 2)]
    Logging(Option<LogTarget>),
    /// Canonical XML. If empty, the configuration is removed.
    #[tag(91, level = 2)]
    Website(Bytes),
    /// Like `Versioning`, but some keys get no versions.
    #[tag(205, level = 4)]
    VersioningExcept { versioning: Versioning, exclusions: VersioningExclusions },
    /// Like `SetNotifications`, but the rules have MinIO's meaning.
    #[tag(206, level = 4)]
    MinioNotifications(NotificationRecord),
    /// `None` returns to the setting of the machines.
    #[tag(207, level = 4)]
    ETagMode(Option<ETagMode>),
    /// The storage class of new objects whose request names none.
    #[tag(133, level = 4)]
    DefaultClass(StorageClass),
    #[tag(125, level = 4)]
    Source(SetSource),
}

impl BucketSetting {
    pub(crate) fn apply(&self, draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId) -> Decision<Outcome> {
        let mut bucket = match self {
            Self::Tags(_) | Self::Cors(_) => BucketDraft::open(draft, owner, bucket)?,
            // Refused for a drive's bucket, which always has revisions, and whose files are shared by links.
            _ => BucketDraft::open_objects(draft, owner, bucket)?,
        };
        match self {
            Self::Versioning(versioning) => set_versioning(&mut bucket, *versioning, VersioningExclusions::default())?,
            Self::VersioningExcept { versioning, exclusions } => {
                set_versioning(&mut bucket, *versioning, exclusions.clone())?
            }
            Self::MinioNotifications(rules) => return notification::apply::store_rules(bucket, rules, true),
            Self::Tags(tags) => bucket.record.tags.clone_from(tags),
            Self::Cors(cors) => bucket.record.cors.clone_from(cors),
            Self::ObjectLock(default_retention) => set_object_lock(&mut bucket, *default_retention)?,
            Self::Encryption(encryption) => bucket.record.encryption.clone_from(encryption),
            Self::Quota(quota_bytes) => bucket.record.quota_bytes = *quota_bytes,
            Self::ETagMode(mode) => bucket.record.etag_mode = *mode,
            Self::DefaultClass(class) => bucket.record.default_class = *class,
            Self::Source(set) => source::apply::set_source(&mut bucket, *set)?,
            Self::Logging(target) => bucket.record.log_target.clone_from(target),
            Self::Website(website) => bucket.record.website.clone_from(website),
            Self::Policy(document) => {
                let level = bucket.draft.level;
                return set_policy(bucket, document, level);
            }
            Self::PublicAccessBlock(block) => {
                return change_access(bucket, |access| access.public_access_block = *block);
            }
            Self::OwnershipControls(ownership) => {
                return change_access(bucket, |access| access.ownership = *ownership);
            }
            Self::Acl(acl) => return change_access(bucket, |access| access.acl.clone_from(acl)),
        }
        bucket.draft.put(bucket.space.bucket(), &bucket.record);
        Ok(Outcome::Done)
    }
}

fn set_versioning(
    bucket: &mut BucketDraft<'_, '_>,
    versioning: Versioning,
    exclusions: VersioningExclusions,
) -> Result<(), Refusal> {
    if versioning != Versioning::Enabled && is_replicated(bucket) {
        return Err(Refusal::ReplicationStands);
    }
    if (versioning != Versioning::Enabled || !exclusions.is_empty()) && bucket.record.object_lock.is_some() {
        return Err(Refusal::ObjectLockStands);
    }
    bucket.record.versioning = match (bucket.record.versioning, versioning) {
        (_, Versioning::Revisions) => return Err(Refusal::WrongBucketKind),
        (Versioning::Never, Versioning::Never) => Versioning::Never,
        (_, Versioning::Enabled) => Versioning::Enabled,
        (_, Versioning::Suspended | Versioning::Never) => Versioning::Suspended,
    };
    bucket.record.exclusions = exclusions;
    Ok(())
}

fn set_object_lock(
    bucket: &mut BucketDraft<'_, '_>,
    default_retention: Option<DefaultRetention>,
) -> Result<(), Refusal> {
    if bucket.record.versioning != Versioning::Enabled || !bucket.record.exclusions.is_empty() {
        return Err(Refusal::LockNeedsVersioning);
    }
    if is_replicated(bucket) {
        return Err(Refusal::ReplicationStands);
    }
    bucket.record.object_lock = Some(BucketLock { default_retention });
    Ok(())
}

/// Returns whether a rule sends versions. Mirrors get none, so they do not count.
fn is_replicated(bucket: &BucketDraft<'_, '_>) -> bool {
    bucket.rules.as_ref().is_some_and(|rules| rules.rules.iter().any(|rule| !rule.is_mirror()))
}

/// Stores the bucket policy. `level` determines the actions that its wildcards cover
/// (`BucketPolicyRecord::policy_level`).
pub(crate) fn set_policy(bucket: BucketDraft<'_, '_>, document: &str, level: Level) -> Decision<Outcome> {
    change_access(bucket, |access| {
        access.document = document.to_owned();
        access.policy_level = if document.is_empty() { Level::FIRST } else { level };
    })
}

fn change_access(bucket: BucketDraft<'_, '_>, change: impl FnOnce(&mut BucketPolicyRecord)) -> Decision<Outcome> {
    let BucketDraft { draft, space, .. } = bucket;
    let mut access: BucketPolicyRecord = draft.get(&space.policy())?.unwrap_or_default();
    change(&mut access);
    if access == BucketPolicyRecord::default() {
        draft.delete(space.policy())
    } else {
        draft.put(space.policy(), &access)
    }
    Ok(Outcome::Done)
}

// ---- counters and names ----

/// Exact counts of a bucket, or of all buckets of an owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("counters")]
pub struct Counters {
    /// Keys whose latest version is not a delete marker.
    pub objects: u64,
    /// Versions that hold an object, latest ones included.
    pub versions: u64,
    pub delete_markers: u64,
    /// Multipart uploads in progress.
    pub uploads: u64,
    /// Total size of all versions and of all parts of uploads in progress. This counts towards the quota.
    pub bytes: u64,
}

impl Counters {
    /// Returns whether there is any version or delete marker. A bucket without them counts as empty.
    pub fn has_versions(&self) -> bool {
        self.versions > 0 || self.delete_markers > 0
    }
}

/// The owner of a bucket name. It is `pending` until the owner's group has the bucket. The reservation connects both
/// steps.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("bucket name record", version = 2)]
pub struct BucketNameRecord {
    pub owner: UserId,
    pub reservation: RequestId,
    pub pending: bool,
    pub reserved_ms: u64,
    pub location: String,
    /// Whether the bucket is created with Object Lock.
    pub object_lock: bool,
    /// The id of the bucket, if it has a key of its own.
    #[since(level = 3)]
    pub spread: Option<BucketId>,
    /// Kept only while the name is pending, for whoever finishes the creation.
    #[since(level = 4)]
    pub settings: Option<Box<InitialSettings>>,
}

impl BucketNameRecord {
    /// Returns the owner key under which the bucket is stored.
    pub fn key(&self) -> OwnerKey {
        self.spread.map_or(self.owner.owner_key(), |bucket| self.owner.key_of(bucket))
    }
}

/// The settings that a bucket has from its creation on, besides its location and Object Lock.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct InitialSettings {
    pub tags: Pairs,
    pub ownership: Ownership,
    pub acl: Option<Acl>,
}

impl InitialSettings {
    /// Returns the changes that give these settings to a bucket that has none.
    pub fn changes(&self) -> Vec<BucketSetting> {
        let tags = (!self.tags.is_empty()).then(|| BucketSetting::Tags(self.tags.clone()));
        let ownership =
            (self.ownership != Ownership::Unset).then_some(BucketSetting::OwnershipControls(self.ownership));
        let acl = self.acl.clone().map(|acl| BucketSetting::Acl(Some(acl)));
        tags.into_iter().chain(ownership).chain(acl).collect()
    }
}

// Changes of buckets that are dropped with all their contents.

/// Removes a limited number of rows of a dropped bucket.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct ClearBucket {
    pub bucket: BucketId,
    /// Where the previous command ended; empty at the beginning. Without it, each command would scan everything that
    /// was deleted before.
    pub from: Bytes,
    pub limit: u32,
}

#[cfg(test)]
mod tests {
    use crate::bucket::{BucketPolicyRecord, BucketSetting, PublicAccessBlock, query};
    use crate::id::BucketId;
    use crate::outcome::{Outcome, Refusal};
    use crate::owner_change::OwnerChange;
    use crate::test_group::{TestGroup, owner};

    #[test]
    fn only_an_object_bucket_takes_a_policy_and_it_is_deleted_with_the_bucket() {
        let mut group = TestGroup::new();
        let bucket = BucketId(1);
        let set = |setting| OwnerChange::SetBucketSetting { bucket, setting };
        let document = || BucketSetting::Policy("{}".to_owned());
        let policy = |group: &TestGroup| query::bucket_policy(&group.records, owner(), bucket).unwrap();
        group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        assert_eq!(group.commit(set(document())), Outcome::Done);
        let block = Some(PublicAccessBlock { restrict_public_buckets: true, ..PublicAccessBlock::default() });
        group.commit(set(BucketSetting::PublicAccessBlock(block)));
        let both = BucketPolicyRecord {
            document: "{}".to_owned(),
            public_access_block: block,
            ..BucketPolicyRecord::default()
        };
        assert_eq!(policy(&group), Some(both.clone()));
        group.commit(set(BucketSetting::Policy(String::new())));
        assert_eq!(policy(&group), Some(BucketPolicyRecord { document: String::new(), ..both }));
        group.commit(set(BucketSetting::PublicAccessBlock(None)));
        assert_eq!(policy(&group), None, "an empty record is deleted");
        group.commit(set(document()));
        group.commit(OwnerChange::DeleteBucket { bucket });
        assert_eq!(policy(&group), None);

        group.commit(OwnerChange::CreateTree { name: "d".to_owned() });
        let of_drive = OwnerChange::SetBucketSetting { bucket: BucketId(2), setting: document() };
        assert_eq!(group.commit(of_drive), Outcome::Refused(Refusal::WrongBucketKind));
    }
}
