//! Keeps the off-site copy of one key range on a remote current (docs/internals/mirror.md). This file decides which keys
//! are worked on and when results are committed. `job` sends one key, and `lane` decides when failed work is repeated.
//! Invariant: a key has one job at a time, and a job writes only while this sender has the lease of the range.

mod fence;
mod job;
mod lane;
pub(crate) mod object;
mod permits;
mod upload;

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::remote::RemoteId;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::outcome::Outcome;
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::remote;
use onggi_metadata::replication::mirror::{self, MirrorLeaseRecord, MirrorResult, SettleMirror};
use onggi_metadata::replication::{self, DestinationId, OutboxCounts, RefillOutbox};
use onggi_metadata::view::{MetadataView, record};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::sender::offsite::fence::{Fence, hold_time};
use crate::sender::offsite::job::{Job, JobResult, Setback};
use crate::sender::offsite::lane::{Lane, LaneKind, Work};
use crate::sender::offsite::permits::Permits;
use crate::sender::{BucketDestination, INTERVAL, RegionSender};

/// How long jobs may write after the lease was last renewed, and how often it is renewed.
const LEASE: Duration = Duration::from_secs(10);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// Signatures count in whole seconds, and an ordinary one is valid for 15 minutes.
const EXPIRY_MIN: Duration = Duration::from_secs(2);
const EXPIRY_MAX: Duration = Duration::from_secs(15 * 60);

/// Interval for committing results and reading new rows.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Rows or checks that are read together. A lane reads more while it has less than one page.
const PAGE: usize = 1_000;

/// With many ranges, their pages are smaller, so that together they have about this many rows.
const ALL_PAGES: usize = 8 * PAGE;
const PAGE_MIN: usize = 32;

/// The keys of a range that are in progress. The number grows with each success and halves when the remote is overloaded.
/// The maximum also holds for all ranges together. A key takes two round trips, so it fills 100 Mbit/s with objects of
/// 16 KiB at round trips of up to 160 ms.
const WINDOW_FIRST: usize = 16;
const WINDOW_MIN: usize = 2;
const WINDOW_MAX: usize = 256;

/// Bodies up to this size are held in memory. Larger ones are streamed.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;

/// The memory for buffered bodies, and the streamed bodies, of one remote.
const BUFFER_BYTES: usize = 32 << 20;
const STREAMS_MAX: usize = 16;

/// Versions from before the rules that one command processes.
const REFILLED_AT_ONCE: u32 = 500;

/// What the key ranges on this node share of each remote. Cheap to clone.
#[derive(Clone)]
pub struct RemoteStates {
    /// The number of this sender in leases. It is never 0.
    sender: u64,
    expiry: Duration,
    states: Arc<Mutex<BTreeMap<RemoteId, Arc<RemoteState>>>>,
}

struct RemoteState {
    small_jobs: Arc<Semaphore>,
    /// It has far more permits than there are streams, because a job can keep its permit for hours. The jobs take turns at
    /// the streams with each part.
    large_jobs: Arc<Semaphore>,
    buffer_bytes: Semaphore,
    streams: Semaphore,
    refuses_conditions: AtomicBool,
    fence: Fence,
}

impl RemoteStates {
    pub fn new(expiry: Duration) -> Self {
        let sender = RandomState::new().hash_one(0) | 1;
        Self { sender, expiry: expiry.clamp(EXPIRY_MIN, EXPIRY_MAX), states: Arc::default() }
    }

    fn get(&self, remote: RemoteId) -> Arc<RemoteState> {
        let mut states = self.states.lock();
        states.retain(|id, state| *id == remote || Arc::strong_count(state) > 1 || state.fence.holds_any_key());
        let new = || RemoteState {
            small_jobs: Arc::new(Semaphore::new(WINDOW_MAX)),
            large_jobs: Arc::new(Semaphore::new(WINDOW_MAX)),
            buffer_bytes: Semaphore::new(BUFFER_BYTES),
            streams: Semaphore::new(STREAMS_MAX),
            refuses_conditions: AtomicBool::new(false),
            fence: Fence::new(self.expiry),
        };
        states.entry(remote).or_insert_with(|| Arc::new(new())).clone()
    }
}

/// One mirror of one key range.
#[derive(Clone)]
pub struct Offsite {
    pub sender: RegionSender,
    pub destination_key: BucketDestination,
}

