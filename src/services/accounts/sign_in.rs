//! Sign-in with a user name or mail address and a password, or through an identity provider. The result is a grant:
//! tokens for a program, a cookie for a browser, or a code for an OAuth client.
//!
//! Invariant: all wrong credentials return the same error, and take as long as a successful sign-in.

use std::net::IpAddr;
use std::time::Instant;

use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::{AccessToken, CodeTerms, GrantKind, GrantRecord, PasswordRecord, UserRecord};
use onggi_cluster::metadata::owner_change::OwnerChange;

use super::exchange::Tokens;
use super::factors::{Purpose, SecondStep};
use super::failures::Attempt;
use super::token::{Token, TokenKind};
use super::{
    ACCESS_TOKEN_LIFETIME, AccountService, CODE_LIFETIME, CONSOLE_SESSION_LIFETIME, REFRESH_TOKEN_LIFETIME,
    SHOWN_CODE_LIFETIME,
};
use crate::accounts::exchange::Challenge;
use crate::accounts::ldap::DirectoryPasswordCheck;
use crate::accounts::{Account, AccountError, Result};
use crate::drive::name::DEVICE;
use crate::{CredentialCheck, KeyPair, Principal, Secret, fresh};

#[derive(Clone, Debug)]
pub struct SignIn {
    /// The user's name or mail address.
    pub user: String,
    pub password: Secret,
    pub second_factor: SecondStep,
    /// Name of the device in the user's list of sign-ins.
    pub device: String,
    /// The OAuth client; empty for first-party clients.
    pub client: String,
    pub address: IpAddr,
}

/// Request for a code that only the holder of the verifier can redeem.
#[derive(Clone, Debug)]
pub struct CodeRequest {
    pub challenge: Challenge,
    /// `None` if the code is shown to the user.
    pub redirect_uri: Option<String>,
    pub offline: bool,
    pub rotates: bool,
}

pub struct ConsoleSession {
    pub user: UserRecord,
    pub cookie: Secret,
    pub csrf: String,
}

/// A user whose password was correct, or whom the identity provider has authenticated.
struct VerifiedUser {
    user: UserRecord,
    password: PasswordRecord,
}

/// What the `user` of a sign-in may be.
#[derive(Clone, Copy)]
enum Lookup {
    /// The name of a user who is signed in already.
    Name,
    NameOrAddress,
}

impl AccountService {
    /// Signs in with the password of the resource owner, for first-party clients.
    pub async fn sign_in(&self, sign_in: SignIn) -> Result<Tokens> {
        let verified = self.authenticate(&sign_in).await?;
        let user = verified.user.id;
        let grant = GrantId(fresh::random());
        let refresh = Token::generate(TokenKind::Refresh, user, grant);
        let access = Token::generate(TokenKind::Access, user, grant);
        let now = self.latest_time();
        let record = GrantRecord {
            expires_ms: Some(now.after(REFRESH_TOKEN_LIFETIME)),
            access: vec![AccessToken { token: access.hash(), expires_ms: now.after(ACCESS_TOKEN_LIFETIME) }],
            ..verified.new_grant(&refresh, GrantKind::SignIn { rotates: true }, &sign_in, now.unix_ms)
        };
        self.commit(user, OwnerChange::CreateGrant { grant: record }).await?;
        self.audit_sign_in(&verified, &sign_in, "password");
        Ok(Tokens { user, access: access.into_text(), refresh: Some(refresh.into_text()) })
    }

    pub async fn open_console(&self, sign_in: SignIn) -> Result<ConsoleSession> {
        self.create_console_session(self.authenticate(&sign_in).await?, &sign_in).await
    }

    /// Like `open_console`, for a user whom the identity provider has authenticated.
    pub async fn open_console_for_provider_user(
        &self,
        user: UserRecord,
        device: String,
        address: IpAddr,
    ) -> Result<ConsoleSession> {
        let sign_in = SignIn::without_password(&user, device, String::new(), address);
        self.create_console_session(self.verified_by_provider(user).await?, &sign_in).await
    }

