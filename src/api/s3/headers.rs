//! Headers of objects: which are stored, which are returned, and which a request may override in its response.
//! `request_fields` decides which headers are refused.

pub mod hoisted;
pub mod user_metadata;

use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_TYPE, EXPIRES};
use http::{HeaderMap, HeaderName, HeaderValue};
use onggi_cluster::metadata::object::{ObjectHeaders, StorageClass};

use crate::checksum::request::is_checksum_header;
use crate::error::{ErrorCode, Result, S3Error};
use crate::router::Query;

/// The type that AWS returns for an object stored without a Content-Type.
pub const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";
const STORAGE_CLASS: HeaderName = HeaderName::from_static("x-amz-storage-class");
const WEBSITE_REDIRECT: HeaderName = HeaderName::from_static("x-amz-website-redirect-location");

/// Returns the headers that PutObject, CreateMultipartUpload, CopyObject with new metadata and the form upload store.
pub fn object_headers(headers: &HeaderMap) -> Result<ObjectHeaders> {
    Ok(ObjectHeaders {
        content_type: text(headers, &CONTENT_TYPE),
        content_encoding: text(headers, &CONTENT_ENCODING).and_then(|value| without_aws_chunked(&value)),
        content_language: text(headers, &CONTENT_LANGUAGE),
        content_disposition: text(headers, &CONTENT_DISPOSITION),
        cache_control: text(headers, &CACHE_CONTROL),
        expires: text(headers, &EXPIRES),
        website_redirect_location: redirect_location(headers)?,
        user_metadata: user_metadata::parse(headers)?,
    })
}

/// Parses `x-amz-website-redirect-location`.
pub fn redirect_location(headers: &HeaderMap) -> Result<Option<String>> {
    let location = text(headers, &WEBSITE_REDIRECT);
    let has_valid_prefix =
        |location: &String| ["/", "http://", "https://"].iter().any(|prefix| location.starts_with(prefix));
    if location.as_ref().is_none_or(has_valid_prefix) {
        Ok(location)
    } else {
        Err(S3Error::new(ErrorCode::InvalidRedirectLocation))
    }
}

/// Parses `x-amz-storage-class`. The services check that the class exists.
pub fn storage_class(headers: &HeaderMap) -> Result<Option<StorageClass>> {
    let Some(value) = headers.get(&STORAGE_CLASS) else { return Ok(None) };
    let name = String::from_utf8_lossy(value.as_bytes());
    match StorageClass::parse(&name) {
        Some(class) => Ok(Some(class)),
        None => Err(S3Error::new(ErrorCode::InvalidStorageClass).field("StorageClassRequested", name)),
    }
}

/// Writes the storage class of an object, unless it is the default (Amazon S3 API Reference, "HeadObject").
pub fn write_storage_class(class: StorageClass, reply: &mut HeaderMap) {
    if class != StorageClass::Standard
        && let Ok(name) = HeaderValue::from_str(class.as_str())
    {
        reply.insert(STORAGE_CLASS, name);
    }
}

/// Adds the stored headers to a response of GetObject or HeadObject.
pub fn write_object_headers(stored: &ObjectHeaders, reply: &mut HeaderMap) {
    let content_type = stored.content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE);
    insert(reply, CONTENT_TYPE, Some(content_type));
    insert(reply, CONTENT_ENCODING, stored.content_encoding.as_deref());
    insert(reply, CONTENT_LANGUAGE, stored.content_language.as_deref());
    insert(reply, CONTENT_DISPOSITION, stored.content_disposition.as_deref());
    insert(reply, CACHE_CONTROL, stored.cache_control.as_deref());
    insert(reply, EXPIRES, stored.expires.as_deref());
    insert(reply, WEBSITE_REDIRECT, stored.website_redirect_location.as_deref());
    user_metadata::write(&stored.user_metadata, reply);
}

/// Applies `response-content-type=…` and the five similar parameters, which override stored headers in this response.
pub fn override_from_query(query: &Query, reply: &mut HeaderMap) -> Result<()> {
    let overrides = [
        ("response-content-type", CONTENT_TYPE),
        ("response-content-language", CONTENT_LANGUAGE),
        ("response-expires", EXPIRES),
        ("response-cache-control", CACHE_CONTROL),
        ("response-content-disposition", CONTENT_DISPOSITION),
        ("response-content-encoding", CONTENT_ENCODING),
    ];
    for (parameter, header) in overrides {
        let Some(value) = query.get(parameter) else { continue };
        // Control characters would let a client inject headers into the response.
        let Ok(header_value) = HeaderValue::from_bytes(value.as_bytes()) else {
            return Err(S3Error::invalid_argument("The value is not valid in a header.", parameter, value));
        };
        reply.insert(header, header_value);
    }
    Ok(())
}

