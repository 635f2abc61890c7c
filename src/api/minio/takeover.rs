//! Takes over, at startup, the directories that MinIO has written (docs/internals/minio-data.md). This module decides
//! whether a start imports, tracks the progress, writes the report, and provides the warnings that persist afterwards.
//! `names` imports the versions before clients are served, `source` reads their bodies, and `copier` copies them in.
//! `freeing` and `removal` free the space of MinIO's files.
//!
//! Invariant: data is imported only into a store that no client has used, so nothing that was deleted comes back.

mod capacity;
pub mod config;
mod consent;
mod copier;
mod description;
mod freeing;
pub mod host_list;
mod inventory;
mod key_removal;
mod locator;
mod names;
mod record;
pub mod remote_files;
pub mod removal;
mod source;
mod tiers;
mod unverified;
mod verified;

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cli_support::store::{Call, Store, is_retryable};
use onggi_cluster::data::ExternalSource;
use onggi_formats::text::counted;
use onggi_gateway::extension::ImportContext;
use onggi_import::{Counts, NameImport, Observer};
use onggi_minio_data::{MinioData, Secrets};
use onggi_services::KeyPair;
use parking_lot::Mutex;

use crate::hosts::Link;
use crate::operator::Operator;
use crate::setup::NewBucket;
use crate::start::OWN_FOLDER;
use crate::takeover::freeing::Freeing;
use crate::takeover::host_list::HostListTakeover;
use crate::takeover::names::Names;
pub use crate::takeover::record::note_lost_commits;
use crate::takeover::record::{Bodies, Record, TakeoverCounts, Trace, Unnamed};
use crate::takeover::source::MinioSource;
use crate::takeover::unverified::{Recorder, Unverified};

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
const RAN_BEFORE_COPY: &str = "Stop MinIO: an object that it replaces or deletes before it is copied is lost here";
const INTO_USED_STORE: &str = "the store in .onggi has buckets, and did not take MinIO's data over. To take it over, move \
    the folder .onggi out of each directory. To keep the store, move all other folders out, and copy them in with `onggi \
    admin import --from-directory`";
const WRONG_SECRETS: &str = "start with the root user, the password and the KMS key that MinIO had, or move \
    .minio.sys/config out of each directory to do without its users and settings";
const IMPORT_REST_ADVICE: &str = "Once the cause is mended, `onggi admin import --from-directory DIR --check --with-users \
    --with-lifecycle` copies the rest, and also brings back what was deleted here";
const RETRY_ADVICE: &str = "Objects that are left out answer with an error, and their copy is tried again from time to time, and at each start";
const GAPS: &str = "names versions that an earlier release has left out. Where the newest version of a key is among them, a \
    read gets an older version without an error. Import them with `onggi admin import`, or upload or delete those keys; \
    then rename that file, which ends this warning";
const PARTLY_FREED: &str = "MinIO's files are partly freed, and the store that has their data is not here: put the folders \
    .onggi back, or restore a backup into other directories";
const AFTER_FREEING_ADVICE: &str = "Its files are kept until `onggi admin remove-minio-files --force`";
const START_OVER: &str = "If no client has written to this store, remove the folder .onggi from each directory instead, \
    and the takeover begins again with the key";

pub struct Takeover {
    /// The variables that this start has derived from MinIO's stored settings.
    pub inherited: Vec<String>,
    /// The certificate authorities that MinIO trusted, in PEM.
    pub authority: Option<String>,
    pub has_loopback_tier: bool,
    directories: Vec<PathBuf>,
    /// MinIO's data. It is `None` if an earlier start has completed the takeover, and in a list of hosts.
    data: Option<MinioData>,
    host_list: Option<HostListTakeover>,
    /// The trace of MinIO's last run, as it was at this start.
    trace: Trace,
    state: Arc<Mutex<State>>,
    recorder: Recorder,
    source: MinioSource,
    freeing: Mutex<Freeing>,
    /// The report of a takeover by commit b2f29ef3, if it names a version, for which that commit stored nothing.
    report_of_gaps: Option<PathBuf>,
}