    /// Like `authorize_client`, for a user whom the identity provider has authenticated.
    pub async fn authorize_client_for_provider_user(
        &self,
        user: UserRecord,
        client: &str,
        address: IpAddr,
        request: CodeRequest,
    ) -> Result<Secret> {
        let sign_in = SignIn::without_password(&user, client.to_owned(), client.to_owned(), address);
        self.issue_code(self.verified_by_provider(user).await?, &sign_in, request).await
    }

    /// Treats a user whom the provider or directory has authenticated as verified. Grants are tied to a password
    /// record, so a user without a password gets a random one.
    async fn verified_by_provider(&self, user: UserRecord) -> Result<VerifiedUser> {
        self.set_first_password(user.id, KeyPair::generate().secret).await?;
        let account = self.account(user.id).await?.filter(|account| account.user.enabled);
        let verified =
            account.and_then(|account| Some(VerifiedUser { user: account.user, password: account.password? }));
        verified.ok_or(AccountError::Disabled)
    }

    async fn create_console_session(&self, verified: VerifiedUser, sign_in: &SignIn) -> Result<ConsoleSession> {
        let cookie = Token::generate(TokenKind::Console, verified.user.id, GrantId(fresh::random()));
        let now = self.latest_time();
        let record = GrantRecord {
            expires_ms: Some(now.after(CONSOLE_SESSION_LIFETIME)),
            ..verified.new_grant(&cookie, GrantKind::Console, sign_in, now.unix_ms)
        };
        self.commit(verified.user.id, OwnerChange::CreateGrant { grant: record }).await?;
        self.audit_sign_in(&verified, sign_in, "console");
        Ok(ConsoleSession { user: verified.user, csrf: cookie.csrf(), cookie: cookie.into_text() })
    }

    /// Returns a code for an OAuth client. The user consents by signing in.
    pub async fn authorize_client(&self, sign_in: SignIn, request: CodeRequest) -> Result<Secret> {
        self.issue_code(self.authenticate(&sign_in).await?, &sign_in, request).await
    }

    async fn issue_code(&self, verified: VerifiedUser, sign_in: &SignIn, request: CodeRequest) -> Result<Secret> {
        let CodeRequest { challenge, redirect_uri, offline, rotates } = request;
        let lifetime = if redirect_uri.is_some() { CODE_LIFETIME } else { SHOWN_CODE_LIFETIME };
        let code = Token::generate(TokenKind::Code, verified.user.id, GrantId(fresh::random()));
        let terms = CodeTerms { challenge: challenge.0, redirect_uri, offline, rotates };
        let now = self.latest_time();
        let record = GrantRecord {
            expires_ms: Some(now.after(lifetime)),
            ..verified.new_grant(&code, GrantKind::Code(terms), sign_in, now.unix_ms)
        };
        self.commit(verified.user.id, OwnerChange::CreateGrant { grant: record }).await?;
        self.audit_sign_in(&verified, sign_in, "authorize client");
        Ok(code.into_text())
    }

    /// Checks the password and the second factor of a user who is signed in already.
    pub(super) async fn reauthenticate(
        &self,
        principal: &Principal,
        password: Secret,
        second_factor: SecondStep,
        address: IpAddr,
    ) -> Result<PasswordRecord> {
        let device = String::new();
        let client = String::new();
        let sign_in = SignIn { user: principal.name.clone(), password, second_factor, device, client, address };
        let verified =
            self.authenticate_for(&principal.credential_check, &sign_in, Lookup::Name, Purpose::Access).await?;
        // Another user may have this name in the meantime.
        if verified.user.id == principal.user { Ok(verified.password) } else { Err(AccountError::WrongPassword) }
    }

