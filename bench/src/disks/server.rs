//! A server on several disks of this machine, started with its defaults on free ports of the loopback address.
//! Owns: its process, and a directory on each disk. Dropping it stops the process and deletes the directories.

use std::fs::File;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::seaweedfs::Backend;
use crate::endpoint::Endpoint;
use crate::s3::{Client, Request};

const ACCESS_KEY: &str = "bench";
const SECRET_KEY: &str = "bench-secret-key";
const START_MAX: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_secs(1);
/// Releases without volumes report no copies. Others do so at the latest after this number of polls.
const POLLS_WITHOUT_REPORT: u32 = 15;
/// Longer than two intervals of 5 s in which nodes hand over groups.
const LEADER_TRANSFER_GAP_MAX: Duration = Duration::from_secs(12);
const LOG_LINES: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    Onggi,
    Minio,
    Seaweedfs,
}

impl Product {
    /// Returns the product's name, which is also the name of its directory on each disk.
    pub fn name(self) -> &'static str {
        match self {
            Self::Onggi => "onggi",
            Self::Minio => "minio",
            Self::Seaweedfs => "seaweedfs",
        }
    }
}

pub struct Setup {
    pub product: Product,
    pub binary: PathBuf,
    /// A directory on each disk.
    pub dirs: Vec<PathBuf>,
    /// Settings of Onggi.
    pub settings: Vec<String>,
    /// Whether directories on one device count as one disk. Otherwise directories may stand for disks.
    pub detects_devices: bool,
}

impl Setup {
    /// Free space of all disks.
    pub fn free_bytes(&self) -> anyhow::Result<u64> {
        let free = self.dirs.iter().map(|dir| rustix::fs::statvfs(dir).map(|disk| disk.f_bavail * disk.f_frsize));
        Ok(free.sum::<Result<u64, _>>()?)
    }

    /// Returns the command of the process that serves S3, and starts the other processes that it needs.
    async fn prepare(
        &self,
        data_dirs: &[PathBuf],
        s3: &str,
        web: &str,
        home: &Path,
        log: &File,
    ) -> anyhow::Result<(Command, Option<Backend>)> {
        let mut command = Command::new(&self.binary);
        command.arg("server");
        match self.product {
            Product::Seaweedfs => {
                let backend = Backend::start(&self.binary, data_dirs, home, log).await?;
                let mut gateway = backend.gateway(&data_dirs[0], s3)?;
                gateway.env("AWS_ACCESS_KEY_ID", ACCESS_KEY).env("AWS_SECRET_ACCESS_KEY", SECRET_KEY);
                return Ok((gateway, Some(backend)));
            }
            Product::Onggi => {
                for data_dir in data_dirs {
                    command.arg("--data-dir").arg(data_dir);
                }
                command.args(["--s3-listen", s3, "--web-listen", web, "--peer-listen", &free_address()?]);
                command.env("ONGGI_STORAGE_DETECT_DEVICES", self.detects_devices.to_string());
                for setting in &self.settings {
                    command.args(["--set", setting]);
                }
                command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
            }
            Product::Minio => {
                // The same as its pattern /mnt/d{1...4}/minio.
                command.args(["--address", s3, "--console-address", web]).args(data_dirs);
                command.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
                // Otherwise it asks a server of its maker for newer releases.
                command.env("MINIO_UPDATE", "off");
            }
        }
        Ok((command, None))
    }
}

/// Returns the full paths of the directories, which must be different and empty.
pub fn check_dirs(dirs: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let mut checked: Vec<PathBuf> = Vec::new();
    let mut disks = Vec::new();
    for dir in dirs {
        let dir = dir.canonicalize().with_context(|| format!("find {}", dir.display()))?;
        ensure!(!checked.contains(&dir), "{} is named twice", dir.display());
        check_empty(&dir)?;
        let disk = dir.metadata()?.dev();
        if disks.contains(&disk) {
            eprintln!(
                "{} is on the same disk as another directory, so the figures are not those of several",
                dir.display()
            );
        }
        disks.push(disk);
        checked.push(dir);
    }
    Ok(checked)
}

fn check_empty(dir: &Path) -> anyhow::Result<()> {
    for entry in dir.read_dir().with_context(|| format!("read {}", dir.display()))? {
        let name = entry?.file_name();
        // A new ext4 file system has this directory.
        ensure!(name == "lost+found", "{} must be empty, but contains {}", dir.display(), name.display());
    }
    Ok(())
}

