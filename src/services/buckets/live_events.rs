//! Live events report to watchers what has just happened to buckets through this machine (docs/s3/notifications.md).
//! This module keeps the buffer of events. Its callers decide who may watch, and collect the pages of all machines.
//!
//! Invariants: while nobody watches, a request costs one atomic load. A watcher gets either all of its events or
//! `Missed`.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::notification::{EventKind, EventRequest, pattern_matches_event};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{ObjectHeaders, Pairs};
use onggi_cluster::metadata::outcome::{ObjectDeleted, ObjectWritten};
use onggi_formats::http::etag;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::access::principal::Principal;
use crate::fresh;
use crate::objects::bucket_view;
use crate::objects::found::FoundObject;

/// The names of the events that have no object key. Amazon S3 has no such events.
pub const BUCKET_CREATED: &str = "s3:BucketCreated:*";
pub const BUCKET_REMOVED: &str = "s3:BucketRemoved:*";

/// A watcher that has not polled for this long is dropped.
const LEASE: Duration = Duration::from_secs(10);
/// The most watchers, which bounds the cost of an event. Further watchers get `Missed`.
const WATCHERS_MAX: usize = 1024;
const BUFFER_BYTES_MAX: usize = 8 << 20;
/// The approximate memory that an event takes, besides its key, its headers and the name of its client.
const EVENT_BYTES: usize = 480;
const PAGE_EVENTS: usize = 500;

/// An event, with its fields as they appear in the notification message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketEvent {
    /// Like `s3:ObjectCreated:Put`.
    pub name: String,
    pub time_ms: u64,
    pub owner: u64,
    pub bucket: String,
    pub key: String,
    /// `None`: the null version.
    pub version: Option<String>,
    pub bytes: Option<u64>,
    pub etag: Option<String>,
    /// This field and the next four describe the request. They are empty if it is unknown, as in the events of older
    /// releases.
    #[serde(default)]
    pub principal_id: String,
    #[serde(default)]
    pub source_ip: String,
    #[serde(default)]
    pub request_id: String,
    #[serde(default)]
    pub user_agent: String,
    #[serde(default)]
    pub endpoint: String,
    /// The stored headers of the object, with names in lower case.
    #[serde(default)]
    pub headers: Pairs,
    /// The storage class after a transition or a step of a restore.
    #[serde(default)]
    pub storage_class: Option<String>,
    /// When the restored copy expires.
    #[serde(default)]
    pub restore_expires_ms: Option<u64>,
}

/// An object whose change somebody may be watching.
pub(crate) struct WatchedObject {
    key: String,
    headers: Pairs,
}

impl WatchedObject {
    pub(crate) fn with_headers(self, headers: &ObjectHeaders) -> Self {
        Self { headers: header_pairs(headers), ..self }
    }
}

