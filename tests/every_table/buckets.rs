//! Fills the tables of buckets and of their replication.

use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::id::{BucketId, OwnerKey, UploadId, UserId, VersionId};
use onggi_cluster::metadata::backup::{RestoreOwner, StoredRow};
use onggi_cluster::metadata::bucket::{BucketSetting, Versioning};
use onggi_cluster::metadata::command::Change;
use onggi_cluster::metadata::key::{BucketSpace, OwnerSpace};
use onggi_cluster::metadata::lifecycle::{Expiration, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use onggi_cluster::metadata::notification::{EventKind, NotificationRecord, NotificationRule, SetNotifications};
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::external::{ExternalContent, ImportedObject, ImportedVersion};
use onggi_cluster::metadata::object::import::{Origin, OriginId};
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{ETag, ObjectHeaders, StorageClass, VersionOptions};
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::region::{MirrorBucket, MirroredSettings};
use onggi_cluster::metadata::remote::remote_by_name;
use onggi_cluster::metadata::remote::{self, RemoteChange, RemoteSettings};
use onggi_cluster::metadata::replication::mirror::{
    Checks, MirrorRecord, MirrorResult, MirrorUploadRecord, SettleMirror,
};
use onggi_cluster::metadata::replication::{
    Destination, DestinationId, RefillOutbox, ReplicaTags, ReplicationRule, RuleFilter, SetReplicaTags, SetReplication,
    SettleOutbox, Settled, Settlement,
};
use onggi_cluster::metadata::source::{BucketSource, SetSource, SetSourceJob, SourceId, SourceJob, SourceProgress};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::testing::put_object;
use onggi_cluster::metadata::transition::{MoveStep, RestoreObject};
use onggi_cluster::metadata::upload::{CompleteUpload, NewPart, PartReference};
use onggi_cluster::metadata::usage::UsageRecord;
use onggi_cluster::remote::memory::MemoryRemote;
use onggi_types::format::{Level, Record};

use crate::accounts::TARGET;
use crate::store::{COMPRESSED, LARGE, SMALL, Store};

/// The bucket that is replicated to the other region.
pub const REPLICATED: &str = "replicated";
/// A bucket whose owner key lies between those of other buckets of the same owner.
pub const BOUNDARY: &str = "waiting";

const DAY_MS: u64 = 86_400_000;

/// The records that prevent the complete deletion of the buckets' owner.
pub struct Obstacles {
    user: UserId,
    locked: BucketId,
    held: VersionId,
    dropped: BucketId,
}

impl Obstacles {
    pub async fn allow_deletion(self, store: &Store) {
        let Self { user, locked, held, dropped } = self;
        let release = OwnerChange::SetLegalHold { bucket: locked, key: "z".to_owned(), version: held, is_on: false };
        store.commit(user.key_of(locked), release).await;
        store.commit_system(SystemChange::MarkDropped { user, bucket: dropped }).await;
    }
}

pub async fn fill(store: &Store, user: UserId) -> Obstacles {
    fill_replicated(&Bucket::create(store, user, REPLICATED, false).await).await;
    fill_plain(&Bucket::create(store, user, "plain", false).await).await;
    fill_waiting(&Bucket::create(store, user, BOUNDARY, false).await).await;
    fill_destination(&Bucket::create(store, user, "destination", false).await).await;
    fill_sourced(&Bucket::create(store, user, "sourced", false).await).await;
    fill_mirrored(&Bucket::create(store, user, "mirrored", false).await).await;
    let locked = Bucket::create(store, user, "locked", true).await;
    let held = fill_lock_check(&locked).await;
    let dropped = Bucket::create(store, user, "dropped", false).await;
    drop_with_history(&dropped).await;
    Obstacles { user, locked: locked.id, held, dropped: dropped.id }
}

async fn fill_replicated(bucket: &Bucket<'_>) {
    let user = bucket.user;
    let policy = format!(
        r#"{{"Version": "2012-10-17", "Statement": [
            {{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::{REPLICATED}/*"}}]}}"#
    );
    bucket.set(BucketSetting::Policy(policy)).await;
    bucket.set(BucketSetting::Tags(vec![("team".to_owned(), "sales".to_owned())])).await;
    let rule = LifecycleRule {
        id: "after a year".to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration: Some(Expiration::Days(365)),
        noncurrent: None,
        upload_days: None,
        transitions: Vec::new(),
    };
    let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
    bucket.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: bucket.id, lifecycle })).await;
    bucket.store.commit_system(SystemChange::MarkLifecycle { user, bucket: bucket.id, has_changed: true }).await;
    bucket.replicate_to("other").await;
    bucket.mark_replicated().await;

    bucket.put("kiln", LARGE).await;
    bucket.put("kiln", SMALL).await;
    bucket.put("log", COMPRESSED).await;
    bucket.put("log", COMPRESSED).await;
    bucket.put("deleted", SMALL).await;
    bucket.delete("deleted", VersionSelector::Latest, 1).await;
    let part = bucket.begin_upload("in parts", UploadId([1; 16])).await;
    let complete = CompleteUpload {
        bucket: bucket.id,
        key: "in parts".to_owned(),
        upload: UploadId([1; 16]),
        condition: WriteCondition::None,
        parts: vec![part],
        checksum: None,
        checksum_type: None,
        expected_bytes: None,
        random: 1,
    };
    bucket.commit(OwnerChange::CompleteUpload(complete)).await;
    let modified_ms = bucket.store.now_ms() - DAY_MS;
    let id = OriginId::Alias(VersionAlias([5; 16]));
    let origin = Origin { version: VersionId::new(modified_ms << 16, 1), modified_ms, id };
    bucket.commit(OwnerChange::ImportMarker { bucket: bucket.id, key: "kiln".to_owned(), origin }).await;
}

async fn fill_plain(bucket: &Bucket<'_>) {
    bucket.store.admin(&["bucket", "limit", "plain", "--requests", "1000"]);
    let rule = NotificationRule {
        id: "new objects".to_owned(),
        arn: format!("arn:minio:sqs::{TARGET}:webhook"),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: None,
        suffix: None,
    };
    let notifications = NotificationRecord { rules: vec![rule] };
    bucket.commit(OwnerChange::SetNotifications(SetNotifications { bucket: bucket.id, notifications })).await;
    bucket.store.commit_system(SystemChange::MarkNotified { user: bucket.user }).await;
    bucket.import_left_out("left out").await;
    bucket.begin_upload("unfinished", UploadId([2; 16])).await;
    bucket.restore_cold_object("cold").await;
    bucket.put("draft", LARGE).await;
    let rename = OwnerChange::RenameObject {
        token: Some("once".to_owned()),
        bucket: bucket.id,
        source: "draft".to_owned(),
        target: "report".to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 1,
    };
    bucket.commit(rename).await;
    // The null version becomes noncurrent, and a delete marker becomes the latest version again.
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    bucket.delete("report", VersionSelector::Latest, 1).await;
    let newest = bucket.put("report", SMALL).await;
    bucket.delete("report", VersionSelector::Id(newest), 1).await;
}

/// Writes versions that wait for replication to a region that the cluster does not know.
async fn fill_waiting(bucket: &Bucket<'_>) {
    bucket.replicate_to("nowhere").await;
    bucket.put("waits", LARGE).await;
    bucket.put("waits too", COMPRESSED).await;
    let clock = bucket.put("given up", SMALL).await.clock();
    let result = Settlement::GivenUp { reason: "it cannot be read".to_owned() };
    let settled = vec![Settled { destination: DestinationId(1), clock, result }];
    bucket.commit(OwnerChange::SettleOutbox(SettleOutbox { bucket: bucket.id, settled, refusal: None })).await;
    bucket.mark_replicated().await;
}

/// Leaves a key that waits, a check, a lease and an open upload of a mirror. Its remote has no key, so they stay.
async fn fill_mirrored(bucket: &Bucket<'_>) {
    let store = bucket.store;
    store.commit_system(MemoryRemote::add_change("mirror")).await;
    let remote = store.read_system(|view| remote_by_name(view, "mirror")).await.unwrap().id;
    let rule = ReplicationRule { existing_objects: Some(false), ..rule_for_all(Destination::from_remote("mirror")) };
    let set = SetReplication { bucket: bucket.id, role: String::new(), rules: vec![rule] };
    bucket.commit(OwnerChange::SetReplication(set)).await;
    let version = bucket.put("sent", SMALL).await;
    bucket.put("waits", SMALL).await;
    let clock = version.clock() + 1;
    let upload = Some(MirrorUploadRecord { remote, id: "open".to_owned(), version });
    let results = vec![
        MirrorResult::RowSettled { clock, changed: clock, result: Settlement::Delivered, checks: Checks::Object },
        MirrorResult::LeaseWanted { sender: 1, wait_ms: 0 },
        MirrorResult::UploadChanged { key: "sent".to_owned(), upload },
    ];
    let settle = SettleMirror { bucket: bucket.id, destination: DestinationId(1), results, refusal: None };
    bucket.commit(OwnerChange::SettleMirror(settle)).await;
    let mirror = Some(MirrorRecord {
        user: bucket.user,
        bucket: bucket.id,
        name: bucket.name.to_owned(),
        replaces_before_ms: 0,
    });
    store.commit_system(SystemChange::AssignMirror { remote, mirror }).await;
}

fn rule_for_all(destination: Destination) -> ReplicationRule {
    ReplicationRule {
        id: "all".to_owned(),
        priority: 1,
        enabled: true,
        filter: RuleFilter { is_first_form: false, prefix: String::new(), tags: Vec::new() },
        destination,
        account: None,
        storage_class: None,
        owner_translated: false,
        delete_markers: Some(true),
        existing_objects: None,
        replica_modifications: None,
    }
}

/// Fills the tables of a replication destination. The resync stays unfinished, because the bucket is not marked as
/// replicated.
async fn fill_destination(bucket: &Bucket<'_>) {
    let mirror = MirrorBucket { bucket: bucket.id, settings: MirroredSettings::default(), digest: [6; 32] };
    bucket.commit(OwnerChange::MirrorBucket { mirror, policy_level: Level::FIRST }).await;
    let clock = bucket.store.now_ms() << 16;
    let tags = ReplicaTags { clock, tags: vec![("came".to_owned(), "first".to_owned())] };
    let set = SetReplicaTags { bucket: bucket.id, key: "late".to_owned(), version: VersionId::new(clock, 1), tags };
    bucket.commit(OwnerChange::SetReplicaTags(set)).await;
    bucket.replicate_to("nowhere").await;
    let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: false };
    bucket.commit(OwnerChange::RefillOutbox { bucket: bucket.id, refill }).await;
}

/// Tries to drop a bucket whose locked version comes after more versions than one command checks. Returns that version.
async fn fill_lock_check(bucket: &Bucket<'_>) -> VersionId {
    for _ in 0..10 {
        bucket.delete("m", VersionSelector::Latest, 1_000).await;
    }
    let held = bucket.put("z", SMALL).await;
    bucket.put("z", SMALL).await;
    bucket
        .commit(OwnerChange::SetLegalHold { bucket: bucket.id, key: "z".to_owned(), version: held, is_on: true })
        .await;
    bucket.store.commit_system(SystemChange::MarkDropped { user: bucket.user, bucket: bucket.id }).await;
    let drop = Change::Owner { owner: bucket.owner, change: OwnerChange::DropBucket { bucket: bucket.id } };
    let outcome = bucket.store.cluster.metadata().commit(drop).await.unwrap();
    assert_eq!(outcome, Outcome::Refused(Refusal::VersionLocked));
    held
}

/// Gives a bucket a source with a paused job, and deletes two of the source's objects.
async fn fill_sourced(bucket: &Bucket<'_>) {
    let add =
        RemoteChange::AddRemote { name: "source".to_owned(), settings: RemoteSettings::default(), is_read_only: true };
    bucket.store.commit_system(SystemChange::ChangeRemote(add)).await;
    let remote = bucket.store.read_system(|view| remote::remote_by_name(view, "source")).await.unwrap().id;
    // A backup fails unless the source is complete.
    let source = BucketSource { id: SourceId(1), remote, is_complete: true, ignores_etags: false };
    bucket.set(BucketSetting::Source(SetSource { expected: None, source: Some(source) })).await;
    let job = SourceJob {
        user: bucket.user,
        bucket: bucket.id,
        bucket_name: bucket.name.to_owned(),
        source: source.id,
        remote,
        created_ms: bucket.store.now_ms(),
        is_paused: true,
        progress: SourceProgress::default(),
    };
    bucket
        .store
        .commit_system(SystemChange::SetSourceJob(Box::new(SetSourceJob { expected: None, job: Some(job) })))
        .await;
    for key in ["a", "z"] {
        bucket.put(key, SMALL).await;
        bucket.delete(key, VersionSelector::Latest, 1).await;
    }
    bucket.put("kept", SMALL).await;
    bucket.put("other", SMALL).await;
}

/// Drops a bucket that has a usage history. Its rows are kept, because it is not marked as dropped.
async fn drop_with_history(bucket: &Bucket<'_>) {
    // No command can be dated yesterday, so the bucket's usage history is written as a restore would write it.
    let yesterday = bucket.store.now_ms() / DAY_MS - 1;
    let usage = UsageRecord { first_day: yesterday, last_day: yesterday, buckets: vec![(bucket.id, 1_000)] };
    let rows = vec![StoredRow { key: OwnerSpace(bucket.owner).usage(0).into(), value: usage.to_bytes() }];
    let change = OwnerChange::Restore(RestoreOwner::RestoreRows { rows, payloads: Vec::new(), clock: 0 });
    bucket.commit(change).await;
    bucket.commit(OwnerChange::DropBucket { bucket: bucket.id }).await;
    let named = bucket.store.read_system(|view| onggi_cluster::metadata::bucket::query::bucket_name(view, "dropped"));
    let reservation = named.await.unwrap().reservation;
    bucket.store.commit_system(SystemChange::ReleaseBucketName { name: "dropped".to_owned(), reservation }).await;
}

pub struct Bucket<'s> {
    store: &'s Store,
    user: UserId,
    owner: OwnerKey,
    id: BucketId,
    name: &'static str,
}

impl<'s> Bucket<'s> {
    pub async fn create(store: &'s Store, user: UserId, name: &'static str, object_lock: bool) -> Self {
        let new = NewBucket { object_lock, ..NewBucket::default() };
        let created = store.cluster.metadata().create_bucket_with(user, name.to_owned(), new).await.unwrap();
        let Outcome::BucketCreated { bucket: id } = created else { panic!("{created:?}") };
        Self { store, user, owner: user.key_of(id), id, name }
    }

    pub fn space(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.id)
    }

    pub async fn commit(&self, change: OwnerChange) -> Outcome {
        self.store.commit(self.owner, change).await
    }

    async fn set(&self, setting: BucketSetting) {
        self.commit(OwnerChange::SetBucketSetting { bucket: self.id, setting }).await;
    }

    pub async fn put(&self, key: &str, bytes: usize) -> VersionId {
        let (content, etag) = self.store.body(self.owner, bytes).await;
        let tags = vec![("size".to_owned(), bytes.to_string())];
        let put = PutObject { content, etag, tags, quota_bytes: Some(1 << 30), ..put_object(self.id, key) };
        match self.commit(OwnerChange::put_object(put)).await {
            Outcome::ObjectWritten(written) => written.version,
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Writes an object whose restored copy stays in the queue until it expires, and has the bucket surveyed.
    async fn restore_cold_object(&self, key: &str) {
        let bucket = self.id;
        let (content, etag) = self.store.body(self.owner, LARGE).await;
        let put = PutObject { content, etag, ..put_object(bucket, key) };
        let options = VersionOptions { storage_class: StorageClass::GLACIER, ..VersionOptions::default() };
        let written = self.commit(OwnerChange::PutObject { options, event: EventKind::Put, put }).await;
        let Outcome::ObjectWritten(written) = written else { panic!("{written:?}") };
        let key = key.to_owned();
        let restore = RestoreObject { bucket, key, version: written.version, days: Some(9), day_ms: DAY_MS };
        self.commit(OwnerChange::RestoreObject(restore)).await;
        self.commit(OwnerChange::MoveVersions { bucket, step: MoveStep::Survey { epoch: 1 } }).await;
    }

    /// Imports a version with an external body. It is left out, because a backup fails while a body waits.
    async fn import_left_out(&self, key: &str) {
        let content = ExternalContent {
            bytes: 300,
            locator: "somewhere".into(),
            is_encrypted: false,
            is_etag_md5: true,
            left_out: Some("it is damaged".to_owned()),
            upload: UploadId([3; 16]),
            parts: Vec::new(),
            sealed: None,
        };
        let object = ImportedObject {
            etag: ETag { md5: [1; 16], parts: None },
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            lock: ObjectLock::NONE,
            storage_class: StorageClass::Standard,
            sealed_key: None,
            content,
        };
        let origin = Origin { version: VersionId::new(1 << 16, 1), modified_ms: 1, id: OriginId::Null };
        let versions = vec![ImportedVersion { key: key.to_owned(), origin, object: Some(object) }];
        self.commit(OwnerChange::ImportVersions { bucket: self.id, versions }).await;
    }

    async fn delete(&self, key: &str, version: VersionSelector, times: usize) {
        let delete = DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 1 };
        let deletes = vec![delete; times];
        self.commit(OwnerChange::DeleteObjects { bucket: self.id, deletes, bypass_governance: false }).await;
    }

    /// Begins an upload, and stores its first part.
    async fn begin_upload(&self, key: &str, upload: UploadId) -> PartReference {
        let create = OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket: self.id,
            upload,
            key: key.to_owned(),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            checksum: None,
            lock: ObjectLock::NONE,
        };
        self.commit(create).await;
        let (content, etag) = self.store.body(self.owner, LARGE + 1).await;
        let part = NewPart { number: 1, content, md5: etag.md5, checksum: None };
        self.commit(OwnerChange::PutPart {
            sealed_key: None,
            bucket: self.id,
            key: key.to_owned(),
            upload,
            part,
            quota_bytes: None,
        })
        .await;
        PartReference { number: 1, md5: etag.md5, checksum: None }
    }

    async fn replicate_to(&self, region: &str) {
        self.set(BucketSetting::Versioning(Versioning::Enabled)).await;
        let rule = rule_for_all(Destination { region: region.to_owned(), bucket: self.name.to_owned() });
        let set = SetReplication { bucket: self.id, role: String::new(), rules: vec![rule] };
        self.commit(OwnerChange::SetReplication(set)).await;
    }

    /// Marks the bucket as replicated, so that the sender processes it.
    async fn mark_replicated(&self) {
        self.store.commit_system(SystemChange::MarkReplicated { user: self.user, bucket: self.id }).await;
    }
}
