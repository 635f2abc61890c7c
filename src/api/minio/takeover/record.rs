//! The record of a takeover, which is a file on each disk, and the trace by which a later run of MinIO is detected.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use onggi_cli_support::output;
use onggi_cluster::id::ClusterId;
use onggi_config::private_file;
use onggi_formats::text::counted;
use onggi_import::Counts;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::start::OWN_FOLDER;
use crate::takeover::unverified::Unverified;
use crate::takeover::{SYSTEM, consent, has_files};

const FILE: &str = "minio-takeover.json";
/// The most bytes of names in `Unnamed`, because the record must fit into a response to another host.
const UNNAMED_BYTES_MAX: usize = 32 << 10;
/// The most buckets in `Record::bucket_hashes`, for the same reason.
const SHARED_BUCKETS_MAX: usize = 10_000;
/// The file that a node writes when its disks take over from disks that `--replace-drive` has declared lost.
const LOSS_MARK: &str = "peer/lost-commits";
const LOSS: &str = "after `onggi recover`, `--replace-drive` or the removal of a disk, the store may have lost objects \
    that MinIO's files still have. Check your objects and `onggi admin lost list`, and save what you need from those \
    files. Then run `onggi admin remove-minio-files` with --after-recovery, and also with --as-copied if the copy needs \
    their space";
const IN_DOUBT: &str = "the store may still need MinIO's files: it cannot count the objects that only they have while a \
    part of its metadata is unreadable, or until its key ranges are reconciled after a recovery. Keep the server running, \
    and bring back or drain the disks that are down. If this lasts, `onggi admin remove-minio-files --force` removes the \
    files, and those objects are lost";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Record {
    /// When the takeover began, in nanoseconds since 1970. This is before the first object was read.
    pub began_ns: u64,
    pub trace: Trace,
    /// The number of versions that MinIO has in total. `bytes` is their total size. If `defers_bodies`, both are 0
    /// until the takeover is complete.
    pub versions: u64,
    pub bytes: u64,
    /// The buckets up to this name are finished, and their result is in `done`.
    pub last_bucket: String,
    pub done: TakeoverCounts,
    pub report: PathBuf,
    /// Whether all names are imported, so that clients may have been served. The file says `false` as long as `bodies`
    /// needs MinIO's files, because commit b2f29ef3 would remove them otherwise.
    pub is_complete: bool,
    /// MinIO's buckets. The set is empty until the takeover is complete. A host that has not imported them itself has
    /// all its folders here, so only `imported_buckets` may be freed.
    pub buckets: BTreeSet<String>,
    /// In a list of hosts, the hashes of the buckets that the first host has imported. Commit b2f29ef3 wrote none.
    #[serde(default)]
    pub bucket_hashes: Option<BTreeSet<u64>>,
    /// The number of disks that the store had when the takeover completed.
    pub disks: usize,
    /// The variables that the last start has derived from MinIO's stored settings.
    pub inherited: Vec<String>,
    /// Whether versions are imported without their bodies. Commit b2f29ef3 copied each body with its version.
    #[serde(default)]
    pub defers_bodies: bool,
    /// The bodies that are not copied, as this machine last saw them. It is set once the takeover is complete, if
    /// `defers_bodies`.
    #[serde(default)]
    pub bodies: Option<Bodies>,
    #[serde(default)]
    pub unnamed: Unnamed,
    /// The keys whose files stay until the operator passes `--unverified`.
    #[serde(default)]
    pub unverified: Unverified,
    /// The cluster that has imported the names. It is set once the takeover is complete, but not by commit b2f29ef3.
    #[serde(default)]
    pub cluster: Option<ClusterId>,
    /// When the store may last have lost commits or copies, or 0. A version that it lacks is then not known to be
    /// deleted, and one that it has is not known to be readable.
    #[serde(default)]
    pub loss_ns: u64,
    /// The number of disks that had been removed from the cluster when this machine last looked.
    #[serde(default)]
    pub removed_disks: usize,
    /// MinIO's tiers that have become remotes.
    #[serde(default)]
    pub tiers: BTreeSet<String>,
    /// Whether one of them is on loopback, which every later start must then allow for remotes.
    #[serde(default)]
    pub has_loopback_tier: bool,
}

/// The bodies that only MinIO's files have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Bodies {
    pub waiting: u64,
    pub waiting_bytes: u64,
    pub left_out: u64,
    /// Why the copy does not go on, and what to do.
    pub obstacle: Option<String>,
    /// Whether the store may have bodies although none is counted, so that the copier must count them again.
    #[serde(default)]
    pub is_in_doubt: bool,
}

