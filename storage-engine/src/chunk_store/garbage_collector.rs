//! Garbage collector: frees the space of dead chunks (docs/internals/space.md).
//! It removes extents without live chunks, has holes punched for large dead frames (`holes`), and compacts extents for
//! the rest: it copies their live chunks, from the tail on if the disk has no space for all of them.
//! Invariants: a copy is durable before the index points at it. A file is removed or cut only after an index that does
//! not point there was flushed, so that the index finds every live chunk after any crash. An extent with a chunk that
//! could not be copied intact is left alone.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use onggi_types::error::{Context, Result};
use onggi_types::id::ChunkId;

use super::holes::hole_bytes;
use super::index::Origin;
use super::lane::Appended;
use super::layout::{EXTENT_HEADER_BYTES, ExtentId, FRAME_ALIGNMENT};
use super::reader::{Caching, Verified, read_range};
use super::store::Store;
use crate::chunk_store::extent::{Frame, FrameScan};
use crate::chunk_store::index::{ChunkLocation, ExtentRecord};
use crate::disk::tolerated_garbage;
use crate::env::{DiskFile, OpenMode};

/// Bytes to process between two syncs. Enough to be worth a sync, and few enough to keep the rate limit smooth.
const STEP_BYTES_MAX: u64 = 8 << 20;

/// An extent is not compacted to free less than 1/N of its live bytes, however full the disk is.
const MIN_GAIN_DIVISOR: u64 = 100;

/// An extent is compacted if at most 1/N of it is live, so that sparse files do not pile up.
const SPARSE_DIVISOR: u64 = 8;

pub struct GarbageCollector {
    store: Arc<Store>,
    compaction: Option<ExtentCompaction>,
    /// Extents with chunks that cannot be copied. They are tried again after a restart.
    damaged: BTreeSet<ExtentId>,
    /// Whether to punch holes for dead frames now, however few there are. Set at startup, when they have not been
    /// counted.
    is_punching: bool,
    /// Whether the last step punched holes.
    has_punched: bool,
}

/// The extent that is being emptied, from `start` to its end.
struct ExtentCompaction {
    extent: ExtentId,
    start: u64,
    scan: FrameScan,
    file: Arc<dyn DiskFile>,
    /// Bytes of holes in the dead frames that were scanned so far.
    hole_bytes: u64,
    has_damage: bool,
    pace: Pace,
}

/// How fast compaction should run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    Usual,
    /// Garbage grows faster than it is collected.
    Behind,
    /// The garbage exceeds the free space that is left for objects.
    Urgent,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GarbageStep {
    /// Nothing to do until more chunks die.
    Idle,
    /// Copied this many bytes of live chunks.
    Moved {
        bytes: u64,
        pace: Pace,
    },
    Punched {
        has_more: bool,
    },
    Removed {
        extents: u64,
    },
}

/// Sums over all extents.
struct Totals {
    live_bytes: u64,
    noted_bytes: u64,
    waste_bytes: u64,
    /// Free space beyond the reserve.
    available_bytes: u64,
    /// The amount of garbage that is not worth collecting.
    tolerated_bytes: u64,
}

impl Totals {
    fn pace(&self) -> Pace {
        match self.waste_bytes {
            waste if waste > self.available_bytes => Pace::Urgent,
            waste if waste > self.live_bytes / 8 => Pace::Behind,
            _ => Pace::Usual,
        }
    }
}

impl GarbageCollector {
    pub fn new(store: Arc<Store>) -> Self {
        Self { store, compaction: None, damaged: BTreeSet::new(), is_punching: true, has_punched: false }
    }

    /// Makes the next steps punch holes even for few dead frames. Otherwise punching waits for more of them, so that
    /// they share a flush.
    pub fn punch_all(&mut self) {
        self.is_punching |= self.store.index.records().iter().any(|(_, record)| record.noted_bytes > 0);
    }

    /// Does a limited amount of work. Blocks.
    pub fn step(&mut self) -> Result<GarbageStep> {
        self.store.poison.check()?;
        if let Some(compaction) = self.compaction.take() {
            return self.compact_step(compaction);
        }
        let extents = self.remove_dead()?;
        if extents > 0 {
            return Ok(GarbageStep::Removed { extents });
        }
        let totals = self.totals()?;
        // Holes and compaction take turns, so that steady deletes do not starve either.
        let has_punched = std::mem::take(&mut self.has_punched);
        if self.is_punching || !has_punched && totals.noted_bytes > totals.tolerated_bytes / 2 {
            let (notes, has_more) = self.store.punch_batch()?;
            self.is_punching = has_more;
            if notes > 0 {
                self.has_punched = true;
                return Ok(GarbageStep::Punched { has_more });
            }
        }
        let Some(extent) = self.choose_extent(&totals)? else { return Ok(GarbageStep::Idle) };
        let no_progress = GarbageStep::Moved { bytes: 0, pace: totals.pace() };
        let Some(record) = self.store.index.record(extent).filter(|record| record.live_chunks > 0) else {
            return Ok(no_progress);
        };
        match self.store.files.get(extent) {
            Ok(file) => self.compact_step(self.begin_compaction(extent, record, file, &totals)?),
            // The file may be missing, for example. The other extents must not wait for it.
            Err(error) => {
                tracing::warn!(?extent, %error, "could not open an extent for garbage collection");
                self.damaged.insert(extent);
                Ok(no_progress)
            }
        }
    }

