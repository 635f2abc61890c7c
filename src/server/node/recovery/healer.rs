//! Brings a disk back into use without an operator, after the process ran out of resources, the disk ran out of space
//! or hung, or its database was damaged (docs/internals/damage.md).
//!
//! This module decides when a disk is closed and reopened, and when its small files are scrubbed. `host` handles disks
//! that have failed for good, and `database` replaces a database.
//!
//! Invariants: a disk on which a sync has failed is never opened again by this process. A damaged disk that still works
//! is closed only after the other nodes have confirmed that they can do without it.

mod flapping;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::id::NodeId;
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::recovery::ReplacementBlocker;
use onggi_storage_engine::rocks;
use onggi_tasks::spawn_blocking;
use onggi_types::error::DiskFault;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::disks::host::Host;
use crate::disks::local_node::LocalNode;
use crate::disks::roster::idle::IdleReason;
use crate::recovery::healer::flapping::{EVENTS_MAX, Hangs, RecentEvents};
use crate::recovery::{database, small_files};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between attempts starts at `PAUSE_MIN` and doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest pause after the process ran out of resources. Such a shortage may end at any moment, and an attempt
/// costs little.
const SHORTAGE_PAUSE_MAX: Duration = Duration::from_secs(2);
const HAND_OVER_MAX: Duration = Duration::from_secs(2);
/// A disk counts as stalled once a write has waited this long. It may then be part of the same stall that has made
/// another disk fail.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// How long to wait for a disk that answers again to close. After that, the other disks take over if they lack a
/// majority.
const CLOSING_MAX: Duration = Duration::from_secs(5);

/// Runs a healer for each disk of the process, until `stop`.
pub async fn run(host: Host, stop: CancellationToken) {
    let data_dirs = host.parts().config.data_dirs().into_iter().filter_map(|path| std::path::absolute(path).ok());
    let healers = data_dirs.map(|data_dir| Healer::new(host.clone(), data_dir).run());
    stop.run_until_cancelled(join_all(healers.collect::<Vec<_>>())).await;
    stop.cancelled().await;
}

struct Healer {
    host: Host,
    data_dir: PathBuf,
    pause: Duration,
    next_attempt: Instant,
    /// Recent replacements of the database. They are suspended for a disk that damages its database again and again.
    replacements: RecentEvents,
    hangs: Hangs,
    /// The node's id, which is set once the node has run in this process.
    node_id: Option<NodeId>,
    /// The state of the `peer/only-voter` marker on the disk, if known.
    is_only_voter: Option<bool>,
    /// The start time of the last scrub for which the small files were checked.
    scrubbed_ms: Option<u64>,
}

impl Healer {
    fn new(host: Host, data_dir: PathBuf) -> Self {
        let pause = PAUSE_MIN;
        let next_attempt = Instant::now();
        Self {
            host,
            data_dir,
            pause,
            next_attempt,
            replacements: RecentEvents::default(),
            hangs: Hangs::default(),
            node_id: None,
            is_only_voter: None,
            scrubbed_ms: None,
        }
    }

    /// Monitors the disk, and returns when only an operator can help.
    async fn run(mut self) {
        loop {
            let should_continue = match self.host.roster().find(&self.data_dir) {
                Some(node) if node.has_only_hung() => self.recover_from_hang(node).await,
                Some(node) if node.is_in_use() => self.monitor(node).await,
                Some(failed) => {
                    // The disk was given up. If it had hung, the pending call has finally failed.
                    if failed.cluster.engine().disk().poison().is_hung() {
                        self.host.take_over_from(failed.number());
                    }
                    false
                }
                None => self.try_reopen().await,
            };
            if !should_continue {
                return;
            }
        }
    }

    /// Reopens a disk that failed because it hung, once all its pending calls have ended without an error. If that is
    /// not possible, the other disks take over where necessary. Returns false if the healer should stop.
    async fn recover_from_hang(&mut self, node: Arc<LocalNode>) -> bool {
        let poison = node.cluster.engine().disk().poison().clone();
        sleep(POLL_INTERVAL).await;
        let node_id = node.number();
        let parts = self.host.parts();
        // A takeover relies on this disk staying closed.
        let is_restarting = || parts.system.restart().is_cancelled();
        if is_restarting() {
            return false;
        }
        self.hangs.observe(self.is_needed(node_id));
        if poison.has_pending_calls() || !poison.has_only_hung() {
            return true;
        }
        if !self.hangs.try_return(Instant::now()) {
            let message =
                "it hangs often, and stays out for an hour unless another disk fails: check the disk and its cable";
            self.report_once(IdleReason::new(message));
            return true;
        }
        self.host.roster().remove(&node);
        self.host.report_idle(&self.data_dir, IdleReason::new("it answers after a hang, and is being opened again"));
        parts.nodes.close(node_id);
        node.stop(&parts.nodes).await;
        drop(node);
        // A request that began on this node keeps its disk open, and a download may do so for any length of time.
        while !is_restarting() && timeout(CLOSING_MAX, database::wait_until_released(&self.data_dir)).await != Ok(true)
        {
            self.host.take_over_from(node_id);
        }
        if is_restarting() {
            return false;
        }
        if !poison.has_only_hung() {
            self.host.report_idle(&self.data_dir, IdleReason::new("a write or sync has failed"));
            self.host.take_over_from(node_id);
            return false;
        }
        match self.host.reopen(&self.data_dir).await {
            Ok(()) => tracing::info!(disk = %self.data_dir.display(), "a disk is in use again"),
            Err(error) => {
                let idle = IdleReason::from(&error);
                self.node_id = Some(node_id);
                if !idle.is_recoverable() {
                    self.trigger_takeover();
                }
                self.host.report_idle(&self.data_dir, idle);
            }
        }
        true
    }

