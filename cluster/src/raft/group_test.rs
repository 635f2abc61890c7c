//! Tests of a group on real stores: purges, snapshots, a stopped group, a panic of the Raft core.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::{Level, Record};
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;

use super::format::AppliedRecord;
use super::group_keys::GroupKeys;
use super::linearizable::ReadGate;
use super::options::RaftOptions;
use super::snapshot::{GroupState, Snapshots, read_flushed};
use super::snapshot_file::{SnapshotFiles, for_each_pair};
use super::snapshot_install;
use super::snapshot_receive::{Form, SnapshotReceiver};
use super::state_machine::StateMachine;
use super::test_nodes::records;
use crate::client::Route;
use crate::cluster::{Cluster, ClusterOptions};
use crate::data::{BlobQueues, RepairRate};
use crate::error::ErrorKind;
use crate::format_level::FormatLevel;
use crate::id::{GroupId, NodeId, UserId};
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::bucket;
use crate::metadata::command::Change;
use crate::metadata::key::{GroupSpace, SystemSpace};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::raft::options::{LeaderId, Vote};
use crate::testing::{TestEngine, create_user, initialize, put_object, start, until, user_names};

async fn system_state_machine(engine: &StorageEngine) -> StateMachine {
    let keys = Arc::new(GroupKeys::system());
    let store = engine.metadata_store().clone();
    let clock = engine.environment().clock.clone();
    let blob_changes = BlobQueues::new(clock, std::time::Duration::ZERO).changes();
    let snapshots = Snapshots::new(store.clone(), keys.clone(), SnapshotFiles::from_engine(engine));
    let gate = Arc::new(ReadGate::new(NodeId(1)));
    let level = FormatLevel::default();
    StateMachine::open(store, keys, gate, level, blob_changes, snapshots).await.expect("opens")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_group_reports_that_nothing_was_applied() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    let system = cluster.groups().system().clone();
    system.stop().await;
    let refused = system.propose(Bytes::from_static(b"a command")).await.expect_err("stopped");
    assert_eq!(refused.kind(), ErrorKind::Unavailable, "{refused}: another node may lead by now");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_purged_only_up_to_what_was_flushed_and_a_start_behind_the_purge_works() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    initialize(&cluster).await;
    let engine = cluster.engine();
    let system = cluster.groups().system().clone();
    let names: Vec<String> = (0..1500).map(|number| format!("user-{number:04}")).collect();
    for some in names.chunks(500) {
        join_all(some.iter().map(|name| create_user(&cluster, name))).await;
    }
    system.purge_flushed().await.expect("looks");
    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    assert_eq!(system.status().purged_index, None, "nothing was flushed, so nothing may go");

    engine.metadata_store().flush().await.expect("flushes");
    let keys = GroupKeys::system();
    let flushed = read_flushed(engine.metadata_store(), &keys).await.expect("reads").last_applied.expect("applied");
    system.purge_flushed().await.expect("purges");
    until("the log is purged", async || system.status().purged_index.is_some()).await;
    let purged = system.status().purged_index.expect("was there");
    assert!(purged > 400 && purged <= flushed.index - 1000, "purged to {purged}, flushed to {}", flushed.index);
    create_user(&cluster, "last").await;
    let killed = directory.killed();
    drop((cluster, system));

    let cluster = start(&killed).await;
    let mut found = user_names(&cluster).await;
    found.sort();
    assert_eq!(found.len(), 1501);
    assert!(names.iter().all(|name| found.binary_search(name).is_ok()));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_a_group_that_just_sent_a_snapshot_can_be_purged_up_to_it() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    initialize(&cluster).await;
    let engine = cluster.engine();
    engine.metadata_store().flush().await.expect("flushes");
    create_user(&cluster, "later").await;
    let mut state_machine = system_state_machine(engine).await;
    assert!(state_machine.try_create_snapshot_builder(false).await.is_some(), "up to what is flushed");
    state_machine.get_current_snapshot().await.expect("reads").expect("for a peer");
    engine.metadata_store().flush().await.expect("flushes");
    assert!(state_machine.try_create_snapshot_builder(false).await.is_some(), "up to what is flushed by now");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_installed_elsewhere_gives_the_same_state() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    initialize(&cluster).await;
    let names: Vec<String> = (0..300).map(|number| format!("user-{number}")).collect();
    join_all(names.iter().map(|name| create_user(&cluster, name))).await;
    cluster.stop().await;
    drop(cluster);

    let source = directory.open().await;
    let mut state_machine = system_state_machine(&source).await;
    let built = state_machine.try_create_snapshot_builder(true).await.expect("a builder").build_snapshot().await;
    let built = built.expect("builds");

    let other = TestEngine::new();
    let target = other.open().await;
    let mut batch = target.metadata_store().batch();
    let stale = crate::metadata::key::SystemSpace.user_name("stale");
    batch.put(&stale, b"a record that the snapshot does not have");
    target.metadata_store().apply(batch).expect("writes");
    let mut installed = system_state_machine(&target).await;
    installed.install_snapshot(&built.meta, built.snapshot).await.expect("installs");

    let keys = GroupKeys::system();
    assert!(records(&source, &keys).len() > 600);
    assert_eq!(records(&source, &keys), records(&target, &keys));
    let applied = installed.applied_state().await.expect("reads");
    assert_eq!(applied, state_machine.applied_state().await.expect("reads"));
    let left = std::fs::read_dir(target.snapshots_directory()).expect("reads").count();
    assert_eq!(left, 0, "staging files are gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_install_is_repeated() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    initialize(&cluster).await;
    create_user(&cluster, "anna").await;
    cluster.stop().await;
    drop(cluster);
    let source = directory.open().await;
    let mut state_machine = system_state_machine(&source).await;
    let built = state_machine.try_create_snapshot_builder(true).await.expect("a builder").build_snapshot().await;
    let super::snapshot::SnapshotData::State(state) = built.expect("builds").snapshot else { panic!("no state") };

    // A crash has interrupted the install: the file and the intent are complete, but the records were not replaced.
    let other = TestEngine::new();
    let target = other.open().await;
    SnapshotFiles::from_engine(&target)
        .write(state, &SnapshotFiles::from_engine(&target).staging_path(GroupId::SYSTEM))
        .await
        .expect("writes");
    let intent = target.snapshots_directory().join("group-0.install");
    std::fs::write(&intent, b"install\n").expect("writes");
    let keys = Arc::new(GroupKeys::system());
    snapshot_install::resume(target.metadata_store(), &keys, &SnapshotFiles::from_engine(&target))
        .await
        .expect("resumes");
    assert_eq!(records(&source, &keys), records(&target, &keys));
    assert!(!intent.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_refused_whatever_byte_is_wrong() {
    let directory = TestEngine::new();
    let cluster = start(&directory).await;
    initialize(&cluster).await;
    cluster.stop().await;
    drop(cluster);
    let engine = directory.open().await;
    let mut state_machine = system_state_machine(&engine).await;
    let built = state_machine.try_create_snapshot_builder(true).await.expect("a builder").build_snapshot().await;
    let super::snapshot::SnapshotData::State(state) = built.expect("builds").snapshot else { panic!("no state") };
    let files = SnapshotFiles::from_engine(&engine);
    let path = files.staging_path(GroupId::SYSTEM);
    files.write(state, &path).await.expect("writes");
    let whole = std::fs::read(&path).expect("reads");
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        std::fs::write(&path, &damaged).expect("writes");
        assert!(files.open(&path).is_err(), "byte {at}");
        std::fs::write(&path, &whole[..at]).expect("writes");
        assert!(files.open(&path).is_err(), "cut at {at}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_several_blocks_has_every_record_and_is_shorter_from_level_3_on() {
    let fs = SimulatedDisk::new(1 << 40, Fuse::never());
    let environment = Environment { fs: Arc::new(fs), ..Environment::real() };
    let options = EngineOptions::new(PathBuf::from("/drive"));
    let engine = StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
    let store = engine.metadata_store();
    let files = SnapshotFiles::from_engine(&engine);
    let keys = Arc::new(GroupKeys::system());
    let mut sizes = Vec::new();
    for level in [Level(2), Level(3)] {
        let mut batch = store.batch();
        let decisions = DecisionsRecord { level, ..DecisionsRecord::default() };
        batch.put(&GroupSpace(GroupId::SYSTEM).decisions(), &decisions.to_bytes_at(level));
        for number in 0..2500_u32 {
            batch.put(&SystemSpace.user_name(&format!("{}{number}", "a".repeat(1000))), &number.to_be_bytes());
        }
        store.apply(batch).expect("writes");
        let state = GroupState { keys: keys.clone(), view: store.snapshot(), applied: AppliedRecord::default() };
        let file = files.write(Arc::new(state), &files.staging_path(GroupId::SYSTEM)).await.expect("writes");
        let mut pairs = Vec::<(Vec<u8>, Vec<u8>)>::new();
        let mut bytes = 0_usize;
        let read = file.for_each_block(&*files.fs, |kind, payload| {
            bytes += payload.len();
            for_each_pair(kind, &payload, &mut |key, value| pairs.push((key.to_vec(), value.to_vec())))
        });
        read.expect("reads");
        assert!(pairs.into_iter().eq(records(&engine, &keys)), "{level:?}");
        sizes.push(bytes);
    }
    assert!(sizes[0] > 2_500_000 && sizes[1] < 50_000, "{sizes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_for_which_there_is_no_space_does_not_fill_the_disk() {
    let fs = SimulatedDisk::new(1 << 40, Fuse::never());
    let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
    let options = EngineOptions::new(PathBuf::from("/drive"));
    let kept_back = options.reserve.store_bytes;
    let engine = StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
    let store = engine.metadata_store();
    let files = SnapshotFiles::from_engine(&engine);
    let mut batch = store.batch();
    ["anna", "berta", "clara"].iter().for_each(|name| batch.put(&SystemSpace.user_name(name), &[7; 1 << 20]));
    store.apply(batch).expect("writes");
    let keys = Arc::new(GroupKeys::system());
    let view = store.snapshot();
    let state = Arc::new(GroupState { keys, view, applied: AppliedRecord::default() });

    // There is space for two of three blocks.
    fs.set_capacity(fs.used_bytes() + kept_back + (2 << 20) + 1000);
    let path = files.staging_path(GroupId::SYSTEM);
    let written = files.write(state.clone(), &path).await;
    assert_eq!(written.err().map(|error| error.kind()), Some(ErrorKind::Full));
    assert!(files.fs.list(&files.directory).expect("lists").is_empty(), "half a file is left");
    let receiver = Arc::new(SnapshotReceiver::new(files.clone(), Arc::new(RepairRate::fixed(64 << 20))));
    let vote = Vote { leader_id: LeaderId { term: 1, node_id: 2 }, committed: true };
    let begun = receiver.begin(NodeId(2), GroupId::SYSTEM, vote, Form::File, 3 << 20).await;
    assert_eq!(begun.err().map(|error| error.kind()), Some(ErrorKind::Full));

    fs.set_capacity(1 << 40);
    files.write(state, &path).await.expect("writes");
    let transfer = receiver.begin(NodeId(2), GroupId::SYSTEM, vote, Form::File, 3 << 20).await.expect("begins");

    let block = Bytes::from(vec![7; 1 << 20]);
    let send = |offset: u64| receiver.block(NodeId(2), GroupId::SYSTEM, transfer, offset, block.clone());
    send(0).await.expect("is written");
    send(0).await.expect("may come again");
    fs.set_capacity(fs.used_bytes() + kept_back);
    assert_eq!(send(1 << 20).await.err().map(|error| error.kind()), Some(ErrorKind::Full));
    assert!(fs.content(&path).is_empty(), "the failed transfer keeps the disk full");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_of_the_raft_core_of_the_system_group_shows_in_the_status() {
    let directory = TestEngine::new();
    let raft = RaftOptions { purge_interval: Duration::from_millis(20), ..RaftOptions::default() };
    let options = ClusterOptions { raft, ..ClusterOptions::default() };
    let cluster = Cluster::start(options, directory.open().await).await.expect("starts");
    initialize(&cluster).await;
    let system = cluster.groups().system().clone();
    assert!(system.raft.with_raft_state(|_| -> () { panic!("injected by the test") }).await.is_err());
    let is_counted = || onggi_tasks::jobs::failures()[super::group::RAFT_CORE_JOB].count > 0;
    until("the failure is shown and counted", async || system.status().failure.is_some() && is_counted()).await;
    assert!(system.has_failed());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_raft_core_panics_is_opened_again_with_all_it_had() {
    let directory = TestEngine::new();
    let raft = RaftOptions { purge_interval: Duration::from_millis(20), ..RaftOptions::default() };
    let options = ClusterOptions { raft, ..ClusterOptions::default() };
    let cluster = Cluster::start(options, directory.open().await).await.expect("starts");
    initialize(&cluster).await;
    let metadata = cluster.metadata();
    let created = metadata.create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    let owner = UserId::ROOT.owner_key();
    let put = async |key: &str| {
        let change = OwnerChange::put_object(put_object(bucket, key));
        metadata.commit(Change::Owner { owner, change }).await
    };
    put("before").await.expect("commits");

    let id = cluster.placement().group_of(owner);
    let panicked = cluster.groups().find(id).expect("is open");
    assert!(panicked.raft.with_raft_state(|_| -> () { panic!("injected by the test") }).await.is_err());
    let is_replaced = async || cluster.groups().find(id).is_some_and(|group| !Arc::ptr_eq(&group, &panicked));
    until("the group is open again", is_replaced).await;
    put("after").await.expect("commits");
    let counters = metadata.read(Route::Owner(owner), move |view| bucket::query::counters(view, owner, bucket)).await;
    assert_eq!(counters.expect("reads").objects, 2);
    cluster.stop().await;
}