/// What the jobs of one run share.
struct Target {
    offsite: Offsite,
    remote: RemoteId,
    state: Arc<RemoteState>,
    lease_ends_at: Mutex<Instant>,
}

/// Returns the remote with this name, or why the bucket may not write to it.
pub(crate) async fn assigned_remote(
    metadata: &MetadataClient,
    name: &str,
    home: (UserId, BucketId),
) -> Result<Result<RemoteId, String>> {
    let name = name.to_owned();
    let read = move |view: &dyn MetadataView| {
        let Some(remote) = remote::remote_by_name(view, &name)? else {
            return Ok(Err(format!("there is no remote named {name}")));
        };
        if mirror::mirror_of(view, remote.id)?.is_none_or(|mirror| (mirror.user, mirror.bucket) != home) {
            return Ok(Err(format!(
                "the remote {name} is not assigned to this bucket: run `onggi admin remote mirror`"
            )));
        }
        Ok(Ok(remote.id))
    };
    metadata.read(Route::System, read).await
}

impl Offsite {
    /// Sends rows and makes due checks, until there are none.
    pub async fn send(self, name: String, home: BucketId) {
        if let Err(error) = self.try_to_send(name, home).await {
            self.warn(&error);
        }
    }

    async fn try_to_send(&self, name: String, home: BucketId) -> Result<()> {
        let home = (self.destination_key.0.0, home);
        let remote = match assigned_remote(&self.sender.metadata, &name, home).await? {
            Ok(remote) => remote,
            Err(refusal) => {
                let counts = self.clone().read_progress(Vec::new()).await?.counts;
                if counts.rows > 0 && counts.refusal != refusal {
                    self.clone().settle(Vec::new(), Some(refusal)).await?;
                }
                return Ok(());
            }
        };
        let state = self.sender.remote_states.get(remote);
        let target = Target { offsite: self.clone(), remote, state, lease_ends_at: Mutex::new(Instant::now()) };
        let run = Run {
            small_permits: Permits::new(target.state.small_jobs.clone()),
            large_permits: Permits::new(target.state.large_jobs.clone()),
            target: Arc::new(target),
            name,
            home,
            lanes: [LaneKind::Failed, LaneKind::New, LaneKind::Checks].map(Lane::new),
            jobs: JoinSet::new(),
            busy: BTreeMap::new(),
            large_jobs: 0,
            first_lane: 0,
            window: WINDOW_FIRST,
            results: Vec::new(),
            finished: Vec::new(),
            refusal: None,
            progress: Progress::default(),
        };
        run.run().await
    }

    /// Deletes the checks of a mirror that no rule names any more, and aborts its uploads.
    pub async fn clean_up(self) {
        if let Err(error) = self.try_to_clean_up().await {
            self.sender.backoff.pause(self.destination_key);
            self.warn(&error);
        }
    }

    async fn try_to_clean_up(&self) -> Result<()> {
        let space = self.space();
        let id = self.id();
        let read = move |view: &dyn MetadataView| {
            Ok((mirror::checks(view, space, id, None, PAGE)?, mirror::uploads(view, space, id, PAGE)?))
        };
        let (checks, uploads) = self.sender.metadata.read(Route::Owner(space.owner), read).await?;
        if !checks.is_empty() {
            let dropped = checks.into_iter().map(|(due, _)| MirrorResult::KeyChecked { due, is_current: true });
            self.clone().settle(dropped.collect(), None).await?;
        }
        if !self.sender.backoff.is_due(self.destination_key) {
            return Ok(());
        }
        for (key, open) in uploads {
            upload::abort_recorded(&self.sender.metadata, &key, &open).await?;
            self.clone().settle(vec![MirrorResult::UploadChanged { key, upload: None }], None).await?;
        }
        Ok(())
    }

    fn space(&self) -> BucketSpace {
        let ((user, bucket), _) = self.destination_key;
        BucketSpace::new(user.key_of(bucket), bucket)
    }

    fn id(&self) -> DestinationId {
        self.destination_key.1
    }

    fn warn(&self, error: &Error) {
        let ((user, bucket), _) = self.destination_key;
        tracing::warn!(%error, user = user.0, bucket = bucket.0, "cannot send to the mirror of a bucket");
    }

    async fn settle(self, results: Vec<MirrorResult>, refusal: Option<String>) -> Result<()> {
        let settle = SettleMirror { bucket: self.space().bucket, destination: self.id(), results, refusal };
        self.commit(OwnerChange::SettleMirror(settle)).await.map(drop)
    }

