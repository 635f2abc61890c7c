//! Tests that no upload or download waits for a slow disk if other disks can do its work.

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::data::DataKey;
use crate::data::blob_changes::BlobLayout;
use crate::data::testing::test_nodes::{CHUNK_BYTES, OWNER, TestNodes, body, layout_of};
use crate::data::write::replicated_blob::ReplicaWaitOutcome;
use crate::data::write::{BlobWriter, WriteTarget};
use crate::error::Result;
use crate::id::{BlobId, NodeId, VolumeId};
use crate::metadata::backup::ReferencedBlob;
use crate::metadata::volume::VolumeRecord;
use crate::peer::{Caller, Handlers, Method, Payload};

const SLOW: NodeId = NodeId(3);

pub(super) fn add_volume(nodes: &TestNodes, number: u32, holders: &[u64], data_shards: u16) {
    let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
    nodes.set_volume(&VolumeRecord::settled(VolumeId(number), holders, data_shards));
}

pub(super) fn hang(nodes: &TestNodes, node: NodeId) {
    let never = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(std::future::pending()) };
    let methods = [Method::CHUNK_APPEND, Method::CHUNK_SYNC, Method::CHUNK_READ];
    let handlers = methods.into_iter().fold(Handlers::new(), |handlers, method| handlers.with(method, never));
    nodes.network.serve(node, handlers);
}

fn calls_to_slow(nodes: &TestNodes, method: Method) -> u64 {
    nodes.network.calls().get(&(NodeId(1), SLOW, method.0)).map_or(0, |(calls, _)| *calls)
}

/// Returns the volumes of the blobs that node 1 is about to free.
pub(super) fn freed_volumes(nodes: &TestNodes) -> Vec<u32> {
    nodes.pass_time(Duration::from_secs(1));
    let freed = nodes.node(1).data.queues().freed.take_due(10);
    let mut volumes: Vec<u32> = freed.iter().map(|freed| freed.blob.volume().expect("is in a volume").0).collect();
    volumes.sort_unstable();
    volumes
}

/// Sends the first chunk to volume 1 on the nodes `first`, where the slow disk hangs. Then adds volume 2 on the nodes
/// `other`.
async fn send_first_chunk(body: &Bytes, first: &[u64], other: &[u64], data_shards: u16) -> (TestNodes, BlobWriter) {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, first, data_shards);
    hang(&nodes, SLOW);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.slice(..CHUNK_BYTES as usize)).await.expect("goes on its way");
    add_volume(&nodes, 2, other, data_shards);
    (nodes, writer)
}

/// A short body waits for its sync, and a long one before its third chunk.
#[tokio::test(start_paused = true)]
async fn a_body_that_needs_a_slow_disk_moves_to_another_volume() {
    for (first, other, data_shards) in [(&[2, 3][..], &[2, 4][..], 0), (&[3, 2, 1][..], &[1, 2, 4][..], 2)] {
        for bytes in [10_001, 5 * CHUNK_BYTES as usize + 1000] {
            let nodes = TestNodes::start(4, 3).await;
            add_volume(&nodes, 1, first, data_shards);
            hang(&nodes, SLOW);
            let body = body(bytes, 1);
            let (content, ()) = tokio::join!(nodes.node(1).put(&body), async {
                sleep(Duration::from_secs(1)).await;
                add_volume(&nodes, 2, other, data_shards);
                nodes.network.set_slow(&[SLOW]);
            });
            let content = content.expect("is stored");
            assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)));
            nodes.network.stop(NodeId(2));
            assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives a failure"), body);
            assert_eq!(calls_to_slow(&nodes, Method::CHUNK_READ), 0);
        }
    }
}

