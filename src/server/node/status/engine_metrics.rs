//! Metrics of the cluster and the storage engine, collected when `/metrics` is read. This module defines their
//! Prometheus names and units. Each metric has the label `node`, with one value for each disk of this process.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use onggi_admin::router::System;
use onggi_cluster::Cluster;
use onggi_cluster::metadata::membership::{GroupRecord, NodeState};
use onggi_cluster::placement::Safety;
use onggi_gateway::tls::Certificates;
use onggi_observability::export;
use onggi_regions::Lag;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::disks::local_node::LocalNode;
use crate::disks::roster::Roster;
use crate::status::clock;
use crate::status::system::HostSystem;

pub struct EngineMetrics {
    roster: Roster,
}

type Value = (&'static str, &'static str, u64);

impl EngineMetrics {
    pub fn new(roster: Roster) -> Self {
        Self { roster }
    }
}

impl fmt::Debug for EngineMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EngineMetrics")
    }
}

impl Collector for EngineMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let nodes = self.roster.all();
        let label = |node: &LocalNode| [("node", node.number().0.to_string())];
        // The safety describes the whole cluster and examines every volume, so all disks report one computation of it.
        let shared_safety = self.roster.serving().map(|node| node.cluster.safety());
        let safety = |node: &LocalNode| shared_safety.unwrap_or_else(|| node.cluster.safety());
        let saved_bytes = self.roster.serving().map_or(0, |node| node.cluster.compression_saved_bytes());
        let measured: Vec<_> =
            nodes.iter().map(|node| (label(node), measure(node, &safety(node), saved_bytes))).collect();
        let Some((_, (counters, gauges))) = measured.first() else { return Ok(()) };
        for (index, (name, help, _)) in counters.iter().enumerate() {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (label, (counters, _)) in &measured {
                ConstCounter::new(counters[index].2).encode(family.encode_family(label)?)?;
            }
        }
        for (index, (name, help, _)) in gauges.iter().enumerate() {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (label, (_, gauges)) in &measured {
                let value = i64::try_from(gauges[index].2).unwrap_or(i64::MAX);
                ConstGauge::new(value).encode(family.encode_family(label)?)?;
            }
        }
        Ok(())
    }
}

