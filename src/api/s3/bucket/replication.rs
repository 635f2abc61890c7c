//! The replication configuration of a bucket, in both of Amazon S3's schema versions: the first has `Prefix` in the
//! rule, the second has `Filter`.
//!
//! This module validates it, and refuses settings that would have no effect in Onggi. The services check that the
//! destinations exist.
//!
//! Invariant: a rule is returned with all its elements.

use std::collections::HashSet;

use http::StatusCode;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::remote::is_remote_name;
use onggi_cluster::metadata::replication::{Destination, ReplicationRule, RuleFilter};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::{RequestSender, RestrictedCaller};
use onggi_services::access::policy::{Access, AccessTarget, Action};
use onggi_services::objects::encryption::Encryption;
use onggi_services::replication::ReplicationRules;
use onggi_services::{BucketName, Principal, Services};

use crate::authorize;
use crate::bucket::encryption;
use crate::bucket::rules::{
    RULES_MAX, assign_missing_ids, find_repeated, parse_id, parse_prefix, parse_status, write_status,
};
use crate::error::{ErrorCode, Result, S3Error};
use crate::object::tagging::check_object_tags;
use crate::owner;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::{Document, TAG};
use crate::xml::reader::{Element, malformed, parse};
use crate::xml::{parse_tags, write_tags};

pub const DOCUMENT: Document = &[
    ("ReplicationConfiguration", "Role Rule*", ""),
    (
        "Rule",
        "ID Priority Status Prefix Filter SourceSelectionCriteria ExistingObjectReplication Destination DeleteMarkerReplication",
        "",
    ),
    ("Filter", "Prefix Tag And", "Not"),
    ("And", "Prefix Tag*", "Not"),
    TAG,
    ("SourceSelectionCriteria", "ReplicaModifications", "SseKmsEncryptedObjects"),
    ("ReplicaModifications", "Status", ""),
    ("ExistingObjectReplication", "Status", ""),
    ("DeleteMarkerReplication", "Status", ""),
    (
        "Destination",
        "Bucket Account StorageClass AccessControlTranslation",
        "EncryptionConfiguration ReplicationTime Metrics",
    ),
    ("AccessControlTranslation", "Owner", ""),
];

/// The largest configuration document (Amazon S3 API Reference, "ReplicationConfiguration").
const CONFIGURATION_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The highest priority. Amazon's SDKs use a signed integer.
const PRIORITY_MAX: u32 = i32::MAX as u32;

/// The longest role ARN (AWS IAM API Reference, "arnType").
const ROLE_BYTES_MAX: usize = 2048;

const ACCOUNT_DIGITS: usize = 12;

const BUCKET_ARN: &str = "arn:aws:s3:";
const REMOTE_ARN: &str = "arn:onggi:remote:::";

pub fn parse_configuration(document: &[u8]) -> Result<ReplicationRules> {
    if document.len() > CONFIGURATION_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::MaxMessageLengthExceeded)
            .field("MaxMessageLengthBytes", CONFIGURATION_BYTES_MAX.to_string()));
    }
    let root = parse(document, "ReplicationConfiguration")?;
    let role = parse_role(root.require("Role")?.text.trim())?;
    let mut rules: Vec<_> = root.children("Rule").map(parse_rule).collect::<Result<_>>()?;
    if rules.is_empty() {
        return Err(malformed());
    }
    if rules.len() > RULES_MAX {
        let message =
            format!("The number of replication rules must not exceed the allowed limit of {RULES_MAX} rules.");
        return Err(S3Error::invalid_request(message));
    }
    check_combinations(&rules)?;
    assign_missing_ids(rules.iter_mut().map(|rule| &mut rule.id).collect());
    Ok(ReplicationRules { role, rules })
}

/// Parses `arn:<partition>:iam::<account>:role/<name>`. The account may be empty.
fn parse_role(role: &str) -> Result<String> {
    let fields: Vec<&str> = role.splitn(6, ':').collect();
    let is_role = match fields[..] {
        ["arn", partition, "iam", "", account, resource] => {
            let name = resource.strip_prefix("role/").unwrap_or("");
            let is_name_char = |c: char| c.is_ascii_alphanumeric() || "+=,.@_-/".contains(c);
            role.len() <= ROLE_BYTES_MAX
                && !partition.is_empty()
                && account.chars().all(|digit| digit.is_ascii_digit())
                && !name.is_empty()
                && name.chars().all(is_name_char)
        }
        _ => false,
    };
    if is_role { Ok(role.to_owned()) } else { Err(S3Error::invalid_argument("Invalid role ARN.", "Role", role)) }
}

