//! The disk cache for thumbnails, so that a restart does not lose them (docs/internals/file-tree.md). This module names
//! and encrypts the files, limits their total size, and removes those whose revision is gone.
//!
//! Invariant: the folder is only a cache. A thumbnail that is missing, damaged or cannot be written is made again, so
//! nothing is synced and no disk fault fails a request.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use onggi_cluster::id::{BucketId, EntryId, OwnerKey};
use onggi_cluster::metadata::tree;
use onggi_cluster::metadata::view::MetadataView;
use onggi_tasks::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::BoxError;
use crate::drive::revisions::StoredFile;
use crate::drive::thumbnails::EDITION;
use crate::drive::thumbnails::maker::ThumbnailSource;
use crate::drive::{DriveService, space};

/// File sizes are rounded up to whole blocks, which also limits the number of files.
const BLOCK_BYTES: u64 = 4096;
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// The first pause after a sweep that could not reach all groups, as at startup. It doubles up to `SWEEP_INTERVAL`.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The number of revisions that one read checks.
const REVISIONS_PER_READ: usize = 200;
/// A disk that hangs blocks at most this many threads, and blocks a request for at most `WAIT_MAX`.
const THREADS_MAX: usize = 4;
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The disk cache for thumbnails. It is cheap to clone.
#[derive(Clone)]
pub struct ThumbnailDiskCache(Arc<Folder>);

pub struct DiskBudget {
    pub bytes_max: u64,
    /// Nothing is written while the disk has less space than this.
    pub free_bytes_min: u64,
}

struct Folder {
    path: PathBuf,
    budget: DiskBudget,
    /// The size of the cache, or `None` until the folder has been listed. It may be too high, but never too low.
    used_bytes: Mutex<Option<u64>>,
    /// Held by the task that sweeps. Each disk of the machine runs such a task, because any disk may leave, but only
    /// one works at a time.
    sweeper: tokio::sync::Mutex<()>,
    threads: Arc<Semaphore>,
    /// Whether a request has timed out waiting for the disk, and the disk has finished no work since.
    is_stalled: AtomicBool,
}

/// The revision that a thumbnail was made from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Original {
    tree: (OwnerKey, BucketId),
    entry: EntryId,
    rev: u64,
}

impl Original {
    fn from_file_name(name: &str) -> Option<Self> {
        let mut numbers = name.split('-').map(|number| u64::from_str_radix(number, 16).ok());
        let mut next = || numbers.next().flatten();
        Some(Self { tree: (OwnerKey(next()?), BucketId(next()?)), entry: EntryId(next()?), rev: next()? })
    }

    /// Returns whether the revision was deleted permanently. A file in the trash still counts, because it may be
    /// restored.
    fn is_gone(self, view: &dyn MetadataView) -> onggi_cluster::Result<bool> {
        let space = space(self.tree.0, self.tree.1);
        let Some((record, _)) = tree::query::find_anywhere(view, space, self.entry)? else { return Ok(true) };
        Ok(tree::query::revision(view, space, &record, self.rev)?.is_none())
    }
}

/// Returns the name of the cache file, and the text that its encryption is bound to. That text includes the MD5,
/// because a restored backup may reuse the numbers.
fn names(file: &StoredFile, source: ThumbnailSource, edge: u32) -> (String, String) {
    let tree = file.tree.0;
    let entry = file.entry.record.id;
    let revision = &file.revision;
    let name = format!("{:x}-{:x}-{:x}-{:x}-{edge}", tree.owner.0, tree.bucket.0, entry.0, revision.rev);
    (name.clone(), format!("{name} {} {} {EDITION}", source.name(), hex::encode(revision.etag.md5)))
}

impl ThumbnailDiskCache {
    /// Creates the cache. Its folder is created when it is first needed, if the parent exists.
    pub fn new(path: PathBuf, budget: DiskBudget) -> Self {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        let (used_bytes, sweeper, is_stalled) = Default::default();
        Self(Arc::new(Folder { path, budget, used_bytes, sweeper, threads, is_stalled }))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let folder = self.0.clone();
        let permit = self.0.threads.clone().acquire_owned().await?;
        spawn_blocking(move || {
            let _permit = permit;
            let outcome = work(&folder);
            folder.is_stalled.store(false, Ordering::Relaxed);
            outcome
        })
        .await?
    }

