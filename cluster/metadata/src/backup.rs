//! The commands that restore the records of a backup into a new cluster (docs/internals/backup.md).
//! `key::table::Backup` says which records a backup has, and `onggi_cluster::backup` moves the data and orders the
//! steps.
//! Cost: commands are linear in their rows, and `derived_rows` is linear in the buckets that the user ever had.
//! Invariant: while a restore is under way, nobody else creates a user or a bucket. An owner's records are written only
//! while no name refers to them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::{self, Level};

use crate::account::{self, ClusterRecord};
use crate::apply::{Decision, Draft};
use crate::bucket::{self, BucketNameRecord, OwnerRecord};
use crate::contents::ReferencingRecord;
use crate::dialect::{self, Dialect, DialectRecord};
use crate::error::{Error, ErrorKind, Result};
use crate::field::{Field, Record};
use crate::id::{BlobId, BucketId, OwnerKey, RequestId, UserId, VolumeId};
use crate::key::table::Backup;
use crate::key::{
    self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, Referent, SystemKey, SystemSpace, TreeKey,
};
use crate::lifecycle::LifecycleMarkRecord;
use crate::master_keys::MasterKeysRecord;
use crate::notification::{NotificationTargetRecord, is_broker_id};
use crate::object::command::NewContent;
use crate::object::external::{ExternalBodyRecord, ExternalTotals};
use crate::object::{Compression, Content, references};
use crate::outcome::{Outcome, Refusal};
use crate::remote::{RemoteUse, RemoteUseRecord};
use crate::segments::stored_bytes;
use crate::source::{SourceJob, SourceProgress};
use crate::spread::SpreadKeysRecord;
use crate::tree::TreeRecord;
use crate::view::{KeyRange, MetadataView, record};

/// The newest level that this release can back up and restore.
pub const LEVEL: Level = Level::NEWEST;

/// A record as it is stored.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct StoredRow {
    pub key: Bytes,
    pub value: Bytes,
}

/// A chunked blob that a record references.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReferencedBlob {
    pub blob: BlobId,
    /// The size after compression and before encryption. Only the record says that the bytes are compressed.
    pub bytes: u64,
    /// The size before compression. A restore chooses the volume by it, as the upload did.
    pub plain_bytes: u64,
    pub chunk_bytes: u32,
}

impl ReferencedBlob {
    /// Returns the chunked blobs that a row references. A message or a restored version has more than one.
    pub fn all_in(row: &StoredRow) -> Result<Vec<Self>> {
        let Some(mut referencing) = ReferencingRecord::read(&row.key, &row.value)? else { return Ok(Vec::new()) };
        let mut blobs = Vec::new();
        for (content, plain_bytes) in referencing.contents() {
            if let Content::Blob { blob, chunk_bytes, compression, .. } = *content {
                let bytes = Compression::body_bytes(compression, plain_bytes);
                blobs.push(Self { blob, bytes, plain_bytes, chunk_bytes });
            }
        }
        Ok(blobs)
    }

    pub fn stored_bytes(&self) -> u64 {
        stored_bytes(self.blob, self.bytes)
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct InlinePayload {
    pub blob: BlobId,
    pub payload: Bytes,
}

/// Consecutive records of one owner, or of the system group: a file of a backup.
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("pack of records")]
pub struct Pack {
    pub rows: Vec<StoredRow>,
}

/// The inline payloads to which the records of a pack refer. They are a separate file of the backup.
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("payloads of a pack")]
pub struct PackPayloads {
    pub payloads: Vec<InlinePayload>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("restore record")]
