//! Tests a machine whose clocks are set by hand. All times are given as offsets from the true time.

use super::*;

const BEGIN_MS: i64 = 1_790_000_000_000;
const MINUTE: i64 = 60_000;
const HOUR: i64 = 3_600_000;
const DAY: i64 = DAY_MS;

struct Machine {
    estimate: Estimate,
    machines: usize,
    /// The true time of the last start.
    started_ms: i64,
    running_ms: i64,
    wrong_ms: i64,
}

impl Machine {
    /// Returns one of `machines` machines, which has so far run with correct clocks on all of them.
    fn with_machines(machines: usize) -> Self {
        let mut machine =
            Self { estimate: Estimate::new(BEGIN_MS), machines, started_ms: BEGIN_MS, running_ms: 0, wrong_ms: 0 };
        machine.receive_readings(&vec![(0, None); machines - 1]);
        machine
    }

    fn now(&self) -> ClockSample {
        ClockSample { running_ms: self.running_ms, wall_ms: self.started_ms + self.running_ms + self.wrong_ms }
    }

    /// Feeds in a reading from each other machine: the error of its clock, and the error of the agreed time that it
    /// knows.
    fn receive_readings(&mut self, others: &[(i64, Option<i64>)]) -> (i64, i64) {
        let reading = |(host, (wall, agreed)): (u64, &(i64, Option<i64>))| PeerClockReading {
            host: HostId(host),
            wall: self.started_ms + wall,
            agreed: agreed.map(|agreed| self.started_ms + agreed),
        };
        let others: Vec<PeerClockReading> = (2..).zip(others).map(reading).collect();
        self.estimate.update(self.now(), self.machines, &others);
        self.errors()
    }

    fn run_for(&mut self, ms: i64) -> (i64, i64) {
        self.receive_readings(&[]);
        self.running_ms += ms;
        self.receive_readings(&[])
    }

    fn restart(&mut self, off_ms: i64, wrong_ms: i64) {
        let checkpoint = self.estimate.checkpoint(self.now());
        (self.started_ms, self.running_ms, self.wrong_ms) = (self.started_ms + self.running_ms + off_ms, 0, wrong_ms);
        self.estimate = Estimate::new(self.now().wall_ms);
        self.estimate.resume(checkpoint, self.now());
    }

    /// Returns the errors of the earliest and the latest estimated time.
    fn errors(&self) -> (i64, i64) {
        let range = self.estimate.range(self.now());
        let true_ms = self.started_ms + self.running_ms;
        (range.earliest_ms as i64 - true_ms, range.latest_ms as i64 - true_ms)
    }

    fn status(&self) -> ClockStatus {
        self.estimate.status(self.now())
    }
}

#[test]
fn one_wrong_clock_of_several_changes_nothing() {
    for (machines, wrong_ms) in (2..=5).flat_map(|machines| [(machines, 60 * DAY), (machines, -HOUR)]) {
        let mut others = vec![(0, None); machines - 1];
        let mut wrong = Machine::with_machines(machines);
        wrong.wrong_ms = wrong_ms;
        assert_eq!(wrong.errors(), (0, 0), "before it has asked again");
        assert_eq!(wrong.receive_readings(&others), (0, 0));
        assert_eq!(wrong.status(), ClockStatus::Known { ahead_ms: wrong_ms });
        assert!(wrong.status().is_far_off());

        let mut right = Machine::with_machines(machines);
        others[0].0 = wrong_ms;
        assert_eq!(right.receive_readings(&others), (0, 0));
        assert!(!right.status().is_far_off() && right.estimate.is_far_off(HostId(2)));
    }
}

#[test]
fn a_majority_is_followed_at_once_unless_its_clocks_were_reset() {
    let mut machine = Machine::with_machines(3);
    assert_eq!(machine.receive_readings(&[(60 * DAY, None), (60 * DAY, None)]), (60 * DAY, 60 * DAY));
    assert_eq!(machine.receive_readings(&[(0, None), (0, None)]), (0, 0));
    assert_eq!(machine.receive_readings(&[(-BEGIN_MS, None), (-BEGIN_MS, None)]), (0, 0));
}

#[test]
fn a_machine_that_starts_beside_one_other_uses_the_agreed_time_or_stays_uncertain() {
    for machines in [2, 3, 7] {
        let mut machine = Machine::with_machines(machines);
        machine.restart(HOUR, 10 * HOUR);
        assert_eq!(machine.receive_readings(&[]), (-HOUR, 10 * HOUR), "it has heard nobody");
        assert_eq!(machine.receive_readings(&[(0, None)]), (0, 10 * HOUR));
        assert_eq!(machine.status(), ClockStatus::Disputed { ahead_ms: 10 * HOUR });
        assert_eq!(machine.receive_readings(&[(0, Some(0))]), (0, 0));
        assert!(machine.status().is_far_off());
    }
}

#[test]
fn two_clocks_that_are_wrong_in_different_ways_outvote_nobody() {
    let mut right = Machine::with_machines(3);
    assert_eq!(right.receive_readings(&[(60 * DAY, Some(0)), (400 * DAY, Some(0))]), (0, 0));
    right.restart(MINUTE, 0);
    assert_eq!(right.receive_readings(&[(60 * DAY, None), (400 * DAY, None)]), (0, 400 * DAY));
}

