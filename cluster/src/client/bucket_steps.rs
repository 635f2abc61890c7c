//! Bucket steps: creates and deletes buckets across two groups, the system group (names) and the owner's group
//! (records).
//! Owns: the order of the steps, and finishing what a crash interrupted.
//! Does not own: the decision at each step (`apply`).
//!
//! ```text
//! create   1. system: reserve name (pending)   2. owner: create bucket with its settings   3. system: confirm name
//! delete   1. owner: delete bucket, if empty   2. system: release name
//! drop     1. system: mark bucket as dropped   2. owner: delete bucket with its contents   3. system: release name
//! ```
//!
//! The rows of a dropped bucket are deleted later, a few at a time (`dropped_buckets`).
//!
//! Invariant: a name that is not pending has a bucket, or its bucket was just deleted. A bucket exists for clients only
//! if its name is not pending, so nobody sees an incomplete one. The two records show how to finish what was
//! interrupted: a pending name continues with step 3, and a confirmed name without a bucket is released.
//!
//! Step 2 of a creation uses the reservation as its request ID. If it is repeated late, after the bucket was confirmed
//! and deleted again, it is the same request: it gets the first answer and creates nothing.

use std::time::Duration;

use onggi_tasks::spawn;
use onggi_types::layout::SpreadBuckets;
use tokio_util::sync::CancellationToken;

use crate::client::ranges::reconciliation::reconciling_error;
use crate::client::{MetadataClient, NeedsUpgrade, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey, RequestId, UserId};
use crate::metadata::acl::Acl;
use crate::metadata::bucket::{self, BucketNameRecord, InitialSettings, Ownership};
use crate::metadata::bucket_range;
use crate::metadata::command::{Change, Command};
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::NodeState;
use crate::metadata::names::DRIVE_SUFFIX;
use crate::metadata::object::Pairs;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::upload::query::ListUploads;
use crate::metadata::upload::{self, UploadRecord};
use crate::metadata::view::MetadataView;

/// Number of names that the janitor reads at once.
const PAGE_NAMES: usize = 500;

/// A creation younger than this may still be in progress. Finishing it would only repeat its steps.
const PENDING_AGE_MIN_MS: u64 = 60_000;

/// How often the janitor runs. That is rarely, because only a crash or a lost group during a creation or deletion
/// leaves something to finish.
const JANITOR_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// How often a deletion merges the key ranges of a bucket that is split again meanwhile.
const MERGES_MAX: u32 = 3;

/// Settings of a new bucket.
#[derive(Clone, Debug, Default)]
pub struct NewBucket {
    pub location: String,
    pub object_lock: bool,
    pub tags: Pairs,
    pub ownership: Ownership,
    pub acl: Option<Acl>,
}

impl MetadataClient {
    /// Creates a bucket, or the bucket of a drive if `name` ends in `DRIVE_SUFFIX`. Returns `BucketCreated` or the
    /// refusal. Continues if the caller is dropped.
    pub async fn create_bucket(&self, owner: UserId, name: String, location: String) -> Result<Outcome> {
        self.create_bucket_with(owner, name, NewBucket { location, ..NewBucket::default() }).await
    }

    /// Like `create_bucket`, with settings.
    pub async fn create_bucket_with(&self, owner: UserId, name: String, new: NewBucket) -> Result<Outcome> {
        let client = self.clone();
        let is_spread = self.spreads_buckets().await;
        in_own_task(async move { client.create_bucket_steps(owner, name, new, is_spread).await }).await
    }

    async fn spreads_buckets(&self) -> bool {
        match self.inner.spread_buckets {
            SpreadBuckets::Auto => {
                let placement = self.inner.proposer.placement();
                let disks = placement.nodes.values().filter(|node| node.state != NodeState::Removed).count();
                // Waiting for the level would hold up every creation during an upgrade.
                disks > 1 && self.level() >= SystemChange::SPREAD_BUCKETS_LEVEL
            }
            SpreadBuckets::Always => self.has_reached_level(SystemChange::SPREAD_BUCKETS_LEVEL).await,
            SpreadBuckets::Never => false,
        }
    }

    /// Deletes an empty bucket. Returns `Done` or the refusal. Continues if the caller is dropped.
    pub async fn delete_bucket(&self, owner: UserId, name: String) -> Result<Outcome> {
        let client = self.clone();
        in_own_task(async move { client.delete_bucket_steps(owner, name).await }).await
    }

