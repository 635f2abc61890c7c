//! Second factors of users, and the requirement to have one (docs/internals/second-factor.md). This module ensures that
//! a code or a challenge works once, limits wrong codes, and decides which changes revoke sign-ins. The services
//! compute codes and verify signatures.
//! Cost: `RequireOfAll` is linear in the users, up to a step (`Draft::batch_size`).
//! Invariant: no password-only sign-in outlasts the command after which its user has or must have a factor.

use bytes::Bytes;

use super::person::end_sign_ins;
use super::{ClusterRecord, PasswordRecord, TokenHash};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::region::accounts::raise_revision;
use crate::view::{MetadataView, record};

const PASSKEYS_MAX: usize = 20;
/// The budget of wrong authenticator codes: a burst of ten, then one an hour. Three codes in a million are right at any
/// time.
const WRONG_CODES_BURST: u64 = 10;
const WRONG_CODE_REFILL_MS: u64 = 60 * 60 * 1000;
/// The longest plausible time until the budget is full. A longer time was written with a wrong clock. One extra refill
/// allows for clock skew.
const DEBT_MAX_MS: u64 = (WRONG_CODES_BURST + 1) * WRONG_CODE_REFILL_MS;

#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("factors record")]
pub struct FactorsRecord {
    /// Whether an admin requires this user to have a second factor.
    pub is_required: bool,
    pub authenticator: Option<AuthenticatorApp>,
    pub passkeys: Vec<StoredPasskey>,
    /// Hashes of the unused recovery codes.
    pub recovery_codes: Vec<TokenHash>,
    /// Rises with each change of the factors.
    pub revision: u64,
    /// Counts the uses of passkeys. Each use invalidates all challenges that were issued before it.
    pub assertions: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct AuthenticatorApp {
    pub sealed_secret: Bytes,
    /// The time step of the last code that was accepted.
    pub used_step: u64,
    /// When the budget of wrong codes is full again.
    pub forgiven_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct StoredPasskey {
    pub id: Vec<u8>,
    pub name: String,
    /// The only origin at which the passkey works, because other ports of the host serve pages that users have stored.
    pub origin: String,
    /// A COSE key.
    pub public_key: Vec<u8>,
    /// The COSE algorithm number without its minus sign.
    pub algorithm: u16,
    pub counter: u32,
    pub is_backup_eligible: bool,
    pub created_ms: u64,
}

/// Exists while all users are required to have a second factor.
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("factor demand record")]
pub struct FactorDemandRecord {
    /// The highest user number whose password-only sign-ins have been revoked so far.
    pub ended_through: u64,
}

/// A change or a use of second factors. The outcome of a use is `Done` or `WrongFactor`.
#[derive(Clone, Debug, PartialEq, Field)]
pub enum FactorChange {
    /// Edits the user's factors. Refused unless `sign_ins` and `revision` are still those with which the user
    /// authenticated. Adding the first factor increments `sign_ins`. `recovery_codes` replaces the old codes, unless it
    /// is empty.
    #[tag(0)]
    EditFactors { user: UserId, sign_ins: u64, revision: u64, edit: FactorEdit, recovery_codes: Vec<TokenHash> },
    /// Uses an authenticator code. `step` is its time step, or `None` for a wrong code. While the budget of wrong codes
    /// is used up, right and wrong codes are refused alike. No plausible clock has passed `step_max`, so a recorded
    /// step beyond it blocks no code.
    #[tag(1)]
    UseCode { user: UserId, revision: u64, step: Option<u64>, step_max: u64 },
    #[tag(2)]
    UseRecoveryCode { user: UserId, hash: TokenHash },
    #[tag(3)]
    UsePasskey { user: UserId, assertions: u64, id: Vec<u8>, counter: u32 },
    #[tag(4)]
    Require { user: UserId, is_required: bool },
    /// Sets whether all users need a factor. The requirement holds from the first command on, and sign-ins are revoked
    /// in batches.
    #[tag(5)]
    RequireOfAll { is_required: bool },
    /// Removes the user's factors and revokes their sign-ins. A requirement to have a factor stays.
    #[tag(6)]
    Reset { user: UserId },
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum FactorEdit {
    /// Leaves the factors unchanged, for when only the recovery codes are replaced.
    #[tag(0)]
    Keep,
    #[tag(1)]
    SetAuthenticator(Option<AuthenticatorApp>),
    #[tag(2)]
    AddPasskey(StoredPasskey),
    #[tag(3)]
    RemovePasskey { id: Vec<u8> },
}

impl FactorsRecord {
    /// Returns whether the user has an authenticator app or a passkey. Recovery codes do not count as a factor.
    pub fn has_factor(&self) -> bool {
        self.authenticator.is_some() || !self.passkeys.is_empty()
    }
}

impl AuthenticatorApp {
    /// Returns how long no code is accepted, because too many were wrong.
    pub fn wait_ms(&self, now_ms: u64) -> u64 {
        self.debt_ms(now_ms).saturating_sub((WRONG_CODES_BURST - 1) * WRONG_CODE_REFILL_MS)
    }

