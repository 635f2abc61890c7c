//! Copies the lifecycle rules and the notification rules of a bucket, so that one rule which Onggi cannot follow does
//! not cost the others.
//!
//! Invariant: whatever is left out is reported.

use anyhow::{Result, ensure};
use http::Method;
use onggi_cli_support::store::status_of;
use onggi_formats::http::xml_reader::Element;
use onggi_formats::http::xml_writer::XmlWriter;

use crate::Bucket;
use crate::report::Report;

const TRANSITIONS: [&str; 2] = ["Transition", "NoncurrentVersionTransition"];
const EXPIRATIONS: [&str; 4] =
    ["Expiration", "NoncurrentVersionExpiration", "DelMarkerExpiration", "AbortIncompleteMultipartUpload"];
/// The beginnings of the names of events that MinIO sends to targets and Onggi does not.
const UNSENT_EVENTS: [&str; 7] = [
    "s3:Bucket",
    "s3:LifecycleDelMarkerExpiration:",
    "s3:ObjectRemoved:DeleteAllVersions",
    "s3:ObjectRestore:",
    "s3:ObjectTransition:",
    "s3:Replication:",
    "s3:Scanner:",
];

/// Sets as many of the rules in `root` as the target accepts. `setting` is `lifecycle` or `notification`.
pub async fn copy(report: &Report, bucket: Bucket<'_>, setting: &str, root: Element) -> Result<()> {
    let Element { name, children, .. } = root;
    ensure!(!name.is_empty(), "the document is not XML");
    let mut rules = Vec::new();
    for mut rule in children.into_iter().filter(|rule| !rule.children.is_empty()) {
        let subject = format!("its {setting} rule {}", label(&rule));
        if remove_transitions(&mut rule) {
            report.note(
                bucket.source,
                &format!("the transition in {subject} is not enforced, because Onggi has no tiers"),
            );
            if EXPIRATIONS.iter().all(|action| rule.child(action).is_none()) {
                continue;
            }
        }
        for event in rule.children("Event") {
            if UNSENT_EVENTS.iter().any(|unsent| event.text.starts_with(unsent)) {
                report.note(bucket.source, &format!("{subject} asks for {}, which Onggi never sends", event.text));
            }
        }
        rules.push(rule);
    }
    let put = |rules: &[&Element]| {
        let document = XmlWriter::root(&name, |xml| rules.iter().for_each(|rule| write(xml, rule)));
        bucket.to.bytes(bucket.target_call(Method::PUT).query(setting, "").body(document))
    };
    if rules.is_empty() {
        return Ok(());
    }
    let all: Vec<&Element> = rules.iter().collect();
    match put(&all).await {
        Err(error) if is_refusal(&error) => {}
        outcome => return outcome.map(drop),
    }
    // A refused document changes nothing, so the last one that was accepted stays in force.
    let mut accepted = Vec::new();
    for rule in all {
        accepted.push(rule);
        match put(&accepted).await {
            Ok(_) => {}
            Err(error) if is_refusal(&error) => {
                accepted.pop();
                report.note(bucket.source, &format!("its {setting} rule {} is left out: {error:#}", label(rule)));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(status_of(error), Some(400 | 501))
}

/// Returns the words by which the operator recognizes a rule.
fn label(rule: &Element) -> String {
    let names = ["ID", "Id", "Queue"].into_iter().filter_map(|name| rule.text(name)).filter(|text| !text.is_empty());
    format!("`{}`", names.collect::<Vec<_>>().join(" "))
}

/// Returns whether the rule had a transition.
fn remove_transitions(rule: &mut Element) -> bool {
    let count = rule.children.len();
    rule.children.retain(|child| !TRANSITIONS.contains(&child.name.as_str()));
    rule.children.len() < count
}

fn write(xml: &mut XmlWriter, element: &Element) {
    if element.children.is_empty() {
        return xml.text(&element.name, &element.text);
    }
    xml.nest(&element.name, |xml| element.children.iter().for_each(|child| write(xml, child)));
}
