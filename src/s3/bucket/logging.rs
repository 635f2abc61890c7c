//! Access logs of buckets: the setting, and the record of a request in the format of Amazon S3 ("Amazon S3 server access
//! log format"; docs/s3/notifications.md).
//! Does not own: delivery (`services::access_logs`).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, HOST, REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version};
use http_body::{Body as _, Frame, SizeHint};
use onggi_cluster::metadata::bucket::{BucketSetting, LogKeys, LogTarget};
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use tokio::task_local;

use crate::s3::api::{HOST_ID, RequestInfo};
use crate::s3::error::{ErrorCode, Result, S3Error};
use crate::s3::members::Document;
use crate::s3::owner::canonical_id;
use crate::s3::reply::{self, Reply, ReplyBody};
use crate::s3::request::Request;
use crate::s3::request_body::DocumentProof;
use crate::s3::router::operation::Scope;
use crate::s3::router::{Operation, Query, Target};
use crate::s3::xml::KeyEncoding;
use crate::s3::xml::reader::{malformed, parse};
use crate::s3::xml::writer::XmlWriter;
use crate::s3::{guests, timestamp};
use crate::services::access_logs::{AccessLogService, LoggedBucket};
use crate::services::bucket_policy::{Action, AskTarget};
use crate::services::policy_service::{Admission, RequestSender};
use crate::services::{BoxError, BucketName, Error, ObjectKey, Principal, Services};

pub const DOCUMENT: Document = &[
    ("BucketLoggingStatus", "LoggingEnabled", ""),
    ("LoggingEnabled", "TargetBucket TargetPrefix TargetObjectKeyFormat", "TargetGrants"),
    ("TargetObjectKeyFormat", "SimplePrefix PartitionedPrefix", ""),
    ("PartitionedPrefix", "PartitionDateSource", ""),
];

fn parse_status(document: &[u8]) -> Result<Option<LogTarget>> {
    let root = parse(document, "BucketLoggingStatus")?;
    let Some(enabled) = root.child("LoggingEnabled") else { return Ok(None) };
    let format = enabled.child("TargetObjectKeyFormat");
    let keys = match format.map(|format| (format.child("SimplePrefix"), format.child("PartitionedPrefix"))) {
        None | Some((Some(_), None)) => LogKeys::Simple,
        Some((None, Some(partitioned))) => match partitioned.text("PartitionDateSource") {
            Some("EventTime") => LogKeys::ByDayOfRequest,
            Some("DeliveryTime") => LogKeys::ByDayOfDelivery,
            _ => return Err(malformed()),
        },
        Some(_) => return Err(malformed()),
    };
    let (bucket, prefix) = (enabled.require("TargetBucket")?, enabled.require("TargetPrefix")?);
    Ok(Some(LogTarget { bucket: bucket.text.trim().to_owned(), prefix: prefix.text.clone(), keys }))
}

fn status(target: Option<&LogTarget>) -> String {
    XmlWriter::root("BucketLoggingStatus", |xml| {
        let Some(LogTarget { bucket, prefix, keys }) = target else { return };
        xml.nest("LoggingEnabled", |xml| {
            xml.text("TargetBucket", bucket);
            xml.text("TargetPrefix", prefix);
            let by_day = match keys {
                LogKeys::Simple => return,
                LogKeys::ByDayOfRequest => "EventTime",
                LogKeys::ByDayOfDelivery => "DeliveryTime",
            };
            xml.nest("TargetObjectKeyFormat", |xml| {
                xml.nest("PartitionedPrefix", |xml| xml.text("PartitionDateSource", by_day));
            });
        });
    })
}

pub async fn get_bucket_logging(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(status(bucket.log_target.as_ref())))
}

