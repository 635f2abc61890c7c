//! A node without a majority reports its state from the first second, names the nodes that it waits for, and serves
//! when they are back.

use std::process::Output;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use serde_json::Value;
use tempfile::TempDir;

use crate::http::{s3, send};
use crate::node::{ACCESS_KEY, SECRET_KEY, error_of, onggi};
use crate::place::{Place, three_nodes};
use crate::until::until;

async fn page(place: &Place, path: &str) -> Option<(StatusCode, Bytes)> {
    let authority = place.data_dir.join("tls/ca.pem");
    let request = Request::get(format!("https://{}{path}", place.web)).body(Default::default()).unwrap();
    let (head, body) = send(&[&authority], request).await.ok()?.into_parts();
    Some((head.status, body))
}

fn admin(place: &Place, secret_key: &str, arguments: &[&str]) -> Output {
    let mut command = onggi();
    command.args(["admin", "--endpoint", &format!("https://{}", place.web), "--data-dir"]).arg(&place.data_dir);
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", secret_key);
    command.args(arguments).output().unwrap()
}

fn admin_json(place: &Place, arguments: &[&str]) -> Value {
    let output = admin(place, SECRET_KEY, &[arguments, &["--json"]].concat());
    assert!(output.status.success(), "{}", error_of(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_names_the_nodes_that_it_waits_for() {
    let directory = TempDir::new().unwrap();
    let (places, nodes) = three_nodes(&directory);
    assert!(s3(&nodes[0], Method::PUT, "/bucket", b"").await.status().is_success());
    nodes.into_iter().for_each(|node| node.kill());

    let [first, second, _third] = places;
    let starting = std::thread::spawn({
        let first = first.clone();
        move || first.start()
    });
    until("health is served", async || page(&first, "/healthz").await.is_some_and(|(status, _)| status == 200)).await;
    until("the silent nodes are named", async || {
        let (status, body) = page(&first, "/readyz").await.unwrap();
        let text = String::from_utf8_lossy(&body).into_owned();
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{text}");
        text.contains("no majority of groups 0 to 4") && text.contains(&second.peer) && text.contains("disk 3 (")
    })
    .await;
    let (_, metrics) = page(&first, "/metrics").await.unwrap();
    assert!(String::from_utf8_lossy(&metrics).contains("\nonggi_ready 0\n"));
    let status = admin_json(&first, &["status"]);
    assert_eq!((&status["ready"], &status["node"]), (&false.into(), &1.into()), "{status}");
    assert!(status["problems"][0].as_str().unwrap().contains("disk 2 ("), "{status}");
    let cluster = admin_json(&first, &["cluster", "status"]);
    assert_eq!((&cluster["outdated"], cluster["nodes"].as_array().unwrap().len()), (&true.into(), 3), "{cluster}");
    assert!(cluster["groups"].as_array().unwrap().iter().all(|group| group["available"] == false), "{cluster}");

    // Changes need a majority, and the status is for admins only.
    assert!(!admin(&first, SECRET_KEY, &["user", "create", "ana"]).status.success());
    assert!(!admin(&first, "wrong-secret", &["status"]).status.success());

    let back = second.start();
    let node = starting.join().unwrap();
    until("the bucket is there", async || s3(&node, Method::HEAD, "/bucket", b"").await.status() == 200).await;
    assert!(back.terminate().success());
}
