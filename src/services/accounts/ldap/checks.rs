//! The periodic check of all persons of the directory, and of the groups that become teams.
//! Every machine asks by itself and commits only differences, so an idle store writes nothing.
//! Invariant: a person's `step` is read before the question, so of two machines' answers only one is committed.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::person::{self, PersonChange, PersonRecord, Word};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_ldap::Connection;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::accounts::ldap::{LdapService, Profile, Verdict, is_current, is_named, verdict_of};
use crate::{Error, Result};

const FIRST_CHECK_AFTER: Duration = Duration::from_secs(10);
/// Connections in one round. After so many have broken, the rest waits for the next round.
const CONNECTIONS_MAX: usize = 4;
/// So many may leave a small company at once.
const FEW: usize = 5;

struct Answer {
    record: PersonRecord,
    user: UserRecord,
    /// `None` if the search has not found the person.
    profile: Option<Profile>,
}

impl Answer {
    /// A wrong base, filter or permission gives the same answer. It cannot make somebody look locked.
    fn is_absent(&self) -> bool {
        self.profile.as_ref().is_none_or(|profile| profile.verdict == Verdict::NotAllowed)
    }
}

impl LdapService {
    pub async fn run(self, stop: CancellationToken) {
        let interval = self.config().check_interval;
        let mut ticks = interval_at(Instant::now() + FIRST_CHECK_AFTER.min(interval), interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.check_all())).await {
                tracing::warn!(%error, "cannot check the people of the directory; it is tried again");
            }
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.create_teams())).await {
                tracing::warn!(%error, "cannot make teams of the directory's groups; it is tried again");
            }
        }
    }

    /// Lets admins give spaces to a team before any of its members has signed in.
    async fn create_teams(&self) -> anyhow::Result<()> {
        let wanted = &self.config().team_groups;
        if wanted.is_empty() {
            return Ok(());
        }
        let mut connection = self.directory.connect().await?;
        let mut groups = connection.team_groups().await?;
        // The directory also matches a group's further names, which memberships do not follow.
        groups.retain(|group| is_named(group, wanted));
        self.teams.create_for_groups(groups).await?;
        Ok(())
    }

    async fn check_all(&self) -> Result<()> {
        let persons = self.metadata.read_system(person::of_directory).await?;
        let mut answers = self.ask_about(persons.clone()).await;
        let (absent, enabled) = count(&answers);
        let mut needs_proof = is_doubtful(absent, enabled);
        let mut proven = BTreeSet::new();
        if needs_proof && let Err(error) = self.prove_leaving(&answers, absent <= FEW, &mut proven).await {
            tracing::warn!(%error, "cannot find out whether the people who are missing have left");
        }
        // A fault that began or ended during the round shows only in some answers.
        if (absent > 0 && !needs_proof) || !proven.is_empty() {
            answers = self.ask_about(persons).await;
            let (absent, enabled) = count(&answers);
            needs_proof |= is_doubtful(absent, enabled);
        }
        if needs_proof && proven.len() < absent {
            tracing::warn!(
                absent,
                enabled,
                "too many people are missing from the directory or its allowed groups, so they stay in unless it shows \
                 that they have left: see `onggi admin ldap check`, and disable them by hand if they have"
            );
        }
        for answer in answers {
            if needs_proof && answer.is_absent() && !proven.contains(&answer.user.id) {
                continue;
            }
            match self.obey(&answer).await {
                Ok(()) | Err(Error::Refused(Refusal::StalePerson)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds the absent users whose absence no wrong filter or base explains. Lost permissions look like an empty base or
    /// group, so emptiness counts only if few are absent.
    async fn prove_leaving(
        &self,
        answers: &[Answer],
        are_few: bool,
        proven: &mut BTreeSet<UserId>,
    ) -> onggi_ldap::Result<()> {
        let mut connection = self.directory.connect().await?;
        if !are_few {
            connection.try_searches().await?;
        }
        for answer in answers {
            if !answer.user.enabled || !answer.is_absent() {
                continue;
            }
            match self.has_left(&mut connection, answer, are_few).await {
                Ok(true) => {
                    proven.insert(answer.user.id);
                }
                Ok(false) | Err(onggi_ldap::Error::Unusable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn has_left(&self, connection: &mut Connection, answer: &Answer, are_few: bool) -> onggi_ldap::Result<bool> {
        let Some(profile) = &answer.profile else {
            return connection.is_gone(answer.record.directory_id().unwrap_or(""), self.metadata.latest_ms()).await;
        };
        if !connection.shows_allowed_groups(are_few).await? {
            return Ok(false);
        }
        let groups = connection.groups_by_default(&profile.person).await?;
        Ok(verdict_of(&groups, self.config()) == Verdict::NotAllowed)
    }

    /// Leaves out those about whom there is no answer.
    async fn ask_about(&self, mut persons: Vec<(PersonRecord, UserRecord)>) -> Vec<Answer> {
        let (asked, mut answers, mut problem) = (persons.len(), Vec::new(), None);
        for _ in 0..CONNECTIONS_MAX {
            if persons.is_empty() {
                break;
            }
            let mut connection = match self.directory.connect().await {
                Ok(connection) => connection,
                Err(error) => {
                    problem = Some(error);
                    break;
                }
            };
            while let Some((record, user)) = persons.pop() {
                match self.ask_about_one(&mut connection, &record).await {
                    Ok(profile) => answers.push(Answer { record, user, profile }),
                    Err(error @ onggi_ldap::Error::Unusable(_)) => problem = Some(error),
                    Err(error) => {
                        problem = Some(error);
                        // Last, in case this very question is too slow.
                        persons.insert(0, (record, user));
                        break;
                    }
                }
            }
        }
        let unchecked = asked - answers.len();
        if let Some(error) = problem.filter(|_| unchecked > 0) {
            tracing::warn!(unchecked, %error, "cannot ask the directory about some people, who stay as they are");
        }
        answers
    }

    async fn ask_about_one(
        &self,
        connection: &mut Connection,
        record: &PersonRecord,
    ) -> onggi_ldap::Result<Option<Profile>> {
        let Some(person) = connection.by_id(record.directory_id().unwrap_or("")).await? else { return Ok(None) };
        self.profile(connection, person).await.map(Some)
    }

    async fn obey(&self, answer: &Answer) -> Result<()> {
        let Answer { record, user, profile } = answer;
        if let Some(profile) = profile
            && let Verdict::In { admin } = profile.verdict
        {
            self.end_iam_groups(answer, profile).await?;
            self.follow(user.id, profile).await;
            if !is_current(record, user, admin) {
                self.commit_word(record, Word::In { admin }).await?;
                tracing::info!(target: "onggi::audit", user = %user.name, ?admin, "the directory vouches for the user");
            }
        } else if user.enabled {
            self.commit_word(record, Word::Out).await?;
            tracing::info!(target: "onggi::audit", user = %user.name, "the directory no longer vouches for the user");
        }
        Ok(())
    }

    /// Ends the temporary credentials that have a group which the person has left.
    async fn end_iam_groups(&self, answer: &Answer, profile: &Profile) -> Result<()> {
        let (mut groups, current) = (answer.record.iam_groups.clone(), profile.iam_groups());
        groups.retain(|group| !current.contains(group));
        if groups.is_empty() {
            return Ok(());
        }
        let (user, left) = (&answer.user, groups.len());
        let change = PersonChange::LeaveIamGroups { user: user.id, groups };
        self.metadata.commit_system(SystemChange::ChangePerson(change)).await?;
        tracing::info!(target: "onggi::audit", user = %user.name, left, "temporary credentials end with their groups");
        Ok(())
    }

    async fn commit_word(&self, record: &PersonRecord, word: Word) -> Result<()> {
        let (user, step) = (record.user, record.step);
        self.metadata.commit_system(SystemChange::ChangePerson(PersonChange::BeginCheck { user, step })).await?;
        let end = PersonChange::EndCheck { user, step: step + 1, sealed_token: None, word };
        self.metadata.commit_system(SystemChange::ChangePerson(end)).await.map(drop)
    }
}

/// Returns how many of the enabled users are absent, and how many are enabled.
fn count(answers: &[Answer]) -> (usize, usize) {
    let enabled = answers.iter().filter(|answer| answer.user.enabled);
    (enabled.clone().filter(|answer| answer.is_absent()).count(), enabled.count())
}

/// Returns whether so many are absent that the search may well be wrong, so that their leaving needs proof.
fn is_doubtful(absent: usize, enabled: usize) -> bool {
    absent > 1 && (absent == enabled || absent > FEW.max(enabled / 2))
}

#[cfg(test)]
mod tests {
    use super::is_doubtful;

    #[test]
    fn some_may_leave_at_once_but_not_most() {
        for (absent, enabled) in [(0, 0), (1, 1), (2, 3), (5, 6), (50, 100)] {
            assert!(!is_doubtful(absent, enabled), "{absent} of {enabled}");
        }
        for (absent, enabled) in [(2, 2), (6, 7), (51, 100)] {
            assert!(is_doubtful(absent, enabled), "{absent} of {enabled}");
        }
    }
}
