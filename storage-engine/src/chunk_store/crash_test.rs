//! Crash tests: random histories on a simulated disk that fails at any operation. After each crash, every state in
//! which the disk may come back is checked.
//! Every acknowledged chunk that was not freed reads back exactly, no read ever returns other bytes, and the extent
//! records and the lists of volumes stay exact.

use std::sync::atomic::{AtomicU64, Ordering};

use onggi_types::error::{ErrorKind, Result};
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, TestRunner};

use super::ChunkStoreOptions;
use super::test_bed::{Promise, TestBed, options};
use crate::env::simulated_disk::Crash;

const HISTORIES: u32 = 400;
const CRASH_STATES_MIN: u64 = 1_000;

#[derive(Clone, Debug)]
enum Step {
    Append {
        sizes: Vec<u32>,
    },
    Sync,
    Free {
        at: usize,
    },
    CollectGarbage {
        steps: usize,
    },
    Scrub,
    FlushIndex,
    Reopen,
    ReopenAfterEarlierRelease,
    BuildVolumeIndex {
        steps: usize,
    },
    Verify,
    /// The process dies after this many more disk operations.
    Fuse {
        operations: i64,
    },
    FailSync,
    /// Leaves this many free bytes on the disk.
    Squeeze {
        available: u64,
    },
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let size = prop_oneof![1_u32..2_000, Just(65_536), 60_000_u32..140_000];
    prop_oneof![
        6 => proptest::collection::vec(size, 1..4).prop_map(|sizes| Step::Append { sizes }),
        5 => Just(Step::Sync),
        3 => any::<usize>().prop_map(|at| Step::Free { at }),
        2 => (1_usize..6).prop_map(|steps| Step::CollectGarbage { steps }),
        1 => Just(Step::Scrub),
        1 => Just(Step::FlushIndex),
        1 => Just(Step::Reopen),
        1 => Just(Step::ReopenAfterEarlierRelease),
        2 => (1_usize..8).prop_map(|steps| Step::BuildVolumeIndex { steps }),
        1 => Just(Step::Verify),
        2 => (1_i64..40).prop_map(|operations| Step::Fuse { operations }),
        1 => Just(Step::FailSync),
        1 => prop_oneof![1_u64..200_000, Just(1 << 40)].prop_map(|available| Step::Squeeze { available }),
        2 => Just(Step::Crash),
    ]
}

#[test]
fn nothing_acknowledged_is_lost_in_any_crash() {
    let states = AtomicU64::new(0);
    let config = Config { cases: HISTORIES, failure_persistence: None, ..Config::default() };
    let histories = (any::<u64>(), proptest::collection::vec(step(), 5..50));
    TestRunner::new(config)
        .run(&histories, |(seed, steps)| {
            let mut bed =
                TestBed::with_options(seed, 1 << 40, ChunkStoreOptions { is_rotational: seed % 2 == 0, ..options() });
            if seed % 3 == 0 {
                bed.fs.refuse_holes();
            }
            for step in &steps {
                let failed = match run(&mut bed, step) {
                    // The disk has no space, and nothing was changed. The process continues.
                    Err(error) if error.kind == ErrorKind::Full => false,
                    result => result.is_err(),
                };
                if failed || bed.fs.fuse.has_blown() || matches!(step, Step::Crash) {
                    bed = crash(&mut bed, &states);
                }
            }
            crash(&mut bed, &states);
            Ok(())
        })
        .expect("every history holds");
    let states = states.into_inner();
    println!("{states} crash states");
    assert!(states >= CRASH_STATES_MIN, "only {states} crash states were looked at");
}

/// Runs one step. After an error, the process must be restarted. Deliberate failures are checked here.
fn run(bed: &mut TestBed, step: &Step) -> Result<()> {
    match step {
        Step::Append { sizes } => bed.append(sizes),
        Step::Sync => bed.sync(),
        Step::Free { at } => bed.free(*at),
        Step::CollectGarbage { steps } => bed.collect_garbage(*steps).map(drop),
        Step::Scrub => bed.scrub().map(|errors| assert!(errors == 0 || bed.sync_failed, "{errors} errors")),
        Step::FlushIndex => bed.store.index.flush(),
        Step::Reopen => bed.reopen(),
        Step::ReopenAfterEarlierRelease => bed.reopen_after_earlier_release(),
        Step::BuildVolumeIndex { steps } => {
            (0..*steps).try_for_each(|_| bed.store.index.build_volume_index(3).map(drop))
        }
        Step::Verify => {
            if !bed.fs.fuse.has_blown() {
                bed.verify();
            }
            Ok(())
        }
        Step::Fuse { operations } => {
            bed.fs.fuse.set(*operations);
            Ok(())
        }
        Step::FailSync => fail_sync(bed),
        Step::Squeeze { available } => {
            bed.fs.set_capacity(bed.fs.used_bytes() + available);
            Ok(())
        }
        Step::Crash => Ok(()),
    }
}

/// After a failed sync, nothing is acknowledged, not even by syncs that would succeed.
fn fail_sync(bed: &mut TestBed) -> Result<()> {
    bed.fs.set_capacity(1 << 40);
    bed.append(&[5_000])?;
    bed.fs.fail_syncs(1);
    bed.sync_failed = true;
    let error = bed.sync().expect_err("the sync of the chunk fails");
    assert_eq!(error.kind, ErrorKind::DiskFailed);
    assert!(bed.append(&[5_000]).is_err(), "an append after a failed sync");
    assert!(bed.free(0).is_err() && bed.reopen().is_err(), "a change after a failed sync");
    Err(error)
}

/// Checks every possible result of this crash, and continues with one of them.
fn crash(bed: &mut TestBed, states: &AtomicU64) -> TestBed {
    let mut outcomes: Vec<TestBed> = Crash::ALL
        .into_iter()
        .map(|crash| {
            states.fetch_add(1, Ordering::Relaxed);
            let mut outcome = bed.after_crash(crash);
            outcome.verify();
            // Recovery must make frames in the page cache durable before it indexes them, which a second crash shows.
            let mut again = outcome.after_crash(Crash::LoseAll);
            again.model = outcome.model.clone();
            again.verify();
            outcome.sweep();
            outcome.verify();
            outcome
        })
        .collect();
    let chosen = (bed.roll() % outcomes.len() as u64) as usize;
    let chosen = outcomes.swap_remove(chosen);
    assert!(chosen.model.values().all(|(_, promise)| *promise != Promise::Written));
    chosen
}
