//! The S3 API's entry point. It takes each request through these steps in order: route, authenticate, run the
//! operation, report errors.

mod delegated;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{
    CONTENT_TYPE, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE, ORIGIN, RANGE, REFERER,
    RETRY_AFTER, SERVER, USER_AGENT,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use http_body_util::BodyExt;
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::metadata::bucket::{BucketRecord, Ownership};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_formats::http::host_of;
use onggi_observability::access;
use onggi_services::access::authorization::{Admission, RequestSender};
use onggi_services::access::policy::RequestOrigin;
use onggi_services::{BucketName, Principal, Secret, Services};

use crate::auth::{AuthOptions, Authenticator, SignedRequest, anonymous_body_integrity, look_up_secret, session_token};
use crate::bucket::logging::RequestFacts;
use crate::bucket::website::{SiteRequest, WebsiteReadMode};
use crate::bucket::{cors, website};
use crate::dialect::events::event_request;
use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::{hoisted, remove_unset, require_text};
use crate::iam::{self, IamApi};
use crate::object::post::{FormRequest, post_object};
use crate::reply::{self, APPLICATION_XML, Reply, ReplyBody};
use crate::request::Request;
use crate::request_body::{Incoming, RequestBody};
use crate::router::target::virtual_host_bucket;
use crate::router::{self, Operation, Query, Route, Target};
use crate::service_error::explain_full;
use crate::{authorize, condition_keys, dialect, owner, request_fields};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID_HEADER: HeaderName = HeaderName::from_static("x-amz-id-2");
/// AWS identifies the responding machine with this value.
pub const HOST_ID: &str = "onggi";

#[derive(Clone, Debug)]
pub struct S3Options {
    /// Domains for virtual-hosted requests, in which the bucket is the subdomain.
    pub domains: Vec<String>,
    /// Domains of static websites (`bucket::website::bucket_for_host`).
    pub website_domains: Vec<String>,
    /// Region that is reported for buckets without a location.
    pub region: String,
    /// Object ownership of new buckets whose request does not choose one.
    pub ownership: Ownership,
    /// Which signatures are accepted.
    pub auth: AuthOptions,
    /// Whether a key that may not list all buckets gets the buckets that it may list, instead of an error.
    pub always_lists_buckets: bool,
    /// Origins that may call buckets without CORS rules.
    pub cors_origins: Vec<String>,
}

impl Default for S3Options {
    fn default() -> Self {
        Self {
            domains: Vec::new(),
            website_domains: Vec::new(),
            region: "us-east-1".to_owned(),
            ownership: Ownership::Unset,
            auth: AuthOptions::default(),
            always_lists_buckets: false,
            cors_origins: Vec::new(),
        }
    }
}

impl S3Options {
    pub fn region_of<'a>(&'a self, bucket: &'a BucketRecord) -> &'a str {
        if bucket.location.is_empty() { &self.region } else { &bucket.location }
    }
}

/// Details of a request that come from its connection.
#[derive(Clone, Debug)]
pub struct RequestInfo {
    /// Returned as `x-amz-request-id`.
    pub id: Arc<str>,
    /// The client uses TLS, to this node or to a trusted proxy.
    pub tls: bool,
    /// `1.2` or `1.3`, if TLS ends at this node.
    pub tls_version: Option<&'static str>,
    /// The client's address. `None` if only a proxy knows it.
    pub source: Option<IpAddr>,
    /// Whether the request came through one of `gateway.trusted_proxies`.
    pub is_peer_trusted: bool,
}

impl RequestInfo {
    pub fn origin(&self) -> RequestOrigin {
        RequestOrigin {
            over_tls: self.tls,
            tls_version: self.tls_version,
            source: self.source,
            is_peer_trusted: self.is_peer_trusted,
        }
    }
}

/// Records in the audit log that the request concerns this object.
pub fn note_object(bucket: &BucketName, key: &str, version: Option<&str>) {
    access::note_object(|| match version {
        None => format!("{bucket}/{key}"),
        Some(version) => format!("{bucket}/{key}?versionId={version}"),
    });
}

/// The handler of S3 requests. It is cheap to clone.
#[derive(Clone)]
pub struct S3Api {
    services: Services,
    options: Arc<S3Options>,
    authenticator: Arc<Authenticator>,
    iam: Arc<IamApi>,
}

impl S3Api {
    pub fn new(services: Services, options: S3Options) -> Self {
        let authenticator = Arc::new(Authenticator::new(options.auth.clone()));
        let iam = Arc::new(IamApi::new(services.clone(), &options.auth));
        Self { services, options: Arc::new(options), authenticator, iam }
    }

