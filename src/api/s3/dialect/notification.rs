//! The notification configuration as MinIO accepts it. Rules may overlap, need no distinct IDs, and may name events of
//! features that Onggi does not have.

use onggi_cluster::metadata::notification::{NotificationRule, event_names, minio, pattern_matches_event};
use onggi_services::{BucketName, Principal, Services};

use crate::bucket::notification::{self, parse_filter};
use crate::bucket::rules::{RULES_MAX, parse_id, parse_unchecked};
use crate::error::{ErrorCode, Result, S3Error};
use crate::xml::reader::{Element, malformed};

/// The events that MinIO has and Amazon S3 does not.
const EVENTS: [&str; 10] = [
    minio::PUT_TAGGING,
    minio::DELETE_TAGGING,
    minio::PUT_RETENTION,
    minio::PUT_LEGAL_HOLD,
    minio::GET_RETENTION,
    minio::GET_LEGAL_HOLD,
    minio::GET_ATTRIBUTES,
    minio::NO_OP,
    "s3:ObjectTransition:*",
    "s3:ObjectTransition:Complete",
];

/// The events that MinIO accepts and that no target gets from Onggi.
const SILENT_EVENTS: &str = "s3:BucketCreated:* s3:BucketRemoved:* s3:ObjectRemoved:DeleteAllVersions \
    s3:LifecycleDelMarkerExpiration:Delete s3:Replication:* s3:Replication:OperationFailedReplication \
    s3:Replication:OperationCompletedReplication s3:Replication:OperationMissedThreshold \
    s3:Replication:OperationReplicatedAfterThreshold s3:Replication:OperationNotTracked \
    s3:ObjectTransition:Failed s3:Scanner:ManyVersions s3:Scanner:LargeVersions s3:Scanner:BigPrefix";

/// Returns whether this is one of the names that only MinIO's dialect accepts.
pub fn is_minio_event(name: &str) -> bool {
    EVENTS.contains(&name) || SILENT_EVENTS.split(' ').any(|silent| silent == name)
}

/// Replaces the rules of a bucket by those of the document.
pub async fn put(services: &Services, principal: &Principal, bucket: &BucketName, document: &[u8]) -> Result<()> {
    // A document that such a store has always accepted keeps its meaning.
    if services.dialect().has_literal_keys()
        && let Ok(rules) = notification::parse_configuration(document)
    {
        return Ok(services.notifications.set_rules(principal, bucket, rules).await?);
    }
    let rules = parse_configuration(document)?;
    Ok(services.notifications.set_minio_rules(principal, bucket, rules).await?)
}

fn parse_configuration(document: &[u8]) -> Result<Vec<NotificationRule>> {
    let root = parse_unchecked(document, &["NotificationConfiguration"])?;
    if let Some(other) = root.children.iter().find(|child| child.name != "QueueConfiguration") {
        return Err(S3Error::not_implemented(&other.name));
    }
    if root.children.len() > RULES_MAX {
        let message = format!("The number of notification configurations must not exceed {RULES_MAX}.");
        return Err(S3Error::invalid_request(message));
    }
    let rules: Vec<_> = root.children.iter().map(parse_rule).collect::<Result<_>>()?;
    if rules.iter().enumerate().any(|(index, rule)| rules[..index].contains(rule)) {
        // `mc event add --ignore-existing` looks for these words.
        let message = "Configurations overlap. Configurations on the same bucket cannot share a common event type.";
        return Err(S3Error::with_message(ErrorCode::InvalidArgument, message));
    }
    Ok(rules)
}

fn parse_rule(rule: &Element) -> Result<NotificationRule> {
    let mut events: Vec<String> = Vec::new();
    for event in rule.children("Event") {
        let name = event.text.trim();
        if !is_minio_event(name) && !event_names().any(|known| pattern_matches_event(name, known)) {
            return Err(S3Error::invalid_argument(
                "A specified event is not supported for notifications.",
                "Event",
                name,
            ));
        }
        if events.iter().all(|earlier| earlier != name) {
            events.push(name.to_owned());
        }
    }
    if events.is_empty() {
        return Err(malformed());
    }
    let [prefix, suffix] = rule.child("Filter").map_or(Ok([None, None]), parse_filter)?;
    let arn = rule.require("Queue")?.text.trim().to_owned();
    let parsed = NotificationRule { id: parse_id(rule, "Id")?, arn, events, prefix, suffix };
    match parsed.target() {
        Some(_) => Ok(parsed),
        None => Err(S3Error::invalid_argument("The ARN does not name a webhook or a broker", "Queue", &parsed.arn)),
    }
}

#[cfg(test)]
mod tests {
    use super::parse_configuration;
    use crate::error::ErrorCode;

    #[test]
    fn rules_may_overlap_but_not_repeat() {
        let check = |events: &[&str]| {
            let rule = |event: &&str| {
                format!(
                    "<QueueConfiguration><Id/><Filter/><Event>s3:{event}</Event><Queue>arn:minio:sqs::_:webhook</Queue></QueueConfiguration>"
                )
            };
            let rules: String = events.iter().map(rule).collect();
            let document = format!("<NotificationConfiguration>{rules}</NotificationConfiguration>");
            parse_configuration(document.as_bytes()).map(|rules| rules.len()).map_err(|error| error.code)
        };
        assert_eq!(
            check(&["ObjectCreated:*", "ObjectCreated:Put", "ObjectCreated:PutTagging", "Replication:*"]),
            Ok(4)
        );
        assert_eq!(check(&["ObjectCreated:*", "ObjectCreated:*"]), Err(ErrorCode::InvalidArgument));
        assert_eq!(check(&["Nonsense"]), Err(ErrorCode::InvalidArgument));
    }
}
