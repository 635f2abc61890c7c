//! Second factors: the sign-in step that follows a correct password, and the rules by which admins require it
//! (docs/internals/second-factor.md). This module decides which proof a user must give. `onggi-factors` implements the
//! protocols, and `apply` ensures that a proof works only once.
//!
//! Invariant: only `apply` accepts a factor, and no node keeps state between two steps.

mod changes;
mod seals;

use std::time::Duration;

use onggi_cluster::clock::FAR_OFF_MS;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::factor::{self, FactorChange, FactorsRecord, StoredPasskey};
use onggi_cluster::metadata::account::{self, TokenHash, UserRecord, person};
use onggi_cluster::metadata::backup;
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_factors::passkey::{Assertion, Passkey, Site};
use onggi_factors::totp;
use onggi_formats::reason::Reason;
use sha2::{Digest, Sha256};

use crate::accounts::grants::require_account_manager;
use crate::accounts::{AccountError, AccountService, Caller, Result};
use crate::{Error, Secret, fresh};

pub use changes::{ChangedFactors, FactorAction, FactorChangeTicket, FactorRequest};
pub(super) use seals::Seals;

/// How far apart the clocks of two machines that serve clients can be.
const CLOCK_SKEW_MAX_MS: u64 = 2 * FAR_OFF_MS;

/// What a client sends beside the password.
#[derive(Clone, Debug, Default)]
pub struct SecondStep {
    /// The origin at which the client reached the server, as `https://host:port`.
    pub origin: String,
    /// A code of the authenticator app, or a recovery code.
    pub otp: Option<Secret>,
    /// The browser's answer to `FactorOffer::passkey_options`, in JSON.
    pub passkey: Option<String>,
}

/// The second factors that a user can present after a correct password, besides a recovery code.
#[derive(Clone, Debug)]
pub struct FactorOffer {
    pub has_authenticator: bool,
    /// The options for `navigator.credentials.get`, in JSON. `None` if the user has no passkey for this origin.
    pub passkey_options: Option<String>,
}

pub struct Factors {
    pub record: FactorsRecord,
    pub is_required_for_all: bool,
}

impl Factors {
    pub fn is_required(&self) -> bool {
        self.record.is_required || self.is_required_for_all
    }
}

/// Who checks the user's first factor.
#[derive(Clone, Copy, Debug)]
pub enum PasswordSource {
    Local,
    Directory,
    /// An identity provider (single sign-on). The user may have a local password as well.
    Provider,
}

/// The purpose for which a user gives a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Access,
    /// Changing the second factors. This is the only purpose that is open to a user who must have a factor and has
    /// none.
    Factors,
}

impl AccountService {
    /// Returns whether the user has a second factor or must have one. If so, the password alone must give no access.
    pub async fn needs_second_factor(&self, user: UserId) -> Result<bool> {
        self.require_accounts_restored().await?;
        Ok(self.metadata.read_system(move |view| factor::needs_second_factor(view, user)).await?)
    }

    pub async fn factors(&self, user: UserId) -> Result<Factors> {
        let factors = self.metadata.read_system(move |view| {
            Ok(Factors { record: factor::factors(view, user)?, is_required_for_all: factor::is_required_of_all(view)? })
        });
        Ok(factors.await?)
    }

    pub async fn own_factors(&self, caller: &Caller) -> Result<Factors> {
        self.factors(require_account_manager(caller)?.principal.user).await
    }

    pub async fn password_source(&self, user: UserId) -> Result<PasswordSource> {
        Ok(match self.metadata.read_system(move |view| person::find_by_user(view, user)).await? {
            Some(record) if record.directory_id().is_none() => PasswordSource::Provider,
            Some(_) if self.ldap.is_some() => PasswordSource::Directory,
            _ => PasswordSource::Local,
        })
    }

    /// Returns whether a factor is demanded of everybody, and the factors of each user.
    pub async fn all_factors(&self) -> Result<(bool, Vec<(UserRecord, FactorsRecord)>)> {
        let all = self.metadata.read_system(|view| {
            let mut users = Vec::new();
            for user in account::space::people(view)? {
                let record = factor::factors(view, user.id)?;
                users.push((user, record));
            }
            Ok((factor::is_required_of_all(view)?, users))
        });
        Ok(all.await?)
    }

