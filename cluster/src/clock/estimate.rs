//! Estimates the current time from this machine's wall clock, its monotonic running time, and the clocks of the other
//! machines. The code is pure. Times are kept as *bases*, a time minus the running time, so they advance without the
//! wall clock.
//!
//! Invariant: the earliest time jumps ahead only with a majority of the machines, after a wait, on the operator's
//! confirmation, or by at most half an hour at the start of the only machine.

use std::collections::BTreeSet;

use crate::id::HostId;

const DAY_MS: i64 = 86_400_000;
/// A difference this small is noise of the measurement.
pub(super) const NOISE_MS: i64 = 1_000;
/// The largest difference at which two clocks still agree.
const AGREE_MS: i64 = 10_000;
/// A machine whose clock is off by more than this serves no clients. Their signatures would be refused too.
pub const FAR_OFF_MS: u64 = 15 * 60_000;
/// The longest gap that is accepted as downtime: the age of a checkpoint plus a reboot. Longer downtime cannot be
/// distinguished from a clock that jumped.
const RESTART_MS: i64 = 30 * 60_000;
/// A machine that has had no answer from another for this long falls back to its own clock.
const ALONE_AFTER_MS: i64 = 30_000;
/// 2025-01-01, before the first release. A clock that shows less was reset, whatever other clocks show.
const PLAUSIBLE_FROM_MS: i64 = 1_735_689_600_000;

/// The true time is between these two. They are equal unless a clock is in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRange {
    /// The lower bound, which decides what is deleted or unlocked.
    pub earliest_ms: u64,
    /// The upper bound. It dates what is written, so that it is not deleted early, and decides which grants have
    /// expired.
    pub latest_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockStatus {
    /// The time is known, and this machine's clock is `ahead_ms` ahead of it.
    Known { ahead_ms: i64 },
    /// This machine's clock jumped, and no other machine can confirm the new time. The jump is accepted after
    /// `wait_ms`.
    Jumped { ahead_ms: i64, wait_ms: u64 },
    /// The machines that answer disagree, and have no majority. This machine's clock is `ahead_ms` ahead of the
    /// farthest one.
    Disputed { ahead_ms: i64 },
}

impl ClockStatus {
    pub fn is_far_off(self) -> bool {
        matches!(self, Self::Known { ahead_ms } if ahead_ms.unsigned_abs() > FAR_OFF_MS)
    }
}

/// This machine's monotonic and wall clocks, read together.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockSample {
    pub running_ms: i64,
    pub wall_ms: i64,
}

impl ClockSample {
    pub fn base(self) -> i64 {
        self.wall_ms - self.running_ms
    }
}

/// The times that another machine reported, converted to bases of this machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClockReading {
    pub host: HostId,
    pub wall: i64,
    pub agreed: Option<i64>,
}

/// A jump of this machine's clock that is not accepted yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Jump {
    pub by_ms: i64,
    pub waited_ms: i64,
}

impl Jump {
    fn wait_ms(self) -> i64 {
        let whole_ms = if self.by_ms.unsigned_abs() > FAR_OFF_MS { DAY_MS } else { self.by_ms.abs() };
        (whole_ms - self.waited_ms).max(0)
    }

    /// Returns whether a clock that is `ahead_ms` ahead still shows this jump, and has not reverted it.
    fn is_still_present(self, ahead_ms: i64) -> bool {
        self.by_ms.signum() == ahead_ms.signum() && ahead_ms.abs() >= self.by_ms.abs() - NOISE_MS
    }
}

/// The part of the estimate that is saved across a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub time_ms: i64,
    pub jump: Option<Jump>,
}

#[derive(Debug)]
pub(super) struct Estimate {
    base: i64,
    source: Source,
    /// The last base that a majority agreed on since the start. It decides between two clocks that disagree.
    agreed: Option<i64>,
    /// The time of the checkpoint that the base comes from. The machine may have been switched off since.
    resumed_ms: Option<i64>,
    /// The time that was accepted as downtime. It may have been a wrong clock, so the clock may go back by this much
    /// without a wait.
    downtime_ms: i64,
    /// Running time of the last update.
    updated_ms: i64,
    far_off_hosts: BTreeSet<HostId>,
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Own {
        jump: Option<Jump>,
    },
    /// The base comes from the other machines. The true time is up to `doubt_ms` after it.
    Machines {
        last_contact_ms: i64,
        doubt_ms: i64,
    },
}

