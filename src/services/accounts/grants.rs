//! App passwords and sign-ins of a user: lists, creates and revokes them.

use onggi_cluster::id::GrantId;
use onggi_cluster::metadata::account::{self, GrantKind, GrantRecord};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_formats::reason::Reason;

use super::AccountService;
use super::sign_in::sanitize_name;
use super::token::{Token, TokenKind, hashes_equal};
use crate::accounts::access::Caller;
use crate::accounts::{AccountError, Result};
use crate::{Secret, fresh};

#[derive(Clone, Debug)]
pub struct AppPassword {
    pub id: GrantId,
    pub name: String,
    pub created_ms: u64,
    /// The time of the last use, accurate to an hour.
    pub used_ms: u64,
}

/// A new app password, which cannot be shown again.
pub struct NewAppPassword {
    pub id: GrantId,
    pub name: String,
    pub password: Secret,
}

#[derive(Clone, Debug)]
pub struct SignedIn {
    pub id: GrantId,
    pub device: String,
    /// The OAuth client; empty for first-party clients.
    pub client: String,
    pub is_browser: bool,
    /// Whether the request was made with this sign-in.
    pub is_current: bool,
    pub created_ms: u64,
    pub used_ms: u64,
    pub expires_ms: Option<u64>,
}

impl AccountService {
    pub async fn app_passwords(&self, caller: &Caller) -> Result<Vec<AppPassword>> {
        let grants = self.current_grants(caller).await?.into_iter().filter(is_app_password);
        let app_password = |grant: GrantRecord| AppPassword {
            id: grant.grant,
            name: grant.name,
            created_ms: grant.created_ms,
            used_ms: grant.used_ms,
        };
        Ok(grants.map(app_password).collect())
    }

    pub async fn create_app_password(&self, caller: &Caller, name: &str) -> Result<NewAppPassword> {
        let name = sanitize_name(name);
        if name.is_empty() {
            return Err(AccountError::Invalid(
                Reason::AppPasswordNeedsName
                    .message("an app password needs a name, by which you can find it to revoke it"),
            ));
        }
        let user = require_account_manager(caller)?.principal.user;
        let account = self.account(user).await?.ok_or(AccountError::InvalidToken)?;
        let password_generation = account.password.ok_or(AccountError::InvalidToken)?.app_passwords;
        let token = Token::generate(TokenKind::AppPassword, user, GrantId(fresh::random()));
        let now_ms = fresh::unix_ms();
        let grant = GrantRecord {
            grant: token.grant,
            kind: GrantKind::AppPassword,
            name: name.clone(),
            client: String::new(),
            created_ms: now_ms,
            used_ms: now_ms,
            expires_ms: None,
            under: password_generation,
            token: token.hash(),
            lineage: token.lineage(),
            replaced: None,
            access: Vec::new(),
        };
        self.commit(user, OwnerChange::CreateGrant { grant }).await?;
        audit(caller, "create app password", token.grant);
        Ok(NewAppPassword { id: token.grant, name, password: token.into_text() })
    }

    pub async fn revoke_app_password(&self, caller: &Caller, id: GrantId) -> Result<()> {
        self.revoke_if(caller, id, is_app_password).await?;
        audit(caller, "revoke app password", id);
        Ok(())
    }

    pub async fn sign_ins(&self, caller: &Caller) -> Result<Vec<SignedIn>> {
        let grants = self.current_grants(caller).await?.into_iter().filter(is_sign_in);
        let signed_in = |grant: GrantRecord| SignedIn {
            id: grant.grant,
            is_browser: grant.kind == GrantKind::Console,
            is_current: grant.grant == caller.grant,
            device: grant.name,
            client: grant.client,
            created_ms: grant.created_ms,
            used_ms: grant.used_ms,
            expires_ms: grant.expires_ms,
        };
        Ok(grants.map(signed_in).collect())
    }

    pub async fn end_sign_in(&self, caller: &Caller, id: GrantId) -> Result<()> {
        self.revoke_if(caller, id, is_sign_in).await?;
        audit(caller, "end sign-in", id);
        Ok(())
    }

    /// Ends the caller's own sign-in.
    pub async fn sign_out(&self, caller: &Caller) -> Result<()> {
        self.commit(caller.principal.user, OwnerChange::RevokeGrant { grant: caller.grant }).await?;
        audit(caller, "sign out", caller.grant);
        Ok(())
    }

    /// Ends the sign-in of an access or refresh token (RFC 7009). An invalid token counts as revoked already.
    pub async fn revoke_token(&self, text: &str) -> Result<()> {
        let Some(token) = Token::parse(text) else { return Ok(()) };
        let Some(grant) = self.grant(token.user, token.grant).await? else { return Ok(()) };
        let hash = token.hash();
        let belongs_to_grant = match token.kind {
            TokenKind::Access => grant.access.iter().any(|access| hashes_equal(&access.token, &hash)),
            TokenKind::Refresh | TokenKind::Code => hashes_equal(&grant.token, &hash),
            TokenKind::AppPassword | TokenKind::Console | TokenKind::KeyConsole => false,
        };
        if !belongs_to_grant {
            return Ok(());
        }
        match self.commit(token.user, OwnerChange::RevokeGrant { grant: token.grant }).await {
            Ok(_) => {
                tracing::info!(target: "onggi::audit", user = token.user.0, action = "revoke token", "account changed");
                Ok(())
            }
            Err(AccountError::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn revoke_if(
        &self,
        caller: &Caller,
        id: GrantId,
        is_expected_kind: fn(&GrantRecord) -> bool,
    ) -> Result<()> {
        let user = require_account_manager(caller)?.principal.user;
        let grant = self.grant(user, id).await?.filter(is_expected_kind).ok_or(AccountError::NotFound)?;
        self.commit(user, OwnerChange::RevokeGrant { grant: grant.grant }).await.map(drop)
    }

    /// Returns the grants that are still valid.
    pub(super) async fn current_grants(&self, caller: &Caller) -> Result<Vec<GrantRecord>> {
        let user = require_account_manager(caller)?.principal.user;
        let owner = user.owner_key();
        let grants =
            async { Ok(self.metadata.read_owner(owner, move |view| account::query::grants(view, owner)).await?) };
        let (grants, account) = futures::try_join!(grants, self.account(user))?;
        let account = account.ok_or(AccountError::InvalidToken)?;
        let now = self.latest_time();
        Ok(grants.into_iter().filter(|grant| account.is_grant_valid(grant, now)).collect())
    }
}

/// Checks that the caller may manage the account. An app password may not: somebody who finds one in a program's
/// settings must not be able to create others.
pub(super) fn require_account_manager(caller: &Caller) -> Result<&Caller> {
    if caller.may_manage_account() {
        return Ok(caller);
    }
    Err(AccountError::Denied(
        Reason::AppPasswordCannotManage
            .message("an app password cannot manage the account: sign in with your password"),
    ))
}

fn is_app_password(grant: &GrantRecord) -> bool {
    grant.kind == GrantKind::AppPassword
}

fn is_sign_in(grant: &GrantRecord) -> bool {
    matches!(grant.kind, GrantKind::SignIn { .. } | GrantKind::Console)
}

pub(super) fn audit(caller: &Caller, action: &'static str, grant: GrantId) {
    let user = &caller.principal.name;
    tracing::info!(target: "onggi::audit", %user, action, grant = %format_args!("{:016x}", grant.0), "account changed");
}
