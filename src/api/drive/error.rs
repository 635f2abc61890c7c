//! Errors of the drive API, each with a code for programs and a message for people. This module maps service errors to
//! a status and a code. Unavailable data is never reported as "not found", but as 503 with `Retry-After`.

use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::RETRY_AFTER;
use onggi_admission::{Overload, WaitLimitExceeded};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::reason::Message;
use onggi_observability::access;
use onggi_services::accounts::AccountError;
use onggi_services::drive::name::NameRule;
use onggi_services::drive::shares::ShareError;
use onggi_services::{Error, ErrorKind};
use onggi_web_middleware::auth::{AuthError, RATE_LIMITED_FOR, whole_seconds};
use onggi_web_middleware::error_json::{ErrorJson, internal_error};
use serde_json::{Map, Value};

use crate::text_form;

pub type Result<T> = std::result::Result<T, DriveError>;

/// When to retry a request that found no majority.
const UNAVAILABLE_FOR: Duration = Duration::from_secs(2);
/// When to retry a request that must wait for an earlier, long one of the same user.
const IN_PROGRESS_RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct DriveError {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
    /// Further fields for programs, such as `reason`, `head_rev`, `expected_offset` and `rule`.
    pub fields: Map<String, Value>,
    /// When to retry, if that is known.
    pub retry_after: Option<Duration>,
    /// Whether the request's token was valid once, and has expired.
    pub is_expired_token: bool,
}

impl DriveError {
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<Message>) -> Self {
        let retry_after = match status {
            StatusCode::SERVICE_UNAVAILABLE => Some(UNAVAILABLE_FOR),
            StatusCode::TOO_MANY_REQUESTS => Some(IN_PROGRESS_RETRY_AFTER),
            _ => None,
        };
        let message = message.into();
        let fields = message.fields();
        Self { status, code, message: message.text, fields, retry_after, is_expired_token: false }
    }

    pub fn invalid(message: impl Into<Message>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message)
    }

    pub fn not_found(message: impl Into<Message>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    pub fn conflict(code: &'static str, message: impl Into<Message>) -> Self {
        Self::new(StatusCode::CONFLICT, code, message)
    }

    /// Returns the error for a failure whose details are only logged.
    pub fn internal() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", internal_error())
    }

    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }
}

impl From<AuthError> for DriveError {
    fn from(error: AuthError) -> Self {
        error.log();
        let (status, code) = error.status_and_code();
        let is_expired_token = matches!(error.0, AccountError::ExpiredToken);
        Self { retry_after: error.retry_after(), is_expired_token, ..Self::new(status, code, error.message()) }
    }
}

impl From<WaitLimitExceeded> for DriveError {
    fn from(error: WaitLimitExceeded) -> Self {
        let (status, code) = match error {
            WaitLimitExceeded::Total => (StatusCode::SERVICE_UNAVAILABLE, "overloaded"),
            WaitLimitExceeded::PerUser(_) => (StatusCode::TOO_MANY_REQUESTS, "too_many_requests"),
        };
        Self::new(status, code, error.to_string())
    }
}

impl From<Overload> for DriveError {
    fn from(overload: Overload) -> Self {
        match overload {
            Overload::Rate => Self {
                retry_after: Some(RATE_LIMITED_FOR),
                ..Self::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", Error::Overload(overload).message())
            },
            Overload::Slots | Overload::Connections | Overload::Memory => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "overloaded", overload.to_string())
            }
        }
    }
}

impl From<NameRule> for DriveError {
    fn from(rule: NameRule) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "name_invalid", rule.message()).with("rule", rule.code())
    }
}

impl From<ShareError> for DriveError {
    fn from(error: ShareError) -> Self {
        let (status, code) = match error {
            ShareError::PasswordRequired => (StatusCode::UNAUTHORIZED, "password_required"),
            ShareError::WrongPassword => (StatusCode::FORBIDDEN, "wrong_password"),
            ShareError::Denied(_) => (StatusCode::FORBIDDEN, "denied"),
            ShareError::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid"),
            ShareError::Account(error) => return AuthError(error).into(),
            ShareError::Service(error) => return error.into(),
        };
        Self::new(status, code, error.message())
    }
}

impl From<Error> for DriveError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(refusal) => map_refusal(refusal),
            Error::Name(rule) => rule.into(),
            Error::Overload(overload) => overload.into(),
            Error::CursorReset => {
                Self::new(StatusCode::GONE, "cursor_reset", "the cursor is expired or not of this tree: list again")
            }
            Error::Body(ref source) => Self::invalid(format!("the body could not be read: {source}")),
            Error::TooManyArchives { is_per_drive_limit: true } => {
                Self::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", error.to_string())
            }
            error => map_by_kind(&error),
        }
    }
}