/// The client pauses for longer than the timeout of an append. A short body notices the timeout at its sync, and a long
/// one before its second chunk.
#[tokio::test(start_paused = true)]
async fn the_body_of_a_slow_client_moves_after_its_append_has_timed_out() {
    let chunk_bytes = CHUNK_BYTES as usize;
    for (first, other, data_shards) in [(&[2, 3][..], &[2, 4][..], 0), (&[3, 2, 1][..], &[1, 2, 4][..], 2)] {
        for bytes in [chunk_bytes, 3 * chunk_bytes + 1000] {
            let body = body(bytes, 1);
            let (nodes, mut writer) = send_first_chunk(&body, first, other, data_shards).await;
            nodes.network.set_slow(&[SLOW]);
            sleep(Duration::from_secs(15)).await;
            writer.push(body.slice(chunk_bytes..)).await.expect("goes on its way");
            let content = writer.finish().await.expect("is stored");
            assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)));
            assert_eq!(freed_volumes(&nodes), [1]);
            nodes.network.stop(NodeId(2));
            assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives a failure"), body);
        }
    }
}

/// When the client resumes, the disk no longer counts as slow: it has recovered, or was marked failed.
#[tokio::test(start_paused = true)]
async fn the_body_of_a_slow_client_moves_after_the_hang_is_over() {
    let chunk_bytes = CHUNK_BYTES as usize;
    for (first, other, data_shards) in [(&[2, 3][..], &[2, 4][..], 0), (&[3, 2, 1][..], &[1, 2, 4][..], 2)] {
        for (bytes, recovers) in [(chunk_bytes, true), (3 * chunk_bytes + 1000, true), (2 * chunk_bytes, false)] {
            let body = body(bytes, 1);
            let (nodes, mut writer) = send_first_chunk(&body, first, other, data_shards).await;
            add_volume(&nodes, 3, first, data_shards);
            sleep(Duration::from_secs(15)).await;
            if recovers {
                nodes.network.serve(SLOW, nodes.node(SLOW.0).data.handlers(Handlers::new()));
            } else {
                nodes.network.stop(SLOW);
            }
            writer.push(body.slice(chunk_bytes..)).await.expect("goes on its way");
            let content = writer.finish().await.expect("is stored");
            assert_eq!(layout_of(&content).blob.volume(), Some(VolumeId(2)), "the disk may hang again");
            assert_eq!(freed_volumes(&nodes), [1]);
            nodes.network.stop(NodeId(2));
            assert_eq!(nodes.node(1).read(&content, 0..bytes as u64).await.expect("survives a failure"), body);
        }
    }
}

/// A replicated body is assigned its volume when its first bytes arrive. It is encrypted partly before the move, and
/// partly after it.
#[tokio::test(start_paused = true)]
async fn a_body_whose_disk_fails_before_its_first_chunk_moves_without_a_copy() {
    for bytes in [10_001, 20 * CHUNK_BYTES as usize + 1000] {
        let nodes = TestNodes::start(3, 3).await;
        add_volume(&nodes, 1, &[2, 3], 0);
        let body = body(bytes, 1);
        let key = DataKey::from_customer_key(&[7; 32]);
        let client = nodes.node(1).data.client();
        let mut writer = client.blob_writer_with(OWNER, key.clone());
        writer.push(body.slice(..2000)).await.expect("is kept");
        assert_eq!(writer.blob.id().volume(), Some(VolumeId(1)));
        add_volume(&nodes, 2, &[1, 2], 0);
        nodes.network.stop(SLOW);
        writer.push(body.slice(2000..)).await.expect("goes on its way");
        let content = writer.finish().await.expect("is stored");
        let layout = layout_of(&content);
        assert_eq!(layout.blob.volume(), Some(VolumeId(2)));
        for holder in [1, 2] {
            assert_eq!(nodes.node(holder).stored(layout.blob).await.len() as u64, layout.bytes);
        }
        let read = client.read_with(Some(&key), &content.content, content.bytes, 0..bytes as u64);
        let pieces: Vec<Bytes> = read.try_collect().await.expect("is decrypted");
        assert_eq!(Bytes::from(pieces.concat()), body);
        assert!(freed_volumes(&nodes).is_empty());
    }
}

