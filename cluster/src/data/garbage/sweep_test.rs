//! The sweep frees what nothing references, and nothing else.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::env::Clock;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_types::format::Record;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::data::disks::free_space::DiskSpaces;
use crate::data::garbage::notes::NotesScan;
use crate::data::garbage::references::BlobReferences;
use crate::data::garbage::{FreedQueue, SweepOptions, Sweeper, SweeperParts};
use crate::data::group_state::{GroupState, GroupStates};
use crate::data::read::readers::Readers;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::holdings::Holdings;
use crate::data::replica_map::{ReplicaMap, ReplicaSet, ReplicaSetId};
use crate::data::testing::no_tiers::NoTiers;
use crate::data::testing::set_clock::SetClock;
use crate::data::tiers::{RemoteBlobs, TierSweeper, TierSweeperParts};
use crate::data::write::open_blobs::OpenBlobs;
use crate::data::write::open_blobs::ReceivedBlobs;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId, OwnerKey, VolumeId};
use crate::metadata::key::{OwnerSpace, Referent};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::object::ReferenceRecord;
use crate::metadata::volume::VolumeRecord;
use crate::peer::{NoPeers, Peers};
use crate::store_view::StoreView;
use crate::testing::TestEngine;

const GRACE: Duration = Duration::from_secs(100);

struct Bench {
    engine: StorageEngine,
    clock: Arc<SetClock>,
    open: OpenBlobs,
    freed: FreedQueue,
    readers: Readers,
    states: Arc<States>,
    replicas: watch::Sender<Arc<ReplicaMap>>,
    sweeper: Sweeper,
}

/// A mock group that gives a configurable response when it is asked for its current state.
struct States {
    metadata: MetadataStore,
    answer: Mutex<Answer>,
}

#[derive(Clone, Copy)]
enum Answer {
    Here,
    Elsewhere,
    Unknown,
}

impl GroupStates for States {
    fn current(&self, _group: GroupId) -> BoxFuture<'static, Result<GroupState>> {
        let answer = match *self.answer.lock().expect("is not poisoned") {
            Answer::Here => Ok(GroupState::Local(Box::new(StoreView::new(self.metadata.snapshot())))),
            Answer::Elsewhere => Ok(GroupState::Elsewhere),
            Answer::Unknown => Err(Error::new(ErrorKind::Unavailable, "no majority")),
        };
        Box::pin(std::future::ready(answer))
    }

    fn applied(&self, _group: GroupId) -> Option<u64> {
        None
    }

    fn local(&self, _group: GroupId) -> Result<StoreView> {
        Ok(StoreView::new(self.metadata.snapshot()))
    }

    fn volumes(&self, _volumes: Vec<VolumeId>) -> BoxFuture<'static, Result<Vec<VolumeRecord>>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

fn replica_set(group: GroupId, node: NodeId) -> ReplicaSet {
    ReplicaSet {
        id: ReplicaSetId::Group(group),
        holders: vec![node],
        target: vec![node],
        data_shards: 0,
        recoding: Default::default(),
        step: 0,
    }
}

fn only_on(node: NodeId) -> Arc<ReplicaMap> {
    Arc::new(ReplicaMap::new(PartitionMap::even(1), [replica_set(GroupId(1), node)], vec![node]))
}

impl Bench {
    async fn new(directory: &TestEngine) -> Self {
        let engine = directory.open().await;
        let clock = SetClock::new();
        let open = OpenBlobs::new(clock.clone(), GRACE);
        let freed = FreedQueue::new(clock.clone(), GRACE);
        let states = Arc::new(States { metadata: engine.metadata_store().clone(), answer: Mutex::new(Answer::Here) });
        let replicas = watch::Sender::new(only_on(NodeId(1)));
        let peers: Peers = Arc::new(NoPeers);
        let references = BlobReferences::new(NodeId(1), peers.clone(), replicas.subscribe(), states.clone());
        let readers = Readers::new(NodeId(1), clock.clone(), peers.clone());
        let disk = engine.disk().health().clone();
        let chunks = engine.chunk_store().clone();
        let spaces = DiskSpaces::new(NodeId(1), disk, chunks, peers.clone(), replicas.subscribe(), Default::default());
        let options = SweepOptions { interval: Duration::from_secs(1), grace: GRACE };
        let tiers = TierSweeper::new(TierSweeperParts {
            tier_options: crate::data::TierOptions::default(),
            clock: clock.clone(),
            random: onggi_storage_engine::env::Environment::real().random,
            blobs: RemoteBlobs::new(Arc::new(NoTiers), replicas.subscribe(), references.clone()),
            readers: readers.clone(),
            references: references.clone(),
            replicas: replicas.subscribe(),
            options,
        });
        let sweeper = Sweeper::new(SweeperParts {
            node: NodeId(1),
            clock: clock.clone(),
            chunks: engine.chunk_store().clone(),
            replicas: replicas.subscribe(),
            states: states.clone(),
            references,
            remote: RemoteChunks::new(peers.clone()),
            holdings: Holdings {
                node: NodeId(1),
                peers,
                chunks: engine.chunk_store().clone(),
                replicas: replicas.subscribe(),
            },
            metadata: engine.metadata_store().clone(),
            readers: readers.clone(),
            spaces,
            open_blobs: open.clone(),
            received: ReceivedBlobs::new(clock.clone(), GRACE, open.clone()),
            freed: freed.clone(),
            tiers,
            options,
        });
        Self { engine, clock, open, freed, readers, states, replicas, sweeper }
    }

