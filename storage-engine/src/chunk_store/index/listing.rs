//! Lists the blobs of some volumes, page by page. The rows of each volume are read in short runs, which are merged. Until
//! the volume index is complete, the runs are read from the entries of the whole disk instead.
//!
//! Invariant: a page has every wanted blob between its two cursors, in the order of the IDs. A list can therefore be
//! continued after the volume index was completed, or by an earlier release.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use onggi_types::error::Result;
use onggi_types::id::{BlobId, ChunkId, VolumeId};

use super::by_volume::volume_prefix;
use super::{Index, TABLE_CHUNK};
use crate::chunk_store::store::lock;

/// Each row that is read costs 1 of a page's budget. A blob that is listed costs this much more, because the caller
/// sends it or looks it up.
pub const LISTED_BLOB_COST: usize = 256;

#[derive(Debug, PartialEq, Eq)]
pub struct BlobPage {
    /// Each blob with what `chunks_of` returns for it. A page may be empty without being the last.
    pub blobs: BTreeMap<BlobId, Vec<(u32, u32)>>,
    /// The next page begins after this blob. `None`: this was the last page.
    pub next: Option<BlobId>,
}

/// Consecutive rows that were read, and after which there are more with the same prefix. Runs are ordered by their end.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    last: BlobId,
    prefix: Vec<u8>,
    cost: usize,
}

impl Index {
    /// Returns the wanted blobs of these volumes after `after`, until they have cost about `budget`.
    pub fn list_volumes(
        &self,
        volumes: &BTreeSet<Option<VolumeId>>,
        after: Option<BlobId>,
        budget: usize,
        is_wanted: &dyn Fn(&BlobId) -> bool,
    ) -> Result<BlobPage> {
        let prefixes: Vec<Vec<u8>> = if self.has_volume_index() {
            volumes.iter().copied().map(volume_prefix).collect()
        } else {
            vec![vec![TABLE_CHUNK]]
        };
        // The next page reads the last run of each volume again, so these runs together get only half of the budget.
        let run_budget = budget / (2 * prefixes.len().max(1));
        let is_listed = |blob: &BlobId| volumes.contains(&blob.volume()) && is_wanted(blob);
        let mut page = BlobPage { blobs: BTreeMap::new(), next: None };
        let mut runs: BTreeSet<Run> = BTreeSet::new();
        for prefix in prefixes {
            runs.extend(self.read_run(prefix, after, run_budget, &is_listed, &mut page)?);
        }
        let mut cost = 0;
        // All volumes have been read through the end of the first run.
        while let Some(run) = runs.pop_first() {
            cost += run.cost;
            if cost >= budget {
                page.blobs.retain(|blob, _| *blob <= run.last);
                page.next = Some(run.last);
                break;
            }
            runs.extend(self.read_run(run.prefix, Some(run.last), run_budget, &is_listed, &mut page)?);
        }
        Ok(page)
    }

    /// Reads whole blobs, and at least one, into the page. Returns `None` if no row with this prefix is left.
    fn read_run(
        &self,
        prefix: Vec<u8>,
        after: Option<BlobId>,
        budget: usize,
        is_listed: &dyn Fn(&BlobId) -> bool,
        page: &mut BlobPage,
    ) -> Result<Option<Run>> {
        let from = match after {
            Some(blob) => [prefix.as_slice(), blob.chunk(u32::MAX).as_bytes(), &[0]].concat(),
            None => prefix.clone(),
        };
        let to = [prefix.as_slice(), &[u8::MAX; ChunkId::BYTES + 1]].concat();
        let missing = lock(&self.missing).clone();
        let mut current: Option<BlobId> = None;
        let mut is_current_listed = false;
        let mut cost = 0;
        let mut last = None;
        self.visit(from..to, &mut |chunk, location| {
            let blob = chunk.blob();
            if current != Some(blob) {
                if current.is_some() && cost >= budget {
                    last = current;
                    return ControlFlow::Break(());
                }
                current = Some(blob);
                is_current_listed = is_listed(&blob);
                if is_current_listed {
                    cost += LISTED_BLOB_COST;
                }
            }
            cost += 1;
            if is_current_listed {
                let chunks = page.blobs.entry(blob).or_default();
                if !missing.contains(&location.extent) {
                    chunks.push((chunk.number(), location.payload_bytes));
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(last.map(|last| Run { last, prefix, cost }))
    }
}
