//! `onggi admin user`: manages users, their passwords and their quotas.

use std::io::IsTerminal;

use anyhow::{Result, bail};
use clap::Subcommand;
use onggi_admin::message::{CreateUser, HandOver, Handover, RateLimitKind, UpdateUser, User, Users};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::{output, password};
use onggi_cluster::id::UserId;
use onggi_config::setting::{ByteSize, Setting};
use onggi_formats::percent::segment;
use onggi_services::account_id;

use crate::cli::{limit, second_factor};

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user; use `onggi admin key create` to create an access key for them
    Create {
        name: String,
        /// Allow the user to use the admin API
        #[arg(long)]
        admin: bool,
        /// Maximum total size of the user's buckets, like 50GiB
        #[arg(long, value_name = "SIZE", value_parser = ByteSize::parse)]
        quota: Option<ByteSize>,
        /// Ask for a password, so that the user can sign in to their drive
        #[arg(long)]
        password: bool,
        /// Read the password from standard input
        #[arg(long)]
        password_stdin: bool,
    },
    /// Set the password for a user's drive. This signs the user out everywhere and revokes their app passwords
    SetPassword {
        name: String,
        /// Read the password from standard input instead of asking for it
        #[arg(long)]
        password_stdin: bool,
    },
    /// Show, require and reset second factors
    SecondFactor {
        #[command(subcommand)]
        command: second_factor::FactorCommand,
    },
    /// List all users
    List,
    /// Enable a disabled user
    Enable { name: String },
    /// Disable a user and refuse all of their requests; their data is kept
    Disable { name: String },
    /// Set or remove the quota of a user
    Quota {
        name: String,
        /// A size like 50GiB, or `none`
        #[arg(value_parser = parse_quota)]
        quota: Quota,
    },
    /// Limit the requests and bytes per second of a user; an option that is left out keeps its limit
    Limit {
        name: String,
        #[command(flatten)]
        rates: limit::Rates,
    },
    /// Delete a user and their access keys. If the user has files or buckets, an option must say what to do with them
    Delete {
        name: String,
        /// Also delete the user's drive and buckets with all of their contents
        #[arg(long)]
        with_files: bool,
        /// Copy the files of the user's drive to a folder of this other user or team space first
        #[arg(long, value_name = "USER", conflicts_with = "with_files")]
        give_files_to: Option<String>,
    },
}

#[derive(Clone, Copy, Debug)]
pub enum Quota {
    None,
    Bytes(u64),
}

pub fn parse_quota(text: &str) -> Result<Quota, String> {
    match text {
        "none" => Ok(Quota::None),
        _ => ByteSize::parse(text).map(|size| Quota::Bytes(size.0)).map_err(|fix| format!("{fix}, or `none`")),
    }
}

pub async fn run(client: &AdminClient, command: UserCommand, json: bool) -> Result<()> {
    match command {
        UserCommand::Create { name, admin, quota, password, password_stdin } => {
            let password =
                (password || password_stdin).then(|| password::read_new(password_stdin, &name)).transpose()?;
            let request = CreateUser { name, admin, quota_bytes: quota.map(|quota| quota.0), password };
            let user: User = client.post("/users", &request).await?;
            print_users(vec![user], json)
        }
        UserCommand::SetPassword { name, password_stdin } => {
            let password = Some(password::read_new(password_stdin, &name)?);
            update(client, &name, &UpdateUser { password, ..UpdateUser::default() }, json).await
        }
        UserCommand::SecondFactor { command } => second_factor::run(client, command, json).await,
        UserCommand::List => {
            let Users { users } = client.get("/users").await?;
            print_users(users, json)
        }
        UserCommand::Enable { name } => set_enabled(client, &name, true, json).await,
        UserCommand::Disable { name } => set_enabled(client, &name, false, json).await,
        UserCommand::Quota { name, quota } => {
            let request = match quota {
                Quota::None => UpdateUser { remove_quota: true, ..UpdateUser::default() },
                Quota::Bytes(bytes) => UpdateUser { quota_bytes: Some(bytes), ..UpdateUser::default() },
            };
            update(client, &name, &request, json).await
        }
        UserCommand::Limit { name, rates } => limit::set(client, RateLimitKind::User, name, rates, json).await,
        UserCommand::Delete { name, with_files: _, give_files_to: Some(to) } => {
            hand_over(client, &name, to, json).await
        }
        UserCommand::Delete { name, with_files, give_files_to: None } => {
            // Sent only when it is set, because nodes of older releases ignore it.
            let query = if with_files { "?with_files=true" } else { "" };
            client.delete(&format!("/users/{}{query}", segment(&name))).await?;
            let files = if with_files {
                pick(" with all files and buckets", " 모든 파일 및 버킷과 함께")
            } else {
                ""
            };
            output::done(json, &say!("user {name} was deleted{files}", "{name} 사용자를{files} 삭제했습니다"))
        }
    }
}

/// Polls the transfer of the files until it is complete. After an interruption, the same command continues it.
async fn hand_over(client: &AdminClient, name: &str, to: String, json: bool) -> Result<()> {
    let path = format!("/users/{}/handover", segment(name));
    let request = HandOver { to };
    loop {
        let handover: Handover = client.post(&path, &request).await?;
        if let Some(problem) = handover.problem {
            let problem = language::current().refusal("", &handover.problem_detail.unwrap_or_else(|| problem.into()));
            bail!(say!(
                "{problem}; user {name} is disabled, but nothing was deleted. Run the same command again to continue, or \
                 `onggi admin user enable` to cancel",
                "{problem} {name} 사용자는 사용 중지되었지만 아무것도 삭제되지 않았습니다. 계속하려면 같은 명령을 \
                 다시 실행하고, 취소하려면 `onggi admin user enable`을 실행하세요"
            ));
        }
        if handover.done {
            let to = &request.to;
            let folder = &handover.folder;
            return output::done(
                json,
                &say!(
                    "user {name} was deleted; the files are in `{folder}` in {to}'s drive",
                    "{name} 사용자를 삭제했습니다. 파일은 {to}의 드라이브 `{folder}`에 있습니다"
                ),
            );
        }
        if std::io::stderr().is_terminal() {
            eprintln!(
                "{}",
                say!(
                    "copied {} of {}, {} of {}",
                    "{1} 중 {0}개, {3} 중 {2} 복사함",
                    handover.files_done,
                    output::files(handover.files),
                    output::bytes(handover.bytes_done),
                    output::bytes(handover.bytes)
                )
            );
        }
    }
}

async fn set_enabled(client: &AdminClient, name: &str, enabled: bool, json: bool) -> Result<()> {
    update(client, name, &UpdateUser { enabled: Some(enabled), ..UpdateUser::default() }, json).await
}

async fn update(client: &AdminClient, name: &str, request: &UpdateUser, json: bool) -> Result<()> {
    let user: User = client.patch(&format!("/users/{}", segment(name)), request).await?;
    print_users(vec![user], json)
}

fn print_users(users: Vec<User>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&Users { users });
    }
    let row = |user: &User| {
        vec![
            user.name.clone(),
            account_id(UserId(user.id)),
            output::yes_no(user.enabled),
            output::yes_no(user.admin),
            output::quota(user.quota_bytes),
            output::time(user.created_ms),
        ]
    };
    let rows: Vec<_> = users.iter().map(row).collect();
    let headings = pick(
        ["NAME", "ACCOUNT", "ENABLED", "ADMIN", "QUOTA", "CREATED"],
        ["이름", "계정", "사용 중", "관리자", "할당량", "만든 날짜"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}
