//! Group set: all Raft groups of this node. It opens, closes, deletes and finds groups, and runs the tasks that send
//! heartbeats, reopen groups and purge logs. `placement` decides which groups should exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, try_join_all};
use onggi_storage_engine::disk::Health;
use onggi_storage_engine::log_store::LogStore;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_tasks::jobs::{self, Jobs};
use onggi_tasks::{Task, spawn};
use openraft::Config;
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::group::{Group, GroupOptions, GroupStatus, RAFT_CORE_JOB};
use super::group_keys::GroupKeys;
use super::heartbeats::HeartbeatTimer;
use super::network::Network;
use super::options::RaftOptions;
use super::promise::VoteRestriction;
use super::read_ahead::ReadAheadBudget;
use super::snapshot_file::SnapshotFiles;
use super::snapshot_install;
use super::snapshot_receive::SnapshotReceiver;
use crate::blocking;
use crate::data::{BlobChanges, RepairRate};
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{GroupId, NodeId};
use crate::metadata::key::GroupSpace;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::peer::Peers;

/// Pause after a background open or retirement has failed, because each attempt may read gigabytes.
const BACKGROUND_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Configuration and components that all groups of the node share.
#[derive(Clone)]
pub struct GroupSetOptions {
    pub node: NodeId,
    pub cluster_name: String,
    pub raft: RaftOptions,
    pub peers: Peers,
    pub log_store: LogStore,
    pub metadata_store: MetadataStore,
    pub snapshot_files: SnapshotFiles,
    pub blob_changes: BlobChanges,
    pub health: Arc<Health>,
    pub level: FormatLevel,
    /// Limits the rate of data that comes from other nodes for repair, including snapshots.
    pub repair_rate: Arc<RepairRate>,
    pub read_ahead: Arc<ReadAheadBudget>,
}

/// How to open a group whose log is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// This node becomes the first voter.
    Bootstrap,
    /// The group stays empty until its leader adds this node.
    Join,
}

pub struct GroupSet {
    options: GroupSetOptions,
    config: Arc<Config>,
    network: Arc<Network>,
    receiver: Arc<SnapshotReceiver>,
    system: Arc<Group>,
    /// All groups except the system group.
    owner_groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    /// Groups that are being opened or closed, so that no two tasks do this at the same time.
    changing: Mutex<BTreeSet<GroupId>>,
    /// Groups that are opened or retired in the background. Each stays here until that has succeeded.
    background_changes: Mutex<BTreeMap<GroupId, Task<()>>>,
    jobs: Jobs,
}

impl GroupSet {
    /// Opens only the system group, which knows the other groups.
    pub async fn open(options: GroupSetOptions, opening: Opening) -> Result<Arc<Self>> {
        let files = options.snapshot_files.clone();
        blocking::run("remove old snapshots", move || Ok(snapshot_install::remove_abandoned(&files)?)).await?;
        let config = options.raft.to_config(&options.cluster_name)?;
        let network = Arc::new(Network::new(options.peers.clone(), options.raft.append_limit));
        let system = open(&options, &config, &network, GroupKeys::system(), opening).await?;
        let receiver = Arc::new(SnapshotReceiver::new(options.snapshot_files.clone(), options.repair_rate.clone()));
        let owner_groups = RwLock::default();
        let changing = Mutex::default();
        let background_changes = Mutex::default();
        let set = Arc::new(Self {
            options,
            config,
            network,
            receiver,
            system,
            owner_groups,
            changing,
            background_changes,
            jobs: Jobs::default(),
        });
        let timer = HeartbeatTimer {
            groups: Arc::downgrade(&set),
            peers: set.options.peers.clone(),
            heartbeat: set.options.raft.heartbeat,
        };
        // Started at once, because other members of these groups may be waiting for a leader.
        set.jobs.spawn_finite("heartbeats", timer, HeartbeatTimer::run);
        jobs::register(RAFT_CORE_JOB);
        Ok(set)
    }

