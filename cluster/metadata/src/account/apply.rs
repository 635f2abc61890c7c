//! Decides changes of users, access keys, passwords and grants.
//! Cost: DeleteUser is linear in the user's keys and IAM identities, up to a step of each (`Draft::batch_size`). CreateGrant
//! reads the owner's grants, 1,320 at most.

use crate::account::iam::{KeyRights, LimitedKeyRecord};
use crate::account::{
    AccessKeyRecord, ClusterRecord, GrantKind, GrantRecord, KeyMakerRecord, PasswordRecord, RenewGrant, ReplacedToken,
    SetPassword, TouchGrant, UserRecord, iam, person, query, space, team,
};
use crate::apply::{Decision, Draft};
use crate::backup;
use crate::id::{GrantId, OwnerKey, UserId};
use crate::key::{OwnerSpace, SystemSpace};
use crate::outcome::{Outcome, Refusal};

// The cluster's first entry, users and access keys: decided by the system group.

const ROOT_NAME: &str = "root";

pub(crate) fn initialize_cluster(draft: &mut Draft<'_>, name: &str, root_key: &AccessKeyRecord) -> Decision<Outcome> {
    if draft.exists(&SystemSpace.cluster())? {
        return Err(Refusal::AlreadyInitialized.into());
    }
    let cluster = ClusterRecord { name: name.to_owned(), created_ms: draft.time_ms, last_user: UserId::ROOT.0 };
    draft.put(SystemSpace.cluster(), &cluster);
    put_new_user(draft, UserId::ROOT, ROOT_NAME, true, None);
    put_key(draft, &AccessKeyRecord { user: UserId::ROOT, ..root_key.clone() });
    Ok(Outcome::UserCreated { user: UserId::ROOT })
}

pub(crate) fn create_user(
    draft: &mut Draft<'_>,
    name: &str,
    admin: bool,
    quota_bytes: Option<u64>,
) -> Decision<Outcome> {
    add_user(draft, name, admin, quota_bytes).map(|user| Outcome::UserCreated { user })
}

pub(crate) fn add_user(draft: &mut Draft<'_>, name: &str, admin: bool, quota_bytes: Option<u64>) -> Decision<UserId> {
    backup::check_not_restoring(draft)?;
    if draft.exists(&SystemSpace.user_name(name))? {
        return Err(Refusal::UserExists.into());
    }
    // Before InitializeCluster there is no root user who could ask for another.
    let mut cluster: ClusterRecord = draft.get(&SystemSpace.cluster())?.ok_or(Refusal::NoSuchUser)?;
    cluster.last_user += 1;
    let user = UserId(cluster.last_user);
    draft.put(SystemSpace.cluster(), &cluster);
    put_new_user(draft, user, name, admin, quota_bytes);
    Ok(user)
}

pub(crate) fn update_user(
    draft: &mut Draft<'_>,
    user: UserId,
    enabled: Option<bool>,
    quota_bytes: Option<Option<u64>>,
) -> Decision<Outcome> {
    let mut record: UserRecord = draft.get(&SystemSpace.user(user))?.ok_or(Refusal::NoSuchUser)?;
    if user == UserId::ROOT && enabled == Some(false) {
        return Err(Refusal::RootUser.into());
    }
    if enabled.is_some() {
        person::record_operator_override(draft, user)?;
    }
    // Revoke mailed links, so that they do not work again when the user is enabled.
    if enabled == Some(false) {
        crate::mail::apply::revoke_links(draft, user)?;
    }
    record.enabled = enabled.unwrap_or(record.enabled);
    record.quota_bytes = quota_bytes.unwrap_or(record.quota_bytes);
    draft.put(SystemSpace.user(user), &record);
    Ok(Outcome::Done)
}

