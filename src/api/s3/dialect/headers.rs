//! Headers in MinIO's dialect: which are ignored, and how those of an object are stored and served. Values are kept as
//! they were sent, without decoding or encoding words (RFC 2047).
//!
//! Invariant: storing never fails because of the characters in a name or a value, and no stored value splits a header.

use std::borrow::Cow;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{
    CONTENT_ENCODING, CONTENT_TYPE, EXPIRES, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE, RANGE,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use onggi_cluster::metadata::object::{ObjectHeaders, Pairs};
use onggi_formats::http::encoded_word;
use onggi_formats::http::timestamp::{http_date, parse_date, parse_http_date, unix_seconds};

use crate::auth::post_form::PostForm;
use crate::checksum::request::is_checksum_header;
use crate::dialect::snowball;
use crate::error::{ErrorCode, Result};
use crate::headers::{DEFAULT_CONTENT_TYPE, is_aws_chunked, redirect_location, without_aws_chunked};
use crate::router::Operation;
use crate::{reply, request_fields};

const AMAZON_METADATA: &str = "x-amz-meta-";
const MINIO_METADATA: &str = "x-minio-meta-";
/// Replaces `MINIO_METADATA` in a stored name. No header name has a colon.
const STORED_MINIO_METADATA: &str = "minio:";
/// The most bytes of user metadata in the headers of a request. MinIO has no such limit for forms and archives.
const METADATA_BYTES_MAX: usize = 2048;
/// A value that is not UTF-8 is stored as an encoded word with this start (RFC 1428).
const UNKNOWN_CHARSET: &str = "=?unknown-8bit?B?";
const REDIRECT: &str = "x-amz-website-redirect-location";
/// Makes CreateBucket succeed if the bucket exists.
pub(crate) const FORCE_CREATE: &str = "x-minio-force-create";

/// Removes the headers that MinIO ignores and Onggi would refuse, and rewrites those that it reads differently.
/// This must follow the verification of the signature.
pub(crate) fn translate(operation: Operation, headers: &mut HeaderMap) {
    headers.remove("x-amz-expected-bucket-owner");
    headers.remove("x-amz-source-expected-bucket-owner");
    if redirect_location(headers).is_err() {
        headers.remove(REDIRECT);
    }
    if !headers.keys().any(|name| name == "x-amz-trailer" || is_checksum_header(name.as_str())) {
        headers.remove("x-amz-sdk-checksum-algorithm");
    }
    // Without the length of a payload, the coding is only a label that the client has taken from another object.
    if is_aws_chunked(headers) && !headers.contains_key("x-amz-decoded-content-length") {
        let codings = crate::headers::text(headers, &CONTENT_ENCODING).as_deref().and_then(without_aws_chunked);
        headers.remove(CONTENT_ENCODING);
        if let Some(codings) = codings {
            reply::insert(headers, CONTENT_ENCODING, codings);
        }
    }
    match operation {
        Operation::PutObject | Operation::CopyObject | Operation::CompleteMultipartUpload | Operation::DeleteObject => {
            headers.remove(IF_MODIFIED_SINCE);
            headers.remove(IF_UNMODIFIED_SINCE);
            if operation == Operation::DeleteObject {
                headers.remove(IF_NONE_MATCH);
            }
        }
        Operation::GetObject | Operation::HeadObject => {
            if headers.get(RANGE).is_some_and(is_reversed_range) {
                // MinIO answers as to any other range that no object satisfies.
                headers.insert(RANGE, HeaderValue::from_static("bytes=-0"));
            }
            // MinIO does not ignore a date in the future.
            let since = headers.get(IF_MODIFIED_SINCE).and_then(|value| value.to_str().ok()).and_then(parse_date);
            let now = unix_seconds(SystemTime::now());
            if since.is_some_and(|since| since > now) {
                reply::insert(headers, IF_MODIFIED_SINCE, http_date(now * 1000));
            }
        }
        _ => {}
    }
}

fn is_reversed_range(value: &HeaderValue) -> bool {
    let ends = value.to_str().ok().and_then(|text| text.strip_prefix("bytes=")?.split_once('-'));
    ends.is_some_and(|(first, last)| matches!((first.parse::<u64>(), last.parse::<u64>()), (Ok(a), Ok(b)) if a > b))
}

/// Like `request_fields::check_headers`, but accepts the headers that only MinIO's dialect supports.
pub(crate) fn check(operation: Operation, headers: &HeaderMap) -> Result<()> {
    let is_supported =
        |name: &str| name.starts_with(MINIO_METADATA) || name == snowball::AUTO_EXTRACT || name == FORCE_CREATE;
    request_fields::check_headers(operation, headers.iter().filter(|(name, _)| !is_supported(name.as_str())))
}

/// Returns the headers that a request stores with an object.
pub(crate) fn from_request(headers: &HeaderMap) -> Result<ObjectHeaders> {
    let metadata_bytes = |(name, value): (&HeaderName, &HeaderValue)| {
        metadata_name(name.as_str()).map_or(0, |name| name.len() + value.len())
    };
    if headers.iter().map(metadata_bytes).sum::<usize>() > METADATA_BYTES_MAX {
        return Err(ErrorCode::MetadataTooLarge.into());
    }
    let stored = to_stored(headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    Ok(ObjectHeaders { website_redirect_location: redirect_location(headers)?, ..stored })
}

/// Returns the fields of a form that control the write, as headers, and those that are stored with the object.
pub(crate) fn from_form(form: &PostForm) -> Result<(HeaderMap, ObjectHeaders)> {
    let is_stored = |name: &str| metadata_name(name).is_some() || slot(&mut ObjectHeaders::default(), name).is_some();
    let mut headers = form.without(is_stored).to_headers()?;
    translate(Operation::PutObject, &mut headers);
    check(Operation::PutObject, &headers)?;
    let mut stored = to_stored(form.iter().map(|(name, value)| (name, value.as_bytes())));
    stored.content_type.get_or_insert_with(|| "application/octet-stream".to_owned());
    stored.website_redirect_location = redirect_location(&headers)?;
    Ok((headers, stored))
}

/// Picks what is stored with an object from headers, form fields or MinIO's metadata. Names may have any case.
pub fn to_stored<'a>(fields: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> ObjectHeaders {
    let mut stored = ObjectHeaders::default();
    for (name, value) in fields {
        let name = name.to_ascii_lowercase();
        if let Some(name) = metadata_name(&name) {
            match stored.user_metadata.iter_mut().find(|(existing, _)| *existing == name) {
                Some((_, existing)) => *existing = joined(existing, value),
                None => stored.user_metadata.push((name, to_text(value))),
            }
        } else if let Some(slot) = slot(&mut stored, &name)
            && !value.is_empty()
        {
            *slot = Some(slot.as_deref().map_or_else(|| to_text(value), |existing| joined(existing, value)));
        }
    }
    stored.content_encoding = stored.content_encoding.as_deref().and_then(without_aws_chunked);
    stored
}

fn metadata_name(header: &str) -> Option<String> {
    match header.strip_prefix(MINIO_METADATA) {
        Some(name) => Some(format!("{STORED_MINIO_METADATA}{name}")),
        None => header.strip_prefix(AMAZON_METADATA).map(str::to_owned),
    }
}

fn slot<'a>(stored: &'a mut ObjectHeaders, header: &str) -> Option<&'a mut Option<String>> {
    match header {
        "content-type" => Some(&mut stored.content_type),
        "content-encoding" => Some(&mut stored.content_encoding),
        "content-language" => Some(&mut stored.content_language),
        "content-disposition" => Some(&mut stored.content_disposition),
        "cache-control" => Some(&mut stored.cache_control),
        "expires" => Some(&mut stored.expires),
        _ => None,
    }
}

