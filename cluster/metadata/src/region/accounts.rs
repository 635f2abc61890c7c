//! Decides the mirroring of users and bucket settings between regions (docs/internals/regions.md). Another region may
//! change only the users that came from it, and only after they changed there.
//! Cost: linear in the regions, and in the keys of the user.
//! Invariant: a name or an access key that belongs to somebody else stays as it is.

use onggi_types::format::Level;

use crate::account::{self, AccessKeyRecord, PasswordRecord, SetPassword, UserRecord};
use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket::{Versioning, set_policy};
use crate::command::effects;
use crate::id::{ClusterId, OwnerKey, UserId};
use crate::key::{self, SystemSpace, table};
use crate::lifecycle::{self, SetLifecycle};
use crate::outcome::{Outcome, Refusal};
use crate::region::{
    AccountsRecord, AccountsReport, HomeRevision, MirrorBucket, MirrorUser, MirroredBucketRecord, MirroredSettings,
    MirroredUser, MirroredUserRecord, RegionAccountsRecord, UserHomeRecord, query,
};
use crate::system_change::SystemChange;

/// Raises the revision of the accounts if other regions may need what a command has written. Before format level 4,
/// only commands that are `Announced`, or that call `raise_revision` themselves, raise it.
pub(crate) fn note_change(draft: &mut Draft<'_>, change: &SystemChange) -> Decision<()> {
    let must_announce = match change.effects().regions {
        effects::Regions::Announced => true,
        effects::Regions::Received => false,
        effects::Regions::Sent | effects::Regions::Local => {
            draft.level >= Level(4) && draft.changed_keys().any(concerns_accounts)
        }
    };
    if must_announce { raise_revision(draft) } else { Ok(()) }
}

/// Returns whether other regions get the record under this key with an account, or it decides what they get.
pub(crate) fn concerns_accounts(key: &[u8]) -> bool {
    key::parse(key).is_ok_and(|key| matches!(key.table().regions, table::Regions::Account | table::Regions::Decides))
}

pub(crate) fn raise_revision(draft: &mut Draft<'_>) -> Decision<()> {
    let AccountsRecord { revision } = draft.get(&SystemSpace.accounts())?.unwrap_or_default();
    draft.put(SystemSpace.accounts(), &AccountsRecord { revision: revision + 1 });
    Ok(())
}

/// Sets in which directions users are mirrored with a region. Setting it again starts anew, so that everything is
/// compared.
pub(crate) fn set_agreement(draft: &mut Draft<'_>, region: &str, sends: bool, takes: bool) -> Decision<Outcome> {
    if !draft.exists(&SystemSpace.region(region))? {
        return Err(Refusal::NoSuchRegion.into());
    }
    let key = SystemSpace.region_accounts(region);
    if sends || takes {
        let agreement = draft.next_clock();
        let report = AccountsReport::default();
        draft.put(key, &RegionAccountsRecord { sends, takes, agreement, report, heard: 0 });
    } else {
        draft.delete(key);
    }
    Ok(Outcome::Done)
}

/// Stores a region's progress report. A report about an agreement that was replaced is ignored.
pub(crate) fn report(
    draft: &mut Draft<'_>,
    region: &str,
    agreement: u64,
    report: &AccountsReport,
) -> Decision<Outcome> {
    let key = SystemSpace.region_accounts(region);
    let existing: Option<RegionAccountsRecord> = draft.get(&key)?;
    if let Some(existing) = existing.filter(|existing| existing.agreement == agreement) {
        draft.put(key, &RegionAccountsRecord { report: report.clone(), ..existing });
    }
    Ok(Outcome::Done)
}

/// Returns the name of the region that is this cluster, and the agreement. Refused unless its users are accepted here.
pub(super) fn accepted_region(draft: &Draft<'_>, home: &ClusterId) -> Decision<(String, RegionAccountsRecord)> {
    let regions = query::regions(draft.view())?;
    let known = regions.into_iter().find(|known| known.region.cluster == *home).ok_or(Refusal::AccountsNotTaken)?;
    let accounts: Option<RegionAccountsRecord> = draft.get(&SystemSpace.region_accounts(known.name()))?;
    let accounts = accounts.filter(|accounts| accounts.takes).ok_or(Refusal::AccountsNotTaken)?;
    Ok((known.region.name, accounts))
}

pub(crate) fn accept_revision(draft: &mut Draft<'_>, from: HomeRevision) -> Decision<Outcome> {
    let (region, existing) = accepted_region(draft, &from.home)?;
    let key = SystemSpace.region_accounts(&region);
    if from.revision < existing.heard {
        return Err(Refusal::StaleAccounts.into());
    }
    if from.revision > existing.heard {
        draft.put(key, &RegionAccountsRecord { heard: from.revision, ..existing });
    }
    Ok(Outcome::Done)
}

