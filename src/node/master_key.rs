//! Chooses the master key among the copies on the disks, mends those that are damaged, and follows its changes
//! (docs/internals/master-key.md).
//! Does not own: creating the key (`first_start`).
//! Invariant: a copy is overwritten only by a key that opens the cluster's certificate authority. It is kept aside, unless the
//! new key opens it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_base::private_file;
use onggi_cluster::id::ClusterId;
use onggi_cluster::membership::MembershipRecords;
use onggi_cluster::metadata::master_keys::{self, MasterKeys, MasterKeysRecord};
use onggi_cluster::metadata::membership::AuthorityRecord;
use onggi_cluster::metadata::secret_box::{MASTER_KEY_BYTES, MasterKey, SecretBox};
use onggi_cluster::peer::authority::Authority;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::env::spawn_blocking;
use onggi_storage_engine::format::Record;
use tokio_util::sync::CancellationToken;

use crate::first_start::{self, VARIABLE, parse, path};
use crate::identity::PeerFiles;
use crate::local_node::{LocalNode, OpenDisk};
use crate::spare_copies;
use crate::system::HostSystem;

/// How often a node looks for a change.
const INTERVAL: Duration = Duration::from_millis(500);

/// A copy of the `MasterKeysRecord`, for a start before the records are on the disk.
const EARLIER_FILE: &str = "earlier-keys";

/// Something that only the cluster's key opens.
struct Sealed(ClusterId, AuthorityRecord);

impl Sealed {
    /// Blocks.
    fn on(data_dir: &Path, engine: &StorageEngine) -> Option<Self> {
        let authority = recorded(engine).and_then(|recorded| recorded.authority);
        Some(Self(engine.disk().identity().cluster, authority.or_else(|| PeerFiles::new(data_dir).authority().ok()?)?))
    }

    fn opens_with(&self, keys: &MasterKeys) -> bool {
        Authority::open(self.0, &self.1, &SecretBox::new(keys)).is_ok()
    }
}

fn recorded(engine: &StorageEngine) -> Option<MembershipRecords> {
    MembershipRecords::read(engine.metadata_store(), &engine.disk().identity().disk).ok()
}

fn kept_record(data_dir: &Path) -> Option<MasterKeysRecord> {
    let text = std::fs::read_to_string(data_dir.join(EARLIER_FILE)).ok()?;
    MasterKeysRecord::from_bytes(&hex::decode(text.trim_end()).ok()?).ok()
}

/// `members`: also those that could not be opened.
pub fn load(members: &[PathBuf], opened: &[OpenDisk]) -> Result<MasterKeys> {
    let of_disk =
        |disk: &OpenDisk| [recorded(&disk.engine).and_then(|all| all.master_keys), kept_record(&disk.data_dir)];
    let records: Vec<MasterKeysRecord> = opened.iter().flat_map(of_disk).flatten().collect();
    let last_step = records.iter().map(|record| record.step).max();
    // Returns `None` for a key that has been replaced. A copy of the last record may be damaged.
    let keys_of = |key: &MasterKey| {
        let (keys, mut last) =
            (MasterKeys::from(&key.0), records.iter().filter(|record| Some(record.step) == last_step));
        let is_opened = last.clone().any(|record| keys.learn(record));
        if !is_opened && last.any(|record| record.has_replaced(&key.0)) {
            return None;
        }
        records.iter().for_each(|record| _ = keys.learn(record));
        Some(keys)
    };
    let sealed: Vec<Sealed> = opened.iter().filter_map(|disk| Sealed::on(&disk.data_dir, &disk.engine)).collect();
    let is_right =
        |key: &MasterKey| keys_of(key).is_some_and(|keys| sealed.iter().any(|sealed| sealed.opens_with(&keys)));
    let has_secrets = opened.iter().any(OpenDisk::is_of_member);
    let key = match choose(&copies(members), is_right) {
        Some(key) => key,
        None => first_start::load_or_create(opened.iter().map(|disk| disk.data_dir.as_path()), has_secrets)?,
    };
    keys_of(&key).with_context(|| {
        format!("this master key has been replaced: put the cluster's new one into {VARIABLE}, or into `master-key` on a disk")
    })
}

fn copies(members: &[PathBuf]) -> Vec<String> {
    // A file that others can read is not used.
    let is_private = |file: &PathBuf| {
        !private_file::read(file).is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
    };
    let files = members.iter().map(|data_dir| path(data_dir)).filter(|_| std::env::var_os(VARIABLE).is_none());
    files.filter(is_private).filter_map(|file| spare_copies::read(&file).ok()?).collect()
}

/// If no key is the cluster's, the operator has written a new one, or the records are not here yet.
fn choose(copies: &[String], is_right: impl Fn(&MasterKey) -> bool) -> Option<MasterKey> {
    let keys: Vec<MasterKey> = copies.iter().filter_map(|text| parse(text).ok()).collect();
    let guesses = copies.iter().flat_map(|text| with_one_digit_changed(text));
    let right = keys.iter().cloned().chain(guesses).find(is_right);
    right.or_else(|| keys.iter().rev().max_by_key(|key| keys.iter().filter(|other| other == key).count()).cloned())
}

/// A flipped bit changes one digit, so even the only copy can be mended.
fn with_one_digit_changed(text: &str) -> impl Iterator<Item = MasterKey> + use<> {
    let digits: Vec<char> = text.chars().take(2 * MASTER_KEY_BYTES).collect();
    let changes = (0..digits.len()).flat_map(|at| "0123456789abcdef".chars().map(move |digit| (at, digit)));
    changes.filter_map(move |(at, digit)| {
        let mut changed = digits.clone();
        changed[at] = digit;
        parse(&String::from_iter(changed)).ok()
    })
}

