//! Removes the files of single keys from this machine's disks, while other keys are still read from MinIO's files.
//!
//! Invariant: a key keeps all its files if one of them has changed since the takeover began or is not in the
//! inventory, or if it is unnamed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use onggi_minio_data::{KeyFiles, files_of_key, folders_of_other_versions};

use crate::takeover::inventory::Inventory;
use crate::takeover::record::Record;
use crate::takeover::removal::{is_newer, unless_gone};

/// The folders of MinIO's system folder that hold no object and no setting: unfinished uploads, and its trash.
pub const SCRATCH: [&str; 2] = ["multipart", "tmp"];

/// Why a key's files stay, or how much of them has gone.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    Unnamed,
    Changed,
    /// The number of bytes.
    Freed(u64),
}

/// The symbolic links in the plain-file layout, in which a key may be a link to the file of another key.
#[derive(Default)]
pub struct Links {
    /// For each file, the buckets and keys that lead to it.
    files: BTreeMap<PathBuf, Vec<(String, String)>>,
    /// The folders to which a link leads. Any file in them may be another key's too.
    folders: BTreeSet<PathBuf>,
}

/// Removes the files of a key from one directory, except those of the `needed` versions, which are given by MinIO's ids.
pub fn remove_key(
    directory: &Path,
    record: &Record,
    (bucket, key): (&str, &str),
    needed: &BTreeSet<String>,
) -> Result<Outcome> {
    if !record.has_imported(bucket) || record.unnamed.contains(bucket, key) {
        return Ok(Outcome::Unnamed);
    }
    let spare_folders =
        if needed.is_empty() { None } else { Some(folders_of_other_versions(directory, bucket, key, needed)?) };
    if spare_folders.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Outcome::Freed(0));
    }
    let KeyFiles { mut files, mut folders } = files_of_key(directory, bucket, key)?;
    let top = directory.join(bucket);
    let inventory = Inventory::open(directory)?;
    // The time of a folder counts only if the folder is the object, because the freeing itself changes it.
    for path in if files.is_empty() && key.ends_with('/') { &folders } else { &files } {
        let found = fs::symlink_metadata(path)?;
        if is_newer(&found, record) {
            return Ok(Outcome::Changed);
        }
        // Removing one of several hard links frees nothing, and makes the others look changed.
        if found.is_file() && found.nlink() > 1 {
            return Ok(Outcome::Freed(0));
        }
        let Some(inventory) = &inventory else { return Ok(Outcome::Changed) };
        if found.is_file() && path.starts_with(&top) && !inventory.contains(path, &found)? {
            return Ok(Outcome::Changed);
        }
    }
    if let Some(spare) = spare_folders {
        files.retain(|file| spare.iter().any(|folder| file.parent() == Some(folder.as_path())));
        folders.retain(|folder| spare.contains(folder));
    }
    let mut bytes = 0;
    for file in &files {
        bytes += fs::symlink_metadata(file)?.len();
        fs::remove_file(file)?;
    }
    // A folder that stays costs little, and the removal of the remaining files tries it again.
    folders.iter().for_each(|folder| drop(fs::remove_dir(folder)));
    // A file in the bucket shows that no link leads to the folders above it.
    if files.first().is_some_and(|file| file.starts_with(&top)) {
        let path = top.join(key);
        for folder in path.ancestors().skip(1).take_while(|folder| *folder != top) {
            if fs::remove_dir(folder).is_err() {
                break;
            }
        }
    }
    Ok(Outcome::Freed(bytes))
}

/// Returns the space that the files below `path` take. It follows no link.
pub fn used_bytes(path: &Path) -> io::Result<u64> {
    let Some(found) = unless_gone(fs::symlink_metadata(path))? else { return Ok(0) };
    let mut bytes = found.blocks() * 512;
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            match used_bytes(&entry?.path()) {
                // The keys in such a folder are unnamed, so their space is not freed.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                inner => bytes += inner?,
            }
        }
    }
    Ok(bytes)
}

impl Links {
    /// Finds the links in all buckets. `directory` must be a canonical path.
    pub fn find(directory: &Path, record: &Record) -> io::Result<Self> {
        let mut links = Self::default();
        for bucket in &record.buckets {
            let top = directory.join(bucket);
            if top.is_symlink() {
                links.folders.extend(top.canonicalize().ok());
            }
            let mut folders = vec![top.clone()];
            while let Some(folder) = folders.pop() {
                for entry in unless_gone(fs::read_dir(&folder))?.into_iter().flatten() {
                    let entry = entry?;
                    let kind = entry.file_type()?;
                    if kind.is_dir() {
                        folders.push(entry.path());
                    } else if kind.is_symlink() {
                        links.add(bucket, &top, &entry.path());
                    }
                }
            }
        }
        Ok(links)
    }

    fn add(&mut self, bucket: &str, top: &Path, link: &Path) {
        let Ok(target) = link.canonicalize() else { return };
        if target.is_dir() {
            self.folders.insert(target);
        } else {
            let key = link.strip_prefix(top).unwrap_or(link).to_string_lossy().into_owned();
            self.files.entry(target).or_default().push((bucket.to_owned(), key));
        }
    }

    /// Returns the other buckets and keys that are read from this file, or `None` if they are not known.
    pub fn readers_of(&self, file: &Path) -> Option<&[(String, String)]> {
        if file.ancestors().any(|folder| self.folders.contains(folder)) {
            return None;
        }
        Some(self.files.get(file).map(Vec::as_slice).unwrap_or_default())
    }
}
