//! Reads return the right data as long as one replica has it, and never wrong data. A damaged local copy is repaired.

use std::collections::BTreeSet;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, TryStreamExt};
use onggi_storage_engine::chunk_store::PREFETCH_CHUNKS_MAX;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::data::read::replica_reads::recent_shards::REMEMBERED_FOR;
use crate::data::testing::test_nodes::{CHUNK_BYTES, OWNER, TestNode, TestNodes, body, layout_of};
use crate::data::{chunk_message, erasure};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, ChunkId, NodeId, VolumeId};
use crate::metadata::object::Content;
use crate::metadata::object::command::NewContent;
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::testing::until;

const BODY_BYTES: usize = 3 * CHUNK_BYTES as usize + 1000;

/// Stores a blob that is referenced and on all three replicas.
async fn store_replicated_blob(nodes: &TestNodes) -> (NewContent, Bytes) {
    let body = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    let blob = layout_of(&content).blob;
    for id in [1, 2, 3] {
        nodes.node(id).add_reference(blob);
        until("every replica has it", async || nodes.node(id).stored(blob).await == body).await;
    }
    (content, body)
}

async fn read_all(node: &TestNode, content: &NewContent) -> Result<Bytes, ErrorKind> {
    node.read(content, 0..content.bytes).await.map_err(|error| error.kind())
}

/// Returns the first bytes of the second chunk.
fn second_chunk(body: &Bytes) -> &[u8] {
    &body[CHUNK_BYTES as usize..][..100]
}

fn flip(node: &TestNode, body: &Bytes) {
    let piece = second_chunk(body);
    node.damage(piece, |file, at| file.write_all_at(&[!piece[7]], at + 7).expect("writes"));
}

fn truncate(node: &TestNode, body: &Bytes) {
    node.damage(second_chunk(body), |file, at| file.set_len(at + 50).expect("truncates"));
}

async fn forget(node: &TestNode, content: &NewContent) {
    node.engine.chunk_store().free(layout_of(content).blob).await.expect("frees");
}

#[tokio::test(start_paused = true)]
async fn a_bad_local_copy_is_read_elsewhere_and_repaired() {
    for damage in ["flipped", "truncated", "missing"] {
        let nodes = TestNodes::start(3, 3).await;
        let (content, body) = store_replicated_blob(&nodes).await;
        let node = nodes.node(1);
        match damage {
            "flipped" => flip(node, &body),
            "truncated" => truncate(node, &body),
            _ => forget(node, &content).await,
        }
        assert_eq!(read_all(node, &content).await.as_ref(), Ok(&body), "{damage}");
        let status = node.data.replication_status();
        assert!(status.bad_local_reads > 0 && status.remote_reads >= status.bad_local_reads, "{damage}: {status:?}");

        node.repair().await;
        assert_eq!(node.stored(layout_of(&content).blob).await, body, "{damage}");
        assert_eq!(node.engine.chunk_store().damaged(), [], "{damage}");
        // The repaired copy must suffice without the other nodes.
        nodes.network.stop(NodeId(2));
        nodes.network.stop(NodeId(3));
        assert_eq!(read_all(node, &content).await, Ok(body), "{damage}");
    }
}

