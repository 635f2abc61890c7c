//! Sends the audit log and traces to their files and receivers (docs/operate/monitor.md). Each destination has a
//! bounded queue, which is delivered in batches, with retries.
//! Invariant: no request waits for a destination. What does not fit into a queue is counted and logged.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use onggi_config::observability::{AuditConfig, TracesConfig};
use onggi_outbound::{JsonClient, read_secret};
use onggi_tasks::jobs::Jobs;
use onggi_tasks::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::audit::Audit;
use crate::traces::{self, Traces};

const QUEUE_BYTES_MAX: usize = 32 << 20;
const BATCH_BYTES: usize = 256 << 10;
/// How long entries are gathered before a batch is sent, so that a busy node sends few batches.
const GATHER: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);
const FLUSH_TIME_MAX: Duration = Duration::from_secs(3);

static EXPORTS: OnceLock<Exports> = OnceLock::new();

pub struct Exports {
    audit: Option<Audit>,
    traces: Option<Traces>,
    queues: Vec<Queue>,
}

pub fn audit() -> Option<&'static Audit> {
    EXPORTS.get()?.audit.as_ref()
}

pub fn traces() -> Option<&'static Traces> {
    EXPORTS.get()?.traces.as_ref()
}

/// Returns how many entries were lost on the way to each kind of destination.
pub fn dropped() -> [(&'static str, u64); 3] {
    ["audit_file", "audit_webhook", "traces"].map(|name| {
        let mut queues = EXPORTS.get().into_iter().flat_map(|exports| &exports.queues);
        let queue = queues.find(|queue| queue.0.name == name);
        (name, queue.map_or(0, |queue| queue.0.dropped.load(Ordering::Relaxed)))
    })
}

/// Waits a moment for what is still queued, at the end of the process.
pub async fn flush() {
    let queues = || EXPORTS.get().into_iter().flat_map(|exports| &exports.queues);
    let emptied = async {
        while queues().any(|queue| queue.waiting() > 0) {
            sleep(GATHER / 4).await;
        }
    };
    if timeout(FLUSH_TIME_MAX, emptied).await.is_err() {
        for queue in queues().filter(|queue| queue.waiting() > 0) {
            tracing::warn!(destination = queue.0.name, entries = queue.waiting(), "entries are lost with the stop");
        }
    }
}

impl Exports {
    /// Creates the queues. Fails if a file cannot be used. Nothing is sent before `start`.
    pub fn new(audit: &AuditConfig, traces: &TracesConfig) -> anyhow::Result<Self> {
        let mut audit_queues = Vec::new();
        if let Some(path) = &audit.file {
            let has_folder = std::path::absolute(path)?.parent().is_some_and(Path::is_dir);
            anyhow::ensure!(has_folder, "`audit.file`: the folder of {} does not exist", path.display());
            audit_queues.push(Queue::new("audit_file", Destination::File(path.clone())));
        }
        if let Some(url) = &audit.webhook {
            let client = JsonClient::new(audit.ca.as_deref()).context("`audit.ca`")?;
            let receiver = Receiver { client, url: url.0.clone(), token_file: audit.token_file.clone() };
            audit_queues.push(Queue::new("audit_webhook", Destination::Webhook(receiver)));
        }
        let mut queues = audit_queues.clone();
        let mut trace_export = None;
        if let Some(url) = &traces.url {
            let client = JsonClient::new(traces.ca.as_deref()).context("`traces.ca`")?;
            let url = format!("{}/v1/traces", url.trim_end_matches('/').trim_end_matches("/v1/traces"));
            let receiver = Receiver { client, url, token_file: traces.token_file.clone() };
            let queue = Queue::new("traces", Destination::Collector(receiver));
            queues.push(queue.clone());
            trace_export = Some(Traces::new(queue, traces.one_in));
        }
        let audit = (!audit_queues.is_empty()).then(|| Audit::new(audit_queues, audit.reads));
        Ok(Self { audit, traces: trace_export, queues })
    }

    /// Starts the delivery. Call it once in a process, before logging is initialized.
    pub fn start(self) -> anyhow::Result<()> {
        // The delivery jobs run as long as the process.
        let jobs = Jobs::detached();
        for queue in &self.queues {
            if let Destination::File(path) = &queue.0.destination {
                open(path).with_context(|| format!("`audit.file`: cannot write to {}", path.display()))?;
            }
            jobs.spawn_resumable("export", queue.clone(), Queue::run);
        }
        EXPORTS.set(self).map_err(|_| anyhow::anyhow!("the exports were started twice"))
    }
}

/// A queue of JSON documents for one destination. Cheap to clone.
#[derive(Clone)]
pub struct Queue(Arc<QueueState>);

struct QueueState {
    name: &'static str,
    destination: Destination,
    /// The queued entries, with the sum of their sizes. A batch stays here until it has been delivered.
    entries: Mutex<(VecDeque<String>, usize)>,
    added: Notify,
    dropped: AtomicU64,
}

enum Destination {
    File(PathBuf),
    Webhook(Receiver),
    Collector(Receiver),
}

struct Receiver {
    client: JsonClient,
    url: String,
    token_file: Option<PathBuf>,
}

impl Queue {
    fn new(name: &'static str, destination: Destination) -> Self {
        let (entries, added, dropped) = Default::default();
        Self(Arc::new(QueueState { name, destination, entries, added, dropped }))
    }

    pub fn push(&self, entry: String) {
        let (entries, bytes) = &mut *self.0.entries.lock();
        if *bytes + entry.len() > QUEUE_BYTES_MAX {
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        *bytes += entry.len();
        entries.push_back(entry);
        self.0.added.notify_one();
    }

    fn waiting(&self) -> usize {
        self.0.entries.lock().0.len()
    }

    fn batch(&self) -> Vec<String> {
        let mut bytes = 0;
        let fits = |entry: &&String| {
            bytes += entry.len();
            bytes - entry.len() < BATCH_BYTES
        };
        self.0.entries.lock().0.iter().take_while(fits).cloned().collect()
    }

    async fn run(self) {
        let destination = self.0.name;
        let mut pause = GATHER;
        let mut logged_drops = 0;
        loop {
            if self.waiting() == 0 {
                self.0.added.notified().await;
                sleep(GATHER).await;
            }
            let batch = self.batch();
            match self.deliver(&batch).await {
                Ok(()) => {
                    let (entries, bytes) = &mut *self.0.entries.lock();
                    *bytes -= entries.drain(..batch.len()).map(|entry| entry.len()).sum::<usize>();
                    pause = GATHER;
                }
                Err(error) => {
                    tracing::warn!(destination, error, "cannot deliver entries; trying again");
                    pause = (pause * 4).min(RETRY_PAUSE_MAX);
                    sleep(pause).await;
                }
            }
            let dropped = self.0.dropped.load(Ordering::Relaxed);
            if dropped > logged_drops {
                tracing::warn!(destination, entries = dropped - logged_drops, "entries were lost on their way");
                logged_drops = dropped;
            }
        }
    }

    async fn deliver(&self, batch: &[String]) -> Result<(), String> {
        let status = match &self.0.destination {
            _ if batch.is_empty() => return Ok(()),
            Destination::File(path) => {
                let path = path.clone();
                let lines = batch.join("\n") + "\n";
                let write = move || append(&path, &lines).map_err(|error| format!("{}: {error}", path.display()));
                return spawn_blocking(write).await.map_err(|panic| panic.to_string())?;
            }
            Destination::Webhook(receiver) => receiver.post(format!("[{}]", batch.join(","))).await?,
            Destination::Collector(receiver) => match receiver.post(traces::document(batch)).await? {
                // OTLP forbids sending a batch again after status 400.
                StatusCode::BAD_REQUEST => {
                    self.0.dropped.fetch_add(batch.len() as u64, Ordering::Relaxed);
                    StatusCode::OK
                }
                status => status,
            },
        };
        if status.is_success() { Ok(()) } else { Err(format!("the receiver answered {status}")) }
    }
}

impl Receiver {
    async fn post(&self, document: String) -> Result<StatusCode, String> {
        let mut head = Request::post(&self.url).header(CONTENT_TYPE, "application/json");
        if let Some(path) = &self.token_file {
            let token = read_secret(path).await.map_err(|error| error.text)?;
            head = head.header(AUTHORIZATION, if token.contains(' ') { token } else { format!("Bearer {token}") });
        }
        Ok(self.client.call(head, document).await?.0)
    }
}

fn open(path: &Path) -> std::io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// Appends lines to the file. It opens the file each time, so that it can be rotated by a rename. A failed write leaves
/// no half line.
fn append(path: &Path, lines: &str) -> std::io::Result<()> {
    let mut file = open(path)?;
    let before = file.metadata()?;
    let written = file.write_all(lines.as_bytes());
    match written {
        _ if !before.is_file() => written,
        Ok(()) => file.sync_data(),
        Err(error) => file.set_len(before.len()).and(Err(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unreachable_destination_gets_what_was_buffered_and_drops_are_counted() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("later/audit.log");
        let queue = Queue::new("audit_file", Destination::File(path.clone()));
        tokio::spawn(queue.clone().run());
        (0..40u8).for_each(|number| queue.push(char::from(b'A' + number).to_string().repeat(1 << 20)));
        sleep(2 * GATHER).await;
        assert_eq!((queue.waiting(), queue.0.dropped.load(Ordering::Relaxed)), (32, 8));
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        while queue.waiting() > 0 {
            sleep(GATHER).await;
        }
        let firsts: Vec<u8> = std::fs::read_to_string(path).unwrap().lines().map(|line| line.as_bytes()[0]).collect();
        assert_eq!(firsts, (b'A'..b'A' + 32).collect::<Vec<_>>());
    }
}
