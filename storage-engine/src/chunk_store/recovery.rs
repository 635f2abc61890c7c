//! Recovery: brings the index up to date with the extents when a store is opened. Sealed extents are skipped. The
//! others are read from where the index ends: their intact frames are indexed, a torn end is truncated, and the extent
//! is sealed, so that nothing more is appended to it.
//!
//! Invariant: afterwards, every chunk that was durable and not freed is in the index. A freed chunk may be there too,
//! unreferenced. The sweep frees it again.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::id::ChunkId;

use super::index::{DurableFrame, Index, Origin};
use super::index_store::IndexStore;
use super::layout::{EXTENT_HEADER_BYTES, ExtentHeader, ExtentId, HeaderFault};
use super::open_files::OpenFiles;
use super::quarantine::Quarantine;
use super::reader::{Caching, read_range};
use super::store::Store;
use crate::chunk_store::ChunkStoreOptions;
use crate::chunk_store::extent::FrameScan;
use crate::chunk_store::index::{ChunkLocation, ExtentRecord};
use crate::disk::Poison;
use crate::env::{DiskFile, Environment, OpenMode};

/// Maximum number of frames in one batch of the index.
const BATCH_FRAMES_MAX: usize = 1_000;

/// Statistics of a recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    pub extents: u64,
    pub extents_scanned: u64,
    pub extents_missing: u64,
    pub chunks_found: u64,
    pub bytes_cut: u64,
}

impl Store {
    pub fn open(
        options: ChunkStoreOptions,
        environment: Environment,
        poison: Poison,
        index_store: Arc<dyn IndexStore>,
    ) -> Result<(Self, Recovery)> {
        let fs = &environment.fs;
        fs.create_directory(&options.directory).context("create extent directory")?;
        fs.sync_directory(options.directory.parent().unwrap_or(Path::new("."))).context("sync data directory")?;
        let paths = fs.list(&options.directory).context("list extents")?;
        let files: BTreeSet<ExtentId> = paths.iter().filter_map(|path| OpenFiles::parse_extent_id(path)).collect();
        let index = Index::open(index_store)?;
        let known = index.records().into_iter().map(|(extent, _)| extent);
        let last = files.iter().copied().chain(known).max();
        let next = ExtentId(last.map_or(1, |last| last.0 + 1));

        let quarantine = Quarantine::load(&index)?;
        let store = Self::new(options, environment, poison, index, quarantine, next);
        let recovery = store.recover(&files)?;
        if recovery.extents_scanned > 0 {
            match store.flush_index() {
                // The next start scans the extents again.
                Err(error) if error.kind == ErrorKind::Full => store.poison.check()?,
                flushed => flushed?,
            }
        }
        Ok((store, recovery))
    }

    fn recover(&self, files: &BTreeSet<ExtentId>) -> Result<Recovery> {
        let mut recovery = Recovery { extents: files.len() as u64, ..Recovery::default() };
        for extent in files {
            let record = self.index.record(*extent);
            if !record.is_some_and(|record| record.sealed) {
                recovery.extents_scanned += 1;
                self.recover_extent(*extent, record, &mut recovery)?;
            }
        }
        for (extent, record) in self.index.records() {
            if files.contains(&extent) {
                continue;
            }
            if record.live_chunks == 0 {
                // The extent was removed on purpose, but the index was not flushed before a crash.
                self.index.forget(extent)?;
            } else {
                recovery.extents_missing += 1;
                self.counters.extents_lost.add(1);
                tracing::error!(?extent, chunks = record.live_chunks, "an extent is missing");
                self.index.mark_lost(extent);
                self.index.seal(extent)?;
            }
        }
        Ok(recovery)
    }