    /// Opens the groups of owners that this node founds. They open concurrently, so that their elections share syncs of
    /// the log.
    pub async fn bootstrap_all(&self, map: &PartitionMap) -> Result<()> {
        let groups: BTreeSet<GroupId> = map.partitions().iter().map(|partition| partition.group).collect();
        let opened =
            groups.iter().map(|group| self.open_group(GroupKeys::for_owner_group(*group, map), Opening::Bootstrap));
        try_join_all(opened).await.map(|_| ())
    }

    /// Opens a group that this node is or will be a member of. If the group is already open, returns it.
    pub async fn open_member(&self, keys: GroupKeys) -> Result<Arc<Group>> {
        self.open_group(keys, Opening::Join).await
    }

    /// Stops a group, and deletes its log, records and snapshots from this node. Only its vote and promise stay
    /// (`LogStore::forget`). Can be repeated after a crash or an error, and works for a group that is not open.
    pub async fn retire(&self, keys: GroupKeys) -> Result<()> {
        let id = keys.group();
        let _change = self.begin_change(id)?;
        let open = self.owner_groups_mut(|owner_groups| owner_groups.remove(&id));
        // A group that is not open is opened first, which completes an interrupted install.
        let group = match open {
            Some(group) => group,
            None => Arc::new(Group::open(self.group_options(keys)).await?),
        };
        group.stop_after_install().await;
        let promised = VoteRestriction::on_leaving(&self.options.log_store, id).await?;
        self.options.log_store.forget(id.0, promised).await?;
        group.delete_records().await?;
        self.options.snapshot_files.remove_all(id)?;
        tracing::info!(group = id.0, "removed a group from this disk");
        Ok(())
    }

    /// Whether the disk has a log, a state or an unfinished install of a group that is not open.
    pub async fn has_leftovers(&self, group: GroupId) -> Result<bool> {
        let log = self.options.log_store.state(group.0)?;
        let state = self.options.metadata_store.get(&GroupSpace(group).applied()).await?;
        let has_log = log.last.is_some() || log.purged.is_some() || log.committed.is_some();
        Ok(state.is_some() || has_log || self.install_bytes(group).await?.is_some())
    }

    /// Runs `change`, which opens or retires a group. If it has to wait for the install of a large snapshot, or for
    /// the space to install any, it continues in the background, so that it delays neither a start nor other groups.
    /// Does nothing while such a change is running.
    pub async fn run_now_or_in_background(
        self: &Arc<Self>,
        group: GroupId,
        change: BoxFuture<'static, Result<()>>,
    ) -> Result<()> {
        let is_running = self.background_changes.lock().get(&group).is_some_and(|task| !task.is_finished());
        if is_running {
            return Ok(());
        }
        let can_install = !self.options.metadata_store.is_degraded();
        let is_quick = |bytes: u64| can_install && bytes <= self.options.raft.quick_install_bytes_max;
        if self.install_bytes(group).await?.is_none_or(is_quick) {
            change.await?;
            self.background_changes.lock().remove(&group);
            return Ok(());
        }
        let set = self.clone();
        let task = async move {
            if let Err(error) = change.await {
                tracing::warn!(group = group.0, %error, "cannot open or retire a group; trying again");
                set.jobs.stop_token().run_until_cancelled(tokio::time::sleep(BACKGROUND_RETRY_PAUSE)).await;
                return;
            }
            set.background_changes.lock().remove(&group);
        };
        // Locked first, so that the task cannot remove its entry before it is there.
        let mut background_changes = self.background_changes.lock();
        background_changes.insert(group, spawn(jobs::count_panic("local groups", task)));
        Ok(())
    }

    /// Whether the disk has a replica that `all` lacks, because it is still being opened or retired.
    pub fn has_late_groups(&self) -> bool {
        !self.background_changes.lock().is_empty()
    }

