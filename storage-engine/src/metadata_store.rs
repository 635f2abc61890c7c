//! Metadata store: the replicated state of all groups of a node, as records by key, and the payloads of small objects.
//! Each has a column family, and one batch can change both. `cluster::metadata` defines the keys and records, and each
//! group's state machine orders its batches.
//!
//! Invariant: batches are not in the write-ahead log (docs/internals/storage.md). After a crash, all column families
//! are as of the last flush, and the rest is applied again from the Raft logs.

use std::path::PathBuf;

use bytes::Bytes;
use onggi_types::error::{Context, DiskFault, Error, ErrorKind, Result};
use onggi_types::id::BlobId;

use crate::chunk_store::TABLE_FREED;
use crate::rocks::{ColumnFamily, Direction, Durability, KeyRange, Rocks, Scan, Snapshot, WriteBatch};

#[derive(Clone)]
pub struct MetadataStore {
    rocks: Rocks,
}

impl MetadataStore {
    pub fn new(rocks: Rocks) -> Self {
        Self { rocks }
    }

    /// Returns the bytes of the files of the whole database, with small objects and logs.
    pub fn database_bytes(&self) -> u64 {
        self.rocks.status().file_bytes
    }

    /// Returns the part of `database_bytes` that holds small objects: their payloads, and the logs that carry them.
    pub fn inline_bytes(&self) -> u64 {
        let status = self.rocks.status();
        status.file_bytes.saturating_sub(status.record_file_bytes)
    }

    /// Whether the disk was too full to open the database writable. `flush` then fails.
    pub fn is_degraded(&self) -> bool {
        self.rocks.is_degraded()
    }

    /// Handles an error that stopped a Raft group for good. If its cause is exhausted process resources, this poisons
    /// the disk so that it is opened again.
    pub fn note_fatal(&self, error: &(dyn std::error::Error + 'static)) {
        if DiskFault::find(error) == Some(DiskFault::Shortage) {
            self.rocks.poison().set(Error::new(ErrorKind::Exhausted, error.to_string()));
        }
    }

    pub fn batch(&self) -> MetadataBatch {
        MetadataBatch::new(self.rocks.batch())
    }

    /// Writes a batch; it is visible when this returns. Blocks for some microseconds, longer if RocksDB slows writers.
    pub fn apply(&self, batch: MetadataBatch) -> Result<()> {
        self.rocks.write(batch.into_inner(), Durability::Unlogged).context("write metadata")
    }

    /// Like `apply`, for one of many large batches. It waits for flushes and compactions, because RocksDB would otherwise
    /// delay all writers, including the Raft logs.
    pub fn apply_bulk(&self, batch: MetadataBatch) -> Result<()> {
        self.rocks.wait_for_background(&[ColumnFamily::Metadata, ColumnFamily::InlinePayload]);
        self.apply(batch)
    }

    /// Durably adds files of `TableWriter`, one at a time, after everything that was applied before. The files stay as
    /// they are. Blocks.
    pub fn ingest(&self, tables: &[(ColumnFamily, PathBuf)]) -> Result<()> {
        // RocksDB would itself flush the memtables that a table overlaps, but it would stop all writers meanwhile.
        self.rocks.flush().context("flush metadata")?;
        tables.iter().try_for_each(|(cf, path)| self.rocks.ingest(*cf, path)).context("ingest a table")
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.rocks.get_async(ColumnFamily::Metadata, key).await.context("read metadata")
    }

    /// Returns the value that a crash at this moment would leave. For the applied position of a group, this is how far
    /// its log may be purged.
    pub async fn get_persisted(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let key = Bytes::copy_from_slice(key);
        let value = self.rocks.blocking(move |rocks| rocks.get_persisted(ColumnFamily::Metadata, &key)).await;
        value.context("read flushed metadata")
    }

    pub async fn inline_payload(&self, blob: BlobId) -> Result<Option<Bytes>> {
        self.rocks.get_async(ColumnFamily::InlinePayload, blob.as_bytes()).await.context("read inline payload")
    }

    /// Returns `None` if the payload is missing, or only on the disk.
    pub fn cached_inline_payload(&self, blob: BlobId) -> Option<Bytes> {
        self.rocks.get_in_memory(ColumnFamily::InlinePayload, blob.as_bytes()).flatten()
    }

    /// Returns blobs after `after` that were noted as freed, and not forgotten since.
    pub async fn list_freed(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<BlobId>> {
        let from = after.map_or(vec![TABLE_FREED], |blob| [freed_key(blob), vec![0]].concat());
        let list = move |rocks: &Rocks| {
            let range = KeyRange::new(&from[..], &[TABLE_FREED + 1][..]);
            let mut scan = rocks.scan(ColumnFamily::ChunkIndex, &range, Direction::Forward);
            let mut blobs = Vec::new();
            while blobs.len() < limit
                && let Some((key, _)) = scan.next_entry()?
            {
                blobs.extend(key[1..].try_into().ok().map(BlobId::from_bytes));
            }
            Ok(blobs)
        };
        self.rocks.blocking(list).await.context("list freed blobs")
    }

    pub async fn forget_freed(&self, blobs: Vec<BlobId>) -> Result<()> {
        let forget = move |rocks: &Rocks| {
            let mut batch = rocks.batch();
            blobs.into_iter().for_each(|blob| batch.delete(ColumnFamily::ChunkIndex, &freed_key(blob)));
            rocks.write(batch, Durability::Unlogged)
        };
        self.rocks.blocking(forget).await.context("forget freed blobs")
    }

    /// Scans the records of a key range, as of this call. Blocks.
    pub fn scan(&self, range: &KeyRange, direction: Direction) -> Scan<'_> {
        self.rocks.scan(ColumnFamily::Metadata, range, direction)
    }

    /// Returns a view of all records and payloads at this moment.
    pub fn snapshot(&self) -> MetadataSnapshot {
        MetadataSnapshot::new(self.rocks.snapshot())
    }

    /// Flushes the database. Everything that was applied before the call then survives a crash.
    pub async fn flush(&self) -> Result<()> {
        self.rocks.blocking(Rocks::flush).await.context("flush metadata")
    }
}

fn freed_key(blob: BlobId) -> Vec<u8> {
    [&[TABLE_FREED], blob.as_bytes().as_slice()].concat()
}

// A metadata batch: records, payloads and the applied position of a run of log entries, written together.

pub struct MetadataBatch {
    batch: WriteBatch,
}

impl MetadataBatch {
    pub(crate) fn new(batch: WriteBatch) -> Self {
        Self { batch }
    }

    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.batch.put(ColumnFamily::Metadata, key, value);
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.batch.delete(ColumnFamily::Metadata, key);
    }