    /// Like `blocking`, with a timeout for requests. While the disk is stalled, the work is started but not awaited;
    /// its completion shows that the disk is back.
    async fn blocking_with_timeout<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let was_stalled = self.0.is_stalled.load(Ordering::Relaxed);
        let outcome = timeout(if was_stalled { Duration::ZERO } else { WAIT_MAX }, self.blocking(work)).await;
        if outcome.is_err() && !was_stalled {
            self.0.is_stalled.store(true, Ordering::Relaxed);
        }
        outcome?
    }

    pub(super) async fn get(
        &self,
        drive: &DriveService,
        file: &StoredFile,
        source: ThumbnailSource,
        edge: u32,
    ) -> Option<Bytes> {
        let (name, bound_to) = names(file, source, edge);
        let key = drive.thumbnail_box.clone();
        self.blocking_with_timeout(move |folder| Ok(Bytes::from(key.open(&bound_to, &folder.read(&name)?)?))).await.ok()
    }

    pub(super) async fn put(
        &self,
        drive: &DriveService,
        file: &StoredFile,
        source: ThumbnailSource,
        edge: u32,
        picture: &Bytes,
    ) {
        let (name, bound_to) = names(file, source, edge);
        let key = drive.thumbnail_box.clone();
        let picture = picture.clone();
        let writing =
            self.blocking_with_timeout(move |folder| Ok(folder.write(&name, &key.seal(&bound_to, &picture)?)?));
        if let Err(error) = writing.await {
            tracing::info!(%error, "a thumbnail is kept in memory only");
        }
    }

    pub(super) async fn run_cleanup(self, drive: DriveService) {
        let _guard = self.0.sweeper.lock().await;
        let mut retry = RETRY_MIN;
        loop {
            match self.sweep(&drive).await {
                Ok(()) => {
                    retry = RETRY_MIN;
                    sleep(SWEEP_INTERVAL).await;
                }
                Err(error) => {
                    tracing::debug!(%error, "not all thumbnails could be checked");
                    sleep(retry).await;
                    retry = (retry * 2).min(SWEEP_INTERVAL);
                }
            }
        }
    }

    /// Removes the thumbnails whose revision is gone. If a group does not answer, only its own thumbnails stay
    /// unchecked.
    async fn sweep(&self, drive: &DriveService) -> Result<(), BoxError> {
        let names = self.blocking(|folder| Ok(folder.trim(&mut folder.used_bytes.lock(), 0)?)).await?;
        let mut cached: Vec<_> =
            names.into_iter().filter_map(|name| Some((Original::from_file_name(&name)?, name))).collect();
        cached.sort_unstable();
        let mut outcome = Ok(());
        for tree_files in cached.chunk_by(|(one, _), (other, _)| one.tree == other.tree) {
            outcome = self.sweep_tree(drive, tree_files).await.and(outcome);
        }
        outcome
    }

    async fn sweep_tree(&self, drive: &DriveService, cached: &[(Original, String)]) -> Result<(), BoxError> {
        for batch in cached.chunks(REVISIONS_PER_READ) {
            let owner = batch[0].0.tree.0;
            let batch = batch.to_vec();
            let gone = drive.metadata.read_owner(owner, move |view| {
                let mut gone = Vec::new();
                for (original, name) in &batch {
                    gone.extend(original.is_gone(view)?.then(|| name.clone()));
                }
                Ok(gone)
            });
            let gone = gone.await?;
            self.blocking(move |folder| Ok(gone.iter().try_for_each(|name| folder.remove(name))?)).await?;
        }
        Ok(())
    }
}

impl Folder {
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path.join(name))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // A file's modification time records its last use. Errors are ignored, so that a read-only disk still serves
        // the file.
        let _ = file.set_modified(SystemTime::now());
        Ok(bytes)
    }

    fn write(&self, name: &str, sealed: &[u8]) -> io::Result<()> {
        let bytes = (sealed.len() as u64).next_multiple_of(BLOCK_BYTES);
        let mut used = self.used_bytes.lock();
        if bytes > self.budget.bytes_max {
            return Ok(());
        }
        match DirBuilder::new().mode(0o700).create(&self.path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let disk = rustix::fs::statvfs(&self.path)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < self.budget.free_bytes_min {
            return Ok(());
        }
        if used.is_none_or(|used| used + bytes > self.budget.bytes_max) {
            // Space for many thumbnails is freed at once, because trimming needs a listing of the folder.
            self.trim(&mut used, bytes.max(self.budget.bytes_max / 10))?;
        }
        *used = used.map(|used| used + bytes);
        fs::write(self.path.join(name), sealed)
    }

    /// Removes the least recently used files until there is space for `wanted_bytes`. Returns the names of the
    /// remaining files.
    fn trim(&self, used: &mut Option<u64>, wanted_bytes: u64) -> io::Result<Vec<String>> {
        let mut files = Vec::new();
        for entry in ignore_not_found(fs::read_dir(&self.path))?.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name().into_string().ok().filter(|name| Original::from_file_name(name).is_some());
            if let (Some(name), Some(metadata)) = (name, ignore_not_found(entry.metadata())?) {
                files.push((metadata.modified()?, metadata.len().max(1).next_multiple_of(BLOCK_BYTES), name));
            }
        }
        files.sort_unstable();
        let mut total = files.iter().map(|(_, bytes, _)| bytes).sum::<u64>();
        let mut remaining = Vec::new();
        for (_, bytes, name) in files {
            if total + wanted_bytes > self.budget.bytes_max {
                self.remove(&name)?;
                total -= bytes;
            } else {
                remaining.push(name);
            }
        }
        *used = Some(total);
        Ok(remaining)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        ignore_not_found(fs::remove_file(self.path.join(name))).map(drop)
    }
}

fn ignore_not_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod on_disk_test;
