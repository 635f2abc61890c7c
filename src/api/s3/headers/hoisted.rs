//! Hoisted headers: SDKs that presign a request move its headers into the query, where they are signed. They have the
//! same meaning there. An exception is the checksum of an upload: the body is not known when the URL is signed, so SDKs
//! sign the checksum of an empty one.

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::checksum::request::is_checksum_header;
use crate::error::{Result, S3Error};
use crate::headers::is_unset;
use crate::router::{Operation, Query};

/// Parameters of the signature itself, which are not headers.
const SIGNATURE_PARAMETERS: &[&str] = &[
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
    "x-amz-security-token",
    "x-amz-content-sha256",
];

/// The hoisted headers other than `x-amz-*`. Version 2 signs only the first two of them.
const CONTENT: &[&str] =
    &["content-type", "content-md5", "content-disposition", "content-encoding", "content-language", "cache-control"];
const CONDITIONS: &[&str] = &["if-match", "if-none-match"];

/// Returns whether a parameter of a presigned request (Version 4) is a hoisted header whose name does not begin with
/// `x-amz-`.
pub fn is_ordinary_header(parameter: &str) -> bool {
    let is_named = |name: &&str| name.eq_ignore_ascii_case(parameter);
    CONTENT.iter().chain(CONDITIONS).any(is_named)
}

/// Adds the hoisted headers of a verified presigned request. A header that is also in the query is refused: the
/// signature covers both, so whoever forwards the request could choose between them.
pub fn add_to(headers: &mut HeaderMap, query: &Query, operation: Operation) -> Result<()> {
    let is_upload = matches!(operation, Operation::PutObject | Operation::UploadPart);
    let is_read = matches!(operation, Operation::GetObject | Operation::HeadObject);
    for (name, value) in query.iter() {
        let lower = name.to_ascii_lowercase();
        let name = lower.as_str();
        // Clients also send these as headers. The header then takes precedence, because Version 2 signs it.
        let is_content = CONTENT.contains(&name) && !headers.contains_key(name);
        // Browsers add their own conditions to reads.
        let is_condition = CONDITIONS.contains(&name) && !is_read;
        let is_header = is_content || is_condition || name.starts_with("x-amz-");
        if !is_header || SIGNATURE_PARAMETERS.contains(&name) || is_unset(name, value.as_bytes()) {
            continue;
        }
        if is_upload && (is_checksum_header(name) || matches!(name, "x-amz-sdk-checksum-algorithm" | "x-amz-trailer")) {
            continue;
        }
        let (Ok(name), Ok(header_value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()))
        else {
            return Err(S3Error::invalid_argument("The parameter is not a valid header.", "x-amz-", value));
        };
        if headers.contains_key(&name) {
            return Err(S3Error::invalid_argument("The header was specified more than once.", name.as_str(), value));
        }
        headers.insert(name, header_value);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use crate::headers::hoisted::add_to;
    use crate::router::{Operation, Query};

    fn hoisted(operation: Operation, query: &str, headers: &[(&'static str, &'static str)]) -> String {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_static(value)));
        let mut headers: HeaderMap = headers.collect();
        match add_to(&mut headers, &Query::parse(query).unwrap(), operation) {
            Err(error) => error.code.as_str().to_owned(),
            Ok(()) => {
                let mut lines: Vec<_> =
                    headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
                lines.sort();
                lines.join(", ")
            }
        }
    }

    #[test]
    fn signed_parameters_become_headers() {
        let put = |query: &str| hoisted(Operation::PutObject, query, &[]);
        assert_eq!(put("X-Amz-Date=1&X-Amz-Signature=2&X-Amz-Meta-A=signed&x-id=PutObject"), "x-amz-meta-a: signed");
        assert_eq!(put("x-amz-acl=&x-amz-meta-a="), "x-amz-meta-a: ");
        assert_eq!(put("x-amz-a=1&X-Amz-A=2"), "InvalidArgument");
        assert_eq!(put("x-amz-meta-a=%0A"), "InvalidArgument");
        assert_eq!(put("x-amz-meta-%20=1"), "InvalidArgument");
        assert_eq!(put("Content-Type=a/b&Cache-Control=no-store"), "cache-control: no-store, content-type: a/b");
        let both = |name, value| hoisted(Operation::PutObject, "x-amz-meta-a=1&content-type=a/b", &[(name, value)]);
        assert_eq!(both("x-amz-meta-a", "1"), "InvalidArgument");
        assert_eq!(both("content-type", "c/d"), "content-type: c/d, x-amz-meta-a: 1");
    }

    #[test]
    fn checksums_of_the_empty_body_at_signing_are_ignored() {
        let query = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32&x-amz-checksum-mode=ENABLED";
        assert_eq!(hoisted(Operation::PutObject, query, &[]), "x-amz-checksum-mode: ENABLED");
        assert_eq!(hoisted(Operation::UploadPart, query, &[]), "x-amz-checksum-mode: ENABLED");
        let document = hoisted(Operation::DeleteObjects, query, &[]);
        assert!(
            document.contains("x-amz-checksum-crc32: AAAAAA=="),
            "the checksum of a document is known when it is signed: {document}"
        );
    }

    #[test]
    fn conditions_of_writes_hold() {
        let once = "If-None-Match=%2A";
        assert_eq!(hoisted(Operation::PutObject, once, &[]), "if-none-match: *");
        assert_eq!(hoisted(Operation::PutObject, once, &[("if-none-match", "\"a\"")]), "InvalidArgument");
        assert_eq!(hoisted(Operation::GetObject, once, &[]), "");
    }
}