    /// Authenticates a user who wants to change their second factors. Returns the user, and the value of `sign_ins` for
    /// which the proof is valid.
    pub(super) async fn authenticate_for_factor_change(&self, sign_in: &SignIn) -> Result<(UserRecord, u64)> {
        let verified =
            self.authenticate_for(&CredentialCheck::none(), sign_in, Lookup::NameOrAddress, Purpose::Factors).await?;
        Ok((verified.user, verified.password.sign_ins))
    }

    /// Like `open_console`, for a user who has just added their first second factor. It fails unless the user's counter
    /// still equals `sign_ins`.
    pub(super) async fn open_console_after_enrolment(
        &self,
        user: UserId,
        sign_ins: u64,
        device: String,
        address: IpAddr,
    ) -> Result<ConsoleSession> {
        let account = self.account(user).await?.ok_or(AccountError::Stale)?;
        let password = account.password.filter(|password| password.sign_ins == sign_ins).ok_or(AccountError::Stale)?;
        let sign_in = SignIn::without_password(&account.user, device, String::new(), address);
        self.create_console_session(VerifiedUser { user: account.user, password }, &sign_in).await
    }

    async fn authenticate(&self, sign_in: &SignIn) -> Result<VerifiedUser> {
        self.authenticate_for(&CredentialCheck::none(), sign_in, Lookup::NameOrAddress, Purpose::Access).await
    }

    /// Checks the password and the second factor. Every API that accepts a user's password calls this function.
    /// `check` is that of a user who is signed in already.
    async fn authenticate_for(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        lookup: Lookup,
        purpose: Purpose,
    ) -> Result<VerifiedUser> {
        let verified = match self.check_first_factor(check, sign_in, lookup).await {
            Ok(verified) => {
                let checked = Box::pin(self.check_second_factor(&verified.user, &sign_in.second_factor, purpose)).await;
                checked.map(|()| verified)
            }
            Err(error) => Err(error),
        };
        if let Err(error) = &verified {
            let user = sign_in.user.escape_debug();
            let address = sign_in.address;
            let client = sign_in.client.escape_debug();
            // The usual first step must not look like an attack to tools that block addresses.
            if matches!(error, AccountError::FactorNeeded(_)) {
                tracing::info!(target: "onggi::audit", %user, %address, %client, "sign-in needs a second factor");
            } else {
                tracing::warn!(target: "onggi::audit", %user, %address, %client, %error, "sign-in refused");
            }
        }
        verified
    }

    async fn check_first_factor(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        lookup: Lookup,
    ) -> Result<VerifiedUser> {
        let mut attempt = self
            .failures
            .begin(&sign_in.user, sign_in.address, Instant::now())
            .map_err(|retry_after| AccountError::TooManyAttempts { retry_after })?;
        let checked = Box::pin(self.find_and_verify(check, sign_in, lookup, &mut attempt)).await;
        // An error is not a wrong password.
        if !matches!(checked, Ok(None)) {
            attempt.succeeded();
        }
        let verified = checked?.ok_or(AccountError::WrongPassword)?;
        if verified.user.enabled { Ok(verified) } else { Err(AccountError::Disabled) }
    }

    /// Finds the account by its name or its mail address, and verifies the password. Returns `None` if either is wrong.
    /// If the text is one account's name and another's address, the password must be that of exactly one of them.
    async fn find_and_verify(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        lookup: Lookup,
        attempt: &mut Attempt<'_>,
    ) -> Result<Option<VerifiedUser>> {
        let named = self.account_by_name(&sign_in.user).await?;
        let holder = match lookup {
            Lookup::Name => None,
            Lookup::NameOrAddress => self.account_by_address(&sign_in.user).await?,
        };
        if named.is_none() && holder.is_none() {
            return self.verify_password(check, sign_in, None).await;
        }
        let mut correct: Vec<(UserId, VerifiedUser)> = Vec::new();
        for (account, is_by_address) in [(named, false), (holder, true)] {
            let Some(account) = account else { continue };
            let user = account.user.id;
            let verified = if !attempt.charge_account(user) {
                // This looks like a wrong password. Otherwise it would show that a name and an address belong together.
                self.hasher.verify(sign_in.password.clone(), None).await?;
                None
            } else if is_by_address {
                self.verify_by_address(check, sign_in, account).await?
            } else {
                self.verify_password(check, sign_in, Some(account)).await?
            };
            correct.extend(verified.map(|verified| (user, verified)));
        }
        // The directory may have found the same person twice.
        correct.dedup_by_key(|(_, verified)| verified.user.id);
        if correct.len() > 1 {
            correct.retain(|(_, verified)| verified.user.enabled);
        }
        let Some((charged, verified)) = correct.pop() else { return Ok(None) };
        if !correct.is_empty() {
            return Ok(None);
        }
        attempt.refund_to(charged);
        Ok(Some(verified))
    }

