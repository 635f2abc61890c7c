//! The disks of this process, each of which runs as a node of its own.
//!
//! This module decides which disks start and in which order, adds new disks, marks failed ones, and writes the files
//! that every disk has. `directories` classifies the directories, `local_node` starts a single node, and
//! `takeovers` lets half of the disks continue alone.
//!
//! Invariants: a disk that fails does not stop the others. The process has at least one node, or does not start.

mod split_brain;
mod takeovers;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use onggi_admin::root_credentials;
use onggi_cluster::ThisHost;
use onggi_cluster::id::{HostId, NodeId};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::membership::{NodeState, NodeUpdate};
use onggi_cluster::peer::LocalNodes;
use onggi_cluster::recovery::DiskReport;
use onggi_config::Config;
use onggi_drive::router::DriveOptions;
use onggi_gateway::tls::AuthorityFiles;
use onggi_observability::metrics::Metrics;
use onggi_s3_remote::Traffic;
use onggi_storage_engine::EngineOptions;
use onggi_tasks::{Task, spawn, spawn_blocking};
use onggi_types::error::DiskFault;
use parking_lot::RwLock;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::disks::local_node::{LocalNode, OpenDisk, StartingNode};
use crate::disks::roster::Roster;
use crate::disks::roster::idle::{self, IdleReason};
use crate::disks::{closing, master_key};
use crate::recovery::takeover;
use crate::recovery::takeover::{Loss, Outdated};
use crate::resources::descriptors::Budget;
use crate::startup::directories::{Directories, HostFile, KnownDisk};
use crate::startup::late_disks::{self, LateDisk};
use crate::startup::options::{BoundAddresses, SharedMemory};
use crate::startup::sftp::SftpEndpoint;
use crate::startup::{join, member, options};
use crate::status::system::HostSystem;

/// How often the host file is compared with the disks in use. A failed disk is noticed at once, regardless of this
/// interval.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// Replaces `WATCH_INTERVAL` if there is only one disk. That disk is never marked failed, so only the host file may
/// change.
const WATCH_ALONE_INTERVAL: Duration = Duration::from_secs(1);

/// How long startup waits for the other nodes of this process once one of them is ready to serve requests.
const OTHERS_WAIT_MAX: Duration = Duration::from_secs(30);

/// Pause between attempts to add a disk.
const ADD_RETRY: Duration = Duration::from_secs(2);

/// How often to check whether the node of a disk that was declared lost can be removed from the cluster.
const REMOVE_INTERVAL: Duration = Duration::from_secs(5);

/// Space that is reserved for the log, in case another program fills the disk. A delete request takes a few hundred
/// bytes.
const JOURNAL_BYTES: u64 = 16 << 20;

/// Components that all nodes of the process use.
pub struct HostParts {
    pub config: Config,
    pub bound: BoundAddresses,
    pub nodes: LocalNodes,
    pub this_host: ThisHost,
    pub memory: SharedMemory,
    pub descriptors: Budget,
    pub drive: DriveOptions,
    pub sftp: Option<SftpEndpoint>,
    pub system: Arc<HostSystem>,
    pub metrics: Arc<Metrics>,
    pub remote_traffic: Traffic,
    pub roster: Roster,
    /// The local certificate authority, or `None` if the operator has configured a certificate.
    pub authority: Option<AuthorityFiles>,
    /// The master keys, which are set when the first disk is open.
    pub master_keys: OnceLock<MasterKeys>,
    /// Held while deciding whether to close a damaged disk, so that two damaged disks do not each rely on the other.
    pub heal_lock: Arc<tokio::sync::Mutex<()>>,
}

impl HostParts {
    pub fn engine_options(&self, data_dir: &Path) -> EngineOptions {
        let mut options = options::engine(&self.config, data_dir, &self.memory);
        options.rocks.journal_bytes = JOURNAL_BYTES;
        options.rocks.open_files_max = self.descriptors.tables;
        options.chunk_store.open_files_max = self.descriptors.extents;
        options
    }

