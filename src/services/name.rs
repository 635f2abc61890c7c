//! The names of buckets and the keys of objects, which are parsed once when a request arrives. This module checks the
//! length of a key; the rules for bucket names are in the cluster's `metadata`.

use std::fmt;

use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::names::{DRIVE_SUFFIX, check_bucket_not_reserved, check_bucket_syntax};

use super::error::{Error, Result};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BucketName(String);

impl BucketName {
    pub fn parse(name: &str) -> Result<Self> {
        check_bucket_syntax(name).map_err(Error::InvalidBucketName)?;
        Ok(Self(name.to_owned()))
    }

    /// Refuses a name that Amazon reserves, except in MinIO's dialect.
    pub fn check_reserved(&self, dialect: Dialect) -> Result<()> {
        if dialect.is_minio() { Ok(()) } else { check_bucket_not_reserved(&self.0).map_err(Error::InvalidBucketName) }
    }

    /// Returns whether this is the bucket of a drive, which can only be created together with the drive.
    pub fn is_drive(&self) -> bool {
        self.0.ends_with(DRIVE_SUFFIX)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ObjectKey(String);

impl ObjectKey {
    pub const BYTES_MAX: usize = limits::OBJECT_KEY_BYTES;

    pub fn parse(key: impl Into<String>) -> Result<Self> {
        let key = key.into();
        if key.is_empty() {
            return Err(Error::KeyEmpty);
        }
        if key.len() > Self::BYTES_MAX {
            return Err(Error::KeyTooLong);
        }
        Ok(Self(key))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn into_string(self) -> String {
        self.0
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Bucket and key of an object, whether it exists or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectTarget {
    pub bucket: BucketName,
    pub key: ObjectKey,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_minios_dialect_has_the_names_that_amazon_reserves() {
        let name = BucketName::parse("xn--abc").unwrap();
        assert!(name.check_reserved(Dialect::MINIO).is_ok());
        assert!(name.check_reserved(Dialect::Onggi).is_err());
    }

    #[test]
    fn keys_are_counted_in_bytes() {
        assert!(ObjectKey::parse("é".repeat(512)).is_ok());
        assert!(matches!(ObjectKey::parse("é".repeat(513)), Err(Error::KeyTooLong)));
        assert!(matches!(ObjectKey::parse(""), Err(Error::KeyEmpty)));
    }
}
