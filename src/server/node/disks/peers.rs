//! Connections between the nodes of this process and the other nodes of their cluster, on one common peer port. A node
//! begins to answer there after the groups on its disk are open, but before it waits for any other node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use onggi_admission::memory::MemoryPlan;
use onggi_cluster::ClusterNetwork;
use onggi_cluster::id::NodeId;
use onggi_cluster::membership::NodeIdentity;
use onggi_cluster::peer::{
    AddressBook, Handler, Handlers, InProcessTransport, Liveness, LocalNodes, Mesh, MeshOptions, Method, PeerEntry,
    PeerLimits,
};
use onggi_config::cluster::AddressChange;
use onggi_tasks::jobs::Jobs;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::disks::host::HostParts;
use crate::startup::identity::{EstablishedIdentity, PeerFiles};

pub struct PeerPort {
    listener: TcpListener,
}

pub struct OpenPeers {
    /// The cluster's access to the connections.
    pub network: ClusterNetwork,
    /// The connections themselves, which present the node's certificate.
    pub mesh: Mesh,
    /// Jobs that serve the connections. They stop last.
    pub jobs: Jobs,
}

impl PeerPort {
    pub async fn bind(address: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("cannot listen on {address}: if another process uses it, choose another address with --peer-listen")
        })?;
        Ok(Self { listener })
    }

    pub fn address(&self) -> Result<SocketAddr> {
        self.listener.local_addr().context("address of the peer port")
    }

    /// Accepts connections for all nodes of this process. Each node is reachable as soon as it is open.
    pub fn listen(self, nodes: LocalNodes) -> Jobs {
        let jobs = Jobs::default();
        let handshake = PeerLimits::default().handshake_timeout;
        jobs.spawn_vital("peer listener", |stop| nodes.listen(self.listener, handshake, stop));
        jobs
    }
}

/// Returns the addresses of the other nodes. `moves` apply only until the cluster has recorded this node's move, so that a
/// leftover setting does no harm, even if the machines move again.
pub fn address_book(established: &EstablishedIdentity, own_address: &str, moves: &[AddressChange]) -> AddressBook {
    let mut entries = established.peers.clone();
    let mut moved = Vec::new();
    let is_recorded = |address: &str| established.recorded_address.as_deref() == Some(address);
    // An address is both old and new if machines swap their addresses.
    let has_moved =
        moves.iter().any(|change| is_recorded(&change.new.0)) && !moves.iter().any(|change| is_recorded(&change.old.0));
    if !is_recorded(own_address) && !has_moved {
        for (node, entry) in &mut entries {
            // An earlier start may have saved the new address, while the records still have the old one.
            let match_by_new_address = || moves.iter().find(|change| change.new.0 == entry.address);
            if let Some(change) =
                moves.iter().find(|change| change.old.0 == entry.address).or_else(match_by_new_address)
            {
                entry.address.clone_from(&change.old.0);
                moved.push((*node, &change.new.0));
            }
        }
    }
    let book = AddressBook::new(entries);
    moved.into_iter().for_each(|(node, address)| book.announce(node, address));
    book
}

pub fn mesh(identity: &NodeIdentity, book: AddressBook, limits: PeerLimits, liveness: Liveness) -> Result<Mesh> {
    Ok(Mesh::new(MeshOptions {
        node: identity.node,
        cluster: identity.cluster,
        disk: identity.disk,
        release: env!("CARGO_PKG_VERSION").to_owned(),
        credentials: identity.credentials.clone(),
        book,
        limits,
        liveness,
    })?)
}

/// Opens the connections of one node of this process.
pub fn open(
    data_dir: &Path,
    identity: &NodeIdentity,
    addresses: AddressBook,
    parts: &HostParts,
    reports: impl Handler,
    memory: &MemoryPlan,
) -> Result<OpenPeers> {
    let nodes = &parts.nodes;
    let fence = parts.system.survivor().fence.clone();
    let defaults = PeerLimits::default();
    let limits = PeerLimits { bulk_bytes_max: memory.for_peers(defaults.bulk_bytes_max), ..defaults };
    let mesh = mesh(identity, addresses.clone(), limits, parts.this_host.liveness().clone())?;
    let jobs = Jobs::default();
    let mut changes = addresses.subscribe();
    let files = PeerFiles::new(data_dir);
    // `cluster.new_addresses` has changed the book already.
    if files.nodes().is_ok_and(|saved| !saved.is_empty() && saved != *changes.borrow()) {
        changes.mark_changed();
    }
    jobs.spawn("address book", changes, move |changes, stop| save_addresses(files.clone(), changes, stop));
    jobs.spawn("peer connections", mesh.clone(), Mesh::run);
    let serving_mesh = mesh.clone();
    let local_nodes = nodes.clone();
    let stop = jobs.stop_token().clone();
    let peers = fence.guard(Arc::new(InProcessTransport::new(mesh.clone(), nodes.clone())));
    let serve = Box::new(move |handlers: Handlers| {
        local_nodes.open(&serving_mesh, handlers.with(Method::HOST_REPORT, reports).with_fence(fence), stop);
        Ok(())
    });
    Ok(OpenPeers { network: ClusterNetwork { peers, addresses, serve }, mesh, jobs })
}

/// Saves the addresses of the other nodes whenever they change. After a crash, a node must know which nodes to admit,
/// and the records on its disk may predate their joining.
async fn save_addresses(
    files: PeerFiles,
    mut changes: watch::Receiver<BTreeMap<NodeId, PeerEntry>>,
    stop: CancellationToken,
) {
    while let Some(Ok(())) = stop.run_until_cancelled(changes.changed()).await {
        let nodes = changes.borrow_and_update().clone();
        // A blocking write is acceptable, because the file is small and changes rarely.
        if let Err(error) = files.save_nodes(nodes.into_iter()) {
            tracing::error!(error = format!("{error:#}"), "cannot save the addresses of the other disks");
        }
    }
}
