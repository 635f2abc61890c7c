//! The Object Lock service protects versions from deletion (docs/s3/lifecycle.md). It resolves the version; the
//! cluster's `apply` decides how a lock may change, and enforces it.

use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::{ObjectLock, Retention};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;

use crate::access::principal::Principal;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::name::ObjectTarget;
use crate::objects::ObjectService;
use crate::objects::found::FoundObject;

#[derive(Clone)]
pub struct ObjectLockService {
    metadata: MetadataAccess,
    objects: ObjectService,
}

impl ObjectLockService {
    pub(crate) fn new(metadata: MetadataAccess, objects: ObjectService) -> Self {
        Self { metadata, objects }
    }

    /// Returns the lock of a version. Fails if the bucket does not have Object Lock.
    pub async fn get(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
    ) -> Result<ObjectLock> {
        Ok(self.find(principal, target, version).await?.lock)
    }

    /// Sets the retention of a version. `None` removes it.
    pub async fn set_retention(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
        retention: Option<Retention>,
        bypass_governance: bool,
    ) -> Result<()> {
        let found = self.find(principal, target, version).await?;
        let bucket = found.bucket.id;
        let key = found.key.into_string();
        let version = found.version;
        let change = OwnerChange::SetRetention { bucket, key, version, retention, bypass_governance };
        // A lock can be removed even if the version's key is gone.
        let needed_key = retention.and(found.sealed_key.as_ref());
        self.objects
            .encryption
            .keys
            .commit_under(needed_key, self.metadata.commit(&principal.credential_check, found.owner, change))
            .await
            .map(drop)
    }

    pub async fn set_legal_hold(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
        is_on: bool,
    ) -> Result<()> {
        let found = self.find(principal, target, version).await?;
        let bucket = found.bucket.id;
        let key = found.key.into_string();
        let version = found.version;
        let change = OwnerChange::SetLegalHold { bucket, key, version, is_on };
        let needed_key = if is_on { found.sealed_key.as_ref() } else { None };
        self.objects
            .encryption
            .keys
            .commit_under(needed_key, self.metadata.commit(&principal.credential_check, found.owner, change))
            .await
            .map(drop)
    }

    async fn find(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
    ) -> Result<FoundObject> {
        let found = self.objects.find(principal, target, version).await?;
        match found.bucket.object_lock {
            Some(_) => Ok(found),
            None => Err(Error::Refused(Refusal::NoObjectLock)),
        }
    }
}
