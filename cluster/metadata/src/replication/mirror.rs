//! Records, commands and queries of mirrors: replication rules whose destination is a remote
//! (docs/internals/mirror.md). An outbox row of a mirror only says that its key has changed, and stands for all of
//! its changes.
//! Cost: `wanted` reads at most `HIDDEN_SEARCHED_MAX` versions; lists are linear in what they return.

use std::ops::ControlFlow;

use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, UserId, VersionId};
use crate::key::{self, BucketKey, BucketSpace, Key, ReplicationKey, SystemSpace};
use crate::object::command::VersionSelector;
use crate::object::{self, Content, Pairs, VersionKind, VersionRecord, external};
use crate::remote::RemoteId;
use crate::replication::query::rows;
use crate::replication::{Destination, DestinationId, ReplicationRecord, ReplicationRule, Settlement};
use crate::view::{MetadataView, record};

/// Begins `Destination::region` if the destination is a remote. The region of an ARN cannot contain a colon.
const REMOTE: &str = "remote:";

/// The times before each check of a key. Together they exceed the 15 minutes for which S3 accepts a signed request.
pub const CHECK_DELAYS_MS: [u64; 3] = [5_000, 60_000, 20 * 60_000];

/// The most delete markers that are passed in the search for the object behind them.
const HIDDEN_SEARCHED_MAX: usize = 100;

/// The version that the row of a deleted key names, if no delete marker is left.
pub const NO_VERSION: VersionId = VersionId([0; 16]);

/// The one bucket that an admin has allowed to write to a remote.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirror record")]
pub struct MirrorRecord {
    pub user: UserId,
    /// The home of the bucket.
    pub bucket: BucketId,
    pub name: String,
    /// An admin has allowed the mirror to replace newer objects at the remote, if they were written before this time.
    pub replaces_before_ms: u64,
}

/// A key that has an outbox row.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirror key record")]
pub struct MirrorKeyRecord {
    /// The clock of the row. `None` after a move to another key range, which has given the row a new clock.
    pub row: Option<u64>,
    /// The clock of the last change.
    pub changed: u64,
    /// The newest version that these changes have deleted or hidden, or that another key has written over this one at
    /// the remote, or `NO_VERSION`.
    pub removed: VersionId,
    /// The size of the largest version that the row has named.
    pub bytes_max: u64,
}

/// The one sender that may write the keys of a range to their mirrors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("mirror lease record")]
pub struct MirrorLeaseRecord {
    /// A random number, or 0 for the sender of another range, from which names have arrived.
    pub sender: u64,
    pub renewed_ms: u64,
}

/// A key that is compared with the remote again, because a late request may have overwritten it there.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirror check record")]
pub struct MirrorCheckRecord {
    pub key: String,
    /// The index in `CHECK_DELAYS_MS`.
    pub step: u16,
    /// Whether an upload of the key may have been left at the remote.
    pub has_uploads: bool,
    /// The newest version that a late request may have.
    pub newest: VersionId,
}

/// A multipart upload that is open at the remote.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirror upload record")]
pub struct MirrorUploadRecord {
    pub remote: RemoteId,
    pub id: String,
    pub version: VersionId,
}

/// Records what the sender has done for one mirror.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SettleMirror {
    pub bucket: BucketId,
    pub destination: DestinationId,
    pub results: Vec<MirrorResult>,
    /// Why the remote currently accepts nothing. An empty text means that it accepts objects again.
    pub refusal: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum MirrorResult {
    /// Deletes an outbox row, and schedules the first check of its key if `checks` says so. If the key has changed
    /// again since `changed` (`MirrorKeyRecord`), the row moves to the end of the outbox instead.
    #[tag(0)]
    RowSettled { clock: u64, changed: u64, result: Settlement, checks: Checks },
    /// Schedules the next check, or adds an outbox row if the remote differs.
    #[tag(1)]
    KeyChecked { due: u64, is_current: bool },
    /// Records the open upload of a key, or that there is none.
    #[tag(2)]
    UploadChanged { key: String, upload: Option<MirrorUploadRecord> },
    /// Takes or renews the lease of the range. It has no effect until `wait_ms` after another sender's last renewal.
    #[tag(3)]
    LeaseWanted { sender: u64, wait_ms: u64 },
}

