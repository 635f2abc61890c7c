//! Finds out which directories are MinIO disks, and how they form erasure sets. Each disk records that in its
//! `format.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::error::{ReadError, is_no_answer};
use crate::files::{DiskPath, FileKind};

/// The folder of MinIO's own files.
pub const SYSTEM: &str = ".minio.sys";
/// The name of that folder once the freeing of MinIO's files has begun.
pub const SYSTEM_REMOVED: &str = ".minio.sys.removed";
const BUCKETS_MAX: usize = 1_000_000;
const JSON_BYTES_MAX: u64 = 8 << 20;

pub struct Layout {
    /// Whether objects are plain files. There is then one set with one disk.
    pub is_plain: bool,
    pub pools: usize,
    /// The erasure sets of all pools.
    pub sets: Vec<Set>,
    pub buckets: Vec<String>,
    pub warnings: Vec<String>,
    /// Why disks may be missing only for the moment: a machine did not answer.
    pub silence: Option<String>,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// All keys are read, so a disk whose files are being freed is not accepted.
    Import,
    /// Single keys are read, which the caller knows to exist.
    Lookups,
}

pub struct Set {
    /// The number of disks in the set, including missing ones.
    pub width: usize,
    pub disks: Vec<Disk>,
}

pub struct Disk {
    pub root: DiskPath,
    /// Whether the disk has replaced another disk and is not filled yet, so that something it lacks may still exist.
    pub is_healing: bool,
}

enum Format {
    Plain,
    Erasure { deployment: String, disk_id: String, sets: Vec<Vec<String>> },
}

/// Returns whether MinIO has formatted the directory.
pub fn holds_data(directory: &Path) -> bool {
    directory.join(SYSTEM).join("format.json").exists()
}

impl Layout {
    /// Reads the layout. `silence` is the reason why the directories of some machine are not named, if there is one.
    pub fn open(directories: &[DiskPath], purpose: Purpose, mut silence: Option<String>) -> Result<Self> {
        match (Self::read(directories, purpose, &mut silence), silence) {
            (Ok(layout), silence) => Ok(Self { silence, ..layout }),
            (Err(_), Some(reason)) => Err(ReadError::NoAnswer(reason).into()),
            (Err(error), None) => Err(error),
        }
    }

    fn read(directories: &[DiskPath], purpose: Purpose, silence: &mut Option<String>) -> Result<Self> {
        let mut warnings = Vec::new();
        let mut deployments = BTreeSet::new();
        let mut pools: BTreeMap<_, BTreeMap<String, &DiskPath>> = BTreeMap::new();
        for directory in directories {
            match read_format(directory, purpose) {
                Ok(Format::Plain) => {
                    ensure!(directories.len() == 1, "{} has plain files: import it alone", directory.display());
                    let disks = vec![Disk { root: directory.clone(), is_healing: false }];
                    return Self::with_buckets(true, 1, vec![Set { width: 1, disks }], warnings);
                }
                Ok(Format::Erasure { deployment, disk_id, sets }) => {
                    deployments.insert(deployment);
                    if pools.entry(sets).or_default().insert(disk_id, directory).is_some() {
                        bail!("{} is the same disk as another directory", directory.display());
                    }
                }
                Err(error) if is_no_answer(&error) => *silence = Some(format!("{error:#}")),
                Err(error) => warnings.push(format!("{} is no usable disk of MinIO's: {error:#}", directory.display())),
            }
        }
        ensure!(!pools.is_empty(), "found no data of MinIO's: {}", warnings.join("; "));
        ensure!(deployments.len() == 1, "the directories belong to different MinIOs: import one after the other");
        let mut sets = Vec::new();
        for (ids, roots) in pools.iter().flat_map(|(sets, roots)| sets.iter().map(move |ids| (ids, roots))) {
            let disk = |root: &&DiskPath| Disk {
                root: DiskPath::clone(root),
                is_healing: root.join(SYSTEM).join("buckets/.healing.bin").kind().is_ok(),
            };
            let set = Set { width: ids.len(), disks: ids.iter().filter_map(|id| roots.get(id)).map(disk).collect() };
            if set.missing() > 0 {
                warnings.push(format!("an erasure set lacks {} of its {} disks", set.missing(), set.width));
            }
            ensure!(set.tolerates(0), "{}; name all of MinIO's directories", warnings.join("; "));
            sets.push(set);
        }
        Self::with_buckets(false, pools.len(), sets, warnings)
    }