#[tokio::test(start_paused = true)]
async fn three_disks_take_the_shards_of_five_and_one_of_them_may_fail() {
    let nodes = TestNodes::start(5, 3).await;
    nodes.set_shards(3, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    let body = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    let layout = layout_of(&content);
    (1..=3).for_each(|id| nodes.node(id).add_reference(layout.blob));

    // Nodes 4 and 5 leave.
    nodes.set_shards(3, &[1, 2, 3, 4, 5], &[1, 2, 3, 1, 2]);
    let stop = CancellationToken::new();
    for (id, shard) in [(1, 3), (2, 4)] {
        tokio::spawn(nodes.node(id).data.clone().run(stop.clone()));
        let part = layout.for_shard(Some(shard), 3);
        until("it has a second shard", async || nodes.node(id).stored(part.blob).await.len() as u64 == part.bytes)
            .await;
    }
    stop.cancel();
    nodes.set_shards(3, &[1, 2, 3, 1, 2], &[1, 2, 3, 1, 2]);
    [4, 5].into_iter().for_each(|id| nodes.network.stop(NodeId(id)));
    assert_eq!(read_all(nodes.node(3), &content).await, Ok(body.clone()));

    // With node 3 down, node 1 reconstructs a shard from its other shard and the shards of node 2.
    nodes.network.stop(NodeId(3));
    let part = layout.for_shard(Some(0), 3);
    let lost = nodes.node(1).stored(part.blob).await;
    nodes.node(1).engine.chunk_store().free(part.blob).await.expect("frees");
    assert_eq!(read_all(nodes.node(1), &content).await, Ok(body.clone()));
    nodes.node(1).data.queues().repairs.add_missing(part);
    nodes.node(1).repair().await;
    assert_eq!(nodes.node(1).stored(part.blob).await, lost);
    assert_eq!(read_all(nodes.node(2), &content).await, Ok(body));
}

#[tokio::test(start_paused = true)]
async fn with_disks_away_each_shard_is_still_read_once() {
    for away in [&[1][..], &[3], &[2, 3], &[2, 4]] {
        let nodes = TestNodes::start(6, 3).await;
        nodes.set_shards(3, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
        // The last chunk has one byte, so two of its shards are only zeros.
        let body = body(3 * CHUNK_BYTES as usize + 1, 1);
        let content = nodes.node(6).put(&body).await.expect("is stored");
        for shard in 0..5 {
            let node = nodes.node(u64::from(shard) + 1);
            let part = layout_of(&content).for_shard(Some(shard), 3);
            until("it has its shard", async || node.stored(part.blob).await.len() as u64 == part.bytes).await;
        }
        away.iter().for_each(|id| nodes.network.stop(NodeId(*id)));
        let before = reads(&nodes);
        assert_eq!(read_all(nodes.node(6), &content).await, Ok(body.clone()), "without {away:?}");
        assert_eq!(reads(&nodes) - before, 4 * 3, "without {away:?}");
        let inside = nodes.node(6).read(&content, 5..content.bytes - 5).await.expect("reads");
        assert_eq!(inside, body[5..body.len() - 5], "without {away:?}");

        (1..=3).for_each(|id| nodes.network.stop(NodeId(id)));
        assert_eq!(read_all(nodes.node(6), &content).await, Err(ErrorKind::Unavailable));
    }
}

#[tokio::test(start_paused = true)]
async fn readers_that_are_short_of_memory_still_read_each_shard_once() {
    let nodes = TestNodes::start(5, 3).await;
    let (content, body) = store_in_shards(&nodes, CHUNK_BYTES, 4 * CHUNK_BYTES as usize).await;
    nodes.network.stop(NodeId(1));
    let reader = nodes.node(5).data.client();
    let before = reads(&nodes);
    let mut streams: Vec<_> = (0..6).map(|_| reader.read(&content, body.len() as u64, 0..body.len() as u64)).collect();
    // The readers take turns, so all of them have read ahead at the same time.
    let mut read = vec![Vec::new(); streams.len()];
    for _ in 0..4 * 3 {
        for (stream, read) in streams.iter_mut().zip(&mut read) {
            read.extend(stream.next().await.expect("goes on").expect("reads"));
        }
    }
    assert!(read.iter().all(|read| *read == body));
    assert_eq!(reads(&nodes) - before, 6 * 4 * 3);
}

#[tokio::test(start_paused = true)]
async fn more_readers_than_rows_fit_in_memory_take_turns_and_read_each_shard_once() {
    let nodes = TestNodes::start(6, 3).await;
    let stored = store_in_shards(&nodes, CHUNK_BYTES, 4 * CHUNK_BYTES as usize).await;
    nodes.network.stop(NodeId(1));
    (2..=5).for_each(|id| delay_reads(&nodes, id, Duration::from_millis(5)));
    let before = reads(&nodes);
    join_all((0..16).map(|_| timed_read(&nodes, 6, &stored))).await;
    assert_eq!(reads(&nodes) - before, 16 * 4 * 3);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_keeps_its_pieces_does_not_make_every_row_wait() {
    let nodes = TestNodes::start(6, 3).await;
    let (content, body) = store_in_shards(&nodes, CHUNK_BYTES, 20 * CHUNK_BYTES as usize).await;
    nodes.network.stop(NodeId(1));
    let started_at = Instant::now();
    let pieces = nodes.node(6).data.client().read(&content, body.len() as u64, 0..body.len() as u64);
    assert!(pieces.try_collect::<Vec<_>>().await.expect("reads").concat() == body);
    assert!(started_at.elapsed() < Duration::from_secs(1), "{:?} on the paused clock", started_at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_third_of_a_full_chunk_is_one_read() {
    let nodes = TestNodes::start(5, 3).await;
    let (content, body) = store_in_shards(&nodes, 4 << 20, (4 << 20) + 100_000).await;
    let read = async |range: Range<usize>| {
        let before = reads(&nodes);
        let wanted = range.start as u64..range.end as u64;
        let pieces = nodes.node(5).data.client().read(&content, body.len() as u64, wanted);
        assert!(pieces.try_collect::<Vec<_>>().await.expect("reads").concat() == body[range]);
        reads(&nodes) - before
    };
    assert_eq!([read(0..body.len()).await, read(1_000_000..1_500_000).await], [2 * 3, 2]);
    nodes.network.stop(NodeId(2));
    assert_eq!([read(0..body.len()).await, read(1_000_000..1_500_000).await], [2 * 3, 1 + 3]);
}

/// Stores a body as 3 + 2 shards on nodes 1 to 5, in chunks of any size.
async fn store_in_shards(nodes: &TestNodes, chunk_bytes: u32, bytes: usize) -> (Content, Bytes) {
    nodes.set_shards(3, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    let unique = nodes.node(1).engine.chunk_store().status().appends;
    let blob = BlobId::in_volume(OWNER, 1, VolumeId(1), unique);
    let body = body(bytes, 1);
    for (number, chunk) in (0..).zip(body.chunks(chunk_bytes as usize)) {
        for ((shard, payload), node) in (0..).zip(erasure::encode(&[body.slice_ref(chunk)], 3, 2)).zip(nodes.all()) {
            node.engine.chunk_store().append(blob.shard(shard).chunk(number), payload).await.expect("is stored");
        }
    }
    (Content::Blob { blob, chunk_bytes, compression: None, written_as: None }, body)
}

fn reads(nodes: &TestNodes) -> u64 {
    nodes.all().map(|node| node.engine.chunk_store().status().reads).sum()
}

#[tokio::test(start_paused = true)]
async fn any_range_comes_from_any_node() {
    let nodes = TestNodes::start(4, 3).await;
    let (content, body) = store_replicated_blob(&nodes).await;
    let chunk = u64::from(CHUNK_BYTES);
    for range in [0..1, 5..chunk, chunk - 1..chunk + 1, chunk..content.bytes, content.bytes - 1..content.bytes, 0..0] {
        for id in 1..=4 {
            let read = nodes.node(id).read(&content, range.clone()).await.expect("reads");
            assert_eq!(read, body[range.start as usize..range.end as usize], "{range:?} at node {id}");
        }
    }
    assert_eq!(nodes.node(1).data.replication_status().remote_reads, 0, "what is here is not asked for elsewhere");
    assert!(nodes.node(4).data.replication_status().remote_reads > 0);
}

#[tokio::test(start_paused = true)]
async fn what_nobody_can_give_is_an_honest_error() {
    let nodes = TestNodes::start(3, 3).await;
    let (content, body) = store_replicated_blob(&nodes).await;
    let node = nodes.node(1);
    flip(node, &body);
    nodes.network.stop(NodeId(2));
    nodes.network.stop(NodeId(3));
    assert_eq!(read_all(node, &content).await, Err(ErrorKind::Unavailable), "to be tried again");
    for id in [2, 3] {
        nodes.network.serve(NodeId(id), nodes.node(id).data.handlers(Handlers::new()));
    }
    assert_eq!(read_all(node, &content).await, Ok(body.clone()));

    flip(nodes.node(2), &body);
    flip(nodes.node(3), &body);
    assert_eq!(read_all(node, &content).await, Err(ErrorKind::Corrupt), "three bad copies");
    for id in [1, 2, 3] {
        forget(nodes.node(id), &content).await;
    }
    assert_eq!(read_all(node, &content).await, Err(ErrorKind::NotFound), "deleted");
}

#[tokio::test(start_paused = true)]
async fn a_slow_copy_is_not_waited_for() {
    let nodes = TestNodes::start(3, 3).await;
    let (content, body) = store_replicated_blob(&nodes).await;
    let node = nodes.node(1);
    node.faults.reads_held.store(true, Ordering::Relaxed);
    // A paused clock would not advance while the disk does not respond.
    tokio::time::resume();
    let read = tokio::time::timeout(Duration::from_secs(20), node.read(&content, 0..1000)).await;
    node.faults.reads_held.store(false, Ordering::Relaxed);
    assert_eq!(read.expect("before the local disk answers").expect("reads"), body[..1000]);
    let status = node.data.replication_status();
    assert_eq!((status.remote_reads, status.bad_local_reads, status.repair.queued), (1, 0, 0), "slow is not bad");
}

#[tokio::test(start_paused = true)]
async fn a_slow_shard_is_restored_only_if_the_others_are_faster() {
    const SLOW: Duration = Duration::from_millis(300);
    let nodes = TestNodes::start(6, 3).await;
    let (content, body) = store_in_shards(&nodes, CHUNK_BYTES, 8 * CHUNK_BYTES as usize).await;
    let read = async || {
        let before = reads(&nodes);
        let begun = Instant::now();
        let pieces = nodes.node(6).data.client().read(&content, body.len() as u64, 0..body.len() as u64);
        assert!(pieces.try_collect::<Vec<_>>().await.expect("reads").concat() == body);
        let time = begun.elapsed();
        // Wait for the hedged reads that lost the race to finish.
        sleep(SLOW).await;
        (reads(&nodes) - before, time)
    };
    delay_reads(&nodes, 1, SLOW);
    let (count, time) = read().await;
    assert!(count == 8 * (3 + 3) && time < 2 * SLOW, "{count} reads in {time:?}");
    (2..=5).for_each(|id| delay_reads(&nodes, id, SLOW));
    // The first read reveals that all nodes are slow.
    read().await;
    assert_eq!(read().await.0, 8 * 3);
}

/// Makes these nodes serve reads one at a time, each of which takes the time `each`.
fn queue_reads(nodes: &TestNodes, ids: impl IntoIterator<Item = u64>, each: Duration) {
    for id in ids {
        let prompt = nodes.node(id).data.handlers(Handlers::new());
        let disk = Arc::new(tokio::sync::Mutex::new(()));
        let queued = move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer = prompt.handle(from, Method::CHUNK_READ, request);
            let disk = disk.clone();
            Box::pin(async move {
                let _turn = disk.lock().await;
                sleep(each).await;
                answer.await
            })
        };
        nodes.network.serve(NodeId(id), Handlers::new().with(Method::CHUNK_READ, queued));
    }
}

const BUSY: Duration = Duration::from_millis(35);
const BUSY_CHUNKS: u32 = 30;
/// A shard size that is larger than what a reader gets at once without a permit.
const BUSY_SHARD_BYTES: u32 = 40_000;

/// Reads the whole body at a node. Returns how many shards were read for it, and how long it took.
async fn timed_read(nodes: &TestNodes, id: u64, (content, body): &(Content, Bytes)) -> (u64, Duration) {
    let before = reads(nodes);
    let begun = Instant::now();
    let pieces = nodes.node(id).data.client().read(content, body.len() as u64, 0..body.len() as u64);
    // Copy the pieces, because a piece holds its permit for as long as it is kept.
    assert!(pieces.map_ok(|piece| piece.to_vec()).try_concat().await.expect("reads") == *body);
    (reads(nodes) - before, begun.elapsed())
}

async fn store_unread_body(nodes: &TestNodes) -> (Content, Bytes) {
    store_in_shards(nodes, 3 * BUSY_SHARD_BYTES, (BUSY_CHUNKS * 3 * BUSY_SHARD_BYTES) as usize).await
}

/// Stores a body on nodes 1 to 5, after the node `reader` has learned that the other nodes are busy.
async fn store_on_busy_disks(nodes: &TestNodes, reader: u64) -> (Content, Bytes) {
    queue_reads(nodes, (1..=5).filter(|id| *id != reader), BUSY);
    timed_read(nodes, reader, &store_unread_body(nodes).await).await;
    store_unread_body(nodes).await
}

/// Reads the body at node 6, and returns how many reads the nodes with its shards got.
async fn reads_by_shard(nodes: &TestNodes, stored: &(Content, Bytes)) -> [u64; 5] {
    let of_nodes = || [1, 2, 3, 4, 5].map(|id| nodes.node(id).engine.chunk_store().status().reads);
    let before = of_nodes();
    timed_read(nodes, 6, stored).await;
    std::array::from_fn(|shard| of_nodes()[shard] - before[shard])
}

#[tokio::test(start_paused = true)]
async fn disks_with_parity_help_busy_ones_and_are_left_alone_otherwise() {
    let nodes = TestNodes::start(6, 3).await;
    let stored =
        [store_on_busy_disks(&nodes, 6).await, store_unread_body(&nodes).await, store_unread_body(&nodes).await];
    let before = reads(&nodes);
    let begun = Instant::now();
    join_all(stored.iter().map(|stored| timed_read(&nodes, 6, stored))).await;
    let extra = reads(&nodes) - before - 3 * u64::from(BUSY_CHUNKS) * 3;
    assert!(extra <= 3, "{extra} reads were hedged, more than while the queues build up");
    let time = begun.elapsed();
    let without_parity = 3 * BUSY * BUSY_CHUNKS;
    assert!(time <= without_parity * 3 / 4, "{time:?} of {without_parity:?}");

    queue_reads(&nodes, 1..=5, Duration::ZERO);
    timed_read(&nodes, 6, &stored[0]).await;
    assert_eq!(reads_by_shard(&nodes, &store_unread_body(&nodes).await).await[3..], [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_second_read_takes_the_shards_that_the_first_one_has_cached() {
    let nodes = TestNodes::start(6, 3).await;
    let without_parity = store_unread_body(&nodes).await;
    let with_parity = store_unread_body(&nodes).await;
    let of_data = reads_by_shard(&nodes, &without_parity).await;
    nodes.network.stop(NodeId(2));
    let first = reads_by_shard(&nodes, &with_parity).await;
    queue_reads(&nodes, [2], Duration::ZERO);
    assert_ne!(first, of_data);
    assert_eq!(reads_by_shard(&nodes, &with_parity).await, first);
    sleep(REMEMBERED_FOR).await;
    assert_eq!(reads_by_shard(&nodes, &with_parity).await, of_data, "parity costs processor time");

    timed_read(&nodes, 6, &without_parity).await;
    store_on_busy_disks(&nodes, 6).await;
    let parity_reads = || [4, 5].map(|id| nodes.node(id).engine.chunk_store().status().reads).iter().sum::<u64>();
    let before = parity_reads();
    join_all([(); 2].map(|()| timed_read(&nodes, 6, &without_parity))).await;
    assert!(parity_reads() - before <= 3, "{} reads of parity from busy disks", parity_reads() - before);
}

#[tokio::test(start_paused = true)]
async fn a_busy_disk_that_stops_answering_is_not_waited_for() {
    let nodes = TestNodes::start(6, 3).await;
    let stored = store_on_busy_disks(&nodes, 6).await;
    queue_reads(&nodes, [2], Duration::from_secs(3600));
    let (count, time) = timed_read(&nodes, 6, &stored).await;
    assert!(count < 4 * u64::from(BUSY_CHUNKS), "{count} reads: parity takes the place of the one shard");
    assert!(time < 2 * BUSY * BUSY_CHUNKS, "{time:?}");

    queue_reads(&nodes, [2], BUSY);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(
        reads_by_shard(&nodes, &store_unread_body(&nodes).await).await[1],
        u64::from(BUSY_CHUNKS),
        "it is asked again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_missed_beside_busy_disks_is_repaired() {
    let nodes = TestNodes::start(5, 3).await;
    let stored = store_on_busy_disks(&nodes, 2).await;
    let (node, Content::Blob { blob, .. }) = (nodes.node(2), &stored.0) else { panic!("has chunks") };
    node.engine.chunk_store().free(blob.shard(1)).await.expect("frees");
    timed_read(&nodes, 2, &stored).await;
    assert_eq!(node.data.replication_status().repair.queued, u64::from(BUSY_CHUNKS));
}

#[tokio::test(start_paused = true)]
async fn readers_of_busy_disks_leave_large_pieces_to_those_that_come_later() {
    let nodes = TestNodes::start(6, 3).await;
    let (content, body) = store_on_busy_disks(&nodes, 6).await;
    let mut readers = Vec::new();
    for number in 0..8 {
        let mut stream = nodes.node(6).data.client().read(&content, body.len() as u64, 0..body.len() as u64);
        let piece = stream.next().await.expect("begins").expect("reads");
        assert_eq!(piece.len() as u32, BUSY_SHARD_BYTES, "reader {number}");
        readers.push((stream, piece));
    }
}

fn delay_reads(nodes: &TestNodes, id: u64, delay: Duration) {
    let prompt = nodes.node(id).data.handlers(Handlers::new());
    let late = move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let answer = prompt.handle(from, Method::CHUNK_READ, request);
        Box::pin(sleep(delay).then(|()| answer))
    };
    nodes.network.serve(NodeId(id), Handlers::new().with(Method::CHUNK_READ, late));
}

/// Corrupts every response of the node.
fn lie(nodes: &TestNodes, id: u64) {
    let honest = nodes.node(id).data.handlers(Handlers::new());
    let lie = move |method: Method| {
        let honest = honest.clone();
        move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer = honest.handle(from, method, request);
            Box::pin(async move {
                let mut bytes = answer.await?.concat();
                if let Some(last) = bytes.last_mut() {
                    *last ^= 1;
                }
                Ok(vec![bytes.into()])
            })
        }
    };
    let handlers = Handlers::new()
        .with(Method::CHUNK_READ, lie(Method::CHUNK_READ))
        .with(Method::INLINE_READ, lie(Method::INLINE_READ));
    nodes.network.serve(NodeId(id), handlers);
}

#[tokio::test(start_paused = true)]
async fn bytes_that_changed_on_their_way_are_never_given_out() {
    let nodes = TestNodes::start(4, 3).await;
    let (content, body) = store_replicated_blob(&nodes).await;
    let small = inline(&nodes, &[1, 2, 3]);
    lie(&nodes, 1);
    lie(&nodes, 2);
    assert_eq!(read_all(nodes.node(4), &content).await, Ok(body));
    assert_eq!(read_all(nodes.node(4), &small).await, Ok(Bytes::from_static(b"small")));
    lie(&nodes, 3);
    assert_eq!(read_all(nodes.node(4), &content).await, Err(ErrorKind::Corrupt));
    assert_eq!(read_all(nodes.node(4), &small).await, Err(ErrorKind::Corrupt));
}

/// Writes a small object as if only some of the nodes had applied its command.
fn inline(nodes: &TestNodes, applied_by: &[u64]) -> NewContent {
    let blob = BlobId::new(OWNER, 1_000_000, 77);
    for id in applied_by {
        let store = nodes.node(*id).engine.metadata_store();
        let mut batch = store.batch();
        batch.put_inline(blob, b"small");
        store.apply(batch).expect("writes");
    }
    NewContent::inline(blob, Bytes::from_static(b"small"))
}

#[tokio::test(start_paused = true)]
async fn small_objects_come_from_whoever_has_applied_them() {
    let nodes = TestNodes::start(4, 3).await;
    let content = inline(&nodes, &[3]);
    for id in 1..=4 {
        assert_eq!(read_all(nodes.node(id), &content).await, Ok(Bytes::from_static(b"small")), "node {id}");
    }
    let gone = NewContent { content: Content::Inline { blob: BlobId::new(OWNER, 1, 1), written_as: None }, ..content };
    assert_eq!(read_all(nodes.node(4), &gone).await, Err(ErrorKind::NotFound));
}

#[tokio::test(start_paused = true)]
async fn a_small_object_is_not_read_twice_because_all_hard_disks_have_a_queue() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.set_ssd(4);
    let content = inline(&nodes, &[1, 2, 3]);
    for id in 1..=3 {
        let prompt = nodes.node(id).data.handlers(Handlers::new());
        let late = move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let answer = prompt.handle(from, Method::INLINE_READ, request);
            Box::pin(sleep(Duration::from_millis(400)).then(|()| answer))
        };
        nodes.network.serve(NodeId(id), Handlers::new().with(Method::INLINE_READ, late));
    }
    // The first read reveals that all nodes are slow.
    for expected in [3, 3 + 1] {
        assert_eq!(read_all(nodes.node(4), &content).await, Ok(Bytes::from_static(b"small")));
        assert_eq!(calls(&nodes, Method::INLINE_READ), expected);
    }
}

fn calls(nodes: &TestNodes, method: Method) -> u64 {
    let all = nodes.network.calls();
    all.iter().filter(|((_, _, number), _)| *number == method.0).map(|(_, (calls, _))| *calls).sum()
}

/// The shards that the nodes have prefetched.
type Prefetched = Arc<parking_lot::Mutex<BTreeSet<ChunkId>>>;

/// Makes a node take the time `each` to prefetch a run, and refuse to read what it has not prefetched.
fn prefetch_first(nodes: &TestNodes, id: u64, each: Duration, prefetched: &Prefetched) {
    let prompt = nodes.node(id).data.handlers(Handlers::new());
    let noted = prefetched.clone();
    let cached = prefetched.clone();
    let prefetch = move |_: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let (blob, chunks) = chunk_message::decode_prefetch_request(&request).expect("decodes");
        let noted = noted.clone();
        Box::pin(async move {
            sleep(each).await;
            noted.lock().extend(chunks.map(|number| blob.chunk(number)));
            Ok(Vec::new())
        })
    };
    let read = move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let chunk = chunk_message::decode_read_request(&request).expect("decodes").chunk;
        if !cached.lock().contains(&chunk) {
            return Box::pin(std::future::ready(Err(Error::new(ErrorKind::Internal, "it was not prefetched"))));
        }
        prompt.handle(from, Method::CHUNK_READ, request)
    };
    let handlers = Handlers::new().with(Method::CHUNK_PREFETCH, prefetch).with(Method::CHUNK_READ, read);
    nodes.network.serve(NodeId(id), handlers);
}

#[tokio::test(start_paused = true)]
async fn all_hard_disks_read_runs_and_each_shard_is_read_where_it_was_prefetched() {
    let nodes = TestNodes::start(6, 3).await;
    timed_read(&nodes, 6, &store_unread_body(&nodes).await).await;
    assert_eq!(calls(&nodes, Method::CHUNK_PREFETCH), 0, "these are no hard disks");

    nodes.set_ssd(6);
    let stored = store_unread_body(&nodes).await;
    let prefetched = Prefetched::default();
    (1..=5).for_each(|id| prefetch_first(&nodes, id, BUSY, &prefetched));
    let before = calls(&nodes, Method::CHUNK_READ);
    let shards = 3 * u64::from(BUSY_CHUNKS);
    let by_shard = reads_by_shard(&nodes, &stored).await;
    assert!(by_shard.iter().all(|reads| *reads > 0), "{by_shard:?}");
    assert_eq!([calls(&nodes, Method::CHUNK_READ) - before, prefetched.lock().len() as u64], [shards; 2]);
    assert_eq!(calls(&nodes, Method::CHUNK_PREFETCH), 3 * u64::from(BUSY_CHUNKS.div_ceil(PREFETCH_CHUNKS_MAX)));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_never_ends_does_not_stop_a_download() {
    let nodes = TestNodes::start(6, 3).await;
    nodes.set_ssd(6);
    let stored = store_unread_body(&nodes).await;
    let never = |_: Caller, _: Bytes| -> BoxFuture<'static, Result<Payload>> { Box::pin(std::future::pending()) };
    nodes.network.serve(NodeId(2), Handlers::new().with(Method::CHUNK_PREFETCH, never).with(Method::CHUNK_READ, never));
    let (_, time) = timed_read(&nodes, 6, &stored).await;
    assert!(time < Duration::from_secs(3), "{time:?} on the paused clock");
}
