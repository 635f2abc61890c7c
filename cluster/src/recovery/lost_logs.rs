//! Asks the other voters what a node may have promised before its database was damaged (docs/internals/damage.md). This
//! module implements the call `REPLICA_POSITIONS`, and decides whether the database may be replaced.
//!
//! A database is replaced only if all other voters of every group have answered, so that the new vote and promise cover
//! whatever the node voted for or confirmed, and only if one of those voters has an undamaged copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::log_store::LostLog;

use crate::client::placement::PlacementView;
use crate::error::Result;
use crate::id::{GroupId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload, Peers};
use crate::raft::{LogPosition, StoredReplica, lost_log};

/// Timeout of the call. It is long because the other node has to read through its logs to answer.
const CALL_LIMIT: Duration = Duration::from_secs(20);

/// Why a database cannot be replaced now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplacementBlocker {
    #[error("no other disk answers")]
    Alone,
    #[error("no other disk that answers has a complete copy of group {}", .0.0)]
    OnlyCopy(GroupId),
    #[error("disk {}, a voter of group {}, does not answer", .0.0, .1.0)]
    Unreachable(NodeId, GroupId),
    #[error("disk {}, a voter of group {}, has not caught up", .0.0, .1.0)]
    Behind(NodeId, GroupId),
    #[error("the other voters of group {} are damaged, too", .0.0)]
    AllDamaged(GroupId),
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("positions of replicas")]
struct Positions {
    is_damaged: bool,
    /// All groups that the answering node knows of.
    groups: Vec<GroupId>,
    /// The node's replicas, except those that lack entries which they have confirmed.
    replicas: Vec<Position>,
}

#[derive(Clone, Debug, PartialEq, Field)]
struct Position {
    group: GroupId,
    /// The voters of the group: one set, or two sets during a membership change (joint consensus).
    voters: Vec<Vec<NodeId>>,
    term: u64,
    end_term: u64,
    end_leader: u64,
    end_index: u64,
}

impl Position {
    fn end(&self) -> LogPosition {
        LogPosition { term: self.end_term, leader: self.end_leader, index: self.end_index }
    }
}

/// For each group, the highest term and the end of the longest log.
type Bounds = BTreeMap<GroupId, (u64, LogPosition)>;

/// Returns the vote and the promised log position of each group, with which the new database of `node` starts. The
/// result is valid only if `node` was stopped before the call, and never runs with the old database again.
pub async fn lost_logs(peers: &Peers, node: NodeId, others: &[NodeId]) -> Result<Vec<LostLog>, ReplacementBlocker> {
    let mut bounds = bounds_for_all_groups(node, &fetch_positions(peers, others).await)?;
    // Ask a second time, because an entry may have been replicated from a node that had not answered yet to a node that
    // had.
    for (group, (term, end)) in bounds_for_all_groups(node, &fetch_positions(peers, others).await)? {
        let known = bounds.entry(group).or_insert((term, end));
        *known = (known.0.max(term), known.1.max(end));
    }
    Ok(bounds.into_iter().map(|(group, (term, end))| lost_log(group, node, term, end)).collect())
}

async fn fetch_positions(peers: &Peers, others: &[NodeId]) -> BTreeMap<NodeId, Positions> {
    let calls =
        others.iter().map(|other| (*other, peers.call(*other, Method::REPLICA_POSITIONS, Vec::new(), CALL_LIMIT)));
    let answers =
        calls.map(|(other, call)| async move { Some((other, Positions::from_bytes(&call.await.ok()?).ok()?)) });
    join_all(answers.collect::<Vec<_>>()).await.into_iter().flatten().collect()
}

fn bounds_for_all_groups(node: NodeId, answers: &BTreeMap<NodeId, Positions>) -> Result<Bounds, ReplacementBlocker> {
    let groups: BTreeSet<GroupId> = answers.values().flat_map(|answer| answer.groups.iter().copied()).collect();
    if groups.is_empty() {
        return Err(ReplacementBlocker::Alone);
    }
    groups.into_iter().map(|group| Ok((group, bounds_for_group(node, group, answers)?))).collect()
}

