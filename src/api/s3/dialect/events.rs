//! Events in MinIO's form: the message, what it says about the request, and the events that only MinIO has
//! (docs/s3/notifications.md, "In MinIO's dialect").

use http::header::{HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue};
use onggi_cluster::metadata::notification::{EventRequest, minio};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_formats::http::timestamp;
use onggi_services::access::authorization::RequestSender;
use onggi_services::buckets::live_events::BucketEvent;
use onggi_services::deferred::Deferred;
use onggi_services::{ObjectTarget, Principal, Services};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::api::HOST_ID;
use crate::event_message;
use crate::request::Request;
use crate::router::Operation;

/// The limit of each text of an `EventRequest`.
const TEXT_BYTES_MAX: usize = 256;
/// The characters of a key that are escaped. A space becomes a plus sign instead.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');
/// The region of a store whose operator has named none. MinIO's events have an empty region then.
const DEFAULT_REGION: &str = "us-east-1";
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// Returns the details of a request that the store's event messages contain.
pub fn event_request(
    services: &Services,
    sender: &RequestSender,
    headers: &HeaderMap,
    request_id: &str,
) -> Deferred<EventRequest> {
    if !services.notifications.has_minio_events() {
        return event_message::event_request(sender, request_id);
    }
    let principal_id = shortened(sender.principal.as_ref().map_or("", user_name));
    let scheme = if sender.origin.over_tls { "https" } else { "http" };
    let source = sender.origin.source;
    let request_id = request_id.to_owned();
    let user_agent = headers.get(USER_AGENT).cloned();
    let host = headers.get(HOST).cloned();
    Deferred::new(move || EventRequest {
        principal_id,
        source_ip: source.map(|address| address.to_string()).unwrap_or_default(),
        request_id,
        user_agent: shortened(text_or_empty(user_agent.as_ref())),
        endpoint: shortened(&format!("{scheme}://{}", text_or_empty(host.as_ref()))),
    })
}

fn text_or_empty(header: Option<&HeaderValue>) -> &str {
    header.and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// MinIO's root user is named by its access key.
fn user_name(principal: &Principal) -> &str {
    principal.identity().map_or(principal.access_key.as_str(), |identity| identity.name.as_str())
}

fn shortened(text: &str) -> String {
    let end = (0..=text.len().min(TEXT_BYTES_MAX)).rfind(|end| text.is_char_boundary(*end));
    text[..end.unwrap_or(0)].to_owned()
}

/// An event that only MinIO has, which is reported if its request succeeds.
pub(crate) struct PendingEvent {
    name: &'static str,
    principal: Principal,
    target: ObjectTarget,
    version: VersionSelector,
}

impl PendingEvent {
    /// Returns `None` if the operation causes no such event.
    pub(crate) fn new(operation: Operation, request: &Request) -> Option<Box<Self>> {
        let name = match operation {
            Operation::PutObjectTagging => minio::PUT_TAGGING,
            Operation::DeleteObjectTagging => minio::DELETE_TAGGING,
            Operation::PutObjectRetention => minio::PUT_RETENTION,
            Operation::PutObjectLegalHold => minio::PUT_LEGAL_HOLD,
            Operation::GetObjectRetention => minio::GET_RETENTION,
            Operation::GetObjectLegalHold => minio::GET_LEGAL_HOLD,
            Operation::GetObjectAttributes => minio::GET_ATTRIBUTES,
            _ => return None,
        };
        // The request may change the tags by which it was allowed.
        let mut principal = request.principal.clone();
        principal.tags_seen = None;
        Some(Box::new(Self { name, principal, target: request.object().ok()?, version: request.version().ok()? }))
    }

    /// Reports the event, unless the object is gone.
    pub(crate) async fn report(&self, services: &Services) {
        let Ok(found) = services.objects.find(&self.principal, &self.target, self.version).await else { return };
        if services.notifications.has_minio_events() || found.bucket.has_minio_notifications {
            services.read_events.report(self.name, &self.principal, &found).await;
        }
    }
}

/// Returns whether a target's token is a whole `Authorization` header, like `Basic x`.
pub fn has_scheme(token: &[u8]) -> bool {
    token.trim_ascii().contains(&b' ')
}

/// Builds the message for a notification target.
pub fn message(event: &BucketEvent, sequencer: u64, region: &str) -> Value {
    let mut record = record(event, sequencer, region);
    record["s3"]["object"]["key"] = utf8_percent_encode(&event.key, ESCAPED).to_string().replace(' ', "+").into();
    json!({"EventName": event.name, "Key": format!("{}/{}", event.bucket, event.key), "Records": [record]})
}

/// Builds the record of an event as watchers get it, with a key that is not escaped.
pub fn record(event: &BucketEvent, sequencer: u64, region: &str) -> Value {
    let region = if region == DEFAULT_REGION { "" } else { region };
    let principal = &event.principal_id;
    json!({
        "eventVersion": "2.0",
        "eventSource": "minio:s3",
        "awsRegion": region,
        "eventTime": timestamp::iso_8601(event.time_ms),
        "eventName": event.name,
        "userIdentity": {"principalId": principal},
        "requestParameters": {"principalId": principal, "region": region, "sourceIPAddress": event.source_ip},
        "responseElements": response_elements(event),
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": "Config",
            "bucket": {
                "name": event.bucket,
                "ownerIdentity": {"principalId": principal},
                "arn": format!("arn:aws:s3:::{}", event.bucket),
            },
            "object": object(event, sequencer),
        },
        "source": {"host": event.source_ip, "port": "", "userAgent": event.user_agent},
    })
}

