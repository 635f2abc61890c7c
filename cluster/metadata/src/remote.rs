//! Remotes: buckets of other S3 stores that an admin has named, and what depends on each (docs/internals/remotes.md).
//! They are records of the system group.
//! Cost: a query or command reads at most `REMOTES` records, except `uses`, which is linear in what it returns.
//! Invariant: a use names a remote that exists, and the bucket and prefix of a remote never change.

use std::fmt;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, UserId};
use crate::key::SystemSpace;
use crate::limits::{LOCATION_BYTES, REMOTE_NAME_BYTES, REMOTES};
use crate::outcome::{Outcome, Refusal};
use crate::view::{KeyRange, MetadataView, record};

/// The system group's clock when the remote was added. It is never used again, even if the name is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct RemoteId(pub u64);

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("remote record")]
pub struct RemoteRecord {
    pub id: RemoteId,
    pub name: String,
    pub created_ms: u64,
    /// Every change of the remote raises it.
    pub revision: u64,
    /// Nothing is written to or deleted from the remote. A restore sets it, because the store that was backed up may
    /// still use the remote.
    pub is_read_only: bool,
    pub settings: RemoteSettings,
}

/// Where a remote is, and how it is called.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct RemoteSettings {
    /// The scheme, host and port, as in `https://s3.example.com`.
    pub endpoint: String,
    pub bucket: String,
    /// Empty, or ends with `/`.
    pub prefix: String,
    /// The region for which requests are signed.
    pub region: String,
    pub access_key: String,
    /// Sealed under `seal_name`.
    pub sealed_secret: Bytes,
    /// Certificate authorities in PEM that are trusted besides those of the system.
    pub authority: Option<String>,
    /// The limit for the whole cluster, in each direction.
    pub bytes_per_second: Option<u64>,
}

impl RemoteSettings {
    /// Returns `ENDPOINT/BUCKET`, followed by `/PREFIX` if there is one.
    pub fn url(&self) -> String {
        let Self { endpoint, bucket, prefix, .. } = self;
        match prefix.strip_suffix('/') {
            Some(prefix) => format!("{endpoint}/{bucket}/{}", escape_prefix(prefix)),
            None => format!("{endpoint}/{bucket}"),
        }
    }
}

/// Escapes the characters that have another meaning in the URL of a remote.
pub fn escape_prefix(prefix: &str) -> String {
    prefix.replace('%', "%25").replace('@', "%40").replace('?', "%3F").replace('#', "%23")
}

/// Something that would lose data without its remote. A remote cannot be removed while it has a use.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum RemoteUse {
    #[tag(0)]
    TierOf { class: String },
    /// `bucket` is the home of the bucket, and `name` is only shown.
    #[tag(1)]
    SourceOf { user: UserId, bucket: BucketId, name: String },
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("use of a remote")]
pub struct RemoteUseRecord {
    pub used_by: RemoteUse,
}

impl RemoteUse {
    fn key(&self, remote: RemoteId) -> Vec<u8> {
        let label = match self {
            Self::TierOf { class } => format!("tier {class}"),
            Self::SourceOf { user, bucket, .. } => format!("source {} {}", user.0, bucket.0),
        };
        SystemSpace.remote_use(remote, &label)
    }
}

impl fmt::Display for RemoteUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TierOf { class } => write!(f, "the tier of the storage class {class}"),
            Self::SourceOf { name, .. } => write!(f, "the source of the bucket {name}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum RemoteChange {
    #[tag(0)]
    AddRemote { name: String, settings: RemoteSettings, is_read_only: bool },
    /// Refused if the remote has another revision, another bucket or another prefix.
    #[tag(1)]
    UpdateRemote { remote: RemoteId, revision: u64, settings: RemoteSettings, is_read_only: bool },
    /// Refused while the remote has a use.
    #[tag(2)]
    RemoveRemote { remote: RemoteId },
    /// Refused if the remote does not exist. It can be repeated.
    #[tag(3)]
    AddRemoteUse { remote: RemoteId, used_by: RemoteUse },
    /// It can be repeated.
    #[tag(4)]
    RemoveRemoteUse { remote: RemoteId, used_by: RemoteUse },
}

