//! The replication service manages the rules that say which buckets receive copies of a bucket's versions
//! (docs/internals/regions.md). It checks who may set rules, and validates their destinations. The S3 API parses the
//! rules, and the cluster's `apply` matches them against versions.

pub mod mirrors;
pub mod outbox;
pub mod regions;

use std::collections::HashSet;

use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::region;
use onggi_cluster::metadata::replication::{self, Destination, ReplicationRule, SetReplication};
use onggi_cluster::metadata::system_change::SystemChange;

use super::error::{Error, Result};
use super::metadata_access::MetadataAccess;
use super::name::BucketName;
use crate::access::principal::Principal;
use crate::objects::bucket_view;
use crate::remotes::Places;

#[derive(Clone)]
pub struct ReplicationService {
    metadata: MetadataAccess,
    places: Places,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ReplicationRules {
    /// The role as the client sent it. It has no effect, because copies are made with the permissions of the bucket's
    /// owner.
    pub role: String,
    pub rules: Vec<ReplicationRule>,
}

/// Reason why a bucket cannot be the destination of a rule, in the words of Amazon S3 if it has a message for this.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DestinationFault {
    #[error("Destination bucket must exist.")]
    Missing,
    #[error("Destination bucket must have versioning enabled.")]
    NotVersioned,
    #[error("Destination bucket cannot be the same as the source bucket.")]
    IsSource,
    #[error("There is no region named {0}: an operator can add it with `onggi admin region add`.")]
    NoSuchRegion(String),
    #[error("There is no remote named {0}: an operator can add it with `onggi admin remote add`.")]
    NoSuchRemote(String),
    #[error("The remote {0} is read-only.")]
    ReadOnlyRemote(String),
    #[error(
        "No remote named {0} is assigned to this bucket: an operator can assign it with `onggi admin remote mirror`."
    )]
    RemoteNotAssigned(String),
}

impl ReplicationService {
    pub(super) fn new(metadata: MetadataAccess, places: Places) -> Self {
        Self { metadata, places }
    }

    /// Returns the bucket's replication rules, or `None` if it has none.
    pub async fn rules(&self, principal: &Principal, bucket: &BucketName) -> Result<Option<ReplicationRules>> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, |view, owner, bucket| {
                replication::query::replication(view, owner, bucket.id)
            })
            .await?;
        Ok(in_bucket.found.map(|record| ReplicationRules { role: record.role, rules: record.rules }))
    }

    /// Replaces all rules of the bucket. Only with `is_admin` may they name a remote that is not assigned to it yet.
    pub async fn set_rules(
        &self,
        principal: &Principal,
        name: &BucketName,
        rules: ReplicationRules,
        is_admin: bool,
    ) -> Result<()> {
        let source = self.metadata.read_bucket(principal, name, |_, _, _| Ok(())).await?;
        if !rules.rules.iter().all(ReplicationRule::is_mirror) {
            require_versioning(&source.bucket, Error::Refused(Refusal::NotVersioned))?;
        }
        let destinations: HashSet<&Destination> = rules.rules.iter().map(|rule| &rule.destination).collect();
        for destination in destinations.iter().filter(|destination| destination.remote().is_none()) {
            self.check_destination(principal, &source.bucket, destination).await?;
        }
        for remote in destinations.into_iter().filter_map(Destination::remote).collect::<Vec<_>>() {
            Box::pin(self.check_remote(&principal.credential_check, name, remote, is_admin)).await?;
        }
        // An older release would ignore the class.
        if rules.rules.iter().any(|rule| rule.storage_class.as_ref().is_some_and(|class| class != "STANDARD")) {
            self.metadata.require_level(StorageClass::NAMED_LEVEL).await?;
        }
        // The mark comes first, so that the rules are never ignored.
        let mark = SystemChange::MarkReplicated { user: principal.user, bucket: source.bucket.id };
        self.metadata.commit_system(mark).await?;
        let set = SetReplication { bucket: source.bucket.id, role: rules.role, rules: rules.rules };
        self.metadata
            .commit(&principal.credential_check, source.owner, OwnerChange::SetReplication(set))
            .await
            .map(drop)
    }

    /// Removes all rules of the bucket, if there are any.
    pub async fn remove_rules(&self, principal: &Principal, name: &BucketName) -> Result<()> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, name, |view, owner, bucket| replication::query::replication(view, owner, bucket.id))
            .await?;
        if in_bucket.found.is_none() {
            return self.metadata.share_settings(in_bucket.space()).await;
        }
        let set = SetReplication { bucket: in_bucket.bucket.id, role: String::new(), rules: Vec::new() };
        self.metadata
            .commit(&principal.credential_check, in_bucket.owner, OwnerChange::SetReplication(set))
            .await
            .map(drop)
    }

    async fn check_destination(
        &self,
        principal: &Principal,
        source: &BucketRecord,
        destination: &Destination,
    ) -> Result<()> {
        if !destination.region.is_empty() {
            return self.check_region(&destination.region).await;
        }
        if destination.bucket == source.name {
            return Err(DestinationFault::IsSource.into());
        }
        let name = BucketName::parse(&destination.bucket)?;
        match self.metadata.read_bucket(principal, &name, |_, _, _| Ok(())).await {
            Ok(found) => require_versioning(&found.bucket, DestinationFault::NotVersioned.into()),
            Err(Error::Refused(Refusal::NoSuchBucket)) => Err(DestinationFault::Missing.into()),
            Err(error) => Err(error),
        }
    }

    async fn check_region(&self, name: &str) -> Result<()> {
        let region_name = name.to_owned();
        let known = self.metadata.read_system(move |view| region::query::region(view, &region_name)).await?;
        known.map(drop).ok_or_else(|| DestinationFault::NoSuchRegion(name.to_owned()).into())
    }
}

/// Fails if the bucket does not have versioning. A drive has revisions instead, which no rule can send or receive.
fn require_versioning(bucket: &BucketRecord, missing: Error) -> Result<()> {
    match bucket.versioning {
        Versioning::Enabled => Ok(()),
        _ if bucket_view::is_drive(bucket) => Err(Error::Refused(Refusal::WrongBucketKind)),
        _ => Err(missing),
    }
}
