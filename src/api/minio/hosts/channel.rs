//! Requests and responses between the hosts of a list. They use the S3 port, which may speak plain HTTP, so they are
//! encrypted.
//!
//! A message is a nonce followed by JSON encrypted with AES-256-GCM, in hex. The key is derived from the root
//! credentials. A response with the bytes of a file or a scan has neither JSON nor hex: it is a zero, the nonce, and the
//! encrypted bytes.
//!
//! Invariant: a request can be decrypted only by the host that it was meant for, and a response only for its own
//! request.

use std::num::NonZeroU32;
use std::time::Duration;

use anyhow::{Context, Result};
use http::{HeaderMap, Request, StatusCode};
use onggi_outbound::JsonClient;
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_services::KeyPair;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::{hmac, pbkdf2};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;

use crate::admin::json_reply;
use crate::hosts::PATH;
use crate::operator::ServiceAction;
use crate::operator::store::Entries;
use crate::takeover::host_list::TakeoverStatus;
use crate::takeover::remote_files::{FileQuestion, FileResponse};

/// The header that carries the request, so that a host can answer before it is able to read bodies.
const HEADER: &str = "x-onggi-question";
const ROUNDS: NonZeroU32 = NonZeroU32::MIN.saturating_add(599_999);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The first byte of a response that is not JSON.
const BINARY: u8 = 0;

#[derive(Clone, Serialize, Deserialize)]
pub enum Question {
    State,
    Takeover,
    File(FileQuestion),
    /// Has the host record a key whose copy cannot be verified. It answers with `Member`.
    Unverified {
        bucket: String,
        key: String,
    },
    /// Offers these settings of `mc admin config`, and asks for the host's own.
    Settings(Entries),
    /// Asks the process with this ID to restart or stop.
    Service {
        action: ServiceAction,
        process: u64,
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
    Settings {
        entries: Entries,
        process: u64,
        /// Whether the process has started with other settings.
        needs_restart: bool,
    },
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
        Self::from_key(&stretched)
    }

    /// Creates a channel from a secret that cannot be guessed.
    pub fn from_key(secret: &[u8]) -> Result<Self> {
        let derive = |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose.as_bytes());
        let key = UnboundKey::new(&AES_256_GCM, derive("key").as_ref()).ok().context("derive the key of the hosts")?;
        Ok(Self { key: LessSafeKey::new(key), fingerprint: hex::encode(derive("fingerprint")) })
    }

    /// Sends a request to the host at `origin`. The error names the host and says why there is no answer.
    pub async fn ask(&self, client: &JsonClient, origin: &str, question: Question) -> Result<Answer, String> {
        // An earlier release refuses a question that it does not know as it refuses other credentials.
        let may_be_unknown = matches!(question, Question::Settings(_) | Question::Unverified { .. });
        if let Some(answer) = self.send(client, origin, question).await? {
            return Ok(answer);
        }
        if may_be_unknown && self.send(client, origin, Question::State).await?.is_some() {
            return Err(format!("{origin} runs an earlier release, which cannot do this: upgrade it"));
        }
        Err(format!("{origin} has other root credentials, or another list of hosts"))
    }

    /// Returns `None` if the host refuses the request.
    async fn send(&self, client: &JsonClient, origin: &str, question: Question) -> Result<Option<Answer>, String> {
        let id = hex::encode(rand::random::<[u8; 16]>());
        let sealed = self.seal(&format!("to {origin}"), &(&id, question)).unwrap_or_default();
        let head = Request::get(format!("{origin}{PATH}")).header(HEADER, sealed);
        let call = client.exchange(head, String::new(), ANSWER_BYTES_MAX);
        match timeout(ANSWER_TIME_MAX, call).await.map_err(|_| format!("{origin} does not answer"))?? {
            (StatusCode::OK, body) => self
                .open_answer(&id, &body)
                .map(Some)
                .ok_or_else(|| format!("{origin} is not a machine of this cluster")),
            (StatusCode::FORBIDDEN, _) => Ok(None),
            (status, _) => Err(format!("{origin} answers {status}")),
        }
    }

    /// Decrypts a request that is addressed to the host `own_origin`, and returns its id and its content.
    pub fn open(&self, own_origin: &str, headers: &HeaderMap) -> Option<(String, Question)> {
        self.unseal(&format!("to {own_origin}"), headers.get(HEADER)?.to_str().ok()?)
    }

    pub fn reply(&self, id: &str, answer: &Answer) -> Reply {
        let reply = if let Answer::File(FileResponse::Binary(bytes)) = answer {
            let body = self.encrypt(&format!("bytes {id}"), &[BINARY], bytes);
            body.map(|body| reply::with_body(StatusCode::OK, ReplyBody::Whole(body.into())))
        } else {
            self.seal(&format!("answer {id}"), answer).map(|sealed| json_reply(&json!(sealed)))
        };
        reply.unwrap_or_else(|| reply::empty(StatusCode::INTERNAL_SERVER_ERROR))
    }

    fn open_answer(&self, id: &str, body: &[u8]) -> Option<Answer> {
        match body.strip_prefix(&[BINARY]) {
            Some(sealed) => Some(Answer::File(FileResponse::Binary(self.decrypt(&format!("bytes {id}"), sealed)?))),
            None => self.unseal(&format!("answer {id}"), &serde_json::from_slice::<String>(body).ok()?),
        }
    }

    pub fn seal(&self, context: &str, message: &impl Serialize) -> Option<String> {
        self.encrypt(context, &[], &serde_json::to_vec(message).ok()?).map(hex::encode)
    }

    pub fn unseal<T: DeserializeOwned>(&self, context: &str, sealed: &str) -> Option<T> {
        serde_json::from_slice(&self.decrypt(context, &hex::decode(sealed).ok()?)?).ok()
    }

    /// Returns `prefix`, a nonce, the encrypted text and its tag.
    fn encrypt(&self, context: &str, prefix: &[u8], text: &[u8]) -> Option<Vec<u8>> {
        let nonce = rand::random::<[u8; NONCE_LEN]>();
        let mut sealed = [prefix, nonce.as_slice(), text].concat();
        let unique = Nonce::assume_unique_for_key(nonce);
        let text = &mut sealed[prefix.len() + NONCE_LEN..];
        let tag = self.key.seal_in_place_separate_tag(unique, Aad::from(context.as_bytes()), text).ok()?;
        sealed.extend_from_slice(tag.as_ref());
        Some(sealed)
    }

    fn decrypt(&self, context: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, text) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut text = text.to_vec();
        let bytes = self.key.open_in_place(nonce, Aad::from(context.as_bytes()), &mut text).ok()?.len();
        text.truncate(bytes);
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::{KeyPair, Secret};

    use super::{Answer, BINARY, Channel, FileResponse, Question};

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

        let body = ours.encrypt("bytes 1", &[BINARY], b"jar").unwrap();
        assert!(
            matches!(ours.open_answer("1", &body), Some(Answer::File(FileResponse::Binary(bytes))) if bytes == b"jar")
        );
        assert!(ours.open_answer("2", &body).is_none() && theirs.open_answer("1", &body).is_none());
    }

    #[test]
    fn a_question_about_a_file_keeps_the_fields_of_earlier_releases() {
        let question: Question = serde_json::from_str(r#"{"File":{"path":"/d","wish":"Kind"}}"#).unwrap();
        let text = serde_json::to_string(&question).unwrap();
        assert_eq!(text, r#"{"File":{"path":"/d","wish":"Kind","accepts_binary":false,"scan":null}}"#);
    }
}
