//! Acknowledged data is on a majority, whatever happens to one replica. A body that cannot be stored is refused
//! immediately.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::BlobLayout;
use crate::data::chunk_message;
use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNodes, body, layout_of};
use crate::data::write::write_rates::DiskWriteRates;
use crate::error::{ErrorKind, Result};
use crate::id::{BlobId, NodeId, VolumeId};
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::object::Content;
use crate::metadata::object::command::NewContent;
use crate::metadata::volume::VolumeRecord;
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::testing::until;

/// The size of a body of six chunks, the last of which is shorter.
const BODY_BYTES: usize = 5 * CHUNK_BYTES as usize + 1000;

fn blob_of(content: &NewContent) -> BlobId {
    layout_of(content).blob
}

/// Returns the replicas on which all of the body is durable. None of them may have wrong bytes.
async fn holders(nodes: &TestNodes, blob: BlobId, body: &Bytes) -> Vec<u64> {
    let mut holders = Vec::new();
    for node in nodes.all() {
        let stored = node.stored(blob).await;
        assert!(body.starts_with(&stored) || stored.len() < body.len(), "node {:?} has other bytes", node.id);
        if stored == *body {
            holders.push(node.id.0);
        }
    }
    holders
}

#[tokio::test(start_paused = true)]
async fn every_replica_gets_every_byte_and_an_outsider_none() {
    let nodes = TestNodes::start(4, 3).await;
    for taker in [1, 4] {
        let body = body(BODY_BYTES, taker);
        let content = nodes.node(taker).put(&body).await.expect("is stored");
        assert_eq!(content.bytes, BODY_BYTES as u64);
        let blob = blob_of(&content);
        assert!(holders(&nodes, blob, &body).await.len() >= 2, "a majority when it is acknowledged");
        until("all three have it", async || holders(&nodes, blob, &body).await == [1, 2, 3]).await;
        assert_eq!(nodes.node(taker).data.replication_status().dropped_replicas, 0);
    }
    until("the receivers are done", async || {
        nodes.all().all(|node| node.data.replication_status().receiving_blobs == 0)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_small_body_asks_nobody() {
    let nodes = TestNodes::start(1, 3).await;
    let content = nodes.node(1).put(&body(1024, 1)).await.expect("travels in the command");
    assert!(matches!(content.content, Content::Inline { .. }));
}

#[tokio::test(start_paused = true)]
async fn small_bodies_go_to_a_volume_when_the_disks_of_their_group_are_full() {
    let nodes = TestNodes::start(5, 3).await;
    nodes.add_volumes(&[&[1, 2], &[2, 3], &[4, 5]]);
    tokio::spawn(nodes.node(1).data.spaces().clone().run(CancellationToken::new()));
    let body = body(1024, 1);
    until("all disks are known", async || (2..=5).all(|node| nodes.node(1).data.spaces().get(NodeId(node)).is_some()))
        .await;
    let content = nodes.node(1).put(&body).await.expect("is stored");
    assert!(matches!(content.content, Content::Inline { .. }), "no disk has more free space than another");

    nodes.node(2).faults.full.store(true, Ordering::Relaxed);
    until("it is known to be full", async || {
        nodes.node(1).data.spaces().get(NodeId(2)).is_some_and(|space| !space.takes_objects)
    })
    .await;
    let content = nodes.node(1).put(&body).await.expect("is stored");
    let blob = blob_of(&content);
    assert_eq!(blob.volume(), Some(VolumeId(3)));
    assert_eq!(holders(&nodes, blob, &body).await, [4, 5]);
    assert_eq!(nodes.node(1).read(&content, 0..1024).await.expect("reads"), body);
}

#[tokio::test(start_paused = true)]
async fn bodies_below_256_kib_are_replicated_if_their_shards_would_be_on_hard_disks() {
    use DiskKind::{Hdd, Ssd, Unknown};
    let nodes = TestNodes::start(4, 3).await;
    let copies = VolumeId(1);
    let shards = VolumeId(2);
    nodes.add_volumes(&[&[1, 2]]);
    nodes.set_volume(&VolumeRecord::settled(shards, vec![NodeId(1), NodeId(2), NodeId(3)], 2));
    // Node 4 receives the bodies from the client, and stores none of them.
    for (kinds, bytes, expected) in [
        ([Hdd, Hdd, Hdd, Ssd], (256 << 10) - 1, copies),
        ([Hdd, Hdd, Hdd, Ssd], 256 << 10, shards),
        ([Ssd, Ssd, Ssd, Hdd], (256 << 10) - 1, shards),
        ([Unknown, Unknown, Unknown, Ssd], (256 << 10) - 1, shards),
    ] {
        nodes.set_kinds((1..).map(NodeId).zip(kinds));
        let mut writer = nodes.node(4).data.client().blob_writer(OWNER, false);
        // Use the default options of a server.
        writer.options.shard_bytes_min = 64 << 10;
        writer.options.chunk_bytes = 4 << 20;
        writer.push(body(bytes, 1)).await.expect("goes on its way");
        let content = writer.finish().await.expect("is stored");
        assert_eq!(blob_of(&content).volume(), Some(expected), "{bytes} bytes on {kinds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_replica_here_costs_one_sync_and_no_call() {
    let nodes = TestNodes::start(2, 1).await;
    let body = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    assert_eq!(holders(&nodes, blob_of(&content), &body).await, [1]);
    let status = nodes.node(1).engine.chunk_store().status();
    assert_eq!((status.appends, status.syncs), (6, 1));
    assert_eq!(nodes.node(2).data.replication_status().received_chunks, 0);
}

#[tokio::test(start_paused = true)]
async fn one_replica_down_is_left_out() {
    let nodes = TestNodes::start(3, 3).await;
    nodes.network.stop(NodeId(3));
    let body = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    assert_eq!(holders(&nodes, blob_of(&content), &body).await, [1, 2]);
    assert_eq!(nodes.node(1).data.replication_status().dropped_replicas, 1);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_nothing_is_sent_at_all() {
    let nodes = TestNodes::start(3, 3).await;
    nodes.network.stop(NodeId(2));
    nodes.network.stop(NodeId(3));
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    let error = writer.push(body(2000, 1)).await.expect_err("is refused at its first bytes");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    for node in nodes.all() {
        assert_eq!(node.blobs().await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_majority_that_is_lost_on_the_way_names_nothing() {
    let nodes = TestNodes::start(3, 3).await;
    let body = body(BODY_BYTES, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.slice(..3 * CHUNK_BYTES as usize)).await.expect("goes on its way");
    // Calls to the other nodes are not refused, but get no response.
    nodes.network.isolate(NodeId(1), [NodeId(2), NodeId(3)]);
    let rest = async {
        writer.push(body.slice(3 * CHUNK_BYTES as usize..)).await?;
        writer.finish().await
    };
    let error = tokio::time::timeout(Duration::from_secs(8), rest).await.expect("sooner than a call gives up");
    assert_eq!(error.expect_err("is refused").kind(), ErrorKind::Unavailable);
}

/// Delays each data call that the node serves.
fn slow_down(nodes: &TestNodes, id: u64, delay: Duration) {
    let prompt = nodes.node(id).data.handlers(Handlers::new());
    let intake = move |from: Caller, request: Bytes| prompt.handle(from, Method::DISK_INTAKE, request);
    nodes.network.serve(NodeId(id), delayed(nodes, id, delay).with(Method::DISK_INTAKE, intake));
}

fn delayed(nodes: &TestNodes, id: u64, delay: Duration) -> Handlers {
    let prompt = nodes.node(id).data.handlers(Handlers::new());
    let slow = |handlers: Handlers, method: Method| {
        let prompt = prompt.clone();
        handlers.with(method, move |from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let prompt = prompt.clone();
            Box::pin(async move {
                tokio::time::sleep(delay).await;
                prompt.handle(from, method, request).await
            })
        })
    };
    [Method::CHUNK_APPEND, Method::CHUNK_SYNC].into_iter().fold(Handlers::new(), slow)
}

#[tokio::test(start_paused = true)]
async fn a_slow_replica_is_dropped_and_its_memory_with_it() {
    let nodes = TestNodes::start(3, 3).await;
    slow_down(&nodes, 3, Duration::from_millis(1500));
    let body = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&body).await.expect("is stored");
    let blob = blob_of(&content);
    assert_eq!(holders(&nodes, blob, &body).await, [1, 2]);
    assert_eq!(nodes.node(1).data.replication_status().dropped_replicas, 1, "before the reply");
}

#[tokio::test(start_paused = true)]
async fn after_a_body_has_left_a_disk_that_hangs_the_next_ones_go_elsewhere() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.add_volumes(&[&[2, 4], &[3, 4], &[2, 3]]);
    slow_down(&nodes, 4, Duration::from_secs(3600));
    let body = body(BODY_BYTES, 1);
    for _ in 0..20 {
        let content = nodes.node(1).put(&body).await.expect("is stored");
        assert_eq!(blob_of(&content).volume(), Some(VolumeId(3)));
    }
    assert_eq!(nodes.node(1).data.replication_status().dropped_replicas, 1, "only one has tried the disk");

    slow_down(&nodes, 4, Duration::ZERO);
    nodes.add_volumes(&[&[2, 4]]);
    nodes.node(1).put(&body).await.expect("there is no other volume, so the disk is tried");
    tokio::time::sleep(Duration::from_secs(30)).await;
    nodes.add_volumes(&[&[2, 4], &[3, 4], &[2, 3]]);
    let stored = try_join_all((0..20).map(|_| nodes.node(1).put(&body))).await.expect("are stored");
    assert!(stored.iter().any(|content| blob_of(content).volume() != Some(VolumeId(3))), "it is used again");
}

#[tokio::test(start_paused = true)]
async fn a_busy_disk_keeps_its_shards_and_a_slow_one_does_not() {
    // Each chunk takes equally long in both cases, but the disk stores 25 MiB/s in the first case and 3 MiB/s in the
    // second.
    for (clients, dropped) in [(8, 0), (1, 1)] {
        let nodes = TestNodes::start(4, 3).await;
        nodes.set_shards(2, &[1, 2, 3, 4], &[1, 2, 3, 4]);
        slow_down(&nodes, 4, Duration::from_millis(20));
        let body = body(24 * CHUNK_BYTES as usize, 1);
        try_join_all((0..clients).map(|_| nodes.node(1).put(&body))).await.expect("are stored");
        assert_eq!(nodes.node(1).data.replication_status().dropped_replicas, dropped, "with {clients} clients");
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_busy_with_the_bodies_of_several_nodes_keeps_its_shards() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.set_shards(2, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    slow_down(&nodes, 4, Duration::from_millis(20));
    // The disk stores 9 MiB/s for each of three nodes.
    let body = body(48 * CHUNK_BYTES as usize, 1);
    try_join_all((0..9).map(|client| nodes.node(1 + client % 3).put(&body))).await.expect("are stored");
    assert_eq!([1, 2, 3].map(|id| nodes.node(id).data.replication_status().dropped_replicas), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_long_queue_at_a_busy_disk_is_waited_for_but_not_for_ever() {
    for (queue_ms, expected_ms) in [(4000, 4000..4200), (9000, 5000..5200)] {
        let nodes = TestNodes::start(4, 3).await;
        nodes.set_shards(2, &[1, 2, 3, 4], &[1, 2, 3, 4]);
        // Other nodes keep the disk busy.
        let intakes = DiskWriteRates::new(NodeId(4), nodes.network.peers(NodeId(4)));
        let handlers = delayed(&nodes, 4, Duration::from_millis(queue_ms)).with(Method::DISK_INTAKE, intakes.handler());
        nodes.network.serve(NodeId(4), handlers);
        tokio::spawn(async move {
            loop {
                intakes.note_received(16 << 20);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        let begun = tokio::time::Instant::now();
        nodes.node(1).put(&body(CHUNK_BYTES as usize, 1)).await.expect("is stored");
        let took = begun.elapsed();
        assert!(expected_ms.contains(&took.as_millis()), "{took:?} with a queue of {queue_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_body_waits_for_a_busy_disk_but_not_for_one_that_has_stopped() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.set_shards(2, &[1, 2, 3, 4], &[1, 2, 3, 4]);
    // The disk counts as busy for an eighth of a second after this.
    let long = body(64 * CHUNK_BYTES as usize, 1);
    let short = body(CHUNK_BYTES as usize, 2);
    nodes.node(1).put(&long).await.expect("is stored");
    for (delay_ms, expected_ms) in [(30, 30..40), (5000, 1..125), (5000, 0..10)] {
        slow_down(&nodes, 4, Duration::from_millis(delay_ms));
        let begun = tokio::time::Instant::now();
        nodes.node(1).put(&short).await.expect("is stored");
        assert!(expected_ms.contains(&begun.elapsed().as_millis()), "{:?} of {delay_ms} ms", begun.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_straggler_gets_the_rest_in_the_background() {
    let nodes = TestNodes::start(3, 3).await;
    // Two chunks fit into the window of a replica, so the writer does not wait for any replica before it finishes.
    let body = body(2 * CHUNK_BYTES as usize, 1);
    slow_down(&nodes, 3, Duration::from_millis(300));
    let content = nodes.node(1).put(&body).await.expect("is stored");
    let blob = blob_of(&content);
    assert_eq!(holders(&nodes, blob, &body).await, [1, 2]);
    until("the third has it, too", async || holders(&nodes, blob, &body).await == [1, 2, 3]).await;
    assert_eq!(nodes.node(1).data.replication_status().dropped_replicas, 0);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_sync_fails_does_not_count() {
    // Node 1 receives the bodies, so its own disk is one of the replicas.
    for failing in [1, 2] {
        let nodes = TestNodes::start(3, 3).await;
        nodes.node(failing).faults.syncs_fail.store(true, Ordering::Relaxed);
        let body = body(BODY_BYTES, failing);
        let content = nodes.node(1).put(&body).await.expect("is stored");
        let blob = blob_of(&content);
        let expected: Vec<u64> = [1, 2, 3].into_iter().filter(|node| *node != failing).collect();
        assert_eq!(holders(&nodes, blob, &body).await, expected);
        assert!(nodes.node(failing).engine.disk().poison().check().is_err());
        // The failed node responds with an error, and the other nodes continue.
        nodes.node(1).put(&body).await.expect("is stored");
        nodes.node(3).faults.syncs_fail.store(true, Ordering::Relaxed);
        let error = nodes.node(1).put(&body).await.expect_err("two of three disks failed");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "another volume could take the body");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_replica_is_left_out_and_two_of_them_refuse_the_body() {
    let nodes = TestNodes::start(3, 3).await;
    nodes.node(2).faults.full.store(true, Ordering::Relaxed);
    let first = body(BODY_BYTES, 1);
    let content = nodes.node(1).put(&first).await.expect("is stored");
    assert_eq!(holders(&nodes, blob_of(&content), &first).await, [1, 3]);
    nodes.node(1).faults.full.store(true, Ordering::Relaxed);
    // An open extent has space for a while, but a larger body does not fit.
    let error = nodes.node(1).put(&body(40 << 20, 2)).await.expect_err("is refused");
    assert_eq!(error.kind(), ErrorKind::Unavailable, "node 3 has space, so another volume could take the body");
    let spaces = nodes.node(1).data.spaces();
    tokio::spawn(spaces.clone().run(CancellationToken::new()));
    nodes.node(1).engine.disk().health().refresh().expect("measures");
    let is_full = |id| spaces.get(NodeId(id)).is_some_and(|space| !space.takes_objects);
    until("both are known to be full", async || is_full(1) && is_full(2)).await;
    assert_eq!(nodes.node(1).put(&first).await.expect_err("is refused").kind(), ErrorKind::Full);
    nodes.node(1).faults.full.store(false, Ordering::Relaxed);
    nodes.node(1).engine.disk().health().refresh().expect("measures");
    nodes.node(1).put(&first).await.expect("space again");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_restarts_in_between_counts_only_with_all_chunks() {
    let mut nodes = TestNodes::start(3, 3).await;
    let body = body(BODY_BYTES, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.slice(..4 * CHUNK_BYTES as usize)).await.expect("goes on its way");
    // Its recovery finds the chunks that were not synced, but the node does not know the writer.
    nodes.kill_and_restart(3).await;
    nodes.network.stop(NodeId(2));
    writer.push(body.slice(4 * CHUNK_BYTES as usize..)).await.map(drop).unwrap_or_default();
    match writer.finish().await {
        Ok(content) => assert_eq!(holders(&nodes, blob_of(&content), &body).await, [1, 3]),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable),
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_joins_meanwhile_is_told_what_it_lacks() {
    let nodes = TestNodes::start(4, 3).await;
    let body = body(BODY_BYTES, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body.clone()).await.expect("goes on its way");
    nodes.set_replicas(&[2, 3, 4], &[]);
    let blob = blob_of(&writer.finish().await.expect("is stored"));
    let joined = nodes.node(4);
    until("it is told", async || joined.data.replication_status().repair.queued == 1).await;
    joined.add_reference(blob);
    nodes.pass_time(Duration::from_secs(2));
    joined.repair().await;
    assert_eq!(joined.stored(blob).await, body);
}

#[tokio::test(start_paused = true)]
async fn a_body_waits_for_the_first_volumes_and_never_goes_to_the_group() {
    let nodes = TestNodes::start_without_volumes(2, 1).await;
    let body = body(1500, 1);
    let refused = nodes.node(1).put(&body).await.expect_err("no volume comes");
    assert_eq!((refused.kind(), nodes.node(1).blobs().await), (ErrorKind::Unavailable, vec![]));
    let create = async {
        // Volumes with shards come first, and this body is too small for them.
        nodes.set_volume(&VolumeRecord::settled(VolumeId(2), (1..=4).map(NodeId).collect(), 2));
        tokio::time::sleep(Duration::from_secs(2)).await;
        nodes.add_volumes(&[&[2]]);
    };
    let (content, ()) = tokio::join!(nodes.node(1).put(&body), create);
    assert_eq!(holders(&nodes, blob_of(&content.expect("is stored")), &body).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_is_sent_again_is_not_written_again() {
    let mut nodes = TestNodes::start(2, 2).await;
    let blob = BlobId::new(OWNER, 1_000_000, 9);
    let bytes = body(1000, 1);
    let pieces = std::slice::from_ref(&bytes);
    let append = |nodes: &TestNodes, number: u32| {
        let checksum = chunk_message::chunk_checksum(blob.chunk(number), pieces);
        let request = chunk_message::append_request(blob.chunk(number), checksum, pieces);
        nodes.node(1).peers.call(NodeId(2), Method::CHUNK_APPEND, request, Duration::from_secs(5))
    };
    for number in [0, 1, 1, 0] {
        append(&nodes, number).await.expect("is taken");
    }
    assert_eq!(nodes.node(2).engine.chunk_store().status().appends, 2);
    nodes.kill_and_restart(2).await;
    append(&nodes, 1).await.expect("is there");
    assert_eq!(nodes.node(2).engine.chunk_store().status().appends, 0, "recovery has found it");
}

#[tokio::test(start_paused = true)]
async fn a_sync_is_refused_as_long_as_a_chunk_is_missing() {
    let nodes = TestNodes::start(2, 2).await;
    let blob = BlobId::new(OWNER, 1_000_000, 9);
    let bytes = body(1000, 1);
    let layout = BlobLayout { blob, bytes: 1500, chunk_bytes: 1000 };
    let call =
        async |method, request| nodes.node(1).peers.call(NodeId(2), method, request, Duration::from_secs(5)).await;
    let append = async |number: u32, payload: &[Bytes]| {
        let checksum = chunk_message::chunk_checksum(blob.chunk(number), payload);
        let request = chunk_message::append_request(blob.chunk(number), checksum, payload);
        call(Method::CHUNK_APPEND, request).await.expect("is taken");
    };
    let one_chunk = |bytes| chunk_message::sync_request(&BlobLayout { bytes, ..layout });
    let refused = call(Method::CHUNK_SYNC, one_chunk(1000)).await;
    assert_eq!(refused.expect_err("the only chunk is missing").kind(), ErrorKind::NotFound);
    append(0, std::slice::from_ref(&bytes)).await;
    let refused = call(Method::CHUNK_SYNC, one_chunk(999)).await;
    assert_eq!(refused.expect_err("the only chunk has another length").kind(), ErrorKind::NotFound);
    let refused = call(Method::CHUNK_SYNC, chunk_message::sync_request(&layout)).await;
    assert_eq!(refused.expect_err("the second is missing").kind(), ErrorKind::NotFound);
    append(1, &[bytes.slice(..499)]).await;
    let refused = call(Method::CHUNK_SYNC, chunk_message::sync_request(&layout)).await;
    assert_eq!(refused.expect_err("the second is short").kind(), ErrorKind::NotFound);
    let whole = BlobLayout { bytes: 1499, ..layout };
    call(Method::CHUNK_SYNC, chunk_message::sync_request(&whole)).await.expect("all is there");
}

#[tokio::test(start_paused = true)]
async fn bytes_that_change_on_their_way_are_not_stored() {
    let nodes = TestNodes::start(2, 2).await;
    let blob = BlobId::new(OWNER, 1_000_000, 9);
    let bytes = body(1000, 1);
    let request = chunk_message::append_request(blob.chunk(0), 0xBAD, &[bytes]);
    let answer = nodes.node(1).peers.call(NodeId(2), Method::CHUNK_APPEND, request, Duration::from_secs(5)).await;
    assert_eq!(answer.expect_err("is refused").kind(), ErrorKind::Corrupt);
    assert_eq!(nodes.node(2).blobs().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_body_that_arrives_for_long_is_swept_on_no_replica() {
    let nodes = TestNodes::start(3, 3).await;
    let body = body(BODY_BYTES, 1);
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    let sweep = async |node: u64| {
        nodes.node(node).data.sweeper().pass(&mut None, &Default::default()).await.expect("passes");
    };
    for chunk in body.chunks(CHUNK_BYTES as usize) {
        writer.push(Bytes::copy_from_slice(chunk)).await.expect("goes on its way");
        nodes.pass_time(GRACE * 3 / 4);
        sweep(2).await;
    }
    let blob = blob_of(&writer.finish().await.expect("is stored"));
    nodes.pass_time(GRACE / 2);
    for node in [1, 2, 3] {
        sweep(node).await;
    }
    assert_eq!(holders(&nodes, blob, &body).await, [1, 2, 3], "its commit may be on its way");
    nodes.pass_time(GRACE);
    for node in [1, 2, 3] {
        sweep(node).await;
        assert_eq!(nodes.node(node).blobs().await, [], "it never came");
    }
}

#[tokio::test(start_paused = true)]
async fn the_chunks_of_a_writer_that_vanished_are_swept() {
    let nodes = TestNodes::start(3, 3).await;
    let mut writer = nodes.node(1).data.client().blob_writer(OWNER, false);
    writer.push(body(BODY_BYTES, 1)).await.expect("goes on its way");
    drop(writer);
    until("chunks have arrived", async || nodes.node(2).data.replication_status().received_chunks > 0).await;
    // The writer is idle for one grace period, and its blob is protected for one more, like any slow body. Another
    // chunk may still be in flight when the first one has arrived.
    until("they are swept", async || {
        nodes.pass_time(GRACE);
        nodes.node(2).data.sweeper().pass(&mut None, &Default::default()).await.expect("passes");
        nodes.node(2).blobs().await.is_empty() && nodes.node(2).data.replication_status().receiving_blobs == 0
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn where_two_failures_are_tolerated_a_reply_waits_for_every_disk_that_works() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.add_volumes(&[&[2, 3, 4]]);
    nodes.tolerate(2);
    let body = body(BODY_BYTES, 1);
    let conditions = nodes.node(4).data.conditions();
    // Returns the nodes that have the body when the put returns, and whether node 4 is then notified that it missed a
    // write.
    let put = async || {
        let blob = blob_of(&nodes.node(1).put(&body).await.expect("is stored"));
        let doubts = conditions.missed_write_count();
        let holders = holders(&nodes, blob, &body).await;
        nodes.network.serve(NodeId(4), nodes.node(4).data.handlers(Handlers::new()));
        let asking = nodes.node(1).data.conditions().clone().run(CancellationToken::new());
        let _never_ends = tokio::time::timeout(Duration::from_millis(500), asking).await;
        (holders, conditions.missed_write_count() > doubts)
    };
    slow_down(&nodes, 4, Duration::from_millis(700));
    assert_eq!(put().await, (vec![2, 3, 4], false));
    slow_down(&nodes, 4, Duration::from_secs(3600));
    assert_eq!(put().await, (vec![2, 3], true), "a disk that hangs is one of the failures");
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_not_one_of_the_failures_to_tolerate() {
    let nodes = TestNodes::start(4, 3).await;
    nodes.add_volumes(&[&[2, 3, 4]]);
    nodes.node(4).faults.full.store(true, Ordering::Relaxed);
    let body = body(BODY_BYTES, 1);
    nodes.node(1).put(&body).await.expect("two copies survive one failure");
    nodes.tolerate(2);
    nodes.node(1).put(&body).await.expect_err("but not two");
}
