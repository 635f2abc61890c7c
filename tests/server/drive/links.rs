//! Share links: what visitors see, and what they may and may not do.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;
use crate::until::until;

/// A client with the URL of a link, and perhaps a cookie.
pub struct Visitor<'n> {
    client: Client<'n>,
    base: String,
    cookie: String,
}

impl<'n> Visitor<'n> {
    pub fn for_link(node: &'n Node, link: &Value) -> Self {
        let url = link["url"].as_str().unwrap();
        let base = url[url.find("/s/").unwrap()..].to_owned();
        Self { client: Client { node, token: String::new() }, base, cookie: String::new() }
    }

    pub async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: Bytes) -> Answer {
        let mut headers = headers.to_vec();
        if !self.cookie.is_empty() {
            headers.push(("cookie", &self.cookie));
        }
        self.client.send(method, &format!("{}{path}", self.base), &headers, body).await
    }

    async fn list(&self, path: &str) -> Answer {
        self.send(Method::POST, "/list", &[], json!({ "path": path }).to_string().into()).await
    }

    async fn paths(&self, path: &str) -> Vec<String> {
        let page = self.list(path).await.ok();
        page["entries"].as_array().unwrap().iter().map(|entry| entry["path"].as_str().unwrap().to_owned()).collect()
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        self.send(Method::GET, &format!("/download?path={path}"), headers, Bytes::new()).await
    }

    async fn put(&self, path: &str, body: &'static str) -> Answer {
        self.send(Method::POST, &format!("/upload?path={path}"), &[], body.into()).await
    }

    /// Begins an upload and returns the URL for its pieces.
    async fn begin_upload(&self, path: &str, bytes: &[u8]) -> String {
        let headers = [("x-upload-content-length", &*bytes.len().to_string())];
        let path = format!("/upload?uploadType=resumable&path={path}");
        let begun = self.send(Method::POST, &path, &headers, Bytes::new()).await;
        assert_eq!(begun.status.as_u16(), 200, "{:?}", begun.body);
        begun.header("location").to_owned()
    }

    async fn unlock(&self, password: &str) -> Answer {
        self.send(Method::POST, "/unlock", &[], json!({ "password": password }).to_string().into()).await
    }
}

pub async fn share(client: &Client<'_>, asked: Value) -> Value {
    client.call("/links/create", asked).await.ok()
}

#[tokio::test]
async fn a_link_shows_what_was_shared_and_nothing_else() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for (path, body) in [("/shared/a.txt", "a"), ("/shared/sub/b.txt", "b"), ("/private.txt", "private")] {
        ana.put(path, "", body.as_bytes()).await.ok();
    }
    let link = share(&ana, json!({ "path": "/shared" })).await;
    let visitor = Visitor::for_link(&node, &link);

    assert_eq!(visitor.paths("").await, ["/a.txt", "/sub"]);
    assert_eq!(visitor.paths("/sub").await, ["/sub/b.txt"]);
    assert_eq!(visitor.get("/sub/b.txt", &[]).await.body, "b");
    let page = visitor.list("").await;
    assert!(page.json()["entries"][0].get("author").is_none() && page.header("cache-control") == "no-store");
    for path in ["/private.txt", "/../private.txt", "/shared/a.txt", "id:0000000000000001", "private.txt"] {
        let answer = visitor.get(path, &[]).await;
        assert!([400, 404, 422].contains(&answer.status.as_u16()), "{path}: {}", answer.status);
    }
    let elsewhere = ana.call("/files/list", json!({ "path": "/", "limit": 1 })).await.ok();
    let stolen = json!({ "path": "", "cursor": elsewhere["cursor"] }).to_string();
    assert_eq!(visitor.send(Method::POST, "/list", &[], stolen.into()).await.error(), (410, "cursor_reset".into()));

    // The link refers to the folder, not to its path, so it follows a move.
    ana.call("/files/move", json!({ "from": "/shared", "to": "/moved" })).await.ok();
    ana.put("/shared/secret.txt", "", b"secret").await.ok();
    assert_eq!(visitor.paths("").await, ["/a.txt", "/sub"]);
    let trashed = ana.call("/files/delete", json!({ "path": "/moved" })).await.ok();
    assert_eq!(visitor.list("").await.error(), (404, "not_found".into()));
    ana.call("/files/undelete", json!({ "trashed": trashed["trashed"] })).await.ok();
    assert_eq!(visitor.get("/a.txt", &[]).await.body, "a");

    let bob = Client::for_user(&node, "bob").await;
    assert_eq!(bob.call("/links/list", json!({})).await.ok()["links"], json!([]));
    for call in ["/links/revoke", "/links/update"] {
        assert_eq!(bob.call(call, json!({ "id": link["id"] })).await.error(), (404, "not_found".into()));
    }
    let listed = ana.call("/links/list", json!({ "path": "/moved" })).await.ok();
    assert_eq!((&listed["links"][0]["url"], &listed["links"][0]["path"]), (&link["url"], &json!("/moved")));
    assert_eq!(ana.call("/links/list", json!({ "path": "/private.txt" })).await.ok()["links"], json!([]));
    ana.call("/links/revoke", json!({ "id": link["id"] })).await.ok();
    assert_eq!(visitor.get("/a.txt", &[]).await.error(), (404, "not_found".into()));
}