    /// Returns how long it takes until the budget is full again.
    fn debt_ms(&self, now_ms: u64) -> u64 {
        let debt_ms = self.forgiven_ms.saturating_sub(now_ms);
        if debt_ms > DEBT_MAX_MS { 0 } else { debt_ms }
    }
}

pub fn factors(view: &dyn MetadataView, user: UserId) -> Result<FactorsRecord> {
    Ok(record::<FactorsRecord>(view, &SystemSpace.factors(user))?.unwrap_or_default())
}

pub fn is_required_of_all(view: &dyn MetadataView) -> Result<bool> {
    Ok(record::<FactorDemandRecord>(view, &SystemSpace.factor_demand())?.is_some())
}

/// Returns whether the user has a factor or must have one.
pub fn needs_second_factor(view: &dyn MetadataView, user: UserId) -> Result<bool> {
    let user_factors = factors(view, user)?;
    Ok(user_factors.has_factor() || user_factors.is_required || is_required_of_all(view)?)
}

pub(crate) fn change(draft: &mut Draft<'_>, change: &FactorChange) -> Decision<Outcome> {
    match change {
        FactorChange::EditFactors { user, sign_ins, revision, edit, recovery_codes } => {
            let password = draft.get::<PasswordRecord>(&SystemSpace.password(*user))?;
            let before = factors(draft.view(), *user)?;
            if password.is_none_or(|password| password.sign_ins != *sign_ins) || before.revision != *revision {
                return Err(Refusal::StaleFactors.into());
            }
            let after = edited(&before, edit, recovery_codes)?;
            if !after.has_factor() && (after.is_required || is_required_of_all(draft.view())?) {
                return Err(Refusal::LastFactor.into());
            }
            store(draft, *user, &after, !before.has_factor() && after.has_factor())
        }
        FactorChange::UseCode { user, revision, step, step_max } => use_code(draft, *user, *revision, *step, *step_max),
        FactorChange::UseRecoveryCode { user, hash } => {
            let mut user_factors = factors(draft.view(), *user)?;
            let Some(at) = user_factors.recovery_codes.iter().position(|known| known == hash) else {
                return Ok(Outcome::WrongFactor);
            };
            user_factors.recovery_codes.remove(at);
            draft.put(SystemSpace.factors(*user), &user_factors);
            Ok(Outcome::Done)
        }
        FactorChange::UsePasskey { user, assertions, id, counter } => {
            let mut user_factors = factors(draft.view(), *user)?;
            let is_unused = user_factors.assertions == *assertions;
            let Some(passkey) = user_factors.passkeys.iter_mut().find(|passkey| is_unused && passkey.id == *id) else {
                return Ok(Outcome::WrongFactor);
            };
            passkey.counter = *counter;
            user_factors.assertions += 1;
            draft.put(SystemSpace.factors(*user), &user_factors);
            Ok(Outcome::Done)
        }
        FactorChange::Require { user, is_required } => {
            let user_factors = factors(draft.view(), *user)?;
            let ends_sign_ins = *is_required && !user_factors.is_required && !user_factors.has_factor();
            store(draft, *user, &FactorsRecord { is_required: *is_required, ..user_factors }, ends_sign_ins)
        }
        FactorChange::RequireOfAll { is_required } => require_of_all(draft, *is_required),
        FactorChange::Reset { user } => {
            let FactorsRecord { is_required, revision, assertions, .. } = factors(draft.view(), *user)?;
            let cleared = FactorsRecord { is_required, revision: revision + 1, assertions, ..FactorsRecord::default() };
            store(draft, *user, &cleared, true)
        }
    }
}

fn edited(before: &FactorsRecord, edit: &FactorEdit, recovery_codes: &[TokenHash]) -> Decision<FactorsRecord> {
    let mut after = FactorsRecord { revision: before.revision + 1, ..before.clone() };
    match edit {
        FactorEdit::Keep => {}
        FactorEdit::SetAuthenticator(app) => after.authenticator.clone_from(app),
        FactorEdit::AddPasskey(passkey) => after.passkeys.push(passkey.clone()),
        FactorEdit::RemovePasskey { id } => after.passkeys.retain(|passkey| passkey.id != *id),
    }
    if after.passkeys.len() > PASSKEYS_MAX {
        return Err(Refusal::TooManyPasskeys { max: PASSKEYS_MAX as u64 }.into());
    }
    if !after.has_factor() {
        after.recovery_codes.clear();
    } else if !recovery_codes.is_empty() {
        after.recovery_codes = recovery_codes.to_vec();
    }
    Ok(after)
}

/// Stores the user's factors. It raises the revision that other regions watch, because they get a user's password only
/// if the user needs no factor.
fn store(draft: &mut Draft<'_>, user: UserId, user_factors: &FactorsRecord, ends_sign_ins: bool) -> Decision<Outcome> {
    if !super::space::is_person(draft.view(), user)? {
        return Err(Refusal::NoSuchUser.into());
    }
    if ends_sign_ins {
        end_sign_ins(draft, user)?;
    }
    draft.put(SystemSpace.factors(user), user_factors);
    raise_revision(draft)?;
    Ok(Outcome::Done)
}

/// Records the use of an authenticator code. A right code does not refill the budget, or each sign-in of the user would
/// give an attacker more guesses.
fn use_code(draft: &mut Draft<'_>, user: UserId, revision: u64, step: Option<u64>, step_max: u64) -> Decision<Outcome> {
    let mut user_factors = factors(draft.view(), user)?;
    if user_factors.revision != revision {
        return Err(Refusal::StaleFactors.into());
    }
    let app = user_factors.authenticator.as_mut().ok_or(Refusal::StaleFactors)?;
    let wait_ms = app.wait_ms(draft.time_ms);
    if wait_ms > 0 {
        return Err(Refusal::TooManyCodes { wait_ms }.into());
    }
    let outcome = match step {
        Some(step) if step > app.used_step || app.used_step > step_max => {
            app.used_step = step;
            Outcome::Done
        }
        _ => {
            app.forgiven_ms = draft.time_ms + app.debt_ms(draft.time_ms) + WRONG_CODE_REFILL_MS;
            Outcome::WrongFactor
        }
    };
    draft.put(SystemSpace.factors(user), &user_factors);
    Ok(outcome)
}

fn require_of_all(draft: &mut Draft<'_>, is_required: bool) -> Decision<Outcome> {
    raise_revision(draft)?;
    if !is_required {
        draft.delete_if_present(SystemSpace.factor_demand())?;
        return Ok(Outcome::Done);
    }
    let cluster: ClusterRecord = draft.get(&SystemSpace.cluster())?.ok_or(Refusal::NoSuchUser)?;
    let before = draft.get::<FactorDemandRecord>(&SystemSpace.factor_demand())?.unwrap_or_default().ended_through;
    let ended_through = cluster.last_user.min(before.saturating_add(draft.batch_size() as u64));
    for user in (before + 1..=ended_through).map(UserId) {
        if !factors(draft.view(), user)?.has_factor() {
            end_sign_ins(draft, user)?;
        }
    }
    draft.put(SystemSpace.factor_demand(), &FactorDemandRecord { ended_through });
    Ok(if ended_through < cluster.last_user { Outcome::Unfinished } else { Outcome::Done })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::{PasswordHash, SetPassword, query};
    use crate::field::Sample as _;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::initialization;

    const ANN: UserId = UserId(2);

    fn commit(group: &mut TestGroup, change: FactorChange) -> Outcome {
        group.commit_system(SystemChange::ChangeFactors(change))
    }

    fn edit(group: &mut TestGroup, sign_ins: u64, revision: u64, edit: FactorEdit) -> Outcome {
        commit(group, FactorChange::EditFactors { user: ANN, sign_ins, revision, edit, recovery_codes: Vec::new() })
    }

    /// Returns a group in which Ann has an authenticator app, at `sign_ins` 2 and revision 1. Root has only a password.
    fn group() -> TestGroup {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        group.commit_system(SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None });
        for user in [UserId::ROOT, ANN] {
            let hash = PasswordHash { phc: String::new() };
            let password = SetPassword { user, hash, ends_app_passwords: false, expected: None };
            group.commit_system(SystemChange::SetPassword(password));
        }
        let app = AuthenticatorApp { sealed_secret: Bytes::new(), used_step: 5, forgiven_ms: 0 };
        assert_eq!(edit(&mut group, 1, 0, FactorEdit::SetAuthenticator(Some(app))), Outcome::Done);
        group
    }

