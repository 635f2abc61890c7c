//! Targets: the bucket and key of a path-style or virtual-hosted-style request. The services decide which names are
//! valid.
//!
//! Invariant: a key is decoded once and not normalized. `//`, `.` and `..` have no special meaning.

use http::{HeaderMap, Method, Uri};

use crate::error::{ErrorCode, Result, S3Error};
use crate::router::operation::Marker;
use crate::router::query::decode;
use crate::router::{Operation, Query, Route, parse_verb};
use onggi_services::{BucketName, ObjectKey};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Service,
    Bucket { bucket: BucketName },
    Object { bucket: BucketName, key: String },
}

impl Target {
    /// Finds the target. `raw_path` is the path in the request line, and `host` is the Host header or `:authority`.
    pub fn parse(raw_path: &str, host: &str, base_domains: &[String]) -> Result<Self> {
        let path = raw_path.strip_prefix('/').unwrap_or(raw_path);
        let (bucket, raw_key) = match virtual_host_bucket(host, base_domains) {
            Some(bucket) => (bucket.to_ascii_lowercase(), path),
            None if path.is_empty() => return Ok(Target::Service),
            None => {
                let (bucket, raw_key) = path.split_once('/').unwrap_or((path, ""));
                (decode(bucket)?, raw_key)
            }
        };
        let bucket = BucketName::parse(&bucket)?;
        if raw_key.is_empty() {
            return Ok(Target::Bucket { bucket });
        }
        let key = decode(raw_key)?;
        check_key(&key)?;
        Ok(Target::Object { bucket, key })
    }

    pub fn bucket(&self) -> Result<&BucketName> {
        match self {
            Target::Bucket { bucket } | Target::Object { bucket, .. } => Ok(bucket),
            Target::Service => Err(S3Error::new(ErrorCode::InvalidURI)),
        }
    }

    pub fn key(&self) -> Option<&str> {
        match self {
            Target::Object { key, .. } => Some(key),
            Target::Service | Target::Bucket { .. } => None,
        }
    }

    pub fn object(&self) -> Result<(&BucketName, &str)> {
        match self {
            Target::Object { bucket, key } => Ok((bucket, key)),
            Target::Service | Target::Bucket { .. } => Err(S3Error::new(ErrorCode::InvalidURI)),
        }
    }
}

pub fn check_key(key: &str) -> Result<()> {
    if key.len() > ObjectKey::BYTES_MAX {
        return Err(S3Error::new(ErrorCode::KeyTooLongError)
            .field("Size", key.len().to_string())
            .field("MaxSizeAllowed", ObjectKey::BYTES_MAX.to_string()));
    }
    Ok(())
}

/// Returns the host without its port.
pub fn host_without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns `bucket` of `bucket.<base domain>[:port]`.
pub fn virtual_host_bucket<'a>(host: &'a str, base_domains: &[String]) -> Option<&'a str> {
    base_domains.iter().find_map(|domain| {
        let name = host_without_port(host);
        let split = name.len().checked_sub(domain.len())?;
        let tail = name.get(split..)?;
        let bucket = name.get(..split)?.strip_suffix('.')?;
        (tail.eq_ignore_ascii_case(domain) && !bucket.is_empty()).then_some(bucket)
    })
}

// S3 Control is Amazon's second API for buckets. Only tags by ARN are supported, which S3 clients need. Its requests
// are detected without the host name, because SDKs add the account to that name.

const PREFIX: &str = "/v20180820/";

/// Every request of S3 Control has this header, and no request of S3 does. The path alone is not enough, because a
/// bucket may be called `v20180820`. The value is ignored: Terraform sends an invented account to other stores, and the
/// ARN specifies the bucket.
const ACCOUNT: &str = "x-amz-account-id";

/// Routes a request of S3 Control. Returns `None` for an ordinary S3 request.
pub(crate) fn route(method: &Method, uri: &Uri, headers: &HeaderMap, query: &Query) -> Option<Result<Route>> {
    let path = uri.path().strip_prefix(PREFIX)?;
    if !headers.contains_key(ACCOUNT) {
        return None;
    }
    Some(route_path(method, path, query).map_err(S3Error::for_s3_control))
}

fn route_path(method: &Method, path: &str, query: &Query) -> Result<Route> {
    if query.has("AWSAccessKeyId") {
        // Version 2 would not sign the names of the tags.
        return Err(S3Error::invalid_request("S3 Control requires Signature Version 4."));
    }
    let verb = parse_verb(method)?;
    let row = Operation::TABLE.iter().find(|row| row.verb == verb && row.marker == Marker::TagsByArn);
    let arn = path.strip_prefix("tags/").map(decode).transpose()?;
    let bucket = arn.as_deref().and_then(parse_bucket_arn);
    // After this response, Terraform uses the S3 API instead.
    let (Some(row), Some(bucket)) = (row, bucket) else { return Err(ErrorCode::MethodNotAllowed.into()) };
    let operation = row.operation;
    let target = Target::Bucket { bucket: BucketName::parse(bucket)? };
    Ok(Route { operation, target, query: query.clone() })
}

