//! GetObject and HeadObject, which share everything but the data: the order of the checks (version, conditions, range)
//! and the response headers.

use std::ops::Range;

use http::header::{ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, ETAG, IF_RANGE, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::notification::{OBJECT_GET, OBJECT_HEAD};
use onggi_cluster::metadata::object::Checksum;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::replication::ReplicationState;
use onggi_formats::http::range::{ByteRange, content_range};
use onggi_formats::http::{etag, timestamp};
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::Action;
use onggi_services::{Error, FoundObject, RESOLVE_ATTEMPTS_MAX, Services};

use crate::bucket::{encryption, lifecycle};
use crate::conditional::{ReadConditions, ReadDecision};
use crate::error::{ErrorCode, Result, S3Error};
use crate::range;
use crate::reply::{self, Reply, ReplyBody, write_checksum, write_version};
use crate::request::Request;
use crate::{authorize, dialect, headers, object_lock};

const PARTS_COUNT: HeaderName = HeaderName::from_static("x-amz-mp-parts-count");

const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");

const REPLICATION_STATUS: HeaderName = HeaderName::from_static("x-amz-replication-status");

/// The number of response headers to reserve space for. Growing the map to this size would hash them twice.
const USUAL_HEADERS: usize = 12;

/// An object and the range of it to return.
pub struct ObjectRead {
    pub found: FoundObject,
    pub range: Range<u64>,
    /// Whether the request specified a range or a part, so that the status is 206.
    is_partial: bool,
    part: Option<u16>,
}

pub enum ReadOutcome {
    NotModified(Reply),
    Read(Box<ObjectRead>),
}

/// Finds the version, and decides whether and which part of it is returned.
pub async fn decide(services: &Services, request: &Request) -> Result<ReadOutcome> {
    let part = request.part_number()?;
    let requested_range = request.header("range").and_then(ByteRange::parse);
    if part.is_some() && requested_range.is_some() {
        return Err(S3Error::invalid_request("Cannot specify both Range header and partNumber query parameter"));
    }
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    let mut found = services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
    found.unlock(customer_key)?;
    encryption::require_key(request.restricted.as_ref(), Action::Decrypt, found.encryption().named_key())?;
    match ReadConditions::for_read(&request.headers).decide(&found.object.etag, found.modified_ms) {
        ReadDecision::Proceed => {}
        ReadDecision::NotModified => return Ok(ReadOutcome::NotModified(not_modified(&found))),
        ReadDecision::Failed(condition) => return Err(S3Error::precondition_failed(condition)),
    }
    let requested_range =
        if requested_range.is_some() && if_range_holds(request, &found) { requested_range } else { None };
    let bytes = found.object.bytes;
    let range = match (part, requested_range) {
        (Some(part), _) => found.part_range(part).ok_or_else(|| invalid_part(part, &found))?,
        (None, Some(requested_range)) => range::resolve(requested_range, bytes)?,
        (None, None) => 0..bytes,
    };
    // An empty range has no valid Content-Range.
    let is_partial = (part.is_some() || requested_range.is_some()) && !range.is_empty();
    Ok(ReadOutcome::Read(Box::new(ObjectRead { found, range, is_partial, part })))
}

/// Returns whether the range applies: without If-Range, or if it has the tag or date of this object (RFC 9110 §13.1.5).
fn if_range_holds(request: &Request, found: &FoundObject) -> bool {
    let Some(text) = request.headers.get(IF_RANGE).and_then(|value| value.to_str().ok()) else {
        return true;
    };
    match timestamp::parse_date(text) {
        Some(seconds) => seconds == found.modified_ms / 1000,
        None => etag::parse(text) == Some(found.object.etag),
    }
}

fn invalid_part(part: u16, found: &FoundObject) -> S3Error {
    S3Error::new(ErrorCode::InvalidPartNumber)
        .field("PartNumberRequested", part.to_string())
        .field("ActualPartCount", found.part_count().unwrap_or(1).to_string())
}

fn not_modified(found: &FoundObject) -> Reply {
    let mut reply = reply::empty(StatusCode::NOT_MODIFIED);
    let headers = reply.headers_mut();
    write_version_headers(headers, found);
    if let Some(cache_control) = &found.object.headers.cache_control {
        reply::insert(headers, CACHE_CONTROL, cache_control);
    }
    reply
}

fn write_version_headers(headers: &mut HeaderMap, found: &FoundObject) {
    reply::insert(headers, ETAG, etag::quoted(&found.object.etag));
    reply::insert(headers, LAST_MODIFIED, timestamp::http_date(found.modified_ms));
    let is_excluded = found.is_null && found.bucket.excludes(found.key.as_str());
    if found.bucket.versioning != Versioning::Never && !is_excluded {
        write_version(headers, true, found.id_text());
    }
}

/// Returns `None` if no rule replicates the version and it is not a replica itself.
fn replication_status(state: ReplicationState) -> Option<&'static str> {
    match state {
        ReplicationState::None => None,
        ReplicationState::Sent { rows: 1.., .. } => Some("PENDING"),
        ReplicationState::Sent { dead_letters: 1.., .. } => Some("FAILED"),
        ReplicationState::Sent { .. } => Some("COMPLETED"),
        ReplicationState::Replica { .. } => Some("REPLICA"),
    }
}

impl ObjectRead {
    pub fn status(&self) -> StatusCode {
        if self.is_partial { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK }
    }

