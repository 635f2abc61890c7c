//! The bytes of objects stay readable when their names move, and are freed with their last reference.

use bytes::Bytes;
use futures::TryStreamExt;
use md5::{Digest, Md5};

use super::{Nodes, SMALL, TestBucket, assert_written, large};
use crate::client::Route;
use crate::data::testing::test_nodes;
use crate::id::{UploadId, VersionId};
use crate::metadata::bucket::{BucketSetting, Versioning};
use crate::metadata::bucket_range::query;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::command::{VersionSelector, WriteCondition};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{self, Content, ObjectHeaders, ReferenceRecord, VersionKind, VersionOptions};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::upload::{CompleteUpload, NewPart, PartReference};
use crate::testing::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_body_whose_name_moves_before_its_commit_follows_the_name() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    for body in [SMALL.clone(), large()] {
        let before_split = bucket.store(bucket.home, &body, false).await;
        let upper = bucket.split("m").await;
        assert_written(&bucket.commit_put(bucket.home, "y", before_split).await);
        assert_eq!(bucket.find("y").await.space(), upper);
        assert_eq!(bucket.get("y").await, body);

        // These bytes belong to a key whose range has ended.
        let before_merge = bucket.store(upper, &body, false).await;
        bucket.merge(upper).await;
        assert_written(&bucket.commit_put(upper, "z", before_merge).await);
        for key in ["y", "z"] {
            assert_eq!(bucket.get(key).await, body, "{key}");
        }
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_body_follows_its_name_without_a_message_and_keeps_its_key() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    let upper = bucket.split("m").await;
    let messages_sent = async || {
        let metadata = bucket.cluster.metadata();
        let link = metadata.read(Route::Owner(home.owner), move |view| query::link(view, home.owner, upper.owner));
        link.await.unwrap().sent
    };
    let before = messages_sent().await;
    for (key, is_encrypted) in [("y", false), ("z", true)] {
        let content = bucket.store(home, &SMALL, is_encrypted).await;
        assert_written(&bucket.commit_put(home, key, content).await);
        let content = bucket.object(key).await.content;
        let Content::Inline { blob, .. } = content else { panic!("{content:?}") };
        assert_eq!((blob.owner(), blob.is_encrypted()), (upper.owner, is_encrypted));
        assert_eq!(bucket.get(key).await, SMALL);
    }
    assert_eq!(messages_sent().await, before);
    bucket.merge(upper).await;
    assert_eq!(bucket.get("z").await, SMALL);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multipart_upload_continues_in_whichever_range_has_its_name() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    let upload = UploadId([1; 16]);
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: home.bucket,
        upload,
        key: "z".to_owned(),
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    assert_eq!(bucket.commit(home, create).await, Outcome::UploadCreated { upload });
    let content = bucket.store(home, &large(), false).await;
    let md5: [u8; 16] = Md5::digest(large()).into();

    bucket.split("m").await;
    let put_part = OwnerChange::PutPart {
        sealed_key: None,
        bucket: home.bucket,
        key: "z".to_owned(),
        upload,
        part: NewPart { number: 1, content, md5, checksum: None },
        quota_bytes: None,
    };
    assert_eq!(bucket.commit(home, put_part).await, Outcome::Done);

    bucket.split("t").await;
    let complete = CompleteUpload {
        bucket: home.bucket,
        key: "z".to_owned(),
        upload,
        condition: WriteCondition::None,
        parts: vec![PartReference { number: 1, md5, checksum: None }],
        checksum: None,
        checksum_type: None,
        expected_bytes: None,
        random: 1,
    };
    assert_written(&bucket.commit(home, OwnerChange::CompleteUpload(complete)).await);
    bucket.split("x").await;
    assert_eq!(bucket.get("z").await, large());
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_inline_object_keeps_its_key_through_two_moves_and_a_rename() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let new = bucket.store(bucket.home, &SMALL, true).await;
    let Content::Inline { blob: first_id, .. } = new.content else { panic!("{:?}", new.content) };
    assert!(first_id.is_encrypted());
    assert_written(&bucket.commit_put(bucket.home, "z", new).await);
    for boundary in ["m", "t"] {
        let range = bucket.split(boundary).await;
        let content = bucket.object("z").await.content;
        let Content::Inline { blob, written_as } = content else { panic!("{content:?}") };
        assert_eq!((blob.owner(), blob.is_encrypted(), written_as), (range.owner, true, Some(first_id)));
        assert_eq!(bucket.get("z").await, SMALL);
    }
    assert_written(&bucket.rename("z", "a").await);
    assert_eq!(bucket.get("a").await, SMALL);
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_are_freed_when_the_last_loan_is_returned() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.put("z", &large()).await;
    let blob = bucket.blob_of("z").await;
    let middle = bucket.split("m").await;
    let last = bucket.split("t").await;
    // The middle range has passed on the loan itself.
    assert_eq!(bucket.reference(home, blob).await, Some(ReferenceRecord { count: 1, lender: None, lent: 1 }));
    assert_eq!(bucket.reference(middle, blob).await, None);
    assert_eq!(
        bucket.reference(last, blob).await,
        Some(ReferenceRecord { count: 1, lender: Some(home.owner), lent: 0 })
    );

    assert_written(&bucket.copy("z", "n").await);
    assert_written(&bucket.copy("n", "a").await);
    for key in ["z", "a"] {
        bucket.delete(key).await;
    }
    until("only the loan of the middle range is left", async || {
        bucket.reference(middle, blob).await == Some(ReferenceRecord { count: 1, lender: Some(last.owner), lent: 0 })
    })
    .await;
    assert_eq!(bucket.blob_of("n").await, blob);
    assert_eq!(bucket.get("n").await, large());
    assert!(bucket.has_chunks(blob).await);

    bucket.delete("n").await;
    until("the chunks are freed", async || !bucket.has_chunks(blob).await).await;
    for range in [home, middle, last] {
        assert_eq!(bucket.reference(range, blob).await, None, "{range:?}");
    }
    nodes.stop_all().await;
}