    pub async fn require_factor(&self, user: UserId, is_required: bool) -> Result<()> {
        self.commit_factors(FactorChange::Require { user, is_required }).await.map(drop)
    }

    /// Sets whether every user must have a second factor. Repeating an interrupted call completes it.
    pub async fn require_factor_of_all(&self, is_required: bool) -> Result<()> {
        self.commit_factors(FactorChange::RequireOfAll { is_required }).await.map(drop)
    }

    /// Removes the factors of a user who has some, and ends their sign-ins.
    pub async fn reset_factors(&self, user: UserId) -> Result<()> {
        if self.factors(user).await?.record.has_factor() {
            self.commit_factors(FactorChange::Reset { user }).await?;
        }
        Ok(())
    }

    /// Checks the second factor. Call this only after the password was correct. If a factor is added afterwards, the
    /// user's `sign_ins` counter passes the value that was read with the password, which voids the sign-in.
    pub(super) async fn check_second_factor(
        &self,
        user: &UserRecord,
        second_factor: &SecondStep,
        purpose: Purpose,
    ) -> Result<()> {
        self.require_accounts_restored().await?;
        let factors = self.factors(user.id).await?;
        let record = &factors.record;
        if !record.has_factor() {
            let must_enrol = factors.is_required() && purpose == Purpose::Access;
            return if must_enrol { Err(AccountError::EnrolmentNeeded) } else { Ok(()) };
        }
        let used = match (&second_factor.passkey, &second_factor.otp) {
            (Some(assertion_json), _) => self.verify_passkey(user, record, assertion_json),
            (None, Some(otp)) => self.verify_code(user.id, record, otp)?,
            (None, None) => {
                return Err(AccountError::FactorNeeded(self.factor_offer(user.id, record, &second_factor.origin)?));
            }
        };
        let Some(change) = used else {
            return Err(AccountError::WrongFactor(self.factor_offer(user.id, record, &second_factor.origin)?));
        };
        let is_recovery = matches!(change, FactorChange::UseRecoveryCode { .. });
        if self.commit_factors(change).await? != Outcome::Done {
            return Err(AccountError::WrongFactor(self.factor_offer(user.id, record, &second_factor.origin)?));
        }
        if is_recovery {
            tracing::info!(target: "onggi::audit", user = %user.name, action = "use recovery code", "account changed");
        }
        Ok(())
    }

    /// Fails while a restore of accounts is unfinished. A restore writes passwords before factors, and may be
    /// interrupted in between.
    async fn require_accounts_restored(&self) -> Result<()> {
        if self.metadata.read_system(backup::restore).await?.is_some_and(|restore| restore.has_accounts) {
            Err(AccountError::Denied(
                Reason::RestoreInProgress.message("nobody can sign in until the restore of the backup is finished"),
            ))
        } else {
            Ok(())
        }
    }

    fn factor_offer(&self, user: UserId, record: &FactorsRecord, origin: &str) -> Result<FactorOffer> {
        let mut offer = FactorOffer { has_authenticator: record.authenticator.is_some(), passkey_options: None };
        let Some(site) = Site::from_origin(origin) else { return Ok(offer) };
        let passkeys = passkeys_at(record, &site);
        if !passkeys.is_empty() {
            let challenge = self.seals.issue(&challenge_name(user, record), &[])?;
            offer.passkey_options = Some(site.request_options(&challenge, &passkeys).map_err(Error::Secret)?);
        }
        Ok(offer)
    }

