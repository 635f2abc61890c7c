//! A simulated client, which puts, gets, deletes and lists objects through any running node, and records the answers.
//!
//! This module decides whether an outcome is recorded as done, refused or unknown. A temporary refusal means that
//! nothing happened, and is not recorded.

mod listings;
mod renames;
mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::listings::Page;
use self::renames::Trail;
use self::settings::Settings;
use super::bodies;
use super::checker::{Action, Condition, History, Keeps, Operation, Reply, Value};
use super::invariants::durable_bytes;
use super::node::{CHUNK_BYTES, INLINE_BYTES_MAX, Up};
use super::tiers;
use super::world::{Owner, World};
use crate::client::ranges::{BucketRef, InRange};
use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{NodeId, OwnerKey, UploadId, VersionId};
use crate::metadata::bucket::BucketRecord;
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::notification::EventKind;
use crate::metadata::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{self, Content, ETag, ObjectHeaders, ObjectRecord, VersionKind};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::upload::{self, CompleteUpload, NewPart, PartReference};
use crate::metadata::view::MetadataView;
use crate::testing::put_object;

/// There are few keys, so that clients access the same ones.
const KEYS: u64 = 2;
/// How long a client keeps using a node, whatever the node answers. This exposes wrong answers of a former leader that
/// does not know its successor.
const STAY_MS: std::ops::Range<u64> = 500..6000;
/// The part of a mark that compression leaves as it is. A match may happen to include the first or last bytes of a mark.
const MARK_CORE: std::ops::Range<usize> = 4..12;

/// An ETag: MD5, and the number of parts.
type Tag = ([u8; 16], Option<u32>);

/// The condition of a write, for the history and for the command.
type Conditions = (Condition, WriteCondition);

/// Everything that the clients saw.
pub struct Records {
    history: Mutex<History>,
    moments: AtomicU64,
    values: AtomicU64,
    /// The value for each tag, because a listing only contains the tags of objects.
    tags: Mutex<BTreeMap<Tag, Value>>,
    pages: Mutex<Vec<Page>>,
    trails: Mutex<Vec<Trail>>,
    settings: Settings,
}

impl Records {
    pub fn new() -> Arc<Self> {
        let history = Mutex::new(History::new(Keeps::Latest));
        let moments = AtomicU64::new(0);
        let values = AtomicU64::new(0);
        Arc::new(Self {
            history,
            moments,
            values,
            tags: Mutex::default(),
            pages: Mutex::default(),
            trails: Mutex::default(),
            settings: Settings::default(),
        })
    }

    pub fn history(&self) -> History {
        self.history.lock().clone()
    }

    fn moment(&self) -> u64 {
        self.moments.fetch_add(1, Ordering::Relaxed)
    }

    fn new_value(&self, in_parts: bool) -> Value {
        let value = self.values.fetch_add(1, Ordering::Relaxed) + 1;
        let tag = tag(value, in_parts);
        self.tags.lock().insert((tag.md5, tag.parts), value);
        value
    }

    fn value_of(&self, tag: &ETag) -> Value {
        *self.tags.lock().get(&(tag.md5, tag.parts)).unwrap_or_else(|| panic!("nobody wrote {tag:?}"))
    }
}

pub struct Client {
    pub number: u32,
    world: World,
    records: Arc<Records>,
    rng: StdRng,
    /// The node that the client uses, and the time until which it does so.
    contact: (NodeId, Instant),
}

/// Says whether a change that failed may have been applied nevertheless.
enum Failed {
    NotApplied,
    MaybeApplied,
}

/// The latest version of a key.
struct Latest {
    version: VersionId,
    object: ObjectRecord,
    /// The content of the object, or of its only part.
    content: Content,
}

/// Returns whether the body of a value is stored encrypted. Such a body cannot be found by searching the disks for its
/// bytes.
fn is_encrypted(value: Value) -> bool {
    value.is_multiple_of(4)
}

