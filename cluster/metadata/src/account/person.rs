//! Persons are users whom an identity provider or an LDAP directory authenticates (docs/cookbook/single-sign-on.md,
//! docs/ldap.md). This module maps subjects to users, and disables or enables a user according to the provider's
//! verdict. The services query the provider.
//! Cost: `unchecked` and `list_in_directory` are linear in all persons.
//! Invariant: the provider enables only a user that it has disabled itself, and only by a later verdict.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::{PasswordRecord, UserRecord, apply};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::region::accounts::raise_revision;
use crate::view::{MetadataView, record};

/// The prefix of subjects from the LDAP directory. Subjects from an identity provider begin with its URL.
pub const DIRECTORY: &str = "ldap ";

#[derive(Clone, Debug, PartialEq, Record)]
#[record("person record")]
pub struct PersonRecord {
    pub user: UserId,
    /// The issuer, a space, and its `sub` claim; or `DIRECTORY` and the id of an entry.
    pub subject: String,
    /// The refresh token with which the provider is asked again, sealed. `None`: it gave none.
    pub sealed_token: Option<Bytes>,
    /// The time of the provider's last verdict on the person.
    pub heard_ms: u64,
    /// When a node last began to query the provider.
    pub asked_ms: u64,
    /// The user is disabled because of the provider, not by an operator.
    pub is_out: bool,
    /// Rises with each new token and each check, so that one node at a time uses a token.
    pub step: u64,
    /// Stored names of the IAM groups that temporary credentials may have, if they are issued for the person's
    /// directory password.
    #[since(level = 3)]
    pub iam_groups: Vec<String>,
    /// The groups in which the directory last listed the person. They reveal when the directory later hides a group.
    #[since(level = 4)]
    pub directory_groups: Vec<DirectoryGroup>,
}

