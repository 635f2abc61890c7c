//! Tracks blobs that are being written by this node or to it, or were finished so recently that their commit may be in
//! progress, so that the sweep does not mistake them for orphans.
//!
//! The sweep treats a blob as an orphan if nothing references it and it is older than the grace period, counted from
//! the arrival of its first bytes. An upload may take longer than that. So a blob is protected while its writer exists,
//! and after a slow upload for one more grace period from the last byte. Other blobs are younger than the grace period
//! anyway, as far as clocks agree: the age of a blob is determined by the clock of the node that received it, and a
//! clock may jump. So they too are protected here until their commit must have ended. Only the monotonic clock is used
//! for this.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use onggi_storage_engine::chunk_store::Appended;
use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId};

/// Maximum time from the last byte of a body to the end of its commit, including all attempts.
pub const COMMIT_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct OpenBlobs {
    inner: Arc<OpenBlobsState>,
}

struct OpenBlobsState {
    clock: Arc<dyn Clock>,
    grace: Duration,
    protected: Mutex<HashMap<BlobId, Protection>>,
    writers: AtomicUsize,
}

#[derive(Clone, Copy)]
enum Protection {
    /// The blob is open this many times. A restore that is repeated writes the same ID again.
    Open(usize),
    Until(Instant),
}

/// Protects one blob while this exists, and for a while afterwards.
pub struct OpenBlob {
    blobs: OpenBlobs,
    blob: BlobId,
    role: Role,
    /// When the writer last called the other holders.
    renewed_at: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// This node receives the body from a client.
    Writer,
    /// Another node receives it, and sends the chunks here.
    Receiver,
}

impl OpenBlobs {
    pub fn new(clock: Arc<dyn Clock>, grace: Duration) -> Self {
        let protected = Mutex::default();
        let writers = AtomicUsize::new(0);
        Self { inner: Arc::new(OpenBlobsState { clock, grace, protected, writers }) }
    }

    pub fn register(&self, blob: BlobId) -> OpenBlob {
        self.inner.writers.fetch_add(1, Ordering::Relaxed);
        self.open(blob, Role::Writer)
    }

    pub fn receive(&self, blob: BlobId) -> OpenBlob {
        self.open(blob, Role::Receiver)
    }

    fn open(&self, blob: BlobId, role: Role) -> OpenBlob {
        let mut protected = self.inner.protected.lock();
        let protection = protected.entry(blob.whole()).or_insert(Protection::Open(0));
        *protection = Protection::Open(if let Protection::Open(others) = protection { *others + 1 } else { 1 });
        OpenBlob { blobs: self.clone(), blob, role, renewed_at: self.inner.clock.now() }
    }

    /// Returns the number of bodies that this node is receiving from clients.
    pub fn writers(&self) -> usize {
        self.inner.writers.load(Ordering::Relaxed)
    }

    /// Returns whether a commit may still reference `blob`.
    pub fn protects(&self, blob: BlobId) -> bool {
        let is_young = self.inner.clock.unix_ms() < blob.created_ms().saturating_add(self.grace_ms());
        is_young
            || match self.inner.protected.lock().get(&blob.whole()) {
                Some(Protection::Open(_)) => true,
                Some(Protection::Until(end)) => self.inner.clock.now() < *end,
                None => false,
            }
    }

    /// Removes protections that have expired. The sweep calls this regularly.
    pub fn forget_expired(&self) {
        let now = self.inner.clock.now();
        self.inner.protected.lock().retain(|_, protection| match protection {
            Protection::Open(_) => true,
            Protection::Until(end) => now < *end,
        });
    }

