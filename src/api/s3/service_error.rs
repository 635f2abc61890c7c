//! Converts service errors to S3 errors, by choosing an error code for each refusal and each kind of error. Errors that
//! operators must investigate are logged here and nowhere else.

use http::header::{ALLOW, LAST_MODIFIED, RETRY_AFTER};
use http::{HeaderName, HeaderValue};
use onggi_admission::Overload;
use onggi_cluster::client::NeedsUpgrade;
use onggi_cluster::data::ExternalFault;
use onggi_cluster::key_ring::KeyFault;
use onggi_cluster::metadata::object::VersionRecord;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::http::timestamp;
use onggi_formats::reason::Reason;
use onggi_services::access::AclFault;
use onggi_services::access::policy::PolicyFault;
use onggi_services::error::Digest;
use onggi_services::objects::encryption::CustomerKeyFault;
use onggi_services::replication::DestinationFault;
use onggi_services::{Error, ErrorKind, Services};

use crate::checksum;
use crate::error::{ErrorCode, S3Error};

pub const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
pub const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");

/// Minimum size of all parts except the last one (Amazon S3 User Guide, "Multipart upload limits").
const PART_BYTES_MIN: &str = "5242880";

/// Adds to the error of a full store that events take up space, because no listing of objects would show that.
pub(crate) async fn explain_full<T>(services: &Services, mut outcome: Result<T, S3Error>) -> Result<T, S3Error> {
    if let Err(error) = &mut outcome
        && error.code == ErrorCode::InsufficientStorage
        && Box::pin(services.notifications.has_backlog()).await
    {
        let cause = "Undelivered events take up space: `onggi admin notification-target list` says why they wait.";
        error.message = format!("{} {cause}", error.message).into();
    }
    outcome
}

/// Why an operation failed, for the operations that the web page runs, too. An error of the services keeps its type,
/// because the web page has codes of its own for such errors.
#[derive(Debug)]
pub enum OperationError {
    /// The request is not valid in S3, or a policy denies it.
    Protocol(S3Error),
    Service(Error),
}

impl From<S3Error> for OperationError {
    fn from(error: S3Error) -> Self {
        Self::Protocol(error)
    }
}

impl From<Error> for OperationError {
    fn from(error: Error) -> Self {
        Self::Service(error)
    }
}

impl From<OperationError> for S3Error {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Protocol(error) => error,
            OperationError::Service(error) => error.into(),
        }
    }
}

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(refusal) => from_refusal(refusal),
            Error::AccessDenied => S3Error::new(ErrorCode::AccessDenied),
            // An unknown key and a disabled key get the same response, so that it does not reveal which keys exist.
            Error::UnknownAccessKey | Error::Disabled => S3Error::new(ErrorCode::InvalidAccessKeyId),
            Error::SessionExpired => S3Error::new(ErrorCode::ExpiredToken),
            Error::DeleteMarker { marker, is_explicit_version } => delete_marker_error(&marker, is_explicit_version),
            Error::InvalidBucketName(rule) => {
                let message = format!("The specified bucket is not valid: {rule}.");
                S3Error::with_message(ErrorCode::InvalidBucketName, message)
            }
            Error::KeyEmpty => S3Error::invalid_argument("The key is empty.", "key", ""),
            Error::Name(rule) => S3Error::invalid_argument(rule.to_string(), "key", ""),
            Error::Policy(PolicyFault::Malformed(what)) => S3Error::with_message(ErrorCode::MalformedPolicy, what),
            Error::Policy(fault @ PolicyFault::NoSuchTeam) => {
                S3Error::with_message(ErrorCode::MalformedPolicy, fault.to_string())
                    .field(S3Error::REASON_FIELD, Reason::NoSuchTeamInPolicy.code())
            }
            Error::Policy(PolicyFault::NotEnforced(what)) => S3Error::not_implemented(&what),
            Error::Policy(fault @ PolicyFault::Public) => S3Error::access_denied(fault.to_string()),
            Error::CustomerKey(fault) => fault.into(),
            Error::NamedKey(fault) => {
                let code = match fault {
                    KeyFault::Missing(_) => ErrorCode::KmsNotFound,
                    KeyFault::Disabled(_) => ErrorCode::KmsDisabled,
                    KeyFault::Refused { .. } | KeyFault::Failed(_) => ErrorCode::KmsAccessDenied,
                };
                S3Error::with_message(code, fault.to_string())
            }
            Error::Destination(fault @ DestinationFault::RemoteNotAssigned(_)) => {
                S3Error::access_denied(fault.to_string())
            }
            Error::Destination(fault) => S3Error::invalid_request(fault.to_string()),
            error @ Error::LeftOut(_) => S3Error::with_message(ErrorCode::InvalidObjectState, error.to_string()),
            Error::KeyTooLong => S3Error::new(ErrorCode::KeyTooLongError),
            Error::TextTooLong(text) if text.field == "CreateBucket.location" => {
                S3Error::new(ErrorCode::InvalidLocationConstraint)
            }
            Error::TextTooLong(text) => S3Error::invalid_request(text.to_string()),
            Error::BodyIncomplete { expected, received } => S3Error::new(ErrorCode::IncompleteBody)
                .field("NumberBytesExpected", expected.to_string())
                .field("NumberBytesProvided", received.to_string()),
            Error::DigestMismatch(digest) => digest_mismatch_error(digest),
            Error::LockedWithoutChecksum => S3Error::invalid_request(
                "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters",
            ),
            Error::Body(source) => match source.downcast::<S3Error>() {
                Ok(s3_error) => *s3_error,
                Err(_) => S3Error::new(ErrorCode::IncompleteBody),
            },
            Error::CursorReset
            | Error::Vanished
            | Error::Hashing
            | Error::HashPending
            | Error::DriveText(_)
            | Error::TooManyArchives { .. }
            | Error::BucketNotDeletable { .. }
            | Error::BucketBlocksHandover(_)
            | Error::KeyInUseByLockedVersion(_)
            | Error::InvalidHandoverTarget
            | Error::InvalidRemote(_)
            | Error::InexactUserName(_)
            | Error::Busy(_)
            | Error::SearchIndexBusy
            | Error::Overload(_)
            | Error::Secret(_)
            | Error::SecretIsPassword
            | Error::Cluster(_)
            | Error::UnexpectedOutcome(_) => from_error_kind(&error),
        }
    }
}

