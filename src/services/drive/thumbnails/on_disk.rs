//! Thumbnails in a folder of the machine, so that a restart does not lose them (docs/internals/file-tree.md).
//! Owns: the names and the encryption of these files, the limit of their size, and removing those whose revision is gone.
//! Invariant: the folder is a cache. Whatever is missing, damaged or cannot be written is made again, so nothing is synced
//! and no fault of the disk fails a request.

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
use onggi_storage_engine::env::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::BoxError;
use crate::drive::revisions::StoredFile;
use crate::drive::thumbnails::EDITION;
use crate::drive::thumbnails::maker::Source;
use crate::drive::{DriveService, space};

/// A file counts in whole blocks, which also limits their number.
const BLOCK_BYTES: u64 = 4096;
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// After a sweep that could not ask all groups, as at a start. It doubles up to the interval.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// Revisions that one read looks for.
const REVISIONS_AT_ONCE: usize = 200;
/// A disk that hangs keeps no more threads than these, and a request no longer than this.
const THREADS_MAX: usize = 4;
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Cheap to clone.
#[derive(Clone)]
pub struct OnDisk(Arc<Folder>);

pub struct DiskBudget {
    pub bytes_max: u64,
    /// Nothing is written while the disk has less space than this.
    pub free_bytes_min: u64,
}

struct Folder {
    path: PathBuf,
    budget: DiskBudget,
    /// `None` until the folder has been listed. It may be too high, but not too low.
    used_bytes: Mutex<Option<u64>>,
    /// Each disk of the machine has a task for sweeps, because any of them may leave. One at a time does them.
    sweeper: tokio::sync::Mutex<()>,
    threads: Arc<Semaphore>,
    /// A request has waited in vain, and the disk has ended no work since.
    is_late: AtomicBool,
}

/// What a thumbnail is of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Original {
    tree: (OwnerKey, BucketId),
    entry: EntryId,
    rev: u64,
}

impl Original {
    fn of_name(name: &str) -> Option<Self> {
        let mut numbers = name.split('-').map(|number| u64::from_str_radix(number, 16).ok());
        let mut next = || numbers.next().flatten();
        Some(Self { tree: (OwnerKey(next()?), BucketId(next()?)), entry: EntryId(next()?), rev: next()? })
    }

    /// A file in the trash is still there, because it may come back.
    fn is_gone(self, view: &dyn MetadataView) -> onggi_cluster::Result<bool> {
        let space = space(self.tree.0, self.tree.1);
        let Some((record, _)) = tree::query::wherever(view, space, self.entry)? else { return Ok(true) };
        Ok(tree::query::revision(view, space, &record, self.rev)?.is_none())
    }
}

/// Returns the name of the file, and what its encryption is bound to: a restored backup may repeat the numbers.
fn names(file: &StoredFile, source: Source, edge: u32) -> (String, String) {
    let (tree, entry, revision) = (file.tree.0, file.entry.record.id, &file.revision);
    let name = format!("{:x}-{:x}-{:x}-{:x}-{edge}", tree.owner.0, tree.bucket.0, entry.0, revision.rev);
    (name.clone(), format!("{name} {} {} {EDITION}", source.name(), hex::encode(revision.etag.md5)))
}

impl OnDisk {
    /// The folder is made when it is first needed, if its parent exists.
    pub fn new(path: PathBuf, budget: DiskBudget) -> Self {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        let (used_bytes, sweeper, is_late) = Default::default();
        Self(Arc::new(Folder { path, budget, used_bytes, sweeper, threads, is_late }))
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let (folder, permit) = (self.0.clone(), self.0.threads.clone().acquire_owned().await?);
        spawn_blocking(move || {
            let _permit = permit;
            let outcome = work(&folder);
            folder.is_late.store(false, Ordering::Relaxed);
            outcome
        })
        .await?
    }

