//! The types of all replicated changes, as the proposer sends them and `apply` decides them. The proposer chooses the
//! time and random numbers and sends them along, so that `apply` gives the same result on every node.

mod codec;
pub mod effects;

use bytes::Bytes;
use onggi_types::error::Error;
use onggi_types::format::{Decoder, Encoder, Level};

use crate::account::team::TeamChange;
use crate::bucket_range::RangeChange;
use crate::bucket_range::recovery::RecoveryChange;
use crate::expiry::LatestTime;
use crate::field::Field;
use crate::id::{GroupId, OwnerKey, RequestId};
use crate::membership::RangeRecord;
use crate::notification::EventRequest;
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::tree::command::TreeChange;
use crate::tree::moves::MoveAcrossStep;
use crate::tree::transfer::TransferStep;

// Command format: the bytes of a command in a log entry. The first byte is the format level at which it was proposed.
// Invariant: a release applies no command of a level that it does not know (`raft::state_machine`).

#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// A command is applied once for each ID. A retry after an unknown outcome uses the same one.
    pub request: RequestId,
    /// Whether an earlier attempt with this ID may have been applied. If `apply` neither remembers it nor can prove
    /// that it was not applied, it refuses with `RequestTooOld` (`request_ring`).
    pub retry: bool,
    /// A lower bound of the time of the first attempt, in Unix ms. A retry keeps it.
    pub time_ms: u64,
    /// An upper bound of the same time, if the time is uncertain. The change of an owner is dated by it, and grants
    /// expire by it.
    pub latest_ms: Option<u64>,
    /// The request that the events of an owner's change name.
    pub event_request: Option<EventRequest>,
    /// The bytes in the other key ranges of the bucket that an owner's change writes to, if that has a quota.
    pub other_ranges_bytes: Option<u64>,
    pub change: Change,
}

#[derive(Clone, Debug, PartialEq, Field)]
#[expect(clippy::large_enum_variant, reason = "almost every change is an owner's, and a box would cost an allocation")]
pub enum Change {
    #[tag(1)]
    System(SystemChange),
    #[tag(2)]
    Owner { owner: OwnerKey, change: OwnerChange },
    /// A change of the group that applies it, which must be `group`.
    #[tag(3)]
    Group { group: GroupId, change: GroupChange },
}

/// Changes of a group as a whole.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum GroupChange {
    #[tag(1, level = 1)]
    Split(Split),
    #[tag(2, level = 4)]
    Recovery(RecoveryChange),
}

/// Moves the owners from `boundary` on to a new group. Refused unless the group's range is `range`.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct Split {
    pub child: GroupId,
    pub range: RangeRecord,
    pub boundary: OwnerKey,
}

impl Change {
    /// Returns whether the outcome can be `Unfinished`.
    pub fn may_be_unfinished(&self) -> bool {
        match self {
            Self::System(change) => matches!(
                change,
                SystemChange::DeleteUser { .. }
                    | SystemChange::ForgetUser { .. }
                    | SystemChange::IdentifyHome { .. }
                    | SystemChange::ChangeTeam(TeamChange::DeleteTeam { .. })
                    | SystemChange::ChangeFactors(_)
                    | SystemChange::ChangeIamUser { .. }
                    | SystemChange::CreateLimitedKey { .. }
                    | SystemChange::CreateKeyAsAdmin { .. }
                    | SystemChange::ReplaceKey { .. }
            ),
            Self::Owner { change: OwnerChange::Tree { change, .. }, .. } => matches!(
                change,
                TreeChange::Move { .. }
                    | TreeChange::Untrash { .. }
                    | TreeChange::LinkCopy { .. }
                    | TreeChange::Transfer { step: TransferStep::Arrive { .. }, .. }
                    | TreeChange::MoveAcross { step: MoveAcrossStep::PlaceCopy { .. }, .. }
            ),
            Self::Owner { change, .. } => matches!(
                change,
                OwnerChange::DropBucket { .. }
                    | OwnerChange::ChangeRange(RangeChange::DropHome { .. } | RangeChange::DropRange { .. })
            ),
            Self::Group { .. } => false,
        }
    }

    /// Returns whether `apply` may read inline payloads, which its view must then have (`key::inline_payload`).
    pub fn reads_payloads(&self) -> bool {
        let Self::Owner { change: OwnerChange::ChangeRange(change), .. } = self else { return false };
        matches!(change, RangeChange::StepMove { .. } | RangeChange::Forward(_) | RangeChange::Repair { .. })
    }
}

impl Command {
    /// Returns the first attempt at a change, at a time that is certain.
    pub fn new(request: RequestId, time_ms: u64, change: Change) -> Self {
        Self { request, retry: false, time_ms, latest_ms: None, event_request: None, other_ranges_bytes: None, change }
    }

    /// Returns the timestamp of what the command writes. It is never before `time_ms`.
    pub fn date_ms(&self) -> u64 {
        match self.change {
            Change::Owner { .. } => self.latest().unix_ms,
            Change::System(_) | Change::Group { .. } => self.time_ms,
        }
    }

    /// Returns the time by which the command dates and checks grants.
    pub fn latest(&self) -> LatestTime {
        LatestTime { unix_ms: self.latest_ms.unwrap_or(0).max(self.time_ms) }
    }

    /// Encodes the command in the form that every release can read.
    pub fn encode(&self) -> Bytes {
        self.encode_at(Level::FIRST)
    }

    /// Encodes the command at `level`. From this entry on, its group writes no older forms.
    pub fn encode_at(&self, level: Level) -> Bytes {
        let mut encoder = Encoder::at(level);
        encoder.u8(level.0);
        self.write(&mut encoder);
        encoder.finish()
    }

    /// Returns the format level of an encoded command. Check it before decoding the rest.
    pub fn level(bytes: &Bytes) -> crate::error::Result<Level> {
        match Decoder::new(bytes).u8()? {
            0 => Err(Error::corrupt("read command: invalid format level 0").into()),
            level => Ok(Level(level)),
        }
    }

    /// Decodes a command. Inline payloads are not copied out of `bytes`.
    pub fn decode(bytes: &Bytes) -> crate::error::Result<Self> {
        let mut decoder = Decoder::shared(bytes);
        let _level = decoder.u8()?;
        let command = Field::read(&mut decoder)?;
        decoder.finish()?;
        Ok(command)
    }
}