/// Deletes a user. If that takes several commands, the user is disabled until the last of them.
pub(crate) fn delete_user(draft: &mut Draft<'_>, user: UserId) -> Decision<Outcome> {
    let record: UserRecord = draft.get(&SystemSpace.user(user))?.ok_or(Refusal::NoSuchUser)?;
    if user == UserId::ROOT {
        return Err(Refusal::RootUser.into());
    }
    if query::owns_bucket_name(draft.view(), user)? {
        return Err(Refusal::UserOwnsBuckets.into());
    }
    if !delete_keys(draft, user)? || !iam::delete_account(draft, user)? {
        update_user(draft, user, Some(false), None)?;
        return Ok(Outcome::Unfinished);
    }
    person::delete(draft, user)?;
    team::leave_all(draft, user)?;
    draft.delete(SystemSpace.password(user));
    draft.delete_if_present(SystemSpace.factors(user))?;
    draft.delete(SystemSpace.user_home(user));
    draft.delete(SystemSpace.user_rate(user));
    crate::mail::apply::delete_user(draft, user)?;
    // Pending event notifications, and the messages of key ranges, are found through the user's spread keys.
    if !draft.exists(&SystemSpace.notified_user(user))? && !draft.exists(&SystemSpace.ranged_user(user))? {
        draft.delete_if_present(SystemSpace.spread_keys(user))?;
    }
    draft.delete_if_present(SystemSpace.team_space(user))?;
    draft.delete_if_present(SystemSpace.space_title(user))?;
    draft.delete(SystemSpace.user(user));
    draft.delete(SystemSpace.user_name(&record.name));
    Ok(Outcome::Done)
}

/// Deletes one batch (`Draft::batch_size`) of the user's unrestricted access keys. Returns true if none is left.
fn delete_keys(draft: &mut Draft<'_>, user: UserId) -> Decision<bool> {
    let keys = query::first_access_keys(draft.view(), user, draft.batch_size())?;
    keys.iter().for_each(|key| remove_key(draft, key));
    Ok(keys.len() < draft.batch_size())
}

pub(crate) fn create_access_key(draft: &mut Draft<'_>, key: &AccessKeyRecord) -> Decision<Outcome> {
    if !space::is_person(draft.view(), key.user)? {
        return Err(Refusal::NoSuchUser.into());
    }
    if query::is_key_taken(draft.view(), &key.access_key)? {
        return Err(Refusal::AccessKeyExists.into());
    }
    put_key(draft, key);
    Ok(Outcome::Done)
}

pub(crate) fn create_key_as_admin(
    draft: &mut Draft<'_>,
    key: &AccessKeyRecord,
    rights: Option<KeyRights>,
    expires_ms: Option<u64>,
    maker: &str,
) -> Decision<Outcome> {
    let outcome = match rights {
        Some(rights) => iam::create_limited_key(draft, &LimitedKeyRecord { key: key.clone(), rights, expires_ms })?,
        None => create_access_key(draft, key)?,
    };
    if outcome == Outcome::Done {
        draft.put(SystemSpace.key_maker(&key.access_key), &KeyMakerRecord { admin: maker.to_owned() });
    }
    Ok(outcome)
}

pub(crate) fn update_access_key(draft: &mut Draft<'_>, access_key: &str, enabled: bool) -> Decision<Outcome> {
    if iam::enable_limited_key(draft, access_key, enabled)? {
        return Ok(Outcome::Done);
    }
    let key = draft.get::<AccessKeyRecord>(&SystemSpace.access_key(access_key))?.ok_or(Refusal::NoSuchAccessKey)?;
    draft.put(SystemSpace.access_key(access_key), &AccessKeyRecord { enabled, ..key });
    Ok(Outcome::Done)
}

pub(crate) fn delete_access_key(draft: &mut Draft<'_>, access_key: &str) -> Decision<Outcome> {
    if iam::delete_limited_key(draft, access_key)? {
        return Ok(Outcome::Done);
    }
    let key = draft.get::<AccessKeyRecord>(&SystemSpace.access_key(access_key))?.ok_or(Refusal::NoSuchAccessKey)?;
    remove_key(draft, &key);
    Ok(Outcome::Done)
}

fn put_new_user(draft: &mut Draft<'_>, id: UserId, name: &str, admin: bool, quota_bytes: Option<u64>) {
    let record = UserRecord { id, name: name.to_owned(), created_ms: draft.time_ms, enabled: true, admin, quota_bytes };
    draft.put(SystemSpace.user(id), &record);
    draft.put(SystemSpace.user_name(name), &id);
}

pub(crate) fn put_key(draft: &mut Draft<'_>, key: &AccessKeyRecord) {
    draft.put(SystemSpace.access_key(&key.access_key), key);
    draft.put_mark(SystemSpace.user_key(key.user, &key.access_key));
}