#[tokio::test]
async fn each_link_role_grants_exactly_its_rights() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/f/a.txt", "", b"first").await.ok();
    let denied = (403, "denied".to_owned());

    let viewer = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "view" })).await);
    assert_eq!(viewer.put("/new.txt", "x").await.error(), denied);

    let editor = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "edit" })).await);
    assert_eq!(editor.put("/a.txt", "second").await.ok()["path"], "/a.txt");
    assert_eq!(editor.put("/deep/new.txt", "new").await.ok()["size"], 3);
    assert_eq!(editor.put("", "x").await.status, 400);
    let revisions = ana.call("/files/list_revisions", json!({ "path": "/f/a.txt" })).await.ok();
    assert_eq!(revisions["entries"][0]["device"], "share link");
    assert_eq!(revisions["entries"].as_array().unwrap().len(), 2, "the first revision is kept");
    let file = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f/a.txt", "role": "edit" })).await);
    assert_eq!(file.get("", &[]).await.body, "second");
    file.put("", "third").await.ok();
    assert_eq!(ana.get("/f/a.txt").await.body, "third");

    let dropper = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "drop" })).await);
    for body in ["one", "two"] {
        assert_eq!(dropper.put("/a.txt", body).await.ok(), json!({}));
    }
    assert_eq!(dropper.list("").await.ok()["entries"], json!([]));
    assert_eq!(dropper.list("").await.ok()["owner"], place::owner_of("ana"));
    assert_eq!(file.list("").await.ok().get("owner"), None, "only who gives files learns to whom");
    assert_eq!(dropper.get("/a.txt", &[]).await.error(), denied);
    let paths = ana.paths("/f").await;
    assert_eq!(paths, ["/f/a (1).txt", "/f/a (2).txt", "/f/a.txt", "/f/deep/", "/f/deep/new.txt"]);
    let refused = ana.call("/links/create", json!({ "path": "/f/a.txt", "role": "drop" })).await;
    assert_eq!(refused.error(), (400, "invalid".into()));
}

#[tokio::test]
async fn a_password_is_asked_for_and_cannot_be_guessed() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", b"a").await.ok();
    let link = share(&ana, json!({ "path": "/a.txt", "password": "open sesame" })).await;
    let other = Visitor::for_link(&node, &share(&ana, json!({ "path": "/a.txt", "password": "another one" })).await);
    let mut visitor = Visitor::for_link(&node, &link);
    let required = (401, "password_required".to_owned());

    assert_eq!(visitor.list("").await.error(), required);
    assert_eq!(visitor.get("", &[]).await.error(), required);
    assert_eq!(visitor.unlock("open").await.error(), (403, "wrong_password".into()));
    let answer = visitor.unlock("open sesame").await;
    let cookie = answer.header("set-cookie").to_owned();
    assert!(cookie.ends_with(&format!("; Path={}; Secure; HttpOnly; SameSite=Strict; Max-Age=86400", visitor.base)));
    visitor.cookie = cookie.split(';').next().unwrap().to_owned();
    assert_eq!(visitor.get("", &[]).await.body, "a");
    let borrowed = other.send(Method::GET, "/download", &[("cookie", &visitor.cookie)], Bytes::new()).await;
    assert_eq!(borrowed.error(), required);

    let longer = ana.call("/links/update", json!({ "id": link["id"], "expires": null })).await.ok();
    assert_eq!(longer["has_password"], true, "omitted fields stay unchanged");
    // A new password invalidates cookies of the old one. Without a password the link is open.
    let change = |password: Value| ana.call("/links/update", json!({ "id": link["id"], "password": password }));
    assert_eq!(change(json!("something else")).await.ok()["has_password"], true);
    assert_eq!(visitor.get("", &[]).await.error(), required);
    assert_eq!(change(Value::Null).await.ok()["has_password"], false);
    assert_eq!(visitor.get("", &[]).await.body, "a");

    for _ in 0..10 {
        assert_eq!(other.unlock("wrong").await.error().0, 403);
    }
    // One more attempt is allowed every thirty seconds, so on a slow machine the next attempt may still be allowed.
    until("visitors have to wait", async || other.unlock("wrong").await.error().0 == 429).await;
    assert_eq!(other.unlock("another one").await.error(), (429, "too_many_attempts".into()));
}

