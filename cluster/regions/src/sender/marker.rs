//! Leaves marks at a destination in another region, and notices when either side was rolled back
//! (docs/internals/regions.md). It decides when marks are left and read, and which delivered rows may be settled.
//! `metadata::replication::apply` decides what a repair sends.
//! Invariant: once a destination has a mark, a row is settled only after a mark that was stored after its version.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_cluster::client::Route;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::replication::marks::{ClockRange, Mark, MarkChange, SentMarks};
use onggi_metadata::replication::source::Source;
use onggi_metadata::replication::{self, Destination, Settled};
use onggi_types::format::Record;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::comparison::NamedVersion;
use crate::link::{RegionCall, RegionMethod};
use crate::marks::{DELIVERED_MAX, commit_marks, is_unsupported, read_marks};
use crate::message::Target;
use crate::message::marks::{BucketPair, LeaveMark, MarkLeft};
use crate::sender::bucket_state::BucketState;
use crate::sender::{Bucket, RegionSender};

/// Interval for reading the mark of a destination.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The interval grows to this length while the region runs an older release, which logs each call as a failure.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The most calls for one mark. A lost answer takes two more calls, and a rollback one.
const ATTEMPTS_MAX: usize = 5;

/// What this node keeps in memory about destinations. It may be lost at any time. Cheap to clone.
#[derive(Clone, Default)]
pub struct MarkQueues(Arc<Mutex<HashMap<Bucket, QueuesOfBucket>>>);

type QueuesOfBucket = HashMap<Destination, Arc<MarkQueue>>;

struct MarkQueue {
    /// One exchange with the destination runs at a time.
    exchange_lock: Semaphore,
    /// Rows that wait for the next mark. The pages and large versions in progress bound them.
    waiting: Mutex<Vec<DeliveredRow>>,
    schedule: Mutex<CheckSchedule>,
    /// The region has answered that it cannot keep marks.
    is_unsupported: AtomicBool,
}

#[derive(Default)]
struct CheckSchedule {
    /// When the last check began, and how long the next one waits.
    last: Option<(Instant, Duration)>,
}

/// A row whose version the destination has accepted.
pub struct DeliveredRow {
    pub settled: Settled,
    version: NamedVersion,
    tags_clock: u64,
    /// The clock by which a repair would select what was sent.
    clock: u64,
    is_replica: bool,
}

#[derive(Clone)]
pub struct Marker {
    sender: RegionSender,
    bucket: Bucket,
    destination: Destination,
    pair: BucketPair,
    queue: Arc<MarkQueue>,
}

impl MarkQueues {
    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.0.lock().retain(|bucket, _| buckets.contains(bucket));
    }

    fn queue(&self, bucket: Bucket, destination: &Destination) -> Arc<MarkQueue> {
        let new = || MarkQueue {
            exchange_lock: Semaphore::new(1),
            waiting: Mutex::default(),
            schedule: Mutex::default(),
            is_unsupported: AtomicBool::new(false),
        };
        let mut queues = self.0.lock();
        queues.entry(bucket).or_default().entry(destination.clone()).or_insert_with(|| Arc::new(new())).clone()
    }
}

impl CheckSchedule {
    fn take_due(&mut self, is_unsupported: bool) -> bool {
        let interval = match self.last {
            Some((at, interval)) if at.elapsed() < interval => return false,
            Some((_, interval)) if is_unsupported => (interval * 2).min(CHECK_INTERVAL_MAX),
            _ => CHECK_INTERVAL,
        };
        self.last = Some((Instant::now(), interval));
        true
    }
}

impl DeliveredRow {
    pub fn new(settled: Settled, source: &Source) -> Self {
        match source {
            Source::Tags { key, version, tags } => Self {
                settled,
                version: (key.clone(), *version),
                tags_clock: tags.clock,
                clock: tags.clock,
                is_replica: false,
            },
            Source::Version(source) => Self {
                settled,
                version: (source.replica.key.clone(), source.replica.version),
                tags_clock: source.replica.tags_clock,
                clock: source.replica.version.clock(),
                is_replica: source.is_replica,
            },
        }
    }

    /// Returns what a repair must send beyond the versions from `complete_before` on, to include this row.
    fn backfill(&self, complete_before: u64) -> ClockRange {
        if self.is_replica {
            ClockRange::replicas(self.clock)
        } else if self.clock < complete_before {
            ClockRange::own(self.clock)
        } else {
            ClockRange::EMPTY
        }
    }
}