    pub fn master_key(&self) -> Result<&MasterKeys> {
        self.master_keys.get().context("the master key is not read before the first disk is open")
    }
}

/// The handle to all disks of this process. It is cheap to clone.
#[derive(Clone)]
pub struct Host {
    parts: Arc<HostParts>,
    directories: Arc<Directories>,
    loss: Arc<RwLock<Loss>>,
    outdated: Arc<RwLock<Outdated>>,
}

impl Host {
    /// Opens the directories of members. If there are none, opens the first new one, which creates a cluster or has
    /// just joined one. Disks that take too long are added to `late`.
    pub async fn open(
        parts: HostParts,
        directories: Directories,
        late: &mut Vec<LateDisk>,
    ) -> Result<(Self, Vec<StartingNode>)> {
        let (loss, outdated) = Default::default();
        let host = Self { parts: Arc::new(parts), directories: Arc::new(directories), loss, outdated };
        for (data_dir, message) in &host.directories.failed {
            host.leave_out(data_dir, message.clone());
        }
        let directories = host.directories.clone();
        let first: Vec<PathBuf> = if directories.members.is_empty() {
            directories.new.iter().take(1).cloned().collect()
        } else {
            directories.members.clone()
        };
        let mut failures = Vec::new();
        let mut opened = Vec::new();
        for (data_dir, disk) in late_disks::open(&host.parts, &directories, &first, late).await? {
            match disk {
                Ok(disk) => opened.push(disk),
                Err(error) => failures.push((data_dir, error)),
            }
        }
        if opened.is_empty()
            && let Some((_, error)) = failures.pop()
        {
            return Err(error);
        }
        let mut responsive_dirs = directories.members.clone();
        for disk in late.iter() {
            responsive_dirs.retain(|data_dir| *data_dir != disk.data_dir);
            if failures.iter().all(|(data_dir, _)| *data_dir != disk.data_dir) {
                host.report_idle(&disk.data_dir, IdleReason::new(late_disks::IDLE_REASON));
            }
        }
        let key = master_key::load(&responsive_dirs, &opened)?;
        let _first = host.parts.master_keys.set(key);
        let is_majority = 2 * opened.len() > directories.disks.len();
        let reason = |(data_dir, error): (PathBuf, anyhow::Error)| match idle::fault_of(&error) {
            // Without a majority, the other disks take over rather than wait for free space, so this disk must stay
            // closed.
            Some(DiskFault::NoSpace) if !is_majority => (data_dir, IdleReason::new(format!("{error:#}"))),
            _ => (data_dir, IdleReason::from(&error)),
        };
        let failures: Vec<(PathBuf, IdleReason)> = failures.into_iter().map(reason).collect();
        let loss = host.take_over(&opened, &failures, !late.is_empty()).await?;
        for disk in
            opened.extract_if(.., |disk| takeover::node_of(disk).is_some_and(|node| loss.held_closed.contains(&node)))
        {
            let message =
                "it failed, and the other disks are taking over: restart when that is done (`peer/lost.json`)";
            host.leave_out(&disk.data_dir, IdleReason::new(message));
        }
        let survivor = host.parts.system.survivor();
        survivor.load_fences(&responsive_dirs, &opened)?;
        survivor.take_over(&opened, &directories).await?;
        let open = |disk: OpenDisk| {
            let parts = host.parts.clone();
            let data_dir = disk.data_dir.clone();
            async move { (data_dir, LocalNode::open(&parts, disk).await) }
        };
        let mut starting = Vec::new();
        let mut last_error = None;
        for (data_dir, node) in join_all(opened.into_iter().map(open)).await {
            match node {
                Ok(node) => starting.push(node),
                Err(error) => {
                    host.leave_out(&data_dir, IdleReason::from(&error));
                    last_error = Some(error);
                }
            }
        }
        for (data_dir, idle) in failures {
            host.leave_out(&data_dir, idle);
        }
        match last_error {
            Some(error) if starting.is_empty() => Err(error),
            _ => {
                starting.iter().for_each(|starting| host.parts.roster.add(starting.node.clone()));
                *host.loss.write() = loss;
                Ok((host, starting))
            }
        }
    }

