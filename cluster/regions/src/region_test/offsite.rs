//! Tests mirrors against a remote in memory that loses, delays and repeats requests.

mod lost_changes;
mod many_ranges;
mod tiers;

use onggi_cluster::remote::memory::{Faults, MemoryRemote, add_remote};
use onggi_cluster::remote::{PutOptions, RemoteBody, RemoteId, RemoteStore};
use onggi_metadata::bucket_range::{Edge, Goal};
use onggi_metadata::id::VersionId;
use onggi_metadata::lifecycle::{
    Expiration, ExpireVersions, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle,
};
use onggi_metadata::object::external::{ExternalContent, ImportedObject, ImportedVersion};
use onggi_metadata::object::import::{Origin, OriginId};
use onggi_metadata::object::{Pairs, StorageClass};
use onggi_metadata::outcome::Refusal;
use onggi_metadata::replication::mirror::{self, MirrorRecord};
use onggi_metadata::replication::{DestinationId, OutboxCounts, RefillOutbox};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::region_test::rollback::until;
use crate::region_test::*;
use crate::{Compared, RegionComparison};

/// A bucket that has never had versioning.
const PLAIN: BucketId = BucketId(3);
const ID: DestinationId = DestinationId(1);

struct Mirrored {
    region: Region,
    bucket: BucketId,
    remote: MemoryRemote,
    remote_id: RemoteId,
}

type Objects = BTreeMap<String, (String, Option<String>, Pairs)>;

impl Mirrored {
    /// Returns a bucket to which a remote is assigned. It has no rule yet, and nothing sends.
    async fn new(bucket: BucketId, seed: u64) -> Self {
        Self::in_region(Region::new().await, bucket, seed).await
    }

    async fn in_region(region: Region, bucket: BucketId, seed: u64) -> Self {
        let metadata = region.cluster.metadata();
        until("the level is not raised", async || metadata.level() >= SystemChange::MIRRORS_LEVEL).await;
        region.change(OwnerChange::create_bucket("plain".to_owned(), String::new())).await;
        let remote = MemoryRemote::new(seed);
        let remote_id = add_remote(&metadata, "far", &remote).await;
        let mirrored = Self { region, bucket, remote, remote_id };
        assert_eq!(mirrored.assign(Some(bucket)).await, Outcome::Done);
        mirrored
    }

    async fn started(bucket: BucketId, deletes: bool) -> Self {
        let mirrored = Self::new(bucket, 0).await;
        mirrored.set_rule(deletes).await;
        mirrored.region.begin_to_send(Arc::new(NoRegions));
        mirrored
    }

    async fn assign(&self, bucket: Option<BucketId>) -> Outcome {
        let mirror = bucket.map(|bucket| MirrorRecord {
            user: UserId::ROOT,
            bucket,
            name: "b".to_owned(),
            replaces_before_ms: 0,
        });
        let assign = SystemChange::AssignMirror { remote: self.remote_id, mirror };
        self.region.cluster.metadata().commit(Change::System(assign)).await.expect("commits")
    }

    async fn set_rule(&self, deletes: bool) {
        let rule = ReplicationRule { delete_markers: Some(deletes), ..rule_for_all(Destination::from_remote("far")) };
        self.set_rules(vec![rule]).await;
    }

    async fn set_rules(&self, rules: Vec<ReplicationRule>) {
        let set = SetReplication { bucket: self.bucket, role: String::new(), rules };
        self.region.change(OwnerChange::SetReplication(set)).await;
    }

    async fn set_rule_for_new_objects(&self) {
        let rule = ReplicationRule { existing_objects: Some(false), ..rule_for_all(Destination::from_remote("far")) };
        self.set_rules(vec![rule]).await;
    }

