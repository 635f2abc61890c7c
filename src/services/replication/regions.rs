//! The region service manages the records of other clusters, and how they are added. `region_api` handles the
//! connections to them, and the sender of versions decides what is sent.

use std::time::Duration;

use onggi_cluster::id::{ClusterId, TokenId};
use onggi_cluster::membership::{Membership, RegionInvitation};
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::membership::{self, NodeRecord, NodeState};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::region::{
    self, AccountsReport, NewRegion, RegionAccountsRecord, RegionRecord, RegionUpdate,
};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::peer::authority::PeerCredentials;

use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

#[derive(Clone)]
pub struct RegionService {
    metadata: MetadataAccess,
    membership: Membership,
}

/// This cluster and the other regions, as one consistent snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Regions {
    /// The name of this cluster.
    pub cluster_name: String,
    /// Active nodes of this cluster.
    pub nodes: Vec<NodeRecord>,
    pub others: Vec<RegionRecord>,
}

/// The agreement with a region about replicating users, and its progress.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionAccounts {
    pub record: RegionAccountsRecord,
    /// Whether the region has received every change.
    pub is_in_sync: bool,
}

impl RegionService {
    pub(crate) fn new(metadata: MetadataAccess, membership: Membership) -> Self {
        Self { metadata, membership }
    }

    /// Creates a token for another region, which cannot be shown again.
    pub async fn invite(&self, lifetime: Duration) -> Result<RegionInvitation> {
        Ok(self.membership.invite_region(lifetime).await?)
    }

    pub async fn regions(&self) -> Result<Regions> {
        let read = self.metadata.read_system(|view| {
            let cluster_name = account::query::cluster(view)?.map(|cluster| cluster.name).unwrap_or_default();
            let mut nodes = membership::query::nodes(view)?;
            nodes.retain(|node| node.state == NodeState::Active);
            Ok(Regions { cluster_name, nodes, others: region::query::regions(view)? })
        });
        read.await
    }

    pub async fn region(&self, name: &str) -> Result<RegionRecord> {
        let name = name.to_owned();
        let record = self.metadata.read_system(move |view| region::query::region(view, &name)).await?;
        record.ok_or(Error::Refused(Refusal::NoSuchRegion))
    }

    pub async fn add(&self, region: NewRegion) -> Result<()> {
        self.metadata.commit_system(SystemChange::AddRegion { region }).await.map(drop)
    }

    /// Adds a region, and invalidates its token.
    pub async fn admit(&self, token: TokenId, region: NewRegion) -> Result<()> {
        self.metadata.commit_system(SystemChange::AdmitRegion { token, region }).await.map(drop)
    }

    pub async fn update(&self, name: &str, update: RegionUpdate) -> Result<()> {
        self.metadata.commit_system(SystemChange::UpdateRegion { name: name.to_owned(), update }).await.map(drop)
    }

    /// Returns what was agreed about users with a region, if anything.
    pub async fn accounts(&self, name: &str) -> Result<Option<RegionAccounts>> {
        let name = name.to_owned();
        let read = self.metadata.read_system(move |view| {
            let revision = region::query::accounts_revision(view)?;
            let record = region::query::region_accounts(view, &name)?;
            // A region that does not answer may come back in an earlier state.
            let is_in_sync = |report: &AccountsReport| report.sent_revision == revision && report.refusal.is_empty();
            Ok(record.map(|record| RegionAccounts { is_in_sync: is_in_sync(&record.report), record }))
        });
        read.await
    }

    /// Sets in which directions users are mirrored.
    pub async fn agree_accounts(&self, name: &str, sends: bool, receives: bool) -> Result<()> {
        let agree = SystemChange::AgreeAccounts { region: name.to_owned(), sends, takes: receives };
        self.metadata.commit_system(agree).await.map(drop)
    }

    pub async fn remove(&self, name: &str) -> Result<()> {
        self.metadata.commit_system(SystemChange::RemoveRegion { name: name.to_owned() }).await.map(drop)
    }

    /// Returns the credentials that a node of this cluster presents to other regions.
    pub async fn credentials(&self) -> Result<PeerCredentials> {
        Ok(self.membership.region_credentials().await?)
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.membership.cluster_id()
    }
}
