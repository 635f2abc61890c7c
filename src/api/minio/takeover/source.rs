//! Reads external bodies from MinIO's files, for clients and for the copier.
//!
//! Invariant: no byte of another version is returned, even if MinIO runs on the directories meanwhile.

use std::collections::VecDeque;
use std::io::Read;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use onggi_cluster::ThisHost;
use onggi_cluster::data::{ExternalFault, ExternalSource, ExternalStream, ReadPurpose};
use onggi_minio_data::{DiskPath, MinioData, ReadError, Secrets, Stream, TierReader, Version};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::takeover::locator::Locator;
use crate::takeover::record::Trace;
use crate::takeover::remote_files::HostDisks;
use crate::takeover::tiers::TierRemotes;
use crate::takeover::verified::VerifiedObjects;
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, has_files};

const BLOCK_BYTES: u64 = 1 << 20;
/// The most threads that read at once, so that a disk that hangs cannot occupy all threads.
const READERS_MAX: usize = 64;
const CACHED_KEYS_MAX: usize = 64;
/// The most versions in the cache, unless a single key has more.
const CACHED_VERSIONS_MAX: usize = 10_000;
const CACHE_TIME: Duration = Duration::from_secs(5);
/// A smaller block counts as this many bytes towards the copier's rate, because it costs a seek and a sync too.
const PACED_BYTES_MIN: u64 = 64 << 10;

/// How long a client and the copier wait for the verification of a transitioned version. Both can try again.
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(20);
const COPIER_WAIT_MAX: Duration = Duration::from_secs(3600);

const FILES_MISSING: &str = "MinIO's files are missing: mount them, or put them back";
const CHANGED: &str = "it was replaced or deleted in MinIO's files after the takeover began";

type Versions = Arc<Vec<Version>>;

#[derive(Clone)]
pub struct MinioSource(Arc<Shared>);

struct Shared {
    directories: Vec<PathBuf>,
    /// The disks of all hosts, in a list of hosts.
    host_disks: Option<Arc<HostDisks>>,
    secrets: Secrets,
    /// The trace of MinIO's last run before the takeover.
    trace: Trace,
    local_data: Mutex<Option<MinioData>>,
    /// The keys that were read last, the oldest first.
    cache: Mutex<VecDeque<CachedKey>>,
    readers: Arc<Semaphore>,
    /// Transitioned versions have threads of their own, so that a tier that hangs holds up no other read.
    tier_readers: Arc<Semaphore>,
    tiers: TierRemotes,
    verified: VerifiedObjects,
    pace: Mutex<Option<Pace>>,
}

struct CachedKey {
    bucket: String,
    key: String,
    read_at: Instant,
    versions: Versions,
}

/// The rate of the copier's reads.
struct Pace {
    host: ThisHost,
    idle_bytes_per_second: u64,
    busy_bytes_per_second: u64,
    next_read: Instant,
}

/// A read in progress.
struct Reading {
    source: MinioSource,
    locator: Locator,
    rest: Range<u64>,
    purpose: ReadPurpose,
    opened: Option<Opened>,
}

struct Opened {
    data: MinioData,
    /// The versions of the key from which `stream` was made.
    versions: Versions,
    stream: Stream,
}

impl MinioSource {
    pub fn new(directories: &[PathBuf], host_disks: Option<Arc<HostDisks>>, secrets: Secrets, trace: Trace) -> Self {
        Self(Arc::new(Shared {
            directories: directories.to_vec(),
            host_disks,
            secrets,
            trace,
            local_data: Mutex::default(),
            cache: Mutex::default(),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            tier_readers: Arc::new(Semaphore::new(READERS_MAX)),
            tiers: TierRemotes::new(),
            verified: VerifiedObjects::default(),
            pace: Mutex::default(),
        }))
    }

    pub(super) fn tiers(&self) -> &TierRemotes {
        &self.0.tiers
    }

    /// Limits the copier's reads. The second rate applies while `host` serves clients.
    pub fn limit_copies(&self, host: ThisHost, idle_bytes_per_second: u64, busy_bytes_per_second: u64) {
        let next_read = Instant::now();
        *self.0.pace.lock() = Some(Pace { host, idle_bytes_per_second, busy_bytes_per_second, next_read });
    }

    async fn wait_for_turn(&self, bytes: u64) {
        let turn = self.0.pace.lock().as_mut().map(|pace| pace.reserve(bytes));
        if let Some(turn) = turn.filter(|turn| *turn > Instant::now()) {
            tokio::time::sleep_until(turn).await;
        }
    }
}

