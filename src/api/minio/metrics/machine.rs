//! The metrics of this machine: its requests, its process, its disks, and what Linux says about its processors, memory
//! and network. A figure that cannot be read is left out.

use std::time::SystemTime;

use onggi_admin::message::Status;
use onggi_observability::metrics::Metrics;
use onggi_observability::recent::unix_ms;
use onggi_tasks::spawn_blocking;
use tokio::runtime::Handle;

use crate::metrics::device::{DeviceHistory, Sample};
use crate::metrics::is_s3_operation;
use crate::metrics::page::Page;

/// The unit of times in `/proc`, which is fixed for programs.
const TICKS_PER_SECOND: f64 = 100.0;
const KIB: f64 = 1024.0;

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Returns the numbers in the line that begins with `start`.
fn numbers(text: &str, start: &str) -> Vec<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(start)).unwrap_or("");
    line.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

fn number(text: &str, start: &str) -> Option<f64> {
    numbers(text, start).first().copied()
}

/// Converts Onggi's own metrics of requests.
pub fn requests(page: &mut Page, metrics: &Metrics) {
    const SENT: [&str; 2] = ["s3_traffic_sent_bytes", "api_requests_traffic_sent_bytes"];
    let kind: &[(&str, &str)] = if page.is_version_3() { &[("type", "s3")] } else { &[] };
    let received = metrics.s3_bytes_received() as f64;
    page.counter(["s3_traffic_received_bytes", "api_requests_traffic_received_bytes"], kind, received);
    page.counter(SENT, kind, 0.0);
    for line in metrics.text().lines().filter(|line| line.contains(r#"api="s3""#)) {
        let label = |name: &str| line.split_once(&format!("{name}=\"")).and_then(|(_, rest)| rest.split('"').next());
        let Some(value) = line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()) else { continue };
        let Some(operation) = label("operation").filter(|operation| is_s3_operation(operation)) else { continue };
        let labels = page.operation_labels(operation);
        let api = labels.pairs(&[]);
        if line.starts_with("onggi_response_bytes_total") {
            page.counter(SENT, kind, value);
        } else if line.starts_with("onggi_requests_total") {
            page.counter(["s3_requests_total", "api_requests_total"], &api, value);
            let errors = match label("status").and_then(|status| status.parse::<u16>().ok()) {
                Some(499) => {
                    page.counter(["s3_requests_canceled_total", "api_requests_canceled_total"], &api, value);
                    continue;
                }
                Some(400..=498) => ["s3_requests_4xx_errors_total", "api_requests_4xx_errors_total"],
                Some(500..) => ["s3_requests_5xx_errors_total", "api_requests_5xx_errors_total"],
                _ => continue,
            };
            page.counter(errors, &api, value);
            page.counter(["s3_requests_errors_total", "api_requests_errors_total"], &api, value);
        }
    }
}

pub fn process(page: &mut Page, status: &Status) {
    let uptime = status.uptime_seconds as f64;
    let started = (unix_ms(SystemTime::now()) / 1000) as f64 - uptime;
    let memory = read("/proc/self/status");
    let bytes = |name: &str| number(&memory, name).map(|kib| kib * KIB);
    let open = std::fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
    let limit = number(&read("/proc/self/limits"), "Max open files");
    // Tasks are the counterpart of goroutines.
    let tasks = Handle::try_current().ok().map(|runtime| runtime.metrics().num_alive_tasks() as f64);
    for (names, value) in [
        (["node_go_routine_total", "system_process_go_routine_total"], tasks),
        (["node_process_uptime_seconds", "system_process_uptime_seconds"], Some(uptime)),
        (["node_process_starttime_seconds", "system_process_start_time_seconds"], Some(started)),
        (["node_process_resident_memory_bytes", "system_process_resident_memory_bytes"], bytes("VmRSS:")),
        (["node_process_virtual_memory_bytes", "system_process_virtual_memory_bytes"], bytes("VmSize:")),
        (["node_file_descriptor_open_total", "system_process_file_descriptor_open_total"], open),
        (["node_file_descriptor_limit_total", "system_process_file_descriptor_limit_total"], limit),
    ] {
        if let Some(value) = value {
            page.gauge(names, &[], value);
        }
    }
    let io = read("/proc/self/io");
    // After the name and the state, the times in user and kernel mode are the 11th and 12th numbers.
    let stat = numbers(read("/proc/self/stat").rsplit(')').next().unwrap_or(""), "");
    let seconds = stat.get(10..12).map(|ticks| ticks.iter().sum::<f64>() / TICKS_PER_SECOND);
    for (names, value) in [
        (["node_process_cpu_total_seconds", "system_process_cpu_total_seconds"], seconds),
        (["node_io_rchar_bytes", "system_process_io_rchar_bytes"], number(&io, "rchar:")),
        (["node_io_wchar_bytes", "system_process_io_wchar_bytes"], number(&io, "wchar:")),
        (["node_io_read_bytes", "system_process_io_read_bytes"], number(&io, "read_bytes:")),
        (["node_io_write_bytes", "system_process_io_write_bytes"], number(&io, "write_bytes:")),
        (["node_syscall_read_total", "system_process_syscall_read_total"], number(&io, "syscr:")),
        (["node_syscall_write_total", "system_process_syscall_write_total"], number(&io, "syscw:")),
    ] {
        if let Some(value) = value {
            page.counter(names, &[], value);
        }
    }
    page.gauge(["software_version_info", ""], &[("version", format!("Onggi {}", status.version).as_str())], 0.0);
}

