//! One round of a reconciliation: the changes for a set of entries, and what is left to do afterwards. Pure.

use std::collections::BTreeMap;

use onggi_metadata::id::EntryId;
use onggi_metadata::tree::query::{EntryLocation, LiveEntry};
use onggi_metadata::tree::twins::{ComparisonRecord, Side, SideEntry, TwinRecord, UnsettledRecord};

use crate::drive::observed_state::{Pair, ReconcileState};
use crate::drive::plan::{FollowUp, PlannedChange, Requirements, Step, new_twin_record};
use crate::drive::transfer::StepResult;
use crate::message::DriveChanged;

/// Entries to process, and what is required for them.
pub type Wanted = BTreeMap<SideEntry, Requirements>;
/// Entries that cannot be settled at the moment, and why.
pub type UnsettledEntries = BTreeMap<SideEntry, UnsettledRecord>;
/// Folders to compare. `None`: the comparison is done.
pub type Comparisons = BTreeMap<SideEntry, Option<ComparisonRecord>>;

#[derive(Default)]
pub struct Round {
    pub actions: Vec<(Pair, PlannedChange)>,
    /// Entries for the next round.
    pub next: Wanted,
    pub unsettled: UnsettledEntries,
    /// Twins to record.
    pub twins: Vec<(EntryId, Option<TwinRecord>)>,
    pub comparisons: Comparisons,
    requirements: BTreeMap<Pair, Requirements>,
    /// Pairs that need a folder first.
    waiting: Vec<(Pair, SideEntry)>,
}

impl Round {
    /// Plans a round. `is_last` says that nothing else is left to do, so folders may be deleted.
    pub fn plan(observed: &ReconcileState, wanted: &Wanted, is_last: bool) -> Self {
        let mut round = Self { requirements: pairs(observed, wanted), ..Self::default() };
        let mut removals = Vec::new();
        for (pair, required) in round.requirements.clone() {
            match observed.step(pair, required) {
                Step::Settled => {}
                Step::RecordTwin { entry, twin, then } => {
                    match then {
                        FollowUp::Settled => {}
                        FollowUp::Recheck => round.requeue(pair),
                        FollowUp::CompareChildren => {
                            let children = Some(ComparisonRecord::all(false, true));
                            let folders = [SideEntry::here(entry), SideEntry::there(twin.there)];
                            round.comparisons.extend(folders.map(|folder| (folder, children.clone())));
                            round.requeue(pair);
                        }
                        FollowUp::CompareAllBelow => {
                            let all = Some(ComparisonRecord::all(true, false));
                            round.comparisons.extend(pair.entries().map(|entry| (entry, all.clone())));
                        }
                    }
                    round.twins.push((entry, Some(twin)));
                }
                Step::Apply(planned) if is_folder_removal(&planned) => removals.push((pair, planned)),
                Step::Apply(planned) => round.actions.push((pair, planned)),
                Step::WaitFor(folder) => round.waiting.push((pair, folder)),
            }
        }
        let is_quiet = is_last && !observed.has_unread_changes;
        if is_quiet && round.actions.is_empty() && round.next.is_empty() && round.waiting.is_empty() {
            round.actions = removals;
            return round;
        }
        for (pair, _) in removals {
            if is_quiet {
                // Folders are deleted once the other entries are settled or have failed.
                round.requeue(pair)
            } else {
                round.mark_unsettled(pair, &UnsettledRecord::Last)
            }
        }
        round
    }

    /// Processes the result of a change.
    pub fn record_result(&mut self, observed: &ReconcileState, (pair, planned, result): StepResult) {
        let changed = match result {
            Ok(changed) => changed,
            Err(reason) => return self.mark_unsettled(pair, &reason),
        };
        match (planned, changed) {
            (_, DriveChanged::Refused(problem)) => self.mark_unsettled(pair, &UnsettledRecord::Refused { problem }),
            (
                PlannedChange::Create { on, from, .. },
                DriveChanged::Done { entry_location: EntryLocation::Live(written), .. },
            ) => {
                self.twins.push(twins(on, &written, &from));
                if from.is_folder() {
                    // Everything in the folder belongs on both sides.
                    let folder = SideEntry { side: on.other(), entry: from.entry };
                    self.comparisons.insert(folder, Some(ComparisonRecord::all(false, true)));
                }
            }
            (
                PlannedChange::Write { on, from, .. },
                DriveChanged::Done { entry_location: EntryLocation::Live(written), .. },
            ) => {
                self.twins.push(twins(on, &written, &from));
            }
            // This is recorded immediately: if the entry returns before the next look, that counts as new.
            (
                PlannedChange::Remove { .. },
                DriveChanged::Done { entry_location: EntryLocation::Trashed { .. }, .. },
            ) => {
                self.twins.extend(known_twin(observed, pair).map(|(entry, twin)| (entry, Some(twin.dormant()))));
            }
            (
                PlannedChange::FreeName { on, entry, is_leaving },
                DriveChanged::Done { entry_location: EntryLocation::Live(renamed), .. },
            ) => {
                // The other side's change of this entry is still to be made here, so the new name must not count as a
                // change.
                let aside = observed.pair(SideEntry { side: on, entry: entry.entry });
                let known = if is_leaving { known_twin(observed, aside) } else { None };
                self.twins.extend(known.map(|(id, twin)| (id, Some(stepped_aside(twin, &entry, on, renamed)))));
                self.requeue(pair);
            }
            (PlannedChange::Move { on, .. }, DriveChanged::Circle) => {
                self.requeue(pair);
                // The entry, or the folder that it was to move into, goes where the home region has it, whichever side
                // moved it.
                let here = observed.live(Side::Here, pair.here);
                if let Some(here) = here.map(|here| if on == Side::Here { here.entry } else { here.parent }) {
                    self.next.entry(SideEntry::here(here)).or_default().prefers_home_place = true;
                }
            }
            _ => self.requeue(pair),
        }
    }

