//! Authentication of the admin API. A request needs either a session of the web console, or a Version 4 signature in
//! the `Authorization` header, which is verified as for S3 but with a separate service name.
//!
//! Invariant: only enabled admins are accepted, and none of their limited access keys. Access tokens and app passwords
//! of the drive are refused, because they were given to programs.
//!
//! Invariant: the operation reads the same bytes that were verified. Only the bodies of backups are too large for that.
//! They are passed on unread once the signature of the headers is verified, and TLS protects them.

use std::time::{Duration, SystemTime};

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CACHE_CONTROL};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use onggi_admission::ticket;
use onggi_formats::reason::Reason;
use onggi_observability::access;
use onggi_s3::auth::body::{BodyDecoder, BodyIntegrity};
use onggi_s3::auth::{SignedRequest, extract_secret};
use onggi_s3::router::{Query, Target};
use onggi_services::accounts::identity::Credentials;
use onggi_services::{Error, ErrorKind, Principal};
use onggi_web_middleware::auth::authenticate;
use tokio::time::timeout;

use crate::PATH_PREFIX;
use crate::error::AdminError;
use crate::router::AdminApi;

/// The largest request body. It exceeds any valid request, which has only a few names and numbers.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The time limit for the body. It is read before the client is authenticated, and meanwhile the request occupies one
/// of a limited number of slots.
const BODY_TIME_MAX: Duration = Duration::from_secs(20);

/// Middleware: authenticates the admin, adds the principal to the request, and writes the audit log.
pub async fn require_admin(State(api): State<AdminApi>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let action = Action::from_request(&head);
    let admitted = async {
        if is_backup_path(path_of(&head)) {
            return Ok((admit(&api, &head, None).await?, body));
        }
        let body = read(body).await?;
        Ok::<_, AdminError>((admit(&api, &head, Some(&body)).await?, Body::from(body)))
    };
    let admitted = admitted.await;
    let mut response = match admitted {
        Ok((principal, body)) => {
            let mut request = Request::from_parts(head, body);
            let name = principal.name.clone();
            let access_key = principal.access_key.clone();
            request.extensions_mut().insert(principal);
            let response = next.run(request).await;
            action.log_completed(&name, &access_key, response.status());
            response
        }
        Err(error) => {
            action.log_refused(&error);
            error.into_response()
        }
    };
    // Responses may contain secrets, which browsers must not cache.
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns whether the route, given without the prefix, streams its body and therefore takes only signed requests.
pub fn is_backup_path(path: &str) -> bool {
    ["/backup/", "/restores/"].iter().any(|prefix| path.starts_with(prefix))
}

async fn read(body: Body) -> Result<Bytes, AdminError> {
    ticket::await_body().map_err(Error::Overload)?;
    let unreadable = || {
        AdminError::invalid(format!("the request body is unreadable, too slow, or longer than {BODY_BYTES_MAX} bytes"))
    };
    match timeout(BODY_TIME_MAX, to_bytes(body, BODY_BYTES_MAX)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(_)) | Err(_) => Err(unreadable()),
    }
}

/// Authenticates the request, and checks that its sender is an admin. `body` is `None` for a backup, whose body is not
/// read here.
async fn admit(api: &AdminApi, head: &Parts, body: Option<&Bytes>) -> Result<Principal, AdminError> {
    let principal = if head.headers.contains_key(AUTHORIZATION) {
        authenticate_signature(api, head, body).await?
    } else if body.is_none() {
        return Err(AdminError::unauthenticated("requests of backups must be signed"));
    } else {
        authenticate_session(api, head).await?
    };
    if principal.limits.is_some() {
        return Err(
            AdminError::denied("a limited access key cannot use the admin API".to_owned()).because(Reason::LimitedKey)
        );
    }
    if principal.admin {
        return Ok(principal);
    }
    let name = principal.name.clone();
    Err(AdminError::denied(format!("{name} is not an admin")).because(Reason::NotAnAdmin { name }))
}

/// Authenticates the session of the web console, whose cookie is the only proof of identity without an `Authorization`
/// header.
async fn authenticate_session(api: &AdminApi, head: &Parts) -> Result<Principal, AdminError> {
    let caller = authenticate(&api.services.accounts, head).await.map_err(|error| AdminError::from_auth(&error))?;
    Ok(caller.principal)
}

