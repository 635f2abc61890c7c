//! The hooks by which an outer layer extends a node, for example with the endpoints of another store.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use futures::future::{BoxFuture, LocalBoxFuture};
use http::{HeaderMap, Request};
use onggi_admin::router::System;
use onggi_cluster::ThisHost;
use onggi_cluster::data::ExternalSource;
use onggi_cluster::placement::Safety;
use onggi_config::setting::HostPort;
use onggi_config::storage::StorageConfig;
use onggi_observability::metrics::Metrics;
use onggi_s3::reply::Reply;
use onggi_s3::{RequestInfo, S3Api};
use onggi_services::{Secret, Services};

use crate::access_log::RequestObserver;
use crate::body::RequestBody;

/// The parts of a running node that an extension may use.
#[derive(Clone, Copy)]
pub struct ExtensionContext<'a> {
    pub services: &'a Services,
    pub system: &'a Arc<dyn System>,
    pub metrics: &'a Metrics,
    pub info: &'a RequestInfo,
}

/// What an extension needs for a response that keeps streaming after its request was handled.
pub struct StreamingContext<'a> {
    pub services: &'a Services,
    pub system: Arc<dyn System>,
    pub s3: &'a S3Api,
    pub info: &'a RequestInfo,
}

/// A node that serves only the import of its extension, in plain HTTP on loopback.
pub struct ImportContext<'a> {
    pub s3: SocketAddr,
    pub admin: SocketAddr,
    /// The region that requests must be signed for. Empty if any is accepted.
    pub region: &'a str,
    pub system: &'a dyn System,
    /// Returns the services of a disk that is in use, if there is one.
    pub services: &'a dyn Fn() -> Option<Services>,
}

/// What an extension needs to copy external bodies into the store.
pub struct CopyContext<'a> {
    pub storage: &'a StorageConfig,
    pub host: &'a ThisHost,
    pub system: &'a dyn System,
    pub safety: &'a (dyn Fn() -> Safety + Sync),
    /// Returns the services of a disk that is in use. Returns `None` until the start is complete, and without such a
    /// disk.
    pub services: &'a (dyn Fn() -> Option<Services> + Sync),
}

/// A member and a token with which to join a cluster, in place of `cluster.join` and its token.
pub struct Invitation {
    pub member: HostPort,
    pub token: Secret,
}

pub trait Extension: Send + Sync + 'static {
    /// Returns the search for an existing cluster, if the extension knows other hosts. It is called for a process whose
    /// disks are all new, and `health` answers meanwhile. If the search returns no invitation, `data_dir` founds a
    /// cluster.
    fn find_cluster<'a>(&'a self, data_dir: &'a Path) -> Option<BoxFuture<'a, anyhow::Result<Option<Invitation>>>>;

    /// Returns a background task to run once requests are accepted.
    fn watch<'a>(&'a self, system: &'a dyn System) -> Option<BoxFuture<'a, ()>>;

    /// Runs at each start before requests are accepted, and again if the cluster did not answer. It may create root.
    fn prepare<'a>(&'a self, services: &'a Services, cluster_name: &'a str) -> BoxFuture<'a, anyhow::Result<()>>;

    /// Returns the progress of `import`, as long as an import is needed. Anybody may read this, so it names no bucket.
    fn import_progress(&self) -> Option<String>;

    /// Imports the extension's data. It runs after `prepare`, which runs again afterwards, and the node is not ready
    /// until then. The future may be dropped at any time.
    fn import<'a>(&'a self, node: ImportContext<'a>) -> LocalBoxFuture<'a, anyhow::Result<()>>;

    /// Returns the source of the bodies that `import` leaves outside of the store (docs/internals/external-bodies.md).
    fn external_source(&self) -> Option<Arc<dyn ExternalSource>>;

    /// Copies those bodies into the store, and returns when none is left. The future may be dropped at any time.
    fn copy_external_bodies<'a>(&'a self, node: CopyContext<'a>) -> BoxFuture<'a, ()>;

    /// Returns whether a request names the access key of `import`. The APIs verify its signature.
    fn is_import_request(&self, headers: &HeaderMap) -> bool;

    /// Returns whether `answer` takes this path of the S3 port also while `import` runs.
    fn answers_during_import(&self, path: &str) -> bool;

    /// Returns sentences for the log and the status.
    fn warnings(&self) -> Vec<String>;

    /// Answers a health check on the S3 port, also while the node starts or is overloaded.
    fn health(&self, request: &Request<RequestBody>, system: &dyn System) -> Option<Reply>;

    /// Returns an observer for a client's request on the S3 port, if the extension counts it.
    fn observe(&self, request: &Request<RequestBody>, s3: &S3Api) -> Option<Box<dyn RequestObserver>>;

    /// Returns whether `stream` handles this request, which has an S3 address.
    fn streams(&self, request: &Request<RequestBody>, s3: &S3Api) -> bool;

    fn stream<'a>(&'a self, request: Request<RequestBody>, node: StreamingContext<'a>) -> BoxFuture<'a, Reply>;

    /// Returns whether `answer` takes this path of the S3 port.
    fn owns(&self, path: &str) -> bool;

    fn answer<'a>(&'a self, request: Request<RequestBody>, context: ExtensionContext<'a>) -> BoxFuture<'a, Reply>;
}
