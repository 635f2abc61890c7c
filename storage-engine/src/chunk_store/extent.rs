//! Extent: an open, append-only file. This module tracks which bytes are written, which are synced, and the frames in
//! between. `lane` chooses the position of the next frame, and `index` keeps the index entries.
//!
//! Invariant: `synced` only grows after an fdatasync that began after the bytes were written, and after the frames
//! before it were indexed. Nothing counts as synced once the disk is poisoned.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use onggi_types::error::{Error, ErrorKind, Result};
use onggi_types::id::ChunkId;

use crate::chunk_store::Counters;
use crate::chunk_store::index::{ChunkLocation, DurableFrame, Index};
use crate::chunk_store::layout::{
    BLOCK_BYTES, BlockHasher, DiskId, EXTENT_HEADER_BYTES, ExtentId, FRAME_ALIGNMENT, FRAME_HEADER_BYTES, FrameHeader,
    FramePosition, PAYLOAD_BYTES_MAX, block_count, frame_bytes, padding_bytes,
};
use crate::chunk_store::reader::{Caching, ReadFault, Verified, read_range};
use crate::chunk_store::store::lock;
use crate::disk::Poison;
use crate::env::DiskFile;

pub struct Extent {
    pub id: ExtentId,
    pub file: Arc<dyn DiskFile>,
    progress: Mutex<Progress>,
    synced: AtomicU64,
    last_sync_bytes: AtomicU64,
    /// The write-back state that all extents of a hard disk share. `None` on other disks.
    runs: Option<Arc<WriteBackRuns>>,
    /// The offset at which the last write-back run ended.
    written_back: AtomicU64,
    /// Held during an fdatasync and the commit that follows. Only one sync runs at a time, so that frames are committed
    /// in file order. Also held during a run, whose error a concurrent sync would not see.
    sync_lock: Mutex<()>,
    /// Async waiters queue here for `sync_lock`, so that none of them holds a thread.
    pub sync_queue: Arc<tokio::sync::Mutex<()>>,
}

struct Progress {
    written: u64,
    frames: VecDeque<DurableFrame>,
}

/// Write-back for hard disks: long bodies are written in large sequential runs, without a sync. That keeps the disk
/// busy from the start of a body, needs no commit of the file system's journal, and lets a sync of the log proceed
/// after each run.
pub struct WriteBackRuns {
    bytes: u64,
    /// Allows one run at a time on the whole disk. Otherwise the kernel would interleave runs, with a seek for each
    /// piece.
    run_lock: Mutex<()>,
}

impl WriteBackRuns {
    pub fn new(bytes: u64) -> Self {
        Self { bytes, run_lock: Mutex::new(()) }
    }
}

/// Everything that a sync needs besides the extent.
#[derive(Clone, Copy)]
pub struct SyncContext<'a> {
    pub index: &'a Index,
    pub poison: &'a Poison,
    pub counters: &'a Counters,
}

impl Extent {
    /// `file` must contain its header, which need not be durable yet.
    pub fn new(id: ExtentId, file: Arc<dyn DiskFile>, runs: Option<Arc<WriteBackRuns>>) -> Self {
        let progress = Progress { written: EXTENT_HEADER_BYTES, frames: VecDeque::new() };
        Self {
            id,
            file,
            progress: Mutex::new(progress),
            synced: AtomicU64::new(0),
            last_sync_bytes: AtomicU64::new(0),
            runs,
            written_back: AtomicU64::new(0),
            sync_lock: Mutex::new(()),
            sync_queue: Arc::default(),
        }
    }

    /// Records a frame that was written.
    pub fn record_write(&self, frame: DurableFrame) {
        let mut progress = lock(&self.progress);
        assert_eq!(frame.location.offset, progress.written, "frames are written in file order, without gaps");
        progress.written = frame.location.end();
        progress.frames.push_back(frame);
    }

    pub fn written(&self) -> u64 {
        lock(&self.progress).written
    }

    pub fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    /// Returns how many bytes the last sync made durable.
    pub fn last_sync_bytes(&self) -> u64 {
        self.last_sync_bytes.load(Ordering::Relaxed)
    }

    /// Returns the end of the bytes that were handed to the disk, whether or not they are durable.
    pub fn written_back_through(&self) -> u64 {
        self.written_back.load(Ordering::Relaxed).max(self.synced())
    }

    /// Returns whether the bytes before `end` that are only in the page cache are enough for a run.
    pub fn has_run_before(&self, end: u64) -> bool {
        self.runs.as_ref().is_some_and(|runs| self.written_back_through() + runs.bytes <= end)
    }

    /// Writes all complete runs before `end` from the page cache to the disk.
    pub fn write_back(&self, end: u64, poison: &Poison) -> Result<()> {
        let _guard = lock(&self.sync_lock);
        self.write_runs(end, poison)
    }