    async fn commit(self, change: OwnerChange) -> Result<Outcome> {
        match self.sender.metadata.commit(Change::Owner { owner: self.space().owner, change }).await? {
            Outcome::Refused(refusal) => {
                Err(Error::new(ErrorKind::Unavailable, format!("cannot settle the outbox: {refusal:?}")))
            }
            outcome => Ok(outcome),
        }
    }

    /// `rows` are the keys of running jobs, each with the clock of one of its rows.
    async fn read_progress(self, rows: Vec<(String, u64)>) -> Result<Progress> {
        let space = self.space();
        let id = self.id();
        let now_ms = self.sender.metadata.now_ms();
        let sender = self.sender.remote_states.sender;
        let read = move |view: &dyn MetadataView| {
            let rules = replication::query::replication(view, space.owner, space.bucket)?;
            let first_check = mirror::checks(view, space, id, None, 1)?.pop();
            let mut settled_elsewhere = Vec::new();
            for (key, clock) in &rows {
                if view.get(&space.outbox_row(id, *clock))?.is_none() {
                    settled_elsewhere.push(key.clone());
                }
            }
            Ok(Progress {
                has_lease: is_leased_to(view, space, sender)?,
                has_rule: rules.is_some_and(|rules| rules.mirror(id).is_some()),
                counts: record(view, &space.outbox_counts(id))?.unwrap_or_default(),
                is_refilling: replication::query::resync(view, space, id)?.is_some(),
                has_due_check: first_check.is_some_and(|(due, _)| mirror::due_ms(due) <= now_ms),
                settled_elsewhere,
            })
        };
        self.sender.metadata.read(Route::Owner(space.owner), read).await
    }

    /// Returns the rows or due checks after the number `after`, one in each entry.
    async fn read_page(self, kind: LaneKind, after: Option<u64>, limit: usize) -> Result<Vec<Work>> {
        let space = self.space();
        let id = self.id();
        let now_ms = self.sender.metadata.now_ms();
        let read = move |view: &dyn MetadataView| {
            if kind == LaneKind::Checks {
                let checks = mirror::checks(view, space, id, after, limit)?.into_iter();
                let due = checks.take_while(|(due, _)| mirror::due_ms(*due) <= now_ms);
                return Ok(due
                    .map(|(due, check)| Work { key: check.key, numbers: vec![due], is_large: false })
                    .collect());
            }
            let rows = replication::query::outbox(view, space, id, after, limit)?.into_iter();
            Ok(rows
                .map(|(clock, row)| Work {
                    key: row.key,
                    numbers: vec![clock],
                    is_large: row.bytes > BUFFERED_BYTES_MAX,
                })
                .collect())
        };
        self.sender.metadata.read(Route::Owner(space.owner), read).await
    }
}

impl Target {
    fn has_lease(&self) -> bool {
        Instant::now() < *self.lease_ends_at.lock()
    }

    async fn lease_ended(&self) {
        while self.has_lease() {
            let ends_at = *self.lease_ends_at.lock();
            sleep_until(ends_at).await;
        }
    }
}

fn is_leased_to(view: &dyn MetadataView, space: BucketSpace, sender: u64) -> Result<bool> {
    let lease: Option<MirrorLeaseRecord> = record(view, &space.mirror_lease())?;
    Ok(lease.is_some_and(|lease| lease.sender == sender))
}

/// The state of the mirror's queue, as it was last read.
#[derive(Default)]
struct Progress {
    has_lease: bool,
    has_rule: bool,
    counts: OutboxCounts,
    is_refilling: bool,
    has_due_check: bool,
    /// Keys whose rows another leader has settled, or that have moved to another key range.
    settled_elsewhere: Vec<String>,
}

/// A key whose job runs, or whose result is not committed yet.
struct BusyKey {
    task: AbortHandle,
    lane: usize,
    first_number: u64,
    is_large: bool,
}

