//! Validates, hashes and changes passwords. Hashes use Argon2id with OWASP's parameters (19 MiB, 2 passes). The number
//! of concurrent hashes is limited, so that sign-ins cannot exhaust the memory.
//!
//! Invariant: checking a password that cannot be correct takes as long as checking one that is.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Instant;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash as Phc;
use argon2::password_hash::{Error as HashError, PasswordHasher as _, PasswordVerifier as _};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{PasswordHash, SetPassword, TouchGrant};
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_formats::reason::{Message, Reason};
use onggi_tasks::spawn_blocking;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::accounts::access::Caller;
use crate::accounts::factors::SecondStep;
use crate::accounts::grants::require_account_manager;
use crate::accounts::{Account, AccountError, AccountService, Result};
use crate::{Error, KeyPair, Secret};

const CHARS_MIN: usize = 8;

/// The longest password. It is longer than any pass phrase; the limit exists because hashing reads every byte.
const BYTES_MAX: usize = 1024;

/// The most hashes that are computed concurrently. Each takes 19 MiB and a core.
const CONCURRENT_HASHES_MAX: usize = 4;

/// Number of callers that may wait. Further ones get an error and should retry.
const WAITING_MAX: usize = 64;

/// Checks the rules for a new password.
pub fn check_password(user: &str, password: &Secret) -> Result<()> {
    let refuse = |rule: Message| Err(AccountError::PasswordRule(rule));
    let text = password.expose();
    if text.chars().count() < CHARS_MIN {
        return refuse(
            Reason::PasswordTooShort { min: CHARS_MIN }
                .message(format!("the password must have at least {CHARS_MIN} characters")),
        );
    }
    if text.len() > BYTES_MAX {
        return refuse(
            Reason::PasswordTooLong { max: BYTES_MAX }
                .message(format!("the password must have at most {BYTES_MAX} bytes")),
        );
    }
    if super::user_name::is_same(text, user) {
        return refuse(Reason::PasswordIsUserName.message("the password must not be the user name"));
    }
    Ok(())
}

/// Hashes and verifies passwords, with limited concurrency. It is cheap to clone.
#[derive(Clone)]
pub(super) struct PasswordHasher {
    running_permits: Arc<Semaphore>,
    queue_permits: Arc<Semaphore>,
}

impl PasswordHasher {
    pub fn new() -> Self {
        let concurrency = available_parallelism().map_or(1, NonZeroUsize::get).min(CONCURRENT_HASHES_MAX);
        let running_permits = Arc::new(Semaphore::new(concurrency));
        Self { running_permits, queue_permits: Arc::new(Semaphore::new(concurrency + WAITING_MAX)) }
    }

    pub async fn hash(&self, password: Secret) -> Result<PasswordHash> {
        self.run(move || {
            let phc = Argon2::default().hash_password(password.expose().as_bytes()).map_err(hashing_error)?;
            Ok(PasswordHash { phc: phc.to_string() })
        })
        .await
    }

    /// Returns whether the password matches `hash`. Without a `hash`, it returns false after the same amount of work.
    pub async fn verify(&self, password: Secret, hash: Option<PasswordHash>) -> Result<bool> {
        if password.expose().len() > BYTES_MAX {
            return Ok(false);
        }
        self.run(move || {
            let Some(hash) = hash else {
                Argon2::default().hash_password(password.expose().as_bytes()).map_err(hashing_error)?;
                return Ok(false);
            };
            let phc = Phc::new(&hash.phc).map_err(|error| AccountError::Hashing(error.to_string()))?;
            match Argon2::default().verify_password(password.expose().as_bytes(), &phc) {
                Ok(()) => Ok(true),
                Err(HashError::PasswordInvalid) => Ok(false),
                Err(error) => Err(hashing_error(error)),
            }
        })
        .await
    }

    /// Runs `compute` on a blocking thread. The thread holds the permits, so that a client that disconnects does not
    /// release them early.
    async fn run<T: Send + 'static>(&self, compute: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        let admitted = self.queue_permits.clone().try_acquire_owned().map_err(|_| AccountError::Busy)?;
        let running = self.running_permits.clone().acquire_owned().await.map_err(|_| AccountError::Busy)?;
        let permits: [OwnedSemaphorePermit; 2] = [admitted, running];
        let job = spawn_blocking(move || {
            let computed = compute();
            drop(permits);
            computed
        });
        job.await.map_err(|panic| AccountError::Hashing(panic.to_string()))?
    }
}

fn hashing_error(error: HashError) -> AccountError {
    AccountError::Hashing(error.to_string())
}

// Changes passwords, for their user or for an operator.
// Invariant: a change of the password ends every sign-in under the old one, in the same log entry of the system group.

// Passwords that belong to something other than a user, such as a share link. They are stored and checked like those of
// users.

impl AccountService {
    /// Changes the caller's password, and then updates the caller's own sign-in so that it stays valid. If that second
    /// commit fails, the password is changed, but the caller must sign in again.
    pub async fn change_password(
        &self,
        caller: &Caller,
        old: Secret,
        second_factor: SecondStep,
        new: Secret,
        address: IpAddr,
    ) -> Result<()> {
        let principal = &require_account_manager(caller)?.principal;
        self.require_local_password(principal.user).await?;
        check_password(&principal.name, &new)?;
        let existing = self.reauthenticate(principal, old, second_factor, address).await?;
        let hash = self.hasher.hash(new).await?;
        let change =
            SetPassword { user: principal.user, hash, ends_app_passwords: false, expected: Some(existing.sign_ins) };
        let sign_ins = self.commit_password(change).await?;
        tracing::info!(target: "onggi::audit", user = %principal.name, %address, action = "change password", "account changed");
        let touch = TouchGrant { grant: caller.grant, expires_ms: None, under: Some(sign_ins) };
        self.commit(principal.user, OwnerChange::TouchGrant(touch)).await.map(drop)
    }

