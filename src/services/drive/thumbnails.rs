//! Thumbnails of stored files (docs/internals/file-tree.md). This module caches them, queues the requests, and runs the
//! processes that make them. The caller decides who may see a thumbnail, and proves it by passing the `StoredFile`.
//!
//! Invariant: the source bytes of a thumbnail are never written to a disk, and the thumbnail is written only in
//! encrypted form.

mod colours;
pub mod maker;
pub mod on_disk;

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use onggi_admission::ticket;
use onggi_cluster::id::{EntryId, UserId};
use onggi_tasks::jobs::Jobs;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use rustix::process::Signal;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Error;
use crate::drive::DriveService;
use crate::drive::revisions::StoredFile;
use crate::drive::sandbox::{self, file_in_memory, find_program};
use crate::drive::slots::Slots;
use crate::drive::thumbnails::maker::ThumbnailSource;
use crate::drive::thumbnails::on_disk::ThumbnailDiskCache;

/// The version of the thumbnails. It is raised when the same file gets a better thumbnail, so that disks and browsers
/// drop their cached ones.
pub const EDITION: u32 = 2;
/// Limit for pictures and PDFs, which are held in memory whole.
const SOURCE_BYTES_MAX: u64 = 128 << 20;
/// Only this many bytes are read from the beginning of a video, and from its end, where many videos have their index.
const VIDEO_END_BYTES: u64 = 16 << 20;
const HEIF_EDGE_MIN: u32 = 1440;
/// The most requests that wait or run for the files of one owner. `WAITING_MAX` is the limit for all owners.
const WAITING_PER_OWNER_MAX: usize = 32;
const WAITING_MAX: usize = 128;
/// The time limit for waiting, reading the file and making the thumbnail together.
const TIME_MAX: Duration = Duration::from_secs(60);
/// The cache's overhead for an item, besides its picture.
const ITEM_BYTES: u64 = 256;
const TYPICAL_THUMBNAIL_BYTES: u64 = 30_000;

/// A cached result: a JPEG or a PNG, or the reason why the file has no thumbnail.
type ThumbnailResult = Result<Bytes, &'static str>;

#[derive(Debug, thiserror::Error)]
pub enum ThumbnailError {
    /// No thumbnail can be made of this file. Retrying does not help.
    #[error("the file has no thumbnail: {0}")]
    Impossible(&'static str),
    #[error("too many thumbnails are being made: try again")]
    Busy,
    #[error(transparent)]
    Service(#[from] Error),
}

impl From<io::Error> for ThumbnailError {
    fn from(error: io::Error) -> Self {
        tracing::warn!(%error, "cannot run the process that makes a thumbnail");
        Self::Busy
    }
}

/// The thumbnail service. One instance serves all disks of a process. It is cheap to clone.
#[derive(Clone)]
pub struct Thumbnails {
    shared: Arc<Shared>,
    on_disk: Option<ThumbnailDiskCache>,
}

struct Shared {
    cache: Cache<Key, ThumbnailResult, BySize>,
    slots: Slots,
    /// A queue for each owner. Only as many of an owner's requests wait for slots as there are slots, so that one
    /// gallery does not hold up other users. Each request holds a reference to the queue, so the reference count is the
    /// number of requests.
    owner_queues: Mutex<HashMap<UserId, Weak<Semaphore>>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    owner: UserId,
    entry: EntryId,
    rev: u64,
    /// The MD5 is needed because a tree that is deleted and created again reuses its numbers.
    md5: [u8; 16],
    source: ThumbnailSource,
    edge: u32,
}

#[derive(Clone)]
struct BySize;

impl Weighter<Key, ThumbnailResult> for BySize {
    fn weight(&self, _: &Key, cached: &ThumbnailResult) -> u64 {
        ITEM_BYTES + cached.as_ref().map_or(0, |picture| picture.len() as u64)
    }
}

/// A request for a thumbnail.
pub struct ThumbnailRequest<'a> {
    pub owner: UserId,
    pub file: &'a StoredFile,
    pub media_type: &'a str,
    /// The maximum length of the thumbnail's longer side.
    pub edge: u32,
}

/// The kinds of files that get a thumbnail, unless they are damaged. The default is none.
#[derive(Clone, Copy, Default)]
pub struct ThumbnailSupport([Option<ThumbnailSource>; 4]);

impl ThumbnailSupport {
    pub fn detect() -> Self {
        let can_make =
            |source: &ThumbnailSource| source.program().is_none_or(|program| find_program(program).is_some());
        Self(
            [ThumbnailSource::Picture, ThumbnailSource::Heif, ThumbnailSource::Pdf, ThumbnailSource::Video]
                .map(|source| Some(source).filter(can_make)),
        )
    }

