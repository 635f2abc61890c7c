//! Notification rules: which rule matches an event, and whether two rules overlap. It also has the names of events and
//! targets, as clients write them. It is pure, so that `apply` and the APIs decide alike.

pub(crate) mod apply;
pub mod minio;
pub mod query;

use bytes::Bytes;

use crate::field::{Field, Record};
use crate::id::{BucketId, VersionId};
use crate::limits;
use crate::object::alias::VersionAlias;
use crate::object::{ETag, ObjectHeaders, StorageClass};

const NAME_BYTES_MAX: usize = limits::NOTIFICATION_TARGET_NAME_BYTES;

const WEBHOOK: &str = "webhook";
/// The kinds of targets besides webhooks, as they are written at the end of an ARN.
pub const BROKER_KINDS: [&str; 5] = ["amqp", "kafka", "mqtt", "nats", "redis"];

/// The events of reads. The node that served the read sends them to a webhook, or queues them for a broker.
pub const OBJECT_GET: &str = "s3:ObjectAccessed:Get";
pub const OBJECT_HEAD: &str = "s3:ObjectAccessed:Head";

impl EventKind {
    pub const ALL: [Self; 8] = [
        Self::Put,
        Self::Post,
        Self::Copy,
        Self::CompleteMultipartUpload,
        Self::Delete,
        Self::DeleteMarkerCreated,
        Self::Expired,
        Self::ExpiredBehindMarker,
    ];

    /// The events of transitions and restores, which `ALL` leaves out because they need format level 4.
    pub const OF_CLASSES: [Self; 4] =
        [Self::Transitioned, Self::RestoreBegun, Self::RestoreCompleted, Self::RestoreExpired];

    /// Returns the name of the event in Amazon S3.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "s3:ObjectCreated:Put",
            Self::Post => "s3:ObjectCreated:Post",
            Self::Copy => "s3:ObjectCreated:Copy",
            Self::CompleteMultipartUpload => "s3:ObjectCreated:CompleteMultipartUpload",
            Self::Delete => "s3:ObjectRemoved:Delete",
            Self::DeleteMarkerCreated => "s3:ObjectRemoved:DeleteMarkerCreated",
            Self::Expired => "s3:LifecycleExpiration:Delete",
            Self::ExpiredBehindMarker => "s3:LifecycleExpiration:DeleteMarkerCreated",
            Self::Transitioned => "s3:LifecycleTransition",
            Self::RestoreBegun => "s3:ObjectRestore:Post",
            Self::RestoreCompleted => "s3:ObjectRestore:Completed",
            Self::RestoreExpired => "s3:ObjectRestore:Delete",
        }
    }

    pub fn is_named_by(self, pattern: &str) -> bool {
        pattern_matches_event(pattern, self.name())
    }
}

/// Returns whether `pattern` is the name of the event, or the name of its family with `*` at the end.
pub fn pattern_matches_event(pattern: &str, event: &str) -> bool {
    match pattern.strip_suffix(":*") {
        // `s3:LifecycleTransition` belongs to no family.
        Some(wanted) => wanted != "s3" && event.rsplit_once(':').is_some_and(|(family, _)| family == wanted),
        None => event == pattern,
    }
}

/// Returns the names of all events that a rule can ask for.
pub fn event_names() -> impl Iterator<Item = &'static str> {
    EventKind::ALL.into_iter().chain(EventKind::OF_CLASSES).map(EventKind::name).chain([OBJECT_GET, OBJECT_HEAD])
}

impl NotificationRecord {
    /// Returns each target that asks for the event, with its first matching rule. `is_minio` says whether the rules have
    /// MinIO's meaning. Otherwise no two of them match the same event.
    pub fn recipients(&self, is_minio: bool, event: &str, key: &str) -> Vec<(&str, &NotificationRule)> {
        let mut recipients: Vec<(&str, &NotificationRule)> = Vec::new();
        let mut steps_left = minio::MATCH_STEPS_MAX;
        for rule in &self.rules {
            let is_match = if is_minio {
                rule.includes_event(event) && minio::matches_key(rule, key, &mut steps_left)
            } else {
                rule.matches_event_name(event, key)
            };
            if is_match
                && let Some(target) = rule.target()
                && recipients.iter().all(|(known, _)| *known != target)
            {
                recipients.push((target, rule));
                if !is_minio {
                    break;
                }
            }
        }
        recipients
    }
}

