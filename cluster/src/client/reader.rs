//! Reader: gets a state of a group that contains every change acknowledged before the read. It asks the leader for the
//! read index and waits until this node has applied it, or it reads on another node.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use onggi_types::format::Record;
use onggi_types::id::mix64;

use crate::blocking;
use crate::client::prefetch::LazyPrefetch;
use crate::client::proposer::Attempts;
use crate::client::read_index_calls::ReadIndexCalls;
use crate::client::remote_view::RemoteView;
use crate::client::routing::Routing;
use crate::client::wire::{AwaitReplicasRequest, HasVoteAnswer, HasVoteRequest, ReadIndexAnswer, ReadIndexRequest};
use crate::client::{MetadataClient, Route, SystemReplica};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::membership::{NodeRecord, NodeState};
use crate::metadata::view::MetadataView;
use crate::peer::Method;
use crate::raft::Group;
use crate::store_view::StoreView;

/// The timeout of one attempt. A leader that has lost its majority does not answer.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(1);

/// How often a query that waits for this node's disk checks whether that is slow.
const SLOW_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The most times that a query restarts because its replica has stopped answering.
const RESTARTS_MAX: u32 = 2;

/// One in this many reads of this node's own replicas is counted as work, for all of them.
const READS_PER_SAMPLE: u64 = 32;

/// Queries and their answers are boxed, so that reading is compiled once, and not for each of hundreds of queries.
pub(crate) type Query = Arc<dyn Fn(&dyn MetadataView) -> Result<Answer> + Send + Sync>;
pub(crate) type Answer = Box<dyn Any + Send>;

pub(crate) fn boxed<T: Send + 'static>(
    query: impl Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
) -> Query {
    Arc::new(move |view| Ok(Box::new(query(view)?)))
}

pub(crate) fn unboxed<T: 'static>(answer: Result<Answer>) -> Result<T> {
    Ok(*downcast(answer?))
}

pub(crate) fn downcast<T: 'static>(answer: Answer) -> Box<T> {
    match answer.downcast() {
        Ok(answer) => answer,
        Err(_) => unreachable!("a query answers with its own type"),
    }
}

/// A state that contains every change acknowledged before it was asked for.
pub(crate) enum CurrentView {
    /// On this node's own replica.
    Local(StoreView),
    /// On the replica of the system group that the disks of this process share.
    Shared(StoreView, Arc<Group>),
    Remote(RemoteView),
}

impl CurrentView {
    /// Runs `query` on the view: at once if memory can answer, and otherwise on a thread that may block.
    pub async fn run_query(mut self, reader: &Reader, query: Query) -> Result<Answer> {
        let from_memory = match &mut self {
            Self::Local(view) | Self::Shared(view, _) => view.try_in_memory(&*query),
            Self::Remote(view) => view.prefetched().try_query(&*query),
        };
        if let Some(answer) = from_memory {
            return answer;
        }
        if let Self::Shared(view, holder) = self {
            // If the holder's disk hangs, it must not take up the threads of this one.
            return on_thread_of(Some(&holder), move || query(&view)).await;
        }
        let is_local = self.is_local();
        let view = self.into_boxed();
        reader.on_thread(is_local, move || query(&*view)).await
    }

    pub fn is_local(&self) -> bool {
        !matches!(self, Self::Remote(_))
    }

    /// Boxes the view. Its reads block, on the disk or on another node.
    pub fn into_boxed(self) -> Box<dyn MetadataView + Send> {
        match self {
            Self::Local(view) | Self::Shared(view, _) => Box::new(view),
            Self::Remote(view) => Box::new(view),
        }
    }
}

/// Runs a query that may wait for the disk of `replica`, or without one, for another node.
async fn on_thread_of<T: Send + 'static>(
    replica: Option<&Arc<Group>>,
    query: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let permit = match replica {
        Some(replica) => Some(replica.acquire_query_thread().await),
        None => None,
    };
    blocking::run_on_view("read metadata", move || {
        let _permit = permit;
        query()
    })
    .await
}

#[derive(Clone)]
pub(crate) struct Reader {
    routing: Routing,
    read_index_calls: ReadIndexCalls,
    local_reads: Arc<AtomicU64>,
}

