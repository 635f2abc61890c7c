//! Runs the requests of one session, and keeps its open files and folders.
//!
//! Invariant: a session sees its own writes, also before it closes the file. sshfs depends on that, because it looks at a
//! file right after creating it, and sends the close after the program has gone on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::client::{Client, Operation};
use crate::failure::{Code, Failure, Result};
use crate::path::Path;
use crate::reader::FileReader;
use crate::session::listing::Listing;
use crate::store::FileInfo;
use crate::wire::{Handle, NewAttributes, OpenMode, Reply, Request};
use crate::writer::{FileWriter, set_modified, stat};

const HANDLES_MAX: usize = 256;
/// The most files that a connection has open for writing, and the most open folders. Each of them holds some memory.
const WRITERS_MAX: usize = 16;
const LISTINGS_MAX: usize = 32;
/// The most downloads at once. Further open files take turns.
const DOWNLOADS_MAX: usize = 4;
const DOWNLOAD_IDLE_MAX: Duration = Duration::from_secs(10);
const LISTING_IDLE_MAX: Duration = Duration::from_secs(600);

/// The room for open files and folders, which the sessions of a connection share.
#[derive(Clone)]
pub struct Room {
    writers: Arc<Semaphore>,
    listings: Arc<Semaphore>,
}

impl Default for Room {
    fn default() -> Self {
        Self { writers: Arc::new(Semaphore::new(WRITERS_MAX)), listings: Arc::new(Semaphore::new(LISTINGS_MAX)) }
    }
}

pub struct Files {
    client: Client,
    room: Room,
    open: Vec<Open>,
    /// Handles are never used twice, so a stale one cannot reach another file.
    last_handle: u64,
}

struct Open {
    handle: Handle,
    used_at: Instant,
    kind: Kind,
    _permit: Option<OwnedSemaphorePermit>,
}

enum Kind {
    Reader(FileReader),
    Writer(FileWriter),
    Folder(Listing),
}

impl Kind {
    fn path(&mut self) -> &mut Path {
        match self {
            Self::Reader(reader) => &mut reader.path,
            Self::Writer(writer) => &mut writer.path,
            Self::Folder(listing) => &mut listing.path,
        }
    }
}

fn wrong_handle() -> Failure {
    Failure::conflict("the handle is not open for this")
}

fn too_many() -> Failure {
    Failure::conflict("too many files are open: close some of them")
}

fn find(open: &mut [Open], handle: Handle) -> Result<&mut Kind> {
    let found = open.iter_mut().find(|open| open.handle == handle).ok_or_else(wrong_handle)?;
    found.used_at = Instant::now();
    Ok(&mut found.kind)
}

impl Files {
    pub fn new(client: Client, room: Room) -> Self {
        Self { client, room, open: Vec::new(), last_handle: 0 }
    }

    pub async fn run(&mut self, request: Request) -> Result<Reply> {
        let client = &self.client;
        match request {
            Request::Open(path, mode, attributes) => return self.open_file(path, mode, attributes).await,
            Request::Read { handle, offset, bytes } => return self.read(handle, offset, bytes).await,
            Request::OpenFolder(path) => return self.open_folder(path).await,
            Request::ReadFolder(handle) => {
                let Kind::Folder(listing) = find(&mut self.open, handle)? else { return Err(wrong_handle()) };
                let entries = listing.read(client).await?;
                return Ok(if entries.is_empty() { Reply::EndOfFile } else { Reply::Entries(entries) });
            }
            Request::Stat(path) => return self.stat(&path).await.map(Reply::Attributes),
            Request::StatHandle(handle) => {
                let path = match find(&mut self.open, handle)? {
                    Kind::Reader(reader) => return Ok(Reply::Attributes(reader.info.clone())),
                    kind => kind.path().clone(),
                };
                return self.stat(&path).await.map(Reply::Attributes);
            }
            Request::RealPath(path) => return Ok(Reply::Path(path)),
            Request::Limits => return Ok(Reply::Limits { handles_max: HANDLES_MAX }),
            Request::Space(path) => {
                let space = client.run(Operation("Space", Method::GET), &path, |store, path| store.space(path));
                return space.await.map(Reply::Space);
            }
            Request::Write { handle, offset, data } => {
                let Kind::Writer(writer) = find(&mut self.open, handle)? else { return Err(wrong_handle()) };
                writer.write(client, offset, data).await?;
            }
            Request::Sync(handle) => {
                if let Kind::Writer(writer) = find(&mut self.open, handle)? {
                    writer.commit(client).await?;
                }
            }
            Request::Close(handle) => {
                let index = self.open.iter().position(|open| open.handle == handle).ok_or_else(wrong_handle)?;
                if let Kind::Writer(mut writer) = self.open.remove(index).kind {
                    writer.commit(client).await?;
                }
            }
            Request::SetStat(path, attributes) => self.set_attributes(path, attributes).await?,
            Request::SetStatHandle(handle, attributes) => match find(&mut self.open, handle)? {
                Kind::Writer(writer) => writer.set_attributes(client, attributes).await?,
                kind => {
                    let path = kind.path().clone();
                    self.set_attributes(path, attributes).await?;
                }
            },
            Request::Remove(path) => self.remove(&path).await?,
            Request::MakeFolder(path) => {
                client.run(Operation("MakeFolder", Method::PUT), &path, |store, path| store.make_folder(path)).await?;
            }
            Request::RemoveFolder(path) => {
                let operation = Operation("RemoveFolder", Method::DELETE);
                client.run(operation, &path, |store, path| store.remove_folder(path)).await?;
            }
            Request::Rename { from, to, replaces } => self.rename(&from, &to, replaces).await?,
        }
        Ok(Reply::Done)
    }

