//! Authenticates the user of an access token, an app password or a cookie. It checks that the grant, the user, and the
//! password under which the sign-in was made are all still valid.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures::TryFutureExt;
use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::{GrantKind, GrantRecord, TouchGrant, query};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_formats::reason::Reason;
use onggi_tasks::spawn;

use crate::accounts::token::{Token, TokenKind, hashes_equal};
use crate::accounts::{
    ACCESS_TOKEN_LIFETIME, Account, AccountError, AccountService, CONSOLE_SESSION_LIFETIME, REFRESH_TOKEN_LIFETIME,
    Result, SHOWN_CODE_LIFETIME, is_enabled, ms, user_name,
};
use crate::{CredentialCheck, Error, Principal};

/// The precision of a grant's time of last use: the record is updated at most once in this interval.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Credentials of a request.
#[derive(Clone, Copy)]
pub enum Proof<'a> {
    Bearer(&'a str),
    /// The password is an app password.
    Basic {
        user: &'a str,
        password: &'a str,
    },
    /// The session cookie, and the CSRF token that the page sent, or `None` if it is not required.
    Console {
        cookie: &'a str,
        csrf: Option<&'a str>,
    },
}

impl AccountService {
    pub async fn caller(&self, proof: Proof<'_>, address: IpAddr) -> Result<Caller> {
        let (kind, text) = match proof {
            Proof::Bearer(text) => (TokenKind::Access, text),
            Proof::Basic { password, .. } => (TokenKind::AppPassword, password),
            Proof::Console { cookie, .. } => (TokenKind::Console, cookie),
        };
        let found = match Token::parse(text).filter(|token| token.kind == kind) {
            Some(token) => self.caller_for_token(&token).await.map(|caller| (token, caller)),
            None => Err(AccountError::InvalidToken),
        };
        let (token, mut caller) = self.count_invalid_token(found, address)?;
        match proof {
            Proof::Bearer(_) => {}
            Proof::Basic { user, .. } if user_name::is_same(user, &caller.principal.name) => {}
            Proof::Basic { user, .. } => {
                if !Box::pin(self.has_address(caller.principal.user, user)).await? {
                    return self.count_invalid_token(Err(AccountError::InvalidToken), address);
                }
            }
            Proof::Console { csrf, .. } => check_csrf(&token, csrf)?,
        }
        caller.principal.credential_check = self.credential_check(caller.principal.user, caller.grant);
        Ok(caller)
    }

    /// Returns the CSRF token that a page of the console must send with every request that changes something.
    pub fn csrf_token(&self, cookie: &str) -> Result<String> {
        Token::parse(cookie).map(|token| token.csrf()).ok_or(AccountError::InvalidToken)
    }

    async fn caller_for_token(&self, token: &Token) -> Result<Caller> {
        let hash = token.hash();
        if let Some(caller) = self.caller_cache.get(&hash, Instant::now()) {
            return Ok(caller);
        }
        let (grant, account, read_at) = Box::pin(self.look_up_grant(token.user, token.grant)).await?;
        let now = self.latest_time();
        let proof = check_token(&grant, token, now)?;
        if !account.is_grant_valid(&grant, now) {
            return Err(AccountError::InvalidToken);
        }
        self.record_use(token.user, &grant, now);
        let caller = Caller {
            // The caller is cached, so `caller` adds the check for each request.
            principal: Principal::new(account.user, CredentialCheck::none()),
            device: grant.name,
            grant: grant.grant,
            proof,
        };
        self.caller_cache.put(read_at, hash, caller.clone());
        Ok(caller)
    }

    /// Returns a grant with its account, and the time at which both were current. The grant may be invalid.
    async fn look_up_grant(&self, user: UserId, grant: GrantId) -> Result<(GrantRecord, Account, Instant)> {
        let begun_at = Instant::now();
        let account = self.metadata.look_up(move |view| Account::read(view, user), Option::is_some);
        let (grant, account) = futures::try_join!(self.grant(user, grant), account.map_err(AccountError::Service))?;
        let grant = grant.ok_or(AccountError::InvalidToken)?;
        let is_valid = account.found.as_ref().is_some_and(|found| found.is_grant_valid(&grant, self.latest_time()));
        // The grant may have been made under a password that a stale account does not have yet.
        let found = if is_valid || account.is_current { account.found } else { self.account(user).await? };
        Ok((grant, found.ok_or(AccountError::InvalidToken)?, begun_at.min(account.read_at)))
    }

    /// Returns the principal of a user, or `None` if the user does not exist or is disabled.
    pub async fn principal(&self, user: UserId, check: CredentialCheck) -> Result<Option<Principal>> {
        let user = self.metadata.look_up(move |view| query::user(view, user), is_enabled).await?.found;
        Ok(user.filter(|user| user.enabled).map(|user| Principal::new(user, check)))
    }

    /// Returns the user's principal if `grant`, a sign-in or app password, is still valid. This authenticates
    /// credentials that were issued under that grant.
    pub async fn principal_for_grant(&self, user: UserId, grant: GrantId) -> Result<Principal> {
        let account = self.check_grant(user, grant).await?;
        Ok(Principal::new(account.user, self.credential_check(user, grant)))
    }

