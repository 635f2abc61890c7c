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
pub fn punchable_range(place: ChunkLocation) -> Range<u64> {
    let start = (place.offset + FRAME_HEADER_BYTES).next_multiple_of(PAGE_BYTES);
    let end = place.end() / PAGE_BYTES * PAGE_BYTES;
    if end >= start + HOLE_BYTES_MIN { start..end } else { 0..0 }
}

pub fn hole_bytes(place: ChunkLocation) -> u64 {
    let hole = punchable_range(place);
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
        for place in &notes {
            extents.entry(place.extent).or_default().push((*place, self.is_dead(*place)?));
        }
        self.flush_index()?;
        for (extent, frames) in extents {
            let dead: Vec<ChunkLocation> =
                frames.iter().filter(|(_, is_dead)| *is_dead).map(|(place, _)| *place).collect();
            let punched_bytes = self.punch(extent, &dead)?;
            self.index.record_punched(extent, frames.iter().map(|(place, _)| *place), punched_bytes)?;
        }
        Ok((notes.len(), notes.len() == STEP_NOTES_MAX))
    }

    /// Verifies that a noted frame exists and is dead. A note may be older than its extent, because the number of the
    /// last extent is reused after a restart.
    fn is_dead(&self, place: ChunkLocation) -> Result<bool> {
        if self.index.record(place.extent).is_none_or(|record| place.end() > record.indexed_through) {
            return Ok(false);
        }
        let mut bytes = [0; FRAME_HEADER_BYTES as usize];
        let is_read = self.files.get(place.extent).is_ok_and(|file| file.read_at(&mut bytes, place.offset).is_ok());
        let at = FramePosition { disk: self.options.disk, extent: place.extent, offset: place.offset };
        match FrameHeader::decode(&bytes, &at).filter(|header| is_read && header.payload_bytes == place.payload_bytes) {
            Some(header) => Ok(!self.index.points_at(header.chunk, place)?),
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
        for place in dead {
            match file.punch_hole(punchable_range(*place)) {
                Ok(()) => punched_bytes += hole_bytes(*place),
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
