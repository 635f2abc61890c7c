//! Scrubber: reads and verifies the database, and then every frame of every extent, in limited steps. After a restart,
//! it continues at the extent where it stopped. Damaged chunks are put on the quarantine list, and the caller repairs
//! them.

use std::ops::Range;
use std::sync::Arc;

use onggi_types::error::{ErrorKind, Result};
use onggi_types::format::{Decoder, Encoder, Record};
use onggi_types::id::ChunkId;

use super::layout::{EXTENT_HEADER_BYTES, ExtentId};
use super::reader::{Caching, Verified, read_range};
use super::store::Store;
use crate::chunk_store::ScrubStatus;
use crate::chunk_store::extent::FrameScan;
use crate::chunk_store::index::{ChunkLocation, scrub_key};
use crate::env::DiskFile;
use crate::rocks::{Rocks, Verification};

/// Bytes to read in one step.
const STEP_BYTES_MAX: u64 = 8 << 20;

pub struct Scrubber {
    store: Arc<Store>,
    position: ScrubPosition,
    rocks: Option<Rocks>,
    /// Set while the database is being read.
    verification: Option<Verification>,
}

/// The progress of a scrub. It is stored in the index after every step, so that a scrub continues there after a
/// restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScrubPosition {
    pub running: bool,
    /// When the scrub started. Before the first scrub of a hard disk, this is when the disk was new.
    pub started_ms: u64,
    pub finished_ms: u64,
    extent: u64,
    offset: u64,
    /// Extents after this one were created after the scrub began.
    extent_last: u64,
    bytes: u64,
    errors: u64,
    extents_done: u64,
    extents_total: u64,
}

