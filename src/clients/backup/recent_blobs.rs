//! Remembers which blobs a command has handled lately, so that it handles a blob once although copies of an object share it.
//! A set of all blobs would take gigabytes for a large bucket, and handling a blob again only costs time.

use std::collections::HashSet;

use onggi_metadata::id::BlobId;

/// At least this many blobs are remembered, and at most twice as many. They then take 48 MiB.
pub const REMEMBERED_MIN: usize = if cfg!(test) { 8 } else { 900_000 };

#[derive(Default)]
pub struct RecentBlobs {
    newer: HashSet<BlobId>,
    older: HashSet<BlobId>,
}

impl RecentBlobs {
    /// Remembers a blob, and returns whether it was unknown.
    pub fn insert(&mut self, blob: BlobId) -> bool {
        if self.newer.len() >= REMEMBERED_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(blob) && !self.older.contains(&blob)
    }

    pub fn remove(&mut self, blob: BlobId) {
        self.newer.remove(&blob);
        self.older.remove(&blob);
    }
}

#[cfg(test)]
mod tests {
    use onggi_metadata::id::{BlobId, OwnerKey};

    use super::{REMEMBERED_MIN, RecentBlobs};

    #[test]
    fn a_blob_is_forgotten_unless_it_recurs() {
        let blob = |number: usize| BlobId::new(OwnerKey(1), 1, number as u64);
        let mut recent = RecentBlobs::default();
        assert!(recent.insert(blob(0)));
        for number in 1..4 * REMEMBERED_MIN {
            assert!(recent.insert(blob(number)) && !recent.insert(blob(0)));
        }
        assert!(recent.insert(blob(1)));
        recent.remove(blob(0));
        assert!(recent.insert(blob(0)));
    }
}
