//! Tests a cluster of one node whose tier is a remote in memory.

mod stopped_group;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use super::{Cluster, ClusterNetwork, ClusterOptions, MembershipOptions};
use crate::backup::Backups;
use crate::client::Route;
use crate::data::testing::test_nodes::body;
use crate::data::{BlobCopy, BlobWriter, CompressionMode, DataKey, EncryptionOptions, TierScan};
use crate::error::{ErrorKind, Result};
use crate::id::{BlobId, BucketId, ClusterId, NodeId, OwnerKey, UserId};
use crate::losses::Losses;
use crate::metadata::command::Change;
use crate::metadata::notification::EventKind;
use crate::metadata::object::command::{NewContent, PutObject, VersionSelector};
use crate::metadata::object::{self, Content, VersionKind, VersionOptions};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::remote::RemoteChange;
use crate::metadata::secret_box::{MasterKey, SecretBox};
use crate::metadata::storage_class::StorageClass;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::{TierChange, TierId, TierLocation, TierRecord};
use crate::metadata::view::MetadataView;
use crate::peer::AddressBook;
use crate::peer::authority::Authority;
use crate::peer::memory::{Network, NetworkOptions};
use crate::remote::memory::{Faults, MemoryRemote, add_remote};
use crate::testing::{TestEngine, initialize, new_node, put_object};
use crate::tiers::{TierStatus, Tiers};

const COLD: StorageClass = StorageClass::GLACIER;
const CLUSTER: ClusterId = [7; 16];
const KEY: MasterKey = MasterKey([7; 32]);
const GRACE: Duration = Duration::from_secs(1);
/// A process with this grace period neither scans nor marks its tier during a test.
const LONG_GRACE: Duration = Duration::from_secs(3600);
/// Long enough for a freed blob to be deleted if nothing keeps it.
const SWEEP_TIME: Duration = Duration::from_millis(2500);
const WAIT_MAX: Duration = Duration::from_secs(60);
/// A body that needs two parts.
const TWO_PARTS: usize = (16 << 20) + 70_000;

fn owner() -> OwnerKey {
    UserId::ROOT.owner_key()
}

fn blob_of(content: &Content) -> BlobId {
    let Content::Blob { blob, .. } = content else { panic!("{content:?}") };
    *blob
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !is_so().await {
        assert!(Instant::now() < deadline, "timed out: {what}");
        sleep(Duration::from_millis(50)).await;
    }
}

struct Store {
    cluster: Cluster,
    remote: MemoryRemote,
    bucket: BucketId,
    engine: TestEngine,
}

impl Store {
    async fn start() -> Self {
        Self::with_grace(GRACE).await
    }

    async fn with_grace(grace: Duration) -> Self {
        let engine = TestEngine::new();
        let cluster = Self::run(&engine, grace).await;
        initialize(&cluster).await;
        let authority = Authority::create(CLUSTER, 1_790_000_000_000).unwrap().seal(&SecretBox::new(&KEY.0)).unwrap();
        cluster.membership().unwrap().bootstrap(new_node(NodeId::FOUNDER), &authority).await.unwrap();
        let metadata = cluster.metadata();
        until("tiers are possible", async || metadata.has_reached_level(SystemChange::TIERS_LEVEL).await).await;
        let created = cluster.metadata().create_bucket(UserId::ROOT, "bucket".to_owned(), String::new()).await.unwrap();
        let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
        let store = Self { cluster, remote: MemoryRemote::new(1), bucket, engine };
        let remote = add_remote(&store.cluster.metadata(), "far", &store.remote).await;
        let location = TierLocation::Remote { remote, cluster: CLUSTER };
        assert_eq!(store.change(TierChange::SetTier { class: COLD, location }).await, Outcome::Done);
        store
    }

    async fn run(engine: &TestEngine, sweep_grace: Duration) -> Cluster {
        let options = ClusterOptions {
            groups: 1,
            spread_buckets: crate::SpreadBuckets::Never,
            compression: CompressionMode::All,
            encryption: Some(EncryptionOptions { key: DataKey::derive(&KEY.0), encrypts_all: false }),
            sweep_grace,
            ..ClusterOptions::default()
        };
        let network = Network::new(NetworkOptions::default());
        let network = ClusterNetwork {
            peers: network.peers(NodeId::FOUNDER),
            addresses: AddressBook::new(BTreeMap::new()),
            serve: Box::new(move |handlers| {
                network.serve(NodeId::FOUNDER, handlers);
                Ok(())
            }),
        };
        let membership =
            MembershipOptions { cluster: CLUSTER, master_key: KEY.into(), founder: true, announcement: None };
        Cluster::start_member(options, engine.open().await, network, membership).await.unwrap()
    }

