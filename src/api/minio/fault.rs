//! Errors of MinIO's admin API: JSON with the codes that its clients compare.

use http::StatusCode;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_observability::access;
use onggi_s3::error::S3Error;
use onggi_s3::reply::Reply;
use onggi_services::Error;
use serde_json::json;

use crate::admin::json_reply;

pub type Result<T, E = MinioError> = std::result::Result<T, E>;

#[derive(Debug)]
pub struct MinioError {
    status: StatusCode,
    code: &'static str,
    message: String,
}

impl MinioError {
    /// Creates an error with status 400 and one of MinIO's error codes.
    pub fn refused(code: &'static str, message: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_REQUEST, code, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::refused("XMinioAdminInvalidArgument", message)
    }

    pub fn missing(code: &'static str, subject: &str) -> Self {
        Self { status: StatusCode::NOT_FOUND, code, message: format!("The specified {subject} does not exist") }
    }

    /// Creates an error with status 403 and one of MinIO's error codes.
    pub fn forbidden(code: &'static str, message: impl Into<String>) -> Self {
        Self { status: StatusCode::FORBIDDEN, code, message: message.into() }
    }

    pub fn denied() -> Self {
        Self { status: StatusCode::FORBIDDEN, code: "AccessDenied", message: "Access Denied".to_owned() }
    }

    pub fn not_implemented(subject: &str) -> Self {
        let message = format!("{subject} is not implemented by Onggi");
        Self { status: StatusCode::NOT_IMPLEMENTED, code: "NotImplemented", message }
    }

    pub fn into_reply(self, path: &str) -> Reply {
        access::note_error_code(self.code);
        let mut reply = json_reply(&json!({"Code": self.code, "Message": self.message, "Resource": path}));
        *reply.status_mut() = self.status;
        reply
    }
}

impl From<S3Error> for MinioError {
    fn from(error: S3Error) -> Self {
        Self { status: error.code.status(), code: error.code.as_str(), message: error.message.into_owned() }
    }
}

impl From<Error> for MinioError {
    fn from(error: Error) -> Self {
        match error {
            Error::Policy(_) => Self::refused("XMinioMalformedIAMPolicy", error.to_string()),
            Error::TextTooLong(_)
            | Error::Refused(
                Refusal::IamLimit { .. }
                | Refusal::IamUserExists
                | Refusal::IamUserInUse
                | Refusal::NoSuchIamUser
                | Refusal::NoSuchIamPolicy
                | Refusal::NoSuchAccessKey
                | Refusal::AccessKeyExists,
            ) => Self::invalid(error.to_string()),
            error => S3Error::from(error).into(),
        }
    }
}