pub(crate) fn mirror_user(draft: &mut Draft<'_>, change: &MirrorUser) -> Decision<Outcome> {
    let MirrorUser { from, user: remote } = change;
    accept_revision(draft, *from)?;
    let mirror_key = SystemSpace.mirrored_user(&from.home, remote.number);
    let before: Option<MirroredUserRecord> = draft.get(&mirror_key)?;
    let has_changed = before.as_ref().is_none_or(|before| before.digest != remote.digest);
    let existing: Option<UserRecord> = match &before {
        Some(before) => draft.get(&SystemSpace.user(before.user))?,
        None => None,
    };
    let user = match existing {
        // A home region that was restored from a backup gives out user numbers again.
        Some(existing) if existing.name != remote.name || existing.admin => return Err(Refusal::UserExists.into()),
        Some(existing) => existing.id,
        // Deleted here, and not changed at home since.
        None if !has_changed => return Ok(Outcome::UserMirrored { keys_taken: Vec::new() }),
        None => {
            let user = account::apply::add_user(draft, &remote.name, false, remote.quota_bytes)?;
            draft.put(SystemSpace.user_home(user), &UserHomeRecord { cluster: from.home });
            user
        }
    };
    let (keys, keys_taken) = before.map(|before| (before.keys, before.keys_taken)).unwrap_or_default();
    let after = if has_changed {
        let stays_disabled = remote.enabled && account::person::is_disabled_by_provider(draft, user)?;
        account::apply::update_user(
            draft,
            user,
            (!stays_disabled).then_some(remote.enabled),
            Some(remote.quota_bytes),
        )?;
        set_password(draft, user, remote)?;
        let is_gone = |key: &&String| remote.keys.iter().all(|remote| remote.access_key != **key);
        for key in keys.iter().filter(is_gone) {
            remove_key(draft, user, key)?;
        }
        put_keys(draft, user, remote.keys.iter())?
    } else {
        // Nothing changed at home. Only keys that belonged to somebody else before are tried again.
        let missing = remote.keys.iter().filter(|key| keys_taken.contains(&key.access_key));
        let (added, keys_taken) = put_keys(draft, user, missing)?;
        ([keys, added].concat(), keys_taken)
    };
    let (keys, keys_taken) = after;
    draft.put(mirror_key, &MirroredUserRecord { user, digest: remote.digest, keys, keys_taken: keys_taken.clone() });
    Ok(Outcome::UserMirrored { keys_taken })
}

/// Deletes the mirror of a user who was deleted in the home region. A user who owns buckets is disabled instead, still
/// counts as that region's, and is not sent back.
pub(crate) fn forget_user(draft: &mut Draft<'_>, from: HomeRevision, number: UserId) -> Decision<Outcome> {
    accept_revision(draft, from)?;
    let mirror_key = SystemSpace.mirrored_user(&from.home, number);
    let Some(mirrored) = draft.get::<MirroredUserRecord>(&mirror_key)? else {
        return Ok(Outcome::Done);
    };
    let outcome =
        if draft.exists(&SystemSpace.user(mirrored.user))? { retire(draft, &mirrored)? } else { Outcome::Done };
    if outcome != Outcome::Unfinished {
        draft.delete(mirror_key);
    }
    Ok(outcome)
}

pub(super) fn retire(draft: &mut Draft<'_>, mirrored: &MirroredUserRecord) -> Decision<Outcome> {
    for key in &mirrored.keys {
        remove_key(draft, mirrored.user, key)?;
    }
    if account::query::owns_bucket_name(draft.view(), mirrored.user)? {
        account::apply::update_user(draft, mirrored.user, Some(false), None)
    } else {
        account::apply::delete_user(draft, mirrored.user)
    }
}

/// Copies the settings of a bucket in another region, unless their digest is unchanged. `policy_level` is the lowest
/// level that can express the policy, because the policy may be older in its own region than the newest actions.
pub(crate) fn mirror_bucket(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    change: &MirrorBucket,
    policy_level: Level,
) -> Decision<Outcome> {
    let BucketDraft { draft, space, mut record, .. } = BucketDraft::open_objects(draft, owner, change.bucket)?;
    let mirrored: Option<MirroredBucketRecord> = draft.get(&space.mirrored())?;
    if mirrored.is_none_or(|mirrored| mirrored.digest != change.digest) {
        let MirroredSettings { tags, cors, policy, lifecycle } = change.settings.clone();
        record.versioning = Versioning::Enabled;
        (record.tags, record.cors) = (tags, cors);
        draft.put(space.bucket(), &record);
        draft.put(space.mirrored(), &MirroredBucketRecord { digest: change.digest });
        set_policy(BucketDraft::open_objects(draft, owner, change.bucket)?, &policy, policy_level)?;
        lifecycle::apply::set_rules(draft, owner, &SetLifecycle { bucket: change.bucket, lifecycle })?;
    }
    Ok(Outcome::Done)
}