    /// Like `blocking`, for a request. While the disk is late, the work is only begun, which shows when it is back.
    async fn in_time<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let was_late = self.0.is_late.load(Ordering::Relaxed);
        let outcome = timeout(if was_late { Duration::ZERO } else { WAIT_MAX }, self.blocking(work)).await;
        if outcome.is_err() && !was_late {
            self.0.is_late.store(true, Ordering::Relaxed);
        }
        outcome?
    }

    pub(super) async fn get(
        &self,
        drive: &DriveService,
        file: &StoredFile,
        source: Source,
        edge: u32,
    ) -> Option<Bytes> {
        let ((name, bound_to), key) = (names(file, source, edge), drive.thumbnail_box.clone());
        self.in_time(move |folder| Ok(Bytes::from(key.open(&bound_to, &folder.read(&name)?)?))).await.ok()
    }

    pub(super) async fn put(
        &self,
        drive: &DriveService,
        file: &StoredFile,
        source: Source,
        edge: u32,
        picture: &Bytes,
    ) {
        let ((name, bound_to), key, picture) =
            (names(file, source, edge), drive.thumbnail_box.clone(), picture.clone());
        let writing = self.in_time(move |folder| Ok(folder.write(&name, &key.seal(&bound_to, &picture)?)?));
        if let Err(error) = writing.await {
            tracing::info!(%error, "a thumbnail is kept in memory only");
        }
    }

    pub(super) async fn keep_tidy(self, drive: DriveService) {
        let (_turn, mut retry) = (self.0.sweeper.lock().await, RETRY_MIN);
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

    /// A group that does not answer keeps only its own thumbnails from being checked.
    async fn sweep(&self, drive: &DriveService) -> Result<(), BoxError> {
        let names = self.blocking(|folder| Ok(folder.trim(&mut folder.used_bytes.lock(), 0)?)).await?;
        let mut kept: Vec<_> = names.into_iter().filter_map(|name| Some((Original::of_name(&name)?, name))).collect();
        kept.sort_unstable();
        let mut outcome = Ok(());
        for of_tree in kept.chunk_by(|(one, _), (other, _)| one.tree == other.tree) {
            outcome = self.sweep_tree(drive, of_tree).await.and(outcome);
        }
        outcome
    }

    async fn sweep_tree(&self, drive: &DriveService, kept: &[(Original, String)]) -> Result<(), BoxError> {
        for some in kept.chunks(REVISIONS_AT_ONCE) {
            let (owner, some) = (some[0].0.tree.0, some.to_vec());
            let gone = drive.metadata.read_owner(owner, move |view| {
                let mut gone = Vec::new();
                for (original, name) in &some {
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
        let (mut file, mut bytes) = (File::open(self.path.join(name))?, Vec::new());
        file.read_to_end(&mut bytes)?;
        // The time of a file is that of its last use. A disk that takes no writes still serves it.
        let _ = file.set_modified(SystemTime::now());
        Ok(bytes)
    }

    fn write(&self, name: &str, sealed: &[u8]) -> io::Result<()> {
        let (bytes, mut used) = ((sealed.len() as u64).next_multiple_of(BLOCK_BYTES), self.used_bytes.lock());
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
            // Space for many is freed at once, because it takes a listing.
            self.trim(&mut used, bytes.max(self.budget.bytes_max / 10))?;
        }
        *used = used.map(|used| used + bytes);
        fs::write(self.path.join(name), sealed)
    }

    /// Removes those that were used longest ago, until there is space for `wanted_bytes`. Returns the names of the
    /// others.
    fn trim(&self, used: &mut Option<u64>, wanted_bytes: u64) -> io::Result<Vec<String>> {
        let mut files = Vec::new();
        for entry in present(fs::read_dir(&self.path))?.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name().into_string().ok().filter(|name| Original::of_name(name).is_some());
            if let (Some(name), Some(about)) = (name, present(entry.metadata())?) {
                files.push((about.modified()?, about.len().max(1).next_multiple_of(BLOCK_BYTES), name));
            }
        }
        files.sort_unstable();
        let (mut total, mut left) = (files.iter().map(|(_, bytes, _)| bytes).sum::<u64>(), Vec::new());
        for (_, bytes, name) in files {
            if total + wanted_bytes > self.budget.bytes_max {
                self.remove(&name)?;
                total -= bytes;
            } else {
                left.push(name);
            }
        }
        *used = Some(total);
        Ok(left)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        present(fs::remove_file(self.path.join(name))).map(drop)
    }
}

fn present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod on_disk_test;
