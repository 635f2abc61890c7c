//! Journal: takes the place of the write-ahead log while the disk has no space for RocksDB (docs/internals/storage.md).
//! It is the file `journal` beside RocksDB's files, and its blocks are allocated in advance. `open` decides when it is
//! used, and moves its batches into the database.
//!
//! file = frame …; frame = length:4 ‖ crc:4 ‖ payload; big endian. Each checksum continues the one before it, so that
//! the remains of a torn end never follow a later frame. The first payload is the header, and each other one is a
//! batch.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::format::{Decoder, Encoder};
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags, statfs};

use super::ColumnFamily;
use super::overlay::Change;
use crate::env::{FileSystem, RealDisk};

const NAME: &str = "journal";
const VERSION: u8 = 1;
const FRAME_HEAD_BYTES: usize = 8;

/// A smaller journal is of no use.
const BYTES_MIN: u64 = 1 << 20;

const BTRFS_MAGIC: u32 = 0x9123_683E;

const PUT: u8 = 0;
const DELETE: u8 = 1;
const DELETE_RANGE: u8 = 2;

/// The intact frames of a journal.
#[derive(Default)]
pub(super) struct Contents {
    /// The last sequence number of the database on which the batches build. `None`: the journal is empty.
    pub base_sequence: Option<u64>,
    pub batches: Vec<Vec<Change>>,
    end: End,
}

#[derive(Clone, Copy, Default)]
struct End {
    offset: u64,
    crc: u32,
}

