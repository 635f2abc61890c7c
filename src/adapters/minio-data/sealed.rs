//! Data that is encrypted with a password: the bodies of MinIO's admin API, and until 2021 its own files.
//!
//! The format is a salt (32 bytes), the algorithm (1 byte), a nonce (8 bytes), and then a `sio` stream. Deriving the
//! key takes 64 MiB.

use std::num::NonZeroU32;

use anyhow::{Context, Result, anyhow, bail};
use argon2::{Algorithm, Argon2, Params, Version};
use ring::pbkdf2;

use crate::cipher::{Cipher, Key};

const HEAD_BYTES: usize = 41;
const SALT_BYTES: usize = 32;

const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(8191);

/// Encrypts `text`. `random` provides the salt and the nonce.
pub fn seal(password: &str, random: [u8; HEAD_BYTES], text: &[u8]) -> Result<Vec<u8>> {
    let mut head = random;
    head[SALT_BYTES] = ARGON2_AES;
    let (key, cipher) = derive(password, &head)?;
    let mut sealed = head.to_vec();
    sealed.extend(key.seal_sio(cipher, &head[SALT_BYTES + 1..], text)?);
    Ok(sealed)
}

/// Decrypts data. Fails if it was encrypted with another password, changed or truncated.
pub fn open(password: &str, sealed: &[u8]) -> Result<Vec<u8>> {
    let (head, stream) = sealed.split_first_chunk::<HEAD_BYTES>().context("it is too short")?;
    let (key, cipher) = derive(password, head)?;
    key.open_sio(cipher, &head[SALT_BYTES + 1..], stream)
}

fn derive(password: &str, head: &[u8; HEAD_BYTES]) -> Result<(Key, Cipher)> {
    let password = password.as_bytes();
    let salt = &head[..SALT_BYTES];
    let mut key = Key([0; 32]);
    match head[SALT_BYTES] {
        ARGON2_AES | ARGON2_CHACHA => {
            let argon2 = |costs| Argon2::new(Algorithm::Argon2id, Version::V0x13, costs);
            Params::new(64 << 10, 1, 4, None)
                .and_then(|costs| argon2(costs).hash_password_into(password, salt, &mut key.0))
                .map_err(|error| anyhow!("cannot derive a key: {error}"))?;
        }
        PBKDF2_AES => pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, PBKDF2_ROUNDS, salt, password, &mut key.0),
        _ => bail!("its format is unknown"),
    }
    Ok((key, if head[SALT_BYTES] == ARGON2_CHACHA { Cipher::ChaCha } else { Cipher::Aes }))
}

#[cfg(test)]
mod tests {
    use super::{HEAD_BYTES, open, seal};

    #[test]
    fn only_the_whole_text_opens_and_only_with_its_password() {
        let text = vec![7; 32 << 10];
        let sealed = seal("a-password", [9; HEAD_BYTES], &text).unwrap();
        assert_eq!(open("a-password", &sealed).unwrap(), text);
        for kept in [HEAD_BYTES + (sealed.len() - HEAD_BYTES) / 2, HEAD_BYTES, 5] {
            assert!(open("a-password", &sealed[..kept]).is_err(), "{kept}");
        }
        assert!(open("another", &sealed).is_err());
    }
}
