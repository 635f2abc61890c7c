//! Formats of HTTP that S3 and the drive share.

pub mod encoded_word;
pub mod etag;
pub mod origin;
pub mod range;
pub mod timestamp;
pub mod xml_reader;
pub mod xml_reference;
pub mod xml_writer;

use http::header::HOST;
use http::{HeaderMap, Uri};

/// Returns the host of the request: `:authority` in HTTP/2, `Host` in HTTP/1.1 (RFC 9113 §8.3.1).
pub fn host_of<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> &'a str {
    match headers.get(HOST) {
        Some(host) => host.to_str().unwrap_or(""),
        None => uri.authority().map_or("", |authority| authority.as_str()),
    }
}
