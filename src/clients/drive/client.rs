//! The drive client, which sends requests to the drive API as the signed-in user. It stores the access and refresh
//! tokens, and refreshes an expired access token.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body as _, Incoming};
use onggi_cli_support::https::{self, HttpsClient, error_chain_text};
use onggi_cli_support::language::pick;
use onggi_config::private_file;
use onggi_formats::percent::segment;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub use onggi_cli_support::https::Refused;

/// Limit for receiving the headers of a response. The transfer of the body has no time limit.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// The same limit for a move or copy to another drive, which the server answers when it has stored all the bytes again.
const COPY_TIMEOUT: Duration = Duration::from_secs(6 * 60 * 60);

const JSON_BYTES_MAX: usize = 64 << 20;

/// A sign-in, stored in a file that only its owner can read.
#[derive(Clone, Serialize, Deserialize)]
pub struct SignIn {
    pub endpoint: String,
    /// Certificate authority to trust in addition to the system's.
    pub authority: Option<PathBuf>,
    pub user: String,
    pub access_token: String,
    pub refresh_token: String,
}

/// A client for the drive API. It supports concurrent requests.
pub struct DriveClient {
    endpoint: String,
    user: String,
    /// The shared folder that paths are relative to. `None` is the user's own drive.
    root: Option<String>,
    root_name: String,
    answer_timeout: Duration,
    sign_in: Arc<Mutex<SignIn>>,
    /// Held while one request refreshes the tokens. The others wait for the result.
    refreshing: Arc<tokio::sync::Mutex<()>>,
    file: PathBuf,
    sent_bytes: Arc<AtomicU64>,
    http: HttpsClient,
}

/// Returns whether the error is a response of the server with this code.
pub fn is_refused(error: &anyhow::Error, code: &str) -> bool {
    error.downcast_ref::<Refused>().is_some_and(|refused| refused.code == code)
}

/// Returns whether this is the status with which an earlier release answers an operation that it does not have.
pub fn is_missing(status: StatusCode) -> bool {
    [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED].contains(&status)
}

/// A failed transfer. A retry may succeed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error("{}", cannot_connect(.0))]
    Unreachable(String),
    #[error("{}", pick("the connection was interrupted", "연결이 끊어졌습니다"))]
    Interrupted,
    #[error("{}", pick("the received data does not match the file", "받은 데이터가 파일과 일치하지 않습니다"))]
    Damaged,
}

fn cannot_connect(endpoint: &str) -> String {
    say!("cannot connect to {endpoint}", "{endpoint}에 연결할 수 없습니다")
}

#[derive(Debug, thiserror::Error)]
#[error(
    "{}",
    pick(
        "you are signed out: run `onggi drive login` to sign in again",
        "로그아웃되었습니다. `onggi drive login`으로 다시 로그인하세요"
    )
)]
pub struct SignedOut;

#[derive(Deserialize)]
pub struct Tokens {
    pub access_token: String,
    pub refresh_token: Option<String>,
}

impl DriveClient {
    pub fn signed_in(home: &Path) -> Result<Self> {
        Self::new(home, read_sign_in(&Self::file(home))?)
    }

    pub fn new(home: &Path, sign_in: SignIn) -> Result<Self> {
        let uri: Uri = sign_in
            .endpoint
            .parse()
            .with_context(|| say!("`{}` is not a URL", "URL이 아닙니다: `{}`", sign_in.endpoint))?;
        if uri.scheme_str() != Some("https") {
            bail!(say!(
                "`{}` must begin with https://, because drives are only served over TLS",
                "드라이브는 TLS로만 제공되므로 `{}` 주소는 https://로 시작해야 합니다",
                sign_in.endpoint
            ));
        }
        let http = https::client(sign_in.authority.as_deref())?;
        Ok(Self {
            endpoint: sign_in.endpoint.clone(),
            user: sign_in.user.clone(),
            root: None,
            root_name: String::new(),
            answer_timeout: ANSWER_TIMEOUT,
            sign_in: Arc::new(Mutex::new(sign_in)),
            refreshing: Arc::default(),
            file: Self::file(home),
            sent_bytes: Arc::default(),
            http,
        })
    }