impl Reader {
    pub fn new(routing: Routing) -> Self {
        Self { routing, read_index_calls: ReadIndexCalls::default(), local_reads: Arc::default() }
    }

    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.routing.placement.group_of(owner)
    }

    pub fn read(&self, route: Route, query: Query) -> BoxFuture<'_, Result<Answer>> {
        self.read_with_prefetch(route, query, None)
    }

    #[inline(never)]
    pub(super) fn read_with_prefetch<'a>(
        &'a self,
        route: Route,
        query: Query,
        prefetch: LazyPrefetch<'a>,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            if let Some(answer) = self.query_in_process_leader(route, &query) {
                return answer;
            }
            let mut restarts = 0;
            loop {
                let view = self.view_for(|| self.target_of(route), prefetch).await?;
                let is_local = view.is_local();
                if is_local && let Route::Owner(owner) = route {
                    self.count_local_read(owner);
                }
                let may_restart = restarts < RESTARTS_MAX;
                restarts += 1;
                let answer = tokio::select! {
                    biased;
                    answer = view.run_query(self, query.clone()) => answer,
                    () = self.wait_until_replica_is_avoided(route), if is_local && may_restart => continue,
                };
                match answer {
                    Err(error) if error.kind() == ErrorKind::Unavailable && !is_local && may_restart => {}
                    answer => return answer,
                }
            }
        })
    }

    /// Answers for a group without a replica on this node, if its leader is another disk of this process and has the
    /// records in memory. A read that needs the disk goes through a remote view, which gives up if that disk hangs.
    fn query_in_process_leader(&self, route: Route, query: &Query) -> Option<Result<Answer>> {
        let Route::Owner(owner) = route else { return None };
        let group = self.routing.placement.group_of(owner);
        if self.routing.groups.find(group).is_some() {
            return None;
        }
        let placement = self.routing.placement.current();
        let replica_on = |node: &NodeId| Group::in_process(&self.routing.peers, *node, group);
        let leader = placement.voters(group).iter().filter_map(replica_on).find(|replica| replica.is_leader())?;
        let mut view = leader.try_linearizable_view().filter(|view| view.covers(owner))?;
        let answer = view.try_in_memory(&**query)?;
        leader.count_work(owner);
        Some(answer)
    }

    /// Counts a read of this node's replica as work of a leader in this process, if a split would let another disk of this
    /// machine help. One disk takes all requests of a machine, so no other count would show these reads.
    fn count_local_read(&self, owner: OwnerKey) {
        // The hash keeps requests that alternate between owners from always being counted for the same one.
        if !mix64(self.local_reads.fetch_add(1, Ordering::Relaxed)).is_multiple_of(READS_PER_SAMPLE) {
            return;
        }
        let placement = self.routing.placement.current();
        let Some(own) = placement.nodes.get(&self.routing.node) else { return };
        let group = placement.group_of(owner);
        let voters = placement.voters(group);
        let could_help = |other: &NodeRecord| {
            other.host == own.host
                && other.state == NodeState::Active
                && !voters.contains(&other.node)
                && placement.role(other.node).tier <= placement.role(own.node).tier
        };
        if !placement.nodes.values().any(could_help) {
            return;
        }
        let siblings = voters.iter().filter_map(|node| Group::in_process(&self.routing.peers, *node, group));
        if let Some(leader) =
            self.routing.groups.find(group).into_iter().chain(siblings).find(|replica| replica.is_leader())
        {
            (0..READS_PER_SAMPLE).for_each(|_| leader.count_work(owner));
        }
    }

    /// Runs a query that may wait for this node's disk, if `is_local`, or else for another node.
    pub async fn on_thread<T: Send + 'static>(
        &self,
        is_local: bool,
        query: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        on_thread_of(is_local.then(|| self.routing.groups.system()), query).await
    }

    /// Waits until reads should avoid this node's replica, because its disk is slow or has failed. Race it against a
    /// read of that replica.
    pub async fn wait_until_replica_is_avoided(&self, route: Route) {
        let (group, system) = match route {
            Route::System => (None, self.routing.system.replica()),
            Route::Owner(owner) => (Some(self.routing.placement.group_of(owner)), self.routing.groups.system().clone()),
        };
        tokio::time::sleep(SLOW_CHECK_INTERVAL).await;
        let groups = &self.routing.groups;
        let _reading = system.track_read();
        // A view outlives a replica that has left this node. The system group is on the same disk.
        let replica = || group.and_then(|group| groups.find(group)).unwrap_or_else(|| system.clone());
        let serves = |here: Arc<Group>| here.is_participating() && !here.should_be_avoided();
        while serves(replica()) {
            tokio::time::sleep(SLOW_CHECK_INTERVAL).await;
        }
    }

    pub async fn view(&self, route: Route) -> Result<CurrentView> {
        self.view_for(|| self.target_of(route), None).await
    }

    /// Called for each attempt, because the owner may have moved to another group.
    fn target_of(&self, route: Route) -> (GroupId, Option<OwnerKey>) {
        match route {
            Route::System => (GroupId::SYSTEM, None),
            Route::Owner(owner) => (self.routing.placement.group_of(owner), Some(owner)),
        }
    }

    pub fn system_replica(&self) -> &SystemReplica {
        &self.routing.system
    }

    /// Runs `query` on this machine's state of the system group, which may be behind.
    pub async fn read_own_copy(&self, query: Query) -> Result<Answer> {
        match self.routing.system.copy() {
            Some(replica) => self.view_on(replica.local_view()?, replica).run_query(self, query).await,
            None => self.read(Route::System, query).await,
        }
    }

    fn view_on(&self, view: StoreView, replica: Arc<Group>) -> CurrentView {
        if replica.node() == self.routing.node { CurrentView::Local(view) } else { CurrentView::Shared(view, replica) }
    }

    pub async fn view_of_group(&self, group: GroupId) -> Result<CurrentView> {
        self.view_for(|| (group, None), None).await
    }

    /// Waits until this node has applied the system group's log beyond `index`, and returns the new position. Never
    /// returns once this node's replica has failed.
    pub async fn wait_for_system_index_after(&self, index: Option<u64>) -> u64 {
        self.routing.system.wait_applied_beyond(index).await
    }

    async fn view_for(
        &self,
        target: impl Fn() -> (GroupId, Option<OwnerKey>) + Send,
        prefetch: LazyPrefetch<'_>,
    ) -> Result<CurrentView> {
        let mut attempts = Attempts::new();
        loop {
            self.routing.check_running()?;
            let (group, owner) = target();
            let error = match self.attempt(group, owner, prefetch, attempts.number()).await {
                Ok(view) => return Ok(view),
                Err(error) => error,
            };
            let is_retryable = matches!(
                error.kind(),
                ErrorKind::NotLeader | ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Overloaded
            );
            if !is_retryable {
                return Err(error);
            }
            if !attempts.next(self.routing.reaches_majority(group)).await {
                return Err(Error::caused_by(ErrorKind::Unavailable, format!("read group {}", group.0), error));
            }
        }
    }

    async fn attempt(
        &self,
        group: GroupId,
        owner: Option<OwnerKey>,
        prefetch: LazyPrefetch<'_>,
        attempt: u32,
    ) -> Result<CurrentView> {
        match self.routing.current_group(group) {
            Some(replica) => Ok(self.view_on(self.local_view(&replica, owner, attempt).await?, replica)),
            None => Ok(CurrentView::Remote(
                Box::pin(RemoteView::open(&self.routing, group, owner, prefetch, attempt)).await?,
            )),
        }
    }

    /// Returns a current view of this node's own replica. Fails with `Unavailable` if the group does not hold `owner`
    /// in that state.
    pub async fn local_view(&self, group: &Group, owner: Option<OwnerKey>, attempt: u32) -> Result<StoreView> {
        let view = self.linearizable_local_view(group, attempt).await?;
        match owner {
            Some(owner) if !view.covers(owner) => {
                let context = format!("group {} does not decide for this owner", group.id().0);
                Err(Error::new(ErrorKind::Unavailable, context))
            }
            _ => Ok(view),
        }
    }

    async fn linearizable_local_view(&self, group: &Group, attempt: u32) -> Result<StoreView> {
        match tokio::time::timeout(ATTEMPT_TIME_MAX, group.linearizable_view()).await {
            Ok(Ok(view)) => return Ok(view),
            Ok(Err(error)) if error.kind() == ErrorKind::NotLeader => {}
            Ok(Err(error)) => return Err(error),
            Err(_elapsed) => {
                let Some(index) = group.local_read_index() else {
                    return Err(Error::new(ErrorKind::Unavailable, "no majority confirmed this leader"));
                };
                group.record_overdue(index);
                return Err(Error::new(ErrorKind::Unavailable, "this disk has not applied the group's last changes"));
            }
        }
        let id = group.id();
        let leader = self.routing.leader(id, attempt).filter(|leader| *leader != self.routing.node);
        let Some(leader) = leader else {
            return Err(Error::new(ErrorKind::NotLeader, format!("group {} has no leader yet", id.0)));
        };
        // Boxed, so that it does not enlarge the future of every read.
        let index = Box::pin(self.read_index_calls.read_index(id, self.ask_for_read_index(leader, id))).await;
        let index = index.inspect_err(|_| group.note_failed_read_index())?;
        if group.uses_feed() && group.applied_index() < Some(index) {
            self.routing.system.note_awaited(index);
        }
        group.wait_applied(index, ATTEMPT_TIME_MAX).await.inspect_err(|_| group.record_overdue(index))?;
        group.local_view()
    }

    async fn ask_for_read_index(&self, leader: NodeId, group: GroupId) -> Result<u64> {
        let request = vec![ReadIndexRequest { group }.to_bytes()];
        let answer = self.routing.peers.call(leader, Method::READ_INDEX, request, ATTEMPT_TIME_MAX).await;
        let answer = answer.map_err(|error| {
            // A read changes nothing, so it can be retried after any error.
            Error::caused_by(ErrorKind::Unavailable, format!("ask disk {} for a read index", leader.0), error)
        })?;
        Ok(ReadIndexAnswer::from_bytes(&answer)?.index)
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.routing.is_up(node)
    }

    /// Asks a node whether it is a voter of the group.
    pub async fn has_vote(&self, node: NodeId, group: GroupId) -> Result<bool> {
        if node == self.routing.node {
            return self.routing.has_vote(group).await;
        }
        let request = vec![HasVoteRequest { group }.to_bytes()];
        let answer = self.routing.peers.call(node, Method::HAS_VOTE, request, ATTEMPT_TIME_MAX).await?;
        Ok(HasVoteAnswer::from_bytes(&answer)?.has_vote)
    }

    /// Waits briefly until every replica of the owner's group has logged all changes that were acknowledged before the
    /// call. It asks the replicas in turn, because a read in this process leaves no hint of the leader.
    pub async fn await_replicas(&self, owner: OwnerKey) -> Result<()> {
        let placement = self.routing.placement.current();
        let group = placement.group_of(owner);
        if let Some(leader) = self.routing.local_group(group).ok().filter(|replica| replica.is_leader()) {
            return self.await_replicas_on(&leader, owner).await;
        }
        let mut failure = Error::new(ErrorKind::Unavailable, format!("group {} has no leader", group.0));
        for node in placement.replicas(group).into_iter().filter(|node| *node != self.routing.node) {
            let request = vec![AwaitReplicasRequest { group, owner }.to_bytes()];
            match self.routing.peers.call(node, Method::AWAIT_REPLICAS, request, ATTEMPT_TIME_MAX).await {
                Ok(_) => return Ok(()),
                // A follower answers `NotFound` if its disk is slow, or if the group is still to be moved there.
                Err(error) if matches!(error.kind(), ErrorKind::NotLeader | ErrorKind::NotFound) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Fails with `NotLeader` unless this replica leads its group.
    pub async fn await_replicas_on(&self, leader: &Group, owner: OwnerKey) -> Result<()> {
        let index = leader.read_index().await?;
        // After a split of the group, the owner's changes are in another log.
        self.local_view(leader, Some(owner), 0).await?;
        leader.await_replicas(index, ATTEMPT_TIME_MAX / 2).await
    }
}

impl MetadataClient {
    /// Makes one attempt at a linearizable read of the system group on `node`, or on a voter if `node` is down or slow.
    /// This works even if this node cannot reach the leader.
    pub(crate) async fn read_system_on<T, Q>(&self, node: NodeId, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: FnOnce(&dyn MetadataView) -> Result<T> + Send + 'static,
    {
        let routing = self.inner.reader.routing.with_leader_hint(GroupId::SYSTEM, node);
        let view = RemoteView::open(&routing, GroupId::SYSTEM, None, None, 0).await?;
        on_thread_of(None, move || query(&view)).await
    }
}
