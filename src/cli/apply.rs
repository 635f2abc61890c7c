//! `onggi admin apply`: has the cluster apply a setup document.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use onggi_admin::message::{AppliedSetup, ApplySetup};
use onggi_admin::setup;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::text::counted;

#[derive(Debug, Args)]
pub struct ApplyArguments {
    /// TOML file to apply. The files and variables that it names are read on this machine
    file: PathBuf,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(client: &AdminClient, arguments: ApplyArguments, json: bool) -> Result<()> {
    let ApplyArguments { file, dry_run } = arguments;
    let (_, request) = setup::read_file(&file)?;
    let applied: AppliedSetup = client.post("/setup", &ApplySetup { dry_run, ..request }).await?;
    if json {
        return output::print_json(&applied);
    }
    for change in &applied.changes {
        println!("{change}");
    }
    println!("{} {}.", counted(applied.changes.len(), "change", "changes"), if dry_run { "to make" } else { "made" });
    Ok(())
}
