//! The HTTPS client of the command line. It decides which certificate authorities are trusted, and how errors of the
//! connection and of the server are reported.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Incoming};
use onggi_admin_wire::root_credentials;
use onggi_admin_wire::{PATH_PREFIX, SIGNING_SERVICE};
use onggi_config::tls::authority_path;
use onggi_config::{Config, Inputs};
use onggi_formats::key_pair::KeyPair;
use onggi_formats::reason::Message;
use onggi_outbound::client::{ClientBuilder, Dialer, HttpClient, TcpOptions};
use onggi_outbound::signing::{SignableBody, sign_request};
use rustix::io::Errno;
use rustls::CertificateError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::connection::ConnectionArguments;
use crate::language::{self, pick};

/// An error response of the server. Programs check its `code`.
#[derive(Debug, thiserror::Error)]
pub struct Refused {
    pub status: StatusCode,
    pub code: String,
    pub message: String,
    /// The whole `error` object of the response.
    pub fields: Value,
}

impl Refused {
    /// Parses an error response. The body is `{"error": {"code", "message", …}}`, unless the response is from a proxy.
    pub fn from_response(status: StatusCode, body: &[u8]) -> Self {
        let mut answer: Value = serde_json::from_slice(body).unwrap_or_default();
        let fields = answer.get_mut("error").map(Value::take).unwrap_or_default();
        let text = |name: &str| fields[name].as_str().map(str::to_owned);
        let code = text("code").unwrap_or_else(|| status.as_u16().to_string());
        let message = text("message")
            .unwrap_or_else(|| say!("the server responded with {status}", "서버가 {status} 상태로 응답했습니다"));
        Self { status, code, message, fields }
    }
}

impl std::fmt::Display for Refused {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let message = Message::from_fields(&self.message, &self.fields);
        write!(formatter, "{} ({})", language::current().refusal(&self.code, &message), self.code)
    }
}

/// An error for a connection that broke, or a response that did not arrive in time.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Broken(pub String);

pub type HttpsClient = HttpClient<Full<Bytes>>;

/// Creates a client that trusts the certificate authorities of the system and, if given, `authority`.
pub fn client<B: Body<Data: Send> + Send>(authority: Option<&Path>) -> Result<HttpClient<B>> {
    ClientBuilder::new(Dialer::Unrestricted(TcpOptions::default())).trust(authority).build()
}

/// Returns `given`, or another disk of the same machine if `given` is lost or hangs. Every disk has the certificate
/// authority and the root credentials. The other disks are only known if the server's settings are available, from the
/// environment or its configuration file.
pub fn working_data_dir(given: PathBuf) -> PathBuf {
    if is_usable(&given) {
        return given;
    }
    let texts = |(name, value): (OsString, OsString)| name.into_string().ok().zip(value.into_string().ok());
    let inputs = Inputs { environment: std::env::vars_os().filter_map(texts).collect(), ..Inputs::default() };
    let Ok(config) = Config::load(&inputs) else { return given };
    let disks = config.data_dirs();
    let is_given = |disk: &PathBuf| std::path::absolute(disk).ok() == std::path::absolute(&given).ok();
    let is_local_disk = disks.iter().any(is_given);
    disks.into_iter().find(|disk| is_local_disk && !is_given(disk) && is_usable(disk)).unwrap_or(given)
}

/// Returns whether a data directory is usable. The check runs on another thread, because a disk that hangs would block
/// this thread.
fn is_usable(data_dir: &Path) -> bool {
    const WAIT_MAX: Duration = Duration::from_secs(2);
    let data_dir = data_dir.to_owned();
    let (sender, receiver) = std::sync::mpsc::channel();
    let probe = move || sender.send(data_dir.join("drive.json").exists() && !has_failed(&data_dir));
    std::thread::Builder::new().spawn(probe).is_ok() && receiver.recv_timeout(WAIT_MAX) == Ok(true)
}

/// Returns whether the disk answers with I/O errors. Some of its files may still be cached.
fn has_failed(data_dir: &Path) -> bool {
    let errors = [authority_path(data_dir), root_credentials::path(data_dir)].map(|path| std::fs::read(path).err());
    errors.iter().flatten().any(|error| Errno::from_io_error(error) == Some(Errno::IO))
}

