//! Test support: the services of one node, on a disk in memory.

use std::sync::Arc;

use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::{Cluster, ClusterOptions};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::env::{Environment, SystemClock, SystemRandom};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_storage_engine::{EngineOptions, StorageEngine};

use crate::{KeyPair, Services};

/// Starts an empty store with one group.
pub async fn start() -> (Cluster, Services) {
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
