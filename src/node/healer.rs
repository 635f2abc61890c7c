//! Brings a disk back without an operator, after a shortage of the process, a hang, or damage in its database
//! (docs/internals/damage.md).
//! Owns: when a disk is closed and opened again, and when its small files are scrubbed.
//! Does not own: disks that have failed themselves (`host`), replacing a database (`database`).
//! Invariant: a disk on which a sync has failed is never opened again by this process. A damaged disk that works is
//! closed only once the others have said that they can do without it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::id::NodeId;
use onggi_cluster::recovery::Obstacle;
use onggi_storage_engine::env::spawn_blocking;
use onggi_storage_engine::error::{names_damaged_database, names_shortage};
use onggi_storage_engine::rocks;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::host::Host;
use crate::local_node::LocalNode;
use crate::{database, small_files};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between attempts doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A shortage may be over at any moment, and an attempt costs little.
const SHORTAGE_PAUSE_MAX: Duration = Duration::from_secs(2);
const HAND_OVER_MAX: Duration = Duration::from_secs(2);
/// A disk that damages so many databases in one run of the process needs an operator.
const REPLACEMENTS_MAX: u32 = 3;
/// So does a disk that hangs so often. Each time, its data is rebuilt elsewhere.
const RETURNS_MAX: u32 = 3;
/// How long disks without a majority wait for a disk that has answered again to be closed, before they go on alone.
const CLOSING_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ailment {
    Shortage,
    Damage,
}

impl Ailment {
    fn named_in(message: &str) -> Option<Self> {
        let damage = names_damaged_database(message).then_some(Self::Damage);
        names_shortage(message).then_some(Self::Shortage).or(damage)
    }
}

/// Whether a disk that is not in use for this reason will be brought back.
pub fn cures(why: &str) -> bool {
    Ailment::named_in(why).is_some()
}

/// Looks after all disks of the process, until `stop`.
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
    replacements: u32,
    returns: u32,
    /// Set once the node has run in this process.
    number: Option<NodeId>,
    /// What is on the disk, if known.
    is_only_voter: Option<bool>,
    /// The start of the last scrub that the small files were part of.
    scrubbed_ms: Option<u64>,
}

impl Healer {
    fn new(host: Host, data_dir: PathBuf) -> Self {
        let (pause, next_attempt) = (PAUSE_MIN, Instant::now());
        Self {
            host,
            data_dir,
            pause,
            next_attempt,
            replacements: 0,
            returns: 0,
            number: None,
            is_only_voter: None,
            scrubbed_ms: None,
        }
    }

    /// Returns when only an operator can help.
    async fn run(mut self) {
        loop {
            let goes_on = match self.host.roster().find(&self.data_dir) {
                Some(node) if node.has_only_hung() => self.await_return(node).await,
                Some(node) if node.is_in_use() => self.look_after(node).await,
                Some(given_up) => {
                    // A call that hung has failed in the end.
                    if given_up.cluster.engine().disk().poison().hangs() {
                        self.host.go_on_without(given_up.number());
                    }
                    false
                }
                None => self.bring_back().await,
            };
            if !goes_on {
                return;
            }
        }
    }

    /// Opens a disk that has failed by a hang again, once all its calls have ended without an error. If that is not
    /// possible, the other disks take over where they have to.
    async fn await_return(&mut self, node: Arc<LocalNode>) -> bool {
        let poison = node.cluster.engine().disk().poison().clone();
        sleep(LOOK_INTERVAL).await;
        let (number, parts) = (node.number(), self.host.parts());
        // A takeover counts on the disk staying closed.
        let is_restarting = || parts.system.restart().is_cancelled();
        if is_restarting() {
            return false;
        }
        if poison.has_pending_calls() || !poison.has_only_hung() {
            return true;
        }
        if self.returns >= RETURNS_MAX {
            self.host.report_idle(&self.data_dir, "it hung too often, and is not used until a restart".to_owned());
            self.host.go_on_without(number);
            return false;
        }
        self.returns += 1;
        self.host.roster().remove(&node);
        self.host.report_idle(&self.data_dir, "it answers after a hang, and is being opened again".to_owned());
        parts.nodes.close(number);
        node.stop(&parts.nodes).await;
        drop(node);
        // A request that began on this node keeps its disk open, a download for any time.
        while !is_restarting() && timeout(CLOSING_MAX, database::is_released(&self.data_dir)).await != Ok(true) {
            self.host.go_on_without(number);
        }
        if is_restarting() {
            return false;
        }
        if !poison.has_only_hung() {
            self.host.report_idle(&self.data_dir, "a write or sync has failed".to_owned());
            self.host.go_on_without(number);
            return false;
        }
        match self.host.reopen(&self.data_dir).await {
            Ok(()) => tracing::info!(disk = %self.data_dir.display(), "a disk is in use again"),
            Err(error) => {
                let why = format!("{error:#}");
                self.number = Some(number);
                if !cures(&why) {
                    self.go_on_without_it();
                }
                self.host.report_idle(&self.data_dir, why);
            }
        }
        true
    }

