//! A split is published even if the parent's leader does not have the new group.

use super::{ALL, LIMIT, Load, Nodes, PARENT, begin_split, boundary, check, others};
use crate::id::{GroupId, NodeId};
use crate::metadata::command::{Change, GroupChange, Split};
use crate::metadata::outcome::Outcome;

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_publishes_if_the_leader_got_the_divided_parent_as_a_snapshot() {
    let (nodes, buckets) = Nodes::three_with_buckets().await;
    let written = Load::start(&ALL.map(|node| nodes.on(node).clone()), &buckets, "key").end().await;
    nodes.wait_for_planned_leaders().await;
    let planned = nodes.wait_for_leader(PARENT).await;
    let others = others(planned);
    nodes.network.isolate(planned, others);
    let parent_on = |node: NodeId| nodes.on(node).groups().get(PARENT).unwrap();
    nodes.wait("another node leads", || others.iter().any(|node| parent_on(*node).is_leader())).await;

    // The system group learns of the split last, so that nobody publishes it before the planned leader is back.
    let child = GroupId(5);
    let range = nodes.on(others[0]).placement().map.range_of(PARENT).unwrap();
    let change = GroupChange::Split(Split { child, range, boundary: boundary() });
    let divided = nodes.on(others[0]).metadata().commit(Change::Group { group: PARENT, change }).await;
    assert_eq!(divided.unwrap(), Outcome::Done);
    for node in others {
        let groups = nodes.on(node).groups();
        nodes.wait("the split is applied", || parent_on(node).owners().is_some()).await;
        let applied = groups.applied_index_on_disk(PARENT).await.unwrap().unwrap();
        parent_on(node).purge_through(applied, LIMIT).await.unwrap();
    }
    nodes.network.heal_all();
    let is_back = || parent_on(planned).owners().is_some() && parent_on(planned).is_leader();
    nodes.wait("the planned leader is back", is_back).await;
    assert_eq!(nodes.on(planned).groups().voters_on_disk(child).await.unwrap(), None);

    assert_eq!(begin_split(nodes.on(planned), boundary()).await, child);
    nodes.until_split(child).await;
    check(&nodes, &buckets, &written).await;
    nodes.until_equal(&ALL).await;
}