fn response_elements(event: &BucketEvent) -> Value {
    let mut elements = json!({
        "x-amz-id-2": HOST_ID,
        "x-amz-request-id": event.request_id,
        "x-minio-deployment-id": HOST_ID,
        "x-minio-origin-endpoint": event.endpoint,
    });
    let name = event.name.as_str();
    let is_removal = name.starts_with("s3:ObjectRemoved:") && name != minio::NO_OP;
    let changes_version =
        [minio::PUT_TAGGING, minio::DELETE_TAGGING, minio::PUT_RETENTION, minio::PUT_LEGAL_HOLD].contains(&name);
    if matches!(name, "s3:ObjectAccessed:Get" | "s3:ObjectAccessed:Head") {
        elements["content-length"] = event.bytes.unwrap_or(0).to_string().into();
    } else if is_removal || changes_version {
        elements["content-length"] = "0".into();
    }
    elements
}

fn object(event: &BucketEvent, sequencer: u64) -> Value {
    let mut object = json!({"key": event.key, "sequencer": format!("{sequencer:016X}")});
    if let Some(version) = &event.version {
        object["versionId"] = version.as_str().into();
    }
    let Some(etag) = &event.etag else { return object };
    if event.name.starts_with("s3:ObjectRemoved:") {
        return object;
    }
    object["eTag"] = etag.as_str().into();
    if let Some(bytes @ 1..) = event.bytes {
        object["size"] = bytes.into();
    }
    let mut metadata: Map<String, Value> =
        event.headers.iter().map(|(name, value)| (metadata_name(name), Value::from(value.as_str()))).collect();
    object["contentType"] = metadata.entry("content-type").or_insert_with(|| DEFAULT_CONTENT_TYPE.into()).clone();
    object["userMetadata"] = metadata.into();
    object
}

/// User metadata has a capital at the start of each word. The standard headers stay in lower case.
fn metadata_name(name: &str) -> String {
    let mut name = name.to_owned();
    if name.starts_with("x-amz-meta-") {
        let capitalized = |word: &str| {
            let mut characters = word.chars();
            characters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(characters).collect::<String>()
        };
        name = name.split('-').map(capitalized).collect::<Vec<_>>().join("-");
    }
    name
}

#[cfg(test)]
mod tests {
    use onggi_services::buckets::live_events::BucketEvent;
    use serde_json::json;

    use super::{has_scheme, message, shortened};

    #[test]
    fn a_message_has_the_fields_of_minio() {
        let put = BucketEvent {
            name: "s3:ObjectCreated:Put".to_owned(),
            bucket: "b".to_owned(),
            key: "d/a b+é~*.txt".to_owned(),
            bytes: Some(1),
            etag: Some("e".to_owned()),
            headers: vec![("x-amz-meta-my-k".to_owned(), "v".to_owned())],
            ..BucketEvent::default()
        };
        let sent = message(&put, 0xab, "us-east-1");
        assert_eq!(sent["Key"], "b/d/a b+é~*.txt");
        assert_eq!(sent["Records"][0]["eventName"], "s3:ObjectCreated:Put");
        let object = json!({
            "key": "d%2Fa+b%2B%C3%A9~%2A.txt", "size": 1, "eTag": "e", "sequencer": "00000000000000AB",
            "contentType": "binary/octet-stream",
            "userMetadata": {"X-Amz-Meta-My-K": "v", "content-type": "binary/octet-stream"},
        });
        assert_eq!(sent["Records"][0]["s3"]["object"], object);
        let delete = BucketEvent { name: "s3:ObjectRemoved:Delete".to_owned(), ..put };
        assert_eq!(message(&delete, 0, "")["Records"][0]["s3"]["object"].as_object().unwrap().len(), 2);
    }

    #[test]
    fn tokens_and_long_texts() {
        assert!(has_scheme(b"Basic x") && !has_scheme(b"x") && !has_scheme(b" x"));
        assert_eq!(shortened(&"€".repeat(100)).len(), 255);
    }
}
