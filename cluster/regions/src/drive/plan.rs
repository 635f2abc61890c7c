//! Decides the next step for an entry and its twin (docs/internals/regions.md). It makes every decision of a
//! reconciliation, and is pure: it uses no disk, network or clock.
//! Invariant: an entry that exists on one side only, and was never equal on both sides, is not deleted.

use onggi_metadata::id::EntryId;
use onggi_metadata::tree::query::{EntryLocation, LiveEntry};
use onggi_metadata::tree::twins::{Side, SideEntry, TwinRecord};

use crate::drive::observed_state::{Pair, ReconcileState};
use crate::message::Place;

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "it lives for one round")]
pub enum Step {
    Settled,
    /// Record this twin of an entry here.
    RecordTwin {
        entry: EntryId,
        twin: TwinRecord,
        then: FollowUp,
    },
    Apply(PlannedChange),
    /// This entry must exist on both sides first.
    WaitFor(SideEntry),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowUp {
    Settled,
    Recheck,
    /// The entries are equal, and two folders were merged whose contents were never compared.
    CompareChildren,
    /// A folder returned with everything below it, some of which may never have been on the other side.
    CompareAllBelow,
}

#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "it lives for one round")]
pub enum PlannedChange {
    /// Create an entry that exists only on the other side.
    Create {
        on: Side,
        at: Place,
        from: LiveEntry,
    },
    /// Writes new contents. With `has_conflict`, the other side does not know the old contents, so they are kept as a
    /// separate file.
    Write {
        on: Side,
        replaced: LiveEntry,
        from: LiveEntry,
        has_conflict: bool,
    },
    Move {
        on: Side,
        entry: LiveEntry,
        to: Place,
    },
    Untrash {
        on: Side,
        trashed: u64,
        at: Place,
    },
    /// Free the entry's name for another one. `is_leaving`: the entry will not stay here, because the other side moved
    /// or deleted it.
    FreeName {
        on: Side,
        entry: LiveEntry,
        is_leaving: bool,
    },
    Remove {
        on: Side,
        entry: LiveEntry,
    },
}

impl PlannedChange {
    pub fn on(&self) -> Side {
        match self {
            Self::Create { on, .. }
            | Self::Write { on, .. }
            | Self::Move { on, .. }
            | Self::Untrash { on, .. }
            | Self::FreeName { on, .. }
            | Self::Remove { on, .. } => *on,
        }
    }
}

/// Requirements for a pair, apart from its visible state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requirements {
    /// The entry must exist on both sides, even if one side deleted it.
    pub must_exist: bool,
    /// The place in the home region wins, because both sides moved folders into each other.
    pub prefers_home_place: bool,
    /// One side was restored from a backup, so the recorded twin does not show what has changed.
    pub is_rolled_back: bool,
}

impl Requirements {
    pub fn add(&mut self, more: Self) {
        self.must_exist |= more.must_exist;
        self.prefers_home_place |= more.prefers_home_place;
        self.is_rolled_back |= more.is_rolled_back;
    }
}

impl ReconcileState {
    pub fn step(&self, pair: Pair, required: Requirements) -> Step {
        let here = self.live(Side::Here, pair.here);
        let there = self.live(Side::There, pair.there);
        let twin = pair.here.and_then(|here| self.twins.get(&here));
        // This is recorded, so that it still applies when the entry is processed later.
        if let Some((entry, known)) =
            pair.here.zip(twin).filter(|(_, known)| required.is_rolled_back && known.has_base_state())
        {
            match (here, there) {
                (Some(here), Some(there)) => {
                    let twin = known.without_base_state(here.changed_seq, there.changed_seq);
                    return Step::RecordTwin { entry, twin, then: FollowUp::Recheck };
                }
                _ if !known.is_dormant() => {
                    return Step::RecordTwin { entry, twin: known.dormant(), then: FollowUp::Recheck };
                }
                _ => {}
            }
        }
        match (here, there) {
            (Some(here), Some(there)) => self.plan_both_live(here, there, twin, required),
            (Some(here), None) => self.plan_one_live(Side::Here, here, pair, twin, required),
            (None, Some(there)) => self.plan_one_live(Side::There, there, pair, twin, required),
            (None, None) => self.plan_neither_live(pair, twin),
        }
    }

