//! Records the state that a crash would leave, before each step that changes the drive and before each response.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};

use onggi_storage_engine::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use onggi_storage_engine::rocks::MemoryDatabase;
use onggi_tasks::simulation;

use crate::crash_test::person::ClientState;

/// Values by key.
pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// The state that one crash leaves for the next process.
pub struct CrashState {
    pub disk: SimulatedDisk,
    pub database: MemoryDatabase,
    /// For diagnosis: the kind of crash, and the step that it prevented.
    pub end: String,
    /// The number of requests answered before the crash.
    pub answered: usize,
    /// The client's state at that time.
    pub notes: ClientState,
    /// The range of states that are valid after recovery, from the last acknowledged state to the state that the next
    /// log entry produces.
    pub may_be: RangeInclusive<usize>,
}

pub struct Recorder {
    disk: SimulatedDisk,
    database: MemoryDatabase,
    records: Box<dyn Fn() -> Records + Send + Sync>,
    recorded: Mutex<Recorded>,
}

#[derive(Default)]
struct Recorded {
    is_over: bool,
    left: Vec<CrashState>,
    /// Fingerprints that deduplicate crashes, because many of them leave the same state.
    fingerprints: BTreeSet<(usize, u64, u64)>,
    states: Vec<Records>,
    answered: usize,
    acknowledged: usize,
    notes: ClientState,
}

impl Recorder {
    /// Begins the recording. `records` reads the user's current records.
    pub fn begin(
        disk: SimulatedDisk,
        database: MemoryDatabase,
        records: impl Fn() -> Records + Send + Sync + 'static,
    ) -> Arc<Self> {
        let witnesses = [disk.listener.clone(), database.listener.clone()];
        let recorded = Mutex::default();
        let recorder = Arc::new(Self { disk, database, records: Box::new(records), recorded });
        for witness in witnesses {
            let recorder = Arc::downgrade(&recorder);
            witness.set_callback(move |step| {
                if let Some(recorder) = recorder.upgrade() {
                    recorder.take(step);
                }
            });
        }
        recorder
    }

    /// Records that the last request was answered, after one more crash just before the answer.
    pub fn answered(&self, notes: &ClientState) {
        self.take("answer");
        let mut recorded = self.recorded();
        recorded.answered += 1;
        recorded.acknowledged = recorded.states.len() - 1;
        recorded.notes = notes.clone();
    }

    /// Records a final crash, and returns all crash states together with all states of the records, in order.
    pub fn end(&self) -> (Vec<CrashState>, Vec<Records>) {
        self.take("end");
        let mut recorded = self.recorded();
        recorded.is_over = true;
        (std::mem::take(&mut recorded.left), std::mem::take(&mut recorded.states))
    }

    fn take(&self, step: &'static str) {
        let state = (self.records)();
        let mut recorded = self.recorded();
        if recorded.is_over {
            return;
        }
        if recorded.states.last() != Some(&state) {
            recorded.states.push(state);
        }
        for crash in Crash::ALL {
            recorded.add(
                step,
                &format!("{crash:?}"),
                self.disk_after(crash),
                self.database.after_crash(crash, &mut roll),
            );
        }
        recorded.add(step, "LoseAll after a flush", self.disk_after(Crash::LoseAll), self.database.after_flush());
    }

    fn disk_after(&self, crash: Crash) -> SimulatedDisk {
        self.disk.after_crash(crash, &mut roll, Fuse::never())
    }

    fn recorded(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().unwrap()
    }
}

impl Recorded {
    fn add(&mut self, step: &str, crash: &str, disk: SimulatedDisk, database: MemoryDatabase) {
        if self.fingerprints.insert((self.answered, disk.fingerprint(), database.fingerprint())) {
            self.left.push(CrashState {
                disk,
                database,
                end: format!("{crash} before it could {step}"),
                answered: self.answered,
                notes: self.notes.clone(),
                may_be: self.acknowledged..=self.states.len(),
            });
        }
    }
}

fn roll() -> u64 {
    simulation::next_random().unwrap()
}