fn parse_rule(rule: &Element) -> Result<ReplicationRule> {
    let filter = parse_filter(rule)?;
    let delete_markers = parse_status_of(rule, "DeleteMarkerReplication")?;
    if delete_markers == Some(true) && !filter.tags.is_empty() {
        return Err(S3Error::invalid_request(
            "Delete marker replication is not supported if any Tag filter is specified. Please refer to S3 Developer Guide for more \
             information.",
        ));
    }
    let replica_modifications = match rule.child("SourceSelectionCriteria") {
        Some(criteria) => parse_status_of(criteria, "ReplicaModifications")?,
        None => None,
    };
    check_schema_version(rule, filter.is_first_form)?;
    let destination = rule.require("Destination")?;
    let bucket = parse_bucket_arn(destination.require("Bucket")?.text.trim())?;
    let is_mirror = bucket.remote().is_some();
    Ok(ReplicationRule {
        id: parse_id(rule, "ID")?,
        priority: rule.text("Priority").map_or(Ok(0), parse_priority)?,
        enabled: parse_status(rule)?,
        filter,
        destination: bucket,
        account: destination.text("Account").map(parse_account).transpose()?,
        storage_class: parse_storage_class(destination, is_mirror)?,
        owner_translated: parse_owner_translation(destination)?,
        delete_markers,
        existing_objects: parse_status_of(rule, "ExistingObjectReplication")?,
        replica_modifications,
    })
}

fn parse_filter(rule: &Element) -> Result<RuleFilter> {
    let (criteria, is_v1_schema) = match (rule.child("Prefix"), rule.child("Filter")) {
        (Some(_), None) => (rule, true),
        (None, Some(filter)) => {
            // An empty filter applies to all objects, like an empty prefix.
            if filter.children.len() > 1 {
                return Err(malformed());
            }
            (filter.child("And").unwrap_or(filter), false)
        }
        _ => return Err(malformed()),
    };
    let prefix = parse_prefix(criteria)?.unwrap_or_default();
    let tags = parse_tags(criteria)?;
    check_object_tags(&tags)?;
    Ok(RuleFilter { is_first_form: is_v1_schema, prefix, tags })
}

/// Refuses the elements of the second schema version in a rule of the first, and requires them in a rule of the second.
fn check_schema_version(rule: &Element, is_v1_schema: bool) -> Result<()> {
    let has = |name: &&str| rule.child(name).is_some();
    let problem = if is_v1_schema {
        ["DeleteMarkerReplication", "Priority", "SourceSelectionCriteria"]
            .into_iter()
            .find(has)
            .map(|name| format!("{name} cannot be used"))
    } else {
        ["DeleteMarkerReplication", "Priority"]
            .into_iter()
            .find(|name| !has(name))
            .map(|name| format!("{name} must be specified"))
    };
    let Some(problem) = problem else { return Ok(()) };
    Err(S3Error::invalid_request(format!(
        "{problem} for this version of Cross Region Replication configuration schema. Please refer to S3 Developer Guide for more information."
    )))
}

fn parse_priority(priority: &str) -> Result<u32> {
    priority.parse().ok().filter(|priority| *priority <= PRIORITY_MAX).ok_or_else(malformed)
}

fn parse_status_of(element: &Element, name: &str) -> Result<Option<bool>> {
    element.child(name).map(parse_status).transpose()
}

/// Parses a destination: `arn:aws:s3:::BUCKET` for a bucket of this cluster, `arn:aws:s3:REGION::BUCKET` for one in
/// another region, and `arn:onggi:remote:::NAME` for a remote.
fn parse_bucket_arn(arn: &str) -> Result<Destination> {
    if let Some(name) = arn.strip_prefix(REMOTE_ARN).filter(|name| is_remote_name(name)) {
        return Ok(Destination::from_remote(name));
    }
    let region_and_bucket = arn.strip_prefix(BUCKET_ARN).and_then(|rest| rest.split_once("::"));
    match region_and_bucket {
        Some((region, bucket)) if !region.contains(':') && BucketName::parse(bucket).is_ok() => {
            Ok(Destination { region: region.to_owned(), bucket: bucket.to_owned() })
        }
        _ => Err(S3Error::invalid_argument("Invalid bucket ARN.", "Bucket", arn)),
    }
}

