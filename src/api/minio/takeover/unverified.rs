//! Keeps account of the keys whose copies cannot be verified end to end, so that their files stay until the operator
//! agrees.
//!
//! Invariant: such a key is in the record of every host before its copy replaces its body. So whoever reads the record
//! after the store has said that a body is copied finds the key.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use onggi_formats::text::counted;
use onggi_services::external::MismatchObserver;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::takeover::locator::Locator;
use crate::takeover::record::{Record, Unnamed, own_folders};
use crate::takeover::{REPORT_FILE, Report, State};

pub const SEALED: &str =
    "unverified: it has a key of the client (SSE-C), without which its copy cannot be decrypted for a check";
const MISMATCH: &str = "unverified: its ETag does not follow from the MD5 of its bytes";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Unverified {
    /// The number of keys. Once a bucket has too many to list them, each of their versions counts.
    pub count: u64,
    keys: Unnamed,
}

/// Changes the record of a complete takeover, one change at a time.
#[derive(Clone)]
pub(super) struct Recorder {
    directories: Vec<PathBuf>,
    state: Arc<Mutex<State>>,
    link: Option<Arc<Link>>,
    writing: Arc<Mutex<()>>,
    report: Arc<Mutex<Option<Report>>>,
}

impl Unverified {
    pub fn contains(&self, bucket: &str, key: &str) -> bool {
        self.keys.contains(bucket, key)
    }

    /// Returns `false` if the key is known to be there already.
    pub fn add(&mut self, bucket: &str, key: &str) -> bool {
        let is_new = self.keys.has_bucket(bucket) || !self.keys.contains(bucket, key);
        self.count += u64::from(is_new);
        self.keys.add_key(bucket, key);
        is_new
    }
}

/// Says how to check the unverified copies and how to go on. Returns `None` if there are none.
pub fn advice(record: &Record) -> Option<String> {
    (record.unverified.count > 0).then(|| {
        format!(
            "MinIO's files of {} are kept, because the copies cannot be verified: they have a key of the client (SSE-C), \
             or an ETag that does not follow from their bytes. {} names them as unverified (in a list of hosts, on the \
             first machine). Download them, with their keys, and check their contents. Then run `onggi admin \
             remove-minio-files` with --unverified, and also with --as-copied if the copy needs their space",
            counted(record.unverified.count, "key", "keys"),
            record.report.display()
        )
    })
}

impl Recorder {
    pub(super) fn new(directories: &[PathBuf], state: Arc<Mutex<State>>, link: Option<Arc<Link>>) -> Self {
        Self { directories: directories.to_vec(), state, link, writing: Arc::default(), report: Arc::default() }
    }

    /// Runs `change` while no other change of the record is under way.
    pub(super) fn exclusively<T>(&self, change: impl FnOnce() -> T) -> T {
        let _held = self.writing.lock();
        change()
    }

    /// Changes the record on the disks, and then in memory. This function blocks.
    pub(super) fn update(&self, change: impl FnOnce(&mut Record)) -> Result<()> {
        self.exclusively(|| {
            let record = self.state.lock().record.clone().filter(|record| record.is_complete);
            let mut record = record.context("the import of names has not ended")?;
            change(&mut record);
            record.write(&self.directories)?;
            self.state.lock().record = Some(record);
            Ok(())
        })
    }

    /// Names a key whose ETag differs in this host's report and record.
    pub(super) async fn note_here(&self, bucket: String, key: String) -> Result<()> {
        let recorder = self.clone();
        let note = move || {
            recorder.update(|record| {
                if record.unverified.add(&bucket, &key) {
                    recorder.add_to_report(&format!("{bucket}/{key}: {MISMATCH}"));
                }
            })
        };
        onggi_tasks::spawn_blocking(note).await?
    }

    fn add_to_report(&self, line: &str) {
        let mut report = self.report.lock();
        if report.is_none() {
            *report = own_folders(&self.directories).find_map(|folder| Report::open(&folder.join(REPORT_FILE)).ok());
        }
        if let Some(report) = report.as_mut() {
            report.add(line, false);
            if let Err(error) = report.sync() {
                tracing::warn!(%error, "cannot write the report of the takeover");
            }
        }
    }

    async fn note_everywhere(&self, bucket: String, key: String) -> Result<()> {
        if let Some(link) = &self.link {
            let client = link.client()?;
            let others = link.others();
            let mut questions = Vec::new();
            for origin in &others {
                let question = Question::Unverified { bucket: bucket.clone(), key: key.clone() };
                questions.push(link.channel.ask(&client, origin, question));
            }
            for answer in join_all(questions).await {
                let answer = answer.map_err(anyhow::Error::msg)?;
                ensure!(matches!(answer, Answer::Member), "a machine has not joined");
            }
        }
        self.note_here(bucket, key).await
    }
}

impl MismatchObserver for Recorder {
    fn note(&self, locator: &Bytes) -> BoxFuture<'_, Result<(), String>> {
        let locator = Locator::decode(locator).filter(Locator::has_md5_etag);
        Box::pin(async move {
            let Some(locator) = locator else { return Ok(()) };
            let noted = self.note_everywhere(locator.bucket, locator.key).await;
            noted.map_err(|error| format!("an unverified copy must first be recorded on each machine: {error:#}"))
        })
    }
}