    /// Returns a check that passes only while the grant is valid. The access token may expire in the meantime.
    fn credential_check(&self, user: UserId, grant: GrantId) -> CredentialCheck {
        let accounts = self.clone();
        let mut check = CredentialCheck::none();
        check.recheck_before_commit(move || {
            let accounts = accounts.clone();
            async move {
                accounts.check_grant(user, grant).await.map(drop).map_err(|error| match error {
                    AccountError::Service(error) => error,
                    _ => Error::AccessDenied,
                })
            }
        });
        check
    }

    async fn check_grant(&self, user: UserId, grant: GrantId) -> Result<Account> {
        let (grant, account, _) = Box::pin(self.look_up_grant(user, grant)).await?;
        if account.is_grant_valid(&grant, self.latest_time()) { Ok(account) } else { Err(AccountError::InvalidToken) }
    }

    /// Records the last use in the background, so that the request does not wait.
    pub(super) fn record_use(&self, user: UserId, grant: &GrantRecord, now: LatestTime) {
        if now.unix_ms.saturating_sub(grant.used_ms) < ms(TOUCH_INTERVAL) {
            return;
        }
        let Ok(permit) = self.touch_permits.clone().try_acquire_owned() else { return };
        let expires_ms = (grant.kind == GrantKind::Console).then(|| now.after(CONSOLE_SESSION_LIFETIME));
        let accounts = self.clone();
        let change = OwnerChange::TouchGrant(TouchGrant { grant: grant.grant, expires_ms, under: None });
        spawn(async move {
            if let Err(error) = accounts.commit(user, change).await {
                tracing::debug!(%error, "cannot record the use of a grant");
            }
            drop(permit);
        });
    }
}

/// Checks that the token belongs to the grant and has not expired.
fn check_token(grant: &GrantRecord, token: &Token, now: LatestTime) -> Result<ProofKind> {
    let hash = token.hash();
    match (token.kind, &grant.kind) {
        (TokenKind::Access, GrantKind::SignIn { .. }) => {
            let access = grant.access.iter().find(|access| hashes_equal(&access.token, &hash));
            // A token that is not in the list was displaced by a newer one or never existed. A refresh shows which.
            if access.is_some_and(|access| now.is_within(access.expires_ms, ACCESS_TOKEN_LIFETIME)) {
                Ok(ProofKind::AccessToken)
            } else {
                Err(AccountError::ExpiredToken)
            }
        }
        (TokenKind::AppPassword, GrantKind::AppPassword) if hashes_equal(&grant.token, &hash) => {
            Ok(ProofKind::AppPassword)
        }
        (TokenKind::Console, GrantKind::Console) if hashes_equal(&grant.token, &hash) => Ok(ProofKind::Console),
        _ => Err(AccountError::InvalidToken),
    }
}

pub(super) fn check_csrf(token: &Token, sent: Option<&str>) -> Result<()> {
    use subtle::ConstantTimeEq;
    let is_match = sent.is_none_or(|sent| sent.as_bytes().ct_eq(token.csrf().as_bytes()).into());
    if is_match {
        Ok(())
    } else {
        Err(AccountError::Denied(Reason::CsrfMismatch.message("the X-Onggi-CSRF header does not match the session")))
    }
}

impl Account {
    /// Returns whether a grant of this user is still valid.
    pub(super) fn is_grant_valid(&self, grant: &GrantRecord, now: LatestTime) -> bool {
        let password_generation = self.password.as_ref().map(|password| match grant.kind {
            GrantKind::AppPassword | GrantKind::SshKey => password.app_passwords,
            GrantKind::SignIn { .. } | GrantKind::Console | GrantKind::KeyConsole | GrantKind::Code(_) => {
                password.sign_ins
            }
        });
        let lifetime = match grant.kind {
            GrantKind::AppPassword | GrantKind::SshKey => Duration::MAX,
            GrantKind::SignIn { .. } => REFRESH_TOKEN_LIFETIME,
            GrantKind::Console => CONSOLE_SESSION_LIFETIME,
            GrantKind::Code(_) => SHOWN_CODE_LIFETIME,
            // It belongs to an IAM user, not to this user.
            GrantKind::KeyConsole => return false,
        };
        let is_unexpired = grant.expires_ms.is_none_or(|expires_ms| now.is_within(expires_ms, lifetime));
        self.user.enabled && is_unexpired && password_generation == Some(grant.under)
    }
}

// An authenticated user, and how they proved their identity.

#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    /// Name of the app password or of the device that signed in, which the history shows next to the user.
    pub device: String,
    pub grant: GrantId,
    pub proof: ProofKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProofKind {
    AccessToken,
    AppPassword,
    Console,
}

impl Caller {
    /// Returns whether the caller may manage the account. An app password may not, so that somebody who finds one in a
    /// program's settings cannot gain permanent access.
    pub fn may_manage_account(&self) -> bool {
        self.proof != ProofKind::AppPassword
    }

