//! Answers the requests to this process with any of its nodes that works.
//!
//! During startup, health checks and metrics are answered at once, the admin API as soon as a node is open, and
//! everything else with 503. The same applies while the machine's clock is far off, because keys, sessions and links
//! expire by that clock.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::response::IntoResponse;
use http::header::RETRY_AFTER;
use http::{Method, Request, Response, StatusCode, Uri};
use onggi_admin::PATH_PREFIX;
use onggi_admin::router::System;
use onggi_gateway::access_log::{RequestId, RequestObserver};
use onggi_gateway::body::RequestBody;
use onggi_gateway::connection::ConnectionInfo;
use onggi_gateway::extension::{ExtensionContext, StreamingContext};
use onggi_gateway::front::Api;
use onggi_gateway::s3::info;
use onggi_gateway::web::{MonitoringPages, Web, with_request_id};
use onggi_observability::access;
use onggi_observability::metrics::Metrics;
use onggi_s3::S3Api;
use onggi_s3::api::refusal;
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::reply::Reply;
use serde_json::json;

use crate::disks::roster::Roster;
use crate::status::clock;
use crate::status::system::HostSystem;

/// The S3 port, which is served once a node is open.
#[derive(Clone)]
pub struct S3Port {
    pub roster: Roster,
    pub system: Arc<HostSystem>,
    pub metrics: Arc<Metrics>,
    /// Whether this listener is private, and so serves only the extension's import.
    pub is_private: bool,
}

fn is_import_request(system: &HostSystem, request: &Request<RequestBody>) -> bool {
    system.extension().is_some_and(|extension| extension.is_import_request(request.headers()))
}

impl S3Port {
    fn health(&self, request: &Request<RequestBody>) -> Option<Reply> {
        self.system.extension()?.health(request, &*self.system)
    }
}

impl Api for S3Port {
    const NAME: &'static str = S3Api::NAME;
    const IS_FOR_AWS_SDKS: bool = true;
    type Body = <S3Api as Api>::Body;

    async fn handle(
        &self,
        request: Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<Self::Body> {
        if let Some(reply) = self.health(&request) {
            return reply;
        }
        // Nobody can read a private connection, so it satisfies a policy that demands TLS.
        let connection = ConnectionInfo { tls: connection.tls || self.is_private, ..connection };
        let is_allowed_during_import = self.system.is_importing()
            && self.system.extension().is_some_and(|extension| extension.answers_during_import(request.uri().path()));
        let may_serve = is_allowed_during_import
            || (self.is_private && is_import_request(&self.system, &request))
            || self.system.wait_for_startup().await;
        if !may_serve && self.system.is_importing() {
            let message = format!("The machine is starting: {}", self.system.waits_for().unwrap_or_default());
            let error = S3Error::with_message(ErrorCode::ServiceUnavailable, message);
            return refusal(error, &request, &info(id, connection).id);
        }
        let clock = self.system.clock();
        if clock.is_far_off() {
            let error = S3Error::with_message(ErrorCode::ServiceUnavailable, clock::warning(clock).unwrap_or_default());
            return refusal(error, &request, &info(id, connection).id);
        }
        // A disk that was just reopened does not know the placement of the groups yet.
        match self.roster.serving().filter(|node| may_serve && node.is_ready()) {
            Some(node) => match self.system.extension().filter(|extension| extension.owns(request.uri().path())) {
                Some(extension) => {
                    let info = info(id, connection);
                    let system: Arc<dyn System> = self.system.clone();
                    let context = ExtensionContext {
                        services: &node.services,
                        system: &system,
                        metrics: &self.metrics,
                        info: &info,
                    };
                    extension.answer(request, context).await
                }
                None => match self.system.extension().filter(|extension| extension.streams(&request, &node.s3)) {
                    Some(extension) => {
                        let system = self.system.clone();
                        let info = info(id, connection);
                        extension
                            .stream(
                                request,
                                StreamingContext { services: &node.services, system, s3: &node.s3, info: &info },
                            )
                            .await
                    }
                    None => Api::handle(&node.s3, request, id, connection).await,
                },
            },
            None => self.slow_down(&request, id, connection),
        }
    }

    fn is_for_monitoring(request: &Request<RequestBody>) -> bool {
        <S3Api as Api>::is_for_monitoring(request)
    }

    fn observe(&self, request: &Request<RequestBody>) -> Option<Box<dyn RequestObserver>> {
        let extension = self.system.extension()?;
        if self.is_private {
            return None;
        }
        let node = self.roster.serving()?;
        extension.observe(request, &node.s3)
    }

    fn slow_down(
        &self,
        request: &Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<Self::Body> {
        self.health(request).unwrap_or_else(|| S3Api::slow_down(request, &info(id, connection)))
    }
}

/// The web port, which answers from the very beginning of startup.
#[derive(Clone)]
pub struct WebPort {
    pub roster: Roster,
    pub system: Arc<HostSystem>,
    /// The pages that are served without a node.
    pub pages: MonitoringPages,
    /// Whether this listener is private, and so serves only the extension's import.
    pub is_private: bool,
}

impl Api for WebPort {
    const NAME: &'static str = Web::NAME;
    type Body = Body;

    async fn handle(&self, request: Request<RequestBody>, id: RequestId, connection: ConnectionInfo) -> Response<Body> {
        let connection = ConnectionInfo { tls: connection.tls || self.is_private, ..connection };
        if self.system.is_starting() || self.roster.serving().is_none() {
            if MonitoringPages::serves_path(request.uri().path()) {
                return self.pages.answer(request, id).await;
            }
            let is_allowed = if self.is_private {
                is_import_request(&self.system, &request)
            } else {
                !self.system.is_importing() || request.method() == Method::GET
            };
            let is_early_admin_request =
                is_allowed && request.uri().path().starts_with(PATH_PREFIX) && self.roster.serving().is_some();
            if !self.system.wait_for_startup().await && !is_early_admin_request {
                return self.starting_response(id);
            }
        }
        let clock = self.system.clock();
        let is_for_operators = Self::is_for_operators(request.uri());
        if clock.is_far_off() && !is_for_operators {
            return unavailable(&clock::warning(clock).unwrap_or_default(), id);
        }
        if !is_for_operators {
            self.roster.wait_for_reopening().await;
        }
        match self.roster.serving().filter(|node| is_for_operators || node.is_ready()) {
            Some(node) => node.web.handle(request, id, connection).await,
            None => self.starting_response(id),
        }
    }

    fn is_for_monitoring(request: &Request<RequestBody>) -> bool {
        Web::is_for_monitoring(request)
    }

    fn is_for_operators(uri: &Uri) -> bool {
        MonitoringPages::serves_path(uri.path()) || uri.path().starts_with(PATH_PREFIX)
    }

    fn slow_down(&self, request: &Request<RequestBody>, id: RequestId, connection: ConnectionInfo) -> Response<Body> {
        match self.roster.serving() {
            Some(node) => node.web.slow_down(request, id, connection),
            None => self.starting_response(id),
        }
    }
}

impl WebPort {
    fn starting_response(&self, id: RequestId) -> Response<Body> {
        let waiting_for = self.system.waits_for().unwrap_or_else(|| "try again".to_owned());
        unavailable(&format!("the machine is starting: {waiting_for}"), id)
    }
}

fn unavailable(message: &str, id: RequestId) -> Response<Body> {
    access::note_error_code("Unavailable");
    let error = json!({ "error": { "code": "Unavailable", "message": message } });
    with_request_id((StatusCode::SERVICE_UNAVAILABLE, [(RETRY_AFTER, "1")], Json(error)).into_response(), id)
}