    fn code(group: &mut TestGroup, step: Option<u64>) -> Outcome {
        commit(group, FactorChange::UseCode { user: ANN, revision: 1, step, step_max: 100 })
    }

    #[test]
    fn a_clock_that_was_ahead_locks_nobody_out() {
        let mut group = group();
        let ahead_ms = 1000 * WRONG_CODE_REFILL_MS;
        group.time_ms += 2 * ahead_ms;
        assert_eq!(code(&mut group, Some(101)), Outcome::Done);
        assert_eq!(code(&mut group, None), Outcome::WrongFactor);
        group.time_ms -= ahead_ms;
        assert_eq!(code(&mut group, Some(7)), Outcome::Done);
        for _ in 0..WRONG_CODES_BURST {
            assert_eq!(code(&mut group, Some(7)), Outcome::WrongFactor);
        }
        group.time_ms -= WRONG_CODE_REFILL_MS / 4;
        assert!(matches!(code(&mut group, Some(8)), Outcome::Refused(Refusal::TooManyCodes { .. })));
    }

    #[test]
    fn a_code_works_once_and_failed_attempts_expire_only_with_time() {
        let mut group = group();
        assert_eq!(code(&mut group, Some(7)), Outcome::Done);
        for step in [Some(7), Some(6), None, None, None, None, None, None, None] {
            assert_eq!(code(&mut group, step), Outcome::WrongFactor);
        }
        assert_eq!(code(&mut group, Some(8)), Outcome::Done);
        assert_eq!(code(&mut group, None), Outcome::WrongFactor);
        assert!(matches!(code(&mut group, Some(9)), Outcome::Refused(Refusal::TooManyCodes { .. })));
        group.time_ms += WRONG_CODE_REFILL_MS;
        assert_eq!(code(&mut group, None), Outcome::WrongFactor);
        assert!(matches!(code(&mut group, Some(9)), Outcome::Refused(Refusal::TooManyCodes { .. })));
    }

