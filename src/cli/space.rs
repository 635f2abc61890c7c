//! `onggi admin space`: manages team spaces, their quotas and their members.

use anyhow::Result;
use clap::{Subcommand, ValueEnum};

use onggi_admin::message::space::{
    CreateSpace, RenameSpace, SetSpaceMember, Space, SpaceMember, SpaceMembers, SpaceRole, Spaces, UpdateSpace,
};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::output;
use onggi_config::setting::{ByteSize, Setting};
use onggi_formats::percent::segment;

use crate::cli::user::{Quota, parse_quota};

#[derive(Debug, Subcommand)]
pub enum SpaceCommand {
    /// Create a space; use `add` to give it a manager
    Create {
        name: String,
        /// Maximum size with all revisions and the trash, like 50GiB
        #[arg(long, value_name = "SIZE", value_parser = ByteSize::parse)]
        quota: Option<ByteSize>,
    },
    /// List the spaces, or the members of one space
    List { name: Option<String> },
    /// Change the title that people see; the bucket and the WebDAV folder keep their names
    Rename { name: String, title: String },
    /// Set or remove the quota of a space
    Quota {
        name: String,
        /// A size like 50GiB, or `none`
        #[arg(value_parser = parse_quota)]
        quota: Quota,
    },
    /// Add a user or a team to a space, or change their role
    Add {
        name: String,
        member: String,
        /// Treat the name as that of a team, not of a user
        #[arg(long)]
        team: bool,
        /// Role that decides what the member may do
        #[arg(long, value_enum, default_value_t = Role::Editor)]
        role: Role,
    },
    /// Remove a user or a team from a space
    #[command(alias = "rm")]
    Remove {
        name: String,
        member: String,
        /// Treat the name as that of a team, not of a user
        #[arg(long)]
        team: bool,
    },
    /// Delete an empty space
    Delete {
        name: String,
        /// Also delete all files of the space permanently
        #[arg(long)]
        with_files: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Role {
    Viewer,
    Editor,
    Manager,
}

pub async fn run(client: &AdminClient, command: SpaceCommand, json: bool) -> Result<()> {
    let path = |name: &str| format!("/spaces/{}", segment(name));
    match command {
        SpaceCommand::Create { name, quota } => {
            let request = CreateSpace { name, quota_bytes: quota.map(|quota| quota.0) };
            let space: Space = client.post("/spaces", &request).await?;
            if json { output::print_json(&space) } else { print_spaces(&[space]) }
        }
        SpaceCommand::List { name: None } => {
            let all: Spaces = client.get("/spaces").await?;
            if json { output::print_json(&all) } else { print_spaces(&all.spaces) }
        }
        SpaceCommand::List { name: Some(name) } => {
            let all: SpaceMembers = client.get(&format!("{}/members", path(&name))).await?;
            if json { output::print_json(&all) } else { print_members(&all.members) }
        }
        SpaceCommand::Rename { name, title } => {
            let space: Space = client.put(&format!("{}/title", path(&name)), &RenameSpace { title }).await?;
            if json { output::print_json(&space) } else { print_spaces(&[space]) }
        }
        SpaceCommand::Quota { name, quota } => {
            let quota_bytes = match quota {
                Quota::None => None,
                Quota::Bytes(bytes) => Some(bytes),
            };
            let space: Space = client.patch(&path(&name), &UpdateSpace { quota_bytes }).await?;
            if json { output::print_json(&space) } else { print_spaces(&[space]) }
        }
        SpaceCommand::Add { name, member, team, role } => {
            let role = match role {
                Role::Viewer => SpaceRole::Viewer,
                Role::Editor => SpaceRole::Editor,
                Role::Manager => SpaceRole::Manager,
            };
            let request = SetSpaceMember { name: member, team, role };
            let added: SpaceMember = client.post(&format!("{}/members", path(&name)), &request).await?;
            if json { output::print_json(&added) } else { print_members(&[added]) }
        }
        SpaceCommand::Remove { name, member, team } => {
            let kind = if team { "teams" } else { "members" };
            client.delete(&format!("{}/{kind}/{}", path(&name), segment(&member))).await?;
            output::done(
                json,
                &say!("{member} was removed from space {name}", "{name} 팀 공간에서 {member} 구성원을 제외했습니다"),
            )
        }
        SpaceCommand::Delete { name, with_files } => {
            client.delete(&format!("{}?with_files={with_files}", path(&name))).await?;
            output::done(json, &say!("space {name} was deleted", "{name} 팀 공간을 삭제했습니다"))
        }
    }
}

fn print_spaces(spaces: &[Space]) -> Result<()> {
    let row = |space: &Space| {
        vec![
            space.name.clone(),
            output::yes_no(space.enabled),
            output::bytes(space.used_bytes),
            output::quota(space.quota_bytes),
            output::time(space.created_ms),
            space.title.clone(),
        ]
    };
    let rows: Vec<_> = spaces.iter().map(row).collect();
    let headings = pick(
        ["NAME", "ENABLED", "USED", "QUOTA", "CREATED", "TITLE"],
        ["이름", "사용 중", "사용량", "할당량", "만든 날짜", "표시 이름"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

fn print_members(members: &[SpaceMember]) -> Result<()> {
    let row = |member: &SpaceMember| {
        let kind = if member.team { "team" } else { "user" };
        vec![member.name.clone(), language::kind(kind), format!("{:?}", member.role).to_lowercase()]
    };
    let rows: Vec<_> = members.iter().map(row).collect();
    let headings = pick(["MEMBER", "TYPE", "ROLE"], ["구성원", "종류", "권한"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}
