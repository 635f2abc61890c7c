//! The founder records node 1, the certificate authority and the groups, at every start until all of this is done. A
//! store that began with one node does so at its next start, so that it can grow.

use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_types::format::Level;

use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::format_level;
use crate::id::{ClusterId, DiskId, GroupId, NodeId};
use crate::membership::Membership;
use crate::metadata::command::Change;
use crate::metadata::key::SystemSpace;
use crate::metadata::master_keys::{self, MasterKeysRecord};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{self, AuthorityRecord, GroupRecord, NewNode, NodeRecord};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::record;
use crate::peer::authority::PeerCredentials;
use crate::store_view::StoreView;

impl Membership {
    /// Records the founder, the certificate authority and the groups. This is idempotent. `authority` is the one that
    /// issued the founder's own certificate.
    pub async fn bootstrap(&self, founder: NewNode, authority: &AuthorityRecord) -> Result<NodeId> {
        let disk = founder.disk;
        let known =
            self.inner.metadata.read(Route::System, move |view| membership::query::node_of_disk(view, &disk)).await?;
        let node = match known {
            Some(record) => record.node,
            None => match self.commit(SystemChange::RegisterFounder { founder }).await? {
                Outcome::NodeAdmitted { node } => node,
                other => return Err(Error::new(ErrorKind::Internal, format!("register the founder: {other:?}"))),
            },
        };
        self.set_authority(authority).await?;
        for group in self.groups_without_record().await? {
            let record = GroupRecord::settled(group, vec![node]);
            let change = SystemChange::SetGroup { record, expected_step: 0 };
            match self.inner.metadata.commit(Change::System(change)).await? {
                // The record is stale if an earlier attempt of the same start has set it.
                Outcome::Done | Outcome::Refused(Refusal::StaleGroup) => {}
                other => {
                    return Err(Error::new(ErrorKind::Internal, format!("cannot record group {}: {other:?}", group.0)));
                }
            }
        }
        Ok(node)
    }

    async fn set_authority(&self, authority: &AuthorityRecord) -> Result<()> {
        let recorded = self.inner.metadata.read(Route::System, membership::query::authority).await?;
        match recorded {
            None => self.commit(SystemChange::SetAuthority { authority: authority.clone() }).await.map(drop),
            Some(recorded) if recorded.certificate == authority.certificate => Ok(()),
            Some(_) => Err(Error::new(
                ErrorKind::Conflict,
                "the certificate authority in the data directory is not the one on record in the cluster",
            )),
        }
    }

    async fn groups_without_record(&self) -> Result<Vec<GroupId>> {
        let read = self.inner.metadata.read(Route::System, |view| {
            let map: Option<PartitionMap> = record(view, &SystemSpace.partition_map())?;
            let known: Vec<GroupId> = membership::query::groups(view)?.into_iter().map(|record| record.group).collect();
            Ok((map, known))
        });
        let (map, known) = read.await?;
        let owner_groups = map.iter().flat_map(|map| map.partitions().iter().map(|partition| partition.group));
        let mut groups: Vec<GroupId> = std::iter::once(GroupId::SYSTEM).chain(owner_groups).collect();
        groups.sort();
        groups.dedup();
        groups.retain(|group| !known.contains(group));
        Ok(groups)
    }
}

// The identity of this node according to its files, before the cluster can be asked.

#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub disk: DiskId,
    pub credentials: PeerCredentials,
}

// The records about membership in this disk's copy of the system group, read before the group is opened. The copy may
// be out of date, but everything in it was true at some time.

#[derive(Debug)]
pub struct MembershipRecords {
    pub authority: Option<AuthorityRecord>,
    pub master_keys: Option<MasterKeysRecord>,
    /// The node that was admitted with this disk.
    pub node: Option<NodeRecord>,
    /// Includes removed nodes.
    pub nodes: Vec<NodeRecord>,
}

impl MembershipRecords {
    /// Reads the records from the local store. Blocks.
    pub fn read(store: &MetadataStore, disk: &DiskId) -> Result<Self> {
        let view = StoreView::new(store.snapshot());
        // This is checked first, because unknown formats would cause a less clear error.
        format_level::check(Level::NEWEST, membership::query::levels(&view)?.cluster)?;
        Ok(Self {
            authority: membership::query::authority(&view)?,
            master_keys: master_keys::stored_record(&view)?,
            node: membership::query::node_of_disk(&view, disk)?,
            nodes: membership::query::nodes(&view)?,
        })
    }
}

impl Membership {
    /// Commits a change of membership. A refusal becomes a `Conflict` error that says what to do.
    pub(crate) async fn commit(&self, change: SystemChange) -> Result<Outcome> {
        match self.inner.metadata.commit(Change::System(change)).await? {
            Outcome::Refused(refusal) => Err(Error::new(ErrorKind::Conflict, refusal.to_string())),
            outcome => Ok(outcome),
        }
    }
}
