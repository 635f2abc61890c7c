//! A node of a test cluster: its directories and addresses, which stay the same over restarts, and its process.

use std::fs::{DirEntry, File, OpenOptions};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::clock::Clock;
use crate::disk::{Disk, allocate, fill};
use crate::network::Network;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, free_address, onggi};

/// Size of a disk image: enough for the reserve and the data of a long run. The image is sparse.
const DISK_BYTES: u64 = 16 << 30;
/// Free space at which new objects are refused, but deletes still work.
const NEARLY_FULL_BYTES: u64 = 800 << 20;
/// Limit for one sync.
const SYNC_MAX: Duration = Duration::from_secs(60);

/// Configuration of a fleet.
#[derive(Clone, Copy)]
pub struct FleetOptions {
    /// Whether each node has disk images, which can be filled or lose power, and its own clock, which can be skewed.
    pub is_equipped: bool,
    /// The number of disks of each process.
    pub disks: usize,
    /// The initial number of owner groups.
    pub groups: u32,
    /// Further flags of each process.
    pub flags: &'static [&'static str],
}

impl FleetOptions {
    /// Only a few groups move at a time, so a cluster with four of them settles much sooner than one with the default.
    pub const PLAIN: Self = Self { is_equipped: false, disks: 1, groups: 4, flags: &[] };
    pub const EQUIPPED: Self = Self { is_equipped: true, ..Self::PLAIN };

    /// Returns these options with the default number of groups.
    pub const fn with_many_groups(self) -> Self {
        Self { groups: 16, ..self }
    }
}

/// Environment of a member.
#[derive(Clone)]
pub struct Site {
    pub directory: PathBuf,
    pub network: Option<Arc<Network>>,
    pub options: FleetOptions,
}

pub struct Member {
    pub number: usize,
    site: Site,
    /// Empty if the member uses the machine's disk.
    disks: Vec<Disk>,
    clock: Option<Clock>,
    data_dirs: Vec<PathBuf>,
    log: PathBuf,
    /// `host:port` for clients.
    pub s3: String,
    peer: String,
    /// `host:port`, over TLS.
    pub web: String,
    running: Option<Node>,
    pub is_paused: bool,
    /// Whether the directories are metadata disks.
    pub is_tiebreaker: bool,
    /// Whether a disk has failed while the process kept running.
    has_failed_disk: bool,
}

impl Member {
    /// Creates a member without starting it.
    pub fn new(number: usize, site: Site) -> Self {
        let (s3, peer, web) = match &site.network {
            Some(network) => {
                network.add(number);
                let at = |port: u16| format!("{}:{port}", network.address(number));
                (at(9000), at(9002), at(9001))
            }
            None => (free_address(), free_address(), free_address()),
        };
        let of_this = |name: &str| site.directory.join(format!("node-{number}{name}"));
        let FleetOptions { is_equipped, disks: count, .. } = site.options;
        let mounts = if is_equipped { count } else { 0 };
        let disks: Vec<Disk> = (0..mounts).map_while(|_| Disk::new(DISK_BYTES)).collect();
        let clock = is_equipped.then(|| Clock::new(of_this(".clock"))).flatten();
        let data_dir = |at: usize| match disks.get(at) {
            Some(disk) => disk.path().join("data"),
            None => of_this(&format!("-data-{at}")),
        };
        let data_dirs = (0..count).map(data_dir).collect();
        let log = of_this(".log");
        let running = None;
        let is_paused = false;
        let is_tiebreaker = false;
        let has_failed_disk = false;
        Self {
            number,
            site,
            disks,
            clock,
            data_dirs,
            log,
            s3,
            peer,
            web,
            running,
            is_paused,
            is_tiebreaker,
            has_failed_disk,
        }
    }

    /// URL for other clusters.
    pub fn web_url(&self) -> String {
        format!("https://{}", self.web)
    }

    /// Starts the process and waits until it is ready. `join` is a member's address and a token.
    pub fn start(&mut self, join: Option<(&str, &str)>) {
        self.running = Some(Node::run(self.server(join), &self.data_dirs[0]));
        self.is_paused = false;
    }

