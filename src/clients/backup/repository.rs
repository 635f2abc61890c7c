//! The files of the backups in one location (docs/internals/backup.md): their paths and checksums, the lock, and the
//! deletion of files that no backup needs.
//!
//! Invariant: a snapshot is written after all files that it names, and deleted before them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_admin_wire::message::backup::{MissingRange, PIECE_BYTES, blob_text};
use onggi_cli_support::output;
use onggi_metadata::account::UserRecord;
use onggi_metadata::backup::{LEVEL, Pack, ReferencedBlob, StoredRow};
use onggi_metadata::bucket::BucketRecord;
use onggi_metadata::key::{self, BucketKey, Key, OwnerTableKey, SystemKey, TreeKey};
use onggi_metadata::object::external::ExternalBodyRecord;
use onggi_observability::logging::machine;
use onggi_observability::recent::unix_ms;
use onggi_tasks::spawn_blocking;
use onggi_types::format::Record;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::JOBS;
use crate::location::{BackupLocation, PART};

pub const FORMAT: u32 = 1;
/// The format of a snapshot that lacks a user. Earlier releases must refuse it, because they would restore that user as
/// empty and report no problem.
pub const FORMAT_WITH_MISSING_USERS: u32 = 2;
const RECORDS: &str = "records";
const PAYLOADS: &str = "small";
const PIECES: &str = "large";
const SNAPSHOTS: &str = "snapshots";
const LOCKS: &str = "locks";
const LOCK_RENEWAL: Duration = Duration::from_secs(60);
/// After this time without renewal, the lock of another machine counts as stale.
const LOCK_TTL_MS: u64 = 30 * 60_000;

/// One backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct Snapshot {
    pub format: u32,
    pub time_ms: u64,
    pub cluster: String,
    pub founded_ms: u64,
    pub release: String,
    pub level: u8,
    pub master_key_check: String,
    /// The names of the accounts' packs, in hex.
    pub accounts: Vec<String>,
    /// Every user and team space that the accounts have.
    pub users: Vec<UserPacks>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct UserPacks {
    pub id: u64,
    pub name: String,
    #[serde(default)]
    pub is_space: bool,
    pub packs: Vec<String>,
    /// Blobs that the cluster could not read.
    pub lost: BTreeSet<String>,
    /// Blobs of restored versions that are left out: those on the tier, or those of the copy if that could not be read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub archived: BTreeSet<String>,
    /// The number of external bodies that were not copied into the cluster yet.
    #[serde(default)]
    pub waiting_bodies: u64,
    /// The buckets whose objects were not all fetched from their sources yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unfetched_buckets: BTreeSet<String>,
    /// Why the records could not be read. The packs then have only the groups that could, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// What these packs lack because of the failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingRange>,
}

impl UserPacks {
    pub fn empty(id: u64, owner: Owner) -> Self {
        Self { id, name: owner.name, is_space: owner.is_space, ..Self::default() }
    }

    /// Returns whether the backup has the packs and all bytes that they refer to, except the bodies that are left out.
    pub fn is_complete(&self) -> bool {
        self.failure.is_none() && self.lost.is_empty() && self.waiting_bodies == 0 && self.unfetched_buckets.is_empty()
    }

    /// Returns whether the packs have only some of the user's groups, so that their restore needs a reconciliation.
    pub fn is_partial(&self) -> bool {
        self.failure.is_some() && !self.packs.is_empty()
    }

    /// Returns whether a later backup may skip these packs. It needs an archived blob once the restored copy has expired,
    /// although the pack with its part may be the same.
    pub fn has_all_blobs(&self) -> bool {
        self.is_complete() && self.archived.is_empty()
    }
}

/// A user or a team space.
#[derive(Debug, Default)]
pub struct Owner {
    pub name: String,
    pub is_space: bool,
}

impl Snapshot {
    pub fn name(&self) -> String {
        backup_name(self.time_ms)
    }
}

/// Returns the name of a backup, like `2026-12-24T03-00-00.123Z`. Names sort in the order of time.
pub fn backup_name(time_ms: u64) -> String {
    let time = output::time(time_ms).replace(' ', "T").replace(':', "-");
    format!("{}.{:03}Z", time.trim_end_matches('Z'), time_ms % 1000)
}

#[derive(Debug, thiserror::Error)]
#[error("{0} is missing or damaged in the backup")]
pub struct Damaged(String);

#[derive(Serialize, Deserialize)]
struct Lock {
    machine: String,
    process: u32,
    renewed_ms: u64,
}

pub struct Repository {
    location: BackupLocation,
}

/// Returns the name of a blob in a backup. It stays the same after a restore, so the new cluster can reuse the same
/// files.
pub fn blob_name(layout: &ReferencedBlob) -> String {
    blob_text(layout.blob.without_volume())
}

