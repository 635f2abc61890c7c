//! The model disks of one server, each a child process (`device`).
//! Owns: starting them, their orders, their pages in the page cache. Dropping the set waits until they are taken down.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use rustix::fs::{Advice, fadvise, syncfs};
use tokio::time::sleep;

use super::device::{self, COUNT, HANG, WAKE};
use super::timing::Counts;

/// Disks count as idle after so long without a seek or flush.
const IDLE: Duration = Duration::from_millis(500);
/// Some background work never ends.
const IDLE_POLLS_MAX: u32 = 20;

/// The hard disks, then the fast ones.
pub struct DiskSet(Vec<Disk>);

impl DiskSet {
    /// Returns when all disks are mounted. Their images are below `dir`.
    pub fn start(dir: &Path, hard: u8, fast: u8) -> anyhow::Result<Self> {
        let kinds = (0..hard).map(|_| false).chain((0..fast).map(|_| true));
        let mut disks = Self(kinds.map(|is_fast| Disk::start(dir, is_fast)).collect::<anyhow::Result<_>>()?);
        disks.counts()?;
        Ok(disks)
    }

    pub fn mount_points(&self) -> Vec<PathBuf> {
        self.0.iter().map(|disk| disk.mount_point.clone()).collect()
    }

    /// The sums over all hard disks.
    pub fn counts(&mut self) -> anyhow::Result<Counts> {
        self.0.iter_mut().try_fold(Counts::default(), |sum, disk| {
            let counts = disk.send_command(COUNT)?;
            Ok(Counts { seeks: sum.seeks + counts.seeks, flushes: sum.flushes + counts.flushes })
        })
    }

    pub fn seeks_of_each(&mut self) -> anyhow::Result<Vec<u64>> {
        self.0.iter_mut().map(|disk| disk.send_command(COUNT).map(|counts| counts.seeks)).collect()
    }

    /// Lets a disk answer nothing until the result is dropped. The first disk has the number 1.
    pub fn hang(&mut self, number: u8) -> anyhow::Result<Hang<'_>> {
        let disk = usize::from(number).checked_sub(1).and_then(|index| self.0.get_mut(index));
        let disk = disk.with_context(|| format!("there is no disk {number}"))?;
        disk.send_command(HANG)?;
        Ok(Hang(disk))
    }

    /// Waits for what earlier loads left to do, which would count for the next one.
    pub async fn settle(&mut self) -> anyhow::Result<()> {
        for disk in &self.0 {
            syncfs(File::open(&disk.mount_point)?)?;
        }
        for _ in 0..IDLE_POLLS_MAX {
            let before = self.counts()?;
            sleep(IDLE).await;
            if self.counts()? == before {
                break;
            }
        }
        Ok(())
    }

    /// Drops the contents of all files on these disks from the page cache. Only written pages can go: settle first.
    pub fn evict(&self) -> anyhow::Result<()> {
        let mut dirs = self.mount_points();
        while let Some(dir) = dirs.pop() {
            // The server may delete files and directories meanwhile.
            for entry in dir.read_dir().into_iter().flatten().flatten() {
                let Ok(kind) = entry.file_type() else { continue };
                if kind.is_dir() {
                    dirs.push(entry.path());
                } else if kind.is_file()
                    && let Ok(file) = File::open(entry.path())
                {
                    fadvise(&file, 0, None, Advice::DontNeed)?;
                }
            }
        }
        Ok(())
    }
}

pub struct Hang<'a>(&'a mut Disk);

impl Drop for Hang<'_> {
    fn drop(&mut self) {
        // If the disk's process is gone, nothing hangs.
        let _ = self.0.send_command(WAKE);
    }
}

struct Disk {
    process: Child,
    mount_point: PathBuf,
}

impl Disk {
    fn start(dir: &Path, is_fast: bool) -> anyhow::Result<Self> {
        let home = tempfile::Builder::new().prefix("bench-disk-").tempdir_in(dir);
        let home = home.with_context(|| format!("create a directory in {}", dir.display()))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("model-disk").arg(home.path()).args(is_fast.then_some("--fast"));
        // Ctrl-C must not reach it: the disk has to answer until it is unmounted.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let process = command.spawn().context("start a model disk")?;
        // From now on, the process deletes the directory.
        Ok(Self { process, mount_point: device::mount_point(&home.keep()) })
    }

    fn send_command(&mut self, order: &str) -> anyhow::Result<Counts> {
        let mut exchange = || {
            writeln!(self.process.stdin.as_mut()?, "{order}").ok()?;
            let mut answer = String::new();
            // Nothing follows the answer, so the buffer holds nothing more.
            BufReader::new(self.process.stdout.as_mut()?).read_line(&mut answer).ok()?;
            let (seeks, flushes) = answer.trim().split_once(' ')?;
            Some(Counts { seeks: seeks.parse().ok()?, flushes: flushes.parse().ok()? })
        };
        exchange().context("a model disk has ended. It needs FUSE, loop devices, mkfs.ext4, losetup and mount")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // This closes its standard input first.
        let _ = self.process.wait();
    }
}