    async fn store(&self, number: u64) -> BlobId {
        let blob = BlobId::new(OwnerKey(7), self.clock.unix_ms(), number);
        let appended = self.engine.chunk_store().append(blob.chunk(0), vec![Bytes::from_static(b"bytes")]).await;
        self.engine.chunk_store().sync(&[appended.expect("appends")]).await.expect("syncs");
        blob
    }

    fn add_reference(&self, blob: BlobId) {
        let key = OwnerSpace(blob.owner()).reference(&Referent::Blob(blob));
        let mut batch = self.engine.metadata_store().batch();
        batch.put(&key, &ReferenceRecord::own(1).to_bytes());
        self.engine.metadata_store().apply(batch).expect("writes");
    }

    fn answer(&self, answer: Answer) {
        *self.states.answer.lock().expect("is not poisoned") = answer;
    }

    async fn pass(&self) {
        self.sweeper.pass(&mut None, &CancellationToken::new()).await.expect("passes");
    }

    /// Advances the clock by `seconds`, lets the sweeper process its queue, and returns the blobs that are still
    /// stored.
    async fn stored_after(&self, seconds: u64) -> Vec<BlobId> {
        self.clock.advance(Duration::from_secs(seconds));
        self.sweeper.free_due().await;
        self.stored().await
    }

