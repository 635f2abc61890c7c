//! Sizes RocksDB's two thread pools, which all databases of a process share, for the databases that are open.
//!
//! By default each pool has one thread. The disks of a machine would then flush one after the other, and a disk that hangs
//! would stop the writes of all. Pools never shrink.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use onggi_types::error::Result;
use parking_lot::Mutex;
use rocksdb::Env;

use super::fault::fault;

/// With this `max_background_jobs`, a database runs at most one flush and one automatic compaction at a time.
pub(super) const JOBS_PER_DATABASE: i32 = 2;

/// One thread flushes. The other deletes obsolete files, for which RocksDB uses the same pool without a limit.
const FLUSH_THREADS_PER_DATABASE: usize = 2;

static POOLS: Mutex<Pools> = Mutex::new(Pools { devices: Vec::new(), flush_threads: 0, compaction_threads: 0 });

struct Pools {
    /// The device of each open database, if it is known.
    devices: Vec<Option<u64>>,
    flush_threads: usize,
    compaction_threads: usize,
}

/// The share of one database in the pools, until it is dropped.
pub(super) struct BackgroundThreads {
    device: Option<u64>,
}

impl BackgroundThreads {
    /// Reserves threads for the database at `path`, which need not exist yet.
    pub fn reserve(path: &Path) -> Result<Self> {
        let device = path.ancestors().find_map(|path| path.metadata().ok()).map(|metadata| metadata.dev());
        // This is the process's default environment, which every database uses.
        let mut env = Env::new().map_err(|error| fault("start the threads of rocksdb", error))?;
        let mut pools = POOLS.lock();
        pools.devices.push(device);
        pools.flush_threads = pools.flush_threads.max(FLUSH_THREADS_PER_DATABASE * pools.devices.len());
        // Databases on one file system share a thread, because its reserve of free space is meant for one compaction.
        let file_systems = pools.devices.iter().collect::<BTreeSet<_>>().len();
        pools.compaction_threads = pools.compaction_threads.max(file_systems);
        env.set_high_priority_background_threads(i32::try_from(pools.flush_threads).unwrap_or(i32::MAX));
        env.set_low_priority_background_threads(i32::try_from(pools.compaction_threads).unwrap_or(i32::MAX));
        Ok(Self { device })
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        let devices = &mut POOLS.lock().devices;
        if let Some(position) = devices.iter().position(|device| *device == self.device) {
            devices.swap_remove(position);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use rustix::fs::{CWD, Mode, mkfifoat};

    use crate::disk::Poison;
    use crate::rocks::{ColumnFamily, Durability, Rocks, RocksOptions};

    fn with_unflushed_row() -> (Rocks, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let rocks = Rocks::open(directory.path(), &RocksOptions::default(), Poison::default()).unwrap();
        let mut batch = rocks.batch();
        batch.put(ColumnFamily::Metadata, b"key", b"value");
        rocks.write(batch, Durability::Unlogged).unwrap();
        (rocks, directory)
    }

    #[test]
    fn a_flush_that_hangs_does_not_stop_the_flush_of_another_disk() {
        let (hanging, directory) = with_unflushed_row();
        let (healthy, _healthy_directory) = with_unflushed_row();
        // The next table has one of these names. Opening a pipe for writing blocks until somebody reads it.
        let pipes: Vec<_> = (1..50).map(|number| directory.path().join(format!("{number:06}.sst"))).collect();
        for pipe in &pipes {
            mkfifoat(CWD, pipe, Mode::RWXU).unwrap();
        }
        let (flushed, has_flushed) = mpsc::channel();
        thread::scope(|scope| {
            let hanging_flush = scope.spawn(|| hanging.flush());
            while hanging.status().flushes_running == 0 && !hanging_flush.is_finished() {
                thread::sleep(Duration::from_millis(1));
            }
            scope.spawn(|| flushed.send(healthy.flush()));
            let result = has_flushed.recv_timeout(Duration::from_secs(60));
            let was_hanging = !hanging_flush.is_finished();
            let open = |pipe| File::options().read(true).write(true).open(pipe);
            let readers: Vec<_> = pipes.iter().filter_map(|pipe| open(pipe).ok()).collect();
            pipes.iter().for_each(|pipe| drop(fs::remove_file(pipe)));
            // It fails, because a pipe cannot be synced.
            drop((hanging_flush.join(), readers));
            assert!(was_hanging && matches!(result, Ok(Ok(()))), "{result:?}");
        });
    }
}
