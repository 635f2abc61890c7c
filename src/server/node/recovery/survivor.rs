//! Lets one machine of a mirror continue alone at the operator's command (docs/internals/two-machines.md).
//!
//! This module stores the fence in `peer/fence.json`, and takes over at startup. `watcher` accepts requests and lets
//! the other machine return, and `onggi_cluster::recovery` makes the decisions.
//!
//! Invariants: the fence is on every open disk before any group is taken over. A takeover needs more than half of the
//! machine's disks, and every other change of the fence at least half, so a takeover knows every earlier change.

pub mod request;
pub mod watcher;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_cluster::ErrorKind;
use onggi_cluster::id::NodeId;
use onggi_cluster::peer::{FenceState, HostFence};
use onggi_cluster::recovery::{DiskReport, Plan, Survival, after_recovery};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::disks::local_node::{LocalNode, OpenDisk};
use crate::recovery::survivor::request::{Stage, SurvivorAnswer, SurvivorRequest};
use crate::recovery::{spare_copies, takeover};
use crate::startup::directories::Directories;

const FENCE_FILE: &str = "peer/fence.json";

/// How long startup waits for volumes on this machine alone. They are created once the other disks count as away.
const VOLUMES_WAIT_MAX: Duration = Duration::from_secs(15);
const VOLUMES_POLL: Duration = Duration::from_millis(50);

pub const TWO_HISTORIES: &str = "both machines have continued alone, and their writes cannot be merged: send clients \
                                 to only one of them, and follow \"Both machines went on alone\" in \
                                 docs/operate/recover.md";

/// The error of a start that must be repeated in a new process, so that this machine can continue alone.
#[derive(Debug)]
pub struct RestartNeeded;

impl std::fmt::Display for RestartNeeded {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the process has to be started again, to continue without lost disks")
    }
}

impl std::error::Error for RestartNeeded {}

/// The fence of this machine, and the progress of a request to continue alone.
#[derive(Default)]
pub struct Survivor {
    pub fence: HostFence,
    /// Cancelled when a request was accepted. The process must then restart, even if it has not finished its start.
    pub accepted: CancellationToken,
    has_two_histories: AtomicBool,
    /// The requests that this start has carried out. They are answered when the machine serves clients.
    carried_out: Mutex<Vec<(PathBuf, SurvivorRequest)>>,
}

impl Survivor {
    pub fn has_two_histories(&self) -> bool {
        self.has_two_histories.load(Ordering::Relaxed)
    }

    /// Returns the warning for the status while this machine has a fence.
    pub fn warning(&self) -> Option<String> {
        if self.has_two_histories() {
            return Some(TWO_HISTORIES.to_owned());
        }
        let fenced: Vec<String> = self.fence.state().own?.fenced.iter().map(u64::to_string).collect();
        Some(format!(
            "this machine continues alone: start the other machine, which then catches up, or drain and remove its \
             disks ({})",
            fenced.join(", ")
        ))
    }

    /// Reads the fence on a disk. Call it before the disk's node starts.
    pub fn load_fence(&self, data_dir: &Path) -> Result<()> {
        if let Some(stored) = request::read(&data_dir.join(FENCE_FILE))? {
            self.fence.adopt(stored);
        }
        Ok(())
    }

    /// Reads the fence at startup. A disk that could not be opened may know the fence too, but must not stop the start.
    pub fn load_fences(&self, data_dirs: &[PathBuf], opened: &[OpenDisk]) -> Result<()> {
        for data_dir in data_dirs {
            let loaded = self.load_fence(data_dir);
            if opened.iter().any(|disk| disk.data_dir == *data_dir) {
                loaded?;
            }
        }
        Ok(())
    }

