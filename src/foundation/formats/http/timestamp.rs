//! Timestamps: the three formats of S3. All are truncated to seconds, as in AWS, so that `Last-Modified`, listings and
//! date conditions agree.

mod spellings;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

const ISO_8601: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].000Z");
const ISO_8601_BASIC: &[BorrowedFormatItem<'_>] = format_description!("[year][month][day]T[hour][minute][second]Z");

/// The end of the year 9999. The formats do not support later dates, but a lifecycle rule may last for millions of
/// years.
const LAST_SECOND: u64 = 253_402_300_799;

fn since_epoch(unix_ms: u64) -> Duration {
    Duration::from_secs((unix_ms / 1000).min(LAST_SECOND))
}

/// Returns a date like `Sun, 06 Nov 1994 08:49:37 GMT`, for headers (RFC 9110 §5.6.7).
pub fn http_date(unix_ms: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + since_epoch(unix_ms))
}

/// Parses the three formats that RFC 9110 requires, and the deviations of clients. Returns seconds, and 0 before 1970.
pub fn parse_http_date(text: &str) -> Option<u64> {
    spellings::parse_with_month_name(text).map(seconds_since_epoch)
}

/// Parses a date of HTTP or of ISO 8601, because clients of S3 mix them up. Returns seconds, and 0 before 1970.
pub fn parse_date(text: &str) -> Option<u64> {
    spellings::parse(text).map(seconds_since_epoch)
}

/// Like `parse_date`, but rounds up to a whole second, for a time that must not come early.
pub fn parse_date_rounding_up(text: &str) -> Option<u64> {
    let time = spellings::parse(text)?;
    Some(seconds_since_epoch(time) + u64::from(time.nanosecond() > 0))
}

fn seconds_since_epoch(time: OffsetDateTime) -> u64 {
    u64::try_from(time.unix_timestamp()).unwrap_or(0)
}

/// Returns a date like `2009-10-12T17:50:30.000Z`, for XML.
pub fn iso_8601(unix_ms: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + since_epoch(unix_ms);
    // This only fails for years after 9999.
    time.format(ISO_8601).unwrap_or_default()
}

/// Parses a date with any offset. Returns seconds, rounded up.
pub fn parse_iso_8601(text: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?;
    let round_up = i64::from(time.nanosecond() > 0);
    u64::try_from(time.unix_timestamp() + round_up).ok()
}

/// Parses a date like `20130524T000000Z` in `x-amz-date`. Returns seconds.
pub fn parse_iso_8601_basic(text: &str) -> Option<u64> {
    let time = time::PrimitiveDateTime::parse(text, ISO_8601_BASIC).ok()?;
    u64::try_from(time.assume_utc().unix_timestamp()).ok()
}

pub fn unix_seconds(now: SystemTime) -> u64 {
    now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use crate::http::timestamp::{http_date, iso_8601, parse_http_date, parse_iso_8601, parse_iso_8601_basic};

    #[test]
    fn forms() {
        assert_eq!(http_date(784_111_777_999), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(iso_8601(1_255_369_830_999), "2009-10-12T17:50:30.000Z");
        assert_eq!(parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(parse_http_date("Sunday, 06-Nov-94 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(parse_http_date("yesterday"), None);
        assert_eq!(parse_iso_8601_basic("20130524T000000Z"), Some(1_369_353_600));
        for same in ["2009-10-12T17:50:30Z", "2009-10-12T19:50:29.001+02:00", "2009-10-12T17:50:30.000Z"] {
            assert_eq!(parse_iso_8601(same), Some(1_255_369_830), "{same}");
        }
        assert_eq!(parse_iso_8601("1969-12-31T00:00:00Z"), None);
        for beyond_ms in [253_402_300_800_000, u64::MAX] {
            assert_eq!(http_date(beyond_ms), "Fri, 31 Dec 9999 23:59:59 GMT");
            assert_eq!(iso_8601(beyond_ms), "9999-12-31T23:59:59.000Z");
        }
        for bad in ["2013-05-24T00:00:00Z", "20130524", "20131324T000000Z", "", "20130524T000000"] {
            assert_eq!(parse_iso_8601_basic(bad), None, "{bad}");
        }
    }
}
