//! Authentication for the drive API and all compatible APIs (docs/reference/accounts.md). This module extracts the
//! credentials from a request, and `services::accounts` verifies them.
//!
//! Invariant: a request that changes something and authenticates with a cookie must prove that one of our pages sent
//! it.

use std::net::IpAddr;
use std::time::Duration;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CACHE_CONTROL, COOKIE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use onggi_admission::Overload;
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::id::UserId;
use onggi_formats::reason::{Message, Reason};
use onggi_observability::access;
use onggi_services::accounts::identity::IdentityService;
use onggi_services::accounts::{AccountError, AccountService, Caller, KeySession, Proof};
use onggi_services::{Error, ErrorKind};

use crate::error_json::{ErrorJson, internal_error};

pub type Result<T> = std::result::Result<T, AuthError>;

/// The name of the session cookie. Browsers accept a cookie with this prefix only over HTTPS and for this host,
/// whatever a subdomain or a page over HTTP sets (RFC 6265bis §4.1.3).
pub const COOKIE_NAME: &str = "__Host-onggi";

pub const CSRF_HEADER: HeaderName = HeaderName::from_static("x-onggi-csrf");

/// Returns a user's account id. Dropbox's SDKs require exactly 40 characters.
pub fn account_id(user: UserId) -> String {
    format!("onggi:{:034x}", user.0)
}

/// The address of the client. The web listener adds it to every request.
#[derive(Clone, Copy, Debug)]
pub struct PeerAddress(pub IpAddr);

/// Authenticates the caller from the head of a request, before any of its body is read, and counts the request against
/// the caller's limits.
pub async fn authenticate(accounts: &AccountService, head: &Parts) -> Result<Caller> {
    let address = PeerAddress::from_parts(head)?.ip();
    let basic;
    let cookie;
    let proof = match single_header(&head.headers, AUTHORIZATION)? {
        Some(authorization) => match split_scheme(authorization) {
            ("bearer", token) => Proof::Bearer(token),
            ("basic", encoded) => {
                basic = decode_basic(encoded).ok_or(AccountError::InvalidToken)?;
                Proof::Basic { user: &basic.0, password: &basic.1 }
            }
            _ => return Err(AccountError::Invalid("Authorization must be `Bearer TOKEN` or `Basic …`".into()).into()),
        },
        None => {
            cookie = session_cookie(&head.headers)?.ok_or(AccountError::NoProof)?;
            Proof::Console { cookie: &cookie, csrf: csrf_to_check(head)? }
        }
    };
    let caller = accounts.caller(proof, address).await?;
    access::note_user(&caller.principal.name);
    ticket::admit(Sender::User(caller.principal.user)).await?;
    Ok(caller)
}

/// Authenticates a MinIO user on the web page. Returns `None` if the request has other credentials or none.
///
/// `authenticate` refuses such a session, so it works only on the routes that call this function.
pub async fn authenticate_key_session(
    accounts: &AccountService,
    identity: &IdentityService,
    head: &Parts,
) -> Result<Option<KeySession>> {
    if head.headers.contains_key(AUTHORIZATION) {
        return Ok(None);
    }
    let Some(cookie) = session_cookie(&head.headers)?.filter(|cookie| KeySession::is_cookie(cookie)) else {
        return Ok(None);
    };
    let address = PeerAddress::from_parts(head)?.ip();
    let csrf = csrf_to_check(head)?;
    let session = accounts.key_session(identity, &cookie, csrf, address).await?;
    access::note_user(&session.principal.name);
    access::note_access_key(&session.key.access_key);
    ticket::admit(Sender::Key(session.principal.user, session.key.access_key.clone())).await?;
    Ok(Some(session))
}

/// Checks where a request with a session cookie comes from, and returns its CSRF token if its method needs one.
fn csrf_to_check(head: &Parts) -> Result<Option<&str>> {
    refuse_other_pages(&head.headers)?;
    let is_safe = matches!(head.method, Method::GET | Method::HEAD);
    Ok(if is_safe { None } else { Some(single_header(&head.headers, CSRF_HEADER)?.unwrap_or("")) })
}

