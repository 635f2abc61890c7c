//! Replaces the damaged database of a closed disk (docs/internals/damage.md).
//!
//! This module asks the other nodes without a running node, keeps the marker file `peer/only-voter`, and decides when
//! the old database is deleted. `onggi_cluster::recovery` decides what the answers allow.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use onggi_cluster::id::NodeId;
use onggi_cluster::peer::{AddressBook, InProcessTransport, Liveness, LocalNodes, Mesh, PeerLimits, Peers};
use onggi_cluster::recovery::lost_logs;
use onggi_config::private_file;
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::log_store::LostLog;
use onggi_storage_engine::{EngineOptions, StorageEngine, disk, rocks};
use onggi_tasks::jobs::Jobs;
use onggi_tasks::spawn_blocking;
use onggi_types::error::{DiskFault, ErrorKind};
use tokio::time::{Instant, sleep};

use crate::disks::peers;
use crate::disks::roster::idle;
use crate::startup::identity::{PeerFiles, load_identity};

/// How long to wait for a stopped node's database to close. Requests in progress and pinned views keep it open.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(45);
const RELEASE_POLL: Duration = Duration::from_millis(50);
/// How long a machine with one disk waits at startup for the answers of the other machines.
const START_WAIT_MAX: Duration = Duration::from_secs(60);
const START_POLL: Duration = Duration::from_secs(1);

/// Waits until the disk's lock is released, and returns false on timeout. The timeout starts again while the process
/// has no free file descriptor to test the lock.
pub async fn wait_until_released(data_dir: &Path) -> bool {
    let mut deadline = Instant::now() + RELEASE_WAIT_MAX;
    while Instant::now() < deadline {
        let data_dir = data_dir.to_owned();
        match spawn_blocking(move || disk::lock(&data_dir).map(drop)).await {
            Ok(Err(error)) if error.kind == ErrorKind::Exhausted => deadline = Instant::now() + RELEASE_WAIT_MAX,
            Ok(Err(error)) if error.fault() == Some(DiskFault::Locked) => {}
            // Any other error will occur again in the caller's next step.
            _ => return true,
        }
        sleep(RELEASE_POLL).await;
    }
    false
}

/// Asks the other nodes whether the database may be replaced now, and returns the Raft logs that would be lost. Fails
/// with the reason if it must not be replaced.
pub async fn check_replaceable(
    data_dir: &Path,
    peers: &Peers,
    node: NodeId,
    others: &[NodeId],
) -> Result<Vec<LostLog>> {
    check_not_only_voter(data_dir)?;
    Ok(lost_logs(peers, node, others).await?)
}

/// Replaces the database of a disk, which nothing may have open. `nodes` are the other disks of this process. Other
/// machines may still know the disk under the incarnation in `liveness`.
pub async fn replace(options: EngineOptions, nodes: &LocalNodes, liveness: Liveness) -> Result<()> {
    let data_dir = options.data_dir.clone();
    // The lock is held while the other nodes are asked, so that this node cannot be running in another process.
    let lock = disk::lock(&data_dir)?;
    let identity = load_identity(&data_dir)?;
    let entries = PeerFiles::new(&data_dir).nodes()?;
    let others: Vec<NodeId> = entries.keys().copied().filter(|other| *other != identity.node).collect();
    let mesh = peers::mesh(&identity, AddressBook::new(entries), PeerLimits::default(), liveness)?;
    let connections = Jobs::default();
    connections.spawn("peer connections", mesh.clone(), Mesh::run);
    let peers: Peers = Arc::new(InProcessTransport::new(mesh, nodes.clone()));
    let lost = check_replaceable(&data_dir, &peers, identity.node, &others).await;
    drop((peers, lock));
    connections.stop().await;
    let lost = lost?;
    spawn_blocking(move || {
        let environment = Environment::real();
        StorageEngine::replace_database(&options, &environment, &lost)?;
        // The old database is only a last resort, so it is deleted if the new database needs its space.
        let old = rocks::replaced_database_bytes(&data_dir).unwrap_or(0);
        let free = environment.fs.free_bytes(&data_dir)?;
        if free < old.saturating_mul(2).saturating_add(options.reserve.store_bytes) {
            rocks::remove_replaced(&data_dir)?;
        }
        Ok(())
    })
    .await?
}

/// Handles a start that failed with `error`: replaces the damaged database of a machine's only disk, if other machines
/// have its records. Otherwise returns the error.
pub async fn replace_at_start(options: EngineOptions, error: anyhow::Error) -> Result<()> {
    let data_dir = &options.data_dir;
    let has_others = PeerFiles::new(data_dir).nodes().is_ok_and(|nodes| nodes.len() > 1);
    let is_damaged = idle::fault_of(&error) == Some(DiskFault::DamagedDatabase);
    if !is_damaged || !has_others || check_not_only_voter(data_dir).is_err() || !wait_until_released(data_dir).await {
        return Err(error);
    }
    tracing::error!(error = format!("{error:#}"), "the database is damaged; the other disks are asked for a new one");
    let deadline = Instant::now() + START_WAIT_MAX;
    loop {
        match replace(options.clone(), &LocalNodes::default(), Liveness::default()).await {
            Ok(()) => return Ok(()),
            Err(cause) if Instant::now() >= deadline => {
                return Err(error.context(format!("cannot be replaced: {cause:#}")));
            }
            Err(_) => sleep(START_POLL).await,
        }
    }
}

/// Records in a marker file whether the disk is the only voter of a group. Such a disk has log entries that the other
/// disks do not even know to be missing, and a damaged database could no longer reveal that.
pub fn mark_only_voter(data_dir: &Path, is_only_voter: bool) -> Result<()> {
    let path = only_voter_path(data_dir);
    let marked = if is_only_voter { private_file::replace(&path, "") } else { private_file::remove(&path) };
    marked.with_context(|| format!("write {}", path.display()))
}

fn check_not_only_voter(data_dir: &Path) -> Result<()> {
    ensure!(!only_voter_path(data_dir).try_exists()?, "it has the only copy of some records");
    Ok(())
}

fn only_voter_path(data_dir: &Path) -> PathBuf {
    data_dir.join("peer").join("only-voter")
}
