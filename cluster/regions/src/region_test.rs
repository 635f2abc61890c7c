//! Tests two clusters in one process. The link between them is cut, loses responses, and interrupts bodies.

mod classes;
mod divided;
mod imported;
mod lost_bytes;
mod offsite;
mod opaque_etags;
mod rollback;
mod simulation;
mod turns;
mod what_comes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use onggi_cluster::client::Route;
use onggi_cluster::data::ContentStream;
use onggi_cluster::key_ring::KeyRing;
use onggi_cluster::metadata::object::VersionOptions;
use onggi_cluster::testing::{TestEngine, initialize, put_object};
use onggi_cluster::{Cluster, ClusterOptions, DataClient};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::{self, BucketRecord, BucketSetting, Versioning};
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, OwnerKey, UploadId, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use onggi_metadata::object::lock::ObjectLock;
use onggi_metadata::object::query::{ListVersions, ListedVersion};
use onggi_metadata::object::{self, Content, ETag, ObjectHeaders, VersionKind};
use onggi_metadata::outcome::Outcome;
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::{self, Destination, ReplicationRule, ReplicationState, RuleFilter, SetReplication};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::system_change::SystemChange;
use onggi_metadata::upload::{self, CompleteUpload, NewPart, PartReference};
use onggi_metadata::view::MetadataView;
use onggi_storage_engine::env::Environment;
use onggi_types::format::Record;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::message::{PutVersions, SentVersion};
use crate::test_rules::{NAME_RULES, translate_policy};
use crate::{RegionCall, RegionLink, RegionMethod, RegionReceiver, RegionSender};

const BUCKET: BucketId = BucketId(1);
const WRITE_EXPIRY: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(60);
/// The number of pieces of large versions that can be sent at once.
const PIECES_MAX: u32 = 1_000;

fn owner() -> OwnerKey {
    UserId::ROOT.owner_key()
}

struct Region {
    cluster: Cluster,
    stop: CancellationToken,
    _engine: TestEngine,
}

impl Region {
    /// Starts a region with the versioned buckets `b` and `c`.
    async fn new() -> Self {
        let engine = TestEngine::new();
        // Only the tests split and merge key ranges.
        let options = ClusterOptions { range_entries_max: 0, ..ClusterOptions::default() };
        let cluster = Cluster::start(options, engine.open().await).await.expect("the cluster starts");
        initialize(&cluster).await;
        Self::with_buckets(cluster, engine).await
    }

    async fn with_buckets(cluster: Cluster, engine: TestEngine) -> Self {
        let region = Self { cluster, stop: CancellationToken::new(), _engine: engine };
        for (name, bucket) in [("b", BUCKET), ("c", BucketId(2))] {
            region.change(OwnerChange::create_bucket(name.to_owned(), String::new())).await;
            region
                .change(OwnerChange::SetBucketSetting {
                    bucket,
                    setting: BucketSetting::Versioning(Versioning::Enabled),
                })
                .await;
        }
        region
    }

    async fn change(&self, change: OwnerChange) -> Outcome {
        let outcome = self.cluster.metadata().commit(Change::Owner { owner: owner(), change }).await.expect("commits");
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        outcome
    }

    /// Replicates everything in `b` to this destination, starting with the next change.
    async fn replicate(&self, destination: Destination, link: Arc<dyn RegionLink>) {
        self.set_rule(BUCKET, destination).await;
        self.begin_to_send(link);
    }

    async fn set_rule(&self, bucket: BucketId, destination: Destination) {
        let mark = SystemChange::MarkReplicated { user: UserId::ROOT, bucket };
        self.cluster.metadata().commit(Change::System(mark)).await.expect("commits");
        let set = SetReplication { bucket, role: String::new(), rules: vec![rule_for_all(destination)] };
        self.change(OwnerChange::SetReplication(set)).await;
    }

    fn keys(&self) -> KeyRing {
        KeyRing::new(self.cluster.metadata(), Arc::new(SecretBox::new(&[7; 32])), None)
    }