/// All volumes have the same three disks, one of which has missed the body's start.
#[tokio::test(start_paused = true)]
async fn a_body_moves_onto_a_disk_that_it_has_lost_if_no_other_will_do() {
    let nodes = TestNodes::start(3, 3).await;
    add_volume(&nodes, 1, &[1, 2, 3], 0);
    nodes.network.isolate(NodeId(1), [NodeId(2)]);
    hang(&nodes, SLOW);
    let body = body(CHUNK_BYTES as usize, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.clone()).await.expect("goes on its way");
    nodes.network.heal_all();
    add_volume(&nodes, 2, &[1, 2, 3], 0);
    // Among equally suitable volumes, the one that was added last is chosen.
    add_volume(&nodes, 1, &[1, 2, 3], 0);
    nodes.network.set_slow(&[SLOW]);
    let blob = layout_of(&writer.finish().await.expect("is stored")).blob;
    assert_eq!(blob.volume(), Some(VolumeId(2)));
    for holder in [1, 2] {
        assert_eq!(nodes.node(holder).stored(blob).await, body);
    }
}

/// The long body moves before its end is encrypted.
#[tokio::test(start_paused = true)]
async fn an_encrypted_body_moves_from_shards_to_copies_and_only_its_first_id_is_freed() {
    for bytes in [10_001, 20 * CHUNK_BYTES as usize + 1000] {
        let nodes = TestNodes::start(4, 3).await;
        add_volume(&nodes, 1, &[3, 2, 1], 2);
        hang(&nodes, SLOW);
        let body = body(bytes, 1);
        let key = DataKey::from_customer_key(&[7; 32]);
        let client = nodes.node(1).data.client();
        let put = async {
            let mut writer = client.blob_writer_with(OWNER, key.clone());
            for piece in body.chunks(10_007) {
                writer.push(body.slice_ref(piece)).await.expect("goes on its way");
            }
            writer.finish().await.expect("is stored")
        };
        let (content, ()) = tokio::join!(put, async {
            sleep(Duration::from_secs(1)).await;
            add_volume(&nodes, 2, &[2, 4], 0);
            nodes.network.set_slow(&[SLOW]);
        });
        let layout = layout_of(&content);
        assert_eq!((layout.blob.volume(), layout.blob.is_encrypted()), (Some(VolumeId(2)), true));
        for holder in [2, 4] {
            assert_eq!(nodes.node(holder).stored(layout.blob).await.len() as u64, layout.bytes);
        }
        let read = client.read_with(Some(&key), &content.content, content.bytes, 0..bytes as u64);
        let pieces: Vec<Bytes> = read.try_collect().await.expect("is decrypted");
        assert_eq!(Bytes::from(pieces.concat()), body);
        assert_eq!(freed_volumes(&nodes), [1]);
    }
}