    pub(crate) async fn create_bucket_steps(
        &self,
        owner: UserId,
        name: String,
        new: NewBucket,
        is_spread: bool,
    ) -> Result<Outcome> {
        let NewBucket { location, object_lock, tags, ownership, acl } = new;
        let settings = InitialSettings { tags, ownership, acl };
        let reserves_settings = settings != InitialSettings::default()
            && !name.ends_with(DRIVE_SUFFIX)
            && self.level() >= SystemChange::INITIAL_SETTINGS_LEVEL;
        let (reserved_settings, later_settings) =
            if reserves_settings { (Some(Box::new(settings)), InitialSettings::default()) } else { (None, settings) };
        let reserve = SystemChange::ReserveBucketName {
            name: name.clone(),
            owner,
            location,
            object_lock,
            spreads: is_spread,
            settings: reserved_settings,
        };
        let reservation = match self.commit(Change::System(reserve)).await? {
            Outcome::BucketReserved { reservation } => reservation,
            exists @ Outcome::Refused(Refusal::BucketOwnedByYou) => {
                // A request with other settings may only have reserved the name, but the caller now expects a bucket.
                if let Some(record) = self.name_record(&name).await?.filter(|record| record.pending) {
                    self.finish_creation(&name, &record, &InitialSettings::default(), true).await?;
                }
                return Ok(exists);
            }
            refused => return Ok(refused),
        };
        // The record has the time that every attempt at step 2 must use, whoever makes it.
        let Some(record) = self.name_record(&name).await?.filter(|record| record.reservation == reservation) else {
            return Err(Error::new(ErrorKind::Unavailable, format!("the reservation of {name} was released")));
        };
        match self.finish_creation(&name, &record, &later_settings, false).await {
            // The janitor finishes the creation, so the error must not say that nothing has happened. A drive is created
            // at its first use, so its client cannot tell the difference.
            Err(error) if is_temporary(&error) && !name.ends_with(DRIVE_SUFFIX) => {
                Err(Error::caused_by(ErrorKind::OutcomeUnknown, "the bucket may still be created", error))
            }
            created => created,
        }
    }

    /// Runs steps 2 and 3 of a creation. `is_retry` means that step 2 may have been done before. `later_settings` are
    /// those that the reservation could not carry.
    async fn finish_creation(
        &self,
        name: &str,
        record: &BucketNameRecord,
        later_settings: &InitialSettings,
        is_retry: bool,
    ) -> Result<Outcome> {
        let owner = record.key();
        let reservation = record.reservation;
        // The group would give out the id of a lost home again, and that bucket's other ranges would then be dropped.
        if record.spread.is_none() && Box::pin(self.may_have_lost_home(owner)).await? {
            return Err(reconciling_error());
        }
        let change = if record.spread.is_none() && name.ends_with(DRIVE_SUFFIX) {
            OwnerChange::CreateTree { name: name.to_owned() }
        } else {
            OwnerChange::CreateBucket {
                spread: record.spread,
                name: name.to_owned(),
                location: record.location.clone(),
                object_lock: record.object_lock,
                settings: record.settings.clone(),
            }
        };
        let command = Command {
            retry: is_retry,
            ..Command::new(reservation, record.reserved_ms, Change::Owner { owner, change })
        };
        let created = self.commit_command(command).await?;
        let created = match created {
            Outcome::BucketCreated { .. } => created,
            // The group has forgotten the request. The name was never confirmed, so a bucket of this name belongs to
            // this reservation.
            Outcome::Refused(Refusal::RequestTooOld) => match self.bucket_id(owner, name).await? {
                Some(bucket) => Outcome::BucketCreated { bucket },
                None => return self.release_bucket_name(name, reservation).await,
            },
            refused => {
                self.release_bucket_name(name, reservation).await?;
                return Ok(refused);
            }
        };
        if let Outcome::BucketCreated { bucket } = created {
            self.apply_initial_settings(owner, bucket, later_settings).await?;
        }
        let confirm = SystemChange::ConfirmBucketName { name: name.to_owned(), reservation };
        match self.commit(Change::System(confirm)).await? {
            Outcome::Done => Ok(created),
            _ => Err(Error::new(ErrorKind::Unavailable, format!("the reservation of {name} was released"))),
        }
    }