/// Refuses `x-amz-*` headers that are not UTF-8, because operations would treat them as missing. User metadata may have
/// any encoding.
pub fn require_text(headers: &HeaderMap) -> Result<()> {
    let is_read = |name: &str| name.starts_with("x-amz-") && !name.starts_with("x-amz-meta-");
    let is_text = |value: &HeaderValue| std::str::from_utf8(value.as_bytes()).is_ok();
    match headers.iter().find(|(name, value)| is_read(name.as_str()) && !is_text(value)) {
        Some((name, _)) => Err(S3Error::invalid_argument("The header is not valid UTF-8.", name.as_str(), "")),
        None => Ok(()),
    }
}

/// Headers that verify the body or its sender. As on AWS, an empty value counts as wrong, not as missing.
const VERIFYING_HEADERS: &[&str] = &["authorization", "content-md5", "x-amz-content-sha256"];

/// Returns whether an empty header is treated as missing. Applications often send optional settings as empty text. User
/// metadata may be empty.
pub fn is_unset(name: &str, value: &[u8]) -> bool {
    let may_be_empty =
        || VERIFYING_HEADERS.contains(&name) || is_checksum_header(name) || name.starts_with("x-amz-meta-");
    value.trim_ascii().is_empty() && !may_be_empty()
}

/// Removes empty headers. This must follow the verification of the signature, which covers them.
pub fn remove_unset(headers: &mut HeaderMap) {
    if !headers.values().any(|value| value.as_bytes().trim_ascii().is_empty()) {
        return;
    }
    let is_unset =
        |name: &&HeaderName| headers.get_all(*name).iter().all(|value| is_unset(name.as_str(), value.as_bytes()));
    let unset: Vec<_> = headers.keys().filter(is_unset).cloned().collect();
    for name in unset {
        headers.remove(name);
    }
}

/// Returns the content codings of the object as written by the client, without `aws-chunked`, which only describes the
/// transfer. Returns `None` if nothing is left.
pub fn without_aws_chunked(value: &str) -> Option<String> {
    let kept: Vec<_> = value.split(',').filter(|coding| !coding.trim().eq_ignore_ascii_case("aws-chunked")).collect();
    let is_empty = kept.iter().all(|coding| coding.trim().is_empty());
    (!is_empty).then(|| kept.join(",").trim().to_owned())
}

pub fn is_aws_chunked(headers: &HeaderMap) -> bool {
    let values = headers.get_all(CONTENT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| coding.trim().eq_ignore_ascii_case("aws-chunked"))
}

/// Returns the first value of a header. `name` must be in lower case. Most headers that an operation asks for are
/// missing, and comparing the few names of a request is several times as fast as parsing and hashing `name`.
pub fn first_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a HeaderValue> {
    debug_assert!(!name.bytes().any(|byte| byte.is_ascii_uppercase()), "{name} is not in lower case");
    headers.get(headers.keys().find(|present| present.as_str() == name)?)
}

/// Returns a header as text, decoded as UTF-8 if it is valid, and otherwise as ISO 8859-1. Repeated headers are joined.
/// An empty header counts as missing.
pub fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let value = headers.get_all(name).iter().map(value_text).reduce(|joined, next| joined + "," + next.as_str())?;
    (!value.is_empty()).then_some(value)
}

fn value_text(value: &HeaderValue) -> String {
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) => text.trim().to_owned(),
        Err(_) => value.as_bytes().iter().map(|&byte| char::from(byte)).collect::<String>().trim().to_owned(),
    }
}

