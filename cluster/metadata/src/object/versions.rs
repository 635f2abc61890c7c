//! How a write, a delete and the removal of a version change the versions of a key. It follows the rules of Amazon S3
//! for buckets that never had versioning, have it enabled, or have it suspended.
//! Invariant: `object` holds the latest version unless that is a delete marker, and `version` holds all others. A row
//! in `null_version` says that the null version is in `version`, and under which id.

use std::cmp::Ordering;

use onggi_types::format::Level;

use crate::apply::Decision;
use crate::bucket::Versioning;
use crate::bucket::draft::{BucketDraft, signed};
use crate::error::{Error, ErrorKind, Result};
use crate::id::VersionId;
use crate::lifecycle::VersionPosition;
use crate::notification::EventKind;
use crate::object::command::VersionSelector;
use crate::object::lock::{self, ObjectLock};
use crate::object::{ETag, ObjectRecord, VersionKind, VersionOptions, VersionRecord, query, references};
use crate::outcome::{ObjectDeleted, ObjectWritten, Refusal};
use crate::replication::Replication;

/// The lock and the options of a new version.
pub(crate) struct NewVersionAttributes {
    /// See `new_lock`.
    pub(crate) lock: ObjectLock,
    pub(crate) options: VersionOptions,
}

impl BucketDraft<'_, '_> {
    /// Returns the latest version, unless it is a delete marker.
    pub(crate) fn object(&self, key: &str) -> Result<Option<VersionRecord>> {
        self.draft.get(&self.space.object(key))
    }

    /// Returns the ETag that conditions are checked against.
    pub(crate) fn current_etag(&self, key: &str) -> Result<Option<ETag>> {
        Ok(match self.object(key)? {
            Some(VersionRecord { kind: VersionKind::Object(object), .. }) => Some(object.etag),
            _ => None,
        })
    }

    /// Makes `object` the latest version. Its bytes must already have their reference. `event` is the notification
    /// event to queue.
    pub(crate) fn write(
        &mut self,
        event: EventKind,
        key: &str,
        object: ObjectRecord,
        mut attributes: NewVersionAttributes,
        random: u64,
    ) -> Decision<ObjectWritten> {
        let is_versioned = self.record.versioning != Versioning::Never;
        if let Some(origin) = attributes.options.origin.take() {
            attributes.lock = ObjectLock::NONE;
            let record = self.import(key, VersionKind::Object(object), attributes, origin)??;
            return Ok(written(&record, is_versioned)?);
        }
        let is_null = self.record.versioning != Versioning::Enabled || self.record.excludes(key);
        let tiering = self.new_tiering()?;
        self.demote_latest(key, is_null)?;
        let mut record = VersionRecord {
            version: self.draft.next_version(random),
            is_null,
            modified_ms: self.draft.time_ms,
            kind: VersionKind::Object(object),
            replication: Replication::default(),
            lock: attributes.lock,
            options: attributes.options,
            tiering,
        };
        self.enqueue_new_version(key, &mut record)?;
        self.queue_if_tiered(key, &mut record);
        self.transition_at_once(key, &mut record, VersionPosition::Latest { is_alone: false })?;
        self.count(&record, 1);
        self.change.objects += 1;
        self.put_version(self.space.object(key), &record)?;
        self.enqueue_for_mirrors(key)?;
        self.queue_event(event, key, Some(&record))?;
        Ok(written(&record, is_versioned)?)
    }

    /// Handles a delete that names no version. It removes the object or, with versioning, adds a delete marker.
    pub(crate) fn delete_latest(&mut self, key: &str, random: u64) -> Result<ObjectDeleted> {
        let is_null = self.record.versioning != Versioning::Enabled || self.record.excludes(key);
        let objects_before = self.change.objects;
        let may_be_at_source = self.has_object_at_source(key)?;
        let removed = self.mirrored_version(key)?;
        self.demote_latest(key, is_null)?;
        if self.record.versioning == Versioning::Never {
            self.mark_deleted_at_source(key);
            if self.change.objects < objects_before || may_be_at_source {
                self.enqueue_removal_for_mirrors(key, removed)?;
                self.queue_delete_event(false, key, None)?;
            } else {
                self.queue_no_op_event(key)?;
            }
            return Ok(ObjectDeleted { version: None, is_null: false, delete_marker: false });
        }
        let mut marker = VersionRecord {
            version: self.draft.next_version(random),
            is_null,
            modified_ms: self.draft.time_ms,
            kind: VersionKind::DeleteMarker,
            replication: Replication::default(),
            lock: ObjectLock::NONE,
            options: VersionOptions::default(),
            tiering: None,
        };
        self.enqueue_new_version(key, &mut marker)?;
        self.count(&marker, 1);
        self.put_other(key, &marker)?;
        self.enqueue_removal_for_mirrors(key, removed)?;
        self.queue_delete_event(true, key, Some(&marker))?;
        Ok(ObjectDeleted { version: Some(marker.version), is_null, delete_marker: true })
    }

