//! The transit engine of Vault or OpenBao as a key service (docs/s3/encryption.md). It makes the calls `encrypt` and
//! `decrypt`, and decides which errors are worth a retry.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode};
use onggi_cluster::key_ring::KeyService;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_config::vault::VaultConfig;
use onggi_outbound::{JsonClient, quoted, read_secret};
use serde_json::{Value, json};

pub struct Vault {
    http: JsonClient,
    /// The URL of the transit engine.
    url: String,
    token_file: PathBuf,
}

impl Vault {
    /// Creates the client. Returns `None` if no Vault is configured.
    pub fn new(config: &VaultConfig) -> anyhow::Result<Option<Self>> {
        let (Some(url), Some(token_file)) = (&config.url, config.token_file.clone()) else { return Ok(None) };
        let url = format!("{}/v1/{}", url.0.trim_end_matches('/'), config.mount.trim_matches('/'));
        Ok(Some(Self { http: JsonClient::new(config.ca.as_deref())?, url, token_file }))
    }

    /// Calls `action` for a key, and returns one field of the answer.
    async fn call(&self, action: &str, key: &str, body: Value, field: &str) -> Result<String> {
        let failed = |kind, why: String| {
            tracing::warn!(action, key, why, "a call to Vault failed");
            Error::new(kind, format!("Vault: {why}"))
        };
        let token = read_secret(&self.token_file).await.map_err(|why| failed(ErrorKind::Unavailable, why.text))?;
        let head = Request::post(format!("{}/{action}/{key}", self.url)).header("x-vault-token", token);
        let (status, answer) =
            self.http.call(head, body.to_string()).await.map_err(|why| failed(ErrorKind::Unavailable, why))?;
        if let (StatusCode::OK, Some(text)) = (status, answer["data"][field].as_str()) {
            return Ok(text.to_owned());
        }
        let is_permanent = matches!(status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND);
        let kind = if is_permanent { ErrorKind::Conflict } else { ErrorKind::Unavailable };
        Err(failed(kind, format!("{status}: {}", quoted(answer["errors"][0].as_str().unwrap_or("no reason given")))))
    }
}

impl KeyService for Vault {
    fn wrap<'a>(&'a self, name: &'a str, plain: &'a [u8]) -> BoxFuture<'a, Result<Bytes>> {
        let body = json!({"plaintext": STANDARD.encode(plain)});
        Box::pin(async move { Ok(self.call("encrypt", name, body, "ciphertext").await?.into()) })
    }

    fn unwrap<'a>(&'a self, name: &'a str, wrapped: &'a [u8]) -> BoxFuture<'a, Result<Vec<u8>>> {
        let body = json!({"ciphertext": String::from_utf8_lossy(wrapped)});
        Box::pin(async move {
            let plain = self.call("decrypt", name, body, "plaintext").await?;
            STANDARD
                .decode(plain)
                .map_err(|_| Error::new(ErrorKind::Corrupt, "Vault returned a key that is not Base64"))
        })
    }
}
