//! Group: this node's replica of one Raft group, from opening to stopping. This file covers becoming readable after a
//! start, proposals, and the status. Reads are in `linearizable`, log purges in `log`, and members in `group_members`.
//! The metadata client handles retries and request ids, and `placement` maps owners to groups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_storage_engine::disk::{Health, WritePurpose};
use onggi_storage_engine::log_store::LogStore;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_tasks::jobs;
use onggi_tasks::spawn_blocking;
use onggi_types::error::DiskFault;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason, InitializeError, RaftError};
use openraft::{Config, Raft};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::feed::FeedState;
use super::floor::Floor;
use super::group_keys::GroupKeys;
use super::linearizable::{LogStart, ReadGate};
use super::log::Log;
use super::log_size::LogSize;
use super::network::{Network, NetworkFactory};
use super::options::RaftOptions;
use super::placement_changes::{PlacementChanges, PlacementPart};
use super::promise::VoteRestriction;
use super::read_ahead::ReadAheadBudget;
use super::snapshot::Snapshots;
use super::snapshot_file::SnapshotFiles;
use super::state_machine::StateMachine;
use super::{group_split, snapshot_install};
use crate::data::BlobChanges;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{GroupId, NodeId};
use crate::metadata::outcome::Outcome;
use crate::raft::floor::Refusals;
use crate::raft::heartbeats::{ElectionTimer, LeadershipTransfer};
use crate::raft::linearizable::ReadRounds;
use crate::raft::options::{Applied, EncodedCommand, StoredMembership, TypeConfig};
use crate::raft::work::WorkMeter;
use crate::raft::write_sample::WriteSampler;

/// How long a stop waits for the state machine. Applying a batch takes milliseconds. Only a hanging disk, or the
/// install of a large snapshot, takes longer.
const STOP_TIME_MAX: Duration = Duration::from_secs(30);
/// Pause between attempts to read from a group that has no leader yet.
const READY_POLL: Duration = Duration::from_millis(5);

/// The name under which panics of Raft cores are counted.
pub(super) const RAFT_CORE_JOB: &str = "raft core";

pub(super) type Metrics = openraft::type_config::alias::WatchReceiverOf<TypeConfig, openraft::RaftMetrics<TypeConfig>>;

pub(super) type GroupRaft = Raft<TypeConfig, StateMachine>;
pub(super) type WriteResult<T> = std::result::Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// Configuration and shared components for opening a group.
pub struct GroupOptions {
    pub node: NodeId,
    pub keys: GroupKeys,
    pub config: Arc<Config>,
    pub raft: RaftOptions,
    pub network: Arc<Network>,
    pub read_ahead: Arc<ReadAheadBudget>,
    pub level: FormatLevel,
    pub log_store: LogStore,
    pub metadata_store: MetadataStore,
    pub snapshot_files: SnapshotFiles,
    pub blob_changes: BlobChanges,
    pub health: Arc<Health>,
}

pub struct Group {
    pub(super) id: GroupId,
    pub(super) node: NodeId,
    pub(super) raft: GroupRaft,
    pub(super) metrics: Metrics,
    pub(super) network: Arc<Network>,
    pub(super) options: RaftOptions,
    pub(super) gate: Arc<ReadGate>,
    pub(super) read_rounds: Arc<ReadRounds>,
    pub(super) election_timer: ElectionTimer,
    pub(super) transfer: LeadershipTransfer,
    /// Index after the last entry that was committed when the last heartbeat was made. The next heartbeat sends it
    /// (`heartbeats`).
    pub(super) heartbeat_committed: AtomicU64,
    /// The committed position in the last heartbeat that was received from another node.
    pub(super) leader_committed: AtomicU64,
    /// The highest index for which a read has waited in vain, or 0.
    pub(super) overdue_index: AtomicU64,
    pub(super) store: MetadataStore,
    pub(super) log_store: LogStore,
    pub(super) log_size: Arc<LogSize>,
    pub(super) keys: Arc<GroupKeys>,
    /// The health of the disk, which is checked before each write. A write that hits a full disk would fail the disk,
    /// and with it every group on this node.
    pub(super) health: Arc<Health>,
    pub(super) work: WorkMeter,
    pub(super) write_sampler: WriteSampler,
    pub(super) floor: Floor,
    pub(super) promise: VoteRestriction,
    pub(super) refusals: Refusals,
    pub(super) feed: FeedState,
    placement_changes: Arc<PlacementChanges>,
    /// Set once `has_panicked` has noticed a panic.
    pub(super) is_core_dead: AtomicBool,
    /// Has a free permit once nothing writes to the state.
    state_machine_use: Arc<Semaphore>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    pub group: GroupId,
    pub leader: Option<NodeId>,
    pub term: u64,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    pub purged_index: Option<u64>,
    /// Why the group has stopped taking proposals, if it has.
    pub failure: Option<String>,
}

