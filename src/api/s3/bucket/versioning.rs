//! Versioning: the setting of a bucket, and version IDs (`versionId=` in requests, `x-amz-version-id` in responses).

use http::StatusCode;
use onggi_cluster::id::VersionId;
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::object::command::VersionSelector;

use crate::bucket;
use crate::dialect;
use crate::error::{Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use onggi_services::Services;

/// The elements of the versioning document. The refused elements are MinIO's extensions.
pub const DOCUMENT: Document =
    &[("VersioningConfiguration", "Status MfaDelete", "ExcludedPrefixes ExcludeFolders PurgeOnDelete ObjectLocking")];

pub async fn get_bucket_versioning(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    if !bucket.exclusions.is_empty() {
        return Ok(reply::xml(dialect::versioning::to_xml(&bucket)));
    }
    Ok(reply::xml(bucket::versioning(bucket.versioning)))
}

pub async fn put_bucket_versioning(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let setting = if request.dialect.is_minio() {
        dialect::versioning::parse_configuration(&document)?
    } else {
        BucketSetting::Versioning(bucket::parse_versioning(&document)?)
    };
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Parses a version ID. `None` means that the request has no `versionId`.
pub fn parse_id(text: Option<&str>) -> Result<VersionSelector> {
    match text {
        None => Ok(VersionSelector::Latest),
        Some("null") => Ok(VersionSelector::Null),
        Some("") => Err(S3Error::invalid_argument("Version id cannot be the empty string", "versionId", "")),
        Some(text) => match (VersionId::parse(text), VersionAlias::parse(text)) {
            (Some(version), _) => Ok(VersionSelector::Id(version)),
            (_, Some(alias)) => Ok(VersionSelector::Alias(alias)),
            (None, None) => Err(S3Error::invalid_argument("Invalid version id specified", "versionId", text)),
        },
    }
}

/// The reverse of `parse_id`.
pub fn id_text(selector: VersionSelector) -> Option<String> {
    match selector {
        VersionSelector::Latest => None,
        VersionSelector::Null => Some("null".to_owned()),
        VersionSelector::Id(version) => Some(version.to_string()),
        VersionSelector::Alias(alias) => Some(alias.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn selectors() {
        let id = VersionId::new(1, 2);
        assert_eq!(parse_id(None).unwrap(), VersionSelector::Latest);
        assert_eq!(parse_id(Some("null")).unwrap(), VersionSelector::Null);
        for selector in [VersionSelector::Null, VersionSelector::Id(id), VersionSelector::Alias(VersionAlias(id.0))] {
            assert_eq!(parse_id(id_text(selector).as_deref()).unwrap(), selector);
        }
        for bad in ["", "Null", "123", "3HL4kqtJvjVBH40Nrjfkd"] {
            assert_eq!(parse_id(Some(bad)).unwrap_err().code, ErrorCode::InvalidArgument, "{bad}");
        }
    }
}