/// Maps refusals that have a code of their own. For the others, their kind is sufficient.
fn map_refusal(refusal: Refusal) -> DriveError {
    let conflict = |code| DriveError::conflict(code, Error::Refused(refusal.clone()).message());
    match refusal {
        Refusal::EntryExists { is_folder, .. } => {
            conflict("exists").with("what", if is_folder { "folder" } else { "file" })
        }
        Refusal::StaleRevision { head } => conflict("stale_revision").with("head_rev", text_form::revision(head)),
        Refusal::IncorrectOffset { expected } => conflict("incorrect_offset").with("expected_offset", expected),
        Refusal::SessionClosed => conflict("closed"),
        Refusal::SessionNotClosed => conflict("not_closed"),
        Refusal::SessionIncomplete { missing_at } => conflict("incomplete").with("missing_at", missing_at),
        Refusal::SizeMismatch => conflict("size_mismatch"),
        Refusal::NotAFolder => conflict("not_a_folder"),
        Refusal::NotAFile => conflict("not_a_file"),
        Refusal::IntoItself => conflict("into_itself"),
        Refusal::ParentGone => conflict("parent_gone"),
        Refusal::DeviceHeld => conflict("mass_delete_held"),
        Refusal::TooFarBack { earliest_ms } => conflict("too_far_back").with("earliest", text_form::time(earliest_ms)),
        Refusal::TooManyEntries { limit } => conflict("too_many_entries").with("limit", limit),
        Refusal::TooManyParts => conflict("too_many_parts"),
        Refusal::TooManyComments { .. } | Refusal::TooManyOwnComments { .. } | Refusal::CommentsTooLarge { .. } => {
            conflict("too_many_comments")
        }
        Refusal::PathTooDeep => NameRule::TooDeep.into(),
        Refusal::PathTooLong => NameRule::PathTooLong.into(),
        Refusal::NameReserved => NameRule::Reserved.into(),
        Refusal::LinkExpired => DriveError::new(StatusCode::GONE, "link_expired", refusal.to_string()),
        _ => map_by_kind(&Error::Refused(refusal)),
    }
}

fn map_by_kind(error: &Error) -> DriveError {
    error.log_if_unavailable();
    let (status, code) = match error.kind() {
        ErrorKind::NotFound => (StatusCode::NOT_FOUND, "not_found"),
        ErrorKind::AlreadyExists => (StatusCode::CONFLICT, "exists"),
        ErrorKind::Conflict => (StatusCode::CONFLICT, "conflict"),
        ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
        ErrorKind::Denied => (StatusCode::FORBIDDEN, "denied"),
        ErrorKind::QuotaExceeded => (StatusCode::INSUFFICIENT_STORAGE, "quota_exceeded"),
        ErrorKind::Full => (StatusCode::SERVICE_UNAVAILABLE, "full"),
        ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ErrorKind::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, "overloaded"),
        ErrorKind::Corrupt | ErrorKind::Internal => {
            tracing::error!(%error, "drive request failed");
            return DriveError::internal();
        }
    };
    DriveError::new(status, code, error.message())
}

impl IntoResponse for DriveError {
    fn into_response(self) -> Response {
        access::note_error_code(self.code);
        let body = ErrorJson::new(self.code, self.message, self.fields);
        let mut response = (self.status, Json(body)).into_response();
        if let Some(wait) = self.retry_after {
            response.headers_mut().insert(RETRY_AFTER, whole_seconds(wait));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::error::*;
    use onggi_services::accounts::AccountError;

    fn shown(error: Error) -> String {
        let error = DriveError::from(error);
        format!("{} {} {}", error.status.as_u16(), error.code, Value::Object(error.fields))
    }

    #[test]
    fn errors_have_machine_readable_codes_and_details() {
        let refused = |refusal| shown(Error::Refused(refusal));
        assert_eq!(refused(Refusal::NoSuchEntry), r#"404 not_found {"reason":"no_such_entry"}"#);
        assert_eq!(
            refused(Refusal::StaleRevision { head: 31 }),
            r#"409 stale_revision {"head_rev":"00000000000001f"}"#
        );
        assert_eq!(refused(Refusal::IncorrectOffset { expected: 5 }), r#"409 incorrect_offset {"expected_offset":5}"#);
        assert_eq!(refused(Refusal::QuotaExceeded), r#"507 quota_exceeded {"reason":"quota_exceeded"}"#);
        let mismatch = shown(Error::DigestMismatch(onggi_services::error::Digest::ContentHash));
        assert_eq!(mismatch, r#"400 invalid {"reason":"digest_mismatch"}"#);
        let too_many = DriveError::from(Error::Refused(Refusal::TooManyEntries { limit: 20 }));
        assert_eq!(too_many.fields["arguments"], serde_json::json!({"max": 20}));
        assert_eq!(
            shown(Error::Name(NameRule::Ending)),
            r#"422 name_invalid {"reason":"name_ends_badly","rule":"ending"}"#
        );
        assert_eq!(shown(Error::CursorReset), "410 cursor_reset {}");
        assert_eq!(shown(Error::Vanished), "503 unavailable {}");
        assert_eq!(shown(Error::TooManyArchives { is_per_drive_limit: false }), "503 overloaded {}");
        assert_eq!(shown(Error::TooManyArchives { is_per_drive_limit: true }), "429 too_many_requests {}");
    }

    #[test]
    fn a_refused_client_gets_a_retry_delay() {
        let after = |error: DriveError| error.into_response().headers().get(RETRY_AFTER).cloned();
        let wait = Duration::from_millis(61_500);
        assert_eq!(after(AuthError(AccountError::TooManyAttempts { retry_after: wait }).into()).unwrap(), "62");
        assert_eq!(after(Error::TooManyArchives { is_per_drive_limit: true }.into()).unwrap(), "10");
        assert_eq!(after(Error::Vanished.into()).unwrap(), "2");
        assert_eq!(after(Error::CursorReset.into()), None);
    }
}