#[tokio::test]
async fn a_link_ends_with_its_expiry_its_download_limit_or_its_owner() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", b"0123456789").await.ok();
    let range = [("range", "bytes=2-3")];
    let link = share(&ana, json!({ "path": "/a.txt" })).await;
    let visitor = Visitor::for_link(&node, &link);
    assert_eq!(visitor.get("", &[]).await.body, "0123456789");
    assert_eq!(visitor.get("", &range).await.body, "23");
    let listed = ana.call("/links/list", json!({})).await.ok();
    assert_eq!(listed["links"][0]["downloads"], 1, "a range does not count as a download");

    let limited = Visitor::for_link(&node, &share(&ana, json!({ "path": "/a.txt", "max_downloads": 2 })).await);
    assert_eq!(limited.get("", &range).await.body, "0123456789", "ranges are ignored if downloads are limited");
    assert_eq!(
        limited.send(Method::HEAD, "/download", &[], Bytes::new()).await.status,
        200,
        "HEAD does not count as a download"
    );
    assert_eq!(limited.get("", &[]).await.status, 200);
    assert_eq!(limited.get("", &[]).await.error(), (410, "link_expired".into()));

    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let until_then = async |seconds: u64| {
        Visitor::for_link(&node, &share(&ana, json!({ "path": "/a.txt", "expires": seconds.to_string() })).await)
    };
    assert_eq!(until_then(seconds + 3600).await.get("", &[]).await.status, 200);
    // Clocks differ a little, so an expiry that has just passed is accepted, but no earlier one.
    assert_eq!(until_then(seconds).await.list("").await.error(), (410, "link_expired".into()));
    let past = ana.call("/links/create", json!({ "path": "/a.txt", "expires": (seconds - 3600).to_string() })).await;
    assert_eq!(past.error(), (400, "invalid".into()));

    place::close_drive(&node, "ana");
    until("her links are gone", async || visitor.get("", &[]).await.status == 404).await;
    let forged = Visitor { base: format!("{}A", &visitor.base[..visitor.base.len() - 1]), ..visitor };
    assert_eq!(forged.list("").await.error(), (404, "not_found".into()));
}

