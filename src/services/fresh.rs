//! Random ids and keys, and the time: the only place in the services that reads the random number generator and the
//! system clock.

use std::time::{SystemTime, UNIX_EPOCH};

use onggi_cluster::id::UploadId;

pub(super) use onggi_formats::aws_id::iam_id;
pub use onggi_formats::key_pair::KeyPair;

/// Returns a random number that makes version ids unique. It is part of the command, because `apply` must be
/// deterministic.
pub(super) fn random() -> u64 {
    rand::random()
}

pub(super) fn fill(bytes: &mut [u8]) {
    rand::fill(bytes);
}

/// Returns the wall clock in milliseconds, for dates that are only displayed. Expiry uses `MetadataAccess::latest_time`
/// or `earliest_ms`.
pub(super) fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Returns the date in UTC, like `2026-11-22`.
pub(super) fn date() -> String {
    let date = time::OffsetDateTime::now_utc().date();
    format!("{:04}-{:02}-{:02}", date.year(), u8::from(date.month()), date.day())
}

pub(super) fn upload_id() -> UploadId {
    let mut bytes = [0; 16];
    bytes[..6].copy_from_slice(&unix_ms().to_be_bytes()[2..]);
    rand::fill(&mut bytes[6..]);
    UploadId(bytes)
}
