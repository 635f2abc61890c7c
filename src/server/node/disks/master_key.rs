//! Chooses the master key among the copies on the disks, repairs damaged copies, and follows changes of the key
//! (docs/internals/master-key.md). `first_start` creates the key.
//!
//! Invariant: a copy is overwritten only by a key that decrypts the cluster's certificate authority. The old copy is
//! kept aside, unless it is an earlier key that the new key can decrypt.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_cluster::id::ClusterId;
use onggi_cluster::membership::MembershipRecords;
use onggi_cluster::metadata::master_keys::{self, MasterKeys, MasterKeysRecord};
use onggi_cluster::metadata::membership::AuthorityRecord;
use onggi_cluster::metadata::secret_box::{MASTER_KEY_BYTES, MasterKey, SecretBox};
use onggi_cluster::peer::authority::Authority;
use onggi_config::private_file;
use onggi_storage_engine::StorageEngine;
use onggi_tasks::spawn_blocking;
use onggi_types::format::Record;
use tokio_util::sync::CancellationToken;

use crate::disks::local_node::{LocalNode, OpenDisk};
use crate::recovery::spare_copies;
use crate::startup::first_start::{self, VARIABLE, parse, path};
use crate::startup::identity::PeerFiles;
use crate::status::system::HostSystem;

/// How often a node checks for a change of the key.
const INTERVAL: Duration = Duration::from_millis(500);

/// The file with a copy of the `MasterKeysRecord`, for a start at which the records are not on the disk yet.
const EARLIER_FILE: &str = "earlier-keys";

/// The cluster's encrypted certificate authority. Only the cluster's master key decrypts it, so it is used to test
/// keys.
struct SealedAuthority(ClusterId, AuthorityRecord);

