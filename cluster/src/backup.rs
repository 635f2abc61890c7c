//! Backup: reads the records and bytes of a cluster as they are stored, and restores them into another cluster
//! (docs/internals/backup.md). This module splits records into packs, and sends the commands of each step of a restore.
//! `onggi admin backup` writes the files of a backup, and runs the steps in order.
//!
//! Invariant: the packs of a user in one group, and their payloads, come from one consistent state. Every step of a
//! restore can be repeated.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use onggi_types::format::{Level, Record};
use sha2::{Digest, Sha256};

use crate::client::{HeldView, MetadataClient, Route};
use crate::data::{ContentStream, DataClient};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, OwnerKey, UserId};
use crate::metadata::backup::{
    self, InlinePayload, Pack, PackPayloads, ReferencedBlob, RestoreCluster, RestoreOwner, StoredRow,
};
use crate::metadata::command::Change;
use crate::metadata::key::{self, OwnerSpace, SystemSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::object::Content;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::{KeyRange, MetadataView};
use crate::metadata::{account, bucket, contents, spread};

/// The first level that has backups.
const LEVEL_MIN: Level = Level(2);

/// The mean size of a pack, counting records and inline payloads. One change makes the next backup write about twice
/// this much.
const PACK_BYTES_MEAN: u64 = 512 << 10;
const PACK_BYTES_MAX: u64 = 2 << 20;
/// The size at which a restore command is split, so that it delays no heartbeat.
const COMMAND_BYTES: usize = 256 << 10;

/// The name of a pack: the SHA-256 of its records. That also covers its payloads, because the records name them and
/// they never change.
pub type PackName = [u8; 32];

pub struct NextPack {
    pub name: PackName,
    /// The encoded `Pack` and `PackPayloads`, or `None` if the caller already has them.
    pub files: Option<(Bytes, Bytes)>,
}

/// Iterates over the packs of the accounts or of one user, reading one consistent state of each group.
pub struct Packs {
    backups: Backups,
    user: Option<UserId>,
    view: HeldView,
    rest: KeyRange,
    /// The user's first key in the next group.
    next_key: Option<OwnerKey>,
}

impl Packs {
    pub async fn next(&mut self, known: &HashSet<PackName>) -> Result<Option<NextPack>> {
        let (pack, inline) = loop {
            if let Some(user) = self.user {
                self.backups.data.readers().renew_backup_lease(user.owner_key());
            }
            let rest = self.rest.clone();
            let (pack, inline) = self.view.read(move |view| read_first_pack(view, &rest)).await?;
            match self.user.zip(self.next_key) {
                Some((user, first)) if pack.rows.is_empty() => *self = self.backups.packs_from(user, first).await?,
                _ => break (pack, inline),
            }
        };
        let Some(last) = pack.rows.last() else { return Ok(None) };
        self.rest.from = [&last.key[..], &[0]].concat();
        let records = pack.to_bytes();
        let name = Sha256::digest(&records).into();
        if known.contains(&name) {
            return Ok(Some(NextPack { name, files: None }));
        }
        let payloads = self.view.read(move |view| payloads(view, inline)).await?;
        Ok(Some(NextPack { name, files: Some((records, payloads.to_bytes())) }))
    }
}

/// Returns the first pack of a range, and the inline payloads that it references. Below the size limit, whether a pack
/// ends at a record depends only on that record, so a change leaves the other packs as they were.
fn read_first_pack(view: &dyn MetadataView, range: &KeyRange) -> Result<(Pack, BTreeSet<BlobId>)> {
    let mut pack = Pack::default();
    let mut inline = BTreeSet::new();
    let mut pack_bytes = 0;
    let mut failure = None;
    view.scan(range.bounds(), &mut |key, value| {
        match backup::is_backed_up(key) {
            Ok(true) => {}
            Ok(false) => return ControlFlow::Continue(()),
            Err(error) => failure = Some(error),
        }
        let mut row_bytes = (key.len() + value.len()) as u64;
        match contents::referenced_by(key, value) {
            Ok(Some((Content::Inline { blob, .. }, bytes))) => {
                inline.insert(blob);
                row_bytes += bytes;
            }
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
        pack.rows.push(StoredRow { key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(value) });
        pack_bytes += row_bytes;
        let hash = Sha256::digest(key).iter().take(8).fold(0, |hash, byte| hash << 8 | u64::from(*byte));
        if hash % PACK_BYTES_MEAN < row_bytes || pack_bytes >= PACK_BYTES_MAX || failure.is_some() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    failure.map_or(Ok((pack, inline)), Err)
}

fn payloads(view: &dyn MetadataView, blobs: BTreeSet<BlobId>) -> Result<PackPayloads> {
    let read = |blob| match view.get(&key::inline_payload(blob))? {
        Some(payload) => Ok(InlinePayload { blob, payload }),
        None => Err(Error::new(ErrorKind::Corrupt, format!("the inline payload {blob:?} is missing"))),
    };
    Ok(PackPayloads { payloads: blobs.into_iter().map(read).collect::<Result<_>>()? })
}

/// The operations of backup and restore. Cheap to clone. Refusals are errors of the kind `Conflict`.
#[derive(Clone)]
pub struct Backups {
    metadata: MetadataClient,
    data: DataClient,
}

impl Backups {
    pub fn new(metadata: MetadataClient, data: DataClient) -> Self {
        Self { metadata, data }
    }

    /// Returns the format level of the cluster. Fails if that level does not support backups.
    pub async fn level(&self) -> Result<Level> {
        if self.metadata.has_reached_level(LEVEL_MIN).await {
            Ok(self.metadata.level())
        } else {
            Err(Error::new(ErrorKind::Unavailable, "not all machines run a release that has backups yet"))
        }
    }

    /// Returns the time when the cluster was founded, which identifies it, and the time of the backup that is being
    /// restored, if any.
    pub async fn state(&self) -> Result<(u64, Option<u64>)> {
        let read = |view: &dyn MetadataView| {
            let founded_ms = account::query::cluster(view)?.map_or(0, |cluster| cluster.created_ms);
            Ok((founded_ms, backup::restore(view)?.map(|restore| restore.backup_ms)))
        };
        self.metadata.read(Route::System, read).await
    }

    /// Returns the packs of a user, or those of the accounts.
    pub async fn packs(&self, user: Option<UserId>) -> Result<Packs> {
        self.level().await?;
        if self.metadata.read(Route::System, backup::restore).await?.is_some() {
            return Err(refused(&Refusal::Restoring));
        }
        if let Some(user) = user {
            return self.packs_from(user, user.owner_key()).await;
        }
        let view = self.metadata.hold_view(Route::System).await?;
        Ok(Packs { backups: self.clone(), user, view, rest: SystemSpace.all(), next_key: None })
    }

    /// Returns the packs of a user, starting at the owner key `first`.
    async fn packs_from(&self, user: UserId, first: OwnerKey) -> Result<Packs> {
        self.data.readers().start_backup_lease(user.owner_key());
        let view = self.metadata.hold_view(Route::Owner(first)).await?;
        // Read the user's keys after taking the view, so that they include every bucket in it.
        let keys = RangeRecord { first, last: self.metadata.keys_of(user).await?.last.max(first) };
        let last = self.metadata.first_part(keys).last;
        let next_key = keys.after(last).map(|rest| rest.first);
        let rest = OwnerSpace::owners_between(first, last);
        Ok(Packs { backups: self.clone(), user: Some(user), view, rest, next_key })
    }

    /// Reads a range of the stored bytes. Fails with `NotFound` if they were freed since the record was read.
    pub fn read_blob(&self, referenced: ReferencedBlob, range: Range<u64>) -> ContentStream {
        self.data.readers().renew_backup_lease(referenced.blob.owner());
        self.data.read_stored(referenced.blob, referenced.bytes, referenced.chunk_bytes, range)
    }

    /// Begins or resumes a restore. Returns whether the records of all users are complete.
    pub async fn begin(&self, backup_ms: u64) -> Result<bool> {
        self.level().await?;
        self.commit(Change::System(SystemChange::Restore(RestoreCluster::BeginRestore { backup_ms }))).await?;
        Ok(self.metadata.read(Route::System, backup::restore).await?.is_some_and(|restore| restore.has_accounts))
    }

    /// Returns those blobs of a user that were not restored yet.
    pub async fn missing_blobs(&self, user: UserId, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        let by_key = group_by_owner_key(user, blobs, |blob| Some(blob.owner()));
        let mut missing = Vec::new();
        for (owner, blobs) in by_key {
            missing.extend(self.missing_blobs_for_key(owner, blobs).await?);
        }
        Ok(missing)
    }

    async fn missing_blobs_for_key(&self, owner: OwnerKey, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        let look_up = move |view: &dyn MetadataView| {
            let mut missing = Vec::new();
            for blob in &blobs {
                if blob.owner() != owner {
                    return Err(refused(&Refusal::InvalidRestore));
                }
                missing.extend(backup::restored_blob(view, *blob)?.is_none().then_some(*blob));
            }
            Ok(missing)
        };
        self.metadata.read(Route::Owner(owner), look_up).await
    }

    pub async fn put_blob(
        &self,
        backup_ms: u64,
        referenced: ReferencedBlob,
        mut stored: impl Stream<Item = Result<Bytes>> + Unpin,
    ) -> Result<()> {
        self.check_owners_may_change(backup_ms).await?;
        let mut writer = self.data.restoring_writer(referenced)?;
        while let Some(piece) = stored.next().await {
            writer.push(piece?).await?;
        }
        let change = OwnerChange::Restore(RestoreOwner::RestoreBlob { content: writer.finish().await? });
        self.check_owners_may_change(backup_ms).await?;
        self.commit(Change::Owner { owner: referenced.blob.owner(), change }).await
    }

    /// Restores a pack of a user's records. Call it after all blobs of the user are restored.
    pub async fn put_records(&self, backup_ms: u64, user: UserId, pack: Pack, payloads: PackPayloads) -> Result<()> {
        self.check_owners_may_change(backup_ms).await?;
        let rows = group_by_owner_key(user, pack.rows, |row| OwnerSpace::owner_of(&row.key));
        let mut payloads = group_by_owner_key(user, payloads.payloads, |inline| Some(inline.blob.owner()));
        for (owner, rows) in rows {
            self.put_records_for_key(owner, rows, payloads.remove(&owner).unwrap_or_default()).await?;
        }
        for (owner, payloads) in payloads {
            self.put_records_for_key(owner, Vec::new(), payloads).await?;
        }
        Ok(())
    }

    async fn put_records_for_key(
        &self,
        owner: OwnerKey,
        rows: Vec<StoredRow>,
        payloads: Vec<InlinePayload>,
    ) -> Result<()> {
        let level = self.metadata.level();
        let translate = move |view: &dyn MetadataView| {
            let mut rows = rows.clone();
            backup::translate(view, owner, &mut rows, level).map(|clock| (rows, clock))
        };
        let (rows, clock) = self.metadata.read(Route::Owner(owner), translate).await?;
        let payload_batches = batches(payloads, |inline| inline.payload.len());
        let payload_batches = payload_batches.into_iter().map(|payloads| (Vec::new(), payloads));
        for (rows, payloads) in payload_batches.chain(row_batches(rows).into_iter().map(|rows| (rows, Vec::new()))) {
            let change = OwnerChange::Restore(RestoreOwner::RestoreRows { rows, payloads, clock });
            self.commit(Change::Owner { owner, change }).await?;
        }
        Ok(())
    }

    /// Restores a pack of account records. Call it after the records of all users are restored. `has_master_key` says
    /// whether this cluster has the master key of the backup.
    pub async fn put_accounts(&self, backup_ms: u64, mut pack: Pack, has_master_key: bool) -> Result<()> {
        pack.rows.retain(|row| has_master_key || !backup::needs_master_key(&row.key));
        self.put_system_rows(backup_ms, pack.rows).await
    }

    /// Restores the bucket names of a user, which makes the buckets reachable. Call it after the accounts are restored.
    /// Returns the names that another user took while the backup was being made.
    pub async fn restore_bucket_names(&self, backup_ms: u64, user: UserId) -> Result<Vec<String>> {
        if self.metadata.read(Route::System, move |view| account::query::user(view, user)).await?.is_none() {
            return Err(refused(&Refusal::NoSuchUser));
        }
        self.drop_replaced(backup_ms, user).await?;
        let level = self.metadata.level();
        let derive = move |view: &dyn MetadataView, owner: OwnerKey| backup::derived_rows(view, user, owner, level);
        let mut rows = self.metadata.read_keys(user, derive).await?.concat();
        let taken = self.names_taken_by_others(user, &rows).await?;
        let belongs_to = |row: &StoredRow, name: &String| {
            row.key == SystemSpace.bucket_name(name) || row.key == SystemSpace.user_bucket(user, name)
        };
        rows.retain(|row| !taken.iter().any(|name| belongs_to(row, name)));
        self.put_system_rows(backup_ms, rows).await?;
        Ok(taken)
    }

    pub async fn finish(&self, backup_ms: u64) -> Result<()> {
        self.commit(Change::System(SystemChange::Restore(RestoreCluster::FinishRestore { backup_ms }))).await
    }

    /// Drops the older of two buckets with the same name. A bucket that was deleted, and created again in another
    /// group, while the backup was being made is in the backup twice. No name leads to the older one, so nobody could
    /// ever free its bytes.
    async fn drop_replaced(&self, backup_ms: u64, user: UserId) -> Result<()> {
        let restore = self.metadata.read(Route::System, backup::restore).await?;
        if restore.is_none_or(|restore| restore.backup_ms != backup_ms) {
            return Err(refused(&Refusal::NoRestore));
        }
        let list = |view: &dyn MetadataView, owner: OwnerKey| -> Result<Vec<(String, u64, OwnerKey, BucketId)>> {
            let buckets = bucket::query::buckets(view, owner, "", None, usize::MAX)?;
            Ok(buckets.into_iter().map(|bucket| (bucket.name, bucket.created_ms, owner, bucket.id)).collect())
        };
        let mut buckets = self.metadata.read_keys(user, list).await?.concat();
        buckets.sort_unstable();
        let mut newer = None;
        while let Some((name, _, owner, bucket)) = buckets.pop() {
            if newer.as_ref() == Some(&name) {
                // The command is refused if the bucket has a locked version.
                self.metadata.commit(Change::Owner { owner, change: OwnerChange::DropBucket { bucket } }).await?;
            }
            newer = Some(name);
        }
        Ok(())
    }

    async fn names_taken_by_others(&self, user: UserId, rows: &[StoredRow]) -> Result<Vec<String>> {
        let keys: Vec<Bytes> = rows.iter().map(|row| row.key.clone()).collect();
        let look_up = move |view: &dyn MetadataView| {
            let mut taken = Vec::new();
            for key in &keys {
                if let key::Key::System(key::SystemKey::BucketName { name }) = key::parse(key)?
                    && bucket::query::bucket_name(view, &name)?.is_some_and(|record| record.owner != user)
                {
                    taken.push(name);
                }
            }
            Ok(taken)
        };
        self.metadata.read(Route::System, look_up).await
    }

    async fn put_system_rows(&self, backup_ms: u64, rows: Vec<StoredRow>) -> Result<()> {
        for rows in row_batches(rows) {
            let change = RestoreCluster::RestoreAccounts { backup_ms, rows };
            self.commit(Change::System(SystemChange::Restore(change))).await?;
        }
        Ok(())
    }

    async fn check_owners_may_change(&self, backup_ms: u64) -> Result<()> {
        match self.metadata.read(Route::System, backup::restore).await? {
            Some(restore) if restore.backup_ms == backup_ms && !restore.has_accounts => Ok(()),
            _ => Err(refused(&Refusal::NoRestore)),
        }
    }

    async fn commit(&self, change: Change) -> Result<()> {
        match self.metadata.commit(change).await? {
            Outcome::Done => Ok(()),
            Outcome::Refused(refusal) => Err(refused(&refusal)),
            other => Err(Error::new(ErrorKind::Internal, format!("unexpected outcome: {other:?}"))),
        }
    }
}

fn refused(refusal: &Refusal) -> Error {
    Error::new(ErrorKind::Conflict, refusal.to_string())
}

/// Groups items by owner key. An item that does not belong to the user is put under the user's own key, where it is
/// refused.
fn group_by_owner_key<T>(
    user: UserId,
    items: Vec<T>,
    key_of: impl Fn(&T) -> Option<OwnerKey>,
) -> BTreeMap<OwnerKey, Vec<T>> {
    let window = spread::window(user.owner_key());
    let mut by_key = BTreeMap::<OwnerKey, Vec<T>>::new();
    for item in items {
        let owner = key_of(&item).filter(|owner| window.contains(*owner)).unwrap_or(window.first);
        by_key.entry(owner).or_default().push(item);
    }
    by_key
}

fn row_batches(rows: Vec<StoredRow>) -> Vec<Vec<StoredRow>> {
    batches(rows, |row| row.key.len() + row.value.len())
}

fn batches<T>(items: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut bytes = COMMAND_BYTES;
    for item in items {
        if bytes >= COMMAND_BYTES {
            batches.push(Vec::new());
            bytes = 0;
        }
        bytes += bytes_of(&item);
        if let Some(batch) = batches.last_mut() {
            batch.push(item);
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::spread::SpreadKeysRecord;
    use crate::testing::{TestEngine, initialize, start};

    #[tokio::test(flavor = "multi_thread")]
    async fn of_two_buckets_with_one_name_a_restore_keeps_the_newer_one() {
        let engine = TestEngine::new();
        let cluster = start(&engine).await;
        initialize(&cluster).await;
        let metadata = cluster.metadata();
        let user = UserId::ROOT;
        metadata.set_level_for_test(Level(3));
        let backups = Backups::new(metadata.clone(), cluster.data());
        backups.begin(1).await.unwrap();
        let [older, newer] = [1, 2].map(BucketId::spread);
        for bucket in [older, newer] {
            let name = "twice".to_owned();
            let location = String::new();
            let change = OwnerChange::CreateBucket { spread: Some(bucket), name, location, object_lock: false };
            metadata.commit(Change::Owner { owner: user.key_of(bucket), change }).await.unwrap();
        }
        let keys =
            StoredRow { key: SystemSpace.spread_keys(user).into(), value: SpreadKeysRecord { count: 2 }.to_bytes() };
        backups.put_accounts(1, Pack { rows: vec![keys] }, true).await.unwrap();
        assert!(backups.restore_bucket_names(1, user).await.unwrap().is_empty());

        let (_, named) = metadata.find_bucket(user, "twice").await.unwrap().unwrap();
        assert_eq!(named.id, newer);
        let owner = user.key_of(older);
        let left = metadata.read(Route::Owner(owner), move |view| bucket::query::bucket_by_id(view, owner, older));
        assert_eq!(left.await.unwrap(), None);
        cluster.stop().await;
    }
}