/// Returns a node's counters and gauges. Every node has the same metrics in the same order.
fn measure(node: &LocalNode, safety: &Safety, compression_saved_bytes: u64) -> (Vec<Value>, Vec<Value>) {
    let engine = node.cluster.engine();
    let chunks = engine.chunk_store().status();
    let cluster = node.cluster.status();
    let replication = cluster.replication;
    let view = ClusterView::new(&node.cluster);
    let rocks = engine.rocks_status();
    let disk = engine.disk().health().status();
    let log = engine.log_store().counters();
    let notifications = node.notification_sender.status();
    let mail = node.services.mail.gauges();
    let failed = u64::from(node.failure().is_some());
    let counters = [
        ("log_syncs", "Syncs of the log that all groups share", log.syncs),
        ("log_rounds", "Batches written to the log, each with what arrived during the previous one", log.rounds),
        ("log_entries", "Raft log entries written", log.entries),
        ("log_entry_bytes", "Bytes of the Raft log entries written", log.entry_bytes),
        ("log_disk_reads", "Reads of the log that were not answered from memory", log.disk_reads),
        ("chunk_appends", "Chunks written", chunks.appends),
        ("chunk_appended_bytes", "Bytes of chunks written", chunks.appended_bytes),
        ("chunk_reads", "Chunk reads", chunks.reads),
        ("chunk_read_bytes", "Bytes of chunks read and verified", chunks.read_bytes),
        ("chunk_syncs", "Syncs of extents", chunks.syncs),
        ("chunk_corrupt_reads", "Chunk reads that failed checksum verification", chunks.corrupt_reads),
        ("chunk_garbage_moved_bytes", "Live bytes moved by garbage collection", chunks.garbage_moved_bytes),
        ("chunk_extents_removed", "Extents removed by garbage collection", chunks.extents_removed),
        ("sweep_freed_blobs", "Blobs freed after their last reference was deleted", cluster.sweep.freed),
        ("sweep_orphan_blobs", "Blobs freed that no record referred to", cluster.sweep.orphans),
        ("sweep_passes", "Comparisons of the local chunks with the records", cluster.sweep.passes),
        ("sweep_undecided_blobs", "Blobs not freed because their group did not answer", cluster.sweep.undecided),
        (
            "lifecycle_expired_versions",
            "Versions and delete markers that lifecycle rules deleted",
            cluster.lifecycle.expired_versions,
        ),
        (
            "lifecycle_aborted_uploads",
            "Multipart uploads that lifecycle rules aborted",
            cluster.lifecycle.aborted_uploads,
        ),
        ("replicas_dropped", "Replicas that missed a write and need repair", replication.dropped_replicas),
        ("received_chunks", "Chunks that other disks wrote to this one", replication.received_chunks),
        ("received_chunk_bytes", "Bytes of chunks that other disks wrote to this one", replication.received_bytes),
        ("remote_chunk_reads", "Reads that another disk answered", replication.remote_reads),
        ("bad_local_reads", "Reads that found the local copy damaged or missing", replication.bad_local_reads),
        ("repaired_chunks", "Chunks copied from other disks", replication.repair.repaired_chunks),
        ("repaired_chunk_bytes", "Bytes of chunks copied from other disks", replication.repair.repaired_bytes),
        ("repair_passes", "Comparisons of a group's records with the local chunks", replication.repair.passes),
        ("repairs_given_up", "Repairs postponed to the next pass after many attempts", replication.repair.given_up),
        ("chunks_unrepairable", "Repair attempts that found no good copy on any disk", replication.repair.unrepairable),
    ];
    let operations: Vec<u64> = node.cluster.group_loads().iter().map(|work| work.operations).collect();
    let led = cluster.groups.iter().filter(|group| group.leader == Some(cluster.node)).count();
    let gauges = [
        ("chunk_extents", "Extents on the disk", chunks.extents),
        ("chunks", "Chunks on the disk", chunks.chunks),
        ("chunk_live_bytes", "Bytes of extents that the index refers to", chunks.live_bytes),
        ("chunk_dead_bytes", "Bytes of extents that wait for garbage collection", chunks.dead_bytes),
        ("chunks_damaged", "Chunks that failed verification and were not replaced", chunks.damaged.len() as u64),
        ("repair_queue", "Blobs and chunks to be checked", replication.repair.queued),
        ("repair_blobs_left", "Blobs known to lack chunks on this disk", replication.repair.blobs_left),
        ("repair_bytes_left", "Bytes known to be missing on this disk", replication.repair.bytes_left),
        (
            "repair_bytes_per_second",
            "Bytes per second of chunks copied from other disks, averaged over the last seconds",
            replication.repair.repaired_bytes_per_second,
        ),
        (
            "repair_limit_bytes_per_second",
            "Limit for repairs while clients are served; below the setting while repairs delay writes",
            node.cluster.repair_limit_bytes_per_second(),
        ),
        (
            "host_idle",
            "1 if this machine has served no client for half a second; repairs are faster while that holds for all",
            u64::from(node.cluster.this_host().is_idle()),
        ),
        (
            "repair_held",
            "1 while no data is moved because too many disks appear lost; reported by the system group's leader",
            u64::from(cluster.is_repair_suspended),
        ),
        (
            "disks_may_fail",
            "How many disks may fail at once, whichever they are, with nothing lost and everything working",
            safety.disks_may_fail,
        ),
        (
            "hosts_may_fail",
            "How many machines may fail at once, whichever they are, with nothing lost and everything working",
            safety.hosts_may_fail,
        ),
        (
            "zones_may_fail",
            "How many zones may fail at once, whichever they are, with nothing lost and everything working",
            safety.zones_may_fail,
        ),
        ("disks_to_tolerate", "How many disks the cluster is built to lose at once", safety.disks_to_tolerate),
        ("hosts_to_tolerate", "How many machines the cluster is built to lose at once", safety.hosts_to_tolerate),
        ("zones_to_tolerate", "How many zones the cluster is built to lose at once", safety.zones_to_tolerate),
        (
            "failures_to_tolerate",
            "How many machines, or disks of the only machine, the cluster is built to lose at once",
            safety.failures_to_tolerate,
        ),
        ("mirror", "1 if exactly two machines store the data, as a mirror", u64::from(safety.mirror.is_some())),
        (
            "mirror_complete",
            "1 while either machine of a mirror has every acknowledged write, together with the tiebreaker if there is one",
            u64::from(safety.mirror.is_some_and(|mirror| mirror.is_complete)),
        ),
        (
            "mirror_tiebreaker",
            "1 if a third machine votes in a mirror, so that reads and writes do not need both machines",
            u64::from(safety.mirror.is_some_and(|mirror| mirror.has_tiebreaker)),
        ),
        ("volumes_moving", "Volumes that are being copied to other disks", safety.volumes_moving),
        ("moving_seconds_left", "Estimated time until all volumes are on their disks", safety.seconds_left),
        (
            "volumes_away",
            "Volumes that cannot be read, because all of their disks are down",
            safety.volumes_unavailable,
        ),
        ("room_bytes", "Bytes that users can still store in large objects", safety.available_bytes),
        (
            "unusable_bytes",
            "Free space that cannot be used safely, because disks, machines or zones differ too much in size",
            safety.unusable_bytes,
        ),
        (
            "compression_saved_bytes",
            "Bytes that compression saves in the whole cluster, before copies and parity",
            compression_saved_bytes,
        ),
        ("sweep_waiting_blobs", "Unreferenced blobs in their grace period", cluster.sweep.waiting),
        ("receiving_blobs", "Bodies that other disks are writing to this one", replication.receiving_blobs),
        ("scrub_running", "1 while a scrub runs", u64::from(chunks.scrub.running)),
        ("scrub_errors", "Damaged chunks that the running or last scrub found", chunks.scrub.errors),
        ("drive_free_bytes", "Free space on the disk", disk.free_bytes),
        ("drive_takes_objects", "0 while the disk is too full for new objects", u64::from(disk.accepts_objects)),
        ("drive_failed", "1 after a failed sync, a long hang or the loss of the disk", failed),
        ("drive_slow", "1 while the disk is avoided, because it hangs or is slow", u64::from(node.is_slow())),
        ("rocks_memtable_bytes", "Memory of RocksDB's memtables", rocks.memtable_bytes),
        ("rocks_block_cache_bytes", "Memory of RocksDB's block cache", rocks.block_cache_bytes),
        ("rocks_file_bytes", "RocksDB's table and blob files", rocks.file_bytes),
        ("rocks_compaction_pending_bytes", "Bytes that compaction has to rewrite", rocks.compaction_pending_bytes),
        ("rocks_background_errors", "Flushes and compactions that failed", rocks.background_errors),
        ("groups", "Raft groups of this disk", cluster.groups.len() as u64),
        ("groups_led", "Raft groups that this disk leads", led as u64),
        (
            "groups_led_operations",
            "Operations of the groups that this disk leads, in the last minute",
            operations.iter().sum(),
        ),
        (
            "busiest_group_operations",
            "Operations of the busiest group that this disk leads, in the last minute",
            operations.iter().copied().max().unwrap_or_default(),
        ),
        ("groups_moving", "Raft groups of the cluster that are moving to other disks", view.groups_moving),
        (
            "groups_without_majority",
            "Raft groups of the cluster with half or more of their replicas on disks that do not answer this one",
            view.groups_without_majority,
        ),
        ("notifications_waiting", "Events that were not delivered to their targets yet", notifications.waiting),
        (
            "notifications_waiting_bytes",
            "Estimated size of the events that were not delivered yet",
            node.notification_sender.backlogs().values().map(|backlog| backlog.bytes).sum(),
        ),
        ("notifications_dropped", "Events that were dropped because too many were waiting", notifications.dropped),
        ("notifications_reads_dropped", "Events of reads that no target accepted", node.services.read_events.dropped()),
        ("mail_waiting", "Mails in the outbox; reported by the system group's leader, like the next two", mail.waiting),
        ("mail_late_seconds", "How long ago the oldest mail should have been sent", mail.late_seconds),
        ("mail_refused", "Mails that the mail server has refused for good", mail.refused),
        (
            "format_level",
            "Level of the formats that this machine writes for other machines",
            u64::from(cluster.level.0),
        ),
        ("nodes", "Members of the cluster", view.nodes),
        ("nodes_up", "Members that are up as seen from this disk, including itself", view.nodes_up),
    ];
    (counters.to_vec(), gauges.to_vec())
}

