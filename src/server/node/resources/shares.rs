//! Connects the admission of requests to the rest of the process: keeps its rate limits current, and shows its metrics.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use onggi_admission::Shares;
use onggi_admission::memory::MemoryPlan;
use onggi_config::Config;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::disks::roster::Roster;

/// How often the rate limits are read. A new limit takes effect at most this long after the node has applied it.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for one read. If the serving disk hangs, another disk takes over after a while.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// Logs the settings that the memory limit has lowered.
pub fn log_lowered(config: &Config, plan: &MemoryPlan) {
    let lowered: Vec<String> =
        plan.lowered_settings(config).iter().map(|(name, value)| format!("{name} to {value}")).collect();
    if !lowered.is_empty() {
        tracing::info!("the memory limit of {} MiB lowers {}", plan.limit_bytes >> 20, lowered.join(", "));
    }
}

/// Reads the rate limits periodically, until `stop`.
pub async fn follow_rate_limits(shares: Arc<Shares>, roster: Roster, stop: CancellationToken) {
    let follow = async {
        loop {
            let service = roster.serving().map(|node| node.services.rate_limits.clone());
            if let Some(service) = service {
                match timeout(READ_TIME_MAX, service.list_from_local_copy()).await {
                    Ok(Ok(limits)) => shares.set_rate_limits(limits),
                    Ok(Err(_)) | Err(_) => tracing::debug!("cannot read the rate limits, so the last ones hold"),
                }
            }
            sleep(READ_INTERVAL).await;
        }
    };
    stop.run_until_cancelled(follow).await;
}

pub struct ShareMetrics {
    pub shares: Arc<Shares>,
    pub memory_limit_bytes: u64,
}

impl fmt::Debug for ShareMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareMetrics")
    }
}

impl Collector for ShareMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let in_use = self.shares.in_use();
        let gauges = [
            ("memory_limit_bytes", "Memory that the process may use", self.memory_limit_bytes),
            ("buffer_limit_bytes", "Memory that the bodies of requests may use", in_use.buffer_bytes_max),
            ("buffer_bytes", "Memory that is reserved for the bodies of requests", in_use.buffer_bytes),
            (
                "requests_waiting_for_memory",
                "Requests whose body is not read yet for lack of memory",
                in_use.waiting as u64,
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)?;
        }
        let help = "Requests that were refused for lack of slots, connections or memory, or by a rate limit";
        let mut family = encoder.encode_descriptor("requests_refused", help, None, MetricType::Counter)?;
        for (reason, refused) in in_use.refused {
            ConstCounter::new(refused).encode(family.encode_family(&[("reason", reason)])?)?;
        }
        Ok(())
    }
}
