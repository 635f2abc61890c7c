//! Serves the embedded files of the console with its security headers, compressed if the browser supports it.
//!
//! Invariant: each encoding of a file has its own ETag, and `Vary` tells caches that the response depends on the
//! encoding.

use axum::response::{IntoResponse, Response};
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use rust_embed::{Embed, EmbeddedFile};

#[derive(Embed)]
#[folder = "dist"]
struct Dist;

/// Encodings in order of preference: name in HTTP, and suffix of the compressed file.
const ENCODINGS: [(&str, &str); 2] = [("br", ".br"), ("gzip", ".gz")];

pub(super) enum Caching {
    /// The name changes with the content, so the file is cached forever.
    Immutable,
    /// The file is cached and revalidated on every use.
    Checked,
}

pub(super) struct AssetRequest<'a> {
    pub(super) file: &'a str,
    pub(super) caching: Caching,
}

impl AssetRequest<'_> {
    pub(super) fn response(&self, headers: &HeaderMap) -> Response {
        let mut response = match (media_type(self.file), self.find_file(headers)) {
            (Some(media_type), Some((file, encoding))) => self.answer(file, encoding, media_type, headers),
            _ => StatusCode::NOT_FOUND.into_response(),
        };
        add_security_headers(&mut response);
        response
    }

    fn find_file(&self, headers: &HeaderMap) -> Option<(EmbeddedFile, Option<&'static str>)> {
        let taken = ENCODINGS.into_iter().filter(|(name, _)| accepts(headers, name));
        let encoded = taken
            .into_iter()
            .find_map(|(name, suffix)| Some((Dist::get(&format!("{}{suffix}", self.file))?, Some(name))));
        encoded.or_else(|| Some((Dist::get(self.file)?, None)))
    }

    fn answer(
        &self,
        file: EmbeddedFile,
        encoding: Option<&'static str>,
        media_type: &'static str,
        headers: &HeaderMap,
    ) -> Response {
        let etag = format!("\"{}\"", hex::encode(&file.metadata.sha256_hash()[..16]));
        let caching = match self.caching {
            Caching::Immutable => "public, max-age=31536000, immutable",
            Caching::Checked => "no-cache",
        };
        let validators = [(ETAG, etag.as_str()), (CACHE_CONTROL, caching), (VARY, ACCEPT_ENCODING.as_str())];
        if header_items(headers, &IF_NONE_MATCH).any(|known| known == "*" || known.trim_start_matches("W/") == etag) {
            return (StatusCode::NOT_MODIFIED, validators).into_response();
        }
        let mut response = (validators, [(CONTENT_TYPE, media_type)], file.data).into_response();
        if let Some(encoding) = encoding {
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static(encoding));
        }
        response
    }
}

/// Returns the media type of a file of the app. `None` for other files, such as the compressed variants.
fn media_type(file: &str) -> Option<&'static str> {
    Some(match file.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "webmanifest" => "application/manifest+json",
        _ => return None,
    })
}

/// Returns whether the client accepts an encoding. `q=0` refuses it.
fn accepts(headers: &HeaderMap, encoding: &str) -> bool {
    header_items(headers, &ACCEPT_ENCODING).any(|item| {
        let (name, parameters) = item.split_once(';').unwrap_or((item, ""));
        let refused = parameters.trim().strip_prefix("q=").is_some_and(|q| q.parse() == Ok(0.0));
        name.trim().eq_ignore_ascii_case(encoding) && !refused
    })
}

fn header_items<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim)
}

// Response headers that restrict what the console may do in the browser.
// Invariant: only the console's own scripts, styles and frames are loaded. Files of users are shown from `blob:` URLs
// or by the API, which sandboxes them.

/// The Content Security Policy of the console. PDFs can be shown in a frame despite `frame-ancestors 'none'`, which
/// does not apply to documents that the page itself creates (CSP 3, 6.4.2). `require-trusted-types-for` prevents
/// scripts from being created from text. The allowed Trusted Types policies are for Svelte's templates and for the URL
/// of the worker.
const CONTENT_SECURITY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' blob:; media-src 'self' blob:; \
     frame-src 'self' blob:; manifest-src 'self'; worker-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types svelte-trusted-html onggi-worker",
);

fn add_security_headers(response: &mut Response) {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, CONTENT_SECURITY);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    // The URL of a share link is a secret, so it must not be sent as a referrer.
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(file: &str, accept: &str, expected: Expect) {
        let response = requested(file, &[("accept-encoding", accept)]);
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or("-");
        let kind = header("content-type");
        let encoding = header("content-encoding");
        expected.assert_eq(&format!("{} {kind} {encoding} {}", response.status().as_u16(), header("cache-control")));
        assert!(header("content-security-policy").contains("default-src 'none'"));
        assert_eq!(header("x-content-type-options"), "nosniff");
    }

    fn requested(file: &str, headers: &[(&'static str, &str)]) -> Response {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_str(value).expect("a header")))
            .collect();
        AssetRequest { file, caching: Caching::Checked }.response(&headers)
    }

    #[test]
    fn the_browser_gets_an_encoding_that_it_takes() {
        check("index.html", "gzip, deflate, br, zstd", expect!["200 text/html; charset=utf-8 br no-cache"]);
        check("index.html", "gzip", expect!["200 text/html; charset=utf-8 gzip no-cache"]);
        check("index.html", "br;q=0, gzip;q=0.5", expect!["200 text/html; charset=utf-8 gzip no-cache"]);
        check("index.html", "", expect!["200 text/html; charset=utf-8 - no-cache"]);
        check("manifest.webmanifest", "", expect!["200 application/manifest+json - no-cache"]);
    }

    #[test]
    fn only_the_pages_own_files_are_there() {
        for absent in
            ["assets/absent.js", "index.html.br", "assets/../index.html", "../../Cargo.toml", "sources.sha256"]
        {
            check(absent, "br", expect!["404 - - -"]);
        }
    }

    #[test]
    fn a_known_file_is_not_sent_again() {
        let first = requested("index.html", &[("accept-encoding", "br")]);
        let etag = first.headers()["etag"].to_str().expect("an ETag");
        let again = [("accept-encoding", "br"), ("if-none-match", &format!("\"other\", W/{etag}"))];
        assert_eq!(requested("index.html", &again).status(), StatusCode::NOT_MODIFIED);
        let otherwise = [("accept-encoding", "gzip"), ("if-none-match", etag)];
        assert_eq!(requested("index.html", &otherwise).status(), StatusCode::OK);
    }
}
