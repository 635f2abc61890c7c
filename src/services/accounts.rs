//! The account service manages passwords, sign-ins, tokens and app passwords (docs/reference/accounts.md). It decides
//! who is admitted and for how long, and orders the steps between the system group (passwords) and the owner's group
//! (grants). The HTTP and OAuth formats are in `onggi-accounts`, users and access keys are in `identity`, and `apply`
//! makes the final decisions.
//!
//! Invariants: no secret is stored, logged or shown twice, and a disabled user is locked out on every node within a
//! second.

mod access;
pub mod address;
pub(crate) mod by_mail;
pub mod earlier_rights;
mod exchange;
pub mod factors;
mod failures;
mod grants;
mod group_links;
pub mod handover;
pub mod identity;
mod key_session;
pub mod ldap;
mod password;
mod sign_in;
pub mod single_sign_on;
mod ssh;
pub mod teams;
mod token;
pub mod user_name;

use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::{self, AccessKeyRecord, GrantRecord, PasswordRecord, TokenHash, UserRecord};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_formats::reason::{Message, Reason};
use tokio::sync::Semaphore;

use crate::accounts::factors::{FactorOffer, Seals};
use crate::accounts::failures::FailureLimiter;
use crate::accounts::ldap::LdapService;
use crate::accounts::password::PasswordHasher;
use crate::error::Error;
use crate::metadata_access::MetadataAccess;
use crate::short_cache::ShortCache;

pub use access::Proof;
pub use access::{Caller, ProofKind};
pub use exchange::Challenge;
pub use exchange::{RedeemCode, Tokens};
pub use grants::{AppPassword, NewAppPassword, SignedIn};
pub use key_session::{KeySession, PageSignIn};
pub use password::check_password;
pub use sign_in::{CodeRequest, ConsoleSession, SignIn};
pub use ssh::{SshKey, SshLogin};

pub const ACCESS_TOKEN_LIFETIME: Duration = Duration::from_secs(4 * 60 * 60);

/// Lifetime of a refresh token, which starts again at each use.
const REFRESH_TOKEN_LIFETIME: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// Lifetime of a browser session, which starts again at each use.
pub const CONSOLE_SESSION_LIFETIME: Duration = Duration::from_secs(14 * 24 * 60 * 60);

/// Lifetime of an authorization code that a program takes directly from the redirect.
const CODE_LIFETIME: Duration = Duration::from_secs(60);

/// Lifetime of an authorization code that a person copies by hand.
const SHOWN_CODE_LIFETIME: Duration = Duration::from_secs(10 * 60);

/// Maximum number of concurrent updates of the last use of a grant. If one is skipped, the next request makes it.
const TOUCHES_MAX: usize = 16;

/// The service for sign-ins, tokens and app passwords. It is cheap to clone.
#[derive(Clone)]
pub struct AccountService {
    metadata: MetadataAccess,
    hasher: PasswordHasher,
    ldap: Option<LdapService>,
    failures: Arc<FailureLimiter>,
    seals: Arc<Seals>,
    caller_cache: Arc<ShortCache<TokenHash, Caller>>,
    /// The addresses of users who send theirs with an app password.
    address_cache: Arc<ShortCache<UserId, Option<String>>>,
    touch_permits: Arc<Semaphore>,
}

/// Records of a user in the system group.
#[derive(Clone, Debug)]
struct Account {
    user: UserRecord,
    /// `None` if nobody set a password. The user cannot sign in then.
    password: Option<PasswordRecord>,
}

impl Account {
    fn read(view: &dyn MetadataView, user: UserId) -> onggi_cluster::Result<Option<Self>> {
        let Some(user) = account::query::user(view, user)? else { return Ok(None) };
        let password = account::query::password(view, user.id)?;
        Ok(Some(Self { user, password }))
    }
}

/// Returns whether the user exists and is enabled.
fn is_enabled(user: &Option<UserRecord>) -> bool {
    user.as_ref().is_some_and(|user| user.enabled)
}

impl AccountService {
    pub(super) fn new(metadata: MetadataAccess, master_key: &MasterKeys) -> Self {
        Self {
            seals: Arc::new(Seals::new(master_key, metadata.clone())),
            metadata,
            hasher: PasswordHasher::new(),
            ldap: None,
            failures: Arc::new(FailureLimiter::new(Instant::now())),
            caller_cache: Arc::default(),
            address_cache: Arc::default(),
            touch_permits: Arc::new(Semaphore::new(TOUCHES_MAX)),
        }
    }

    /// Returns the time that is used to date credentials and to decide whether they have expired.
    pub fn latest_time(&self) -> LatestTime {
        self.metadata.latest_time()
    }

    async fn account(&self, user: UserId) -> Result<Option<Account>> {
        Ok(self.metadata.read_system(move |view| Account::read(view, user)).await?)
    }

