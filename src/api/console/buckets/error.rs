//! Errors of the bucket API: the errors of the drive API, and S3 errors converted to the same form.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_drive::error::DriveError;
use onggi_formats::reason::Message;
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::service_error::OperationError;
use onggi_services::Error;

pub type Result<T> = std::result::Result<T, BucketError>;

#[derive(Clone, Debug)]
pub struct BucketError(pub DriveError);

impl From<DriveError> for BucketError {
    fn from(error: DriveError) -> Self {
        Self(error)
    }
}

impl From<Error> for BucketError {
    fn from(error: Error) -> Self {
        Self(error.into())
    }
}

impl From<OperationError> for BucketError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Protocol(error) => error.into(),
            OperationError::Service(error) => error.into(),
        }
    }
}

/// Converts the error of an operation that the S3 API has run. The message is the same that S3 clients get.
impl From<S3Error> for BucketError {
    fn from(error: S3Error) -> Self {
        let status = error.code.status();
        let code = match status {
            _ if error.code == ErrorCode::BucketAlreadyExists => "exists",
            StatusCode::FORBIDDEN => "denied",
            StatusCode::NOT_FOUND => "not_found",
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED => "conflict",
            StatusCode::RANGE_NOT_SATISFIABLE => "range_not_satisfiable",
            StatusCode::NOT_IMPLEMENTED => "not_implemented",
            StatusCode::INSUFFICIENT_STORAGE => "full",
            StatusCode::SERVICE_UNAVAILABLE => "unavailable",
            status if status.is_server_error() => "internal",
            _ => "invalid",
        };
        let reason = error.fields.into_iter().find(|(name, _)| *name == S3Error::REASON_FIELD).map(|(_, code)| code);
        let message = Message { text: error.message.into_owned(), reason, ..Message::default() };
        Self(DriveError::new(status, code, message))
    }
}

impl IntoResponse for BucketError {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}