impl PersonRecord {
    /// Returns the id of the person's entry, if they are from the directory.
    pub fn directory_id(&self) -> Option<&str> {
        self.subject.strip_prefix(DIRECTORY)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct DirectoryGroup {
    pub dn: String,
    pub names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum PersonChange {
    /// The person has signed in. Creates the user if the subject has none; the outcome is `UserCreated` in any case.
    #[tag(0, level = 2)]
    SignedIn {
        subject: String,
        /// The name to give to a new user.
        name: String,
        quota_bytes: Option<u64>,
        /// Whether an existing user of this name who has no subject yet is linked to the person. Root never is.
        adopts: bool,
        /// `None`: the provider does not decide this.
        admin: Option<bool>,
        /// The new refresh token. `None` keeps the stored token.
        sealed_token: Option<Bytes>,
        /// When the provider issued its assertion.
        issued_ms: u64,
    },
    /// Begins a check with the provider and increments the record's `step`. Refused unless the record has `step`.
    #[tag(1, level = 2)]
    BeginCheck { user: UserId, step: u64 },
    /// Records the result of a check. Refused unless the record has `step`.
    #[tag(2, level = 2)]
    EndCheck { user: UserId, step: u64, sealed_token: Option<Bytes>, verdict: AccessVerdict },
    /// Sets the IAM groups with which temporary credentials are issued.
    #[tag(3, level = 3)]
    SetIamGroups { user: UserId, groups: Vec<String> },
    /// Removes the person from these groups. It names only the groups to leave, so that a slow check cannot undo a
    /// later `SetIamGroups` of other groups.
    #[tag(4, level = 3)]
    LeaveIamGroups { user: UserId, groups: Vec<String> },
    /// An operator links a user to this subject, replacing any other subject. Refused for root, and if the subject has
    /// another user.
    #[tag(5, level = 4)]
    LinkSubject { user: UserId, subject: String },
    /// Refused unless the user belongs to this subject.
    #[tag(6, level = 4 as DIRECTORY_GROUPS_LEVEL)]
    SetDirectoryGroups { user: UserId, subject: String, groups: Vec<DirectoryGroup> },
}

/// The provider's verdict on whether a person still has access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum AccessVerdict {
    #[tag(0)]
    Unknown,
    #[tag(1)]
    Allowed { admin: Option<bool> },
    #[tag(2)]
    Denied,
}

pub(crate) fn change(draft: &mut Draft<'_>, change: &PersonChange) -> Decision<Outcome> {
    let now_ms = draft.time_ms;
    match change {
        PersonChange::SignedIn {
            subject,
            name,
            quota_bytes,
            adopts: adopts_existing,
            admin,
            sealed_token,
            issued_ms,
        } => {
            let mut person = match draft.get::<UserId>(&SystemSpace.subject(subject))? {
                Some(user) => draft.get(&SystemSpace.person(user))?.ok_or(Refusal::NoSuchUser)?,
                None => add(draft, subject, name, *quota_bytes, *adopts_existing)?,
            };
            // A token that was issued before the provider's last verdict may still be valid, and must not override the
            // verdict.
            if *issued_ms > person.heard_ms {
                apply_verdict(draft, &mut person, AccessVerdict::Allowed { admin: *admin }, *issued_ms)?;
            }
            if sealed_token.is_some() {
                person.sealed_token.clone_from(sealed_token);
                (person.asked_ms, person.step) = (now_ms, person.step + 1);
            }
            draft.put(SystemSpace.person(person.user), &person);
            Ok(Outcome::UserCreated { user: person.user })
        }
        PersonChange::BeginCheck { user, step } => {
            let person = PersonRecord { asked_ms: now_ms, step: step + 1, ..at_step(draft, *user, *step)? };
            draft.put(SystemSpace.person(*user), &person);
            Ok(Outcome::Done)
        }
        PersonChange::EndCheck { user, step, sealed_token, verdict } => {
            let mut person = at_step(draft, *user, *step)?;
            person.sealed_token = sealed_token.clone().or(person.sealed_token);
            let verdict_ms = draft.latest.unix_ms;
            apply_verdict(draft, &mut person, *verdict, verdict_ms)?;
            draft.put(SystemSpace.person(*user), &person);
            Ok(Outcome::Done)
        }
        PersonChange::SetIamGroups { user, groups } => {
            let person = PersonRecord { iam_groups: groups.clone(), ..existing(draft, *user)? };
            draft.put(SystemSpace.person(*user), &person);
            Ok(Outcome::Done)
        }
        PersonChange::LeaveIamGroups { user, groups } => {
            let mut person = existing(draft, *user)?;
            person.iam_groups.retain(|group| !groups.contains(group));
            draft.put(SystemSpace.person(*user), &person);
            Ok(Outcome::Done)
        }
        PersonChange::LinkSubject { user, subject } => link(draft, *user, subject),
        PersonChange::SetDirectoryGroups { user, subject, groups } => {
            let person = existing(draft, *user)?;
            if person.subject != *subject {
                return Err(Refusal::StalePerson.into());
            }
            draft.put(SystemSpace.person(*user), &PersonRecord { directory_groups: groups.clone(), ..person });
            Ok(Outcome::Done)
        }
    }
}

fn link(draft: &mut Draft<'_>, user: UserId, subject: &str) -> Decision<Outcome> {
    if user == UserId::ROOT || !super::space::is_person(draft.view(), user)? {
        return Err(Refusal::NoSuchUser.into());
    }
    if draft.get::<UserId>(&SystemSpace.subject(subject))?.is_some_and(|holder| holder != user) {
        return Err(Refusal::UserExists.into());
    }
    let before = find_by_user(draft.view(), user)?;
    delete(draft, user)?;
    let mut person = attach(draft, user, subject)?;
    if let Some(before) = before {
        person.is_out = before.is_out;
        // The result of a check of the old subject must not be committed any more.
        person.step = before.step + 1;
    }
    draft.put(SystemSpace.person(user), &person);
    end_sign_ins(draft, user)?;
    Ok(Outcome::Done)
}

fn add(
    draft: &mut Draft<'_>,
    subject: &str,
    name: &str,
    quota: Option<u64>,
    adopts_existing: bool,
) -> Decision<PersonRecord> {
    let user = match draft.get::<UserId>(&SystemSpace.user_name(name))? {
        Some(user) if super::space::is_space(draft.view(), user)? => return Err(Refusal::UserExists.into()),
        Some(user) if adopts_existing && user != UserId::ROOT && !draft.exists(&SystemSpace.person(user))? => user,
        _ => apply::add_user(draft, name, false, quota)?,
    };
    attach(draft, user, subject)
}

/// Maps the subject to the user. Returns the person's new record, which the caller stores.
fn attach(draft: &mut Draft<'_>, user: UserId, subject: &str) -> Decision<PersonRecord> {
    draft.put(SystemSpace.subject(subject), &user);
    raise_revision(draft)?;
    Ok(PersonRecord {
        user,
        subject: subject.to_owned(),
        sealed_token: None,
        heard_ms: 0,
        asked_ms: draft.time_ms,
        is_out: false,
        step: 0,
        iam_groups: Vec::new(),
        directory_groups: Vec::new(),
    })
}

fn existing(draft: &Draft<'_>, user: UserId) -> Decision<PersonRecord> {
    Ok(draft.get::<PersonRecord>(&SystemSpace.person(user))?.ok_or(Refusal::StalePerson)?)
}

fn at_step(draft: &Draft<'_>, user: UserId, step: u64) -> Decision<PersonRecord> {
    let person = draft.get::<PersonRecord>(&SystemSpace.person(user))?;
    Ok(person.filter(|person| person.step == step).ok_or(Refusal::StalePerson)?)
}

/// Changes the user according to the verdict that the provider gave at `verdict_ms`.
fn apply_verdict(
    draft: &mut Draft<'_>,
    person: &mut PersonRecord,
    verdict: AccessVerdict,
    verdict_ms: u64,
) -> Decision<()> {
    let before: UserRecord = draft.get(&SystemSpace.user(person.user))?.ok_or(Refusal::NoSuchUser)?;
    let mut user = before.clone();
    match verdict {
        AccessVerdict::Unknown => return Ok(()),
        AccessVerdict::Allowed { admin } => {
            user.enabled |= std::mem::take(&mut person.is_out);
            // A user from another region is not made an admin, because changes from its home region would then be
            // ignored.
            if !draft.exists(&SystemSpace.user_home(user.id))? {
                user.admin = admin.unwrap_or(user.admin);
            }
        }
        AccessVerdict::Denied => {
            person.is_out |= std::mem::take(&mut user.enabled);
            person.sealed_token = None;
            end_sign_ins(draft, person.user)?;
        }
    }
    person.heard_ms = verdict_ms;
    if user != before {
        draft.put(SystemSpace.user(user.id), &user);
        raise_revision(draft)?;
    }
    Ok(())
}

/// Revokes the user's sign-ins, so that they do not work again when the user is enabled.
pub(super) fn end_sign_ins(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    if let Some(password) = draft.get::<PasswordRecord>(&SystemSpace.password(user))? {
        draft.put(SystemSpace.password(user), &PasswordRecord { sign_ins: password.sign_ins + 1, ..password });
    }
    Ok(())
}

/// Records that an operator has enabled or disabled the user, so that no sign-in undoes it.
pub(super) fn record_operator_override(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    if let Some(person) = draft.get::<PersonRecord>(&SystemSpace.person(user))? {
        draft.put(SystemSpace.person(user), &PersonRecord { is_out: false, heard_ms: draft.latest.unix_ms, ..person });
    }
    Ok(())
}

/// Returns whether the user is disabled because of the provider.
pub(crate) fn is_disabled_by_provider(draft: &Draft<'_>, user: UserId) -> Decision<bool> {
    Ok(draft.get::<PersonRecord>(&SystemSpace.person(user))?.is_some_and(|person| person.is_out))
}

pub(super) fn delete(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    if let Some(person) = draft.get::<PersonRecord>(&SystemSpace.person(user))? {
        draft.delete(SystemSpace.subject(&person.subject));
        draft.delete(SystemSpace.person(user));
    }
    Ok(())
}

pub fn person_of(view: &dyn MetadataView, subject: &str) -> Result<Option<PersonRecord>> {
    match record::<UserId>(view, &SystemSpace.subject(subject))? {
        Some(user) => record(view, &SystemSpace.person(user)),
        None => Ok(None),
    }
}

pub fn find_by_user(view: &dyn MetadataView, user: UserId) -> Result<Option<PersonRecord>> {
    record(view, &SystemSpace.person(user))
}

/// Returns all persons of the directory, with their users.
pub fn list_in_directory(view: &dyn MetadataView) -> Result<Vec<(PersonRecord, UserRecord)>> {
    let mut persons = Vec::new();
    view.scan(SystemSpace.persons().bounds(), &mut |_, value| {
        persons.push(PersonRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    let mut found = Vec::new();
    for person in persons {
        let person = person?;
        if person.directory_id().is_some()
            && let Some(user) = record::<UserRecord>(view, &SystemSpace.user(person.user))?
        {
            found.push((person, user));
        }
    }
    Ok(found)
}

/// Returns up to `limit` persons of identity providers whom the provider has not disabled, and who have not been
/// checked since `since_ms`.
pub fn unchecked(view: &dyn MetadataView, since_ms: u64, limit: usize) -> Result<Vec<PersonRecord>> {
    let mut persons = Vec::new();
    view.scan(SystemSpace.persons().bounds(), &mut |_, value| {
        let person = PersonRecord::from_bytes(value);
        let is_skipped =
            |person: &PersonRecord| person.is_out || person.asked_ms >= since_ms || person.directory_id().is_some();
        if !person.as_ref().is_ok_and(is_skipped) {
            persons.push(person);
        }
        if persons.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(persons.into_iter().collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::query;
    use crate::field::Level;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::initialization;

    const ANN: UserId = UserId(2);
    const LATER_MS: u64 = u64::MAX / 2;

    fn group() -> TestGroup {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        group
    }

    fn vouch(group: &mut TestGroup, subject: &str, name: &str, adopts_existing: bool, issued_ms: u64) -> Outcome {
        let subject = subject.to_owned();
        let name = name.to_owned();
        let sealed_token = None;
        let change = PersonChange::SignedIn {
            subject,
            name,
            quota_bytes: None,
            adopts: adopts_existing,
            admin: None,
            sealed_token,
            issued_ms,
        };
        group.commit_system(SystemChange::ChangePerson(change))
    }

    fn put_out(group: &mut TestGroup) {
        let change = PersonChange::EndCheck { user: ANN, step: 0, sealed_token: None, verdict: AccessVerdict::Denied };
        assert_eq!(group.commit_system(SystemChange::ChangePerson(change)), Outcome::Done);
    }

    fn is_enabled(group: &TestGroup) -> bool {
        query::user(&group.records, ANN).unwrap().unwrap().enabled
    }

    #[test]
    fn a_subject_keeps_its_user_and_cannot_take_that_of_another_subject() {
        let mut group = group();
        let taken = Outcome::Refused(Refusal::UserExists);
        assert_eq!(vouch(&mut group, "1", "ann", false, 1), Outcome::UserCreated { user: ANN });
        assert_eq!(vouch(&mut group, "1", "root", true, 2), Outcome::UserCreated { user: ANN }, "renamed there");
        assert_eq!(vouch(&mut group, "2", "ann", true, 3), taken);
        assert_eq!(vouch(&mut group, "2", "root", true, 3), taken);
        group.commit_system(SystemChange::CreateUser { name: "ben".to_owned(), admin: false, quota_bytes: None });
        assert_eq!(vouch(&mut group, "2", "ben", false, 3), taken);
        assert_eq!(vouch(&mut group, "2", "ben", true, 3), Outcome::UserCreated { user: UserId(3) });
        group.commit_system(SystemChange::DeleteUser { user: ANN });
        assert_eq!(vouch(&mut group, "1", "ann", false, 4), Outcome::UserCreated { user: UserId(4) });
    }

    #[test]
    fn only_a_later_sign_in_enables_a_user_whom_the_provider_disabled() {
        let mut group = group();
        vouch(&mut group, "1", "ann", false, 1);
        put_out(&mut group);
        vouch(&mut group, "1", "ann", false, 2);
        assert!(!is_enabled(&group), "by a token from before");
        vouch(&mut group, "1", "ann", false, LATER_MS);
        assert!(is_enabled(&group));
    }

    #[test]
    fn no_sign_in_enables_a_user_whom_an_operator_disabled() {
        let disable = || SystemChange::UpdateUser { user: ANN, enabled: Some(false), quota_bytes: None };
        for is_operator_first in [true, false] {
            let mut group = group();
            vouch(&mut group, "1", "ann", false, 1);
            if is_operator_first {
                group.commit_system(disable());
            }
            put_out(&mut group);
            if !is_operator_first {
                group.commit_system(disable());
            }
            vouch(&mut group, "1", "ann", false, LATER_MS);
            assert!(!is_enabled(&group), "{is_operator_first}");
        }
    }

    #[test]
    fn provider_and_directory_check_only_their_own_persons() {
        let mut group = group();
        vouch(&mut group, "ldap entryuuid:31", "ann", false, 1);
        vouch(&mut group, "https://ldap 1", "ben", false, 1);
        let due = unchecked(&group.records, LATER_MS, 1).unwrap();
        assert_eq!(due.iter().map(|person| person.user).collect::<Vec<_>>(), [UserId(3)]);
        let known = list_in_directory(&group.records).unwrap();
        let known: Vec<_> = known.iter().map(|(person, user)| (person.directory_id(), user.id)).collect();
        assert_eq!(known, [(Some("entryuuid:31"), ANN)]);
    }

    #[test]
    fn a_linked_user_belongs_to_the_new_subject_alone() {
        let mut group = group();
        vouch(&mut group, "old", "ann", false, 1);
        vouch(&mut group, "other", "ben", false, 1);
        put_out(&mut group);
        let mut link = |user: UserId, subject: &str| {
            let change = PersonChange::LinkSubject { user, subject: subject.to_owned() };
            group.commit_system(SystemChange::ChangePerson(change))
        };
        assert_eq!(link(ANN, "other"), Outcome::Refused(Refusal::UserExists));
        assert_eq!(link(UserId::ROOT, "new"), Outcome::Refused(Refusal::NoSuchUser));
        assert_eq!(link(ANN, "new"), Outcome::Done);
        let stale = SystemChange::ChangePerson(PersonChange::BeginCheck { user: ANN, step: 0 });
        assert_eq!(group.commit_system(stale), Outcome::Refused(Refusal::StalePerson));
        assert_eq!(vouch(&mut group, "old", "ann", true, LATER_MS), Outcome::Refused(Refusal::UserExists));
        assert_eq!(vouch(&mut group, "new", "ann", false, LATER_MS), Outcome::UserCreated { user: ANN });
        assert!(is_enabled(&group));
    }

    #[test]
    fn the_groups_of_a_subject_do_not_pass_to_the_next_one() {
        let mut group = group();
        group.level = Level(4);
        vouch(&mut group, "old", "ann", false, 1);
        let groups = vec![DirectoryGroup { dn: "cn=ops".to_owned(), names: vec!["ops".to_owned()] }];
        let set = PersonChange::SetDirectoryGroups { user: ANN, subject: "old".to_owned(), groups: groups.clone() };
        assert_eq!(group.commit_system(SystemChange::ChangePerson(set.clone())), Outcome::Done);
        assert_eq!(find_by_user(&group.records, ANN).unwrap().unwrap().directory_groups, groups);
        let link = PersonChange::LinkSubject { user: ANN, subject: "new".to_owned() };
        group.commit_system(SystemChange::ChangePerson(link));
        assert_eq!(group.commit_system(SystemChange::ChangePerson(set)), Outcome::Refused(Refusal::StalePerson));
        assert!(find_by_user(&group.records, ANN).unwrap().unwrap().directory_groups.is_empty());
    }

    #[test]
    fn one_node_checks_a_person() {
        let mut group = group();
        vouch(&mut group, "1", "ann", false, 1);
        let begin = || SystemChange::ChangePerson(PersonChange::BeginCheck { user: ANN, step: 0 });
        assert_eq!(group.commit_system(begin()), Outcome::Done);
        assert_eq!(group.commit_system(begin()), Outcome::Refused(Refusal::StalePerson));
    }
}
