//! Tests that replication is not held up by other buckets, by large versions, or by versions whose data is lost.

use onggi_metadata::id::BlobId;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::replication::{self, DestinationId};

use crate::region_test::*;

/// More buckets than are checked at once.
const BUCKETS: u64 = 70;

async fn wait_until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so().await {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_bucket_has_its_turn() {
    let region = Region::new().await;
    let (content, etag) = store(&region.cluster.data(), 1).await;
    for number in 0..BUCKETS {
        let bucket = BucketId(3 + number);
        region.change(OwnerChange::create_bucket(format!("n{number}"), String::new())).await;
        region
            .change(OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Versioning(Versioning::Enabled) })
            .await;
        region.set_rule(bucket, Destination { region: String::new(), bucket: "c".to_owned() }).await;
        region.put_content(bucket, &number.to_string(), content.clone(), etag).await;
    }
    region.begin_to_send(Arc::new(NoRegions));
    let copies = async || region.versions(BucketId(2)).await.len() as u64 == BUCKETS;
    wait_until("a bucket never has its turn", copies).await;
    region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_waits_behind_a_large_version() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let wire = Wire::to(&there_region, false);
    let held = wire.pieces.acquire_many(PIECES_MAX).await.expect("is open");
    here.replicate(remote_destination(), wire.clone()).await;
    here.put("large", 3 << 20).await;
    // After this time, a sender would have stopped looking for more rows.
    tokio::time::sleep(Duration::from_secs(2)).await;
    here.put("small", 1).await;
    let has_small = async || there_region.versions(BUCKET).await.iter().any(|listed| listed.key == "small");
    wait_until("the small version waits for the large one", has_small).await;
    assert_eq!(there_region.versions(BUCKET).await.len(), 1);
    drop(held);
    here.wait_until_sent().await;
    assert_eq!(there_region.contents(BUCKET).await, here.contents(BUCKET).await);
    here.stop().await;
    there_region.stop().await;
}

/// The time to catch up does not depend on how long the region was unreachable.
#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_is_back_catches_up_soon() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let wire = Wire::to(&there_region, false);
    wire.is_cut.store(true, Ordering::Relaxed);
    here.replicate(remote_destination(), wire.clone()).await;
    here.put("missed", 1).await;
    wait_until("too few calls were made", async || wire.calls.load(Ordering::Relaxed) >= 5).await;
    wire.is_cut.store(false, Ordering::Relaxed);
    let healed = Instant::now();
    here.wait_until_sent().await;
    // At this point, the backoff for a destination that responds but accepts nothing would be 15 s.
    assert!(healed.elapsed() < Duration::from_secs(12), "{:?}", healed.elapsed());
    here.stop().await;
    there_region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locally_lost_version_is_a_dead_letter_whatever_its_size() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    here.replicate(remote_destination(), Wire::to(&there_region, false)).await;
    for (key, bytes) in [("small", 100 << 10), ("large", 3 << 20)] {
        let (mut content, etag) = store(&here.cluster.data(), bytes).await;
        let Content::Blob { blob, .. } = &mut content.content else { panic!("too small to be lost") };
        *blob = BlobId::new(owner(), blob.created_ms(), 7);
        here.put_content(BUCKET, key, content, etag).await;
    }
    let dead_letters = async || {
        let read = |view: &dyn onggi_metadata::view::MetadataView| {
            replication::query::dead_letters(view, BucketSpace::new(owner(), BUCKET), DestinationId(1), 10)
        };
        here.cluster.metadata().read(Route::Owner(owner()), read).await.expect("reads").len() == 2
    };
    wait_until("the versions do not become dead letters", dead_letters).await;
    here.stop().await;
    there_region.stop().await;
}

/// Carries one piece after each offer of a version, and breaks off the others.
struct OnePiecePerAttempt {
    wire: Arc<Wire>,
    is_used_up: AtomicBool,
}

impl RegionLink for OnePiecePerAttempt {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        if call.method == RegionMethod::OfferVersion {
            self.is_used_up.store(false, Ordering::Relaxed);
        }
        if call.method == RegionMethod::PutPiece && self.is_used_up.swap(true, Ordering::Relaxed) {
            return Box::pin(async { Err(Error::new(ErrorKind::Unavailable, "the wire broke")) });
        }
        self.wire.call(region, call)
    }
}

/// Growing pauses between the nine attempts would add up to 75 seconds.
#[tokio::test(flavor = "multi_thread")]
async fn the_backoff_does_not_grow_while_pieces_arrive() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let link = OnePiecePerAttempt { wire: Wire::to(&there_region, false), is_used_up: AtomicBool::new(false) };
    here.replicate(remote_destination(), Arc::new(link)).await;
    here.put_in_parts("parts", &[5 << 20; 9]).await;
    here.wait_until_sent().await;
    assert_eq!(there_region.contents(BUCKET).await, here.contents(BUCKET).await);
    here.stop().await;
    there_region.stop().await;
}
