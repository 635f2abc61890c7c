//! Runs the requests of one session, and keeps its open files and folders.
//!
//! Invariant: a session sees its own writes, also before it closes the file. sshfs depends on that, because it looks at a
//! file right after creating it, and sends the close after the program has gone on.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use onggi_admission::SessionCharge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::client::{Client, Operation};
use crate::failure::{Code, Failure, Result};
use crate::path::{PATH_BYTES_MAX, Path};
use crate::reader::FileReader;
use crate::session::listing::Listing;
use crate::store::FileInfo;
use crate::wire::{Handle, NewAttributes, OpenMode, Reply, Request};
use crate::writer::{FileWriter, set_modified, stat};

const HANDLES_MAX: usize = 256;
/// The memory of a handle, without the contents of its file or folder.
const HANDLE_BYTES: usize = PATH_BYTES_MAX + 1024;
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
    _memory: SessionCharge,
}

enum Kind {
    Reader(Path, FileReader),
    Writer(FileWriter),
    Folder(Listing),
}

impl Kind {
    fn path(&mut self) -> &mut Path {
        match self {
            Self::Reader(path, _) => path,
            Self::Writer(writer) => &mut writer.path,
            Self::Folder(listing) => &mut listing.path,
        }
    }

    /// Returns the path and the stored version of an open file, unless it has changes beyond that version.
    fn stored(&mut self) -> Option<(&Path, &mut FileReader)> {
        match self {
            Self::Reader(path, reader) => Some((&*path, reader)),
            Self::Writer(writer) => writer.stored(),
            Self::Folder(_) => None,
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

fn find_writer(open: &mut [Open], handle: Handle) -> Result<&mut FileWriter> {
    if let Kind::Writer(writer) = find(open, handle)? { Ok(writer) } else { Err(wrong_handle()) }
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
                    Kind::Reader(_, reader) => return Ok(Reply::Attributes(reader.info.clone())),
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
                self.end_other_draft(handle).await?;
                find_writer(&mut self.open, handle)?.write(&self.client, offset, data).await?;
            }
            Request::Sync(handle) => self.commit(handle).await?,
            Request::Close(handle) => self.close(handle).await?,
            Request::SetStat(path, attributes) => self.set_attributes(path, attributes).await?,
            Request::SetStatHandle(handle, attributes) => match find(&mut self.open, handle)? {
                Kind::Writer(writer) if attributes.bytes.is_some() || !writer.is_stored() => {
                    self.end_other_draft(handle).await?;
                    find_writer(&mut self.open, handle)?.set_attributes(&self.client, attributes).await?;
                }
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
            Kind::Reader(_, reader) => reader.is_downloading(),
            Kind::Writer(writer) => writer.pending().is_some(),
            Kind::Folder(_) => false,
        })
    }

