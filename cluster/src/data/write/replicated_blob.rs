//! Sends one body to all replicas at once. This module decides which replicas to wait for and how long, which ones to
//! drop, and what continues after a quorum has the body. `quorum` defines the quorum.
//!
//! Invariant: at most `APPENDS_IN_FLIGHT_MAX` chunks are in flight to each replica, so a body of any size holds that
//! many.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::chunk_store::Appended;
use onggi_tasks::spawn;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::data::blob_changes::BlobLayout;
use crate::data::erasure;
use crate::data::replica_map::{Member, ReplicaSet};
use crate::data::write::quorum::Quorum;
use crate::data::write::relocation::{LeftVolume, MOVES_MAX};
use crate::data::write::replica::{Chunk, Replica};
use crate::data::write::{APPENDS_IN_FLIGHT_MAX, Destination};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{ChunkId, NodeId};
use crate::peer::payload_bytes;

/// How often a waiting writer checks whether the replicas are still up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A replica that is slower than the majority may delay the body by 1/N of the time so far. This absorbs variations,
/// but not a permanently slow replica.
const STRAGGLER_WAIT_DIVISOR: u32 = 4;

/// The least time that slower replicas are granted, so that a body can also wait at its start.
const STRAGGLER_WAIT_MIN: Duration = Duration::from_millis(100);

/// Maximum time of one wait for slower replicas.
const STALL_MAX: Duration = Duration::from_secs(1);

/// Maximum time of one wait for a busy disk. Eight nodes can queue half a GiB at it, which a hard disk writes in this time.
const BUSY_STALL_MAX: Duration = Duration::from_secs(5);

/// Maximum time of one wait for a replica without which the body would survive fewer failures than the cluster promises.
/// After it, the replica counts as one of these failures.
const PREFERRED_QUORUM_STALL_MAX: Duration = Duration::from_secs(5);

/// A body waits for a slow disk as long as it takes to copy it to another volume at this rate.
const COPY_BYTES_PER_SECOND: f64 = (200 << 20) as f64;

/// The longest wait for a slow disk before the body moves. It adds to the time of the copy if the disk hangs.
const SLOW_DISK_WAIT_MAX: Duration = Duration::from_secs(1);

/// Time that replicas beyond the majority get after the reply.
const BACKGROUND_LIMIT: Duration = Duration::from_secs(2);

pub struct ReplicatedBlob {
    destination: Arc<Destination>,
    set: Arc<ReplicaSet>,
    quorum: Quorum,
    /// How many holders should have the body before the reply, as long as they are healthy.
    preferred_quorum: usize,
    /// The state of each replica, in the order of the quorum's replicas.
    parts: Vec<Part>,
    steps: JoinSet<(usize, Result<Step>)>,
    started_at: Instant,
    /// Total time that was spent waiting for slow replicas.
    straggler_wait: Duration,
    /// A step panicked. It is not known which replica it was for, so the state of all of them is unreliable.
    has_panicked: bool,
    /// The volumes from which the body has moved.
    left_volumes: Vec<LeftVolume>,
    sent_bytes: u64,
    /// Since when the body has needed a slow disk.
    blocked_since: Option<Instant>,
}

/// How the wait for the replicas ended.
pub enum ReplicaWaitOutcome {
    Done,
    /// The body needs a slow, full or lost disk here, and should move to this volume.
    Move(Arc<ReplicaSet>),
}

struct Part {
    replica: Replica,
    member: Member,
    appended: Vec<Appended>,
    in_flight: Vec<AbortHandle>,
    is_syncing: bool,
}

enum Step {
    Appended(Option<Appended>),
    Synced,
}

impl ReplicatedBlob {
    /// Starts writing a body. Fails with `Unavailable` immediately if too few replicas are up for a write quorum.
    pub fn begin(destination: Arc<Destination>, set: Arc<ReplicaSet>) -> Result<Self> {
        let blob = Self::new(destination, set, Vec::new());
        blob.check()?;
        Ok(blob)
    }

