//! Waits for a condition, even on a slow machine.

use std::time::{Duration, Instant};

/// The timeout is so long that only a condition which never holds reaches it.
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);
const GROWING_PAUSE_MAX: Duration = Duration::from_millis(700);

/// For a check that is cheap, or has to catch a short moment.
pub async fn until(what: &str, is_so: impl AsyncFnMut() -> bool) {
    repeat(what, |_| PAUSE, is_so).await;
}

/// For a check that runs a command, and waits for a state that lasts.
pub async fn eventually(what: &str, is_so: impl AsyncFnMut() -> bool) {
    repeat(what, growing_pause, is_so).await;
}

/// Returns the pause after a check that runs a command. Without a pause that grows, commands would take half a core.
pub fn growing_pause(waited: Duration) -> Duration {
    (waited / 4).clamp(2 * PAUSE, GROWING_PAUSE_MAX)
}

async fn repeat(what: &str, pause: fn(Duration) -> Duration, mut is_so: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !is_so().await {
        assert!(begun.elapsed() < WAIT_MAX, "timed out after {WAIT_MAX:?}: {what}");
        tokio::time::sleep(pause(begun.elapsed())).await;
    }
}
