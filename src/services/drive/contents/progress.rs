//! The state of a drive, and how far its search index has caught up with it.

use onggi_cluster::id::{EntryId, OwnerKey};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::metadata::{bucket, tree};
use serde::{Deserialize, Serialize};

use crate::drive::space;

/// A summary of a drive that changes whenever its index may need an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DriveState {
    pub tree: TreeSpace,
    created_ms: u64,
    pub seq: u64,
    /// The number of entries that were ever deleted permanently. The feed does not report such deletions.
    pub purged: u64,
    pub files: u64,
}

impl DriveState {
    /// Reads the state of a drive, or returns `None` if there is no drive. `names` are the names that the drive's
    /// bucket may have.
    pub(super) fn read(
        view: &dyn MetadataView,
        owner: OwnerKey,
        names: &[String],
    ) -> onggi_cluster::Result<Option<Self>> {
        for name in names {
            let Some(bucket) = bucket::query::bucket(view, owner, name)? else { continue };
            let Some(record) = tree::query::tree(view, owner, bucket.id)? else { continue };
            let space = space(owner, bucket.id);
            let root = tree::query::find(view, space, &At::Entry(EntryId::ROOT))?;
            let live = root.map(|root| root.record.totals()).unwrap_or_default();
            let trash = record.trash;
            let purged = record.last_entry.saturating_sub(live.files + live.folders + trash.files + trash.folders);
            let created_ms = record.created_ms;
            let seq = record.seq;
            let files = live.files + trash.files;
            return Ok(Some(Self { tree: space, created_ms, seq, purged, files }));
        }
        Ok(None)
    }
}

/// The cursor that is committed with an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    created_ms: u64,
    /// The position in the feed.
    pub seq: u64,
    pub within: Option<String>,
    /// `DriveState::purged` when the last sweep began, or `None` if a file could not be read since.
    pub swept: Option<u64>,
    /// During a sweep: the last entry that it has checked.
    pub sweeping: Option<u64>,
}

impl Progress {
    pub(super) fn new(state: &DriveState) -> Self {
        Self { created_ms: state.created_ms, seq: 0, within: None, swept: Some(state.purged), sweeping: None }
    }

    pub(super) fn parse(cursor: &str) -> Option<Self> {
        serde_json::from_str(cursor).ok()
    }

    /// Returns whether this progress belongs to the drive's current history. It does not if the drive was recreated, or
    /// restored to an earlier state.
    pub(super) fn belongs_to(&self, state: &DriveState) -> bool {
        self.created_ms == state.created_ms && self.seq <= state.seq
    }

    /// Returns the last change that is indexed completely.
    pub(super) fn done_seq(&self) -> u64 {
        self.seq.saturating_sub(u64::from(self.within.is_some()))
    }
}
