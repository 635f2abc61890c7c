//! Tests that a node with a slow disk transfers the leadership of its groups, if the other nodes form a majority.

use std::time::Duration;

use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user, create_users_somewhere};
use crate::testing::simulate;

#[test]
fn a_leader_with_a_slow_disk_hands_over_and_still_follows() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        nodes.network.set_slow(&[ANNA]);
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
        assert!(nodes.system(ANNA).is_stalled(), "its reads go to the others");
        nodes.until_all_have(&ALL, &["after".to_owned()].into()).await;
        nodes.network.set_slow(&[]);
        assert!(!nodes.system(ANNA).is_stalled());
    });
}

#[test]
fn a_leader_with_a_slow_disk_stays_if_the_others_are_no_majority() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(CLARA).await;
        let term = nodes.system(ANNA).status().term;
        nodes.network.set_slow(&[ANNA]);
        tokio::time::sleep(Duration::from_secs(3)).await;
        create_user(nodes.system(ANNA), "after").await.expect("commits");
        assert_eq!((nodes.system(ANNA).status().term, nodes.system(ANNA).is_stalled()), (term, false));
    });
}

#[test]
fn a_group_whose_voters_are_all_slow_elects_a_leader() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.network.set_slow(&ALL);
        nodes.kill(ANNA).await;
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
    });
}