/// Copying what was sent before the hang takes more than 8 s of simulated time.
#[tokio::test(start_paused = true)]
async fn the_client_goes_on_while_a_long_body_is_copied() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[2, 3], 0);
    let body = body(46 * CHUNK_BYTES as usize + 1000, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    for (number, piece) in body.chunks(CHUNK_BYTES as usize).enumerate() {
        if number == 40 {
            sleep(Duration::from_secs(1)).await;
            hang(&nodes, SLOW);
            add_volume(&nodes, 2, &[2, 4], 0);
            nodes.network.set_slow(&[SLOW]);
            nodes.network.set_delay(Duration::from_millis(100)..=Duration::from_millis(100));
        }
        let pushed = timeout(Duration::from_secs(3), writer.push(body.slice_ref(piece))).await;
        pushed.expect("does not wait for the whole copy").expect("goes on its way");
    }
    assert!(writer.backlog.as_ref().is_some_and(|backlog| backlog.copied > 0), "they take turns");
    assert!(freed_volumes(&nodes).is_empty(), "the copy needs the first ID");
    let layout = layout_of(&writer.finish().await.expect("is stored"));
    for holder in [2, 4] {
        assert_eq!(nodes.node(holder).stored(layout.blob).await, body);
    }
    assert_eq!(freed_volumes(&nodes), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_huge_body_does_not_put_off_its_move_at_its_end() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[2, 3], 0);
    hang(&nodes, SLOW);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body(CHUNK_BYTES as usize, 1)).await.expect("goes on its way");
    add_volume(&nodes, 2, &[2, 4], 0);
    nodes.network.set_slow(&[SLOW]);
    let layout = BlobLayout::for_body(writer.blob.id(), CHUNK_BYTES.into(), CHUNK_BYTES);
    let Some(WriteTarget::Replicated(way)) = &mut writer.target else { panic!("the body has no replicas") };
    way.set_sent_bytes(5 << 30);
    let waited = timeout(Duration::from_secs(2), way.sync(layout)).await.expect("gives the disk up");
    assert!(matches!(waited, Ok(ReplicaWaitOutcome::Move(_))));
}

#[tokio::test(start_paused = true)]
async fn a_restore_moves_and_frees_no_id_that_its_next_attempt_may_write() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[2, 3], 0);
    hang(&nodes, SLOW);
    let body = body(10_001, 1);
    let blob = BlobId::in_volume(OWNER, 1000, VolumeId(9), 7);
    let restore = async {
        let referenced = ReferencedBlob { blob, bytes: 10_001, plain_bytes: 10_001, chunk_bytes: CHUNK_BYTES };
        let mut writer = nodes.node(1).data.client().restoring_writer(referenced).expect("is valid");
        writer.push(body.clone()).await.expect("goes on its way");
        writer.finish().await.expect("is stored")
    };
    let (content, ()) = tokio::join!(restore, async {
        sleep(Duration::from_secs(1)).await;
        add_volume(&nodes, 2, &[2, 4], 0);
        nodes.network.set_slow(&[SLOW]);
    });
    assert_eq!(layout_of(&content).blob, blob.moved_to(VolumeId(2)));
    assert_eq!(nodes.node(4).stored(blob.moved_to(VolumeId(2))).await, body);
    assert!(freed_volumes(&nodes).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_move_that_does_not_end_frees_both_ids() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[2, 3], 0);
    hang(&nodes, SLOW);
    let body = body(10_001, 1);
    let (put, ()) = tokio::join!(timeout(Duration::from_secs(3), nodes.node(1).put(&body)), async {
        sleep(Duration::from_secs(1)).await;
        add_volume(&nodes, 2, &[1, 4], 0);
        hang(&nodes, NodeId(2));
        nodes.network.set_slow(&[SLOW]);
    });
    assert!(!matches!(put, Ok(Ok(_))));
    assert_eq!(freed_volumes(&nodes), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_disk_is_used_only_if_no_other_will_do() {
    let nodes = TestNodes::start(4, 3).await;
    add_volume(&nodes, 1, &[3, 2], 0);
    nodes.network.set_slow(&[SLOW]);
    let body = body(10_000, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    assert_eq!(nodes.node(3).stored(layout_of(&content).blob).await, body);
    assert_eq!(nodes.node(1).read(&content, 0..10_000).await.expect("reads"), body);
    assert_eq!(calls_to_slow(&nodes, Method::CHUNK_READ), 0);

    let appends = calls_to_slow(&nodes, Method::CHUNK_APPEND);
    add_volume(&nodes, 2, &[2, 4], 0);
    for _ in 0..10 {
        nodes.node(1).put(&body).await.expect("is stored");
    }
    assert_eq!(calls_to_slow(&nodes, Method::CHUNK_APPEND), appends);

    nodes.network.stop(NodeId(2));
    assert_eq!(nodes.node(1).read(&content, 0..10_000).await.expect("reads the last copy"), body);
}