/// Asserts that `range` holds the name `m` with these inline versions, of which the last is the latest.
async fn assert_versions(bucket: &TestBucket, range: BucketSpace, versions: &[(VersionId, Bytes)]) {
    let metadata = bucket.cluster.metadata();
    for (version, body) in versions {
        let selector = VersionSelector::Id(*version);
        let read = metadata.read_name(bucket.by_name(), "m".to_owned(), move |view, owner, record| {
            object::query::version(view, owner, record.id, "m", selector)
        });
        let in_range = *read.await.unwrap().unwrap();
        assert_eq!(in_range.space(), range);
        let VersionKind::Object(stored) = in_range.found.unwrap().0.kind else { panic!("{version:?} is a marker") };
        assert!(matches!(stored.content, Content::Inline { .. }));
        let pieces: Vec<Bytes> =
            bucket.cluster.data().read(&stored.content, stored.bytes, 0..stored.bytes).try_collect().await.unwrap();
        assert!(pieces.concat() == *body, "{version:?}");
    }
    assert_eq!(bucket.find("m").await.found.unwrap().version, versions.last().unwrap().0);
    assert_eq!(bucket.list("").await.unwrap(), ["a", "m", "z"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_exceeds_the_largest_parcel_keeps_all_its_versions() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    for key in ["a", "z"] {
        bucket.put(key, &SMALL).await;
    }
    let mut versions = Vec::new();
    for number in 0..250 {
        let body = test_nodes::body(30_000, number);
        let outcome = bucket.try_put("m", &body).await;
        let Outcome::ObjectWritten(written) = outcome else { panic!("{outcome:?}") };
        versions.push((written.version, body));
    }
    let upper = bucket.split("b").await;
    assert_versions(&bucket, upper, &versions).await;
    bucket.merge(upper).await;
    assert_versions(&bucket, bucket.home, &versions).await;
    nodes.stop_all().await;
}
