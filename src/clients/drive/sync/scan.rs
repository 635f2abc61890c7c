//! Scans the local folder. Only files whose stamp has changed are read.
//!
//! The scan also decides which entries cannot be synced, and why. An entry that cannot be read is never treated as
//! deleted.

use std::collections::BTreeMap;
use std::fs::{DirEntry, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use onggi_cli_support::language::{self, pick};
use onggi_formats::drive_name;

use crate::attributes::{is_executable, is_private};
use crate::hashed_file::HashedFile;
use crate::sync::disk::HIDDEN;
use crate::sync::excluded::{Excluded, is_ignore_file};
use crate::sync::saving::{self, Temporary};
use crate::sync::tree::{Identity, Local, LocalFile, LocalItem, SECOND_NS, Stamp, Synced, Tree, Trees, key};

/// A file is read only after it has been unchanged for as long as reading takes, estimated at this rate.
const READ_NS_PER_BYTE: u64 = 5;

const QUIET_NS_MAX: i64 = 60 * SECOND_NS;

/// Updates all trees except `remote` and `synced`. `root` is the path of the folder in the drive, which counts
/// towards the maximum length of paths.
/// Returns whether something changed during the scan.
pub fn scan(dir: &Path, root: &str, excluded: &Excluded, trees: &mut Trees) -> Result<bool> {
    let mut scan = Scan {
        root,
        excluded,
        synced: &trees.synced,
        known: &trees.local,
        found: Trees::default(),
        temporary: Vec::new(),
        is_busy: false,
    };
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let listed = std::fs::read_dir(dir.join(&folder)).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
        match listed {
            Ok(entries) => folders.extend(scan.scan_folder(&folder, entries)),
            Err(error) if folder.is_empty() => {
                return Err(error).with_context(|| say!("cannot read {}", "{} 폴더를 읽을 수 없습니다", dir.display()));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => scan.is_busy = true,
            Err(error) => scan.mark_unsyncable(&folder, say!("cannot be read: {error}", "읽을 수 없습니다: {error}")),
        }
    }
    let Scan { found, temporary, is_busy, .. } = scan;
    let Trees { local, unsyncable, name_collisions, busy, unscanned_folders, .. } = found;
    (trees.local, trees.unsyncable, trees.name_collisions, trees.busy) = (local, unsyncable, name_collisions, busy);
    trees.unscanned_folders = unscanned_folders;
    saving::hold_files_being_saved(trees, &temporary);
    Ok(is_busy)
}

struct Scan<'a> {
    root: &'a str,
    excluded: &'a Excluded,
    synced: &'a Tree<Synced>,
    /// Result of the previous scan.
    known: &'a Tree<Local>,
    found: Trees,
    temporary: Vec<Temporary>,
    is_busy: bool,
}

