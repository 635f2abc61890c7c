//! Data from another region is validated before it is used, and sent again if it was wrong.

use onggi_cluster::metadata::object::VersionOptions;
use onggi_metadata::bucket;
use onggi_metadata::id::VersionId;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::lock::ObjectLock;
use onggi_metadata::replication::{self, DestinationId, RefillOutbox, Replica, ReplicaObject};
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;

use crate::message::{
    FindVersions, OfferVersion, PieceStored, PutPiece, PutVersions, SentVersion, Target, VersionsFound, VersionsPut,
};
use crate::region_test::*;

pub(super) fn receiver(region: &Region) -> RegionReceiver {
    RegionReceiver::new(
        region.cluster.metadata(),
        region.cluster.data(),
        region.keys(),
        Arc::new(SecretBox::new(&[7; 32])),
        NAME_RULES,
        translate_policy,
    )
}

pub(super) fn target(owner: &str) -> Target {
    Target { owner: owner.to_owned(), bucket: "b".to_owned() }
}

/// Returns a version with the content `x`, whose timestamp is `ahead` of the region's clock.
pub(super) fn version(region: &Region, ahead: Duration, tags: &[(&str, u64)]) -> Replica {
    let now_ms = region.cluster.metadata().now_ms() + ahead.as_millis() as u64;
    let object = ReplicaObject {
        bytes: 1,
        etag: ETag { md5: Md5::digest(b"x").into(), parts: None },
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: tags.iter().map(|(name, _)| ((*name).to_owned(), String::new())).collect(),
    };
    let tags_clock = tags.iter().map(|(_, clock)| *clock).max().unwrap_or(0);
    let version = VersionId::new(now_ms << 16, 1);
    Replica { key: "k".to_owned(), version, modified_ms: now_ms, tags_clock, object: Some(object) }
}

pub(super) async fn put(
    region: &Region,
    owner: &str,
    replica: &Replica,
    payload: &'static [u8],
) -> Result<Vec<Option<String>>> {
    let sent = SentVersion::Whole { replica: replica.clone(), payload: Bytes::from_static(payload) };
    let put = PutVersions { target: target(owner), versions: vec![sent] };
    let receiver = receiver(region);
    let none = Box::pin(stream::empty());
    let answer = receiver.answer("there", RegionMethod::PutVersions, put.to_bytes(), none).await?;
    Ok(VersionsPut::from_bytes(&answer)?.failures)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_is_accepted_only_if_it_is_intact_and_permitted() {
    let region = Region::new().await;
    let good = version(&region, Duration::ZERO, &[]);

    let failures = put(&region, "root", &good, b"y").await.expect("others of the call count");
    assert!(failures[0].as_deref().is_some_and(|why| why.contains("ETag")), "{failures:?}");

    let early = version(&region, Duration::from_secs(2 * 60 * 60), &[]);
    let refused = put(&region, "root", &early, b"x").await.expect_err("its clock is wrong").to_string();
    assert!(refused.contains("an hour ahead"), "{refused}");

    let metadata = region.cluster.metadata();
    let create = SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None };
    let Outcome::UserCreated { user } = metadata.commit(Change::System(create)).await.expect("commits") else {
        panic!("no user")
    };
    let disable = SystemChange::UpdateUser { user, enabled: Some(false), quota_bytes: None };
    metadata.commit(Change::System(disable)).await.expect("commits");
    let refused = put(&region, "ann", &good, b"x").await.expect_err("a disabled user gets nothing").to_string();
    assert!(refused.contains("disabled"), "{refused}");

    let piece = PutPiece {
        target: target("root"),
        key: "k".to_owned(),
        version: good.version,
        number: 1,
        md5: Some(Md5::digest(b"x").into()),
        checksum: None,
    };
    let body = Box::pin(stream::iter([Ok(Bytes::from_static(b"y"))]));
    let stored = receiver(&region).answer("there", RegionMethod::PutPiece, piece.to_bytes(), body).await;
    let refused = stored.and_then(|stored| Ok(PieceStored::from_bytes(&stored)?)).expect_err("not that piece");
    assert!(refused.to_string().contains("does not match the source"), "{refused}");

    assert_eq!(region.versions(BUCKET).await.len(), 0);
    assert_eq!(put(&region, "root", &good, b"x").await.expect("is taken"), [None]);
    assert_eq!(region.versions(BUCKET).await.len(), 1);
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resent_version_applies_newer_tags_and_no_older_ones() {
    let region = Region::new().await;
    let first = version(&region, Duration::ZERO, &[("first", 1)]);
    let with_tags = |name: &str, clock: u64| {
        let tags = version(&region, Duration::ZERO, &[(name, clock)]);
        Replica { version: first.version, modified_ms: first.modified_ms, ..tags }
    };
    for (replica, expected) in
        [(first.clone(), "first"), (with_tags("later", 3), "later"), (with_tags("old", 2), "later")]
    {
        assert_eq!(put(&region, "root", &replica, b"x").await.expect("is taken"), [None]);
        let versions = region.versions(BUCKET).await;
        let [ListedVersion { record, .. }] = &versions[..] else { panic!("{versions:?}") };
        let VersionKind::Object(object) = &record.kind else { panic!("{record:?}") };
        assert_eq!(object.tags, [(expected.to_owned(), String::new())]);
    }
    // A resync therefore sends the version again only if its tags are newer.
    let asked = [(first.version, 2), (first.version, 3), (first.version, 4), (VersionId::new(1, 1), 0)];
    let versions = asked.map(|(version, tags_clock)| (("k".to_owned(), version), tags_clock)).to_vec();
    let find = FindVersions { target: target("root"), versions };
    let none = Box::pin(stream::empty());
    let found = receiver(&region).answer("there", RegionMethod::FindVersions, find.to_bytes(), none).await;
    let found = VersionsFound::from_bytes(&found.expect("answers")).expect("is an answer");
    assert_eq!(found.stand, [true, true, false, false]);
    region.stop().await;
}

/// Covers a version that is permanently deleted before it was sent, one that arrives corrupted at first, and more
/// versions from before the rules than one command processes.
#[tokio::test(flavor = "multi_thread")]
async fn the_outbox_ends_empty_whatever_becomes_of_its_rows() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    for number in 0..600 {
        here.put(&format!("before/{number:03}"), 1).await;
    }
    let wire = Wire::to(&there_region, false);
    wire.spoiled.store(2, Ordering::Relaxed);
    wire.is_cut.store(true, Ordering::Relaxed);
    here.replicate(remote_destination(), wire.clone()).await;
    here.put("gone", 1).await;
    here.put("spoiled", 100).await;
    let gone = here.versions(BUCKET).await.into_iter().find(|listed| listed.key == "gone").expect("it was put");
    let delete = DeleteObject {
        key: gone.key,
        version: VersionSelector::Id(gone.record.version),
        condition: WriteCondition::None,
        random: 1,
    };
    here.change(OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete], bypass_governance: false }).await;
    wire.is_cut.store(false, Ordering::Relaxed);
    wait_until_empty(&here).await;
    assert_eq!(there_region.contents(BUCKET).await.len(), 1, "versions from before the rules were sent, too");

    let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: false };
    here.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
    here.wait_until_sent().await;
    wait_until_empty(&here).await;
    assert_eq!(there_region.contents(BUCKET).await, here.contents(BUCKET).await);
    here.stop().await;
    there_region.stop().await;
}

