//! The storage class of a new object, and the restore of a version (docs/s3/storage-classes.md). The cluster's job
//! `transitions` moves the bytes.

use std::time::Duration;

use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::lifecycle::DAY_MS;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tier;
use onggi_cluster::metadata::transition::RestoreObject;

use crate::access::principal::Principal;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::name::ObjectTarget;
use crate::objects::ObjectService;

impl MetadataAccess {
    /// Fails unless Amazon S3 has this class, or an admin has configured it.
    pub(crate) async fn require_class(&self, class: StorageClass) -> Result<()> {
        if class.is_amazon() || self.read_system(move |view| Ok(tier::tiers(view)?.by_class(class).is_some())).await? {
            Ok(())
        } else {
            Err(Error::Refused(Refusal::NoSuchClass))
        }
    }
}

impl ObjectService {
    /// Returns the class of a new object. An imported object keeps its class even if that is not configured here.
    pub(super) async fn class_of_new_object(
        &self,
        requested: Option<StorageClass>,
        bucket: &BucketRecord,
        is_imported: bool,
    ) -> Result<StorageClass> {
        let Some(class) = requested else { return Ok(bucket.default_class) };
        if !is_imported && !class.is_amazon() {
            // Boxed, because this future would enlarge that of every write.
            Box::pin(self.metadata.require_class(class)).await?;
        }
        Ok(class)
    }

    /// Brings the bytes of a version back for some days, or for good without `days`. Returns `true` if the version has
    /// its copy already, which then gets a new expiry.
    pub async fn restore(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
        days: Option<u32>,
        short_day: Option<Duration>,
    ) -> Result<bool> {
        let found = self.find(principal, target, version).await?;
        // `apply` would refuse the bucket of a drive for another reason.
        if found.storage_class == StorageClass::Standard {
            return Err(Error::Refused(Refusal::NotArchived));
        }
        let restore = RestoreObject {
            bucket: found.bucket.id,
            key: found.key.as_str().to_owned(),
            version: found.version,
            days,
            day_ms: short_day.map_or(DAY_MS, |day| day.as_millis() as u64),
        };
        let change = OwnerChange::RestoreObject(restore);
        match self.metadata.commit_in_bucket(principal, (found.owner, &found.bucket), change).await? {
            Outcome::RestoreAccepted { was_restored } => Ok(was_restored),
            outcome => Err(Error::unexpected(outcome)),
        }
    }
}
