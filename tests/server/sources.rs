//! Tests a bucket with a source. The source is a second server.

mod places;

use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    BucketVersioningStatus, CompletedMultipartUpload, CompletedPart, ObjectLockMode, ServerSideEncryption,
    VersioningConfiguration,
};
use http::{Method, StatusCode};
use tempfile::TempDir;

use crate::http::{get, s3};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, onggi};
use crate::s3_client::{pattern, with_retries};

const BUCKET: &str = "jars";
const FLAGS: [&str; 2] = ["--set", "remotes.allowed_networks=127.0.0.0/8"];

struct Store {
    node: Node,
    s3: Client,
}

impl Store {
    fn new(node: Node) -> Self {
        Self { s3: with_retries(&node.s3_client()), node }
    }

    async fn with_bucket(node: Node, has_locks: bool) -> Self {
        let store = Self::new(node);
        store.s3.create_bucket().bucket(BUCKET).object_lock_enabled_for_bucket(has_locks).send().await.unwrap();
        // This command waits until the new store has reached its format level.
        store.node.admin_ok(&["bucket", "etag", BUCKET, "default"]);
        store
    }

    /// Starts a store in which each object has its key as its body.
    async fn with_keys(keys: &[&str]) -> Self {
        let store = Self::with_bucket(Node::start(&FLAGS), false).await;
        for key in keys {
            store.put(key, key.as_bytes()).await;
        }
        store
    }

    fn add_remote(&self, name: &str, other: &Self) {
        self.add_remote_with(name, other, &["--read-only"]);
    }

    fn add_remote_with(&self, name: &str, other: &Self, flags: &[&str]) {
        self.add_url(name, &format!("{}/{BUCKET}", other.node.s3), flags);
    }

    /// Returns the output of the command.
    fn add_url(&self, name: &str, url: &str, flags: &[&str]) -> String {
        let arguments = [&["remote", "add", name, url], flags].concat();
        let mut add = self.node.admin_command(ACCESS_KEY, SECRET_KEY, &arguments);
        let added = add.env("REMOTE_ACCESS_KEY", ACCESS_KEY).env("REMOTE_SECRET_KEY", SECRET_KEY).output().unwrap();
        assert!(added.status.success(), "{}", error_of(&added));
        String::from_utf8(added.stdout).unwrap()
    }

    /// Gives the bucket a source whose job is paused.
    fn take_from(self, old: &Self) -> Self {
        self.add_remote("old", old);
        self.source(&["old", "--paused"]);
        self
    }

    fn source(&self, arguments: &[&str]) -> serde_json::Value {
        self.node.admin_json(&[&["remote", "source", BUCKET], arguments].concat())
    }

    fn refusal(&self, arguments: &[&str]) -> String {
        let output = self.node.admin(arguments);
        assert!(!output.status.success(), "{arguments:?}");
        error_of(&output)
    }

    async fn put(&self, key: &str, body: &[u8]) -> String {
        self.s3.put_object().bucket(BUCKET).key(key).body(body.to_vec().into()).send().await.unwrap().e_tag.unwrap()
    }

    async fn get(&self, key: &str) -> Vec<u8> {
        let got = self.s3.get_object().bucket(BUCKET).key(key).send().await.unwrap();
        got.body.collect().await.unwrap().to_vec()
    }

    async fn delete(&self, key: &str) {
        self.s3.delete_object().bucket(BUCKET).key(key).send().await.unwrap();
    }

    async fn status(&self, method: Method, path: &str) -> StatusCode {
        s3(&self.node, method, &format!("/{BUCKET}{path}"), b"").await.status()
    }

    /// Returns the keys and common prefixes of a listing that is read in pages of `limit`.
    async fn list(&self, delimiter: Option<&str>, limit: i32) -> Vec<String> {
        let list = self.s3.list_objects_v2().bucket(BUCKET).set_delimiter(delimiter.map(str::to_owned)).max_keys(limit);
        let mut names = Vec::new();
        let mut token = None;
        loop {
            let page = list.clone().set_continuation_token(token).send().await.unwrap();
            let keys = page.contents().iter().filter_map(|object| object.key.clone());
            let mut of_page: Vec<_> =
                keys.chain(page.common_prefixes().iter().filter_map(|it| it.prefix.clone())).collect();
            assert!(of_page.len() <= limit as usize);
            of_page.sort();
            names.extend(of_page);
            token = page.next_continuation_token;
            if token.is_none() {
                return names;
            }
        }
    }