impl Group {
    /// Opens the group, and applies the log entries that the flushed state lacks, as far as they are known to be
    /// committed. An empty group stays empty until `bootstrap` is called, or a leader adds this node to it.
    pub async fn open(options: GroupOptions) -> Result<Self> {
        let id = options.keys.group();
        let node = options.node;
        let store = options.metadata_store;
        let files = options.snapshot_files;
        let keys = Arc::new(options.keys);
        let gate = Arc::new(ReadGate::new(node));
        snapshot_install::resume(&store, &keys, &files).await?;
        files.remove_all(id)?;
        group_split::flush_first_state(&store, &options.log_store, &keys).await?;
        let snapshots = Snapshots::new(store.clone(), keys.clone(), files);
        let level = options.level;
        let blob_changes = options.blob_changes;
        let state_machine =
            StateMachine::open(store.clone(), keys.clone(), gate.clone(), level, blob_changes, snapshots).await?;
        let log_state = options.log_store.state(id.0)?;
        let last_index = log_state.last;
        let promise = VoteRestriction::from_log_state(&log_state)?;
        let floor = Floor::new(id, keys.floor(), state_machine.is_empty() && last_index.is_none());
        let placement_changes = state_machine.placement_changes.clone();
        let state_machine_use = Arc::new(Semaphore::new(1));
        let state_machine = state_machine.held_by(state_machine_use.clone().try_acquire_owned().ok());
        let log_store = options.log_store;
        let log = Log::new(id, log_store.clone(), gate.clone(), options.read_ahead);
        let log_size = log.size.clone();
        let state_machine = state_machine.reading_from(log.clone());
        let heartbeat = options.raft.heartbeat;
        let factory = NetworkFactory { group: id, network: options.network.clone(), gate: gate.clone(), heartbeat };
        let raft = Raft::new(node.0, options.config, factory, log, state_machine)
            .await
            .map_err(|fatal| Error::caused_by(ErrorKind::Internal, format!("open group {}", id.0), fatal))?;
        let metrics = raft.metrics();
        let health = options.health;
        let network = options.network;
        let read_rounds = Arc::new(ReadRounds::new());
        let options = options.raft;
        let election_timer = ElectionTimer::new(options.election_min, options.election_max);
        let transfer = LeadershipTransfer::default();
        let heartbeat_committed = AtomicU64::new(0);
        let group = Self {
            id,
            node,
            raft,
            metrics,
            network,
            options,
            gate,
            read_rounds,
            election_timer,
            transfer,
            heartbeat_committed,
            leader_committed: AtomicU64::new(0),
            overdue_index: AtomicU64::new(0),
            store,
            log_store,
            log_size,
            keys,
            health,
            work: WorkMeter::new(Instant::now()),
            write_sampler: WriteSampler::default(),
            floor,
            promise,
            refusals: Refusals::default(),
            feed: FeedState::default(),
            placement_changes,
            is_core_dead: AtomicBool::new(false),
            state_machine_use,
        };
        let membership_index = group.membership().await?.log_id().as_ref().map(|log_id| log_id.index);
        let vote = group.raft.with_raft_state(|state| state.vote_ref().leader_id).await;
        let vote = vote.map_err(|fatal| group.internal("read the vote", fatal))?;
        group.gate.record_vote(vote);
        group.gate.started(LogStart { membership_index, term: vote.term });
        Ok(group)
    }

    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the disk that has this replica.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the parts of the placement that may have changed after the applied entry at `index`, or `None` if that
    /// is not known. Call this *after* taking a view, so that the answer covers every change in the view.
    pub fn placement_changes_after(&self, index: u64) -> Option<BTreeSet<PlacementPart>> {
        self.placement_changes.after(index)
    }

