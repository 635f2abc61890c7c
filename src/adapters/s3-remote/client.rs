//! Sends one signed request to a remote, within the limits on time and on concurrent requests.
//! Invariant: no request for an object addresses the bucket itself, or anything outside the remote's prefix.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::TryStreamExt;
use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, USER_AGENT};
use http::{HeaderName, HeaderValue, Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use onggi_cluster::metadata::remote::RemoteSettings;
use onggi_cluster::remote::{RemoteBody, RemoteError, RemoteErrorKind, RemoteResult, RemoteStream};
use onggi_formats::http::timestamp::parse_http_date;
use onggi_formats::http::xml_reader::Element;
use onggi_formats::key_pair::KeyPair;
use onggi_formats::percent::segment;
use onggi_outbound::client::HttpClient;
use onggi_outbound::signing::{SignableBody, presign_request, sign_request};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::body::{self, Bandwidth, Progress};
use crate::failure::{self, ErrorResponse};
use crate::{Counters, documents, headers};

/// How long a remote may be silent.
pub const STALL: Duration = Duration::from_secs(30);
/// The end of an upload lies in buffers, where its progress cannot be seen. It gets the time to drain at this rate.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;
const BYTES_PER_SECOND_MIN: u64 = 4 << 10;
/// The most uploads at once, and the most other requests that wait for their response. 128 uploads of 16 KiB fill a
/// link of 100 Mbit/s with a round trip of 100 ms.
const REQUESTS_MAX: usize = 256;
/// Under a limit on bandwidth, fewer uploads run at once, so that none is silent for so long that the remote drops it.
const UPLOADS_MIN: usize = 16;
const BYTES_PER_SECOND_OF_UPLOAD: u64 = 64 << 10;
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
const DOCUMENT_TIME_MAX: Duration = Duration::from_secs(30 * 60);

type RequestBody = UnsyncBoxBody<Bytes, RemoteError>;

enum Payload {
    Document(Bytes),
    Upload(RemoteBody),
}

/// A request that is not signed yet.
pub struct Call {
    method: Method,
    /// The path, including the query.
    path: String,
    headers: Vec<(String, String)>,
    payload: Payload,
    stall: Duration,
    /// Whether the remote's refusal of the key means that it has no such object.
    needs_existing_key: bool,
    /// How long the signature is valid, if not for as long as the remote chooses.
    expiry: Option<Duration>,
}

impl Call {
    fn new(method: Method, path: String) -> Self {
        let payload = Payload::Document(Bytes::new());
        Self { method, path, headers: Vec::new(), payload, stall: STALL, needs_existing_key: false, expiry: None }
    }

    pub fn query(mut self, name: &str, value: &str) -> Self {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        self.path += &format!("{separator}{name}={}", segment(value));
        self
    }

    pub fn query_if(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    pub fn headers(mut self, headers: Vec<(String, String)>) -> Self {
        self.headers.extend(headers);
        self
    }

    pub fn header(self, name: &str, value: String) -> Self {
        self.headers(vec![(name.to_owned(), value)])
    }

    pub fn expiry(self, expiry: Duration) -> Self {
        Self { expiry: Some(expiry), ..self }
    }

    pub fn stall(self, stall: Duration) -> Self {
        Self { stall, ..self }
    }

    pub fn document(self, text: String) -> Self {
        let bytes = Bytes::from(text);
        let call = self.content_md5(RemoteBody::from_bytes(bytes.clone()).md5);
        Self { payload: Payload::Document(bytes), ..call.header("content-type", "application/xml".to_owned()) }
    }

    pub fn upload(self, body: RemoteBody) -> Self {
        let stall = STALL + Duration::from_secs(body.bytes.min(BUFFERED_BYTES_MAX) / BYTES_PER_SECOND_MIN);
        let call = self.content_md5(body.md5);
        Self { payload: Payload::Upload(body), stall, ..call }
    }

    fn content_md5(self, md5: Option<[u8; 16]>) -> Self {
        match md5 {
            Some(md5) => self.header("content-md5", STANDARD.encode(md5)),
            None => self,
        }
    }
}

pub struct Client {
    pub settings: RemoteSettings,
    /// The region that the remote has asked for, if it is not that of the settings.
    pub demanded_region: Mutex<Option<String>>,
    /// The date of the last response, and when it arrived.
    last_date: Mutex<Option<(SystemTime, Instant)>>,
    keys: KeyPair,
    http: HttpClient<RequestBody>,
    up: Bandwidth,
    down: Bandwidth,
    counters: Arc<Counters>,
    uploads: Semaphore,
    other_requests: Semaphore,
}

impl Client {
    pub fn new(
        settings: RemoteSettings,
        keys: KeyPair,
        http: HttpClient<RequestBody>,
        up: Bandwidth,
        down: Bandwidth,
        counters: Arc<Counters>,
    ) -> Self {
        let uploads = up.share().map_or(REQUESTS_MAX, |share| (share / BYTES_PER_SECOND_OF_UPLOAD) as usize);
        Self {
            settings,
            demanded_region: Mutex::new(None),
            last_date: Mutex::new(None),
            keys,
            http,
            up,
            down,
            counters,
            uploads: Semaphore::new(uploads.clamp(UPLOADS_MIN, REQUESTS_MAX)),
            other_requests: Semaphore::new(REQUESTS_MAX),
        }
    }

    pub fn bucket(&self, method: Method) -> Call {
        Call::new(method, format!("/{}", segment(&self.settings.bucket)))
    }

    pub fn object(&self, method: Method, key: &str) -> RemoteResult<Call> {
        if !stays_below_prefix(key) {
            let message = format!("the key {key:?} is not sent to a remote: as a path, it leads out of the bucket");
            return Err(RemoteError::new(RemoteErrorKind::Rejected, message));
        }
        let mut call = self.bucket(method);
        for name in self.full_key(key).split('/') {
            call.path += &format!("/{}", segment(name));
        }
        call.needs_existing_key = !matches!(call.method, Method::PUT | Method::POST);
        Ok(call)
    }

    pub fn full_key(&self, key: &str) -> String {
        format!("{}{key}", self.settings.prefix)
    }

    /// Returns a successful response.
    pub async fn send(&self, call: Call) -> RemoteResult<Response<Incoming>> {
        let needs_existing_key = call.needs_existing_key;
        let response = self.exchange(call).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        Err(self.error_from(response, needs_existing_key).await)
    }

    /// Returns the response, whatever its status is.
    pub async fn exchange(&self, call: Call) -> RemoteResult<Response<Incoming>> {
        let endpoint = &self.settings.endpoint;
        // The wait for an upload's turn has no time limit, because it is long under a low limit on bandwidth.
        let _permit = match call.payload {
            Payload::Upload(_) => self.uploads.acquire().await,
            Payload::Document(_) => timeout(STALL, self.other_requests.acquire()).await.map_err(|_| {
                let message = format!("{REQUESTS_MAX} earlier requests still wait for {endpoint}");
                self.count(RemoteError::new(RemoteErrorKind::Unreachable, message))
            })?,
        };
        let stall = call.stall;
        let progress = Progress::new(stall);
        let request = self.signed(call, &progress).await?;
        self.counters.requests.fetch_add(1, Relaxed);
        let error = match progress.wait_for(self.http.request(request)).await {
            Some(Ok(response)) => {
                self.note_date(&response);
                return Ok(response);
            }
            Some(Err(error)) => failure::from_transport(endpoint, &error, error.is_connect()),
            None => {
                let message = format!("{endpoint} has not responded for {} s", stall.as_secs());
                RemoteError::new(RemoteErrorKind::Unavailable, message)
            }
        };
        Err(self.count(error))
    }

    fn note_date(&self, response: &Response<Incoming>) {
        let seconds = headers::text(response.headers(), "date").as_deref().and_then(parse_http_date);
        if let Some(date) = seconds.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds))) {
            *self.last_date.lock() = Some((date, Instant::now()));
        }
    }

    /// Returns a time that the remote's clock has reached. That clock decides when a signature expires.
    fn remote_time(&self) -> SystemTime {
        self.last_date.lock().map_or_else(SystemTime::now, |(date, arrived_at)| date + arrived_at.elapsed())
    }

    async fn signed(&self, call: Call, progress: &Progress) -> RemoteResult<Request<RequestBody>> {
        let Call { method, path, headers, payload, expiry, .. } = call;
        let has_length = matches!(method, Method::PUT | Method::POST);
        let (bytes, body, document) = match payload {
            Payload::Document(document) => (document.len() as u64, whole(document.clone()), Some(document)),
            Payload::Upload(upload) => (upload.bytes, self.upload_body(upload, progress).await?, None),
        };
        let mut head = Request::builder().method(method).uri(format!("{}{path}", self.settings.endpoint));
        // Garage does not join repeated spaces when it checks a signature, and only Amazon's headers must be signed.
        let (unsigned, headers): (Vec<_>, Vec<_>) =
            headers.into_iter().partition(|(name, value)| value.contains("  ") && !name.starts_with("x-amz-"));
        for (name, value) in headers {
            head = head.header(name, value.into_bytes());
        }
        if has_length {
            head = head.header(CONTENT_LENGTH, bytes);
        }
        let invalid = |cause: String| RemoteError::new(RemoteErrorKind::Rejected, format!("make the request: {cause}"));
        let mut request = head.body(body).map_err(|error| invalid(error.to_string()))?;
        let region = self.demanded_region.lock().clone().unwrap_or_else(|| self.settings.region.clone());
        let signed = document.as_deref().map_or(SignableBody::UnsignedPayload, SignableBody::Bytes);
        let signing = match expiry {
            Some(expiry) => presign_request(&mut request, &self.keys, ("s3", &region), self.remote_time(), expiry),
            None => sign_request(&mut request, &self.keys, ("s3", &region), signed),
        };
        signing.map_err(|error| invalid(error.to_string()))?;
        for (name, value) in unsigned {
            let name = HeaderName::try_from(name).map_err(|error| invalid(error.to_string()))?;
            let value = HeaderValue::try_from(value.into_bytes()).map_err(|error| invalid(error.to_string()))?;
            request.headers_mut().insert(name, value);
        }
        // Proxies change these headers, so they are not signed.
        request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        request
            .headers_mut()
            .insert(USER_AGENT, HeaderValue::from_static(concat!("onggi/", env!("CARGO_PKG_VERSION"))));
        Ok(request)
    }

    async fn upload_body(&self, upload: RemoteBody, progress: &Progress) -> RemoteResult<RequestBody> {
        let pieces = upload.stream.map_err(|error| RemoteError::new(RemoteErrorKind::BodyFailed, error.to_string()));
        let mut pieces = body::exact(Box::pin(pieces), upload.bytes, RemoteErrorKind::BodyFailed);
        if upload.bytes == 0 {
            // The head alone completes an empty request.
            pieces.try_next().await?;
            return Ok(whole(Bytes::new()));
        }
        let counters = self.counters.clone();
        let frames = progress.follow(self.up.pace(pieces)).map_ok(move |piece| {
            counters.sent_bytes.fetch_add(piece.len() as u64, Relaxed);
            Frame::data(piece)
        });
        Ok(StreamBody::new(frames).boxed_unsync())
    }

    /// Returns the body of an object, which must have exactly `bytes`.
    pub fn download(&self, body: Incoming, bytes: u64) -> RemoteStream {
        let pieces = body::receive(body, &self.settings.endpoint, STALL);
        let pieces = self.down.pace(body::exact(pieces, bytes, RemoteErrorKind::Unavailable));
        let counters = self.counters.clone();
        Box::pin(pieces.inspect_ok(move |piece| {
            counters.received_bytes.fetch_add(piece.len() as u64, Relaxed);
        }))
    }

    /// Sends a request whose response is a document with the root element `root`.
    pub async fn document(&self, call: Call, root: &str) -> RemoteResult<Response<Element>> {
        let stall = call.stall;
        self.parse_document(self.send(call).await?, root, stall).await
    }

    /// Sends a request for the tags of an object. Returns `None` if the remote says with an error that there are none.
    pub async fn tagging(&self, call: Call) -> RemoteResult<Option<Element>> {
        let response = self.exchange(call).await?;
        if response.status().is_success() {
            return Ok(Some(self.parse_document(response, "Tagging", STALL).await?.into_body()));
        }
        let (head, body) = response.into_parts();
        let document = documents::parse(&self.collect(body, STALL).await?);
        let error = ErrorResponse::new(&head, document.as_ref());
        if error.is_without_tags() { Ok(None) } else { Err(self.refused(&error, true)) }
    }

    async fn parse_document(
        &self,
        response: Response<Incoming>,
        root: &str,
        stall: Duration,
    ) -> RemoteResult<Response<Element>> {
        let (head, body) = response.into_parts();
        match documents::parse(&self.collect(body, stall).await?) {
            Some(document) if document.name == root => Ok(Response::from_parts(head, document)),
            // A slow call sends its status before it fails.
            Some(document) if document.name == "Error" => {
                Err(self.refused(&ErrorResponse::new(&head, Some(&document)), false))
            }
            // The same call can end in the middle, which says nothing about its effect.
            _ => {
                let message =
                    format!("the response of {} is no {root}: is this its S3 address?", self.settings.endpoint);
                Err(self.count(RemoteError::new(RemoteErrorKind::Unavailable, message)))
            }
        }
    }

    /// Sends a request whose response has no body.
    pub async fn confirm(&self, call: Call) -> RemoteResult<()> {
        let (head, body) = self.send(call).await?.into_parts();
        let body = self.collect(body, STALL).await?;
        if body.trim_ascii().is_empty() {
            return Ok(());
        }
        Err(self.refused(&ErrorResponse::new(&head, documents::parse(&body).as_ref()), false))
    }

    async fn collect(&self, body: Incoming, stall: Duration) -> RemoteResult<Vec<u8>> {
        let endpoint = &self.settings.endpoint;
        let endless =
            || RemoteError::new(RemoteErrorKind::Unavailable, format!("the response of {endpoint} has no end"));
        let mut pieces = body::receive(body, endpoint, stall);
        let collecting = async {
            let mut bytes = Vec::new();
            while let Some(piece) = pieces.try_next().await? {
                bytes.extend_from_slice(&piece);
                if bytes.len() > DOCUMENT_BYTES_MAX {
                    return Err(endless());
                }
            }
            Ok(bytes)
        };
        let collected = timeout(DOCUMENT_TIME_MAX, collecting).await.unwrap_or_else(|_| Err(endless()));
        collected.map_err(|error| self.count(error))
    }

    pub async fn error_from(&self, response: Response<Incoming>, needs_existing_key: bool) -> RemoteError {
        let (head, body) = response.into_parts();
        match self.collect(body, STALL).await {
            Ok(body) => self.refused(&ErrorResponse::new(&head, documents::parse(&body).as_ref()), needs_existing_key),
            Err(error) => error,
        }
    }

    fn refused(&self, response: &ErrorResponse, needs_existing_key: bool) -> RemoteError {
        if let Some(region) = response.demanded_region() {
            *self.demanded_region.lock() = (region != self.settings.region).then(|| region.to_owned());
        }
        self.count(response.to_error(&self.settings.endpoint, needs_existing_key))
    }

    fn count(&self, error: RemoteError) -> RemoteError {
        let counter = match error.kind {
            RemoteErrorKind::NotFound
            | RemoteErrorKind::NoSuchUpload
            | RemoteErrorKind::PreconditionFailed
            | RemoteErrorKind::InvalidRange => return error,
            RemoteErrorKind::Throttled => &self.counters.throttled,
            _ => &self.counters.failures,
        };
        counter.fetch_add(1, Relaxed);
        error
    }
}

fn whole(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Returns whether the key still names an object below the prefix if a store or a proxy resolves it like a path.
/// SeaweedFS also takes a backslash for a slash.
fn stays_below_prefix(key: &str) -> bool {
    let stays_below = |separators: &[char]| {
        let depth = key.split(separators).try_fold(0_usize, |depth, name| match name {
            "" | "." => Some(depth),
            ".." => depth.checked_sub(1),
            _ => Some(depth + 1),
        });
        depth.is_some_and(|depth| depth > 0)
    };
    stays_below(&['/']) && stays_below(&['/', '\\'])
}
