//! Repair share: the percentage of their rate that repairs get, so that they do not delay this host's writes much
//! (docs/internals/volumes.md, "The pace"). The code is pure, and the caller supplies the time.
//!
//! Invariant: the share is between `PERCENT_MIN` and 100, and delays that faster repairs cause never become part of the
//! baseline.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The smallest share, because repairs must end even if clients never stop.
pub const PERCENT_MIN: u32 = 25;
/// Added to the share after a period without delays. A period with delays halves the share.
const PERCENT_STEP: u32 = 5;
/// A period has delays if its p99 is above this percentage of the baseline. The target is 200 over many periods.
const DELAYED_PERCENT: u32 = 150;

/// A period ends when it has lasted this long and has enough commits for a p99, or at one of the upper limits.
const PERIOD_MIN: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_secs(10);
const COMMITS_FOR_P99: usize = 100;
const COMMITS_MAX: usize = 8192;
/// A period with fewer commits is not significant, and few clients wait for them.
const COMMITS_MIN: usize = 20;

/// The baseline p99 is the median of this many periods, so an election or a flush in one of them does not change it.
const BASELINE_PERIODS_MIN: usize = 3;
const BASELINE_PERIODS_MAX: usize = 15;

#[derive(Debug)]
pub struct RepairShare {
    percent: u32,
    period: Option<Period>,
    /// The baseline: the p99 of the latest periods in which no repair ran, or only at the smallest share.
    baseline: VecDeque<Duration>,
}

#[derive(Debug)]
struct Period {
    started_at: Instant,
    commits: Vec<Duration>,
    has_repair: bool,
}

impl Default for RepairShare {
    fn default() -> Self {
        Self { percent: 100, period: None, baseline: VecDeque::new() }
    }
}

impl RepairShare {
    pub fn note_commit(&mut self, elapsed: Duration, now: Instant) {
        self.period(now).commits.push(elapsed);
    }

    /// Notes that a disk of any host is being repaired.
    pub fn note_repair(&mut self, now: Instant) {
        self.period(now).has_repair = true;
    }

    pub fn percent(&mut self, now: Instant) -> u32 {
        self.period(now);
        self.percent
    }

    /// Returns the current period, after evaluating the previous one if it is over.
    fn period(&mut self, now: Instant) -> &mut Period {
        if let Some(ended) = self.period.take_if(|period| period.is_over(now)) {
            self.evaluate_period(ended);
        }
        self.period.get_or_insert_with(|| Period { started_at: now, commits: Vec::new(), has_repair: false })
    }

    fn evaluate_period(&mut self, Period { mut commits, has_repair, .. }: Period) {
        if commits.len() < COMMITS_MIN {
            self.percent = 100;
            return;
        }
        let p99 = percentile(&mut commits, 99);
        // Until the baseline is known, repairs slow down, so that it can be measured.
        let is_delayed =
            has_repair && self.baseline_p99().is_none_or(|baseline| p99 > baseline * DELAYED_PERCENT / 100);
        if !has_repair || self.percent == PERCENT_MIN {
            if self.baseline.len() == BASELINE_PERIODS_MAX {
                self.baseline.pop_front();
            }
            self.baseline.push_back(p99);
        }
        let percent = if is_delayed { self.percent / 2 } else { self.percent + PERCENT_STEP };
        self.percent = percent.clamp(PERCENT_MIN, 100);
    }

    fn baseline_p99(&self) -> Option<Duration> {
        (self.baseline.len() >= BASELINE_PERIODS_MIN).then(|| percentile(&mut Vec::from(self.baseline.clone()), 50))
    }
}

impl Period {
    fn is_over(&self, now: Instant) -> bool {
        let lasted = now - self.started_at;
        let commits = self.commits.len();
        (lasted >= PERIOD_MIN && commits >= COMMITS_FOR_P99) || lasted >= PERIOD_MAX || commits >= COMMITS_MAX
    }
}

