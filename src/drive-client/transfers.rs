//! Commands that give a folder to another user, and answer such offers.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use onggi_client::output;
use onggi_client::progress::{self, Line};
use serde_json::{Value, json};

use super::client::{DriveClient, retried};
use super::entries::text;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

pub async fn give(client: &DriveClient, path: &str, to: &str, json: bool) -> Result<()> {
    let transfer = client.call("/transfers/create", &json!({ "path": path, "user": to })).await?;
    follow(client, transfer, json).await
}

/// `verb` is "accept", "decline" or "cancel".
pub async fn answer(client: &DriveClient, verb: &str, id: &str, json: bool) -> Result<()> {
    let transfer = client.call(&format!("/transfers/{verb}"), &json!({ "transfer": id })).await?;
    follow(client, transfer, json).await
}

pub async fn list(client: &DriveClient, json: bool) -> Result<()> {
    let transfers = all(client).await?;
    if json {
        return output::print_json(&transfers);
    }
    let row = |transfer: &Value| {
        let state = match transfer["reason"].as_str() {
            Some(reason) => format!("failed: {reason}"),
            None if transfer["state"] == "copying" => bar(transfer),
            None => text(&transfer["state"]),
        };
        let [id, from, to, name] = ["id", "from", "to", "name"].map(|field| text(&transfer[field]));
        vec![id, from, to, output::bytes(transfer["bytes"].as_u64().unwrap_or(0)), state, name]
    };
    let rows: Vec<Vec<String>> = transfers.iter().map(row).collect();
    print!("{}", output::table(&["TRANSFER", "FROM", "TO", "SIZE", "STATE", "FOLDER"], &rows));
    Ok(())
}

async fn all(client: &DriveClient) -> Result<Vec<Value>> {
    let answer: Value = client.call_outside("/transfers/list", &json!({})).await?;
    Ok(answer["transfers"].as_array().cloned().unwrap_or_default())
}

fn bar(transfer: &Value) -> String {
    let number = |field: &str| transfer[field].as_u64().unwrap_or(0);
    let bar = progress::bar(number("bytes_done"), number("bytes"));
    format!("{bar} {} of {} files", number("files_done"), number("files"))
}

/// Waits while the transfer runs. The server goes on if this command is interrupted.
async fn follow(client: &DriveClient, mut transfer: Value, json: bool) -> Result<()> {
    let mut line = Line::default();
    let is_cancelled = transfer["state"] == "stopping" || transfer["state"] == "cancelled";
    while matches!(transfer["state"].as_str(), Some("copying" | "switching" | "stopping")) {
        if !json && !is_cancelled {
            line.show(bar(&transfer));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
        let listed = retried(async || all(client).await).await?;
        let now = listed.into_iter().find(|now| now["id"] == transfer["id"]);
        transfer = now.context("the server no longer lists the transfer")?;
    }
    line.end();
    let [id, state, to, name] = ["id", "state", "to", "name"].map(|field| text(&transfer[field]));
    let sentence = match state.as_str() {
        "offered" => format!("{name} was offered to {to}, who can run `onggi drive accept {id}`"),
        "done" => format!("{name} now belongs to {to}"),
        "declined" => "the offer was declined".to_owned(),
        "cancelled" if is_cancelled => "the transfer was cancelled".to_owned(),
        _ => bail!("{name} stays where it was: {}", why_not(&transfer)),
    };
    if json {
        return output::print_json(&transfer);
    }
    println!("{sentence}");
    Ok(())
}

fn why_not(transfer: &Value) -> &'static str {
    match transfer["reason"].as_str() {
        None => "the transfer was cancelled",
        Some("quota_exceeded") => "it does not fit into the new owner's quota",
        Some("grown") => "it has grown too much since it was offered; offer it again",
        Some("gone") => "it was deleted, or one of the users was deleted or disabled",
        Some(_) => "the transfer has failed; the server's log has the cause",
    }
}
