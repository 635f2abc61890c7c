//! A file or folder of one of MinIO's disks, on this machine or on another.

use std::fmt;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The disks of another machine. Each call waits until that machine answers, because an error counts as a failed disk.
pub trait Remote: Send + Sync {
    /// Returns the machine's name, which precedes a path in messages.
    fn name(&self) -> &str;

    fn kind(&self, path: &Path) -> io::Result<FileKind>;

    /// Reads up to `bytes` bytes. The result is empty only at the end of the file.
    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;

    /// Returns some of the entries after the first `skipped`, and whether more follow.
    fn list(&self, path: &Path, skipped: usize) -> io::Result<(Vec<Entry>, bool)>;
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
        self.kind().is_ok_and(|kind| kind == FileKind::File)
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
        self.offset = match to {
            SeekFrom::Start(offset) => offset,
            SeekFrom::Current(step) => self.offset.checked_add_signed(step).ok_or(ErrorKind::InvalidInput)?,
            SeekFrom::End(_) => return Err(ErrorKind::Unsupported.into()),
        };
        Ok(self.offset)
    }
}