    #[test]
    fn a_proof_and_a_challenge_work_once() {
        let mut group = group();
        let stale = Outcome::Refused(Refusal::StaleFactors);
        let passkey = StoredPasskey::samples().remove(0);
        let add = || FactorEdit::AddPasskey(passkey.clone());
        assert_eq!(edit(&mut group, 1, 1, add()), stale, "proven by the password alone");
        assert_eq!(edit(&mut group, 2, 1, add()), Outcome::Done);
        assert_eq!(edit(&mut group, 2, 1, add()), stale);
        let used = || FactorChange::UsePasskey { user: ANN, assertions: 0, id: passkey.id.clone(), counter: 0 };
        assert_eq!(commit(&mut group, used()), Outcome::Done);
        assert_eq!(commit(&mut group, used()), Outcome::WrongFactor);
    }

    #[test]
    fn requiring_a_second_factor_ends_only_password_sign_ins_and_protects_the_last_factor() {
        let mut group = group();
        for _ in 0..2 {
            assert_eq!(commit(&mut group, FactorChange::RequireOfAll { is_required: true }), Outcome::Done);
        }
        let sign_ins = |user| query::password(&group.records, user).unwrap().unwrap().sign_ins;
        assert_eq!([UserId::ROOT, ANN].map(sign_ins), [2, 2]);
        assert_eq!(edit(&mut group, 2, 1, FactorEdit::SetAuthenticator(None)), Outcome::Refused(Refusal::LastFactor));
        group.commit_system(SystemChange::DeleteUser { user: ANN });
        assert_eq!(factors(&group.records, ANN).unwrap(), FactorsRecord::default());
    }
}