struct State {
    /// The record of the takeover, or `None` until it has begun.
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
    /// What this attempt and the earlier ones could not name.
    unnamed: Mutex<Unnamed>,
    unverified: Mutex<Unverified>,
    /// The last bucket whose keys were all walked.
    walked_bucket: Mutex<String>,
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

/// Checks a start with Onggi's own command line, which cannot read MinIO's files. Fails if objects are only in those
/// files. Returns a warning instead if the files are gone.
pub fn check_own_start(data_dirs: &[PathBuf]) -> Result<Option<String>> {
    let records: Vec<Record> = data_dirs.iter().filter_map(|data_dir| Record::read_in(data_dir)).collect();
    let Some(bodies) = records.iter().filter_map(|record| record.bodies.as_ref()).min_by_key(|bodies| bodies.waiting)
    else {
        return Ok(None);
    };
    if bodies.waiting == 0 {
        return Ok(None);
    }
    let problem = format!(
        "{} are only in MinIO's files, which Onggi's own command line does not read: start with `minio server DIR…` \
         on MinIO's directories until `onggi admin status` shows no warning about the copy",
        bodies.describe()
    );
    ensure!(!data_dirs.iter().any(|data_dir| has_files(&data_dir.join(".."))), "{problem}");
    Ok(Some(problem))
}

fn has_uploads(directory: &Path) -> bool {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
    // MinIO leaves a key's folder behind when its upload ends.
    entries(directory.join(SYSTEM).join("multipart")).any(|key| entries(key.path()).next().is_some())
}

/// Returns whether a report has a failure whose subject is a key.
fn names_a_version(report: &Path) -> bool {
    let Ok(file) = File::open(report) else { return false };
    BufReader::new(file).lines().map_while(Result::ok).any(|line| {
        let failure = line.strip_prefix("not taken over: ").and_then(|failure| failure.split_once(": "));
        failure.is_some_and(|(subject, _)| subject.contains('/'))
    })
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
                ensure!(!directories.iter().any(|directory| directory.join(SYSTEM_REMOVED).exists()), PARTLY_FREED);
                let problem = format!("{} holds MinIO's data", directory.display());
                ensure!(record.as_ref().is_none_or(|record| !trace.is_after(&record.trace)), RAN_MEANWHILE);
                let data = MinioData::open(directories, secrets.clone())
                    .with_context(|| format!("{problem}, which cannot be read"))?;
                // The secrets are checked before the store is created, because a wrong key would become its master key.
                data.check_secrets().with_context(|| format!("{problem}: {WRONG_SECRETS}"))?;
                Some(data)
            }
        };
        Ok(Some(Self::new(directories, data, None, secrets, record, trace)))
    }

    fn new(
        directories: &[PathBuf],
        data: Option<MinioData>,
        host_list: Option<HostListTakeover>,
        secrets: Secrets,
        record: Option<Record>,
        trace: Trace,
    ) -> Self {
        let done = record.as_ref().map(|record| record.done).unwrap_or_default();
        let first_trace = record.as_ref().map_or(&trace, |record| &record.trace).clone();
        let host_disks = host_list.as_ref().map(|host_list| host_list.disks.clone());
        let source = MinioSource::new(directories, host_disks, secrets, first_trace);
        let old_record = record.as_ref().filter(|record| !record.defers_bodies && record.done.failed > 0);
        let report_of_gaps = old_record.map(|record| record.report.clone()).filter(|report| names_a_version(report));
        let has_loopback_tier = record.as_ref().is_some_and(|record| record.has_loopback_tier)
            || data.as_ref().is_some_and(tiers::has_one_on_loopback);
        let state = Arc::new(Mutex::new(State { record, done }));
        let link = host_list.as_ref().map(|host_list| host_list.link.clone());
        Self {
            recorder: Recorder::new(directories, state.clone(), link),
            inherited: Vec::new(),
            authority: None,
            has_loopback_tier,
            directories: directories.to_vec(),
            data,
            host_list,
            trace,
            state,
            source,
            freeing: Mutex::default(),
            report_of_gaps,
        }
    }

    pub fn external_source(&self) -> Arc<dyn ExternalSource> {
        Arc::new(self.source.clone())
    }

    /// Returns whether versions may still be read from MinIO's objects on this tier.
    pub fn needs_tier(&self, name: &str) -> bool {
        self.state.lock().record.as_ref().is_some_and(|record| record.needs_tier(name))
    }

    /// Records a key whose copy another host could not verify.
    pub async fn note_unverified(&self, bucket: String, key: String) -> Result<()> {
        self.recorder.note_here(bucket, key).await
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
        if self.directories.iter().any(|directory| directory.join(SYSTEM).is_dir()) {
            format!(". What MinIO has encrypted was not taken over. {IMPORT_REST_ADVICE}. {START_OVER}")
        } else {
            String::new()
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let record = self.state.lock().record.clone();
        let Some(record) = record.filter(|record| record.is_complete) else { return Vec::new() };
        let mut warnings: Vec<String> = record.waiting().map(Bodies::progress).into_iter().collect();
        if let Some(report) = self.report_of_gaps.as_ref().filter(|report| report.exists()) {
            warnings.push(format!("{} {GAPS}", report.display()));
        }
        // If the operator has removed MinIO's files, the other warnings have evidently been seen.
        if !self.directories.iter().any(|directory| has_files(directory)) {
            return warnings;
        }
        warnings.extend(self.freeing.lock().warnings());
        warnings.extend(record.check_history(&self.directories).err().map(|error| error.to_string()));
        warnings.extend(record.check_count().err().map(|error| error.to_string()));
        warnings.extend(unverified::advice(&record).filter(|_| !consent::covers_unverified(&self.directories)));
        if record.failed() > 0 {
            let failed = counted(record.failed(), "item", "items");
            let report = record.report.display();
            let advice = match record.done.failed {
                0 => RETRY_ADVICE,
                _ if self.has_begun_freeing() => AFTER_FREEING_ADVICE,
                _ => IMPORT_REST_ADVICE,
            };
            warnings.push(format!("{failed} of MinIO's data could not be taken over: see {report}. {advice}"));
        }
        // The trace is read again, because MinIO may be running.
        if Trace::read(&self.directories).is_after(&record.trace) {
            warnings.push(match record.waiting() {
                Some(_) => format!("{RAN_AFTERWARDS}. {RAN_BEFORE_COPY}"),
                None => RAN_AFTERWARDS.to_owned(),
            });
        }
        warnings
    }

    /// Copies the record to disks that are new or were absent, and adds to it the settings that still come from MinIO's
    /// files.
    pub fn copy_record(&self) {
        self.recorder.exclusively(|| {
            let record = self.state.lock().record.clone();
            let mut record = record.map(|record| Record { inherited: self.inherited.clone(), ..record });
            // The disks were opened after the record was read, and may have taken over from lost ones.
            if let Some(record) = &mut record {
                record::own_folders(&self.directories).for_each(|folder| record.note_marked_loss(&folder));
            }
            self.state.lock().record.clone_from(&record);
            if let Some(Err(error)) = record.map(|record| record.write(&self.directories)) {
                tracing::warn!(error = format!("{error:#}"), "cannot copy the record of the takeover");
            }
        });
    }

    pub async fn run(&self, node: &ImportContext<'_>, root: &KeyPair, operator: &Operator) -> Result<()> {
        let found = match &self.host_list {
            Some(host_list) => self.lead_or_follow(host_list).await?,
            None => self.data.clone().map(|data| (data, self.trace.clone())),
        };
        let Some((data, trace)) = found else { return Ok(()) };
        let region = if node.region.is_empty() { "us-east-1" } else { node.region };
        let store = Store::new(&format!("http://{}", node.s3), region, root.clone(), None)?;
        let admin = AdminClient::on_loopback(node.admin, root.clone())?;
        let settings = match &self.host_list {
            Some(_) => Some(operator.check_inheritance(&host_list::stored_settings(data.clone()).await?)?),
            None => None,
        };
        let is_new = self.state.lock().record.is_none();
        if is_new {
            self.begin(&store, trace).await?;
        }
        // This follows `begin`, so that a store that is in use keeps its settings.
        if let Some(settings) = settings {
            operator.inherit(settings).await?;
        }
        let mut attempts = 1;
        let record = loop {
            let outages = self.outages();
            let outcome = self.attempt(node, &data, &admin, &store).await;
            if let (Err(_), Some(host_list)) = (&outcome, &self.host_list) {
                host_list.wait_for_all_hosts().await?;
            }
            match outcome {
                Err(error) if self.outages() > outages => {
                    tracing::warn!(error = format!("{error:#}"), "a machine was away, and the takeover tries again");
                }
                Err(error) if (is_retryable(&error) || names::is_transient(&error)) && attempts < ATTEMPTS_MAX => {
                    tracing::warn!(error = format!("{error:#}"), "the takeover tries again");
                    attempts += 1;
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                }
                Err(error) => {
                    let free = capacity::free_space(node.system);
                    return Err(
                        error.context(format!("the takeover is interrupted, and continues at the next start ({free})"))
                    );
                }
                Ok(record) => break record,
            }
        };
        if let Some(host_list) = &self.host_list {
            host_list.link.set_takeover_due(false);
        }
        tracing::info!(
            versions = record.done.versions,
            bytes = record.done.bytes,
            failed = record.failed(),
            "MinIO's data is taken over, but no tuning of `mc admin config`. Its files are unchanged; `onggi admin \
             remove-minio-files` frees their space once all objects are copied"
        );
        Ok(())
    }

    fn outages(&self) -> u64 {
        self.host_list.as_ref().map_or(0, |host_list| host_list.link.outages())
    }

    /// Imports the buckets that are not finished yet, and the users.
    async fn attempt(
        &self,
        node: &ImportContext<'_>,
        data: &MinioData,
        admin: &AdminClient,
        store: &Store,
    ) -> Result<Record> {
        let earlier = self.state.lock().record.clone().context("the takeover has not begun")?;
        let services = (node.services)().context("no disk is in use")?;
        let report = Mutex::new(Report::open(&self.report_file())?);
        let link = self.host_list.as_ref().map(|host_list| (host_list.link.clone(), host_list.link.outages()));
        let directories = self.directories.clone();
        let state = self.state.clone();
        let unnamed = Mutex::new(earlier.unnamed);
        let unverified = Mutex::new(earlier.unverified);
        let walked_bucket = Mutex::default();
        let run = Arc::new(Run {
            directories,
            state,
            earlier_counts: earlier.done,
            link,
            report,
            unnamed,
            unverified,
            walked_bucket,
        });
        tracing::info!("the server is not ready: {}", self.progress().unwrap_or_default());
        if self.directories.iter().any(|directory| has_uploads(directory)) {
            run.on_message("unfinished multipart uploads are left out", false);
        }
        let mut tiers = BTreeSet::new();
        if earlier.defers_bodies {
            tiers = tiers::take_over(&services, data, self.authority.as_deref(), &run).await?;
        }
        let data = &data.clone().with_tiers(self.source.tiers().reader(Some(tiers.clone())));
        let names = Names { services: &services, store, data, run: &run, began_ms: earlier.began_ns / 1_000_000 };
        // A takeover that commit b2f29ef3 has begun ends as it began. Its last versions may still lack their locks,
        // which only the copy over S3 adds, and its store may be below the format level of external bodies.
        let names = earlier.defers_bodies.then_some(&names as &dyn NameImport);
        let counts = onggi_import::from_directories(admin, store, data.clone(), run.clone(), names).await?;
        let bodies = if earlier.defers_bodies { Some(copier::count_bodies(&services).await?) } else { None };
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
            if self.host_list.is_some() {
                record.share_buckets();
            }
            if record.defers_bodies {
                record.versions = record.done.versions;
                record.bytes = record.done.bytes;
            }
            record.bodies = bodies;
            record.tiers = tiers;
            record.has_loopback_tier = self.has_loopback_tier;
            record.cluster = Some(services.regions.cluster_id());
        })
    }

    /// Checks that the store is empty, and writes the first record, which reaches the disks before any object.
    async fn begin(&self, store: &Store, trace: Trace) -> Result<()> {
        let listed = store.document(Call::new(Method::GET, "/")).await.context("list the buckets")?;
        ensure!(listed.children("Buckets").all(|buckets| buckets.child("Bucket").is_none()), INTO_USED_STORE);
        let began_ns = record::now_ns();
        let record = Record { began_ns, trace, report: self.report_file(), defers_bodies: true, ..Record::default() };
        record.write(&self.directories)?;
        self.state.lock().record = Some(record);
        Ok(())
    }

    fn report_file(&self) -> PathBuf {
        record::own_folders(&self.directories).next().unwrap_or_default().join(REPORT_FILE)
    }
}

