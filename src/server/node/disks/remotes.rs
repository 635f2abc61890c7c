//! Connects this process to remotes, and reports its traffic with them as metrics.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_region_api::Endpoints;
use onggi_s3_remote::{Counters, S3Connector, Traffic};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use crate::disks::host::HostParts;
use crate::disks::roster::Roster;

/// Lets the disks of this process call remotes.
pub fn connect(parts: &HostParts, master_keys: &MasterKeys) {
    // Every disk holds the connector, which must not keep the disks alive in turn.
    let system = Arc::downgrade(&parts.system);
    let connector = S3Connector {
        secrets: SecretBox::new(master_keys),
        guard: Arc::new(Endpoints::new(&parts.config.remotes.allowed_networks, "remotes.allowed_networks")),
        traffic: parts.remote_traffic.clone(),
        count_machines: Arc::new(move || system.upgrade().map_or(1, |system| count_machines(system.roster()))),
    };
    parts.this_host.remote_clients().set_connector(Arc::new(connector));
}

fn count_machines(roster: &Roster) -> usize {
    let Some(node) = roster.all().into_iter().next() else { return 1 };
    let placement = node.cluster.placement();
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    members.map(|record| record.host).collect::<BTreeSet<_>>().len()
}

pub struct RemoteMetrics(pub Traffic);

impl fmt::Debug for RemoteMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RemoteMetrics")
    }
}

/// The name of a metric, its description, and its counter.
type Metric = (&'static str, &'static str, fn(&Counters) -> &AtomicU64);

const METRICS: [Metric; 5] = [
    ("remote_requests", "Requests to a remote", |counters| &counters.requests),
    ("remote_failures", "Requests to a remote that failed or got no response", |counters| &counters.failures),
    ("remote_throttled", "Requests that a remote refused because there were too many", |counters| &counters.throttled),
    ("remote_sent_bytes", "Bytes of objects sent to a remote", |counters| &counters.sent_bytes),
    ("remote_received_bytes", "Bytes of objects received from a remote", |counters| &counters.received_bytes),
];

impl Collector for RemoteMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let remotes = self.0.counters();
        for (name, help, counter) in METRICS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (remote, counters) in &remotes {
                let label = [("remote", remote.as_str())];
                ConstCounter::new(counter(counters).load(Ordering::Relaxed)).encode(family.encode_family(&label)?)?;
            }
        }
        Ok(())
    }
}
