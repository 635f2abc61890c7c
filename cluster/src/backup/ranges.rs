//! Brings the restored key ranges of a user to rest, and rebuilds their maps (docs/internals/backup.md). A backup has
//! the ranges in the middle of their moves, renames and deletions, but not the system group's records of them.
//!
//! Invariant: every step can be repeated, and no move begins during a restore.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Record;

use crate::backup::{Backups, expect_done, refused};
use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, GroupId, OwnerKey, UserId};
use crate::metadata::backup::{self, StoredRow};
use crate::metadata::bucket;
use crate::metadata::bucket_range::map::{MappedRange, RangeMapRecord};
use crate::metadata::bucket_range::{
    BucketRange, Edge, Goal, NameRange, ParcelLimit, RangeChange, RangeMove, SettingsCopy, query,
};
use crate::metadata::key::{BucketSpace, SystemSpace};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;

/// The most rounds of deliveries. The first has all parcels, and the second the results of renames. Later rounds only
/// pass on returned loans, which the job of key ranges does as well.
const DELIVERY_ROUNDS_MAX: usize = 8;

/// Longer than a courier takes from reading its messages to the end of its last attempt.
const LATE_DELIVERIES_WAIT: Duration = Duration::from_secs(15);

type Ranges = BTreeMap<BucketId, BucketRange>;

/// Names of a bucket whose key range a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingNames {
    pub bucket: String,
    pub names: NameRange,
}

impl Backups {
    /// Returns the gaps in the buckets that have been restored so far. Returns none unless a restore is under way,
    /// because only then is no name in a parcel.
    pub async fn missing_names(&self) -> Result<Vec<MissingNames>> {
        let mut missing = Vec::new();
        if self.metadata.read(Route::System, backup::restore).await?.is_none_or(|restore| !restore.has_accounts) {
            return Ok(missing);
        }
        // A user gets the mark when the ranges are at rest, or from the reconciliation that brings them to rest.
        for user in self.metadata.read(Route::System, query::ranged_users).await? {
            for (home, ranges) in self.ranges_by_home(user).await? {
                for names in gaps(ranges.values().filter_map(|range| range.names.as_ref())) {
                    let record = self.metadata.bucket_record(BucketSpace::for_user(user, home)).await?;
                    missing.extend(record.map(|record| MissingNames { bucket: record.name, names }));
                }
            }
        }
        Ok(missing)
    }

    /// Begins the reconciliation that a partial backup needs, because its ranges, links and loans lack their other sides.
    /// Call it after the bucket names of all other users, and restore the remaining ones when `is_reconciling` is false.
    pub async fn begin_reconciliation(&self, backup_ms: u64) -> Result<()> {
        match self.metadata.read(Route::System, backup::restore).await? {
            Some(restore) if restore.backup_ms == backup_ms && restore.has_accounts => {
                self.metadata.request_reconciliation().await
            }
            _ => Err(refused(&Refusal::NoRestore)),
        }
    }

    pub async fn is_reconciling(&self) -> Result<bool> {
        Ok(self.metadata.recovery_state(GroupId::SYSTEM).await?.is_reconciling())
    }

    /// Deletes what the divided buckets of root have left in this cluster. The restored ranges would skip messages by
    /// the numbers of these links. Call it before the first record is restored.
    pub(super) async fn forget_earlier_ranges(&self) -> Result<()> {
        let user = UserId::ROOT;
        self.deliver_all(user).await?;
        // Root has no bucket, so no recovery needs its parcels. They would stay for as long as a replica is down.
        for (from, to, _) in self.metadata.read_keys(user, links_under).await?.concat() {
            self.metadata.delete_kept_through(from, to, u64::MAX).await?;
        }
        let sent = self.metadata.messages_at_rest(user).await?;
        tokio::time::sleep(LATE_DELIVERIES_WAIT).await;
        if sent.is_none() || self.metadata.messages_at_rest(user).await? != sent {
            let context = "the key ranges that root had in this cluster are still being removed: try again";
            return Err(Error::new(ErrorKind::Unavailable, context));
        }
        self.metadata.forget_ranges(user).await
    }

