//! Decides whether people and groups that a check does not find are gone, or only hidden by wrong settings or
//! permissions.
//!
//! Invariant: when many people lose access at once, that needs proof. When one person does, it needs none, because
//! nothing could prove it.

use std::collections::BTreeSet;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::person::PersonRecord;
use onggi_cluster::metadata::account::{UserRecord, team};
use onggi_ldap::{Connection, Person};

use crate::Result;
use crate::accounts::ldap::{LdapService, Profile, Verdict, verdict_for_groups};

/// The number of people who may plausibly leave a small company at once.
const PLAUSIBLE_DEPARTURES: usize = 5;
/// The most people who are looked up again, to verify that the directory still shows people.
const WITNESSES_MAX: usize = 3;

/// The result of one round of the check for one person.
pub(super) struct CheckResult {
    pub record: PersonRecord,
    pub user: UserRecord,
    /// `None` if the search has not found the person.
    pub profile: Option<Profile>,
}

impl CheckResult {
    /// Returns whether the person was not found or is in no allowed group. A wrong base, filter or permission can cause
    /// both results, but cannot make somebody appear locked.
    pub fn is_absent(&self) -> bool {
        self.profile
            .as_ref()
            .is_none_or(|profile| profile.verdict == Verdict::NotAllowed || profile.is_admitted_by_hidden_group)
    }
}

/// Counts of the enabled users in one round.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AbsenceCounts {
    pub enabled: usize,
    pub absent: usize,
    /// The number of users who would lose a right because the directory shows no groups at all.
    pub without_groups: usize,
}

impl AbsenceCounts {
    /// Returns whether so many are absent that the search may well be wrong, so that their leaving needs proof.
    pub fn has_suspicious_absences(self) -> bool {
        self.absent > 1 && (self.absent == self.enabled || self.absent > PLAUSIBLE_DEPARTURES.max(self.enabled / 2))
    }

    pub fn has_suspicious_group_loss(self) -> bool {
        self.without_groups > 1
    }

    /// Returns whether somebody would lose access without proof.
    pub fn has_unproven(self) -> bool {
        (self.absent > 0 && !self.has_suspicious_absences())
            || (self.without_groups > 0 && !self.has_suspicious_group_loss())
    }
}

impl LdapService {
    pub(super) async fn count_absences(&self, results: &[CheckResult]) -> Result<AbsenceCounts> {
        let mut counts = AbsenceCounts::default();
        for result in results.iter().filter(|result| result.user.enabled) {
            counts.enabled += 1;
            counts.absent += usize::from(result.is_absent());
            if result.profile.as_ref().is_some_and(|profile| profile.are_groups_hidden) {
                counts.without_groups += usize::from(self.has_rights_from_groups(result).await?);
            }
        }
        Ok(counts)
    }

    async fn has_rights_from_groups(&self, result: &CheckResult) -> Result<bool> {
        let user = result.user.id;
        let teams = self.metadata.read_system(move |view| team::teams_of(view, user)).await?;
        Ok(teams.iter().any(|(_, member)| member.is_from_group)
            || !result.record.iam_groups.is_empty()
            || (result.user.admin && !self.config().admin_groups.is_empty()))
    }

    /// Adds to `proven` the absent users whose absence cannot be explained by a wrong filter, base or permission.
    pub(super) async fn prove_departures(
        &self,
        results: &[CheckResult],
        counts: AbsenceCounts,
        proven: &mut BTreeSet<UserId>,
    ) -> onggi_ldap::Result<()> {
        let mut connection = self.directory.connect().await?;
        let found = results.iter().filter_map(|result| result.profile.as_ref());
        let mut witnesses: Vec<String> = found.map(|profile| profile.person.id.clone()).collect();
        let mut vanished = Vec::new();
        for result in results.iter().filter(|result| result.user.enabled && result.is_absent()) {
            let id = result.record.directory_id().unwrap_or("");
            let has_left = match &result.profile {
                Some(profile) => self.has_left_groups(&mut connection, &profile.person, counts).await,
                None => match connection.by_id_in_domain(id).await {
                    Ok(Some(person)) => {
                        witnesses.push(id.to_owned());
                        Ok(person.is_locked(self.metadata.latest_time().unix_ms))
                    }
                    Ok(None) => {
                        vanished.push(result.user.id);
                        continue;
                    }
                    Err(error) => Err(error),
                },
            };
            match has_left {
                Ok(true) => {
                    proven.insert(result.user.id);
                }
                Ok(false) | Err(onggi_ldap::Error::Unusable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        // The witnesses are checked last, because people may have been hidden since the witnesses were found.
        witnesses.truncate(WITNESSES_MAX);
        if !vanished.is_empty() && connection.shows_people(&witnesses).await? {
            proven.extend(vanished);
        }
        Ok(())
    }

    /// Returns whether the person has provably left all allowed groups. In some directories, lost permissions look like
    /// an empty group, so an empty group counts as proof only if few people are absent.
    async fn has_left_groups(
        &self,
        connection: &mut Connection,
        person: &Person,
        counts: AbsenceCounts,
    ) -> onggi_ldap::Result<bool> {
        let groups = connection.groups_with_default_filter(person).await?;
        if verdict_for_groups(&groups, self.config()) != Verdict::NotAllowed {
            return Ok(false);
        }
        connection.shows_allowed_groups(counts.absent <= PLAUSIBLE_DEPARTURES).await
    }
}

#[cfg(test)]
mod tests {
    use super::AbsenceCounts;

    #[test]
    fn absences_are_suspicious_if_most_users_vanish_at_once() {
        for (absent, enabled) in [(0, 0), (1, 1), (2, 3), (5, 6), (50, 100)] {
            assert!(
                !AbsenceCounts { absent, enabled, without_groups: 0 }.has_suspicious_absences(),
                "{absent} of {enabled}"
            );
        }
        for (absent, enabled) in [(2, 2), (6, 7), (51, 100)] {
            assert!(
                AbsenceCounts { absent, enabled, without_groups: 0 }.has_suspicious_absences(),
                "{absent} of {enabled}"
            );
        }
    }
}
