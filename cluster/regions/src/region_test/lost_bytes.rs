//! A resync replaces the bytes that the destination has lost, and changes nothing else.

use onggi_cluster::key_ring::KeyChoice;
use onggi_metadata::bucket::Counters;
use onggi_metadata::notification::EventKind;
use onggi_metadata::object::VersionRecord;
use onggi_metadata::replication::{DestinationId, PutReplica, RefillOutbox, Replica, ReplicaContent, ReplicaObject};

use crate::message::{OfferVersion, PutPiece, VersionOffered};
use crate::region_test::what_comes::{receiver, target, version, wait_until_empty};
use crate::region_test::*;

impl Region {
    async fn at_repair_level() -> Self {
        let region = Self::new().await;
        let is_raised = async || region.cluster.metadata().level() >= OwnerChange::REPAIR_LEVEL;
        onggi_cluster::testing::until("the level is raised", is_raised).await;
        region
    }

    async fn record(&self, key: &str) -> VersionRecord {
        self.versions(BUCKET).await.into_iter().find(|listed| listed.key == key).expect("exists").record
    }

    /// Returns the content of the version, or that of its first part.
    async fn first_content(&self, key: &str) -> Content {
        let VersionKind::Object(object) = self.record(key).await.kind else { panic!("{key} is a delete marker") };
        let content = object.content.clone();
        let read = move |view: &dyn MetadataView| replication::source::parts(view, owner(), &content);
        let parts = self.cluster.metadata().read(Route::Owner(owner()), read).await.expect("reads");
        parts.into_iter().next().map_or(object.content, |part| part.content)
    }

    async fn lose(&self, key: &str) {
        let Content::Blob { blob, .. } = self.first_content(key).await else { panic!("{key} is not in chunks") };
        self.cluster.engine().chunk_store().free(blob).await.expect("frees");
    }

    async fn resync(&self) {
        let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: true };
        self.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
        wait_until_empty(self).await;
    }

    async fn counters(&self) -> Counters {
        let read = |view: &dyn MetadataView| bucket::query::counters(view, owner(), BUCKET);
        self.cluster.metadata().read(Route::Owner(owner()), read).await.expect("reads")
    }
}