    /// Applies settings that the reservation could not carry, as below format level 4. After a crash, the client tries
    /// again, gets the same reservation and applies them. The janitor cannot, because it does not know them.
    async fn apply_initial_settings(
        &self,
        owner: OwnerKey,
        bucket: BucketId,
        settings: &InitialSettings,
    ) -> Result<()> {
        for setting in settings.changes() {
            let change = OwnerChange::SetBucketSetting { bucket, setting };
            match self.commit(Change::Owner { owner, change }).await? {
                Outcome::Done => {}
                other => return Err(Error::new(ErrorKind::Internal, format!("set up bucket {}: {other:?}", bucket.0))),
            }
        }
        Ok(())
    }

    /// Deletes a bucket with its contents. Returns `Done` or the refusal. Continues if the caller is dropped.
    pub async fn drop_bucket(&self, owner: UserId, name: String) -> Result<Outcome> {
        let client = self.clone();
        in_own_task(async move { client.drop_bucket_steps(owner, name).await }).await
    }

    pub(crate) async fn drop_bucket_steps(&self, owner: UserId, name: String) -> Result<Outcome> {
        self.check_level().await?;
        let Some(record) = self.name_record(&name).await?.filter(|record| record.owner == owner) else {
            return Ok(Outcome::Refused(Refusal::NoSuchBucket));
        };
        if record.pending {
            // The creation may have reached step 2: finish it before dropping the bucket.
            self.finish_creation(&name, &record, &InitialSettings::default(), true).await?;
        }
        let Some(bucket) = self.bucket_id(record.key(), &name).await? else {
            return self.release_name_without_bucket(&name, &record).await;
        };
        let uploads = Box::pin(self.mirror_uploads(BucketSpace::new(record.key(), bucket))).await?;
        self.commit(Change::System(SystemChange::MarkDropped { user: owner, bucket })).await?;
        let change = Change::Owner { owner: record.key(), change: OwnerChange::DropBucket { bucket } };
        let outcome = match self.commit(change).await? {
            Outcome::Refused(Refusal::BucketDivided) => {
                self.drop_divided(BucketSpace::new(record.key(), bucket)).await?
            }
            outcome => outcome,
        };
        match outcome {
            Outcome::Done => {}
            // The mark stays until the bucket is gone, because another request may drop it at the same time.
            refused => return Ok(refused),
        }
        self.release_bucket_name(&name, record.reservation).await?;
        Box::pin(self.abort_mirror_uploads(uploads)).await;
        Ok(Outcome::Done)
    }

    async fn delete_bucket_steps(&self, owner: UserId, name: String) -> Result<Outcome> {
        let record = self.name_record(&name).await?;
        let Some(record) = record.filter(|record| record.owner == owner && !record.pending) else {
            return Ok(Outcome::Refused(Refusal::NoSuchBucket));
        };
        let Some(bucket) = self.bucket_id(record.key(), &name).await? else {
            // An earlier deletion stopped after step 1.
            return self.release_name_without_bucket(&name, &record).await;
        };
        let change = Change::Owner { owner: record.key(), change: OwnerChange::DeleteBucket { bucket } };
        let uploads = Box::pin(self.mirror_uploads(BucketSpace::new(record.key(), bucket))).await?;
        let mut merges_left = MERGES_MAX;
        loop {
            match self.commit(change.clone()).await? {
                Outcome::Done => break,
                // One command deletes only some of the bucket's records about other regions and renames.
                Outcome::Purged { .. } => {}
                Outcome::Refused(Refusal::BucketDivided) if merges_left > 0 => {
                    merges_left -= 1;
                    if let Err(refusal) = self.merge_empty_ranges(BucketSpace::new(record.key(), bucket)).await? {
                        return Ok(Outcome::Refused(refusal));
                    }
                }
                Outcome::Refused(Refusal::BucketDivided) => return Ok(Outcome::Refused(Refusal::RangeBusy)),
                refused => return Ok(refused),
            }
        }
        self.release_bucket_name(&name, record.reservation).await?;
        Box::pin(self.abort_mirror_uploads(uploads)).await;
        Ok(Outcome::Done)
    }

    /// Fails unless all nodes support dropped buckets. It runs before the first step.
    pub(crate) async fn check_level(&self) -> Result<()> {
        if self.has_reached_level(OwnerChange::DROP_BUCKET_LEVEL).await {
            Ok(())
        } else {
            let reason =
                "a machine still runs an older release: upgrade all machines to delete buckets that are not empty";
            Err(Error::new(ErrorKind::Conflict, reason))
        }
    }