    /// Sets a lifecycle rule by which every object has expired.
    async fn expire_everything(&self) {
        let rule = LifecycleRule {
            id: "at once".to_owned(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: Some(Expiration::Date(0)),
            noncurrent: None,
            upload_days: None,
            transitions: Vec::new(),
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        self.region.change(OwnerChange::SetLifecycle(SetLifecycle { bucket: self.bucket, lifecycle })).await;
    }

    fn space(&self) -> BucketSpace {
        BucketSpace::new(owner(), self.bucket)
    }

    async fn put(&self, key: &str, bytes: usize) {
        let (content, etag) = store(&self.region.cluster.data(), bytes).await;
        self.region.put_content(self.bucket, key, content, etag).await;
    }

    async fn delete(&self, key: &str, version: VersionSelector) {
        let deletes = vec![DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 7 }];
        self.region.change(OwnerChange::DeleteObjects { bucket: self.bucket, deletes, bypass_governance: false }).await;
    }

    /// Commits a change that may be refused.
    async fn attempt(&self, change: OwnerChange) {
        self.region.cluster.metadata().commit(Change::Owner { owner: owner(), change }).await.expect("commits");
    }

    /// Returns the ids of the versions of a key, the newest first.
    async fn versions(&self, key: &str) -> Vec<VersionId> {
        let versions = self.region.versions(self.bucket).await.into_iter();
        versions.filter(|listed| listed.key == key).map(|listed| listed.record.version).collect()
    }

    async fn counts(&self) -> (OutboxCounts, bool) {
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let space = BucketSpace::new(owner, range.id);
            Ok((replication::query::outbox_counts(view, space)?, replication::query::resync(view, space, ID)?))
        };
        let all = self.region.cluster.metadata().read_ranges(self.space(), read).await.expect("reads").expect("exists");
        let mut sum = OutboxCounts::default();
        let mut is_refilling = false;
        for (counts, resync) in all.ranges.into_iter().map(|range| range.found) {
            counts.into_iter().for_each(|(_, counts)| sum.include(counts));
            is_refilling |= resync.is_some();
        }
        (sum, is_refilling)
    }

    /// Moves the names of the home from `boundary` on into a new key range.
    async fn split(&self, boundary: &str) {
        let metadata = self.region.cluster.metadata();
        let begun = metadata.begin_move(self.space(), Edge::Upper, Goal::Boundary(boundary.to_owned())).await;
        metadata.run_move(self.space(), &begun.expect("commits").expect("begins")).await.expect("moves");
    }

    async fn drained(&self) {
        until("rows stay", async || matches!(self.counts().await, (OutboxCounts { rows: 0, .. }, false))).await;
    }

    async fn local(&self) -> Objects {
        let mut objects = Objects::new();
        for listed in self.region.versions(self.bucket).await.into_iter().filter(|listed| listed.is_latest) {
            if let VersionKind::Object(object) = listed.record.kind {
                let md5 = hex::encode(Md5::digest(self.region.read(&object.content, object.bytes).await));
                objects.insert(listed.key, (md5, object.headers.content_type, object.tags));
            }
        }
        objects
    }

    fn at_remote(&self) -> Objects {
        let objects = self.remote.objects().into_iter();
        objects
            .map(|(key, copy)| (key, (hex::encode(Md5::digest(&copy.body)), copy.head.headers.content_type, copy.tags)))
            .collect()
    }

    async fn assert_equal(&self) {
        self.drained().await;
        assert_eq!(self.at_remote(), self.local().await);
    }

    /// Returns the keys that are missing, extra, different and newer at the remote.
    async fn verify(&self) -> [Vec<String>; 4] {
        let comparison = RegionComparison::new(self.region.cluster.metadata(), Arc::new(NoRegions));
        let destination = (ID, Destination::from_remote("far"));
        let compared = Compared { owner: owner(), owner_name: String::new(), bucket: self.bucket, destination };
        let mut keys: [Vec<String>; 4] = Default::default();
        let mut after = None;
        loop {
            let page = comparison.page(&compared, after).await.expect("compares");
            for (keys, found) in keys.iter_mut().zip([page.missing, page.extra, page.different, page.newer]) {
                keys.extend(found.into_iter().map(|(key, _)| key));
            }
            after = page.next;
            if after.is_none() {
                return keys;
            }
        }
    }

    async fn random_change(&self, random: &mut StdRng) {
        let bucket = self.bucket;
        let key = format!("k{}", random.random_range(0..12));
        match random.random_range(0..10) {
            0..4 => self.put(&key, random.random_range(0..3_000)).await,
            4 | 5 => self.delete(&key, VersionSelector::Latest).await,
            6 => {
                let tags = vec![("n".to_owned(), random.random_range(0..100).to_string())];
                self.attempt(OwnerChange::SetObjectTags { bucket, key, version: VersionSelector::Latest, tags }).await;
            }
            7 => {
                let rename = OwnerChange::RenameObject {
                    token: None,
                    bucket,
                    source: key,
                    target: format!("k{}", random.random_range(0..12)),
                    source_condition: WriteCondition::None,
                    target_condition: WriteCondition::None,
                    random: 7,
                };
                self.attempt(rename).await;
            }
            _ => {
                let versions = self.versions(&key).await;
                if let Some(version) = versions.get(random.random_range(0..2)) {
                    self.delete(&key, VersionSelector::Id(*version)).await;
                }
            }
        }
    }
}

