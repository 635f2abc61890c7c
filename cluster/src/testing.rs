//! Test support: a storage engine in a directory of its own, and a cluster that uses it.

pub mod own_process;

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::time::Duration;

use onggi_storage_engine::env::Environment;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_tasks::simulation;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::client::Route;
use crate::cluster::{Cluster, ClusterOptions};
use crate::id::{HostId, NodeId, UserId};
use crate::metadata::account;
use crate::metadata::command::Change;
use crate::metadata::membership::{NodeRecord, NodeState};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
pub use crate::metadata::testing::{initialization, new_node, put_object, unique_bytes};

/// An active node on a host of its own.
pub fn node_record(node: NodeId) -> NodeRecord {
    NodeRecord {
        node,
        host: HostId::from_first_node(node),
        disk: unique_bytes(node),
        peer_address: String::new(),
        web_address: String::new(),
        s3_address: String::new(),
        zone: String::new(),
        weight: 100,
        state: NodeState::Active,
        joined_ms: 0,
        release: String::new(),
    }
}

/// Time limit for operations that take milliseconds, so that tests also pass on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum number of attempts to copy a directory while it changes.
const COPY_ATTEMPTS_MAX: usize = 100;

/// A data directory; the engine on it can be opened again after it was closed.
pub struct TestEngine {
    directory: TempDir,
}

impl Default for TestEngine {
    fn default() -> Self {
        Self::new()
    }
}

impl TestEngine {
    pub fn new() -> Self {
        Self { directory: tempfile::tempdir().expect("directory") }
    }

    pub async fn open(&self) -> StorageEngine {
        self.open_in(Environment::real()).await
    }

    /// Opens the engine, first waiting until the previous engine on this directory is gone. Commits and blocking work
    /// are never cancelled, so they may hold the database for seconds after the node has stopped. In production they
    /// end with the process.
    pub async fn open_in(&self, environment: Environment) -> StorageEngine {
        let options = EngineOptions::new(self.directory.path().to_owned());
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match StorageEngine::open(options.clone(), environment.clone()).await {
                Err(error) if is_still_open(&error) && Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                opened => return opened.expect("the engine opens"),
            }
        }
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a copy of the files as they are, without data that is only in memory, like a kill of the process would
    /// leave them at this moment.
    pub fn killed(&self) -> Self {
        for _ in 0..COPY_ATTEMPTS_MAX {
            let copy = Self::new();
            if copy_directory(self.directory.path(), copy.directory.path()) {
                return copy;
            }
        }
        panic!("{} changed during each attempt to copy it", self.directory.path().display());
    }
}

/// Returns whether the previous engine still has the disk open. The disk's lock is released after RocksDB's own lock.
fn is_still_open(error: &onggi_types::error::Error) -> bool {
    error.fault() == Some(onggi_types::error::DiskFault::Locked)
}

pub async fn start(engine: &TestEngine) -> Cluster {
    Cluster::start(ClusterOptions::default(), engine.open().await).await.expect("the cluster starts")
}

pub async fn initialize(cluster: &Cluster) {
    let outcome = cluster.metadata().commit(Change::System(initialization())).await.expect("initializes");
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

/// Returns the names of all users except the root user.
pub async fn user_names(cluster: &Cluster) -> Vec<String> {
    let users = cluster.metadata().read(Route::System, |view| account::query::users(view)).await.expect("reads");
    users.into_iter().filter(|user| user.id != UserId::ROOT).map(|user| user.name).collect()
}

pub async fn create_user(cluster: &Cluster, name: &str) -> Outcome {
    let change = SystemChange::CreateUser { name: name.to_owned(), admin: false, quota_bytes: None };
    cluster.metadata().commit(Change::System(change)).await.expect("commits")
}

/// Runs `work` in simulated time, which passes only while all tasks wait, so that nothing times out on a slow machine.
/// The same seed gives the same run, because the calling test gets a process of its own.
pub fn simulate(seed: u64, work: impl AsyncFnOnce() + Send) {
    own_process::in_own_process(|| simulate_in_this_process(seed, work));
}

/// Like `simulate`, for a caller that already has its [own process](own_process).
pub fn simulate_in_this_process<T: Send>(seed: u64, work: impl AsyncFnOnce() -> T + Send) -> T {
    simulation::run(seed, || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(work())
    })
}

/// Writes a value that is no record, past the log of its group.
pub fn write_unreadable_row(cluster: &Cluster, key: &[u8]) {
    let store = cluster.engine().metadata_store();
    let mut batch = store.batch();
    batch.put(key, &[0xFF; 3]);
    store.apply(batch).expect("writes");
}

/// Waits until `condition` returns true. Panics after `WAIT_MAX`.
pub async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out while waiting for: {description}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Copies a directory recursively. Returns `false` if a file disappeared or a manifest grew in the meantime: the engine
/// keeps running, so the copy may then mix several moments.
fn copy_directory(from: &Path, to: &Path) -> bool {
    std::fs::create_dir_all(to).expect("directory");
    let mut listed = list(from);
    // Files that refer to other data are copied before that data: first the mark of the log, then `rocks`, then
    // `extents`.
    listed.sort_by_key(|(path, _)| (path.is_dir(), Reverse(path.clone())));
    let copied = listed.iter().all(|(path, _)| {
        let target = to.join(path.file_name().expect("name"));
        if path.is_dir() { copy_directory(path, &target) } else { std::fs::copy(path, &target).is_ok() }
    });
    let listed_after = list(from);
    copied && listed.iter().all(|entry| listed_after.contains(entry))
}

/// Lists the files in a directory, with the size for manifests and 0 for other files. A manifest that grows spoils the
/// copy: a table is written before the manifest refers to it, so the table may have been copied half written.
fn list(directory: &Path) -> Vec<(PathBuf, u64)> {
    let is_manifest = |path: &Path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("MANIFEST"));
    let paths = std::fs::read_dir(directory).expect("reads").map(|entry| entry.expect("reads").path());
    let sized = |path: PathBuf| {
        let bytes = if is_manifest(&path) { std::fs::metadata(&path).map_or(0, |file| file.len()) } else { 0 };
        (path, bytes)
    };
    paths.map(sized).collect()
}
