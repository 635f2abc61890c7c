//! Command line of the `onggi` binary: defines the top-level commands and calls the module of each.
//! Commands under `admin` and `drive` call a running node over HTTPS; `recover` works on the files of stopped nodes.

// Declared first, because the other modules use its `print!` and `println!` macros.
#[macro_use]
mod output;

mod admin;
mod bucket;
mod cluster;
mod drive;
mod encryption_key;
mod group;
mod https;
mod import;
mod key;
mod node;
mod notification_target;
mod outbox;
mod password;
mod progress;
mod recover;
mod region;
mod scrub;
pub mod server;
mod status;
mod token;
mod user;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::config::reference;

#[derive(Debug, Parser)]
#[command(name = "onggi", version = env!("ONGGI_VERSION"), about = "A self-hosted, S3-compatible object store")]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node
    Server(server::ServerArguments),
    /// Administer a cluster: users, access keys, buckets, nodes and status
    Admin(admin::AdminArguments),
    /// Work with the files in your drive: upload, download, sync and share
    Drive(drive::DriveArguments),
    /// Recover stopped nodes: restore groups that permanently lost their majority, or reset the root credentials
    #[command(subcommand)]
    Recover(recover::RecoverCommand),
    /// Print the reference of all settings (docs/configuration.md)
    ConfigReference,
    /// Print the script that completes `onggi` commands in a shell
    Completion { shell: Shell },
    /// Write a manual page for each command into a directory
    #[command(hide = true)]
    ManPages { directory: PathBuf },
}

impl Cli {
    /// Parses the arguments, runs the command and returns the exit code of the process.
    pub async fn main() -> ExitCode {
        let cli = match Self::try_parse() {
            Ok(cli) => cli,
            Err(error) => return output::misused(&error),
        };
        let json = match &cli.command {
            Command::Admin(arguments) => arguments.connection.json,
            Command::Drive(arguments) => arguments.json,
            _ => false,
        };
        match cli.run().await {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => output::fail(&error, json),
        }
    }

    async fn run(self) -> anyhow::Result<()> {
        match self.command {
            Command::Server(arguments) => server::run(arguments).await,
            Command::Admin(arguments) => admin::run(arguments).await,
            Command::Drive(arguments) => drive::run(arguments).await,
            Command::Recover(command) => recover::run(command).await,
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
