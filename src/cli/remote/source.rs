//! `onggi admin remote source`: gives a bucket a source, shows its progress, and ends it.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use onggi_admin::message::{BucketSource, FetchKeys, FetchedKeys, SetSource, SourceState};
use onggi_cli_support::https::{AdminClient, Refused};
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
    /// Also fetch the keys in this file, one on each line, which the source may not list. `-` is the standard input
    #[arg(long, value_name = "FILE", requires = "bucket", conflicts_with_all = ["name", "pause", "end"])]
    fetch: Option<PathBuf>,
    /// Keep bytes that do not match their ETag, because the ETags of the source only look like MD5s
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(requires = "bucket", conflicts_with = "end")]
    ignore_etags: Option<bool>,
    /// End a source that is complete, after a last pass has found no late write. Nothing is deleted from the remote
    #[arg(long, requires = "bucket", conflicts_with = "name")]
    end: bool,
    /// End it without the last pass. What was written to the source since it was complete is lost
    #[arg(long, requires = "end")]
    lose_late_writes: bool,
    /// End it even if it is not complete. The objects that are not fetched yet disappear from the bucket
    #[arg(long, requires = "end")]
    force: bool,
}

pub async fn run(client: &AdminClient, arguments: SourceArguments, json: bool) -> Result<()> {
    let Some(bucket) = &arguments.bucket else { return list(client, json).await };
    let path = format!("/sources/{}", segment(bucket));
    if arguments.end {
        let SourceArguments { force, lose_late_writes, .. } = arguments;
        client.delete(&format!("{path}?force={force}&lose_late_writes={lose_late_writes}")).await?;
        await_end(client, &path, json).await?;
        return output::done(json, &format!("{bucket} has no source any more"));
    }
    if let Some(file) = &arguments.fetch {
        let FetchedKeys { found, missing } = fetch_keys(client, &path, file).await?;
        eprintln!("{found} further objects were found at the source, and {missing} keys were not");
    }
    let ignore_etags = arguments.ignore_etags;
    let setting = match arguments.name {
        Some(remote) => Some((remote, arguments.paused)),
        None if arguments.pause || arguments.resume || ignore_etags.is_some() => {
            let current: BucketSource = client.get(&path).await?;
            Some((current.remote, arguments.pause || (current.paused && !arguments.resume)))
        }
        None => None,
    };
    if let Some((remote, paused)) = setting {
        client.put::<BucketSource>(&path, &SetSource { remote, paused, first_only: false, ignore_etags }).await?;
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

/// Waits while the job makes the last pass.
async fn await_end(client: &AdminClient, path: &str, json: bool) -> Result<()> {
    let mut shown = String::new();
    loop {
        let source = match with_retries(0, async || client.get::<BucketSource>(path).await).await {
            Err(error) if error.downcast_ref::<Refused>().is_some_and(|refused| refused.status.as_u16() == 404) => {
                return Ok(());
            }
            source => source?,
        };
        let line = describe(&source);
        match source.state {
            SourceState::Ending => return Ok(()),
            SourceState::LastPass => {}
            _ => bail!("the source has not ended, because of a late write or another command: {line}"),
        }
        if !json && line != shown {
            eprintln!("{line}");
            shown = line;
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
    }
}

async fn fetch_keys(client: &AdminClient, path: &str, file: &Path) -> Result<FetchedKeys> {
    let unreadable = || format!("cannot read {}", file.display());
    let input: Box<dyn BufRead + Send> = if file == Path::new("-") {
        Box::new(BufReader::new(io::stdin()))
    } else {
        Box::new(BufReader::new(File::open(file).with_context(unreadable)?))
    };
    let mut lines = input.lines();
    let mut total = FetchedKeys { found: 0, missing: 0 };
    let path = format!("{path}/fetch");
    loop {
        let batch: io::Result<Vec<String>> = lines.by_ref().take(FetchKeys::KEYS_MAX).collect();
        let mut keys = batch.with_context(unreadable)?;
        if keys.is_empty() {
            return Ok(total);
        }
        keys.retain(|key| !key.is_empty());
        let request = FetchKeys { keys };
        let fetched = with_retries(0, async || client.post::<FetchedKeys>(&path, &request).await).await?;
        total.found += fetched.found;
        total.missing += fetched.missing;
    }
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
        SourceState::LastPass => {
            "looking for late writes, and ending after that; --resume calls the end off".to_owned()
        }
        SourceState::Ending => "ending".to_owned(),
        _ if source.paused => format!("paused at {progress}"),
        SourceState::Counting => format!("counting, {objects_total} objects with {total} so far"),
        SourceState::Fetching => format!("fetching, {progress}"),
        SourceState::Checking => format!("checking, {progress}"),
    };
    let failed = if *objects_failed > 0 { format!("; {objects_failed} failed") } else { String::new() };
    let problem = source.problem.as_ref().map(|problem| format!("; {}", output::line(problem))).unwrap_or_default();
    let warning = match &source.warning {
        Some(warning) if source.state == SourceState::Complete => format!(". {}", output::line(warning)),
        _ => String::new(),
    };
    format!("{bucket} from {remote}: {state}{failed}{problem}{warning}")
}
