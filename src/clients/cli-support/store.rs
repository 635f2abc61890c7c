//! Requests to an S3 store, for imports and backups. They are signed, have a time limit, and are retried after
//! transient errors.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use md5::{Digest, Md5};
use onggi_formats::http::xml_reader::{Element, parse_tree};
use onggi_formats::key_pair::KeyPair;
use onggi_formats::percent::segment;
use onggi_outbound::client::{ClientBuilder, Dialer, HttpClient, TcpOptions};
use onggi_outbound::quoted;
use onggi_outbound::signing::{SignableBody, sign_request};

use crate::https::{AnyBody, Broken, Refused, error_chain_text};

/// The base time limit of a request. A transfer gets additional time, enough for the rate `BYTES_PER_SECOND_MIN`.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(120);
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;
const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// The pauses between retries, in seconds. Together they are longer than a node needs to start, or a group to elect a
/// leader.
pub const PAUSES_S: [u64; 3] = [1, 3, 8];

/// An error response of a store.
#[derive(Debug, thiserror::Error)]
#[error("{store} answered {status}: {message} ({code})")]
pub struct StoreRefused {
    store: String,
    status: StatusCode,
    code: String,
    message: String,
}

pub fn status_of(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<StoreRefused>().map(|refused| refused.status.as_u16())
}

pub fn has_code(error: &anyhow::Error, expected_code: &str) -> bool {
    error.downcast_ref::<StoreRefused>().is_some_and(|refused| refused.code == expected_code)
}

/// Returns whether the same request, to a store or the admin API, may succeed later.
pub fn is_retryable(error: &anyhow::Error) -> bool {
    let is_busy = |refused: &Refused| matches!(refused.status.as_u16(), 502..=504) || refused.code == "OutcomeUnknown";
    error.is::<Broken>()
        || matches!(status_of(error), Some(408 | 429 | 500 | 502..=504))
        || error.downcast_ref().is_some_and(is_busy)
}

/// Converts the response for a bucket setting to `None` if the setting does not exist, or the store does not support
/// it.
pub fn unless_missing<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if matches!(status_of(&error), Some(404 | 405 | 501)) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Runs a step with a time limit that allows for transferring about `bytes`, and retries it after transient errors.
pub async fn with_retries<T>(bytes: u64, step: impl AsyncFn() -> Result<T>) -> Result<T> {
    let limit = ANSWER_TIME_MAX + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    let mut pauses = PAUSES_S.into_iter();
    loop {
        let late = |_| Err(Broken(format!("not done within {} s", limit.as_secs())).into());
        match (tokio::time::timeout(limit, step()).await.unwrap_or_else(late), pauses.next()) {
            (Err(error), Some(pause)) if is_retryable(&error) => tokio::time::sleep(Duration::from_secs(pause)).await,
            (outcome, _) => return outcome,
        }
    }
}

/// A request that is not yet addressed to a particular store.
#[derive(Clone)]
pub struct Call {
    method: Method,
    /// The path, including the query.
    path: String,
    headers: Vec<(String, Vec<u8>)>,
    body: Bytes,
    service: &'static str,
}

impl Call {
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        Self { method, path: path.into(), headers: Vec::new(), body: Bytes::new(), service: "s3" }
    }

    pub fn bucket(method: Method, bucket: &str) -> Self {
        Self::new(method, format!("/{}", segment(bucket)))
    }

    pub fn object(method: Method, bucket: &str, key: &str) -> Self {
        let path =
            key.split('/').fold(format!("/{}", segment(bucket)), |path, name| format!("{path}/{}", segment(name)));
        Self::new(method, path)
    }

    pub fn iam(action: &str, fields: &[(&str, &str)]) -> Self {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", action).append_pair("Version", "2010-05-08").extend_pairs(fields);
        let call = Self::new(Method::POST, "/").header("content-type", "application/x-www-form-urlencoded");
        Self { service: "iam", body: form.finish().into(), ..call }
    }

    pub fn query(mut self, name: &str, value: &str) -> Self {
        self.path += &format!("{}{name}={}", if self.path.contains('?') { '&' } else { '?' }, segment(value));
        self
    }

    pub fn header(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    pub fn body(self, body: impl Into<Bytes>) -> Self {
        let body = body.into();
        let call = self.header("content-md5", STANDARD.encode(Md5::digest(&body)));
        Self { body, ..call }
    }
}

pub struct Store {
    pub endpoint: String,
    region: String,
    pub keys: KeyPair,
    http: HttpClient<Either<Full<Bytes>, AnyBody>>,
}

