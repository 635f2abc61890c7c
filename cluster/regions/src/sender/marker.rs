//! Leaves marks at a destination in another region, and notices when either side was rolled back
//! (docs/internals/regions.md). It decides when marks are left and read, and which delivered rows may be settled.
//! `metadata::replication::apply` decides what a repair sends.
//! Invariant: once a destination has a mark, a row is settled only after a mark that was stored after its version.
//!
//! The key ranges of a divided bucket share the marks of its home, so several nodes may exchange marks at once. A mark
//! counts for a row whoever has stored it.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use onggi_cluster::client::Route;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::BucketRecord;
use onggi_metadata::id::{OwnerKey, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::replication::marks::{ClockRange, Mark, MarkChange, SentMarks, SentSettings};
use onggi_metadata::replication::source::Source;
use onggi_metadata::replication::{self, Destination, Settled};
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use crate::comparison::NamedVersion;
use crate::link::{RegionCall, RegionMethod};
use crate::marks::{DELIVERED_MAX, commit_marks, is_unsupported, read_marks};
use crate::message::Target;
use crate::message::marks::{BucketPair, LeaveMark, MarkLeft};
use crate::ranges::is_divided;
use crate::sender::bucket_state::BucketState;
use crate::sender::{Bucket, RegionSender};

/// Interval for reading the mark of a destination.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The interval grows to this length while the region runs an older release, which logs each call as a failure.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The most marks that are tried for some rows. A mark that was stored before takes one more, and so does a rollback.
const ATTEMPTS_MAX: usize = 5;

/// How often a call is made while its answer is lost.
const CALLS_MAX: usize = 3;

/// How far the clock of a row that is being written in another key range may be behind this node's time. An older row
/// only makes a repair send more.
const ROW_DELAY_MS: u64 = 1_000;

/// What this node keeps in memory about destinations. It may be lost at any time. Cheap to clone.
#[derive(Clone, Default)]
pub struct MarkQueues(Arc<Mutex<HashMap<Bucket, QueuesOfBucket>>>);

type QueuesOfBucket = HashMap<Destination, Arc<MarkQueue>>;

struct MarkQueue {
    /// One exchange with the destination runs at a time.
    exchange_lock: Semaphore,
    /// Rows of any key range that wait for the next mark. The pages and large versions in progress bound them.
    waiting: Mutex<VecDeque<WaitingRows>>,
    schedule: Mutex<CheckSchedule>,
    /// The region has answered that it cannot keep marks.
    is_unsupported: AtomicBool,
}

/// The rows of one caller, who gets back those to settle.
struct WaitingRows {
    rows: Vec<DeliveredRow>,
    covered: oneshot::Sender<Vec<Settled>>,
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
    /// The bucket's home.
    bucket: Bucket,
    is_divided: bool,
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

impl MarkQueue {
    /// Takes the rows of as many callers as fit into one call.
    fn take_waiting(&self) -> Vec<WaitingRows> {
        let mut waiting = self.waiting.lock();
        let mut rows = 0;
        let fits = |next: &&WaitingRows| {
            rows += next.rows.len();
            rows <= DELIVERED_MAX
        };
        let count = waiting.iter().take_while(fits).count().max(1).min(waiting.len());
        waiting.drain(..count).collect()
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
    pub fn new(sender: &RegionSender, user: UserId, state: &BucketState, destination: &Destination) -> Option<Self> {
        // Under an empty name, the target would seem to be lost.
        if destination.region.is_empty() || state.owner.name.is_empty() {
            return None;
        }
        let target = Target { owner: state.owner.name.clone(), bucket: destination.bucket.clone() };
        let bucket = (user, state.bucket.home_id());
        Some(Self {
            sender: sender.clone(),
            bucket,
            is_divided: is_divided(&state.bucket),
            destination: destination.clone(),
            pair: BucketPair { source: state.bucket.name.clone(), numbers: bucket, target },
            queue: sender.marks.queue(bucket, destination),
        })
    }

    /// Returns whether it is time for `check`. If so, it schedules the next check one interval later.
    pub fn take_due_check(&self) -> bool {
        self.queue.schedule.lock().take_due(self.queue.is_unsupported.load(Ordering::Relaxed))
    }

    /// Compares the marks of both sides. It writes nothing if they agree and nothing was delivered lately. Of a divided
    /// bucket, only the home does this.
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
        let is_adopted = self.adopt_if_foreign(&marks, found.unwrap_or_default()).await?;
        if found.is_none() {
            return Ok(());
        }
        let can_advance = marks.has_recent_deliveries
            && if self.is_divided { self.note_progress_of_ranges(&marks).await? } else { !has_rows };
        let is_settled = marks.is_marked() && marks.pending.is_none() && marks.lost_since.is_none();
        if is_adopted || !is_settled || can_advance {
            self.leave_mark(&[]).await?;
        }
        Ok(())
    }

    /// Records the clock below which no key range has a row. Returns `true` if the next mark can advance to it.
    async fn note_progress_of_ranges(&self, marks: &SentMarks) -> Result<bool> {
        let recent = self.sender.metadata.now_ms().saturating_sub(ROW_DELAY_MS) << 16;
        let destination = self.destination.clone();
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            oldest_row(view, BucketSpace::new(owner, range.id), &destination)
        };
        let all = self.sender.metadata.read_ranges(self.space(), read).await?;
        let Some(all) = all.filter(|all| all.is_whole) else { return Ok(false) };
        let complete_before = all.ranges.iter().filter_map(|range| range.found).fold(recent, u64::min);
        if complete_before <= marks.confirmed.complete_before {
            return Ok(false);
        }
        self.commit(MarkChange::NoteRanges { destination: self.destination.clone(), complete_before }).await?;
        Ok(true)
    }

    pub async fn note_settings(&self, settings: SentSettings) -> Result<()> {
        self.commit(MarkChange::NoteSettings { destination: self.destination.clone(), settings }).await
    }

    /// Leaves a mark that covers these rows, and whatever else the destination has accepted so far. Returns those of
    /// the rows that may be settled. Concurrent callers share a mark, and one of them gets its error.
    pub async fn cover(&self, delivered: Vec<DeliveredRow>) -> Result<Vec<Settled>> {
        let has_rows = !delivered.is_empty();
        let (covered, mut answer) = oneshot::channel();
        if has_rows {
            self.queue.waiting.lock().push_back(WaitingRows { rows: delivered, covered });
        }
        // The semaphore is never closed.
        let _turn = self.queue.exchange_lock.acquire().await;
        if !has_rows {
            return self.mark_rows(&[]).await.map(|_| Vec::new());
        }
        loop {
            match answer.try_recv() {
                Ok(settled) => return Ok(settled),
                Err(TryRecvError::Closed) => return Ok(Vec::new()),
                Err(TryRecvError::Empty) => self.cover_waiting().await?,
            }
        }
    }

    async fn cover_waiting(&self) -> Result<()> {
        let mut rows: Vec<DeliveredRow> = Vec::new();
        let mut callers = Vec::new();
        for waiting in self.queue.take_waiting() {
            callers.push((waiting.rows.len(), waiting.covered));
            rows.extend(waiting.rows);
        }
        let arrived = self.mark_rows(&rows).await?;
        let mut results = rows.into_iter().zip(arrived);
        for (count, covered) in callers {
            let own = results.by_ref().take(count).filter(|(_, has_arrived)| *has_arrived);
            // The rows of a caller that was cancelled stay in the outbox.
            _ = covered.send(own.map(|(row, _)| row.settled).collect());
        }
        Ok(())
    }

    /// Returns for each row whether it may be settled.
    async fn mark_rows(&self, rows: &[DeliveredRow]) -> Result<Vec<bool>> {
        if self.marks().await?.is_marked() {
            return self.leave_mark(rows).await;
        }
        match self.leave_first_mark(rows).await {
            Some(arrived) => Ok(arrived),
            // Another key range may have left the first mark meanwhile.
            None if self.is_divided && self.marks().await?.is_marked() => self.leave_mark(rows).await,
            None => Ok(vec![true; rows.len()]),
        }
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
        // Until a mark is confirmed, another node may store it again after a rollback. A divided bucket therefore asks
        // for the versions afterwards.
        let asked: &[DeliveredRow] = if self.is_divided { &[] } else { rows };
        let mut first_seen = None;
        for _ in 0..ATTEMPTS_MAX {
            let delivered = asked.iter().map(|row| row.settled.clock).collect();
            self.commit(MarkChange::ProposeMark { destination: self.destination.clone(), delivered }).await?;
            let marks = self.marks().await?;
            // Another node may have confirmed the proposed mark already.
            let mark = marks.pending.unwrap_or(marks.confirmed);
            let answer = self.call(marks.confirmed.sequence, mark, marks.lost_since, asked).await?;
            if self.adopt_if_foreign(&marks, answer.after).await? {
                first_seen = None;
                continue;
            }
            let earlier: Mark = *first_seen.get_or_insert(answer.before);
            if answer.after.sequence <= earlier.sequence {
                // The mark may be older than the rows, so they need another one.
                self.confirm(answer.after, !rows.is_empty(), ClockRange::EMPTY).await?;
                continue;
            }
            let passed = earlier.complete_before.max(marks.confirmed.complete_before);
            let backfill = rows.iter().map(|row| row.backfill(passed)).fold(ClockRange::EMPTY, ClockRange::union);
            self.confirm(answer.after, !rows.is_empty(), backfill).await?;
            if asked.len() == rows.len() {
                return Ok(answer.arrived);
            }
            return self.find_arrived(answer.after, rows).await;
        }
        Err(Error::new(ErrorKind::Unavailable, "the mark of the destination keeps changing"))
    }

    /// Returns for each row whether the destination has its version, and this mark or a later one. Nothing is stored.
    async fn find_arrived(&self, mark: Mark, rows: &[DeliveredRow]) -> Result<Vec<bool>> {
        let answer = self.call(mark.sequence, mark, None, rows).await?;
        Ok(if answer.after.sequence >= mark.sequence { answer.arrived } else { vec![false; rows.len()] })
    }

    async fn call(
        &self,
        expected: u64,
        mark: Mark,
        lost_since: Option<u64>,
        rows: &[DeliveredRow],
    ) -> Result<MarkLeft> {
        let delivered = rows.iter().map(|row| (row.version.clone(), row.tags_clock)).collect();
        let head = LeaveMark { pair: self.pair.clone(), expected, mark, lost_since, delivered }.to_bytes();
        let mut calls = 0;
        loop {
            calls += 1;
            let call = RegionCall { method: RegionMethod::LeaveMark, head: head.clone(), body: None };
            match self.sender.link.call(&self.destination.region, call).await {
                Err(error) if error.kind() == ErrorKind::OutcomeUnknown && calls < CALLS_MAX => {}
                answer => return Ok(MarkLeft::from_bytes(&answer?)?),
            }
        }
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

    /// Adopts the destination's mark if it shows a rollback. `marks` were read before the destination was asked.
    async fn adopt_if_foreign(&self, marks: &SentMarks, found: Mark) -> Result<bool> {
        if marks.expects(found) {
            return Ok(false);
        }
        // Another node may have left the mark since, or adopted it.
        let expected = marks.confirmed.sequence;
        let current = self.marks().await?;
        if current.confirmed.sequence != expected || current.expects(found) {
            return Ok(false);
        }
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
        self.commit(MarkChange::AdoptMark { destination: self.destination.clone(), expected, found }).await?;
        Ok(true)
    }

    pub async fn marks(&self) -> Result<SentMarks> {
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

/// Returns the clock of the oldest row that a key range has for the destination, under any rule.
fn oldest_row(view: &dyn MetadataView, range: BucketSpace, destination: &Destination) -> Result<Option<u64>> {
    let rules = replication::query::replication(view, range.owner, range.bucket)?.unwrap_or_default();
    let mut clocks = Vec::new();
    for known in rules.destinations.iter().filter(|known| known.destination == *destination) {
        clocks.extend(replication::query::outbox(view, range, known.id, None, 1)?.into_iter().map(|(clock, _)| clock));
    }
    Ok(clocks.into_iter().min())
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