impl ExternalSource for MinioSource {
    fn read(&self, locator: &Bytes, range: Range<u64>, purpose: ReadPurpose) -> ExternalStream {
        let Some(locator) = Locator::decode(locator) else {
            return stream::iter([Err(ExternalFault::Unreadable("it has no place in MinIO's files".to_owned()))])
                .boxed();
        };
        let reading = Reading { source: self.clone(), locator, rest: range, purpose, opened: None };
        stream::try_unfold(reading, Reading::next_block).boxed()
    }
}

impl Pace {
    /// Returns when a read of this size may begin.
    fn reserve(&mut self, bytes: u64) -> Instant {
        let rate = if self.host.is_idle() { self.idle_bytes_per_second } else { self.busy_bytes_per_second };
        let turn = self.next_read.max(Instant::now());
        self.next_read = turn + Duration::from_secs_f64(bytes.max(PACED_BYTES_MIN) as f64 / rate.max(1) as f64);
        turn
    }
}

impl Reading {
    async fn next_block(mut self) -> Result<Option<(Bytes, Self)>, ExternalFault> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let source = self.source.clone();
        let purpose = self.purpose;
        let bytes = BLOCK_BYTES.min(self.rest.end - self.rest.start);
        if purpose == ReadPurpose::Copy {
            source.wait_for_turn(bytes).await;
        }
        let data_of_hosts = match &source.0.host_disks {
            Some(disks) if self.opened.is_none() => Some(disks.data().await.map_err(unavailable)?),
            _ => None,
        };
        let readers = if self.locator.is_tiered { &source.0.tier_readers } else { &source.0.readers };
        let tiers = source.tiers().reader(None);
        let permit = readers.clone().acquire_owned().await.map_err(unavailable)?;
        let read = move || {
            let _held = permit;
            match self.read_block(data_of_hosts, tiers, bytes) {
                Ok(block) => Ok(Some((block, self))),
                // A disk that is not mounted is no evidence against the body.
                Err(_) if source.0.lacks_files() => Err(unavailable(FILES_MISSING)),
                // The cause may name the address of the tier, which only the operator may learn.
                Err(ExternalFault::Unavailable(_)) if self.locator.is_tiered && purpose == ReadPurpose::Serve => {
                    Err(unavailable("its tier cannot be read at present"))
                }
                Err(fault) => {
                    // The next read looks for disks that were missing.
                    *source.0.local_data.lock() = None;
                    source.0.cache.lock().clear();
                    Err(fault)
                }
            }
        };
        onggi_tasks::spawn_blocking(read).await.map_err(unavailable)?
    }

    /// Reads the next `bytes`. This function blocks.
    fn read_block(
        &mut self,
        data_of_hosts: Option<MinioData>,
        tiers: Arc<dyn TierReader>,
        bytes: u64,
    ) -> Result<Bytes, ExternalFault> {
        let mut opened = match self.opened.take() {
            Some(opened) => opened,
            None => self.open(data_of_hosts, tiers)?,
        };
        let mut block = vec![0; bytes as usize];
        let read = opened.stream.read_exact(&mut block);
        // A small object is at an offset of its `xl.meta`, and a plain file keeps its name. After a write by MinIO,
        // both places can hold other bytes that pass every checksum.
        if self.source.0.may_have_changed() {
            let current = look_up(&opened.data, &self.locator)?;
            match self.locator.find(&current) {
                None => return Err(ExternalFault::Unreadable(CHANGED.to_owned())),
                found if found == self.locator.find(&opened.versions) => {}
                Some(_) => return Err(unavailable("MinIO's files have changed during the read")),
            }
        }
        read.map_err(|error| fault_of(error.into()))?;
        self.rest.start += bytes;
        self.opened = Some(opened);
        Ok(block.into())
    }

    fn open(&self, data_of_hosts: Option<MinioData>, tiers: Arc<dyn TierReader>) -> Result<Opened, ExternalFault> {
        let shared = &self.source.0;
        let data = match data_of_hosts {
            Some(data) => data,
            None => shared.local_data()?,
        };
        let data = data.with_tiers(tiers);
        let versions = shared.versions(&data, &self.locator)?;
        let version = self.locator.find(&versions).ok_or_else(|| ExternalFault::Unreadable(CHANGED.to_owned()))?;
        let stream = match self.read_verified(version).map_err(fault_of)? {
            Some(stream) => Ok(stream),
            None => self.locator.read(version, self.rest.clone()),
        };
        let stream = stream.map_err(|error| ExternalFault::Unreadable(format!("{error:#}")))?;
        Ok(Opened { data, versions, stream })
    }

    /// Returns `None` unless the version has to be verified in full before any of its bytes is used.
    fn read_verified(&self, version: &Version) -> Result<Option<Stream>, ReadError> {
        let Ok(object) = version.object() else { return Ok(None) };
        let (Some(on_tier), Some(verification)) = (&object.tiered, object.verification()) else { return Ok(None) };
        let is_copier = self.purpose == ReadPurpose::Copy;
        // A whole version is checked at its end. That is in time for a copy, and for a single block.
        if self.rest == (0..version.bytes) && (is_copier || version.bytes <= BLOCK_BYTES) {
            return Ok(None);
        }
        let shared = &self.source.0;
        let wait_max = if is_copier { COPIER_WAIT_MAX } else { CLIENT_WAIT_MAX };
        let (sums, has_run) = shared.verified.sums(on_tier, verification, wait_max)?;
        if is_copier
            && has_run
            && let Some(pace) = shared.pace.lock().as_mut()
        {
            pace.reserve(version.bytes);
        }
        Ok(Some(object.read_verified(self.rest.clone(), sums)))
    }
}

