//! A file that is open for writing. The store takes whole files from front to back, so this module sorts the writes
//! within a window, and fills the gaps between them with the file's old contents or with zeros.
//!
//! Invariants: only `commit` changes the stored file, and nothing is committed after a write has failed.

mod held;
mod upload;

use std::time::SystemTime;

use bytes::Bytes;
use http::Method;
use onggi_formats::http::timestamp::unix_seconds;

use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::reader::FileReader;
use crate::store::{Expected, FileInfo, NewFile};
use crate::wire::{NewAttributes, OpenMode};
use crate::writer::held::HeldWrites;
use crate::writer::upload::Upload;

/// A file up to this size stays in memory until it is closed, so it can be written in any order.
const SMALL_BYTES: usize = 256 << 10;
/// The most memory for writes that wait for an earlier one.
const WINDOW_BYTES: usize = 8 << 20;
/// The most bytes of a file that the client may leave unwritten. They are stored as zeros.
const GAP_BYTES_MAX: u64 = 64 << 20;
const FILL_BYTES: u64 = 256 << 10;

pub struct FileWriter {
    pub path: Path,
    mode: OpenMode,
    state: State,
}

enum State {
    /// The stored file has everything that was written.
    Stored,
    Changed(Box<Draft>),
    Failed(Failure),
}

/// The next version of a file.
struct Draft {
    expected: Expected,
    /// The previous version, if its contents are kept.
    old: Option<FileReader>,
    /// How many bytes of `old` are kept.
    old_bytes: u64,
    held: HeldWrites,
    upload: Option<Upload>,
    /// The bytes before this offset have gone to the upload, and cannot be changed any more.
    sent_bytes: u64,
    written_bytes: u64,
    bytes: u64,
    modified_seconds: Option<u64>,
    /// The time that the upload was started with.
    sent_seconds: Option<u64>,
}

impl FileWriter {
    pub async fn open(client: &Client, path: Path, mode: OpenMode) -> Result<Self> {
        let existing = client.run(Operation("Open", Method::GET), &path, |store, path| store.check_write(path)).await?;
        let changed = |expected| State::Changed(Box::new(Draft::new(expected, None)));
        let state = match existing {
            Some(info) if info.is_folder => return Err(Failure::is_a_folder()),
            Some(_) if mode.creates && mode.is_exclusive => return Err(Failure::exists()),
            None if !mode.creates => return Err(Failure::not_found()),
            _ if mode.truncates && !mode.is_exclusive => changed(Expected::Anything),
            Some(_) => State::Stored,
            None => changed(Expected::Nothing),
        };
        Ok(Self { path, mode, state })
    }

    pub fn may_read(&self) -> bool {
        self.mode.reads
    }

    /// Returns the file as its writer sees it, if it has changes that are not committed.
    pub fn pending(&self) -> Option<FileInfo> {
        let State::Changed(draft) = &self.state else { return None };
        let modified_seconds = draft.modified_seconds.unwrap_or_else(|| unix_seconds(SystemTime::now()));
        Some(FileInfo { bytes: draft.bytes, modified_seconds, ..FileInfo::default() })
    }

    /// Drops the changes. All further requests for this file fail.
    pub fn fail(&mut self, failure: Failure) {
        self.state = State::Failed(failure);
    }

    pub async fn write(&mut self, client: &Client, offset: u64, data: Bytes) -> Result<()> {
        let result = async {
            let mut draft = self.take_draft(client).await?;
            let offset = if self.mode.appends { draft.bytes } else { offset };
            draft.write(offset, data)?;
            draft.make_room(client, &self.path).await?;
            Ok(State::Changed(draft))
        };
        let result = result.await;
        self.enter(result)
    }

    pub async fn set_attributes(&mut self, client: &Client, attributes: NewAttributes) -> Result<()> {
        if let Some(bytes) = attributes.bytes {
            let result = self.take_draft(client).await.and_then(|mut draft| {
                draft.truncate(bytes)?;
                Ok(State::Changed(draft))
            });
            self.enter(result)?;
        }
        match (&mut self.state, attributes.modified_seconds) {
            (State::Failed(failure), _) => return Err(failure.clone()),
            (State::Changed(draft), Some(seconds)) => draft.modified_seconds = Some(seconds),
            (State::Stored, Some(seconds)) => set_modified(client, &self.path, seconds).await?,
            (_, None) => {}
        }
        Ok(())
    }

    /// Stores the file as it is now. A later write begins another version.
    pub async fn commit(&mut self, client: &Client) -> Result<()> {
        let result = match std::mem::replace(&mut self.state, State::Stored) {
            State::Stored => Ok(()),
            State::Changed(draft) => (*draft).commit(client, &self.path).await,
            State::Failed(failure) => Err(failure),
        };
        self.enter(result.map(|()| State::Stored))
    }

    /// Takes the draft out of the state, or begins one from the stored file. The caller must `enter` the next state.
    async fn take_draft(&mut self, client: &Client) -> Result<Box<Draft>> {
        match std::mem::replace(&mut self.state, State::Stored) {
            State::Changed(draft) => Ok(draft),
            State::Failed(failure) => Err(failure),
            State::Stored => {
                let info = stat(client, &self.path).await?;
                let expected = Expected::Etag(info.etag.clone());
                Ok(Box::new(Draft::new(expected, Some(FileReader::new(self.path.clone(), info)))))
            }
        }
    }

