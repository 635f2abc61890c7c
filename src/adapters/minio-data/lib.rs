//! Reads the data directories of a MinIO that is not running (docs/internals/minio-data.md). Every call blocks,
//! except those of `Sealed` and `Decoder`.
//! Also has the formats that the importer shares with `onggi-minio`: ellipses, policies and sealed texts.
//! Invariant: files are only read, and what cannot be read is named.
//!
//! | file | contents |
//! | --- | --- |
//! | `.minio.sys/format.json` | the layout, and the disk's erasure set |
//! | `BUCKET/KEY/xl.meta` | versions in MessagePack, an xxHash, shards of small objects |
//! | `BUCKET/KEY/UUID/part.N` | one Reed-Solomon shard per block, each after its HighwayHash |
//! | `BUCKET/KEY/xl.json`, `part.N` | the same before 2020, perhaps with one checksum per file |
//! | `.minio.sys/buckets/BUCKET/.metadata.bin` | bucket settings |
//! | `.minio.sys/config/tier-config.bin` | remote tiers with their keys, perhaps encrypted |
//! | `.minio.sys/config/iam` | users and policies, perhaps encrypted |
//! | `.minio.sys/buckets/BUCKET/KEY/fs.json` | headers in the plain-file layout, whose only checksum is the ETag |

pub mod bucket_policy;
mod checksum;
mod cipher;
mod client_key;
mod decoder;
mod disks;
pub mod ellipses;
mod erasure;
mod error;
mod files;
mod iam;
mod key_files;
mod plain;
pub mod policy;
mod quorum;
#[cfg(test)]
mod reads_test;
pub mod s2;
mod scan;
pub mod sealed;
mod secrets;
mod settings;
mod stream;
#[cfg(test)]
mod tests;
mod tier;
mod verification;
mod version;
mod walk;
mod xl_json;
mod xl_meta;

use std::collections::BTreeSet;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

pub use crate::checksum::{Checksum, ChecksumAlgorithm};
pub use crate::client_key::{Sealed, Unsealed};
pub use crate::decoder::{Decoder, StoredPart};
pub use crate::disks::holds_data;
use crate::disks::{Layout, Purpose, SYSTEM};
pub use crate::error::{NO_ANSWER, ReadError};
pub use crate::files::{DiskPath, Entry, FileKind, Remote};
pub use crate::iam::{Group, Iam, ServiceAccount, User};
pub use crate::key_files::{KeyFiles, KeysOnDisk, files_of_key, folders_of_other_versions, keys_on_disk};
pub use crate::scan::{Position, Scans};
pub use crate::secrets::Secrets;
pub use crate::settings::Settings;
pub use crate::stream::Stream;
pub use crate::tier::{Tier, TierBucket, TierObject, TierReader};
pub use crate::verification::{BlockSums, Verification};
use crate::version::Verdict;
pub use crate::version::{Encryption, Object, State, Version};
use crate::walk::{Listed, Walk};

/// The largest file with settings, a user or a policy.
const DOCUMENT_BYTES_MAX: u64 = 32 << 20;

/// The data on all disks of one MinIO deployment.
#[derive(Clone)]
pub struct MinioData {
    layout: Arc<Layout>,
    secrets: Arc<Secrets>,
    tier_reader: Option<Arc<dyn TierReader>>,
}

/// A key with its versions, the oldest first.
#[derive(Debug)]
pub struct Key {
    pub name: String,
    pub versions: Result<Vec<Version>>,
}

/// An iterator over the keys of a bucket, in the order of S3. If it returns an error, some keys are missing.
pub struct Keys {
    data: MinioData,
    bucket: Arc<str>,
    walk: Walk,
}

/// A name with the metadata that the disks have listed for it. Any thread can parse it.
pub struct UnparsedKey {
    pub name: String,
    data: MinioData,
    bucket: Arc<str>,
    found: walk::Found,
    listed: Vec<Listed>,
}

impl MinioData {
    /// Opens MinIO's data in local directories, which may be given in any order.
    pub fn open(directories: &[PathBuf], secrets: Secrets) -> Result<Self> {
        Self::from_disks(&directories.iter().map(DiskPath::local).collect::<Vec<_>>(), secrets)
    }

    pub fn from_disks(disks: &[DiskPath], secrets: Secrets) -> Result<Self> {
        let data = Self {
            layout: Arc::new(Layout::open(disks, Purpose::Import, None)?),
            secrets: Arc::new(secrets),
            tier_reader: None,
        };
        // `pool.bin` is only a cross-check, so damage in it is ignored.
        let pools = data.document("pool.bin").ok().flatten().and_then(|file| settings::pools_in_use(&file));
        let pools = pools.unwrap_or_default();
        let found = data.layout.pools;
        ensure!(
            pools.len() <= found,
            "MinIO had {} pools, and only {found} are here: {}",
            pools.len(),
            pools.join(" ")
        );
        Ok(data)
    }

    /// Opens MinIO's data for `key` alone. It also accepts disks whose files are being freed. `has_silent_machines`
    /// says that `disks` lacks those of a machine that does not answer.
    pub fn open_for_reads(disks: &[DiskPath], secrets: Secrets, has_silent_machines: bool) -> Result<Self, ReadError> {
        let silence = has_silent_machines.then(|| "a machine that has disks of MinIO's does not answer".to_owned());
        Ok(Self {
            layout: Arc::new(Layout::open(disks, Purpose::Lookups, silence)?),
            secrets: Arc::new(secrets),
            tier_reader: None,
        })
    }

    /// Returns whether opening the data again might find more disks.
    pub fn lacks_disks(&self) -> bool {
        self.layout.silence.is_some() || self.layout.sets.iter().any(|set| set.missing() > 0)
    }