pub fn pieces(layout: &ReferencedBlob) -> std::ops::Range<u64> {
    0..layout.stored_bytes().div_ceil(PIECE_BYTES)
}

/// Describes for the operator what a record is about, as far as its key reveals.
pub fn describe(key: &[u8]) -> String {
    match key::parse(key) {
        Ok(Key::Bucket(_, BucketKey::Object { key })) => format!("the object `{key}`"),
        Ok(Key::Bucket(_, BucketKey::Version { key, .. })) => format!("an older version of `{key}`"),
        Ok(Key::Bucket(_, BucketKey::Part { upload, number })) => format!("part {number} of the upload {upload}"),
        Ok(Key::Bucket(_, BucketKey::Tree(TreeKey::Entry { name, .. }))) => format!("the file `{name}`"),
        Ok(Key::Owner(_, OwnerTableKey::Message { .. })) => "an object on its way between two key ranges".to_owned(),
        _ => "a revision of a file, or one in the trash".to_owned(),
    }
}

/// Returns the path of a file. Files are spread over 256 folders by the last two digits of their name.
fn path(kind: &str, name: &str) -> String {
    format!("{kind}/{}/{name}", folder_of(name))
}

fn folder_of(name: &str) -> &str {
    name.get(name.len().saturating_sub(2)..).unwrap_or("")
}

/// A set of the names of blobs, which takes less than twelve bytes for each. It has their folders, and 32 bits of their hashes.
/// Among 100 million blobs, it therefore contains one in 10,000 other names too. These are different ones in each run.
#[derive(Default)]
struct NeededBlobs {
    hasher: RandomState,
    by_folder: HashMap<String, HashSet<u32>>,
}

impl NeededBlobs {
    fn insert(&mut self, name: &str) {
        let hash = self.hasher.hash_one(name) as u32;
        self.by_folder.entry(folder_of(name).to_owned()).or_default().insert(hash);
    }

    fn may_contain(&self, name: &str) -> bool {
        self.by_folder.get(folder_of(name)).is_some_and(|hashes| hashes.contains(&(self.hasher.hash_one(name) as u32)))
    }
}

fn piece_path(layout: &ReferencedBlob, piece: u64) -> String {
    format!("{}.{piece}", path(PIECES, &blob_name(layout)))
}

/// Returns the checksum of a file. It covers the path, so that swapped files are detected.
fn checksum(path: &str, bytes: &[u8]) -> [u8; 32] {
    Sha256::new().chain_update(path).chain_update(bytes).finalize().into()
}

impl Repository {
    pub fn new(location: BackupLocation) -> Self {
        Self { location }
    }

    async fn put(&self, path: String, bytes: Bytes) -> Result<()> {
        let seal = move || ([&bytes[..], &checksum(&path, &bytes)].concat(), path);
        let (sealed, path) = spawn_blocking(seal).await?;
        self.location.put(&path, sealed.into()).await
    }

    async fn get(&self, path: String) -> Result<Bytes> {
        let sealed = self.location.get(&path).await?.unwrap_or_default();
        let verify = move || match sealed.split_last_chunk() {
            Some((bytes, sum)) if checksum(&path, bytes) == *sum => Ok(sealed.slice(..bytes.len())),
            _ => Err(Damaged(path).into()),
        };
        spawn_blocking(verify).await?
    }

