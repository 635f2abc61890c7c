//! Tests that a group which has lost its majority continues on a replica that takes over, with all the data of that
//! replica.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use onggi_storage_engine::StorageEngine;
use onggi_types::format::{Level, Record};
use openraft::raft::VoteRequest;

use super::floor::first_position;
use super::message::{AppendRequest, SnapshotBegin, VoteMessage, encode_append};
use super::options::{LeaderId, LogId, Membership, StoredMembership, Vote};
use super::stored_replica::{LogPosition, StoredReplica, TakeOver};
use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Disk, Nodes, create_user, create_users_somewhere};
use crate::error::{ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::key::GroupSpace;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{Caller, Fence, FenceState, Handlers, HostFence, LogEnd, Method, Payload};
use crate::recovery::{self, Plan, Takeover};
use crate::testing::simulate;

async fn replica(nodes: &Nodes, node: NodeId) -> StoredReplica {
    let engine = nodes.stores_of_stopped(node).await;
    let replica = StoredReplica::read(&engine, GroupId::SYSTEM).await.expect("reads").expect("is there");
    engine.close().await.expect("closes");
    replica
}

async fn take_over(nodes: &Nodes, node: NodeId, replica: &StoredReplica, term: u64) -> Result<TakeOver> {
    let engine = nodes.stores_of_stopped(node).await;
    let taken = StoredReplica::take_over(&engine, GroupId::SYSTEM, node, replica.end, term).await;
    engine.close().await.expect("closes");
    taken
}

fn names(range: std::ops::Range<u32>) -> BTreeSet<String> {
    range.map(|number| format!("user-{number:02}")).collect()
}

#[test]
fn the_last_replica_takes_over_alone_and_gains_new_replicas() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        create_users_somewhere(&nodes, &ALL, names(0..10)).await;
        nodes.until_all_have(&ALL, &names(0..10)).await;
        // Berta misses later changes, and returns with less than Anna.
        nodes.kill(BERTA).await;
        create_users_somewhere(&nodes, &[ANNA, CLARA], names(10..20)).await;
        nodes.until_all_have(&[ANNA, CLARA], &names(0..20)).await;
        nodes.kill(CLARA).await;
        nodes.kill(ANNA).await;

        let anna = replica(&nodes, ANNA).await;
        let berta = replica(&nodes, BERTA).await;
        assert_eq!(anna.voters, [BTreeSet::from(ALL)]);
        assert!(anna.end > berta.end, "{anna:?} {berta:?}");
        let term = anna.term.max(berta.term) + 1;
        assert_eq!(take_over(&nodes, ANNA, &anna, term).await.expect("takes over"), TakeOver::Done);
        assert_eq!(take_over(&nodes, ANNA, &anna, term).await.expect("has taken over"), TakeOver::AlreadyDone);
        assert_eq!(replica(&nodes, ANNA).await.voters, [BTreeSet::from([ANNA])]);

        nodes.run(ANNA).await;
        create_user(nodes.leader_among(&[ANNA]).await, "after").await.expect("commits with Anna alone");
        let expected: BTreeSet<String> = names(0..20).into_iter().chain(["after".to_owned()]).collect();
        nodes.until_all_have(&[ANNA], &expected).await;

        // Berta still counts three voters. She asks for votes, and gets none.
        nodes.run(BERTA).await;
        nodes.leader_among(&[ANNA]).await.add_learner(BERTA).await.expect("adds Berta");
        nodes.until_all_have(&[ANNA, BERTA], &expected).await;
        nodes.make_voters(&[ANNA, BERTA]).await;
        create_users_somewhere(&nodes, &[ANNA, BERTA], names(20..22)).await;
        nodes.until("Berta has it", |nodes| nodes.users(BERTA).contains("user-21")).await;
    });
}

fn acknowledged(returning: NodeId, survivors: &[NodeId], end: LogEnd) -> FenceState {
    let survivors = survivors.iter().map(|node| node.0).collect();
    let fence = Fence { id: 7, fenced: vec![returning.0], survivors, outdated: Vec::new(), ends: vec![end] };
    FenceState { sequence: 1, own: None, acknowledged: Some(fence) }
}

