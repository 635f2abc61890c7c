//! Checks whether the disks have space for Onggi's copy of the data beside MinIO's.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use onggi_cli_support::output::bytes;
use onggi_cluster::placement::Safety;
use onggi_formats::text::counted;
use onggi_gateway::extension::ImportContext;
use onggi_minio_data::Size;

/// The estimated bytes that a version's records and their share of the logs take on one disk.
const METADATA_BYTES: u64 = 1024;
/// The fewest replicas of a small version on several machines, if they have that many disks.
const COPIES_IN_CLUSTER_MIN: u64 = 3;
/// How long to wait for the capacity figures of a new store. They take some seconds to settle, and longer if disks were
/// just added.
const SETTLE_TIME_ALONE_MAX: Duration = Duration::from_secs(3);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(30);
const SETTLE_POLL: Duration = Duration::from_millis(250);

/// Fails if the data does not fit. The cluster's figures include the disks of all `hosts`.
pub async fn check(node: &ImportContext<'_>, size: &Size, hosts: usize) -> Result<()> {
    let started = Instant::now();
    let disks = (node.system.status().drives.len() * hosts) as u64;
    let time_max = if disks > 1 { SETTLE_TIME_MAX } else { SETTLE_TIME_ALONE_MAX };
    loop {
        let safety = (node.safety)();
        let is_timed_out = started.elapsed() >= time_max;
        let has_redundancy = disks == 1 || safety.layout.width > safety.disks_to_tolerate.max(1);
        let needed = needed_bytes(size, &safety, disks);
        let usable = with_redundancy(safety.available_bytes, &safety);
        let figures = format!(
            "MinIO has {} in {}. With Onggi's redundancy ({}), they need about {}, and {} can be used ({})",
            bytes(size.bytes),
            counted(size.versions, "version", "versions"),
            safety.layout,
            bytes(needed),
            bytes(usable),
            free_space(node)
        );
        if needed <= usable && (has_redundancy || is_timed_out) {
            tracing::info!("{figures}");
            return Ok(());
        }
        if is_timed_out {
            bail!(
                "there is no space for Onggi's copy beside MinIO's data, which is unchanged. {figures}. Free some space, \
                 or start on empty disks and run `onggi admin import --from-directory`"
            );
        }
        tokio::time::sleep(SETTLE_POLL).await;
    }
}

/// Estimates the bytes needed on all disks together. Versions below 64 KiB per data shard are replicated instead of
/// erasure-coded.
pub fn needed_bytes(size: &Size, safety: &Safety, disks: u64) -> u64 {
    let shards = usize::try_from(safety.layout.data).ok().filter(|shards| *shards > 1).unwrap_or(0);
    let small: u64 = size.small_bytes.iter().take(shards).sum();
    let is_mirror = safety.mirror.is_some();
    let copies_min = if safety.hosts_to_tolerate > 0 || is_mirror { COPIES_IN_CLUSTER_MIN.min(disks) } else { 1 };
    let copies = (safety.disks_to_tolerate + 1).max(copies_min);
    let voters = (2 * safety.disks_to_tolerate + 1 + u64::from(is_mirror)).min(disks);
    with_redundancy(size.bytes - small, safety).saturating_add(small * copies + size.versions * METADATA_BYTES * voters)
}

fn with_redundancy(bytes: u64, safety: &Safety) -> u64 {
    (bytes / safety.layout.data.max(1)).saturating_mul(safety.layout.width.max(1))
}

/// Describes the free space of each file system, which is named by its first directory.
pub fn free_space(node: &ImportContext<'_>) -> String {
    let mut file_systems = BTreeMap::new();
    for disk in node.system.status().drives {
        let device = std::fs::metadata(&disk.data_dir).map(|folder| folder.dev()).ok();
        file_systems.entry(device).or_insert(format!("{} free at {}", bytes(disk.drive.free_bytes), disk.data_dir));
    }
    file_systems.into_values().collect::<Vec<_>>().join(", ")
}
