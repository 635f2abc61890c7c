//! Tests a user's buckets on the web page: storing, deleting and restoring objects, and refusing what S3 would refuse.
//! `matrix` tests who has access.

use std::collections::BTreeSet;

use aws_sdk_s3::primitives::ByteStream;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::web::{PASSWORD, Page, Proof, call, create_user, get, transmit};
use crate::answer::Answer;
use crate::http::{get as fetch, s3};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::s3_client::{client_with, pattern};

const MIB: usize = 1 << 20;

/// A signed-in user on the page of one bucket.
struct At<'n> {
    node: &'n Node,
    page: Page,
    bucket: &'static str,
}

impl<'n> At<'n> {
    /// Creates a user with a bucket.
    async fn new(node: &'n Node, user: &str, bucket: &'static str, wish: Value) -> Self {
        create_user(node, user);
        let at = Self { node, page: Page::open(node, user, PASSWORD).await, bucket };
        at.create(bucket, wish).await.ok();
        at
    }

    async fn create(&self, name: &str, mut wish: Value) -> Answer {
        wish["name"] = json!(name);
        call(self.node, self.page.proof(), Method::POST, "/account/buckets", Some(wish)).await
    }

    fn path(&self, rest: &str) -> String {
        format!("/account/buckets/{}{rest}", self.bucket)
    }

    async fn post(&self, operation: &str, document: Value) -> Answer {
        call(self.node, self.page.proof(), Method::POST, &self.path(&format!("/{operation}")), Some(document)).await
    }

    async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let path = if path.contains("://") { path.to_owned() } else { self.path(path) };
        transmit(self.node, self.page.proof(), method, &path, headers, body.to_vec()).await
    }

    async fn upload(&self, query: &str, body: &[u8]) -> Answer {
        self.send(Method::POST, &format!("/upload?{query}"), &[("content-type", "text/plain")], body).await
    }

    async fn read(&self, query: &str) -> Answer {
        get(self.node, self.page.proof(), &self.path(&format!("/object?{query}"))).await
    }

    /// The keys of a listing, with `-` before deleted objects.
    async fn list(&self, document: Value) -> Vec<String> {
        let page = self.post("list", document).await.ok();
        let folders = page["folders"].as_array().unwrap().iter().map(|folder| folder.as_str().unwrap().to_owned());
        let objects = page["objects"].as_array().unwrap().iter();
        let mark = |object: &Value| if object["deleted"] == true { "-" } else { "" };
        let objects = objects.map(|object| format!("{}{}", mark(object), object["key"].as_str().unwrap()));
        folders.chain(objects).collect()
    }

    async fn versions(&self, key: &str) -> Vec<Value> {
        self.post("versions", json!({ "key": key })).await.ok()["versions"].as_array().unwrap().clone()
    }
}