    /// Continues with the files that a kill would leave.
    async fn killed(self) -> Self {
        let engine = self.engine.killed();
        self.cluster.stop().await;
        let cluster = Self::run(&engine, GRACE).await;
        cluster.metadata().remotes().clients().set_connector(Arc::new(self.remote.clone()));
        Self { cluster, engine, ..self }
    }

    /// Changes the tiers, and waits until the data path knows.
    async fn change(&self, change: TierChange) -> Outcome {
        let outcome = self.cluster.metadata().commit(Change::System(SystemChange::ChangeTier(change))).await.unwrap();
        let epoch = self.tiers().current().await.unwrap().epoch;
        until("the tiers are known", async || self.cluster.data().tiers().epoch == epoch).await;
        outcome
    }

    fn tiers(&self) -> Tiers {
        Tiers::new(self.cluster.metadata(), self.cluster.data())
    }

    async fn tier(&self) -> TierRecord {
        self.tiers().current().await.unwrap().by_class(COLD).unwrap().clone()
    }

    async fn status(&self) -> TierStatus {
        self.tiers().list().await.unwrap().remove(0)
    }

    async fn scan(&self) -> TierScan {
        self.tiers().scan(&self.tier().await).await.unwrap()
    }

    async fn key_of(&self, blob: BlobId) -> String {
        format!("{}{blob:?}", self.tier().await.directory().unwrap())
    }

    async fn put(&self, key: &str, storage_class: StorageClass, content: NewContent) {
        let put = PutObject { content, ..put_object(self.bucket, key) };
        let options = VersionOptions { storage_class, ..VersionOptions::default() };
        let change = OwnerChange::PutObject { options, event: EventKind::Put, put };
        let outcome = self.cluster.metadata().commit(Change::Owner { owner: owner(), change }).await.unwrap();
        assert!(matches!(outcome, Outcome::ObjectWritten(_)), "{outcome:?}");
    }

    async fn overwrite(&self, key: &str) {
        self.put(key, StorageClass::Standard, NewContent::empty()).await;
    }

    /// Stores a body on the disk, as the object `original`.
    async fn write_with(&self, mut writer: BlobWriter, body: &Bytes) -> NewContent {
        writer.push(body.clone()).await.unwrap();
        let content = writer.finish().await.unwrap();
        self.put("original", StorageClass::Standard, content.clone()).await;
        content
    }

    async fn write(&self, body: &Bytes) -> NewContent {
        self.write_with(self.cluster.data().blob_writer(owner(), false), body).await
    }

    async fn copy(&self, original: &NewContent, class: StorageClass) -> Result<BlobCopy> {
        self.cluster.data().copy_to_class(owner(), &original.content, original.bytes, class).await
    }

    /// Stores an object whose blob is on the remote.
    async fn put_cold(&self, key: &str, body: &Bytes) -> NewContent {
        let copy = self.copy(&self.write(body).await, COLD).await.unwrap();
        self.put(key, COLD, copy.content.clone()).await;
        copy.content.clone()
    }

    async fn content(&self, key: &'static str) -> NewContent {
        let bucket = self.bucket;
        let find =
            move |view: &dyn MetadataView| object::query::version(view, owner(), bucket, key, VersionSelector::Latest);
        let (version, _) = self.cluster.metadata().read(Route::Owner(owner()), find).await.unwrap().unwrap();
        let VersionKind::Object(object) = version.kind else { panic!("a delete marker") };
        NewContent { bytes: object.bytes, content: object.content, ..NewContent::empty() }
    }

    async fn read_range(&self, stored: &NewContent, range: Range<u64>) -> Result<Bytes> {
        let pieces: Vec<Bytes> = self.cluster.data().read(&stored.content, stored.bytes, range).try_collect().await?;
        Ok(pieces.concat().into())
    }

    async fn read(&self, stored: &NewContent) -> Result<Bytes> {
        self.read_range(stored, 0..stored.bytes).await
    }

