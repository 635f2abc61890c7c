//! Tests that the key ranges of a bucket share one limit on the keys in progress.

use futures::future::join_all;
use onggi_metadata::bucket_range::{Edge, Goal};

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
    let metadata = mirrored.region.cluster.metadata();
    for range in (0..RANGES).rev() {
        let keys: Vec<String> = (0..KEYS_PER_RANGE).map(|key| format!("{range:02}/{key}")).collect();
        join_all(keys.iter().map(|key| mirrored.put(key, 10))).await;
        let goal = Goal::Boundary(format!("{range:02}/"));
        let begun = metadata.begin_move(mirrored.space(), Edge::Upper, goal).await.expect("commits");
        metadata.run_move(mirrored.space(), &begun.expect("begins")).await.expect("moves");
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
