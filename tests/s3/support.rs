//! Test support: one node for all tests, and clients for it.

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use aws_sdk_s3::Client;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use http::HeaderValue;
use http::header::CONNECTION;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use onggi_admission::proxies::Proxies;
use onggi_cluster::data::CompressionMode;
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::{Cluster, ClusterOptions, DataKey, EncryptionOptions, SpreadBuckets};
use onggi_harness::node::{SMALL_RANGE_CHECK_INTERVAL, SMALL_RANGE_ENTRIES_MAX, has_small_key_ranges};
use onggi_s3::{RequestInfo, S3Api, S3Options};
use onggi_services::accounts::identity::NewUser;
use onggi_services::{KeyPair, Services};
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::Mutex;

use crate::divided::{created_bucket, divide};
pub use crate::s3_client::{access_log, client_with, pattern};

const MASTER_KEY: MasterKey = MasterKey([7; 32]);

pub struct Server {
    pub address: SocketAddr,
    /// An address whose requests count as encrypted, like those from a trusted proxy that terminates TLS.
    pub tls_address: SocketAddr,
    pub access_key: String,
    pub secret: String,
    pub other: KeyPair,
    pub services: Services,
    pub cluster: Cluster,
    _runtime: Option<OwnRuntime>,
    _directory: tempfile::TempDir,
}

impl Server {
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// A client of the root user whose connection counts as encrypted.
    pub fn tls_client(&self) -> Client {
        client_with(&format!("http://{}", self.tls_address), &self.access_key, &self.secret)
    }

    pub fn directory(&self) -> &Path {
        self._directory.path()
    }
}

/// Returns the node that all running tests share. It stops with the last of them, because at the exit of the process
/// RocksDB's global state would be destroyed while its threads still use it.
pub async fn server() -> Arc<Server> {
    static SERVER: Mutex<Weak<Server>> = Mutex::const_new(Weak::new());
    let mut known = SERVER.lock().await;
    if let Some(server) = known.upgrade() {
        return server;
    }
    // The node needs its own runtime, because a test's runtime ends with the test.
    let runtime = Runtime::new().unwrap();
    let server = runtime.spawn(start()).await.unwrap();
    let server = Arc::new(Server { _runtime: Some(OwnRuntime(Some(runtime))), ..server });
    *known = Arc::downgrade(&server);
    server
}

/// A runtime that can also be dropped in async code, where blocking is not allowed.
struct OwnRuntime(Option<Runtime>);

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        let runtime = self.0.take();
        std::thread::spawn(move || drop(runtime)).join().unwrap();
    }
}

/// A client of the shared node, which keeps the node running.
pub struct SharedClient {
    client: Client,
    _server: Arc<Server>,
}

impl Deref for SharedClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// Starts a node that no other test uses. It ends with the runtime that starts it.
pub async fn start() -> Server {
    start_with(CompressionMode::default()).await
}

pub async fn start_with(compression: CompressionMode) -> Server {
    start_node(compression, has_small_key_ranges()).await
}

/// Starts a node for tests that compare all its metadata before and after their requests. With `ONGGI_TEST_KEY_RANGES=1`,
/// its new buckets are divided too, but it does not split or merge them later.
pub async fn start_with_fixed_ranges() -> Server {
    start_node(CompressionMode::default(), false).await
}