/// Returns a percentile of `times`, which must not be empty.
fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    *times.select_nth_unstable((times.len() * percent).div_ceil(100) - 1).1
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    struct Host {
        share: RepairShare,
        now: Instant,
    }

    impl Host {
        /// Returns a host that has had a p99 latency of 10 ms for a minute.
        fn with_history() -> Self {
            let mut host = Self::new();
            host.seconds(60, false, |_| 10);
            host
        }

        fn new() -> Self {
            Self { share: RepairShare::default(), now: Instant::now() }
        }

        /// Makes 200 commits a second, whose p99 in ms depends on the share. Returns the share after each second.
        fn seconds(&mut self, seconds: usize, has_repair: bool, p99: impl Fn(u32) -> u32) -> Vec<u32> {
            let second = |_| {
                let slow = p99(self.share.percent(self.now)) * MS;
                let commits = [MS; 197].into_iter().chain([slow, 900 * MS, 900 * MS]);
                commits.for_each(|elapsed| self.share.note_commit(elapsed, self.now));
                if has_repair {
                    self.share.note_repair(self.now);
                }
                self.now += PERIOD_MIN;
                self.share.percent(self.now)
            };
            (0..seconds).map(second).collect()
        }
    }

    #[test]
    fn a_repair_that_delays_nobody_keeps_its_rate() {
        assert_eq!(Host::with_history().seconds(100, true, |_| 15), [100; 100]);
    }

    #[test]
    fn delays_without_a_repair_change_nothing() {
        assert_eq!(Host::with_history().seconds(3, false, |_| 500), [100; 3]);
    }

    #[test]
    fn the_share_falls_fast_and_rises_slowly() {
        let mut host = Host::with_history();
        assert_eq!(host.seconds(3, true, |_| 16), [50, 25, 25]);
        assert_eq!(host.seconds(3, true, |_| 10), [30, 35, 40]);
        assert_eq!(host.seconds(20, true, |_| 10).last(), Some(&100));
    }

    #[test]
    fn a_long_repair_stays_at_a_share_that_delays_little() {
        let p99 = |percent| if percent > 70 { 40 } else { 10 + percent / 15 };
        let shares = Host::with_history().seconds(3600, true, p99);
        let delayed = shares.iter().filter(|percent| **percent > 70).count();
        assert!(delayed < shares.len() / 7, "{delayed} seconds with delays");
        assert!(shares[3000..].iter().all(|percent| (35..80).contains(percent)), "{:?}", &shares[3000..3030]);
    }

    #[test]
    fn delays_that_remain_at_the_least_share_become_the_baseline() {
        let shares = Host::with_history().seconds(40, true, |_| 50);
        assert_eq!(shares[1..10], [PERCENT_MIN; 9]);
        assert_eq!(shares[30..], [100; 10]);
    }

    #[test]
    fn an_election_before_the_repair_does_not_enter_the_baseline() {
        let mut host = Host::with_history();
        host.seconds(2, false, |_| 800);
        assert_eq!(host.seconds(1, true, |_| 20), [50]);
    }

    #[test]
    fn without_a_history_the_baseline_is_measured_at_the_least_share() {
        assert_eq!(Host::new().seconds(7, true, |_| 10), [50, 25, 25, 25, 25, 30, 35]);
    }

    #[test]
    fn few_commits_take_a_longer_period_and_very_few_hold_nothing_back() {
        let mut host = Host::with_history();
        let mut after = |commits| {
            (0..commits).for_each(|_| host.share.note_commit(100 * MS, host.now));
            host.share.note_repair(host.now);
            let early = host.share.percent(host.now + PERIOD_MAX - MS);
            host.now += PERIOD_MAX;
            (early, host.share.percent(host.now))
        };
        assert_eq!([COMMITS_MIN, COMMITS_MIN - 1].map(&mut after), [(100, 50), (50, 100)]);
    }

    #[test]
    fn a_period_holds_a_limited_number_of_commits() {
        let mut host = Host::new();
        (0..3 * COMMITS_MAX).for_each(|_| host.share.note_commit(MS, host.now));
        assert_eq!(host.share.period.map(|period| period.commits.len()), Some(COMMITS_MAX));
    }
}
