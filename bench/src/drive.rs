//! Measures a drive over HTTPS: uploads of small files, polls for changes, and the last request of a large upload.
//! Owns: the options of a run, and the requests of each operation.
//! Does not own: connections and signing in (`client`).

mod client;
pub mod search;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::content::Content;
use crate::endpoint::Endpoint;
use crate::process::ProcessCounters;
use crate::table::Table;
use client::Client;

const LATENCY_MICROSECONDS_MAX: u64 = 600_000_000;
/// Bytes of one request of a resumable upload.
const PIECE_BYTES: u64 = 16 << 20;

#[derive(clap::Args)]
struct Account {
    /// The web listener: https://HOST:PORT
    #[arg(long)]
    endpoint: String,
    /// The certificate authority of the endpoint.
    #[arg(long)]
    ca: PathBuf,
    #[arg(long)]
    user: String,
    #[arg(long, env = "BENCH_DRIVE_PASSWORD", hide_env_values = true)]
    password: String,
}

impl Account {
    /// Returns the endpoint and an access token.
    async fn sign_in(&self) -> anyhow::Result<(Endpoint, String)> {
        let endpoint = Endpoint::parse(&with_placeholder_keys(&self.endpoint)?, Some(&self.ca))?;
        let token = Client::sign_in(&endpoint, &self.user, &self.password).await?;
        Ok((endpoint, token))
    }
}

#[derive(clap::Args)]
pub struct DriveOptions {
    #[command(flatten)]
    account: Account,
    /// Process ID of the server, to measure its CPU time.
    #[arg(long)]
    pid: Option<u32>,
    #[arg(long, value_enum)]
    operation: Operation,
    /// Size of a file.
    #[arg(long, default_value = "4096", value_parser = crate::s3::parse_bytes)]
    size: u64,
    #[arg(long, default_value_t = 32)]
    concurrency: usize,
    /// Seconds to measure.
    #[arg(long, default_value_t = 10.0)]
    duration: f64,
    /// Files per batch.
    #[arg(long, default_value_t = 100)]
    batch: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Operation {
    /// Upload each file with one request.
    Put,
    /// Upload each file into a session, then create a batch of files with one request.
    Batch,
    /// Ask for changes when there are none.
    Poll,
    /// The last request of an upload, which creates the file. The requests before it are not measured.
    Finish,
}

#[derive(Serialize)]
pub struct Report {
    operation: Operation,
    size: u64,
    concurrency: usize,
    seconds: f64,
    /// Files, polls or finished uploads.
    done: u64,
    per_second: f64,
    /// Latency of a request, or of a whole batch.
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    cpu_ms_each: Option<f64>,
}

struct Run {
    options: Arc<DriveOptions>,
    number: Arc<AtomicU64>,
    until: Instant,
}

/// The results of one worker.
struct Done {
    files: u64,
    latencies_us: Histogram<u64>,
}

pub async fn run(options: DriveOptions) -> anyhow::Result<Report> {
    let (endpoint, token) = options.account.sign_in().await?;
    let options = Arc::new(options);
    // Each run uses a folder of its own.
    let folder = format!("/bench-{}", time::OffsetDateTime::now_utc().unix_timestamp());
    let mut first = Client::connect(&endpoint, &token).await?;
    first.call("/files/create_folder", &json!({ "path": folder })).await?;
    let cpu_before = options.pid.map(ProcessCounters::read).transpose()?;
    let started = Instant::now();
    let until = started + Duration::try_from_secs_f64(options.duration)?;
    let number = Arc::new(AtomicU64::new(0));
    let mut workers = JoinSet::new();
    for _ in 0..options.concurrency {
        let run = Run { options: Arc::clone(&options), number: Arc::clone(&number), until };
        let mut client = Client::connect(&endpoint, &token).await?;
        let folder = folder.clone();
        workers.spawn(async move { run.work(&mut client, &folder).await });
    }
    let mut files = 0;
    let mut latencies_us = Histogram::new_with_bounds(1, LATENCY_MICROSECONDS_MAX, 3)?;
    while let Some(done) = workers.join_next().await {
        let done = done??;
        files += done.files;
        latencies_us.add(done.latencies_us)?;
    }
    let seconds = started.elapsed().as_secs_f64();
    let used = match (options.pid, cpu_before) {
        (Some(pid), Some(before)) => Some(ProcessCounters::read(pid)?.since(before)),
        _ => None,
    };
    let ms = |us: u64| us as f64 / 1000.0;
    Ok(Report {
        operation: options.operation,
        size: options.size,
        concurrency: options.concurrency,
        seconds,
        done: files,
        per_second: files as f64 / seconds,
        p50_ms: ms(latencies_us.value_at_quantile(0.5)),
        p99_ms: ms(latencies_us.value_at_quantile(0.99)),
        max_ms: ms(latencies_us.max()),
        cpu_ms_each: used.map(|used| used.cpu_seconds * 1000.0 / files.max(1) as f64),
    })
}

/// `Endpoint` requires S3 keys, which a drive does not use: this adds placeholders.
fn with_placeholder_keys(url: &str) -> anyhow::Result<String> {
    let rest = url.strip_prefix("https://").context("the endpoint of a drive is https://HOST:PORT")?;
    Ok(format!("https://none:none@{rest}"))
}

impl Run {
    async fn work(&self, client: &mut Client, folder: &str) -> anyhow::Result<Done> {
        let mut done = Done { files: 0, latencies_us: Histogram::new_with_bounds(1, LATENCY_MICROSECONDS_MAX, 3)? };
        let request = json!({ "path": folder, "recursive": true });
        let cursor = client.call("/files/list/latest_cursor", &request).await?["cursor"].clone();
        while Instant::now() < self.until {
            let (files, elapsed) = match self.options.operation {
                Operation::Put => self.put(client, folder).await?,
                Operation::Batch => self.batch(client, folder).await?,
                Operation::Poll => poll(client, &cursor).await?,
                Operation::Finish => self.finish(client, folder).await?,
            };
            done.files += files;
            done.latencies_us.saturating_record((elapsed.as_micros() as u64).max(1));
        }
        Ok(done)
    }

