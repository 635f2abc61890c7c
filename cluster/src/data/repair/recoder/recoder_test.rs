//! Tests that every byte can be read during each change of the erasure code, and that no upload is accepted after a
//! volume is sealed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::data::FinishRecoding;
use crate::data::remote_chunks::RemoteChunks;
use crate::data::repair::volume_lists::Listing;
use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNodes, body, layout_of};
use crate::error::ErrorKind;
use crate::id::{NodeId, VolumeId};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::recoding::{NextCode, Recoding};

const CHUNK: usize = CHUNK_BYTES as usize;

fn numbers(nodes: impl IntoIterator<Item = u64>) -> Vec<NodeId> {
    nodes.into_iter().map(NodeId).collect()
}

fn sealed(record: &VolumeRecord, data_shards: u16, target: Vec<NodeId>) -> VolumeRecord {
    let first_shard = record.first_unused_shard(target.len() as u16).expect("has numbers left");
    let parity_shards = target.len() as u16 - data_shards;
    let next = NextCode { data_shards, parity_shards, first_shard, target, target_step: 1, finished: Vec::new() };
    let recoding = Recoding { is_sealed: true, next: Some(next), ..record.recoding.clone().unwrap_or_default() };
    VolumeRecord { recoding: Some(recoding), ..record.clone() }
}

/// Runs the recoders for a minute at most, and returns whether all have finished.
async fn recode(nodes: &TestNodes, record: &VolumeRecord) -> bool {
    nodes.set_volume(record);
    let finished = Arc::new(Mutex::new(0));
    let run = async |node: &NodeId| {
        let stop = CancellationToken::new();
        let finished = finished.clone();
        let done = stop.clone();
        let finish: FinishRecoding = Arc::new(move |_, _| {
            *finished.lock() += 1;
            done.cancel();
            Box::pin(std::future::ready(Ok(())))
        });
        nodes.node(node.0).data.clone().recode(finish, stop).await;
    };
    let recoders: BTreeSet<NodeId> = record.recoders().iter().copied().collect();
    let all = futures::future::join_all(recoders.iter().map(run));
    let _in_time_or_not = tokio::time::timeout(Duration::from_secs(60), all).await;
    *finished.lock() == recoders.len()
}

fn switch(nodes: &TestNodes, record: &VolumeRecord) -> VolumeRecord {
    let next = record.next_code().expect("is being recoded");
    let recoding = record.recoding.as_ref().and_then(|recoding| recoding.switched(record.data_shards));
    let switched =
        VolumeRecord { recoding, ..VolumeRecord::settled(record.volume, next.target.clone(), next.data_shards) };
    nodes.set_volume(&switched);
    switched
}

