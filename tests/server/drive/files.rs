//! Tests writing and reading files, and their revisions.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::client::Client;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

#[tokio::test]
async fn a_file_and_its_revisions() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let device = place::device_of("ana", "laptop");
    let first = ana.put("/A/b.txt", "", b"one").await.ok();
    assert_eq!((first["path"].as_str(), first["size"].as_u64()), (Some("/A/b.txt"), Some(3)));
    assert_eq!((first["author"].as_str(), first["device"].as_str()), (Some("ana"), Some(&*device)));
    // An upload conflicts with an existing file only if the contents differ.
    assert_eq!(ana.put("/a/B.TXT", "", b"one").await.ok()["rev"], first["rev"]);
    assert_eq!(ana.put("/A/b.txt", "", b"two").await.error(), (409, "exists".into()));
    let second = ana.put("/A/b.txt", "&mode=overwrite", b"two").await.ok();
    let rev = first["rev"].as_str().unwrap();
    let stale = ana.put("/A/b.txt", &format!("&mode=update&rev={rev}"), b"three").await;
    assert_eq!(stale.error(), (409, "stale_revision".into()));
    assert_eq!(stale.json()["error"]["head_rev"], second["rev"]);
    let copy = ana.put("/A/b.txt", &format!("&mode=update&rev={rev}&autorename=true"), b"three").await.ok();
    assert!(copy["name"].as_str().unwrap().starts_with(&format!("b (conflicted copy {device} 20")), "{copy}");
    let numbered = ana.put("/A/b.txt", "&autorename=true", b"four").await.ok();
    assert_eq!(numbered["name"], "b (1).txt");

    let listed = ana.call("/files/list_revisions", json!({ "path": "/A/b.txt", "limit": 1 })).await.ok();
    assert_eq!((&listed["entries"][0]["rev"], &listed["has_more"]), (&second["rev"], &json!(true)));
    let old = ana.call("/files/download", json!({ "path": "/A/b.txt", "rev": rev })).await;
    assert_eq!(&old.body[..], b"one");
    let mark = json!({ "path": "/A/b.txt", "rev": rev, "keep_forever": true, "label": "good" });
    assert_eq!(ana.call("/files/update_revision", mark).await.ok()["label"], "good");
    let restored = ana.call("/files/restore", json!({ "path": "/A/b.txt", "rev": rev })).await.ok();
    assert_eq!((&restored["content_hash"], restored["revisions"].as_u64()), (&first["content_hash"], Some(3)));
    assert_eq!(&ana.get("/A/b.txt").await.body[..], b"one");

    let used = async || ana.send(Method::GET, "/account", &[], Bytes::new()).await.ok()["quota"]["versions"].clone();
    assert_eq!(used().await, 6);
    let remove =
        async |rev: &Value| ana.call("/files/delete_revision", json!({ "path": "/A/b.txt", "rev": rev })).await;
    assert_eq!(remove(&restored["rev"]).await.error(), (409, "is_current".into()));
    assert_eq!(remove(&second["rev"]).await.ok()["revisions"], 2);
    assert_eq!(remove(&second["rev"]).await.error(), (404, "not_found".into()));
    assert_eq!(used().await, 3);
}

#[tokio::test]
async fn a_deleted_file_has_its_revisions_still() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let first = ana.put("/A/b.txt", "", b"one").await.ok();
    let second = ana.put("/A/b.txt", "&mode=overwrite", b"two").await.ok();
    ana.call("/files/delete", json!({ "path": "/A/b.txt" })).await.ok();

    let listed = ana.call("/files/list_revisions", json!({ "path": "/a/B.txt" })).await.ok();
    assert_eq!((&listed["is_deleted"], &listed["entries"][0]["rev"]), (&json!(true), &second["rev"]));
    let old = json!({ "path": "/A/b.txt", "rev": first["rev"] });
    assert_eq!(ana.call("/files/download", old.clone()).await.body, "one");
    assert_eq!(ana.get("/A/b.txt").await.error(), (404, "not_found".into()));
    let unknown = ana.call("/files/restore", json!({ "path": "/A/b.txt", "rev": "0000000000000ff" })).await;
    assert_eq!(unknown.error(), (404, "not_found".into()));
    assert_eq!(ana.paths("/A").await, Vec::<String>::new(), "nothing was restored");

    let restored = ana.call("/files/restore", old).await.ok();
    assert_eq!((&restored["id"], restored["revisions"].as_u64()), (&first["id"], Some(3)));
    assert_eq!(ana.get("/A/b.txt").await.body, "one");
    ana.call("/files/delete", json!({ "path": "/A/b.txt" })).await.ok();
    let head = ana.call("/files/restore", json!({ "path": "/A/b.txt", "rev": restored["rev"] })).await.ok();
    assert_eq!(head["rev"], restored["rev"], "the unchanged file needs no new revision");
    assert_eq!(ana.call("/files/list_revisions", json!({ "path": "/A/c.txt" })).await.error().0, 404);
}

