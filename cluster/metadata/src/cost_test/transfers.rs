//! The commands of a transfer.

use super::trees::{entry, path};
use super::*;
use crate::id::LinkId;
use crate::object::command::NewContent;
use crate::transfer::{TransferChange, TransferRecord};
use crate::tree::moves::MoveAcrossStep;
use crate::tree::transfer::{ArrivingEntry, TransferRun, TransferStep};
use crate::tree::{RevisionRecord, Totals};

fn step(step: TransferStep) -> TreeChange {
    TreeChange::Transfer { run: TransferRun { transfer: 1, number: 1 }, step }
}

pub(super) fn measure(bed: &mut Bed) {
    let job = |number: usize| TransferRecord { id: number as u64, step: 0, from: UserId(number as u64), ..any() };
    for number in 0..bed.size {
        bed.commit(SystemChange::Transfer(TransferChange::Create(job(number))));
    }
    bed.linear(SystemChange::Transfer(TransferChange::Create(job(bed.size))));
    bed.flat(SystemChange::Transfer(TransferChange::Replace(TransferRecord { step: 1, ..job(0) })));
    bed.flat(SystemChange::Transfer(TransferChange::Forget { id: 0, step: 1 }));
    let links = vec![LinkId(id(1))];
    bed.flat(SystemChange::Transfer(TransferChange::ForwardLinks { from: UserId::ROOT, to: ANN, links }));

    bed.flat(step(TransferStep::Depart { folder: entry(bed, "nested") }));
    bed.flat(step(TransferStep::Seal));
    let begun = bed.flat(step(TransferStep::BeginArrival { to: path("arrived"), rename: None }));
    let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
    let place = ArrivingEntry { parent: copy, ..any() };
    let revision = RevisionRecord { bytes: 0, ..any() };
    bed.flat(step(TransferStep::AddRevision { copy, place, content: NewContent::empty(), revision }));
    bed.flat(step(TransferStep::Arrive { copy, totals: Totals { files: 1, ..Totals::default() }, links: Vec::new() }));
    bed.flat(step(TransferStep::Stay));

    let outgoing = entry(bed, "arrived");
    bed.flat(TreeChange::MoveAcross { id: 1, step: MoveAcrossStep::BeginMove { entry: outgoing } });
    bed.flat(TreeChange::MoveAcross { id: 1, step: MoveAcrossStep::CancelMove });
}
