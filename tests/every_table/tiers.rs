//! Fills the tables of tiers, with a remote in memory.

use std::sync::Arc;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::key::{Key, SystemKey};
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::command::PutObject;
use onggi_cluster::metadata::object::{StorageClass, VersionOptions};
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::testing::put_object;
use onggi_cluster::metadata::tier::{TierChange, TierId};
use onggi_cluster::remote::memory::MemoryRemote;
use onggi_cluster::remote::{RemoteConnector, RemoteError, RemoteErrorKind, RemoteRecord, RemoteResult, RemoteStore};

use crate::store::{COMPRESSED, LARGE, Store, eventually};

const REMOTE: &str = "tier";

/// Answers only for the remote of the tier, so that the work for other remotes keeps waiting.
struct Connector(MemoryRemote);

impl RemoteConnector for Connector {
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        if remote.name == REMOTE {
            self.0.connect(remote)
        } else {
            Err(RemoteError::new(RemoteErrorKind::Misconfigured, "the remote has no key"))
        }
    }
}

/// Creates a bucket with three objects in a tier, and returns the remote.
pub async fn fill(store: &Store, user: UserId) -> MemoryRemote {
    let remote = MemoryRemote::new(1);
    let metadata = store.cluster.metadata();
    metadata.remotes().clients().set_connector(Arc::new(Connector(remote.clone())));
    store.commit_system(MemoryRemote::add_change(REMOTE)).await;
    store.admin(&["remote", "tier", "COLD", REMOTE]);
    store.commit_system(SystemChange::ChangeTier(TierChange::AddTierMark { tier: TierId(1), mark: 1 })).await;
    let created = metadata.create_bucket(user, "tiered".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    let owner = user.key_of(bucket);
    for (key, bytes) in [("a", LARGE), ("b", COMPRESSED), ("c", LARGE)] {
        let (content, etag) = store.body(owner, bytes).await;
        let put = PutObject { content, etag, ..put_object(bucket, key) };
        let storage_class = StorageClass::parse("COLD").unwrap();
        let options = VersionOptions { storage_class, ..VersionOptions::default() };
        store.commit(owner, OwnerChange::PutObject { options, event: EventKind::Put, put }).await;
    }
    check_blobs(store, &remote, 3).await;
    remote
}

/// Checks that the tier counts this many blobs, and that its remote has them.
pub async fn check_blobs(store: &Store, remote: &MemoryRemote, expected: usize) {
    eventually("the tier has its blobs", async || {
        let counted = store.admin(&["tier", "list"])["tiers"][0]["blobs"].clone();
        let stored = remote.objects_without_marks().len();
        if counted == expected && stored == expected { Vec::new() } else { vec![format!("{counted} and {stored}")] }
    })
    .await;
}

/// Returns whether the row says that a tier needs its remote. A restore drops it with the tiers.
pub fn is_use_by_tier(key: &Key) -> bool {
    matches!(key, Key::System(SystemKey::RemoteUse { label, .. }) if label.starts_with("tier "))
}