/// Parses `arn:PARTITION:s3:::BUCKET`. ARNs of access points and similar resources have more text between the colons.
fn parse_bucket_arn(arn: &str) -> Option<&str> {
    let (_partition, bucket) = arn.strip_prefix("arn:")?.split_once(":s3:::")?;
    Some(bucket)
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, Method, Uri};

    use crate::router::Query;
    use crate::router::target::{ACCOUNT, Target, route};

    fn target(host: &str, path: &str) -> String {
        let domains = ["s3.example.com".to_owned(), "localhost".to_owned()];
        match Target::parse(path, host, &domains) {
            Ok(Target::Service) => "service".to_owned(),
            Ok(Target::Bucket { bucket }) => format!("bucket {bucket}"),
            Ok(Target::Object { bucket, key }) => format!("object {bucket} {key:?}"),
            Err(error) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn path_style() {
        let host = "127.0.0.1:9000";
        assert_eq!(target(host, "/"), "service");
        assert_eq!(target(host, "/bucket"), "bucket bucket");
        assert_eq!(target(host, "/bucket/"), "bucket bucket");
        assert_eq!(target(host, "/bucket/a/b"), r#"object bucket "a/b""#);
        assert_eq!(target(host, "/bucket//"), r#"object bucket "/""#);
        assert_eq!(target(host, "/bucket//a//b/"), r#"object bucket "/a//b/""#);
        assert_eq!(target(host, "/bucket/./../a"), r#"object bucket "./../a""#);
        assert_eq!(target(host, "/bucket/a%2Fb%252F+%20%00"), r#"object bucket "a/b%2F+ \0""#);
        assert_eq!(target(host, "//key"), "InvalidBucketName");
        assert_eq!(target(host, "/bucket/%ff"), "InvalidArgument");
        assert_eq!(target(host, "/bucket/%f"), "InvalidURI");
        assert_eq!(target(host, &format!("/bucket/{}", "a".repeat(1025))), "KeyTooLongError");
        assert_eq!(target(host, &format!("/bucket/{}", "%C3%A9".repeat(513))), "KeyTooLongError");
        assert!(target(host, &format!("/bucket/{}", "%C3%A9".repeat(512))).starts_with("object"));
    }

    #[test]
    fn virtual_host_style() {
        assert_eq!(target("photos.s3.example.com", "/"), "bucket photos");
        assert_eq!(target("Photos.S3.Example.com:9000", "/a/b"), r#"object photos "a/b""#);
        assert_eq!(target("my.photos.s3.example.com", "//a"), r#"object my.photos "/a""#);
        assert_eq!(target("photos.localhost:9000", "/a"), r#"object photos "a""#);
        assert_eq!(target("s3.example.com", "/photos/a"), r#"object photos "a""#);
        assert_eq!(target("xs3.example.com", "/photos/a"), r#"object photos "a""#);
        assert_eq!(target(".s3.example.com", "/photos"), "bucket photos");
        assert_eq!(target("[::1]:9000", "/photos"), "bucket photos");
    }

    fn routed(method: &Method, uri: &'static str, account: Option<&'static str>) -> String {
        let headers = account.map(|account| (http::HeaderName::from_static(ACCOUNT), account.parse().unwrap()));
        let headers = HeaderMap::from_iter(headers);
        let uri = Uri::from_static(uri);
        match route(method, &uri, &headers, &Query::parse(uri.query().unwrap_or("")).unwrap()) {
            None => "S3".to_owned(),
            Some(Ok(route)) => format!("{} {}", route.operation.name(), route.target.bucket().unwrap()),
            Some(Err(error)) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn tags_by_arn() {
        let tags = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Aphotos";
        let account = Some("000000000000");
        assert_eq!(routed(&Method::GET, tags, account), "ListTagsForResource photos");
        assert_eq!(routed(&Method::POST, tags, account), "TagResource photos");
        assert_eq!(
            routed(&Method::DELETE, "/v20180820/tags/arn:aws:s3:::photos?tagKeys=a&tagKeys=b", account),
            "UntagResource photos"
        );
        assert_eq!(routed(&Method::PUT, tags, account), "MethodNotAllowed");
        assert_eq!(routed(&Method::GET, tags, None), "S3", "an object in a bucket of that name");
        assert_eq!(routed(&Method::GET, "/photos/v20180820/tags/a", account), "S3");
    }

    #[test]
    fn other_s3_control_routes_are_refused() {
        let account = Some("000000000000");
        assert_eq!(routed(&Method::GET, "/v20180820/configuration/publicAccessBlock", account), "MethodNotAllowed");
        let access_point = "/v20180820/tags/arn%3Aaws%3As3%3Aeu-west-1%3A000000000000%3Aaccesspoint%2Fa";
        assert_eq!(routed(&Method::GET, access_point, account), "MethodNotAllowed");
        assert_eq!(
            routed(&Method::GET, "/v20180820/tags/arn:aws:s3:::photos?AWSAccessKeyId=a", account),
            "InvalidRequest"
        );
    }
}
