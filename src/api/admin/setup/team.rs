//! The teams of a setup document. Existing members that the document does not list stay in the team.

use anyhow::{Result, anyhow, ensure};
use onggi_cluster::metadata::names::check_team_name;

use crate::setup::apply::{Run, existing, ignore_already_exists};
use crate::setup::fields::{Entry, Value};

#[derive(Debug)]
pub struct Team {
    pub location: String,
    name: String,
    members: Vec<String>,
}

impl Team {
    pub fn parse(entry: &Entry) -> Result<Self> {
        entry.check_keys("members")?;
        let location = entry.location();
        let name = entry.name.clone();
        check_team_name(&name).map_err(|problem| anyhow!("{location}: {problem}"))?;
        Ok(Self { location, name, members: entry.read("members", Value::list)?.unwrap_or_default() })
    }

    pub async fn apply(&self, run: &mut Run<'_>) -> Result<()> {
        let api = run.api;
        let name = &self.name;
        let teams = &api.services.teams;
        let mut users = Vec::new();
        for member in &self.members {
            let is_declared = run.declares_user(member);
            let user = existing(api.services.identity.user_by_name(member).await)?;
            ensure!(user.is_some() || is_declared, "a member is not a user: declare it in [users.{member}]");
            users.push((member, user.map(|user| user.id)));
        }
        if existing(teams.by_name(name).await)?.is_none() {
            if !run.record_change(format!("create team {name}")) {
                return Ok(());
            }
            ignore_already_exists(teams.create(name).await)?;
        }
        let team = teams.by_name(name).await?.id;
        let current_members = teams.members(team).await?;
        for (member, user) in users {
            let is_member =
                current_members.iter().any(|current| Some(current.user.id) == user && !current.is_from_group);
            // Only in a dry run can the user not exist yet.
            if !is_member
                && run.record_change(format!("add user {member} to team {name}"))
                && let Some(user) = user
            {
                teams.add(team, user).await?;
            }
        }
        Ok(())
    }
}