    /// Records the reports of the disks, so that a disk that missed a takeover begins none before it has caught up.
    pub fn compare_logs(&self, reports: Vec<DiskReport>) {
        self.outdated.write().add(reports);
    }

    /// Waits until one node can serve requests, and the other nodes either can too or have taken too long. The nodes
    /// start concurrently, because each may wait for the others.
    pub async fn wait_until_ready(&self, starting: Vec<StartingNode>) -> Result<()> {
        let mut startups = JoinSet::new();
        for node in starting {
            let host = self.clone();
            startups.spawn(async move { host.make_ready(node).await });
        }
        let mut last_error = None;
        let mut any_ready = false;
        loop {
            let wait_max = if any_ready { OTHERS_WAIT_MAX } else { Duration::MAX };
            match timeout(wait_max, startups.join_next()).await {
                Ok(Some(Ok(Ok(())))) => any_ready = true,
                Ok(Some(Ok(Err(error)))) => last_error = Some(error),
                Ok(Some(Err(panic))) => last_error = Some(panic.into()),
                Ok(None) => break,
                Err(_elapsed) => {
                    startups.detach_all();
                    break;
                }
            }
        }
        match last_error {
            Some(error) if !any_ready => Err(error),
            _ => Ok(()),
        }
    }

    async fn make_ready(&self, starting: StartingNode) -> Result<()> {
        let node = starting.node.clone();
        starting.become_ready(&self.parts.nodes).await.inspect_err(|error| {
            if self.parts.roster.remove(&node) {
                self.report_idle(&node.data_dir, IdleReason::from(error));
            }
        })
    }

    /// Opens a member's disk that is not in use, and starts its node.
    pub async fn reopen(&self, data_dir: &Path) -> Result<()> {
        // Opening an empty directory would create a new cluster.
        ensure!(join::is_member(data_dir)?, "it is empty: is the disk mounted?");
        let disk = OpenDisk::open(&self.parts, data_dir).await?;
        self.start_node(disk).await
    }

    /// Starts the node of a member's disk. The node becomes ready in the background, as it does at startup.
    pub async fn start_node(&self, disk: OpenDisk) -> Result<()> {
        let host = self.clone();
        self.parts.system.survivor().load_fence(&disk.data_dir)?;
        let starting = LocalNode::open(&self.parts, disk).await?;
        self.parts.this_host.note_recovered(starting.node.number());
        self.parts.roster.add(starting.node.clone());
        spawn(async move { host.make_ready(starting).await });
        Ok(())
    }

    pub fn parts(&self) -> &HostParts {
        &self.parts
    }

    pub fn roster(&self) -> &Roster {
        &self.parts.roster
    }

    /// Returns the directories in use, in the order given.
    pub fn data_dirs(&self) -> Result<Vec<PathBuf>> {
        let in_use = self.parts.roster.in_use();
        let given = self.parts.config.data_dirs().into_iter();
        let mut data_dirs = given.map(std::path::absolute).collect::<std::io::Result<Vec<_>>>()?;
        data_dirs.retain(|data_dir| in_use.iter().any(|node| node.data_dir == *data_dir));
        ensure!(!data_dirs.is_empty(), "no disk is in use");
        Ok(data_dirs)
    }

    /// Returns whether only one of several disks is still in use.
    pub fn has_one_disk_left(&self) -> bool {
        self.parts.roster.in_use().len() == 1 && self.directories.disks.len() > 1
    }

    pub fn directories(&self) -> &Directories {
        &self.directories
    }

    pub fn primary_data_dir(&self) -> Result<PathBuf> {
        Ok(self.data_dirs()?.swap_remove(0))
    }

