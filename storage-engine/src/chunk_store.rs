//! Chunk store: the bytes of objects in append-only extents, with an index in RocksDB (docs/internals/storage.md).
//!
//! Suggested reading order: the format on disk (`layout`), an open extent (`extent`) and its writer (`lane`), the
//! position of each chunk (`index`), reads (`reader`, `prefetch`), the start (`recovery`), and the background work
//! (`garbage_collector`, `holes`, `scrubber`, `quarantine`, `background`). `store` combines all of it behind a blocking
//! interface.

mod audit;
mod background;
mod extent;
mod garbage_collector;
mod holes;
mod index;
mod index_store;
mod lane;
mod lane_assignments;
mod layout;
mod open_files;
mod prefetch;
mod quarantine;
mod reader;
mod recovery;
mod scrubber;
mod store;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{ErrorKind, Result};
use onggi_types::id::{BlobId, ChunkId, VolumeId};

use crate::chunk_store::background::Wake;
use crate::chunk_store::index::Index;
use crate::chunk_store::index::listing::LISTED_BLOB_COST;
use crate::chunk_store::index_store::RocksIndexStore;
use crate::chunk_store::prefetch::PrefetchQueue;
use crate::chunk_store::reader::Caching;
use crate::chunk_store::store::{Store, on_blocking_thread};
use crate::disk::{DiskWorkKind, Health};
use crate::env::Environment;
use crate::rocks::Rocks;

pub use background::Background;
pub use background::RateLimit;
pub(crate) use index::TABLE_FREED;
pub use index::digests::{DiskDigests, VolumeDigests, digest_range};
pub use index::listing::BlobPage;
pub use lane::Appended;
pub use layout::{DiskId, PAYLOAD_BYTES_MAX};
pub use prefetch::PREFETCH_CHUNKS_MAX;
pub use quarantine::DamagedChunk;
pub use recovery::Recovery;

/// On a hard disk, appends wait while an extent has this many runs that are only in the page cache.
const RUNS_AHEAD_MAX: u64 = 6;

/// A hard disk does an early sync only after this many runs, because the runs already keep the last sync of a body short.
const RUNS_PER_EARLY_SYNC: u64 = 16;

/// The index entries in one step of computing the digests. Changes of the index wait while a step hashes them.
const DIGEST_STEP_CHUNKS: usize = 1024;

/// A page of a list of volumes has about 256 blobs, or ends after about 65,000 rows.
const PAGE_BUDGET: usize = 256 * LISTED_BLOB_COST;

/// Cheap to clone. File operations run on blocking threads. Dropping the future of a call does not undo it.
#[derive(Clone)]
pub struct ChunkStore {
    store: Arc<Store>,
    wake: Arc<Wake>,
    health: Arc<Health>,
    rocks: Rocks,
    prefetches: PrefetchQueue,
}

impl ChunkStore {
    /// Opens the extents, and brings the index up to date with them. Blocks.
    pub fn open(
        options: ChunkStoreOptions,
        environment: Environment,
        health: Arc<Health>,
        rocks: Rocks,
    ) -> Result<(Self, Recovery)> {
        let index_store = Arc::new(RocksIndexStore::new(rocks.clone()));
        let (store, recovery) = Store::open(options, environment, health.poison().clone(), index_store)?;
        let prefetches = PrefetchQueue::default();
        Ok((Self { store: Arc::new(store), wake: Arc::default(), health, rocks, prefetches }, recovery))
    }

    /// Deletes a damaged index, so that the next `open` rebuilds it from the extents alone. Freed chunks that are still
    /// in the extents return unreferenced, and the sweep frees them again.
    pub fn erase_index(rocks: Rocks) -> Result<()> {
        Index::erase(&RocksIndexStore::new(rocks))
    }

    /// Returns the background work, which must be run as a task, once.
    pub fn background(&self) -> Background {
        Background { store: self.store.clone(), wake: self.wake.clone(), rocks: self.rocks.clone() }
    }

    /// Writes a chunk, without copying the payload. It survives a crash only after `sync`. If the chunk is already
    /// stored, the new copy replaces the old one once it is synced, which is how a damaged chunk is repaired.
    pub async fn append(&self, chunk: ChunkId, payload: Vec<Bytes>) -> Result<Appended> {
        let bytes = payload.iter().map(Bytes::len).sum::<usize>();
        let append = async {
            let appended = self.blocking(move |store| store.append(chunk, payload)).await?;
            self.wait_if_far_ahead(&appended).await;
            Ok(appended)
        };
        let appended = self.store.poison.unless_it_hangs(append).await;
        match &appended {
            Ok(appended) => self.sync_early(appended),
            Err(error) if error.kind == ErrorKind::Full => {
                let frame_bytes = layout::frame_bytes(u32::try_from(bytes).unwrap_or(u32::MAX));
                self.health.record_refused_write(layout::EXTENT_HEADER_BYTES + frame_bytes);
                self.wake.garbage.notify_one();
            }
            Err(_) => {}
        }
        appended
    }