fn without_content(mut record: VersionRecord) -> VersionRecord {
    if let VersionKind::Object(object) = &mut record.kind {
        object.content = Content::Empty;
    }
    record
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_repairs_lost_replicas_in_place() {
    let here = Region::at_repair_level().await;
    let there = Region::at_repair_level().await;
    here.set_rule(BUCKET, remote_destination()).await;
    tokio::spawn(here.sender(Wire::to(&there, true)).with_constant_backoff().run(here.stop.clone()));
    for (key, bytes) in [("small", 100_000), ("large", 2 << 20), ("intact", 100_000), ("large and intact", 2 << 20)] {
        here.put(key, bytes).await;
    }
    here.put_in_parts("parts", &[5 << 20, 7]).await;
    // A delete marker makes this an older version, which is in another table.
    here.put("older", 100_000).await;
    here.wait_until_sent().await;
    let lost = ["large", "older", "parts", "small"];
    for key in lost {
        there.lose(key).await;
    }
    here.delete("older").await;
    here.wait_until_sent().await;
    let before = there.versions(BUCKET).await;

    here.resync().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);
    assert_eq!(there.counters().await, here.counters().await);
    let mut replaced = Vec::new();
    for (old, new) in before.into_iter().zip(there.versions(BUCKET).await) {
        if old.record != new.record {
            replaced.push(old.key);
        }
        assert_eq!(without_content(old.record), without_content(new.record));
    }
    assert_eq!(replaced, lost);
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_returns_to_its_source_under_its_own_named_key() {
    let source = Region::at_repair_level().await;
    let other = Region::at_repair_level().await;
    let keys = source.keys();
    let change = keys.prepare_creation("own", None, None).await.expect("wraps");
    let create = SystemChange::ChangeNamedKey { name: "own".to_owned(), change };
    source.cluster.metadata().commit(Change::System(create)).await.expect("commits");
    source.replicate(remote_destination(), Wire::to(&other, false)).await;
    other.replicate(remote_destination(), Wire::to(&source, false)).await;
    let bodies = [("small", Bytes::from(vec![1; 100_000])), ("large", Bytes::from(vec![2; 2 << 20]))];
    for (name, body) in &bodies {
        let (key, sealed_key) = keys.generate(UserId::ROOT, KeyChoice::new("own")).await.expect("generates");
        let mut writer = source.cluster.data().blob_writer_with(owner(), key);
        writer.push(body.clone()).await.expect("takes bytes");
        let content = writer.finish().await.expect("finishes");
        let put = PutObject {
            content,
            etag: ETag { md5: Md5::digest(body).into(), parts: None },
            ..put_object(BUCKET, name)
        };
        let options = VersionOptions { sealed_key: Some(sealed_key), ..VersionOptions::default() };
        source.change(OwnerChange::PutObject { options, event: EventKind::Put, put }).await;
    }
    source.wait_until_sent().await;
    for (name, _) in &bodies {
        source.lose(name).await;
    }

    other.resync().await;
    source.wait_until_sent().await;
    for (name, body) in bodies {
        let record = source.record(name).await;
        let sealed_key = record.options.sealed_key.as_ref().expect("it has a named key");
        assert_eq!(sealed_key.name, "own");
        let only = source.first_content(name).await;
        let key = keys.open(sealed_key).await.expect("opens");
        let bytes = body.len() as u64;
        let pieces: Vec<Bytes> =
            source.cluster.data().read_with(Some(&key), &only, bytes, 0..bytes).try_collect().await.expect("reads");
        assert!(pieces.concat() == body, "{name}");
    }
    source.stop().await;
    other.stop().await;
}

/// The new range has only borrowed the lost blobs.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_repaired_in_the_key_range_that_it_has_moved_to() {
    let here = Region::at_repair_level().await;
    let there = Region::at_repair_level().await;
    here.replicate(remote_destination(), Wire::to(&there, false)).await;
    let objects = [("a small", 100_000), ("x small", 100_000), ("y large", 2 << 20)];
    for (key, bytes) in objects {
        here.put(key, bytes).await;
    }
    here.wait_until_sent().await;
    for (key, _) in objects {
        there.lose(key).await;
    }
    there.split(BucketSpace::new(owner(), BUCKET), "m").await;

    here.resync().await;
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_needs_the_content_that_was_found_lost_and_the_same_etag() {
    let region = Region::at_repair_level().await;
    region.put("k", 100_000).await;
    let before = region.record("k").await;
    let stored = before.repairable_object().expect("it is an object");
    let (other, other_etag) = store(&region.cluster.data(), 100_000).await;
    for (lost, etag, is_replaced) in [
        (&Content::Empty, stored.etag, false),
        (&stored.content, other_etag, false),
        (&stored.content, stored.etag, true),
    ] {
        let object = ReplicaObject {
            bytes: stored.bytes,
            etag,
            checksum: None,
            headers: stored.headers.clone(),
            tags: Vec::new(),
        };
        let replica = Replica {
            key: "k".to_owned(),
            version: before.version,
            modified_ms: 0,
            tags_clock: 0,
            object: Some(object),
        };
        let put =
            PutReplica { bucket: BUCKET, replica, content: ReplicaContent::New(other.clone()), quota_bytes: None };
        region.change(OwnerChange::RepairReplica { lost: lost.clone(), put }).await;
        assert_eq!(region.record("k").await != before, is_replaced, "{lost:?} {etag:?}");
    }
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_piece_that_is_lost_before_its_version_is_complete_is_asked_for_again() {
    let region = Region::at_repair_level().await;
    let receiver = receiver(&region);
    let replica = version(&region, Duration::ZERO, &[]);
    let offer = OfferVersion { target: target("root"), replica: replica.clone() }.to_bytes();
    let known_pieces = async || {
        let answer =
            receiver.answer("there", RegionMethod::OfferVersion, offer.clone(), Box::pin(stream::empty())).await;
        match VersionOffered::from_bytes(&answer.expect("answers")).expect("decodes") {
            VersionOffered::Wanted { pieces } => pieces.len(),
            VersionOffered::Exists => panic!("the version has not arrived"),
        }
    };
    assert_eq!(known_pieces().await, 0);
    let put = PutPiece {
        target: target("root"),
        key: replica.key,
        version: replica.version,
        number: 1,
        md5: None,
        checksum: None,
    };
    let body = Box::pin(stream::iter([Ok(Bytes::from(vec![1; 100_000]))]));
    receiver.answer("there", RegionMethod::PutPiece, put.to_bytes(), body).await.expect("stores");
    assert_eq!(known_pieces().await, 1);

    let chunks = region.cluster.engine().chunk_store();
    for (blob, _) in chunks.blobs(None, 10).await.expect("lists") {
        chunks.free(blob).await.expect("frees");
    }
    assert_eq!(known_pieces().await, 0);
    region.stop().await;
}