impl Marker {
    /// Returns `None` for a destination in this cluster, which cannot be rolled back alone.
    pub fn new(sender: &RegionSender, bucket: Bucket, state: &BucketState, destination: &Destination) -> Option<Self> {
        // Under an empty name, the target would seem to be lost.
        if destination.region.is_empty() || state.owner.name.is_empty() {
            return None;
        }
        let target = Target { owner: state.owner.name.clone(), bucket: destination.bucket.clone() };
        Some(Self {
            sender: sender.clone(),
            bucket,
            destination: destination.clone(),
            pair: BucketPair { source: state.bucket.name.clone(), numbers: bucket, target },
            queue: sender.marks.queue(bucket, destination),
        })
    }

    /// Returns whether it is time for `check`. If so, it schedules the next check one interval later.
    pub fn take_due_check(&self) -> bool {
        self.queue.schedule.lock().take_due(self.queue.is_unsupported.load(Ordering::Relaxed))
    }

    /// Compares the marks of both sides. It writes nothing if they agree and nothing was delivered lately.
    pub async fn check(self, has_rows: bool) {
        let permits = self.sender.permits.for_region(&self.destination.region);
        // The semaphores are never closed.
        let _permit = permits.checks.acquire().await;
        let _turn = self.queue.exchange_lock.acquire().await;
        if let Err(error) = self.try_to_check(has_rows).await {
            tracing::debug!(%error, bucket = self.pair.source, region = self.destination.region, "cannot check a mark");
        }
    }

    async fn try_to_check(&self, has_rows: bool) -> Result<()> {
        if self.sender.metadata.level() < OwnerChange::MARKS_LEVEL {
            return Ok(());
        }
        let marks = self.marks().await?;
        let found = self.find_mark().await?;
        let is_expected = marks.expects(found.unwrap_or_default());
        if !is_expected {
            self.adopt(&marks, found.unwrap_or_default()).await?;
        }
        let is_settled = marks.is_marked() && marks.pending.is_none() && marks.lost_since.is_none();
        let wants_mark = !is_expected || !is_settled || (marks.has_recent_deliveries && !has_rows);
        if found.is_some() && wants_mark {
            self.leave_mark(&[]).await?;
        }
        Ok(())
    }

    /// Leaves a mark that covers these rows, and whatever else the destination has accepted so far. Returns the rows to
    /// settle. Concurrent callers share a mark, and one of them gets the rows of all.
    pub async fn cover(&self, delivered: Vec<DeliveredRow>) -> Result<Vec<Settled>> {
        let has_rows = !delivered.is_empty();
        self.queue.waiting.lock().extend(delivered);
        // The semaphore is never closed.
        let _turn = self.queue.exchange_lock.acquire().await;
        let rows: Vec<DeliveredRow> = {
            let mut waiting = self.queue.waiting.lock();
            // A caller without rows settles none, so it leaves those of others waiting.
            let count = if has_rows { waiting.len().min(DELIVERED_MAX) } else { 0 };
            waiting.drain(..count).collect()
        };
        if has_rows && rows.is_empty() {
            return Ok(Vec::new());
        }
        let arrived = if self.marks().await?.is_marked() {
            self.leave_mark(&rows).await?
        } else {
            self.leave_first_mark(&rows).await.unwrap_or_else(|| vec![true; rows.len()])
        };
        Ok(rows.into_iter().zip(arrived).filter(|(_, has_arrived)| *has_arrived).map(|(row, _)| row.settled).collect())
    }

    /// Tries to leave the first mark, and returns `None` if none was left. Errors are ignored, because replication must
    /// continue with an older release, however that fails to answer.
    async fn leave_first_mark(&self, rows: &[DeliveredRow]) -> Option<Vec<bool>> {
        if self.queue.is_unsupported.load(Ordering::Relaxed) || self.sender.metadata.level() < OwnerChange::MARKS_LEVEL
        {
            return None;
        }
        self.find_mark().await.ok()??;
        self.leave_mark(rows).await.ok()
    }

