//! The steps by which a request moves or copies an entry to another tree (docs/internals/transfer.md). `apply::moves`
//! decides them. The hidden copy is built with the steps in `transfer`.

use crate::field::Field;
use crate::id::EntryId;
use crate::tree::command::AutoRename;
use crate::tree::{Totals, TreePath};

/// An entry that is being moved out of a tree. While it is listed, every change in it raises its `last_change`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct OutgoingMove {
    pub id: u64,
    pub entry: EntryId,
    pub renewed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "a move has only a few steps")]
pub enum MoveAcrossStep {
    /// Lists the entry as outgoing in the source.
    #[tag(1)]
    BeginMove { entry: EntryId },
    /// Keeps the move from expiring. Refused if it has expired.
    #[tag(2)]
    RenewMove,
    /// Ends the move, and leaves the source as it is.
    #[tag(3)]
    CancelMove,
    /// Ends the move, and puts the source into the trash. Refused unless `seq` is its `last_change`. The brake on mass
    /// deletion does not count it, because the entry lives on in the other tree.
    #[tag(4)]
    TrashSource { entry: EntryId, seq: u64 },
    /// Puts a hidden copy at `to` in the target. With `is_file`, the copy holds one file, which goes there instead.
    /// Refused unless the contents of the copy have these totals, if they are given.
    #[tag(5)]
    PlaceCopy { copy: EntryId, is_file: bool, totals: Option<Totals>, to: TreePath, rename: Option<AutoRename> },
}