impl Contents {
    pub fn read(directory: &Path) -> Result<Self> {
        let mut bytes = Vec::new();
        match File::open(directory.join(NAME)).and_then(|mut file| file.read_to_end(&mut bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => read.map(drop).context("read the journal")?,
        }
        let mut contents = Self::default();
        while let Some((payload, end)) = frame_at(&bytes, contents.end) {
            match contents.base_sequence {
                None => contents.base_sequence = Some(decode_header(payload)?),
                Some(_) => contents.batches.push(Decoder::new(payload).list(decode_change)?),
            }
            contents.end = end;
        }
        Ok(contents)
    }

    pub fn bytes(&self) -> u64 {
        self.end.offset
    }
}

/// Preallocates `bytes` for the journal, or `BYTES_MIN` if that fails. Returns the capacity, or `None` if neither fits.
pub(super) fn allocate(directory: &Path, bytes: u64) -> Option<u64> {
    let is_btrfs = statfs(directory).is_ok_and(|stat| stat.f_type as u32 == BTRFS_MAGIC);
    // Elsewhere, as on ZFS, even a write to the file's own blocks needs free space.
    if !is_btrfs && RealDisk.copies_on_write(directory) {
        return None;
    }
    let file = File::options().write(true).create(true).truncate(false).open(directory.join(NAME)).ok()?;
    if is_btrfs {
        disable_copy_on_write(&file).ok()?;
    }
    // Btrfs needs free space for a write that makes the file longer.
    let flags = if is_btrfs { FallocateFlags::empty() } else { FallocateFlags::KEEP_SIZE };
    let allocated = || file.metadata().map_or(0, |metadata| metadata.blocks() * 512);
    [bytes, BYTES_MIN].into_iter().find(|bytes| {
        // Check before and after: on a full disk, some file systems refuse even blocks that the file already has.
        // Others report success but allocate nothing.
        allocated() >= *bytes || fallocate(&file, flags, 0, *bytes).is_ok() && allocated() >= *bytes
    })
}

/// Does what `chattr +C` does. Btrfs ignores that for a file that is not empty.
fn disable_copy_on_write(file: &File) -> io::Result<()> {
    let flags = ioctl_getflags(file)?;
    if !flags.contains(IFlags::NOCOW) {
        ioctl_setflags(file, flags | IFlags::NOCOW)?;
    }
    if ioctl_getflags(file)?.contains(IFlags::NOCOW) { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
}

/// Returns whether an empty journal can be written. If a snapshot shares its blocks, that needs free space after all.
pub(super) fn is_writable(directory: &Path) -> bool {
    // A zero begins no frame.
    let write = |file: File| file.write_all_at(&[0], 0).and_then(|()| file.sync_data());
    File::options().write(true).open(directory.join(NAME)).and_then(write).is_ok()
}

/// Durably empties the journal. Its batches must be durable in the database.
pub(super) fn clear(directory: &Path) -> Result<()> {
    let file = File::options().write(true).open(directory.join(NAME)).context("open the journal")?;
    file.set_len(0).context("empty the journal")?;
    file.sync_all().map_err(failed_sync)
}

pub(super) struct Journal {
    file: File,
    end: Mutex<End>,
    capacity: u64,
    free_bytes: Arc<AtomicU64>,
}

impl Journal {
    /// Opens the journal for appends after `contents`, which are durable on return. `sequence` is the last sequence
    /// number of the database.
    pub fn open(directory: &Path, contents: &Contents, capacity: u64, sequence: u64) -> Result<Self> {
        let file = File::options().write(true).open(directory.join(NAME)).context("open the journal")?;
        let free_bytes = Arc::new(AtomicU64::new(capacity.saturating_sub(contents.end.offset)));
        let journal = Self { file, end: Mutex::new(contents.end), capacity, free_bytes };
        if contents.base_sequence.is_none() {
            let mut header = Encoder::new();
            header.u8(VERSION).u64(sequence);
            journal.append_frame(&header.into_vec())?;
        }
        journal.sync()?;
        File::open(directory).context("open the directory of the journal")?.sync_all().map_err(failed_sync)?;
        Ok(journal)
    }

    pub fn free_bytes(&self) -> Arc<AtomicU64> {
        self.free_bytes.clone()
    }

    /// Appends a batch, without syncing.
    pub fn append(&self, changes: &[Change]) -> Result<()> {
        let mut payload = Encoder::new();
        payload.list(changes, encode_change);
        self.append_frame(&payload.into_vec())
    }

    pub fn sync(&self) -> Result<()> {
        self.file.sync_data().map_err(failed_sync)
    }

    fn append_frame(&self, payload: &[u8]) -> Result<()> {
        let length =
            u32::try_from(payload.len()).map_err(|_| Error::new(ErrorKind::Internal, "a batch is too large"))?;
        let mut end = self.end.lock();
        let crc = checksum(end.crc, payload);
        let frame = [&length.to_be_bytes(), &crc.to_be_bytes(), payload].concat();
        self.file.write_all_at(&frame, end.offset).context("write the journal")?;
        *end = End { offset: end.offset + frame.len() as u64, crc };
        self.free_bytes.store(self.capacity.saturating_sub(end.offset), Ordering::Relaxed);
        Ok(())
    }
}

pub(super) fn failed_sync(cause: io::Error) -> Error {
    Error::new(ErrorKind::DiskFailed, "sync the log of the database").with_source(cause)
}

/// Returns the payload of the frame after `previous` and its end, if it is intact.
fn frame_at(bytes: &[u8], previous: End) -> Option<(&[u8], End)> {
    let mut decoder = Decoder::new(bytes.get(usize::try_from(previous.offset).ok()?..)?);
    let length = decoder.u32().ok()? as usize;
    let crc = decoder.u32().ok()?;
    let payload = decoder.raw(length).ok()?;
    let end = End { offset: previous.offset + (FRAME_HEAD_BYTES + length) as u64, crc };
    (length > 0 && checksum(previous.crc, payload) == crc).then_some((payload, end))
}

fn checksum(previous: u32, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(previous);
    hasher.update(payload);
    hasher.finalize()
}

fn decode_header(payload: &[u8]) -> Result<u64> {
    let mut decoder = Decoder::new(payload);
    match decoder.u8()? {
        VERSION => decoder.u64(),
        newer => Err(Error::new(ErrorKind::Internal, format!("the journal has version {newer}, of a newer release"))),
    }
}

fn encode_change(encoder: &mut Encoder, change: &Change) {
    match change {
        Change::Put { cf, key, value } => encoder.u8(PUT).str(cf.name()).bytes(key).bytes(value),
        Change::Delete { cf, key } => encoder.u8(DELETE).str(cf.name()).bytes(key),
        Change::DeleteRange { cf, from, to } => encoder.u8(DELETE_RANGE).str(cf.name()).bytes(from).bytes(to),
    };
}

fn decode_change(decoder: &mut Decoder<'_>) -> Result<Change> {
    let tag = decoder.u8()?;
    let name = decoder.str()?;
    let cf = ColumnFamily::ALL.into_iter().find(|cf| cf.name() == name);
    let cf = cf.ok_or_else(|| Error::corrupt(format!("the journal names the unknown column family {name}")))?;
    let key = decoder.bytes()?.to_vec();
    match tag {
        PUT => Ok(Change::Put { cf, key, value: Bytes::copy_from_slice(decoder.bytes()?) }),
        DELETE => Ok(Change::Delete { cf, key }),
        DELETE_RANGE => Ok(Change::DeleteRange { cf, from: key, to: decoder.bytes()?.to_vec() }),
        _ => Err(Error::corrupt(format!("the journal has a change of the unknown kind {tag}"))),
    }
}
