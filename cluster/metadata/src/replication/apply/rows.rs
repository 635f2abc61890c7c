//! Handles outbox rows that were delivered, given up or are needed again, and remembers deleted versions.
//! Cost: linear in the rows that the command names or asks for.

use std::ops::ControlFlow;

use onggi_types::format::{Level, Record};

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::query::{is_partial, partial_names};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::object::command::VersionSelector;
use crate::object::query::{ListVersions, VersionsAfter};
use crate::object::{self, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::replication::apply::marks::repair_row;
use crate::replication::apply::outbox::NewOutboxRow;
use crate::replication::marks::ClockRange;
use crate::replication::{
    Absence, AbsentVersionRecord, DeadLetterRecord, DestinationId, OutboxRecord, RefillOutbox, ReplicaTags,
    ReplicationRecord, ReplicationState, ResyncRecord, SettleOutbox, Settled, Settlement, mirror, query,
};

// Absent versions are remembered for as long as another region may still send something about them.

/// How long an absent version is remembered. A sender repeats itself if an answer was lost, and a version may arrive
/// this long after its tags.
const ABSENCE_KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// Expired records that are deleted with each new one. More than one, so that they do not pile up.
const CLEARED_MAX: usize = 4;

impl AbsentVersionRecord {
    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.since_ms < now_ms.saturating_sub(ABSENCE_KEPT_MS)
    }
}

impl BucketDraft<'_, '_> {
    pub(crate) fn absence(&self, version: VersionId) -> Result<Option<Absence>> {
        let record: Option<AbsentVersionRecord> = self.draft.get(&self.space.absent_version(version))?;
        // Only a later record clears an expired one. Below level 4 it counts until then, as earlier releases apply it.
        let is_forgotten = |record: &AbsentVersionRecord| {
            self.draft.level >= Level(4) && record.why == Absence::Removed && record.is_expired(self.draft.earliest_ms)
        };
        Ok(record.filter(|record| !is_forgotten(record)).map(|record| record.why))
    }

    pub(crate) fn forget_absence(&mut self, version: VersionId) {
        self.draft.delete(self.space.absent_version(version));
    }

    /// Remembers a replica that was deleted for good, so that a repeated send does not restore it.
    pub(crate) fn remember_removed(&mut self, key: &str, removed: &VersionRecord) -> Result<()> {
        match removed.replication.state {
            ReplicationState::Replica { arrived_ms } if arrived_ms > self.forgotten_before() => {
                self.remember(key, removed.version, Absence::Removed)
            }
            _ => Ok(()),
        }
    }

    /// Keeps the tags of a version that has not arrived yet. Ignored if the version was deleted here.
    pub(crate) fn keep_tags(&mut self, key: &str, version: VersionId, tags: &ReplicaTags) -> Result<()> {
        match self.absence(version)? {
            Some(Absence::Removed) => Ok(()),
            Some(Absence::TagsFirst(known)) if known >= *tags => Ok(()),
            Some(Absence::TagsFirst(_)) | None => self.remember(key, version, Absence::TagsFirst(tags.clone())),
        }
    }

    fn remember(&mut self, key: &str, version: VersionId, absence: Absence) -> Result<()> {
        for row_key in self.old_absences()? {
            self.draft.delete(row_key);
        }
        let record = AbsentVersionRecord { since_ms: self.draft.time_ms, why: absence, key: Some(key.to_owned()) };
        self.draft.put(self.space.absent_version(version), &record);
        Ok(())
    }

    fn forgotten_before(&self) -> u64 {
        self.draft.earliest_ms.saturating_sub(ABSENCE_KEPT_MS)
    }

    fn old_absences(&self) -> Result<Vec<Vec<u8>>> {
        let mut old = Vec::new();
        let now_ms = self.draft.earliest_ms;
        // Sorted by version, and so nearly by time: all records after a young one are young.
        self.draft.view().scan(self.space.absent_versions().bounds(), &mut |row_key, value| {
            let is_old = AbsentVersionRecord::from_bytes(value).is_ok_and(|record| record.is_expired(now_ms));
            if !is_old || old.len() == CLEARED_MAX {
                return ControlFlow::Break(());
            }
            old.push(row_key.to_vec());
            ControlFlow::Continue(())
        })?;
        Ok(old)
    }
}