    fn recover_extent(&self, id: ExtentId, record: Option<ExtentRecord>, recovery: &mut Recovery) -> Result<()> {
        let start = record.map_or(EXTENT_HEADER_BYTES, |record| record.indexed_through);
        let file = self.environment.fs.open(&self.files.path(id), OpenMode::ReadWrite).context("open extent")?;
        // After a kill, frames may be in the page cache only. They must be durable before they are indexed.
        let failed = |source| self.poison.set(Error::new(ErrorKind::DiskFailed, "sync extent").with_source(source));
        file.sync_data().map_err(failed)?;
        let file_bytes = file.bytes().context("size of extent")?;
        self.check_header(&*file, id, file_bytes)?;

        let scanned = self.index_frames(id, &file, start..file_bytes.max(start), recovery)?;
        if let Some(from) = scanned.unreadable_from {
            // There may be acknowledged chunks. The extent is neither cut nor sealed, so the next start reads it again.
            tracing::error!(extent = ?id, from, "cannot read the end of an extent; the next start tries again");
            return Ok(());
        }
        let end = scanned.end;
        recovery.bytes_cut += file_bytes.saturating_sub(end);
        if end == EXTENT_HEADER_BYTES {
            self.remove_extent_file(id)?;
            return self.index.forget(id);
        }
        if end < file_bytes {
            file.truncate(end).context("cut extent after its last frame")?;
        }
        self.index.seal(id)
    }

    /// Refuses an extent of another disk, or of a newer format. A header that was torn by a crash is no loss: it would
    /// be durable if any frame after it had been acknowledged.
    fn check_header(&self, file: &dyn DiskFile, id: ExtentId, file_bytes: u64) -> Result<()> {
        let mut bytes = vec![0; EXTENT_HEADER_BYTES.min(file_bytes) as usize];
        file.read_at(&mut bytes, 0).context("read extent header")?;
        match ExtentHeader::decode(&bytes) {
            Ok(header) if header.disk != self.options.disk => {
                Err(Error::corrupt(format!("extent {:016x} belongs to another disk", id.0)))
            }
            Err(fault @ HeaderFault::NewerVersion(_)) => {
                Err(Error::corrupt(format!("extent {:016x}", id.0)).with_source(fault))
            }
            Ok(_) | Err(HeaderFault::Damaged) => Ok(()),
        }
    }

    /// Indexes the intact frames of a range.
    fn index_frames(
        &self,
        id: ExtentId,
        file: &Arc<dyn DiskFile>,
        range: Range<u64>,
        recovery: &mut Recovery,
    ) -> Result<Scanned> {
        let mut end = range.start;
        let mut scan = FrameScan::new(file.clone(), self.options.disk, id, range);
        let mut frames = Vec::new();
        while let Some(frame) = scan.next() {
            if scan.payload(&frame).is_err() {
                continue;
            }
            end = frame.location.end();
            recovery.chunks_found += 1;
            let chunk = frame.header.chunk;
            frames.push(DurableFrame { chunk, location: frame.location, origin: self.origin_of_found(chunk)? });
            if frames.len() == BATCH_FRAMES_MAX {
                self.index.commit(id, &frames, scan.known_through(end))?;
                frames.clear();
            }
        }
        self.index.commit(id, &frames, scan.known_through(end))?;
        Ok(Scanned { end, unreadable_from: scan.unreadable_from() })
    }

    /// Decides whether a copy that the scan found replaces the indexed copy. The indexed copy is kept, because after a
    /// failed sync it is unknown whether the found copy is on disk. Only if the indexed copy is damaged does the found
    /// copy repair it.
    fn origin_of_found(&self, chunk: ChunkId) -> Result<Origin> {
        Ok(match self.index.find(chunk)? {
            Some(known) if !self.is_intact(chunk, known) => Origin::Moved { from: known },
            _ => Origin::Recovered,
        })
    }

    fn is_intact(&self, chunk: ChunkId, location: ChunkLocation) -> bool {
        let file = self.files.get(location.extent);
        file.is_ok_and(|file| read_range(&*file, chunk, location, 0..location.payload_bytes, Caching::Bypass).is_ok())
    }
}

struct Scanned {
    /// End of the last intact frame.
    end: u64,
    unreadable_from: Option<u64>,
}
