//! Facts are the properties of a request that a policy can test, under their Amazon S3 names (condition keys). This
//! module lists the known keys.
//!
//! Invariant: a value comes from the parsed request, never from a header that has the name of the key.

use std::borrow::Cow;

use Kind::{Address, Arn, Bool, Date, Number, Text};
use onggi_types::format::Level;

use crate::access::key_limits::PRINCIPAL_TAG;
use crate::access::policy::document::{Language, PolicyFault};
use crate::access::policy::{Access, AccessTarget, Requester};
use crate::access::principal::{FEDERATED_USER, account_id};

/// The values of condition keys, by lower-case key name. A key may have several values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    values: Vec<(Cow<'static, str>, String)>,
    /// Key prefixes. A key with one of these prefixes that has no entry in `values` is unknown, not absent.
    unknown: Vec<&'static str>,
    /// For a federated user: the facts that the same request would have if the session's caller had sent it.
    caller: Option<Box<Facts>>,
}

/// The prefix of the keys that hold a tag under its name as it was written. No policy can refer to such a key.
pub(super) const EXACT: &str = "exact ";

pub static NO_FACTS: Facts = Facts { values: Vec::new(), unknown: Vec::new(), caller: None };

impl Facts {
    pub fn add(&mut self, key: impl Into<Cow<'static, str>>, value: impl Into<String>) {
        self.values.push((key.into(), value.into()));
    }

    /// Adds tags or claims. Each name is appended to `prefix` in lower case, because condition keys are not
    /// case-sensitive.
    pub fn add_named<'a>(&mut self, prefix: &str, pairs: impl IntoIterator<Item = &'a (String, String)>) {
        pairs.into_iter().for_each(|(name, value)| self.add(format!("{prefix}{}", name.to_lowercase()), value));
    }

    /// Like `add_named`, for the tags of an object. MinIO's policies compare their names with their case.
    pub fn add_tags(&mut self, prefix: &str, tags: &[(String, String)]) {
        self.add_named(prefix, tags);
        tags.iter().for_each(|(name, value)| self.add(format!("{EXACT}{prefix}{name}"), value));
    }

    pub fn add_unknown(&mut self, prefix: &'static str) {
        self.unknown.push(prefix);
    }

    /// Adds all facts of `other`. They replace those with the same keys.
    pub fn overlay(&mut self, other: &Self) {
        self.values.retain(|(key, _)| other.values.iter().all(|(replaced, _)| replaced != key));
        self.values.extend(other.values.iter().cloned());
        self.unknown.extend(&other.unknown);
        if let Some(caller) = &mut self.caller {
            caller.overlay(other);
        }
    }

    pub(crate) fn set_caller(&mut self, caller: Self) {
        self.caller = Some(Box::new(caller));
    }

    pub(super) fn caller(&self) -> Option<&Self> {
        self.caller.as_deref()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.values.iter().any(|(key, _)| key == name)
    }

    pub(super) fn get(&self, name: &str) -> Option<Vec<Cow<'_, str>>> {
        let values = self.values.iter().filter(|(key, _)| key == name);
        let values: Vec<_> = values.map(|(_, value)| Cow::Borrowed(value.as_str())).collect();
        let is_unknown = values.is_empty() && self.unknown.iter().any(|prefix| name.starts_with(prefix));
        (!is_unknown).then_some(values)
    }
}

/// The type of a condition key, which determines the operators that can compare its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Arn,
    Number,
    /// Seconds since 1970.
    Date,
    Bool,
    Address,
}

