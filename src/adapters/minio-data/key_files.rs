//! Names the files of one key on one local disk, so that they can be freed while other keys are still read.
//!
//! Invariant: nothing that is named belongs to another key or lies behind a link. In doubt, a file is not named.

use std::collections::BTreeSet;
use std::fs::{self, FileType};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::disks::{SYSTEM, SYSTEM_REMOVED, has_plain_files, unless_absent};
use crate::files::DiskPath;
use crate::scan::{self, BATCH_MAX, Scan};
use crate::walk::{folder_of, is_possible};
use crate::xl_json::MOVED;
use crate::xl_meta::{self, Kind};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyFiles {
    /// The files, in the order in which to remove them. Metadata is last, because it shows whose the parts are.
    pub files: Vec<PathBuf>,
    /// The folders that hold nothing else, the innermost first. Folders above the key are not named.
    pub folders: Vec<PathBuf>,
}

/// Returns the files and folders of all versions of a key in one of MinIO's directories.
pub fn files_of_key(directory: &Path, bucket: &str, key: &str) -> Result<KeyFiles> {
    let mut found = KeyFiles::default();
    if !is_possible(bucket, key) {
        return Ok(found);
    }
    if has_plain_files(&DiskPath::local(directory))? {
        found.add_plain(directory, bucket, key)?;
    } else if let Some((folder, kind)) = without_links(directory, &format!("{bucket}/{}", folder_of(key)))?
        && kind.is_dir()
    {
        found.add_erasure_coded(&folder)?;
    }
    Ok(found)
}

/// Returns the folders of a key's parts that no version with one of the `needed` ids uses. Versions may share a folder.
pub fn folders_of_other_versions(
    directory: &Path,
    bucket: &str,
    key: &str,
    needed: &BTreeSet<String>,
) -> Result<Vec<PathBuf>> {
    if !is_possible(bucket, key) || has_plain_files(&DiskPath::local(directory))? {
        return Ok(Vec::new());
    }
    let top = directory.join(bucket).join(folder_of(key));
    // Metadata that cannot be read does not tell whose the folders are.
    let records = xl_meta::read(&DiskPath::local(&top), None).ok().flatten().unwrap_or_default();
    let mut spare = BTreeSet::new();
    let mut used = BTreeSet::new();
    for record in records {
        if let Kind::Object { folder, .. } = record.write.kind
            && is_data_folder(&folder)
        {
            let folders = if needed.contains(&record.write.id) { &mut used } else { &mut spare };
            folders.insert(top.join(folder));
        }
    }
    Ok(spare.difference(&used).filter(|folder| folder.exists()).cloned().collect())
}

/// Returns the keys that one local disk has in a bucket, in the order of S3. Folders that cannot be listed are skipped.
pub fn keys_on_disk(directory: &Path, bucket: &str, is_plain: bool) -> KeysOnDisk {
    let scan = Scan::new(DiskPath::local(directory).join(bucket), is_plain, BATCH_MAX, None);
    KeysOnDisk { scan, items: Vec::new().into_iter(), is_last_page: false }
}

pub struct KeysOnDisk {
    scan: Scan,
    items: std::vec::IntoIter<scan::Item>,
    is_last_page: bool,
}

impl Iterator for KeysOnDisk {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        loop {
            if let Some(item) = self.items.find(|item| item.position.kind == scan::Kind::Key) {
                return Some(item.position.name);
            }
            if self.is_last_page {
                return None;
            }
            // Only the scan of another machine's disk can fail.
            let page = self.scan.next_page().ok()?;
            self.is_last_page = page.is_last;
            self.items = page.items.into_iter();
        }
    }
}

