//! Changes a user's own factors in two steps: fresh credentials are exchanged for a ticket, and the ticket allows one
//! change.
//!
//! Invariant: a sign-in is neither needed nor sufficient. So a user who may not sign in yet can enrol, and a stolen
//! session cannot.

use std::net::IpAddr;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::factor::{
    AuthenticatorApp, FactorChange, FactorEdit, FactorsRecord, StoredPasskey,
};
use onggi_cluster::metadata::account::{self, SetPassword, UserRecord, iam};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_factors::passkey::{Passkey, Site};
use onggi_factors::totp;
use onggi_formats::reason::Reason;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use super::{normalize_code, passkeys_at, recovery_hash, secret_name, user_handle};
use crate::accounts::sign_in::sanitize_name;
use crate::accounts::{AccountError, AccountService, ConsoleSession, Result, SignIn, check_password};
use crate::{Error, Secret, fresh};

const TICKET: &str = "ticket";
const RECOVERY_CODES: usize = 10;

#[derive(Serialize, Deserialize)]
struct Ticket {
    user: u64,
    sign_ins: u64,
    revision: u64,
    origin: String,
    secret: [u8; totp::SECRET_BYTES],
    challenge: [u8; 32],
    needs_new_password: bool,
}

/// A ticket, with all that a client needs to add either kind of factor.
pub struct FactorChangeTicket {
    pub ticket: String,
    /// The secret for a new authenticator app, in Base32.
    pub secret: Secret,
    pub uri: Secret,
    /// The options for `navigator.credentials.create`, in JSON. `None` if the origin has no host name.
    pub passkey_options: Option<String>,
    /// Whether the user must choose a new password, because the current one is also the secret of an access key, and
    /// keys need no second factor. Root's first password is such a secret.
    pub needs_new_password: bool,
}

pub enum FactorAction {
    /// Replaces the app that the user had.
    AddAuthenticator {
        otp: Secret,
    },
    RemoveAuthenticator,
    AddPasskey {
        name: String,
        credential_json: String,
    },
    RemovePasskey {
        id: Vec<u8>,
    },
    NewRecoveryCodes,
}

pub struct FactorRequest {
    pub ticket: String,
    pub action: FactorAction,
    /// Used only if the ticket requires a new password.
    pub new_password: Option<Secret>,
    /// Name of the browser in the user's list of sign-ins. `None`: the client is no browser, and gets no session.
    pub browser: Option<String>,
    pub address: IpAddr,
}

pub struct ChangedFactors {
    /// The new recovery codes, which cannot be shown again. Empty if the old codes stay valid.
    pub recovery_codes: Vec<String>,
    /// A new session for the browser. Adding the first factor ends all sign-ins, and this session replaces them.
    pub session: Option<ConsoleSession>,
}

impl AccountService {
    pub async fn begin_factor_change(&self, sign_in: SignIn) -> Result<FactorChangeTicket> {
        let (user, sign_ins) = self.authenticate_for_factor_change(&sign_in).await?;
        // Check the level now. Otherwise a change could replace the password and then fail to add the factor.
        self.metadata.require_level(SystemChange::FACTORS_LEVEL).await?;
        let record = self.factors(user.id).await?.record;
        let needs_new_password = !record.has_factor() && self.is_secret_of_key(user.id, &sign_in.password).await?;
        let mut secret = [0; totp::SECRET_BYTES];
        let mut challenge = [0; 32];
        fresh::fill(&mut secret);
        fresh::fill(&mut challenge);
        let origin = sign_in.second_factor.origin;
        let options = Site::from_origin(&origin).map(|site| {
            site.creation_options(&user_handle(&user), &user.name, &challenge, &passkeys_at(&record, &site))
        });
        // The label includes the host name, because some apps replace an entry of the same name.
        let uri = totp::uri(&secret, &format!("{}@{}", user.name, origin.trim_start_matches("https://")));
        let revision = record.revision;
        let ticket = Ticket { user: user.id.0, sign_ins, revision, origin, secret, challenge, needs_new_password };
        let ticket = serde_json::to_vec(&ticket).map_err(|error| Error::Secret(error.into()))?;
        Ok(FactorChangeTicket {
            ticket: self.seals.issue_text(TICKET, &ticket)?,
            secret: Secret::new(totp::base32(&secret)),
            uri: Secret::new(uri),
            passkey_options: options.transpose().map_err(Error::Secret)?,
            needs_new_password,
        })
    }

    pub async fn change_factors(&self, request: FactorRequest) -> Result<ChangedFactors> {
        let FactorRequest { ticket, action, new_password, browser, address } = request;
        let ticket = self.seals.redeem_text(TICKET, &ticket)?;
        let ticket: Ticket = serde_json::from_slice(&ticket).map_err(|_| AccountError::Stale)?;
        let account = self.account(UserId(ticket.user)).await?.filter(|account| account.user.enabled);
        let user = account.ok_or(AccountError::Disabled)?.user;
        let record = self.factors(user.id).await?.record;
        if record.revision != ticket.revision {
            return Err(AccountError::Stale);
        }
        let (edit, audit_action) = self.prepare_edit(action, &ticket, &user, &record)?;
        let is_first = !record.has_factor();
        let mut sign_ins = ticket.sign_ins;
        if ticket.needs_new_password {
            sign_ins = self.replace_key_password(&user, new_password, sign_ins).await?;
        }
        let count = if is_first || edit == FactorEdit::Keep { RECOVERY_CODES } else { 0 };
        let codes: Vec<String> = std::iter::repeat_with(recovery_code).take(count).collect();
        let recovery_codes = codes.iter().map(|code| recovery_hash(user.id, code)).collect();
        let revision = ticket.revision;
        self.commit_factors(FactorChange::EditFactors { user: user.id, sign_ins, revision, edit, recovery_codes })
            .await?;
        tracing::info!(target: "onggi::audit", user = %user.name, %address, action = audit_action, "account changed");
        // If this fails, the user still needs the recovery codes, and can sign in again.
        let session = match browser {
            Some(browser) if is_first => {
                self.open_console_after_enrolment(user.id, sign_ins + 1, browser, address).await.ok()
            }
            _ => None,
        };
        Ok(ChangedFactors { recovery_codes: codes, session })
    }

