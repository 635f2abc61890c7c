//! Tests that the key ranges of a bucket share one limit on the keys in progress, and report one progress.

use futures::future::join_all;

use super::{Mirrored, PLAIN};
use crate::region_test::rollback::until;
use crate::region_test::*;

/// Each range would begin with all its keys at once.
const RANGES: u64 = 20;
const KEYS_PER_RANGE: u64 = 16;
const IN_PROGRESS_MAX: u64 = 256;

#[tokio::test(flavor = "multi_thread")]
async fn all_ranges_together_send_no_more_keys_at_once_than_one_range_may() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    mirrored.set_rule(true).await;
    for range in (0..RANGES).rev() {
        let keys: Vec<String> = (0..KEYS_PER_RANGE).map(|key| format!("{range:02}/{key}")).collect();
        join_all(keys.iter().map(|key| mirrored.put(key, 10))).await;
        mirrored.split(&format!("{range:02}/")).await;
    }
    let hold = mirrored.remote.hold_calls().await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    until("the permits are not used", async || mirrored.remote.calls("head") >= IN_PROGRESS_MAX).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(mirrored.remote.calls("head"), IN_PROGRESS_MAX);

    drop(hold);
    mirrored.drained().await;
    assert_eq!(mirrored.remote.objects().len() as u64, RANGES * KEYS_PER_RANGE);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_move_to_another_range_are_no_progress() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    mirrored.set_rule(true).await;
    for key in ["a", "b", "x", "y", "z"] {
        mirrored.put(key, 10).await;
    }
    mirrored.split("m").await;
    let (counts, _) = mirrored.counts().await;
    assert!(counts.rows >= 5, "{counts:?}");
    assert_eq!(counts.rows_max, counts.rows);
    mirrored.region.stop().await;
}