    fn with_buckets(is_plain: bool, pools: usize, sets: Vec<Set>, mut warnings: Vec<String>) -> Result<Self> {
        let mut folders = BTreeMap::<String, bool>::new();
        let mut buckets = Vec::new();
        for set in &sets {
            set.folders()?.into_iter().for_each(|(name, is_bucket)| *folders.entry(name).or_default() |= is_bucket);
        }
        for (name, is_bucket) in folders {
            if is_bucket {
                buckets.push(name)
            } else {
                warnings.push(format!("the folder {name} is left out: too few disks have it to be a bucket"))
            }
        }
        Ok(Self { is_plain, pools, sets, buckets, warnings, silence: None })
    }
}

impl Set {
    pub fn missing(&self) -> usize {
        self.width - self.disks.len()
    }

    /// Returns whether the set can be read if `failed` more disks fail. Every acknowledged write has reached more than
    /// half of the disks, so one of the remaining disks then knows of it.
    pub fn tolerates(&self, failed: usize) -> bool {
        self.missing() + failed <= self.width / 2
    }

    /// Returns each top-level folder, and whether it is a bucket. A disk that was absent may still have the folder of a
    /// deleted bucket.
    fn folders(&self) -> Result<Vec<(String, bool)>> {
        let mut holders = BTreeMap::<String, usize>::new();
        let mut failed = 0;
        for disk in &self.disks {
            match folders_in(&disk.root) {
                Ok(names) => names.into_iter().for_each(|name| *holders.entry(name).or_default() += 1),
                Err(_) if self.tolerates(failed + 1) => failed += 1,
                Err(error) => return Err(error.context(format!("cannot list {}", disk.root.display()))),
            }
        }
        let unknown = self.missing() + failed + self.disks.iter().filter(|disk| disk.is_healing).count();
        Ok(holders.into_iter().map(|(name, count)| (name, count + unknown >= self.width.div_ceil(2))).collect())
    }
}

fn folders_in(root: &DiskPath) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in root.entries()? {
        let entry = entry?;
        let name = entry.name;
        let is_folder = matches!(entry.kind, FileKind::Folder | FileKind::LinkToFolder);
        if !name.starts_with('.') && name != "lost+found" && is_folder {
            ensure!(names.len() < BUCKETS_MAX, "it has more than {BUCKETS_MAX} folders");
            names.push(name);
        }
    }
    Ok(names)
}

pub fn has_plain_files(directory: &DiskPath) -> Result<bool> {
    Ok(matches!(read_format(directory, Purpose::Lookups)?, Format::Plain))
}

fn read_format(directory: &DiskPath, purpose: Purpose) -> Result<Format> {
    let format = match purpose {
        Purpose::Import => read_json(&directory.join(SYSTEM).join("format.json"))?,
        Purpose::Lookups => read_system_json(directory, "format.json")?,
    };
    let format = format.context("it has no .minio.sys/format.json")?;
    let text = |value: &Value| value.as_str().unwrap_or("").to_owned();
    match format["format"].as_str() {
        Some("fs") => Ok(Format::Plain),
        Some("xl" | "xl-single") => {
            let sets: Vec<Vec<String>> = serde_json::from_value(format["xl"]["sets"].clone())?;
            let disk_id = text(&format["xl"]["this"]);
            ensure!(sets.iter().any(|set| set.contains(&disk_id)), "its format.json puts it in no erasure set");
            Ok(Format::Erasure { deployment: text(&format["id"]), disk_id, sets })
        }
        _ => bail!("its format.json names an unknown layout"),
    }
}

/// Reads a JSON file in the folder of MinIO's own files, under either name of that folder. The order of the attempts
/// finds the file even while the folder is renamed.
pub fn read_system_json(directory: &DiskPath, path: &str) -> Result<Option<Value>> {
    match read_json(&directory.join(SYSTEM).join(path))? {
        None => read_json(&directory.join(SYSTEM_REMOVED).join(path)),
        found => Ok(found),
    }
}

/// Reads a JSON file. Returns `None` if it is missing or empty.
pub fn read_json(path: &DiskPath) -> Result<Option<Value>> {
    let Some(file) = unless_absent(path.open())? else { return Ok(None) };
    let mut text = Vec::new();
    unless_absent(file.take(JSON_BYTES_MAX).read_to_end(&mut text))?;
    Ok(if text.is_empty() { None } else { Some(serde_json::from_slice(&text)?) })
}

pub fn unless_absent<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        outcome => outcome.map(Some),
    }
}
