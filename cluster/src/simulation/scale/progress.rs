//! Prints how far a long run has come, with its simulated time, its processor time and its memory.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::simulation::world::World;

/// The least real time between two lines about one phase.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The simulated time within which each phase must end.
const PHASE_TIME_MAX: Duration = Duration::from_secs(600);
/// Linux counts processor time in hundredths of a second (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// One phase of a run.
pub struct Progress<'a> {
    world: &'a World,
    phase: &'static str,
    /// The simulated time at which the phase began.
    began_at: Duration,
    really_began_at: Instant,
    reported_at: Instant,
}

impl<'a> Progress<'a> {
    pub fn begin(world: &'a World, phase: &'static str) -> Self {
        let now = Instant::now();
        let progress = Self { world, phase, began_at: world.elapsed(), really_began_at: now, reported_at: now };
        progress.print("begins");
        progress
    }

    /// Prints the state, unless a line was printed lately.
    pub fn report(&mut self, state: impl FnOnce() -> String) {
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            self.print(&state());
        }
    }

    /// Waits until `obstacle` returns `None`, and returns the simulated time since the phase began.
    pub async fn until(mut self, interval: Duration, mut obstacle: impl FnMut() -> Option<String>) -> Duration {
        while let Some(state) = obstacle() {
            let waited = self.world.elapsed() - self.began_at;
            assert!(waited < PHASE_TIME_MAX, "{} has not ended within {PHASE_TIME_MAX:?}: {state}", self.phase);
            self.report(|| state);
            sleep(interval).await;
        }
        self.print("has ended");
        self.world.elapsed() - self.began_at
    }

    pub fn print(&self, state: &str) {
        println!(
            "[{:.1} s simulated, {:.0} s of processor time, {} MiB] {} ({:.0} real seconds): {state}",
            self.world.elapsed().as_secs_f64(),
            processor_time().unwrap_or_default().as_secs_f64(),
            resident_kib().unwrap_or(0) / 1024,
            self.phase,
            self.really_began_at.elapsed().as_secs_f64()
        );
    }
}

/// Returns the processor time of all threads of this process, or `None` on a system without Linux's `/proc`.
pub fn processor_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The name of the program may contain spaces. `utime` and `stime` are the 12th and 13th field after it.
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks: Option<u32> = fields.split_whitespace().skip(11).take(2).map(|field| field.parse::<u32>().ok()).sum();
    Some(TICK * ticks?)
}

fn resident_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}
