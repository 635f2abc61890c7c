//! `onggi admin remote source`: gives a bucket a source, shows its progress, and ends it.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use onggi_admin::message::{BucketSource, SetSource, SourceState};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::store::with_retries;
use onggi_formats::percent::segment;

const WAIT_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct SourceArguments {
    /// Without a bucket, all sources are shown
    bucket: Option<String>,
    /// Name of the remote that becomes the source. Without it, the source of the bucket is shown
    name: Option<String>,
    /// Fetch objects only when clients ask for them, until the job is resumed
    #[arg(long, requires = "name", conflicts_with = "wait")]
    paused: bool,
    /// Pause the job that fetches the objects
    #[arg(long, requires = "bucket", conflicts_with_all = ["name", "resume", "wait", "end"])]
    pause: bool,
    /// Resume the job. If it is complete, it looks through the source again
    #[arg(long, requires = "bucket", conflicts_with_all = ["name", "end"])]
    resume: bool,
    /// Wait until everything is fetched
    #[arg(long, requires = "bucket", conflicts_with = "end")]
    wait: bool,
    /// End a source that is complete. Nothing is deleted from the remote
    #[arg(long, requires = "bucket", conflicts_with = "name")]
    end: bool,
    /// End it even if it is not complete. The objects that are not fetched yet disappear from the bucket
    #[arg(long, requires = "end")]
    force: bool,
}

pub async fn run(client: &AdminClient, arguments: SourceArguments, json: bool) -> Result<()> {
    let Some(bucket) = &arguments.bucket else { return list(client, json).await };
    let path = format!("/sources/{}", segment(bucket));
    if arguments.end {
        client.delete(&format!("{path}?force={}", arguments.force)).await?;
        return output::done(json, &format!("{bucket} has no source any more"));
    }
    let remote = match arguments.name {
        None if arguments.pause || arguments.resume => Some(client.get::<BucketSource>(&path).await?.remote),
        name => name,
    };
    if let Some(remote) = remote {
        let paused = arguments.paused || arguments.pause;
        client.put::<BucketSource>(&path, &SetSource { remote, paused, first_only: false }).await?;
    }
    let mut source: BucketSource = client.get(&path).await?;
    while arguments.wait && source.state != SourceState::Complete {
        ensure!(!source.paused, "the job is paused: resume it with --resume");
        tokio::time::sleep(WAIT_INTERVAL).await;
        let earlier_problem = source.problem;
        source = with_retries(0, async || client.get::<BucketSource>(&path).await).await?;
        if !json && source.problem.is_some() && source.problem != earlier_problem {
            eprintln!("{}", describe(&source));
        }
    }
    if json {
        return output::print_json(&source);
    }
    println!("{}", describe(&source));
    Ok(())
}

async fn list(client: &AdminClient, json: bool) -> Result<()> {
    let sources: Vec<BucketSource> = client.get("/sources").await?;
    if json {
        return output::print_json(&sources);
    }
    if sources.is_empty() {
        println!("no bucket has a source");
    }
    sources.iter().for_each(|source| println!("{}", describe(source)));
    Ok(())
}

/// Describes a source in one line.
pub fn describe(source: &BucketSource) -> String {
    let BucketSource { bucket, remote, objects_done, objects_total, objects_failed, .. } = source;
    let total = output::bytes(source.bytes_total);
    let progress =
        format!("{objects_done} of {objects_total} objects, {} of {total}", output::bytes(source.bytes_done));
    let state = match source.state {
        SourceState::Complete => {
            let end = format!("onggi admin remote source {bucket} --end");
            format!("complete with {objects_total} objects; end it with `{end}`, and then the source can go")
        }
        SourceState::Ending => "ending".to_owned(),
        _ if source.paused => format!("paused at {progress}"),
        SourceState::Counting => format!("counting, {objects_total} objects with {total} so far"),
        SourceState::Fetching => format!("fetching, {progress}"),
        SourceState::Checking => format!("checking, {progress}"),
    };
    let failed = if *objects_failed > 0 { format!("; {objects_failed} failed") } else { String::new() };
    let problem = source.problem.as_ref().map(|problem| format!("; {}", output::line(problem))).unwrap_or_default();
    format!("{bucket} from {remote}: {state}{failed}{problem}")
}
