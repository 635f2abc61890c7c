//! What MinIO's identities need beyond IAM: whose rights a key or a session derives from, the owners of external
//! people's service accounts, and disabled groups (docs/internals/minio-dialect.md).

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{
    self, IamChange, IamKind, IamUserRecord, KeyRights, ListIdentities, MANAGED_POLICY,
};
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::minio_identity::{ALL_RIGHTS, DISABLED, EXTERNAL_PATH, LDAP_NAME_TAG, is_valid_name};
use serde::{Deserialize, Serialize};

use crate::access::key_limits::KeyLimits;
use crate::access::policy::Facts;
use crate::access::policy::minio::USER_NAME;
use crate::access::principal::Principal;
use crate::accounts::earlier_rights::disabling_policy;
use crate::accounts::group_links::{self, DENY_ONLY_PREFIX};
use crate::accounts::identity::limited::FoundLimits;
use crate::accounts::identity::{IdentityService, NewIamUser, ROOT_KEY, SessionParent};
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

/// A person in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryEntry {
    pub dn: String,
    /// The name with which the person signed in. The user filter finds the person by it, whatever attribute it is.
    pub name: String,
}

impl DirectoryEntry {
    /// Returns the person whose service accounts an IAM user owns.
    pub fn from_owner(user: &IamUserRecord) -> Option<Self> {
        let (_, name) = user.tags.iter().find(|(tag, _)| tag == LDAP_NAME_TAG)?;
        (user.path == EXTERNAL_PATH).then(|| Self { dn: user.name.clone(), name: name.clone() })
    }

    pub(super) fn add_facts(&self, facts: &mut Facts) {
        facts.add(USER_NAME, self.dn.clone());
        facts.add("ldap:user", self.dn.clone());
        facts.add("ldap:username", self.name.clone());
        // Only the groups that have a policy are on record.
        facts.add_unknown("ldap:groups");
        facts.add_unknown("aws:groups");
    }
}

/// Whose rights a key or a session derives from. MinIO calls this the parent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOwner {
    Account,
    IamUser(String),
    Directory(DirectoryEntry),
    /// A person from an identity provider, with the stored names of the groups and policies that the claims gave.
    Provider {
        subject: String,
        links: Vec<String>,
    },
}

pub struct KeyOrigin {
    pub owner: KeyOwner,
    /// Whether this is the key with which the owner signs in, and neither a service account nor a session.
    pub is_own_key: bool,
    /// The documents of the owner's policies. `None` for the account's owner, who needs none.
    pub inherited: Option<Vec<String>>,
    /// The policies of the key and of the session, each of which limits the rights further.
    pub limits: Vec<String>,
}

/// Returns all identities of one kind whose path has this prefix, without their policies.
pub(crate) async fn all_identities(
    metadata: &MetadataAccess,
    account: UserId,
    kind: &'static str,
    path_prefix: &str,
) -> Result<Vec<IamUserRecord>> {
    let mut all = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let list = ListIdentities { kind, path_prefix: path_prefix.to_owned(), after, limit: usize::MAX };
        let page = metadata.read_system(move |view| iam::list_identities(view, account, &list)).await?;
        all.extend(page.identities);
        next = page.next;
    }
    Ok(all)
}

impl IdentityService {
    pub async fn all_identities(&self, account: UserId, kind: &'static str) -> Result<Vec<IamUserRecord>> {
        all_identities(&self.metadata, account, kind, "").await
    }

    /// Returns the limits of a key, with what MinIO's dialect adds to them.
    pub(super) fn limits_in_dialect(&self, account: UserId, found: FoundLimits) -> Result<KeyLimits> {
        if !self.metadata.dialect().is_minio() {
            return found.into_limits(self.metadata.latest_time());
        }
        let is_built_in =
            account == UserId::ROOT && found.iam_user.as_ref().is_some_and(|user| user.path != EXTERNAL_PATH);
        if is_built_in && self.metadata.dialect_state.has_only_directory_users() {
            return Err(Error::AccessDenied);
        }
        let entry = found.iam_user.as_ref().and_then(DirectoryEntry::from_owner);
        let is_external = found.iam_user.as_ref().is_some_and(|user| user.path == EXTERNAL_PATH);
        let mut limits = found.into_limits(self.metadata.latest_time())?;
        if let Some(entry) = entry {
            entry.add_facts(&mut limits.facts);
        } else if is_external {
            // The token's claims are not on record, and a service account must not escape a Deny that compares them.
            limits.facts.add_unknown("jwt:");
        }
        self.add_root_name(account, &mut limits);
        Ok(limits)
    }

    /// Tells the policies of root's service accounts and sessions the name that root has in MinIO.
    pub(super) fn add_root_name(&self, account: UserId, limits: &mut KeyLimits) {
        if let Some(start) = self.metadata.dialect_state.minio_start()
            && account == UserId::ROOT
            && limits.identity.is_none()
        {
            limits.facts.add(USER_NAME, start.root_access_key.clone());
        }
    }

