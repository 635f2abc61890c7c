//! The progress of a reconciliation: the recorded state of both drives, new changes, and results to record.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::EntryId;
use onggi_metadata::tree::query::EntryLocation;
use onggi_metadata::tree::twins::{
    ComparisonRecord, MarkRecord, OtherDriveId, RegionDriveRecord, Side, SideEntry, TwinRecord, UnsettledRecord,
};

use crate::drive::plan::Requirements;
use crate::drive::round::{Comparisons, Wanted};
use crate::drive::transfer::Turn;
use crate::message::{DriveQuery, DriveSnapshot};

/// The recorded state of both drives.
pub struct State<'t> {
    pub other: OtherDriveId,
    pub record: Option<RegionDriveRecord>,
    /// The last recorded step, of this run or an earlier one.
    pub step: AtomicU64,
    /// The last mark in the other region. Everything that is recorded was done after it was set.
    pub mark: AtomicU64,
    pub comparisons: Vec<FolderComparison>,
    pub unsettled: Vec<(SideEntry, UnsettledRecord)>,
    pub turn: &'t Turn,
}

/// Changes since both feeds were last read.
pub struct ReceivedChanges {
    pub here: DriveSnapshot,
    pub there: DriveSnapshot,
    /// The mark that was found in the other region.
    pub mark: MarkRecord,
}

/// Entries that are processed together.
#[derive(Default)]
pub struct Job {
    pub wanted: Wanted,
    /// The state of the comparisons at the end of the job.
    pub comparisons: Comparisons,
    /// Folders may be deleted if neither feed has changes after these positions.
    pub quiet_since: Option<RegionDriveRecord>,
    /// Feed positions that are reached with this job, if it processes the feeds.
    pub reached: Option<(u64, u64)>,
}

/// Entries to look at again, and why. `None`: the entry is settled.
pub type Unsettled = BTreeMap<SideEntry, Option<UnsettledRecord>>;

#[derive(Default)]
pub struct ProgressUpdate {
    pub reached: Option<(u64, u64)>,
    pub is_rolled_back: Option<bool>,
    pub twins: Vec<(EntryId, Option<TwinRecord>)>,
    pub comparisons: Comparisons,
    pub unsettled: Unsettled,
}

impl State<'_> {
    /// Returns whether only folders are left to delete. They come last, when nothing in them needs to be saved.
    pub fn has_only_last(&self) -> bool {
        self.unsettled.iter().all(|(_, row)| *row == UnsettledRecord::Last)
    }
}

impl ReceivedChanges {
    pub fn shows_rollback(&self, record: &RegionDriveRecord) -> bool {
        !self.mark.matches_expected(record.mark) || record.here > self.here.seq || record.there > self.there.seq
    }

    pub fn is_feed_trimmed_past(&self, record: &RegionDriveRecord) -> bool {
        record.here < self.here.feed_floor || record.there < self.there.feed_floor
    }
}

// Compares the entries of folders on both sides, page by page. Pure.
// Invariant: a comparison is done once every name in the folder was on a page. Until then, its row says where to
// continue.

/// Maximum number of folders that are compared together. They return at most one page of entries in total.
pub const FOLDERS_MAX: usize = 200;

pub type FolderComparison = (SideEntry, ComparisonRecord);

/// Returns the request for the next page of the folders on `side`.
pub fn folder_query(folders: &[FolderComparison], side: Side) -> DriveQuery {
    let on_side = folders.iter().filter(|(folder, _)| folder.side == side);
    let folders = on_side.map(|(folder, comparison)| (folder.entry, comparison.after.clone())).collect();
    DriveQuery { folders, ..DriveQuery::default() }
}

/// Returns the entries on these pages, and the comparisons that remain.
pub fn compare_pages(
    folders: &[FolderComparison],
    here: &DriveSnapshot,
    there: &DriveSnapshot,
) -> Result<(Wanted, Comparisons)> {
    let mut pages_here = here.folders.iter();
    let mut pages_there = there.folders.iter();
    let mut wanted = Wanted::new();
    let mut comparisons = Comparisons::new();
    for (folder, comparison) in folders {
        let (snapshot, page) = match folder.side {
            Side::Here => (here, pages_here.next()),
            Side::There => (there, pages_there.next()),
        };
        let page = page.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the region's answer lacks a folder"))?;
        let rest = page.next.clone().map(|after| ComparisonRecord { after, ..comparison.clone() });
        // A folder that was also found inside another one is compared from its start, with the options of that one.
        comparisons.entry(*folder).or_insert(rest);
        // A deep comparison keeps missing entries on first contact, and after one side has lost data.
        let is_rolled_back = comparison.deep && comparison.keeps;
        for child in &page.children {
            let entry = SideEntry { side: folder.side, entry: *child };
            wanted.insert(
                entry,
                Requirements { must_exist: comparison.keeps, is_rolled_back, ..Requirements::default() },
            );
            let is_folder = snapshot.entry_location.iter().any(|(id, entry_location)| {
                id == child && matches!(entry_location, EntryLocation::Live(live) if live.is_folder())
            });
            if comparison.deep && is_folder {
                comparisons.insert(entry, Some(ComparisonRecord::all(true, comparison.keeps)));
            }
        }
    }
    Ok((wanted, comparisons))
}
