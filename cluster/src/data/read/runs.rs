//! Runs: keeps hard disks reading ahead of a download, several chunks at a time. Pieces alone would cost a seek each
//! whenever a disk serves two downloads. This module decides the size of a run and how far ahead to read, and
//! `replica_reads` which disks read it.
//!
//! Invariant: runs lie in the page caches of their disks, and take no memory of this process.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use onggi_storage_engine::chunk_store::PREFETCH_CHUNKS_MAX;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use super::ReadBudget;
use crate::data::read::replica_reads::ReplicaReads;
use crate::data::replica_map::ReplicaSet;
use crate::id::BlobId;

/// The size of a run on each disk. The disk then spends a seventh of its time on seeks, and a small request waits for
/// 55 ms.
const RUN_BYTES: u32 = 8 << 20;

/// The disks read one run while the download sends the other.
const RUNS_AHEAD: usize = 2;

/// A download that needs longer than this for a run stops prefetching, and leaves the runs to faster downloads. The
/// page cache might evict its bytes meanwhile.
const RUN_TIME_MAX: Duration = Duration::from_secs(8);

pub(super) struct PrefetchRuns {
    replicas: ReplicaReads,
    budget: ReadBudget,
    blob: BlobId,
    run_chunks: u32,
    /// How many disks read each run.
    disks: u32,
    /// The chunks after the started runs.
    rest: Range<u32>,
    started: VecDeque<Run>,
}

struct Run {
    chunks: Range<u32>,
    started_at: Instant,
    /// Signals the end of the prefetch. `None` once it is known to have ended.
    prefetch: Option<oneshot::Receiver<()>>,
    _permit: OwnedSemaphorePermit,
}

impl PrefetchRuns {
    /// Prepares runs for `chunks`, which are the chunks that are read completely. Returns `None` if runs would gain
    /// nothing.
    pub fn new(
        replicas: &ReplicaReads,
        budget: &ReadBudget,
        set: &ReplicaSet,
        blob: BlobId,
        chunk_bytes: u32,
        chunks: Range<u32>,
    ) -> Option<Self> {
        (chunks.len() > 1 && replicas.can_prefetch(set)).then(|| Self {
            replicas: replicas.clone(),
            budget: budget.clone(),
            blob,
            run_chunks: (RUN_BYTES / set.part_bytes(chunk_bytes)).clamp(1, PREFETCH_CHUNKS_MAX),
            disks: u32::from(set.data_shards.max(1)),
            rest: chunks,
            started: VecDeque::new(),
        })
    }

    /// Advances to the chunk that is read next, and starts further runs. Returns `false` if its run is still being
    /// prefetched and the caller may not wait.
    pub async fn advance_to(&mut self, chunk: u32, may_wait: bool) -> bool {
        if self.started.front().is_some_and(|run| run.started_at.elapsed() > RUN_TIME_MAX) {
            self.started.clear();
            self.rest.start = self.rest.end;
        }
        self.started.retain(|run| run.chunks.end > chunk);
        self.rest.start = self.rest.start.max(chunk);
        while self.started.len() < RUNS_AHEAD && self.start_next() {}
        let Some(run) = self.started.front_mut().filter(|run| run.chunks.contains(&chunk)) else { return true };
        if let Some(prefetch) = &mut run.prefetch {
            if may_wait {
                let _ = prefetch.await;
            } else if prefetch.try_recv() == Err(TryRecvError::Empty) {
                return false;
            }
        }
        run.prefetch = None;
        true
    }

    /// Starts the next run. Returns `false` at the end, and if other downloads hold all permits for runs.
    fn start_next(&mut self) -> bool {
        if self.rest.is_empty() {
            return false;
        }
        let Some(permit) = self.budget.try_run(self.disks) else { return false };
        let chunks = self.rest.start..self.rest.end.min(self.rest.start.saturating_add(self.run_chunks));
        self.rest.start = chunks.end;
        // Without memory for a whole row, a download reads the data shards, whatever was prefetched.
        let shares_with_parity = self.budget.has_spare_pieces(0);
        let replicas = self.replicas.clone();
        let blob = self.blob;
        let requested = chunks.clone();
        let (sender, prefetch) = oneshot::channel();
        super::poll_or_spawn(async move {
            replicas.prefetch(blob, requested, shares_with_parity).await;
            let _ = sender.send(());
        });
        self.started.push_back(Run { chunks, started_at: Instant::now(), prefetch: Some(prefetch), _permit: permit });
        true
    }
}
