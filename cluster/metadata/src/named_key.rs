//! Named keys, under which objects are encrypted (SSE-KMS, docs/s3/encryption.md). They are records of the system
//! group. The cluster's `key_ring` has the cryptography, the protection of the keys and the steps of a deletion.
//! Cost: `named_keys` is linear in what it returns.
//! Invariant: a key never loses a version, because an object refers to its version by position.

use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::limits::{NAMED_KEY_NAME_BYTES, NAMED_KEY_VERSIONS};
use crate::outcome::{Outcome, Refusal};
use crate::view::{MetadataView, record};

/// The key of requests that name none. It is created when it is first needed.
pub const DEFAULT_KEY: &str = "default";

#[derive(Clone, Debug, PartialEq, Record)]
#[record("named key record")]
pub struct NamedKeyRecord {
    pub name: String,
    pub created_ms: u64,
    /// When the last version was added.
    pub rotated_ms: u64,
    pub enabled: bool,
    /// Only buckets of this user get new objects under the key. `None`: those of all users.
    pub user: Option<UserId>,
    /// The key of an external key service that wraps the versions. With `None`, the master key wraps them.
    pub outside: Option<String>,
    /// The key's versions, each 256 random bits, wrapped. New objects get the last one.
    pub versions: Vec<Bytes>,
    /// Every change of the key gives it a value that no key has had before.
    #[since(level = 4)]
    pub revision: u64,
}

/// The key of one object, sealed under a version of a named key.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct SealedKey {
    pub name: String,
    /// Position in `NamedKeyRecord::versions`.
    pub version: u32,
    /// The encryption context as the client sent it, which is sealed with the key. Empty if there is none.
    pub context: String,
    pub sealed: Bytes,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum KeyChange {
    #[tag(0, level = 2)]
    CreateKey { user: Option<UserId>, outside: Option<String>, wrapped: Bytes },
    /// Rotates the key. `versions` has all old versions, wrapped anew, and one new version. Refused unless `first`
    /// equals the stored first version.
    #[tag(1, level = 2)]
    RotateKey { first: Bytes, versions: Vec<Bytes> },
    #[tag(2, level = 2)]
    EnableKey(bool),
    /// Like `DeleteKeyAt`, at any revision. Only releases up to format level 3 propose it.
    #[tag(3, level = 2)]
    DeleteKey,
    /// Changes only the revision.
    #[tag(4, level = 4)]
    TouchKey,
    /// Refused if the key has another revision, and while the key is enabled: whoever disabled it has
    /// seen what fails without it.
    #[tag(5, level = 4 as DELETION_LEVEL)]
    DeleteKeyAt { revision: u64 },
}

/// Returns whether `name` is a valid key name. A valid name is safe in ARNs, paths and tables.
pub fn is_key_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAMED_KEY_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the name in the id of a key, as clients write it for AWS and MinIO: `NAME`, `alias/NAME`, `arn:aws:kms:NAME`,
/// or a whole ARN that ends in `:key/NAME` or `:alias/NAME`.
pub fn name_from_key_id(id: &str) -> &str {
    let last = id.strip_prefix("arn:aws:kms:").and_then(|arn| arn.rsplit(':').next()).unwrap_or(id);
    match last {
        "" | "alias/aws/s3" => DEFAULT_KEY,
        _ => last.strip_prefix("key/").or(last.strip_prefix("alias/")).unwrap_or(last),
    }
}

/// Returns the ARN of a key. Like a bucket's ARN, it has neither region nor account.
pub fn arn_of(name: &str) -> String {
    format!("arn:aws:kms:::key/{name}")
}

