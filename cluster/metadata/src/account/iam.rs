//! IAM users, groups, roles, their policies, and limited access keys: they act for an account, with a part of its rights
//! (docs/accounts.md).
//! Owns: their records, changes and queries. Does not own: what a policy allows (services).
//! Invariant: limited keys are in a table of their own. Code that does not know limits finds none of them, and so never
//! takes one for a key with all rights.

use std::ops::ControlFlow;

use super::{AccessKeyRecord, query};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::{self, Key, SystemKey, SystemSpace};
use crate::limits::{
    BUCKET_TAGS, IAM_LINKS, IAM_POLICIES, IAM_POLICY_BYTES, IAM_POLICY_VERSIONS, IAM_USERS, IAM_VERSIONS_BYTES,
};
use crate::object::Pairs;
use crate::outcome::{Outcome, Refusal};
use crate::view::{MetadataView, record};

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("limited key record")]
pub struct LimitedKeyRecord {
    pub key: AccessKeyRecord,
    pub rights: KeyRights,
    /// `None`: valid until it is deleted.
    pub expires_ms: Option<u64>,
}

/// Where the policy of a limited key is. What it does not allow is refused.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum KeyRights {
    #[tag(0)]
    Policy(String),
    /// The policies of the account's IAM user with this name.
    #[tag(1)]
    IamUser(String),
}

/// An identity within an account, which has no buckets of its own, or a policy that identities share.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("IAM user record")]
pub struct IamUserRecord {
    /// Begins with the prefix of its kind, so that a role can have the name of a user.
    pub name: String,
    /// `/`, or folders between slashes, as AWS has them.
    pub path: String,
    /// `AIDA…`
    pub id: String,
    pub created_ms: u64,
    pub tags: Pairs,
    /// Those of this identity alone. The versions of a managed policy are named `v1`, `v2` and so on.
    pub policies: Vec<IamPolicy>,
    pub description: String,
    pub kind: IamKind,
    /// Stored names of the groups that a user belongs to, and of the managed policies that are attached.
    pub links: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub enum IamKind {
    #[tag(0)]
    User,
    /// Others assume it for a while, if the trust policy names them.
    #[tag(1)]
    Role { trust: String },
    #[tag(2)]
    Group,
    #[tag(3)]
    ManagedPolicy {
        /// The version that counts.
        version: String,
    },
}

// Prefixes of stored names. A user has none.
pub const ROLE: &str = "role/";
pub const GROUP: &str = "group/";
pub const MANAGED_POLICY: &str = "policy/";
/// Policies that every account has, as on AWS.
pub const BUILT_IN_POLICY: &str = "policy/aws/";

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
    /// Returns the name as people know it.
    pub fn shown_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or(&self.name)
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
    #[tag(0)]
    Create {
        path: String,
        id: String,
        tags: Pairs,
        description: String,
        kind: IamKind,
        /// The first version of a managed policy.
        policies: Vec<IamPolicy>,
    },
    #[tag(5)]
    SetTrust { trust: String },
    /// Refused while it has keys, policies or groups, and while others have it.
    #[tag(1)]
    Delete,
    /// Replaces a policy of the same name.
    #[tag(2)]
    PutPolicy(IamPolicy),
    #[tag(3)]
    DeletePolicy { policy: String },
    #[tag(4)]
    Tag { set: Pairs, remove: Vec<String> },
    /// Joins a group, or attaches a managed policy.
    #[tag(6)]
    Link { to: String },
    #[tag(7)]
    Unlink { from: String },
    #[tag(8)]
    AddVersion { document: String, is_default: bool },
    #[tag(9)]
    SetDefaultVersion { version: String },
}