    /// Inserts a version that was written elsewhere among those that are here, ordered by its id.
    pub(crate) fn insert(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        let owner = self.space.owner;
        let bucket = self.space.bucket;
        let latest = query::version(self.draft.view(), owner, bucket, key, VersionSelector::Latest)?;
        let is_latest = latest.is_none_or(|(latest, _)| latest.version < record.version);
        let removed = self.mirrored_version(key)?;
        if is_latest {
            self.demote_latest(key, false)?;
        }
        self.count(record, 1);
        if is_latest && record.kind != VersionKind::DeleteMarker {
            self.change.objects += 1;
            self.put_version(self.space.object(key), record)?;
        } else {
            self.put_other(key, record)?;
        }
        if is_latest {
            self.enqueue_removal_for_mirrors(key, removed)?;
        }
        Ok(())
    }

    /// Prepares to `insert` a version from another key range, and returns the lock to insert it with. It removes the null
    /// version that this one replaces, or an earlier state of the same version. Returns `None` if the record that is here
    /// stays. Of two states of a version, either may have the later lock, so the stronger one counts.
    pub(crate) fn make_room_for(
        &mut self,
        key: &str,
        record: &VersionRecord,
        is_later_state: bool,
    ) -> Result<Option<ObjectLock>> {
        let selector = if record.is_null { VersionSelector::Null } else { VersionSelector::Id(record.version) };
        let found = query::version(self.draft.view(), self.space.owner, self.space.bucket, key, selector)?;
        let Some((existing, was_latest)) = found else { return Ok(Some(record.lock)) };
        let lock = match record.version.cmp(&existing.version) {
            Ordering::Less => return Ok(None),
            Ordering::Equal => existing.lock.or_stronger(record.lock, self.draft.earliest_ms),
            Ordering::Greater => record.lock,
        };
        if record.version == existing.version && !is_later_state {
            if lock != existing.lock {
                self.replace_in_place(key, &VersionRecord { lock, ..existing })?;
            }
            return Ok(None);
        }
        self.unlink(key, &existing)?;
        if was_latest {
            self.promote(key, existing.version)?;
        }
        Ok(Some(lock))
    }

    /// Removes one version for good, unless it is locked. If it was the latest, the next newest becomes the latest.
    pub(crate) fn remove_version(
        &mut self,
        key: &str,
        selector: VersionSelector,
        bypass_governance: bool,
    ) -> Result<Result<ObjectDeleted, Refusal>> {
        let owner = self.space.owner;
        let bucket = self.space.bucket;
        let found = query::version(self.draft.view(), owner, bucket, key, selector)?;
        let Some((record, was_latest)) = found.filter(|(record, _)| record.is_addressable_by(selector)) else {
            if selector == VersionSelector::Null {
                self.mark_deleted_at_source(key);
            }
            return Ok(Ok(ObjectDeleted { version: None, is_null: false, delete_marker: false }));
        };
        if let Err(refusal) = lock::check_removal(&record.lock, bypass_governance, self.draft.earliest_ms) {
            return Ok(Err(refusal));
        }
        self.unlink(key, &record)?;
        if record.is_null {
            self.mark_deleted_at_source(key);
        }
        self.remember_removed(key, &record)?;
        if was_latest {
            self.promote(key, record.version)?;
            match record.kind {
                VersionKind::Object(_) => self.enqueue_removal_for_mirrors(key, record.version)?,
                VersionKind::DeleteMarker => self.enqueue_marker_removal_for_mirrors(key, record.version)?,
            }
        }
        self.queue_delete_event(false, key, Some(&record))?;
        Ok(Ok(ObjectDeleted {
            version: Some(record.version),
            is_null: record.is_null,
            delete_marker: record.kind == VersionKind::DeleteMarker,
        }))
    }

    /// Removes a version as if it had never been here: without an event, and whatever its lock is. Nobody has deleted
    /// it, so mirrors keep what they have of the key.
    pub(crate) fn withdraw(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        let was_latest = self.object(key)?.is_some_and(|object| object.version == record.version);
        self.unlink(key, record)?;
        if was_latest {
            self.promote(key, record.version)?;
            if self.object(key)?.is_some() {
                self.enqueue_removal_for_mirrors(key, record.version)?;
            }
        }
        Ok(())
    }

    /// Deletes the rows of a version, and releases its bytes.
    fn unlink(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        let is_in_object_table = self.object(key)?.is_some_and(|object| object.version == record.version);
        if is_in_object_table {
            self.draft.delete(self.space.object(key));
            self.change.objects -= 1;
        } else {
            self.delete_other(key, record);
        }
        if let Some(alias) = record.options.alias() {
            self.draft.delete(self.space.alias(key, alias));
        }
        self.discard(key, record)
    }