#[tokio::test]
async fn range_and_conditional_downloads() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bytes: Vec<u8> = (0..3_000_000u32).map(|at| (at / 7) as u8).collect();
    ana.put("/Größe.bin", "", &bytes).await;
    ana.put("/empty", "", b"").await.ok();
    let get = async |query: &str, headers: &[(&str, &str)]| {
        ana.send(Method::GET, &format!("/files/download?{query}"), headers, "".into()).await
    };
    let whole = get("path=/Gr%C3%B6%C3%9Fe.bin", &[]).await;
    assert_eq!(whole.body.len(), bytes.len());
    assert_eq!(whole.header("content-disposition"), "attachment; filename*=UTF-8''Gr%C3%B6%C3%9Fe.bin");
    assert!(whole.header("content-security-policy").starts_with("sandbox"));
    assert_eq!(whole.header("x-content-type-options"), "nosniff");
    assert!(whole.header("onggi-entry").contains(r"/Gr\u00f6\u00dfe.bin"));
    let part = get("path=/Gr%C3%B6%C3%9Fe.bin", &[("range", "bytes=2000000-2999998")]).await;
    assert_eq!((part.status.as_u16(), part.header("content-range")), (206, "bytes 2000000-2999998/3000000"));
    assert_eq!(&part.body[..], &bytes[2_000_000..2_999_999]);
    let known = get("path=/Gr%C3%B6%C3%9Fe.bin", &[("if-none-match", whole.header("etag"))]).await;
    assert_eq!((known.status.as_u16(), known.body.len()), (304, 0));
    let beyond = get("path=/empty", &[("range", "bytes=0-99")]).await;
    assert_eq!((beyond.status.as_u16(), beyond.header("content-range")), (416, "bytes */0"));
    assert_eq!(get("path=/nothing", &[]).await.error(), (404, "not_found".into()));
    assert_eq!(get("path=/", &[]).await.error(), (409, "not_a_file".into()));
}

