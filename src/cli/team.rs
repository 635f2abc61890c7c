//! `onggi admin team`: manages teams and their members.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum TeamCommand {
    /// Create a team, with which folders and buckets can be shared
    Create { name: String },
    /// List the teams, or the members of one team
    List { name: Option<String> },
    /// Add a user to a team
    Add { name: String, user: String },
    /// Remove a user from a team. If the team follows an LDAP or single sign-on group that the user is in, the next
    /// check adds the user again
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
            output::done(json, &say!("{} is in team {name}", "{} 님은 {name} 팀의 구성원입니다", member.user))
        }
        TeamCommand::Remove { name, user } => {
            client.delete(&format!("{}/members/{}", path(&name), segment(&user))).await?;
            output::done(json, &say!("{user} was removed from team {name}", "{user} 님을 {name} 팀에서 제외했습니다"))
        }
        TeamCommand::Delete { name } => {
            client.delete(&path(&name)).await?;
            output::done(json, &say!("team {name} was deleted", "{name} 팀을 삭제했습니다"))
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
    let headings = pick(["NAME", "MEMBERS", "FROM GROUP", "CREATED"], ["이름", "구성원", "그룹 연동", "만든 날짜"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

fn print_members(members: &[TeamMember]) -> Result<()> {
    let row = |member: &TeamMember| {
        vec![member.user.clone(), output::yes_no(member.enabled), output::yes_no(member.from_group)]
    };
    let rows: Vec<_> = members.iter().map(row).collect();
    let headings = pick(["USER", "ENABLED", "FROM GROUP"], ["사용자", "사용 중", "그룹 연동"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}