    /// Like `begin`, for a body that comes from other volumes. If too few replicas are up, its first wait says so.
    pub fn new(destination: Arc<Destination>, set: Arc<ReplicaSet>, left_volumes: Vec<LeftVolume>) -> Self {
        // No node is listed twice, because volumes in which a node has two shards accept no new blobs.
        let quorum = Quorum::new(set.holders.clone(), set.write_quorum(), set.newcomers().map(|member| member.node));
        let part = |member: Member| {
            let replica = destination.replica(member.node);
            Part { replica, member, appended: Vec::new(), in_flight: Vec::new(), is_syncing: false }
        };
        let parts = set.members().map(part).collect();
        let steps = JoinSet::new();
        let started_at = Instant::now();
        let straggler_wait = Duration::ZERO;
        let preferred_quorum = destination.preferred_write_quorum(&set);
        let mut blob = Self {
            destination,
            set,
            quorum,
            preferred_quorum,
            parts,
            steps,
            started_at,
            straggler_wait,
            has_panicked: false,
            left_volumes,
            sent_bytes: 0,
            blocked_since: None,
        };
        blob.drop_unavailable_replicas();
        blob
    }

    /// Sends a chunk to all replicas. Call `wait_for_capacity` first.
    pub fn append(&mut self, chunk: ChunkId, payload: Vec<Bytes>) {
        self.sent_bytes += payload_bytes(&payload) as u64;
        let chunks = match self.set.data_shards {
            0 => vec![Chunk::new(chunk, payload)],
            data_shards => {
                let shard_chunk = |(number, shard)| Chunk::new(chunk.blob().shard(number).chunk(chunk.number()), shard);
                (0..).zip(erasure::encode(&payload, data_shards, self.set.parity_shards())).map(shard_chunk).collect()
            }
        };
        self.quorum.record_sent();
        for replica in self.quorum.writing() {
            let part = &self.parts[replica];
            let to = part.replica.clone();
            let chunk = chunks[usize::from(part.member.shard.unwrap_or(0))].clone();
            let destination = self.destination.clone();
            let node = part.member.node;
            let bytes = payload_bytes(&chunk.payload);
            let step = async move {
                let appended = to.append(chunk).await.inspect(|_| destination.write_rates.note_stored(node, bytes));
                (replica, appended.map(Step::Appended))
            };
            self.start(replica, step);
        }
    }

    /// Restarts the grace period on the other nodes without sending a chunk: asks them to sync one byte more than was
    /// sent. They refuse that and keep the blob open, whereas a sync that succeeds would close it.
    pub fn keep_alive(&self, sent: BlobLayout) {
        let unfinished = BlobLayout { bytes: sent.bytes + 1, ..sent };
        for replica in self.quorum.writing() {
            let part = &self.parts[replica];
            if matches!(part.replica, Replica::Remote { .. }) {
                let layout = unfinished.for_shard(part.member.shard, self.set.data_shards);
                spawn(part.replica.clone().sync(layout, Vec::new()));
            }
        }
    }

    /// Waits until the whole body is durable on a write quorum, or should move to another volume.
    pub async fn sync(&mut self, layout: BlobLayout) -> Result<ReplicaWaitOutcome> {
        let mut stalled = Duration::ZERO;
        loop {
            self.collect_finished_steps();
            self.drop_unavailable_replicas();
            self.start_syncs(layout);
            if let Some(other) = self.check_or_move()? {
                return Ok(ReplicaWaitOutcome::Move(other));
            }
            if !self.quorum.is_durable() {
                if let Some(other) = self.relocation_target_if_due() {
                    return Ok(ReplicaWaitOutcome::Move(other));
                }
                self.wait(POLL_INTERVAL).await;
                continue;
            }
            let set = self.destination.set_by_id(self.set.id)?;
            if self.lacks_second_copy(&set) {
                if self.quorum.may_become_durable_on(&set.holders) {
                    self.wait(POLL_INTERVAL).await;
                    continue;
                }
                let other = if self.may_move() { self.other_volume() } else { None };
                let error = || Error::new(ErrorKind::Unavailable, "the other machine lacks the start of the upload");
                return other.map(ReplicaWaitOutcome::Move).ok_or_else(error);
            }
            if self.wait_for_preferred_quorum(&self.quorum.writing(), &mut stalled).await {
                continue;
            }
            // Bodies of few chunks never wait in `wait_for_capacity`, and would pile up behind a busy disk.
            if self.wait_for_busy(&self.behind_by(1), &mut stalled).await {
                continue;
            }
            // The holders after a move may already count before this node learns of it, so these nodes get some time,
            // too.
            let budget = self.straggler_wait_budget().min(STALL_MAX.saturating_sub(stalled));
            if budget.is_zero() || !self.quorum.may_become_durable_on(&set.target) {
                return Ok(ReplicaWaitOutcome::Done);
            }
            stalled += self.wait_for_stragglers(budget).await;
        }
    }

