//! `onggi admin bucket ranges`, `split` and `merge`: the key ranges of a bucket.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_admin::message::{KeyRange, KeyRangeMove, KeyRanges, MergeKeyRanges, SplitKeyRange};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::store::with_retries;
use onggi_formats::percent::segment;

/// The pause between two looks at a move. It grows, because a move takes anything from milliseconds to minutes.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

const WHY_ENDED_EARLY: &str = "this happens if a group is full or unavailable, at a name with very many versions or \
    parts, and at an object that is still in MinIO's files; `onggi admin bucket ranges` shows the boundaries";

const GROUP_UNAVAILABLE: &str =
    "a group does not answer, so requests for the names in its ranges fail: run `onggi admin cluster status`";

pub async fn list(client: &AdminClient, bucket: &str, json: bool) -> Result<()> {
    let ranges = read_ranges(client, bucket).await?;
    print_ranges(&ranges, json)?;
    let is_available =
        ranges.ranges.iter().all(|range| range.available) && !ranges.moves.iter().any(|each| each.stalled);
    ensure!(is_available, "{GROUP_UNAVAILABLE}");
    Ok(())
}

pub async fn split(client: &AdminClient, bucket: &str, at: Option<String>, json: bool) -> Result<()> {
    let request = SplitKeyRange { at };
    let begun: KeyRangeMove = client.post(&format!("/buckets/{}/split", segment(bucket)), &request).await?;
    let after = wait(client, bucket, &begun).await.context("the split has begun, and continues by itself")?;
    let is_complete = match &request.at {
        Some(at) => after.ranges.iter().any(|range| range.from == *at),
        None => after.ranges.iter().any(|range| range.id == begun.target),
    };
    ensure!(is_complete, "the split has ended early: {WHY_ENDED_EARLY}");
    print_ranges(&after, json)
}

pub async fn merge(client: &AdminClient, bucket: &str, at: String, json: bool) -> Result<()> {
    let begun: KeyRangeMove =
        client.post(&format!("/buckets/{}/merge", segment(bucket)), &MergeKeyRanges { at }).await?;
    let after = wait(client, bucket, &begun).await.context("the merge has begun, and continues by itself")?;
    let is_complete = after.ranges.iter().all(|range| range.id != begun.source);
    ensure!(is_complete, "the merge has ended early: {WHY_ENDED_EARLY}");
    print_ranges(&after, json)
}

async fn read_ranges(client: &AdminClient, bucket: &str) -> Result<KeyRanges> {
    client.get(&format!("/buckets/{}/ranges", segment(bucket))).await
}

/// Waits until the move has ended, and returns the ranges after it.
async fn wait(client: &AdminClient, bucket: &str, begun: &KeyRangeMove) -> Result<KeyRanges> {
    let mut pause = PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        let ranges = with_retries(0, async || read_ranges(client, bucket).await).await?;
        let Some(current) = ranges.moves.iter().find(|each| each.id == begun.id) else { return Ok(ranges) };
        ensure!(!current.stalled, "{GROUP_UNAVAILABLE}");
        pause = pause.mul_f32(1.25).min(PAUSE_MAX);
    }
}

fn print_ranges(ranges: &KeyRanges, json: bool) -> Result<()> {
    if json {
        return output::print_json(ranges);
    }
    let rows: Vec<_> = ranges.ranges.iter().map(|range| row(range, &ranges.moves)).collect();
    print!("{}", output::table(&["FROM", "TO", "OBJECTS", "BYTES", "GROUP", "MOVE"], &rows));
    Ok(())
}

fn row(range: &KeyRange, moves: &[KeyRangeMove]) -> Vec<String> {
    // The quotes tell a name from the dash of an open end, and show the spaces at its end.
    let boundary = |name: &str| if name.is_empty() { "-".to_owned() } else { format!("\"{name}\"") };
    let activity = match moves.iter().find(|each| each.source == range.id || each.target == range.id) {
        None => "-".to_owned(),
        Some(each) if each.stalled => "stalled".to_owned(),
        Some(each) if each.target == range.id => "receiving".to_owned(),
        Some(each) if each.merge => format!("merging, {} moved", each.moved_entries),
        Some(each) => format!("splitting, {} moved", each.moved_entries),
    };
    vec![
        boundary(&range.from),
        boundary(range.to.as_deref().unwrap_or_default()),
        range.objects.map_or_else(|| "unavailable".to_owned(), |objects| objects.to_string()),
        range.bytes.map_or_else(|| "-".to_owned(), output::bytes),
        range.group.to_string(),
        activity,
    ]
}
