//! Reads when an account is valid from the attributes that each kind of directory uses.
//!
//! Invariant: neither a lockout after wrong passwords nor an expired password ends an account. Anybody could cause a
//! lockout, and the person can renew the password.

use time::{Date, Month};

use crate::entry::Entry;

/// The attributes that disable an account, each with the value that means disabled.
const DISABLE_ATTRIBUTES: [(&str, &str); 4] = [
    // 389 Directory Server and FreeIPA.
    ("nsAccountLock", "true"),
    // Active Directory Lightweight Directory Services.
    ("msDS-UserAccountDisabled", "true"),
    // OpenDJ.
    ("ds-pwp-account-disabled", "true"),
    // eDirectory.
    ("loginDisabled", "true"),
];

/// The attributes with a Generalized Time at which an account ends: of the password policy, of MIT Kerberos and FreeIPA,
/// of Heimdal, of OpenDJ and of eDirectory.
const EXPIRY_ATTRIBUTES: [&str; 5] =
    ["pwdEndTime", "krbPrincipalExpiration", "krb5ValidEnd", "ds-pwp-account-expiration-time", "loginExpirationTime"];

const OTHER_ATTRIBUTES: [&str; 11] = [
    "userAccountControl",
    "accountExpires",
    "pwdStartTime",
    "pwdAccountLockedTime",
    "pwdFailureTime",
    "sambaAcctFlags",
    "sambaKickoffTime",
    "shadowExpire",
    "shadowLastChange",
    "shadowMax",
    "shadowInactive",
];

/// `ACCOUNTDISABLE` in `userAccountControl`.
const DISABLED: i64 = 2;
/// `accountExpires` counts 100 ns since 1601.
const TICKS_PER_MS: i64 = 10_000;
const FROM_1601_TO_1970_MS: i64 = 11_644_473_600_000;
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The `pwdAccountLockedTime` of a lock that only an administrator can end (draft-behera-ldap-password-policy).
const LOCKED_FOR_GOOD: &str = "00000101";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    is_disabled: bool,
    starts_ms: Option<i64>,
    ends_ms: Option<i64>,
}

/// Returns the attributes that `Validity` reads. Most are operational, so a server sends them only if they are named.
pub fn attributes() -> impl Iterator<Item = &'static str> {
    DISABLE_ATTRIBUTES.into_iter().map(|(attribute, _)| attribute).chain(EXPIRY_ATTRIBUTES).chain(OTHER_ATTRIBUTES)
}

impl Validity {
    pub fn from_entry(entry: &Entry) -> Self {
        Self { is_disabled: is_disabled(entry), starts_ms: times(entry, "pwdStartTime").max(), ends_ms: ends_ms(entry) }
    }

    pub fn includes(&self, unix_ms: u64) -> bool {
        let now_ms = i64::try_from(unix_ms).unwrap_or(i64::MAX);
        !self.is_disabled
            && self.starts_ms.is_none_or(|starts_ms| starts_ms <= now_ms)
            && self.ends_ms.is_none_or(|ends_ms| now_ms < ends_ms)
    }
}

fn is_disabled(entry: &Entry) -> bool {
    let is_set =
        |&(attribute, value): &(&str, &str)| entry.texts(attribute).any(|text| text.trim().eq_ignore_ascii_case(value));
    DISABLE_ATTRIBUTES.iter().any(is_set)
        || entry.numbers("userAccountControl").any(|flags| flags & DISABLED != 0)
        || entry.texts("sambaAcctFlags").any(|flags| flags.contains('D'))
        || entry.texts("pwdAccountLockedTime").any(|time| is_locked_by_admin(entry, time))
}

/// Returns whether an administrator set the lock at `time`. A lockout after wrong passwords instead has the time of the
/// last wrong password.
fn is_locked_by_admin(entry: &Entry, time: &str) -> bool {
    let locked_ms = generalized_time_ms(time).unwrap_or(0);
    let is_lockout = times(entry, "pwdFailureTime").any(|failed_ms| failed_ms >= locked_ms - MINUTE_MS);
    time.starts_with(LOCKED_FOR_GOOD) || !is_lockout
}

/// Returns the earliest time at which the account expires. In the numeric attributes, 0 and -1 mean never.
fn ends_ms(entry: &Entry) -> Option<i64> {
    let positive = |attribute: &'static str| entry.numbers(attribute).filter(|number| *number > 0);
    let active_directory = positive("accountExpires").map(|ticks| ticks / TICKS_PER_MS - FROM_1601_TO_1970_MS);
    let samba = positive("sambaKickoffTime").map(|seconds| seconds.saturating_mul(1000));
    let shadow = positive("shadowExpire").chain(inactive_from_day(entry)).map(|day| day.saturating_mul(DAY_MS));
    let generalized = EXPIRY_ATTRIBUTES.into_iter().flat_map(|attribute| times(entry, attribute));
    active_directory.chain(samba).chain(shadow).chain(generalized).min()
}

