//! The web listener: health, metrics, the admin API, accounts, the drive, its API description and the web page; for
//! callers that are other regions, the region API.
//! Invariant: endpoints without authentication reveal nothing about users, buckets or secrets.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response as WebResponse};
use axum::{Json, Router};
use futures::FutureExt;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use onggi_accounts::Accounts;
use onggi_admin::router::System;
use onggi_admin::{AdminApi, PATH_PREFIX};
use onggi_console::buckets::BucketApi;
use onggi_console::description;
use onggi_drive::compat::webdav;
use onggi_formats::http::host_of;
use onggi_observability::access;
use onggi_observability::metrics::Metrics;
use onggi_region_api::RegionApi;
use onggi_s3::bucket::logging::RequestFacts;
use onggi_sftp::call::Apis;
use onggi_web_middleware::auth::PeerAddress;
use onggi_web_middleware::routes::get;
use serde_json::json;

use crate::access_log::RequestId;
use crate::body::RequestBody;
use crate::connection::ConnectionInfo;
use crate::cors::Cors;
use crate::front::{Api, OperationName};
use crate::{plain_http, s3};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// The content type that Prometheus requests (OpenMetrics 1.0).
const METRICS_TYPE: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");

/// The API behind the web listener. Cheap to clone.
#[derive(Clone)]
pub struct Web {
    routes: TowerToHyperService<Router>,
    buckets: BucketApi,
    regions: RegionApi,
    cors: Cors,
}

/// The endpoints for health and metrics. They need no authentication, and work before the node has started.
#[derive(Clone)]
pub struct MonitoringPages {
    pub system: Arc<dyn System>,
    pub metrics: Arc<Metrics>,
}

impl MonitoringPages {
    pub fn serves_path(path: &str) -> bool {
        ["/healthz", "/readyz", "/metrics"].contains(&path)
    }

    /// Answers a request during startup, when this port serves nothing else.
    pub async fn answer(&self, request: Request<RequestBody>, id: RequestId) -> Response<Body> {
        let name = operation_name(request.uri().path());
        let mut response = match TowerToHyperService::new(self.clone().router()).call(request.map(Body::new)).await {
            Ok(response) => response,
            Err(never) => match never {},
        };
        response.extensions_mut().insert(name);
        with_request_id(response, id)
    }

    fn router(self) -> Router {
        Router::new()
            .route("/healthz", get(healthz))
            .route("/readyz", get(readyz))
            .route("/metrics", get(metrics_page))
            .with_state(self)
    }
}

impl Web {
    pub fn new(
        admin: AdminApi,
        accounts: Accounts,
        buckets: BucketApi,
        regions: RegionApi,
        pages: MonitoringPages,
        cors: Cors,
    ) -> Self {
        let apis = admin.router().merge(accounts.router()).merge(buckets.drive.clone().router());
        let apis = apis.merge(buckets.clone().router()).merge(description::router()).merge(onggi_console::router());
        Self { routes: TowerToHyperService::new(pages.router().merge(apis)), buckets, regions, cors }
    }

    pub fn sftp_apis(&self) -> Apis {
        Apis { drive: self.buckets.drive.clone(), s3: self.buckets.s3.clone() }
    }

    pub fn regions(&self) -> &RegionApi {
        &self.regions
    }
}

/// The liveness check, which succeeds whenever the process answers.
async fn healthz() -> WebResponse {
    Json(json!({ "status": "ok" })).into_response()
}

/// The readiness check, which reports whether the node accepts requests, and why not.
async fn readyz(State(pages): State<MonitoringPages>) -> WebResponse {
    let problems = pages.system.problems();
    let status = if problems.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let failures = pages.system.failures();
    (status, Json(json!({ "ready": problems.is_empty(), "problems": problems, "failures": failures }))).into_response()
}

async fn metrics_page(State(pages): State<MonitoringPages>) -> WebResponse {
    ([(CONTENT_TYPE, METRICS_TYPE)], pages.metrics.text()).into_response()
}

impl Api for Web {
    const NAME: &'static str = "web";
    type Body = Body;

