//! The identity of this node, which is determined before the cluster starts and never changes.
//!
//! This module creates a cluster, and decides whether a data directory belongs to a member or a founder, or must not be
//! started. `join` joins a cluster, and `files` defines the format of the files.
//!
//! Invariants: a directory in which a join was begun never founds a cluster. A node number stays with its disk.

mod files;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail};
use onggi_cluster::clock::FAR_OFF_MS;
use onggi_cluster::id::NodeId;
use onggi_cluster::membership::{MembershipRecords, NodeIdentity};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::membership::{AuthorityRecord, NodeRecord, NodeState};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::peer::PeerEntry;
use onggi_cluster::peer::authority::{Authority, PeerCredentials};
use onggi_storage_engine::disk;

pub use files::{NewIdentity, PeerFiles};

/// The age at which a certificate is renewed: two thirds of its lifetime.
const RENEW_AFTER_MS: u64 = 243 * 24 * 60 * 60 * 1000;

pub struct EstablishedIdentity {
    pub identity: NodeIdentity,
    /// The certificate authority of the cluster, if this node founded it. It is sent to the cluster at every start,
    /// until the cluster has recorded it.
    pub founding_authority: Option<AuthorityRecord>,
    /// Whether the master key is still the cluster's key. With a different key, encrypted data would be read as
    /// garbage.
    pub has_cluster_key: bool,
    /// Addresses of the other nodes as far as this disk knows them: from the file, or else from its records.
    pub peers: BTreeMap<NodeId, PeerEntry>,
    /// The node's own peer address in its records.
    pub recorded_address: Option<String>,
}

/// An open disk: its identity, and what its records say.
pub struct OpenDisk<'a> {
    pub identity: &'a disk::Identity,
    pub recorded: MembershipRecords,
    pub master_key: &'a MasterKeys,
    pub now_ms: u64,
}

/// Returns the identity of the node that a data directory belongs to, whether it runs or not. Fails if there is none.
pub fn load_identity(data_dir: &Path) -> Result<NodeIdentity> {
    let stored = PeerFiles::new(data_dir).load()?;
    let stored =
        stored.with_context(|| format!("{} is not the data directory of a member of a cluster", data_dir.display()))?;
    Ok(stored.identity)
}

/// Returns the identity of this node from its files or, if they are lost, from its records. If there are neither, the
/// node founds a cluster.
pub fn establish(data_dir: &Path, disk: &OpenDisk<'_>) -> Result<EstablishedIdentity> {
    let files = PeerFiles::new(data_dir);
    check_not_removed(disk.recorded.node.as_ref())?;
    let recorded_address = disk.recorded.node.as_ref().map(|node| node.peer_address.clone());
    if let Some(stored) = files.load()? {
        check_disk(&stored.identity, disk, data_dir)?;
        let founding_authority = files.authority()?;
        let sealed = disk.recorded.authority.as_ref().or(founding_authority.as_ref());
        let opens = |authority| Authority::open(disk.identity.cluster, authority, &SecretBox::new(disk.master_key));
        let has_cluster_key = sealed.is_none_or(|authority| opens(authority).is_ok());
        let identity = renew_if_due(&files, stored.identity, stored.issued_ms, disk);
        // The file is written at every change, while the records may be much older. Numbers only rise, so a node that the
        // file lacks was removed if the file has a later one.
        let mut peers = files.nodes()?;
        let last = peers.keys().next_back().copied();
        peers.extend(peer_entries(&disk.recorded.nodes).filter(|(node, _)| Some(*node) > last));
        return Ok(EstablishedIdentity { identity, founding_authority, has_cluster_key, peers, recorded_address });
    }
    match (&disk.recorded.node, &disk.recorded.authority) {
        (Some(node), Some(authority)) => {
            tracing::warn!(node = node.node.0, "the identity files of the disk are lost and will be created again");
            let identity = issue(&files, node.node, authority, disk)?;
            let founding_authority = (node.node == NodeId::FOUNDER).then(|| authority.clone());
            Ok(EstablishedIdentity {
                identity,
                founding_authority,
                has_cluster_key: true,
                peers: peer_entries(&disk.recorded.nodes).collect(),
                recorded_address,
            })
        }
        _ if !disk.recorded.nodes.is_empty() => bail!(
            "the disk in {} holds records of a cluster of which it is not a member; start with an empty data \
             directory, --join and a token",
            data_dir.display()
        ),
        _ if files.join_begun()?.is_some() => bail!(
            "a join was begun in {} and is not finished: start again with the same --join and token, or with an empty \
             data directory",
            data_dir.display()
        ),
        _ => found_cluster(&files, disk),
    }
}

