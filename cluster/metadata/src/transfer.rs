//! Records of transfers, the jobs that give a folder to another owner, and of the new holders of the share links that
//! moved with a folder (docs/internals/transfer.md). The steps in the two trees are in `tree::transfer`.
//! Cost: listing and creating transfers reads all of them, `TRANSFERS_MAX` at most. Forwarding is linear in the links.

use std::ops::ControlFlow;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{EntryId, LinkId, UserId};
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::tree::{EntryName, Totals};
use crate::view::{MetadataView, record};

/// The most transfer records in the cluster. At this limit or at `PER_DRIVE_MAX`, a new transfer evicts the oldest one
/// that has ended.
const TRANSFERS_MAX: usize = 10_000;
/// The most transfer records of one source drive.
const PER_DRIVE_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("transfer record")]
pub struct TransferRecord {
    /// A random ID.
    pub id: u64,
    /// Incremented by each change of the record.
    pub step: u64,
    /// The user who asked for the transfer.
    pub giver: UserId,
    pub from: UserId,
    pub to: UserId,
    pub folder: EntryId,
    pub name: EntryName,
    /// The contents of the folder when it was given.
    pub totals: Totals,
    /// The size with history that an offer covers. `None` if no offer was needed.
    pub bytes_max: Option<u64>,
    pub state: TransferState,
    /// The number of the latest attempt.
    pub run: u64,
    /// The hidden copy in the target's tree.
    pub copy: Option<EntryId>,
    pub created_ms: u64,
    pub changed_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum TransferState {
    #[tag(1, level = 3)]
    Offered,
    #[tag(2, level = 3)]
    Copying,
    /// The source may already be sealed and the copy linked, so the transfer can no longer be cancelled.
    #[tag(3, level = 3)]
    Switching,
    /// The copy is being removed.
    #[tag(4, level = 3)]
    Stopping(TransferEnd),
    #[tag(5, level = 3)]
    Ended(TransferEnd),
    /// Like `Copying`, between an attempt that found the disks full and the next one.
    #[tag(6, level = 4)]
    WaitingForSpace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum TransferEnd {
    #[tag(1, level = 3)]
    Done,
    #[tag(2, level = 3)]
    Declined,
    #[tag(3, level = 3)]
    Cancelled,
    #[tag(4, level = 3)]
    QuotaExceeded,
    /// The folder is larger than the offer covers.
    #[tag(5, level = 3)]
    Grown,
    /// The folder was deleted, or one of the owners was deleted or disabled.
    #[tag(6, level = 3)]
    Gone,
    #[tag(7, level = 3)]
    Failed,
    /// The disks stayed full.
    #[tag(8, level = 4)]
    NoSpace,
}

impl TransferState {
    pub fn is_running(self) -> bool {
        self.is_copying() || matches!(self, Self::Switching | Self::Stopping(_))
    }

    /// Returns whether the transfer has begun, and has not sealed its source.
    pub fn is_copying(self) -> bool {
        matches!(self, Self::Copying | Self::WaitingForSpace)
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Ended(_))
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum TransferChange {
    #[tag(1)]
    Create(TransferRecord),
    /// Replaces the record. Refused unless its `step` is one more than the stored one.
    #[tag(2)]
    Replace(TransferRecord),
    /// Deletes the record. Ignored unless the stored record has this step.
    #[tag(3)]
    Forget { id: u64, step: u64 },
    /// Records `to` as the holder of these links. A link that has already moved on from `from` keeps its holder.
    #[tag(4)]
    ForwardLinks { from: UserId, to: UserId, links: Vec<LinkId> },
}

pub fn transfer(view: &dyn MetadataView, id: u64) -> Result<Option<TransferRecord>> {
    record(view, &SystemSpace.transfer(id))
}

/// Returns all transfers, oldest first.
pub fn transfers(view: &dyn MetadataView) -> Result<Vec<TransferRecord>> {
    let mut rows = Vec::new();
    view.scan(SystemSpace.transfers().bounds(), &mut |_, value| {
        rows.push(TransferRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    let mut all = Vec::with_capacity(rows.len());
    for row in rows {
        all.push(row?);
    }
    all.sort_by_key(|transfer| transfer.created_ms);
    Ok(all)
}

/// Returns the user to whom a link was last transferred. The link may have been revoked since.
pub fn link_holder(view: &dyn MetadataView, link: LinkId) -> Result<Option<UserId>> {
    record(view, &SystemSpace.link_holder(link))
}

pub(crate) fn change(draft: &mut Draft<'_>, change: &TransferChange) -> Decision<Outcome> {
    match change {
        TransferChange::Create(new) => {
            evict_ended_transfer(draft, new)?;
            store(draft, new);
        }
        TransferChange::Replace(next) => {
            let stored = transfer(draft.view(), next.id)?.ok_or(Refusal::NoSuchTransfer)?;
            if next.step != stored.step + 1 {
                return Err(Refusal::StaleTransfer.into());
            }
            store(draft, next);
        }
        TransferChange::Forget { id, step } => {
            if transfer(draft.view(), *id)?.is_some_and(|stored| stored.step == *step) {
                draft.delete(SystemSpace.transfer(*id));
            }
        }
        TransferChange::ForwardLinks { from, to, links } => {
            for link in links {
                if link_holder(draft.view(), *link)?.is_none_or(|holder| holder == *from) {
                    draft.put(SystemSpace.link_holder(*link), to);
                }
            }
        }
    }
    Ok(Outcome::Done)
}

fn store(draft: &mut Draft<'_>, transfer: &TransferRecord) {
    let stored = TransferRecord { changed_ms: draft.time_ms, ..transfer.clone() };
    draft.put(SystemSpace.transfer(stored.id), &stored);
}

fn evict_ended_transfer(draft: &mut Draft<'_>, new: &TransferRecord) -> Decision<()> {
    let all = transfers(draft.view())?;
    let is_conflicting =
        |old: &TransferRecord| old.from == new.from && old.folder == new.folder && !old.state.has_ended();
    if all.iter().any(|old| old.id == new.id || is_conflicting(old)) {
        return Err(Refusal::TransferExists.into());
    }
    let is_at_drive_limit = all.iter().filter(|old| old.from == new.from).count() >= PER_DRIVE_MAX;
    if is_at_drive_limit || all.len() >= TRANSFERS_MAX {
        let oldest = all.iter().find(|old| old.state.has_ended() && (!is_at_drive_limit || old.from == new.from));
        let oldest = oldest.ok_or(Refusal::TooManyTransfers)?;
        draft.delete(SystemSpace.transfer(oldest.id));
    }
    Ok(())
}
