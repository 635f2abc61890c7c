//! Notification rules with MinIO's meaning (docs/s3/notifications.md, "In MinIO's dialect"): further events, filters
//! with wildcards, and rules that overlap.

use crate::bucket::wildcard;
use crate::notification::{EventKind, NotificationRule};

pub const PUT_TAGGING: &str = "s3:ObjectCreated:PutTagging";
pub const DELETE_TAGGING: &str = "s3:ObjectCreated:DeleteTagging";
pub const PUT_RETENTION: &str = "s3:ObjectCreated:PutRetention";
pub const PUT_LEGAL_HOLD: &str = "s3:ObjectCreated:PutLegalHold";
pub const GET_RETENTION: &str = "s3:ObjectAccessed:GetRetention";
pub const GET_LEGAL_HOLD: &str = "s3:ObjectAccessed:GetLegalHold";
pub const GET_ATTRIBUTES: &str = "s3:ObjectAccessed:Attributes";
/// A delete has found no object.
pub const NO_OP: &str = "s3:ObjectRemoved:NoOP";

/// Bounds the time that the filters of a bucket take for one event. A filter with wildcards that needs more steps does
/// not match.
pub(super) const MATCH_STEPS_MAX: usize = 1 << 17;

/// Returns MinIO's name for a change. It reports an expiry like the delete of a client.
pub(super) fn event_name(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Expired => EventKind::Delete.name(),
        EventKind::ExpiredBehindMarker => EventKind::DeleteMarkerCreated.name(),
        EventKind::Transitioned => "s3:ObjectTransition:Complete",
        other => other.name(),
    }
}

/// Returns whether the key begins with the rule's prefix, and the rest of it ends with the rule's suffix.
pub(super) fn matches_key(rule: &NotificationRule, key: &str, steps_left: &mut usize) -> bool {
    let prefix = rule.prefix();
    let suffix = rule.suffix();
    if prefix.contains(['*', '?']) || suffix.contains(['*', '?']) {
        return wildcard::matches_within(&format!("{prefix}*{suffix}"), key, steps_left);
    }
    key.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix))
}

#[cfg(test)]
mod tests {
    use crate::notification::{NotificationRecord, NotificationRule};

    #[test]
    fn each_target_gets_an_event_once() {
        let rule = |target: &str, prefix: &str, suffix: &str| NotificationRule {
            id: String::new(),
            arn: format!("arn:minio:sqs::{target}:webhook"),
            events: vec!["s3:ObjectCreated:*".to_owned()],
            prefix: Some(prefix.to_owned()),
            suffix: Some(suffix.to_owned()),
        };
        let rules = vec![rule("a", "in/", ""), rule("a", "", ".jpg"), rule("b", "*/x", "*.jpg"), rule("c", "ab", "bc")];
        let record = NotificationRecord { rules };
        for (key, expected) in [("in/x1.jpg", "ab"), ("in/y.jpg", "a"), ("abc", ""), ("abbc", "c")] {
            let recipients = record.recipients(true, "s3:ObjectCreated:Put", key);
            assert_eq!(recipients.iter().map(|(target, _)| *target).collect::<String>(), expected, "{key}");
        }
    }
}
