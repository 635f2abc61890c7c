//! Byte ranges: the Range header of reads.
//! RFC 9110 §14: an invalid Range is ignored, and one that cannot be satisfied results in status 416.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteRange {
    /// `bytes=first-`
    From { first: u64 },
    /// `bytes=first-last`, including the last byte.
    FromTo { first: u64, last: u64 },
    /// `bytes=-count`
    Suffix { count: u64 },
}

impl ByteRange {
    /// Parses a `Range` header. Returns `None` if it is malformed or has several ranges, which S3 does not support. The
    /// whole object is then returned.
    pub fn parse(header: &str) -> Option<Self> {
        let (unit, spec) = header.trim().split_once('=')?;
        let (first, last) = spec.trim().split_once('-')?;
        if !unit.trim().eq_ignore_ascii_case("bytes") {
            return None;
        }
        match (first.trim(), last.trim()) {
            ("", "") => None,
            ("", count) => Some(Self::Suffix { count: parse_offset(count)? }),
            (first, "") => Some(Self::From { first: parse_offset(first)? }),
            (first, last) => {
                let first = parse_offset(first)?;
                let last = parse_offset(last)?;
                (first <= last).then_some(Self::FromTo { first, last })
            }
        }
    }

    /// Returns the half-open range in an object of `bytes` bytes. It is empty for a suffix of an empty object, which is
    /// returned with status 200. `None` stands for status 416.
    pub fn resolve(self, bytes: u64) -> Option<Range<u64>> {
        let range = match self {
            Self::From { first } => first..bytes,
            Self::FromTo { first, last } => first..last.saturating_add(1).min(bytes),
            // A suffix of an empty object is empty (RFC 9110 §14.1.2).
            Self::Suffix { count: 1.. } if bytes == 0 => return Some(0..0),
            Self::Suffix { count } => bytes.saturating_sub(count)..bytes,
        };
        (range.start < range.end).then_some(range)
    }
}

impl std::fmt::Display for ByteRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::From { first } => write!(f, "bytes={first}-"),
            Self::FromTo { first, last } => write!(f, "bytes={first}-{last}"),
            Self::Suffix { count } => write!(f, "bytes=-{count}"),
        }
    }
}

/// Returns `bytes first-last/size`. The range must not be empty.
pub fn content_range(range: &Range<u64>, bytes: u64) -> String {
    format!("bytes {}-{}/{bytes}", range.start, range.end.saturating_sub(1))
}

/// Parses a number of digits only. Larger numbers than u64 saturate, because they are beyond the end of any object
/// anyway.
fn parse_offset(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}
