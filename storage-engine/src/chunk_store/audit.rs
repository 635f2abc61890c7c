//! Audit: notices extents that somebody else has removed, or that this process may not read.
//! Open handles of removed files keep working, so neither a read nor a write would notice it before the next start.

use std::collections::BTreeSet;
use std::io;

use onggi_types::error::{Context, Error, ErrorKind, Result};

use super::layout::ExtentId;
use super::open_files::OpenFiles;
use super::store::Store;
use crate::disk::NAME;
use crate::env::OpenMode;

impl Store {
    /// Marks the chunks of extents whose files were removed as missing. The file handles stay open, so the chunks can
    /// be read until they are repaired. Blocks.
    pub fn find_removed_extents(&self) -> Result<()> {
        let mut expected: BTreeSet<ExtentId> = self.open_extents().into_iter().collect();
        expected.extend(self.index.records().into_iter().map(|(extent, _)| extent));
        let listed = self.list_extents()?;
        let missing: Vec<ExtentId> = expected.into_iter().filter(|extent| !listed.contains(extent)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        self.seal_lanes(|extent| missing.contains(&extent))?;
        missing.into_iter().for_each(|extent| _ = self.note_missing(extent));
        Ok(())
    }

    /// Records that an extent is missing, and returns the number of its live chunks. That is 0 for an extent that the
    /// garbage collector removed.
    pub fn note_missing(&self, extent: ExtentId) -> u64 {
        let chunks = self.index.record(extent).map_or(0, |record| record.live_chunks);
        if chunks > 0 && !self.index.is_lost(extent) {
            tracing::error!(path = %self.files.path(extent).display(), chunks, "an extent is missing");
            self.index.mark_lost(extent);
            self.counters.extents_lost.add(1);
        }
        chunks
    }

    /// Fails the disk if the extent belongs to another user, as after a copy that root made. Blocks.
    pub fn check_access(&self, extent: ExtentId) -> Result<()> {
        let path = self.files.path(extent);
        match self.environment.fs.open(&path, OpenMode::Read) {
            Err(cause) if cause.kind() == io::ErrorKind::PermissionDenied => {
                let remedy = "give the data directory to the server's user (`chown -R`), and restart";
                let failed = Error::new(ErrorKind::DiskFailed, format!("cannot read {}: {remedy}", path.display()));
                Err(self.poison.set(failed.with_source(cause)))
            }
            _ => Ok(()),
        }
    }

    fn list_extents(&self) -> Result<BTreeSet<ExtentId>> {
        let fs = &self.environment.fs;
        let directory = &self.options.directory;
        let is_mounted = || fs.open(&directory.with_file_name(NAME), OpenMode::Read).is_ok();
        let paths = match fs.list(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && is_mounted() => fs
                .create_directory(directory)
                .and_then(|()| directory.parent().map_or(Ok(()), |parent| fs.sync_directory(parent)))
                .map(|()| Vec::new()),
            listed => listed,
        };
        Ok(paths.context("list extents")?.iter().filter_map(|path| OpenFiles::parse_extent_id(path)).collect())
    }
}
