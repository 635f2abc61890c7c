//! `onggi admin trace`: shows the requests of all machines as they finish, or the last slow and failed requests.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use onggi_admin::message::hosts::Requests;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_observability::recent::Finished;

const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct TraceArguments {
    /// Show the last slow or failed requests, and exit
    #[arg(long)]
    notable: bool,
}

pub async fn run(client: &AdminClient, TraceArguments { notable }: TraceArguments, json: bool) -> Result<()> {
    let mut after = String::new();
    loop {
        let Requests { requests, next, missed } =
            client.get(&format!("/requests?notable={notable}&after={after}")).await?;
        if missed > 0 {
            eprintln!("{missed} requests were too many to show");
        }
        for request in requests {
            println!("{}", if json { serde_json::to_string(&request)? } else { line(&request) });
        }
        if notable {
            return Ok(());
        }
        after = next;
        tokio::time::sleep(POLL).await;
    }
}

fn line(request: &Finished) -> String {
    let Finished { status, ms, operation, method, path, client, .. } = request;
    let user = request.user.as_deref().unwrap_or("-");
    let error = request.error_code.as_deref().unwrap_or("");
    let time = output::time(request.time_ms);
    let host = request.host.unwrap_or(0);
    let line = format!("{time} machine {host} {client} {user} {status} {ms:>5} ms {operation} {method} {path} {error}");
    line.trim_end().replace(char::is_control, "\u{fffd}")
}
