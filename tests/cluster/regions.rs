//! Tests regions that replicate to each other: a cluster of three nodes, and one or two single-node clusters. All
//! regions are written to, cut off from each other and killed, and their clocks differ. In the end, all must list the
//! same versions, including every acknowledged one.

mod drives;
mod far_apart;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{
    DeleteMarkerReplication, DeleteMarkerReplicationStatus, Destination, ReplicationConfiguration, ReplicationRule,
    ReplicationRuleFilter, ReplicationRuleStatus,
};
use md5::{Digest, Md5};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use tokio::task::{JoinSet, block_in_place};

use crate::checker::Keeps;
use crate::fleet::{Fleet, WAIT_MAX};
use crate::load::TestBucket;
use crate::member::{FleetOptions, Member};
use crate::network::BadLink;
use crate::proof::{is_complete, seeded};
use crate::s3_client::{pattern, with_retries};

/// The replicated bucket, which exists in every region.
const BUCKET: &str = "followed";
const KEYS: u64 = 40;
const WRITERS: u64 = 4;
/// Object sizes: inline, one chunk, and several of the pieces in which replication sends content.
const SIZES: [usize; 3] = [1_000, 100_000, 3 << 20];

/// A cluster with its copy of the bucket.
struct Region {
    fleet: Fleet,
    bucket: TestBucket,
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
}

impl Region {
    async fn new(fleet: Fleet) -> Self {
        let bucket = TestBucket::prepare(&fleet, BUCKET, Keeps::Versions).await;
        Self { fleet, bucket, acknowledged: Arc::default() }
    }

    fn client(&self, member: usize) -> Client {
        self.bucket.client(&self.fleet.members[member].s3)
    }

    /// Replicates everything that is written here to these regions.
    async fn replicate_to(&self, regions: &[&str]) {
        let rule = |(priority, region): (i32, &&str)| {
            let markers = DeleteMarkerReplication::builder().status(DeleteMarkerReplicationStatus::Enabled).build();
            let destination = Destination::builder().bucket(format!("arn:aws:s3:{region}::{BUCKET}")).build().unwrap();
            let rule = ReplicationRule::builder()
                .id(*region)
                .priority(priority)
                .status(ReplicationRuleStatus::Enabled)
                .filter(ReplicationRuleFilter::builder().prefix("").build())
                .delete_marker_replication(markers)
                .destination(destination);
            rule.build().unwrap()
        };
        let rules = (1..).zip(regions).map(rule).collect();
        let rules = ReplicationConfiguration::builder().role("arn:aws:iam::0:role/r").set_rules(Some(rules));
        let put = with_retries(&self.client(0)).put_bucket_replication().bucket(BUCKET);
        put.replication_configuration(rules.build().unwrap()).send().await.unwrap();
    }