/// Two senders work at once, as two nodes do that both believe that they lead the group.
async fn converges(bucket: BucketId, seed: u64) {
    let mirrored = Mirrored::new(bucket, seed).await;
    let mut random = StdRng::seed_from_u64(seed);
    mirrored.put("from before the rule", 100).await;
    mirrored.remote.set_faults(Faults {
        drop_before: 0.05,
        drop_after: 0.05,
        late: 0.15,
        repeat: 0.3,
        throttle: 0.05,
        delay_max: Duration::from_millis(30),
        late_max: Duration::from_secs(3),
        ..Faults::default()
    });
    mirrored.set_rule(true).await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    for _ in 0..200 {
        mirrored.random_change(&mut random).await;
        tokio::time::sleep(Duration::from_millis(15)).await;
    }
    mirrored.remote.set_faults(Faults::default());
    mirrored.drained().await;
    mirrored.remote.settle().await;
    let local = mirrored.local().await;
    until(&format!("seed {seed}: the remote differs"), async || mirrored.at_remote() == local).await;
    assert_eq!(mirrored.counts().await.0.dead_letters, 0, "seed {seed}");
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remote_ends_with_the_latest_state_whatever_is_lost_late_or_repeated() {
    futures::future::join_all([(PLAIN, 1), (PLAIN, 2), (BUCKET, 3), (BUCKET, 4)].map(|(b, seed)| converges(b, seed)))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_lands_after_a_newer_one_is_undone() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    for key in ["overwritten", "deleted", "written again"] {
        mirrored.put(key, 100).await;
    }
    mirrored.drained().await;
    let old = mirrored.remote.objects();
    mirrored.delete("written again", VersionSelector::Latest).await;
    mirrored.drained().await;
    mirrored.put("written again", 100).await;
    mirrored.put("overwritten", 100).await;
    mirrored.delete("deleted", VersionSelector::Latest).await;
    mirrored.assert_equal().await;

    // This remote ignores conditions.
    for key in ["overwritten", "deleted"] {
        let options = PutOptions { headers: old[key].head.headers.clone(), ..PutOptions::default() };
        mirrored.remote.put(key, &options, RemoteBody::from_bytes(old[key].body.clone())).await.expect("puts");
    }
    mirrored.remote.remove("written again");
    let local = mirrored.local().await;
    let deadline = Instant::now() + 2 * PATIENCE;
    while mirrored.at_remote() != local {
        assert!(Instant::now() < deadline, "the late requests stay: {:?}", mirrored.at_remote());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_and_resyncs_add_no_version_and_no_delete_marker() {
    let mirrored = Mirrored::started(BUCKET, true).await;
    mirrored.remote.set_versioned(true);
    mirrored.remote.set_faults(Faults { drop_after: 0.2, ..Faults::default() });
    let keys: Vec<String> = (0..30).map(|number| number.to_string()).collect();
    for key in &keys {
        mirrored.put(key, 100).await;
    }
    mirrored.assert_equal().await;
    for key in &keys[..15] {
        mirrored.delete(key, VersionSelector::Latest).await;
    }
    let refill = RefillOutbox::Begin { destination: ID, with_replicas: true };
    mirrored.region.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
    mirrored.assert_equal().await;
    for (at, key) in keys.iter().enumerate() {
        assert_eq!(mirrored.remote.versions(key).len(), if at < 15 { 2 } else { 1 }, "{key}");
    }
    mirrored.region.wait_until_sent().await;
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_latest_version_counts_and_deletes_follow_only_if_the_rule_says_so() {
    let mirrored = Mirrored::started(BUCKET, false).await;
    for bytes in 1..=3 {
        mirrored.put("k", bytes).await;
    }
    mirrored.assert_equal().await;
    let versions = mirrored.versions("k").await;
    mirrored.delete("k", VersionSelector::Id(versions[2])).await;
    mirrored.assert_equal().await;
    assert_eq!(mirrored.remote.objects()["k"].body.len(), 3);
    mirrored.delete("k", VersionSelector::Id(versions[0])).await;
    mirrored.assert_equal().await;
    assert_eq!(mirrored.remote.objects()["k"].body.len(), 2);

    // An object that is deleted while it waits is still sent.
    mirrored.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    mirrored.put("k", 4).await;
    mirrored.delete("k", VersionSelector::Latest).await;
    mirrored.remote.set_faults(Faults::default());
    mirrored.drained().await;
    assert_eq!(mirrored.remote.objects()["k"].body.len(), 4);
    assert_eq!(mirrored.remote.calls("delete"), 0);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_expires_only_after_it_was_sent_and_then_at_the_remote_too() {
    for bucket in [PLAIN, BUCKET] {
        let mirrored = Mirrored::new(bucket, 0).await;
        mirrored.set_rule(true).await;
        mirrored.put("k", 1).await;
        mirrored.expire_everything().await;
        let versions = vec![("k".to_owned(), mirrored.versions("k").await[0])];
        let expire = OwnerChange::ExpireVersions(ExpireVersions { bucket, versions });
        mirrored.attempt(expire.clone()).await;
        mirrored.region.begin_to_send(Arc::new(NoRegions));
        mirrored.drained().await;
        assert_eq!(mirrored.at_remote().len(), 1);
        mirrored.attempt(expire).await;
        mirrored.drained().await;
        assert!(mirrored.at_remote().is_empty());
        mirrored.region.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_object_resumes_and_leaves_no_upload_behind() {
    let mirrored = Mirrored::new(BUCKET, 5).await;
    mirrored.remote.set_faults(Faults { is_full: true, ..Faults::default() });
    mirrored.region.put_in_parts("large", &[6 << 20, 11 << 20, 7]).await;
    mirrored.set_rule(true).await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    until("the refusal is not shown", async || mirrored.counts().await.0.refusal.contains("full")).await;
    let [upload] = <[_; 1]>::try_from(mirrored.remote.open_uploads()).expect("has one upload");

    // The first part arrives, and so does a request to begin another upload.
    assert_eq!(mirrored.assign(None).await, Outcome::Done);
    until("it still sends", async || mirrored.counts().await.0.refusal.contains("not assigned")).await;
    mirrored.remote.set_faults(Faults::default());
    let listed = mirrored.region.versions(BUCKET).await.remove(0);
    let VersionKind::Object(object) = listed.record.kind else { panic!("a delete marker") };
    let first = Bytes::from(mirrored.region.read(&object.content, object.bytes).await).slice(..8 << 20);
    mirrored.remote.put_part("large", &upload.id, 1, RemoteBody::from_bytes(first)).await.expect("puts");
    mirrored.remote.create_upload("large", &PutOptions::default()).await.expect("creates");
    let parts_before = mirrored.remote.calls("put_part");
    assert_eq!(mirrored.assign(Some(BUCKET)).await, Outcome::Done);
    mirrored.assert_equal().await;
    assert_eq!(mirrored.remote.calls("put_part") - parts_before, 2);
    assert!(mirrored.remote.open_uploads().is_empty());
    mirrored.region.stop().await;
}

/// Each attempt gets about one part through. Growing pauses would add up to more than a minute.
#[tokio::test(flavor = "multi_thread")]
async fn the_backoff_does_not_grow_while_parts_arrive() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    mirrored.remote.set_faults(Faults { part_interval: Duration::from_millis(900), ..Faults::default() });
    mirrored.put("large", 80 << 20).await;
    mirrored.assert_equal().await;
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_rule_drops_its_queue_and_aborts_its_uploads() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    mirrored.put("checked", 1).await;
    mirrored.put("checked", 2).await;
    mirrored.drained().await;
    mirrored.remote.set_faults(Faults { is_full: true, ..Faults::default() });
    mirrored.put("small", 1).await;
    mirrored.put("large", 17 << 20).await;
    until("no part is tried", async || mirrored.remote.calls("put_part") > 0).await;
    mirrored.set_rules(Vec::new()).await;
    mirrored.drained().await;
    let space = mirrored.space();
    let metadata = mirrored.region.cluster.metadata();
    let read = move |view: &dyn MetadataView| mirror::destinations_with_records(view, space);
    until("records stay", async || metadata.read(Route::Owner(owner()), read).await.expect("reads").is_empty()).await;
    assert!(mirrored.remote.open_uploads().is_empty());
    assert_eq!(mirrored.at_remote().into_keys().collect::<Vec<_>>(), ["checked"]);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_cannot_be_sent_blocks_no_other_and_verify_finds_every_difference() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    for key in ["../outside", "a", "b", "c", "d"] {
        mirrored.put(key, 10).await;
    }
    mirrored.drained().await;
    assert_eq!(mirrored.counts().await.0.dead_letters, 1);
    mirrored.remote.remove("a");
    mirrored.remote.insert("b", Bytes::from_static(b"0123456789"));
    mirrored.remote.set_tags("c", None, &Vec::new()).await.expect("sets");
    mirrored.remote.insert("e", Bytes::new());
    assert_eq!(mirrored.verify().await, [vec!["../outside", "a"], vec!["e"], vec!["b", "c"], vec![]]);

    mirrored.delete("../outside", VersionSelector::Latest).await;
    let refill = RefillOutbox::Begin { destination: ID, with_replicas: true };
    mirrored.region.change(OwnerChange::RefillOutbox { bucket: PLAIN, refill }).await;
    mirrored.drained().await;
    assert_eq!(mirrored.verify().await, [vec![], vec!["e"], vec![], vec![]]);
    assert_eq!(mirrored.counts().await.0.dead_letters, 0);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_is_the_mirror_of_one_bucket() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    let outcome = mirrored.assign(Some(BUCKET)).await;
    assert!(matches!(outcome, Outcome::Refused(Refusal::RemoteInUse { .. })), "{outcome:?}");
    // Even a rule that was stored somehow sends nothing.
    let other = Mirrored { bucket: BUCKET, ..mirrored };
    other.region.replicate(Destination::from_remote("far"), Arc::new(NoRegions)).await;
    other.put("k", 1).await;
    until("no refusal is shown", async || other.counts().await.0.refusal.contains("not assigned")).await;
    assert!(other.remote.objects().is_empty());
    other.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_checks_move_with_their_names() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    for key in ["a", "x", "y", "z", "x"] {
        mirrored.put(key, 10).await;
        mirrored.drained().await;
    }
    mirrored.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    mirrored.remote.remove("x");
    mirrored.delete("y", VersionSelector::Latest).await;
    mirrored.put("z", 20).await;
    mirrored.split("m").await;
    mirrored.put("w", 10).await;
    mirrored.remote.set_faults(Faults::default());
    let local = mirrored.local().await;
    assert_eq!(local.len(), 4);
    until("the remote differs", async || mirrored.at_remote() == local).await;
    mirrored.drained().await;
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_ahead_of_the_first_walk_sends_no_deleted_object() {
    let mirrored = Mirrored::new(BUCKET, 0).await;
    for key in ["x", "y", "y"] {
        mirrored.put(key, 10).await;
    }
    mirrored.delete("x", VersionSelector::Latest).await;
    mirrored.set_rule(false).await;
    mirrored.split("m").await;
    assert_eq!(mirrored.counts().await.0.rows, 1, "only the latest version of y waits");
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.drained().await;
    assert_eq!(mirrored.at_remote().into_keys().collect::<Vec<_>>(), ["y"]);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_is_left_out_does_not_arrive_empty() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    mirrored.remote.insert("k", Bytes::from_static(b"the last copy"));
    let content = ExternalContent {
        bytes: 0,
        locator: Bytes::new(),
        is_encrypted: false,
        is_etag_md5: false,
        left_out: Some("its size is not known".to_owned()),
        upload: UploadId([1; 16]),
        parts: Vec::new(),
        sealed: None,
    };
    let object = ImportedObject {
        etag: ETag { md5: [1; 16], parts: None },
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        lock: ObjectLock::NONE,
        storage_class: StorageClass::default(),
        sealed_key: None,
        content,
    };
    let origin = Origin { version: VersionId::new(1, 1), modified_ms: 1, id: OriginId::Null };
    let versions = vec![ImportedVersion { key: "k".to_owned(), origin, object: Some(object) }];
    mirrored.attempt(OwnerChange::ImportVersions { bucket: PLAIN, versions }).await;
    mirrored.drained().await;
    assert_eq!(mirrored.counts().await.0.dead_letters, 1);
    assert_eq!(mirrored.remote.calls("put"), 0);
    mirrored.region.stop().await;
}

/// A PUT of the deleted object may still be on its way, and the next object of the key needs no checks of its own.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_deleted_while_it_waits_is_checked_even_if_deletes_do_not_follow() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    mirrored.set_rule(false).await;
    mirrored.put("k", 1).await;
    mirrored.delete("k", VersionSelector::Latest).await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.drained().await;
    let space = mirrored.space();
    let read = move |view: &dyn MetadataView| mirror::checks(view, space, ID, None, 10);
    let checks = mirrored.region.cluster.metadata().read(Route::Owner(owner()), read).await.expect("reads");
    assert_eq!(checks.iter().map(|(_, check)| check.key.as_str()).collect::<Vec<_>>(), ["k"]);
    mirrored.region.stop().await;
}