/// The known condition keys, in lower case. A name that ends in `/` or `:` stands for all names with this prefix. The
/// list includes keys that no request has in Onggi: conditions on them are evaluated as for any missing key.
const KEYS: &[(&str, Kind)] = &[
    ("aws:currenttime", Date),
    ("aws:epochtime", Date),
    ("aws:principalaccount", Text),
    ("aws:principalarn", Arn),
    ("aws:principaltag/", Text),
    ("aws:principaltype", Text),
    ("aws:referer", Text),
    ("aws:securetransport", Bool),
    ("aws:sourceip", Address),
    ("aws:useragent", Text),
    ("aws:username", Text),
    ("s3:authtype", Text),
    ("s3:delimiter", Text),
    ("s3:existingobjecttag/", Text),
    ("s3:max-keys", Number),
    ("s3:prefix", Text),
    ("s3:requestobjecttag/", Text),
    ("s3:requestobjecttagkeys", Text),
    ("s3:signatureage", Number),
    ("s3:signatureversion", Text),
    ("s3:tlsversion", Number),
    ("s3:versionid", Text),
    ("s3:x-amz-acl", Text),
    ("s3:x-amz-content-sha256", Text),
    ("s3:x-amz-copy-source", Text),
    ("s3:x-amz-grant-full-control", Text),
    ("s3:x-amz-grant-read", Text),
    ("s3:x-amz-grant-read-acp", Text),
    ("s3:x-amz-grant-write", Text),
    ("s3:x-amz-grant-write-acp", Text),
    ("s3:x-amz-metadata-directive", Text),
    ("s3:x-amz-server-side-encryption", Text),
    ("s3:x-amz-server-side-encryption-aws-kms-key-id", Arn),
    ("s3:x-amz-server-side-encryption-customer-algorithm", Text),
    ("s3:x-amz-storage-class", Text),
    // No request has these keys: no AWS service sends requests, and there are no organizations, VPCs or MFA devices.
    ("aws:multifactorauthage", Number),
    ("aws:multifactorauthpresent", Bool),
    ("aws:principalisawsservice", Bool),
    ("aws:principalorgid", Text),
    ("aws:principalorgpaths", Text),
    ("aws:principalservicename", Text),
    ("aws:sourceaccount", Text),
    ("aws:sourcearn", Arn),
    ("aws:sourceorgid", Text),
    ("aws:sourcevpc", Text),
    ("aws:sourcevpce", Text),
    ("aws:viaawsservice", Bool),
    ("aws:vpcsourceip", Text),
    ("s3:dataaccesspointaccount", Text),
    ("s3:dataaccesspointarn", Arn),
];

/// Like `KEYS`, since format level 3.
const LEVEL_3_KEYS: &[(&str, Kind)] = &[
    ("aws:requesttag/", Text),
    ("aws:resourceaccount", Text),
    ("aws:tagkeys", Text),
    ("aws:tokenissuetime", Date),
    ("aws:userid", Text),
    ("jwt:", Text),
    ("s3:locationconstraint", Text),
    ("s3:object-lock-legal-hold", Text),
    ("s3:object-lock-mode", Text),
    ("s3:object-lock-remaining-retention-days", Number),
    ("s3:object-lock-retain-until-date", Date),
    ("s3:resourceaccount", Text),
    ("s3:x-amz-object-ownership", Text),
    ("s3:x-amz-website-redirect-location", Text),
    ("sts:externalid", Text),
    ("sts:rolesessionname", Text),
    // No request has these keys.
    ("aws:calledvia", Text),
    ("aws:calledviafirst", Text),
    ("aws:calledvialast", Text),
    ("aws:principalservicenameslist", Text),
    ("aws:resourceorgid", Text),
    ("aws:resourceorgpaths", Text),
    ("aws:sourceidentity", Text),
    ("aws:sourceorgpaths", Text),
    ("s3:accessgrantsinstancearn", Arn),
    ("s3:accesspointnetworkorigin", Text),
];

/// Like `KEYS`, since format level 4.
const LEVEL_4_KEYS: &[(&str, Kind)] =
    &[("s3:if-match", Text), ("s3:if-none-match", Text), ("s3:objectcreationoperation", Bool)];

/// Prefixes of the condition keys that describe what an operation writes.
pub const WRITE_KEY_PREFIXES: &[&str] = &[
    "aws:requesttag/",
    "aws:tagkeys",
    "s3:if-",
    "s3:locationconstraint",
    "s3:object-lock-",
    "s3:objectcreationoperation",
    "s3:requestobjecttag",
    "s3:x-amz-acl",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-object-ownership",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Key {
    /// In lower case, because names of keys are not case-sensitive.
    pub name: String,
    /// `None` if AWS may have the key, but Onggi does not know its values.
    pub kind: Option<Kind>,
    /// False in a policy that an older release stored. There, identities have no tags, and a role has the name of its
    /// account.
    pub knows_identities: bool,
}

