//! Waits for a condition, even on a slow machine.

use std::time::{Duration, Instant};

/// The timeout is so long that only a condition which never holds reaches it.
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(50);

pub async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !is_so().await {
        assert!(begun.elapsed() < WAIT_MAX, "timed out after {WAIT_MAX:?}: {what}");
        tokio::time::sleep(PAUSE).await;
    }
}