pub(crate) fn change_iam_user(
    draft: &mut Draft<'_>,
    account: UserId,
    name: &str,
    change: &IamChange,
) -> Decision<Outcome> {
    let place = SystemSpace.iam_user(account, name);
    let standing: Option<IamUserRecord> = draft.get(&place)?;
    if let IamChange::Create { path, id, tags, description, kind, policies } = change {
        if !draft.exists(&SystemSpace.user(account))? {
            return Err(Refusal::NoSuchUser.into());
        }
        if standing.is_some() {
            return Err(Refusal::IamUserExists.into());
        }
        if iam_users(draft.view(), account)?.len() >= IAM_USERS {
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
        };
        draft.put(place, &user);
        return Ok(Outcome::Done);
    }
    let mut user = standing.ok_or(Refusal::NoSuchIamUser)?;
    match change {
        IamChange::Create { .. } => {}
        IamChange::SetTrust { trust } => user.kind = IamKind::Role { trust: trust.clone() },
        IamChange::Delete => {
            // The version that counts goes with its policy.
            let own = usize::from(matches!(user.kind, IamKind::ManagedPolicy { .. }));
            let has_keys = limited_keys(draft.view(), account)?.iter().any(|key| key.is_of(name));
            let others = iam_users(draft.view(), account)?;
            let is_linked = others.iter().any(|other| other.links.iter().any(|link| link == name));
            if has_keys || is_linked || user.policies.len() > own || !user.links.is_empty() {
                return Err(Refusal::IamUserInUse.into());
            }
            draft.delete(place);
            return Ok(Outcome::Done);
        }
        IamChange::PutPolicy(policy) => {
            user.policies.retain(|standing| standing.name != policy.name);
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
            user.policies.retain(|standing| standing.name != *policy);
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
            if user.links.len() > IAM_LINKS {
                return Err(Refusal::IamLimit { max: IAM_LINKS as u64 }.into());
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
        IamChange::Tag { set, remove } => {
            user.tags.retain(|(name, _)| !remove.contains(name) && !set.iter().any(|(new, _)| new == name));
            user.tags.extend(set.iter().cloned());
            if user.tags.len() > BUCKET_TAGS {
                return Err(Refusal::IamLimit { max: BUCKET_TAGS as u64 }.into());
            }
        }
    }
    draft.put(place, &user);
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
    if !draft.exists(&SystemSpace.user(key.user))? {
        return Err(Refusal::NoSuchUser.into());
    }
    if let KeyRights::IamUser(name) = rights
        && !draft.exists(&SystemSpace.iam_user(key.user, name))?
    {
        return Err(Refusal::NoSuchIamUser.into());
    }
    if query::is_key_taken(draft.view(), &key.access_key)? {
        return Err(Refusal::AccessKeyExists.into());
    }
    draft.put(SystemSpace.limited_key(&key.access_key), limited);
    draft.put_mark(SystemSpace.user_limited_key(key.user, &key.access_key));
    Ok(Outcome::Done)
}

/// Returns whether there is such a limited key.
pub(super) fn enable_limited_key(draft: &mut Draft<'_>, access_key: &str, enabled: bool) -> Decision<bool> {
    let place = SystemSpace.limited_key(access_key);
    let Some(mut limited) = draft.get::<LimitedKeyRecord>(&place)? else { return Ok(false) };
    limited.key.enabled = enabled;
    draft.put(place, &limited);
    Ok(true)
}

/// Returns whether there was such a limited key.
pub(super) fn delete_limited_key(draft: &mut Draft<'_>, access_key: &str) -> Decision<bool> {
    let place = SystemSpace.limited_key(access_key);
    let Some(limited) = draft.get::<LimitedKeyRecord>(&place)? else { return Ok(false) };
    draft.delete(SystemSpace.user_limited_key(limited.key.user, access_key));
    draft.delete(place);
    Ok(true)
}

/// Deletes the IAM users and limited keys of an account that is deleted.
pub(super) fn delete_account(draft: &mut Draft<'_>, account: UserId) -> Decision<()> {
    for limited in limited_keys(draft.view(), account)? {
        delete_limited_key(draft, &limited.key.access_key)?;
    }
    for user in iam_users(draft.view(), account)? {
        draft.delete(SystemSpace.iam_user(account, &user.name));
    }
    Ok(())
}

impl LimitedKeyRecord {
    /// Returns whether the key belongs to this IAM user.
    pub fn is_of(&self, iam_user: &str) -> bool {
        matches!(&self.rights, KeyRights::IamUser(name) if name == iam_user)
    }
}

pub fn limited_key(view: &dyn MetadataView, access_key: &str) -> Result<Option<LimitedKeyRecord>> {
    record(view, &SystemSpace.limited_key(access_key))
}

/// The limited keys of an account, those of its IAM users included, by their text.
pub fn limited_keys(view: &dyn MetadataView, account: UserId) -> Result<Vec<LimitedKeyRecord>> {
    let mut names = Vec::new();
    view.scan(SystemSpace.user_limited_keys(account).bounds(), &mut |key, _| {
        names.push(key::parse(key));
        ControlFlow::Continue(())
    })?;
    let mut keys = Vec::with_capacity(names.len());
    for name in names {
        match name? {
            Key::System(SystemKey::UserLimitedKey { access_key, .. }) => keys.extend(limited_key(view, &access_key)?),
            other => return Err(key::out_of_place(&other)),
        }
    }
    Ok(keys)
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
    // A group belongs to no other group, and a managed policy has no links.
    while let Some(link) = links.pop() {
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

/// The IAM users, groups, roles and managed policies of an account, by stored name.
pub fn iam_users(view: &dyn MetadataView, account: UserId) -> Result<Vec<IamUserRecord>> {
    let mut users = Vec::new();
    view.scan(SystemSpace.iam_users(account).bounds(), &mut |_, value| {
        users.push(IamUserRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(users.into_iter().collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::initialization;

    const ANN: UserId = UserId(2);

    fn group() -> TestGroup {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        let ann = SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None };
        assert_eq!(group.commit_system(ann), Outcome::UserCreated { user: ANN });
        group
    }

    fn change(group: &mut TestGroup, name: &str, change: IamChange) -> Outcome {
        group.commit_system(SystemChange::ChangeIamUser { account: ANN, name: name.to_owned(), change })
    }

    fn create() -> IamChange {
        IamChange::Create {
            path: "/".to_owned(),
            id: "AIDA0".to_owned(),
            tags: Pairs::new(),
            description: String::new(),
            kind: IamKind::User,
            policies: Vec::new(),
        }
    }

    fn key(access_key: &str, rights: KeyRights) -> SystemChange {
        let key = AccessKeyRecord {
            access_key: access_key.to_owned(),
            user: ANN,
            created_ms: 1,
            enabled: true,
            description: String::new(),
            sealed_secret: Bytes::from_static(b"sealed"),
        };
        SystemChange::CreateLimitedKey { key: LimitedKeyRecord { key, rights, expires_ms: None } }
    }

    fn of_ci() -> KeyRights {
        KeyRights::IamUser("ci".to_owned())
    }

    #[test]
    fn an_iam_user_is_deleted_when_it_has_nothing_left() {
        let mut group = group();
        assert_eq!(group.commit_system(key("K", of_ci())), Outcome::Refused(Refusal::NoSuchIamUser));
        assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::NoSuchIamUser));
        assert_eq!(change(&mut group, "ci", create()), Outcome::Done);
        assert_eq!(change(&mut group, "ci", create()), Outcome::Refused(Refusal::IamUserExists));
        let policy =
            |document: &str| IamChange::PutPolicy(IamPolicy { name: "read".to_owned(), document: document.to_owned() });
        assert_eq!(change(&mut group, "ci", policy("{}")), Outcome::Done);
        assert_eq!(change(&mut group, "ci", policy("[]")), Outcome::Done);
        let standing = iam_user(&group.records, ANN, "ci").unwrap().unwrap().policies;
        assert_eq!(standing, [IamPolicy { name: "read".to_owned(), document: "[]".to_owned() }]);
        assert_eq!(change(&mut group, "ci", policy(&"x".repeat(IAM_POLICY_BYTES + 1))), {
            Outcome::Refused(Refusal::IamLimit { max: IAM_POLICY_BYTES as u64 })
        });

        assert_eq!(group.commit_system(key("K", of_ci())), Outcome::Done);
        let delete_policy = || IamChange::DeletePolicy { policy: "read".to_owned() };
        assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
        assert_eq!(change(&mut group, "ci", delete_policy()), Outcome::Done);
        assert_eq!(change(&mut group, "ci", delete_policy()), Outcome::Refused(Refusal::NoSuchIamPolicy));
        assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
        let delete_key = SystemChange::DeleteAccessKey { access_key: "K".to_owned() };
        assert_eq!(group.commit_system(delete_key), Outcome::Done);
        assert_eq!(change(&mut group, "ci", IamChange::Delete), Outcome::Done);
        assert!(iam_users(&group.records, ANN).unwrap().is_empty());
    }

    #[test]
    fn policies_of_groups_and_attached_ones_count() {
        let mut group = group();
        let document = |name: &str| IamPolicy { name: name.to_owned(), document: name.to_uppercase() };
        let of_kind = |kind, policies| match create() {
            IamChange::Create { path, id, tags, description, .. } => {
                IamChange::Create { path, id, tags, description, kind, policies }
            }
            _ => unreachable!(),
        };
        let link = |to: &str| IamChange::Link { to: to.to_owned() };
        let managed = IamKind::ManagedPolicy { version: "v1".to_owned() };
        assert_eq!(change(&mut group, "ci", create()), Outcome::Done);
        assert_eq!(change(&mut group, "ci", link("group/all")), Outcome::Refused(Refusal::NoSuchIamUser));
        assert_eq!(change(&mut group, "group/all", of_kind(IamKind::Group, Vec::new())), Outcome::Done);
        assert_eq!(change(&mut group, "policy/p", of_kind(managed, vec![document("v1")])), Outcome::Done);
        assert_eq!(change(&mut group, "group/all", IamChange::PutPolicy(document("own"))), Outcome::Done);
        for (name, to) in [("group/all", "policy/p"), ("ci", "group/all"), ("ci", "policy/aws/AmazonS3FullAccess")] {
            assert_eq!(change(&mut group, name, link(to)), Outcome::Done);
            assert_eq!(change(&mut group, name, link(to)), Outcome::Done);
        }
        let counting = |group: &TestGroup| {
            let policies = iam_identity(&group.records, ANN, "ci").unwrap().unwrap().policies;
            policies.into_iter().map(|policy| policy.document).collect::<Vec<_>>()
        };
        assert_eq!(counting(&group), [built_in_policy("AmazonS3FullAccess").unwrap(), "OWN", "V1"]);

        let add = |is_default| IamChange::AddVersion { document: "NEW".to_owned(), is_default };
        assert_eq!(change(&mut group, "policy/p", add(false)), Outcome::Done);
        assert_eq!(counting(&group)[2], "V1");
        assert_eq!(change(&mut group, "policy/p", add(true)), Outcome::Done);
        assert_eq!(counting(&group)[2], "NEW");
        let delete = |version: &str| IamChange::DeletePolicy { policy: version.to_owned() };
        assert_eq!(change(&mut group, "policy/p", delete("v3")), Outcome::Refused(Refusal::IamUserInUse));
        assert_eq!(change(&mut group, "policy/p", delete("v1")), Outcome::Done);
        assert_eq!(change(&mut group, "policy/p", delete("v2")), Outcome::Done);

        for in_use in ["policy/p", "group/all", "ci"] {
            assert_eq!(change(&mut group, in_use, IamChange::Delete), Outcome::Refused(Refusal::IamUserInUse));
        }
        let unlink = |from: &str| IamChange::Unlink { from: from.to_owned() };
        assert_eq!(change(&mut group, "ci", unlink("group/all")), Outcome::Done);
        assert_eq!(change(&mut group, "ci", unlink("group/all")), Outcome::Refused(Refusal::NoSuchIamPolicy));
        assert_eq!(change(&mut group, "group/all", unlink("policy/p")), Outcome::Done);
        assert_eq!(change(&mut group, "policy/p", IamChange::Delete), Outcome::Done);
    }

    #[test]
    fn limited_keys_are_hidden_from_those_who_do_not_know_limits() {
        let mut group = group();
        let limited = || key("K", KeyRights::Policy("{}".to_owned()));
        assert_eq!(group.commit_system(limited()), Outcome::Done);
        assert_eq!(group.commit_system(limited()), Outcome::Refused(Refusal::AccessKeyExists));
        let SystemChange::CreateLimitedKey { key: same } = limited() else { unreachable!() };
        let same = SystemChange::CreateAccessKey { key: same.key };
        assert_eq!(group.commit_system(same), Outcome::Refused(Refusal::AccessKeyExists));
        assert_eq!(query::access_key(&group.records, "K").unwrap(), None);
        assert_eq!(query::access_keys(&group.records, ANN).unwrap(), []);
        assert_eq!(limited_keys(&group.records, ANN).unwrap().len(), 1);

        let disable = SystemChange::UpdateAccessKey { access_key: "K".to_owned(), enabled: false };
        assert_eq!(group.commit_system(disable), Outcome::Done);
        assert!(!limited_key(&group.records, "K").unwrap().unwrap().key.enabled);
    }

    #[test]
    fn a_deleted_account_leaves_nothing() {
        let mut group = group();
        change(&mut group, "ci", create());
        group.commit_system(key("K", of_ci()));
        assert_eq!(group.commit_system(SystemChange::DeleteUser { user: ANN }), Outcome::Done);
        assert_eq!(limited_key(&group.records, "K").unwrap(), None);
        assert!(iam_users(&group.records, ANN).unwrap().is_empty());
        assert!(limited_keys(&group.records, ANN).unwrap().is_empty());
    }
}
