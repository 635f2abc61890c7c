//! The storage engine of one node: one disk, and the stores on it. This module opens and closes the stores in the right
//! order, and runs their background tasks. It does not interpret what is stored.

use std::path::{Path, PathBuf};

use onggi_tasks::jobs::Jobs;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::id::ClusterId;

use crate::chunk_store::{ChunkStore, ChunkStoreOptions};
use crate::disk::{self, Disk, Reserve};
use crate::env::{Environment, FileSystem};
use crate::log_store::{self, LogStore, LogStoreOptions, LostLog};
use crate::metadata_store::MetadataStore;
use crate::rocks::{self, Compactor, Rocks, RocksOptions, RocksStatus};

const SNAPSHOTS: &str = "snapshots";

#[derive(Clone, Debug)]
pub struct EngineOptions {
    pub data_dir: PathBuf,
    /// Id of the cluster to which the disk must belong. If `None`, a new disk gets a new id.
    pub cluster: Option<ClusterId>,
    pub reserve: Reserve,
    /// Whether this is a hard disk, for which the stores trade bytes and processor time for seeks. `None`: `open` asks
    /// the operating system.
    pub is_rotational: Option<bool>,
    pub rocks: RocksOptions,
    pub log_store: LogStoreOptions,
    /// `directory` and `disk` are ignored, because they follow from the data directory.
    pub chunk_store: ChunkStoreOptions,
}

impl EngineOptions {
    pub fn new(data_dir: PathBuf) -> Self {
        let reserve = Reserve::default();
        let mut chunk_store = ChunkStoreOptions::new(data_dir.join("extents"), [0; 16]);
        chunk_store.reserve_bytes = reserve.store_bytes;
        Self {
            data_dir,
            cluster: None,
            reserve,
            is_rotational: Some(false),
            rocks: RocksOptions::default(),
            log_store: LogStoreOptions::default(),
            chunk_store,
        }
    }
}

pub struct StorageEngine {
    environment: Environment,
    data_dir: PathBuf,
    snapshots_directory: PathBuf,
    rocks: Rocks,
    log_store: LogStore,
    metadata_store: MetadataStore,
    chunk_store: ChunkStore,
    disk: Disk,
    jobs: Jobs,
    /// Monitoring jobs, which run until all stores are closed.
    monitors: Jobs,
}

impl StorageEngine {
    /// Opens everything in the data directory, recovering what a crash left, and starts the background work.
    pub async fn open(mut options: EngineOptions, environment: Environment) -> Result<Self> {
        Self::start(move || {
            let directory = &options.data_dir;
            let disk = Disk::open(directory, &environment, options.cluster, options.reserve.clone())?;
            rocks::check_not_lost(directory)?;
            let is_rotational = options.is_rotational.or_else(|| disk::is_rotational(directory)).unwrap_or(false);
            (options.rocks.is_rotational, options.log_store.is_rotational, options.chunk_store.is_rotational) =
                (is_rotational, is_rotational, is_rotational);
            let poison = disk.poison().clone();
            let lock = disk.lock.clone();
            let rocks = Rocks::open_with_lock(&directory.join("rocks"), &options.rocks, poison, lock)?;
            if let Some(journal) = rocks.journal_space() {
                disk.health().set_journal(journal);
            }
            Self::open_stores(options, environment, disk, rocks)
        })
        .await
    }

    /// Replaces the database of a closed disk by one without logs and records, which has only `lost` and, if it can be
    /// read, the chunk index. Extents stay. The old database is kept until `rocks::remove_replaced`. Blocks.
    pub fn replace_database(options: &EngineOptions, environment: &Environment, lost: &[LostLog]) -> Result<()> {
        let directory = &options.data_dir;
        let _lock = disk::lock(directory)?;
        rocks::replace(directory, &options.rocks, |rocks| log_store::write_lost_logs(rocks, lost))?;
        remove_snapshots(&*environment.fs, &directory.join(SNAPSHOTS))?;
        // Until it is removed, the mark makes the new database look damaged.
        log_store::remove_mark(&*environment.fs, directory)
    }

    /// Like `open`, but on a simulated disk and an in-memory database.
    #[cfg(any(test, feature = "simulation"))]
    pub async fn open_simulated(
        options: EngineOptions,
        environment: Environment,
        database: crate::rocks::MemoryDatabase,
    ) -> Result<Self> {
        Self::start(move || {
            let disk = Disk::open_unlocked(&options.data_dir, &environment, options.cluster, options.reserve.clone())?;
            let rocks = Rocks::in_memory(database, disk.poison().clone());
            Self::open_stores(options, environment, disk, rocks)
        })
        .await
    }

    /// Like `replace_database`, for `open_simulated`. The chunk index is lost.
    #[cfg(any(test, feature = "simulation"))]
    pub fn replace_simulated_database(
        data_dir: &Path,
        environment: &Environment,
        lost: &[LostLog],
    ) -> Result<crate::rocks::MemoryDatabase> {
        let database = crate::rocks::MemoryDatabase::default();
        log_store::write_lost_logs(&Rocks::in_memory(database.clone(), disk::Poison::default()), lost)?;
        log_store::remove_mark(&*environment.fs, data_dir)?;
        Ok(database)
    }

    async fn start(open: impl FnOnce() -> Result<Self> + Send + 'static) -> Result<Self> {
        let opened = spawn_blocking(open).await;
        let engine =
            opened.map_err(|join| Error::new(ErrorKind::Internal, "open storage engine").with_source(join))??;
        engine.spawn_jobs();
        Ok(engine)
    }