/// The buckets and keys that have versions which the store does not know. Their files must never be freed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Unnamed {
    keys: BTreeMap<String, BTreeSet<String>>,
    /// The buckets in which any key may be affected.
    buckets: BTreeSet<String>,
    /// Whether too many buckets are affected to list them.
    is_everything: bool,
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

/// Returns 48 bits of a bucket's hash, which are short in JSON.
fn hash(bucket: &str) -> u64 {
    digest(&SHA256, bucket.as_bytes()).as_ref().iter().take(6).fold(0, |high, byte| (high << 8) | u64::from(*byte))
}

/// Returns the `.onggi` folders in `directories` that are disks of the store.
pub fn own_folders(directories: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    directories.iter().map(|directory| directory.join(OWN_FOLDER)).filter(|folder| folder.join("drive.json").exists())
}

impl Record {
    /// Reads the most advanced record of all disks, because a disk may have been absent.
    pub fn read(directories: &[PathBuf]) -> Option<Self> {
        // The number of external bodies only falls, and that of unverified keys only grows.
        let progress = |record: &Self| {
            let bodies = Reverse(record.bodies.as_ref().map(Bodies::count));
            (record.rank(), record.loss_ns, record.unverified.count, bodies)
        };
        own_folders(directories).filter_map(|folder| Self::read_in(&folder)).max_by_key(progress)
    }

    /// Reads the record in one data directory of the store.
    pub fn read_in(folder: &Path) -> Option<Self> {
        let mut record: Self = serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()?;
        record.is_complete |= record.bodies.is_some();
        record.note_marked_loss(folder);
        Some(record)
    }

    /// Notes the loss that the node has marked in a data directory, unless it is known.
    pub fn note_marked_loss(&mut self, folder: &Path) {
        let marked_ns = fs::metadata(folder.join(LOSS_MARK)).and_then(|mark| mark.modified()).map_or(0, nanoseconds);
        if marked_ns > self.loss_ns && has_files(&folder.join("..")) {
            self.note_discarded_commits(marked_ns);
        }
    }

    fn note_discarded_commits(&mut self, at_ns: u64) {
        self.note_loss(at_ns);
        // A copy or a deletion may be undone too, so the copier must count the bodies again.
        if let Some(bodies) = self.bodies.as_mut().filter(|bodies| bodies.count() == 0) {
            bodies.is_in_doubt = true;
        }
    }

    /// Notes how many disks have been removed from the cluster. Any of them may have been declared lost with its data.
    pub fn note_removed_disks(&mut self, count: usize) {
        if count > self.removed_disks {
            self.removed_disks = count;
            self.note_loss(now_ns());
        }
    }

    /// Each loss gets a new time, so that the consent to go on after an earlier one does not cover it.
    fn note_loss(&mut self, at_ns: u64) {
        self.loss_ns = at_ns.max(self.loss_ns.saturating_add(1));
    }

    /// Lets the other hosts tell which of their folders are buckets.
    pub fn share_buckets(&mut self) {
        self.bucket_hashes = Some(self.buckets.iter().take(SHARED_BUCKETS_MAX).map(|name| hash(name)).collect());
    }

    pub fn has_imported(&self, bucket: &str) -> bool {
        self.buckets.contains(bucket) && self.bucket_hashes.as_ref().is_none_or(|known| known.contains(&hash(bucket)))
    }

    pub fn imported_buckets(&self) -> impl Iterator<Item = &String> {
        self.buckets.iter().filter(move |bucket| self.has_imported(bucket))
    }

    /// Fails for any other store than the one that took the data over, because no other knows which files are needed.
    pub fn check_cluster(&self, cluster: ClusterId) -> Result<()> {
        ensure!(
            self.cluster.is_none_or(|own| own == cluster),
            "another store has taken MinIO's data over: put its folders {OWN_FOLDER} back"
        );
        Ok(())
    }

    /// Fails if the store may lack versions that nobody has deleted, until the operator accepts that.
    pub fn check_history(&self, directories: &[PathBuf]) -> Result<()> {
        ensure!(self.loss_ns == 0 || consent::covers_loss(directories, self.loss_ns), LOSS);
        Ok(())
    }

    /// Fails if the store may have bodies that are not counted.
    pub fn check_count(&self) -> Result<()> {
        ensure!(self.bodies.as_ref().is_none_or(|bodies| !bodies.is_in_doubt), IN_DOUBT);
        Ok(())
    }

    /// A body that is left out may be on any tier, because the operator adds those that the takeover could not read.
    pub fn needs_tier(&self, name: &str) -> bool {
        let Some(bodies) = &self.bodies else { return false };
        bodies.left_out > 0 || bodies.is_in_doubt || (bodies.waiting > 0 && self.tiers.contains(name))
    }