    fn write_runs(&self, end: u64, poison: &Poison) -> Result<()> {
        let Some(runs) = &self.runs else { return Ok(()) };
        while self.has_run_before(end) {
            // Runs end at aligned offsets, so that no page is written twice.
            let start = self.written_back_through();
            let run_end = (start + 1).next_multiple_of(runs.bytes);
            let _guard = lock(&runs.run_lock);
            poison.check()?;
            let _pending = poison.track_write();
            self.file.write_back(start..run_end).map_err(|source| self.sync_failed(source, poison))?;
            self.written_back.store(run_end, Ordering::Relaxed);
        }
        Ok(())
    }

    fn sync_failed(&self, source: io::Error, poison: &Poison) -> Error {
        poison.set(Error::new(ErrorKind::DiskFailed, format!("sync extent {:016x}", self.id.0)).with_source(source))
    }

    /// Returns after everything before `end` is durable and indexed. One call serves all waiters whose bytes were
    /// written before its fdatasync began. They find the work done when they get their turn.
    pub fn sync_through(&self, end: u64, context: SyncContext<'_>) -> Result<()> {
        let _guard = lock(&self.sync_lock);
        if self.synced() < end {
            self.sync(context)?;
        }
        // The sync of another extent may have failed in the meantime, and nothing is acknowledged after that.
        context.poison.check()
    }

    fn sync(&self, context: SyncContext<'_>) -> Result<()> {
        self.write_runs(self.written(), context.poison)?;
        context.poison.check()?;
        let (frames, through) = {
            let progress = lock(&self.progress);
            (progress.frames.iter().copied().collect::<Vec<_>>(), progress.written)
        };
        let pending = context.poison.track_write();
        let synced = self.file.sync_data();
        drop(pending);
        synced.map_err(|source| self.sync_failed(source, context.poison))?;
        context.counters.syncs.add(1);
        context.index.commit(self.id, &frames, through)?;
        lock(&self.progress).frames.drain(..frames.len());
        self.last_sync_bytes.store(through - self.synced(), Ordering::Relaxed);
        self.synced.store(through, Ordering::Release);
        Ok(())
    }
}

// Frame scan: finds the frames of an extent in file order. Recovery, the garbage collector and the scrubber decide what
// to do with them. After a damaged header, the scan looks for the next intact header at every offset where a frame may
// begin. The checksum of a header covers its position, so a payload that imitates a frame is not mistaken for one.

/// Bytes to read at a time while looking for a header.
const WINDOW_BYTES: u64 = 1 << 20;

pub struct FrameScan {
    file: Arc<dyn DiskFile>,
    disk: DiskId,
    extent: ExtentId,
    position: u64,
    end: u64,
    unreadable_from: Option<u64>,
}

pub struct ScannedFrame {
    pub header: FrameHeader,
    pub location: ChunkLocation,
    /// Bytes before this frame that do not belong to any frame. Empty in an extent without damage.
    pub gap: Range<u64>,
}

impl FrameScan {
    /// `range` must begin at a frame, or at damage.
    pub fn new(file: Arc<dyn DiskFile>, disk: DiskId, extent: ExtentId, range: Range<u64>) -> Self {
        Self { file, disk, extent, position: range.start, end: range.end, unreadable_from: None }
    }

    /// Returns where the next call continues.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the first position that could not be read. A frame may exist there although the scan did not find it.
    pub fn unreadable_from(&self) -> Option<u64> {
        self.unreadable_from
    }

    /// Returns `end`, or the first position that could not be read if that is before it.
    pub fn known_through(&self, end: u64) -> u64 {
        self.unreadable_from.map_or(end, |from| from.min(end))
    }

    /// Returns the next frame. `None` means that there is no complete frame between `position` and the end.
    pub fn next(&mut self) -> Option<ScannedFrame> {
        let start = self.position;
        let mut at = start;
        while at + FRAME_HEADER_BYTES < self.end {
            // Reads only one header at first, which is usually enough.
            let window_bytes = if at == start { FRAME_HEADER_BYTES } else { WINDOW_BYTES.min(self.end - at) };
            let mut window = vec![0; window_bytes as usize];
            self.read_or_skip(&mut window, at);
            if let Some((offset, header)) = self.header_within(&window, at) {
                let location = ChunkLocation { extent: self.extent, offset, payload_bytes: header.payload_bytes };
                self.position = location.end();
                return Some(ScannedFrame { header, location, gap: start..offset });
            }
            // The next window overlaps this one, so that a header across the boundary is found.
            at += (window_bytes - FRAME_HEADER_BYTES).max(FRAME_ALIGNMENT);
        }
        None
    }

    /// Reads and verifies the whole payload.
    pub fn payload(&mut self, frame: &ScannedFrame) -> Verified {
        let payload = read_range(
            &*self.file,
            frame.header.chunk,
            frame.location,
            0..frame.location.payload_bytes,
            Caching::Bypass,
        );
        if let Err(ReadFault::Unreadable(_)) = &payload {
            self.unreadable_from.get_or_insert(frame.location.offset);
        }
        payload
    }