    /// Returns whether the body began as a single copy in a mirror, and the other host has joined the placement without
    /// it. The status then counts on both copies.
    fn lacks_second_copy(&self, current: &ReplicaSet) -> bool {
        current.holders.len() > self.set.holders.len()
            && self.destination.replicas.borrow().domains().is_single_copy(&self.set)
            && !self.quorum.is_durable_on(&current.holders)
    }

    /// Ends the write after `sync`. The replicas on which the body is not durable yet continue in the background for a
    /// while.
    pub fn finish(self, layout: BlobLayout) {
        self.note_if_under_replicated();
        self.finish_in_background(layout);
    }

    /// Returns another volume, if the body has waited long enough for a slow disk that it needs.
    fn relocation_target_if_due(&mut self) -> Option<Arc<ReplicaSet>> {
        if !self.may_move() || self.slow_replicas().is_empty() {
            self.blocked_since = None;
            return None;
        }
        let blocked_for = self.blocked_since.get_or_insert_with(Instant::now).elapsed();
        let is_due = blocked_for >= SLOW_DISK_WAIT_MAX
            || blocked_for.as_secs_f64() >= self.sent_bytes as f64 / COPY_BYTES_PER_SECOND;
        if is_due { self.other_volume() } else { None }
    }

    /// Like `check`, but returns another volume instead of an error. No disk has to be slow now: the body of a slow client
    /// is not waiting here during a hang, and may return after the disk has recovered or was marked failed.
    fn check_or_move(&self) -> Result<Option<Arc<ReplicaSet>>> {
        let Err(error) = self.check() else { return Ok(None) };
        let has_slow = self.set.holders.iter().any(|node| self.destination.remote.is_slow(*node));
        let lacks_only_space = !has_slow && self.quorum.refusal(self.preferred_quorum) == Some(ErrorKind::Full);
        // Where disks fill up one after the other, more copies of the body would only take the last space.
        let has_left_full_disk = self.left_volumes.iter().any(|left| !left.full.is_empty());
        if (lacks_only_space && has_left_full_disk) || !self.may_move() || self.has_panicked {
            return Err(error);
        }
        self.other_volume().map(Some).ok_or(error)
    }

    fn may_move(&self) -> bool {
        self.left_volumes.len() < MOVES_MAX
    }

    fn other_volume(&self) -> Option<Arc<ReplicaSet>> {
        let current = self.as_left_volume();
        // What was sent must be readable without the slow disks.
        let is_source = |node: &&NodeId| !current.lost.contains(node) && !self.destination.remote.is_slow(**node);
        if self.has_sent() && self.set.holders.iter().filter(is_source).count() < self.set.read_quorum() {
            return None;
        }
        self.destination.alternative_volume(&current, &self.left_volumes, self.sent_bytes)
    }

    fn as_left_volume(&self) -> LeftVolume {
        let mut remaining = self.quorum.synced_on();
        remaining.extend(self.quorum.writing().into_iter().map(|replica| self.parts[replica].member.node));
        let lost = self.set.holders.iter().copied().filter(|node| !remaining.contains(node)).collect();
        LeftVolume { set: self.set.clone(), lost, full: self.quorum.full_nodes() }
    }

    pub fn has_sent(&self) -> bool {
        self.sent_bytes > 0
    }

    #[cfg(test)]
    pub fn set_sent_bytes(&mut self, bytes: u64) {
        self.sent_bytes = bytes;
    }

    fn slow_replicas(&self) -> Vec<usize> {
        let is_slow = |replica: &usize| self.destination.remote.is_slow(self.parts[*replica].member.node);
        self.quorum.writing().into_iter().filter(is_slow).collect()
    }