    pub fn supports(self, media_type: &str, bytes: u64) -> bool {
        let fits =
            |source: &ThumbnailSource| bytes > 0 && (*source == ThumbnailSource::Video || bytes <= SOURCE_BYTES_MAX);
        ThumbnailSource::from_media_type(media_type).filter(fits).is_some_and(|source| self.0.contains(&Some(source)))
    }
}

impl Thumbnails {
    /// Creates the service with a memory cache of `cache_bytes`. Files that are too large for a slot get no thumbnail.
    pub fn new(slots: Slots, cache_bytes: u64) -> Self {
        let items = usize::try_from(cache_bytes / TYPICAL_THUMBNAIL_BYTES).unwrap_or(usize::MAX).max(1);
        let cache = Cache::with_weighter(items, cache_bytes, BySize);
        Self { shared: Arc::new(Shared { cache, slots, owner_queues: Mutex::default() }), on_disk: None }
    }

    /// Adds a disk cache, which keeps thumbnails across restarts.
    pub fn with_disk_cache(self, on_disk: ThumbnailDiskCache) -> Self {
        Self { on_disk: Some(on_disk), ..self }
    }

    /// Starts the job that removes the thumbnails of deleted files from the disk cache. It runs until the result is
    /// dropped.
    pub fn spawn_cleanup(&self, drive: &DriveService) -> Option<Jobs> {
        let state = (self.on_disk.clone()?, drive.clone());
        let jobs = Jobs::default();
        jobs.spawn_resumable("thumbnail cleanup", state, |(on_disk, drive)| on_disk.run_cleanup(drive));
        Some(jobs)
    }

    /// Returns a thumbnail from the cache, or makes it. Concurrent requests for the same thumbnail wait for one
    /// process, which ends if the request that started it ends.
    pub async fn get(&self, drive: &DriveService, request: ThumbnailRequest<'_>) -> Result<Bytes, ThumbnailError> {
        let ThumbnailRequest { owner, file, media_type, edge } = request;
        let source =
            ThumbnailSource::from_media_type(media_type).ok_or(ThumbnailError::Impossible("its type has none"))?;
        let input_bytes =
            file.revision.bytes.min(if source == ThumbnailSource::Video { 2 * VIDEO_END_BYTES } else { u64::MAX });
        let job_bytes = self.shared.slots.job_bytes;
        if input_bytes > SOURCE_BYTES_MAX.min(job_bytes / 2) {
            return Err(ThumbnailError::Impossible("it is too large"));
        }
        let revision = &file.revision;
        let key = Key { owner, entry: file.entry.record.id, rev: revision.rev, md5: revision.etag.md5, source, edge };
        if let Some(cached) = self.shared.cache.get(&key) {
            return cached.map_err(ThumbnailError::Impossible);
        }
        if let Some(on_disk) = &self.on_disk
            && let Some(picture) = on_disk.get(drive, file, source, edge).await
        {
            self.shared.cache.insert(key, Ok(picture.clone()));
            return Ok(picture);
        }
        let missing = "the server lacks the program for its type (heif-thumbnailer, pdftoppm, ffmpeg)";
        let missing = ThumbnailError::Impossible(missing);
        let program = source.program().map(|name| find_program(name).ok_or(missing)).transpose()?;
        let owner_queue = self.queue_of(owner)?;
        let memory = job_bytes - input_bytes;
        let generate = async {
            let _owner_permit = owner_queue.acquire().await;
            // Memory is reserved before the slot, so that an owner who waits for memory holds up no other owner.
            let _memory = ticket::reserve(self.shared.slots.charged_bytes()).await.map_err(|_| ThumbnailError::Busy)?;
            let _slot = self.shared.slots.for_request().await;
            let input = copy_in_memory(drive, file, source).await?;
            if source == ThumbnailSource::Heif {
                return make_from_heif(input, edge, program, memory).await;
            }
            let thumbnail = run_maker(input.try_clone()?, source, edge, program, memory).await?;
            // The `image` crate does not know all colour models of TIFF, such as YCbCr.
            let is_other_tiff = thumbnail.is_err() && media_type == "image/tiff";
            if !is_other_tiff {
                return Ok(thumbnail);
            }
            match ThumbnailSource::Video.program().and_then(find_program) {
                Some(program) => run_maker(input, ThumbnailSource::Video, edge, Some(program), memory).await,
                None => Ok(thumbnail),
            }
        };
        let generate = async {
            let thumbnail = generate.await?;
            if let (Some(on_disk), Ok(picture)) = (&self.on_disk, &thumbnail) {
                on_disk.put(drive, file, source, edge, picture).await;
            }
            Ok::<_, ThumbnailError>(thumbnail)
        };
        let cached = timeout(TIME_MAX, self.shared.cache.get_or_insert_async(&key, generate)).await;
        cached.map_err(|_| ThumbnailError::Busy)??.map_err(ThumbnailError::Impossible)
    }