pub async fn disks(page: &mut Page, status: &Status, devices: &DeviceHistory) {
    let online = status.drives.iter().filter(|disk| disk.failure.is_none()).count();
    for (names, value) in [
        (["node_drive_total", "system_drive_count"], status.drives.len()),
        (["node_drive_online_total", "system_drive_online_count"], online),
        (["node_drive_offline_total", "system_drive_offline_count"], status.drives.len() - online),
    ] {
        page.gauge(names, &[], value as f64);
    }
    for (index, disk) in status.drives.iter().enumerate() {
        let index = index.to_string();
        let mut labels = vec![("drive", disk.data_dir.trim_end_matches("/.onggi"))];
        if page.is_version_3() {
            labels.extend([("drive_index", index.as_str()), ("pool_index", "0"), ("set_index", "0")]);
        }
        page.gauge(["", "system_drive_health"], &labels, f64::from(u8::from(disk.failure.is_none())));
        if disk.failure.is_some() {
            continue;
        }
        let path = disk.data_dir.clone();
        if let Ok(Some(sample)) = spawn_blocking(move || Sample::read(&path)).await {
            devices.report(page, &disk.data_dir, &labels, sample);
        }
        let path = disk.data_dir.clone();
        let Ok(Ok(space)) = spawn_blocking(move || rustix::fs::statvfs(path.as_str())).await else { continue };
        // As in MinIO, the blocks that are reserved for root count as neither free nor used.
        let free = space.f_bavail * space.f_frsize;
        let used = space.f_blocks.saturating_sub(space.f_bfree) * space.f_frsize;
        for (names, value) in [
            (["node_drive_free_bytes", "system_drive_free_bytes"], free),
            (["node_drive_used_bytes", "system_drive_used_bytes"], used),
            (["node_drive_total_bytes", "system_drive_total_bytes"], free + used),
            (["node_drive_free_inodes", "system_drive_free_inodes"], space.f_ffree),
            (["node_drive_used_inodes", "system_drive_used_inodes"], space.f_files.saturating_sub(space.f_ffree)),
            (["node_drive_total_inodes", "system_drive_total_inodes"], space.f_files),
        ] {
            page.gauge(names, &labels, value as f64);
        }
    }
}

pub fn resources(page: &mut Page) {
    let memory = read("/proc/meminfo");
    let bytes = |name: &str| number(&memory, name).map(|kib| kib * KIB);
    let total = bytes("MemTotal:");
    let cache = bytes("Cached:").map(|cached| cached + bytes("SReclaimable:").unwrap_or(0.0));
    let unused: Option<f64> = [bytes("MemFree:"), bytes("Buffers:"), cache].into_iter().sum();
    let used = total.zip(unused).map(|(total, unused)| total - unused);

    let stat = read("/proc/stat");
    let ticks = numbers(&stat, "cpu ");
    let all_ticks: f64 = ticks.iter().take(8).sum();
    let share = |column: usize| ticks.get(column).map(|ticks| 100.0 * ticks / all_ticks);
    let processors = stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")).count();
    let loads = numbers(&read("/proc/loadavg"), "");
    let load = |column: usize| loads.get(column).copied();
    let load_share = |column: usize| load(column).map(|load| 100.0 * load / processors.max(1) as f64);
    for (names, value) in [
        (["node_mem_total", "system_memory_total"], total),
        (["node_mem_used", "system_memory_used"], used),
        (["node_mem_used_perc", "system_memory_used_perc"], used.zip(total).map(|(used, total)| 100.0 * used / total)),
        (["node_mem_free", "system_memory_free"], bytes("MemFree:")),
        (["node_mem_available", "system_memory_available"], bytes("MemAvailable:")),
        (["node_mem_buffers", "system_memory_buffers"], bytes("Buffers:")),
        (["node_mem_cache", "system_memory_cache"], cache),
        (["node_mem_shared", "system_memory_shared"], bytes("Shmem:")),
        (["node_cpu_avg_user", "system_cpu_user"], share(0)),
        (["node_cpu_avg_nice", "system_cpu_nice"], share(1)),
        (["node_cpu_avg_system", "system_cpu_system"], share(2)),
        (["node_cpu_avg_idle", "system_cpu_avg_idle"], share(3)),
        (["node_cpu_avg_iowait", "system_cpu_avg_iowait"], share(4)),
        (["node_cpu_avg_steal", "system_cpu_steal"], share(7)),
        (["node_cpu_avg_load1", "system_cpu_load"], load(0)),
        (["node_cpu_avg_load5", ""], load(1)),
        (["node_cpu_avg_load15", ""], load(2)),
        (["node_cpu_avg_load1_perc", "system_cpu_load_perc"], load_share(0)),
        (["node_cpu_avg_load5_perc", ""], load_share(1)),
        (["node_cpu_avg_load15_perc", ""], load_share(2)),
    ] {
        if let Some(value) = value {
            page.gauge(names, &[], value);
        }
    }
    for (interface, line) in read("/proc/net/dev").lines().filter_map(|line| line.split_once(':')) {
        let columns = numbers(line, "");
        for (name, column) in [
            ("node_if_rx_bytes", 0_usize),
            ("node_if_rx_errors", 2),
            ("node_if_tx_bytes", 8),
            ("node_if_tx_errors", 10),
        ] {
            if let Some(value) = columns.get(column) {
                page.gauge([name, ""], &[("interface", interface.trim())], *value);
            }
        }
    }
}
