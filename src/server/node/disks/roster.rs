//! The nodes of this process in the order of their start, and the directories that are not in use.
//!
//! This module chooses the node that handles a request. Any node can, so it prefers one whose disk works, answers in
//! time, has free space and is not being drained. An SSD comes first, because reads wait for the replicas on the node that handles them.

pub mod idle;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use onggi_types::error::DiskFault;
use parking_lot::RwLock;
use tokio::time::{Instant, sleep};

use crate::disks::local_node::LocalNode;
use crate::disks::roster::idle::IdleReason;

/// How long requests wait for a disk that was closed because of its free space, if they cannot be served without it.
const REOPENING_MAX: Duration = Duration::from_secs(10);
const REOPENING_POLL: Duration = Duration::from_millis(20);

/// The list of this process's nodes. It is cheap to clone, and all clones share the same list.
#[derive(Clone, Default)]
pub struct Roster {
    inner: Arc<RwLock<RosterState>>,
}

#[derive(Default)]
struct RosterState {
    nodes: Vec<Arc<LocalNode>>,
    /// Directories that are not in use, and why.
    idle: BTreeMap<PathBuf, IdleReason>,
    /// When a disk was last closed because it had run out of space, or had space again.
    closed_for_space: Option<Instant>,
}

impl Roster {
    pub fn add(&self, node: Arc<LocalNode>) {
        let mut inner = self.inner.write();
        inner.idle.remove(&node.data_dir);
        inner.nodes.push(node);
    }

    /// Removes a node that has failed to start, or is being closed. Returns whether it was in the list.
    pub fn remove(&self, node: &Arc<LocalNode>) -> bool {
        self.inner.write().nodes.extract_if(.., |known| Arc::ptr_eq(known, node)).count() > 0
    }

    pub fn find(&self, data_dir: &Path) -> Option<Arc<LocalNode>> {
        self.inner.read().nodes.iter().find(|node| node.data_dir == data_dir).cloned()
    }

    pub fn idle_reason(&self, data_dir: &Path) -> Option<IdleReason> {
        self.inner.read().idle.get(data_dir).cloned()
    }

    pub fn set_idle(&self, data_dir: &Path, idle: IdleReason) {
        let mut inner = self.inner.write();
        if idle.fault == Some(DiskFault::NoSpace) {
            inner.closed_for_space = Some(Instant::now());
        }
        inner.idle.insert(data_dir.to_path_buf(), idle);
    }

    /// Waits while a disk that requests need is reopened because of its free space, so that reads succeed without a
    /// retry.
    pub async fn wait_for_reopening(&self) {
        let Some(closed) = self.inner.read().closed_for_space else { return };
        let can_serve = |node: Arc<LocalNode>| node.is_ready() && node.cluster.reaches_majority();
        while closed.elapsed() < REOPENING_MAX && !self.serving().is_some_and(can_serve) {
            sleep(REOPENING_POLL).await;
        }
    }

    /// Returns all nodes, including those that were marked failed.
    pub fn all(&self) -> Vec<Arc<LocalNode>> {
        self.inner.read().nodes.clone()
    }

    pub fn in_use(&self) -> Vec<Arc<LocalNode>> {
        let mut nodes = self.all();
        nodes.retain(|node| node.is_in_use());
        nodes
    }

    /// Returns the node that handles requests, or `None` before the first one is open.
    pub fn serving(&self) -> Option<Arc<LocalNode>> {
        let inner = self.inner.read();
        let works = |node: &&Arc<LocalNode>| node.is_in_use() && node.failure().is_none();
        let mut working = inner.nodes.iter().filter(works);
        let mut intact = working.clone().filter(|node| node.is_ready() && node.has_complete_database());
        let mut responsive = intact.clone().filter(|node| !node.is_slow());
        let mut writable = responsive.clone().filter(|node| node.takes_objects());
        // A drained disk is about to be removed, which would end its requests.
        let mut staying = writable.clone().filter(|node| !node.is_leaving());
        let first = staying.clone().next();
        // Most stores have no fast disks, so they skip the search for one.
        let has_fast = first.is_some_and(|node| !node.cluster.placement().roles.is_empty());
        let fast = if has_fast { staying.find(|node| node.cluster.is_fast()) } else { None };
        let best = fast.or(first).or_else(|| writable.next()).or_else(|| responsive.next()).or_else(|| intact.next());
        let best = best.or_else(|| working.clone().find(|node| node.is_ready())).or_else(|| working.next());
        best.or_else(|| inner.nodes.iter().find(|node| node.is_in_use())).or(inner.nodes.first()).cloned()
    }

    /// Returns a sentence for each disk that is not in use, with the reason.
    pub fn failures(&self) -> Vec<String> {
        let inner = self.inner.read();
        let failed = inner.nodes.iter().filter_map(|node| {
            let reason = node.failure()?;
            // The words before the colon are the stored name of an alarm; see `alarm_mail::alarm_name`.
            Some(format!("the disk {} (node {}) failed: {reason}", node.data_dir.display(), node.number().0))
        });
        let idle = inner
            .idle
            .iter()
            .map(|(path, idle)| format!("the disk {} is not in use: {}", path.display(), idle.message));
        failed.chain(idle).collect()
    }
}
