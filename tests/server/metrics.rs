//! `/metrics` has exactly the metrics that docs/reference/metrics.md explains, and the alert rules use no others.

use std::collections::BTreeSet;
use std::process::Command;

use http::Method;

use crate::http::{get, s3};
use crate::node::Node;
use crate::until::until;

const METRICS_PAGE: &str = include_str!("../../docs/reference/metrics.md");
const MONITOR_PAGE: &str = include_str!("../../docs/operate/monitor.md");
const ALERTS: &str = include_str!("../../docs/operate/examples/alerts.yaml");
const ALERT_TESTS: &str = include_str!("alerts.yaml");

#[tokio::test]
async fn every_metric_is_explained_and_every_explained_one_exists() {
    let node = Node::start(&[]);
    // Metrics with labels are not shown before their first value.
    assert!(s3(&node, Method::PUT, "/bucket", b"").await.status().is_success());
    let text = get(&node, &format!("{}/metrics", node.web)).await.unwrap();
    let text = String::from_utf8_lossy(text.body()).into_owned();
    let shown: BTreeSet<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .map(|(name, kind)| if kind == "counter" { format!("{name}_total") } else { name.to_owned() })
        .collect();
    assert!(shown.len() > 30, "{text}");
    // Metrics are explained in tables: the first cell has the name.
    let explained: BTreeSet<String> = METRICS_PAGE
        .lines()
        .filter_map(|line| line.strip_prefix("| `onggi_")?.split_once('`'))
        .map(|(name, _)| format!("onggi_{name}"))
        .collect();
    let watched = metrics_in(ALERTS.lines().filter(|line| line.trim_start().starts_with("expr: ")));
    let unknown: Vec<_> = watched.difference(&shown).collect();
    assert!(unknown.is_empty() && watched.len() > 10, "alerts use metrics that do not exist: {unknown:?}");
    let missing: Vec<_> = shown.difference(&explained).collect();
    let invented: Vec<_> = explained.difference(&shown).collect();
    assert!(missing.is_empty() && invented.is_empty(), "not explained: {missing:?}; do not exist: {invented:?}");
}

#[tokio::test]
async fn client_traffic_throttles_repairs_and_admin_traffic_does_not() {
    let node = Node::start(&[]);
    let is_idle = async || {
        let text = get(&node, &format!("{}/metrics", node.web)).await.unwrap();
        String::from_utf8_lossy(text.body()).contains("\nonggi_host_idle{node=\"1\"} 1\n")
    };
    node.admin_ok(&["status"]);
    assert!(is_idle().await);
    until("an S3 client is noticed", async || {
        s3(&node, Method::GET, "/", b"").await;
        !is_idle().await
    })
    .await;
    until("it has left", &is_idle).await;
    until("a browser is noticed", async || {
        get(&node, &format!("{}/", node.web)).await.unwrap();
        !is_idle().await
    })
    .await;
}

/// Every metric in the page's section "Wake somebody" has an alert rule.
#[test]
fn every_critical_metric_has_an_alert() {
    let section = MONITOR_PAGE.split("## Wake somebody").nth(1).unwrap().split("\n## ").next().unwrap();
    let wakes = metrics_in(section.lines().filter_map(|line| line.split('|').nth(1)));
    let watched = metrics_in(ALERTS.split("onggi-ticket").next().unwrap().lines());
    let missing: Vec<_> = wakes.difference(&watched).collect();
    assert!(missing.is_empty() && wakes.len() >= 6, "without a rule: {missing:?} of {wakes:?}");
}

/// promtool runs the rules on time series of nodes that are killed, full or slow, and checks which alerts fire and
/// their texts.
#[test]
fn alerts_fire_when_they_should_and_not_otherwise() {
    let directory = tempfile::tempdir().unwrap();
    let rules = directory.path().join("alerts.yaml");
    let tests = directory.path().join("tests.yaml");
    std::fs::write(&tests, ALERT_TESTS.replace("RULES", rules.to_str().unwrap())).unwrap();
    let run = |alerts: &str| {
        std::fs::write(&rules, alerts).unwrap();
        Command::new("promtool").args(["test", "rules"]).arg(&tests).output()
    };
    let Ok(output) = run(ALERTS) else {
        onggi_not_tested::not_tested!("the alert rules (promtool is in Debian's package prometheus)");
        return;
    };
    let said = |output: &std::process::Output| {
        String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
    };
    assert!(output.status.success(), "{}", said(&output));
    let broken = run(&ALERTS.replace("up{job=\"onggi\"} == 0", "up{job=\"onggi\"} == 2")).unwrap();
    assert!(!broken.status.success() && said(&broken).contains("OnggiNodeDown"), "{}", said(&broken));
}

fn metrics_in<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = lines.flat_map(|line| line.split(move |c| !is_part(c)));
    // Histograms are explained under their name without a suffix.
    let names = words.map(|word| word.trim_end_matches("_bucket"));
    names.filter(|name| name.starts_with("onggi_")).map(str::to_owned).collect()
}
