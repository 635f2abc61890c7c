//! Key deletion: deletes a named key unless a locked version needs it (docs/s3/encryption.md).
//! Owns: the steps of a deletion, and those of every change that can lock a version under a named key.
//! Invariant: a key is never deleted while an acknowledged lock is in force on a version under it.
//!
//! Keys are in the system group and versions in the groups of their owners, so no command sees both. Each side therefore
//! writes first and then reads what the other side writes. All reads are linearizable.
//!
//! A deletion:
//! 1. reads the key, which must be disabled, and notes its revision;
//! 2. reads every version in every bucket with Object Lock, and is refused by the first locked one under the key. Locks
//!    end by the earliest time. A group that does not answer fails the deletion;
//! 3. deletes the key if it still has that revision, and otherwise begins again.
//!
//! A change that writes a version under a named key, or locks one (`commit_under`):
//! 1. claims the key, and is refused if the key is gone. Claiming a disabled key changes its revision;
//! 2. commits in the owner's group;
//! 3. claims the key again, and is acknowledged only if the key is still there.
//!
//! If a deletion's step 1 comes after the second claim, its step 2 finds the version. If it comes before, the key has been
//! enabled or claimed since, so its step 3 is refused. A deletion marks nothing, so a crash leaves nothing to undo.
//!
//! A whole deletion may fit between the two claims. The change then fails with an unknown outcome, and may leave a locked
//! version that cannot be read. Nodes before format level 4 do not claim keys, so deletions wait for that level.

use futures::future::BoxFuture;
use onggi_types::format::Level;

use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::key_ring::{KeyFault, KeyRing};
use crate::metadata::command::Change;
use crate::metadata::field::Field;
use crate::metadata::key::BucketSpace;
use crate::metadata::named_key::{self, KeyChange, NamedKeyRecord, SealedKey};
use crate::metadata::object::command::VersionSelector;
use crate::metadata::object::query::{ListVersions, ListedVersion};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::metadata::{backup, bucket, membership, object};

/// How often a deletion begins, if the key changes during each search.
const ATTEMPTS_MAX: usize = 3;

/// Names of buckets, or versions, in one read.
const PAGE_ROWS: usize = 1000;

#[derive(Clone, Debug, PartialEq)]
pub enum KeyDeletion {
    Done,
    Refused(Refusal),
    /// The key stays, because this version needs it.
    Needed(LockedVersion),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedVersion {
    pub bucket: String,
    pub key: String,
    /// The version id, as clients see it.
    pub version_id: String,
}

impl KeyRing {
    /// Deletes a disabled key. All nodes must have format level 4.
    pub async fn delete(&self, name: &str) -> Result<KeyDeletion> {
        // A group stores revisions only from its first command of level 4 on, which may be this one.
        if let Outcome::Refused(refusal) = self.change(name, KeyChange::TouchKey).await? {
            return Ok(KeyDeletion::Refused(refusal));
        }
        for _ in 0..ATTEMPTS_MAX {
            let owned_name = name.to_owned();
            let key = match self.metadata.read(Route::System, move |view| deletable(view, &owned_name)).await? {
                Ok(key) => key,
                Err(refusal) => return Ok(KeyDeletion::Refused(refusal)),
            };
            self.metadata.check_reconciled().await?;
            if let Some(locked) = self.find_locked(&key).await? {
                return Ok(KeyDeletion::Needed(locked));
            }
            match self.change(name, KeyChange::DeleteKeyAt { revision: key.revision }).await? {
                Outcome::Refused(Refusal::StaleNamedKey) => {}
                Outcome::Refused(refusal) => return Ok(KeyDeletion::Refused(refusal)),
                _ => return Ok(KeyDeletion::Done),
            }
        }
        Ok(KeyDeletion::Refused(Refusal::StaleNamedKey))
    }

    /// Awaits `commit`, which writes or locks a version with this sealed key, between two claims of the named key.
    pub async fn commit_under<T, E: From<KeyFault>>(
        &self,
        sealed: Option<&SealedKey>,
        commit: BoxFuture<'_, Result<T, E>>,
    ) -> Result<T, E> {
        let Some(sealed) = sealed else { return commit.await };
        self.claim(sealed).await?;
        let outcome = commit.await?;
        self.claim(sealed).await.map_err(unconfirmed)?;
        Ok(outcome)
    }

    /// Claims the named key of a version that was just committed, if it is locked. This is the second claim of a change
    /// whose proposer cannot know which key the version gets. `bucket` may be any key range of the bucket.
    pub async fn confirm_version(
        &self,
        owner: OwnerKey,
        bucket: BucketId,
        key: &str,
        version: VersionId,
    ) -> Result<(), KeyFault> {
        let name = key.to_owned();
        let read = self.metadata.read_name(
            BucketSpace::new(owner, bucket).into(),
            key.to_owned(),
            move |view, owner, range| {
                object::query::version(view, owner, range.id, &name, VersionSelector::Id(version))
            },
        );
        let in_range = read.await.map_err(|error| unconfirmed(error.into()))?;
        let Some((record, _)) = in_range.and_then(|in_range| in_range.found) else { return Ok(()) };
        match record.options.sealed_key {
            Some(sealed) if record.lock.is_in_force(self.metadata.now_ms()) => {
                self.claim(&sealed).await.map_err(unconfirmed)
            }
            _ => Ok(()),
        }
    }

