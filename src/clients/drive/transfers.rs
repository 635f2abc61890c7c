//! Commands that give a folder to another user, and answer such offers.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_cli_support::progress::{self, Line};
use serde_json::{Value, json};

use super::client::{DriveClient, with_retries};
use super::entries::text;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub async fn give(client: &DriveClient, path: &str, to: &str, json: bool) -> Result<()> {
    let transfer = client.call("/transfers/create", &json!({ "path": path, "user": to })).await?;
    wait_for_transfer(client, transfer, json).await
}

/// Accepts, declines or cancels a transfer. `verb` is "accept", "decline" or "cancel".
pub async fn answer(client: &DriveClient, verb: &str, id: &str, json: bool) -> Result<()> {
    let transfer = client.call(&format!("/transfers/{verb}"), &json!({ "transfer": id })).await?;
    wait_for_transfer(client, transfer, json).await
}

pub async fn list(client: &DriveClient, json: bool) -> Result<()> {
    let transfers = fetch_transfers(client).await?;
    if json {
        return output::print_json(&transfers);
    }
    let row = |transfer: &Value| {
        let state = match transfer["reason"].as_str() {
            Some(_) if transfer["no_space"] == true => say!("failed: {}", "실패: {}", failure_reason(transfer)),
            Some(reason) => pick(format!("failed: {reason}"), format!("실패: {}", failure_reason(transfer))),
            None if transfer["state"] == "copying" => bar(transfer),
            None => state_in_words(&text(&transfer["state"])).to_owned(),
        };
        let [id, name] = ["id", "name"].map(|field| text(&transfer[field]));
        let [from, to] = ["from", "to"].map(|side| owner_title(transfer, side));
        vec![id, from, to, output::bytes(transfer["bytes"].as_u64().unwrap_or(0)), state, name]
    };
    let rows: Vec<Vec<String>> = transfers.iter().map(row).collect();
    let headings = pick(
        ["TRANSFER", "FROM", "TO", "SIZE", "STATE", "FOLDER"],
        ["ID", "보내는 사람", "받는 사람", "크기", "상태", "폴더"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

/// Returns the title of the owner on the side `from` or `to`. Older servers send only the name.
fn owner_title(transfer: &Value, side: &str) -> String {
    text(transfer.get(format!("{side}_title")).unwrap_or(&transfer[side]))
}

fn state_in_words(state: &str) -> &str {
    let korean = match state {
        "offered" => "제안됨",
        "switching" => "마무리하는 중",
        "stopping" => "중단하는 중",
        "done" => "완료",
        "declined" => "거절됨",
        "cancelled" => "취소됨",
        _ => state,
    };
    pick(state, korean)
}

async fn fetch_transfers(client: &DriveClient) -> Result<Vec<Value>> {
    let answer: Value = client.call_outside("/transfers/list", &json!({})).await?;
    Ok(answer["transfers"].as_array().cloned().unwrap_or_default())
}

fn bar(transfer: &Value) -> String {
    if transfer["no_space"] == true {
        return pick("waiting: the server's disks are full", "대기 중: 서버의 디스크가 가득 찼습니다").to_owned();
    }
    let number = |field: &str| transfer[field].as_u64().unwrap_or(0);
    let bar = progress::bar(number("bytes_done"), number("bytes"));
    say!("{bar} {} of {} files", "{bar} 파일 {1}개 중 {0}개", number("files_done"), number("files"))
}

/// Waits while the transfer runs. The server continues it if this command is interrupted.
async fn wait_for_transfer(client: &DriveClient, mut transfer: Value, json: bool) -> Result<()> {
    let mut line = Line::default();
    let is_cancelled = transfer["state"] == "stopping" || transfer["state"] == "cancelled";
    while matches!(transfer["state"].as_str(), Some("copying" | "switching" | "stopping")) {
        if !json && !is_cancelled {
            line.show(bar(&transfer));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let listed = with_retries(async || fetch_transfers(client).await).await?;
        let current = listed.into_iter().find(|current| current["id"] == transfer["id"]);
        transfer = current
            .context(pick("the server no longer lists the transfer", "서버의 목록에 이 넘기기가 더 이상 없습니다"))?;
    }
    line.end();
    let [id, state, name] = ["id", "state", "name"].map(|field| text(&transfer[field]));
    let to = owner_title(&transfer, "to");
    let sentence = match state.as_str() {
        "offered" => say!(
            "{name} was offered to {to}, who can run `onggi drive accept {id}`",
            "{to} 님에게 {name} 폴더를 넘기겠다고 제안했습니다. 상대는 `onggi drive accept {id}` 명령으로 수락합니다"
        ),
        "done" => say!("{name} now belongs to {to}", "{name} 폴더의 소유자는 이제 {to}입니다"),
        "declined" => pick("the offer was declined", "제안이 거절되었습니다").to_owned(),
        "cancelled" if is_cancelled => pick("the transfer was cancelled", "넘기기가 취소되었습니다").to_owned(),
        _ => bail!(say!(
            "{name} stays where it was: {}",
            "{name} 폴더를 넘기지 못했습니다: {}",
            failure_reason(&transfer)
        )),
    };
    if json {
        return output::print_json(&transfer);
    }
    println!("{sentence}");
    Ok(())
}

fn failure_reason(transfer: &Value) -> &'static str {
    match transfer["reason"].as_str() {
        None => pick("the transfer was cancelled", "넘기기가 취소되었습니다"),
        Some("quota_exceeded") => {
            pick("it does not fit into the new owner's quota", "새 소유자의 저장 공간이 부족합니다")
        }
        Some("grown") => pick(
            "it has grown too much since it was offered; offer it again",
            "제안한 뒤에 폴더가 너무 커졌습니다. 다시 제안하세요",
        ),
        Some("gone") => pick(
            "it was deleted, or one of the users was deleted or disabled",
            "폴더가 삭제되었거나, 사용자가 삭제 또는 중지되었습니다",
        ),
        Some(_) if transfer["no_space"] == true => pick("the server's disks are full", "서버의 디스크가 가득 찼습니다"),
        Some(_) => pick(
            "the transfer has failed; the server's log has the cause",
            "넘기기에 실패했습니다. 원인은 서버 로그에 있습니다",
        ),
    }
}
