//! Tests of external bodies on one node, with a source in memory.

mod key_ranges;
mod sealed;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::data::{DataKey, EncryptionOptions, ExternalFault, ExternalSource, ExternalStream, ReadPurpose};
use onggi_cluster::id::VersionId;
use onggi_cluster::key_ring::KeyChoice;
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::import::{Origin, OriginId};
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{ETag, ObjectHeaders, StorageClass};
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::{Cluster, ClusterOptions};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use parking_lot::Mutex;

use crate::accounts::identity::NewUser;
use crate::external::{
    BucketSpace, CopyResult, ExternalPart, ExternalTotals, ImportEncryption, ImportResult, MismatchObserver, NewObject,
    NewVersion,
};
use crate::objects::CopyOptions;
use crate::{BucketName, Error, ErrorKind, KeyPair, ObjectBytes, ObjectKey, ObjectTarget, Principal, Services};

const BYTES: u64 = 100_000;
const FIRST_PART_BYTES: u64 = 60_000;

fn data(range: Range<u64>) -> Vec<u8> {
    range.map(|at| (at % 251) as u8).collect()
}

/// Has the same bytes under every locator. It checks for its fault before each piece.
#[derive(Default)]
pub(crate) struct Source(Arc<Mutex<Option<ExternalFault>>>);

impl ExternalSource for Source {
    fn read(&self, _locator: &Bytes, range: Range<u64>, _purpose: ReadPurpose) -> ExternalStream {
        let fault = self.0.clone();
        let end = range.end;
        let piece = move |start: u64| match fault.lock().clone() {
            Some(fault) => Err(fault),
            None => Ok(Bytes::from(data(start..end.min(start + 10_000)))),
        };
        stream::iter(range.step_by(10_000)).map(piece).boxed()
    }
}

struct Store {
    cluster: Cluster,
    services: Services,
    principal: Principal,
    bucket: BucketSpace,
    source: Arc<Source>,
}

fn target(key: &str) -> ObjectTarget {
    ObjectTarget { bucket: BucketName::parse("photos").unwrap(), key: ObjectKey::parse(key).unwrap() }
}

fn object() -> NewObject {
    NewObject {
        bytes: BYTES,
        etag: ETag { md5: Md5::digest(data(0..BYTES)).into(), parts: None },
        is_etag_md5: true,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        lock: ObjectLock::NONE,
        storage_class: StorageClass::Standard,
        encryption: ImportEncryption::None,
        locator: Bytes::from_static(b"there"),
        parts: Vec::new(),
        left_out: None,
    }
}

async fn whole(bytes: ObjectBytes) -> Vec<u8> {
    bytes.into_pieces().try_collect::<Vec<Bytes>>().await.unwrap().concat()
}

/// Starts an empty store.
pub(crate) async fn start(source: Arc<Source>) -> (Cluster, Services) {
    let fs = Arc::new(SimulatedDisk::new(1 << 40, Fuse::never()));
    let environment = Environment { clock: Arc::new(SystemClock), random: Arc::new(SystemRandom), fs };
    let options = EngineOptions::new("/external".into());
    let engine = StorageEngine::open_simulated(options, environment.clone(), MemoryDatabase::default()).await;
    let encryption = Some(EncryptionOptions { key: DataKey::derive(&[7; 32]), encrypts_all: false });
    let options = ClusterOptions { groups: 1, encryption, ..ClusterOptions::default() };
    options.external_source.set(source);
    let cluster = Cluster::start(options, engine.unwrap()).await.unwrap();
    let membership = Membership::new([1; 16], MasterKey([7; 32]), cluster.metadata(), environment);
    let services = Services::new(cluster.metadata(), cluster.data(), &[7; 32], membership, Default::default());
    services.identity.initialize("test", &KeyPair::generate()).await.unwrap();
    (cluster, services)
}

impl Store {
    async fn with(key: &str, object: NewObject) -> Self {
        let source = Arc::new(Source::default());
        let (cluster, services) = start(source.clone()).await;
        let identity = &services.identity;
        let ana = identity.create_user(NewUser { name: "ana".into(), admin: false, quota_bytes: None }).await.unwrap();
        let principal = identity.credentials(&identity.drive_key(ana).access_key).await.unwrap().principal;
        services.buckets.create(&principal, &target(key).bucket, NewBucket::default()).await.unwrap();
        services.encryption.create_key("named", None, None).await.unwrap();

        let bucket = services.external.bucket("photos").await.unwrap().unwrap();
        let origin = Origin { version: VersionId::new(1 << 16, 1), modified_ms: 1, id: OriginId::Null };
        let version = NewVersion { key: key.to_owned(), origin, object: Some(object) };
        let results = services.external.import(bucket, vec![version.clone(), version]).await.unwrap();
        assert!(matches!(results[..], [ImportResult::Imported, ImportResult::Exists]), "{results:?}");
        Self { cluster, services, principal, bucket, source }
    }

    fn fail(&self, fault: Option<ExternalFault>) {
        *self.source.0.lock() = fault;
    }

    async fn open(&self, key: &str, range: Range<u64>) -> Result<ObjectBytes, Error> {
        let found = self.services.objects.find(&self.principal, &target(key), VersionSelector::Latest).await?;
        self.services.objects.read(&found, range).await
    }

    async fn copy_first(&self) -> CopyResult {
        let page = self.services.external.page(self.bucket, None, 1).await.unwrap();
        self.services.external.copy(self.bucket, &page[0].id).await.unwrap()
    }

