//! Tests a node that was paused while a group was split. It resumes with an old group map and with waiting requests,
//! and must not use this map to read data that another group owns since the split.

use std::thread::sleep;
use std::time::{Duration, Instant};

use aws_sdk_s3::primitives::ByteStream;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use crate::checker::Keeps;
use crate::fleet::{Fleet, WAIT_MAX};
use crate::load::TestBucket;
use crate::member::{FleetOptions, Member};

/// The buckets, each of which belongs to a different user, so that their group can be split.
const BUCKETS: [&str; 6] = ["one", "two", "three", "four", "five", "six"];
const SPLITS: u64 = 4;
/// Reads of each bucket that are waiting when the node resumes. The node learns of the split only moments later.
const READS: usize = 30;
const KEY: &str = "key";
/// The timeout for a response. A node that was paused looks for the right group for some seconds before it refuses the
/// request.
const REPLY_MAX: Duration = Duration::from_secs(15);
/// Time until the requests have reached the paused node.
const ARRIVAL: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_that_missed_a_split_reads_nothing_stale() {
    let mut fleet = block_in_place(|| Fleet::three_nodes(FleetOptions { groups: 1, ..FleetOptions::PLAIN }));
    let mut buckets = Vec::new();
    for bucket in BUCKETS {
        buckets.push(TestBucket::prepare(&fleet, bucket, Keeps::Latest).await);
    }
    let mut answered = 0;
    for split in 0..SPLITS {
        let asleep = split as usize % 3;
        let awake = fleet.members[(asleep + 1) % 3].s3.clone();
        put_all(&buckets, &awake, &format!("before split {split}")).await;
        let Some(group) = block_in_place(|| splittable(&fleet)) else { break };
        fleet.members[asleep].pause();
        block_in_place(|| split_group(&fleet, group));
        let value = format!("after split {split}");
        put_all(&buckets, &awake, &value).await;

        let mut reads = JoinSet::new();
        for bucket in buckets.iter().flat_map(|bucket| vec![bucket; READS]) {
            let bucket = bucket.clone();
            let address = fleet.members[asleep].s3.clone();
            reads.spawn(async move { (bucket.name.clone(), read(&bucket, &address).await) });
        }
        tokio::time::sleep(ARRIVAL).await;
        fleet.members[asleep].resume();
        while let Some(done) = reads.join_next().await {
            let (bucket, read) = done.unwrap();
            answered += usize::from(read.is_some());
            assert!(read.is_none_or(|read| read == value), "{bucket}, split {split}: a stale read with an old map");
        }
        block_in_place(|| fleet.wait_until_available());
    }
    println!("{answered} reads were answered, none with an old map");
    assert!(answered > READS, "too few reads were answered");
    block_in_place(|| fleet.members.iter_mut().for_each(Member::stop));
    fleet.assert_no_alarms();
}

/// Returns a group with several users.
fn splittable(fleet: &Fleet) -> Option<u64> {
    fleet.groups().into_iter().filter(|(group, users)| *group != 0 && *users > 1).map(|(group, _)| group).next()
}

fn split_group(fleet: &Fleet, group: u64) {
    let begun = Instant::now();
    let count = fleet.groups().len();
    while fleet.groups().len() == count {
        assert!(begun.elapsed() < WAIT_MAX, "group {group} is not split");
        // The request is refused while the split is running.
        let awake = fleet.members.iter().find(|member| !member.is_paused).unwrap();
        let _ = awake.admin(&["group", "split", &group.to_string()]);
        sleep(PAUSE);
    }
}

async fn put_all(buckets: &[TestBucket], address: &str, value: &str) {
    let begun = Instant::now();
    for bucket in buckets {
        loop {
            let body = ByteStream::from(value.as_bytes().to_vec());
            let put = bucket.client(address).put_object().bucket(&bucket.name).key(KEY).body(body).send();
            if timeout(REPLY_MAX, put).await.is_ok_and(|put| put.is_ok()) {
                break;
            }
            assert!(begun.elapsed() < WAIT_MAX, "cannot write to {}", bucket.name);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Reads the object. Returns `None` after a timeout or an error.
async fn read(bucket: &TestBucket, address: &str) -> Option<String> {
    let read = bucket.client(address).get_object().bucket(&bucket.name).key(KEY).send();
    let bytes = timeout(REPLY_MAX, read).await.ok()?.ok()?.body.collect().await.ok()?.into_bytes();
    Some(String::from_utf8(bytes.to_vec()).unwrap())
}
