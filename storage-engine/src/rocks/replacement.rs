//! Replaces a damaged database by a new one (docs/internals/damage.md), through the directories `rocks.new` and
//! `rocks.damaged`. The chunk index is saved if possible.
//!
//! Invariant: after a crash at any step, the disk has the old database or the complete new one, or is refused as
//! damaged.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use onggi_types::error::{Context, Error, Result};

use super::{ColumnFamily, Durability, KeyRange, Rocks, RocksOptions, as_damage, database, fault};
use crate::disk::Poison;

const CURRENT: &str = "rocks";
const NEW: &str = "rocks.new";
const REPLACED: &str = "rocks.damaged";
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Fails if the disk once had a database and now has none. RocksDB would create an empty one, and the node would forget
/// its votes. RocksDB does so whenever its file `CURRENT` is missing, and then deletes all tables as unused.
pub(crate) fn check_not_lost(data_dir: &Path) -> Result<()> {
    let exists = |name: &str| data_dir.join(name).try_exists().context(format!("look for {name}"));
    // `snapshots` is the last thing that a first start creates.
    if !exists("snapshots")? {
        return Ok(());
    }
    let remedy =
        ": if there is no other copy, write the name of the newest file `MANIFEST-…` beside it, and a newline, into it";
    for (name, remedy) in [(CURRENT, ""), ("rocks/CURRENT", remedy)] {
        if !exists(name)? {
            return Err(as_damage(Error::corrupt(format!("{} is missing{remedy}", data_dir.join(name).display()))));
        }
    }
    Ok(())
}

/// Replaces the database of a disk by a new one, into which `fill` writes the initial records. The caller holds the
/// lock of the disk.
pub(crate) fn replace(data_dir: &Path, options: &RocksOptions, fill: impl FnOnce(&Rocks) -> Result<()>) -> Result<()> {
    let [current, new, replaced] = [CURRENT, NEW, REPLACED].map(|name| data_dir.join(name));
    let create = || {
        remove(&new)?;
        Rocks::open(&new, options, Poison::default())
    };
    let mut rocks = create()?;
    if let Err(error) = copy_chunk_index(&current, options, &rocks) {
        tracing::warn!(%error, "the chunk index cannot be saved, so all extents will be read");
        drop(rocks);
        rocks = create()?;
    }
    fill(&rocks)?;
    rocks.flush()?;
    drop(rocks);
    // If an earlier damaged database is still kept, the current one had not caught up yet and has less data. So keep
    // the earlier one.
    if replaced.exists() {
        remove(&replaced.with_extension("unfinished"))?;
        rename(&current, &replaced.with_extension("unfinished"))?;
        remove(&replaced.with_extension("unfinished"))?;
    } else {
        rename(&current, &replaced)?;
    }
    fs::rename(&new, &current).and_then(|()| File::open(data_dir)?.sync_all()).context("use the new database")
}

/// Returns the size in bytes of the database that was replaced, if it is still there.
pub fn replaced_database_bytes(data_dir: &Path) -> Option<u64> {
    let files = fs::read_dir(data_dir.join(REPLACED)).ok()?;
    Some(files.filter_map(|file| file.ok()?.metadata().ok()).map(|metadata| metadata.len()).sum())
}

pub fn remove_replaced(data_dir: &Path) -> Result<()> {
    remove(&data_dir.join(REPLACED))
}

/// Copies the chunk index from the old database. Its flushed part is as valid as after a crash. Without the index, the
/// next open reads every extent.
fn copy_chunk_index(from: &Path, options: &RocksOptions, to: &Rocks) -> Result<()> {
    // RocksDB would create the directory, and after a crash the disk would look as if it had lost nothing.
    fs::metadata(from).context(format!("look for {}", from.display()))?;
    let old = database::Database::open_read_only(from, options).map_err(fault::classify_open_error)?;
    let mut scan = old.scan_past_cache(ColumnFamily::ChunkIndex, &KeyRange::all());
    let mut batch = to.batch();
    while let Some((key, value)) = scan.next_entry()? {
        batch.put(ColumnFamily::ChunkIndex, key, value);
        if batch.bytes() >= BATCH_BYTES_MAX {
            to.write(std::mem::replace(&mut batch, to.batch()), Durability::Unlogged)?;
        }
    }
    to.write(batch, Durability::Unlogged)
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    unless_missing(fs::rename(from, to)).context(format!("rename {}", from.display()))
}

fn remove(directory: &Path) -> Result<()> {
    unless_missing(fs::remove_dir_all(directory)).context(format!("remove {}", directory.display()))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use crate::env::Environment;
    use crate::{EngineOptions, StorageEngine};

    #[tokio::test(flavor = "multi_thread")]
    async fn starts_without_the_file_current_destroy_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let open = || StorageEngine::open(EngineOptions::new(directory.path().to_owned()), Environment::real());
        let engine = open().await.unwrap();
        let mut batch = engine.metadata_store().batch();
        batch.put(b"key", b"value");
        engine.metadata_store().apply(batch).unwrap();
        engine.close().await.unwrap();
        drop(engine);

        let current = directory.path().join("rocks/CURRENT");
        let manifest = std::fs::read(&current).unwrap();
        std::fs::remove_file(&current).unwrap();
        for _ in 0..2 {
            let refusal = open().await.err().unwrap().to_string();
            assert!(refusal.contains("CURRENT is missing"), "{refusal}");
        }
        std::fs::write(&current, manifest).unwrap();
        assert!(open().await.unwrap().metadata_store().snapshot().get(b"key").unwrap().is_some());
    }
}
