//! `onggi admin scrub`: starts a scrub, which verifies all data on a node's disk, and shows its progress.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::Scrub;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::text::counted;

#[derive(Debug, Subcommand)]
pub enum ScrubCommand {
    /// Start verifying all data on the machine's disks
    Start,
    /// Show the progress and the result of the scrub
    Status,
}

pub async fn run(client: &AdminClient, command: ScrubCommand, json: bool) -> Result<()> {
    let scrub: Scrub = match command {
        ScrubCommand::Start => client.post("/scrub", &serde_json::json!({})).await?,
        ScrubCommand::Status => client.get("/scrub").await?,
    };
    if json {
        return output::print_json(&scrub);
    }
    if matches!(command, ScrubCommand::Start) {
        println!("The scrub has started. Run `onggi admin scrub status` to see its progress.");
        return Ok(());
    }
    println!("{}", describe(&scrub));
    Ok(())
}

pub fn describe(scrub: &Scrub) -> String {
    let found = format!(
        "{} verified, {} found",
        output::bytes(scrub.bytes),
        counted(scrub.errors, "damaged chunk", "damaged chunks")
    );
    match (scrub.running, scrub.finished_ms) {
        (true, _) => format!(
            "running since {}: {} of {} extents, {found}",
            output::time(scrub.started_ms),
            scrub.extents_done,
            scrub.extents_total
        ),
        (false, 0) => "no scrub has finished yet".into(),
        (false, finished_ms) => format!("finished at {}: {found}", output::time(finished_ms)),
    }
}