/// The destination reports which versions it has before any content is sent.
#[tokio::test(flavor = "multi_thread")]
async fn a_resync_sends_the_missing_versions() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let wire = Wire::to(&there_region, false);
    here.replicate(remote_destination(), wire.clone()).await;
    for number in 0..50 {
        here.put(&format!("{number:02}"), 10_000).await;
    }
    here.wait_until_sent().await;
    wait_until_empty(&here).await;
    let lost = there_region.versions(BUCKET).await.swap_remove(7);
    let delete = DeleteObject {
        key: lost.key,
        version: VersionSelector::Id(lost.record.version),
        condition: WriteCondition::None,
        random: 1,
    };
    there_region
        .change(OwnerChange::DeleteObjects { bucket: BUCKET, deletes: vec![delete], bypass_governance: false })
        .await;

    let sent_before = wire.head_bytes.load(Ordering::Relaxed);
    let refill = RefillOutbox::Begin { destination: DestinationId(1), with_replicas: true };
    here.change(OwnerChange::RefillOutbox { bucket: BUCKET, refill }).await;
    wait_until_empty(&here).await;
    let sent = wire.head_bytes.load(Ordering::Relaxed) - sent_before;
    assert!((10_000..20_000).contains(&sent), "{sent} bytes for one version of 10,000 and 49 that are there");
    here.wait_until_sent().await;
    here.stop().await;
    there_region.stop().await;
}

/// Waits until the outbox is empty and no resync is in progress.
pub(super) async fn wait_until_empty(region: &Region) {
    let metadata = region.cluster.metadata();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let read = |view: &dyn MetadataView| {
            let space = BucketSpace::new(owner(), BUCKET);
            Ok((
                replication::query::outbox_counts(view, space)?,
                replication::query::resync(view, space, DestinationId(1))?,
            ))
        };
        let counts = metadata.read(Route::Owner(owner()), read).await.expect("reads");
        if counts.0.is_empty() && counts.1.is_none() {
            return;
        }
        assert!(Instant::now() < deadline, "rows stay: {counts:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The source version or the rule was deleted during the transfer. An upload that a client began is not dropped.
#[tokio::test(flavor = "multi_thread")]
async fn abandoned_pieces_are_dropped() {
    let region = Region::new().await;
    let replica = version(&region, Duration::ZERO, &[]);
    let receiver = receiver(&region);
    let key = "k".to_owned();
    let offer = OfferVersion { target: target("root"), replica: replica.clone() };
    let nothing = Box::pin(stream::empty());
    receiver.answer("there", RegionMethod::OfferVersion, offer.to_bytes(), nothing).await.expect("is wanted");
    let target = target("root");
    let version = replica.version;
    let piece = PutPiece { target, key: key.clone(), version, number: 1, md5: None, checksum: None };
    let body = Box::pin(stream::iter([Ok(Bytes::from_static(b"y"))]));
    receiver.answer("there", RegionMethod::PutPiece, piece.to_bytes(), body).await.expect("is taken");
    let upload = UploadId([7; 16]);
    let headers = ObjectHeaders::default();
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: BUCKET,
        upload,
        key,
        headers,
        tags: Vec::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    region.change(create).await;

    let metadata = region.cluster.metadata();
    let counted = async |keep| {
        metadata.abort_abandoned_replica_uploads(owner(), BUCKET, keep).await.expect("drops");
        let read = |view: &dyn MetadataView| bucket::query::counters(view, owner(), BUCKET);
        let counters = metadata.read(Route::Owner(owner()), read).await.expect("reads");
        (counters.uploads, counters.bytes)
    };
    assert_eq!(counted(Duration::from_secs(60)).await, (2, 1));
    assert_eq!(counted(Duration::ZERO).await, (1, 0));
    region.stop().await;
}
