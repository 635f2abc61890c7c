//! Samples of notifications.

use bytes::Bytes;

use super::{OWNER, REQUEST, Sample, samples_of, version_id};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::notification::{
    EventCounts, EventKind, EventRecord, NotificationRecord, NotificationRule, NotificationTargetRecord,
    SetNotifications, SettleEvents,
};
use crate::object::{ETag, VersionOptions};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::refusal::Refusal;
use crate::system_change::SystemChange;
use crate::testing::put_object;

const TIME_MS: u64 = 1_790_000_000_000;

pub(super) fn samples() -> Vec<Sample> {
    let mut records = vec![
        Sample::from_record("notification target", &target()),
        Sample::from_record("notifications", &notifications()),
        Sample::from_record(
            "event counts",
            &EventCounts { waiting: 300, dropped: 1, problem: "it is away".to_owned() },
        ),
    ];
    records.extend(EventKind::ALL.map(|kind| Sample::from_record(&format!("event: {kind:?}"), &event(kind))));
    samples_of(records, vec![Outcome::Refused(Refusal::NoSuchNotificationTarget)], commands())
}

fn commands() -> Vec<Command> {
    let settle = SettleEvents { target: "orders".to_owned(), clocks: vec![300, 301], problem: String::new() };
    let of_owner = [
        OwnerChange::SetNotifications(SetNotifications { bucket: BucketId(3), notifications: notifications() }),
        OwnerChange::SettleEvents(settle),
        OwnerChange::PutObject {
            options: VersionOptions::default(),
            event: EventKind::Post,
            put: put_object(BucketId(3), "b"),
        },
    ];
    let of_system = [
        SystemChange::SetNotificationTarget { target: target() },
        SystemChange::RemoveNotificationTarget { name: "orders".to_owned() },
        SystemChange::MarkNotified { user: UserId(300) },
    ];
    let changes = of_owner.map(|change| Change::Owner { owner: OWNER, change }).into_iter();
    let changes = changes.chain(of_system.map(Change::System));
    changes.map(|change| Command::new(REQUEST, TIME_MS, change)).collect()
}

fn target() -> NotificationTargetRecord {
    NotificationTargetRecord {
        name: "orders".to_owned(),
        url: "https://orders.example/events".to_owned(),
        sealed_token: Bytes::from_static(b"sealed"),
    }
}

fn notifications() -> NotificationRecord {
    let rule = NotificationRule {
        id: "rule".to_owned(),
        arn: "arn:minio:sqs::orders:webhook".to_owned(),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: Some("in/".to_owned()),
        suffix: None,
    };
    NotificationRecord { rules: vec![rule] }
}

fn event(kind: EventKind) -> EventRecord {
    EventRecord {
        kind,
        time_ms: TIME_MS,
        rule: "rule".to_owned(),
        bucket: "photos".to_owned(),
        key: "in/ключ".to_owned(),
        version: Some(version_id()),
        bytes: Some(300),
        etag: Some(ETag { md5: [7; 16], parts: Some(2) }),
        alias: None,
        request: None,
        minio: None,
        class: None,
        first_clock: None,
    }
}
