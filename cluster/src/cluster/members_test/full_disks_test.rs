//! Another program fills disks. If it fills all of them, reads go on and writes are refused as `Full`. If it fills the
//! target of a move, the group goes to another disk.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Level;
use tokio::time::sleep;

use super::{FIRST, Nodes, WAIT_MAX, get, make_bucket, put};
use crate::error::ErrorKind;
use crate::id::{BucketId, GroupId, NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::membership::{GroupRecord, NodeState, NodeUpdate};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn body() -> Bytes {
    Bytes::from_static(b"small")
}

/// Returns three nodes that all have one object, with its bucket and group. The first level has no volumes, so small
/// bodies stay inline on full disks, and it is the group that refuses them.
async fn with_object(level: Level) -> (Nodes, BucketId, GroupId) {
    let mut nodes = Nodes::found_at(level).await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    put(nodes.on(FIRST), bucket, "kept", &body()).await.unwrap();
    nodes.grow_to_three().await;
    for node in ALL {
        get(nodes.on(node), bucket, "kept").await.unwrap();
    }
    nodes.wait_for_planned_leaders().await;
    let group = nodes.on(FIRST).placement().group_of(UserId::ROOT.owner_key());
    (nodes, bucket, group)
}

async fn check_until_space_is_free(mut nodes: Nodes, bucket: BucketId) {
    for node in ALL {
        assert_eq!(get(nodes.on(node), bucket, "kept").await.unwrap(), body());
        assert_eq!(put(nodes.on(node), bucket, "new", &body()).await.unwrap_err().kind(), ErrorKind::Full);
    }
    for node in ALL {
        nodes.faults[&node].nearly_full.store(false, Ordering::Relaxed);
        nodes.set_full(node, false);
    }
    // The leader remembers for a moment which followers have refused entries.
    let stored = async {
        while put(nodes.on(FIRST), bucket, "new", &body()).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(WAIT_MAX, stored).await.unwrap();
    for node in ALL {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_disk_that_first_notices_a_full_file_system_keeps_its_groups() {
    let (nodes, bucket, group) = with_object(Level::FIRST).await;
    let leader = nodes.wait_for_leader(group).await;
    nodes.set_full(leader, true);
    sleep(Duration::from_millis(1200)).await;
    for node in ALL {
        nodes.set_full(node, true);
    }
    sleep(Duration::from_secs(4)).await;
    assert_eq!(nodes.leader_of(group), Some(leader));
    check_until_space_is_free(nodes, bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_elected_on_nearly_full_disks_serves_reads() {
    let (nodes, bucket, group) = with_object(Level::FIRST).await;
    for node in ALL {
        nodes.faults[&node].nearly_full.store(true, Ordering::Relaxed);
        nodes.on(node).engine().disk().health().refresh().unwrap();
    }
    let leader = nodes.wait_for_leader(group).await;
    let successor = ALL.into_iter().find(|node| *node != leader).unwrap();
    nodes.on(leader).groups().find(group).unwrap().transfer_leader(successor, WAIT_MAX).await.unwrap();
    check_until_space_is_free(nodes, bucket).await;
}

/// Until a node has polled the free space of the others, it expects that another volume can take the body, and answers
/// `Unavailable`.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_volumes_refuses_as_full_once_it_has_polled_its_disks() {
    let (nodes, bucket, _) = with_object(Level::NEWEST).await;
    nodes.wait_for_three_holders().await;
    for node in ALL {
        nodes.faults[&node].nearly_full.store(true, Ordering::Relaxed);
        nodes.on(node).engine().disk().health().refresh().unwrap();
    }
    let is_full =
        |node: NodeId| nodes.on(node).data().check_space().is_err_and(|error| error.kind() == ErrorKind::Full);
    nodes.wait("every node knows that the disks are full", || ALL.into_iter().all(is_full)).await;
    check_until_space_is_free(nodes, bucket).await;
}

/// Leaves out the system group, of which even a full disk has a replica.
fn owner_groups(nodes: &Nodes) -> Vec<GroupRecord> {
    nodes.on(FIRST).placement().groups.values().filter(|record| record.group != GroupId::SYSTEM).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_that_wait_for_a_full_disk_go_to_one_with_space() {
    let (full, spare) = (NodeId(4), NodeId(5));
    let update = async |nodes: &Nodes, node, update| {
        let change = Change::System(SystemChange::UpdateNode { node, update });
        assert_eq!(nodes.on(FIRST).metadata().commit(change).await.unwrap(), Outcome::Done);
    };
    let weight = |weight| NodeUpdate { weight: Some(weight), ..NodeUpdate::default() };
    let (mut nodes, bucket, _) = with_object(Level::NEWEST).await;
    for node in [full, spare] {
        nodes.admit(node).await;
        update(&nodes, node, weight(0)).await;
        nodes.run(node).await;
    }
    nodes.placed_on(&[1, 2, 3]).await;
    nodes.faults[&full].nearly_full.store(true, Ordering::Relaxed);
    nodes.on(full).engine().disk().health().refresh().unwrap();
    nodes.wait("the lack of space is recorded", || nodes.on(FIRST).placement().lacks_space(full)).await;

    update(&nodes, full, weight(100)).await;
    update(&nodes, NodeId(3), NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() }).await;
    let waits = || owner_groups(&nodes).iter().any(|record| record.target.contains(&full));
    nodes.wait("a group waits for the only disk that is left", waits).await;
    update(&nodes, spare, weight(100)).await;
    let has_moved = |record: &GroupRecord| record.is_settled() && record.voters == [FIRST, NodeId(2), spare];
    nodes.wait("the groups are on the disk with space", || owner_groups(&nodes).iter().all(has_moved)).await;
    assert_eq!(get(nodes.on(spare), bucket, "kept").await.unwrap(), body());

    nodes.faults[&full].nearly_full.store(false, Ordering::Relaxed);
    nodes.stop(full).await;
    nodes.run(full).await;
    let has_groups = || owner_groups(&nodes).iter().any(|record| record.voters.contains(&full));
    nodes.wait("the disk gets groups once it has restarted with space", has_groups).await;
    nodes.stop_all().await;
}
