//! Why a request failed. This module maps the errors of the drive and of S3 to the few codes of SFTP.
//!
//! Invariant: `NoSuchFile` means that the file does not exist, and never that it is unavailable.

use http::StatusCode;
use onggi_admission::Overload;
use onggi_drive::error::DriveError;
use onggi_s3::error::{ErrorCode, S3Error};

pub type Result<T> = std::result::Result<T, Failure>;

/// The status codes of SFTP version 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    Ok = 0,
    EndOfFile = 1,
    NoSuchFile = 2,
    PermissionDenied = 3,
    Failure = 4,
    BadMessage = 5,
    Unsupported = 8,
}

#[derive(Clone, Debug)]
pub struct Failure {
    pub code: Code,
    /// The status for the access log, the audit log and metrics.
    pub status: StatusCode,
    pub message: String,
}

impl Failure {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        let code = match status {
            StatusCode::NOT_FOUND => Code::NoSuchFile,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Code::PermissionDenied,
            StatusCode::NOT_IMPLEMENTED => Code::Unsupported,
            _ => Code::Failure,
        };
        Self { code, status, message: message.into() }
    }

    pub fn not_found() -> Self {
        Self::new(StatusCode::NOT_FOUND, "there is no such file or folder")
    }

    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub fn exists() -> Self {
        Self::conflict("the name is taken")
    }

    pub fn is_a_folder() -> Self {
        Self::conflict("this is a folder")
    }

    pub fn not_a_folder() -> Self {
        Self::conflict("this is not a folder")
    }

    pub fn not_empty() -> Self {
        Self::conflict("the folder is not empty")
    }

    pub fn changed() -> Self {
        Self::new(StatusCode::PRECONDITION_FAILED, "the file was changed while it was open")
    }

    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    pub fn unavailable() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "the server is busy or temporarily unavailable: try again")
    }

    pub fn bad_message(message: &str) -> Self {
        Self { code: Code::BadMessage, ..Self::new(StatusCode::BAD_REQUEST, message) }
    }
}

impl From<DriveError> for Failure {
    fn from(error: DriveError) -> Self {
        let status = if error.code == "parent_gone" { StatusCode::NOT_FOUND } else { error.status };
        Self::new(status, error.message)
    }
}

impl From<S3Error> for Failure {
    fn from(error: S3Error) -> Self {
        let failure = Self::new(error.code.status(), error.message);
        // S3 answers a full quota with 403.
        if error.code == ErrorCode::QuotaExceeded { Self { code: Code::Failure, ..failure } } else { failure }
    }
}

impl From<Overload> for Failure {
    fn from(overload: Overload) -> Self {
        DriveError::from(overload).into()
    }
}

impl From<http::Error> for Failure {
    fn from(error: http::Error) -> Self {
        Self::new(StatusCode::BAD_REQUEST, format!("the path is not valid: {error}"))
    }
}
