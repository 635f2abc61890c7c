//! Metadata client: changes and reads replicated metadata, whichever nodes have the group. It routes by owner, assigns
//! request IDs and times, and limits concurrent proposals. `proposer` finds the leader, `reader` gets a state to read,
//! `raft` does consensus, and `apply` decides what a change means.

pub mod bucket_steps;
pub mod disk_roles;
mod held_view;
pub(crate) mod job_reads;
mod mirror_uploads;
mod open_views;
pub(crate) mod placement;
mod prefetch;
mod proposal_checks;
mod proposer;
mod quota;
pub mod ranges;
mod read_index_calls;
mod reader;
pub mod recent_reads;
mod remote_view;
mod routing;
mod service;
mod system_replica;
pub mod user_keys;
pub mod user_removal;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use onggi_storage_engine::env::Random;
use onggi_tasks::spawn;
use onggi_types::format::Level;
use onggi_types::layout::SpreadBuckets;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::client::proposer::Proposer;
use crate::client::quota::UsageCache;
use crate::client::ranges::{MapCache, QuotaReadings, SharedDeliveries};
use crate::client::reader::Reader;
use crate::client::recent_reads::SystemProgress;
use crate::clock::{ClusterClock, FAR_OFF_MS, TimeRange};
use crate::error::{Error, ErrorKind, Result};
use crate::hosts::ThisHost;
use crate::id::{GroupId, OwnerKey, RequestId};
use crate::metadata::command::{Change, Command};
use crate::metadata::expiry::LatestTime;
use crate::metadata::field::Field;
use crate::metadata::key::GroupSpace;
use crate::metadata::notification::EventRequest;
use crate::metadata::outcome::Outcome;
use crate::metadata::view::MetadataView;
use crate::remote::Remotes;

pub use held_view::HeldView;
pub(crate) use open_views::OpenViews;
pub(crate) use proposal_checks::ProposalAdmission;
pub(crate) use routing::Routing;
pub(crate) use service::with_metadata_handlers;
pub(crate) use system_replica::{ProcessReplicas, SystemReplica};

/// The most log entries for one change: enough to check the locks of a billion versions. Without a limit, two opposite
/// renames would never end.
const ENTRIES_MAX: usize = 100_000;

/// The cause of the error of `MetadataClient::require_level`.
#[derive(Debug, thiserror::Error)]
#[error("this requires the new release on all machines of the cluster")]
pub struct NeedsUpgrade;

impl NeedsUpgrade {
    pub fn is_cause_of(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|source| source.is::<Self>())
    }
}

/// The part of the key space that a read is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The system group: users, access keys and bucket names. Every machine has a copy.
    System,
    Owner(OwnerKey),
}

/// Cheap to clone.
#[derive(Clone)]
pub struct MetadataClient {
    inner: Arc<ClientParts>,
}

struct ClientParts {
    proposer: Proposer,
    reader: Reader,
    random: Arc<dyn Random>,
    clock: ClusterClock,
    host: ThisHost,
    in_flight: Arc<Semaphore>,
    spread_buckets: SpreadBuckets,
    usage_cache: UsageCache,
    range_maps: MapCache,
    quota_readings: QuotaReadings,
    deliveries: SharedDeliveries,
    system_progress: SystemProgress,
}

/// Returns a command that gets its ID and its time when it is committed. It is boxed at once, because it is large, and
/// each future on its way would hold a copy.
fn unsent_command(request: Option<&EventRequest>, change: Change) -> Box<Command> {
    Box::new(Command { event_request: request.cloned(), ..Command::new(RequestId([0; 16]), 0, change) })
}