    fn remove_dead(&self) -> Result<u64> {
        let records = self.store.index.records().into_iter();
        let dead: Vec<ExtentId> =
            records.filter(|(_, record)| record.sealed && record.live_chunks == 0).map(|(id, _)| id).collect();
        if dead.is_empty() {
            return Ok(0);
        }
        // Without this flush, a crash could bring back an older state of the index that still needs these files.
        self.store.flush_index()?;
        for extent in &dead {
            // Truncate first: a removed file keeps its space while it is open, for example for an upload whose client
            // has stalled.
            if let Ok(file) = self.store.environment.fs.open(&self.store.files.path(*extent), OpenMode::ReadWrite) {
                file.truncate(EXTENT_HEADER_BYTES).context("cut a dead extent")?;
            }
            self.store.remove_extent_file(*extent)?;
            self.store.index.forget(*extent)?;
            self.store.counters.extents_removed.add(1);
        }
        Ok(dead.len() as u64)
    }

    fn totals(&self) -> Result<Totals> {
        let records = self.store.index.records();
        let options = &self.store.options;
        let sum = |field: fn(&ExtentRecord) -> u64| records.iter().map(|(_, record)| field(record)).sum::<u64>();
        let live_bytes = sum(|record| record.live_bytes);
        let noted_bytes = sum(|record| record.noted_bytes);
        let intact = records.iter().filter(|(id, _)| !self.damaged.contains(id));
        let waste_bytes = intact.map(|(_, record)| record.waste_bytes()).sum();
        let available_bytes = self.store.free_bytes()?.saturating_sub(options.reserve_bytes);
        let tolerated_bytes = tolerated_garbage(live_bytes, options.preallocation_bytes / 4, available_bytes);
        Ok(Totals { live_bytes, noted_bytes, waste_bytes, available_bytes, tolerated_bytes })
    }

    /// Returns the extent whose compaction frees most for each byte that is copied, if that is worth it, and seals it.
    fn choose_extent(&self, totals: &Totals) -> Result<Option<ExtentId>> {
        let options = &self.store.options;
        let open = self.store.open_extents();
        let is_needed = totals.waste_bytes > totals.tolerated_bytes;
        let is_worth_it = |(id, record): &(ExtentId, ExtentRecord)| {
            let waste = record.waste_bytes();
            let live = record.live_bytes;
            let is_mostly_dead = waste > 0 && waste * 100 >= (waste + live) * options.garbage_percent_min;
            let is_cheap = if record.sealed {
                is_mostly_dead || live * SPARSE_DIVISOR <= record.frames_bytes()
            } else {
                is_mostly_dead && record.frames_bytes() >= options.preallocation_bytes
            };
            // An extent whose end could not be read at the start is neither open nor sealed.
            (record.sealed || open.contains(id))
                && !self.damaged.contains(id)
                && (is_cheap || is_needed && waste > live / MIN_GAIN_DIVISOR)
        };
        let gain = |record: &ExtentRecord| (u128::from(record.waste_bytes()) << 32) / u128::from(record.live_bytes + 1);
        let best = self.store.index.records().into_iter().filter(is_worth_it).max_by_key(|(_, record)| gain(record));
        let Some((extent, _)) = best else { return Ok(None) };
        self.store.seal_lanes(|open| open == extent)?;
        Ok(Some(extent))
    }

    /// Starts compacting the whole extent if the disk has plenty of space for its live chunks, and otherwise as much of
    /// its tail as fits.
    fn begin_compaction(
        &self,
        extent: ExtentId,
        record: ExtentRecord,
        file: Arc<dyn DiskFile>,
        totals: &Totals,
    ) -> Result<ExtentCompaction> {
        let options = &self.store.options;
        let end = record.indexed_through;
        let usable_bytes = self.store.free_bytes()?.saturating_sub(options.reserve_bytes / 2);
        let budget = (options.reserve_bytes / 8).max(totals.available_bytes / 4).min(usable_bytes / 2);
        let scan_from = |start| FrameScan::new(file.clone(), options.disk, extent, start..end);
        let mut tail_bytes = if record.live_bytes <= budget { u64::MAX } else { budget.max(FRAME_ALIGNMENT) };
        let start = loop {
            let from = end.saturating_sub(tail_bytes) / FRAME_ALIGNMENT * FRAME_ALIGNMENT;
            if from <= EXTENT_HEADER_BYTES {
                break EXTENT_HEADER_BYTES;
            }
            match scan_from(from).next() {
                Some(frame) => break frame.location.offset,
                // No frame begins in this tail, because the last frame is longer.
                None => tail_bytes *= 2,
            }
        };
        let scan = scan_from(start);
        Ok(ExtentCompaction { extent, start, scan, file, hole_bytes: 0, has_damage: false, pace: totals.pace() })
    }