    /// Handles a request. Errors become responses. The extensions of the response hold the `Operation`, if it is known.
    ///
    /// The future is boxed, because an async function is compiled in the crate that awaits it, together with everything
    /// that it calls.
    #[inline(never)]
    pub fn handle(&self, request: http::Request<Incoming>, info: RequestInfo) -> BoxFuture<'_, Reply> {
        Box::pin(self.handle_logged(request, info))
    }

    async fn handle_logged(&self, request: http::Request<Incoming>, info: RequestInfo) -> Reply {
        let facts = RequestFacts::from_request(&request, &info);
        let logs = &self.services.access_logs;
        let region = &self.options.region;
        let host = host_of(request.uri(), request.headers());
        let site = website::bucket_for_host(host, &self.options.website_domains).map(str::to_ascii_lowercase);
        // The wrappers get only a pointer to the future, because each of them would copy it.
        match site {
            Some(bucket) => {
                let answer = Box::pin(self.serve_website(&bucket, &request, &info));
                add_common_headers(facts.for_website().log_request(logs, region, answer).await, &info.id)
            }
            None => {
                let answer = pin!(self.handle_s3(request, &info));
                facts.log_request(logs, region, answer).await
            }
        }
    }

    async fn handle_s3(&self, request: http::Request<Incoming>, info: &RequestInfo) -> Reply {
        if iam::is_call(&request, &self.options.domains) {
            // The signature covers the form, so the form is read first.
            if let Err(overload) = ticket::await_body() {
                return refusal(overload.into(), &request, &info.id);
            }
            return add_common_headers(Box::pin(self.iam.answer(request, info)).await, &info.id);
        }
        let routed = router::route(request.method(), request.uri(), request.headers(), &self.options.domains);
        let routed = routed.and_then(|route| {
            if let Target::Bucket { bucket } | Target::Object { bucket, .. } = &route.target {
                bucket.check_reserved(self.services.dialect())?;
            }
            Ok(route)
        });
        let route = match routed {
            Ok(route) => route,
            Err(error) => return refusal(error, &request, &info.id),
        };
        let operation = route.operation;
        match &route.target {
            Target::Service => {}
            Target::Bucket { bucket } => access::note_object(|| bucket.to_string()),
            Target::Object { bucket, key } => note_object(bucket, key, route.query.get("versionId")),
        }
        // Boxed, because the future of an operation is large and would enlarge every future that contains it.
        let mut reply = add_common_headers(Box::pin(self.answer(request, route, info)).await, &info.id);
        reply.extensions_mut().insert(operation);
        reply
    }

    /// Runs a request that the web page makes about buckets, and records it in the access logs of those buckets.
    pub async fn log_console_request<B>(
        &self,
        request: RequestFacts,
        answer: impl Future<Output = http::Response<B>>,
    ) -> http::Response<B> {
        request.log_console_request(&self.services.access_logs, &self.options.region, answer).await
    }

    pub fn region(&self) -> &str {
        &self.options.region
    }

    /// Returns the service, bucket or object that a request addresses. Returns `None` for a website and for an invalid
    /// address.
    pub fn target_of(&self, uri: &Uri, headers: &HeaderMap) -> Option<Target> {
        let host = host_of(uri, headers);
        let is_website = website::bucket_for_host(host, &self.options.website_domains).is_some();
        if is_website { None } else { Target::parse(uri.path(), host, &self.options.domains).ok() }
    }

