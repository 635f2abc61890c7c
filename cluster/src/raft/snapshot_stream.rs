//! Produces a streamed snapshot, whose rows travel as table files of the database. The tables are built in memory, for
//! several slices of the keys at once. All functions block.
//!
//! ```text
//! stream = magic ‖ header ‖ records about the group itself ‖ the pieces of all slices, interleaved ‖ end
//! piece  = block (table bytes), or block (table) after the last bytes of a table
//! ```
//!
//! Invariant: the slices cover all keys, and no two tables overlap.

use std::collections::VecDeque;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use onggi_storage_engine::metadata_store::MetadataSnapshot;
use onggi_storage_engine::rocks::{self, ColumnFamily, TableWriter};
use onggi_types::error::Result;
use onggi_types::format::Level;

use super::snapshot::GroupState;
use super::snapshot_file::{BlockKind, SnapshotEncoder, StagedTable, format_level, push_block};
use crate::metadata::key::GroupSpace;
use crate::metadata::view::KeyRange;

/// A state is streamed if it takes this many bytes on the disk. A smaller one would give the receiver tiny tables.
const STREAM_BYTES_MIN: u64 = 32 << 20;
/// The keys of a column family are not cut into slices smaller than this.
const SLICE_BYTES_MIN: u64 = STREAM_BYTES_MIN / 2;
/// The most slices of one stream. Each keeps a processor core busy.
pub const SLICES_MAX: usize = 4;
/// A table is finished once it has this size, which is that of the tables that RocksDB writes itself.
const TABLE_BYTES: u64 = 64 << 20;
/// A table grows by this many bytes for each piece. A piece may have twice as many, because RocksDB buffers its writes.
const PIECE_BYTES: u64 = 1 << 20;
/// The longest boundary between two slices. Keys that share a longer prefix stay in one slice.
const BOUNDARY_BYTES_MAX: usize = 128;

pub struct SnapshotStream {
    /// About how many bytes the state takes on a disk.
    pub stored_bytes: u64,
    /// The first pieces. The records about the group itself stay out of the tables, because their keys are far from the
    /// others, and the install needs the group's range before it ingests anything.
    pub head: SnapshotEncoder,
    pub slices: Vec<SliceEncoder>,
}

impl SnapshotStream {
    /// Returns `None` if the state is to be sent as a file.
    pub fn plan(state: &Arc<GroupState>) -> Result<Option<Self>> {
        let stored_bytes: u64 = table_ranges(state)?.iter().map(|(_, _, bytes)| bytes).sum();
        if stored_bytes < STREAM_BYTES_MIN || format_level(state)? < Level(4) {
            return Ok(None);
        }
        if let Err(error) = TableWriter::create(ColumnFamily::Metadata) {
            tracing::warn!(%error, "cannot build tables in memory, so a large snapshot is sent as rows");
            return Ok(None);
        }
        // A hard disk would seek between the slices.
        let slices = if state.view.is_rotational() { 1 } else { available_parallelism().map_or(1, NonZero::get) };
        Self::new(state, slices.min(SLICES_MAX)).map(Some)
    }

    pub fn new(state: &Arc<GroupState>, slice_count: usize) -> Result<Self> {
        let new_slice = |position: usize| SliceEncoder {
            state: state.clone(),
            ranges: VecDeque::new(),
            next_table: (position as u64) << 32,
            open: None,
            pairs: 0,
        };
        let mut slices: Vec<SliceEncoder> = (0..slice_count).map(new_slice).collect();
        let mut stored_bytes = 0;
        for (family, range, bytes) in table_ranges(state)? {
            stored_bytes += bytes;
            let parts = (bytes / SLICE_BYTES_MIN).clamp(1, slice_count as u64);
            let mut from = range.from.clone();
            for (part, slice) in (1..=parts).zip(&mut slices) {
                let to = if part == parts {
                    range.to.clone()
                } else {
                    key_at_bytes(&state.view, family, &range, bytes / parts * part)
                        .clamp(from.clone(), range.to.clone())
                };
                slice.ranges.push_back((family, rocks::KeyRange::new(std::mem::replace(&mut from, to.clone()), to)));
            }
        }
        Ok(Self { stored_bytes, head: SnapshotEncoder::stream_head(state.clone())?, slices })
    }
}

