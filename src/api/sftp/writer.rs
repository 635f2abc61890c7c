//! A file that is open for writing: the stored version that it knows, or the draft of the next one.
//!
//! Invariants: only `commit` changes the stored file, and nothing is committed after a write has failed. A draft that
//! keeps old contents is committed only over the version that the writer has opened or stored.

mod draft;
mod held;
mod upload;

use bytes::Bytes;
use http::Method;

use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::reader::FileReader;
use crate::store::{Expected, FileInfo};
use crate::wire::{NewAttributes, OpenMode};
use crate::writer::draft::Draft;

/// The most memory for writes that wait for an earlier one.
const WINDOW_BYTES: usize = 8 << 20;

pub struct FileWriter {
    pub path: Path,
    mode: OpenMode,
    state: State,
}

enum State {
    /// This stored version has everything that was written.
    Stored(FileReader),
    Changed(Box<Draft>),
    Failed(Failure),
}

impl FileWriter {
    /// Opens a file. The attributes apply only if it is created or truncated.
    pub async fn open(client: &Client, path: Path, mode: OpenMode, attributes: NewAttributes) -> Result<Self> {
        let existing = client.run(Operation("Open", Method::GET), &path, |store, path| store.check_write(path)).await?;
        let expected = match existing {
            Some(info) if info.is_folder => return Err(Failure::is_a_folder()),
            Some(_) if mode.creates && mode.is_exclusive => return Err(Failure::exists()),
            None if !mode.creates => return Err(Failure::not_found()),
            _ if mode.truncates && !mode.is_exclusive => Expected::Anything,
            Some(info) => return Ok(Self { path, mode, state: State::Stored(FileReader::new(info)) }),
            None => Expected::Nothing,
        };
        let mut draft = Draft::new(client, expected, None).await?;
        draft.announced_bytes = attributes.bytes.unwrap_or(0);
        draft.modified_seconds = attributes.modified_seconds;
        Ok(Self { path, mode, state: State::Changed(draft) })
    }

    pub fn may_read(&self) -> bool {
        self.mode.reads
    }

    pub fn is_stored(&self) -> bool {
        matches!(self.state, State::Stored(_))
    }

    /// Returns the path and the stored version, if the file has no changes beyond it.
    pub fn stored(&mut self) -> Option<(&Path, &mut FileReader)> {
        if let State::Stored(reader) = &mut self.state { Some((&self.path, reader)) } else { None }
    }

    /// Returns the file as its writer sees it, if it has changes that are not committed.
    pub fn pending(&self) -> Option<FileInfo> {
        if let State::Changed(draft) = &self.state { Some(draft.info()) } else { None }
    }

    /// Drops the changes. All further requests for this file fail.
    pub fn fail(&mut self, failure: Failure) {
        self.state = State::Failed(failure);
    }

    /// Drops the changes if the client has written less than it announced. Call it when the file is closed.
    pub fn fail_if_incomplete(&mut self) {
        if matches!(&self.state, State::Changed(draft) if draft.is_incomplete()) {
            self.fail(Failure::conflict("the file was closed before it had the announced size: nothing was stored"));
        }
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

    /// Sets attributes of the next version.
    pub async fn set_attributes(&mut self, client: &Client, attributes: NewAttributes) -> Result<()> {
        let result = self.take_draft(client).await.and_then(|mut draft| {
            if let Some(bytes) = attributes.bytes {
                draft.truncate(bytes)?;
            }
            draft.modified_seconds = attributes.modified_seconds.or(draft.modified_seconds);
            Ok(State::Changed(draft))
        });
        self.enter(result)
    }

    /// Stores the changes, if there are any, and returns the new version. A later write begins another one.
    pub async fn commit(&mut self, client: &Client) -> Result<Option<FileInfo>> {
        if self.is_stored() {
            return Ok(None);
        }
        let stored = match self.take_draft(client).await {
            Ok(draft) => (*draft).commit(client, &self.path).await,
            Err(failure) => Err(failure),
        };
        self.enter(stored.clone().map(|info| State::Stored(FileReader::new(info))))?;
        stored.map(Some)
    }

    /// Takes the draft out of the state, or begins one from the stored version. The caller must `enter` the next state.
    async fn take_draft(&mut self, client: &Client) -> Result<Box<Draft>> {
        match std::mem::replace(&mut self.state, State::Failed(Failure::unavailable())) {
            State::Changed(draft) => Ok(draft),
            State::Failed(failure) => Err(failure),
            State::Stored(old) => {
                // The commit checks this again, but sshfs reports only the errors of writes.
                if stat(client, &self.path).await?.etag != old.info.etag {
                    return Err(Failure::changed());
                }
                Draft::new(client, Expected::Etag(old.info.etag.clone()), Some(old)).await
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