async fn authenticate_signature(api: &AdminApi, head: &Parts, body: Option<&Bytes>) -> Result<Principal, AdminError> {
    let query = Query::parse(head.uri.query().unwrap_or("")).map_err(AdminError::from_s3)?;
    let signed = SignedRequest {
        method: &head.method,
        uri: &head.uri,
        headers: &head.headers,
        query: &query,
        target: &Target::Service,
        now: SystemTime::now(),
        latest: api.services.accounts.latest_time(),
    };
    let mut principal = None;
    let principal_slot = &mut principal;
    let authenticated = api
        .authenticator
        .authenticate(signed, async |access_key| {
            access::note_access_key(&access_key);
            extract_secret(credentials(api, head, &access_key).await, principal_slot)
        })
        .await
        .map_err(AdminError::from_s3)?;
    match (body, authenticated.body) {
        (Some(body), integrity) => check_body(head, body, integrity)?,
        (None, BodyIntegrity::Unsigned) => {}
        (None, _) => return Err(AdminError::invalid("x-amz-content-sha256 must be UNSIGNED-PAYLOAD here".into())),
    }
    let principal = principal.ok_or_else(|| AdminError::unauthenticated("the request is not signed"))?;
    access::note_user(&principal.name);
    Ok(principal)
}

/// Looks up the credentials of the signer. For the cluster status, a node without a quorum falls back to its local
/// state, so that admins can see what is wrong.
async fn credentials(api: &AdminApi, head: &Parts, access_key: &str) -> Result<Credentials, Error> {
    let is_status_request = head.method == Method::GET && ["/status", "/cluster", "/hosts"].contains(&path_of(head));
    if !is_status_request || !api.system.is_cut_off() {
        match api.services.identity.credentials(access_key).await {
            Err(error) if is_status_request && error.kind() == ErrorKind::Unavailable => {}
            known => return known,
        }
    }
    api.services.identity.credentials_from_local_copy(access_key).await
}

fn check_body(head: &Parts, body: &Bytes, integrity: BodyIntegrity) -> Result<(), AdminError> {
    if !matches!(integrity, BodyIntegrity::Sha256(_)) {
        return Err(AdminError::invalid("the body must be signed: x-amz-content-sha256 must be its SHA-256".into()));
    }
    let mut decoder = BodyDecoder::new(integrity, &head.headers).map_err(AdminError::from_s3)?;
    let mut rest = body.clone();
    while decoder.decode(&mut rest).map_err(AdminError::from_s3)?.is_some() {}
    decoder.finish().map(drop).map_err(AdminError::from_s3)
}

/// Returns the path below the prefix, as it appears in the audit log.
pub fn path_of(head: &Parts) -> &str {
    let path = head.uri.path();
    path.strip_prefix(PATH_PREFIX).unwrap_or(path)
}

// Audit log: one line for an admin request, accepted or refused, with the target `onggi::audit`.
// Invariant: this line has nothing of the body, which may contain secrets (see `onggi_admin_wire::audit`).

pub struct Action {
    method: Method,
    path: String,
}

impl Action {
    pub fn from_request(head: &Parts) -> Self {
        Self { method: head.method.clone(), path: path_of(head).to_string() }
    }

    pub fn log_completed(&self, user: &str, access_key: &str, status: StatusCode) {
        let method = self.method.as_str();
        let path = self.path.as_str();
        // Watchers poll every second, and a backup makes a request for each large object. These requests appear only in
        // the access log.
        if status.is_success()
            && (matches!(path, "/hosts" | "/requests" | "/traffic") || is_backup_path(path) && path.contains("/blobs/"))
        {
            return;
        }
        tracing::info!(target: "onggi::audit", user, access_key, method, path, status = status.as_u16(), "admin request");
    }

    pub fn log_refused(&self, error: &AdminError) {
        let method = self.method.as_str();
        let path = self.path.as_str();
        tracing::warn!(target: "onggi::audit", method, path, code = error.code(), "admin request refused");
    }
}
