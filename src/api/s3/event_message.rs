//! Event messages for notification targets, in the format of Amazon S3 (User Guide, "Event message structure"), with
//! the two additional names that receivers for MinIO read.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::notification::{EventKind, EventRequest};
use onggi_cluster::metadata::object::alias;
use onggi_cluster::notification::Event;
use onggi_formats::http::{etag, timestamp};
use onggi_services::access::authorization::RequestSender;
use onggi_services::account_id;
use onggi_services::buckets::live_events::{BucketEvent, header_pairs};
use onggi_services::deferred::Deferred;
use serde_json::{Value, json};

use crate::api::HOST_ID;

/// The principal and the source address in events that lifecycle rules and restores cause.
const SERVICE: &str = "s3.amazonaws.com";

/// Returns the details of a request that event messages contain.
pub fn event_request(sender: &RequestSender, request_id: &str) -> Deferred<EventRequest> {
    let principal = sender.principal.as_ref();
    let user = principal.map(|principal| principal.user);
    let identity = principal.filter(|principal| principal.identity().is_some() || principal.federated_user().is_some());
    let identity_id = identity.map(|principal| principal.unique_id());
    let source = sender.origin.source;
    let request_id = request_id.to_owned();
    Deferred::new(move || {
        let principal_id = match (identity_id, user) {
            (Some(id), _) => format!("AWS:{id}"),
            (None, Some(user)) => account_id(user),
            (None, None) => "Anonymous".to_owned(),
        };
        let source_ip = source.map(|address| address.to_string()).unwrap_or_default();
        EventRequest { principal_id, source_ip, request_id, ..EventRequest::default() }
    })
}

pub fn event_message(event: &Event, region: &str) -> Value {
    build_message(&bucket_event(event), &event.record.rule, event.sequencer(), region)
}

pub(crate) fn bucket_event(event: &Event) -> BucketEvent {
    let record = &event.record;
    let minio = record.minio.as_ref();
    BucketEvent {
        name: minio.map_or(record.kind.name(), |minio| minio.name.as_str()).to_owned(),
        headers: minio.and_then(|minio| minio.headers.as_ref()).map(header_pairs).unwrap_or_default(),
        time_ms: record.time_ms,
        owner: event.user.0,
        bucket: record.bucket.clone(),
        key: record.key.clone(),
        version: record.version.map(|version| alias::id_text(version, false, record.alias)),
        bytes: record.bytes,
        etag: record.etag.as_ref().map(etag::bare),
        storage_class: record.class.map(|event| event.class.to_string()),
        restore_expires_ms: record.class.and_then(|event| event.expires_ms),
        ..BucketEvent::caused_by(record.request.as_ref())
    }
}

/// Builds the JSON message of an event. `rule` is the id of the notification rule that matched it.
pub fn build_message(event: &BucketEvent, rule: &str, sequencer: u64, region: &str) -> Value {
    let name = &event.name;
    let bucket = &event.bucket;
    let key = &event.key;
    let mut object = json!({"key": encoded(key), "sequencer": format!("{sequencer:016x}")});
    if let Some(bytes) = event.bytes {
        object["size"] = bytes.into();
    }
    if let Some(etag) = &event.etag {
        object["eTag"] = etag.as_str().into();
    }
    if let Some(version) = &event.version {
        object["versionId"] = version.as_str().into();
    }
    let is_of_job = name.starts_with("s3:Lifecycle")
        || [EventKind::RestoreCompleted, EventKind::RestoreExpired].iter().any(|kind| kind.name() == name);
    let mut message = json!({"EventName": name, "Key": format!("{bucket}/{key}"), "Records": [{
        "eventVersion": if is_of_job { "2.3" } else { "2.1" },
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": timestamp::iso_8601(event.time_ms),
        "eventName": name.trim_start_matches("s3:"),
        "userIdentity": {"principalId": if is_of_job { SERVICE } else { &event.principal_id }},
        "requestParameters": {"sourceIPAddress": if is_of_job { SERVICE } else { &event.source_ip }},
        "responseElements": {"x-amz-request-id": event.request_id, "x-amz-id-2": HOST_ID},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": rule,
            "bucket": {
                "name": bucket,
                "ownerIdentity": {"principalId": account_id(UserId(event.owner))},
                "arn": format!("arn:aws:s3:::{bucket}"),
            },
            "object": object,
        },
    }]});
    let class = &event.storage_class;
    if let Some(expires_ms) = event.restore_expires_ms {
        message["Records"][0]["glacierEventData"] = json!({"restoreEventData": {
            "lifecycleRestorationExpiryTime": timestamp::iso_8601(expires_ms),
            "lifecycleRestoreStorageClass": class,
        }});
    } else if name == EventKind::Transitioned.name() {
        message["Records"][0]["lifecycleEventData"] =
            json!({"transitionEventData": {"destinationStorageClass": class}});
    }
    message
}

