//! MinIO's dialect of S3 (docs/internals/minio-dialect.md). This file has the differences in the outcome of operations,
//! and its modules have the others. A request in Onggi's own dialect only passes the tests for the dialect.

pub mod events;
pub mod headers;
pub(crate) mod keys;
pub(crate) mod lifecycle;
pub(crate) mod listing;
pub mod notification;
mod snowball;
pub(crate) mod versioning;

use http::header::ETAG;
use http::{HeaderMap, HeaderName, StatusCode};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::outcome::{ObjectWritten, Refusal};
use onggi_formats::http::etag;
use onggi_services::{BucketName, Error, Services};

use crate::checksum;
use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::router::Operation;
use crate::router::operation::Verb;
use crate::service_error::{DELETE_MARKER, VERSION_ID};

/// The canonical ID of the owner in all of MinIO's listings.
pub(crate) const MINIO_OWNER_ID: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";

/// Returns the dialect of requests for a bucket, or for the service. Drives work alike in both dialects.
pub(crate) fn for_bucket(services: &Services, bucket: Option<&BucketName>) -> Dialect {
    let dialect = services.dialect();
    if dialect.is_minio() && bucket.is_some_and(BucketName::is_drive) { Dialect::Onggi } else { dialect }
}

/// Runs an admitted request, and gives its outcome the status, code and headers that MinIO gives it.
pub(crate) async fn run(services: &Services, operation: Operation, request: Request) -> Result<Reply> {
    use Operation::{AbortMultipartUpload, DeleteObject, GetObject, HeadObject, PutObject, UploadPart};
    if operation == PutObject && snowball::is_requested(&request.headers) {
        return Box::pin(snowball::extract(services, request)).await;
    }
    // The paths below `/minio/` belong to MinIO's other APIs.
    let is_reserved = request.bucket().is_ok_and(|bucket| bucket.as_str() == "minio");
    if operation == Operation::CreateBucket && is_reserved {
        return Err(ErrorCode::AllAccessDisabled.into());
    }
    let is_valid_abort = operation == AbortMultipartUpload && request.upload().is_ok();
    let has_md5 = request.headers.contains_key("content-md5");
    let has_invalid_part = operation == UploadPart
        && request.query.get("partNumber").is_some_and(|text| !text.parse::<i64>().is_ok_and(|number| number > 0));
    let event = events::PendingEvent::new(operation, &request);
    match operation.run(services, request).await {
        Ok(mut reply) => {
            if let Some(event) = event {
                Box::pin(event.report(services)).await;
            }
            lifecycle::unescape_expiration(reply.headers_mut());
            if matches!(operation, PutObject | GetObject | HeadObject) {
                reply.headers_mut().remove("x-amz-checksum-type");
            }
            if matches!(operation, PutObject | GetObject | HeadObject | DeleteObject)
                && reply.headers().get(VERSION_ID).is_some_and(|id| id == "null")
            {
                reply.headers_mut().remove(VERSION_ID);
                reply.headers_mut().remove(DELETE_MARKER);
            }
            if operation == Operation::PutBucketTagging {
                *reply.status_mut() = StatusCode::OK;
            }
            Ok(reply)
        }
        Err(error) => match error.code {
            ErrorCode::NoSuchUpload if is_valid_abort => Ok(reply::empty(StatusCode::NO_CONTENT)),
            ErrorCode::NoSuchBucket if is_reserved && !matches!(operation.row().verb, Verb::Get | Verb::Head) => {
                Err(ErrorCode::AllAccessDisabled.into())
            }
            ErrorCode::BadDigest if !has_md5 && matches!(operation, PutObject | UploadPart) => {
                Err(ErrorCode::XAmzContentChecksumMismatch.into())
            }
            ErrorCode::InvalidArgument if has_invalid_part => Err(ErrorCode::InvalidPart.into()),
            ErrorCode::AccessDenied if is_about_lock(&error) => {
                Err(S3Error::invalid_request("Object is WORM protected and cannot be overwritten"))
            }
            _ => Err(error),
        },
    }
}

fn is_about_lock(error: &S3Error) -> bool {
    error.message == S3Error::from(Error::Refused(Refusal::VersionLocked)).message
}

/// Repeats the ETag and the checksum of a copy or a completed upload in headers.
pub(crate) fn write_result_headers(headers: &mut HeaderMap, written: &ObjectWritten) {
    reply::insert(headers, ETAG, etag::quoted(&written.etag));
    if let Some(stored) = &written.checksum {
        reply::insert(headers, checksum::header_name(stored.algorithm), checksum::text(stored, written.etag.parts));
    }
}

/// Gives the response to an error MinIO's status. The response to HEAD has no body, so MinIO's SDKs look for the error
/// in headers.
pub(crate) fn adapt_error_reply(reply: &mut Reply, is_head: bool) {
    let Some(code) = reply.extensions().get::<ErrorCode>().copied() else { return };
    if matches!(code, ErrorCode::InvalidBucketState | ErrorCode::NoSuchObjectLockConfiguration) {
        *reply.status_mut() = StatusCode::BAD_REQUEST;
    }
    if is_head {
        let description = format!("\"{}\"", code.default_message());
        reply::insert(reply.headers_mut(), HeaderName::from_static("x-minio-error-code"), code.as_str());
        reply::insert(reply.headers_mut(), HeaderName::from_static("x-minio-error-desc"), description);
    }
}
