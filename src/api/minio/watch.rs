//! `mc watch`: ListenBucketNotification, which streams the events of one bucket, or of all buckets, as lines of JSON.
//!
//! This module decides who may watch, and collects the events of all machines. `LiveEvents` buffers them.
//!
//! Invariant: a stream is broken off if it would skip events, or if its caller has lost the right to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode};
use onggi_admin::host_message::{HostAnswer, HostQuestion};
use onggi_admin::router::System;
use onggi_admission::{RequestSlot, WaitingSlot};
use onggi_cluster::metadata::notification::{event_names, pattern_matches_event};
use onggi_gateway::body::RequestBody;
use onggi_gateway::extension::StreamingContext;
use onggi_s3::S3Api;
use onggi_s3::api::refusal;
use onggi_s3::authorize;
use onggi_s3::dialect;
use onggi_s3::error::{ErrorCode, Result, S3Error};
use onggi_s3::event_message::build_message;
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_s3::router::{Query, Target};
use onggi_services::access::authorization::RequestSender;
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::buckets::live_events::{
    BUCKET_CREATED, BUCKET_REMOVED, BucketEvent, EventFilter, EventPage, Watch,
};
use onggi_services::{BoxError, BucketName, ObjectKey, Principal, Secret, Services};
use serde_json::json;
use tokio::time::{Instant, sleep};

/// The name of the operation in logs and metrics.
pub const OPERATION: &str = "ListenBucketNotification";
/// The interval at which the machines are polled for events.
const INTERVAL: Duration = Duration::from_millis(250);
/// How often the caller's rights are checked again. Together with the half second for which a node caches credentials,
/// a revocation takes effect within a second.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The longest interval between keep-alive messages. It is shorter than the idle timeouts of common proxies.
const PING_SECONDS_MAX: u64 = 10;
/// The keep-alive message. Clients skip a message without records.
const PING: &[u8] = b"{\"Records\":null}\n";

struct Watcher {
    services: Services,
    system: Arc<dyn System>,
    region: String,
    sender: RequestSender,
    /// The secret key that has signed the request. `None` if the request is anonymous.
    secret: Option<Secret>,
    bucket: Option<BucketName>,
    watch: Watch,
    /// The position of the next event on each machine.
    positions: BTreeMap<u64, u64>,
    has_more: bool,
    ping: Duration,
    checked_at: Instant,
    _slot: Option<WaitingSlot>,
}

/// Returns whether this is a request to watch.
pub fn is_watch_request(request: &Request<RequestBody>, s3: &S3Api) -> bool {
    let names_events = |query: &str| query.split('&').any(|pair| pair.starts_with("events="));
    request.method() == Method::GET
        && request.uri().query().is_some_and(names_events)
        && matches!(s3.target_of(request.uri(), request.headers()), Some(Target::Service | Target::Bucket { .. }))
}

pub async fn answer(request: Request<RequestBody>, node: StreamingContext<'_>) -> Reply {
    let (head, body) = request.into_parts();
    let watcher = match Watcher::begin(&head, &node).await {
        Ok(watcher) => watcher,
        Err(error) => return refusal(error, &Request::from_parts(head, body), &node.info.id),
    };
    let lines = stream::try_unfold(watcher, |mut watcher| async move {
        match watcher.next_lines().await {
            Ok(lines) => Ok(Some((lines, watcher))),
            Err(error) => {
                tracing::info!(why = %error.message, "a watch of events has ended");
                Err(BoxError::from(error.message.into_owned()))
            }
        }
    });
    // A keep-alive is sent at once, because proxies forward the headers only with the first bytes.
    let pieces = stream::iter([Ok(Bytes::from_static(PING))]).chain(lines).boxed();
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Stream { pieces, bytes_left: None });
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply
}

