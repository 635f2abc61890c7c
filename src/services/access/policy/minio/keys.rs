//! MinIO's condition keys and variables, and their values for a request. Their names are case-sensitive.

use std::borrow::Cow;

use onggi_cluster::metadata::named_key;
use onggi_formats::wildcard::{escape_wildcards, has_placeholders};

use crate::access::policy::budget::LOOKUP_STEPS;
use crate::access::policy::facts::EXACT;
use crate::access::policy::{Access, AccessTarget, Action, Requester};

/// The key of the fact that holds MinIO's name for a user who is not an IAM user here.
pub const USER_NAME: &str = "minio user";

/// The key of the fact that holds the client's address according to a proxy that is not known to be one.
pub const CLAIMED_SOURCE: &str = "claimed source";

/// The key of the fact that a service account or a session has signed the request.
pub(crate) const DERIVED_KEY: &str = "derived key";

pub(super) const EXISTING_TAG: &str = "s3:ExistingObjectTag/";
const REQUEST_TAG: &str = "s3:RequestObjectTag/";
pub(super) const KMS_KEY: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

/// The keys that every action accepts. Only these are variables too.
const COMMON: &str = "aws:CurrentTime aws:EpochTime aws:Referer aws:SecureTransport aws:SourceIp aws:UserAgent \
    aws:groups aws:principaltype aws:userid aws:username ldap:groups ldap:user ldap:username s3:LocationConstraint \
    s3:authType s3:signatureAge s3:signatureversion s3:x-amz-content-sha256 jwt:address jwt:aud jwt:birthdate \
    jwt:client_id jwt:email jwt:family_name jwt:gender jwt:given_name jwt:groups jwt:iss jwt:jti jwt:middle_name \
    jwt:name jwt:nickname jwt:phone_number jwt:picture jwt:preferred_username jwt:profile jwt:scope jwt:sub jwt:upn \
    jwt:website";

/// The other keys, with the actions that accept them.
const SPECIFIC: [(&str, &str); 9] = [
    ("s3:prefix s3:delimiter s3:max-keys", "ListBucket ListBucketVersions"),
    (
        "s3:versionid",
        "GetObject GetObjectVersion PutObject DeleteObject DeleteObjectVersion GetObjectTagging PutObjectTagging \
        DeleteObjectTagging GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging \
        GetObjectRetention PutObjectRetention PutObjectLegalHold BypassGovernanceRetention GetObjectVersionAttributes \
        GetObjectVersionForReplication ReplicateObject ReplicateDelete ReplicateTags",
    ),
    ("s3:x-amz-copy-source s3:x-amz-metadata-directive s3:x-amz-storage-class", "PutObject"),
    (
        "s3:x-amz-server-side-encryption s3:x-amz-server-side-encryption-customer-algorithm \
        s3:x-amz-server-side-encryption-aws-kms-key-id",
        "GetObject PutObject GetObjectRetention PutObjectRetention PutObjectLegalHold",
    ),
    ("s3:object-lock-mode s3:object-lock-retain-until-date", "PutObject PutObjectRetention BypassGovernanceRetention"),
    ("s3:object-lock-legal-hold", "PutObject PutObjectLegalHold BypassGovernanceRetention"),
    ("s3:object-lock-remaining-retention-days", "PutObjectRetention BypassGovernanceRetention"),
    (
        "s3:ExistingObjectTag",
        "GetObject GetObjectVersion GetObjectAttributes GetObjectVersionAttributes GetObjectTagging PutObjectTagging \
        DeleteObjectTagging GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging \
        GetObjectVersionForReplication ReplicateObject ReplicateDelete ReplicateTags",
    ),
    (
        "s3:RequestObjectTag s3:RequestObjectTagKeys",
        "PutObject PutObjectTagging PutObjectVersionTagging BypassGovernanceRetention",
    ),
];

/// The longest value of a variable. Longer values count as unknown, which bounds the time of a comparison.
const VALUE_BYTES_MAX: usize = 1024;

fn is_in(list: &str, key: &str) -> bool {
    list.split(' ').any(|known| known == key)
}

pub(super) fn is_known(key: &str) -> bool {
    is_in(COMMON, key) || accepting_actions(key).is_some() || is_in("sts:DurationSeconds svc:DurationSeconds", key)
}

/// Returns the actions that accept the key, or `None` if it is not specific to some S3 actions.
pub(super) fn accepting_actions(key: &str) -> Option<&'static str> {
    let name = key.split('/').next().unwrap_or(key);
    SPECIFIC.iter().find(|(keys, _)| is_in(keys, name)).map(|(_, actions)| *actions)
}