#[tokio::test(start_paused = true)]
async fn bodies_of_any_length_are_read_through_five_codes_and_without_as_many_disks_as_parity() {
    let nodes = TestNodes::start(8, 8).await;
    let mut record = VolumeRecord::settled(VolumeId(1), numbers([1]), 0);
    nodes.set_volume(&record);
    let mut stored = Vec::new();
    // The last chunks have fewer bytes than there are shards, or do not divide evenly under any of the codes.
    for (seed, bytes) in (1..).zip([1025, 1031, CHUNK, CHUNK + 1, CHUNK + 2, CHUNK + 7, 3 * CHUNK + 4999]) {
        let body = body(bytes, seed);
        let content = nodes.node(1).put(&body).await.expect("is stored");
        nodes.all().for_each(|node| node.add_reference(layout_of(&content).blob));
        stored.push((content, body));
    }
    for (data_shards, target) in [(2, 1..=3), (3, 2..=6), (5, 1..=7), (4, 2..=7), (3, 1..=7)] {
        let (long, long_body) = stored.last().expect("has bodies");
        let mut under_way = nodes.node(8).data.client().read(&long.content, long.bytes, 0..long.bytes);
        let begun = under_way.next().await.expect("has a piece").expect("reads");

        record = sealed(&record, data_shards, numbers(target));
        assert!(recode(&nodes, &record).await);
        record = switch(&nodes, &record);

        // With a data shard down, whole stripes are read, and all their shards must belong to the same code.
        let down = &record.holders[..record.parity_shards()];
        down.iter().for_each(|node| nodes.network.isolate(*node, [NodeId(8)]));
        let rest: Vec<Bytes> = under_way.try_collect().await.expect("goes on");
        assert!([begun].into_iter().chain(rest).collect::<Vec<_>>().concat() == *long_body);
        for (content, body) in &stored {
            for start in [0, body.len() / 3, body.len() - 1] {
                let read = nodes.node(8).read(content, start as u64..content.bytes).await.expect("reads");
                assert!(read == body[start..], "{} bytes from {start}, {data_shards} data shards", body.len());
            }
        }
        nodes.network.heal_all();
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_gets_two_new_shards_can_serve_the_volume_alone() {
    let nodes = TestNodes::start(4, 4).await;
    let record = VolumeRecord::settled(VolumeId(1), numbers(1..=3), 2);
    nodes.set_volume(&record);
    let body = body(CHUNK + 7, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    nodes.all().for_each(|node| node.add_reference(layout_of(&content).blob));

    let record = sealed(&record, 2, numbers([1, 4, 2, 4]));
    assert!(recode(&nodes, &record).await);
    switch(&nodes, &record);
    for node in numbers(1..=3) {
        nodes.network.isolate(node, [NodeId(4)]);
    }
    assert!(nodes.node(4).read(&content, 0..content.bytes).await.expect("reads") == body);
}

/// Two disks are being drained, and each of the others has an old and a new shard.
#[tokio::test(start_paused = true)]
async fn a_new_shard_of_a_narrower_code_reads_only_the_old_shards_that_it_depends_on() {
    let nodes = TestNodes::start(6, 6).await;
    nodes.set_hosts(2, &[""; 3]);
    let record = VolumeRecord::settled(VolumeId(1), numbers(1..=6), 4);
    nodes.set_volume(&record);
    let body = body(CHUNK, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    nodes.all().for_each(|node| node.add_reference(layout_of(&content).blob));
    let reads = || nodes.all().map(|node| node.engine.chunk_store().status().reads).sum::<u64>();
    let before = reads();
    let record = sealed(&record, 2, numbers(3..=6));
    assert!(recode(&nodes, &record).await);
    assert_eq!(reads() - before, 2 * 2 + 2 * 4, "two for each data shard, and four for each parity shard");
    switch(&nodes, &record);
    (1..=4).for_each(|id| nodes.network.stop(NodeId(id)));
    assert_eq!(nodes.node(5).read(&content, 0..content.bytes).await.expect("reads"), body);
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_ends_after_the_seal_is_refused() {
    for (holders, taker) in [(vec![1], 1), (vec![1, 2], 3)] {
        let nodes = TestNodes::start(3, 3).await;
        let record = VolumeRecord::settled(VolumeId(1), numbers(holders), 0);
        nodes.set_volume(&record);
        let mut writer = nodes.node(taker).data.client().blob_writer(OWNER, false);
        writer.push(body(2 * CHUNK, 1)).await.expect("goes on its way");
        nodes.set_volume(&sealed(&record, 2, numbers(1..=3)));
        assert_eq!(writer.finish().await.map(drop).map_err(|error| error.kind()), Err(ErrorKind::Unavailable));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_either_confirms_uploads_or_lists_for_a_recoding() {
    let nodes = TestNodes::start(3, 3).await;
    let open = VolumeRecord::settled(VolumeId(1), numbers([1, 2]), 0);
    nodes.set_volume(&open);
    let layout = layout_of(&nodes.node(3).put(&body(CHUNK, 1)).await.expect("is stored"));
    for (record, is_sealed) in [(open.clone(), false), (sealed(&open, 2, numbers(1..=3)), true)] {
        nodes.set_volume(&record);
        // The writer may not know that the volume is sealed.
        let confirmed = RemoteChunks::new(nodes.node(3).peers.clone()).sync(NodeId(1), layout).await;
        let listed = nodes.node(3).data.lists().page(NodeId(1), Listing::Sealed, &[open.volume], None).await;
        assert_eq!((confirmed.is_ok(), listed.is_ok()), (!is_sealed, is_sealed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_cannot_be_read_holds_the_recoding_up_only_if_a_record_refers_to_it() {
    for is_referenced in [true, false] {
        let nodes = TestNodes::start(5, 5).await;
        let record = VolumeRecord::settled(VolumeId(1), numbers(1..=3), 2);
        nodes.set_volume(&record);
        let blob = layout_of(&nodes.node(1).put(&body(CHUNK, 1)).await.expect("is stored")).blob;
        if is_referenced {
            nodes.all().for_each(|node| node.add_reference(blob));
        }
        for shard in [0, 1] {
            nodes.node(u64::from(shard) + 1).engine.chunk_store().free(blob.shard(shard)).await.expect("frees");
        }
        assert_eq!(recode(&nodes, &sealed(&record, 3, numbers(1..=5))).await, !is_referenced);
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_recoded_although_its_group_does_not_answer() {
    let nodes = TestNodes::start(5, 5).await;
    let record = VolumeRecord::settled(VolumeId(1), numbers(1..=3), 2);
    nodes.set_volume(&record);
    let content = nodes.node(1).put(&body(CHUNK, 1)).await.expect("is stored");
    // A younger blob is recoded without asking its group.
    nodes.pass_time(2 * GRACE);
    nodes.all().for_each(|node| node.replica.cut_off.store(true, Ordering::Relaxed));
    let record = sealed(&record, 3, numbers(1..=5));
    assert!(recode(&nodes, &record).await);
    switch(&nodes, &record);
    assert_eq!(nodes.node(4).read(&content, 0..CHUNK as u64).await.expect("reads"), body(CHUNK, 1));
}

#[tokio::test(start_paused = true)]
async fn a_download_of_a_deleted_object_outlasts_the_switch() {
    let nodes = TestNodes::start(4, 4).await;
    let body = body(20 * CHUNK, 1);
    let record = VolumeRecord::settled(VolumeId(1), numbers([1]), 0);
    nodes.set_volume(&record);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    nodes.pass_time(2 * GRACE);
    let mut download = nodes.node(4).data.client().read(&content.content, content.bytes, 0..content.bytes);
    let begun = download.next().await.expect("has a piece").expect("reads");

    let record = sealed(&record, 2, numbers(1..=3));
    assert!(recode(&nodes, &record).await);
    switch(&nodes, &record);
    let rest: Vec<Bytes> = download.try_collect().await.expect("goes on");
    assert!([begun].into_iter().chain(rest).collect::<Vec<_>>().concat() == body);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_fetching_a_body_holds_the_recoding_up() {
    let nodes = TestNodes::start(3, 3).await;
    nodes.set_volume(&VolumeRecord::settled(VolumeId(1), numbers([1]), 0));
    let layout = layout_of(&nodes.node(1).put(&body(CHUNK, 1)).await.expect("is stored"));
    nodes.all().for_each(|node| node.add_reference(layout.blob));
    let record = sealed(&VolumeRecord::settled(VolumeId(1), numbers([2]), 0), 2, numbers(1..=3));
    nodes.set_volume(&record);
    RemoteChunks::new(nodes.node(1).peers.clone()).notify_missing(NodeId(2), layout).await.expect("tells");
    assert!(!recode(&nodes, &record).await);
    nodes.pass_time(Duration::from_secs(5));
    nodes.node(2).repair().await;
    assert!(recode(&nodes, &record).await);
}