    fn compact_step(&mut self, mut compaction: ExtentCompaction) -> Result<GarbageStep> {
        let begin = compaction.scan.position();
        let moved_before = self.store.counters.garbage_moved_bytes.get();
        let mut copies = Vec::new();
        let mut ended = false;
        while !ended && compaction.scan.position() - begin < STEP_BYTES_MAX {
            let before = compaction.scan.position();
            let gap = match compaction.scan.next() {
                Some(frame) if self.store.index.points_at(frame.header.chunk, frame.location)? => {
                    let header = &frame.header;
                    let payload = compaction.scan.payload(&frame);
                    compaction.has_damage |=
                        !self.copy(header.chunk, frame.location, header.created_ms, payload, &mut copies)?;
                    frame.gap
                }
                Some(frame) => {
                    compaction.hole_bytes += hole_bytes(frame.location);
                    frame.gap
                }
                None => {
                    ended = true;
                    before..u64::MAX
                }
            };
            self.copy_from_gap(&mut compaction, gap, &mut copies)?;
        }
        self.store.sync(&copies)?;
        let bytes = self.store.counters.garbage_moved_bytes.get() - moved_before;
        let step = GarbageStep::Moved { bytes, pace: compaction.pace };
        if ended {
            self.finish_compaction(&compaction)?
        } else {
            self.compaction = Some(compaction);
        }
        Ok(step)
    }

    /// Cuts off a tail that was emptied. A whole extent is removed by the next step.
    fn finish_compaction(&mut self, compaction: &ExtentCompaction) -> Result<()> {
        let is_whole = compaction.start == EXTENT_HEADER_BYTES;
        let has_live = self.store.index.record(compaction.extent).is_some_and(|record| record.live_chunks > 0);
        if has_live && (is_whole || compaction.has_damage) {
            tracing::warn!(extent = ?compaction.extent, "an extent is kept, because it has chunks that cannot be copied");
            self.damaged.insert(compaction.extent);
        } else if has_live {
            self.store.flush_index()?;
            let path = self.store.files.path(compaction.extent);
            let file = self.store.environment.fs.open(&path, OpenMode::ReadWrite).context("open extent")?;
            file.truncate(compaction.start).context("cut the tail of an extent")?;
            // Sync before updating the record. Otherwise a crash could leave a tail that no record counts.
            self.store.sync_size(&*file)?;
            self.store.index.shorten(compaction.extent, compaction.start, compaction.hole_bytes)?;
        }
        Ok(())
    }

    /// Copies chunks whose frame header is damaged. The index still knows their position, and their blocks have their
    /// own checksums.
    fn copy_from_gap(
        &self,
        compaction: &mut ExtentCompaction,
        gap: Range<u64>,
        copies: &mut Vec<Appended>,
    ) -> Result<()> {
        let record = self.store.index.record(compaction.extent);
        if gap.is_empty() || record.is_none_or(|record| gap.start >= record.indexed_through) {
            return Ok(());
        }
        for (chunk, location) in self.store.index.chunks_within(compaction.extent, gap)? {
            let payload = read_range(&*compaction.file, chunk, location, 0..location.payload_bytes, Caching::Bypass);
            compaction.has_damage |= !self.copy(chunk, location, chunk.blob().created_ms(), payload, copies)?;
        }
        Ok(())
    }

    /// Appends a copy of the chunk, or quarantines the chunk if it is damaged. Returns whether it was intact.
    fn copy(
        &self,
        chunk: ChunkId,
        location: ChunkLocation,
        created_ms: u64,
        payload: Verified,
        copies: &mut Vec<Appended>,
    ) -> Result<bool> {
        match payload {
            Ok(payload) => {
                let bytes = payload.len() as u64;
                let frame = Frame::new(chunk, vec![payload], created_ms)?;
                copies.push(self.store.append_moved(&frame, Origin::Moved { from: location })?);
                self.store.counters.garbage_moved_bytes.add(bytes);
                Ok(true)
            }
            Err(fault) => {
                self.store.quarantine.add(chunk, fault.to_string());
                Ok(false)
            }
        }
    }
}