    /// Prepares a move: drops the slow disks, and lets the others sync all chunks that were sent, which makes them
    /// readable. `layout` covers the chunks that were sent without a gap from the start, at least one. Returns the
    /// volumes that the body has left before, and this one.
    pub async fn prepare_relocation(&mut self, layout: BlobLayout) -> (Vec<LeftVolume>, LeftVolume) {
        let reason = Error::new(ErrorKind::Unavailable, "the disk is slow");
        self.slow_replicas().into_iter().for_each(|replica| self.drop_replica(replica, &reason));
        while !self.quorum.writing().is_empty() && !self.has_panicked {
            self.start_syncs(layout);
            self.wait(POLL_INTERVAL).await;
            self.drop_unavailable_replicas();
        }
        (self.left_volumes.clone(), self.as_left_volume())
    }

    /// Waits while too many chunks are in flight to a write quorum, and a little for the other replicas.
    pub async fn wait_for_capacity(&mut self) -> Result<ReplicaWaitOutcome> {
        let in_flight_max = APPENDS_IN_FLIGHT_MAX as u32;
        let mut stalled = Duration::ZERO;
        loop {
            self.collect_finished_steps();
            self.drop_unavailable_replicas();
            if let Some(other) = self.check_or_move()? {
                return Ok(ReplicaWaitOutcome::Move(other));
            }
            if self.quorum.chunks_in_flight_to_quorum() >= in_flight_max {
                if let Some(other) = self.relocation_target_if_due() {
                    return Ok(ReplicaWaitOutcome::Move(other));
                }
                self.wait(POLL_INTERVAL).await;
                continue;
            }
            let stragglers = self.behind_by(in_flight_max);
            if stragglers.is_empty() {
                return Ok(ReplicaWaitOutcome::Done);
            }
            if self.wait_for_preferred_quorum(&stragglers, &mut stalled).await
                || self.wait_for_busy(&stragglers, &mut stalled).await
            {
                continue;
            }
            let budget = self.straggler_wait_budget().min(STALL_MAX.saturating_sub(stalled));
            if budget.is_zero() {
                for straggler in stragglers {
                    self.drop_replica(straggler, &Error::new(ErrorKind::Unavailable, "the replica is too slow"));
                }
                continue;
            }
            stalled += self.wait_for_stragglers(budget).await;
        }
    }

    /// Returns the replicas to which at least `chunks` chunks are in flight.
    fn behind_by(&self, chunks: u32) -> Vec<usize> {
        self.quorum.writing().into_iter().filter(|replica| self.quorum.chunks_in_flight(*replica) >= chunks).collect()
    }

    /// Waits if the body needs these replicas to survive as many failures as the cluster promises, and returns whether
    /// it did. A replica that has recently timed out such a wait is not waited for again.
    async fn wait_for_preferred_quorum(&mut self, stragglers: &[usize], stalled: &mut Duration) -> bool {
        let write_rates = &self.destination.write_rates;
        let awaited = self.quorum.indispensable(stragglers, self.preferred_quorum).into_iter();
        let awaited: Vec<NodeId> = awaited
            .map(|replica| self.parts[replica].member.node)
            .filter(|node| !write_rates.is_unresponsive(*node))
            .collect();
        if awaited.is_empty() {
            return false;
        }
        if *stalled >= PREFERRED_QUORUM_STALL_MAX {
            awaited.into_iter().for_each(|node| write_rates.mark_unresponsive(node));
            return false;
        }
        let started_at = Instant::now();
        self.wait(POLL_INTERVAL).await;
        *stalled += started_at.elapsed();
        true
    }

    /// Lowers the reported fault tolerance before the reply, if the body is on fewer of the volume's current holders
    /// than it should be, or on only one host while the volume moves to another.
    fn note_if_under_replicated(&self) {
        let Ok(set) = self.destination.set_by_id(self.set.id) else { return };
        // The writer refuses such a body, and the volume may have another code by now.
        if set.recoding.is_sealed {
            return;
        }
        let synced = self.synced_members();
        let holders = set.members().take(set.holders.len());
        let lacking: Vec<Member> = holders.filter(|holder| !synced.contains(holder)).collect();
        if set.holders.len() - lacking.len() < self.destination.preferred_write_quorum(&set) {
            lacking.iter().for_each(|holder| self.destination.conditions.note_missed_write(holder.node));
        }
        // A newcomer on another host may have joined already, without the body and before this node learns of it.
        let map = self.destination.replicas.borrow().clone();
        let host_of = |member: &Member| map.domains().host_of(member.node);
        if let Some(host) = synced.first().map(host_of)
            && map.domains().tolerance().hosts > 0
            && synced.iter().all(|member| host_of(member) == host)
        {
            let elsewhere = set.newcomers().filter(|newcomer| host_of(newcomer) != host);
            elsewhere.for_each(|newcomer| self.destination.conditions.note_missed_write(newcomer.node));
        }
    }