    fn queue_of(&self, owner: UserId) -> Result<Arc<Semaphore>, ThumbnailError> {
        let mut owners = self.shared.owner_queues.lock();
        owners.retain(|_, queue| queue.strong_count() > 0);
        let is_full = owners.values().map(Weak::strong_count).sum::<usize>() >= WAITING_MAX;
        if is_full || owners.get(&owner).is_some_and(|queue| queue.strong_count() >= WAITING_PER_OWNER_MAX) {
            return Err(ThumbnailError::Busy);
        }
        let queue = owners.get(&owner).and_then(Weak::upgrade);
        let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(self.shared.slots.count.get())));
        owners.insert(owner, Arc::downgrade(&queue));
        Ok(queue)
    }
}

/// Copies a file into an in-memory file. The skipped middle of a video is a hole, which takes no memory.
async fn copy_in_memory(
    drive: &DriveService,
    file: &StoredFile,
    source: ThumbnailSource,
) -> Result<File, ThumbnailError> {
    let bytes = file.revision.bytes;
    let first = if source == ThumbnailSource::Video { bytes.min(VIDEO_END_BYTES) } else { bytes };
    let ranges: [Range<u64>; 2] = [0..first, bytes.saturating_sub(VIDEO_END_BYTES).max(first)..bytes];
    let copy = file_in_memory()?;
    for range in ranges.into_iter().filter(|range| !range.is_empty()) {
        let mut offset = range.start;
        let mut pieces = drive.read_file(file, range).await?.into_pieces();
        while let Some(piece) = pieces.next().await {
            // The file was removed in the meantime, or its disks are unavailable.
            let piece = piece.map_err(|_| Error::Vanished)?;
            copy.write_all_at(&piece, offset)?;
            offset += piece.len() as u64;
        }
    }
    Ok(copy)
}

/// Makes a thumbnail of a HEIF file in two steps. The external program writes a PNG, which is large for a photo, and
/// shrinks it by dropping pixels. So it makes a large picture, which is then shrunk and encoded again.
async fn make_from_heif(
    input: File,
    edge: u32,
    program: Option<PathBuf>,
    memory: u64,
) -> Result<ThumbnailResult, ThumbnailError> {
    let png = match run_maker(input, ThumbnailSource::Heif, edge.max(HEIF_EDGE_MIN), program, memory).await? {
        Ok(png) => png,
        Err(reason) => return Ok(Err(reason)),
    };
    let input = file_in_memory()?;
    input.write_all_at(&png, 0)?;
    run_maker(input, ThumbnailSource::Picture, edge, None, memory).await
}

async fn run_maker(
    input: File,
    source: ThumbnailSource,
    edge: u32,
    program: Option<PathBuf>,
    memory: u64,
) -> Result<ThumbnailResult, ThumbnailError> {
    let mut arguments = [maker::COMMAND, source.name(), &edge.to_string()].map(OsString::from).to_vec();
    arguments.extend(program.map(OsString::from));
    let (status, output) = sandbox::run(arguments, input, memory).await?;
    if status.signal() == Some(Signal::KILL.as_raw()) {
        // The machine was short of memory, which says nothing about the file.
        return Err(ThumbnailError::Busy);
    }
    let length = output.metadata()?.len();
    if status.code() == Some(sandbox::NOT_CONFINED.into()) {
        return Ok(Err("the server's kernel has no Landlock, without which it runs no other program on it"));
    }
    if !status.success() || !(1..=sandbox::OUTPUT_BYTES_MAX).contains(&length) {
        return Ok(Err("it is damaged, too large, or in a format that is not known"));
    }
    let mut picture = vec![0; length as usize];
    output.read_exact_at(&mut picture, 0)?;
    Ok(Ok(picture.into()))
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;

    #[test]
    fn one_owner_cannot_fill_the_queue() {
        let thumbnails = Thumbnails::new(Slots::new(NonZeroUsize::MIN, u64::MAX), 0);
        let fill = |owner| std::iter::from_fn(|| thumbnails.queue_of(UserId(owner)).ok()).collect::<Vec<_>>();
        let mut queues: Vec<_> = (1..=5).map(fill).collect();
        assert_eq!(queues.iter().map(Vec::len).collect::<Vec<_>>(), [32, 32, 32, 32, 0]);
        queues[0].truncate(30);
        assert_eq!(fill(5).len(), 2);
    }
}
