//! The inventory of the files that one disk has in MinIO's buckets before the first of them is removed.
//!
//! A folder that is moved in later keeps the times of its files, and the removal itself changes the times of folders. So
//! only the inventory tells its keys from those that were imported and then deleted.
//!
//! Invariant: in doubt, a file is not in the inventory.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use ring::digest::{SHA256, digest};

use crate::takeover::record::Record;
use crate::takeover::removal::{is_newer, unless_gone};
use crate::takeover::{SYSTEM, SYSTEM_REMOVED};

/// A file in MinIO's system folder that holds the sorted fingerprints.
const FILE: &str = "onggi-inventory";

type Fingerprint = [u8; 8];

pub struct Inventory {
    directory: PathBuf,
    file: File,
    count: u64,
}

impl Inventory {
    /// Returns whether MinIO's system folder is still in its place, so that no file has been removed.
    pub fn can_be_taken(directory: &Path) -> bool {
        directory.join(SYSTEM).is_dir() && !directory.join(SYSTEM_REMOVED).exists()
    }

    /// Lists the files of the imported buckets. It follows no link.
    pub fn take(directory: &Path, record: &Record) -> io::Result<()> {
        let mut fingerprints = Vec::new();
        let mut folders: Vec<PathBuf> = record.imported_buckets().map(|bucket| directory.join(bucket)).collect();
        folders.retain(|top| !top.is_symlink());
        fingerprints.extend(record.imported_buckets().filter_map(|bucket| {
            let top = directory.join(bucket);
            let link = fs::symlink_metadata(&top).ok().filter(Metadata::is_symlink)?;
            Some(fingerprint(directory, &top, &link))
        }));
        while let Some(folder) = folders.pop() {
            let entries = match fs::read_dir(&folder) {
                // The keys in such a folder are unnamed.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => None,
                entries => unless_gone(entries)?,
            };
            for entry in entries.into_iter().flatten() {
                let path = entry?.path();
                let Ok(found) = fs::symlink_metadata(&path) else { continue };
                if !found.is_dir() {
                    fingerprints.push(fingerprint(directory, &path, &found));
                } else if !looks_moved(&found, record) {
                    folders.push(path);
                }
            }
        }
        fingerprints.sort_unstable();
        let system = directory.join(SYSTEM);
        let unfinished = system.join(FILE).with_extension("new");
        fs::write(&unfinished, fingerprints.as_flattened())?;
        File::open(&unfinished)?.sync_all()?;
        fs::rename(unfinished, system.join(FILE))?;
        File::open(system)?.sync_all()
    }

    /// Opens the inventory of a directory that MinIO is locked out of.
    pub fn open(directory: &Path) -> io::Result<Option<Self>> {
        let Some(file) = unless_gone(File::open(directory.join(SYSTEM_REMOVED).join(FILE)))? else { return Ok(None) };
        let count = file.metadata()?.len() / size_of::<Fingerprint>() as u64;
        Ok(Some(Self { directory: directory.to_owned(), file, count }))
    }

    pub fn contains(&self, path: &Path, found: &Metadata) -> io::Result<bool> {
        let wanted = fingerprint(&self.directory, path, found);
        let mut range = 0..self.count;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            let mut listed = Fingerprint::default();
            self.file.read_exact_at(&mut listed, middle * size_of::<Fingerprint>() as u64)?;
            if listed == wanted {
                return Ok(true);
            }
            range = if listed < wanted { middle + 1..range.end } else { range.start..middle };
        }
        Ok(false)
    }
}

/// Returns whether a folder itself has changed last, and not its entries. This matters only after `--force`, without
/// which no folder may have changed at all.
fn looks_moved(folder: &Metadata, record: &Record) -> bool {
    is_newer(folder, record) && (folder.ctime(), folder.ctime_nsec()) != (folder.mtime(), folder.mtime_nsec())
}

/// The ctime and the size tell a file from another one that is moved to its path after it was freed.
fn fingerprint(directory: &Path, path: &Path, found: &Metadata) -> Fingerprint {
    let mut bytes = format!("{}.{} {} ", found.ctime(), found.ctime_nsec(), found.len()).into_bytes();
    bytes.extend_from_slice(path.strip_prefix(directory).unwrap_or(path).as_os_str().as_bytes());
    digest(&SHA256, &bytes).as_ref().first_chunk::<8>().copied().unwrap_or_default()
}
