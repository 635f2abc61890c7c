//! `onggi admin team`: manages teams and their members.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};
use onggi_base::percent::segment;
use onggi_client::https::AdminClient;
use onggi_client::output;

#[derive(Debug, Subcommand)]
pub enum TeamCommand {
    /// Create a team, with which folders and buckets can be shared
    Create { name: String },
    /// List the teams, or the members of one
    List { name: Option<String> },
    /// Add a user to a team
    Add { name: String, user: String },
    /// Remove a user from a team; a member of its group comes back at the next check
    #[command(alias = "rm")]
    Remove { name: String, user: String },
    /// Delete a team, and end all shares with it
    Delete { name: String },
}

pub async fn run(client: &AdminClient, command: TeamCommand, json: bool) -> Result<()> {
    let path = |name: &str| format!("/teams/{}", segment(name));
    match command {
        TeamCommand::Create { name } => {
            let team: Team = client.post("/teams", &CreateTeam { name }).await?;
            if json { output::print_json(&team) } else { print_teams(&[team]) }
        }
        TeamCommand::List { name: None } => {
            let all: Teams = client.get("/teams").await?;
            if json { output::print_json(&all) } else { print_teams(&all.teams) }
        }
        TeamCommand::List { name: Some(name) } => {
            let all: TeamMembers = client.get(&format!("{}/members", path(&name))).await?;
            if json { output::print_json(&all) } else { print_members(&all.members) }
        }
        TeamCommand::Add { name, user } => {
            let member: TeamMember = client.post(&format!("{}/members", path(&name)), &AddTeamMember { user }).await?;
            output::done(json, &format!("{} is in team {name}", member.user))
        }
        TeamCommand::Remove { name, user } => {
            client.delete(&format!("{}/members/{}", path(&name), segment(&user))).await?;
            output::done(json, &format!("{user} was removed from team {name}"))
        }
        TeamCommand::Delete { name } => {
            client.delete(&path(&name)).await?;
            output::done(json, &format!("team {name} was deleted"))
        }
    }
}

fn print_teams(teams: &[Team]) -> Result<()> {
    let row = |team: &Team| {
        vec![
            team.name.clone(),
            team.member_count.to_string(),
            output::yes_no(team.from_group),
            output::time(team.created_ms),
        ]
    };
    let rows: Vec<_> = teams.iter().map(row).collect();
    print!("{}", output::table(&["NAME", "MEMBERS", "FROM GROUP", "CREATED"], &rows));
    Ok(())
}

fn print_members(members: &[TeamMember]) -> Result<()> {
    let row = |member: &TeamMember| {
        vec![member.user.clone(), output::yes_no(member.enabled), output::yes_no(member.from_group)]
    };
    let rows: Vec<_> = members.iter().map(row).collect();
    print!("{}", output::table(&["USER", "ENABLED", "FROM GROUP"], &rows));
    Ok(())
}