    async fn stored(&self) -> Vec<BlobId> {
        let blobs = self.engine.chunk_store().blobs(None, 100).await.expect("lists");
        blobs.into_iter().map(|(blob, _)| blob).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn orphans_are_freed_after_the_grace_period_and_referenced_blobs_stay() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let orphan = bench.store(1).await;
    let referenced = bench.store(2).await;
    bench.add_reference(referenced);
    bench.pass().await;
    assert_eq!(bench.stored().await, [orphan, referenced], "both are young");
    bench.clock.advance(GRACE);
    let young = bench.store(3).await;
    bench.pass().await;
    assert_eq!(bench.stored().await, [referenced, young]);
    assert_eq!(bench.sweeper.status().orphans, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_is_still_written_or_just_was_is_left_alone() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let blob = bench.store(1).await;
    let writing = bench.open.register(blob);
    bench.clock.advance(GRACE * 10);
    bench.pass().await;
    assert_eq!(bench.stored().await, [blob], "an upload of a thousand seconds");
    drop(writing);
    bench.clock.advance(GRACE / 2);
    bench.pass().await;
    assert_eq!(bench.stored().await, [blob], "its commit may be on its way");
    bench.clock.advance(GRACE);
    bench.pass().await;
    assert_eq!(bench.stored().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_freed_on_possibly_stale_state_and_moved_blobs_are_freed() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let orphan = bench.store(1).await;
    let referenced = bench.store(2).await;
    bench.add_reference(referenced);
    bench.clock.advance(GRACE);
    bench.answer(Answer::Unknown);
    bench.pass().await;
    assert_eq!(bench.stored().await, [orphan, referenced]);
    assert_eq!(bench.sweeper.status().undecided, 2);
    bench.answer(Answer::Elsewhere);
    bench.replicas.send_replace(only_on(NodeId(2)));
    assert!(bench.sweeper.detect_departures());
    bench.pass().await;
    assert_eq!(bench.stored().await, [orphan, referenced], "node 2 may still lack some");
    bench.clock.advance(GRACE);
    assert!(!bench.sweeper.detect_departures(), "known");
    bench.pass().await;
    assert_eq!(bench.stored().await, [], "another node has them now");
}

#[test]
fn the_first_map_and_each_new_one_are_examined_once() {
    let (replicas, watched) = watch::channel(only_on(NodeId(1)));
    let mut changes = super::MapChanges::new(&watched);
    assert!(changes.take());
    assert!(!changes.take());
    replicas.send_replace(only_on(NodeId(2)));
    drop(replicas);
    assert!(changes.take());
    assert!(!changes.take());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_blob_is_freed_in_seconds_unless_it_is_being_read() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let unread = bench.store(1).await;
    let read = bench.store(2).await;
    bench.freed.send(vec![unread, read]);
    assert_eq!(bench.stored_after(0).await, [unread, read], "a request may have just read its record");
    let first = bench.readers.pin(vec![read]);
    let second = bench.readers.pin(vec![read]);
    assert_eq!(bench.stored_after(1).await, [read]);
    assert_eq!([unread, read].map(|blob| bench.readers.pin(vec![blob]).is_late()), [true, false]);
    drop(first);
    assert_eq!(bench.stored_after(10 * GRACE.as_secs()).await, [read], "however long the download takes");
    bench.pass().await;
    assert_eq!(bench.stored().await, [read], "the pass spares it, too");
    drop(second);
    assert_eq!(bench.stored_after(5).await, []);
    assert_eq!((bench.sweeper.status().freed, bench.sweeper.status().waiting), (2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_what_it_may_still_copy() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let before = bench.store(1).await;
    bench.readers.start_backup_lease(before.owner());
    bench.clock.advance(Duration::from_secs(50));
    bench.readers.renew_backup_lease(before.owner());
    bench.freed.send(vec![before, bench.store(2).await]);
    assert_eq!(bench.stored_after(50).await, [before]);
    assert_eq!(bench.stored_after(10).await, [], "the backup has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_node_is_waited_for_once() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let set = ReplicaSet::clone(&only_on(NodeId(1)).set_for_group(GroupId(1)).expect("is there"));
    bench.replicas.send_replace(Arc::new(ReplicaMap::new(PartitionMap::even(1), [set], vec![NodeId(1), NodeId(2)])));
    let blob = bench.store(1).await;
    bench.freed.send(vec![blob]);
    assert_eq!(bench.stored_after(2).await, [blob]);
    assert_eq!(bench.stored_after(25).await, [blob], "a download may go through it");
    assert_eq!(bench.stored_after(5).await, []);
    bench.freed.send(vec![bench.store(2).await]);
    assert_eq!(bench.stored_after(2).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_that_a_restart_left_only_in_the_store_are_freed() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let deleted = bench.store(1).await;
    let undone = bench.store(2).await;
    let metadata = bench.engine.metadata_store();
    let mut batch = metadata.batch();
    [deleted, undone].into_iter().for_each(|blob| batch.note_freed(blob));
    metadata.apply(batch).expect("writes");
    bench.add_reference(undone);
    bench.sweeper.queue_notes(&mut NotesScan::default()).await.expect("reads");
    assert_eq!(bench.stored_after(2).await, [undone]);
    assert_eq!(metadata.list_freed(None, 9).await.expect("reads"), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_notes_of_a_group_that_is_down_hold_up_no_others_and_are_read_again() {
    let directory = TestEngine::new();
    let bench = Bench::new(&directory).await;
    let with_second_group_on = |node: NodeId| {
        let sets = [replica_set(GroupId(1), NodeId(1)), replica_set(GroupId(2), node)];
        bench.replicas.send_replace(Arc::new(ReplicaMap::new(PartitionMap::even(2), sets, vec![NodeId(1)])));
    };
    with_second_group_on(NodeId(2));
    let deleted = bench.store(1).await;
    let in_second_group = BlobId::new(OwnerKey(u64::MAX), bench.clock.unix_ms(), 2);
    let metadata = bench.engine.metadata_store();
    let mut batch = metadata.batch();
    [deleted, in_second_group].into_iter().for_each(|blob| batch.note_freed(blob));
    metadata.apply(batch).expect("writes");
    let mut scan = NotesScan::default();
    for _ in 0..2 {
        bench.sweeper.queue_notes(&mut scan).await.expect("reads");
        assert_eq!(bench.freed.len(), 1);
        bench.clock.advance(Duration::from_secs(1));
    }
    assert_eq!(bench.stored_after(2).await, []);
    assert_eq!(metadata.list_freed(None, 9).await.expect("reads"), [in_second_group]);

    with_second_group_on(NodeId(1));
    bench.sweeper.queue_notes(&mut scan).await.expect("reads");
    bench.stored_after(2).await;
    assert_eq!(metadata.list_freed(None, 9).await.expect("reads"), []);
}
