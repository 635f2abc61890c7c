//! Turns a configuration and a data directory into a member of the cluster: joining, adding a disk, and describing the
//! node.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use onggi_cluster::ThisHost;
use onggi_cluster::id::{DiskId, NodeId};
use onggi_cluster::membership::{
    Announcement, JoinRequest, JoinToken, Membership, MembershipRecords, NodeIdentity, is_loopback,
};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::membership::NewNode;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_cluster::peer::InvitedCall;
use onggi_config::Config;
use onggi_config::setting::HostPort;
use onggi_services::Secret;
use onggi_storage_engine::StorageEngine;
use onggi_types::format::Record;

use crate::disks::devices;
use crate::startup::identity::PeerFiles;
use crate::startup::identity::{self, EstablishedIdentity, OpenDisk};
use crate::startup::join::{self, Invited, RetryPolicy};
use crate::startup::options::BoundAddresses;

/// Timeout of a join request. A member that works answers within the time of an election of the system group.
const JOIN_TIME_MAX: Duration = Duration::from_secs(10);

/// Joins a cluster at the first start of a data directory, if the configuration names members.
pub async fn join_if_requested(
    config: &Config,
    data_dir: &Path,
    bound: BoundAddresses,
    token: Option<&Secret>,
) -> Result<()> {
    if config.cluster.join.is_empty() {
        // An operator who gives a token does not want to create a new cluster.
        ensure!(
            token.is_none(),
            "a join token is given, but no member to join: name one with --join, or in `cluster.join`"
        );
        return Ok(());
    }
    let token = token.context("--join requires ONGGI_JOIN_TOKEN or --join-token at the first start of a machine")?;
    let token = JoinToken::parse(token.expose())?;
    check_advertised_address(config, &bound.advertised_addresses(&config.cluster).peer).await?;
    let call = async |disk: DiskId, request: Bytes| {
        let call_one = async |member: &HostPort, request: Bytes| {
            let call = InvitedCall {
                address: &member.0,
                cluster: token.cluster,
                credentials: &token.credentials,
                disk,
                release: env!("CARGO_PKG_VERSION"),
            };
            call.join(vec![request], JOIN_TIME_MAX).await
        };
        join::call_any_member(&config.cluster.join, &request, &RetryPolicy::default(), call_one).await
    };
    let describe = |disk| NewNode { weight: first_weight(config, data_dir), ..describe(config, bound, disk) };
    let joined =
        join::join(data_dir, &Invited::from_token(&token), describe, call).await.context("join the cluster")?;
    let node = joined.node.0;
    let cluster = joined.cluster_name;
    let nodes = joined.nodes.len();
    tracing::info!(node, cluster, nodes, "joined");
    Ok(())
}

/// Fails if this node advertises a loopback address although a member is on another machine.
async fn check_advertised_address(config: &Config, own_address: &str) -> Result<()> {
    if !is_loopback(own_address) {
        return Ok(());
    }
    for member in &config.cluster.join {
        // A host that cannot be resolved is reported when it is called.
        let Ok(addresses) = tokio::net::lookup_host(&member.0).await else { continue };
        let is_remote = addresses.into_iter().all(|address| !address.ip().to_canonical().is_loopback());
        ensure!(
            !is_remote,
            "this machine tells others to connect to {own_address}, a loopback address, but {} is on another machine: set \
             `cluster.peer_listen`, and set `cluster.peer_advertise` to the HOST:PORT at which others reach this machine. \
             The token is still valid",
            member.0
        );
    }
    Ok(())
}

/// Adds a disk to a process that already has a running member, whose identity is `sibling`.
pub async fn add_disk(
    config: &Config,
    data_dir: &Path,
    bound: BoundAddresses,
    sibling: &NodeIdentity,
    membership: &Membership,
    host: &ThisHost,
) -> Result<NodeId> {
    let invited = Invited { cluster: sibling.cluster, authority: sibling.credentials.authority.clone() };
    let call = async |_: DiskId, request: Bytes| {
        let admitted = membership.admit_disk(sibling.node, JoinRequest::from_bytes(&request)?).await?;
        Ok(admitted.to_bytes())
    };
    let describe = |disk: DiskId| {
        host.note_kind(disk, devices::kind_of(config, data_dir));
        NewNode { weight: first_weight(config, data_dir), ..describe(config, bound, disk) }
    };
    let joined = join::join(data_dir, &invited, describe, call).await?;
    tracing::info!(node = joined.node.0, disk = %data_dir.display(), "a disk was added");
    Ok(joined.node)
}

/// Returns the weight with which a disk joins. A metadata disk joins with weight 0 and gets its weight when it reports
/// its kind, so that it never counts as a disk for volumes.
fn first_weight(config: &Config, data_dir: &Path) -> u32 {
    if config.storage.kind_of(data_dir) == Some(DiskKind::Metadata) { 0 } else { config.cluster.weight.get() }
}

pub fn establish(data_dir: &Path, engine: &StorageEngine, master_key: &MasterKeys) -> Result<EstablishedIdentity> {
    let identity = engine.disk().identity();
    let recorded =
        MembershipRecords::read(engine.metadata_store(), &identity.disk).context("read the recorded nodes")?;
    let now_ms = engine.environment().clock.unix_ms();
    identity::establish(data_dir, &OpenDisk { identity, recorded, master_key, now_ms })
}

/// Returns how this node describes itself to the cluster.
pub fn describe(config: &Config, bound: BoundAddresses, disk: DiskId) -> NewNode {
    NewNode {
        disk,
        addresses: bound.advertised_addresses(&config.cluster),
        zone: config.cluster.zone.clone(),
        weight: config.cluster.weight.get(),
        release: env!("CARGO_PKG_VERSION").to_string(),
    }
}

/// Returns the announcement that the node sends to the other nodes at each start.
pub fn announcement(node: &NewNode) -> Announcement {
    Announcement { disk: node.disk, addresses: node.addresses.clone(), release: node.release.clone() }
}

/// Fails if a member is started with a join token of another cluster. A leftover token of its own cluster does no harm.
pub fn check_invited_by_own_cluster(config: &Config, data_dir: &Path, token: &Secret) -> Result<()> {
    let (Ok(token), Some(stored)) = (JoinToken::parse(token.expose()), PeerFiles::new(data_dir).load()?) else {
        return Ok(());
    };
    ensure!(
        config.cluster.join.is_empty() || token.cluster == stored.identity.cluster,
        "{} has a store of its own, and cannot join another cluster: use an empty directory, or start without the token",
        data_dir.display()
    );
    Ok(())
}

/// Returns the message for the operator of a node that was refused permanently.
pub fn removal_message(reason: &str) -> String {
    format!("{reason}; to join as a new disk, start with an empty data directory, --join and a token")
}
