//! The trials of `--ssd-trials`: small requests, and what a client sees while an SSD is added and lost.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::time::Instant;

use super::{Load, Machine, ONE_CLIENT};
use crate::s3::{Kind, Report, StoredObjects};

const MANY_CLIENTS: Load = Load { clients: 32, ..ONE_CLIENT };
const MEDIUM: Load = Load { size: "128 KiB", bytes: 128 << 10, clients: 16 };
const MOVE_MAX: Duration = Duration::from_secs(120);

impl Machine<'_> {
    pub(super) async fn small_requests(&mut self) -> anyhow::Result<()> {
        self.settled_puts(ONE_CLIENT).await?;
        let small = self.settled_puts(MANY_CLIENTS).await?;
        let medium = self.settled_puts(MEDIUM).await?;
        self.restart().await?;
        let endpoint = self.server.endpoint.clone();
        for (name, kind) in [("HEAD", Kind::Head), ("LIST", Kind::List)] {
            self.disks.settle().await?;
            self.disks.evict()?;
            let before = self.disks.counts()?;
            let reads = small.read(&endpoint, kind).await?;
            self.record(&MANY_CLIENTS.name(name), &reads, before)?;
        }
        self.disks.settle().await?;
        self.disks.evict()?;
        let before = self.disks.counts()?;
        let gets = medium.get_shuffled(&endpoint).await?;
        self.record(&MEDIUM.name("first GET"), &gets, before)?;

        // The hard disks are busy now, so a read that waited for them would show. The seeks are those of the PUTs.
        let before = self.disks.counts()?;
        let puts = StoredObjects::put(&endpoint, ONE_CLIENT.puts(self.time));
        let (heads, _) = tokio::try_join!(small.read(&endpoint, Kind::Head), puts)?;
        self.record(&MANY_CLIENTS.name("HEAD beside PUTs of"), &heads, before)
    }

    /// The server has all disks but the last one, which is an SSD.
    pub(super) async fn add_and_lose_ssd(&mut self) -> anyhow::Result<()> {
        let dirs = self.disks.mount_points();
        let ssd = dirs.last().context("there is no disk")?;
        let disks = dirs.len();
        let mut runs = vec![self.puts(ONE_CLIENT, "before: PUT").await?];
        self.server.add_disk(ssd).await?;
        runs.extend(self.puts_until_settled("SSD added", disks).await?);
        self.server.lose_disk()?;
        runs.extend(self.puts_until_settled("SSD lost", disks - 1).await?);
        for (objects, puts) in runs {
            let acknowledged = objects.count() - puts.failures;
            let whole = objects.count_whole(&self.server.endpoint).await?;
            ensure!(whole >= acknowledged, "only {whole} of {acknowledged} acknowledged objects can be read");
        }
        Ok(())
    }

    /// Each run has a row. The last one begins when the groups have settled on so many disks.
    async fn puts_until_settled(&mut self, event: &str, disks: usize) -> anyhow::Result<Vec<(StoredObjects, Report)>> {
        let monitor = self.server.monitor.clone().context("the server does not report its disks")?;
        let started = Instant::now();
        let mut runs = Vec::new();
        while !monitor.is_settled_on(disks).await {
            ensure!(started.elapsed() < MOVE_MAX, "{event}: the groups have not moved after {MOVE_MAX:?}");
            runs.push(self.puts(ONE_CLIENT, &format!("{event}, from {} s: PUT", started.elapsed().as_secs())).await?);
        }
        runs.push(self.puts(ONE_CLIENT, &format!("{event}, groups have moved: PUT")).await?);
        Ok(runs)
    }

    async fn settled_puts(&mut self, load: Load) -> anyhow::Result<StoredObjects> {
        self.disks.settle().await?;
        let (objects, puts) = self.puts(load, "PUT").await?;
        ensure!(puts.failures == 0, "PUTs of {} failed", load.size);
        Ok(objects)
    }

    async fn puts(&mut self, load: Load, name: &str) -> anyhow::Result<(StoredObjects, Report)> {
        let before = self.disks.counts()?;
        let (objects, puts) = StoredObjects::put(&self.server.endpoint, load.puts(self.time)).await?;
        self.record(&load.name(name), &puts, before)?;
        Ok((objects, puts))
    }
}