/// Encodes a key like a form field, except for slashes.
fn encoded(key: &str) -> String {
    let parts: Vec<String> =
        key.split('/').map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect()).collect();
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::id::VersionId;
    use onggi_cluster::metadata::notification::EventRecord;
    use onggi_cluster::metadata::object::ETag;

    use crate::event_message::*;

    fn event(kind: EventKind, key: &str) -> Event {
        let record = EventRecord {
            kind,
            time_ms: 1_790_000_000_000,
            rule: "rule-1".to_owned(),
            bucket: "photos".to_owned(),
            key: key.to_owned(),
            version: None,
            bytes: None,
            etag: None,
            alias: None,
            request: None,
            minio: None,
            class: None,
            first_clock: None,
        };
        Event { user: UserId(1), clock: 0x19b_0000, record }
    }

    #[test]
    fn a_write_event_describes_the_written_object() {
        let mut event = event(EventKind::Put, "a b/ü+.jpg");
        event.record.version = Some(VersionId::new(1, 2));
        event.record.bytes = Some(5);
        event.record.etag = Some(ETag { md5: [7; 16], parts: Some(2) });
        event.record.request = Some(EventRequest {
            principal_id: "AWS:AIDA7".to_owned(),
            source_ip: "192.0.2.7".to_owned(),
            request_id: "18F0".to_owned(),
            ..EventRequest::default()
        });
        expect![[r#"
            {
              "EventName": "s3:ObjectCreated:Put",
              "Key": "photos/a b/ü+.jpg",
              "Records": [
                {
                  "awsRegion": "us-east-1",
                  "eventName": "ObjectCreated:Put",
                  "eventSource": "aws:s3",
                  "eventTime": "2026-09-21T14:13:20.000Z",
                  "eventVersion": "2.1",
                  "requestParameters": {
                    "sourceIPAddress": "192.0.2.7"
                  },
                  "responseElements": {
                    "x-amz-id-2": "onggi",
                    "x-amz-request-id": "18F0"
                  },
                  "s3": {
                    "bucket": {
                      "arn": "arn:aws:s3:::photos",
                      "name": "photos",
                      "ownerIdentity": {
                        "principalId": "000000000001"
                      }
                    },
                    "configurationId": "rule-1",
                    "object": {
                      "eTag": "07070707070707070707070707070707-2",
                      "key": "a+b/%C3%BC%2B.jpg",
                      "sequencer": "00000000019b0000",
                      "size": 5,
                      "versionId": "00000000000000010000000000000002"
                    },
                    "s3SchemaVersion": "1.0"
                  },
                  "userIdentity": {
                    "principalId": "AWS:AIDA7"
                  }
                }
              ]
            }"#]]
        .assert_eq(&format!("{:#}", event_message(&event, "us-east-1")));
    }

    #[test]
    fn a_delete_event_has_only_the_known_fields() {
        let message = event_message(&event(EventKind::Delete, "k"), "");
        assert_eq!(message["Records"][0]["eventName"], "ObjectRemoved:Delete");
        assert_eq!(message["Records"][0]["s3"]["object"], json!({"key": "k", "sequencer": "00000000019b0000"}));
    }

    #[test]
    fn an_expiry_is_caused_by_the_service() {
        let record = &event_message(&event(EventKind::Expired, "k"), "")["Records"][0];
        assert_eq!(record["eventVersion"], "2.3");
        assert_eq!(record["userIdentity"]["principalId"], "s3.amazonaws.com");
        assert_eq!(record["requestParameters"]["sourceIPAddress"], "s3.amazonaws.com");
    }

    #[test]
    fn the_later_of_two_events_has_the_greater_sequencer() {
        let sequencer = |clock| {
            let event = Event { clock, ..event(EventKind::Put, "k") };
            event_message(&event, "")["Records"][0]["s3"]["object"]["sequencer"].as_str().unwrap().to_owned()
        };
        assert!(sequencer(0xff) < sequencer(0x100) && sequencer(u64::MAX - 1) < sequencer(u64::MAX));
    }
}