#[tokio::test]
async fn files_are_stored_listed_deleted_and_restored() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "photos", json!({ "versioning": true })).await;
    assert_eq!(ana.create("photos", json!({})).await.error(), (409, "exists".into()));
    assert_eq!(ana.create("No", json!({})).await.error(), (400, "invalid".into()));
    assert_eq!(ana.upload("key=2026/a%20%231.txt", b"old").await.ok(), json!({ "key": "2026/a #1.txt" }));
    assert_eq!(ana.upload("key=2026/a%20%231.txt", b"new").await.error(), (409, "conflict".into()));
    ana.upload("key=2026/a%20%231.txt&if_exists=replace", b"newer").await.ok();
    let renamed = ana.upload("key=2026/a%20%231.txt&if_exists=rename", b"x").await.ok();
    assert_eq!(renamed["key"], "2026/a #1 (1).txt");
    ana.upload("key=b.txt", b"b").await.ok();

    let listed = get(&node, ana.page.proof(), "/account/buckets").await.ok();
    let photos = &listed["buckets"][0];
    assert_eq!((&photos["name"], &photos["objects"], &photos["bytes"]), (&json!("photos"), &json!(3), &json!(10)));
    assert_eq!((&photos["versioning"], &photos["public"]), (&json!("enabled"), &json!(false)));
    assert_eq!(ana.list(json!({})).await, ["2026/", "b.txt"]);
    assert_eq!(ana.list(json!({ "prefix": "2026/" })).await, ["2026/a #1 (1).txt", "2026/a #1.txt"]);
    assert_eq!(ana.list(json!({ "recursive": true, "after": "2026/a #1.txt" })).await, ["b.txt"]);

    let file = ana.read("key=2026/a%20%231.txt").await;
    assert_eq!((file.text(), file.header("content-type")), ("newer", "text/plain"));
    assert!(file.header("content-security-policy").starts_with("sandbox;"), "stored scripts never run");
    assert_eq!(file.header("content-disposition"), "attachment; filename*=UTF-8''a%20%231.txt");
    let tag = [("if-none-match", file.header("etag"))];
    let again = ana.send(Method::GET, "/object?key=2026/a%20%231.txt&inline=1", &tag, b"").await;
    assert_eq!(again.status, StatusCode::NOT_MODIFIED);

    let gone = json!({ "objects": [{ "key": "b.txt" }, { "key": "2026/a #1.txt" }] });
    let deleted = ana.post("delete", gone).await.ok();
    assert!(deleted["results"][1]["mark"].is_string() && deleted["results"][1]["error"].is_null(), "{deleted}");
    assert_eq!(ana.list(json!({ "recursive": true })).await, ["2026/a #1 (1).txt"]);
    let all = json!({ "recursive": true, "deleted": true });
    assert_eq!(ana.list(all).await, ["2026/a #1 (1).txt", "-2026/a #1.txt", "-b.txt"]);
    assert_eq!(ana.read("key=b.txt").await.status, StatusCode::NOT_FOUND);

    let file = json!({ "key": "2026/a #1.txt" });
    // With the marker above, these fill more than one page of a listing.
    ana.post("delete", json!({ "objects": vec![&file; 1000] })).await.ok();
    ana.post("restore", file.clone()).await.ok();
    assert_eq!(ana.read("key=2026/a%20%231.txt").await.text(), "newer");
    assert_eq!(ana.post("restore", file).await.error(), (409, "conflict".into()), "it is not deleted");
    let versions = ana.versions("2026/a #1.txt").await;
    assert_eq!(versions.iter().map(|version| version["size"].as_u64().unwrap()).collect::<Vec<_>>(), [5, 3]);
    ana.post("restore", json!({ "key": "2026/a #1.txt", "version": versions[1]["version"] })).await.ok();
    let file = ana.read("key=2026/a%20%231.txt").await;
    assert_eq!((file.text(), file.header("content-type")), ("old", "text/plain"));

    assert_eq!(ana.send(Method::DELETE, "", &[], b"").await.error(), (409, "conflict".into()), "it is not empty");
    assert_eq!(ana.send(Method::DELETE, "?with_objects=true", &[], b"").await.status, StatusCode::OK);
    assert_eq!(get(&node, ana.page.proof(), "/account/buckets").await.ok(), json!({ "buckets": [] }));
}

#[tokio::test]
async fn the_page_shows_the_objects_of_a_source() {
    let node = Node::start(&["--set", "remotes.allowed_networks=127.0.0.0/8"]);
    for (path, body) in [("/old", ""), ("/old/2026/a.txt", "a"), ("/old/b.txt", "b")] {
        assert_eq!(s3(&node, Method::PUT, path, body.as_bytes()).await.status(), StatusCode::OK);
    }
    let ana = At::new(&node, "ana", "photos", json!({})).await;
    let mut add = node.admin_command(ACCESS_KEY, SECRET_KEY, &["remote", "add", "old", &format!("{}/old", node.s3)]);
    add.env("REMOTE_ACCESS_KEY", ACCESS_KEY).env("REMOTE_SECRET_KEY", SECRET_KEY);
    assert!(add.output().unwrap().status.success());
    node.admin_ok(&["remote", "source", "photos", "old", "--paused"]);

    assert_eq!(ana.list(json!({})).await, ["2026/", "b.txt"]);
    assert_eq!(ana.read("key=2026/a.txt").await.text(), "a");
    assert_eq!(ana.upload("key=b.txt", b"new").await.error(), (409, "conflict".into()));
}

