//! Temporary credentials: an access key, a secret, and a token that every request has to carry (docs/accounts.md).
//! Owns: how long they are valid, and what is in the token. Does not own: who may assume a role (`trust`).
//! Invariant: nothing is stored. The token has everything, sealed under a key of its own, and each request looks up the
//! access key and the role again, so a session ends with them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{self, ROLE};
use onggi_cluster::metadata::limits::IAM_LINKS;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::view::MetadataView;
use serde::{Deserialize, Serialize};

use crate::services::error::{Error, Result};
use crate::services::fresh::{self, KeyPair};
use crate::services::identity_service::{Credentials, IdentityService};
use crate::services::key_limits::{IamIdentity, KeyLimits};
use crate::services::principal::{Principal, Secret};

/// Keys of sessions begin with it, as in AWS.
pub const SESSION_KEY_PREFIX: &str = "ASIA";

/// The contents of a token.
#[derive(Serialize, Deserialize)]
struct Session {
    parent: SessionParent,
    secret: String,
    role: Option<SessionRole>,
    /// Limits the session further.
    policy: Option<String>,
    expires_ms: u64,
}

/// Who requested a session. It ends when this is deleted or disabled.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SessionParent {
    AccessKey(String),
    /// The number of a user, who showed a token of an identity provider.
    User(u64),
    /// Somebody else who did. The session needs a role.
    Bearer,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionRole {
    pub account: u64,
    pub name: String,
    /// A later role of the same name has another one.
    pub id: String,
    /// The name that the caller gave the session.
    pub session: String,
    /// Set if the role is on no record, and has the policies of these groups and managed policies.
    pub links: Option<Vec<String>>,
}

/// The terms on which a session is issued.
#[derive(Default)]
pub struct SessionTerms {
    pub role: Option<SessionRole>,
    pub policy: Option<String>,
    pub seconds: u64,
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
        let expires_ms = fresh::unix_ms() + terms.seconds * 1000;
        let session =
            Session { parent, secret: secret.expose().to_owned(), role: terms.role, policy: terms.policy, expires_ms };
        let text = serde_json::to_vec(&session).map_err(|error| Error::Secret(error.into()))?;
        let sealed = self.sessions.seal(&access_key, &text).map_err(|error| Error::Secret(error.into()))?;
        Ok(TemporaryCredentials {
            key: KeyPair { access_key, secret },
            token: URL_SAFE_NO_PAD.encode(sealed),
            expires_ms,
        })
    }

    /// Returns the credentials of a session, if the token belongs to its access key.
    pub async fn session_credentials(&self, access_key: &str, token: &str) -> Result<Credentials> {
        let opened = URL_SAFE_NO_PAD.decode(token).ok().and_then(|sealed| self.sessions.open(access_key, &sealed).ok());
        let session = opened.and_then(|text| serde_json::from_slice::<Session>(&text).ok());
        let session = session.ok_or(Error::UnknownAccessKey)?;
        if session.expires_ms <= fresh::unix_ms() {
            return Err(Error::SessionExpired);
        }
        let parent = match session.parent {
            SessionParent::AccessKey(parent) => Some(self.credentials(&parent).await?.principal),
            SessionParent::User(user) => Some(self.principal_of_account(UserId(user)).await?),
            SessionParent::Bearer => None,
        };
        let principal = match session.role {
            Some(role) => self.principal_of_role(role).await?,
            None => parent.ok_or(Error::UnknownAccessKey)?,
        };
        let limits = principal.limits.as_deref().cloned().unwrap_or_default();
        let limits = match session.policy {
            Some(policy) => limits.and(&policy).map_err(|_fault| Error::AccessDenied)?,
            None => limits,
        };
        let principal = Principal { access_key: access_key.to_owned(), limits: Some(limits.into()), ..principal };
        Ok(Credentials { principal, secret: Secret::new(session.secret) })
    }

    /// Sessions have no access to the admin API.
    async fn principal_of_account(&self, account: UserId) -> Result<Principal> {
        match self.user(account).await {
            Ok(user) if user.enabled => Ok(Principal { admin: false, ..Principal::new(user, String::new()) }),
            Ok(_) | Err(Error::Refused(Refusal::NoSuchUser)) => Err(Error::Disabled),
            Err(error) => Err(error),
        }
    }

    /// Returns the account of the role, limited to what the role may do.
    async fn principal_of_role(&self, role: SessionRole) -> Result<Principal> {
        let SessionRole { account, name, id, session, links } = role;
        let account = UserId(account);
        let (principal, stored_name) = (self.principal_of_account(account).await?, format!("{ROLE}{name}"));
        let limits = match links {
            Some(links) => {
                let policies =
                    self.metadata.read_system(move |view| iam::linked_policies(view, account, links.clone()));
                let identity = IamIdentity { name, path: "/".to_owned(), id, session: Some(session) };
                KeyLimits::of_identity(&policies.await?, identity)
            }
            None => match self.iam_identity(account, &stored_name).await {
                Ok(record) if record.id == id => KeyLimits::of_role(record, session),
                Ok(_) | Err(Error::Refused(Refusal::NoSuchIamUser)) => return Err(Error::UnknownAccessKey),
                Err(error) => return Err(error),
            },
        };
        Ok(Principal { limits: Some(limits.map_err(|_fault| Error::AccessDenied)?.into()), ..principal })
    }

    /// Returns those of the stored names that give a policy. More than an IAM user can have are refused: one that was
    /// left out could have a Deny.
    pub(in crate::services) async fn links_with_policies(
        &self,
        account: UserId,
        mut links: Vec<String>,
    ) -> Result<Vec<String>> {
        links.sort_unstable();
        links.dedup();
        let read = move |view: &dyn MetadataView| {
            let mut found = Vec::new();
            for link in &links {
                if !iam::linked_policies(view, account, vec![link.clone()])?.is_empty() {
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
