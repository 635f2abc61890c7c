//! The metrics of the whole cluster and of its buckets.

use std::time::SystemTime;

use onggi_observability::recent::unix_ms;

use crate::metrics::page::Page;
use crate::survey::{Survey, Usage, used_bytes};

const NANOS_PER_MS: f64 = 1e6;

pub fn health(page: &mut Page, survey: &Survey) {
    let usable_free = survey.local.safety.room_bytes;
    let free: u64 = survey.statuses().map(|status| status.drive.free_bytes).sum();
    let used: u64 = survey.statuses().flat_map(|status| &status.drives).map(used_bytes).sum();
    let machines = survey.statuses().count() as u64;
    let (online, offline) = survey.disks();
    let online = online as u64;
    let offline = offline as u64;
    let lacks_majority =
        survey.statuses().flat_map(|status| &status.alarms).any(|alarm| alarm.name == "OnggiNoMajority");
    let is_healthy = u64::from(survey.local.ready && survey.local.safety.volumes_away == 0 && !lacks_majority);
    // All disks count as one erasure set.
    let quorum = online.saturating_sub(survey.local.safety.disks_may_fail);
    for (names, value) in [
        (["cluster_capacity_raw_free_bytes", "cluster_health_capacity_raw_free_bytes"], free),
        (["cluster_capacity_raw_total_bytes", "cluster_health_capacity_raw_total_bytes"], free + used),
        (["cluster_capacity_usable_free_bytes", "cluster_health_capacity_usable_free_bytes"], usable_free),
        (["cluster_nodes_online_total", "cluster_health_nodes_online_count"], machines),
        (
            ["cluster_nodes_offline_total", "cluster_health_nodes_offline_count"],
            survey.machines.len() as u64 - machines,
        ),
        (["cluster_drive_online_total", "cluster_health_drives_online_count"], online),
        (["cluster_drive_offline_total", "cluster_health_drives_offline_count"], offline),
        (["cluster_drive_total", "cluster_health_drives_count"], online + offline),
        (["cluster_health_status", "cluster_erasure_set_overall_health"], is_healthy),
        (["cluster_write_quorum", "cluster_erasure_set_overall_write_quorum"], quorum),
    ] {
        page.gauge(names, &[], value as f64);
    }
    let set = if page.is_version_3() { [("pool_id", "0"), ("set_id", "0")] } else { [("pool", "0"), ("set", "0")] };
    // A status does not say which of the machine's disks lack data, so each such machine counts as one disk.
    let healing = survey.statuses().filter(|status| status.repair.blobs_left > 0).count() as u64;
    for (names, value) in [
        (["cluster_health_erasure_set_healing_drives", "cluster_erasure_set_healing_drives_count"], healing),
        (["", "cluster_erasure_set_read_health"], is_healthy),
        (["", "cluster_erasure_set_write_health"], is_healthy),
        (["cluster_health_erasure_set_status", "cluster_erasure_set_health"], is_healthy),
        (["cluster_health_erasure_set_online_drives", "cluster_erasure_set_online_drives_count"], online),
        (["cluster_health_erasure_set_read_quorum", "cluster_erasure_set_read_quorum"], quorum),
        (["cluster_health_erasure_set_write_quorum", "cluster_erasure_set_write_quorum"], quorum),
        (["", "cluster_erasure_set_read_tolerance"], survey.local.safety.disks_may_fail),
        (["", "cluster_erasure_set_write_tolerance"], survey.local.safety.disks_may_fail),
    ] {
        page.gauge(names, &set, value as f64);
    }
    if let Some(usage) = &survey.usage {
        total_usage(page, usage, usable_free);
    }
    last_scrub(page, survey);
}

fn total_usage(page: &mut Page, usage: &Usage, usable_free: u64) {
    let stored = usage.sum(|counters| counters.bytes);
    let objects = usage.sum(|counters| counters.objects);
    let versions = usage.sum(|counters| counters.versions);
    let markers = usage.sum(|counters| counters.delete_markers);
    for (names, value) in [
        (["cluster_capacity_usable_total_bytes", "cluster_health_capacity_usable_total_bytes"], usable_free + stored),
        (["cluster_usage_total_bytes", "cluster_usage_objects_total_bytes"], stored),
        (["cluster_usage_object_total", "cluster_usage_objects_count"], objects),
        (["cluster_usage_version_total", "cluster_usage_objects_versions_count"], versions),
        (["cluster_usage_deletemarker_total", "cluster_usage_objects_delete_markers_count"], markers),
        (["cluster_bucket_total", "cluster_usage_objects_buckets_count"], usage.buckets.len() as u64),
    ] {
        page.gauge(names, &[], value as f64);
    }
    usage_age(page, usage, "cluster_usage_objects_since_last_update_seconds");
}

/// MinIO's figures of usage are as old as its last scan. Onggi counts with each write, so they are as old as their reading.
fn usage_age(page: &mut Page, usage: &Usage, name_in_version_3: &'static str) {
    let age = usage.started_at.elapsed();
    page.gauge(["usage_last_activity_nano_seconds", ""], &[], age.as_nanos() as f64);
    page.gauge(["", name_in_version_3], &[], age.as_secs_f64());
}

/// A scrub is the counterpart of MinIO's healing in the background. There is no figure before the first scrub.
fn last_scrub(page: &mut Page, survey: &Survey) {
    let now_ms = unix_ms(SystemTime::now());
    let times = survey.statuses().map(|status| if status.scrub.running { now_ms } else { status.scrub.finished_ms });
    if let Some(last_ms) = times.max().filter(|last_ms| *last_ms > 0) {
        let nanos = now_ms.saturating_sub(last_ms) as f64 * NANOS_PER_MS;
        page.gauge(["heal_time_last_activity_nano_seconds", ""], &[], nanos);
    }
}

pub fn buckets(page: &mut Page, survey: &Survey) {
    let Some(usage) = &survey.usage else { return };
    usage_age(page, usage, "cluster_usage_buckets_since_last_update_seconds");
    for summary in &usage.buckets {
        let name = summary.bucket.name.to_string();
        let counters = &summary.counters;
        for (names, value) in [
            (["bucket_usage_total_bytes", "cluster_usage_buckets_total_bytes"], Some(counters.bytes)),
            (["bucket_usage_object_total", "cluster_usage_buckets_objects_count"], Some(counters.objects)),
            (["bucket_usage_version_total", "cluster_usage_buckets_versions_count"], Some(counters.versions)),
            (
                ["bucket_usage_deletemarker_total", "cluster_usage_buckets_delete_markers_count"],
                Some(counters.delete_markers),
            ),
            (["bucket_quota_total_bytes", "cluster_usage_buckets_quota_total_bytes"], summary.bucket.quota_bytes),
        ] {
            if let Some(value) = value {
                page.gauge(names, &[("bucket", name.as_str())], value as f64);
            }
        }
    }
}
