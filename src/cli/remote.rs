//! `onggi admin remote`: manages remotes, and makes them mirrors, sources and tiers.

mod manage;
mod mirror;
pub(super) mod source;

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::SetTier;
use onggi_cli_support::https::AdminClient;

use crate::cli::tier;

#[derive(Debug, Subcommand)]
pub enum RemoteCommand {
    #[command(flatten)]
    Manage(manage::ManageCommand),
    /// Put the objects of a storage class on a remote
    Tier { class: String, name: String },
    #[command(flatten)]
    Mirror(mirror::MirrorCommand),
    /// Serve the objects of a remote from a bucket and fetch them, or show how far that is
    Source(source::SourceArguments),
}

pub async fn run(client: &AdminClient, command: RemoteCommand, json: bool) -> Result<()> {
    match command {
        RemoteCommand::Manage(command) => manage::run(client, command, json).await,
        RemoteCommand::Tier { class, name } => {
            tier::set(client, &class, &SetTier { remote: Some(name), ..SetTier::default() }, json).await
        }
        RemoteCommand::Mirror(command) => mirror::run(client, command, json).await,
        RemoteCommand::Source(arguments) => source::run(client, arguments, json).await,
    }
}
