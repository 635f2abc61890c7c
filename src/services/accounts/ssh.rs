//! Sign-ins over SSH, and the public keys that people use for them (docs/internals/sftp.md). A public key is a grant with
//! the rights and the lifetime of an app password. The grant's id is the start of the key's fingerprint.
//!
//! Invariant: a user's own password never signs in here, because SSH would not ask for the second factor.

use std::net::IpAddr;
use std::time::Instant;

use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::{GrantKind, GrantRecord, TokenHash, UserRecord};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_formats::reason::Reason;
use sha2::{Digest, Sha256};

use crate::accounts::grants::{audit, require_account_manager};
use crate::accounts::identity::IdentityService;
use crate::accounts::sign_in::sanitize_name;
use crate::accounts::token::{Token, TokenKind, hashes_equal};
use crate::accounts::{AccountError, AccountService, Caller, Proof, Result};
use crate::{Error, KeyPair, Principal, Secret, fresh};

/// What an SSH connection has signed in with.
pub enum SshLogin {
    /// An app password or a public key, whose name is `device`.
    Person {
        user: UserId,
        grant: GrantId,
        device: String,
    },
    Key(KeyPair),
}

pub struct SshKey {
    pub id: GrantId,
    pub name: String,
    /// Like `ssh-ed25519`.
    pub algorithm: String,
    /// The SHA-256 of the key.
    pub fingerprint: TokenHash,
    pub created_ms: u64,
    /// The time of the last use, accurate to an hour.
    pub used_ms: u64,
}

impl From<GrantRecord> for SshKey {
    fn from(grant: GrantRecord) -> Self {
        Self {
            id: grant.grant,
            name: grant.name,
            algorithm: grant.client,
            fingerprint: grant.token,
            created_ms: grant.created_ms,
            used_ms: grant.used_ms,
        }
    }
}

fn grant_id(fingerprint: &TokenHash) -> GrantId {
    GrantId(fingerprint[..8].iter().fold(0, |id, byte| id << 8 | u64::from(*byte)))
}

fn is_ssh_key(grant: &GrantRecord) -> bool {
    grant.kind == GrantKind::SshKey
}

impl AccountService {
    pub async fn ssh_keys(&self, caller: &Caller) -> Result<Vec<SshKey>> {
        Ok(self.current_grants(caller).await?.into_iter().filter(is_ssh_key).map(SshKey::from).collect())
    }

    pub async fn add_ssh_key(
        &self,
        caller: &Caller,
        name: &str,
        algorithm: &str,
        fingerprint: TokenHash,
    ) -> Result<SshKey> {
        let user = require_account_manager(caller)?.principal.user;
        let account = self.account(user).await?.ok_or(AccountError::InvalidToken)?;
        let id = grant_id(&fingerprint);
        // The record of a key stays when an operator sets the password, although the key is no longer valid.
        if self.grant(user, id).await?.is_some_and(|old| !account.is_grant_valid(&old, self.latest_time())) {
            self.revoke_if(caller, id, is_ssh_key).await?;
        }
        let now_ms = fresh::unix_ms();
        let name = sanitize_name(name);
        let grant = GrantRecord {
            grant: id,
            kind: GrantKind::SshKey,
            name: if name.is_empty() { "SFTP".to_owned() } else { name },
            client: algorithm.to_owned(),
            created_ms: now_ms,
            used_ms: now_ms,
            expires_ms: None,
            under: account.password.ok_or(AccountError::InvalidToken)?.app_passwords,
            token: fingerprint,
            lineage: fingerprint,
            replaced: None,
            access: Vec::new(),
        };
        match self.commit(user, OwnerChange::CreateGrant { grant: grant.clone() }).await {
            Err(AccountError::Service(Error::Refused(Refusal::GrantExists))) => {
                Err(AccountError::Invalid(Reason::SshKeyExists.message("you have already added this key")))
            }
            Err(error) => Err(error),
            Ok(_) => {
                audit(caller, "add SSH key", id);
                Ok(grant.into())
            }
        }
    }

    pub async fn remove_ssh_key(&self, caller: &Caller, id: GrantId) -> Result<()> {
        self.revoke_if(caller, id, is_ssh_key).await?;
        audit(caller, "remove SSH key", id);
        Ok(())
    }

    pub async fn has_ssh_key(&self, name: &str, fingerprint: TokenHash) -> Result<bool> {
        Ok(self.find_ssh_key(name, fingerprint).await?.is_some())
    }