    /// Describes all versions, which it reads one at a time.
    async fn versions(&self) -> Vec<String> {
        let mut versions = Vec::new();
        let mut list = self.s3.list_object_versions().bucket(BUCKET).max_keys(1);
        loop {
            let page = list.clone().send().await.unwrap();
            versions.extend(page.delete_markers().iter().map(|marker| format!("{} marker", marker.key().unwrap())));
            versions.extend(page.versions().iter().map(|version| {
                let id = if version.version_id() == Some("null") { "null" } else { "own" };
                format!("{} {id}{}", version.key().unwrap(), if version.is_latest.unwrap() { " latest" } else { "" })
            }));
            if page.is_truncated != Some(true) {
                return versions;
            }
            list = list.set_key_marker(page.next_key_marker).set_version_id_marker(page.next_version_id_marker);
        }
    }

    async fn begin_upload(&self, key: &str, parts: &[&[u8]]) -> (String, CompletedMultipartUpload) {
        let id = self.s3.create_multipart_upload().bucket(BUCKET).key(key).send().await.unwrap().upload_id.unwrap();
        let mut listed = CompletedMultipartUpload::builder();
        for (body, number) in parts.iter().zip(1..) {
            let part = self.s3.upload_part().bucket(BUCKET).key(key).upload_id(&id).part_number(number);
            let etag = part.body(body.to_vec().into()).send().await.unwrap().e_tag;
            listed = listed.parts(CompletedPart::builder().part_number(number).set_e_tag(etag).build());
        }
        (id, listed.build())
    }
}

