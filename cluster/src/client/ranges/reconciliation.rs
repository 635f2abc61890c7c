//! Makes key ranges, their maps and their loans agree again after a recovery has discarded the last entries of some
//! groups (docs/internals/key-ranges.md). `metadata::bucket_range::recovery` decides the repairs.
//!
//! Invariant: the system group begins a round first and ends it last, so an interrupted round is always begun again.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};

use crate::blocking;
use crate::client::ranges::{RANGES_AT_ONCE, unexpected};
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, GroupId, OwnerKey, UserId};
use crate::metadata::bucket::{self, BucketRecord, Versioning};
use crate::metadata::bucket_range::map::MapChange;
use crate::metadata::bucket_range::message::LinkRecord;
use crate::metadata::bucket_range::recovery::bounds::FoundRanges;
use crate::metadata::bucket_range::recovery::loans::Recount;
use crate::metadata::bucket_range::recovery::{RecoveryChange, RecoveryState, Repair, Stage};
use crate::metadata::bucket_range::{BucketRange, NameRange, RangeChange, SettingsCopy, query};
use crate::metadata::command::{Change, GroupChange};
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::spread;
use crate::metadata::view::MetadataView;

/// The most reference records in one read, and the most counts in one command.
const PAGE_REFERENCES: usize = 512;
/// How often the ranges of a bucket are repaired in one round, beyond twice their number. The next round continues.
const EXTRA_PASSES_MAX: usize = 8;

pub(crate) fn reconciling_error() -> Error {
    Error::new(ErrorKind::Unavailable, "the key ranges are being reconciled after a recovery: try again later")
}

impl MetadataClient {
    pub(crate) async fn recovery_state(&self, group: GroupId) -> Result<RecoveryState> {
        let view = self.current_view(group).await?;
        blocking::run_on_view("cannot read the state of a recovery", move || RecoveryState::read(&*view, group)).await
    }

