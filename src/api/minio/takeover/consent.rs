//! The operator's consent to free MinIO's files as they are copied. It is an empty file in MinIO's system folder, so it
//! needs no server and no store, and goes with MinIO's files.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::takeover::{SYSTEM, SYSTEM_REMOVED};

const FILE: &str = "onggi-free-as-copied";
const FORCED_FILE: &str = "onggi-free-as-copied-by-force";
const UNVERIFIED_FILE: &str = "onggi-free-as-copied-unverified";
/// The time of the loss follows.
const LOSS_FILE_PREFIX: &str = "onggi-free-as-copied-after-";

pub const WARNING: &str = "This ends the way back to MinIO: each object is deleted from MinIO's files once its copy is \
    verified, unfinished uploads are deleted, and MinIO can never start on these directories again";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consent {
    Given,
    /// The freeing begins even if MinIO has run again, its settings are lost, or the copies may not fit.
    Forced,
}

impl Consent {
    /// Returns the strongest consent in any directory, because a disk may have been absent.
    pub fn read(directories: &[PathBuf]) -> Option<Self> {
        [Self::Forced, Self::Given].into_iter().find(|consent| has_file(directories, consent.file()))
    }

    /// Writes the consent into a directory, if that has MinIO's files.
    pub fn write(self, directory: &Path) -> io::Result<()> {
        write_file(directory, self.file())
    }

    fn file(self) -> &'static str {
        match self {
            Self::Given => FILE,
            Self::Forced => FORCED_FILE,
        }
    }
}

/// Returns whether the operator lets the files of unverified copies be freed, too.
pub fn covers_unverified(directories: &[PathBuf]) -> bool {
    has_file(directories, UNVERIFIED_FILE)
}

pub fn extend_to_unverified(directory: &Path) -> io::Result<()> {
    write_file(directory, UNVERIFIED_FILE)
}

/// Returns whether the operator lets files be freed despite the loss at this time.
pub fn covers_loss(directories: &[PathBuf], loss_ns: u64) -> bool {
    has_file(directories, &format!("{LOSS_FILE_PREFIX}{loss_ns}"))
}

pub fn extend_to_loss(directory: &Path, loss_ns: u64) -> io::Result<()> {
    write_file(directory, &format!("{LOSS_FILE_PREFIX}{loss_ns}"))
}

fn has_file(directories: &[PathBuf], name: &str) -> bool {
    let is_in =
        |directory: &PathBuf| [SYSTEM, SYSTEM_REMOVED].iter().any(|system| directory.join(system).join(name).exists());
    directories.iter().any(is_in)
}

fn write_file(directory: &Path, name: &str) -> io::Result<()> {
    let mut systems = [SYSTEM_REMOVED, SYSTEM].into_iter().map(|system| directory.join(system));
    let Some(system) = systems.find(|system| system.is_dir()) else { return Ok(()) };
    let file = system.join(name);
    if !file.exists() {
        File::create(file)?;
    }
    File::open(system)?.sync_all()
}

/// Says what the freeing means, and fails unless the operator agrees.
pub fn confirm(is_confirmed: bool) -> Result<()> {
    let _ = writeln!(io::stderr(), "{WARNING}.");
    if is_confirmed {
        return Ok(());
    }
    ensure!(io::stdin().is_terminal(), "nothing was changed: pass --yes to confirm that this ends the way back");
    let _ = write!(io::stderr(), "Type `yes` to go on: ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("read the answer")?;
    ensure!(answer.trim() == "yes", "nothing was changed");
    Ok(())
}