    /// Returns where the rights of a key or a session come from. Returns `None` for the sessions that MinIO does not
    /// have, such as those of stored roles.
    pub async fn origin(&self, principal: &Principal) -> Result<Option<KeyOrigin>> {
        let Some(token) = principal.limits.as_ref().and_then(|limits| limits.session_token.as_ref()) else {
            return self.origin_of_key(&principal.access_key).await.map(Some);
        };
        let session = self.open_session(&principal.access_key, token.expose())?;
        let mut origin = match (session.parent, session.role) {
            _ if session.federated.is_some() => return Ok(None),
            (SessionParent::AccessKey(parent), None) => self.origin_of_key(&parent).await?,
            (_, None) => return Ok(None),
            (_, Some(role)) => {
                let Some(links) = role.links else { return Ok(None) };
                let claims = session.claims.unwrap_or_default().pairs;
                let owner = match (session.directory_entry, claims.into_iter().find(|(name, _)| name == "sub")) {
                    (Some(entry), _) => KeyOwner::Directory(entry),
                    (None, Some((_, subject))) => KeyOwner::Provider { subject, links: links.clone() },
                    (None, None) => return Ok(None),
                };
                let account = UserId(role.account);
                let policies =
                    self.metadata.read_system(move |view| group_links::policies(view, account, &links)).await?;
                let inherited = Some(policies.into_iter().map(|policy| policy.document).collect());
                KeyOrigin { owner, is_own_key: false, inherited, limits: Vec::new() }
            }
        };
        origin.is_own_key = false;
        origin.limits.extend(session.policy);
        Ok(Some(origin))
    }

    async fn origin_of_key(&self, access_key: &str) -> Result<KeyOrigin> {
        let entry = self.access_key(access_key).await?;
        let policy = entry.rights.as_ref().and_then(KeyRights::policy);
        let limits = policy.into_iter().filter(|policy| *policy != ALL_RIGHTS).map(str::to_owned).collect();
        let Some(name) = entry.rights.as_ref().and_then(KeyRights::iam_user) else {
            // Only root has a key to sign in with. Another user's keys with all rights are all alike.
            let is_own_key =
                entry.rights.is_none() && (entry.key.description == ROOT_KEY || entry.key.user != UserId::ROOT);
            return Ok(KeyOrigin { owner: KeyOwner::Account, is_own_key, inherited: None, limits });
        };
        let policies = self.iam_identity(entry.key.user, name).await?.policies;
        Ok(KeyOrigin {
            owner: KeyOwner::IamUser(name.to_owned()),
            // The policy is checked too, because a user can be renamed to the name of its service account.
            is_own_key: name == access_key && policy.is_none(),
            inherited: Some(policies.into_iter().map(|policy| policy.document).collect()),
            limits,
        })
    }

    /// Creates the IAM user who owns the service accounts of an external person, unless it exists, and gives it exactly
    /// these groups and policies.
    pub async fn ensure_external_user(&self, account: UserId, name: &str, tags: Pairs, links: &[String]) -> Result<()> {
        // An IAM user cannot have the Deny statements of a group without its rights.
        if !is_valid_name(name) || links.iter().any(|link| link.starts_with(DENY_ONLY_PREFIX)) {
            return Err(Error::AccessDenied);
        }
        let user = match self.identities_named(account, vec![name.to_owned()]).await?.pop() {
            Some(user) if user.path == EXTERNAL_PATH => user,
            Some(_) => return Err(Error::AccessDenied),
            None => {
                let new = NewIamUser {
                    name: name.to_owned(),
                    path: EXTERNAL_PATH.to_owned(),
                    tags,
                    description: String::new(),
                    kind: IamKind::User,
                    policies: Vec::new(),
                };
                self.create_iam_user(account, new).await?
            }
        };
        for change in group_links::changes_to(&user, links) {
            self.change_iam_user(account, name, change).await?;
        }
        Ok(())
    }

    /// Enables or disables a group. As in MinIO, the members of a disabled group may do nothing at all.
    pub async fn set_group_enabled(&self, account: UserId, group: &IamUserRecord, is_enabled: bool) -> Result<()> {
        let mut changes = Vec::new();
        if !is_enabled {
            changes.push(IamChange::PutPolicy(disabling_policy()));
        }
        // Below format level 4, a group was disabled by moving its policies into its tags. The tags are removed after
        // the policies are back, so that repeating an interrupted call loses no policy.
        let tags = || group.tags.iter().map(|(name, _)| name.clone());
        if tags().any(|name| name == DISABLED) {
            let mut remove: Vec<String> = tags().filter(|name| name.starts_with(MANAGED_POLICY)).collect();
            changes.extend(remove.iter().cloned().map(|to| IamChange::Link { to }));
            remove.push(DISABLED.to_owned());
            changes.push(IamChange::Tag { set: Vec::new(), remove });
        }
        if is_enabled && group.policy(DISABLED).is_some() {
            changes.push(IamChange::DeletePolicy { policy: DISABLED.to_owned() });
        }
        for change in changes {
            self.change_iam_user(account, &group.name, change).await?;
        }
        Ok(())
    }
}
