//! Runs the storage test suite of openraft on the real log store and metadata store, and on the simulated ones.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use openraft::RaftLogReader;
use openraft::storage::{RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};

use super::format::command_of;
use super::group_keys::GroupKeys;
use super::linearizable::ReadGate;
use super::log::Log;
use super::read_ahead::{DISK_BYTES_MAX, READ_AHEAD_BYTES_MAX, ReadAheadBudget, lacks_command};
use super::snapshot::Snapshots;
use super::snapshot_file::SnapshotFiles;
use super::state_machine::StateMachine;
use crate::data::BlobQueues;
use crate::format_level::FormatLevel;
use crate::id::{GroupId, NodeId, RequestId};
use crate::metadata::command::{Change, Command};
use crate::metadata::system_change::SystemChange;
use crate::raft::options::{EncodedCommand, Entry, LeaderId, LogId, Payload, TypeConfig};
use crate::testing::{TestEngine, simulate};

type StorageError = openraft::StorageError<TypeConfig>;

enum Stores {
    Real,
    Simulated,
}

impl Stores {
    async fn open(&self) -> (Option<TestEngine>, StorageEngine) {
        match self {
            Self::Real => {
                let engine = TestEngine::new();
                let storage = engine.open().await;
                (Some(engine), storage)
            }
            Self::Simulated => {
                let fs = Arc::new(SimulatedDisk::new(1 << 40, Fuse::never()));
                let environment = Environment { fs, ..Environment::real() };
                let options = EngineOptions::new(PathBuf::from("/drive"));
                let opened = StorageEngine::open_simulated(options, environment, MemoryDatabase::default());
                (None, opened.await.expect("opens"))
            }
        }
    }

    async fn open_group(&self, budget: Arc<ReadAheadBudget>) -> (Option<TestEngine>, Log, StateMachine) {
        let (engine, storage) = self.open().await;
        let gate = Arc::new(ReadGate::new(NodeId(0)));
        let level = FormatLevel::default();
        let keys = Arc::new(GroupKeys::system());
        let files = SnapshotFiles::from_engine(&storage);
        let store = storage.metadata_store().clone();
        let blob_changes = BlobQueues::new(Arc::new(SystemClock), Duration::ZERO).changes();
        let snapshots = Snapshots::new(store.clone(), keys.clone(), files);
        let log = Log::new(GroupId::SYSTEM, storage.log_store().clone(), gate.clone(), budget);
        let state_machine = StateMachine::open(store, keys, gate, level, blob_changes, snapshots).await.expect("opens");
        (engine, log.clone(), state_machine.reading_from(log))
    }
}

impl StoreBuilder<TypeConfig, Log, StateMachine, Option<TestEngine>> for Stores {
    async fn build(&self) -> Result<(Option<TestEngine>, Log, StateMachine), StorageError> {
        Ok(self.open_group(Arc::default()).await)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stores_pass_the_suite_of_openraft() {
    Suite::test_all(Stores::Real).await.expect("the suite passes");
}

#[test]
fn the_stores_of_a_simulation_pass_it_too() {
    simulate(1, async || Suite::test_all(Stores::Simulated).await.expect("the suite passes"));
}

/// The name is too long, so the command is refused.
fn entry(index: u64, name_bytes: usize) -> Entry {
    let change = SystemChange::CreateUser { name: "n".repeat(name_bytes), admin: false, quota_bytes: None };
    let command = Command::new(RequestId(u128::from(index).to_be_bytes()), 1, Change::System(change));
    let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 0 }, index };
    Entry { log_id, payload: Payload::Normal(EncodedCommand(command.encode())) }
}

async fn read_ahead(log: &mut Log, indexes: Range<u64>) -> Vec<Entry> {
    log.entries_stream(indexes).await.try_collect().await.expect("reads")
}

fn command_bytes(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| command_of(entry).len()).sum()
}

async fn apply_all(state_machine: &mut StateMachine, entries: Vec<Entry>) {
    let last = entries.last().map(|entry| entry.log_id);
    state_machine.apply(stream::iter(entries).map(|entry| Ok((entry, None)))).await.expect("has every command");
    assert_eq!(state_machine.applied_state().await.expect("knows").0, last);
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_that_wait_for_apply_hold_a_limited_number_of_bytes() {
    const ENTRIES: u64 = 100;
    let (_engine, mut log, mut state_machine) = Stores::Real.build().await.expect("opens");
    let entries: Vec<Entry> = (0..2 * ENTRIES).map(|index| entry(index, 200_000)).collect();
    log.blocking_append(entries).await.expect("appends");

    // The second round shows that applied entries no longer count.
    for first in [0, ENTRIES] {
        let waiting = read_ahead(&mut log, first..first + ENTRIES).await;
        let bytes = command_bytes(&waiting);
        assert!((READ_AHEAD_BYTES_MAX..=2 * READ_AHEAD_BYTES_MAX).contains(&bytes), "{bytes}");
        apply_all(&mut state_machine, waiting).await;
    }
}

#[test]
fn the_groups_of_a_disk_share_a_limit_and_all_catch_up() {
    const ENTRIES: u64 = 9;
    simulate(1, async || {
        let budget = Arc::<ReadAheadBudget>::default();
        let open = async |name_bytes| {
            let (_, mut log, state_machine) = Stores::Simulated.open_group(budget.clone()).await;
            let entries: Vec<Entry> = (0..ENTRIES).map(|index| entry(index, name_bytes)).collect();
            log.blocking_append(entries).await.expect("appends");
            (state_machine, read_ahead(&mut log, 0..ENTRIES).await)
        };
        let mut groups = Vec::new();
        for _ in 0..12 {
            groups.push(open(1_000_000).await);
        }
        let bytes: usize = groups.iter().map(|(_, waiting)| command_bytes(waiting)).sum();
        assert!(bytes <= DISK_BYTES_MAX + 2 * READ_AHEAD_BYTES_MAX, "{bytes}");
        assert!(!open(1_000).await.1.iter().any(lacks_command), "a few small commands are kept");

        // The first group is closed without applying its entries.
        groups.remove(0);
        let catch_up = |(mut state_machine, waiting)| async move { apply_all(&mut state_machine, waiting).await };
        join_all(groups.into_iter().map(catch_up)).await;
        let mut later = Vec::new();
        for _ in 0..DISK_BYTES_MAX / (2 * READ_AHEAD_BYTES_MAX) {
            later.push(open(1_000_000).await);
        }
        assert!(later.iter().all(|(_, waiting)| command_bytes(waiting) >= READ_AHEAD_BYTES_MAX), "the budget is free");
    });
}