    fn sender(&self, link: Arc<dyn RegionLink>) -> RegionSender {
        RegionSender::new(self.cluster.metadata(), self.cluster.data(), self.keys(), link)
            .with_write_expiry(WRITE_EXPIRY)
    }

    fn begin_to_send(&self, link: Arc<dyn RegionLink>) {
        tokio::spawn(self.sender(link).run(self.stop.clone()));
    }

    async fn put(&self, key: &str, bytes: usize) {
        let (content, etag) = store(&self.cluster.data(), bytes).await;
        self.put_content(BUCKET, key, content, etag).await;
    }

    async fn put_content(&self, bucket: BucketId, key: &str, content: NewContent, etag: ETag) {
        let put = PutObject {
            content,
            etag,
            headers: ObjectHeaders { content_type: Some("text/plain".to_owned()), ..ObjectHeaders::default() },
            tags: vec![("a".to_owned(), "b".to_owned())],
            random: 7,
            ..put_object(bucket, key)
        };
        self.change(OwnerChange::put_object(put)).await;
    }

    async fn put_in_parts(&self, key: &str, parts: &[usize]) {
        self.put_in_parts_with(key, parts, |md5| md5).await;
    }

    /// `digest` turns the MD5 of a part into what is stored in its place.
    async fn put_in_parts_with(&self, key: &str, parts: &[usize], digest: fn([u8; 16]) -> [u8; 16]) {
        let upload = UploadId([9; 16]);
        let create = OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: None,
            bucket: BUCKET,
            upload,
            key: key.to_owned(),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            checksum: None,
            lock: ObjectLock::NONE,
        };
        self.change(create).await;
        let mut references = Vec::new();
        for (number, bytes) in (1..).zip(parts) {
            let (content, etag) = store(&self.cluster.data(), *bytes).await;
            let md5 = digest(etag.md5);
            let part = NewPart { number, content, md5, checksum: None };
            let put = OwnerChange::PutPart {
                sealed_key: None,
                bucket: BUCKET,
                key: key.to_owned(),
                upload,
                part,
                quota_bytes: None,
            };
            self.change(put).await;
            references.push(PartReference { number, md5, checksum: None });
        }
        let complete = CompleteUpload {
            bucket: BUCKET,
            key: key.to_owned(),
            upload,
            condition: WriteCondition::None,
            parts: references,
            checksum: None,
            checksum_type: None,
            expected_bytes: None,
            random: 7,
        };
        self.change(OwnerChange::CompleteUpload(complete)).await;
    }

    async fn delete(&self, key: &str) {
        let key = key.to_owned();
        let version = VersionSelector::Latest;
        let condition = WriteCondition::None;
        let deletes = vec![DeleteObject { key, version, condition, random: 7 }];
        self.change(OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: false }).await;
    }

    async fn versions(&self, bucket: BucketId) -> Vec<ListedVersion> {
        self.versions_in(BucketSpace::new(owner(), bucket)).await
    }

    async fn versions_in(&self, bucket: BucketSpace) -> Vec<ListedVersion> {
        let list = ListVersions { limit: usize::MAX, ..ListVersions::default() };
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListVersions| {
            object::query::list_versions(view, owner, range.id, list)
        };
        self.cluster.metadata().list_ranges(bucket.into(), list, read).await.expect("reads").expect("exists").versions
    }

    async fn wait_until_sent(&self) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let versions = self.versions(BUCKET).await;
            let completed = ReplicationState::Sent { rows: 0, dead_letters: 0, has_arrived: true };
            if versions.iter().all(|listed| listed.record.replication.state == completed) {
                return;
            }
            assert!(Instant::now() < deadline, "not sent: {versions:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns everything that distinguishes versions for a client, with a hash of the content, by key and version.
    async fn contents(&self, bucket: BucketId) -> BTreeMap<String, String> {
        let mut contents = BTreeMap::new();
        for listed in self.versions(bucket).await {
            let what = match &listed.record.kind {
                VersionKind::DeleteMarker => "deleted".to_owned(),
                VersionKind::Object(object) => {
                    let hash = hex::encode(Md5::digest(self.read(&object.content, object.bytes).await));
                    format!("{} {:?} {:?} {:?} {hash}", object.bytes, object.etag, object.headers, object.tags)
                }
            };
            let name = format!("{} {} {}", listed.key, listed.record.version, listed.is_latest);
            contents.insert(name, format!("{} {what}", listed.record.modified_ms));
        }
        contents
    }

    async fn read(&self, content: &Content, bytes: u64) -> Vec<u8> {
        let Content::Parts { bucket, upload } = *content else {
            let pieces: Vec<Bytes> =
                self.cluster.data().read(content, bytes, 0..bytes).try_collect().await.expect("reads");
            return pieces.concat();
        };
        let owner = UserId::ROOT.key_of(bucket);
        let read = move |view: &dyn MetadataView| upload::query::parts(view, owner, bucket, upload, 0, 10_000);
        let mut all = Vec::new();
        for part in self.cluster.metadata().read(Route::Owner(owner), read).await.expect("reads") {
            all.extend(Box::pin(self.read(&part.content, part.bytes)).await);
        }
        all
    }

    async fn stop(self) {
        self.stop.cancel();
        self.cluster.stop().await;
    }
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

async fn store(data: &DataClient, bytes: usize) -> (NewContent, ETag) {
    let mut body = vec![0; bytes];
    Environment::real().random.fill(&mut body);
    let etag = ETag { md5: Md5::digest(&body).into(), parts: None };
    let mut writer = data.blob_writer(owner(), false);
    writer.push(body.into()).await.expect("takes bytes");
    (writer.finish().await.expect("finishes"), etag)
}

/// The link of a cluster that knows no other regions.
struct NoRegions;

impl RegionLink for NoRegions {
    fn call(&self, region: &str, _call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let error = Error::new(ErrorKind::Unavailable, format!("there is no region {region}"));
        Box::pin(std::future::ready(Err(error)))
    }
}

/// Calls the receiver of the other cluster, with the faults of a network.
struct Wire {
    receiver: RegionReceiver,
    is_cut: AtomicBool,
    /// If set, a third of the calls are executed but their responses are lost, and a fifth of the bodies are interrupted.
    is_faulty: bool,
    /// Number of batches that will arrive with corrupted content.
    spoiled: AtomicU64,
    /// Pieces of large versions wait for a permit.
    pieces: Arc<Semaphore>,
    calls: AtomicU64,
    /// The bytes sent in the bodies of calls, which carry large versions.
    bytes: Arc<AtomicU64>,
    /// The bytes sent in the heads of calls, which carry small versions.
    head_bytes: AtomicU64,
}

impl Wire {
    fn to(region: &Region, is_faulty: bool) -> Arc<Self> {
        let secrets = Arc::new(SecretBox::new(&[7; 32]));
        let receiver = RegionReceiver::new(
            region.cluster.metadata(),
            region.cluster.data(),
            region.keys(),
            secrets,
            NAME_RULES,
            translate_policy,
        );
        let is_cut = AtomicBool::new(false);
        let calls = AtomicU64::new(0);
        let bytes = Arc::default();
        let spoiled = AtomicU64::new(0);
        let pieces = Arc::new(Semaphore::new(PIECES_MAX as usize));
        let head_bytes = AtomicU64::new(0);
        Arc::new(Self { receiver, is_cut, is_faulty, spoiled, pieces, calls, bytes, head_bytes })
    }
}

impl RegionLink for Wire {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        assert_eq!(region, "there");
        assert!(call.head.len() <= RegionMethod::HEAD_BYTES_MAX);
        let number = self.calls.fetch_add(1, Ordering::Relaxed);
        if self.is_cut.load(Ordering::Relaxed) {
            return Box::pin(async { Err(Error::new(ErrorKind::Unavailable, "the wire is cut")) });
        }
        self.head_bytes.fetch_add(call.head.len() as u64, Ordering::Relaxed);
        let receiver = self.receiver.clone();
        let bytes = self.bytes.clone();
        // Faults with a fixed period would hit the same step of every attempt that makes as many calls.
        let mut dice = StdRng::seed_from_u64(number);
        let is_lost = self.is_faulty && dice.random_ratio(1, 3);
        let breaks_off = self.is_faulty && dice.random_ratio(1, 5);
        let body: ContentStream = match call.body {
            None => Box::pin(stream::empty()),
            Some(body) => {
                let counted =
                    body.pieces.inspect_ok(move |piece| _ = bytes.fetch_add(piece.len() as u64, Ordering::Relaxed));
                let broken = stream::iter([Err(Error::new(ErrorKind::Unavailable, "the wire broke"))]);
                if breaks_off { Box::pin(counted.take(3).chain(broken)) } else { Box::pin(counted) }
            }
        };
        let is_spoiled = call.method == RegionMethod::PutVersions
            && self.spoiled.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
        let head = if is_spoiled { corrupt_head(&call.head) } else { call.head };
        let pieces = self.pieces.clone();
        Box::pin(async move {
            if call.method == RegionMethod::PutPiece {
                let _permit = pieces.acquire().await;
            }
            let answer = receiver.answer("here", call.method, head, body).await;
            if is_lost { Err(Error::new(ErrorKind::OutcomeUnknown, "the answer is lost")) } else { answer }
        })
    }
}