    /// Finishes the round after all changes. A pair whose folder cannot be created cannot be created either. `earlier_unsettled` has
    /// the entries that earlier rounds could not settle.
    pub fn end(&mut self, earlier_unsettled: &UnsettledEntries) {
        for (pair, folder) in std::mem::take(&mut self.waiting) {
            match self.unsettled.get(&folder).or_else(|| earlier_unsettled.get(&folder)) {
                Some(UnsettledRecord::Refused { .. }) => {
                    let problem = "its folder cannot be created there".to_owned();
                    self.mark_unsettled(pair, &UnsettledRecord::Refused { problem });
                }
                _ => {
                    self.requeue(pair);
                    self.next.entry(folder).or_default().must_exist = true;
                }
            }
        }
    }

    fn mark_unsettled(&mut self, pair: Pair, reason: &UnsettledRecord) {
        self.unsettled.extend(pair.entries().map(|entry| (entry, reason.clone())));
    }

    fn requeue(&mut self, pair: Pair) {
        let required = self.requirements.get(&pair).copied().unwrap_or_default();
        for entry in pair.entries() {
            self.next.entry(entry).or_default().add(required);
        }
    }
}

fn is_folder_removal(planned: &PlannedChange) -> bool {
    matches!(planned, PlannedChange::Remove { entry, .. } if entry.is_folder())
}

fn known_twin(observed: &ReconcileState, pair: Pair) -> Option<(EntryId, &TwinRecord)> {
    let entry = pair.here?;
    Some((entry, observed.twins.get(&entry)?))
}

/// Returns the twin record after an entry was renamed to free its name. An entry that had changed before still counts
/// as changed.
fn stepped_aside(twin: &TwinRecord, entry: &LiveEntry, on: Side, renamed: LiveEntry) -> TwinRecord {
    let mut twin = TwinRecord { name: renamed.name, ..twin.clone() };
    let seq = match on {
        Side::Here => &mut twin.seq_here,
        Side::There => &mut twin.seq_there,
    };
    if *seq == entry.changed_seq {
        *seq = renamed.changed_seq;
    }
    twin
}

fn twins(on: Side, written: &LiveEntry, from: &LiveEntry) -> (EntryId, Option<TwinRecord>) {
    let (here, there) = if on == Side::Here { (written, from) } else { (from, written) };
    (here.entry, Some(new_twin_record(here, there)))
}

fn pairs(observed: &ReconcileState, wanted: &Wanted) -> BTreeMap<Pair, Requirements> {
    let mut pairs = BTreeMap::<Pair, Requirements>::new();
    for (entry, required) in wanted {
        pairs.entry(observed.pair(*entry)).or_default().add(*required);
    }
    pairs
}

#[cfg(test)]
mod tests {
    use crate::drive::round::*;
    use onggi_metadata::tree::EntryName;
    use onggi_metadata::tree::query::LiveItem;

    #[test]
    fn an_entry_that_changed_before_it_was_moved_aside_still_counts_as_changed() {
        let entry = |changed_seq| LiveEntry {
            entry: EntryId(7),
            parent: EntryId::ROOT,
            name: EntryName { name: "a".to_owned(), key: "a".to_owned() },
            changed_seq,
            item: LiveItem::Folder { subtree_seq: 9 },
        };
        let twin = new_twin_record(&entry(2), &entry(3));
        let seq_after = |before| stepped_aside(&twin, &entry(before), Side::Here, entry(9)).seq_here;
        assert_eq!((seq_after(2), seq_after(5)), (9, 2));
    }
}
