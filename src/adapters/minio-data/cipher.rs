//! MinIO's two formats of encrypted streams: DARE 2.0 for objects and their keys, and `sio` for its own files.

use anyhow::{Context, Result, anyhow, ensure};
use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

/// The name of the way in which an object's key is encrypted.
pub const SEALING: &str = "DAREv2-HMAC-SHA256";
const TAG_BYTES: usize = 16;
const DARE_HEADER_BYTES: usize = 16;
/// The payload of each package but the last.
pub const DARE_PAYLOAD_BYTES: u64 = 64 << 10;
pub const DARE_PACKAGE_BYTES: u64 = DARE_PAYLOAD_BYTES + (DARE_HEADER_BYTES + TAG_BYTES) as u64;
const SIO_PAYLOAD_BYTES: usize = 16 << 10;
/// The flag of the last package of a stream.
const LAST: u8 = 0x80;

#[derive(Clone, Copy, PartialEq)]
pub struct Key(pub [u8; 32]);

#[derive(Clone, Copy)]
pub enum Cipher {
    Aes,
    ChaCha,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Key")
    }
}

impl Key {
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        bytes.try_into().map(Self).map_err(|_| anyhow!("a key does not have 32 bytes"))
    }

    /// Derives a key as the HMAC-SHA256 of the concatenated pieces.
    pub fn derive(self, pieces: &[&[u8]]) -> Self {
        let mut key = [0; 32];
        key.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), &pieces.concat()).as_ref());
        Self(key)
    }

    fn for_cipher(self, cipher: Cipher) -> Result<LessSafeKey> {
        let algorithm = match cipher {
            Cipher::Aes => &AES_256_GCM,
            Cipher::ChaCha => &CHACHA20_POLY1305,
        };
        UnboundKey::new(algorithm, &self.0).map(LessSafeKey::new).map_err(|_| anyhow!("a key does not fit its cipher"))
    }

    pub fn open(self, cipher: Cipher, nonce: &[u8], associated: &[u8], mut sealed: Vec<u8>) -> Result<Vec<u8>> {
        let key = self.for_cipher(cipher)?;
        let wrong = |_| anyhow!("the key is wrong, or the data is damaged");
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(wrong)?;
        let bytes = key.open_in_place(nonce, Aad::from(associated), &mut sealed).map_err(wrong)?.len();
        sealed.truncate(bytes);
        Ok(sealed)
    }

    /// Decrypts the package with this number of a DARE stream. A package consists of the version, the cipher, its
    /// length minus one, the nonce of the stream, the payload and the tag.
    pub fn open_package(self, package: &[u8], number: u64, is_last: bool) -> Result<Vec<u8>> {
        let (header, sealed) =
            package.split_first_chunk::<DARE_HEADER_BYTES>().context("its encrypted data ends too early")?;
        let [version, cipher, low, high, mut nonce @ ..] = *header;
        ensure!(version == 0x20 && cipher <= 1, "its encrypted data has an unknown format");
        let bytes = usize::from(u16::from_le_bytes([low, high])) + 1 + TAG_BYTES;
        ensure!(sealed.len() == bytes && (nonce[0] & LAST != 0) == is_last, "its encrypted data has a wrong length");
        let count = u32::try_from(number)?.to_le_bytes();
        nonce[8..].iter_mut().zip(count).for_each(|(byte, count_byte)| *byte ^= count_byte);
        self.open(if cipher == 0 { Cipher::Aes } else { Cipher::ChaCha }, &nonce, &header[..4], sealed.to_vec())
    }

    /// Decrypts a whole DARE stream.
    pub fn open_short_dare(self, sealed: &[u8]) -> Result<Vec<u8>> {
        let packages = sealed.chunks(DARE_PACKAGE_BYTES as usize);
        let count = packages.len();
        let mut opened = Vec::new();
        for (number, package) in packages.enumerate() {
            opened.extend(self.open_package(package, number as u64, number + 1 == count)?);
        }
        Ok(opened)
    }

    /// Decrypts an object's key with a data key or a client's key. `domain` is the kind of encryption, like `SSE-S3`.
    pub fn open_object_key(self, iv: &[u8], domain: &str, path: &str, sealed: &[u8]) -> Result<Self> {
        let sealing = self.derive(&[iv, domain.as_bytes(), SEALING.as_bytes(), path.as_bytes()]);
        Self::from_bytes(&sealing.open_short_dare(sealed).context("its sealed key")?)
    }

    pub fn open_sio(self, cipher: Cipher, nonce: &[u8], sealed: &[u8]) -> Result<Vec<u8>> {
        ensure!(!sealed.is_empty(), "its encrypted data ends too early");
        let last = (sealed.len() - 1) / (SIO_PAYLOAD_BYTES + TAG_BYTES);
        let mut opened = Vec::new();
        for (index, fragment) in sealed.chunks(SIO_PAYLOAD_BYTES + TAG_BYTES).enumerate() {
            let associated = self.sio_associated(cipher, nonce, index == last)?;
            opened.extend(self.open(cipher, &sio_nonce(nonce, index + 1)?, &associated, fragment.to_vec())?);
        }
        Ok(opened)
    }

    pub fn seal_sio(self, cipher: Cipher, nonce: &[u8], text: &[u8]) -> Result<Vec<u8>> {
        let last = text.len().saturating_sub(1) / SIO_PAYLOAD_BYTES;
        let mut sealed = Vec::new();
        for index in 0..=last {
            let fragment = text[index * SIO_PAYLOAD_BYTES..text.len().min((index + 1) * SIO_PAYLOAD_BYTES)].to_vec();
            let associated = self.sio_associated(cipher, nonce, index == last)?;
            sealed.extend(self.seal(cipher, &sio_nonce(nonce, index + 1)?, &associated, fragment)?);
        }
        Ok(sealed)
    }

    /// Returns the associated data of a fragment: whether it is the last fragment, and the tag of an empty fragment 0.
    fn sio_associated(self, cipher: Cipher, nonce: &[u8], is_last: bool) -> Result<Vec<u8>> {
        let mut associated = vec![if is_last { LAST } else { 0 }];
        associated.extend(self.seal(cipher, &sio_nonce(nonce, 0)?, &[], Vec::new())?);
        Ok(associated)
    }

    fn seal(self, cipher: Cipher, nonce: &[u8], associated: &[u8], mut text: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| anyhow!("its nonce is damaged"))?;
        let sealed = self.for_cipher(cipher)?.seal_in_place_append_tag(nonce, Aad::from(associated), &mut text);
        sealed.map_err(|_| anyhow!("the cipher has failed"))?;
        Ok(text)
    }
}

/// Returns the nonce of a fragment. Fragments with a payload are numbered from 1.
fn sio_nonce(stream_nonce: &[u8], count: usize) -> Result<Vec<u8>> {
    Ok([stream_nonce, u32::try_from(count)?.to_le_bytes().as_slice()].concat())
}

/// Returns the size of the plaintext in a DARE stream of this size.
pub fn dare_payload_bytes(stored_bytes: u64) -> u64 {
    let overhead = (DARE_HEADER_BYTES + TAG_BYTES) as u64;
    stored_bytes.saturating_sub(stored_bytes.div_ceil(DARE_PACKAGE_BYTES) * overhead)
}