#[test]
fn a_returning_replica_gets_no_majority_from_an_empty_one_and_leads_once_it_has_caught_up() {
    // Anna returns as the leader of the old voters, and Clara as a candidate.
    for (returning, best) in [(ANNA, CLARA), (CLARA, ANNA)] {
        simulate(1, async || {
            let mut nodes = Nodes::start_as_voters().await;
            create_users_somewhere(&nodes, &ALL, names(0..3)).await;
            nodes.until_all_have(&ALL, &names(0..3)).await;
            nodes.kill(BERTA).await;
            nodes.kill(best).await;
            let stored = replica(&nodes, best).await;
            let end = LogEnd { group: GroupId::SYSTEM.0, term: stored.term + 1, index: stored.end.index + 1 };
            take_over(&nodes, best, &stored, end.term).await.expect("takes over");
            nodes.fences[&returning].adopt(acknowledged(returning, &[best, BERTA], end));

            nodes.wipe(BERTA);
            nodes.run(BERTA).await;
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert!(nodes.system(returning).read_index().await.is_err());
            assert_eq!((nodes.system(BERTA).leader_hint(), nodes.system(BERTA).status().last_log_index), (None, None));

            nodes.run(best).await;
            create_users_somewhere(&nodes, &[best], names(3..4)).await;
            nodes.make_voters(&ALL).await;
            create_users_somewhere(&nodes, &ALL, names(4..5)).await;
            nodes.until_all_have(&ALL, &names(0..5)).await;

            // Berta misses a change, so only the replica that has returned can lead her.
            nodes.kill(BERTA).await;
            create_users_somewhere(&nodes, &[best, returning], names(5..6)).await;
            nodes.kill(best).await;
            nodes.run(BERTA).await;
            create_users_somewhere(&nodes, &[returning], names(6..7)).await;
            nodes.until_all_have(&[returning, BERTA], &names(0..7)).await;
        });
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_fence_stops_only_requests_to_the_survivor_from_before_the_takeover() {
    let methods = [Method::RAFT_VOTE, Method::RAFT_PRE_VOTE, Method::RAFT_APPEND, Method::RAFT_SNAPSHOT_BEGIN];
    let network = Network::new(NetworkOptions::default());
    let accept = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(ready(Ok(vec![]))) };
    for node in ALL {
        network
            .serve(node, methods.into_iter().fold(Handlers::new(), |handlers, method| handlers.with(method, accept)));
    }
    let fence = HostFence::default();
    fence.adopt(acknowledged(ANNA, &[BERTA], LogEnd { group: 300, term: 200, index: 9 }));
    let peers = fence.guard(network.peers(ANNA));

    // Clara stands for a disk that has replaced the survivor, and group 301 for a later split.
    let cases = [(BERTA, 300, 199, false), (BERTA, 300, 200, true), (BERTA, 301, 1, true), (CLARA, 300, 199, true)];
    for (to, group, term, is_sent) in cases {
        let group = GroupId(group);
        let leader_id = LeaderId { term, node_id: ANNA.0 };
        let vote = Vote { leader_id, committed: true };
        let request = VoteRequest {
            vote: Vote { leader_id: LeaderId { term: 900, node_id: ANNA.0 }, committed: false },
            last_log_id: Some(LogId { leader_id, index: 500 }),
            leadership_transfer_from: None,
        };
        let campaign = vec![VoteMessage::new(group, request).to_bytes()];
        let append = AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let begin = vec![SnapshotBegin { group, vote, file_bytes: 1 }.to_bytes()];
        let payloads = [campaign.clone(), campaign, encode_append(group, &append), begin];
        for (method, payload) in methods.into_iter().zip(payloads) {
            let answer = peers.call(to, method, payload, Duration::from_secs(1)).await;
            assert_eq!(answer.is_ok(), is_sent, "{method:?} to {to:?} in {group:?} with term {term}");
        }
    }
}

#[test]
fn a_takeover_is_refused_if_the_log_has_advanced() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(ANNA).await;
        let before = replica(&nodes, ANNA).await;
        nodes.run(ANNA).await;
        create_users_somewhere(&nodes, &ALL, names(0..3)).await;
        nodes.until_all_have(&ALL, &names(0..3)).await;
        nodes.kill(ANNA).await;
        let now = replica(&nodes, ANNA).await;
        let refused = take_over(&nodes, ANNA, &before, now.term + 1).await.expect_err("is too old");
        assert_eq!(refused.kind(), ErrorKind::Conflict);
        let refused = take_over(&nodes, ANNA, &now, now.term).await.expect_err("the term has been");
        assert_eq!(refused.kind(), ErrorKind::Conflict);
        assert_eq!(replica(&nodes, ANNA).await, now, "nothing was changed");
    });
}

/// Stores a group as a split does, and returns its position.
async fn store_unopened_group(engine: &StorageEngine, group: GroupId) -> LogPosition {
    let voters = Membership::new_with_defaults(vec![BTreeSet::from([ANNA.0, BERTA.0])], []);
    let first = first_position(&StoredMembership::new(None, voters));
    let mut batch = engine.metadata_store().batch();
    batch.put(&GroupSpace(group).applied(), &first.to_bytes());
    engine.metadata_store().apply(batch).expect("writes");
    StoredReplica::read(engine, group).await.expect("reads").expect("is there").end
}

#[test]
fn no_crash_leaves_a_takeover_without_the_record_of_its_loss() {
    simulate(1, async || {
        let disk = Disk::new();
        let engine = disk.open().await;
        let groups = [GroupId(7), GroupId(8)];
        let mut takeovers = Vec::new();
        for group in groups {
            let end = store_unopened_group(&engine, group).await;
            let lost = BTreeSet::from([BERTA.0]);
            let others = BTreeSet::new();
            takeovers.push(Takeover { group: group.0, node: ANNA.0, end, term: 1, lost, others });
        }
        let takeover_index = takeovers[0].end.index + 1;
        let plan = Plan {
            cluster: String::new(),
            takeovers,
            without_replica: Vec::new(),
            untouched: Vec::new(),
            unreadable_volumes: Vec::new(),
            level: Level::NEWEST.0,
        };
        let images = disk.kill_at_every_step();
        recovery::apply_with_loss(&plan, ANNA, &engine).await.expect("applies");
        engine.close().await.expect("closes");

        let mut seen = BTreeSet::new();
        let images = std::mem::take(&mut *images.lock());
        for image in images {
            let engine = image.open().await;
            let last = |group: GroupId| engine.log_store().state(group.0).expect("has a state").last;
            seen.insert(groups.map(last));
            engine.close().await.expect("closes");
        }
        let recorded = Some(takeover_index + 1);
        assert_eq!(seen, BTreeSet::from([[None, None], [recorded, None], [recorded, recorded]]));
    });
}

#[test]
fn a_group_that_was_split_off_but_never_opened_gets_a_log_without_a_gap() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(ANNA).await;
        let engine = nodes.stores_of_stopped(ANNA).await;
        let group = GroupId(7);
        let end = store_unopened_group(&engine, group).await;
        StoredReplica::take_over(&engine, group, ANNA, end, 1).await.expect("takes over");
        let log = engine.log_store().state(group.0).expect("has a log");
        assert_eq!((log.purged.is_some(), log.first), (true, Some(end.index + 1)));
        engine.close().await.expect("closes");
    });
}
