//! Another program fills a file system that all disks share: reads go on, and writes are refused as `Full`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Level;
use tokio::time::sleep;

use super::{FIRST, Nodes, WAIT_MAX, get, make_bucket, put};
use crate::error::ErrorKind;
use crate::id::{BucketId, GroupId, NodeId, UserId};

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