    /// Starts the process, which must refuse to start, and returns its error message.
    pub fn start_refused(&self) -> String {
        let output = self.server(None).stderr(std::process::Stdio::piped()).output().unwrap();
        assert!(!output.status.success(), "node {} did not fail", self.number);
        error_of(&output)
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// File with the certificate authority of the running node.
    pub fn authority(&self) -> PathBuf {
        self.running.as_ref().unwrap().authority()
    }

    pub fn kill(&mut self) {
        self.resume();
        if let Some(node) = self.running.take() {
            let process = node.id();
            node.kill();
            Clock::remove_shared_memory(process);
        }
    }

    /// Kills the process and discards all data that was not synced. The process is killed first, because a machine
    /// without power reports no failed disk. Returns `false` if the member uses the machine's disk.
    pub fn lose_power(&mut self) -> bool {
        self.kill();
        self.disks.iter().for_each(Disk::lose_power);
        self.disks.iter().for_each(Disk::regain_power);
        !self.disks.is_empty()
    }

    /// Makes the last disk fail while the process continues with the others. Returns `false` if there is no other disk.
    pub fn fail_disk(&mut self) -> bool {
        if self.disks.len() < 2 {
            return false;
        }
        // Pause the process first. A sync that is running when ext4 is shut down returns success although its data is
        // lost, which a failing disk does not do.
        self.pause();
        self.wait_until_paused();
        self.disks[self.disks.len() - 1].lose_power();
        self.resume();
        self.has_failed_disk = true;
        true
    }

    /// Takes a disk away from the running process, which notices it within a second. The disk cannot be used after a
    /// restart either.
    pub fn lose_disk(&self, index: usize) {
        std::fs::remove_file(self.data_dirs[index].join("drive.json")).unwrap();
    }

    pub fn data_dirs(&self) -> &[PathBuf] {
        &self.data_dirs
    }

    pub fn stop(&mut self) {
        self.resume();
        if let Some(node) = self.running.take() {
            let process = node.id();
            assert!(node.terminate().success(), "node {} did not stop cleanly", self.number);
            Clock::remove_shared_memory(process);
        }
    }

    pub fn pause(&mut self) {
        if let Some(node) = &self.running {
            node.signal(Signal::STOP);
            self.is_paused = true;
        }
    }

    /// Waits until all threads of a paused process have stopped. A thread in a sync stops only after the sync.
    fn wait_until_paused(&self) {
        let begun = Instant::now();
        let threads = format!("/proc/{}/task", self.running.as_ref().unwrap().id());
        let is_still = |thread: std::io::Result<DirEntry>| {
            let stat = std::fs::read_to_string(thread.unwrap().path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('T'))
        };
        while !std::fs::read_dir(&threads).unwrap().all(is_still) {
            assert!(begun.elapsed() < SYNC_MAX, "node {} is not paused", self.number);
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn resume(&mut self) {
        if let Some(node) = self.running.as_ref()
            && std::mem::take(&mut self.is_paused)
        {
            node.signal(Signal::CONT);
        }
    }

    /// Fills the disk. Returns `false` if the member uses the machine's disk.
    pub fn fill_disk(&self, to_the_last_byte: bool) -> bool {
        let Some(disk) = self.disks.first() else { return false };
        let free = rustix::fs::statvfs(disk.path()).unwrap();
        let free_bytes = free.f_bavail * free.f_frsize;
        if to_the_last_byte {
            fill(&self.ballast(disk))
        } else {
            allocate(&self.ballast(disk), free_bytes.saturating_sub(NEARLY_FULL_BYTES))
        }
        true
    }

    /// Skews the clock by this number of seconds. Returns `false` if the member uses the machine's clock.
    pub fn set_clock(&self, seconds: i32) -> bool {
        self.clock.as_ref().map(|clock| clock.set(seconds)).is_some()
    }

    pub fn heal(&mut self) {
        self.resume();
        self.set_clock(0);
        // The file exists only if the disk was filled.
        let was_full = self.disks.first().is_some_and(|disk| std::fs::remove_file(self.ballast(disk)).is_ok());
        if was_full && !self.uses_its_disks() {
            self.kill();
        }
        if std::mem::take(&mut self.has_failed_disk) {
            self.lose_power();
        }
    }

    /// Returns whether all disks are in use. A disk that became full while a file was being written is not in use,
    /// because the content of that file is unknown until the next start.
    fn uses_its_disks(&self) -> bool {
        self.admin(&["status"]).is_ok_and(|status| status["failures"].as_array().unwrap().is_empty())
    }

    /// Empties the data directory, as if the disk had been replaced. `keeping` names an entry that is kept, as if it
    /// had been restored from a backup.
    pub fn wipe(&mut self, keeping: &str) {
        self.kill();
        for entry in std::fs::read_dir(&self.data_dirs[0]).unwrap().map(Result::unwrap) {
            if entry.file_name() == keeping {
                continue;
            }
            let path = entry.path();
            if path.is_dir() {
                std::fs::remove_dir_all(path).unwrap();
            } else {
                std::fs::remove_file(path).unwrap();
            }
        }
    }

    /// Runs an `onggi admin` command and returns its JSON, or its error message.
    pub fn admin(&self, arguments: &[&str]) -> Result<serde_json::Value, String> {
        let output = self.admin_command(arguments).output().unwrap();
        if !output.status.success() {
            return Err(error_of(&output));
        }
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    }

    /// Runs an `onggi admin` command that must succeed, and returns what it prints for people.
    pub fn admin_text(&self, arguments: &[&str]) -> String {
        let output = self.text_command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn admin_command(&self, arguments: &[&str]) -> Command {
        let mut command = self.text_command(arguments);
        command.arg("--json");
        command
    }

    /// Runs `onggi recover survivor` with these flags on the directories of the member.
    pub fn recover_survivor(&self, flags: &[&str]) -> Output {
        let mut command = self.program();
        command.args(["recover", "survivor"]).args(flags);
        for data_dir in &self.data_dirs {
            command.arg("--data-dir").arg(data_dir);
        }
        command.output().unwrap()
    }

    fn text_command(&self, arguments: &[&str]) -> Command {
        let mut command = self.program();
        command.args(["admin", "--endpoint", &format!("https://{}", self.web), "--data-dir"]).arg(&self.data_dirs[0]);
        command.args(arguments);
        command
    }

    fn server(&self, join: Option<(&str, &str)>) -> Command {
        let mut command = self.program();
        // A machine without `--data-dir` would use an `onggi-data` that it finds in its working directory.
        command.arg("server").current_dir(&self.site.directory);
        for data_dir in &self.data_dirs {
            command.arg(if self.is_tiebreaker { "--metadata-dir" } else { "--data-dir" }).arg(data_dir);
        }
        command.args(["--set", &format!("cluster.groups={}", self.site.options.groups)]);
        command.args(["--s3-listen", &self.s3, "--peer-listen", &self.peer, "--web-listen", &self.web]);
        command.args(["--log", "warn", "--set", "observability.access_log=false", "--set", "s3.plain_http=true"]);
        // Sweep soon, so that the tests notice a sweep that deletes too much. The flags of a test take precedence.
        command.env("ONGGI_STORAGE_SWEEP_GRACE", "30s").env("ONGGI_STORAGE_SWEEP_INTERVAL", "7s");
        // Without network namespaces, regions reach each other over loopback.
        command.args(["--set", "regions.allowed_networks=127.0.0.0/8,10.0.0.0/8"]);
        command.args(self.site.options.flags);
        if let Some((member, token)) = join {
            command.args(["--join", member]).env("ONGGI_JOIN_TOKEN", token);
        }
        if let Some(clock) = &self.clock {
            clock.apply_to(&mut command);
        }
        command.stderr(self.open_log());
        command
    }

    /// Returns a command that runs the binary in the namespace of the node.
    fn program(&self) -> Command {
        let mut command = onggi();
        if let Some(network) = &self.site.network {
            // `ip netns exec` is not used because it copies all mounts, so that a disk could not be unmounted while
            // another member runs.
            let mut inside = Command::new("nsenter");
            inside.arg(format!("--net=/run/netns/{}", network.namespace(self.number))).arg(command.get_program());
            for (name, value) in command.get_envs() {
                match value {
                    Some(value) => inside.env(name, value),
                    None => inside.env_remove(name),
                };
            }
            inside.current_dir(std::env::temp_dir()).stdin(std::process::Stdio::null());
            command = inside;
        }
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        // In a test, each directory counts as a separate disk.
        command.env("ONGGI_STORAGE_DETECT_DEVICES", "false");
        command
    }

    fn ballast(&self, disk: &Disk) -> PathBuf {
        disk.path().join("ballast")
    }

    fn open_log(&self) -> File {
        OpenOptions::new().create(true).append(true).open(&self.log).unwrap()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // A disk can be unmounted only when no process uses it.
        self.kill();
    }
}