/// Returns the value of `BucketEvent::headers`.
pub fn header_pairs(headers: &ObjectHeaders) -> Pairs {
    let standard = [
        ("content-type", &headers.content_type),
        ("content-encoding", &headers.content_encoding),
        ("content-language", &headers.content_language),
        ("content-disposition", &headers.content_disposition),
        ("cache-control", &headers.cache_control),
        ("expires", &headers.expires),
    ];
    let standard = standard.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?)));
    let own = headers.user_metadata.iter().map(|(name, value)| (format!("x-amz-meta-{name}"), value.clone()));
    standard.chain(own).collect()
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct EventFilter {
    pub owner: u64,
    /// `None`: all buckets of the owner.
    pub bucket: Option<String>,
    /// Names of events, or of their families.
    pub events: Vec<String>,
    pub prefix: String,
    pub suffix: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Watch {
    /// The watcher's id, chosen at random.
    pub id: u64,
    pub filter: EventFilter,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventPage {
    Events {
        events: Vec<BucketEvent>,
        next: u64,
        has_more: bool,
    },
    /// The watcher fell behind, or is not known here.
    Missed,
}

/// The buffer of live events. Each process has one.
#[derive(Default)]
pub struct LiveEvents {
    is_watched: AtomicBool,
    buffer: Mutex<Buffer>,
}

#[derive(Default)]
struct Buffer {
    /// Each watcher's filter and the end of its lease, by watcher id.
    watchers: HashMap<u64, (EventFilter, Instant)>,
    events: VecDeque<BucketEvent>,
    /// The position of the first of `events`.
    first_position: u64,
    bytes: usize,
}

impl BucketEvent {
    /// Creates an event. `owner` is the owner of the bucket, in whose name the request runs.
    fn new(name: &str, owner: &Principal, bucket: &str, key: &str) -> Self {
        Self {
            name: name.to_owned(),
            time_ms: fresh::unix_ms(),
            owner: owner.user.0,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            ..Self::caused_by(owner.request.as_deref())
        }
    }

    /// Returns an event of which only the request is known.
    pub fn caused_by(request: Option<&EventRequest>) -> Self {
        let EventRequest { principal_id, source_ip, request_id, user_agent, endpoint } =
            request.cloned().unwrap_or_default();
        Self { principal_id, source_ip, request_id, user_agent, endpoint, ..Self::default() }
    }

    fn memory_bytes(&self) -> usize {
        let header_bytes: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        EVENT_BYTES + self.key.len() + self.user_agent.len() + header_bytes
    }

    pub(crate) fn for_read(name: &str, owner: &Principal, found: &FoundObject) -> Self {
        Self {
            version: (!found.is_null).then(|| found.id_text()),
            bytes: Some(found.object.bytes),
            etag: Some(etag::bare(&found.object.etag)),
            headers: header_pairs(&found.object.headers),
            ..Self::new(name, owner, &found.bucket.name, found.key.as_str())
        }
    }
}

impl EventFilter {
    fn matches(&self, event: &BucketEvent) -> bool {
        self.owner == event.owner
            && self.bucket.as_ref().is_none_or(|bucket| *bucket == event.bucket)
            && event.key.starts_with(&self.prefix)
            && event.key.ends_with(&self.suffix)
            && self.events.iter().any(|pattern| pattern_matches_event(pattern, &event.name))
    }
}

impl LiveEvents {
    /// Returns the events from the position `from` on. If `from` is `None`, starts a new watch.
    pub fn page(&self, watch: &Watch, from: Option<u64>) -> EventPage {
        let mut buffer = self.buffer.lock();
        let has_missed = match from {
            Some(from) => from < buffer.first_position || !buffer.watchers.contains_key(&watch.id),
            None => {
                buffer.drop_idle_watchers();
                buffer.watchers.len() >= WATCHERS_MAX
            }
        };
        if has_missed {
            return EventPage::Missed;
        }
        buffer.watchers.insert(watch.id, (watch.filter.clone(), Instant::now() + LEASE));
        self.is_watched.store(true, Ordering::SeqCst);

        let end = buffer.first_position + buffer.events.len() as u64;
        let mut events = Vec::new();
        let mut next = from.map_or(end, |from| from.min(end));
        for event in buffer.events.range((next - buffer.first_position) as usize..) {
            if events.len() == PAGE_EVENTS {
                break;
            }
            next += 1;
            if watch.filter.matches(event) {
                events.push(event.clone());
            }
        }
        EventPage::Events { events, next, has_more: next < end }
    }

    /// Returns a copy of the key if somebody may want its event. Drives have their own feed.
    pub(crate) fn key_if_watched(&self, bucket: &BucketRecord, key: &str) -> Option<WatchedObject> {
        (self.is_watched() && !bucket_view::is_drive(bucket))
            .then(|| WatchedObject { key: key.to_owned(), headers: Pairs::new() })
    }

    /// Records that an object was written. `watched` comes from `key_if_watched`, as in `record_delete`.
    pub(crate) fn record_write(
        &self,
        kind: EventKind,
        (owner, bucket): (&Principal, &BucketRecord),
        watched: Option<WatchedObject>,
        written: &ObjectWritten,
    ) {
        let Some(WatchedObject { key, headers }) = watched else { return };
        self.add(BucketEvent {
            headers,
            version: (!written.is_null).then(|| written.version.to_string()),
            bytes: Some(written.bytes),
            etag: Some(etag::bare(&written.etag)),
            ..BucketEvent::new(kind.name(), owner, &bucket.name, &key)
        });
    }

    /// Records that an object was deleted. `selector` is the version that the delete request selected.
    pub(crate) fn record_delete(
        &self,
        (owner, bucket): (&Principal, &BucketRecord),
        watched: Option<WatchedObject>,
        deleted: &ObjectDeleted,
        selector: VersionSelector,
    ) {
        let Some(WatchedObject { key, .. }) = watched else { return };
        let is_marker = selector == VersionSelector::Latest && deleted.delete_marker;
        let kind = if is_marker { EventKind::DeleteMarkerCreated } else { EventKind::Delete };
        let version = if deleted.is_null { None } else { deleted.id_text(selector) };
        self.add(BucketEvent { version, ..BucketEvent::new(kind.name(), owner, &bucket.name, &key) });
    }

    pub(crate) fn record_read(&self, name: &str, owner: &Principal, found: &FoundObject) {
        if self.is_watched() && !bucket_view::is_drive(&found.bucket) {
            self.add(BucketEvent::for_read(name, owner, found));
        }
    }

    /// Records that a bucket was created or removed. `name` is `BUCKET_CREATED` or `BUCKET_REMOVED`.
    pub fn bucket_changed(&self, name: &str, owner: &Principal, bucket: &str) {
        if self.is_watched() {
            self.add(BucketEvent::new(name, owner, bucket, ""));
        }
    }

    fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::SeqCst)
    }

    fn add(&self, event: BucketEvent) {
        let mut buffer = self.buffer.lock();
        buffer.drop_idle_watchers();
        if buffer.watchers.is_empty() {
            *buffer = Buffer::default();
            self.is_watched.store(false, Ordering::SeqCst);
        } else if buffer.watchers.values().any(|(filter, _)| filter.matches(&event)) {
            buffer.push(event);
        }
    }
}

