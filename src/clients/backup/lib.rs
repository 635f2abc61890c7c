//! `onggi admin backup`: makes, lists, checks and restores backups (docs/operate/backup.md). This module has the
//! commands and their output. `repository` handles the files, and `create` and `restore` have the steps.

// This crate's `print!` and `println!` replace the standard macros.
#[macro_use]
extern crate onggi_cli_support;

mod archived;
mod create;
mod location;
mod recent_blobs;
mod repository;
mod restore;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use onggi_admin_wire::message::backup::{MissingRange, key_range_text};
use onggi_cli_support::connection::ConnectionArguments;
use onggi_cli_support::https::{AdminClient, whole};
use onggi_cli_support::output;
use onggi_cli_support::progress::Line;
use onggi_cli_support::store::with_retries;
use onggi_metadata::names::DRIVE_SUFFIX;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use crate::location::BackupLocation;
use crate::recent_blobs::RecentBlobs;
use crate::repository::{Damaged, Repository, Snapshot, describe, pieces};

/// The number of concurrent requests. Each holds a piece of 8 MiB in memory.
const JOBS: usize = 8;
/// The most problems that the JSON output lists. All problems are printed.
const LISTED_MAX: usize = 1000;

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Create a backup of everything. Only data that is new since the last backup is copied
    Create {
        #[command(flatten)]
        place: PlaceArguments,
        #[command(flatten)]
        options: create::Options,
    },
    /// List the backups in a place
    List {
        #[command(flatten)]
        place: PlaceArguments,
    },
    /// Read a whole backup, and verify its checksums. This needs no running cluster
    Check(Which),
    /// Restore a backup into a new cluster with any number of disks and machines. If the command is interrupted, run it
    /// again
    Restore {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        options: restore::Options,
    },
}

#[derive(Debug, Args)]
pub struct PlaceArguments {
    /// A folder, or https://HOST/BUCKET[/PREFIX] of an S3 store, whose key is read from BACKUP_ACCESS_KEY and
    /// BACKUP_SECRET_KEY
    place: String,
    /// Region of the S3 store
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    place_region: String,
    /// PEM file with a certificate authority to trust for the S3 store
    #[arg(long, value_name = "FILE")]
    place_ca: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct Which {
    #[command(flatten)]
    place: PlaceArguments,
    /// Use the latest backup whose name begins with NAME, like 2026-12-24 [default: the latest of all]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    at: String,
}

impl PlaceArguments {
    fn open(&self) -> Result<Repository> {
        BackupLocation::new(&self.place, &self.place_region, self.place_ca.as_deref()).map(Repository::new)
    }
}

#[inline(never)]
pub fn run(connection: &ConnectionArguments, command: BackupCommand) -> LocalBoxFuture<'_, Result<()>> {
    Box::pin(execute(connection, command))
}

async fn execute(connection: &ConnectionArguments, command: BackupCommand) -> Result<()> {
    let report = Report::default();
    let (verb, name) = match command {
        BackupCommand::List { place } => return list(&place.open()?, connection.json).await,
        BackupCommand::Create { place, options } => {
            let job = Job { admin: AdminClient::new(connection)?, repository: place.open()?, report: &report };
            ("copied", job.create(options).await?)
        }
        BackupCommand::Check(Which { place, at }) => {
            let repository = place.open()?;
            let snapshot = repository.latest(&at).await?;
            check(&repository, &snapshot, &report).await?;
            report.waiting_bodies(&snapshot);
            ("verified", snapshot.name())
        }
        BackupCommand::Restore { which, options } => {
            let job = Job { admin: AdminClient::new(connection)?, repository: which.place.open()?, report: &report };
            let snapshot = job.repository.latest(&which.at).await?;
            job.restore(&snapshot, options).await?;
            report.waiting_bodies(&snapshot);
            ("restored", snapshot.name())
        }
    };
    report.end(&name, verb, connection.json)
}

async fn list(repository: &Repository, json: bool) -> Result<()> {
    let mut backups = Vec::new();
    for name in repository.names().await? {
        let Snapshot { cluster, release, users, .. } = repository.snapshot(&name).await?;
        let lost: usize = users.iter().map(|user| user.lost.len()).sum();
        let spaces = users.iter().filter(|user| user.is_space).count();
        let missing = users.iter().filter(|user| user.failure.is_some()).count();
        let users = users.len() - spaces;
        backups.push(json!({
            "name": name, "cluster": cluster, "release": release, "users": users, "spaces": spaces, "lost": lost,
            "missing_users": missing,
        }));
    }
    if json {
        return output::print_json(&json!({ "backups": backups }));
    }
    ensure!(!backups.is_empty(), "there is no complete backup in this place");
    let cell = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let row = |backup: &serde_json::Value| {
        ["name", "cluster", "release", "users", "lost", "spaces", "missing_users"].map(|key| cell(&backup[key])).into()
    };
    print!(
        "{}",
        output::table(
            &["NAME", "CLUSTER", "RELEASE", "USERS", "LOST", "SPACES", "MISSING USERS"],
            &backups.iter().map(row).collect::<Vec<_>>()
        )
    );
    Ok(())
}