    /// Carries out an accepted request, or completes a takeover that a crash has interrupted. Call it after the fences
    /// were loaded, and before the groups are opened.
    pub async fn take_over(&self, disks: &[OpenDisk], directories: &Directories) -> Result<()> {
        let state = self.fence.state();
        let mut fenced: BTreeSet<u64> = state.own.iter().flat_map(|fence| &fence.fenced).copied().collect();
        let mut requests = Vec::new();
        for disk in disks {
            // The watcher reports a request that cannot be read.
            if let Ok(Some(request)) = SurvivorRequest::read(&disk.data_dir)
                && let Stage::Accepted(nodes) = &request.stage
            {
                fenced.extend(nodes);
                requests.push((disk.data_dir.clone(), request.clone()));
            }
        }
        if fenced.is_empty() {
            return Ok(());
        }
        let reports = takeover::reports(disks).await;
        let survival = match plan(&reports, &fenced, &state, disk_count(directories, &BTreeSet::new())) {
            Ok(survival) => survival,
            Err(refusal) => {
                tracing::warn!(why = %refusal, "no group is taken over from the other machine");
                for (data_dir, request) in requests {
                    SurvivorRequest::remove(&data_dir)?;
                    request.answer(&data_dir, SurvivorAnswer::Refused { reason: refusal.to_string() })?;
                }
                return Ok(());
            }
        };
        if !survival.plan.takeovers.is_empty() {
            let raised = survival.raise_fence(&state, rand::random());
            disks.iter().try_for_each(|disk| save_fence(&disk.data_dir, &raised))?;
            self.fence.adopt(raised);
            for disk in disks {
                let Some(node) = takeover::node_of(disk) else { continue };
                survival.apply(node, &disk.engine).await.context("take over from the other machine")?;
            }
            let groups = survival.plan.takeovers.len();
            tracing::warn!(?fenced, groups, "this machine continues alone, and has fenced the other machine");
        }
        for (data_dir, request) in requests {
            SurvivorRequest::remove(&data_dir)?;
            self.carried_out.lock().push((data_dir, request));
        }
        Ok(())
    }

    /// If this start has carried out a request, waits until a volume accepts uploads.
    pub async fn wait_for_volumes(&self, node: &LocalNode) {
        if self.carried_out.lock().is_empty() {
            return;
        }
        let data = node.cluster.data();
        let deadline = Instant::now() + VOLUMES_WAIT_MAX;
        let has_no_volume = || data.check_space().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
        while has_no_volume() && Instant::now() < deadline {
            sleep(VOLUMES_POLL).await;
        }
    }

    /// Answers the requests that this start has carried out. The volumes are counted anew, because the takeover saw only
    /// the records that had been flushed, which may be from before the mirror.
    pub fn answer_requests(&self, node: &LocalNode) {
        let carried_out = std::mem::take(&mut *self.carried_out.lock());
        for (data_dir, request) in carried_out {
            let placement = node.cluster.placement();
            let unreadable = placement.volumes.values().filter(|volume| {
                let reachable = volume.holders.iter().filter(|holder| node.cluster.is_up(**holder)).count();
                reachable < usize::from(volume.data_shards.max(1))
            });
            let answer = SurvivorAnswer::Continues { unreadable_volumes: unreadable.count() };
            if let Err(error) = request.answer(&data_dir, answer) {
                tracing::warn!(error = format!("{error:#}"), "cannot answer `onggi recover survivor`");
            }
        }
    }
}

/// Returns the number of this machine's disks, without those that the operator has declared lost, or has `removed`
/// since the start.
fn disk_count(directories: &Directories, removed: &BTreeSet<NodeId>) -> usize {
    let is_kept = |node: &NodeId| !directories.declared_lost.contains(node) && !removed.contains(node);
    directories.disks.iter().map(|disk| NodeId(disk.node)).filter(is_kept).count()
}

fn plan(reports: &[DiskReport], fenced: &BTreeSet<u64>, state: &FenceState, disk_count: usize) -> Result<Survival> {
    ensure!(
        2 * reports.len() > disk_count,
        "only {} of this machine's {disk_count} disks can be read, and more than half are needed: mount the others, \
         or start once with `--replace-drive` for those that are lost",
        reports.len()
    );
    Ok(Survival::new(reports, fenced, state)?)
}

/// Updates the fence on a disk of a stopped machine, to which `onggi recover apply` has applied `plan`. The sequence
/// number stays, so the same disk has the newest state as before.
pub fn update_fence_after_recovery(data_dir: &Path, plan: &Plan) -> Result<()> {
    let Some(state) = request::read::<FenceState>(&data_dir.join(FENCE_FILE))? else { return Ok(()) };
    save_fence(data_dir, &after_recovery(&state, plan))
}

fn save_fence(data_dir: &Path, state: &FenceState) -> Result<()> {
    let text = serde_json::to_string_pretty(state)? + "\n";
    spare_copies::write(data_dir, FENCE_FILE, &text)
        .with_context(|| format!("write {}", data_dir.join(FENCE_FILE).display()))
}
