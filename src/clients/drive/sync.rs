//! `onggi drive sync`: keeps a local folder and a folder in the drive in sync (docs/files/clients.md).
//!
//! This module decides when the next pass starts, which errors end the command and which are retried, and prints the
//! messages to the user.

mod delta;
mod disk;
mod engine;
mod excluded;
mod execute;
mod handover;
mod last_copies;
mod neighbours;
mod plan;
mod remote;
mod saving;
mod scan;
mod state;
mod timeline;
mod tree;
mod watch;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use engine::{Counts, Engine, Outcome};
use handover::{Address, Place};
use onggi_cli_support::language::pick;
use onggi_cli_support::output::{self, Incomplete};
use onggi_formats::text::counted;
use serde_json::json;
use state::StateNotWritten;
use watch::Watch;

use super::account::machine_name;
use super::client::DriveClient;
use crate::client::is_retryable;
use crate::sync::excluded::Excluded;

/// Delay until the next pass if files are changing or something failed. It doubles from the minimum to the maximum.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Maximum delay if there is no connection, or no space on the disk.
const FAULT_RETRY_MAX: Duration = Duration::from_secs(15);
/// Files that other programs write to for longer than this are reported.
const BUSY_REPORT_DELAY: Duration = Duration::from_secs(60);
/// Maximum number of passes with `--once`.
const PASSES_MAX: u32 = 20;
/// Maximum number of passes with `--once` if only files that are being written to are left.
const BUSY_PASSES_MAX: u32 = 7;
/// Maximum number of passes with `--once` in which some entries fail with temporary errors.
const TRIES_MAX: u32 = 3;

#[derive(Debug, Args)]
pub struct SyncArguments {
    /// Local folder
    dir: PathBuf,
    /// Folder in the drive, which is created if it does not exist
    #[arg(default_value = "/")]
    path: String,
    /// Exit when both folders are in sync, instead of watching for changes
    #[arg(long)]
    once: bool,
    /// Name of this machine in the names of conflicted copies [default: the host name]
    #[arg(long)]
    device: Option<String>,
    /// Exclude files and folders by name, like '*.iso', or by path, like /build; may be repeated. A file .onggiignore
    /// in any local folder can have more patterns, one in each line
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Sync only this subfolder, like Photos/2026; may be repeated
    #[arg(long, value_name = "FOLDER")]
    only: Vec<String>,
    /// Also sync lock files, swap files and unfinished downloads of other programs
    #[arg(long)]
    with_temporary: bool,
}

/// Runs the sync. `client` is in the user's own drive, and `share` names the shared folder to work in.
pub async fn sync(client: DriveClient, share: Option<String>, arguments: SyncArguments, json: bool) -> Result<()> {
    let SyncArguments { dir, path, once, device, exclude, only, with_temporary } = arguments;
    std::fs::create_dir_all(&dir).with_context(|| say!("create {}", "{} 폴더를 만들 수 없습니다", dir.display()))?;
    let dir = dir.canonicalize().with_context(|| dir.display().to_string())?;
    let device = device.or_else(machine_name).unwrap_or_default();
    let excluded = Excluded::new(&exclude, with_temporary).context("--exclude")?.only(&only).context("--only")?;
    let sync = Sync {
        client,
        dir,
        address: Address { share, path },
        device,
        excluded,
        reported_problems: BTreeSet::new(),
        fault: None,
        json,
    };
    if once { sync.run_once().await } else { sync.run_continuously().await }
}

fn retrying(error: &anyhow::Error) -> String {
    say!("{error:#}; retrying", "{error:#}. 다시 시도합니다")
}

struct Sync {
    /// A client for the user's own drive. The engine has its own.
    client: DriveClient,
    dir: PathBuf,
    address: Address,
    device: String,
    excluded: Excluded,
    /// Problems that were already reported, so that they are not repeated in each pass.
    reported_problems: BTreeSet<String>,
    /// The last reported error that stopped the sync, and the delay if it occurs again.
    fault: Option<(String, Duration)>,
    json: bool,
}

impl Sync {
    async fn open(&self) -> Result<Engine> {
        let Place { client, path } = handover::find_place(&self.client, &self.dir, &self.address).await?;
        Engine::open(Arc::new(client), &self.dir, &path, &self.device, self.excluded.clone()).await
    }

    async fn run_once(mut self) -> Result<()> {
        let mut engine = self.open().await?;
        let mut counts = Counts::default();
        let mut delay = RETRY_MIN;
        let mut tries = 1;
        for pass in 1..=PASSES_MAX {
            match engine.pass().await {
                Ok(outcome) => {
                    counts += outcome.counts;
                    self.print_problems(&engine, &outcome, &[], None);
                    if outcome.problems.is_empty() {
                        if outcome.is_settled {
                            self.print_counts(counts)?;
                            let is_complete = engine.unsyncable().next().is_none();
                            return if is_complete { Ok(()) } else { Err(incomplete(&engine, &outcome).into()) };
                        } else if pass >= BUSY_PASSES_MAX && !engine.busy().is_empty() {
                            break;
                        }
                    } else if outcome.has_transient_problems && tries < TRIES_MAX {
                        tries += 1;
                    } else {
                        self.print_counts(counts)?;
                        return Err(incomplete(&engine, &outcome).into());
                    }
                }
                Err(error) if is_retryable(&error) => eprintln!("{}", retrying(&error)),
                Err(error) => return Err(error),
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_MAX);
        }
        self.print_counts(counts)?;
        match engine.busy() {
            [] => bail!(pick(
                "the sync did not finish: files kept changing, or the drive did not respond. Run it again",
                "파일이 계속 바뀌거나 드라이브가 응답하지 않아 동기화를 끝내지 못했습니다. 다시 실행하세요"
            )),
            busy => bail!(say!(
                "not synced, because other programs keep writing to them: {}",
                "다른 프로그램이 계속 쓰고 있어 동기화하지 못했습니다: {}",
                busy.join(", ")
            )),
        }
    }

