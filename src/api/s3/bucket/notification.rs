//! The notification configuration of a bucket: which events are sent to which target.
//!
//! This module validates it, with the messages of Amazon S3. The services check that the targets exist.
//!
//! Invariant: a rule is returned with all its elements.

use std::collections::HashSet;

use http::StatusCode;
use onggi_cluster::metadata::notification::{NotificationRule, event_names, pattern_matches_event};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::{ObjectKey, Services};

use crate::bucket::rules::{assign_missing_ids, find_repeated, parse_id};
use crate::dialect;
use crate::error::{Result, S3Error};
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{Element, malformed, parse};

pub const DOCUMENT: Document = &[
    (
        "NotificationConfiguration",
        "QueueConfiguration*",
        "TopicConfiguration CloudFunctionConfiguration EventBridgeConfiguration",
    ),
    ("QueueConfiguration", "Id Queue Event* Filter", ""),
    ("Filter", "S3Key", ""),
    ("S3Key", "FilterRule*", ""),
    ("FilterRule", "Name Value", ""),
];

/// The most rules in a configuration (Amazon S3 User Guide, "Amazon S3 Event Notifications").
const CONFIGURATIONS_MAX: usize = 100;

const AFFIXES: [&str; 2] = ["prefix", "suffix"];

/// Parses a configuration. An empty one removes all rules.
pub fn parse_configuration(document: &[u8]) -> Result<Vec<NotificationRule>> {
    let root = parse(document, "NotificationConfiguration")?;
    let mut rules: Vec<_> = root.children.iter().map(parse_rule).collect::<Result<_>>()?;
    if rules.len() > CONFIGURATIONS_MAX {
        let message = format!("The number of notification configurations must not exceed {CONFIGURATIONS_MAX}.");
        return Err(S3Error::invalid_request(message));
    }
    if let Some(duplicate) = find_repeated(rules.iter().map(|rule| &rule.id)) {
        return Err(S3Error::invalid_argument("Configuration ids must be unique.", "Id", duplicate));
    }
    let overlaps_later_rule =
        |(index, rule): (usize, &NotificationRule)| rules[index + 1..].iter().any(|next| rule.overlaps(next));
    if rules.iter().enumerate().any(overlaps_later_rule) {
        // This is the message of Amazon S3. `mc event add --ignore-existing` uses it to detect that a rule already
        // exists.
        let message = "Configurations overlap. Configurations on the same bucket cannot share a common event type. An object key name \
                       filtering rule defined with overlapping prefixes, overlapping suffixes, or overlapping combinations of prefixes and \
                       suffixes for the same event types.";
        return Err(S3Error::invalid_argument(message, "NotificationConfiguration", ""));
    }
    assign_missing_ids(rules.iter_mut().map(|rule| &mut rule.id).collect());
    Ok(rules)
}

fn parse_rule(rule: &Element) -> Result<NotificationRule> {
    let mut events: Vec<String> = rule.children("Event").map(parse_event).collect::<Result<_>>()?;
    let mut seen = HashSet::new();
    events.retain(|event| seen.insert(event.clone()));
    if events.is_empty() {
        return Err(malformed());
    }
    let [prefix, suffix] = rule.child("Filter").map_or(Ok([None, None]), parse_filter)?;
    let id = parse_id(rule, "Id")?;
    let parsed = NotificationRule { id, arn: rule.require("Queue")?.text.trim().to_owned(), events, prefix, suffix };
    match parsed.target() {
        Some(_) => Ok(parsed),
        None => Err(S3Error::invalid_argument("The ARN is not well formed", "Queue", &parsed.arn)),
    }
}

/// Parses an event. Events of Amazon S3 that never occur here are not implemented.
fn parse_event(event: &Element) -> Result<String> {
    let name = event.text.trim();
    if event_names().any(|event| pattern_matches_event(name, event)) {
        Ok(name.to_owned())
    } else if name.starts_with("s3:") {
        Err(S3Error::not_implemented(&format!("The event {name}")))
    } else {
        Err(S3Error::invalid_argument("A specified event is not supported for notifications.", "Event", name))
    }
}

/// Parses the prefix and suffix. Clients capitalize their names differently.
pub(crate) fn parse_filter(filter: &Element) -> Result<[Option<String>; 2]> {
    let Some(rules) = filter.child("S3Key") else { return Ok([None, None]) };
    let mut affixes = [None, None];
    let mut seen = HashSet::new();
    for rule in &rules.children {
        let name = rule.require("Name")?.text.trim().to_ascii_lowercase();
        let value = &rule.require("Value")?.text;
        let Some(index) = AFFIXES.iter().position(|affix| *affix == name) else {
            return Err(S3Error::invalid_argument(
                "filter rule name must be either prefix or suffix",
                "FilterRule.Name",
                &name,
            ));
        };
        if !seen.insert(index) {
            let message = format!("Cannot specify more than one {name} rule in a filter.");
            return Err(S3Error::invalid_argument(message, "FilterRule.Name", &name));
        }
        if value.len() > ObjectKey::BYTES_MAX {
            let message = format!("Size of filter rule value cannot exceed {} bytes in UTF-8.", ObjectKey::BYTES_MAX);
            return Err(S3Error::invalid_argument(message, "FilterRule.Value", value));
        }
        affixes[index] = Some(value.clone());
    }
    Ok(affixes)
}

pub fn to_xml(rules: &[NotificationRule]) -> String {
    XmlWriter::root("NotificationConfiguration", |xml| {
        for rule in rules {
            xml.nest("QueueConfiguration", |xml| write_rule(xml, rule));
        }
    })
}

