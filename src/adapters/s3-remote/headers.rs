//! Writes the headers of an object, and reads them from a response.
//! Invariant: a response with another object, version or range than was asked for is an error.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::response::Parts;
use http::{HeaderMap, StatusCode};
use onggi_cluster::metadata::object::lock::{ObjectLock, Retention, RetentionMode};
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ObjectHeaders, Pairs};
use onggi_cluster::remote::{PutOptions, ReadOptions, RemoteError, RemoteErrorKind, RemoteHead, RemoteResult};
use onggi_formats::http::encoded_word;
use onggi_formats::http::timestamp::{parse_http_date, parse_iso_8601};
use onggi_formats::percent::segment;

const METADATA_PREFIX: &str = "x-amz-meta-";
const CHECKSUM_HEADERS: [(&str, ChecksumAlgorithm); 10] = [
    ("x-amz-checksum-crc32", ChecksumAlgorithm::Crc32),
    ("x-amz-checksum-crc32c", ChecksumAlgorithm::Crc32c),
    ("x-amz-checksum-crc64nvme", ChecksumAlgorithm::Crc64Nvme),
    ("x-amz-checksum-sha1", ChecksumAlgorithm::Sha1),
    ("x-amz-checksum-sha256", ChecksumAlgorithm::Sha256),
    ("x-amz-checksum-sha512", ChecksumAlgorithm::Sha512),
    ("x-amz-checksum-md5", ChecksumAlgorithm::Md5),
    ("x-amz-checksum-xxhash64", ChecksumAlgorithm::XxHash64),
    ("x-amz-checksum-xxhash3", ChecksumAlgorithm::XxHash3),
    ("x-amz-checksum-xxhash128", ChecksumAlgorithm::XxHash128),
];

/// Returns the value of a header, as UTF-8 or else as Latin-1.
pub fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).map(|value| value_text(value.as_bytes()))
}

fn value_text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect())
}

pub fn bare_etag(etag: &str) -> String {
    etag.trim().trim_start_matches("W/").trim_matches('"').to_owned()
}

