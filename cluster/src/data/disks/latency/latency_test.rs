//! Tests that a disk counts as slow only in comparison with faster disks, and that it recovers by itself.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use onggi_storage_engine::disk::Activity;
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use tokio::sync::watch;
use tokio::time::sleep;

use super::{
    DiskLatencyRequest, DiskLatencyResponse, DiskSlowResponse, HOLD_MAX, HOLD_MIN, History, LatencyMonitor,
    RELAPSE_WITHIN, next_hold,
};
use crate::data::replica_map::{FailureDomains, ReplicaMap, ReplicaSet};
use crate::id::NodeId;
use crate::metadata::field::Record;
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{Handlers, Method, SlowDisks, SlowReports, Transport};
use crate::testing::simulate;

const FAST_MS: u64 = 20;

/// Nodes 1, 2, … that sync their logs without pause.
struct Disks {
    network: Network,
    nodes: Vec<(MemoryDatabase, Arc<SlowDisks>)>,
    probe_ms: Vec<Arc<AtomicU64>>,
}

impl Disks {
    async fn start(count: u64) -> Self {
        Self::with_kinds(&vec![DiskKind::Unknown; count as usize]).await
    }

    async fn with_kinds(kinds: &[DiskKind]) -> Self {
        Self::on_machines(kinds, 1, 1).await
    }

    async fn on_machines(kinds: &[DiskKind], disks_per_machine: u64, disks_per_process: u64) -> Self {
        let count = kinds.len() as u64;
        let zones = vec![""; (count / disks_per_machine) as usize];
        let domains = FailureDomains::uniform(FailureTolerance::from_failures(1, false), disks_per_machine, &zones);
        let mut processes: BTreeMap<u64, SlowReports> = BTreeMap::new();
        let mut probe_ms = Vec::new();
        let network = Network::new(NetworkOptions::default());
        let mut nodes = Vec::new();
        let all: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let map = ReplicaMap::new(PartitionMap::even(1), Vec::<ReplicaSet>::new(), all.clone());
        let map = map.with_disk_kinds(all.iter().copied().zip(kinds.iter().copied())).with_failure_domains(domains);
        let (_, replicas) = watch::channel(Arc::new(map));
        for node in all {
            let fs = SimulatedDisk::new(1 << 40, Fuse::never());
            let database = MemoryDatabase::default();
            database.set_sync_time(Duration::from_millis(FAST_MS));
            let environment = Environment { fs: Arc::new(fs), ..Environment::real() };
            let options = EngineOptions::new(PathBuf::from("/disk"));
            let engine = StorageEngine::open_simulated(options, environment, database.clone()).await.expect("opens");
            let reports = processes.entry((node.0 - 1) / disks_per_process).or_default().clone();
            let peers = SlowDisks::new(node, network.peers(node), reports);
            let disk = engine.disk().health().clone();
            let ms = Arc::new(AtomicU64::new(FAST_MS));
            let mut monitor = LatencyMonitor::new(node, disk, peers.clone(), replicas.clone());
            probe_ms.push(ms.clone());
            monitor.write_probe =
                Arc::new(move || sleep(Duration::from_millis(ms.load(Ordering::Relaxed))).map(Ok).boxed());
            network.serve(node, monitor.handlers(Handlers::new()));
            tokio::spawn(monitor.run());
            tokio::spawn(async move { while engine.log_store().save_vote(1, Bytes::from("vote")).await.is_ok() {} });
            nodes.push((database, peers));
        }
        Self { network, nodes, probe_ms }
    }

    fn set_sync_ms(&self, times: &[u64]) {
        self.probe_ms.iter().zip(times).for_each(|(probe_ms, ms)| probe_ms.store(*ms, Ordering::Relaxed));
        self.set_log_sync_ms(times);
    }

    fn set_log_sync_ms(&self, times: &[u64]) {
        for ((database, _), ms) in self.nodes.iter().zip(times) {
            database.set_sync_time(Duration::from_millis(*ms));
        }
    }

    /// Waits for this time, and returns the disks that each node considers slow.
    async fn slow_after(&self, seconds: u64) -> Vec<Vec<u64>> {
        sleep(Duration::from_secs(seconds)).await;
        let all = 1..=self.nodes.len() as u64;
        let slow = |peers: &SlowDisks| all.clone().filter(|node| peers.is_slow(NodeId(*node))).collect::<Vec<u64>>();
        self.nodes.iter().map(|(_, peers)| slow(peers)).collect()
    }
}

#[test]
fn a_hanging_or_sluggish_disk_is_reported_to_all_nodes_and_recovers() {
    for (sync_ms, noticed_seconds) in [(12_000, 3), (400, 5)] {
        simulate(1, async || {
            let disks = Disks::start(4).await;
            assert!(disks.slow_after(2).await.concat().is_empty());
            assert!(disks.network.calls().is_empty(), "nobody is asked without a reason");
            disks.set_sync_ms(&[sync_ms]);
            assert_eq!(disks.slow_after(noticed_seconds).await, vec![vec![1]; 4]);
            for _ in 0..8 {
                assert_eq!(disks.slow_after(1).await, vec![vec![1]; 4]);
            }
            disks.set_sync_ms(&[FAST_MS]);
            assert!(disks.slow_after(12).await.concat().is_empty());
        });
    }
}

