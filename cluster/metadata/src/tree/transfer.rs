//! The steps by which a folder leaves one tree and arrives in another (docs/internals/transfer.md). `apply::transfer`
//! decides them, and the record of the job is in `crate::transfer`.

pub mod attachment;

use crate::error::Result;
use crate::field::Field;
use crate::id::{EntryId, LinkId};
use crate::key::TreeSpace;
use crate::object::command::NewContent;
use crate::tree::command::{At, AutoRename};
use crate::tree::transfer::attachment::Attachment;
use crate::tree::{EntryName, LinkRecord, RevisionRecord, Totals, TreePath, query};
use crate::view::MetadataView;

/// One attempt at a transfer. Once a tree has seen it, the tree refuses the steps of earlier attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct TransferRun {
    pub transfer: u64,
    pub number: u64,
}

/// The folder that is leaving a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Departure {
    pub run: TransferRun,
    pub folder: EntryId,
    /// While the folder is sealed, nothing in it can be changed.
    pub is_sealed: bool,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every step adds a revision")]
pub enum TransferStep {
    /// Begins the departure in the source. From now on, every change of a file's history raises its `changed_seq`. An
    /// existing seal stays.
    #[tag(1)]
    Depart { folder: EntryId },
    #[tag(2)]
    Seal,
    /// Ends the departure, and leaves the folder as it is.
    #[tag(3)]
    Stay,
    /// Moves the sealed folder to the trash, and deletes these links. Repeating it does nothing.
    #[tag(4)]
    Leave { links: Vec<LinkId> },

    /// Begins a hidden copy in the target, to which no path leads.
    #[tag(5)]
    BeginArrival { to: TreePath, rename: Option<AutoRename> },
    /// Takes the copy over from earlier attempts, and keeps it from expiring.
    #[tag(6)]
    Claim { copy: EntryId },
    #[tag(7)]
    AddFolder { copy: EntryId, place: ArrivingEntry },
    /// Adds the next revision of a file, which is created with its first one. The revision gets a new number.
    #[tag(8)]
    AddRevision { copy: EntryId, place: ArrivingEntry, content: NewContent, revision: RevisionRecord },
    /// Moves an entry to another hidden copy, which the caller then drops.
    #[tag(9)]
    Discard { copy: EntryId, entry: EntryId },
    #[tag(10)]
    Attach { copy: EntryId, attachments: Vec<(EntryId, Attachment)> },
    /// Puts the copy into its place, and adds the links. Refused unless it has these totals.
    #[tag(11)]
    Arrive { copy: EntryId, totals: Totals, links: Vec<LinkRecord> },
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct ArrivingEntry {
    /// The copy, or a folder in it.
    pub parent: EntryId,
    pub name: EntryName,
    pub created_ms: u64,
}

/// Returns the names that lead from a folder to an entry, or `None` if the entry is not a live one in that folder.
pub fn names_below(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    entry: EntryId,
) -> Result<Option<Vec<String>>> {
    let Some(found) = query::find(view, space, &At::Entry(entry))? else { return Ok(None) };
    if entry == folder {
        return Ok(Some(Vec::new()));
    }
    let ancestors = found.route.folders();
    let Some(top) = ancestors.iter().position(|ancestor| ancestor.id == folder) else { return Ok(None) };
    let above = ancestors[top + 1..].iter().map(|ancestor| ancestor.name.clone());
    Ok(Some(above.chain([found.name.name.clone()]).collect()))
}
