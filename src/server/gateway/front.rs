//! The steps that every request takes before it reaches an API, and that its response takes afterwards. Their order is:
//! request ID, admission, tracing span, API, access log.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, ETAG, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body, Incoming};
use onggi_admission::proxies::Proxies;
use onggi_admission::{Admission, Arrival, RequestSlot, ticket};
use onggi_cluster::ThisHost;
use onggi_config::gateway::GatewayConfig;
use onggi_observability::access::with_note;
use tracing::Instrument;

use crate::access_log::{Observers, RequestId, RequestObserver, RequestTracker};
use crate::activity::RequestGuard;
use crate::body::{ReceivedBody, Receiving, RequestBody, Sending, SentBody, UnreadBody};
use crate::connection::{BoxError, ConnectionInfo, Service};

/// The delay in seconds for 429 and 503 responses without their own `Retry-After`. Without the header, some clients
/// retry at once and others never.
const RETRY_AFTER_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// The same delay in milliseconds. aws-cli 2.36 reads this header and not `Retry-After`. Without it, all its attempts
/// are made within 150 ms unless the error is `SlowDown`, so they fail before a new leader is elected.
const SDK_RETRY_AFTER: (HeaderName, HeaderValue) =
    (HeaderName::from_static("x-amz-retry-after"), HeaderValue::from_static("1000"));

/// A response of this size keeps its request charged until the last byte is sent. Smaller ones fit into the socket.
const CHARGED_DOCUMENT_BYTES_MIN: u64 = 16 << 10;

/// An API behind a listener. Its responses carry the request ID and, for the access log, an `OperationName`.
pub trait Api: Clone + Send + Sync + 'static {
    const NAME: &'static str;
    const IS_FOR_AWS_SDKS: bool = false;
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static;

    fn handle(
        &self,
        request: Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// Returns whether to answer the request even when the node is overloaded, so that monitoring still works.
    fn is_for_monitoring(_request: &Request<RequestBody>) -> bool {
        false
    }

    /// Returns whether the request monitors or manages the store. Repairs do not slow down for such requests.
    fn is_for_operators(_uri: &Uri) -> bool {
        false
    }

    /// Returns an observer for a request that has just arrived, if an extension wants to know how it ends.
    fn observe(&self, _request: &Request<RequestBody>) -> Option<Box<dyn RequestObserver>> {
        None
    }

    /// Returns the 503 response to a request that was not admitted: nothing was done, and the client should retry after
    /// a pause.
    fn slow_down(
        &self,
        request: &Request<RequestBody>,
        id: RequestId,
        connection: ConnectionInfo,
    ) -> Response<Self::Body>;
}