    async fn verify_by_address(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        account: Account,
    ) -> Result<Option<VerifiedUser>> {
        let user = account.user.id;
        let by_name = SignIn { user: account.user.name.clone(), ..sign_in.clone() };
        let verified = self.verify_password(check, &by_name, Some(account)).await?;
        if verified.is_some() || self.ldap.is_none() || self.is_directory_user(user).await? {
            return Ok(verified);
        }
        // The directory may know another person by this address. Its errors count as a wrong password, because the
        // stored password was tried.
        match Box::pin(self.check_directory_password(check, sign_in, None, false)).await {
            Ok(DirectoryPasswordCheck::Correct(user)) => self.verified_by_provider(user).await.map(Some),
            Ok(DirectoryPasswordCheck::Local | DirectoryPasswordCheck::Wrong) | Err(_) => Ok(None),
        }
    }

    /// Verifies the password, locally or in the directory. Returns `None` if the user name or the password is wrong.
    async fn verify_password(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        account: Option<Account>,
    ) -> Result<Option<VerifiedUser>> {
        let local_user = account.as_ref().map(|account| account.user.id);
        let stored = account.and_then(|account| Some((account.user, account.password?)));
        let hash = stored.as_ref().map(|(_, password)| password.hash.clone());
        let is_correct = self.hasher.verify(sign_in.password.clone(), hash).await?;
        match Box::pin(self.check_directory_password(check, sign_in, local_user, is_correct)).await? {
            DirectoryPasswordCheck::Local if is_correct => {
                Ok(stored.map(|(user, password)| VerifiedUser { user, password }))
            }
            DirectoryPasswordCheck::Local => Ok(None),
            DirectoryPasswordCheck::Wrong => Ok(None),
            DirectoryPasswordCheck::Correct(user) => self.verified_by_provider(user).await.map(Some),
        }
    }

    fn audit_sign_in(&self, verified: &VerifiedUser, sign_in: &SignIn, action: &'static str) {
        let user = &verified.user.name;
        let address = sign_in.address;
        let client = sign_in.client.escape_debug();
        tracing::info!(target: "onggi::audit", %user, %address, %client, action, "signed in");
    }
}

impl SignIn {
    fn without_password(user: &UserRecord, device: String, client: String, address: IpAddr) -> Self {
        Self {
            user: user.name.clone(),
            password: Secret::new(""),
            second_factor: SecondStep::default(),
            device,
            client,
            address,
        }
    }
}

impl VerifiedUser {
    fn new_grant(&self, token: &Token, kind: GrantKind, sign_in: &SignIn, now_ms: u64) -> GrantRecord {
        GrantRecord {
            grant: token.grant,
            kind,
            name: sanitize_name(&sign_in.device),
            client: sanitize_name(&sign_in.client),
            created_ms: now_ms,
            used_ms: now_ms,
            expires_ms: None,
            under: self.password.sign_ins,
            token: token.hash(),
            lineage: token.lineage(),
            replaced: None,
            access: Vec::new(),
        }
    }
}

/// Shortens a name so that it fits in a list, and removes control characters.
pub(super) fn sanitize_name(name: &str) -> String {
    name.trim().chars().filter(|c| !c.is_control()).take(DEVICE.max).collect()
}