fn write_rule(xml: &mut XmlWriter, rule: &NotificationRule) {
    xml.text("Id", &rule.id);
    xml.text("Queue", &rule.arn);
    rule.events.iter().for_each(|event| xml.text("Event", event));
    let affixes = AFFIXES.into_iter().zip([&rule.prefix, &rule.suffix]);
    let affixes: Vec<_> = affixes.filter_map(|(name, value)| Some((name, value.as_ref()?))).collect();
    if affixes.is_empty() {
        return;
    }
    xml.nest("Filter", |xml| {
        xml.nest("S3Key", |xml| {
            for (name, value) in affixes {
                xml.nest("FilterRule", |xml| {
                    xml.text("Name", name);
                    xml.text("Value", value);
                });
            }
        });
    });
}

pub async fn get_bucket_notification_configuration(services: &Services, request: Request) -> Result<Reply> {
    let rules = services.notifications.rules(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(to_xml(&rules)))
}

pub async fn put_bucket_notification_configuration(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    if request.dialect.is_minio() {
        dialect::notification::put(services, &request.principal, &bucket, &document).await?;
    } else {
        let rules = parse_configuration(&document)?;
        services.notifications.set_rules(&request.principal, &bucket, rules).await?;
    }
    Ok(reply::empty(StatusCode::OK))
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::notification::NotificationRule;

    use crate::bucket::notification::{parse_configuration, to_xml};
    use crate::error::{ErrorCode, Result};

    const QUEUE: &str = "<Queue>arn:minio:sqs::orders:webhook</Queue>";

    fn check(rules: &str) -> Result<Vec<NotificationRule>> {
        parse_configuration(format!("<NotificationConfiguration>{rules}</NotificationConfiguration>").as_bytes())
    }

    fn rule(content: &str) -> String {
        format!("<QueueConfiguration>{content}</QueueConfiguration>")
    }

    fn affix(name: &str, value: &str) -> String {
        format!("<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>")
    }

    fn filtered(event: &str, affixes: &str) -> String {
        rule(&format!("{QUEUE}<Event>{event}</Event><Filter><S3Key>{affixes}</S3Key></Filter>"))
    }

    #[test]
    fn rules_round_trip() {
        assert_eq!(check("").unwrap(), []);
        let both = affix("Prefix", " in/") + &affix("suffix", ".jpg");
        let rules = check(&(filtered("s3:ObjectCreated:*", &both) + &filtered("s3:ObjectRemoved:Delete", ""))).unwrap();
        assert_eq!((rules[0].prefix.as_deref(), rules[0].suffix.as_deref()), (Some(" in/"), Some(".jpg")));
        assert_eq!((rules[1].id.as_str(), rules[1].prefix.as_deref()), ("rule-2", None));
        assert_eq!(parse_configuration(to_xml(&rules).as_bytes()).unwrap(), rules);
    }

    /// Each write reads the whole rule, and its ID is part of each queued event.
    #[test]
    fn the_size_of_a_rule_is_limited() {
        let repeated = "<Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>".repeat(1000);
        let rules = check(&rule(&format!("{QUEUE}{repeated}"))).unwrap();
        assert_eq!(rules[0].events, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]);
        let created = format!("{QUEUE}<Event>s3:ObjectCreated:*</Event>");
        for (long, message) in [
            (format!("<Id>{}</Id>{created}", "a".repeat(256)), "255"),
            (created.replace("sqs:", &format!("sqs:{}", "a".repeat(256))), "ARN"),
        ] {
            let error = check(&rule(&long)).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument);
            assert!(error.message.contains(message), "{}", error.message);
        }
    }

    #[test]
    fn unsupported_or_invalid_rules_are_refused() {
        let created = format!("{QUEUE}<Event>s3:ObjectCreated:*</Event>");
        let other_queue = created.replace("orders:webhook", "orders:nsq");
        let many: String =
            (0..101).map(|number| filtered("s3:ObjectCreated:*", &affix("prefix", &format!("{number:03}")))).collect();
        for (rules, code, message) in [
            ("<EventBridgeConfiguration/>".to_owned(), ErrorCode::NotImplemented, "EventBridgeConfiguration"),
            ("<TopicConfiguration/>".to_owned(), ErrorCode::NotImplemented, "TopicConfiguration"),
            (filtered("s3:Replication:*", ""), ErrorCode::NotImplemented, "s3:Replication:*"),
            (filtered("put", ""), ErrorCode::InvalidArgument, "not supported"),
            (rule(QUEUE), ErrorCode::MalformedXML, ""),
            (rule("<Event>s3:ObjectCreated:*</Event>"), ErrorCode::MalformedXML, ""),
            (rule(&other_queue), ErrorCode::InvalidArgument, "ARN"),
            (rule(&created).repeat(2), ErrorCode::InvalidArgument, "overlap"),
            (rule(&format!("<Id>a</Id>{created}")).repeat(2), ErrorCode::InvalidArgument, "unique"),
            (filtered("s3:ObjectCreated:*", &affix("infix", "a")), ErrorCode::InvalidArgument, "prefix or suffix"),
            (
                filtered("s3:ObjectCreated:*", &affix("prefix", "a").repeat(2)),
                ErrorCode::InvalidArgument,
                "more than one",
            ),
            (filtered("s3:ObjectCreated:*", &affix("prefix", &"a".repeat(1025))), ErrorCode::InvalidArgument, "1024"),
            (many, ErrorCode::InvalidRequest, "100"),
        ] {
            let error = check(&rules).unwrap_err();
            assert_eq!(error.code, code, "{rules}");
            assert!(error.message.contains(message), "{}: {}", rules, error.message);
        }
    }
}
