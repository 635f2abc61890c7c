//! Team spaces are users that nobody signs in as (docs/internals/authorization.md). This module keeps the marker that
//! distinguishes a space from a person. The members of a space are records of its tree.
//! Cost: `people` and `spaces` are linear in all users.
//! Invariant: a space has its marker for as long as it exists, and never has a password, key, factor, contact, subject
//! or team.

use super::{UserRecord, apply, query};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::outcome::Outcome;
use crate::view::MetadataView;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::account::person::PersonChange;
    use crate::account::team::TeamChange;
    use crate::account::{AccessKeyRecord, SetPassword};
    use crate::field::Sample;
    use crate::outcome::Refusal;
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::initialization;
    use crate::{backup, mail, region};

    fn any<T: Sample>() -> T {
        T::samples().remove(0)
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
