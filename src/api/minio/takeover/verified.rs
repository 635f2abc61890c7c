//! Runs the verifications of transitioned versions, and keeps their results. Readers of one version share a verification,
//! and it continues when they give up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_minio_data::{BlockSums, ReadError, TierObject, Verification};
use parking_lot::{Condvar, Mutex};

const RUNNING_MAX: usize = 64;
/// The most results that are kept, and the most memory that they take unless a single one takes more.
const KEPT_MAX: usize = 4096;
const KEPT_BYTES_MAX: usize = 32 << 20;
/// A damaged version is not read again for this many times as long as its verification took.
const FAILURE_FACTOR: u32 = 10;

#[derive(Default)]
pub(super) struct VerifiedObjects {
    /// The one that was used last is at the back.
    runs: Mutex<VecDeque<(TierObject, Arc<Run>)>>,
}

#[derive(Default)]
struct Run {
    ending: Mutex<Option<Ending>>,
    ended: Condvar,
}

struct Ending {
    result: Result<BlockSums, ReadError>,
    /// When a failure is forgotten.
    expires_at: Option<Instant>,
}

impl Run {
    fn verify(&self, verification: Verification) {
        let started_at = Instant::now();
        let result = verification.run();
        let expires_at = match result {
            Ok(_) => None,
            Err(ReadError::NoAnswer(_)) => Some(started_at),
            Err(ReadError::Unreadable(_)) => Some(Instant::now() + started_at.elapsed() * FAILURE_FACTOR),
        };
        *self.ending.lock() = Some(Ending { result, expires_at });
        self.ended.notify_all();
    }

    fn is_running(&self) -> bool {
        self.ending.lock().is_none()
    }

    fn has_expired(&self) -> bool {
        self.ending.lock().as_ref().and_then(|ending| ending.expires_at).is_some_and(|at| at <= Instant::now())
    }

    fn memory_bytes(&self) -> usize {
        self.ending.lock().as_ref().and_then(|ending| ending.result.as_ref().ok()).map_or(0, BlockSums::memory_bytes)
    }
}

impl VerifiedObjects {
    /// Returns the checksums of an object's blocks, and whether `verification` had to run. This function blocks for up to
    /// `wait_max`.
    pub fn sums(
        &self,
        object: &TierObject,
        verification: Verification,
        wait_max: Duration,
    ) -> Result<(BlockSums, bool), ReadError> {
        let (run, is_new) = self.find_or_begin(object, verification)?;
        let mut ending = run.ending.lock();
        run.ended.wait_while_for(&mut ending, |ending| ending.is_none(), wait_max);
        match &*ending {
            Some(ending) => ending.result.clone().map(|sums| (sums, is_new)),
            None => Err(ReadError::NoAnswer(format!("an object on the tier {} is being verified", object.tier))),
        }
    }

    fn find_or_begin(&self, object: &TierObject, verification: Verification) -> Result<(Arc<Run>, bool), ReadError> {
        let mut runs = self.runs.lock();
        let known = runs.iter().rposition(|(known, _)| known == object).and_then(|index| runs.remove(index));
        if let Some((object, run)) = known.filter(|(_, run)| !run.has_expired()) {
            runs.push_back((object, run.clone()));
            return Ok((run, false));
        }
        if runs.iter().filter(|(_, run)| run.is_running()).count() >= RUNNING_MAX {
            return Err(ReadError::NoAnswer("too many objects on tiers are being verified".to_owned()));
        }
        let mut count = runs.len();
        let mut bytes: usize = runs.iter().map(|(_, run)| run.memory_bytes()).sum();
        runs.retain(|(_, run)| {
            let is_kept = run.is_running() || count == 1 || (count < KEPT_MAX && bytes <= KEPT_BYTES_MAX);
            if !is_kept {
                count -= 1;
                bytes = bytes.saturating_sub(run.memory_bytes());
            }
            is_kept
        });
        let run = Arc::new(Run::default());
        runs.push_back((object.clone(), run.clone()));
        let running = run.clone();
        // It ends with its stream, at the latest when the runtime stops.
        drop(onggi_tasks::spawn_blocking(move || running.verify(verification)));
        Ok((run, true))
    }
}
