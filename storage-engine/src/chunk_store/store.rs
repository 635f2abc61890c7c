//! Store: the synchronous core of the chunk store, with the lanes and the state that they share. Every call blocks.
//! `ChunkStore` runs the calls on threads, and tests call them directly.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::id::{BlobId, ChunkId};

use crate::chunk_store::extent::{Frame, SyncContext, WriteBackRuns};
use crate::chunk_store::index::{Index, Origin};
use crate::chunk_store::lane::{Appended, Lane};
use crate::chunk_store::lane_assignments::LaneAssignments;
use crate::chunk_store::layout::ExtentId;
use crate::chunk_store::open_files::OpenFiles;
use crate::chunk_store::quarantine::Quarantine;
use crate::chunk_store::reader::RecentReads;
use crate::chunk_store::{ChunkStoreOptions, Counters, ScrubStatus, Status};
use crate::disk::Poison;
use crate::env::Environment;

/// A first chunk of up to this size is assumed to be a whole body. If it is not, the body needs one more sync.
const SHORT_BODY_BYTES_MAX: u32 = 1 << 20;

pub struct Store {
    pub options: ChunkStoreOptions,
    pub environment: Environment,
    pub poison: Poison,
    pub index: Index,
    pub files: OpenFiles,
    pub counters: Counters,
    pub quarantine: Quarantine,
    pub recent_reads: RecentReads,
    /// The write-back state of a hard disk. `None` on other disks.
    pub write_back: Option<Arc<WriteBackRuns>>,
    scrub: Mutex<ScrubStatus>,
    lanes: Vec<Mutex<Lane>>,
    /// The lanes of long bodies on a hard disk.
    lane_assignments: Mutex<LaneAssignments>,
    /// The lane for chunks that compaction moves. They are likely to live long, so they are kept apart from new chunks.
    garbage_lane: Mutex<Lane>,
    next_extent: AtomicU64,
}

impl Store {
    pub fn new(
        options: ChunkStoreOptions,
        environment: Environment,
        poison: Poison,
        index: Index,
        quarantine: Quarantine,
        next_extent: ExtentId,
    ) -> Self {
        assert!(options.lanes > 0, "a store needs a lane");
        let files = OpenFiles::new(options.directory.clone(), environment.fs.clone(), options.open_files_max);
        Self {
            lanes: (0..options.lanes).map(|_| Mutex::new(Lane::new(options.reserve_bytes))).collect(),
            lane_assignments: Mutex::default(),
            // Garbage collection may use half of the reserve to free more space.
            garbage_lane: Mutex::new(Lane::new(options.reserve_bytes / 2)),
            next_extent: AtomicU64::new(next_extent.0),
            counters: Counters::default(),
            recent_reads: RecentReads::new(options.is_rotational),
            write_back: options.is_rotational.then(|| Arc::new(WriteBackRuns::new(options.run_bytes))),
            scrub: Mutex::default(),
            options,
            environment,
            poison,
            index,
            quarantine,
            files,
        }
    }

    pub fn append(&self, chunk: ChunkId, payload: Vec<Bytes>) -> Result<Appended> {
        let frame = Frame::new(chunk, payload, self.environment.clock.unix_ms())?;
        let mut lane = lock(self.choose_lane(&frame));
        let _pending = self.poison.track_write();
        lane.append(self, &frame, Origin::Appended)
    }

    /// Appends a copy that replaces the one at `origin` once it is durable.
    pub fn append_moved(&self, frame: &Frame, origin: Origin) -> Result<Appended> {
        lock(&self.garbage_lane).append(self, frame, origin)
    }

    pub fn sync(&self, appended: &[Appended]) -> Result<()> {
        for appended in appended {
            appended.extent.sync_through(appended.end, self.sync_context())?;
        }
        self.acknowledge(appended)
    }

    /// Makes the last check before durable chunks are acknowledged. Fails once any write to the disk has failed.
    pub fn acknowledge(&self, appended: &[Appended]) -> Result<()> {
        assert!(appended.iter().all(Appended::is_synced), "acknowledged without a sync");
        // A new copy replaces a damaged one.
        appended.iter().for_each(|appended| self.quarantine.remove(appended.chunk()));
        self.poison.check()
    }

    /// Frees all chunks of a blob. The garbage collector then frees their space.
    pub fn free(&self, blob: BlobId) -> Result<u64> {
        self.poison.check()?;
        let freed_bytes = self.index.free(blob)?;
        self.quarantine.remove_blob(blob);
        Ok(freed_bytes)
    }

    /// Flushes the index with the list of damaged chunks, unless the disk lacks the space. A flush that hits a full disk
    /// would close the disk until it is opened again.
    pub fn flush_index(&self) -> Result<()> {
        self.check_space(self.index.unflushed_bytes(), 0)?;
        self.quarantine.save(&self.index)?;
        self.index.flush()
    }

