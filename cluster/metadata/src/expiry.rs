//! The time by which grants expire: links, tokens, sessions and keys (docs/internals/time.md).
//! Invariant: a grant is dated and checked by the same time, so a clock in doubt can end it early, but never late.

use std::time::Duration;

/// The largest allowed clock skew: two machines that serve clients may each be 15 minutes off.
const CLOCKS_DIFFER_MS: u64 = 30 * 60_000;

/// An upper bound of the current time. It is a type of its own, so that no check of a grant uses the wall clock, which
/// may have been set back, or the earliest time, which lags after downtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatestTime {
    pub unix_ms: u64,
}

impl LatestTime {
    pub fn unix_seconds(self) -> u64 {
        self.unix_ms / 1000
    }

    /// Returns when a grant that begins now expires.
    pub fn after(self, lifetime: Duration) -> u64 {
        self.unix_ms.saturating_add(millis(lifetime))
    }

    /// Returns whether an expiry that was chosen as an absolute date has been reached.
    pub fn has_reached(self, expires_ms: u64) -> bool {
        expires_ms <= self.unix_ms
    }

    /// Returns whether a grant that was issued for `lifetime` is still valid. A grant with far more than `lifetime` left is
    /// invalid, because a wrong clock has dated it and its age is unknown.
    pub fn is_within(self, expires_ms: u64, lifetime: Duration) -> bool {
        let left_max_ms = millis(lifetime).saturating_mul(2).saturating_add(CLOCKS_DIFFER_MS);
        (1..=left_max_ms).contains(&expires_ms.saturating_sub(self.unix_ms))
    }

    /// Like `is_within`, for a grant that knows when it was issued.
    pub fn is_between(self, issued_ms: u64, expires_ms: u64) -> bool {
        self.is_within(expires_ms, Duration::from_millis(expires_ms.saturating_sub(issued_ms)))
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_expires_on_time_or_when_it_is_dated_far_ahead() {
        let at = |minute: u64| LatestTime { unix_ms: minute * 60_000 };
        let hour = Duration::from_secs(3600);
        let expires_ms = at(1000).after(hour);
        let live = [900, 970, 1000, 1059, 1060].map(|minute| at(minute).is_within(expires_ms, hour));
        assert_eq!(live, [false, true, true, true, false]);
        assert!(at(1000).is_between(0, u64::MAX));
    }
}