    /// Returns the bodies, if some still wait for their copy.
    pub fn waiting(&self) -> Option<&Bodies> {
        self.bodies.as_ref().filter(|bodies| bodies.waiting > 0)
    }

    /// Returns whether the store may refer to MinIO's files, for bodies that wait or are left out.
    pub fn has_external_bodies(&self) -> bool {
        self.bodies.as_ref().is_some_and(|bodies| bodies.count() > 0)
    }

    /// Returns how many items could not be taken over, including the bodies that are left out.
    pub fn failed(&self) -> u64 {
        let failed = self.done.failed + self.bodies.as_ref().map_or(0, |bodies| bodies.left_out);
        // An unnamed key still counts after a client has deleted the version that stood for it.
        failed.max(u64::from(self.unnamed != Unnamed::default()))
    }

    /// Returns a value that grows as the takeover progresses.
    pub fn rank(&self) -> (bool, String) {
        (self.is_complete, self.last_bucket.clone())
    }

    /// Writes the record to each disk. One successful write is enough, because the other disks may have failed.
    pub fn write(&self, directories: &[PathBuf]) -> Result<()> {
        let text = self.to_text()?;
        let write = |folder: PathBuf| match fs::read_to_string(folder.join(FILE)) {
            Ok(stored) if stored == text => Ok(()),
            _ => private_file::replace(&folder.join(FILE), &text),
        };
        let written = own_folders(directories).map(write).reduce(|one, other| one.or(other));
        written.context("no disk is in use")?.with_context(|| format!("write {FILE}"))
    }

    fn to_text(&self) -> Result<String> {
        let is_complete = self.is_complete && !self.has_external_bodies();
        Ok(serde_json::to_string(&Self { is_complete, ..self.clone() })?)
    }
}

/// Notes in the record of a stopped disk that a recovery may discard commits, if the disk has MinIO's files.
pub fn note_lost_commits(data_dir: &Path) -> Result<()> {
    let Some(mut record) = Record::read_in(data_dir).filter(|_| has_files(&data_dir.join(".."))) else { return Ok(()) };
    record.note_discarded_commits(now_ns());
    let file = data_dir.join(FILE);
    let before = fs::metadata(&file)?;
    private_file::replace(&file, &record.to_text()?).with_context(|| format!("write {}", file.display()))?;
    // This command may run as root while the server runs as another user.
    chown(&file, Some(before.uid()), None).with_context(|| format!("change the owner of {}", file.display()))
}

impl Bodies {
    fn count(&self) -> u64 {
        self.waiting + self.left_out + u64::from(self.is_in_doubt)
    }

    /// Returns a sentence about the copy, for the log and the status.
    pub fn progress(&self) -> String {
        let state = self.obstacle.as_deref().unwrap_or("the copy is under way: keep those files until it has ended");
        format!("{} are only in MinIO's files, and {state}", self.describe())
    }

    /// Describes the bodies that wait, like "3 objects or parts (2.0 GiB)".
    pub fn describe(&self) -> String {
        format!(
            "{} ({})",
            counted(self.waiting, "object or part", "objects or parts"),
            output::bytes(self.waiting_bytes)
        )
    }
}

impl Unnamed {
    pub fn contains(&self, bucket: &str, key: &str) -> bool {
        self.has_bucket(bucket) || self.keys.get(bucket).is_some_and(|keys| keys.contains(key))
    }

    pub fn has_bucket(&self, bucket: &str) -> bool {
        self.is_everything || self.buckets.contains(bucket)
    }

    pub fn add_key(&mut self, bucket: &str, key: &str) {
        if !self.contains(bucket, key) {
            self.keys.entry(bucket.to_owned()).or_default().insert(key.to_owned());
            if self.bytes() > UNNAMED_BYTES_MAX {
                self.add_bucket(bucket);
            }
        }
    }

    pub fn add_bucket(&mut self, bucket: &str) {
        if self.has_bucket(bucket) {
            return;
        }
        self.keys.remove(bucket);
        self.buckets.insert(bucket.to_owned());
        if self.bytes() > UNNAMED_BYTES_MAX {
            self.buckets.extend(std::mem::take(&mut self.keys).into_keys());
        }
        if self.bytes() > UNNAMED_BYTES_MAX {
            *self = Self { is_everything: true, ..Self::default() };
        }
    }

    fn bytes(&self) -> usize {
        serde_json::to_vec(self).map_or(usize::MAX, |json| json.len())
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
