//! Processes of one cluster, on loopback and one disk.
//! Owns: starting and stopping them, and the commands of an operator. Dropping it kills the processes and deletes their
//! data, unless that is kept.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::ClusterOptions;
use crate::endpoint::Endpoint;
use crate::process::{self, ProcessCounters};
use crate::prometheus;

const ACCESS_KEY: &str = "bench";
const SECRET_KEY: &str = "bench-secret-key";
/// Replicas of each group, where one failure is tolerated.
pub const COPIES: usize = 3;
const READY_LINES_MAX: usize = 50;
/// Long enough to move 257 groups, or a gigabyte.
const SETTLE_MAX: Duration = Duration::from_secs(240);
/// Longer than two intervals of 5 s in which nodes distribute leaders evenly.
const LEADER_TRANSFER_GAP_MAX: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(200);
const REPAIRED: &str = "onggi_repaired_chunk_bytes_total";

pub struct Nodes {
    nodes: Vec<Node>,
    binary: PathBuf,
    settings: Vec<String>,
    /// Replicas that each owner group has when it is settled.
    copies: usize,
    directory: PathBuf,
    /// Deletes the directory.
    _temporary: Option<TempDir>,
}

struct Node {
    process: Option<Child>,
    data_dir: PathBuf,
    s3: String,
    web: String,
    peer: String,
}

impl Nodes {
    /// Starts the requested number of nodes and waits until every group is in its place.
    pub async fn from_options(options: &ClusterOptions, settings: &[String]) -> anyhow::Result<Self> {
        Self::temporary(&options.binary, &options.folder, usize::from(options.nodes), COPIES, settings).await
    }

    /// Like `from_options`, for groups with `copies` replicas.
    pub async fn temporary(
        binary: &Path,
        folder: &Path,
        count: usize,
        copies: usize,
        settings: &[String],
    ) -> anyhow::Result<Self> {
        let temporary = TempDir::new_in(folder)?;
        let mut nodes = Self::open_existing(binary, temporary.path(), settings)?;
        (nodes.copies, nodes._temporary) = (copies, Some(temporary));
        nodes.start()?;
        nodes.join(count - 1).await?;
        Ok(nodes)
    }

