//! A replica gets the storage class of its rule, of its source, or of its bucket, in this order.

use onggi_metadata::notification::EventKind;
use onggi_metadata::object::StorageClass;

use crate::region_test::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_gets_a_storage_class() {
    let here = Region::new().await;
    let there = Region::new().await;
    for region in [&here, &there] {
        let deadline = Instant::now() + PATIENCE;
        while region.cluster.metadata().level() < StorageClass::NAMED_LEVEL {
            assert!(Instant::now() < deadline, "the level is not raised");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    let setting = BucketSetting::DefaultClass(StorageClass::STANDARD_IA);
    there.change(OwnerChange::SetBucketSetting { bucket: BUCKET, setting }).await;
    here.set_rule(BUCKET, remote_destination()).await;
    let all = rule_for_all(remote_destination());
    let with_class = ReplicationRule {
        id: "with a class".to_owned(),
        priority: all.priority + 1,
        filter: RuleFilter { prefix: "c".to_owned(), ..all.filter.clone() },
        storage_class: Some("DEEP_ARCHIVE".to_owned()),
        ..all.clone()
    };
    let rules = vec![all, with_class];
    here.change(OwnerChange::SetReplication(SetReplication { bucket: BUCKET, role: String::new(), rules })).await;
    for (key, storage_class) in
        [("a", StorageClass::Standard), ("b", StorageClass::GLACIER), ("c", StorageClass::GLACIER)]
    {
        let (content, etag) = store(&here.cluster.data(), 2 << 20).await;
        let put = PutObject { content, etag, ..put_object(BUCKET, key) };
        let options = VersionOptions { storage_class, ..VersionOptions::default() };
        here.change(OwnerChange::PutObject { options, event: EventKind::Put, put }).await;
    }
    here.begin_to_send(Wire::to(&there, false));
    here.wait_until_sent().await;
    let versions = there.versions(BUCKET).await;
    let classes: Vec<_> = versions.iter().map(|listed| listed.record.options.storage_class).collect();
    assert_eq!(classes, [StorageClass::STANDARD_IA, StorageClass::GLACIER, StorageClass::DEEP_ARCHIVE]);
    here.stop().await;
    there.stop().await;
}
