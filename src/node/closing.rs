//! Stops the nodes of the process, without waiting for a disk that hangs.
//! Invariant: a disk that is left open loses nothing, as in a crash. None is left open before another one is closed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::peer::LocalNodes;
use onggi_storage_engine::env::{spawn, spawn_blocking};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::local_node::LocalNode;
use crate::roster::Roster;

/// A disk hangs if a write has waited so long.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How much longer than the first one a disk may take. RocksDB's flushes are not among the writes that are timed.
const LAG_MAX: Duration = Duration::from_secs(30);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

pub async fn stop_all(roster: &Roster, nodes: &LocalNodes) {
    let one_is_closed = CancellationToken::new();
    let stops: Vec<_> = roster.in_use().into_iter().map(|node| stop(node, nodes.clone(), &one_is_closed)).collect();
    let closed: Vec<Arc<LocalNode>> = join_all(stops).await.into_iter().flatten().collect();
    // A thread that waits for a disk keeps the files of the process open after its exit. The next process needs the locks
    // of the other disks.
    if closed.len() < roster.all().len() || !roster.failures().is_empty() {
        for node in closed {
            roster.remove(&node);
            spawn_blocking(move || drop(node));
        }
    }
}

/// Returns the node if it has stopped, and no call waits for its disk.
async fn stop(node: Arc<LocalNode>, nodes: LocalNodes, one_is_closed: &CancellationToken) -> Option<Arc<LocalNode>> {
    let (stopping, poison) = (node.clone(), node.cluster.engine().disk().poison().clone());
    let stopped = spawn(async move { stopping.stop(&nodes).await });
    let hangs = async {
        one_is_closed.cancelled().await;
        let end = Instant::now() + LAG_MAX;
        while poison.write_wait() < WRITE_WAIT_MAX && Instant::now() < end {
            sleep(LOOK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        _ = stopped => one_is_closed.cancel(),
        () = hangs => {
            tracing::warn!(disk = %node.data_dir.display(), "a disk does not answer, and is not closed");
            return None;
        }
    }
    (!poison.has_pending_calls()).then_some(node)
}
