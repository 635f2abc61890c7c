//! Decides the changes of ranges, ends a range, and completes every command of an owner with what its ranges need.
//! Cost: retiring a range is that of deleting an empty bucket, and forgetting links is linear in them. The other
//! modules state their own.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::{self, BucketRecord, Versioning};
use crate::bucket_range::name_index::{self, IndexedRange};
use crate::bucket_range::recovery::Stage;
use crate::bucket_range::scope::Scope;
use crate::bucket_range::{
    BucketRange, RangeChange, RangeHomeRecord, forward, handover, message, query, recovery, settings,
};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey};
use crate::key::{BucketSpace, OwnerSpace};
use crate::outcome::{Outcome, Refusal};

pub(crate) fn change(draft: &mut Draft<'_>, owner: OwnerKey, change: &RangeChange) -> Decision<Outcome> {
    let space = |bucket: &BucketId| BucketSpace::new(owner, *bucket);
    if matches!(
        change,
        RangeChange::StepMove { .. }
            | RangeChange::StopMove { .. }
            | RangeChange::Forward(_)
            | RangeChange::DropHome { .. }
            | RangeChange::ForgetLinks
    ) {
        draft.recovery.check_done()?;
    }
    match change {
        RangeChange::Repair { round, repair } => recovery::repair(draft, owner, *round, repair),
        RangeChange::StepMove { home, range_move, delivered, limit } => {
            handover::step(draft, owner, *home, range_move, *delivered, *limit)
        }
        RangeChange::StopMove { home, source, epoch } => handover::stop(draft, space(source), *home, *epoch),
        RangeChange::CheckSpace | RangeChange::CheckReserve => Ok(Outcome::Done),
        RangeChange::Deliver { from, first, messages, are_abandoned } => {
            message::deliver(draft, owner, *from, *first, messages, *are_abandoned)
        }
        RangeChange::Acknowledge { to, through } => message::acknowledge(draft, owner, *to, *through),
        RangeChange::DeleteKept { to, through } => message::delete_kept(draft, owner, *to, *through),
        RangeChange::AdoptSettings { bucket, settings } => {
            settings::adopt(draft, space(bucket), settings)?;
            Ok(Outcome::Done)
        }
        RangeChange::ConfirmSettings { home, version } => settings::confirm(draft, space(home), *version),
        RangeChange::Forward(forward) => forward::send(draft, owner, forward),
        RangeChange::ReleaseLock { bucket, key, forward } => forward::release_lock(draft, space(bucket), key, *forward),
        RangeChange::ForgetAnswers => {
            let is_complete = draft.delete_batch(&forward::expired_answers(owner, draft.earliest_ms))?;
            Ok(Outcome::Purged { more: !is_complete })
        }
        RangeChange::ForgetLinks => forget_links(draft, owner),
        RangeChange::CloseBucket { home } => settings::close(draft, space(home)),
        RangeChange::OpenBucket { home, version } => settings::open(draft, space(home), *version),
        RangeChange::DropHome { home, version } => drop_home(draft, space(home), *version),
        RangeChange::DropRange { home, bucket } => {
            if end_range(draft, space(bucket), *home)?.is_none() {
                return Ok(Outcome::Done);
            }
            bucket::removal::drop_unchecked(BucketDraft::open(draft, owner, *bucket)?)
        }
        RangeChange::RetireRange { home, bucket } => match end_range(draft, space(bucket), *home)? {
            None => Ok(Outcome::Done),
            Some(range) if range.names.is_some() || range.partial.is_some() || range.moving.is_some() => {
                Err(Refusal::RangeBusy.into())
            }
            Some(_) => bucket::apply::delete(draft, owner, *bucket),
        },
    }
}

fn drop_home(draft: &mut Draft<'_>, home: BucketSpace, version: u64) -> Decision<Outcome> {
    let bucket = BucketDraft::open(draft, home.owner, home.bucket)?;
    if bucket.record.range.as_ref().is_none_or(|range| !range.shared.is_closed || range.shared.version != version) {
        return Err(Refusal::RangeBusy.into());
    }
    bucket::removal::drop_unchecked(bucket)
}

fn forget_links(draft: &mut Draft<'_>, owner: OwnerKey) -> Decision<Outcome> {
    if query::messages_at_rest(draft.view(), owner)?.is_none() {
        return Err(Refusal::RangeBusy.into());
    }
    let space = OwnerSpace(owner);
    // Expired answers are looked for only under keys with links, so the links go last.
    if !draft.delete_batch(&space.answers())? || !draft.delete_batch(&space.links())? {
        return Ok(Outcome::Purged { more: true });
    }
    draft.delete_if_present(space.range_home())?;
    Ok(Outcome::Done)
}

/// Keeps a range from being created later, and returns its state if it exists.
fn end_range(draft: &mut Draft<'_>, space: BucketSpace, home: BucketId) -> Decision<Option<Box<BucketRange>>> {
    if space.bucket == home || !space.bucket.is_spread() {
        return Err(Refusal::InvalidMove.into());
    }
    draft.put(OwnerSpace(space.owner).range_home(), &RangeHomeRecord { home });
    match draft.get::<BucketRecord>(&space.bucket())? {
        None => Ok(None),
        Some(record) => Ok(Some(record.range.filter(|range| range.home == home).ok_or(Refusal::InvalidMove)?)),
    }
}

/// Refuses to delete or drop a range that is not the whole bucket.
pub(crate) fn check_undivided(draft: &Draft<'_>, owner: OwnerKey, bucket: BucketId) -> Decision<()> {
    let Some(record) = bucket::query::bucket_by_id(draft.view(), owner, bucket)? else { return Ok(()) };
    if record.range.is_some_and(|range| !range.is_whole()) {
        return Err(Refusal::BucketDivided.into());
    }
    // A home that has lost its first move looks whole. Its other ranges would be dropped with it, whatever they hold.
    let may_have_lost_ranges = draft.recovery.stage == Stage::Bounds && record.versioning != Versioning::Revisions;
    if may_have_lost_ranges { Err(Refusal::RangeBusy.into()) } else { Ok(()) }
}

/// Completes a command of an owner that was not refused.
pub(crate) fn complete_command(draft: &mut Draft<'_>, owner: OwnerKey) -> Decision<()> {
    if let Scope::Settings { bucket } = draft.scope {
        settings::raise_version(draft, BucketSpace::new(owner, bucket))?;
    }
    message::send_returned_loans(draft, owner)?;
    Ok(name_index::add_written_rows(draft)?)
}

impl BucketDraft<'_, '_> {
    /// Refuses one item of a command if its name is not held here.
    pub(crate) fn check_name(&self, name: &str) -> Result<Result<(), Refusal>> {
        let holds = query::holds(self.draft.view(), self.space.owner, &self.record, name)?;
        Ok(if holds { Ok(()) } else { Err(Refusal::OtherRange { home: self.record.home_id() }) })
    }

    pub(crate) fn indexed_range(&self) -> IndexedRange {
        IndexedRange { space: self.space, bucket_name: self.record.name.clone() }
    }

    pub(super) fn put_range(&mut self, range: BucketRange) {
        self.record.range = Some(Box::new(range));
        self.draft.put(self.space.bucket(), &self.record);
    }
}