/// Returns the key whose values stand for `key`. MinIO takes the tags of an upload for those of the object.
pub(super) fn effective<'a>(key: &'a str, access: &Access) -> Cow<'a, str> {
    match key.strip_prefix(EXISTING_TAG) {
        Some(name) if access.action == Action::PutObject => Cow::Owned(format!("{REQUEST_TAG}{name}")),
        _ => Cow::Borrowed(key),
    }
}

/// Returns the values that the request has for a key, or `None` if they are unknown.
pub(super) fn values(key: &str, requester: Requester<'_>, access: &Access) -> Option<Vec<String>> {
    requester.spend(LOOKUP_STEPS)?;
    let key = effective(key, access);
    let fact = |name: &str| -> Option<Vec<String>> {
        Some(access.facts.get(name)?.into_iter().chain(requester.facts.get(name)?).map(Cow::into_owned).collect())
    };
    let mut found = fact(&key.to_lowercase())?;
    let is_role = requester.identity.is_some_and(|identity| identity.session.is_some());
    let one = |text: &str| vec![text.to_owned()];
    let (prefix, delimiter) = match &access.target {
        AccessTarget::Bucket { prefix, delimiter } => (prefix.as_ref(), delimiter.as_ref()),
        _ => (None, None),
    };
    Some(match &*key {
        "s3:prefix" => prefix.into_iter().cloned().collect(),
        "s3:delimiter" => delimiter.into_iter().cloned().collect(),
        "aws:SecureTransport" => vec![requester.origin.over_tls.to_string()],
        "aws:SourceIp" => match requester.origin.source {
            Some(address) => vec![address.to_string()],
            None => vec![fact(CLAIMED_SOURCE)?.pop()?],
        },
        "aws:userid" | "aws:username" => match (fact(USER_NAME)?.pop(), requester.identity) {
            (Some(name), _) => vec![name],
            // All sessions of a role would share its name.
            (None, Some(_)) if is_role => return None,
            (None, Some(identity)) => one(&identity.name),
            (None, None) => vec![fact("aws:username")?.pop().unwrap_or_default()],
        },
        "aws:principaltype" => match (requester.user, requester.identity) {
            (None, _) => one("Anonymous"),
            (_, None) if !requester.facts.has("ldap:user") => one("Account"),
            _ if requester.facts.has(DERIVED_KEY) => one("AssumedRole"),
            _ => one("User"),
        },
        "aws:groups" | "ldap:groups" | "ldap:user" | "ldap:username" if is_role && !requester.facts.has(USER_NAME) => {
            return None;
        }
        // These keys are never missing.
        "aws:Referer" | "aws:UserAgent" | "s3:authType" | "s3:signatureversion" | "s3:versionid" => {
            vec![found.pop().unwrap_or_default()]
        }
        "s3:signatureAge" if fact("s3:authtype")? != ["REST-QUERY-STRING"] => Vec::new(),
        KMS_KEY => found.iter().map(|id| named_key::name_from_key_id(id).to_owned()).collect(),
        key if key.starts_with(EXISTING_TAG) && access.action.changes_object() => Vec::new(),
        key if key.starts_with(EXISTING_TAG) && !access.knows_tags => return None,
        key => match key.split_once('/') {
            Some((kind, name)) => fact(&format!("{EXACT}{}/{name}", kind.to_lowercase()))?,
            None => found,
        },
    })
}

/// Replaces the variables in a pattern. One without a value stays as it is. Returns `None` if a value is unknown.
pub(super) fn substitute<'a>(pattern: &'a str, requester: Requester<'_>, access: &Access) -> Option<Cow<'a, str>> {
    if !pattern.contains("${") {
        return Some(Cow::Borrowed(pattern));
    }
    let mut expanded = String::new();
    let mut rest = pattern;
    while let Some((before, variable)) = rest.split_once("${") {
        let Some((key, after)) = variable.split_once('}') else { break };
        requester.spend(COMMON.len())?;
        let found = if is_in(COMMON, key) { values(key, requester, access)? } else { Vec::new() };
        expanded.push_str(before);
        match found.first().filter(|value| !value.is_empty()) {
            Some(value) if value.len() > VALUE_BYTES_MAX || has_placeholders(value) => return None,
            Some(value) => {
                requester.spend(value.len())?;
                expanded.push_str(&escape_wildcards(value));
            }
            None => expanded.extend(["${", key, "}"]),
        }
        rest = after;
    }
    expanded.push_str(rest);
    Some(Cow::Owned(expanded))
}
