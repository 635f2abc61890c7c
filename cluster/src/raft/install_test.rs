//! Tests that a slow or interrupted snapshot install affects no other group, and that its partial state is never used.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, OpenMode};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::Record;
use openraft::storage::RaftStateMachine;
use tokio::sync::oneshot;

use super::format::AppliedRecord;
use super::group_keys::{GroupKeys, OwnersRange};
use super::message::{SnapshotBegin, SnapshotBegun, SnapshotBlock, SnapshotEnd};
use super::options::{LeaderId, RaftOptions, SnapshotMeta, Vote};
use super::snapshot::{GroupState, SnapshotData};
use super::snapshot_file::{SnapshotEncoder, SnapshotFile, SnapshotFiles};
use super::snapshot_install;
use super::stored_replica::StoredReplica;
use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user};
use crate::client::Route;
use crate::cluster::{Cluster, ClusterNetwork, ClusterOptions, MembershipOptions};
use crate::error::ErrorKind;
use crate::id::{GroupId, NodeId, OwnerKey, UserId};
use crate::metadata::bucket;
use crate::metadata::key::{GroupSpace, OwnerSpace};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{AuthorityRecord, RangeRecord};
use crate::metadata::secret_box::MasterKey;
use crate::metadata::view::MetadataView;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{AddressBook, Method};
use crate::testing::{initialize, new_node, simulate, until};

const GROUP: GroupId = GroupId(1);

fn state_of(engine: &StorageEngine, keys: &GroupKeys) -> GroupState {
    let view = engine.metadata_store().snapshot();
    let applied = view.get(&keys.applied()).expect("reads").expect("has a state");
    GroupState { keys: Arc::new(keys.clone()), view, applied: AppliedRecord::from_bytes(&applied).expect("decodes") }
}

/// Writes the file and the intent, as an install does before it changes any record.
async fn begin_install(engine: &StorageEngine, state: GroupState) -> Arc<SnapshotFile> {
    let files = SnapshotFiles::from_engine(engine);
    let group = state.keys.group();
    let file = files.write(Arc::new(state), &files.staging_path(group)).await.expect("writes");
    files.fs.open(&files.directory.join(format!("group-{}.install", group.0)), OpenMode::CreateNew).expect("creates");
    file
}

fn put(engine: &StorageEngine, key: &[u8], value: &[u8]) {
    let mut batch = engine.metadata_store().batch();
    batch.put(key, value);
    engine.metadata_store().apply(batch).expect("writes");
}

/// Flips bits in one byte of the snapshot. A second call restores the byte.
fn flip(engine: &StorageEngine, snapshot: &SnapshotFile, offset: u64) {
    let file = engine.environment().fs.open(snapshot.path(), OpenMode::ReadWrite).expect("opens");
    let mut byte = [0_u8];
    file.read_at(&mut byte, offset).expect("reads");
    file.write_at(&[IoSlice::new(&[!byte[0]])], offset).expect("writes");
}

async fn start_founder(engine: StorageEngine) -> Cluster {
    let raft = RaftOptions { quick_install_bytes_max: 0, ..RaftOptions::default() };
    let options = ClusterOptions { node: ANNA, groups: 2, raft, ..ClusterOptions::default() };
    let membership = MembershipOptions {
        cluster: [1; 16],
        master_key: MasterKey([7; 32]).into(),
        founder: true,
        announcement: None,
    };
    let network = Network::new(NetworkOptions::default());
    let network = ClusterNetwork {
        peers: network.peers(ANNA),
        addresses: AddressBook::new(BTreeMap::new()),
        serve: Box::new(move |handlers| {
            network.serve(ANNA, handlers);
            Ok(())
        }),
    };
    Cluster::start_member(options, engine, network, membership).await.expect("starts")
}

