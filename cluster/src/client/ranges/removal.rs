//! Deletes and drops a bucket that is divided into key ranges. `bucket_steps` releases its name afterwards.
//!
//! Invariant: no range serves a request once the home is gone, and the map outlasts all ranges.

use futures::TryFutureExt;
use futures::future::try_join_all;

use crate::client::MetadataClient;
use crate::client::proposer::Attempts;
use crate::client::ranges::moves::IfFull;
use crate::client::ranges::{busy_error, unexpected};
use crate::error::{Error, ErrorKind, Result};
use crate::id::BucketId;
use crate::metadata::bucket;
use crate::metadata::bucket_range::map::{MOVES_MAX, MapChange, RANGES_MAX, RangeMapRecord};
use crate::metadata::bucket_range::{Edge, Goal, RangeChange};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;

#[derive(Clone, Copy)]
struct Merge {
    source: BucketId,
    edge: Edge,
}

/// Returns merges that can run at once, because no two of them share a range. The home is the source of none.
fn next_merges(map: &RangeMapRecord, home: BucketId) -> Vec<Merge> {
    let (pairs, _) = map.ranges.as_chunks::<2>();
    let merges = pairs.iter().map(|[lower, upper]| {
        if upper.id == home {
            Merge { source: lower.id, edge: Edge::Upper }
        } else {
            Merge { source: upper.id, edge: Edge::Lower }
        }
    });
    merges.take(MOVES_MAX).collect()
}

impl MetadataClient {
    /// Merges all ranges into the home, so that the bucket can be deleted. Refused if a range has a version.
    pub(in crate::client) async fn merge_empty_ranges(&self, home: BucketSpace) -> Result<Result<(), Refusal>> {
        let counters = self.read_ranges(home, |view, owner, bucket| bucket::query::counters(view, owner, bucket.id));
        let Some(counters) = counters.await? else { return Ok(Err(Refusal::NoSuchBucket)) };
        if counters.ranges.iter().any(|range| range.found.has_versions()) {
            return Ok(Err(Refusal::BucketNotEmpty));
        }
        let mut attempts = Attempts::new();
        let mut ranges_before = usize::MAX;
        for _ in 0..2 * RANGES_MAX {
            let Some(map) = self.range_map(home).await? else { return Ok(Ok(())) };
            for range_move in &map.moves {
                if range_move.goal != Goal::All {
                    self.stop_move(home, range_move).await?;
                }
                self.run_move_with(home, range_move, IfFull::MoveEmptyRange).await?;
            }
            if self.bucket_record(home).await?.is_none() {
                return Ok(Err(Refusal::NoSuchBucket));
            }
            if !map.moves.is_empty() {
                continue;
            }
            // A merge that ends early at a name with too many events or parts would do so again and again, so the rounds
            // that remove no range are limited.
            if map.ranges.len() < ranges_before {
                attempts = Attempts::new();
            } else if !attempts.next(true).await {
                break;
            }
            ranges_before = map.ranges.len();
            let mut merges = Vec::new();
            for merge in next_merges(&map, home.bucket) {
                merges.push(self.try_to_merge(home, merge));
            }
            if merges.is_empty() {
                return Ok(Ok(()));
            }
            if let Some(refusal) = try_join_all(merges).await?.into_iter().find_map(Result::err) {
                return Ok(Err(refusal));
            }
        }
        Err(busy_error())
    }

    /// Refused if the source has a version. It does nothing if a range is busy.
    async fn try_to_merge(&self, home: BucketSpace, merge: Merge) -> Result<Result<(), Refusal>> {
        let source = home.sibling(merge.source);
        if self.range_counters(source).await?.has_versions() {
            return Ok(Err(Refusal::BucketNotEmpty));
        }
        if let Ok(range_move) = self.begin_move(source, merge.edge, Goal::All).await? {
            self.run_move_with(home, &range_move, IfFull::MoveEmptyRange).await?;
        }
        Ok(Ok(()))
    }

    /// Drops the bucket with its contents. Returns `Done` or the refusal. The caller has marked the home as dropped.
    pub(in crate::client) async fn drop_divided(&self, home: BucketSpace) -> Result<Outcome> {
        // Checking first keeps a bucket that cannot be dropped open.
        if self.has_locked_version(home).await? {
            return Ok(Outcome::Refused(Refusal::VersionLocked));
        }
        self.commit_range(home.owner, RangeChange::CloseBucket { home: home.bucket }).await?;
        let context = "the bucket is closed, and is dropped later unless it has a locked version";
        self.finish_drop(home).await.map_err(|error| Error::caused_by(ErrorKind::OutcomeUnknown, context, error))
    }