    /// Returns whether a group with keys of the user waits for the reconciliation, or takes part in it.
    pub(crate) async fn is_reconciling(&self, user: UserId) -> Result<bool> {
        for part in self.parts(self.keys_of(user).await?) {
            if self.recovery_state(self.group_of(part.first)).await?.is_reconciling() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails while any group waits for the reconciliation, or takes part in it. A search may then miss versions and blobs,
    /// so it cannot prove that something is unused.
    pub async fn check_reconciled(&self) -> Result<()> {
        self.confirm_given_up().await?;
        for group in self.remaining_groups().into_iter().chain([GroupId::SYSTEM]) {
            if self.recovery_state(group).await?.is_reconciling() {
                return Err(reconciling_error());
            }
        }
        Ok(())
    }

    /// Makes the leader of the system group reconcile the cluster, unless it is about to.
    pub(crate) async fn request_reconciliation(&self) -> Result<()> {
        let system = self.recovery_state(GroupId::SYSTEM).await?;
        if system.is_reconciling() {
            return Ok(());
        }
        self.change_recovery(&[GroupId::SYSTEM], RecoveryChange::Begin { round: system.round + 1 }).await
    }

    /// Returns the error for a caller that has found records which contradict each other. It requests the reconciliation,
    /// because the loss that has caused them may not be on record.
    pub(crate) async fn report_contradiction(&self) -> Error {
        self.request_reconciliation().await.err().unwrap_or_else(reconciling_error)
    }

    /// Runs one round. It can be cancelled at any point, and a later round makes an earlier one fail.
    pub(crate) async fn reconcile(&self) -> Result<()> {
        let groups = self.remaining_groups();
        let round = self.prepare_round().await?;
        self.confirm_given_up().await?;
        self.change_recovery(&[GroupId::SYSTEM], RecoveryChange::Begin { round }).await?;
        self.change_recovery(&groups, RecoveryChange::Begin { round }).await?;
        let users = self.find_ranged_users(round).await?;
        // A group that is split from now on passes its state on.
        if self.remaining_groups() != groups {
            return Err(Error::new(ErrorKind::Unavailable, "a group was split when the reconciliation began"));
        }
        for &(user, has_all_keys) in &users {
            self.create_lost_homes(round, user).await?;
            self.settle_messages(user).await?;
            if has_all_keys {
                self.end_renames(user).await?;
                self.reconcile_buckets(round, user).await?;
            } else {
                tracing::error!(user = user.0, "the key ranges of a user are not reconciled, because a group is lost");
            }
        }
        self.change_recovery(&self.remaining_groups(), RecoveryChange::Advance { round, stage: Stage::Loans }).await?;
        for &(user, has_all_keys) in &users {
            self.recount_loans(round, user, has_all_keys).await?;
        }
        self.confirm_given_up().await?;
        let end = RecoveryChange::Advance { round, stage: Stage::Done };
        self.change_recovery(&self.remaining_groups(), end).await?;
        self.change_recovery(&[GroupId::SYSTEM], end).await
    }

    /// Returns the number of the next round. It reads all groups, so that an unreadable one keeps the round from
    /// beginning, and does not hold up the others. If nobody else knows of a key range, these stop waiting for the round.
    async fn prepare_round(&self) -> Result<u64> {
        let mut last_round = self.recovery_state(GroupId::SYSTEM).await?.round;
        let mut has_ranges = !self.read(Route::System, query::ranged_users).await?.is_empty();
        let mut waiting = Vec::new();
        let mut failure = None;
        for part in self.remaining_parts() {
            let group = self.group_of(part.first);
            let linked = match self.recovery_state(group).await {
                Ok(state) => {
                    last_round = last_round.max(state.round);
                    if state.is_reconciling() {
                        waiting.push((group, state.round));
                    }
                    self.read_parts(part, linked_keys).await
                }
                Err(error) => Err(error),
            };
            match linked {
                Ok(keys) => has_ranges |= !keys.is_empty(),
                Err(error) if has_ranges => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        let Some(error) = failure else { return Ok(last_round + 1) };
        if !has_ranges {
            for (group, round) in waiting {
                self.change_recovery(&[group], RecoveryChange::Advance { round, stage: Stage::Done }).await?;
            }
        }
        Err(error)
    }

    async fn change_recovery(&self, groups: &[GroupId], change: RecoveryChange) -> Result<()> {
        let mut commits = Vec::new();
        for &group in groups {
            commits.push(self.commit_unrouted(Change::Group { group, change: GroupChange::Recovery(change) }));
        }
        let outcomes: Vec<Outcome> = stream::iter(commits).buffered(RANGES_AT_ONCE).try_collect().await?;
        outcomes.into_iter().try_for_each(expect_done)
    }

    /// Returns the users who have or had key ranges, and for each whether none of the user's groups is given up. It also
    /// gives the system group the keys that it has lost.
    async fn find_ranged_users(&self, round: u64) -> Result<Vec<(UserId, bool)>> {
        let mut last_keys = BTreeMap::<UserId, OwnerKey>::new();
        for part in self.remaining_parts() {
            for key in self.read_parts(part, linked_keys).await? {
                let Some(user_key) = spread::user_key_at(key) else { continue };
                let last = last_keys.entry(UserId(user_key.user_number())).or_insert(key);
                *last = key.max(*last);
            }
        }
        for (user, last) in last_keys {
            let keep = MapChange::KeepKeys { round, count: last.0 - user.owner_key().0 };
            expect_done(self.change_map(BucketSpace::for_user(user, BucketId(0)), keep).await?)?;
        }
        let mut users = Vec::new();
        for user in self.read(Route::System, query::ranged_users).await? {
            let parts = self.parts(self.keys_of(user).await?);
            users.push((user, !parts.iter().any(|part| self.is_given_up(part.first))));
        }
        Ok(users)
    }

    /// Delivers all messages between the remaining keys of a user, and makes the numbers of each link agree.
    async fn settle_messages(&self, user: UserId) -> Result<()> {
        let keys = self.remaining_keys(user).await?;
        // The only new messages are the results of renames, which cause no further ones.
        for _ in 0..2 {
            for owner in &keys {
                self.deliver_from(*owner).await?;
            }
        }
        // A delivery may have given a key its first record.
        let mut links = BTreeMap::new();
        for owner in self.remaining_keys(user).await? {
            links.extend(self.remaining_links(owner).await?.into_iter().map(|(peer, link)| ((owner, peer), link)));
        }
        for (&(to, from), link) in &links {
            if link.received > links.get(&(from, to)).map_or(0, |at_sender| at_sender.sent) {
                self.skip_lost_numbers(from, to).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn remaining_links(&self, owner: OwnerKey) -> Result<Vec<(OwnerKey, LinkRecord)>> {
        let mut links = self.read(Route::Owner(owner), move |view| query::links(view, owner)).await?;
        links.retain(|(peer, _)| !self.is_given_up(*peer));
        Ok(links)
    }

    async fn end_renames(&self, user: UserId) -> Result<()> {
        for (space, record) in self.read_keys(user, buckets_under).await?.into_iter().flatten() {
            for _ in 0..record.range.map_or(0, |range| range.locked_names) {
                self.finish_first_rename(space).await?;
            }
        }
        Ok(())
    }

    async fn deliver_from(&self, from: OwnerKey) -> Result<()> {
        for (to, link) in self.remaining_links(from).await? {
            if link.has_waiting() {
                self.deliver_messages(from, to).await?;
            } else {
                self.deliver_lost(from, to, link).await?;
            }
        }
        Ok(())
    }

    async fn reconcile_buckets(&self, round: u64, user: UserId) -> Result<()> {
        let mut buckets = BTreeMap::<BucketId, BTreeSet<BucketId>>::new();
        for (space, record) in self.read_keys(user, buckets_under).await?.into_iter().flatten() {
            let Some(range) = record.range else { continue };
            let ids = buckets.entry(range.home).or_default();
            ids.insert(space.bucket);
            // The rest of a partial name creates its target again, if a recovery has lost that.
            ids.extend(range.moving.and_then(|moving| moving.remainder).map(|remainder| remainder.target));
        }
        for (owner, home, _) in self.read(Route::System, query::maps).await? {
            if owner == user {
                buckets.entry(home).or_default();
            }
        }
        let lost_since = self.lost_since(user).await?;
        for (home, mut ids) in buckets {
            // This comes first, because a bucket that has lost a range may be whole after the repairs.
            if let Some(lost_since) = lost_since {
                self.repair(round, user.key_of(home), Repair::RollBackMarks { home, lost_since }).await?;
            }
            ids.insert(home);
            self.reconcile_bucket(round, BucketSpace::for_user(user, home), &ids).await?;
        }
        Ok(())
    }

    /// Returns the earliest clock from which a group with keys of the user has discarded entries, if any has.
    async fn lost_since(&self, user: UserId) -> Result<Option<u64>> {
        let mut clocks = Vec::new();
        for part in self.parts(self.keys_of(user).await?) {
            clocks.extend(self.recovery_state(self.group_of(part.first)).await?.lost_since);
        }
        Ok(clocks.into_iter().min())
    }

    async fn reconcile_bucket(&self, round: u64, home: BucketSpace, ids: &BTreeSet<BucketId>) -> Result<()> {
        let old_map = self.range_map(home).await?;
        let map_epoch = old_map.as_ref().map_or(0, |map| map.epoch);
        let mut passes = 0;
        let found = loop {
            let Some(ranges) = self.ranges_of_home(home, ids).await? else { return self.remove_ranges(home).await };
            let found = FoundRanges { home: home.bucket, ranges, map_epoch };
            let repairs = found.next_repairs();
            if repairs.is_empty() {
                break found;
            }
            passes += 1;
            if passes > 2 * found.ranges.len() + EXTRA_PASSES_MAX {
                let context =
                    format!("the key ranges of bucket {} of user {} still overlap", home.bucket.0, home.user().0);
                return Err(Error::new(ErrorKind::Unavailable, context));
            }
            self.report_lost_names(home, found.lost_names()).await?;
            for (bucket, repair) in repairs {
                self.repair(round, home.sibling(bucket).owner, repair).await?;
            }
        };
        if let Some((newest, _)) = found.newest_settings() {
            let newest = home.sibling(newest);
            let read = move |view: &dyn MetadataView| SettingsCopy::read(view, newest);
            if let Some(settings) = self.read(Route::Owner(newest.owner), read).await? {
                let adopt = RangeChange::AdoptSettings { bucket: home.bucket, settings };
                expect_done(self.commit_range(home.owner, adopt).await?)?;
            }
        }
        let map = found.map();
        let known = old_map.iter().flat_map(|old| old.ids()).chain(found.ranges.keys().copied());
        let unused: BTreeSet<BucketId> = known.filter(|id| map.position(*id).is_none()).collect();
        for bucket in unused {
            self.retire_unused(home, bucket).await?;
        }
        let replace = MapChange::ReplaceMap { round, epoch: map.epoch, ranges: map.ranges };
        expect_done(self.change_map(home, replace).await?)?;
        // A new version reaches every range of the new map, whatever the home has confirmed.
        let version = found.newest_settings().map_or(0, |(_, version)| version);
        expect_done(self.commit_range(home.owner, RangeChange::OpenBucket { home: home.bucket, version }).await?)?;
        self.share_settings(home).await
    }

    /// Nothing else shows which objects to restore, because the repair leaves no gap.
    async fn report_lost_names(&self, home: BucketSpace, lost: Vec<NameRange>) -> Result<()> {
        for NameRange { from, to } in lost {
            let bucket = self.bucket_record(home).await?.map(|record| record.name);
            tracing::error!(
                bucket,
                from,
                before = to,
                "a recovery has lost all objects with keys in this range: restore them from a backup or another region"
            );
        }
        Ok(())
    }

    /// Returns the ranges of a bucket, or `None` if its home is gone. It drops the ranges that have outlived their home.
    async fn ranges_of_home(
        &self,
        home: BucketSpace,
        ids: &BTreeSet<BucketId>,
    ) -> Result<Option<BTreeMap<BucketId, BucketRange>>> {
        let at_home = self.bucket_record(home).await?.filter(|record| record.versioning != Versioning::Revisions);
        let mut ranges = BTreeMap::new();
        for id in ids {
            let space = home.sibling(*id);
            let Some(record) = self.bucket_record(space).await? else { continue };
            let Some(range) = record.range.filter(|range| range.home == home.bucket) else { continue };
            // If the creation of the home was discarded, another bucket may have got its id.
            if at_home.as_ref().is_some_and(|at_home| at_home.name == record.name) {
                ranges.insert(space.bucket, *range);
            } else if space != home {
                if !range.shared.is_closed && range.names.is_some() {
                    tracing::error!(bucket = record.name, "a key range is dropped, because its bucket is gone");
                }
                self.drop_range(home, space.bucket).await?;
            }
        }
        if at_home.is_none() {
            return Ok(None);
        }
        ranges.entry(home.bucket).or_insert_with(|| BucketRange::whole(home.bucket));
        Ok(Some(ranges))
    }

    async fn retire_unused(&self, home: BucketSpace, bucket: BucketId) -> Result<()> {
        let retire = RangeChange::RetireRange { home: home.bucket, bucket };
        loop {
            match self.commit_range(home.sibling(bucket).owner, retire.clone()).await? {
                Outcome::Purged { .. } => {}
                // The key belongs to another bucket.
                Outcome::Refused(Refusal::InvalidMove) => return Ok(()),
                outcome => return expect_done(outcome),
            }
        }
    }

    pub(super) async fn repair(&self, round: u64, owner: OwnerKey, repair: Repair) -> Result<()> {
        loop {
            let outcome = self.commit_range(owner, RangeChange::Repair { round, repair: repair.clone() }).await?;
            self.deliver_from(owner).await?;
            match outcome {
                Outcome::MoveStepped { more: true } => {}
                Outcome::MoveStepped { more: false } => return Ok(()),
                outcome => return expect_done(outcome),
            }
        }
    }

    async fn recount_loans(&self, round: u64, user: UserId, has_all_keys: bool) -> Result<()> {
        let mut recount = if has_all_keys {
            Recount::new(self.read_keys(user, |_, owner| Ok(owner)).await?)
        } else {
            Recount::from_remaining(self.remaining_keys(user).await?)
        };
        while let Some(cursor) = recount.next_read() {
            let page = self.read(Route::Owner(cursor.owner), move |view| cursor.read(view, PAGE_REFERENCES)).await?;
            for (owner, counts) in recount.add(page) {
                if !has_all_keys && self.is_given_up(owner) {
                    continue;
                }
                for counts in counts.chunks(PAGE_REFERENCES) {
                    self.repair(round, owner, Repair::SetLoans(counts.to_vec())).await?;
                }
            }
        }
        Ok(())
    }
}

fn expect_done(outcome: Outcome) -> Result<()> {
    if outcome == Outcome::Done { Ok(()) } else { Err(unexpected(&outcome)) }
}

/// Returns the keys that have or had a range, and both ends of all links.
fn linked_keys(view: &dyn MetadataView, keys: RangeRecord) -> Result<Vec<OwnerKey>> {
    let mut linked = BTreeSet::new();
    for owner in spread::keys_in(view, keys)? {
        let links = query::links(view, owner)?;
        if !links.is_empty() || query::home_of(view, owner)?.is_some() {
            linked.insert(owner);
        }
        linked.extend(links.into_iter().map(|(peer, _)| peer));
    }
    Ok(linked.into_iter().collect())
}

fn buckets_under(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<(BucketSpace, BucketRecord)>> {
    let buckets = bucket::query::buckets(view, owner, "", None, usize::MAX)?;
    Ok(buckets.into_iter().map(|record| (BucketSpace::new(owner, record.id), record)).collect())
}