    pub fn secrets(&self) -> &Secrets {
        &self.secrets
    }

    /// Returns a line for each disk that is missing or cannot be used, and for each folder that is no bucket.
    pub fn warnings(&self) -> &[String] {
        &self.layout.warnings
    }

    /// Returns the names of all buckets, sorted.
    pub fn buckets(&self) -> &[String] {
        &self.layout.buckets
    }

    pub fn keys(&self, bucket: &str) -> Keys {
        Keys { data: self.clone(), bucket: bucket.into(), walk: Walk::new(self.layout.clone(), bucket) }
    }

    /// Returns the versions of one key, the oldest first, or none if there is no such key. A machine that does not
    /// answer fails the call only if the other machines cannot decide.
    pub fn key(&self, bucket: &str, key: &str) -> Result<Vec<Version>, ReadError> {
        self.key_with(bucket, key, |_| true)
    }

    /// Like `key`, but also fails if `has_wanted` misses a version while a machine does not answer, because a whole pool
    /// may be unseen.
    pub fn key_with(
        &self,
        bucket: &str,
        key: &str,
        has_wanted: impl FnOnce(&[Version]) -> bool,
    ) -> Result<Vec<Version>, ReadError> {
        if !walk::is_possible(bucket, key) {
            return Ok(Vec::new());
        }
        let (versions, silence) = self.versions_from(bucket, key, Vec::new())?;
        match silence.filter(|_| !has_wanted(&versions)) {
            Some(reason) => Err(ReadError::NoAnswer(reason)),
            None => Ok(versions),
        }
    }

    fn versions(&self, bucket: &str, key: &str) -> Result<Vec<Version>> {
        Ok(self.versions_from(bucket, key, Vec::new())?.0)
    }

    /// Returns the versions, and why a machine does not answer. `listed` has an element for each disk, or none.
    fn versions_from(&self, bucket: &str, key: &str, listed: Vec<Listed>) -> Result<(Vec<Version>, Option<String>)> {
        let mut listed = listed.into_iter();
        let mut silence = self.layout.silence.clone();
        let mut stored = Vec::new();
        for set in &self.layout.sets {
            let found = if self.layout.is_plain {
                set.disks.iter().filter_map(|disk| plain::find(disk.root.path(), bucket, key).transpose()).collect()
            } else {
                quorum::find(set, (bucket, key), &mut listed, &mut silence)
            };
            stored.extend(found?);
        }
        if let Some(reason) = &silence
            && (stored.is_empty() || stored.iter().any(|found| matches!(found.verdict, Verdict::Undecided)))
        {
            return Err(ReadError::NoAnswer(reason.clone()).into());
        }
        let mut versions: Vec<_> = stored.into_iter().map(|found| Version::new(found, (bucket, key), self)).collect();
        // Only the newest version of each id is kept. While a pool is being drained, two pools have the same version,
        // and a null version may have been replaced.
        versions.sort_by_key(|version| std::cmp::Reverse(version.modified_ns));
        let mut ids = BTreeSet::new();
        versions.retain(|version| matches!(version.state, State::Leftover(_)) || ids.insert(version.id.clone()));
        versions.reverse();
        Ok((versions, silence))
    }

    /// Reads one of MinIO's own files, which are stored like objects.
    fn document(&self, path: &str) -> Result<Option<Vec<u8>>> {
        let read = || {
            let mut versions = self.versions(SYSTEM, path)?;
            versions.retain(|version| !matches!(version.state, State::Leftover(_)));
            let Some(version) = versions.pop().filter(|version| !matches!(version.state, State::Marker)) else {
                return Ok(None);
            };
            ensure!(version.bytes <= DOCUMENT_BYTES_MAX, "it is too large");
            let mut bytes = Vec::new();
            version.object()?.read(0..version.bytes).read_to_end(&mut bytes)?;
            anyhow::Ok(Some(bytes))
        };
        read().with_context(|| format!("cannot read {SYSTEM}/{path}"))
    }
}

impl Keys {
    /// Returns the same names without parsing their metadata, so that the caller can do that on several threads.
    pub fn unparsed(mut self) -> impl Iterator<Item = Result<UnparsedKey>> + Send + 'static {
        std::iter::from_fn(move || self.next_unparsed())
    }

    fn next_unparsed(&mut self) -> Option<Result<UnparsedKey>> {
        Some(self.walk.next_listed()?.map(|(found, listed)| {
            let (walk::Found::Key(name) | walk::Found::Stray(name) | walk::Found::Refused(name, _)) = &found;
            let name = name.clone();
            UnparsedKey { name, data: self.data.clone(), bucket: self.bucket.clone(), found, listed }
        }))
    }
}

impl UnparsedKey {
    /// Decides the versions. If there are none, the name is no key.
    pub fn parse(self) -> Key {
        let versions = match self.found {
            walk::Found::Key(key) => {
                self.data.versions_from(&self.bucket, &key, self.listed).map(|(versions, _)| versions)
            }
            walk::Found::Stray(_) => {
                let state = State::Leftover("the file has no xl.meta, so MinIO does not serve it".into());
                Ok(vec![Version::without_metadata(state)])
            }
            walk::Found::Refused(_, reason) => Err(anyhow::Error::msg(reason)),
        };
        Key { name: self.name, versions }
    }
}

impl Iterator for Keys {
    type Item = Result<Key>;

    fn next(&mut self) -> Option<Result<Key>> {
        loop {
            match self.next_unparsed()?.map(UnparsedKey::parse) {
                Ok(key) if key.versions.as_ref().is_ok_and(Vec::is_empty) => {}
                outcome => return Some(outcome),
            }
        }
    }
}