    /// Returns a client for a shared folder, or for the user's own drive. `name` is what the user calls that folder.
    pub fn in_root(&self, root: Option<String>, name: Option<&str>) -> Self {
        Self {
            endpoint: self.endpoint.clone(),
            user: self.user.clone(),
            root,
            root_name: name.unwrap_or_default().to_owned(),
            answer_timeout: ANSWER_TIMEOUT,
            sign_in: self.sign_in.clone(),
            refreshing: self.refreshing.clone(),
            file: self.file.clone(),
            sent_bytes: self.sent_bytes.clone(),
            http: self.http.clone(),
        }
    }

    /// Returns a client that waits as long as a move or copy to another drive may take.
    pub fn waiting_for_copies(&self) -> Self {
        Self { answer_timeout: COPY_TIMEOUT, ..self.in_root(self.root.clone(), Some(&self.root_name)) }
    }

    /// Returns the name of the shared folder for messages. It is empty for the user's own drive.
    pub fn root_name(&self) -> &str {
        &self.root_name
    }

    /// Returns the directory of the sign-in.
    pub fn home(&self) -> &Path {
        self.file.parent().unwrap_or(&self.file)
    }

    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the total size of all request bodies so far.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    pub fn sign_in(&self) -> SignIn {
        self.sign_in.lock().clone()
    }

    fn file(home: &Path) -> PathBuf {
        home.join("sign-in.json")
    }

