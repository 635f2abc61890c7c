//! Snapshot install: replaces the state of a group by that of a snapshot file, completely or not at all. The intent, a
//! small file next to the snapshot, marks an install as begun.
//!
//! Invariant: a partly replaced state is never visible after a crash. The intent is durable before the first record
//! changes, and is removed only after the new state was flushed. While it exists, opening the group repeats the
//! install.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use onggi_storage_engine::env::OpenMode;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{self as engine, Context};
use onggi_types::format::Record;

use super::format::AppliedRecord;
use super::group_keys::GroupKeys;
use super::snapshot_file::{BlockKind, SnapshotFile, SnapshotFiles, for_each_pair, unreadable_as_corrupt};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId};
use crate::metadata::key::GroupSpace;

/// Replaces the state of the group by that of `file`, and then removes the file.
pub async fn install(
    store: &MetadataStore,
    keys: &Arc<GroupKeys>,
    files: &SnapshotFiles,
    file: Arc<SnapshotFile>,
) -> Result<()> {
    if file.group() != keys.group() {
        return Err(Error::new(
            ErrorKind::Internal,
            format!("install snapshot: it is a snapshot of group {}", file.group().0),
        ));
    }
    let install = Install { store: store.clone(), keys: keys.clone(), files: files.clone() };
    blocking(move || {
        install.write_intent()?;
        install.replace(&file).map_err(|error| install.failed(error))
    })
    .await?;
    finish(store, keys, files).await
}

/// Completes an install that was interrupted by a crash. Must be called before the group is opened.
pub async fn resume(store: &MetadataStore, keys: &Arc<GroupKeys>, files: &SnapshotFiles) -> Result<()> {
    let install = Install { store: store.clone(), keys: keys.clone(), files: files.clone() };
    let resumed = blocking(move || {
        if !has_intent(&install.files, install.keys.group())? {
            return Ok(false);
        }
        // A read-only database would keep all rows in memory, and could not flush them.
        if install.store.is_degraded() {
            let context = "the disk is too full to complete the install of a snapshot";
            return Err(engine::Error::new(engine::ErrorKind::Full, context));
        }
        install.open_staged().and_then(|file| install.replace(&file)).map_err(|error| install.failed(error))?;
        Ok(true)
    })
    .await?;
    if resumed {
        tracing::info!(group = keys.group().0, "completed the interrupted install of a snapshot");
        finish(store, keys, files).await?;
    }
    Ok(())
}

/// Returns the size of the snapshot whose install is running or was interrupted. Blocks.
pub fn unfinished_bytes(files: &SnapshotFiles, group: GroupId) -> engine::Result<Option<u64>> {
    if !has_intent(files, group)? {
        return Ok(None);
    }
    // The install may have ended just now. Any other error is left to `resume`.
    Ok(Some(files.staged_bytes(group).unwrap_or(0)))
}

/// Returns the position that a group will have when its running or interrupted install is complete. Returns `None` also
/// if the file cannot be read, which is left to `resume`. Blocks.
pub fn unfinished_position(files: &SnapshotFiles, group: GroupId) -> engine::Result<Option<AppliedRecord>> {
    Ok(if has_intent(files, group)? { files.staged_position(group).ok() } else { None })
}

/// Removes the files that interrupted transfers have left, also of groups that this disk never opens again. No transfer
/// may be running. Blocks.
pub fn remove_abandoned(files: &SnapshotFiles) -> engine::Result<()> {
    for group in files.groups()? {
        if !has_intent(files, group)? {
            files.remove_all(group)?;
        }
    }
    Ok(())
}

async fn finish(store: &MetadataStore, keys: &Arc<GroupKeys>, files: &SnapshotFiles) -> Result<()> {
    store.flush().await?;
    let install = Install { store: store.clone(), keys: keys.clone(), files: files.clone() };
    blocking(move || install.remove_intent_and_file()).await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> engine::Result<T> + Send + 'static) -> Result<T> {
    let result = spawn_blocking(work).await;
    Ok(result.map_err(|panic| Error::caused_by(ErrorKind::Internal, "install snapshot", panic))??)
}

struct Install {
    store: MetadataStore,
    keys: Arc<GroupKeys>,
    files: SnapshotFiles,
}

