//! The job that examines requests to continue alone, and lets a fenced machine return. It runs as soon as the groups
//! are open, because the start of a machine without a majority never ends.
//!
//! Invariant: a change of the fence takes effect, and is reported to the other machine, only once it is on the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_cluster::id::{HostId, NodeId};
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::peer::FenceState;
use onggi_cluster::recovery::{self, FenceInputs, FenceStep, Survival};
use onggi_tasks::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::request::{Stage, SurvivorAnswer, SurvivorRequest};
use super::{TWO_HISTORIES, disk_count, plan, save_fence};
use crate::disks::host::Host;
use crate::disks::local_node::LocalNode;
use crate::recovery::takeover;

const INTERVAL: Duration = Duration::from_secs(1);
/// A group that the takeover has missed waits for this many rounds, so that all of its disks have opened it.
const MISSED_ROUNDS: u32 = 5;

pub async fn run(host: Host, stop: CancellationToken) {
    stop.run_until_cancelled(Watcher { host, saved: BTreeMap::new(), missed_rounds: 0 }.run()).await;
    stop.cancelled().await;
}

struct Watcher {
    host: Host,
    /// The sequence number of the state that this job has last written to each disk.
    saved: BTreeMap<NodeId, u64>,
    /// For how many rounds a group that the takeover has missed has been waiting.
    missed_rounds: u32,
}

impl Watcher {
    /// Runs until the process has to restart.
    async fn run(mut self) {
        let mut last_error = None;
        while !self.host.parts().system.survivor().accepted.is_cancelled() {
            let mut nodes = self.host.roster().in_use();
            nodes.retain(|node| node.failure().is_none());
            let followed = self.follow_fence(&nodes).await;
            let examined = self.examine_requests(&nodes).await;
            let completed = self.complete_takeover(&nodes).await;
            let error = followed.and(examined).and(completed).err().map(|error| format!("{error:#}"));
            if error.is_some() && error != last_error {
                tracing::warn!(error, "cannot check whether this machine is to continue alone; trying again");
            }
            last_error = error;
            sleep(INTERVAL).await;
        }
    }

    async fn examine_requests(&self, nodes: &[Arc<LocalNode>]) -> Result<()> {
        let data_dirs: Vec<PathBuf> = nodes.iter().map(|node| node.data_dir.clone()).collect();
        let requests = spawn_blocking(move || read_requests(data_dirs)).await??;
        if requests.is_empty() {
            return Ok(());
        }
        let checked = self.check(nodes).await;
        let mut is_accepted = false;
        // Blocking writes are acceptable, because the files are small and requests are rare.
        for (data_dir, mut request) in requests {
            let answer = match &checked {
                Ok((survival, fenced)) if request.stage != Stage::Question && !survival.plan.takeovers.is_empty() => {
                    request.stage = Stage::Accepted(fenced.clone());
                    request.save(&data_dir)?;
                    is_accepted = true;
                    continue;
                }
                Ok((survival, _)) => {
                    SurvivorAnswer::Continues { unreadable_volumes: survival.plan.unreadable_volumes.len() }
                }
                Err(refusal) => {
                    let reason = format!("{refusal:#}");
                    tracing::warn!(why = reason, "a request to continue without the other machine is refused");
                    SurvivorAnswer::Refused { reason }
                }
            };
            SurvivorRequest::remove(&data_dir)?;
            request.answer(&data_dir, answer)?;
        }
        if is_accepted {
            self.restart();
        }
        Ok(())
    }

    /// Restarts the process if a group that did not exist at the takeover waits for the fenced disks. A split that was
    /// applied only after the takeover creates such a group. Every start with a fence takes over what is left.
    async fn complete_takeover(&mut self, nodes: &[Arc<LocalNode>]) -> Result<()> {
        let has_missed = self.host.parts().system.survivor().fence.state().own.is_some_and(|own| {
            let mut waiting = nodes.iter().flat_map(|node| node.cluster.groups_without_quorum());
            waiting.any(|group| recovery::was_missed(&own, group.group, &group.unreachable_voters))
        });
        self.missed_rounds = if has_missed { self.missed_rounds + 1 } else { 0 };
        if self.missed_rounds < MISSED_ROUNDS {
            return Ok(());
        }
        self.missed_rounds = 0;
        let (survival, _) = self.check(nodes).await?;
        if !survival.plan.takeovers.is_empty() {
            self.restart();
        }
        Ok(())
    }

    fn restart(&self) {
        tracing::warn!("the process starts again, to continue without the other machine");
        let system = &self.host.parts().system;
        system.request_restart();
        system.survivor().accepted.cancel();
    }

