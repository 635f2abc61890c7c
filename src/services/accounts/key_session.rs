//! MinIO's users on the web page: IAM users of root's account who sign in with their access key and secret
//! (docs/reference/accounts.md). A grant records the session, so that signing out ends it on every machine.
//!
//! Invariant: such a session never becomes a `Caller`. Its only principal is that of the access key, which is looked up
//! for each request as it is for S3.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::{GrantKind, GrantRecord, TokenHash, factor};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_formats::reason::Reason;

use crate::access::key_limits::KeyLimits;
use crate::accounts::access::check_csrf;
use crate::accounts::identity::{Credentials, IdentityService, KeyOwner};
use crate::accounts::sign_in::sanitize_name;
use crate::accounts::token::{Token, TokenKind, hashes_equal};
use crate::accounts::{AccountError, AccountService, ConsoleSession, Result, SignIn};
use crate::{Error, KeyPair, Principal, Secret, fresh};

/// The lifetime of a session, as in MinIO's console. Using the session does not extend it.
const LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);

/// The result of a sign-in on the web page.
pub enum PageSignIn {
    User(ConsoleSession),
    Key { name: String, cookie: Secret, csrf: String },
}

/// A MinIO user on the web page.
#[derive(Clone, Debug)]
pub struct KeySession {
    /// It has the key's limits, so services refuse it until S3 has admitted a request.
    pub principal: Principal,
    /// The user's own key, which signs their presigned URLs.
    pub key: KeyPair,
    token: Token,
}

impl KeySession {
    /// Returns whether a cookie claims to be of such a session.
    pub fn is_cookie(cookie: &str) -> bool {
        Token::parse(cookie).is_some_and(|token| token.kind == TokenKind::KeyConsole)
    }

    /// Returns the text that proves that this session began a multipart upload.
    pub fn upload_proof(&self, upload: &str) -> String {
        URL_SAFE_NO_PAD.encode(self.token.keyed_hash(&["upload", upload]))
    }

    pub fn has_begun_upload(&self, upload: &str, proof: &str) -> bool {
        hashes_equal(&self.token.keyed_hash(&[proof]), &self.token.keyed_hash(&[self.upload_proof(upload).as_str()]))
    }
}

impl AccountService {
    /// Signs in a MinIO user or, with any other name, a user of Onggi. If both have the name, the password decides.
    pub async fn open_page(&self, identity: &IdentityService, sign_in: SignIn) -> Result<PageSignIn> {
        let Some(credentials) = self.minio_user(identity, &sign_in.user).await? else {
            return self.open_console(sign_in).await.map(PageSignIn::User);
        };
        let attempt = self
            .failures
            .begin(&sign_in.user, sign_in.address, Instant::now())
            .map_err(|retry_after| audit_refusal(&sign_in, AccountError::TooManyAttempts { retry_after }))?;
        let token = Token::generate(TokenKind::KeyConsole, UserId::ROOT, GrantId(fresh::random()));
        let hash = |secret: &Secret| token.keyed_hash(&[secret.expose()]);
        if hashes_equal(&hash(&sign_in.password), &hash(&credentials.secret)) {
            attempt.succeeded();
            let opened = self.create_key_session(token, &credentials, &sign_in).await;
            return opened.map_err(|error| audit_refusal(&sign_in, error));
        }
        // The secret was guessed at, so the attempt counts as failed even if one of the next steps fails.
        if self.ldap.is_none()
            && self.account_by_name(&sign_in.user).await?.is_none()
            && self.account_by_address(&sign_in.user).await?.is_none()
        {
            // This takes as long as a wrong password, so that the time does not reveal which users exist.
            self.hasher.verify(sign_in.password.clone(), None).await?;
            return Err(audit_refusal(&sign_in, AccountError::WrongPassword));
        }
        let opened = self.open_console(sign_in).await;
        if matches!(opened, Ok(_) | Err(AccountError::FactorNeeded(_) | AccountError::EnrolmentNeeded)) {
            attempt.succeeded();
        }
        opened.map(PageSignIn::User)
    }

    /// Authenticates the cookie of a MinIO user. `csrf` is the token that the page sent, or `None` if none is required.
    pub async fn key_session(
        &self,
        identity: &IdentityService,
        cookie: &str,
        csrf: Option<&str>,
        address: IpAddr,
    ) -> Result<KeySession> {
        let session = self.count_invalid_token(self.find_key_session(identity, cookie).await, address)?;
        check_csrf(&session.token, csrf)?;
        Ok(session)
    }

    pub async fn end_key_session(&self, session: &KeySession) -> Result<()> {
        self.commit(UserId::ROOT, OwnerChange::RevokeGrant { grant: session.token.grant }).await?;
        let user = session.key.access_key.escape_debug();
        let grant = format!("{:016x}", session.token.grant.0);
        tracing::info!(target: "onggi::audit", %user, action = "sign out", %grant, "account changed");
        Ok(())
    }

    /// Returns the credentials of the MinIO user of this name. As in MinIO, a service account is not a user.
    async fn minio_user(&self, identity: &IdentityService, name: &str) -> Result<Option<Credentials>> {
        let Some(credentials) = self.iam_credentials(identity, name).await? else { return Ok(None) };
        let origin = match identity.origin(&credentials.principal).await {
            Err(Error::Refused(Refusal::NoSuchAccessKey | Refusal::NoSuchIamUser)) => None,
            origin => origin?,
        };
        let is_user = origin.is_some_and(|origin| origin.is_own_key && matches!(origin.owner, KeyOwner::IamUser(_)));
        Ok(is_user.then_some(credentials))
    }

