//! The state of a group after a recovery without a majority, and the commands that make key ranges and loans agree
//! again (docs/internals/key-ranges.md). `bounds` and `loans` decide which of these commands are needed.
//! Cost: a repair costs as much as a step of a move, or is linear in its blobs.
//! Invariant: while a group is being reconciled, it frees no blob, and only repairs of its round move names or loans.

pub mod bounds;
pub mod loans;

use crate::apply::request_ring::DecisionsRecord;
use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::{
    BucketRange, Edge, Goal, NameRange, ParcelLimit, RangeMove, SettingsCopy, handover, settings,
};
use crate::error::Result;
use crate::field::Field;
use crate::id::{BucketId, GroupId, OwnerKey};
use crate::key::{BucketSpace, GroupSpace};
use crate::outcome::{Outcome, Refusal};
use crate::replication::apply::marks;
use crate::view::{MetadataView, record};

/// How far a group is with the reconciliation that follows a recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct RecoveryState {
    /// Rises with every attempt, so that the commands of an earlier one are refused. It is 0 until entries are discarded
    /// in some group of the cluster.
    pub round: u64,
    pub stage: Stage,
    /// If this group has discarded entries itself, the last clock that it has kept. It stays until a round ends.
    pub lost_since: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Field)]
pub enum Stage {
    /// The bounds of the ranges are being repaired. Divided buckets accept no write.
    #[tag(1)]
    Bounds,
    /// The loans are being counted.
    #[tag(2)]
    Loans,
    #[default]
    #[tag(0)]
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum RecoveryChange {
    /// Follows the last entry that a recovery has kept.
    #[tag(1)]
    EntriesDiscarded,
    /// Refused unless the round is later than the group's.
    #[tag(2)]
    Begin { round: u64 },
    /// Refused unless the group is in this round, and has not passed the stage.
    #[tag(3)]
    Advance { round: u64, stage: Stage },
}

impl RecoveryState {
    pub fn read(view: &dyn MetadataView, group: GroupId) -> Result<Self> {
        let decisions: Option<DecisionsRecord> = record(view, &GroupSpace(group).decisions())?;
        Ok(decisions.unwrap_or_default().recovery)
    }

    pub fn is_reconciling(self) -> bool {
        self.stage != Stage::Done
    }

    /// Returns whether any group of the cluster has ever discarded entries, as far as this group knows.
    pub(crate) fn has_discarded_entries(self) -> bool {
        self.round > 0
    }

    /// Decides which record of a version stays if both this group and a parcel have one. `lost_since` is that of the
    /// parcel's group.
    ///
    /// Two groups have a name if one has discarded the entry that moved it to the other. That move has raised the other's
    /// clock, so the group with the earlier `lost_since` has the outdated record. In a tie the parcel wins, because a
    /// repair moves the newer range into the one that still spans it.
    pub(crate) fn is_outdated_by(self, lost_since: Option<u64>) -> bool {
        self.is_reconciling() && self.lost_since.unwrap_or(u64::MAX) <= lost_since.unwrap_or(u64::MAX)
    }

    pub(crate) fn check_round(self, round: u64) -> Result<(), Refusal> {
        if self.round == round && self.is_reconciling() { Ok(()) } else { Err(Refusal::InvalidMove) }
    }

    /// Refuses what would disturb a reconciliation.
    pub(crate) fn check_done(self) -> Result<(), Refusal> {
        if self.is_reconciling() { Err(Refusal::RangeBusy) } else { Ok(()) }
    }

    /// `clock` is the last one that the group has assigned.
    pub(crate) fn change(&mut self, change: RecoveryChange, clock: u64) -> Outcome {
        let lost_since = self.lost_since;
        *self = match change {
            RecoveryChange::EntriesDiscarded => {
                Self { round: self.round + 1, stage: Stage::Bounds, lost_since: lost_since.or(Some(clock)) }
            }
            RecoveryChange::Begin { round } if round > self.round => Self { round, stage: Stage::Bounds, lost_since },
            RecoveryChange::Advance { round, stage } if round == self.round && stage >= self.stage => {
                Self { round, stage, lost_since: if stage == Stage::Done { None } else { lost_since } }
            }
            RecoveryChange::Begin { .. } | RecoveryChange::Advance { .. } => {
                return Outcome::Refused(Refusal::InvalidMove);
            }
        };
        Outcome::Done
    }
}

/// A step of the reconciliation under one owner key. It is repeated while its outcome is `MoveStepped { more: true }`,
/// and the key's messages are delivered after each outcome.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum Repair {
    /// Ends the move with this epoch. A partial name is sent to its end.
    #[tag(1)]
    EndMove { home: BucketId, source: BucketId, epoch: u64 },
    /// Lets a range hold its partial name and `names` too, and ignore all moves up to `epoch`.
    #[tag(2)]
    Extend { home: BucketId, bucket: BucketId, epoch: u64, names: Option<NameRange> },
    /// Moves names to a range that may hold them too.
    #[tag(3)]
    Move { home: BucketId, range_move: RangeMove },
    #[tag(4)]
    SetLoans(Vec<loans::LoanCount>),
    /// Makes other regions treat a divided bucket as rolled back, because a range may have lost the versions from this
    /// clock on, and any replica.
    #[tag(5)]
    RollBackMarks { home: BucketId, lost_since: u64 },
    /// Creates a lost home again, with the settings of another range and without names.
    #[tag(6)]
    CreateHome { home: BucketId, settings: SettingsCopy },
}

pub(super) fn repair(draft: &mut Draft<'_>, owner: OwnerKey, round: u64, repair: &Repair) -> Decision<Outcome> {
    draft.recovery.check_round(round)?;
    match repair {
        &Repair::EndMove { home, source, epoch } => {
            handover::stop(draft, BucketSpace::new(owner, source), home, epoch)?;
            // A move that is stopped continues from the record of its source, so this target, edge and goal do not matter.
            let stopped = RangeMove { epoch, source, target: source, edge: Edge::Upper, goal: Goal::All };
            handover::step(draft, owner, home, &stopped, None, ParcelLimit::FIRST)
        }
        Repair::Extend { home, bucket, epoch, names } => {
            let mut bucket = BucketDraft::open_objects(draft, owner, *bucket)?;
            let mut range = bucket.record.range.as_deref().cloned().unwrap_or_else(|| BucketRange::whole(*home));
            if range.moving.is_some() {
                return Err(Refusal::RangeBusy.into());
            }
            range.move_epoch = range.move_epoch.max(*epoch);
            for added in range.partial.take().iter().chain(names) {
                range.extend(added);
            }
            bucket.put_range(range);
            Ok(Outcome::Done)
        }
        Repair::Move { home, range_move } => handover::step(draft, owner, *home, range_move, None, ParcelLimit::FIRST),
        Repair::CreateHome { home, settings } => {
            settings::create_home(draft, BucketSpace::new(owner, *home), settings)?;
            Ok(Outcome::Done)
        }
        Repair::SetLoans(counts) => {
            counts.iter().try_for_each(|count| loans::set(draft, owner, count))?;
            Ok(Outcome::Done)
        }
        &Repair::RollBackMarks { home, lost_since } => {
            if draft.exists(&BucketSpace::new(owner, home).bucket())? {
                marks::roll_back(&mut BucketDraft::open(draft, owner, home)?, lost_since)?;
            }
            Ok(Outcome::Done)
        }
    }
}