    /// Returns the route of a request. Returns `None` for a website and for a request that is no S3 operation.
    pub fn route_of(&self, request: &http::Request<Incoming>) -> Option<Route> {
        let host = host_of(request.uri(), request.headers());
        let is_website = website::bucket_for_host(host, &self.options.website_domains).is_some();
        if is_website || iam::is_call(request, &self.options.domains) {
            return None;
        }
        router::route(request.method(), request.uri(), request.headers(), &self.options.domains).ok()
    }

    /// Authenticates a request without a body on behalf of the extension that answers it. Returns the sender and
    /// the secret key, unless the request is anonymous.
    pub async fn authenticate_signer(
        &self,
        head: &Parts,
        target: &Target,
        query: &Query,
        info: &RequestInfo,
    ) -> Result<(RequestSender, Option<Secret>)> {
        let method = &head.method;
        let uri = &head.uri;
        let headers = &head.headers;
        let latest = self.services.accounts.latest_time();
        let signed = SignedRequest { method, uri, headers, query, target, now: SystemTime::now(), latest };
        if anonymous_body_integrity(&signed)?.is_some() {
            return Ok((
                condition_keys::sender(self.services.dialect(), None, info.origin(), None, headers, latest),
                None,
            ));
        }
        let mut principal = None::<Principal>;
        let mut secret = None::<Secret>;
        let token = session_token(headers, query);
        let services = &self.services;
        let principal_slot = &mut principal;
        let secret_slot = &mut secret;
        let look_up = |access_key| async move {
            *secret_slot = look_up_secret(services, access_key, token, principal_slot).await?;
            Ok(secret_slot.clone())
        };
        let authenticated = self.authenticator.authenticate(signed, look_up).await?;
        let (principal, secret) = principal.zip(secret).ok_or(ErrorCode::AccessDenied)?;
        access::note_user(&principal.name);
        Ok((
            condition_keys::sender(
                self.services.dialect(),
                Some(principal),
                info.origin(),
                Some(authenticated.signature),
                headers,
                latest,
            ),
            Some(secret),
        ))
    }

    /// Runs an IAM action for a user who is signed in to the web page.
    pub async fn call_iam_for(&self, caller: &Principal, form: &[u8], info: &RequestInfo) -> Reply {
        Box::pin(self.iam.answer_for(caller, form, info)).await
    }

    /// Answers a browser that visits the website of a bucket.
    async fn serve_website(&self, bucket: &str, request: &http::Request<Incoming>, info: &RequestInfo) -> Reply {
        let is_head = request.method() == Method::HEAD;
        let page = self.website_page(bucket, request, info).await;
        page.unwrap_or_else(|error| {
            access::note_error_code(error.code.as_str());
            website::error_page(error, &info.id, is_head)
        })
    }

    async fn website_page(&self, bucket: &str, request: &http::Request<Incoming>, info: &RequestInfo) -> Result<Reply> {
        let method = request.method();
        let uri = request.uri();
        let headers = request.headers();
        let bucket = BucketName::parse(bucket)?;
        let key = router::query::decode(uri.path().strip_prefix('/').unwrap_or(""))?;
        let site = SiteRequest { method, host: host_of(uri, headers), uri, tls: info.tls, key: &key };
        let target = Target::Object { bucket: bucket.clone(), key: key.clone() };
        if method == Method::OPTIONS {
            return cors::answer_preflight(&self.services, &self.options, &target, headers).await;
        }
        let configuration = self.services.buckets.website(&bucket, &key).await?;
        let read = |method: Method, key: String, read_mode: WebsiteReadMode| {
            self.read_anonymously(&bucket, method, key, read_mode, headers, info).boxed()
        };
        let mut reply = site.answer(&configuration, read).await?;
        if headers.contains_key(ORIGIN) {
            reply
                .headers_mut()
                .extend(cors::response_headers(&self.services, &self.options, &target, method, headers).await);
        }
        Ok(reply)
    }

