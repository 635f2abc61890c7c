//! Open files: a cache with one shared file handle per extent, and a limited size.
//! Invariant: a handle that was evicted, or whose file was removed, stays usable for its holders. The cache keeps no
//! handle of a removed file, because the space of the file is freed only when its last handle is closed.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use onggi_types::error::{Context, Result};

use super::layout::ExtentId;
use crate::chunk_store::store::lock;
use crate::env::{DiskFile, FileSystem, OpenMode};

pub struct OpenFiles {
    directory: PathBuf,
    fs: Arc<dyn FileSystem>,
    files_max: usize,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    files: HashMap<ExtentId, CachedFile>,
    uses: u64,
    removals: u64,
}

struct CachedFile {
    file: Arc<dyn DiskFile>,
    last_use: u64,
}

impl OpenFiles {
    pub fn new(directory: PathBuf, fs: Arc<dyn FileSystem>, files_max: usize) -> Self {
        Self { directory, fs, files_max, cache: Mutex::default() }
    }

    pub fn get(&self, extent: ExtentId) -> Result<Arc<dyn DiskFile>> {
        let removals = {
            let mut cache = lock(&self.cache);
            if let Some(file) = cache.touch(extent) {
                return Ok(file);
            }
            cache.removals
        };
        let file = self.fs.open(&self.path(extent), OpenMode::Read).context("open extent")?;
        self.insert_unless_removed(extent, file.clone(), removals);
        Ok(file)
    }

    pub fn get_if_open(&self, extent: ExtentId) -> Option<Arc<dyn DiskFile>> {
        lock(&self.cache).touch(extent)
    }

    /// Adds the file of an extent that nobody can be removing yet.
    pub fn insert(&self, extent: ExtentId, file: Arc<dyn DiskFile>) {
        let removals = lock(&self.cache).removals;
        self.insert_unless_removed(extent, file, removals);
    }

    /// Caches a file, unless any file was removed since `removals` was read, because it may have been this one.
    fn insert_unless_removed(&self, extent: ExtentId, file: Arc<dyn DiskFile>, removals: u64) {
        let mut cache = lock(&self.cache);
        if cache.removals != removals {
            return;
        }
        cache.uses += 1;
        let last_use = cache.uses;
        cache.files.insert(extent, CachedFile { file, last_use });
        if cache.files.len() > self.files_max {
            cache.evict_oldest();
        }
    }

    pub fn remove(&self, extent: ExtentId) {
        let mut cache = lock(&self.cache);
        cache.removals += 1;
        let removed = cache.files.remove(&extent);
        // Closing a removed file frees its blocks, which waits for the disk, and async threads take this lock.
        drop(cache);
        drop(removed);
    }

    pub fn path(&self, extent: ExtentId) -> PathBuf {
        self.directory.join(format!("{:016x}.extent", extent.0))
    }

    /// Returns the id in the name of an extent file, or `None` if the file is not an extent.
    pub fn parse_extent_id(path: &Path) -> Option<ExtentId> {
        let id = path.file_name()?.to_str()?.strip_suffix(".extent")?;
        if id.len() != 16 { None } else { u64::from_str_radix(id, 16).ok().map(ExtentId) }
    }
}

impl Cache {
    fn touch(&mut self, extent: ExtentId) -> Option<Arc<dyn DiskFile>> {
        self.uses += 1;
        let cached = self.files.get_mut(&extent)?;
        cached.last_use = self.uses;
        Some(cached.file.clone())
    }

    /// Evicts the least recently used file. A linear search is fine: there are a few hundred files, and this happens
    /// once per opened file.
    fn evict_oldest(&mut self) {
        let oldest = self.files.iter().min_by_key(|(_, cached)| cached.last_use).map(|(extent, _)| *extent);
        if let Some(oldest) = oldest {
            self.files.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::simulated_disk::{Fuse, SimulatedDisk};

    #[test]
    fn a_file_that_was_removed_while_it_was_opened_is_not_kept_open() {
        let fs = Arc::new(SimulatedDisk::new(1 << 20, Fuse::never()));
        let files = OpenFiles::new(PathBuf::from("/drive"), fs.clone(), 10);
        let extent = ExtentId(1);
        let file = fs.open(&files.path(extent), OpenMode::CreateNew).expect("creates");
        fs.remove(&files.path(extent)).expect("removes");
        files.remove(extent);
        files.insert_unless_removed(extent, file, 0);
        assert!(files.get(extent).is_err());
    }
}