    /// Returns whether a new directory is not in use yet.
    pub fn is_adding_disks(&self) -> bool {
        self.directories.new.iter().any(|data_dir| self.parts.roster.find(data_dir).is_none())
    }

    /// Adds new directories to this host one after the other, each as soon as the cluster answers.
    pub async fn add_disks(self, stop: CancellationToken) {
        let already_opened = usize::from(self.directories.members.is_empty());
        for data_dir in self.directories.new.iter().skip(already_opened).chain(self.in_place_of_removed()) {
            self.report_idle(data_dir, IdleReason::new("it is being added to the cluster"));
            while let Some(added) = stop.run_until_cancelled(self.add_disk(data_dir)).await {
                let Err(error) = added else { break };
                self.report_idle(
                    data_dir,
                    IdleReason::new(format!("it could not be added to the cluster yet: {error:#}")),
                );
                if stop.run_until_cancelled(sleep(ADD_RETRY)).await.is_none() {
                    return;
                }
            }
        }
    }

    /// Returns the empty directories whose node was removed while this process was not running, so that the host file
    /// still lists it. Call it only at startup: after a later removal, the new disk is not mounted yet.
    fn in_place_of_removed(&self) -> Vec<&PathBuf> {
        let Some(serving) = self.parts.roster.serving() else { return Vec::new() };
        let removed = self.directories.emptied.iter().filter(|(_, node)| is_removed(&serving, *node));
        removed.map(|(data_dir, _)| data_dir).collect()
    }

    /// Removes the nodes of disks that the operator has declared lost, each when nothing needs it any more.
    pub async fn remove_declared_lost(self, stop: CancellationToken) {
        let mut remaining = self.directories.declared_lost.clone();
        while !remaining.is_empty() && stop.run_until_cancelled(sleep(REMOVE_INTERVAL)).await.is_some() {
            for node in remaining.clone() {
                match stop.run_until_cancelled(self.remove(node)).await {
                    Some(Ok(true)) => drop(remaining.remove(&node)),
                    Some(Ok(false)) => {}
                    Some(Err(error)) => {
                        tracing::debug!(node = node.0, error = format!("{error:#}"), "a disk cannot leave yet");
                    }
                    None => return,
                }
            }
        }
    }

    /// Takes the next step of a removal. Returns whether the node has left.
    async fn remove(&self, node: NodeId) -> Result<bool> {
        let serving = self.parts.roster.serving().context("no disk of this machine is in use")?;
        let placement = serving.cluster.placement();
        let Some(record) = placement.nodes.get(&node) else { return Ok(false) };
        let is_needed = placement.groups.values().any(|group| group.nodes().contains(&node))
            || placement.volumes.values().any(|volume| volume.nodes().any(|other| other == node));
        let state = match record.state {
            NodeState::Removed => return Ok(true),
            // The node is up, so its disk is in another machine.
            _ if serving.cluster.is_up(node) => return Ok(false),
            NodeState::Active => NodeState::Draining,
            NodeState::Draining if is_needed => return Ok(false),
            NodeState::Draining => NodeState::Removed,
        };
        serving.services.cluster.update_node(node, NodeUpdate { state: Some(state), ..NodeUpdate::default() }).await?;
        tracing::info!(node = node.0, ?state, "this disk was replaced");
        Ok(state == NodeState::Removed)
    }

    async fn add_disk(&self, data_dir: &Path) -> Result<()> {
        if !join::is_member(data_dir)? {
            let sibling = self.parts.roster.serving().context("no disk of this machine is in use")?;
            let membership = sibling.cluster.membership().context("the disk is not a member of a cluster")?;
            let config = &self.parts.config;
            let bound = self.parts.bound;
            if let Some(file) = self.host_file() {
                // The next start must know that the disk belongs to this host, even if the process ends before every
                // host file lists it.
                file.save(data_dir)?;
            }
            let node =
                member::add_disk(config, data_dir, bound, &sibling.identity, membership, &self.parts.this_host).await?;
            self.parts.nodes.announce(node);
        }
        let disk = OpenDisk::open(&self.parts, data_dir).await?;
        let starting = LocalNode::open(&self.parts, disk).await?;
        let node = starting.node.clone();
        starting.become_ready(&self.parts.nodes).await?;
        self.parts.roster.add(node);
        Ok(())
    }

