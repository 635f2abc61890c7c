//! Keys in MinIO's dialect: slashes at the start are dropped, and empty, `.` and `..` segments are refused. The prefix
//! of a listing keeps its slashes, as in MinIO.
//!
//! Invariants: a key is resolved once, before it is authorized, and the operation uses the key that was authorized. In a
//! store with literal keys, a request changes no other key than the one that it names.

use onggi_cluster::metadata::dialect::Dialect;
use onggi_services::{BucketName, Services};

use crate::dialect;
use crate::error::{ErrorCode, Result, S3Error};
use crate::router::operation::Verb;
use crate::router::{Operation, Route, Target};

/// Replaces the key of a route by the key that it addresses, and checks the prefix of a listing.
pub(crate) async fn resolve_route(services: &Services, dialect: Dialect, route: &mut Route) -> Result<()> {
    use Operation::{ListObjectVersions, ListObjects, ListObjectsV2, ListParts};
    if let Target::Object { bucket, key } = &mut route.target {
        let named = std::mem::take(key);
        let reads_version =
            matches!(route.operation.row().verb, Verb::Get | Verb::Head) && route.operation != ListParts;
        *key = if reads_version {
            resolve_for_read(services, bucket, named).await?
        } else {
            resolve(services, bucket, named).await?
        };
    } else if matches!(route.operation, ListObjects | ListObjectsV2 | ListObjectVersions) && !dialect.has_literal_keys()
    {
        check_segments(route.query.get("prefix").unwrap_or(""))?;
    }
    Ok(())
}

/// Returns the key that a request addresses with `key`, in either dialect.
pub(crate) async fn resolve(services: &Services, bucket: &BucketName, key: String) -> Result<String> {
    let dialect = dialect::for_bucket(services, Some(bucket));
    if !dialect.is_minio() || dialect.has_literal_keys() {
        return Ok(key);
    }
    let normal = normalize(&key).map(str::to_owned);
    // Replication, access logs and the source of a bucket can have a key that MinIO refuses.
    if normal.is_err() && Box::pin(services.listing.may_have_key(bucket, &key)).await? {
        return Ok(key);
    }
    Ok(normal?)
}

/// Like `resolve`, for reading a version. A literal key that does not exist gives way to the key without its slashes,
/// if that exists, because a takeover has stored MinIO's keys in this form.
pub(crate) async fn resolve_for_read(services: &Services, bucket: &BucketName, key: String) -> Result<String> {
    let normal = key.trim_start_matches('/');
    if key.starts_with('/')
        && !normal.is_empty()
        && dialect::for_bucket(services, Some(bucket)).has_literal_keys()
        && !Box::pin(services.listing.may_have_key(bucket, &key)).await?
        && Box::pin(services.listing.may_have_key(bucket, normal)).await?
    {
        return Ok(normal.to_owned());
    }
    resolve(services, bucket, key).await
}

/// Refuses to create a key that S3 requests could not address. The web page names keys exactly as they are listed, so
/// its keys are not resolved.
pub(crate) fn check_exact(dialect: Dialect, route: &Route) -> Result<()> {
    use Operation::{CopyObject, CreateMultipartUpload, PutObject, RenameObject};
    let creates = matches!(route.operation, PutObject | CopyObject | CreateMultipartUpload | RenameObject);
    match &route.target {
        Target::Object { key, .. } if creates && !dialect.has_literal_keys() && key.starts_with('/') => {
            Err(ErrorCode::XMinioInvalidObjectName.into())
        }
        _ => Ok(()),
    }
}

/// Converts the error of a key that a header or a document names. MinIO has another code only for the request's path.
pub(crate) fn outside_path(error: S3Error) -> S3Error {
    if error.code == ErrorCode::XMinioInvalidResourceName {
        S3Error::with_message(ErrorCode::XMinioInvalidObjectName, error.code.default_message())
    } else {
        error
    }
}

fn normalize(key: &str) -> Result<&str, ErrorCode> {
    let key = key.trim_start_matches('/');
    if key.is_empty() {
        return Err(ErrorCode::XMinioInvalidObjectName);
    }
    check_segments(key)?;
    Ok(key)
}

fn check_segments(path: &str) -> Result<(), ErrorCode> {
    if path.split('/').any(|segment| matches!(segment.trim(), "." | "..")) {
        return Err(ErrorCode::XMinioInvalidResourceName);
    }
    if path.contains("//") || path.contains('\0') {
        return Err(ErrorCode::XMinioInvalidObjectName);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::dialect::keys::normalize;
    use crate::error::ErrorCode;

    #[test]
    fn leading_slashes_are_dropped_and_odd_segments_are_refused() {
        for (key, normal) in [("/a", "a"), ("//a/b/", "a/b/"), ("a\\..\\b", "a\\..\\b"), ("...", "...")] {
            assert_eq!(normalize(key), Ok(normal));
        }
        for key in ["/", "a//b", "a//", "a\0"] {
            assert_eq!(normalize(key), Err(ErrorCode::XMinioInvalidObjectName), "{key}");
        }
        for key in [".", "/../a", "a/./b", "a/ ../b"] {
            assert_eq!(normalize(key), Err(ErrorCode::XMinioInvalidResourceName), "{key}");
        }
    }
}