    async fn is_intact(&self, path: String) -> Result<bool> {
        match self.get(path).await {
            Err(error) if error.is::<Damaged>() => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Stores the two files of a pack, and returns whether they were written. Existing files are only written again
    /// with `replace`, or if the records are damaged, because the backup reads them back.
    pub async fn put_pack(&self, name: &str, records: Bytes, payloads: Bytes, replace: bool) -> Result<bool> {
        if !replace && self.location.has(&path(PAYLOADS, name)).await? && self.is_intact(path(RECORDS, name)).await? {
            return Ok(false);
        }
        tokio::try_join!(self.put(path(PAYLOADS, name), payloads), self.put(path(RECORDS, name), records))?;
        Ok(true)
    }

    /// Reads the two files of a pack: the records and the payloads.
    pub async fn pack_files(&self, name: &str) -> Result<(Bytes, Bytes)> {
        tokio::try_join!(self.get(path(RECORDS, name)), self.get(path(PAYLOADS, name)))
    }

    /// Returns the blobs that a pack references, each with the key of its record.
    pub async fn pack_blobs(&self, pack: &str) -> Result<Vec<(ReferencedBlob, Bytes)>> {
        blobs_in(&self.get(path(RECORDS, pack)).await?)
    }

    pub async fn pack_rows(&self, pack: &str) -> Result<Vec<StoredRow>> {
        Ok(Pack::from_bytes(&self.get(path(RECORDS, pack)).await?)?.rows)
    }

    /// Returns the owners in the accounts' packs, by their ids.
    pub async fn owners(&self, accounts: &[String]) -> Result<BTreeMap<u64, Owner>> {
        let mut owners: BTreeMap<u64, Owner> = BTreeMap::new();
        for pack in accounts {
            for row in self.pack_rows(pack).await? {
                match key::parse(&row.key)? {
                    Key::System(SystemKey::User(user)) => {
                        owners.entry(user.0).or_default().name = UserRecord::from_bytes(&row.value)?.name;
                    }
                    Key::System(SystemKey::TeamSpace(space)) => owners.entry(space.0).or_default().is_space = true,
                    _ => {}
                }
            }
        }
        Ok(owners)
    }

    /// Returns the names of the team spaces that a backup has no records of. Releases up to format level 3 copied none.
    pub async fn missing_spaces(&self, snapshot: &Snapshot) -> Result<Vec<String>> {
        let mut owners = self.owners(&snapshot.accounts).await?;
        for user in &snapshot.users {
            owners.remove(&user.id);
        }
        Ok(owners.into_values().filter(|owner| owner.is_space).map(|owner| owner.name).collect())
    }

    pub async fn has_piece(&self, layout: &ReferencedBlob, piece: u64) -> Result<bool> {
        self.location.has(&piece_path(layout, piece)).await
    }

    pub async fn put_piece(&self, layout: &ReferencedBlob, piece: u64, stored: Bytes) -> Result<()> {
        self.put(piece_path(layout, piece), stored).await
    }

    pub async fn piece(&self, layout: &ReferencedBlob, piece: u64) -> Result<Bytes> {
        self.get(piece_path(layout, piece)).await
    }

    /// Returns the names of all backups, oldest first.
    pub async fn names(&self) -> Result<Vec<String>> {
        let files = self.location.list(SNAPSHOTS).await?;
        let mut names: Vec<String> =
            files.iter().filter_map(|file| file.strip_suffix(".json")).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    pub async fn snapshot(&self, name: &str) -> Result<Snapshot> {
        let file = self.get(format!("{SNAPSHOTS}/{name}.json")).await?;
        let newer = || anyhow!("the backup {name} was made by a later release: install that");
        let snapshot: Snapshot = serde_json::from_slice(&file).with_context(newer)?;
        if snapshot.format > FORMAT_WITH_MISSING_USERS || snapshot.level > LEVEL.0 {
            Err(newer())
        } else {
            Ok(snapshot)
        }
    }

    pub async fn latest(&self, prefix: &str) -> Result<Snapshot> {
        let names = self.names().await?;
        ensure!(!names.is_empty(), "there is no complete backup in this place");
        let name = names.iter().rfind(|name| name.starts_with(prefix));
        self.snapshot(name.with_context(|| format!("no backup begins with `{prefix}`: see `onggi admin backup list`"))?)
            .await
    }

    pub async fn put_snapshot(&self, snapshot: &Snapshot) -> Result<()> {
        self.location.sync().await?;
        self.put(format!("{SNAPSHOTS}/{}.json", snapshot.name()), serde_json::to_vec(snapshot)?.into()).await?;
        self.location.sync().await
    }

    /// Deletes the backups before the `latest` complete ones, and then the files that the remaining backups do not need.
    /// Incomplete backups do not count, because those of a long outage would push out all that have the lost data.
    /// Returns the number of deleted backups.
    pub async fn prune(&self, latest: usize) -> Result<usize> {
        let mut old = self.names().await?;
        if old.len() <= latest {
            return Ok(0);
        }
        let mut packs = HashSet::new();
        let mut complete = 0;
        while complete < latest
            && let Some(name) = old.pop()
        {
            let Snapshot { accounts, users, .. } = self.snapshot(&name).await?;
            complete += usize::from(users.iter().all(UserPacks::is_complete));
            packs.extend(users.into_iter().flat_map(|user| user.packs).chain(accounts));
        }
        if old.is_empty() {
            return Ok(0);
        }
        let mut blobs = NeededBlobs::default();
        let mut pack_blobs = stream::iter(&packs).map(|pack| self.pack_blobs(pack)).buffer_unordered(JOBS);
        while let Some(referenced) = pack_blobs.try_next().await? {
            referenced.iter().for_each(|(layout, _)| blobs.insert(&blob_name(layout)));
        }
        for name in &old {
            self.location.delete(&format!("{SNAPSHOTS}/{name}.json")).await?;
        }
        self.location.sync().await?;
        let is_needed =
            |kind: &str, name: &str| if kind == PIECES { blobs.may_contain(name) } else { packs.contains(name) };
        let folders =
            [RECORDS, PAYLOADS, PIECES].into_iter().flat_map(|kind| (0..=u8::MAX).map(move |digits| (kind, digits)));
        let clear = async |(kind, digits): (&str, u8)| {
            self.clear(&format!("{kind}/{digits:02x}"), |name| is_needed(kind, name)).await
        };
        stream::iter(folders).map(Ok).try_for_each_concurrent(JOBS, &clear).await?;
        Ok(old.len())
    }

    /// Deletes the unneeded and unfinished files in a folder. Files of other programs are left alone.
    async fn clear(&self, folder: &str, is_needed: impl Fn(&str) -> bool) -> Result<()> {
        for file in self.location.list(folder).await? {
            let name = file.split('.').next().unwrap_or("");
            let is_ours = matches!(name.len(), 44 | 64) && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            if is_ours && (file.ends_with(PART) || !is_needed(name)) {
                self.location.delete(&format!("{folder}/{file}")).await?;
            }
        }
        Ok(())
    }

    /// Runs `work` while no other process writes to this location. Each process writes its own lock first and then
    /// looks for other locks, so two processes that start together may both give up, but never both continue.
    pub async fn with_lock<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.location.prepare()?;
        let own_lock = format!("{:016x}.json", rand::random::<u64>());
        let path = format!("{LOCKS}/{own_lock}");
        let renew = async || {
            let lock = Lock {
                machine: machine().to_owned(),
                process: std::process::id(),
                renewed_ms: unix_ms(SystemTime::now()),
            };
            self.location.put(&path, serde_json::to_vec(&lock)?.into()).await
        };
        renew().await?;
        let renewing = async {
            loop {
                tokio::time::sleep(LOCK_RENEWAL).await;
                ensure!(
                    self.location.has(&path).await?,
                    "this backup stood still for so long that another one took its lock"
                );
                renew().await?;
            }
        };
        let exclusive = async {
            self.check_other_locks(&own_lock).await?;
            work.await
        };
        let outcome = tokio::select! {
            outcome = exclusive => outcome,
            failed = renewing => failed,
        };
        let unlocked = self.location.delete(&path).await;
        outcome.and_then(|done| unlocked.map(|()| done))
    }

    async fn check_other_locks(&self, own_lock: &str) -> Result<()> {
        for file in
            self.location.list(LOCKS).await?.into_iter().filter(|file| file != own_lock && file.ends_with(".json"))
        {
            let path = format!("{LOCKS}/{file}");
            let lock = self.location.get(&path).await?.and_then(|lock| serde_json::from_slice::<Lock>(&lock).ok());
            if let Some(Lock { machine, process, .. }) = lock.filter(Lock::is_held) {
                bail!("another backup is writing to this place: process {process} on {machine}");
            }
            self.location.delete(&path).await?;
        }
        Ok(())
    }
}

impl Lock {
    fn is_held(&self) -> bool {
        let has_ended = |process| test_kill_process(process) == Err(rustix::io::Errno::SRCH);
        let is_abandoned = self.machine == machine() && Pid::from_raw(self.process as i32).is_some_and(has_ended);
        !is_abandoned && unix_ms(SystemTime::now()) < self.renewed_ms + LOCK_TTL_MS
    }
}

pub fn blobs_in(records: &[u8]) -> Result<Vec<(ReferencedBlob, Bytes)>> {
    let mut blobs = Vec::new();
    for row in Pack::from_bytes(records)?.rows {
        blobs.extend(ReferencedBlob::all_in(&row)?.into_iter().map(|layout| (layout, row.key.clone())));
    }
    Ok(blobs)
}

/// Returns the names of the buckets in a pack whose sources are not complete.
pub fn unfetched_buckets_in(records: &[u8]) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for row in Pack::from_bytes(records)?.rows {
        if let Key::Bucket(_, BucketKey::Bucket) = key::parse(&row.key)? {
            let bucket = BucketRecord::from_bytes(&row.value)?;
            if bucket.source.is_some_and(|source| !source.is_complete) {
                names.push(bucket.name);
            }
        }
    }
    Ok(names)
}

/// Returns the external bodies in a pack, each with the key of its object.
pub fn external_bodies_in(records: &[u8]) -> Result<Vec<(String, ExternalBodyRecord)>> {
    let mut bodies = Vec::new();
    for row in Pack::from_bytes(records)?.rows {
        if let Key::Bucket(_, BucketKey::ExternalBody { key, .. }) = key::parse(&row.key)? {
            bodies.push((key, ExternalBodyRecord::from_bytes(&row.value)?));
        }
    }
    Ok(bodies)
}