pub async fn put_bucket_logging(services: &Services, request: Request) -> Result<Reply> {
    let (bucket, sender) = (request.bucket()?.clone(), request.sender());
    let document = request.body.into_document(&request.headers, DocumentProof::IfSent).await?;
    let target = parse_status(&document)?;
    if let Some(target) = &target {
        check_target(services, sender, &request.principal, target).await?;
    }
    let setting = BucketSetting::Logging(target);
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Logs are written in the name of the owner of both buckets. So whoever sets this must be allowed to write there, too.
async fn check_target(services: &Services, sender: RequestSender, owner: &Principal, target: &LogTarget) -> Result<()> {
    let invalid = |why: &'static str| S3Error::with_message(ErrorCode::InvalidTargetBucketForLogging, why);
    let missing = || invalid("The target bucket for logging does not exist");
    let name = BucketName::parse(&target.bucket).map_err(|_| missing())?;
    let Admission { principal, guest, .. } = services.policies.admit(sender, &name).await?;
    let log = AskTarget::Object(ObjectKey::parse(format!("{}log", target.prefix))?);
    guests::require(guest.as_ref(), Action::PutObject, &log)?;
    if principal.user != owner.user {
        return Err(invalid("The owner for the bucket to be logged and the target bucket must be the same"));
    }
    match services.buckets.get(&principal, &name).await {
        Err(Error::Refused(_)) => Err(missing()),
        Ok(bucket) if bucket.object_lock.is_some() => {
            Err(invalid("The target bucket for logging cannot have Object Lock"))
        }
        Ok(_) if name.is_of_drive() => Err(invalid("The target bucket for logging cannot be a drive")),
        found => Ok(found.map(drop)?),
    }
}

// Records. What a request says is kept until its response has ended, if its bucket wants to know.

task_local! {
    static LOGGED: Mutex<Option<Logged>>;
}

/// Known once the bucket has been found, even if the request is refused then.
struct Logged {
    bucket: Arc<LoggedBucket>,
    key: Option<String>,
    requester: Option<String>,
}

/// Notes that the bucket of the running request may want a record.
pub fn note(admission: &Admission, target: &Target) {
    let Some(bucket) = &admission.log else { return };
    let requester = match &admission.guest {
        Some(guest) => guest.sender.principal.as_ref(),
        None => Some(&admission.principal),
    };
    let requester = requester.map(|principal| match principal.identity() {
        Some(_) => principal.arn(),
        None => canonical_id(principal.user),
    });
    let key = target.object().ok().map(|(_, key)| key.to_owned());
    let _ = LOGGED.try_with(|logged| *logged.lock() = Some(Logged { bucket: bucket.clone(), key, requester }));
}

/// The fields of a log record that come from the request. Cheap to make, because most requests are not logged.
pub struct RequestFacts {
    received: SystemTime,
    begun: Instant,
    method: Method,
    uri: Uri,
    version: Version,
    headers: [Option<HeaderValue>; 3],
    is_signed_in_header: bool,
    /// Size of the uploaded object.
    uploaded: Option<HeaderValue>,
    info: RequestInfo,
    is_of_website: bool,
}

impl RequestFacts {
    pub fn of<B>(request: &http::Request<B>, info: &RequestInfo) -> Self {
        let headers = request.headers();
        let uploaded = headers.get("x-amz-decoded-content-length").or(headers.get(CONTENT_LENGTH));
        Self {
            received: SystemTime::now(),
            begun: Instant::now(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            version: request.version(),
            headers: [REFERER, USER_AGENT, HOST].map(|name| headers.get(name).cloned()),
            is_signed_in_header: headers.contains_key(AUTHORIZATION),
            uploaded: uploaded.cloned(),
            info: info.clone(),
            is_of_website: false,
        }
    }

    pub fn of_website(self) -> Self {
        Self { is_of_website: true, ..self }
    }

    /// Answers the request, and has the response recorded when it has ended, if the bucket wants that.
    /// `region` is that of buckets without a location.
    pub async fn logging(self, logs: &AccessLogService, region: &str, answer: impl Future<Output = Reply>) -> Reply {
        let (reply, logged) = LOGGED
            .scope(Mutex::new(None), async {
                let reply = answer.await;
                (reply, LOGGED.with(|logged| logged.lock().take()))
            })
            .await;
        let Some(Logged { bucket, key, requester }) = logged else { return reply };
        let ending = Ending {
            operation: operation_name(reply.extensions().get().copied(), &self.method, self.is_of_website),
            error_code: reply.extensions().get::<ErrorCode>().map(|code| code.as_str()),
            status: reply.status(),
            object_bytes: object_bytes(&self, &reply),
            turnaround: self.begun.elapsed(),
            logs: logs.clone(),
            facts: self,
            region: if bucket.location.is_empty() { region } else { &bucket.location }.to_owned(),
            bucket,
            key,
            requester,
            bytes_sent: 0,
        };
        reply.map(|body| ReplyBody::Logged(Box::new(LoggedBody { body, ending })))
    }
}

/// A body whose end completes the record.
pub struct LoggedBody {
    body: ReplyBody,
    ending: Ending,
}

impl LoggedBody {
    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.ending.bytes_sent += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        polled
    }

    pub fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    pub fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct Ending {
    logs: AccessLogService,
    facts: RequestFacts,
    bucket: Arc<LoggedBucket>,
    requester: Option<String>,
    region: String,
    operation: String,
    key: Option<String>,
    error_code: Option<&'static str>,
    status: StatusCode,
    object_bytes: Option<u64>,
    turnaround: Duration,
    bytes_sent: u64,
}

impl Drop for Ending {
    fn drop(&mut self) {
        let received_ms = timestamp::unix_seconds(self.facts.received) * 1000;
        self.logs.add(&self.bucket, received_ms, &self.record(self.facts.begun.elapsed()));
    }
}

const TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[[[day]/[month repr:short]/[year]:[hour]:[minute]:[second] +0000]");

impl Ending {
    fn record(&self, total: Duration) -> String {
        let facts = &self.facts;
        let query = Query::parse(facts.uri.query().unwrap_or("")).unwrap_or_default();
        let [referrer, agent, host] = facts.headers.each_ref().map(|value| value.as_ref().map(HeaderValue::as_bytes));
        let is_v4_in_query = query.get_ignore_case("X-Amz-Signature").is_some();
        let (signature, authentication) = match (facts.is_signed_in_header, is_v4_in_query, query.has("Signature")) {
            (true, ..) => (Some("SigV4"), Some("AuthHeader")),
            (_, true, _) => (Some("SigV4"), Some("QueryString")),
            (.., true) => (Some("SigV2"), Some("QueryString")),
            _ => (None, None),
        };
        let number = |number: u64| Some(number).filter(|number| *number > 0).map(|number| number.to_string());
        let key = self.key.as_deref().map(|key| KeyEncoding::Url.encode(key));
        let mut record = Record::default();
        record.plain(Some(&canonical_id(self.bucket.owner)));
        record.plain(Some(&self.bucket.name));
        // Writing a date of this century cannot fail.
        record.0.push_str(&OffsetDateTime::from(facts.received).format(TIME).unwrap_or_default());
        record.0.push(' ');
        record.plain(facts.info.source.map(|source| source.to_string()).as_deref());
        record.plain(self.requester.as_deref());
        record.plain(Some(&facts.info.id));
        record.plain(Some(&self.operation));
        record.plain(key.as_deref());
        record.quoted(Some(format!("{} {} {:?}", facts.method, without_secrets(&facts.uri), facts.version).as_bytes()));
        record.plain(Some(self.status.as_str()));
        record.plain(self.error_code);
        record.plain(number(self.bytes_sent).as_deref());
        record.plain(self.object_bytes.map(|bytes| bytes.to_string()).as_deref());
        record.plain(Some(&total.as_millis().to_string()));
        record.plain(Some(&self.turnaround.as_millis().to_string()));
        record.quoted(referrer);
        record.quoted(agent);
        record.plain(query.get("versionId"));
        record.plain(Some(HOST_ID));
        record.plain(signature);
        // The cipher, which a proxy does not tell.
        record.plain(None);
        record.plain(authentication);
        record.plain(host.and_then(|host| std::str::from_utf8(host).ok()));
        // The version of TLS, the access point, and whether an access control list was needed.
        (0..3).for_each(|_| record.plain(None));
        record.plain(Some(&self.region));
        record.0.pop();
        record.0.push('\n');
        record.0
    }
}

/// One line. What clients chose cannot end a field.
#[derive(Default)]
struct Record(String);

impl Record {
    fn plain(&mut self, text: Option<&str>) {
        match text.filter(|text| !text.is_empty()) {
            Some(text) => self.escape(text.as_bytes(), false),
            None => self.0.push('-'),
        }
        self.0.push(' ');
    }

    fn quoted(&mut self, text: Option<&[u8]>) {
        self.0.push('"');
        self.escape(text.filter(|text| !text.is_empty()).unwrap_or(b"-"), true);
        self.0.push_str("\" ");
    }

    fn escape(&mut self, text: &[u8], with_spaces: bool) {
        for byte in text {
            match byte {
                b'"' => self.0.push_str("%22"),
                b' ' if with_spaces => self.0.push(' '),
                byte if byte.is_ascii_graphic() => self.0.push(char::from(*byte)),
                byte => self.0.push_str(&format!("%{byte:02X}")),
            }
        }
    }
}

/// A reader of the log must not be able to repeat the request.
const SECRETS: [&str; 5] = [
    "x-amz-signature",
    "signature",
    "x-amz-security-token",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key",
];

fn without_secrets(uri: &Uri) -> String {
    let Some(query) = uri.query() else { return uri.path().to_owned() };
    let pairs = query.split('&').map(|pair| {
        let name = pair.split('=').next().unwrap_or("");
        // An encoded name would get past the comparison.
        let decoded = Query::parse(name).unwrap_or_default();
        let is_secret = decoded.iter().any(|(name, _)| SECRETS.contains(&name.to_ascii_lowercase().as_str()));
        if is_secret { format!("{name}=REDACTED") } else { pair.to_owned() }
    });
    format!("{}?{}", uri.path(), pairs.collect::<Vec<_>>().join("&"))
}

/// Returns the name of the operation in logs, as `REST.PUT.OBJECT`.
fn operation_name(operation: Option<Operation>, method: &Method, is_of_website: bool) -> String {
    if is_of_website {
        return format!("WEBSITE.{method}.OBJECT");
    }
    let Some(operation) = operation else { return format!("REST.{method}.UNKNOWN") };
    let row = operation.row();
    let (is_copy, of_object) = (operation.name().contains("Copy"), row.scope == Scope::Object);
    let resource = match (operation, row.marker.sub_resource()) {
        (Operation::UploadPart | Operation::UploadPartCopy, _) => "PART".to_owned(),
        (Operation::Preflight, _) => "PREFLIGHT".to_owned(),
        (_, None) => if of_object { "OBJECT" } else { "BUCKET" }.to_owned(),
        (_, Some("uploadId")) => "UPLOAD".to_owned(),
        (_, Some("delete")) => "MULTI_OBJECT_DELETE".to_owned(),
        (_, Some("logging")) => "LOGGING_STATUS".to_owned(),
        (_, Some("policy")) => "BUCKETPOLICY".to_owned(),
        (_, Some("versions")) => "BUCKETVERSIONS".to_owned(),
        (_, Some("tagging")) if of_object => "OBJECT_TAGGING".to_owned(),
        (_, Some(name)) => name.to_ascii_uppercase().replace('-', "_"),
    };
    let method = if is_copy { "COPY" } else { method.as_str() };
    format!("REST.{method}.{resource}")
}

/// Returns the size of the object that was read or uploaded.
fn object_bytes(facts: &RequestFacts, reply: &Reply) -> Option<u64> {
    let text = |value: Option<&HeaderValue>| value.and_then(|value| value.to_str().ok()).map(str::to_owned);
    let of_reply = |headers: &HeaderMap| {
        let whole = text(headers.get(CONTENT_RANGE)).and_then(|range| range.split('/').next_back().map(str::to_owned));
        whole.or_else(|| text(headers.get(CONTENT_LENGTH)))
    };
    let bytes = match reply.extensions().get::<Operation>()? {
        _ if !reply.status().is_success() => None,
        Operation::GetObject | Operation::HeadObject => of_reply(reply.headers()),
        Operation::PutObject | Operation::UploadPart => text(facts.uploaded.as_ref()),
        _ => None,
    };
    bytes?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_given_back() {
        for keys in [LogKeys::Simple, LogKeys::ByDayOfRequest, LogKeys::ByDayOfDelivery] {
            let target = Some(LogTarget { bucket: "logs".to_owned(), prefix: "a/ <b>".to_owned(), keys });
            assert_eq!(parse_status(status(target.as_ref()).as_bytes()).unwrap(), target);
        }
        assert_eq!(parse_status(status(None).as_bytes()).unwrap(), None);
        let code = |enabled: &str| {
            let document =
                format!("<BucketLoggingStatus><LoggingEnabled>{enabled}</LoggingEnabled></BucketLoggingStatus>");
            parse_status(document.as_bytes()).unwrap_err().code
        };
        assert_eq!(code("<TargetBucket>b</TargetBucket>"), ErrorCode::MalformedXML);
        assert_eq!(code("<TargetGrants/>"), ErrorCode::NotImplemented);
    }

    #[test]
    fn a_record_has_no_secret_and_no_forged_field() {
        let uri = "/b/k?X-Amz-Signature=s&versionId=1&%58-amz-security-token=t&X-Amz-Credential=c";
        let logged = "/b/k?X-Amz-Signature=REDACTED&versionId=1&%58-amz-security-token=REDACTED&X-Amz-Credential=c";
        assert_eq!(without_secrets(&uri.parse().unwrap()), logged);
        let mut record = Record::default();
        record.plain(Some("a b\"\n"));
        record.quoted(Some(b"Mozilla \"5\"\r\xff"));
        record.quoted(None);
        record.plain(None);
        assert_eq!(record.0, "a%20b%22%0A \"Mozilla %225%22%0D%FF\" \"-\" - ");
    }

    #[test]
    fn operations_have_the_names_of_amazon() {
        let name = |operation, method| operation_name(Some(operation), &method, false);
        assert_eq!(name(Operation::UploadPart, Method::PUT), "REST.PUT.PART");
        assert_eq!(name(Operation::CopyObject, Method::PUT), "REST.COPY.OBJECT");
        assert_eq!(name(Operation::CompleteMultipartUpload, Method::POST), "REST.POST.UPLOAD");
        assert_eq!(name(Operation::DeleteObjects, Method::POST), "REST.POST.MULTI_OBJECT_DELETE");
        assert_eq!(name(Operation::ListObjectsV2, Method::GET), "REST.GET.BUCKET");
        assert_eq!(name(Operation::PutObjectTagging, Method::PUT), "REST.PUT.OBJECT_TAGGING");
    }
}