    /// Verifies a passkey assertion, and returns the change that records its use. It is verified against the passkey's
    /// stored origin, because whoever relays an assertion can choose the origin of the request.
    fn verify_passkey(&self, user: &UserRecord, record: &FactorsRecord, assertion_json: &str) -> Option<FactorChange> {
        let assertion = Assertion::parse(assertion_json).ok()?;
        self.seals.redeem(&challenge_name(user.id, record), &assertion.challenge)?;
        let stored = record.passkeys.iter().find(|passkey| passkey.id == assertion.id)?;
        let verified = Site::from_origin(&stored.origin)?.verify(&user_handle(user), &passkey(stored), &assertion);
        let counter = verified.inspect_err(|problem| tracing::info!(?problem, "a passkey was refused")).ok()?;
        Some(FactorChange::UsePasskey { user: user.id, assertions: record.assertions, id: assertion.id, counter })
    }

    /// Returns the change that uses an app code or a recovery code, or `None` if the user has no such app or recovery
    /// code. Recovery codes cannot be guessed and are not rate-limited, so that somebody else's wrong codes cannot lock
    /// a user out.
    fn verify_code(&self, user: UserId, record: &FactorsRecord, otp: &Secret) -> Result<Option<FactorChange>> {
        let code = normalize_code(otp.expose());
        if code.len() != totp::DIGITS {
            let hash = recovery_hash(user, &code);
            return Ok(record.recovery_codes.contains(&hash).then_some(FactorChange::UseRecoveryCode { user, hash }));
        }
        let Some(app) = &record.authenticator else { return Ok(None) };
        let now_ms = fresh::unix_ms();
        // `apply` enforces the rate limit. Checking it here too keeps a flood of guesses out of the Raft log.
        let retry_after = Duration::from_millis(app.wait_ms(self.metadata.earliest_ms()));
        if !retry_after.is_zero() {
            return Err(AccountError::TooManyAttempts { retry_after });
        }
        let secret = self.seals.open_secret(&secret_name(user), &app.sealed_secret).map_err(|_| {
            AccountError::Denied(
                Reason::AuthenticatorSecretLost
                    .message("the secret of your app was lost with the master key: use a recovery code or a passkey"),
            )
        })?;
        let step = totp::matching_step(&secret, &code, now_ms);
        // The latest time does not follow a clock that jumps back, so such a jump cannot make a code work twice.
        let step_max = (self.latest_time().unix_ms.max(now_ms) + CLOCK_SKEW_MAX_MS) / totp::STEP_MS;
        Ok(Some(FactorChange::UseCode { user, revision: record.revision, step, step_max }))
    }

    async fn commit_factors(&self, change: FactorChange) -> Result<Outcome> {
        self.commit_system(SystemChange::ChangeFactors(change)).await
    }
}

/// Converts a code to lower case, and removes the spaces and dashes with which codes are shown.
fn normalize_code(code: &str) -> String {
    code.chars().filter(|c| !c.is_whitespace() && *c != '-').map(|c| c.to_ascii_lowercase()).collect()
}

/// Hashes a recovery code. A code has 80 random bits, so it needs no slow hash.
fn recovery_hash(user: UserId, code: &str) -> TokenHash {
    Sha256::digest(format!("onggi recovery code {} {}", user.0, normalize_code(code))).into()
}

/// Returns the name under which the secret of a user's authenticator app is sealed. The name contains a space, so it
/// cannot collide with an access key.
fn secret_name(user: UserId) -> String {
    format!("authenticator {}", user.0)
}

fn challenge_name(user: UserId, record: &FactorsRecord) -> String {
    format!("challenge {} {}", user.0, record.assertions)
}

/// Returns the WebAuthn user handle. An authenticator keeps one passkey per handle, so two clusters under the same host
/// name must not share a handle.
fn user_handle(user: &UserRecord) -> Vec<u8> {
    Sha256::digest(format!("onggi user {} {}", user.id.0, user.created_ms)).to_vec()
}

fn passkeys_at(record: &FactorsRecord, site: &Site) -> Vec<Passkey> {
    record.passkeys.iter().filter(|stored| stored.origin == site.origin()).map(passkey).collect()
}

fn passkey(stored: &StoredPasskey) -> Passkey {
    let StoredPasskey { id, public_key, algorithm, counter, is_backup_eligible, .. } = stored.clone();
    Passkey { id, public_key, algorithm, counter, is_backup_eligible }
}
