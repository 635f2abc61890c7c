//! A node that a test has started, with its process, addresses and data directory. No process outlives its test.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::s3_client::client_with;
use crate::until::growing_pause;

const READY_MAX: Duration = Duration::from_secs(120);
const STOP_MAX: Duration = Duration::from_secs(120);
/// The limit for waits that normally take seconds. It is long because the machine may be busy.
const WAIT_MAX: Duration = Duration::from_secs(120);

pub const ACCESS_KEY: &str = "test-root";
pub const SECRET_KEY: &str = "test-root-secret";

/// The settings of servers under `has_small_key_ranges`.
pub const SMALL_RANGE_ENTRIES_MAX: u64 = 4;
pub const SMALL_RANGE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Node {
    child: Child,
    pub s3: String,
    pub web: String,
    /// Everything on standard output up to the ready line.
    pub greeting: String,
    data_dir: PathBuf,
    /// `None` if the test owns the directory.
    _directory: Option<TempDir>,
}

/// Returns a command for the binary, without the caller's `ONGGI_*` variables, because tests set those that they need.
/// Only `ONGGI_CLUSTER_SPREAD_BUCKETS` is kept, so that any test can be run on spread buckets.
pub fn onggi() -> Command {
    let mut command = Command::new(binary_path());
    for (name, _) in std::env::vars() {
        if name.starts_with("ONGGI_") && name != "ONGGI_CLUSTER_SPREAD_BUCKETS" {
            command.env_remove(name);
        }
    }
    if has_small_key_ranges() {
        command.env("ONGGI_CLUSTER_RANGE_ENTRIES_MAX", SMALL_RANGE_ENTRIES_MAX.to_string());
        command.env("ONGGI_CLUSTER_RANGE_CHECK_INTERVAL", format!("{}ms", SMALL_RANGE_CHECK_INTERVAL.as_millis()));
    }
    // Each command would parse the system's certificates, although the tests bring their own.
    command.env("SSL_CERT_FILE", "/dev/null").env_remove("SSL_CERT_DIR");
    // Do not read an `onggi.toml` of the source tree.
    command.current_dir(std::env::temp_dir()).stdin(Stdio::null());
    command
}

/// Returns whether `ONGGI_TEST_KEY_RANGES=1` asks that every server has a key range for every few keys.
pub fn has_small_key_ranges() -> bool {
    std::env::var("ONGGI_TEST_KEY_RANGES").is_ok_and(|value| value == "1")
}

/// Cargo names the binary in a variable when it runs an integration test. A test that is started without Cargo finds
/// the binary in a directory above its own.
fn binary_path() -> PathBuf {
    if let Some(path) = std::env::var_os("CARGO_BIN_EXE_onggi") {
        return PathBuf::from(path);
    }
    let test = std::env::current_exe().unwrap();
    let mut candidates = test.ancestors().map(|directory| directory.join("onggi"));
    candidates.find(|path| path.is_file()).expect("the binary is built")
}

/// Returns the command for a server on free ports. The caller may add flags and variables.
pub fn server(data_dir: &Path) -> Command {
    let mut command = onggi();
    command.arg("server").arg("--data-dir").arg(data_dir);
    command.args(["--s3-listen", "127.0.0.1:0", "--web-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    command
}

/// Returns a loopback address for a server that must keep it across restarts. Its port is below the ephemeral range, so
/// that no connection takes it before the server starts or while it is down.
pub fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let at = std::process::id() * 211 + NEXT.fetch_add(1, Ordering::Relaxed);
        let address = format!("127.0.0.1:{}", 12_000 + at % 20_000);
        if TcpListener::bind(&address).is_ok() {
            return address;
        }
    }
}

impl Node {
    /// Starts a node in a new temporary directory, with known root credentials and these flags.
    pub fn start(flags: &[&str]) -> Self {
        let directory = TempDir::new().unwrap();
        let data_dir = directory.path().join("data");
        let mut node = Self::start_in(&data_dir, flags);
        node._directory = Some(directory);
        node
    }

    pub fn start_in(data_dir: &Path, flags: &[&str]) -> Self {
        let mut command = server(data_dir);
        command.args(flags).env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        Self::run(command, data_dir)
    }

    /// Starts the process and waits for its ready line.
    pub fn run(command: Command, data_dir: &Path) -> Self {
        Self::try_run(command, data_dir).unwrap_or_else(|why| panic!("the node was not ready: {why}"))
    }