impl Estimate {
    /// Creates an estimate from the wall clock at running time 0.
    pub fn new(wall_ms: i64) -> Self {
        let source = Source::Own { jump: None };
        Self {
            base: wall_ms,
            source,
            agreed: None,
            resumed_ms: None,
            downtime_ms: 0,
            updated_ms: 0,
            far_off_hosts: BTreeSet::new(),
        }
    }

    /// Continues from the newest checkpoint of the host's disks.
    pub fn resume(&mut self, checkpoint: Checkpoint, now: ClockSample) {
        let is_newest = self.resumed_ms.is_none_or(|resumed_ms| resumed_ms < checkpoint.time_ms);
        if is_newest && self.agreed.is_none() && matches!(self.source, Source::Own { .. }) {
            (self.base, self.resumed_ms) = (checkpoint.time_ms - now.running_ms, Some(checkpoint.time_ms));
            self.source = Source::Own { jump: checkpoint.jump };
        }
    }

    pub fn checkpoint(&self, now: ClockSample) -> Checkpoint {
        let jump = match self.source {
            Source::Own { jump } => jump,
            Source::Machines { .. } => None,
        };
        Checkpoint { time_ms: self.base + now.running_ms, jump }
    }

    pub fn range(&self, now: ClockSample) -> TimeRange {
        let (earliest, latest) = match self.source {
            Source::Machines { doubt_ms: doubt_ms @ 1.., .. } => (self.base, self.base + doubt_ms),
            _ if (now.base() - self.base).abs() <= NOISE_MS => (now.base(), now.base()),
            Source::Machines { .. } => (self.base, self.base),
            Source::Own { .. } => (self.base.min(now.base()), self.base.max(now.base())),
        };
        let time = |base: i64| u64::try_from(base + now.running_ms).unwrap_or(0);
        TimeRange { earliest_ms: time(earliest), latest_ms: time(latest) }
    }

    pub fn status(&self, now: ClockSample) -> ClockStatus {
        let ahead_ms = now.base() - self.base;
        match self.source {
            Source::Machines { doubt_ms: 0, .. } => ClockStatus::Known { ahead_ms },
            Source::Machines { .. } if now.wall_ms < PLAUSIBLE_FROM_MS => ClockStatus::Known { ahead_ms },
            Source::Machines { doubt_ms, .. } => {
                ClockStatus::Disputed { ahead_ms: if 2 * ahead_ms > doubt_ms { ahead_ms } else { ahead_ms - doubt_ms } }
            }
            Source::Own { .. } if ahead_ms.abs() <= NOISE_MS => ClockStatus::Known { ahead_ms: 0 },
            Source::Own { jump } => {
                // A further jump has a wait of its own.
                let jump = jump.filter(|jump| jump.is_still_present(ahead_ms)).unwrap_or_default();
                let further = Jump { by_ms: ahead_ms - jump.by_ms, waited_ms: 0 };
                ClockStatus::Jumped { ahead_ms, wait_ms: (jump.wait_ms() + further.wait_ms()).unsigned_abs() }
            }
        }
    }

    pub fn agreed_ms(&self, now: ClockSample) -> Option<i64> {
        self.agreed.map(|agreed| agreed + now.running_ms)
    }

    /// Whether the clock of another machine was far off at its last answer.
    pub fn is_far_off(&self, host: HostId) -> bool {
        self.far_off_hosts.contains(&host)
    }

    pub fn confirm(&mut self, now: ClockSample) {
        (self.base, self.agreed, self.resumed_ms) = (now.base(), Some(now.base()), None);
        self.source = Source::Own { jump: None };
    }

    /// Updates the estimate with the readings of the other machines. `machines` is the number of all machines,
    /// including this one.
    pub fn update(&mut self, now: ClockSample, machines: usize, others: &[PeerClockReading]) {
        let elapsed_ms = (now.running_ms - self.updated_ms).max(0);
        self.updated_ms = now.running_ms;
        if !others.is_empty() && self.follow_machines(now, machines, others) {
            return;
        }
        match self.source {
            Source::Machines { last_contact_ms, .. }
                if machines > 1 && now.running_ms - last_contact_ms < ALONE_AFTER_MS => {}
            Source::Machines { .. } => self.follow_own(now, machines, None, 0),
            Source::Own { jump } => self.follow_own(now, machines, jump, elapsed_ms),
        }
    }