/// Returns the day on which the grace period after the password's expiry ends. From then on, only an administrator can
/// reopen the account (shadow(5)).
fn inactive_from_day(entry: &Entry) -> Option<i64> {
    let changed = entry.numbers("shadowLastChange").find(|day| *day > 0)?;
    let valid = entry.numbers("shadowMax").find(|days| *days > 0)?;
    let grace = entry.numbers("shadowInactive").find(|days| *days >= 0)?;
    Some(changed.saturating_add(valid).saturating_add(grace))
}

fn times<'e>(entry: &'e Entry, attribute: &str) -> impl Iterator<Item = i64> + use<'e> {
    entry.texts(attribute).filter_map(generalized_time_ms)
}

/// Parses a Generalized Time (RFC 4517 §3.3.13). Minutes and seconds are optional, and a fraction is of the last unit.
fn generalized_time_ms(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let (whole, fraction) = local.split_once(['.', ',']).unwrap_or((local, "0"));
    let unit_ms = match whole.len() {
        10 => HOUR_MS,
        12 => MINUTE_MS,
        14 => 1000,
        _ => return None,
    };
    let month = Month::try_from(whole.get(4..6)?.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(whole.get(..4)?.parse().ok()?, month, whole.get(6..8)?.parse().ok()?).ok()?;
    let fraction_ms = (format!("0.{fraction}").parse::<f64>().ok()? * unit_ms as f64) as i64;
    let local_ms = date.midnight().assume_utc().unix_timestamp() * 1000 + clock_ms(whole.get(8..)?)? + fraction_ms;
    match zone.split_at(1) {
        ("+", offset) => Some(local_ms - clock_ms(offset)?),
        ("-", offset) => Some(local_ms + clock_ms(offset)?),
        _ => Some(local_ms),
    }
}

/// Parses `HH`, `HHMM` or `HHMMSS`.
fn clock_ms(digits: &str) -> Option<i64> {
    let mut total_ms = 0;
    for (pair, unit_ms) in digits.as_bytes().chunks(2).zip([HOUR_MS, MINUTE_MS, 1000]) {
        total_ms += std::str::from_utf8(pair).ok()?.parse::<i64>().ok()? * unit_ms;
    }
    Some(total_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2001-09-09 01:46:40 UTC, which is 126444736000000000 in `accountExpires`, and day 11574.
    const NOW_MS: u64 = 1_000_000_000_000;

    #[test]
    fn each_kind_of_directory_locks_in_its_own_way() {
        let cases = [
            ("", false),
            ("userAccountControl=66048 accountExpires=9223372036854775807", false),
            ("userAccountControl=514", true),
            ("accountExpires=0", false),
            ("accountExpires=126444736000000000", true),
            ("accountExpires=126444736000010000", false),
            ("nsAccountLock=TRUE", true),
            ("nsAccountLock=false", false),
            ("nsAccountLock=false nsAccountLock=true", true),
            ("shadowExpire=11574", true),
            ("shadowExpire=11575", false),
            ("shadowExpire=-1", false),
            ("shadowLastChange=11000 shadowMax=90", false),
            ("shadowLastChange=11000 shadowMax=90 shadowInactive=-1", false),
            ("shadowLastChange=11480 shadowMax=90 shadowInactive=4", true),
            ("shadowLastChange=11480 shadowMax=90 shadowInactive=5", false),
            ("shadowLastChange=0 shadowMax=90 shadowInactive=5", false),
            ("pwdAccountLockedTime=20010101000000Z", true),
            ("pwdAccountLockedTime=20010101000000Z pwdFailureTime=20010101000000Z", false),
            ("pwdAccountLockedTime=20010101000000Z pwdFailureTime=20000101000000.123456Z", true),
            ("pwdAccountLockedTime=000001010000Z pwdFailureTime=20010101000000Z", true),
            ("pwdEndTime=20010909014640Z", true),
            ("PWDENDTIME=20010909014641Z", false),
            ("pwdEndTime=000001010000Z", true),
            ("pwdStartTime=20010909014640Z", false),
            ("pwdStartTime=20010909014641Z", true),
            ("krbPrincipalExpiration=20010101000000Z", true),
            ("sambaKickoffTime=1000000000", true),
            ("sambaKickoffTime=2147483647 sambaAcctFlags=[UL]", false),
            ("sambaAcctFlags=[DU]", true),
        ];
        for (state, is_locked) in cases {
            let validity = Validity::from_entry(&Entry::from_pairs("uid=ann", state));
            assert_eq!(!validity.includes(NOW_MS), is_locked, "{state}");
        }
    }

    #[test]
    fn all_time_formats_are_parsed() {
        let forms = ["19700102013000Z", "197001020130Z", "1970010201,5Z", "197001021030+0900", "19700101203000.0-05"];
        assert_eq!(forms.map(generalized_time_ms), [Some(DAY_MS + 90 * MINUTE_MS); 5]);
        assert_eq!(["", "Z", "19700102013000", "19701302013000Z", "1970년월Z"].map(generalized_time_ms), [None; 5]);
    }
}
