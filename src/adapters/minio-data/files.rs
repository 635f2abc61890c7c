//! A file or folder of one of MinIO's disks, on this machine or on another.

use std::fmt;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::NO_ANSWER;
use crate::scan::Position;

/// The number of bytes that every `Remote` returns in one call, if the file has them.
pub const WHOLE_READ_BYTES: usize = 256 << 10;

/// The disks of another machine. An error counts as a failed disk, unless its kind is `NO_ANSWER`.
pub trait Remote: Send + Sync {
    /// Returns the machine's name, which precedes a path in messages.
    fn name(&self) -> &str;

    fn kind(&self, path: &Path) -> io::Result<FileKind>;

    /// Reads up to `bytes` bytes. Fewer than `bytes` and fewer than 256 KiB mean that the file ends there.
    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;

    /// Returns some of the entries after the first `skipped`, and whether more follow.
    fn list(&self, path: &Path, skipped: usize) -> io::Result<(Vec<Entry>, bool)>;

    /// Returns what `Scans::page` returns on that machine, or `None` if its release cannot scan.
    fn scan(&self, path: &Path, after: Option<&Position>) -> io::Result<Option<Vec<u8>>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileKind {
    File,
    Folder,
    /// A symbolic link to a folder. This kind occurs only in a listing.
    LinkToFolder,
    Other,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    /// Whether the name is valid UTF-8. If not, `name` has replacement characters.
    pub is_text: bool,
    pub kind: FileKind,
}

pub trait Seekable: Read + Seek {}

impl<T: Read + Seek> Seekable for T {}

pub type DiskFile = Box<dyn Seekable>;
pub type Entries = Box<dyn Iterator<Item = io::Result<Entry>>>;

#[derive(Clone)]
pub struct DiskPath {
    remote: Option<Arc<dyn Remote>>,
    path: PathBuf,
}

struct RemoteFile {
    remote: Arc<dyn Remote>,
    path: PathBuf,
    offset: u64,
}

impl DiskPath {
    pub fn local(path: impl Into<PathBuf>) -> Self {
        Self { remote: None, path: path.into() }
    }

    pub fn remote(remote: Arc<dyn Remote>, path: PathBuf) -> Self {
        Self { remote: Some(remote), path }
    }

    /// Returns the path on the file's own machine.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn join(&self, name: impl AsRef<Path>) -> Self {
        Self { remote: self.remote.clone(), path: self.path.join(name) }
    }

    pub(crate) fn with_file_name(&self, name: &str) -> Self {
        Self { remote: self.remote.clone(), path: self.path.with_file_name(name) }
    }

    pub(crate) fn display(&self) -> String {
        format!("{}{}", self.remote.as_ref().map_or("", |remote| remote.name()), self.path.display())
    }

    /// Returns the kind of the file, following links.
    pub fn kind(&self) -> io::Result<FileKind> {
        match &self.remote {
            Some(remote) => remote.kind(&self.path),
            None => Ok(FileKind::from_file_type(fs::metadata(&self.path)?.file_type())),
        }
    }

    pub(crate) fn is_file(&self) -> bool {
        self.has_file().unwrap_or(false)
    }

    /// Like `is_file`, but fails if the file's machine does not answer.
    pub(crate) fn has_file(&self) -> io::Result<bool> {
        match self.kind() {
            Err(error) if error.kind() == NO_ANSWER => Err(error),
            kind => Ok(kind.is_ok_and(|kind| kind == FileKind::File)),
        }
    }

    /// Opens the file. A missing remote file is only noticed when it is read.
    pub(crate) fn open(&self) -> io::Result<DiskFile> {
        match &self.remote {
            Some(remote) => Ok(Box::new(RemoteFile { remote: remote.clone(), path: self.path.clone(), offset: 0 })),
            None => Ok(Box::new(File::open(&self.path)?)),
        }
    }

    pub(crate) fn read_exact_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        let mut file = self.open()?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(into)
    }

    /// Reads the first bytes of a regular file, at most `WHOLE_READ_BYTES`. Fewer bytes mean that the file has no more.
    pub(crate) fn read_start(&self, bytes: usize) -> io::Result<Vec<u8>> {
        if let Some(remote) = &self.remote {
            return remote.read(&self.path, 0, bytes);
        }
        let file = fs::metadata(&self.path)?;
        // Opening a pipe would block forever.
        if !file.is_file() {
            return Err(io::Error::other("it is no regular file"));
        }
        let mut start = vec![0; file.len().min(bytes as u64) as usize];
        File::open(&self.path)?.read_exact(&mut start)?;
        Ok(start)
    }

    /// Asks the folder's machine for a page of names. Returns `None` if the folder is local, or that machine cannot scan.
    pub(crate) fn scan_remotely(&self, after: Option<&Position>) -> io::Result<Option<Vec<u8>>> {
        self.remote.as_ref().map_or(Ok(None), |remote| remote.scan(&self.path, after))
    }

    /// Returns the entries of a folder, in the order of the file system.
    pub fn entries(&self) -> io::Result<Entries> {
        let Some(remote) = self.remote.clone() else {
            return Ok(Box::new(fs::read_dir(&self.path)?.map(|entry| Entry::from_dir_entry(&entry?))));
        };
        let (first, mut has_more) = remote.list(&self.path, 0)?;
        let path = self.path.clone();
        let mut skipped = first.len();
        let mut page = first.into_iter();
        Ok(Box::new(std::iter::from_fn(move || {
            if page.as_slice().is_empty() && std::mem::take(&mut has_more) {
                match remote.list(&path, skipped) {
                    Ok((next, more)) => {
                        skipped += next.len();
                        (page, has_more) = (next.into_iter(), more);
                    }
                    Err(error) => return Some(Err(error)),
                }
            }
            page.next().map(Ok)
        })))
    }
}

impl fmt::Debug for DiskPath {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.display())
    }
}

impl PartialEq for DiskPath {
    fn eq(&self, other: &Self) -> bool {
        self.display() == other.display()
    }
}

impl FileKind {
    fn from_file_type(kind: fs::FileType) -> Self {
        match (kind.is_file(), kind.is_dir()) {
            (true, _) => Self::File,
            (_, true) => Self::Folder,
            _ => Self::Other,
        }
    }
}

impl Entry {
    fn from_dir_entry(entry: &DirEntry) -> io::Result<Self> {
        let name = entry.file_name();
        let kind = entry.file_type()?;
        let kind = if kind.is_symlink() && entry.path().is_dir() {
            FileKind::LinkToFolder
        } else {
            FileKind::from_file_type(kind)
        };
        Ok(Self { name: name.to_string_lossy().into_owned(), is_text: name.to_str().is_some(), kind })
    }
}

impl Read for RemoteFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.remote.read(&self.path, self.offset, into.len())?;
        into.get_mut(..bytes.len()).ok_or(ErrorKind::InvalidData)?.copy_from_slice(&bytes);
        self.offset = self.offset.saturating_add(bytes.len() as u64);
        Ok(bytes.len())
    }
}

impl Seek for RemoteFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.offset = moved(self.offset, to)?;
        Ok(self.offset)
    }
}

/// Returns the offset after a seek in a file whose length is unknown.
pub fn moved(offset: u64, to: SeekFrom) -> io::Result<u64> {
    match to {
        SeekFrom::Start(offset) => Ok(offset),
        SeekFrom::Current(step) => offset.checked_add_signed(step).ok_or_else(|| ErrorKind::InvalidInput.into()),
        SeekFrom::End(_) => Err(ErrorKind::Unsupported.into()),
    }
}
