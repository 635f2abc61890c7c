//! An imported version has the same id and the same headers in all regions.

use onggi_cluster::testing::until;
use onggi_metadata::id::VersionId;
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::import::{Origin, OriginId};
use onggi_metadata::replication::DestinationId;
use onggi_types::format::Level;

use crate::region_test::*;
use crate::{Compared, RegionComparison};

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_follows_its_version() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let deadline = Instant::now() + PATIENCE;
    while [&here, &there_region].iter().any(|region| region.cluster.metadata().level() < Level(3)) {
        assert!(Instant::now() < deadline, "the level is not raised");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    here.replicate(remote_destination(), Wire::to(&there_region, false)).await;
    let alias = VersionAlias([1; 16]);
    let origin = Origin { version: VersionId::new(1, 1), modified_ms: 1, id: OriginId::Alias(alias) };
    here.change(OwnerChange::ImportMarker { bucket: BUCKET, key: "k".to_owned(), origin }).await;
    here.wait_until_sent().await;
    assert_eq!(there_region.versions(BUCKET).await[0].record.options.alias(), Some(alias));

    // A comparison with an empty bucket reports the missing version by the id that clients know.
    let destination = (DestinationId(1), Destination { region: String::new(), bucket: "c".to_owned() });
    let compared = Compared { owner: owner(), owner_name: String::new(), bucket: BUCKET, destination };
    let comparison = RegionComparison::new(here.cluster.metadata(), Arc::new(NoRegions));
    let page = comparison.page(&compared, None).await.expect("compares");
    assert_eq!(page.aliases[&page.missing[0]], alias);
    here.stop().await;
    there_region.stop().await;
}

/// Answers calls with aliases as a destination does that is unavailable.
struct RefusesAliases(Arc<Wire>);

impl RegionLink for RefusesAliases {
    fn call(&self, region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let has_alias = call.method == RegionMethod::PutVersions
            && matches!(PutVersions::from_bytes(&call.head).expect("reads").versions[..], [SentVersion::Alias { .. }]);
        if has_alias {
            return Box::pin(std::future::ready(Err(Error::new(ErrorKind::Unavailable, "busy"))));
        }
        self.0.call(region, call)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_that_meets_a_busy_destination_waits_instead_of_failing() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    let metadata = here.cluster.metadata();
    until("the level is raised", async || metadata.level() >= Level(3)).await;
    here.replicate(remote_destination(), Arc::new(RefusesAliases(Wire::to(&there_region, false)))).await;
    let origin = Origin { version: VersionId::new(1, 1), modified_ms: 1, id: OriginId::Alias(VersionAlias([1; 16])) };
    here.change(OwnerChange::ImportMarker { bucket: BUCKET, key: "k".to_owned(), origin }).await;
    until("the destination counts as refusing", async || {
        let space = BucketSpace::new(owner(), BUCKET);
        let read = metadata.read(Route::Owner(owner()), move |view| replication::query::outbox_counts(view, space));
        read.await.expect("reads").into_iter().any(|(_, counts)| counts.refusal == "busy")
    })
    .await;
    drop(metadata);
    here.stop().await;
    there_region.stop().await;
}

/// MinIO's dialect allows these headers. Together, they are larger than a message.
#[tokio::test(flavor = "multi_thread")]
async fn long_headers_are_divided_among_messages() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    here.set_rule(BUCKET, remote_destination()).await;
    let text = Some("x".repeat(64 << 10));
    let headers = ObjectHeaders {
        content_type: text.clone(),
        content_language: text.clone(),
        content_disposition: text.clone(),
        cache_control: text,
        ..ObjectHeaders::default()
    };
    for number in 0..17 {
        let (content, etag) = store(&here.cluster.data(), 10).await;
        let put = PutObject { content, etag, headers: headers.clone(), ..put_object(BUCKET, &number.to_string()) };
        here.change(OwnerChange::put_object(put)).await;
    }
    here.begin_to_send(Wire::to(&there_region, false));
    here.wait_until_sent().await;
    assert_eq!(there_region.versions(BUCKET).await.len(), 17);
    here.stop().await;
    there_region.stop().await;
}

/// With `--no-compat`, MinIO gives a single PUT a random ETag with the suffix `-1`, and copies of the object keep it.
#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_etag_with_a_suffix_does_not_stop_replication() {
    let here = Region::new().await;
    let there_region = Region::new().await;
    here.replicate(remote_destination(), Wire::to(&there_region, false)).await;
    for bytes in [10, (16 << 20) + 5] {
        let (content, _) = store(&here.cluster.data(), bytes).await;
        here.put_content(BUCKET, &bytes.to_string(), content, ETag { md5: [1; 16], parts: Some(1) }).await;
    }
    here.wait_until_sent().await;
    assert_eq!(there_region.versions(BUCKET).await.len(), 2);
    here.stop().await;
    there_region.stop().await;
}