// Dead letters: outbox rows that were given up. An operator can have them tried again; they are deleted with their
// destination.

/// Limit of dead letters that one change of the rules deletes, so that its entry has a bounded size. The next change
/// deletes more.
const DROPPED_MAX: usize = 10_000;

/// How many of a destination's oldest dead letters are searched for those of one version, because they have no index.
pub(super) const SEARCHED_MAX: usize = 200;

impl BucketDraft<'_, '_> {
    /// Enqueues a version whose bytes could not be read until now, and deletes the dead letters of earlier attempts. The
    /// caller writes the record.
    ///
    /// A row that is still in the outbox does not suffice, because the sender may be about to give it up.
    pub(crate) fn enqueue_filled_in(&mut self, key: &str, record: &mut VersionRecord) -> Result<()> {
        let Some(rules) = &self.rules else {
            return Ok(());
        };
        let wanted = rules.destinations_for(key, &record.kind);
        let clock = self.draft.next_clock();
        self.enqueue(key, record, &wanted, NewOutboxRow::for_version(clock))?;
        for destination in wanted {
            if !record.replication.state.has_dead_letters() {
                break;
            }
            let oldest = query::dead_letters(self.draft.view(), self.space, destination, SEARCHED_MAX)?;
            for (clock, DeadLetterRecord { row, .. }) in oldest {
                if row.version == record.version && row.key == key && row.tags.is_none() {
                    self.delete_dead_letter(destination, clock)?;
                    record.replication.state.remove_dead_letter();
                }
            }
        }
        Ok(())
    }

    fn delete_dead_letter(&mut self, destination: DestinationId, clock: u64) -> Result<()> {
        self.draft.delete(self.space.dead_letter(destination, clock));
        self.update_outbox_counts(destination, |counts| counts.dead_letters = counts.dead_letters.saturating_sub(1))
    }
}

/// Turns up to `rows` dead letters back into outbox rows. It ends at those of a partial name, which the caller replays
/// again when the name has moved.
pub(crate) fn replay(bucket: &mut BucketDraft<'_, '_>, destination: DestinationId, rows: u32) -> Decision<Outcome> {
    let limit = rows as usize;
    let dead_letters = query::dead_letters(bucket.draft.view(), bucket.space, destination, limit + 1)?;
    let mut more = dead_letters.len() > limit;
    for (clock, dead_letter) in dead_letters.into_iter().take(limit) {
        if is_partial(&bucket.record, &dead_letter.row.key) {
            more = false;
            continue;
        }
        let version = take_dead_letter(bucket, destination, clock, &dead_letter.row)?;
        if bucket.is_mirror(destination) {
            if let Some(version) = version {
                bucket.replace_in_place(&dead_letter.row.key, &version)?;
            }
            bucket.enqueue_again(destination, &dead_letter.row.key, mirror::NO_VERSION)?;
        } else if let Some(mut version) = version {
            let row = NewOutboxRow { clock: bucket.draft.next_clock(), tags: dead_letter.row.tags };
            bucket.enqueue(&dead_letter.row.key, &mut version, &[destination], row)?;
            bucket.replace_in_place(&dead_letter.row.key, &version)?;
        }
    }
    Ok(Outcome::Refilled { more })
}

/// Deletes the dead letters of destinations that no rule names.
pub(crate) fn drop_orphaned_dead_letters(bucket: &mut BucketDraft<'_, '_>) -> Result<()> {
    let mut left = DROPPED_MAX;
    for (destination, _) in query::outbox_counts(bucket.draft.view(), bucket.space)? {
        if bucket.has_destination(destination) {
            continue;
        }
        let dead_letters = query::dead_letters(bucket.draft.view(), bucket.space, destination, left)?;
        left -= dead_letters.len();
        for (clock, dead_letter) in dead_letters {
            if is_partial(&bucket.record, &dead_letter.row.key) {
                continue;
            }
            if let Some(version) = take_dead_letter(bucket, destination, clock, &dead_letter.row)? {
                bucket.replace_in_place(&dead_letter.row.key, &version)?;
            }
        }
    }
    Ok(())
}

