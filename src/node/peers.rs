//! Connections between the nodes of this process and the other nodes of their cluster.
//! Owns: the common peer port, and when a node begins to answer there: after the groups on its disk are open, but
//! before it waits for any other node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use onggi_cluster::ClusterNetwork;
use onggi_cluster::id::NodeId;
use onggi_cluster::peer::{
    AddressBook, Handler, Handlers, LocalNodes, Mesh, MeshOptions, Method, Neighbours, PeerEntry, PeerLimits,
};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Part;
use crate::node::identity::{EstablishedIdentity, PeerFiles};

pub struct PeerPort {
    listener: TcpListener,
}

pub struct OpenPeers {
    /// The cluster's access to the connections.
    pub network: ClusterNetwork,
    /// The connections themselves, which present the node's certificate.
    pub mesh: Mesh,
    /// Tasks that serve the connections. They stop last.
    pub part: Part,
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

    /// Accepts connections for all nodes of this process, each as soon as it answers.
    pub fn listen(self, nodes: LocalNodes) -> Part {
        let mut part = Part::new();
        let handshake = PeerLimits::default().handshake;
        part.spawn("peer listener", |stop| nodes.listen(self.listener, handshake, stop));
        part
    }
}

/// Opens the connections of one node of this process.
pub fn open(
    data_dir: &Path,
    established: &EstablishedIdentity,
    nodes: &LocalNodes,
    reports: impl Handler,
) -> Result<OpenPeers> {
    let identity = &established.identity;
    let addresses = AddressBook::new(established.peers.clone());
    let mesh = Mesh::new(MeshOptions {
        node: identity.node,
        cluster: identity.cluster,
        disk: identity.disk,
        release: env!("CARGO_PKG_VERSION").to_owned(),
        credentials: identity.credentials.clone(),
        book: addresses.clone(),
        limits: PeerLimits::default(),
    })?;
    let mut part = Part::new();
    let changes = addresses.subscribe();
    let files = PeerFiles::new(data_dir);
    part.spawn("address book", |stop| keep_addresses(files, changes, stop));
    let calls = mesh.clone();
    part.spawn("peer connections", |stop| calls.run(stop));
    let (answers, here, stop) = (mesh.clone(), nodes.clone(), part.stop.clone());
    let serve = Box::new(move |handlers: Handlers| {
        here.open(&answers, handlers.with(Method::HOST_REPORT, reports), stop);
        Ok(())
    });
    let peers = Arc::new(Neighbours::new(mesh.clone(), nodes.clone()));
    Ok(OpenPeers { network: ClusterNetwork { peers, addresses, serve }, mesh, part })
}

/// Saves the addresses of the other nodes. After a crash, a node must know which nodes to admit, and the records on its
/// disk may be older than their joining.
async fn keep_addresses(
    files: PeerFiles,
    mut changes: watch::Receiver<BTreeMap<NodeId, PeerEntry>>,
    stop: CancellationToken,
) {
    while let Some(Ok(())) = stop.run_until_cancelled(changes.changed()).await {
        let nodes = changes.borrow_and_update().clone();
        // A blocking write is acceptable, because the file is small and changes rarely.
        if let Err(error) = files.keep_nodes(nodes.into_iter()) {
            tracing::error!(error = format!("{error:#}"), "cannot save the addresses of the other nodes");
        }
    }
}
