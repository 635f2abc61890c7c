//! Applies the commands of one group in order, each exactly once. It maintains the group's clock, format level,
//! remembered requests and owner range, which are stored in the group's own records.
//! Invariant: equal logs give equal records, including the group's own.

use onggi_types::format::{Level, Record};

use super::request_ring::RequestRing;
use super::{Decided, Write};
use crate::apply::request_ring::DecisionsRecord;
use crate::command::{Change, Command, GroupChange};
use crate::error::Result;
use crate::id::GroupId;
use crate::key::GroupSpace;
use crate::membership::groups::VoterSets;
use crate::membership::{self, RangeRecord};
use crate::outcome::{Outcome, Refusal};
use crate::view::{MetadataView, record};

pub struct Applier {
    space: GroupSpace,
    ring: RequestRing,
    /// The group's range of owners. `None` if the group was never split, and so accepts every owner.
    range: Option<RangeRecord>,
}

/// The writes of a command, and the answer to give once they are stored.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    pub writes: Vec<Write>,
    pub outcome: Outcome,
}

impl Applier {
    /// Reads the remembered requests. Open the applier again after the records were replaced (a snapshot was
    /// installed), or if writes that it returned were not stored.
    pub fn open(view: &dyn MetadataView, group: GroupId) -> Result<Self> {
        let space = GroupSpace(group);
        Ok(Self { space, ring: RequestRing::open(view, space)?, range: record(view, &space.range())? })
    }

    /// Returns the group's range of owners, or `None` if the group was never split.
    pub fn range(&self) -> Option<RangeRecord> {
        self.range
    }

    /// Applies one command. `view` includes the writes of all earlier commands. `voters` are the voters at the
    /// command's position in the log, and `level` is the format level at which it was proposed.
    pub fn apply(
        &mut self,
        view: &dyn MetadataView,
        voters: &VoterSets,
        level: Level,
        command: &Command,
    ) -> Result<Applied> {
        if self.is_for_other_group(&command.change) {
            // Neither remember nor answer the request: the group that decides for this owner remembers requests itself,
            // and knows which ones it has forgotten.
            return Ok(Applied { writes: Vec::new(), outcome: Outcome::Refused(Refusal::OwnerElsewhere) });
        }
        let mut decisions: DecisionsRecord = record(view, &self.space.decisions())?.unwrap_or_default();
        if let Some(outcome) = self.ring.previous_outcome(view, command, &decisions)? {
            return Ok(Applied { writes: Vec::new(), outcome });
        }
        // A proposer that is behind must not bring back older forms, which lack fields that stored records may have.
        decisions.level = decisions.level.max(level);
        let decided = match &command.change {
            Change::Group { group, change } if *group == self.space.0 => {
                self.group_change(view, &mut decisions, change)?
            }
            _ => super::apply(view, &decisions, voters, self.range, command)?,
        };
        decisions.clock = decided.clock;
        let (slot_key, remembered) = self.ring.remember(command, &decided.outcome, &mut decisions);
        let mut writes = decided.writes;
        writes.push(Write::Put { key: slot_key, value: remembered.to_bytes_at(decisions.level) });
        writes.push(Write::Put { key: self.space.decisions(), value: decisions.to_bytes_at(decisions.level) });
        Ok(Applied { writes, outcome: decided.outcome })
    }

    fn is_for_other_group(&self, change: &Change) -> bool {
        match (change, self.range) {
            (Change::Owner { owner, .. }, Some(range)) => !range.contains(*owner),
            _ => false,
        }
    }

    fn group_change(
        &mut self,
        view: &dyn MetadataView,
        decisions: &mut DecisionsRecord,
        change: &GroupChange,
    ) -> Result<Decided> {
        let clock = decisions.clock;
        let split = match change {
            GroupChange::Split(split) => split,
            GroupChange::Recovery(change) => {
                return Ok(Decided { writes: Vec::new(), outcome: decisions.recovery.change(*change, clock), clock });
            }
        };
        Ok(match membership::groups::divide(view, self.space, self.range, decisions, split)? {
            Ok(divided) => {
                self.range = Some(divided.range);
                Decided { writes: divided.writes, outcome: Outcome::Done, clock }
            }
            Err(refusal) => Decided { writes: Vec::new(), outcome: Outcome::Refused(refusal), clock },
        })
    }
}
