//! The locator of an external body in MinIO's files. It names no file, because MinIO may heal or move its files, but
//! the version as clients of MinIO saw it.

use onggi_minio_data::{State, Version};

/// The first byte of a locator. Two big-endian numbers follow, and then `ID/BUCKET/KEY`.
const FORMAT: u8 = 1;

#[derive(Clone, Debug, PartialEq)]
pub struct Locator {
    pub bucket: String,
    pub key: String,
    id: String,
    /// With `version_bytes`, this tells a null version from the one that has replaced it.
    modified_ns: u64,
    version_bytes: u64,
}

impl Locator {
    pub fn new(bucket: &str, key: &str, version: &Version) -> Self {
        Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            id: version.id.clone(),
            modified_ns: version.modified_ns,
            version_bytes: version.bytes,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        bytes.extend([self.modified_ns, self.version_bytes].into_iter().flat_map(u64::to_be_bytes));
        bytes.extend(format!("{}/{}/{}", self.id, self.bucket, self.key).into_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (modified_ns, rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk::<8>()?;
        let (version_bytes, rest) = rest.split_first_chunk::<8>()?;
        let (id, path) = str::from_utf8(rest).ok()?.split_once('/')?;
        let (bucket, key) = path.split_once('/')?;
        Some(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            id: id.to_owned(),
            modified_ns: u64::from_be_bytes(*modified_ns),
            version_bytes: u64::from_be_bytes(*version_bytes),
        })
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
