//! Runs the storage test suite of openraft on the real log store and metadata store, and on the simulated ones.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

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
use super::read_ahead::READ_AHEAD_BYTES_MAX;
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
}

impl StoreBuilder<TypeConfig, Log, StateMachine, Option<TestEngine>> for Stores {
    async fn build(&self) -> Result<(Option<TestEngine>, Log, StateMachine), StorageError> {
        let (engine, storage) = self.open().await;
        let gate = Arc::new(ReadGate::new(NodeId(0)));
        let level = FormatLevel::default();
        let keys = Arc::new(GroupKeys::system());
        let files = SnapshotFiles::from_engine(&storage);
        let store = storage.metadata_store().clone();
        let blob_changes = BlobQueues::new(Arc::new(SystemClock), Duration::ZERO).changes();
        let snapshots = Snapshots::new(store.clone(), keys.clone(), files);
        let log = Log::new(GroupId::SYSTEM, storage.log_store().clone(), gate.clone());
        let state_machine = StateMachine::open(store, keys, gate, level, blob_changes, snapshots).await.expect("opens");
        Ok((engine, log.clone(), state_machine.reading_from(log)))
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

#[tokio::test(flavor = "multi_thread")]
async fn entries_that_wait_for_apply_hold_a_limited_number_of_bytes() {
    const ENTRIES: u64 = 100;
    let (_engine, mut log, mut state_machine) = Stores::Real.build().await.expect("opens");
    let entry = |index: u64| {
        // The name is too long, so that the command is large, and is refused.
        let change = SystemChange::CreateUser { name: "n".repeat(200_000), admin: false, quota_bytes: None };
        let command = Command::new(RequestId(u128::from(index).to_be_bytes()), 1, Change::System(change));
        let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 0 }, index };
        Entry { log_id, payload: Payload::Normal(EncodedCommand(command.encode())) }
    };
    log.blocking_append((0..2 * ENTRIES).map(entry).collect::<Vec<_>>()).await.expect("appends");

    // The second round shows that applied entries no longer count.
    for first in [0, ENTRIES] {
        let waiting: Vec<Entry> = log.entries_stream(first..first + ENTRIES).await.try_collect().await.expect("reads");
        let bytes: usize = waiting.iter().map(|entry| command_of(entry).len()).sum();
        assert!((READ_AHEAD_BYTES_MAX..=2 * READ_AHEAD_BYTES_MAX).contains(&bytes), "{bytes}");
        state_machine.apply(stream::iter(waiting).map(|entry| Ok((entry, None)))).await.expect("has every command");
        let (applied, _) = state_machine.applied_state().await.expect("knows");
        assert_eq!(applied.map(|log_id| log_id.index), Some(first + ENTRIES - 1));
    }
}
