//! SHA-256 for signatures and payloads, and its hex form.
//!
//! It comes from `ring`, which also has assembly for processors without SHA extensions.

use std::fmt;

use ring::digest::{Context, SHA256, digest};

pub struct Sha256(Context);

impl Sha256 {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub fn finish(self) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(self.0.finish().as_ref());
        hash
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sha256(…)")
    }
}

/// A SHA-256 or an HMAC-SHA256 as lower-case hex, as in requests.
pub struct HexDigest([[u8; 2]; 32]);

impl HexDigest {
    /// Encodes 32 bytes. Unlike the table of `hex`, arithmetic lets the compiler encode many bytes at once.
    pub fn new(hash: &[u8]) -> Self {
        let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
        let mut pairs = [[0; 2]; 32];
        for (pair, byte) in pairs.iter_mut().zip(&hash[..32]) {
            *pair = [digit(*byte >> 4), digit(*byte & 0xf)];
        }
        Self(pairs)
    }

    pub fn sha256(bytes: &[u8]) -> Self {
        Self::new(digest(&SHA256, bytes).as_ref())
    }

    #[expect(clippy::expect_used, reason = "hex digits are ASCII")]
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.0.as_flattened()).expect("hex digits are ASCII")
    }
}

#[cfg(test)]
mod tests {
    use crate::auth::sha256::HexDigest;

    #[test]
    fn every_byte_is_encoded_as_lower_case_hex() {
        let bytes: Vec<u8> = (0..=u8::MAX).collect();
        for hash in bytes.windows(32) {
            assert_eq!(HexDigest::new(hash).as_str(), hex::encode(hash));
        }
    }
}
