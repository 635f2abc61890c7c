//! Full-text search: finds files by the words in them (docs/internals/search.md). This module holds the state that
//! the indexer and the searches of one machine share.
//!
//! Invariant: the indexes are a cache. They only propose candidate files, and the tree decides who may find them.

mod disks;
pub mod extractor;
mod indexer;
pub mod lookup;
mod progress;
pub mod reading;
mod schedule;
mod searchers;
mod watcher;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all, join3};
use onggi_admission::Shares;
use onggi_cluster::ErrorKind;
use onggi_cluster::id::UserId;
use onggi_search::index::{Index, Limits};
use onggi_search::read::TEXT_BYTES_MAX;
use onggi_tasks::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::drive::contents::disks::Disks;
use crate::drive::contents::extractor::Extractor;
use crate::drive::contents::schedule::{Lane, Schedule};
use crate::drive::contents::searchers::SearchLimiter;
use crate::drive::slots::Slots;
use crate::{Result, Services};

pub use onggi_search::read::Format;
pub use onggi_search::words::Query;

/// The most concurrent lookups in indexes, so that a disk that hangs blocks no more threads than this. The same limit
/// applies to reading the text of hits.
const READS_MAX: usize = 4;

pub struct SearchOptions {
    /// The data directories, at least one. The first that is in use holds the indexes.
    pub data_dirs: Vec<PathBuf>,
    /// Nothing is indexed while the disk has less space than this.
    pub free_bytes_min: u64,
    /// The size of the cache for term dictionaries and extracted texts.
    pub cache_bytes: u64,
    /// The memory that a commit to an index may use, including its merges.
    pub commit_bytes: u64,
    /// The memory budget for request buffers, from which the indexer also reserves its memory.
    pub shares: Arc<Shares>,
    /// The number of drives that are indexed concurrently.
    pub jobs: NonZeroUsize,
    /// The slots for child processes, shared with thumbnails.
    pub slots: Slots,
}

/// The full-text search service. One instance serves all disks of a process. It is cheap to clone.
#[derive(Clone)]
pub struct ContentSearch(Arc<Shared>);

struct Shared {
    disks: Disks,
    extractor: Extractor,
    jobs: usize,
    commit_bytes: u64,
    shares: Arc<Shares>,
    schedule: Mutex<Schedule>,
    has_work: Notify,
    /// Held by the task that does the indexing. Each disk of the machine runs such a task, because any disk may leave,
    /// but only one works at a time.
    indexer_lock: tokio::sync::Mutex<()>,
    search_limiter: SearchLimiter,
    hit_reads: Semaphore,
    /// Limits the texts that are searched for the line of a hit.
    hit_lines: Semaphore,
    /// Limits the hits that hold a slot or wait for one, so that a page of hits does not queue ahead of thumbnails.
    hit_processes: Semaphore,
    slots: Slots,
}

impl ContentSearch {
    pub fn new(options: SearchOptions) -> Self {
        let SearchOptions { data_dirs, free_bytes_min, cache_bytes, commit_bytes, shares, jobs, slots } = options;
        let limits = Limits { cache_bytes: cache_bytes / 4 * 3, commit_bytes, free_bytes_min };
        // A commit holds a text twice, in the half of its memory that the writer leaves.
        let text_bytes_max = TEXT_BYTES_MAX.min(commit_bytes as usize / 4);
        Self(Arc::new(Shared {
            disks: Disks::new(data_dirs, limits),
            extractor: Extractor::new(slots.job_bytes, cache_bytes / 4, text_bytes_max),
            jobs: jobs.get(),
            commit_bytes,
            shares,
            schedule: Mutex::default(),
            has_work: Notify::new(),
            indexer_lock: tokio::sync::Mutex::default(),
            search_limiter: SearchLimiter::default(),
            hit_reads: Semaphore::new(READS_MAX),
            hit_lines: Semaphore::new(READS_MAX),
            hit_processes: Semaphore::new(slots.count.get()),
            slots,
        }))
    }

    /// Keeps the indexes up to date. Each disk runs this while it is in use.
    pub fn run(self, services: Services, data_dir: PathBuf, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _in_use = self.0.disks.begin_use(&data_dir);
            let indexing = async {
                let _running = self.0.indexer_lock.lock().await;
                loop {
                    let mut changes = self.0.disks.changes();
                    // Turns may have been interrupted, so reset the schedule. The watcher enqueues all drives again.
                    *self.0.schedule.lock() = Schedule::default();
                    let workers = join_all((0..self.0.jobs).map(|_| self.run_indexer(&services)));
                    tokio::select! {
                        _ = changes.changed() => {}
                        _ = join3(self.watch(&services), workers, self.clear_other_disks(&services)) => {}
                    }
                }
            };
            tokio::select! {
                () = stop.cancelled() => {}
                _ = indexing => {}
            }
        })
    }

    /// Removes the indexes that other disks built while they replaced the first one, so that no words of purged files
    /// remain there.
    async fn clear_other_disks(&self, services: &Services) {
        let others = self.0.disks.others();
        let key = key(services);
        let clear = move || {
            for disk in others {
                for drive in disk.indexes.drives() {
                    if let Err(error) = disk.indexes.for_drive(drive, &key).remove() {
                        tracing::info!(%error, user = drive, "a search index that is not in use cannot be removed");
                    }
                }
            }
        };
        let _ = run_blocking(clear).await;
    }

    fn enqueue(&self, owner: UserId, lane: Lane) {
        self.0.schedule.lock().enqueue(owner, lane);
        self.0.has_work.notify_one();
    }

    fn index_of(&self, services: &Services, owner: UserId) -> Index {
        self.0.disks.current().indexes.for_drive(owner.0, &key(services))
    }
}

/// Returns the key that encrypts the indexes. Earlier keys are not tried, so a new master key causes all indexes to be
/// rebuilt.
fn key(services: &Services) -> [u8; 32] {
    services.master_keys.derived("onggi search index v1").current()
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = spawn_blocking(work).await;
    Ok(done.map_err(|panic| onggi_cluster::Error::caused_by(ErrorKind::Internal, "search in contents", panic))?)
}