    /// Runs GetObject or HeadObject anonymously, even if the request carries credentials.
    async fn read_anonymously(
        &self,
        bucket: &BucketName,
        method: Method,
        key: String,
        read_mode: WebsiteReadMode,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<Reply> {
        router::target::check_key(&key)?;
        let mut request = http::Request::new(http_body_util::Empty::new().map_err(|never| match never {}).boxed());
        let conditions = [RANGE, IF_RANGE, IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE];
        let conditions = if read_mode == WebsiteReadMode::Conditional { conditions.to_vec() } else { Vec::new() };
        for name in conditions.into_iter().chain([REFERER, USER_AGENT]) {
            if let Some(value) = headers.get(&name) {
                request.headers_mut().insert(name, value.clone());
            }
        }
        let operation = if method == Method::HEAD { Operation::HeadObject } else { Operation::GetObject };
        *request.method_mut() = method;
        let target = Target::Object { bucket: bucket.clone(), key };
        let mut reply = self.run(request, Route { operation, target, query: Query::default() }, info).await?;
        reply.extensions_mut().insert(operation);
        Ok(reply)
    }

    /// Responds with 503 to a request that was not processed.
    pub fn slow_down(request: &http::Request<Incoming>, info: &RequestInfo) -> Reply {
        let error = S3Error::new(ErrorCode::SlowDown).header(RETRY_AFTER, HeaderValue::from_static("1"));
        refusal(error, request, &info.id)
    }

    /// Runs the operation. Even an error response gets the bucket's CORS headers, because browsers hide a response
    /// without them.
    async fn answer(&self, request: http::Request<Incoming>, route: Route, info: &RequestInfo) -> Reply {
        let is_head = request.method() == Method::HEAD;
        let is_s3_control = route.operation.is_s3_control();
        let path = request.uri().path().to_owned();
        let cors = if request.headers().contains_key(ORIGIN) && route.operation != Operation::Preflight {
            let method = request.method();
            let headers = request.headers();
            Box::pin(cors::response_headers(&self.services, &self.options, &route.target, method, headers)).await
        } else {
            HeaderMap::new()
        };
        let outcome = match route.operation {
            Operation::Preflight => {
                Box::pin(cors::answer_preflight(&self.services, &self.options, &route.target, request.headers())).await
            }
            Operation::PostObject => Box::pin(self.handle_post_form(request, route, info)).await,
            _ => self.run(request, route, info).await,
        };
        let outcome = explain_full(&self.services, outcome).await;
        let outcome = outcome.map_err(|error| if is_s3_control { error.for_s3_control() } else { error });
        let mut reply = outcome.unwrap_or_else(|error| error_reply(error, &path, &info.id, is_head));
        if reply.status().is_client_error() && self.services.dialect().is_minio() {
            dialect::adapt_error_reply(&mut reply, is_head);
        }
        reply.headers_mut().extend(cors);
        reply
    }

    async fn handle_post_form(
        &self,
        request: http::Request<Incoming>,
        route: Route,
        info: &RequestInfo,
    ) -> Result<Reply> {
        let (head, body) = request.into_parts();
        let bucket_url = self.bucket_url(&route.target, &head.uri, &head.headers, info.tls);
        let form = FormRequest {
            bucket: route.target.bucket()?,
            query: &route.query,
            bucket_url: &bucket_url,
            headers: &head.headers,
            request_id: &info.id,
            origin: info.origin(),
            body,
        };
        post_object(&self.services, &self.authenticator, form).await
    }

    async fn run(&self, request: http::Request<Incoming>, route: Route, info: &RequestInfo) -> Result<Reply> {
        let operation = route.operation;
        let request = self.admit(request, route, info).await?;
        self.run_admitted(operation, request).await
    }

    async fn run_admitted(&self, operation: Operation, request: Request) -> Result<Reply> {
        let key = request.target.object().map_or("", |(_, key)| key);
        let hides_missing_keys = authorize::hides_missing(request.restricted.as_ref(), key);
        let reply = if request.dialect.is_minio() {
            Box::pin(dialect::run(&self.services, operation, request)).await
        } else {
            operation.run(&self.services, request).await
        };
        reply.map_err(|error| if hides_missing_keys { authorize::mask_missing_key(error) } else { error })
    }

    /// Runs an operation for a user whom another API has authenticated. The same rules apply as for a signed request.
    pub async fn run_for(&self, user: Principal, request: http::Request<Bytes>, info: &RequestInfo) -> Result<Reply> {
        let route = router::route(request.method(), request.uri(), request.headers(), &[])?;
        let operation = route.operation;
        let (head, document) = request.into_parts();
        let mut request = self.admit_for(user, route, head.headers, info).await?;
        request.body = RequestBody::from_bytes(document);
        self.run_admitted(operation, request).await
    }

    /// Authorizes and counts a request of a user whom another API has authenticated, exactly as a signed request. The
    /// result has an empty body, which the caller replaces if the operation reads one.
    pub async fn admit_for(
        &self,
        user: Principal,
        route: Route,
        mut headers: HeaderMap,
        info: &RequestInfo,
    ) -> Result<Request> {
        remove_unset(&mut headers);
        let dialect = self.dialect_of(&route);
        if dialect.is_minio() {
            dialect::keys::check_exact(dialect, &route)?;
        }
        let now = self.services.accounts.latest_time();
        let sender = condition_keys::sender(self.services.dialect(), Some(user), info.origin(), None, &headers, now);
        self.admit_as(sender, &Uri::default(), headers, RequestBody::from_bytes(Bytes::new()), route, info).await
    }

    /// Authenticates the request and determines the owner in whose name it runs. The body has not been read at this
    /// point.
    async fn admit(&self, request: http::Request<Incoming>, mut route: Route, info: &RequestInfo) -> Result<Request> {
        let (mut head, incoming) = request.into_parts();
        let latest = self.services.accounts.latest_time();
        let signed = SignedRequest {
            method: &head.method,
            uri: &head.uri,
            headers: &head.headers,
            query: &route.query,
            target: &route.target,
            now: SystemTime::now(),
            latest,
        };
        let (principal, body, signature, is_presigned) = match anonymous_body_integrity(&signed)? {
            Some(body) => (None, body, None, false),
            None => {
                let mut principal = None;
                let services = &self.services;
                let principal_slot = &mut principal;
                let token = session_token(&head.headers, &route.query);
                let authenticated = self
                    .authenticator
                    .authenticate(signed, |access_key| look_up_secret(services, access_key, token, principal_slot))
                    .await?;
                let principal = principal.ok_or(ErrorCode::AccessDenied)?;
                (Some(principal), authenticated.body, Some(authenticated.signature), authenticated.presigned)
            }
        };
        remove_unset(&mut head.headers);
        if is_presigned {
            hoisted::add_to(&mut head.headers, &route.query, route.operation)?;
        }
        let dialect = self.dialect_of(&route);
        if dialect.is_minio() {
            dialect::headers::translate(route.operation, &mut head.headers);
            route.query.remove_if_empty("versionId");
            Box::pin(dialect::keys::resolve_route(&self.services, dialect, &mut route)).await?;
        }
        let sender =
            condition_keys::sender(self.services.dialect(), principal, info.origin(), signature, &head.headers, latest);
        self.admit_as(sender, &head.uri, head.headers, RequestBody::new(incoming, body), route, info).await
    }

    fn dialect_of(&self, route: &Route) -> Dialect {
        dialect::for_bucket(&self.services, route.target.bucket().ok())
    }

    async fn admit_as(
        &self,
        sender: RequestSender,
        uri: &Uri,
        headers: HeaderMap,
        body: RequestBody,
        route: Route,
        info: &RequestInfo,
    ) -> Result<Request> {
        let bucket_url = match route.operation {
            Operation::CompleteMultipartUpload => self.bucket_url(&route.target, uri, &headers, info.tls),
            _ => String::new(),
        };
        let origin = sender.origin;
        let facts = sender.facts.clone();
        let Admission { principal, restricted, .. } =
            authorize_and_count(&self.services, sender, &route, &headers, &info.id).await?;
        require_text(&headers)?;
        let dialect = self.dialect_of(&route);
        if dialect.is_minio() {
            dialect::headers::check(route.operation, &headers)?;
        } else {
            request_fields::check_headers(route.operation, &headers)?;
        }
        owner::check_expected(&headers, "x-amz-expected-bucket-owner", &principal)?;
        Ok(Request {
            options: self.options.clone(),
            dialect,
            principal,
            restricted,
            origin,
            facts,
            target: route.target,
            query: route.query,
            headers,
            bucket_url,
            body,
        })
    }

    /// Returns the URL of the bucket in the style of the request: `http://host:port/bucket` or
    /// `http://bucket.host:port`.
    fn bucket_url(&self, target: &Target, uri: &Uri, headers: &HeaderMap, tls: bool) -> String {
        let scheme = if tls { "https" } else { "http" };
        let host = host_of(uri, headers);
        match target.bucket() {
            Ok(bucket) if virtual_host_bucket(host, &self.options.domains).is_none() => {
                [scheme, "://", host, "/", bucket.as_str()].concat()
            }
            _ => [scheme, "://", host].concat(),
        }
    }
}

/// Authorizes a request, and then counts it against its bucket's limits. An anonymous request is charged to the
/// allowance for the bucket owner's visitors.
pub(crate) async fn authorize_and_count(
    services: &Services,
    sender: RequestSender,
    route: &Route,
    headers: &HeaderMap,
    request_id: &str,
) -> Result<Admission> {
    let is_anonymous = sender.principal.is_none();
    let request = event_request(services, &sender, headers, request_id);
    let mut admission = authorize::admit(services, sender, route, headers).await?;
    admission.principal.request = Some(request);
    if let (Some(_), Ok(bucket)) = (admission.principal.required_grant, route.target.bucket()) {
        ticket::enter_bucket_later(bucket.as_str(), is_anonymous.then_some(admission.principal.user)).await?;
        return Ok(admission);
    }
    if is_anonymous {
        ticket::admit(Sender::VisitorOf(admission.principal.user)).await?;
    }
    if let Target::Bucket { bucket } | Target::Object { bucket, .. } = &route.target {
        ticket::enter_bucket(bucket.as_str())?;
    }
    Ok(admission)
}

/// Responds to a request that is refused before it is processed.
pub fn refusal(error: S3Error, request: &http::Request<Incoming>, request_id: &str) -> Reply {
    let is_head = request.method() == Method::HEAD;
    add_common_headers(error_reply(error, request.uri().path(), request_id, is_head), request_id)
}

fn error_reply(error: S3Error, path: &str, request_id: &str, is_head: bool) -> Reply {
    access::note_error_code(error.code.as_str());
    let error = if error.resource.is_none() { error.resource(path) } else { error };
    let body = if is_head { ReplyBody::empty() } else { ReplyBody::Whole(error.to_xml(request_id, HOST_ID).into()) };
    let mut reply = reply::with_body(error.code.status(), body);
    reply.headers_mut().insert(CONTENT_TYPE, APPLICATION_XML);
    reply.headers_mut().extend(error.headers);
    reply.extensions_mut().insert(error.code);
    reply
}

/// Adds the headers that all responses have.
fn add_common_headers(mut reply: Reply, request_id: &str) -> Reply {
    reply::insert(reply.headers_mut(), REQUEST_ID, request_id);
    reply.headers_mut().insert(HOST_ID_HEADER, HeaderValue::from_static(HOST_ID));
    reply.headers_mut().insert(SERVER, HeaderValue::from_static("Onggi"));
    reply::capitalize_header_names(&mut reply);
    reply
}