#[test]
fn a_start_does_not_wait_for_a_large_install_and_its_group_opens_later() {
    simulate(1, async || {
        let fs = SimulatedDisk::new(1 << 40, Fuse::never());
        let database = MemoryDatabase::default();
        let open = || {
            let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
            StorageEngine::open_simulated(EngineOptions::new(PathBuf::from("/drive")), environment, database.clone())
        };
        let cluster = Box::pin(start_founder(open().await.expect("opens"))).await;
        initialize(&cluster).await;
        let authority = AuthorityRecord { certificate: Bytes::from_static(b"a"), sealed_key: Bytes::from_static(b"b") };
        cluster.membership().expect("is a member").bootstrap(new_node(ANNA), &authority).await.expect("founds");
        cluster.metadata().create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await.expect("commits");
        let owner = UserId::ROOT.owner_key();
        let keys = cluster.placement().keys_of(cluster.placement().group_of(owner));
        cluster.stop().await;
        drop(cluster);

        let engine = open().await.expect("opens");
        let file = begin_install(&engine, state_of(&engine, &keys)).await;
        put(&engine, &OwnerSpace(owner).bucket_name("b"), b"not installed yet");
        // An install takes no simulated time, so the first attempt is made to fail.
        flip(&engine, &file, 0);
        let cluster = Box::pin(start_founder(engine)).await;
        let find = move |view: &dyn MetadataView| bucket::query::bucket(view, owner, "b");
        let refused = cluster.metadata().read(Route::Owner(owner), find).await.expect_err("the group is closed");
        assert_eq!(refused.kind(), ErrorKind::Unavailable, "{refused}");
        assert!(cluster.has_late_groups() && !cluster.has_caught_up().await);
        assert_eq!(cluster.groups().all().len(), 2, "the system group and the other one are open");
        let poison = cluster.engine().disk().poison();
        until("a new database is asked for", async || poison.damage().is_some()).await;

        flip(cluster.engine(), &file, 0);
        until("the group is open", async || !cluster.has_late_groups()).await;
        assert!(cluster.metadata().read(Route::Owner(owner), find).await.expect("reads").is_some());
        cluster.stop().await;
    });
}

#[test]
fn a_group_that_is_retired_during_an_install_leaves_nothing() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let map = PartitionMap::even(4);
        let groups = nodes.groups(BERTA);
        let keys = GroupKeys::for_owner_group(GROUP, &map);
        nodes.groups(ANNA).bootstrap_all(&map).await.expect("founds");
        let replica = groups.open_member(keys.clone()).await.expect("opens");
        let file = begin_install(nodes.engine(BERTA), state_of(nodes.engine(ANNA), &keys)).await;
        let AppliedRecord { last_applied, membership } = file.applied().clone();
        let meta = SnapshotMeta { last_log_id: last_applied, last_membership: membership };
        let gate = replica.gate.clone();
        let (resume, held_up) = oneshot::channel::<()>();
        let install = replica.raft.external_state_machine_request(move |machine| {
            Box::pin(async move {
                gate.begin_install();
                held_up.await.expect("goes on");
                machine.install_snapshot(&meta, SnapshotData::Received(file)).await.expect("installs");
            })
        });
        install.await.expect("is queued");
        nodes.until("the install has begun", |_| replica.gate.is_installing()).await;

        let vote = Vote { leader_id: LeaderId { term: 1, node_id: ANNA.0 }, committed: true };
        let begin = vec![SnapshotBegin { group: GROUP, vote, file_bytes: 1 }.to_bytes()];
        let begun = nodes.network.peers(ANNA).call(BERTA, Method::RAFT_SNAPSHOT_BEGIN, begin, Duration::from_secs(1));
        assert_eq!(begun.await.expect_err("would replace the file").kind(), ErrorKind::Unavailable);

        let set = groups.clone();
        let retired = keys.clone();
        groups
            .run_now_or_in_background(GROUP, async move { set.retire(retired).await }.boxed())
            .await
            .expect("does not wait");
        // Wait for longer than a stop waits for an install.
        tokio::time::sleep(Duration::from_secs(35)).await;
        assert!(groups.has_late_groups() && groups.find(GROUP).is_none());
        resume.send(()).expect("the install waits");
        nodes.until("the group is retired", |_| !groups.has_late_groups()).await;
        assert!(nodes.records(BERTA, &keys).is_empty());
        assert!(!groups.has_leftovers(GROUP).await.expect("looks"));
    });
}

