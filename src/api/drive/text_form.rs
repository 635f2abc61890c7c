//! Text formats of IDs, revisions and times in requests and responses.

use std::time::Duration;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::RevisionRecord;
use onggi_services::drive::attributes::Attributes;
use onggi_services::drive::shares::SharedRoot;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

const MILLISECONDS: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

const SECONDS: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]Z");

/// The number of hex digits of a revision. Dropbox's SDKs require at least nine, and fifteen are enough for any tree.
const REVISION_DIGITS: usize = 15;

pub fn revision(rev: u64) -> String {
    format!("{rev:0REVISION_DIGITS$x}")
}

/// Parses a revision. Leading zeros are optional.
pub fn parse_revision(text: &str) -> Option<u64> {
    let digits = (1..=16).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    digits.then(|| u64::from_str_radix(text, 16).ok()).flatten()
}

pub fn entry_id(id: EntryId) -> String {
    format!("id:{:016x}", id.0)
}

pub fn parse_entry_id(text: &str) -> Option<EntryId> {
    let digits = text.strip_prefix("id:")?;
    let well_formed = digits.len() == 16 && !digits.starts_with('+');
    well_formed.then(|| u64::from_str_radix(digits, 16).ok()).flatten().map(EntryId)
}

/// Formats a shared root as its owner and folder, like `7-00000000000000ff`.
pub fn shared_root(root: SharedRoot) -> String {
    format!("{}-{:016x}", root.owner.0, root.folder.0)
}

pub fn parse_shared_root(text: &str) -> Option<SharedRoot> {
    let (owner, folder) = text.split_once('-')?;
    let root = SharedRoot { owner: UserId(owner.parse().ok()?), folder: parse_entry_id(&format!("id:{folder}"))? };
    Some(root).filter(|root| shared_root(*root) == text)
}

/// Formats a time like `2026-11-22T20:00:00.123Z`.
pub fn time(unix_ms: u64) -> String {
    to_date_time(unix_ms).format(MILLISECONDS).unwrap_or_default()
}

/// Formats a time like `2026-11-22T20:00:00Z`, because Dropbox's SDKs accept no fractions.
pub fn time_in_seconds(unix_ms: u64) -> String {
    to_date_time(unix_ms).format(SECONDS).unwrap_or_default()
}

/// Parses RFC 3339, or seconds or milliseconds since 1970. Earlier times become 1970, so that a file with such a time
/// is not refused.
pub fn parse_time(text: &str) -> Option<u64> {
    if let Ok(number) = text.parse::<f64>() {
        // Seconds reach this number in the year 5138.
        let ms = if number < 1e11 { number * 1000.0 } else { number };
        return number.is_finite().then_some(ms.max(0.0) as u64);
    }
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?;
    Some(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

/// Returns how many seconds before 1970 an RFC 3339 time is, or `None` if it is not before 1970. `parse_time` clamps
/// such times.
pub fn seconds_before_1970(text: &str) -> Option<u64> {
    let seconds = OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?.unix_timestamp();
    (seconds < 0).then(|| seconds.unsigned_abs())
}

/// The time that a file had on the client's disk, which may be before 1970.
pub fn client_time(revision: &RevisionRecord) -> Option<String> {
    let before =
        Attributes::from_revision(revision).before_1970_seconds.and_then(|seconds| i64::try_from(seconds).ok());
    match before.and_then(|seconds| OffsetDateTime::from_unix_timestamp(-seconds).ok()) {
        Some(before) => before.format(MILLISECONDS).ok(),
        None => revision.client_modified_ms.map(time),
    }
}

/// Converts a Unix time. Later times become the end of the year 9999, because a client may send any time.
fn to_date_time(unix_ms: u64) -> OffsetDateTime {
    const LATEST_MS: u64 = 253_402_300_799_999;
    OffsetDateTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(LATEST_MS))
}

// Content-Range of resumable uploads, in requests and responses (Google, "Perform a resumable upload"; RFC 9110 §14.4
// for the syntax).

/// The Content-Range of one `PUT` on a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadRange {
    /// `bytes 0-99/*`: bytes of the file, and its size if that is known.
    Piece { first: u64, last: u64, total: Option<u64> },
    /// `bytes */1000`: no bytes, but a query for the progress. Completes the upload if everything is stored.
    Query { total: Option<u64> },
}

impl UploadRange {
    /// Parses the header. Returns `None` if it is not valid; then no bytes of the body may be stored.
    pub fn parse(header: &str) -> Option<Self> {
        let (unit, spec) = header.trim().split_once([' ', '='])?;
        let (range, total) = spec.trim().split_once('/')?;
        if !unit.eq_ignore_ascii_case("bytes") {
            return None;
        }
        let total = match total.trim() {
            "*" => None,
            digits => Some(number(digits)?),
        };
        if range.trim() == "*" {
            return Some(Self::Query { total });
        }
        let (first, last) = range.split_once('-')?;
        let first = number(first.trim())?;
        let last = number(last.trim())?;
        let fits = first <= last && last < u64::MAX && total.is_none_or(|total| last < total);
        fits.then_some(Self::Piece { first, last, total })
    }
}

