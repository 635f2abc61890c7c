//! Known regions: a cache of the records of other regions, and this node's certificate for calls between regions.
//! Invariant: the private key of the certificate never leaves the process.
//! Invariant: a removed region is refused within `AGE_MAX`, even on open connections.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use onggi_cluster::Result;
use onggi_cluster::metadata::region::RegionRecord;
use onggi_outbound::throttle::{Throttle, Throttles};
use onggi_regions::RegionTls;
use onggi_services::replication::regions::{RegionService, Regions};
use rustls::ServerConfig;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::to_region_error;

const AGE_MAX: Duration = Duration::from_secs(1);
/// The age at which the certificate is renewed, which is a thirtieth of its lifetime.
const CERTIFICATE_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The cache of the records of other regions. Cheap to clone.
#[derive(Clone)]
pub struct KnownRegions {
    pub service: RegionService,
    latest: Arc<Mutex<Option<Arc<Snapshot>>>>,
    throttles: Throttles,
}

pub struct Snapshot {
    pub regions: Regions,
    pub tls: RegionTls,
    /// TLS configuration that accepts the regions on record.
    pub server: Arc<ServerConfig>,
    /// Changes with the certificate. Connections to other regions are then replaced.
    pub issued_at: Instant,
    /// When the certificate was issued by the wall clock, which may be corrected meanwhile.
    issued_wall_time: SystemTime,
    read_at: Instant,
}

impl KnownRegions {
    pub fn new(service: RegionService) -> Self {
        Self { service, latest: Arc::default(), throttles: Throttles::default() }
    }

    /// Returns the cached records, or reads them if they are too old. Concurrent callers wait for the same read.
    pub async fn latest(&self) -> Result<Arc<Snapshot>> {
        let mut latest = self.latest.lock().await;
        if let Some(snapshot) = latest.as_ref().filter(|snapshot| snapshot.read_at.elapsed() < AGE_MAX) {
            return Ok(snapshot.clone());
        }
        let snapshot = Arc::new(self.read(latest.as_deref()).await?);
        *latest = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// Returns the throttle for data to a region. Each node gets an equal share of the region's limit.
    pub fn throttle(&self, region: &RegionRecord, latest: &Snapshot) -> Arc<Throttle> {
        let nodes = latest.regions.nodes.len().max(1) as u64;
        self.throttles.with_limit(region.name(), region.bytes_per_second.map(|total| (total / nodes).max(1)))
    }

    /// Discards the cache after a change on this node.
    pub async fn invalidate(&self) {
        *self.latest.lock().await = None;
    }

    async fn read(&self, previous: Option<&Snapshot>) -> Result<Snapshot> {
        let read_at = Instant::now();
        let regions = self.service.regions().await.map_err(to_region_error)?;
        let previous =
            previous.filter(|previous| previous.issued_wall_time.elapsed().is_ok_and(|age| age < CERTIFICATE_AGE_MAX));
        let (tls, issued_at, issued_wall_time) = match previous {
            Some(previous) => (previous.tls.clone(), previous.issued_at, previous.issued_wall_time),
            None => {
                let credentials = self.service.credentials().await.map_err(to_region_error)?;
                (RegionTls::new(self.service.cluster_id(), credentials), read_at, SystemTime::now())
            }
        };
        let server = match previous.filter(|previous| previous.regions.others == regions.others) {
            Some(previous) => previous.server.clone(),
            None => tls.server(&regions.others)?,
        };
        Ok(Snapshot { regions, tls, server, issued_at, issued_wall_time, read_at })
    }
}
