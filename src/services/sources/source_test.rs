//! Tests of a bucket whose source is a remote in memory. In these tests, an object of more than 256 KiB has pieces.

mod key_ranges;
mod model;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use onggi_cluster::Cluster;
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::query::{ObjectPage, VersionPage};
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType};
use onggi_cluster::remote::memory::{Faults, MemoryRemote, add_remote};
use onggi_cluster::remote::{PutOptions, RemoteBody, RemoteConnector, RemoteRecord, RemoteResult, RemoteStore};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::listing::SourceQuery;
use super::lookup::PIECE_BYTES;
use super::{Ended, Ending, NewSource, SourcePhase, SourceStatus, SourcedBucket};
use crate::accounts::identity::NewUser;
use crate::error::{Error, ErrorKind, Result};
use crate::external::external_test::start;
use crate::remotes::{OnFailure, RemoteUpdate};
use crate::{BucketName, CredentialCheck, ObjectKey, ObjectTarget, Principal, Secret, Services};

const PIECE: usize = PIECE_BYTES as usize;

struct Store {
    cluster: Cluster,
    services: Services,
    principal: Principal,
    remote: MemoryRemote,
    _jobs: DropGuard,
}

fn bucket() -> BucketName {
    BucketName::parse("jars").unwrap()
}

fn target(key: &str) -> ObjectTarget {
    ObjectTarget { bucket: bucket(), key: ObjectKey::parse(key).unwrap() }
}

fn body(bytes: usize, seed: usize) -> Bytes {
    (0..bytes).map(|at| ((at + seed) % 251) as u8).collect()
}

fn sha256(bytes: &[u8]) -> Checksum {
    let mut hasher = ChecksumHasher::new(ChecksumAlgorithm::Sha256);
    hasher.update(bytes);
    hasher.finish()
}

async fn put_in_parts(remote: &MemoryRemote, key: &str, parts: &[Bytes]) {
    let upload = remote.create_upload(key, &PutOptions::default()).await.unwrap();
    let mut sent = Vec::new();
    for (part, number) in parts.iter().zip(1..) {
        sent.push(remote.put_part(key, &upload, number, RemoteBody::from_bytes(part.clone())).await.unwrap());
    }
    remote.complete_upload(key, &upload, &sent).await.unwrap();
}

impl Store {
    /// The job of its source is paused.
    async fn new(seed: u64) -> Self {
        let (cluster, services) = start(Arc::default()).await;
        let identity = &services.identity;
        let ana = identity.create_user(NewUser { name: "ana".into(), admin: false, quota_bytes: None }).await.unwrap();
        let principal = identity.credentials(&identity.drive_key(ana).access_key).await.unwrap().principal;
        services.buckets.create(&principal, &bucket(), NewBucket::default()).await.unwrap();
        let remote = MemoryRemote::new(seed);
        add_remote(&cluster.metadata(), "old", &remote).await;
        let stop = CancellationToken::new();
        tokio::spawn(services.sources.clone().run_fetches(stop.clone()));
        tokio::spawn(services.sources.clone().run_jobs(stop.clone()));
        let store = Self { cluster, services, principal, remote, _jobs: stop.drop_guard() };
        store.set(true, None).await;
        store
    }

    async fn set(&self, is_paused: bool, ignores_etags: Option<bool>) {
        let remote = "old".to_owned();
        let new = NewSource { remote, is_paused, is_first_only: false, ignores_etags, on_failure: OnFailure::Refuse };
        self.services.sources.set(&CredentialCheck::none(), &bucket(), new).await.unwrap();
    }

    async fn end(&self, ending: Ending) -> Result<Ended> {
        self.services.sources.end(&CredentialCheck::none(), &bucket(), ending).await
    }

    async fn status(&self) -> Option<SourceStatus> {
        self.services.sources.status(&bucket()).await.unwrap()
    }

