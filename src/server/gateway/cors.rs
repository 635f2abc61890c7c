//! CORS for the web listener: which origins and paths pages of other origins may access, and the response headers
//! (Fetch standard, "CORS protocol"). The CORS rules of buckets are in `s3::bucket::cors`.
//! Invariant: such a page authenticates with a token, never with a cookie. No response allows credentials, so the
//! browser hides responses to requests with cookies from the page, and sends no request that has both a cookie and our
//! `X-Onggi-CSRF` header.

use std::sync::Arc;

use axum::body::Body;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use onggi_config::setting::Origin;

/// Paths for users' own programs, which send a token, or use an address that is itself secret (`/t/`). Excluded are our
/// web pages, share links, account management, and the paths for operators.
const API_PREFIXES: [&str; 10] = [
    "/files/",
    "/links/",
    "/members/",
    "/shared/",
    "/2/",
    "/t/",
    "/drive/v3/",
    "/upload/drive/v3/",
    "/resumable/upload/drive/v3/",
    "/discovery/",
];
const API_PATHS: [&str; 3] = ["/account", "/oauth2/token", "/oauth2/revoke"];

const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS");
/// Response headers that the drive's protocols use. Scripts can read a few others without permission.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "Accept-Ranges, Content-Disposition, Content-Range, Dropbox-API-Result, ETag, Location, Onggi-Entry, Range, Retry-After, \
     Tus-Checksum-Algorithm, Tus-Extension, Tus-Max-Size, Tus-Resumable, Tus-Version, Upload-Concat, Upload-Defer-Length, Upload-Expires, \
     Upload-Length, Upload-Metadata, Upload-Offset, WWW-Authenticate, X-Request-Id",
);
/// How long a browser may cache a preflight response, in seconds. Browsers cache it for two hours at most.
const MAX_AGE: HeaderValue = HeaderValue::from_static("7200");

/// The origins whose pages may call the web listener. Cheap to clone.
#[derive(Clone)]
pub struct Cors {
    origins: Arc<[Origin]>,
}

impl Cors {
    pub fn new(origins: &[Origin]) -> Self {
        Self { origins: origins.into() }
    }

    /// Returns the response to a preflight request from an allowed page. It needs no authentication and reveals nothing
    /// else.
    pub fn preflight<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let headers = request.headers();
        let is_preflight = request.method() == Method::OPTIONS && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        if !is_preflight || self.allowed(request).is_none() {
            return None;
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let response_headers = response.headers_mut();
        response_headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
        response_headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE);
        // Without credentials, a page can do no more with any header than any other program can.
        if let Some(requested_headers) = headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            response_headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, requested_headers.clone());
        }
        Some(response)
    }

    /// Returns the CORS headers for every response to the request, including errors.
    pub fn headers<B>(&self, request: &Request<B>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if self.origins.is_empty() || !is_api_path(request.uri().path()) {
            return headers;
        }
        // Caches must not serve one origin's response to another.
        headers.insert(VARY, HeaderValue::from_static("Origin"));
        if let Some(origin) = self.allowed(request) {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
        headers
    }

    /// Returns the request's origin, if it is allowed for this path.
    fn allowed<'r, B>(&self, request: &'r Request<B>) -> Option<&'r HeaderValue> {
        let origin = request.headers().get(ORIGIN)?;
        let is_known = self.origins.iter().any(|known| known.0.as_bytes() == origin.as_bytes());
        (is_known && is_api_path(request.uri().path())).then_some(origin)
    }
}

fn is_api_path(path: &str) -> bool {
    API_PREFIXES.iter().any(|start| path.starts_with(start)) || API_PATHS.contains(&path)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use onggi_config::setting::Setting;

    const PAGE: &str = "https://app.example";

    fn cors(origins: &str) -> Cors {
        Cors::new(&Vec::parse(origins).unwrap())
    }

    fn request(method: Method, path: &str, headers: &[(&str, &str)]) -> Request<()> {
        let request = Request::builder().method(method).uri(path);
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value)).body(()).unwrap()
    }

    fn preflight(origin: &str, path: &str) -> Request<()> {
        let headers = [
            ("origin", origin),
            ("access-control-request-method", "PATCH"),
            ("access-control-request-headers", "authorization,upload-offset"),
        ];
        request(Method::OPTIONS, path, &headers)
    }

    fn show(headers: &HeaderMap) -> String {
        headers.iter().map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap())).collect()
    }

    #[test]
    fn an_allowed_origin_passes_the_preflight() {
        let cors = cors("http://localhost:8080,https://app.example");
        let response_headers = cors.preflight(&preflight(PAGE, "/files/tus/1")).unwrap();
        assert_eq!(response_headers.status(), StatusCode::NO_CONTENT);
        expect![[r#"
            access-control-allow-methods: GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS
            access-control-max-age: 7200
            access-control-allow-headers: authorization,upload-offset
        "#]]
        .assert_eq(&show(response_headers.headers()));
        let told = cors.headers(&request(Method::GET, "/2/files/download", &[("origin", PAGE)]));
        assert_eq!(
            (&told["vary"], &told["access-control-allow-origin"]),
            (&"Origin".parse().unwrap(), &PAGE.parse().unwrap())
        );
        assert!(!told.contains_key("access-control-allow-credentials"));
    }

    #[test]
    fn other_origins_and_other_paths_get_no_cors_headers() {
        let cors = cors(PAGE);
        for origin in ["https://app.example:444", "http://app.example", "https://app.example.evil", "null", "*", ""] {
            assert!(cors.preflight(&preflight(origin, "/files/list")).is_none(), "{origin}");
            let told = cors.headers(&request(Method::GET, "/files/list", &[("origin", origin)]));
            assert_eq!(show(&told), "vary: Origin\n", "{origin}");
        }
        for path in ["/", "/console/session", "/account/password", "/oauth2/authorize", "/s/x/list", "/admin/v1/users"]
        {
            assert!(cors.preflight(&preflight(PAGE, path)).is_none(), "{path}");
            assert!(cors.headers(&request(Method::GET, path, &[("origin", PAGE)])).is_empty(), "{path}");
        }
        let without_method = request(Method::OPTIONS, "/files/tus/", &[("origin", PAGE)]);
        assert!(cors.preflight(&without_method).is_none(), "this is a request of the tus protocol, not a preflight");
        assert!(Cors::new(&[]).headers(&request(Method::GET, "/files/list", &[("origin", PAGE)])).is_empty());
    }
}
