//! The periodic check of all people from the directory, and of the groups that become teams. Every machine queries the
//! directory itself and commits only differences, so an idle cluster writes nothing.
//!
//! Invariant: a person's `step` is read before the query, so when two machines get an answer, only one is committed.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::person::{self, AccessVerdict, PersonChange, PersonRecord};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_ldap::Connection;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::accounts::group_links::lacks_denial;
use crate::accounts::ldap::absence::CheckResult;
use crate::accounts::ldap::{LdapService, Profile, Verdict, is_current, matches_any_name};
use crate::accounts::user_name;
use crate::{CredentialCheck, Error, Result};

const FIRST_CHECK_AFTER: Duration = Duration::from_secs(10);
/// The most connections in one round. After this many have broken, the remaining people wait for the next round.
const CONNECTIONS_MAX: usize = 4;

impl LdapService {
    pub async fn run(self, stop: CancellationToken) {
        let interval = self.config().check_interval;
        let mut ticks = interval_at(Instant::now() + FIRST_CHECK_AFTER.min(interval), interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.check_all())).await {
                tracing::warn!(%error, "cannot check the people of the directory; it is tried again");
            }
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.sync_key_owners())).await {
                tracing::warn!(%error, "cannot check the owners of service accounts; it is tried again");
            }
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.create_teams())).await {
                tracing::warn!(%error, "cannot make teams of the directory's groups; it is tried again");
            }
        }
    }

    /// Creates teams for the directory's groups, so that admins can give spaces to a team before any of its members has
    /// signed in.
    async fn create_teams(&self) -> anyhow::Result<()> {
        let wanted = &self.config().team_groups;
        if wanted.is_empty() {
            return Ok(());
        }
        let mut connection = self.directory.connect().await?;
        let mut groups = connection.team_groups().await?;
        // A group may have other names too, which must not become teams.
        groups.retain(|group| matches_any_name(group, wanted));
        self.teams.create_for_groups(groups).await?;
        Ok(())
    }

    async fn check_all(&self) -> Result<()> {
        let persons = self.metadata.read_system(person::list_in_directory).await?;
        let is_nobody_known = persons.is_empty();
        let mut results = self.query_people(persons.clone()).await;
        let first_counts = self.count_absences(&results).await?;
        let mut proven = BTreeSet::new();
        if first_counts.has_suspicious_absences()
            && let Err(error) = self.prove_departures(&results, first_counts, &mut proven).await
        {
            tracing::warn!(%error, "cannot find out whether the people who are missing have left");
        }
        // Query again, because a fault that began or ended during the round shows only in some answers.
        let mut second_counts = first_counts;
        if first_counts.has_unproven() || !proven.is_empty() {
            results = self.query_people(persons).await;
            second_counts = self.count_absences(&results).await?;
        }
        let needs_proof = first_counts.has_suspicious_absences() || second_counts.has_suspicious_absences();
        if needs_proof && proven.len() < second_counts.absent {
            tracing::warn!(
                absent = second_counts.absent,
                enabled = second_counts.enabled,
                "too many people are missing from the directory or its allowed groups, so they stay in unless it shows \
                 that they have left: see `onggi admin ldap check`, and disable them by hand if they have"
            );
        }
        let is_group_loss_suspicious =
            first_counts.has_suspicious_group_loss() || second_counts.has_suspicious_group_loss();
        if is_group_loss_suspicious {
            tracing::warn!(
                "the directory shows no groups, so teams, admins and temporary credentials stay as they are: check \
                 `ldap.group_base`, `ldap.group_filter` and what `ldap.bind_dn` may read"
            );
        }
        // Without answers, nothing is known to have changed.
        if !results.is_empty() || is_nobody_known {
            self.report_hidden_groups(&results).await?;
        }
        for mut result in results {
            if needs_proof && result.is_absent() && !proven.contains(&result.user.id) {
                continue;
            }
            if let Some(profile) = &mut result.profile {
                profile.are_groups_hidden &= is_group_loss_suspicious || !result.user.enabled;
            }
            match self.apply_check_result(&result).await {
                Ok(()) | Err(Error::Refused(Refusal::StalePerson)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Queries the directory about each person. People for whom the query fails are left out of the result.
    async fn query_people(&self, mut persons: Vec<(PersonRecord, UserRecord)>) -> Vec<CheckResult> {
        let total = persons.len();
        let mut results = Vec::new();
        let mut last_error = None;
        for _ in 0..CONNECTIONS_MAX {
            if persons.is_empty() {
                break;
            }
            let mut connection = match self.directory.connect().await {
                Ok(connection) => connection,
                Err(error) => {
                    last_error = Some(error);
                    break;
                }
            };
            while let Some((record, user)) = persons.pop() {
                match self.query_person(&mut connection, &record).await {
                    Ok(profile) => results.push(CheckResult { record, user, profile }),
                    Err(error @ onggi_ldap::Error::Unusable(_)) => last_error = Some(error),
                    Err(error) => {
                        last_error = Some(error);
                        // Retry this person last, in case it is this query that is too slow.
                        persons.insert(0, (record, user));
                        break;
                    }
                }
            }
        }
        let unchecked = total - results.len();
        if let Some(error) = last_error
            && unchecked > 0
        {
            tracing::warn!(unchecked, %error, "cannot ask the directory about some people, who stay as they are");
        }
        results
    }

    async fn query_person(
        &self,
        connection: &mut Connection,
        record: &PersonRecord,
    ) -> onggi_ldap::Result<Option<Profile>> {
        let Some(person) = connection.by_id(record.directory_id().unwrap_or("")).await? else { return Ok(None) };
        self.profile(connection, person).await.map(Some)
    }

    async fn apply_check_result(&self, result: &CheckResult) -> Result<()> {
        let CheckResult { record, user, profile } = result;
        if let Some(profile) = profile
            && matches!(profile.verdict, Verdict::Admitted { .. })
        {
            let admin = profile.admin();
            self.end_iam_groups(result, profile).await?;
            self.sync_user(&CredentialCheck::none(), user.id, profile).await;
            if !is_current(record, user, admin) {
                self.commit_check(record, AccessVerdict::Allowed { admin }).await?;
                tracing::info!(target: "onggi::audit", user = %user.name, ?admin, "the directory vouches for the user");
            }
            return Ok(());
        }
        if let Some(profile) = profile {
            self.remember_groups(user.id, profile).await;
        }
        if user.enabled {
            self.commit_check(record, AccessVerdict::Denied).await?;
            tracing::info!(target: "onggi::audit", user = %user.name, "the directory no longer vouches for the user");
        }
        Ok(())
    }

    /// Ends the temporary credentials that have a group which the person has left, and all of them if the person has
    /// joined a group with a Deny.
    async fn end_iam_groups(&self, result: &CheckResult, profile: &Profile) -> Result<()> {
        let held = result.record.iam_groups.clone();
        if held.is_empty() || profile.are_groups_hidden {
            return Ok(());
        }
        let account = self.config().account.clone();
        let mut groups = held.clone();
        if let Some(account) = self.metadata.read_system(move |view| user_name::find(view, &account)).await? {
            let current = self.iam_groups(account.id, profile).await?;
            let read = self.metadata.read_system(move |view| {
                let ends_all = lacks_denial(view, account.id, &current, &held)?;
                Ok(held.iter().filter(|group| ends_all || !current.contains(group)).cloned().collect())
            });
            groups = read.await?;
        }
        if groups.is_empty() {
            return Ok(());
        }
        let user = &result.user;
        let left = groups.len();
        let change = PersonChange::LeaveIamGroups { user: user.id, groups };
        self.metadata.commit_system(SystemChange::ChangePerson(change)).await?;
        tracing::info!(target: "onggi::audit", user = %user.name, left, "temporary credentials end with their groups");
        Ok(())
    }

    async fn commit_check(&self, record: &PersonRecord, verdict: AccessVerdict) -> Result<()> {
        let user = record.user;
        let step = record.step;
        self.metadata.commit_system(SystemChange::ChangePerson(PersonChange::BeginCheck { user, step })).await?;
        let end = PersonChange::EndCheck { user, step: step + 1, sealed_token: None, verdict };
        self.metadata.commit_system(SystemChange::ChangePerson(end)).await.map(drop)
    }
}