/// Returns whether `name` is a valid name of a remote. A valid name is safe in ARNs, paths and tables.
pub fn is_remote_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=REMOTE_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns whether requests can be signed for this region.
pub fn is_region(region: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=LOCATION_BYTES).contains(&region.len()) && region.bytes().all(is_allowed)
}

/// Returns the name to which the secret key of the remote with this name is bound (`secret_box`).
pub fn seal_name(name: &str) -> String {
    format!("remote {name}")
}

// ---- queries ----

pub fn remote(view: &dyn MetadataView, id: RemoteId) -> Result<Option<RemoteRecord>> {
    record(view, &SystemSpace.remote(id))
}

pub fn remote_by_name(view: &dyn MetadataView, name: &str) -> Result<Option<RemoteRecord>> {
    Ok(remotes(view)?.into_iter().find(|remote| remote.name == name))
}

/// Returns all remotes, ordered by name.
pub fn remotes(view: &dyn MetadataView) -> Result<Vec<RemoteRecord>> {
    let mut remotes: Vec<RemoteRecord> = first_records(view, &SystemSpace.remotes(), usize::MAX)?;
    remotes.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(remotes)
}

/// Returns up to `limit` uses of a remote; at least one, if there is any.
pub fn uses(view: &dyn MetadataView, id: RemoteId, limit: usize) -> Result<Vec<RemoteUse>> {
    let records: Vec<RemoteUseRecord> = first_records(view, &SystemSpace.remote_uses(id), limit)?;
    Ok(records.into_iter().map(|record| record.used_by).collect())
}

