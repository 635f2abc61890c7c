//! Takes a disk from a server, and watches it rebuild what was on it: Onggi by its status, MinIO by its files.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tokio::time::{Instant, sleep};

use super::BUCKET;
use super::server::{Monitor, Product, Server};

const POLL: Duration = Duration::from_millis(200);
const REBUILD_MAX: Duration = Duration::from_secs(3 * 60 * 60);
/// How long all copies must be reported before this is believed: just after a loss, the report may be older.
const STEADY: Duration = Duration::from_secs(5);

pub struct Rebuilt {
    pub lost_bytes: u64,
    pub written_bytes: u64,
    /// The times from the loss of the disk to the start and the end of the rebuild.
    pub started: Duration,
    pub ended: Duration,
}

pub async fn lose_disk_and_wait(server: &Server) -> anyhow::Result<Rebuilt> {
    match server.product {
        Product::Onggi => {
            rebuild_onggi(server, server.monitor.as_ref().context("this release does not report its copies")?).await
        }
        Product::Minio => rebuild_minio(server).await,
        Product::Seaweedfs => anyhow::bail!("SeaweedFS does not rebuild a disk by itself"),
    }
}

async fn rebuild_onggi(server: &Server, monitor: &Monitor) -> anyhow::Result<Rebuilt> {
    let mut before = stored_bytes_at_rest(monitor).await?;
    let lost_bytes = before.pop().context("the server has no disk")?;
    let written = async || {
        let total: u64 = monitor.stored_bytes().await?.iter().take(before.len()).sum();
        anyhow::Ok(total.saturating_sub(before.iter().sum()))
    };
    server.lose_disk()?;
    let lost = Instant::now();
    let started = time_until(lost, async || written().await.is_ok_and(|bytes| bytes > 0)).await?;
    loop {
        let ended = time_until(lost, async || monitor.is_rebuilt().await).await?;
        sleep(STEADY).await;
        if monitor.is_rebuilt().await {
            return Ok(Rebuilt { lost_bytes, written_bytes: written().await?, started, ended });
        }
    }
}

pub async fn wait_for_end(monitor: &Monitor) -> anyhow::Result<()> {
    time_until(Instant::now(), async || monitor.is_rebuilt().await).await.map(drop)
}

/// Disks that were slow during an upload fetch their shards afterwards, which must not count as part of a rebuild.
pub async fn stored_bytes_at_rest(monitor: &Monitor) -> anyhow::Result<Vec<u64>> {
    let started = Instant::now();
    let mut stored = monitor.stored_bytes().await?;
    while started.elapsed() < REBUILD_MAX {
        sleep(STEADY).await;
        let earlier = std::mem::replace(&mut stored, monitor.stored_bytes().await?);
        if stored == earlier {
            return Ok(stored);
        }
    }
    bail!("the disks are still written to {REBUILD_MAX:?} after the last upload")
}

/// MinIO moves the files of an object into the directory of its bucket when they are complete.
async fn rebuild_minio(server: &Server) -> anyhow::Result<Rebuilt> {
    let bucket = server.last_data_dir()?.join(BUCKET);
    let lost_bytes = bytes_in(&bucket);
    ensure!(lost_bytes > 0, "{} is empty", bucket.display());
    server.replace_disk()?;
    let lost = Instant::now();
    let started = time_until(lost, async || bytes_in(&bucket) > 0).await?;
    // Its files of metadata may differ by some bytes, far less than an object.
    let ended = time_until(lost, async || bytes_in(&bucket) + (1 << 20) > lost_bytes).await?;
    Ok(Rebuilt { lost_bytes, written_bytes: bytes_in(&bucket), started, ended })
}

/// Returns the size of a file or directory tree. Files that disappear during the walk are left out.
fn bytes_in(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

async fn time_until(lost: Instant, condition: impl AsyncFn() -> bool) -> anyhow::Result<Duration> {
    while !condition().await {
        ensure!(lost.elapsed() < REBUILD_MAX, "copies are still missing {REBUILD_MAX:?} after the loss of a disk");
        sleep(POLL).await;
    }
    Ok(lost.elapsed())
}
