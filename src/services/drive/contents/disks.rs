//! Chooses the data directory of the machine that holds the search indexes.
//!
//! Invariant: it is the first directory in use, so search survives the loss of any disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use onggi_search::index::{Indexes, Limits};
use tokio::sync::{Semaphore, watch};

use crate::drive::contents::READS_MAX;

pub(super) struct Disk {
    pub data_dir: PathBuf,
    pub indexes: Arc<Indexes>,
    /// The permits for lookups. Each disk has its own, because a disk that hangs never returns them.
    pub lookups: Arc<Semaphore>,
}

pub(super) struct Disks {
    /// In the order of the settings, and never empty.
    all: Vec<Arc<Disk>>,
    /// For each disk, the number of nodes that run on it. A new node may start before the old one has ended.
    use_counts: watch::Sender<Vec<usize>>,
}

/// A guard that marks a disk as in use until it is dropped.
pub(super) struct InUse<'a> {
    disks: &'a Disks,
    index: usize,
}

impl Disks {
    pub(super) fn new(data_dirs: Vec<PathBuf>, limits: Limits) -> Self {
        let disk = |given: PathBuf| {
            let data_dir = std::path::absolute(&given).unwrap_or(given);
            let indexes = Arc::new(Indexes::new(data_dir.join("search"), limits));
            Arc::new(Disk { data_dir, indexes, lookups: Arc::new(Semaphore::new(READS_MAX)) })
        };
        let use_counts = watch::Sender::new(vec![0; data_dirs.len()]);
        Self { all: data_dirs.into_iter().map(disk).collect(), use_counts }
    }

    /// Marks a disk as in use. `data_dir` must be an absolute path.
    pub(super) fn begin_use(&self, data_dir: &Path) -> Option<InUse<'_>> {
        let index = self.all.iter().position(|disk| disk.data_dir == data_dir)?;
        self.use_counts.send_modify(|nodes| nodes[index] += 1);
        Some(InUse { disks: self, index })
    }

    pub(super) fn changes(&self) -> watch::Receiver<Vec<usize>> {
        self.use_counts.subscribe()
    }

    /// Returns the disk that has the indexes.
    pub(super) fn current(&self) -> Arc<Disk> {
        let index = self.use_counts.borrow().iter().position(|nodes| *nodes > 0);
        self.all[index.unwrap_or(0)].clone()
    }

    /// Returns the other disks in use.
    pub(super) fn others(&self) -> Vec<Arc<Disk>> {
        let nodes = self.use_counts.borrow().clone();
        self.all.iter().zip(nodes).filter(|(_, nodes)| *nodes > 0).skip(1).map(|(disk, _)| disk.clone()).collect()
    }
}

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        let index = self.index;
        self.disks.use_counts.send_modify(|nodes| nodes[index] -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_indexes_are_on_the_first_disk_in_use() {
        let disks = Disks::new(
            ["/a", "/b", "/c"].map(PathBuf::from).to_vec(),
            Limits { cache_bytes: 1 << 20, commit_bytes: 0, free_bytes_min: 0 },
        );
        let [_c, a, _b] = ["/c", "/a", "/b"].map(|name| disks.begin_use(Path::new(name)).unwrap());
        assert_eq!((disks.current().data_dir.to_str(), disks.others().len()), (Some("/a"), 2));
        let changes = disks.changes();
        drop(a);
        assert!(changes.has_changed().unwrap());
        assert_eq!((disks.current().data_dir.to_str(), disks.others().len()), (Some("/b"), 1));
        assert_eq!(disks.others()[0].data_dir.to_str(), Some("/c"));
    }
}
