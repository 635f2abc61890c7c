//! Imports a version from another store, with the time and the position among versions that it had there
//! (docs/cookbook/from-minio.md).
//! Cost: the import of a version that exists is linear in the external parts of that version.
//! Invariant: an import never replaces a version, except an older null version and the content of one that is left out.
//! It gets no default retention, and is not reported to notification targets.

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::notification::NotificationRecord;
use crate::object::alias::VersionAlias;
use crate::object::command::VersionSelector;
use crate::object::lock::ObjectLock;
use crate::object::versions::NewVersionAttributes;
use crate::object::{VersionKind, VersionOptions, VersionRecord, external, query};
use crate::outcome::{Outcome, Refusal};
use crate::replication::Replication;
use crate::replication::apply::outbox::NewOutboxRow;

/// When a version was written in another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Origin {
    /// Orders the versions of a key. The service has checked that its clock is not ahead.
    pub version: VersionId,
    pub modified_ms: u64,
    pub id: OriginId,
}

/// The id that clients see. `Null` and `Own` are encoded like the `bool` that format level 2 has in this position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum OriginId {
    #[tag(1, level = 2)]
    Null,
    /// Clients see `Origin::version`.
    #[tag(0, level = 2)]
    Own,
    #[tag(2, level = 3)]
    Alias(VersionAlias),
}

impl Origin {
    pub fn alias(self) -> Option<VersionAlias> {
        if let OriginId::Alias(alias) = self.id { Some(alias) } else { None }
    }
}

pub(crate) fn import_marker(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    origin: Origin,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    if bucket.record.versioning == Versioning::Never {
        return Err(Refusal::NotVersioned.into());
    }
    let attributes = NewVersionAttributes { lock: ObjectLock::NONE, options: VersionOptions::default() };
    bucket.import(key, VersionKind::DeleteMarker, attributes, origin)??;
    bucket.close(None)?;
    Ok(Outcome::Done)
}

impl BucketDraft<'_, '_> {
    /// Inserts an imported version. Refused with `PreconditionFailed` if the version, its alias or a later null version
    /// exists already, unless that is left out. A refusal has changed nothing.
    pub(crate) fn import(
        &mut self,
        key: &str,
        kind: VersionKind,
        attributes: NewVersionAttributes,
        origin: Origin,
    ) -> Result<Result<VersionRecord, Refusal>> {
        let Origin { version, modified_ms, id } = origin;
        let is_null = id == OriginId::Null || self.record.versioning == Versioning::Never;
        if is_null && origin.alias().is_some() {
            return Ok(Err(Refusal::NotVersioned));
        }
        if kind != VersionKind::DeleteMarker
            && let Some(left_out) = self.left_out_version(key, origin)?
        {
            return self.replace_left_out(key, left_out, kind, attributes).map(Ok);
        }
        let NewVersionAttributes { lock, mut options } = attributes;
        let find = |selector| query::version(self.draft.view(), self.space.owner, self.space.bucket, key, selector);
        let null = if is_null { find(VersionSelector::Null)? } else { None };
        if find(VersionSelector::Id(version))?.is_some()
            || origin.alias().map(VersionSelector::Alias).map(find).transpose()?.flatten().is_some()
            || null.as_ref().is_some_and(|(null, _)| null.modified_ms > modified_ms)
        {
            return Ok(Err(Refusal::PreconditionFailed));
        }
        if null.is_some() {
            self.notifications = NotificationRecord::default();
            if let Err(refusal) = self.remove_version(key, VersionSelector::Null, false)? {
                return Ok(Err(refusal));
            }
        }
        if let Some(alias) = origin.alias() {
            options.origin = Some(origin);
            self.draft.put(self.space.alias(key, alias), &version);
        }
        self.draft.observe_clock(version.clock());
        let replication = Replication::default();
        let mut record =
            VersionRecord { version, is_null, modified_ms, kind, replication, lock, options, tiering: None };
        if let Some(rules) = self.rules.as_ref()
            && !is_null
        {
            // The rows of the outbox are in the order of their arrival, and each has a clock of its own.
            let wanted = rules.destinations_for(key, &record.kind);
            let clock = self.draft.next_clock();
            self.enqueue(key, &mut record, &wanted, NewOutboxRow::for_version(clock))?;
        }
        self.queue_if_tiered(key, &mut record);
        self.insert(key, &record)?;
        Ok(Ok(record))
    }

    /// Returns the version that has this origin, if its body or one of its parts is left out.
    pub(crate) fn left_out_version(&self, key: &str, origin: Origin) -> Result<Option<VersionRecord>> {
        if self.draft.level < Level(4) {
            return Ok(None);
        }
        let view = self.draft.view();
        let selector = match origin.id {
            OriginId::Alias(alias) => VersionSelector::Alias(alias),
            OriginId::Own if self.record.versioning != Versioning::Never => VersionSelector::Id(origin.version),
            OriginId::Own | OriginId::Null => VersionSelector::Null,
        };
        let Some((found, _)) = query::version(view, self.space.owner, self.space.bucket, key, selector)? else {
            return Ok(None);
        };
        // All null versions have the same id, so only the date tells them apart.
        if found.is_null && found.version != origin.version && found.modified_ms != origin.modified_ms {
            return Ok(None);
        }
        let bodies = external::query::of_version(view, self.space, key, found.version, usize::MAX)?;
        Ok(bodies.iter().any(|body| body.left_out.is_some()).then_some(found))
    }

    /// Gives a version that is left out another object. It keeps its ids, its date, its place and its lock. It is
    /// replicated like a version that is imported now.
    fn replace_left_out(
        &mut self,
        key: &str,
        old: VersionRecord,
        kind: VersionKind,
        attributes: NewVersionAttributes,
    ) -> Result<VersionRecord> {
        self.discard(key, &old)?;
        let lock = if old.lock == ObjectLock::NONE { attributes.lock } else { old.lock };
        let options = VersionOptions { origin: old.options.origin, ..attributes.options };
        let mut record = VersionRecord { kind, lock, options, tiering: None, ..old };
        self.queue_if_tiered(key, &mut record);
        if !record.is_null || record.replication.state.is_undelivered() {
            self.enqueue_filled_in(key, &mut record)?;
        }
        self.count(&record, 1);
        self.replace_in_place(key, &record)?;
        self.enqueue_for_mirrors(key)?;
        Ok(record)
    }
}