#[test]
fn an_interrupted_install_deletes_nothing_of_a_group_that_was_split_off() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let source = nodes.engine(ANNA);
        let engine = nodes.engine(BERTA);
        let groups = nodes.groups(BERTA);
        let [whole, lower, upper] = [(0, 99), (0, 49), (50, 99)]
            .map(|(first, last)| RangeRecord { first: OwnerKey(first), last: OwnerKey(last) });
        let parent = GroupKeys::new(GROUP, OwnersRange { initial: Some(whole), mapped: Some(lower), floor: 0 });
        let child = GroupKeys::new(GroupId(2), OwnersRange { initial: Some(upper), mapped: Some(upper), floor: 0 });
        // Each request fills a block, so the range is in the third one.
        put(source, &parent.applied(), &AppliedRecord::default().to_bytes());
        put(source, &GroupSpace(GROUP).request(0), &[7; 1 << 20]);
        put(source, &GroupSpace(GROUP).request(1), &[7; 1 << 20]);
        put(source, &GroupSpace(GROUP).range(), &lower.to_bytes());

        assert!(groups.can_open_without_overlap(&child, [parent.clone()]).await.expect("looks"));
        let file = begin_install(engine, state_of(source, &parent)).await;
        assert!(
            !groups.can_open_without_overlap(&child, [parent.clone()]).await.expect("looks"),
            "it may be from before the split"
        );
        assert!(groups.has_leftovers(GROUP).await.expect("looks"));

        let store = engine.metadata_store();
        let files = SnapshotFiles::from_engine(engine);
        let parent = Arc::new(parent);
        let of_child = OwnerSpace(upper.first).owner();
        put(engine, &of_child, b"a record of the child");
        let in_second_block = 3 << 19;
        flip(engine, &file, in_second_block);
        snapshot_install::install(store, &parent, &files, file.clone()).await.expect_err("ends after the first block");
        assert!(store.get(&parent.applied()).await.expect("reads").is_some());
        flip(engine, &file, in_second_block);
        snapshot_install::resume(store, &parent, &files).await.expect("resumes");
        assert!(nodes.records(BERTA, &parent) == nodes.records(ANNA, &parent));
        assert!(store.get(&of_child).await.expect("reads").is_some());
    });
}

#[test]
fn a_replica_whose_install_was_interrupted_can_take_over() {
    take_over_during_install(true);
}

#[test]
fn a_replica_whose_install_had_changed_no_record_yet_can_take_over() {
    take_over_during_install(false);
}

fn take_over_during_install(has_new_position: bool) {
    simulate(1, async move || {
        let mut nodes = Nodes::start_as_voters().await;
        let keys = GroupKeys::system();
        create_user(nodes.system(ANNA), "early").await.expect("commits");
        nodes.until("Clara has a log", |test| test.users(CLARA).contains("early")).await;
        nodes.kill(CLARA).await;
        // The snapshot must reach beyond the entry of the takeover, if that follows Clara's log.
        for name in ["late", "later", "last"] {
            create_user(nodes.system(ANNA), name).await.expect("commits");
        }
        let state = state_of(nodes.engine(ANNA), &keys);
        nodes.kill(ANNA).await;
        nodes.kill(BERTA).await;

        let engine = nodes.stores_of_stopped(CLARA).await;
        let file = begin_install(&engine, state).await;
        if has_new_position {
            put(&engine, &keys.applied(), &file.applied().to_bytes());
        }
        let replica = StoredReplica::read(&engine, GroupId::SYSTEM).await.expect("reads").expect("is there");
        let taken = StoredReplica::take_over(&engine, GroupId::SYSTEM, CLARA, replica.end, replica.term + 1).await;
        taken.expect("takes over");
        engine.close().await.expect("closes");
        drop(engine);

        nodes.run(CLARA).await;
        create_user(nodes.leader_among(&[CLARA]).await, "after").await.expect("commits with Clara alone");
        assert_eq!(nodes.users(CLARA), BTreeSet::from(["early", "late", "later", "last", "after"].map(str::to_owned)));
    });
}

