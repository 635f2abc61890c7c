//! Team spaces are users that nobody signs in as (docs/internals/authorization.md). This module keeps the marker that
//! distinguishes a space from a person, and the title of a renamed space. The members of a space are records of its
//! tree.
//! Cost: `people` and `spaces` are linear in all users, and `rename` in the renamed spaces.
//! Invariant: a space has its marker for as long as it exists, and never has a password, key, factor, contact, subject
//! or team.

use super::{UserRecord, apply, query};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::view::{MetadataView, first_keys, record};

/// What people call a space since it was renamed. The space's name never changes, because its bucket and its WebDAV
/// folder are found by it.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("space title record")]
pub struct SpaceTitleRecord {
    pub text: String,
    /// The form that all spellings of the title share. The proposer folds it.
    pub key: String,
}

/// Returns the title of a space, or `None` if it was never renamed.
pub fn title(view: &dyn MetadataView, space: UserId) -> Result<Option<SpaceTitleRecord>> {
    record(view, &SystemSpace.space_title(space))
}

pub fn is_space(view: &dyn MetadataView, user: UserId) -> Result<bool> {
    Ok(view.get(&SystemSpace.team_space(user))?.is_some())
}

/// Returns whether the user exists and is not a team space.
pub fn is_person(view: &dyn MetadataView, user: UserId) -> Result<bool> {
    Ok(view.get(&SystemSpace.user(user))?.is_some() && !is_space(view, user)?)
}

/// Returns all users that are not team spaces, ordered by number.
pub fn people(view: &dyn MetadataView) -> Result<Vec<UserRecord>> {
    users_of_kind(view, false)
}

/// Returns all team spaces, ordered by number.
pub fn spaces(view: &dyn MetadataView) -> Result<Vec<UserRecord>> {
    users_of_kind(view, true)
}

fn users_of_kind(view: &dyn MetadataView, are_spaces: bool) -> Result<Vec<UserRecord>> {
    let mut found = Vec::new();
    for user in query::users(view)? {
        if is_space(view, user.id)? == are_spaces {
            found.push(user);
        }
    }
    Ok(found)
}

pub(crate) fn create(draft: &mut Draft<'_>, name: &str, quota_bytes: Option<u64>) -> Decision<Outcome> {
    let user = apply::add_user(draft, name, false, quota_bytes)?;
    draft.put_mark(SystemSpace.team_space(user));
    Ok(Outcome::UserCreated { user })
}

pub(crate) fn rename(draft: &mut Draft<'_>, space: UserId, title: &SpaceTitleRecord) -> Decision<Outcome> {
    if !is_space(draft.view(), space)? {
        return Err(Refusal::NoSuchUser.into());
    }
    let own_key = SystemSpace.space_title(space);
    for key in first_keys(draft.view(), &SystemSpace.space_titles(), usize::MAX)? {
        if key != own_key && draft.get::<SpaceTitleRecord>(&key)?.is_some_and(|other| other.key == title.key) {
            return Err(Refusal::UserExists.into());
        }
    }
    draft.put(own_key, title);
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::person::PersonChange;
    use crate::account::team::TeamChange;
    use crate::account::{AccessKeyRecord, SetPassword};
    use crate::field::Sample;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::initialization;
    use crate::{backup, mail, region};

    fn any<T: Sample>() -> T {
        T::samples().remove(0)
    }

    #[test]
    fn two_spaces_never_have_one_title() {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        for name in ["first", "second"] {
            group.commit_system(SystemChange::CreateSpace { name: name.to_owned(), quota_bytes: None });
        }
        let rename = |space: u64, text: &str| SystemChange::RenameSpace {
            space: UserId(space),
            title: SpaceTitleRecord { text: text.to_owned(), key: text.to_lowercase() },
        };
        assert_eq!(group.commit_system(rename(2, "sales team")), Outcome::Done);
        assert_eq!(group.commit_system(rename(2, "Sales Team")), Outcome::Done);
        assert_eq!(group.commit_system(rename(3, "SALES TEAM")), Outcome::Refused(Refusal::UserExists));
        assert_eq!(group.commit_system(rename(1, "A person")), Outcome::Refused(Refusal::NoSuchUser));
        group.commit_system(SystemChange::DeleteUser { user: UserId(2) });
        assert_eq!(group.commit_system(rename(3, "SALES TEAM")), Outcome::Done);
    }

    #[test]
    fn nobody_can_authenticate_as_a_team_space() {
        let mut group = TestGroup::new();
        let user = UserId(2);
        let name = "sales".to_owned();
        group.commit_system(initialization());
        let created = group.commit_system(SystemChange::CreateSpace { name: name.clone(), quota_bytes: None });
        assert_eq!(created, Outcome::UserCreated { user });
        for change in [
            SystemChange::SetPassword(SetPassword { user, expected: None, ..any() }),
            SystemChange::CreateAccessKey { key: AccessKeyRecord { user, ..any() } },
            SystemChange::ChangeTeam(TeamChange::AddToTeam { team: UserId(9), user }),
        ] {
            assert_eq!(group.commit_system(change), Outcome::Refused(Refusal::NoSuchUser));
        }
        let adoption = PersonChange::SignedIn {
            subject: "ldap uid:1".to_owned(),
            name,
            quota_bytes: None,
            adopts: true,
            admin: Some(true),
            sealed_token: None,
            issued_ms: 1,
        };
        assert_eq!(group.commit_system(SystemChange::ChangePerson(adoption)), Outcome::Refused(Refusal::UserExists));

        let record = spaces(&group.records).unwrap().remove(0);
        assert!(!region::query::is_mirrored(&group.records, &record).unwrap());
        assert!(mail::query::recipient(&group.records, user).unwrap().is_none());
        assert!(backup::is_backed_up(&SystemSpace.team_space(user)).unwrap());
        assert_eq!(people(&group.records).unwrap().len(), 1);
        assert_eq!(group.commit_system(SystemChange::DeleteUser { user }), Outcome::Done);
        assert!(!is_space(&group.records, user).unwrap());
    }
}