/// Deletes a dead letter and returns its version with its count lowered, or `None` if the version was permanently
/// deleted.
pub(super) fn take_dead_letter(
    bucket: &mut BucketDraft<'_, '_>,
    destination: DestinationId,
    clock: u64,
    row: &OutboxRecord,
) -> Result<Option<VersionRecord>> {
    bucket.delete_dead_letter(destination, clock)?;
    let selector = VersionSelector::Id(row.version);
    let found =
        object::query::version(bucket.draft.view(), bucket.space.owner, bucket.space.bucket, &row.key, selector)?;
    Ok(found.map(|(mut version, _)| {
        version.replication.state.remove_dead_letter();
        version
    }))
}

// Settle: deletes rows that were delivered or never will be, and updates the state of their versions.

/// Records the results of outbox rows and deletes the rows. A missing row was settled before, and is skipped.
pub fn settle(draft: &mut Draft<'_>, owner: OwnerKey, settle: &SettleOutbox) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, settle.bucket)?;
    for settled in &settle.settled {
        settle_row(&mut bucket, settled)?;
    }
    if let Some((destination, refusal)) = &settle.refusal {
        bucket.update_outbox_counts(*destination, |counts| counts.refusal.clone_from(refusal))?;
    }
    Ok(Outcome::Done)
}

fn settle_row(bucket: &mut BucketDraft<'_, '_>, settled: &Settled) -> Decision<()> {
    let Settled { destination, clock, result } = settled;
    let result = match result {
        // The destination is gone, so nobody could have a dead letter tried again.
        Settlement::GivenUp { .. } if !bucket.has_destination(*destination) => &Settlement::Dropped,
        result => result,
    };
    // The version of a partial name may be in the other range. The row is sent again when the name has moved.
    if let Some(partial) = partial_names(&bucket.record)
        && let Some(row) = bucket.draft.get::<OutboxRecord>(&bucket.space.outbox_row(*destination, *clock))?
        && partial.contains(&row.key)
    {
        return Ok(());
    }
    let Some(row) = bucket.take_row(*destination, *clock)? else {
        return Ok(());
    };
    let selector = VersionSelector::Id(row.version);
    let found =
        object::query::version(bucket.draft.view(), bucket.space.owner, bucket.space.bucket, &row.key, selector)?;
    let Some((mut version, _)) = found else {
        // The version was deleted for good meanwhile.
        return Ok(());
    };
    version.replication.state.settle(result);
    bucket.replace_in_place(&row.key, &version)?;
    if let Settlement::GivenUp { reason } = result {
        let dead_letter = DeadLetterRecord { row, reason: reason.clone(), given_up_ms: bucket.draft.time_ms };
        bucket.draft.put(bucket.space.dead_letter(*destination, *clock), &dead_letter);
        bucket.update_outbox_counts(*destination, |counts| counts.dead_letters += 1)?;
    }
    Ok(())
}

// Refill: adds outbox rows for versions from before the rules, for versions that a destination lost, and for dead
// letters.

pub fn refill(draft: &mut Draft<'_>, owner: OwnerKey, bucket: BucketId, refill: &RefillOutbox) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    match *refill {
        RefillOutbox::Begin { destination, with_replicas } => begin(&mut bucket, destination, with_replicas),
        RefillOutbox::Step { destination, versions } => step(&mut bucket, destination, versions),
        RefillOutbox::Replay { destination, rows } => replay(&mut bucket, destination, rows),
    }
}