    async fn account_by_name(&self, name: &str) -> Result<Option<Account>> {
        let name = name.to_owned();
        let account = self.metadata.read_system(move |view| {
            let is_root_key = |key: &AccessKeyRecord| {
                key.enabled && key.user == UserId::ROOT && key.description == identity::ROOT_KEY
            };
            let root = account::query::access_key(view, name.trim())?.filter(is_root_key);
            let root = root.map(|key| account::query::user(view, key.user)).transpose()?.flatten();
            let Some(user) = user_name::find(view, &name)?.or(root) else { return Ok(None) };
            let password = account::query::password(view, user.id)?;
            Ok(Some(Account { user, password }))
        });
        Ok(account.await?)
    }

    /// Returns the account that has this address, unless several have it, or it is also the account's name.
    async fn account_by_address(&self, typed: &str) -> Result<Option<Account>> {
        if !typed.contains('@') {
            return Ok(None);
        }
        let typed = typed.to_owned();
        let account =
            self.metadata.read_system(move |view| match &address::Candidates::read(view, &typed)?.holders[..] {
                [user] => Account::read(view, user.id),
                _ => Ok(None),
            });
        Ok(account.await?)
    }

    async fn grant(&self, user: UserId, grant: GrantId) -> Result<Option<GrantRecord>> {
        let owner = user.owner_key();
        Ok(self.metadata.read_owner(owner, move |view| account::query::grant(view, owner, grant)).await?)
    }

    /// Clears the cached callers after a change of users.
    pub(super) fn clear_caller_cache(&self) {
        self.caller_cache.clear();
    }

    /// Commits a change to a user's grants, and clears the cached callers so that it takes effect on this node at once.
    async fn commit(&self, user: UserId, change: OwnerChange) -> Result<Outcome> {
        let outcome = self.metadata.commit_grant(user.owner_key(), change).await;
        self.caller_cache.clear();
        outcome.map_err(map_refusal)
    }

    async fn commit_system(&self, change: SystemChange) -> Result<Outcome> {
        let outcome = self.metadata.commit_system(change).await;
        self.caller_cache.clear();
        outcome.map_err(map_refusal)
    }
}

/// Converts refusals that callers distinguish to errors of their own.
fn map_refusal(error: Error) -> AccountError {
    match error {
        Error::Refused(Refusal::NoSuchGrant) => AccountError::NotFound,
        Error::Refused(Refusal::GrantExpired) => AccountError::ExpiredToken,
        Error::Refused(Refusal::TooManyGrants { max }) => AccountError::TooMany { max },
        Error::Refused(Refusal::PasswordChanged) => AccountError::PasswordChanged,
        Error::Refused(Refusal::StaleFactors) => AccountError::Stale,
        Error::Refused(Refusal::TooManyPasskeys { max }) => AccountError::TooMany { max },
        Error::Refused(Refusal::TooManyCodes { wait_ms }) => {
            AccountError::TooManyAttempts { retry_after: Duration::from_millis(wait_ms) }
        }
        Error::Refused(Refusal::LastFactor) => AccountError::Denied(
            Reason::LastSecondFactor.message("you must have a second factor: add another one first"),
        ),
        error => AccountError::Service(error),
    }
}

fn ms(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

// Reasons why a sign-in or a change of an account is refused.

pub type Result<T, E = AccountError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// Also returned for users that do not exist or have no password, so that nobody can find out which users exist.
    #[error("the user name or the password is wrong")]
    WrongPassword,
    /// Only returned if the password is right.
    #[error("the user is disabled")]
    Disabled,
    /// A second factor is required. This error and the next two are only returned if the password is right.
    #[error("the user has a second factor: send a code or use a passkey")]
    FactorNeeded(FactorOffer),
    #[error("the code or the passkey is wrong, or was used before")]
    WrongFactor(FactorOffer),
    #[error("the user must have a second factor: sign in on the web page to set one up")]
    EnrolmentNeeded,
    #[error("this took too long, or the account was changed in between: begin again")]
    Stale,
    #[error("the request has no credentials: sign in first")]
    NoProof,
    /// The token is unknown or revoked, or its user is locked out.
    #[error("the token is not valid")]
    InvalidToken,
    /// The token was valid once. A refresh token may give a new one.
    #[error("the token has expired")]
    ExpiredToken,
    #[error("too many attempts failed; try again in {} s", retry_after.as_secs().max(1))]
    TooManyAttempts { retry_after: Duration },
    /// Checking a password is slow on purpose, so only a few are checked at once.
    #[error("too many sign-ins at once; try again in a second")]
    Busy,
    #[error("{0}")]
    PasswordRule(Message),
    #[error("{0}")]
    Invalid(Message),
    #[error("{0}")]
    Denied(Message),
    #[error("there is no app password, sign-in or access key with this id")]
    NotFound,
    #[error("there are {max} already; revoke one first")]
    TooMany { max: u64 },
    #[error("the password was changed in between; sign in again")]
    PasswordChanged,
    /// The stored hash is not readable, or a thread panicked.
    #[error("cannot check the password: {0}")]
    Hashing(String),
    #[error(transparent)]
    Service(#[from] crate::Error),
}

impl AccountError {
    /// Returns the second factors that the user can present, if only the second factor is missing.
    pub fn offer(&self) -> Option<&FactorOffer> {
        match self {
            Self::FactorNeeded(offer) | Self::WrongFactor(offer) => Some(offer),
            _ => None,
        }
    }
}