impl NotificationRule {
    /// Returns the id of the target if the ARN has the form `arn:minio:sqs:REGION:NAME:KIND`. REGION may be empty.
    pub fn target(&self) -> Option<&str> {
        let (region, id) = self.arn.strip_prefix("arn:minio:sqs:")?.split_once(':')?;
        let (name, kind) = id.split_once(':')?;
        if !is_target_name(name) || !(region.is_empty() || is_target_name(region)) {
            return None;
        }
        if kind == WEBHOOK { Some(name) } else { BROKER_KINDS.contains(&kind).then_some(id) }
    }

    pub fn matches(&self, kind: EventKind, key: &str) -> bool {
        self.matches_event_name(kind.name(), key)
    }

    pub fn matches_event_name(&self, event: &str, key: &str) -> bool {
        self.includes_event(event) && key.starts_with(self.prefix()) && key.ends_with(self.suffix())
    }

    fn includes_event(&self, event: &str) -> bool {
        self.events.iter().any(|pattern| pattern_matches_event(pattern, event))
    }

    /// Returns whether an event can match both rules.
    pub fn overlaps(&self, other: &Self) -> bool {
        let a = self.prefix();
        let b = other.prefix();
        let prefixes_overlap = a.starts_with(b) || b.starts_with(a);
        let a = self.suffix();
        let b = other.suffix();
        let suffixes_overlap = a.ends_with(b) || b.ends_with(a);
        prefixes_overlap
            && suffixes_overlap
            && event_names().any(|event| self.includes_event(event) && other.includes_event(event))
    }

    fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    fn suffix(&self) -> &str {
        self.suffix.as_deref().unwrap_or_default()
    }
}

/// Returns whether `name` is a valid target name. It may have only letters, digits, `-` and `_`, because it is part of
/// ARNs.
pub fn is_target_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the name and the kind of a target. The id of a webhook is its name, and that of a broker is `NAME:KIND`.
pub fn split_target_id(id: &str) -> (&str, &str) {
    id.split_once(':').unwrap_or((id, WEBHOOK))
}

pub fn is_broker_id(id: &str) -> bool {
    id.contains(':')
}

pub fn target_arn(id: &str) -> String {
    let (name, kind) = split_target_id(id);
    format!("arn:minio:sqs::{name}:{kind}")
}

// Records of notifications: targets, rules, and events that were not delivered yet (docs/s3/notifications.md).

/// A target that an operator added.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("notification target record")]
pub struct NotificationTargetRecord {
    /// The id of the target (`split_target_id`).
    pub name: String,
    pub url: String,
    /// The token that identifies the cluster to the target, sealed under the master key. Without a token, it is empty
    /// or a sealed empty text. For a broker, it holds all options.
    pub sealed_token: Bytes,
}

/// The rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("notification record")]
pub struct NotificationRecord {
    pub rules: Vec<NotificationRule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct NotificationRule {
    pub id: String,
    /// The target's ARN, as the client wrote it.
    pub arn: String,
    /// Names of events such as `s3:ObjectCreated:Put`, or of a whole family such as `s3:ObjectCreated:*`.
    pub events: Vec<String>,
    pub prefix: Option<String>,
    pub suffix: Option<String>,
}

/// A change of a key that rules can ask for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum EventKind {
    #[default]
    #[tag(0)]
    Put,
    #[tag(1)]
    Post,
    #[tag(2)]
    Copy,
    #[tag(3)]
    CompleteMultipartUpload,
    /// An object or one version was deleted for good.
    #[tag(4)]
    Delete,
    #[tag(5)]
    DeleteMarkerCreated,
    /// Like `Delete`, but caused by a lifecycle rule. `ExpiredBehindMarker` is the same for `DeleteMarkerCreated`.
    #[tag(6)]
    Expired,
    #[tag(7)]
    ExpiredBehindMarker,
    /// A lifecycle rule has moved the version into another storage class.
    #[tag(8)]
    Transitioned,
    #[tag(9)]
    RestoreBegun,
    #[tag(10)]
    RestoreCompleted,
    #[tag(11)]
    RestoreExpired,
}

