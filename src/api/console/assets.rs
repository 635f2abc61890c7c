//! Serves the embedded files of the console with its security headers, compressed if the browser supports it.
//!
//! The files in `dist` keep their names from build to build. Scripts and styles are served below `/assets/VERSION/`,
//! where the version is a hash of the whole build. They refer to each other by relative URLs, so only `index.html` needs
//! the version, which is inserted here.
//!
//! Invariant: a URL below `/assets/` has the same content forever, so a browser never mixes the files of two builds. All
//! other files are revalidated on every use.
//!
//! Invariant: each encoding of a file has its own ETag, and `Vary` tells caches that the response depends on the
//! encoding.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::{LazyLock, OnceLock};

use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use md5::{Digest, Md5};
use onggi_tasks::spawn_blocking;
use rust_embed::Embed;

#[derive(Embed)]
#[folder = "dist"]
struct Dist;

/// Smaller files are sent uncompressed, because they would gain too little.
const COMPRESSED_FROM_BYTES: usize = 512;

static BUILD: LazyLock<Build> = LazyLock::new(Build::embedded);

/// The build of the page that is embedded in this binary.
struct Build {
    version: String,
    /// The files by the paths of their URLs.
    assets: BTreeMap<String, Asset>,
}

struct Asset {
    media_type: &'static str,
    cache_control: &'static str,
    plain: Cow<'static, [u8]>,
    /// Compressed on first use. It holds `None` if the compression failed.
    gzip: OnceLock<Option<Vec<u8>>>,
}

impl Build {
    fn embedded() -> Self {
        let files: BTreeMap<_, _> =
            Dist::iter().filter_map(|name| Some((name.to_string(), Dist::get(&name)?))).collect();
        let mut hash = Md5::new();
        for (name, file) in &files {
            hash.update(name);
            hash.update(file.metadata.sha256_hash());
        }
        let version = hex::encode(&hash.finalize()[..8]);
        let mut assets = BTreeMap::new();
        for (name, file) in files {
            let Some(media_type) = media_type(&name) else { continue };
            let (path, cache_control) = match name.strip_prefix("assets/") {
                Some(name) => (format!("/assets/{version}/{name}"), "public, max-age=31536000, immutable"),
                None => (format!("/{name}"), "no-cache"),
            };
            let plain = if name == "index.html" { Cow::Owned(with_version(&file.data, &version)) } else { file.data };
            assets.insert(path, Asset { media_type, cache_control, plain, gzip: OnceLock::new() });
        }
        Self { version, assets }
    }
}

/// Inserts the version into the URLs of the scripts and styles that a page loads.
fn with_version(html: &[u8], version: &str) -> Vec<u8> {
    String::from_utf8_lossy(html).replace("\"/assets/", &format!("\"/assets/{version}/")).into_bytes()
}

/// Answers a request for the file with this path. The scripts and styles of other builds are not found.
pub(super) async fn serve(path: &str, headers: &HeaderMap) -> Response {
    let mut response = match BUILD.assets.get(path) {
        Some(asset) => asset.response(headers).await,
        None => StatusCode::NOT_FOUND.into_response(),
    };
    add_security_headers(&mut response);
    response
}

impl Asset {
    async fn response(&'static self, headers: &HeaderMap) -> Response {
        let wants_gzip = self.plain.len() >= COMPRESSED_FROM_BYTES && accepts(headers, "gzip");
        let gzip = if wants_gzip { self.compressed().await } else { None };
        let etag = format!("\"{}{}\"", BUILD.version, if gzip.is_some() { "-gzip" } else { "" });
        let validators = [(ETAG, etag.as_str()), (CACHE_CONTROL, self.cache_control), (VARY, ACCEPT_ENCODING.as_str())];
        if header_items(headers, &IF_NONE_MATCH).any(|known| known == "*" || known.trim_start_matches("W/") == etag) {
            return (StatusCode::NOT_MODIFIED, validators).into_response();
        }
        let content_type = [(CONTENT_TYPE, self.media_type)];
        match gzip {
            Some(gzip) => (validators, content_type, [(CONTENT_ENCODING, "gzip")], gzip).into_response(),
            None => (validators, content_type, &self.plain[..]).into_response(),
        }
    }

