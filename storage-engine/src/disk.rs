//! A disk: one data directory, with its identity, the lock that reserves it for one process, and its health.

mod calls;
mod health;
mod kind;
mod poison;
pub(crate) mod threads;

use std::fmt;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use onggi_types::error::{Context, DiskFault, Error, ErrorKind, Result};
use onggi_types::id::{ClusterId, DiskId};

use crate::env::{Environment, OpenMode, ProcessLock};

pub use calls::{Activity, IoGuard};
pub(crate) use health::JournalSpace;
pub use health::{Health, HealthStatus, Reserve, WritePurpose};
pub use kind::is_rotational;
pub use poison::Poison;
pub use threads::{DiskThreadPermit, DiskWorkKind};

pub struct Disk {
    identity: Identity,
    health: Arc<Health>,
    /// The lock on the directory. It is released on drop, and when the process ends in any way. `None` for a simulated
    /// disk, which no other process can use.
    pub(crate) lock: Option<Arc<ProcessLock>>,
}

impl Disk {
    /// Locks the directory, and makes it a disk of Onggi if it is new. Fails for a disk of another cluster. Blocks.
    pub fn open(
        directory: &Path,
        environment: &Environment,
        cluster: Option<ClusterId>,
        reserve: Reserve,
    ) -> Result<Self> {
        environment.fs.create_directory(directory).context("create data directory")?;
        let lock = lock(directory)?;
        Ok(Self { lock: Some(Arc::new(lock)), ..Self::open_unlocked(directory, environment, cluster, reserve)? })
    }

    /// Opens a simulated disk, which needs no lock because no other process can use it.
    pub(crate) fn open_unlocked(
        directory: &Path,
        environment: &Environment,
        cluster: Option<ClusterId>,
        reserve: Reserve,
    ) -> Result<Self> {
        let identity = Identity::load_or_create(directory, environment, cluster)?;
        let health = Health::new(environment.fs.clone(), directory.to_owned(), reserve)?;
        Ok(Self { identity, health: Arc::new(health), lock: None })
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    pub fn health(&self) -> &Arc<Health> {
        &self.health
    }

    pub fn poison(&self) -> &Poison {
        self.health.poison()
    }

    /// Checks whether a write is allowed. Fails with `Full` or `DiskFailed` if not. Costs two atomic loads.
    pub fn admit(&self, purpose: WritePurpose) -> Result<()> {
        self.health.admit(purpose)
    }
}

/// Returns how much garbage a store may keep beside its live bytes: a sixteenth of them or `min_bytes`, whichever is
/// more, but less as the space for objects runs out.
pub(crate) fn tolerated_garbage(live_bytes: u64, min_bytes: u64, available_bytes: u64) -> u64 {
    (live_bytes / 16).max(min_bytes).min(available_bytes / 8)
}

/// Locks a data directory. Fails while an engine, or anything that reads its database, has the directory open.
pub fn lock(directory: &Path) -> Result<ProcessLock> {
    ProcessLock::take(&directory.join("LOCK")).map_err(|cause| {
        let is_held = cause.kind() == io::ErrorKind::ResourceBusy;
        let error = Error::io(format!("lock {}", directory.display()), cause);
        if is_held { error.with_fault(DiskFault::Locked) } else { error }
    })
}

fn corrupt_identity(path: &Path, reason: &str) -> Error {
    Error::corrupt(format!("read {}: {reason}", path.display()))
}

// Identity: `drive.json`, which has the format of the data directory, and the ids of the disk and its cluster. Written
// and synced once, before anything else is stored, and checked at every open.

/// The version of the layout in docs/internals/data-layout.md. A release opens every format up to its own.
const FORMAT: u64 = 1;

pub(crate) const NAME: &str = "drive.json";

/// The largest size of `drive.json`. A longer file was not written by Onggi.
const BYTES_MAX: u64 = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub disk: DiskId,
    pub cluster: ClusterId,
}