    /// Derives the time from the clocks of all machines that answered. Returns `false` if no machine has a plausible
    /// time.
    fn follow_machines(&mut self, now: ClockSample, machines: usize, others: &[PeerClockReading]) -> bool {
        let is_plausible = |base: &i64| base + now.running_ms >= PLAUSIBLE_FROM_MS;
        let mut walls: Vec<i64> =
            others.iter().map(|other| other.wall).chain([now.base()]).filter(is_plausible).collect();
        walls.sort_unstable();
        let agreed: Vec<i64> =
            others.iter().filter_map(|other| other.agreed).chain(self.agreed).filter(is_plausible).collect();
        let majority = machines / 2 + 1;
        // A majority says that the time is at least `from`, and a majority that it is at most `to`. Clocks that are
        // wrong in different ways are no majority.
        let has_majority = walls.windows(majority).any(|near| near[majority - 1].abs_diff(near[0]) <= FAR_OFF_MS);
        let bounds = has_majority.then(|| (walls[walls.len() - majority], walls[majority - 1]));
        let (earliest, latest, is_agreed) = match (bounds, min_and_max(&agreed), min_and_max(&walls)) {
            (Some((from, to)), ..) if to - from <= AGREE_MS => {
                let base = self.agreed.unwrap_or(from).max(from).min(to);
                (base, base, true)
            }
            (Some((from, to)), Some((first, last)), _) => (first.clamp(from, to), last.clamp(from, to), true),
            (None, Some((first, last)), _) => (first, last, true),
            // A single clock does not decide. It only says how late it may be.
            (None, None, Some((wall, _))) if walls.len() == 1 => {
                (Some(self.base).filter(is_plausible).map_or(wall, |known| known.min(wall)), wall, false)
            }
            (Some((from, to)), None, _) | (None, None, Some((from, to))) => (from, to, false),
            (None, None, None) => return false,
        };
        let doubt_ms = if latest - earliest > AGREE_MS { latest - earliest } else { 0 };
        self.base = earliest;
        if is_agreed && doubt_ms == 0 {
            // Without a majority, taking the least of all answers again and again would add up their errors.
            self.base = self.agreed.filter(|own| (earliest..=latest).contains(own)).unwrap_or(earliest);
            self.agreed = Some(self.base);
        }
        (self.source, self.resumed_ms) = (Source::Machines { last_contact_ms: now.running_ms, doubt_ms }, None);
        let is_far_off = |other: &&PeerClockReading| {
            (doubt_ms == 0 || !is_plausible(&other.wall)) && other.wall.abs_diff(earliest) > FAR_OFF_MS
        };
        self.far_off_hosts = others.iter().filter(is_far_off).map(|other| other.host).collect();
        true
    }

    fn follow_own(&mut self, now: ClockSample, machines: usize, jump: Option<Jump>, elapsed_ms: i64) {
        let ahead_ms = now.base() - self.base;
        let jump = jump.filter(|jump| jump.is_still_present(ahead_ms));
        let is_downtime =
            machines == 1 && self.resumed_ms.is_some() && jump.is_none() && (0..=RESTART_MS).contains(&ahead_ms);
        let is_reverted = (-self.downtime_ms..0).contains(&ahead_ms);
        if is_downtime || is_reverted {
            self.downtime_ms += ahead_ms;
        }
        if ahead_ms.abs() <= NOISE_MS || is_downtime || is_reverted {
            (self.base, self.resumed_ms, self.source) = (now.base(), None, Source::Own { jump: None });
            if machines == 1 {
                self.agreed = Some(self.base);
            }
            return;
        }
        let jump = jump.map_or(Jump { by_ms: ahead_ms, waited_ms: 0 }, |jump| Jump {
            waited_ms: jump.waited_ms + elapsed_ms,
            ..jump
        });
        // A store that first started with a reset clock has no better time than the new one.
        let was_reset = self.base + now.running_ms < PLAUSIBLE_FROM_MS;
        let is_due = jump.wait_ms() == 0 && (now.wall_ms >= PLAUSIBLE_FROM_MS || was_reset);
        if is_due {
            self.base += jump.by_ms;
            self.agreed = (machines == 1).then_some(self.base);
        }
        self.source = Source::Own { jump: (!is_due).then_some(jump) };
    }
}

fn min_and_max(bases: &[i64]) -> Option<(i64, i64)> {
    Some((*bases.iter().min()?, *bases.iter().max()?))
}

#[cfg(test)]
mod estimate_test;
