//! Crashes a node right before and right after every step that changes its drive, while a client uploads, moves,
//! deletes and restores. After each crash, the drive must be byte for byte as before the request or as after it, and as
//! after it if the request was acknowledged. A client that got no response must reach the same result as without the
//! crash, with nothing left over.
//!
//! One run covers all crashes. Before each step, it records the state that a crash would leave at that moment
//! (`recorder`), and a node is started on each of these states. Every step is therefore tested once, and what the node
//! finds can be compared with what was there.

mod node;
mod person;
mod recorder;

use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, available_parallelism};

use onggi_models::replica::{self, Replica};
use onggi_storage_engine::env::simulated_disk::{Fuse, SimulatedDisk};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_tasks::simulation;

use crate::crash_test::node::{Account, FinalState, Node};
use crate::crash_test::person::{ClientState, Person, Step};
use crate::crash_test::recorder::{CrashState, Recorder, Records};

const DRIVE_BYTES: u64 = 1 << 40;
/// A file size that exceeds the inline limit, a chunk, and each piece that is sent.
const FILM: usize = 100_000;

const UPLOADS: &[Step] = &[
    Step::Open,
    Step::Store { path: "/work/notes.txt", bytes: 40 },
    Step::Begin { path: "/work/film.bin", bytes: FILM },
    Step::Send { to: 20_000 },
    Step::Send { to: 90_000 },
    Step::Send { to: FILM },
    Step::Store { path: "/work/notes.txt", bytes: 100 },
];
const FOLDERS: &[Step] = &[
    Step::Open,
    Step::Store { path: "/work/notes.txt", bytes: 40 },
    Step::Store { path: "/work/films/film.bin", bytes: FILM },
    Step::Move { from: "/work", to: "/archive/work" },
    Step::Move { from: "/archive/work", to: "/archive/old" },
    Step::Delete("/archive/old"),
    Step::Undelete("/archive/old"),
    Step::Copy { from: "/archive/old", to: "/copy" },
    Step::Delete("/copy"),
    Step::Purge,
];

#[test]
fn an_upload_survives_a_crash_at_every_step() {
    crash_at_every_step_of(UPLOADS);
}

#[test]
fn folders_survive_a_crash_at_every_step() {
    crash_at_every_step_of(FOLDERS);
}

/// A run without failures, and the states that all possible crashes would have left.
struct Run {
    account: Account,
    left: Vec<CrashState>,
    /// All states of the user's records, in order.
    states: Vec<Records>,
    /// The tree after each request.
    trees: Vec<Replica>,
    ending: FinalState,
}

fn crash_at_every_step_of(script: &[Step]) {
    let run = simulate(0, async || run(script).await);
    println!("{} crashes that leave different states", run.left.len());
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(left) = run.left.get(next.fetch_add(1, Ordering::Relaxed)) {
            let ended = catch_unwind(AssertUnwindSafe(|| simulate(1, async || resume(&run, left, script).await)));
            ended.unwrap_or_else(|panic| {
                println!("{}, at {:?}", left.end, script.get(left.answered));
                resume_unwind(panic)
            });
        }
    };
    thread::scope(|scope| {
        for _ in 0..available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(work);
        }
    });
}

fn simulate<T: Send>(seed: u64, work: impl AsyncFnOnce() -> T + Send) -> T {
    simulation::run(seed, || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(work())
    })
}

async fn run(script: &[Step]) -> Run {
    let disk = SimulatedDisk::new(DRIVE_BYTES, Fuse::never());
    let database = MemoryDatabase::default();
    let node = Node::start(&disk, &database).await;
    let account = node.sign_up().await;
    let recorder = Recorder::begin(disk, database, node.records_of(&account));
    let mut person = Person::new(&node, &account, ClientState::default());
    let mut trees = Vec::new();
    for (number, step) in script.iter().enumerate() {
        person.run_step(*step).await;
        recorder.answered(&person.notes);
        trees.push(person.tree().await);
        // A real database may flush at any time. After a flush, earlier changes no longer depend on the log.
        if number.is_multiple_of(2) {
            node.flush().await;
        }
    }
    let (left, states) = recorder.end();
    let ending = node.final_state(&account, &person).await;
    node.stop().await;
    Run { account, left, states, trees, ending }
}

/// Starts a node on the state that a crash left, and continues as a client that got no response.
async fn resume(run: &Run, left: &CrashState, script: &[Step]) {
    let node = Node::start(&left.disk, &left.database).await;
    let found = node.records_of(&run.account)();
    let state = run.states.iter().position(|state| *state == found);
    assert!(
        state.is_some_and(|state| left.may_be.contains(&state)),
        "records in state {state:?}, not {:?}",
        left.may_be
    );
    let mut person = Person::new(&node, &run.account, left.notes.clone());
    // The first request creates the drive.
    if let Some(before) = left.answered.checked_sub(1) {
        let tree = person.tree().await;
        let is_whole = run.trees[before..].iter().take(2).any(|whole| *whole == tree);
        assert!(is_whole, "the tree is neither as before the request nor as after it: {tree:#?}");
    }
    for step in &script[left.answered..] {
        person.run_step(*step).await;
    }
    assert_eq!(node.final_state(&run.account, &person).await, run.ending);
    node.stop().await;
}