    /// Writes all headers of the response.
    fn write_headers(&self, request: &Request, checksum: Option<&Checksum>, reply: &mut HeaderMap) -> Result<()> {
        let object = &self.found.object;
        reply.reserve(USUAL_HEADERS);
        write_version_headers(reply, &self.found);
        reply.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        reply::insert(reply, CONTENT_LENGTH, (self.range.end - self.range.start).to_string());
        if self.is_partial {
            reply::insert(reply, CONTENT_RANGE, content_range(&self.range, object.bytes));
        }
        if request.dialect.is_minio() {
            dialect::headers::write(&object.headers, reply);
        } else {
            headers::write_object_headers(&object.headers, reply);
        }
        encryption::write(&self.found.encryption(), reply);
        headers::write_storage_class(self.found.storage_class, reply);
        super::restore::write_header(self.found.restore, reply);
        headers::override_from_query(&request.query, reply)?;
        self.write_details(request, reply)?;
        if let (Some(_), Some(count)) = (self.part, self.found.part_count()) {
            reply::insert(reply, PARTS_COUNT, count.to_string());
        }
        write_checksum(reply, checksum, &object.etag);
        Ok(())
    }

    /// Writes the headers that need further permissions beyond reading the object.
    fn write_details(&self, request: &Request, reply: &mut HeaderMap) -> Result<()> {
        let restricted = request.restricted.as_ref();
        let version = request.version()?;
        let found = &self.found;
        let tags = &found.object.tags;
        let is_allowed = |actions| {
            restricted.is_none()
                || authorize::is_allowed(
                    restricted,
                    &authorize::version_access(actions, &found.key, version).with_existing_tags(tags),
                )
        };
        let may_count_tags = || {
            let read_tags = authorize::version_access(authorize::READ_TAGS, &found.key, version);
            authorize::is_allowed(restricted, &read_tags.with_existing_tags(tags).implied_in_minio())
        };
        if !tags.is_empty() && (restricted.is_none() || may_count_tags()) {
            reply::insert(reply, TAGGING_COUNT, tags.len().to_string());
            if request.dialect.is_minio() {
                dialect::headers::write_requested_tags(&request.headers, tags, reply);
            }
        }
        let shows_retention = found.lock.retention.is_some() && is_allowed([Action::GetObjectRetention; 2]);
        let shows_legal_hold = found.lock.legal_hold.is_some() && is_allowed([Action::GetObjectLegalHold; 2]);
        let retention = if shows_retention { found.lock.retention } else { None };
        let legal_hold = if shows_legal_hold { found.lock.legal_hold } else { None };
        object_lock::write(&ObjectLock { retention, legal_hold }, reply);
        if !restricted.is_none_or(RestrictedCaller::is_owner) {
            return Ok(());
        }
        lifecycle::write(self.found.expiry.as_ref(), reply);
        if let Some(status) = replication_status(self.found.replication) {
            reply.insert(REPLICATION_STATUS, HeaderValue::from_static(status));
        }
        Ok(())
    }

    /// Returns the checksum of the returned data, if the request asks for it: that of the whole object or of a part. Other
    /// ranges have none, because clients would compare it with the received data.
    async fn checksum(&self, services: &Services, request: &Request) -> onggi_services::Result<Option<Checksum>> {
        if !request.header("x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("ENABLED")) {
            return Ok(None);
        }
        let stored = &self.found.object.checksum;
        match self.part.and_then(|part| self.found.uploaded_number(part)) {
            Some(uploaded) => {
                let part = services.objects.parts(&self.found, uploaded - 1, 1).await?.into_iter().next();
                Ok(part.and_then(|part| part.checksum))
            }
            None if self.is_partial && self.part.is_none() => Ok(None),
            None => Ok(stored.clone()),
        }
    }
}

pub async fn get_object(services: &Services, request: Request) -> Result<Reply> {
    answer(services, &request, Wanted::Body).await
}

pub async fn head_object(services: &Services, request: Request) -> Result<Reply> {
    answer(services, &request, Wanted::Headers).await
}

#[derive(Clone, Copy)]
enum Wanted {
    Headers,
    Body,
}

/// Answers the request, and starts again if the version is replaced while it is opened.
async fn answer(services: &Services, request: &Request, wanted: Wanted) -> Result<Reply> {
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let read = match decide(services, request).await? {
            ReadOutcome::NotModified(reply) => return Ok(reply),
            ReadOutcome::Read(read) => read,
        };
        let checksum = match read.checksum(services, request).await {
            Err(Error::Vanished) => continue,
            checksum => checksum?,
        };
        let (mut reply, event) = match wanted {
            Wanted::Headers => (reply::empty(read.status()), OBJECT_HEAD),
            Wanted::Body => {
                let bytes = read.range.end - read.range.start;
                let opened = match services.objects.read(&read.found, read.range.clone()).await {
                    Err(Error::Vanished) => continue,
                    opened => opened?,
                };
                (reply::with_body(read.status(), ReplyBody::object(opened, bytes)), OBJECT_GET)
            }
        };
        read.write_headers(request, checksum.as_ref(), reply.headers_mut())?;
        services.read_events.report(event, &request.principal, &read.found).await;
        return Ok(reply);
    }
    Err(Error::Vanished.into())
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::replication::ReplicationState;

    use crate::object::read::replication_status;

    #[test]
    fn replication_states_as_clients_know_them() {
        let sent = |rows, dead_letters| ReplicationState::Sent { rows, dead_letters, has_arrived: true };
        let states =
            [ReplicationState::None, sent(1, 1), sent(0, 0), sent(0, 1), ReplicationState::Replica { arrived_ms: 1 }];
        let expected = [None, Some("PENDING"), Some("COMPLETED"), Some("FAILED"), Some("REPLICA")];
        assert_eq!(states.map(replication_status), expected);
    }
}