    async fn install_bytes(&self, group: GroupId) -> Result<Option<u64>> {
        let files = self.options.snapshot_files.clone();
        let lookup =
            blocking::run("look for an install", move || Ok(snapshot_install::unfinished_bytes(&files, group)?));
        // Fail if the disk hangs, because a stop waits for the task that keeps calling this.
        self.options.health.poison().unless_it_hangs(async { Ok(lookup.await) }).await?
    }

    pub(super) fn metadata_store(&self) -> &MetadataStore {
        &self.options.metadata_store
    }

    pub(super) fn log_store(&self) -> &LogStore {
        &self.options.log_store
    }

    pub(super) fn snapshot_files(&self) -> &SnapshotFiles {
        &self.options.snapshot_files
    }

    pub(super) fn snapshot_receiver(&self) -> &Arc<SnapshotReceiver> {
        &self.receiver
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.receiver.is_receiving()
    }

    pub(crate) fn repair_rate(&self) -> &Arc<RepairRate> {
        &self.options.repair_rate
    }

    pub fn system(&self) -> &Arc<Group> {
        &self.system
    }

    /// Returns `None` if the group is not open on this node.
    pub fn find(&self, group: GroupId) -> Option<Arc<Group>> {
        if group == GroupId::SYSTEM {
            return Some(self.system.clone());
        }
        self.owner_groups.read().get(&group).cloned()
    }

    pub fn get(&self, group: GroupId) -> Result<Arc<Group>> {
        let not_found = || Error::new(ErrorKind::Unavailable, format!("group {} is not on this disk", group.0));
        self.find(group).ok_or_else(not_found)
    }

    /// Returns all open groups, with the system group first.
    pub fn all(&self) -> Vec<Arc<Group>> {
        self.select(|_| true)
    }

    pub(super) fn select(&self, predicate: impl Fn(&Group) -> bool) -> Vec<Arc<Group>> {
        let mut chosen = Vec::new();
        self.for_each(|group| {
            if predicate(group) {
                chosen.push(group.clone());
            }
        });
        chosen
    }

    /// Calls `visit` for each open group. It must be quick, because no group can be opened or closed during the call.
    pub(super) fn for_each(&self, mut visit: impl FnMut(&Arc<Group>)) {
        let owner_groups = self.owner_groups.read();
        std::iter::once(&self.system).chain(owner_groups.values()).for_each(&mut visit);
    }

    pub fn status(&self) -> Vec<GroupStatus> {
        self.all().iter().map(|group| group.status()).collect()
    }