impl Store {
    pub fn new(endpoint: &str, region: &str, keys: KeyPair, authority: Option<&Path>) -> Result<Self> {
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        let is_bare = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.path() == "/";
        ensure!(!endpoint.contains('@'), "an address must not contain a key");
        ensure!(endpoint.parse().is_ok_and(is_bare), "`{endpoint}` is no address like https://s3.example:9000");
        let tcp = TcpOptions {
            connect_timeout: Some(Duration::from_secs(10)),
            // Keepalive detects a store that disappears in the middle of a long transfer.
            keepalive: Some(Duration::from_secs(30)),
            nodelay: true,
        };
        let http = ClientBuilder::new(Dialer::Unrestricted(tcp)).trust(authority).allow_plain_http().build()?;
        Ok(Self { endpoint, region: region.to_owned(), keys, http })
    }

    /// Sends a request once. `streamed_body` is a body that is streamed from the source of an import.
    pub async fn send(&self, call: Call, streamed_body: Option<AnyBody>) -> Result<Response<Incoming>> {
        let head = Request::builder().method(call.method).uri(format!("{}{}", self.endpoint, call.path));
        let head = call.headers.into_iter().fold(head, |head, (name, value)| head.header(name, value));
        let (mut request, signed) = match streamed_body {
            Some(body) => (head.body(Either::Right(body))?, SignableBody::UnsignedPayload),
            None => (head.body(Either::Left(Full::new(call.body.clone())))?, SignableBody::Bytes(&call.body)),
        };
        if request.method() == Method::PUT && !request.headers().contains_key("content-length") {
            request.headers_mut().insert("content-length", call.body.len().into());
        }
        sign_request(&mut request, &self.keys, (call.service, &self.region), signed)?;
        let is_streamed = matches!(request.body(), Either::Right(_));
        let response = self.http.request(request);
        let response = if is_streamed { response.await } else { self.with_timeout(response).await? };
        let response = response.map_err(|error| self.broken(&error))?;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => Err(self.refused(status, &self.collect(response).await?)),
        }
    }

    pub async fn headers(&self, call: Call) -> Result<HeaderMap> {
        with_retries(0, async || Ok(self.send(call.clone(), None).await?.into_parts().0.headers)).await
    }

    pub async fn bytes(&self, call: Call) -> Result<Bytes> {
        with_retries(0, async || self.collect(self.send(call.clone(), None).await?).await).await
    }

    pub async fn document(&self, call: Call) -> Result<Element> {
        let bytes = self.bytes(call).await?;
        match parse(&bytes)
            .with_context(|| format!("{} answered with no XML: is this its S3 address?", self.endpoint))?
        {
            // A slow CompleteMultipartUpload sends status 200 before it fails.
            document if document.name == "Error" => Err(self.refused(StatusCode::INTERNAL_SERVER_ERROR, &bytes)),
            document => Ok(document),
        }
    }

    async fn collect(&self, response: Response<Incoming>) -> Result<Bytes> {
        let body = Limited::new(response.into_body(), DOCUMENT_BYTES_MAX).collect().await;
        Ok(body.map_err(|error| self.broken(&*error))?.to_bytes())
    }

    /// Returns whether the error is this store's answer with this code.
    pub fn has_refused(&self, error: &anyhow::Error, expected_code: &str) -> bool {
        matches!(error.downcast_ref(), Some(StoreRefused { store, code, .. }) if *store == self.endpoint && code == expected_code)
    }

    /// Waits for the beginning of a response, or for its next piece.
    pub async fn with_timeout<T>(&self, answer: impl Future<Output = T>) -> Result<T> {
        tokio::time::timeout(ANSWER_TIME_MAX, answer).await.map_err(|late| self.broken(&late))
    }

    pub fn broken(&self, error: &(dyn std::error::Error + 'static)) -> anyhow::Error {
        Broken(format!("{}: {}", self.endpoint, error_chain_text(error))).into()
    }

    fn refused(&self, status: StatusCode, body: &[u8]) -> anyhow::Error {
        let document = parse(body).unwrap_or_default();
        // IAM wraps the error in one more element.
        let text = |name| quoted(document.child("Error").unwrap_or(&document).text(name).unwrap_or("no reason"));
        StoreRefused { store: self.endpoint.clone(), status, code: text("Code"), message: text("Message") }.into()
    }
}

fn parse(bytes: &[u8]) -> Result<Element> {
    parse_tree(std::str::from_utf8(bytes)?).map_err(|_| anyhow!("it is not well-formed"))
}
