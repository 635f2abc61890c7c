//! The request ring holds the last requests that a group decided, so that a retry is answered and not applied again. It
//! assigns slots to requests, and detects when a retry may have been forgotten (docs/internals/consensus.md,
//! "Changes").
//! Cost: opening it reads all `SLOTS`.
//! Invariant: the ring in memory holds exactly the requests in the group's slots.

use std::collections::HashMap;
use std::ops::ControlFlow;

use onggi_types::format::Level;

use crate::bucket_range::recovery::RecoveryState;
use crate::command::Command;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::RequestId;
use crate::key::{self, GroupKey, GroupSpace, Key};
use crate::outcome::{Outcome, Refusal};
use crate::view::{self, MetadataView};

// ---- records that a group keeps about itself ----

/// State on which the next decision depends, besides the other records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Record)]
#[record("decisions record")]
pub struct DecisionsRecord {
    /// Hybrid logical clock: the last value that was assigned.
    pub clock: u64,
    /// Number of requests remembered so far. The next one takes slot `requests % slots`.
    pub requests: u64,
    /// The latest time of a request that the ring has forgotten.
    pub forgotten_ms: u64,
    /// The highest format level at which a command of this group was proposed. The group writes everything at this
    /// level.
    #[since(level = 2, absent = Level::FIRST)]
    pub level: Level,
    #[since(level = 4)]
    pub recovery: RecoveryState,
}

/// A decided request, in its slot of the ring.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("request record")]
pub struct RequestRecord {
    pub request: RequestId,
    pub time_ms: u64,
    pub outcome: Outcome,
}

/// How many requests a group remembers. A retry follows its first attempt after one election at most (seconds); the
/// ring covers that at some thousand decisions a second. A later retry is refused, never applied twice.
pub(super) const SLOTS: u32 = 4096;

pub(super) struct RequestRing {
    space: GroupSpace,
    slot_of: HashMap<RequestId, u32>,
    /// The request in each slot, so that replacing it needs no read. Ends with the last slot that was used.
    slots: Vec<Option<Occupant>>,
}

#[derive(Clone, Copy)]
struct Occupant {
    request: RequestId,
    time_ms: u64,
}

impl RequestRing {
    pub(super) fn open(view: &dyn MetadataView, space: GroupSpace) -> Result<Self> {
        let mut rows = Vec::new();
        view.scan(space.requests().bounds(), &mut |key, value| {
            rows.push((key::parse(key), RequestRecord::from_bytes(value)));
            ControlFlow::Continue(())
        })?;
        let mut ring = Self { space, slot_of: HashMap::with_capacity(rows.len()), slots: Vec::new() };
        for (key, row) in rows {
            match key? {
                Key::Group(_, GroupKey::Request { slot }) if slot < SLOTS => ring.occupy(slot, &row?),
                other => return Err(key::out_of_place(&other)),
            };
        }
        Ok(ring)
    }

    /// Puts a request into a slot, and returns the request that was there.
    fn occupy(&mut self, slot: u32, record: &RequestRecord) -> Option<Occupant> {
        let index = slot as usize;
        if self.slots.len() <= index {
            self.slots.resize(index + 1, None);
        }
        let forgotten = self.slots[index].replace(Occupant { request: record.request, time_ms: record.time_ms });
        if let Some(forgotten) = forgotten {
            self.slot_of.remove(&forgotten.request);
        }
        self.slot_of.insert(record.request, slot);
        forgotten
    }

    /// Returns the outcome of a request that was decided before, a refusal if it may have been forgotten, or `None` if
    /// it is new.
    pub(super) fn previous_outcome(
        &self,
        view: &dyn MetadataView,
        command: &Command,
        decisions: &DecisionsRecord,
    ) -> Result<Option<Outcome>> {
        if let Some(slot) = self.slot_of.get(&command.request) {
            let remembered: Option<RequestRecord> = view::record(view, &self.space.request(*slot))?;
            if let Some(remembered) = remembered.filter(|remembered| remembered.request == command.request) {
                return Ok(Some(remembered.outcome));
            }
        }
        let may_be_forgotten = command.retry && command.time_ms <= decisions.forgotten_ms;
        Ok(may_be_forgotten.then_some(Outcome::Refused(Refusal::RequestTooOld)))
    }

    /// Remembers the outcome, replacing the oldest request in the ring.
    pub(super) fn remember(
        &mut self,
        command: &Command,
        outcome: &Outcome,
        decisions: &mut DecisionsRecord,
    ) -> (Vec<u8>, RequestRecord) {
        let slot = (decisions.requests % u64::from(SLOTS)) as u32;
        let record = RequestRecord { request: command.request, time_ms: command.time_ms, outcome: outcome.clone() };
        if let Some(forgotten) = self.occupy(slot, &record) {
            decisions.forgotten_ms = decisions.forgotten_ms.max(forgotten.time_ms);
        }
        decisions.requests += 1;
        (self.space.request(slot), record)
    }
}