    /// Releases the name. If this reservation does not exist, the name was released before.
    async fn release_bucket_name(&self, name: &str, reservation: RequestId) -> Result<Outcome> {
        let release = SystemChange::ReleaseBucketName { name: name.to_owned(), reservation };
        self.commit(Change::System(release)).await
    }

    /// Returns the refusal for a request to the missing bucket. The name stays if a reconciliation may bring that back.
    async fn release_name_without_bucket(&self, name: &str, record: &BucketNameRecord) -> Result<Outcome> {
        // The round may also have created it since the caller's read.
        let may_return = Box::pin(self.may_have_lost_home(record.key())).await?;
        if may_return || self.bucket_id(record.key(), name).await?.is_some() {
            return Ok(Outcome::Refused(Refusal::RangeBusy));
        }
        self.release_bucket_name(name, record.reservation).await?;
        Ok(Outcome::Refused(Refusal::NoSuchBucket))
    }

    async fn name_record(&self, name: &str) -> Result<Option<BucketNameRecord>> {
        let name = name.to_owned();
        self.read(Route::System, move |view| bucket::query::bucket_name(view, &name)).await
    }

    async fn bucket_id(&self, owner: OwnerKey, name: &str) -> Result<Option<BucketId>> {
        let name = name.to_owned();
        let bucket = self.read(Route::Owner(owner), move |view| bucket::query::bucket(view, owner, &name)).await?;
        Ok(bucket.map(|bucket| bucket.id))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JanitorPass {
    /// This node's own creations and deletions ended when it stopped. The pass finishes all creations, even young ones.
    /// In a small cluster, it also checks the buckets that other nodes lead.
    AtStart,
    /// The pass checks only the buckets whose group this node leads.
    Periodic,
}

/// Finishes interrupted creations and deletions, and aborts abandoned uploads from other regions. Runs at the start,
/// and then at intervals until `stop`.
pub(crate) async fn run_janitor(client: MetadataClient, stop: CancellationToken) {
    let mut pass = JanitorPass::AtStart;
    loop {
        if let Err(error) = client.finish_all_interrupted(pass, &stop).await
            && !stop.is_cancelled()
        {
            tracing::warn!(%error, "could not finish all interrupted creations and deletions of buckets");
        }
        pass = JanitorPass::Periodic;
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(JANITOR_INTERVAL) => {}
        }
    }
}

impl MetadataClient {
    /// Makes one pass over all bucket names, and finishes interrupted creations and deletions. A bucket that fails does not
    /// end the pass, which returns the first error.
    pub(crate) async fn finish_all_interrupted(&self, pass: JanitorPass, stop: &CancellationToken) -> Result<()> {
        let is_start = pass == JanitorPass::AtStart;
        let checks_all_buckets = is_start && !self.is_large_cluster();
        let mut after: Option<String> = None;
        let mut result = Ok(());
        while !stop.is_cancelled() {
            let from = after.take();
            let read = move |view: &dyn MetadataView| bucket::query::bucket_names(view, from.as_deref(), PAGE_NAMES);
            let page = self.read_for_job(None, read).await?;
            for (name, record) in page.iter().filter(|(_, record)| self.reaches_owner(record.key())) {
                let is_led_locally = self.leads(record.key());
                if record.pending {
                    let is_old = self.now_ms().saturating_sub(record.reserved_ms) >= PENDING_AGE_MIN_MS;
                    if is_start || is_led_locally && is_old {
                        result = result.and(self.finish_if_pending(name, record.reservation).await);
                    }
                } else if is_led_locally || checks_all_buckets {
                    result = result.and(self.check_bucket(name, record.key()).await);
                }
            }
            match page.into_iter().last() {
                Some((last, _)) => after = Some(last),
                None => return result.and(self.abort_abandoned_uploads_in_ranges().await),
            }
        }
        result
    }

    /// Releases a name whose bucket is gone.
    pub(crate) async fn release_name_if_deleted(&self, name: &str) -> Result<()> {
        if let Some(record) = self.name_record(name).await?.filter(|record| !record.pending)
            && self.bucket_id(record.key(), name).await?.is_none()
        {
            self.release_name_without_bucket(name, &record).await?;
        }
        Ok(())
    }

