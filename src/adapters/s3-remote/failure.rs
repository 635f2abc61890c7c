//! Decides what a failed request means.
//! Invariant: only the store's own error code makes an object count as missing, and a status alone never does.

use std::error::Error as StdError;
use std::io;

use http::StatusCode;
use http::response::Parts;
use onggi_cluster::metadata::remote::is_region;
use onggi_cluster::remote::{RemoteError, RemoteErrorKind as Kind};
use onggi_formats::http::xml_reader::Element;
use onggi_outbound::{quoted, root_cause};

use crate::headers::text;

/// MinIO sends the error code in this header too, because the response to a HEAD has no body.
pub const MINIO_CODE: &str = "x-minio-error-code";

pub struct ErrorResponse {
    status: StatusCode,
    /// Empty if the response is not that of an S3 store.
    code: String,
    message: String,
    region: Option<String>,
    is_delete_marker: bool,
}

impl ErrorResponse {
    pub fn new(head: &Parts, document: Option<&Element>) -> Self {
        let error = document.filter(|document| document.name == "Error");
        let field = |name| error.and_then(|error| error.text(name)).map(quoted);
        let header = |name| text(&head.headers, name).as_deref().map(quoted);
        Self {
            status: head.status,
            code: field("Code").or_else(|| header(MINIO_CODE)).unwrap_or_default(),
            message: field("Message").unwrap_or_default(),
            region: header("x-amz-bucket-region").or_else(|| field("Region")).filter(|region| is_region(region)),
            is_delete_marker: header("x-amz-delete-marker").is_some_and(|value| value == "true"),
        }
    }

    /// Returns the region of the bucket, if the request may have failed because it was signed for another one.
    pub fn demanded_region(&self) -> Option<&str> {
        if matches!(self.status.as_u16(), 400 | 403) { self.region.as_deref() } else { None }
    }

    pub fn to_error(&self, endpoint: &str, needs_existing_key: bool) -> RemoteError {
        let Self { status, code, message, region, .. } = self;
        let text = match region {
            Some(region) if status.is_redirection() => {
                format!("{endpoint} redirects, because the bucket is in the region {region}: use that region's address")
            }
            _ if status.is_redirection() => {
                format!("{endpoint} redirects ({status}): use the address that it leads to")
            }
            _ if code.is_empty() && !status.is_server_error() => {
                format!("{endpoint} answered {status} without an S3 error: is this its S3 address?")
            }
            _ => format!("{endpoint} answered {status}: {code} {message}"),
        };
        RemoteError::new(self.kind(needs_existing_key), text.trim_end_matches([' ', ':']))
    }

    /// Returns whether this is how some stores say that an object has no tags.
    pub fn is_without_tags(&self) -> bool {
        matches!(self.code.as_str(), "NoSuchTagSet" | "NoSuchTagSetError")
    }

    fn kind(&self, needs_existing_key: bool) -> Kind {
        match (self.code.as_str(), self.status.as_u16()) {
            ("NoSuchKey" | "NoSuchVersion", _) => Kind::NotFound,
            (_, 404 | 405) if self.is_delete_marker => Kind::NotFound,
            ("KeyTooLongError" | "XMinioInvalidObjectName", _) if needs_existing_key => Kind::NotFound,
            ("NoSuchUpload", _) => Kind::NoSuchUpload,
            ("NoSuchBucket" | "InvalidBucketName" | "AuthorizationHeaderMalformed" | "InvalidRegion", _) => {
                Kind::Misconfigured
            }
            ("PreconditionFailed", _) | (_, 412) => Kind::PreconditionFailed,
            (_, 416) => Kind::InvalidRange,
            ("SlowDown" | "RequestLimitExceeded" | "TooManyRequests", _) | (_, 429) => Kind::Throttled,
            ("QuotaExceeded" | "XMinioAdminBucketQuotaExceeded" | "XMinioStorageFull", _) | (_, 507) => Kind::Full,
            ("InvalidObjectState" | "InvalidPart" | "InvalidPartOrder" | "EntityTooSmall", _) => Kind::Rejected,
            ("BadDigest" | "InvalidDigest" | "XAmzContentSHA256Mismatch" | "IncompleteBody" | "RequestTimeout", _)
            | ("ConditionalRequestConflict" | "OperationAborted", _)
            | (_, 408) => Kind::Unavailable,
            ("ExpiredToken" | "InvalidToken", _) | (_, 401 | 403) => Kind::Denied,
            ("NotImplemented" | "MethodNotAllowed", _) | (_, 501) => Kind::Unsupported,
            // Backblaze B2 refuses tags in this way.
            ("InvalidArgument", _) if self.message.starts_with("Unsupported header") => Kind::Unsupported,
            (_, 300..=399 | 404) | ("", 400..=499) => Kind::Misconfigured,
            (_, 400..=499) => Kind::Rejected,
            _ => Kind::Unavailable,
        }
    }
}

/// Converts the error of a request that got no response.
pub fn from_transport(endpoint: &str, error: &(dyn StdError + 'static), is_unsent: bool) -> RemoteError {
    let cause = root_cause(error);
    let is_forbidden = |error: &onggi_cluster::Error| error.kind() == onggi_cluster::ErrorKind::Conflict;
    if let Some(from_body) = find_cause::<RemoteError>(error) {
        from_body.clone()
    } else if !is_unsent {
        RemoteError::new(Kind::Unavailable, format!("the connection to {endpoint} broke: {cause}"))
    } else if find_cause(error).is_some_and(is_forbidden) {
        RemoteError::new(Kind::Misconfigured, cause)
    } else if let Some(tls) = find_cause::<rustls::Error>(error) {
        let advice = match tls {
            rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer) => {
                "; name its certificate authority with `--remote-ca`"
            }
            rustls::Error::InvalidMessage(_) => "; does it speak plain HTTP?",
            _ => "",
        };
        RemoteError::new(Kind::Misconfigured, format!("TLS with {endpoint} failed: {tls}{advice}"))
    } else {
        RemoteError::new(Kind::Unreachable, format!("cannot connect to {endpoint}: {cause}"))
    }
}

fn find_cause<'a, E: StdError + 'static>(mut error: &'a (dyn StdError + 'static)) -> Option<&'a E> {
    loop {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        // The `source` of an I/O error skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}
