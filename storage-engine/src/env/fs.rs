//! Disk: the file operations of the engine. All but `read_cached_at` block, so call them on blocking threads.
//! A write may be lost, reordered or torn until a `sync_data` that began after it has returned. Tests simulate this.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::StatVfsMountFlags;

use crate::env::direct::{self, DirectFile};
use crate::env::{Buffer, cached};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Must not exist yet; opened for reading and writing.
    CreateNew,
    ReadWrite,
    Read,
}

pub trait FileSystem: Send + Sync {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Paths of the files in a directory, in no particular order.
    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    /// Makes created, renamed and removed names of a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Bytes that may still be written to the file system of `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Bytes of the file system of `path` that are used or free. Like `df`, this leaves out those reserved for root.
    fn total_bytes(&self, path: &Path) -> io::Result<u64>;
    /// Files that may still be created in the file system of `path`. `None`: it has no such limit.
    fn free_inodes(&self, _path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// Whether the file system of `path` takes no writes at all.
    fn is_read_only(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Whether the file system of `path` puts overwritten bytes into new blocks.
    fn copies_on_write(&self, _path: &Path) -> bool {
        false
    }
}

pub trait DiskFile: Send + Sync {
    fn bytes(&self) -> io::Result<u64>;
    /// Writes all slices, one after the other, from `offset` on.
    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Makes large writes go through the page cache too, instead of using direct I/O.
    fn cache_writes(&self) {}
    /// Fills `buffer` from `offset`; `UnexpectedEof` if the file ends before.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Fills all buffers, one after the other, from `offset` on; `UnexpectedEof` if the file ends before.
    fn read_vectored_at(&self, buffers: &mut [IoSliceMut<'_>], offset: u64) -> io::Result<()>;
    /// Reads with direct I/O, bypassing the page cache. Returns `None` if that is not possible, or not worth it.
    fn read_direct_at(&self, _offset: u64, _bytes: usize) -> Option<Buffer> {
        None
    }
    /// Hints that these bytes are read next. The kernel then does not read ahead beyond them.
    fn prefetch(&self, _offset: u64, _bytes: usize) {}
    /// Like `read_vectored_at`, without waiting. Returns `false` unless all bytes are in memory.
    fn read_cached_at(&self, _buffers: &mut [IoSliceMut<'_>], _offset: u64) -> bool {
        false
    }
    /// Extends the file to `bytes` in total, and reserves the space, which reads as zeros. Fails with `StorageFull` if
    /// there is none.
    fn allocate(&self, bytes: u64) -> io::Result<()>;
    fn truncate(&self, bytes: u64) -> io::Result<()>;
    /// Frees the space of whole pages, which then read as zeros. Fails with `Unsupported` on some file systems.
    fn punch_hole(&self, _pages: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Writes these bytes from the page cache to the disk and waits, without making them durable. An error is as
    /// serious as a failed sync, and the next sync does not report it again.
    fn write_back(&self, _bytes: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Returns after everything written before the call is durable.
    fn sync_data(&self) -> io::Result<()>;
}

// The real disk: a thin layer over system calls.

/// Linux takes at most this many slices a call (IOV_MAX).
const SLICES_MAX: usize = 1024;

pub struct RealDisk;

impl FileSystem for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let writable = mode != OpenMode::Read;
        let file = OpenOptions::new().read(true).write(writable).create_new(mode == OpenMode::CreateNew).open(path)?;
        // Only new files get a direct handle, because existing files are hardly written to.
        let direct = if mode == OpenMode::CreateNew { DirectFile::open(path) } else { None };
        Ok(Arc::new(RealFile { has_cached_reads: cached::prepare(&file), file, direct, path: path.into() }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        std::fs::create_dir_all(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        let reserved = stat.f_bfree.saturating_sub(stat.f_bavail);
        Ok(stat.f_blocks.saturating_sub(reserved).saturating_mul(stat.f_frsize))
    }

    fn free_inodes(&self, path: &Path) -> io::Result<Option<u64>> {
        let stat = rustix::fs::statvfs(path)?;
        Ok((stat.f_files > 0).then_some(stat.f_favail))
    }

    fn is_read_only(&self, path: &Path) -> io::Result<bool> {
        Ok(rustix::fs::statvfs(path)?.f_flag.contains(StatVfsMountFlags::RDONLY))
    }

    fn copies_on_write(&self, path: &Path) -> bool {
        // The magic numbers of Btrfs, ZFS and bcachefs.
        rustix::fs::statfs(path).is_ok_and(|stat| matches!(stat.f_type as u32, 0x9123_683E | 0x2FC1_2FC1 | 0xCA45_1A4E))
    }
}

struct RealFile {
    file: File,
    has_cached_reads: bool,
    /// A second handle for large writes, if the file system allows direct I/O.
    direct: Option<DirectFile>,
    /// Direct reads open this path again. That is cheap compared with their size, and saves a handle for each open
    /// file.
    path: PathBuf,
}

impl RealFile {
    /// Writes through the page cache.
    fn write_buffered(&self, slices: Vec<IoSlice<'_>>, offset: u64) -> io::Result<()> {
        // The kernel may also write less than requested.
        let mut offset = offset;
        let mut slices = slices;
        let mut remaining = slices.as_mut_slice();
        while !remaining.is_empty() {
            let count = remaining.len().min(SLICES_MAX);
            let written = match rustix::io::pwritev(&self.file, &remaining[..count], offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(rustix::io::Errno::INTR) => continue,
                Err(errno) => return Err(errno.into()),
            };
            offset += written as u64;
            IoSlice::advance_slices(&mut remaining, written);
        }
        Ok(())
    }
}

impl DiskFile for RealFile {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        match &self.direct {
            Some(direct) => direct.write(slices, offset, |rest, offset| self.write_buffered(rest, offset)),
            None => self.write_buffered(slices.to_vec(), offset),
        }
    }

    fn cache_writes(&self) {
        self.direct.iter().for_each(DirectFile::turn_off);
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn read_vectored_at(&self, buffers: &mut [IoSliceMut<'_>], offset: u64) -> io::Result<()> {
        let mut offset = offset;
        let mut remaining = buffers;
        while !remaining.is_empty() {
            let count = remaining.len().min(SLICES_MAX);
            let read = match rustix::io::preadv(&self.file, &mut remaining[..count], offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => read,
                Err(rustix::io::Errno::INTR) => continue,
                Err(errno) => return Err(errno.into()),
            };
            offset += read as u64;
            IoSliceMut::advance_slices(&mut remaining, read);
        }
        Ok(())
    }

    fn read_direct_at(&self, offset: u64, bytes: usize) -> Option<Buffer> {
        direct::read(&self.path, offset, bytes)
    }

    fn prefetch(&self, offset: u64, bytes: usize) {
        if let Some(bytes) = NonZeroU64::new(bytes as u64) {
            // Errors are ignored, because the read that follows reports them.
            let _ = rustix::fs::fadvise(&self.file, offset, Some(bytes), rustix::fs::Advice::WillNeed);
        }
    }

    fn read_cached_at(&self, buffers: &mut [IoSliceMut<'_>], offset: u64) -> bool {
        self.has_cached_reads && cached::read(&self.file, buffers, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let current_bytes = self.bytes()?;
        if bytes <= current_bytes {
            return Ok(());
        }
        rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), current_bytes, bytes - current_bytes)?;
        self.direct.iter().for_each(|direct| direct.record_resize(bytes));
        Ok(())
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)?;
        self.direct.iter().for_each(|direct| direct.record_resize(bytes));
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, pages: Range<u64>) -> io::Result<()> {
        let flags = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
        Ok(rustix::fs::fallocate(&self.file, flags, pages.start, pages.end - pages.start)?)
    }

    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "rustix has no `sync_file_range`")]
    fn write_back(&self, bytes: Range<u64>) -> io::Result<()> {
        use std::os::fd::AsRawFd;

        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let offset = bytes.start.cast_signed();
        let length = (bytes.end - bytes.start).cast_signed();
        // SAFETY: the call takes no pointer, and the descriptor is open for as long as `self` exists.
        if unsafe { libc::sync_file_range(self.file.as_raw_fd(), offset, length, flags) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        // Some sandboxes lack the call, and the next sync then writes the bytes. `Unsupported` would include EOPNOTSUPP, with
        // which a device can refuse a write.
        if error.raw_os_error() == Some(libc::ENOSYS) { Ok(()) } else { Err(error) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

// Process lock: a file that one process holds, so that no two processes use the same disk. The kernel releases it when
// the process ends, however it ends. The file itself stays.

pub struct ProcessLock {
    _file: File,
}

impl ProcessLock {
    /// Fails with `ResourceBusy` if another process holds it.
    pub fn take(path: &Path) -> io::Result<Self> {
        let file = File::options().create(true).truncate(false).write(true).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { _file: file }),
            Err(TryLockError::WouldBlock) => {
                Err(io::Error::new(io::ErrorKind::ResourceBusy, "another process uses this data directory"))
            }
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::path::Path;
    use std::process::Command;

    use super::{FileSystem, OpenMode, RealDisk};

    #[test]
    fn the_kernel_accepts_a_write_back() {
        let directory = tempfile::tempdir().expect("directory");
        let file = RealDisk.open(&directory.path().join("extent"), OpenMode::CreateNew).expect("file");
        file.write_at(&[IoSlice::new(&[7; 10_000])], 0).expect("writes");
        file.write_back(100..8192).expect("writes back");
        assert!(file.write_back(u64::MAX - 1..u64::MAX).is_err(), "errors are reported");
    }

    #[test]
    fn the_size_of_a_disk_is_what_df_calls_used_and_available() {
        let path = env!("CARGO_MANIFEST_DIR");
        let listed = Command::new("df").args(["-Pk", path]).output().expect("df runs").stdout;
        let listed = String::from_utf8(listed).expect("is text");
        let columns = listed.lines().nth(1).expect("has a row").split_whitespace().skip(2).take(2);
        let expected: u64 = columns.map(|kib| kib.parse::<u64>().expect("is a number") << 10).sum();
        let total = RealDisk.total_bytes(Path::new(path)).expect("has a size");
        assert!(total.abs_diff(expected) < expected / 100, "{total} bytes instead of {expected}");
    }
}