#[tokio::test]
async fn a_large_file_is_uploaded_in_pieces_and_resumes_after_a_break() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "films", json!({})).await;
    let film = pattern(17 * MIB, 7);
    let size = film.len().to_string();
    let begin = [("x-upload-content-length", size.as_str()), ("x-upload-content-type", "video/mp4")];
    let begun = ana.send(Method::POST, "/upload?uploadType=resumable&key=a/film", &begin, b"").await;
    assert_eq!(begun.status, StatusCode::OK, "{}", begun.text());
    let session = begun.header("location").to_owned();
    assert!(session.contains(&format!("piece={}", 8 * MIB)), "{session}");
    let send = async |first: usize, end: usize| {
        let range = format!("bytes {first}-{}/{size}", end - 1);
        ana.send(Method::PUT, &session, &[("content-range", &range)], &film[first..end]).await
    };
    let ask = async || ana.send(Method::PUT, &session, &[("content-range", &format!("bytes */{size}"))], b"").await;

    assert_eq!((ask().await.status.as_u16(), ask().await.header("range")), (308, ""));
    assert_eq!(send(0, MIB).await.error(), (400, "invalid".into()), "a piece is too small");
    assert_eq!(send(8 * MIB, 16 * MIB).await.status.as_u16(), 308);
    assert_eq!(ask().await.header("range"), "", "the first piece is missing");
    assert_eq!(send(0, 8 * MIB).await.status.as_u16(), 308);
    assert_eq!(ask().await.header("range"), format!("bytes=0-{}", 16 * MIB - 1));
    assert_eq!(send(16 * MIB, 17 * MIB).await.ok(), json!({ "key": "a/film" }));
    assert_eq!(ask().await.ok(), json!({ "key": "a/film" }), "the last response may have been lost");
    let stored = ana.read("key=a/film").await;
    assert!(stored.body == film && stored.header("content-type") == "video/mp4");
    let part = ana.send(Method::GET, "/object?key=a/film", &[("range", "bytes=1000-1999")], b"").await;
    assert_eq!((part.status, &part.body[..]), (StatusCode::PARTIAL_CONTENT, &film[1000..2000]));

    let taken = ana.send(Method::POST, "/upload?uploadType=resumable&key=a/film", &begin, b"").await;
    assert_eq!(taken.error(), (409, "conflict".into()));
    let other = ana.send(Method::POST, "/upload?uploadType=resumable&key=b", &begin, b"").await;
    let session = other.header("location").to_owned();
    ana.send(Method::DELETE, &session, &[], b"").await.ok();
    let over = ana.send(Method::PUT, &session, &[("content-range", "bytes */5")], b"").await;
    assert_eq!(over.error(), (404, "not_found".into()));
}

#[tokio::test]
async fn a_link_works_without_signing_in_for_seven_days_at_most() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "docs", json!({ "versioning": true })).await;
    ana.upload("key=a/b%3F%20%C3%BC.txt", b"first").await.ok();
    ana.upload("key=a/b%3F%20%C3%BC.txt&if_exists=replace", b"second").await.ok();
    let key = "a/b? ü.txt";
    let first = ana.versions("a/b? ü.txt").await[1]["version"].clone();
    for (asked, expected) in [
        (json!({ "key": key, "seconds": 7 * 24 * 3600 }), "second"),
        (json!({ "key": key, "seconds": 60, "version": first }), "first"),
    ] {
        let url = ana.post("link", asked).await.text_of("url");
        let file = fetch(&node, &url).await.unwrap();
        assert_eq!((file.status(), &file.body()[..]), (StatusCode::OK, expected.as_bytes()), "{url}");
        assert_eq!(file.headers()["content-disposition"], "attachment; filename*=UTF-8''b%3F%20%C3%BC.txt");
        let other = fetch(&node, &url.replace("a/b", "a/c")).await.unwrap();
        assert_eq!(other.status(), StatusCode::FORBIDDEN, "a link is for one object");
    }
    assert_eq!(ana.post("link", json!({ "key": key, "seconds": 604_801 })).await.error(), (400, "invalid".into()));
    assert_eq!(ana.post("link", json!({ "key": "none", "seconds": 60 })).await.error(), (404, "not_found".into()));
}

#[tokio::test]
async fn the_rate_limit_of_a_bucket_refuses_its_settings_with_429() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "photos", json!({})).await;
    node.admin_ok(&["bucket", "limit", "photos", "--requests", "1"]);
    let status = async || ana.send(Method::GET, "/settings/versioning", &[], b"").await.status;
    crate::until::until("the bucket refuses", async || status().await == StatusCode::TOO_MANY_REQUESTS).await;
}

