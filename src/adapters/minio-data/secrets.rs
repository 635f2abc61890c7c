//! MinIO's root credentials and its built-in KMS key, and the decryption of the keys and files that MinIO encrypted
//! with them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::cipher::{Cipher, Key};
use crate::disks::SYSTEM;

const DEFAULT_ROOT: &str = "minioadmin";

/// The secrets that MinIO was started with.
#[derive(Clone)]
pub struct Secrets {
    root_user: String,
    root_password: String,
    kms_key: Option<(String, Key)>,
}

impl Default for Secrets {
    fn default() -> Self {
        Self { root_user: DEFAULT_ROOT.into(), root_password: DEFAULT_ROOT.into(), kms_key: None }
    }
}

impl Secrets {
    /// Collects the secrets. `kms_key` has the form `NAME:BASE64`, as in `MINIO_KMS_SECRET_KEY`.
    pub fn new(root_user: &str, root_password: &str, kms_key: Option<&str>) -> Result<Self> {
        let parse = |text: &str| {
            let parsed = text.split_once(':').and_then(|(name, key)| Some((name, STANDARD.decode(key).ok()?)));
            let parsed = parsed.and_then(|(name, key)| Some((name.to_owned(), Key::from_bytes(&key).ok()?)));
            parsed.context("MINIO_KMS_SECRET_KEY must be a name, a colon, and 32 bytes in Base64")
        };
        let kms_key = kms_key.map(parse).transpose()?;
        Ok(Self { root_user: root_user.to_owned(), root_password: root_password.to_owned(), kms_key })
    }

    pub fn root_user(&self) -> &str {
        &self.root_user
    }

    pub fn kms_key_name(&self) -> Option<&str> {
        self.kms_key.as_ref().map(|(name, _)| name.as_str())
    }

    /// Decrypts a data key that the KMS key `name` has encrypted for a context.
    pub(crate) fn unseal(&self, name: &str, sealed: &[u8], context: &BTreeMap<String, String>) -> Result<Key> {
        let Some((_, master)) = self.kms_key.as_ref().filter(|(key_name, _)| key_name == name) else {
            bail!("it is encrypted with the KMS key `{name}`: set MINIO_KMS_SECRET_KEY, or import it over S3");
        };
        // Until 2024, the pieces were in JSON, and the cipher depended on the processor.
        let (cipher, bytes, iv, nonce) = match serde_json::from_slice::<Value>(sealed) {
            Ok(json) => {
                let cipher = if json["aead"] == "ChaCha20Poly1305" { Cipher::ChaCha } else { Cipher::Aes };
                (cipher, base64_in(&json["bytes"])?, base64_in(&json["iv"])?, base64_in(&json["nonce"])?)
            }
            Err(_) => {
                let (bytes, random) = sealed.split_last_chunk::<28>().context("its sealed key is too short")?;
                (Cipher::Aes, bytes.to_vec(), random[..16].to_vec(), random[16..].to_vec())
            }
        };
        let iv: [u8; 16] = iv.try_into().ok().context("its sealed key is damaged")?;
        let key = match cipher {
            Cipher::Aes => master.derive(&[&iv]),
            Cipher::ChaCha => Key(chacha20::hchacha::<chacha20::R20>(&master.0.into(), &iv.into()).into()),
        };
        let opened = key.open(cipher, &nonce, to_go_json(context)?.as_bytes(), bytes);
        Key::from_bytes(&opened.context("MINIO_KMS_SECRET_KEY does not open it")?)
    }

    pub(crate) fn lacks_key_for(&self, file: &[u8]) -> bool {
        self.kms_key.is_none() && kms_envelope(file).is_some()
    }

    /// Returns the JSON in one of MinIO's own files, however it is encrypted. Errors never quote the content.
    pub(crate) fn open_json(&self, path: &str, file: &[u8]) -> Result<Value> {
        if let Ok(json) = serde_json::from_slice(file) {
            return Ok(json);
        }
        let opened = match kms_envelope(file) {
            Some((envelope, sealed)) => {
                let context = BTreeMap::from([(SYSTEM.to_owned(), format!("{SYSTEM}/{path}"))]);
                let name = envelope["keyid"].as_str().unwrap_or("");
                let data_key = base64_in(&envelope["kmskey"])?;
                // Releases differ in whether the path includes the folder.
                let key = self.unseal(name, &data_key, &BTreeMap::from([(SYSTEM.to_owned(), path.to_owned())]));
                let key = key.or_else(|_| self.unseal(name, &data_key, &context))?;
                let cipher = if envelope["algorithm"] == "AES-256-GCM" { Cipher::Aes } else { Cipher::ChaCha };
                key.open_sio(cipher, &base64_in(&envelope["nonce"])?, sealed)?
            }
            // Until 2021, MinIO encrypted its files with the root credentials.
            None => crate::sealed::open(&format!("{}:{}", self.root_user, self.root_password), file)
                .context("MINIO_ROOT_USER and MINIO_ROOT_PASSWORD do not open it")?,
        };
        serde_json::from_slice(&opened).map_err(|_| anyhow!("it is no JSON"))
    }
}

/// Splits a KMS-encrypted file into its envelope and its stream. The file has a version, the length of a JSON object
/// with the data key, that object, and the stream.
fn kms_envelope(file: &[u8]) -> Option<(Value, &[u8])> {
    let (length, rest) = file.strip_prefix(&[1])?.split_first_chunk()?;
    let (envelope, sealed) = rest.split_at_checked(u32::from_le_bytes(*length).try_into().ok()?)?;
    Some((serde_json::from_slice(envelope).ok()?, sealed))
}

fn base64_in(value: &Value) -> Result<Vec<u8>> {
    value.as_str().and_then(|text| STANDARD.decode(text).ok()).context("its sealed key is damaged")
}

/// Serializes the context as Go's JSON encoder does. The context is authenticated as text, so every escape must be the
/// same as MinIO's.
fn to_go_json(context: &BTreeMap<String, String>) -> Result<String> {
    let json = serde_json::to_string(context)?;
    let mut text = String::new();
    let mut characters = json.chars();
    while let Some(character) = characters.next() {
        match character {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => text += &format!("\\u{:04x}", u32::from(character)),
            '\\' => match characters.next() {
                Some('b') => text += "\\u0008",
                Some('f') => text += "\\u000c",
                escaped => text.extend(['\\'].into_iter().chain(escaped)),
            },
            _ => text.push(character),
        }
    }
    Ok(text)
}