impl Client {
    pub fn new(seed: u64, number: u32, world: World, records: Arc<Records>) -> Self {
        let rng = StdRng::seed_from_u64(seed ^ ((u64::from(number) + 1) << 32));
        Self { number, world, records, rng, contact: (NodeId::FOUNDER, Instant::now()) }
    }

    /// Sends requests until `stop` is cancelled. A request in progress is completed.
    pub async fn run(mut self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            tokio::time::sleep(Duration::from_millis(self.rng.random_range(20..400))).await;
            let Some((node, up)) = self.pick_node() else { continue };
            let owners = self.world.owners();
            let owner = owners[self.rng.random_range(0..owners.len())];
            let key = format!("{}", self.rng.random_range(0..KEYS));
            let conditions = self.any_condition();
            let called = self.records.moment();
            let result = match self.rng.random_range(0..100) {
                0..40 => self.put(&up, owner, &key, conditions).await,
                40..48 => self.put_in_parts(&up, owner, &key, conditions).await,
                48..60 => self.delete(&up, owner, &key).await,
                60..92 => self.get(&up, owner, &key).await,
                _ => {
                    let request = self.any_listing();
                    self.list(&up, owner, request).await;
                    continue;
                }
            };
            if let Some((action, reply)) = result {
                self.world.note(|| {
                    format!("client {} via node {}: {} {action:?} → {reply:?}", self.number, node.0, name(owner, &key))
                });
                self.record(owner, &key, called, action, reply);
            }
        }
    }

    /// Returns the node that the client uses, or another one if that is down or its time is over.
    fn pick_node(&mut self) -> Option<(NodeId, Up)> {
        let up = self.world.up();
        let (node, until) = self.contact;
        if let Some(contact) = up.iter().find(|(up, _)| *up == node && Instant::now() < until) {
            return Some(contact.clone());
        }
        if up.is_empty() {
            return None;
        }
        let contact = up[self.rng.random_range(0..up.len())].clone();
        self.contact = (contact.0, Instant::now() + Duration::from_millis(self.rng.random_range(STAY_MS)));
        Some(contact)
    }

    fn record(&self, owner: Owner, key: &str, called: u64, action: Action, reply: Reply) {
        let operation = Operation { client: self.number, called, replied: self.records.moment(), action, reply };
        self.records.history.lock().operations.push((name(owner, key), operation));
    }

    fn any_condition(&mut self) -> Conditions {
        match self.rng.random_range(0..10) {
            0 | 1 => (Condition::Absent, WriteCondition::MustNotExist),
            2 | 3 => {
                let written = self.records.values.load(Ordering::Relaxed);
                // Pick one of the last values that any client wrote.
                let value = written.saturating_sub(self.rng.random_range(0..6)).max(1);
                let etags = vec![tag(value, false), tag(value, true)];
                (Condition::Is(value), WriteCondition::MustMatch(etags))
            }
            _ => (Condition::None, WriteCondition::None),
        }
    }

    /// Returns the key range to which a write is sent. Some go to the home unchecked, like a write whose name has moved.
    async fn choose_range(&mut self, up: &Up, owner: Owner, key: &str) -> Option<BucketSpace> {
        if !owner.may_divide || self.rng.random_range(0..4) == 0 {
            return Some(owner.home());
        }
        let found = while_up(up, find(&up.cluster, &self.records, owner, key)).await.ok()?;
        Some(found.space())
    }

    async fn put(&mut self, up: &Up, owner: Owner, key: &str, conditions: Conditions) -> Option<(Action, Reply)> {
        let value = self.records.new_value(false);
        let (condition, write_condition) = conditions;
        let action = Action::Put { value, condition };
        let range = self.choose_range(up, owner, key).await?;
        let stored = while_up(up, store(up, range.owner, value));
        // Nothing refers to the bytes yet, so a failure has no effect.
        let content = stored.await.ok()?;
        let put = PutObject {
            condition: write_condition,
            content,
            etag: tag(value, false),
            random: self.rng.random(),
            // The quota is never reached, but it makes the groups maintain their totals.
            quota_bytes: owner.bucket.is_spread().then_some(1 << 40),
            ..put_object(range.bucket, key)
        };
        let change = OwnerChange::PutObject { options: tiers::options_for(up, value), event: EventKind::Put, put };
        let written = written(action, commit(up, range, change).await);
        if matches!(written, Some((_, Reply::Done))) {
            self.check_durable(range.owner, value);
        }
        written
    }

    async fn put_in_parts(
        &mut self,
        up: &Up,
        owner: Owner,
        key: &str,
        conditions: Conditions,
    ) -> Option<(Action, Reply)> {
        let value = self.records.new_value(true);
        let (condition, write_condition) = conditions;
        let range = self.choose_range(up, owner, key).await?;
        let upload = UploadId(self.rng.random());
        let create = OwnerChange::CreateUpload {
            options: tiers::options_for(up, value),
            is_encrypted: false,
            initiator: None,
            bucket: range.bucket,
            upload,
            key: key.to_owned(),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            checksum: None,
            lock: ObjectLock::NONE,
        };
        let created = commit(up, range, create).await.ok()?;
        assert_eq!(created, Outcome::UploadCreated { upload });
        let stored = while_up(up, store(up, range.owner, value));
        let content = stored.await.ok()?;
        let md5 = tag(value, false).md5;
        let part = NewPart { number: 1, content, md5, checksum: None };
        let put = OwnerChange::PutPart {
            sealed_key: None,
            bucket: range.bucket,
            key: key.to_owned(),
            upload,
            part,
            quota_bytes: None,
        };
        let stored_part = commit(up, range, put).await.ok()?;
        assert_eq!(stored_part, Outcome::Done);
        self.check_durable(range.owner, value);
        let complete = CompleteUpload {
            bucket: range.bucket,
            key: key.to_owned(),
            upload,
            condition: write_condition,
            parts: vec![PartReference { number: 1, md5, checksum: None }],
            checksum: None,
            checksum_type: None,
            expected_bytes: None,
            random: self.rng.random(),
        };
        let completed = commit(up, range, OwnerChange::CompleteUpload(complete)).await;
        written(Action::Put { value, condition }, completed)
    }

    /// Checks that a body would survive a loss of power on a majority. Its reference was just acknowledged.
    fn check_durable(&self, owner: OwnerKey, value: Value) {
        let bytes = body(value).len();
        if bytes > INLINE_BYTES_MAX as usize && !is_encrypted(value) {
            let marks = [Place::Begin, Place::End].map(|place| mark(value, place));
            durable_bytes::check(&self.world, owner, bytes, &marks.each_ref().map(|mark| &mark[MARK_CORE]));
        }
    }

    async fn delete(&mut self, up: &Up, owner: Owner, key: &str) -> Option<(Action, Reply)> {
        let range = self.choose_range(up, owner, key).await?;
        let delete = DeleteObject {
            key: key.to_owned(),
            version: VersionSelector::Latest,
            condition: WriteCondition::None,
            random: self.rng.random(),
        };
        let change =
            OwnerChange::DeleteObjects { bucket: range.bucket, deletes: vec![delete], bypass_governance: false };
        let action = Action::Delete { marker: self.records.new_value(false) };
        match commit(up, range, change).await {
            Ok(Outcome::ObjectsDeleted(deleted)) if deleted.iter().all(std::result::Result::is_ok) => {
                Some((action, Reply::Done))
            }
            Ok(other) => panic!("delete: {other:?}"),
            Err(Failed::MaybeApplied) => Some((action, Reply::Unknown)),
            Err(Failed::NotApplied) => None,
        }
    }

    async fn get(&mut self, up: &Up, owner: Owner, key: &str) -> Option<(Action, Reply)> {
        match while_up(up, get(&up.cluster, &self.records, owner, key)).await {
            Ok(seen) => Some((Action::Read, seen.map_or(Reply::Absent, Reply::Holds))),
            Err(error) => {
                assert_ne!(error.kind(), ErrorKind::Corrupt, "{error}");
                None
            }
        }
    }

    /// Overwrites a key of every owner through this node. Panics if that does not succeed within `timeout`.
    pub async fn write_for_all(&mut self, up: &Up, timeout: Duration) {
        let end = Instant::now() + timeout;
        for owner in self.world.owners() {
            loop {
                let called = self.records.moment();
                let conditions = self.any_condition();
                if let Some((action, reply)) = self.put(up, owner, "0", conditions).await {
                    let is_answered = !matches!(reply, Reply::Unknown);
                    self.record(owner, "0", called, action, reply);
                    if is_answered {
                        break;
                    }
                }
                assert!(Instant::now() < end, "{} cannot be written", name(owner, "0"));
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
    }

    /// Reads every key through this node at the end of a run. Panics if that does not succeed within `timeout`.
    pub async fn read_all(&mut self, up: &Up, timeout: Duration) {
        let end = Instant::now() + timeout;
        for owner in self.world.owners() {
            for key in 0..KEYS {
                let key = key.to_string();
                let (called, (action, reply)) = loop {
                    let called = self.records.moment();
                    if let Some(seen) = self.get(up, owner, &key).await {
                        break (called, seen);
                    }
                    assert!(Instant::now() < end, "all is well, but {} cannot be read", name(owner, &key));
                    tokio::time::sleep(Duration::from_millis(500)).await;
                };
                self.record(owner, &key, called, action, reply);
            }
        }
    }
}

/// Reads a key in the range that holds it, and checks that the range has the acknowledged settings.
async fn find(cluster: &Cluster, records: &Records, owner: Owner, key: &str) -> Result<InRange<Option<Latest>>> {
    let acknowledged = records.settings.acknowledged(owner);
    let bucket = BucketRef::Name { owner: owner.owner, name: owner.bucket_name() };
    let wanted = key.to_owned();
    let query = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
        latest(view, BucketSpace::new(owner, range.id), &wanted)
    };
    let found = cluster.metadata().read_name(bucket, key.to_owned(), query).await?.expect("the bucket exists");
    records.settings.check(owner, acknowledged, &found.bucket);
    Ok(*found)
}

