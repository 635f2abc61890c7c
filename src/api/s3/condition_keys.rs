//! Condition keys: the values that policy conditions compare (docs/s3/access-control.md). They are built from the same
//! values that the operation runs with.

use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

use http::header::{REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::named_key;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::unix_seconds;
use onggi_services::Principal;
use onggi_services::access::authorization::RequestSender;
use onggi_services::access::policy::{Facts, RequestOrigin, minio};
use onggi_services::deferred::Deferred;
use onggi_services::objects::encryption::Encryption;

use crate::auth::body::UNSIGNED_PAYLOAD;
use crate::bucket::versioning;
use crate::headers::first_value;
use crate::object_lock;

const DAY_S: u64 = 24 * 60 * 60;

/// The signature that has authenticated a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signature {
    /// `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    pub auth_type: &'static str,
    /// The time of signing, in Unix seconds. It is only known for Version 4.
    pub signed_at_s: Option<u64>,
    pub is_payload_unsigned: bool,
}

/// Describes the sender of a request, with the condition keys of its signature and headers. `headers` must be the HTTP
/// headers, not the fields of a form.
pub fn sender(
    dialect: Dialect,
    principal: Option<Principal>,
    origin: RequestOrigin,
    signature: Option<Signature>,
    headers: &HeaderMap,
    now: LatestTime,
) -> RequestSender {
    let content_sha256 = if signature.is_some_and(|signature| signature.is_payload_unsigned) {
        Some(HeaderValue::from_static(UNSIGNED_PAYLOAD))
    } else {
        first_value(headers, "x-amz-content-sha256").cloned()
    };
    let header_keys = [
        ("aws:referer", headers.get(REFERER).cloned()),
        ("aws:useragent", headers.get(USER_AGENT).cloned()),
        ("s3:x-amz-content-sha256", content_sha256),
    ];
    let source = claimed_source(dialect, origin, headers);
    let now_s = now.unix_seconds();
    let facts = Deferred::new(move || sender_facts(&header_keys, signature, source, now_s));
    RequestSender { principal, origin, facts }
}