/// Refuses the session cookie on requests from other pages, except navigations. Browsers also send cookies for pages on
/// other ports of the host, such as HTML that somebody stored in a bucket. Such a page could embed the user's files, or
/// run them as scripts. It may only link to them (Fetch Metadata Request Headers).
fn refuse_other_pages(headers: &HeaderMap) -> Result<()> {
    let header = |name: &str| headers.get(name).map(HeaderValue::as_bytes);
    let is_from_other_page = matches!(header("sec-fetch-site"), Some(b"same-site" | b"cross-site"));
    if is_from_other_page && header("sec-fetch-dest") != Some(b"document") {
        Err(AccountError::Denied("only the web page itself can use its session".into()).into())
    } else {
        Ok(())
    }
}

/// The token of `Authorization: Bearer …`, if there is one.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    match split_scheme(single_header(headers, AUTHORIZATION).ok()??) {
        ("bearer", token) => Some(token),
        _ => None,
    }
}

impl PeerAddress {
    pub fn from_parts(head: &Parts) -> Result<Self> {
        Ok(*head.extensions.get().ok_or_else(|| AccountError::Invalid("the client's address is unknown".into()))?)
    }

    pub fn ip(self) -> IpAddr {
        self.0
    }
}

impl<S: Sync> FromRequestParts<S> for PeerAddress {
    type Rejection = AuthError;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self> {
        Self::from_parts(head)
    }
}

/// The value of the session cookie, if there is one.
pub fn session_cookie(headers: &HeaderMap) -> Result<Option<String>> {
    cookie(headers, COOKIE_NAME)
}

/// Returns the value of a cookie. Two cookies of the same name are refused, because either could be ours.
pub fn cookie(headers: &HeaderMap, name: &str) -> Result<Option<String>> {
    let mut found = None;
    for header in headers.get_all(COOKIE) {
        for pair in header.to_str().unwrap_or("").split(';') {
            let Some((_, value)) = pair.trim().split_once('=').filter(|(cookie_name, _)| *cookie_name == name) else {
                continue;
            };
            if found.replace(value.to_owned()).is_some() {
                return Err(AccountError::Invalid("the request has the same cookie twice".into()).into());
            }
        }
    }
    Ok(found)
}

fn single_header(headers: &HeaderMap, name: HeaderName) -> Result<Option<&str>> {
    let mut values = headers.get_all(name).iter();
    let value = values.next();
    if values.next().is_some() {
        return Err(
            AccountError::Invalid("the request has more than one Authorization or X-Onggi-CSRF header".into()).into()
        );
    }
    Ok(value.map(|value| value.to_str().unwrap_or("")))
}

/// Splits an `Authorization` header into its scheme, in lower case, and the rest. Scheme names are case-insensitive
/// (RFC 9110 §11.1).
fn split_scheme(authorization: &str) -> (&'static str, &str) {
    let (scheme, rest) = authorization.trim().split_once(' ').unwrap_or((authorization, ""));
    let known = ["bearer", "basic"].into_iter().find(|known| scheme.eq_ignore_ascii_case(known));
    (known.unwrap_or(""), rest.trim())
}

/// Returns the user name or mail address of a request's Basic credentials.
pub fn basic_user(headers: &HeaderMap) -> Option<String> {
    match split_scheme(headers.get(AUTHORIZATION)?.to_str().ok()?) {
        ("basic", encoded) => decode_basic(encoded).map(|(user, _)| user),
        _ => None,
    }
}