    /// Frees what files and folders hold that the client has not used for a while.
    pub fn release_idle(&mut self) {
        for open in &mut self.open {
            if let Some((_, reader)) = open.kind.stored()
                && open.used_at.elapsed() > DOWNLOAD_IDLE_MAX
            {
                reader.pause();
            }
            if let Kind::Folder(listing) = &mut open.kind
                && open.used_at.elapsed() > LISTING_IDLE_MAX
            {
                listing.expire();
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

    /// Commits the changes of an open file, if it has any.
    async fn commit(&mut self, handle: Handle) -> Result<()> {
        let Kind::Writer(writer) = find(&mut self.open, handle)? else { return Ok(()) };
        if let Some(stored) = writer.commit(&self.client).await? {
            let path = writer.path.clone();
            self.note_stored(&path, &stored);
        }
        Ok(())
    }

    /// Lets all writers of a file continue from the version that this session has just stored.
    fn note_stored(&mut self, path: &Path, stored: &FileInfo) {
        for (own_path, reader) in self.writers().filter_map(FileWriter::stored) {
            if own_path == path {
                *reader = FileReader::new(stored.clone());
            }
        }
    }

    /// Commits what another handle has changed in the same file, before this one begins to change it.
    async fn end_other_draft(&mut self, handle: Handle) -> Result<()> {
        let writer = find_writer(&mut self.open, handle)?;
        if writer.is_stored() {
            let path = writer.path.clone();
            // The other handle keeps its failure, and reports it.
            let _ = self.commit_file(&path).await;
        }
        Ok(())
    }

    async fn close(&mut self, handle: Handle) -> Result<()> {
        if let Kind::Writer(writer) = find(&mut self.open, handle)? {
            writer.fail_if_incomplete();
        }
        let committed = self.commit(handle).await;
        self.open.retain(|open| open.handle != handle);
        committed
    }

    /// Commits the files at or below `path` that are being written.
    async fn commit_within(&mut self, path: &Path) -> Result<()> {
        let is_wanted = |open: &&Open| matches!(&open.kind, Kind::Writer(writer) if writer.path.is_within(path) && writer.pending().is_some());
        let handles: Vec<Handle> = self.open.iter().filter(is_wanted).map(|open| open.handle).collect();
        for handle in handles {
            self.commit(handle).await?;
        }
        Ok(())
    }

    /// Commits this file if it is being written.
    async fn commit_file(&mut self, path: &Path) -> Result<()> {
        if self.pending(path).is_some() { self.commit_within(path).await } else { Ok(()) }
    }

    async fn reserve_handle(&mut self) -> Result<SessionCharge> {
        if self.open.len() >= HANDLES_MAX {
            return Err(too_many());
        }
        Ok(self.client.memory.take(HANDLE_BYTES).await?)
    }

    fn add(&mut self, kind: Kind, permit: Option<OwnedSemaphorePermit>, memory: SessionCharge) -> Reply {
        self.last_handle += 1;
        let handle = Handle(self.last_handle);
        self.open.push(Open { handle, used_at: Instant::now(), kind, _permit: permit, _memory: memory });
        Reply::Handle(handle)
    }

    async fn open_file(&mut self, path: Path, mode: OpenMode, attributes: NewAttributes) -> Result<Reply> {
        let memory = self.reserve_handle().await?;
        self.commit_file(&path).await?;
        if mode.writes || mode.appends || mode.creates {
            let permit = self.room.writers.clone().try_acquire_owned().map_err(|_| too_many())?;
            let writer = FileWriter::open(&self.client, path, mode, attributes).await?;
            return Ok(self.add(Kind::Writer(writer), Some(permit), memory));
        }
        let info = stat(&self.client, &path).await?;
        if info.is_folder {
            return Err(Failure::is_a_folder());
        }
        Ok(self.add(Kind::Reader(path, FileReader::new(info)), None, memory))
    }

    async fn open_folder(&mut self, path: Path) -> Result<Reply> {
        let memory = self.reserve_handle().await?;
        let permit = self.room.listings.clone().try_acquire_owned().map_err(|_| too_many())?;
        let pending: Vec<(String, FileInfo)> = self
            .writers()
            .filter_map(|writer| Some((writer.path.name_in(&path)?.to_owned(), writer.pending()?)))
            .collect();
        let listing = Listing::open(&self.client, path, pending).await?;
        Ok(self.add(Kind::Folder(listing), Some(permit), memory))
    }

    async fn read(&mut self, handle: Handle, offset: u64, bytes: usize) -> Result<Reply> {
        if let Kind::Writer(writer) = find(&mut self.open, handle)? {
            if !writer.may_read() {
                return Err(wrong_handle());
            }
            if writer.pending().is_some_and(|info| offset >= info.bytes) {
                return Ok(Reply::EndOfFile);
            }
            self.end_other_draft(handle).await?;
            self.commit(handle).await?;
        }
        self.make_room_for_download(handle);
        let (path, reader) = find(&mut self.open, handle)?.stored().ok_or_else(wrong_handle)?;
        let pieces = reader.read(&self.client, path, offset, bytes).await?;
        Ok(if offset < reader.info.bytes { Reply::Data(pieces) } else { Reply::EndOfFile })
    }

    /// Pauses the download that was used least recently, if one for `handle` would be too many.
    fn make_room_for_download(&mut self, handle: Handle) {
        let mut others: Vec<(Instant, &mut FileReader)> = Vec::new();
        for open in &mut self.open {
            if let Some((_, reader)) = open.kind.stored()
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
            (None, Some(seconds)) => {
                let current = self.current_handles(&path).await;
                set_modified(&client, &path, seconds).await?;
                self.renew_etags(&current).await;
                Ok(())
            }
            (Some(_), _) => {
                let mut writer = FileWriter::open(&client, path, OpenMode::default(), NewAttributes::default()).await?;
                writer.set_attributes(&client, attributes).await?;
                if let Some(stored) = writer.commit(&client).await? {
                    self.note_stored(&writer.path, &stored);
                }
                Ok(())
            }
        }
    }

    /// Returns the handles of the files at or below `top` that nobody has changed while they were open.
    async fn current_handles(&mut self, top: &Path) -> Vec<Handle> {
        let mut handles = Vec::new();
        for open in &mut self.open {
            if let Some((path, reader)) = open.kind.stored()
                && path.is_within(top)
                && stat(&self.client, path).await.is_ok_and(|info| info.etag == reader.info.etag)
            {
                handles.push(open.handle);
            }
        }
        handles
    }

    /// Keeps open files usable after this session has given them a new name or time, which may change their ETags.
    async fn renew_etags(&mut self, handles: &[Handle]) {
        for open in &mut self.open {
            if handles.contains(&open.handle)
                && let Some((path, reader)) = open.kind.stored()
                && let Ok(info) = stat(&self.client, path).await
                && info.bytes == reader.info.bytes
            {
                reader.info = info;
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
        let current = self.current_handles(from).await;
        let target = to.clone();
        let operation = Operation("Rename", Method::POST);
        self.client.run(operation, from, move |store, from| store.rename(from, target, replaces)).await?;
        self.open.iter_mut().for_each(|open| open.kind.path().follow_rename(from, to));
        self.renew_etags(&current).await;
        Ok(())
    }
}
