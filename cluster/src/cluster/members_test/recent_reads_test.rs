//! Tests that the lookups of a large cluster rarely reach the system group's leader, and how far they can be behind.

use tokio_util::sync::CancellationToken;

use super::{FIRST, Nodes};
use crate::client::Route;
use crate::client::bucket_steps::JanitorPass;
use crate::client::placement::LARGE_CLUSTER_HOSTS;
use crate::client::recent_reads::{AGE_MAX, Recent};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::id::{GroupId, NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::metadata::{account, bucket};
use crate::peer::Method;
use crate::testing::{create_user, until};

const READS: u64 = 1000;

async fn start(machines: u64) -> Nodes {
    let mut nodes = Nodes::bootstrap().await;
    for node in (2..=machines).map(NodeId) {
        nodes.admit(node).await;
        nodes.run(node).await;
    }
    let knows_all = |cluster: &Cluster| cluster.placement().nodes.len() as u64 == machines;
    nodes.wait("every machine knows the others", || nodes.running.values().all(knows_all)).await;
    create_user(nodes.on(FIRST), "ana").await;
    nodes
}

async fn follower(nodes: &Nodes) -> NodeId {
    let leader = nodes.wait_for_leader(GroupId::SYSTEM).await;
    nodes.running.keys().copied().rfind(|node| *node != leader).unwrap()
}

async fn has_user(cluster: &Cluster, name: &str) -> Result<Recent<bool>> {
    let name = name.to_owned();
    let query = move |view: &dyn MetadataView| Ok(account::query::user_by_name(view, &name)?.is_some());
    cluster.metadata().read_recent(query, |exists| *exists).await
}

async fn wait_until_copy_answers(cluster: &Cluster) {
    until("the copy answers", async || has_user(cluster, "ana").await.unwrap().age.is_some()).await;
}

/// Counts the calls with which `node` reads any group on another node.
fn read_calls(nodes: &Nodes, node: NodeId) -> u64 {
    let methods = [Method::READ_INDEX.0, Method::VIEW_OPEN.0];
    let calls = nodes.network.calls().into_iter();
    calls.filter(|((from, _, method), _)| *from == node && methods.contains(method)).map(|(_, (count, _))| count).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_in_a_large_cluster_rarely_ask_the_leader_and_miss_nothing() {
    let nodes = start(LARGE_CLUSTER_HOSTS as u64).await;
    let node = follower(&nodes).await;
    let cluster = nodes.on(node);
    wait_until_copy_answers(cluster).await;

    let before = read_calls(&nodes, node);
    let mut linearizable = 0;
    for _ in 0..READS {
        let recent = has_user(cluster, "ana").await.unwrap();
        assert!(recent.found);
        linearizable += u64::from(recent.age.is_none());
    }
    let calls = read_calls(&nodes, node) - before;
    assert!(linearizable < READS / 4 && calls < READS / 4, "{linearizable} linearizable reads, {calls} calls");

    let other = nodes.running.keys().copied().find(|other| *other != node).unwrap();
    for number in 0..10 {
        let name = format!("user{number}");
        wait_until_copy_answers(cluster).await;
        let missing = has_user(cluster, &name).await.unwrap();
        assert_eq!((missing.found, missing.age), (false, None), "only the leader can say that a record is missing");
        create_user(nodes.on(other), &name).await;
        assert!(has_user(cluster, &name).await.unwrap().found);
    }

    wait_until_copy_answers(cluster).await;
    create_user(cluster, "ben").await;
    assert_eq!(has_user(cluster, "ana").await.unwrap().age, None, "the copy may lack this machine's own change");

    wait_until_copy_answers(cluster).await;
    nodes.network.isolate(node, nodes.running.keys().copied().filter(|other| *other != node));
    tokio::time::sleep(AGE_MAX).await;
    // The first read tries to renew the confirmation, and the second one finds it expired.
    let (first, second) = tokio::join!(has_user(cluster, "ana"), has_user(cluster, "ana"));
    assert!(first.is_err() && second.is_err(), "a machine that is cut off must not trust its copy");
    nodes.network.heal_all();
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_in_a_large_cluster_read_the_copy_unless_it_is_behind() {
    let nodes = start(LARGE_CLUSTER_HOSTS as u64).await;
    let node = follower(&nodes).await;
    let metadata = nodes.on(node).metadata();
    let has_ana = |view: &dyn MetadataView| Ok(account::query::user_by_name(view, "ana")?.is_some());
    until("the job sees the user", async || metadata.read_for_job(None, has_ana).await.unwrap()).await;

    let before = read_calls(&nodes, node);
    for _ in 0..READS {
        metadata.read_for_job(None, has_ana).await.unwrap();
    }
    let calls = read_calls(&nodes, node) - before;
    assert!(calls < READS / 4, "{calls} calls");

    nodes.network.isolate(node, nodes.running.keys().copied().filter(|other| *other != node));
    assert!(metadata.read_for_job(Some(u64::MAX), has_ana).await.is_err(), "the copy has not applied this index");
    nodes.network.heal_all();
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_lookup_in_a_small_cluster_is_linearizable() {
    let nodes = start(3).await;
    let cluster = nodes.on(follower(&nodes).await);
    for _ in 0..20 {
        assert_eq!(has_user(cluster, "ana").await.unwrap().age, None);
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_janitor_leaves_a_bucket_to_the_leader_of_its_group() {
    let nodes = start(LARGE_CLUSTER_HOSTS as u64).await;
    let metadata = nodes.on(FIRST).metadata();
    let owner = UserId::ROOT.owner_key();
    let created = metadata.create_bucket(UserId::ROOT, "pictures".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    let delete = Change::Owner { owner, change: OwnerChange::DeleteBucket { bucket } };
    assert_eq!(metadata.commit(delete).await.unwrap(), Outcome::Done);
    let has_name = async || {
        metadata.read(Route::System, |view| bucket::query::bucket_name(view, "pictures")).await.unwrap().is_some()
    };
    let never = CancellationToken::new();

    let placement = nodes.on(FIRST).placement();
    let replicas = placement.replicas(placement.group_of(owner));
    let bystander = nodes.running.keys().copied().rfind(|node| !replicas.contains(node)).unwrap();
    nodes.on(bystander).metadata().finish_all_interrupted(JanitorPass::AtStart, &never).await.unwrap();
    assert!(has_name().await);

    until("the leader releases the name", async || {
        for cluster in nodes.running.values() {
            cluster.metadata().finish_all_interrupted(JanitorPass::Periodic, &never).await.unwrap();
        }
        !has_name().await
    })
    .await;
    nodes.stop_all().await;
}
