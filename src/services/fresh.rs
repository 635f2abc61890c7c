//! Random ids and keys, and the time: the only place in the services that reads the random number generator and the
//! system clock.

use std::time::{SystemTime, UNIX_EPOCH};

use onggi_cluster::id::UploadId;
use rand::RngExt as _;

use crate::access::principal::Secret;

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

/// An access key and its secret, in the form of Amazon's: 20 and 40 characters.
#[derive(Clone, Debug)]
pub struct KeyPair {
    pub access_key: String,
    pub secret: Secret,
}

#[derive(Clone, Copy, Debug)]
pub enum KeyPart {
    AccessKey,
    Secret,
}

impl KeyPart {
    /// Returns the message for an invalid part. `access_key` and `secret` are the names by which the message refers to
    /// the two parts.
    pub fn problem(self, access_key: &str, secret: &str) -> String {
        match self {
            Self::AccessKey => format!("{access_key} must have 3 to 128 letters, digits or -_.+=@"),
            Self::Secret => format!("{secret} must have 8 to 128 printable ASCII characters without spaces"),
        }
    }
}

const UPPER: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// Returns a random id for an IAM identity, in the form that AWS uses.
pub(super) fn iam_id(prefix: &str) -> String {
    format!("{prefix}{}", random_text(UPPER, 17))
}

impl KeyPair {
    /// Validates a key that an operator has chosen. The error says which part is invalid.
    pub fn validated(access_key: String, secret: String) -> Result<Self, KeyPart> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.+=@".contains(c);
        if !(3..=128).contains(&access_key.len()) || !access_key.chars().all(is_allowed) {
            return Err(KeyPart::AccessKey);
        }
        if !(8..=128).contains(&secret.len()) || !secret.chars().all(|c| c.is_ascii_graphic()) {
            return Err(KeyPart::Secret);
        }
        Ok(Self { access_key, secret: Secret::new(secret) })
    }

    pub fn generate() -> Self {
        const MIXED: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        Self { access_key: format!("OG{}", random_text(UPPER, 18)), secret: Secret::new(random_text(MIXED, 40)) }
    }
}

fn random_text(alphabet: &[u8], length: usize) -> String {
    let mut rng = rand::rng();
    (0..length).map(|_| char::from(alphabet[rng.random_range(0..alphabet.len())])).collect()
}