impl State {
    fn progress(&self) -> Option<String> {
        let Some(record) = &self.record else { return Some("it takes over MinIO's data".to_owned()) };
        let versions = self.done.versions;
        let bytes = output::bytes(self.done.bytes);
        let all_versions = record.versions;
        let all_bytes = output::bytes(record.bytes);
        let done = if record.defers_bodies {
            format!("the names of {} so far, with {bytes}", counted(versions, "version", "versions"))
        } else {
            format!("{versions} of {all_versions} versions, {bytes} of {all_bytes}")
        };
        (!record.is_complete).then(|| format!("it takes over MinIO's data: {done}"))
    }
}

impl Report {
    fn open(path: &Path) -> Result<Self> {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
        let file = file.with_context(|| format!("open {}", path.display()))?;
        Ok(Self { file, lines: 0, failure: None, progress_logged: Instant::now() })
    }

    fn add(&mut self, line: &str, is_failure: bool) {
        let line = format!("{}: {}", if is_failure { "not taken over" } else { "note" }, output::line(line));
        self.lines += 1;
        if self.lines <= LOGGED_MAX {
            tracing::warn!("{line}");
        }
        if let Err(error) = self.file.write_all(format!("{line}\n").as_bytes()) {
            self.failure = Some(error.to_string());
        }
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
    fn save(&self, counts: &Counts, change: impl FnOnce(&mut Record)) -> Result<Record> {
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
        record.unnamed = self.unnamed.lock().clone();
        record.unverified = self.unverified.lock().clone();
        change(&mut record);
        record.write(&self.directories)?;
        self.state.lock().record = Some(record.clone());
        Ok(record)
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
        self.report.lock().add(line, is_failure);
    }

    /// A finished bucket is not imported again, because its policy and lifecycle rules are already in force.
    fn needs_bucket(&self, name: &str) -> bool {
        self.state.lock().record.as_ref().is_none_or(|record| name > record.last_bucket.as_str())
    }

    fn on_bucket_done(&self, name: &str, counts: &Counts) -> Result<()> {
        let defers_bodies = self.state.lock().record.as_ref().is_some_and(|record| record.defers_bodies);
        if defers_bodies && *self.walked_bucket.lock() != name {
            self.unnamed.lock().add_bucket(name);
        }
        self.save(counts, |record| record.last_bucket = name.to_owned()).map(drop)
    }
}

#[cfg(test)]
mod freeing_test;
#[cfg(test)]
mod loss_test;
#[cfg(test)]
mod takeover_test;
