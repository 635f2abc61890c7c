//! The report of what an import has copied and what it has left out, for the terminal or as JSON.

use std::sync::Arc;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde::Serialize;

use onggi_cli_support::https::Refused;
use onggi_cli_support::output;
use onggi_cli_support::progress::Line;
use onggi_cli_support::store::{is_retryable, status_of};
use onggi_formats::text::counted;

/// A store counts as unreachable after this many consecutive failures that retries did not resolve.
const UNREACHED_MAX: u32 = 20;
/// The maximum number of failures, and of notes, in the JSON output. All of them are printed.
const LISTED_MAX: usize = 1000;

/// The counters of an import. Delete markers count as versions.
#[derive(Default, Serialize)]
pub struct Counts {
    pub copied: u64,
    pub copied_bytes: u64,
    pub unchanged: u64,
    #[serde(skip)]
    pub unchanged_bytes: u64,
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

/// Receives the progress of an import in place of the terminal, and records what a later run can skip.
pub trait Observer: Send + Sync {
    /// Is called after each version.
    fn on_progress(&self, counts: &Counts);
    /// Receives a note or a failure. The line may contain any character.
    fn on_message(&self, line: &str, is_failure: bool);
    /// Returns whether the bucket still has to be imported. Is called for each bucket, in the order of their names.
    fn needs_bucket(&self, name: &str) -> bool;
    fn on_bucket_done(&self, name: &str, counts: &Counts) -> Result<()>;
}

/// Marks an error after which the import must be repeated, instead of going on without the bucket.
#[derive(Debug, thiserror::Error)]
#[error("cannot import the versions")]
pub struct Interrupted;

#[derive(Default)]
pub struct Report {
    counts: Mutex<Counts>,
    line: Mutex<Line>,
    observer: Option<Arc<dyn Observer>>,
}

impl Report {
    pub fn with_observer(observer: Arc<dyn Observer>) -> Self {
        Self { observer: Some(observer), ..Self::default() }
    }

    pub fn count(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        let mut line = self.line.lock();
        change(&mut counts);
        if let Some(observer) = &self.observer {
            observer.on_progress(&counts);
        } else if line.is_in_place() {
            line.show(counts.summary());
        }
    }

    pub fn is_observed(&self) -> bool {
        self.observer.is_some()
    }

    pub fn needs_bucket(&self, name: &str) -> bool {
        self.observer.as_ref().is_none_or(|observer| observer.needs_bucket(name))
    }

    pub fn finish_bucket(&self, name: &str) -> Result<()> {
        self.observer.as_ref().map_or(Ok(()), |observer| observer.on_bucket_done(name, &self.counts.lock()))
    }

    pub fn failed(&self) -> u64 {
        self.counts.lock().failed
    }

    pub fn note(&self, subject: &str, note: &str) {
        self.emit(&mut self.counts.lock().notes, format!("{subject}: {note}"), false);
    }

    /// Records a failure, so that the import can continue. Returns an error if there is no point in continuing.
    pub fn record_outcome(&self, subject: &str, outcome: Result<()>) -> Result<()> {
        let mut counts = self.counts.lock();
        ensure!(counts.unreached < UNREACHED_MAX, "a store does not answer; the same command goes on from here");
        match outcome {
            Ok(()) => counts.unreached = 0,
            Err(error) if error.is::<Interrupted>() => return Err(error),
            // An observed import is not repeated once it has ended, so it must not leave out what a later run could copy.
            Err(error) if self.observer.is_some() && is_temporary_outage(&error) => return Err(error),
            Err(error) => {
                counts.failed += 1;
                counts.unreached += u32::from(is_retryable(&error));
                self.emit(&mut counts.failures, format!("{subject}: {error:#}"), true);
            }
        }
        Ok(())
    }

    /// Prints a line or passes it to the observer. Keys and messages come from another store, and must not be able to
    /// control the terminal.
    fn emit(&self, list: &mut Vec<String>, line: String, is_failure: bool) {
        match &self.observer {
            Some(observer) => observer.on_message(&line, is_failure),
            None => eprintln!("{line}"),
        }
        if list.len() < LISTED_MAX {
            list.push(line);
        }
    }

    pub fn into_counts(self) -> Counts {
        self.counts.into_inner()
    }
}

impl Counts {
    /// Prints the counts. Fails if anything could not be imported.
    pub fn print(&self, json: bool) -> Result<()> {
        if json {
            output::print_json(self)?
        } else {
            println!("{}", self.summary())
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
            others.iter().filter(|(count, _)| *count > 0).map(|(count, label)| format!(", {count} {label}")).collect();
        format!("{} copied ({}){others}", counted(copied, "version", "versions"), output::bytes(self.copied_bytes))
    }
}

/// Returns whether this cluster is full or does not respond. A 500 that is returned on every attempt concerns only its
/// object.
fn is_temporary_outage(error: &anyhow::Error) -> bool {
    let status = status_of(error).or_else(|| error.downcast_ref::<Refused>().map(|refused| refused.status.as_u16()));
    status == Some(507) || (status != Some(500) && is_retryable(error))
}