    async fn compressed(&'static self) -> Option<&'static [u8]> {
        let compressed = match self.gzip.get() {
            Some(compressed) => compressed,
            None => spawn_blocking(move || self.gzip.get_or_init(|| compress(&self.plain).ok())).await.ok()?,
        };
        compressed.as_deref()
    }
}

fn compress(plain: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(plain)?;
    encoder.finish()
}

/// Returns the media type of a file of the app. `None` for files that are not served, such as the list of licences.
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
    use std::io::Read as _;

    use expect_test::{Expect, expect};
    use flate2::read::GzDecoder;

    use super::*;

    async fn check(path: &str, accept: &str, expected: Expect) {
        let response = requested(path, &[("accept-encoding", accept)]).await;
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or("-");
        let kind = header("content-type");
        let encoding = header("content-encoding");
        expected.assert_eq(&format!("{} {kind} {encoding} {}", response.status().as_u16(), header("cache-control")));
        assert!(header("content-security-policy").contains("default-src 'none'"));
        assert_eq!(header("x-content-type-options"), "nosniff");
    }

    async fn requested(path: &str, headers: &[(&'static str, &str)]) -> Response {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_str(value).expect("a header")))
            .collect();
        serve(path, &headers).await
    }

    async fn content(path: &str, accept: &str) -> Vec<u8> {
        let body = requested(path, &[("accept-encoding", accept)]).await.into_body();
        axum::body::to_bytes(body, usize::MAX).await.expect("a body").to_vec()
    }

    #[tokio::test]
    async fn the_browser_gets_an_encoding_that_it_accepts() {
        check("/index.html", "gzip, deflate, br, zstd", expect!["200 text/html; charset=utf-8 gzip no-cache"]).await;
        check("/index.html", "br;q=0, gzip;q=0.5", expect!["200 text/html; charset=utf-8 gzip no-cache"]).await;
        check("/index.html", "br, gzip;q=0", expect!["200 text/html; charset=utf-8 - no-cache"]).await;
        check("/index.html", "", expect!["200 text/html; charset=utf-8 - no-cache"]).await;
        check("/manifest.webmanifest", "", expect!["200 application/manifest+json - no-cache"]).await;
        check("/worker.js", "", expect!["200 text/javascript; charset=utf-8 - no-cache"]).await;

        let compressed = content("/index.html", "gzip").await;
        let mut plain = Vec::new();
        GzDecoder::new(&compressed[..]).read_to_end(&mut plain).expect("gzip");
        assert_eq!(plain, content("/index.html", "").await);
    }

    #[tokio::test]
    async fn only_the_assets_of_the_console_are_served() {
        let below = format!("/assets/{}", BUILD.version);
        let absent = format!("{below}/absent.js");
        let above = format!("{below}/../../index.html");
        for path in [absent.as_str(), above.as_str(), "/index.html.gz", "/../../Cargo.toml", "/licences.json"] {
            check(path, "gzip", expect!["404 - - -"]).await;
        }
    }

    #[tokio::test]
    async fn scripts_and_styles_are_served_only_under_the_version_of_their_build() {
        let html = String::from_utf8(content("/index.html", "").await).expect("text");
        let loaded: Vec<&str> = html.split('"').filter(|text| text.starts_with("/assets/")).collect();
        assert!(!loaded.is_empty(), "{html}");
        for path in loaded {
            let response = requested(path, &[]).await;
            assert_eq!(response.status(), StatusCode::OK, "{path}");
            assert_eq!(response.headers()["cache-control"], "public, max-age=31536000, immutable");
        }
        check("/assets/index.js", "", expect!["404 - - -"]).await;
        check("/assets/0123456789abcdef/index.js", "", expect!["404 - - -"]).await;
    }

    #[test]
    fn scripts_and_styles_name_each_other_by_relative_urls() {
        for (path, asset) in BUILD.assets.iter().filter(|(path, _)| path.starts_with("/assets/")) {
            assert!(!String::from_utf8_lossy(&asset.plain).contains("assets/"), "{path} has a URL without the version");
        }
    }

    #[tokio::test]
    async fn a_cached_file_is_not_sent_again() {
        let first = requested("/index.html", &[("accept-encoding", "gzip")]).await;
        let etag = first.headers()["etag"].to_str().expect("an ETag");
        let again = [("accept-encoding", "gzip"), ("if-none-match", &format!("\"other\", W/{etag}"))];
        assert_eq!(requested("/index.html", &again).await.status(), StatusCode::NOT_MODIFIED);
        let otherwise = [("accept-encoding", "identity"), ("if-none-match", etag)];
        assert_eq!(requested("/index.html", &otherwise).await.status(), StatusCode::OK);
    }
}