impl Scan<'_> {
    /// Scans the entries of a folder. Returns its subfolders.
    fn scan_folder(&mut self, folder: &str, entries: Vec<DirEntry>) -> Vec<String> {
        let has_patterns = |entry: &DirEntry| entry.file_name().to_str().is_some_and(is_ignore_file);
        if !folder.is_empty() && entries.iter().any(has_patterns) && !self.excluded.follows(folder) {
            self.found.unsyncable.insert(key(folder), String::new());
            self.found.unscanned_folders.push(folder.to_owned());
            self.is_busy = true;
            return Vec::new();
        }
        let mut by_key: BTreeMap<String, Vec<(String, DirEntry)>> = BTreeMap::new();
        for entry in entries {
            let name = entry.file_name();
            if folder.is_empty() && name == HIDDEN {
                continue;
            }
            let path = join(folder, &name.to_string_lossy());
            if self.excluded.contains(&path) {
                if self.excluded.is_temporary(&path) {
                    self.temporary
                        .extend(entry.metadata().ok().and_then(|found| Temporary::if_in_use(&path, &found, now_ns())));
                }
                self.found.unsyncable.insert(key(&path), String::new());
                continue;
            }
            match name.to_str().map(|_| drive_name::tree_path(&format!("{}/{path}", self.root))) {
                None => self.mark_unsyncable(
                    &path,
                    pick("its name is not valid UTF-8", "이름이 올바른 UTF-8이 아닙니다").to_owned(),
                ),
                Some(Err(rule)) => {
                    self.mark_unsyncable(&path, language::current().refusal("name_invalid", &rule.message()))
                }
                Some(Ok(_)) => by_key.entry(key(&path)).or_default().push((path, entry)),
            }
        }
        let mut folders = Vec::new();
        for (key, mut name_collisions) in by_key {
            // If several names are equal in the drive, the one that is already synced is preferred.
            let synced = self.synced.get(&key).map(|synced| synced.local_path.as_str());
            name_collisions.sort_by_key(|(path, _)| (Some(path.as_str()) != synced, path.clone()));
            if name_collisions.len() > 1 {
                self.found.name_collisions.insert(key.clone());
            }
            let Some((path, entry)) = name_collisions.into_iter().next() else { continue };
            if self.scan_entry(key, path.clone(), &entry) {
                folders.push(path);
            }
        }
        folders
    }

    /// Scans one entry. Returns whether it is a folder.
    fn scan_entry(&mut self, key: String, path: String, entry: &DirEntry) -> bool {
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.is_busy = true;
                return false;
            }
            Err(error) => {
                self.mark_unsyncable(&path, say!("cannot be read: {error}", "읽을 수 없습니다: {error}"));
                return false;
            }
        };
        let item = if metadata.is_dir() {
            LocalItem::Folder
        } else if metadata.is_file() {
            match self.scan_file(&key, &entry.path(), &metadata) {
                Ok(Some(file)) => LocalItem::File(file),
                Ok(None) => {
                    self.is_busy = true;
                    // The file exists but is being changed, so it must not be touched.
                    self.found.unsyncable.insert(key, String::new());
                    self.found.busy.push(path);
                    return false;
                }
                Err(error) => {
                    self.mark_unsyncable(&path, say!("cannot be read: {error}", "읽을 수 없습니다: {error}"));
                    return false;
                }
            }
        } else {
            self.mark_unsyncable(&path, kind(&metadata).to_owned());
            return false;
        };
        let is_folder = item == LocalItem::Folder;
        self.found.local.insert(key, Local { path, identity: identity(&metadata), item });
        is_folder
    }

    /// Returns the stamp and hash of a file, or `None` if it is being changed.
    fn scan_file(&self, key: &str, path: &Path, metadata: &Metadata) -> std::io::Result<Option<LocalFile>> {
        let stamp = stamp(metadata);
        let synced = self.synced.get(key).and_then(|synced| synced.file()).map(|(_, file)| file);
        let scanned = self.known.get(key).and_then(Local::file);
        let hashed_ns = now_ns();
        if let Some(known) = synced.into_iter().chain(scanned).find(|file| file.is_hash_valid(&stamp, hashed_ns)) {
            return Ok(Some(known.clone()));
        }
        // A recently changed file is not read yet. Otherwise a file that is written to continuously would be read again
        // in each scan.
        let reading_ns = i64::try_from(stamp.bytes.saturating_mul(READ_NS_PER_BYTE)).unwrap_or(i64::MAX);
        if (0..reading_ns.min(QUIET_NS_MAX)).contains(&hashed_ns.saturating_sub(stamp.changed_ns)) {
            return Ok(None);
        }
        let hashed = HashedFile::open(path)?;
        Ok((self::stamp(&hashed.metadata) == stamp).then_some(LocalFile { stamp, hash: hashed.hash, hashed_ns }))
    }

    fn mark_unsyncable(&mut self, path: &str, reason: String) {
        self.found.unsyncable.insert(key(path), format!("{path}: {reason}"));
    }
}

fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

fn kind(metadata: &Metadata) -> &'static str {
    if metadata.is_symlink() {
        pick("is a symbolic link", "심볼릭 링크입니다")
    } else {
        pick("is neither a file nor a folder", "파일도 폴더도 아닙니다")
    }
}

pub fn stamp(metadata: &Metadata) -> Stamp {
    Stamp {
        bytes: metadata.len(),
        modified_ns: metadata.mtime().saturating_mul(SECOND_NS).saturating_add(metadata.mtime_nsec()),
        changed_ns: metadata.ctime().saturating_mul(SECOND_NS).saturating_add(metadata.ctime_nsec()),
        inode: metadata.ino(),
        executable: is_executable(metadata),
        private: Some(is_private(metadata)),
    }
}

/// Returns the inode and the creation time. Returns `None` if the file system does not report creation times, or if the
/// file has several hard links.
pub fn identity(metadata: &Metadata) -> Option<Identity> {
    let has_one_name = metadata.is_dir() || metadata.nlink() == 1;
    let born_ns = ns(metadata.created().ok()?);
    has_one_name.then_some(Identity { inode: metadata.ino(), born_ns })
}

pub fn now_ns() -> i64 {
    ns(SystemTime::now())
}

fn ns(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod scan_test;
