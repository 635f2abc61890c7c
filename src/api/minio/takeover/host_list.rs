//! The takeover by a list of hosts: the first host imports, and the others copy its record.
//!
//! Invariant: the import begins, resumes after an error, and completes only when every host has answered.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use onggi_minio_data::{DiskPath, MinioData, Scans, Secrets};
use onggi_outbound::JsonClient;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::operator::subsystems::{self, Targets};
use crate::takeover::freeing::HostStage;
use crate::takeover::record::{self, Record, TakeoverCounts, Trace};
use crate::takeover::remote_files::{self, FileQuestion, FileResponse, HostDisks, RemoteHost, WhenAbsent};
use crate::takeover::{INTO_USED_STORE, LOG_INTERVAL, RAN_MEANWHILE, Takeover, WRONG_SECRETS, has_files};

const POLL: Duration = Duration::from_millis(500);
/// The most threads that read files for other hosts, so that a disk that hangs cannot occupy all threads.
const READERS_MAX: usize = 64;
/// How long a request waits for one of those threads.
const READER_WAIT_MAX: Duration = Duration::from_secs(3);
const START_AGAIN: &str = "mend this, remove the folder .onggi from each directory of each machine, and start again";

pub(super) struct HostListTakeover {
    pub(super) link: Arc<Link>,
    pub(super) disks: Arc<HostDisks>,
    secrets: Secrets,
    /// Whether this host has joined the cluster with its disks.
    has_joined: AtomicBool,
    readers: Arc<Semaphore>,
    scans: Arc<Scans>,
}

/// The takeover status that a host reports to the other hosts.
#[derive(Serialize, Deserialize)]
pub struct TakeoverStatus {
    is_due: bool,
    has_arrived: bool,
    pub(super) directories: Vec<PathBuf>,
    /// The host's record, without its buckets, which may be too many for a response.
    record: Option<Record>,
    done: TakeoverCounts,
    trace: Trace,
    /// Whether MinIO has run on this host's directories since this host started.
    has_minio_run: bool,
    #[serde(default)]
    freeing: HostStage,
}

impl Takeover {
    /// Prepares the takeover for a host of a list, without changing anything. Such a host may learn only from the
    /// others that there is data to take over.
    pub fn for_host_list(directories: &[PathBuf], link: Arc<Link>, secrets: Secrets) -> Result<Self> {
        let record = Record::read(directories);
        let trace = Trace::read(directories);
        if let Some(record) = &record {
            ensure!(record.is_complete || !trace.is_after(&record.trace), RAN_MEANWHILE);
            link.set_takeover_due(!record.is_complete);
        } else if directories.iter().any(|directory| has_files(directory)) {
            link.set_takeover_due(true);
        }
        let host_list = HostListTakeover {
            disks: Arc::new(HostDisks::new(link.clone(), directories.to_vec(), secrets.clone())),
            link,
            secrets: secrets.clone(),
            has_joined: AtomicBool::new(false),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            scans: Arc::default(),
        };
        Ok(Self::new(directories, None, Some(host_list), secrets, record, trace))
    }

    /// Returns whether this is a host of a list that knows of no MinIO data.
    pub fn is_idle(&self) -> bool {
        self.host_list.as_ref().is_some_and(|host_list| !host_list.link.is_takeover_due())
            && self.state.lock().record.is_none()
    }

    pub fn status(&self) -> Option<TakeoverStatus> {
        let host_list = self.host_list.as_ref()?;
        let state = self.state.lock();
        let record = state.record.clone();
        let done = state.done;
        drop(state);
        Some(TakeoverStatus {
            is_due: host_list.link.is_takeover_due() || record.is_some(),
            has_arrived: host_list.has_joined.load(Ordering::SeqCst),
            directories: self.directories.clone(),
            record: record.map(|record| Record { buckets: Default::default(), ..record }),
            done,
            trace: self.trace.clone(),
            has_minio_run: Trace::read(&self.directories).is_after(&self.trace),
            freeing: self.stage(),
        })
    }

    /// Serves a file request of another host. Returns `None` if this host knows of no takeover, or is too busy.
    pub async fn serve_file(&self, question: FileQuestion) -> Option<FileResponse> {
        if self.is_idle() {
            return None;
        }
        let host_list = self.host_list.as_ref()?;
        let permit =
            tokio::time::timeout(READER_WAIT_MAX, host_list.readers.clone().acquire_owned()).await.ok()?.ok()?;
        let directories = self.directories.clone();
        let scans = host_list.scans.clone();
        let read = move || {
            let _held = permit;
            remote_files::answer(&directories, &scans, question)
        };
        spawn_blocking(read).await.ok()
    }