fn first_records<R: Record>(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<R>> {
    let mut records = Vec::new();
    view.scan(range.bounds(), &mut |_, value| {
        records.push(R::from_bytes(value));
        if records.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(records.into_iter().collect::<Result<_, _>>()?)
}

// ---- decisions ----

pub(crate) fn change(draft: &mut Draft<'_>, change: &RemoteChange) -> Decision<Outcome> {
    match change {
        RemoteChange::AddRemote { name, settings, is_read_only } => add(draft, name, settings, *is_read_only)?,
        RemoteChange::UpdateRemote { remote, revision, settings, is_read_only } => {
            let old = existing(draft, *remote)?;
            if old.revision != *revision {
                return Err(Refusal::StaleRemote.into());
            }
            if old.settings.bucket != settings.bucket || old.settings.prefix != settings.prefix {
                return Err(Refusal::RemotePlaceFixed.into());
            }
            let new =
                RemoteRecord { revision: revision + 1, is_read_only: *is_read_only, settings: settings.clone(), ..old };
            draft.put(SystemSpace.remote(*remote), &new);
        }
        RemoteChange::RemoveRemote { remote } => {
            // The uses of a restored remote may not have arrived yet.
            crate::backup::check_not_restoring(draft)?;
            existing(draft, *remote)?;
            if let Some(used_by) = uses(draft.view(), *remote, 1)?.pop() {
                return Err(Refusal::RemoteInUse { used_by: used_by.to_string() }.into());
            }
            draft.delete(SystemSpace.remote(*remote));
            draft.delete_if_present(SystemSpace.mirror(*remote))?;
        }
        RemoteChange::AddRemoteUse { remote, used_by } => add_use(draft, *remote, used_by)?,
        RemoteChange::RemoveRemoteUse { remote, used_by } => remove_use(draft, *remote, used_by)?,
    }
    Ok(Outcome::Done)
}

fn add(draft: &mut Draft<'_>, name: &str, settings: &RemoteSettings, is_read_only: bool) -> Decision<()> {
    crate::backup::check_not_restoring(draft)?;
    let others = remotes(draft.view())?;
    if others.iter().any(|other| other.name == name) {
        return Err(Refusal::RemoteExists.into());
    }
    if others.len() >= REMOTES {
        return Err(Refusal::TooManyRemotes { max: REMOTES as u64 }.into());
    }
    // Restored remotes have ids from the clock of another cluster.
    draft.observe_clock(others.iter().map(|other| other.id.0).max().unwrap_or(0));
    let remote = RemoteRecord {
        id: RemoteId(draft.next_clock()),
        name: name.to_owned(),
        created_ms: draft.time_ms,
        revision: 1,
        is_read_only,
        settings: settings.clone(),
    };
    draft.put(SystemSpace.remote(remote.id), &remote);
    Ok(())
}

/// Returns the remote, or refuses the command.
pub(crate) fn existing(draft: &Draft<'_>, id: RemoteId) -> Decision<RemoteRecord> {
    Ok(remote(draft.view(), id)?.ok_or(Refusal::NoSuchRemote)?)
}

/// Keeps the remote from being removed. Refuses the command if it does not exist.
pub(crate) fn add_use(draft: &mut Draft<'_>, id: RemoteId, used_by: &RemoteUse) -> Decision<()> {
    existing(draft, id)?;
    crate::replication::apply::mirror::check_not_mirror(draft, id, used_by)?;
    draft.put(used_by.key(id), &RemoteUseRecord { used_by: used_by.clone() });
    Ok(())
}

pub(crate) fn remove_use(draft: &mut Draft<'_>, id: RemoteId, used_by: &RemoteUse) -> Decision<()> {
    Ok(draft.delete_if_present(used_by.key(id))?)
}

/// Writes a remote of a backup, as read-only. Refused if this cluster has another remote with its name.
pub(crate) fn restore(draft: &mut Draft<'_>, restored: RemoteRecord) -> Decision<()> {
    if remote_by_name(draft.view(), &restored.name)?.is_some_and(|other| other.id != restored.id) {
        return Err(Refusal::RemoteExists.into());
    }
    draft.put(SystemSpace.remote(restored.id), &RemoteRecord { is_read_only: true, ..restored });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;

    fn commit(group: &mut TestGroup, change: RemoteChange) -> Outcome {
        group.commit_system(SystemChange::ChangeRemote(change))
    }

    fn add_far(group: &mut TestGroup) -> RemoteId {
        let add = RemoteChange::AddRemote { name: "far".into(), settings: Default::default(), is_read_only: false };
        assert_eq!(commit(group, add.clone()), Outcome::Done);
        assert_eq!(commit(group, add), Outcome::Refused(Refusal::RemoteExists));
        remote_by_name(&group.records, "far").unwrap().unwrap().id
    }

    #[test]
    fn a_use_and_a_removal_exclude_each_other() {
        let mut group = TestGroup::new();
        let remote = add_far(&mut group);
        let used_by = RemoteUse::SourceOf { user: UserId(2), bucket: BucketId(1), name: "photos".into() };
        let add_use = RemoteChange::AddRemoteUse { remote, used_by: used_by.clone() };
        assert_eq!(commit(&mut group, add_use.clone()), Outcome::Done);
        let in_use = Refusal::RemoteInUse { used_by: "the source of the bucket photos".into() };
        assert_eq!(commit(&mut group, RemoteChange::RemoveRemote { remote }), Outcome::Refused(in_use));
        assert_eq!(commit(&mut group, RemoteChange::RemoveRemoteUse { remote, used_by }), Outcome::Done);
        assert_eq!(commit(&mut group, RemoteChange::RemoveRemote { remote }), Outcome::Done);
        assert_ne!(add_far(&mut group), remote, "the id was used again");
        assert_eq!(commit(&mut group, add_use), Outcome::Refused(Refusal::NoSuchRemote));
    }

    #[test]
    fn an_update_neither_undoes_another_nor_changes_the_place() {
        let mut group = TestGroup::new();
        let remote = add_far(&mut group);
        let mut update = |revision, prefix: &str| {
            let settings = RemoteSettings { prefix: prefix.into(), ..Default::default() };
            commit(&mut group, RemoteChange::UpdateRemote { remote, revision, settings, is_read_only: true })
        };
        assert_eq!(update(1, ""), Outcome::Done);
        assert_eq!(update(1, ""), Outcome::Refused(Refusal::StaleRemote));
        assert_eq!(update(2, "other/"), Outcome::Refused(Refusal::RemotePlaceFixed));
    }
}