pub(crate) fn remove_key(draft: &mut Draft<'_>, key: &AccessKeyRecord) {
    draft.delete(SystemSpace.access_key(&key.access_key));
    draft.delete(SystemSpace.user_key(key.user, &key.access_key));
    draft.delete(SystemSpace.key_maker(&key.access_key));
    draft.delete(SystemSpace.key_rate(&key.access_key));
}

pub(crate) fn set_password(draft: &mut Draft<'_>, change: &SetPassword) -> Decision<Outcome> {
    let key = SystemSpace.password(change.user);
    if !space::is_person(draft.view(), change.user)? {
        return Err(Refusal::NoSuchUser.into());
    }
    let current: Option<PasswordRecord> = draft.get(&key)?;
    let (sign_ins, app_passwords) = current.map_or((0, 0), |record| (record.sign_ins, record.app_passwords));
    if change.expected.is_some_and(|expected| expected != sign_ins) {
        return Err(Refusal::PasswordChanged.into());
    }
    let sign_ins = sign_ins + 1;
    let app_passwords = app_passwords + u64::from(change.ends_app_passwords);
    let record = PasswordRecord { hash: change.hash.clone(), changed_ms: draft.time_ms, sign_ins, app_passwords };
    draft.put(key, &record);
    Ok(Outcome::PasswordSet { sign_ins })
}

// Grants are sign-ins, app passwords and codes, which authenticate a user without the password. The user's own group
// decides them. The code below limits their number, detects the reuse of an old token, and accepts a replaced token for
// a short time. The services decide who gets a grant, and the system group knows whether the password has changed
// since.

/// The most sign-ins of one user, which is more devices than anybody has. Beyond it, the least recently used sign-in is
/// deleted.
const SIGN_INS_MAX: usize = 200;

/// The most app passwords of one user. Beyond it, a new one is refused, so that no program in use is cut off.
const APP_PASSWORDS_MAX: usize = 100;

/// The most authorization codes of one user. Codes live for minutes. Beyond the limit, the oldest is deleted.
const CODES_MAX: usize = 20;

/// The most browser sessions of all IAM users of an account. Beyond it, the oldest is deleted.
const KEY_SESSIONS_MAX: usize = 1000;

/// The most browser sessions of one IAM user, so that one user cannot displace the sessions of the others.
const SESSIONS_PER_KEY_MAX: usize = 10;

/// The most access tokens of one grant. Programs that share a refresh token have one each. Beyond the limit, the oldest
/// is deleted.
const ACCESS_TOKENS_MAX: usize = 8;

/// How long a replaced refresh token is still accepted, for a client that did not get the answer.
const REPLACED_TOKEN_GRACE_MS: u64 = 30_000;

pub(crate) fn create_grant(draft: &mut Draft<'_>, owner: OwnerKey, grant: &GrantRecord) -> Decision<Outcome> {
    let key = OwnerSpace(owner).grant(grant.grant);
    if draft.exists(&key)? {
        return Err(Refusal::GrantExists.into());
    }
    evict_grants(draft, owner, grant)?;
    draft.put(key, grant);
    Ok(Outcome::Done)
}

pub(crate) fn renew_grant(draft: &mut Draft<'_>, owner: OwnerKey, change: &RenewGrant) -> Decision<Outcome> {
    let key = OwnerSpace(owner).grant(change.grant);
    let mut grant = unexpired_grant(draft, owner, change.grant)?;
    let rotates = match &grant.kind {
        GrantKind::SignIn { rotates } => *rotates,
        GrantKind::Code(terms) => terms.rotates,
        GrantKind::Console | GrantKind::KeyConsole | GrantKind::AppPassword | GrantKind::SshKey => {
            return Err(Refusal::NoSuchGrant.into());
        }
    };
    if grant.lineage != change.lineage {
        return Err(Refusal::NoSuchGrant.into());
    }
    let was_a_sign_in = matches!(grant.kind, GrantKind::SignIn { .. });
    let time_ms = draft.time_ms;
    let is_current = grant.token == change.presented;
    let is_within_grace = grant
        .replaced
        .as_ref()
        .is_some_and(|replaced| replaced.token == change.presented && time_ms < replaced.until_ms);
    if !is_current && !is_within_grace {
        draft.delete(key);
        return Ok(Outcome::GrantReused);
    }
    if let Some(token) = change.token {
        if is_current && was_a_sign_in {
            let until_ms = time_ms + REPLACED_TOKEN_GRACE_MS;
            grant.replaced = Some(ReplacedToken { token: change.presented, until_ms });
        }
        grant.token = token;
    }
    grant.kind = GrantKind::SignIn { rotates };
    grant.access.retain(|access| access.expires_ms > time_ms);
    grant.access.push(change.access.clone());
    let excess = grant.access.len().saturating_sub(ACCESS_TOKENS_MAX);
    grant.access.drain(..excess);
    grant.used_ms = grant.used_ms.max(time_ms);
    grant.expires_ms = Some(change.expires_ms);
    draft.put(key, &grant);
    Ok(Outcome::Done)
}