    /// Fails if the named key is gone. Otherwise, no deletion that has read the key so far can succeed.
    pub fn claim<'a>(&'a self, sealed: &'a SealedKey) -> BoxFuture<'a, Result<(), KeyFault>> {
        Box::pin(async move {
            let (mut key, level) = self.key_and_level(&sealed.name).await?;
            if !key.enabled && level >= KeyChange::TouchKey.needed_level() {
                // It is refused only if the key is gone, which the next read finds.
                self.change(&sealed.name, KeyChange::TouchKey).await?;
                (key, _) = self.key_and_level(&sealed.name).await?;
            }
            if self.may_open(&key, sealed).await { Ok(()) } else { Err(KeyFault::Missing(key.name)) }
        })
    }

    /// Returns the named key and the cluster's format level. The level is read from the same state as the key, because
    /// the level that this node has heard of may be older.
    async fn key_and_level(&self, name: &str) -> Result<(NamedKeyRecord, Level), KeyFault> {
        let owned_name = name.to_owned();
        let read = move |view: &dyn MetadataView| {
            Ok((named_key::named_key(view, &owned_name)?, membership::query::levels(view)?.cluster))
        };
        let (key, level) = self.metadata.read(Route::System, read).await?;
        let key = key.ok_or_else(|| KeyFault::Missing(name.to_owned()))?;
        Ok((key, level.max(self.metadata.level())))
    }

    /// Returns `false` if `sealed` belongs to an earlier key of the same name. While the key service fails, that cannot
    /// be known, and the result is `true`.
    async fn may_open(&self, key: &NamedKeyRecord, sealed: &SealedKey) -> bool {
        match self.version(key, sealed.version).await {
            Ok(version) => version.open(&sealed.context, &sealed.sealed).is_ok(),
            Err(fault) => !matches!(fault, KeyFault::Missing(_)),
        }
    }

    async fn find_locked(&self, key: &NamedKeyRecord) -> Result<Option<LockedVersion>> {
        let mut after: Option<String> = None;
        loop {
            let read = move |view: &dyn MetadataView| bucket::query::bucket_names(view, after.as_deref(), PAGE_ROWS);
            let names = self.metadata.read(Route::System, read).await?;
            for (name, record) in &names {
                if let Some(locked) = self.find_locked_in(key, record.key(), name).await? {
                    return Ok(Some(locked));
                }
            }
            let Some((last, _)) = names.last() else { return Ok(None) };
            after = Some(last.clone());
        }
    }

    /// Returns the first locked version under `key` in one bucket. Its pages may come from different states, but the
    /// listing still has every version that exists throughout, also one that moves between key ranges.
    async fn find_locked_in(&self, key: &NamedKeyRecord, owner: OwnerKey, name: &str) -> Result<Option<LockedVersion>> {
        let owned_name = name.to_owned();
        let found = self
            .metadata
            .read(Route::Owner(owner), move |view| bucket::query::bucket(view, owner, &owned_name))
            .await?;
        let Some(bucket) = found.filter(|bucket| bucket.object_lock.is_some()).map(|bucket| bucket.id) else {
            return Ok(None);
        };
        let mut after = None;
        loop {
            let list = ListVersions { after, limit: PAGE_ROWS, ..ListVersions::default() };
            let home = BucketSpace::new(owner, bucket);
            let read = self.metadata.list_ranges(home.into(), list, |view, owner, range, list| {
                object::query::list_versions(view, owner, range.id, list)
            });
            let Some(page) = read.await? else { return Ok(None) };
            let earliest_ms = self.metadata.now_ms();
            for listed in page.versions {
                let Some(sealed) = &listed.record.options.sealed_key else { continue };
                if sealed.name == key.name
                    && listed.record.lock.is_in_force(earliest_ms)
                    && self.may_open(key, sealed).await
                {
                    return Ok(Some(LockedVersion::new(name, listed)));
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(None);
            }
        }
    }

    async fn change(&self, name: &str, change: KeyChange) -> Result<Outcome> {
        self.metadata.commit(Change::System(SystemChange::ChangeNamedKey { name: name.to_owned(), change })).await
    }
}

impl LockedVersion {
    fn new(bucket: &str, ListedVersion { key, record, .. }: ListedVersion) -> Self {
        let version_id = match record.options.alias() {
            Some(alias) => alias.to_string(),
            None if record.is_null => "null".to_owned(),
            None => record.version.to_string(),
        };
        Self { bucket: bucket.to_owned(), key, version_id }
    }
}

/// Returns the key, unless the system group alone shows that it has to stay.
fn deletable(view: &dyn MetadataView, name: &str) -> Result<Result<NamedKeyRecord, Refusal>> {
    // A restore brings the names of buckets last, so a search would miss their versions.
    if backup::restore(view)?.is_some() {
        return Ok(Err(Refusal::Restoring));
    }
    Ok(match named_key::named_key(view, name)? {
        None => Err(Refusal::NoSuchNamedKey),
        Some(key) if key.enabled => Err(Refusal::NamedKeyEnabled),
        Some(key) => Ok(key),
    })
}

/// Turns a fault after the commit into `OutcomeUnknown`. The change is committed, so the error must not say that
/// nothing has happened.
fn unconfirmed(fault: KeyFault) -> KeyFault {
    Error::caused_by(ErrorKind::OutcomeUnknown, "confirm the encryption key of a committed version", fault).into()
}

#[cfg(test)]
mod deletion_test;
