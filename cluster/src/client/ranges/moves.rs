//! Takes a split or a merge of key ranges through its steps. It keeps no state, so any node can continue a move, also
//! while another one still drives it.

use std::time::Duration;

use futures::future;
use tokio::time::Instant;

use crate::client::proposer::Attempts;
use crate::client::ranges::pace::Pace;
use crate::client::ranges::{Interest, unexpected};
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::bucket::{self, Counters, Versioning};
use crate::metadata::bucket_range::map::MapChange;
use crate::metadata::bucket_range::{Edge, Goal, RangeChange, RangeMove, query};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::metadata::volume::Holds;

/// How long a move waits for its target, a rename or an external body before it ends. Its index grows meanwhile.
const STALLED_MAX: Duration = Duration::from_secs(60);
const STALLED_PAUSE_MIN: Duration = Duration::from_millis(20);
const STALLED_PAUSE_MAX: Duration = Duration::from_secs(1);

/// What a move does if its target is full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfFull {
    Wait,
    /// It continues as long as the source has no versions, so that an empty bucket can be deleted on full disks.
    MoveEmptyRange,
}

impl MetadataClient {
    /// Begins a split of `source` or, with `Goal::All`, a merge. The leader of its group then carries it out.
    pub async fn begin_move(&self, source: BucketSpace, edge: Edge, goal: Goal) -> Result<Result<RangeMove, Refusal>> {
        let Some(record) = self.bucket_record(source).await? else { return Ok(Err(Refusal::NoSuchBucket)) };
        if record.versioning == Versioning::Revisions {
            return Ok(Err(Refusal::WrongBucketKind));
        }
        // Until a group is migrated, its replicas find the blobs of release 0.1.0 through its own versions, so a new
        // replica would not fetch a lent blob. Spread buckets are younger than volumes.
        let mut attempts = Attempts::new();
        while !source.bucket.is_spread() && !self.is_migrated(source.owner) {
            if !attempts.next(true).await {
                return Ok(Err(Refusal::RangeBusy));
            }
        }
        let begin = MapChange::BeginMove { source: source.bucket, edge, goal };
        match self.change_map(source.sibling(record.home_id()), begin).await? {
            Outcome::MoveBegun(range_move) => Ok(Ok(range_move)),
            Outcome::Refused(refusal) => Ok(Err(refusal)),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns whether all chunked blobs of a key are in volumes.
    fn is_migrated(&self, owner: OwnerKey) -> bool {
        let placement = self.inner.proposer.placement();
        let covers_owner = |holds: &Holds| matches!(holds, Holds::Old { owners, .. } if owners.contains(owner));
        // A store without membership records has one volume, which is not on record.
        placement.nodes.is_empty() || placement.volumes.values().any(|volume| covers_owner(&volume.holds))
    }

    /// Carries out a move until it is finished. It can be cancelled at any point. If the bucket is dropped, it leaves the
    /// move to `remove_ranges`.
    pub async fn run_move(&self, home: BucketSpace, range_move: &RangeMove) -> Result<()> {
        self.run_move_with(home, range_move, IfFull::Wait).await
    }

    pub(super) async fn run_move_with(&self, home: BucketSpace, range_move: &RangeMove, if_full: IfFull) -> Result<()> {
        let source = home.sibling(range_move.source);
        let target = home.sibling(range_move.target);
        let mut stalled_since = None;
        let mut is_stopped = false;
        let mut pace = Pace::new();
        loop {
            let stall = match self.step_move(home, range_move, if_full, is_stopped, &mut pace).await {
                Ok(Outcome::MoveStepped { more: true }) => {
                    stalled_since = None;
                    continue;
                }
                Ok(Outcome::MoveStepped { more: false } | Outcome::Refused(Refusal::NoSuchBucket)) => break,
                Ok(Outcome::Refused(refusal)) => Error::new(ErrorKind::Unavailable, refusal.to_string()),
                Ok(other) => unexpected(&other),
                Err(error) => error,
            };
            let stalled = stalled_since.get_or_insert_with(Instant::now).elapsed();
            if is_stopped {
                return Err(stall);
            } else if stalled < STALLED_MAX {
                tokio::time::sleep(stalled.clamp(STALLED_PAUSE_MIN, STALLED_PAUSE_MAX)).await;
            } else {
                tracing::warn!(error = %stall, user = home.user().0, bucket = home.bucket.0, "a stalled split or merge takes no further names");
                self.stop_move(home, range_move).await?;
                is_stopped = true;
            }
        }
        self.deliver_messages(source.owner, target.owner).await?;
        self.finish_move(home, range_move).await
    }

    /// Lets a move give up no further names. It still has to be run to its end, which finishes a partial name.
    pub async fn stop_move(&self, home: BucketSpace, range_move: &RangeMove) -> Result<()> {
        let stop = RangeChange::StopMove { home: home.bucket, source: range_move.source, epoch: range_move.epoch };
        self.commit_range(home.sibling(range_move.source).owner, stop).await.map(drop)
    }

    async fn step_move(
        &self,
        home: BucketSpace,
        range_move: &RangeMove,
        if_full: IfFull,
        is_stopped: bool,
        pace: &mut Pace,
    ) -> Result<Outcome> {
        let started_at = Instant::now();
        let source = home.sibling(range_move.source).owner;
        let target = home.sibling(range_move.target).owner;
        let mut delivered = None;
        if !is_stopped || self.has_partial_name(home.sibling(range_move.source)).await? {
            // Once names are given up, the target has to take them, and nobody reaches them until it has. The last
            // parcel is therefore delivered even if the target has no space for another one.
            let check = self.commit_range(target, RangeChange::CheckSpace);
            let (delivery, space) =
                future::join(self.deliver_unacknowledged(source, target, Interest::Awaited), check).await;
            delivered = delivery?;
            if let Err(error) = space
                && (error.kind() != ErrorKind::Full || !self.may_step_if_full(home, range_move, if_full).await?)
            {
                return Err(error);
            }
            if delivered.is_none() {
                self.skip_lost_numbers(source, target).await?;
            }
        }
        let step =
            RangeChange::StepMove { home: home.bucket, range_move: range_move.clone(), delivered, limit: pace.limit() };
        let stepped = self.commit_range(source, step).await;
        // A step that follows no message, or is refused, says nothing about the time of a parcel.
        if delivered.is_some() && matches!(stepped, Ok(Outcome::MoveStepped { .. })) {
            pace.record(started_at.elapsed());
        }
        stepped
    }

    /// Returns whether the next step of a move may be taken although its target accepts no new objects.
    async fn may_step_if_full(&self, home: BucketSpace, range_move: &RangeMove, if_full: IfFull) -> Result<bool> {
        let source = home.sibling(range_move.source);
        let Some(record) = self.bucket_record(source).await? else { return Ok(true) };
        let range = record.range.as_deref();
        if range.is_some_and(|range| range.has_sent_all(range_move.epoch)) {
            return Ok(true);
        }
        let check_reserve = || self.commit_range(home.sibling(range_move.target).owner, RangeChange::CheckReserve);
        // Nobody can delete the versions of a partial name, and they may be what has filled the disks.
        if range.is_some_and(|range| range.move_epoch == range_move.epoch && range.partial.is_some()) {
            check_reserve().await?;
            return Ok(true);
        }
        if if_full == IfFull::Wait {
            return Ok(false);
        }
        let counters = self.range_counters(source).await?;
        if counters.uploads > 0 {
            check_reserve().await?;
        }
        Ok(!counters.has_versions())
    }

    pub(super) async fn range_counters(&self, range: BucketSpace) -> Result<Counters> {
        let read = move |view: &dyn MetadataView| bucket::query::counters(view, range.owner, range.bucket);
        self.read(Route::Owner(range.owner), read).await
    }

    async fn has_partial_name(&self, range: BucketSpace) -> Result<bool> {
        Ok(self.bucket_record(range).await?.is_some_and(|record| query::partial_names(&record).is_some()))
    }

    /// Deletes the range that the move has left without names, if any, and records the new boundary.
    async fn finish_move(&self, home: BucketSpace, range_move: &RangeMove) -> Result<()> {
        let source = home.sibling(range_move.source);
        let read = move |view: &dyn MetadataView| {
            let record = bucket::query::bucket_by_id(view, source.owner, source.bucket)?;
            Ok((record.and_then(|record| record.range), view.get(&source.dropped())?.is_some()))
        };
        let is_merge = range_move.goal == Goal::All;
        let kept = match self.read(Route::Owner(source.owner), read).await? {
            (Some(range), _) if range.move_epoch == range_move.epoch => range.names,
            (None, false) if is_merge => None,
            // A later move has begun, or the bucket is gone.
            _ => return Ok(()),
        };
        let emptied = if is_merge { range_move.source } else { range_move.target };
        let retire = RangeChange::RetireRange { home: home.bucket, bucket: emptied };
        loop {
            match self.commit_range(home.sibling(emptied).owner, retire.clone()).await? {
                Outcome::Purged { .. } => {}
                // It is busy if it has names.
                Outcome::Done | Outcome::Refused(Refusal::RangeBusy) => break,
                other => return Err(unexpected(&other)),
            }
        }
        match self.change_map(home, MapChange::FinishMove { epoch: range_move.epoch, kept }).await? {
            Outcome::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn change_map(&self, home: BucketSpace, change: MapChange) -> Result<Outcome> {
        let change = SystemChange::ChangeRangeMap { user: home.user(), home: home.bucket, change };
        self.commit_unrouted(Change::System(change)).await
    }
}