impl Watcher {
    async fn begin(head: &Parts, node: &StreamingContext<'_>) -> Result<Self> {
        let query = Query::parse(head.uri.query().unwrap_or(""))?;
        let target = node.s3.target_of(&head.uri, &head.headers).ok_or(ErrorCode::InvalidURI)?;
        let (sender, secret) = node.s3.authenticate_signer(head, &target, &query, node.info).await?;
        let bucket = target.bucket().ok().cloned();
        // Only the policy of a bucket can let everybody watch.
        if secret.is_none() && (bucket.is_none() || !node.services.dialect().has_minio_rights()) {
            return Err(ErrorCode::AccessDenied.into());
        }
        let admitted = authorize_watch(node.services, sender.clone(), bucket.as_ref()).await?;
        let user = sender.principal.as_ref().map_or(admitted.user, |principal| principal.user);
        if let Some(bucket) = &bucket {
            node.services.notifications.require_events(&admitted, bucket).await?;
        }
        let filter = EventFilter {
            owner: admitted.user.0,
            bucket: bucket.as_ref().map(ToString::to_string),
            ..filter(&query, node.services.dialect().is_minio())?
        };
        let ping = query.get("ping").and_then(|seconds| seconds.parse::<u64>().ok()).unwrap_or(PING_SECONDS_MAX);
        let slot = head.extensions.get::<RequestSlot>().map(|slot| slot.wait(user)).transpose();
        let mut watcher = Self {
            services: node.services.clone(),
            system: node.system.clone(),
            region: node.s3.region().to_owned(),
            sender,
            secret,
            bucket,
            watch: Watch { id: rand::random(), filter },
            positions: BTreeMap::new(),
            has_more: false,
            ping: Duration::from_secs(ping.clamp(1, PING_SECONDS_MAX)),
            checked_at: Instant::now(),
            _slot: slot.map_err(|_| S3Error::with_message(ErrorCode::SlowDown, "Too many requests wait for events"))?,
        };
        watcher.collect(true).await?;
        Ok(watcher)
    }

    /// Waits for events and returns them as lines, or returns a keep-alive when one is due.
    async fn next_lines(&mut self) -> Result<Bytes> {
        let ping_at = Instant::now() + self.ping;
        while Instant::now() < ping_at {
            if !self.has_more {
                sleep(INTERVAL).await;
            }
            let mut events = self.collect(false).await?;
            if self.checked_at.elapsed() >= CHECK_INTERVAL {
                self.check().await?;
            }
            if self.bucket.is_none() {
                self.remove_denied(&mut events).await?;
            }
            if !events.is_empty() {
                return Ok(lines(&events, &self.region, self.services.notifications.has_minio_events()));
            }
        }
        Ok(Bytes::from_static(PING))
    }

    /// Returns the new events of all machines. A machine that does not answer keeps its events for a while.
    async fn collect(&mut self, is_first: bool) -> Result<Vec<BucketEvent>> {
        let positions = self.positions.iter().map(|(host, position)| (*host, *position)).collect();
        let reports = self.system.ask_hosts(HostQuestion::Events(Box::new(self.watch.clone()), positions)).await;
        let mut all = Vec::new();
        self.has_more = false;
        for report in reports {
            match report.answer {
                Some(HostAnswer::Events(EventPage::Events { events, next, has_more })) => {
                    if self.positions.insert(report.host, next).is_none() && !is_first {
                        return Err(unavailable("A machine has joined, whose first events may be missing"));
                    }
                    self.has_more |= has_more;
                    all.extend(events);
                }
                Some(_) if is_first => return Err(unavailable("Too many requests wait for events")),
                Some(_) => return Err(unavailable("The client fell behind, or a machine has restarted")),
                None if is_first && report.is_up => {
                    return Err(unavailable("A machine does not answer, or has an older release"));
                }
                None => {}
            }
        }
        all.sort_by_key(|event| event.time_ms);
        Ok(all)
    }

    /// Fails if the node is stopping or not ready, or if the request would now be refused.
    async fn check(&mut self) -> Result<()> {
        if let Some(problem) = self.system.problems().into_iter().next() {
            return Err(S3Error::with_message(ErrorCode::ServiceUnavailable, problem));
        }
        let identity = &self.services.identity;
        if let Some(secret) = &self.secret {
            let previous = self.sender.principal.take().ok_or(ErrorCode::AccessDenied)?;
            let current = match previous.limits.as_ref().and_then(|limits| limits.session_token.as_ref()) {
                Some(token) => identity.session_credentials(&previous.access_key, token.expose()).await?,
                None => identity.credentials(&previous.access_key).await?,
            };
            if current.secret != *secret || current.principal.user != previous.user {
                return Err(ErrorCode::AccessDenied.into());
            }
            self.sender.principal = Some(current.principal);
        }
        authorize_watch(&self.services, self.sender.clone(), self.bucket.as_ref()).await?;
        self.checked_at = Instant::now();
        Ok(())
    }

