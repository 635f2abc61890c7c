//! What an object keeps when SFTP changes it. To S3, every change is a new object, which has only what its request names.
//! Each function adds the headers of the old object to such a request.

use http::HeaderMap;
use http::request::Builder;
use onggi_formats::percent::segment;

use crate::store::buckets::MODIFIED_HEADER;

/// The beginnings of the headers that a copy takes from its source by itself.
const METADATA: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-meta-",
];
const STORAGE_CLASS: &str = "x-amz-storage-class";
/// The beginnings of the headers that even a copy must repeat.
const SETTINGS: [&str; 3] = ["x-amz-server-side-encryption", STORAGE_CLASS, "x-amz-website-redirect-location"];
/// The metadata in which rclone and s3cmd note the checksum of the contents.
const CHECKSUMS: [&str; 2] = ["x-amz-meta-md5chksum", "x-amz-meta-s3cmd-attrs"];

pub fn with_new_name(copy: Builder, old: &HeaderMap) -> Builder {
    repeat(copy, old, &SETTINGS, &[])
}

pub fn with_new_time(copy: Builder, old: &HeaderMap) -> Builder {
    with_new_name(repeat(copy, old, &METADATA, &[MODIFIED_HEADER]), old)
}

/// The storage class is not kept, because new contents must not go straight to an archive.
pub fn with_new_contents(put: Builder, old: &HeaderMap, tags: &[(String, String)]) -> Builder {
    let outdated = [&CHECKSUMS[..], &[MODIFIED_HEADER]].concat();
    let put = repeat(repeat(put, old, &METADATA, &outdated), old, &SETTINGS, &[STORAGE_CLASS]);
    if tags.is_empty() {
        return put;
    }
    let tags: Vec<String> = tags.iter().map(|(key, value)| format!("{}={}", segment(key), segment(value))).collect();
    put.header("x-amz-tagging", tags.join("&"))
}

fn repeat(mut request: Builder, old: &HeaderMap, beginnings: &[&str], exceptions: &[&str]) -> Builder {
    for (name, value) in old {
        let text = name.as_str();
        if beginnings.iter().any(|beginning| text.starts_with(beginning)) && !exceptions.contains(&text) {
            request = request.header(name, value);
        }
    }
    request
}
