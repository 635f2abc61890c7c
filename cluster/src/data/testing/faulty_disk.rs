//! A real disk that fails its syncs, is full, or does not answer when a test asks for it.

use std::io::{self, IoSlice, IoSliceMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_storage_engine::disk::Reserve;
use onggi_storage_engine::env::{DiskFile, FileSystem, OpenMode, RealDisk};
use parking_lot::Mutex;

#[derive(Default)]
pub struct Faults {
    pub syncs_fail: AtomicBool,
    pub full: AtomicBool,
    /// Enough space for votes, but not for changes.
    pub nearly_full: AtomicBool,
    /// The free space that the disk reports, instead of the real one.
    pub free_bytes: Mutex<Option<u64>>,
    /// Reads wait while this is set.
    pub reads_held: AtomicBool,
    /// The contents of snapshot files, which are removed soon after they were written.
    pub removed_snapshots: Mutex<Vec<Vec<u8>>>,
}

pub struct FaultyDisk {
    pub faults: Arc<Faults>,
}

struct FaultyFile {
    file: Arc<dyn DiskFile>,
    faults: Arc<Faults>,
}

impl Faults {
    fn hold_reads(&self) {
        while self.reads_held.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

impl FileSystem for FaultyDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = RealDisk.open(path, mode)?;
        Ok(Arc::new(FaultyFile { file, faults: self.faults.clone() }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if path.parent().is_some_and(|directory| directory.ends_with("snapshots")) {
            self.faults.removed_snapshots.lock().extend(std::fs::read(path));
        }
        RealDisk.remove(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_directory(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        if self.faults.nearly_full.load(Ordering::Relaxed) {
            return Ok(Reserve::default().vote_bytes);
        }
        if let Some(bytes) = *self.faults.free_bytes.lock() {
            return Ok(bytes);
        }
        if self.faults.full.load(Ordering::Relaxed) { Ok(0) } else { RealDisk.free_bytes(path) }
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        RealDisk.total_bytes(path)
    }
}

impl DiskFile for FaultyFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.file.write_at(slices, offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.faults.hold_reads();
        self.file.read_at(buffer, offset)
    }

    fn read_vectored_at(&self, buffers: &mut [IoSliceMut<'_>], offset: u64) -> io::Result<()> {
        self.faults.hold_reads();
        self.file.read_vectored_at(buffers, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        if self.faults.full.load(Ordering::Relaxed) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        self.file.allocate(bytes)
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.file.truncate(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.faults.syncs_fail.load(Ordering::Relaxed) {
            return Err(io::Error::other("the disk does not sync"));
        }
        self.file.sync_data()
    }
}