#[tokio::test]
async fn no_api_lets_a_file_run_scripts_in_the_origin_of_the_console() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let page = ana.put("/page.html", "", b"<script src=/page.js></script>").await.ok();
    let id = page["id"].as_str().unwrap();
    let rev = page["rev"].as_str().unwrap();
    let link = ana.call("/links/create", json!({ "path": "/page.html" })).await.ok();
    let shared = link["url"].as_str().unwrap().rsplit_once("/s/").unwrap().1.to_owned();
    let temporary = ana.call("/2/files/get_temporary_link", json!({ "path": "/page.html" })).await.ok();
    let argument = [("dropbox-api-arg", r#"{"path":"/page.html"}"#)];
    let doors = [
        (Method::GET, "/files/download?inline=1&path=/page.html".to_owned()),
        (Method::GET, format!("/drive/v3/files/{id}?alt=media")),
        (Method::GET, format!("/drive/v3/files/{id}/revisions/{rev}?alt=media")),
        (Method::GET, format!("/s/{shared}/download?inline=1")),
        (Method::GET, temporary["link"].as_str().unwrap().to_owned()),
        (Method::POST, "/2/files/download".to_owned()),
    ];
    for (method, path) in doors {
        let sent = ana.send(method, &path, &argument, "".into()).await;
        assert_eq!((sent.status.as_u16(), sent.header("content-type")), (200, "text/html"), "{path}");
        assert_eq!(sent.header("x-content-type-options"), "nosniff", "{path}");
        assert!(sent.header("content-security-policy").starts_with("sandbox;"), "{path}");
        let kind = if path.contains("inline") { "inline" } else { "attachment" };
        assert!(sent.header("content-disposition").starts_with(kind), "{path}");
    }
}

#[tokio::test]
async fn a_browser_revalidates_and_another_file_never_matches_its_etag() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    let get = async |client: &Client<'_>, path: &str, headers: &[(&str, &str)]| {
        client.send(Method::GET, &format!("/files/download?inline=1&path={path}"), headers, "".into()).await
    };
    ana.put("/photo.jpg", "", b"of ana").await.ok();
    bob.put("/photo.jpg", "", b"of bob").await.ok();
    let seen = get(&ana, "/photo.jpg", &[]).await;
    assert_eq!(seen.header("cache-control"), "private, no-cache");
    let known = [("if-none-match", seen.header("etag"))];
    let again = get(&ana, "/photo.jpg", &known).await;
    assert_eq!((again.status.as_u16(), again.header("cache-control")), (304, "private, no-cache"));
    // Both files are the first of their drive, so their ids are equal.
    assert_eq!(get(&bob, "/photo.jpg", &known).await.body, "of bob");

    // All files of a copy were created by one change.
    ana.put("/A/a.txt", "", b"aaa").await.ok();
    ana.put("/A/b.txt", "", b"bbb").await.ok();
    ana.call("/files/copy", json!({ "from": "/A", "to": "/B" })).await.ok();
    let first = get(&ana, "/B/a.txt", &[]).await;
    let tag = first.header("etag");
    let date = first.header("last-modified");
    ana.call("/files/delete", json!({ "path": "/B/a.txt" })).await.ok();
    ana.call("/files/move", json!({ "from": "/B/b.txt", "to": "/B/a.txt" })).await.ok();
    assert_eq!(get(&ana, "/B/a.txt", &[("if-none-match", tag)]).await.body, "bbb");
    for known in [tag, date] {
        let rest = get(&ana, "/B/a.txt", &[("range", "bytes=1-"), ("if-range", known)]).await;
        assert_eq!((rest.status.as_u16(), &rest.body[..]), (200, &b"bbb"[..]), "{known}");
    }
    let second = get(&ana, "/B/a.txt", &[]).await;
    let rest = get(&ana, "/B/a.txt", &[("range", "bytes=1-"), ("if-range", second.header("etag"))]).await;
    assert_eq!((rest.status.as_u16(), &rest.body[..]), (206, &b"bb"[..]));
}

#[tokio::test]
async fn a_multipart_body_carries_metadata_and_contents() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let body = "--b\r\nContent-Type: application/json\r\n\r\n{\"path\":\"/x/y.txt\",\"client_modified\":\"2020-01-02T03:04:05Z\"}\r\n--b\r\nContent-Type: text/x-y\r\n\r\nbytes\r\n--b--";
    let headers = [("content-type", "multipart/related; boundary=b")];
    let sent = ana.send(Method::POST, "/files/upload?uploadType=multipart", &headers, body.into()).await.ok();
    assert_eq!((sent["mime_type"].as_str(), sent["size"].as_u64()), (Some("text/x-y"), Some(5)));
    assert_eq!(sent["client_modified"], "2020-01-02T03:04:05.000Z");
    let cut = &body[..body.len() - 6];
    let cut = ana.send(Method::POST, "/files/upload?uploadType=multipart", &headers, cut.into()).await;
    assert_eq!(cut.error(), (400, "invalid".into()));
}

#[tokio::test]
async fn names_and_claims_that_are_refused() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for (path, rule) in [
        ("/a%3Ab", "character"),
        ("/a.", "ending"),
        ("/a//b", "empty"),
        ("/NUL.txt", "device_name"),
        ("a", "not_absolute"),
    ] {
        let refused = ana.put(path, "", b"x").await;
        assert_eq!(refused.error(), (422, "name_invalid".into()), "{path}");
        assert_eq!(refused.json()["error"]["rule"], rule);
    }
    let wrong = ana.put("/a", &format!("&content_hash={}", "0".repeat(64)), b"x").await;
    assert_eq!(wrong.error(), (400, "invalid".into()));
    assert_eq!(ana.paths("").await, Vec::<String>::new());
}

also_in_a_space!(
    a_file_and_its_revisions,
    a_deleted_file_has_its_revisions_still,
    range_and_conditional_downloads,
    no_api_lets_a_file_run_scripts_in_the_origin_of_the_console,
    a_browser_revalidates_and_another_file_never_matches_its_etag,
    a_multipart_body_carries_metadata_and_contents,
    names_and_claims_that_are_refused,
);
