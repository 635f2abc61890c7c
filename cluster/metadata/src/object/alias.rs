//! An alias is the UUID that an imported version had in MinIO, which stays its id for clients. Aliases need format
//! level 3.
//! Invariants: a row in `alias` exists as long as its version. A version with an alias has no other id for clients, or
//! a policy that denies one of the two ids could be bypassed with the other.

use std::fmt;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::field::Field;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::object::command::VersionSelector;
use crate::object::import::{Origin, OriginId};
use crate::object::{VersionOptions, VersionRecord, query};
use crate::outcome::{ObjectDeleted, Outcome};
use crate::replication::ReplicationState;

/// The UUID of an imported version. It says nothing about the order of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct VersionAlias(pub [u8; 16]);

impl VersionAlias {
    /// Parses only what `Display` writes: a UUID in lower case, with its dashes.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() != 36 {
            return None;
        }
        let alias = Self(VersionId::parse(&text.replace('-', ""))?.0);
        (alias.to_string() == text).then_some(alias)
    }
}

impl fmt::Display for VersionAlias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = VersionId(self.0).to_string();
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

/// Returns the id that clients see.
pub fn id_text(version: VersionId, is_null: bool, alias: Option<VersionAlias>) -> String {
    match alias {
        Some(alias) => alias.to_string(),
        None if is_null => "null".to_owned(),
        None => version.to_string(),
    }
}

impl VersionOptions {
    pub fn alias(&self) -> Option<VersionAlias> {
        self.origin.and_then(Origin::alias)
    }
}

impl VersionRecord {
    pub fn id_text(&self) -> String {
        id_text(self.version, self.is_null, self.options.alias())
    }

    /// Returns a selector of this very version that `is_addressable_by` accepts.
    pub fn selector(&self) -> VersionSelector {
        self.options.alias().map_or(VersionSelector::Id(self.version), VersionSelector::Alias)
    }

    /// Returns whether a client may address this version by `selector`, which has found it. A version with an alias
    /// cannot be addressed by its internal id.
    pub fn is_addressable_by(&self, selector: VersionSelector) -> bool {
        !matches!(selector, VersionSelector::Id(_)) || self.options.alias().is_none()
    }
}

impl ObjectDeleted {
    /// Returns the id that clients see of the deleted version. `selector` is the selector of the delete: a version with an
    /// alias can only be removed by that alias.
    pub fn id_text(&self, selector: VersionSelector) -> Option<String> {
        let alias = if let VersionSelector::Alias(alias) = selector { Some(alias) } else { None };
        self.version.map(|version| id_text(version, self.is_null, alias))
    }
}

/// Sets the alias of a replica. Only a replica takes an alias, and only once, so another region cannot change the id of
/// what was written here.
pub(crate) fn set_replica_alias(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    key: &str,
    (version, alias): (VersionId, VersionAlias),
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    let alias_key = bucket.space.alias(key, alias);
    let found = query::version(bucket.draft.view(), owner, bucket.space.bucket, key, VersionSelector::Id(version))?;
    if let Some((mut record, _)) = found
        && matches!(record.replication.state, ReplicationState::Replica { .. })
        && record.options.alias().is_none()
        && !bucket.draft.exists(&alias_key)?
    {
        record.options.origin = Some(Origin { version, modified_ms: record.modified_ms, id: OriginId::Alias(alias) });
        bucket.draft.put(alias_key, &version);
        bucket.replace_in_place(key, &record)?;
    }
    Ok(Outcome::ReplicaStands)
}

#[cfg(test)]
mod tests;