    async fn lost(&self) -> Vec<String> {
        let losses = Losses::new(self.cluster.metadata(), self.cluster.data());
        let mut names = Vec::new();
        let mut from = None;
        loop {
            let (lost, next) = losses.page(UserId::ROOT, from).await.unwrap();
            names.extend(lost.into_iter().map(|lost| lost.name));
            if next.is_none() {
                return names;
            }
            from = next;
        }
    }

    async fn scan_until_only(&self, objects: usize) {
        until("the orphans are gone", async || {
            self.scan().await;
            self.remote.objects_without_marks().len() == objects && self.remote.open_uploads().is_empty()
        })
        .await;
    }

    fn copy_calls(&self) -> u64 {
        let names = ["put", "create_upload", "put_part", "complete_upload", "get"];
        names.map(|name| self.remote.calls(name)).iter().sum()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_body_goes_to_the_tier_and_back_as_it_is_stored() {
    let store = Store::start().await;
    let data = store.cluster.data();
    let text = Bytes::from(b"fired at 1200 degrees; ".repeat(30_000));
    let client_key = DataKey::derive(&[9; 32]);
    for (body, is_encrypted, key) in [
        (body(300_000, 1), false, None),
        (body(128 << 10, 2), true, None),
        (text.clone(), false, None),
        (text.clone(), true, None),
        (text, true, Some(&client_key)),
    ] {
        let writer = match key {
            Some(key) => data.blob_writer_with(owner(), key.clone()),
            None => data.blob_writer(owner(), is_encrypted),
        };
        let original = store.write_with(writer, &body).await;
        assert!(!data.is_in_place(&original.content, COLD));
        let cold = store.copy(&original, COLD).await.unwrap();
        let back = store.copy(&cold.content, StorageClass::Standard).await.unwrap();
        assert!(data.is_in_place(&cold.content.content, COLD) && data.is_remote(&cold.content.content));
        assert!(data.is_in_place(&back.content.content, StorageClass::STANDARD_IA));
        assert_ne!(blob_of(&back.content.content).without_volume(), blob_of(&original.content).without_volume());

        let object =
            store.remote.objects_without_marks()[&store.key_of(blob_of(&cold.content.content)).await].body.clone();
        let has_plain_text = object.windows(16).any(|window| window == &body[..16]);
        assert_eq!(has_plain_text, !is_encrypted);
        let bytes = body.len() as u64;
        for content in [&cold.content.content, &back.content.content] {
            for range in [0..bytes, 0..1, 65_535..65_537, 70_000..bytes - 1, bytes - 1..bytes] {
                let read = match key {
                    Some(key) => data.read_with(Some(key), content, bytes, range.clone()),
                    None => data.read(content, bytes, range.clone()),
                };
                let pieces: Vec<Bytes> = read.try_collect().await.unwrap();
                assert!(pieces.concat() == body[range.start as usize..range.end as usize], "{content:?} {range:?}");
            }
        }
    }
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_takes_two_requests_and_a_range_one() {
    let store = Store::with_grace(LONG_GRACE).await;
    let small = body(300_000, 1);
    let cold = store.put_cold("small", &small).await;
    assert_eq!(store.copy_calls(), 2);
    assert!(store.read_range(&cold, 100..200_000).await.unwrap() == small[100..200_000]);
    assert_eq!(store.copy_calls(), 3);

    let large = body(TWO_PARTS, 2);
    let cold = store.put_cold("large", &large).await;
    assert_eq!(store.copy_calls(), 3 + 5);
    assert!(store.read(&cold).await.unwrap() == large);
    let status = store.status().await;
    assert_eq!((status.blobs, status.bytes, status.is_reachable), (Some(2), Some(300_000 + TWO_PARTS as u64), true));
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_late_and_repeated_requests_leave_no_wrong_byte_and_no_orphan() {
    let store = Store::start().await;
    store.remote.set_faults(Faults {
        drop_before: 0.1,
        drop_after: 0.1,
        late: 0.15,
        repeat: 0.4,
        throttle: 0.05,
        cut_body: 0.3,
        late_max: Duration::from_secs(2),
        ..Faults::default()
    });
    let mut kept = Vec::new();
    for number in 0..24 {
        let body = body(if number < 2 { TWO_PARTS } else { 150_000 }, number + 1);
        let original = store.write(&body).await;
        let copy = loop {
            match store.copy(&original, COLD).await {
                Ok(copy) => break copy,
                Err(error) => {
                    assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Overloaded), "{error}")
                }
            }
        };
        let key = number.to_string();
        store.put(&key, COLD, copy.content.clone()).await;
        match store.read(&copy.content).await {
            Ok(read) => assert!(read == body),
            Err(error) => assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Overloaded), "{error}"),
        }
        if number.is_multiple_of(2) {
            kept.push((copy.content.clone(), body));
        } else {
            store.overwrite(&key).await;
        }
    }
    store.remote.set_faults(Faults::default());
    store.remote.settle().await;
    store.scan_until_only(kept.len()).await;
    for (content, body) in kept {
        assert!(store.read(&content).await.unwrap() == body);
    }
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_at_any_step_loses_nothing_and_the_scan_finds_what_it_leaves() {
    let store = Store::with_grace(LONG_GRACE).await;
    let committed = body(100_000, 1);
    store.put_cold("committed", &committed).await;
    store.put_cold("deleted", &committed).await;
    let large = body(TWO_PARTS, 2);
    let original = store.write(&large).await;
    store.remote.set_faults(Faults { delay_max: Duration::from_millis(2), ..Faults::default() });
    for calls in 1..=5 {
        let end = store.copy_calls() + calls;
        let mut copy = store.cluster.data().copy_to_class(owner(), &original.content, original.bytes, COLD);
        while store.copy_calls() < end {
            assert!(futures::poll!(&mut copy).is_pending());
            sleep(Duration::from_millis(1)).await;
        }
        // A process that is killed drops nothing.
        std::mem::forget(copy);
    }
    std::mem::forget(store.copy(&original, COLD).await.unwrap());
    store.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    store.overwrite("deleted").await;
    sleep(SWEEP_TIME).await;
    assert_eq!((store.remote.objects_without_marks().len(), store.remote.open_uploads().len()), (4, 3));

    let store = store.killed().await;
    store.remote.set_faults(Faults::default());
    store.scan_until_only(1).await;
    assert!(store.read(&store.content("committed").await).await.unwrap() == committed);
    assert!(store.read(&store.content("original").await).await.unwrap() == large);
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_the_remote_has_damaged_is_not_reported() {
    let store = Store::start().await;
    let original = store.write(&body(200_000, 1)).await;
    store.remote.set_faults(Faults { delay_max: Duration::from_millis(2), ..Faults::default() });
    let mut copy = store.cluster.data().copy_to_class(owner(), &original.content, original.bytes, COLD);
    while store.remote.objects_without_marks().is_empty() {
        assert!(futures::poll!(&mut copy).is_pending());
        sleep(Duration::from_millis(1)).await;
    }
    store.remote.objects_without_marks().keys().for_each(|key| store.remote.damage(key));
    assert_eq!(copy.await.err().unwrap().kind(), ErrorKind::Unavailable);
    until("the copy is deleted", async || store.remote.objects_without_marks().is_empty()).await;
    assert_eq!(store.status().await.problem, None);

    store.remote.set_faults(Faults { is_full: true, ..Faults::default() });
    assert_eq!(store.copy(&original, COLD).await.err().unwrap().kind(), ErrorKind::Full);
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_that_is_down_or_has_wrong_bytes_gives_errors_and_is_reported() {
    let store = Store::start().await;
    let bytes = body(300_000, 1);
    let mut stored = Vec::new();
    for name in ["cut", "flipped", "good", "missing", "swapped"] {
        let content = store.put_cold(name, &bytes).await;
        stored.push((store.key_of(blob_of(&content.content)).await, content));
    }
    let [cut, flipped, good, missing, swapped] = &stored[..] else { panic!("five objects") };
    store.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    assert_eq!(store.read(&good.1).await.unwrap_err().kind(), ErrorKind::Unavailable);
    let status = store.status().await;
    assert_eq!((status.is_reachable, status.blobs, store.lost().await.len()), (false, Some(5), 5));

    store.remote.set_faults(Faults::default());
    assert_eq!((store.status().await.problem, store.lost().await.len()), (None, 0));
    let objects = store.remote.objects_without_marks();
    store.remote.insert(&cut.0, objects[&cut.0].body.slice(..200_000));
    store.remote.damage(&flipped.0);
    store.remote.remove(&missing.0);
    store.remote.insert(&swapped.0, objects[&good.0].body.clone());
    assert_eq!(store.lost().await, ["cut", "missing"]);
    for (_, content) in [cut, flipped, missing, swapped] {
        let mut pieces: Vec<Result<Bytes>> =
            store.cluster.data().read(&content.content, content.bytes, 0..content.bytes).collect().await;
        assert_eq!(pieces.pop().unwrap().unwrap_err().kind(), ErrorKind::Corrupt);
        let returned: Vec<Bytes> = pieces.into_iter().map(Result::unwrap).collect();
        assert!(bytes.starts_with(&returned.concat()));
    }
    assert_eq!(store.lost().await, ["cut", "flipped", "missing", "swapped"]);
    assert!(store.status().await.problem.unwrap().contains("(4 so far)"));

    for (key, _) in [flipped, missing, swapped] {
        store.remote.insert(key, objects[key].body.clone());
    }
    store.overwrite("cut").await;
    assert_eq!((store.lost().await.len(), store.status().await.problem), (0, None));
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_waits_for_downloads_backups_and_the_remote() {
    let store = Store::start().await;
    store.remote.set_versioned(true);
    let bytes = body(300_000, 1);
    let content = store.put_cold("read", &bytes).await;
    let key = store.key_of(blob_of(&content.content)).await;
    // A repeated request has added a version.
    store.remote.insert(&key, store.remote.objects_without_marks()[&key].body.clone());
    let download = store.cluster.data().read(&content.content, content.bytes, 0..content.bytes);
    store.overwrite("read").await;
    store.scan().await;
    sleep(SWEEP_TIME).await;
    assert_eq!(store.scan().await, TierScan { blobs: 1, ..TierScan::default() });
    assert_eq!(store.status().await.blobs, Some(0));

    let down = Faults { is_down: true, ..Faults::default() };
    let pin = store.cluster.data().pin([&content.content]);
    assert!(download.try_collect::<Vec<Bytes>>().await.unwrap().concat() == bytes);
    store.remote.set_faults(down);
    drop(pin);
    sleep(SWEEP_TIME).await;
    store.remote.set_faults(Faults::default());
    until("all versions are deleted", async || store.remote.versions(&key).is_empty()).await;

    store.put_cold("backed up", &bytes).await;
    let backups = Backups::new(store.cluster.metadata(), store.cluster.data());
    let _packs = backups.packs(Some(UserId::ROOT)).await.unwrap();
    store.overwrite("backed up").await;
    store.scan().await;
    sleep(SWEEP_TIME).await;
    assert_eq!(store.scan().await, TierScan { blobs: 1, ..TierScan::default() });
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scan_keeps_copies_that_wait_for_their_commit_and_what_others_have_written() {
    let store = Store::start().await;
    let waiting = store.copy(&store.write(&body(100_000, 1)).await, COLD).await.unwrap();
    let orphan = BlobId::in_volume(owner(), 1, TierId(1).remote_volume(), 0xAB);
    let directory = store.tier().await.directory().unwrap();
    let strangers = [
        format!("{directory}notes.txt"),
        format!("{directory}{}", format!("{orphan:?}").to_uppercase()),
        format!("{directory}{:?}", orphan.shard(0)),
        format!("{directory}{:?}", orphan.moved_to(TierId(2).remote_volume())),
        format!("onggi-{}/1/{orphan:?}", "08".repeat(16)),
        format!("{orphan:?}"),
    ];
    for key in strangers.iter().chain([&store.key_of(orphan).await]) {
        store.remote.insert(key, Bytes::from_static(b"clay"));
    }
    store.scan_until_only(strangers.len() + 1).await;
    sleep(GRACE).await;
    store.scan().await;
    sleep(GRACE).await;
    assert_eq!(store.scan().await, TierScan { blobs: 1, strangers: 4, ..TierScan::default() });
    assert!(strangers.iter().all(|key| store.remote.objects_without_marks().contains_key(key)));

    store.cluster.data().discard_copy(waiting);
    until("the copy is deleted", async || store.remote.objects_without_marks().len() == strangers.len()).await;
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_scan_deletes_more_orphans_than_it_can_remember() {
    let store = Store::start().await;
    let kept = store.put_cold("kept", &body(100_000, 1)).await;
    sleep(SWEEP_TIME).await;
    let directory = store.tier().await.directory().unwrap();
    for number in 0..7_000 {
        let orphan = BlobId::in_volume(owner(), 1, TierId(1).remote_volume(), number);
        store.remote.insert(&format!("{directory}{orphan:?}"), Bytes::from_static(b"clay"));
    }
    let scan = store.scan().await;
    assert!(scan.waiting < 2_000 && scan.blobs == scan.waiting + 1, "{scan:?}");
    assert!(store.remote.objects_without_marks().len() as u64 <= scan.blobs);
    store.scan_until_only(1).await;
    assert!(store.read(&kept).await.unwrap() == body(100_000, 1));
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tier_is_removed_only_when_it_is_empty_and_its_remote_only_then() {
    let store = Store::start().await;
    let data = store.cluster.data();
    let tiers = store.tiers();
    let bytes = body(100_000, 1);
    store.put_cold("cold", &bytes).await;
    let original = store.content("original").await;
    let uncommitted = store.copy(&original, COLD).await.unwrap();
    let remote = store.tier().await.remote().unwrap();
    let remove_remote = async || {
        let change = SystemChange::ChangeRemote(RemoteChange::RemoveRemote { remote });
        store.cluster.metadata().commit(Change::System(change)).await.unwrap()
    };
    let obstacle = async || tiers.check_empty(&store.tier().await, true).await.map_err(|error| error.to_string()).err();
    assert!(obstacle().await.unwrap().contains("still takes blobs"));
    let refused = store.change(TierChange::RemoveTier { class: COLD, epoch: 1 }).await;
    assert_eq!(refused, Outcome::Refused(Refusal::StaleTier));

    // Without a delay, the copy could end within its first poll.
    store.remote.set_faults(Faults { delay_max: Duration::from_millis(50), ..Faults::default() });
    let mut overtaken = data.copy_to_class(owner(), &original.content, original.bytes, COLD);
    assert!(futures::poll!(&mut overtaken).is_pending());
    store.remote.set_faults(Faults::default());
    store.change(TierChange::DrainTier { class: COLD }).await;
    assert_eq!(overtaken.await.err().unwrap().kind(), ErrorKind::Unavailable);
    until("the object is back", async || !data.is_remote(&store.content("cold").await.content)).await;
    until("its blob is deleted", async || store.remote.objects_without_marks().len() == 1).await;
    assert!(obstacle().await.unwrap().contains("not deleted from the remote"));
    store.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    assert!(obstacle().await.unwrap().contains("may still be under way"));
    assert!(matches!(remove_remote().await, Outcome::Refused(Refusal::RemoteInUse { .. })));

    store.remote.set_faults(Faults::default());
    data.discard_copy(uncommitted);
    until("the tier is empty", async || obstacle().await.is_none()).await;
    assert_eq!(store.change(TierChange::RemoveTier { class: COLD, epoch: 2 }).await, Outcome::Done);
    assert_eq!(remove_remote().await, Outcome::Done);
    assert!(store.read(&store.content("cold").await).await.unwrap() == bytes);
    store.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_disks_deletes_nothing_from_the_tier_of_the_original() {
    let live = Store::start().await;
    let bytes = body(100_000, 1);
    let shared = live.put_cold("shared", &bytes).await;
    let engine = live.engine.killed();
    let later = live.put_cold("later", &bytes).await;
    let cluster = Store::run(&engine, GRACE).await;
    cluster.metadata().remotes().clients().set_connector(Arc::new(live.remote.clone()));
    let trial = Store { cluster, remote: live.remote.clone(), bucket: live.bucket, engine };
    trial.overwrite("shared").await;
    let tier = live.tier().await;
    for store in [&trial, &live] {
        until("each knows of the other", async || store.tiers().scan(&tier).await.is_err()).await;
        assert!(store.status().await.problem.unwrap().contains("onggi admin tier claim GLACIER"));
    }
    sleep(2 * SWEEP_TIME).await;
    assert!(live.read(&shared).await.unwrap() == bytes && live.read(&later).await.unwrap() == bytes);

    trial.put_cold("only in the trial", &bytes).await;
    trial.cluster.stop().await;
    live.tiers().claim(&tier).await.unwrap();
    live.scan_until_only(2).await;
    assert_eq!(live.status().await.problem, None);
    live.cluster.stop().await;
}