#[test]
fn beside_a_clock_that_was_reset_the_other_one_does_not_decide_alone() {
    let mut ahead = Machine::with_machines(3);
    let mut reset = Machine::with_machines(3);
    ahead.restart(HOUR, 60 * DAY);
    assert_eq!(ahead.receive_readings(&[(-BEGIN_MS, None)]), (-HOUR, 60 * DAY));
    assert!(!ahead.status().is_far_off() && ahead.estimate.is_far_off(HostId(2)));
    reset.restart(HOUR, -BEGIN_MS);
    assert_eq!(reset.receive_readings(&[(60 * DAY, None)]), (-HOUR, 60 * DAY));
    assert!(reset.status().is_far_off());
}

#[test]
fn of_two_machines_that_drifted_apart_neither_decides() {
    let mut machine = Machine::with_machines(2);
    assert_eq!(machine.receive_readings(&[(-HOUR, Some(-HOUR))]), (-HOUR, 0));
    assert_eq!(machine.receive_readings(&[(-HOUR, Some(-HOUR))]), (-HOUR, 0));
    assert_eq!(machine.receive_readings(&[(0, Some(-HOUR))]), (0, 0), "the other clock was set");
}

#[test]
fn the_only_machine_follows_a_jump_after_a_day_of_running_time() {
    for wrong_ms in [60 * DAY, 2 * HOUR, -60 * DAY] {
        let mut machine = Machine::with_machines(1);
        let doubt = (wrong_ms.min(0), wrong_ms.max(0));
        machine.wrong_ms = wrong_ms;
        assert_eq!(machine.errors(), doubt);
        assert_eq!(machine.run_for(20 * HOUR), doubt);
        machine.restart(0, wrong_ms);
        assert_eq!(machine.run_for(3 * HOUR), doubt, "a restart does not end the wait");
        assert_eq!(machine.status(), ClockStatus::Jumped { ahead_ms: wrong_ms, wait_ms: HOUR as u64 });
        assert_eq!(machine.run_for(HOUR), (wrong_ms, wrong_ms), "nor begin it again");
    }
}

#[test]
fn a_second_jump_has_a_wait_of_its_own() {
    let mut machine = Machine::with_machines(1);
    machine.wrong_ms = HOUR;
    machine.run_for(23 * HOUR);
    machine.wrong_ms = 60 * DAY;
    assert_eq!(machine.run_for(HOUR), (HOUR, 60 * DAY));
    assert_eq!(machine.run_for(23 * HOUR), (HOUR, 60 * DAY));
}

#[test]
fn a_reboot_is_no_jump_but_hours_are_whether_they_passed_or_not() {
    let mut machine = Machine::with_machines(1);
    machine.restart(0, 9 * HOUR);
    assert_eq!(machine.run_for(HOUR), (0, 9 * HOUR));
    machine.restart(20 * MINUTE, 0);
    assert_eq!((machine.receive_readings(&[]), machine.status()), ((0, 0), ClockStatus::Known { ahead_ms: 0 }));
    machine.restart(14 * DAY, 0);
    assert_eq!(machine.run_for(HOUR), (-14 * DAY, 0));
    machine.estimate.confirm(machine.now());
    assert_eq!(machine.run_for(HOUR), (0, 0));
}

#[test]
fn a_clock_that_is_set_right_after_a_start_ends_the_wait() {
    for wrong_ms in [300 * DAY, -BEGIN_MS] {
        let mut machine = Machine::with_machines(1);
        machine.restart(5 * MINUTE, wrong_ms);
        machine.run_for(HOUR);
        machine.wrong_ms = 0;
        assert_eq!(machine.receive_readings(&[]), (0, 0));
    }
}

#[test]
fn minutes_that_were_attributed_to_a_reboot_can_be_corrected() {
    let mut machine = Machine::with_machines(1);
    machine.restart(60_000, 20 * MINUTE);
    machine.run_for(60_000);
    machine.wrong_ms = 0;
    assert_eq!(machine.receive_readings(&[]), (0, 0));
    machine.wrong_ms = -HOUR;
    assert_eq!(machine.receive_readings(&[]), (-HOUR, 0), "but no more");
}

#[test]
fn a_clock_that_was_reset_never_dates_anything() {
    let mut machine = Machine::with_machines(1);
    machine.wrong_ms = -BEGIN_MS;
    assert_eq!(machine.run_for(3 * DAY).1, 0);
}

#[test]
fn a_small_step_waits_only_as_long_as_it_is() {
    let mut machine = Machine::with_machines(1);
    machine.wrong_ms = 60_000;
    assert_eq!(machine.run_for(59_000), (0, 60_000));
    assert_eq!(machine.run_for(1_000), (60_000, 60_000));
}

#[test]
fn a_machine_whose_partner_is_gone_behaves_like_a_single_machine() {
    let mut machine = Machine::with_machines(2);
    machine.run_for(HOUR);
    machine.wrong_ms = 60 * DAY;
    assert_eq!(machine.run_for(HOUR), (0, 60 * DAY));
    assert!(!machine.status().is_far_off());
}

#[test]
fn the_newest_checkpoint_of_several_disks_counts() {
    let mut machine = Machine::with_machines(1);
    machine.restart(MINUTE, 0);
    machine.estimate.resume(Checkpoint { time_ms: BEGIN_MS - 30 * DAY, jump: None }, machine.now());
    assert_eq!(machine.receive_readings(&[]), (0, 0));
}
