//! Sets, drains and removes the tiers of storage classes (docs/internals/tiers.md). Only admins reach this service.

use futures::future::BoxFuture;
use onggi_cluster::id::ClusterId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::remote::remote_by_name;
use onggi_cluster::metadata::storage_class::StorageClass;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tier::{TierChange, TierDisks, TierLocation, TierRecord};
use onggi_cluster::tiers::Tiers;
use onggi_cluster::{Error as ClusterError, ErrorKind as ClusterErrorKind};

use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::remotes::{Places, Role};

pub use onggi_cluster::data::TierScan;
pub use onggi_cluster::tiers::{TierGauges, TierStatus};

/// Where an admin wants a class to lie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewLocation {
    /// On the remote with this name.
    Remote(String),
    /// `code` has the data and parity shards. Without it, the tier gets the cheapest code that its disks allow.
    Local { disks: TierDisks, code: Option<(u16, u16)> },
}

#[derive(Clone)]
pub struct TierService {
    metadata: MetadataAccess,
    tiers: Tiers,
    places: Places,
    cluster: ClusterId,
}

impl TierService {
    pub(crate) fn new(metadata: MetadataAccess, tiers: Tiers, places: Places, cluster: ClusterId) -> Self {
        Self { metadata, tiers, places, cluster }
    }

    /// Returns all tiers with what depends on them, and asks their remotes.
    pub async fn list(&self) -> Result<Vec<TierStatus>> {
        Ok(self.tiers.list().await?)
    }

    /// Like `list`, but needs no quorum, and may be some seconds old.
    pub async fn status(&self) -> Vec<TierStatus> {
        self.tiers.status().await
    }

    /// Returns the figures that `watch` has got last.
    pub fn gauges(&self) -> Vec<TierGauges> {
        self.tiers.gauges()
    }

    /// Looks at the tiers regularly, until it is dropped.
    pub fn watch(self) -> BoxFuture<'static, ()> {
        self.tiers.watch()
    }

    /// Returns all tiers without calling their remotes.
    pub async fn records(&self) -> Result<Vec<TierRecord>> {
        Ok(self.tiers.current().await?.tiers)
    }

    pub async fn find(&self, class: StorageClass) -> Result<Option<TierRecord>> {
        Ok(self.tiers.current().await?.by_class(class).cloned())
    }

    /// Creates the tier of a class, or ends its drain. The remote need not answer.
    pub async fn set(&self, class: StorageClass, location: &NewLocation) -> Result<()> {
        let location = self.resolve(class, location).await?;
        self.commit(TierChange::SetTier { class, location }).await
    }

    /// Returns the location that `set` would record, or fails as `set` would.
    pub async fn resolve(&self, class: StorageClass, wanted: &NewLocation) -> Result<TierLocation> {
        self.metadata.require_level(SystemChange::TIERS_LEVEL).await?;
        if class == StorageClass::Standard {
            return Err(Error::Refused(Refusal::InvalidTier));
        }
        let existing = self.find(class).await?.map(|tier| tier.location);
        match (wanted, existing) {
            (NewLocation::Remote(name), _) => self.remote_location(name, existing).await,
            (&NewLocation::Local { disks, code }, None) => Ok(self.tiers.local_location(disks, code).await?),
            (
                NewLocation::Local { disks, code },
                Some(location @ TierLocation::Local { disks: own_disks, data_shards, parity_shards }),
            ) if *disks == own_disks && code.is_none_or(|code| code == (data_shards, parity_shards)) => Ok(location),
            (NewLocation::Local { .. }, Some(_)) => Err(Error::Refused(Refusal::TierExists)),
        }
    }

    async fn remote_location(&self, name: &str, existing: Option<TierLocation>) -> Result<TierLocation> {
        let name = name.to_owned();
        let record = self.metadata.read_system(move |view| remote_by_name(view, &name)).await?;
        let record = record.ok_or(Error::Refused(Refusal::NoSuchRemote))?;
        match existing {
            Some(location @ TierLocation::Remote { remote, .. }) if remote == record.id => Ok(location),
            Some(_) => Err(Error::Refused(Refusal::TierExists)),
            None if record.is_read_only => Err(conflict(format!(
                "the remote is read-only: run `onggi admin remote update {} --writable` first",
                record.name
            ))),
            None => {
                self.places.check(&record, Role::Tier).await?;
                Ok(TierLocation::Remote { remote: record.id, cluster: self.cluster })
            }
        }
    }

    /// Makes the class lie like `STANDARD`, so that its objects leave the tier.
    pub async fn drain(&self, class: StorageClass) -> Result<()> {
        self.existing(class).await?;
        self.commit(TierChange::DrainTier { class }).await
    }

    /// Removes a local tier, or a remote one that is drained and empty. With `is_forced`, its remote need not answer.
    pub async fn remove(&self, class: StorageClass, is_forced: bool) -> Result<()> {
        let tiers = self.tiers.current().await?;
        let tier = tiers.by_class(class).ok_or(Error::Refused(Refusal::NoSuchTier))?;
        let removal = TierChange::RemoveTier { class, epoch: tiers.epoch };
        if tier.remote().is_none() {
            return self.commit(removal).await;
        }
        self.tiers.check_empty(tier, is_forced).await?;
        let marks = self.tiers.marks(tier.id).await?;
        self.commit(removal).await?;
        self.tiers.delete_marks(tier, &marks).await;
        Ok(())
    }

    /// Deletes the orphans of a remote tier.
    pub async fn scan(&self, class: StorageClass) -> Result<TierScan> {
        Ok(self.tiers.scan(&self.remote_tier(class).await?).await?)
    }

    /// Declares that no other copy of this cluster will run, so that it deletes from a remote tier without delay.
    pub async fn claim(&self, class: StorageClass) -> Result<()> {
        Ok(self.tiers.claim(&self.remote_tier(class).await?).await?)
    }

    async fn remote_tier(&self, class: StorageClass) -> Result<TierRecord> {
        let tier = self.existing(class).await?;
        if tier.remote().is_none() {
            return Err(conflict("the tier is on the cluster's own disks, and not on a remote".to_owned()));
        }
        Ok(tier)
    }

    async fn existing(&self, class: StorageClass) -> Result<TierRecord> {
        self.find(class).await?.ok_or(Error::Refused(Refusal::NoSuchTier))
    }

    async fn commit(&self, change: TierChange) -> Result<()> {
        self.metadata.commit_system(SystemChange::ChangeTier(change)).await.map(drop)
    }
}

fn conflict(reason: String) -> Error {
    ClusterError::new(ClusterErrorKind::Conflict, reason).into()
}
