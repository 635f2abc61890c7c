//! Hole punching: returns the pages of dead frames to the file system, without copying anything. The index keeps a note
//! for each large dead frame, and this module turns the notes into holes.
//!
//! Invariants: a frame keeps its header, so that scans find the frames after it. A hole is punched only after an index
//! that does not point at the frame was flushed. A note is only a hint: the header and the index decide.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use onggi_types::error::{Error, ErrorKind, Result};

use super::index::ChunkLocation;
use super::layout::{ExtentId, FRAME_HEADER_BYTES, FrameHeader, FramePosition};
use super::store::Store;
use crate::env::{DiskFile, OpenMode};

const PAGE_BYTES: u64 = 4096;

/// The smallest hole. Smaller holes would fragment the free space of the file system, and with it later extents.
const HOLE_BYTES_MIN: u64 = 32 << 10;

/// The most dead-frame notes that one step handles. They share one flush of the index.
const STEP_NOTES_MAX: usize = 4096;

/// Returns the part of a dead frame that can become a hole. It is empty for a small frame.
pub fn punchable_range(location: ChunkLocation) -> Range<u64> {
    let start = (location.offset + FRAME_HEADER_BYTES).next_multiple_of(PAGE_BYTES);
    let end = location.end() / PAGE_BYTES * PAGE_BYTES;
    if end >= start + HOLE_BYTES_MIN { start..end } else { 0..0 }
}

pub fn hole_bytes(location: ChunkLocation) -> u64 {
    let hole = punchable_range(location);
    hole.end - hole.start
}

impl Store {
    /// Punches holes for a batch of the frames that were noted as dead. Returns how many notes it handled, and whether
    /// there may be more. Blocks.
    pub fn punch_batch(&self) -> Result<(usize, bool)> {
        let notes = self.index.dead_frames(STEP_NOTES_MAX)?;
        if notes.is_empty() {
            return Ok((0, false));
        }
        // Each frame, and whether it is dead.
        let mut extents: BTreeMap<ExtentId, Vec<(ChunkLocation, bool)>> = BTreeMap::new();
        for location in &notes {
            extents.entry(location.extent).or_default().push((*location, self.is_dead(*location)?));
        }
        self.flush_index()?;
        for (extent, frames) in extents {
            let dead: Vec<ChunkLocation> =
                frames.iter().filter(|(_, is_dead)| *is_dead).map(|(location, _)| *location).collect();
            let punched_bytes = self.punch(extent, &dead)?;
            self.index.record_punched(extent, frames.iter().map(|(location, _)| *location), punched_bytes)?;
        }
        Ok((notes.len(), notes.len() == STEP_NOTES_MAX))
    }

    /// Verifies that a noted frame exists and is dead. A note may be older than its extent, because the number of the
    /// last extent is reused after a restart.
    fn is_dead(&self, location: ChunkLocation) -> Result<bool> {
        if self.index.record(location.extent).is_none_or(|record| location.end() > record.indexed_through) {
            return Ok(false);
        }
        let mut bytes = [0; FRAME_HEADER_BYTES as usize];
        let is_read =
            self.files.get(location.extent).is_ok_and(|file| file.read_at(&mut bytes, location.offset).is_ok());
        let position = FramePosition { disk: self.options.disk, extent: location.extent, offset: location.offset };
        match FrameHeader::decode(&bytes, &position)
            .filter(|header| is_read && header.payload_bytes == location.payload_bytes)
        {
            Some(header) => Ok(!self.index.points_at(header.chunk, location)?),
            None => Ok(false),
        }
    }

    /// Punches holes for dead frames, and returns the bytes freed. Frames that get no hole are left to compaction.
    fn punch(&self, extent: ExtentId, dead: &[ChunkLocation]) -> Result<u64> {
        if dead.is_empty() {
            return Ok(0);
        }
        let Ok(file) = self.environment.fs.open(&self.files.path(extent), OpenMode::ReadWrite) else { return Ok(0) };
        let mut punched_bytes = 0;
        for location in dead {
            match file.punch_hole(punchable_range(*location)) {
                Ok(()) => punched_bytes += hole_bytes(*location),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => break,
                Err(error) => {
                    tracing::warn!(?extent, %error, "could not punch a hole into an extent; it is compacted instead");
                    break;
                }
            }
        }
        if punched_bytes > 0 {
            // The index counts only holes that survive a crash.
            self.sync_size(&*file)?;
        }
        Ok(punched_bytes)
    }

    /// Makes punched holes and truncations durable.
    pub fn sync_size(&self, file: &dyn DiskFile) -> Result<()> {
        let failed = |source| Error::new(ErrorKind::DiskFailed, "sync an extent that shrank").with_source(source);
        file.sync_data().map_err(|source| self.poison.set(failed(source)))
    }
}
