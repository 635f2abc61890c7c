//! Tests of the services in a bucket that is divided into key ranges. The names from "m" on are not in the home.

use std::ops::Range;

use md5::{Digest, Md5};
use onggi_cluster::metadata::bucket_range::{Edge, Goal};
use onggi_cluster::metadata::object::ETag;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::query::ListObjects;
use onggi_cluster::metadata::outcome::Refusal;

use super::{BYTES, Store, data, object, target, whole};
use crate::external::{CopyResult, ExternalPart, NewObject};
use crate::objects::{CopyOptions, PutOptions, Written};
use crate::{CredentialCheck, Error, FoundObject, ObjectBytes, Principal};

impl Store {
    async fn split(&self) {
        let metadata = self.cluster.metadata();
        let begun = metadata.begin_move(self.bucket, Edge::Upper, Goal::Boundary("m".to_owned())).await;
        metadata.run_move(self.bucket, &begun.unwrap().unwrap()).await.unwrap();
    }

    async fn find_latest(&self, key: &str) -> FoundObject {
        self.services.objects.find(&self.principal, &target(key), VersionSelector::Latest).await.unwrap()
    }

    async fn put_bytes(&self, key: &str, bytes: u64) -> Result<Written, Error> {
        let body = ObjectBytes { first: data(0..bytes).into(), rest: None }.into_body(bytes);
        self.services.objects.put(&self.principal, target(key), PutOptions::default(), body).await
    }

    /// Returns whether the early checks accept a body, without sending it.
    async fn admits(&self, principal: &Principal, key: &str, bytes: u64) -> bool {
        match self.services.objects.admit(principal, &target(key), &WriteCondition::None, Some(bytes)).await {
            Ok(_) => true,
            Err(Error::Refused(Refusal::QuotaExceeded)) => false,
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test]
async fn a_moved_object_is_found_again_and_shared_with_its_copy() {
    let halves: [Range<u64>; 2] = [0..BYTES / 2, BYTES / 2..BYTES];
    let md5s = halves.map(|range| Md5::digest(data(range)).to_vec()).concat();
    let etag = ETag { md5: Md5::digest(md5s).into(), parts: Some(2) };
    let parts = [1, 2].map(|number| ExternalPart { number, bytes: BYTES / 2, checksum: None }).to_vec();
    let store = Store::with("x", NewObject { etag, parts, ..object() }).await;
    assert_eq!([store.copy_first().await, store.copy_first().await], [CopyResult::Copied, CopyResult::Copied]);
    store.put_bytes("small", 10).await.unwrap();
    let in_parts = store.find_latest("x").await;
    let inline = store.find_latest("small").await;
    store.split().await;

    let objects = &store.services.objects;
    assert!(matches!(objects.parts(&in_parts, 0, 10).await, Err(Error::Vanished)));
    assert!(matches!(objects.read(&in_parts, 0..BYTES).await, Err(Error::Vanished)));
    assert!(matches!(objects.read(&inline, 0..10).await, Err(Error::Vanished)));
    assert_eq!(whole(store.open("small", 0..10).await.unwrap()).await, data(0..10));

    let source = store.find_latest("x").await;
    assert_eq!(objects.parts(&source, 0, 10).await.unwrap().len(), 2);
    let copy = objects.copy(&store.principal, &source, target("a"), CopyOptions::default()).await.unwrap();
    assert_eq!(copy.object.etag, etag);
    assert_eq!(whole(store.open("a", 0..BYTES).await.unwrap()).await, data(0..BYTES));

    let name = target("a").bucket;
    let list = ListObjects { limit: 10, ..ListObjects::default() };
    let page = store.services.listing.objects(&store.principal, &name, list).await.unwrap();
    assert_eq!(page.objects.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["a", "small", "x"]);
    assert!(store.services.listing.may_have_key(&name, "x").await.unwrap());
    let counters = store.services.buckets.counters(&store.principal, &name).await.unwrap();
    assert_eq!((counters.objects, counters.bytes), (3, 2 * BYTES + 10));
    let summaries = store.services.buckets.summaries(&store.principal).await.unwrap();
    assert_eq!(summaries.iter().map(|summary| summary.counters).collect::<Vec<_>>(), [counters]);
}

#[tokio::test]
async fn a_body_that_is_left_out_keeps_its_source_after_it_has_moved() {
    let store = Store::with("x", NewObject { left_out: Some("damaged".to_owned()), ..object() }).await;
    store.split().await;
    let external = &store.services.external;
    assert!(external.has_bodies(store.bucket, "x").await.unwrap());
    assert_eq!(external.locators(store.bucket, "x", 10).await.unwrap(), Some(vec![object().locator]));
    assert_eq!(store.totals().await.left_out, 1);
    assert_eq!(store.copy_first().await, CopyResult::Copied);
    assert_eq!(whole(store.open("x", 0..BYTES).await.unwrap()).await, data(0..BYTES));
}

#[tokio::test]
async fn the_early_quota_check_counts_each_range_once() {
    let store = Store::with("a", object()).await;
    store.put_bytes("x", 2 * BYTES).await.unwrap();
    store.split().await;
    let limited = Principal { quota_bytes: Some(4 * BYTES), ..store.principal.clone() };
    for key in ["b", "y"] {
        assert!(store.admits(&limited, key, BYTES).await);
        assert!(!store.admits(&limited, key, BYTES + 1).await);
    }
    store.services.buckets.set_quota(&CredentialCheck::none(), &target("a").bucket, Some(4 * BYTES)).await.unwrap();
    for key in ["b", "y"] {
        assert!(store.admits(&store.principal, key, BYTES).await);
        assert!(!store.admits(&store.principal, key, BYTES + 1).await);
    }
}
