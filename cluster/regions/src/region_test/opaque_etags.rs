//! A version with an opaque ETag keeps it in all regions, and its bytes are still verified.

use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, opaque};
use onggi_metadata::replication::DestinationId;

use crate::RegionFault;
use crate::region_test::*;

async fn regions() -> (Region, Region) {
    let here = Region::new().await;
    let there = Region::new().await;
    let deadline = Instant::now() + PATIENCE;
    while [&here, &there].iter().any(|region| region.cluster.metadata().level() < opaque::LEVEL) {
        assert!(Instant::now() < deadline, "the level is not raised");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    (here, there)
}

async fn put_opaque(region: &Region, key: &str, bytes: usize, checksum: Option<Checksum>) {
    let (content, etag) = store(&region.cluster.data(), bytes).await;
    let etag = ETag::from_digest(opaque::digest(etag.md5));
    region.change(OwnerChange::put_object(PutObject { content, etag, checksum, ..put_object(BUCKET, key) })).await;
}

/// Waits until a version is given up with this text in its reason.
async fn wait_for_failure(region: &Region, text: &str) {
    let deadline = Instant::now() + PATIENCE;
    let metadata = region.cluster.metadata();
    loop {
        let read = |view: &dyn onggi_metadata::view::MetadataView| {
            replication::query::dead_letters(view, BucketSpace::new(owner(), BUCKET), DestinationId(1), 10)
        };
        let rows = format!("{:?}", metadata.read(Route::Owner(owner()), read).await.expect("reads"));
        if rows.contains(text) {
            return;
        }
        assert!(Instant::now() < deadline, "{rows}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_of_all_sizes_keep_their_etags_and_damage_on_the_way_is_noticed() {
    let (here, there) = regions().await;
    here.set_rule(BUCKET, remote_destination()).await;
    for bytes in [1, 1 << 20, (1 << 20) + 1, (16 << 20) + 5] {
        put_opaque(&here, &format!("size/{bytes}"), bytes, None).await;
    }
    here.put_in_parts_with("parts", &[5 << 20, 7], opaque::digest).await;
    let wire = Wire::to(&there, false);
    wire.spoiled.store(1, Ordering::Relaxed);
    here.begin_to_send(wire.clone());
    here.wait_until_sent().await;
    assert_eq!(wire.spoiled.load(Ordering::Relaxed), 0);
    assert_eq!(there.contents(BUCKET).await, here.contents(BUCKET).await);
    for listed in there.versions(BUCKET).await {
        assert!(
            matches!(&listed.record.kind, VersionKind::Object(object) if object.etag.is_opaque()),
            "{}",
            listed.key
        );
    }
    here.stop().await;
    there.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_that_do_not_match_their_checksum_are_not_sent() {
    let (here, there) = regions().await;
    here.replicate(remote_destination(), Wire::to(&there, false)).await;
    let wrong = Checksum { algorithm: ChecksumAlgorithm::Sha256, kind: ChecksumType::FullObject, value: vec![0; 32] };
    put_opaque(&here, "key", 100, Some(wrong)).await;
    wait_for_failure(&here, "does not match its checksum").await;
    assert!(there.versions(BUCKET).await.is_empty());
    here.stop().await;
    there.stop().await;
}

/// A region of format level 3, which has no marks.
struct OlderRelease(Arc<Wire>);

impl RegionLink for OlderRelease {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        if matches!(call.method, RegionMethod::ReadMarks | RegionMethod::LeaveMark) {
            return Box::pin(async { Err(RegionFault::UnknownMethod.into_error("unknown")) });
        }
        self.0.call(region, call)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_release_gets_only_the_other_versions() {
    let (here, there) = regions().await;
    here.set_rule(BUCKET, remote_destination()).await;
    put_opaque(&here, "opaque", 100, None).await;
    here.put("md5", 100).await;
    here.begin_to_send(Arc::new(OlderRelease(Wire::to(&there, false))));
    wait_for_failure(&here, "requires the new release").await;
    let keys: Vec<String> = there.versions(BUCKET).await.into_iter().map(|listed| listed.key).collect();
    assert_eq!(keys, ["md5"]);
    here.stop().await;
    there.stop().await;
}
