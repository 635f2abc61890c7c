//! The records and commands with which the bytes of a version follow its storage class
//! (docs/internals/transitions.md). `apply` does not know where a class lies. It only queues the versions whose bytes
//! may be elsewhere, and the job `transitions` of the cluster compares and copies.

pub(crate) mod apply;
pub mod query;
pub(crate) mod queue;

use crate::field::{Field, Record};
use crate::id::{BlobId, BucketId, VersionId};
use crate::object::command::NewContent;
use crate::object::{Content, VersionKind, VersionRecord};
use crate::storage_class::StorageClass;
use crate::tier::TierId;

/// The state of a version whose bytes are being moved or lie in a tier, or that was restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct Tiering {
    /// Set while the bytes may not lie where the goal says. It changes whenever the version is queued, so that commands
    /// which were based on an earlier state are refused.
    pub ticket: Option<u64>,
    pub goal: TieringGoal,
    /// The content that a restored version had in its class. It has a reference of its own. A copy of that version has
    /// it too, until it leaves the queue.
    pub archived: Option<Content>,
    /// The tier in which the last move has left the bytes or the archived content. It is only counted.
    pub tier: Option<TierId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum TieringGoal {
    /// The bytes belong where the version's class says.
    #[default]
    #[tag(0)]
    OwnClass,
    /// The version gets this class once its bytes lie there.
    #[tag(1)]
    Transition { class: StorageClass },
    /// A copy is being brought back, and will be kept for `days` of the length `day_ms`.
    #[tag(2)]
    Restoring { days: u32, day_ms: u64 },
    #[tag(3)]
    Restored { expires_ms: u64 },
    /// The version becomes `STANDARD` once its bytes are back.
    #[tag(4)]
    RestoringForGood,
    /// Lifecycle rules do not move the version again.
    #[tag(5)]
    RestoredForGood,
}

/// What clients see of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    InProgress,
    Restored { expires_ms: u64 },
}

impl VersionRecord {
    pub fn goal(&self) -> TieringGoal {
        self.tiering.as_ref().map_or(TieringGoal::OwnClass, |tiering| tiering.goal)
    }

    pub fn ticket(&self) -> Option<u64> {
        self.tiering.as_ref()?.ticket
    }

    pub fn is_queued(&self) -> bool {
        self.ticket().is_some()
    }

    pub fn archived(&self) -> Option<&Content> {
        self.tiering.as_ref()?.archived.as_ref()
    }

    /// Returns the archived content if it differs from the content, so that it can stand in for a damaged copy.
    pub fn fallback(&self) -> Option<&Content> {
        let VersionKind::Object(object) = &self.kind else { return None };
        self.archived().filter(|archived| **archived != object.content)
    }

    pub fn tier(&self) -> Option<TierId> {
        self.tiering.as_ref()?.tier
    }

    /// Prepares the record for a bucket that does not count it in its tier.
    pub fn forget_tier(&mut self) {
        if let Some(tiering) = &mut self.tiering {
            tiering.tier = None;
        }
        self.tiering.take_if(|tiering| **tiering == Tiering::default());
    }

    /// Returns the class in which the bytes belong at present.
    pub fn target_class(&self) -> StorageClass {
        match self.goal() {
            TieringGoal::OwnClass | TieringGoal::RestoredForGood => self.options.storage_class,
            TieringGoal::Transition { class } => class,
            TieringGoal::Restoring { .. } | TieringGoal::Restored { .. } | TieringGoal::RestoringForGood => {
                StorageClass::Standard
            }
        }
    }

    pub fn restore_status(&self) -> Option<RestoreStatus> {
        match self.goal() {
            TieringGoal::Restoring { .. } | TieringGoal::RestoringForGood => Some(RestoreStatus::InProgress),
            TieringGoal::Restored { expires_ms } => Some(RestoreStatus::Restored { expires_ms }),
            TieringGoal::OwnClass | TieringGoal::Transition { .. } | TieringGoal::RestoredForGood => None,
        }
    }

    /// Returns whether some of the bytes may lie in another class than `STANDARD`.
    pub fn may_be_tiered(&self) -> bool {
        self.options.storage_class != StorageClass::Standard || self.is_queued()
    }
}

/// What a new version takes over from the version whose bytes it shares, as a copy or the target of a rename does.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedTiering {
    /// See `VersionRecord::may_be_tiered`.
    pub(crate) may_be_tiered: bool,
    /// The archived content of the source. The shared bytes may be damaged, so the new version keeps it until the job
    /// `transitions` has verified them.
    pub(crate) archived: Option<Content>,
}

impl From<&VersionRecord> for SharedTiering {
    fn from(source: &VersionRecord) -> Self {
        Self { may_be_tiered: source.may_be_tiered(), archived: source.fallback().cloned() }
    }
}

/// A row of the table `move_queue`. It lets the job pass over the versions of a tier that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Field, Record)]
#[record("move record")]
pub struct MoveRecord {
    pub class: StorageClass,
    pub target: StorageClass,
}

/// How far the versions of a bucket have been queued after a change of the tiers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("class survey record")]
pub struct SurveyRecord {
    /// The epoch of the tiers. It is 0 until the first tier is set.
    pub epoch: u64,
    /// The last version that was visited, or `None` if the survey is complete.
    pub after: Option<(String, Option<VersionId>)>,
}

/// Asks for a copy of a version in the place of `STANDARD`.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct RestoreObject {
    pub bucket: BucketId,
    pub key: String,
    pub version: VersionId,
    /// `None` restores the version for good.
    pub days: Option<u32>,
    pub day_ms: u64,
}

/// A step of the jobs that move versions.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum MoveStep {
    /// Begins the transitions of versions that seem to be due. `apply` checks the rules again.
    #[tag(1)]
    BeginTransitions { versions: Vec<(String, VersionId)> },
    /// Queues the next versions whose place depends on the tiers. Another epoch begins the survey again.
    #[tag(2)]
    Survey { epoch: u64 },
    /// Puts a copy in the place of a blob. Refused with `NoSuchVersion` unless the version has this ticket and blob.
    #[tag(3)]
    ReplaceBlob { queued: QueuedVersion, part: Option<u16>, old: BlobId, new: NewContent },
    /// Takes versions out of the queue, because their bytes lie where they belong.
    #[tag(4)]
    FinishMoves { versions: Vec<FinishedMove> },
    /// Ends a restore that has expired. The version goes back to `verified` if that is still its archived content.
    #[tag(5)]
    ExpireRestore { key: String, version: VersionId, verified: Option<Content> },
    /// Gives up a restored copy that is damaged. The version reads its archived content again, and gets a new ticket.
    #[tag(6)]
    RevertToArchived { queued: QueuedVersion },
}

/// A version, with the ticket that it had when the job read it.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct QueuedVersion {
    pub key: String,
    pub version: VersionId,
    pub ticket: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct FinishedMove {
    pub queued: QueuedVersion,
    /// Whether the archived content of a restored version lies in its class. If not, it is released.
    pub keeps_archived: bool,
    pub tier: Option<TierId>,
}

#[cfg(test)]
mod transition_test;
