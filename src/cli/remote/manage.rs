//! The commands that add, list, check, update and remove remotes.

use anyhow::Result;
use clap::Subcommand;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum ManageCommand {
    /// Remove a remote that is neither a source nor a tier. Its objects stay where they are
    Remove { name: String },
}

pub async fn run(client: &AdminClient, command: ManageCommand, json: bool) -> Result<()> {
    match command {
        ManageCommand::Remove { name } => {
            client.delete(&format!("/remotes/{}", segment(&name))).await?;
            output::done(json, &format!("remote {name} was removed"))
        }
    }
}
