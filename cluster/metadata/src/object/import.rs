//! Imports a version from another store, with the time and the position among versions that it had there
//! (docs/cookbook/from-minio.md).
//! Invariant: an import never replaces a version, except an older null version. It gets no default retention, and is
//! not reported to notification targets.

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::notification::NotificationRecord;
use crate::object::alias::VersionAlias;
use crate::object::command::VersionSelector;
use crate::object::lock::ObjectLock;
use crate::object::{VersionKind, VersionOptions, VersionRecord, query};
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
    bucket.import(key, VersionKind::DeleteMarker, VersionOptions::default(), origin)?;
    bucket.close(None)?;
    Ok(Outcome::Done)
}

impl BucketDraft<'_, '_> {
    /// Inserts an imported version. Refused with `PreconditionFailed` if the version, its alias or a later null version
    /// exists already.
    pub(crate) fn import(
        &mut self,
        key: &str,
        kind: VersionKind,
        mut options: VersionOptions,
        origin: Origin,
    ) -> Decision<VersionRecord> {
        let Origin { version, modified_ms, id } = origin;
        let is_null = id == OriginId::Null || self.record.versioning == Versioning::Never;
        if is_null && origin.alias().is_some() {
            return Err(Refusal::NotVersioned.into());
        }
        let find = |selector| query::version(self.draft.view(), self.space.owner, self.space.bucket, key, selector);
        let null = if is_null { find(VersionSelector::Null)? } else { None };
        if find(VersionSelector::Id(version))?.is_some()
            || origin.alias().map(VersionSelector::Alias).map(find).transpose()?.flatten().is_some()
            || null.as_ref().is_some_and(|(null, _)| null.modified_ms > modified_ms)
        {
            return Err(Refusal::PreconditionFailed.into());
        }
        if null.is_some() {
            self.notifications = NotificationRecord::default();
            self.remove_version(key, VersionSelector::Null, false)??;
        }
        if let Some(alias) = origin.alias() {
            options.origin = Some(origin);
            self.draft.put(self.space.alias(key, alias), &version);
        }
        self.draft.observe_clock(version.clock());
        let replication = Replication::default();
        let lock = ObjectLock::NONE;
        let mut record = VersionRecord { version, is_null, modified_ms, kind, replication, lock, options };
        if let Some(rules) = self.rules.as_ref()
            && !is_null
        {
            // The rows of the outbox are in the order of their arrival, and each has a clock of its own.
            let wanted = rules.destinations_for(key, &record.kind);
            let clock = self.draft.next_clock();
            self.enqueue(key, &mut record, &wanted, NewOutboxRow::for_version(clock))?;
        }
        self.insert(key, &record)?;
        Ok(record)
    }
}