#[test]
fn a_slow_disk_is_reported_once_to_each_process() {
    let cases: [(u64, &[u64]); 2] = [(3, &[3, 6]), (1, &[2, 3, 4, 5, 6])];
    for (disks_per_process, expected) in cases {
        simulate(1, async || {
            let disks = Disks::on_machines(&[DiskKind::Unknown; 6], 3, disks_per_process).await;
            disks.set_sync_ms(&[12_000]);
            assert_eq!(disks.slow_after(6).await, vec![vec![1]; 6]);
            let reports = disks.network.calls().into_keys().filter(|(_, _, method)| *method == Method::DISK_SLOW.0);
            assert_eq!(reports.map(|(_, to, _)| to.0).collect::<Vec<u64>>(), expected);
            disks.set_sync_ms(&[FAST_MS]);
            assert!(disks.slow_after(20).await.concat().is_empty(), "its own reports keep the disk slow");
        });
    }
}

/// The cases are: all disks spin up, all are busy, most hang, one of two hangs, and the only disk hangs.
#[test]
fn without_enough_faster_disks_none_is_slow() {
    let cases: [&[u64]; 5] =
        [&[15_000; 4], &[900, 500, 600, 700], &[15_000, 15_000, 15_000, FAST_MS], &[15_000, FAST_MS], &[15_000]];
    for times in cases {
        simulate(1, async || {
            let disks = Disks::start(times.len() as u64).await;
            disks.set_sync_ms(times);
            for _ in 0..17 {
                assert!(disks.slow_after(1).await.concat().is_empty(), "{times:?}");
            }
        });
    }
}

#[test]
fn a_hard_disk_is_compared_only_with_hard_disks() {
    use DiskKind::{Hdd, Metadata, Ssd};
    let cases: [(&[DiskKind], &[u64], &[u64]); 4] = [
        (&[Hdd, Ssd, Ssd, Metadata], &[400], &[]),
        (&[Hdd, Hdd, Ssd, Ssd, Ssd], &[15_000, 15_000], &[]),
        (&[Hdd, Hdd, Ssd, Ssd, Ssd], &[15_000], &[1]),
        (&[Ssd, Hdd, Hdd], &[15_000], &[1]),
    ];
    for (kinds, times, slow) in cases {
        simulate(1, async || {
            let disks = Disks::with_kinds(kinds).await;
            disks.set_sync_ms(times);
            assert_eq!(disks.slow_after(6).await, vec![slow.to_vec(); kinds.len()], "{kinds:?} {times:?}");
        });
    }
}

/// The directories share a device, on which one of them has much to sync.
#[test]
fn long_syncs_on_a_disk_that_ends_its_probe_count_only_if_they_hang() {
    simulate(1, async || {
        let disks = Disks::start(4).await;
        disks.set_log_sync_ms(&[2000]);
        for _ in 0..10 {
            assert!(disks.slow_after(1).await.concat().is_empty());
        }
        disks.set_log_sync_ms(&[15_000]);
        assert_eq!(disks.slow_after(7).await, vec![vec![1]; 4]);
    });
}

#[test]
fn neither_a_suspended_process_nor_a_busy_disk_is_suspected() {
    let mut history = History::default();
    assert_eq!(history.add(Activity { longest_write: Duration::from_secs(60), ..Activity::default() }), None);
    let busy = Activity { write_age: 6, completed_calls: 30, ..Activity::default() };
    assert!((0..20).all(|_| history.add(busy).is_none()));
    assert_eq!(history.add(Activity { write_age: 9, ..busy }), Some(Duration::from_secs(2)), "unless it is stuck");
}

#[test]
fn a_relapse_doubles_the_time_that_a_disk_stays_slow() {
    let after = |ago, hold| next_hold(Some((ago, hold)));
    assert_eq!([next_hold(None), after(HOLD_MIN / 2, HOLD_MIN), after(RELAPSE_WITHIN, HOLD_MAX)], [HOLD_MIN; 3]);
    assert_eq!([after(HOLD_MIN, HOLD_MIN), after(HOLD_MAX, HOLD_MAX)], [HOLD_MIN * 2, HOLD_MAX]);
}

#[test]
fn bytes_of_version_1() {
    assert_eq!(DiskLatencyRequest { limit_ms: 300 }.to_bytes().as_ref(), [1, 0xAC, 2]);
    assert_eq!(DiskLatencyResponse { latency_ms: 5 }.to_bytes().as_ref(), [1, 5]);
    assert_eq!(DiskSlowResponse { informed: vec![NodeId(7)] }.to_bytes().as_ref(), [1, 1, 7]);
}