    /// Applies backpressure on a hard disk: waits for the write-back or sync in progress if too many bytes are only in
    /// the page cache. The cache would accept far more than a hard disk can write in time.
    async fn wait_if_far_ahead(&self, appended: &Appended) {
        let options = &self.store.options;
        let cached_bytes = appended.end.saturating_sub(appended.extent.written_back_through());
        if options.is_rotational && cached_bytes >= RUNS_AHEAD_MAX * options.run_bytes {
            drop(appended.extent.sync_queue.lock().await);
        }
    }

    /// Starts a background sync or write-back while a long body is still arriving, so that the sync at its end is
    /// short.
    fn sync_early(&self, appended: &Appended) {
        let options = &self.store.options;
        let due_bytes =
            if options.is_rotational { RUNS_PER_EARLY_SYNC * options.run_bytes } else { options.early_sync_bytes };
        let is_sync_due = appended.unsynced_bytes() >= due_bytes;
        if !is_sync_due && !appended.extent.has_run_before(appended.end) {
            return;
        }
        // If the lock is taken, a sync is already in progress.
        let Ok(guard) = appended.extent.sync_queue.clone().try_lock_owned() else { return };
        let store = self.store.clone();
        let appended = appended.clone();
        spawn_blocking(move || {
            // A failure poisons the disk, and so reaches everybody who waits for these chunks.
            let _ = if is_sync_due {
                store.sync(&[appended])
            } else {
                appended.extent.write_back(appended.end, &store.poison)
            };
            drop(guard);
        });
    }

    /// Returns after the chunks are durable. Callers that wait at the same time share an fdatasync.
    pub async fn sync(&self, appended: &[Appended]) -> Result<()> {
        self.store.poison.unless_it_hangs(self.group_sync(appended)).await
    }

    async fn group_sync(&self, appended: &[Appended]) -> Result<()> {
        for frame in appended {
            if frame.is_synced() {
                continue;
            }
            // After waiting here, either the previous sync has covered this chunk, or this caller syncs for all others
            // that wait.
            let _guard = frame.extent.sync_queue.lock().await;
            if !frame.is_synced() {
                let frame = frame.clone();
                self.blocking(move |store| store.sync(&[frame])).await?;
            }
        }
        self.store.acknowledge(appended)
    }

    /// Returns the verified payload bytes of a range of a chunk. Cached data is read directly on the calling thread.
    pub async fn read(&self, chunk: ChunkId, range: Range<u32>) -> Result<Bytes> {
        let caching = match self.store.recent_reads.record_and_choose_caching(
            chunk,
            &range,
            self.store.environment.clock.unix_ms(),
        ) {
            Caching::CacheOnly => match self.store.read_cached(chunk, range.clone()) {
                Some(bytes) => return Ok(bytes),
                None => Caching::Buffered,
            },
            caching => caching,
        };
        self.blocking_as(DiskWorkKind::ChunkRead, move |store| {
            let _reading = store.poison.track_read();
            store.read_with(chunk, range, caching)
        })
        .await
    }

    /// Like `read`, but reads from `start` to the end of the chunk and bypasses the page cache, because repairs read
    /// each chunk once.
    pub async fn read_from(&self, chunk: ChunkId, start: u32) -> Result<Bytes> {
        self.wake.was_read_by_repair.store(true, Ordering::Relaxed);
        self.blocking_as(DiskWorkKind::ChunkRead, move |store| store.read_from(chunk, start)).await
    }

    /// Returns the number and payload bytes of the durable chunks of each blob, in order. Replicas compare them with
    /// the chunks that they should have.
    pub async fn chunks_of(&self, blobs: Vec<BlobId>) -> Result<Vec<Vec<(u32, u32)>>> {
        self.blocking(move |store| blobs.into_iter().map(|blob| store.index.chunks_of(blob)).collect()).await
    }