fn parse_account(account: &str) -> Result<String> {
    if account.len() == ACCOUNT_DIGITS && account.bytes().all(|byte| byte.is_ascii_digit()) {
        Ok(account.to_owned())
    } else {
        Err(S3Error::invalid_argument("An account must have 12 digits.", "Account", account))
    }
}

fn parse_storage_class(destination: &Element, is_mirror: bool) -> Result<Option<String>> {
    match destination.text("StorageClass") {
        None => Ok(None),
        Some(name) if StorageClass::parse(name).is_none() => Err(ErrorCode::InvalidStorageClass.into()),
        Some(name) if name != "STANDARD" && is_mirror => {
            Err(S3Error::not_implemented(&format!("<StorageClass> {name} of a mirror")))
        }
        Some(name) => Ok(Some(name.to_owned())),
    }
}

fn parse_owner_translation(destination: &Element) -> Result<bool> {
    match destination.child("AccessControlTranslation").map(|translation| translation.text("Owner")) {
        None => Ok(false),
        Some(Some("Destination")) => Ok(true),
        Some(_) => Err(malformed()),
    }
}

fn check_combinations(rules: &[ReplicationRule]) -> Result<()> {
    if let Some(duplicate) = find_repeated(rules.iter().map(|rule| &rule.id)) {
        return Err(S3Error::invalid_argument("Rule Id must be unique.", "ID", duplicate));
    }
    let v1_rules = rules.iter().filter(|rule| rule.filter.is_first_form).count();
    if v1_rules == rules.len() {
        return Ok(());
    }
    if v1_rules > 0 {
        return Err(S3Error::invalid_request(
            "Rules with Filter and rules with Prefix cannot be used in the same configuration.",
        ));
    }
    let mut priorities = HashSet::new();
    if let Some(duplicate) = rules.iter().find(|rule| !priorities.insert((&rule.destination, rule.priority))) {
        return Err(S3Error::invalid_request(format!("Found duplicate priority {}.", duplicate.priority)));
    }
    Ok(())
}

pub fn to_xml(configuration: &ReplicationRules) -> String {
    XmlWriter::root("ReplicationConfiguration", |xml| {
        xml.text("Role", &configuration.role);
        for rule in &configuration.rules {
            xml.nest("Rule", |xml| write_rule(xml, rule));
        }
    })
}

fn write_rule(xml: &mut XmlWriter, rule: &ReplicationRule) {
    xml.text("ID", &rule.id);
    if rule.filter.is_first_form {
        xml.text("Prefix", &rule.filter.prefix)
    } else {
        xml.number("Priority", rule.priority);
        xml.nest("Filter", |xml| write_filter(xml, &rule.filter));
    }
    write_status(xml, rule.enabled);
    if rule.replica_modifications.is_some() {
        xml.nest("SourceSelectionCriteria", |xml| {
            write_status_of(xml, "ReplicaModifications", rule.replica_modifications);
        });
    }
    write_status_of(xml, "ExistingObjectReplication", rule.existing_objects);
    xml.nest("Destination", |xml| write_destination(xml, rule));
    write_status_of(xml, "DeleteMarkerReplication", rule.delete_markers);
}

/// Writes the filter, with `And` only if it has more than one criterion.
fn write_filter(xml: &mut XmlWriter, filter: &RuleFilter) {
    let write = |xml: &mut XmlWriter| {
        if !filter.prefix.is_empty() || filter.tags.is_empty() {
            xml.text("Prefix", &filter.prefix);
        }
        write_tags(xml, &filter.tags);
    };
    match filter.tags.len() + usize::from(!filter.prefix.is_empty()) {
        0 | 1 => write(xml),
        _ => xml.nest("And", write),
    }
}

fn write_destination(xml: &mut XmlWriter, rule: &ReplicationRule) {
    let Destination { region, bucket } = &rule.destination;
    let arn = match rule.destination.remote() {
        Some(remote) => format!("{REMOTE_ARN}{remote}"),
        None => format!("{BUCKET_ARN}{region}::{bucket}"),
    };
    xml.text("Bucket", &arn);
    xml.text_if("Account", rule.account.as_deref());
    xml.text_if("StorageClass", rule.storage_class.as_deref());
    if rule.owner_translated {
        xml.nest("AccessControlTranslation", |xml| xml.text("Owner", "Destination"));
    }
}

fn write_status_of(xml: &mut XmlWriter, name: &str, is_enabled: Option<bool>) {
    if let Some(is_enabled) = is_enabled {
        xml.nest(name, |xml| write_status(xml, is_enabled));
    }
}

