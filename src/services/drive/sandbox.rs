//! The sandbox is a child process that reads one file from its standard input and writes a thumbnail or text to its
//! standard output.
//!
//! Invariant: the process drops its privileges and limits its resources before it reads the first byte, because anybody
//! who can upload chooses the bytes. Neither input nor output is written to a disk.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, Scope,
    path_beneath_rules,
};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Resource, Rlimit, getrlimit, nice, setrlimit};
use tokio::time::sleep;

/// The exit code if a program was not run because the kernel cannot confine it.
pub(super) const NOT_CONFINED: u8 = 77;
pub(super) const OUTPUT_BYTES_MAX: u64 = 20 << 20;

/// The environment variable that lowers the memory limit, in bytes.
const MEMORY_VARIABLE: &str = "SANDBOX_MEMORY_BYTES";
const MEMORY_BYTES_MAX: u64 = 1 << 30;
const PROCESSOR_SECONDS_MAX: u64 = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The paths that sandboxed programs may read: their libraries and fonts.
const READABLE_SYSTEM_PATHS: [&str; 14] = [
    "/bin",
    "/lib",
    "/lib64",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/share",
    "/usr/local/lib",
    "/usr/local/share/fonts",
    "/nix/store",
    "/etc/ld.so.cache",
    "/etc/fonts",
    "/var/cache/fontconfig",
    "/dev/urandom",
];

pub(super) fn find_program(program: &str) -> Option<PathBuf> {
    let can_run = |path: &PathBuf| {
        path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
    };
    let folders = std::env::var_os("PATH")?;
    let absolute = std::env::split_paths(&folders).filter(|folder| folder.is_absolute());
    absolute.map(|folder| folder.join(program)).find(can_run)
}

pub(super) fn file_in_memory() -> io::Result<File> {
    Ok(memfd_create("sandbox", MemfdFlags::CLOEXEC)?.into())
}

/// Runs this binary as a child with the given arguments, and returns its exit status and output. Dropping the future
/// kills the child.
pub(super) async fn run(arguments: Vec<OsString>, input: File, memory: u64) -> io::Result<(ExitStatus, File)> {
    let output = file_in_memory()?;
    // This path leads to the running binary even after an upgrade has replaced it.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("onggi").args(arguments);
    // The environment may have secrets.
    command.env_clear().envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
    command.env(MEMORY_VARIABLE, memory.to_string());
    command.current_dir("/").stdin(input).stdout(output.try_clone()?).stderr(Stdio::null());
    let status = Process(command.spawn()?).wait().await?;
    Ok((status, output))
}

/// A child process that is killed when this value is dropped.
struct Process(Child);

impl Process {
    async fn wait(mut self) -> io::Result<ExitStatus> {
        loop {
            match self.0.try_wait()? {
                Some(status) => return Ok(status),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.0.kill().is_ok() {
            // The wait takes as long as the kernel needs to free the child's memory.
            let _ = self.0.wait();
        }
    }
}

// The following functions run in the child. No thread may have been started, because Landlock confines only the calling
// thread.

/// Confines this process as far as the kernel allows, and reads the standard input. It is for decoders that are written
/// in Rust and open no files, which therefore also run on kernels without Landlock.
pub(super) fn confined_input() -> io::Result<Vec<u8>> {
    limit_resources()?;
    let _ = confine(&[]);
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Confines this process and replaces it with `program`. It returns only if the program was not run. The arguments are
/// separated by spaces.
pub(super) fn exec_confined(program: &Path, arguments: &str) -> Result<ExitCode> {
    limit_resources()?;
    let readable: Vec<&Path> = READABLE_SYSTEM_PATHS.iter().map(Path::new).chain([program]).collect();
    if !confine(&readable).unwrap_or(false) {
        return Ok(ExitCode::from(NOT_CONFINED));
    }
    Err(Command::new(program).args(arguments.split(' ')).exec()).context("cannot run the program")
}

fn limit_resources() -> io::Result<()> {
    let configured = std::env::var(MEMORY_VARIABLE).ok().and_then(|bytes| bytes.parse::<u64>().ok());
    let memory = configured.unwrap_or(u64::MAX).min(MEMORY_BYTES_MAX);
    for (resource, soft, hard) in [
        (Resource::Data, memory, memory),
        // The soft limit sends a signal that distinguishes a timeout from a lack of memory.
        (Resource::Cpu, PROCESSOR_SECONDS_MAX, PROCESSOR_SECONDS_MAX + 1),
        (Resource::Fsize, OUTPUT_BYTES_MAX, OUTPUT_BYTES_MAX),
        // A core dump would put the file on a disk.
        (Resource::Core, 0, 0),
    ] {
        let allowed = getrlimit(resource).maximum.unwrap_or(u64::MAX);
        setrlimit(resource, Rlimit { current: Some(soft.min(allowed)), maximum: Some(hard.min(allowed)) })?;
    }
    // The server gets priority for the processor, and is killed last when memory runs out. Both settings are best
    // effort.
    let _ = nice(3);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(())
}

/// Forbids access to all files except `readable` and, on newer kernels, TCP and signals. Returns whether the kernel
/// enforces the file rules.
fn confine(readable: &[&Path]) -> Result<bool> {
    let abi = ABI::V6;
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(abi))?
        .handle_access(AccessNet::from_all(abi))?
        .scope(Scope::from_all(abi))?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(abi)))?
        .restrict_self()?;
    Ok(status.ruleset != RulesetStatus::NotEnforced)
}