    fn synced_members(&self) -> Vec<Member> {
        let synced_on = self.quorum.synced_on();
        self.parts.iter().map(|part| part.member).filter(|member| synced_on.contains(&member.node)).collect()
    }

    /// Waits if one of these replicas gets a shard and is only busy, and returns whether it did. This does not count
    /// against the budget for slow replicas, because a repair would write as much to that disk, and read several times
    /// as much from the others.
    async fn wait_for_busy(&mut self, stragglers: &[usize], stalled: &mut Duration) -> bool {
        let busy_for = self.with_shards(stragglers).map(|node| self.destination.write_rates.busy_for(node)).max();
        let limit = busy_for.unwrap_or_default().min(BUSY_STALL_MAX.saturating_sub(*stalled));
        if limit.is_zero() {
            return false;
        }
        let started_at = Instant::now();
        self.wait(limit.min(POLL_INTERVAL)).await;
        *stalled += started_at.elapsed();
        true
    }

    fn with_shards(&self, replicas: &[usize]) -> impl Iterator<Item = NodeId> {
        replicas.iter().map(|replica| self.parts[*replica].member).filter(|to| to.shard.is_some()).map(|to| to.node)
    }

    /// Waits for slower replicas, charges the time to this body's budget, and returns how long it waited.
    async fn wait_for_stragglers(&mut self, budget: Duration) -> Duration {
        let started_at = Instant::now();
        self.wait(budget.min(POLL_INTERVAL)).await;
        let waited = started_at.elapsed();
        self.straggler_wait += waited;
        waited
    }

    /// Returns how much longer this body may wait for slow replicas.
    fn straggler_wait_budget(&self) -> Duration {
        (self.started_at.elapsed() / STRAGGLER_WAIT_DIVISOR).max(STRAGGLER_WAIT_MIN).saturating_sub(self.straggler_wait)
    }

    fn check(&self) -> Result<()> {
        if self.has_panicked {
            return Err(Error::new(ErrorKind::Internal, "a step of a write panicked"));
        }
        match self.quorum.failure().or_else(|| self.quorum.refusal(self.preferred_quorum)) {
            None => Ok(()),
            Some(kind) => {
                // Another volume can take the body when the client sends it again.
                let kind = if self.destination.has_space() { ErrorKind::Unavailable } else { kind };
                let context = format!("{:?}: too few of its replicas can store the data", self.set.id);
                Err(Error::new(kind, context))
            }
        }
    }

    fn start_syncs(&mut self, layout: BlobLayout) {
        for replica in self.quorum.writing() {
            let part = &mut self.parts[replica];
            if self.quorum.has_all(replica) && !part.is_syncing {
                part.is_syncing = true;
                let layout = layout.for_shard(part.member.shard, self.set.data_shards);
                let to = part.replica.clone();
                let appended = std::mem::take(&mut part.appended);
                let step = async move { (replica, to.sync(layout, appended).await.map(|()| Step::Synced)) };
                self.start(replica, step);
            }
        }
    }

    fn start(&mut self, replica: usize, step: impl Future<Output = (usize, Result<Step>)> + Send + 'static) {
        let handle = self.steps.spawn(step);
        let in_flight = &mut self.parts[replica].in_flight;
        in_flight.retain(|handle| !handle.is_finished());
        in_flight.push(handle);
    }

    /// Waits until a step has ended, or for `limit`.
    async fn wait(&mut self, limit: Duration) {
        // Ask for the disks' throughput now, so that the answers are there by the time the quorum is done and the
        // stragglers are known.
        self.with_shards(&self.behind_by(1)).for_each(|node| self.destination.write_rates.refresh(node));
        match tokio::time::timeout(limit, self.steps.join_next()).await {
            Ok(Some(result)) => self.handle_step_result(result),
            Ok(None) => tokio::time::sleep(limit).await,
            Err(_elapsed) => {}
        }
    }