impl From<Overload> for S3Error {
    fn from(overload: Overload) -> Self {
        Error::Overload(overload).into()
    }
}

/// Converts a refusal to its S3 error. Refusals without a code of their own should not occur here, or are described
/// well enough by their `ErrorKind`.
fn from_refusal(refusal: Refusal) -> S3Error {
    match refusal {
        Refusal::NoSuchBucket => S3Error::new(ErrorCode::NoSuchBucket),
        Refusal::BucketNotEmpty => S3Error::new(ErrorCode::BucketNotEmpty),
        Refusal::MirrorBehind => S3Error::with_message(ErrorCode::BucketNotEmpty, refusal.to_string()),
        Refusal::BucketNameTaken => S3Error::new(ErrorCode::BucketAlreadyExists),
        Refusal::BucketOwnedByYou => S3Error::new(ErrorCode::BucketAlreadyOwnedByYou),
        Refusal::TooManyBuckets { .. } => S3Error::new(ErrorCode::TooManyBuckets),
        Refusal::StaleReservation => S3Error::new(ErrorCode::OperationAborted),
        Refusal::NoSuchKey => S3Error::new(ErrorCode::NoSuchKey),
        Refusal::NoSuchVersion => S3Error::new(ErrorCode::NoSuchVersion),
        Refusal::DeleteMarker => S3Error::new(ErrorCode::MethodNotAllowed),
        Refusal::NoSuchUpload => S3Error::new(ErrorCode::NoSuchUpload),
        Refusal::InvalidPart { number } => S3Error::new(ErrorCode::InvalidPart).field("PartNumber", number.to_string()),
        Refusal::InvalidPartOrder => S3Error::new(ErrorCode::InvalidPartOrder),
        Refusal::PartTooSmall { number, bytes } => S3Error::new(ErrorCode::EntityTooSmall)
            .field("ProposedSize", bytes.to_string())
            .field("MinSizeAllowed", PART_BYTES_MIN)
            .field("PartNumber", number.to_string()),
        Refusal::ObjectTooLarge => S3Error::new(ErrorCode::EntityTooLarge),
        Refusal::SizeMismatch => {
            S3Error::invalid_request("The provided 'x-amz-mp-object-size' header does not match what was computed.")
        }
        Refusal::ChecksumMismatch => S3Error::new(ErrorCode::BadDigest),
        Refusal::PreconditionFailed => S3Error::new(ErrorCode::PreconditionFailed),
        Refusal::QuotaExceeded => S3Error::new(ErrorCode::QuotaExceeded),
        Refusal::CopySourceGone => retry_later(ErrorCode::ServiceUnavailable),
        // `SlowDown` would be wrong, because clients would retry although nothing changes until the owner acts.
        Refusal::NoSuchUser | Refusal::DeviceHeld => S3Error::new(ErrorCode::AccessDenied),
        Refusal::NoSuchEntry => S3Error::new(ErrorCode::NoSuchKey),
        Refusal::NoSuchRevision => S3Error::new(ErrorCode::NoSuchVersion),
        Refusal::StaleRevision { .. } | Refusal::EntryExists { .. } => S3Error::new(ErrorCode::PreconditionFailed),
        Refusal::NotAFolder | Refusal::NotAFile | Refusal::IntoItself => S3Error::invalid_request(
            "In the bucket of a drive, keys are paths: a file cannot replace a folder or contain other keys.",
        ),
        Refusal::ChecksumAlgorithmMismatch
        | Refusal::PathTooDeep
        | Refusal::PathTooLong
        | Refusal::NameReserved
        | Refusal::InvalidMove
        | Refusal::TooManyRanges { .. }
        | Refusal::TooManyEntries { .. } => S3Error::invalid_request(refusal.to_string()),
        // Not every operation supports the buckets of drives.
        Refusal::WrongBucketKind => S3Error::not_implemented("This operation on the bucket of a drive"),
        Refusal::NoSuchNotificationTarget => S3Error::with_message(
            ErrorCode::InvalidArgument,
            "Unable to validate the following destination configurations: an operator must add the target first.",
        ),
        Refusal::NotVersioned => S3Error::with_message(
            ErrorCode::InvalidRequest,
            "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
        ),
        Refusal::ReplicationStands => S3Error::with_message(
            ErrorCode::InvalidBucketState,
            "A replication configuration is present on this bucket, so you cannot change the versioning state or enable Object Lock. \
             First delete the replication configuration.",
        ),
        Refusal::NoSuchClass => S3Error::new(ErrorCode::InvalidStorageClass),
        Refusal::NotArchived => S3Error::with_message(
            ErrorCode::InvalidObjectState,
            "Restore is not allowed for the object's current storage class",
        ),
        Refusal::RestoreInProgress => S3Error::new(ErrorCode::RestoreAlreadyInProgress),
        Refusal::TokenReused => S3Error::new(ErrorCode::IdempotencyParameterMismatch),
        Refusal::TooManyTags { limit } => {
            S3Error::with_message(ErrorCode::BadRequest, format!("Bucket tags cannot be greater than {limit}"))
        }
        Refusal::VersionLocked => S3Error::access_denied("Access Denied because object protected by object lock."),
        Refusal::NoObjectLock => S3Error::invalid_request("Bucket is missing Object Lock Configuration"),
        Refusal::LockNeedsVersioning => S3Error::with_message(
            ErrorCode::InvalidBucketState,
            "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
        ),
        Refusal::ObjectLockStands => S3Error::with_message(
            ErrorCode::InvalidBucketState,
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed, and the bucket cannot be \
             replicated.",
        ),
        _ => from_error_kind(&Error::Refused(refusal)),
    }
}

