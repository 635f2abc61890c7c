//! Tests of what a leader offers to a follower that has too little space for a streamed snapshot.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use onggi_storage_engine::StorageEngine;
use onggi_types::format::{Level, Record};
use openraft::{EmptyNode, RaftNetworkFactory};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::format::{AppliedRecord, VoteRecord};
use super::group_keys::GroupKeys;
use super::linearizable::ReadGate;
use super::message::{SnapshotBegin, SnapshotBegun, SnapshotBlock};
use super::network::{Network, NetworkFactory, PeerGroup};
use super::options::{LeaderId, Vote};
use super::snapshot::{GroupState, SnapshotData};
use super::snapshot_send;
use super::test_nodes::{ANNA, BERTA};
use crate::error::{Error, ErrorKind, Result};
use crate::id::GroupId;
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::key::{GroupSpace, SystemSpace};
use crate::peer::memory::{self, NetworkOptions};
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::testing::TestEngine;

const VOTE: Vote = Vote { leader_id: LeaderId { term: 1, node_id: ANNA.0 }, committed: true };
const MIB: u64 = 1 << 20;

/// A follower that only counts bytes.
#[derive(Default)]
struct Follower {
    capacity_bytes: u64,
    offered_bytes: u64,
    received_bytes: u64,
}

impl Follower {
    fn answer_probe(&mut self, _payload: &Bytes) -> Result<Payload> {
        self.received_bytes = 0;
        Ok(vec![SnapshotBegun(0).to_bytes()])
    }

    fn answer_offer(&mut self, payload: &Bytes) -> Result<Payload> {
        self.offered_bytes = SnapshotBegin::from_bytes(payload)?.file_bytes;
        self.check_space(self.offered_bytes)?;
        Ok(vec![SnapshotBegun(1).to_bytes()])
    }

    fn answer_block(&mut self, payload: &Bytes) -> Result<Payload> {
        self.received_bytes += SnapshotBlock::from_payload(payload)?.bytes.len() as u64;
        self.check_space(self.received_bytes)?;
        Ok(Vec::new())
    }

    fn check_space(&self, bytes: u64) -> Result<()> {
        if bytes > self.capacity_bytes { Err(Error::new(ErrorKind::Full, "the disk is full")) } else { Ok(()) }
    }
}

struct Leader {
    engine: StorageEngine,
    target: PeerGroup,
    follower: Arc<Mutex<Follower>>,
    _network: memory::Network,
}

impl Leader {
    /// Returns a leader with 36 MiB in tables. The estimate of a stream counts only these.
    async fn start(directory: &TestEngine, capacity_bytes: u64) -> Self {
        let follower = Arc::new(Mutex::new(Follower { capacity_bytes, ..Follower::default() }));
        let handler = |answer: fn(&mut Follower, &Bytes) -> Result<Payload>| {
            let follower = follower.clone();
            move |_: Caller, payload: Bytes| std::future::ready(answer(&mut follower.lock(), &payload)).boxed()
        };
        let handlers = Handlers::new()
            .with(Method::RAFT_SNAPSHOT_BEGIN, handler(Follower::answer_probe))
            .with(Method::RAFT_SNAPSHOT_STREAM, handler(Follower::answer_offer))
            .with(Method::RAFT_SNAPSHOT_BLOCK, handler(Follower::answer_block))
            .with(Method::RAFT_SNAPSHOT_END, handler(|_, _| Ok(vec![VoteRecord(VOTE).to_bytes()])));
        let network = memory::Network::new(NetworkOptions::default());
        network.serve(ANNA, Handlers::new());
        network.serve(BERTA, handlers);
        let mut factory = NetworkFactory {
            group: GroupId::SYSTEM,
            network: Arc::new(Network::new(network.peers(ANNA), Duration::from_secs(1))),
            gate: Arc::new(ReadGate::new(ANNA)),
            heartbeat: Duration::from_secs(1),
        };
        let target = factory.new_client(BERTA.0, &EmptyNode::default()).await;

        let leader = Self { engine: directory.open().await, target, follower, _network: network };
        let store = leader.engine.metadata_store();
        let decisions = DecisionsRecord { level: Level(4), ..DecisionsRecord::default() };
        let mut batch = store.batch();
        batch.put(&GroupKeys::system().applied(), &AppliedRecord::default().to_bytes());
        batch.put(&GroupSpace(GroupId::SYSTEM).decisions(), &decisions.to_bytes_at(decisions.level));
        store.apply(batch).expect("writes");
        leader.write_mib(0..36);
        store.flush().await.expect("flushes");
        leader
    }

    /// Writes a record of 1 MiB for each number. It cannot be compressed.
    fn write_mib(&self, numbers: std::ops::Range<u64>) {
        let value: Vec<u8> = (0..MIB).map(|_| rand::random()).collect();
        let mut batch = self.engine.metadata_store().batch();
        numbers.for_each(|number| batch.put(&record_key(number), &value));
        self.engine.metadata_store().apply(batch).expect("writes");
    }

    /// Makes one attempt. Returns whether it has succeeded, and the MiB that were offered and received.
    async fn send(&self) -> (bool, u64, u64) {
        let view = self.engine.metadata_store().snapshot();
        let state = GroupState { keys: Arc::new(GroupKeys::system()), view, applied: AppliedRecord::default() };
        let sent = snapshot_send::send(&self.target, VOTE, SnapshotData::State(Arc::new(state))).await;
        let follower = self.follower.lock();
        (sent.is_ok(), follower.offered_bytes / MIB, follower.received_bytes / MIB)
    }
}

fn record_key(number: u64) -> Vec<u8> {
    SystemSpace.user_name(&format!("user-{number:02}"))
}

#[tokio::test]
async fn a_stream_that_exceeds_its_estimate_does_not_fill_the_follower_again_and_again() {
    let directory = TestEngine::new();
    let leader = Leader::start(&directory, 40 * MIB).await;
    leader.write_mib(36..48);
    tokio::time::pause();

    let started_at = Instant::now();
    let (is_sent, offered, received) = leader.send().await;
    assert!(!is_sent && offered == 36 && received >= 40, "{offered} MiB offered, {received} received");
    assert!(started_at.elapsed() >= Duration::from_secs(30), "openraft would try again within a second");
    assert_eq!(leader.send().await, (false, 48, 0));

    leader.write_mib(48..50);
    assert_eq!(leader.send().await, (false, 48, 0), "the state is not read for each offer");
    tokio::time::advance(Duration::from_hours(1)).await;
    assert_eq!(leader.send().await, (false, 50, 0));
    leader.follower.lock().capacity_bytes = 60 * MIB;
    assert_eq!(leader.send().await, (true, 50, 50));
}

#[tokio::test]
async fn a_stream_that_is_smaller_than_its_estimate_is_sent_if_it_fits() {
    let directory = TestEngine::new();
    let leader = Leader::start(&directory, 20 * MIB).await;
    // This view keeps compactions from removing the deleted records.
    let _old_view = leader.engine.metadata_store().snapshot();
    let mut batch = leader.engine.metadata_store().batch();
    (10..36).for_each(|number| batch.delete(&record_key(number)));
    leader.engine.metadata_store().apply(batch).expect("writes");
    tokio::time::pause();

    assert_eq!(leader.send().await, (false, 36, 0));
    assert_eq!(leader.send().await, (true, 10, 10));
}
