//! Functions for the rules of replication, lifecycle and notification configurations.
//! Invariant: nothing that a client specifies is ignored.

use std::collections::HashSet;

use onggi_cluster::metadata::limits;
use onggi_formats::http::xml_reader::parse_tree;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::ObjectKey;

use crate::error::{Result, S3Error};
use crate::xml::reader::{Element, malformed};

/// Limit per configuration (Amazon S3 API Reference, "ReplicationConfiguration" and "PutBucketLifecycleConfiguration").
pub(crate) const RULES_MAX: usize = 1000;
const ID_CHARACTERS_MAX: usize = limits::RULE_ID_CHARACTERS;

/// Parses a document whose root has one of these names, and leaves it to the caller to check the elements.
pub(crate) fn parse_unchecked(document: &[u8], roots: &[&str]) -> Result<Element> {
    let text = std::str::from_utf8(document).map_err(|_| malformed())?;
    let root = parse_tree(text.trim_start_matches('\u{feff}'))?;
    if roots.contains(&root.name.as_str()) { Ok(root) } else { Err(malformed()) }
}

/// Returns the ID of a rule unchanged, so that clients recognize it, or an empty string if it has none. `name` is the
/// name of the XML element.
pub(crate) fn parse_id(rule: &Element, name: &str) -> Result<String> {
    let id = rule.child(name).map_or("", |id| id.text.as_str());
    if id.chars().count() > ID_CHARACTERS_MAX {
        let message = format!("ID length should not exceed allowed limit of {ID_CHARACTERS_MAX}");
        return Err(S3Error::invalid_argument(message, name, id));
    }
    Ok(id.to_owned())
}

/// Returns an ID that occurs more than once, if there is one.
pub(crate) fn find_repeated<'a>(mut ids: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let mut seen = HashSet::new();
    ids.find(|id| !id.is_empty() && !seen.insert(*id))
}

/// Names rules without an ID by the first free numbers, so that the same document always results in the same rules.
pub(crate) fn assign_missing_ids(ids: Vec<&mut String>) {
    let taken: HashSet<String> = ids.iter().map(|id| (**id).clone()).collect();
    let free = (1..).map(|number: u32| format!("rule-{number}")).filter(|id| !taken.contains(id));
    for (id, name) in ids.into_iter().filter(|id| id.is_empty()).zip(free) {
        *id = name;
    }
}

pub(crate) fn parse_status(element: &Element) -> Result<bool> {
    match element.text("Status") {
        Some("Enabled") => Ok(true),
        Some("Disabled") => Ok(false),
        _ => Err(malformed()),
    }
}

pub(crate) fn write_status(xml: &mut XmlWriter, is_enabled: bool) {
    xml.text("Status", if is_enabled { "Enabled" } else { "Disabled" });
}

/// Parses a prefix. White space is kept, because it may be part of a key.
pub(crate) fn parse_prefix(criteria: &Element) -> Result<Option<String>> {
    let Some(prefix) = criteria.child("Prefix").map(|prefix| &prefix.text) else { return Ok(None) };
    if prefix.len() > ObjectKey::BYTES_MAX {
        let message = format!("The maximum size of a prefix is {}.", ObjectKey::BYTES_MAX);
        return Err(S3Error::invalid_argument(message, "Prefix", prefix));
    }
    Ok(Some(prefix.clone()))
}