/// Begins a refill, or restarts one that is in progress.
pub(crate) fn begin(
    bucket: &mut BucketDraft<'_, '_>,
    destination: DestinationId,
    with_replicas: bool,
) -> Decision<Outcome> {
    let refill_id = bucket.rules.as_ref().and_then(|rules| rules.refill_id(destination));
    let destination = refill_id.ok_or(Refusal::NoSuchDestination)?;
    bucket.share_refill(destination, with_replicas, None);
    // The versions of a repair that is replaced are still needed.
    let running: Option<ResyncRecord> = bucket.draft.get(&bucket.space.resync(destination))?;
    let repairs_replicas = running.is_some_and(|running| running.repair.is_some() && running.with_replicas);
    let with_replicas = with_replicas || repairs_replicas;
    let record = ResyncRecord { begun_ms: bucket.draft.time_ms, with_replicas, after: None, versions: 0, repair: None };
    bucket.draft.put(bucket.space.resync(destination), &record);
    Ok(Outcome::Done)
}

fn step(bucket: &mut BucketDraft<'_, '_>, destination: DestinationId, versions: u32) -> Decision<Outcome> {
    let resync_key = bucket.space.resync(destination);
    let Some(mut resync) = bucket.draft.get::<ResyncRecord>(&resync_key)? else {
        return Ok(Outcome::Refilled { more: false });
    };
    let list = ListVersions {
        after: resync.after.take().map(|(key, version)| VersionsAfter { key, version }),
        limit: versions as usize,
        ..ListVersions::default()
    };
    let page = object::query::list_versions(bucket.draft.view(), bucket.space.owner, bucket.space.bucket, &list)?;
    let plan = RefillPlan::new(bucket, destination, resync.with_replicas, resync.repair);
    for mut listed in page.versions {
        resync.versions += 1;
        if bucket.is_mirror(destination) {
            if listed.is_latest {
                bucket.enqueue_for_mirror(destination, &listed.key, mirror::NO_VERSION)?;
            }
        } else if plan.enqueue(bucket, &listed.key, &mut listed.record)? {
            bucket.replace_in_place(&listed.key, &listed.record)?;
        }
    }
    let more = page.next.is_some();
    match page.next {
        Some(VersionsAfter { key, version }) => {
            bucket.draft.put(resync_key, &ResyncRecord { after: Some((key, version)), ..resync })
        }
        None => bucket.draft.delete(resync_key),
    }
    Ok(Outcome::Refilled { more })
}

/// Decides which versions a refill adds to the outbox of a destination that is no mirror.
pub(crate) struct RefillPlan {
    destination: DestinationId,
    with_replicas: bool,
    repair: Option<(ClockRange, ReplicationRecord)>,
}

impl RefillPlan {
    pub(crate) fn new(
        bucket: &BucketDraft<'_, '_>,
        destination: DestinationId,
        with_replicas: bool,
        repair: Option<ClockRange>,
    ) -> Self {
        // A repair restores what was sent before, even if its rule has been disabled since.
        let repair = repair.zip(bucket.rules.as_ref().map(ReplicationRecord::with_all_enabled));
        Self { destination, with_replicas, repair }
    }

    /// Adds a row for the version if it is wanted. Returns whether the caller must write the changed record.
    pub(crate) fn enqueue(
        &self,
        bucket: &mut BucketDraft<'_, '_>,
        key: &str,
        record: &mut VersionRecord,
    ) -> Result<bool> {
        let row = match &self.repair {
            Some((range, rules)) if rules.sends_to(self.destination, key, &record.kind) => {
                repair_row(bucket, rules, key, record, *range)
            }
            None if is_wanted(bucket, self.destination, key, record, self.with_replicas) => {
                Some(NewOutboxRow::for_version(bucket.draft.next_clock()))
            }
            Some(_) | None => None,
        };
        let Some(row) = row else { return Ok(false) };
        // The row is added under this number, whichever rule wants the version: once these rows are gone, the sender
        // asks for more.
        bucket.enqueue(key, record, &[self.destination], row)?;
        Ok(true)
    }
}

fn is_wanted(
    bucket: &BucketDraft<'_, '_>,
    destination: DestinationId,
    key: &str,
    record: &VersionRecord,
    with_replicas: bool,
) -> bool {
    let Some(rules) = &bucket.rules else { return false };
    let came_from_elsewhere = matches!(record.replication.state, ReplicationState::Replica { .. });
    (with_replicas || !came_from_elsewhere) && rules.sends_to(destination, key, &record.kind)
}