    async fn run_continuously(mut self) -> Result<()> {
        let mut watch = Watch::new(self.dir.clone());
        loop {
            let error = match self.open().await {
                Ok(engine) => {
                    let pair = engine.pair();
                    let Err(error) = self.sync_on_changes(engine, &mut watch).await;
                    if handover::was_given_away(&self.client, &pair).await {
                        tokio::time::sleep(RETRY_MIN).await;
                        continue;
                    }
                    error
                }
                Err(error) => error,
            };
            // If the disk is full, the state database is opened again after the delay.
            if !is_retryable(&error) && !error.is::<StateNotWritten>() {
                return Err(error);
            }
            self.back_off(&error).await;
        }
    }

    async fn sync_on_changes(&mut self, mut engine: Engine, watch: &mut Watch) -> Result<!> {
        let mut delay = RETRY_MIN;
        let mut last_idle = Instant::now();
        loop {
            let started = Instant::now();
            let outcome = match engine.pass().await {
                Err(error) if is_retryable(&error) => {
                    self.back_off(&error).await;
                    continue;
                }
                outcome => outcome?,
            };
            self.fault = None;
            let has_new_folders = watch.watch_folders(engine.folders());
            if engine.busy().is_empty() {
                last_idle = started;
            }
            let busy = if last_idle.elapsed() > BUSY_REPORT_DELAY { engine.busy() } else { &[] };
            self.print_problems(&engine, &outcome, busy, watch.problem());
            if outcome.counts != Counts::default() {
                self.print_counts(outcome.counts)?;
            }
            if has_new_folders {
                continue;
            }
            let is_done = outcome.is_settled && outcome.problems.is_empty();
            delay = if is_done { RETRY_MIN } else { (delay * 2).min(RETRY_MAX) };
            let wait_max = (!is_done).then_some(delay);
            if watch.wait_for_change(engine.client(), engine.cursor(), started.elapsed(), wait_max).await
                && outcome.problems.is_empty()
            {
                // Otherwise a file that was written to for a while would wait a minute after its last change.
                delay = RETRY_MIN;
            }
        }
    }

    /// Reports an error if it is new, and waits. The delay doubles until a pass succeeds.
    async fn back_off(&mut self, error: &anyhow::Error) {
        let (last_message, delay) = self.fault.take().unwrap_or((String::new(), RETRY_MIN));
        let text = retrying(error);
        if text != last_message {
            eprintln!("{text}");
        }
        self.fault = Some((text, (delay * 2).min(FAULT_RETRY_MAX)));
        tokio::time::sleep(delay).await;
    }

    /// Reports new problems. `busy` are files that other programs have been writing to for a long time.
    fn print_problems(&mut self, engine: &Engine, outcome: &Outcome, busy: &[String], watch_problem: Option<&str>) {
        let failed = outcome
            .problems
            .iter()
            .map(|(key, reason)| say!("not synced: {key}: {reason}", "동기화 안 됨: {key}: {reason}"));
        let unsyncable = engine.unsyncable().map(|(_, reason)| say!("not synced: {reason}", "동기화 안 됨: {reason}"));
        let busy = busy.iter().map(|path| {
            say!(
                "not synced yet: {path}: other programs keep writing to it",
                "아직 동기화 안 됨: {path}: 다른 프로그램이 계속 쓰고 있습니다"
            )
        });
        let all: BTreeSet<String> =
            unsyncable.chain(failed).chain(busy).chain(watch_problem.map(str::to_owned)).collect();
        all.difference(&self.reported_problems).for_each(|problem| eprintln!("{problem}"));
        self.reported_problems = all;
    }

    fn print_counts(&self, counts: Counts) -> Result<()> {
        if self.json {
            return output::print_json(&json!({ "done": counts, "sent_bytes": self.client.sent_bytes() }));
        }
        println!("{counts}");
        Ok(())
    }
}

fn incomplete(engine: &Engine, outcome: &Outcome) -> Incomplete {
    let failed = outcome
        .problems
        .clone()
        .into_iter()
        .chain(engine.unsyncable())
        .map(|(path, reason)| json!({ "path": path, "message": reason }))
        .collect::<Vec<_>>();
    let entries = pick(counted(failed.len(), "entry", "entries"), format!("항목 {}개", failed.len()));
    let message = say!("{entries} could not be synced", "{entries}를 동기화하지 못했습니다");
    Incomplete { message, failed }
}