    /// Returns the credentials of a key that S3 accepts, if it belongs to an IAM user of root's account.
    async fn iam_credentials(&self, identity: &IdentityService, access_key: &str) -> Result<Option<Credentials>> {
        if !self.metadata.dialect().has_minio_rights() {
            return Ok(None);
        }
        let credentials = match identity.credentials(access_key).await {
            Err(Error::UnknownAccessKey | Error::Disabled | Error::AccessDenied) => return Ok(None),
            credentials => credentials?,
        };
        let principal = &credentials.principal;
        let is_iam_user = principal.user == UserId::ROOT && principal.iam_user().is_some();
        Ok(is_iam_user.then_some(credentials))
    }

    /// Checks that the user may use the page. An IAM user cannot have a second factor, so a demand for one refuses it.
    async fn require_page_access(&self, principal: &Principal) -> Result<()> {
        if principal.limits.as_deref().is_some_and(KeyLimits::deny_everything) {
            return Err(AccountError::Disabled);
        }
        if self.metadata.read_system(factor::is_required_of_all).await? {
            return Err(AccountError::Denied(Reason::KeyHasNoSecondFactor.message(
                "this server demands a second factor, which an access key cannot have: use an S3 client, or ask the \
                 administrator for an account",
            )));
        }
        Ok(())
    }

    async fn create_key_session(
        &self,
        token: Token,
        credentials: &Credentials,
        sign_in: &SignIn,
    ) -> Result<PageSignIn> {
        self.require_page_access(&credentials.principal).await?;
        let name = credentials.principal.access_key.clone();
        let now = self.latest_time();
        let grant = GrantRecord {
            grant: token.grant,
            kind: GrantKind::KeyConsole,
            name: sanitize_name(&sign_in.device),
            client: name.clone(),
            created_ms: now.unix_ms,
            used_ms: now.unix_ms,
            expires_ms: Some(now.after(LIFETIME)),
            under: 0,
            token: token.hash(),
            lineage: credentials_hash(&token, credentials),
            replaced: None,
            access: Vec::new(),
        };
        self.commit(UserId::ROOT, OwnerChange::CreateGrant { grant }).await?;
        let user = name.escape_debug();
        let address = sign_in.address;
        let client = sign_in.client.escape_debug();
        tracing::info!(target: "onggi::audit", %user, %address, %client, action = "console with access key", "signed in");
        Ok(PageSignIn::Key { name, csrf: token.csrf(), cookie: token.into_text() })
    }

    async fn find_key_session(&self, identity: &IdentityService, cookie: &str) -> Result<KeySession> {
        let token = Token::parse(cookie).filter(|token| token.kind == TokenKind::KeyConsole);
        let token = token.ok_or(AccountError::InvalidToken)?;
        let grant = self.key_grant(&token).await?.ok_or(AccountError::InvalidToken)?;
        let credentials = self.iam_credentials(identity, &grant.client).await?.ok_or(AccountError::InvalidToken)?;
        if !hashes_equal(&grant.lineage, &credentials_hash(&token, &credentials)) {
            return Err(AccountError::InvalidToken);
        }
        self.require_page_access(&credentials.principal).await.map_err(|error| match error {
            AccountError::Disabled | AccountError::Denied(_) => AccountError::InvalidToken,
            error => error,
        })?;
        let Credentials { mut principal, secret } = credentials;
        principal.admin = false;
        let accounts = self.clone();
        let checked_token = token.clone();
        principal.credential_check.recheck_before_commit(move || {
            let accounts = accounts.clone();
            let token = checked_token.clone();
            async move {
                match accounts.key_grant(&token).await {
                    Ok(Some(_)) => Ok(()),
                    Err(AccountError::Service(error)) => Err(error),
                    _ => Err(Error::AccessDenied),
                }
            }
        });
        Ok(KeySession { principal, key: KeyPair { access_key: grant.client, secret }, token })
    }

    /// Returns the grant of a cookie, unless it has expired or was revoked.
    async fn key_grant(&self, token: &Token) -> Result<Option<GrantRecord>> {
        let grant = self.grant(UserId::ROOT, token.grant).await?;
        let now = self.latest_time();
        Ok(grant.filter(|grant| {
            grant.kind == GrantKind::KeyConsole
                && hashes_equal(&grant.token, &token.hash())
                && grant.expires_ms.is_some_and(|expires_ms| now.is_within(expires_ms, LIFETIME))
        }))
    }
}

/// Ties a session to a secret, and to the user's id, which a later user of the same name does not have. The hash needs
/// the cookie, so the stored grant does not help to guess the secret.
fn credentials_hash(token: &Token, credentials: &Credentials) -> TokenHash {
    let id = credentials.principal.iam_user().map_or("", |user| user.id.as_str());
    token.keyed_hash(&["credentials", id, credentials.secret.expose()])
}

fn audit_refusal(sign_in: &SignIn, error: AccountError) -> AccountError {
    let user = sign_in.user.escape_debug();
    let address = sign_in.address;
    let client = sign_in.client.escape_debug();
    tracing::warn!(target: "onggi::audit", %user, %address, %client, %error, "sign-in refused");
    error
}
