//! Reads information about devices and mounts from `/sys` and `/proc`. All functions block, and return `None` or
//! nothing if the information is missing.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

pub(crate) fn read_text(path: &Path) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).trim_end().to_owned())
}

pub(crate) fn canonical_path(path: &Path) -> Option<PathBuf> {
    std::fs::canonicalize(path).ok()
}

pub(crate) fn list_directory(directory: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Returns `major:minor` of a block device, or of the file system that has any other file.
pub(crate) fn device_number(path: &Path) -> Option<String> {
    let found = std::fs::metadata(path).ok()?;
    let number = if found.file_type().is_block_device() { found.rdev() } else { found.dev() };
    Some(format!("{}:{}", major(number), minor(number)))
}