fn latest(view: &dyn MetadataView, range: BucketSpace, key: &str) -> Result<Option<Latest>> {
    let BucketSpace { owner, bucket } = range;
    let Some((record, _)) = object::query::version(view, owner, bucket, key, VersionSelector::Latest)? else {
        return Ok(None);
    };
    let VersionKind::Object(object) = record.kind else { return Ok(None) };
    // In the simulation, multipart objects have exactly one part.
    let content = match &object.content {
        Content::Parts { bucket, upload } => match upload::query::parts(view, owner, *bucket, *upload, 0, 1)?.pop() {
            Some(part) => part.content,
            None => return Err(Error::new(ErrorKind::Corrupt, "an object without its part")),
        },
        content => content.clone(),
    };
    Ok(Some(Latest { version: record.version, object, content }))
}

/// Returns the value of a key, and checks that the bytes belong to it.
async fn get(cluster: &Cluster, records: &Records, owner: Owner, key: &str) -> Result<Option<Value>> {
    let Some(Latest { object, content, .. }) = find(cluster, records, owner, key).await?.found else { return Ok(None) };
    let value = records.value_of(&object.etag);
    let pieces: Vec<Bytes> = cluster.data().read(&content, object.bytes, 0..object.bytes).try_collect().await?;
    assert!(pieces.concat() == body(value), "other bytes than those of value {value}");
    Ok(Some(value))
}