fn corrupt_head(head: &Bytes) -> Bytes {
    let mut put = PutVersions::from_bytes(head).expect("as it was sent");
    for version in &mut put.versions {
        if let SentVersion::Whole { payload, .. } | SentVersion::Opaque { payload, .. } = version {
            *payload = payload.iter().map(|byte| !byte).collect();
        }
    }
    put.to_bytes()
}

fn remote_destination() -> Destination {
    Destination { region: "there".to_owned(), bucket: "b".to_owned() }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_of_all_sizes_arrive_over_a_faulty_network() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    here.set_rule(BUCKET, remote_destination()).await;
    tokio::spawn(here.sender(Wire::to(&there_region, true)).with_constant_backoff().run(here.stop.clone()));
    for bytes in [0, 1, 32 << 10, (32 << 10) + 1, 1 << 20, (1 << 20) + 1, (16 << 20) + 5] {
        here.put(&format!("size/{bytes}"), bytes).await;
    }
    here.put_in_parts("parts", &[5 << 20, 5 << 20, 7]).await;
    here.put("size/1", 2).await;
    here.delete("size/0").await;
    here.wait_until_sent().await;
    assert_eq!(there_region.contents(BUCKET).await, here.contents(BUCKET).await);
    let counters = |region: &Region| {
        let read = region.cluster.metadata();
        async move {
            read.read(Route::Owner(owner()), |view| bucket::query::counters(view, owner(), BUCKET))
                .await
                .expect("reads")
        }
    };
    assert_eq!(counters(&there_region).await, counters(&here).await);
    here.stop().await;
    there_region.stop().await;
}

