//! Tests that a group which has lost its majority continues on a replica that takes over, with all the data of that
//! replica.

use std::collections::BTreeSet;

use onggi_types::format::Record;

use super::floor::first_position;
use super::options::{Membership, StoredMembership};
use super::stored_replica::{StoredReplica, TakeOver};
use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user, create_users_somewhere};
use crate::error::{ErrorKind, Result};
use crate::id::{GroupId, NodeId};
use crate::metadata::key::GroupSpace;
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

#[test]
fn a_group_that_was_split_off_but_never_opened_gets_a_log_without_a_gap() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(ANNA).await;
        let engine = nodes.stores_of_stopped(ANNA).await;
        let group = GroupId(7);
        let voters = Membership::new_with_defaults(vec![BTreeSet::from([ANNA.0, BERTA.0])], []);
        let first = first_position(&StoredMembership::new(None, voters));
        let mut batch = engine.metadata_store().batch();
        batch.put(&GroupSpace(group).applied(), &first.to_bytes());
        engine.metadata_store().apply(batch).expect("writes");

        let end = StoredReplica::read(&engine, group).await.expect("reads").expect("is there").end;
        StoredReplica::take_over(&engine, group, ANNA, end, 1).await.expect("takes over");
        let log = engine.log_store().state(group.0).expect("has a log");
        assert_eq!((log.purged.is_some(), log.first), (true, Some(end.index + 1)));
        engine.close().await.expect("closes");
    });
}
