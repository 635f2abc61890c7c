//! SeaweedFS on several disks of this machine, in a layout that survives one disk and a power loss.
//! Owns: the layout, and the processes behind the S3 gateway. Dropping the backend stops them.
//! Does not own: the process of the gateway, which `server` starts and restarts.
//!
//! SeaweedFS replicates between volume servers, not between the disks of one, so each disk gets a volume server. The
//! metadata is in a filer on the first disk, and a filer on the second disk follows it.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::Method;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use tokio::time::{Instant, sleep};

use super::BUCKET;
use crate::endpoint::Endpoint;
use crate::s3::{Client, Request};

/// Two copies, on two volume servers.
const REPLICATION: &str = "001";
/// As many volumes as the master creates for a new bucket with two copies.
const BUCKET_VOLUMES: u32 = 6;
const VOLUMES_PER_DISK_MAX: u32 = 32;
/// The gateway expects the gRPC port of its filer at this distance from the HTTP port.
const GRPC_PORT_OFFSET: u16 = 10_000;
const START_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// The master, the volume servers and the second filer.
pub struct Backend {
    binary: PathBuf,
    home: PathBuf,
    master: Ports,
    processes: Vec<Child>,
}

impl Backend {
    /// Returns when all volume servers have reached the master. `home` is the working directory.
    pub async fn start(binary: &Path, data_dirs: &[PathBuf], home: &Path, log: &File) -> anyhow::Result<Self> {
        ensure!(data_dirs.len() >= 2, "SeaweedFS needs two disks for two copies");
        for data_dir in data_dirs {
            create_synchronous_dir(data_dir).with_context(|| format!("create {}", data_dir.display()))?;
        }
        let mut backend =
            Self { binary: binary.into(), home: home.into(), master: Ports::free()?, processes: Vec::new() };
        let mut master = backend.command("master", backend.master);
        master.args(["-peers=none", "-telemetry=false", "-defaultReplication", REPLICATION]);
        master.arg("-mdir").arg(&data_dirs[0]);
        backend.spawn(master, log)?;
        backend.wait_for_volume_servers(0).await?;
        for data_dir in data_dirs {
            let mut volume = backend.command("volume", Ports::free()?);
            volume.args(["-master", &backend.master.address(), "-max", &VOLUMES_PER_DISK_MAX.to_string()]);
            volume.arg("-dir").arg(data_dir);
            backend.spawn(volume, log)?;
        }
        let follower = backend.filer(&data_dirs[1])?;
        backend.spawn(follower, log)?;
        backend.wait_for_volume_servers(data_dirs.len()).await?;
        // The master would create these volumes during the first uploads, and would stall them for many seconds.
        backend.ask_master("/vol/grow", &format!("collection={BUCKET}&count={BUCKET_VOLUMES}")).await?;
        Ok(backend)
    }

    /// Returns the command of the first filer with its S3 gateway, which takes its keys from the AWS variables.
    pub fn gateway(&self, data_dir: &Path, s3_address: &str) -> anyhow::Result<Command> {
        let (_, s3_port) = s3_address.rsplit_once(':').context("the S3 address has no port")?;
        let mut command = self.filer(data_dir)?;
        command.args(["-s3", "-s3.port", s3_port, "-s3.port.grpc", &Ports::free()?.grpc.to_string()]);
        command.args(["-s3.port.iceberg=0", "-s3.localSocket"]).arg(self.home.join("s3.sock"));
        Ok(command)
    }

    fn filer(&self, data_dir: &Path) -> anyhow::Result<Command> {
        let ports = Ports::free()?;
        let mut command = self.command("filer", ports);
        command.args(["-master", &self.master.address(), "-defaultStoreDir"]).arg(data_dir);
        command.arg("-localSocket").arg(self.home.join(format!("filer-{}.sock", ports.http)));
        Ok(command)
    }

    fn command(&self, role: &str, ports: Ports) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(["-logtostderr", role, "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-port", &ports.http.to_string(), "-port.grpc", &ports.grpc.to_string()]);
        command
    }

    fn spawn(&mut self, mut command: Command, log: &File) -> anyhow::Result<()> {
        command.current_dir(&self.home).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
        self.processes.push(command.spawn().with_context(|| format!("start {}", self.binary.display()))?);
        Ok(())
    }

    async fn wait_for_volume_servers(&self, count: usize) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let known = self.count_volume_servers().await;
            if known.as_ref().is_ok_and(|known| *known == count) {
                return Ok(());
            }
            ensure!(started.elapsed() < START_MAX, "the master of SeaweedFS lacks {count} volume servers: {known:?}");
            sleep(POLL).await;
        }
    }

    async fn count_volume_servers(&self) -> anyhow::Result<usize> {
        Ok(self.ask_master("/dir/status", "").await?.matches("\"PublicUrl\"").count())
    }

    async fn ask_master(&self, path: &str, query: &str) -> anyhow::Result<String> {
        // The master ignores signatures. `Endpoint` requires keys, so use placeholders.
        let master = Endpoint::parse(&format!("http://none:none@127.0.0.1:{}", self.master.http), None)?;
        let request = Request { method: Method::GET, path, query, body: Bytes::new() };
        let (_, answer) = Client::connect(&master, false).await?.document(request).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

#[derive(Clone, Copy)]
struct Ports {
    http: u16,
    grpc: u16,
}

impl Ports {
    fn free() -> std::io::Result<Self> {
        loop {
            let http = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
            if let Some(grpc) = http.checked_add(GRPC_PORT_OFFSET)
                && TcpListener::bind(("127.0.0.1", grpc)).is_ok()
            {
                return Ok(Self { http, grpc });
            }
        }
    }

    /// The form in which SeaweedFS names a server with both ports.
    fn address(self) -> String {
        format!("127.0.0.1:{}.{}", self.http, self.grpc)
    }
}

/// Does what `chattr +S` does, so that each write to a file below the directory returns only when it is on the disk.
/// SeaweedFS 4.18 has no setting that syncs an S3 upload: its gateway ignores `fs.configure -fsync`.
fn create_synchronous_dir(path: &Path) -> std::io::Result<()> {
    std::fs::create_dir(path)?;
    let dir = File::open(path)?;
    Ok(ioctl_setflags(&dir, ioctl_getflags(&dir)? | IFlags::SYNC)?)
}
