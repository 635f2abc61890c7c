//! The team service manages teams and their members, and turns directory groups into teams (docs/files/teams.md). It
//! resolves names as people type them, and bounds how stale the cache of a user's teams may be. The cluster's `apply`
//! enforces the limits; `drive::shares` and `access` decide what a team may access.
//!
//! Invariants: a user who leaves a team loses its access on every node within a second. Every removal from a team goes
//! through a `Departure`.

use std::collections::BTreeSet;
use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::team::{self, Plan, TeamChange, TeamName, TeamRecord};
use onggi_cluster::metadata::account::{UserRecord, query};
use onggi_cluster::metadata::backup;
use onggi_cluster::metadata::names::check_team_name;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use tokio_util::sync::CancellationToken;

use crate::access::credential_check::CredentialCheck;
use crate::accounts::user_name;
use crate::drive::departure::{Departure, postponed};
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

/// The most groups that are processed together. This bounds the size of a command.
const GROUPS_MAX: usize = 1_000;

/// The service that manages teams. It is cheap to clone.
#[derive(Clone)]
pub struct TeamService {
    metadata: MetadataAccess,
}

pub struct TeamMember {
    pub user: UserRecord,
    pub is_from_group: bool,
}

impl TeamService {
    pub(crate) fn new(metadata: MetadataAccess) -> Self {
        Self { metadata }
    }

    /// Creates a team. The name must have passed `check_team_name`.
    pub async fn create(&self, name: &str) -> Result<()> {
        self.commit(TeamChange::CreateTeam { name: team_name(name.to_owned()) }).await
    }

    pub async fn delete(&self, check: &CredentialCheck, team: UserId) -> Result<()> {
        let members = self.metadata.read_system(move |view| team::members(view, team, usize::MAX)).await?;
        self.commit_departure(check, team, members, TeamChange::DeleteTeam { team }).await
    }

    pub async fn add(&self, team: UserId, user: UserId) -> Result<()> {
        self.commit(TeamChange::AddToTeam { team, user }).await
    }

    pub async fn remove(&self, check: &CredentialCheck, team: UserId, user: UserId) -> Result<()> {
        let membership = self.metadata.read_system(move |view| team::membership(view, team, user)).await?;
        let leaving = if membership.is_some() { vec![user] } else { Vec::new() };
        self.commit_departure(check, team, leaving, TeamChange::RemoveFromTeam { team, user }).await
    }

    /// The job that ends the shares inside spaces that were unavailable when people left their teams.
    pub async fn finish_departures(self, stop: CancellationToken) {
        postponed::run(self.metadata, stop).await;
    }

    /// Returns all teams, in the order of their names.
    pub async fn list(&self) -> Result<Vec<TeamRecord>> {
        let mut teams = self.metadata.read_system(team::teams).await?;
        teams.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        Ok(teams)
    }

    pub async fn by_name(&self, name: &str) -> Result<TeamRecord> {
        let name = name.to_owned();
        self.metadata.read_system(move |view| find(view, &name)).await?.ok_or(Error::Refused(Refusal::NoSuchTeam))
    }

    /// Returns the members, in the order of their names.
    pub async fn members(&self, id: UserId) -> Result<Vec<TeamMember>> {
        let found = self.metadata.read_system(move |view| {
            let mut members: Vec<TeamMember> = Vec::new();
            for user in team::members(view, id, usize::MAX)? {
                let is_from_group = team::membership(view, id, user)?.is_some_and(|member| member.is_from_group);
                members.extend(query::user(view, user)?.map(|user| TeamMember { user, is_from_group }));
            }
            members.sort_unstable_by(|one, other| one.user.name.cmp(&other.user.name));
            Ok(members)
        });
        found.await
    }

    /// Sets the user's group-derived memberships to exactly these groups, and creates missing teams. A group is skipped
    /// if its name is not a valid team name or belongs to another team. Writes nothing if nothing has changed.
    pub async fn sync_group_teams(&self, check: &CredentialCheck, user: UserId, groups: Vec<String>) -> Result<()> {
        let groups = valid_names(groups);
        let names = groups.clone();
        let plan = self.metadata.read_system(move |view| team::plan(view, user, &names)).await?;
        // People must still be able to sign in during an upgrade. Nobody is in a team until the upgrade has finished.
        if plan == Plan::default()
            || (plan.leave.is_empty() && self.metadata.require_level(SystemChange::TEAMS_LEVEL).await.is_err())
        {
            return Ok(());
        }
        let departure = Departure::from_teams(&self.metadata, check.clone(), plan.leave.clone(), vec![user]).await?;
        departure
            .with_joined_teams(plan.join.clone())
            .run_with(self.commit(TeamChange::FollowGroups { user, groups }))
            .await?;
        let joined = plan.join.len() + plan.create.len();
        let left = plan.leave.len();
        tracing::info!(target: "onggi::audit", user = user.0, joined, left, "the user's teams follow their groups");
        Ok(())
    }

    /// Like `sync_group_teams`, for a directory, whose names are not case-sensitive: a group keeps its team under any
    /// spelling. A group in `hidden` keeps the user in its team, but does not add the user to it.
    pub(crate) async fn sync_directory_teams(
        &self,
        check: &CredentialCheck,
        user: UserId,
        groups: Vec<String>,
        hidden: Vec<String>,
    ) -> Result<()> {
        let read = self.metadata.read_system(move |view| {
            let mut names = Vec::new();
            for group in &groups {
                let team = find(view, group)?.filter(|team| team.name.to_lowercase() == group.to_lowercase());
                let is_member = match &team {
                    Some(team) => team::membership(view, team.id, user)?.is_some(),
                    None => false,
                };
                if is_member || !hidden.contains(group) {
                    names.push(team.map_or_else(|| group.clone(), |team| team.name));
                }
            }
            Ok(names)
        });
        self.sync_group_teams(check, user, read.await?).await
    }

