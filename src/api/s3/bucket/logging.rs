//! Access logs of buckets: the setting, and the record of a request in the format of Amazon S3 ("Amazon S3 server
//! access log format"; docs/s3/notifications.md). `services::buckets::access_logs` delivers the records.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, HOST, REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version};
use http_body::{Body as _, Frame, SizeHint};
use onggi_cluster::metadata::bucket::{BucketSetting, LogKeys, LogTarget};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_formats::http::timestamp;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_observability::access;
use onggi_services::access::authorization::{Admission, RequestSender};
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::buckets::access_logs::{AccessLogService, LoggedBucket};
use onggi_services::{BoxError, BucketName, Error, ObjectKey, ObjectTarget, Principal, Services};
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use tokio::task_local;

use crate::api::{HOST_ID, RequestInfo, note_object};
use crate::authorize;
use crate::bucket::versioning;
use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::first_value;
use crate::owner::canonical_id;
use crate::reply::{self, Reply, ReplyBody};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::router::operation::Scope;
use crate::router::{Operation, Query, Route, Target};
use crate::xml::KeyEncoding;
use crate::xml::reader::{malformed, parse};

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
    let bucket = enabled.require("TargetBucket")?;
    let prefix = enabled.require("TargetPrefix")?;
    Ok(Some(LogTarget { bucket: bucket.text.trim().to_owned(), prefix: prefix.text.clone(), keys }))
}

fn status(target: Option<&LogTarget>) -> String {
    XmlWriter::root("BucketLoggingStatus", |xml| {
        let Some(LogTarget { bucket, prefix, keys }) = target else { return };
        xml.nest("LoggingEnabled", |xml| {
            xml.text("TargetBucket", bucket);
            xml.text("TargetPrefix", prefix);
            let date_source = match keys {
                LogKeys::Simple => return,
                LogKeys::ByDayOfRequest => "EventTime",
                LogKeys::ByDayOfDelivery => "DeliveryTime",
            };
            xml.nest("TargetObjectKeyFormat", |xml| {
                xml.nest("PartitionedPrefix", |xml| xml.text("PartitionDateSource", date_source));
            });
        });
    })
}

pub async fn get_bucket_logging(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(status(bucket.log_target.as_ref())))
}

