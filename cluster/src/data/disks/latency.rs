//! Detects whether this node's disk is slow, and reports it to the other nodes (docs/internals/storage.md, "Slow
//! disks"). A suspected disk is compared with other disks (`DISK_LATENCY`), reported (`DISK_SLOW`), and then counts as
//! slow for a while. Callers of `Transport::is_slow` avoid it, and its `Health` may mark it failed.
//!
//! Invariants: a disk is slow only if most of the disks that were asked are much faster at that moment, and a hard disk
//! is never compared with an SSD. While no call waits for a disk, no disk is touched and no node is called.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all, ready};
use onggi_storage_engine::disk::{Activity, Health};
use onggi_tasks::{Task, spawn, spawn_blocking};
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{HostId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{CallPath, Caller, Handlers, Method, Payload, SlowDisks, Transport};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// A disk is suspected once a write has waited this long, or twice as long if the disk is busy.
const STUCK_AFTER: Duration = Duration::from_secs(1);
/// A write that waits this long confirms the suspicion even if the disk completes a probe quickly.
const HANGS_AFTER: Duration = Duration::from_secs(3);
/// A disk that completes this many calls between two samples is busy. A hard disk that only seeks completes 30.
const BUSY_CALLS: u32 = 8;
/// A disk is also suspected if it is not busy, and writes take this long in `SLUGGISH_SAMPLES` of the last `SAMPLES`.
const SLUGGISH_WRITE: Duration = Duration::from_millis(250);
const SLUGGISH_SAMPLES: usize = 8;
const SAMPLES: usize = 12;
/// A read that is pending in this many samples starts a probe. Its own duration says little, because it may wait for
/// other reads.
const READ_AGE_MAX: u32 = 2;

/// How many disks are asked, and how many times faster most of them must be.
const COMPARED_MAX: usize = 4;
const FASTER_FACTOR: u32 = 4;
/// Other disks are asked no more often than this about a disk that is known to be slow.
const RECHECK_AFTER: Duration = Duration::from_secs(2);
const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
/// How long the result of a probe is reused, so that probes add little to the load of a machine that is slow
/// throughout.
const PROBE_VALID_FOR: Duration = Duration::from_secs(1);

/// How long a disk stays slow after the last comparison. The time doubles with each relapse, so that leaders do not flap.
const HOLD_MIN: Duration = Duration::from_secs(5);
const HOLD_MAX: Duration = Duration::from_secs(160);
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);
/// How long other nodes trust a report. The report is repeated with each sample.
const REPORT_VALID_FOR: Duration = Duration::from_millis(1500);

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for the latency of a disk")]
struct DiskLatencyRequest {
    /// The latency that the caller is interested in. A disk that already knows that it is slower skips the probe.
    limit_ms: u64,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("latency of a disk")]
struct DiskLatencyResponse {
    latency_ms: u64,
}

/// The answer to `DISK_SLOW`. That of an earlier release is empty.
#[derive(Debug, PartialEq, Field, Record)]
#[record("receipt for the report of a slow disk")]
struct DiskSlowResponse {
    /// The disks that need no call of their own, because they are in the process of the called disk.
    informed: Vec<NodeId>,
}

type WriteProbe = Arc<dyn Fn() -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// Watches the latency of this node's disk. Clones are cheap and share their state.
#[derive(Clone)]
pub struct LatencyMonitor {
    node: NodeId,
    health: Arc<Health>,
    peers: Arc<SlowDisks>,
    replicas: ReplicaMapWatch,
    write_probe: WriteProbe,
    history: Arc<Mutex<History>>,
    /// When the last probe ended, and how long it took. Locked during a probe.
    last_probe: Arc<tokio::sync::Mutex<Option<(Instant, Duration)>>>,
}