    /// Plans for a pair that is live on neither side. An entry that returns later counts as new. Entries below a folder
    /// in the trash return with the folder.
    fn plan_neither_live(&self, pair: Pair, twin: Option<&TwinRecord>) -> Step {
        let is_deleted = |entry| {
            matches!(self.entry_location.get(&entry), Some(EntryLocation::Trashed { .. } | EntryLocation::Gone))
        };
        let is_deleted = pair.entries().any(is_deleted);
        match pair.here.zip(twin) {
            Some((entry, twin)) if is_deleted && !twin.is_dormant() => {
                Step::RecordTwin { entry, twin: twin.dormant(), then: FollowUp::Settled }
            }
            _ => Step::Settled,
        }
    }

    /// Plans for a pair of which only `live` exists, on `side`.
    fn plan_one_live(
        &self,
        side: Side,
        live: &LiveEntry,
        pair: Pair,
        twin: Option<&TwinRecord>,
        required: Requirements,
    ) -> Step {
        let (on, absent) = match side {
            Side::Here => (Side::There, pair.there),
            Side::There => (Side::Here, pair.here),
        };
        let absent = absent.and_then(|entry| self.entry_location.get(&SideEntry { side: on, entry }));
        if let Some((entry, twin)) = pair.here.zip(twin).filter(|(_, twin)| !self.is_changed(side, live, twin)) {
            return match absent {
                _ if required.must_exist => Step::RecordTwin { entry, twin: twin.dormant(), then: FollowUp::Recheck },
                // The folder that contains both decides about them.
                Some(EntryLocation::Buried { parent }) if self.is_twin(on, *parent, live.parent) => Step::Settled,
                _ => Step::Apply(PlannedChange::Remove { on: side, entry: live.clone() }),
            };
        }
        let Some(at) = self.place_on(on, side, live) else {
            return Step::WaitFor(SideEntry { side, entry: live.parent });
        };
        // This is recorded before the folder is created again, so that its contents are compared in any case.
        if let Some((entry, twin)) = pair.here.zip(twin).filter(|(_, twin)| live.is_folder() && !twin.is_dormant()) {
            return Step::RecordTwin { entry, twin: twin.dormant(), then: FollowUp::Recheck };
        }
        match absent {
            Some(EntryLocation::Trashed { seq }) => self
                .resolve_name_conflict(on, &at, live, false)
                .unwrap_or(Step::Apply(PlannedChange::Untrash { on, trashed: *seq, at })),
            _ => self
                .resolve_name_conflict(on, &at, live, true)
                .unwrap_or_else(|| Step::Apply(PlannedChange::Create { on, at, from: live.clone() })),
        }
    }

    fn plan_both_live(
        &self,
        here: &LiveEntry,
        there: &LiveEntry,
        twin: Option<&TwinRecord>,
        required: Requirements,
    ) -> Step {
        let place = (here.parent, &here.name);
        if self.place_at_home(Side::There, there) != Some(place) {
            let stayed_here = twin.is_some_and(|twin| (twin.parent, &twin.name) == place);
            let (side, moved, entry) = if stayed_here && !required.prefers_home_place {
                (Side::There, there, here)
            } else {
                (Side::Here, here, there)
            };
            let on = side.other();
            let Some(to) = self.place_on(on, side, moved) else {
                return Step::WaitFor(SideEntry { side, entry: moved.parent });
            };
            return self
                .resolve_name_conflict(on, &to, moved, false)
                .unwrap_or_else(|| Step::Apply(PlannedChange::Move { on, entry: entry.clone(), to }));
        }
        if !here.has_same_contents(there) {
            let is_new_here = twin.is_none_or(|twin| twin.rev_here != here.rev());
            let is_new_there = twin.is_none_or(|twin| twin.rev_there != there.rev());
            let (on, replaced, from) = match (is_new_here, is_new_there) {
                (false, true) => (Side::Here, here, there),
                _ => (Side::There, there, here),
            };
            let has_conflict = is_new_here == is_new_there;
            return Step::Apply(PlannedChange::Write {
                on,
                replaced: replaced.clone(),
                from: from.clone(),
                has_conflict,
            });
        }
        let current_twin = new_twin_record(here, there);
        let then = match twin {
            Some(twin) if *twin == current_twin => return Step::Settled,
            Some(twin) if twin.is_dormant() && here.is_folder() && !required.is_rolled_back => {
                FollowUp::CompareAllBelow
            }
            _ => FollowUp::Settled,
        };
        Step::RecordTwin { entry: here.entry, twin: current_twin, then }
    }