/// An event that was not delivered to its target yet.
#[derive(Clone, Debug, PartialEq, Eq, Record)]
#[record("event record")]
pub struct EventRecord {
    pub kind: EventKind,
    pub time_ms: u64,
    /// The id of the rule that asked for the event.
    pub rule: String,
    /// The bucket's name, since the bucket may be gone when the event is delivered.
    pub bucket: String,
    pub key: String,
    /// `None`: the null version.
    pub version: Option<VersionId>,
    /// The size of the object that was written, or of the version that was removed.
    pub bytes: Option<u64>,
    pub etag: Option<ETag>,
    /// The version's alias, which clients see instead of `version`.
    #[since(level = 3)]
    pub alias: Option<VersionAlias>,
    /// `None` if no request has caused the event, or if an older release has recorded it.
    #[since(level = 4)]
    pub request: Option<EventRequest>,
    /// Set if a rule with MinIO's meaning has asked for the event, and by `QueueEvent`, whose events have no kind.
    #[since(level = 4)]
    pub minio: Option<MinioEvent>,
    /// Set for the events in `EventKind::OF_CLASSES`.
    #[since(level = 4)]
    pub class: Option<ClassEvent>,
    /// Set if the event has moved to another key range, where it is queued under a new clock.
    #[since(level = 4)]
    pub first_clock: Option<u64>,
}

/// The state of a version after a transition or a step of its restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct ClassEvent {
    pub class: StorageClass,
    /// When the restored copy expires.
    pub expires_ms: Option<u64>,
}

/// What an event has in MinIO's dialect, besides the fields that it has in Amazon S3.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct MinioEvent {
    /// It replaces the name of the event's kind.
    pub name: String,
    /// The headers of the object that was written.
    pub headers: Option<ObjectHeaders>,
}

/// The request that caused an event, in the form in which the event's message reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct EventRequest {
    pub principal_id: String,
    /// Empty if only a proxy knows the address.
    pub source_ip: String,
    pub request_id: String,
    /// This field and the next are empty unless the events have MinIO's form.
    pub user_agent: String,
    /// The URL at which the client has reached the store.
    pub endpoint: String,
}

/// Counts of the events of one owner's buckets that were not delivered to a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("event counts")]
pub struct EventCounts {
    pub waiting: u64,
    /// Events that were dropped because too many were waiting, counted since the first event.
    pub dropped: u64,
    /// Why the target accepts no events, or not all; empty if it does.
    pub problem: String,
}

// Changes of notifications: the rules of a bucket, and events that were delivered.

/// Replaces the notification rules of a bucket. With no rules, the record is removed.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetNotifications {
    pub bucket: BucketId,
    pub notifications: NotificationRecord,
}

/// Queues an event that no other command records, such as that of a read. Most fields are those of `EventRecord`.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct QueueEvent {
    pub target: String,
    /// Like `s3:ObjectAccessed:Get`.
    pub name: String,
    pub time_ms: u64,
    pub rule: String,
    pub bucket: String,
    pub key: String,
    pub version: Option<VersionId>,
    pub alias: Option<VersionAlias>,
    pub bytes: u64,
    pub etag: Option<ETag>,
    pub request: Option<EventRequest>,
    /// Set if events have MinIO's form.
    pub headers: Option<ObjectHeaders>,
}

