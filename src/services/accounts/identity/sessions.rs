//! Temporary credentials: an access key, a secret, and a token that every request has to carry
//! (docs/reference/accounts.md). This module defines their lifetime and the token's contents. `trust` decides who may
//! assume a role.
//!
//! Invariant: nothing is stored. The token contains the whole session, encrypted under a dedicated key. Each request
//! looks up the parent access key and the role again, so a session ends when either of them does.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{self, ROLE};
use onggi_cluster::metadata::account::{factor, person, query};
use onggi_cluster::metadata::limits::IAM_LINKS;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::view::MetadataView;
use serde::{Deserialize, Serialize};

use crate::access::credential_check::CredentialCheck;
use crate::access::key_limits::{IamIdentity, KeyLimits, PRINCIPAL_TAG};
use crate::access::policy::Facts;
use crate::access::principal::{Principal, Secret};
use crate::accounts::identity::{Credentials, DirectoryEntry, IdentityService};
use crate::accounts::{group_links, is_enabled};
use crate::error::{Error, Result};
use crate::fresh::KeyPair;

/// The prefix of the access keys of sessions, as in AWS.
pub const SESSION_KEY_PREFIX: &str = "ASIA";

/// The contents of a token.
#[derive(Serialize, Deserialize)]
pub(super) struct Session {
    pub parent: SessionParent,
    secret: String,
    pub role: Option<SessionRole>,
    /// A session policy, which limits the session further.
    pub policy: Option<String>,
    expires_ms: u64,
    /// `None` in the tokens of older releases.
    #[serde(default)]
    issued_s: Option<u64>,
    #[serde(default, skip_serializing_if = "Pairs::is_empty")]
    tags: Pairs,
    /// `None` if the session was not issued for an identity provider's token, or was issued by a release that kept no
    /// claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<SessionClaims>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub federated: Option<FederatedUser>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_entry: Option<DirectoryEntry>,
}

/// A session that has only those rights of its parent that its own policies allow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FederatedUser {
    pub name: String,
    /// The stored names of managed policies, which apply in addition to the policy in the token.
    pub links: Vec<String>,
}

/// The claims of the token that a session was issued for, as far as they fit into the session's token.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SessionClaims {
    pub pairs: Pairs,
    pub is_partial: bool,
}

/// The requester of a session. The session ends when its parent is deleted or disabled.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SessionParent {
    AccessKey(String),
    /// The id of a user who presented a token of an identity provider.
    User(u64),
    /// Somebody who is not a user and presented such a token. The session needs a role.
    Bearer,
    /// The id of a user who gave their directory password. The session also ends once the user needs a second factor,
    /// leaves a group that the session's role has, or joins a group with a Deny.
    Password(u64),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionRole {
    pub account: u64,
    pub name: String,
    /// The role's id. A role that is later created with the same name has another id.
    pub id: String,
    /// The name that the caller gave the session.
    pub session: String,
    /// Set if the role has no stored record. It then has the policies of these groups and managed policies.
    pub links: Option<Vec<String>>,
}

/// The terms on which a session is issued.
#[derive(Default)]
pub struct SessionTerms {
    pub role: Option<SessionRole>,
    pub policy: Option<String>,
    pub seconds: u64,
    pub tags: Pairs,
    pub claims: Option<SessionClaims>,
    /// Needs format level 4, because older releases would give the session all rights of its parent.
    pub federated: Option<FederatedUser>,
    /// Only in MinIO's dialect, whose policies can name the entry.
    pub directory_entry: Option<DirectoryEntry>,
}

pub struct TemporaryCredentials {
    pub key: KeyPair,
    pub token: String,
    pub expires_ms: u64,
}

impl IdentityService {
    pub fn create_session(&self, parent: SessionParent, terms: SessionTerms) -> Result<TemporaryCredentials> {
        let KeyPair { secret, access_key } = KeyPair::generate();
        let access_key = format!("{SESSION_KEY_PREFIX}{}", &access_key[2..18]);
        let now = self.metadata.latest_time();
        let expires_ms = now.after(Duration::from_secs(terms.seconds));
        let SessionTerms { role, policy, tags, claims, federated, directory_entry, .. } = terms;
        let session = Session {
            parent,
            secret: secret.expose().to_owned(),
            role,
            policy,
            expires_ms,
            issued_s: Some(now.unix_seconds()),
            tags,
            claims,
            federated,
            directory_entry,
        };
        let text = serde_json::to_vec(&session).map_err(|error| Error::Secret(error.into()))?;
        let sealed = self.session_box.seal(&access_key, &text).map_err(|error| Error::Secret(error.into()))?;
        Ok(TemporaryCredentials {
            key: KeyPair { access_key, secret },
            token: URL_SAFE_NO_PAD.encode(sealed),
            expires_ms,
        })
    }

