//! Takes over, at startup, the directories that MinIO has written (docs/internals/minio-data.md). This module decides
//! whether a start imports, tracks the progress, writes the report, and provides the warnings that persist afterwards.
//!
//! Invariant: data is imported only into a store that no client has used, so nothing that was deleted comes back.

mod capacity;
pub mod config;
pub mod host_list;
mod record;
pub mod remote_files;
pub mod removal;

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::store::{Call, Store, is_retryable};
use onggi_formats::text::counted;
use onggi_gateway::extension::ImportContext;
use onggi_import::{Counts, Observer};
use onggi_minio_data::{MinioData, Secrets, Size};
use onggi_services::KeyPair;
use parking_lot::Mutex;

use crate::hosts::Link;
use crate::setup::NewBucket;
use crate::start::OWN_FOLDER;
use crate::takeover::host_list::HostListTakeover;
use crate::takeover::record::{Record, TakeoverCounts, Trace};

/// The folder of MinIO's own files.
const SYSTEM: &str = ".minio.sys";
/// The name of that folder while it is being removed.
const SYSTEM_REMOVED: &str = ".minio.sys.removed";
const REPORT_FILE: &str = "minio-takeover.log";
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The most attempts while the node is busy, as it is when new disks get their groups and volumes.
const ATTEMPTS_MAX: u32 = 10;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(2);
/// The most lines of the report that are also logged, per attempt.
const LOGGED_MAX: u64 = 1000;

const RAN_MEANWHILE: &str = "MinIO has run on its directories since the takeover began. Stop MinIO, remove the folder \
    .onggi from each directory, and start again; no client has written to these folders";
const RAN_AFTERWARDS: &str = "MinIO has run on its directories after the takeover, and its changes are not served: copy \
    them with `onggi admin import --from-directory`, which also brings back what was deleted here \
    (docs/cookbook/from-minio.md)";
const INTO_USED_STORE: &str = "the store in .onggi has buckets, and did not take MinIO's data over. To take it over, move \
    the folder .onggi out of each directory. To keep the store, move all other folders out, and copy them in with `onggi \
    admin import --from-directory`";
const WRONG_SECRETS: &str = "start with the root user, the password and the KMS key that MinIO had, or move \
    .minio.sys/config out of each directory to do without its users and settings";
const IMPORT_REST_ADVICE: &str = "Once the cause is mended, `onggi admin import --from-directory DIR --with-users --with-lifecycle` \
    copies the rest, and also brings back what was deleted here";
const START_OVER: &str = "If no client has written to this store, remove the folder .onggi from each directory instead, \
    and the takeover begins again with the key";

pub struct Takeover {
    /// The variables that this start has derived from MinIO's stored settings.
    pub inherited: Vec<String>,
    directories: Vec<PathBuf>,
    /// MinIO's data. It is `None` if an earlier start has completed the takeover, and in a list of hosts.
    data: Option<MinioData>,
    host_list: Option<HostListTakeover>,
    /// The trace of MinIO's last run, as it was at this start.
    trace: Trace,
    state: Arc<Mutex<State>>,
}

struct State {
    /// The record of the takeover, or `None` until the free space has been checked.
    record: Option<Record>,
    done: TakeoverCounts,
}

/// One attempt to import what is left.
struct Run {
    directories: Vec<PathBuf>,
    state: Arc<Mutex<State>>,
    /// What earlier attempts have done.
    earlier_counts: TakeoverCounts,
    /// In a list of hosts, the link to the other hosts, and its number of outages before this attempt.
    link: Option<(Arc<Link>, u64)>,
    report: Mutex<Report>,
}

struct Report {
    file: File,
    lines: u64,
    /// The error that kept a line from being written.
    failure: Option<String>,
    progress_logged: Instant,
}

pub fn has_files(directory: &Path) -> bool {
    [SYSTEM, SYSTEM_REMOVED].iter().any(|folder| directory.join(folder).exists())
}

fn has_uploads(directory: &Path) -> bool {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
    // MinIO leaves a key's folder behind when its upload ends.
    entries(directory.join(SYSTEM).join("multipart")).any(|key| entries(key.path()).next().is_some())
}

