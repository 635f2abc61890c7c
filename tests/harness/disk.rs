//! A disk that can lose power, and with it everything that was not synced: an ext4 file system in a file.
//! ext4's shutdown, with which xfstests simulates crashes, stops it without writing its journal. The next mount
//! recovers what a power loss would have left. Needs root and loop devices: without them, tests that need such a disk
//! print `NOT TESTED`.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

const SHUTDOWN: &str = "import fcntl, os, struct, sys
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), EXT4_IOC_SHUTDOWN, struct.pack('I', NOLOGFLUSH))";

pub struct Disk {
    directory: TempDir,
}

impl Disk {
    /// Creates a disk, or returns `None` if the test cannot mount file systems on this machine. The image is sparse, so
    /// it uses only the space that is written.
    pub fn new(bytes: u64) -> Option<Self> {
        Self::formatted(bytes, Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]))
    }

    /// Like `new`, but with a copy-on-write file system. This disk cannot lose power.
    pub fn with_btrfs(bytes: u64) -> Option<Self> {
        Self::formatted(bytes, Command::new("mkfs.btrfs").arg("-q"))
    }

    fn formatted(bytes: u64, mkfs: &mut Command) -> Option<Self> {
        let directory = TempDir::new().unwrap();
        let image = std::fs::File::create(directory.path().join("image")).unwrap();
        image.set_len(bytes).unwrap();
        std::fs::create_dir(directory.path().join("mount")).unwrap();
        let disk = Self { directory };
        let made = run(mkfs.arg(disk.image()));
        match made.and_then(|()| disk.try_mount()) {
            Ok(()) => Some(disk),
            Err(error) => {
                onggi_not_tested::not_tested!("cannot mount a file system (needs root and loop devices): {error}");
                None
            }
        }
    }

    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mount")
    }

    /// Simulates a power loss. Afterwards, every write or sync fails with an error.
    pub fn lose_power(&self) {
        run(Command::new("python3").args(["-c", SHUTDOWN]).arg(self.path())).unwrap();
    }

    /// Mounts the disk again after a power loss. No process may have a file on the disk open.
    pub fn regain_power(&self) {
        run(Command::new("umount").arg(self.path())).unwrap();
        self.try_mount().unwrap();
    }

    fn image(&self) -> PathBuf {
        self.directory.path().join("image")
    }

    fn try_mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(self.path()))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = run(Command::new("umount").args(["-l"]).arg(self.path())) {
            eprintln!("{error}");
        }
    }
}

/// Creates a file that uses disk space, without spending the time to write it.
pub fn allocate(path: &Path, bytes: u64) {
    let file = std::fs::File::create(path).unwrap();
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes).unwrap();
}

/// Takes all free space except what the file system needs for itself.
pub fn fill(path: &Path) {
    let file = std::fs::File::create(path).unwrap();
    for bytes in [256 << 20, 16 << 20, 1 << 20, 4 << 10] {
        let mut end = file.metadata().unwrap().len();
        while rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), end, bytes).is_ok() {
            end += bytes;
        }
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