/// The work on a mirror until nothing is left. Dropping it cancels its jobs.
struct Run {
    target: Arc<Target>,
    name: String,
    home: (UserId, BucketId),
    lanes: [Lane; 3],
    /// The lanes take turns at being served first, so that rows that can only wait do not take every place.
    first_lane: usize,
    jobs: JoinSet<(String, JobResult)>,
    busy: BTreeMap<String, BusyKey>,
    large_jobs: usize,
    small_permits: Permits,
    large_permits: Permits,
    window: usize,
    results: Vec<MirrorResult>,
    /// The keys that are free again once `results` is committed.
    finished: Vec<String>,
    /// The error of the last job, empty after a success, and `None` before the first result.
    refusal: Option<String>,
    progress: Progress,
}

/// The index of the lane for new rows.
const NEW_ROWS: usize = 1;

impl Run {
    async fn run(mut self) -> Result<()> {
        let mut refresh_at = Instant::now();
        loop {
            self.settle().await?;
            if Instant::now() >= refresh_at {
                if !self.refresh().await? {
                    return Ok(());
                }
                refresh_at = Instant::now() + INTERVAL;
            }
            for lane in 0..self.lanes.len() {
                self.fill(lane).await?;
            }
            self.while_working(sleep(POLL_INTERVAL)).await?;
        }
    }

    /// Starts and finishes jobs until `step` is done.
    async fn while_working<T>(&mut self, step: impl Future<Output = T>) -> Result<T> {
        let mut step = std::pin::pin!(step);
        loop {
            self.start_jobs();
            tokio::select! {
                biased;
                result = &mut step => return Ok(result),
                Some(joined) = self.jobs.join_next_with_id() => self.finish(joined)?,
            }
        }
    }

    /// Renews the lease, and cancels the jobs that have lost their rows. Returns whether the run continues.
    async fn refresh(&mut self) -> Result<bool> {
        let begun_at = Instant::now();
        let offsite = self.target.offsite.clone();
        let metadata = offsite.sender.metadata.clone();
        let name = self.name.clone();
        let assigned = self.while_working(assigned_remote(&metadata, &name, self.home)).await??;
        let is_renewal_due = *self.target.lease_ends_at.lock() + RENEWAL_INTERVAL <= begun_at + LEASE;
        if is_renewal_due {
            let RemoteStates { sender, expiry, .. } = offsite.sender.remote_states;
            let wanted = MirrorResult::LeaseWanted { sender, wait_ms: (LEASE + hold_time(expiry)).as_millis() as u64 };
            self.while_working(offsite.clone().settle(vec![wanted], None)).await??;
        }
        let with_rows = self.busy.iter().filter(|(_, busy)| self.lanes[busy.lane].kind != LaneKind::Checks);
        let rows = with_rows.map(|(key, busy)| (key.clone(), busy.first_number)).collect();
        self.progress = self.while_working(offsite.read_progress(rows)).await??;
        if assigned != Ok(self.target.remote) || !self.progress.has_rule {
            return Ok(false);
        }
        for busy in self.progress.settled_elsewhere.iter().filter_map(|key| self.busy.get(key)) {
            busy.task.abort();
        }
        if !self.progress.has_lease {
            *self.target.lease_ends_at.lock() = begun_at;
        } else if is_renewal_due {
            *self.target.lease_ends_at.lock() = begun_at + LEASE;
        }
        let Progress { counts, is_refilling, has_due_check, .. } = &self.progress;
        Ok(counts.rows > 0 || *is_refilling || *has_due_check || !self.busy.is_empty())
    }

    async fn settle(&mut self) -> Result<()> {
        let finished = std::mem::take(&mut self.finished);
        let results = std::mem::take(&mut self.results);
        let counts = &mut self.progress.counts;
        // No refusal is recorded for a mirror that lacks nothing.
        let refusal = self.refusal.clone().filter(|refusal| *refusal != counts.refusal && counts.rows > 0);
        if let Some(refusal) = &refusal {
            counts.refusal.clone_from(refusal);
        }
        if !results.is_empty() || refusal.is_some() {
            self.while_working(self.target.offsite.clone().settle(results, refusal)).await??;
        }
        for key in finished {
            self.busy.remove(&key);
        }
        Ok(())
    }

    /// Returns this range's share of `ALL_PAGES`, or more if it needs that to keep its jobs busy.
    fn page_size(&self) -> usize {
        // Each range that sends has one reference, and `RemoteStates` has another.
        let ranges = Arc::strong_count(&self.target.state) - 1;
        (ALL_PAGES / ranges.max(1)).max(2 * self.busy.len()).clamp(PAGE_MIN, PAGE)
    }

