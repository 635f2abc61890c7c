//! Tests that a voter whose database was replaced catches up, and never helps to elect a leader that lacks the entries
//! which this voter had acknowledged.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::stored_replica::{StoredReplica, lost_log};
use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_users_somewhere};
use crate::id::{GroupId, NodeId};
use crate::testing::simulate;

const GROUP: GroupId = GroupId::SYSTEM;

/// Gives a stopped node a new disk, which has already received `entries` from a leader.
async fn replace(nodes: &mut Nodes, node: NodeId, longest: &StoredReplica, entries: Vec<(u64, Bytes)>) {
    nodes.wipe(node);
    let engine = nodes.stores_of_stopped(node).await;
    let lost = lost_log(GROUP, node, longest.term, longest.end);
    engine.log_store().save_vote(GROUP.0, lost.vote).await.expect("saves");
    engine.log_store().forget(GROUP.0, Some(lost.promised)).await.expect("saves");
    if !entries.is_empty() {
        engine.log_store().append(GROUP.0, entries, |written| written.expect("writes")).await;
    }
    engine.close().await.expect("closes");
}

async fn replica(nodes: &Nodes, node: NodeId) -> StoredReplica {
    StoredReplica::read(nodes.engine(node), GROUP).await.expect("reads").expect("is there")
}

#[test]
fn a_node_that_lost_its_log_votes_neither_for_a_shorter_log_nor_for_itself() {
    // The first entry of the log makes Anna the only voter.
    for has_first_entry in [false, true] {
        simulate(1, async || {
            let mut nodes = Nodes::start_as_voters().await;
            let users = BTreeSet::from(["early".to_owned(), "late".to_owned()]);
            create_users_somewhere(&nodes, &ALL, ["early".to_owned()]).await;
            nodes.until("Clara is a voter", |nodes| nodes.users(CLARA).contains("early")).await;
            nodes.kill(CLARA).await;
            create_users_somewhere(&nodes, &[ANNA, BERTA], ["late".to_owned()]).await;
            let first = nodes.engine(ANNA).log_store().read(GROUP.0, 0..u64::from(has_first_entry), 1).await;
            nodes.kill(ANNA).await;
            let berta = replica(&nodes, BERTA).await;
            nodes.kill(BERTA).await;
            replace(&mut nodes, ANNA, &berta, first.expect("reads")).await;

            nodes.run(ANNA).await;
            nodes.run(CLARA).await;
            tokio::time::sleep(Duration::from_secs(10)).await;
            assert!(!nodes.system(ANNA).is_leader() && !nodes.system(CLARA).is_leader(), "only Berta has `late`");
            nodes.run(BERTA).await;
            nodes.until_all_have(&ALL, &users).await;
        });
    }
}

#[test]
fn a_leader_with_stale_confirmations_sends_everything_again() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let users = BTreeSet::from(["early".to_owned()]);
        create_users_somewhere(&nodes, &ALL, users.clone()).await;
        nodes.until_all_have(&ALL, &users).await;
        nodes.kill(CLARA).await;
        let anna = replica(&nodes, ANNA).await;
        replace(&mut nodes, CLARA, &anna, Vec::new()).await;
        nodes.run(CLARA).await;
        nodes.until_all_have(&ALL, &users).await;
        assert!(!nodes.system(CLARA).is_behind_promise().await && nodes.system(CLARA).lost_entry().is_none());
    });
}
