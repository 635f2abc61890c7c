//! Headers that every API reads or sets in the same way.

use axum::extract::FromRequestParts;
use axum::response::Response;
use http::header::{CACHE_CONTROL, HOST};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Uri};

pub fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::trim)
}

/// Returns the origin `https://host:port`, with the host that the client sent.
pub fn origin(uri: &Uri, headers: &HeaderMap) -> String {
    let host = uri.authority().map(|authority| authority.as_str()).or_else(|| text(headers, HOST.as_str()));
    format!("https://{}", host.unwrap_or("localhost"))
}

/// The origin for addresses in responses, with the host that the client used.
pub struct Origin(pub String);

impl<S: Sync> FromRequestParts<S> for Origin {
    type Rejection = !;

    async fn from_request_parts(head: &mut Parts, _: &S) -> std::result::Result<Self, !> {
        Ok(Self(origin(&head.uri, &head.headers)))
    }
}

/// Forbids caches to store the response.
pub fn private(mut response: Response) -> Response {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
