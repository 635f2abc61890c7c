//! MinIO's dialect of S3 (docs/internals/minio-dialect.md). This file has the differences in the outcome of operations,
//! and its modules have the others. A request in Onggi's own dialect only passes the tests for the dialect.

pub mod headers;
pub(crate) mod keys;
pub(crate) mod listing;
mod snowball;

use http::{HeaderName, HeaderValue, StatusCode};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_services::{BucketName, Services};

use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::router::Operation;

/// Returns the dialect of requests for a bucket, or for the service. Drives work alike in both dialects.
pub(crate) fn for_bucket(services: &Services, bucket: Option<&BucketName>) -> Dialect {
    let dialect = services.dialect();
    if dialect.is_minio() && bucket.is_some_and(BucketName::is_drive) { Dialect::Onggi } else { dialect }
}

/// Runs an admitted request, and gives its outcome the status, code and headers that MinIO gives it.
pub(crate) async fn run(services: &Services, operation: Operation, request: Request) -> Result<Reply> {
    use Operation::{AbortMultipartUpload, GetObject, HeadObject, PutObject, UploadPart};
    if operation == PutObject && snowball::is_requested(&request.headers) {
        return Box::pin(snowball::extract(services, request)).await;
    }
    let is_valid_abort = operation == AbortMultipartUpload && request.upload().is_ok();
    let has_md5 = request.headers.contains_key("content-md5");
    let has_invalid_part = operation == UploadPart
        && request.query.get("partNumber").is_some_and(|text| !text.parse::<i64>().is_ok_and(|number| number > 0));
    match operation.run(services, request).await {
        Ok(mut reply) => {
            if matches!(operation, PutObject | GetObject | HeadObject) {
                reply.headers_mut().remove("x-amz-checksum-type");
            }
            Ok(reply)
        }
        Err(error) => match error.code {
            ErrorCode::NoSuchUpload if is_valid_abort => Ok(reply::empty(StatusCode::NO_CONTENT)),
            ErrorCode::BadDigest if !has_md5 && matches!(operation, PutObject | UploadPart) => {
                Err(ErrorCode::XAmzContentChecksumMismatch.into())
            }
            ErrorCode::InvalidArgument if has_invalid_part => Err(ErrorCode::InvalidPart.into()),
            _ => Err(error),
        },
    }
}

/// Repeats an error in headers, where MinIO's SDKs look for it if the response has no body.
pub(crate) fn with_error_headers(error: S3Error) -> S3Error {
    let code = HeaderValue::from_static(error.code.as_str());
    let description = HeaderValue::try_from(format!("\"{}\"", error.code.default_message()));
    let error = error.header(HeaderName::from_static("x-minio-error-code"), code);
    match description {
        Ok(description) => error.header(HeaderName::from_static("x-minio-error-desc"), description),
        Err(_) => error,
    }
}