pub async fn put_bucket_logging(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let sender = request.sender();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let target = parse_status(&document)?;
    if let Some(target) = &target {
        check_target(services, sender, &request.principal, target).await?;
    }
    let setting = BucketSetting::Logging(target);
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Checks that the target bucket can receive logs. Logs are written in the name of the owner of both buckets, so the
/// caller must be allowed to write to the target, too.
async fn check_target(services: &Services, sender: RequestSender, owner: &Principal, target: &LogTarget) -> Result<()> {
    let invalid = |reason: &'static str| S3Error::with_message(ErrorCode::InvalidTargetBucketForLogging, reason);
    let missing = || invalid("The target bucket for logging does not exist");
    let name = BucketName::parse(&target.bucket).map_err(|_| missing())?;
    let Admission { principal, restricted, .. } = services.policies.admit(sender, &name, None).await?;
    authorize::require(
        restricted.as_ref(),
        &Access::new(Action::PutObject, AccessTarget::Prefix(target.prefix.clone())),
    )?;
    if principal.user != owner.user {
        return Err(invalid("The owner for the bucket to be logged and the target bucket must be the same"));
    }
    match services.buckets.get(&principal, &name).await {
        Err(Error::Refused(_)) => Err(missing()),
        Ok(bucket) if bucket.object_lock.is_some() => {
            Err(invalid("The target bucket for logging cannot have Object Lock"))
        }
        Ok(_) if name.is_drive() => Err(invalid("The target bucket for logging cannot be a drive")),
        found => Ok(found.map(drop)?),
    }
}

// Log records. If a request's bucket has logging enabled, the details of the request are kept until its response has
// ended.

task_local! {
    static LOGGED: Mutex<AccessLogNotes>;
}

#[derive(Default)]
struct AccessLogNotes {
    /// Boxed, because every request moves these notes several times, and few requests are logged.
    main: Option<Box<LoggedAccess>>,
    /// The source of a copy, or the keys of a batch.
    secondary: Vec<LoggedAccess>,
}

/// An access to a bucket that has logging enabled. It is noted as soon as the bucket has been found, even if the
/// request is then refused.
#[derive(Clone)]
struct LoggedAccess {
    bucket: Arc<LoggedBucket>,
    requester: Option<String>,
    operation: String,
    key: Option<String>,
    version: Option<String>,
    /// The status and error code of this access, if it has an outcome of its own apart from the request's.
    outcome: Option<(StatusCode, Option<ErrorCode>)>,
}

impl LoggedAccess {
    fn new(admission: &Admission, operation: impl FnOnce() -> String) -> Option<Self> {
        let bucket = admission.log.clone()?;
        let requester = match &admission.restricted {
            Some(restricted) => restricted.sender.principal.as_ref(),
            None => Some(&admission.principal),
        };
        let requester = requester.map(|principal| match principal.identity() {
            Some(_) => principal.arn(),
            None => canonical_id(principal.user),
        });
        Some(Self { bucket, requester, operation: operation(), key: None, version: None, outcome: None })
    }
}

fn update_notes(write: impl FnOnce(&mut AccessLogNotes)) {
    let _ = LOGGED.try_with(|notes| write(&mut notes.lock()));
}

/// Notes what the current request does, for the audit log and for its bucket's access log.
pub fn note(admission: &Admission, route: &Route) {
    let version = route.query.get("versionId");
    match &route.target {
        Target::Service => {}
        Target::Bucket { bucket } => access::note_object(|| bucket.to_string()),
        Target::Object { bucket, key } => note_object(bucket, key, version),
    }
    let Some(logged) = LoggedAccess::new(admission, || operation_name(route.operation, None)) else { return };
    let key = route.target.object().ok().map(|(_, key)| key.to_owned());
    let logged = Box::new(LoggedAccess { key, version: version.map(str::to_owned), ..logged });
    update_notes(|notes| notes.main = Some(logged));
}

/// Notes the object that a copy reads.
pub fn note_source(admission: &Admission, source: &ObjectTarget, version: VersionSelector, is_for_part: bool) {
    let version = versioning::id_text(version);
    note_object(&source.bucket, source.key.as_str(), version.as_deref());
    let operation = || format!("REST.COPY.{}_GET", if is_for_part { "PART" } else { "OBJECT" });
    let Some(logged) = LoggedAccess::new(admission, operation) else { return };
    update_notes(|notes| notes.secondary = vec![LoggedAccess { key: Some(source.key.to_string()), version, ..logged }]);
}

/// Notes one of the keys that the current DeleteObjects request deletes.
pub fn note_deletion(key: &str, version: Option<&str>, error: Option<ErrorCode>) {
    update_notes(|notes| {
        notes.secondary.extend(notes.main.as_deref().cloned().map(|batch| LoggedAccess {
            operation: "BATCH.DELETE.OBJECT".to_owned(),
            key: Some(key.chars().take(ObjectKey::BYTES_MAX).collect()),
            version: version.map(|version| version.chars().take(ObjectKey::BYTES_MAX).collect()),
            outcome: Some((error.map_or(StatusCode::NO_CONTENT, |code| code.status()), error)),
            ..batch
        }));
    });
}

/// Runs a permission check without adding it to the access log, because it does not access anything.
pub fn unlogged<F: Future>(check: F) -> impl Future<Output = F::Output> {
    LOGGED.scope(Mutex::default(), check)
}

async fn collect_notes<R>(handler: impl Future<Output = R>) -> (R, AccessLogNotes) {
    let handler = async { (handler.await, LOGGED.with(|notes| std::mem::take(&mut *notes.lock()))) };
    LOGGED.scope(Mutex::default(), handler).await
}

/// The fields of a log record that come from the request. They must be cheap to collect, because most requests are not
/// logged.
pub struct RequestFacts {
    received: SystemTime,
    started: Instant,
    method: Method,
    uri: Uri,
    version: Version,
    headers: [Option<HeaderValue>; 3],
    /// The version of the signature in the `Authorization` header.
    header_signature: Option<&'static str>,
    /// Size of the uploaded object.
    upload_length: Option<HeaderValue>,
    info: RequestInfo,
    is_website: bool,
}

impl RequestFacts {
    pub fn from_request<B>(request: &http::Request<B>, info: &RequestInfo) -> Self {
        let headers = request.headers();
        let uploaded = first_value(headers, "x-amz-decoded-content-length").or(headers.get(CONTENT_LENGTH));
        Self {
            received: SystemTime::now(),
            started: Instant::now(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            version: request.version(),
            headers: [REFERER, USER_AGENT, HOST].map(|name| headers.get(name).cloned()),
            header_signature: headers
                .get(AUTHORIZATION)
                .map(|value| if value.as_bytes().starts_with(b"AWS ") { "SigV2" } else { "SigV4" }),
            upload_length: uploaded.cloned(),
            info: info.clone(),
            is_website: false,
        }
    }

    pub fn for_website(self) -> Self {
        Self { is_website: true, ..self }
    }

    /// Awaits the response, and if the bucket has logging enabled, records the request once the response body has
    /// ended. `region` is logged for buckets without a location.
    pub async fn log_request(
        self,
        logs: &AccessLogService,
        region: &str,
        handler: impl Future<Output = Reply>,
    ) -> Reply {
        let (reply, mut notes) = collect_notes(handler).await;
        if let Some(main) = &mut notes.main {
            main.operation = match reply.extensions().get::<Operation>() {
                _ if self.is_website => format!("WEBSITE.{}.OBJECT", self.method),
                Some(operation) => operation_name(*operation, Some(&self.method)),
                None => format!("REST.{}.UNKNOWN", self.method),
            };
        }
        match self.pending_record(logs, region, &reply, notes) {
            Some(record) => reply.map(|body| ReplyBody::Logged(Box::new(LoggedBody { body, record }))),
            None => reply,
        }
    }

    /// Like `log_request`, for a request of the web page. It is recorded when its response begins.
    pub async fn log_console_request<B>(
        self,
        logs: &AccessLogService,
        region: &str,
        handler: impl Future<Output = http::Response<B>>,
    ) -> http::Response<B> {
        let (response, notes) = collect_notes(handler).await;
        if let Some(mut record) = self.pending_record(logs, region, &response, notes) {
            let length = response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
            record.bytes_sent = length.unwrap_or(0);
            record.error_code = (record.status == StatusCode::FORBIDDEN).then_some(ErrorCode::AccessDenied);
        }
        response
    }

    fn pending_record<B>(
        self,
        logs: &AccessLogService,
        region: &str,
        reply: &http::Response<B>,
        notes: AccessLogNotes,
    ) -> Option<PendingLogRecord> {
        (notes.main.is_some() || !notes.secondary.is_empty()).then(|| PendingLogRecord {
            error_code: reply.extensions().get().copied(),
            status: reply.status(),
            object_bytes: object_bytes(&self, reply),
            turnaround: self.started.elapsed(),
            logs: logs.clone(),
            facts: self,
            region: region.to_owned(),
            notes,
            bytes_sent: 0,
        })
    }
}

/// A response body that counts the bytes sent, and writes the log record when it is dropped.
pub struct LoggedBody {
    body: ReplyBody,
    record: PendingLogRecord,
}

impl LoggedBody {
    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.record.bytes_sent += frame.data_ref().map_or(0, Bytes::len) as u64;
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

struct PendingLogRecord {
    logs: AccessLogService,
    facts: RequestFacts,
    notes: AccessLogNotes,
    /// The region to log for buckets without a location.
    region: String,
    error_code: Option<ErrorCode>,
    status: StatusCode,
    object_bytes: Option<u64>,
    turnaround: Duration,
    bytes_sent: u64,
}

impl Drop for PendingLogRecord {
    fn drop(&mut self) {
        let received_ms = timestamp::unix_seconds(self.facts.received) * 1000;
        let main = self.notes.main.iter().map(|logged| (&**logged, true));
        for (logged, is_main) in main.chain(self.notes.secondary.iter().map(|logged| (logged, false))) {
            self.logs.add(&logged.bucket, received_ms, &self.format_line(logged, is_main));
        }
    }
}

const TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[[[day]/[month repr:short]/[year]:[hour]:[minute]:[second] +0000]");

impl PendingLogRecord {
    /// Formats one line of the access log. As on Amazon S3, only the main record has the request line and headers,
    /// because the other records may go to another user's log.
    fn format_line(&self, logged: &LoggedAccess, is_main: bool) -> String {
        let facts = &self.facts;
        let bucket = &logged.bucket;
        let total = self.facts.started.elapsed();
        let (status, error_code) = logged.outcome.unwrap_or((self.status, self.error_code));
        let query = Query::parse(facts.uri.query().unwrap_or("")).unwrap_or_default();
        let [referrer, agent, host] = facts
            .headers
            .each_ref()
            .map(|value| if is_main { value.as_ref().map(HeaderValue::as_bytes) } else { None });
        let is_v4_in_query = query.get_ignore_case("X-Amz-Signature").is_some();
        let (signature, authentication) = match (facts.header_signature, is_v4_in_query, query.has("Signature")) {
            (Some(version), ..) => (Some(version), Some("AuthHeader")),
            (_, true, _) => (Some("SigV4"), Some("QueryString")),
            (.., true) => (Some("SigV2"), Some("QueryString")),
            _ => (None, None),
        };
        let number = |number: u64| Some(number).filter(|number| *number > 0).map(|number| number.to_string());
        let key = logged.key.as_deref().map(|key| KeyEncoding::Url.encode(key));
        let mut record = Record::default();
        record.plain(Some(&canonical_id(bucket.owner)));
        record.plain(Some(&bucket.name));
        // Formatting a date of this century cannot fail.
        record.0.push_str(&OffsetDateTime::from(facts.received).format(TIME).unwrap_or_default());
        record.0.push(' ');
        record.plain(facts.info.source.map(|source| source.to_string()).as_deref());
        record.plain(logged.requester.as_deref());
        record.plain(Some(&facts.info.id));
        record.plain(Some(&logged.operation));
        record.plain(key.as_deref());
        let line = is_main.then(|| format!("{} {} {:?}", facts.method, without_secrets(&facts.uri), facts.version));
        record.quoted(line.as_deref().map(str::as_bytes));
        record.plain(Some(status.as_str()));
        record.plain(error_code.map(|code| code.as_str()));
        let bytes_sent = if is_main { number(self.bytes_sent) } else { None };
        record.plain(bytes_sent.as_deref());
        record.plain(self.object_bytes.map(|bytes| bytes.to_string()).as_deref());
        record.plain(Some(&total.as_millis().to_string()));
        record.plain(Some(&self.turnaround.as_millis().to_string()));
        record.quoted(referrer);
        record.quoted(agent);
        record.plain(logged.version.as_deref());
        record.plain(Some(HOST_ID));
        record.plain(signature);
        // The cipher suite, which is unknown behind a proxy.
        record.plain(None);
        record.plain(authentication);
        record.plain(host.and_then(|host| std::str::from_utf8(host).ok()));
        // The version of TLS, the access point, and whether an access control list was needed.
        (0..3).for_each(|_| record.plain(None));
        record.plain(Some(if bucket.location.is_empty() { &self.region } else { &bucket.location }));
        record.0.pop();
        record.0.push('\n');
        record.0
    }
}

/// One line of the access log. Values are escaped, so that text from a client cannot end a field.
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

/// Query parameters that are redacted, because a reader of the log must not be able to replay the request.
const SECRETS: [&str; 6] = [
    "ldappassword",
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
        // The name is decoded first, because a percent-encoded name would evade the comparison.
        let decoded = Query::parse(name).unwrap_or_default();
        let is_secret = decoded.iter().any(|(name, _)| SECRETS.contains(&name.to_ascii_lowercase().as_str()));
        if is_secret { format!("{name}=REDACTED") } else { pair.to_owned() }
    });
    format!("{}?{}", uri.path(), pairs.collect::<Vec<_>>().join("&"))
}

/// Returns the name of the operation in logs, such as `REST.PUT.OBJECT`. If `method` is `None`, the operation's usual
/// method is used.
fn operation_name(operation: Operation, method: Option<&Method>) -> String {
    let row = operation.row();
    let is_copy = operation.name().contains("Copy");
    let is_object_scope = row.scope == Scope::Object;
    let resource = match (operation, row.marker.sub_resource()) {
        (Operation::UploadPart | Operation::UploadPartCopy, _) => "PART".to_owned(),
        (Operation::Preflight, _) => "PREFLIGHT".to_owned(),
        (_, None) => if is_object_scope { "OBJECT" } else { "BUCKET" }.to_owned(),
        (_, Some("uploadId")) => "UPLOAD".to_owned(),
        (_, Some("delete")) => "MULTI_OBJECT_DELETE".to_owned(),
        (_, Some("logging")) => "LOGGING_STATUS".to_owned(),
        (_, Some("policy")) => "BUCKETPOLICY".to_owned(),
        (_, Some("versions")) => "BUCKETVERSIONS".to_owned(),
        (_, Some("tagging")) if is_object_scope => "OBJECT_TAGGING".to_owned(),
        (_, Some(name)) => name.to_ascii_uppercase().replace('-', "_"),
    };
    let method = method.map_or_else(|| format!("{:?}", row.verb).to_uppercase(), Method::to_string);
    format!("REST.{}.{resource}", if is_copy { "COPY" } else { &method })
}

/// Returns the size of the object that was read or uploaded.
fn object_bytes<B>(facts: &RequestFacts, reply: &http::Response<B>) -> Option<u64> {
    let text = |value: Option<&HeaderValue>| value.and_then(|value| value.to_str().ok()).map(str::to_owned);
    let length_from_reply = |headers: &HeaderMap| {
        let whole = text(headers.get(CONTENT_RANGE)).and_then(|range| range.split('/').next_back().map(str::to_owned));
        whole.or_else(|| text(headers.get(CONTENT_LENGTH)))
    };
    let bytes = match reply.extensions().get::<Operation>()? {
        _ if !reply.status().is_success() => None,
        Operation::GetObject | Operation::HeadObject => length_from_reply(reply.headers()),
        Operation::PutObject | Operation::UploadPart => text(facts.upload_length.as_ref()),
        _ => None,
    };
    bytes?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip() {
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
        assert_eq!(code("<TargetGrants><Grant/></TargetGrants>"), ErrorCode::NotImplemented);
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
        let name = |operation, method| operation_name(operation, Some(&method));
        assert_eq!(name(Operation::UploadPart, Method::PUT), "REST.PUT.PART");
        assert_eq!(name(Operation::CopyObject, Method::PUT), "REST.COPY.OBJECT");
        assert_eq!(name(Operation::CompleteMultipartUpload, Method::POST), "REST.POST.UPLOAD");
        assert_eq!(name(Operation::DeleteObjects, Method::POST), "REST.POST.MULTI_OBJECT_DELETE");
        assert_eq!(name(Operation::ListObjectsV2, Method::GET), "REST.GET.BUCKET");
        assert_eq!(name(Operation::PutObjectTagging, Method::PUT), "REST.PUT.OBJECT_TAGGING");
    }
}