pub fn quoted_etag(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// Returns the ETag, which every response about an object has, unlike the page of a proxy.
pub fn etag(headers: &HeaderMap) -> RemoteResult<String> {
    text(headers, "etag").as_deref().map(bare_etag).ok_or_else(|| lacks("ETag"))
}

pub fn version(headers: &HeaderMap) -> Option<String> {
    text(headers, "x-amz-version-id").filter(|id| !id.is_empty() && id != "null")
}

pub fn lacks(field: &str) -> RemoteError {
    RemoteError::new(RemoteErrorKind::Unavailable, format!("the response of the remote has no valid {field}"))
}

/// Returns the headers that describe a new object.
pub fn for_object(options: &PutOptions) -> Pairs {
    let stored = &options.headers;
    let standard = [
        ("content-type", &stored.content_type),
        ("content-encoding", &stored.content_encoding),
        ("content-language", &stored.content_language),
        ("content-disposition", &stored.content_disposition),
        ("cache-control", &stored.cache_control),
        ("expires", &stored.expires),
        ("x-amz-website-redirect-location", &stored.website_redirect_location),
        ("x-amz-storage-class", &options.storage_class),
    ];
    let mut headers = Pairs::new();
    for (name, value) in standard {
        let Some(value) = value else { continue };
        // Stores return these headers as they got them, so a value is encoded only if a header cannot carry it.
        let value = if value.contains(char::is_control) { encoded_word::encode(value).into() } else { value.clone() };
        headers.push((name.to_owned(), value));
    }
    for (name, value) in &stored.user_metadata {
        // Stores do not agree on the signature of repeated spaces.
        let value = if value.contains("  ") {
            format!("=?UTF-8?B?{}?=", STANDARD.encode(value))
        } else {
            encoded_word::encode(value).into()
        };
        headers.push((format!("{METADATA_PREFIX}{name}"), value));
    }
    if !options.tags.is_empty() {
        let tags: Vec<_> =
            options.tags.iter().map(|(key, value)| format!("{}={}", segment(key), segment(value))).collect();
        headers.push(("x-amz-tagging".to_owned(), tags.join("&")));
    }
    headers
}

pub fn for_conditions(options: &PutOptions) -> Pairs {
    let if_match = options.if_match.as_deref().map(|etag| ("if-match".to_owned(), quoted_etag(etag)));
    let if_absent = options.if_absent.then(|| ("if-none-match".to_owned(), "*".to_owned()));
    if_match.into_iter().chain(if_absent).collect()
}

/// Returns the description of the object, and the range of it that the response has.
pub fn parse_object(head: &Parts, options: &ReadOptions) -> RemoteResult<(RemoteHead, Range<u64>)> {
    let headers = &head.headers;
    let etag = etag(headers)?;
    if options.if_match.as_ref().is_some_and(|expected| *expected != etag) {
        return Err(RemoteError::new(RemoteErrorKind::PreconditionFailed, "the object of the remote has another ETag"));
    }
    let version = version(headers);
    if version.is_some() && options.version.is_some() && version != options.version {
        return Err(RemoteError::new(RemoteErrorKind::Unsupported, "the remote has sent another version"));
    }
    let (range, bytes) = if head.status == StatusCode::PARTIAL_CONTENT {
        text(headers, "content-range").as_deref().and_then(parse_content_range).ok_or_else(|| lacks("Content-Range"))?
    } else {
        let bytes = content_length(headers)?;
        (0..bytes, bytes)
    };
    let expected = match &options.range {
        Some(asked) if asked.start >= bytes => return Err(invalid_range()),
        Some(asked) => asked.start..asked.end.min(bytes),
        None => 0..bytes,
    };
    if range != expected {
        let message = format!("the remote has sent the bytes {range:?} instead of {expected:?}");
        return Err(RemoteError::new(RemoteErrorKind::Unsupported, message));
    }
    let modified = text(headers, "last-modified").as_deref().and_then(parse_http_date);
    let checksum = if options.wants_checksum { parse_checksum(headers, etag.contains('-')) } else { None };
    let head = RemoteHead {
        bytes,
        etag,
        modified_ms: modified.ok_or_else(|| lacks("Last-Modified"))?.saturating_mul(1000),
        version,
        headers: parse_stored(headers),
        tag_count: text(headers, "x-amz-tagging-count").and_then(|count| count.parse().ok()),
        storage_class: text(headers, "x-amz-storage-class"),
        is_encrypted: headers.keys().any(|name| name.as_str().starts_with("x-amz-server-side-encryption")),
        has_own_key: headers.contains_key("x-amz-server-side-encryption-customer-algorithm")
            || text(headers, "x-amz-server-side-encryption").is_some_and(|kind| kind != "AES256"),
        checksum,
        lock: parse_lock(headers)?,
    };
    Ok((head, range))
}

/// Returns `None` also if the response does not tell a checksum of the parts from one of the whole object, as Garage's.
fn parse_checksum(headers: &HeaderMap, has_parts: bool) -> Option<Checksum> {
    let (algorithm, encoded) =
        CHECKSUM_HEADERS.into_iter().find_map(|(name, algorithm)| Some((algorithm, text(headers, name)?)))?;
    let kind = match text(headers, "x-amz-checksum-type").as_deref() {
        _ if encoded.contains('-') => ChecksumType::Composite,
        Some("COMPOSITE") => ChecksumType::Composite,
        Some("FULL_OBJECT") => ChecksumType::FullObject,
        _ if has_parts => return None,
        _ => ChecksumType::FullObject,
    };
    let value = STANDARD.decode(encoded.split('-').next()?).ok()?;
    (value.len() == algorithm.value_bytes()).then_some(Checksum { algorithm, kind, value })
}

/// Returns whether a response has the ETag of a multipart object, and counts as many parts as that ETag does.
pub fn counts_parts_of(headers: &HeaderMap, expected: &str) -> bool {
    let count = text(headers, "x-amz-mp-parts-count");
    etag(headers).is_ok_and(|etag| etag == expected)
        && expected.rsplit_once('-').is_some_and(|(_, parts)| Some(parts) == count.as_deref())
}

pub fn content_range(headers: &HeaderMap) -> Option<Range<u64>> {
    Some(parse_content_range(&text(headers, "content-range")?)?.0)
}

/// A proxy may have replaced the header `Server`.
pub fn is_minio(headers: &HeaderMap) -> bool {
    text(headers, "server").is_some_and(|name| name.starts_with("MinIO"))
        || (headers.contains_key("x-amz-id-2") && headers.contains_key("x-ratelimit-remaining"))
}

fn parse_lock(headers: &HeaderMap) -> RemoteResult<ObjectLock> {
    let mode = match text(headers, "x-amz-object-lock-mode").as_deref() {
        Some("GOVERNANCE") => Some(RetentionMode::Governance),
        Some("COMPLIANCE") => Some(RetentionMode::Compliance),
        _ => None,
    };
    let retention = mode.map(|mode| {
        let until_s = text(headers, "x-amz-object-lock-retain-until-date").as_deref().and_then(parse_iso_8601);
        until_s.map(|until_s| Retention { mode, until_s }).ok_or_else(|| lacks("end of retention"))
    });
    let legal_hold = text(headers, "x-amz-object-lock-legal-hold").map(|hold| hold == "ON");
    Ok(ObjectLock { retention: retention.transpose()?, legal_hold })
}

pub fn content_length(headers: &HeaderMap) -> RemoteResult<u64> {
    text(headers, "content-length").and_then(|length| length.parse().ok()).ok_or_else(|| lacks("Content-Length"))
}

pub fn invalid_range() -> RemoteError {
    RemoteError::new(RemoteErrorKind::InvalidRange, "the range has no byte of the object")
}

/// Parses `bytes FIRST-LAST/SIZE`.
fn parse_content_range(text: &str) -> Option<(Range<u64>, u64)> {
    let (range, bytes) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let range = first.parse::<u64>().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    let bytes = bytes.parse().ok()?;
    (!range.is_empty() && range.end <= bytes).then_some((range, bytes))
}

fn parse_stored(headers: &HeaderMap) -> ObjectHeaders {
    let mut user_metadata = Pairs::new();
    for name in headers.keys() {
        let Some(short) = name.as_str().strip_prefix(METADATA_PREFIX) else { continue };
        let values = headers.get_all(name).iter().map(|value| encoded_word::decode(&value_text(value.as_bytes())));
        user_metadata.push((short.to_owned(), values.collect::<Vec<_>>().join(",")));
    }
    ObjectHeaders {
        content_type: text(headers, "content-type"),
        content_encoding: text(headers, "content-encoding"),
        content_language: text(headers, "content-language"),
        content_disposition: text(headers, "content-disposition"),
        cache_control: text(headers, "cache-control"),
        expires: text(headers, "expires"),
        website_redirect_location: text(headers, "x-amz-website-redirect-location"),
        user_metadata,
    }
}
