//! Stops the nodes of the process, without waiting for a disk that hangs.
//!
//! Invariant: a disk that is left open loses nothing, just as in a crash. No disk is given up on until at least one
//! other disk has been closed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{LocalBoxFuture, join_all};
use onggi_cluster::peer::LocalNodes;
use onggi_tasks::{spawn, spawn_blocking};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::disks::host::Host;
use crate::disks::local_node::LocalNode;
use crate::disks::roster::Roster;
use crate::startup::options;

/// A disk is left open once a write has waited this long, because the process may soon be killed. The disk may merely
/// be slow.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How much longer than the first closed disk another disk may take to close. This limit is needed because RocksDB's
/// flushes are not among the writes that are timed.
const LAG_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Writes the pending access logs to their buckets. Call it before any node stops, because the writes need a majority
/// of the disks. The future is boxed, so that it is compiled in this crate.
#[inline(never)]
pub fn deliver_access_logs(host: &Host) -> LocalBoxFuture<'_, ()> {
    Box::pin(async move {
        let nodes = host.roster().in_use();
        let region = options::s3(&host.parts().config).region;
        join_all(nodes.iter().map(|node| node.services.access_logs.deliver_all(&region))).await;
    })
}

pub async fn stop_all(roster: &Roster, nodes: &LocalNodes) {
    let first_closed = CancellationToken::new();
    let stops: Vec<_> = roster.in_use().into_iter().map(|node| stop(node, nodes.clone(), &first_closed)).collect();
    let closed: Vec<Arc<LocalNode>> = join_all(stops).await.into_iter().flatten().collect();
    // A thread that waits for a hung disk keeps all files of the process open after its exit. So the other disks are
    // dropped now, because the next process needs their locks.
    if closed.len() < roster.all().len() || !roster.failures().is_empty() {
        for node in closed {
            roster.remove(&node);
            spawn_blocking(move || drop(node));
        }
    }
}

/// Stops a node. Returns the node if it has stopped and no I/O call is still waiting for its disk.
async fn stop(node: Arc<LocalNode>, nodes: LocalNodes, first_closed: &CancellationToken) -> Option<Arc<LocalNode>> {
    let stopping = node.clone();
    let poison = node.cluster.engine().disk().poison().clone();
    let stopped = spawn(async move { stopping.stop(&nodes).await });
    let hangs = async {
        first_closed.cancelled().await;
        let deadline = Instant::now() + LAG_MAX;
        while poison.write_wait() < WRITE_WAIT_MAX && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        Instant::now() >= deadline
    };
    tokio::select! {
        biased;
        _ = stopped => first_closed.cancel(),
        is_certain = hangs => {
            let disk = node.data_dir.display();
            if is_certain {
                tracing::warn!(%disk, "a disk does not answer, and is not closed");
            } else {
                tracing::info!(%disk, "a slow disk is not closed; the next start recovers it");
            }
            return None;
        }
    }
    (!poison.has_pending_calls()).then_some(node)
}