pub struct RestoreRecord {
    /// When the backup was made, which identifies it.
    pub backup_ms: u64,
    /// Whether the accounts have begun to arrive. The records of all owners are complete then.
    pub has_accounts: bool,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum RestoreCluster {
    /// Begins or resumes a restore. Refused unless the cluster is new, or this backup is being restored.
    #[tag(1)]
    BeginRestore { backup_ms: u64 },
    /// Restores accounts, and the names and marks of buckets.
    #[tag(2)]
    RestoreAccounts { backup_ms: u64, rows: Vec<StoredRow> },
    #[tag(3)]
    FinishRestore { backup_ms: u64 },
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum RestoreOwner {
    /// References a blob that was stored in a volume. Its reference count and its part of the owner's
    /// `SavingRecord` arrive later, with the other rows.
    #[tag(1)]
    RestoreBlob { content: NewContent },
    /// Writes rows and inline payloads. `clock` is that of the latest version among the rows.
    #[tag(2)]
    RestoreRows { rows: Vec<StoredRow>, payloads: Vec<InlinePayload>, clock: u64 },
}

/// Returns whether a backup has the record under this key.
pub fn is_backed_up(key: &[u8]) -> Result<bool> {
    Ok(matches!(key::parse(key)?.table().backup, Backup::Copied | Backup::WithKey))
}

/// Returns what is restored of a row in a cluster that lacks the backup's master key. A broker loses only its options,
/// because the events of a target without a record are discarded.
pub fn without_master_key(row: StoredRow) -> Option<StoredRow> {
    match key::parse(&row.key) {
        Ok(Key::System(SystemKey::NotificationTarget { name })) if is_broker_id(&name) => {
            let target: NotificationTargetRecord = format::Record::from_bytes(&row.value).ok()?;
            let target = NotificationTargetRecord { sealed_token: Bytes::new(), ..target };
            Some(StoredRow { key: row.key, value: format::Record::to_bytes(&target) })
        }
        Ok(key) if key.table().backup == Backup::WithKey => None,
        _ => Some(row),
    }
}

// ---- queries ----

pub fn restore(view: &dyn MetadataView) -> Result<Option<RestoreRecord>> {
    record(view, &SystemSpace.restore())
}

/// Returns the ID under which a blob of a backup has been restored.
pub fn restored_blob(view: &dyn MetadataView, blob: BlobId) -> Result<Option<BlobId>> {
    let key = |blob| OwnerSpace(BlobId::owner(&blob)).reference(&Referent::Blob(blob));
    let mut to = key(blob.moved_to(VolumeId::MAX));
    to.push(0);
    // The range between the two keys has only blobs of the same millisecond.
    let range = KeyRange { from: key(blob.moved_to(VolumeId(1))), to };
    let mut found = None;
    view.scan(range.bounds(), &mut |key, _| {
        if let Ok(Key::Owner(_, OwnerTableKey::Reference(Referent::Blob(candidate)))) = key::parse(key)
            && candidate.without_volume() == blob.without_volume()
        {
            found = Some(candidate);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// Gives the rows the IDs that the blobs of `owner` have in this cluster. Returns the clock of the latest version or
/// message among them. A blob that was not restored goes to volume 0, which never exists: the counts stay exact, and
/// only reading it fails.
pub fn translate(view: &dyn MetadataView, owner: OwnerKey, rows: &mut [StoredRow], level: Level) -> Result<u64> {
    let new_id = |blob: BlobId| -> Result<Option<BlobId>> {
        if blob.owner() == owner { Ok(remapped_blob_id(blob, restored_blob(view, blob)?)) } else { Ok(None) }
    };
    let mut clock = 0;
    for row in rows {
        if OwnerSpace::owner_of(&row.key) != Some(owner) {
            return Err(Error::new(ErrorKind::Conflict, "the records are not those of this user"));
        }
        replace_blob_ids(row, level, &new_id)?;
        // A backup has no transfers, so nothing would ever unseal a tree that was sealed for one.
        if let Key::Bucket(_, BucketKey::Tree(TreeKey::Tree)) = key::parse(&row.key)? {
            let mut tree = <TreeRecord as format::Record>::from_bytes(&row.value)?;
            if tree.departure.take().is_some() {
                row.value = format::Record::to_bytes_at(&tree, level.max(Level(3)));
            }
        }
        leave_out_external(row, level)?;
        match ReferencingRecord::read(&row.key, &row.value)? {
            Some(ReferencingRecord::Version(mut version)) => {
                clock = clock.max(version.version.clock());
                // A backup has no tiers.
                if version.tier().is_some() {
                    version.forget_tier();
                    row.value = format::Record::to_bytes_at(&version, level.max(Level(4)));
                }
            }
            Some(ReferencingRecord::Message(message)) => clock = clock.max(message.clock),
            _ => {}
        }
    }
    Ok(clock)
}

/// Returns the blobs of other keys that the rows of `owner` reference or count. `translate` leaves them as they are.
pub fn borrowed_blobs(owner: OwnerKey, rows: &[StoredRow]) -> Result<BTreeSet<BlobId>> {
    let mut blobs = BTreeSet::new();
    for row in rows {
        if let Key::Owner(_, OwnerTableKey::Reference(Referent::Blob(blob))) = key::parse(&row.key)? {
            blobs.insert(blob);
        }
        blobs.extend(ReferencedBlob::all_in(row)?.into_iter().map(|referenced| referenced.blob));
    }
    blobs.retain(|blob| blob.owner() != owner);
    Ok(blobs)
}

/// Like `translate`, for borrowed blobs. `restored` has the result of `restored_blob` for each of them.
pub fn translate_borrowed(
    restored: &BTreeMap<BlobId, Option<BlobId>>,
    rows: &mut [StoredRow],
    level: Level,
) -> Result<()> {
    let new_id = |blob: BlobId| -> Result<Option<BlobId>> {
        Ok(restored.get(&blob).and_then(|restored| remapped_blob_id(blob, *restored)))
    };
    rows.iter_mut().try_for_each(|row| replace_blob_ids(row, level, &new_id))
}

/// Replaces the IDs for which `new_id` has one, in the key of a reference count or in a record that references blobs.
fn replace_blob_ids(
    row: &mut StoredRow,
    level: Level,
    new_id: &dyn Fn(BlobId) -> Result<Option<BlobId>>,
) -> Result<()> {
    if let Key::Owner(owner, OwnerTableKey::Reference(Referent::Blob(blob))) = key::parse(&row.key)?
        && let Some(new) = new_id(blob)?
    {
        row.key = OwnerSpace(owner).reference(&Referent::Blob(new)).into();
    }
    let Some(mut referencing) = ReferencingRecord::read(&row.key, &row.value)? else { return Ok(()) };
    let mut has_changed = false;
    for (content, _) in referencing.contents() {
        if let Content::Blob { blob, .. } = content
            && let Some(new) = new_id(*blob)?
        {
            *blob = new;
            has_changed = true;
        }
    }
    if has_changed {
        row.value = referencing.to_bytes_at(level);
    }
    Ok(())
}

/// Marks the external bodies that waited when the backup was made as left out, in every record that says so. Otherwise,
/// their readers would wait for a source that the restored cluster does not have. It does have the sources of
/// buckets.
fn leave_out_external(row: &mut StoredRow, level: Level) -> Result<()> {
    let reason = || "it had not been copied from the earlier store when the restored backup was made".to_owned();
    let level = level.max(Level(4));
    match key::parse(&row.key)? {
        Key::Owner(_, OwnerTableKey::ExternalTotals) => {
            let totals = <ExternalTotals as format::Record>::from_bytes(&row.value)?;
            let totals = ExternalTotals { left_out: totals.left_out + totals.waiting, ..ExternalTotals::default() };
            row.value = format::Record::to_bytes_at(&totals, level);
        }
        Key::Bucket(_, BucketKey::ExternalBody { .. }) => {
            let mut body = <ExternalBodyRecord as format::Record>::from_bytes(&row.value)?;
            if !body.is_at_source {
                body.left_out.get_or_insert_with(reason);
                row.value = format::Record::to_bytes_at(&body, level);
            }
        }
        _ => {
            if let Some(mut referencing) = ReferencingRecord::read(&row.key, &row.value)?
                && let Some((Content::External { body }, _)) = referencing.content()
                && body.remote.is_none()
            {
                body.left_out.get_or_insert_with(reason);
                row.value = referencing.to_bytes_at(level);
            }
        }
    }
    Ok(())
}

/// Returns the ID that the blob has in this cluster, or `None` if it keeps its ID, as inline payloads do.
fn remapped_blob_id(blob: BlobId, restored: Option<BlobId>) -> Option<BlobId> {
    restored.or_else(|| blob.volume().map(|_| blob.without_volume()))
}

/// Returns the records that the system group must have about the buckets under one key of a user, except those
/// about key ranges. Only the home of a bucket gives it its name, and the marks have the id of the home.
pub fn derived_rows(view: &dyn MetadataView, user: UserId, owner: OwnerKey, level: Level) -> Result<Vec<StoredRow>> {
    let spread = Some(BucketId::spread(owner.0 - user.owner_key().0)).filter(|bucket| bucket.is_spread());
    // A node that has just started may not know the level yet, and an older form of the name would lose the key.
    let level = if spread.is_some() { level.max(Level(3)) } else { level };
    let mut rows = Vec::new();
    let mut add = |key: Vec<u8>, value: Bytes| rows.push(StoredRow { key: key.into(), value });
    let mut is_notified = false;
    for bucket in bucket::query::buckets(view, owner, "", None, usize::MAX)? {
        let space = BucketSpace::new(owner, bucket.id);
        if has_any(view, &space.all_of_replication())? {
            add(SystemSpace.replicated_bucket(user, bucket.home_id()), Bytes::new());
        }
        is_notified |= bucket.has_notifications;
        if !bucket.is_home() {
            continue;
        }
        let name = BucketNameRecord {
            owner: user,
            reservation: RequestId(u128::from(bucket.id.0).to_be_bytes()),
            pending: false,
            reserved_ms: bucket.created_ms,
            location: bucket.location,
            object_lock: bucket.object_lock.is_some(),
            spread,
            settings: None,
        };
        add(SystemSpace.bucket_name(&bucket.name), format::Record::to_bytes_at(&name, level));
        add(SystemSpace.user_bucket(user, &bucket.name), Bytes::new());
        if view.get(&space.lifecycle())?.is_some() {
            let mark = LifecycleMarkRecord { clock: 1 };
            add(SystemSpace.lifecycle_bucket(user, bucket.id), format::Record::to_bytes_at(&mark, level));
        }
    }
    if is_notified || has_any(view, &OwnerSpace(owner).all_event_counts())? {
        add(SystemSpace.notified_user(user), Bytes::new());
    }
    let last_bucket = record::<OwnerRecord>(view, &OwnerSpace(owner).owner())?.unwrap_or_default().last_bucket;
    for bucket in spread.map_or(1..=last_bucket, |bucket| bucket.0..=bucket.0).map(BucketId) {
        if view.get(&BucketSpace::new(owner, bucket).dropped())?.is_some() {
            add(SystemSpace.dropped_bucket(user, bucket), Bytes::new());
        }
    }
    Ok(rows)
}

fn has_any(view: &dyn MetadataView, range: &KeyRange) -> Result<bool> {
    let mut found = false;
    view.scan(range.bounds(), &mut |_, _| {
        found = true;
        ControlFlow::Break(())
    })?;
    Ok(found)
}

// ---- decisions ----

/// Refuses the command if a restore is under way.
pub(crate) fn check_not_restoring(draft: &Draft<'_>) -> Decision<()> {
    if draft.exists(&SystemSpace.restore())? { Err(Refusal::Restoring.into()) } else { Ok(()) }
}

pub(crate) fn change_cluster(draft: &mut Draft<'_>, change: &RestoreCluster) -> Decision<Outcome> {
    let (RestoreCluster::BeginRestore { backup_ms }
    | RestoreCluster::RestoreAccounts { backup_ms, .. }
    | RestoreCluster::FinishRestore { backup_ms }) = *change;
    let existing = restore(draft.view())?;
    match (change, existing.map(|existing| existing.backup_ms == backup_ms)) {
        (_, Some(false)) => return Err(Refusal::Restoring.into()),
        (RestoreCluster::BeginRestore { .. }, Some(true)) => {}
        (RestoreCluster::BeginRestore { .. }, None) => {
            free_numbers(draft)?;
            // They could have the names of restored remotes, and would stay writable.
            if has_any(draft.view(), &SystemSpace.remotes())? {
                return Err(Refusal::RestoreOverRemotes.into());
            }
            // A backup that has the record replaces it. One without it is older than level 4, and must gain no rights.
            if dialect::stored_dialect(draft.view())?.is_minio() {
                draft.put(SystemSpace.dialect(), &DialectRecord { dialect: Dialect::UPGRADED });
            }
            draft.put(SystemSpace.restore(), &RestoreRecord { backup_ms, has_accounts: false });
        }
        (_, None) => return Err(Refusal::NoRestore.into()),
        (RestoreCluster::RestoreAccounts { rows, .. }, Some(true)) => {
            rows.iter().try_for_each(|row| put_system_row(draft, row))?;
            draft.put(SystemSpace.restore(), &RestoreRecord { backup_ms, has_accounts: true });
        }
        (RestoreCluster::FinishRestore { .. }, Some(true)) => draft.delete(SystemSpace.restore()),
    }
    Ok(Outcome::Done)
}

/// Frees the numbers of users and of root's buckets for those of the backup. Refused if the cluster is in use.
fn free_numbers(draft: &mut Draft<'_>) -> Decision<()> {
    let cluster: ClusterRecord = draft.get(&SystemSpace.cluster())?.ok_or(Refusal::ClusterInUse)?;
    let has_buckets = account::query::owns_bucket_name(draft.view(), UserId::ROOT)?
        || has_any(draft.view(), &SystemSpace.dropped_buckets())?
        || has_any(draft.view(), &SystemSpace.range_maps())?;
    if has_buckets {
        Err(Refusal::ClusterInUse.into())
    } else {
        account::team::free_numbers(draft, cluster.last_user.saturating_sub(UserId::ROOT.0))
    }
}

fn put_system_row(draft: &mut Draft<'_>, row: &StoredRow) -> Decision<()> {
    // A row that cannot be decoded is refused, because an error would stop the group.
    fn read<R: format::Record>(row: &StoredRow) -> Decision<R> {
        Ok(R::from_bytes(&row.value).map_err(|_| Refusal::InvalidRestore)?)
    }
    let Ok(Key::System(key)) = key::parse(&row.key) else { return Err(Refusal::InvalidRestore.into()) };
    match &key {
        _ if key.table().backup == Backup::Omitted => return Err(Refusal::InvalidRestore.into()),
        SystemKey::Cluster => {
            let mut cluster: ClusterRecord = draft.get(&row.key)?.ok_or(Refusal::InvalidRestore)?;
            cluster.last_user = cluster.last_user.max(read::<ClusterRecord>(row)?.last_user);
            draft.put(row.key.to_vec(), &cluster);
            return Ok(());
        }
        // If this cluster has changed its own master key, overwriting the record would lose its earlier keys.
        SystemKey::MasterKeys => {
            let restored = read::<MasterKeysRecord>(row)?;
            if draft.get::<MasterKeysRecord>(&row.key)?.is_some_and(|existing| existing != restored) {
                return Err(Refusal::InvalidRestore.into());
            }
        }
        // The key that runs the restore keeps its secret.
        SystemKey::AccessKey { access_key }
        | SystemKey::LimitedKey { access_key }
        | SystemKey::UserKey { access_key, .. }
        | SystemKey::UserLimitedKey { access_key, .. }
            if draft.exists(&SystemSpace.user_key(UserId::ROOT, access_key))?
                && draft.exists(&SystemSpace.access_key(access_key))? =>
        {
            return Ok(());
        }
        // The account may have got an IAM index in this cluster, which lacks the restored rows.
        SystemKey::IamUser { account, .. } | SystemKey::UserLimitedKey { user: account, .. } => {
            draft.delete_if_present(SystemSpace.iam_index(*account))?;
        }
        SystemKey::BucketName { .. } => {
            let restored = read::<BucketNameRecord>(row)?;
            match draft.get::<BucketNameRecord>(&row.key)? {
                Some(existing) if existing.owner != restored.owner => return Err(Refusal::BucketNameTaken.into()),
                // The bucket was deleted, and created again in another group, while the backup was made.
                Some(existing) if existing.spread != restored.spread && existing.reserved_ms > restored.reserved_ms => {
                    return Ok(());
                }
                _ => {}
            }
        }
        SystemKey::Remote(_) => return crate::remote::restore(draft, read(row)?),
        // The bucket was read at another instant than its job, so the job begins again.
        SystemKey::SourceJob { .. } => {
            draft.put(row.key.to_vec(), &SourceJob { progress: SourceProgress::default(), ..read(row)? });
            return Ok(());
        }
        // A backup has no tiers.
        SystemKey::RemoteUse { .. } if matches!(read::<RemoteUseRecord>(row)?.used_by, RemoteUse::TierOf { .. }) => {
            return Ok(());
        }
        // Root may have had more buckets in this cluster.
        SystemKey::SpreadKeys(_) => {
            let existing: SpreadKeysRecord = draft.get(&row.key)?.unwrap_or_default();
            if existing.count > read::<SpreadKeysRecord>(row)?.count {
                return Ok(());
            }
        }
        _ => {}
    }
    draft.put_stored(row.key.to_vec(), row.value.clone());
    Ok(())
}

pub(crate) fn change_owner(draft: &mut Draft<'_>, owner: OwnerKey, change: &RestoreOwner) -> Decision<Outcome> {
    match change {
        RestoreOwner::RestoreBlob { content } => match content.content {
            Content::Blob { blob, .. } if blob.owner() == owner && blob.volume().is_some() => {
                // The blob of a second attempt stays unreferenced, and the sweep frees it.
                if restored_blob(draft.view(), blob)?.is_none() {
                    references::add_first_reference(draft, owner, content)?;
                    // A partial backup may lack the rows of this key. The reconciliation then counts its loans anew.
                    if draft.level >= Level(4) {
                        references::lend(draft, owner, blob)?;
                    }
                }
            }
            _ => return Err(Refusal::InvalidRestore.into()),
        },
        RestoreOwner::RestoreRows { rows, payloads, clock } => {
            let row_owners = rows.iter().map(|row| OwnerSpace::owner_of(&row.key));
            if row_owners
                .chain(payloads.iter().map(|inline| Some(inline.blob.owner())))
                .any(|row_owner| row_owner != Some(owner))
            {
                return Err(Refusal::InvalidRestore.into());
            }
            rows.iter().for_each(|row| draft.put_stored(row.key.to_vec(), row.value.clone()));
            payloads.iter().for_each(|inline| draft.put_inline(inline.blob, inline.payload.clone()));
            draft.observe_clock(*clock);
            // Root may have had a total in this cluster.
            bucket::quota::forget_total(draft, owner)?;
        }
    }
    Ok(Outcome::Done)
}