/// The cluster as this node sees it.
struct ClusterView {
    nodes: u64,
    nodes_up: u64,
    groups_moving: u64,
    groups_without_majority: u64,
}

impl ClusterView {
    fn new(cluster: &Cluster) -> Self {
        let placement = cluster.placement();
        let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        let has_majority = |record: &GroupRecord| {
            let up = record.voters.iter().filter(|node| cluster.is_up(**node)).count();
            2 * up > record.voters.len()
        };
        let count = |holds: &dyn Fn(&GroupRecord) -> bool| {
            placement.groups.values().filter(|record| holds(record)).count() as u64
        };
        Self {
            nodes: members().count() as u64,
            nodes_up: members().filter(|record| cluster.is_up(record.node)).count() as u64,
            groups_moving: count(&|record| !record.is_settled()),
            groups_without_majority: count(&|record| !has_majority(record)),
        }
    }
}

// Metrics of the process as a whole, which are available from the beginning of a start.

pub struct ProcessMetrics {
    pub system: Arc<HostSystem>,
    pub certificates: Arc<Certificates>,
}

impl fmt::Debug for ProcessMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProcessMetrics")
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let gauges = [
            (
                "ready",
                "1 while the machine accepts requests, like /readyz",
                i64::from(self.system.problems().is_empty()),
            ),
            (
                "clock_ahead_seconds",
                "How far the machine's clock is ahead of that of most machines; negative if it is behind",
                clock::ahead_ms(self.system.clock()) / 1000,
            ),
            (
                "clock_jump_seconds",
                "A jump of the machine's clock that is not trusted yet; negative if it went back",
                clock::jump_ms(self.system.clock()) / 1000,
            ),
            (
                "certificate_end_seconds",
                "Expiry of the TLS certificate that clients see, in seconds since 1970",
                self.certificates.expiry_seconds(),
            ),
            (
                "databases_damaged",
                "Disks that are in use with a damaged RocksDB",
                self.system.damaged_databases().len() as i64,
            ),
            (
                "machines_diverged",
                "1 while this machine reaches the other machine of its mirror, and both have continued alone",
                i64::from(self.system.survivor().has_two_histories()),
            ),
            (
                "files_replaced",
                "Damaged files and databases that were replaced from good copies in the last day",
                self.system.damage_log().recent().len() as i64,
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)?;
        }
        let help = "Entries of the audit log, and spans, that were lost because their destination took too few";
        let mut family = encoder.encode_descriptor("export_dropped", help, None, MetricType::Counter)?;
        for (destination, dropped) in export::dropped() {
            ConstCounter::new(dropped).encode(family.encode_family(&[("destination", destination)])?)?;
        }
        Ok(())
    }
}