    /// Returns the takeovers and the disks to fence, or why this machine must not continue alone. The next start checks
    /// the logs again, because they may still change.
    async fn check(&self, nodes: &[Arc<LocalNode>]) -> Result<(Survival, BTreeSet<u64>)> {
        let fence = &self.host.parts().system.survivor().fence;
        let state = fence.state();
        let node = best_informed(nodes).context("no disk of this machine is in use")?;
        let placement = node.cluster.placement();
        recovery::check_two_machines(&placement)?;
        let host = node.host();
        let is_local = |other: &NodeId| {
            nodes.iter().any(|node| node.number() == *other)
                || placement.nodes.get(other).is_some_and(|record| Some(record.host) == host)
        };
        let mut others: BTreeSet<NodeId> = members(&node).into_keys().collect();
        others.extend(node.cluster.peer_addresses().into_iter().map(|(other, _)| other));
        others.retain(|other| !is_local(other));
        let retired = recovery::retired_disks(&placement);
        others.retain(|other| !retired.contains(other) || fence.refuses(*other));
        let unfenced: Vec<NodeId> = others.iter().copied().filter(|other| !fence.refuses(*other)).collect();
        let answers = fence.ask(&node.peers, &unfenced).await;
        ensure!(
            answers.is_empty(),
            "another machine of the cluster answers. If a failed disk there keeps groups from their majority, stop \
             that machine first"
        );
        let reports = takeover::running_reports(nodes).await?;
        let fenced: BTreeSet<u64> = others.iter().map(|other| other.0).collect();
        let survival =
            plan(&reports, &fenced, &state, disk_count(self.host.directories(), &self.host.removed_disks()))?;
        ensure!(
            !survival.plan.takeovers.is_empty() || state.own.is_some(),
            "no group needs the other machine for its majority, so this machine works without this command"
        );
        Ok((survival, fenced))
    }

    async fn follow_fence(&mut self, nodes: &[Arc<LocalNode>]) -> Result<()> {
        let system = self.host.parts().system.clone();
        let survivor = system.survivor();
        let Some(first) = nodes.first() else { return Ok(()) };
        let others = survivor.fence.exchange(&first.peers).await;
        let state = survivor.fence.state();
        let mut inputs = FenceInputs { others, ..FenceInputs::default() };
        if let Some(own) = &state.own {
            let ready: Vec<Arc<LocalNode>> = nodes.iter().filter(|node| node.has_all_groups()).cloned().collect();
            let following = ready.iter().filter(|node| recovery::follows_takeover(own, &node.cluster.status().groups));
            inputs.following = following.map(|node| node.number()).collect();
            inputs.members = best_informed(&ready).map(|node| members(&node));
        }
        let step = recovery::next_fence_step(&state, &inputs);
        let has_two_histories = step == FenceStep::TwoHistories;
        if !survivor.has_two_histories.swap(has_two_histories, Ordering::Relaxed) && has_two_histories {
            tracing::error!("{TWO_HISTORIES}");
        }
        let (next, news) = match step {
            // New disks, and disks that were away, get the state too.
            FenceStep::Nothing | FenceStep::TwoHistories => return self.save(nodes, &state).await,
            FenceStep::Advance(next) => (next, None),
            FenceStep::Acknowledge(next) => {
                (next, Some("the other machine has continued alone; this machine will catch up with it"))
            }
            FenceStep::Lift(next) => (next, Some("the fence is lifted: the other machine has returned or was removed")),
        };
        ensure!(
            2 * nodes.len() >= disk_count(self.host.directories(), &self.host.removed_disks()),
            "one machine has continued alone, and the other can return only if at least half of the disks of each work"
        );
        self.save(nodes, &next).await?;
        survivor.fence.adopt(next);
        if let Some(news) = news {
            tracing::warn!("{news}");
        }
        Ok(())
    }

    /// Writes `state` to the disks that do not have it yet.
    async fn save(&mut self, nodes: &[Arc<LocalNode>], state: &FenceState) -> Result<()> {
        for node in nodes {
            if self.saved.get(&node.number()).copied().unwrap_or(0) == state.sequence {
                continue;
            }
            let data_dir = node.data_dir.clone();
            let stored = state.clone();
            if let Err(error) = spawn_blocking(move || save_fence(&data_dir, &stored)).await? {
                // The next attempt may have another state with the same number.
                self.saved.clear();
                return Err(error);
            }
            self.saved.insert(node.number(), state.sequence);
        }
        Ok(())
    }
}

fn read_requests(data_dirs: Vec<PathBuf>) -> Result<Vec<(PathBuf, SurvivorRequest)>> {
    let mut requests = Vec::new();
    let mut last_error = None;
    for data_dir in data_dirs {
        match SurvivorRequest::read(&data_dir) {
            Ok(request) => requests.extend(request.map(|request| (data_dir, request))),
            Err(error) => last_error = Some(error),
        }
    }
    match last_error {
        Some(error) if requests.is_empty() => Err(error),
        _ => Ok(requests),
    }
}

/// Returns the node that has applied the most of the system group's log.
fn best_informed(nodes: &[Arc<LocalNode>]) -> Option<Arc<LocalNode>> {
    let applied = |node: &LocalNode| {
        let groups = node.cluster.status().groups;
        groups.iter().find(|status| status.group.0 == 0).and_then(|status| status.applied_index)
    };
    nodes.iter().max_by_key(|node| applied(node)).cloned()
}

/// Returns the machine of each disk that was not removed.
fn members(node: &LocalNode) -> BTreeMap<NodeId, HostId> {
    let placement = node.cluster.placement();
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    members.map(|record| (record.node, record.host)).collect()
}