    /// Starts clients that write through all nodes and ignore errors.
    fn write(&self, seed: u64, stop: &Arc<AtomicBool>, writers: &mut JoinSet<()>) {
        for writer in 0..WRITERS {
            let clients: Vec<Client> = (0..self.fleet.members.len()).map(|member| self.client(member)).collect();
            let acknowledged = self.acknowledged.clone();
            let stop = stop.clone();
            let mut random = StdRng::seed_from_u64(seed + writer);
            writers.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let client = &clients[random.random_range(0..clients.len())];
                    if let Some(version) = write_once(client, &mut random).await {
                        acknowledged.lock().unwrap().insert(version);
                    } else {
                        // A dead node refuses at once, and the writers would take the processor from its restart.
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                }
            });
        }
    }

    /// Returns one line for each version and delete marker, sorted by key and id.
    async fn versions(&self) -> Vec<String> {
        let mut all = Vec::new();
        let client = with_retries(&self.client(0));
        let mut pages = client.list_object_versions().bucket(BUCKET).max_keys(1_000);
        loop {
            let page = pages.clone().send().await.unwrap();
            let versions = page.versions().iter().map(|version| {
                let key = version.key().unwrap();
                let id = version.version_id().unwrap();
                let etag = version.e_tag().unwrap();
                let size = version.size();
                let latest = version.is_latest();
                format!("{key} {id} {etag} {size:?} {:?} {latest:?}", version.last_modified().unwrap())
            });
            let markers = page.delete_markers().iter().map(|marker| {
                let key = marker.key().unwrap();
                let id = marker.version_id().unwrap();
                let latest = marker.is_latest();
                format!("{key} {id} deleted {:?} {latest:?}", marker.last_modified().unwrap())
            });
            all.extend(versions.chain(markers));
            if page.is_truncated() != Some(true) {
                all.sort();
                return all;
            }
            pages = pages
                .set_key_marker(page.next_key_marker().map(str::to_owned))
                .set_version_id_marker(page.next_version_id_marker().map(str::to_owned));
        }
    }

    /// Checks that the content of a version matches its ETag. `version` is a line of `versions`.
    async fn assert_readable(&self, version: &str) {
        let mut words = version.split(' ');
        let key = words.next().unwrap();
        let id = words.next().unwrap();
        let etag = words.next().unwrap();
        let read =
            with_retries(&self.client(0)).get_object().bucket(BUCKET).key(key).version_id(id).send().await.unwrap();
        let bytes = read.body.collect().await.unwrap().into_bytes();
        assert_eq!(format!("\"{}\"", hex::encode(Md5::digest(&bytes))), etag, "{version}");
    }

    fn wait_until_replicated(&self) {
        let begun = Instant::now();
        loop {
            let status = self.fleet.admin(&["region", "status"]);
            let behind = |outbox: &Value| outbox["versions_behind"] != 0 || !outbox["resync"].is_null();
            if !status["outboxes"].as_array().unwrap().iter().any(behind) {
                return;
            }
            assert!(begun.elapsed() < WAIT_MAX, "still behind: {status:#}");
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// Delays or drops packets from this region to others. Returns `false` if this machine cannot do this.
    fn degrade_links(&self, link: BadLink) -> bool {
        let network = self.fleet.network.as_ref();
        network.is_some_and(|network| self.fleet.numbers().into_iter().all(|node| network.degrade_link(node, link)))
    }
}

/// Injects a fault into one region. In every second round, it also cuts two regions off from each other. Then it heals
/// all regions and returns a description of the faults.
fn run_fault_round(fleets: &mut [&mut Fleet], round: usize, random: &mut StdRng) -> String {
    let one = random.random_range(0..fleets.len());
    let other = (one + random.random_range(1..fleets.len())) % fleets.len();
    // Each kind of fault happens once with a cut and once without.
    let is_cut = (round + round / FAULT_KINDS).is_multiple_of(2);
    if is_cut {
        fleets[one].cut_off(fleets[other]);
    }
    let harmed = random.random_range(0..fleets.len());
    let harm = inject_fault(fleets[harmed], round, random);
    std::thread::sleep(Duration::from_secs(random.random_range(1..6)));
    fleets.iter_mut().for_each(|fleet| fleet.heal());
    let cut = format!(", {} and {} cut off from each other", NAMES[one], NAMES[other]);
    format!("{}: {harm}{}", NAMES[harmed], if is_cut { &cut } else { "" })
}

/// The number of kinds of faults, which are injected in rotation.
const FAULT_KINDS: usize = 4;

fn inject_fault(fleet: &mut Fleet, round: usize, random: &mut StdRng) -> String {
    let members = fleet.members.len();
    // Choose the leader, because it sends the changes to the other regions.
    let member = fleet.leader().unwrap_or(0);
    match round % FAULT_KINDS {
        0 => {
            fleet.members[member].kill();
            format!("kill -9 of one of {members}")
        }
        1 => {
            fleet.members.iter_mut().for_each(Member::kill);
            format!("kill -9 of all {members}")
        }
        2 => {
            let seconds = random.random_range(-600..600);
            fleet.members[member].set_clock(seconds);
            format!("a clock {seconds} s off")
        }
        _ => {
            fleet.members[member].stop();
            format!("one of {members} is stopped")
        }
    }
}

async fn write_once(client: &Client, random: &mut StdRng) -> Option<String> {
    let key = format!("key/{}", random.random_range(0..KEYS));
    if random.random_range(0..5) == 0 {
        let deleted = client.delete_object().bucket(BUCKET).key(key).send().await.ok()?;
        return deleted.version_id().map(str::to_owned);
    }
    let body = pattern(SIZES[random.random_range(0..SIZES.len())], random.random());
    let put = client.put_object().bucket(BUCKET).key(key).body(ByteStream::from(body)).send().await.ok()?;
    put.version_id().map(str::to_owned)
}

fn peer(here: &Fleet, name: &str, there: &Fleet, own_name: &str) {
    let token = there.admin(&["region", "token", "create"]);
    let url = there.members[0].web_url();
    here.admin(&["region", "add", name, &url, "--token", token["token"].as_str().unwrap(), "--as", own_name]);
}

async fn assert_same(here: &Region, there: &Region) {
    let ours = here.versions().await;
    let theirs = there.versions().await;
    let differing = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
    assert_eq!((differing, ours.len()), (None, theirs.len()));
    let ours = here.bucket.counters(&here.fleet);
    let theirs = there.bucket.counters(&there.fleet);
    assert_eq!(ours, theirs);
    for (number, version) in here.versions().await.iter().enumerate() {
        // Reading every version would take too long.
        if number % 5 == 0 && !version.contains(" deleted ") {
            there.assert_readable(version).await;
        }
    }
}

const NAMES: [&str; 3] = ["home", "away", "third"];
/// A run with no more versions than this proves little.
const VERSIONS_MIN: usize = 100;

/// Connects the clusters as regions, and replicates the bucket between all of them.
async fn connect_regions(fleets: Vec<Fleet>) -> Vec<Region> {
    block_in_place(|| {
        for (here, there) in (0..fleets.len()).flat_map(|there| (0..there).map(move |here| (here, there))) {
            peer(&fleets[here], NAMES[there], &fleets[there], NAMES[here]);
        }
    });
    let mut regions = Vec::new();
    for fleet in fleets {
        regions.push(Region::new(fleet).await);
    }
    for (own, region) in regions.iter().enumerate() {
        let others = NAMES.iter().take(regions.len()).enumerate().filter(|(other, _)| *other != own);
        region.replicate_to(&others.map(|(_, name)| *name).collect::<Vec<_>>()).await;
    }
    regions
}

/// Writes to all regions under faults, and checks that they have the same versions afterwards. `meanwhile` runs in each
/// round before the fault.
async fn verify_under_faults(regions: &mut [Region], random: &mut StdRng, meanwhile: impl Fn(&[Region], usize)) {
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for region in regions.iter() {
        region.write(random.random(), &stop, &mut writers);
    }
    for round in 0.. {
        if is_complete(round, 3, regions.iter().map(count).sum::<usize>() > VERSIONS_MIN) {
            break;
        }
        let harm = block_in_place(|| {
            meanwhile(regions, round);
            let mut fleets: Vec<&mut Fleet> = regions.iter_mut().map(|region| &mut region.fleet).collect();
            run_fault_round(&mut fleets, round, random)
        });
        println!("{harm}: {:?} acknowledged", regions.iter().map(count).collect::<Vec<_>>());
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    stop.store(true, Ordering::Relaxed);
    while writers.join_next().await.transpose().unwrap().is_some() {}

    block_in_place(|| regions.iter().for_each(Region::wait_until_replicated));
    for other in &regions[1..] {
        assert_same(&regions[0], other).await;
    }
    let versions = regions[0].versions().await;
    let ids: BTreeSet<&str> = versions.iter().filter_map(|version| version.split(' ').nth(1)).collect();
    for region in regions.iter() {
        for version in region.acknowledged.lock().unwrap().iter() {
            assert!(ids.contains(&**version), "version {version} was acknowledged, but is missing");
        }
    }
    println!("{} versions are the same in all regions", versions.len());
    assert!(versions.len() > VERSIONS_MIN, "too few versions to prove anything");
}

fn end(mut regions: Vec<Region>) {
    block_in_place(|| {
        for region in &mut regions {
            region.fleet.members.iter_mut().for_each(Member::stop);
            region.fleet.assert_no_alarms();
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_regions_end_with_the_same_versions() {
    let mut random = seeded();
    let home = block_in_place(|| Fleet::three_nodes(FleetOptions::EQUIPPED));
    let away = block_in_place(|| Fleet::bootstrap_beside(&home, FleetOptions::EQUIPPED));
    let mut regions = connect_regions(vec![home, away]).await;
    verify_under_faults(&mut regions, &mut random, |_, _| {}).await;

    // The smaller region is lost with all its data, and a new region replaces it.
    drop(regions.pop());
    let home = &regions[0];
    let away = Region::new(block_in_place(|| Fleet::bootstrap_beside(&home.fleet, FleetOptions::PLAIN))).await;
    block_in_place(|| {
        home.fleet.admin(&["region", "remove", "away"]);
        peer(&home.fleet, "away", &away.fleet, "home");
        home.fleet.admin(&["region", "resync", BUCKET]);
        home.wait_until_replicated();
    });
    assert_same(home, &away).await;
    regions.push(away);
    end(regions);
}

/// This test also splits groups in the region with three nodes, so that other leaders take over the sending of its
/// changes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_regions_end_with_the_same_versions() {
    let mut random = seeded();
    let home = block_in_place(|| Fleet::three_nodes(FleetOptions { groups: 1, ..FleetOptions::EQUIPPED }));
    block_in_place(|| (0..8).for_each(|user| _ = home.admin(&["user", "create", &format!("user-{user}")])));
    let fleets = block_in_place(|| {
        [Fleet::bootstrap_beside(&home, FleetOptions::EQUIPPED), Fleet::bootstrap_beside(&home, FleetOptions::EQUIPPED)]
    });
    let mut regions = connect_regions([home].into_iter().chain(fleets).collect()).await;
    verify_under_faults(&mut regions, &mut random, |regions, round| {
        let home = &regions[0].fleet;
        let largest = home.groups().into_iter().max_by_key(|(_, users)| *users);
        let (group, _) = largest.expect("there are groups");
        println!("group {group} is split");
        home.begin_split(group, round % 3);
    })
    .await;
    end(regions);
}

fn count(region: &Region) -> usize {
    region.acknowledged.lock().unwrap().len()
}