    /// Calls an operation of the API with a JSON argument and a JSON result.
    pub async fn call<T: DeserializeOwned>(&self, path: &str, argument: &impl Serialize) -> Result<T> {
        let body = Bytes::from(serde_json::to_vec(argument)?);
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, http::HeaderValue::from_static("application/json"))]);
        self.json(Method::POST, path, headers, body).await
    }

    /// Like `call`, but not relative to a shared folder.
    pub async fn call_outside<T: DeserializeOwned>(&self, path: &str, argument: &impl Serialize) -> Result<T> {
        self.call(&format!("{}{path}", self.endpoint), argument).await
    }

    /// Like `call`, but never retries, for an argument that contains a password or a code. In that case 401 does not
    /// mean that the token has expired, and a retry would count as another wrong guess.
    pub async fn call_once<T: DeserializeOwned>(&self, path: &str, argument: &impl Serialize) -> Result<T> {
        let body = Bytes::from(serde_json::to_vec(argument)?);
        let token = self.sign_in().access_token;
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, http::HeaderValue::from_static("application/json"))]);
        let response = error_for_status(self.attempt(&Method::POST, path, &headers, body, &token).await?).await?;
        decode(&read_whole_body(response).await?)
    }

    pub async fn json<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<T> {
        let response = self.send(method, path, headers, body).await?;
        decode(&read_whole_body(response).await?)
    }

    /// Returns a successful response, or an error caused by `Refused`. Status 308 is a success, which reports the
    /// progress of an upload.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response<Incoming>> {
        let token = self.sign_in().access_token;
        let response = self.attempt(&method, path, &headers, body.clone(), &token).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return error_for_status(response).await;
        }
        // A wrong code is not sent again, because it would count as two wrong guesses.
        if let Err(error) = error_for_status(response).await
            && is_refused(&error, "wrong_second_factor")
        {
            return Err(error);
        }
        let token = self.refresh(&token).await?;
        error_for_status(self.attempt(&method, path, &headers, body, &token).await?).await
    }

    async fn attempt(
        &self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
        body: Bytes,
        token: &str,
    ) -> Result<Response<Incoming>> {
        // The URL of an upload session is absolute.
        let mut url = if path.starts_with("https://") { path.to_owned() } else { format!("{}{path}", self.endpoint) };
        if let Some(root) = self.root.as_ref()
            && path.starts_with('/')
        {
            url = format!("{url}{}root={root}", if url.contains('?') { '&' } else { '?' });
        }
        let mut request = Request::builder().method(method).uri(url).body(Full::new(body))?;
        request.headers_mut().extend(headers.clone());
        self.sent_bytes.fetch_add(request.body().size_hint().exact().unwrap_or(0), Ordering::Relaxed);
        request.headers_mut().insert(AUTHORIZATION, format!("Bearer {token}").parse()?);
        self.exchange(request).await
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        let answer = tokio::time::timeout(self.answer_timeout, self.http.request(request)).await;
        let answer = answer.map_err(|_| {
            anyhow!(say!("no response within {} s", "{}초 안에 응답이 없습니다", self.answer_timeout.as_secs()))
        });
        let answer = answer.and_then(|answer| answer.map_err(|error| anyhow!(error_chain_text(&error))));
        answer.map_err(|error| error.context(TransferError::Unreachable(self.endpoint.clone())))
    }

    /// Sends a form to an OAuth endpoint (RFC 6749), without an access token.
    pub async fn post_oauth_form(&self, path: &str, fields: &[(&str, &str)]) -> Result<Response<Incoming>> {
        let pairs: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", segment(value))).collect();
        let request = Request::post(format!("{}{path}", self.endpoint))
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::new(Bytes::from(pairs.join("&"))))?;
        self.exchange(request).await
    }

    /// Returns a newer access token than `stale`, which the server has refused.
    async fn refresh(&self, stale: &str) -> Result<String> {
        let _guard = self.refreshing.lock().await;
        // Another request or another command on this machine may have refreshed the token already.
        for known in [Some(self.sign_in()), read_sign_in(&self.file).ok()].into_iter().flatten() {
            if known.access_token != stale && known.endpoint == self.endpoint && known.user == self.user {
                let token = known.access_token.clone();
                *self.sign_in.lock() = known;
                return Ok(token);
            }
        }
        let refresh_token = self.sign_in().refresh_token;
        let fields = [("grant_type", "refresh_token"), ("refresh_token", refresh_token.as_str())];
        let response = self.post_oauth_form("/oauth2/token", &fields).await?;
        match response.status() {
            status if status.is_success() => {}
            status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                return Err(Refused::from_response(status, &read_whole_body(response).await?).into());
            }
            _ => return Err(SignedOut.into()),
        }
        let tokens: Tokens = decode(&read_whole_body(response).await?)?;
        self.store_tokens(tokens)
    }

    /// Stores new tokens for this and later commands. Returns the access token.
    pub fn store_tokens(&self, tokens: Tokens) -> Result<String> {
        let mut updated = self.sign_in();
        updated.access_token.clone_from(&tokens.access_token);
        if let Some(refresh_token) = tokens.refresh_token {
            updated.refresh_token = refresh_token;
        }
        private_file::replace(&self.file, &serde_json::to_string_pretty(&updated)?)
            .with_context(|| say!("cannot write {}", "{}에 쓸 수 없습니다", self.file.display()))?;
        *self.sign_in.lock() = updated;
        Ok(tokens.access_token)
    }

    pub fn remove_sign_in(&self) -> Result<()> {
        std::fs::remove_file(&self.file)
            .with_context(|| say!("cannot remove {}", "{} 파일을 삭제할 수 없습니다", self.file.display()))
    }
}

fn read_sign_in(file: &Path) -> Result<SignIn> {
    let text = std::fs::read(file).map_err(|_| {
        anyhow!(pick(
            "you are not signed in: run `onggi drive login`",
            "로그인하지 않았습니다. `onggi drive login`을 실행하세요"
        ))
    })?;
    serde_json::from_slice(&text).with_context(|| {
        say!(
            "cannot read the sign-in in {}: run `onggi drive login` again",
            "{}의 로그인 정보를 읽을 수 없습니다. `onggi drive login`을 다시 실행하세요",
            file.display()
        )
    })
}