    /// Returns whether the caller is a person on the web page, and not a program that the person authorized. Only the
    /// person may manage access keys, because a key outlives the sign-in that created it, and an admin's key gives
    /// access to the admin API.
    pub fn is_console_session(&self) -> bool {
        self.proof == ProofKind::Console
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{GrantId, UserId};
    use onggi_cluster::metadata::account::{
        AccessToken, GrantKind, GrantRecord, PasswordHash, PasswordRecord, UserRecord,
    };

    use crate::accounts::access::{LatestTime, check_csrf, check_token};
    use crate::accounts::token::{Token, TokenKind};
    use crate::accounts::{Account, AccountError};

    const NOW_MS: u64 = 1_000_000;

    fn at(unix_ms: u64) -> LatestTime {
        LatestTime { unix_ms }
    }

    fn account(enabled: bool, sign_ins: u64, app_passwords: u64) -> Account {
        let user =
            UserRecord { id: UserId(2), name: "ann".into(), created_ms: 1, enabled, admin: false, quota_bytes: None };
        let hash = PasswordHash { phc: String::new() };
        Account { user, password: Some(PasswordRecord { hash, changed_ms: 1, sign_ins, app_passwords }) }
    }

    fn grant(kind: GrantKind, token: &Token) -> GrantRecord {
        GrantRecord {
            grant: GrantId(1),
            kind,
            name: String::new(),
            client: String::new(),
            created_ms: 1,
            used_ms: 1,
            expires_ms: None,
            under: 3,
            token: token.hash(),
            lineage: token.lineage(),
            replaced: None,
            access: vec![AccessToken { token: token.hash(), expires_ms: NOW_MS }],
        }
    }

    fn token(kind: TokenKind) -> Token {
        Token::generate(kind, UserId(2), GrantId(1))
    }

    #[test]
    fn a_grant_holds_for_an_enabled_user_under_the_same_password_until_it_expires() {
        let sign_in = grant(GrantKind::SignIn { rotates: true }, &token(TokenKind::Access));
        let app_password = grant(GrantKind::AppPassword, &token(TokenKind::AppPassword));
        assert!(account(true, 3, 9).is_grant_valid(&sign_in, at(NOW_MS)));
        assert!(!account(false, 3, 9).is_grant_valid(&sign_in, at(NOW_MS)), "disabled");
        assert!(!account(true, 4, 3).is_grant_valid(&sign_in, at(NOW_MS)), "the password was changed");
        assert!(account(true, 4, 3).is_grant_valid(&app_password, at(NOW_MS)), "app passwords stay valid");
        assert!(!account(true, 3, 4).is_grant_valid(&app_password, at(NOW_MS)), "unless an operator set it");
        assert!(!Account { password: None, ..account(true, 3, 3) }.is_grant_valid(&sign_in, at(NOW_MS)));
        let of_key = grant(GrantKind::KeyConsole, &token(TokenKind::KeyConsole));
        assert!(!account(true, 3, 3).is_grant_valid(&of_key, at(NOW_MS)), "an IAM user is not the account");
        let expiring = GrantRecord { expires_ms: Some(NOW_MS), ..sign_in };
        assert!(account(true, 3, 9).is_grant_valid(&expiring, at(NOW_MS - 1)));
        assert!(!account(true, 3, 9).is_grant_valid(&expiring, at(NOW_MS)));
    }

    #[test]
    fn a_token_is_valid_only_for_its_purpose() {
        let kinds =
            [TokenKind::Access, TokenKind::Refresh, TokenKind::AppPassword, TokenKind::Code, TokenKind::Console];
        let opens = |kind: GrantKind| {
            let of = |token_kind| {
                let token = token(token_kind);
                check_token(&grant(kind.clone(), &token), &token, at(NOW_MS - 1)).is_ok()
            };
            kinds.map(of)
        };
        assert_eq!(opens(GrantKind::SignIn { rotates: true }), [true, false, false, false, false]);
        assert_eq!(opens(GrantKind::AppPassword), [false, false, true, false, false]);
        assert_eq!(opens(GrantKind::Console), [false, false, false, false, true]);
    }

    #[test]
    fn an_access_token_expires_before_its_sign_in() {
        let access = token(TokenKind::Access);
        let sign_in = grant(GrantKind::SignIn { rotates: true }, &access);
        assert!(matches!(check_token(&sign_in, &access, at(NOW_MS)), Err(AccountError::ExpiredToken)));
        assert!(matches!(check_token(&sign_in, &token(TokenKind::Access), at(1)), Err(AccountError::ExpiredToken)));
    }

    #[test]
    fn only_our_own_page_knows_the_csrf_token() {
        let cookie = token(TokenKind::Console);
        assert!(check_csrf(&cookie, None).is_ok());
        assert!(check_csrf(&cookie, Some(&cookie.csrf())).is_ok());
        assert!(check_csrf(&cookie, Some("")).is_err());
        assert!(check_csrf(&cookie, Some(&token(TokenKind::Console).csrf())).is_err());
    }
}