    /// Returns whether the cluster needs this node. It is false only if all other disks of the cluster work, and all
    /// groups have a majority without this node.
    fn is_needed(&self, node_id: NodeId) -> bool {
        let mut others = self.host.roster().all();
        others.retain(|other| other.number() != node_id);
        let Some(first) = others.first() else { return true };
        let is_healthy = |other: &Arc<LocalNode>| {
            let is_stalled = other.cluster.engine().disk().poison().write_wait() >= STALLED_AFTER;
            other.failure().is_none() && !is_stalled && other.cluster.groups_without_quorum().is_empty()
        };
        let placement = first.cluster.placement();
        let mut members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        !others.iter().all(is_healthy)
            || members.any(|record| record.node != node_id && !first.cluster.is_up(record.node))
    }

    fn report_once(&self, idle: IdleReason) {
        if self.host.roster().idle_reason(&self.data_dir).as_ref() != Some(&idle) {
            self.host.report_idle(&self.data_dir, idle);
        }
    }

    async fn monitor(&mut self, node: Arc<LocalNode>) -> bool {
        let poison = node.cluster.engine().disk().poison().clone();
        if !poison.is_recoverable() {
            return poison.has_only_hung();
        }
        if poison.cause().is_none() {
            self.maintain_files(&node).await;
            let _ = timeout(POLL_INTERVAL, poison.wait()).await;
        }
        let Some(idle) = self.reason_to_close(&node).await else {
            if poison.cause().is_some() {
                sleep(POLL_INTERVAL).await;
            }
            return true;
        };
        let node_id = node.number();
        let parts = self.host.parts();
        self.node_id = Some(node_id);
        // The reason is reported before the node is removed, so that a request which finds no node knows to wait.
        self.host.report_idle(&self.data_dir, idle);
        self.host.roster().remove(&node);
        parts.nodes.close(node_id);
        node.stop(&parts.nodes).await;
        drop(node);
        let is_released = !poison.is_hung() && database::wait_until_released(&self.data_dir).await;
        if !poison.is_recoverable() {
            self.host.report_idle(&self.data_dir, IdleReason::new("a write or sync has failed"));
            self.trigger_takeover();
        } else if !is_released {
            tracing::warn!(node = node_id.0, "the process starts again, because a disk could not be closed");
            parts.system.request_restart();
        }
        poison.is_recoverable() && is_released
    }

    async fn reason_to_close(&mut self, node: &Arc<LocalNode>) -> Option<IdleReason> {
        let poison = node.cluster.engine().disk().poison();
        if !poison.is_recoverable() {
            return None;
        }
        let reopen = |detail: String, fault| {
            Some(IdleReason { message: format!("it is being opened again: {detail}"), fault: Some(fault) })
        };
        match poison.cause().zip(poison.fault()) {
            Some((cause, DiskFault::Shortage)) => return reopen(cause.to_string(), DiskFault::Shortage),
            // While it stays open, it serves the reads that no other disk can.
            Some((_, DiskFault::NoSpace)) if !can_be_reopened(node).await => return None,
            Some((cause, DiskFault::NoSpace)) => return reopen(cause.to_string(), DiskFault::NoSpace),
            _ => {}
        }
        if node.cluster.engine().metadata_store().is_degraded() {
            if Instant::now() < self.next_attempt || !has_space_to_open(node).await {
                return None;
            }
            node.cluster.transfer_leadership(HAND_OVER_MAX).await;
            return reopen("it has free space now".to_owned(), DiskFault::NoSpace);
        }
        let damage = poison.damage()?;
        if self.replacements.are_too_many(Instant::now()) {
            node.set_replacement_obstacle(format!("that was done {EVENTS_MAX} times within a day: replace the disk"));
            return None;
        }
        if Instant::now() < self.next_attempt {
            return None;
        }
        let others: Vec<NodeId> = node.cluster.peer_addresses().into_iter().map(|(other, _)| other).collect();
        let _guard = self.host.parts().heal_lock.clone().lock_owned().await;
        let Err(obstacle) = database::check_replaceable(&self.data_dir, &node.peers, node.number(), &others).await
        else {
            node.cluster.transfer_leadership(HAND_OVER_MAX).await;
            // From now on this node does not answer, so other damaged disks of this process cannot rely on it, and stay
            // open.
            self.host.parts().nodes.close(node.number());
            return Some(IdleReason {
                message: format!("it gets a new database: {damage}"),
                fault: Some(DiskFault::DamagedDatabase),
            });
        };
        self.back_off(PAUSE_MAX);
        node.set_replacement_obstacle(format!("{obstacle:#}"));
        // A replica that is behind needs a snapshot, which this node may be unable to read.
        if matches!(obstacle.downcast_ref(), Some(ReplacementBlocker::Behind(..))) {
            node.cluster.transfer_leadership(HAND_OVER_MAX).await;
        }
        None
    }