fn bounds_for_group(
    node: NodeId,
    group: GroupId,
    answers: &BTreeMap<NodeId, Positions>,
) -> Result<(u64, LogPosition), ReplacementBlocker> {
    let mut replicas = BTreeMap::new();
    for (other, answer) in answers {
        replicas.extend(answer.replicas.iter().find(|replica| replica.group == group).map(|replica| (*other, replica)));
    }
    let longest = replicas.values().max_by_key(|replica| replica.end()).ok_or(ReplacementBlocker::OnlyCopy(group))?;
    if longest.voters.is_empty() || longest.voters.iter().any(|set| set.iter().all(|voter| *voter == node)) {
        return Err(ReplacementBlocker::OnlyCopy(group));
    }
    let mut voters = longest.voters.iter().flatten().filter(|voter| **voter != node);
    if let Some(voter) = voters.clone().find(|voter| !replicas.contains_key(voter)) {
        let blocker =
            if answers.contains_key(voter) { ReplacementBlocker::Behind } else { ReplacementBlocker::Unreachable };
        return Err(blocker(*voter, group));
    }
    if voters.all(|voter| answers.get(voter).is_none_or(|answer| answer.is_damaged)) {
        return Err(ReplacementBlocker::AllDamaged(group));
    }
    Ok((replicas.values().map(|replica| replica.term).fold(0, u64::max), longest.end()))
}

pub(crate) fn positions_handler(engine: Arc<StorageEngine>, placement: PlacementView) -> impl Handler {
    move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let engine = engine.clone();
        let known = placement.current().known_groups().collect();
        Box::pin(async move { Ok(vec![positions(&engine, known).await?.to_bytes()]) })
    }
}

async fn positions(engine: &StorageEngine, mut groups: BTreeSet<GroupId>) -> Result<Positions> {
    groups.extend(engine.log_store().groups().into_iter().map(GroupId));
    let mut replicas = Vec::new();
    for group in groups.iter().copied() {
        let Some(replica) = StoredReplica::read(engine, group).await? else { continue };
        if replica.is_behind_promise(engine)? {
            continue;
        }
        let voters = replica.voters.iter().map(|set| set.iter().copied().collect()).collect();
        let LogPosition { term: end_term, leader: end_leader, index: end_index } = replica.end;
        replicas.push(Position { group, voters, term: replica.term, end_term, end_leader, end_index });
    }
    let is_damaged = engine.disk().poison().damage().is_some();
    Ok(Positions { is_damaged, groups: groups.into_iter().collect(), replicas })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(7);

    /// Runs the check for node 1. Each answer has a node, its sets of voters (empty if it has no replica), its term and
    /// its last index.
    fn check(answers: &[(u64, &[&[u64]], u64, u64)], damaged: &[u64]) -> Result<(u64, u64), ReplacementBlocker> {
        let answer = |(node, sets, term, end_index): &(u64, &[&[u64]], u64, u64)| {
            let voters = sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
            let replica =
                Position { group: GROUP, voters, term: *term, end_term: 1, end_leader: 2, end_index: *end_index };
            let replicas = if sets.is_empty() { vec![] } else { vec![replica] };
            (NodeId(*node), Positions { is_damaged: damaged.contains(node), groups: vec![GROUP], replicas })
        };
        bounds_for_all_groups(NodeId(1), &answers.iter().map(answer).collect())
            .map(|bounds| (bounds[&GROUP].0, bounds[&GROUP].1.index))
    }

    #[test]
    fn the_highest_term_and_the_longest_log_of_all_voters_count() {
        let all: &[&[u64]] = &[&[1, 2, 3]];
        assert_eq!(check(&[(2, all, 4, 90), (3, all, 6, 80)], &[]), Ok((6, 90)));
        assert_eq!(check(&[(2, all, 4, 90), (3, all, 6, 80)], &[2]), Ok((6, 90)));
        assert_eq!(check(&[(2, all, 4, 90)], &[]), Err(ReplacementBlocker::Unreachable(NodeId(3), GROUP)));
        assert_eq!(check(&[(2, all, 4, 90), (3, &[], 0, 0)], &[]), Err(ReplacementBlocker::Behind(NodeId(3), GROUP)));
        let changing: &[&[u64]] = &[&[1, 2, 3], &[1, 2, 4]];
        assert_eq!(
            check(&[(2, changing, 4, 91), (3, all, 4, 90)], &[]),
            Err(ReplacementBlocker::Unreachable(NodeId(4), GROUP))
        );
    }

    #[test]
    fn the_last_good_copy_is_not_replaced() {
        assert_eq!(check(&[], &[]), Err(ReplacementBlocker::Alone));
        assert_eq!(check(&[(2, &[], 0, 0)], &[]), Err(ReplacementBlocker::OnlyCopy(GROUP)));
        assert_eq!(
            check(&[(2, &[&[1]], 1, 9)], &[]),
            Err(ReplacementBlocker::OnlyCopy(GROUP)),
            "a learner may lack entries"
        );
        assert_eq!(check(&[(2, &[&[1, 2], &[1]], 1, 9)], &[]), Err(ReplacementBlocker::OnlyCopy(GROUP)));
        assert_eq!(check(&[(2, &[&[1, 2]], 1, 9)], &[2]), Err(ReplacementBlocker::AllDamaged(GROUP)));
    }
}
