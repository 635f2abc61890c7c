//! The client that renames and copies objects between key ranges, and lists their bucket during each rename.
//!
//! It uses no key twice, and nobody else writes its keys. A rename therefore enters the history as a write of its target
//! and a delete of its source, and `listings` checks that the two are atomic. After an unknown outcome, the object is
//! left alone, so that every later page must show it under exactly one name.

use std::time::Duration;

use onggi_models::checker::{Action, Condition, Reply, Value};
use rand::RngExt as _;
use tokio_util::sync::CancellationToken;

use super::{Client, Failed, commit, find, name, while_up};
use crate::id::VersionId;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::command::{CopyObject, WriteCondition};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::simulation::key_ranges::{self, COPIED_BETWEEN_GROUPS, RENAMED_BETWEEN_GROUPS};
use crate::simulation::node::Up;
use crate::simulation::world::Owner;

pub(super) const FOLDERS: [&str; 3] = ["a/", "b/", "c/"];
/// With fewer objects in use, the client writes a new one. With the most, it makes no copy.
const OBJECTS_MIN: usize = 6;
const OBJECTS_MAX: usize = 9;
const RENAMES_MAX: usize = 3;
/// A listing begins up to this long after its rename, which is about what a rename between two groups takes.
const LISTING_DELAY_MS_MAX: u64 = 80;

/// The life of one object.
#[derive(Debug)]
pub(super) struct Trail {
    pub(super) owner: Owner,
    value: Value,
    /// Its first key, and the target of each rename that was or may have been applied.
    pub(super) keys: Vec<String>,
    /// The moment at which its first write was acknowledged.
    pub(super) written_at: u64,
    /// The moment from which it may have been deleted.
    pub(super) deleted_from: Option<u64>,
    /// Whether it is deleted, or its key is not known.
    has_ended: bool,
}

/// The two ends of a rename or a copy.
struct Ends {
    source_key: String,
    source: BucketSpace,
    source_version: VersionId,
    target_key: String,
    target: BucketSpace,
}

impl Client {
    /// Sends requests until `stop` is cancelled. A request in progress is completed.
    pub async fn rename_and_copy(mut self, stop: CancellationToken) {
        let mut trails: Vec<Trail> = Vec::new();
        while key_ranges::pause(&self.world, 50..400, &stop).await {
            let Some((_, up)) = self.pick_node().filter(|(_, up)| key_ranges::supports_ranges(up)) else { continue };
            if self.rng.random_range(0..10) == 0 {
                self.change_setting(&up, self.world.any_divided_owner()).await;
                continue;
            }
            if trails.len() < OBJECTS_MIN {
                let written = self.write_new(&up).await;
                trails.extend(written);
                continue;
            }
            let mut trail = trails.swap_remove(self.rng.random_range(0..trails.len()));
            match self.rng.random_range(0..6) {
                0 if trails.len() + 1 < OBJECTS_MAX => {
                    let copy = self.copy(&up, &trail).await;
                    trails.extend(copy);
                }
                2.. if trail.keys.len() <= RENAMES_MAX => self.rename(&up, &mut trail).await,
                _ => self.end_trail(&up, &mut trail).await,
            }
            if trail.has_ended {
                self.records.trails.lock().push(trail);
            } else {
                trails.push(trail);
            }
        }
        self.records.trails.lock().extend(trails);
    }

    fn unused_key(&mut self) -> String {
        let folder = FOLDERS[self.rng.random_range(0..FOLDERS.len())];
        let place: u8 = self.rng.random_range(0..10);
        format!("{folder}{place}-{}", self.records.moment())
    }

    fn note_and_record(&self, owner: Owner, key: &str, called: u64, action: Action, reply: Reply) {
        self.world.note(|| format!("client {}: {} {action:?} → {reply:?}", self.number, name(owner, key)));
        self.record(owner, key, called, action, reply);
    }

    /// Records the first write of an object, and returns its trail if the write was acknowledged.
    fn begin_trail(&self, owner: Owner, key: String, called: u64, value: Value, reply: Reply) -> Option<Trail> {
        assert!(matches!(reply, Reply::Done | Reply::Unknown), "nobody has written {}: {reply:?}", name(owner, &key));
        let is_written = reply == Reply::Done;
        self.note_and_record(owner, &key, called, first_write(value), reply);
        let written_at = self.records.moment();
        is_written.then(|| Trail { owner, value, keys: vec![key], written_at, deleted_from: None, has_ended: false })
    }

    async fn write_new(&mut self, up: &Up) -> Option<Trail> {
        let owner = self.world.any_divided_owner();
        let key = self.unused_key();
        let conditions = (Condition::Absent, WriteCondition::MustNotExist);
        let called = self.records.moment();
        let (action, reply) = if self.rng.random_range(0..4) == 0 {
            self.put_in_parts(up, owner, &key, conditions).await?
        } else {
            self.put(up, owner, &key, conditions).await?
        };
        let Action::Put { value, .. } = action else { unreachable!("a put is recorded as one") };
        self.begin_trail(owner, key, called, value, reply)
    }

