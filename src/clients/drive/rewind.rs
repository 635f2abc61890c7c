//! `onggi drive rewind`: restores a folder as it was at an earlier time. The server works in steps, which are
//! requested until all are done.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::Args;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_config::setting::Setting;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::attributes::rfc3339;
use crate::client::DriveClient;

#[derive(Debug, Args)]
pub struct RewindArguments {
    #[arg(default_value = "/")]
    path: String,
    /// Time to restore: a duration ago like 2h, or a time like 2026-11-22T20:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_past_time)]
    to: String,
    /// Show what would change, without changing anything
    #[arg(long)]
    preview: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Rewound {
    restored: u64,
    moved: u64,
    removed: u64,
    reset: u64,
    lost: u64,
    #[serde(skip_serializing)]
    cursor: Option<String>,
}

impl Rewound {
    fn add(&mut self, more: &Self) {
        self.restored += more.restored;
        self.moved += more.moved;
        self.removed += more.removed;
        self.reset += more.reset;
        self.lost += more.lost;
    }
}

pub async fn rewind(client: &DriveClient, arguments: RewindArguments, json: bool) -> Result<()> {
    let RewindArguments { path, to, preview } = arguments;
    let mut sum = Rewound::default();
    let mut cursor = None;
    loop {
        let request = json!({ "path": path, "to": to, "preview": preview, "cursor": cursor });
        let done: Rewound = client.call("/files/rewind", &request).await?;
        sum.add(&done);
        cursor = done.cursor;
        if cursor.is_none() {
            break;
        }
    }
    if json {
        return output::print_json(&sum);
    }
    let rows = [
        (sum.restored, pick("restored from the trash", "휴지통에서 복원")),
        (sum.moved, pick("moved back to their previous location", "이전 위치로 이동")),
        (sum.removed, pick("moved to the trash, because they did not exist then", "그때 없었으므로 휴지통으로 이동")),
        (sum.reset, pick("files reset to their previous contents", "파일을 이전 내용으로 되돌림")),
        (sum.lost, pick("permanently deleted, cannot be restored", "영구 삭제되어 복원할 수 없음")),
    ];
    let rows: Vec<_> = rows.into_iter().map(|(count, label)| vec![count.to_string(), label.to_owned()]).collect();
    let change = if preview { pick("WOULD BE", "바뀔 내용") } else { pick("CHANGE", "바뀐 내용") };
    print!("{}", output::table(&[pick("COUNT", "개수"), change], &rows));
    Ok(())
}

// Times as command-line arguments. Durations are converted to a time relative to now. Everything else is sent to the
// server unchanged, which reports invalid times.

/// Parses a time in the future. `7d` is in a week.
pub fn parse_future_time(text: &str) -> Result<String, String> {
    from_now(text, |now, distance| now.checked_add(distance))
}

/// Parses a time in the past. `2h` is two hours ago.
pub fn parse_past_time(text: &str) -> Result<String, String> {
    from_now(text, |now, distance| now.checked_sub(distance))
}

fn from_now(text: &str, shift: impl Fn(Duration, Duration) -> Option<Duration>) -> Result<String, String> {
    let Ok(distance) = Duration::parse(text) else { return Ok(text.to_owned()) };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let moment = shift(now, distance).and_then(|moment| rfc3339(i128::try_from(moment.as_nanos()).ok()?).ok());
    moment.ok_or_else(|| pick("the time is out of range", "시간이 범위를 벗어났습니다").into())
}

#[cfg(test)]
mod tests {
    use crate::rewind::{parse_future_time, parse_past_time};

    #[test]
    fn a_relative_time_becomes_a_date_and_a_date_is_unchanged() {
        let before = parse_past_time("2h").unwrap();
        let after = parse_future_time("7d").unwrap();
        assert!(before.ends_with('Z') && before < after, "{before} {after}");
        for date in ["2026-12-24T18:00:00Z", "1700000000", "tomorrow"] {
            assert_eq!((parse_future_time(date), parse_past_time(date)), (Ok(date.into()), Ok(date.into())));
        }
        assert!(parse_past_time("99999d").is_err());
    }
}