    async fn totals(&self) -> ExternalTotals {
        self.services.external.totals(self.principal.user).await.unwrap()
    }
}

#[tokio::test]
async fn a_read_continues_from_the_copy_when_the_source_is_freed() {
    let encryption = ImportEncryption::Named(KeyChoice::new("named"));
    let store = Store::with("a", NewObject { encryption, ..object() }).await;
    let begun = store.open("a", 5..BYTES).await.unwrap();
    assert_eq!(store.copy_first().await, CopyResult::Copied);
    store.fail(Some(ExternalFault::Unreadable("the file is gone".to_owned())));
    assert_eq!(whole(begun).await, data(5..BYTES));
    assert!(!store.services.external.has_bodies(store.bucket, "a").await.unwrap());
}

#[tokio::test]
async fn only_a_body_that_cannot_be_read_is_left_out_and_it_is_tried_again() {
    let store = Store::with("a", object()).await;
    store.fail(Some(ExternalFault::Unavailable("down".to_owned())));
    assert_eq!(store.copy_first().await, CopyResult::SourceUnavailable("down".to_owned()));
    assert_eq!(store.open("a", 0..1).await.err().map(|error| error.kind()), Some(ErrorKind::Unavailable));
    assert_eq!(store.totals().await, ExternalTotals { waiting: 1, waiting_bytes: BYTES, left_out: 0 });

    store.fail(Some(ExternalFault::Unreadable("damaged".to_owned())));
    assert_eq!(store.copy_first().await, CopyResult::LeftOut("damaged".to_owned()));
    store.fail(None);
    assert!(matches!(store.open("a", 0..1).await, Err(Error::LeftOut(reason)) if reason == "damaged"));
    assert_eq!(store.copy_first().await, CopyResult::Copied);
    assert_eq!(store.totals().await, ExternalTotals::default());
}

struct Mismatches(Arc<Mutex<Vec<Bytes>>>);

impl MismatchObserver for Mismatches {
    fn note(&self, locator: &Bytes) -> BoxFuture<'_, Result<(), String>> {
        self.0.lock().push(locator.clone());
        Box::pin(std::future::ready(Ok(())))
    }
}

#[tokio::test]
async fn a_version_whose_etag_differs_is_copied_only_after_that_is_noted() {
    let part = |number| ExternalPart { number, bytes: BYTES / 2, checksum: None };
    for parts in [Vec::new(), vec![part(1), part(2)]] {
        let has_parts = !parts.is_empty();
        let etag = ETag { md5: [1; 16], parts: has_parts.then_some(2) };
        let store = Store::with("a", NewObject { etag, is_etag_md5: false, parts, ..object() }).await;
        if has_parts {
            assert_eq!(store.copy_first().await, CopyResult::Copied);
        }
        assert!(matches!(store.copy_first().await, CopyResult::SourceUnavailable(_)));
        let noted = Arc::new(Mutex::new(Vec::new()));
        store.services.external.observe_mismatches(Mismatches(noted.clone()));
        assert_eq!(store.copy_first().await, CopyResult::Copied);
        assert_eq!(*noted.lock(), [Bytes::from_static(b"there")]);
    }
}

#[tokio::test]
async fn an_empty_body_needs_no_copy() {
    let encryption = ImportEncryption::Cluster;
    let store = Store::with("a", NewObject { bytes: 0, is_etag_md5: false, encryption, ..object() }).await;
    assert!(whole(store.open("a", 0..0).await.unwrap()).await.is_empty());
    assert_eq!(store.totals().await, ExternalTotals::default());
}

#[tokio::test]
async fn a_placeholder_never_becomes_an_empty_object() {
    let store = Store::with("a", NewObject { bytes: 0, left_out: Some("unknown".to_owned()), ..object() }).await;
    assert_eq!(store.copy_first().await, CopyResult::LeftOut("unknown".to_owned()));
    assert!(matches!(store.open("a", 0..0).await, Err(Error::LeftOut(_))));
}

#[tokio::test]
async fn copying_an_object_copies_its_parts_in() {
    let ranges = [0..FIRST_PART_BYTES, FIRST_PART_BYTES..BYTES];
    let md5s = ranges.clone().map(|range| Md5::digest(data(range)).to_vec()).concat();
    let etag = ETag { md5: Md5::digest(md5s).into(), parts: Some(2) };
    let part =
        |(number, range): (u16, Range<u64>)| ExternalPart { number, bytes: range.end - range.start, checksum: None };
    let parts = [1, 5].into_iter().zip(ranges).map(part).collect();
    let store = Store::with("a", NewObject { etag, parts, ..object() }).await;
    assert_eq!(whole(store.open("a", 59_000..61_000).await.unwrap()).await, data(59_000..61_000));

    let objects = &store.services.objects;
    let found = objects.find(&store.principal, &target("a"), VersionSelector::Latest).await.unwrap();
    let copy = objects.copy(&store.principal, &found, target("b"), CopyOptions::default()).await.unwrap();
    assert_eq!(copy.object.etag, etag);
    assert_eq!(store.totals().await, ExternalTotals::default());
    store.fail(Some(ExternalFault::Unreadable("the file is gone".to_owned())));
    assert_eq!(whole(store.open("b", 0..BYTES).await.unwrap()).await, data(0..BYTES));
}
