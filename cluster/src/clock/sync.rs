//! Keeps the cluster clock of a node up to date: regularly asks the other hosts for their time with the call `CLOCK`,
//! and saves checkpoints. Before format level 3, `PING` returns a host's wall clock.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::log_store::LogStore;
use onggi_types::format::Level;
use rand::seq::SliceRandom;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::client::placement::PlacementView;
use crate::clock::checkpoint::CheckpointFile;
use crate::clock::estimate::{Checkpoint, NOISE_MS, PeerClockReading};
use crate::clock::{AskedHost, ClusterClock, millis, signed};
use crate::error::Result;
use crate::format_level::FormatLevel;
use crate::gossip::NEIGHBOURS_MAX;
use crate::id::{HostId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::NodeState;
use crate::metadata::membership::disk_kind::DiskKind;
use crate::peer::{Caller, Handlers, Method, Payload, Peers};

const INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for asking a host. A reading is wrong by up to half of this.
const CALL_LIMIT: Duration = Duration::from_secs(1);
/// How often a checkpoint is saved. After a restart, the time since the last checkpoint looks like downtime.
const CHECKPOINT_INTERVAL_MS: i64 = 10 * 60_000;
/// A checkpoint is saved at once if the time has moved by more than this.
const MOVED_MS: i64 = 10_000;

/// The format level that added `Method::CLOCK`, whose answer also has the agreed time.
const CLOCK_CALL_LEVEL: Level = Level(3);

#[derive(Debug, PartialEq, Field, Record)]
#[record("time of a host")]
struct TimeAnswer {
    wall_ms: u64,
    /// The time that a majority last agreed on, plus the running time since.
    agreed_ms: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct ClockSync {
    clock: ClusterClock,
    file: CheckpointFile,
    log: LogStore,
    node: NodeId,
    peers: Peers,
    placement: PlacementView,
    level: FormatLevel,
}

impl ClockSync {
    /// Resumes `clock` from the checkpoint on the disk.
    pub async fn open(
        clock: ClusterClock,
        engine: &StorageEngine,
        node: NodeId,
        peers: Peers,
        placement: PlacementView,
        level: FormatLevel,
    ) -> Self {
        let file = CheckpointFile::new(engine.environment().fs.clone(), engine.data_dir());
        if let Some(checkpoint) = file.load().await {
            clock.with(|shared, now| shared.estimate.resume(checkpoint, now));
        }
        Self { clock, file, log: engine.log_store().clone(), node, peers, placement, level }
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let make_handler = |encode: fn(TimeAnswer) -> Bytes| {
            let clock = self.clock.clone();
            move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
                let answer = clock.with(|shared, now| TimeAnswer {
                    wall_ms: now.wall_ms.unsigned_abs(),
                    agreed_ms: shared.estimate.agreed_ms(now).map(i64::unsigned_abs),
                });
                Box::pin(ready(Ok(vec![encode(answer)])))
            }
        };
        // Connections answer pings themselves. This handler is for the other transports.
        let ping = make_handler(|answer| Bytes::copy_from_slice(&answer.wall_ms.to_be_bytes()));
        handlers.with(Method::PING, ping).with(Method::CLOCK, make_handler(|answer| answer.to_bytes()))
    }

    /// Polls the other hosts and saves checkpoints until stopped. A hung disk delays neither the polling nor the stop.
    pub async fn run(self, kind: DiskKind, stop: CancellationToken) {
        let mut saved = None;
        let work = async { tokio::join!(biased; self.poll_hosts_loop(), self.checkpoint_loop(kind, &mut saved)) };
        stop.run_until_cancelled(work).await;
        // An idle hard disk has an old checkpoint. The next start would mistake its age for a jump of the clock.
        let now = self.current_checkpoint();
        if saved.is_some_and(|saved| saved.is_old(now)) {
            let _ = timeout(INTERVAL, self.file.store(now.checkpoint)).await;
        }
    }

    /// Polls the other hosts regularly. Only one node of a host does so in each interval.
    async fn poll_hosts_loop(&self) {
        loop {
            sleep(INTERVAL).await;
            let polled_at = self.clock.with(|shared, _| shared.polled_at);
            let now = self.clock.system_clock.now();
            if polled_at.is_none_or(|polled_at| now.saturating_duration_since(polled_at) >= INTERVAL) {
                self.update().await;
            }
        }
    }

    /// Asks the other hosts whose turn it is for their time, and updates the estimate with the last answers of all that
    /// are up. An answer stays valid until a clock jumps, because it is kept relative to this host's running time.
    pub async fn update(&self) {
        let others = self.other_hosts();
        if self.ask_due_hosts(&others).await == Readings::Discarded {
            self.ask_due_hosts(&others).await;
        }
        self.clock.with(|shared, now| {
            let readings: Vec<PeerClockReading> = shared.asked.values().filter_map(|asked| asked.reading).collect();
            shared.estimate.update(now, others.len() + 1, &readings);
        });
    }

    async fn ask_due_hosts(&self, others: &BTreeMap<HostId, Option<NodeId>>) -> Readings {
        let polled_at = self.clock.system_clock.now();
        let due = self.clock.with(|shared, _| {
            shared.polled_at = Some(polled_at);
            shared.asked.retain(|host, _| others.get(host).is_some_and(Option::is_some));
            hosts_to_ask(others, &shared.asked)
        });
        let readings = join_all(due.iter().map(|(host, node)| self.read_host_clock(*host, *node))).await;
        let answers =
            due.into_iter().zip(readings).map(|((host, _), reading)| (host, AskedHost { at: polled_at, reading }));
        self.clock.with(|shared, _| store_answers(&mut shared.asked, answers.collect()))
    }

    /// Returns each other host, with a node of it that is up.
    fn other_hosts(&self) -> BTreeMap<HostId, Option<NodeId>> {
        let placement = self.placement.current();
        let local_host = placement.nodes.get(&self.node).map(|record| record.host);
        let mut hosts = BTreeMap::new();
        for record in placement.nodes.values() {
            if record.state != NodeState::Removed && Some(record.host) != local_host {
                let node: &mut Option<NodeId> = hosts.entry(record.host).or_default();
                *node = node.or_else(|| self.peers.is_up(record.node).then_some(record.node));
            }
        }
        hosts
    }

    async fn read_host_clock(&self, host: HostId, node: NodeId) -> Option<PeerClockReading> {
        let running_ms = || self.clock.with(|_, now| now.running_ms);
        let method = if self.level.current() >= CLOCK_CALL_LEVEL { Method::CLOCK } else { Method::PING };
        let sent_ms = running_ms();
        let answer = self.peers.call(node, method, Vec::new(), CALL_LIMIT).await.ok()?;
        let round_trip_ms = running_ms() - sent_ms;
        let answer = if method == Method::CLOCK {
            TimeAnswer::from_bytes(&answer).ok()?
        } else {
            TimeAnswer { wall_ms: u64::from_be_bytes(answer[..].try_into().ok()?), agreed_ms: None }
        };
        let base = |ms: u64| signed(ms) - (sent_ms + round_trip_ms / 2);
        // Discard a late answer, which a process that was paused can still receive after the timeout.
        (round_trip_ms <= millis(CALL_LIMIT)).then(|| PeerClockReading {
            host,
            wall: base(answer.wall_ms),
            agreed: answer.agreed_ms.map(base),
        })
    }

    async fn checkpoint_loop(&self, kind: DiskKind, saved: &mut Option<SavedCheckpoint>) {
        loop {
            let now = self.current_checkpoint();
            if saved.is_none_or(|saved| saved.is_outdated(now, kind)) {
                match self.file.store(now.checkpoint).await {
                    Ok(()) => *saved = Some(now),
                    // A disk that is full or has failed is reported elsewhere.
                    Err(error) => tracing::debug!(%error, "the time could not be saved; it is tried again"),
                }
            }
            sleep(INTERVAL).await;
        }
    }

    fn current_checkpoint(&self) -> SavedCheckpoint {
        let log_rounds = self.log.counters().rounds;
        let (checkpoint, running_ms) = self.clock.with(|shared, now| (shared.estimate.checkpoint(now), now.running_ms));
        SavedCheckpoint { checkpoint, running_ms, log_rounds }
    }
}

/// Returns a node of each host that is up and was never asked, and of the `NEIGHBOURS_MAX` that were asked longest ago.
fn hosts_to_ask(
    others: &BTreeMap<HostId, Option<NodeId>>,
    asked: &BTreeMap<HostId, AskedHost>,
) -> Vec<(HostId, NodeId)> {
    let mut up: Vec<(HostId, NodeId)> = others.iter().filter_map(|(host, node)| Some((*host, (*node)?))).collect();
    let new_hosts = up.iter().filter(|(host, _)| !asked.contains_key(host)).count();
    // Among equals the order is random, or else all hosts would ask the same ones at the same time.
    if up.len() > NEIGHBOURS_MAX {
        up.shuffle(&mut rand::rng());
        up.sort_by_key(|(host, _)| asked.get(host).map(|asked| asked.at));
        up.truncate(new_hosts + NEIGHBOURS_MAX);
    }
    up
}

/// What became of the readings of the hosts that were not asked.
#[derive(Debug, PartialEq, Eq)]
enum Readings {
    Kept,
    Discarded,
}

/// If a host's time has jumped, this machine may have been suspended. All its other readings would then be wrong.
fn store_answers(asked: &mut BTreeMap<HostId, AskedHost>, answers: BTreeMap<HostId, AskedHost>) -> Readings {
    let jump_ms = |(host, answer): (&HostId, &AskedHost)| Some(answer.reading?.wall - asked.get(host)?.reading?.wall);
    let has_jumped = answers.iter().filter_map(jump_ms).any(|jump_ms| jump_ms.abs() > NOISE_MS);
    if has_jumped && asked.keys().any(|host| !answers.contains_key(host)) {
        *asked = answers;
        return Readings::Discarded;
    }
    asked.extend(answers);
    Readings::Kept
}

/// A checkpoint, and when it was taken.
#[derive(Clone, Copy)]
struct SavedCheckpoint {
    checkpoint: Checkpoint,
    running_ms: i64,
    log_rounds: u64,
}

impl SavedCheckpoint {
    fn is_old(self, now: Self) -> bool {
        now.running_ms - self.running_ms >= CHECKPOINT_INTERVAL_MS
    }

    /// Returns whether a new checkpoint must be saved. An idle hard disk keeps an old one, so that it can sleep. After
    /// a crash, that only delays expiry.
    fn is_outdated(self, now: Self, kind: DiskKind) -> bool {
        let before = self.checkpoint;
        let after = now.checkpoint;
        let moved_ms = after.time_ms - before.time_ms - (now.running_ms - self.running_ms);
        let jump_ms = |checkpoint: Checkpoint| checkpoint.jump.map(|jump| jump.by_ms);
        let may_sleep = kind == DiskKind::Hdd && now.log_rounds == self.log_rounds && after.jump.is_none();
        moved_ms.abs() > MOVED_MS || jump_ms(after) != jump_ms(before) || (self.is_old(now) && !may_sleep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::estimate::Jump;

    fn after(minutes: i64, log_rounds: u64, ahead_ms: i64, jump: Option<Jump>) -> SavedCheckpoint {
        let running_ms = minutes * 60_000;
        SavedCheckpoint { checkpoint: Checkpoint { time_ms: running_ms + ahead_ms, jump }, running_ms, log_rounds }
    }

    #[test]
    fn a_hundred_hosts_are_asked_at_once_at_first_and_then_in_turn() {
        let others: BTreeMap<_, _> = (1..=99).map(|number| (HostId(number), Some(NodeId(number)))).collect();
        let mut asked = BTreeMap::new();
        let began_at = std::time::Instant::now();
        for second in 0..=13 {
            let due = hosts_to_ask(&others, &asked);
            assert_eq!(due.len(), if second == 0 { 99 } else { NEIGHBOURS_MAX });
            let at = began_at + Duration::from_secs(second);
            asked.extend(due.into_iter().map(|(host, _)| (host, AskedHost { at, reading: None })));
        }
        assert!(asked.values().all(|host| host.at > began_at), "a host was left out");
    }

    #[test]
    fn old_readings_do_not_outvote_new_ones_after_a_suspension() {
        let at = std::time::Instant::now();
        let answers = |hosts: std::ops::Range<u64>, wall: i64| {
            let answer = |host| (host, AskedHost { at, reading: Some(PeerClockReading { host, wall, agreed: None }) });
            hosts.map(HostId).map(answer).collect::<BTreeMap<_, _>>()
        };
        let mut asked = answers(0..20, 0);
        assert_eq!(store_answers(&mut asked, answers(0..8, 500)), Readings::Kept);
        assert_eq!(asked.len(), 20);
        assert_eq!(store_answers(&mut asked, answers(8..16, 60_000)), Readings::Discarded);
        assert_eq!(asked.len(), 8);
    }

    #[test]
    fn the_time_alone_wakes_no_idle_hard_disk() {
        let saved = after(0, 0, 0, None);
        let jump = Some(Jump { by_ms: 5000, waited_ms: 0 });
        assert!(!saved.is_outdated(after(6000, 0, 0, None), DiskKind::Hdd));
        assert!(saved.is_outdated(after(10, 0, 0, None), DiskKind::Ssd));
        assert!(saved.is_outdated(after(10, 1, 0, None), DiskKind::Hdd));
        assert!(!saved.is_outdated(after(9, 1, 0, None), DiskKind::Hdd));
        assert!(saved.is_outdated(after(1, 0, 11_000, None), DiskKind::Hdd));
        assert!(saved.is_outdated(after(1, 0, 0, jump), DiskKind::Hdd));
        assert!(after(0, 0, 0, jump).is_outdated(after(10, 0, 0, jump), DiskKind::Hdd), "the wait must add up");
    }
}
