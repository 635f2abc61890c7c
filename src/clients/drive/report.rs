//! Results of commands that transfer several files. A file that fails does not stop the others, and is reported with
//! the cause.

use std::path::Path;

use anyhow::{Error, Result};
use onggi_cli_support::language::pick;
use onggi_cli_support::output::{self, Incomplete};
use serde_json::{Value, json};

use super::client::SignedOut;
use super::session::FILES_MAX;
use crate::client::is_retryable;

/// Collects the results and prints them at the end.
pub struct Report {
    /// The operation in the messages: "uploaded" or "downloaded", in the language of the command.
    what: &'static str,
    json: bool,
    files: u64,
    bytes: u64,
    /// Paths that are not files or folders and were skipped, with the reason.
    skipped: Vec<(String, &'static str)>,
    failed: Vec<(String, Error)>,
    /// Number of consecutive files that failed with a temporary error.
    consecutive_failures: usize,
    is_aborted: bool,
}

impl Report {
    pub fn new(what: &'static str, json: bool) -> Self {
        Self {
            what,
            json,
            files: 0,
            bytes: 0,
            skipped: Vec::new(),
            failed: Vec::new(),
            consecutive_failures: 0,
            is_aborted: false,
        }
    }

    pub fn add_skipped(&mut self, path: &Path, why: &'static str) {
        self.skipped.push((path.display().to_string(), why));
    }

    /// Adds the result for a file, which on success is its size in bytes. Returns whether the other files should be
    /// tried.
    pub fn add(&mut self, name: String, result: Result<u64>) -> bool {
        match result {
            Ok(bytes) => {
                (self.files, self.bytes, self.consecutive_failures) = (self.files + 1, self.bytes + bytes, 0);
                true
            }
            Err(error) => {
                self.consecutive_failures = if is_retryable(&error) { self.consecutive_failures + 1 } else { 0 };
                self.is_aborted |= error.is::<SignedOut>() || self.consecutive_failures == FILES_MAX;
                self.failed.push((name, error));
                !self.is_aborted
            }
        }
    }

    /// Prints all results. Returns an error if a file failed.
    pub fn finish(mut self) -> Result<()> {
        if self.files == 0 && self.failed.len() == 1 && self.skipped.is_empty() {
            let (name, error) = self.failed.remove(0);
            return Err(error.context(name));
        }
        let Self { what, json, files, bytes, skipped, failed, is_aborted, .. } = self;
        if json {
            let document = |(path, reason): &(String, &str)| json!({ "path": path, "reason": reason });
            let skipped: Vec<Value> = skipped.iter().map(document).collect();
            output::print_json(&json!({ "files": files, "bytes": bytes, "left_out": skipped }))?;
        } else {
            skipped
                .iter()
                .for_each(|(path, why)| eprintln!("{}", say!("skipped: {path}: {why}", "건너뜀: {path}: {why}")));
            failed.iter().for_each(|(path, error)| {
                eprintln!("{}", say!("not {what}: {path}: {error:#}", "{what} 실패: {path}: {error:#}"))
            });
            println!("{}, {}", output::files(files), output::bytes(bytes));
        }
        if failed.is_empty() {
            return Ok(());
        }
        let all = output::files(failed.len() as u64 + files);
        let document = |(path, error): &(String, Error)| {
            let mut document = output::error_json(error);
            document["path"] = json!(path);
            document
        };
        let others = if is_aborted {
            pick("; the others were not tried", ". 나머지는 시도하지 않았습니다")
        } else {
            ""
        };
        let message = say!(
            "{} of {all} could not be {what}{others}",
            "{all} 중 {}개를 {what}하지 못했습니다{others}",
            failed.len()
        );
        Err(Incomplete { message, failed: failed.iter().map(document).collect() }.into())
    }
}
