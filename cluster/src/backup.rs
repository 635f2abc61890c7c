//! Backup: reads the records and bytes of a cluster as they are stored, and restores them into another cluster
//! (docs/internals/backup.md). This module splits records into packs, and sends the commands of each step of a restore.
//! `onggi admin backup` writes the files of a backup, and runs the steps in order.
//!
//! Invariant: the packs of a user in one group, and their payloads, come from one consistent state. The groups of a user
//! with key ranges form a consistent cut. Every step of a restore can be repeated.

mod cut;
mod ranges;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use onggi_types::format::{Level, Record};
use sha2::{Digest, Sha256};

use crate::client::ranges::reconciliation::reconciling_error;
use crate::client::{HeldView, MetadataClient, Route};
use crate::data::{ContentStream, DataClient};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, OwnerKey, UserId};
use crate::metadata::backup::{
    self, InlinePayload, Pack, PackPayloads, ReferencedBlob, RestoreCluster, RestoreOwner, StoredRow,
};
use crate::metadata::bucket_range::RangeChange;
use crate::metadata::command::Change;
use crate::metadata::key::{self, BucketSpace, OwnerSpace, SystemSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::object::Content;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::{KeyRange, MetadataView};
use crate::metadata::{account, bucket, bucket_range, contents, spread};

pub use ranges::MissingNames;

use cut::{Corrections, Cut, Extent, GroupView};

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
    /// The user's first key in the next group, unless `cut` has that group.
    next_key: Option<OwnerKey>,
    cut: Option<Cut>,
}

