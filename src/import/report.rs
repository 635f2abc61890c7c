//! What an import has done and what it has left, for the terminal or as JSON.

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde::Serialize;

use onggi_base::text::counted;
use onggi_client::output;
use onggi_client::progress::Line;
use onggi_client::store::is_passing;

/// After so many failures in a row that trying again did not help, a store counts as away.
const UNREACHED_MAX: u32 = 20;
/// Of the failures, and of the notes, in the JSON. All are printed.
const LISTED_MAX: usize = 1000;

/// Versions, with delete markers.
#[derive(Default, Serialize)]
pub struct Counts {
    pub copied: u64,
    pub copied_bytes: u64,
    pub unchanged: u64,
    pub deleted: u64,
    pub only_here: u64,
    pub access_keys: u64,
    /// Access control lists that were set.
    pub acls: u64,
    pub failed: u64,
    pub failures: Vec<String>,
    pub notes: Vec<String>,
    #[serde(skip)]
    unreached: u32,
}

/// Is called after each version.
pub type Progress = Box<dyn Fn(&Counts) + Send + Sync>;

#[derive(Default)]
pub struct Report {
    counts: Mutex<Counts>,
    line: Mutex<Line>,
    /// Instead of the line.
    progress: Option<Progress>,
}

impl Report {
    pub fn telling(progress: Progress) -> Self {
        Self { progress: Some(progress), ..Self::default() }
    }

    pub fn count(&self, change: impl FnOnce(&mut Counts)) {
        let (mut counts, mut line) = (self.counts.lock(), self.line.lock());
        change(&mut counts);
        if let Some(progress) = &self.progress {
            progress(&counts);
        } else if line.is_in_place() {
            line.show(counts.summary());
        }
    }

    pub fn failed(&self) -> u64 {
        self.counts.lock().failed
    }

    pub fn note(&self, what: &str, note: &str) {
        tell(&mut self.counts.lock().notes, what, note);
    }

    /// Takes note of a failure, so that the rest goes on. Fails if that is of no use.
    pub fn settle(&self, what: &str, outcome: Result<()>) -> Result<()> {
        let mut counts = self.counts.lock();
        ensure!(counts.unreached < UNREACHED_MAX, "a store does not answer; the same command goes on from here");
        match outcome {
            Ok(()) => counts.unreached = 0,
            Err(error) => {
                counts.failed += 1;
                counts.unreached += u32::from(is_passing(&error));
                tell(&mut counts.failures, what, &format!("{error:#}"));
            }
        }
        Ok(())
    }

    pub fn end(self) -> Counts {
        self.counts.into_inner()
    }
}

impl Counts {
    /// Fails if anything could not be imported.
    pub fn print(&self, json: bool) -> Result<()> {
        match json {
            true => output::print_json(self)?,
            false => println!("{}", self.summary()),
        }
        ensure!(self.failed == 0, "{} could not be imported", self.failed);
        Ok(())
    }

    pub fn summary(&self) -> String {
        let Self { copied, unchanged, deleted, only_here, access_keys, acls, .. } = *self;
        let others = [
            (unchanged, "were here"),
            (deleted, "deleted"),
            (only_here, "only here"),
            (acls, "ACLs"),
            (access_keys, "access keys"),
        ];
        let others: String =
            others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")).collect();
        format!("{} copied ({}){others}", counted(copied, "version", "versions"), output::bytes(self.copied_bytes))
    }
}

/// Keys and messages come from another store, and must not steer the terminal.
fn tell(list: &mut Vec<String>, what: &str, text: &str) {
    let line = format!("{what}: {text}");
    eprintln!("{line}");
    if list.len() < LISTED_MAX {
        list.push(line);
    }
}
