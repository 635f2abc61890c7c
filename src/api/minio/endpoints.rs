//! The paths below `/minio/` on the S3 port: health, metrics and the admin API.
//! Invariant: only health checks, and metrics that the operator made public, answer without credentials.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use futures::future::{BoxFuture, LocalBoxFuture};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use onggi_admin::router::System;
use onggi_cluster::data::ExternalSource;
use onggi_gateway::access_log::RequestObserver;
use onggi_gateway::body::RequestBody;
use onggi_gateway::extension::{CopyContext, Extension, ExtensionContext, ImportContext, Invitation, StreamingContext};
use onggi_gateway::front::OperationName;
use onggi_s3::S3Api;
use onggi_s3::auth::{AuthOptions, Authenticator};
use onggi_s3::reply::{self, Reply};
use onggi_services::Services;

use crate::metrics::device::DeviceHistory;
use crate::metrics::requests::RequestCounters;
use crate::operator::Operator;
use crate::setup::Setup;
use crate::survey::SurveyCache;
use crate::{admin, hosts, metrics, watch};

const HEALTH: &str = "/minio/health/";
const METRICS: [&str; 3] = ["/minio/v2/metrics/", "/minio/metrics/v3", "/minio/prometheus/metrics"];

pub struct Endpoints {
    pub(crate) setup: Setup,
    pub operator: Arc<Operator>,
    pub(crate) authenticator: Authenticator,
    pub(crate) surveys: SurveyCache,
    pub(crate) devices: DeviceHistory,
    pub(crate) requests: RequestCounters,
}

impl Endpoints {
    pub(crate) fn new(setup: Setup, operator: Operator) -> Self {
        // MinIO's admin clients sign for S3, and for no region.
        let authenticator = Authenticator::new(AuthOptions { sigv2_presigned: false, ..AuthOptions::default() });
        Self {
            setup,
            operator: Arc::new(operator),
            authenticator,
            surveys: SurveyCache::default(),
            devices: DeviceHistory::default(),
            requests: RequestCounters::default(),
        }
    }
}

impl Extension for Endpoints {
    fn find_cluster<'a>(&'a self, data_dir: &'a Path) -> Option<BoxFuture<'a, Result<Option<Invitation>>>> {
        Some(Box::pin(self.setup.hosts.as_ref()?.find_cluster(data_dir)))
    }

    fn watch<'a>(&'a self, system: &'a dyn System) -> Option<BoxFuture<'a, ()>> {
        let hosts = self.setup.hosts.as_ref()?;
        Some(Box::pin(async move {
            hosts.watch(system).await;
            self.operator.follow().await;
        }))
    }

    fn prepare<'a>(&'a self, services: &'a Services, cluster_name: &'a str) -> BoxFuture<'a, Result<()>> {
        self.operator.share_cors_origins(&services.dialect_state().cors_origins);
        Box::pin(self.setup.apply(services, cluster_name))
    }

    fn import_progress(&self) -> Option<String> {
        self.setup.takeover.as_ref()?.progress()
    }

    fn import<'a>(&'a self, node: ImportContext<'a>) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match &self.setup.takeover {
                Some(takeover) => takeover.run(&node, &self.setup.root, &self.operator).await,
                None => Ok(()),
            }
        })
    }

    fn external_source(&self) -> Option<Arc<dyn ExternalSource>> {
        Some(self.setup.takeover.as_ref()?.external_source())
    }

    fn copy_external_bodies<'a>(&'a self, node: CopyContext<'a>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(takeover) = &self.setup.takeover {
                let watch = takeover.watch_removed_disks(node.services);
                futures::future::join3(takeover.copy_bodies(&node), takeover.free_as_copied(&node), watch).await;
            }
        })
    }

    fn is_import_request(&self, headers: &HeaderMap) -> bool {
        let signed_by_root = format!("AWS4-HMAC-SHA256 Credential={}/", self.setup.root.access_key);
        headers.get(AUTHORIZATION).is_some_and(|value| value.as_bytes().starts_with(signed_by_root.as_bytes()))
    }

    fn answers_during_import(&self, path: &str) -> bool {
        path == hosts::PATH && self.setup.hosts.is_some()
    }

    fn warnings(&self) -> Vec<String> {
        self.setup.warnings()
    }

    fn health(&self, request: &Request<RequestBody>, system: &dyn System) -> Option<Reply> {
        if request.uri().path() == hosts::PATH {
            return Some(with_operation_name("hosts", self.setup.hosts.as_ref()?.answer_if_new(request.headers())?));
        }
        let is_ready = || self.setup.is_formed() && system.problems().is_empty();
        let is_healthy = match request.uri().path().strip_prefix(HEALTH)? {
            "live" => true,
            "ready" | "cluster/read" => is_ready(),
            // This query asks whether this machine may be stopped.
            "cluster" if request.uri().query() == Some("maintenance=true") => {
                if is_ready() && system.status().safety.hosts_may_fail == 0 {
                    return Some(with_operation_name("health", reply::empty(StatusCode::PRECONDITION_FAILED)));
                }
                is_ready()
            }
            "cluster" => is_ready(),
            _ => return None,
        };
        let mut reply = reply::empty(if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE });
        if !is_ready() {
            reply.headers_mut().insert("x-minio-server-status", HeaderValue::from_static("offline"));
        }
        Some(with_operation_name("health", reply))
    }

    fn observe(&self, request: &Request<RequestBody>, s3: &S3Api) -> Option<Box<dyn RequestObserver>> {
        let path = request.uri().path();
        if self.owns(path) || path.starts_with(HEALTH) { None } else { self.requests.observe(request, s3) }
    }

    fn streams(&self, request: &Request<RequestBody>, s3: &S3Api) -> bool {
        watch::is_watch_request(request, s3)
    }

    fn stream<'a>(&'a self, request: Request<RequestBody>, node: StreamingContext<'a>) -> BoxFuture<'a, Reply> {
        Box::pin(async move { with_operation_name(watch::OPERATION, watch::answer(request, node).await) })
    }

    fn owns(&self, path: &str) -> bool {
        is_minio_path(path) || !self.setup.is_formed() || (path == hosts::PATH && self.setup.hosts.is_some())
    }

    fn answer<'a>(&'a self, request: Request<RequestBody>, context: ExtensionContext<'a>) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            if let Some(list) = self.setup.hosts.as_ref()
                && !is_minio_path(&path)
            {
                let (head, _) = request.into_parts();
                return if path == hosts::PATH {
                    with_operation_name(
                        "hosts",
                        list.answer(
                            &head.headers,
                            &self.setup.root,
                            self.setup.takeover.as_ref(),
                            &self.operator,
                            context,
                        )
                        .await,
                    )
                } else {
                    with_operation_name("hosts", hosts::not_formed())
                };
            }
            let (name, answered) = if path.starts_with(admin::PATH_PREFIX) {
                ("admin", admin::answer(self, request, context).await)
            } else {
                ("metrics", metrics::answer(self, &request.into_parts().0, context).await)
            };
            with_operation_name(name, answered.unwrap_or_else(|fault| fault.into_reply(&path)))
        })
    }
}

fn is_minio_path(path: &str) -> bool {
    path.starts_with(admin::PATH_PREFIX) || METRICS.iter().any(|prefix| path.starts_with(prefix))
}

fn with_operation_name(operation: &'static str, mut reply: Reply) -> Reply {
    reply.extensions_mut().insert(OperationName(operation));
    reply
}