impl LatencyMonitor {
    pub(crate) fn new(node: NodeId, health: Arc<Health>, peers: Arc<SlowDisks>, replicas: ReplicaMapWatch) -> Self {
        let probed_disk = health.clone();
        let write_probe: WriteProbe = Arc::new(move || write_probe(probed_disk.clone()));
        Self { node, health, peers, replicas, write_probe, history: Arc::default(), last_probe: Arc::default() }
    }

    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut samples = interval(SAMPLE_INTERVAL);
        samples.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut probe_task: Option<Task<Result<Duration>>> = None;
        // When the disk was last found slow, and for how long it then counts as slow.
        let mut last_detection: Option<(Instant, Duration)> = None;
        let mut was_slow = false;
        loop {
            samples.tick().await;
            let activity = self.health.poison().sample();
            let suspicion = self.history.lock().add(activity);
            if activity.read_age >= READ_AGE_MAX && probe_task.as_ref().is_none_or(Task::is_finished) {
                probe_task = self.has_others().then(|| spawn(self.clone().probe()));
            }
            if let Some(latency) = suspicion
                && last_detection.is_none_or(|(at, _)| at.elapsed() >= RECHECK_AFTER)
                && self.others_are_faster(latency).await
            {
                let hold = next_hold(last_detection.map(|(at, hold)| (at.elapsed(), hold)));
                last_detection = Some((Instant::now(), hold));
                self.peers.mark_slow(self.node, hold);
            }
            let is_slow = self.peers.is_slow(self.node);
            match (was_slow, is_slow) {
                (false, true) => tracing::warn!(node = self.node.0, "a disk is slow, and is avoided"),
                (true, false) => tracing::info!(node = self.node.0, "a disk is no longer slow"),
                _ => {}
            }
            was_slow = is_slow;
            if is_slow {
                self.report();
            }
        }
    }

    /// Returns the other nodes that are up, those of this process first.
    fn other_nodes_up(&self) -> Vec<NodeId> {
        let mut nodes = self.replicas.borrow().nodes().to_vec();
        nodes.retain(|node| *node != self.node && self.peers.is_up(*node));
        nodes.sort_by_key(|node| self.peers.call_path_to(*node) != CallPath::Process);
        nodes
    }

    /// Returns whether at least two other nodes are up. With fewer than three disks, every write needs all of them.
    fn has_others(&self) -> bool {
        self.other_nodes_up().len() >= 2
    }

    fn report(&self) {
        let map = self.replicas.borrow().clone();
        let mut machines: BTreeMap<HostId, Vec<NodeId>> = BTreeMap::new();
        for node in self.other_nodes_up() {
            machines.entry(map.domains().host_of(node)).or_default().push(node);
        }
        for disks in machines.into_values() {
            spawn(report_to_machine(self.peers.clone(), disks));
        }
    }

    /// Returns the disks to compare with, which are those of the same kind. The only SSD is compared with hard disks,
    /// but never the other way round.
    fn comparable(&self) -> Vec<NodeId> {
        let map = self.replicas.borrow().clone();
        let is_ssd = |node: NodeId| map.is_ssd(node);
        let (same_kind, rest): (Vec<NodeId>, Vec<NodeId>) =
            self.other_nodes_up().into_iter().partition(|node| is_ssd(*node) == is_ssd(self.node));
        if same_kind.is_empty() && is_ssd(self.node) { rest } else { same_kind }
    }

    /// Returns whether most comparable disks are much faster than `latency`. A node that does not answer in time, like
    /// one of an earlier release, does not count as faster.
    async fn others_are_faster(&self, latency: Duration) -> bool {
        let compared = self.comparable();
        if compared.is_empty() || !self.has_others() {
            return false;
        }
        let limit_ms = (latency / FASTER_FACTOR).as_millis() as u64;
        let limit = Duration::from_millis(limit_ms);
        let request = DiskLatencyRequest { limit_ms }.to_bytes();
        let ask = |node: NodeId| {
            self.peers.call(node, Method::DISK_LATENCY, vec![request.clone()], limit.min(PROBE_TIME_MAX))
        };
        let calls: Vec<_> = compared.into_iter().take(COMPARED_MAX).map(ask).collect();
        let (answers, is_confirmed) = join(join_all(calls), self.probe_confirms_slowness(latency)).await;
        let latencies = answers.iter().flatten().filter_map(|answer| DiskLatencyResponse::from_bytes(answer).ok());
        is_confirmed && 2 * latencies.filter(|answer| answer.latency_ms < limit_ms).count() > answers.len()
    }

    /// Returns whether this disk is also slow at the probe with which the others are timed. Otherwise, a large sync or
    /// a thread without a processor would be compared with their small probes, even on the same device.
    async fn probe_confirms_slowness(&self, latency: Duration) -> bool {
        if latency >= HANGS_AFTER {
            return true;
        }
        let limit = (latency / 2).min(PROBE_TIME_MAX);
        match timeout(limit, self.clone().probe()).await {
            Ok(probed) => probed.is_ok_and(|elapsed| elapsed >= limit),
            Err(_elapsed) => true,
        }
    }

    /// Returns how long a small write with its sync takes. An idle disk has no other evidence, and may be asleep.
    async fn probe(self) -> Result<Duration> {
        let mut probed = self.last_probe.clone().lock_owned().await;
        if let Some((at, elapsed)) = *probed
            && at.elapsed() < PROBE_VALID_FOR
        {
            return Ok(elapsed);
        }
        // The task holds the lock until the probe ends, so that a hung disk ties up only one thread.
        let write = (self.write_probe)();
        let timed = spawn(async move {
            let started_at = Instant::now();
            let elapsed = write.await.map(|()| started_at.elapsed());
            *probed = elapsed.as_ref().ok().map(|elapsed| (Instant::now(), *elapsed));
            elapsed
        });
        timed.await.map_err(probe_panicked)?
    }

    async fn answer(self, request: Bytes) -> Result<Payload> {
        let limit = Duration::from_millis(DiskLatencyRequest::from_bytes(&request)?.limit_ms);
        let mut latency = self.history.lock().peak;
        if latency <= limit {
            let probed = timeout(PROBE_TIME_MAX, self.clone().probe()).await;
            let probed = probed.map_err(|_| Error::new(ErrorKind::Unavailable, "the disk has not ended a probe"))??;
            latency = probed.max(self.history.lock().peak);
        }
        Ok(vec![DiskLatencyResponse { latency_ms: latency.as_millis() as u64 }.to_bytes()])
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let monitor = self.clone();
        let peers = self.peers.clone();
        let latency = move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(monitor.clone().answer(request))
        };
        let slow = move |from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            if let Caller::Node(node) = from {
                peers.mark_slow(node, REPORT_VALID_FOR);
            }
            Box::pin(ready(Ok(vec![DiskSlowResponse { informed: peers.informed_nodes() }.to_bytes()])))
        };
        handlers.with(Method::DISK_LATENCY, latency).with(Method::DISK_SLOW, slow)
    }
}