/// What has to be checked after a row is settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Checks {
    #[tag(0)]
    Nothing,
    #[tag(1)]
    Object,
    #[tag(2)]
    ObjectAndUploads,
}

/// What a mirror should have under a key.
#[derive(Clone, Debug, PartialEq)]
pub enum Wanted {
    /// The rules say nothing about the key, or its bytes are not here yet. The remote keeps what it has.
    Anything,
    /// The key is deleted. `marker` is its delete marker, and `hidden` the object behind that. Each may be `NO_VERSION`.
    Absent {
        marker: VersionId,
        hidden: VersionId,
    },
    Latest(Box<VersionRecord>),
    /// The newest object behind a delete marker that the rules do not send. It replaces only an older object.
    Hidden(Box<VersionRecord>),
}

impl Destination {
    pub fn from_remote(name: &str) -> Self {
        Self { region: format!("{REMOTE}{name}"), bucket: String::new() }
    }

    /// Returns the name of the remote, if the destination is one.
    pub fn remote(&self) -> Option<&str> {
        self.region.strip_prefix(REMOTE)
    }
}

impl ReplicationRule {
    pub fn is_mirror(&self) -> bool {
        self.destination.remote().is_some()
    }
}

impl ReplicationRecord {
    /// Returns the destination of `id`, if it is a remote. A remote has one id, however many rules name it.
    pub fn mirror(&self, id: DestinationId) -> Option<&Destination> {
        self.destination(id).filter(|destination| destination.remote().is_some())
    }

    /// Returns whether the mirror gets this version, if it is the latest one.
    pub fn mirrors(&self, id: DestinationId, key: &str, kind: &VersionKind) -> bool {
        match kind {
            VersionKind::Object(object) => self.deciding_rule(id, key, Some(&object.tags)).is_some(),
            VersionKind::DeleteMarker => self.mirrors_delete(id, key),
        }
    }

    pub fn mirrors_delete(&self, id: DestinationId, key: &str) -> bool {
        self.deciding_rule(id, key, None).is_some_and(|rule| rule.delete_markers == Some(true))
    }

    /// Returns whether the deletes of any keys follow.
    pub fn mirrors_any_delete(&self, id: DestinationId) -> bool {
        let follows = |rule: &ReplicationRule| rule.enabled && rule.delete_markers == Some(true);
        self.rules.iter().any(|rule| self.mirror(id) == Some(&rule.destination) && follows(rule))
    }

    fn deciding_rule(&self, id: DestinationId, key: &str, tags: Option<&Pairs>) -> Option<&ReplicationRule> {
        let destination = self.mirror(id)?;
        let matching = self.rules.iter().filter(|rule| rule.destination == *destination && rule.matches(key, tags));
        matching.max_by_key(|rule| rule.priority)
    }
}

/// Returns the bucket to which the remote is assigned, unless that bucket was deleted. Read from the system group.
pub fn mirror_of(view: &dyn MetadataView, remote: RemoteId) -> Result<Option<MirrorRecord>> {
    let Some(mirror) = record::<MirrorRecord>(view, &SystemSpace.mirror(remote))? else { return Ok(None) };
    let exists = view.get(&SystemSpace.replicated_bucket(mirror.user, mirror.bucket))?.is_some();
    Ok(exists.then_some(mirror))
}

/// Returns what the mirror should have. The caller makes sure that the range holds the key.
pub fn wanted(
    view: &dyn MetadataView,
    space: BucketSpace,
    rules: &ReplicationRecord,
    id: DestinationId,
    key: &str,
) -> Result<Wanted> {
    let latest = object::query::version(view, space.owner, space.bucket, key, VersionSelector::Latest)?;
    Ok(match latest.map(|(latest, _)| latest) {
        None if rules.mirrors_delete(id, key) => Wanted::Absent { marker: NO_VERSION, hidden: NO_VERSION },
        None => Wanted::Anything,
        Some(marker) if marker.kind == VersionKind::DeleteMarker => {
            let hidden = hidden_object(view, space, key)?;
            if rules.mirrors_delete(id, key) {
                let hidden = hidden.map_or(NO_VERSION, |hidden| hidden.version);
                return Ok(Wanted::Absent { marker: marker.version, hidden });
            }
            match hidden {
                Some(hidden) if is_sent(view, space, rules, id, key, &hidden)? => Wanted::Hidden(Box::new(hidden)),
                _ => Wanted::Anything,
            }
        }
        Some(latest) if is_sent(view, space, rules, id, key, &latest)? => Wanted::Latest(Box::new(latest)),
        Some(_) => Wanted::Anything,
    })
}