    /// Until `stop`, marks disks as failed and closes removed ones as long as another disk works, and keeps the host's
    /// files on all disks.
    pub async fn watch(self, stop: CancellationToken) {
        let mut saved_file = None;
        let mut writing: Option<Task<()>> = None;
        loop {
            self.close_removed_disks();
            let in_use = self.parts.roster.in_use();
            let working: Vec<&LocalNode> =
                in_use.iter().map(Arc::as_ref).filter(|node| node.failure().is_none()).collect();
            self.mark_failed_disks();
            let file = self.host_file();
            // Written in a separate task, because access to a lost disk may block.
            if file != saved_file && writing.as_ref().is_none_or(Task::is_finished) {
                let data_dirs = self.data_dirs_in_use();
                let authority = self.parts.authority.clone();
                saved_file = file.clone();
                writing = Some(spawn_blocking(move || save_on_all_disks(file, authority, &data_dirs)));
            }
            let pause = if in_use.len() == 1 { WATCH_ALONE_INTERVAL } else { WATCH_INTERVAL };
            // Until a disk is marked failed, uploads are sent to it, and clients use up their retries.
            if stop.run_until_cancelled(timeout(pause, first_failure(&working))).await.is_none() {
                return;
            }
        }
    }

    /// Returns the disks of this machine that were removed from the cluster. All disks are asked, because a removed one may
    /// never get the record of its removal.
    pub fn removed_disks(&self) -> BTreeSet<NodeId> {
        let running = self.parts.roster.all();
        let known = self.directories.disks.iter().map(|disk| NodeId(disk.node));
        let mut removed: BTreeSet<NodeId> = known.chain(running.iter().map(|node| node.number())).collect();
        removed.extend(&self.directories.declared_lost);
        let placements: Vec<_> = running.iter().map(|node| node.cluster.placement()).collect();
        removed.retain(|node| {
            let mut records = placements.iter().filter_map(|placement| placement.nodes.get(node));
            records.any(|record| record.state == NodeState::Removed)
        });
        removed
    }

    /// Other machines refuse the calls of a removed disk, so it must neither handle requests nor gossip for this machine. A
    /// disk that is still starting stops by itself.
    fn close_removed_disks(&self) {
        let numbers = self.removed_disks();
        let ready = self.parts.roster.in_use().into_iter().filter(|node| node.is_ready());
        let (removed, members): (Vec<_>, Vec<_>) = ready.partition(|node| numbers.contains(&node.number()));
        if removed.is_empty() || members.iter().all(|node| node.failure().is_some()) {
            return;
        }
        for node in removed {
            let file = self.host_file();
            if !self.parts.roster.remove(&node) {
                continue;
            }
            let disk = node.data_dir.display().to_string();
            tracing::info!(node = node.number().0, disk, "a disk was removed from the cluster, and is closed");
            // With its old host file, a start would count the disk as a member again.
            let data_dir = node.data_dir.clone();
            spawn_blocking(move || save_on_all_disks(file, None, &[data_dir]));
            let nodes = self.parts.nodes.clone();
            nodes.close(node.number());
            spawn(async move { node.stop(&nodes).await });
        }
    }