/// Returns `Unavailable` if the node goes down first.
async fn while_up<T>(up: &Up, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        () = up.stopped.cancelled() => Err(Error::new(ErrorKind::Unavailable, "the node went down")),
        done = work => done,
    }
}

/// Stores the body of a value. Before there are volumes, this stands for an upload through a node of release 0.1.0.
async fn store(up: &Up, owner: OwnerKey, value: Value) -> Result<NewContent> {
    let data = up.cluster.data();
    if up.cluster.metadata().level() < SystemChange::VOLUMES_LEVEL && up.cluster.placement().volumes.is_empty() {
        return data.write_like_first_release(owner, body(value)).await;
    }
    let mut writer = data.blob_writer(owner, is_encrypted(value));
    writer.push(body(value)).await?;
    writer.finish().await
}

/// Commits a change that is addressed to `range`, which need not be the range that decides it.
async fn commit(up: &Up, range: BucketSpace, change: OwnerChange) -> std::result::Result<Outcome, Failed> {
    let metadata = up.cluster.metadata();
    let committed = metadata.commit(Change::Owner { owner: range.owner, change });
    tokio::select! {
        biased;
        () = up.stopped.cancelled() => Err(Failed::MaybeApplied),
        outcome = committed => match outcome {
            // The voters of the group changed while the bytes were being written, so the bytes have to be sent again.
            Ok(Outcome::Refused(Refusal::TooFewCopies)) => Err(Failed::NotApplied),
            Ok(outcome) => Ok(outcome),
            Err(error) => Err(match error.kind() {
                ErrorKind::OutcomeUnknown => Failed::MaybeApplied,
                // `Internal` means that the node is being stopped.
                ErrorKind::Unavailable
                | ErrorKind::NotLeader
                | ErrorKind::Overloaded
                | ErrorKind::Full
                | ErrorKind::Internal => Failed::NotApplied,
                kind => panic!("{kind:?}: {error}"),
            }),
        },
    }
}

