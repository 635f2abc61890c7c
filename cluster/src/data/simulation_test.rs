//! Simulates three replicas under random puts, commits, deletes, crashes, network partitions, damaged answers, damaged
//! disks, repairs and sweeps. During the run, acknowledged data is durable on a majority, no read returns other bytes,
//! and no sweep frees a referenced blob. In the end every referenced blob is complete on every replica, and all other
//! chunks are gone. Every third run has the blobs of release 0.1.0, and no volumes.
//!
//! The seed of a failed run is in its message. `ONGGI_TEST_SEED` repeats it, and `ONGGI_TEST_ROUNDS` makes more runs.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio_util::sync::CancellationToken;

use crate::data::blob_changes::BlobLayout;
use crate::data::testing::test_nodes::{CHUNK_BYTES, GRACE, OWNER, TestNode, TestNodes, body, layout_of};
use crate::error::ErrorKind;
use crate::id::{BlobId, BucketId, NodeId, RequestId};
use crate::metadata::command::{Change, Command};
use crate::metadata::object::command::{DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::metadata::owner_change::OwnerChange;
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::testing::put_object;

const RUNS: u64 = 12;
const STEPS: usize = 90;
const NODES: [u64; 3] = [1, 2, 3];
const KEYS: u32 = 4;

struct World {
    nodes: TestNodes,
    has_volumes: bool,
    dice: StdRng,
    commands: u64,
    /// The objects that a reader would see, and their bytes.
    referenced: BTreeMap<String, (NewContent, Bytes)>,
    /// Blobs that the data path has acknowledged but that are not committed yet, with the time of the acknowledgement.
    pending: Vec<(NewContent, Bytes, Duration)>,
    /// The only node that currently has a fault, and the kind of fault.
    trouble: Option<(u64, Trouble)>,
    /// Blobs of which a copy was damaged.
    damaged: BTreeSet<BlobId>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trouble {
    Down,
    /// The node runs, but reaches no other one.
    CutOff,
    /// The data that the node sends is corrupted in transit.
    Lies,
}

#[tokio::test(start_paused = true)]
async fn whatever_happens_to_one_replica_nothing_referenced_is_lost_and_nothing_else_is_kept() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let rounds = number("ONGGI_TEST_ROUNDS").unwrap_or(1);
    let seeds = match number("ONGGI_TEST_SEED") {
        Some(seed) => seed..seed + 1,
        None => 1..RUNS * rounds + 1,
    };
    for seed in seeds {
        println!("seed {seed}");
        let mut world = World::new(seed).await;
        for _ in 0..STEPS {
            world.step().await;
        }
        world.heal().await;
        world.check_whole().await;
        world.check_nothing_else().await;
    }
}

impl World {
    async fn new(seed: u64) -> Self {
        let has_volumes = !seed.is_multiple_of(3);
        let nodes =
            if has_volumes { TestNodes::start(3, 3).await } else { TestNodes::start_without_volumes(3, 3).await };
        let mut world = Self {
            nodes,
            has_volumes,
            dice: StdRng::seed_from_u64(seed),
            commands: 0,
            referenced: BTreeMap::new(),
            pending: Vec::new(),
            trouble: None,
            damaged: BTreeSet::new(),
        };
        world.commit(OwnerChange::create_bucket("bucket".into(), String::new()));
        world
    }

    async fn step(&mut self) {
        match self.dice.random_range(0..100) {
            0..20 => self.put().await,
            20..25 if self.has_volumes => self.put_while_one_restarts().await,
            20..25 => self.restart().await,
            25..45 => self.commit_pending(),
            45..52 => self.delete(),
            52..65 => {
                let node = self.any_node();
                let entries = self.dice.random_range(0..4);
                if self.hears(node) {
                    self.nodes.node(node).replica.apply(entries);
                }
            }
            65..70 => self.make_trouble().await,
            70..74 => self.end_trouble().await,
            74..77 => self.restart().await,
            77..81 => {
                let node = self.any_node();
                self.damage(node).await;
            }
            81..87 => {
                let node = self.any_node();
                self.read(node).await;
            }
            87..92 => self.repair().await,
            92..98 => self.sweep().await,
            _ => self.pass_time(GRACE / 3),
        }
    }

    fn any_node(&mut self) -> u64 {
        NODES[self.dice.random_range(0..NODES.len())]
    }

    fn any_body(&mut self) -> Bytes {
        let bytes = self.dice.random_range(2000..3 * CHUNK_BYTES as usize);
        body(bytes, self.dice.random())
    }

    fn is(&self, node: u64, trouble: Trouble) -> bool {
        self.trouble == Some((node, trouble))
    }

    /// Returns whether a node is up and receives the committed log entries.
    fn hears(&self, node: u64) -> bool {
        !self.is(node, Trouble::Down) && !self.is(node, Trouble::CutOff)
    }

    // ---- writes ----

    async fn put(&mut self) {
        let taker = self.any_node();
        let body = self.any_body();
        if self.is(taker, Trouble::Down) {
            return;
        }
        let node = self.nodes.node(taker);
        let stored = if self.has_volumes { node.put(&body).await } else { node.put_like_first_release(&body).await };
        match stored {
            Ok(content) => self.acknowledged(content, body).await,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                assert!(self.is(taker, Trouble::CutOff), "two replicas are well: {error}");
            }
        }
    }

    async fn put_while_one_restarts(&mut self) {
        let taker = self.any_node();
        let victim = self.any_node();
        let body = self.any_body();
        if taker == victim || !self.hears(taker) || self.trouble.is_some_and(|(node, _)| node == victim) {
            return;
        }
        let mut writer = self.nodes.node(taker).data.client().blob_writer(OWNER, false);
        let half = body.len() / 2;
        let before = writer.push(body.slice(..half)).await;
        self.nodes.kill_and_restart(victim).await;
        let finished = async {
            before?;
            writer.push(body.slice(half..)).await?;
            writer.finish().await
        };
        match finished.await {
            Ok(content) => self.acknowledged(content, body).await,
            Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
        }
    }

    async fn acknowledged(&mut self, content: NewContent, body: Bytes) {
        let mut holders = 0;
        for node in NODES {
            // The copy on the disk counts, even if the node cannot be reached.
            holders += u32::from(is_whole(self.nodes.node(node), &layout_of(&content)).await);
        }
        assert!(holders >= 2, "acknowledged with {holders} durable copies");
        self.pending.push((content, body, self.nodes.elapsed()));
    }

    fn commit_pending(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let at = self.dice.random_range(0..self.pending.len());
        let (content, body, _) = self.pending.swap_remove(at);
        let key = format!("key {}", self.dice.random_range(0..KEYS));
        let random = self.dice.random();
        let put = PutObject { content: content.clone(), random, ..put_object(BucketId(1), &key) };
        self.commit(OwnerChange::put_object(put));
        self.referenced.insert(key, (content, body));
    }

    fn delete(&mut self) {
        let key = format!("key {}", self.dice.random_range(0..KEYS));
        let delete = DeleteObject {
            key: key.clone(),
            version: VersionSelector::Latest,
            condition: WriteCondition::default(),
            random: self.dice.random(),
        };
        self.commit(OwnerChange::DeleteObjects {
            bucket: BucketId(1),
            deletes: vec![delete],
            bypass_governance: false,
        });
        self.referenced.remove(&key);
    }

    /// Commits a change. At most one node has a fault, so there is always a majority.
    fn commit(&mut self, change: OwnerChange) {
        self.commands += 1;
        let mut request = [0; 16];
        request[8..].copy_from_slice(&self.commands.to_be_bytes());
        let change = Change::Owner { owner: OWNER, change };
        let time_ms = 1_000_000 + self.nodes.elapsed().as_millis() as u64;
        self.nodes.log.append(&Command::new(RequestId(request), time_ms, change));
    }

    // ---- faults ----

    async fn make_trouble(&mut self) {
        if self.trouble.is_some() {
            return;
        }
        let trouble = [Trouble::Down, Trouble::CutOff, Trouble::Lies][self.dice.random_range(0..3)];
        // Of two equally near nodes, a reader asks the first one.
        let node = if trouble == Trouble::Lies { NODES[0] } else { self.any_node() };
        match trouble {
            Trouble::Down => self.nodes.network.stop(NodeId(node)),
            Trouble::CutOff => {
                let others = NODES.into_iter().filter(|other| *other != node).map(NodeId);
                self.nodes.network.isolate(NodeId(node), others);
                self.nodes.node(node).replica.cut_off.store(true, Ordering::Relaxed);
            }
            Trouble::Lies => self.nodes.network.serve(NodeId(node), corrupting_handlers(self.nodes.node(node))),
        }
        self.trouble = Some((node, trouble));
        if trouble == Trouble::Lies {
            // Another node has to read from this one.
            while self.damage(NODES[1]).await {}
            self.read_all(NODES[1]).await;
        }
    }

    async fn end_trouble(&mut self) {
        let Some((node, trouble)) = self.trouble.take() else { return };
        match trouble {
            Trouble::Down => self.nodes.kill_and_restart(node).await,
            Trouble::CutOff => {
                self.nodes.network.heal_all();
                self.nodes.node(node).replica.cut_off.store(false, Ordering::Relaxed);
            }
            Trouble::Lies => {
                self.nodes.network.serve(NodeId(node), self.nodes.node(node).data.handlers(Handlers::new()));
            }
        }
    }

    async fn restart(&mut self) {
        let node = self.any_node();
        if self.trouble.is_none() {
            self.nodes.kill_and_restart(node).await;
        }
    }

    /// Damages one copy of a blob that is complete on all nodes, so that an intact copy always remains. Returns `false`
    /// if there is no such blob.
    async fn damage(&mut self, node: u64) -> bool {
        let candidates: Vec<(BlobLayout, Bytes)> =
            self.referenced.values().map(|(content, body)| (layout_of(content), body.clone())).collect();
        for (layout, body) in candidates {
            let blob = layout.blob;
            let mut all_whole = !self.damaged.contains(&blob);
            for node in NODES {
                all_whole &= is_whole(self.nodes.node(node), &layout).await;
            }
            if all_whole {
                let piece = &body[..200];
                self.nodes
                    .node(node)
                    .damage_all(piece, |file, at| file.write_all_at(&[!piece[99]], at + 99).expect("writes"));
                self.damaged.insert(blob);
                return true;
            }
        }
        false
    }

    // ---- invariants during the run ----

    async fn read(&mut self, node: u64) {
        if self.referenced.is_empty() || self.is(node, Trouble::Down) {
            return;
        }
        let at = self.dice.random_range(0..self.referenced.len());
        if let Some((content, body)) = self.referenced.values().nth(at) {
            self.read_one(node, content, body).await;
        }
    }

    async fn read_all(&self, node: u64) {
        for (content, body) in self.referenced.values() {
            self.read_one(node, content, body).await;
        }
    }

    async fn read_one(&self, node: u64, content: &NewContent, body: &Bytes) {
        match self.nodes.node(node).read(content, 0..content.bytes).await {
            Ok(read) => assert!(read == *body, "node {node} gave other bytes"),
            Err(error) => {
                let excused = self.trouble.is_some() || self.damaged.contains(&layout_of(content).blob);
                assert!(excused, "three replicas are well: {error}");
            }
        }
    }

    async fn repair(&mut self) {
        let node = self.any_node();
        if !self.is(node, Trouble::Down) {
            repair(self.nodes.node(node)).await;
        }
    }

    /// Checks that a sweep never frees a referenced blob, even on a node that does not know of the reference yet.
    async fn sweep(&mut self) {
        let mut id = self.any_node();
        if self.dice.random_range(0..2) == 0 {
            // Make all chunks older than the grace period, and prefer a node that cannot know what is referenced.
            self.pass_time(GRACE + Duration::from_secs(1));
            id = self.trouble.map_or(id, |(node, _)| node);
        }
        if self.is(id, Trouble::Down) {
            return;
        }
        let node = self.nodes.node(id);
        // Pending blobs may be referenced at any moment.
        let pending = self.pending.iter().map(|(content, ..)| content);
        let mut whole = Vec::new();
        for layout in self.referenced.values().map(|(content, _)| content).chain(pending).map(layout_of) {
            if is_whole(node, &layout).await {
                whole.push(layout);
            }
        }
        sweep(node).await;
        for layout in whole {
            assert!(is_whole(node, &layout).await, "the sweep of node {id} took {layout:?}");
        }
    }

    /// Advances the clock. A commit follows within half a grace period of the acknowledgement or never, so older
    /// pending blobs are dropped.
    fn pass_time(&mut self, time: Duration) {
        self.nodes.pass_time(time);
        let now = self.nodes.elapsed();
        self.pending.retain(|(_, _, at)| now - *at < GRACE / 2);
    }

    // ---- final checks ----

    async fn heal(&mut self) {
        self.end_trouble().await;
        for node in NODES {
            self.nodes.node(node).replica.apply(usize::MAX);
        }
        // The disks are scrubbed, so that damage is known even if no reader has found it.
        for node in NODES {
            for (content, _) in self.referenced.values() {
                let layout = layout_of(content);
                for number in 0..layout.chunks() {
                    let _ = self.nodes.node(node).engine.chunk_store().read_from(layout.blob.chunk(number), 0).await;
                }
            }
        }
        self.repair_until_attempts_are_used_up().await;
    }

    async fn repair_until_attempts_are_used_up(&mut self) {
        // This is longer than any pause between attempts. The job of a blob without a reference uses all its attempts.
        for _ in 0..14 {
            self.pass_time(Duration::from_secs(61));
            for node in NODES {
                repair(self.nodes.node(node)).await;
            }
        }
    }

    async fn check_whole(&self) {
        for node in NODES {
            let node = self.nodes.node(node);
            for (key, (content, body)) in &self.referenced {
                assert!(is_whole(node, &layout_of(content)).await, "{key} is not whole on {:?}", node.id);
                assert!(node.stored(layout_of(content).blob).await == *body, "{key} on {:?}", node.id);
            }
            assert!(!node.data.queues().repairs.has_needed_jobs());
            let is_referenced = |blob| self.referenced.values().any(|(content, _)| layout_of(content).blob == blob);
            let damaged = node.engine.chunk_store().damaged();
            assert!(!damaged.iter().any(|damaged| is_referenced(damaged.chunk.blob())), "{damaged:?}");
        }
    }

    async fn check_nothing_else(&mut self) {
        // The first sweep closes idle writers. Their blobs are protected for one more grace period, and are then freed.
        for _ in 0..4 {
            self.pass_time(GRACE + Duration::from_secs(1));
            for node in NODES {
                sweep(self.nodes.node(node)).await;
            }
        }
        let referenced: BTreeSet<BlobId> =
            self.referenced.values().map(|(content, _)| layout_of(content).blob).collect();
        for node in NODES {
            let stored: BTreeSet<BlobId> = self.nodes.node(node).blobs().await.into_iter().collect();
            assert_eq!(stored, referenced, "on node {node}");
        }
        // A damaged chunk of a deleted blob is queued again and again until it is freed.
        self.repair_until_attempts_are_used_up().await;
        for node in self.nodes.all() {
            assert_eq!(node.data.replication_status().repair.queued, 0);
        }
        self.check_whole().await;
    }
}