/// The request's operation, in the extensions of the response.
#[derive(Clone, Copy, Debug)]
pub struct OperationName(pub &'static str);

#[derive(Clone)]
pub struct Front<A> {
    api: A,
    admission: Arc<Admission>,
    proxies: Proxies,
    stall_max: Duration,
    observers: Arc<Observers>,
    host: ThisHost,
}

impl<A: Api> Front<A> {
    pub fn new(
        api: A,
        config: &GatewayConfig,
        admission: Arc<Admission>,
        observers: Arc<Observers>,
        host: ThisHost,
    ) -> Self {
        Self { api, admission, proxies: Proxies::new(config), stall_max: config.stall_timeout, observers, host }
    }

    pub(crate) fn api(&self) -> &A {
        &self.api
    }

    /// Takes a request through all steps. The guard is held until the last byte of the response.
    pub(crate) async fn answer<B>(
        &self,
        request: Request<B>,
        connection: ConnectionInfo,
        guard: RequestGuard,
    ) -> Response<SentBody<A::Body, RequestTracker>>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + Unpin + 'static,
    {
        let id = RequestId::random();
        let client = self.proxies.client(connection.peer.ip(), connection.proxied_address, request.headers());
        let connection =
            ConnectionInfo { client, is_peer_trusted: self.proxies.is_trusted(connection.peer.ip()), ..connection };
        let activity = guard.connection();
        let mut tracker = RequestTracker::begin(A::NAME, id, connection, &request, self.observers.clone(), guard);
        let is_for_operators = A::is_for_operators(request.uri());
        // A request that waits leaves its body unread. In HTTP/2, that would use up the window that all streams of the
        // connection share, unless the streams have small windows, as they do where memory is scarce.
        let has_own_window = request.version() < Version::HTTP_2 || self.admission.is_memory_scarce();
        let may_wait = has_own_window || request.body().is_end_stream();
        let mut slot =
            self.admission.admit(activity.clone(), Arrival { address: client.address, may_wait, is_for_operators });
        let host = (!is_for_operators).then(|| self.host.clone());
        let receiving = Receiving {
            stall_max: self.stall_max,
            bytes_received: tracker.bytes_received(),
            connection: activity,
            slot: slot.clone(),
            host: host.clone(),
        };
        let request = request.map(|body| ReceivedBody::new(body, receiving));
        let (mut request, unread_body) = UnreadBody::wrap_request(request);
        tracker.observer = self.api.observe(&request);
        let mut response = if slot.is_some() || A::is_for_monitoring(&request) {
            if let Some(slot) = &slot {
                request.extensions_mut().insert(slot.clone());
            }
            let span = tracing::info_span!("request", request_id = %id, api = A::NAME);
            ticket::with_ticket(slot.clone(), with_note(tracker.note(), self.api.handle(request, id, connection)))
                .instrument(span)
                .await
        } else {
            let response = with_note(tracker.note(), async { self.api.slow_down(&request, id, connection) }).await;
            drop(request);
            response
        };
        // Admission has ended the request. The API blames the client for the broken body, which would keep the client
        // from trying again, so answer 503 instead.
        if response.status().is_client_error() && slot.as_ref().is_some_and(RequestSlot::was_ended) {
            let request = Request::new(RequestBody::default());
            let operation = response.extensions_mut().remove::<OperationName>();
            let cors = std::mem::take(response.headers_mut());
            response = with_note(tracker.note(), async { self.api.slow_down(&request, id, connection) }).await;
            for (name, value) in cors.iter().filter(|(name, _)| name.as_str().starts_with("access-control-")) {
                response.headers_mut().insert(name, value.clone());
            }
            if let Some(operation) = operation {
                response.extensions_mut().insert(operation);
            }
        }
        let document_bytes = document_bytes(&response);
        // The error page of a website is a download like any other.
        let status = if response.headers().contains_key(ETAG) { StatusCode::OK } else { response.status() };
        if let Some(slot) = &slot {
            slot.on_response_ready(status, document_bytes);
        }
        // Errors are short, and must not wait for a limit on bytes.
        if !status.is_success() {
            slot = None;
        }
        if matches!(response.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            response.headers_mut().entry(RETRY_AFTER).or_insert(RETRY_AFTER_SECONDS);
            response.headers_mut().extend(A::IS_FOR_AWS_SDKS.then_some(SDK_RETRY_AFTER));
        }
        unread_body.settle(&mut response).await;
        tracker.record_response(response.status(), response.extensions().get::<OperationName>().copied());
        let content_length =
            response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let has_charged_pieces = document_bytes >= CHARGED_DOCUMENT_BYTES_MIN;
        let sending = Sending { content_length, slot, has_charged_pieces, host };
        response.map(|body| SentBody::new(body, sending, tracker))
    }
}

impl<A: Api> Service for Front<A> {
    type Body = SentBody<A::Body, RequestTracker>;

    fn call(
        &self,
        request: Request<Incoming>,
        connection: ConnectionInfo,
        guard: RequestGuard,
    ) -> impl Future<Output = Response<Self::Body>> + Send {
        self.answer(request, connection, guard)
    }

    fn reclaim_connection(&self) {
        self.admission.reclaim_connection();
    }
}

/// Returns the size of a response that is in memory as a whole, like a listing. Downloads have an ETag, and are read piece
/// by piece.
fn document_bytes<B: Body>(response: &Response<B>) -> u64 {
    if response.headers().contains_key(ETAG) {
        return 0;
    }
    response.body().size_hint().exact().unwrap_or(0)
}