impl From<CustomerKeyFault> for S3Error {
    fn from(fault: CustomerKeyFault) -> Self {
        match fault {
            CustomerKeyFault::Missing => Self::invalid_request(
                "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to \
                 retrieve the object.",
            ),
            CustomerKeyFault::NotNeeded => {
                Self::invalid_request("The encryption parameters are not applicable to this object.")
            }
            CustomerKeyFault::Wrong => Self::new(ErrorCode::AccessDenied),
            CustomerKeyFault::Blocked => Self::access_denied(fault.to_string()),
            CustomerKeyFault::InDrive | CustomerKeyFault::Replicated => Self::not_implemented(&fault.to_string()),
        }
    }
}

impl From<AclFault> for S3Error {
    fn from(fault: AclFault) -> Self {
        match fault {
            AclFault::Disabled => Self::new(ErrorCode::AccessControlListNotSupported),
            AclFault::Public => Self::access_denied(fault.to_string()),
            AclFault::TooLong => Self::with_message(ErrorCode::MalformedACLError, fault.to_string()),
        }
    }
}

/// Returns the error for a read that found a delete marker. Without a version ID, the key counts as missing (404). If
/// the request names the marker by its ID, the version exists but cannot be read (405).
fn delete_marker_error(marker: &VersionRecord, named: bool) -> S3Error {
    let error = S3Error::new(if named { ErrorCode::MethodNotAllowed } else { ErrorCode::NoSuchKey })
        .header(DELETE_MARKER, HeaderValue::from_static("true"));
    let error = with_text(error, VERSION_ID, marker.id_text());
    if !named {
        return error;
    }
    let error = error.header(ALLOW, HeaderValue::from_static("DELETE"));
    with_text(error, LAST_MODIFIED, timestamp::http_date(marker.modified_ms))
}

