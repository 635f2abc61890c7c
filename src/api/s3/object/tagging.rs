//! Tags: the `x-amz-tagging` header and the rules for every tag set.
//! Amazon S3 User Guide, "Categorizing your objects using tags"; AWS Billing, "User-defined tag restrictions".

use http::StatusCode;
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::object::Pairs;

use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, Reply, write_version};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::router::query::Query;
use crate::{authorize, bucket, condition_keys};
use onggi_services::Services;
use onggi_services::access::policy::Facts;

pub const OBJECT_TAGS_MAX: usize = limits::OBJECT_TAGS;

pub const BUCKET_TAGS_MAX: usize = limits::BUCKET_TAGS;

const KEY_CHARACTERS_MAX: usize = limits::TAG_KEY_CHARACTERS;

const VALUE_CHARACTERS_MAX: usize = limits::TAG_VALUE_CHARACTERS;

/// Parses `k1=v1&k2=v2`, percent-encoded. A value may contain `=`.
pub fn parse_header(header: &str, dialect: Dialect) -> Result<Pairs> {
    let Ok(query) = Query::parse(header) else {
        let message = "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates.";
        return Err(S3Error::invalid_argument(message, "x-amz-tagging", header));
    };
    let tags = query.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    check_object_tags_in(dialect, &tags)?;
    Ok(tags)
}

pub fn check_object_tags(tags: &Pairs) -> Result<()> {
    check_object_tags_in(Dialect::Onggi, tags)
}

pub fn check_bucket_tags(tags: &Pairs) -> Result<()> {
    check_bucket_tags_in(Dialect::Onggi, tags)
}

/// Like `check_object_tags`, but MinIO's dialect does not reserve the prefix `aws:`.
pub fn check_object_tags_in(dialect: Dialect, tags: &Pairs) -> Result<()> {
    check(dialect, tags, OBJECT_TAGS_MAX, "Object")
}

pub fn check_bucket_tags_in(dialect: Dialect, tags: &Pairs) -> Result<()> {
    check(dialect, tags, BUCKET_TAGS_MAX, "Bucket")
}

fn check(dialect: Dialect, tags: &Pairs, count_max: usize, resource_kind: &str) -> Result<()> {
    if tags.len() > count_max {
        let message = format!("{resource_kind} tags cannot be greater than {count_max}");
        return Err(S3Error::with_message(ErrorCode::BadRequest, message));
    }
    for (index, (key, value)) in tags.iter().enumerate() {
        if !is_valid(key, KEY_CHARACTERS_MAX) || key.is_empty() {
            return Err(invalid_tag("The TagKey you have provided is invalid", key));
        }
        if key.starts_with("aws:") && !dialect.is_minio() {
            return Err(invalid_tag("System tags cannot be added/updated by requester", key));
        }
        if !is_valid(value, VALUE_CHARACTERS_MAX) {
            return Err(invalid_tag("The TagValue you have provided is invalid", key));
        }
        // There are at most 50 tags, so quadratic time is acceptable.
        if tags[..index].iter().any(|(earlier, _)| earlier == key) {
            return Err(invalid_tag("Cannot provide multiple Tags with the same key", key));
        }
    }
    Ok(())
}

fn is_valid(text: &str, characters_max: usize) -> bool {
    let allowed = |c: char| c.is_alphanumeric() || (c.is_whitespace() && !c.is_control()) || "+-=._:/@".contains(c);
    text.chars().count() <= characters_max && text.chars().all(allowed)
}

fn invalid_tag(message: &'static str, key: &str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidTag, message).field("TagKey", key)
}

/// Runs GetObjectTagging. For an object without tags, the tag set is empty.
pub async fn get_object_tagging(services: &Services, request: Request) -> Result<Reply> {
    let found = services.objects.find(&request.principal, &request.object()?, request.version()?).await?;
    let mut reply = reply::xml(bucket::tagging(&found.object.tags));
    let versioned = found.bucket.versioning != Versioning::Never;
    write_version(reply.headers_mut(), versioned, found.id_text());
    Ok(reply)
}

pub async fn put_object_tagging(services: &Services, mut request: Request) -> Result<Reply> {
    let target = request.object()?;
    let version = request.version()?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let tags = bucket::parse_tagging(&document)?;
    check_object_tags_in(request.dialect, &tags)?;
    let mut facts = Facts::default();
    condition_keys::add_new_tags(&mut facts, &tags);
    authorize::reauthorize(services, (&mut request.principal, request.restricted.as_ref()), &facts, &[])?;
    let found = services.objects.set_tags(&request.principal, &target, version, tags).await?;
    let mut reply = reply::empty(StatusCode::OK);
    let versioned = found.bucket.versioning != Versioning::Never;
    write_version(reply.headers_mut(), versioned, found.id_text());
    Ok(reply)
}

pub async fn delete_object_tagging(services: &Services, request: Request) -> Result<Reply> {
    let target = request.object()?;
    let found = services.objects.set_tags(&request.principal, &target, request.version()?, Pairs::new()).await?;
    let mut reply = reply::empty(StatusCode::NO_CONTENT);
    let versioned = found.bucket.versioning != Versioning::Never;
    write_version(reply.headers_mut(), versioned, found.id_text());
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::dialect::Dialect;

    use crate::object::tagging::{check_bucket_tags, parse_header};

    fn parsed(header: &str) -> String {
        match parse_header(header, Dialect::Onggi) {
            Ok(tags) => format!("{tags:?}"),
            Err(error) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn header_forms() {
        assert_eq!(parsed(""), "[]");
        assert_eq!(parsed("a=1&b="), r#"[("a", "1"), ("b", "")]"#);
        assert_eq!(parsed("a&b=x=y"), r#"[("a", ""), ("b", "x=y")]"#);
        assert_eq!(parsed("a%2Fb=c%3Dd+e%20f"), r#"[("a/b", "c=d e f")]"#);
        assert_eq!(parsed("k%C3%A9y=%E5%80%A4"), r#"[("kéy", "値")]"#);
    }

    #[test]
    fn rules() {
        assert_eq!(parsed("=v"), "InvalidTag");
        assert_eq!(parsed("a=1&a=2"), "InvalidTag");
        assert_eq!(parsed("aws:x=1"), "InvalidTag");
        assert!(parse_header("aws:x=1", Dialect::MINIO).is_ok());
        assert_eq!(parsed("a=%00"), "InvalidTag");
        assert_eq!(parsed("a=%0A"), "InvalidTag");
        assert_eq!(parsed("a=<b>"), "InvalidTag");
        assert_eq!(parsed("a=%zz"), "InvalidArgument");
        assert_eq!(parsed(&format!("{}=1", "k".repeat(129))), "InvalidTag");
        assert_eq!(parsed(&format!("k={}", "v".repeat(257))), "InvalidTag");
        assert!(parsed(&format!("{}={}", "k".repeat(128), "v".repeat(256))).starts_with('['));
        let header = |count: usize| (0..count).map(|n| format!("k{n}=v")).collect::<Vec<_>>().join("&");
        assert!(parsed(&header(10)).starts_with('['));
        assert_eq!(parsed(&header(11)), "BadRequest");
        let tags = |count: usize| (0..count).map(|n| (format!("k{n}"), String::new())).collect();
        assert!(check_bucket_tags(&tags(50)).is_ok());
        assert!(check_bucket_tags(&tags(51)).is_err());
    }
}
