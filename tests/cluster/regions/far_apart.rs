//! Tests two regions over a slow link with high latency: how much of its bandwidth they use, how far replication lags
//! behind, and how they recover from a long partition. Times are only printed (for docs/internals/benchmarks.md). The
//! test checks that both regions end with the same versions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use futures::{StreamExt, stream};
use tokio::task::block_in_place;

use super::{BUCKET, Region, assert_same, connect_regions};
use crate::fleet::Fleet;
use crate::member::FleetOptions;
use crate::network::BadLink;
use crate::proof::rounds;
use crate::s3_client::pattern;

/// A link of 100 Mbit/s with a round trip of 100 ms.
const BYTES_PER_SECOND: f64 = 12.5e6;
const ONE_WAY: Duration = Duration::from_millis(50);
/// Bytes sent in a round, in large and in small objects.
const SENT_BYTES: usize = 32 << 20;
const LARGE_BYTES: usize = 16 << 20;
const SMALL_BYTES: usize = 16 << 10;
/// How long each round runs at half of the load that the link can carry. 50 rounds write more than 10,000 objects,
/// which is enough for a p99.99.
const LOADED_FOR: Duration = Duration::from_secs(5);
const LOADED_BYTES: usize = 25_000;
/// The number of objects that a round writes while the regions are cut off from each other, and the duration of that
/// partition.
const BEHIND: usize = 2_000;
const CUT_FOR: Duration = Duration::from_secs(12);
const CLIENTS: usize = 32;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn regions_that_are_far_apart() {
    let home = block_in_place(|| Fleet::bootstrap(FleetOptions::PLAIN));
    let away = block_in_place(|| Fleet::bootstrap_beside(&home, FleetOptions::PLAIN));
    let [home, away] = <[Region; 2]>::try_from(connect_regions(vec![home, away]).await).ok().unwrap();
    let link = BadLink { delay: ONE_WAY, bytes_per_second: BYTES_PER_SECOND, ..BadLink::GOOD };
    if !block_in_place(|| home.degrade_links(link) && away.degrade_links(link)) {
        onggi_not_tested::not_tested!("regions that are far apart (needs network namespaces and TUN devices)");
        return;
    }

    for size in [LARGE_BYTES, SMALL_BYTES] {
        let count = SENT_BYTES / size * rounds(1);
        block_in_place(|| home.fleet.admin(&["region", "pause", "away"]));
        put_all(&home.client(0), &format!("sent-{size}"), count, size).await;
        block_in_place(|| home.fleet.admin(&["region", "resume", "away"]));
        let begun = Instant::now();
        block_in_place(|| home.wait_until_replicated());
        let goodput = (count * size) as f64 / begun.elapsed().as_secs_f64();
        println!("{count} objects of {size} bytes: {:.2} of the link", goodput / BYTES_PER_SECOND);
    }

    let lags = lags_at_half_load(&home.client(0), &away.client(0)).await;
    let at = |part: f64| lags[((lags.len() - 1) as f64 * part).round() as usize];
    println!(
        "half load, {} objects: lag p50 {:.1?}, p99 {:.1?}, p99.99 {:.1?}",
        lags.len(),
        at(0.5),
        at(0.99),
        at(0.9999)
    );

    let begun = Instant::now();
    block_in_place(|| home.fleet.cut_off(&away.fleet));
    put_all(&home.client(0), "behind", BEHIND * rounds(1), 1_000).await;
    // During the partition, the other region writes newer versions of some of these objects.
    put_all(&away.client(0), "behind", BEHIND / 10, 1_000).await;
    tokio::time::sleep((CUT_FOR * rounds(1) as u32).saturating_sub(begun.elapsed())).await;
    let cut_for = begun.elapsed();
    let healed = Instant::now();
    block_in_place(|| {
        home.fleet.network.as_ref().unwrap().heal();
        assert!(home.degrade_links(link) && away.degrade_links(link));
    });
    block_in_place(|| [&home, &away].iter().for_each(|region| region.wait_until_replicated()));
    println!("cut for {cut_for:.0?}, {} objects behind: in step after {:.1?}", BEHIND * rounds(1), healed.elapsed());
    assert_same(&home, &away).await;
}

async fn put_all(client: &Client, prefix: &str, count: usize, bytes: usize) {
    let puts = stream::iter(0..count).map(|number| {
        let body = ByteStream::from(pattern(bytes, number as u64));
        client.put_object().bucket(BUCKET).key(format!("{prefix}/{number:08}")).body(body).send()
    });
    puts.buffer_unordered(CLIENTS).for_each(|put| async { _ = put.unwrap() }).await;
}

/// Returns the replication lags in ascending order. A lag is the time from the response to a PUT until the other region
/// lists the object.
async fn lags_at_half_load(home: &Client, away: &Client) -> Vec<Duration> {
    let interval = Duration::from_secs_f64(LOADED_BYTES as f64 / (BYTES_PER_SECOND / 2.0));
    let count = (LOADED_FOR.as_secs_f64() / interval.as_secs_f64()) as usize * rounds(1);
    let begun = tokio::time::Instant::now();
    let puts = stream::iter(0..count).map(|number| async move {
        tokio::time::sleep_until(begun + interval * number as u32).await;
        // Sizes from 50 to 150 % of `LOADED_BYTES`.
        let body = ByteStream::from(pattern(LOADED_BYTES / 2 + number * 7_919 % LOADED_BYTES, number as u64));
        let put = home.put_object().bucket(BUCKET).key(loaded_key(number)).body(body);
        put.send().await.unwrap();
        (number, Instant::now())
    });
    let acknowledged = puts.buffer_unordered(CLIENTS * 4).collect::<Vec<_>>();
    let (acknowledged, arrived) = futures::join!(acknowledged, arrivals(away, count));
    let mut lags: Vec<_> =
        acknowledged.iter().map(|(number, at)| arrived[number].saturating_duration_since(*at)).collect();
    lags.sort();
    lags
}

fn loaded_key(number: usize) -> String {
    format!("lag/{number:08}")
}

/// Returns when each object was first listed, to within some milliseconds.
async fn arrivals(away: &Client, count: usize) -> BTreeMap<usize, Instant> {
    let mut arrived = BTreeMap::new();
    let mut first_missing = 0_usize;
    while arrived.len() < count {
        let last_known = first_missing.checked_sub(1).map(loaded_key);
        let page = away.list_objects_v2().bucket(BUCKET).prefix("lag/").set_start_after(last_known).send();
        let page = page.await.unwrap();
        let now = Instant::now();
        for object in page.contents() {
            let number = object.key().unwrap().rsplit('/').next().unwrap().parse().unwrap();
            arrived.entry(number).or_insert(now);
        }
        while arrived.contains_key(&first_missing) {
            first_missing += 1;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    arrived
}
