//! The damaged files that this process has recently found and replaced, for the alarm and the metric.

use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long an entry is kept: long enough for an operator to check the disk, which may be about to fail.
const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
const ENTRIES_MAX: usize = 32;

#[derive(Default)]
pub struct DamageLog(Mutex<VecDeque<(Instant, String)>>);

impl DamageLog {
    pub fn record_replacement(&self, path: &Path) {
        tracing::warn!(path = %path.display(), "a damaged or missing file was replaced from a good copy");
        let mut entries = self.0.lock();
        if entries.len() == ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back((Instant::now(), path.display().to_string()));
    }

    pub fn recent(&self) -> Vec<String> {
        self.0.lock().iter().filter(|(when, _)| when.elapsed() < RETENTION).map(|(_, path)| path.clone()).collect()
    }
}