    /// Deletes all records `from ≤ key < to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        self.batch.delete_range(ColumnFamily::Metadata, from, to);
    }

    pub fn put_inline(&mut self, blob: BlobId, payload: &[u8]) {
        self.batch.put(ColumnFamily::InlinePayload, blob.as_bytes(), payload);
    }

    pub fn delete_inline(&mut self, blob: BlobId) {
        self.batch.delete(ColumnFamily::InlinePayload, blob.as_bytes());
    }

    /// Records that a chunked blob has lost its last reference, so that it is still freed after a restart. The note is
    /// local to this node, and not part of a snapshot.
    pub fn note_freed(&mut self, blob: BlobId) {
        self.batch.put(ColumnFamily::ChunkIndex, &freed_key(blob), &[]);
    }

    /// Deletes the payloads of all blobs `from ≤ blob < to`, by the bytes of their ids.
    pub fn delete_inline_range(&mut self, from: &[u8], to: &[u8]) {
        self.batch.delete_range(ColumnFamily::InlinePayload, from, to);
    }

    pub fn bytes(&self) -> usize {
        self.batch.bytes()
    }

    pub(crate) fn into_inner(self) -> WriteBatch {
        self.batch
    }
}

// A metadata snapshot: all records and payloads at one moment, for a query or for a Raft snapshot. Its reads block,
// unless they are limited to memory.

pub struct MetadataSnapshot {
    snapshot: Snapshot,
}

impl MetadataSnapshot {
    pub(crate) fn new(snapshot: Snapshot) -> Self {
        Self { snapshot }
    }

    /// If set, reads are answered from memory or fail with `WouldBlock`, so that they can run on an async thread.
    pub fn only_in_memory(&mut self, only: bool) {
        self.snapshot.only_in_memory(only);
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.snapshot.get(ColumnFamily::Metadata, key).context("read metadata")
    }

    pub fn scan(&self, range: &KeyRange, direction: Direction) -> Scan<'_> {
        self.snapshot.scan(ColumnFamily::Metadata, range, direction)
    }

    pub fn inline_payload(&self, blob: BlobId) -> Result<Option<Bytes>> {
        self.snapshot.get(ColumnFamily::InlinePayload, blob.as_bytes()).context("read inline payload")
    }

    /// Scans forward without filling the block cache, for a reader of many records that should evict nothing.
    pub fn scan_past_cache(&self, range: &KeyRange) -> Scan<'_> {
        self.snapshot.scan_past_cache(ColumnFamily::Metadata, range)
    }

    /// Estimates the bytes that the keys `from ≤ key < to` take in files, without a scan. It is 0 for a store in memory.
    pub fn stored_bytes(&self, cf: ColumnFamily, from: &[u8], to: &[u8]) -> u64 {
        self.snapshot.stored_bytes(cf, from, to)
    }

    /// Whether the store is on a hard disk.
    pub fn is_rotational(&self) -> bool {
        self.snapshot.is_rotational()
    }

    /// Scans payloads in the order of their blob ids, past the block cache. `range` is a range of encoded ids.
    pub fn scan_inline(&self, range: &KeyRange) -> Scan<'_> {
        self.snapshot.scan_past_cache(ColumnFamily::InlinePayload, range)
    }
}

#[cfg(test)]
mod metadata_store_test;