fn sender_facts(
    header_keys: &[(&'static str, Option<HeaderValue>)],
    signature: Option<Signature>,
    claimed_source: Option<IpAddr>,
    now_s: u64,
) -> Facts {
    let mut facts = Facts::default();
    for (key, value) in header_keys {
        if let Some(value) = value {
            facts.add(*key, String::from_utf8_lossy(value.as_bytes()));
        }
    }
    facts.add("aws:currenttime", now_s.to_string());
    facts.add("aws:epochtime", now_s.to_string());
    if let Some(Signature { auth_type, signed_at_s, .. }) = signature {
        facts.add("s3:authtype", auth_type);
        facts.add("s3:signatureversion", if signed_at_s.is_some() { "AWS4-HMAC-SHA256" } else { "AWS" });
        match signed_at_s {
            Some(signed_at_s) => facts.add("s3:signatureage", (now_s.saturating_sub(signed_at_s) * 1000).to_string()),
            None => facts.add_unknown("s3:signatureage"),
        }
    }
    if let Some(address) = claimed_source {
        facts.add(minio::CLAIMED_SOURCE, address.to_string());
    }
    facts
}

/// Returns the client's address as MinIO takes it from the headers of any peer. Only MinIO's policies compare it.
fn claimed_source(dialect: Dialect, origin: RequestOrigin, headers: &HeaderMap) -> Option<IpAddr> {
    // If any proxy is trusted, the address is unknown only behind such a proxy, and the other headers are the client's.
    if origin.source.is_some() || origin.is_peer_trusted || !dialect.has_minio_rights() {
        return None;
    }
    let first = |name: &str| headers.get(name)?.to_str().ok()?.split(',').next();
    let standard = || {
        let mut pairs = first("forwarded")?.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(name, _)| name.eq_ignore_ascii_case("for")).map(|(_, address)| address)
    };
    let text = first("x-forwarded-for").or_else(|| first("x-real-ip")).or_else(standard)?.trim().trim_matches('"');
    let with_port = text.parse::<SocketAddr>().ok().map(|address| address.ip());
    with_port.or_else(|| text.trim_matches(['[', ']']).parse().ok())
}

pub fn add_version(facts: &mut Facts, version: VersionSelector) {
    if let Some(id) = versioning::id_text(version) {
        facts.add("s3:versionid", id);
    }
}

/// Adds the condition keys of a write. `creates_object` is false for CreateMultipartUpload and for parts, which cannot
/// have a condition.
pub fn add_write(facts: &mut Facts, creates_object: bool, condition: &WriteCondition) {
    facts.add("s3:objectcreationoperation", creates_object.to_string());
    add_condition(facts, condition);
}

pub fn add_condition(facts: &mut Facts, condition: &WriteCondition) {
    match condition {
        // Amazon S3 accepts only `*` in If-None-Match. If an ETag set the key too, a client could overwrite what the
        // policy protects.
        WriteCondition::None | WriteCondition::MustDiffer(_) => {}
        WriteCondition::MustNotExist => facts.add("s3:if-none-match", "*"),
        WriteCondition::MustExist => facts.add("s3:if-match", "*"),
        // None of the request's ETags can belong to an object.
        WriteCondition::MustMatch(tags) if tags.is_empty() => facts.add("s3:if-match", ""),
        WriteCondition::MustMatch(tags) => tags.iter().for_each(|tag| facts.add("s3:if-match", etag::bare(tag))),
    }
}

pub fn add_new_tags(facts: &mut Facts, tags: &Pairs) {
    facts.add_tags("s3:requestobjecttag/", tags);
    tags.iter().for_each(|(name, _)| facts.add("s3:requestobjecttagkeys", name));
}

/// Adds the condition keys for the tags of a new bucket or session.
pub fn add_request_tags(facts: &mut Facts, tags: &Pairs) {
    facts.add_named("aws:requesttag/", tags);
    tags.iter().for_each(|(name, _)| facts.add("aws:tagkeys", name));
}

pub fn add_lock(facts: &mut Facts, lock: ObjectLock) {
    if let Some(retention) = lock.retention {
        let remaining_s = retention.until_s.saturating_sub(unix_seconds(SystemTime::now()));
        facts.add("s3:object-lock-mode", object_lock::mode_name(retention.mode));
        facts.add("s3:object-lock-retain-until-date", retention.until_s.to_string());
        facts.add("s3:object-lock-remaining-retention-days", remaining_s.div_ceil(DAY_S).to_string());
    }
    if let Some(is_on) = lock.legal_hold {
        facts.add("s3:object-lock-legal-hold", object_lock::status_name(is_on));
    }
}

pub const CUSTOMER_ALGORITHM: &str = "s3:x-amz-server-side-encryption-customer-algorithm";

/// Adds the condition keys for encryption. `names_key` is false if the request names no KMS key, so that the default
/// key applies.
pub fn add_encryption(facts: &mut Facts, encryption: &Encryption, names_key: bool) {
    match encryption {
        Encryption::None => {}
        Encryption::Cluster => facts.add("s3:x-amz-server-side-encryption", "AES256"),
        Encryption::Customer(_) => facts.add(CUSTOMER_ALGORITHM, "AES256"),
        Encryption::Named(key) => {
            facts.add("s3:x-amz-server-side-encryption", "aws:kms");
            if names_key {
                facts.add("s3:x-amz-server-side-encryption-aws-kms-key-id", named_key::arn_of(&key.name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};
    use onggi_cluster::metadata::dialect::Dialect;
    use onggi_services::access::policy::RequestOrigin;

    use super::claimed_source;

    #[test]
    fn proxy_headers_are_believed_only_with_minio_rights_and_without_trusted_proxies() {
        let mut headers = HeaderMap::new();
        headers.insert("x-forwarded-for", HeaderValue::from_static("192.0.2.1, unknown"));
        let unknown = RequestOrigin { over_tls: false, tls_version: None, source: None, is_peer_trusted: false };
        assert_eq!(claimed_source(Dialect::MINIO, unknown, &headers), Some([192, 0, 2, 1].into()));
        for (dialect, origin) in [
            (Dialect::Onggi, unknown),
            (Dialect::UPGRADED, unknown),
            (Dialect::MINIO, RequestOrigin { is_peer_trusted: true, ..unknown }),
            (Dialect::MINIO, RequestOrigin { source: Some([198, 51, 100, 1].into()), ..unknown }),
        ] {
            assert_eq!(claimed_source(dialect, origin, &headers), None, "{dialect:?} {origin:?}");
        }
    }
}