impl From<QueueEvent> for EventRecord {
    fn from(event: QueueEvent) -> Self {
        Self {
            kind: EventKind::default(),
            time_ms: event.time_ms,
            rule: event.rule,
            bucket: event.bucket,
            key: event.key,
            version: event.version,
            bytes: Some(event.bytes),
            etag: event.etag,
            alias: event.alias,
            request: event.request,
            minio: Some(MinioEvent { name: event.name, headers: event.headers }),
            class: None,
            first_clock: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct SettleEvents {
    pub target: String,
    /// The clocks of events that were delivered or need not be.
    pub clocks: Vec<u64>,
    /// Why other events could not be delivered; empty if there are none.
    pub problem: String,
}

#[cfg(test)]
pub(crate) mod notification_test;

#[cfg(test)]
mod tests {
    use crate::notification::{EventKind, NotificationRule};

    fn rule(events: &[&str], prefix: &str, suffix: &str) -> NotificationRule {
        NotificationRule {
            id: "r".to_owned(),
            arn: "arn:minio:sqs::orders:webhook".to_owned(),
            events: events.iter().map(ToString::to_string).collect(),
            prefix: Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty()),
            suffix: Some(suffix.to_owned()).filter(|suffix| !suffix.is_empty()),
        }
    }

    #[test]
    fn an_event_pattern_matches_one_name_or_a_whole_family() {
        let named = |pattern: &str| EventKind::ALL.iter().filter(|kind| kind.is_named_by(pattern)).count();
        for (pattern, count) in [
            ("s3:ObjectCreated:*", 4),
            ("s3:ObjectRemoved:*", 2),
            ("s3:LifecycleExpiration:*", 2),
            ("s3:ObjectCreated:Put", 1),
            ("s3:ObjectAccessed:*", 0),
            ("s3:ObjectCreated:P*", 0),
            ("s3:Object:*", 0),
            ("s3:*", 0),
            ("*", 0),
            ("", 0),
        ] {
            assert_eq!(named(pattern), count, "{pattern}");
        }
    }

    #[test]
    fn prefix_and_suffix_filter_keys() {
        let jpg = rule(&["s3:ObjectCreated:*"], "in/", ".jpg");
        assert!(jpg.matches(EventKind::Copy, "in/a.jpg"));
        assert!(!jpg.matches(EventKind::Delete, "in/a.jpg"));
        assert!(!jpg.matches(EventKind::Copy, "in/a.png") && !jpg.matches(EventKind::Copy, "out/a.jpg"));
    }

    #[test]
    fn rules_overlap_if_one_event_would_be_sent_twice() {
        let created = &["s3:ObjectCreated:*"][..];
        let put = &["s3:ObjectCreated:Put"][..];
        let removed = &["s3:ObjectRemoved:*"][..];
        for (a, b, expected) in [
            (rule(created, "", ""), rule(put, "", ""), true),
            (rule(created, "", ""), rule(removed, "", ""), false),
            (rule(&["s3:ObjectAccessed:*"], "", ""), rule(&["s3:ObjectAccessed:Get"], "", ""), true),
            (rule(created, "a", ""), rule(created, "ab", ""), true),
            (rule(created, "a", ""), rule(created, "b", ""), false),
            (rule(created, "", ".jpg"), rule(created, "", "g"), true),
            (rule(created, "", ".jpg"), rule(created, "", ".png"), false),
            (rule(created, "a", ""), rule(created, "", ".png"), true),
        ] {
            assert_eq!((a.overlaps(&b), b.overlaps(&a)), (expected, expected), "{a:?} {b:?}");
        }
    }

    #[test]
    fn targets_are_named_by_arns() {
        let target =
            |arn: &str| NotificationRule { arn: arn.to_owned(), ..rule(&[], "", "") }.target().map(str::to_owned);
        assert_eq!(target("arn:minio:sqs::my-hook_1:webhook").as_deref(), Some("my-hook_1"));
        assert_eq!(target("arn:minio:sqs:us-east-1:1:webhook").as_deref(), Some("1"));
        assert_eq!(target("arn:minio:sqs:us-east-1:1:kafka").as_deref(), Some("1:kafka"));
        for other in [
            "arn:minio:sqs::1:nsq",
            "arn:minio:sqs::1:kafka:webhook",
            "arn:aws:sqs::1:webhook",
            "arn:minio:sqs:::webhook",
            "arn:minio:sqs::a b:webhook",
            "",
        ] {
            assert_eq!(target(other), None, "{other}");
        }
    }
}
