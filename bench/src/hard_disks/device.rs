//! The process of one model disk: an image, served by FUSE, behind a loop device, with ext4.
//! Owns: setting the disk up, its orders, and taking it down when standard input ends, however `bench` ended.
//! It is a process of its own because one that waits for a disk that it serves itself cannot even be killed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

use super::fuse;
use super::timing::{Access, Counts, HardDisk};

/// The orders, one on each line of standard input. Each is answered with a line: the seeks and flushes so far.
pub const COUNT: &str = "count";
pub const HANG: &str = "hang";
pub const WAKE: &str = "wake";

/// The image is sparse.
const DISK_BYTES: u64 = 16 << 30;
const POLL: Duration = Duration::from_millis(50);
/// Time for a server that was stopped to close its files.
const UNMOUNT_POLLS: u32 = 100;

#[derive(Default)]
struct State {
    disk: HardDisk,
    hangs: bool,
}

pub fn mount_point(home: &Path) -> PathBuf {
    home.join("mount")
}

/// Runs a disk in the empty directory `home`, which it deletes at the end. A fast disk delays and counts nothing.
pub fn run(home: &Path, is_fast: bool) -> anyhow::Result<()> {
    let state = Arc::new(Mutex::new(State::default()));
    let mut undo = Undo::default();
    let dir = home.to_owned();
    undo.push(move || Ok(fs::remove_dir(dir)?));
    let file = serve_file(home, is_fast, Arc::clone(&state), &mut undo)?;
    let device = attach(&file, is_fast, &mut undo)?;
    mount(&device, mount_point(home), &mut undo)?;
    let result = run_commands(&state);
    lock(&state).hangs = false;
    result
}

fn run_commands(state: &Mutex<State>) -> anyhow::Result<()> {
    for command in io::stdin().lines() {
        match command?.as_str() {
            COUNT => {}
            HANG => lock(state).hangs = true,
            WAKE => lock(state).hangs = false,
            other => bail!("{other} is not an order for a model disk"),
        }
        let Counts { seeks, flushes } = lock(state).disk.counts;
        writeln!(io::stdout(), "{seeks} {flushes}")?;
    }
    Ok(())
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a file that holds an empty ext4, and is as slow as the disk.
fn serve_file(home: &Path, is_fast: bool, state: Arc<Mutex<State>>, undo: &mut Undo) -> anyhow::Result<PathBuf> {
    let path = home.join("image");
    let image = File::create_new(&path).with_context(|| format!("create {}", path.display()))?;
    let created = path.clone();
    undo.push(move || Ok(fs::remove_file(created)?));
    image.set_len(DISK_BYTES)?;
    // Lazy initialisation would seek during the loads.
    let eager = "lazy_itable_init=0,lazy_journal_init=0";
    output(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0", "-E", eager]).arg(&path))?;
    let kernel = File::options().read(true).write(true).open("/dev/fuse").context("open /dev/fuse")?;
    // The served file covers the image, which stays open.
    let options = format!("fd=0,rootmode={:o},user_id=0,group_id=0", fuse::FILE_MODE);
    let arguments = ["--internal-only", "-t", "fuse", "-o", &options, "bench"];
    output(Command::new("mount").args(arguments).arg(&path).stdin(kernel.try_clone()?))?;
    let mounted = path.clone();
    undo.push(move || output(Command::new("umount").arg("--lazy").arg(mounted)).map(drop));
    let started = Instant::now();
    let admit = move |access: Access, answered: Instant| {
        while lock(&state).hangs {
            sleep(POLL);
        }
        let now = Instant::now();
        if is_fast { now } else { now + lock(&state).disk.serve(access, now - answered, now - started) }
    };
    thread::Builder::new().name("fuse".into()).spawn(move || {
        if let Err(error) = fuse::serve(&kernel, &image, admit) {
            eprintln!("a model disk failed: {error}");
        }
    })?;
    Ok(path)
}

/// Returns a loop device for the file, which Linux treats as a disk of this kind.
fn attach(file: &Path, is_fast: bool, undo: &mut Undo) -> anyhow::Result<String> {
    let device = output(Command::new("losetup").args(["--find", "--show", "--direct-io=on"]).arg(file))?;
    let attached = device.clone();
    undo.push(move || output(Command::new("losetup").arg("--detach").arg(attached)).map(drop));
    let queue = Path::new("/sys/block").join(device.trim_start_matches("/dev/")).join("queue");
    let (rotational, scheduler) = if is_fast { ("0", "none") } else { ("1", "mq-deadline") };
    for (path, value) in [(queue.join("rotational"), rotational), (queue.join("scheduler"), scheduler)] {
        // A loop device keeps these for its next user. A list has the current value in brackets.
        let before = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let before = before.split(['[', ']']).nth(1).unwrap_or(&before).to_owned();
        fs::write(&path, value).with_context(|| format!("write {value} to {}", path.display()))?;
        undo.push(move || Ok(fs::write(path, before)?));
    }
    Ok(device)
}

fn mount(device: &str, dir: PathBuf, undo: &mut Undo) -> anyhow::Result<()> {
    fs::create_dir(&dir)?;
    let created = dir.clone();
    undo.push(move || Ok(fs::remove_dir(created)?));
    output(Command::new("mount").args(["-t", "ext4", "-o", "noatime", device]).arg(&dir))?;
    undo.push(move || {
        for _ in 0..UNMOUNT_POLLS {
            if output(Command::new("umount").arg(&dir)).is_ok() {
                return Ok(());
            }
            sleep(POLL);
        }
        output(Command::new("umount").arg("--lazy").arg(&dir)).map(drop)
    });
    Ok(())
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

type Step = Box<dyn FnOnce() -> anyhow::Result<()>>;

/// Steps that run when it is dropped, the last one first.
#[derive(Default)]
struct Undo(Vec<Step>);

impl Undo {
    fn push(&mut self, step: impl FnOnce() -> anyhow::Result<()> + 'static) {
        self.0.push(Box::new(step));
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        // Printing panics if the terminal is gone, so it comes last.
        let errors: Vec<_> = self.0.drain(..).rev().filter_map(|step| step().err()).collect();
        for error in errors {
            eprintln!("a model disk was not taken down completely: {error:#}");
        }
    }
}
