//! Tests the deletion of a key when the steps of locking an object are interleaved with the steps of the deletion.

use std::sync::Arc;

use onggi_types::format::Level;

use crate::client::bucket_steps::NewBucket;
use crate::cluster::Cluster;
use crate::error::{ErrorKind, Result};
use crate::id::{BucketId, UserId, VersionId};
use crate::key_ring::deletion::{KeyDeletion, PAGE_ROWS};
use crate::key_ring::{KeyChoice, KeyRing};
use crate::metadata::command::Change;
use crate::metadata::named_key::{KeyChange, NamedKeyRecord, SealedKey};
use crate::metadata::notification::EventKind;
use crate::metadata::object::VersionOptions;
use crate::metadata::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::metadata::object::lock::{ObjectLock, Retention, RetentionMode};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::secret_box::SecretBox;
use crate::testing::{TestEngine, initialize, put_object, start};

const KEY: &str = "payroll";
const HELD: ObjectLock = ObjectLock { retention: None, legal_hold: Some(true) };
const STALE: Outcome = Outcome::Refused(Refusal::StaleNamedKey);

/// A cluster with a bucket that has Object Lock, and a disabled key.
struct Store {
    cluster: Cluster,
    ring: KeyRing,
    bucket: BucketId,
    sealed: SealedKey,
}

impl Store {
    async fn new(engine: &TestEngine) -> Self {
        let cluster = start(engine).await;
        initialize(&cluster).await;
        let metadata = cluster.metadata();
        metadata.set_level_for_test(Level(4));
        let new = NewBucket { object_lock: true, ..NewBucket::default() };
        let created = metadata.create_bucket_with(UserId::ROOT, "vault".to_owned(), new).await.unwrap();
        let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
        let ring = KeyRing::new(metadata, Arc::new(SecretBox::new(&[7; 32])), None);
        let sealed = create_disabled_key(&ring).await;
        Self { cluster, ring, bucket, sealed }
    }

    async fn commit(&self, change: OwnerChange) -> Result<Outcome> {
        self.cluster.metadata().commit(Change::Owner { owner: UserId::ROOT.key_of(self.bucket), change }).await
    }

    async fn put(&self, key: &str, lock: ObjectLock) -> Result<VersionId> {
        let options = VersionOptions { sealed_key: Some(self.sealed.clone()), ..VersionOptions::default() };
        let put = PutObject { lock, ..put_object(self.bucket, key) };
        match self.commit(OwnerChange::PutObject { options, event: EventKind::Put, put }).await? {
            Outcome::ObjectWritten(written) => Ok(written.version),
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Runs the first two steps of a deletion, which must find no lock.
    async fn begin_deletion(&self) -> NamedKeyRecord {
        let (key, _) = self.ring.key_and_level(KEY).await.unwrap();
        assert_eq!(self.ring.find_locked(&key).await.unwrap(), None);
        key
    }

    async fn finish_deletion(&self, key: &NamedKeyRecord) -> Outcome {
        self.ring.change(KEY, KeyChange::DeleteKeyAt { revision: key.revision }).await.unwrap()
    }

    /// Returns the object that keeps the key from being deleted.
    async fn obstacle(&self) -> String {
        match self.ring.delete(KEY).await.unwrap() {
            KeyDeletion::Needed(locked) => locked.key,
            other => panic!("{other:?}"),
        }
    }
}

async fn create_disabled_key(ring: &KeyRing) -> SealedKey {
    ring.change(KEY, ring.prepare_creation(KEY, None, None).await.unwrap()).await.unwrap();
    let (_, sealed) = ring.generate(UserId::ROOT, KeyChoice::new(KEY)).await.unwrap();
    ring.change(KEY, KeyChange::EnableKey(false)).await.unwrap();
    sealed
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_is_set_behind_the_scan_stops_the_deletion() {
    let engine = TestEngine::new();
    let store = Store::new(&engine).await;
    let searched = store.begin_deletion().await;
    for is_enabled in [true, false] {
        store.ring.change(KEY, KeyChange::EnableKey(is_enabled)).await.unwrap();
    }
    assert_eq!(store.finish_deletion(&searched).await, STALE, "anything may have been written meanwhile");

    let between_the_claims = async {
        let searched = store.begin_deletion().await;
        store.put("late", HELD).await.map(|_| searched)
    };
    let searched = store.ring.commit_under(Some(&store.sealed), Box::pin(between_the_claims)).await.unwrap();
    assert_eq!(store.finish_deletion(&searched).await, STALE);
    assert_eq!(store.obstacle().await, "late");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_lock_is_acknowledged_once_its_key_is_gone() {
    let engine = TestEngine::new();
    let store = Store::new(&engine).await;
    let overtaken = async {
        assert_eq!(store.ring.delete(KEY).await?, KeyDeletion::Done);
        create_disabled_key(&store.ring).await;
        store.put("overtaken", HELD).await
    };
    let failed = store.ring.commit_under(Some(&store.sealed), Box::pin(overtaken)).await.unwrap_err();
    assert_eq!(failed.kind(), ErrorKind::OutcomeUnknown);

    let refused = store.ring.commit_under(Some(&store.sealed), Box::pin(store.put("late", HELD))).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Conflict);
    assert_eq!(store.ring.delete(KEY).await.unwrap(), KeyDeletion::Done, "nothing needs the later key of this name");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_search_reads_every_page_and_passes_locks_that_have_ended() {
    let engine = TestEngine::new();
    let store = Store::new(&engine).await;
    let ended = Retention { mode: RetentionMode::Compliance, until_s: 1 };
    store.put("ended", ObjectLock { retention: Some(ended), legal_hold: Some(false) }).await.unwrap();
    let version = store.put("held", HELD).await.unwrap();
    let bucket = store.bucket;
    let key = "held".to_owned();
    let marker =
        DeleteObject { key: key.clone(), version: VersionSelector::Latest, condition: WriteCondition::None, random: 1 };
    store
        .commit(OwnerChange::DeleteObjects { bucket, deletes: vec![marker; PAGE_ROWS], bypass_governance: false })
        .await
        .unwrap();
    assert_eq!(store.obstacle().await, "held");

    store.commit(OwnerChange::SetLegalHold { bucket, key, version, is_on: false }).await.unwrap();
    assert_eq!(store.ring.delete(KEY).await.unwrap(), KeyDeletion::Done);
}