/// Stores the mirrored password. A changed password also revokes the user's app passwords, because the old one may have
/// leaked.
fn set_password(draft: &mut Draft<'_>, user: UserId, remote: &MirroredUser) -> Decision<()> {
    let existing: Option<PasswordRecord> = draft.get(&SystemSpace.password(user))?;
    if let Some(hash) = remote.password.clone().filter(|hash| existing.is_none_or(|existing| existing.hash != *hash)) {
        account::apply::set_password(draft, &SetPassword { user, hash, ends_app_passwords: true, expected: None })?;
    }
    Ok(())
}

/// Returns the keys that were stored, and those that belong to somebody else.
fn put_keys<'k>(
    draft: &mut Draft<'_>,
    user: UserId,
    keys: impl Iterator<Item = &'k AccessKeyRecord>,
) -> Decision<(Vec<String>, Vec<String>)> {
    let mut put = Vec::new();
    let mut taken = Vec::new();
    for key in keys {
        let existing: Option<AccessKeyRecord> = draft.get(&SystemSpace.access_key(&key.access_key))?;
        // Machines that know only level 3 overlook limited keys here, and all replicas must decide alike.
        let is_limited = draft.level >= Level(4) && draft.exists(&SystemSpace.limited_key(&key.access_key))?;
        if is_limited || existing.is_some_and(|existing| existing.user != user) {
            taken.push(key.access_key.clone());
        } else {
            account::apply::put_key(draft, &AccessKeyRecord { user, ..key.clone() });
            put.push(key.access_key.clone());
        }
    }
    Ok((put, taken))
}

fn remove_key(draft: &mut Draft<'_>, user: UserId, access_key: &str) -> Decision<()> {
    let existing: Option<AccessKeyRecord> = draft.get(&SystemSpace.access_key(access_key))?;
    if let Some(existing) = existing.filter(|existing| existing.user == user) {
        account::apply::remove_key(draft, &existing);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::account::iam::{KeyRights, LimitedKeyRecord};
    use crate::region::NewRegion;
    use crate::test_group::TestGroup;
    use crate::testing::{access_key, initialization};

    const ANN: UserId = UserId(2);

    /// Returns whether the accounts revision rises in three cases: an admin creates a key, a secret is replaced, and a
    /// change touches no account.
    fn raised_at(level: Level) -> [bool; 3] {
        let mut group = TestGroup::new();
        group.level = level;
        group.commit_system(initialization());
        group.commit_system(SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None });
        let key = access_key("K", ANN);
        let renewed = AccessKeyRecord { sealed_secret: Bytes::from_static(b"another"), ..key.clone() };
        let changes = [
            SystemChange::CreateKeyAsAdmin { key, rights: None, expires_ms: None, maker: "root".to_owned() },
            SystemChange::ReplaceKey { key: renewed, rights: None, expires_ms: None },
            SystemChange::MarkNotified { user: ANN },
        ];
        changes.map(|change| {
            let before = query::accounts_revision(&group.records).unwrap();
            assert_eq!(group.commit_system(change), Outcome::Done);
            query::accounts_revision(&group.records).unwrap() > before
        })
    }

    #[test]
    fn any_command_that_writes_an_account_makes_the_regions_compare() {
        assert_eq!(raised_at(Level(4)), [true, true, false]);
    }

    #[test]
    fn a_cluster_that_is_being_upgraded_writes_what_its_older_nodes_write() {
        assert_eq!(raised_at(Level(3)), [false; 3]);
    }

    #[test]
    fn a_mirrored_key_does_not_hide_a_local_limited_key() {
        let mut group = TestGroup::new();
        group.level = Level(4);
        group.commit_system(initialization());
        group.commit_system(SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None });
        let rights = KeyRights::Policy("{}".to_owned());
        let key = LimitedKeyRecord { key: access_key("K", ANN), rights, expires_ms: None };
        assert_eq!(group.commit_system(SystemChange::CreateLimitedKey { key }), Outcome::Done);

        let home = [1; 16];
        let region = NewRegion { name: "berlin".to_owned(), cluster: home, urls: Vec::new(), authority: Bytes::new() };
        group.commit_system(SystemChange::AddRegion { region });
        group.commit_system(SystemChange::AgreeAccounts { region: "berlin".to_owned(), sends: false, takes: true });
        let user = MirroredUser {
            number: UserId(7),
            name: "ben".to_owned(),
            enabled: true,
            quota_bytes: None,
            password: None,
            keys: vec![access_key("K", UserId(7))],
            digest: [1; 32],
        };
        let mirror = MirrorUser { from: HomeRevision { home, revision: 1 }, user };
        let outcome = group.commit_system(SystemChange::MirrorUser(mirror));

        assert_eq!(outcome, Outcome::UserMirrored { keys_taken: vec!["K".to_owned()] });
        assert_eq!(account::query::access_key(&group.records, "K").unwrap(), None);
    }
}