    async fn look_after(&mut self, node: Arc<LocalNode>) -> bool {
        let poison = node.cluster.engine().disk().poison().clone();
        if !poison.is_curable() {
            return poison.has_only_hung();
        }
        if poison.cause().is_none() {
            self.keep_files(&node).await;
            let _ = timeout(LOOK_INTERVAL, poison.wait()).await;
        }
        let Some(why) = self.reason_to_close(&node).await else {
            if poison.cause().is_some() {
                sleep(LOOK_INTERVAL).await;
            }
            return true;
        };
        let (number, parts) = (node.number(), self.host.parts());
        self.number = Some(number);
        self.host.roster().remove(&node);
        self.host.report_idle(&self.data_dir, why);
        parts.nodes.close(number);
        node.stop(&parts.nodes).await;
        drop(node);
        let is_released = !poison.hangs() && database::is_released(&self.data_dir).await;
        if !poison.is_curable() {
            self.host.report_idle(&self.data_dir, "a write or sync has failed".to_owned());
            self.go_on_without_it();
        } else if !is_released {
            tracing::warn!(node = number.0, "the process starts again, because a disk could not be closed");
            parts.system.want_restart();
        }
        poison.is_curable() && is_released
    }

    async fn reason_to_close(&mut self, node: &LocalNode) -> Option<String> {
        let poison = node.cluster.engine().disk().poison();
        if !poison.is_curable() {
            return None;
        }
        let stopped = || node.cluster.failures_of_groups().into_iter().find(|failure| names_shortage(failure));
        let cause = poison.cause().map(ToString::to_string).or_else(stopped);
        if let Some(shortage) = cause.filter(|cause| names_shortage(cause)) {
            return Some(format!("it is being opened again: {shortage}"));
        }
        let damage = poison.damage()?;
        if self.replacements >= REPLACEMENTS_MAX {
            node.set_unreplaced(format!("that was done {REPLACEMENTS_MAX} times already: replace the disk"));
            return None;
        }
        if Instant::now() < self.next_attempt {
            return None;
        }
        let others: Vec<NodeId> = node.cluster.others().into_iter().map(|(other, _)| other).collect();
        let _turn = self.host.parts().healing.clone().lock_owned().await;
        let Err(obstacle) = database::ask(&self.data_dir, &node.peers, node.number(), &others).await else {
            node.cluster.hand_over(HAND_OVER_MAX).await;
            // From now on, other damaged disks of this process miss its answer, and stay.
            self.host.parts().nodes.close(node.number());
            return Some(format!("it gets a new database: {damage}"));
        };
        self.back_off(PAUSE_MAX);
        node.set_unreplaced(format!("{obstacle:#}"));
        // A replica that is behind needs a snapshot, which this node may be unable to read.
        if matches!(obstacle.downcast_ref(), Some(Obstacle::Behind(..))) {
            node.cluster.hand_over(HAND_OVER_MAX).await;
        }
        None
    }

    /// Makes one attempt, if the disk is out of use for a reason that can be cured.
    async fn bring_back(&mut self) -> bool {
        let why = self.host.roster().why_idle(&self.data_dir).filter(|_| Instant::now() >= self.next_attempt);
        let Some((ailment, why)) = why.and_then(|why| Some((Ailment::named_in(&why)?, why))) else {
            sleep(PAUSE_MIN).await;
            return true;
        };
        // Directories that are being added have their own retries.
        if why.starts_with("it could not be added") {
            sleep(PAUSE_MAX).await;
            return true;
        }
        if !database::is_released(&self.data_dir).await {
            return true;
        }
        let mut obstacle = None;
        if ailment == Ailment::Damage && self.replacements < REPLACEMENTS_MAX {
            let parts = self.host.parts();
            match database::replace(parts.engine_options(&self.data_dir), &parts.nodes).await {
                Ok(()) => {
                    parts.system.damage_log().replaced(&self.data_dir.join("rocks"));
                    (self.replacements, self.pause) = (self.replacements + 1, PAUSE_MIN);
                }
                Err(error) => obstacle = Some(format!("; it cannot be replaced yet: {error:#}")),
            }
        }
        self.back_off(if ailment == Ailment::Shortage { SHORTAGE_PAUSE_MAX } else { PAUSE_MAX });
        // Even with the damaged database, if that opens: most of it can be read, and its votes count.
        match self.host.reopen(&self.data_dir).await {
            Ok(()) => tracing::info!(disk = %self.data_dir.display(), "a disk is in use again"),
            Err(error) => {
                let why = format!("{error:#}{}", obstacle.unwrap_or_default());
                let is_shortage = names_shortage(&why);
                if self.host.roster().why_idle(&self.data_dir).as_ref() != Some(&why) {
                    self.host.report_idle(&self.data_dir, why);
                }
                if !is_shortage {
                    self.go_on_without_it();
                }
            }
        }
        true
    }

    /// Only for a disk that was in use: one that was not may have gone on alone.
    fn go_on_without_it(&mut self) {
        if let Some(number) = self.number.take() {
            self.host.go_on_without(number);
        }
    }

    /// Partly at random, so that the damaged disks of two machines do not keep closing at the same moment.
    fn back_off(&mut self, pause_max: Duration) {
        self.pause = self.pause.min(pause_max);
        self.next_attempt = Instant::now() + self.pause.mul_f64(rand::random_range(0.5..1.0));
        self.pause *= 2;
    }

    async fn keep_files(&mut self, node: &Arc<LocalNode>) {
        let (has_all_groups, is_only_voter) = (node.has_all_groups(), node.cluster.is_only_voter());
        // Groups that are not open yet may need the mark.
        if self.is_only_voter != Some(is_only_voter) && (is_only_voter || has_all_groups) {
            let data_dir = self.data_dir.clone();
            let marked = spawn_blocking(move || database::mark_only_voter(&data_dir, is_only_voter)).await;
            self.is_only_voter = marked.is_ok_and(|marked| marked.is_ok()).then_some(is_only_voter);
        }
        if !node.has_place() {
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