impl Key {
    pub fn parse(name: &str, language: Language) -> Result<Self, PolicyFault> {
        let folded = name.to_lowercase();
        let matches_name = |known: &str| {
            if known.ends_with(['/', ':']) {
                folded.len() > known.len() && folded.starts_with(known)
            } else {
                folded == known
            }
        };
        let lists = [(Level::FIRST, KEYS), (Level(3), LEVEL_3_KEYS), (Level(4), LEVEL_4_KEYS)];
        let mut keys = lists.into_iter().filter(|(since, _)| *since <= language.level).flat_map(|(_, keys)| keys);
        let kind = keys.find(|(known, _)| matches_name(known)).map(|(_, kind)| *kind);
        let accepts_unknown =
            language.is_at_least_level_3() && (language.accepts_any_key || folded.starts_with("aws:"));
        if kind.is_some() || accepts_unknown {
            Ok(Self { name: folded, kind, knows_identities: language.is_at_least_level_3() })
        } else {
            Err(PolicyFault::not_enforced(format!("The condition key {name} in a policy")))
        }
    }

    /// Returns the values that the request has, or `None` if they are unknown.
    pub fn values<'a>(&self, requester: Requester<'a>, access: &'a Access) -> Option<Vec<Cow<'a, str>>> {
        self.kind?;
        let listing_filters = match &access.target {
            AccessTarget::Bucket { prefix, delimiter } => (prefix.as_deref(), delimiter.as_deref()),
            _ => (None, None),
        };
        let is_role = requester.identity.is_some_and(|identity| identity.session.is_some());
        let changes_single_object = access.action.changes_object() && matches!(access.target, AccessTarget::Object(_));
        let value = match self.name.as_str() {
            "s3:prefix" => listing_filters.0.map(Cow::Borrowed),
            "s3:delimiter" => listing_filters.1.map(Cow::Borrowed),
            "aws:principalaccount" => {
                Some(requester.user.map_or(Cow::Borrowed("anonymous"), |user| Cow::Owned(account_id(user))))
            }
            "aws:resourceaccount" | "s3:resourceaccount" => Some(Cow::Owned(account_id(requester.owner?))),
            "aws:username" if requester.account_name.is_some() => {
                if is_role && self.knows_identities {
                    None
                } else {
                    requester.account_name.map(Cow::Borrowed)
                }
            }
            name if name.starts_with(PRINCIPAL_TAG) && !self.knows_identities => None,
            "aws:userid" if requester.user.is_none() => Some(Cow::Borrowed("anonymous")),
            "aws:principaltype" if requester.user.is_none() => Some(Cow::Borrowed("Anonymous")),
            "aws:principaltype" if requester.facts.has(FEDERATED_USER) => Some(Cow::Borrowed("FederatedUser")),
            "aws:principaltype" => Some(Cow::Borrowed(if is_role { "AssumedRole" } else { "User" })),
            "aws:principalisawsservice" | "aws:viaawsservice" => Some(Cow::Borrowed("false")),
            "aws:securetransport" => Some(Cow::Borrowed(if requester.origin.over_tls { "true" } else { "false" })),
            "s3:tlsversion" => requester.origin.tls_version.map(Cow::Borrowed),
            "aws:sourceip" => Some(Cow::Owned(requester.origin.source?.to_string())),
            // As on Amazon S3, writes and deletes do not have the key.
            _ if self.is_existing_tag_key() && !access.knows_tags && !changes_single_object => return None,
            name => return Some([access.facts.get(name)?, requester.facts.get(name)?].concat()),
        };
        Some(value.into_iter().collect())
    }

    /// Returns whether the key is deferred to another decision about the same operation.
    pub fn is_deferred(&self, access: &Access) -> bool {
        access.deferred_key_prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }

    pub fn is_listing_key(&self) -> bool {
        matches!(self.name.as_str(), "s3:prefix" | "s3:delimiter" | "s3:max-keys")
    }

    pub fn is_request_tag_key(&self) -> bool {
        self.name.starts_with("s3:requestobjecttag")
    }

    pub fn is_existing_tag_key(&self) -> bool {
        self.name.starts_with("s3:existingobjecttag/")
    }

    /// Returns whether a fixed value of the key restricts who is admitted ("The meaning of 'public'", Amazon S3 User
    /// Guide).
    pub fn restricts_requesters(&self) -> bool {
        const NAMES: [&str; 10] = [
            "aws:principalaccount",
            "aws:principalarn",
            "aws:principalorgid",
            "aws:sourceaccount",
            "aws:sourcearn",
            "aws:sourceorgid",
            "aws:sourcevpc",
            "aws:sourcevpce",
            "s3:dataaccesspointaccount",
            "s3:dataaccesspointarn",
        ];
        NAMES.contains(&self.name.as_str())
    }
}
