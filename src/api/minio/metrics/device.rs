//! The latency and the pending I/O of the block device below a disk, as Linux counts them for all programs. A file system
//! that does not report the number of a block device, such as ZFS or Btrfs, has no figures.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::{major, minor};

use crate::metrics::page::{Labels, Page};

/// MinIO averages latencies over the last minute.
const WINDOW: Duration = Duration::from_secs(60);
const MICROS_PER_MS: f64 = 1000.0;

/// Completed requests of one kind, and the time that they took together.
#[derive(Clone, Copy)]
struct Requests {
    count: u64,
    ms: u64,
}

/// The counters of a device at one moment.
#[derive(Clone, Copy)]
pub struct Sample {
    taken_at: Instant,
    reads: Requests,
    writes: Requests,
    in_flight: u64,
}

/// Two earlier samples for each data directory of this machine. Averages begin at the older one, so that a scrape does
/// not shorten the window of another scrape that follows at once.
#[derive(Default)]
pub struct DeviceHistory(Mutex<HashMap<String, [Sample; 2]>>);

impl Requests {
    /// Returns `None` if there was no request since `earlier`, or if a counter has wrapped around.
    fn average_micros_since(self, earlier: Self) -> Option<f64> {
        let count = self.count.checked_sub(earlier.count).filter(|count| *count > 0)?;
        Some(self.ms.checked_sub(earlier.ms)? as f64 * MICROS_PER_MS / count as f64)
    }
}

impl Sample {
    /// Reads the counters of the device that holds `path`. This function blocks.
    pub fn read(path: &str) -> Option<Self> {
        let number = std::fs::metadata(path).ok()?.dev();
        let stat = std::fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(number), minor(number))).ok()?;
        Self::parse(&stat, Instant::now())
    }

    /// The columns are described in Linux's `Documentation/block/stat.rst`.
    fn parse(stat: &str, taken_at: Instant) -> Option<Self> {
        let column = |index: usize| stat.split_whitespace().nth(index)?.parse::<u64>().ok();
        Some(Self {
            taken_at,
            reads: Requests { count: column(0)?, ms: column(3)? },
            writes: Requests { count: column(4)?, ms: column(7)? },
            in_flight: column(8)?,
        })
    }
}

impl DeviceHistory {
    /// Adds the figures of a disk to the page. The first sample of a disk has no latency.
    pub(super) fn report(&self, page: &mut Page, data_dir: &str, labels: Labels<'_>, sample: Sample) {
        page.gauge(["node_drive_io_waiting", "system_drive_waiting_io"], labels, sample.in_flight as f64);
        let earlier = self.window_start(data_dir, sample);
        for (api, average) in [
            ("read", sample.reads.average_micros_since(earlier.reads)),
            ("write", sample.writes.average_micros_since(earlier.writes)),
        ] {
            if let Some(micros) = average {
                let mut labels = labels.to_vec();
                labels.push(("api", api));
                page.gauge(["node_drive_latency_us", "system_drive_api_latency_micros"], &labels, micros);
            }
        }
    }

    fn window_start(&self, data_dir: &str, sample: Sample) -> Sample {
        let mut history = self.0.lock();
        let kept = history.entry(data_dir.to_owned()).or_insert([sample; 2]);
        let newer = kept[1];
        if sample.taken_at.saturating_duration_since(newer.taken_at) >= WINDOW {
            *kept = [newer, sample];
        }
        kept[0]
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{DeviceHistory, Sample};
    use crate::metrics::page::Page;

    #[test]
    fn latency_is_the_average_of_recent_requests() {
        let history = DeviceHistory::default();
        let start = Instant::now();
        let scrape = |seconds: u64, stat: &str| {
            let mut page = Page::version_2("s", false);
            let sample = Sample::parse(stat, start + Duration::from_secs(seconds)).unwrap();
            history.report(&mut page, "/data", &[], sample);
            page.text()
        };
        let reads_take = |micros: u32| format!("latency_us{{api=\"read\",server=\"s\"}} {micros}\n");

        let first = scrape(0, "100 0 0 9000 7 0 0 70 3 0 0");
        assert!(first.contains("io_waiting{server=\"s\"} 3\n") && !first.contains("latency"), "{first}");
        for seconds in [60, 61] {
            let text = scrape(seconds, "110 0 0 9020 7 0 0 70 0 0 0");
            assert!(text.contains(&reads_take(2000)) && !text.contains("write"), "{text}");
        }
        let last = scrape(120, "120 0 0 9025 7 0 0 70 0 0 0");
        assert!(last.contains(&reads_take(500)), "{last}");
    }
}