/// Calls one disk of a machine, and then those that its answer does not name.
async fn report_to_machine(peers: Arc<SlowDisks>, mut disks: Vec<NodeId>) {
    let Some(first) = disks.pop() else { return };
    let answer = peers.call(first, Method::DISK_SLOW, Payload::new(), SAMPLE_INTERVAL).await;
    if let Some(response) = answer.ok().and_then(|answer| DiskSlowResponse::from_bytes(&answer).ok()) {
        disks.retain(|node| !response.informed.contains(node));
    }
    for node in disks {
        spawn(peers.call(node, Method::DISK_SLOW, Payload::new(), SAMPLE_INTERVAL));
    }
}

fn write_probe(health: Arc<Health>) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let written = spawn_blocking(move || health.probe()).await.map_err(probe_panicked)?;
        written.map_err(Error::from)
    })
}

fn probe_panicked(panic: JoinError) -> Error {
    Error::caused_by(ErrorKind::Internal, "probe the disk", panic)
}

/// Returns how long the disk now counts as slow. `last` is how long ago it was last found slow, and the duration that
/// it got then.
fn next_hold(last: Option<(Duration, Duration)>) -> Duration {
    match last {
        Some((ago, hold)) if ago < hold => hold,
        Some((ago, hold)) if ago < RELAPSE_WITHIN => (hold * 2).min(HOLD_MAX),
        _ => HOLD_MIN,
    }
}

/// The latency of the last samples. Pure.
#[derive(Default)]
struct History {
    latencies: VecDeque<Duration>,
    /// The highest recent latency. It decays by half in a second.
    peak: Duration,
}

impl History {
    /// Adds a sample. Returns the latency of the disk if it is suspected of being slow.
    fn add(&mut self, activity: Activity) -> Option<Duration> {
        let waited = SAMPLE_INTERVAL * activity.write_age.saturating_sub(1);
        let latency = waited.max(activity.longest_write);
        let is_busy = activity.completed_calls >= BUSY_CALLS;
        self.peak = latency.max(self.peak * 5 / 6);
        if self.latencies.len() == SAMPLES {
            self.latencies.pop_front();
        }
        self.latencies.push_back(if is_busy { Duration::ZERO } else { latency });
        let stuck_after = if is_busy { STUCK_AFTER * 2 } else { STUCK_AFTER };
        if waited >= stuck_after {
            return Some(waited);
        }
        let mut sluggish: Vec<Duration> =
            self.latencies.iter().copied().filter(|latency_sample| *latency_sample >= SLUGGISH_WRITE).collect();
        sluggish.sort_unstable();
        // The samples of a write that has ended say nothing about the disk as it is now.
        let is_sluggish = sluggish.len() >= SLUGGISH_SAMPLES && latency >= SLUGGISH_WRITE;
        is_sluggish.then(|| sluggish[sluggish.len() / 2])
    }
}

#[cfg(test)]
mod latency_test;
