//! Tests notifications to a target that refuses them, is down, stalls and recovers, while the node is killed in
//! between.

use std::sync::Arc;

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{Event, NotificationConfiguration, QueueConfiguration};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::node::{Node, error_of};
use crate::until::until;

const LOCAL: [&str; 2] = ["--set", "notifications.allowed_networks=127.0.0.0/8"];
const TOKEN: &str = "of-the-jar";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Behavior {
    Refuses,
    /// Does not answer until the behavior changes.
    Stalls,
    Takes,
}

/// A request that the target received, whatever its response was.
#[derive(Clone, Debug, PartialEq)]
struct ReceivedRequest {
    behavior: Behavior,
    authorization: String,
    message: Value,
}

struct Target {
    behavior: watch::Sender<Behavior>,
    requests: watch::Sender<Vec<ReceivedRequest>>,
}

impl Target {
    /// Returns the target and its URL.
    async fn start() -> (Arc<Self>, String) {
        let target =
            Arc::new(Self { behavior: watch::Sender::new(Behavior::Refuses), requests: watch::Sender::default() });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/events", listener.local_addr().unwrap());
        let routes = Router::new().fallback(receive).with_state(target.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        (target, url)
    }

    async fn wait_for_request(&self, behavior: Behavior) {
        let is_so = |requests: &Vec<ReceivedRequest>| requests.iter().any(|request| request.behavior == behavior);
        let _ = self.requests.subscribe().wait_for(is_so).await.unwrap();
    }

    /// Names and sequencers of the accepted events of a key, in order and without repetitions.
    fn accepted_events(&self, key: &str) -> Vec<(String, String)> {
        let requests = self.requests.borrow();
        let taken =
            requests.iter().filter(|request| request.behavior == Behavior::Takes && request.message["Key"] == key);
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let event = |request: &ReceivedRequest| {
            let record = &request.message["Records"][0];
            (text(&record["eventName"]), text(&record["s3"]["object"]["sequencer"]))
        };
        let mut events: Vec<_> = taken.map(event).collect();
        events.dedup();
        events
    }
}

async fn receive(State(target): State<Arc<Target>>, headers: HeaderMap, body: Bytes) -> (StatusCode, Json<Value>) {
    let behavior = *target.behavior.borrow();
    let authorization = headers.get(AUTHORIZATION).unwrap().to_str().unwrap().to_owned();
    let message = serde_json::from_slice(&body).unwrap();
    target.requests.send_modify(|requests| requests.push(ReceivedRequest { behavior, authorization, message }));
    if behavior == Behavior::Stalls {
        let _ = target.behavior.subscribe().wait_for(|behavior| *behavior != Behavior::Stalls).await;
    }
    let status = if behavior == Behavior::Takes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(json!({})))
}

async fn set_rule(client: &Client, target: &str) -> Result<(), String> {
    let rule = QueueConfiguration::builder()
        .queue_arn(format!("arn:minio:sqs::{target}:webhook"))
        .events(Event::S3ObjectCreated)
        .events(Event::S3ObjectRemoved);
    let rules = NotificationConfiguration::builder().queue_configurations(rule.build().unwrap()).build();
    let put = client.put_bucket_notification_configuration().bucket("jars").notification_configuration(rules);
    put.send().await.map(drop).map_err(|error| format!("{:?}", error.into_service_error()))
}

async fn put(client: &Client, key: &str) {
    client.put_object().bucket("jars").key(key).body(b"clay".to_vec().into()).send().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_gets_every_event_despite_failures_on_both_sides() {
    let directory = TempDir::new().unwrap();
    let node = Node::start_in(directory.path(), &LOCAL);
    let (target, url) = Target::start().await;
    let metadata_service = node.admin(&["notification-target", "add", "orders", "http://169.254.169.254/"]);
    assert!(
        error_of(&metadata_service).contains("`notifications.allowed_networks`"),
        "{}",
        error_of(&metadata_service)
    );
    let client = node.s3_client();
    client.create_bucket().bucket("jars").send().await.unwrap();
    let unknown = set_rule(&client, "orders").await.unwrap_err();
    assert!(unknown.contains("destination configurations"), "{unknown}");

    node.admin_ok(&["notification-target", "add", "orders", &url, "--token", TOKEN]);
    set_rule(&client, "orders").await.unwrap();
    put(&client, "k").await;
    target.wait_for_request(Behavior::Refuses).await;
    node.wait_until("the reason is shown", &["notification-target", "list"], |list| {
        let target = &list["targets"][0];
        target["waiting"] == 1 && target["problem"].as_str().is_some_and(|problem| problem.contains("503"))
    });
    client.delete_object().bucket("jars").key("k").send().await.unwrap();
    node.kill();

    target.behavior.send_replace(Behavior::Stalls);
    let node = Node::start_in(directory.path(), &LOCAL);
    let client = node.s3_client();
    put(&client, "k").await;
    target.wait_for_request(Behavior::Stalls).await;
    node.kill();

    target.behavior.send_replace(Behavior::Takes);
    let node = Node::start_in(directory.path(), &LOCAL);
    put(&node.s3_client(), "last").await;
    until("all events have arrived", async || {
        target.accepted_events("jars/k").len() == 3 && target.accepted_events("jars/last").len() == 1
    })
    .await;
    let events = target.accepted_events("jars/k");
    let names: Vec<&str> = events.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["ObjectCreated:Put", "ObjectRemoved:Delete", "ObjectCreated:Put"]);
    assert!(events.is_sorted_by(|(_, earlier), (_, later)| earlier < later), "{events:?}");
    assert!(target.requests.borrow().iter().all(|request| request.authorization == format!("Bearer {TOKEN}")));
    node.wait_until("nothing waits", &["notification-target", "list"], |list| {
        list["targets"][0]["waiting"] == 0 && list["targets"][0]["problem"].is_null()
    });
    node.admin_ok(&["notification-target", "remove", "orders"]);
    assert!(error_of(&node.admin(&["notification-target", "remove", "orders"])).contains("no such target"));
}
