//! Simulation of a mirror: three machines with their real senders, and a remote that fails in every way. Machines crash
//! and are cut off, and key ranges split. Everything runs on one thread in simulated time, and follows from the seed.
//!
//! `ONGGI_TEST_SEED` repeats a run, and `ONGGI_TEST_SEEDS` sets the number of runs.

mod machines;
#[path = "../../../src/simulation/seeded_random.rs"]
mod seeded_random;

use onggi_cluster::MetadataClient;
use onggi_cluster::remote::memory::{Faults, MemoryRemote, add_remote};
use onggi_cluster::testing::own_process::{each_in_own_process, in_own_process};
use onggi_cluster::testing::simulate_in_this_process;
use onggi_metadata::bucket_range::{Edge, Goal};
use onggi_metadata::id::VersionId;
use onggi_metadata::object::Pairs;
use onggi_metadata::replication::OutboxCounts;
use onggi_metadata::replication::mirror::MirrorRecord;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use crate::region_test::*;
use crate::sender::offsite::object::stamp_of;
use machines::Machines;

const SEEDS: u64 = 8;
const KEYS: usize = 6;
const STEPS: u32 = 150;

/// Late requests outlast their signatures and the wait for a lease.
const UNRELIABLE: Faults = Faults {
    drop_before: 0.05,
    drop_after: 0.1,
    late: 0.25,
    repeat: 0.0,
    throttle: 0.05,
    cut_body: 0.0,
    delay_max: Duration::from_millis(200),
    late_max: Duration::from_secs(6),
    part_interval: Duration::ZERO,
    is_down: false,
    is_full: false,
    ignores_conditions: false,
    ignores_expiry: false,
    refuses_expiry: false,
};

/// The latest version of a key with its tags, or `None` if the key is deleted.
type State = Option<(VersionId, Pairs)>;

#[derive(Clone, Copy, Debug)]
struct Scenario {
    is_versioned_here: bool,
    is_versioned_there: bool,
    deletes: bool,
    has_large_objects: bool,
    faults: Faults,
}

impl Scenario {
    fn from_seed(seed: u64) -> Self {
        let bit = |number: u32| seed & (1 << number) != 0;
        let faults = Faults { ignores_conditions: bit(0), repeat: if bit(1) { 0.3 } else { 0.0 }, ..UNRELIABLE };
        Self {
            is_versioned_here: bit(2),
            is_versioned_there: !seed.is_multiple_of(3),
            deletes: seed % 5 != 1,
            has_large_objects: seed % 7 == 5,
            faults,
        }
    }
}

struct Simulation {
    scenario: Scenario,
    machines: Machines,
    remote: MemoryRemote,
    random: StdRng,
    /// The states that each key has had in the bucket, in their order.
    history: BTreeMap<String, Vec<State>>,
}

fn space() -> BucketSpace {
    BucketSpace::new(owner(), BUCKET)
}

fn key_name(number: usize) -> String {
    format!("k{number}")
}

async fn commit(metadata: &MetadataClient, change: OwnerChange) -> Outcome {
    metadata.commit(Change::Owner { owner: owner(), change }).await.expect("commits")
}