fn free_address() -> std::io::Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}

pub struct Server {
    pub endpoint: Endpoint,
    /// `None` for a server that does not report whether it has all copies.
    pub monitor: Option<Monitor>,
    pub product: Product,
    command: Command,
    process: Child,
    /// The other processes of SeaweedFS.
    backend: Option<Backend>,
    data_dirs: Vec<PathBuf>,
    /// The working directory, so that no configuration file is found, with the log.
    home: TempDir,
}

impl Server {
    /// Returns when the server answers and uses all disks.
    pub async fn start(setup: &Setup) -> anyhow::Result<Self> {
        // The disks must not be busy with what the previous server left.
        rustix::fs::sync();
        let s3 = free_address()?;
        let web = free_address()?;
        let data_dirs: Vec<PathBuf> = setup.dirs.iter().map(|dir| dir.join(setup.product.name())).collect();
        for leftover in data_dirs.iter().flat_map(|data_dir| [data_dir.clone(), lost_dir(data_dir)]) {
            ensure!(leftover.symlink_metadata().is_err(), "{} is left from the server before", leftover.display());
        }
        let home = TempDir::new()?;
        let log = File::create(home.path().join("log"))?;
        let (mut command, backend) = setup.prepare(&data_dirs, &s3, &web, home.path(), &log).await?;
        command.current_dir(home.path()).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = command.spawn().with_context(|| format!("start {}", setup.binary.display()))?;
        let monitor = (setup.product == Product::Onggi).then(|| Monitor {
            binary: setup.binary.clone(),
            web,
            data_dirs: data_dirs.clone(),
        });
        let endpoint = Endpoint::parse(&format!("http://{ACCESS_KEY}:{SECRET_KEY}@{s3}"), None)?;
        let mut server = Self { endpoint, monitor, product: setup.product, command, process, backend, data_dirs, home };
        server.wait_until_ready().await?;
        Ok(server)
    }