/// Returns whether the mirror gets this version now, if it is the latest one. A version whose bytes are at the source of
/// the bucket waits for them. It may still be withdrawn, and a row that outlived it would be taken for a delete.
pub(crate) fn is_sent(
    view: &dyn MetadataView,
    space: BucketSpace,
    rules: &ReplicationRecord,
    id: DestinationId,
    key: &str,
    version: &VersionRecord,
) -> Result<bool> {
    if !rules.mirrors(id, key, &version.kind) {
        return Ok(false);
    }
    let VersionKind::Object(object) = &version.kind else { return Ok(true) };
    Ok(match &object.content {
        Content::External { body } => body.remote.is_none(),
        Content::Parts { .. } if version.is_null => {
            !external::query::of_version(view, space, key, version.version, 1)?.iter().any(|body| body.is_at_source)
        }
        Content::Empty | Content::Inline { .. } | Content::Blob { .. } | Content::Parts { .. } => true,
    })
}

fn hidden_object(view: &dyn MetadataView, space: BucketSpace, key: &str) -> Result<Option<VersionRecord>> {
    let versions = object::query::other_versions(view, space, key)?;
    let mut hidden = None;
    let mut markers = 0;
    view.scan(versions.bounds(), &mut |_, value| {
        match VersionRecord::from_bytes(value) {
            Ok(version) if version.kind == VersionKind::DeleteMarker => markers += 1,
            other => hidden = Some(other),
        }
        if hidden.is_none() && markers < HIDDEN_SEARCHED_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    Ok(hidden.transpose()?)
}

/// Returns the time at which the check with this number is due. The lower 16 bits only make the number unique.
pub fn due_ms(due: u64) -> u64 {
    due >> 16
}

/// Returns checks with their numbers, the earliest first, starting after the number `after`.
pub fn checks(
    view: &dyn MetadataView,
    space: BucketSpace,
    destination: DestinationId,
    after: Option<u64>,
    limit: usize,
) -> Result<Vec<(u64, MirrorCheckRecord)>> {
    let from = space.mirror_check(destination, after.map_or(0, |after| after.saturating_add(1)));
    rows(view, &space.mirror_checks(destination).starting_at(from), limit, |key, value| match key {
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::MirrorCheck { due, .. })) => {
            Ok((due, MirrorCheckRecord::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the open uploads of a mirror with their keys.
pub fn uploads(
    view: &dyn MetadataView,
    space: BucketSpace,
    destination: DestinationId,
    limit: usize,
) -> Result<Vec<(String, MirrorUploadRecord)>> {
    rows(view, &space.mirror_uploads(destination), limit, |key, value| match key {
        Key::Bucket(_, BucketKey::Replication(ReplicationKey::MirrorUpload { key, .. })) => {
            Ok((key, MirrorUploadRecord::from_bytes(value)?))
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the destinations that have checks or open uploads, whether or not a rule still names them.
pub fn destinations_with_records(view: &dyn MetadataView, space: BucketSpace) -> Result<Vec<DestinationId>> {
    let destination_of = |key, _: &[u8]| match key {
        Key::Bucket(
            _,
            BucketKey::Replication(
                ReplicationKey::MirrorCheck { destination, .. } | ReplicationKey::MirrorUpload { destination, .. },
            ),
        ) => Ok(destination),
        other => Err(key::out_of_place(&other)),
    };
    let mut found = Vec::new();
    let mut checks = space.all_mirror_checks();
    while let Some(id) = rows(view, &checks, 1, destination_of)?.pop() {
        found.push(id);
        checks = checks.starting_at(space.mirror_checks(id).to);
    }
    let mut uploads = space.all_mirror_uploads();
    while let Some(id) = rows(view, &uploads, 1, destination_of)?.pop() {
        found.push(id);
        uploads = uploads.starting_at(space.mirror_uploads(id).to);
    }
    found.sort_unstable();
    found.dedup();
    Ok(found)
}