    /// Removes the events of buckets that deny the caller, because a Deny for one bucket also applies to a watch of all
    /// buckets.
    async fn remove_denied(&self, events: &mut Vec<BucketEvent>) -> Result<()> {
        let buckets: BTreeSet<String> = events.iter().map(|event| event.bucket.clone()).collect();
        let access = Access::new(Action::ListenBucketNotification, AccessTarget::BUCKET);
        for bucket in buckets {
            let admission =
                self.services.policies.admit(self.sender.clone(), &BucketName::parse(&bucket)?, None).await?;
            if authorize::refuse_denied(admission.restricted.as_ref(), &access).is_err() {
                events.retain(|event| event.bucket != bucket);
            }
        }
        Ok(())
    }
}

/// Returns the principal in whose name the watch runs, which is the owner of the watched buckets.
async fn authorize_watch(services: &Services, sender: RequestSender, bucket: Option<&BucketName>) -> Result<Principal> {
    let (admission, action) = match bucket {
        Some(bucket) => (services.policies.admit(sender, bucket, None).await?, Action::ListenBucketNotification),
        None => (sender.admit_as_self("")?, Action::ListenNotification),
    };
    authorize::require(admission.restricted.as_ref(), &Access::new(action, AccessTarget::BUCKET))?;
    Ok(admission.principal)
}

fn unavailable(reason: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::ServiceUnavailable, reason)
}

/// Parses the event filter from the query. The result has no owner and no bucket yet.
fn filter(query: &Query, is_minio: bool) -> Result<EventFilter> {
    // The events of lifecycle rules and restores cannot be watched, because background jobs cause them.
    let is_of_job = |name: &str| name.starts_with("s3:Lifecycle") || name.starts_with("s3:ObjectRestore:");
    let object_events = event_names().filter(|name| !is_of_job(name));
    let known: Vec<&str> = object_events.chain([BUCKET_CREATED, BUCKET_REMOVED]).collect();
    let mut events = BTreeSet::new();
    for (_, pattern) in query.iter().filter(|(name, _)| *name == "events") {
        let is_known = known.iter().any(|name| pattern_matches_event(pattern, name))
            || (is_minio
                && (dialect::notification::is_minio_event(pattern) || pattern.starts_with("s3:ObjectRestore:")));
        if !is_known {
            return Err(S3Error::not_implemented(&format!("Watching the event {pattern}")));
        }
        events.insert(pattern.to_owned());
    }
    let affix = |name: &'static str| match query.get(name).unwrap_or("") {
        text if text.len() > ObjectKey::BYTES_MAX => Err(S3Error::invalid_request(format!("The {name} is too long"))),
        text => Ok(text.to_owned()),
    };
    let events = events.into_iter().collect();
    Ok(EventFilter { events, prefix: affix("prefix")?, suffix: affix("suffix")?, ..EventFilter::default() })
}

/// Formats events as lines of JSON. Unlike in a message for a notification target, the event's name begins with `s3:`,
/// and the key is not encoded.
fn lines(events: &[BucketEvent], region: &str, has_minio_form: bool) -> Bytes {
    let line = |event: &BucketEvent| {
        if has_minio_form {
            return format!("{}\n", json!({"Records": [dialect::events::record(event, event.time_ms << 16, region)]}));
        }
        let mut record = build_message(event, "Config", event.time_ms << 16, region)["Records"][0].take();
        record["eventName"] = json!(event.name);
        record["s3"]["object"]["key"] = json!(event.key);
        format!("{}\n", json!({"Records": [record]}))
    };
    events.iter().map(line).collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use onggi_s3::error::ErrorCode;
    use onggi_s3::router::Query;

    use super::filter;

    #[test]
    fn events_that_would_never_come_are_refused() {
        let asked = |query: &str| filter(&Query::parse(query).unwrap(), false).map(|filter| filter.events.len());
        assert_eq!(asked("events=s3:ObjectAccessed:*&events=s3:BucketCreated:*&prefix=&suffix=").unwrap(), 2);
        for events in ["s3:LifecycleExpiration:*", "s3:Replication:*", ""] {
            assert_eq!(asked(&format!("events={events}")).unwrap_err().code, ErrorCode::NotImplemented);
        }
        assert!(filter(&Query::parse("events=s3:Replication:*").unwrap(), true).is_ok(), "MinIO accepts it");
    }
}