    fn path(&self, folder: &str) -> String {
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        format!("{folder}/{:03}/{number}", number % 100)
    }

    /// Content that begins with the path, so that all files differ: the same content at the same path creates no new
    /// revision.
    fn contents(&self, path: &str, bytes: u64) -> anyhow::Result<Bytes> {
        let mut contents = Content::Random.generate(usize::try_from(bytes)?, rand::random());
        let shared = path.len().min(contents.len());
        contents[..shared].copy_from_slice(&path.as_bytes()[..shared]);
        Ok(contents.into())
    }

    async fn put(&self, client: &mut Client, folder: &str) -> anyhow::Result<(u64, Duration)> {
        let path = self.path(folder);
        let body = self.contents(&path, self.options.size)?;
        let started = Instant::now();
        let target = format!("/files/upload?uploadType=media&path={path}");
        client.send_checked("POST", &target, &[("content-type", "application/octet-stream")], body).await?;
        Ok((1, started.elapsed()))
    }

    async fn batch(&self, client: &mut Client, folder: &str) -> anyhow::Result<(u64, Duration)> {
        let started = Instant::now();
        let mut entries = Vec::with_capacity(self.options.batch);
        for _ in 0..self.options.batch {
            let path = self.path(folder);
            let body = self.contents(&path, self.options.size)?;
            entries.push(client.stage(&path, body).await?);
        }
        client.finish_batch(&entries).await?;
        Ok((entries.len() as u64, started.elapsed()))
    }

    async fn finish(&self, client: &mut Client, folder: &str) -> anyhow::Result<(u64, Duration)> {
        let path = self.path(folder);
        let size = self.options.size;
        let session = client.start_upload_session(&json!({ "path": path }), size).await?;
        let piece = self.contents(&path, PIECE_BYTES.min(size))?;
        let last = size - 1;
        let mut offset = 0;
        while offset < last {
            let bytes = PIECE_BYTES.min(last - offset);
            let range = format!("bytes {offset}-{}/{size}", offset + bytes - 1);
            let sent = client
                .send("PUT", &session, &[("content-range", &range)], piece.slice(..usize::try_from(bytes)?))
                .await?;
            ensure!(sent.status == StatusCode::PERMANENT_REDIRECT, "a piece was answered {}", sent.status);
            offset += bytes;
        }
        let range = format!("bytes {last}-{last}/{size}");
        let started = Instant::now();
        client.send_checked("PUT", &session, &[("content-range", &range)], Bytes::from_static(b".")).await?;
        Ok((1, started.elapsed()))
    }
}

async fn poll(client: &mut Client, cursor: &Value) -> anyhow::Result<(u64, Duration)> {
    let started = Instant::now();
    let page = client.call("/files/list/continue", &json!({ "cursor": cursor })).await?;
    ensure!(page["entries"].as_array().is_some_and(Vec::is_empty), "something changed: {page}");
    Ok((1, started.elapsed()))
}

impl Report {
    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
            return Ok(());
        }
        let mut table = Table::new(&["operation", "done", "per second", "p50 ms", "p99 ms", "max ms", "CPU ms each"]);
        table.row(vec![
            format!("{:?}", self.operation).to_lowercase(),
            self.done.to_string(),
            format!("{:.0}", self.per_second),
            format!("{:.2}", self.p50_ms),
            format!("{:.2}", self.p99_ms),
            format!("{:.2}", self.max_ms),
            self.cpu_ms_each.map_or_else(String::new, |ms| format!("{ms:.3}")),
        ]);
        print!("{}", table.render());
        Ok(())
    }
}