    /// Signs in with a user's name and an app password, or with an access key and its secret.
    pub async fn ssh_sign_in(
        &self,
        identity: &IdentityService,
        name: &str,
        password: Secret,
        address: IpAddr,
    ) -> Result<SshLogin> {
        if Token::parse(password.expose()).is_some_and(|token| token.kind == TokenKind::AppPassword) {
            let caller = self.caller(Proof::Basic { user: name, password: password.expose() }, address).await;
            let audited = caller.as_ref().map_or(name, |caller| caller.principal.name.as_str()).to_owned();
            let login = caller.map(|caller| SshLogin::Person {
                user: caller.principal.user,
                grant: caller.grant,
                device: caller.device,
            });
            return audit_sign_in(&audited, address, "SFTP with app password", login);
        }
        let login = SshLogin::Key(KeyPair { access_key: name.to_owned(), secret: password });
        let checked = self.check_key_attempt(identity, name, &login, address).await;
        audit_sign_in(name, address, "SFTP with access key", checked.map(|()| login))
    }

    /// Signs in with a public key, whose signature the caller has verified.
    pub async fn ssh_sign_in_with_key(&self, name: &str, fingerprint: TokenHash, address: IpAddr) -> Result<SshLogin> {
        let found = self.find_ssh_key(name, fingerprint).await?;
        let audited = found.as_ref().map_or(name, |(user, _)| user.name.as_str()).to_owned();
        let login = found.map(|(user, grant)| {
            self.record_use(user.id, &grant, self.latest_time());
            SshLogin::Person { user: user.id, grant: grant.grant, device: grant.name }
        });
        let login = self.count_invalid_token(login.ok_or(AccountError::InvalidToken), address);
        audit_sign_in(&audited, address, "SFTP with public key", login)
    }

    /// Returns the principal for one request of a connection, if its credential is still valid.
    pub async fn ssh_principal(&self, identity: &IdentityService, login: &SshLogin) -> Result<Principal> {
        let key = match login {
            SshLogin::Person { user, grant, .. } => return self.principal_for_grant(*user, *grant).await,
            SshLogin::Key(key) => key,
        };
        let credentials = match identity.credentials(&key.access_key).await {
            Err(Error::UnknownAccessKey | Error::Disabled | Error::AccessDenied) => {
                return Err(AccountError::WrongPassword);
            }
            credentials => credentials?,
        };
        let hash = |secret: &Secret| TokenHash::from(Sha256::digest(secret.expose()));
        if hashes_equal(&hash(&key.secret), &hash(&credentials.secret)) {
            Ok(credentials.principal)
        } else {
            Err(AccountError::WrongPassword)
        }
    }

    async fn check_key_attempt(
        &self,
        identity: &IdentityService,
        name: &str,
        login: &SshLogin,
        address: IpAddr,
    ) -> Result<()> {
        // The name gets a budget of its own here. Otherwise the programs that try `root` at every SSH port, or a client
        // with a person's own password, would lock that user out of the web page.
        let attempt = self.failures.begin(&format!("ssh:{name}"), address, Instant::now());
        let attempt = attempt.map_err(|retry_after| AccountError::TooManyAttempts { retry_after })?;
        let checked = self.ssh_principal(identity, login).await;
        // A fault of the server says nothing about the secret.
        if !matches!(checked, Err(AccountError::WrongPassword)) {
            attempt.succeeded();
        }
        checked.map(drop)
    }

    /// Finds the user who has this name or address, and this key. Anybody can add a copy of another's public key, so a
    /// key that two such users have finds neither. Otherwise its owner could be led into the wrong drive.
    async fn find_ssh_key(&self, name: &str, fingerprint: TokenHash) -> Result<Option<(UserRecord, GrantRecord)>> {
        let accounts = [self.account_by_name(name).await?, self.account_by_address(name).await?];
        let mut found = Vec::new();
        for account in accounts.into_iter().flatten() {
            let grant = self.grant(account.user.id, grant_id(&fingerprint)).await?.filter(|grant| {
                is_ssh_key(grant) && grant.token == fingerprint && account.is_grant_valid(grant, self.latest_time())
            });
            if let Some(grant) = grant {
                found.push((account.user, grant));
            }
        }
        Ok(if found.len() == 1 { found.pop() } else { None })
    }
}

/// `name` is that of the user who has signed in, because a typed address may be another user's name. After a refusal, it
/// is the typed text.
fn audit_sign_in(name: &str, address: IpAddr, action: &'static str, login: Result<SshLogin>) -> Result<SshLogin> {
    let name = sanitize_name(name);
    let user = name.escape_debug();
    match &login {
        Ok(_) => tracing::info!(target: "onggi::audit", %user, %address, action, "signed in"),
        Err(error) => tracing::warn!(target: "onggi::audit", %user, %address, action, %error, "sign-in refused"),
    }
    login
}