/// Returns `named`, or else the certificate authority in the data directory, if there is one.
pub fn authority(named: Option<PathBuf>, data_dir: &Path) -> Option<PathBuf> {
    named.or_else(|| Some(authority_path(data_dir)).filter(|path| path.exists()))
}

/// Formats an error with all of its causes, because the outermost one says little more than "connect". Adds what to do
/// about certificate errors.
pub fn error_chain_text(error: &(dyn std::error::Error + 'static)) -> String {
    let chain: Vec<_> = std::iter::successors(Some(error), |error| error.source()).collect();
    let text = chain.iter().map(ToString::to_string).collect::<Vec<_>>().join(": ");
    match chain.into_iter().find_map(refused_certificate).and_then(advice) {
        Some(advice) => format!("{text}; {advice}"),
        None => text,
    }
}

/// Finds the certificate error, which is wrapped in nested I/O errors of the connection.
fn refused_certificate<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a CertificateError> {
    match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidCertificate(error_kind)) => Some(error_kind),
        _ => refused_certificate(error.downcast_ref::<std::io::Error>()?.get_ref()?),
    }
}

fn advice(error_kind: &CertificateError) -> Option<&'static str> {
    match error_kind {
        CertificateError::UnknownIssuer => Some(pick(
            "the server uses its own certificate authority: copy the file that `onggi admin ca` prints there, and name the copy with --ca; on its machine, name a disk that works with --data-dir",
            "서버가 자체 인증 기관을 씁니다. 서버에서 `onggi admin ca`가 알려 주는 파일을 복사해 --ca로 지정하세요. 그 장비에서는 --data-dir로 정상 디스크를 지정하세요",
        )),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => Some(pick(
            "connect to the server by one of these names, or add this name to `tls.names` in its configuration",
            "이 이름 중 하나로 서버에 연결하거나, 서버 설정의 `tls.names`에 이 이름을 추가하세요",
        )),
        _ => None,
    }
}

// The admin client sends requests to a node's admin API, signed with AWS Signature Version 4. It finds the credentials
// and the certificate authority to trust.

/// Limit for a request and its whole response. Every admin operation takes less, unless it reads a whole bucket or tier.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The largest response. It is enough for a list of a million users.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

#[derive(Clone)]
pub struct AdminClient {
    endpoint: String,
    pub credentials: KeyPair,
    http: HttpClient<AnyBody>,
    timeout: Duration,
}

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
pub type AnyBody = UnsyncBoxBody<Bytes, BoxError>;

pub fn whole(body: impl Into<Bytes>) -> AnyBody {
    Full::new(body.into()).map_err(|never| match never {}).boxed_unsync()
}

impl AdminClient {
    pub fn new(connection: &ConnectionArguments) -> Result<Self> {
        let endpoint = connection.endpoint.trim_end_matches('/').to_string();
        let uri: Uri = endpoint.parse().with_context(|| {
            say!("--endpoint: `{endpoint}` is not a URL", "--endpoint: URL이 아닙니다: `{endpoint}`")
        })?;
        if uri.scheme_str() != Some("https") {
            bail!(say!(
                "--endpoint: `{endpoint}` must begin with https://, because the admin API is only served over TLS",
                "--endpoint: 관리 API는 TLS로만 제공되므로 `{endpoint}` 주소는 https://로 시작해야 합니다"
            ));
        }
        let data_dir = &connection.data_dir;
        let another_disk = pick(
            "if that disk has failed, name another one of the machine with --data-dir",
            "그 디스크가 고장 났다면 --data-dir로 이 장비의 다른 디스크를 지정하세요",
        );
        let or_another_disk =
            |error: anyhow::Error| if has_failed(data_dir) { anyhow!("{error:#}; {another_disk}") } else { error };
        let credentials = root_credentials::find(data_dir).map_err(or_another_disk)?.ok_or_else(|| {
            anyhow!(say!(
                "no credentials found: set ONGGI_ROOT_ACCESS_KEY and ONGGI_ROOT_SECRET_KEY to an access key of an \
                 admin user, or set --data-dir to the server's data directory (currently {}); {another_disk}",
                "자격 증명이 없습니다. ONGGI_ROOT_ACCESS_KEY와 ONGGI_ROOT_SECRET_KEY에 관리자의 액세스 키를 \
                 설정하거나, --data-dir로 서버의 데이터 디렉터리를 지정하세요(현재 {}). {another_disk}",
                data_dir.display()
            ))
        })?;
        let http = client(authority(connection.ca.clone(), data_dir).as_deref()).map_err(or_another_disk)?;
        Ok(Self { endpoint, credentials, http, timeout: TIMEOUT })
    }

