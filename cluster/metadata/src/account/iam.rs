//! Records, changes and queries of IAM users, groups, roles, policies and limited access keys. These act for an
//! account, with a part of its rights (docs/reference/accounts.md). The services evaluate policies.
//! Cost: `limited_keys` is linear in the account's keys, and reading an identity's policies is linear in its groups and
//! attached policies. See also `rename`, and `index` for accounts without an index.
//! Invariant: limited keys are in a table of their own. Code that does not know about limits never finds one, so it
//! cannot mistake it for an unrestricted key.

mod index;
mod list;
mod rename;

pub use index::{Term, attachments, find};
pub use list::{IdentityPage, ListIdentities, list_identities, list_linked};

use std::collections::BTreeSet;

use super::{AccessKeyRecord, KeyMakerRecord, apply, query, space};
use crate::apply::{Decision, Draft};
use crate::dialect::stored_dialect;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::{self, Key, SystemKey, SystemSpace};
use crate::limits::{
    BUCKET_TAGS, IAM_KEYS, IAM_LINKS, IAM_POLICIES, IAM_POLICY_BYTES, IAM_POLICY_VERSIONS, IAM_USERS,
    IAM_VERSIONS_BYTES,
};
use crate::object::Pairs;
use crate::outcome::{Outcome, Refusal};
use crate::rate_limit::RateLimitRecord;
use crate::replication::query::rows;
use crate::view::{MetadataView, record};

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("limited key record")]
pub struct LimitedKeyRecord {
    pub key: AccessKeyRecord,
    pub rights: KeyRights,
    /// `None`: valid until it is deleted.
    pub expires_ms: Option<u64>,
}

/// The source of a limited key's policy. Whatever the policy does not allow is refused.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum KeyRights {
    #[tag(0, level = 2)]
    Policy(String),
    /// The policies of the account's IAM user with this name.
    #[tag(1, level = 2)]
    IamUser(String),
    /// Allows only what both the IAM user's policies and the key's own policy allow.
    #[tag(2, level = 3)]
    IamUserWithin { name: String, policy: String },
}

impl KeyRights {
    pub fn iam_user(&self) -> Option<&str> {
        match self {
            Self::IamUser(name) | Self::IamUserWithin { name, .. } => Some(name),
            Self::Policy(_) => None,
        }
    }

    /// Returns the key's own policy.
    pub fn policy(&self) -> Option<&str> {
        match self {
            Self::Policy(policy) | Self::IamUserWithin { policy, .. } => Some(policy),
            Self::IamUser(_) => None,
        }
    }
}