    /// Returns the nodes that an earlier run has left in `directory`, if any. None of them is running.
    pub fn open_existing(binary: &Path, directory: &Path, settings: &[String]) -> anyhow::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let binary = binary.canonicalize()?;
        let directory = directory.canonicalize()?;
        let settings = settings.to_vec();
        let mut nodes = Self { nodes: Vec::new(), binary, settings, copies: COPIES, directory, _temporary: None };
        loop {
            let data_dir = nodes.next_data_dir();
            let Ok(addresses) = std::fs::read(data_dir.with_extension("addresses")) else { return Ok(nodes) };
            let [s3, web, peer]: [String; 3] = serde_json::from_slice(&addresses)?;
            nodes.nodes.push(Node { process: None, data_dir, s3, web, peer });
        }
    }

    /// Starts all nodes together, because they may wait for each other, or the first one if there is none.
    pub fn start(&mut self) -> anyhow::Result<()> {
        if self.nodes.is_empty() {
            return self.add(None);
        }
        for node in 0..self.count() {
            let process = self.spawn(&self.nodes[node], None)?;
            self.nodes[node].process = Some(process);
        }
        self.nodes.iter_mut().filter_map(|node| node.process.as_mut()).try_for_each(wait_until_ready)
    }

    /// Stops the running nodes as a service manager does, so that they flush their stores.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        for mut process in self.nodes.iter_mut().filter_map(|node| node.process.take()) {
            kill_process(Pid::from_child(&process), Signal::TERM)?;
            let status = block_in_place(|| process.wait())?;
            ensure!(status.success(), "a node ended with {status}");
        }
        Ok(())
    }

    /// Adds nodes and waits until every group is in its place.
    pub async fn join(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.admit().await?;
        }
        self.settle().await
    }

    /// Adds a node without waiting for groups to move.
    pub async fn admit(&mut self) -> anyhow::Result<()> {
        let token = self.admin(&["token", "create"]).await?;
        self.add(Some(token["token"].as_str().context("the answer has no token")?))
    }

    fn add(&mut self, token: Option<&str>) -> anyhow::Result<()> {
        let free_address = || Ok::<_, std::io::Error>(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string());
        let mut node = Node {
            process: None,
            data_dir: self.next_data_dir(),
            s3: free_address()?,
            web: free_address()?,
            peer: free_address()?,
        };
        let founder = self.nodes.first().map(|first| first.peer.clone());
        node.process = Some(self.run(&node, founder.zip(token.map(str::to_owned)))?);
        let addresses_file = node.data_dir.with_extension("addresses");
        let addresses = json!([node.s3, node.web, node.peer]);
        self.nodes.push(node);
        Ok(std::fs::write(addresses_file, addresses.to_string())?)
    }

    fn next_data_dir(&self) -> PathBuf {
        self.directory.join(format!("n{}", self.nodes.len() + 1))
    }

    fn run(&self, node: &Node, join: Option<(String, String)>) -> anyhow::Result<Child> {
        let mut process = self.spawn(node, join)?;
        wait_until_ready(&mut process)?;
        Ok(process)
    }

    fn spawn(&self, node: &Node, join: Option<(String, String)>) -> anyhow::Result<Child> {
        let mut command = self.command();
        command.arg("server").arg("--data-dir").arg(&node.data_dir);
        command.args(["--s3-listen", &node.s3, "--web-listen", &node.web, "--peer-listen", &node.peer]);
        command.args(["--log", "warn", "--set", "observability.access_log=false", "--set", "s3.plain_http=true"]);
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        if let Some((member, token)) = join {
            command.args(["--join", &member]).env("ONGGI_JOIN_TOKEN", token);
        }
        command.stderr(File::options().create(true).append(true).open(node.data_dir.with_extension("log"))?);
        command.stdout(Stdio::piped()).spawn().context("start a node")
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        command.current_dir(&self.directory).stdin(Stdio::null());
        command
    }

    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    pub fn endpoints(&self, access_key: &str, secret_key: &str) -> anyhow::Result<Vec<Endpoint>> {
        let urls = self.nodes.iter().map(|node| format!("http://{access_key}:{secret_key}@{}", node.s3));
        urls.map(|url| Endpoint::parse(&url, None)).collect()
    }

    pub fn root_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        self.endpoints(ACCESS_KEY, SECRET_KEY)
    }

    pub fn data_dir(&self, node: usize) -> &Path {
        &self.nodes[node].data_dir
    }

    pub fn disk_bytes(&self, node: usize) -> u64 {
        bytes_below(self.data_dir(node))
    }

    /// Returns the size of the node's database, which has the records, the small objects and the logs of its groups.
    pub fn metadata_bytes(&self, node: usize) -> u64 {
        bytes_below(&self.data_dir(node).join("rocks"))
    }

    pub fn counters(&self, node: usize) -> anyhow::Result<ProcessCounters> {
        ProcessCounters::read(self.pid(node)?)
    }

    pub fn peak_memory_bytes(&self, node: usize) -> anyhow::Result<u64> {
        process::peak_memory_bytes(self.pid(node)?)
    }

    fn pid(&self, node: usize) -> anyhow::Result<u32> {
        self.nodes[node].process.as_ref().map(Child::id).context("the node is not running")
    }

    /// Runs an admin command through the first node that is running.
    pub async fn admin(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let node = self.nodes.iter().find(|node| node.process.is_some()).context("no node is running")?;
        let mut command = self.command();
        command.args(["admin", "--endpoint", &format!("https://{}", node.web), "--data-dir"]).arg(&node.data_dir);
        command.args(arguments).arg("--json");
        let output = block_in_place(|| command.output())?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    pub fn kill(&mut self, node: usize) -> anyhow::Result<()> {
        let mut process = self.nodes[node].process.take().context("the node is not running")?;
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    /// Stops the process with SIGSTOP until the returned value is dropped.
    pub fn pause(&self, node: usize) -> anyhow::Result<Paused> {
        let process = self.nodes[node].process.as_ref().context("the node is not running")?;
        let process = Pid::from_child(process);
        kill_process(process, Signal::STOP)?;
        Ok(Paused { process })
    }

    pub fn start_again(&mut self, node: usize) -> anyhow::Result<()> {
        let process = self.run(&self.nodes[node], None)?;
        self.nodes[node].process = Some(process);
        Ok(())
    }

    /// Returns the node that leads most groups, and how many these are.
    pub async fn node_with_most_leaders(&self) -> anyhow::Result<(usize, usize)> {
        let list = self.admin(&["group", "list"]).await?;
        let groups = list["groups"].as_array().context("the answer has no groups")?;
        let leads = |node: usize| groups.iter().filter(|group| group["leader"] == node + 1).count();
        let (node, led) = (0..self.count())
            .map(|node| (node, leads(node)))
            .max_by_key(|(_, led)| *led)
            .context("the cluster has no nodes")?;
        ensure!(led > 0, "no node leads a group: {list}");
        Ok((node, led))
    }

    /// Waits until no group has changed its leader for `LEADER_TRANSFER_GAP_MAX`.
    pub async fn settle_leaders(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        let mut last_leaders = Vec::new();
        let mut stable_since = Instant::now();
        while stable_since.elapsed() < LEADER_TRANSFER_GAP_MAX {
            ensure!(started.elapsed() < SETTLE_MAX, "leaders still change after {SETTLE_MAX:?}");
            sleep(Duration::from_secs(1)).await;
            let list = self.admin(&["group", "list"]).await?;
            let groups = list["groups"].as_array().context("the answer has no groups")?;
            let leaders: Vec<Value> = groups.iter().map(|group| group["leader"].clone()).collect();
            if leaders != last_leaders {
                (last_leaders, stable_since) = (leaders, Instant::now());
            }
        }
        Ok(())
    }

    /// Waits until every owner group has all its replicas and no group has to move.
    pub async fn settle(&self) -> anyhow::Result<()> {
        self.settle_where(|status| status["moves"]["groups_left"] == 0, |_| true).await
    }

    /// Waits until no owner group has a replica on this node. If the node is dead, moves back to it stay planned and
    /// are not waited for.
    pub async fn settle_without(&self, node: usize) -> anyhow::Result<()> {
        let is_elsewhere = |voters: &[Value]| voters.iter().all(|voter| *voter != node + 1);
        self.settle_where(|_| true, is_elsewhere).await
    }

    /// Waits until every owner group has all its replicas and both conditions hold.
    async fn settle_where(
        &self,
        is_stable: impl Fn(&Value) -> bool,
        is_placed: impl Fn(&[Value]) -> bool,
    ) -> anyhow::Result<()> {
        let started = Instant::now();
        while started.elapsed() < SETTLE_MAX {
            let status = self.admin(&["cluster", "status"]).await?;
            let mut owners = status["groups"]
                .as_array()
                .context("the answer has no groups")?
                .iter()
                .filter(|group| group["id"] != 0);
            let has_place = |group: &Value| {
                group["voters"].as_array().is_some_and(|voters| voters.len() == self.copies && is_placed(voters))
            };
            if is_stable(&status) && owners.all(has_place) {
                return Ok(());
            }
            sleep(POLL).await;
        }
        bail!("the groups did not reach their places within {SETTLE_MAX:?}")
    }

    /// Bytes that the running nodes have fetched from others for repairs since they started.
    pub async fn repaired_bytes(&self) -> anyhow::Result<f64> {
        let mut bytes = 0.0;
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            let authority = node.data_dir.join("tls/ca.pem");
            let web = Endpoint::parse(&format!("https://none:none@{}", node.web), Some(&authority))?;
            let samples = prometheus::scrape(&web, "/metrics").await?;
            bytes += samples.iter().filter(|(name, _)| name.starts_with(REPAIRED)).map(|(_, value)| value).sum::<f64>();
        }
        Ok(bytes)
    }

    /// CPU time of all running nodes since they started.
    pub fn cpu_seconds(&self) -> anyhow::Result<f64> {
        let running = self.nodes.iter().filter_map(|node| node.process.as_ref());
        running.map(|process| Ok(ProcessCounters::read(process.id())?.cpu_seconds)).sum()
    }
}

fn wait_until_ready(process: &mut Child) -> anyhow::Result<()> {
    let stdout = process.stdout.take().context("the node has no standard output")?;
    let mut lines = BufReader::new(stdout).lines().take(READY_LINES_MAX);
    let is_ready = block_in_place(|| lines.any(|line| line.is_ok_and(|line| line.starts_with("onggi ready "))));
    ensure!(is_ready, "a node did not start");
    Ok(())
}

/// Counts neither holes nor space that is reserved beyond the end of a file, and skips files that vanish.
fn bytes_below(directory: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(directory) else { return 0 };
    let bytes = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.len().min(metadata.blocks() * 512),
        Err(_) => 0,
    };
    entries.flatten().map(bytes).sum()
}

/// A process stopped with SIGSTOP. It continues when this is dropped.
pub struct Paused {
    process: Pid,
}

impl Drop for Paused {
    fn drop(&mut self) {
        let _ = kill_process(self.process, Signal::CONT);
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