    /// Drops a bucket that is closed, or opens it again if it has a locked version.
    pub(crate) async fn finish_drop(&self, home: BucketSpace) -> Result<Outcome> {
        let Some(record) = self.bucket_record(home).await? else { return Ok(Outcome::Done) };
        let version = record.range.filter(|range| range.shared.is_closed).ok_or_else(busy_error)?.shared.version;
        self.share_settings(home).await?;
        // No range sends a parcel from here on, so after these all versions are in some range, also those of a partial name.
        for range_move in self.range_map(home).await?.map(|map| map.moves).unwrap_or_default() {
            self.deliver_messages(home.sibling(range_move.source).owner, home.sibling(range_move.target).owner).await?;
        }
        if self.has_locked_version(home).await? {
            self.commit_range(home.owner, RangeChange::OpenBucket { home: home.bucket, version }).await?;
            self.share_settings(home).await?;
            return Ok(Outcome::Refused(Refusal::VersionLocked));
        }
        match self.commit_range(home.owner, RangeChange::DropHome { home: home.bucket, version }).await? {
            Outcome::Done | Outcome::Refused(Refusal::NoSuchBucket) => {}
            Outcome::Refused(Refusal::RangeBusy) => return Err(busy_error()),
            other => return Err(unexpected(&other)),
        }
        if let Err(error) = self.remove_ranges(home).await {
            tracing::warn!(%error, "the key ranges of a dropped bucket are removed later");
        }
        Ok(Outcome::Done)
    }

    /// Returns whether any range of the bucket has a version under retention or a legal hold.
    pub async fn has_locked_version(&self, bucket: BucketSpace) -> Result<bool> {
        let now_ms = self.now_ms();
        let level = self.level();
        let check = self.read_ranges(bucket, move |view, owner, record| {
            Ok(bucket::query::drop_refusal(view, owner, record, now_ms, level)?.is_some())
        });
        Ok(check.await?.is_some_and(|all| all.ranges.iter().any(|range| range.found)))
    }

    /// Drops the other ranges of a bucket whose home is gone, and then its map.
    pub(crate) async fn remove_ranges(&self, home: BucketSpace) -> Result<()> {
        let Some(map) = self.range_map(home).await? else { return Ok(()) };
        let others = map.ids().into_iter().filter(|id| *id != home.bucket).map(|id| home.sibling(id)).collect();
        self.change_each_range(others, |range| self.drop_range(home, range.bucket).map_ok(|()| Outcome::Done)).await?;
        self.change_map(home, MapChange::RemoveMap { epoch: map.epoch }).await.map(drop)
    }

    pub(super) async fn drop_range(&self, home: BucketSpace, bucket: BucketId) -> Result<()> {
        let drop = RangeChange::DropRange { home: home.bucket, bucket };
        match self.commit_range(home.sibling(bucket).owner, drop).await? {
            Outcome::Done => {}
            other => return Err(unexpected(&other)),
        }
        self.commit_unrouted(Change::System(SystemChange::MarkDropped { user: home.user(), bucket })).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Merge, next_merges};
    use crate::id::BucketId;
    use crate::metadata::bucket_range::map::{MappedRange, RangeMapRecord};

    /// Returns the sources and targets of the next merges among the ranges from 1 to `count`.
    fn merges(count: u64, home: u64) -> Vec<(u64, u64)> {
        let range = |id: u64| MappedRange { from: format!("{id:02}"), id: BucketId(id), epoch: 0 };
        let map = RangeMapRecord { epoch: 0, ranges: (1..=count).map(range).collect(), moves: Vec::new() };
        let target = |merge: &Merge| map.neighbour(map.position(merge.source).unwrap(), merge.edge).unwrap();
        next_merges(&map, BucketId(home)).iter().map(|merge| (merge.source.0, target(merge).0)).collect()
    }

    #[test]
    fn as_many_pairs_as_a_map_admits_are_merged_at_once_and_the_home_stays() {
        assert!(merges(1, 1).is_empty());
        assert_eq!(merges(3, 1), [(2, 1)]);
        assert_eq!(merges(3, 2), [(1, 2)]);
        assert_eq!(merges(5, 5), [(2, 1), (4, 3)]);
        assert_eq!(merges(12, 8), [(2, 1), (4, 3), (6, 5), (7, 8)]);
    }
}
