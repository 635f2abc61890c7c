//! Tests that a machine whose clock is far off deletes and unlocks nothing, raises an alarm, and has no lasting effect.

use std::time::{Duration, SystemTime};

use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, ExpirationStatus, LifecycleExpiration, LifecycleRule, LifecycleRuleFilter,
    ObjectLockMode,
};
use http::{Method, StatusCode};
use serde_json::Value;
use tempfile::TempDir;

use crate::clock::Clock;
use crate::http::{get, s3, send};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::place::{Place, wait_for_copies};
use crate::until::{eventually, until};

const DAY: i32 = 86_400;

/// Stores `/kept/object`, which expires after 30 days and is locked for as long. Returns the path of its version.
/// Anybody may delete versions, so no signature has to match the clock.
async fn store(node: &Node) -> String {
    let client = node.s3_client();
    client.create_bucket().bucket("kept").object_lock_enabled_for_bucket(true).send().await.unwrap();
    let until = DateTime::from(SystemTime::now() + Duration::from_secs(30 * DAY as u64));
    let put = client.put_object().bucket("kept").key("object").object_lock_mode(ObjectLockMode::Compliance);
    let version = put.object_lock_retain_until_date(until).send().await.unwrap().version_id.unwrap();
    let rule =
        LifecycleRule::builder().status(ExpirationStatus::Enabled).filter(LifecycleRuleFilter::builder().build());
    let rule = rule.expiration(LifecycleExpiration::builder().days(30).build()).build().unwrap();
    let rules = BucketLifecycleConfiguration::builder().rules(rule).build().unwrap();
    client.put_bucket_lifecycle_configuration().bucket("kept").lifecycle_configuration(rules).send().await.unwrap();
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
        "Action": ["s3:DeleteObjectVersion", "s3:GetObject"], "Resource": "arn:aws:s3:::kept/*"}]}"#;
    client.put_bucket_policy().bucket("kept").policy(policy).send().await.unwrap();
    format!("/kept/object?versionId={version}")
}

async fn unsigned(node: &Node, method: Method, path: &str) -> StatusCode {
    let request = http::Request::builder().method(method).uri(format!("{}{path}", node.s3));
    send(&[], request.body(Default::default()).unwrap()).await.unwrap().status()
}

/// Runs `onggi admin` on the node's machine, with its clock. Returns `None` until the node has a certificate for that time.
fn admin(node: &Node, clock: &Clock, arguments: &[&str]) -> Option<Value> {
    let mut command = node.admin_command(ACCESS_KEY, SECRET_KEY, &[arguments, &["--json"]].concat());
    clock.apply_to(&mut command);
    serde_json::from_slice(&command.output().unwrap().stdout).ok()
}

fn has_alarm(status: &Value, name: &str) -> bool {
    status["alarms"].as_array().unwrap().iter().any(|alarm| alarm["name"] == name)
}

fn kill(node: Node) {
    Clock::remove_shared_memory(node.id());
    node.kill();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_machine_of_three_stops_serving_while_its_clock_is_far_off() {
    let directory = TempDir::new().unwrap();
    let Some(clock) = Clock::new(directory.path().join("offset")) else { return };
    let places = ["first", "second", "third"].map(|name| Place::new(&directory, name));
    let [first, second, third] = places.map(|place| place.with_flags(&["--set", "cluster.groups=2"]));
    let first = first.with_clock(&clock);
    let mut wrong = first.start();
    let version = store(&wrong).await;
    let others = [second.join(&wrong), third.join(&wrong)];
    wait_for_copies(&wrong, 3);

    // With a skew of 400 days, this machine considers the other certificates expired, and the other machines consider
    // its certificate not yet valid.
    for (days, restarts) in [(60, false), (400, true), (-60, true)] {
        clock.set(days * DAY);
        if restarts {
            kill(wrong);
            wrong = first.start();
        }
        eventually("it raises an alarm and leads no group", async || {
            admin(&wrong, &clock, &["status"]).is_some_and(|status| {
                let is_led_elsewhere = |group: &Value| group["leader"].as_u64().is_some_and(|leader| leader != 1);
                has_alarm(&status, "OnggiClockWrong")
                    && status["ready"] == false
                    && status["groups"].as_array().unwrap().iter().all(is_led_elsewhere)
            })
        })
        .await;
        assert_eq!(unsigned(&wrong, Method::DELETE, &version).await, StatusCode::SERVICE_UNAVAILABLE);
        let refused = get(&wrong, &format!("{}/kept/object", wrong.s3)).await.unwrap();
        assert!(String::from_utf8_lossy(refused.body()).contains("so it serves no clients"), "{refused:?}");
        assert_eq!(admin(&wrong, &clock, &["clock", "confirm"]), None, "the others overrule it");
        assert_eq!(unsigned(&others[0], Method::DELETE, &version).await, StatusCode::FORBIDDEN);
    }

    clock.set(0);
    let ready = format!("{}/readyz", wrong.web);
    until("it serves again", async || get(&wrong, &ready).await.is_ok_and(|answer| answer.status() == 200)).await;
    assert_eq!(unsigned(&wrong, Method::GET, "/kept/object").await, StatusCode::OK);
    assert_eq!(s3(&wrong, Method::PUT, "/kept/later", b"").await.status(), StatusCode::OK);
    let later = wrong.s3_client().head_object().bucket("kept").key("later").send().await.unwrap();
    assert!(later.last_modified.unwrap().secs().abs_diff(DateTime::from(SystemTime::now()).secs()) < 600);
    kill(wrong);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_machine_deletes_by_a_clock_that_jumped_when_the_operator_confirms_it() {
    let directory = TempDir::new().unwrap();
    let Some(clock) = Clock::new(directory.path().join("offset")) else { return };
    let place = Place::new(&directory, "only").with_flags(&["--set", "cluster.groups=1"]).with_clock(&clock);
    let node = place.start();
    let version = store(&node).await;
    until("the time is saved", async || place.data_dir.join("clock").exists()).await;

    kill(node);
    clock.set(20 * 60);
    let node = place.start();
    let status = admin(&node, &clock, &["status"]).unwrap();
    assert!(!has_alarm(&status, "OnggiClockJumped"), "a reboot is no jump: {status}");

    kill(node);
    clock.set(60 * DAY);
    let node = place.start();
    let status = admin(&node, &clock, &["status"]).unwrap();
    assert!(has_alarm(&status, "OnggiClockJumped") && status["ready"] == true, "{status}");
    assert!(status["warnings"][0].as_str().unwrap().contains("onggi admin clock confirm"), "{status}");
    assert_eq!(unsigned(&node, Method::DELETE, &version).await, StatusCode::FORBIDDEN);
    assert_eq!(unsigned(&node, Method::GET, "/kept/object").await, StatusCode::OK);

    admin(&node, &clock, &["clock", "confirm"]).unwrap();
    // A change of the system group makes the lifecycle rules run at once.
    admin(&node, &clock, &["user", "create", "ana"]).unwrap();
    until("the object expires", async || unsigned(&node, Method::GET, "/kept/object").await != StatusCode::OK).await;
    assert_eq!(unsigned(&node, Method::DELETE, &version).await, StatusCode::NO_CONTENT);
    kill(node);
}