    /// Returns the credentials of a session, if the token belongs to its access key.
    pub async fn session_credentials(&self, access_key: &str, token: &str) -> Result<Credentials> {
        let session = self.open_session(access_key, token)?;
        let issued_ms = session.issued_s.unwrap_or(0) * 1000;
        if !self.metadata.latest_time().is_between(issued_ms, session.expires_ms) {
            return Err(Error::SessionExpired);
        }
        Ok(self.with_credential_check(self.credentials_for_session(session, access_key, token).await?))
    }

    /// Returns the access key that requested a session, if a key did.
    pub fn parent_access_key(&self, access_key: &str, token: &str) -> Option<String> {
        match self.open_session(access_key, token).ok()?.parent {
            SessionParent::AccessKey(parent) => Some(parent),
            SessionParent::User(_) | SessionParent::Bearer | SessionParent::Password(_) => None,
        }
    }

    /// Returns the principal of an access key with its current rights. A session is accepted even if it has expired
    /// since its request began. The principal has no checks, so it is only for decisions.
    pub(crate) async fn current_principal(&self, access_key: &str, token: Option<&Secret>) -> Result<Principal> {
        let credentials = match token.map(Secret::expose) {
            Some(token) => self.credentials_for_session(self.open_session(access_key, token)?, access_key, token).await,
            None => self.cached_credentials(access_key).await,
        };
        match credentials {
            Err(Error::UnknownAccessKey | Error::Disabled) => Err(Error::AccessDenied),
            credentials => Ok(credentials?.principal),
        }
    }

    /// Adds a check to the principal that passes only while its access key or session is valid.
    pub(super) fn with_credential_check(&self, mut credentials: Credentials) -> Credentials {
        let principal = &mut credentials.principal;
        let identity = self.clone();
        let access_key = principal.access_key.clone();
        let token = principal.limits.as_ref().and_then(|limits| limits.session_token.clone());
        principal.credential_check.recheck_before_commit(move || {
            let identity = identity.clone();
            let access_key = access_key.clone();
            let token = token.clone();
            async move { identity.current_principal(&access_key, token.as_ref()).await.map(drop) }
        });
        credentials
    }

    pub(super) fn open_session(&self, access_key: &str, token: &str) -> Result<Session> {
        let opened =
            URL_SAFE_NO_PAD.decode(token).ok().and_then(|sealed| self.session_box.open(access_key, &sealed).ok());
        opened.and_then(|text| serde_json::from_slice(&text).ok()).ok_or(Error::UnknownAccessKey)
    }

    async fn credentials_for_session(&self, session: Session, access_key: &str, token: &str) -> Result<Credentials> {
        let mut facts = Facts::default();
        match session.issued_s {
            Some(issued_s) => facts.add("aws:tokenissuetime", issued_s.to_string()),
            None => facts.add_unknown("aws:tokenissuetime"),
        }
        facts.add_named("jwt:", session.claims.iter().flat_map(|claims| &claims.pairs));
        if let Some(entry) = &session.directory_entry {
            entry.add_facts(&mut facts);
        }
        let is_without_parent_key = !matches!(session.parent, SessionParent::AccessKey(_));
        if is_without_parent_key && session.claims.is_none_or(|claims| claims.is_partial) {
            facts.add_unknown("jwt:");
        }
        let parent = match session.parent {
            SessionParent::AccessKey(parent) => Some(self.cached_credentials(&parent).await?.principal),
            SessionParent::User(user) => Some(self.principal_of_account(UserId(user)).await?),
            SessionParent::Bearer => None,
            SessionParent::Password(user) => {
                let user = UserId(user);
                let role = session.role.clone();
                let query = move |view: &dyn MetadataView| has_password_session_ended(view, user, role.as_ref());
                if self.metadata.look_up(query, |has_ended| !has_ended).await?.found {
                    return Err(Error::Disabled);
                }
                Some(self.principal_of_account(user).await?)
            }
        };
        // An IAM user is disabled by a policy that denies everything. That needs its own check, because a role's
        // session does not have its parent's policies.
        let is_parent_disabled =
            parent.as_ref().and_then(|parent| parent.limits.as_deref()).is_some_and(KeyLimits::deny_everything);
        let principal = match session.role {
            Some(_) if is_parent_disabled => return Err(Error::Disabled),
            Some(role) => self.principal_of_role(role).await?,
            None => parent.ok_or(Error::UnknownAccessKey)?,
        };
        let mut limits = principal.limits.as_deref().cloned().unwrap_or_default();
        if principal.limits.is_none() {
            self.add_root_name(principal.user, &mut limits);
        }
        let mut tags = Facts::default();
        tags.add_named(PRINCIPAL_TAG, &session.tags);
        limits.facts.overlay(&tags);
        let limits = match (session.federated, session.policy) {
            (Some(FederatedUser { name, links }), policy) => {
                let managed = self.managed_policies(principal.user, links).await?.ok_or(Error::AccessDenied)?;
                limits.federated_user = Some(name);
                limits.facts.set_caller(principal.facts());
                limits.restrict_to_any(managed.iter().chain(&policy).map(String::as_str))
            }
            (None, Some(policy)) => limits.restrict_to(&policy),
            (None, None) => Ok(limits),
        };
        let mut limits = limits.map_err(|_fault| Error::AccessDenied)?;
        limits.facts.overlay(&facts);
        limits.session_token = Some(Secret::new(token));
        let principal = Principal { access_key: access_key.to_owned(), limits: Some(limits.into()), ..principal };
        Ok(Credentials { principal, secret: Secret::new(session.secret) })
    }

