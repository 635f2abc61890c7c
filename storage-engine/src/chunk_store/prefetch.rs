//! Prefetch: reads a run of consecutive chunks from a hard disk into the page cache, with one seek. This module orders
//! the runs and limits how many may wait. It verifies nothing and ignores errors, because the reads that follow find
//! whatever is wrong.
//!
//! Invariant: a disk reads one run at a time, so runs do not interleave, and other calls wait for one run at most.

use std::io::IoSliceMut;
use std::ops::Range;
use std::sync::Arc;

use onggi_types::id::{BlobId, ChunkId};
use tokio::sync::{Mutex, Semaphore};

use crate::chunk_store::ChunkStore;
use crate::chunk_store::store::{Store, on_blocking_thread};
use crate::env::DiskFile;

/// The most chunks in one run. Bodies that were written at the same time may be interleaved on the disk, and each chunk
/// then costs a seek.
pub const PREFETCH_CHUNKS_MAX: u32 = 8;

/// The most runs that may be queued or in progress. A disk needs about half a second for this many.
const RUNS_MAX: usize = 8;

/// Bounds for the size of a read-ahead hint. The kernel truncates each hint to the largest request of the device, which
/// is usually between these sizes.
const HINT_BYTES_MAX: u64 = 1 << 20;
const HINT_BYTES_MIN: usize = 128 << 10;

/// The prefetch queue of one disk. Clones are cheap and share the queue.
#[derive(Clone)]
pub struct PrefetchQueue {
    permits: Arc<Semaphore>,
    run_lock: Arc<Mutex<()>>,
}

impl Default for PrefetchQueue {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(RUNS_MAX)), run_lock: Arc::default() }
    }
}

impl ChunkStore {
    /// Reads chunks into the page cache, and returns when they are there. Returns at once if this is not a hard disk or
    /// too many runs are queued.
    pub async fn prefetch(&self, blob: BlobId, chunks: Range<u32>) {
        if !self.is_rotational() {
            return;
        }
        let chunks = chunks.take(PREFETCH_CHUNKS_MAX as usize).map(|number| blob.chunk(number));
        let uncached: Vec<ChunkId> = chunks.filter(|chunk| !self.store.seems_cached(*chunk)).collect();
        if uncached.is_empty() {
            return;
        }
        let Ok(permit) = self.prefetches.permits.clone().try_acquire_owned() else { return };
        let guard = self.prefetches.run_lock.clone().lock_owned().await;
        let store = self.store.clone();
        // The thread holds the lock until it ends, so that a hung disk ties up only one thread.
        on_blocking_thread(move || {
            store.prefetch(&uncached);
            drop((guard, permit));
        })
        .await;
    }
}

impl Store {
    /// Returns whether a chunk is probably in the page cache, without blocking. Probes a byte in the middle, because
    /// neighbouring chunks share the first and the last page.
    pub fn seems_cached(&self, chunk: ChunkId) -> bool {
        let Some(location) = self.index.find_in_memory(chunk) else { return false };
        let Some(file) = self.files.get_if_open(location.extent) else { return false };
        let mut byte = [0_u8];
        file.read_cached_at(&mut [IoSliceMut::new(&mut byte)], location.offset + u64::from(location.payload_bytes / 2))
    }

    fn prefetch(&self, chunks: &[ChunkId]) {
        let lookup_guard = self.poison.track_read();
        // An index lookup may seek, so all lookups come before the reads.
        let locations = chunks.iter().filter_map(|chunk| self.index.find(*chunk).ok().flatten());
        let frames: Vec<(Arc<dyn DiskFile>, Range<u64>)> = locations
            .filter_map(|location| Some((self.files.get(location.extent).ok()?, location.offset..location.end())))
            .collect();
        for (file, frame) in &frames {
            // Overlapping hints make requests as large as the device allows. A hint for bytes that are already being
            // read does nothing.
            for start in frame.clone().step_by(HINT_BYTES_MIN) {
                let end = frame.start + (start - frame.start + 1).next_multiple_of(HINT_BYTES_MAX);
                file.prefetch(start, (end.min(frame.end) - start) as usize);
            }
        }
        drop(lookup_guard);
        for (file, frame) in &frames {
            let _reading = self.poison.track_read();
            let _ = file.read_at(&mut [0], frame.end - 1);
        }
    }
}