fn with_text(error: S3Error, name: HeaderName, text: String) -> S3Error {
    match HeaderValue::try_from(text) {
        Ok(value) => error.header(name, value),
        Err(_) => error,
    }
}

fn digest_mismatch_error(digest: Digest) -> S3Error {
    match digest {
        Digest::ContentMd5 => {
            S3Error::with_message(ErrorCode::BadDigest, "The Content-MD5 you specified did not match what we received.")
        }
        // Only the drive API accepts content hashes.
        Digest::ContentHash => S3Error::new(ErrorCode::BadDigest),
        Digest::Checksum(algorithm) => {
            let name = checksum::algorithm_name(algorithm);
            let header = checksum::header_name(algorithm);
            // The message names the header, because SDKs add the checksum of an empty body to presigned URLs, and that
            // mistake is hard to find.
            let message = format!("The {name} you specified did not match the calculated checksum. ({header})");
            S3Error::with_message(ErrorCode::BadDigest, message)
        }
    }
}

/// Converts errors that are not caused by the request itself.
fn from_error_kind(error: &Error) -> S3Error {
    error.log_if_unavailable();
    match error.kind() {
        ErrorKind::Unavailable if matches!(error, Error::Cluster(cause) if NeedsUpgrade::is_cause_of(cause)) => {
            let message = "This request requires the new release on all machines of the cluster.";
            let mut reply = retry_later(ErrorCode::ServiceUnavailable);
            reply.message = message.into();
            reply
        }
        ErrorKind::Unavailable => {
            let mut reply = retry_later(ErrorCode::ServiceUnavailable);
            match error.external_fault() {
                Some(ExternalFault::SourceFailed { remote, .. }) => {
                    reply.message = format!("The source of this bucket, the remote {remote}, is not available.").into();
                }
                Some(ExternalFault::Damaged) => {
                    reply.message = "The source of this bucket has sent bytes that fail their verification.".into();
                }
                _ => {}
            }
            reply
        }
        ErrorKind::Overloaded => retry_later(ErrorCode::SlowDown),
        ErrorKind::Full => S3Error::new(ErrorCode::InsufficientStorage),
        // The client must check whether the write happened. An operator cannot do anything about it.
        ErrorKind::OutcomeUnknown => {
            tracing::warn!(%error, "the outcome of a request is not known");
            S3Error::new(ErrorCode::InternalError)
        }
        ErrorKind::NotFound
        | ErrorKind::AlreadyExists
        | ErrorKind::Conflict
        | ErrorKind::Invalid
        | ErrorKind::Denied
        | ErrorKind::QuotaExceeded
        | ErrorKind::Corrupt
        | ErrorKind::Internal => {
            tracing::error!(%error, kind = ?error.kind(), "request failed");
            S3Error::new(ErrorCode::InternalError)
        }
    }
}

fn retry_later(code: ErrorCode) -> S3Error {
    S3Error::new(code).header(RETRY_AFTER, HeaderValue::from_static("1"))
}

#[cfg(test)]
mod tests {
    use crate::error::S3Error;
    use http::header::RETRY_AFTER;
    use onggi_cluster::client::NeedsUpgrade;
    use onggi_cluster::id::BucketId;
    use onggi_cluster::metadata::outcome::Refusal;
    use onggi_services::{BucketName, Error};

    #[test]
    fn a_key_range_that_cannot_decide_asks_the_client_to_try_again() {
        for refusal in [Refusal::OtherRange { home: BucketId(1) }, Refusal::RangeBusy, Refusal::BucketDivided] {
            let error = S3Error::from(Error::Refused(refusal));
            assert_eq!(error.code.status().as_u16(), 503);
            assert!(error.headers.iter().any(|(name, _)| *name == RETRY_AFTER));
        }
    }

    #[test]
    fn a_request_that_needs_an_upgrade_says_so() {
        let cause = onggi_cluster::Error::from_source(onggi_cluster::ErrorKind::Unavailable, NeedsUpgrade);
        let error = S3Error::from(Error::Cluster(cause));
        assert_eq!(error.code.status().as_u16(), 503);
        assert!(error.message.contains("new release"), "{}", error.message);
    }

    #[test]
    fn an_invalid_bucket_name_is_refused_with_the_rule() {
        let error = S3Error::from(BucketName::parse("qb").expect_err("two characters"));
        assert_eq!(error.message, "The specified bucket is not valid: it must have 3 to 63 characters.");
    }
}