    fn mark_failed_disks(&self) {
        let in_use = self.parts.roster.in_use();
        let any_works = in_use.iter().any(|node| node.failure().is_none());
        if !any_works {
            return;
        }
        for node in in_use {
            let Some(why) = node.failure() else { continue };
            if node.is_recovering() {
                continue;
            }
            let number = node.number().0;
            let disk = node.data_dir.display().to_string();
            tracing::error!(node = number, disk, why, "a disk failed and is no longer used");
            node.mark_failed(&self.parts.nodes, why);
            let nodes = self.parts.nodes.clone();
            let lost = node.number();
            // After a hang, the process must not restart yet: the kernel does not let it while one of its threads waits
            // for a disk, and meanwhile it would answer nothing. So `healer` decides once the pending calls have ended.
            if !node.has_only_hung() {
                self.take_over_from(lost);
            }
            spawn(async move { node.stop(&nodes).await });
        }
    }

    pub async fn stop(&self) {
        closing::stop_all(&self.parts.roster, &self.parts.nodes).await;
    }

    /// Returns the host file, which is the same on every disk. It includes disks that could not be opened, but not
    /// those whose node was removed.
    fn host_file(&self) -> Option<HostFile> {
        let nodes = self.parts.roster.all();
        let first = nodes.iter().find(|node| node.is_in_use())?;
        let running = nodes.iter().map(|node| KnownDisk::new(node.number(), node.identity.disk, &node.data_dir));
        let mut disks: Vec<KnownDisk> = running.collect();
        for known in &self.directories.disks {
            if !disks.iter().any(|disk| disk.node == known.node || disk.path == known.path) {
                disks.push(known.clone());
            }
        }
        let removed = self.removed_disks();
        disks.retain(|disk| !removed.contains(&NodeId(disk.node)));
        let declared_lost = self.directories.declared_lost.difference(&removed).copied();
        let recorded = nodes.iter().find_map(|node| node.host());
        let host = self.directories.host.or(recorded).unwrap_or(HostId::from_first_node(first.number()));
        Some(HostFile::new(host, disks, declared_lost))
    }

    fn data_dirs_in_use(&self) -> Vec<PathBuf> {
        self.parts.roster.in_use().iter().map(|node| node.data_dir.clone()).collect()
    }

    /// Reports a disk that cannot be opened. Unless `healer` can bring it back, it is marked failed until the next
    /// start, so that nothing waits for it.
    pub fn leave_out(&self, data_dir: &Path, idle: IdleReason) {
        if !idle.is_recoverable() {
            let known = self.directories.disks.iter().filter(|disk| Path::new(&disk.path) == data_dir);
            known.for_each(|disk| self.parts.this_host.note_failed(NodeId(disk.node)));
        }
        self.report_idle(data_dir, idle);
    }

    pub fn report_idle(&self, data_dir: &Path, idle: IdleReason) {
        tracing::warn!(disk = %data_dir.display(), why = idle.message, "a disk is not in use");
        self.parts.roster.set_idle(data_dir, idle);
    }
}

async fn first_failure(nodes: &[&LocalNode]) {
    let mut failures: FuturesUnordered<_> = nodes.iter().map(|node| node.wait_for_failure()).collect();
    if failures.next().await.is_none() {
        std::future::pending::<()>().await;
    }
}

fn is_removed(observer: &LocalNode, node: NodeId) -> bool {
    observer.cluster.placement().nodes.get(&node).is_some_and(|record| record.state == NodeState::Removed)
}

/// Stores the host's files on each disk, so that any disk may be lost.
fn save_on_all_disks(file: Option<HostFile>, authority: Option<AuthorityFiles>, data_dirs: &[PathBuf]) {
    let Some(file) = file else { return };
    for data_dir in data_dirs {
        let outcome = [
            ("the local certificate authority", authority.as_ref().map_or(Ok(()), |files| files.ensure_on(data_dir))),
            ("the root credentials", root_credentials::copy_if_missing(data_dirs, data_dir)),
            ("the list of this machine's disks", file.save(data_dir)),
        ];
        for (description, error) in
            outcome.into_iter().filter_map(|(description, outcome)| Some((description, outcome.err()?)))
        {
            tracing::warn!(disk = %data_dir.display(), error = format!("{error:#}"), "cannot save {description}");
        }
    }
}
