//! The web port without TLS (`web.plain_http`): which paths are served that way, and the session's cookie, which
//! browsers accept only under another name.
//! Invariant: no drive, share link, app password or OAuth token is served over plain HTTP.

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use onggi_observability::access;
use onggi_services::BucketName;
use onggi_web_middleware::auth::COOKIE_NAME;
use serde_json::json;

use crate::front::OperationName;

const SERVED: [&str; 8] = ["healthz", "readyz", "metrics", "admin", "account", "buckets", "console", "docs"];

/// The prefix of the cookie's name over plain HTTP. The S3 port still finds the name behind it, and removes the cookie.
const PREFIX: &str = "plain";

pub fn refusal(operation: OperationName, method: &Method, path: &str) -> Option<Response> {
    let bucket = path.strip_prefix("/account/buckets/").and_then(|rest| rest.split('/').next()).unwrap_or("");
    // No bucket's name needs percent-encoding.
    let is_drive_bucket = bucket.contains('%') || BucketName::parse(bucket).is_ok_and(|name| name.is_drive());
    let makes_app_password = method == Method::POST && path == "/account/app_passwords";
    if SERVED.contains(&operation.0) && !is_drive_bucket && !makes_app_password {
        return None;
    }
    access::note_error_code("needs_https");
    let message = "drives and sign-ins of programs need HTTPS: use https:// with the same address";
    Some((StatusCode::FORBIDDEN, Json(json!({"error": {"code": "needs_https", "message": message}}))).into_response())
}

pub fn read_cookie(request: &mut HeaderMap) {
    // On localhost, browsers also send the cookie of a session over HTTPS.
    let rename =
        |pair: &str| pair.trim().strip_prefix(PREFIX).filter(|rest| rest.starts_with(COOKIE_NAME)).map(str::to_owned);
    rewrite(request, COOKIE, |cookies| cookies.split(';').filter_map(rename).collect::<Vec<_>>().join("; "));
}

pub fn write_cookie(response: &mut HeaderMap) {
    rewrite(response, SET_COOKIE, |cookie| format!("{PREFIX}{}", cookie.replace("; Secure", "")));
}

fn rewrite(headers: &mut HeaderMap, name: HeaderName, change: impl Fn(&str) -> String) {
    let changed: Vec<String> =
        headers.get_all(&name).iter().filter_map(|value| value.to_str().ok()).map(change).collect();
    headers.remove(&name);
    for mut value in changed.into_iter().filter_map(|text| HeaderValue::try_from(text).ok()) {
        value.set_sensitive(true);
        headers.append(&name, value);
    }
}
