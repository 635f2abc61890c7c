//! The errors of the services, and the kind of each error. The error module of each API maps them to the codes and
//! texts of its own protocol.

use std::sync::LazyLock;

use onggi_admission::Overload;
use onggi_cluster::data::ExternalFault;
use onggi_cluster::key_ring::KeyFault;
use onggi_cluster::key_ring::deletion::LockedVersion;
use onggi_cluster::metadata::limits::TooLong;
use onggi_cluster::metadata::object::{ChecksumAlgorithm, VersionRecord};
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::peer::LogThrottle;
use onggi_formats::reason::Message;

use super::drive::name::NameRule;
use crate::access::policy::PolicyFault;
use crate::drive::name::TextTooLong;
use crate::objects::encryption::CustomerKeyFault;
use crate::remotes::RemoteFault;
use crate::replication::DestinationFault;

pub type Result<T, E = Error> = std::result::Result<T, E>;
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The class of an error, which tells the caller how to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    NotFound,
    AlreadyExists,
    /// The request conflicts with the present state.
    Conflict,
    Invalid,
    Denied,
    QuotaExceeded,
    /// The disk is full. An operator must add space.
    Full,
    /// Nothing was changed. Try again.
    Unavailable,
    /// Nothing was changed. Slow down.
    Overloaded,
    /// The change may have been made.
    OutcomeUnknown,
    /// No good copy is left.
    Corrupt,
    /// A bug in Onggi.
    Internal,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Refused(Refusal),
    #[error("access denied")]
    AccessDenied,
    #[error("unknown access key")]
    UnknownAccessKey,
    #[error("the access key or its user is disabled")]
    Disabled,
    #[error("the temporary credentials have expired")]
    SessionExpired,
    /// The requested version is a delete marker. `is_explicit_version` is whether the caller requested this version, and not the
    /// latest one.
    #[error("the version is a delete marker")]
    DeleteMarker { marker: Box<VersionRecord>, is_explicit_version: bool },
    #[error("bucket name is not valid: {0}")]
    InvalidBucketName(&'static str),
    #[error("the key is empty")]
    KeyEmpty,
    #[error("the key has more than 1,024 bytes")]
    KeyTooLong,
    #[error(transparent)]
    TextTooLong(#[from] TooLong),
    #[error("the body has {received} bytes instead of {expected}")]
    BodyIncomplete { expected: u64, received: u64 },
    #[error("the body does not match its {0:?}")]
    DigestMismatch(Digest),
    /// The decoder of the front end failed. The front end gets its own error back.
    #[error("request body: {0}")]
    Body(#[source] BoxError),
    #[error("an object that will be locked must have a checksum")]
    LockedWithoutChecksum,
    #[error("the body could not be hashed: a thread panicked")]
    Hashing,
    #[error("the name is not allowed: {0}")]
    Name(#[from] NameRule),
    #[error(transparent)]
    DriveText(#[from] TextTooLong),
    /// Too many folders are being downloaded. `is_per_drive_limit` is true if the limit of the caller's own drive was reached, and
    /// false for the limit of all drives.
    #[error("too many folders are being downloaded: try again when a download has finished")]
    TooManyArchives { is_per_drive_limit: bool },
    #[error(transparent)]
    CustomerKey(#[from] CustomerKeyFault),
    /// A fault of a named key. It is never `KeyFault::Failed`, which becomes a cluster error.
    #[error(transparent)]
    NamedKey(KeyFault),
    #[error(
        "the encryption key cannot be deleted: retention or a legal hold keeps version {} of the object {:?} in the bucket \
         `{}`, which needs the key; leave the key disabled until all its locks have ended",
        .0.version_id, .0.key, .0.bucket
    )]
    KeyInUseByLockedVersion(Box<LockedVersion>),
    #[error("policy: {0}")]
    Policy(#[from] PolicyFault),
    #[error("destination of a replication rule: {0}")]
    Destination(#[from] DestinationFault),
    #[error(transparent)]
    InvalidRemote(#[from] RemoteFault),
    /// Too much has changed since the cursor was issued, or it belongs to another tree.
    #[error("the cursor is not valid any more: list the folder again")]
    CursorReset,
    /// The version was replaced while it was being opened; resolve it again.
    #[error("the version was replaced or deleted while it was being opened, or its bytes are lost")]
    Vanished,
    /// The body is external, and its source cannot read it. Trying again does not help.
    #[error("the data of this object could not be taken over from the earlier store: {0}")]
    LeftOut(String),
    #[error("the content hash of a file is being computed: try again")]
    HashPending,
    /// `bucket` has content that must be kept.
    #[error("the bucket `{bucket}` cannot be deleted: {}", deletion_obstacle(refusal))]
    BucketNotDeletable { bucket: String, refusal: Refusal },
    #[error(
        "only the files of a drive can be handed over, but the user also owns the bucket `{0}`: delete it first \
         (`onggi admin bucket delete`)"
    )]
    BucketBlocksHandover(String),
    #[error("files can only be handed over to another user who is enabled, or to a team space")]
    InvalidHandoverTarget,
    #[error("no user has exactly this name: if you mean `{0}`, type it that way to delete the user or hand over files")]
    InexactUserName(String),
    #[error("{0}")]
    Busy(Message),
    #[error("the search index is busy, or its disk hangs")]
    SearchIndexBusy,
    #[error(transparent)]
    Overload(#[from] Overload),
    #[error("the secret of this key is your password, too: choose another password first")]
    SecretIsPassword,
    #[error("secret of an access key: {0}")]
    Secret(#[source] BoxError),
    #[error(transparent)]
    Cluster(#[from] onggi_cluster::Error),
    #[error("unexpected outcome: {0:?}")]
    UnexpectedOutcome(Box<Outcome>),
}

/// Which of the digests that the client sent is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    ContentMd5,
    /// Content hash of the drive: see `drive::content_hash`.
    ContentHash,
    Checksum(ChecksumAlgorithm),
}

impl From<KeyFault> for Error {
    fn from(fault: KeyFault) -> Self {
        match fault {
            KeyFault::Failed(error) => Self::Cluster(error),
            fault => Self::NamedKey(fault),
        }
    }
}

impl Error {
    /// Converts a body error for a body that was read from stored data. If such a body breaks off, that is not the
    /// client's fault.
    pub(crate) fn into_source_error(self) -> Self {
        match self {
            Self::Body(source) => match source.downcast::<onggi_cluster::Error>() {
                Ok(cluster) => Self::from_read(*cluster),
                Err(source) => source.downcast::<Self>().map_or(Self::Vanished, |error| *error),
            },
            error => error,
        }
    }

    /// Converts the error of a read of stored data.
    pub(crate) fn from_read(error: onggi_cluster::Error) -> Self {
        match ExternalFault::from_error(&error) {
            Some(ExternalFault::Unreadable(reason)) => Self::LeftOut(reason.clone()),
            _ => Self::Cluster(error),
        }
    }

    /// Returns the fault of the store that still has the object, if that has caused the error.
    pub fn external_fault(&self) -> Option<&ExternalFault> {
        if let Self::Cluster(error) = self { ExternalFault::from_error(error) } else { None }
    }

    pub(crate) fn is_changed_at_source(&self) -> bool {
        self.external_fault() == Some(&ExternalFault::Changed)
    }

    pub(super) fn unexpected(outcome: Outcome) -> Self {
        Self::UnexpectedOutcome(Box::new(outcome))
    }

    /// Logs the cause of an `Unavailable` error, at most once a minute. Call it where the error becomes a response. It
    /// is not logged as a warning, because every election may cause some.
    pub fn log_if_unavailable(&self) {
        static THROTTLE: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);
        self.log_if_unavailable_with(&THROTTLE);
    }

    fn log_if_unavailable_with(&self, throttle: &LogThrottle) {
        if self.kind() == ErrorKind::Unavailable {
            throttle.log(|skipped| tracing::info!(error = %self, skipped, "a request was answered with 503"));
        }
    }

    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(refusal) | Self::BucketNotDeletable { refusal, .. } => kind_of_refusal(refusal),
            Self::CustomerKey(CustomerKeyFault::Wrong | CustomerKeyFault::Blocked) => ErrorKind::Denied,
            Self::AccessDenied | Self::UnknownAccessKey | Self::Disabled | Self::SessionExpired => ErrorKind::Denied,
            Self::DeleteMarker { .. } | Self::InexactUserName(_) => ErrorKind::NotFound,
            Self::InvalidBucketName(_)
            | Self::KeyEmpty
            | Self::KeyTooLong
            | Self::TextTooLong(_)
            | Self::BodyIncomplete { .. }
            | Self::DigestMismatch(_)
            | Self::LockedWithoutChecksum
            | Self::Name(_)
            | Self::DriveText(_)
            | Self::CustomerKey(_)
            | Self::Policy(_)
            | Self::Destination(_)
            | Self::InvalidRemote(_)
            | Self::Body(_) => ErrorKind::Invalid,
            Self::CursorReset
            | Self::BucketBlocksHandover(_)
            | Self::InvalidHandoverTarget
            | Self::SecretIsPassword => ErrorKind::Conflict,
            Self::NamedKey(_) | Self::KeyInUseByLockedVersion(_) | Self::LeftOut(_) => ErrorKind::Conflict,
            Self::Vanished | Self::SearchIndexBusy => ErrorKind::Unavailable,
            Self::HashPending | Self::TooManyArchives { .. } | Self::Busy(_) | Self::Overload(_) => {
                ErrorKind::Overloaded
            }
            Self::Hashing | Self::Secret(_) | Self::UnexpectedOutcome(_) => ErrorKind::Internal,
            Self::Cluster(error) => kind_of_cluster(error.kind()),
        }
    }
}

fn deletion_obstacle(refusal: &Refusal) -> String {
    match refusal {
        Refusal::VersionLocked => "retention or a legal hold keeps versions in it".to_owned(),
        refusal => refusal.to_string(),
    }
}

fn kind_of_refusal(refusal: &Refusal) -> ErrorKind {
    match refusal {
        Refusal::NoSuchUser
        | Refusal::NoSuchAccessKey
        | Refusal::NoSuchIamUser
        | Refusal::NoSuchIamPolicy
        | Refusal::NoSuchTeam
        | Refusal::NotInTeam
        | Refusal::NoSuchNamedKey
        | Refusal::NoSuchBucket
        | Refusal::NoSuchKey
        | Refusal::NoSuchVersion
        | Refusal::DeleteMarker
        | Refusal::NoSuchUpload
        | Refusal::NoSuchToken
        | Refusal::NoSuchNode
        | Refusal::NoSuchGroup
        | Refusal::NoSuchEntry
        | Refusal::NoSuchRevision
        | Refusal::NoSuchTier
        | Refusal::NoSuchComment
        | Refusal::NoSuchTrashItem
        | Refusal::NoSuchSession
        | Refusal::NoSuchLink
        | Refusal::NoSuchTransfer
        | Refusal::NotAMember
        | Refusal::NoSuchGrant
        | Refusal::NoSuchMailLink
        | Refusal::NoSuchDevice
        | Refusal::NoSuchDestination
        | Refusal::NoSuchRegion
        | Refusal::NoSuchRegionToken
        | Refusal::NoSuchRemote
        | Refusal::NoSuchNotificationTarget => ErrorKind::NotFound,
        Refusal::AlreadyInitialized
        | Refusal::UserExists
        | Refusal::AccessKeyExists
        | Refusal::IamUserExists
        | Refusal::TeamExists
        | Refusal::TierExists
        | Refusal::NamedKeyExists
        | Refusal::BucketNameTaken
        | Refusal::BucketOwnedByYou
        | Refusal::FounderKnown
        | Refusal::AuthorityExists
        | Refusal::TokenExists
        | Refusal::EntryExists { .. }
        | Refusal::GrantExists
        | Refusal::TransferExists
        | Refusal::RegionExists
        | Refusal::RemoteExists
        | Refusal::RegionKnown { .. } => ErrorKind::AlreadyExists,
        Refusal::RootUser
        | Refusal::UserOwnsBuckets
        | Refusal::CopySourceGone
        | Refusal::StaleReservation
        | Refusal::StalePartitionMap
        | Refusal::BucketNotEmpty
        | Refusal::MirrorBehind
        | Refusal::PreconditionFailed
        | Refusal::TokenExpired
        | Refusal::TokenUsed { .. }
        | Refusal::DiskKnown { .. }
        | Refusal::NodeRemoved
        | Refusal::NodeHoldsGroups { .. }
        | Refusal::NodeHoldsVolumes { .. }
        | Refusal::StaleVolume
        | Refusal::StaleTier
        | Refusal::TooManyTiers { .. }
        | Refusal::TooFewNodes { .. }
        | Refusal::StaleGroup
        | Refusal::SplitUnderWay { .. }
        | Refusal::StaleSplit
        | Refusal::WrongBucketKind
        | Refusal::NotAFolder
        | Refusal::NotAFile
        | Refusal::StaleRevision { .. }
        | Refusal::IntoItself
        | Refusal::ParentGone
        | Refusal::StaleTransfer
        | Refusal::TooManyTransfers
        | Refusal::TooFarBack { .. }
        | Refusal::TooManyComments { .. }
        | Refusal::TooManyOwnComments { .. }
        | Refusal::CommentsTooLarge { .. }
        | Refusal::IncorrectOffset { .. }
        | Refusal::SessionClosed
        | Refusal::SessionNotClosed
        | Refusal::SessionIncomplete { .. }
        | Refusal::LinkExpired
        | Refusal::GrantExpired
        | Refusal::TooManyGrants { .. }
        | Refusal::TooManyMails { .. }
        | Refusal::PasswordChanged
        | Refusal::StaleFactors
        | Refusal::TooManyCodes { .. }
        | Refusal::TooManyPasskeys { .. }
        | Refusal::LastFactor
        | Refusal::LastManager
        | Refusal::NotVersioned
        | Refusal::ReplicationStands
        | Refusal::NoObjectLock
        | Refusal::NotArchived
        | Refusal::RestoreInProgress
        | Refusal::LockNeedsVersioning
        | Refusal::ObjectLockStands
        | Refusal::TokenReused
        | Refusal::TooManyBuckets { .. }
        | Refusal::IamUserInUse
        | Refusal::TooManyTeams { .. }
        | Refusal::TeamFull { .. }
        | Refusal::InTooManyTeams { .. }
        | Refusal::StaleNamedKey
        | Refusal::RemoteInUse { .. }
        | Refusal::StaleRemote
        | Refusal::RestoreOverRemotes
        | Refusal::RemotePlaceFixed
        | Refusal::TooManyRemotes { .. }
        | Refusal::NamedKeyEnabled
        | Refusal::TooManyKeyVersions { .. }
        | Refusal::StalePerson
        | Refusal::Restoring
        | Refusal::NoRestore
        | Refusal::ClusterInUse
        | Refusal::InvalidRestore
        | Refusal::IamLimit { .. }
        | Refusal::TooManyToCheck { .. }
        | Refusal::ClockAhead
        | Refusal::RegionTokenExpired
        | Refusal::RegionTokenUsed
        | Refusal::AccountsNotTaken
        | Refusal::StaleAccounts
        | Refusal::StaleTwins => ErrorKind::Conflict,
        Refusal::DeviceHeld | Refusal::RoleForbids | Refusal::VersionLocked => ErrorKind::Denied,
        Refusal::InvalidPart { .. }
        | Refusal::InvalidPartOrder
        | Refusal::PartTooSmall { .. }
        | Refusal::ObjectTooLarge
        | Refusal::SizeMismatch
        | Refusal::ChecksumMismatch
        | Refusal::ChecksumAlgorithmMismatch
        | Refusal::InvalidGroup
        | Refusal::InvalidVolume
        | Refusal::InvalidTier
        | Refusal::InvalidMove
        | Refusal::NoSuchClass
        | Refusal::TooManyRanges { .. }
        | Refusal::InvalidBoundary
        | Refusal::TooManyEntries { .. }
        | Refusal::PathTooDeep
        | Refusal::PathTooLong
        | Refusal::NameReserved
        | Refusal::TooManyParts
        | Refusal::TooManyTags { .. } => ErrorKind::Invalid,
        // The metadata client finds the right group itself, so callers do not see this refusal.
        Refusal::OwnerElsewhere | Refusal::TooFewCopies => ErrorKind::Unavailable,
        // The copy was removed, because too much time passed between two of its steps. Copying again may succeed.
        Refusal::NoSuchCopy => ErrorKind::Unavailable,
        Refusal::NotYourComment => ErrorKind::Denied,
        Refusal::FolderSealed
        | Refusal::ExternalBody
        | Refusal::OtherRange { .. }
        | Refusal::RangeBusy
        | Refusal::BucketDivided => ErrorKind::Unavailable,
        Refusal::QuotaExceeded => ErrorKind::QuotaExceeded,
        Refusal::RequestTooOld => ErrorKind::OutcomeUnknown,
    }
}

fn kind_of_cluster(kind: onggi_cluster::ErrorKind) -> ErrorKind {
    use onggi_cluster::ErrorKind as Cluster;
    match kind {
        Cluster::NotFound => ErrorKind::NotFound,
        Cluster::Conflict => ErrorKind::Conflict,
        Cluster::NotLeader | Cluster::Unavailable => ErrorKind::Unavailable,
        Cluster::Overloaded => ErrorKind::Overloaded,
        Cluster::OutcomeUnknown => ErrorKind::OutcomeUnknown,
        Cluster::Full => ErrorKind::Full,
        Cluster::Corrupt => ErrorKind::Corrupt,
        Cluster::Internal => ErrorKind::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unavailable_errors_use_the_log_throttle() {
        let is_logged = |error: Error| {
            let throttle = LogThrottle::default();
            let mut is_turn_left = false;
            error.log_if_unavailable_with(&throttle);
            throttle.log(|_| is_turn_left = true);
            !is_turn_left
        };
        assert_eq!([Error::Vanished, Error::AccessDenied, Error::HashPending].map(is_logged), [true, false, false]);
    }
}
