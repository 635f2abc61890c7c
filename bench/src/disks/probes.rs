//! Clients that store objects until the disks are full, or while a disk is lost.
//! Owns: which responses say that the disks are full.

use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::endpoint::Endpoint;
use crate::s3::{Client, Request};

const FILL_BUCKET: &str = "room";
const FILL_BYTES: usize = 16 << 20;
const FILL_CLIENTS: usize = 4;
/// While one of several disks is full, uploads may fail with 503 and succeed when they are repeated.
const FAILURES_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const SMALL_BYTES: usize = 4096;
const SMALL_PAUSE: Duration = Duration::from_millis(10);

/// Stores objects until the server has no space for more, and returns the GiB that it acknowledged.
pub async fn capacity_gib(endpoint: &Endpoint) -> anyhow::Result<f64> {
    let path = format!("/{FILL_BUCKET}");
    let mut client = Client::connect(endpoint, false).await?;
    client.document(Request { method: Method::PUT, path: &path, query: "", body: Bytes::new() }).await?;
    // Random bytes, because some file systems compress.
    let mut body = vec![0_u8; FILL_BYTES];
    rand::Rng::fill_bytes(&mut rand::rng(), &mut body);
    let body = Bytes::from(body);
    let mut clients = JoinSet::new();
    for number in 0..FILL_CLIENTS {
        clients.spawn(fill(Client::connect(endpoint, false).await?, number, body.clone()));
    }
    let mut objects = 0;
    while let Some(stored) = clients.join_next().await {
        objects += stored.context("a client panicked")??;
    }
    Ok(objects as f64 * FILL_BYTES as f64 / f64::from(1 << 30))
}

async fn fill(mut client: Client, number: usize, body: Bytes) -> anyhow::Result<u64> {
    let mut stored = 0;
    let mut failures = 0;
    loop {
        let path = format!("/{FILL_BUCKET}/{number}/{stored}");
        let failure = match put(&mut client, &path, body.clone()).await {
            Ok((status, _)) if status.is_success() => {
                (stored, failures) = (stored + 1, 0);
                continue;
            }
            Ok((status, text)) if is_full(status, &text) => return Ok(stored),
            Ok((status, text)) => format!("{status}: {text}"),
            Err(error) => format!("{error:#}"),
        };
        client.abandon();
        failures += 1;
        if failures == FAILURES_MAX {
            // MinIO has no other answer when only some of its disks are full.
            if failure.contains("SlowDownWrite") {
                return Ok(stored);
            }
            bail!("after {stored} objects, PUT {path} failed {FAILURES_MAX} times, at last with {failure}");
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn put(client: &mut Client, path: &str, body: Bytes) -> anyhow::Result<(StatusCode, String)> {
    let response = client.send(Request { method: Method::PUT, path, query: "", body }).await?;
    let status = response.status();
    let text = response.into_body().collect().await?.to_bytes();
    Ok((status, String::from_utf8_lossy(&text).into_owned()))
}

fn is_full(status: StatusCode, text: &str) -> bool {
    status == StatusCode::INSUFFICIENT_STORAGE || text.contains("XMinioStorageFull")
}

/// Stores small objects one after the other for this long. Returns the longest time without a stored one.
pub async fn longest_gap(endpoint: &Endpoint, bucket: &str, period: Duration) -> anyhow::Result<Duration> {
    let mut client = Client::connect(endpoint, false).await?;
    let body = Bytes::from(vec![b'.'; SMALL_BYTES]);
    let started = Instant::now();
    let mut last = started;
    let mut longest = Duration::ZERO;
    let mut number = 0;
    while started.elapsed() < period {
        number += 1;
        let path = format!("/{bucket}/gap/{number}");
        match put(&mut client, &path, body.clone()).await {
            Ok((status, _)) if status.is_success() => {
                longest = longest.max(last.elapsed());
                last = Instant::now();
            }
            _ => client.abandon(),
        }
        sleep(SMALL_PAUSE).await;
    }
    Ok(longest.max(last.elapsed()))
}