/// Access is checked for each piece, so a changed password or a revoked link applies to the next piece.
#[tokio::test]
async fn a_visitor_sends_a_large_file_in_pieces() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.call("/files/create_folder", json!({ "path": "/f" })).await.ok();
    let link = share(&ana, json!({ "path": "/f", "role": "edit" })).await;
    let visitor = Visitor::for_link(&node, &link);
    let bytes: Vec<u8> = (0..9_000_000).map(|at: usize| (at / 1000) as u8).collect();
    let session = visitor.begin_upload("/sub/big.bin", &bytes).await;
    let first = visitor.client.put_piece(&session, &bytes, 0, 5_000_000).await;
    assert_eq!((first.status.as_u16(), first.header("range")), (308, "bytes=0-4999999"));
    assert_eq!(ana.call("/files/metadata", json!({ "path": "/f/sub/big.bin" })).await.error().0, 404);

    // An upload belongs to its link. Other links do not accept it, and this link does not accept the owner's uploads.
    let other = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "edit" })).await);
    let id = session.rsplit_once('/').unwrap().1;
    let elsewhere = format!("{}/upload/{id}", other.base);
    assert_eq!(other.client.put_piece(&elsewhere, &bytes, 5_000_000, 9_000_000).await.error().0, 404);
    let of_ana = ana.begin_upload("resumable", bytes.len(), json!({ "path": "/ana.bin" })).await;
    let stolen = format!("{}/upload/{}", visitor.base, of_ana.rsplit_once('/').unwrap().1);
    assert_eq!(visitor.client.put_piece(&stolen, &bytes, 0, 5_000_000).await.error().0, 404);

    let locked = json!({ "id": link["id"], "password": "clay" });
    ana.call("/links/update", locked).await.ok();
    let refused = visitor.client.put_piece(&session, &bytes, 5_000_000, 9_000_000).await;
    assert_eq!(refused.error(), (401, "password_required".into()));
    ana.call("/links/update", json!({ "id": link["id"], "password": null })).await.ok();
    // The file is stored where the folder is when the upload ends.
    ana.call("/files/move", json!({ "from": "/f", "to": "/moved" })).await.ok();
    let done = visitor.client.put_piece(&session, &bytes, 5_000_000, 9_000_000).await.ok();
    assert_eq!((&done["path"], done["size"].as_u64()), (&json!("/sub/big.bin"), Some(9_000_000)));
    assert_eq!(visitor.client.put_piece(&session, &bytes, 5_000_000, 9_000_000).await.ok(), done, "a repeated request");
    assert_eq!(&ana.get("/moved/sub/big.bin").await.body[..], &bytes[..]);

    let session = visitor.begin_upload("/late.bin", &bytes).await;
    ana.call("/links/revoke", json!({ "id": link["id"] })).await.ok();
    assert_eq!(visitor.client.put_piece(&session, &bytes, 0, 9_000_000).await.error(), (404, "not_found".into()));
}

#[tokio::test]
async fn a_visitors_pieces_keep_to_the_role_and_the_quota() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/f/a.bin", "", b"of ana").await.ok();
    let bytes = vec![7; 3_000_000];
    let begin = "/upload?uploadType=resumable&path=/a.bin";
    let viewer = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f" })).await);
    let refused = viewer.send(Method::POST, begin, &[], Bytes::new()).await;
    assert_eq!(refused.error(), (403, "denied".into()));

    let dropper = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "drop" })).await);
    let session = dropper.begin_upload("/a.bin", &bytes).await;
    assert_eq!(dropper.client.put_piece(&session, &bytes, 0, 3_000_000).await.ok(), json!({}));
    assert_eq!(ana.paths("/f").await, ["/f/a (1).bin", "/f/a.bin"]);

    let given_up = dropper.begin_upload("/b.bin", &bytes).await;
    assert_eq!(dropper.client.send(Method::DELETE, &given_up, &[], Bytes::new()).await.status.as_u16(), 499);
    assert_eq!(dropper.client.put_piece(&given_up, &bytes, 0, 3_000_000).await.error().0, 404);

    place::set_quota(&node, "ana", "5000000");
    let large = [("x-upload-content-length", "3000000")];
    let refused = dropper.send(Method::POST, begin, &large, Bytes::new()).await;
    assert_eq!(refused.error(), (507, "quota_exceeded".into()));
    // An announced upload reserves no space.
    for _ in 0..3 {
        dropper.begin_upload("/c.bin", &bytes[..1_500_000]).await;
    }
    ana.put("/mine.bin", "", &bytes[..1_500_000]).await.ok();
    // An upload of unannounced size is checked when its bytes arrive.
    let session = dropper.begin_upload("/c.bin", &[]).await;
    let refused = dropper.client.put_piece(&session, &bytes, 0, 3_000_000).await;
    assert_eq!(refused.error(), (507, "quota_exceeded".into()));
}

also_in_a_space!(
    a_link_shows_what_was_shared_and_nothing_else,
    each_link_role_grants_exactly_its_rights,
    a_password_is_asked_for_and_cannot_be_guessed,
    a_link_ends_with_its_expiry_its_download_limit_or_its_owner,
    a_visitor_sends_a_large_file_in_pieces,
    a_visitors_pieces_keep_to_the_role_and_the_quota,
);