async fn check(repository: &Repository, snapshot: &Snapshot, report: &Report) -> Result<()> {
    let record = |subject: &str, outcome: Result<usize>| {
        match outcome {
            Ok(bytes) => report.add(bytes),
            Err(error) if error.is::<Damaged>() => report.problem(format!("{subject}: {error}")),
            Err(error) => return Err(error),
        }
        Ok(())
    };
    report.missing_users(snapshot);
    let per_user = snapshot.users.iter().map(|user| (user.name.as_str(), &user.packs, &user.lost, &user.archived));
    let none = BTreeSet::new();
    for (user, packs, lost, archived) in per_user.chain([("accounts", &snapshot.accounts, &none, &none)]) {
        let mut seen = RecentBlobs::default();
        for pack in packs {
            let files = repository.pack_files(pack).await;
            let is_intact = files.is_ok();
            record(user, files.map(|(records, payloads)| records.len() + payloads.len()))?;
            let mut blobs = if is_intact { repository.pack_blobs(pack).await? } else { Vec::new() };
            blobs.retain(|(layout, _)| seen.insert(layout.blob) && !archived.contains(&repository::blob_name(layout)));
            let blob_pieces =
                blobs.iter().flat_map(|(layout, key)| pieces(layout).map(move |piece| (layout, key, piece)));
            let verify =
                stream::iter(blob_pieces).map(Ok).try_for_each_concurrent(JOBS, |(layout, key, piece)| async move {
                    let read = repository.piece(layout, piece).await.map(|stored| stored.len());
                    let was_lost = lost.contains(&repository::blob_name(layout));
                    record(&format!("{user}: {}{}", describe(key), if was_lost { ", lost before" } else { "" }), read)
                });
            verify.await?;
        }
    }
    match report_missing_spaces(repository, snapshot, report).await {
        // The damaged accounts were reported above.
        Err(error) if error.is::<Damaged>() => Ok(()),
        reported => reported,
    }
}

async fn report_missing_spaces(repository: &Repository, snapshot: &Snapshot, report: &Report) -> Result<()> {
    for space in repository.missing_spaces(snapshot).await? {
        report.problem(format!(
            "{space}: the files and members of this team space are not in the backup, because the release that made it \
             left spaces out: make a new backup while the cluster still has them"
        ));
    }
    Ok(())
}

/// Objects that were moving between key ranges may be in the backup after all.
fn describe_missing(MissingRange { bucket, from, to }: &MissingRange) -> String {
    if bucket.ends_with(DRIVE_SUFFIX) {
        "the drive".to_owned()
    } else if from.is_empty() && to.is_none() {
        format!("some or all objects of the bucket {bucket}")
    } else {
        format!("some or all objects of the bucket {bucket} {}", key_range_text(from, to.as_deref()))
    }
}

/// A backup or a restore.
struct Job<'a> {
    admin: AdminClient,
    repository: Repository,
    report: &'a Report,
}

impl Job<'_> {
    /// Sends an idempotent request, and retries it after transient errors.
    async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Bytes> {
        let once =
            async || self.admin.collect(self.admin.stream(method.clone(), path, whole(body.clone())).await?).await;
        with_retries(body.len() as u64, once).await
    }
}

#[derive(Default)]
struct Report {
    counts: Mutex<Counts>,
    line: Mutex<Line>,
    /// Whether a blob has stayed unavailable through all attempts, so that later blobs do not wait again.
    has_waited_for_disks: AtomicBool,
}

#[derive(Default, Serialize)]
struct Counts {
    backup: String,
    /// The bytes that were copied, verified or restored in this run.
    bytes: u64,
    deleted_backups: usize,
    problem_count: usize,
    problems: Vec<String>,
}

impl Report {
    fn add(&self, bytes: usize) {
        let mut counts = self.counts.lock();
        let mut line = self.line.lock();
        counts.bytes += bytes as u64;
        if line.is_in_place() {
            line.show(output::bytes(counts.bytes));
        }
    }

    /// Prints and counts a problem. Object names in it must not be able to control the terminal.
    fn problem(&self, text: String) {
        eprintln!("{text}");
        let mut counts = self.counts.lock();
        counts.problem_count += 1;
        if counts.problems.len() < LISTED_MAX {
            counts.problems.push(text);
        }
    }

    /// Reports the users and team spaces whose records a backup lacks.
    fn missing_users(&self, snapshot: &Snapshot) {
        for user in &snapshot.users {
            let Some(failure) = &user.failure else { continue };
            if user.is_partial() {
                self.problem(format!(
                    "{}: the backup has only the groups that were available (the error was: {failure})",
                    user.name
                ));
            } else {
                self.problem(format!("{}: the backup lacks all buckets and files, because {failure}", user.name));
            }
            for missing in &user.missing {
                self.problem(format!("{}: the backup lacks {}", user.name, describe_missing(missing)));
            }
        }
    }

    /// Reports the external bodies that a backup lacks.
    fn waiting_bodies(&self, snapshot: &Snapshot) {
        for user in snapshot.users.iter().filter(|user| user.waiting_bodies > 0) {
            self.problem(format!(
                "{}: the backup lacks the data of {} objects or parts, which the takeover had not copied yet, or which \
                 are still at the source of their bucket: make a backup when they are here",
                user.name, user.waiting_bodies
            ));
        }
        for bucket in snapshot.users.iter().flat_map(|user| &user.unfetched_buckets) {
            self.problem(format!(
                "the backup lacks the objects of the bucket {bucket} that are not fetched from its source yet: make a \
                 backup when the source is complete"
            ));
        }
    }

    fn end(self, name: &str, verb: &str, json: bool) -> Result<()> {
        drop(self.line);
        let counts = Counts { backup: name.to_owned(), ..self.counts.into_inner() };
        match (json, counts.deleted_backups) {
            (true, _) => output::print_json(&counts)?,
            (false, 0) => println!("backup {name}: {} {verb}", output::bytes(counts.bytes)),
            (false, old) => println!("backup {name}: {} {verb}, {old} older ones deleted", output::bytes(counts.bytes)),
        }
        ensure!(
            counts.problem_count == 0,
            "everything else is {verb}, but not the {} named above",
            counts.problem_count
        );
        Ok(())
    }
}
