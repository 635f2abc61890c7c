//! Limits how many threads for blocking work wait for one disk.
//! All disks of a process share 512 such threads, and a caller that gives up leaves its thread behind. Without a limit,
//! one disk that hangs would take them all, and stop the others.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most threads per disk for each kind of work. That is twice the queue depth of a SATA disk.
pub(crate) const THREADS_MAX: usize = 64;

/// A kind of blocking work. Each kind has its own threads, so that no write queues behind reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskWorkKind {
    /// Chunk writes, and lookups in the chunk index, which writes need.
    ChunkWrite,
    ChunkRead,
    Database,
    Query,
}

/// A permit to use one blocking thread. Move it into the closure, so that it is held as long as the thread is busy.
pub struct DiskThreadPermit {
    _permit: Option<OwnedSemaphorePermit>,
}

pub(super) struct DiskThreadLimits([Arc<Semaphore>; 4]);

impl Default for DiskThreadLimits {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Arc::new(Semaphore::new(THREADS_MAX))))
    }
}

impl DiskThreadLimits {
    pub async fn acquire(&self, work: DiskWorkKind) -> DiskThreadPermit {
        // The semaphores are never closed.
        DiskThreadPermit { _permit: self.0[work as usize].clone().acquire_owned().await.ok() }
    }
}