    fn enter(&mut self, next: Result<State>) -> Result<()> {
        self.state = next.unwrap_or_else(State::Failed);
        if let State::Failed(failure) = &self.state { Err(failure.clone()) } else { Ok(()) }
    }
}

pub async fn stat(client: &Client, path: &Path) -> Result<FileInfo> {
    client.run(Operation("Stat", Method::GET), path, |store, path| store.stat(path)).await
}

pub async fn set_modified(client: &Client, path: &Path, seconds: u64) -> Result<()> {
    client.run(Operation("SetTime", Method::PATCH), path, move |store, path| store.set_modified(path, seconds)).await
}

impl Draft {
    fn new(expected: Expected, old: Option<FileReader>) -> Self {
        let old_bytes = old.as_ref().map_or(0, |old| old.info.bytes);
        Self {
            expected,
            old,
            old_bytes,
            held: HeldWrites::default(),
            upload: None,
            sent_bytes: 0,
            written_bytes: 0,
            bytes: old_bytes,
            modified_seconds: None,
            sent_seconds: None,
        }
    }

    fn write(&mut self, offset: u64, data: Bytes) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        self.written_bytes += data.len() as u64;
        let end = offset.saturating_add(data.len() as u64);
        self.check_change(offset, end)?;
        self.bytes = self.bytes.max(end);
        self.held.write(offset, data);
        Ok(())
    }

    fn truncate(&mut self, bytes: u64) -> Result<()> {
        self.check_change(bytes, bytes)?;
        self.held.truncate(bytes);
        self.old_bytes = self.old_bytes.min(bytes);
        self.bytes = bytes;
        Ok(())
    }

    fn check_change(&self, start: u64, end: u64) -> Result<()> {
        if start < self.sent_bytes {
            return Err(Failure::unsupported("a large file must be written from front to back: nothing was stored"));
        }
        if end > self.old_bytes + self.written_bytes + GAP_BYTES_MAX {
            let message = format!("a file cannot have over {} MiB of gaps: nothing was stored", GAP_BYTES_MAX >> 20);
            return Err(Failure::unsupported(message));
        }
        Ok(())
    }

    /// Passes writes on to the upload until the rest fits into memory. A gap is filled only when the window is full,
    /// because the write for it may still come.
    async fn make_room(&mut self, client: &Client, path: &Path) -> Result<()> {
        while self.held.memory_bytes() > SMALL_BYTES {
            let has_gap = self.held.first_offset() != Some(self.sent_bytes);
            if has_gap && self.held.memory_bytes() <= WINDOW_BYTES {
                return self.upload(client, path).reserve_window().await;
            }
            let piece = self.next_piece(client).await?;
            self.upload(client, path).send(piece).await?;
        }
        Ok(())
    }

    fn upload(&mut self, client: &Client, path: &Path) -> &mut Upload {
        self.upload.get_or_insert_with(|| {
            self.sent_seconds = self.modified_seconds;
            let file = NewFile { expected: self.expected.clone(), bytes: None, modified_seconds: self.sent_seconds };
            Upload::start(client.clone(), path.clone(), file)
        })
    }

    /// Returns the bytes that follow those that were sent, and counts them as sent.
    async fn next_piece(&mut self, client: &Client) -> Result<Bytes> {
        let start = self.sent_bytes;
        let gap_end = self.held.first_offset().unwrap_or(self.bytes).min(start + FILL_BYTES);
        let piece = match (self.held.take(start), &mut self.old) {
            (Some(written), _) => written,
            (None, Some(old)) if start < self.old_bytes => {
                let bytes = (gap_end.min(self.old_bytes) - start) as usize;
                old.read(client, start, bytes).await?.concat().into()
            }
            (None, _) => vec![0; (gap_end - start) as usize].into(),
        };
        self.sent_bytes += piece.len() as u64;
        if self.sent_bytes >= self.old_bytes {
            self.old = None;
        }
        Ok(piece)
    }

    async fn commit(mut self, client: &Client, path: &Path) -> Result<()> {
        if self.upload.is_none() && self.bytes <= SMALL_BYTES as u64 {
            let mut contents = Vec::with_capacity(self.bytes as usize);
            while self.sent_bytes < self.bytes {
                let piece = self.next_piece(client).await?;
                contents.extend_from_slice(&piece);
            }
            let file =
                NewFile { expected: self.expected, bytes: Some(self.bytes), modified_seconds: self.modified_seconds };
            return upload::put_whole(client, path, file, contents.into()).await;
        }
        while self.sent_bytes < self.bytes {
            let piece = self.next_piece(client).await?;
            self.upload(client, path).send(piece).await?;
        }
        if let Some(upload) = self.upload.take() {
            upload.finish().await?;
        }
        match self.modified_seconds {
            Some(seconds) if self.sent_seconds != Some(seconds) => set_modified(client, path, seconds).await,
            _ => Ok(()),
        }
    }
}