    /// Returns for each row whether its version has arrived.
    async fn leave_mark(&self, rows: &[DeliveredRow]) -> Result<Vec<bool>> {
        if !self.sender.metadata.has_reached_level(OwnerChange::MARKS_LEVEL).await {
            return Err(Error::new(ErrorKind::Unavailable, "the machine is starting"));
        }
        let mut failure = Error::new(ErrorKind::Unavailable, "the mark of the destination keeps changing");
        for _ in 0..ATTEMPTS_MAX {
            let delivered = rows.iter().map(|row| row.settled.clock).collect();
            self.commit(MarkChange::ProposeMark { destination: self.destination.clone(), delivered }).await?;
            let marks = self.marks().await?;
            let Some(mark) = marks.pending else { continue };
            match self.call(&marks, mark, rows).await {
                Ok(MarkLeft::Stored { arrived }) => {
                    let backfills = rows.iter().map(|row| row.backfill(marks.confirmed.complete_before));
                    self.confirm(mark, !rows.is_empty(), backfills.fold(ClockRange::EMPTY, ClockRange::union)).await?;
                    return Ok(arrived);
                }
                // The mark may be older than the rows, so they need another one.
                Ok(MarkLeft::Differs { found }) if found == mark => self.confirm(mark, true, ClockRange::EMPTY).await?,
                Ok(MarkLeft::Differs { found }) => self.adopt(&marks, found).await?,
                Err(error) if error.kind() == ErrorKind::OutcomeUnknown => failure = error,
                Err(error) => return Err(error),
            }
        }
        Err(failure)
    }

    async fn call(&self, marks: &SentMarks, mark: Mark, rows: &[DeliveredRow]) -> Result<MarkLeft> {
        let leave = LeaveMark {
            pair: self.pair.clone(),
            expected: marks.confirmed.sequence,
            mark,
            lost_since: marks.lost_since,
            delivered: rows.iter().map(|row| (row.version.clone(), row.tags_clock)).collect(),
        };
        let call = RegionCall { method: RegionMethod::LeaveMark, head: leave.to_bytes(), body: None };
        Ok(MarkLeft::from_bytes(&self.sender.link.call(&self.destination.region, call).await?)?)
    }

    /// Reads the destination's mark. Returns `None` if the destination does not exist, or cannot keep marks.
    async fn find_mark(&self) -> Result<Option<Mark>> {
        let answer = read_marks(&*self.sender.link, &self.destination.region, vec![self.pair.clone()]).await;
        self.queue.is_unsupported.store(answer.as_ref().is_err_and(is_unsupported), Ordering::Relaxed);
        match answer {
            Ok(mut targets) => Ok(targets.pop().flatten().map(|target| target.received)),
            Err(error) if is_unsupported(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn confirm(&self, mark: Mark, has_deliveries: bool, backfill: ClockRange) -> Result<()> {
        let destination = self.destination.clone();
        self.commit(MarkChange::ConfirmMark { destination, sequence: mark.sequence, has_deliveries, backfill }).await
    }

    async fn adopt(&self, marks: &SentMarks, found: Mark) -> Result<()> {
        let expected = marks.confirmed.sequence;
        let bucket = &self.pair.source;
        let region = &self.destination.region;
        if found.sequence == 0 {
            // This is also the planned result of replacing a lost region.
            tracing::info!(
                bucket,
                region,
                "the destination was deleted or replaced; it is filled again as long as the bucket has a rule for it"
            );
        } else if found.sequence < expected {
            tracing::warn!(bucket, region, "the destination was rolled back; the versions that it lost are sent again");
        } else {
            tracing::warn!(
                bucket,
                region,
                "this cluster was rolled back; the region returns the lost versions if it has a rule back to the bucket"
            );
        }
        self.sender.settings.forget(self.bucket);
        self.commit(MarkChange::AdoptMark { destination: self.destination.clone(), expected, found }).await
    }

    async fn marks(&self) -> Result<SentMarks> {
        let space = self.space();
        let read =
            self.sender.metadata.read(Route::Owner(space.owner), move |view| replication::query::marks(view, space));
        Ok(read.await?.sent_to(&self.destination))
    }

    async fn commit(&self, change: MarkChange) -> Result<()> {
        commit_marks(&self.sender.metadata, self.space(), change).await
    }

    fn space(&self) -> BucketSpace {
        let (user, bucket) = self.bucket;
        BucketSpace::new(user.key_of(bucket), bucket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_older_release_is_asked_ever_less_often_until_it_is_upgraded() {
        let mut schedule = CheckSchedule::default();
        assert!(schedule.take_due(false));
        let mut intervals = Vec::new();
        for is_unsupported in [true, true, true, true, true, false, false] {
            let begun = Instant::now();
            while !schedule.take_due(is_unsupported) {
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            intervals.push(begun.elapsed().as_secs());
        }
        assert_eq!(intervals, [5, 10, 20, 40, 60, 60, 5]);
    }
}
