//! The checksum that a client sent with an upload. MinIO stores flags as a varint and the value, and for a multipart
//! upload the number of parts as a varint and their values.

use crate::cipher::Key;
use crate::s2::varint;

const IS_MULTIPART: u64 = 1 << 6;
const HAS_PARTS: u64 = 1 << 7;
const IS_FULL_OBJECT: u64 = 1 << 9;
/// Each algorithm with its flag and the length of its values.
const ALGORITHMS: [(ChecksumAlgorithm, u64, usize); 5] = [
    (ChecksumAlgorithm::Sha256, 1 << 1, 32),
    (ChecksumAlgorithm::Sha1, 1 << 2, 20),
    (ChecksumAlgorithm::Crc32, 1 << 3, 4),
    (ChecksumAlgorithm::Crc32c, 1 << 4, 4),
    (ChecksumAlgorithm::Crc64Nvme, 1 << 8, 8),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChecksumAlgorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    /// The value, which S3 shows in base64.
    pub value: Vec<u8>,
    /// Whether the value is the checksum of the parts' checksums, and not of the bytes.
    pub is_composite: bool,
    /// One value for each part, or none if MinIO has not kept them.
    pub parts: Vec<Vec<u8>>,
}

impl Checksum {
    /// Decodes the checksum of an object with `parts` parts. `key` is the object's key, if it is encrypted. Returns
    /// `None` for a checksum that is damaged, unknown, or made for other parts.
    pub(crate) fn decode(stored: &[u8], key: Option<Key>, parts: usize) -> Option<Self> {
        let opened = match key {
            Some(key) => key.derive(&[b"object-checksum"]).open_short_dare(stored).ok()?,
            None => stored.to_vec(),
        };
        let mut rest = opened.as_slice();
        let flags = varint(&mut rest)?;
        let (algorithm, _, length) = ALGORITHMS.into_iter().find(|(_, flag, _)| flags & flag != 0)?;
        let value = rest.split_off(..length)?.to_vec();
        let mut checksum = Self { algorithm, value, is_composite: false, parts: Vec::new() };
        if flags & IS_MULTIPART == 0 {
            return Some(checksum);
        }
        checksum.is_composite = flags & IS_FULL_OBJECT == 0 && algorithm != ChecksumAlgorithm::Crc64Nvme;
        if varint(&mut rest)? != parts as u64 {
            return if checksum.is_composite { None } else { Some(checksum) };
        }
        if flags & HAS_PARTS != 0 {
            checksum.parts = rest.get(..parts * length)?.chunks(length).map(<[u8]>::to_vec).collect();
        }
        Some(checksum)
    }
}