impl Identity {
    pub(crate) fn load_or_create(
        directory: &Path,
        environment: &Environment,
        cluster: Option<ClusterId>,
    ) -> Result<Self> {
        let path = directory.join(NAME);
        let present = environment.fs.list(directory).context("list data directory")?;
        let in_use = present.iter().any(|path| path.ends_with("rocks") || path.ends_with("extents"));
        if present.contains(&path) {
            match Self::load(&path, environment) {
                // A crash has interrupted the creation of the identity, so nothing can be stored on this disk yet.
                Err(error) if error.kind == ErrorKind::Corrupt && !in_use => {
                    environment.fs.remove(&path).context("remove unfinished drive.json")?;
                }
                Err(error) => return Err(error),
                Ok(identity) => return identity.check_cluster(cluster, &path),
            }
        } else if in_use {
            return Err(Error::new(
                ErrorKind::Corrupt,
                format!("{} is missing, although the directory has data", path.display()),
            ));
        }
        Self::create(&path, directory, environment, cluster)
    }

    fn check_cluster(self, wanted: Option<ClusterId>, path: &Path) -> Result<Self> {
        match wanted {
            Some(wanted) if wanted != self.cluster => {
                let context = format!("{}: the disk belongs to cluster {}", path.display(), hex(&self.cluster));
                Err(Error::new(ErrorKind::Internal, context))
            }
            _ => Ok(self),
        }
    }

    fn create(path: &Path, directory: &Path, environment: &Environment, cluster: Option<ClusterId>) -> Result<Self> {
        let random = || {
            let mut id = [0; 16];
            environment.random.fill(&mut id);
            id
        };
        let identity = Self { disk: random(), cluster: cluster.unwrap_or_else(random) };
        let file = environment.fs.open(path, OpenMode::CreateNew).context("create drive.json")?;
        file.write_at(&[IoSlice::new(identity.to_string().as_bytes())], 0).context("write drive.json")?;
        file.sync_data().context("sync drive.json")?;
        environment.fs.sync_directory(directory).context("sync data directory")?;
        Ok(identity)
    }

    fn load(path: &Path, environment: &Environment) -> Result<Self> {
        let file = environment.fs.open(path, OpenMode::Read).context("open drive.json")?;
        let bytes = file.bytes().context("read drive.json")?;
        if bytes > BYTES_MAX {
            return Err(corrupt_identity(path, "the file is too long"));
        }
        let mut text = vec![0; bytes as usize];
        file.read_at(&mut text, 0).context("read drive.json")?;
        let text = String::from_utf8(text).map_err(|_| corrupt_identity(path, "the file is not text"))?;
        Self::parse(&text, path)
    }

    /// Reads the output of `Display`: a flat object, with one field per line. Unknown fields are ignored.
    fn parse(text: &str, path: &Path) -> Result<Self> {
        let field = |name: &str| {
            let mut lines = text.lines().filter_map(|line| line.trim().trim_end_matches(',').split_once(':'));
            let (_, value) = lines.find(|(key, _)| key.trim().trim_matches('"') == name)?;
            Some(value.trim().trim_matches('"').to_owned())
        };
        if !text.trim_end().ends_with('}') {
            return Err(corrupt_identity(path, "the file is incomplete"));
        }
        let format = field("format").and_then(|format| format.parse::<u64>().ok());
        match format {
            None | Some(0) => return Err(corrupt_identity(path, "`format` is missing or invalid")),
            Some(format) if format > FORMAT => {
                let context = format!("{}: format {format} is newer than this release ({FORMAT})", path.display());
                return Err(Error::new(ErrorKind::Internal, context));
            }
            Some(_) => {}
        }
        let disk = field("drive")
            .as_deref()
            .and_then(parse_hex)
            .ok_or_else(|| corrupt_identity(path, "`drive` is missing or invalid"))?;
        let cluster = field("cluster").as_deref().and_then(parse_hex);
        let cluster = cluster.ok_or_else(|| corrupt_identity(path, "`cluster` is missing or invalid"))?;
        Ok(Self { disk, cluster })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disk = hex(&self.disk);
        let cluster = hex(&self.cluster);
        write!(f, "{{\n  \"format\": {FORMAT},\n  \"drive\": \"{disk}\",\n  \"cluster\": \"{cluster}\"\n}}\n")
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk {} of cluster {}", hex(&self.disk), hex(&self.cluster))
    }
}

fn hex(id: &[u8; 16]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn parse_hex(text: &str) -> Option<[u8; 16]> {
    let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = digits.then(|| u128::from_str_radix(text, 16).ok())??;
    Some(id.to_be_bytes())
}

#[cfg(test)]
mod disk_test;