impl Shared {
    fn lacks_files(&self) -> bool {
        self.host_disks.is_none() && !self.directories.iter().any(|directory| has_files(directory))
    }

    /// Returns whether MinIO has run since the takeover began, or the objects are plain files, which any program may
    /// change.
    fn may_have_changed(&self) -> bool {
        has_plain_files(&self.directories) || Trace::read(&self.directories).is_after(&self.trace)
    }

    fn local_data(&self) -> Result<MinioData, ExternalFault> {
        let mut local_data = self.local_data.lock();
        if let Some(data) = &*local_data {
            return Ok(data.clone());
        }
        let disks: Vec<DiskPath> = self.directories.iter().map(DiskPath::local).collect();
        let data = MinioData::open_for_reads(&disks, self.secrets.clone(), false).map_err(unavailable)?;
        Ok(local_data.insert(data).clone())
    }

    fn versions(&self, data: &MinioData, locator: &Locator) -> Result<Versions, ExternalFault> {
        let Locator { bucket, key, .. } = locator;
        let is_wanted = |cached: &&CachedKey| {
            cached.key == *key && cached.bucket == *bucket && cached.read_at.elapsed() < CACHE_TIME
        };
        let cached = self.cache.lock().iter().rfind(is_wanted).map(|cached| cached.versions.clone());
        if let Some(versions) = cached.filter(|versions| locator.find(versions).is_some() && !self.may_have_changed()) {
            return Ok(versions);
        }
        let read_at = Instant::now();
        let versions = Arc::new(look_up(data, locator)?);
        let mut cache = self.cache.lock();
        cache.push_back(CachedKey { bucket: bucket.clone(), key: key.clone(), read_at, versions: versions.clone() });
        while cache.len() > CACHED_KEYS_MAX
            || (cache.len() > 1
                && cache.iter().map(|cached| cached.versions.len()).sum::<usize>() > CACHED_VERSIONS_MAX)
        {
            cache.pop_front();
        }
        Ok(versions)
    }
}

/// Returns the versions of the located key. The located version is missing from them only if all machines have answered.
fn look_up(data: &MinioData, locator: &Locator) -> Result<Vec<Version>, ExternalFault> {
    data.key_with(&locator.bucket, &locator.key, |versions| locator.find(versions).is_some()).map_err(fault_of)
}

/// Returns whether the directories have the plain-file layout, which has only one disk.
pub fn has_plain_files(directories: &[PathBuf]) -> bool {
    let [only] = directories else { return false };
    [SYSTEM, SYSTEM_REMOVED].iter().any(|system| {
        let format = std::fs::read(only.join(system).join("format.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&format).is_ok_and(|format| format["format"] == "fs")
    })
}

fn unavailable(reason: impl ToString) -> ExternalFault {
    ExternalFault::Unavailable(reason.to_string())
}

fn fault_of(error: ReadError) -> ExternalFault {
    match error {
        ReadError::NoAnswer(reason) => ExternalFault::Unavailable(reason),
        ReadError::Unreadable(reason) => ExternalFault::Unreadable(reason),
    }
}
