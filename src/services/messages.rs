//! The message of each error of the services: its English text, and the reason by which clients translate it. An error
//! without a reason is translated by the error code of its API.

use onggi_admission::Overload;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::reason::{Message, Reason};

use crate::Error;
use crate::access::policy::PolicyFault;
use crate::accounts::AccountError;
use crate::drive::shares::ShareError;

impl Error {
    pub fn message(&self) -> Message {
        let reason = match self {
            Self::Busy(message) => return message.clone(),
            Self::Refused(refusal) => reason_for_refusal(refusal),
            Self::DriveText(too_long) => too_long.reason(),
            Self::DigestMismatch(_) => Some(Reason::DigestMismatch),
            Self::Policy(PolicyFault::NoSuchTeam) => Some(Reason::NoSuchTeamInPolicy),
            Self::BucketBlocksHandover(_) => Some(Reason::BucketInTheWay),
            Self::InvalidHandoverTarget => Some(Reason::NoHeir),
            Self::InexactUserName(_) => Some(Reason::InexactUserName),
            Self::SearchIndexBusy => Some(Reason::SearchIndexBusy),
            Self::Overload(Overload::Rate) => Some(Reason::RateLimited),
            _ => None,
        };
        Message::new(self.to_string(), reason)
    }
}

impl AccountError {
    pub fn message(&self) -> Message {
        let reason = match self {
            Self::PasswordRule(message) | Self::Invalid(message) | Self::Denied(message) => return message.clone(),
            Self::Service(error) => return error.message(),
            Self::WrongPassword => Some(Reason::WrongCredentials),
            Self::Disabled => Some(Reason::UserDisabled),
            Self::WrongFactor(_) => Some(Reason::WrongSecondFactor),
            Self::EnrolmentNeeded => Some(Reason::EnrolmentRequired),
            Self::ExpiredToken => Some(Reason::TokenExpired),
            Self::TooManyAttempts { retry_after } => {
                Some(Reason::TooManyAttempts { seconds: retry_after.as_secs().max(1) })
            }
            Self::Busy => Some(Reason::TooManySignIns),
            Self::TooMany { max } => Some(Reason::TooManyCredentials { max: *max }),
            Self::FactorNeeded(_)
            | Self::Stale
            | Self::NoProof
            | Self::InvalidToken
            | Self::NotFound
            | Self::PasswordChanged
            | Self::Hashing(_) => None,
        };
        Message::new(self.to_string(), reason)
    }
}

impl ShareError {
    pub fn message(&self) -> Message {
        match self {
            Self::PasswordRequired | Self::WrongPassword => self.to_string().into(),
            Self::Denied(message) | Self::Invalid(message) => message.clone(),
            Self::Account(error) => error.message(),
            Self::Service(error) => error.message(),
        }
    }
}

fn reason_for_refusal(refusal: &Refusal) -> Option<Reason> {
    Some(match *refusal {
        Refusal::NoSuchUser => Reason::NoSuchUser,
        Refusal::UserExists => Reason::UserExists,
        Refusal::RootUser => Reason::RootUser,
        Refusal::UserOwnsBuckets => Reason::UserOwnsBuckets,
        Refusal::QuotaExceeded => Reason::QuotaExceeded,
        Refusal::NoSuchRemote => Reason::NoSuchRemote,
        Refusal::RemoteExists => Reason::RemoteExists,
        Refusal::RemoteInUse { .. } => Reason::RemoteInUse,
        Refusal::StaleRemote => Reason::StaleRemote,
        Refusal::RemotePlaceFixed => Reason::RemotePlaceFixed,
        Refusal::TooManyRemotes { max } => Reason::TooManyRemotes { max },
        Refusal::RestoreOverRemotes => Reason::RestoreOverRemotes,
        Refusal::NoSuchTeam => Reason::NoSuchTeam,
        Refusal::TeamExists => Reason::TeamExists,
        Refusal::TooManyTeams { max } => Reason::TooManyTeams { max },
        Refusal::TeamFull { max } => Reason::TeamFull { max },
        Refusal::InTooManyTeams { max } => Reason::InTooManyTeams { max },
        Refusal::NotInTeam => Reason::NotInTeam,
        Refusal::BucketNameTaken => Reason::BucketNameTaken,
        Refusal::BucketOwnedByYou => Reason::BucketOwnedByYou,
        Refusal::BucketNotEmpty => Reason::BucketNotEmpty,
        Refusal::MirrorBehind => Reason::MirrorBehind,
        Refusal::OtherRange { .. } | Refusal::RangeBusy | Refusal::BucketDivided => Reason::RangeBusy,
        Refusal::InvalidMove => Reason::InvalidRangeMove,
        Refusal::TooManyRanges { max } => Reason::TooManyRanges { max },
        Refusal::NoSuchEntry => Reason::NoSuchEntry,
        Refusal::NoSuchTrashItem => Reason::NoSuchTrashItem,
        Refusal::NoSuchRevision => Reason::NoSuchRevision,
        Refusal::NotAMember => Reason::NotAMember,
        Refusal::RoleForbids => Reason::RoleForbids,
        Refusal::LastManager => Reason::LastManager,
        Refusal::NameReserved => Reason::NameReserved,
        Refusal::TransferExists => Reason::TransferExists,
        Refusal::TooManyTransfers => Reason::TooManyTransfers,
        Refusal::FolderSealed => Reason::FolderSealed,
        Refusal::StaleTransfer => Reason::StaleTransfer,
        Refusal::NoSuchTransfer => Reason::NoSuchTransfer,
        Refusal::NoSuchComment => Reason::NoSuchComment,
        Refusal::NotYourComment => Reason::NotYourComment,
        Refusal::TooManyEntries { limit } => Reason::TooManyEntries { max: limit },
        Refusal::NoSuchMailLink => Reason::MailLinkExpired,
        _ => return None,
    })
}