    /// Returns whether an entry has changed since both sides were equal. An entry that returned from the trash counts
    /// as changed, whatever its state.
    fn is_changed(&self, side: Side, live: &LiveEntry, twin: &TwinRecord) -> bool {
        let seq = match side {
            Side::Here => twin.seq_here,
            Side::There => twin.seq_there,
        };
        twin.is_dormant() || live.changed_seq != seq
    }

    fn is_twin(&self, side: Side, entry: EntryId, other: EntryId) -> bool {
        self.counterpart(SideEntry { side, entry }) == Some(other)
    }

    /// Returns the place on side `on` for `live`, which is on `side`. `None`: its folder does not exist there.
    fn place_on(&self, on: Side, side: Side, live: &LiveEntry) -> Option<Place> {
        let folder = self.counterpart(SideEntry { side, entry: live.parent })?;
        self.is_live(on, folder).then(|| Place { folder, name: live.name.clone() })
    }

    /// Returns the step that must come first if another entry has the name that `incoming`, from the other side, needs.
    fn resolve_name_conflict(&self, on: Side, at: &Place, incoming: &LiveEntry, is_new: bool) -> Option<Step> {
        let occupant = self.occupant(on, at)?;
        let twin_of_occupant = self.counterpart(SideEntry { side: on, entry: occupant.entry });
        if twin_of_occupant == Some(incoming.entry) {
            return None;
        }
        if is_new && twin_of_occupant.is_none() && occupant.has_same_contents(incoming) {
            let (here, there) = if on == Side::Here { (occupant, incoming) } else { (incoming, occupant) };
            let then = if here.is_folder() { FollowUp::CompareChildren } else { FollowUp::Recheck };
            return Some(Step::RecordTwin { entry: here.entry, twin: new_twin_record(here, there), then });
        }
        Some(Step::Apply(match (self.is_leaving(on, occupant), on) {
            (true, _) => PlannedChange::FreeName { on, entry: occupant.clone(), is_leaving: true },
            // Both sides used the name for an entry, and the entry in the home region keeps it.
            (false, Side::There) => PlannedChange::FreeName { on, entry: occupant.clone(), is_leaving: false },
            (false, Side::Here) => {
                PlannedChange::FreeName { on: Side::There, entry: incoming.clone(), is_leaving: false }
            }
        }))
    }

    /// Returns whether the other side moved or deleted this entry, which is still in its old place. If it was changed
    /// here, it is restored there instead, and stays.
    fn is_leaving(&self, on: Side, occupant: &LiveEntry) -> bool {
        let pair = self.pair(SideEntry { side: on, entry: occupant.entry });
        let Some(twin) = pair.here.and_then(|entry| self.twins.get(&entry)) else { return false };
        let elsewhere = match on {
            Side::Here => pair.there,
            Side::There => pair.here,
        };
        let is_where_it_was = self.place_at_home(on, occupant) == Some((twin.parent, &twin.name));
        match self.live(on.other(), elsewhere) {
            // Without a reliable twin, home's place is used.
            Some(_) => is_where_it_was || (on == Side::There && !twin.has_base_state()),
            None => is_where_it_was && !self.is_changed(on, occupant, twin),
        }
    }
}

/// Returns the record for two entries that are equal.
pub fn new_twin_record(here: &LiveEntry, there: &LiveEntry) -> TwinRecord {
    TwinRecord {
        there: there.entry,
        parent: here.parent,
        name: here.name.clone(),
        rev_here: here.rev(),
        rev_there: there.rev(),
        seq_here: here.changed_seq,
        seq_there: there.changed_seq,
    }
}
