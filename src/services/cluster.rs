//! The cluster service manages nodes and the tokens with which they join. `apply` decides whether a change leaves
//! enough redundancy, and placement moves the groups.

use std::time::Duration;

use onggi_cluster::id::{HostId, NodeId, TokenId};
use onggi_cluster::membership::KeyState;
use onggi_cluster::membership::{Invitation, Membership};
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::membership::{self, GroupRecord, JoinTokenRecord, NodeRecord, NodeUpdate};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::metadata::volume::{self, VolumeRecord};

use super::error::{Error, Result};
use super::metadata_access::MetadataAccess;

#[derive(Clone)]
pub struct ClusterService {
    pub(crate) metadata: MetadataAccess,
    membership: Membership,
}

/// The nodes of the cluster and the placement of its groups, as one consistent snapshot.
#[derive(Clone, Debug)]
pub struct Layout {
    pub name: String,
    /// Includes removed nodes.
    pub nodes: Vec<NodeRecord>,
    pub groups: Vec<GroupRecord>,
    pub volumes: Vec<VolumeRecord>,
}

impl ClusterService {
    pub async fn master_key_state(&self) -> Result<KeyState> {
        Ok(self.membership.master_key_state().await?)
    }

    pub async fn begin_key_change(&self, new: &MasterKey) -> Result<()> {
        Ok(self.membership.begin_key_change(new).await?)
    }

    pub async fn finish_key_change(&self) -> Result<()> {
        Ok(self.membership.finish_key_change().await?)
    }

    pub(super) fn new(metadata: MetadataAccess, membership: Membership) -> Self {
        Self { metadata, membership }
    }

    /// Creates a join token, which cannot be shown again.
    pub async fn invite(&self, lifetime: Duration, zone: Option<String>) -> Result<Invitation> {
        Ok(self.membership.invite(lifetime, zone).await?)
    }

    pub async fn join_tokens(&self) -> Result<Vec<JoinTokenRecord>> {
        self.metadata.read_system(membership::query::join_tokens).await
    }

    pub async fn revoke_token(&self, token: TokenId) -> Result<()> {
        self.metadata.commit_system(SystemChange::RevokeJoinToken { token }).await.map(drop)
    }

    pub async fn layout(&self) -> Result<Layout> {
        self.metadata.read_system(read_layout).await
    }

    /// Returns the layout from this node's own copy, which may be stale. It serves requests while no majority answers.
    pub async fn layout_from_local_copy(&self) -> Result<Layout> {
        self.metadata.read_system_local_copy(read_layout).await
    }

    pub async fn node(&self, node: NodeId) -> Result<NodeRecord> {
        let record = self.metadata.read_system(move |view| membership::query::node(view, node)).await?;
        record.ok_or(Error::Refused(Refusal::NoSuchNode))
    }

    /// Updates all nodes of the host that were not removed, or none of them.
    pub async fn update_host(&self, host: HostId, update: NodeUpdate) -> Result<()> {
        self.metadata.commit_system(SystemChange::UpdateHost { host, update }).await.map(drop)
    }

    pub async fn update_node(&self, node: NodeId, update: NodeUpdate) -> Result<()> {
        self.metadata.commit_system(SystemChange::UpdateNode { node, update }).await.map(drop)
    }
}

fn read_layout(view: &dyn MetadataView) -> onggi_cluster::Result<Layout> {
    let name = account::query::cluster(view)?.map(|cluster| cluster.name).unwrap_or_default();
    let nodes = membership::query::nodes(view)?;
    let groups = membership::query::groups(view)?;
    Ok(Layout { name, nodes, groups, volumes: volume::volumes(view)? })
}
