//! Facts about a request that the conditions of bucket policies compare (docs/s3/access-control.md).

use std::time::SystemTime;

use http::HeaderMap;
use http::header::{AUTHORIZATION, USER_AGENT};
use onggi_cluster::metadata::named_key;

use crate::s3::router::Query;
use crate::s3::timestamp::{parse_iso_8601_basic, unix_seconds};
use crate::services::Principal;
use crate::services::bucket_policy::Facts;

/// Headers that are conditions with the prefix `s3:`. Those of a presigned URL are among the headers.
const HEADERS: [(&str, &str); 13] = [
    ("s3:x-amz-acl", "x-amz-acl"),
    ("s3:x-amz-content-sha256", "x-amz-content-sha256"),
    ("s3:x-amz-copy-source", "x-amz-copy-source"),
    ("s3:x-amz-grant-full-control", "x-amz-grant-full-control"),
    ("s3:x-amz-grant-read", "x-amz-grant-read"),
    ("s3:x-amz-grant-read-acp", "x-amz-grant-read-acp"),
    ("s3:x-amz-grant-write", "x-amz-grant-write"),
    ("s3:x-amz-grant-write-acp", "x-amz-grant-write-acp"),
    ("s3:x-amz-metadata-directive", "x-amz-metadata-directive"),
    ("s3:x-amz-server-side-encryption", "x-amz-server-side-encryption"),
    ("s3:x-amz-server-side-encryption-customer-algorithm", "x-amz-server-side-encryption-customer-algorithm"),
    ("s3:x-amz-storage-class", "x-amz-storage-class"),
    ("aws:referer", "referer"),
];

/// Its value is the ARN of the key, however the request names it.
pub const KEY_ID: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

pub fn of_request(principal: Option<&Principal>, query: &Query, headers: &HeaderMap) -> Facts {
    let mut facts = Facts::default();
    let header = |name: &str| headers.get(name).and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    for (key, name) in HEADERS {
        if let Some(value) = header(name) {
            facts.add(key, value);
        }
    }
    if let Some(id) = header("x-amz-server-side-encryption-aws-kms-key-id") {
        facts.add(KEY_ID, named_key::arn_of(named_key::name_in(id)));
    }
    if let Some(agent) = header(USER_AGENT.as_str()) {
        facts.add("aws:useragent", agent);
    }
    if let Some(principal) = principal {
        facts.add("aws:username", principal.iam_user().map_or(principal.name.as_str(), |user| user.name.as_str()));
        facts.add("aws:principalarn", principal.arn());
    }
    for (key, name) in [("s3:max-keys", "max-keys"), ("s3:versionid", "versionId")] {
        if let Some(value) = query.get(name) {
            facts.add(key, value);
        }
    }
    for (name, value) in header("x-amz-tagging").and_then(|tags| Query::parse(tags).ok()).iter().flat_map(Query::iter) {
        facts.add(format!("s3:requestobjecttag/{name}"), value);
        facts.add("s3:requestobjecttagkeys", name);
    }
    let now = unix_seconds(SystemTime::now());
    facts.add("aws:currenttime", now.to_string());
    facts.add("aws:epochtime", now.to_string());
    add_signature(&mut facts, query, headers, now);
    facts
}

fn add_signature(facts: &mut Facts, query: &Query, headers: &HeaderMap, now: u64) {
    let signed = query.get_ignore_case("X-Amz-Date").or(headers.get("x-amz-date").and_then(|date| date.to_str().ok()));
    let (kind, version) = if headers.contains_key(AUTHORIZATION) {
        ("REST-HEADER", "AWS4-HMAC-SHA256")
    } else if query.get_ignore_case("X-Amz-Signature").is_some() {
        ("REST-QUERY-STRING", "AWS4-HMAC-SHA256")
    } else if query.has("Signature") {
        ("REST-QUERY-STRING", "AWS")
    } else {
        return;
    };
    facts.add("s3:authtype", kind);
    facts.add("s3:signatureversion", version);
    if let Some(signed) = signed.and_then(parse_iso_8601_basic) {
        facts.add("s3:signatureage", (now.saturating_sub(signed) * 1000).to_string());
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderName, HeaderValue};
    use onggi_cluster::id::UserId;

    use crate::s3::facts::of_request;
    use crate::s3::router::Query;
    use crate::services::bucket_policy::{Action, AskTarget, Policy, PolicyRequest, Requester};
    use crate::services::{BucketName, ObjectKey};

    /// Returns whether a policy with this condition allows the request.
    fn holds(condition: &serde_json::Value, query: &str, headers: &[(&'static str, &'static str)]) -> bool {
        let header = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        let headers: HeaderMap = headers.iter().map(header).collect();
        let facts = of_request(None, &Query::parse(query).unwrap(), &headers);
        let policy = serde_json::json!({"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::jars/*", "Condition": condition}});
        let policy = Policy::parse(&policy.to_string(), &BucketName::parse("jars").unwrap()).unwrap();
        let target = AskTarget::Object(ObjectKey::parse("k").unwrap());
        let asker = Requester { facts: &facts, ..Requester::of(Some(UserId(3))) };
        policy.allows(asker, &PolicyRequest { action: Action::PutObject, target })
    }

    #[test]
    fn what_a_request_says_is_compared() {
        use serde_json::json;
        let equals = |key: &str, value: &str| json!({"StringEquals": {key: value}});
        assert!(holds(&equals("s3:x-amz-acl", "public-read"), "", &[("x-amz-acl", "public-read")]));
        assert!(!holds(&equals("s3:x-amz-acl", "public-read"), "", &[("x-amz-grant-read", "public-read")]));
        assert!(holds(&equals("s3:RequestObjectTag/Team", "red"), "", &[("x-amz-tagging", "Team=red")]));
        assert!(!holds(&equals("s3:RequestObjectTag/team", "red"), "", &[("x-amz-tagging", "Team=red")]));
        assert!(holds(&equals("s3:authType", "REST-QUERY-STRING"), "X-Amz-Signature=0", &[]));
        assert!(!holds(&equals("s3:authType", "REST-HEADER"), "", &[("x-amz-date", "20130524T000000Z")]));
        let old = json!({"NumericGreaterThan": {"s3:signatureAge": 600_000}});
        assert!(holds(&old, "X-Amz-Signature=0&X-Amz-Date=20130524T000000Z", &[]));
        assert!(holds(&json!({"DateGreaterThan": {"aws:CurrentTime": "2026-01-01T00:00:00Z"}}), "", &[]));
    }
}
