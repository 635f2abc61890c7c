//! The setup document: applied at the start and by `onggi admin apply`.

use http::{Method, StatusCode};
use serde_json::json;
use tempfile::TempDir;

use crate::http::{get, s3, send, signed};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, free_address, server};
use crate::partial_outage::{create_apart, four_nodes, wait_for_partial_outage};

const DOCUMENT: &str = r#"
[users.ana]
quota = "1GiB"
password = "correct horse battery"

[iam_users.app]
owner = "ana"
buckets = ["site"]
attach = ["AmazonS3ReadOnlyAccess"]

[keys.app]
iam_user = "app"
secret = "the-first-secret"
expires = 2100-01-01

[buckets.site]
owner = "ana"
public_read = true
cors = ["https://app.example"]
encryption = true
quota = "1MiB"

[buckets.logs]
object_lock = "governance 30d"
expire_days = 90
tags = { env = "prod" }
"#;

#[tokio::test]
async fn the_declared_setup_is_applied_once_the_node_is_ready() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let file = directory.path().join("setup.toml");
    let mut command = server(&data_dir);
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    command.env("ONGGI_SETUP", DOCUMENT);
    let node = Node::run(command, &data_dir);
    let page = format!("{}/site/page", node.s3);
    let put = async |secret: &str| send(&[], signed(Method::PUT, &page, b"hi", "app", secret)).await.unwrap().status();
    assert_eq!(put("the-first-secret").await, StatusCode::OK);
    assert_eq!(get(&node, &page).await.unwrap().status(), StatusCode::OK);
    for (setting, expected) in [("object-lock", "<Days>30<"), ("lifecycle", "<Days>90<"), ("tagging", "prod")] {
        let answer = s3(&node, Method::GET, &format!("/logs?{setting}"), b"").await;
        assert!(String::from_utf8_lossy(answer.body()).contains(expected), "{answer:?}");
    }

    let path = file.to_str().unwrap();
    std::fs::write(&file, DOCUMENT).unwrap();
    assert_eq!(node.admin_json(&["apply", path])["changes"], json!([]));

    std::fs::write(directory.path().join("secret"), "the-second-secret\r\n").unwrap();
    let changed = DOCUMENT.replace(r#""the-first-secret""#, r#"{ file = "secret" }"#);
    let changed = changed.replace("public_read = true", "public_read = false");
    std::fs::write(&file, format!("{changed}[buckets.last]\nowner = 'nobody'")).unwrap();
    assert!(error_of(&node.admin(&["apply", path])).contains("[users.nobody]"));
    std::fs::write(&file, changed).unwrap();
    let changes = json!(["change access key app", "set the policy of bucket site"]);
    assert_eq!(node.admin_json(&["apply", path, "--dry-run"])["changes"], changes);
    assert_eq!(node.admin_json(&["apply", path])["changes"], changes, "neither run before changed anything");
    assert_eq!(put("the-first-secret").await, StatusCode::FORBIDDEN);
    assert_eq!(put("the-second-secret").await, StatusCode::OK);
    assert_eq!(get(&node, &page).await.unwrap().status(), StatusCode::FORBIDDEN);

    std::fs::write(&file, "[keys.app]\nowner = 'ana'\nsecret = 'the-second-secret'\nread_only = true").unwrap();
    assert_eq!(node.admin_json(&["apply", path])["changes"], json!(["change access key app"]));
    let key = &node.admin_json(&["key", "list", "ana"])["keys"][0];
    assert!(key["iam_user"] == "app" && key["policy"].is_string(), "the key stays within its IAM user: {key}");
}

#[test]
fn a_fault_in_the_setup_stops_the_start() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let file = directory.path().join("setup.toml");
    for (text, expected) in [
        ("[buckets.logs]\nversionning = true", "line 2, `versionning`: unknown key"),
        ("[buckets.logs]\nnotifications = 'hook'", "line 1, `logs`: there is no webhook hook"),
    ] {
        std::fs::write(&file, text).unwrap();
        let output = server(&data_dir).env("ONGGI_SETUP_FILE", &file).output().unwrap();
        assert!(!output.status.success() && error_of(&output).contains(expected), "{}", error_of(&output));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn webhooks_are_declared_and_added_while_the_group_of_a_notified_user_is_unavailable() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("setup.toml");
    let url = format!("http://{}/events", free_address());
    let webhook = format!("[webhooks.hook]\nurl = {url:?}\n");
    std::fs::write(&file, &webhook).unwrap();
    let setup_file = format!("setup_file={}", file.display());
    let flags = ["--set", &setup_file, "--set", "notifications.allowed_networks=127.0.0.0/8"];
    let (places, mut nodes) = four_nodes(&directory, &flags);
    let (user, voters) = create_apart(&nodes[&1], "user");
    let with_bucket = directory.path().join("with-bucket.toml");
    std::fs::write(&with_bucket, format!("{webhook}[buckets.logs]\nowner = {user:?}\nnotifications = 'hook'")).unwrap();
    nodes[&1].admin_ok(&["apply", with_bucket.to_str().unwrap()]);

    for number in &voters {
        nodes.remove(number).unwrap().kill();
    }
    let restarted = places[&voters[2]].start();
    wait_for_partial_outage(&restarted, &user).await;
    let added = restarted.admin_json(&["notification-target", "add", "other", &url]);
    assert!(added["targets"][1]["problem"].as_str().unwrap().contains("could not be counted"), "{added}");
}
