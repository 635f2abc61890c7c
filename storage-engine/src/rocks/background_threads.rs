//! Gives each open database its own thread for flushes, and its own for compactions.
//!
//! All databases of a process share RocksDB's two thread pools, which by default are only as large as one database needs.
//! The disks of a machine would then flush one after the other, and a disk that hangs would stop the writes of all.
//! Invariant: each pool has at least as many threads as there are open databases. Pools never shrink.

use onggi_types::error::Result;
use parking_lot::Mutex;
use rocksdb::Env;

use super::fault::fault;

/// With this `max_background_jobs`, a database runs at most one flush and one compaction at a time.
pub(super) const JOBS_PER_DATABASE: i32 = 2;

static POOLS: Mutex<Pools> = Mutex::new(Pools { databases: 0, threads: 0 });

struct Pools {
    databases: i32,
    /// The size of each pool.
    threads: i32,
}

/// The share of one database in the pools, until it is dropped.
pub(super) struct BackgroundThreads(());

impl BackgroundThreads {
    pub fn reserve() -> Result<Self> {
        // This is the process's default environment, which every database uses.
        let mut env = Env::new().map_err(|error| fault("start the threads of rocksdb", error))?;
        let mut pools = POOLS.lock();
        pools.databases += 1;
        if pools.databases > pools.threads {
            pools.threads = pools.databases;
            env.set_high_priority_background_threads(pools.threads);
            env.set_low_priority_background_threads(pools.threads);
        }
        Ok(Self(()))
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        POOLS.lock().databases -= 1;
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
            while hanging.status().flushes_running == 0 {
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
