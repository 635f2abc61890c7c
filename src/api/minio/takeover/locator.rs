//! The locator of an external body in MinIO's files. It names no file, because MinIO may heal or move its files, but
//! the version as clients of MinIO saw it.

use std::ops::Range;

use anyhow::{Result, bail};
use onggi_minio_data::{Object, State, Stream, Version};

/// The first byte of a locator. Two big-endian numbers follow, and then `ID/BUCKET/KEY`.
const FORMAT: u8 = 1;
/// The first byte of a locator of the stored bytes of a version with SSE-C. The same fields follow.
const SEALED_FORMAT: u8 = 2;
/// The first byte of a locator of a version whose ETag should follow from the MD5 of its bytes. The same fields follow.
const MD5_FORMAT: u8 = 3;
/// Is added to the first byte if the version was on a tier when the takeover began.
const TIERED: u8 = 0x80;

#[derive(Clone, Debug, PartialEq)]
pub struct Locator {
    pub bucket: String,
    pub key: String,
    pub is_tiered: bool,
    id: String,
    /// With `version_bytes`, this tells a null version from the one that has replaced it.
    modified_ns: u64,
    version_bytes: u64,
    format: u8,
}

fn format_of(object: &Object) -> u8 {
    if object.sealed.is_some() {
        return SEALED_FORMAT;
    }
    // The ETag of encrypted parts may be made of sealed ETags. Their bytes are authenticated when they are decrypted.
    let has_unencrypted_parts = object.encryption.is_none() && object.etag.contains('-');
    if object.is_etag_md5 || has_unencrypted_parts { MD5_FORMAT } else { FORMAT }
}

impl Locator {
    pub fn new(bucket: &str, key: &str, version: &Version) -> Self {
        Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            is_tiered: version.listed().is_some_and(|object| object.tiered.is_some()),
            id: version.id.clone(),
            modified_ns: version.modified_ns,
            version_bytes: version.bytes,
            format: version.listed().map_or(FORMAT, format_of),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![if self.is_tiered { self.format | TIERED } else { self.format }];
        bytes.extend([self.modified_ns, self.version_bytes].into_iter().flat_map(u64::to_be_bytes));
        bytes.extend(format!("{}/{}/{}", self.id, self.bucket, self.key).into_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (first, rest) = bytes.split_first()?;
        let format = first & !TIERED;
        if !matches!(format, FORMAT | SEALED_FORMAT | MD5_FORMAT) {
            return None;
        }
        let (modified_ns, rest) = rest.split_first_chunk::<8>()?;
        let (version_bytes, rest) = rest.split_first_chunk::<8>()?;
        let (id, path) = str::from_utf8(rest).ok()?.split_once('/')?;
        let (bucket, key) = path.split_once('/')?;
        Some(Self {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            is_tiered: first & TIERED != 0,
            id: id.to_owned(),
            modified_ns: u64::from_be_bytes(*modified_ns),
            version_bytes: u64::from_be_bytes(*version_bytes),
            format,
        })
    }

    /// Reads a range of the located version. Only a locator that was made for a sealed version gets ciphertext.
    pub fn read(&self, version: &Version, range: Range<u64>) -> Result<Stream> {
        if self.format != SEALED_FORMAT {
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

    pub fn has_md5_etag(&self) -> bool {
        self.format == MD5_FORMAT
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
