//! `onggi admin clock`: lets the operator confirm that a machine's clock is right.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::ConfirmedClock;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;

#[derive(Debug, Subcommand)]
pub enum ClockCommand {
    /// Trust the machine's clock after a jump. From then on, this clock decides which data has expired and is deleted,
    /// and which locks have ended
    Confirm,
}

pub async fn run(client: &AdminClient, command: ClockCommand, json: bool) -> Result<()> {
    let ClockCommand::Confirm = command;
    let confirmed: ConfirmedClock = client.post("/clock/confirm", &serde_json::json!({})).await?;
    if json {
        return output::print_json(&confirmed);
    }
    println!("The machine's clock is trusted. It shows {}.", output::time(confirmed.time_ms));
    Ok(())
}