    /// Creates a client for a loopback listener of this process, which has no TLS.
    pub fn on_loopback(address: SocketAddr, credentials: KeyPair) -> Result<Self> {
        anyhow::ensure!(address.ip().is_loopback(), "{address} needs TLS");
        let http = ClientBuilder::new(Dialer::Unrestricted(TcpOptions::default())).allow_plain_http().build()?;
        Ok(Self { endpoint: format!("http://{address}"), credentials, http, timeout: TIMEOUT })
    }

    /// Returns a client for the operations whose time grows with the number of objects.
    #[must_use]
    pub fn without_timeout(&self) -> Self {
        Self { timeout: Duration::MAX, ..self.clone() }
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        decode(&self.send(Method::GET, path, Vec::new()).await?)
    }

    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        decode(&self.send(Method::POST, path, serde_json::to_vec(body)?).await?)
    }

    pub async fn put<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        decode(&self.send(Method::PUT, path, serde_json::to_vec(body)?).await?)
    }

    pub async fn patch<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        decode(&self.send(Method::PATCH, path, serde_json::to_vec(body)?).await?)
    }

    /// Like `put`, for a response without a body.
    pub async fn set(&self, path: &str, body: &impl Serialize) -> Result<()> {
        self.send(Method::PUT, path, serde_json::to_vec(body)?).await.map(drop)
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        self.send(Method::DELETE, path, Vec::new()).await.map(drop)
    }

    async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes> {
        let request = self.signed(method, &format!("{}{PATH_PREFIX}{path}", self.endpoint), body)?;
        let exchange = async {
            let response = self.http.request(request).await.map_err(|error| anyhow!(error_chain_text(&error)))?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
            Ok::<_, anyhow::Error>((head.status, body.to_bytes()))
        };
        let (status, body) = tokio::time::timeout(self.timeout, exchange)
            .await
            .map_err(|_| anyhow!(say!("no response within {} s", "{}초 안에 응답이 없습니다", TIMEOUT.as_secs())))
            .and_then(|result| result)
            .with_context(|| {
                say!(
                    "cannot connect to {}: is the server running, and is this its web address?",
                    "{}에 연결할 수 없습니다. 서버가 실행 중인지, 서버의 웹 주소가 맞는지 확인하세요",
                    self.endpoint
                )
            })?;
        if status.is_success() { Ok(body) } else { Err(Refused::from_response(status, &body).into()) }
    }

    /// Sends a backup request once, without a time limit, and returns the body of a successful response.
    pub async fn stream(&self, method: Method, path: &str, body: AnyBody) -> Result<Incoming> {
        let mut request =
            Request::builder().method(method).uri(format!("{}{PATH_PREFIX}{path}", self.endpoint)).body(body)?;
        sign_request(&mut request, &self.credentials, (SIGNING_SERVICE, "onggi"), SignableBody::UnsignedPayload)?;
        let (head, body) = self.http.request(request).await.map_err(|error| self.broken(&error))?.into_parts();
        if head.status.is_success() {
            Ok(body)
        } else {
            Err(Refused::from_response(head.status, &self.collect(body).await?).into())
        }
    }

    pub async fn collect(&self, body: Incoming) -> Result<Bytes> {
        Ok(Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| self.broken(&*error))?.to_bytes())
    }

    pub fn broken(&self, error: &(dyn std::error::Error + 'static)) -> anyhow::Error {
        Broken(format!("{}: {}", self.endpoint, error_chain_text(error))).into()
    }

    fn signed(&self, method: Method, url: &str, body: Vec<u8>) -> Result<Request<AnyBody>> {
        let request = Request::builder().method(method).uri(url).header("content-type", "application/json");
        let body = Bytes::from(body);
        let mut request = request.body(whole(body.clone())).with_context(|| format!("`{url}` is not a URL"))?;
        sign_request(&mut request, &self.credentials, (SIGNING_SERVICE, "onggi"), SignableBody::Bytes(&body))?;
        Ok(request)
    }
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).context(pick(
        "cannot parse the server's response; is it running another version of onggi?",
        "서버의 응답을 해석할 수 없습니다. onggi 버전이 다른지 확인하세요",
    ))
}
