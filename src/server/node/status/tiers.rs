//! The metrics of tiers, and the figures for their alarms. `onggi_cluster::tiers` measures them.

use std::collections::BTreeMap;
use std::fmt;

use onggi_cluster::tiers::TierGauges;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::disks::roster::Roster;

type Gauge = (&'static str, &'static str, fn(&TierGauges) -> u64);

const GAUGES: [Gauge; 10] = [
    ("tier_objects", "Versions whose data lies in a tier", |tier| tier.objects),
    ("tier_object_bytes", "Size of the versions in a tier", |tier| tier.object_bytes),
    ("tier_stored_bytes", "Bytes in a tier after compression, without copies and parity", |tier| tier.stored_bytes),
    ("tier_unreachable", "1 while the remote of a tier does not answer", |tier| u64::from(tier.is_unreachable)),
    ("tier_needs_claim", "1 while a copy of the store keeps a tier from deleting", |tier| u64::from(tier.needs_claim)),
    ("tier_moves_waiting", "Versions that wait to move into a tier or out of it", |tier| tier.moves_waiting),
    ("tier_stalled_seconds", "How long versions have waited while a tier has not changed", |tier| tier.stalled_seconds),
    ("tier_damaged_blobs", "Blobs that this machine has found missing or damaged in a tier", |tier| tier.damaged_blobs),
    ("tier_deletes_waiting", "Blobs that are not deleted from a remote tier yet", |tier| tier.deletes_waiting),
    ("tier_deletes_refused", "Blobs that the remote of a tier has refused to delete", |tier| tier.deletes_refused),
];

/// Returns what each disk of this process reports about each tier.
pub fn gauges(roster: &Roster) -> Vec<TierGauges> {
    roster.in_use().iter().flat_map(|node| node.services.tiers.gauges()).collect()
}

pub struct TierMetrics(pub Roster);

impl fmt::Debug for TierMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TierMetrics")
    }
}

impl Collector for TierMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let tiers = gauges(&self.0);
        for (name, help, value) in GAUGES {
            let mut sums = BTreeMap::<String, u64>::new();
            for tier in &tiers {
                *sums.entry(tier.class.to_string()).or_default() += value(tier);
            }
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (class, sum) in sums {
                let sum = i64::try_from(sum).unwrap_or(i64::MAX);
                ConstGauge::new(sum).encode(family.encode_family(&[("class", class)])?)?;
            }
        }
        Ok(())
    }
}