    /// Shuts the server down gracefully and starts it again, so that it has no object in its own memory.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop_and_spawn().await?;
        self.wait_until_ready().await
    }

    /// Waits until nothing is left to move, and groups and leaders stay where they are. All disks must work.
    pub async fn settle(&self) -> anyhow::Result<()> {
        let Some(monitor) = &self.monitor else { return Ok(()) };
        let started = Instant::now();
        let mut last_places = Value::Null;
        let mut stable_since = Instant::now();
        while stable_since.elapsed() < LEADER_TRANSFER_GAP_MAX {
            ensure!(started.elapsed() < START_MAX, "groups or leaders still move after {START_MAX:?}: {last_places}");
            sleep(POLL).await;
            let cluster = monitor.admin(&["cluster", "status"]).await?;
            let is_moving =
                ["groups_left", "volumes_left"].iter().any(|left| cluster["moves"][*left].as_u64() > Some(0));
            let places = places_of_groups(&monitor.status().await?);
            if is_moving || places != last_places {
                (last_places, stable_since) = (places, Instant::now());
            }
        }
        Ok(())
    }

    /// Restarts Onggi with one more disk. Returns as soon as it answers.
    pub async fn add_disk(&mut self, dir: &Path) -> anyhow::Result<()> {
        let data_dir = dir.join(self.product.name());
        self.command.arg("--data-dir").arg(&data_dir);
        self.data_dirs.push(data_dir);
        if let Some(monitor) = &mut self.monitor {
            monitor.data_dirs.clone_from(&self.data_dirs);
        }
        self.stop_and_spawn().await?;
        self.wait_until_responding().await
    }

    async fn stop_and_spawn(&mut self) -> anyhow::Result<()> {
        let started = Instant::now();
        let name = self.product.name();
        kill_process(Pid::from_child(&self.process), Signal::TERM)?;
        while self.process.try_wait()?.is_none() {
            ensure!(started.elapsed() < START_MAX, "{name} has not stopped after {START_MAX:?}:\n{}", self.log_tail());
            sleep(POLL).await;
        }
        self.process = self.command.spawn().with_context(|| format!("start {name} again"))?;
        Ok(())
    }

    async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        self.wait_until_responding().await?;
        if let Some(monitor) = &self.monitor
            && !monitor.wait_for_copies().await?
        {
            self.monitor = None;
        }
        Ok(())
    }

    async fn wait_until_responding(&mut self) -> anyhow::Result<()> {
        let started = Instant::now();
        let name = self.product.name();
        while !self.is_responding().await {
            if let Some(status) = self.process.try_wait()? {
                bail!("{name} did not start ({status}):\n{}", self.log_tail());
            }
            ensure!(started.elapsed() < START_MAX, "{name} is not ready after {START_MAX:?}:\n{}", self.log_tail());
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Whether the server lists the buckets.
    async fn is_responding(&self) -> bool {
        let list = Request { method: Method::GET, path: "/", query: "", body: Bytes::new() };
        match Client::connect(&self.endpoint, false).await {
            Ok(mut client) => client.document(list).await.is_ok(),
            Err(_) => false,
        }
    }

    fn log_tail(&self) -> String {
        let log = std::fs::read(self.home.path().join("log")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }

    pub fn last_data_dir(&self) -> anyhow::Result<&PathBuf> {
        self.data_dirs.last().context("the server has no disk")
    }

    /// Puts an empty directory in place of the one on the last disk.
    pub fn replace_disk(&self) -> anyhow::Result<()> {
        let data_dir = self.last_data_dir()?;
        std::fs::rename(data_dir, lost_dir(data_dir))?;
        // The disk may not have space for both.
        std::fs::remove_dir_all(lost_dir(data_dir))?;
        Ok(std::fs::create_dir_all(data_dir)?)
    }

    /// Takes the directory on the last disk away from the running server.
    pub fn lose_disk(&self) -> anyhow::Result<()> {
        let data_dir = self.last_data_dir()?;
        std::fs::rename(data_dir, lost_dir(data_dir))?;
        // The link leads nowhere. Without it, MinIO would create the directory again and use the disk as a new one.
        symlink("nowhere", data_dir)?;
        Ok(())
    }
}

fn lost_dir(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("lost")
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        drop(self.backend.take());
        for path in self.data_dirs.iter().flat_map(|data_dir| [data_dir.clone(), lost_dir(data_dir)]) {
            // Most disks have no lost directory. If another one remains, the next start refuses the disk.
            let _ = std::fs::remove_dir_all(path);
        }
    }
}

/// Reads Onggi's status as an operator does.
#[derive(Clone)]
pub struct Monitor {
    binary: PathBuf,
    web: String,
    data_dirs: Vec<PathBuf>,
}

impl Monitor {
    /// Waits until all disks are in use, SSDs have the groups, and all data has its copies. Returns `false` if the server
    /// does not report copies.
    async fn wait_for_copies(&self) -> anyhow::Result<bool> {
        let started = Instant::now();
        let mut unreported = 0;
        let mut last = String::new();
        while started.elapsed() < START_MAX {
            match self.status().await {
                Ok(status) => {
                    match (self.uses_all_disks(&status) && are_groups_on_ssds(&status), has_all_copies(&status)) {
                        (true, Some(true)) => return Ok(true),
                        (true, None) if unreported == POLLS_WITHOUT_REPORT => return Ok(false),
                        (true, None) => unreported += 1,
                        _ => {}
                    }
                    last = status.to_string();
                }
                Err(error) => last = format!("{error:#}"),
            }
            sleep(POLL).await;
        }
        bail!("onggi has not settled on all disks, or lacks copies, after {START_MAX:?}: {last}")
    }

    /// Returns whether a lost disk was noticed and all data has its copies again.
    pub async fn is_rebuilt(&self) -> bool {
        self.status().await.is_ok_and(|status| !self.uses_all_disks(&status) && has_all_copies(&status) == Some(true))
    }

    /// Returns whether so many disks work, SSDs have the groups, and all data has its copies.
    pub async fn is_settled_on(&self, disks: usize) -> bool {
        self.status().await.is_ok_and(|status| {
            working_disks(&status).len() == disks
                && are_groups_on_ssds(&status)
                && has_all_copies(&status) == Some(true)
        })
    }

    pub async fn is_moving(&self) -> anyhow::Result<bool> {
        Ok(self.status().await?["safety"]["volumes_moving"].as_u64() > Some(0))
    }

    pub async fn wait_for_move(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        while !self.is_moving().await.unwrap_or(false) {
            ensure!(started.elapsed() < START_MAX, "no rebuild has begun after {START_MAX:?}");
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Returns the bytes that were written to the extents of each disk, in the order of the directories.
    pub async fn stored_bytes(&self) -> anyhow::Result<Vec<u64>> {
        let status = self.status().await?;
        let disk_bytes = |data_dir: &PathBuf| {
            let disk =
                status["drives"].as_array()?.iter().find(|disk| disk["data_dir"].as_str() == data_dir.to_str())?;
            Some(disk["chunks"]["live_bytes"].as_u64()? + disk["chunks"]["dead_bytes"].as_u64()?)
        };
        self.data_dirs.iter().map(disk_bytes).collect::<Option<_>>().context("the status lacks a disk")
    }

    fn uses_all_disks(&self, status: &Value) -> bool {
        let disks = status["drives"].as_array().map_or(&[][..], Vec::as_slice);
        disks.len() == self.data_dirs.len() && disks.iter().all(|disk| disk["failure"].is_null())
    }

    async fn status(&self) -> anyhow::Result<Value> {
        self.admin(&["status"]).await
    }

    pub async fn admin(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let mut command = Command::new(&self.binary);
        // The first disk is never the lost one.
        let data_dir = self.data_dirs.first().context("the server has no disk")?;
        command.args(["admin", "--endpoint", &format!("https://{}", self.web), "--data-dir"]).arg(data_dir);
        command.args(arguments).arg("--json").stdin(Stdio::null());
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        let output = spawn_blocking(move || command.output()).await??;
        ensure!(
            output.status.success(),
            "onggi admin {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

fn working_disks(status: &Value) -> Vec<&Value> {
    status["drives"].as_array().into_iter().flatten().filter(|disk| disk["failure"].is_null()).collect()
}

/// Returns the node that takes the requests, and how many groups each disk has and leads.
fn places_of_groups(status: &Value) -> Value {
    let group_counts = |disk: &Value| json!([disk["groups"], disk["groups_led"]]);
    let disks: Vec<Value> = working_disks(status).into_iter().map(group_counts).collect();
    json!({"node": status["node"], "disks": disks})
}

/// Whether SSDs lead all groups, and have up to three replicas of each. `true` unless there are disks of both kinds.
fn are_groups_on_ssds(status: &Value) -> bool {
    let disks = working_disks(status);
    let disks_of_kind =
        |kind: &str| -> Vec<&Value> { disks.iter().copied().filter(|disk| disk["kind"] == kind).collect() };
    let sum = |disks: &[&Value], field: &str| -> u64 { disks.iter().filter_map(|disk| disk[field].as_u64()).sum() };
    let hard = disks_of_kind("hdd");
    let ssds = disks_of_kind("ssd");
    let led = sum(&ssds, "groups_led");
    let have_all = led > 0 && sum(&hard, "groups_led") == 0 && sum(&ssds, "groups") >= led * ssds.len().min(3) as u64;
    hard.is_empty() || ssds.is_empty() || have_all
}

/// Whether no volume is moving and any disk may fail without a loss. `None` if the status does not say so.
fn has_all_copies(status: &Value) -> Option<bool> {
    let safety = &status["safety"];
    Some(safety["volumes_moving"].as_u64()? == 0 && safety["disks_may_fail"].as_u64()? >= 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{are_groups_on_ssds, has_all_copies};

    #[test]
    fn groups_count_as_on_the_ssds_when_ssds_hold_and_lead_all_of_them() {
        let of = |disks: &[(&str, u64, u64)]| {
            let disks =
                disks.iter().map(|(kind, groups, led)| json!({"kind": kind, "groups": groups, "groups_led": led}));
            let disks: Vec<_> = disks.collect();
            are_groups_on_ssds(&json!({"drives": disks}))
        };
        assert!(of(&[("hdd", 4, 4)]) && of(&[("hdd", 4, 0), ("ssd", 4, 2), ("ssd", 4, 2)]));
        assert!(!of(&[("hdd", 4, 1), ("ssd", 4, 3)]) && !of(&[("hdd", 4, 0), ("ssd", 4, 4), ("ssd", 3, 0)]));
    }

    #[test]
    fn copies_are_complete_when_nothing_moves_and_a_disk_may_fail() {
        for (status, expected) in [
            (json!({}), None),
            (json!({"safety": {"volumes_moving": 0, "disks_may_fail": null}}), None),
            (json!({"safety": {"volumes_moving": 3, "disks_may_fail": 1}}), Some(false)),
            (json!({"safety": {"volumes_moving": 0, "disks_may_fail": 0}}), Some(false)),
            (json!({"safety": {"volumes_moving": 0, "disks_may_fail": 1}}), Some(true)),
        ] {
            assert_eq!(has_all_copies(&status), expected, "{status}");
        }
    }
}