impl MetadataClient {
    pub(crate) fn new(
        routing: Routing,
        random: Arc<dyn Random>,
        clock: ClusterClock,
        admission: ProposalAdmission,
        host: ThisHost,
        proposals_in_flight_max: usize,
        spread_buckets: SpreadBuckets,
    ) -> Self {
        let in_flight = Arc::new(Semaphore::new(proposals_in_flight_max));
        let proposer = Proposer::new(routing.clone(), admission);
        let reader = Reader::new(routing);
        let usage_cache = UsageCache::default();
        Self {
            inner: Arc::new(ClientParts {
                proposer,
                reader,
                random,
                clock,
                host,
                in_flight,
                spread_buckets,
                usage_cache,
                range_maps: MapCache::default(),
                quota_readings: QuotaReadings::default(),
                deliveries: SharedDeliveries::default(),
                system_progress: SystemProgress::default(),
            }),
        }
    }

    /// Commits a change in the owner's group, or in the system group. A refusal is an `Outcome`, not an error.
    /// Continues if the caller is dropped. After the error `OutcomeUnknown`, the change may have been applied.
    /// A change that needs several log entries is sent until it is decided, unless the caller is dropped between two.
    /// A change of objects or of settings may be addressed to any key range of its bucket (`ranges`).
    pub fn commit(&self, change: Change) -> impl Future<Output = Result<Outcome>> {
        self.commit_for(None, change)
    }