    /// Makes this node the only voter of a group, unless the group already has members.
    pub async fn bootstrap(&self) -> Result<()> {
        let initialized = self.raft.is_initialized().await.map_err(|fatal| self.internal("read the log", fatal))?;
        if initialized || self.promise.log_id().is_some() {
            return Ok(());
        }
        match self.raft.initialize(BTreeSet::from([self.node.0])).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(self.internal("initialize", error)),
        }
    }

    /// If this node is the only voter, holds an election and waits until everything that was ever acknowledged is
    /// applied, or until `deadline`. If there are other voters, returns at once, because they elect a leader among
    /// themselves.
    pub async fn become_ready(&self, deadline: Instant) -> Result<()> {
        if !self.membership().await?.membership().voter_ids().eq([self.node.0]) || self.is_behind_promise().await {
            return Ok(());
        }
        self.raft.trigger().elect(false).await.map_err(|fatal| self.internal("start an election", fatal))?;
        loop {
            match self.wait_for_majority_read().await {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() < deadline && error.kind() == ErrorKind::NotLeader => {
                    tokio::time::sleep(READY_POLL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Appends a command to the log and returns the decision of `apply`. After an error of kind `NotLeader`, `Full`,
    /// `Overloaded` or `Unavailable`, the command was not applied. After `OutcomeUnknown`, it may have been. After
    /// `Internal` it was not, and proposals keep failing until a restart.
    pub async fn propose(&self, command: Bytes) -> Result<Outcome> {
        let running = self.metrics.borrow_watched().running_state.clone();
        running.map_err(|fatal| match fatal {
            // Another node will lead, and the caller looks for it.
            Fatal::Stopped => Error::caused_by(ErrorKind::Unavailable, self.context("propose"), fatal),
            failed => self.failed("propose", failed),
        })?;
        self.check_disk()?;
        self.health.admit(WritePurpose::ChangeMetadata)?;
        self.health.check_journal_space(command.len() as u64)?;
        if self.is_leader() && !self.majority_is_up() {
            return Err(Error::new(
                ErrorKind::Unavailable,
                self.context("no majority of the voters is reachable: propose"),
            ));
        }
        if self.is_leader() && !self.majority_has_space() {
            return Err(Error::new(ErrorKind::Full, self.context("the disks of too many voters are full: propose")));
        }
        let append = |raft: GroupRaft| {
            let command = EncodedCommand(command.clone());
            async move { raft.client_write(command).await }
        };
        match self.write("propose", append).await? {
            Ok(response) => match response.data {
                Applied(Some(outcome)) => Ok(outcome),
                Applied(None) => Err(Error::new(ErrorKind::Internal, "a command was applied without an outcome")),
            },
            Err(error) => Err(self.write_error("propose", error)),
        }
    }

    /// Refuses a proposal if the disk takes no more writes.
    pub fn check_disk(&self) -> Result<()> {
        self.health.poison().check().map_err(|failed| self.failed("propose", failed))
    }

    /// Returns the index of an entry that this replica has confirmed but lacks, if its leader insists on appending
    /// after it.
    pub fn lost_entry(&self) -> Option<u64> {
        self.refusals.lost()
    }

    /// Returns the index of an entry that is committed here, if the other voters have continued without it.
    pub fn overwritten_entry(&self) -> Option<u64> {
        self.refusals.overwritten()
    }

    /// Returns whether this replica has stopped, or lacks entries that it confirmed.
    pub fn has_failed(&self) -> bool {
        let is_lost = self.lost_entry().or(self.overwritten_entry()).is_some();
        let metrics = self.metrics.borrow_watched();
        let has_stopped = self.is_core_dead.load(Ordering::Relaxed) || metrics.running_state.is_err();
        is_lost || has_stopped || self.promise.forbids(metrics.last_applied.as_ref())
    }

    pub fn status(&self) -> GroupStatus {
        let metrics = self.metrics.borrow_watched().clone();
        let failure = if self.is_core_dead.load(Ordering::Relaxed) {
            Some("its Raft core panicked; restart the server if this lasts".to_owned())
        } else {
            metrics.running_state.err().map(|fatal| fatal.to_string())
        };
        GroupStatus {
            group: self.id,
            leader: metrics.current_leader.map(NodeId),
            term: metrics.current_term,
            voters: self.voters().into_iter().collect(),
            learners: self.learners().into_iter().collect(),
            last_log_index: metrics.last_log_index,
            applied_index: metrics.last_applied.map(|log_id| log_id.index),
            purged_index: metrics.purged.map(|log_id| log_id.index),
            failure,
        }
    }

    /// Returns whether the Raft core has panicked. The replica then does nothing until the group is reopened. The
    /// metrics do not show this, because the core writes them, so this call also sets a flag that `status` reports.
    pub(super) async fn has_panicked(&self) -> bool {
        let has_panicked = matches!(self.raft.is_initialized().await, Err(Fatal::Panicked));
        if has_panicked && !self.is_core_dead.swap(true, Ordering::Relaxed) {
            jobs::record_failure(RAFT_CORE_JOB, &format!("it panicked in group {}", self.id.0));
        }
        has_panicked
    }

    /// Stops the replica, and waits up to `STOP_TIME_MAX` until nothing writes to the state. Entries that are queued in
    /// the log store still become durable, but nothing is acknowledged.
    pub async fn stop(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(group = self.id.0, %error, "a group did not stop cleanly");
        }
        // openraft does not wait for an apply or install that has already begun.
        if tokio::time::timeout(STOP_TIME_MAX, self.state_machine_use.acquire()).await.is_err() {
            tracing::error!(
                group = self.id.0,
                "a group still writes to its state {STOP_TIME_MAX:?} after it was stopped"
            );
        }
    }

    /// Makes every read of this replica fail as unavailable. A sole voter would answer them even after `stop`.
    #[cfg(test)]
    pub(crate) fn refuse_reads_for_test(&self) {
        self.gate.begin_install();
    }

    /// Like `stop`, for a caller that changes the state next, which an install would otherwise overwrite.
    pub(super) async fn stop_after_install(&self) {
        self.stop().await;
        if self.gate.is_installing() {
            // The semaphore is never closed.
            let _free = self.state_machine_use.acquire().await;
        }
    }

    /// Deletes the records of a stopped group. Its log must be deleted first, because a state without its log can be
    /// opened after a crash, but a log without its state cannot.
    pub(super) async fn delete_records(&self) -> Result<()> {
        // There is no `end_install`: a reader that still holds this group must not see a state without records.
        self.gate.begin_install();
        let store = self.store.clone();
        let keys = self.keys.clone();
        let deleted = spawn_blocking(move || {
            let mut batch = store.batch();
            keys.state_keys(&store.snapshot())?.delete(&mut batch);
            store.apply(batch)
        });
        deleted.await.map_err(|panic| self.internal("delete the records", panic))??;
        Ok(self.store.flush().await?)
    }

    /// Returns the last membership in the log, committed or not.
    pub(super) async fn membership(&self) -> Result<StoredMembership> {
        let membership = self.raft.with_raft_state(|state| (**state.membership_state.effective()).clone());
        membership.await.map_err(|fatal| self.internal("read the members", fatal))
    }

    /// Returns the result of `work`, or `OutcomeUnknown` once no majority of voters is up or `commit_limit` has passed.
    /// A leader that is cut off would otherwise wait for ever.
    pub(super) async fn while_majority_is_up<T>(&self, operation: &str, work: impl Future<Output = T>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        let deadline = Instant::now() + self.options.commit_limit;
        loop {
            match tokio::time::timeout(self.options.majority_limit, &mut work).await {
                Ok(result) => return Ok(result),
                Err(_) if self.majority_is_up() && Instant::now() < deadline => {}
                Err(_) => {
                    let context = self.context(&format!("no majority of the voters answered: {operation}"));
                    return Err(Error::new(ErrorKind::OutcomeUnknown, context));
                }
            }
        }
    }

    /// Like `while_majority_is_up`, for appends by a leader. openraft refuses them if the leader has not heard from its
    /// majority for long (`LeaseExpired`). An idle leader therefore first confirms with a majority that it still leads,
    /// once for all waiting callers, and then tries again.
    pub(super) async fn write<T, F>(&self, operation: &str, append: impl Fn(GroupRaft) -> F) -> Result<WriteResult<T>>
    where
        F: Future<Output = WriteResult<T>>,
    {
        // The inner futures are boxed, because they are large, and each caller up to the proposer's task would copy them.
        let written = self.while_majority_is_up(operation, Box::pin(append(self.raft.clone()))).await?;
        match &written {
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))
                if forward.reason == ForwardReason::LeaseExpired =>
            {
                Box::pin(self.read_index()).await?;
                self.while_majority_is_up(operation, Box::pin(append(self.raft.clone()))).await
            }
            _ => Ok(written),
        }
    }

    pub(super) fn write_error(
        &self,
        operation: &str,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
    ) -> Error {
        let kind = match &error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => ErrorKind::NotLeader,
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ErrorKind::OutcomeUnknown,
            RaftError::APIError(_) => ErrorKind::Conflict,
            // The group stopped during the call, and the entry may be in the log.
            RaftError::Fatal(_) => ErrorKind::OutcomeUnknown,
        };
        Error::caused_by(kind, self.context(operation), error)
    }

    pub(super) fn internal(&self, operation: &str, source: impl std::error::Error + Send + Sync + 'static) -> Error {
        Error::caused_by(ErrorKind::Internal, self.context(operation), source)
    }

    /// Error for a proposal that was not applied because this replica has failed. It is `Internal` only if neither the
    /// other voters nor opening the disk again can help.
    fn failed(&self, operation: &str, source: impl std::error::Error + Send + Sync + 'static) -> Error {
        let poison = self.health.poison();
        let kind = match poison.fault() {
            _ if self.has_other_voters() => ErrorKind::Unavailable,
            _ if !poison.is_recoverable() => ErrorKind::Internal,
            Some(DiskFault::NoSpace) if !self.health.has_journal() => ErrorKind::Full,
            Some(DiskFault::NoSpace | DiskFault::Shortage) => ErrorKind::Overloaded,
            _ => ErrorKind::Internal,
        };
        Error::caused_by(kind, self.context(operation), source)
    }

    pub(super) fn context(&self, operation: &str) -> String {
        format!("{operation} in group {}", self.id.0)
    }
}
