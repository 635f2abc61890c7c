//! The records and commands of a bucket that is divided into key ranges (docs/internals/key-ranges.md). Each range is
//! stored like a bucket, under an owner key of its own. Ranges affect each other only through messages.
//! Invariant: a range has rows only for the names that it holds, and for its partial name. The exceptions are rows
//! without a name, and the events of reads.

pub(crate) mod apply;
pub(crate) mod cargo;
mod forward;
mod handover;
pub mod listing;
pub mod map;
pub mod message;
pub(crate) mod name_index;
mod nameless;
mod parcel;
mod partial;
pub mod query;
#[cfg(test)]
mod range_test;
mod range_view;
pub mod recovery;
pub mod scope;
pub(crate) mod settings;

use bytes::Bytes;

use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey, RequestId};
use crate::replication::DestinationId;
use crate::replication::marks::ClockRange;

pub use forward::{AnswerRecord, Forward, Replaces};
pub use range_view::RangeView;
pub use settings::SettingsCopy;

/// The object names `from ≤ name < to`, in the order of their bytes. It is never empty.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct NameRange {
    pub from: String,
    /// `None`: there is no upper bound.
    pub to: Option<String>,
}

impl NameRange {
    pub const ALL: Self = Self { from: String::new(), to: None };

    pub fn contains(&self, name: &str) -> bool {
        self.from.as_str() <= name && self.to.as_deref().is_none_or(|to| name < to)
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.from) || other.contains(&self.from)
    }

    /// Returns the names below `boundary` and those from it on. A half that would be empty is `None`.
    pub fn split_at(&self, boundary: &str) -> (Option<Self>, Option<Self>) {
        if boundary <= self.from.as_str() {
            (None, Some(self.clone()))
        } else if self.contains(boundary) {
            let lower = Self { from: self.from.clone(), to: Some(boundary.to_owned()) };
            (Some(lower), Some(Self { from: boundary.to_owned(), to: self.to.clone() }))
        } else {
            (Some(self.clone()), None)
        }
    }

    /// Returns the smallest range that contains both.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        let to = self.to.as_ref().zip(other.to.as_ref()).map(|(one, other)| one.max(other).clone());
        Self { from: (&self.from).min(&other.from).clone(), to }
    }

    /// Returns whether the ranges cover all names without a gap or an overlap.
    pub fn cover_all<'a>(ranges: impl IntoIterator<Item = &'a Self>) -> bool {
        let mut ranges: Vec<&Self> = ranges.into_iter().collect();
        ranges.sort_by(|one, other| one.from.cmp(&other.from));
        let mut next = Some("");
        for range in ranges {
            if next != Some(range.from.as_str()) {
                return false;
            }
            next = range.to.as_deref();
        }
        next.is_none()
    }
}

/// What the record of a bucket has if the bucket is one of several ranges, or once was.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct BucketRange {
    /// The range that has the bucket's original id, and decides the settings.
    pub home: BucketId,
    /// `None` for a new range before its first parcel, and for a merged one after its last.
    pub names: Option<NameRange>,
    /// Rises whenever `names` changes. A lookup that carries another one is answered with the bounds.
    pub bounds_epoch: u64,
    /// Where a lookup continues if its name lies outside `names`.
    pub heirs: Heirs,
    /// The epoch of the last move that began here.
    pub move_epoch: u64,
    pub moving: Option<Moving>,
    /// The number of rows in `name_lock`. Requests look for a lock only if there is any.
    pub locked_names: u32,
    pub shared: SharedState,
    /// At the home, the last version of the settings that all ranges are known to have.
    pub confirmed_version: u64,
    /// The names around one name that moves in several parcels. The source and the target each have some of its rows,
    /// and neither holds these names.
    pub partial: Option<NameRange>,
}

impl BucketRange {
    /// Returns the state with which a bucket begins its first move.
    pub fn whole(home: BucketId) -> Self {
        Self {
            home,
            names: Some(NameRange::ALL),
            bounds_epoch: 0,
            heirs: Heirs::default(),
            move_epoch: 0,
            moving: None,
            locked_names: 0,
            shared: SharedState { version: 1, ..SharedState::default() },
            confirmed_version: 1,
            partial: None,
        }
    }

