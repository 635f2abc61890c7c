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
    for rule in children.into_iter().filter(|rule| !rule.children.is_empty()) {
        let subject = format!("its {setting} rule {}", label(&rule));
        for event in rule.children("Event") {
            if UNSENT_EVENTS.iter().any(|unsent| event.text.starts_with(unsent)) {
                report.note(bucket.source, &format!("{subject} asks for {}, which Onggi never sends", event.text));
            }
        }
        rules.push(rule);
    }
    let put = |rules: &[Element]| {
        let document = XmlWriter::root(&name, |xml| rules.iter().for_each(|rule| write(xml, rule)));
        bucket.to.bytes(bucket.target_call(Method::PUT).query(setting, "").body(document))
    };
    if rules.is_empty() {
        return Ok(());
    }
    match put(&rules).await {
        Err(error) if is_refusal(&error) => {}
        outcome => return outcome.map(drop),
    }
    // A refused document changes nothing, so the last one that was accepted stays in force.
    let mut accepted = Vec::new();
    for rule in rules {
        let subject = format!("its {setting} rule {}", label(&rule));
        let mut untried = Some(rule);
        while let Some(rule) = untried.take() {
            accepted.push(rule);
            let error = match put(&accepted).await {
                Ok(_) => break,
                Err(error) if is_refusal(&error) => error,
                Err(error) => return Err(error),
            };
            untried = accepted.pop().and_then(without_transitions);
            let refused = if untried.is_some() { format!("the transition in {subject}") } else { subject.clone() };
            report.note(bucket.source, &format!("{refused} is left out: {error:#}"));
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

/// Returns the rest of a rule that has both a transition and an expiration.
fn without_transitions(mut rule: Element) -> Option<Element> {
    let count = rule.children.len();
    rule.children.retain(|child| !TRANSITIONS.contains(&child.name.as_str()));
    let has_expiration = EXPIRATIONS.iter().any(|action| rule.child(action).is_some());
    (rule.children.len() < count && has_expiration).then_some(rule)
}

fn write(xml: &mut XmlWriter, element: &Element) {
    if element.children.is_empty() {
        return xml.text(&element.name, &element.text);
    }
    xml.nest(&element.name, |xml| element.children.iter().for_each(|child| write(xml, child)));
}
