//! Requests and responses between the hosts of a list. They use the S3 port, which may speak plain HTTP, so they are
//! encrypted.
//!
//! A message is a nonce followed by JSON encrypted with AES-256-GCM, in hex. The key is derived from the root
//! credentials.
//!
//! Invariant: a request can be decrypted only by the host that it was meant for, and a response only for its own
//! request.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use http::{HeaderMap, Request, StatusCode};
use onggi_outbound::JsonClient;
use onggi_s3::reply::{self, Reply};
use onggi_services::KeyPair;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hmac, pbkdf2};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use crate::admin::json_reply;
use crate::hosts::PATH;
use crate::takeover::host_list::TakeoverStatus;
use crate::takeover::remote_files::{FileRequest, FileResponse};

/// The header that carries the request, so that a host can answer before it is able to read bodies.
const HEADER: &str = "x-onggi-question";
const ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(599_999);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Serialize, Deserialize)]
pub enum Question {
    State,
    Takeover,
    /// Asks about one of MinIO's files or folders.
    File {
        path: PathBuf,
        #[serde(rename = "wish")]
        request: FileRequest,
    },
    /// Asks for a join token. `earlier` is the id of the token of an interrupted join.
    Invite {
        earlier: Option<String>,
    },
}

#[derive(Serialize, Deserialize)]
pub enum Answer {
    /// The host has no cluster, and expects the host `first` to found one.
    New {
        first: String,
        #[serde(default)]
        has_takeover: bool,
    },
    Member,
    Takeover(Box<TakeoverStatus>),
    File(FileResponse),
    /// An invitation to join. It has no token if the earlier token has already admitted the host.
    Invited {
        peer: String,
        token: Option<String>,
        is_formed: bool,
        #[serde(default)]
        has_takeover: bool,
    },
}

pub struct Channel {
    key: LessSafeKey,
    /// A value that changes with the credentials, and does not reveal the key.
    pub fingerprint: String,
}

impl Channel {
    pub fn new(root: &KeyPair) -> Result<Self> {
        let salt = format!("onggi list of hosts v1 {}", root.access_key);
        let mut stretched = [0; 32];
        let secret = root.secret.expose().as_bytes();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, salt.as_bytes(), secret, &mut stretched);
        let derive = |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &stretched), purpose.as_bytes());
        let key = UnboundKey::new(&AES_256_GCM, derive("key").as_ref()).ok().context("derive the key of the hosts")?;
        Ok(Self { key: LessSafeKey::new(key), fingerprint: hex::encode(derive("fingerprint")) })
    }

    /// Sends a request to the host at `origin`. The error names the host and says why there is no answer.
    pub async fn ask(&self, client: &JsonClient, origin: &str, question: Question) -> Result<Answer, String> {
        let id = hex::encode(rand::random::<[u8; 16]>());
        let sealed = self.seal(&format!("to {origin}"), &(&id, question)).unwrap_or_default();
        let call = client.call(Request::get(format!("{origin}{PATH}")).header(HEADER, sealed), String::new());
        match timeout(ANSWER_TIME_MAX, call).await.map_err(|_| format!("{origin} does not answer"))?? {
            (StatusCode::OK, body) => {
                let answer = body.as_str().and_then(|sealed| self.unseal(&format!("answer {id}"), sealed));
                answer.ok_or_else(|| format!("{origin} is not a machine of this cluster"))
            }
            (StatusCode::FORBIDDEN, _) => Err(format!("{origin} has other root credentials, or another list of hosts")),
            (status, _) => Err(format!("{origin} answers {status}")),
        }
    }

    /// Decrypts a request that is addressed to the host `own_origin`, and returns its id and its content.
    pub fn open(&self, own_origin: &str, headers: &HeaderMap) -> Option<(String, Question)> {
        self.unseal(&format!("to {own_origin}"), headers.get(HEADER)?.to_str().ok()?)
    }

    pub fn reply(&self, id: &str, answer: &Answer) -> Reply {
        match self.seal(&format!("answer {id}"), answer) {
            Some(sealed) => json_reply(&json!(sealed)),
            None => reply::empty(StatusCode::INTERNAL_SERVER_ERROR),
        }
    }

    fn seal(&self, context: &str, message: &impl Serialize) -> Option<String> {
        let nonce = rand::random::<[u8; NONCE_LEN]>();
        let mut text = serde_json::to_vec(message).ok()?;
        let unique = Nonce::assume_unique_for_key(nonce);
        self.key.seal_in_place_append_tag(unique, Aad::from(context.as_bytes()), &mut text).ok()?;
        Some(hex::encode([nonce.as_slice(), text.as_slice()].concat()))
    }

    fn unseal<T: DeserializeOwned>(&self, context: &str, sealed: &str) -> Option<T> {
        let mut sealed = hex::decode(sealed).ok()?;
        let (nonce, text) = sealed.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        serde_json::from_slice(self.key.open_in_place(nonce, Aad::from(context.as_bytes()), text).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::{KeyPair, Secret};

    use super::Channel;

    #[test]
    fn a_message_opens_only_with_the_password_and_in_its_context() {
        let channel = |secret: &str| Channel::new(&KeyPair { access_key: "root".into(), secret: Secret::new(secret) });
        let ours = channel("a-password").unwrap();
        let theirs = channel("another-one").unwrap();
        let sealed = ours.seal("answer 1", &"a token").unwrap();
        assert!(!sealed.contains(&hex::encode("a token")));
        assert_eq!(ours.unseal::<String>("answer 1", &sealed).unwrap(), "a token");
        assert_eq!(ours.unseal::<String>("answer 2", &sealed), None);
        assert_eq!(theirs.unseal::<String>("answer 1", &sealed), None);
        assert_eq!(ours.unseal::<String>("answer 1", "00"), None);
        assert_ne!(ours.fingerprint, theirs.fingerprint);
    }
}