    /// Returns the documents of managed policies, by their stored names. Returns `None` if a policy is missing, because
    /// it may have had a Deny.
    pub async fn managed_policies(&self, account: UserId, links: Vec<String>) -> Result<Option<Vec<String>>> {
        if links.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let read = move |view: &dyn MetadataView| {
            let mut documents = Vec::new();
            for link in &links {
                let Some(policy) = iam::linked_policies(view, account, vec![link.clone()])?.pop() else {
                    return Ok(None);
                };
                documents.push(policy.document);
            }
            Ok(Some(documents))
        };
        Ok(self.metadata.look_up(read, Option::is_some).await?.found)
    }

    /// Returns the principal of an enabled account, without admin rights. Sessions have no access to the admin API.
    async fn principal_of_account(&self, account: UserId) -> Result<Principal> {
        let user = self.metadata.look_up(move |view| query::user(view, account), is_enabled).await?.found;
        let user = user.filter(|user| user.enabled).ok_or(Error::Disabled)?;
        Ok(Principal { admin: false, ..Principal::new(user, CredentialCheck::none()) })
    }

    /// Returns the account of the role, limited to what the role may do.
    async fn principal_of_role(&self, role: SessionRole) -> Result<Principal> {
        let SessionRole { account, name, id, session, links } = role;
        let account = UserId(account);
        let principal = self.principal_of_account(account).await?;
        let stored_name = format!("{ROLE}{name}");
        let limits = match links {
            Some(links) => {
                let query = move |view: &dyn MetadataView| group_links::policies(view, account, &links);
                let policies = self.metadata.look_up(query, |policies| !policies.is_empty()).await?.found;
                let identity = IamIdentity { name, path: "/".to_owned(), id, session: Some(session) };
                KeyLimits::for_identity(&policies, identity)
            }
            None => {
                let query = move |view: &dyn MetadataView| {
                    Ok(iam::iam_identity(view, account, &stored_name)?.filter(|record| record.id == id))
                };
                let record = self.metadata.look_up(query, Option::is_some).await?.found;
                KeyLimits::for_role(record.ok_or(Error::UnknownAccessKey)?, session)
            }
        };
        Ok(Principal { limits: Some(limits.map_err(|_fault| Error::AccessDenied)?.into()), ..principal })
    }

    /// Returns the stored names in `links` that give a policy. Fails if there are more than an IAM user can have,
    /// because dropping one could drop a Deny.
    pub(crate) async fn links_with_policies(&self, account: UserId, mut links: Vec<String>) -> Result<Vec<String>> {
        links.sort_unstable();
        links.dedup();
        let read = move |view: &dyn MetadataView| {
            let mut found = Vec::new();
            for link in &links {
                if !group_links::policies(view, account, std::slice::from_ref(link))?.is_empty() {
                    found.push(link.clone());
                }
            }
            Ok(found)
        };
        match self.metadata.read_system(read).await? {
            found if found.len() > IAM_LINKS => Err(Error::Refused(Refusal::IamLimit { max: IAM_LINKS as u64 })),
            found => Ok(found),
        }
    }
}

/// Returns whether a session that was issued for a directory password has ended.
fn has_password_session_ended(
    view: &dyn MetadataView,
    user: UserId,
    role: Option<&SessionRole>,
) -> onggi_cluster::Result<bool> {
    if factor::needs_second_factor(view, user)? {
        return Ok(true);
    }
    let Some(SessionRole { account, links: Some(links), .. }) = role else { return Ok(false) };
    let groups = person::find_by_user(view, user)?.map(|record| record.iam_groups).unwrap_or_default();
    let has_left = links.iter().any(|link| !groups.contains(link));
    Ok(has_left || group_links::lacks_denial(view, UserId(*account), &groups, links)?)
}
