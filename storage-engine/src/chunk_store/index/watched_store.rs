//! An index store for tests that count the rows of a read, or interfere with it.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use onggi_types::error::{Error, ErrorKind, Result};

use crate::chunk_store::index_store::{IndexStore, IndexWrite, MemoryIndexStore, Visit};
use crate::chunk_store::store::lock;

type AfterScan = Box<dyn FnOnce() -> Result<()> + Send>;

/// Counts the rows that are read, and can report a failure of a write that it has applied.
pub struct WatchedStore {
    pub inner: MemoryIndexStore,
    pub rows_read: AtomicUsize,
    pub writes_fail: AtomicBool,
    /// Runs once, before the next scan returns, and gives that scan its result.
    pub after_scan: Mutex<Option<AfterScan>>,
}

impl WatchedStore {
    pub fn new(inner: MemoryIndexStore) -> Arc<Self> {
        Arc::new(Self {
            inner,
            rows_read: AtomicUsize::new(0),
            writes_fail: AtomicBool::new(false),
            after_scan: Mutex::new(None),
        })
    }
}

impl IndexStore for WatchedStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.rows_read.fetch_add(1, Ordering::Relaxed);
        self.inner.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        self.inner.scan(from, to, &mut |key, value| {
            self.rows_read.fetch_add(1, Ordering::Relaxed);
            visit(key, value)
        })?;
        let after_scan = lock(&self.after_scan).take();
        after_scan.map_or(Ok(()), |after_scan| after_scan())
    }

    fn write(&self, batch: Vec<IndexWrite>) -> Result<()> {
        self.inner.write(batch)?;
        if self.writes_fail.load(Ordering::Relaxed) { Err(Error::new(ErrorKind::Full, "write")) } else { Ok(()) }
    }

    fn flush(&self) -> Result<()> {
        self.inner.flush()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.inner.unflushed_bytes()
    }
}
