//! Metadata service: answers the proposals, read index requests and remote views that other nodes send to this node's
//! groups. Only a view and a relayed proposal may call a third node, which is the leader, so calls never form a cycle.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_types::format::{Decoder, Record};
use tokio::time::Instant;

use crate::blocking;
use crate::client::open_views::OpenViews;
use crate::client::prefetch::{Prefetch, Prefetched};
use crate::client::proposal_checks::ProposalAdmission;
use crate::client::proposer::ATTEMPT_TIME_MAX;
use crate::client::reader::Reader;
use crate::client::remote_view::{CALL_TIME_MAX, page};
use crate::client::routing::Routing;
use crate::client::wire::{
    AwaitReplicasRequest, CloseViewRequest, GetAnswer, GetRequest, HasVoteAnswer, HasVoteRequest, OpenViewAnswer,
    OpenViewRequest, ProposeAnswer, ProposeRequest, ReadIndexAnswer, ReadIndexRequest, ScanRequest,
};
use crate::error::{Error, ErrorKind, Result};
use crate::id::GroupId;
use crate::metadata::command::Command;
use crate::metadata::view::MetadataView;
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::raft::Group;
use crate::store_view::StoreView;

/// A page ends after this many bytes of records.
const PAGE_BYTES: usize = 1024 * 1024;

struct MetadataService {
    routing: Routing,
    admission: ProposalAdmission,
    reader: Reader,
    views: OpenViews,
}

/// Adds the handlers of metadata to `handlers`.
pub(crate) fn with_metadata_handlers(
    handlers: Handlers,
    routing: Routing,
    admission: ProposalAdmission,
    views: OpenViews,
) -> Handlers {
    let reader = Reader::new(routing.clone());
    let service = Arc::new(MetadataService { routing, admission, reader, views });
    handlers
        .with(Method::PROPOSE, method_handler(&service, MetadataService::propose))
        .with(Method::RELAY_PROPOSAL, method_handler(&service, MetadataService::relay_proposal))
        .with(Method::READ_INDEX, method_handler(&service, MetadataService::read_index))
        .with(Method::HAS_VOTE, method_handler(&service, MetadataService::has_vote))
        .with(Method::AWAIT_REPLICAS, method_handler(&service, MetadataService::await_replicas))
        .with(Method::VIEW_OPEN, method_handler(&service, MetadataService::open_view))
        .with(Method::VIEW_GET, method_handler(&service, MetadataService::get))
        .with(Method::VIEW_SCAN, method_handler(&service, MetadataService::scan))
        .with(Method::VIEW_CLOSE, method_handler(&service, MetadataService::close_view))
}

type Answer = BoxFuture<'static, Result<Payload>>;

fn method_handler<F, A>(
    service: &Arc<MetadataService>,
    method: F,
) -> impl Fn(Caller, Bytes) -> Answer + Send + Sync + 'static
where
    F: Fn(Arc<MetadataService>, Bytes) -> A + Copy + Send + Sync + 'static,
    A: Future<Output = Result<Payload>> + Send + 'static,
{
    let service = service.clone();
    move |_from, payload| Box::pin(method(service.clone(), payload))
}

/// Returns the group of a proposal, and its encoded command.
fn split_proposal(payload: &Bytes) -> Result<(GroupId, Bytes)> {
    let mut decoder = Decoder::new(payload);
    let ProposeRequest { group } = Record::decode(&mut decoder)?;
    Ok((group, payload.slice(payload.len() - decoder.remaining()..)))
}

impl MetadataService {
    async fn propose(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let (group, command) = split_proposal(&payload)?;
        let replica = self.group(group)?;
        let decoded = Command::decode(&command)?;
        self.admission.admit_time(&replica, &decoded)?;
        self.admission.admit(&replica, &decoded.change)?;
        let answer = match replica.propose(command).await {
            Ok(outcome) => ProposeAnswer::Decided { outcome },
            Err(error) if error.kind() == ErrorKind::NotLeader => {
                ProposeAnswer::NotLeader { leader: replica.leader_hint().filter(|leader| *leader != self.routing.node) }
            }
            Err(error) => return Err(error),
        };
        Ok(vec![answer.to_bytes()])
    }