    /// Makes one attempt to reopen the disk, if it is out of use for a recoverable reason. Returns whether the healer
    /// should continue.
    async fn try_reopen(&mut self) -> bool {
        let is_due = Instant::now() >= self.next_attempt;
        let Some(idle) = self.host.roster().idle_reason(&self.data_dir).filter(|idle| is_due && idle.is_recoverable())
        else {
            sleep(PAUSE_MIN).await;
            return true;
        };
        let is_damaged = idle.fault == Some(DiskFault::DamagedDatabase);
        if !database::wait_until_released(&self.data_dir).await {
            return true;
        }
        let mut obstacle = None;
        if is_damaged && !self.replacements.are_too_many(Instant::now()) {
            let parts = self.host.parts();
            let liveness = parts.this_host.liveness().clone();
            match database::replace(parts.engine_options(&self.data_dir), &parts.nodes, liveness).await {
                Ok(()) => {
                    parts.system.damage_log().record_replacement(&self.data_dir.join("rocks"));
                    self.replacements.note(Instant::now());
                    self.pause = PAUSE_MIN;
                }
                Err(error) => obstacle = Some(format!("; it cannot be replaced yet: {error:#}")),
            }
        }
        self.back_off(if is_damaged { PAUSE_MAX } else { SHORTAGE_PAUSE_MAX });
        // The disk is reopened even with a damaged database, if that opens: most of it can be read, and its votes
        // count.
        match self.host.reopen(&self.data_dir).await {
            Ok(()) => tracing::info!(disk = %self.data_dir.display(), "a disk is in use again"),
            Err(error) => {
                let mut idle = IdleReason::from(&error);
                idle.message += &obstacle.unwrap_or_default();
                let is_transient = matches!(idle.fault, Some(DiskFault::Shortage | DiskFault::NoSpace));
                self.report_once(idle);
                if !is_transient {
                    self.trigger_takeover();
                }
            }
        }
        true
    }

    /// Lets the other disks take over, but only if this disk was in use in this process. Otherwise it may have
    /// continued alone, and have writes that the others lack.
    fn trigger_takeover(&mut self) {
        if let Some(node_id) = self.node_id.take() {
            self.host.take_over_from(node_id);
        }
    }

    /// Schedules the next attempt. The pause is partly random, so that the damaged disks of two machines do not keep
    /// closing at the same moment.
    fn back_off(&mut self, pause_max: Duration) {
        self.pause = self.pause.min(pause_max);
        self.next_attempt = Instant::now() + self.pause.mul_f64(rand::random_range(0.5..1.0));
        self.pause *= 2;
    }

    async fn maintain_files(&mut self, node: &Arc<LocalNode>) {
        let has_all_groups = node.has_all_groups();
        let is_only_voter = node.cluster.is_only_voter();
        // The marker is only removed once all groups are open, because a group that is not open yet may need it.
        if self.is_only_voter != Some(is_only_voter) && (is_only_voter || has_all_groups) {
            let data_dir = self.data_dir.clone();
            let marked = spawn_blocking(move || database::mark_only_voter(&data_dir, is_only_voter)).await;
            self.is_only_voter = marked.is_ok_and(|marked| marked.is_ok()).then_some(is_only_voter);
        }
        if !node.is_ready() {
            return;
        }
        if node.is_catching_up() && node.cluster.has_caught_up().await {
            node.set_catching_up(false);
            let data_dir = self.data_dir.clone();
            if let Ok(Err(error)) = spawn_blocking(move || rocks::remove_replaced(&data_dir)).await {
                tracing::warn!(%error, "cannot delete a database that was replaced");
            }
        }
        let started_ms = node.cluster.engine().chunk_store().scrub_status().started_ms;
        if !self.host.parts().system.is_starting() && self.scrubbed_ms.replace(started_ms) != Some(started_ms) {
            small_files::scrub(&self.host, node.clone()).await;
        }
    }
}

async fn has_space_to_open(node: &Arc<LocalNode>) -> bool {
    let cluster = node.cluster.clone();
    spawn_blocking(move || cluster.engine().has_space_to_open()).await.unwrap_or(false)
}

async fn can_be_reopened(node: &Arc<LocalNode>) -> bool {
    let cluster = node.cluster.clone();
    spawn_blocking(move || cluster.engine().can_be_reopened()).await.unwrap_or(false)
}