    /// Returns the first status that has a phase other than these.
    async fn status_after(&self, phases: &[SourcePhase]) -> Option<SourceStatus> {
        for _ in 0..6000 {
            let status = self.status().await;
            if status.as_ref().is_none_or(|status| !phases.contains(&status.phase)) {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("the job does not go on: {:?}", self.status().await);
    }

    async fn complete(&self) {
        self.set(false, None).await;
        let status = self.status_after(&[SourcePhase::Counting, SourcePhase::Fetching, SourcePhase::Checking]).await;
        assert_eq!(status.map(|status| status.phase), Some(SourcePhase::Complete));
    }

    async fn get(&self, key: &str) -> Result<Bytes> {
        let found = self.services.objects.find(&self.principal, &target(key), VersionSelector::Latest).await?;
        let pieces = self.services.objects.read(&found, 0..found.object.bytes).await?.into_pieces();
        let pieces: Vec<Bytes> = pieces.try_collect().await.map_err(|_| Error::Vanished)?;
        Ok(pieces.concat().into())
    }

    /// Fetches an object as the job does.
    async fn fetch(&self, key: &str) -> Result<()> {
        let sources = &self.services.sources;
        let (home, record, _) = sources.home_of(&bucket()).await?;
        let sourced = SourcedBucket::new(home.owner, &record).unwrap();
        assert!(sources.look_up(&sourced, key).await?);
        sources.fetch(&sourced, key).await
    }

    /// Fails unless the object is neither served nor kept while it is damaged, and is both once it is whole again.
    async fn assert_is_verified(&self, key: &str) {
        let whole = self.remote.objects()[key].body.clone();
        self.remote.damage(key);
        assert!(self.get(key).await.is_err(), "{key} was served");
        assert!(self.fetch(key).await.is_err(), "{key} was kept");
        self.remote.damage(key);
        // A fetch that has begun before the repair still fails.
        if self.fetch(key).await.is_err() {
            self.fetch(key).await.unwrap();
        }
        self.remote.set_faults(Faults { is_down: true, ..Faults::default() });
        assert!(self.get(key).await.unwrap() == whole, "{key}");
        self.remote.set_faults(Faults::default());
    }
}

#[tokio::test]
async fn damage_is_found_at_any_size_in_parts_and_under_encryption() {
    let store = Store::new(1).await;
    let remote = &store.remote;
    let uneven = [body(70_000, 1), body(3, 2), body(90_000, 3)];
    let many: Vec<Bytes> = (0..40).map(|seed| body(20_000 + seed, seed)).collect();
    remote.insert("in pieces", body(3 * PIECE + 1, 0));
    put_in_parts(remote, "in parts", &uneven).await;
    put_in_parts(remote, "in parts and pieces", &many).await;
    remote.insert("sse-s3", body(50_000, 0));
    remote.alter("sse-s3", |object| object.head.is_encrypted = true);
    remote.insert("sse-kms", body(PIECE + 1, 0));
    put_in_parts(remote, "sse-kms in parts", &uneven).await;
    let of_parts: Vec<u8> = uneven.iter().flat_map(|part| sha256(part).value).collect();
    for (key, etag, checksum) in [
        ("sse-kms", "1".repeat(32), sha256(&body(PIECE + 1, 0))),
        ("sse-kms in parts", "1".repeat(32) + "-3", Checksum { kind: ChecksumType::Composite, ..sha256(&of_parts) }),
    ] {
        remote.alter(key, |object| {
            object.head.is_encrypted = true;
            object.head.has_own_key = true;
            object.head.etag = etag;
            object.head.checksum = Some(checksum);
        });
    }
    for key in remote.objects().keys() {
        store.assert_is_verified(key).await;
    }
    store.cluster.stop().await;
}

#[tokio::test]
async fn a_fetch_that_breaks_off_between_its_pieces_is_still_verified() {
    let store = Store::new(1).await;
    let whole = body(3 * PIECE, 0);
    store.remote.insert("large", whole.clone());
    store.remote.damage("large");
    // The first two pieces arrive, of which one is damaged.
    let sources = &store.services.sources;
    let (home, record, _) = sources.home_of(&bucket()).await.unwrap();
    sources.look_up(&SourcedBucket::new(home.owner, &record).unwrap(), "large").await.unwrap();
    for listed in &sources.waiting_bodies(home, None).await.unwrap()[..2] {
        store.services.external.copy(home, &listed.id).await.unwrap();
    }
    store.remote.damage("large");
    assert!(store.fetch("large").await.unwrap_err().to_string().contains("do not match"));
    store.fetch("large").await.unwrap();
    assert!(store.get("large").await.unwrap() == whole);
    store.cluster.stop().await;
}

#[tokio::test]
async fn an_etag_that_is_no_md5_stops_an_object_only_if_nothing_says_so() {
    let store = Store::new(1).await;
    let remote = &store.remote;
    put_in_parts(remote, "unknown parts", &[body(9, 1), body(9, 2)]).await;
    remote.alter("unknown parts", |object| object.part_bytes.clear());
    for (key, has_own_key) in [("sse-kms", true), ("foreign", false)] {
        remote.insert(key, body(9, 0));
        remote.alter(key, |object| {
            object.head.has_own_key = has_own_key;
            object.head.etag = "1".repeat(32);
        });
    }
    store.fetch("unknown parts").await.unwrap();
    store.fetch("sse-kms").await.unwrap();
    assert!(store.fetch("foreign").await.is_err());
    store.set(true, Some(true)).await;
    store.complete().await;
    assert_eq!(store.get("foreign").await.unwrap(), body(9, 0));
    store.cluster.stop().await;
}

#[tokio::test]
async fn a_source_ends_only_after_a_whole_last_pass() {
    let store = Store::new(1).await;
    let remote = &store.remote;
    remote.insert("a", body(9, 0));
    remote.insert("z", body(9, 0));
    // These fill the first page, after which the job takes over.
    let deleted: Vec<String> = (0..1000).map(|number| format!("m{number}")).collect();
    deleted.iter().for_each(|key| remote.insert(key, Bytes::new()));
    store.delete(&deleted).await.unwrap();
    store.complete().await;

    remote.set_faults(Faults { is_down: true, ..Faults::default() });
    assert!(store.end(Ending::AfterLastPass).await.unwrap_err().to_string().contains("--lose-late-writes"));
    remote.set_faults(Faults::default());

    remote.insert("z", body(9, 1));
    assert_eq!(store.end(Ending::AfterLastPass).await.unwrap(), Ended::AfterLastPass);
    let status = store.status_after(&[SourcePhase::LastPass]).await.unwrap();
    assert!(status.phase == SourcePhase::Complete && status.problem.unwrap().contains("`z`"));
    store.delete(&["z".to_owned()]).await.unwrap();

    remote.insert("z late", body(9, 2));
    assert_eq!(store.end(Ending::AfterLastPass).await.unwrap(), Ended::AfterLastPass);
    assert_ne!(store.status_after(&[SourcePhase::LastPass]).await.unwrap().phase, SourcePhase::Ending);
    store.complete().await;

    assert_eq!(store.end(Ending::AfterLastPass).await.unwrap(), Ended::AfterLastPass);
    assert!(store.status_after(&[SourcePhase::LastPass, SourcePhase::Ending]).await.is_none());
    assert_eq!(store.get("z late").await.unwrap(), body(9, 2));
    store.cluster.stop().await;
}

/// The bucket's own page is read before and after the source's. Here its objects are deleted in between.
#[tokio::test]
async fn a_listing_skips_no_object_of_the_source_if_the_own_page_changes() {
    let store = Store::new(1).await;
    store.remote.insert("c", body(1, 0));
    let sources = &store.services.sources;
    let (home, record, _) = sources.home_of(&bucket()).await.unwrap();
    let sourced = SourcedBucket::new(home.owner, &record).unwrap();
    let read_up_to_b = async |selector| {
        let own_end = Some("b");
        let query =
            SourceQuery { prefix: "", delimiter: None, after: None, limit: 2, selector, own_prefixes: &[], own_end };
        sources.read_page(&sourced, query).await.unwrap()
    };
    let objects = read_up_to_b(VersionSelector::Latest).await.merge_objects(ObjectPage::default(), 2);
    assert_eq!(objects.next.as_deref(), Some("b"));
    let versions = read_up_to_b(VersionSelector::Null).await.merge_versions(VersionPage::default(), 2);
    assert_eq!(versions.next.map(|next| next.key).as_deref(), Some("b"));
    store.cluster.stop().await;
}

/// Leads to the first store, unless the address is a new one.
struct TwoStores(MemoryRemote, MemoryRemote);

impl RemoteConnector for TwoStores {
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        Ok(Arc::new(if remote.settings.endpoint.contains("new") { self.1.clone() } else { self.0.clone() }))
    }
}

#[tokio::test]
async fn a_new_address_must_have_every_object() {
    let store = Store::new(1).await;
    let new = MemoryRemote::new(2);
    store.cluster.metadata().remotes().clients().set_connector(Arc::new(TwoStores(store.remote.clone(), new.clone())));
    for key in (0..2500).map(|number| format!("{number:04}")) {
        store.remote.insert(&key, body(1, 0));
        new.insert(&key, body(1, 0));
    }
    let update = RemoteUpdate {
        url: Some("https://new.invalid/old".to_owned()),
        key: Some(("access".to_owned(), Secret::new("secret"))),
        region: Some("here".to_owned()),
        ..RemoteUpdate::default()
    };
    let change = async |update: &RemoteUpdate| {
        for _ in 0..3 {
            match store.services.remotes.update("old", update.clone(), OnFailure::Refuse).await {
                Err(error) if error.kind() == ErrorKind::Unavailable => {}
                changed => return changed.map(drop).map_err(|error| error.to_string()),
            }
        }
        panic!("the comparison does not continue");
    };
    new.remove("2345");
    assert!(change(&update).await.unwrap_err().contains("`2345`"));
    new.insert("2345", body(1, 0));
    store.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    assert!(change(&update).await.unwrap_err().contains("--skip-comparison"));
    store.remote.set_faults(Faults::default());
    change(&update).await.unwrap();
    store.cluster.stop().await;
}