    /// Does nothing for a user without key ranges. Call it after the accounts, which say what keys the user has.
    pub(super) async fn restore_ranges(&self, backup_ms: u64, user: UserId) -> Result<()> {
        let has_links = self.deliver_all(user).await?;
        let mut buckets = self.ranges_by_home(user).await?;
        if buckets.values().flat_map(Ranges::values).any(|range| range.partial.is_some()) {
            for (home, ranges) in &buckets {
                if ranges.contains_key(home) {
                    self.finish_partial_names(BucketSpace::for_user(user, *home), ranges).await?;
                }
            }
            self.deliver_all(user).await?;
            buckets = self.ranges_by_home(user).await?;
        }
        if !has_links && buckets.is_empty() {
            return Ok(());
        }
        let mut rows = vec![StoredRow { key: SystemSpace.ranged_user(user).into(), value: Bytes::new() }];
        let mut homes = Vec::new();
        for (home, ranges) in buckets {
            let home = BucketSpace::for_user(user, home);
            if ranges.contains_key(&home.bucket) {
                self.settle_bucket(home, &ranges).await?;
                let value = rebuilt_map(home, &ranges).to_bytes_at(OwnerChange::KEY_RANGES_LEVEL);
                rows.push(StoredRow { key: SystemSpace.range_map(user, home.bucket).into(), value });
                homes.push(home);
            } else {
                for bucket in ranges.into_keys() {
                    let drop = RangeChange::DropRange { home: home.bucket, bucket };
                    self.change_range(user.key_of(bucket), drop).await?;
                }
            }
        }
        // The buckets are open by now. The job of key ranges would drop a closed bucket that has a map.
        self.put_system_rows(backup_ms, rows).await?;
        for home in homes {
            self.metadata.share_settings(home).await?;
        }
        Ok(())
    }

    async fn ranges_by_home(&self, user: UserId) -> Result<BTreeMap<BucketId, Ranges>> {
        let mut buckets = BTreeMap::<BucketId, Ranges>::new();
        for (id, range) in self.metadata.read_keys(user, ranges_under).await?.into_iter().flatten() {
            buckets.entry(range.home).or_default().insert(id, range);
        }
        Ok(buckets)
    }

    /// Sends the remaining rows of each name that was moving in several parcels, and ends its move.
    async fn finish_partial_names(&self, home: BucketSpace, ranges: &Ranges) -> Result<()> {
        for (&bucket, range) in ranges {
            let Some(remainder) = range.moving.as_ref().and_then(|moving| moving.remainder.as_ref()) else { continue };
            let source = home.sibling(bucket);
            let target = home.sibling(remainder.target);
            // A closed range sends no parcel, and there is no map yet by which the settings could be shared.
            self.open_bucket(home, ranges).await?;
            let read = move |view: &dyn MetadataView| SettingsCopy::read(view, home);
            if let Some(settings) = self.metadata.read(Route::Owner(home.owner), read).await? {
                self.change_range(source.owner, RangeChange::AdoptSettings { bucket, settings }).await?;
            }
            let step = self.stop_move(home, bucket, range.move_epoch).await?;
            loop {
                self.metadata.deliver_messages(source.owner, target.owner).await?;
                match self.metadata.commit_range(source.owner, step.clone()).await? {
                    Outcome::MoveStepped { more: true } => {}
                    Outcome::MoveStepped { more: false } => break,
                    outcome => return expect_done(outcome),
                }
            }
        }
        Ok(())
    }

