//! The process of a node with a failed disk keeps running, and must not prevent other nodes from leading its groups.

use onggi_types::error::Error as EngineError;

use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user, create_users_somewhere};
use crate::error::ErrorKind;
use crate::peer::memory::NetworkOptions;
use crate::testing::simulate;

fn fail_disk(nodes: &Nodes, node: crate::id::NodeId) {
    let poison = nodes.engine(node).disk().poison().clone();
    poison.set(EngineError::corrupt("injected write failure"));
}

/// Nothing is written to an idle group, so openraft does not notice that the disk has failed.
#[test]
fn others_lead_an_idle_group_whose_leader_has_a_failed_disk() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        create_user(nodes.system(ANNA), "before").await.expect("commits");
        assert!(nodes.system(ANNA).is_leader());
        fail_disk(&nodes, ANNA);
        let refused = create_user(nodes.system(ANNA), "here").await.expect_err("cannot be written");
        assert_eq!(refused.kind(), ErrorKind::Unavailable, "another node can lead: {refused}");
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
        assert!(!nodes.system(ANNA).is_leader());
        assert_eq!(nodes.system(ANNA).leader_hint(), None, "it does not know the new leader");
        let expected = ["before", "after"].map(str::to_owned).into();
        nodes.until_all_have(&[BERTA, CLARA], &expected).await;
    });
}

/// The group has stopped on the failed node, but openraft's metrics still report that node as the leader.
#[test]
fn others_lead_a_busy_group_whose_leader_has_a_failed_disk() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        create_user(nodes.system(ANNA), "before").await.expect("commits");
        let leader = nodes.system(ANNA).clone();
        let writes = tokio::spawn(async move {
            let mut number = 0;
            while create_user(&leader, &format!("meanwhile-{number}")).await.is_ok() {
                number += 1;
            }
        });
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        fail_disk(&nodes, ANNA);
        writes.await.expect("ends");
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
        nodes
            .until("all have it", |nodes| [BERTA, CLARA].iter().all(|node| nodes.users(*node).contains("after")))
            .await;
        let read = nodes.system(ANNA).read_index().await.expect_err("does not lead");
        assert_eq!(read.kind(), ErrorKind::NotLeader, "{read}");
    });
}

/// Without other voters, the error reports the failure instead of asking the caller to retry elsewhere.
#[test]
fn a_sole_voter_reports_that_its_disk_failed() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        create_user(nodes.system(ANNA), "before").await.expect("commits");
        fail_disk(&nodes, ANNA);
        let refused = create_user(nodes.system(ANNA), "after").await.expect_err("cannot be written");
        assert_eq!(refused.kind(), ErrorKind::Internal, "{refused}");
        assert_eq!(ALL.iter().filter(|node| nodes.users(**node).contains("before")).count(), 1);
    });
}