impl Packs {
    pub async fn next(&mut self, known: &HashSet<PackName>) -> Result<Option<NextPack>> {
        let (pack, inline) = loop {
            if let Some(user) = self.user {
                self.backups.renew_lease(user);
            }
            if let Some(cut) = &mut self.cut {
                cut.keep_alive().await?;
            }
            let rest = self.rest.clone();
            let corrections = self.cut.as_ref().map(Cut::corrections).unwrap_or_default();
            let (pack, inline) = self.view.read(move |view| read_first_pack(view, &rest, &corrections)).await?;
            if !pack.rows.is_empty() || !self.enter_next_group().await? {
                break (pack, inline);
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

    /// Returns the names that the packs lack. There are none unless they come from `partial_packs`.
    pub fn missing_names(&self) -> &[MissingNames] {
        self.cut.as_ref().map_or(&[], |cut| &cut.missing)
    }

    /// Returns `false` after the last group.
    async fn enter_next_group(&mut self) -> Result<bool> {
        let Some(user) = self.user else { return Ok(false) };
        if let Some(cut) = &mut self.cut {
            let Some(GroupView { keys, view }) = cut.next_group() else { return Ok(false) };
            self.view = view;
            self.rest = OwnerSpace::owners_between(keys.first, keys.last);
            Ok(true)
        } else if let Some(first) = self.next_key {
            *self = self.backups.packs_from(user, first).await?;
            Ok(true)
        } else if self.backups.has_ranges(user).await? {
            // Names may have moved from a group that was not read yet to one that was. The client reads the user again.
            let context = "a bucket was divided into key ranges while its user was being read: try again";
            Err(Error::new(ErrorKind::Unavailable, context))
        } else {
            Ok(false)
        }
    }
}

/// Returns the first pack of a range, and the inline payloads that it references. Below the size limit, whether a pack
/// ends at a record depends only on that record, so a change leaves the other packs as they were.
fn read_first_pack(
    view: &dyn MetadataView,
    range: &KeyRange,
    corrections: &Corrections,
) -> Result<(Pack, BTreeSet<BlobId>)> {
    let mut pack = Pack::default();
    let mut inline = BTreeSet::new();
    let mut pack_bytes = 0;
    let mut failure = None;
    let mut add_row = |key: &[u8], value: &[u8]| {
        match backup::is_backed_up(key) {
            Ok(true) => {}
            Ok(false) => return ControlFlow::Continue(()),
            Err(error) => failure = Some(error),
        }
        let value = match corrections.apply(key, value) {
            Ok(Some(value)) => value,
            Ok(None) => return ControlFlow::Continue(()),
            Err(error) => {
                failure = Some(error);
                return ControlFlow::Break(());
            }
        };
        let mut row_bytes = (key.len() + value.len()) as u64;
        // A message has its inline payloads in its own value.
        match contents::referenced_by(key, &value) {
            Ok(Some((Content::Inline { blob, .. }, bytes))) => {
                inline.insert(blob);
                row_bytes += bytes;
            }
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
        pack.rows.push(StoredRow { key: Bytes::copy_from_slice(key), value });
        pack_bytes += row_bytes;
        let hash = Sha256::digest(key).iter().take(8).fold(0, |hash, byte| hash << 8 | u64::from(*byte));
        if hash % PACK_BYTES_MEAN < row_bytes || pack_bytes >= PACK_BYTES_MAX || failure.is_some() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    let mut flow = ControlFlow::Continue(());
    for part in corrections.without_received(range) {
        view.scan(part.bounds(), &mut |key, value| {
            flow = add_row(key, value);
            flow
        })?;
        if flow.is_break() {
            break;
        }
    }
    failure.map_or(Ok((pack, inline)), Err)
}

fn payloads(view: &dyn MetadataView, blobs: BTreeSet<BlobId>) -> Result<PackPayloads> {
    let read = |blob| match view.get(&key::inline_payload(blob))? {
        Some(payload) => Ok(InlinePayload { blob, payload }),
        None => Err(Error::new(ErrorKind::Corrupt, format!("the inline payload {blob:?} is missing"))),
    };
    Ok(PackPayloads { payloads: blobs.into_iter().map(read).collect::<Result<_>>()? })
}

/// Returns whether a key in `part` has a link to a key outside `known`. The system group assigns a key before the first
/// message to it, so a recovery has then discarded that entry, and the key may have a range.
fn has_unknown_peer(view: &dyn MetadataView, part: RangeRecord, known: RangeRecord) -> Result<bool> {
    for owner in spread::keys_in(view, part)? {
        if bucket_range::query::links(view, owner)?.iter().any(|(peer, _)| !known.contains(*peer)) {
            return Ok(true);
        }
    }
    Ok(false)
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
        self.check_may_back_up().await?;
        if let Some(user) = user {
            if !self.has_ranges(user).await? {
                return self.packs_from(user, user.owner_key()).await;
            }
            // The restored cluster would not know that its ranges and loans contradict each other.
            if self.is_reconciling().await? || self.metadata.is_reconciling(user).await? {
                return Err(reconciling_error());
            }
            return self.packs_of_cut(user, Extent::Whole).await;
        }
        let view = self.metadata.hold_view(Route::System).await?;
        Ok(Packs { backups: self.clone(), user, view, rest: SystemSpace.all(), next_key: None, cut: None })
    }

    /// Returns the packs of those groups of a user that can be read. Their restore needs `begin_reconciliation`.
    pub async fn partial_packs(&self, user: UserId) -> Result<Packs> {
        self.check_may_back_up().await?;
        self.packs_of_cut(user, Extent::Partial).await
    }

    async fn check_may_back_up(&self) -> Result<()> {
        self.level().await?;
        match self.metadata.read(Route::System, backup::restore).await? {
            Some(_) => Err(refused(&Refusal::Restoring)),
            None => Ok(()),
        }
    }

    /// Returns whether a bucket of the user was ever divided. The mark is written before the first name moves.
    async fn has_ranges(&self, user: UserId) -> Result<bool> {
        self.metadata.read(Route::System, move |view| Ok(view.get(&SystemSpace.ranged_user(user))?.is_some())).await
    }

    async fn packs_of_cut(&self, user: UserId, extent: Extent) -> Result<Packs> {
        self.data.readers().start_backup_lease(user.owner_key());
        let mut cut = Cut::open(&self.metadata, user, extent).await?;
        let first = cut.next_group().ok_or_else(|| Error::new(ErrorKind::Internal, "the user has no group"))?;
        let rest = OwnerSpace::owners_between(first.keys.first, first.keys.last);
        Ok(Packs { backups: self.clone(), user: Some(user), view: first.view, rest, next_key: None, cut: Some(cut) })
    }

    /// Returns the packs of a user, starting at the owner key `first`.
    async fn packs_from(&self, user: UserId, first: OwnerKey) -> Result<Packs> {
        self.data.readers().start_backup_lease(user.owner_key());
        let mut view = self.metadata.hold_view(Route::Owner(first)).await?;
        // Read the user's keys after taking the view, so that they include every bucket and every peer in it.
        let known = self.metadata.keys_of(user).await?;
        let keys = RangeRecord { first, last: known.last.max(first) };
        let last = self.metadata.first_part(keys).last;
        if view.read(move |view| has_unknown_peer(view, RangeRecord { first, last }, known)).await? {
            return Err(self.metadata.report_contradiction().await);
        }
        let next_key = keys.after(last).map(|rest| rest.first);
        let rest = OwnerSpace::owners_between(first, last);
        Ok(Packs { backups: self.clone(), user: Some(user), view, rest, next_key, cut: None })
    }

    /// Keeps the deleted blobs of a user for another minute, as every read of a backup does.
    pub fn renew_lease(&self, user: UserId) {
        self.data.readers().renew_backup_lease(user.owner_key());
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
        if self.metadata.read(Route::System, backup::restore).await?.is_some_and(|restore| restore.has_accounts) {
            return Ok(true);
        }
        if self.has_ranges(UserId::ROOT).await? {
            self.forget_earlier_ranges().await?;
        }
        Ok(false)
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
        mut rows: Vec<StoredRow>,
        payloads: Vec<InlinePayload>,
    ) -> Result<()> {
        let level = self.metadata.level();
        let borrowed = backup::borrowed_blobs(owner, &rows)?;
        if !borrowed.is_empty() {
            backup::translate_borrowed(&self.restored_ids(borrowed).await?, &mut rows, level)?;
        }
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

    /// Looks up the blobs under the keys in their IDs, which may be in any group.
    async fn restored_ids(&self, blobs: BTreeSet<BlobId>) -> Result<BTreeMap<BlobId, Option<BlobId>>> {
        let mut by_key = BTreeMap::<OwnerKey, Vec<BlobId>>::new();
        for blob in blobs {
            by_key.entry(blob.owner()).or_default().push(blob);
        }
        let mut restored = BTreeMap::new();
        for (owner, blobs) in by_key {
            let look_up = move |view: &dyn MetadataView| -> Result<Vec<(BlobId, Option<BlobId>)>> {
                blobs.iter().map(|blob| Ok((*blob, backup::restored_blob(view, *blob)?))).collect()
            };
            restored.extend(self.metadata.read(Route::Owner(owner), look_up).await?);
        }
        Ok(restored)
    }

    /// Restores a pack of account records. Call it after the records of all users are restored. `has_master_key` says
    /// whether this cluster has the master key of the backup.
    pub async fn put_accounts(&self, backup_ms: u64, mut pack: Pack, has_master_key: bool) -> Result<()> {
        if !has_master_key {
            pack.rows = pack.rows.into_iter().filter_map(backup::without_master_key).collect();
        }
        self.put_system_rows(backup_ms, pack.rows).await
    }

    /// Restores the bucket names of a user, which makes the buckets reachable. Call it after the accounts are restored.
    /// Returns the names that another user took while the backup was being made.
    pub async fn restore_bucket_names(&self, backup_ms: u64, user: UserId) -> Result<Vec<String>> {
        if self.metadata.read(Route::System, move |view| account::query::user(view, user)).await?.is_none() {
            return Err(refused(&Refusal::NoSuchUser));
        }
        let restore = self.metadata.read(Route::System, backup::restore).await?;
        if restore.is_none_or(|restore| restore.backup_ms != backup_ms) {
            return Err(refused(&Refusal::NoRestore));
        }
        self.restore_ranges(backup_ms, user).await?;
        self.drop_replaced(user).await?;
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

    /// Ends a restore. If names are in no key range, it requests the reconciliation that gives them to one.
    pub async fn finish(&self, backup_ms: u64) -> Result<()> {
        // A round holds up the restore of other users, so it comes last. It is requested before the restore ends, because
        // nobody would repeat the request after a crash. A partial backup has had its round by now, and lacks no names.
        let (_, restoring_ms) = self.state().await?;
        if restoring_ms == Some(backup_ms) && !self.missing_names().await?.is_empty() {
            self.metadata.request_reconciliation().await?;
        }
        self.commit(Change::System(SystemChange::Restore(RestoreCluster::FinishRestore { backup_ms }))).await
    }

    /// Drops the older of two buckets with the same name. A bucket that was deleted, and created again in another
    /// group, while the backup was being made is in the backup twice. No name leads to the older one, so nobody could
    /// ever free its bytes.
    async fn drop_replaced(&self, user: UserId) -> Result<()> {
        let list = |view: &dyn MetadataView, owner: OwnerKey| -> Result<Vec<(String, u64, OwnerKey, BucketId)>> {
            let buckets = bucket::query::buckets(view, owner, "", None, usize::MAX)?;
            let homes = buckets.into_iter().filter(|bucket| bucket.is_home());
            Ok(homes.map(|bucket| (bucket.name, bucket.created_ms, owner, bucket.id)).collect())
        };
        let mut buckets = self.metadata.read_keys(user, list).await?.concat();
        buckets.sort_unstable();
        let mut newer = None;
        while let Some((name, _, owner, bucket)) = buckets.pop() {
            if newer.as_ref() == Some(&name) {
                // Either way, the bucket stays if it has a locked version.
                let drop = Change::Owner { owner, change: OwnerChange::DropBucket { bucket } };
                match self.metadata.commit(drop).await? {
                    Outcome::Refused(Refusal::BucketDivided) => {
                        self.metadata.commit_range(owner, RangeChange::CloseBucket { home: bucket }).await?;
                        self.metadata.finish_drop(BucketSpace::new(owner, bucket)).await?;
                    }
                    Outcome::Refused(Refusal::RangeBusy) => return Err(reconciling_error()),
                    _ => {}
                }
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
        expect_done(self.metadata.commit(change).await?)
    }
}

fn expect_done(outcome: Outcome) -> Result<()> {
    match outcome {
        Outcome::Done => Ok(()),
        Outcome::Refused(refusal) => Err(refused(&refusal)),
        other => Err(Error::new(ErrorKind::Internal, format!("unexpected outcome: {other:?}"))),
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
mod backup_test;