impl Takeover {
    /// Prepares the takeover of these directories, without changing them. Returns `None` if MinIO has never used them.
    pub fn find(directories: &[PathBuf], secrets: Secrets) -> Result<Option<Self>> {
        let record = Record::read(directories);
        let trace = Trace::read(directories);
        let is_complete = record.as_ref().is_some_and(|record| record.is_complete);
        let data = match directories.iter().find(|directory| has_files(directory)) {
            _ if is_complete => None,
            None => {
                ensure!(
                    record.is_none(),
                    "MinIO's files are gone, and only a part of its data was taken over: put them back, or remove the \
                     folder {OWN_FOLDER} from each directory to begin with an empty store"
                );
                return Ok(None);
            }
            Some(directory) => {
                let problem = format!("{} holds MinIO's data", directory.display());
                ensure!(record.as_ref().is_none_or(|record| !trace.is_after(&record.trace)), RAN_MEANWHILE);
                let data = MinioData::open(directories, secrets)
                    .with_context(|| format!("{problem}, which cannot be read"))?;
                // The secrets are checked before the store is created, because a wrong key would become its master key.
                data.check_secrets().with_context(|| format!("{problem}: {WRONG_SECRETS}"))?;
                Some(data)
            }
        };
        let done = record.as_ref().map(|record| record.done).unwrap_or_default();
        let state = Arc::new(Mutex::new(State { record, done }));
        Ok(Some(Self { inherited: Vec::new(), directories: directories.to_vec(), data, host_list: None, trace, state }))
    }

    /// Keeps only those `folders` of the first directory that were created for Onggi, and not by MinIO.
    pub fn exclude_minio_folders(&self, mut folders: Vec<NewBucket>) -> Vec<NewBucket> {
        let state = self.state.lock();
        let first = &self.directories[0];
        let Some(record) = state.record.as_ref().filter(|record| record.is_complete) else { return Vec::new() };
        folders.retain(|folder| {
            let is_empty = std::fs::read_dir(first.join(folder.name())).is_ok_and(|mut files| files.next().is_none());
            is_empty && !(record.buckets.contains(&folder.name()) && has_files(first))
        });
        folders
    }

    /// Describes the progress of the takeover. Returns `None` once it is complete.
    pub fn progress(&self) -> Option<String> {
        if self.is_idle() {
            return None;
        }
        self.state.lock().progress()
    }