    /// Purges flushed log entries, and reopens groups whose Raft core has panicked, every `interval` until `stop`.
    pub async fn maintain(self: Arc<Self>, interval: Duration, stop: CancellationToken) {
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = tokio::time::sleep(interval) => {}
            }
            for group in self.all() {
                if group.has_panicked().await {
                    self.reopen(&group).await;
                } else if let Err(error) = group.purge_flushed().await {
                    tracing::warn!(group = group.id().0, %error, "could not purge the log");
                }
            }
        }
    }

    /// Records, for each node that answers, whether its disk has the free space to accept all entries.
    pub fn note_reserves(&self, reserves: BTreeMap<NodeId, bool>) {
        *self.network.has_reserve.lock() = reserves;
    }

    /// Reopens a group from disk. Its data is as complete after a panic of the Raft core as after a crash of the
    /// process. Other parts of the node hold references to the system group, so that one needs a restart of the
    /// process, and the node is not ready until then.
    async fn reopen(&self, panicked: &Group) {
        let id = panicked.id();
        if id == GroupId::SYSTEM {
            tracing::error!("the Raft core of the system group panicked: restart this server");
            return;
        }
        tracing::error!(group = id.0, "the Raft core of a group panicked; the group is reopened");
        let reopened = async {
            let _change = self.begin_change(id)?;
            if !self.find(id).is_some_and(|open| std::ptr::eq(&*open, panicked)) {
                // The group was removed from this node in the meantime.
                return Ok(());
            }
            panicked.stop_after_install().await;
            let keys = panicked.keys.as_ref().clone();
            let group = open(&self.options, &self.config, &self.network, keys, Opening::Join).await?;
            self.owner_groups_mut(|owner_groups| owner_groups.insert(id, group));
            Ok::<(), Error>(())
        };
        if let Err(error) = reopened.await {
            tracing::error!(group = id.0, %error, "could not reopen the group; trying again later");
        }
    }

    /// Returns whether the node is stopping. Messages of other nodes are then not passed to any group.
    pub fn is_stopping(&self) -> bool {
        self.jobs.stop_token().is_cancelled()
    }

    /// Marks the node as stopping, so that it sends no more heartbeats and its reads and proposals fail.
    pub fn begin_stop(&self) {
        self.jobs.stop_token().cancel();
    }

    pub async fn stop(&self) {
        self.begin_stop();
        join_all(self.all().iter().map(|group| group.stop())).await;
    }

    async fn open_group(&self, keys: GroupKeys, opening: Opening) -> Result<Arc<Group>> {
        let id = keys.group();
        let _change = self.begin_change(id)?;
        if let Some(group) = self.find(id) {
            return Ok(group);
        }
        let group = open(&self.options, &self.config, &self.network, keys, opening).await?;
        self.owner_groups_mut(|owner_groups| owner_groups.insert(id, group.clone()));
        // A group that opens late may have missed `stop`.
        if self.is_stopping() {
            group.stop().await;
        }
        Ok(group)
    }

    fn group_options(&self, keys: GroupKeys) -> GroupOptions {
        group_options(&self.options, &self.config, &self.network, keys)
    }

    fn owner_groups_mut<T>(&self, change: impl FnOnce(&mut BTreeMap<GroupId, Arc<Group>>) -> T) -> T {
        change(&mut self.owner_groups.write())
    }

    fn begin_change(&self, group: GroupId) -> Result<Changing<'_>> {
        let mut changing = self.changing.lock();
        if group == GroupId::SYSTEM || !changing.insert(group) {
            return Err(Error::new(ErrorKind::Unavailable, format!("group {} is being opened or closed", group.0)));
        }
        Ok(Changing { set: self, group })
    }
}

/// Marks a group as being opened or closed, until it is dropped.
struct Changing<'a> {
    set: &'a GroupSet,
    group: GroupId,
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.set.changing.lock().remove(&self.group);
    }
}

async fn open(
    options: &GroupSetOptions,
    config: &Arc<Config>,
    network: &Arc<Network>,
    keys: GroupKeys,
    opening: Opening,
) -> Result<Arc<Group>> {
    // This has no time limit, because it may have to repeat the install of a snapshot of any size.
    let group = Arc::new(Group::open(group_options(options, config, network, keys)).await?);
    let limit = options.raft.start_timeout;
    let deadline = Instant::now() + limit;
    let start = async {
        if opening == Opening::Bootstrap {
            group.bootstrap().await?;
        }
        group.become_ready(deadline).await
    };
    let ready = tokio::time::timeout_at(deadline, start).await.unwrap_or_else(|_| {
        let context = format!("group {} is not readable after {limit:?}", group.id().0);
        Err(Error::new(ErrorKind::Unavailable, context))
    });
    match ready {
        Ok(()) => Ok(group),
        Err(error) => {
            group.stop().await;
            Err(error)
        }
    }
}

fn group_options(
    options: &GroupSetOptions,
    config: &Arc<Config>,
    network: &Arc<Network>,
    keys: GroupKeys,
) -> GroupOptions {
    // All requests need the system group, so it does not wait for the other groups to catch up.
    let read_ahead = if keys.group() == GroupId::SYSTEM { Arc::default() } else { options.read_ahead.clone() };
    GroupOptions {
        node: options.node,
        keys,
        config: config.clone(),
        raft: options.raft.clone(),
        network: network.clone(),
        read_ahead,
        level: options.level.clone(),
        log_store: options.log_store.clone(),
        metadata_store: options.metadata_store.clone(),
        snapshot_files: options.snapshot_files.clone(),
        blob_changes: options.blob_changes.clone(),
        health: options.health.clone(),
    }
}