/// Returns the key ranges that travel in tables, each with an estimate of its bytes on the disk.
fn table_ranges(state: &GroupState) -> Result<Vec<(ColumnFamily, KeyRange, u64)>> {
    let keys = state.keys.state_keys(&state.view)?;
    let own = GroupSpace(state.keys.group()).all();
    let records = keys.records.into_iter().filter(|range| *range != own).map(|range| (ColumnFamily::Metadata, range));
    let payloads = keys.payloads.into_iter().map(|range| (ColumnFamily::InlinePayload, range));
    let with_bytes = |(family, range): (ColumnFamily, KeyRange)| {
        let bytes = state.view.stored_bytes(family, &range.from, &range.to);
        (family, range, bytes)
    };
    Ok(records.chain(payloads).map(with_bytes).collect())
}

/// Returns a key below which the range has about `bytes` on the disk. It is found byte by byte, from estimates that read
/// only the indexes of the tables.
fn key_at_bytes(view: &MetadataSnapshot, family: ColumnFamily, range: &KeyRange, bytes: u64) -> Vec<u8> {
    let bytes_below = |key: &[u8]| match key {
        _ if key <= range.from.as_slice() => 0,
        _ if key >= range.to.as_slice() => u64::MAX,
        _ => view.stored_bytes(family, &range.from, key),
    };
    let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
    let mut key = Vec::new();
    while key.len() < BOUNDARY_BYTES_MAX && bytes_below(&key) < bytes - bytes / 64 {
        let fitting = all_bytes.partition_point(|byte| bytes_below(&[key.as_slice(), &[*byte]].concat()) <= bytes);
        key.push(all_bytes[fitting.saturating_sub(1)]);
    }
    key
}

/// Produces the tables of one slice, piece by piece.
pub struct SliceEncoder {
    state: Arc<GroupState>,
    /// What is left to read.
    ranges: VecDeque<(ColumnFamily, rocks::KeyRange)>,
    /// Within a column family, the numbers of the tables of all slices are in the order of their keys.
    next_table: u64,
    open: Option<OpenTable>,
    pairs: u64,
}

struct OpenTable {
    table: StagedTable,
    writer: TableWriter,
    is_finished: bool,
}

impl SliceEncoder {
    /// Returns the number of pairs that were read so far.
    pub fn pairs(&self) -> u64 {
        self.pairs
    }

    /// Returns the next block, or `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Vec<u8>>> {
        let mut piece = Vec::new();
        loop {
            if let Some(OpenTable { table, writer, .. }) = &mut self.open {
                let bytes = writer.take(2 * PIECE_BYTES)?;
                if !bytes.is_empty() {
                    table.bytes += bytes.len() as u64;
                    push_block(&mut piece, BlockKind::TableBytes, &[&table.number.to_be_bytes(), &bytes[..]].concat());
                    return Ok(Some(piece));
                }
            }
            if let Some(open) = self.open.take_if(|open| open.is_finished) {
                push_block(&mut piece, BlockKind::Table, &open.table.encode());
                return Ok(Some(piece));
            }
            let Some((family, range)) = self.ranges.pop_front() else { return Ok(None) };
            let rest = self.add_rows(family, &range)?;
            if let Some(open) = &mut self.open
                && (rest.is_none() || open.writer.bytes() >= TABLE_BYTES)
            {
                open.writer.finish()?;
                open.is_finished = true;
            }
            if let Some(from) = rest {
                self.ranges.push_front((family, rocks::KeyRange { from, to: range.to }));
            }
        }
    }

    /// Adds rows for one piece to the open table, or to a new one. Returns the next key, unless the range has ended. The
    /// scan is not kept for the next piece, because it would keep the database from deleting compacted files.
    fn add_rows(&mut self, family: ColumnFamily, range: &rocks::KeyRange) -> Result<Option<Vec<u8>>> {
        let view = &self.state.view;
        let mut scan =
            if family == ColumnFamily::InlinePayload { view.scan_inline(range) } else { view.scan_past_cache(range) };
        let limit = self.open.as_ref().map_or(0, |open| open.writer.bytes()) + PIECE_BYTES;
        while let Some((key, value)) = scan.next_entry()? {
            let open = match &mut self.open {
                Some(open) => open,
                none => {
                    let table = StagedTable { family, transfer: 0, number: self.next_table, bytes: 0, pairs: 0 };
                    self.next_table += 1;
                    none.insert(OpenTable { table, writer: TableWriter::create(family)?, is_finished: false })
                }
            };
            if open.writer.bytes() >= limit {
                return Ok(Some(key.to_vec()));
            }
            open.writer.put(key, value)?;
            open.table.pairs += 1;
            self.pairs += 1;
        }
        Ok(None)
    }
}
