//! Command line of the `onggi` binary: defines the top-level commands and calls the module of each.
//! Commands under `admin` and `drive` call a running node over HTTPS; `recover` works on the files of stopped nodes.

mod admin;
mod apply;
mod bucket;
mod clock;
mod cluster;
mod encryption_key;
mod group;
mod key;
mod key_range;
mod korean;
mod ldap;
mod limit;
mod lost;
mod mail;
mod master_key;
mod minio_rights;
mod node;
mod notification_target;
mod outbox;
mod plan;
mod recover;
mod region;
mod remote;
mod scrub;
mod second_factor;
pub mod server;
mod space;
mod status;
mod team;
mod tier;
mod token;
mod trace;
mod user;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use onggi_cli_support::language;
use onggi_config::reference;

#[derive(Debug, Parser)]
#[command(name = "onggi", version = env!("ONGGI_VERSION"), about = "A self-hosted, S3-compatible object store")]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start the server on this machine
    Server(server::ServerArguments),
    /// Administer a cluster: users, access keys, buckets, disks and status
    Admin(admin::AdminArguments),
    /// Work with the files in your drive: upload, download, sync and share
    Drive(onggi_drive_client::DriveArguments),
    /// Recover a stopped cluster: restore groups that permanently lost their majority, or reset the root credentials
    #[command(subcommand)]
    Recover(recover::RecoverCommand),
    /// Check a configuration without starting the server
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print the reference of all settings (docs/reference/configuration.md)
    ConfigReference,
    /// Print the script that completes `onggi` commands in a shell
    Completion { shell: Shell },
    /// Write a manual page for each command into a directory
    #[command(hide = true)]
    ManPages { directory: PathBuf },
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Check the settings and the files that they name. This command takes the same options as `onggi server`
    Check(server::ServerArguments),
}

/// Subcommand names of other tools, each with the subcommand that it is an alias for wherever the name is not already
/// taken.
const ALIASES: [(&str, &str); 8] = [
    ("ls", "list"),
    ("add", "create"),
    ("create", "add"),
    ("rm", "delete"),
    ("rm", "remove"),
    ("remove", "delete"),
    ("delete", "remove"),
    ("info", "status"),
];

fn with_aliases(command: clap::Command) -> clap::Command {
    let taken =
        |sub: &clap::Command| sub.get_all_aliases().chain([sub.get_name()]).map(str::to_owned).collect::<Vec<_>>();
    let taken: Vec<String> = command.get_subcommands().flat_map(taken).collect();
    command.mut_subcommands(|sub| {
        let is_free =
            |(alias, name): &(&str, &str)| *name == sub.get_name() && !taken.iter().any(|taken| taken == alias);
        let aliases: Vec<&str> = ALIASES.into_iter().filter(is_free).map(|(alias, _)| alias).collect();
        with_aliases(sub).aliases(aliases)
    })
}

/// How long the exit waits for threads, because a disk that hangs would block them forever.
const THREADS_WAIT_MAX: Duration = Duration::from_secs(5);

impl Cli {
    /// Parses the arguments, runs the command and returns the exit code of the process.
    pub fn main() -> ExitCode {
        let runtime = match tokio::runtime::Runtime::new().context("cannot start threads") {
            Ok(runtime) => runtime,
            Err(error) => return onggi_cli_support::output::fail(&error, false),
        };
        let code = runtime.block_on(Self::parse_and_run());
        runtime.shutdown_timeout(THREADS_WAIT_MAX);
        code
    }

    async fn parse_and_run() -> ExitCode {
        let arguments: Vec<_> = std::env::args_os().collect();
        if let Some(version) = onggi_minio::version(&arguments) {
            println!("{version}");
            return ExitCode::SUCCESS;
        }
        if korean::is_translated(&arguments) {
            language::use_user_language();
        }
        let command = if language::is_korean() { korean::with_help(Self::command()) } else { Self::command() };
        let parsed = with_aliases(command).try_get_matches().and_then(|matches| Self::from_arg_matches(&matches));
        if let Some(start) = onggi_minio::Start::parse(&arguments, parsed.is_ok(), std::env::vars) {
            let served = async { server::run_as_minio(start?).await };
            return served
                .await
                .map_or_else(|error| onggi_cli_support::output::fail(&error, false), |()| ExitCode::SUCCESS);
        }
        let cli = match parsed {
            Ok(cli) => cli,
            Err(error) if language::is_korean() => return korean::report_usage_error(&error),
            Err(error) => return onggi_cli_support::output::report_usage_error(&error),
        };
        let json = match &cli.command {
            Command::Admin(arguments) => arguments.connection.json,
            Command::Drive(arguments) => arguments.json,
            _ => false,
        };
        match cli.run().await {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => onggi_cli_support::output::fail(&error, json),
        }
    }

    async fn run(self) -> anyhow::Result<()> {
        match self.command {
            Command::Server(arguments) => server::run(arguments).await,
            Command::Admin(arguments) => admin::run(arguments).await,
            Command::Drive(arguments) => onggi_drive_client::run(arguments).await,
            Command::Recover(command) => recover::run(command).await,
            Command::Config(ConfigCommand::Check(arguments)) => server::check(arguments),
            Command::ConfigReference => {
                print!("{}", reference::markdown());
                Ok(())
            }
            Command::Completion { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Self::command(), "onggi", &mut script);
                print!("{}", String::from_utf8(script)?);
                Ok(())
            }
            Command::ManPages { directory } => clap_mangen::generate_to(Self::command(), &directory)
                .with_context(|| format!("writing manual pages into {}", directory.display())),
        }
    }
}

#[cfg(test)]
mod cli_test;
#[cfg(test)]
mod reference_test;