/// Gives the disk the newest key if it has another one or none. Returns the file if it was damaged or missing. Blocks.
pub fn scrub(data_dir: &Path, engine: &StorageEngine, keys: &MasterKeys) -> Result<Option<PathBuf>> {
    // A scrub and a change may meet.
    static WRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    // The new key must not be on the disk without the record through which it opens the earlier ones.
    let record = recorded(engine).and_then(|recorded| recorded.master_keys);
    let _writing = record.as_ref().map(|_| WRITING.lock());
    if let Some(record) = record.filter(|record| kept_record(data_dir).as_ref() != Some(record)) {
        let file = data_dir.join(EARLIER_FILE);
        private_file::replace(&file, &format!("{}\n", hex::encode(record.to_bytes())))
            .with_context(|| format!("write {}", file.display()))?;
    }
    if std::env::var_os(VARIABLE).is_some() {
        return Ok(None);
    }
    let (file, newest) = (path(data_dir), keys.newest());
    let there = spare_copies::read(&file).with_context(|| format!("read {}", file.display()))?;
    let parsed = there.as_deref().and_then(|text| parse(text).ok());
    let opens_all = || {
        let alone = MasterKeys::from(&newest.0);
        kept_record(data_dir).inspect(|record| _ = alone.learn(record));
        Sealed::on(data_dir, engine).is_some_and(|sealed| sealed.opens_with(&alone))
    };
    if parsed.as_ref() == Some(&newest) || !opens_all() {
        return Ok(None);
    }
    let is_earlier = parsed.is_some_and(|there| keys.all().contains(&there.0));
    // It may be a key that the operator wrote while the right one was lost, and that secrets were sealed with.
    there
        .filter(|_| !is_earlier)
        .map_or(Ok(()), |text| private_file::replace(&file.with_extension("replaced"), &text))
        .and_then(|()| private_file::replace(&file, &format!("{}\n", hex::encode(newest.0))))
        .with_context(|| format!("write {}", file.display()))?;
    Ok((!is_earlier).then_some(file))
}

/// Keeps the keys of the process and of one disk as the cluster has them on record.
#[derive(Clone)]
pub struct Follower {
    pub node: Arc<LocalNode>,
    pub keys: MasterKeys,
    pub system: Arc<HostSystem>,
}

impl Follower {
    /// For a node that has taken its place. Fails if it must encrypt, and cannot.
    pub async fn begin(&self) -> Result<()> {
        self.learn().await;
        if let Some(membership) = self.node.cluster.membership().filter(|_| self.keys.is_doubted()) {
            // The node may have missed the change to its key, and its own copy of the records may be behind.
            let _refused = membership.master_key_state().await;
        }
        if self.keys.is_doubted() {
            let must_encrypt = self.node.cluster.data().encrypts_all();
            let wrong = format!("the key in {VARIABLE} or `master-key` is not the master key of the cluster");
            ensure!(!must_encrypt, "{wrong}, which `storage.encrypt` needs");
            tracing::error!("{wrong}: access keys do not work, and encrypted data cannot be read");
        }
        Ok(())
    }

    /// Returns the record, and whether it could be opened.
    async fn learn(&self) -> Option<(MasterKeysRecord, bool)> {
        let record = self.node.cluster.metadata().read_own_copy(master_keys::on_record).await.ok()??;
        let is_opened = self.keys.learn(&record);
        Some((record, is_opened))
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut kept_step = 0;
        while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            let Some((record, is_opened)) = self.learn().await.filter(|(record, _)| record.step != kept_step) else {
                continue;
            };
            // If this fails, the next scrub of the disk does it.
            kept_step = record.step;
            match self.keep(&record).await {
                Err(error) => tracing::error!(error = format!("{error:#}"), "cannot keep the changed master key"),
                Ok(()) if !is_opened && record.has_replaced(&self.keys.newest().0) => {
                    tracing::error!("the master key was replaced while this node was away, so it cannot go on");
                    self.system.want_restart();
                }
                Ok(()) => {}
            }
        }
    }

    async fn keep(&self, record: &MasterKeysRecord) -> Result<()> {
        let (node, keys, step) = (self.node.clone(), self.keys.clone(), record.step);
        let keep = move || {
            scrub(&node.data_dir, node.cluster.engine(), &keys)?;
            ensure!(kept_record(&node.data_dir).is_some_and(|kept| kept.step >= step), "its record cannot be read");
            Ok(())
        };
        spawn_blocking(keep).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_that_opens_the_secrets_wins_against_any_majority() {
        let (right, other) = ("0a".repeat(32), "1b".repeat(32));
        let chosen = |copies: &[&str]| {
            let copies: Vec<String> = copies.iter().map(|text| format!("{text}\n")).collect();
            choose(&copies, |key| key.0 == [0x0a; 32]).map(|key| hex::encode(key.0))
        };
        assert_eq!(chosen(&[&other, &other, &right]).unwrap(), right);
        for damaged in ["1", "`", "\u{fffd}"] {
            assert_eq!(chosen(&[&right.replacen('a', damaged, 1)]).unwrap(), right);
        }
        assert_eq!(chosen(&["", &"2c".repeat(32), &other, &other]).unwrap(), other);
        assert_eq!(chosen(&[""]), None);
    }
}