    /// Like `chunks_of`, for one chunk: returns its payload bytes if it is durable.
    pub async fn durable_bytes(&self, chunk: ChunkId) -> Result<Option<u32>> {
        if let Some(bytes) = self.store.index.durable_bytes_in_memory(chunk) {
            return Ok(Some(bytes));
        }
        self.blocking(move |store| store.index.durable_bytes(chunk)).await
    }

    /// Chunks that failed verification and were neither freed nor replaced since.
    pub fn damaged(&self) -> Vec<DamagedChunk> {
        self.store.quarantine.list()
    }

    /// Reads those chunks of the blobs that were damaged before the start and have not been read since. Afterwards,
    /// `damaged` has all their known damage.
    pub async fn verify_suspects(&self, blobs: &[BlobId]) -> Result<()> {
        for chunk in self.store.quarantine.suspects() {
            if blobs.contains(&chunk.blob()) {
                self.blocking_as(DiskWorkKind::ChunkRead, move |store| store.verify_suspect(chunk)).await?;
            }
        }
        Ok(())
    }

    /// Returns how many extents with live chunks were found missing since the start.
    pub fn extents_lost(&self) -> u64 {
        self.store.counters.extents_lost.get()
    }

    /// Removes all chunks of a blob. The caller must have waited until nobody reads them.
    pub async fn free(&self, blob: BlobId) -> Result<()> {
        self.free_all(vec![blob]).await
    }

    pub async fn free_all(&self, blobs: Vec<BlobId>) -> Result<()> {
        let freed = self.blocking(move |store| blobs.into_iter().try_for_each(|blob| store.free(blob).map(drop))).await;
        self.wake.garbage.notify_one();
        freed
    }

    /// Returns blobs after `after`, in order, with their payload bytes on this disk. The sweep checks which of them are
    /// still referenced.
    pub async fn blobs(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, u64)>> {
        self.blocking(move |store| store.index.blobs(after, limit)).await
    }

    /// Returns a page of the wanted blobs of these volumes after `after`, with their durable chunks. The volume `None`
    /// has the blobs whose IDs name no volume. Once the volume index is complete, no rows of other volumes are read.
    pub async fn list_volumes(
        &self,
        volumes: BTreeSet<Option<VolumeId>>,
        after: Option<BlobId>,
        is_wanted: impl Fn(&BlobId) -> bool + Send + 'static,
    ) -> Result<BlobPage> {
        self.blocking(move |store| store.index.list_volumes(&volumes, after, PAGE_BUDGET, &is_wanted)).await
    }

    /// Returns the digests of the chunks that `chunks_of` lists in these volumes, or `None` if the disk cannot vouch for
    /// them. Only the first call reads the index. If it is dropped, the next call continues its work.
    pub async fn digests(&self, volumes: Vec<VolumeId>) -> Result<Option<DiskDigests>> {
        // Digests in memory would still count the entries that a damaged database cannot read any more.
        if self.store.poison.damage().is_some() {
            return Ok(None);
        }
        let turn = self.store.index.digest_turn.lock().await;
        while !self.blocking(|store| store.index.compute_digests(DIGEST_STEP_CHUNKS)).await? {}
        drop(turn);
        self.blocking(move |store| Ok(store.index.digests(&volumes))).await
    }

    /// Starts a scrub. If one is in progress, another one follows it.
    pub fn scrub_now(&self) {
        self.wake.scrub.notify_one();
    }

    /// Returns whether this is a hard disk.
    pub fn is_rotational(&self) -> bool {
        self.store.options.is_rotational
    }

    pub fn scrub_status(&self) -> ScrubStatus {
        self.store.scrub_status()
    }

    pub fn status(&self) -> Status {
        self.store.status()
    }

    /// Seals the open extents. Nothing may be appended after this.
    pub async fn close(&self) -> Result<()> {
        self.blocking(|store| store.close()).await
    }

    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce(&Store) -> Result<T> + Send + 'static) -> Result<T> {
        self.blocking_as(DiskWorkKind::ChunkWrite, work).await
    }

    async fn blocking_as<T: Send + 'static>(
        &self,
        kind: DiskWorkKind,
        work: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.store.poison.acquire_thread(kind).await;
        let store = self.store.clone();
        on_blocking_thread(move || {
            let _permit = permit;
            work(&store)
        })
        .await
    }
}

// Options of the chunk store, with the reasons for the defaults.