    fn close(&self, blob: BlobId) {
        // A blob younger than half the grace period has at least that half left for its commit.
        let was_slow = self.inner.clock.unix_ms() >= blob.created_ms().saturating_add(self.grace_ms() / 2);
        let protection_time = if was_slow { self.inner.grace } else { self.inner.grace.min(COMMIT_TIME_MAX) };
        let mut protected = self.inner.protected.lock();
        match protected.get_mut(&blob.whole()) {
            Some(Protection::Open(openers @ 2..)) => *openers -= 1,
            _ => drop(protected.insert(blob.whole(), Protection::Until(self.inner.clock.now() + protection_time))),
        }
    }

    fn grace_ms(&self) -> u64 {
        self.inner.grace.as_millis() as u64
    }
}

impl OpenBlob {
    pub fn id(&self) -> BlobId {
        self.blob
    }

    /// Records that the other holders have been called, which restarts the grace period there.
    pub fn note_renewed(&mut self) {
        self.renewed_at = self.blobs.inner.clock.now();
    }

    /// Returns whether the other holders should be called. That is early enough for a few calls to get lost.
    pub fn is_renewal_due(&self) -> bool {
        self.blobs.inner.clock.now().saturating_duration_since(self.renewed_at) >= self.blobs.inner.grace / 4
    }

    /// Protects a second ID of the same body.
    pub fn protect_alias(&self, blob: BlobId) -> OpenBlob {
        self.blobs.register(blob)
    }

    /// Gives the blob another ID, before anything was written under the first one.
    pub fn replace(&mut self, blob: BlobId) {
        *self = self.blobs.register(blob);
    }
}

impl Drop for OpenBlob {
    fn drop(&mut self) {
        if self.role == Role::Writer {
            self.blobs.inner.writers.fetch_sub(1, Ordering::Relaxed);
        }
        self.blobs.close(self.blob);
    }
}

// Tracks the bodies that other nodes are writing to this node: which of their chunks have to be synced, and their
// protection from this node's sweep until the writer has finished or gone silent. Invariant: a blob is protected before
// its first chunk is written, and for a grace period after the last call for it.

/// Maximum number of bodies, with a few hundred bytes each.
const BLOBS_MAX: usize = 64 * 1024;

/// The bodies that other nodes are writing to this node. Cheap to clone.
#[derive(Clone)]
pub struct ReceivedBlobs {
    inner: Arc<ReceivedBlobsInner>,
}

struct ReceivedBlobsInner {
    clock: Arc<dyn Clock>,
    grace: Duration,
    open: OpenBlobs,
    blobs: Mutex<HashMap<BlobId, Received>>,
}

struct Received {
    /// Protects the blob while this entry exists, and afterwards for as long as a commit may take.
    _protection: OpenBlob,
    appended: BTreeMap<u32, Appended>,
    touched_at: Instant,
}

impl ReceivedBlobs {
    pub fn new(clock: Arc<dyn Clock>, grace: Duration, open: OpenBlobs) -> Self {
        Self { inner: Arc::new(ReceivedBlobsInner { clock, grace, open, blobs: Mutex::default() }) }
    }

    /// Protects the blob, if it is not protected yet, and restarts its grace period.
    pub fn touch(&self, blob: BlobId) -> Result<()> {
        let now = self.inner.clock.now();
        let mut blobs = self.inner.blobs.lock();
        if let Some(received) = blobs.get_mut(&blob) {
            received.touched_at = now;
            return Ok(());
        }
        if blobs.len() >= BLOBS_MAX {
            return Err(Error::new(ErrorKind::Overloaded, "too many bodies are being received"));
        }
        let protection = self.inner.open.receive(blob);
        blobs.insert(blob, Received { _protection: protection, appended: BTreeMap::new(), touched_at: now });
        Ok(())
    }

    pub fn has(&self, chunk: ChunkId) -> bool {
        self.inner
            .blobs
            .lock()
            .get(&chunk.blob())
            .is_some_and(|received| received.appended.contains_key(&chunk.number()))
    }