    /// Like `run`, but for a node that may exit instead. In that case, the error contains its status and output.
    pub fn try_run(mut command: Command, data_dir: &Path) -> Result<Self, String> {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).for_each(|line| drop(sender.send(line))));
        let mut greeting = String::new();
        loop {
            let line = match receiver.recv_timeout(READY_MAX) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => return Err(format!("{:?}\n{greeting}", child.wait())),
                Err(RecvTimeoutError::Timeout) => {
                    let _ = child.kill().and_then(|()| child.wait());
                    return Err(format!("it was still starting after {READY_MAX:?}\n{greeting}"));
                }
            };
            if let Some(addresses) = line.strip_prefix("onggi ready ") {
                let of =
                    |name: &str| addresses.split(' ').find_map(|pair| pair.strip_prefix(name)).unwrap().to_string();
                let s3 = of("s3=");
                let web = of("web=");
                return Ok(Self { child, s3, web, greeting, data_dir: data_dir.to_path_buf(), _directory: None });
            }
            greeting += &line;
            greeting.push('\n');
        }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The resident memory of the process.
    pub fn resident_mib(&self) -> usize {
        self.memory_mib("VmRSS:")
    }

    /// The peak of the resident memory since `reset_peak`.
    pub fn peak_mib(&self) -> usize {
        self.memory_mib("VmHWM:")
    }

    pub fn reset_peak(&self) {
        std::fs::write(format!("/proc/{}/clear_refs", self.id()), "5").unwrap();
    }

    fn memory_mib(&self, name: &str) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.split_whitespace().next().unwrap().parse::<usize>().unwrap() / 1024
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.id()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    /// Waits at most `STOP_MAX` for the process to exit.
    pub fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + STOP_MAX;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            thread::sleep(Duration::from_millis(20));
        }
        panic!("the node did not end within {STOP_MAX:?}");
    }

    pub fn terminate(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// Kills the process with SIGKILL, so that nothing is flushed, as in a crash.
    pub fn kill(mut self) {
        self.signal(Signal::KILL);
        self.wait();
    }

    /// An S3 client with the root credentials.
    pub fn s3_client(&self) -> Client {
        client_with(&self.s3, ACCESS_KEY, SECRET_KEY)
    }

    /// Runs `onggi admin …` against this node with the root credentials.
    pub fn admin(&self, arguments: &[&str]) -> Output {
        self.admin_as(ACCESS_KEY, SECRET_KEY, arguments)
    }

    pub fn admin_as(&self, access_key: &str, secret_key: &str, arguments: &[&str]) -> Output {
        self.admin_command(access_key, secret_key, arguments).output().unwrap()
    }

    /// Like `admin`, with this standard input.
    pub fn admin_input(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = self.admin_command(ACCESS_KEY, SECRET_KEY, arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    pub fn admin_with_input(&self, arguments: &[&str], input: &str) {
        let output = self.admin_input(arguments, input);
        assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
    }

    pub fn admin_command(&self, access_key: &str, secret_key: &str, arguments: &[&str]) -> Command {
        let mut command = onggi();
        command.args(["admin", "--endpoint", &self.web, "--data-dir"]).arg(&self.data_dir).args(arguments);
        command.env("ONGGI_ROOT_ACCESS_KEY", access_key).env("ONGGI_ROOT_SECRET_KEY", secret_key);
        command
    }

    /// Runs an admin command that must succeed, and returns its output.
    pub fn admin_ok(&self, arguments: &[&str]) -> String {
        let output = self.admin(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs an admin command that must succeed, and returns its output as JSON.
    pub fn admin_json(&self, arguments: &[&str]) -> serde_json::Value {
        let text = self.admin_ok(&[arguments, &["--json"]].concat());
        serde_json::from_str(&text).unwrap()
    }

    /// Repeats a command until `is_so` accepts its JSON output, for at most `WAIT_MAX`.
    pub fn wait_until(&self, what: &str, arguments: &[&str], is_so: impl Fn(&serde_json::Value) -> bool) {
        let begun = Instant::now();
        loop {
            let answer = self.admin_json(arguments);
            if is_so(&answer) {
                return;
            }
            assert!(begun.elapsed() < WAIT_MAX, "timed out after {WAIT_MAX:?}: {what}: {answer:#}");
            thread::sleep(growing_pause(begun.elapsed()));
        }
    }

    pub fn authority(&self) -> PathBuf {
        self.data_dir.join("tls/ca.pem")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn error_of(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
