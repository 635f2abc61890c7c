//! Decides how much of the free space the copier may use.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use onggi_admin::router::System;
use onggi_cli_support::output::bytes;
use onggi_cluster::placement::Safety;
use onggi_gateway::extension::CopyContext;

/// The copier leaves clients a fiftieth of the store's space, within these limits, beside the disks' reserve.
const HEADROOM_BYTES_MIN: u64 = 64 << 20;
const HEADROOM_BYTES_MAX: u64 = 16 << 30;
/// How long to wait for the layout of a new store. It takes some seconds to settle, and longer if disks were just added.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(30);
const SETTLE_POLL: Duration = Duration::from_millis(250);

/// Waits until new bodies get the redundancy that the disks of all `hosts` allow.
pub async fn wait_for_redundancy(node: &CopyContext<'_>, hosts: usize) {
    let started = Instant::now();
    let disks = node.system.status().drives.len() * hosts;
    let has_redundancy = |safety: Safety| safety.layout.width > safety.disks_to_tolerate.max(1);
    while disks > 1 && !has_redundancy((node.safety)()) && started.elapsed() < SETTLE_TIME_MAX {
        tokio::time::sleep(SETTLE_POLL).await;
    }
}

/// Returns how many bytes of bodies may be copied into a store that holds `stored_bytes`.
pub fn usable_bytes(safety: &Safety, stored_bytes: u64) -> u64 {
    let headroom = stored_bytes.saturating_add(safety.available_bytes) / 50;
    safety.available_bytes.saturating_sub(headroom.clamp(HEADROOM_BYTES_MIN, HEADROOM_BYTES_MAX))
}

/// Estimates how much of `usable_bytes` a body takes. Bodies below 64 KiB per data shard are replicated instead of
/// erasure-coded, so they take more than their size.
pub fn needed_bytes(body_bytes: u64, safety: &Safety) -> u64 {
    let shards = safety.layout.data;
    if shards <= 1 || body_bytes >= shards * (64 << 10) {
        return body_bytes;
    }
    let copies = safety.disks_to_tolerate + 1;
    body_bytes.max(body_bytes * copies * shards / safety.layout.width.max(1))
}

/// Describes the free space of each file system, which is named by its first directory.
pub fn free_space(system: &dyn System) -> String {
    let mut file_systems = BTreeMap::new();
    for disk in system.status().drives {
        let device = std::fs::metadata(&disk.data_dir).map(|folder| folder.dev()).ok();
        file_systems.entry(device).or_insert(format!("{} free at {}", bytes(disk.drive.free_bytes), disk.data_dir));
    }
    file_systems.into_values().collect::<Vec<_>>().join(", ")
}