impl SealedAuthority {
    /// Reads the encrypted authority from a disk's records, or else from its files. This function blocks.
    fn read(data_dir: &Path, engine: &StorageEngine) -> Option<Self> {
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

fn saved_record(data_dir: &Path) -> Option<MasterKeysRecord> {
    let text = std::fs::read_to_string(data_dir.join(EARLIER_FILE)).ok()?;
    MasterKeysRecord::from_bytes(&hex::decode(text.trim_end()).ok()?).ok()
}

/// Loads the master key and the earlier keys. `members` are the directories of all members, including those that could
/// not be opened.
pub fn load(members: &[PathBuf], opened: &[OpenDisk]) -> Result<MasterKeys> {
    let records_on_disk =
        |disk: &OpenDisk| [recorded(&disk.engine).and_then(|all| all.master_keys), saved_record(&disk.data_dir)];
    let records: Vec<MasterKeysRecord> = opened.iter().flat_map(records_on_disk).flatten().collect();
    let last_step = records.iter().map(|record| record.step).max();
    // This closure returns `None` for a key that has been replaced. It tries all copies of the latest record, because
    // one may be damaged.
    let keys_of = |key: &MasterKey| {
        let keys = MasterKeys::from(&key.0);
        let mut last = records.iter().filter(|record| Some(record.step) == last_step);
        let is_decrypted = last.clone().any(|record| keys.learn(record));
        if !is_decrypted && last.any(|record| record.has_replaced(&key.0)) {
            return None;
        }
        records.iter().for_each(|record| _ = keys.learn(record));
        Some(keys)
    };
    let sealed: Vec<SealedAuthority> =
        opened.iter().filter_map(|disk| SealedAuthority::read(&disk.data_dir, &disk.engine)).collect();
    let is_cluster_key =
        |key: &MasterKey| keys_of(key).is_some_and(|keys| sealed.iter().any(|sealed| sealed.opens_with(&keys)));
    let has_secrets = opened.iter().any(OpenDisk::belongs_to_member);
    let key = match choose(&copies(members), is_cluster_key) {
        Some(key) => key,
        None => first_start::load_or_create(opened.iter().map(|disk| disk.data_dir.as_path()), has_secrets)?,
    };
    keys_of(&key).with_context(|| {
        format!("this master key has been replaced: put the cluster's new one into {VARIABLE}, or into `master-key` on a disk")
    })
}

fn copies(members: &[PathBuf]) -> Vec<String> {
    if std::env::var_os(VARIABLE).is_some() {
        return Vec::new();
    }
    // A key file that other users can read is not used.
    let is_private = |file: &PathBuf| {
        !private_file::read(file).is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
    };
    let files = members.iter().map(|data_dir| path(data_dir));
    files.filter(is_private).filter_map(|file| spare_copies::read(&file).ok()?).collect()
}

/// Returns the copy that is the cluster's key, correcting one wrong digit if necessary. If no copy is, returns the most
/// common copy: the operator has written a new key, or the records are not here yet.
fn choose(copies: &[String], is_cluster_key: impl Fn(&MasterKey) -> bool) -> Option<MasterKey> {
    let keys: Vec<MasterKey> = copies.iter().filter_map(|text| parse(text).ok()).collect();
    let guesses = copies.iter().flat_map(|text| with_one_digit_changed(text));
    let cluster_key = keys.iter().cloned().chain(guesses).find(is_cluster_key);
    cluster_key
        .or_else(|| keys.iter().rev().max_by_key(|key| keys.iter().filter(|other| other == key).count()).cloned())
}

/// Returns all keys that differ from `text` in one digit. A flipped bit changes one digit, so even the only copy can be
/// repaired.
fn with_one_digit_changed(text: &str) -> impl Iterator<Item = MasterKey> + use<> {
    let digits: Vec<char> = text.chars().take(2 * MASTER_KEY_BYTES).collect();
    let changes = (0..digits.len()).flat_map(|index| "0123456789abcdef".chars().map(move |digit| (index, digit)));
    changes.filter_map(move |(index, digit)| {
        let mut changed = digits.clone();
        changed[index] = digit;
        parse(&String::from_iter(changed)).ok()
    })
}

/// Returns the record of the master keys in this machine's copy of the system group, if there is one and it can be read.
pub async fn current_record(node: &LocalNode) -> Option<MasterKeysRecord> {
    node.cluster.metadata().read_own_copy(master_keys::stored_record).await.ok()?
}

/// Writes the newest key to the disk if the disk has a different key or none. Returns the file's path if it was damaged
/// or missing. `record` is from `current_record`, because the database of this disk may never get it. This function blocks.
pub fn scrub(
    data_dir: &Path,
    engine: &StorageEngine,
    keys: &MasterKeys,
    record: Option<&MasterKeysRecord>,
) -> Result<Option<PathBuf>> {
    // A scrub and a change of the key may run at the same time.
    static WRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    // The new key must not be on the disk without the record through which it decrypts the earlier keys.
    let _writing = record.map(|_| WRITING.lock());
    if let Some(record) = record.filter(|record| saved_record(data_dir).as_ref() != Some(*record)) {
        let file = data_dir.join(EARLIER_FILE);
        private_file::replace(&file, &format!("{}\n", hex::encode(record.to_bytes())))
            .with_context(|| format!("write {}", file.display()))?;
    }
    if std::env::var_os(VARIABLE).is_some() {
        return Ok(None);
    }
    let file = path(data_dir);
    let newest = keys.newest();
    let stored = spare_copies::read(&file).with_context(|| format!("read {}", file.display()))?;
    let parsed = stored.as_deref().and_then(|text| parse(text).ok());
    let opens_all = || {
        let newest_only = MasterKeys::from(&newest.0);
        saved_record(data_dir).inspect(|record| _ = newest_only.learn(record));
        SealedAuthority::read(data_dir, engine).is_some_and(|sealed| sealed.opens_with(&newest_only))
    };
    if parsed.as_ref() == Some(&newest) || !opens_all() {
        return Ok(None);
    }
    let is_earlier = parsed.is_some_and(|stored| keys.all().contains(&stored.0));
    // An unknown key is kept aside. The operator may have written it while the right key was lost, and secrets may be
    // encrypted with it.
    let unknown = if is_earlier { None } else { stored };
    unknown
        .map_or(Ok(()), |text| private_file::replace(&file.with_extension("replaced"), &text))
        .and_then(|()| private_file::replace(&file, &format!("{}\n", hex::encode(newest.0))))
        .with_context(|| format!("write {}", file.display()))?;
    Ok((!is_earlier).then_some(file))
}

/// Keeps the master keys of the process and of one disk in step with the cluster's record.
#[derive(Clone)]
pub struct MasterKeyFollower {
    pub node: Arc<LocalNode>,
    pub keys: MasterKeys,
    pub system: Arc<HostSystem>,
}

impl MasterKeyFollower {
    /// Loads the recorded keys once the node is ready. Fails if the node must encrypt data but does not have the
    /// cluster's key.
    pub async fn begin(&self) -> Result<()> {
        self.learn().await;
        if let Some(membership) = self.node.cluster.membership()
            && self.keys.is_suspect()
        {
            // The node may have missed the change that introduced its key, and its own copy of the records may be
            // behind.
            let _refused = membership.master_key_state().await;
        }
        if self.keys.is_suspect() {
            let must_encrypt = self.node.cluster.data().encrypts_all();
            let problem = format!("the key in {VARIABLE} or `master-key` is not the master key of the cluster");
            ensure!(!must_encrypt, "{problem}, which `storage.encrypt` needs");
            tracing::error!("{problem}: access keys do not work, and encrypted data cannot be read");
        }
        Ok(())
    }

    /// Reads the record of the master keys, and adds the keys in it. Returns the record, and whether it could be
    /// decrypted.
    async fn learn(&self) -> Option<(MasterKeysRecord, bool)> {
        let record = current_record(&self.node).await?;
        let is_decrypted = self.keys.learn(&record);
        Some((record, is_decrypted))
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut saved_step = 0;
        while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            let Some((record, is_decrypted)) = self.learn().await.filter(|(record, _)| record.step != saved_step)
            else {
                continue;
            };
            // If saving the key fails, the next scrub of the disk saves it.
            saved_step = record.step;
            match self.save(&record).await {
                Err(error) => tracing::error!(error = format!("{error:#}"), "cannot keep the changed master key"),
                Ok(()) if !is_decrypted && record.has_replaced(&self.keys.newest().0) => {
                    tracing::error!("the master key was replaced while this disk was away, so it cannot go on");
                    self.system.request_restart();
                }
                Ok(()) => {}
            }
        }
    }

    async fn save(&self, record: &MasterKeysRecord) -> Result<()> {
        let node = self.node.clone();
        let keys = self.keys.clone();
        let record = record.clone();
        let write = move || {
            scrub(&node.data_dir, node.cluster.engine(), &keys, Some(&record))?;
            ensure!(
                saved_record(&node.data_dir).is_some_and(|kept| kept.step >= record.step),
                "its record cannot be read"
            );
            Ok(())
        };
        spawn_blocking(write).await?
    }
}

#[cfg(test)]
mod tests {
    use onggi_storage_engine::EngineOptions;
    use onggi_storage_engine::env::Environment;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_disk_whose_database_lacks_the_record_gets_the_new_key() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let engine =
            StorageEngine::open(EngineOptions::new(data_dir.to_path_buf()), Environment::real()).await.unwrap();
        let keys = MasterKeys::from(MasterKey([1; MASTER_KEY_BYTES]));
        let authority = Authority::create(engine.disk().identity().cluster, 1_790_000_000_000).unwrap();
        std::fs::create_dir_all(data_dir.join("peer")).unwrap();
        PeerFiles::new(data_dir).save_authority(&authority.seal(&SecretBox::new(&keys)).unwrap()).unwrap();
        private_file::replace(&path(data_dir), &"01".repeat(MASTER_KEY_BYTES)).unwrap();
        let record = keys.changed_to(&MasterKey([2; MASTER_KEY_BYTES])).unwrap();
        assert!(keys.learn(&record));

        assert_eq!(scrub(data_dir, &engine, &keys, Some(&record)).unwrap(), None);
        assert_eq!(std::fs::read_to_string(path(data_dir)).unwrap().trim_end(), "02".repeat(MASTER_KEY_BYTES));
        assert_eq!(saved_record(data_dir), Some(record));
        engine.close().await.unwrap();
    }

    #[test]
    fn the_key_that_opens_the_secrets_wins_against_any_majority() {
        let cluster_key = "0a".repeat(32);
        let other = "1b".repeat(32);
        let chosen = |copies: &[&str]| {
            let copies: Vec<String> = copies.iter().map(|text| format!("{text}\n")).collect();
            choose(&copies, |key| key.0 == [0x0a; 32]).map(|key| hex::encode(key.0))
        };
        assert_eq!(chosen(&[&other, &other, &cluster_key]).unwrap(), cluster_key);
        for damaged in ["1", "`", "\u{fffd}"] {
            assert_eq!(chosen(&[&cluster_key.replacen('a', damaged, 1)]).unwrap(), cluster_key);
        }
        assert_eq!(chosen(&["", &"2c".repeat(32), &other, &other]).unwrap(), other);
        assert_eq!(chosen(&[""]), None);
    }
}
