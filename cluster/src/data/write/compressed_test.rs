//! Compressed bodies on their way through encryption, chunks, volumes and a restore.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;

use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNode, TestNodes, body, layout_of, log_lines};
use crate::data::{CompressionMode, DataKey};
use crate::id::{NodeId, VolumeId};
use crate::metadata::backup::ReferencedBlob;
use crate::metadata::object::command::NewContent;
use crate::metadata::object::{Compression, Content};
use crate::metadata::volume::VolumeRecord;

const SHARDS: VolumeId = VolumeId(2);

/// Starts four nodes, of which the last one stores nothing.
async fn start_with_copies_and_shards() -> TestNodes {
    let nodes = TestNodes::start(4, 3).await;
    nodes.add_volumes(&[&[1, 2]]);
    nodes.set_volume(&VolumeRecord::settled(SHARDS, vec![NodeId(1), NodeId(2), NodeId(3)], 2));
    nodes
}

fn compression_of(content: &NewContent) -> Option<Compression> {
    match content.content {
        Content::Blob { compression, .. } => compression,
        _ => None,
    }
}

fn key() -> DataKey {
    DataKey::from_customer_key(&[7; 32])
}

async fn put_encrypted(node: &TestNode, mode: CompressionMode, plain: &Bytes) -> NewContent {
    let mut writer = node.data.client().blob_writer_with(OWNER, key());
    writer.options.compression = mode;
    let mut writer = writer.compressing();
    for piece in plain.chunks(10_007) {
        writer.push(plain.slice_ref(piece)).await.expect("goes on its way");
    }
    writer.finish().await.expect("is stored")
}

/// Reads the whole body, and ranges at its start, in its middle and at its end.
async fn assert_reads(node: &TestNode, content: &NewContent, plain: &Bytes) {
    let bytes = plain.len();
    let ranges: [Range<usize>; 5] =
        [0..bytes, 0..1, bytes / 3..bytes - 7, bytes * 7 / 8..bytes * 7 / 8 + 9, bytes..bytes];
    for range in ranges {
        let wanted = range.start as u64..range.end as u64;
        let read = node.data.client().read_with(Some(&key()), &content.content, content.bytes, wanted);
        let pieces: Vec<Bytes> = read.try_collect().await.expect("reads");
        assert!(pieces.concat() == plain[range.clone()], "{range:?} of {bytes}");
    }
}

/// Returns a body with a prefix, whose blocks take several chunks.
fn mixed() -> Bytes {
    [body(1 << 20, 1), log_lines(1 << 20, 1), body(70_000, 2)].concat().into()
}

#[tokio::test(start_paused = true)]
async fn only_bodies_above_the_inline_limit_are_compressed() {
    let nodes = TestNodes::start(1, 1).await;
    let node = nodes.node(1);
    let inline = node.put(&log_lines(1024, 1)).await.expect("is stored");
    assert_eq!((inline.inline, inline.bytes), (log_lines(1024, 1), 1024));

    let plain = log_lines(1025, 1);
    let content = node.put(&plain).await.expect("is stored");
    let compression = compression_of(&content).expect("has shrunk");
    assert!(content.bytes == 1025 && compression.compressed_bytes < 1024);
    assert_eq!(node.stored(layout_of(&content).blob).await.len() as u64, compression.compressed_bytes);
    assert_reads(node, &content, &plain).await;
    assert!(node.read(&content, 0..1026).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn encrypted_bodies_are_compressed_only_on_request() {
    let nodes = TestNodes::start(1, 1).await;
    let node = nodes.node(1);
    let content = put_encrypted(node, CompressionMode::Unencrypted, &log_lines(100_000, 1)).await;
    assert_eq!(compression_of(&content), None);
    let inline = put_encrypted(node, CompressionMode::All, &log_lines(1000, 1)).await;
    assert_eq!((inline.bytes, inline.inline.len()), (1000, 1016));

    for plain in [log_lines(2000, 1), log_lines(CHUNK_BYTES as usize, 1), mixed()] {
        let content = put_encrypted(node, CompressionMode::All, &plain).await;
        let layout = layout_of(&content);
        assert!(layout.blob.is_encrypted() && layout.bytes < content.bytes);
        assert_eq!(node.stored(layout.blob).await.len() as u64, layout.bytes);
        assert_reads(node, &content, &plain).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_gets_shards_by_its_plain_size_and_is_read_with_a_holder_down() {
    let nodes = start_with_copies_and_shards().await;
    let node = nodes.node(4);
    let mut written = Vec::new();
    // The zeros shrink to less than one shard of the smallest size.
    for plain in [Bytes::from(vec![0; 50_000]), Bytes::from(vec![0; 200_000]), mixed()] {
        let content = node.put(&plain).await.expect("is stored");
        assert!(compression_of(&content).is_some());
        assert_eq!(layout_of(&content).blob.volume(), Some(SHARDS));
        written.push((content, plain));
    }
    // Let the last shards arrive.
    tokio::time::sleep(Duration::from_secs(1)).await;
    nodes.network.stop(NodeId(1));
    for (content, plain) in &written {
        assert_reads(node, content, plain).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_body_that_fills_no_chunk_for_long_is_swept_on_no_holder() {
    let copies = TestNodes::start(4, 3).await;
    for nodes in [copies, start_with_copies_and_shards().await] {
        let mut writer = nodes.node(4).data.client().blob_writer(OWNER, false);
        let mut pieces = vec![log_lines(1 << 20, 1)];
        pieces.resize(9, Bytes::from(vec![0; 100_000]));
        for piece in &pieces {
            writer.push(piece.clone()).await.expect("goes on its way");
            // Let the calls arrive.
            tokio::time::sleep(Duration::from_secs(1)).await;
            nodes.pass_time(GRACE / 2);
            for node in nodes.all() {
                node.data.sweeper().pass(&mut None, &Default::default()).await.expect("passes");
            }
        }
        assert!(writer.next_chunk > 0);
        assert_eq!([1, 2, 3].map(|id| nodes.node(id).data.replication_status().receiving_blobs), [1; 3]);
        let content = writer.finish().await.expect("is stored");
        assert_reads(nodes.node(4), &content, &pieces.concat().into()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_writes_the_stored_bytes_as_they_are_and_chooses_shards_by_the_plain_size() {
    let source = start_with_copies_and_shards().await;
    let plain = Bytes::from(vec![0; 200_000]);
    let content = source.node(4).put(&plain).await.expect("is stored");
    let layout = layout_of(&content);
    let stored = source.node(4).data.client().read_stored(layout.blob, layout.bytes, CHUNK_BYTES, 0..layout.bytes);
    let stored: Vec<Bytes> = stored.try_collect().await.expect("reads");

    // These stored bytes would shrink again, and are less than one shard of the smallest size.
    let target = start_with_copies_and_shards().await;
    let node = target.node(4);
    let referenced =
        ReferencedBlob { blob: layout.blob, bytes: layout.bytes, plain_bytes: content.bytes, chunk_bytes: CHUNK_BYTES };
    let mut writer = node.data.client().restoring_writer(referenced).expect("is valid");
    writer.push(stored.concat().into()).await.expect("goes on its way");
    let restored = writer.finish().await.expect("is stored");
    assert_eq!((layout_of(&restored), compression_of(&restored)), (layout, None));
    assert_eq!(layout.blob.volume(), Some(SHARDS));
    assert_reads(node, &content, &plain).await;
}