    async fn handle(
        &self,
        mut request: Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<Body> {
        if let Some(caller) = connection.region {
            let mut response = self.regions.handle(caller, request.map(Body::new)).await;
            response.extensions_mut().insert(OperationName("region"));
            return with_request_id(response, id);
        }
        if s3::is_for_s3(request.uri(), request.headers()) {
            let address =
                self.buckets.drive.s3_address(&format!("https://{}", host_of(request.uri(), request.headers())));
            let mut response = s3::answer(&request, id, &address).map(Body::new);
            response.extensions_mut().insert(OperationName("misdirected"));
            return with_request_id(response, id);
        }
        request.extensions_mut().insert(PeerAddress(connection.client.address));
        let info = s3::info(id, connection);
        request.extensions_mut().insert(info.clone());
        let name = operation_name(request.uri().path());
        let cors_headers = self.cors.headers(&request);
        let is_plain = !info.tls;
        if is_plain {
            plain_http::read_cookie(request.headers_mut());
        }
        let refusal = is_plain.then(|| plain_http::refusal(name, request.method(), request.uri().path())).flatten();
        let mut response = match refusal.or_else(|| self.cors.preflight(&request)) {
            Some(answer) => answer,
            None => {
                let log_facts = (name.0 == "buckets").then(|| RequestFacts::from_request(&request, &info));
                let answer = self.routes.call(request.map(Body::new));
                let answer = answer.map(|answered| answered.unwrap_or_else(|never| match never {}));
                match log_facts {
                    Some(request) => Box::pin(self.buckets.s3.log_console_request(request, answer)).await,
                    None => answer.await,
                }
            }
        };
        if is_plain {
            plain_http::write_cookie(response.headers_mut());
        }
        response.extensions_mut().insert(name);
        response.headers_mut().extend(cors_headers);
        with_request_id(response, id)
    }

    fn is_for_monitoring(request: &Request<RequestBody>) -> bool {
        MonitoringPages::serves_path(request.uri().path())
    }

    fn slow_down(&self, request: &Request<RequestBody>, id: RequestId, _: ConnectionInfo) -> Response<Body> {
        access::note_error_code("Overloaded");
        let body =
            Json(json!({ "error": { "code": "Overloaded", "message": "too many requests: try again in a second" } }));
        let mut response = (StatusCode::SERVICE_UNAVAILABLE, [(RETRY_AFTER, "1")], body).into_response();
        response.headers_mut().extend(self.cors.headers(request));
        with_request_id(response, id)
    }
}

/// Adds the request ID to the response.
pub fn with_request_id(mut response: Response<Body>, id: RequestId) -> Response<Body> {
    if let Ok(id) = HeaderValue::try_from(id.to_string()) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}

/// Returns the operation name of a path. The set of names is fixed, so that paths of clients never become metric
/// labels.
fn operation_name(path: &str) -> OperationName {
    OperationName(match path {
        "/healthz" => "healthz",
        "/readyz" => "readyz",
        "/metrics" => "metrics",
        _ if path.starts_with(PATH_PREFIX) => "admin",
        _ if path.starts_with("/oauth2/") => "oauth2",
        _ if path.starts_with("/account/buckets") => "buckets",
        _ if path.starts_with("/account") || path == "/console/session" => "account",
        _ if path.starts_with("/files/") => "files",
        _ if path.starts_with("/links/") => "links",
        _ if path.starts_with("/transfers/") => "transfers",
        _ if path.starts_with("/members/") || path.starts_with("/shared/") => "members",
        _ if path.starts_with("/s/") || path.starts_with("/t/") => "share",
        _ if path == "/docs" || path.starts_with("/docs/") => "docs",
        _ if path.starts_with("/2/") => "dropbox",
        _ if path.starts_with("/drive/v3/") || path.starts_with("/upload/drive/v3/") => "google",
        _ if webdav::owns(path) => "webdav",
        _ if path.starts_with("/index.php/login/") => "oauth2",
        _ if onggi_console::owns(path) => "console",
        _ => "unknown",
    })
}