    /// Returns further advice for a start that has a KMS key although the first start had none.
    pub fn late_key_advice(&self) -> String {
        if self.directories.iter().any(|directory| directory.join(SYSTEM).exists()) {
            format!(". What MinIO has encrypted was not taken over. {IMPORT_REST_ADVICE}. {START_OVER}")
        } else {
            String::new()
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let record = self.state.lock().record.clone();
        if let Some(record) = record.filter(|record| record.is_complete) {
            if record.done.failed > 0 {
                let failed = counted(record.done.failed, "item", "items");
                let report = record.report.display();
                warnings.push(format!(
                    "{failed} of MinIO's data could not be taken over: see {report}. {IMPORT_REST_ADVICE}"
                ));
            }
            // The trace is read again, because MinIO may be running.
            warnings.extend(Trace::read(&self.directories).is_after(&record.trace).then(|| RAN_AFTERWARDS.to_owned()));
        }
        // If the operator has removed MinIO's files, the warnings have evidently been seen.
        warnings.retain(|_| self.directories.iter().any(|directory| has_files(directory)));
        warnings
    }

    /// Copies the record to disks that are new or were absent, and adds to it the settings that still come from MinIO's
    /// files.
    pub fn copy_record(&self) {
        let record = self.state.lock().record.clone();
        let record = record.map(|record| Record { inherited: self.inherited.clone(), ..record });
        if let Some(Err(error)) = record.map(|record| record.write(&self.directories)) {
            tracing::warn!(error = format!("{error:#}"), "cannot copy the record of the takeover");
        }
    }

    pub async fn run(&self, node: &ImportContext<'_>, root: &KeyPair) -> Result<()> {
        let found = match &self.host_list {
            Some(host_list) => self.lead_or_follow(host_list).await?,
            None => self.data.clone().map(|data| (data, self.trace.clone())),
        };
        let Some((data, trace)) = found else { return Ok(()) };
        let region = if node.region.is_empty() { "us-east-1" } else { node.region };
        let store = Store::new(&format!("http://{}", node.s3), region, root.clone(), None)?;
        let admin = AdminClient::on_loopback(node.admin, root.clone())?;
        let is_new = self.state.lock().record.is_none();
        if is_new {
            self.begin(node, &store, &data, trace).await?;
        }
        let mut attempts = 1;
        let TakeoverCounts { versions, bytes, failed } = loop {
            let outages = self.outages();
            let outcome = self.attempt(&data, &admin, &store).await;
            if let (Err(_), Some(host_list)) = (&outcome, &self.host_list) {
                host_list.wait_for_all_hosts().await?;
            }
            match outcome {
                Err(error) if self.outages() > outages => {
                    tracing::warn!(error = format!("{error:#}"), "a machine was away, and the takeover tries again");
                }
                Err(error) if is_retryable(&error) && attempts < ATTEMPTS_MAX => {
                    tracing::warn!(error = format!("{error:#}"), "the takeover tries again");
                    attempts += 1;
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                }
                Err(error) => {
                    let free = capacity::free_space(node);
                    return Err(
                        error.context(format!("the takeover is interrupted, and continues at the next start ({free})"))
                    );
                }
                Ok(done) => break done,
            }
        };
        if let Some(host_list) = &self.host_list {
            host_list.link.set_takeover_due(false);
        }
        tracing::info!(
            versions,
            bytes,
            failed,
            "MinIO's data is taken over, but no tuning of `mc admin config`. Its files are unchanged; `onggi admin \
             remove-minio-files` frees their space"
        );
        Ok(())
    }

    fn outages(&self) -> u64 {
        self.host_list.as_ref().map_or(0, |host_list| host_list.link.outages())
    }

    /// Imports the buckets that are not finished yet, and the users.
    async fn attempt(&self, data: &MinioData, admin: &AdminClient, store: &Store) -> Result<TakeoverCounts> {
        let earlier_counts = self.state.lock().record.as_ref().map(|record| record.done).unwrap_or_default();
        let report = Mutex::new(Report::open(&self.report_file())?);
        let link = self.host_list.as_ref().map(|host_list| (host_list.link.clone(), host_list.link.outages()));
        let directories = self.directories.clone();
        let state = self.state.clone();
        let run = Arc::new(Run { directories, state, earlier_counts, link, report });
        tracing::info!("the server is not ready: {}", self.progress().unwrap_or_default());
        if self.directories.iter().any(|directory| has_uploads(directory)) {
            run.on_message("unfinished multipart uploads are left out", false);
        }
        let counts = onggi_import::from_directories(admin, store, data.clone(), run.clone()).await?;
        ensure!(!Trace::read(&self.directories).is_after(&self.trace), RAN_MEANWHILE);
        if let Some(host_list) = &self.host_list {
            let has_minio_run = host_list.wait_for_all_hosts().await?;
            ensure!(!has_minio_run, RAN_MEANWHILE);
        }
        run.save(&counts, |record| {
            record.is_complete = true;
            record.disks = record::own_folders(&self.directories).count();
            record.inherited.clone_from(&self.inherited);
            record.buckets = data.buckets().iter().cloned().collect();
        })?;
        Ok(earlier_counts.plus(&counts))
    }

    /// Checks that the store is empty and has enough space, and writes the first record, which reaches the disks before
    /// any object.
    async fn begin(&self, node: &ImportContext<'_>, store: &Store, data: &MinioData, trace: Trace) -> Result<()> {
        let listed = store.document(Call::new(Method::GET, "/")).await.context("list the buckets")?;
        ensure!(listed.children("Buckets").all(|buckets| buckets.child("Bucket").is_none()), INTO_USED_STORE);
        tracing::info!("found MinIO's data, and counts it before the takeover");
        let began_ns = record::now_ns();
        let size = survey(data.clone()).await?;
        let hosts = self.host_list.as_ref().map_or(1, |host_list| host_list.link.others().len() + 1);
        capacity::check(node, &size, hosts).await?;
        let record = Record {
            began_ns,
            trace,
            versions: size.versions,
            bytes: size.bytes,
            report: self.report_file(),
            ..Record::default()
        };
        record.write(&self.directories)?;
        self.state.lock().record = Some(record);
        Ok(())
    }

    fn report_file(&self) -> PathBuf {
        record::own_folders(&self.directories).next().unwrap_or_default().join(REPORT_FILE)
    }
}

/// Counts MinIO's data. It runs on a thread of its own, because the process would wait for a blocking task before it
/// exits.
async fn survey(data: MinioData) -> Result<Size> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("minio survey".to_owned());
    thread.spawn(move || sender.send(data.size()).is_ok())?;
    Ok(receiver.await?)
}