impl ScrubPosition {
    /// Returns the time from which the interval to the next scrub counts.
    pub fn idle_since_ms(&self) -> u64 {
        if self.finished_ms == 0 { self.started_ms } else { self.finished_ms }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScrubStep {
    Finished,
    Read { bytes: u64 },
}

impl Scrubber {
    /// Loads the stored position, so that an interrupted scrub continues.
    pub fn open(store: Arc<Store>) -> Result<Self> {
        let stored = store.index.get_raw(&scrub_key())?;
        let is_new = stored.is_none() && store.index.records().is_empty();
        let position = stored.map(|bytes| ScrubPosition::from_bytes(&bytes)).transpose()?.unwrap_or_default();
        let mut scrubber = Self { store, position, rocks: None, verification: None };
        // A scrub right away would only slow down the first uploads, or the rebuild.
        if is_new && scrubber.store.options.is_rotational {
            scrubber.position.started_ms = scrubber.store.environment.clock.unix_ms();
            scrubber.save()?;
        }
        scrubber.publish();
        Ok(scrubber)
    }

    pub fn with_database(self, rocks: Rocks) -> Self {
        let is_before_extents = self.position.running && self.position.extent == 0;
        let verification = is_before_extents.then(|| Verification::new(rocks.clone()));
        Self { rocks: Some(rocks), verification, ..self }
    }

    pub fn position(&self) -> ScrubPosition {
        self.position
    }

    /// Begins a scrub of all current extents. A scrub in progress is dropped.
    pub fn begin(&mut self) -> Result<()> {
        self.store.find_removed_extents()?;
        let records = self.store.index.records();
        self.position = ScrubPosition {
            running: true,
            started_ms: self.store.environment.clock.unix_ms(),
            extents_total: records.len() as u64,
            extent_last: records.last().map_or(0, |(extent, _)| extent.0),
            offset: EXTENT_HEADER_BYTES,
            ..self.position
        };
        (self.position.extent, self.position.bytes, self.position.errors, self.position.extents_done) = (0, 0, 0, 0);
        self.verification = self.rocks.clone().map(Verification::new);
        self.save()
    }

    /// Does a limited amount of work. Blocks.
    pub fn step(&mut self) -> Result<ScrubStep> {
        if let Some(bytes) = self.scrub_database()? {
            self.position.bytes += bytes;
            self.publish();
            return Ok(ScrubStep::Read { bytes });
        }
        let Some((extent, end)) = self.current_extent() else {
            self.position.running = false;
            self.position.finished_ms = self.store.environment.clock.unix_ms();
            self.save()?;
            return Ok(ScrubStep::Finished);
        };
        let bytes = match self.store.files.get(extent) {
            Ok(file) if !self.store.index.is_lost(extent) => self.scrub_some(extent, file, end)?,
            Err(error) if error.kind != ErrorKind::NotFound => return self.store.check_access(extent).and(Err(error)),
            _ => {
                self.position.errors += self.store.note_missing(extent);
                self.next_extent(extent);
                0
            }
        };
        self.position.bytes += bytes;
        self.save()?;
        Ok(ScrubStep::Read { bytes })
    }

    /// Verifies the next part of the database. Returns the bytes read, or `None` when the database is done. The first
    /// damage ends the verification, because the database is replaced as a whole.
    fn scrub_database(&mut self) -> Result<Option<u64>> {
        let Some(verification) = &mut self.verification else { return Ok(None) };
        match verification.step(STEP_BYTES_MAX) {
            Ok(Some(bytes)) => return Ok(Some(bytes)),
            // Only a restart reads the write-ahead log. A flush replaces it from memory, whatever has happened to it.
            Ok(None) => match self.store.flush_index() {
                Err(error) if error.kind == ErrorKind::Exhausted => return Err(error),
                // `disk::Health` reports a disk that is full or has failed.
                Ok(()) | Err(_) => {}
            },
            Err(error) if error.kind == ErrorKind::Exhausted => return Err(error),
            Err(_) => self.position.errors += 1,
        }
        self.verification = None;
        Ok(None)
    }

    fn current_extent(&mut self) -> Option<(ExtentId, u64)> {
        if !self.position.running {
            return None;
        }
        let wanted = self.position.extent..=self.position.extent_last;
        let records = self.store.index.records();
        let (extent, record) = records.into_iter().find(|(extent, _)| wanted.contains(&extent.0))?;
        if extent.0 != self.position.extent {
            (self.position.extent, self.position.offset) = (extent.0, EXTENT_HEADER_BYTES);
        }
        Some((extent, record.indexed_through))
    }

    fn scrub_some(&mut self, extent: ExtentId, file: Arc<dyn DiskFile>, end: u64) -> Result<u64> {
        let begin = self.position.offset.min(end);
        let mut scan = FrameScan::new(file.clone(), self.store.options.disk, extent, begin..end);
        while scan.position() - begin < STEP_BYTES_MAX {
            let before = scan.position();
            let Some(frame) = scan.next() else {
                self.scrub_gap(extent, &*file, before..end)?;
                self.next_extent(extent);
                return Ok(end - begin);
            };
            self.scrub_gap(extent, &*file, frame.gap.clone())?;
            self.record_result(frame.header.chunk, frame.location, scan.payload(&frame))?;
        }
        self.position.offset = scan.position();
        Ok(scan.position() - begin)
    }

    /// Verifies the chunks that the index has in a gap. A damaged header hides a frame from the scan, but not from the
    /// index.
    fn scrub_gap(&mut self, extent: ExtentId, file: &dyn DiskFile, gap: Range<u64>) -> Result<()> {
        if gap.is_empty() {
            return Ok(());
        }
        for (chunk, location) in self.store.index.chunks_within(extent, gap)? {
            tracing::warn!(?chunk, place = ?location, "the frame header of a chunk is damaged");
            self.position.errors += 1;
            self.record_result(
                chunk,
                location,
                read_range(file, chunk, location, 0..location.payload_bytes, Caching::Bypass),
            )?;
        }
        Ok(())
    }

    fn record_result(&mut self, chunk: ChunkId, location: ChunkLocation, verified: Verified) -> Result<()> {
        // Damage in a dead frame does not matter.
        if !self.store.index.points_at(chunk, location)? {
            return Ok(());
        }
        match verified {
            Ok(_) => self.store.quarantine.remove(chunk),
            Err(fault) => {
                self.position.errors += 1;
                self.store.quarantine.add(chunk, fault.to_string());
            }
        }
        Ok(())
    }

    fn next_extent(&mut self, done: ExtentId) {
        self.position.extents_done += 1;
        (self.position.extent, self.position.offset) = (done.0 + 1, EXTENT_HEADER_BYTES);
    }

    fn save(&self) -> Result<()> {
        self.publish();
        self.store.quarantine.save(&self.store.index)?;
        self.store.index.put_raw(scrub_key(), self.position.to_bytes())
    }

    fn publish(&self) {
        let position = &self.position;
        self.store.set_scrub_status(ScrubStatus {
            running: position.running,
            started_ms: if position.running || position.finished_ms > 0 { position.started_ms } else { 0 },
            finished_ms: position.finished_ms,
            extents_done: position.extents_done,
            extents_total: position.extents_total,
            bytes: position.bytes,
            errors: position.errors,
        });
    }
}

impl Record for ScrubPosition {
    const NAME: &'static str = "scrub position";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.bool(self.running).varint(self.started_ms).varint(self.finished_ms);
        encoder.varint(self.extent).varint(self.offset).varint(self.extent_last);
        encoder.varint(self.bytes).varint(self.errors).varint(self.extents_done).varint(self.extents_total);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self {
            running: decoder.bool()?,
            started_ms: decoder.varint()?,
            finished_ms: decoder.varint()?,
            extent: decoder.varint()?,
            offset: decoder.varint()?,
            extent_last: decoder.varint()?,
            bytes: decoder.varint()?,
            errors: decoder.varint()?,
            extents_done: decoder.varint()?,
            extents_total: decoder.varint()?,
        })
    }
}
