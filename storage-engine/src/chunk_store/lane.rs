//! Lane: a writer with one open extent at a time, which appends frames in file order. It preallocates space, seals its
//! extent and begins the next one. `extent` tracks durability, and `index` keeps the index entries.
//!
//! Invariant: after an error that may have left bytes after the last frame, nothing more is appended to that extent.

use std::io;
use std::sync::Arc;

use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::id::ChunkId;

use super::extent::Extent;
use super::index::{DurableFrame, Origin};
use super::layout::{EXTENT_HEADER_BYTES, ExtentHeader, ExtentId, FramePosition, frame_bytes};
use super::store::Store;
use crate::chunk_store::extent::Frame;
use crate::chunk_store::index::ChunkLocation;
use crate::env::OpenMode;

/// A lane preallocates at most 1/N of the stored bytes and of the free space. Other lanes cannot use that space, so
/// with more a disk would refuse bodies although it has space.
const PREALLOCATION_DIVISOR: u64 = 64;

/// How many bytes of zeros are written at a time ahead of the frames while syncs are short.
const ZEROS_BYTES: u64 = 4 << 20;

/// The largest sync for which zeros are written ahead. With longer syncs, a hard disk needs about as long for the zeros
/// as for the seeks that they save.
const SHORT_SYNC_BYTES_MAX: u64 = 1 << 20;

pub struct Lane {
    open: Option<OpenExtent>,
    /// Free space that writes of this lane must leave on the disk.
    reserve_bytes: u64,
}

struct OpenExtent {
    extent: Arc<Extent>,
    allocated: u64,
    /// End of the zeros that were written ahead of the frames. `None`: they would save nothing on this disk.
    zeroed: Option<u64>,
}

/// A written chunk. `sync` makes it durable.
#[derive(Clone)]
pub struct Appended {
    pub(super) extent: Arc<Extent>,
    pub(super) end: u64,
    chunk: ChunkId,
}

impl Appended {
    pub(super) fn is_synced(&self) -> bool {
        self.extent.synced() >= self.end
    }

    /// Unsynced bytes of the extent, up to and including this chunk.
    pub(super) fn unsynced_bytes(&self) -> u64 {
        self.end.saturating_sub(self.extent.synced())
    }

    pub fn chunk(&self) -> ChunkId {
        self.chunk
    }

    /// Returns the extent of the chunk. Chunks of one extent become durable with one fdatasync.
    pub fn extent(&self) -> ExtentId {
        self.extent.id
    }
}

impl Lane {
    pub fn new(reserve_bytes: u64) -> Self {
        Self { open: None, reserve_bytes }
    }

    pub fn extent(&self) -> Option<ExtentId> {
        self.open.as_ref().map(|open| open.extent.id)
    }

    pub fn append(&mut self, store: &Store, frame: &Frame, origin: Origin) -> Result<Appended> {
        store.poison.check()?;
        let bytes = frame_bytes(frame.header.payload_bytes);
        if self.open.as_ref().is_some_and(|open| open.is_too_full_for(bytes, store.options.extent_bytes_max)) {
            self.seal(store)?;
        }
        let mut open = match self.open.take() {
            Some(open) => open,
            None => OpenExtent::create(store, bytes, self.reserve_bytes)?,
        };
        let written = open.reserve(store, bytes, self.reserve_bytes).and_then(|()| open.write(store, frame, origin));
        self.open = Some(open);
        match written {
            Err(error) if error.kind == ErrorKind::Full => {
                self.seal(store)?;
                Err(error)
            }
            Err(error) => Err(store.poison.set(error)),
            Ok(appended) => {
                store.counters.appends.add(1);
                store.counters.appended_bytes.add(bytes);
                Ok(appended)
            }
        }
    }

    /// Seals the open extent after its last valid frame. An extent without a frame is removed.
    pub fn seal(&mut self, store: &Store) -> Result<()> {
        let Some(open) = self.open.take() else { return Ok(()) };
        store.poison.check()?;
        let end = open.extent.written();
        if end == EXTENT_HEADER_BYTES {
            return store.remove_extent_file(open.extent.id);
        }
        open.truncate(store, end)?;
        open.extent.sync_through(end, store.sync_context())?;
        store.index.seal(open.extent.id)
    }
}