    /// Passes a proposal on to the leader, for a node that cannot reach it.
    async fn relay_proposal(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let (group, command) = split_proposal(&payload)?;
        let replica = self.group(group)?;
        self.admission.admit_relayed(&Command::decode(&command)?)?;
        // Usually the leader has died. A call to it would delay the proposer, and leave the outcome unknown.
        let leader = if replica.hears_leader() { replica.leader_hint() } else { None };
        match leader {
            Some(leader) if leader == self.routing.node => self.propose(payload).await,
            Some(leader) => {
                Ok(vec![self.routing.peers.call(leader, Method::PROPOSE, vec![payload], ATTEMPT_TIME_MAX).await?])
            }
            None => Ok(vec![ProposeAnswer::NotLeader { leader: None }.to_bytes()]),
        }
    }

    async fn read_index(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let ReadIndexRequest { group } = Record::from_bytes(&payload)?;
        let index = self.group(group)?.read_index().await?;
        Ok(vec![ReadIndexAnswer { index }.to_bytes()])
    }

    async fn has_vote(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let HasVoteRequest { group } = Record::from_bytes(&payload)?;
        Ok(vec![HasVoteAnswer { has_vote: self.routing.has_vote(group).await? }.to_bytes()])
    }

    async fn await_replicas(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let AwaitReplicasRequest { group, owner } = Record::from_bytes(&payload)?;
        self.reader.await_replicas_on(&*self.group(group)?, owner).await?;
        Ok(Payload::new())
    }

    async fn open_view(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let arrived_at = Instant::now();
        let OpenViewRequest { group, owner, prefetch, finished_views } = Record::from_bytes(&payload)?;
        finished_views.into_iter().for_each(|view| self.views.close(view));
        let replica = self.group(group)?;
        // The caller asks another replica, instead of waiting for this one.
        if replica.is_catching_up() {
            return Err(Error::new(ErrorKind::Unavailable, format!("group {} is far behind on this disk", group.0)));
        }
        if replica.is_leaving() {
            return Err(Error::new(ErrorKind::Unavailable, format!("group {} is leaving this disk", group.0)));
        }
        let view = self.reader.local_view(&replica, owner, 0).await?;
        // Count the load here, since this node is usually the leader. A node that has a replica reads from its own.
        if let Some(owner) = owner {
            replica.count_work(owner);
        }
        let (prefetched, view) = self.prefetch(view, prefetch).await?;
        // The caller has given up, so it would never close the view.
        if arrived_at.elapsed() >= CALL_TIME_MAX {
            return Err(Error::new(
                ErrorKind::Unavailable,
                format!("group {} was read too slowly on this disk", group.0),
            ));
        }
        let answer = OpenViewAnswer { view: self.views.open(view)?, leader: replica.leader_hint(), prefetched };
        Ok(vec![answer.to_bytes_at(self.routing.level.current())])
    }

    async fn prefetch(&self, mut view: StoreView, prefetch: Option<Prefetch>) -> Result<(Prefetched, StoreView)> {
        let Some(prefetch) = prefetch else { return Ok((Prefetched::default(), view)) };
        match view.try_in_memory(|view| prefetch.read(view)) {
            Some(prefetched) => Ok((prefetched, view)),
            None => self.read(move || Ok((prefetch.read(&view), view))).await,
        }
    }

    async fn get(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let GetRequest { view, key } = Record::from_bytes(&payload)?;
        let view = self.views.get(view)?;
        let value = self.read(move || view.get(&key)).await?;
        Ok(vec![GetAnswer { value: value.map(Vec::from) }.to_bytes()])
    }

    async fn scan(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let request: ScanRequest = Record::from_bytes(&payload)?;
        let view = self.views.get(request.view)?;
        let answer = self.read(move || page(&*view, &request, PAGE_BYTES)).await?;
        Ok(vec![answer.to_bytes()])
    }

    async fn read<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        let system = self.routing.groups.system();
        let permit = system.acquire_query_thread().await;
        let _reading = system.track_read();
        blocking::run("read metadata", move || {
            let _permit = permit;
            work()
        })
        .await
    }

    async fn close_view(self: Arc<Self>, payload: Bytes) -> Result<Payload> {
        let CloseViewRequest { view } = Record::from_bytes(&payload)?;
        self.views.close(view);
        Ok(Payload::new())
    }

    fn group(&self, group: GroupId) -> Result<Arc<Group>> {
        let replica = self.routing.local_group(group).ok().filter(|replica| !replica.should_be_avoided());
        let context = || format!("group {} is not open on this disk, or the disk is slow or has failed", group.0);
        replica.ok_or_else(|| Error::new(ErrorKind::NotFound, context()))
    }
}