pub async fn read_whole_body(response: Response<Incoming>) -> Result<Bytes> {
    let body = Limited::new(response.into_body(), JSON_BYTES_MAX).collect().await;
    Ok(body.map_err(|error| anyhow!(error).context(TransferError::Interrupted))?.to_bytes())
}

pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).context(pick(
        "cannot parse the server's response; is it running another version of onggi?",
        "서버의 응답을 해석할 수 없습니다. onggi 버전이 다른지 확인하세요",
    ))
}

async fn error_for_status(response: Response<Incoming>) -> Result<Response<Incoming>> {
    let status = response.status();
    if status.is_success() || status == StatusCode::PERMANENT_REDIRECT {
        return Ok(response);
    }
    Err(Refused::from_response(status, &read_whole_body(response).await?).into())
}

/// Enough attempts to wait for a server that restarts.
const ATTEMPTS_MAX: u32 = 6;

/// Repeats `attempt` with increasing delays, as long as it fails with a temporary error.
pub async fn with_retries<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut failures = 0;
    loop {
        match attempt().await {
            Err(error) if is_retryable(&error) && failures < ATTEMPTS_MAX => {
                failures += 1;
                tokio::time::sleep(Duration::from_secs(1 << failures)).await;
            }
            done => return done,
        }
    }
}

/// Returns whether an error is temporary: there was no response, or the server asks to try again.
pub fn is_retryable(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<Refused>() {
        // Storage that is full stays full until somebody frees space.
        Some(refused) if refused.status == StatusCode::INSUFFICIENT_STORAGE || refused.code == "full" => false,
        Some(refused) => refused.status.is_server_error() || refused.status == StatusCode::TOO_MANY_REQUESTS,
        None => error.is::<TransferError>(),
    }
}

// Messages of the drive API, with the fields that the command line uses.

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Entry {
    File(File),
    Folder(Folder),
    Removed { path: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct File {
    pub id: String,
    pub path: String,
    pub rev: String,
    pub size: u64,
    pub modified: String,
    pub client_modified: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executable: Option<bool>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    pub content_hash: Option<String>,
    #[serde(default)]
    pub author: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub author_deleted: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_visitor: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comments: Option<u64>,
}

impl File {
    /// Returns the modification time of the original file, or else the time when it was stored.
    pub fn date(&self) -> Option<SystemTime> {
        let date = self.client_modified.as_ref().unwrap_or(&self.modified);
        OffsetDateTime::parse(date, &Rfc3339).ok().map(SystemTime::from)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Folder {
    pub id: String,
    pub path: String,
    pub files: u64,
    pub bytes: u64,
}

#[derive(Debug, Deserialize)]
pub struct Page {
    pub entries: Vec<Entry>,
    pub cursor: String,
    pub has_more: bool,
    /// Earlier releases send none.
    pub timeline: Option<Timeline>,
}

/// The cluster that has a drive, and the number and stamp of the drive's latest change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    pub store: String,
    pub version: u64,
    pub stamp: Option<String>,
    /// Changes when the server restarts.
    #[serde(default)]
    pub process: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Revision {
    pub rev: String,
    pub size: u64,
    pub modified: String,
    pub client_modified: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executable: Option<bool>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    pub content_hash: Option<String>,
    pub author: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub author_deleted: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_visitor: bool,
    pub device: String,
    pub reason: String,
    pub label: String,
    pub keep_forever: bool,
    pub is_head: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Revisions {
    pub entries: Vec<Revision>,
    pub has_more: bool,
}

impl Entry {
    pub fn path(&self) -> &str {
        match self {
            Self::File(file) => &file.path,
            Self::Folder(folder) => &folder.path,
            Self::Removed { path } => path,
        }
    }
}