    /// Stops the move of a range, and returns the change that takes its remaining steps.
    async fn stop_move(&self, home: BucketSpace, source: BucketId, epoch: u64) -> Result<RangeChange> {
        self.change_range(home.sibling(source).owner, RangeChange::StopMove { home: home.bucket, source, epoch })
            .await?;
        // A move that is stopped continues from the record of its source, so this target, edge and goal do not matter.
        let range_move = RangeMove { epoch, source, target: source, edge: Edge::Upper, goal: Goal::All };
        Ok(RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST })
    }

    /// Delivers the waiting messages, and those that they cause. Returns whether the user ever had a message.
    async fn deliver_all(&self, user: UserId) -> Result<bool> {
        for _ in 0..DELIVERY_ROUNDS_MAX {
            let links = self.metadata.read_keys(user, links_under).await?.concat();
            if links.iter().all(|(.., has_waiting)| !has_waiting) {
                return Ok(!links.is_empty());
            }
            for (from, to, has_waiting) in links {
                if has_waiting {
                    self.metadata.deliver_messages(from, to).await?;
                }
            }
        }
        Ok(true)
    }

    /// Ends the moves of a bucket, deletes its ranges without names, and opens it with settings newer than any range's.
    async fn settle_bucket(&self, home: BucketSpace, ranges: &Ranges) -> Result<()> {
        for (&bucket, range) in ranges {
            let owner = home.sibling(bucket).owner;
            if range.moving.is_some() {
                let step = self.stop_move(home, bucket, range.move_epoch).await?;
                self.change_range(owner, step).await?;
            }
            // A name is still partial here only if a recovery without a majority has lost its move.
            if range.names.is_none() && range.partial.is_none() {
                self.change_range(owner, RangeChange::RetireRange { home: home.bucket, bucket }).await?;
            }
        }
        self.open_bucket(home, ranges).await
    }

    async fn open_bucket(&self, home: BucketSpace, ranges: &Ranges) -> Result<()> {
        let version = ranges.values().map(|range| range.shared.version).max().unwrap_or(0);
        self.change_range(home.owner, RangeChange::OpenBucket { home: home.bucket, version }).await
    }

    /// Commits a change until nothing of it is left to do.
    async fn change_range(&self, owner: OwnerKey, change: RangeChange) -> Result<()> {
        loop {
            match self.metadata.commit_range(owner, change.clone()).await? {
                Outcome::Purged { .. } | Outcome::MoveStepped { more: true } => {}
                Outcome::MoveStepped { more: false } => return Ok(()),
                outcome => return expect_done(outcome),
            }
        }
    }
}

/// Returns the sender and the receiver of each link of a key, and whether messages wait on it.
fn links_under(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(OwnerKey, OwnerKey, bool)>> {
    Ok(query::links(view, owner)?.into_iter().map(|(peer, link)| (owner, peer, link.has_waiting())).collect())
}

fn ranges_under(view: &dyn MetadataView, owner: OwnerKey) -> Result<Ranges> {
    let buckets = bucket::query::buckets(view, owner, "", None, usize::MAX)?;
    Ok(buckets.into_iter().filter_map(|bucket| Some((bucket.id, *bucket.range?))).collect())
}

/// Returns the names that none of the ranges holds.
pub(super) fn gaps<'a>(ranges: impl Iterator<Item = &'a NameRange>) -> Vec<NameRange> {
    let mut held: Vec<&NameRange> = ranges.collect();
    held.sort_by(|one, other| one.from.cmp(&other.from));
    let mut gaps = Vec::new();
    let mut next = "";
    for names in held {
        if next < names.from.as_str() {
            gaps.push(NameRange { from: next.to_owned(), to: Some(names.from.clone()) });
        }
        let Some(to) = &names.to else { return gaps };
        next = next.max(to.as_str());
    }
    gaps.push(NameRange { from: next.to_owned(), to: None });
    gaps
}

/// Returns the map of ranges that are at rest. Even a single range needs one, because it ignores moves with old epochs.
fn rebuilt_map(home: BucketSpace, ranges: &Ranges) -> RangeMapRecord {
    if !NameRange::cover_all(ranges.values().filter_map(|range| range.names.as_ref())) {
        tracing::error!(
            user = home.user().0,
            bucket = home.bucket.0,
            "the key ranges of a restored bucket have a gap or an overlap"
        );
    }
    let epoch = ranges.values().map(|range| range.move_epoch).max().unwrap_or(0) + 1;
    let mut mapped: Vec<MappedRange> = Vec::new();
    for (&id, range) in ranges {
        mapped.extend(range.names.as_ref().map(|names| MappedRange { from: names.from.clone(), id, epoch }));
    }
    mapped.sort_by(|one, other| one.from.cmp(&other.from));
    RangeMapRecord { epoch, ranges: mapped, moves: Vec::new() }
}
