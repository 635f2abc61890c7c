//! Tests requests from pages of other origins: which origins are allowed, which headers browsers get, and that cookies
//! give no access.

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::json;

use super::client::{Client, PASSWORD};
use crate::answer::Answer;
use crate::node::Node;

const PAGE: (&str, &str) = ("origin", "https://app.example");
const STRANGER: (&str, &str) = ("origin", "https://evil.example");

/// The preflight request that a browser sends before any request that a form could not make.
async fn preflight(nobody: &Client<'_>, origin: (&str, &str), path: &str, method: &str, headers: &str) -> Answer {
    let headers = [origin, ("access-control-request-method", method), ("access-control-request-headers", headers)];
    nobody.send(Method::OPTIONS, path, &headers, Bytes::new()).await
}

#[tokio::test]
async fn allowed_origins_call_the_drive_with_a_token() {
    let node = Node::start(&["--set", "web.origins=https://app.example"]);
    let ana = Client::for_user(&node, "ana").await;
    let nobody = Client { node: &node, token: String::new() };
    ana.put("/a.txt", "", b"abc").await.ok();

    for (path, method, headers) in [
        ("/files/tus/", "POST", "authorization,tus-resumable,upload-length"),
        ("/2/files/download", "POST", "authorization,dropbox-api-arg"),
        ("/upload/drive/v3/files", "POST", "authorization,x-upload-content-length"),
        ("/oauth2/token", "POST", "content-type"),
    ] {
        let told = preflight(&nobody, PAGE, path, method, headers).await;
        assert_eq!((told.status, told.body.len()), (StatusCode::NO_CONTENT, 0), "{path}");
        assert_eq!(told.header("access-control-allow-origin"), PAGE.1, "{path}");
        assert_eq!(told.header("access-control-allow-headers"), headers, "{path}");
        assert!(told.header("access-control-allow-methods").contains(method), "{path}");
        assert_eq!(told.header("access-control-allow-credentials"), "", "{path}");
        let stranger = preflight(&nobody, STRANGER, path, method, headers).await;
        assert_eq!(stranger.header("access-control-allow-origin"), "", "{path}");
    }

    let sent = ana.send(Method::GET, "/files/download?path=/a.txt", &[PAGE, ("range", "bytes=1-")], Bytes::new()).await;
    assert_eq!((&sent.body[..], sent.header("access-control-allow-origin")), (&b"bc"[..], PAGE.1));
    let exposed = sent.header("access-control-expose-headers");
    for name in ["Content-Range", "ETag", "Location", "Upload-Offset", "Dropbox-API-Result", "Onggi-Entry"] {
        assert!(exposed.split(", ").any(|header| header == name), "{name}");
    }
    // Pages can also read errors.
    let refused = nobody.send(Method::GET, "/files/download?path=/a.txt", &[PAGE], Bytes::new()).await;
    assert_eq!((refused.status.as_u16(), refused.header("access-control-allow-origin")), (401, PAGE.1));
    // The OPTIONS request of tus is not a preflight request.
    let tus = nobody.send(Method::OPTIONS, "/files/tus/", &[PAGE], Bytes::new()).await;
    assert_eq!((tus.header("tus-version"), tus.header("access-control-allow-origin")), ("1.0.0", PAGE.1));
}

#[tokio::test]
async fn cookies_do_not_authenticate_another_origin() {
    let node = Node::start(&["--set", "web.origins=https://app.example"]);
    Client::for_user(&node, "ana").await.put("/a.txt", "", b"abc").await.ok();
    let nobody = Client { node: &node, token: String::new() };
    let sign_in = json!({ "user": "ana", "password": PASSWORD }).to_string();
    let json = ("content-type", "application/json");
    let ours = nobody.send(Method::POST, "/console/session", &[json], sign_in.clone().into()).await;
    let cookie = ("cookie", ours.header("set-cookie").split(';').next().unwrap());

    // The browser may send the cookie if both origins belong to one site. It then hides the response from the page,
    // because no header allows credentials.
    let read = nobody.send(Method::GET, "/files/download?path=/a.txt", &[PAGE, cookie], Bytes::new()).await;
    assert_eq!((&read.body[..], read.header("access-control-allow-credentials")), (&b"abc"[..], ""));
    let delete = json!({ "path": "/a.txt" }).to_string();
    let plain = ("content-type", "text/plain");
    let changed = nobody.send(Method::POST, "/files/delete", &[PAGE, cookie, plain], delete.into()).await;
    assert_eq!(
        changed.error(),
        (403, "denied".into()),
        "a form needs no preflight request, but cannot set the CSRF header"
    );
    for path in ["/console/session", "/account/app_passwords", "/account/password", "/admin/v1/users"] {
        let told = preflight(&nobody, PAGE, path, "POST", "content-type,x-onggi-csrf").await;
        assert_eq!(told.header("access-control-allow-origin"), "", "{path}");
    }
}

#[tokio::test]
async fn no_origin_is_allowed_by_default() {
    let node = Node::start(&[]);
    let nobody = Client { node: &node, token: String::new() };
    let told = preflight(&nobody, PAGE, "/files/tus/", "POST", "authorization").await;
    assert_eq!((told.header("access-control-allow-origin"), told.header("vary")), ("", ""));
}