    fn header_within(&self, window: &[u8], window_offset: u64) -> Option<(u64, FrameHeader)> {
        let last = window.len() - FRAME_HEADER_BYTES as usize;
        (0..=last).step_by(FRAME_ALIGNMENT as usize).find_map(|at| {
            let offset = window_offset + at as u64;
            let position = FramePosition { disk: self.disk, extent: self.extent, offset };
            let header = FrameHeader::decode(&window[at..], &position)?;
            (offset + frame_bytes(header.payload_bytes) <= self.end).then_some((offset, header))
        })
    }

    /// Bytes that cannot be read, because of the disk or because the file ends before, are treated like other damage:
    /// there is no frame in them.
    fn read_or_skip(&mut self, window: &mut [u8], at: u64) {
        if self.file.read_at(window, at).is_err() {
            self.unreadable_from.get_or_insert(at);
            window.fill(0);
        }
    }
}

// Frame writer: turns a payload into the slices of one vectored write, without copying it.

const PADDING: [u8; 8] = [0; 8];

/// A payload and its checksums. The header is encoded when the position is known.
pub struct Frame {
    pub header: FrameHeader,
    payload: Vec<Bytes>,
    checksums: Vec<[u8; 4]>,
}

impl Frame {
    pub fn new(chunk: ChunkId, payload: Vec<Bytes>, created_ms: u64) -> Result<Self> {
        let bytes: usize = payload.iter().map(Bytes::len).sum();
        let valid = u32::try_from(bytes).ok().filter(|bytes| (1..=PAYLOAD_BYTES_MAX).contains(bytes));
        let Some(payload_bytes) = valid else {
            return Err(Error::new(ErrorKind::Internal, format!("append a chunk of {bytes} bytes")));
        };
        let hasher = BlockHasher::new(chunk);
        let mut checksums = Vec::with_capacity(block_count(payload_bytes) as usize);
        for_each_block(&payload, |number, pieces| {
            let mut block = hasher.block(number);
            pieces.iter().for_each(|piece| block.update(piece));
            checksums.push(block.finalize().to_le_bytes());
        });
        Ok(Self { header: FrameHeader { chunk, payload_bytes, created_ms }, payload, checksums })
    }

    pub fn write(&self, file: &dyn DiskFile, position: &FramePosition) -> io::Result<()> {
        let header = self.header.encode(position);
        let mut slices = Vec::with_capacity(self.payload.len() + 2 * self.checksums.len() + 2);
        slices.push(IoSlice::new(&header));
        for_each_block(&self.payload, |number, pieces| {
            slices.extend(pieces.iter().map(|piece| IoSlice::new(piece)));
            slices.push(IoSlice::new(&self.checksums[number as usize]));
        });
        slices.push(IoSlice::new(&PADDING[..padding_bytes(self.header.payload_bytes)]));
        file.write_at(&slices, position.offset)
    }
}

/// Calls `visit` with the pieces of each block in turn, however the payload is divided.
fn for_each_block<'a>(payload: &'a [Bytes], mut visit: impl FnMut(u32, &[&'a [u8]])) {
    let mut number = 0;
    let mut pieces: Vec<&[u8]> = Vec::new();
    let mut remaining = BLOCK_BYTES as usize;
    for bytes in payload {
        let mut rest: &[u8] = bytes;
        while !rest.is_empty() {
            let (piece, after) = rest.split_at(rest.len().min(remaining));
            pieces.push(piece);
            remaining -= piece.len();
            rest = after;
            if remaining == 0 {
                visit(number, &pieces);
                number += 1;
                pieces.clear();
                remaining = BLOCK_BYTES as usize;
            }
        }
    }
    if !pieces.is_empty() {
        visit(number, &pieces);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_types::id::{BlobId, OwnerKey};

    use crate::chunk_store::extent::Frame;

    #[test]
    fn checksums_do_not_depend_on_how_the_payload_is_cut() {
        let chunk = BlobId::new(OwnerKey(1), 2, 3).chunk(0);
        let payload: Vec<u8> = (0..200_000_u32).map(|n| (n % 251) as u8).collect();
        let whole = Frame::new(chunk, vec![Bytes::from(payload.clone())], 1).expect("frame").checksums;
        assert_eq!(whole.len(), 4);
        for piece_bytes in [1000, 65_535, 65_536, 65_537, 131_072] {
            let pieces = payload.chunks(piece_bytes).map(Bytes::copy_from_slice).collect();
            assert_eq!(Frame::new(chunk, pieces, 1).expect("frame").checksums, whole, "{piece_bytes}");
        }
    }

    #[test]
    fn an_empty_or_huge_chunk_is_refused() {
        let chunk = BlobId::new(OwnerKey(1), 2, 3).chunk(0);
        assert!(Frame::new(chunk, vec![Bytes::new()], 1).is_err());
        assert!(Frame::new(chunk, vec![Bytes::from(vec![0; 32 << 20]); 3], 1).is_err());
    }
}