impl Install {
    fn write_intent(&self) -> engine::Result<()> {
        let fs = &*self.files.fs;
        ignore_not_found(fs.remove(&self.intent_path()))?;
        let intent = fs.open(&self.intent_path(), OpenMode::CreateNew).context("begin install")?;
        intent.write_at(&[IoSlice::new(b"install\n")], 0).context("begin install")?;
        intent.sync_data().context("begin install")?;
        fs.sync_directory(&self.files.directory).context("begin install")
    }

    fn remove_intent_and_file(&self) -> engine::Result<()> {
        let fs = &*self.files.fs;
        // The intent is removed first, because an intent without its file could not be resumed.
        ignore_not_found(fs.remove(&self.intent_path()))?;
        fs.sync_directory(&self.files.directory).context("end install")?;
        self.files.remove_tables(self.keys.group(), None)?;
        ignore_not_found(fs.remove(&self.files.staging_path(self.keys.group())))
    }

    /// Reads the whole staging file.
    fn open_staged(&self) -> engine::Result<SnapshotFile> {
        self.files.open(&self.files.staging_path(self.keys.group())).map_err(unreadable_as_corrupt)
    }

    /// Replaces the state, with one batch per block, and then table by table. The state is incomplete until the end,
    /// which the intent makes safe.
    fn replace(&self, file: &SnapshotFile) -> engine::Result<()> {
        // The old state may have a larger range than the new one, if the group was split in between. No other group on
        // this node uses that range (docs/internals/consensus.md).
        let mut batch = self.store.batch();
        let view = self.store.snapshot();
        for mut keys in [self.keys.state_keys(&view)?, self.keys.keys_for_recorded_range(file.range())] {
            // A table cannot be placed below the tombstone of its range, so compactions would have to rewrite it.
            if !file.tables().is_empty() {
                keys = keys.without_empty_ranges(&view)?;
            }
            keys.delete(&mut batch);
        }
        drop(view);
        // The range may come a block later than the applied position. A state without it counts as having the range that
        // the group was founded with, so a repeated install would delete the groups that were split off.
        if let Some(range) = file.range() {
            batch.put(&GroupSpace(file.group()).range(), &range.to_bytes());
        }
        self.store.apply(batch)?;
        file.for_each_block(&*self.files.fs, |kind, payload| {
            let mut batch = self.store.batch();
            let mut bad_blob = false;
            for_each_pair(kind, &payload, &mut |key, value| match (kind, <[u8; BlobId::BYTES]>::try_from(key)) {
                (BlockKind::Payloads, Ok(blob)) => batch.put_inline(BlobId::from_bytes(blob), value),
                (BlockKind::Payloads, Err(_)) => bad_blob = true,
                _ => batch.put(key, value),
            })?;
            if bad_blob {
                return Err(engine::Error::corrupt("install snapshot: a payload has no valid blob id"));
            }
            self.store.apply_bulk(batch)
        })?;
        if !file.tables().is_empty() {
            self.store.ingest(file.tables())?;
        }
        // The records of the file should contain this position. It is written again in case a bug of the writer made
        // them older.
        let mut batch = self.store.batch();
        batch.put(&self.keys.applied(), &file.applied().to_bytes());
        self.store.apply(batch)
    }

    /// Marks the database as damaged if the snapshot file is missing or corrupt, because the partly replaced state is
    /// then lost. The replica may be a voter, so it must not just begin anew: the node gets a new database, which keeps
    /// its promises (docs/internals/damage.md).
    fn failed(&self, error: engine::Error) -> engine::Error {
        match error.kind {
            engine::ErrorKind::Corrupt | engine::ErrorKind::NotFound => {
                self.files.health.poison().note_lost_records(error)
            }
            _ => error,
        }
    }

    fn intent_path(&self) -> PathBuf {
        intent_path(&self.files, self.keys.group())
    }
}

fn intent_path(files: &SnapshotFiles, group: GroupId) -> PathBuf {
    files.directory.join(format!("group-{}.install", group.0))
}

pub fn has_intent(files: &SnapshotFiles, group: GroupId) -> engine::Result<bool> {
    match files.fs.open(&intent_path(files, group), OpenMode::Read) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(engine::Error::io("look for a begun install", error)),
    }
}

fn ignore_not_found(removed: io::Result<()>) -> engine::Result<()> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(engine::Error::io("end install", error)),
        _ => Ok(()),
    }
}