impl KeyFiles {
    fn add_plain(&mut self, directory: &Path, bucket: &str, key: &str) -> Result<()> {
        match without_links(directory, &format!("{bucket}/{key}"))? {
            Some((path, kind)) if kind.is_dir() && key.ends_with('/') => self.add_if_emptied(&path)?,
            Some((path, kind)) if kind.is_file() && !key.ends_with('/') => self.files.push(path),
            _ => {}
        }
        if key.ends_with('/') {
            return Ok(());
        }
        for system in [SYSTEM, SYSTEM_REMOVED] {
            let folder = format!("{system}/buckets/{bucket}/{key}");
            if let Some((path, kind)) = without_links(directory, &format!("{folder}/fs.json"))?
                && kind.is_file()
            {
                self.files.push(path);
                self.add_if_emptied(&directory.join(folder))?;
            }
        }
        Ok(())
    }

    fn add_erasure_coded(&mut self, folder: &Path) -> Result<()> {
        let own = entries(folder)?;
        for (name, _) in own.iter().filter(|(name, kind)| kind.is_dir() && is_data_folder(name)) {
            let data = folder.join(name);
            let inner = entries(&data)?;
            // With metadata of its own, the folder is a key below this one.
            if !has_file(&inner, "xl.meta") && !has_file(&inner, "xl.json") {
                let files_before = self.files.len();
                self.add_files(&data, &inner, |name| is_part(name) || name == "xl.meta.bkp");
                if inner.is_empty() || self.files.len() > files_before {
                    self.add_if_emptied(&data)?;
                }
            }
        }
        // Parts beside the metadata are from before 2020. Otherwise, they belong to the key above this one.
        if own.iter().any(|(name, _)| is_part(name)) && (has_file(&own, "xl.json") || has_old_version(folder)) {
            self.add_files(folder, &own, is_part);
        }
        self.add_files(folder, &own, |name| name == "xl.meta.bkp" && has_file(&own, "xl.meta"));
        self.add_files(folder, &own, |name| matches!(name, "xl.meta" | "xl.json"));
        self.add_if_emptied(folder)
    }

    fn add_files(&mut self, folder: &Path, entries: &[(String, FileType)], is_own: impl Fn(&str) -> bool) {
        let own = entries.iter().filter(|(name, kind)| kind.is_file() && is_own(name));
        self.files.extend(own.map(|(name, _)| folder.join(name)));
    }

    fn add_if_emptied(&mut self, folder: &Path) -> Result<()> {
        let is_inside = |path: &&PathBuf| path.parent() == Some(folder);
        let named = self.files.iter().chain(&self.folders).filter(is_inside).count();
        if fs::read_dir(folder)?.nth(named).is_none() {
            self.folders.push(folder.to_owned());
        }
        Ok(())
    }
}

/// Returns the path and the kind of `relative`, unless it is absent or leads through a link.
fn without_links(directory: &Path, relative: &str) -> Result<Option<(PathBuf, FileType)>> {
    let mut path = directory.to_owned();
    let mut kind = None;
    for name in relative.split_terminator('/') {
        path.push(name);
        match unless_absent(fs::symlink_metadata(&path))? {
            Some(found) if !found.is_symlink() => kind = Some(found.file_type()),
            _ => return Ok(None),
        }
    }
    Ok(kind.map(|kind| (path, kind)))
}

/// Returns those entries of a folder whose names MinIO gives to a key's own files and folders.
fn entries(folder: &Path) -> Result<Vec<(String, FileType)>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("xl.") || is_part(&name) || is_data_folder(&name) {
            entries.push((name, entry.file_type()?));
        }
    }
    Ok(entries)
}

fn has_file(entries: &[(String, FileType)], wanted: &str) -> bool {
    entries.iter().any(|(name, kind)| name == wanted && !kind.is_dir())
}

fn has_old_version(folder: &Path) -> bool {
    let records = xl_meta::read(&DiskPath::local(folder), None).ok().flatten().unwrap_or_default();
    records.iter().any(|record| matches!(&record.write.kind, Kind::Object { folder, .. } if folder == MOVED))
}

fn is_data_folder(name: &str) -> bool {
    name == MOVED || (name.len() == 36 && name.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-'))
}

fn is_part(name: &str) -> bool {
    let number = name.strip_suffix(".meta").unwrap_or(name).strip_prefix("part.");
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}