#[derive(Clone, Debug)]
pub struct ChunkStoreOptions {
    /// The directory that contains the extents and nothing else.
    pub directory: PathBuf,
    /// Id of the disk, from its identity. Frames of another disk are refused.
    pub disk: DiskId,
    /// The extents are on a hard disk. `StorageEngine::open` sets this.
    pub is_rotational: bool,
    /// Number of extents that are open for appends. SSDs merge concurrent flushes, so a few lanes sync as fast as one,
    /// and do not wait for each other's writes. Each lane costs the space of one preallocation step.
    pub lanes: usize,
    /// Size at which an extent is sealed, and the next one begun. Small enough for the garbage collector to rewrite it
    /// in one go, and large enough to keep the number of extents low.
    pub extent_bytes_max: u64,
    /// The most space that is preallocated at a time in an open extent. This keeps the file contiguous, and its size
    /// constant during most syncs.
    pub preallocation_bytes: u64,
    /// Free space that is reserved for metadata and deletes. With less, appends fail with `Full`.
    pub reserve_bytes: u64,
    /// An extent on an SSD is synced in the background each time this much was appended, so that the sync at the end of
    /// a long body is short (docs/internals/storage.md, "Chunks"). A disk gets only its shard of each chunk, so this
    /// must be small compared with a shard of a body.
    pub early_sync_bytes: u64,
    /// The size of the runs in which an extent on a hard disk is written from the page cache.
    pub run_bytes: u64,
    /// The index is flushed after this many appended bytes, which limits what a restart has to scan.
    pub checkpoint_bytes: u64,
    /// Maximum number of files that are kept open for reads.
    pub open_files_max: usize,
    /// An extent is compacted when at least this share of it, in percent, is dead, however much space there is.
    pub garbage_percent_min: u64,
    /// The rate limit of compaction while it keeps up with new garbage and the disk has free space.
    pub garbage_bytes_per_second: u64,
    /// How often the garbage collector looks for dead extents when nothing wakes it.
    pub garbage_interval: Duration,
    pub scrub_bytes_per_second: u64,
    /// Time from the end of one scrub of the disk to the start of the next.
    pub scrub_interval: Duration,
}

impl ChunkStoreOptions {
    pub fn new(directory: PathBuf, disk: DiskId) -> Self {
        Self {
            directory,
            disk,
            is_rotational: false,
            lanes: 4,
            extent_bytes_max: 1 << 30,
            preallocation_bytes: 32 << 20,
            reserve_bytes: 256 << 20,
            early_sync_bytes: 4 << 20,
            run_bytes: 8 << 20,
            checkpoint_bytes: 512 << 20,
            open_files_max: 256,
            garbage_percent_min: 50,
            garbage_bytes_per_second: 32 << 20,
            garbage_interval: Duration::from_secs(10),
            // 1 TiB in half a day.
            scrub_bytes_per_second: 24 << 20,
            scrub_interval: Duration::from_secs(7 * 24 * 3600),
        }
    }
}

// Status: counters of the chunk store, for metrics and for operators.

#[derive(Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Totals since the store was opened.
#[derive(Default)]
pub struct Counters {
    pub appends: Counter,
    pub appended_bytes: Counter,
    pub reads: Counter,
    pub read_bytes: Counter,
    pub syncs: Counter,
    pub corrupt_reads: Counter,
    pub garbage_moved_bytes: Counter,
    pub extents_removed: Counter,
    pub extents_lost: Counter,
}

#[derive(Clone, Debug, Default)]
pub struct Status {
    pub extents: u64,
    pub extents_sealed: u64,
    pub chunks: u64,
    /// Bytes of the frames that the index points at (live), and of the other frames that still take space (dead).
    pub live_bytes: u64,
    pub dead_bytes: u64,
    pub appends: u64,
    pub appended_bytes: u64,
    pub reads: u64,
    pub read_bytes: u64,
    pub syncs: u64,
    pub corrupt_reads: u64,
    pub garbage_moved_bytes: u64,
    pub extents_removed: u64,
    pub scrub: ScrubStatus,
    /// Chunks that failed verification and were neither freed nor replaced since.
    pub damaged: Vec<DamagedChunk>,
}

/// The scrub that is in progress, or else the last one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    pub running: bool,
    pub started_ms: u64,
    pub finished_ms: u64,
    pub extents_done: u64,
    pub extents_total: u64,
    pub bytes: u64,
    pub errors: u64,
}

#[cfg(test)]
mod chunk_store_test;
#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod full_disk_test;
#[cfg(test)]
mod hard_disk_test;
#[cfg(test)]
mod index_test;
#[cfg(test)]
mod space_test;
#[cfg(test)]
mod sync_test;
#[cfg(test)]
mod test_bed;