    /// Seals every open extent, so that the next start scans nothing.
    pub fn close(&self) -> Result<()> {
        for lane in self.lanes.iter().chain([&self.garbage_lane]) {
            lock(lane).seal(self)?;
        }
        self.quarantine.save(&self.index)?;
        self.index.flush()
    }

    pub fn open_extents(&self) -> Vec<ExtentId> {
        self.lanes.iter().chain([&self.garbage_lane]).filter_map(|lane| lock(lane).extent()).collect()
    }

    /// Seals the open extents for which `wanted` is true. An extent can be compacted only after it is sealed.
    pub fn seal_lanes(&self, wanted: impl Fn(ExtentId) -> bool) -> Result<()> {
        for lane in self.lanes.iter().chain([&self.garbage_lane]) {
            let mut lane = lock(lane);
            if lane.extent().is_some_and(&wanted) {
                lane.seal(self)?;
            }
        }
        Ok(())
    }

    pub fn scrub_status(&self) -> ScrubStatus {
        lock(&self.scrub).clone()
    }

    pub fn set_scrub_status(&self, status: ScrubStatus) {
        *lock(&self.scrub) = status;
    }

    pub fn sync_context(&self) -> SyncContext<'_> {
        SyncContext { index: &self.index, poison: &self.poison, counters: &self.counters }
    }

    pub fn next_extent_id(&self) -> ExtentId {
        ExtentId(self.next_extent.fetch_add(1, Ordering::Relaxed))
    }

    pub fn free_bytes(&self) -> Result<u64> {
        self.environment.fs.free_bytes(&self.options.directory).context("ask for free space")
    }

    /// Fails with `Full` if `bytes` more would leave less than `reserve_bytes` free.
    pub fn check_space(&self, bytes: u64, reserve_bytes: u64) -> Result<()> {
        let free = self.free_bytes()?;
        if free < bytes.saturating_add(reserve_bytes) {
            return Err(Error::new(ErrorKind::Full, format!("only {free} bytes are free on the disk")));
        }
        Ok(())
    }

    /// Removes the file of an extent that the index does not point into. After a crash the file may return, but a scan
    /// of it finds nothing that the index lacks.
    pub fn remove_extent_file(&self, extent: ExtentId) -> Result<()> {
        let removed = self.environment.fs.remove(&self.files.path(extent));
        self.files.remove(extent);
        match removed {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            result => result.context("remove extent"),
        }
    }

    pub fn status(&self) -> Status {
        let records = self.index.records();
        let counters = &self.counters;
        Status {
            extents: records.len() as u64,
            extents_sealed: records.iter().filter(|(_, record)| record.sealed).count() as u64,
            chunks: records.iter().map(|(_, record)| record.live_chunks).sum(),
            live_bytes: records.iter().map(|(_, record)| record.live_bytes).sum(),
            dead_bytes: records.iter().map(|(_, record)| record.dead_bytes()).sum(),
            appends: counters.appends.get(),
            appended_bytes: counters.appended_bytes.get(),
            reads: counters.reads.get(),
            read_bytes: counters.read_bytes.get(),
            syncs: counters.syncs.get(),
            corrupt_reads: counters.corrupt_reads.get(),
            garbage_moved_bytes: counters.garbage_moved_bytes.get(),
            extents_removed: counters.extents_removed.get(),
            damaged: self.quarantine.list(),
            scrub: lock(&self.scrub).clone(),
        }
    }

    /// Chooses the lane for a frame. All chunks of a blob use one lane, so that the sync at the end covers one extent,
    /// or two if a new one was begun. A hard disk syncs one file at a time, so short bodies share its first lane. Long
    /// bodies that arrive together get different ones of the other lanes, so that they are read with few seeks.
    fn choose_lane(&self, frame: &Frame) -> &Mutex<Lane> {
        let chunk = frame.header.chunk;
        if self.options.is_rotational
            && let [shared, others @ ..] = &self.lanes[..]
            && !others.is_empty()
        {
            if chunk.number() == 0 && frame.header.payload_bytes <= SHORT_BODY_BYTES_MAX {
                return shared;
            }
            let lane = lock(&self.lane_assignments).assign(chunk.blob(), others.len());
            return &others[lane];
        }
        let mut random = [0; 8];
        random.copy_from_slice(&chunk.blob().as_bytes()[BlobId::BYTES - 8..]);
        &self.lanes[(u64::from_be_bytes(random) % self.lanes.len() as u64) as usize]
    }
}

/// Runs work that may block on a thread for blocking work. A panic in the work continues in the caller. Dropping the
/// future does not stop the work.
pub async fn on_blocking_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await {
        Ok(result) => result,
        Err(stopped) => match stopped.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // Only a runtime that is shutting down cancels blocking work, and then nobody polls this.
            Err(_) => std::future::pending().await,
        },
    }
}

/// Locks a mutex, and panics if another holder has panicked. That thread may have left a change half done, and
/// continuing would spread the damage.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    match mutex.lock() {
        Ok(guard) => guard,
        Err(_) => panic!("a thread panicked while it changed the chunk store"),
    }
}