    /// Sets a user's password on behalf of an operator. This ends all sign-ins and app passwords of the user.
    pub async fn set_password(&self, user: UserId, name: &str, password: Secret) -> Result<()> {
        self.require_local_password(user).await?;
        check_password(name, &password)?;
        let hash = self.hasher.hash(password).await?;
        let change = SetPassword { user, hash, ends_app_passwords: true, expected: None };
        self.commit_password(change).await.map(drop)
    }

    /// Sets the password of a user who never had one. Does not replace a password.
    pub async fn set_first_password(&self, user: UserId, password: Secret) -> Result<()> {
        let Some(Account { user, password: None }) = self.account(user).await? else { return Ok(()) };
        check_password(&user.name, &password)?;
        let hash = self.hasher.hash(password).await?;
        let change = SetPassword { user: user.id, hash, ends_app_passwords: false, expected: Some(0) };
        match self.commit_password(change).await {
            // Somebody else set a password in the meantime.
            Ok(_) | Err(AccountError::PasswordChanged) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub async fn is_password_of(&self, user: UserId, secret: Secret) -> Result<bool> {
        match self.account(user).await?.and_then(|account| account.password) {
            Some(password) => self.hasher.verify(secret, Some(password.hash)).await,
            None => Ok(false),
        }
    }

    /// Replaces the password by a random one. The user can sign in again once an operator has set a new password.
    pub async fn invalidate_password(&self, user: UserId) -> Result<()> {
        let Some(account) = self.account(user).await? else { return Ok(()) };
        self.set_password(user, &account.user.name, KeyPair::generate().secret).await
    }

    pub(super) async fn commit_password(&self, change: SetPassword) -> Result<u64> {
        match self.commit_system(SystemChange::SetPassword(change)).await? {
            Outcome::PasswordSet { sign_ins } => Ok(sign_ins),
            outcome => Err(AccountError::Service(Error::unexpected(outcome))),
        }
    }
}

impl AccountService {
    pub(crate) async fn hash_password(&self, password: Secret) -> Result<PasswordHash> {
        self.hasher.hash(password).await
    }

    /// Checks a password that protects something other than a user. `resource` identifies that thing, which has a budget of
    /// wrong passwords like a user.
    pub(crate) async fn check_resource_password(
        &self,
        resource: &str,
        address: IpAddr,
        password: Secret,
        hash: PasswordHash,
    ) -> Result<bool> {
        let attempt = self
            .failures
            .begin(resource, address, Instant::now())
            .map_err(|retry_after| AccountError::TooManyAttempts { retry_after })?;
        let verified = self.hasher.verify(password, Some(hash)).await;
        // An error is not a wrong password.
        if !matches!(verified, Ok(false)) {
            attempt.succeeded();
        }
        verified
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use crate::Secret;
    use crate::accounts::AccountError;
    use crate::accounts::password::{PasswordHasher, check_password};

    #[test]
    fn rules() {
        let check = |password: &str| match check_password("AnnMiller", &Secret::new(password)) {
            Ok(()) => String::new(),
            Err(error) => error.to_string(),
        };
        assert_eq!(check("12345678"), "");
        assert_eq!(check("пароль12"), "", "characters are counted, not bytes");
        assert_eq!(check("1234567"), "the password must have at least 8 characters");
        assert_eq!(check("annmiller"), "the password must not be the user name");
        assert_eq!(check(&"x".repeat(1025)), "the password must have at most 1024 bytes");
    }

    #[tokio::test]
    async fn only_the_password_itself_is_right() {
        let hasher = PasswordHasher::new();
        let hash = hasher.hash(Secret::new("correct horse")).await.unwrap();
        assert!(hash.phc.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{}", hash.phc);
        assert_ne!(hash, hasher.hash(Secret::new("correct horse")).await.unwrap(), "salted");
        assert!(hasher.verify(Secret::new("correct horse"), Some(hash.clone())).await.unwrap());
        assert!(!hasher.verify(Secret::new("correct hors"), Some(hash.clone())).await.unwrap());
        assert!(!hasher.verify(Secret::new("x".repeat(2000)), Some(hash)).await.unwrap());
        assert!(!hasher.verify(Secret::new("correct horse"), None).await.unwrap());
    }

    #[tokio::test]
    async fn a_check_that_waits_too_long_is_refused_as_busy() {
        let hasher =
            PasswordHasher { running_permits: Arc::new(Semaphore::new(0)), queue_permits: Arc::new(Semaphore::new(1)) };
        let waiting = tokio::spawn({
            let hasher = hasher.clone();
            async move { hasher.verify(Secret::new("a"), None).await }
        });
        while hasher.queue_permits.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        assert!(matches!(hasher.verify(Secret::new("b"), None).await, Err(AccountError::Busy)));
        hasher.running_permits.add_permits(1);
        assert!(!waiting.await.unwrap().unwrap());
    }
}