    /// Takes over these names, and all between them and those that it holds.
    fn extend(&mut self, added: &NameRange) {
        let held = self.names.as_ref().unwrap_or(added);
        let joined = held.joined(added);
        self.heirs.lower.take_if(|_| joined.from != held.from);
        self.heirs.upper.take_if(|_| joined.to != held.to);
        self.names = Some(joined);
        self.bounds_epoch += 1;
    }

    /// Gives up the names at one edge, and keeps the others.
    fn give_up(&mut self, edge: Edge, kept: Option<NameRange>, heir: BucketId) {
        match (edge, &kept) {
            (_, None) => self.heirs = Heirs { lower: Some(heir), upper: Some(heir) },
            (Edge::Lower, Some(_)) => self.heirs.lower = Some(heir),
            (Edge::Upper, Some(_)) => self.heirs.upper = Some(heir),
        }
        self.names = kept;
        self.bounds_epoch += 1;
    }

    /// Prepares for a parcel that finds the range in an earlier move, whose end a recovery has discarded. The range sends
    /// nothing more, because that move's target may have ended, and it keeps what it has of another partial name.
    fn abandon_other_move(&mut self, arriving: &NameRange) {
        if let Some(moving) = &mut self.moving {
            moving.remainder = None;
            moving.phase = Phase::Clearing { from: Bytes::new() };
        }
        if let Some(partial) = self.partial.take_if(|partial| !partial.overlaps(arriving)) {
            self.extend(&partial);
        }
    }

    /// Returns whether this range is the whole bucket, and is about to stay so.
    pub fn is_whole(&self) -> bool {
        self.names == Some(NameRange::ALL) && self.moving.is_none() && self.partial.is_none()
    }

    /// Returns whether the move with this epoch, whose source this range is, sends no further parcel.
    pub fn has_sent_all(&self, move_epoch: u64) -> bool {
        let is_sending = self.moving.as_ref().is_some_and(|moving| !matches!(moving.phase, Phase::Clearing { .. }));
        self.move_epoch > move_epoch || (self.move_epoch == move_epoch && !is_sending)
    }
}

/// The ranges that took names at each edge of a range when that edge last moved. They may have ended since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct Heirs {
    pub lower: Option<BucketId>,
    pub upper: Option<BucketId>,
}

/// What the home decides for all ranges, besides the settings that clients see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct SharedState {
    /// Rises with every change of the settings, and of the fields here.
    pub version: u64,
    /// Whether the bucket is about to be dropped. No range holds any name then.
    pub is_closed: bool,
    /// The last resyncs of each destination, oldest first.
    pub refills: Vec<Refill>,
}

/// A request to add existing versions to the outbox. See `ResyncRecord` for its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Refill {
    /// The version of the settings that introduced it.
    pub version: u64,
    pub destination: DestinationId,
    pub with_replicas: bool,
    pub repair: Option<ClockRange>,
}

/// A split or a merge: names move from an edge of `source` to its neighbour `target`.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct RangeMove {
    /// Identifies the move. A later move of the bucket has a greater epoch.
    pub epoch: u64,
    pub source: BucketId,
    pub target: BucketId,
    pub edge: Edge,
    pub goal: Goal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Edge {
    #[tag(0)]
    Lower,
    #[tag(1)]
    Upper,
}

/// When a move is complete.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum Goal {
    /// At least this many versions, delete markers and uploads have moved.
    #[tag(0)]
    Entries(u64),
    /// This name is the boundary.
    #[tag(1)]
    Boundary(String),
    /// All names have moved. This is a merge, and the other goals are splits.
    #[tag(2)]
    All,
}

/// The progress of a move at its source.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Moving {
    pub phase: Phase,
    pub moved_entries: u64,
    /// How much of a parcel's limit each name of the last parcel took. The next parcel is first tried with as many names as
    /// that suggests.
    pub bytes_per_name: u32,
    /// The number of the last message to the target.
    pub last_message: u64,
    /// Set while the source has a partial name.
    pub remainder: Option<Remainder>,
}

/// How large a parcel may be, unless it has a single version or upload, or the events of one name. The machine that drives
/// a move chooses it, because `apply` cannot know how fast the disks are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct ParcelLimit {
    pub rows: u32,
    pub bytes: u32,
}

impl ParcelLimit {
    /// The limit while nothing is known about the disks.
    pub const FIRST: Self = Self::with_bytes(256 << 10);

    /// Applying a row takes at least as long as applying this many bytes.
    const ROW_BYTES: u32 = 128;