fn written(action: Action, outcome: std::result::Result<Outcome, Failed>) -> Option<(Action, Reply)> {
    let reply = match outcome {
        Ok(Outcome::ObjectWritten(_)) => Reply::Done,
        Ok(Outcome::Refused(Refusal::PreconditionFailed)) => Reply::Refused,
        Ok(Outcome::Refused(Refusal::NoSuchKey)) => Reply::Absent,
        Ok(other) => panic!("{action:?}: {other:?}"),
        Err(Failed::MaybeApplied) => Reply::Unknown,
        Err(Failed::NotApplied) => return None,
    };
    Some((action, reply))
}

fn name(owner: Owner, key: &str) -> String {
    format!("{}/{key}", owner.number)
}

/// Returns the bytes of a value. Some are part of the command, most are in one chunk, and some in two. A third of
/// each size can be compressed.
fn body(value: Value) -> Bytes {
    let bytes = match value % 8 {
        0..3 => INLINE_BYTES_MAX as usize,
        3..7 => 500,
        _ => CHUNK_BYTES as usize + 500,
    };
    let mut body =
        if value.is_multiple_of(3) { bodies::compressible(value, bytes) } else { bodies::incompressible(value, bytes) };
    let begin = mark(value, Place::Begin);
    let end = mark(value, Place::End);
    body[..begin.len()].copy_from_slice(&begin);
    body[bytes - end.len()..].copy_from_slice(&end);
    body.into()
}

#[derive(Clone, Copy)]
enum Place {
    Begin,
    End,
}

/// Returns bytes that are in no other body, and only at one place in this one.
fn mark(value: Value, place: Place) -> [u8; 16] {
    Md5::new().chain_update([place as u8]).chain_update(value.to_be_bytes()).finalize().into()
}

/// Returns a tag that identifies the value. It is not the MD5 of the bytes, which nobody checks here.
fn tag(value: Value, in_parts: bool) -> ETag {
    let mut md5 = [0; 16];
    md5[..8].copy_from_slice(&value.to_be_bytes());
    if in_parts { ETag { md5: Md5::digest(md5).into(), parts: Some(1) } } else { ETag { md5, parts: None } }
}