async fn is_whole(node: &TestNode, layout: &BlobLayout) -> bool {
    let stored = node.engine.chunk_store().chunks_of(vec![layout.blob]).await.expect("looks").remove(0);
    layout.missing(&stored).is_empty()
}

async fn repair(node: &TestNode) {
    node.data.repairer().add_damaged();
    node.repair().await;
    node.data.volume_sync().compare_all_volumes().await;
    node.replica.changes.records_replaced(node.replica.group);
    node.data.passes().run_next_pass(&CancellationToken::new()).await;
}

async fn sweep(node: &TestNode) {
    node.data.sweeper().free_due().await;
    node.data.sweeper().pass(&mut None, &CancellationToken::new()).await.expect("passes");
}

/// Serves like the node, but changes one byte of every chunk that it returns.
fn corrupting_handlers(node: &TestNode) -> Handlers {
    let honest = node.data.handlers(Handlers::new());
    let pass = |method: Method, changed: bool| {
        let honest = honest.clone();
        move |from: Caller, request: Bytes| -> BoxFuture<'static, crate::error::Result<Payload>> {
            let answer = honest.handle(from, method, request);
            Box::pin(async move {
                let mut bytes = answer.await?.concat();
                if let Some(last) = bytes.last_mut()
                    && changed
                {
                    *last ^= 1;
                }
                Ok(vec![bytes.into()])
            })
        }
    };
    Handlers::new()
        .with(Method::CHUNK_APPEND, pass(Method::CHUNK_APPEND, false))
        .with(Method::CHUNK_SYNC, pass(Method::CHUNK_SYNC, false))
        .with(Method::BLOB_REFERENCES, pass(Method::BLOB_REFERENCES, false))
        .with(Method::CHUNK_READ, pass(Method::CHUNK_READ, true))
}
