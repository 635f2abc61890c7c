//! Encryption of bodies: AES-256 in counter mode, with a key of its own for each blob, which is derived from the cluster's
//! master key or the client's key, and the blob's id (docs/s3/encryption.md).
//! Does not own: which bodies are encrypted (the caller, `EncryptionOptions`), authenticity: checksums find accidents, not
//! forgeries.
//! Invariant: the key of a blob is used for one body only, because no other body ever gets the id. Encrypted bytes are as
//! long as the plain ones, so chunks, shards, ranges and quotas do not know the difference.

use std::fmt;

use aes::Aes256;
use bytes::{Bytes, BytesMut};
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use hmac::{Hmac, KeyInit, Mac};
use onggi_storage_engine::format::Level;
use sha2::Sha256;

use crate::format_level::FormatLevel;
use crate::id::BlobId;
use crate::metadata::object::CustomerKeyCheck;

/// Older releases would take the id of an encrypted blob for that of a plain one from the future.
const LEVEL: Level = Level(2);

#[derive(Clone, Debug)]
pub struct EncryptionOptions {
    pub key: DataKey,
    /// Encrypts every new body, not only those whose writer asks for it.
    pub is_for_all: bool,
}

/// The key from which those of blobs are derived. Never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct DataKey([u8; 32]);

impl DataKey {
    pub fn derive(master_key: &[u8; 32]) -> Self {
        Self(mac(master_key, b"onggi object data v1"))
    }

    /// Returns the key for bodies that the client encrypts with a key of its own (SSE-C).
    pub fn of_customer(key: &[u8; 32]) -> Self {
        Self(mac(key, b"onggi customer data v1"))
    }

    /// Returns what is stored to recognize the key. Its mac has nothing in common with the keys of blobs, because their ids
    /// are shorter than this message.
    pub fn check_with(&self, salt: [u8; 16]) -> CustomerKeyCheck {
        CustomerKeyCheck { salt, mac: mac(&self.0, &[&b"onggi key check"[..], &salt].concat()) }
    }

    pub fn matches(&self, check: &CustomerKeyCheck) -> bool {
        self.check_with(check.salt) == *check
    }

    pub(super) fn cipher(&self, blob: BlobId) -> BlobCipher {
        let key = mac(&self.0, blob.whole().as_bytes());
        BlobCipher(Ctr128BE::new(&key.into(), &[0; 16].into()))
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(…)")
    }
}

#[expect(clippy::expect_used, reason = "HMAC takes keys of any length: RFC 2104 §2")]
fn mac(key: &[u8; 32], message: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().into()
}

/// The encryption settings of a node's data path.
#[derive(Clone, Debug)]
pub struct Encryption {
    pub options: EncryptionOptions,
    pub level: FormatLevel,
}

impl Encryption {
    /// Returns whether a new body is encrypted.
    pub fn applies(&self, is_asked: bool) -> bool {
        (is_asked || self.options.is_for_all) && self.level.now() >= LEVEL
    }
}

/// Encrypts and decrypts the body of one blob.
pub struct BlobCipher(Ctr128BE<Aes256>);

impl BlobCipher {
    /// Encrypts or decrypts `bytes`, which begin at `offset` in the body.
    pub fn apply(&mut self, offset: u64, bytes: Bytes) -> Bytes {
        let mut buffer = bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        self.0.seek(offset);
        self.0.apply_keystream(&mut buffer);
        buffer.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerKey;

    fn cipher(random: u64) -> BlobCipher {
        DataKey::derive(&[7; 32]).cipher(BlobId::new(OwnerKey(1), 1, random).encrypted())
    }

    #[test]
    fn any_range_is_decrypted_alone() {
        let plain: Vec<u8> = (0..1000_u32).map(|at| (at * 31) as u8).collect();
        let sealed = cipher(5).apply(0, Bytes::from(plain.clone()));
        assert_ne!(sealed, plain);
        for (from, to) in [(0, 1000), (1, 2), (15, 17), (16, 32), (333, 1000)] {
            let opened = cipher(5).apply(from as u64, sealed.slice(from..to));
            assert_eq!(opened, plain[from..to], "{from}..{to}");
        }
        assert_ne!(cipher(6).apply(0, sealed), plain, "another blob has another key");
    }

    /// Fixed, because stored objects depend on it.
    #[test]
    fn a_known_body() {
        let sealed = cipher(5).apply(0, Bytes::from_static(b"kimchi jar"));
        expect_test::expect!["add18dbc4b0d6726a59e"].assert_eq(&hex::encode(sealed));
        let customer = DataKey::of_customer(&[7; 32]);
        let blob = BlobId::new(OwnerKey(1), 1, 5).encrypted();
        let sealed = customer.cipher(blob).apply(0, Bytes::from_static(b"kimchi jar"));
        expect_test::expect!["6030c9a730abcc4156f9"].assert_eq(&hex::encode(sealed));
        let check = customer.check_with([1; 16]);
        expect_test::expect!["cf082c6d1aeac8a977231026e6b864ec44e0b035c74bbd72617d6d710ac15498"]
            .assert_eq(&hex::encode(check.mac));
        assert!(customer.matches(&check) && !DataKey::of_customer(&[8; 32]).matches(&check));
    }

    #[test]
    fn a_shard_has_the_key_of_its_blob() {
        let key = DataKey::derive(&[7; 32]);
        let blob = BlobId::in_volume(OwnerKey(1), 1, crate::id::VolumeId(3), 9).encrypted();
        let seal = |blob| key.cipher(blob).apply(0, Bytes::from_static(b"kimchi"));
        assert_eq!(seal(blob), seal(blob.shard(3)));
        assert!(blob.shard(3).is_encrypted() && blob.created_ms() == 1);
    }
}
