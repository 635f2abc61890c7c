//! Builds and logs the warnings that tell the operator what is wrong with this machine's clock, and what the effects
//! are. `onggi_cluster::clock` decides which time is right.

use std::time::Duration;

use onggi_cluster::clock::{ClockStatus, FAR_OFF_MS};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::disks::roster::Roster;

/// The clock difference above which a warning is logged. Synchronized clocks differ by milliseconds.
const AHEAD_MS_MAX: u64 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Returns the status of this machine's clock. A node that is still starting has not compared its clock with the other
/// nodes yet, so its clock counts as right.
pub fn status(roster: &Roster) -> ClockStatus {
    let node = roster.serving().filter(|node| node.is_ready());
    node.map_or(ClockStatus::Known { ahead_ms: 0 }, |node| node.cluster.clock().status())
}

/// Returns how far this machine's clock is ahead of the others.
pub fn ahead_ms(status: ClockStatus) -> i64 {
    match status {
        ClockStatus::Known { ahead_ms } | ClockStatus::Disputed { ahead_ms } => ahead_ms,
        ClockStatus::Jumped { .. } => 0,
    }
}

/// Returns the size of a clock jump that is not trusted yet, or 0 if there is none.
pub fn jump_ms(status: ClockStatus) -> i64 {
    match status {
        ClockStatus::Jumped { ahead_ms, .. } => ahead_ms,
        ClockStatus::Known { .. } | ClockStatus::Disputed { .. } => 0,
    }
}

/// Returns the warning for the operator, or `None` if the clock is right.
pub fn warning(status: ClockStatus) -> Option<String> {
    const SET_IT: &str = "set it, and keep it synchronized (chrony, systemd-timesyncd)";
    let (ms, detail) = match status {
        ClockStatus::Known { ahead_ms } if status.is_far_off() => {
            (ahead_ms, format!("that of the other machines, so it serves no clients: {SET_IT}"))
        }
        ClockStatus::Known { ahead_ms } if ahead_ms.unsigned_abs() > AHEAD_MS_MAX => {
            (ahead_ms, format!("that of the other machines: {SET_IT}; at 15 minutes it stops serving clients"))
        }
        ClockStatus::Disputed { ahead_ms } => {
            let effect = "Deletions and the end of locks go by the earlier one";
            let advice =
                format!("If this clock is wrong, {SET_IT}; if it is right, run `onggi admin clock confirm` here");
            (ahead_ms, format!("that of another machine, and no majority says which is wrong. {effect}. {advice}"))
        }
        ClockStatus::Jumped { ahead_ms, wait_ms } if ahead_ms.unsigned_abs() > FAR_OFF_MS => {
            let effect = if ahead_ms > 0 {
                "Deletions and the end of locks wait"
            } else {
                "New versions are dated by the last known time"
            };
            let wait = if wait_ms > 0 {
                format!(" for {} more of running time", format_duration(wait_ms))
            } else {
                String::new()
            };
            let advice = "If the clock is wrong, set it; if it is right, run `onggi admin clock confirm`";
            (ahead_ms, format!("the last known time. {effect}{wait}. {advice}"))
        }
        ClockStatus::Known { .. } | ClockStatus::Jumped { .. } => return None,
    };
    let direction = if ms > 0 { "ahead of" } else { "behind" };
    Some(format!("the clock of this machine is {} {direction} {detail}", format_duration(ms.unsigned_abs())))
}

/// Formats a duration like `2 h 5 min` or `40 s`.
fn format_duration(ms: u64) -> String {
    let seconds = (ms + 500) / 1000;
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds} s"),
        (0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (hours @ ..48, minutes, _) => format!("{hours} h {minutes} min"),
        (hours, ..) => format!("{} days", (hours + 12) / 24),
    }
}

/// Logs a warning repeatedly while the clock is wrong, until `stop`.
pub async fn watch(roster: Roster, stop: CancellationToken) {
    let mut last_logged: Option<Instant> = None;
    while stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        match warning(status(&roster)) {
            None if last_logged.take().is_some() => tracing::info!("the clock of this machine is trusted again"),
            Some(warning) if last_logged.is_none_or(|last_logged| last_logged.elapsed() >= LOG_INTERVAL) => {
                tracing::warn!("{warning}");
                last_logged = Some(Instant::now());
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_warnings() {
        let known = |ahead_ms| warning(ClockStatus::Known { ahead_ms });
        assert_eq!(known(9_000), None);
        assert!(known(-7_500_000).unwrap().contains("is 2 h 5 min behind that of the other machines, so it serves no"));
        assert!(known(61_000).unwrap().contains("is 1 min 1 s ahead of that"));
        let jumped = |ahead_ms| warning(ClockStatus::Jumped { ahead_ms, wait_ms: 40_000 });
        assert_eq!(jumped(600_000), None);
        assert!(jumped(60 * 86_400_000 - 5).unwrap().contains("60 days ahead of the last known time"));
        assert!(jumped(3_600_000).unwrap().contains("wait for 40 s more"));
        assert!(warning(ClockStatus::Disputed { ahead_ms: 60_000 }).unwrap().contains("onggi admin clock confirm"));
    }
}
