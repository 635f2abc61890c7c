//! Checks that the clients of a cluster see the results of one correct store, under faults and while members change. It
//! runs a fleet and its load from the first request to the final check. The tests choose the faults and changes.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::block_in_place;

use crate::faults::{Fault, Kind};
use crate::fleet::Fleet;
use crate::load::Load;

const CLIENTS: u32 = 12;
/// The minimum number of operations. With fewer, a run proves little.
const OPERATIONS_MIN: usize = 300;
/// Time in which clients continue after the last fault has ended.
const LAST_LOAD: Duration = Duration::from_secs(3);

pub struct Proof {
    // Declared first, so that clients end before their nodes.
    pub load: Load,
    pub fleet: Fleet,
    pub random: StdRng,
    /// Start of the last round, and the number of operations before it.
    mark: (Instant, usize),
}

impl Proof {
    pub async fn begin(found: impl FnOnce() -> Fleet) -> Self {
        let mut random = seeded();
        let fleet = block_in_place(found);
        let load = Load::start(&fleet, CLIENTS, random.random()).await;
        Self { load, fleet, random, mark: (Instant::now(), 0) }
    }

    /// Injects the faults one after the other, and heals each before the next.
    pub async fn each_fault(&mut self, kinds: &[Kind]) {
        for (round, kind) in kinds.iter().copied().cycle().take(rounds(kinds.len())).enumerate() {
            let fault = Fault::any(kind, &mut self.random, &self.fleet);
            self.next_round().await;
            if !self.inject(fault) {
                onggi_not_tested::not_tested!("{fault:?}");
                continue;
            }
            self.pause(1500..6000).await;
            self.heal(&format!("round {round}: {fault:?}"));
        }
    }

    /// Begins a round: clients use new keys for a while before anything else happens.
    pub async fn next_round(&mut self) {
        self.load.next_round();
        self.pause(300..1200).await;
        self.load.assert_alive();
        self.mark = (Instant::now(), self.load.count());
    }

    /// Injects a fault. Returns `false` if this machine cannot simulate it.
    pub fn inject(&mut self, fault: Fault) -> bool {
        block_in_place(|| fault.inject(&mut self.fleet))
    }

    pub fn heal(&mut self, harm: &str) {
        let (begun, before) = self.mark;
        let harmed = begun.elapsed();
        let meanwhile = self.load.count() - before;
        block_in_place(|| self.fleet.heal());
        println!("{harm} for {harmed:.1?}, {meanwhile} operations meanwhile");
    }

    /// Runs `work` on the fleet while clients continue.
    pub fn under_load<T>(&mut self, what: &str, work: impl FnOnce(&mut Fleet) -> T) -> T {
        let begun = Instant::now();
        let before = self.load.count();
        let done = block_in_place(|| work(&mut self.fleet));
        self.load.assert_alive();
        println!("{what}: {:.1?}, {} operations meanwhile", begun.elapsed(), self.load.count() - before);
        done
    }

    pub async fn pause(&mut self, milliseconds: std::ops::Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.random.random_range(milliseconds))).await;
    }

    /// Heals the fleet, reads everything again through every node, and checks the history.
    pub async fn verify(mut self) {
        block_in_place(|| self.fleet.heal());
        self.load.next_round();
        tokio::time::sleep(LAST_LOAD).await;
        self.load.stop().await;
        block_in_place(|| self.fleet.wait_until_available());
        self.load.read_all().await;
        for bucket in &self.load.buckets {
            let begun = Instant::now();
            match block_in_place(|| bucket.recorder.check()) {
                Ok(checked) => println!("{}: {checked:?} in {:.1?}", bucket.name, begun.elapsed()),
                Err(violation) => panic!("{}: {violation}", bucket.name),
            }
        }
        self.load.assert_counters(&self.fleet).await;
        println!("{} operations checked, 0 violations", self.load.count());
        assert!(self.load.count() > OPERATIONS_MIN, "too few operations to prove anything: {}", self.load.count());
        block_in_place(|| self.fleet.members.iter_mut().for_each(|member| member.stop()));
        self.fleet.assert_no_alarms();
    }
}

/// Returns a random generator with the seed of `ONGGI_TEST_SEED`, or a random one, and prints the seed.
pub fn seeded() -> StdRng {
    let seed = std::env::var("ONGGI_TEST_SEED").ok().map_or_else(rand::random, |seed| seed.parse().unwrap());
    println!("ONGGI_TEST_SEED={seed}");
    StdRng::seed_from_u64(seed)
}

/// Returns whether a run ends before this round. On a slow machine, a few more rounds follow until the clients have done
/// enough to prove anything.
pub fn is_complete(round: usize, short: usize, has_done_enough: bool) -> bool {
    const EXTRA_ROUNDS_MAX: usize = 5;
    round >= rounds(short) + if has_done_enough { 0 } else { EXTRA_ROUNDS_MAX }
}

/// Returns `ONGGI_TEST_ROUNDS`, or `short`, the number for `make test`.
pub fn rounds(short: usize) -> usize {
    std::env::var("ONGGI_TEST_ROUNDS").ok().map_or(short, |rounds| rounds.parse().unwrap())
}
