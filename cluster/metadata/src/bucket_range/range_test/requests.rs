//! The random requests of the model. They are made for the whole bucket, from the versions and uploads that it has.

use bytes::Bytes;

use super::client::{Request, versions_of};
use super::groups::{MAIN, SIBLING, SKEW_MS_MAX, START_MS};
use super::model::{Run, TARGET};
use crate::bucket::{self, BucketSetting, Versioning};
use crate::id::{BlobId, BucketId, UploadId, VersionId};
use crate::key::BucketSpace;
use crate::notification::{NotificationRecord, NotificationRule, SetNotifications};
use crate::object::alias::VersionAlias;
use crate::object::command::{CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::external;
use crate::object::import::{Origin, OriginId};
use crate::object::lock::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
use crate::object::{Compression, ETag, ObjectHeaders, Pairs, VersionOptions, VersionRecord};
use crate::owner_change::OwnerChange;
use crate::replication::{
    Destination, PutReplica, RefillOutbox, Replica, ReplicaContent, ReplicaObject, ReplicaTags, ReplicationRule,
    RuleFilter, SetReplicaTags, SetReplication,
};
use crate::test_group::owner;
use crate::testing::put_object;
use crate::upload::{self, CompleteUpload, NewPart, PartReference};
use crate::usage::DAY_MS;

/// The names have the least and the greatest character, and those on both sides of the surrogates.
pub(super) const NAMES: [&str; 14] = [
    "\0",
    "a",
    "a\0",
    "a\0/b",
    "a/",
    "a/b",
    "a/b/c",
    "a/\u{10FFFF}",
    "a/\u{10FFFF}/x",
    "a0",
    "b\u{D7FF}a",
    "b\u{E000}",
    "\u{10FFFF}",
    "\u{10FFFF}\u{10FFFF}/z",
];

/// Texts before, at and between the names, for prefixes, markers and boundaries.
pub(super) const PREFIXES: [&str; 11] =
    ["", "a", "a\0", "a\0\0", "a/", "a/b/", "a/\u{10FFFF}", "b", "b\u{D7FF}", "c", "\u{10FFFF}\u{10FFFF}"];

/// A size that is large enough for a part other than the last.
const CHUNKED_BYTES: u64 = 5 << 20;

pub(super) fn notifications(bucket: BucketId, prefix: Option<&str>) -> OwnerChange {
    let rule = NotificationRule {
        id: "all".to_owned(),
        arn: format!("arn:minio:sqs::{TARGET}:webhook"),
        events: vec!["s3:ObjectCreated:*".to_owned(), "s3:ObjectRemoved:*".to_owned()],
        prefix: prefix.map(str::to_owned),
        suffix: None,
    };
    OwnerChange::SetNotifications(SetNotifications { bucket, notifications: NotificationRecord { rules: vec![rule] } })
}

/// Returns a rule that sends the names with the prefix to a bucket of their own.
pub(super) fn replication_rule(prefix: &str, sends_existing: bool) -> ReplicationRule {
    ReplicationRule {
        id: format!("rule-{prefix}"),
        priority: 1,
        enabled: true,
        filter: RuleFilter { is_first_form: true, prefix: prefix.to_owned(), tags: Vec::new() },
        destination: Destination { region: "there".to_owned(), bucket: format!("copy-{prefix}") },
        account: None,
        storage_class: None,
        owner_translated: false,
        delete_markers: None,
        existing_objects: Some(sends_existing),
        replica_modifications: Some(true),
    }
}

impl Run {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn any_bucket(&mut self) -> BucketId {
        if self.dice.one_in(6) { SIBLING } else { MAIN }
    }

    fn any_name(&mut self) -> String {
        self.dice.pick(&NAMES).to_owned()
    }

    fn any_etag(&mut self) -> ETag {
        ETag { md5: [self.dice.below(3) as u8; 16], parts: None }
    }

    fn any_tags(&mut self) -> Pairs {
        vec![("number".to_owned(), self.next_number().to_string())]
    }

    fn any_alias(&mut self) -> VersionAlias {
        VersionAlias([self.dice.below(3) as u8; 16])
    }

    fn any_condition(&mut self) -> WriteCondition {
        match self.dice.below(16) {
            0 => WriteCondition::MustNotExist,
            1 => WriteCondition::MustExist,
            2 => WriteCondition::MustMatch(vec![self.any_etag()]),
            _ => WriteCondition::None,
        }
    }

    fn any_version(&mut self, bucket: BucketId, name: &str) -> Option<VersionRecord> {
        let versions = versions_of(self.whole.view(owner()), BucketSpace::new(owner(), bucket), name);
        self.dice.pick_any(&versions).map(|listed| listed.record)
    }

    fn any_selector(&mut self, bucket: BucketId, name: &str) -> VersionSelector {
        match self.dice.below(8) {
            0 => VersionSelector::Null,
            1..3 => VersionSelector::Latest,
            _ => self.any_version(bucket, name).map_or(VersionSelector::Latest, |version| version.selector()),
        }
    }

    fn any_retention(&mut self) -> Retention {
        let mode = self.dice.pick(&[RetentionMode::Governance, RetentionMode::Compliance]);
        Retention { mode, until_s: self.dice.pick(&[1, (START_MS + DAY_MS / 2) / 1000]) }
    }

    /// Returns a clock that is ahead of all groups, so that both buckets order it alike among their own clocks.
    fn clock_ahead(&self) -> u64 {
        let latest_ms = self.whole.latest_clock().max(self.divided.latest_clock()) >> 16;
        (latest_ms.max(self.whole.now_ms).max(self.divided.now_ms) + 2 * SKEW_MS_MAX) << 16
    }

    fn new_body(&mut self) -> NewContent {
        let number = self.next_number();
        let blob = BlobId::new(owner(), number, 0);
        let payload = || Bytes::from(format!("body {number}"));
        match self.dice.below(8) {
            0 => NewContent::empty(),
            1 => NewContent::inline(blob, payload()),
            2 => NewContent::inline(blob.encrypted(), payload()),
            3..6 => NewContent::in_volume(blob, CHUNKED_BYTES, 1 << 20),
            _ => {
                let compression = Compression { plain_prefix_bytes: 0, compressed_bytes: CHUNKED_BYTES - number };
                NewContent::in_volume(blob, CHUNKED_BYTES, 1 << 20).with_compression(Some(compression))
            }
        }
    }

    pub(super) fn new_request(&mut self) -> Request {
        let number = self.next_number();
        let bucket = self.any_bucket();
        let name = self.any_name();
        let change = match self.dice.below(40) {
            0..4 if self.has_quota() => self.new_rename(bucket, name),
            0..8 => self.new_put(bucket, &name),
            8..14 => self.new_copy(bucket, name),
            14..18 => self.new_rename(bucket, name),
            18..23 => self.new_deletes(bucket),
            23..32 => self.new_upload_step(bucket, name),
            32..34 => self.new_import(bucket, &name),
            34 => {
                let version = self.any_selector(bucket, &name);
                OwnerChange::SetObjectTags { bucket, key: name, version, tags: self.any_tags() }
            }
            _ if self.has_object_lock => self.new_lock_change(name),
            _ => self.new_replica_change(name),
        };
        // A replica that is ahead must be decided before the clocks catch up with it.
        let is_ahead = matches!(&change, OwnerChange::PutReplica(put) if put.replica.version.clock() > START_MS);
        let has_moved = change.scope().bucket() == Some(MAIN) && !is_ahead && self.dice.one_in(2);
        let stored_for = has_moved.then(|| self.pick_known_range().owner);
        Request { number, change, stored_for }
    }

    fn new_put(&mut self, bucket: BucketId, name: &str) -> OwnerChange {
        let has_retention = self.has_object_lock && self.dice.one_in(8);
        OwnerChange::put_object(PutObject {
            condition: self.any_condition(),
            content: self.new_body(),
            etag: self.any_etag(),
            tags: self.any_tags(),
            lock: ObjectLock { retention: has_retention.then(|| self.any_retention()), legal_hold: None },
            random: self.next_number(),
            // A quota of the user makes the group keep a total.
            quota_bytes: self.dice.pick(&[None, Some(u64::MAX)]),
            ..put_object(bucket, name)
        })
    }

    fn new_copy(&mut self, bucket: BucketId, name: String) -> OwnerChange {
        let source_bucket = self.any_bucket();
        let source_key = self.any_name();
        let Some(source) = self.any_version(source_bucket, &source_key) else {
            return self.new_put(source_bucket, &source_key);
        };
        OwnerChange::copy_object(CopyObject {
            source_bucket,
            source_key,
            source_version: source.version,
            bucket,
            key: name,
            condition: self.any_condition(),
            headers: self
                .dice
                .pick(&[None, Some(ObjectHeaders { expires: Some("x".to_owned()), ..Default::default() })]),
            tags: self.dice.pick(&[None, Some(Vec::new())]),
            checksum: None,
            lock: ObjectLock::NONE,
            random: self.next_number(),
            quota_bytes: None,
        })
    }

    /// A token is kept in the range of its source, so each source has tokens of its own. They are often repeated.
    fn new_rename(&mut self, bucket: BucketId, source: String) -> OwnerChange {
        let position = NAMES.iter().position(|name| *name == source).unwrap();
        let usual_target = NAMES[(position + 5) % NAMES.len()].to_owned();
        let token = self.dice.one_in(2).then(|| format!("token {position}"));
        OwnerChange::RenameObject {
            target: if token.is_some() && !self.dice.one_in(4) { usual_target } else { self.any_name() },
            token,
            bucket,
            source,
            source_condition: self.any_condition(),
            target_condition: self.any_condition(),
            random: self.next_number(),
        }
    }

    fn new_deletes(&mut self, bucket: BucketId) -> OwnerChange {
        let mut deletes = Vec::new();
        for _ in 0..=self.dice.below(3) {
            let key = self.any_name();
            let version = self.any_selector(bucket, &key);
            deletes.push(DeleteObject { key, version, condition: self.any_condition(), random: self.next_number() });
        }
        OwnerChange::DeleteObjects { bucket, deletes, bypass_governance: self.dice.one_in(2) }
    }

    /// Begins an upload, or continues one of the last ones, which may have ended.
    fn new_upload_step(&mut self, bucket: BucketId, name: String) -> OwnerChange {
        let recent = &self.uploads[self.uploads.len().saturating_sub(2)..];
        let picked = self.dice.pick_any(recent);
        let step = self.dice.below(20);
        let (Some((bucket, key, upload)), 4..) = (picked, step) else { return self.new_upload(bucket, name) };
        if step == 4 {
            return OwnerChange::AbortUpload { bucket, key, upload };
        }
        if step < 16 {
            let number = 1 + self.dice.below(3) as u16;
            let part = NewPart { number, content: self.new_body(), md5: self.any_etag().md5, checksum: None };
            return OwnerChange::PutPart { sealed_key: None, bucket, key, upload, part, quota_bytes: None };
        }
        let mut stored = upload::query::parts(self.whole.view(owner()), owner(), bucket, upload, 0, 3).unwrap();
        let last = stored.pop();
        stored.retain(|part| part.bytes == CHUNKED_BYTES);
        let parts = stored.into_iter().chain(last);
        OwnerChange::CompleteUpload(CompleteUpload {
            bucket,
            key,
            upload,
            condition: self.any_condition(),
            parts: parts.map(|part| PartReference { number: part.number, md5: part.md5, checksum: None }).collect(),
            checksum: None,
            checksum_type: None,
            expected_bytes: None,
            random: self.next_number(),
        })
    }

    fn new_upload_id(&mut self) -> UploadId {
        UploadId(u128::from(self.next_number()).to_be_bytes())
    }

    fn new_upload(&mut self, bucket: BucketId, key: String) -> OwnerChange {
        let upload = self.new_upload_id();
        self.uploads.push((bucket, key.clone(), upload));
        OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket,
            upload,
            key,
            headers: ObjectHeaders::default(),
            tags: self.any_tags(),
            checksum: None,
            lock: ObjectLock::NONE,
        }
    }

    /// Imports an old delete marker, or a version whose external body is left out.
    fn new_import(&mut self, bucket: BucketId, name: &str) -> OwnerChange {
        let number = self.next_number();
        let alias = self.any_alias();
        let id = self.dice.pick(&[OriginId::Null, OriginId::Own, OriginId::Alias(alias), OriginId::Alias(alias)]);
        let origin = Origin { version: VersionId::new(number, number), modified_ms: number, id };
        if self.dice.one_in(4) {
            return OwnerChange::ImportMarker { bucket, key: name.to_owned(), origin };
        }
        let part_numbers: &[u16] = if self.dice.one_in(2) { &[] } else { &[1, 3] };
        let mut version = external::tests::version(name, number, part_numbers);
        version.origin = origin;
        let content = &mut version.object.as_mut().unwrap().content;
        content.left_out = Some("damaged".to_owned());
        content.upload = self.new_upload_id();
        OwnerChange::ImportVersions { bucket, versions: vec![version] }
    }

    fn new_lock_change(&mut self, key: String) -> OwnerChange {
        let Some(VersionRecord { version, .. }) = self.any_version(MAIN, &key) else { return self.new_put(MAIN, &key) };
        if self.dice.one_in(2) {
            OwnerChange::SetLegalHold { bucket: MAIN, key, version, is_on: self.dice.one_in(2) }
        } else {
            let retention = Some(self.any_retention());
            OwnerChange::SetRetention { bucket: MAIN, key, version, retention, bypass_governance: self.dice.one_in(2) }
        }
    }

    /// Each name has two old replicas, which are sent again and again, also after their tags or their deletion.
    fn new_replica_change(&mut self, key: String) -> OwnerChange {
        let position = NAMES.iter().position(|name| *name == key).unwrap();
        let number = (1 + 2 * position + self.dice.below(2)) as u64;
        let mut version = VersionId::new(number, number);
        match self.dice.below(8) {
            0 => return OwnerChange::SetReplicaAlias { bucket: MAIN, key, version, alias: self.any_alias() },
            1 | 2 => {
                let clock = if self.dice.one_in(2) { self.clock_ahead() } else { self.next_number() };
                let tags = ReplicaTags { clock, tags: self.any_tags() };
                return OwnerChange::SetReplicaTags(SetReplicaTags { bucket: MAIN, key, version, tags });
            }
            3 | 4 => version = VersionId::new(self.clock_ahead(), self.next_number()),
            _ => {}
        }
        let body = self.new_body();
        let headers = ObjectHeaders::default();
        let object = ReplicaObject { bytes: body.bytes, etag: self.any_etag(), checksum: None, headers, tags: vec![] };
        let (object, content) =
            if self.dice.one_in(5) { (None, ReplicaContent::None) } else { (Some(object), ReplicaContent::New(body)) };
        let replica = Replica { key, version, modified_ms: 1, tags_clock: 0, object };
        OwnerChange::PutReplica(PutReplica { bucket: MAIN, replica, content, quota_bytes: None })
    }

    pub(super) fn new_settings(&mut self) -> OwnerChange {
        let set = |bucket, setting| OwnerChange::SetBucketSetting { bucket, setting };
        let main = self.whole.bucket(self.whole.home).unwrap();
        let destinations = self.destinations();
        match self.dice.below(12) {
            _ if main.quota_bytes.is_some() && self.dice.one_in(2) => set(MAIN, BucketSetting::Quota(None)),
            0 => {
                let bytes = bucket::query::counters(self.whole.view(owner()), owner(), MAIN).unwrap().bytes;
                let quota_bytes = self.dice.pick(&[bytes / 2, bytes + CHUNKED_BYTES, bytes + 2 * CHUNKED_BYTES]);
                set(MAIN, BucketSetting::Quota(Some(quota_bytes)))
            }
            1 => set(self.any_bucket(), BucketSetting::Versioning(Versioning::Suspended)),
            2 => set(MAIN, BucketSetting::Policy(self.dice.pick(&["", "{}"]).to_owned())),
            3..6 => notifications(self.any_bucket(), self.dice.pick(&[None, None, Some("a")])),
            _ if main.versioning != Versioning::Enabled => set(MAIN, BucketSetting::Versioning(Versioning::Enabled)),
            _ if self.has_object_lock => {
                let default = DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(1) };
                set(MAIN, BucketSetting::ObjectLock(self.dice.pick(&[None, None, Some(default)])))
            }
            6..10 if !destinations.is_empty() => {
                let destination = self.dice.pick(&destinations);
                let refill = RefillOutbox::Begin { destination, with_replicas: self.dice.one_in(2) };
                OwnerChange::RefillOutbox { bucket: MAIN, refill }
            }
            _ => {
                let prefixes = self.dice.pick::<&[&str]>(&[&[], &[""], &["a"], &["", "a"], &["", "a"]]);
                let rules = prefixes.iter().map(|prefix| replication_rule(prefix, self.dice.one_in(2))).collect();
                OwnerChange::SetReplication(SetReplication { bucket: MAIN, role: String::new(), rules })
            }
        }
    }

    /// Removes all legal holds, and waits until all retentions have ended.
    pub(super) fn end_locks(&mut self) {
        self.finish_writes();
        for name in NAMES {
            for listed in versions_of(self.whole.view(owner()), self.whole.home, name) {
                let version = listed.record.version;
                let change = OwnerChange::SetLegalHold { bucket: MAIN, key: listed.key, version, is_on: false };
                self.submit(Request { number: 0, change, stored_for: None });
            }
        }
        self.whole.now_ms += 2 * DAY_MS;
        self.divided.now_ms += 2 * DAY_MS;
    }
}