#[tokio::test]
async fn the_console_refuses_what_s3_refuses() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "ledger", json!({ "object_lock": true })).await;
    let setting = async |method: Method, name: &str, document: &str| {
        ana.send(method, &format!("/settings/{name}"), &[], document.as_bytes()).await
    };
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    assert_eq!(setting(Method::PUT, "object-lock", lock).await.status, StatusCode::NO_CONTENT);
    assert!(setting(Method::GET, "object-lock", "").await.text().contains("<Mode>COMPLIANCE</Mode><Days>1</Days>"));
    assert_eq!(setting(Method::PUT, "versioning", "<x/>").await.error(), (400, "invalid".into()));
    assert_eq!(setting(Method::GET, "lifecycle", "").await.error(), (404, "not_found".into()));
    assert_eq!(setting(Method::GET, "acl", "").await.error(), (404, "not_found".into()), "not a setting of the page");

    assert_eq!(ana.upload("key=a", b"a").await.error(), (400, "invalid".into()), "locked objects need a checksum");
    let digest = STANDARD.encode(Sha256::digest(b"a"));
    let wrong = STANDARD.encode(Sha256::digest(b"b"));
    let put =
        async |digest: &str| ana.send(Method::POST, "/upload?key=a", &[("x-amz-checksum-sha256", digest)], b"a").await;
    assert_eq!(put(&wrong).await.error(), (400, "invalid".into()));
    put(&digest).await.ok();
    let version = ana.versions("a").await[0].clone();
    assert!(version["retention"] == "compliance" && version["retained_until"].is_string(), "{version}");
    let purged = ana.post("delete", json!({ "objects": [{ "key": "a", "version": version["version"] }] })).await.ok();
    assert!(purged["results"][0]["error"].is_string(), "{purged}");
    assert_eq!(ana.send(Method::DELETE, "?with_objects=true", &[], b"").await.status, StatusCode::FORBIDDEN);

    // The policy of a bucket may forbid something to its owner.
    let deny = json!({ "Version": "2012-10-17", "Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": ["s3:PutObject", "s3:DeleteObject"],
        "Resource": "arn:aws:s3:::ledger/closed/*",
    }] });
    assert_eq!(setting(Method::PUT, "policy", &deny.to_string()).await.status, StatusCode::NO_CONTENT);
    for query in ["key=closed/a", "uploadType=resumable&key=closed/a"] {
        assert_eq!(ana.upload(query, b"a").await.error(), (403, "denied".into()), "{query}");
    }
    let deleted = ana.post("delete", json!({ "objects": [{ "key": "closed/a" }, { "key": "a" }] })).await.ok();
    assert!(deleted["results"][0]["error"].is_string() && deleted["results"][1]["error"].is_null(), "{deleted}");
    assert_eq!(setting(Method::DELETE, "policy", "").await.status, StatusCode::NO_CONTENT);
    ana.send(Method::POST, "/upload?key=closed/a", &[("x-amz-checksum-sha256", &digest)], b"a").await.ok();

    node.admin_ok(&["user", "quota", "ana", "1KiB"]);
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(ana.upload("key=b", &[0; 2048]).await.error(), (507, "quota_exceeded".into()));
    let alarms = node.admin_json(&["status"])["alarms"].to_string();
    assert!(!alarms.contains("OnggiUploadsRefused"), "a used-up quota is taken for full disks: {alarms}");
}

#[tokio::test]
async fn a_policy_that_forbids_overwriting_holds_for_uploads_in_pieces() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "once", json!({})).await;
    let deny = json!({ "Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::once/*",
        "Condition": { "Null": { "s3:if-none-match": "true" }, "Bool": { "s3:ObjectCreationOperation": "true" } },
    }] });
    let set = ana.send(Method::PUT, "/settings/policy", &[], deny.to_string().as_bytes()).await;
    assert_eq!(set.status, StatusCode::NO_CONTENT, "{}", set.text());
    for (if_exists, expected) in [("", StatusCode::OK), ("&if_exists=replace", StatusCode::FORBIDDEN)] {
        let path = format!("/upload?uploadType=resumable&key=a{if_exists}");
        let begun = ana.send(Method::POST, &path, &[("x-upload-content-length", "1")], b"").await;
        let asked = ana.send(Method::PUT, begun.header("location"), &[("content-range", "bytes */1")], b"").await;
        let early = if expected == StatusCode::OK { StatusCode::PERMANENT_REDIRECT } else { expected };
        assert_eq!(asked.status, early, "a denied upload is refused before its data is sent");
        let sent = ana.send(Method::PUT, begun.header("location"), &[("content-range", "bytes 0-0/1")], b"a").await;
        assert_eq!(sent.status, expected, "{}", sent.text());
    }
}