    pub const fn with_bytes(bytes: u32) -> Self {
        Self { rows: bytes / Self::ROW_BYTES, bytes }
    }
}

/// The rows of a partial name that its source has not sent yet.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct Remainder {
    pub target: BucketId,
    /// The stored key of the next row.
    pub from: Bytes,
    /// Whether the move ends after this name.
    pub is_stopped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum Phase {
    /// `name_index` is being filled, and is complete below this stored key.
    #[tag(0)]
    Indexing { from: Bytes },
    #[tag(1)]
    Sending,
    /// `name_index` is being deleted, and is empty below this stored key.
    #[tag(2)]
    Clearing { from: Bytes },
}

/// The home of the range under an owner key. If the key has no bucket, the range has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("range home record")]
pub struct RangeHomeRecord {
    pub home: BucketId,
}

/// The changes that keep the ranges of a bucket together. Each can be repeated, except `Forward`.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum RangeChange {
    /// Makes the next step of a move at its source. Refused with `RangeBusy` if it has to wait. It first acknowledges the
    /// messages to the target through the number `delivered`, which saves a log entry for each parcel.
    #[tag(1)]
    StepMove { home: BucketId, range_move: RangeMove, delivered: Option<u64>, limit: ParcelLimit },
    /// Lets a move give up no further name. It still needs its last steps.
    #[tag(2)]
    StopMove { home: BucketId, source: BucketId, epoch: u64 },
    /// Changes nothing, but is admitted only by a group that has free space.
    #[tag(3)]
    CheckSpace,
    /// Applies encoded `MessageRecord`s, of which the first has the number `first`. If nobody seems to wait for them any
    /// more, they `are_abandoned`, and their forwarded writes are refused.
    #[tag(4)]
    Deliver { from: OwnerKey, first: u64, messages: Vec<Bytes>, are_abandoned: bool },
    #[tag(5)]
    Acknowledge { to: OwnerKey, through: u64 },
    /// Takes over the settings if they are newer. It creates a range that does not exist yet.
    #[tag(6)]
    AdoptSettings { bucket: BucketId, settings: SettingsCopy },
    #[tag(7)]
    ConfirmSettings { home: BucketId, version: u64 },
    #[tag(8)]
    Forward(Forward),
    /// Deletes expired answers to forwarded writes.
    #[tag(9)]
    ForgetAnswers,
    #[tag(10)]
    CloseBucket { home: BucketId },
    /// Opens the bucket, and raises the version of its settings above `version`. Does nothing if it is above already.
    #[tag(11)]
    OpenBucket { home: BucketId, version: u64 },
    /// Drops the home with its contents, whatever is locked. Refused unless it is closed at this version.
    #[tag(12)]
    DropHome { home: BucketId, version: u64 },
    /// Drops another range with its contents, whatever is locked. It is proposed when the home is gone.
    #[tag(13)]
    DropRange { home: BucketId, bucket: BucketId },
    /// Deletes a range that has no names, not even a partial one, and is refused with `RangeBusy` otherwise. After
    /// `Purged`, it is repeated.
    #[tag(14)]
    RetireRange { home: BucketId, bucket: BucketId },
    /// Unlocks the source of a rename and keeps its object, if this forward still locks it. It is proposed only when no
    /// message about the rename is left.
    #[tag(15)]
    ReleaseLock { bucket: BucketId, key: String, forward: RequestId },
    /// Refused unless the group is being reconciled in this round.
    #[tag(16)]
    Repair { round: u64, repair: recovery::Repair },
    /// Deletes the links of a key, its answers and its `range_home`. It is proposed only when no delivery to the key can
    /// arrive any more. Refused with `RangeBusy` if the key has a bucket or a message. After `Purged`, it is repeated.
    #[tag(17)]
    ForgetLinks,
    /// Like `CheckSpace`, but it needs only the space for a new reference. That still leaves space for deletes.
    #[tag(18)]
    CheckReserve,
    /// Deletes the kept messages up to this number, which every replica of the receiver has. After `Purged`, it is repeated.
    #[tag(19)]
    DeleteKept { to: OwnerKey, through: u64 },
}

/// The source of a rename whose target is in another range.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("name lock record")]
pub struct NameLockRecord {
    pub forward: RequestId,
    pub random: u64,
    /// The client's token, and the digest of its request.
    pub token: Option<(String, [u8; 16])>,
    pub event_request: Option<crate::notification::EventRequest>,
}
