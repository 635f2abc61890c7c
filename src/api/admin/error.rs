//! Errors of the admin API, with a message for the operator and a code for programs. This module maps service errors to
//! an HTTP status and a code.

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_cluster::metadata::names::InvalidName;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::reason::{Message, Reason};
use onggi_observability::access;
use onggi_s3::error::S3Error;
use onggi_services::accounts::AccountError;
use onggi_services::{Error, ErrorKind};
use onggi_web_middleware::auth::AuthError;

use crate::message::{Failure, FailureDetail};

pub type Result<T> = std::result::Result<T, AdminError>;

#[derive(Debug)]
pub struct AdminError {
    status: StatusCode,
    code: String,
    message: Message,
}

impl AdminError {
    fn new(status: StatusCode, code: impl Into<String>, message: impl Into<Message>) -> Self {
        Self { status, code: code.into(), message: message.into() }
    }

    pub fn invalid(message: String) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "Invalid", message)
    }

    pub fn denied(message: String) -> Self {
        Self::new(StatusCode::FORBIDDEN, "Denied", message)
    }

    pub fn conflict(message: &str) -> Self {
        Self::new(StatusCode::CONFLICT, "Conflict", message)
    }

    pub fn already_exists(message: &str) -> Self {
        Self::new(StatusCode::CONFLICT, "AlreadyExists", message)
    }

    pub fn unavailable(message: &str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
    }

    pub fn unauthenticated(message: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "Unauthenticated", message)
    }

    pub fn not_found(resource: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "NotFound", format!("there is no {resource}"))
    }

    /// Adds the reason by which clients translate the message.
    pub fn because(self, reason: Reason) -> Self {
        Self { message: reason.message(self.message.text), ..self }
    }

    /// Converts an error of the signature check, and keeps its code and message.
    pub fn from_s3(error: S3Error) -> Self {
        Self::new(error.code.status(), error.code.as_str(), onggi_s3::error::bounded(error.message.to_string()))
    }

    /// Converts an error of the console session's authentication.
    pub fn from_auth(error: &AuthError) -> Self {
        if matches!(error.0, AccountError::NoProof) {
            return Self::unauthenticated(
                "the request is not signed: use `onggi admin`, or sign in to the web console",
            );
        }
        error.log();
        let (status, _) = error.status_and_code();
        let code = match status {
            StatusCode::UNAUTHORIZED => "Unauthenticated",
            StatusCode::FORBIDDEN => "Denied",
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => "Unavailable",
            StatusCode::INTERNAL_SERVER_ERROR => "Internal",
            _ => "Invalid",
        };
        Self::new(status, code, error.message())
    }

    pub fn code(&self) -> &str {
        &self.code
    }
}

/// A message alone is about a value in the request that breaks a rule.
impl From<Message> for AdminError {
    fn from(rule: Message) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "Invalid", rule)
    }
}

impl From<InvalidName> for AdminError {
    fn from(error: InvalidName) -> Self {
        Message::from(error).into()
    }
}

impl From<Error> for AdminError {
    fn from(error: Error) -> Self {
        let (status, code) = match error.kind() {
            ErrorKind::NotFound => (StatusCode::NOT_FOUND, "NotFound"),
            ErrorKind::AlreadyExists => (StatusCode::CONFLICT, "AlreadyExists"),
            ErrorKind::Conflict => (StatusCode::CONFLICT, "Conflict"),
            ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "Invalid"),
            ErrorKind::Denied => (StatusCode::FORBIDDEN, "Denied"),
            ErrorKind::QuotaExceeded => (StatusCode::FORBIDDEN, "QuotaExceeded"),
            ErrorKind::Full => (StatusCode::INSUFFICIENT_STORAGE, "Full"),
            ErrorKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "Unavailable"),
            ErrorKind::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, "Overloaded"),
            ErrorKind::OutcomeUnknown => (StatusCode::INTERNAL_SERVER_ERROR, "OutcomeUnknown"),
            ErrorKind::Corrupt => (StatusCode::INTERNAL_SERVER_ERROR, "Corrupt"),
            ErrorKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "Internal"),
        };
        match error.kind() {
            ErrorKind::OutcomeUnknown => tracing::warn!(%error, "the outcome of an admin request is not known"),
            _ if status == StatusCode::INTERNAL_SERVER_ERROR => tracing::error!(%error, "admin request failed"),
            _ => error.log_if_unavailable(),
        }
        let mut message = error.message();
        if matches!(error, Error::Refused(Refusal::NoSuchUser)) {
            message.text.push_str(": run `onggi admin user list` to see all users");
        }
        Self::new(status, code, message)
    }
}

impl From<onggi_cluster::Error> for AdminError {
    fn from(error: onggi_cluster::Error) -> Self {
        Error::from(error).into()
    }
}

impl From<AccountError> for AdminError {
    fn from(error: AccountError) -> Self {
        match error {
            AccountError::Service(error) => error.into(),
            AccountError::PasswordRule(rule) | AccountError::Invalid(rule) => rule.into(),
            AccountError::Busy => Self::unavailable("too many password checks at once: try again in a second"),
            error => {
                tracing::error!(%error, "admin request failed");
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "Internal", error.message())
            }
        }
    }
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        access::note_error_code(self.code.clone());
        let Message { text, reason, arguments } = self.message;
        let detail = FailureDetail { code: self.code, message: text, reason, arguments };
        (self.status, Json(Failure { error: detail })).into_response()
    }
}
