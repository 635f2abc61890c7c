//! Bodies of the admin API that carry secrets are encrypted with the caller's secret key.
//! Format: salt (32 bytes), algorithm (1), nonce (8), then pieces of 16 KiB, each with its tag. A piece's nonce ends in its
//! number. Its associated data is a flag for the last piece, and the tag of an empty piece number 0.

use std::num::NonZeroU32;

use argon2::{Algorithm, Argon2, Params, Version};
use onggi_services::Secret;
use onggi_storage_engine::env::spawn_blocking;
use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2;
use tokio::sync::Semaphore;

const PIECE_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
const HEAD_BYTES: usize = 41;

const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;

/// Deriving a key takes 64 MiB.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

pub async fn seal(secret: &Secret, text: Vec<u8>) -> Option<Vec<u8>> {
    let mut head: [u8; HEAD_BYTES] = rand::random();
    head[32] = ARGON2_AES;
    let stream = Stream::derive(secret, head).await?;
    let (mut sealed, last) = (head.to_vec(), text.len().saturating_sub(1) / PIECE_BYTES);
    for at in 0..=last {
        let mut piece = text[at * PIECE_BYTES..text.len().min((at + 1) * PIECE_BYTES)].to_vec();
        let (nonce, data) = stream.piece(at, last)?;
        stream.key.seal_in_place_append_tag(nonce, data, &mut piece).ok()?;
        sealed.extend(piece);
    }
    Some(sealed)
}

/// Returns `None` if it was sealed with another secret, changed or cut short.
pub async fn open(secret: &Secret, sealed: &[u8]) -> Option<Vec<u8>> {
    let (head, rest) = sealed.split_first_chunk()?;
    let stream = Stream::derive(secret, *head).await?;
    let pieces = rest.chunks(PIECE_BYTES + TAG_BYTES);
    let (mut text, last) = (Vec::new(), pieces.len().checked_sub(1)?);
    for (at, piece) in pieces.enumerate() {
        let (nonce, data) = stream.piece(at, last)?;
        text.extend_from_slice(stream.key.open_in_place(nonce, data, &mut piece.to_vec()).ok()?);
    }
    Some(text)
}

struct Stream {
    key: LessSafeKey,
    head: [u8; HEAD_BYTES],
}

impl Stream {
    async fn derive(secret: &Secret, head: [u8; HEAD_BYTES]) -> Option<Self> {
        let (secret, permit) = (secret.clone(), ONE_AT_A_TIME.acquire().await.ok()?);
        let derive = move || {
            let (_permit, secret, salt, mut key) = (permit, secret.expose().as_bytes(), &head[..32], [0; 32]);
            match head[32] {
                ARGON2_AES | ARGON2_CHACHA => {
                    let argon2 =
                        Argon2::new(Algorithm::Argon2id, Version::V0x13, Params::new(64 << 10, 1, 4, None).ok()?);
                    argon2.hash_password_into(secret, salt, &mut key).ok()?;
                }
                PBKDF2_AES => {
                    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, NonZeroU32::new(8192)?, salt, secret, &mut key)
                }
                _ => return None,
            }
            let cipher = if head[32] == ARGON2_CHACHA { &CHACHA20_POLY1305 } else { &AES_256_GCM };
            Some(Self { key: LessSafeKey::new(UnboundKey::new(cipher, &key).ok()?), head })
        };
        spawn_blocking(derive).await.ok()?
    }

    fn nonce(&self, number: usize) -> Option<Nonce> {
        let number = u32::try_from(number).ok()?.to_le_bytes();
        Nonce::try_assume_unique_for_key(&[&self.head[33..], &number].concat()).ok()
    }

    fn piece(&self, at: usize, last: usize) -> Option<(Nonce, Aad<Vec<u8>>)> {
        let first = self.key.seal_in_place_separate_tag(self.nonce(0)?, Aad::empty(), &mut []).ok()?;
        let flag = if at == last { [0x80] } else { [0] };
        Some((self.nonce(at + 1)?, Aad::from([&flag, first.as_ref()].concat())))
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::Secret;

    use super::{PIECE_BYTES, TAG_BYTES, open, seal};

    #[tokio::test]
    async fn only_the_whole_body_opens_and_only_with_its_secret() {
        let (secret, text) = (Secret::new("a-password"), vec![7; 2 * PIECE_BYTES]);
        let sealed = seal(&secret, text.clone()).await.unwrap();
        assert_eq!(open(&secret, &sealed).await, Some(text));
        assert_eq!(open(&secret, &sealed[..sealed.len() - PIECE_BYTES - TAG_BYTES]).await, None);
        assert_eq!(open(&Secret::new("another"), &sealed).await, None);
        assert_eq!(open(&secret, b"short").await, None);
    }
}