/// The `Range` of a 308 response: the stored bytes. `None` if there are none.
pub fn stored_range(received: u64) -> Option<String> {
    Some(format!("bytes=0-{}", received.checked_sub(1)?))
}

fn number(digits: &str) -> Option<u64> {
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{EntryId, UserId};

    use crate::text_form::{
        UploadRange, entry_id, parse_entry_id, parse_revision, parse_shared_root, parse_time, revision, shared_root,
        stored_range, time, time_in_seconds,
    };
    use onggi_services::drive::shares::SharedRoot;

    #[test]
    fn revisions() {
        assert_eq!(revision(31), "00000000000001f");
        assert_eq!(parse_revision("00000000000001f"), Some(31));
        assert_eq!(parse_revision("1f"), Some(31));
        assert_eq!(parse_revision(&revision(u64::MAX)), Some(u64::MAX));
        for bad in ["", "g", "1F", "+1", " 1", "00000000000000001"] {
            assert_eq!(parse_revision(bad), None, "{bad}");
        }
    }

    #[test]
    fn ids() {
        assert_eq!(entry_id(EntryId(255)), "id:00000000000000ff");
        assert_eq!(parse_entry_id("id:00000000000000ff"), Some(EntryId(255)));
        for bad in ["", "id:", "id:ff", "00000000000000ff", "id:+0000000000000ff", "id:000000000000000g"] {
            assert_eq!(parse_entry_id(bad), None, "{bad}");
        }
    }

    #[test]
    fn shared_roots() {
        let root = SharedRoot { owner: UserId(7), folder: EntryId(255) };
        assert_eq!(shared_root(root), "7-00000000000000ff");
        assert_eq!(parse_shared_root("7-00000000000000ff"), Some(root));
        for bad in [
            "",
            "7",
            "7-",
            "7-ff",
            "07-00000000000000ff",
            "+7-00000000000000ff",
            "7-00000000000000FF",
            "-7-00000000000000ff",
        ] {
            assert_eq!(parse_shared_root(bad), None, "{bad}");
        }
    }

    #[test]
    fn times() {
        assert_eq!(time(1_795_377_600_123), "2026-11-22T20:00:00.123Z");
        assert_eq!(time_in_seconds(1_795_377_600_999), "2026-11-22T20:00:00Z");
        assert_eq!(time(u64::MAX), "9999-12-31T23:59:59.999Z");
        assert_eq!(parse_time("2026-11-22T20:00:00.123Z"), Some(1_795_377_600_123));
        assert_eq!(parse_time("2026-11-22T21:00:00+01:00"), Some(1_795_377_600_000));
        assert_eq!(parse_time("1795377600"), Some(1_795_377_600_000));
        assert_eq!(parse_time("1795377600123"), Some(1_795_377_600_123));
        assert_eq!(parse_time("1901-01-01T00:00:00Z"), Some(0));
        for bad in ["", "yesterday", "2026-11-22", "NaN", "inf"] {
            assert_eq!(parse_time(bad), None, "{bad}");
        }
    }

    #[test]
    fn ranges_that_google_clients_send_are_parsed() {
        let piece = |first, last, total| Some(UploadRange::Piece { first, last, total });
        assert_eq!(UploadRange::parse("bytes 0-262143/1000000"), piece(0, 262_143, Some(1_000_000)));
        assert_eq!(UploadRange::parse("bytes 262144-999999/1000000"), piece(262_144, 999_999, Some(1_000_000)));
        assert_eq!(UploadRange::parse("bytes 0-262143/*"), piece(0, 262_143, None));
        assert_eq!(UploadRange::parse("bytes */1000000"), Some(UploadRange::Query { total: Some(1_000_000) }));
        assert_eq!(UploadRange::parse("bytes */*"), Some(UploadRange::Query { total: None }));
        assert_eq!(UploadRange::parse("bytes */0"), Some(UploadRange::Query { total: Some(0) }));
    }

    #[test]
    fn malformed_ranges_are_refused() {
        for bad in [
            "",
            "bytes",
            "bytes 0-5",
            "bytes 5-4/10",
            "bytes 0-10/10",
            "bytes -5/10",
            "bytes 0-/10",
            "items 0-1/2",
            "bytes 0-1/x",
            "bytes +0-1/2",
            "bytes 0-18446744073709551615/*",
            "bytes 0-99999999999999999999/*",
        ] {
            assert_eq!(UploadRange::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn stored_bytes_are_reported_as_a_range_from_zero() {
        assert_eq!(stored_range(0), None);
        assert_eq!(stored_range(262_144).unwrap(), "bytes=0-262143");
    }
}