    async fn end_trail(&mut self, up: &Up, trail: &mut Trail) {
        let key = trail.key();
        let called = self.records.moment();
        let Some((action, reply)) = self.delete(up, trail.owner, &key).await else { return };
        self.note_and_record(trail.owner, &key, called, action, reply);
        trail.deleted_from = Some(called);
        trail.has_ended = true;
    }

    /// Chooses a target for the object, and finds the ranges of both keys.
    async fn find_ends(&mut self, up: &Up, trail: &Trail) -> Option<Ends> {
        let source_key = trail.key();
        let target_key = self.unused_key();
        let source = while_up(up, find(&up.cluster, &self.records, trail.owner, &source_key)).await.ok()?;
        let target = while_up(up, find(&up.cluster, &self.records, trail.owner, &target_key)).await.ok()?;
        let Some(latest) = &source.found else { panic!("{trail:?} is not in {:?}", source.bucket) };
        assert_eq!(self.records.value_of(&latest.object.etag), trail.value, "{trail:?}");
        let source_version = latest.version;
        Some(Ends { source_key, source: source.space(), source_version, target_key, target: target.space() })
    }

    async fn rename(&mut self, up: &Up, trail: &mut Trail) {
        let Some(ends) = self.find_ends(up, trail).await else { return };
        let owner = trail.owner;
        let value = trail.value;
        let random: u64 = self.rng.random();
        let change = OwnerChange::RenameObject {
            token: random.is_multiple_of(2).then(|| random.to_string()),
            bucket: ends.target.bucket,
            source: ends.source_key.clone(),
            target: ends.target_key.clone(),
            source_condition: WriteCondition::MustExist,
            target_condition: WriteCondition::MustNotExist,
            random,
        };
        let request = self.any_listing();
        let reader = self.world.any_node().unwrap_or_else(|| up.clone());
        let delay = Duration::from_millis(self.rng.random_range(0..LISTING_DELAY_MS_MAX));
        let listing = async {
            tokio::time::sleep(delay).await;
            self.list(&reader, owner, request).await;
        };
        let renaming = async {
            let called = self.records.moment();
            let reply = reply_to(commit(up, ends.target, change).await)?;
            let delete = Action::Delete { marker: self.records.new_value(false) };
            self.note_and_record(owner, &ends.source_key, called, delete, reply.clone());
            self.note_and_record(owner, &ends.target_key, called, first_write(value), reply.clone());
            Some(reply)
        };
        let (reply, ()) = futures::future::join(renaming, listing).await;
        let Some(reply) = reply else { return };
        if reply == Reply::Done && key_ranges::are_in_two_groups(up, ends.source, ends.target) {
            self.world.note(|| RENAMED_BETWEEN_GROUPS.to_owned());
        }
        trail.keys.push(ends.target_key);
        trail.has_ended = reply == Reply::Unknown;
    }

    /// Returns the trail of the copy.
    async fn copy(&mut self, up: &Up, trail: &Trail) -> Option<Trail> {
        let ends = self.find_ends(up, trail).await?;
        let copy = CopyObject {
            source_bucket: ends.source.bucket,
            source_key: ends.source_key,
            source_version: ends.source_version,
            bucket: ends.target.bucket,
            key: ends.target_key.clone(),
            condition: WriteCondition::MustNotExist,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: self.rng.random(),
            quota_bytes: None,
        };
        let called = self.records.moment();
        let reply = match commit(up, ends.target, OwnerChange::copy_object(copy)).await {
            // The source has moved to another range since it was found.
            Ok(Outcome::Refused(Refusal::CopySourceGone)) => return None,
            outcome => reply_to(outcome)?,
        };
        if reply == Reply::Done && key_ranges::are_in_two_groups(up, ends.source, ends.target) {
            self.world.note(|| COPIED_BETWEEN_GROUPS.to_owned());
        }
        self.begin_trail(trail.owner, ends.target_key, called, trail.value, reply)
    }
}

impl Trail {
    fn key(&self) -> String {
        self.keys.last().expect("has a first key").clone()
    }
}

fn first_write(value: Value) -> Action {
    Action::Put { value, condition: Condition::Absent }
}

/// Returns the reply to a rename or a copy, or `None` if it has certainly not happened. Its conditions always hold.
fn reply_to(outcome: Result<Outcome, Failed>) -> Option<Reply> {
    match outcome {
        Ok(Outcome::ObjectWritten(_)) => Some(Reply::Done),
        Ok(other) => panic!("the source exists and the target does not, but the outcome is {other:?}"),
        Err(Failed::MaybeApplied) => Some(Reply::Unknown),
        Err(Failed::NotApplied) => None,
    }
}
