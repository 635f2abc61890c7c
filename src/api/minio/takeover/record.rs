//! The record of a takeover, which is a file on each disk, and the trace by which a later run of MinIO is detected.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use onggi_config::private_file;
use onggi_import::Counts;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::start::OWN_FOLDER;
use crate::takeover::SYSTEM;

const FILE: &str = "minio-takeover.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Record {
    /// When the takeover began, in nanoseconds since 1970. This is before the first object was read.
    pub began_ns: u64,
    pub trace: Trace,
    /// The number of versions that MinIO has in total. `bytes` is their total size.
    pub versions: u64,
    pub bytes: u64,
    /// The buckets up to this name are finished, and their result is in `done`.
    pub last_bucket: String,
    pub done: TakeoverCounts,
    pub report: PathBuf,
    /// Whether the takeover is complete, so that clients may have been served.
    pub is_complete: bool,
    /// MinIO's buckets. The set is empty until the takeover is complete.
    pub buckets: BTreeSet<String>,
    /// The number of disks that the store had when the takeover completed.
    pub disks: usize,
    /// The variables that the last start has derived from MinIO's stored settings.
    pub inherited: Vec<String>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct TakeoverCounts {
    pub versions: u64,
    pub bytes: u64,
    pub failed: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Trace {
    deployments: BTreeSet<String>,
    /// The modification time of MinIO's folder for temporary files, which changes at each start of MinIO and each
    /// upload.
    ran_ns: u64,
}

pub fn now_ns() -> u64 {
    nanoseconds(SystemTime::now())
}

fn nanoseconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).ok().and_then(|since| u64::try_from(since.as_nanos()).ok()).unwrap_or(0)
}

/// Returns the `.onggi` folders in `directories` that are disks of the store.
pub fn own_folders(directories: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    directories.iter().map(|directory| directory.join(OWN_FOLDER)).filter(|folder| folder.join("drive.json").exists())
}

impl Record {
    /// Reads the most advanced record of all disks, because a disk may have been absent.
    pub fn read(directories: &[PathBuf]) -> Option<Self> {
        let read = |folder: PathBuf| serde_json::from_slice::<Self>(&fs::read(folder.join(FILE)).ok()?).ok();
        own_folders(directories).filter_map(read).max_by_key(Self::rank)
    }

    /// Returns a value that grows as the takeover progresses.
    pub fn rank(&self) -> (bool, String) {
        (self.is_complete, self.last_bucket.clone())
    }

    /// Writes the record to each disk. One successful write is enough, because the other disks may have failed.
    pub fn write(&self, directories: &[PathBuf]) -> Result<()> {
        let text = serde_json::to_string(self)?;
        let write = |folder: PathBuf| match fs::read_to_string(folder.join(FILE)) {
            Ok(stored) if stored == text => Ok(()),
            _ => private_file::replace(&folder.join(FILE), &text),
        };
        let written = own_folders(directories).map(write).reduce(|one, other| one.or(other));
        written.context("no disk is in use")?.with_context(|| format!("write {FILE}"))
    }
}

impl TakeoverCounts {
    pub fn plus(self, counts: &Counts) -> Self {
        Self {
            versions: self.versions + counts.copied + counts.unchanged,
            bytes: self.bytes + counts.copied_bytes + counts.unchanged_bytes,
            failed: self.failed + counts.failed,
        }
    }
}

impl Trace {
    pub fn read(directories: &[PathBuf]) -> Self {
        let systems = || directories.iter().map(|directory| directory.join(SYSTEM));
        let deployment = |system: PathBuf| {
            let format: Value = serde_json::from_slice(&fs::read(system.join("format.json")).ok()?).ok()?;
            format["id"].as_str().map(str::to_owned)
        };
        let ran = |system: PathBuf| fs::metadata(system.join("tmp")).and_then(|folder| folder.modified()).ok();
        Self {
            deployments: systems().filter_map(deployment).collect(),
            ran_ns: systems().filter_map(ran).max().map_or(0, nanoseconds),
        }
    }

    pub fn with_deployments_of(mut self, other: &Self) -> Self {
        self.deployments.extend(other.deployments.iter().cloned());
        self
    }

    /// Returns a trace with the deployments of `other`. It keeps its own time, because each host has its own clock.
    pub fn with_only_deployments_of(&self, other: &Self) -> Self {
        Self { deployments: other.deployments.clone(), ran_ns: self.ran_ns }
    }

    /// Returns whether MinIO has run since `earlier`, or these are disks of another MinIO deployment.
    pub fn is_after(&self, earlier: &Self) -> bool {
        self.ran_ns > earlier.ran_ns || !self.deployments.is_subset(&earlier.deployments)
    }
}
