//! The sizes of an encrypted body, which is stored as segments that each end with a tag (docs/s3/encryption.md). The
//! cluster encrypts the segments. A backup copies them as they are, and needs only their sizes.

use crate::id::BlobId;

/// The size of the AES-GCM tag of a segment.
pub const TAG_BYTES: u64 = 16;
/// Plain bytes of each segment but the last. With its tag, a segment fills one block of an extent.
pub const SEGMENT_BYTES: u64 = (64 << 10) - TAG_BYTES;

/// Returns how many bytes are stored for a body of this size. Records have the plain size.
pub fn stored_bytes(blob: BlobId, plain_bytes: u64) -> u64 {
    if blob.is_encrypted() { sealed_bytes(plain_bytes) } else { plain_bytes }
}

/// Returns the size of a body after encryption.
pub fn sealed_bytes(plain_bytes: u64) -> u64 {
    plain_bytes.saturating_add(plain_bytes.div_ceil(SEGMENT_BYTES) * TAG_BYTES)
}
