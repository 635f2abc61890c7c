//! Gives a process its own time of day with `libfaketime` (a Debian package), which is preloaded before the C library.
//! Timers and everything else on the monotonic clock are not affected, as when an operator or NTP sets a real clock.

use std::path::PathBuf;
use std::process::Command;

#[derive(Clone)]
pub struct Clock {
    library: PathBuf,
    /// File from which the library reads the offset of the clock.
    offset: PathBuf,
}

impl Clock {
    /// Returns `None` and prints a message if the library is not installed.
    pub fn new(offset: PathBuf) -> Option<Self> {
        let libraries = std::fs::read_dir("/usr/lib").ok()?.flatten();
        let library =
            libraries.map(|entry| entry.path().join("faketime/libfaketimeMT.so.1")).find(|path| path.exists());
        if library.is_none() {
            onggi_not_tested::not_tested!("wrong clocks (needs libfaketime, which `.ci/setup test` installs)");
        }
        let clock = Self { library: library?, offset };
        clock.set(0);
        Some(clock)
    }

    /// Sets the offset of the clock. The process notices it within a second.
    pub fn set(&self, seconds: i32) {
        // Replaced atomically, because the process may read it at any time.
        let new = self.offset.with_extension("new");
        std::fs::write(&new, format!("{seconds:+}\n")).unwrap();
        std::fs::rename(new, &self.offset).unwrap();
    }

    /// Deletes the shared memory that the library leaves behind when a process is killed or executes another program.
    pub fn remove_shared_memory(process: u32) {
        for name in ["faketime_shm", "sem.faketime_sem"] {
            let _ = std::fs::remove_file(format!("/dev/shm/{name}_{process}"));
        }
    }

    pub fn apply_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env("FAKETIME_TIMESTAMP_FILE", &self.offset);
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1");
        // Timestamps of files are not changed.
        command.env("NO_FAKE_STAT", "1");
    }
}
