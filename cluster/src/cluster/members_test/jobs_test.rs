//! Tests which groups the background jobs of a node work on.

use super::{FIRST, Nodes};
use crate::id::{NodeId, UserId};

#[tokio::test(flavor = "multi_thread")]
async fn the_jobs_of_a_leader_pass_over_a_group_that_has_lost_its_majority() {
    let mut nodes = Nodes::bootstrap().await;
    nodes.grow_to_three().await;
    nodes.wait_for_planned_leaders().await;
    let owner = UserId::ROOT.owner_key();
    let group = nodes.on(FIRST).placement().group_of(owner);
    let leader = nodes.wait_for_leader(group).await;
    let metadata = nodes.on(leader).metadata();
    let is_worked_on = || [metadata.leads(owner), metadata.led_groups().contains_key(&group)];
    nodes.wait("the leader works on its group", || is_worked_on() == [true; 2]).await;

    for node in (1..=3).map(NodeId).filter(|node| *node != leader) {
        nodes.stop(node).await;
    }
    nodes.wait("the leader leaves the group alone", || is_worked_on() == [false; 2]).await;
    drop(metadata);
    nodes.stop_all().await;
}