    async fn fill(&mut self, index: usize) -> Result<()> {
        let page_size = self.page_size();
        if !self.lanes[index].wants_page(page_size) {
            return Ok(());
        }
        let offsite = self.target.offsite.clone();
        let Lane { kind, after, .. } = self.lanes[index];
        let mut page = self.while_working(offsite.clone().read_page(kind, after, page_size)).await??;
        if kind == LaneKind::Failed {
            let tried = self.lanes[NEW_ROWS].after;
            page.retain(|work| work.numbers.first().copied() <= tried);
        }
        let is_last = page.len() < page_size;
        let last = page.last().and_then(|work| work.numbers.first().copied());
        if kind != LaneKind::New {
            // What is left out here is read again in the next pass.
            let queued: HashSet<&str> = self.lanes.iter().flat_map(Lane::keys).collect();
            page.retain(|work| !self.busy.contains_key(&work.key) && !queued.contains(work.key.as_str()));
        }
        self.lanes[index].add_page(page, last, is_last);
        // Objects from before the rules follow when there are no other rows.
        if kind == LaneKind::New && is_last && self.progress.is_refilling {
            let refill = RefillOutbox::Step { destination: offsite.id(), versions: REFILLED_AT_ONCE };
            let change = OwnerChange::RefillOutbox { bucket: offsite.space().bucket, refill };
            let outcome = self.while_working(offsite.commit(change)).await??;
            self.progress.is_refilling = outcome == Outcome::Refilled { more: true };
        }
        Ok(())
    }

    fn start_jobs(&mut self) {
        if !self.target.has_lease() {
            return;
        }
        // Large objects have places of their own, so that small ones do not wait for them.
        let large_max = self.window.min(STREAMS_MAX);
        let lanes = self.lanes.len();
        self.first_lane = (self.first_lane + 1) % lanes;
        for index in (0..lanes).map(|turn| (self.first_lane + turn) % lanes) {
            let lane = &mut self.lanes[index];
            loop {
                let takes_small =
                    self.jobs.len() - self.large_jobs < self.window && !self.small_permits.has_waiting_job();
                let takes_large = self.large_jobs < large_max && !self.large_permits.has_waiting_job();
                let Some(work) = lane.take(takes_small, takes_large, |key| self.busy.contains_key(key)) else { break };
                let Work { key, numbers, is_large } = work;
                let first_number = numbers.first().copied().unwrap_or_default();
                let job = Job { target: self.target.clone(), key: key.clone(), numbers };
                let is_check = lane.kind == LaneKind::Checks;
                let permit = if is_large { self.large_permits.reserve() } else { self.small_permits.reserve() };
                let task = self.jobs.spawn(async move {
                    let _permit = permit.await;
                    let result = if is_check { job.check().await } else { job.send().await };
                    (job.key, result)
                });
                self.large_jobs += usize::from(is_large);
                self.busy.insert(key, BusyKey { task, lane: index, first_number, is_large });
            }
        }
    }

    fn finish(&mut self, joined: Result<(Id, (String, JobResult)), JoinError>) -> Result<()> {
        let (key, result) = match joined {
            Ok((_, finished)) => finished,
            Err(error) => match self.busy.iter().find(|(_, busy)| busy.task.id() == error.id()) {
                Some((key, _)) if error.is_cancelled() => (key.clone(), JobResult::Later),
                _ => return Err(Error::new(ErrorKind::Internal, error.to_string())),
            },
        };
        let Some(busy) = self.busy.get(&key) else { return Ok(()) };
        self.large_jobs -= usize::from(busy.is_large);
        let lane = &mut self.lanes[busy.lane];
        let is_check = lane.kind == LaneKind::Checks;
        match result {
            JobResult::Done(results) => {
                self.results.extend(results);
                self.window = (self.window + 1).min(WINDOW_MAX);
                lane.record_success();
                if !is_check {
                    self.refusal = Some(String::new());
                }
            }
            JobResult::Later => {}
            JobResult::Waiting(reason) => self.refusal = Some(reason.to_owned()),
            JobResult::Failed(Setback { reason, is_overloaded, has_advanced }) => {
                if has_advanced {
                    lane.record_success();
                }
                if is_overloaded {
                    self.window = (self.window / 2).max(WINDOW_MIN);
                }
                lane.record_failure(busy.is_large);
                if !is_check {
                    self.refusal = Some(reason);
                }
            }
        }
        self.finished.push(key);
        Ok(())
    }
}