// Metrics of the replication lag of each rule, for the buckets that nodes of this process handle. Labels contain
// numeric ids instead of names. A bucket moves to another process with its owner's group, so queries should use the sum
// or the maximum over all processes.

pub struct ReplicationMetrics {
    roster: Roster,
}

/// The most rules that the metrics show, starting with the rules that lag the most. The limit exists because a
/// monitoring system keeps every label that it has ever seen.
const RULES_MAX: usize = 1_000;

type Gauge = (&'static str, &'static str, fn(&Lag) -> u64);

const GAUGES: [Gauge; 5] = [
    ("replication_versions_behind", "Changes of a bucket that a rule has not sent yet", |lag| lag.counts.rows),
    ("replication_bytes_behind", "Bytes of the changes that a rule has not sent yet", |lag| lag.counts.bytes),
    ("replication_lag_seconds", "Age of the oldest change that was not sent yet", |lag| lag.lag_ms.div_ceil(1000)),
    ("replication_given_up", "Changes that were given up", |lag| lag.counts.dead_letters),
    ("replication_refused", "1 while a destination refuses changes", |lag| u64::from(!lag.counts.refusal.is_empty())),
];

impl ReplicationMetrics {
    pub fn new(roster: Roster) -> Self {
        Self { roster }
    }
}

impl fmt::Debug for ReplicationMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplicationMetrics")
    }
}

impl Collector for ReplicationMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut lags = Lag::join_ranges(self.roster.in_use().iter().flat_map(|node| node.region_sender.lags()));
        lags.sort_by_key(|lag| Reverse((lag.lag_ms, lag.counts.dead_letters)));
        lags.truncate(RULES_MAX);
        for (name, help, value) in GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for lag in &lags {
                let labels = [
                    ("bucket", format!("{}/{}", lag.user.0, lag.bucket.0)),
                    ("rule", lag.destination.0.to_string()),
                    ("region", lag.region.clone()),
                ];
                let value = i64::try_from(value(lag)).unwrap_or(i64::MAX);
                ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