fn joined(existing: &str, value: &[u8]) -> String {
    let mut bytes = to_bytes(existing).into_owned();
    bytes.push(b',');
    bytes.extend_from_slice(value);
    to_text(&bytes)
}

fn to_text(value: &[u8]) -> String {
    match std::str::from_utf8(value) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("{UNKNOWN_CHARSET}{}?=", STANDARD.encode(value)),
    }
}

/// Returns the bytes that the client sent for a stored value.
pub(crate) fn to_bytes(text: &str) -> Cow<'_, [u8]> {
    let word = text.strip_prefix(UNKNOWN_CHARSET).and_then(|rest| rest.strip_suffix("?="));
    let bytes = word.and_then(|word| STANDARD.decode(word).ok()).filter(|bytes| std::str::from_utf8(bytes).is_err());
    bytes.map_or(Cow::Borrowed(text.as_bytes()), Cow::Owned)
}

/// Returns the stored headers that describe the content, except for `Expires`.
pub(crate) fn content_fields(stored: &ObjectHeaders) -> impl Iterator<Item = (&'static str, &str)> {
    let fields = [
        ("content-type", Some(stored.content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE))),
        ("content-encoding", stored.content_encoding.as_deref()),
        ("content-language", stored.content_language.as_deref()),
        ("content-disposition", stored.content_disposition.as_deref()),
        ("cache-control", stored.cache_control.as_deref()),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

/// Returns the user metadata with the names of its headers, in lower case.
pub(crate) fn metadata_fields(stored: &ObjectHeaders) -> impl Iterator<Item = (String, &str)> {
    stored.user_metadata.iter().map(|(name, value)| match name.strip_prefix(STORED_MINIO_METADATA) {
        Some(name) => (format!("{MINIO_METADATA}{name}"), value.as_str()),
        None => (format!("{AMAZON_METADATA}{name}"), value.as_str()),
    })
}

/// Adds the stored headers to a response. As in MinIO, a name that HTTP cannot carry is left out, and so is an `Expires`
/// that is not an HTTP date.
pub(crate) fn write(stored: &ObjectHeaders, reply: &mut HeaderMap) {
    reply.insert(CONTENT_TYPE, HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
    let redirect = stored.website_redirect_location.as_deref().map(|location| (REDIRECT, location));
    for (name, value) in content_fields(stored).chain(redirect) {
        if let Some(value) = header_value(value) {
            reply.insert(name, value);
        }
    }
    if let Some(seconds) = stored.expires.as_deref().and_then(parse_http_date) {
        reply::insert(reply, EXPIRES, http_date(seconds * 1000));
    }
    for (name, value) in metadata_fields(stored) {
        if let (Ok(name), Some(value)) = (HeaderName::try_from(name), header_value(value)) {
            reply.append(name, value);
        }
    }
}

/// Adds the tags to the response of a read that asks for them, as `mc mirror` and `mc cp` do.
pub(crate) fn write_requested_tags(request: &HeaderMap, tags: &Pairs, reply: &mut HeaderMap) {
    if request.get("x-amz-tagging-directive").is_some_and(|directive| directive == "ACCESS") {
        let encoded = form_urlencoded::Serializer::new(String::new()).extend_pairs(tags).finish();
        reply::insert(reply, HeaderName::from_static("x-amz-tagging"), encoded);
    }
}

/// Line breaks become spaces. A value with other control characters becomes an encoded word.
fn header_value(text: &str) -> Option<HeaderValue> {
    let on_one_line = |byte: &u8| if matches!(*byte, b'\r' | b'\n') { b' ' } else { *byte };
    let line: Vec<u8> = to_bytes(text).iter().map(on_one_line).collect();
    let value = HeaderValue::from_bytes(line.trim_ascii());
    value.or_else(|_| HeaderValue::from_str(&encoded_word::encode(text))).ok()
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use crate::auth::post_form::PostForm;
    use crate::dialect::headers::{check, from_form, to_stored, translate, write};
    use crate::router::Operation;

    fn served(name: &str, value: &[u8]) -> Option<Vec<u8>> {
        let mut reply = HeaderMap::new();
        write(&to_stored([(name, value)]), &mut reply);
        reply.get(name).map(|value| value.as_bytes().to_vec())
    }

    #[test]
    fn values_are_served_as_they_were_sent() {
        let values: [&[u8]; 4] = ["Grüße".as_bytes(), b"Gr\xfc\xdfe", b"=?UTF-8?B?w6Q=?=", b"=?unknown-8bit?B?YQ==?="];
        for name in ["x-amz-meta-a", "x-minio-meta-a", "content-disposition"] {
            for value in values {
                assert_eq!(served(name, value).unwrap(), value, "{name}");
            }
        }
        assert_eq!(served("expires", b"0"), None);
    }

    #[test]
    fn framing_without_a_streaming_signature_stays_refused() {
        let mut headers = HeaderMap::new();
        for (is_framed, expected) in [(false, "gzip"), (true, "aws-chunked,gzip")] {
            headers.insert("content-encoding", HeaderValue::from_static("aws-chunked,gzip"));
            if is_framed {
                headers.insert("x-amz-decoded-content-length", HeaderValue::from_static("1"));
            }
            translate(Operation::PutObject, &mut headers);
            assert_eq!(headers["content-encoding"], expected);
        }
    }

    #[test]
    fn no_value_splits_a_header() {
        assert_eq!(served("x-amz-meta-a", b"a\r\nb: c\n").unwrap(), b"a  b: c");
        assert_eq!(served("content-type", b"a\x01b").unwrap(), b"=?UTF-8?B?YQFi?=");
    }

    #[test]
    fn forms_store_what_headers_cannot_carry() {
        let form = PostForm::from_fields(&[("x-amz-meta-taken by", "a\nb"), ("acl", "private")]);
        let (headers, stored) = from_form(&form).unwrap();
        assert_eq!(headers.len(), 1);
        assert_eq!(stored.user_metadata, [("taken by".to_owned(), "a\nb".to_owned())]);
    }

    #[test]
    fn headers_with_an_effect_in_minio_are_never_dropped() {
        for name in ["x-minio-source-mtime", "x-minio-extract", "x-minio-force-delete"] {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static("true"));
            translate(Operation::DeleteObject, &mut headers);
            assert!(check(Operation::DeleteObject, &headers).is_err(), "{name}");
        }
    }
}
