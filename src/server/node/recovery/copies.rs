//! Keeps a copy of a running node, such as a cloned machine, from taking the original's place when the original
//! restarts.
//!
//! This module writes and checks the marker file `peer/is-a-copy`. `onggi_cluster::peer` refuses the second connection
//! of a node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Error, Result, anyhow, ensure};
use onggi_cluster::Cluster;
use onggi_config::private_file;
use tokio::time::{Instant, sleep};

/// How long peers must refuse this node before it counts as a copy. A node that has crashed is refused too, until its
/// old connections have been silent for some seconds.
const REFUSED_FOR: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Each check visits all peers. While none of them refuses this node, the pause grows by an interval for this many.
const PEERS_PER_INTERVAL: usize = 128;

pub fn check_not_marked(data_dir: &Path) -> Result<()> {
    ensure!(!marker_path(data_dir).exists(), refusal(data_dir));
    Ok(())
}

/// Waits until other nodes have reported for `REFUSED_FOR` that this node is already running. Then marks the directory
/// as a copy, and returns the error to exit with.
pub async fn wait_until_detected(cluster: &Cluster, data_dir: &Path) -> Error {
    let mut since = Instant::now();
    while since.elapsed() < REFUSED_FOR {
        sleep(POLL_INTERVAL).await;
        let peers = cluster.peer_addresses();
        let mut peer_errors = peers.iter().filter_map(|(other, _)| cluster.last_peer_error(*other));
        if !peer_errors.any(|peer_error| peer_error.is_already_running) {
            sleep(POLL_INTERVAL * (peers.len() / PEERS_PER_INTERVAL) as u32).await;
            since = Instant::now();
        }
    }
    match private_file::replace(&marker_path(data_dir), "") {
        Ok(()) => anyhow!(refusal(data_dir)),
        Err(error) => anyhow!(error).context("this disk is already running elsewhere, and this copy cannot be marked"),
    }
}

fn refusal(data_dir: &Path) -> String {
    format!(
        "{} is a copy: the same disk was already running elsewhere. Empty it, which loses any write that only it has, and \
         join as a new disk. If it is the original, stop the other one for good, and remove {}",
        data_dir.display(),
        marker_path(data_dir).display()
    )
}

fn marker_path(data_dir: &Path) -> PathBuf {
    data_dir.join("peer").join("is-a-copy")
}
