//! Tests tiers in a cluster of three machines.

use super::*;
use crate::metadata::notification::EventKind;
use crate::metadata::object::{Content, VersionOptions};
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::{TierChange, TierDisks, TierLocation};
use crate::remote::memory::{MemoryRemote, add_remote};
use crate::tiers::Tiers;

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

async fn three_nodes() -> (Nodes, BucketId) {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    nodes.grow_to_three().await;
    nodes.wait_for_three_holders().await;
    (nodes, bucket)
}

async fn change_tiers(nodes: &Nodes, change: TierChange) {
    let epoch = nodes.on(FIRST).data().tiers().epoch;
    let outcome = nodes.on(FIRST).metadata().commit(Change::System(SystemChange::ChangeTier(change))).await.unwrap();
    assert_eq!(outcome, Outcome::Done);
    nodes.wait("all know the tiers", || nodes.running.values().all(|node| node.data().tiers().epoch > epoch)).await;
}

async fn put_in_class(cluster: &Cluster, bucket: BucketId, key: &str, class: StorageClass, body: &Bytes) -> Content {
    let owner = UserId::ROOT.owner_key();
    let mut writer = cluster.data().blob_writer(owner, true).in_class(class);
    writer.push(body.clone()).await.unwrap();
    let content = writer.finish().await.unwrap();
    let options = VersionOptions { storage_class: class, ..VersionOptions::default() };
    let put = PutObject { content: content.clone(), ..put_object(bucket, key) };
    let change = OwnerChange::PutObject { options, event: EventKind::Put, put };
    cluster.metadata().commit(Change::Owner { owner, change }).await.unwrap();
    content.content
}

#[tokio::test(flavor = "multi_thread")]
async fn any_machine_reads_from_a_remote_tier_and_its_download_delays_the_delete() {
    let (nodes, bucket) = three_nodes().await;
    let memory = MemoryRemote::new(1);
    for node in ALL {
        nodes.on(node).metadata().remotes().clients().set_connector(Arc::new(memory.clone()));
    }
    let remote = add_remote(&nodes.on(FIRST).metadata(), "far", &memory).await;
    let class = StorageClass::GLACIER;
    change_tiers(&nodes, TierChange::SetTier { class, location: TierLocation::Remote { remote, cluster: CLUSTER } })
        .await;
    let body = test_nodes::body(300_000, 1);
    put_in_class(nodes.on(NodeId(2)), bucket, "cold", class, &body).await;
    let has_no_chunks = |node: &Cluster| node.engine().chunk_store().status().live_bytes == 0;
    nodes.wait("only the remote has the blob", || nodes.running.values().all(has_no_chunks)).await;
    for node in ALL {
        assert!(get(nodes.on(node), bucket, "cold").await.unwrap() == body, "{node:?}");
    }

    let reader = nodes.on(NodeId(3));
    let owner = UserId::ROOT.owner_key();
    let find =
        move |view: &dyn MetadataView| object::query::version(view, owner, bucket, "cold", VersionSelector::Latest);
    let (version, _) = reader.metadata().read(Route::Owner(owner), find).await.unwrap().unwrap();
    let VersionKind::Object(object) = version.kind else { panic!("a delete marker") };
    let download = reader.data().read(&object.content, object.bytes, 0..object.bytes);
    put(nodes.on(NodeId(2)), bucket, "cold", &Bytes::new()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(download.try_collect::<Vec<Bytes>>().await.unwrap().concat() == body);
    nodes.wait("the blob is deleted", || memory.objects_without_marks().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_tier_gets_volumes_of_its_own_until_it_is_removed() {
    let (mut nodes, bucket) = three_nodes().await;
    let tiers = Tiers::new(nodes.on(FIRST).metadata(), nodes.on(FIRST).data());
    for (disks, code) in [(TierDisks::Any, Some((3, 1))), (TierDisks::Ssd, None)] {
        assert_eq!(tiers.local_location(disks, code).await.unwrap_err().kind(), ErrorKind::Conflict);
    }
    let class = StorageClass::STANDARD_IA;
    let location = tiers.local_location(TierDisks::Any, Some((2, 1))).await.unwrap();
    change_tiers(&nodes, TierChange::SetTier { class, location }).await;
    let has_volumes = |node: &Cluster| {
        node.placement().volumes.values().any(|volume| volume.tier.is_some() && volume.data_shards == 0)
    };
    nodes.wait("the tier has volumes", || nodes.running.values().all(has_volumes)).await;
    assert!(tiers.list().await.unwrap()[0].is_reachable);

    let data = nodes.on(FIRST).data();
    let owner = UserId::ROOT.owner_key();
    let mut stored = Vec::new();
    for (key, bytes, data_shards) in [("small", 50_000, 0), ("large", 1_000_000, 2)] {
        let body = test_nodes::body(bytes, 1);
        let written = put_in_class(nodes.on(FIRST), bucket, key, class, &body).await;
        let ordinary = data.copy_to_class(owner, &written, bytes as u64, StorageClass::Standard).await.unwrap();
        assert!(!data.is_in_place(&ordinary.content.content, class));
        let copy = data.copy_to_class(owner, &ordinary.content.content, bytes as u64, class).await.unwrap();
        for content in [&written, &copy.content.content] {
            let Content::Blob { blob, .. } = content else { panic!("{content:?}") };
            let volume = nodes.on(FIRST).placement().volumes.get(&blob.volume().unwrap()).unwrap().clone();
            assert!(volume.tier.is_some() && data.is_in_place(content, class));
            assert_eq!(volume.data_shards, data_shards);
        }
        stored.push((key, body, written));
    }

    change_tiers(&nodes, TierChange::RemoveTier { class, epoch: 1 }).await;
    assert!(stored.iter().all(|(_, _, content)| data.is_in_place(content, StorageClass::Standard)));
    nodes.stop(NodeId(3)).await;
    for (key, body, _) in stored {
        assert!(get(nodes.on(NodeId(2)), bucket, key).await.unwrap() == body);
    }
}
