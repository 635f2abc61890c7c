//! Seals and opens the secrets in records with the master key and XChaCha20-Poly1305. A secret is bound to the name of
//! what it belongs to (an access key ID, the cluster's authority), so that it does not open if it was moved to another
//! record. The caller provides the master key, from a file or the environment.
//! Invariant: neither the master key nor a secret is ever printed.

use std::fmt;

use bytes::Bytes;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

use crate::error::{Error, ErrorKind, Result};
use crate::field::Field;
use crate::master_keys::{KeyBytes, MasterKeys};

const VERSION: u8 = 1;
const NONCE_BYTES: usize = 24;

/// 256 bits.
pub const MASTER_KEY_BYTES: usize = 32;

/// The key that seals all secrets of a cluster. It is the same on all of its nodes, and never printed.
#[derive(Clone, PartialEq, Eq, Field)]
pub struct MasterKey(pub [u8; MASTER_KEY_BYTES]);

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterKey(…)")
    }
}

pub struct SecretBox {
    keys: MasterKeys,
}

impl SecretBox {
    pub fn new(keys: impl Into<MasterKeys>) -> Self {
        Self { keys: keys.into() }
    }

    /// Returns `version ‖ nonce ‖ ciphertext and tag`. The nonce is random, and with 192 bits it never repeats.
    pub fn seal(&self, name: &str, secret: &[u8]) -> Result<Bytes> {
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let payload = Payload { msg: secret, aad: name.as_bytes() };
        let sealed = XChaCha20Poly1305::new(&self.keys.current().into())
            .encrypt(&XNonce::from(nonce), payload)
            .map_err(|_| Error::new(ErrorKind::Internal, "seal a secret"))?;
        Ok([&[VERSION][..], &nonce, &sealed].concat().into())
    }

    /// Fails with `Corrupt` if the bytes were changed, belong to another name, or were sealed with another master key.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>> {
        let cannot_open = || Error::new(ErrorKind::Corrupt, "open a sealed secret: is the master key correct?");
        let (version, rest) = sealed.split_first().ok_or_else(cannot_open)?;
        let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_BYTES>().ok_or_else(cannot_open)?;
        if *version != VERSION {
            return Err(cannot_open());
        }
        let open = |key: KeyBytes| {
            let payload = Payload { msg: ciphertext, aad: name.as_bytes() };
            XChaCha20Poly1305::new(&key.into()).decrypt(&XNonce::from(*nonce), payload).ok()
        };
        self.keys.all().into_iter().find_map(open).ok_or_else(cannot_open)
    }
}

impl fmt::Debug for SecretBox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretBox(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opens_what_it_sealed_and_nothing_else() {
        let secret_box = SecretBox::new(&[7; MASTER_KEY_BYTES]);
        let sealed = secret_box.seal("AKEY", b"a secret").unwrap();
        assert_eq!(secret_box.open("AKEY", &sealed).unwrap(), b"a secret");

        let refused = |secret_box: &SecretBox, access_key: &str, sealed: &[u8]| {
            assert_eq!(secret_box.open(access_key, sealed).unwrap_err().kind(), ErrorKind::Corrupt);
        };
        refused(&secret_box, "OTHER", &sealed);
        refused(&SecretBox::new(&[8; MASTER_KEY_BYTES]), "AKEY", &sealed);
        for position in 0..sealed.len() {
            let mut changed = sealed.to_vec();
            changed[position] ^= 1;
            refused(&secret_box, "AKEY", &changed);
            refused(&secret_box, "AKEY", &sealed[..position]);
        }
    }

    #[test]
    fn the_same_secret_is_sealed_differently_each_time() {
        let secret_box = SecretBox::new(&[7; MASTER_KEY_BYTES]);
        let one = secret_box.seal("AKEY", b"a secret").unwrap();
        let two = secret_box.seal("AKEY", b"a secret").unwrap();
        assert_ne!(one, two);
        assert!(!one.windows(8).any(|window| window == b"a secret"));
    }

    #[test]
    fn nothing_secret_is_printed() {
        assert_eq!(format!("{:?}", SecretBox::new(&[7; MASTER_KEY_BYTES])), "SecretBox(…)");
        assert_eq!(format!("{:?}", MasterKey([7; MASTER_KEY_BYTES])), "MasterKey(…)");
    }
}
