//! Tests that the shards for the rebuild of a machine cross the network once, and that no disk depends on another.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::OFFERS_MAX;
use crate::data::testing::test_nodes::{CHUNK_BYTES, TestNodes, body, layout_of};
use crate::id::{BlobId, NodeId};
use crate::peer::Method;
use crate::testing::until;

const CHUNKS: usize = 3;
const BODY_BYTES: u64 = CHUNKS as u64 * CHUNK_BYTES as u64;
const SHARD_BYTES: u64 = CHUNK_BYTES as u64 / 4;
const HOLDERS: [u64; 6] = [1, 2, 3, 4, 5, 6];

/// A 4+2 volume with one blob. The machine with the disks 3 and 4 is lost, and the one with 7 and 8 replaces it.
struct Rebuild {
    nodes: TestNodes,
    /// The two lost shards with their bytes.
    lost: Vec<(BlobId, Bytes)>,
}

impl Rebuild {
    async fn start(new_disks: [u64; 2]) -> Self {
        let nodes = TestNodes::start(8, 1).await;
        nodes.network.share_memory();
        nodes.set_shards(4, &HOLDERS, &HOLDERS);
        let content = nodes.node(1).put(&body(BODY_BYTES as usize, 1)).await.expect("is stored");
        let blob = layout_of(&content).blob;
        nodes.all().for_each(|node| node.add_reference(blob));
        let mut lost = Vec::new();
        for id in HOLDERS {
            let shard = blob.shard(id as u8 - 1);
            let is_stored = async || nodes.node(id).stored(shard).await.len() as u64 == BODY_BYTES / 4;
            until("the shard is stored", is_stored).await;
            if id == 3 || id == 4 {
                lost.push((shard, nodes.node(id).stored(shard).await));
                nodes.network.stop(NodeId(id));
            }
        }
        nodes.set_shards(4, &HOLDERS, &[1, 2, new_disks[0], new_disks[1], 5, 6]);
        for id in [7, 8] {
            let repairer = nodes.node(id).data.repairer();
            tokio::spawn(repairer.clone().run_shard_inbox(CancellationToken::new()));
            until("the inbox is open", async || repairer.inbox.accepts_offers()).await;
        }
        Self { nodes, lost }
    }

    async fn compare(&self, id: u64) {
        self.nodes.node(id).data.volume_sync().compare_all_volumes().await;
    }

    async fn has_shard(&self, id: u64, index: usize) -> bool {
        let (shard, bytes) = &self.lost[index];
        self.nodes.node(id).stored(*shard).await == *bytes
    }

    /// Returns the bytes that the new machine has read from the others. Each read is one chunk of a shard.
    fn network_bytes(&self) -> u64 {
        let mut bytes = 0;
        for ((from, to, method), (reads, _)) in self.nodes.network.calls() {
            if from.0 >= 7 && to.0 < 7 && method == Method::CHUNK_READ.0 {
                bytes += reads * SHARD_BYTES;
            }
        }
        bytes
    }
}

#[tokio::test(start_paused = true)]
async fn the_shards_for_two_disks_cross_the_network_once() {
    for is_concurrent in [true, false] {
        let rebuild = Rebuild::start([7, 8]).await;
        if is_concurrent {
            tokio::join!(rebuild.compare(7), rebuild.compare(8));
        } else {
            rebuild.compare(8).await;
            rebuild.compare(7).await;
        }
        assert!(rebuild.has_shard(7, 0).await && rebuild.has_shard(8, 1).await);
        assert_eq!(rebuild.network_bytes(), BODY_BYTES, "concurrent: {is_concurrent}");
        for id in [7, 8] {
            assert_eq!(rebuild.nodes.node(id).data.replication_status().repair.repaired_bytes, BODY_BYTES / 4);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_with_two_shards_reads_the_others_once() {
    let rebuild = Rebuild::start([7, 7]).await;
    rebuild.compare(7).await;
    assert!(rebuild.has_shard(7, 0).await && rebuild.has_shard(7, 1).await);
    assert_eq!(rebuild.network_bytes(), BODY_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_could_not_store_its_shards_restores_them_itself() {
    let rebuild = Rebuild::start([7, 8]).await;
    let full = &rebuild.nodes.node(8).faults.full;
    full.store(true, Ordering::Relaxed);
    rebuild.compare(7).await;
    assert!(rebuild.has_shard(7, 0).await && !rebuild.has_shard(8, 1).await);
    full.store(false, Ordering::Relaxed);
    rebuild.compare(8).await;
    assert!(rebuild.has_shard(8, 1).await);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_is_left_out_after_one_offer() {
    let rebuild = Rebuild::start([7, 8]).await;
    // Disk 7 hangs during its turn for the first chunk, and takes nothing from its inbox.
    let inbox = &rebuild.nodes.node(7).data.repairer().inbox;
    let (sender, unanswered) = mpsc::channel(OFFERS_MAX);
    *inbox.offers.lock() = Some(sender);
    let _turn = inbox.take_turn(rebuild.lost[0].0.whole().chunk(0)).await;
    rebuild.compare(8).await;
    assert!(rebuild.has_shard(8, 1).await);
    assert_eq!(unanswered.len(), 1);
}