impl Buffer {
    fn drop_idle_watchers(&mut self) {
        let now = Instant::now();
        self.watchers.retain(|_, (_, end)| *end > now);
    }

    fn push(&mut self, event: BucketEvent) {
        self.bytes += event.memory_bytes();
        self.events.push_back(event);
        while self.bytes > BUFFER_BYTES_MAX
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
            self.first_position += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch(id: u64) -> Watch {
        let bucket = Some("jars".to_owned());
        let events = vec!["s3:ObjectCreated:*".to_owned()];
        Watch { id, filter: EventFilter { owner: 1, bucket, events, prefix: "in/".into(), suffix: ".jpg".into() } }
    }

    fn put(owner: u64, bucket: &str, key: &str) -> BucketEvent {
        let name = EventKind::Put.name().to_owned();
        BucketEvent { name, owner, bucket: bucket.to_owned(), key: key.to_owned(), ..BucketEvent::default() }
    }

    #[test]
    fn a_watcher_gets_matching_events_and_none_of_other_owners() {
        let live = LiveEvents::default();
        let wanted = put(1, "jars", "in/a.jpg");
        live.page(&watch(1), None);
        live.add(BucketEvent { name: EventKind::Delete.name().to_owned(), ..wanted.clone() });
        for (owner, bucket, key) in
            [(2, "jars", "in/a.jpg"), (1, "pots", "in/a.jpg"), (1, "jars", "a.jpg"), (1, "jars", "in/a")]
        {
            live.add(put(owner, bucket, key));
        }
        live.add(wanted.clone());
        assert_eq!(live.page(&watch(1), Some(0)), EventPage::Events { events: vec![wanted], next: 1, has_more: false });
    }

    #[test]
    fn a_watcher_that_falls_behind_is_notified() {
        let live = LiveEvents::default();
        live.page(&watch(1), None);
        (0..BUFFER_BYTES_MAX / EVENT_BYTES).for_each(|_| live.add(put(1, "jars", "in/a.jpg")));
        assert_eq!(live.page(&watch(1), Some(0)), EventPage::Missed);
        assert!(live.buffer.lock().bytes <= BUFFER_BYTES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_kept_after_the_last_watcher() {
        let live = LiveEvents::default();
        live.page(&watch(1), None);
        tokio::time::sleep(LEASE).await;
        live.add(put(1, "jars", "in/a.jpg"));
        assert!(!live.is_watched());
        live.page(&watch(2), None);
        assert_eq!(live.page(&watch(1), Some(0)), EventPage::Missed);
    }
}