    /// Creates the teams that `sync_group_teams` would, without members. Writes nothing if none is missing.
    pub(crate) async fn create_for_groups(&self, groups: Vec<String>) -> Result<()> {
        let names = valid_names(groups);
        let read = self.metadata.read_system(move |view| match backup::restore(view)? {
            // During a restore, the ids must stay free for the users and teams of the backup.
            Some(_) => Ok(Vec::new()),
            None => team::missing(view, &names),
        });
        let groups: Vec<TeamName> = read.await?;
        if groups.is_empty() {
            return Ok(());
        }
        let created = groups.len();
        self.commit(TeamChange::CreateForGroups { groups }).await?;
        tracing::info!(target: "onggi::audit", created, "groups of the directory have become teams");
        Ok(())
    }

    /// Returns the teams that the user is in now.
    pub(crate) async fn teams_of_user(&self, user: UserId) -> Result<Vec<UserId>> {
        self.look_up_teams(user, false).await
    }

    async fn look_up_teams(&self, user: UserId, may_be_stale: bool) -> Result<Vec<UserId>> {
        let memberships = self.metadata.look_up(move |view| team::teams_of(view, user), move |_| may_be_stale).await?;
        let teams: Vec<UserId> = memberships.found.into_iter().map(|(team, _)| team).collect();
        self.metadata.teams.put(memberships.read_at, user, teams.clone());
        Ok(teams)
    }

    /// Like `teams_of_user`, but may return a cached result, which is no older than cached credentials.
    pub(crate) async fn cached_teams_of_user(&self, user: UserId) -> Result<Vec<UserId>> {
        match self.metadata.teams.get(&user, Instant::now()) {
            Some(teams) => Ok(teams),
            None => self.look_up_teams(user, true).await,
        }
    }

    /// Returns whether the user is in the team. Only a positive answer comes from the cache, because the user may just
    /// have joined through another node.
    pub(crate) async fn has_member(&self, team: UserId, user: UserId) -> Result<bool> {
        let is_cached_member =
            self.metadata.teams.get(&user, Instant::now()).is_some_and(|teams| teams.contains(&team));
        Ok(is_cached_member || self.teams_of_user(user).await?.contains(&team))
    }

    async fn commit_departure(
        &self,
        check: &CredentialCheck,
        team: UserId,
        users: Vec<UserId>,
        change: TeamChange,
    ) -> Result<()> {
        let departure = Departure::from_teams(&self.metadata, check.clone(), vec![team], users).await?;
        departure.run_with(self.commit(change)).await
    }

    /// Commits a change and clears the cache, so that the change takes effect on this node at once.
    async fn commit(&self, change: TeamChange) -> Result<()> {
        let outcome = self.metadata.commit_system(SystemChange::ChangeTeam(change)).await;
        self.metadata.teams.clear();
        outcome.map(drop)
    }
}

fn valid_names(groups: Vec<String>) -> Vec<TeamName> {
    let valid: BTreeSet<String> = groups.into_iter().filter(|group| check_team_name(group).is_ok()).collect();
    valid.into_iter().take(GROUPS_MAX).map(team_name).collect()
}

fn team_name(name: String) -> TeamName {
    TeamName { key: user_name::key(&name), name }
}

/// Finds a team by any spelling of its name.
pub(crate) fn find(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<TeamRecord>> {
    team::team_by_key(view, &user_name::key(typed))
}

/// Returns the groups that match one of the patterns. In a pattern, `*` stands for any text. Keycloak writes the path
/// of a group, so a slash at the beginning is dropped.
pub fn matching_groups(patterns: &[String], groups: &[String]) -> Vec<String> {
    let is_match = |group: &&str| patterns.iter().any(|pattern| matches_glob(pattern.trim_start_matches('/'), group));
    groups.iter().map(|group| group.trim_start_matches('/')).filter(is_match).map(str::to_owned).collect()
}

fn matches_glob(pattern: &str, name: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let Some(between) = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last)) else { return false };
    middle.split('*').try_fold(between, |rest, part| rest.split_once(part).map(|(_, after)| after)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_choose_groups() {
        let groups = ["/eng/web", "eng", "team-a-x", "team-x", "aba"].map(String::from);
        let chosen = |pattern: &str| matching_groups(&[pattern.to_owned()], &groups).join(" ");
        assert_eq!(
            ["eng", "/eng/*", "team-*-x", "*a*-*"].map(chosen),
            ["eng", "eng/web", "team-a-x", "team-a-x team-x"]
        );
        assert_eq!(["ab*ba", "ENG", "*"].map(chosen), ["", "", "eng/web eng team-a-x team-x aba"]);
        assert!(matching_groups(&[], &groups).is_empty());
    }

    #[test]
    fn names_of_teams() {
        for good in ["Domain Users", "eng/web", "R&D (Seoul)", "개발팀"] {
            assert!(check_team_name(good).is_ok(), "{good}");
        }
        for bad in ["", "..", " a", "a\n", "#7", "<b>", "a*", &"x".repeat(101)] {
            assert!(check_team_name(bad).is_err(), "{bad}");
        }
    }
}