fn insert(reply: &mut HeaderMap, name: HeaderName, value: Option<&str>) {
    // Stored values come from headers, so the conversion succeeds.
    if let Some(value) = value.and_then(|value| HeaderValue::from_bytes(value.as_bytes()).ok()) {
        reply.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http::{HeaderMap, HeaderValue};

    use crate::headers::{
        is_aws_chunked, object_headers, override_from_query, remove_unset, require_text, without_aws_chunked,
        write_object_headers,
    };
    use crate::router::Query;

    #[test]
    fn stored_headers_round_trip() {
        let mut request = HeaderMap::new();
        for (name, value) in [
            ("content-type", "text/plain; charset=utf-8"),
            ("content-encoding", "gzip, aws-chunked"),
            ("cache-control", "max-age=3600"),
            ("cache-control", "private"),
            ("content-disposition", "attachment; filename=\"a b\""),
            ("content-language", ""),
            ("expires", "not a date at all"),
            ("x-amz-meta-colour", "green"),
            ("authorization", "AWS4-HMAC-SHA256 …"),
        ] {
            request.append(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        let mut reply = HeaderMap::new();
        write_object_headers(&object_headers(&request).unwrap(), &mut reply);
        let mut lines: Vec<_> =
            reply.iter().map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap())).collect();
        lines.sort();
        expect![[r#"
            cache-control: max-age=3600,private
            content-disposition: attachment; filename="a b"
            content-encoding: gzip
            content-type: text/plain; charset=utf-8
            expires: not a date at all
            x-amz-meta-colour: green
        "#]]
        .assert_eq(&lines.concat());
    }

    #[test]
    fn without_stored_headers_only_the_default_content_type_is_sent() {
        let mut reply = HeaderMap::new();
        write_object_headers(&object_headers(&HeaderMap::new()).unwrap(), &mut reply);
        assert_eq!(reply.len(), 1);
        assert_eq!(reply["content-type"], "binary/octet-stream");
    }

    #[test]
    fn framing_is_not_a_coding_of_the_object() {
        assert_eq!(without_aws_chunked("aws-chunked"), None);
        assert_eq!(without_aws_chunked("AWS-Chunked, ,"), None);
        assert_eq!(without_aws_chunked("gzip,aws-chunked").as_deref(), Some("gzip"));
        assert_eq!(without_aws_chunked("aws-chunked, deflate, gzip").as_deref(), Some("deflate, gzip"));
        assert_eq!(without_aws_chunked("deflate, aws-chunked,gzip").as_deref(), Some("deflate,gzip"));
        assert_eq!(without_aws_chunked("deflate, gzip").as_deref(), Some("deflate, gzip"));
        let mut headers = HeaderMap::new();
        headers.append("content-encoding", HeaderValue::from_static("gzip"));
        assert!(!is_aws_chunked(&headers));
        headers.append("content-encoding", HeaderValue::from_static("aws-chunked"));
        assert!(is_aws_chunked(&headers));
    }

    #[test]
    fn empty_headers_count_as_absent() {
        let mut headers = HeaderMap::new();
        for name in ["if-match", "range", "x-amz-acl", "x-amz-storage-class", "x-amz-checksum-mode"] {
            headers.insert(name, HeaderValue::from_static(" "));
        }
        let kept = ["authorization", "content-md5", "x-amz-checksum-crc32", "x-amz-meta-a"];
        for name in kept {
            headers.insert(name, HeaderValue::from_static(""));
        }
        headers.append("if-none-match", HeaderValue::from_static(""));
        headers.append("if-none-match", HeaderValue::from_static("*"));
        remove_unset(&mut headers);
        let mut names: Vec<_> = headers.keys().map(|name| name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["authorization", "content-md5", "if-none-match", "x-amz-checksum-crc32", "x-amz-meta-a"]);
    }

    #[test]
    fn overrides_replace_headers_and_cannot_split_the_response() {
        let mut reply = HeaderMap::new();
        write_object_headers(&object_headers(&HeaderMap::new()).unwrap(), &mut reply);
        let query = Query::parse("response-content-type=text%2Fhtml&response-expires=never").unwrap();
        override_from_query(&query, &mut reply).unwrap();
        assert_eq!(reply["content-type"], "text/html");
        assert_eq!(reply["expires"], "never");
        let query = Query::parse("response-content-type=a%0D%0Aset-cookie%3Ab").unwrap();
        assert!(override_from_query(&query, &mut reply).is_err());
    }

    #[test]
    fn malformed_headers_are_refused() {
        let refused = |name: &'static str, value: &[u8]| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_bytes(value).unwrap());
            require_text(&headers).is_err()
        };
        assert!(refused("x-amz-tagging", b"name=Gr\xfc\xdfe"));
        assert!(!refused("x-amz-tagging", "name=Grüße".as_bytes()));
        assert!(!refused("x-amz-meta-name", b"Gr\xfc\xdfe"));
        assert!(!refused("content-disposition", b"Gr\xfc\xdfe"));
    }

    #[test]
    fn redirect_locations() {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-website-redirect-location", HeaderValue::from_static("/other"));
        assert_eq!(object_headers(&headers).unwrap().website_redirect_location.as_deref(), Some("/other"));
        headers.insert("x-amz-website-redirect-location", HeaderValue::from_static("javascript:1"));
        assert!(object_headers(&headers).is_err());
    }
}
