//! Keys in MinIO's dialect: slashes at the start are dropped, and empty, `.` and `..` segments are refused. The prefix
//! of a listing keeps its slashes, as in MinIO, so it finds literal keys and no others.
//!
//! Invariant: a key is resolved once, before it is authorized, and the operation uses the key that was authorized.

use onggi_cluster::metadata::dialect::Dialect;
use onggi_services::{BucketName, Services};

use crate::dialect;
use crate::error::{ErrorCode, Result};
use crate::router::{Operation, Route, Target};

/// Replaces the key of a route by the key that it addresses, and checks the prefix of a listing.
pub(crate) async fn resolve_route(services: &Services, dialect: Dialect, route: &mut Route) -> Result<()> {
    use Operation::{ListObjectVersions, ListObjects, ListObjectsV2};
    if let Target::Object { bucket, key } = &mut route.target {
        *key = resolve(services, bucket, std::mem::take(key)).await?;
    } else if matches!(route.operation, ListObjects | ListObjectsV2 | ListObjectVersions) && !dialect.has_literal_keys()
    {
        check_segments(route.query.get("prefix").unwrap_or(""))?;
    }
    Ok(())
}

/// Returns the key that a request addresses with `key`, in either dialect.
pub(crate) async fn resolve(services: &Services, bucket: &BucketName, key: String) -> Result<String> {
    let dialect = dialect::for_bucket(services, Some(bucket));
    if !dialect.is_minio() {
        return Ok(key);
    }
    let normal = normalize(&key, dialect);
    let may_be_literal = match normal {
        Ok(normal) if normal.len() == key.len() => false,
        Ok(_) => dialect.has_literal_keys(),
        // Replication and access logs can store a key that MinIO refuses.
        Err(_) => true,
    };
    if may_be_literal && Box::pin(services.listing.has_key(bucket, &key)).await? {
        return Ok(key);
    }
    Ok(normal?.to_owned())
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

fn normalize(key: &str, dialect: Dialect) -> Result<&str, ErrorCode> {
    let key = key.trim_start_matches('/');
    if key.is_empty() {
        return Err(ErrorCode::XMinioInvalidObjectName);
    }
    // The applications of a store with literal keys may depend on such segments.
    if !dialect.has_literal_keys() {
        check_segments(key)?;
    }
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
    use onggi_cluster::metadata::dialect::Dialect;

    use crate::dialect::keys::normalize;
    use crate::error::ErrorCode;

    #[test]
    fn leading_slashes_are_dropped_and_odd_segments_are_refused() {
        for (key, normal) in [("/a", "a"), ("//a/b/", "a/b/"), ("a\\..\\b", "a\\..\\b"), ("...", "...")] {
            assert_eq!(normalize(key, Dialect::MINIO), Ok(normal));
        }
        for key in ["/", "a//b", "a//", "a\0"] {
            assert_eq!(normalize(key, Dialect::MINIO), Err(ErrorCode::XMinioInvalidObjectName), "{key}");
        }
        for key in [".", "/../a", "a/./b", "a/ ../b"] {
            assert_eq!(normalize(key, Dialect::MINIO), Err(ErrorCode::XMinioInvalidResourceName), "{key}");
        }
    }

    #[test]
    fn a_store_with_literal_keys_keeps_accepting_odd_segments() {
        let dialect = Dialect::Minio { has_literal_keys: true, has_earlier_rights: true };
        assert_eq!(normalize("/a//../b", dialect), Ok("a//../b"));
    }
}