impl Simulation {
    async fn start(seed: u64, scenario: Scenario) -> Self {
        let remote = MemoryRemote::new(seed);
        remote.set_versioned(scenario.is_versioned_there);
        let machines = Machines::start(seed, remote.clone()).await;
        let metadata = machines.healthy().metadata();
        let created = metadata.create_bucket(UserId::ROOT, "b".to_owned(), String::new()).await.expect("creates");
        assert_eq!(created, Outcome::BucketCreated { bucket: BUCKET });
        if scenario.is_versioned_here {
            let setting = BucketSetting::Versioning(Versioning::Enabled);
            commit(&metadata, OwnerChange::SetBucketSetting { bucket: BUCKET, setting }).await;
        }
        let id = add_remote(&metadata, "far", &remote).await;
        let mirror = MirrorRecord { user: UserId::ROOT, bucket: BUCKET, name: "b".to_owned(), replaces_before_ms: 0 };
        let assign = SystemChange::AssignMirror { remote: id, mirror: Some(mirror) };
        assert_eq!(metadata.commit(Change::System(assign)).await.expect("commits"), Outcome::Done);
        let destination = Destination::from_remote("far");
        let rules = vec![ReplicationRule { delete_markers: Some(scenario.deletes), ..rule_for_all(destination) }];
        let set = SetReplication { bucket: BUCKET, role: String::new(), rules };
        assert_eq!(commit(&metadata, OwnerChange::SetReplication(set)).await, Outcome::Done);
        remote.set_faults(scenario.faults);
        let history = (0..KEYS).map(|number| (key_name(number), vec![None])).collect();
        Self { scenario, machines, remote, random: StdRng::seed_from_u64(seed), history }
    }

    async fn run(&mut self) {
        for step in 0..STEPS {
            if step == STEPS / 2 {
                self.machines.repair().await;
                let metadata = self.machines.healthy().metadata();
                let begun = metadata.begin_move(space(), Edge::Upper, Goal::Boundary(key_name(KEYS / 2))).await;
                metadata.run_move(space(), &begun.expect("commits").expect("begins")).await.expect("moves");
            }
            self.inject_fault().await;
            self.change_key().await;
            sleep(Duration::from_millis(self.random.random_range(0..1_500))).await;
        }
        self.machines.repair().await;
        let Faults { ignores_conditions, .. } = self.scenario.faults;
        self.remote.set_faults(Faults { ignores_conditions, ..Faults::default() });
        self.remote.settle().await;
        let deadline = Instant::now() + 3 * PATIENCE;
        while self.counts().await.rows > 0 || !self.remote.open_uploads().is_empty() {
            assert!(Instant::now() < deadline, "{:?} {:?}", self.counts().await, self.remote.open_uploads());
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn inject_fault(&mut self) {
        let faults = self.scenario.faults;
        match self.random.random_range(0..50) {
            0 => self.machines.crash_leader().await,
            1 => self.machines.cut_off_leader().await,
            2..6 => self.machines.repair().await,
            6 => self.remote.set_faults(Faults { is_down: true, ..faults }),
            7 => self.remote.set_faults(Faults { is_full: true, ..faults }),
            8..20 => self.remote.set_faults(faults),
            _ => {}
        }
    }

    async fn change_key(&mut self) {
        let cluster = self.machines.healthy();
        let key = key_name(self.random.random_range(0..KEYS));
        let delete = |version| {
            let deletes = vec![DeleteObject { key: key.clone(), version, condition: WriteCondition::None, random: 7 }];
            OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: false }
        };
        let latest = self.history[&key].last().cloned().flatten();
        let change = match (self.random.random_range(0..10), latest) {
            (0 | 1, _) => delete(VersionSelector::Latest),
            (2, Some((version, _))) if self.scenario.is_versioned_here => delete(VersionSelector::Id(version)),
            (3, Some(_)) => {
                let tags = vec![("n".to_owned(), self.random.random::<u64>().to_string())];
                OwnerChange::SetObjectTags { bucket: BUCKET, key: key.clone(), version: VersionSelector::Latest, tags }
            }
            _ => {
                let is_large =
                    self.scenario.has_large_objects && self.machines.is_whole() && self.random.random_bool(0.1);
                let (content, etag) = store(&cluster.data(), if is_large { 17 << 20 } else { 50 }).await;
                OwnerChange::put_object(PutObject { content, etag, ..put_object(BUCKET, &key) })
            }
        };
        commit(&cluster.metadata(), change).await;
        let state = self.state_here(&key).await;
        self.history.entry(key).or_default().push(state);
    }

    async fn state_here(&self, key: &str) -> State {
        let list = ListVersions { prefix: key.to_owned(), limit: 1, ..ListVersions::default() };
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord, list: &ListVersions| {
            object::query::list_versions(view, owner, range.id, list)
        };
        let metadata = self.machines.healthy().metadata();
        let page = metadata.list_ranges(space().into(), list, read).await.expect("reads").expect("exists");
        let latest = page.versions.into_iter().next()?.record;
        let VersionKind::Object(object) = latest.kind else { return None };
        Some((latest.version, object.tags))
    }

    async fn counts(&self) -> OutboxCounts {
        let read = |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            replication::query::outbox_counts(view, BucketSpace::new(owner, range.id))
        };
        let metadata = self.machines.healthy().metadata();
        let all = metadata.read_ranges(space(), read).await.expect("reads").expect("exists");
        let mut sum = OutboxCounts::default();
        all.ranges.into_iter().flat_map(|range| range.found).for_each(|(_, counts)| sum.include(counts));
        sum
    }

