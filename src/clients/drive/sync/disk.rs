//! Atomic changes to the local folder. Files are only replaced or removed if they are unchanged since the last scan,
//! and nothing outside the folder is changed.

use std::fs::{DirBuilder, File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::scan::{identity, stamp};
use super::tree::{Identity, Stamp, Synced, Tree, ancestors, name_of};
use crate::attributes::{is_private_folder, make_private, set_executable, set_writable};

/// Directory in the synced folder for the state database and unfinished transfers. It is not synced.
pub const HIDDEN: &str = ".onggi-sync";
/// A marker file that exists in the hidden directory while the synced files are read-only.
const READ_ONLY: &str = "read-only";
/// Prefixes of files in the hidden directory: files being deleted, uploads and downloads.
const GONE: &str = "gone-";
pub const UP: &str = "up-";
pub const DOWN: &str = "down-";
/// Unfinished transfers are deleted after this time. The server does not keep uploads for longer, either.
const TRANSFER_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Maximum number of names that are tried for a conflicted copy.
const NAMES_MAX: u32 = 1000;
/// Limit of Linux file systems and of the drive.
const NAME_BYTES_MAX: usize = 255;
const EXTENSION_BYTES_MAX: usize = 17;
/// Maximum length of the machine's name in the names of conflicted copies.
const DEVICE_CHARS_MAX: usize = 30;

pub struct Disk {
    dir: PathBuf,
    hidden: PathBuf,
    /// Added to the name of a conflicted copy, followed by the date: `conflicted copy laptop 2026-11-23`.
    label: String,
}

/// An entry has changed since the last scan. A new scan and a new plan are needed.
#[derive(Debug, thiserror::Error)]
#[error("it was changed in the meantime")]
pub struct Changed;

impl Disk {
    pub fn open(dir: &Path, device: &str) -> Result<Self> {
        let hidden = dir.join(HIDDEN);
        std::fs::create_dir_all(&hidden)
            .with_context(|| say!("cannot create {}", "{} 폴더를 만들 수 없습니다", hidden.display()))?;
        let device = device.replace(|c: char| !c.is_alphanumeric() && c != '-', " ");
        let label = format!("conflicted copy {}", device.chars().take(DEVICE_CHARS_MAX).collect::<String>());
        Ok(Self { dir: dir.to_owned(), hidden, label: label.trim().to_owned() })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the path of a file in the hidden directory, which is not synced.
    pub fn hidden(&self, name: &str) -> PathBuf {
        self.hidden.join(name)
    }

    /// Returns an error if the hidden directory is missing, so that an unmounted folder is not taken for an empty one.
    pub fn check(&self) -> Result<()> {
        if !self.hidden.is_dir() {
            bail!(say!(
                "{} does not exist: is the disk still mounted? Nothing was changed",
                "{} 폴더가 없습니다. 디스크가 마운트되어 있는지 확인하세요. 아무것도 바꾸지 않았습니다",
                self.hidden.display()
            ));
        }
        Ok(())
    }

    /// Syncs all previous changes to disk.
    pub fn sync(&self) -> Result<()> {
        let dir = File::open(&self.dir)?;
        rustix::fs::syncfs(&dir).with_context(|| format!("cannot sync {} to disk", self.dir.display()))
    }

    /// Returns the full path of an entry. All parents must be real folders, so that no symbolic link leads out of the
    /// synced folder.
    fn checked_path(&self, path: &str) -> Result<PathBuf> {
        for folder in ancestors(path) {
            let is_folder = self.dir.join(folder).symlink_metadata().is_ok_and(|metadata| metadata.is_dir());
            if !is_folder {
                return Err(Changed.into());
            }
        }
        Ok(self.dir.join(path))
    }

    pub fn open_file(&self, path: &str, expected: &Stamp) -> Result<File> {
        let file = File::open(self.checked_path(path)?).map_err(|_| Changed)?;
        if stamp(&file.metadata()?) != *expected {
            return Err(Changed.into());
        }
        Ok(file)
    }

    /// Returns whether a file is in a subfolder that only its owner may enter.
    pub fn is_in_private_folder(&self, path: &str) -> bool {
        ancestors(path)
            .any(|folder| self.dir.join(folder).metadata().is_ok_and(|metadata| is_private_folder(&metadata)))
    }

    /// Sets or clears the write permission. A file that no longer exists or cannot be changed is left as it is.
    pub fn set_writable(&self, path: &str, is_writable: bool) {
        let file = self
            .checked_path(path)
            .ok()
            .filter(|file| file.symlink_metadata().is_ok_and(|metadata| metadata.is_file()));
        if let Some(opened) = file.and_then(|file| File::open(file).ok()) {
            set_writable(&opened, is_writable).ok();
        }
    }

    /// Changes the permissions of all synced files when the user's role has changed.
    pub fn apply_read_only(&self, synced: &Tree<Synced>, is_read_only: bool) -> Result<()> {
        let mark = self.hidden(READ_ONLY);
        if mark.exists() == is_read_only {
            return Ok(());
        }
        for entry in synced.values() {
            self.set_writable(&entry.local_path, !is_read_only);
        }
        let marked = if is_read_only { std::fs::write(&mark, "") } else { std::fs::remove_file(&mark) };
        marked.with_context(|| format!("cannot change {}", mark.display()))
    }

    /// Moves the complete file `new` to `path`. `old` is the stamp of the file that it replaces. If that file changes
    /// at the last moment, it is kept under another name.
    pub fn place(
        &self,
        new: &Path,
        path: &str,
        old: Option<&Stamp>,
        executable: Option<bool>,
        private: bool,
    ) -> Result<(Stamp, Option<Identity>)> {
        let target = self.checked_path(path)?;
        let opened = File::open(new)?;
        let Some(old) = old else {
            set_executable(&opened, executable)?;
            rename(new, &target, RenameFlags::NOREPLACE)?;
            return stamp_and_identity(&target.symlink_metadata()?);
        };
        let existing = target.symlink_metadata().map_err(|_| Changed)?;
        if stamp(&existing) != *old {
            return Err(Changed.into());
        }
        std::fs::set_permissions(new, existing.permissions())?;
        if private {
            make_private(&opened)?;
        }
        set_executable(&opened, executable)?;
        self.exchange(new, &target, path, old)?;
        stamp_and_identity(&target.symlink_metadata()?)
    }

    /// Exchanges both files and removes the replaced one if it still has the stamp `old`. Otherwise it is kept as a
    /// conflicted copy.
    fn exchange(&self, new: &Path, target: &Path, path: &str, old: &Stamp) -> Result<()> {
        rename(new, target, RenameFlags::EXCHANGE)?;
        let replaced = new.symlink_metadata()?;
        if replaced.is_file() && is_same_but_renamed(&replaced, old) {
            return Ok(std::fs::remove_file(new)?);
        }
        self.keep_as_conflicted_copy(new, path)
    }

    pub fn remove_file(&self, path: &str, expected: &Stamp) -> Result<()> {
        let target = self.checked_path(path)?;
        let aside = self.hidden(&format!("{GONE}{}", expected.inode));
        rename(&target, &aside, RenameFlags::NOREPLACE)?;
        let removed = aside.symlink_metadata()?;
        if removed.is_file() && is_same_but_renamed(&removed, expected) {
            return Ok(std::fs::remove_file(&aside)?);
        }
        if rename(&aside, &target, RenameFlags::NOREPLACE).is_err() {
            self.keep_as_conflicted_copy(&aside, path)?;
        }
        Err(Changed.into())
    }

    /// Cleans up after a process that was killed. Files that were being deleted are deleted, or restored if they had
    /// changed. Old unfinished transfers are deleted.
    pub fn recover(&self, synced: &Tree<Synced>) -> Result<()> {
        for entry in std::fs::read_dir(&self.hidden)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let metadata = entry.metadata()?;
            if name.starts_with(GONE) {
                let mut files = synced.values().filter_map(Synced::file);
                if files.any(|(_, file)| is_same_but_renamed(&metadata, &file.stamp)) {
                    std::fs::remove_file(entry.path())?
                } else {
                    self.keep_as_conflicted_copy(&entry.path(), "recovered")?
                }
            } else if [UP, DOWN].iter().any(|kind| name.starts_with(kind)) {
                let age = metadata.modified()?.elapsed().unwrap_or_default();
                if age > TRANSFER_AGE_MAX {
                    std::fs::remove_file(entry.path())?;
                }
            }
        }
        Ok(())
    }

    /// Removes a folder if it is empty.
    pub fn remove_folder(&self, path: &str) -> Result<()> {
        std::fs::remove_dir(self.checked_path(path)?).map_err(|error| match error.kind() {
            ErrorKind::DirectoryNotEmpty | ErrorKind::NotFound | ErrorKind::NotADirectory => Changed.into(),
            _ => error.into(),
        })
    }

    pub fn make_folder(&self, path: &str) -> Result<Option<Identity>> {
        let target = self.checked_path(path)?;
        match std::fs::create_dir(&target) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
            _ => {}
        }
        let created = target.symlink_metadata()?;
        if created.is_dir() { Ok(identity(&created)) } else { Err(Changed.into()) }
    }

    /// Creates a folder that only its owner may enter. An existing folder is left as it is.
    pub fn make_private_folder(&self, path: &str) -> Result<Option<Identity>> {
        // An error is ignored here, because `make_folder` runs into it again and reports it.
        DirBuilder::new().mode(0o700).create(self.checked_path(path)?).ok();
        self.make_folder(path)
    }

    pub fn relocate(&self, from: &str, to: &str) -> Result<()> {
        rename(&self.checked_path(from)?, &self.checked_path(to)?, RenameFlags::NOREPLACE)
    }

    /// Renames an entry to a conflicted copy in the same folder.
    pub fn set_aside(&self, path: &str) -> Result<()> {
        self.keep_as_conflicted_copy(&self.checked_path(path)?, path)
    }

    fn keep_as_conflicted_copy(&self, source: &Path, path: &str) -> Result<()> {
        let target = self.checked_path(path)?;
        let name = name_of(path);
        // Text after a dot that is longer than this is part of the name, not an extension.
        let dot = name.rfind('.').filter(|&dot| dot > 0 && name.len() - dot <= EXTENSION_BYTES_MAX);
        let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
        let date = time::OffsetDateTime::now_utc().date();
        for number in 1..=NAMES_MAX {
            let count = if number == 1 { String::new() } else { format!(" {number}") };
            let suffix = format!(" ({} {date}{count}){extension}", self.label);
            let stem = &stem[..stem.floor_char_boundary(NAME_BYTES_MAX.saturating_sub(suffix.len()))];
            match renameat_with(
                CWD,
                source,
                CWD,
                target.with_file_name(format!("{stem}{suffix}")),
                RenameFlags::NOREPLACE,
            ) {
                Ok(()) => return Ok(()),
                Err(rustix::io::Errno::EXIST) => {}
                Err(error) => return Err(error).with_context(|| format!("cannot rename {path} to a conflicted copy")),
            }
        }
        bail!("{path} already has {NAMES_MAX} conflicted copies from today")
    }
}

fn rename(from: &Path, to: &Path, flags: RenameFlags) -> Result<()> {
    use rustix::io::Errno;
    match renameat_with(CWD, from, CWD, to, flags) {
        Ok(()) => Ok(()),
        Err(Errno::EXIST | Errno::NOENT | Errno::NOTDIR | Errno::NOTEMPTY) => Err(Changed.into()),
        Err(Errno::INVAL | Errno::NOSYS) => {
            bail!("the file system of {} cannot rename without replacing (renameat2)", to.display())
        }
        Err(error) => Err(error).with_context(|| format!("cannot rename {} to {}", from.display(), to.display())),
    }
}

/// Compares stamps, ignoring the change time, which a rename updates, and `private`, which older state databases lack.
fn is_same_but_renamed(metadata: &Metadata, expected: &Stamp) -> bool {
    Stamp { changed_ns: expected.changed_ns, private: expected.private, ..stamp(metadata) } == *expected
}

fn stamp_and_identity(metadata: &Metadata) -> Result<(Stamp, Option<Identity>)> {
    Ok((stamp(metadata), identity(metadata)))
}

#[cfg(test)]
mod disk_test;