    /// Reads the name again, because the list of names may be behind.
    async fn finish_if_pending(&self, name: &str, reservation: RequestId) -> Result<()> {
        let record = self.name_record(name).await?;
        if let Some(record) = record.filter(|record| record.pending && record.reservation == reservation) {
            let outcome = self.finish_creation(name, &record, &InitialSettings::default(), true).await?;
            tracing::info!(bucket = name, ?outcome, "finished the creation of a bucket");
        }
        Ok(())
    }

    /// Releases the name if its bucket is gone, and otherwise aborts the abandoned uploads in the bucket's home.
    async fn check_bucket(&self, name: &str, owner: OwnerKey) -> Result<()> {
        let Some(bucket) = self.bucket_id(owner, name).await? else {
            tracing::info!(bucket = name, "finishing the deletion of a bucket");
            return self.release_name_if_deleted(name).await;
        };
        if self.leads(owner) {
            self.abort_abandoned_replica_uploads(owner, bucket, REPLICA_UPLOAD_RETENTION).await?;
        }
        Ok(())
    }

    /// Aborts the abandoned uploads in the other key ranges that this node leads. Their home may be in another group.
    async fn abort_abandoned_uploads_in_ranges(&self) -> Result<()> {
        let mut result = Ok(());
        for (user, home, map) in self.read_for_job(None, bucket_range::query::maps).await? {
            for range in map.ids() {
                let owner = user.key_of(range);
                if range != home && self.leads(owner) {
                    result =
                        result.and(self.abort_abandoned_replica_uploads(owner, range, REPLICA_UPLOAD_RETENTION).await);
                }
            }
        }
        result
    }
}

fn is_temporary(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NotLeader | ErrorKind::Unavailable | ErrorKind::Overloaded)
        && !NeedsUpgrade::is_cause_of(error)
}

pub(crate) async fn in_own_task<T: Send + 'static>(
    steps: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let result = spawn(steps).await;
    result.map_err(|panic| Error::caused_by(ErrorKind::OutcomeUnknown, "create or delete buckets", panic))?
}

// Aborts abandoned uploads from other regions, whose version was deleted at its source or is no longer replicated here
// by any rule. Uploads of clients are not affected: they stay until somebody aborts them, as in Amazon S3.

/// How long an upload from another region is kept after its last part. A region that was unreachable for less time
/// continues a large version where it stopped.
pub(crate) const REPLICA_UPLOAD_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// Number of uploads per read.
const PAGE: usize = 500;

/// Maximum number of parts of an upload.
const PARTS_MAX: usize = 10_000;

impl MetadataClient {
    /// Aborts uploads from other regions whose last part came more than `retention` ago, in one bucket or key range.
    /// Until then, their parts count against the quota.
    pub async fn abort_abandoned_replica_uploads(
        &self,
        owner: OwnerKey,
        bucket: BucketId,
        retention: Duration,
    ) -> Result<()> {
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let before_ms = self.now_ms().saturating_sub(retention_ms);
        let space = BucketSpace::new(owner, bucket);
        let mut after = None;
        loop {
            let list = ListUploads { after, limit: PAGE, ..ListUploads::default() };
            let read = move |view: &dyn MetadataView| bucket_range::query::available_uploads(view, space, &list);
            let page = self.read(Route::Owner(owner), read).await?;
            for upload in page.uploads.into_iter().filter(UploadRecord::is_arrival) {
                if self.last_part_ms(space, &upload).await? <= before_ms {
                    // Refused if the upload has just been completed. A sender that still needs it starts again.
                    let abort = OwnerChange::AbortUpload { bucket, key: upload.key, upload: upload.upload };
                    self.commit(Change::Owner { owner, change: abort }).await?;
                }
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    async fn last_part_ms(&self, space: BucketSpace, upload: &UploadRecord) -> Result<u64> {
        let id = upload.upload;
        // The upload may have moved to another key range, with its parts, since it was listed.
        let read = self.read_name(space.into(), upload.key.clone(), move |view, owner, range| {
            upload::query::parts(view, owner, range.id, id, 0, PARTS_MAX)
        });
        let parts = read.await?.map(|in_range| in_range.found).unwrap_or_default();
        Ok(parts.iter().map(|piece| piece.modified_ms).fold(upload.initiated_ms, u64::max))
    }
}

#[cfg(test)]
pub(crate) mod bucket_steps_test;