pub async fn get_bucket_replication(services: &Services, request: Request) -> Result<Reply> {
    let rules = services.replication.rules(&request.principal, request.bucket()?).await?;
    let rules = rules.ok_or(ErrorCode::ReplicationConfigurationNotFoundError)?;
    Ok(reply::xml(to_xml(&rules)))
}

pub async fn put_bucket_replication(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let sender = request.sender();
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let rules = parse_configuration(&document)?;
    check_accounts(&request.principal, &rules)?;
    for rule in &rules.rules {
        check_rights(request.restricted.as_ref(), rule, SOURCE_RIGHTS)?;
        check_named_keys(services, request.restricted.as_ref(), rule).await?;
        check_destination(services, sender.clone(), rule).await?;
    }
    let is_admin = request.principal.admin && request.restricted.is_none();
    services.replication.set_rules(&request.principal, &bucket, rules, is_admin).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// The actions that a rule needs, and those that must not be denied.
type Rights = (&'static [Action], &'static [Action]);

const SOURCE_RIGHTS: Rights = (
    &[Action::GetObject, Action::GetObjectVersion],
    &[Action::GetObjectTagging, Action::GetObjectVersionTagging, Action::GetObjectVersionForReplication],
);

const DESTINATION_RIGHTS: Rights = (
    &[Action::PutObject, Action::DeleteObject],
    &[Action::PutObjectTagging, Action::ReplicateObject, Action::ReplicateDelete, Action::ReplicateTags],
);

/// Checks that the caller has the given rights on all keys that a rule replicates. This is required because replication
/// reads and writes in the name of the owner.
fn check_rights(
    restricted: Option<&RestrictedCaller>,
    rule: &ReplicationRule,
    (needed, not_denied): Rights,
) -> Result<()> {
    let access = |action: Action| Access::new(action, AccessTarget::Prefix(rule.filter.prefix.clone()));
    let missing = needed.iter().find(|action| !authorize::is_allowed(restricted, &access(**action)));
    match missing
        .or_else(|| not_denied.iter().find(|action| authorize::refuse_denied(restricted, &access(**action)).is_err()))
    {
        Some(action) => {
            Err(S3Error::access_denied(format!("A rule needs s3:{} for all keys that it replicates", action.name())))
        }
        None => Ok(()),
    }
}

/// Checks that the sender of a rule for another region may decrypt with every named key. Within this cluster a replica
/// keeps the named key of its source, but another region receives the object without it, whichever key it has.
async fn check_named_keys(
    services: &Services,
    restricted: Option<&RestrictedCaller>,
    rule: &ReplicationRule,
) -> Result<()> {
    let Some(sender) = restricted else { return Ok(()) };
    if rule.destination.region.is_empty() {
        return Ok(());
    }
    let keys = services.encryption.keys().await?;
    let mut usable = keys.iter().filter(|key| key.user.is_none() || key.user == sender.user());
    usable.try_for_each(|key| encryption::require_key(restricted, Action::Decrypt, Some(&key.name)))
}

async fn check_destination(services: &Services, sender: RequestSender, rule: &ReplicationRule) -> Result<()> {
    // The services report an invalid bucket name, and check a remote, which has none.
    let Ok(name) = BucketName::parse(&rule.destination.bucket) else { return Ok(()) };
    let admission = if rule.destination.region.is_empty() {
        services.policies.admit(sender, &name, None).await?
    } else {
        sender.admit_as_self(name.as_str())?
    };
    let restricted = admission.restricted.filter(RestrictedCaller::is_owner);
    check_rights(restricted.as_ref(), rule, DESTINATION_RIGHTS)?;
    encryption::require_for_new(restricted.as_ref(), &Encryption::None)
}

/// Checks that destinations in this cluster belong to the same owner. Other regions have their own account numbers.
fn check_accounts(principal: &Principal, rules: &ReplicationRules) -> Result<()> {
    let own_account = owner::account_id(principal.user);
    let local_rules = rules.rules.iter().filter(|rule| rule.destination.region.is_empty());
    match local_rules.filter_map(|rule| rule.account.as_ref()).find(|account| **account != own_account) {
        Some(account) => {
            let message = format!("The account {account} does not own the destination bucket; yours is {own_account}.");
            Err(S3Error::invalid_request(message))
        }
        None => Ok(()),
    }
}

pub async fn delete_bucket_replication(services: &Services, request: Request) -> Result<Reply> {
    services.replication.remove_rules(&request.principal, request.bucket()?).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

#[cfg(test)]
pub(crate) mod document_test;