    fn spawn_jobs(&self) {
        let health = self.disk.health().clone();
        let clock = self.environment.clock.clone();
        self.monitors.spawn_resumable("disk health", health.clone(), move |health| health.watch(clock.clone()));
        self.log_store.spawn_watchdog(&self.monitors);
        self.jobs.spawn("chunk store", self.chunk_store.background(), |background, stop| background.run(stop));
        // This job ends when the disk has failed.
        self.jobs.spawn_finite("compaction", self.rocks.clone(), move |rocks, stop| {
            let compactor = Compactor::new(rocks, health.clone());
            async move {
                if let Some(compactor) = compactor {
                    compactor.run(stop).await;
                }
            }
        });
    }

    fn open_stores(options: EngineOptions, environment: Environment, disk: Disk, rocks: Rocks) -> Result<Self> {
        let directory = &options.data_dir;
        let log_store =
            LogStore::open(directory, rocks.clone(), disk.poison().clone(), &environment, options.log_store)
                .map_err(rocks::as_damage)?;
        let mut chunk_options = options.chunk_store;
        chunk_options.directory = directory.join("extents");
        chunk_options.disk = disk.identity().disk;
        let health = disk.health().clone();
        let (chunk_store, recovery) = ChunkStore::open(chunk_options, environment.clone(), health, rocks.clone())?;
        tracing::info!(identity = ?disk.identity(), ?recovery, "opened storage engine");
        let snapshots_directory = directory.join(SNAPSHOTS);
        environment.fs.create_directory(&snapshots_directory).context("create snapshot directory")?;
        Ok(Self {
            metadata_store: MetadataStore::new(rocks.clone()),
            environment,
            data_dir: directory.clone(),
            snapshots_directory,
            rocks,
            log_store,
            chunk_store,
            disk,
            jobs: Jobs::default(),
            monitors: Jobs::default(),
        })
    }

    pub fn log_store(&self) -> &LogStore {
        &self.log_store
    }

    pub fn metadata_store(&self) -> &MetadataStore {
        &self.metadata_store
    }

    pub fn chunk_store(&self) -> &ChunkStore {
        &self.chunk_store
    }

    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Directory in which Raft snapshots are staged.
    pub fn snapshots_directory(&self) -> &Path {
        &self.snapshots_directory
    }

    /// Whether the disk has the space to be opened with a writable database. Blocks for a system call.
    pub fn has_space_to_open(&self) -> bool {
        self.rocks.has_space_to_open()
    }

    /// Whether the disk can be opened at all, if need be with a read-only database. Blocks.
    pub fn can_be_reopened(&self) -> bool {
        self.has_space_to_open() || self.rocks.can_open_with_journal()
    }

    pub fn rocks_status(&self) -> RocksStatus {
        self.rocks.status()
    }

    /// Stops the background work, seals the open extents and flushes, so that the next start has nothing to recover.
    /// Tries every step, and returns the first error. Nothing may be written after this.
    pub async fn close(&self) -> Result<()> {
        let closed = self.disk.poison().unless_it_hangs(self.close_stores()).await;
        self.monitors.stop().await;
        closed.context("close storage engine")
    }

    async fn close_stores(&self) -> Result<()> {
        self.jobs.stop().await;
        let log = self.log_store.close().await;
        let chunks = self.chunk_store.close().await;
        let metadata = self.metadata_store.flush().await;
        match chunks.and(metadata) {
            // The next start recovers what was not flushed, as after a crash.
            Err(error) if error.kind == ErrorKind::Full => log,
            flushed => log.and(flushed),
        }
    }
}

/// Removes all staged snapshots. A new database has no snapshot install to complete, and a damaged snapshot may be why
/// the old database was replaced.
fn remove_snapshots(fs: &dyn FileSystem, directory: &Path) -> Result<()> {
    fs.create_directory(directory).context("create snapshot directory")?;
    for path in fs.list(directory).context("list snapshots")? {
        fs.remove(&path).context("remove snapshot")?;
    }
    fs.sync_directory(directory).context("sync snapshot directory")
}

#[cfg(test)]
mod damaged_database_test;
#[cfg(test)]
mod hanging_disk_test;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_types::error::DiskFault;
    use onggi_types::id::{BlobId, OwnerKey};

    use super::*;

    #[tokio::test]
    async fn stored_data_survives_a_close_and_an_open() {
        let directory = tempfile::tempdir().expect("directory");
        let options = EngineOptions::new(directory.path().join("data"));
        let chunk = BlobId::new(OwnerKey(1), 1, 1).chunk(0);
        {
            let engine = StorageEngine::open(options.clone(), Environment::real()).await.expect("opens");
            engine.log_store().append(1, vec![(0, Bytes::from_static(b"entry"))], |result| result.expect("ok")).await;
            let mut batch = engine.metadata_store().batch();
            batch.put(b"key", b"value");
            engine.metadata_store().apply(batch).expect("applies");
            let appended =
                engine.chunk_store().append(chunk, vec![Bytes::from_static(b"chunk")]).await.expect("appends");
            engine.chunk_store().sync(&[appended]).await.expect("syncs");
            let second = StorageEngine::open(options.clone(), Environment::real()).await.err().expect("is locked");
            assert_eq!(second.fault(), Some(DiskFault::Locked), "{second}");
            engine.close().await.expect("closes");
        }
        let engine = StorageEngine::open(options, Environment::real()).await.expect("opens");
        let entries = engine.log_store().read(1, 0..1, 100).await.expect("reads");
        assert_eq!(entries, vec![(0, Bytes::from_static(b"entry"))]);
        assert_eq!(engine.metadata_store().get(b"key").await.expect("reads").as_deref(), Some(&b"value"[..]));
        assert_eq!(engine.chunk_store().read(chunk, 0..5).await.expect("reads"), "chunk");
        assert!(engine.rocks_status().memtable_bytes > 0);
        engine.close().await.expect("closes");
    }
}