    /// Returns the number of changes that the remote has made, or the first broken promise.
    async fn check(&self) -> Result<usize, String> {
        let mut changes = 0;
        for (key, here) in &self.history {
            let stamped = |(headers, tags): (ObjectHeaders, Pairs)| (stamp_of(&headers).expect("has a stamp"), tags);
            let mut there: Vec<State> = self.remote.history(key).into_iter().map(|state| state.map(stamped)).collect();
            changes += there.len();
            let fault = |what: &str, there: &[State]| Err(format!("{what}: {key}\nhere {here:?}\nthere {there:?}"));
            // Only a request that the network repeats may be applied twice, and only if no condition stops it.
            let Faults { repeat, ignores_conditions, .. } = self.scenario.faults;
            let may_repeat = |state: &State| repeat > 0.0 && (ignores_conditions || state.is_none());
            let has_duplicate = there.windows(2).any(|pair| pair[0] == pair[1] && !may_repeat(&pair[0]));
            there.dedup();
            let mut later = here.iter();
            if !there.iter().all(|state| later.any(|known| known == state)) {
                return fault("an older write has landed after a newer one", &there);
            }
            if has_duplicate {
                return fault("a retry has added a version", &there);
            }
            let latest = here.last().cloned().flatten();
            if (latest.is_some() || self.scenario.deletes) && there.last().cloned().flatten() != latest {
                return fault("the remote lacks the latest state", &there);
            }
        }
        match self.counts().await.dead_letters {
            0 => Ok(changes),
            count => Err(format!("{count} keys were given up")),
        }
    }
}

fn run(seed: u64, scenario: Scenario) -> Result<usize, String> {
    simulate_in_this_process(seed, async move || {
        let mut simulation = Simulation::start(seed, scenario).await;
        simulation.run().await;
        let result = simulation.check().await;
        simulation.machines.stop().await;
        result
    })
}

#[test]
fn whatever_fails_a_mirror_keeps_the_order_of_writes() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("is a number"));
    let all = 1..=number("ONGGI_TEST_SEEDS").unwrap_or(SEEDS);
    each_in_own_process(number("ONGGI_TEST_SEED").map_or(all, |seed| seed..=seed), |seed| {
        let scenario = Scenario::from_seed(seed);
        println!("seed {seed}: {scenario:?}");
        let changes = run(seed, scenario).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        println!("the remote has made {changes} changes");
        assert!(changes >= KEYS, "seed {seed}: the run has tested nothing");
    });
}

/// Without signatures that expire, the sender can only repair what late requests have done.
#[test]
fn the_simulation_notices_requests_that_land_late() {
    in_own_process(|| {
        let late_max = Duration::from_secs(30);
        let faults = Faults { ignores_conditions: true, ignores_expiry: true, late_max, ..UNRELIABLE };
        let fault = run(2, Scenario { faults, ..Scenario::from_seed(2) }).expect_err("passes");
        let effects = ["an older write has landed", "a retry has added a version"];
        assert!(effects.iter().any(|effect| fault.starts_with(effect)), "{fault}");
    });
}
