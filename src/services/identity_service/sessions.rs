//! Temporary credentials: an access key, a secret, and a token that every request has to carry (docs/accounts.md).
//! Owns: how long they are valid, and what is in the token. Does not own: who may assume a role (`iam_roles`).
//! Invariant: nothing is stored. The token has everything, sealed under a key of its own, and each request looks up the
//! access key and the role again, so a session ends with them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::ROLE;
use onggi_cluster::metadata::outcome::Refusal;
use serde::{Deserialize, Serialize};

use crate::services::error::{Error, Result};
use crate::services::fresh::{self, KeyPair};
use crate::services::identity_service::{Credentials, IdentityService};
use crate::services::key_limits::KeyLimits;
use crate::services::principal::{Principal, Secret};

/// Keys of sessions begin with it, as in AWS.
pub const SESSION_KEY_PREFIX: &str = "ASIA";

/// The contents of a token.
#[derive(Serialize, Deserialize)]
struct Session {
    /// The access key with which the session was requested.
    parent: String,
    secret: String,
    role: Option<SessionRole>,
    /// Limits the session further.
    policy: Option<String>,
    expires_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionRole {
    pub account: u64,
    pub name: String,
    /// A later role of the same name has another one.
    pub id: String,
    /// The name that the caller gave the session.
    pub session: String,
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
    /// Creates temporary credentials for the user of an access key.
    pub fn create_session(&self, parent: &Principal, terms: SessionTerms) -> Result<TemporaryCredentials> {
        let KeyPair { secret, access_key } = KeyPair::generate();
        let access_key = format!("{SESSION_KEY_PREFIX}{}", &access_key[2..18]);
        let expires_ms = fresh::unix_ms() + terms.seconds * 1000;
        let session = Session {
            parent: parent.access_key.clone(),
            secret: secret.expose().to_owned(),
            role: terms.role,
            policy: terms.policy,
            expires_ms,
        };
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
        let parent = self.credentials(&session.parent).await?.principal;
        let principal = match session.role {
            Some(role) => self.principal_of_role(role).await?,
            None => Principal { limits: Some(parent.limits.unwrap_or_default()), ..parent },
        };
        let limits = principal.limits.as_deref().cloned().unwrap_or_default();
        let limits = match session.policy {
            Some(policy) => limits.and(&policy).map_err(|_fault| Error::AccessDenied)?,
            None => limits,
        };
        let principal = Principal { access_key: access_key.to_owned(), limits: Some(limits.into()), ..principal };
        Ok(Credentials { principal, secret: Secret::new(session.secret) })
    }

    /// Returns the account of the role, limited to what the role may do.
    async fn principal_of_role(&self, role: SessionRole) -> Result<Principal> {
        let (account, name) = (UserId(role.account), format!("{ROLE}{}", role.name));
        let user = self.user(account).await?;
        if !user.enabled {
            return Err(Error::Disabled);
        }
        let record = self.iam_identity(account, &name).await.map_err(|error| match error {
            Error::Refused(Refusal::NoSuchIamUser) => Error::UnknownAccessKey,
            error => error,
        })?;
        if record.id != role.id {
            return Err(Error::UnknownAccessKey);
        }
        let limits = KeyLimits::of_role(record, role.session).map_err(|_fault| Error::AccessDenied)?;
        // Roles have no access to the admin API.
        Ok(Principal { admin: false, limits: Some(limits.into()), ..Principal::new(user, String::new()) })
    }
}