pub(crate) fn touch_grant(draft: &mut Draft<'_>, owner: OwnerKey, change: &TouchGrant) -> Decision<Outcome> {
    let mut grant = unexpired_grant(draft, owner, change.grant)?;
    grant.used_ms = grant.used_ms.max(draft.time_ms);
    grant.expires_ms = change.expires_ms.or(grant.expires_ms);
    grant.under = change.under.unwrap_or(grant.under);
    draft.put(OwnerSpace(owner).grant(change.grant), &grant);
    Ok(Outcome::Done)
}

pub(crate) fn revoke_grant(draft: &mut Draft<'_>, owner: OwnerKey, grant: GrantId) -> Decision<Outcome> {
    let key = OwnerSpace(owner).grant(grant);
    if !draft.exists(&key)? {
        return Err(Refusal::NoSuchGrant.into());
    }
    draft.delete(key);
    Ok(Outcome::Done)
}

fn unexpired_grant(draft: &Draft<'_>, owner: OwnerKey, grant: GrantId) -> Decision<GrantRecord> {
    let grant: GrantRecord = draft.get(&OwnerSpace(owner).grant(grant))?.ok_or(Refusal::NoSuchGrant)?;
    if grant.expires_ms.is_some_and(|expires_ms| expires_ms <= draft.time_ms) {
        return Err(Refusal::GrantExpired.into());
    }
    Ok(grant)
}

/// Deletes expired grants and, if the limit of its class is reached, the least recently used ones to make room for a
/// new one.
fn evict_grants(draft: &mut Draft<'_>, owner: OwnerKey, new: &GrantRecord) -> Decision<()> {
    let class = GrantClass::from_kind(&new.kind);
    let (expired, unexpired): (Vec<_>, Vec<_>) = query::grants(draft.view(), owner)?
        .into_iter()
        .partition(|grant| grant.expires_ms.is_some_and(|expires_ms| expires_ms <= draft.earliest_ms));
    let mut same_class: Vec<_> =
        unexpired.into_iter().filter(|grant| GrantClass::from_kind(&grant.kind) == class).collect();
    let mut max = class.max();
    let has_same_key = |grant: &GrantRecord| grant.client == new.client;
    if class == GrantClass::KeySessions
        && same_class.iter().filter(|grant| has_same_key(grant)).count() >= SESSIONS_PER_KEY_MAX
    {
        same_class.retain(has_same_key);
        max = SESSIONS_PER_KEY_MAX;
    }
    let excess = (same_class.len() + 1).saturating_sub(max);
    if excess > 0 && class == GrantClass::AppPasswords {
        return Err(Refusal::TooManyGrants { max: class.max() as u64 }.into());
    }
    same_class.sort_by_key(|grant| (grant.used_ms, grant.grant));
    for evicted in expired.iter().chain(same_class.iter().take(excess)) {
        draft.delete(OwnerSpace(owner).grant(evicted.grant));
    }
    Ok(())
}

/// Grants that share a limit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GrantClass {
    SignIns,
    AppPasswords,
    Codes,
    KeySessions,
}

impl GrantClass {
    fn from_kind(kind: &GrantKind) -> Self {
        match kind {
            GrantKind::SignIn { .. } | GrantKind::Console => Self::SignIns,
            GrantKind::AppPassword | GrantKind::SshKey => Self::AppPasswords,
            GrantKind::Code(_) => Self::Codes,
            GrantKind::KeyConsole => Self::KeySessions,
        }
    }

    fn max(self) -> usize {
        match self {
            Self::SignIns => SIGN_INS_MAX,
            Self::AppPasswords => APP_PASSWORDS_MAX,
            Self::Codes => CODES_MAX,
            Self::KeySessions => KEY_SESSIONS_MAX,
        }
    }
}