/// Decodes Basic credentials. The user name contains no colon (RFC 7617).
fn decode_basic(encoded: &str) -> Option<(String, String)> {
    let decoded = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

// The response to a request that is not authenticated or not allowed: maps account errors to a status and a code. An
// infrastructure fault is never reported as wrong credentials, but as 503 with `Retry-After`.

const UNAVAILABLE_FOR: Duration = Duration::from_secs(2);
/// The `Retry-After` for a rate-limited request. Even the lowest rate limit allows one request per second.
pub const RATE_LIMITED_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct AuthError(pub AccountError);

impl From<AccountError> for AuthError {
    fn from(error: AccountError) -> Self {
        Self(error)
    }
}

impl From<Overload> for AuthError {
    fn from(overload: Overload) -> Self {
        Self(AccountError::Service(Error::Overload(overload)))
    }
}

impl AuthError {
    pub fn status_and_code(&self) -> (StatusCode, &'static str) {
        match &self.0 {
            AccountError::NoProof
            | AccountError::InvalidToken
            | AccountError::ExpiredToken
            | AccountError::WrongPassword
            | AccountError::PasswordChanged => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            AccountError::FactorNeeded(_) => (StatusCode::UNAUTHORIZED, "second_factor_required"),
            AccountError::WrongFactor(_) => (StatusCode::UNAUTHORIZED, "wrong_second_factor"),
            AccountError::EnrolmentNeeded => (StatusCode::FORBIDDEN, "enrolment_required"),
            AccountError::Stale => (StatusCode::CONFLICT, "begin_again"),
            AccountError::Disabled | AccountError::Denied(_) => (StatusCode::FORBIDDEN, "denied"),
            AccountError::TooManyAttempts { .. } => (StatusCode::TOO_MANY_REQUESTS, "too_many_attempts"),
            AccountError::Busy => (StatusCode::SERVICE_UNAVAILABLE, "overloaded"),
            AccountError::PasswordRule(_) => (StatusCode::BAD_REQUEST, "password_rule"),
            AccountError::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid"),
            AccountError::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            AccountError::TooMany { .. } => (StatusCode::CONFLICT, "too_many"),
            AccountError::Hashing(_) => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
            AccountError::Service(Error::Overload(Overload::Rate)) => {
                (StatusCode::TOO_MANY_REQUESTS, "too_many_requests")
            }
            AccountError::Service(error) => match error.kind() {
                ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
                ErrorKind::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, "overloaded"),
                ErrorKind::Full => (StatusCode::SERVICE_UNAVAILABLE, "full"),
                ErrorKind::Invalid => (StatusCode::BAD_REQUEST, "invalid"),
                _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
            },
        }
    }

    /// The message for people. Details of internal errors are only logged.
    pub fn message(&self) -> Message {
        let (status, _) = self.status_and_code();
        match status {
            StatusCode::INTERNAL_SERVER_ERROR => internal_error(),
            StatusCode::SERVICE_UNAVAILABLE if matches!(self.0, AccountError::Service(_)) => {
                Reason::ServerUnavailable.message("the server is temporarily unavailable: try again")
            }
            _ => self.0.message(),
        }
    }

    pub fn retry_after(&self) -> Option<Duration> {
        match (&self.0, self.status_and_code().0) {
            (AccountError::TooManyAttempts { retry_after }, _) => Some(*retry_after),
            (_, StatusCode::TOO_MANY_REQUESTS) => Some(RATE_LIMITED_FOR),
            (_, StatusCode::SERVICE_UNAVAILABLE) => Some(UNAVAILABLE_FOR),
            _ => None,
        }
    }

    /// Logs the error if it needs attention. Call this once, where the error becomes a response.
    pub fn log(&self) {
        if let AccountError::Service(error) = &self.0 {
            error.log_if_unavailable();
        }
        if self.status_and_code().0 == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::error!(error = %self.0, "account request failed");
        }
    }

    /// Adds the headers that all forms of the response have.
    pub fn add_common_headers(&self, response: &mut Response) {
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(wait) = self.retry_after() {
            headers.insert(RETRY_AFTER, whole_seconds(wait));
        }
    }
}

/// Formats a duration for `Retry-After`. It rounds up, because a client that returns a moment early is refused again.
pub fn whole_seconds(wait: Duration) -> HeaderValue {
    (wait.as_millis().div_ceil(1000).max(1) as u64).into()
}

