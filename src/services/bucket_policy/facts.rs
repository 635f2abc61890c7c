//! Facts: the properties of a request that a policy can test, by their names in Amazon S3 (condition keys).
//! Owns: the list of keys.
//! Invariant: a value comes from the parsed request, never from a header with the name of the key.

use std::borrow::Cow;

use Kind::{Address, Arn, Bool, Date, Number, Text};

use crate::services::bucket_policy::document::PolicyFault;
use crate::services::bucket_policy::{AskTarget, Requester};
use crate::services::principal::account_id;

/// Values that an API knows, by the key in lower case. A key may have several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts(Vec<(Cow<'static, str>, String)>);

pub static NO_FACTS: Facts = Facts(Vec::new());

impl Facts {
    pub fn add(&mut self, key: impl Into<Cow<'static, str>>, value: impl Into<String>) {
        self.0.push((key.into(), value.into()));
    }
}

/// Which operators compare the values.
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

/// In lower case. A name that ends in `/` stands for all names with this prefix. Keys that a request never has are here,
/// too: conditions on them are evaluated as on a request without them.
const KEYS: &[(&str, Kind)] = &[
    ("aws:currenttime", Date),
    ("aws:epochtime", Date),
    ("aws:principalaccount", Text),
    ("aws:principalarn", Arn),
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
    // Never there: no service of AWS sends requests, and there are no organizations, VPCs, sessions and devices.
    ("aws:multifactorauthage", Number),
    ("aws:multifactorauthpresent", Bool),
    ("aws:principalisawsservice", Bool),
    ("aws:principalorgid", Text),
    ("aws:principalorgpaths", Text),
    ("aws:principalservicename", Text),
    ("aws:principaltag/", Text),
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

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Key {
    /// In lower case, because names of keys are not case-sensitive. The name of a tag keeps its case.
    pub name: String,
    pub kind: Kind,
}

impl Key {
    pub fn parse(name: &str) -> Result<Self, PolicyFault> {
        let folded = match name.split_once('/') {
            Some((prefix, tag)) => format!("{}/{tag}", prefix.to_ascii_lowercase()),
            None => name.to_ascii_lowercase(),
        };
        let is_of = |known: &str| match known.ends_with('/') {
            true => folded.len() > known.len() && folded.starts_with(known),
            false => folded == known,
        };
        let not_enforced = || PolicyFault::not_enforced(format!("The condition key {name} in a bucket policy"));
        let (_, kind) = KEYS.iter().find(|(known, _)| is_of(known)).ok_or_else(not_enforced)?;
        Ok(Self { name: folded, kind: *kind })
    }

    /// Returns the values that the request has. That of `aws:SourceIp` may be unknown (`Requester::origin`).
    pub fn values<'a>(&self, asker: Requester<'a>, target: &'a AskTarget) -> Vec<Cow<'a, str>> {
        let of_listing = match target {
            AskTarget::Bucket { prefix, delimiter } => (prefix.as_deref(), delimiter.as_deref()),
            AskTarget::Object(_) | AskTarget::NamedKey(_) => (None, None),
        };
        let one = match self.name.as_str() {
            "s3:prefix" => of_listing.0.map(Cow::Borrowed),
            "s3:delimiter" => of_listing.1.map(Cow::Borrowed),
            "aws:principalaccount" => {
                Some(asker.user.map_or(Cow::Borrowed("anonymous"), |user| Cow::Owned(account_id(user))))
            }
            "aws:username" if asker.account_name.is_some() => asker.account_name.map(Cow::Borrowed),
            "aws:principaltype" => Some(Cow::Borrowed(if asker.user.is_some() { "User" } else { "Anonymous" })),
            "aws:principalisawsservice" | "aws:viaawsservice" => Some(Cow::Borrowed("false")),
            "aws:securetransport" => Some(Cow::Borrowed(if asker.origin.over_tls { "true" } else { "false" })),
            "s3:tlsversion" => asker.origin.tls_version.map(Cow::Borrowed),
            "aws:sourceip" => asker.origin.source.map(|source| Cow::Owned(source.to_string())),
            name => {
                let values = asker.facts.0.iter().filter(|(key, _)| key == name);
                return values.map(|(_, value)| Cow::Borrowed(value.as_str())).collect();
            }
        };
        one.into_iter().collect()
    }

    pub fn is_of_listings(&self) -> bool {
        matches!(self.name.as_str(), "s3:prefix" | "s3:delimiter" | "s3:max-keys")
    }

    /// Returns whether only some uploads have the key, and an operation cannot be decided before its body is read.
    pub fn is_of_new_tags(&self) -> bool {
        self.name.starts_with("s3:requestobjecttag")
    }

    pub fn is_of_existing_tags(&self) -> bool {
        self.name.starts_with("s3:existingobjecttag/")
    }

    /// Returns whether a fixed value of the key names who is admitted ("The meaning of 'public'", Amazon S3 User Guide).
    pub fn names_askers(&self) -> bool {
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
