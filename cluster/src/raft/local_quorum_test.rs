//! Tests of reads in a group whose nodes are the disks of one process.

use std::time::Duration;

use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user, create_users_somewhere, user_names};
use crate::testing::simulate;

async fn in_one_process() -> Nodes {
    let nodes = Nodes::start_as_voters().await;
    nodes.network.share_memory();
    nodes.until("a leader is confirmed", |nodes| nodes.system(CLARA).try_linearizable_view().is_some()).await;
    nodes
}

#[test]
fn every_replica_reads_what_was_acknowledged_and_one_that_lags_waits() {
    simulate(1, async || {
        let nodes = in_one_process().await;
        create_user(nodes.system(ANNA), "first").await.expect("commits");
        for node in ALL {
            let view = nodes.system(node).linearizable_view().await.expect("needs no leader's answer");
            assert!(user_names(&view).contains("first"));
        }
        nodes.network.isolate(CLARA, [ANNA, BERTA]);
        assert!(nodes.system(CLARA).try_linearizable_view().is_some(), "needs no message");
        create_user(nodes.system(ANNA), "second").await.expect("commits");
        assert!(nodes.system(CLARA).try_linearizable_view().is_none());
        let read = tokio::time::timeout(Duration::from_secs(1), nodes.system(CLARA).linearizable_view()).await;
        assert!(!matches!(read, Ok(Ok(_))));
    });
}

#[test]
fn a_leader_that_was_replaced_without_its_knowledge_is_not_confirmed() {
    simulate(1, async || {
        let nodes = in_one_process().await;
        nodes.network.isolate(ANNA, [BERTA, CLARA]);
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
        assert!(nodes.system(ANNA).gate.leadership().is_some(), "it has heard of no other");
        assert_eq!(nodes.system(ANNA).local_read_index(), None);
        assert!(nodes.system(ANNA).linearizable_view().await.is_err());
    });
}

#[test]
fn disks_that_are_gone_confirm_nothing() {
    simulate(1, async || {
        let mut nodes = in_one_process().await;
        nodes.kill(BERTA).await;
        assert!(nodes.system(ANNA).local_read_index().is_some());
        nodes.groups(CLARA).stop().await;
        assert_eq!(nodes.system(ANNA).local_read_index(), None);
    });
}