async fn start_node(compression: CompressionMode, has_small_ranges: bool) -> Server {
    let directory = tempfile::tempdir().unwrap();
    let encryption = Some(EncryptionOptions { key: DataKey::derive(&MASTER_KEY.0), encrypts_all: false });
    let spread_buckets = match std::env::var("ONGGI_CLUSTER_SPREAD_BUCKETS").as_deref() {
        Ok("always") => SpreadBuckets::Always,
        _ => SpreadBuckets::Auto,
    };
    let mut options = ClusterOptions { encryption, spread_buckets, compression, ..ClusterOptions::default() };
    if has_small_ranges {
        options.range_entries_max = SMALL_RANGE_ENTRIES_MAX;
        options.range_check_interval = SMALL_RANGE_CHECK_INTERVAL;
    }
    let engine = EngineOptions::new(directory.path().to_owned());
    let engine = StorageEngine::open(engine, Environment::real()).await.unwrap();
    let cluster = Cluster::start(options, engine).await.unwrap();
    let membership = Membership::new([1; 16], MASTER_KEY, cluster.metadata(), Environment::real());
    let services = Services::new(cluster.metadata(), cluster.data(), &MASTER_KEY.0, membership, Default::default());
    let root = KeyPair::generate();
    services.identity.initialize("test", &root).await.unwrap();
    let other = NewUser { name: "other".to_owned(), admin: false, quota_bytes: Some(50_000_000) };
    let other = services.identity.create_user(other).await.unwrap();
    let other = services.identity.create_access_key(other, "").await.unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let website_domains = vec!["site.test".to_owned(), "www.site.test".to_owned()];
    let options = S3Options { domains: vec!["s3.test".to_owned()], website_domains, ..S3Options::default() };
    let api = S3Api::new(services.clone(), options);
    let tls_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let tls_address = tls_listener.local_addr().unwrap();
    tokio::spawn(serve(listener, api.clone(), false, services.clone()));
    tokio::spawn(serve(tls_listener, api, true, services.clone()));
    let secret = root.secret.expose().to_owned();
    Server {
        address,
        tls_address,
        access_key: root.access_key,
        secret,
        other,
        services,
        cluster,
        _runtime: None,
        _directory: directory,
    }
}

async fn serve(listener: TcpListener, api: S3Api, tls: bool, services: Services) {
    static NUMBER: AtomicU64 = AtomicU64::new(1);
    let divides_buckets = has_small_key_ranges();
    loop {
        let (socket, peer) = listener.accept().await.unwrap();
        socket.set_nodelay(true).unwrap();
        let api = api.clone();
        let services = services.clone();
        let service = service_fn(move |request: http::Request<Incoming>| {
            let api = api.clone();
            let id: Arc<str> = format!("{:016X}", NUMBER.fetch_add(1, Ordering::Relaxed)).into();
            let source = Proxies::default().client(peer.ip(), None, request.headers()).known();
            let divider = (divides_buckets && request.method() == http::Method::PUT).then(|| services.clone());
            let has_body = !request.body().is_end_stream();
            let request = request.map(|body| body.map_err(Into::into).boxed());
            async move {
                let info = RequestInfo { id, tls, tls_version: None, source, is_peer_trusted: false };
                let mut response = api.handle(request, info).await;
                let created = created_bucket(&response);
                if let (Some(services), Some(bucket)) = (divider, created) {
                    let divided = tokio::spawn(divide(services, bucket)).await;
                    if divided.is_err() {
                        // After a broken connection or a 500, the client would retry, and the test would pass.
                        *response.status_mut() = http::StatusCode::IM_A_TEAPOT;
                    }
                }
                // Without the gateway, hyper closes the connection silently if a refused body has not arrived yet, and
                // the client's next request on it would fail.
                if has_body && !response.status().is_success() {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, !>(response)
            }
        });
        tokio::spawn(async move {
            let _ = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(socket), service)
                .await;
        });
    }
}

pub async fn client() -> SharedClient {
    let server = server().await;
    SharedClient { client: client_with(&server.endpoint(), &server.access_key, &server.secret), _server: server }
}

pub async fn other_client() -> SharedClient {
    let server = server().await;
    let client = client_with(&server.endpoint(), &server.other.access_key, server.other.secret.expose());
    SharedClient { client, _server: server }
}

/// A client of the root user, and a bucket that no other test uses.
pub async fn test_bucket() -> (SharedClient, String) {
    let client = client().await;
    let bucket = unique("bucket");
    client.create_bucket().bucket(&bucket).send().await.unwrap();
    (client, bucket)
}

pub async fn enable_versioning(client: &Client, bucket: &str) {
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    client.put_bucket_versioning().bucket(bucket).versioning_configuration(enabled).send().await.unwrap();
}

pub fn unique(name: &str) -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(1);
    format!("{name}-{}", NUMBER.fetch_add(1, Ordering::Relaxed))
}

/// The `<Code>` of an error, or `ok`.
pub fn code<T, E: ProvideErrorMetadata, R>(outcome: &Result<T, SdkError<E, R>>) -> String {
    match outcome {
        Ok(_) => "ok".to_owned(),
        Err(error) => error.code().unwrap_or("none").to_owned(),
    }
}

pub fn status<T, E>(outcome: &Result<T, SdkError<E>>) -> u16 {
    match outcome {
        Ok(_) => 200,
        Err(error) => error.raw_response().map_or(0, |response| response.status().as_u16()),
    }
}