impl OpenExtent {
    fn create(store: &Store, frame_bytes: u64, reserve_bytes: u64) -> Result<Self> {
        store.check_space(EXTENT_HEADER_BYTES + frame_bytes, reserve_bytes)?;
        let id = store.next_extent_id();
        let created_ms = store.environment.clock.unix_ms();
        let header = ExtentHeader { disk: store.options.disk, extent: id, created_ms }.encode();
        let fs = &store.environment.fs;
        let file = fs.open(&store.files.path(id), OpenMode::CreateNew).context("create extent")?;
        if store.options.is_rotational {
            // Direct writes of concurrent bodies would cost a seek each. They are written in runs instead.
            file.cache_writes();
        }
        if let Err(source) = file.write_at(&[io::IoSlice::new(&header)], 0) {
            store.remove_extent_file(id)?;
            return Err(Error::io("write extent header", source));
        }
        // Before the first acknowledgement, the name of the file must be durable, not only its bytes.
        if let Err(source) = fs.sync_directory(&store.options.directory) {
            // Without a descriptor, the directory was not even opened, so no sync has failed.
            if matches!(source.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) {
                store.remove_extent_file(id)?;
                return Err(Error::io("open extent directory", source));
            }
            let failed = Error::new(ErrorKind::DiskFailed, "sync extent directory");
            return Err(store.poison.set(failed.with_source(source)));
        }
        store.files.insert(id, file.clone());
        let zeroed = (store.options.is_rotational && !fs.copies_on_write(&store.options.directory)).then_some(0);
        Ok(Self {
            extent: Arc::new(Extent::new(id, file, store.write_back.clone())),
            allocated: EXTENT_HEADER_BYTES,
            zeroed,
        })
    }

    fn is_too_full_for(&self, frame_bytes: u64, extent_bytes_max: u64) -> bool {
        let written = self.extent.written();
        // An extent takes at least one frame, whatever its size.
        written > EXTENT_HEADER_BYTES && written + frame_bytes > extent_bytes_max
    }

    /// Makes sure that the next `bytes` fit on the disk, and leave the reserve free.
    fn reserve(&mut self, store: &Store, bytes: u64, reserve_bytes: u64) -> Result<()> {
        let written = self.extent.written();
        let needed = written + bytes;
        if needed <= self.allocated {
            return Ok(());
        }
        let max_step = store.options.preallocation_bytes;
        let available = store.free_bytes()?.saturating_sub(reserve_bytes);
        // On a hard disk, each preallocated range may begin with a seek, for readers too.
        let min_step = if store.options.is_rotational { max_step } else { max_step / 8 };
        let ahead = (store.index.live_bytes() / PREALLOCATION_DIVISOR)
            .clamp(min_step, max_step)
            .min(available / PREALLOCATION_DIVISOR);
        // One extra page lets a large frame be written with direct I/O up to its end.
        let step = (self.allocated + ahead).max(needed + ahead.min(4096));
        let end = step.min(store.options.extent_bytes_max).min(self.allocated.saturating_add(available)).max(needed);
        store.check_space(end - self.allocated, reserve_bytes)?;
        match self.extent.file.allocate(end) {
            // The file system has no preallocation, so the write itself shows whether there is space.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
            result => result.context("preallocate extent")?,
        }
        self.allocated = end;
        Ok(())
    }

    fn write(&mut self, store: &Store, frame: &Frame, origin: Origin) -> Result<Appended> {
        let chunk = frame.header.chunk;
        let payload_bytes = frame.header.payload_bytes;
        let extent = self.extent.id;
        let offset = self.extent.written();
        let position = FramePosition { disk: store.options.disk, extent, offset };
        self.write_zeros_after(offset + frame_bytes(payload_bytes)).context("write zeros into extent")?;
        frame.write(&*self.extent.file, &position).context("write chunk")?;
        let location = ChunkLocation { extent, offset, payload_bytes };
        if matches!(origin, Origin::Appended) {
            store.index.add_pending(chunk, location);
        }
        self.extent.record_write(DurableFrame { chunk, location, origin });
        Ok(Appended { extent: self.extent.clone(), end: location.end(), chunk })
    }

    /// Writes zeros ahead of `end` while syncs are short. The first write to preallocated space makes a sync also
    /// commit the file system's journal, and the zeros pay that cost once for many syncs. They lie beyond all frames,
    /// where the file reads as zeros anyway, so a crash leaves nothing new.
    fn write_zeros_after(&mut self, end: u64) -> io::Result<()> {
        let sync_bytes = self.extent.last_sync_bytes().max(end - self.extent.synced());
        if self.zeroed.is_none_or(|zeroed| end <= zeroed) || sync_bytes > SHORT_SYNC_BYTES_MAX {
            return Ok(());
        }
        let zeroed = self.allocated.min(end + ZEROS_BYTES);
        self.zeroed = Some(zeroed);
        self.extent.file.write_at(&[io::IoSlice::new(&vec![0; (zeroed - end) as usize])], end)
    }

    fn truncate(&self, store: &Store, end: u64) -> Result<()> {
        self.extent.file.truncate(end).map_err(|source| {
            store.poison.set(Error::new(ErrorKind::DiskFailed, "cut extent after its last frame").with_source(source))
        })
    }
}
