//! Tests of streamed snapshots, whose rows travel as tables. They need real disks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, OpenMode};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::{Level, Record};

use super::format::AppliedRecord;
use super::group_keys::{GroupKeys, OwnersRange};
use super::options::{LeaderId, Vote};
use super::snapshot::GroupState;
use super::snapshot_file::{SnapshotEncoder, SnapshotFiles, end_block};
use super::snapshot_install;
use super::snapshot_receive::{DISCARD_AFTER, Form, SnapshotReceiver};
use super::snapshot_stream::{SLICES_MAX, SliceEncoder, SnapshotStream};
use super::snapshot_tables::TableStaging;
use super::test_nodes::{ANNA, BERTA, Nodes, records};
use crate::data::RepairRate;
use crate::error::ErrorKind;
use crate::id::{BlobId, GroupId, OwnerKey};
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::key::{GroupSpace, OwnerSpace, SystemSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::peer::Method;
use crate::testing::{TestEngine, until};

const GROUP: GroupId = GroupId(1);
const OWNER: OwnerKey = OwnerKey(7);

fn put(engine: &StorageEngine, key: &[u8], value: &[u8]) {
    let mut batch = engine.metadata_store().batch();
    batch.put(key, value);
    engine.metadata_store().apply(batch).expect("writes");
}

fn group_keys() -> Arc<GroupKeys> {
    Arc::new(GroupKeys::for_owner_group(GROUP, &PartitionMap::even(1)))
}

fn state(engine: &StorageEngine, keys: Arc<GroupKeys>) -> Arc<GroupState> {
    Arc::new(GroupState { keys, view: engine.metadata_store().snapshot(), applied: AppliedRecord::default() })
}

/// Returns the pieces of a stream. The slices take turns.
fn pieces_of(SnapshotStream { mut head, mut slices, .. }: SnapshotStream) -> Vec<Vec<u8>> {
    let mut pieces: Vec<Vec<u8>> = std::iter::from_fn(|| head.next_piece().expect("reads")).collect();
    while let round = slices.iter_mut().filter_map(|slice| slice.next_piece().expect("reads")).collect::<Vec<_>>()
        && !round.is_empty()
    {
        pieces.extend(round);
    }
    pieces.push(end_block(head.pairs() + slices.iter().map(SliceEncoder::pairs).sum::<u64>()));
    pieces
}

/// Returns a value of 64 KiB that cannot be compressed.
fn random_value() -> Vec<u8> {
    (0..64 << 10).map(|_| rand::random()).collect()
}

/// Writes a state with records and a payload, and returns the pieces of its stream. The first piece has the head and the
/// first bytes of a table.
fn fill(engine: &StorageEngine) -> Vec<Vec<u8>> {
    put(engine, &group_keys().applied(), &AppliedRecord::default().to_bytes());
    let value = random_value();
    for number in 0..40 {
        put(engine, &OwnerSpace(OWNER).bucket_name(&format!("bucket-{number}")), &value);
    }
    let mut batch = engine.metadata_store().batch();
    batch.put_inline(BlobId::new(OWNER, 1, 2), &[9; 4096]);
    engine.metadata_store().apply(batch).expect("writes");
    let mut pieces = pieces_of(SnapshotStream::new(&state(engine, group_keys()), 1).expect("reads"));
    let table_bytes = pieces.remove(1);
    pieces[0].extend(table_bytes);
    pieces
}

fn begin(files: &SnapshotFiles) -> TableStaging {
    let file = files.fs.open(&files.staging_path(GROUP), OpenMode::CreateNew).expect("creates");
    TableStaging::new(files.clone(), GROUP, file)
}

/// Stages each piece twice, as if every answer was lost, and writes the intent.
fn stage_and_begin_install(files: &SnapshotFiles, pieces: &[Vec<u8>]) {
    let mut staging = begin(files);
    let mut offset = 0;
    for piece in pieces {
        staging.push(offset, piece);
        staging.push(offset, piece);
        staging.staged_bytes().expect("stages");
        offset += piece.len() as u64;
    }
    std::fs::write(files.directory.join("group-1.install"), b"install\n").expect("writes");
}

fn count_files(files: &SnapshotFiles) -> usize {
    files.fs.list(&files.directory).expect("lists").len()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_install_of_tables_is_completed_after_a_crash_behind_any_table() {
    let source_directory = TestEngine::new();
    let source = source_directory.open().await;
    let pieces = fill(&source);
    let keys = group_keys();
    for ingested in 0..=2 {
        let directory = TestEngine::new();
        let target = directory.open().await;
        put(&target, &OwnerSpace(OWNER).bucket_name("stale"), b"a record that the snapshot does not have");
        let files = SnapshotFiles::from_engine(&target);
        stage_and_begin_install(&files, &pieces);
        let file = files.open(&files.staging_path(GROUP)).expect("is complete");
        assert_eq!(file.tables().len(), 2, "one for the records, and one for the payload");
        target.metadata_store().ingest(&file.tables()[..ingested]).expect("ingests");

        let killed = directory.killed();
        let target = killed.open().await;
        let files = SnapshotFiles::from_engine(&target);
        snapshot_install::resume(target.metadata_store(), &keys, &files).await.expect("resumes");
        assert!(records(&source, &keys) == records(&target, &keys), "after {ingested} tables");
        let payload = target.metadata_store().inline_payload(BlobId::new(OWNER, 1, 2)).await.expect("reads");
        assert_eq!(payload.expect("is there"), vec![9_u8; 4096]);
        assert_eq!(count_files(&files), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slices_share_the_rows_evenly_and_bring_each_once() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let source = directories[0].open().await;
    let store = source.metadata_store();
    put(&source, &group_keys().applied(), &AppliedRecord::default().to_bytes());
    let value = random_value();
    let record_key = |number: u64| OwnerSpace(OWNER).bucket_name(&format!("a long common prefix {number}"));
    let blob = |number: u64| BlobId::new(OWNER, 1_790_000_000_000 + number, number);
    let mut batch = store.batch();
    (0..1100).for_each(|number| batch.put(&record_key(number), &value));
    (0..10_000).for_each(|number| batch.put_inline(blob(number), &value[number as usize..][..4096]));
    // This row is larger than a piece.
    batch.put(&record_key(5000), &std::iter::repeat_with(random_value).take(80).flatten().collect::<Vec<u8>>());
    store.apply(batch).expect("writes");
    store.flush().await.expect("flushes");
    let mut batch = store.batch();
    batch.delete(&record_key(7));
    batch.delete_inline(blob(7));
    store.apply(batch).expect("writes");

    let state = state(&source, group_keys());
    let mut counted = SnapshotStream::new(&state, SLICES_MAX).expect("reads").slices;
    for slice in &mut counted {
        while slice.next_piece().expect("reads").is_some() {}
    }
    let pairs: Vec<u64> = counted.iter().map(SliceEncoder::pairs).collect();
    let (with_payloads, without) = pairs.split_at(2);
    assert!(with_payloads.iter().all(|pairs| (4_000..6_500).contains(pairs)), "{pairs:?}");
    assert!(without.iter().all(|pairs| (150..400).contains(pairs)), "{pairs:?}");

    let pieces = pieces_of(SnapshotStream::new(&state, SLICES_MAX).expect("reads"));
    assert!(pieces.iter().all(|piece| piece.len() < 3 << 20));
    let target = directories[1].open().await;
    let files = SnapshotFiles::from_engine(&target);
    stage_and_begin_install(&files, &pieces);
    snapshot_install::resume(target.metadata_store(), &group_keys(), &files).await.expect("installs");
    assert!(records(&source, &group_keys()) == records(&target, &group_keys()));
    for number in 0..10_000 {
        let payload = target.metadata_store().inline_payload(blob(number)).await.expect("reads");
        assert!(payload.as_deref() == (number != 7).then(|| &value[number as usize..][..4096]), "payload {number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_lacks_any_piece_is_not_installed() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    let files = SnapshotFiles::from_engine(&target);
    for missing in 0..pieces.len() {
        let mut staging = begin(&files);
        let mut offset = 0;
        for (_, piece) in pieces.iter().enumerate().filter(|(position, _)| *position != missing) {
            staging.push(offset, piece);
            offset += piece.len() as u64;
        }
        assert!(files.open(&files.staging_path(GROUP)).is_err(), "without piece {missing}");
        files.remove_all(GROUP).expect("removes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_lost_during_an_install_counts_as_damage() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    let files = SnapshotFiles::from_engine(&target);
    stage_and_begin_install(&files, &pieces);
    let file = files.open(&files.staging_path(GROUP)).expect("is complete");
    std::fs::remove_file(&file.tables()[0].1).expect("removes");
    snapshot_install::resume(target.metadata_store(), &group_keys(), &files).await.expect_err("lacks a table");
    assert!(target.disk().poison().damage().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_piece_or_a_retirement_ends_a_stream_and_leaves_no_table() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    let files = SnapshotFiles::from_engine(&target);
    let second = pieces[0].len() as u64;

    let mut staging = begin(&files);
    staging.push(0, &pieces[0]);
    staging.staged_bytes().expect("stages");
    assert_eq!(count_files(&files), 2);
    let mut damaged = pieces[1].clone();
    damaged[1000] ^= 1;
    staging.push(second, &damaged);
    staging.push(second, &pieces[1]);
    staging.staged_bytes().expect_err("stays failed");
    assert_eq!(count_files(&files), 1);
    assert!(files.open(&files.staging_path(GROUP)).is_err());

    files.remove_all(GROUP).expect("removes");
    let mut staging = begin(&files);
    files.remove_all(GROUP).expect("removes");
    staging.push(0, &pieces[0]);
    staging.staged_bytes().expect_err("the group has left");
    assert_eq!(count_files(&files), 0);
}

#[tokio::test]
async fn a_stream_whose_sender_has_stopped_leaves_no_table() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    let files = SnapshotFiles::from_engine(&target);
    let receiver = Arc::new(SnapshotReceiver::new(files.clone(), Arc::new(RepairRate::fixed(1 << 40))));
    let vote = Vote { leader_id: LeaderId { term: 1, node_id: ANNA.0 }, committed: true };
    let transfer = receiver.begin(ANNA, GROUP, vote, Form::Stream, 3 << 20).await.expect("begins");
    // The second call is answered once the first has staged the piece.
    for _ in 0..2 {
        receiver.block(ANNA, GROUP, transfer, 0, Bytes::from(pieces[0].clone())).await.expect("is taken");
    }
    assert_eq!(count_files(&files), 2);

    tokio::time::pause();
    tokio::time::advance(DISCARD_AFTER).await;
    tokio::time::resume();
    until("the space is free", async || files.staged_bytes(GROUP).expect("lists") == 0).await;
    assert_eq!(count_files(&files), 1, "only the empty staging file stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_is_refused_unless_compactions_can_rewrite_its_tables() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    // The tables are on a real disk, and the free space is that of a simulated one.
    let fs = SimulatedDisk::new(1 << 40, Fuse::never());
    let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
    let options = EngineOptions::new("/drive".into());
    let reserve_bytes = options.reserve.store_bytes;
    let small = StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
    let set_free_bytes = |bytes: u64| fs.set_capacity(fs.used_bytes() + reserve_bytes + bytes);
    let files = SnapshotFiles { health: small.disk().health().clone(), ..SnapshotFiles::from_engine(&target) };
    let receiver = Arc::new(SnapshotReceiver::new(files.clone(), Arc::new(RepairRate::fixed(1 << 40))));
    let vote = Vote { leader_id: LeaderId { term: 1, node_id: ANNA.0 }, committed: true };

    set_free_bytes(3 << 20);
    let begun = receiver.begin(ANNA, GROUP, vote, Form::Stream, 2 << 20).await;
    assert_eq!(begun.err().map(|error| error.kind()), Some(ErrorKind::Full));

    // The estimate is far too low. Each piece has about 1 MiB, so the second one is too much.
    set_free_bytes(3 << 19);
    for is_ended in [false, true] {
        let transfer = receiver.begin(ANNA, GROUP, vote, Form::Stream, 1).await.expect("begins");
        let send = |number: usize| {
            let offset: usize = pieces[..number].iter().map(Vec::len).sum();
            receiver.block(ANNA, GROUP, transfer, offset as u64, Bytes::from(pieces[number].clone()))
        };
        send(0).await.expect("is taken");
        send(1).await.expect("is answered before it is staged");
        let error = if is_ended { receiver.end(ANNA, GROUP, transfer).await.err() } else { send(2).await.err() };
        assert_eq!(error.map(|error| error.kind()), Some(ErrorKind::Full));
        assert_eq!(files.staged_bytes(GROUP).expect("lists"), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_installs_do_not_count_on_the_same_free_space() {
    let fs = SimulatedDisk::new(1 << 40, Fuse::never());
    let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
    let options = EngineOptions::new("/drive".into());
    let reserve_bytes = options.reserve.store_bytes;
    let engine = StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
    let files = SnapshotFiles::from_engine(&engine);
    let receiver = Arc::new(SnapshotReceiver::new(files, Arc::new(RepairRate::fixed(1 << 40))));
    let vote = Vote { leader_id: LeaderId { term: 1, node_id: ANNA.0 }, committed: true };
    fill(&engine);
    let mut transfers = Vec::new();
    for group in [GROUP, GroupId(2)] {
        // Both groups have all owners, and so the same size of 2.5 MiB.
        let all = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
        let keys = GroupKeys::new(group, OwnersRange { initial: Some(all), mapped: Some(all), floor: 0 });
        put(&engine, &keys.applied(), &AppliedRecord::default().to_bytes());
        let mut encoder = SnapshotEncoder::new(state(&engine, Arc::new(keys))).expect("reads");
        let file: Vec<u8> = std::iter::from_fn(|| encoder.next_piece().expect("reads")).flatten().collect();
        let transfer = receiver.begin(ANNA, group, vote, Form::File, file.len() as u64).await.expect("begins");
        receiver.block(ANNA, group, transfer, 0, file.into()).await.expect("is taken");
        transfers.push(transfer);
    }

    fs.set_capacity(fs.used_bytes() + reserve_bytes + (4 << 20));
    let _installing = receiver.end(ANNA, GROUP, transfers[0]).await.expect("fits");
    let second = receiver.end(ANNA, GroupId(2), transfers[1]).await;
    assert_eq!(second.err().map(|error| error.kind()), Some(ErrorKind::Full));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_install_waits_while_the_database_is_read_only() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let pieces = fill(&directories[0].open().await);
    let target = directories[1].open().await;
    stage_and_begin_install(&SnapshotFiles::from_engine(&target), &pieces);

    let killed = directories[1].killed();
    let mut options = EngineOptions::new(killed.path().to_owned());
    options.rocks.journal_bytes = 1 << 20;
    options.rocks.writable_free_bytes = u64::MAX;
    let full = StorageEngine::open(options, Environment::real()).await.expect("opens");
    let store = full.metadata_store();
    assert!(store.is_degraded());
    let files = SnapshotFiles::from_engine(&full);
    let refused = snapshot_install::resume(store, &group_keys(), &files).await.expect_err("cannot flush");
    assert_eq!(refused.kind(), ErrorKind::Full);
    assert_eq!(store.get(&group_keys().applied()).await.expect("reads"), None, "rows were written to memory");
    assert!(snapshot_install::has_intent(&files, GROUP).expect("looks"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_group_is_streamed_to_a_new_replica_from_level_4_on() {
    let directories = [TestEngine::new(), TestEngine::new()];
    let nodes = Nodes::start_on(vec![(ANNA, directories[0].open().await), (BERTA, directories[1].open().await)]).await;
    let source = nodes.engine(ANNA);
    // These fill more than one table.
    let value = random_value();
    for number in 0..1100 {
        put(source, &SystemSpace.user_name(&format!("user-{number}")), &value);
    }
    source.metadata_store().flush().await.expect("flushes");
    let keys = Arc::new(GroupKeys::system());
    let decisions_key = GroupSpace(GroupId::SYSTEM).decisions();
    let stored = source.metadata_store().get(&decisions_key).await.expect("reads");
    let mut decisions = stored.map(|bytes| DecisionsRecord::from_bytes(&bytes).expect("decodes")).unwrap_or_default();
    for level in [Level(3), Level(4)] {
        decisions.level = level;
        put(source, &decisions_key, &decisions.to_bytes_at(level));
        assert_eq!(SnapshotStream::plan(&state(source, keys.clone())).expect("reads").is_some(), level == Level(4));
    }

    let leader = nodes.system(ANNA);
    let applied = leader.status().applied_index.expect("has applied");
    leader.purge_through(applied, Duration::from_secs(20)).await.expect("purges");
    leader.add_learner(BERTA).await.expect("adds");
    nodes.until("Berta has caught up", |_| leader.entries_behind(BERTA) == Some(0)).await;
    nodes.until("same state", |test| test.records(ANNA, &keys) == test.records(BERTA, &keys)).await;
    assert!(nodes.network.calls().contains_key(&(ANNA, BERTA, Method::RAFT_SNAPSHOT_STREAM.0)));
    assert_eq!(count_files(&SnapshotFiles::from_engine(nodes.engine(BERTA))), 0);
    for node in [ANNA, BERTA] {
        nodes.groups(node).stop().await;
        nodes.engine(node).close().await.expect("closes");
    }
}
