//! The locator of an external body in MinIO's files. It names no file, because MinIO may heal or move its files, but
//! the version as clients of MinIO saw it.

use std::ops::Range;

use anyhow::{Result, bail};
use onggi_minio_data::{State, Stream, Version};

/// The first byte of a locator. Two big-endian numbers follow, and then `ID/BUCKET/KEY`.
const FORMAT: u8 = 1;
/// The first byte of a locator of the stored bytes of a version with SSE-C. The same fields follow.
const SEALED_FORMAT: u8 = 2;

#[derive(Clone, Debug, PartialEq)]
pub struct Locator {
    pub bucket: String,
    pub key: String,
    id: String,
    /// With `version_bytes`, this tells a null version from the one that has replaced it.
    modified_ns: u64,
    version_bytes: u64,
    is_sealed: bool,
}

impl Locator {
    pub fn new(bucket: &str, key: &str, version: &Version) -> Self {
        Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            id: version.id.clone(),
            modified_ns: version.modified_ns,
            version_bytes: version.bytes,
            is_sealed: version.listed().is_some_and(|object| object.sealed.is_some()),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![if self.is_sealed { SEALED_FORMAT } else { FORMAT }];
        bytes.extend([self.modified_ns, self.version_bytes].into_iter().flat_map(u64::to_be_bytes));
        bytes.extend(format!("{}/{}/{}", self.id, self.bucket, self.key).into_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (format, rest) = bytes.split_first().filter(|(format, _)| matches!(**format, FORMAT | SEALED_FORMAT))?;
        let (modified_ns, rest) = rest.split_first_chunk::<8>()?;
        let (version_bytes, rest) = rest.split_first_chunk::<8>()?;
        let (id, path) = str::from_utf8(rest).ok()?.split_once('/')?;
        let (bucket, key) = path.split_once('/')?;
        Some(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            id: id.to_owned(),
            modified_ns: u64::from_be_bytes(*modified_ns),
            version_bytes: u64::from_be_bytes(*version_bytes),
            is_sealed: *format == SEALED_FORMAT,
        })
    }

    /// Reads a range of the located version. Only a locator that was made for a sealed version gets ciphertext.
    pub fn read(&self, version: &Version, range: Range<u64>) -> Result<Stream> {
        if !self.is_sealed {
            return Ok(version.object()?.read(range));
        }
        let Some(object) =
            version.listed().filter(|object| object.sealed.is_some() && version.bytes == self.version_bytes)
        else {
            version.object()?;
            bail!("it is not sealed as it was when the takeover began");
        };
        Ok(object.read_stored(range))
    }

    /// Returns MinIO's id of the version.
    pub fn into_id(self) -> String {
        self.id
    }

    /// Finds the located version among the versions of its key. If too few disks have it, its size may be unknown, and
    /// it is returned for the sake of its reason.
    pub fn find<'a>(&self, versions: &'a [Version]) -> Option<&'a Version> {
        versions.iter().rfind(|version| {
            let has_size = version.bytes == self.version_bytes || !matches!(version.state, State::Object(_));
            version.id == self.id && version.modified_ns == self.modified_ns && has_size
        })
    }
}
