//! The file with what `mc admin config` has set. It lies on every disk, outside of the metadata, because a start needs
//! it before the store is open.
//!
//! Invariant: of two entries for a target, the later one wins on every disk and host. A reset leaves an empty entry.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use onggi_config::private_file;
use onggi_observability::recent::unix_ms;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::hosts::channel::Channel;
use crate::operator::subsystems::{Targets, Values};

const FILE: &str = "minio-config";
/// The file with the random key of `FILE`. With `MINIO_KMS_SECRET_KEY`, that is the key, and there is no such file.
const KEY_FILE: &str = "minio-config-key";
const CONTEXT: &str = "settings v1";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    /// The time of the change, or more if an earlier change had a later time. It decides the order of entries.
    changed_ms: u64,
    values: Values,
}

/// The entries by `SUBSYSTEM[:TARGET]`.
pub type Entries = BTreeMap<String, Entry>;

pub struct Store {
    data_dirs: Vec<PathBuf>,
    kms_key: Option<String>,
    entries: Mutex<Entries>,
    writing: Mutex<()>,
}

impl Store {
    /// Reads the file on each disk. Fails if there are such files and none can be read, because they may protect
    /// something.
    pub fn open(data_dirs: Vec<PathBuf>, kms_key: Option<String>) -> Result<Self> {
        let mut store = Self { data_dirs, kms_key, entries: Mutex::default(), writing: Mutex::default() };
        let mut entries = Entries::new();
        let mut failure = None;
        for data_dir in store.data_dirs.iter().filter(|data_dir| data_dir.join(FILE).exists()) {
            match store.read(data_dir) {
                Ok(found) => keep_latest(&mut entries, found),
                Err(error) => {
                    failure = Some(error.context(format!(
                        "cannot read the settings of `mc admin config` in {}; to start without them, remove that file",
                        data_dir.join(FILE).display()
                    )));
                }
            }
        }
        if let Some(error) = failure
            && entries.is_empty()
        {
            return Err(error);
        }
        store.entries = Mutex::new(entries);
        Ok(store)
    }

    fn read(&self, data_dir: &Path) -> Result<Entries> {
        let sealed = std::fs::read_to_string(data_dir.join(FILE))?;
        let key = match &self.kms_key {
            Some(key) => key.clone(),
            None => std::fs::read_to_string(data_dir.join(KEY_FILE)).context("MINIO_KMS_SECRET_KEY is missing")?,
        };
        let entries = Channel::from_key(key.as_bytes())?.unseal(CONTEXT, &sealed);
        entries.context("it is damaged, or MINIO_KMS_SECRET_KEY is not that of the first start")
    }

    fn write(&self, data_dir: &Path, entries: &Entries) -> Result<()> {
        std::fs::create_dir_all(data_dir)?;
        let key_file = data_dir.join(KEY_FILE);
        let key = match &self.kms_key {
            Some(key) => key.clone(),
            None if key_file.try_exists()? => std::fs::read_to_string(&key_file)?,
            None => {
                let key = hex::encode(rand::random::<[u8; 32]>());
                private_file::replace(&key_file, &key)?;
                key
            }
        };
        let sealed = Channel::from_key(key.as_bytes())?.seal(CONTEXT, entries).context("encrypt the settings")?;
        Ok(private_file::replace(&data_dir.join(FILE), &sealed)?)
    }

    pub fn entries(&self) -> Entries {
        self.entries.lock().clone()
    }

    pub fn targets(&self) -> Targets {
        self.entries().into_iter().map(|(name, entry)| (name, entry.values)).collect()
    }

    /// Returns entries that win over all that are stored.
    pub fn new_entries(&self, changed: Targets) -> Entries {
        let after = self.entries.lock().values().map(|entry| entry.changed_ms + 1).max().unwrap_or(0);
        let changed_ms = unix_ms(SystemTime::now()).max(after);
        changed.into_iter().map(|(name, values)| (name, Entry { changed_ms, values })).collect()
    }

    /// Stores those of the entries that are later than the stored ones. Blocks until the disks have them, and
    /// returns whether there were any.
    pub fn merge(&self, others: Entries) -> Result<bool> {
        let _writing = self.writing.lock();
        let mut entries = self.entries();
        keep_latest(&mut entries, others);
        if entries == self.entries() {
            return Ok(false);
        }
        let mut disks: Vec<&PathBuf> = self.data_dirs.iter().filter(|dir| dir.join("drive.json").exists()).collect();
        if disks.is_empty() {
            disks.extend(self.data_dirs.first());
        }
        // One disk is enough, because the others may have failed.
        let written = disks.into_iter().map(|data_dir| self.write(data_dir, &entries)).reduce(Result::or);
        written.context("there is no disk")?.context("write the settings")?;
        *self.entries.lock() = entries;
        Ok(true)
    }
}

fn keep_latest(entries: &mut Entries, others: Entries) {
    for (name, entry) in others {
        if entries.get(&name).is_none_or(|known| *known < entry) {
            entries.insert(name, entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_entry_survives_a_restart_and_needs_its_key() {
        let disk = tempfile::tempdir().unwrap();
        let open = |key: &str| Store::open(vec![disk.path().to_owned()], Some(key.to_owned()));
        let site = |region: &str| Targets::from([("site".into(), Values::from([("region".into(), region.into())]))]);
        let store = open("one").unwrap();
        let first = store.new_entries(site("west"));
        store.merge(first.clone()).unwrap();
        store.merge(store.new_entries(site("east"))).unwrap();
        store.merge(first).unwrap();
        assert_eq!(open("one").unwrap().targets(), site("east"));
        assert!(open("another").is_err());
    }
}