/// Founds a cluster. If this is interrupted, the next start continues it: nothing is valid before the last file is
/// written.
fn found_cluster(files: &PeerFiles, disk: &OpenDisk<'_>) -> Result<EstablishedIdentity> {
    let cluster = disk.identity.cluster;
    let authority = match files.authority()? {
        Some(authority) => authority,
        None => {
            let created = Authority::create(cluster, disk.now_ms)?.seal(&SecretBox::new(disk.master_key))?;
            files.save_authority(&created)?;
            created
        }
    };
    let identity = issue(files, NodeId::FOUNDER, &authority, disk)?;
    Ok(EstablishedIdentity {
        identity,
        founding_authority: Some(authority),
        has_cluster_key: true,
        peers: BTreeMap::new(),
        recorded_address: None,
    })
}

/// Issues a certificate for the key in the files, or for a new one.
fn issue(files: &PeerFiles, node: NodeId, authority: &AuthorityRecord, disk: &OpenDisk<'_>) -> Result<NodeIdentity> {
    let cluster = disk.identity.cluster;
    let key = files.load_or_create_key()?;
    let opened = Authority::open(cluster, authority, &SecretBox::new(disk.master_key))
        .context("open the cluster's certificate authority")?;
    let certificate = opened.issue_node(node, &key.public_key()?, disk.now_ms)?;
    let credentials = PeerCredentials { certificate, key, authority: authority.certificate.clone() };
    let identity = NodeIdentity { node, cluster, disk: disk.identity.disk, credentials };
    files.save(&NewIdentity { identity: &identity, issued_ms: disk.now_ms })?;
    Ok(identity)
}

/// Renews the certificate if two thirds of its lifetime have passed.
fn renew_if_due(files: &PeerFiles, identity: NodeIdentity, issued_ms: u64, disk: &OpenDisk<'_>) -> NodeIdentity {
    let is_due = is_renewal_due(issued_ms, disk.now_ms);
    match &disk.recorded.authority {
        Some(authority) if is_due => match issue(files, identity.node, authority, disk) {
            Ok(renewed) => renewed,
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "the disk's certificate could not be renewed");
                identity
            }
        },
        _ => identity,
    }
}

/// Returns whether a certificate must be renewed. A certificate from the future is renewed too: it was issued by a
/// wrong clock, and nodes of earlier releases refuse it.
pub fn is_renewal_due(issued_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(issued_ms) > RENEW_AFTER_MS || issued_ms.saturating_sub(now_ms) > FAR_OFF_MS
}

/// Returns the members, which may connect to this node and be connected to.
pub fn peer_entries(nodes: &[NodeRecord]) -> impl Iterator<Item = (NodeId, PeerEntry)> {
    let members = nodes.iter().filter(|record| record.state != NodeState::Removed);
    members.map(|record| (record.node, PeerEntry { address: record.peer_address.clone(), disk: record.disk }))
}

/// Fails if the disk already knows that the node was removed. Otherwise the node would wait a long time for peers that
/// do not answer it.
fn check_not_removed(node: Option<&NodeRecord>) -> Result<()> {
    match node {
        Some(node) if node.state == NodeState::Removed => bail!(
            "disk {} was removed from the cluster; to join as a new disk, start with an empty data directory, --join \
             and a token",
            node.node.0
        ),
        _ => Ok(()),
    }
}

fn check_disk(node: &NodeIdentity, disk: &OpenDisk<'_>, data_dir: &Path) -> Result<()> {
    let data_dir = data_dir.display();
    let is_same_cluster = node.cluster == disk.identity.cluster;
    let is_empty = disk.recorded.nodes.is_empty();
    if !is_same_cluster && !is_empty {
        bail!(
            "{data_dir} mixes two clusters: the identity in peer/ belongs to {}, the disk to {}",
            hex::encode(node.cluster),
            hex::encode(disk.identity.cluster)
        );
    }
    if !is_same_cluster || node.disk != disk.identity.disk {
        let number = node.node.0;
        let problem = if is_empty { "this disk is empty" } else { "this is another disk" };
        bail!(
            "{data_dir} has the identity of disk {number} but not its data: {problem}. \
             If the original disk still works, put it back. If it is lost, empty the directory, join as a new disk, \
             and then drain and remove disk {number} (`onggi admin node drain {number}`, `onggi admin node remove \
             {number}`)"
        );
    }
    Ok(())
}

#[cfg(test)]
mod identity_test;