    /// Like `commit`, but the events that an owner's change causes record `request`, once all nodes can store it.
    pub fn commit_for<'a>(
        &'a self,
        request: Option<&EventRequest>,
        change: Change,
    ) -> impl Future<Output = Result<Outcome>> + use<'a> {
        self.commit_routed(unsent_command(request, change))
    }

    /// Commits a change that has no quota, exactly where it is addressed to.
    async fn commit_unrouted(&self, change: Change) -> Result<Outcome> {
        Ok(self.commit_until_finished(unsent_command(None, change), None).await?.0)
    }

    /// Returns the command with its outcome, so that a caller who may have to send it elsewhere needs no copy.
    /// See `Proposer::propose` for `shared_start`.
    async fn commit_until_finished(
        &self,
        mut command: Box<Command>,
        shared_start: Option<Instant>,
    ) -> Result<(Outcome, Box<Command>)> {
        for _ in 0..ENTRIES_MAX {
            match self.commit_once(command, shared_start).await? {
                (Outcome::Unfinished, unfinished) if unfinished.change.may_be_unfinished() => command = unfinished,
                finished => return Ok(finished),
            }
        }
        Err(Error::new(ErrorKind::OutcomeUnknown, "the change is not complete, because others keep undoing its steps"))
    }

    /// Commits the command as a new request, at the present time.
    async fn commit_once(
        &self,
        mut command: Box<Command>,
        shared_start: Option<Instant>,
    ) -> Result<(Outcome, Box<Command>)> {
        // Wait for the level first, because it decides which times and request the command can carry.
        self.require_level(command.change.needed_level()).await?;
        let TimeRange { earliest_ms: time_ms, latest_ms } = self.inner.clock.range();
        let is_time_uncertain = latest_ms - time_ms > FAR_OFF_MS;
        if is_time_uncertain
            && matches!(command.change, Change::Owner { .. })
            && !self.has_reached_level(Command::OWNER_LATEST_LEVEL).await
        {
            let context = "the time is in doubt: set the clocks of the machines, or complete their upgrade";
            return Err(Error::new(ErrorKind::Unavailable, context));
        }
        command.request = self.new_request_id(time_ms);
        command.retry = false;
        command.time_ms = time_ms;
        command.latest_ms = (latest_ms > time_ms).then_some(latest_ms);
        command.fit_to_level(self.level());
        self.propose(command, shared_start).await
    }

    /// Runs `query` on a state that contains every change acknowledged before the call, by any node. `query` may run
    /// several times: first on what is in memory, then on a thread that may wait for the disk or another node, and on
    /// another replica if that one stops answering.
    pub async fn read<T, Q>(&self, route: Route, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
    {
        reader::unboxed(self.inner.reader.read(route, reader::boxed(query)).await)
    }

    /// Runs `query` on this node's own copy of the system group, which may be outdated. With it, operators can inspect
    /// a node that reaches no majority. In a large cluster, the disks of a machine share one copy, and read on another
    /// machine while that copy is being replaced.
    pub async fn read_own_copy<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
    {
        reader::unboxed(self.inner.reader.read_own_copy(reader::boxed(query)).await)
    }

    pub(crate) fn system_replica(&self) -> &SystemReplica {
        self.inner.reader.system_replica()
    }

    /// Returns a view as current as that of `read`, for several queries on the same state, such as the pages of a
    /// listing.
    pub async fn hold_view(&self, route: Route) -> Result<HeldView> {
        HeldView::open(self.inner.reader.clone(), route).await
    }

    /// Returns a state of the group that contains every change acknowledged before the call, by any node. Reading an
    /// owner that has moved to another group fails.
    pub(crate) async fn current_view(&self, group: GroupId) -> Result<Box<dyn MetadataView + Send>> {
        Ok(self.inner.reader.view_of_group(group).await?.into_boxed())
    }

    /// Commits with a given request ID and time, so that a later attempt can be the same request.
    pub(crate) async fn commit_command(&self, command: impl Into<Box<Command>>) -> Result<Outcome> {
        Ok(self.propose(command.into(), None).await?.0)
    }

    /// Every change passes here, and is refused if some node could not read it.
    async fn propose(
        &self,
        mut command: Box<Command>,
        shared_start: Option<Instant>,
    ) -> Result<(Outcome, Box<Command>)> {
        self.require_level(command.needed_level()).await?;
        let Ok(permit) = self.inner.in_flight.clone().try_acquire_owned() else {
            return Err(Error::new(ErrorKind::Overloaded, "too many changes are in progress; try again later"));
        };
        // Run in a task of its own: a closed connection must not cancel the proposal, because a retry needs its answer.
        let proposer = self.inner.proposer.clone();
        let started_at = Instant::now();
        let is_for_system = matches!(command.change, Change::System(_));
        let proposal = spawn(async move {
            let outcome = proposer.propose(&mut command, shared_start).await;
            drop(permit);
            outcome.map(|outcome| (outcome, command))
        });
        let outcome = proposal.await.map_err(|panic| Error::caused_by(ErrorKind::OutcomeUnknown, "commit", panic))?;
        if is_for_system {
            self.inner.system_progress.note_proposal();
        }
        self.inner.host.note_commit(started_at.elapsed());
        outcome
    }

    /// Returns the format level of the cluster, as far as this node knows it.
    pub fn level(&self) -> Level {
        self.inner.proposer.level()
    }

    /// Whether the cluster has reached `level`. Waits a moment if this node has just started.
    pub async fn has_reached_level(&self, level: Level) -> bool {
        self.inner.proposer.has_reached_level(level).await
    }

    /// Fails with `Unavailable` unless the cluster has reached `level`. Every commit checks this for its command, so only
    /// work that must be refused before its commit needs to call it.
    pub async fn require_level(&self, level: Level) -> Result<()> {
        // The wait is boxed because it is rare, and would enlarge the future of every commit.
        if self.level() >= level || Box::pin(self.has_reached_level(level)).await {
            Ok(())
        } else {
            Err(Error::from_source(ErrorKind::Unavailable, NeedsUpgrade))
        }
    }

    /// Sets the level, as if the last node had been upgraded.
    #[cfg(test)]
    pub(crate) fn set_level_for_test(&self, level: Level) {
        self.inner.proposer.set_level_for_test(level);
    }

    /// Waits until this node has applied more of the system group's log than `index`, and returns the new position.
    pub async fn wait_for_system_index_after(&self, index: Option<u64>) -> u64 {
        self.inner.reader.wait_for_system_index_after(index).await
    }

    /// Returns whether the cluster has more than one machine, as far as this node knows.
    pub fn has_other_machines(&self) -> bool {
        self.inner.proposer.placement().has_hosts(2)
    }

    /// Returns the group of the owner, as far as this node knows it.
    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.inner.reader.group_of(owner)
    }

    /// Returns whether a majority of the owner's group is reachable.
    pub(crate) fn reaches_owner(&self, owner: OwnerKey) -> bool {
        self.inner.proposer.reaches_owner(owner)
    }

    /// Returns whether a group with a majority is being moved to disks with space. Any other move may never end.
    pub(crate) fn has_advancing_moves(&self, placement: &placement::Placement) -> bool {
        let mut moving = placement.groups.values().filter(|record| !record.is_settled());
        moving.any(|record| {
            self.inner.proposer.reaches_majority(record.group) && !placement.waits_for_space(record, &record.target)
        })
    }

    pub(crate) fn reaches_all_voters(&self, owner: OwnerKey) -> bool {
        let placement = self.inner.proposer.placement();
        placement.voters(placement.group_of(owner)).iter().all(|voter| self.inner.reader.is_up(*voter))
    }

    /// Returns a value that changes with every change in the route's group. For the system group, it comes from this
    /// node's own copy.
    pub async fn log_position(&self, route: Route) -> Result<Option<Bytes>> {
        let applied = |group| move |view: &dyn MetadataView| view.get(&GroupSpace(group).applied());
        match route {
            Route::System => self.read_own_copy(applied(GroupId::SYSTEM)).await,
            Route::Owner(owner) => self.read(route, applied(self.group_of(owner))).await,
        }
    }

    /// Whether this node leads the system group, as far as it knows.
    pub fn leads_system(&self) -> bool {
        self.inner.proposer.leads_group(GroupId::SYSTEM)
    }

    /// Returns the groups that this node leads as far as it knows, each with the index that it has applied.
    pub(crate) fn led_groups(&self) -> BTreeMap<GroupId, Option<u64>> {
        self.inner.proposer.led_groups()
    }

    /// Whether this node leads the owner's group and reaches a majority of it, as far as it knows.
    pub fn leads(&self, owner: OwnerKey) -> bool {
        self.inner.proposer.leads(owner)
    }

    pub fn remotes(&self) -> Remotes {
        Remotes::new(self.clone(), self.inner.host.remote_clients().clone())
    }

    pub fn clock(&self) -> &ClusterClock {
        &self.inner.clock
    }

    /// Returns the earliest that the current time can be. Anything that deletes or unlocks must use this time.
    pub fn now_ms(&self) -> u64 {
        self.inner.clock.range().earliest_ms
    }

    /// Returns the latest that the current time can be. Anything that grants access is dated, and expires, by this
    /// time.
    pub fn latest_time(&self) -> LatestTime {
        LatestTime { unix_ms: self.inner.clock.range().latest_ms }
    }

    fn new_request_id(&self, time_ms: u64) -> RequestId {
        let mut id = [0; 16];
        id[..6].copy_from_slice(&time_ms.to_be_bytes()[2..]);
        self.inner.random.fill(&mut id[6..]);
        RequestId(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::account;
    use crate::metadata::system_change::SystemChange;
    use crate::testing::{TestEngine, initialize};
    use crate::{Cluster, ClusterOptions};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_command_above_the_level_of_the_cluster_is_refused() {
        let engine = TestEngine::new();
        let options = ClusterOptions { newest_level: Level::FIRST, ..ClusterOptions::default() };
        let cluster = Cluster::start(options, engine.open().await).await.unwrap();
        initialize(&cluster).await;
        let metadata = cluster.metadata();

        let create = SystemChange::CreateSpace { name: "space".to_owned(), quota_bytes: None };
        let error = metadata.commit(Change::System(create)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert_eq!(error.to_string(), "this requires the new release on all machines of the cluster");
        assert!(metadata.read(Route::System, account::space::spaces).await.unwrap().is_empty());
    }
}