    /// Waits until this host is to import, and returns the data on the disks of all hosts. Returns `None` once the
    /// takeover is complete.
    pub(super) async fn lead_or_follow(&self, host_list: &HostListTakeover) -> Result<Option<(MinioData, Trace)>> {
        host_list.has_joined.store(true, Ordering::SeqCst);
        let client = host_list.link.client()?;
        let mut last_logged = Instant::now();
        let others = loop {
            let (others, obstacles) = host_list.ask_all(&client).await;
            if self.adopt(host_list, &others)? {
                return Ok(None);
            }
            // This is checked only if all hosts have answered, because a silent host may be the one that has the
            // record.
            ensure!(!obstacles.is_empty() || others.iter().all(|(_, other)| other.is_due), INTO_USED_STORE);
            let may_lead = host_list.link.is_first() && host_list.link.is_formed.load(Ordering::SeqCst);
            if may_lead && obstacles.is_empty() && others.iter().all(|(_, other)| other.has_arrived) {
                break others;
            }
            if last_logged.elapsed() >= LOG_INTERVAL {
                last_logged = Instant::now();
                let why = obstacles.join("; ");
                tracing::info!(why, "the server is not ready: {}", self.progress().unwrap_or_default());
            }
            tokio::time::sleep(POLL).await;
        };
        let mut disks: Vec<DiskPath> = self.directories.iter().map(DiskPath::local).collect();
        let mut trace = self.trace.clone();
        for (origin, status) in others {
            let other = RemoteHost::new(host_list.link.clone(), client.clone(), origin, WhenAbsent::Wait);
            disks.extend(other.disks(status.directories));
            trace = trace.with_deployments_of(&status.trace);
        }
        let secrets = host_list.secrets.clone();
        Ok(Some((spawn_blocking(move || open(&disks, secrets)).await??, trace)))
    }

    /// Adopts the most advanced record of all hosts, with this host's own times and disks. Returns whether the takeover
    /// is complete.
    fn adopt(&self, host_list: &HostListTakeover, others: &[(String, TakeoverStatus)]) -> Result<bool> {
        let own = self.state.lock().record.clone();
        let records = others.iter().filter_map(|(_, other)| other.record.as_ref());
        let most_advanced = records.max_by_key(|record| record.rank());
        if let Some(most_advanced) =
            most_advanced.filter(|most_advanced| own.as_ref().is_none_or(|own| most_advanced.rank() > own.rank()))
        {
            let mut record = most_advanced.clone();
            record.began_ns = own.as_ref().map_or_else(record::now_ns, |own| own.began_ns);
            record.trace =
                own.map_or_else(|| self.trace.with_only_deployments_of(&most_advanced.trace), |own| own.trace);
            if record.is_complete {
                record.disks = record::own_folders(&self.directories).count();
                record.buckets = self.directories.iter().flat_map(|directory| folders_in(directory)).collect();
            }
            record.write(&self.directories)?;
            let mut state = self.state.lock();
            state.done = record.done;
            state.record = Some(record);
        }
        let mut state = self.state.lock();
        let is_complete = state.record.as_ref().is_some_and(|record| record.is_complete);
        host_list.link.set_takeover_due(!is_complete);
        let counts = others.iter().map(|(_, other)| other.done).chain([state.done]);
        state.done = counts.max_by_key(|done| done.versions).unwrap_or_default();
        Ok(is_complete)
    }
}

impl HostListTakeover {
    /// Asks all other hosts for their status. Returns the answers by host, and for each host without an answer the
    /// reason.
    async fn ask_all(&self, client: &JsonClient) -> (Vec<(String, TakeoverStatus)>, Vec<String>) {
        let origins = self.link.others();
        let requests = origins.iter().map(|origin| self.link.channel.ask(client, origin, Question::Takeover));
        let answers = join_all(requests.collect::<Vec<_>>()).await;
        let mut others = Vec::new();
        let mut obstacles = Vec::new();
        for (origin, answer) in origins.into_iter().zip(answers) {
            match answer {
                Ok(Answer::Takeover(status)) => others.push((origin, *status)),
                Ok(_) => obstacles.push(format!("{origin} has not joined")),
                Err(why) => obstacles.push(why),
            }
        }
        (others, obstacles)
    }

    /// Returns how far each other host is with the freeing. Fails unless all answer.
    pub(super) async fn stages(&self) -> Result<Vec<(String, HostStage)>> {
        let client = self.link.client()?;
        let (others, obstacles) = self.ask_all(&client).await;
        ensure!(obstacles.is_empty(), "a machine does not answer: {}", obstacles.join("; "));
        Ok(others.into_iter().map(|(origin, status)| (origin, status.freeing)).collect())
    }

    /// Waits until every host answers. Returns whether MinIO has run on any of them.
    pub(super) async fn wait_for_all_hosts(&self) -> Result<bool> {
        let client = self.link.client()?;
        let mut has_minio_run = false;
        for origin in self.link.others() {
            let answer = self.link.ask_until_answered(&client, &origin, Question::Takeover).await;
            has_minio_run |= matches!(answer, Answer::Takeover(status) if status.has_minio_run);
        }
        Ok(has_minio_run)
    }
}

/// Opens MinIO's data on all hosts, and checks the secrets.
fn open(disks: &[DiskPath], secrets: Secrets) -> Result<MinioData> {
    let data = MinioData::from_disks(disks, secrets).context("the machines hold MinIO's data, which cannot be read")?;
    // If the KMS key is wrong, it has already become the master key, so the operator must start again.
    data.check_secrets().with_context(|| format!("{WRONG_SECRETS}; {START_AGAIN}"))?;
    Ok(data)
}

/// Reads what `mc admin config` has set in MinIO's files.
pub(super) async fn stored_settings(data: MinioData) -> Result<Targets> {
    match spawn_blocking(move || data.config()).await? {
        Ok(document) => Ok(subsystems::from_json(&document)),
        Err(error) => {
            tracing::warn!("what `mc admin config` has set is ignored: {error:#}");
            Ok(Targets::new())
        }
    }
}

fn folders_in(directory: &std::path::Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir());
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| !name.starts_with('.') && name != "lost+found").collect()
}