    /// Turns a requested action into an edit of the record, and verifies a new factor. Also returns the action's name
    /// for the audit log.
    fn prepare_edit(
        &self,
        action: FactorAction,
        ticket: &Ticket,
        user: &UserRecord,
        record: &FactorsRecord,
    ) -> Result<(FactorEdit, &'static str)> {
        match action {
            FactorAction::AddAuthenticator { otp } => {
                let used_step = totp::matching_step(&ticket.secret, &normalize_code(otp.expose()), fresh::unix_ms())
                    .ok_or_else(|| {
                        AccountError::Invalid(
                            Reason::CodeMismatch.message("the code does not match: check the clock of the device"),
                        )
                    })?;
                let sealed_secret = self.seals.seal_secret(&secret_name(user.id), &ticket.secret)?;
                let app = AuthenticatorApp { sealed_secret, used_step, forgiven_ms: 0 };
                Ok((FactorEdit::SetAuthenticator(Some(app)), "add authenticator app"))
            }
            FactorAction::AddPasskey { name, credential_json } => {
                let passkey = new_passkey(ticket, user, &name, &credential_json)?;
                if record.passkeys.iter().any(|known| known.id == passkey.id) {
                    return Err(AccountError::Invalid(Reason::PasskeyExists.message("this passkey was added before")));
                }
                Ok((FactorEdit::AddPasskey(passkey), "add passkey"))
            }
            FactorAction::RemoveAuthenticator if record.authenticator.is_some() => {
                Ok((FactorEdit::SetAuthenticator(None), "remove authenticator app"))
            }
            FactorAction::RemovePasskey { id } if record.passkeys.iter().any(|known| known.id == id) => {
                Ok((FactorEdit::RemovePasskey { id }, "remove passkey"))
            }
            FactorAction::NewRecoveryCodes if record.has_factor() => Ok((FactorEdit::Keep, "new recovery codes")),
            _ => Err(AccountError::Invalid(Reason::NoSuchSecondFactor.message("there is no such second factor"))),
        }
    }

    /// Replaces a password that is also the secret of an access key. Returns the new value of `sign_ins`.
    async fn replace_key_password(&self, user: &UserRecord, new: Option<Secret>, sign_ins: u64) -> Result<u64> {
        self.require_local_password(user.id).await?;
        let refused = || {
            AccountError::PasswordRule(
                Reason::PasswordIsSecretKey.message("the password is the secret of an access key: choose another one"),
            )
        };
        let new = new.ok_or_else(refused)?;
        check_password(&user.name, &new)?;
        if self.is_secret_of_key(user.id, &new).await? {
            return Err(refused());
        }
        let hash = self.hasher.hash(new).await?;
        let change = SetPassword { user: user.id, hash, ends_app_passwords: false, expected: Some(sign_ins) };
        let sign_ins = self.commit_password(change).await?;
        tracing::info!(target: "onggi::audit", user = %user.name, action = "change password", "account changed");
        Ok(sign_ins)
    }

    async fn is_secret_of_key(&self, user: UserId, password: &Secret) -> Result<bool> {
        let keys = self.metadata.read_system(move |view| {
            let mut keys = account::query::access_keys(view, user)?;
            keys.extend(iam::limited_keys(view, user)?.into_iter().map(|limited| limited.key));
            Ok(keys)
        });
        let keys = keys.await?;
        let mut secrets =
            keys.iter().filter_map(|key| self.seals.open_secret(&key.access_key, &key.sealed_secret).ok());
        Ok(secrets.any(|secret| bool::from(secret.as_slice().ct_eq(password.expose().as_bytes()))))
    }
}

fn new_passkey(ticket: &Ticket, user: &UserRecord, name: &str, credential_json: &str) -> Result<StoredPasskey> {
    let name = sanitize_name(name);
    if name.is_empty() {
        return Err(AccountError::Invalid(
            Reason::PasskeyNeedsName.message("a passkey needs a name, by which you can find it to remove it"),
        ));
    }
    let site = Site::from_origin(&ticket.origin).ok_or_else(|| {
        AccountError::Invalid(Reason::PasskeyNeedsHostName.message("passkeys need a host name, not an IP address"))
    })?;
    let registered = site.register(&user_handle(user), &ticket.challenge, credential_json).map_err(|problem| {
        tracing::info!(?problem, "a new passkey was refused");
        AccountError::Invalid(Reason::PasskeyNotVerified.message("the passkey could not be verified"))
    })?;
    let Passkey { id, public_key, algorithm, counter, is_backup_eligible } = registered;
    let origin = site.origin().to_owned();
    let created_ms = fresh::unix_ms();
    Ok(StoredPasskey { id, name, origin, public_key, algorithm, counter, is_backup_eligible, created_ms })
}

/// Generates a recovery code, such as `3f9c-07ab-e214-5d60-c8b1`.
fn recovery_code() -> String {
    let mut bytes = [0; 10];
    fresh::fill(&mut bytes);
    bytes.chunks(2).map(hex::encode).collect::<Vec<_>>().join("-")
}
