//! Search in contents: finds files by the words in them (docs/internals/file-tree.md).
//! Owns: what the indexer and the searches of a machine share.
//! Invariant: the indexes are a cache. They only propose files, and the tree decides who finds them.

pub mod extractor;
mod indexer;
pub mod lookup;
mod progress;
mod schedule;
mod watcher;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::{BoxFuture, join, join_all};
use onggi_cluster::ErrorKind;
use onggi_cluster::id::UserId;
use onggi_search::index::{Index, Indexes};
use onggi_storage_engine::env::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::drive::contents::extractor::Extractor;
use crate::drive::contents::schedule::{Lane, Schedule};
use crate::drive::slots::Slots;
use crate::{Result, Services};

pub use onggi_search::words::Query;

/// Lookups in indexes at once, so that a disk that hangs keeps no more threads. The same for hits that are read.
const READS_MAX: usize = 4;

pub struct SearchOptions {
    pub data_dir: PathBuf,
    /// Nothing is indexed while the disk has less space than this.
    pub free_bytes_min: u64,
    /// For term dictionaries and extracted texts.
    pub cache_bytes: u64,
    /// Drives that are indexed at once.
    pub jobs: NonZeroUsize,
    /// Shared with thumbnails.
    pub slots: Slots,
}

/// One for all disks of a process. Cheap to clone.
#[derive(Clone)]
pub struct ContentSearch(Arc<Shared>);

struct Shared {
    data_dir: PathBuf,
    indexes: Arc<Indexes>,
    extractor: Extractor,
    jobs: usize,
    schedule: Mutex<Schedule>,
    has_work: Notify,
    /// Each disk of the machine has a task for indexing, because any of them may leave. One at a time does it.
    running: tokio::sync::Mutex<()>,
    lookups: Arc<Semaphore>,
    hit_reads: Semaphore,
    /// Hits that hold a slot or wait for one, so that a page of them does not queue ahead of thumbnails.
    hit_processes: Semaphore,
    slots: Slots,
}

impl ContentSearch {
    pub fn new(options: SearchOptions) -> Self {
        let SearchOptions { data_dir, free_bytes_min, cache_bytes, jobs, slots } = options;
        Self(Arc::new(Shared {
            indexes: Arc::new(Indexes::new(data_dir.join("search"), cache_bytes / 4 * 3, free_bytes_min)),
            data_dir,
            extractor: Extractor::new(slots.job_bytes, cache_bytes / 4),
            jobs: jobs.get(),
            schedule: Mutex::default(),
            has_work: Notify::new(),
            running: tokio::sync::Mutex::default(),
            lookups: Arc::new(Semaphore::new(READS_MAX)),
            hit_reads: Semaphore::new(READS_MAX),
            hit_processes: Semaphore::new(slots.count.get()),
            slots,
        }))
    }

    /// Keeps the indexes up to date.
    pub fn run(self, services: Services, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let indexing = async {
                let _running = self.0.running.lock().await;
                // The task of another disk may have ended in the middle of turns. The watcher asks for all drives again.
                *self.0.schedule.lock() = Schedule::default();
                let workers = join_all((0..self.0.jobs).map(|_| self.work(&services)));
                join(self.watch(&services), workers).await
            };
            tokio::select! {
                () = stop.cancelled() => {}
                _ = indexing => {}
            }
        })
    }

    fn ask(&self, owner: UserId, lane: Lane) {
        self.0.schedule.lock().ask(owner, lane);
        self.0.has_work.notify_one();
    }

    fn index_of(&self, services: &Services, owner: UserId) -> Index {
        self.0.indexes.of(owner.0, &key(services))
    }
}

/// Earlier keys are not tried, so that a new master key replaces all indexes.
fn key(services: &Services) -> [u8; 32] {
    services.master_keys.derived("onggi search index v1").current()
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = spawn_blocking(work).await;
    Ok(done.map_err(|panic| onggi_cluster::Error::caused_by(ErrorKind::Internal, "search in contents", panic))?)
}
