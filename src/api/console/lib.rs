//! The console: the web page, the bucket API that only the page uses, and the description of all APIs on the web port.
//!
//! The page is embedded in the binary. Its sources are in `console/app`, and the built files in `console/dist`. This
//! crate serves the page's paths, with the response headers that restrict it in the browser.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod assets;
pub mod buckets;
pub mod description;

use axum::Router;
use axum::response::Response;
use http::{HeaderMap, Uri};
use onggi_web_middleware::routes::get;

/// Paths that the app routes itself. Each of them is answered with the app, any other path with 404.
const PAGES: [&str; 28] = [
    "/",
    "/drive",
    "/drive/",
    "/drive/{*path}",
    "/buckets",
    "/buckets/{name}",
    "/search",
    "/recent",
    "/starred",
    "/photos",
    "/trash",
    "/with-me",
    "/shared",
    "/mentions",
    "/settings/password",
    "/settings/factors",
    "/settings/mail",
    "/devices",
    "/mail",
    "/connect",
    "/access",
    "/overview",
    "/server",
    "/server/teams",
    "/server/cluster",
    "/server/remotes",
    "/server/requests",
    "/s/{token}",
];

/// Files that browsers request under fixed names.
const FILES: [&str; 3] = ["/favicon.svg", "/manifest.webmanifest", "/worker.js"];

pub fn router() -> Router {
    let mut router = Router::new().route("/assets/{*file}", get(file));
    for path in PAGES {
        router = router.route(path, get(page));
    }
    for path in FILES {
        router = router.route(path, get(file));
    }
    router
}

/// Returns whether a path belongs to the console, for the access log and metrics.
pub fn owns(path: &str) -> bool {
    let prefixes = PAGES.into_iter().chain(FILES).chain(["/assets"]).filter(|page| !page.ends_with(['/', '}']));
    path == "/"
        || prefixes
            .into_iter()
            .any(|prefix| path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
}

async fn page(headers: HeaderMap) -> Response {
    assets::serve("/index.html", &headers).await
}

async fn file(uri: Uri, headers: HeaderMap) -> Response {
    assets::serve(uri.path(), &headers).await
}
