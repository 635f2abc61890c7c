//! Two disks in one process: when one fails, the other goes on alone (docs/internals/consensus.md).
//! Each group has a voter on both disks, and both sync each change. So the disk that is left has everything that was
//! acknowledged, but no majority. The process notes on it which disk was lost, starts again, and makes the replicas on it
//! the only voters before it opens them.
//! Invariant: only a running process notes a loss, and only one that saw the disk fail while both were in use. A disk that
//! is missing at a start may have gone on alone, so the operator decides about it.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use onggi_cluster::ErrorKind;
use onggi_cluster::id::{NodeId, OwnerKey};
use onggi_cluster::recovery::{self, DriveReport};
use onggi_storage_engine::StorageEngine;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::node::local_node::LocalNode;
use crate::private_file;

const FORMAT: u32 = 1;

/// The director of the volumes looks at the disks once a second.
const VOLUMES_WAIT_MAX: Duration = Duration::from_secs(5);
const VOLUMES_POLL: Duration = Duration::from_millis(20);

/// `<data-dir>/peer/lost.json`: removed when the disk has taken over.
#[derive(Serialize, Deserialize)]
struct LostDisks {
    format: u32,
    nodes: BTreeSet<u64>,
}

/// Returns whether a group of `survivor` may be unable to decide without `lost`, which was the only other voter, or was
/// becoming it.
pub fn is_needed(survivor: &LocalNode, lost: NodeId) -> bool {
    let pair = BTreeSet::from([survivor.number(), lost]);
    let placement = survivor.cluster.placement();
    placement.groups.values().any(|group| group.nodes() == pair)
}

pub fn note(data_dir: &Path, lost: NodeId) -> Result<()> {
    let text = serde_json::to_string_pretty(&LostDisks { format: FORMAT, nodes: [lost.0].into() })? + "\n";
    let path = path(data_dir);
    private_file::replace(&path, &text).with_context(|| format!("write {}", path.display()))
}

/// Makes the replicas on this disk the only voters of their groups, if a loss was noted. Call it before the groups are
/// opened. Repeating it after a crash changes nothing more.
pub async fn carry_out(data_dir: &Path, engine: &StorageEngine, node: NodeId) -> Result<()> {
    let path = path(data_dir);
    let Some(text) = private_file::read(&path).with_context(|| format!("read {}", path.display()))? else {
        return Ok(());
    };
    let lost: LostDisks = serde_json::from_str(&text).with_context(|| format!("{} is damaged", path.display()))?;
    let report = DriveReport::read(engine, node).await.context("read the groups on the disk")?;
    match recovery::plan(&[report], &lost.nodes) {
        Ok(plan) => {
            let done = recovery::apply(&plan, node, engine).await.context("take over the groups of a lost disk")?;
            tracing::warn!(node = node.0, lost = ?lost.nodes, groups = done.len(), "the disk goes on alone");
        }
        // Some group has voters on other disks, which can decide.
        Err(refusal) => tracing::warn!(node = node.0, %refusal, "the disk does not go on alone"),
    }
    std::fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))
}

/// Waits until a volume takes uploads, or for `VOLUMES_WAIT_MAX`. The old volumes need both disks, so uploads would be refused
/// until the director has made new ones. Requests wait as long as the start does.
pub async fn wait_for_volumes(node: &LocalNode) {
    let data = node.cluster.data();
    let has_none = || data.check_room(OwnerKey(0)).is_err_and(|error| error.kind() == ErrorKind::Unavailable);
    let end = Instant::now() + VOLUMES_WAIT_MAX;
    while has_none() && Instant::now() < end {
        sleep(VOLUMES_POLL).await;
    }
}

fn path(data_dir: &Path) -> std::path::PathBuf {
    data_dir.join("peer").join("lost.json")
}