impl State {
    fn progress(&self) -> Option<String> {
        let Some(record) = &self.record else { return Some("it takes over MinIO's data, and counts it".to_owned()) };
        let versions = self.done.versions;
        let bytes = output::bytes(self.done.bytes);
        let all_versions = record.versions;
        let all_bytes = output::bytes(record.bytes);
        (!record.is_complete).then(|| {
            format!("it takes over MinIO's data: {versions} of {all_versions} versions, {bytes} of {all_bytes}")
        })
    }
}

impl Report {
    fn open(path: &Path) -> Result<Self> {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
        let file = file.with_context(|| format!("open {}", path.display()))?;
        Ok(Self { file, lines: 0, failure: None, progress_logged: Instant::now() })
    }

    fn sync(&self) -> Result<()> {
        if let Some(failure) = &self.failure {
            anyhow::bail!("{failure}");
        }
        Ok(self.file.sync_all()?)
    }
}

impl Run {
    /// Updates the record on the disks. The report is synced first, so that each failure that the record counts has its
    /// line in the report.
    fn save(&self, counts: &Counts, change: impl FnOnce(&mut Record)) -> Result<()> {
        self.report.lock().sync().context("write the report of the takeover")?;
        let mut record = self.state.lock().record.clone().context("the takeover has not begun")?;
        let done = self.earlier_counts.plus(counts);
        // A transfer that has waited for a host may have timed out.
        let had_outage = self.link.as_ref().is_some_and(|(link, outages)| link.outages() > *outages);
        if had_outage && done.failed > record.done.failed {
            self.on_message("a machine was away, so the last failures are tried again", false);
            anyhow::bail!("something failed while a machine was away");
        }
        record.done = done;
        change(&mut record);
        record.write(&self.directories)?;
        self.state.lock().record = Some(record);
        Ok(())
    }
}

impl Observer for Run {
    fn on_progress(&self, counts: &Counts) {
        let mut report = self.report.lock();
        let mut state = self.state.lock();
        state.done = self.earlier_counts.plus(counts);
        if report.progress_logged.elapsed() >= LOG_INTERVAL {
            report.progress_logged = Instant::now();
            tracing::info!("the server is not ready: {}", state.progress().unwrap_or_default());
        }
    }

    fn on_message(&self, line: &str, is_failure: bool) {
        let line = format!("{}: {}", if is_failure { "not taken over" } else { "note" }, output::line(line));
        let mut report = self.report.lock();
        report.lines += 1;
        if report.lines <= LOGGED_MAX {
            tracing::warn!("{line}");
        }
        if let Err(error) = report.file.write_all(format!("{line}\n").as_bytes()) {
            report.failure = Some(error.to_string());
        }
    }

    /// A finished bucket is not imported again, because its policy and lifecycle rules are already in force.
    fn needs_bucket(&self, name: &str) -> bool {
        self.state.lock().record.as_ref().is_none_or(|record| name > record.last_bucket.as_str())
    }

    fn on_bucket_done(&self, name: &str, counts: &Counts) -> Result<()> {
        self.save(counts, |record| record.last_bucket = name.to_owned())
    }
}

#[cfg(test)]
mod takeover_test;