/// Public buckets are marked.
#[tokio::test]
async fn the_page_lists_only_buckets_of_its_user() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "shown", json!({})).await;
    ana.upload("key=a", b"a").await.ok();
    let allow = json!({ "Statement": [{
        "Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:ListBucket"],
        "Resource": ["arn:aws:s3:::shown", "arn:aws:s3:::shown/*"],
    }] });
    let set = ana.send(Method::PUT, "/settings/policy", &[], allow.to_string().as_bytes()).await;
    assert_eq!(set.status, StatusCode::NO_CONTENT, "{}", set.text());
    assert_eq!(get(&node, ana.page.proof(), "/account/buckets").await.ok()["buckets"][0]["public"], true);

    create_user(&node, "bob");
    let bob = Page::open(&node, "bob", PASSWORD).await;
    let key = call(&node, bob.proof(), Method::POST, "/account/access_keys", Some(json!({ "name": "k" }))).await;
    let s3 = client_with(&node.s3, &key.text_of("access_key"), &key.text_of("secret_key"));
    s3.get_object().bucket("shown").key("a").send().await.unwrap();
    s3.create_bucket().bucket("of-bob").send().await.unwrap();
    s3.put_object().bucket("of-bob").key("b").body(ByteStream::from_static(b"b")).send().await.unwrap();
    let own = get(&node, bob.proof(), "/account/buckets").await.ok();
    assert_eq!((own["buckets"].as_array().unwrap().len(), &own["buckets"][0]["name"]), (1, &json!("of-bob")));
    assert_eq!(get(&node, bob.proof(), "/account/buckets/shown/object?key=a").await.text(), "a");
    assert_eq!(get(&node, Proof::None, "/account/buckets").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn another_account_reaches_what_the_policy_gives_and_nothing_more() {
    let node = Node::start(&[]);
    let ana = At::new(&node, "ana", "team", json!({ "versioning": true })).await;
    let bob = At { bucket: "team", ..At::new(&node, "bob", "of-bob", json!({})).await };
    let key = call(&node, ana.page.proof(), Method::POST, "/account/access_keys", Some(json!({ "name": "k" }))).await;
    let s3 = client_with(&node.s3, &key.text_of("access_key"), &key.text_of("secret_key"));
    for key in ["open/a.txt", "open/closed.txt", "secret.txt"] {
        let put = s3.put_object().bucket("team").key(key).body(ByteStream::from_static(b"text"));
        put.tagging("hidden=1").metadata("hidden", "1").content_type("text/hidden").send().await.unwrap();
    }
    let users = node.admin_json(&["user", "list"]);
    let id = &users["users"].as_array().unwrap().iter().find(|user| user["name"] == "bob").unwrap()["id"];
    let rule = |effect: &str, action: &str, resource: &str| {
        let principal = json!({ "AWS": format!("{:012}", id.as_u64().unwrap()) });
        json!({ "Effect": effect, "Principal": principal, "Action": action, "Resource": format!("arn:aws:s3:::team{resource}") })
    };
    let allow = async |rules: Vec<Value>| {
        let policy = json!({ "Version": "2012-10-17", "Statement": rules }).to_string();
        let set = ana.send(Method::PUT, "/settings/policy", &[], policy.as_bytes()).await;
        assert_eq!(set.status, StatusCode::NO_CONTENT, "{}", set.text());
    };
    let mut listing = rule("Allow", "s3:ListBucket", "");
    listing["Condition"] = json!({ "StringLike": { "s3:prefix": "open/*" } });
    allow(vec![
        listing,
        rule("Allow", "s3:GetObject", "/open/*"),
        rule("Deny", "s3:GetObject", "/open/closed.txt"),
        rule("Allow", "s3:PutObject", "/open/a.txt"),
        rule("Allow", "s3:PutObject", "/in/*"),
        rule("Allow", "s3:DeleteObject", "/in/*"),
    ])
    .await;

    let rights = async |folder: &str| {
        let all = bob.send(Method::GET, &format!("/rights?folder={folder}"), &[], b"").await.ok();
        all.as_object()
            .unwrap()
            .iter()
            .filter(|(_, may)| **may == true)
            .map(|(name, _)| name.clone())
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(rights("open/").await, ["list".into()].into());
    assert_eq!(rights("in/").await, ["delete".into(), "upload".into()].into());
    assert_eq!(bob.list(json!({ "prefix": "open/" })).await, ["open/a.txt", "open/closed.txt"]);
    assert_eq!(ana.post("list", json!({ "prefix": "open/a" })).await.text().matches("hidden").count(), 3);
    assert!(!bob.post("list", json!({ "prefix": "open/" })).await.text().contains("hidden"), "S3 lists no details");
    assert_eq!(bob.read("key=open/a.txt").await.text(), "text");
    assert_eq!(bob.read("key=open/none").await.status, StatusCode::NOT_FOUND, "he could list it");
    let link = bob.post("link", json!({ "key": "open/a.txt", "seconds": 600 })).await.text_of("url");
    assert_eq!(fetch(&node, &link).await.unwrap().status(), StatusCode::OK);

    bob.upload("key=in/small", b"of bob").await.ok();
    let begin = [("x-upload-content-length", "1")];
    let piece = [("content-range", "bytes 0-0/1")];
    let query = [("content-range", "bytes */1")];
    let begun = bob.send(Method::POST, "/upload?uploadType=resumable&key=in/large", &begin, b"").await;
    bob.send(Method::PUT, begun.header("location"), &piece, b"b").await.ok();
    bob.send(Method::PUT, begun.header("location"), &query, b"").await.ok();
    for key in ["in/small", "in/large"] {
        let acl = s3.get_object_acl().bucket("team").key(key).send().await.unwrap();
        let of_ana = s3.get_object_acl().bucket("team").key("secret.txt").send().await.unwrap();
        assert_ne!(acl.owner(), of_ana.owner(), "as with S3, {key} belongs to who wrote it");
    }

    let of_ana = ana.send(Method::POST, "/upload?uploadType=resumable&key=in/hers", &begin, b"").await;
    let version = ana.versions("open/a.txt").await[0]["version"].clone();
    let refused = [
        ("the top", bob.post("list", json!({})).await),
        ("rights at the top", bob.send(Method::GET, "/rights", &[], b"").await),
        ("deleted objects", bob.post("list", json!({ "prefix": "open/", "deleted": true })).await),
        ("versions", bob.post("versions", json!({ "key": "open/a.txt" })).await),
        ("a version", bob.read(&format!("key=open/a.txt&version={}", version.as_str().unwrap())).await),
        ("another key", bob.read("key=secret.txt").await),
        ("a denied key", bob.read("key=open/closed.txt").await),
        ("a missing key", bob.read("key=none").await),
        ("a link to another key", bob.post("link", json!({ "key": "secret.txt", "seconds": 60 })).await),
        ("a link to a missing key", bob.post("link", json!({ "key": "none", "seconds": 60 })).await),
        ("an upload elsewhere", bob.upload("key=secret.txt&if_exists=replace", b"x").await),
        ("a numbered name", bob.upload("key=open/a.txt&if_exists=rename", b"x").await),
        ("the parts of her upload", bob.send(Method::PUT, of_ana.header("location"), &query, b"").await),
        ("ending her upload", bob.send(Method::DELETE, of_ana.header("location"), &[], b"").await),
        ("restoring", bob.post("restore", json!({ "key": "open/a.txt", "version": version })).await),
        ("settings", bob.send(Method::GET, "/settings/policy", &[], b"").await),
        ("the bucket", bob.send(Method::DELETE, "?with_objects=true", &[], b"").await),
    ];
    for (what, answer) in refused {
        assert_eq!(answer.status, StatusCode::FORBIDDEN, "{what}: {}", answer.text());
    }
    let small = ana.versions("in/small").await[0]["version"].clone();
    let objects = json!([{ "key": "in/large" }, { "key": "secret.txt" }, { "key": "in/small", "version": small }]);
    bob.post("delete", json!({ "objects": objects })).await.ok();
    assert_eq!(
        ana.list(json!({ "recursive": true })).await,
        ["in/small", "open/a.txt", "open/closed.txt", "secret.txt"]
    );

    allow(vec![rule("Allow", "s3:ListBucketVersions", "")]).await;
    assert_eq!(
        fetch(&node, &link).await.unwrap().status(),
        StatusCode::FORBIDDEN,
        "a link ends with its maker's rights"
    );
    for (operation, asked) in [("versions", json!({ "key": "secret.txt" })), ("list", json!({ "deleted": true }))] {
        let listed = bob.post(operation, asked).await.ok().to_string();
        assert!(listed.contains("secret.txt") && !listed.contains("hidden"), "{listed}");
    }
}