impl IntoResponse for AuthError {
    fn into_response(self) -> Response {
        self.log();
        let (status, code) = self.status_and_code();
        access::note_error_code(code);
        let message = self.message();
        let mut fields = message.fields();
        if let Some(offer) = self.0.offer() {
            fields.insert("authenticator".to_owned(), offer.has_authenticator.into());
            fields.insert("passkey_options".to_owned(), offer.passkey_options.clone().into());
        }
        let mut response = (status, Json(ErrorJson::new(code, message.text, fields))).into_response();
        if status == StatusCode::UNAUTHORIZED {
            // Not Basic, for which browsers would open their own password dialog.
            let challenge = HeaderValue::from_static("Bearer realm=\"onggi\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        self.add_common_headers(&mut response);
        response
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use std::time::Duration;

    use http::header::{AUTHORIZATION, COOKIE, RETRY_AFTER};
    use http::{HeaderMap, HeaderValue};

    use crate::auth::{AuthError, decode_basic, session_cookie, single_header, split_scheme};
    use onggi_services::Error;
    use onggi_services::accounts::AccountError;

    fn cookies(values: &[&'static str]) -> HeaderMap {
        values.iter().map(|value| (COOKIE, HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn the_session_is_found_among_other_cookies() {
        let found = |values: &[&'static str]| session_cookie(&cookies(values)).unwrap();
        assert_eq!(found(&[]), None);
        assert_eq!(found(&["a=b; onggi=c; x__Host-onggi=d"]), None);
        assert_eq!(found(&["a=b;__Host-onggi=ons_x", "c=d"]).as_deref(), Some("ons_x"));
        assert!(session_cookie(&cookies(&["__Host-onggi=1; __Host-onggi=2"])).is_err());
        assert!(session_cookie(&cookies(&["__Host-onggi=1", "__Host-onggi=1"])).is_err());
    }

    #[test]
    fn schemes() {
        assert_eq!(split_scheme("Bearer  ona_x "), ("bearer", "ona_x"));
        assert_eq!(split_scheme("BASIC YTpi"), ("basic", "YTpi"));
        for other in ["", "Bearer", "AWS4-HMAC-SHA256 x", "ona_x"] {
            assert_eq!(split_scheme(other).0.len() * split_scheme(other).1.len(), 0, "{other}");
        }
    }

    #[test]
    fn a_basic_password_may_have_colons() {
        assert_eq!(decode_basic("YTpiOmM="), Some(("a".into(), "b:c".into())));
        for bad in ["", "YQ==", "//4=", "not base64"] {
            assert_eq!(decode_basic(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_request_has_at_most_one_credential() {
        let mut headers = HeaderMap::new();
        assert_eq!(single_header(&headers, AUTHORIZATION).unwrap(), None);
        headers.append(AUTHORIZATION, HeaderValue::from_static("Bearer a"));
        assert_eq!(single_header(&headers, AUTHORIZATION).unwrap(), Some("Bearer a"));
        headers.append(AUTHORIZATION, HeaderValue::from_static("Bearer b"));
        assert!(single_header(&headers, AUTHORIZATION).is_err());
    }

    #[test]
    fn a_server_fault_is_never_reported_as_a_client_error() {
        let answer = |error: AccountError| {
            let error = AuthError(error);
            (error.status_and_code().0.as_u16(), error.retry_after().map(|wait| wait.as_millis()))
        };
        assert_eq!(answer(AccountError::Service(Error::Vanished)), (503, Some(2000)));
        assert_eq!(answer(AccountError::Busy), (503, Some(2000)));
        assert_eq!(answer(AccountError::Hashing("x".into())), (500, None));
        let wait = Duration::from_millis(1500);
        assert_eq!(answer(AccountError::TooManyAttempts { retry_after: wait }), (429, Some(1500)));
        assert_eq!(answer(AccountError::ExpiredToken), (401, None));
        let response = AuthError(AccountError::TooManyAttempts { retry_after: wait }).into_response();
        assert_eq!(response.headers()[RETRY_AFTER], "2");
    }
}