/// An identity within an account, which has no buckets of its own, or a policy that identities share.
#[derive(Clone, Debug, PartialEq, Record)]
#[record("IAM user record")]
pub struct IamUserRecord {
    /// The stored name. It begins with the prefix of its kind, so that a role and a user can have the same name.
    pub name: String,
    /// `/`, or folders between slashes, as AWS has them.
    pub path: String,
    /// The unique id, such as `AIDA…`.
    pub id: String,
    pub created_ms: u64,
    pub tags: Pairs,
    /// The inline policies of this identity. For a managed policy, its versions, named `v1`, `v2` and so on.
    pub policies: Vec<IamPolicy>,
    pub description: String,
    pub kind: IamKind,
    /// Stored names of the groups that a user belongs to, and of the managed policies that are attached.
    pub links: Vec<String>,
    /// The longest session of a role, in seconds. `None`: an hour.
    #[since(level = 3)]
    pub session_s: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum IamKind {
    #[tag(0)]
    User,
    /// A role, which principals that the trust policy names can assume for a limited time.
    #[tag(1)]
    Role { trust: String },
    #[tag(2)]
    Group,
    #[tag(3)]
    ManagedPolicy {
        /// The default version, which is the one in effect.
        version: String,
    },
}

/// The most groups and policies of one identity in MinIO's dialect. MinIO has no limit.
const MINIO_LINKS_MAX: usize = 200;

// Prefixes of stored names. A user has none.
pub const ROLE: &str = "role/";
pub const GROUP: &str = "group/";
pub const MANAGED_POLICY: &str = "policy/";
/// Policies that every account has, as on AWS.
pub const BUILT_IN_POLICY: &str = "policy/aws/";

/// Returns a stored name without the prefix of its kind. In MinIO's dialect, the rest may have slashes.
pub fn shown_name(stored: &str) -> &str {
    [BUILT_IN_POLICY, MANAGED_POLICY, GROUP, ROLE]
        .iter()
        .find_map(|prefix| stored.strip_prefix(*prefix))
        .unwrap_or(stored)
}

/// Returns the document of a policy that every account has.
pub fn built_in_policy(name: &str) -> Option<&'static str> {
    match name {
        "AmazonS3FullAccess" => Some(r#"{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#),
        "AmazonS3ReadOnlyAccess" => {
            Some(r#"{"Statement":[{"Effect":"Allow","Action":["s3:Get*","s3:List*"],"Resource":"*"}]}"#)
        }
        _ => None,
    }
}

impl IamUserRecord {
    /// Returns the name without the prefix of its kind.
    pub fn shown_name(&self) -> &str {
        shown_name(&self.name)
    }

    pub fn policy(&self, name: &str) -> Option<&IamPolicy> {
        self.policies.iter().find(|policy| policy.name == name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct IamPolicy {
    pub name: String,
    pub document: String,
}

/// A change of one IAM user.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum IamChange {
    #[tag(0, level = 2)]
    Create {
        path: String,
        id: String,
        tags: Pairs,
        description: String,
        kind: IamKind,
        /// The first version of a managed policy.
        policies: Vec<IamPolicy>,
    },
    #[tag(5, level = 2)]
    SetTrust { trust: String },
    /// Deletes the identity. Refused while it has keys, policies or groups, or while another identity links to it.
    #[tag(1, level = 2)]
    Delete,
    /// Replaces a policy of the same name.
    #[tag(2, level = 2)]
    PutPolicy(IamPolicy),
    #[tag(3, level = 2)]
    DeletePolicy { policy: String },
    #[tag(4, level = 2)]
    Tag { set: Pairs, remove: Vec<String> },
    /// Joins a group, or attaches a managed policy.
    #[tag(6, level = 2)]
    Link { to: String },
    #[tag(7, level = 2)]
    Unlink { from: String },
    #[tag(8, level = 2)]
    AddVersion { document: String, is_default: bool },
    #[tag(9, level = 2)]
    SetDefaultVersion { version: String },
    /// Updates the identity. After a rename, its keys and members refer to the new name.
    #[tag(10, level = 3 as UPDATE_LEVEL)]
    Update(IamUpdate),
}

/// `None` leaves a value as it is.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct IamUpdate {
    pub name: Option<String>,
    pub path: Option<String>,
    pub description: Option<String>,
    pub session_s: Option<u32>,
}

pub(crate) fn change_iam_user(
    draft: &mut Draft<'_>,
    account: UserId,
    name: &str,
    change: &IamChange,
) -> Decision<Outcome> {
    let existing = iam_user(draft.view(), account, name)?;
    if let IamChange::Create { path, id, tags, description, kind, policies } = change {
        if !space::is_person(draft.view(), account)? {
            return Err(Refusal::NoSuchUser.into());
        }
        if existing.is_some() {
            return Err(Refusal::IamUserExists.into());
        }
        if !index::ensure(draft, account)? {
            return Ok(Outcome::Unfinished);
        }
        if index::count_identities(draft.view(), account)? >= IAM_USERS as u64 {
            return Err(Refusal::IamLimit { max: IAM_USERS as u64 }.into());
        }
        let user = IamUserRecord {
            name: name.to_owned(),
            path: path.clone(),
            id: id.clone(),
            created_ms: draft.time_ms,
            tags: tags.clone(),
            policies: policies.clone(),
            description: description.clone(),
            kind: kind.clone(),
            links: Vec::new(),
            session_s: None,
        };
        index::store(draft, account, name, Some(&user))?;
        return Ok(Outcome::Done);
    }
    let mut user = existing.ok_or(Refusal::NoSuchIamUser)?;
    if !index::ensure(draft, account)? {
        return Ok(Outcome::Unfinished);
    }
    match change {
        IamChange::Create { .. } => {}
        IamChange::SetTrust { trust } => user.kind = IamKind::Role { trust: trust.clone() },
        IamChange::Delete => {
            // The default version of a managed policy is deleted with the policy, so it does not prevent the deletion.
            let default_versions = usize::from(matches!(user.kind, IamKind::ManagedPolicy { .. }));
            let has_keys = !find(draft.view(), account, Term::KeyOf(Some(name)), "", 1)?.is_empty();
            let is_linked = !find(draft.view(), account, Term::LinkedTo(name), "", 1)?.is_empty();
            if has_keys || is_linked || user.policies.len() > default_versions || !user.links.is_empty() {
                return Err(Refusal::IamUserInUse.into());
            }
            index::store(draft, account, name, None)?;
            return Ok(Outcome::Done);
        }
        IamChange::PutPolicy(policy) => {
            user.policies.retain(|existing| existing.name != policy.name);
            user.policies.push(policy.clone());
            user.policies.sort_by(|one, other| one.name.cmp(&other.name));
            let bytes: usize = user.policies.iter().map(|policy| policy.document.len()).sum();
            if user.policies.len() > IAM_POLICIES || bytes > IAM_POLICY_BYTES {
                return Err(Refusal::IamLimit { max: IAM_POLICY_BYTES as u64 }.into());
            }
        }
        IamChange::DeletePolicy { policy } => {
            if matches!(&user.kind, IamKind::ManagedPolicy { version } if version == policy) {
                return Err(Refusal::IamUserInUse.into());
            }
            let before = user.policies.len();
            user.policies.retain(|existing| existing.name != *policy);
            if user.policies.len() == before {
                return Err(Refusal::NoSuchIamPolicy.into());
            }
        }
        IamChange::Link { to } => {
            if !to.starts_with(BUILT_IN_POLICY) && !draft.exists(&SystemSpace.iam_user(account, to))? {
                return Err(Refusal::NoSuchIamUser.into());
            }
            if !user.links.contains(to) {
                user.links.push(to.clone());
            }
            let has_more = user.links.len() > IAM_LINKS && stored_dialect(draft.view())?.is_minio();
            let max = if has_more { MINIO_LINKS_MAX } else { IAM_LINKS };
            if user.links.len() > max {
                return Err(Refusal::IamLimit { max: max as u64 }.into());
            }
        }
        IamChange::Unlink { from } => {
            let before = user.links.len();
            user.links.retain(|link| link != from);
            if user.links.len() == before {
                return Err(Refusal::NoSuchIamPolicy.into());
            }
        }
        IamChange::AddVersion { document, is_default } => user.add_version(document, *is_default)?,
        IamChange::SetDefaultVersion { version } => {
            if user.policy(version).is_none() {
                return Err(Refusal::NoSuchIamPolicy.into());
            }
            user.kind = IamKind::ManagedPolicy { version: version.clone() };
        }
        IamChange::Update(IamUpdate { name: new_name, path, description, session_s }) => {
            user.path = path.clone().unwrap_or(user.path);
            user.description = description.clone().unwrap_or(user.description);
            user.session_s = session_s.or(user.session_s);
            if let Some(new_name) = new_name.as_ref().filter(|new_name| *new_name != name) {
                return rename::rename(draft, account, user, new_name);
            }
        }
        IamChange::Tag { set, remove } => {
            user.tags.retain(|(name, _)| !remove.contains(name) && !set.iter().any(|(new, _)| new == name));
            user.tags.extend(set.iter().cloned());
            if user.tags.len() > BUCKET_TAGS {
                return Err(Refusal::IamLimit { max: BUCKET_TAGS as u64 }.into());
            }
        }
    }
    index::store(draft, account, name, Some(&user))?;
    Ok(Outcome::Done)
}

impl IamUserRecord {
    fn add_version(&mut self, document: &str, is_default: bool) -> Result<(), Refusal> {
        let number = |policy: &IamPolicy| policy.name.strip_prefix('v').and_then(|number| number.parse::<u32>().ok());
        let last = self.policies.iter().filter_map(number).max().unwrap_or(0);
        let name = format!("v{}", last + 1);
        self.policies.push(IamPolicy { name: name.clone(), document: document.to_owned() });
        if self.policies.len() > IAM_POLICY_VERSIONS {
            return Err(Refusal::IamLimit { max: IAM_POLICY_VERSIONS as u64 });
        }
        if self.policies.iter().map(|policy| policy.document.len()).sum::<usize>() > IAM_VERSIONS_BYTES {
            return Err(Refusal::IamLimit { max: IAM_VERSIONS_BYTES as u64 });
        }
        if is_default {
            self.kind = IamKind::ManagedPolicy { version: name };
        }
        Ok(())
    }
}

pub(crate) fn create_limited_key(draft: &mut Draft<'_>, limited: &LimitedKeyRecord) -> Decision<Outcome> {
    let LimitedKeyRecord { key, rights, .. } = limited;
    if !space::is_person(draft.view(), key.user)? {
        return Err(Refusal::NoSuchUser.into());
    }
    if let Some(name) = rights.iam_user()
        && !draft.exists(&SystemSpace.iam_user(key.user, name))?
    {
        return Err(Refusal::NoSuchIamUser.into());
    }
    if query::is_key_taken(draft.view(), &key.access_key)? {
        return Err(Refusal::AccessKeyExists.into());
    }
    if rights.iam_user().is_some() {
        if !index::ensure(draft, key.user)? {
            return Ok(Outcome::Unfinished);
        }
        if index::count_keys(draft.view(), key.user)? >= IAM_KEYS as u64 {
            return Err(Refusal::IamLimit { max: IAM_KEYS as u64 }.into());
        }
    }
    draft.put(SystemSpace.limited_key(&key.access_key), limited);
    draft.put_mark(SystemSpace.user_limited_key(key.user, &key.access_key));
    index::add_key(draft, limited)?;
    Ok(Outcome::Done)
}

/// Gives a key of the same user another secret or other limits. It keeps its rate limit and its maker.
pub(crate) fn replace_key(
    draft: &mut Draft<'_>,
    key: &AccessKeyRecord,
    rights: Option<KeyRights>,
    expires_ms: Option<u64>,
) -> Decision<Outcome> {
    let name = key.access_key.as_str();
    let existing =
        limited_key(draft.view(), name)?.map(|limited| limited.key).or(query::access_key(draft.view(), name)?);
    if existing.is_none_or(|existing| existing.user != key.user) {
        return Err(Refusal::NoSuchAccessKey.into());
    }
    if !index::ensure(draft, key.user)? {
        return Ok(Outcome::Unfinished);
    }
    let rate: Option<RateLimitRecord> = draft.get(&SystemSpace.key_rate(name))?;
    let maker: Option<KeyMakerRecord> = draft.get(&SystemSpace.key_maker(name))?;
    apply::delete_access_key(draft, name)?;
    if let Some(rate) = rate {
        draft.put(SystemSpace.key_rate(name), &rate);
    }
    if let Some(maker) = maker {
        draft.put(SystemSpace.key_maker(name), &maker);
    }
    match rights {
        Some(rights) => create_limited_key(draft, &LimitedKeyRecord { key: key.clone(), rights, expires_ms }),
        None => apply::create_access_key(draft, key),
    }
}

/// Enables or disables a limited key. Returns whether the key exists.
pub(super) fn enable_limited_key(draft: &mut Draft<'_>, access_key: &str, enabled: bool) -> Decision<bool> {
    let record_key = SystemSpace.limited_key(access_key);
    let Some(mut limited) = draft.get::<LimitedKeyRecord>(&record_key)? else { return Ok(false) };
    limited.key.enabled = enabled;
    draft.put(record_key, &limited);
    Ok(true)
}

/// Deletes a limited key. Returns whether the key existed.
pub(super) fn delete_limited_key(draft: &mut Draft<'_>, access_key: &str) -> Decision<bool> {
    let record_key = SystemSpace.limited_key(access_key);
    let Some(limited) = draft.get::<LimitedKeyRecord>(&record_key)? else { return Ok(false) };
    draft.delete(SystemSpace.user_limited_key(limited.key.user, access_key));
    draft.delete(SystemSpace.key_maker(access_key));
    draft.delete(SystemSpace.key_rate(access_key));
    index::remove_key(draft, &limited)?;
    draft.delete(record_key);
    Ok(true)
}

/// Deletes one step of the IAM users and limited keys of an account that is deleted. Returns true if none is left.
pub(super) fn delete_account(draft: &mut Draft<'_>, account: UserId) -> Decision<bool> {
    let is_index_gone = index::delete(draft, account)?;
    let mut deleted = 0;
    for access_key in limited_key_names(draft.view(), account, draft.batch_size())? {
        deleted += usize::from(delete_limited_key(draft, &access_key)?);
    }
    Ok(deleted < draft.batch_size() && draft.delete_batch(&SystemSpace.iam_users(account))? && is_index_gone)
}

impl LimitedKeyRecord {
    /// Returns whether the key belongs to this IAM user.
    pub fn belongs_to(&self, iam_user: &str) -> bool {
        self.rights.iam_user() == Some(iam_user)
    }
}

pub fn limited_key(view: &dyn MetadataView, access_key: &str) -> Result<Option<LimitedKeyRecord>> {
    record(view, &SystemSpace.limited_key(access_key))
}

/// Returns the limited keys of an account, including those of its IAM users, ordered by access key.
pub fn limited_keys(view: &dyn MetadataView, account: UserId) -> Result<Vec<LimitedKeyRecord>> {
    let mut keys = Vec::new();
    for access_key in limited_key_names(view, account, usize::MAX)? {
        keys.extend(limited_key(view, &access_key)?);
    }
    Ok(keys)
}

fn limited_key_names(view: &dyn MetadataView, account: UserId, limit: usize) -> Result<Vec<String>> {
    rows(view, &SystemSpace.user_limited_keys(account), limit, |key, _| match key {
        Key::System(SystemKey::UserLimitedKey { access_key, .. }) => Ok(access_key),
        other => Err(key::out_of_place(&other)),
    })
}

pub fn iam_user(view: &dyn MetadataView, account: UserId, name: &str) -> Result<Option<IamUserRecord>> {
    record(view, &SystemSpace.iam_user(account, name))
}

/// Returns an IAM user or role with all policies that decide about its requests: its own, those of its groups, and the
/// managed ones that are attached to it or them.
pub fn iam_identity(view: &dyn MetadataView, account: UserId, name: &str) -> Result<Option<IamUserRecord>> {
    let Some(mut identity) = iam_user(view, account, name)? else { return Ok(None) };
    identity.policies.extend(linked_policies(view, account, identity.links.clone())?);
    Ok(Some(identity))
}

/// Returns the policies of groups and the managed policies that have these stored names.
pub fn linked_policies(view: &dyn MetadataView, account: UserId, mut links: Vec<String>) -> Result<Vec<IamPolicy>> {
    let mut policies = Vec::new();
    let mut seen = BTreeSet::new();
    // A group belongs to no other group, and a managed policy has no links.
    while let Some(link) = links.pop() {
        // Several groups may have the same managed policy.
        if !seen.insert(link.clone()) {
            continue;
        }
        if let Some(document) = link.strip_prefix(BUILT_IN_POLICY).and_then(built_in_policy) {
            policies.push(IamPolicy { name: link, document: document.to_owned() });
            continue;
        }
        let Some(linked) = iam_user(view, account, &link)? else { continue };
        match &linked.kind {
            IamKind::ManagedPolicy { version } => policies.extend(linked.policy(version).cloned()),
            _ => {
                policies.extend(linked.policies);
                links.extend(linked.links);
            }
        }
    }
    Ok(policies)
}

#[cfg(test)]
mod index_test;
#[cfg(test)]
mod tests;