    /// Replaces the record of an existing version in place.
    pub(crate) fn replace_in_place(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        let is_in_object_table = self.object(key)?.is_some_and(|object| object.version == record.version);
        let row_key = if is_in_object_table { self.space.object(key) } else { self.space.version(key, record.version) };
        self.put_version(row_key, record)
    }

    /// Moves the latest object from `object` to `version`. A new null version replaces the old one: there is at most
    /// one.
    fn demote_latest(&mut self, key: &str, new_is_null: bool) -> Result<()> {
        if new_is_null && let Some(null) = self.other_null(key)? {
            self.delete_other(key, &null);
            self.discard(key, &null)?;
        }
        let Some(mut current) = self.object(key)? else {
            return self.forget_latest_marker(key);
        };
        self.draft.delete(self.space.object(key));
        self.change.objects -= 1;
        if new_is_null && current.is_null {
            return self.discard(key, &current);
        }
        let position = VersionPosition::Noncurrent { since_ms: self.draft.time_ms, newer: 0 };
        self.transition_at_once(key, &mut current, position)?;
        self.put_other(key, &current)
    }

    /// Makes the version before `removed` the latest one. The scan begins there, because the rows of newer versions may
    /// be thousands of tombstones.
    fn promote(&mut self, key: &str, removed: VersionId) -> Result<()> {
        let older = self.space.versions_of(key).after(self.space.version(key, removed));
        match query::first_version(self.draft.view(), &older)? {
            Some(marker) if marker.kind == VersionKind::DeleteMarker => {
                if self.draft.level >= Level(3) {
                    self.draft.put(self.space.latest_marker(key), &marker.version);
                }
                Ok(())
            }
            Some(object) => {
                self.delete_other(key, &object);
                self.put_version(self.space.object(key), &object)?;
                self.change.objects += 1;
                self.forget_latest_marker(key)
            }
            None => self.forget_latest_marker(key),
        }
    }

    fn forget_latest_marker(&mut self, key: &str) -> Result<()> {
        match self.record.versioning {
            Versioning::Never => Ok(()),
            _ => self.draft.delete_if_present(self.space.latest_marker(key)),
        }
    }

    /// Returns the null version, if it is in `version`.
    fn other_null(&self, key: &str) -> Result<Option<VersionRecord>> {
        // A bucket that never had versioning has no other versions.
        if self.record.versioning == Versioning::Never {
            return Ok(None);
        }
        let Some(version) = self.draft.get::<VersionId>(&self.space.null_version(key))? else {
            return Ok(None);
        };
        let null = self.draft.get(&self.space.version(key, version))?;
        let missing = || Error::new(ErrorKind::Corrupt, format!("null version {version} has no record"));
        null.map(Some).ok_or_else(missing)
    }

    fn put_other(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        if record.is_null {
            self.draft.put(self.space.null_version(key), &record.version);
        }
        self.put_version(self.space.version(key, record.version), record)
    }

    fn delete_other(&mut self, key: &str, record: &VersionRecord) {
        self.draft.delete(self.space.version(key, record.version));
        if record.is_null {
            self.draft.delete(self.space.null_version(key));
        }
    }

    /// Removes the version from the counters and releases its bytes.
    pub(super) fn discard(&mut self, key: &str, record: &VersionRecord) -> Result<()> {
        self.forget_tiering(key, record)?;
        self.count(record, -1);
        match &record.kind {
            VersionKind::Object(object) => {
                references::release(self.draft, self.space.owner, &object.content, object.bytes)
            }
            VersionKind::DeleteMarker => Ok(()),
        }
    }

    pub(crate) fn count(&mut self, record: &VersionRecord, sign: i64) {
        self.count_in_tier(record, sign);
        match &record.kind {
            VersionKind::Object(object) => {
                self.change.versions += sign;
                self.change.bytes += sign * signed(object.bytes);
            }
            VersionKind::DeleteMarker => self.change.delete_markers += sign,
        }
    }
}

/// Returns the result of a write, from the version that it made.
pub(crate) fn written(record: &VersionRecord, versioned: bool) -> Result<ObjectWritten> {
    let VersionKind::Object(object) = &record.kind else {
        return Err(Error::new(ErrorKind::Corrupt, format!("a delete marker is stored as object: {}", record.version)));
    };
    Ok(ObjectWritten {
        version: record.version,
        is_null: record.is_null,
        versioned,
        etag: object.etag,
        modified_ms: record.modified_ms,
        checksum: object.checksum.clone(),
        bytes: object.bytes,
    })
}
