//! Access keys with their secrets: which ones are valid, and how new ones are generated.

use std::fmt;
use std::sync::Arc;

use rand::RngExt as _;

use crate::minio_identity::is_text;

pub(crate) const UPPER: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// An access key and its secret, in the form of Amazon's: 20 and 40 characters.
#[derive(Clone, Debug)]
pub struct KeyPair {
    pub access_key: String,
    pub secret: Secret,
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

    /// Validates a key by MinIO's rules, which allow spaces and any script. The error calls the two parts by `names`.
    pub fn validated_as_minio(access_key: String, secret: String, names: [&str; 2]) -> Result<Self, String> {
        if !(8..=256).contains(&secret.len()) || !is_text(&secret) {
            return Err(format!(
                "{} must have at least 8 characters, at most 256 bytes, and no control characters",
                names[1]
            ));
        }
        if !(3..=255).contains(&access_key.len()) || !is_text(&access_key) || access_key.trim() != access_key {
            return Err(format!(
                "{} must have 3 to 255 bytes, no control characters, and no space at either end",
                names[0]
            ));
        }
        Ok(Self { access_key, secret: Secret::new(secret) })
    }

    pub fn generate() -> Self {
        const MIXED: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        Self { access_key: format!("OG{}", random_text(UPPER, 18)), secret: Secret::new(random_text(MIXED, 40)) }
    }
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

/// A secret string, which `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    pub fn new(secret: impl Into<Arc<str>>) -> Self {
        Self(secret.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

pub(crate) fn random_text(alphabet: &[u8], length: usize) -> String {
    let mut rng = rand::rng();
    (0..length).map(|_| char::from(alphabet[rng.random_range(0..alphabet.len())])).collect()
}