    fn collect_finished_steps(&mut self) {
        while let Some(result) = self.steps.try_join_next() {
            self.handle_step_result(result);
        }
    }

    fn handle_step_result(&mut self, result: std::result::Result<(usize, Result<Step>), tokio::task::JoinError>) {
        match result {
            Ok((replica, Ok(Step::Appended(appended)))) => {
                self.quorum.record_stored(replica);
                self.parts[replica].appended.extend(appended);
            }
            Ok((replica, Ok(Step::Synced))) => self.quorum.record_synced(replica),
            Ok((replica, Err(error))) => {
                if error.kind() == ErrorKind::OutcomeUnknown {
                    self.destination.write_rates.mark_unresponsive(self.parts[replica].member.node);
                }
                self.drop_replica(replica, &error);
            }
            // The step was aborted because its replica was dropped.
            Err(stopped) => self.has_panicked |= stopped.is_panic(),
        }
    }

    /// Drops replicas that are down, and slow disks that the body does not need.
    fn drop_unavailable_replicas(&mut self) {
        for replica in self.quorum.writing() {
            if !self.parts[replica].replica.is_up() {
                self.drop_replica(replica, &Error::new(ErrorKind::Unavailable, "the replica is down"));
            }
        }
        for replica in self.slow_replicas() {
            if self.quorum.can_spare(replica) {
                self.drop_replica(replica, &Error::new(ErrorKind::Unavailable, "the disk is slow"));
            }
        }
    }

    /// Drops a replica from this body. If the blob is referenced, repair completes it there.
    fn drop_replica(&mut self, replica: usize, reason: &Error) {
        if !self.quorum.is_writing(replica) {
            return;
        }
        self.quorum.mark_lost(replica, reason.kind());
        self.destination.counters.count_dropped_replica();
        let part = &mut self.parts[replica];
        // Aborting the steps releases the memory of the chunks in flight.
        part.in_flight.drain(..).for_each(|step| step.abort());
        let node = part.member.node.0;
        tracing::debug!(set = ?self.set.id, node, error = %reason, "left a replica out of a write");
    }

    /// Lets slow replicas finish in the background. The holders that still lack something are then notified.
    fn finish_in_background(mut self, layout: BlobLayout) {
        if self.quorum.writing().is_empty() {
            if !self.incomplete_members().is_empty() {
                spawn(async move { self.notify_incomplete_members(layout).await });
            }
            return;
        }
        let permit = self.destination.background_permits.clone().try_acquire_owned();
        let Ok(permit) = permit else {
            let full = Error::new(ErrorKind::Overloaded, "too many bodies wait for slow replicas");
            self.quorum.writing().into_iter().for_each(|replica| self.drop_replica(replica, &full));
            spawn(async move { self.notify_incomplete_members(layout).await });
            return;
        };
        spawn(async move {
            let end = Instant::now() + BACKGROUND_LIMIT;
            while !self.quorum.writing().is_empty() && Instant::now() < end && !self.has_panicked {
                self.start_syncs(layout);
                self.wait(POLL_INTERVAL).await;
                self.drop_unavailable_replicas();
            }
            let slow = Error::new(ErrorKind::Unavailable, "the replica is too slow");
            self.quorum.writing().into_iter().for_each(|replica| self.drop_replica(replica, &slow));
            drop(permit);
            self.notify_incomplete_members(layout).await;
        });
    }

    /// Returns the members that should have the blob by now, and have not synced it. The volume may have got new ones.
    fn incomplete_members(&self) -> Vec<Member> {
        // A volume that is being recoded may have another code by now, which has the blob.
        let current = self.destination.set_by_id(self.set.id).ok().filter(|set| !set.recoding.is_sealed);
        let synced = self.synced_members();
        current.as_deref().unwrap_or(&self.set).members().filter(|member| !synced.contains(member)).collect()
    }

    async fn notify_incomplete_members(&self, layout: BlobLayout) {
        for member in self.incomplete_members() {
            let part = layout.for_shard(member.shard, self.set.data_shards);
            self.destination.notify_missing(member.node, part).await;
        }
    }
}

#[cfg(test)]
mod mirror_test;
