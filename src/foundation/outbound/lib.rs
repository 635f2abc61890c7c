//! Outgoing HTTP calls. `client` builds every HTTP client. This module decides which certificates are trusted, and calls
//! the JSON services that an operator has named in the configuration, such as Vault, with limits on time and size.

pub mod client;
pub mod signing;
pub mod throttle;

use std::error::Error as StdError;
use std::iter::successors;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::request::Builder;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use onggi_formats::reason::{Message, Reason};
use onggi_formats::text;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::time::timeout;

use crate::client::{ClientBuilder, Dialer, HttpClient, TcpOptions};

/// The timeout of a call, from the start of the connection to the end of the response.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// How long an idle connection is kept. It is shorter than servers keep one, so that no request runs into a connection
/// that is being closed.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// The most characters of an outside text that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// Returns a TLS configuration that trusts the certificate authorities of the system and, if given, those in the PEM
/// file `authority`.
pub fn client_tls(authority: Option<&Path>) -> anyhow::Result<ClientConfig> {
    let Some(authority) = authority else { return client_tls_from_pem(None) };
    let pem = text::read_pem_file(authority).with_context(|| format!("cannot read {}", authority.display()))?;
    client_tls_from_pem(Some(&pem)).with_context(|| format!("{} is not a valid PEM file", authority.display()))
}

/// Returns whether a text in PEM has a certificate that can be trusted.
pub fn has_certificate(pem: &str) -> bool {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    certificates.is_ok_and(|certificates| RootCertStore::empty().add_parsable_certificates(certificates).0 > 0)
}

/// Like `client_tls`, with the text of the file.
pub fn client_tls_from_pem(authority: Option<&str>) -> anyhow::Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    // Unreadable certificates of the system are skipped. If one of them is needed, the handshake fails.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if let Some(pem) = authority {
        let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>()?;
        roots.add_parsable_certificates(certificates);
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// An HTTP client for JSON services. Cheap to clone.
#[derive(Clone)]
pub struct JsonClient(HttpClient<Full<Bytes>>);

impl JsonClient {
    pub fn new(authority: Option<&Path>) -> anyhow::Result<Self> {
        let builder = ClientBuilder::new(Dialer::Unrestricted(TcpOptions::default()));
        Ok(Self(builder.trust(authority).allow_plain_http().idle_timeout(IDLE_MAX).build()?))
    }

    /// Sends a request. Returns the status and the document, which is `null` if it is not JSON. The error says why
    /// there is no answer.
    pub async fn call(&self, head: Builder, body: String) -> Result<(StatusCode, Value), String> {
        let (status, body) = self.exchange(head, body, ANSWER_BYTES_MAX).await?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }

    /// Fetches a document that is not JSON. The error says why there is none.
    pub async fn fetch(&self, url: &str, bytes_max: usize) -> Result<Bytes, String> {
        let (status, body) = self.exchange(Request::get(url), String::new(), bytes_max).await?;
        if status.is_success() { Ok(body) } else { Err(format!("the answer is {status}")) }
    }

    /// Sends a request, and returns the status and a body of at most `bytes_max`. The error says why there is no answer.
    pub async fn exchange(&self, head: Builder, body: String, bytes_max: usize) -> Result<(StatusCode, Bytes), String> {
        let request: Request<Full<Bytes>> = head.body(body.into()).map_err(|error| error.to_string())?;
        let address = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let answer = async {
            let (head, body) = self.0.request(request).await?.into_parts();
            let body = Limited::new(body, bytes_max).collect().await?.to_bytes();
            Ok::<_, Box<dyn StdError + Send + Sync>>((head.status, body))
        };
        match timeout(ANSWER_TIME_MAX, answer).await {
            Ok(answer) => answer.map_err(|error| format!("{address}: {}", root_cause(&*error))),
            Err(_) => Err(format!("{address}: no response within {} s", ANSWER_TIME_MAX.as_secs())),
        }
    }
}

/// Returns the message of the innermost cause, because the outermost error of a client only says "connect".
pub fn root_cause(error: &(dyn StdError + 'static)) -> String {
    successors(Some(error), |error| (**error).source()).last().map_or_else(String::new, ToString::to_string)
}

/// Returns a text from outside as one short line.
pub fn quoted(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .chars()
        .filter(|c| !c.is_control())
        .take(QUOTED_CHARS_MAX)
        .collect()
}

/// Reads a secret that is alone in its file, however an editor has saved it. Each use reads it again, so it can change.
pub async fn read_secret(path: &Path) -> Result<String, Message> {
    let unreadable = |cause: Message| {
        let text = format!("read {}: {cause}", path.display());
        Reason::CannotReadFile { path: path.display().to_string(), cause }.message(text)
    };
    let bytes = tokio::fs::read(path).await.map_err(|error| unreadable(error.to_string().into()))?;
    let secret = text::read(&bytes).map_err(|fault| unreadable(fault.into()))?;
    Ok(secret.trim().to_owned())
}