pub(crate) fn change(draft: &mut Draft<'_>, name: &str, change: &KeyChange) -> Decision<Outcome> {
    let record_key = SystemSpace.named_key(name);
    let now_ms = draft.time_ms;
    let mut key = match (change, draft.get::<NamedKeyRecord>(&record_key)?) {
        (KeyChange::CreateKey { .. }, Some(_)) => return Err(Refusal::NamedKeyExists.into()),
        (KeyChange::CreateKey { user, outside, wrapped }, None) => NamedKeyRecord {
            name: name.to_owned(),
            created_ms: now_ms,
            rotated_ms: now_ms,
            enabled: true,
            user: *user,
            outside: outside.clone(),
            versions: vec![wrapped.clone()],
            revision: 0,
        },
        (_, None) => return Err(Refusal::NoSuchNamedKey.into()),
        (KeyChange::RotateKey { first, versions }, Some(key)) => {
            if key.versions.first() != Some(first) || versions.len() != key.versions.len() + 1 {
                return Err(Refusal::StaleNamedKey.into());
            }
            if versions.len() > NAMED_KEY_VERSIONS {
                return Err(Refusal::TooManyKeyVersions { max: NAMED_KEY_VERSIONS as u64 }.into());
            }
            NamedKeyRecord { rotated_ms: now_ms, versions: versions.clone(), ..key }
        }
        (KeyChange::EnableKey(enabled), Some(key)) => NamedKeyRecord { enabled: *enabled, ..key },
        (KeyChange::TouchKey, Some(key)) => key,
        (KeyChange::DeleteKey | KeyChange::DeleteKeyAt { .. }, Some(key)) if key.enabled => {
            return Err(Refusal::NamedKeyEnabled.into());
        }
        (KeyChange::DeleteKeyAt { revision }, Some(key)) if key.revision != *revision => {
            return Err(Refusal::StaleNamedKey.into());
        }
        (KeyChange::DeleteKey | KeyChange::DeleteKeyAt { .. }, Some(_)) => {
            draft.delete(record_key);
            return Ok(Outcome::Done);
        }
    };
    if draft.level >= Level(4) {
        key.revision = draft.next_clock();
    }
    draft.put(record_key, &key);
    Ok(Outcome::Done)
}

pub fn named_key(view: &dyn MetadataView, name: &str) -> Result<Option<NamedKeyRecord>> {
    record(view, &SystemSpace.named_key(name))
}

/// Returns all keys, ordered by name.
pub fn named_keys(view: &dyn MetadataView) -> Result<Vec<NamedKeyRecord>> {
    let mut keys = Vec::new();
    view.scan(SystemSpace.named_keys().bounds(), &mut |_, value| {
        keys.push(NamedKeyRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(keys.into_iter().collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;

    fn wrapped(texts: &[&'static str]) -> Vec<Bytes> {
        texts.iter().map(|text| Bytes::from_static(text.as_bytes())).collect()
    }

    #[test]
    fn ids_of_keys() {
        for id in ["k", "alias/k", "arn:aws:kms:k", "arn:aws:kms:eu-west-1:000000000002:alias/k", &arn_of("k")] {
            assert_eq!(name_from_key_id(id), "k", "{id}");
        }
        for id in ["", "alias/aws/s3", "arn:aws:kms:eu-west-1:000000000002:alias/aws/s3"] {
            assert_eq!(name_from_key_id(id), DEFAULT_KEY, "{id}");
        }
        assert!(!is_key_name(name_from_key_id("arn:aws:s3:::k")) && !is_key_name(name_from_key_id("alias/")));
    }

    #[test]
    fn a_key_loses_no_version_and_is_disabled_before_it_is_deleted() {
        let mut group = TestGroup::new();
        let mut change = |change| group.commit_system(SystemChange::ChangeNamedKey { name: "k".to_owned(), change });
        let create = || KeyChange::CreateKey { user: None, outside: None, wrapped: "a".into() };
        let rotate = |first: &'static str, all| KeyChange::RotateKey { first: first.into(), versions: wrapped(all) };
        let refused = Outcome::Refused;
        assert_eq!(change(rotate("a", &["a2", "b"])), refused(Refusal::NoSuchNamedKey));
        assert_eq!(change(create()), Outcome::Done);
        assert_eq!(change(create()), refused(Refusal::NamedKeyExists));
        assert_eq!(change(rotate("a", &["a2", "b"])), Outcome::Done);
        assert_eq!(change(rotate("a", &["a3", "c"])), refused(Refusal::StaleNamedKey), "two operators at once");
        assert_eq!(change(rotate("a2", &["a3", "c"])), refused(Refusal::StaleNamedKey), "it would replace b");
        assert_eq!(change(rotate("x", &["x2", "y2", "z"])), refused(Refusal::StaleNamedKey), "of an earlier key");
        assert_eq!(change(KeyChange::DeleteKey), refused(Refusal::NamedKeyEnabled));
        assert_eq!(change(KeyChange::EnableKey(false)), Outcome::Done);
        assert_eq!(change(KeyChange::DeleteKey), Outcome::Done);
        assert_eq!(change(create()), Outcome::Done);
    }
}