    /// Adds a chunk that has to be synced at the end.
    pub fn appended(&self, appended: Appended) {
        let chunk = appended.chunk();
        // If the blob was removed in the meantime, the index has the chunk once it is synced.
        if let Some(received) = self.inner.blobs.lock().get_mut(&chunk.blob()) {
            received.appended.insert(chunk.number(), appended);
        }
    }

    /// Returns the chunks that a sync of the blob must include.
    pub fn unsynced(&self, blob: BlobId) -> Vec<Appended> {
        self.inner
            .blobs
            .lock()
            .get(&blob)
            .map_or_else(Vec::new, |received| received.appended.values().cloned().collect())
    }

    /// Removes a blob that gets no further chunks.
    pub fn close(&self, blob: BlobId) {
        let closed = self.inner.blobs.lock().remove(&blob);
        drop(closed);
    }

    /// Closes bodies whose writers have been silent for the grace period, and are therefore gone.
    pub fn close_idle(&self) {
        let now = self.inner.clock.now();
        let idle: Vec<Received> = {
            let mut blobs = self.inner.blobs.lock();
            let ids: Vec<BlobId> = blobs
                .iter()
                .filter(|(_, received)| now.saturating_duration_since(received.touched_at) >= self.inner.grace)
                .map(|(blob, _)| *blob)
                .collect();
            ids.iter().filter_map(|blob| blobs.remove(blob)).collect()
        };
        drop(idle);
    }

    pub fn count(&self) -> usize {
        self.inner.blobs.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use onggi_storage_engine::env::Clock;

    use crate::data::testing::set_clock::SetClock;
    use crate::data::write::open_blobs::OpenBlobs;
    use crate::id::{BlobId, OwnerKey};

    fn blobs() -> (Arc<SetClock>, OpenBlobs) {
        let clock = SetClock::new();
        let blobs = OpenBlobs::new(clock.clone(), Duration::from_millis(100));
        (clock, blobs)
    }

    #[test]
    fn a_slow_upload_is_protected_past_its_end_and_a_quick_one_by_its_age() {
        let (clock, blobs) = blobs();
        let blob = |number| BlobId::new(OwnerKey(1), clock.unix_ms(), number);
        let quick = blob(1);
        let was_slow = blob(2);
        let quick_open = blobs.register(quick);
        let slow_open = blobs.receive(was_slow);
        assert_eq!(blobs.writers(), 1, "what is received is not written here");
        clock.advance(Duration::from_millis(20));
        drop(quick_open);
        assert_eq!(blobs.writers(), 0);
        assert!(blobs.protects(quick), "young");
        clock.advance(Duration::from_millis(480));
        assert!(!blobs.protects(quick));
        assert!(blobs.protects(was_slow), "still written");
        drop(slow_open);
        clock.advance(Duration::from_millis(99));
        blobs.forget_expired();
        assert!(blobs.protects(was_slow), "its commit may be on its way");
        clock.advance(Duration::from_millis(1));
        assert!(!blobs.protects(was_slow));
        blobs.forget_expired();
        assert!(blobs.inner.protected.lock().is_empty());
    }

    #[test]
    fn the_end_of_one_attempt_leaves_the_next_one_protected() {
        let (clock, blobs) = blobs();
        let blob = BlobId::new(OwnerKey(1), 1, 1);
        let first = blobs.register(blob);
        let second = blobs.register(blob);
        drop(first);
        clock.advance(Duration::from_millis(500));
        assert!(blobs.protects(blob));
        drop(second);
        clock.advance(Duration::from_millis(500));
        assert!(!blobs.protects(blob));
    }

    #[test]
    fn a_clock_that_jumps_ahead_makes_no_blob_old() {
        let (clock, blobs) = blobs();
        let blob = BlobId::new(OwnerKey(1), clock.unix_ms(), 1);
        drop(blobs.register(blob));
        clock.jump(Duration::from_secs(1_000));
        assert!(blobs.protects(blob), "its commit may be on its way");
        clock.advance(Duration::from_millis(100));
        assert!(!blobs.protects(blob));
    }
}
