//! Byte ranges and their S3 errors: the Range header of reads, and the source range of UploadPartCopy.

use std::ops::Range;

use http::HeaderValue;
use http::header::CONTENT_RANGE;
use onggi_formats::http::range::ByteRange;

use crate::error::{ErrorCode, Result, S3Error};

/// Parses `x-amz-copy-source-range`, a single range with both ends within the source.
pub fn copy_source_range(header: &str, source_bytes: u64) -> Result<Range<u64>> {
    let Some(ByteRange::FromTo { first, last }) = ByteRange::parse(header) else {
        let message = "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy";
        return Err(S3Error::invalid_argument(message, "x-amz-copy-source-range", header));
    };
    if last >= source_bytes {
        let message = format!("Range specified is not valid for source object of size: {source_bytes}");
        return Err(S3Error::invalid_argument(message, "x-amz-copy-source-range", header));
    }
    Ok(first..last + 1)
}

/// Returns the half-open range in an object of `bytes` bytes.
pub fn resolve(range: ByteRange, bytes: u64) -> Result<Range<u64>> {
    range.resolve(bytes).ok_or_else(|| not_satisfiable(range, bytes))
}

fn not_satisfiable(range: ByteRange, bytes: u64) -> S3Error {
    let error = S3Error::new(ErrorCode::InvalidRange)
        .field("RangeRequested", range.to_string())
        .field("ActualObjectSize", bytes.to_string());
    match HeaderValue::from_str(&format!("bytes */{bytes}")) {
        Ok(value) => error.header(CONTENT_RANGE, value),
        Err(_) => error,
    }
}

#[cfg(test)]
mod tests {
    use onggi_formats::http::range::{ByteRange, content_range};

    use crate::range::{copy_source_range, resolve};

    fn resolved(header: &str, bytes: u64) -> String {
        match ByteRange::parse(header) {
            None => "whole".to_owned(),
            Some(range) => match resolve(range, bytes) {
                Ok(range) if range.is_empty() => "nothing".to_owned(),
                Ok(range) => content_range(&range, bytes),
                Err(error) => format!("{} {:?}", error.code.as_str(), error.headers[0].1),
            },
        }
    }

    #[test]
    fn ranges_of_ten_bytes() {
        assert_eq!(resolved("bytes=0-0", 10), "bytes 0-0/10");
        assert_eq!(resolved("bytes=2-", 10), "bytes 2-9/10");
        assert_eq!(resolved("bytes=2-99", 10), "bytes 2-9/10");
        assert_eq!(resolved("bytes=-3", 10), "bytes 7-9/10");
        assert_eq!(resolved("bytes=-30", 10), "bytes 0-9/10");
        assert_eq!(resolved("BYTES = 1 - 2", 10), "bytes 1-2/10");
        assert_eq!(resolved("bytes=-18446744073709551616", 10), "bytes 0-9/10");
        assert_eq!(resolved("bytes=0-18446744073709551615", 10), "bytes 0-9/10");
        assert_eq!(resolved("bytes=10-", 10), "InvalidRange \"bytes */10\"");
        assert_eq!(resolved("bytes=99999999999999999999-", 10), "InvalidRange \"bytes */10\"");
        assert_eq!(resolved("bytes=-0", 10), "InvalidRange \"bytes */10\"");
        assert_eq!(resolved("bytes=0-", 0), "InvalidRange \"bytes */0\"");
        assert_eq!(resolved("bytes=-5", 0), "nothing");
        assert_eq!(resolved("bytes=-0", 0), "InvalidRange \"bytes */0\"");
    }

    #[test]
    fn unsupported_ranges_are_ignored() {
        for header in [
            "",
            "bytes",
            "bytes=",
            "bytes=-",
            "bytes=a-b",
            "bytes=3-2",
            "bytes=0-1,4-5",
            "items=0-1",
            "bytes=+1-2",
            "bytes=1--2",
        ] {
            assert_eq!(resolved(header, 10), "whole", "{header}");
        }
    }

    #[test]
    fn copy_ranges_must_be_closed_and_within_the_object() {
        assert_eq!(copy_source_range("bytes=0-9", 10).unwrap(), 0..10);
        for bad in ["bytes=0-10", "bytes=0-", "bytes=-1", "bytes=2-1", "0-1", "bytes=0-1,2-3"] {
            assert!(copy_source_range(bad, 10).is_err(), "{bad}");
        }
    }
}