    /// Fails all files that are being written. Call it after a request that could not be parsed, which may have been a
    /// write to any of them.
    pub fn fail_writers(&mut self, failure: &Failure) {
        self.writers().for_each(|writer| writer.fail(failure.clone()));
    }

    /// Returns whether ending the session now would break an upload or a download.
    pub fn is_transferring(&self) -> bool {
        self.open.iter().any(|open| match &open.kind {
            Kind::Reader(reader) => reader.is_downloading(),
            Kind::Writer(writer) => writer.pending().is_some(),
            Kind::Folder(_) => false,
        })
    }

    /// Frees what files and folders hold that the client has not used for a while.
    pub fn release_idle(&mut self) {
        for open in &mut self.open {
            match &mut open.kind {
                Kind::Reader(reader) if open.used_at.elapsed() > DOWNLOAD_IDLE_MAX => reader.pause(),
                Kind::Folder(listing) if open.used_at.elapsed() > LISTING_IDLE_MAX => listing.expire(),
                _ => {}
            }
        }
    }

    fn writers(&mut self) -> impl Iterator<Item = &mut FileWriter> {
        self.open
            .iter_mut()
            .filter_map(|open| if let Kind::Writer(writer) = &mut open.kind { Some(writer) } else { None })
    }

    /// Returns the writer that has uncommitted changes of this file.
    fn pending(&mut self, path: &Path) -> Option<&mut FileWriter> {
        self.writers().find(|writer| writer.path == *path && writer.pending().is_some())
    }

    /// Commits the files at or below `path` that are being written.
    async fn commit_within(&mut self, path: &Path) -> Result<()> {
        for open in &mut self.open {
            if let Kind::Writer(writer) = &mut open.kind
                && writer.path.is_within(path)
                && writer.pending().is_some()
            {
                writer.commit(&self.client).await?;
            }
        }
        Ok(())
    }

    /// Commits this file if it is being written.
    async fn commit_file(&mut self, path: &Path) -> Result<()> {
        if self.pending(path).is_some() { self.commit_within(path).await } else { Ok(()) }
    }

    fn check_handles(&self) -> Result<()> {
        if self.open.len() < HANDLES_MAX { Ok(()) } else { Err(too_many()) }
    }

    fn add(&mut self, kind: Kind, permit: Option<OwnedSemaphorePermit>) -> Reply {
        self.last_handle += 1;
        let handle = Handle(self.last_handle);
        self.open.push(Open { handle, used_at: Instant::now(), kind, _permit: permit });
        Reply::Handle(handle)
    }

    async fn open_file(&mut self, path: Path, mode: OpenMode, attributes: NewAttributes) -> Result<Reply> {
        self.check_handles()?;
        self.commit_file(&path).await?;
        if mode.writes || mode.appends || mode.creates {
            let permit = self.room.writers.clone().try_acquire_owned().map_err(|_| too_many())?;
            let mut writer = FileWriter::open(&self.client, path, mode).await?;
            // The attributes are those of a new file. Its size is only a hint.
            if writer.pending().is_some() {
                writer.set_attributes(&self.client, NewAttributes { bytes: None, ..attributes }).await?;
            }
            return Ok(self.add(Kind::Writer(writer), Some(permit)));
        }
        let info = stat(&self.client, &path).await?;
        if info.is_folder {
            return Err(Failure::is_a_folder());
        }
        Ok(self.add(Kind::Reader(FileReader::new(path, info)), None))
    }

