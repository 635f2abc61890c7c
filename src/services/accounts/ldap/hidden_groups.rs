//! Handles groups that the directory hides, wholly or in part, from the account that searches it (docs/ldap.md). This
//! module records each person's groups, and decides which rights a hidden group still gives. `onggi-ldap` distinguishes
//! a hidden group from a deleted one.
//!
//! Invariant: a hidden group takes no right away, but it also enables nobody, and makes nobody an admin or a member of
//! a team.

use std::collections::BTreeSet;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::person::{DirectoryGroup, PersonChange};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_config::ldap::LdapConfig;
use onggi_ldap::{Group, Memberships, Person};

use crate::Result;
use crate::accounts::group_links::groups_named;
use crate::accounts::ldap::absence::CheckResult;
use crate::accounts::ldap::{
    LdapService, Profile, Verdict, admits_everybody, groups_give_rights, matches_any_name, verdict_for_groups,
};
use crate::accounts::user_name;

/// The most hidden groups that the alarm names.
const REPORTED_MAX: usize = 10;

/// What the records say about a person.
#[derive(Default)]
pub(super) struct LastSeen {
    pub groups: Vec<Group>,
    pub is_locked_out: bool,
}

pub(super) fn verdict(memberships: &Memberships, is_locked_out: bool, config: &LdapConfig) -> Verdict {
    let Memberships { visible, hidden, .. } = memberships;
    if is_locked_out && verdict_for_groups(visible, config) == Verdict::NotAllowed {
        return Verdict::NotAllowed;
    }
    let is_shown_as_admin = visible.iter().any(|group| matches_any_name(group, &config.admin_groups));
    match verdict_for_groups(&[visible.as_slice(), hidden].concat(), config) {
        Verdict::Admitted { admin: Some(true) } if !is_shown_as_admin => Verdict::Admitted { admin: None },
        verdict => verdict,
    }
}

impl LdapService {
    /// Returns some of the groups that decide access and that the last check has found hidden.
    pub fn hidden_groups(&self) -> Vec<String> {
        self.hidden_groups.lock().clone()
    }

    pub(super) async fn last_seen(&self, entry: &Person) -> Result<LastSeen> {
        let Some(record) = self.record_of(entry).await? else { return Ok(LastSeen::default()) };
        let groups = record.directory_groups.into_iter().map(|DirectoryGroup { dn, names }| Group { dn, names });
        Ok(LastSeen { groups: groups.collect(), is_locked_out: record.is_out })
    }

    /// Stores the person's groups if they have changed. A failure is only logged, because the next sign-in or check
    /// tries again.
    pub(super) async fn remember_groups(&self, user: UserId, profile: &Profile) {
        let are_groups_relevant = groups_give_rights(self.config()) || !admits_everybody(self.config());
        if are_groups_relevant
            && !profile.are_groups_hidden
            && self.metadata.level() >= PersonChange::DIRECTORY_GROUPS_LEVEL
            && let Some(groups) = &profile.changed_groups
            && let Err(error) = self.store_groups(user, &profile.person, groups).await
        {
            tracing::warn!(user = user.0, %error, "cannot store the groups of a person");
        }
    }

    async fn store_groups(&self, user: UserId, entry: &Person, groups: &[Group]) -> Result<()> {
        let Some(record) = self.record_of(entry).await? else { return Ok(()) };
        let groups = groups.iter().cloned().map(|Group { dn, names }| DirectoryGroup { dn, names }).collect();
        let change = PersonChange::SetDirectoryGroups { user, subject: record.subject, groups };
        self.metadata.commit_system(SystemChange::ChangePerson(change)).await.map(drop)
    }

    pub(super) async fn report_hidden_groups(&self, results: &[CheckResult]) -> Result<()> {
        let profiles = results.iter().filter(|result| result.user.enabled).filter_map(|result| result.profile.as_ref());
        let hidden: BTreeSet<String> = profiles.flat_map(|profile| profile.hidden_groups.clone()).collect();
        let mut groups = Vec::new();
        for group in hidden {
            if groups.len() < REPORTED_MAX && self.decides_access(&group).await? {
                groups.push(group);
            }
        }
        if !groups.is_empty() {
            tracing::warn!(
                ?groups,
                "the directory hides groups or their members, so those who were in them stay in: check what \
                 `ldap.bind_dn` may read"
            );
        }
        *self.hidden_groups.lock() = groups;
        Ok(())
    }

    async fn decides_access(&self, group: &str) -> Result<bool> {
        let config = self.config();
        let admits = !admits_everybody(config) && matches_any_name(group, &config.allowed_groups);
        if admits || matches_any_name(group, &config.admin_groups) || matches_any_name(group, &config.team_groups) {
            return Ok(true);
        }
        if config.account.is_empty() {
            return Ok(false);
        }
        let account = config.account.clone();
        let names = [group.to_owned()];
        let read = self.metadata.read_system(move |view| match user_name::find(view, &account)? {
            Some(account) => Ok(!groups_named(view, account.id, &names)?.is_empty()),
            None => Ok(false),
        });
        read.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hidden_group_keeps_its_memberships_and_grants_no_new_ones() {
        let list = |names: &str| names.split_whitespace().map(String::from).collect::<Vec<_>>();
        let config = LdapConfig { allowed_groups: list("staff"), admin_groups: list("ops"), ..Default::default() };
        let decide = |shown: &str, hidden: &str, is_locked_out: bool| {
            verdict(
                &Memberships { groups: Vec::new(), visible: list(shown), hidden: list(hidden) },
                is_locked_out,
                &config,
            )
        };
        assert_eq!(decide("staff", "ops", false), Verdict::Admitted { admin: None });
        assert_eq!(decide("ops", "staff", false), Verdict::Admitted { admin: Some(true) });
        assert_eq!(decide("", "staff", false), Verdict::Admitted { admin: Some(false) });
        assert_eq!(decide("ops", "staff", true), Verdict::NotAllowed);
    }
}
