//! Marks, by which two regions notice that one of them was rolled back (docs/internals/regions.md). They need format
//! level 4.

use crate::field::{Field, Record};
use crate::id::{BucketId, UserId};
use crate::region::MirrorDigest;
use crate::replication::Destination;

/// The marks that a bucket has left in other regions, and those that other regions have left in it. The home of a divided
/// bucket has them for all key ranges.
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("marks record")]
pub struct MarksRecord {
    /// An entry outlives its rule, because the destination keeps its mark too.
    pub sent: Vec<(Destination, SentMarks)>,
    pub received: Vec<(MarkSource, Mark)>,
}

/// A checkpoint of delivery that the sender stores at the destination. The default value means that the destination has
/// no mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub struct Mark {
    /// Rises with the sender's time, so that a sender that was rolled back does not use a number again.
    pub sequence: u64,
    /// All outbox rows with a lower clock had been delivered when the mark was made.
    pub complete_before: u64,
}

/// What a bucket knows about its marks at one destination.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct SentMarks {
    pub confirmed: Mark,
    /// The next mark, which the destination may have already.
    pub pending: Option<Mark>,
    /// Whether the last mark came with versions. Rows that were still being settled may have held its clock back.
    pub has_recent_deliveries: bool,
    /// If set, this cluster was rolled back and has lost the versions from this clock on, and the destination has not
    /// been told yet.
    pub lost_since: Option<u64>,
    /// The backfills, oldest first.
    pub backfills: Vec<Backfill>,
    /// No key range had a row with a lower clock. The marks of a divided bucket do not pass it.
    pub ranges_complete_before: u64,
    /// What the home of a divided bucket has last found out about the destination's settings.
    pub settings: Option<SentSettings>,
}

/// The result of sending a bucket's settings. Only the home sends them, and the other key ranges read the result here.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct SentSettings {
    /// The number of the agreement with the region.
    pub agreement: u64,
    /// The digest of the policy's Deny statements.
    pub denials: MirrorDigest,
    /// Why the destination has not stored the settings.
    pub refusal: Option<String>,
}

/// Versions that were delivered although an earlier mark had passed their clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Backfill {
    /// The sequence of the mark that covers the versions. A destination with an older mark may lack them.
    pub sequence: u64,
    pub versions: ClockRange,
}

/// Selects versions by their clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct ClockRange {
    /// The first selected clock of versions that were written here, and of changed tags.
    pub own_since: u64,
    /// The first selected clock of replicas.
    pub replicas_since: u64,
}

/// A bucket of another region that leaves marks here.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct MarkSource {
    /// The bucket as a rule here would name it.
    pub name: Destination,
    /// The number of the bucket's owner in that region. With `bucket`, it distinguishes the bucket from an earlier one
    /// of the same name.
    pub user: UserId,
    pub bucket: BucketId,
}

/// A change of a mark does nothing if the marks are no longer those that its proposer has seen.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum MarkChange {
    /// Makes the next mark pending, unless one is. `delivered` has the clocks of the rows that it is to cover.
    #[tag(0)]
    ProposeMark { destination: Destination, delivered: Vec<u64> },
    /// The destination has the pending mark. The `backfill` is recorded in any case.
    #[tag(1)]
    ConfirmMark { destination: Destination, sequence: u64, has_deliveries: bool, backfill: ClockRange },
    /// The destination has `found` instead of the confirmed sequence `expected`, so one side was rolled back.
    #[tag(2)]
    AdoptMark { destination: Destination, expected: u64, found: Mark },
    /// Replaces the received mark if it has the sequence `expected`. With `lost_since`, rules that point back to the
    /// source send it what it has lost.
    #[tag(3)]
    ReceiveMark { source: MarkSource, expected: u64, mark: Mark, lost_since: Option<u64> },
    /// Raises `ranges_complete_before`.
    #[tag(4)]
    NoteRanges { destination: Destination, complete_before: u64 },
    #[tag(5)]
    NoteSettings { destination: Destination, settings: SentSettings },
}

impl MarksRecord {
    pub fn sent_to(&self, destination: &Destination) -> SentMarks {
        let entry = self.sent.iter().find(|(known, _)| known == destination);
        entry.map(|(_, marks)| marks.clone()).unwrap_or_default()
    }

    pub fn received_from(&self, source: &MarkSource) -> Mark {
        let entry = self.received.iter().find(|(known, _)| known == source);
        entry.map(|(_, mark)| *mark).unwrap_or_default()
    }
}

impl SentMarks {
    /// Returns whether a destination can have this mark although neither side was rolled back.
    pub fn expects(&self, found: Mark) -> bool {
        found.sequence == self.confirmed.sequence || self.pending == Some(found)
    }

    /// Returns whether the destination has confirmed a mark that it has not lost since.
    pub fn is_marked(&self) -> bool {
        self.confirmed.sequence > 0
    }
}

impl ClockRange {
    pub const EMPTY: Self = Self { own_since: u64::MAX, replicas_since: u64::MAX };

    pub fn own(own_since: u64) -> Self {
        Self { own_since, ..Self::EMPTY }
    }

    pub fn replicas(replicas_since: u64) -> Self {
        Self { replicas_since, ..Self::EMPTY }
    }

    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            own_since: self.own_since.min(other.own_since),
            replicas_since: self.replicas_since.min(other.replicas_since),
        }
    }

    pub fn has_replicas(self) -> bool {
        self.replicas_since != u64::MAX
    }
}