#[test]
fn a_start_removes_the_staged_files_of_a_group_that_it_does_not_open() {
    simulate(1, async || {
        let mut nodes = Nodes::start(NetworkOptions::default()).await;
        nodes.kill(CLARA).await;
        let engine = nodes.stores_of_stopped(CLARA).await;
        let files = SnapshotFiles::from_engine(&engine);
        for name in ["group-7.snapshot", "group-7.table-0000000000000001-0.sst", "group-8.snapshot", "group-8.install"]
        {
            files.fs.open(&files.directory.join(name), OpenMode::CreateNew).expect("creates");
        }
        files.fs.sync_directory(&files.directory).expect("syncs");
        engine.close().await.expect("closes");
        drop((engine, files));

        nodes.run(CLARA).await;
        let files = SnapshotFiles::from_engine(nodes.engine(CLARA));
        assert_eq!(files.groups().expect("lists"), BTreeSet::from([GroupId(8)]), "only an install needs its files");
    });
}

#[test]
fn a_staged_file_with_an_unreadable_sector_counts_as_damage() {
    simulate(1, async || {
        for is_resumed in [true, false] {
            let fs = SimulatedDisk::new(1 << 40, Fuse::never());
            let environment = Environment { fs: Arc::new(fs.clone()), ..Environment::real() };
            let options = EngineOptions::new(PathBuf::from("/drive"));
            let engine =
                StorageEngine::open_simulated(options, environment, MemoryDatabase::default()).await.expect("opens");
            let keys = Arc::new(GroupKeys::system());
            put(&engine, &keys.applied(), &AppliedRecord::default().to_bytes());
            let file = begin_install(&engine, state_of(&engine, &keys)).await;
            fs.fail_reads_from(file.path(), Some(20));
            let files = SnapshotFiles::from_engine(&engine);
            let installed = if is_resumed {
                snapshot_install::resume(engine.metadata_store(), &keys, &files).await
            } else {
                snapshot_install::install(engine.metadata_store(), &keys, &files, file).await
            };
            installed.expect_err("cannot read");
            assert!(engine.disk().poison().damage().is_some(), "is_resumed: {is_resumed}");
        }
    });
}

#[test]
fn a_snapshot_that_the_replica_does_not_need_frees_its_space() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let group = GroupId::SYSTEM;
        let state = state_of(nodes.engine(ANNA), &GroupKeys::system());
        let last = state.applied.last_applied.expect("has applied");
        let has_entries = |node: &NodeId| nodes.system(*node).applied_index() >= Some(last.index);
        nodes.until("all have the entries of the snapshot", |_| ALL.iter().all(has_entries)).await;
        let mut encoder = SnapshotEncoder::new(Arc::new(state)).expect("reads");
        let bytes: Vec<u8> = std::iter::from_fn(|| encoder.next_piece().expect("reads")).flatten().collect();
        let file_bytes = bytes.len() as u64;
        let peers = nodes.network.peers(ANNA);
        let call = async |method, payload| {
            peers.call(BERTA, method, payload, Duration::from_secs(10)).await.expect("is answered")
        };
        let files = SnapshotFiles::from_engine(nodes.engine(BERTA));

        let begin = SnapshotBegin { group, vote: Vote { leader_id: last.leader_id, committed: true }, file_bytes };
        let begun = call(Method::RAFT_SNAPSHOT_BEGIN, vec![begin.to_bytes()]).await;
        let SnapshotBegun(transfer) = SnapshotBegun::from_bytes(&begun).expect("decodes");
        let block = SnapshotBlock { group, transfer, offset: 0, bytes: bytes.into() };
        call(Method::RAFT_SNAPSHOT_BLOCK, block.to_payload()).await;
        assert_eq!(files.staged_bytes(group).expect("lists"), file_bytes);
        call(Method::RAFT_SNAPSHOT_END, vec![SnapshotEnd { group, transfer }.to_bytes()]).await;
        assert_eq!(files.staged_bytes(group).expect("lists"), 0);
    });
}