    async fn open_folder(&mut self, path: Path) -> Result<Reply> {
        self.check_handles()?;
        let permit = self.room.listings.clone().try_acquire_owned().map_err(|_| too_many())?;
        let pending: Vec<(String, FileInfo)> = self
            .writers()
            .filter_map(|writer| Some((writer.path.name_in(&path)?.to_owned(), writer.pending()?)))
            .collect();
        let listing = Listing::open(&self.client, path, pending).await?;
        Ok(self.add(Kind::Folder(listing), Some(permit)))
    }

    async fn read(&mut self, handle: Handle, offset: u64, bytes: usize) -> Result<Reply> {
        self.make_room_for_download(handle);
        let client = &self.client;
        let (pieces, file_bytes) = match find(&mut self.open, handle)? {
            Kind::Reader(reader) => (reader.read(client, offset, bytes).await?, reader.info.bytes),
            Kind::Writer(writer) if writer.may_read() => {
                if writer.pending().is_some_and(|info| offset >= info.bytes) {
                    return Ok(Reply::EndOfFile);
                }
                writer.commit(client).await?;
                let info = stat(client, &writer.path).await?;
                let mut reader = FileReader::new(writer.path.clone(), info);
                (reader.read(client, offset, bytes).await?, reader.info.bytes)
            }
            _ => return Err(wrong_handle()),
        };
        Ok(if offset < file_bytes { Reply::Data(pieces) } else { Reply::EndOfFile })
    }

    /// Pauses the download that was used least recently, if one for `handle` would be too many.
    fn make_room_for_download(&mut self, handle: Handle) {
        let mut others: Vec<(Instant, &mut FileReader)> = Vec::new();
        for open in &mut self.open {
            if let Kind::Reader(reader) = &mut open.kind
                && reader.is_downloading()
                && open.handle != handle
            {
                others.push((open.used_at, reader));
            }
        }
        if others.len() >= DOWNLOADS_MAX
            && let Some((_, reader)) = others.into_iter().min_by_key(|(used_at, _)| *used_at)
        {
            reader.pause();
        }
    }

    async fn stat(&mut self, path: &Path) -> Result<FileInfo> {
        if let Some(info) = self.pending(path).and_then(|writer| writer.pending()) {
            return Ok(info);
        }
        stat(&self.client, path).await
    }

    async fn set_attributes(&mut self, path: Path, attributes: NewAttributes) -> Result<()> {
        let client = self.client.clone();
        if let Some(writer) = self.pending(&path) {
            return writer.set_attributes(&client, attributes).await;
        }
        match (attributes.bytes, attributes.modified_seconds) {
            (None, None) => stat(&client, &path).await.map(drop),
            (None, Some(seconds)) => set_modified(&client, &path, seconds).await,
            (Some(_), _) => {
                let mut writer = FileWriter::open(&client, path, OpenMode::default()).await?;
                writer.set_attributes(&client, attributes).await?;
                writer.commit(&client).await
            }
        }
    }

    async fn remove(&mut self, path: &Path) -> Result<()> {
        let removed =
            self.client.run(Operation("Remove", Method::DELETE), path, |store, path| store.remove(path)).await;
        let is_gone = removed.as_ref().err().is_none_or(|failure| failure.code == Code::NoSuchFile);
        match self.pending(path) {
            Some(writer) if is_gone => {
                writer.fail(Failure::conflict("the file was deleted while it was open"));
                Ok(())
            }
            _ => removed,
        }
    }

    async fn rename(&mut self, from: &Path, to: &Path, replaces: bool) -> Result<()> {
        self.commit_within(from).await?;
        self.commit_file(to).await?;
        let target = to.clone();
        let operation = Operation("Rename", Method::POST);
        self.client.run(operation, from, move |store, from| store.rename(from, target, replaces)).await?;
        self.open.iter_mut().for_each(|open| open.kind.path().follow_rename(from, to));
        Ok(())
    }
}