/// The link is cut in the middle of a large version. Pieces that had arrived are not sent again.
#[tokio::test(flavor = "multi_thread")]
async fn missed_versions_are_caught_up_and_pieces_are_sent_once() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let wire = Wire::to(&there_region, false);
    wire.is_cut.store(true, Ordering::Relaxed);
    here.replicate(remote_destination(), wire.clone()).await;
    let bytes = 160 << 20;
    here.put("large", bytes).await;
    let deadline = Instant::now() + PATIENCE;
    while wire.calls.load(Ordering::Relaxed) == 0 {
        assert!(Instant::now() < deadline, "no call was made");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    wire.is_cut.store(false, Ordering::Relaxed);
    while wire.bytes.load(Ordering::Relaxed) < 130 << 20 {
        assert!(Instant::now() < deadline, "nothing is sent");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    wire.is_cut.store(true, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_secs(1)).await;
    wire.is_cut.store(false, Ordering::Relaxed);
    here.wait_until_sent().await;
    assert_eq!(there_region.contents(BUCKET).await, here.contents(BUCKET).await);
    let sent = wire.bytes.load(Ordering::Relaxed);
    assert!(sent < (bytes + (64 << 20)) as u64, "only what was under way is sent again: {sent} of {bytes}");
    here.stop().await;
    there_region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_within_the_cluster_references_the_same_bytes() {
    let region = Region::new().await;
    region.replicate(Destination { region: String::new(), bucket: "c".to_owned() }, Arc::new(NoRegions)).await;
    region.put("small", 100).await;
    region.put("large", 3 << 20).await;
    region.delete("small").await;
    region.wait_until_sent().await;
    assert_eq!(region.contents(BucketId(2)).await, region.contents(BUCKET).await);
    let blobs = |versions: Vec<ListedVersion>| -> Vec<Content> {
        let contents = versions.into_iter().filter_map(|listed| match listed.record.kind {
            VersionKind::Object(object) => Some(object.content),
            VersionKind::DeleteMarker => None,
        });
        contents.collect()
    };
    assert_eq!(blobs(region.versions(BucketId(2)).await), blobs(region.versions(BUCKET).await));
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_version_in_two_buckets_of_one_user_is_freed_with_each_of_them() {
    let here = Region::new().await;
    let there = Region::new().await;
    here.replicate(remote_destination(), Wire::to(&there, false)).await;
    let second = Destination { bucket: "c".to_owned(), ..remote_destination() };
    let second = ReplicationRule { id: "second".to_owned(), priority: 2, ..rule_for_all(second) };
    let rules = vec![rule_for_all(remote_destination()), second];
    here.change(OwnerChange::SetReplication(SetReplication { bucket: BUCKET, role: String::new(), rules })).await;
    here.put("large", 2 << 20).await;
    here.wait_until_sent().await;
    for bucket in [BUCKET, BucketId(2)] {
        assert_eq!(there.contents(bucket).await, here.contents(BUCKET).await);
        let record = there.versions(bucket).await.remove(0).record;
        let VersionKind::Object(object) = record.kind else { panic!("{record:?}") };
        let Content::Parts { upload, .. } = object.content else { panic!("{object:?}") };
        let version = VersionSelector::Id(record.version);
        let deletes =
            vec![DeleteObject { key: "large".to_owned(), version, condition: WriteCondition::None, random: 7 }];
        there.change(OwnerChange::DeleteObjects { bucket, deletes, bypass_governance: false }).await;
        let read = move |view: &dyn MetadataView| upload::query::parts(view, owner(), bucket, upload, 0, 10_000);
        let left = there.cluster.metadata().read(Route::Owner(owner()), read).await.expect("reads");
        assert!(left.is_empty(), "{bucket:?} has kept {left:?}");
    }
    here.stop().await;
    there.stop().await;
}

/// The outbox rows are kept, the status shows the reason, and replication continues once the problem is fixed.
#[tokio::test(flavor = "multi_thread")]
async fn a_destination_that_refuses_versions_gives_the_reason() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let missing = Destination { bucket: "d".to_owned(), ..remote_destination() };
    here.replicate(missing, Wire::to(&there_region, false)).await;
    here.put("key", 100).await;
    let refusal = || async {
        let space = BucketSpace::new(owner(), BUCKET);
        let metadata = here.cluster.metadata();
        let read = metadata.read(Route::Owner(owner()), move |view| replication::query::outbox_counts(view, space));
        read.await.expect("reads").into_iter().map(|(_, counts)| counts.refusal).next()
    };
    let deadline = Instant::now() + PATIENCE;
    while refusal().await.as_deref() != Some("user root has no bucket d here") {
        assert!(Instant::now() < deadline, "{:?}", refusal().await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    there_region.change(OwnerChange::create_bucket("d".to_owned(), String::new())).await;
    there_region
        .change(OwnerChange::SetBucketSetting {
            bucket: BucketId(3),
            setting: BucketSetting::Versioning(Versioning::Enabled),
        })
        .await;
    here.wait_until_sent().await;
    assert_eq!((there_region.versions(BucketId(3)).await.len(), refusal().await), (1, None));
    here.stop().await;
    there_region.stop().await;
}

#[test]
fn method_names_are_unique() {
    for method in RegionMethod::ALL {
        assert_eq!(RegionMethod::parse(method.name()), Some(method));
    }
    assert_eq!(RegionMethod::parse("else"), None);
}
