//! The versioning configuration with MinIO's `ExcludedPrefixes` and `ExcludeFolders`.

use onggi_cluster::metadata::bucket::exclusions::VersioningExclusions;
use onggi_cluster::metadata::bucket::{BucketRecord, BucketSetting, Versioning};
use onggi_formats::http::xml_writer::XmlWriter;

use crate::bucket::rules::{parse_prefix, parse_unchecked};
use crate::error::{ErrorCode, Result, S3Error};
use crate::xml::reader::malformed;

const PREFIXES_MAX: usize = 10;

/// Parses a configuration. Like MinIO, it ignores other elements, also `MfaDelete`.
pub fn parse_configuration(document: &[u8]) -> Result<BucketSetting> {
    let root = parse_unchecked(document, &["VersioningConfiguration"])?;
    let illegal =
        |message: &'static str| S3Error::with_message(ErrorCode::IllegalVersioningConfigurationException, message);
    let versioning = match root.text("Status") {
        Some("Enabled") => Versioning::Enabled,
        Some("Suspended") => Versioning::Suspended,
        _ => return Err(illegal("The status must be Enabled or Suspended.")),
    };
    let prefixes =
        root.children("ExcludedPrefixes").map(|excluded| parse_prefix(excluded).map(Option::unwrap_or_default));
    let prefixes: Vec<String> = prefixes.collect::<Result<_>>()?;
    if prefixes.len() > PREFIXES_MAX {
        return Err(illegal("At most 10 prefixes can be excluded."));
    }
    if versioning == Versioning::Suspended && !prefixes.is_empty() {
        return Err(illegal("Prefixes can only be excluded while versioning is enabled."));
    }
    let folders = root.text("ExcludeFolders").map_or(Ok(false), str::parse).map_err(|_| malformed())?;
    let exclusions = VersioningExclusions { prefixes, folders };
    if exclusions.is_empty() {
        return Ok(BucketSetting::Versioning(versioning));
    }
    Ok(BucketSetting::VersioningExcept { versioning, exclusions })
}

/// Writes the configuration of a bucket that has exclusions.
pub fn to_xml(bucket: &BucketRecord) -> String {
    XmlWriter::root("VersioningConfiguration", |xml| {
        xml.text("Status", if bucket.versioning == Versioning::Enabled { "Enabled" } else { "Suspended" });
        for prefix in &bucket.exclusions.prefixes {
            xml.nest("ExcludedPrefixes", |xml| xml.text("Prefix", prefix));
        }
        if bucket.exclusions.folders {
            xml.text("ExcludeFolders", "true");
        }
    })
}
