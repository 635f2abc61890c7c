//! Tests of what the takeover learns from a running store about data that the store may have lost.

use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::id::{GroupId, NodeId};
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::bucket_range::recovery::RecoveryChange;
use onggi_cluster::metadata::command::{Change, GroupChange};
use onggi_cluster::metadata::membership::{NewNode, NodeAddresses, NodeState, NodeUpdate};
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::{Cluster, ClusterOptions};
use onggi_services::{KeyPair, Services};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};

use crate::takeover::copier::count_bodies;
use crate::takeover::record::{Bodies, Record};
use crate::takeover::takeover_test::{Disk, ERASURE, PART, complete};

/// Starts an empty store that only records its members, and never calls them.
async fn start() -> (Cluster, Services) {
    let fs = Arc::new(SimulatedDisk::new(1 << 40, Fuse::never()));
    let environment = Environment { clock: Arc::new(SystemClock), random: Arc::new(SystemRandom), fs };
    let options = EngineOptions::new("/store".into());
    let engine = StorageEngine::open_simulated(options, environment.clone(), MemoryDatabase::default()).await.unwrap();
    let cluster = Cluster::start(ClusterOptions { groups: 1, ..ClusterOptions::default() }, engine).await.unwrap();
    let membership = Membership::new([1; 16], MasterKey([7; 32]), cluster.metadata(), environment);
    let services = Services::new(cluster.metadata(), cluster.data(), &[7; 32], membership, Default::default());
    services.identity.initialize("test", &KeyPair::generate()).await.unwrap();
    (cluster, services)
}

fn new_node(number: u8) -> NewNode {
    let addresses = NodeAddresses { peer: String::new(), web: String::new(), s3: String::new() };
    NewNode { disk: [number; 16], addresses, zone: String::new(), weight: 100, release: String::new() }
}

#[tokio::test]
async fn a_removed_disk_keeps_minios_files_without_the_consent_to_free_them() {
    let (cluster, services) = start().await;
    let founder = SystemChange::RegisterFounder { founder: new_node(1) };
    let second = SystemChange::AdmitDisk { beside: NodeId::FOUNDER, node: new_node(2) };
    for change in [founder, second] {
        cluster.metadata().commit(Change::System(change)).await.unwrap();
    }
    let removal = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
    services.cluster.update_node(NodeId(2), removal).await.unwrap();

    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    disk.keep(Record { defers_bodies: true, bodies: Some(Bodies::default()), ..complete() });
    let takeover = disk.find().unwrap();
    let serving = || Some(services.clone());
    let warned = async {
        while takeover.warnings().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = takeover.watch_removed_disks(&serving) => panic!("the job has ended while MinIO's files exist"),
        outcome = tokio::time::timeout(Duration::from_secs(120), warned) => outcome.unwrap(),
    }
    assert!(disk.remove(false).contains("--after-recovery") && disk.path(PART).exists());
    cluster.stop().await;
}

#[tokio::test]
async fn a_count_of_zero_before_the_reconciliation_does_not_end_the_takeover() {
    let (cluster, services) = start().await;
    assert_eq!(count_bodies(&services).await.unwrap(), Bodies::default());
    let mut attempts = 0;
    let bodies = loop {
        attempts += 1;
        assert!(attempts <= 100, "the reconciliation is not noticed");
        let change = GroupChange::Recovery(RecoveryChange::EntriesDiscarded);
        cluster.metadata().commit(Change::Group { group: GroupId::SYSTEM, change }).await.unwrap();
        let bodies = count_bodies(&services).await.unwrap();
        // The cluster's own job may have ended the reconciliation during the count.
        if services.external.check_reconciled().await.is_err() {
            break bodies;
        }
    };
    cluster.stop().await;

    let record = Record { defers_bodies: true, bodies: Some(bodies), ..complete() };
    assert!(record.has_external_bodies(), "the copier would not count again");
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    disk.keep(record);
    assert!(disk.find().unwrap().warnings()[0].contains("reconciled"));
    assert!(disk.remove(false).contains("reconciled") && disk.path(PART).exists());
    assert!(disk.remove(true).starts_with("removed"));
}