#[tokio::test]
async fn objects_are_served_from_the_source_and_kept() {
    let old = Store::with_keys(&["copied", "renamed", "unread"]).await;
    let put = old.s3.put_object().bucket(BUCKET).key("kiln").body(b"glaze".to_vec().into());
    put.content_type("text/plain").metadata("fired", "twice").tagging("clay=red").send().await.unwrap();
    let large = pattern(12 << 20, 1);
    let (id, parts) = old.begin_upload("large", &[&large[..6 << 20], &large[6 << 20..]]).await;
    let complete = old.s3.complete_multipart_upload().bucket(BUCKET).key("large").upload_id(id);
    let large_etag = complete.multipart_upload(parts).send().await.unwrap().e_tag;
    let new = Store::with_keys(&[]).await.take_from(&old);
    let encryption = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256\
        </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    assert!(s3(&new.node, Method::PUT, "/jars?encryption", encryption.as_bytes()).await.status().is_success());

    let there = old.s3.head_object().bucket(BUCKET).key("kiln").send().await.unwrap();
    let here = new.s3.head_object().bucket(BUCKET).key("kiln").send().await.unwrap();
    assert_eq!(here.server_side_encryption, Some(ServerSideEncryption::Aes256));
    assert_eq!(
        (here.e_tag, here.last_modified, here.content_type, here.metadata),
        (there.e_tag, there.last_modified, there.content_type, there.metadata)
    );
    let tags = new.s3.get_object_tagging().bucket(BUCKET).key("kiln").send().await.unwrap().tag_set;
    assert_eq!((tags[0].key(), tags[0].value()), ("clay", "red"));
    assert_eq!(new.get("kiln").await, b"glaze");
    let tail = new.s3.get_object().bucket(BUCKET).key("large").range("bytes=-9").send().await.unwrap();
    assert_eq!(tail.e_tag, large_etag);
    assert_eq!(tail.body.collect().await.unwrap().to_vec(), large[large.len() - 9..]);
    for body in futures::future::join_all((0..4).map(|_| new.get("large"))).await {
        assert!(body == large);
    }
    new.s3.copy_object().bucket(BUCKET).key("copy").copy_source("jars/copied").send().await.unwrap();
    new.s3.rename_object().bucket(BUCKET).key("moved").rename_source("renamed").send().await.unwrap();
    assert_eq!(new.status(Method::GET, "/renamed").await, StatusCode::NOT_FOUND);
    assert_eq!(new.status(Method::GET, "/nowhere").await, StatusCode::NOT_FOUND);
    assert_eq!(old.list(None, 100).await, ["copied", "kiln", "large", "renamed", "unread"]);

    let address = old.node.s3.clone();
    old.node.kill();
    assert_eq!(new.get("kiln").await, b"glaze");
    assert_eq!([new.get("copy").await, new.get("moved").await], [&b"copied"[..], b"renamed"]);
    assert!(new.get("large").await == large);
    for (method, path) in
        [(Method::GET, "/unread"), (Method::HEAD, "/nowhere"), (Method::GET, ""), (Method::DELETE, "")]
    {
        assert_eq!(new.status(method, path).await, StatusCode::SERVICE_UNAVAILABLE, "{path}");
    }
    let refused = String::from_utf8(s3(&new.node, Method::GET, "/jars/unread", b"").await.body().to_vec()).unwrap();
    assert!(refused.contains("the remote old,") && !refused.contains(&address), "{refused}");
    new.put("written", b"here").await;
    new.delete("unread").await;
    assert_eq!(new.status(Method::GET, "/unread").await, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn local_changes_win_in_a_divided_bucket_and_the_job_fetches_the_rest() {
    let old = Store::with_keys(&["a/1", "a/2", "b/1", "b/2", "c", "d", "e/1", "f", "g"]).await;
    let folder = TempDir::new().unwrap();
    let data_dir = folder.path().join("data");
    let flags = [&FLAGS[..], &["--set", "cluster.spread_buckets=always"]].concat();
    let new = Store::with_bucket(Node::start_in(&data_dir, &flags), false).await.take_from(&old);
    for key in ["a/1", "a/2", "b/1", "g"] {
        new.delete(key).await;
    }
    new.put("c", b"new").await;
    new.put("cc", b"cc").await;
    new.node.admin_ok(&["bucket", "split", BUCKET, "--at", "a/2"]);
    new.node.admin_ok(&["bucket", "split", BUCKET, "--at", "d"]);

    let put = |key: &str| new.s3.put_object().bucket(BUCKET).key(key).body(key.as_bytes().to_vec().into());
    assert_eq!(put("d").if_none_match("*").send().await.unwrap_err().code(), Some("PreconditionFailed"));
    let etag = old.s3.head_object().bucket(BUCKET).key("f").send().await.unwrap().e_tag;
    put("f").set_if_match(etag).send().await.unwrap();
    let (id, parts) = new.begin_upload("e/1", &[b"part"]).await;
    let complete = new.s3.complete_multipart_upload().bucket(BUCKET).key("e/1").upload_id(id).multipart_upload(parts);
    assert_eq!(complete.if_none_match("*").send().await.unwrap_err().code(), Some("PreconditionFailed"));
    let keys = ["b/2", "c", "cc", "d", "e/1", "f"];
    for limit in [1, 2, 1000] {
        assert_eq!(new.list(None, limit).await, keys);
        assert_eq!(new.list(Some("/"), limit).await, ["b/", "c", "cc", "d", "e/", "f"]);
    }
    assert!(new.refusal(&["remote", "source", BUCKET, "--end"]).contains("not everything is fetched"));
    assert!(new.refusal(&["remote", "remove", "old"]).contains("source of the bucket"));
    let backup = folder.path().join("backup");
    let create = ["backup", "create", backup.to_str().unwrap()];
    assert!(new.refusal(&create).contains("not fetched from its source"));

    new.source(&["--resume"]);
    new.node.kill();
    let new = Store::new(Node::start_in(&data_dir, &flags));
    let complete = new.source(&["--wait"]);
    assert_eq!((&complete["objects_done"], &complete["objects_total"]), (&9.into(), &9.into()));
    new.node.admin_ok(&create);
    old.put("late", b"late").await;
    assert!(new.refusal(&["remote", "source", BUCKET, "--end"]).contains("further objects"));
    new.source(&["--wait"]);
    old.node.kill();
    assert!(new.refusal(&["remote", "source", BUCKET, "--end"]).contains("cannot look for late writes"));
    new.source(&["--end", "--lose-late-writes"]);
    new.node.admin_ok(&["remote", "remove", "old"]);
    assert_eq!(new.list(None, 1000).await, [&keys[..], &["late"]].concat());
    assert_eq!([new.get("b/2").await, new.get("c").await, new.get("late").await], [&b"b/2"[..], b"new", b"late"]);
}

#[tokio::test]
async fn with_versioning_the_objects_of_the_source_stay_as_older_versions() {
    let old = Store::with_keys(&["deleted", "purged", "replaced", "untouched"]).await;
    let new = Store::with_keys(&[]).await.take_from(&old);
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    new.s3.put_bucket_versioning().bucket(BUCKET).versioning_configuration(enabled).send().await.unwrap();
    new.delete("deleted").await;
    new.s3.delete_object().bucket(BUCKET).key("purged").version_id("null").send().await.unwrap();
    new.put("replaced", b"new").await;
    let versions = ["deleted marker", "deleted null", "replaced own latest", "replaced null", "untouched null latest"];
    assert_eq!(new.versions().await, versions);
    assert_eq!(new.list(None, 1).await, ["replaced", "untouched"]);

    new.source(&["--resume", "--wait"]);
    new.source(&["--end"]);
    assert_eq!(new.versions().await, versions);
    assert_eq!(new.get("replaced").await, b"new");
    assert_eq!(s3(&new.node, Method::GET, "/jars/replaced?versionId=null", b"").await.body().as_ref(), b"replaced");
}

#[tokio::test]
async fn a_lock_at_the_source_holds_before_the_object_is_fetched() {
    let old = Store::with_bucket(Node::start(&[]), true).await;
    let until = DateTime::from(std::time::SystemTime::now() + Duration::from_secs(3600));
    let put = old.s3.put_object().bucket(BUCKET).key("deed").body(b"deed".to_vec().into());
    let put = put.checksum_algorithm("CRC32".into()).object_lock_mode(ObjectLockMode::Compliance);
    put.object_lock_retain_until_date(until).send().await.unwrap();
    let new = Store::with_bucket(Node::start(&FLAGS), true).await.take_from(&old);
    assert_eq!(new.status(Method::DELETE, "/deed?versionId=null").await, StatusCode::FORBIDDEN);
    assert_eq!(new.get("deed").await, b"deed");
}

#[tokio::test]
async fn a_bucket_is_empty_only_without_the_objects_of_its_source() {
    let old = Store::with_keys(&["only"]).await;
    let new = Store::with_keys(&[]).await;
    let new = new.take_from(&old);
    new.source(&["--end", "--force"]);
    assert_eq!(new.status(Method::GET, "/only").await, StatusCode::NOT_FOUND);

    new.source(&["old", "--paused"]);
    assert_eq!(new.status(Method::DELETE, "").await, StatusCode::CONFLICT);
    new.delete("only").await;
    assert_eq!(new.status(Method::DELETE, "").await, StatusCode::NO_CONTENT);
    new.node.admin_ok(&["remote", "remove", "old"]);
    assert_eq!(old.get("only").await, b"only");
}

#[tokio::test]
async fn an_import_and_a_setup_file_set_a_source_only_once() {
    let old = Store::with_keys(&["deleted", "index.html"]).await;
    let policy = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/*"}]}"#;
    old.s3.put_bucket_policy().bucket(BUCKET).policy(policy).send().await.unwrap();
    let new = Store::new(Node::start(&FLAGS));
    let import = || {
        let arguments = ["import", &old.node.s3, "--to", &new.node.s3, "--as-source", "--paused"];
        let mut command = new.node.admin_command(ACCESS_KEY, SECRET_KEY, &arguments);
        command.env("FROM_ACCESS_KEY", ACCESS_KEY).env("FROM_SECRET_KEY", SECRET_KEY).output().unwrap()
    };
    for output in [import(), import()] {
        assert!(output.status.success(), "{}", error_of(&output));
    }
    assert!(new.node.admin_ok(&["status"]).contains("jars from import-jars: paused"));
    let anonymous = get(&new.node, &format!("{}/jars/index.html", new.node.s3)).await.unwrap();
    assert_eq!(anonymous.body().as_ref(), b"index.html");
    new.delete("deleted").await;
    new.source(&["--resume", "--wait"]);
    new.source(&["--end"]);

    assert!(error_of(&import()).contains("would bring back deleted objects"));
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("setup.toml");
    std::fs::write(&file, "[buckets.jars]\nsource = \"import-jars\"\n[buckets.twin]\nsource = \"import-jars\"\n")
        .unwrap();
    new.node.admin_ok(&["apply", file.to_str().unwrap()]);
    assert_eq!(new.list(None, 10).await, ["index.html"]);
    assert_eq!(s3(&new.node, Method::GET, "/twin/deleted", b"").await.body().as_ref(), b"deleted");
}

#[tokio::test]
async fn a_bucket_is_not_mirrored_onto_its_own_source() {
    let old = Store::with_keys(&["only"]).await;
    let new = Store::with_keys(&[]).await.take_from(&old);
    new.add_remote_with("back", &old, &[]);
    let mirror = ["remote", "mirror", BUCKET, "back", "--deletes"];
    assert!(new.refusal(&mirror).contains("the source of the bucket jars"));
    new.source(&["--end", "--force"]);
    new.node.admin_ok(&mirror);
    assert!(new.refusal(&["remote", "source", BUCKET, "old"]).contains("the mirror of the bucket jars"));

    new.s3.create_bucket().bucket("twin").send().await.unwrap();
    new.node.admin_ok(&["remote", "source", "twin", "old", "--paused"]);
    assert_eq!(s3(&new.node, Method::GET, "/twin/only", b"").await.body().as_ref(), b"only");
}

#[tokio::test]
async fn an_import_gives_no_source_to_a_bucket_whose_objects_would_hide_newer_ones() {
    let old = Store::with_keys(&["changed"]).await;
    let new = Store::with_keys(&[]).await;
    let import = |flags: &[&str]| {
        let arguments = [&["import", &old.node.s3, "--to", &new.node.s3], flags].concat();
        let mut command = new.node.admin_command(ACCESS_KEY, SECRET_KEY, &arguments);
        command.env("FROM_ACCESS_KEY", ACCESS_KEY).env("FROM_SECRET_KEY", SECRET_KEY).output().unwrap()
    };
    assert!(import(&[]).status.success());
    old.put("changed", b"newer").await;
    let refused = import(&["--as-source"]);
    assert!(!refused.status.success() && error_of(&refused).contains("would hide newer ones"));
}

#[tokio::test]
async fn a_key_that_minio_refuses_is_found_at_the_source_but_only_after_authorization() {
    let old = Store::with_keys(&["odd//key"]).await;
    let folder = TempDir::new().unwrap();
    let data_dir = folder.path().join("data");
    let mut command = onggi();
    command.args(["minio", "server"]).arg(&data_dir);
    command.args(["--address", "127.0.0.1:0", "--console-address", "127.0.0.1:0"]);
    command.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY).env("HOME", folder.path());
    command.env("ONGGI_REMOTES_ALLOWED_NETWORKS", "127.0.0.0/8");
    let new = Store::with_bucket(Node::run(command, &data_dir.join(".onggi")), false).await.take_from(&old);
    let requests = async || {
        let metrics = get(&new.node, &format!("{}/metrics", new.node.web)).await.unwrap();
        let lines = String::from_utf8_lossy(metrics.body()).into_owned();
        lines.lines().filter(|line| line.starts_with("onggi_remote_requests_total")).collect::<String>()
    };
    let before = requests().await;
    let anonymous = get(&new.node, &format!("{}/jars/odd//key", new.node.s3)).await.unwrap();
    assert_eq!(anonymous.status(), StatusCode::FORBIDDEN);
    assert!(!before.is_empty() && requests().await == before, "the source was asked");
    assert_eq!(new.get("odd//key").await, b"odd//key");
    assert_eq!(new.status(Method::GET, "/odd//other").await, StatusCode::NOT_FOUND);
    new.source(&["--end", "--force"]);
    assert_eq!(new.status(Method::GET, "/odd//other").await, StatusCode::BAD_REQUEST);
}
